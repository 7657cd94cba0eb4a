//! Reads `__remote_log_metadata`, a partition at a time and on demand.
//!
//! A pass asks the partition's leader for its latest offset, and reads up to there. A new leader
//! refuses that request until it knows all committed records, so a pass misses no earlier write.

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;
use ottla_log::list_offsets::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_record::batches;

use super::RETRY_MS;
use crate::broker::handlers::metadata::report_creation_failures;
use crate::broker::shard::Shard;
use crate::broker::shard::internal_requests::InternalRequest;
use crate::broker::{Answer, Message, ShardEvent, internal_topics};
use crate::machine::{Cx, Effect};
use crate::metadata::MetadataImage;
use crate::partition::api::{DataRequest, Isolation, ListOffsetsPart, Reader, WatchPart};
use crate::remote::segment::metadata_partition;
use crate::remote::{METADATA_TOPIC, SegmentEvent};

const READ_BYTES: u32 = 128 << 10;
/// The most consecutive failures without a warning. So many are normal during an election.
const QUIET_FAILURES_MAX: u32 = 60;

/// A shard's progress in reading the partitions of `__remote_log_metadata`.
#[derive(Clone, Debug, Default)]
pub(super) struct MetadataReader {
    /// The metadata topic's id and its number of partitions.
    topic: Option<(Uuid, i32)>,
    is_creating: bool,
    cursors: BTreeMap<i32, Cursor>,
}

/// The progress of reading one partition of `__remote_log_metadata`.
#[derive(Clone, Debug, Default)]
struct Cursor {
    /// The next offset to read; `None` until the leader has returned its earliest offset.
    offset: Option<i64>,
    /// The end offset of the current pass, once the leader has returned it.
    end: Option<i64>,
    /// The waiters of the pass under way, and of the next.
    served: BTreeSet<Waiter>,
    waiting: BTreeSet<Waiter>,
    failures: u32,
}

/// A task that waits for a partition of `__remote_log_metadata` to be read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Waiter {
    Job(u64),
    Partition(TopicIdPartition),
    /// This broker leads the metadata partition, and looks for abandoned segments.
    Leader,
}

impl MetadataReader {
    /// Returns the partition of `__remote_log_metadata` that holds the records about the partition
    /// `id`.
    pub(crate) fn index_of(&self, id: TopicIdPartition) -> i32 {
        metadata_partition(id, self.topic.map_or(1, |(_, count)| count.max(1)))
    }

    /// Parks `waiter` until the remote segment metadata of partition `id` is up to date. That is
    /// when the matching partition of `__remote_log_metadata` has next been read to its end.
    pub(crate) fn wait(&mut self, id: TopicIdPartition, waiter: Waiter) {
        self.cursors
            .entry(self.index_of(id))
            .or_default()
            .waiting
            .insert(waiter);
    }

    /// Schedules a read of each partition of `__remote_log_metadata` that `broker` leads.
    pub(crate) fn wait_for_led(&mut self, image: &MetadataImage, broker: i32) {
        let partitions = image
            .topic(METADATA_TOPIC)
            .into_iter()
            .flat_map(|topic| &topic.partitions);
        for (index, _) in partitions.filter(|(_, partition)| partition.leader == broker) {
            self.cursors
                .entry(*index)
                .or_default()
                .waiting
                .insert(Waiter::Leader);
        }
    }

    /// Sets the id and partition count of `__remote_log_metadata`. If they have changed, drops all
    /// read positions and returns true.
    pub(crate) fn set_topic(&mut self, topic: Option<(Uuid, i32)>) -> bool {
        let is_other = std::mem::replace(&mut self.topic, topic) != topic;
        self.cursors.retain(|_, _| !is_other);
        is_other
    }
}

impl<S: LogStore> Shard<S> {
    /// Starts catching up on each partition of `__remote_log_metadata` whose latest records are
    /// being waited for. A partition that is already being read is skipped.
    pub(super) fn read_remote_metadata(&mut self, cx: &mut Cx<'_, S>) {
        let reader = &mut self.tiering.metadata;
        let mut due = reader
            .cursors
            .iter_mut()
            .filter(|(_, cursor)| cursor.served.is_empty() && !cursor.waiting.is_empty())
            .peekable();
        if due.peek().is_none() {
            return;
        }

        if !self.config.remote_log_storage_system_enable {
            let sentence = "this broker has a tiered topic, but no ottla.remote.storage: it cannot copy, read or delete its segments";
            if self
                .partitions()
                .any(|partition| partition.log().is_tiered())
            {
                cx.effects.push(Effect::Warn(sentence.to_owned()));
            }
            return;
        }

        let Some(topic) = self.published.image.topic(METADATA_TOPIC) else {
            return self.create_metadata_topic(cx);
        };
        let begun = due.map(|(index, cursor)| {
            cursor.served = std::mem::take(&mut cursor.waiting);
            cursor.end = None;
            TopicIdPartition {
                topic_id: topic.id,
                partition: *index,
            }
        });
        for id in Vec::from_iter(begun) {
            self.continue_metadata_read(cx, id);
        }
    }

    /// Requests the creation of `__remote_log_metadata`, unless that is already under way.
    fn create_metadata_topic(&mut self, cx: &mut Cx<'_, S>) {
        if !std::mem::replace(&mut self.tiering.metadata.is_creating, true)
            && let Some(topic) = internal_topics::creatable(&self.config, METADATA_TOPIC)
        {
            let token = self
                .internal_requests
                .begin(InternalRequest::RemoteMetadataTopic);
            self.create_topic(cx, token, topic);
        }
    }

    /// Handles the response to creating `__remote_log_metadata`. After an error, the next periodic
    /// round of tiering work tries again.
    pub(in crate::broker::shard) fn metadata_topic_answered(
        &mut self,
        cx: &mut Cx<'_, S>,
        answer: &Answer,
    ) {
        self.tiering.metadata.is_creating = false;
        if let Answer::TopicsCreated(response) = answer {
            report_creation_failures(cx.traces, response);
        }
    }

    /// Continues reading a partition of `__remote_log_metadata`, with the next offset lookup or
    /// fetch. At the partition's end, resumes the operations that were waiting for the read.
    fn continue_metadata_read(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let cursor = self
            .tiering
            .metadata
            .cursors
            .entry(id.partition)
            .or_default();
        let offset = cursor.offset;
        let end = cursor.end;
        if end.is_some() && offset >= end {
            return self.finish_metadata_read(cx, id.partition);
        }

        let registration = self.published.image.partition(id.topic_id, id.partition);
        let (leader, current_leader_epoch) = registration.map_or((-1, -1), |partition| {
            (partition.leader, partition.leader_epoch)
        });
        let token = self
            .internal_requests
            .begin(InternalRequest::RemoteMetadata(id));
        let isolation = Isolation::ReadUncommitted;
        let request = if let Some((fetch_offset, _)) = offset.zip(end) {
            let part = WatchPart {
                index: 0,
                partition: id,
                fetch_offset,
                current_leader_epoch,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                max_bytes: READ_BYTES.into(),
            };

            if leader != self.config.node_id {
                return self.queue_inter_broker_request(
                    cx,
                    leader,
                    token,
                    |sender| &mut sender.metadata_reads,
                    part,
                );
            }

            let reader = Reader {
                isolation,
                replica: None,
                leader_only: true,
                place: None,
                is_peer: false,
            };
            DataRequest::Read {
                parts: vec![part],
                reader,
                max_bytes: READ_BYTES.into(),
                first_batch_whole: true,
            }
        } else {
            let timestamp = if offset.is_none() {
                EARLIEST_TIMESTAMP
            } else {
                LATEST_TIMESTAMP
            };
            let part = ListOffsetsPart {
                index: 0,
                partition: id,
                current_leader_epoch,
                timestamp,
            };

            if leader != self.config.node_id {
                return self.queue_inter_broker_request(
                    cx,
                    leader,
                    token,
                    |sender| &mut sender.metadata_offsets,
                    part,
                );
            }

            DataRequest::ListOffsets {
                parts: vec![part],
                isolation,
            }
        };
        cx.effects.tell(Message::Shard(
            self.config.shard_map.shard_of(id, self.shards),
            ShardEvent::Data { token, request },
        ));
    }

    /// Handles the leader's response to an offset lookup or a fetch on partition `id` of
    /// `__remote_log_metadata`.
    pub(in crate::broker::shard) fn remote_metadata_answered(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        answer: Answer,
    ) {
        if self
            .tiering
            .metadata
            .topic
            .is_none_or(|(topic_id, _)| topic_id != id.topic_id)
        {
            return;
        }

        let cursor = self
            .tiering
            .metadata
            .cursors
            .entry(id.partition)
            .or_default();
        let outcome = match (answer, cursor.offset) {
            (Answer::Offset(start), None) => start.map(|start| cursor.offset = Some(start)),
            (Answer::Offset(Ok(end)), Some(offset)) if end < offset => {
                Err(ErrorCode::OffsetOutOfRange)
            }
            (Answer::Offset(end), _) => end.map(|end| cursor.end = Some(end)),
            (Answer::Records(records), _) => {
                records.and_then(|records| self.apply_remote_metadata(cx, id.partition, &records))
            }
            _ => Err(ErrorCode::UnknownServerError),
        };

        let Err(error) = outcome else {
            return self.continue_metadata_read(cx, id);
        };
        let cursor = self
            .tiering
            .metadata
            .cursors
            .entry(id.partition)
            .or_default();
        cursor
            .offset
            .take_if(|_| error == ErrorCode::OffsetOutOfRange);
        cursor.waiting.append(&mut cursor.served);
        cursor.failures = cursor.failures.saturating_add(1);

        if cursor.failures > QUIET_FAILURES_MAX {
            cx.effects.push(Effect::Warn(format!(
                "tiered storage cannot read {METADATA_TOPIC}: {}",
                error.name()
            )));
        }
        self.tiering.retry_by(cx.now.monotonic.plus_ms(RETRY_MS));
    }

    /// Applies the records fetched from partition `index` of `__remote_log_metadata` to the remote
    /// segments that this shard tracks.
    fn apply_remote_metadata(
        &mut self,
        cx: &mut Cx<'_, S>,
        index: i32,
        records: &Bytes,
    ) -> Result<(), ErrorCode> {
        let cursor = self.tiering.metadata.cursors.entry(index).or_default();
        let before = cursor.offset;
        // Apache Kafka may cut the last batch off.
        for batch in batches(records).map_while(Result::ok) {
            batch.check_crc().or(Err(ErrorCode::CorruptMessage))?;
            for record in batch
                .records(cx.compressors)
                .or(Err(ErrorCode::CorruptMessage))?
            {
                let event = SegmentEvent::decode(&record.or(Err(ErrorCode::CorruptMessage))?);
                if let Some(event) = event.filter(|event| {
                    self.config
                        .shard_map
                        .shard_of(event.partition(), self.shards)
                        == self.id
                }) {
                    cursor.served.insert(Waiter::Partition(event.partition()));
                    self.tiering
                        .logs
                        .entry(event.partition())
                        .or_default()
                        .apply(event);
                }
            }
            cursor.offset = Some(batch.next_offset());
        }

        if cursor.offset > before {
            Ok(())
        } else {
            Err(ErrorCode::OffsetNotAvailable)
        }
    }

    /// Resumes the tiered storage jobs, partitions and fetches that waited for partition `index` of
    /// `__remote_log_metadata` to be read.
    fn finish_metadata_read(&mut self, cx: &mut Cx<'_, S>, index: i32) {
        let cursor = self.tiering.metadata.cursors.entry(index).or_default();
        cursor.failures = 0;
        let has_more = !cursor.waiting.is_empty();
        for waiter in std::mem::take(&mut cursor.served) {
            match waiter {
                Waiter::Job(job) => self.resume_job_after_write(cx, job),
                Waiter::Partition(id) => self.on_remote_metadata_loaded(cx, id),
                Waiter::Leader => {}
            }
        }

        self.start_jobs(cx);
        self.wake_remote_readers(cx);
        if has_more {
            self.read_remote_metadata(cx);
        }
    }
}

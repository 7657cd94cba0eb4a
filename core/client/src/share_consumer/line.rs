//! [`Line`]: a share consumer's session with one broker.

use ottla_base::ids::{TopicIdPartition, grouped};
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use ottla_protocol::messages::share_fetch_response::PartitionData;
use ottla_protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::{Compressors, batches};

use super::{AcknowledgeType, Inbox, Receipt, ShareConsumerConfig, ShareEvent, SharedRecord};
use crate::{Cluster, ConsumerRecord, Reply, RequestId};

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// The default of `fetch.max.bytes`.
const FETCH_MAX_BYTES: i32 = 52_428_800;
/// The most acquired offsets of one partition in one response that are checked for gaps.
const GAPS_MAX: usize = 1 << 20;

/// A share consumer's session with one broker, with the records acquired from that broker and their
/// acknowledgements.
#[derive(Clone, Debug, Default)]
pub(super) struct Line {
    broker: i32,
    epoch: i32,
    /// The partitions of the session.
    known: BTreeSet<TopicIdPartition>,
    /// The records that are acquired, and not yet acknowledged by the caller.
    held: BTreeSet<Receipt>,
    unsent: BTreeMap<Receipt, AcknowledgeType>,
    sent: BTreeMap<Receipt, AcknowledgeType>,
    asked: Option<RequestId>,
    pub retry_at: Option<Instant>,
}

impl Line {
    /// Creates the state of a share session with `broker` that is not yet open.
    pub(crate) fn new(broker: i32) -> Self {
        Self {
            broker,
            ..Self::default()
        }
    }

    /// Returns whether the share session is established or has a request in flight.
    pub(crate) fn is_open(&self) -> bool {
        self.epoch != OPEN_EPOCH || self.asked.is_some()
    }

    /// Returns whether the response belongs to this session's request in flight.
    pub(crate) fn awaits(&self, reply: &Reply) -> bool {
        self.asked == Some(reply.id)
    }

    /// Queues a share consumer's acknowledgement of the record that `receipt` identifies. `word`
    /// says whether to accept, release, reject or renew it. Returns false if the record is not
    /// currently acquired through this share session.
    pub(crate) fn acknowledge(&mut self, receipt: Receipt, word: AcknowledgeType) -> bool {
        let is_held = if word == AcknowledgeType::Renew {
            self.held.contains(&receipt)
        } else {
            self.held.remove(&receipt)
        };
        if is_held {
            self.unsent.insert(receipt, word);
        }
        is_held
    }

    /// Builds the next ShareFetch, if one is due: to fetch, only to acknowledge, or to close the
    /// session.
    pub(crate) fn next_request(
        &mut self,
        config: &ShareConsumerConfig,
        member_id: &Str,
        wanted: &[TopicIdPartition],
        is_closing: bool,
    ) -> Option<ShareFetchRequest> {
        let is_free = self.held.is_empty() || is_closing;
        let has_nothing_to_say =
            !is_free && self.unsent.is_empty() || wanted.is_empty() && !self.is_open();
        if self.asked.is_some() || self.retry_at.is_some() || has_nothing_to_say {
            return None;
        }
        if is_free && wanted.is_empty() {
            self.epoch = CLOSE_EPOCH;
        }

        self.sent = std::mem::take(&mut self.unsent);
        let mut named: BTreeMap<_, Vec<AcknowledgementBatch>> = wanted
            .iter()
            .filter(|id| !self.known.contains(id))
            .map(|id| (*id, Vec::new()))
            .into_map();

        for (
            Receipt {
                partition, offset, ..
            },
            word,
        ) in &self.sent
        {
            let batches = named.entry(*partition).or_default();
            let acknowledge_types = vec![*word as i8];
            let before = batches.pop_if(|batch| {
                batch.last_offset + 1 == *offset && batch.acknowledge_types == acknowledge_types
            });
            let first_offset = before.map_or(*offset, |batch| batch.first_offset);
            batches.push(AcknowledgementBatch {
                first_offset,
                last_offset: *offset,
                acknowledge_types,
            });
        }

        // Naming a partition for its acknowledgements adds it to the session.
        self.known.extend(named.keys());
        let forgotten = self
            .known
            .extract_if(.., |id| !wanted.contains(id))
            .map(|id| (id.topic_id, id.partition));
        let partitions = named.into_iter().map(|(id, acknowledgement_batches)| {
            (
                id.topic_id,
                FetchPartition {
                    partition_index: id.partition,
                    acknowledgement_batches,
                    ..Default::default()
                },
            )
        });

        let if_fetching = |limit| {
            if is_free && !wanted.is_empty() {
                limit
            } else {
                0
            }
        };
        Some(ShareFetchRequest {
            group_id: Some(config.group_id.clone()),
            member_id: Some(member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: if_fetching(config.fetch_max_wait_ms),
            min_bytes: if_fetching(1),
            max_bytes: if_fetching(FETCH_MAX_BYTES),
            max_records: if_fetching(config.max_poll_records),
            batch_size: if_fetching(config.max_poll_records),
            share_acquire_mode: config.limits_records.into(),
            is_renew_ack: self
                .sent
                .values()
                .any(|word| *word == AcknowledgeType::Renew),
            topics: grouped(partitions)
                .map(|(topic_id, partitions)| FetchTopic {
                    topic_id,
                    partitions,
                })
                .collect(),
            forgotten_topics_data: grouped(forgotten)
                .map(|(topic_id, partitions)| ForgottenTopic {
                    topic_id,
                    partitions,
                })
                .collect(),
        })
    }

    /// Records the id of the request now in flight to this broker. `None` means that sending failed
    /// because the broker is unknown, which ends the share session.
    pub(crate) fn sent(&mut self, request: Option<RequestId>, inbox: &mut Inbox) {
        self.asked = request;
        if request.is_none() {
            self.end(ErrorCode::NetworkException, inbox);
        }
    }

    /// Handles one broker's ShareFetch response, and puts its records and acknowledgement results
    /// in `inbox`. Returns false after an error, in which case the caller should refresh the
    /// metadata and back off.
    pub(crate) fn answered(
        &mut self,
        reply: &Reply,
        cluster: &Cluster,
        compressors: &Compressors,
        inbox: &mut Inbox,
    ) -> bool {
        let lost = |_| ShareFetchResponse {
            error_code: ErrorCode::NetworkException.code(),
            ..Default::default()
        };
        let answer = reply.decode::<ShareFetchResponse>().unwrap_or_else(lost);
        let mut errors = vec![ErrorCode::of(answer.error_code)];

        for topic in &answer.responses {
            let name = cluster
                .topics
                .iter()
                .find(|(_, info)| info.id == topic.topic_id)
                .map(|(name, _)| name.clone());
            for data in &topic.partitions {
                let id = TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: data.partition_index,
                };
                let settled = self
                    .sent
                    .extract_if(.., |receipt, _| receipt.partition == id);
                report_acknowledgements(inbox, settled, ErrorCode::of(data.acknowledge_error_code));
                errors.push(ErrorCode::of(data.error_code));
                if let Some(name) = &name {
                    self.queue_records(id, name, data, compressors, inbox);
                }
            }
        }

        match ErrorCode::of(answer.error_code) {
            ErrorCode::None if self.epoch == CLOSE_EPOCH => {
                self.end(ErrorCode::ShareSessionNotFound, inbox);
            }
            ErrorCode::None => {
                (self.epoch, self.asked) = (self.epoch.checked_add(1).unwrap_or(1), None);
            }
            error => self.end(error, inbox),
        }

        errors.retain(|error| *error != ErrorCode::None);
        let fatal = errors
            .iter()
            .find(|error| !error.is_retriable() && **error != ErrorCode::UnknownServerError);
        inbox
            .events
            .extend(fatal.map(|error| ShareEvent::Fatal(*error)));
        errors.is_empty()
    }

    /// Ends the share session with this broker, and drops the records from it that have not been
    /// polled. Pending acknowledgements fail with `error`.
    fn end(&mut self, error: ErrorCode, inbox: &mut Inbox) {
        let ended = std::mem::replace(self, Self::new(self.broker));
        inbox
            .records
            .retain(|record| record.receipt.broker != self.broker);
        report_acknowledgements(inbox, ended.sent.into_iter().chain(ended.unsent), error);
    }

    /// Queues in `inbox` the records of one partition that a ShareFetch response acquired for this
    /// member. An acquired offset without a record is acknowledged as a gap. If a batch is corrupt,
    /// such offsets are released instead, for another member to try.
    fn queue_records(
        &mut self,
        partition: TopicIdPartition,
        topic: &Str,
        data: &PartitionData,
        compressors: &Compressors,
        inbox: &mut Inbox,
    ) {
        let Some(bytes) = data.records.bytes() else {
            return;
        };
        let broker = self.broker;
        let ranges = &data.acquired_records;
        let mut missing = AcknowledgeType::Gap;

        for batch in batches(bytes)
            .map_while(Result::ok)
            .filter(|batch| !batch.header().is_control())
        {
            let records = batch
                .check_crc()
                .ok()
                .and_then(|_| batch.records(compressors).ok()?.map(Result::ok).collect());
            let records: Vec<_> = records.unwrap_or_else(|| {
                // Another member may be able to read the batch.
                missing = AcknowledgeType::Release;
                inbox
                    .events
                    .push(ShareEvent::Fatal(ErrorCode::CorruptMessage));
                Vec::new()
            });

            for record in records {
                let record =
                    ConsumerRecord::from_record(topic, partition.partition, batch.header(), record);
                if let Some(range) = ranges
                    .iter()
                    .find(|range| (range.first_offset..=range.last_offset).contains(&record.offset))
                {
                    let receipt = Receipt {
                        partition,
                        offset: record.offset,
                        broker,
                    };
                    self.held.insert(receipt);
                    inbox.records.push_back(SharedRecord {
                        record,
                        delivery_count: range.delivery_count,
                        receipt,
                    });
                }
            }
        }

        let acquired = ranges
            .iter()
            .flat_map(|range| range.first_offset..=range.last_offset)
            .take(GAPS_MAX);
        let gaps = acquired
            .map(|offset| Receipt {
                partition,
                offset,
                broker,
            })
            .filter(|receipt| !self.held.contains(receipt));
        self.unsent.extend(gaps.map(|receipt| (receipt, missing)));
    }
}

/// Queues an `Acknowledged` event with the outcome `error` for each acknowledgement in `settled`.
/// A `Gap` gets no event, because its offset has no record.
fn report_acknowledgements(
    inbox: &mut Inbox,
    settled: impl Iterator<Item = (Receipt, AcknowledgeType)>,
    error: ErrorCode,
) {
    let of_caller = settled.filter(|(_, word)| *word != AcknowledgeType::Gap);
    inbox
        .events
        .extend(of_caller.map(|(receipt, word)| ShareEvent::Acknowledged(receipt, word, error)));
}

//! Brings `__remote_log_metadata` up to date with the segments that the store has.

use std::cmp::Reverse;
use std::ops::Range;

use ottla_base::ids::TopicIdPartition;
use ottla_base::rng::Rng;
use ottla_base::time::Now;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_log::file_names::{self, LOG_SUFFIX};
use ottla_log::log_dir_files::CLEAN_SHUTDOWN_FILE;
use ottla_log::{LogStore, Retention, log_start};
use ottla_protocol::records::remote::RemoteLogSegmentMetadataRecord;
use ottla_protocol::{Bytes, Decoder, Uuid};
use ottla_record::{BatchBuilder, BatchOptions, Compressors};

use super::folders::{self, Folder};
use super::topics::Draft;
use super::{Plan, Step, Survey, push_list_sentence};
use crate::config::TopicConfig;
use crate::metadata::recovered::{EPOCH_JUMP, is_epoch_jump};
use crate::quorum::join;
use crate::quorum::raft::RecoveryInstructions;
use crate::remote::log::RemoteLog;
use crate::remote::segment::{self, State, metadata_partition};
use crate::remote::{METADATA_TOPIC, RemoteSegment, SegmentEvent};

/// A damaged manifest must not make a topic of millions of partitions.
const PARTITIONS_MAX: i32 = 100_000;
const RECORDS_PER_BATCH: usize = 100;
const DAY_MS: &str = "86400000";

/// The fully uploaded segments that `ottla recover` has found in the remote store, by partition.
pub struct Bucket<'a> {
    segments: BTreeMap<TopicIdPartition, Vec<&'a RemoteSegment>>,
    /// Whether topics that the metadata does not know are this cluster's too.
    pub owns_all: bool,
    /// Whether the store's marker is newer than this node's metadata.
    pub is_newer: bool,
    /// The position of each topic's last upload in the order of all uploads.
    last_uploads: BTreeMap<Uuid, usize>,
    read: ReadRecords<'a>,
}

type ReadRecords<'a> = &'a dyn Fn(&RemoteSegment, Range<u64>) -> Result<Vec<u8>, String>;

/// The remote segments and topics recorded in this node's replicas of `__remote_log_metadata`.
#[derive(Default)]
struct LocalMetadata {
    logs: BTreeMap<TopicIdPartition, RemoteLog>,
    /// The topics that the cluster's metadata has had. One that it lacks now was deleted.
    topics: BTreeSet<Uuid>,
}

impl<'a> Bucket<'a> {
    /// Creates the view of tiered storage used in recovery, with the segments grouped by partition.
    /// `all` must be in upload order, and `read` fetches a segment's records.
    pub fn new(all: &'a [RemoteSegment], read: ReadRecords<'a>) -> Self {
        let mut segments = BTreeMap::<_, Vec<_>>::new();
        all.iter()
            .for_each(|segment| segments.entry(segment.partition).or_default().push(segment));
        let mut last_uploads = BTreeMap::new();
        last_uploads.extend(
            all.iter()
                .map(|segment| segment.partition.topic_id)
                .zip(0..),
        );
        Self {
            segments,
            owns_all: false,
            is_newer: false,
            last_uploads,
            read,
        }
    }
}

impl std::fmt::Debug for Bucket<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Bucket")
    }
}

/// Converts the metadata record from a remote segment's manifest into a segment. Returns `None` if
/// its topic, partition, offsets or size are invalid.
pub fn segment_of(record: RemoteLogSegmentMetadataRecord) -> Option<RemoteSegment> {
    let segment = segment::segment_from_record(record, Decoder::new(Bytes::new()))?;
    let is_valid = crate::controller::names::validate(&segment.topic).is_ok()
        && (0..PARTITIONS_MAX).contains(&segment.partition.partition)
        && !segment.partition.topic_id.is_zero();
    is_valid.then_some(segment)
}

impl Survey<'_> {
    /// Amends a recovery `plan` so that taking over the remote store is safe, in a recovery that
    /// keeps all voters. Retention limits restored from a backup are lifted if they would delete
    /// remote segments. A remote segment is abandoned if this node has reused its offsets for other
    /// records.
    pub fn protect_segments<S: LogStore>(
        &self,
        store: &mut S,
        now: Now,
        rng: &mut Rng,
        bucket: &Bucket<'_>,
        plan: &mut Plan,
    ) -> Result<(), String> {
        let mut draft = Draft::new(self)?;
        draft.adopt_segments(store, now, rng, bucket)?;
        plan.abandoned = draft.plan.abandoned;
        if !self.config.process_roles.controller {
            push_list_sentence(
                &mut plan.afterwards,
                "The retention may be outdated, and would delete segments. Start only the controllers, and check it with kafka-configs --bootstrap-controller for",
                &topics_of(&draft.lifted),
            );
            return Ok(());
        }

        explain_lifted_retention(plan, &draft.lifted);
        for step in &mut plan.steps {
            if let Step::Write(path, text) = step
                && path.ends_with(RecoveryInstructions::FILE)
            {
                text.extend(RecoveryInstructions::lines_of(&draft.lifted).bytes());
            }
        }
        Ok(())
    }
}

impl Draft<'_> {
    /// Plans the records that bring `__remote_log_metadata` in line with the remote store. They add
    /// the segments found only in the store, and delete those that have expired from it.
    pub(super) fn adopt_segments<S: LogStore>(
        &mut self,
        store: &mut S,
        now: Now,
        rng: &mut Rng,
        bucket: &Bucket<'_>,
    ) -> Result<(), String> {
        let mut known = self.read_local_metadata(store)?;
        self.adopt_topics(bucket, &known);
        let mut events = BTreeMap::<_, Vec<_>>::new();
        let mut added = 0;
        let mut left_out = Vec::new();
        for (id, segments) in &bucket.segments {
            if !self.image.is_tiered(id.topic_id) {
                continue;
            }

            let epoch = segments
                .iter()
                .map(|segment| last_epoch(segment))
                .max()
                .unwrap_or(0);
            self.edit(*id, |partition| {
                partition.leader_epoch = partition.leader_epoch.max(epoch);
            });

            let log = known.logs.remove(id).unwrap_or_default();
            let mut new = Vec::from_iter(
                segments
                    .iter()
                    .copied()
                    .filter(|segment| log.state_of(segment) < Some(State::CopyFinished)),
            );
            if bucket.is_newer {
                self.lift_retention(segments, now);
            }
            let Some(target) = self.lead_metadata_of(*id, rng) else {
                continue;
            };

            if !self.reconcile_with_local_log(store, rng, bucket, &new)? {
                left_out.push(format!("{}-{}", new[0].topic, id.partition));
                let start = self
                    .survey
                    .folders
                    .get(id)
                    .map_or(0, |folder| folder.start_offset);
                self.plan.abandoned.extend(
                    new.extract_if(.., |segment| segment.offsets.end > start)
                        .cloned(),
                );
            }

            added += new.len();
            // A stop can come between an upload and its record. The next start repeats the upload.
            let local_start = self
                .survey
                .folders
                .get(id)
                .map_or(i64::MAX, |folder| folder.start_offset);
            self.plan.has_found_more |= new.iter().any(|segment| {
                log.state_of(segment).is_none() || segment.offsets.start < local_start
            });

            let first = segments
                .iter()
                .map(|segment| segment.offsets.start)
                .min()
                .unwrap_or(0);
            let expired = log
                .segments
                .values()
                .filter(|copy| copy.state == State::CopyFinished && copy.offsets.end <= first);
            let events = events.entry(target).or_default();
            events.extend(new.into_iter().flat_map(|copy| {
                [State::CopyStarted, State::CopyFinished].map(|state| (copy.clone(), state))
            }));
            events.extend(expired.map(|copy| (copy.clone(), State::DeleteStarted)));
        }

        if added > 0 {
            self.plan.actions.push(format!(
                "Add the segments that only the store knows to their partitions: {added}."
            ));
            self.plan.afterwards.push(
                "Repeat any kafka-delete-records: the store knows only of whole segments.".into(),
            );
        }

        explain_lifted_retention(&mut self.plan, &self.lifted);
        push_list_sentence(
            &mut self.plan.losses,
            "The newer segments of these partitions, whose offsets this node has used for other records",
            &left_out,
        );
        events
            .iter()
            .filter(|(_, events)| !events.is_empty())
            .try_for_each(|(id, events)| self.plan_segment_state_records(store, now, *id, events))
    }

    /// Keeps retention from deleting a partition's recovered remote `segments`. If any would
    /// expire, sets the topic's `retention.ms` and `retention.bytes` to -1 in the recovered
    /// metadata. Local retention is unchanged.
    fn lift_retention(&mut self, segments: &[&RemoteSegment], now: Now) {
        let name = &segments[0].topic;
        let own = self.image.topic_configs(name);
        let config = TopicConfig::new(
            &self.image.in_force(self.survey.config),
            own.iter()
                .map(|(key, value)| (key.as_str(), value.as_str())),
        );
        let retention = Retention {
            ms: config.retention_ms,
            bytes: config.retention_bytes,
        };
        let mut is_expired = retention.expiry(segments.iter().map(|segment| segment.size).sum());
        if !segments
            .iter()
            .any(|segment| is_expired(0, now.wall.saturating_sub(segment.max_timestamp)))
        {
            return;
        }

        let local = config.local_retention();
        for (unit, local) in [("ms", local.ms), ("bytes", local.bytes)] {
            for (key, value) in [
                (format!("retention.{unit}"), -1),
                (format!("local.retention.{unit}"), local),
            ] {
                self.set(name, &key, &value.to_string());
                self.lifted.push([name.to_string(), key, value.to_string()]);
            }
        }
    }

    /// Reads the remote segments listed in this node's replicas of `__remote_log_metadata`.
    fn read_local_metadata<S: LogStore>(&self, store: &mut S) -> Result<LocalMetadata, String> {
        let mut known = LocalMetadata::default();
        let compressors = Compressors::default();
        for folder in self
            .survey
            .folders
            .values()
            .filter(|folder| folder.topic == METADATA_TOPIC)
        {
            let start =
                log_start::read(store, &folder.path, 0).map_err(|error| error.to_string())?;
            folders::for_each_batch(store, &folder.path, start, |batch| {
                let records = batch
                    .records(&compressors)
                    .map_err(|error| format!("{}: {error}", folder.path))?;
                let kept = records.flatten().filter(|record| record.offset >= start);
                for event in kept.filter_map(|record| SegmentEvent::decode(&record)) {
                    if let SegmentEvent::Added(RemoteSegment {
                        tiered_at: Some(at),
                        partition,
                        ..
                    }) = &event
                        && *at < self.survey.stored.end_offset
                    {
                        known.topics.insert(partition.topic_id);
                    }

                    known
                        .logs
                        .entry(event.partition())
                        .or_default()
                        .apply(event);
                }
                Ok(())
            })?;
        }
        Ok(known)
    }

    /// Adds the topics found in remote storage to the recovered metadata, as tiered topics. Skips
    /// and reports those that may be another cluster's, or whose name is taken.
    fn adopt_topics(&mut self, bucket: &Bucket<'_>, known: &LocalMetadata) {
        let mut adopted = BTreeSet::new();
        let mut foreign = BTreeSet::new();
        let mut namesakes = BTreeSet::new();
        let mut partitions = Vec::from_iter(&bucket.segments);
        // If two topics share a name, the one with the later upload gets it.
        partitions.sort_by_key(|(id, _)| Reverse(bucket.last_uploads.get(&id.topic_id)));

        for (id, segments) in partitions {
            let name = &segments[0].topic;
            let is_tiered = self.image.is_tiered(id.topic_id);
            if !is_tiered && known.topics.contains(&id.topic_id) {
                continue;
            }

            if !bucket.owns_all && self.image.topic_by_id(id.topic_id).is_none() {
                foreign.insert(name);
            } else if !self.adopt(name, *id) {
                namesakes.insert(name);
            } else if !is_tiered {
                self.set(name, "remote.storage.enable", "true");
                if self.survey.image().topic(name).is_none() {
                    self.set(name, "local.retention.ms", DAY_MS);
                    adopted.insert(name);
                }
            }
        }

        let [adopted, foreign, namesakes] = [adopted, foreign, namesakes].map(Vec::from_iter);
        push_list_sentence(
            &mut self.plan.actions,
            "Create these topics from the store, without a limit of retention",
            &adopted,
        );
        push_list_sentence(
            &mut self.plan.afterwards,
            "The store has no trace of partitions without a segment, so check the number of partitions of",
            &adopted,
        );
        push_list_sentence(
            &mut self.plan.findings,
            "The store has topics that may be another cluster's, which --all-topics would take",
            &foreign,
        );

        push_list_sentence(
            &mut self.plan.findings,
            "The store has segments of other topics with these names. To read them, delete the topic and recover again",
            &namesakes,
        );
    }

    /// Plans for this node to lead the `__remote_log_metadata` partition that tracks the remote
    /// segments of partition `id`. Returns that metadata partition, or `None` if this node is not
    /// in its ISR.
    fn lead_metadata_of(
        &mut self,
        id: TopicIdPartition,
        rng: &mut Rng,
    ) -> Option<TopicIdPartition> {
        if self.image.topic(METADATA_TOPIC).is_none() {
            self.adopt(
                &METADATA_TOPIC.into(),
                TopicIdPartition {
                    topic_id: rng.uuid(),
                    partition: 0,
                },
            );
        }

        let topic = self.image.topic(METADATA_TOPIC)?;
        let me = self.survey.own.id;
        let target = TopicIdPartition {
            topic_id: topic.id,
            partition: metadata_partition(id, topic.partitions.size() as i32),
        };
        topic
            .partitions
            .get(&target.partition)
            .filter(|partition| partition.isr.contains(&me))?;
        self.edit(target, |partition| {
            partition.isr = vec![me];
            partition.last_known_elr.fill(me);
        });
        Some(target)
    }

    /// Checks whether the remote segments `new` continue the local log, and returns false if they
    /// diverge. The last batch in common is compared, since a cluster restored from a backup reuses
    /// leader epochs. If a partition's only replica ends before the segments, its directory is set
    /// aside so that the log can resume after them.
    fn reconcile_with_local_log<S: LogStore>(
        &mut self,
        store: &mut S,
        rng: &mut Rng,
        bucket: &Bucket<'_>,
        new: &[&RemoteSegment],
    ) -> Result<bool, String> {
        let Some(last) = new
            .iter()
            .max_by_key(|segment| (last_epoch(segment), segment.offsets.end))
        else {
            return Ok(true);
        };
        let id = last.partition;

        let Some(Folder {
            topic,
            log_dir,
            path,
            epoch,
            ..
        }) = self.survey.folders.get(&id)
        else {
            return Ok(true);
        };

        let starts = new
            .iter()
            .map(|segment| (segment.offsets.start, *segment))
            .into_map();
        let mut shared: Option<(&RemoteSegment, u64, Bytes)> = None;
        let end = folders::for_each_batch(
            store,
            path,
            starts.keys().next().copied().unwrap_or(0),
            |batch| {
                let offset = batch.header().base_offset;
                let within = shared
                    .as_ref()
                    .filter(|(segment, ..)| segment.offsets.contains(&offset));
                let next = within
                    .map(|(segment, position, before)| (*segment, position + before.len() as u64));
                if let Some((segment, position)) =
                    starts.get(&offset).map(|segment| (*segment, 0)).or(next)
                {
                    shared = Some((segment, position, batch.bytes().clone()));
                }
                Ok(())
            },
        )?;

        if let Some((segment, position, batch)) = shared {
            let positions = position..position + batch.len() as u64;
            if positions.end > segment.size || (bucket.read)(segment, positions)? != batch {
                return Ok(false);
            }
        }

        if end.offset >= last.offsets.end {
            return Ok(true);
        } else if end.epoch > last_epoch(last) || is_epoch_jump(last_epoch(last), *epoch) {
            return Ok(false);
        }

        let is_sole = self
            .image
            .partition(id.topic_id, id.partition)
            .is_some_and(|state| state.replicas == [self.survey.own.id]);
        if is_sole {
            let aside = join(
                log_dir,
                &file_names::stray_dir(topic, id.partition, rng.uuid()),
            );
            self.plan.actions.push(format!(
                "Continue at offset {}, after the tiered end, and rename {path} to -stray: it ends at {}.",
                last.offsets.end, end.offset
            ));
            self.plan.steps.push(Step::Rename(path.clone(), aside));
            self.plan.gives_up_replicas = true;
        }
        Ok(true)
    }

    /// Extends the recovery plan to record new states of remote segments. Each pair in `events`
    /// becomes a record at the end of the `__remote_log_metadata` partition `id`. The node's next
    /// start rebuilds the affected indexes, as after a crash.
    fn plan_segment_state_records<S: LogStore>(
        &mut self,
        store: &mut S,
        now: Now,
        id: TopicIdPartition,
        events: &[(RemoteSegment, State)],
    ) -> Result<(), String> {
        let folder = self.survey.folders.get(&id);
        let log_dir = folder.map_or(&self.survey.config.log_dirs[0], |folder| &folder.log_dir);
        let dir = join(
            log_dir,
            &file_names::partition_dir(METADATA_TOPIC, id.partition),
        );
        let end = folders::for_each_batch(store, &dir, i64::MAX, |_| Ok(()))?;
        let path = join(&dir, &file_names::with_offset(end.segment, LOG_SUFFIX));
        let mut bytes = if end.position > 0 {
            store
                .read(&path)
                .map_err(|error| format!("{path}: {error}"))?
        } else {
            Vec::new()
        };
        bytes.truncate(end.position);

        let partition_leader_epoch = self
            .image
            .partition(id.topic_id, id.partition)
            .map_or(0, |state| state.leader_epoch)
            + EPOCH_JUMP;
        let mut base_offset = end.offset;

        for events in events.chunks(RECORDS_PER_BATCH) {
            let mut batch = BatchBuilder::new(BatchOptions {
                base_offset,
                partition_leader_epoch,
                ..BatchOptions::default()
            });
            events.iter().for_each(|(segment, state)| {
                segment.append_to(&mut batch, *state, self.survey.own.id, now.wall);
            });
            base_offset = batch.next_offset();
            bytes.extend_from_slice(&batch.build(&Compressors::default()));
        }

        let identity = Step::Write(
            join(&dir, "partition.metadata"),
            format!("version: 0\ntopic_id: {}", id.topic_id).into(),
        );
        self.plan.steps.push(if folder.is_some() {
            Step::Keep(dir)
        } else {
            identity
        });
        self.plan.steps.extend([
            Step::Remove(join(log_dir, CLEAN_SHUTDOWN_FILE)),
            Step::Write(path, bytes),
        ]);
        Ok(())
    }
}

/// Returns the latest leader epoch in a remote segment, or 0 if it has none.
fn last_epoch(segment: &RemoteSegment) -> i32 {
    segment.epochs.latest().map_or(0, |entry| entry.epoch)
}

/// Tells the operator, in the recovery `plan`, which topics lose their retention limits and need
/// them set again afterwards. The limits may be outdated, and would then delete segments.
/// `settings` lists the topic configuration changes.
fn explain_lifted_retention(plan: &mut Plan, settings: &[[String; 3]]) {
    let topics = topics_of(settings);
    push_list_sentence(
        &mut plan.actions,
        "Lift the retention of these topics, which may be outdated and would delete segments",
        &topics,
    );
    push_list_sentence(
        &mut plan.afterwards,
        "Set retention.ms and retention.bytes again for",
        &topics,
    );
}

/// Returns the sorted, distinct topic names of settings that are given as topic, key and value.
fn topics_of(settings: &[[String; 3]]) -> Vec<&String> {
    Vec::from_iter(settings.iter().map(|[topic, ..]| topic).into_set())
}

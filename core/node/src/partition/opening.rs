//! Opens a partition's log in steps, and recovers it if needed.

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_log::file_list::set_unlisted_aside;
use ottla_log::{
    LogError, LogStore, OpenLog, Recovery, StoreError, file_names, foreign_files, log_start,
    partition_metadata, superseded_segments, sync_set_aside,
};
use ottla_planted::Mutation;
use ottla_protocol::Uuid;

use super::{Partition, PeerCleaning, RemoteDamage, Role, log_config, rules};
use crate::config::{BrokerConfig, TopicConfig};
use crate::effect::{Cx, Effect};
use crate::metrics::Meters;
use crate::partition::log_dir::{self, PartitionMessage, PartitionOffsets};

/// A partition whose log is being opened and recovered. The work is done in steps, which the caller
/// repeats until the log is open.
#[derive(Clone, Debug)]
pub(crate) struct Opening<S: LogStore> {
    id: TopicIdPartition,
    name: TopicPartition,
    log_dir: LogDirId,
    config: Arc<TopicConfig>,
    /// After a kill, only the checkpoint's log start offset is known to be on the disk.
    durable_start: i64,
    syncs_first: bool,
    is_journaled: bool,
    recovery: Recovery<S>,
}

impl<S: LogStore> Opening<S> {
    /// Begins opening a replica: opens or creates its files, without reading records. `place` gives
    /// its log directory and checkpointed offsets, and `has_others` says whether the partition has
    /// other replicas. The error is a message for the server's log.
    pub(crate) fn start(
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        id: TopicIdPartition,
        broker: &BrokerConfig,
        config: Arc<TopicConfig>,
        place: PartitionOffsets,
        clean_shutdown: bool,
        has_others: bool,
    ) -> Result<Self, String> {
        let PartitionOffsets {
            partition: name,
            log_dir,
            cleaned_up_to,
            ..
        } = place;
        let syncs_first = super::syncs_before_ack(broker, &name);
        let is_journaled = super::is_journaled(broker, &name);
        let dir = dir(broker, log_dir, &name).ok_or("there is no log directory")?;
        let mut outdated = Vec::new();
        if clean_shutdown {
            outdated = set_unlisted_aside(cx.store, &dir, place.recovery_point)
                .map_err(|error| report_open_error(cx, log_dir, &name, &error.into()))?;
        }

        let log_start_offset = if cx
            .traces
            .planted()
            .is(Mutation::CheckpointOfDeletedTopicKept)
        {
            log_start::read(cx.store, &dir, 0).map(|saved| saved.max(place.log_start_offset))
        } else {
            log_start::read(cx.store, &dir, place.log_start_offset)
        };
        let log_start_offset =
            log_start_offset.map_err(|error| report_open_error(cx, log_dir, &name, &error))?;
        if has_others && !config.remote_storage_enable {
            log_start::keep(cx.store, &dir, log_start_offset)
                .map_err(|error| report_open_error(cx, log_dir, &name, &error))?;
        }

        // A checkpoint with a start that is not this log's may have a foreign high watermark too.
        let high_watermark = if log_start_offset < place.log_start_offset {
            0
        } else {
            place.high_watermark
        };
        let options = OpenLog {
            dir,
            config: log_config(broker, &config, &name, cx.traces.planted()),
            log_start_offset,
            recovery_point: place.recovery_point,
            high_watermark,
            clean_shutdown,
            has_others,
        };
        let recovery =
            Recovery::start_tiered(cx.store, cx.now, options, config.remote_storage_enable);
        let mut recovery =
            recovery.map_err(|error| report_open_error(cx, log_dir, &name, &error))?;
        for file in outdated.iter().chain(superseded_segments(&recovery)) {
            cx.effects.push(Effect::Warn(format!(
                "{name}: an outdated segment lay among the current ones, as after a copy onto an earlier copy. \
                 It is now {file}, which you may delete"
            )));
        }

        if !outdated.is_empty() {
            sync_set_aside(&mut recovery);
        }
        recovery.keep_unsynced_damage();
        recovery.set_cleaned_up_to(cleaned_up_to);
        let durable_start = if syncs_first && !clean_shutdown {
            place.log_start_offset
        } else {
            i64::MAX
        };
        Ok(Self {
            id,
            name,
            log_dir,
            config,
            durable_start,
            syncs_first,
            is_journaled,
            recovery,
        })
    }

    /// Prepares log recovery for the case that this replica becomes leader straight away. Synced
    /// records missing from the end of its log are then marked as damage to repair. A follower
    /// would simply fetch them again, but a leader does not fetch.
    pub(crate) fn expect_election(&mut self) {
        self.recovery.keep_missing_tail();
    }

    /// Continues the log's recovery for about `budget` bytes, and deducts the bytes used from
    /// `budget`. Returns true when only [`Opening::finish`] remains.
    pub(crate) fn step(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        budget: &mut u64,
    ) -> Result<bool, String> {
        let before = self.recovery.walked_bytes();
        let done = self.recovery.step(cx.store, *budget);
        let done = done.map_err(|error| report_open_error(cx, self.log_dir, &self.name, &error))?;
        let walked = self.recovery.walked_bytes().saturating_sub(before);
        *budget = if done {
            budget.saturating_sub(walked)
        } else {
            0
        };
        Ok(done)
    }

    /// Finishes opening the partition's log in one call rather than in steps. Meant for a new
    /// partition, which has no data to recover.
    pub(crate) fn finish_now(
        mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Result<Partition<S>, String> {
        while !self.step(cx, &mut { u64::MAX })? {}
        self.finish(cx)
    }

    /// Returns the open partition, once [`Opening::step`] has returned true. Fails if the directory
    /// belongs to another topic id.
    pub(crate) fn finish(
        self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Result<Partition<S>, String> {
        let Self {
            id,
            name,
            log_dir,
            config,
            durable_start,
            syncs_first,
            is_journaled,
            recovery,
        } = self;
        for base_offset in recovery.lost_segments() {
            cx.effects.push(Effect::Warn(format!(
                "{name}: the segment {base_offset:020}.log is gone, and the partition has no other replica. \
                 Its keys may show older values. Stop the node and restore the file, if you have a backup"
            )));
        }

        let recovered = recovery.finish(cx.store, cx.now);
        let (mut log, report) =
            recovered.map_err(|error| report_open_error(cx, log_dir, &name, &error))?;
        log.doubt_saved_start(durable_start);
        let found = partition_metadata::read(cx.store, log.dir());
        // A power loss has taken the topic id of a log that was never synced. Its records may be a
        // deleted topic's, with the same leader epochs as the leader's.
        let is_unidentified = matches!(found, Ok(None)) && log.recovery_point() == 0;
        let doubtful_from = if is_unidentified && log.log_end_offset() > 0 {
            Some(0)
        } else {
            report.doubtful_from
        };
        let found = found.and_then(|found| match found {
            None => {
                partition_metadata::write(cx.store, log.dir(), id.topic_id).map(|()| id.topic_id)
            }
            Some(found) => Ok(found),
        });

        let found = found.map_err(|error| report_open_error(cx, log_dir, &name, &error))?;
        if found != id.topic_id {
            return Err(format!(
                "{name}: its directory belongs to a topic with id {found}"
            ));
        }

        if let Some(truncation) = report.truncation {
            let partition = name.clone();
            let log_end_offset = log.log_end_offset();
            let truncated_bytes = truncation.bytes;
            let reason = truncation.reason;
            cx.traces.fault(TraceEvent::LogRecovered {
                partition,
                log_end_offset,
                truncated_bytes,
                reason,
            });
        }

        let mut partition = Partition {
            id,
            name,
            log_dir,
            durable_start: log.saved_start(),
            trusted: super::TrustedOffsets::new(log.log_end_offset()),
            log,
            rules: rules(&config),
            config,
            leader_epoch: -1,
            partition_epoch: -1,
            role: Role::Idle,
            doubtful_from,
            is_unidentified,
            hint: None,
            directory_time: None,
            has_room: true,
            syncs_first,
            journaling: is_journaled.then(Box::default),
            failure: None,
            meters: Meters::default(),
            peers: Vec::new(),
            adding: 0,
            peer_cleaning: PeerCleaning::default(),
            repairing: None,
            awaits_tier: false,
            remote_damage: RemoteDamage::default(),
        };
        partition.maybe_begin_repair(cx.now.monotonic);
        Ok(partition)
    }
}

/// Returns the path of a partition's directory, or `None` if `log_dir` is not configured.
pub fn dir(broker: &BrokerConfig, log_dir: LogDirId, name: &TopicPartition) -> Option<String> {
    let parent = broker.log_dirs.get(usize::from(log_dir.0))?;
    Some(format!(
        "{parent}/{}",
        file_names::partition_dir(&name.topic, name.partition)
    ))
}

/// Renames a partition's directory for deletion, so that a new topic can reuse the name. Returns
/// the new path. Files that no broker has made stay at the old one.
pub(crate) fn rename_for_deletion<S: LogStore>(
    cx: &mut Cx<'_, S, impl PartitionMessage>,
    dir: &str,
    name: &TopicPartition,
    unique: Uuid,
) -> Result<String, StoreError> {
    let parent = dir.rsplit_once('/').map_or(".", |(parent, _)| parent);
    let path = format!(
        "{parent}/{}",
        file_names::delete_dir(&name.topic, name.partition, unique)
    );
    cx.store.rename(dir, &path)?;
    // If this fails, the removal still spares these files.
    _ = move_foreign_files(cx.store, &path, dir);
    Ok(path)
}

fn move_foreign_files<S: LogStore>(store: &mut S, from: &str, to: &str) -> Result<(), StoreError> {
    for name in foreign_files(store, from)? {
        store.create_dir(to)?;
        store.rename(&format!("{from}/{name}"), &format!("{to}/{name}"))?;
    }
    Ok(())
}

/// Returns the error message for a log that cannot be opened, and reports the error if it affects
/// the whole log directory.
fn report_open_error<S: LogStore>(
    cx: &mut Cx<'_, S, impl PartitionMessage>,
    log_dir: LogDirId,
    name: &TopicPartition,
    error: &LogError,
) -> String {
    if let LogError::Store(error) = error {
        log_dir::refused(cx, log_dir, error);
    }
    format!("{name}: {error}")
}

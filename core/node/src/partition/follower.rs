//! The follower's side of replication: appends the leader's batches unchanged, and adopts the
//! leader's high watermark and log start offset as far as the local log reaches.
//!
//! A follower's log may end in uncommitted records that the new leader never had. Each fetch
//! therefore carries the epoch of the follower's last batch. If the logs diverge, the leader
//! returns no records, but its largest epoch not above that one and the epoch's end offset
//! (KIP-101, 279, 595). The follower truncates to the end of that epoch in its own log or the
//! leader's, whichever is lower, and fetches again until the logs match. This is safe because one
//! leader wrote all records of an epoch, and a cleanly elected leader has all committed records.
//! Truncating to the follower's own high watermark would not be: it lags the leader's.
//!
//! The leader cannot report a divergence in epochs that it has lost to retention or compaction. If
//! an uncommitted tail of an older epoch ends at the leader's log start, the follower empties its
//! log. If such a tail of a compacted log ends below the leader's high watermark, the follower
//! truncates to its own high watermark. It does so too if its log has no epochs.

use bytes::Bytes;
use ottla_log::file_names::stray_dir;
use ottla_log::{LogError, LogStore};
use ottla_planted::Mutation;
use ottla_protocol::{ErrorCode, Uuid};

use super::{Partition, Role};
use crate::effect::{Cx, Effect};
use crate::incidents::IncidentKind;
use crate::metadata::PartitionRegistration;
use crate::metadata::recovered::is_epoch_jump;
use crate::metrics::increment;
use crate::partition::log_dir::PartitionMessage;
use crate::replication::FetchPosition;

/// The leader's response to this replica's fetch.
#[derive(Clone, Debug)]
pub struct LeaderData {
    /// Whole batches, but for the last, which may be cut off.
    pub records: Bytes,
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// The leader's first offset.
    pub log_start_offset: i64,
    /// The diverging epoch and its end offset on the leader, if the logs diverge.
    pub(crate) diverging: Option<(i32, i64)>,
}

/// A follower's next step after applying a fetch response: keep fetching, retry later, or stop
/// because the replica has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Followed {
    /// The follower keeps fetching. `has_committed` is true if its high watermark advanced.
    On { has_committed: bool },
    /// The records were not appended, as when they are invalid or the disk is full. The fetch is
    /// retried later.
    Again,
    /// The replica does not serve any more.
    Failed,
}

impl<S: LogStore> Partition<S> {
    /// Makes this replica a follower, unless the metadata is stale. Returns true if a new leader
    /// epoch begins.
    pub(crate) fn become_follower(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        registration: &PartitionRegistration,
    ) -> bool {
        if registration.partition_epoch < self.partition_epoch {
            return false;
        }

        self.partition_epoch = registration.partition_epoch;
        let is_new_epoch = registration.leader_epoch > self.leader_epoch;
        self.role = Role::Follower;
        if is_new_epoch {
            self.leader_epoch = registration.leader_epoch;
            if self.log.latest_epoch() < 0 {
                // The log has no leader epochs, so only its committed records are known to match
                // the leader's.
                let high_watermark = self.log.high_watermark();
                self.truncate_because(cx, high_watermark, "it has no leader epochs");
            }
            self.trace(cx);
        }

        if let [.., before, last] = self.log.leader_epochs().entries()
            && (before.epoch..last.epoch).contains(&self.leader_epoch)
            && is_new_epoch
        {
            // No leader has had that epoch: recovery has read it from a damaged header.
            self.doubtful_from = self.doubtful_from.or(Some(last.start_offset));
        }

        if registration.leader >= 0
            && let Some(offset) = self.doubtful_from.take()
        {
            self.truncate_because(cx, offset, "its later records may be incomplete or stale");
        }
        is_new_epoch
    }

    /// Tells whether the follower's next fetch has to wait for a sync of its appends or truncation.
    pub(crate) fn awaits_sync(&self) -> bool {
        self.unsynced().is_some() && !self.is_planted(Mutation::FollowerAcknowledgesUnsynced)
            || self.log.has_unsynced_truncation()
    }

    /// Tells whether the replica will truncate a part of its log as soon as it knows a leader.
    pub fn has_doubtful_records(&self) -> bool {
        self.doubtful_from.is_some()
    }

    /// Returns the position of the follower's next fetch, or `None` if it is not following, has
    /// failed or has a full disk. It is also `None` while a required sync is pending, because a
    /// fetch acknowledges all records below its offset.
    pub(crate) fn fetch_position(&self) -> Option<FetchPosition> {
        let is_following = matches!(self.role, Role::Follower) && self.check_writable().is_ok();
        if !is_following || self.awaits_sync() {
            return None;
        }

        let last_fetched_epoch = if self.is_planted(Mutation::DivergenceNotAsked) {
            -1
        } else {
            self.log.latest_epoch()
        };
        Some(FetchPosition {
            fetch_offset: self.log.log_end_offset(),
            log_start_offset: self.acknowledged_start(),
            current_leader_epoch: self.leader_epoch,
            last_fetched_epoch,
        })
    }

    /// Applies the leader's fetch response: truncates if the logs diverge, and otherwise appends
    /// the records and adopts the leader's offsets.
    pub fn follow(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        data: &LeaderData,
    ) -> Followed {
        if let Some(diverging) = data.diverging {
            let (epoch, end_offset) = diverging;
            let end = self.truncation_offset(epoch, end_offset);
            if !self.truncate(cx, end) {
                return Followed::Failed;
            }
        }

        let has_unknown_tail = self.has_unknown_tail(data.log_start_offset);
        if has_unknown_tail && !self.start_at(cx, data.log_start_offset) {
            return Followed::Failed;
        }
        if has_unknown_tail || data.diverging.is_some() {
            return Followed::On {
                has_committed: false,
            };
        }

        if self.has_unverifiable_tail(data.high_watermark) {
            let cause = "its uncommitted tail cannot be compared with a compacted log";
            if !self.truncate_because(cx, self.log.high_watermark(), cause) {
                return Followed::Failed;
            }
            return Followed::On {
                has_committed: false,
            };
        }

        if !data.records.is_empty() {
            let appended =
                self.log
                    .append_as_follower(cx.store, cx.now, self.leader_epoch, &data.records);
            match appended {
                Ok(info) => {
                    increment(&mut self.meters.replication_bytes_in, info.size);
                    self.trace_append(cx, &info, info.size);
                }
                Err(LogError::InvalidRecords(_)) => return Followed::Again,
                Err(error) => {
                    self.handle_log_failure(cx, &error);
                    // After a full disk the fetch is retried.
                    return if self.failure.is_none() {
                        Followed::Again
                    } else {
                        Followed::Failed
                    };
                }
            }
        }

        self.adopt_offsets(cx, data)
    }

    /// Adopts the leader's high watermark and log start offset, as far as the local log reaches.
    fn adopt_offsets(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        data: &LeaderData,
    ) -> Followed {
        let before = self.log.high_watermark();
        let after = self.log.set_high_watermark(data.high_watermark);
        if after > before {
            self.trace_high_watermark(cx, after);
        }

        let start = data.log_start_offset;
        if start > self.log.log_start_offset() && start <= after {
            match self.log.increment_log_start_offset(cx.store, start) {
                Ok(true) => self.handle_log_start_change(cx),
                Ok(false) => {}
                Err(error) => {
                    self.handle_log_failure(cx, &error);
                    return Followed::Failed;
                }
            }
        }

        Followed::On {
            has_committed: after > before,
        }
    }

    /// Tells whether this follower's log extends past its high watermark, and ends in an epoch
    /// older than the current leader's.
    fn has_uncommitted_old_epoch_tail(&self) -> bool {
        self.log.high_watermark() < self.log.log_end_offset()
            && self.log.latest_epoch() < self.leader_epoch
    }

    /// Tells whether this follower ends with uncommitted records of an older epoch that the leader
    /// can no longer check for divergence. That happens when the follower's log ends exactly where
    /// the leader's starts, so the leader has forgotten that epoch. A longer log can still be
    /// checked, and its records have been acknowledged.
    fn has_unknown_tail(&self, leader_start_offset: i64) -> bool {
        self.has_uncommitted_old_epoch_tail() && self.log.log_end_offset() == leader_start_offset
    }

    /// Tells whether this follower of a compacted topic ends in uncommitted records of an older
    /// epoch that may have diverged unnoticed. A leader that copied a compacted log may lack an
    /// epoch's first batches, and so overestimate where the previous epoch ends. Only a follower
    /// that ends below `leader_high_watermark` qualifies: it is out of sync, so it can drop those
    /// records without affecting any commit.
    fn has_unverifiable_tail(&self, leader_high_watermark: i64) -> bool {
        self.is_compacted()
            && self.has_uncommitted_old_epoch_tail()
            && self.log.log_end_offset() < leader_high_watermark
    }

    /// Returns the offset to which a follower must truncate after diverging from the leader
    /// (KIP-101, 279). The arguments are the diverging epoch and its end offset, as the leader
    /// reported them. If this log lacks that epoch, the next fetch may cause a further truncation.
    fn truncation_offset(&self, leader_epoch: i32, leader_end_offset: i64) -> i64 {
        let own_end = self.log.log_end_offset();
        if leader_end_offset < 0 {
            return self.log.high_watermark();
        }
        match self.log.end_offset_for_epoch(leader_epoch) {
            (epoch, end) if epoch == leader_epoch && end >= 0 => {
                end.min(leader_end_offset).min(own_end)
            }
            (epoch, end) if epoch >= 0 && end >= 0 => end.min(own_end),
            _ => leader_end_offset.min(own_end),
        }
    }

    /// Truncates a follower's log at `offset`, because the leader lacks the records from there on.
    /// Returns `false` if the truncation fails, which marks the replica as failed.
    pub fn truncate(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>, offset: i64) -> bool {
        self.truncate_because(cx, offset, "the leader lacks those records")
    }

    /// Truncates the follower's log to `offset`, and reports `cause` to the operator if records are
    /// removed. On an error, marks the replica as failed and returns `false`.
    fn truncate_because(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        offset: i64,
        cause: &str,
    ) -> bool {
        debug_assert!(
            !self.is_leader(),
            "only a leader's response cuts a log, and a new leader leaves its fetcher"
        );
        let end = self.log.log_end_offset();
        if offset < end {
            let sentence = format!(
                "{}: truncating the log from offset {end} to {offset} (high watermark {}), because {cause}",
                self.name,
                self.log.high_watermark()
            );
            cx.effects
                .push(Effect::Incident(IncidentKind::Truncation, sentence));
        }

        let truncated = self
            .back_up_before_truncation(cx, offset)
            .and_then(|()| self.log.truncate_to(cx.store, cx.now, offset));
        self.finish_truncation(cx, truncated.map(|_| ()))
    }

    /// Backs up the records that a follower is about to truncate from `offset` on, if they predate
    /// a run of `ottla recover`. The copy goes to a separate directory. Recovered metadata may be
    /// stale, so the new leader may lack records that were acknowledged.
    fn back_up_before_truncation(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        offset: i64,
    ) -> Result<(), LogError> {
        let first = offset.max(self.log.log_start_offset());
        let epoch = self.log.leader_epochs().epoch_for_offset(first);
        let predates_recovery = epoch.is_some_and(|epoch| is_epoch_jump(epoch, self.leader_epoch));
        if offset >= self.log.log_end_offset() || !predates_recovery {
            return Ok(());
        }

        let unique = Uuid::from_u128(
            u128::from(cx.now.wall.unsigned_abs()) << 64 | u128::from(offset.unsigned_abs()),
        );
        let log_dir = self.log.dir().trim_end_matches(|letter| letter != '/');
        let dir = format!(
            "{log_dir}{}",
            stray_dir(&self.name.topic, self.id.partition, unique)
        );
        self.log.copy_from(cx.store, offset, &dir)?;
        cx.effects.push(Effect::Warn(format!(
            "{}: the leader after ottla recover lacks the records from offset {offset} on. They may have been acknowledged, and are kept in {dir}",
            self.name
        )));
        Ok(())
    }

    /// Empties the log and restarts it at `offset`, the leader's log start offset. Returns false if
    /// an error has made the replica fail.
    pub(crate) fn start_at(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        offset: i64,
    ) -> bool {
        if self.log.size() > 0 {
            let sentence = format!(
                "{}: emptying the log, because it ends at offset {} and the leader's starts at {offset}",
                self.name,
                self.log.log_end_offset()
            );
            cx.effects
                .push(Effect::Incident(IncidentKind::Truncation, sentence));
        }

        let emptied = self
            .log
            .truncate_fully_and_start_at(cx.store, cx.now, offset);
        self.finish_truncation(cx, emptied)
    }

    /// Updates the replica after a truncation. Returns false, and fails the replica, if `outcome`
    /// is an error.
    pub(super) fn finish_truncation(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        outcome: Result<(), LogError>,
    ) -> bool {
        self.hint = None;
        match outcome {
            Ok(()) => {
                debug_assert!(
                    self.log.log_start_offset() <= self.log.log_end_offset(),
                    "a truncation below the log's start moves the start too"
                );
                self.peer_cleaning.forget();
                self.maybe_begin_repair(cx.now.monotonic);
                self.trace(cx);
                true
            }
            Err(error) => {
                self.handle_log_failure(cx, &error);
                // The log may be unchanged or half truncated, so even a full disk fails the
                // replica.
                let error = if let LogError::Store(error) = error {
                    LogError::HalfDone(error)
                } else {
                    error
                };
                self.fail(error.to_string());
                false
            }
        }
    }

    pub fn log_end_offset(&self) -> i64 {
        self.log.log_end_offset()
    }

    /// Checks that the replica has a role, as leader or follower, and so may serve reads.
    pub(super) fn check_has_role(&self) -> Result<(), ErrorCode> {
        match self.role {
            Role::Idle => Err(ErrorCode::NotLeaderOrFollower),
            Role::Sole | Role::Leader(_) | Role::Follower => Ok(()),
        }
    }
}

//! A replica's role as leader or follower, and the commit of its records.

use crate::trace::TraceEvent;
use ottla_log::{LogAppendInfo, LogStore};
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;

use super::{FollowerFetch, Leadership, Partition, ProposalContext, Role};
use crate::config::BrokerConfig;
use crate::effect::Cx;
use crate::metadata::{MetadataImage, PartitionRegistration};
use crate::partition::api::{Replica, WatchPart};
use crate::partition::log_dir::PartitionMessage;
use crate::replication::{AlteredIsr, IsrProposal};

impl<S: LogStore> Partition<S> {
    /// Makes this replica the leader, unless the metadata is stale. Returns true if the high
    /// watermark advanced.
    ///
    /// A new epoch begins in memory only. Its first record puts it in the log, and no request needs
    /// it earlier.
    pub(crate) fn become_leader(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        broker: &BrokerConfig,
        image: &MetadataImage,
        registration: &PartitionRegistration,
    ) -> bool {
        if registration.partition_epoch < self.partition_epoch {
            return false;
        }

        let is_known = registration.partition_epoch == self.partition_epoch
            && !self.is_planted(Mutation::ProposalForgotten);
        self.partition_epoch = registration.partition_epoch;
        self.doubtful_from = None;
        debug_assert!(
            registration.leader_epoch >= self.leader_epoch,
            "the controller never lowers a leader epoch, and older partition epochs were ignored above"
        );

        let now = cx.now.monotonic;
        let end = self.log.log_end_offset();
        let is_new_epoch = registration.leader_epoch > self.leader_epoch;

        // If an epoch was skipped, the followers may have truncated for another leader in it.
        let has_led_throughout = registration.leader_epoch <= self.leader_epoch.saturating_add(1);
        if is_new_epoch {
            self.leader_epoch = registration.leader_epoch;
            self.log.assign_epoch_start_offset(self.leader_epoch, end);
            self.awaits_tier = end == 0
                && self.leader_epoch > 0
                && self.log.is_tiered()
                && broker.remote_log_storage_system_enable
                && image.topic(crate::remote::METADATA_TOPIC).is_some();
        }

        match &mut self.role {
            _ if registration.replicas.len() <= 1 => self.role = Role::Sole,
            Role::Leader(leadership) if has_led_throughout => {
                // If the controller's response already brought this partition epoch, a proposal
                // made since then stays pending.
                if !is_known {
                    leadership.overrule(&registration.isr);
                }
                leadership.assign(registration, image);
                if is_new_epoch {
                    leadership.begin_epoch(now, end);
                }
            }
            Role::Idle | Role::Sole | Role::Follower | Role::Leader(_) => {
                let start = self.epoch_start_offset();
                let lag_time_max_ms = broker.replica_lag_time_max_ms;
                let leadership = Leadership::new(now, registration, image, start, lag_time_max_ms);
                self.role = Role::Leader(Box::new(leadership));
            }
        }

        if is_new_epoch {
            self.trace(cx);
        }
        self.commit(cx)
    }

    /// Records which other brokers hold replicas of the partition, according to the metadata. Call
    /// it before making this replica a leader or a follower.
    pub(crate) fn assign_peers(&mut self, node_id: i32, registration: &PartitionRegistration) {
        self.adding = registration.adding_replicas.len();
        self.peers.clone_from(&registration.replicas);
        self.peers.retain(|broker| *broker != node_id);
        let is_being_added =
            registration.adding_replicas.contains(&node_id) && !registration.is_electable(node_id);
        if matches!(self.role, Role::Idle) && is_being_added && self.is_compacted() {
            // Files from an earlier assignment may lack tombstones that the others have removed.
            self.doubtful_from = Some(self.log.log_start_offset());
        }
    }

    /// Returns the offset at which the current leader epoch began.
    fn epoch_start_offset(&self) -> i64 {
        let latest = self
            .log
            .leader_epochs()
            .latest()
            .filter(|latest| latest.epoch == self.leader_epoch);
        latest.map_or(self.log.log_end_offset(), |latest| latest.start_offset)
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Sole | Role::Leader(_))
    }

    pub fn is_follower(&self) -> bool {
        matches!(self.role, Role::Follower)
    }

    /// Returns the state of the followers, or `None` unless this replica is a leader with
    /// followers.
    pub fn leadership(&self) -> Option<&Leadership> {
        match &self.role {
            Role::Leader(leadership) => Some(leadership),
            Role::Idle | Role::Sole | Role::Follower => None,
        }
    }

    /// Checks that the replica is the leader and has not failed.
    pub(super) fn check_leader(&self) -> Result<(), ErrorCode> {
        self.check_serving()?;
        let is_waiting = self.awaits_tier && self.log.is_tiered();
        if !self.is_leader() || is_waiting {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// Updates the leader's view of the brokers from new metadata, so that the high watermark stops
    /// waiting for followers that can no longer join the ISR. Returns true if the high watermark
    /// advanced.
    pub fn brokers_changed(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        image: &MetadataImage,
    ) -> bool {
        let Role::Leader(leadership) = &mut self.role else {
            return false;
        };
        leadership.brokers_changed(image);
        self.commit(cx)
    }

    /// Advances the high watermark over the records that all in-sync replicas have. Depending on
    /// the configuration, only records synced to disk count. Returns true if it moved.
    pub(crate) fn commit(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>) -> bool {
        let log_end_offset = self.log.log_end_offset();
        let syncs_first =
            self.syncs_first && !self.is_planted(Mutation::LeaderAcknowledgesUnsynced);
        let own_end_offset = if syncs_first {
            self.durable_end()
        } else {
            log_end_offset
        };
        let committed = match &self.role {
            Role::Idle | Role::Follower => return false,
            Role::Sole => own_end_offset,
            Role::Leader(_) if self.is_planted(Mutation::HighWatermarkTooEarly) => own_end_offset,
            Role::Leader(leadership) => {
                let min_isr = if self.is_planted(Mutation::CommittedUnderMinIsr) {
                    1
                } else {
                    self.config.min_insync_replicas
                };
                let now = cx.now.monotonic;
                match leadership.committed_offset(now, own_end_offset, log_end_offset, min_isr) {
                    Some(committed) => committed,
                    None => return false,
                }
            }
        };

        debug_assert!(
            committed <= own_end_offset,
            "the leader is in the ISR, so its own log bounds every commit"
        );
        let Some(high_watermark) = self.log.maybe_increment_high_watermark(committed) else {
            return false;
        };
        self.trace_high_watermark(cx, high_watermark);
        true
    }

    /// Emits the trace event that says that the partition's high watermark has advanced.
    pub(super) fn trace_high_watermark(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        high_watermark: i64,
    ) {
        let partition = &self.name;
        cx.traces.emit(|| TraceEvent::HighWatermarkAdvanced {
            partition: partition.clone(),
            high_watermark,
        });
    }

    /// Emits trace events for an append of `bytes` bytes, and for any segment roll that it caused.
    /// Emits nothing if `bytes` is 0.
    pub(super) fn trace_append(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        info: &LogAppendInfo,
        bytes: u64,
    ) {
        if bytes == 0 {
            return;
        }

        let partition = &self.name;
        if info.has_rolled {
            let base_offset = info.first_offset;
            cx.traces.emit(|| TraceEvent::SegmentRolled {
                partition: partition.clone(),
                base_offset,
            });
        }

        cx.traces.emit(|| TraceEvent::RecordsAppended {
            partition: partition.clone(),
            base_offset: info.first_offset,
            last_offset: info.last_offset,
            bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
        });
    }

    /// Tells whether the ISR is too small for a write with acks=all.
    pub(super) fn has_too_few_in_sync(&self) -> bool {
        self.leadership()
            .is_some_and(|leadership| leadership.is_under_min_isr(self.config.min_insync_replicas))
    }

    /// Returns NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR is now below its minimum. This is the
    /// error for an acks=all write that was appended before the ISR shrank.
    pub(crate) fn error_after_append(&self) -> Option<ErrorCode> {
        let min_insync_replicas = self.config.min_insync_replicas;
        let leadership = self.leadership()?;
        leadership
            .is_maximal_isr_too_small(min_insync_replicas)
            .then_some(ErrorCode::NotEnoughReplicasAfterAppend)
    }

    /// Records a follower's progress from its fetch, and may propose adding it to the ISR. Returns
    /// true if the high watermark advanced.
    ///
    /// Errors: those of a read. A replica that is not assigned gets UNKNOWN_LEADER_EPOCH if it sent
    /// an epoch, so that it retries.
    pub(crate) fn follower_fetched(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        part: &WatchPart,
        replica: Replica,
        broker_epoch: i64,
    ) -> Result<bool, ErrorCode> {
        self.check_readable(part, true)?;
        let log_end_offset = self.log.log_end_offset();
        let is_assigned = self
            .leadership()
            .is_some_and(|leadership| leadership.has_follower(replica.broker));
        if !is_assigned {
            return Err(match part.current_leader_epoch {
                0.. => ErrorCode::UnknownLeaderEpoch,
                _ => ErrorCode::NotLeaderOrFollower,
            });
        }

        if self.diverging_epoch(part)?.is_some() {
            return Ok(false);
        }
        self.check_range(part.fetch_offset)?;
        if self.is_remote(part.fetch_offset) {
            return Ok(false);
        }

        let may_hold_unknown = self.follower_may_have_diverged(part);
        let fetch = FollowerFetch {
            broker: replica.broker,
            broker_epoch: replica.broker_epoch,
            fetch_offset: part.fetch_offset,
            log_start_offset: part.log_start_offset,
            leader_end_offset: log_end_offset,
        };
        let context = self.proposal_context(broker_epoch);
        let high_watermark = self.log.high_watermark();
        let planted = self.log.config().planted;
        let Role::Leader(leadership) = &mut self.role else {
            return Ok(false);
        };

        let has_moved = leadership.fetched(cx.now.monotonic, &fetch)?;
        let needed = if planted.is(Mutation::JoinedTooEarly) {
            i64::MIN
        } else {
            high_watermark
        };

        // This response makes such a follower truncate, or delete records that it would serve again
        // as a leader. It may join the ISR from its next fetch on.
        let has_deleted_records = (0..self.log.log_start_offset()).contains(&part.log_start_offset);
        let must_drop_records = has_deleted_records || (has_moved && may_hold_unknown);
        if !must_drop_records {
            leadership.maybe_expand(context, fetch.broker, needed);
        }
        Ok(has_moved && self.commit(cx))
    }

    /// Tells whether the follower that sent the fetch `part` may hold uncommitted records that this
    /// leader can no longer check for divergence. That is so if the follower's log ends where the
    /// leader's starts, and its last epoch predates the leader's epoch cache.
    fn follower_may_have_diverged(&self, part: &WatchPart) -> bool {
        let start = self.log.log_start_offset();
        let is_forgotten = |epoch: i32| {
            self.log
                .leader_epochs()
                .earliest()
                .is_none_or(|first| epoch < first.epoch)
        };
        part.fetch_offset == start
            && part.log_start_offset < start
            && is_forgotten(part.last_fetched_epoch)
    }

    /// Proposes removing from the ISR the followers that have lagged for too long.
    pub(crate) fn shrink_isr(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        broker_epoch: i64,
    ) {
        let context = self.proposal_context(broker_epoch);
        let log_end_offset = self.log.log_end_offset();
        if let Role::Leader(leadership) = &mut self.role {
            leadership.maybe_shrink(cx.now.monotonic, context, log_end_offset);
            if self.log.config().planted.is(Mutation::IsrShrunkAlone) {
                leadership.shrink_alone();
            }
        }
    }

    /// Returns whether this deliberate bug is switched on for a test.
    pub(super) fn is_planted(&self, mutation: Mutation) -> bool {
        self.log.config().planted.is(mutation)
    }

    /// Returns the partition id and the leader, partition and broker epochs to send with an ISR
    /// proposal.
    fn proposal_context(&self, broker_epoch: i64) -> ProposalContext {
        ProposalContext {
            partition: self.id,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            broker_epoch,
        }
    }

    /// Takes the ISR change to send to the controller.
    pub(crate) fn take_proposal(&mut self) -> Option<IsrProposal> {
        match &mut self.role {
            Role::Leader(leadership) => leadership.take_proposal(),
            Role::Idle | Role::Sole | Role::Follower => None,
        }
    }

    /// Handles the controller's response to an ISR proposal. Returns true if the high watermark
    /// advanced.
    pub(crate) fn isr_answered(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        partition_epoch: i32,
        answer: Result<&AlteredIsr, ErrorCode>,
    ) -> bool {
        let leader_epoch = self.leader_epoch;
        if partition_epoch != self.partition_epoch {
            return false;
        }
        let Role::Leader(leadership) = &mut self.role else {
            return false;
        };

        match leadership.answered(leader_epoch, partition_epoch, answer) {
            Some(partition_epoch) => {
                self.partition_epoch = partition_epoch;
                self.commit(cx)
            }
            None => false,
        }
    }

    /// Returns the lowest log start offset among this replica and its followers. The predicate
    /// `counts` selects, by broker id, which followers to include.
    pub fn low_watermark(&self, counts: impl Fn(i32) -> bool) -> i64 {
        let followers = self
            .leadership()
            .map(Leadership::followers)
            .unwrap_or_default();
        let starts = followers
            .iter()
            .filter(|follower| counts(follower.broker))
            .map(|follower| follower.log_start_offset);

        // A follower that has yet to fetch has no records below 0 either.
        let own_start = self.acknowledged_start().min(self.log.saved_start());
        starts.fold(own_start, i64::min).max(0)
    }
}

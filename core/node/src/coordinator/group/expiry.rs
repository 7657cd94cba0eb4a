//! Expiry (KIP-211): unused offsets are deleted after their retention, and with them groups without
//! offsets or members. Offsets of deleted topics go at once.

use ottla_base::time::{Instant, Timestamp};
use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_protocol::{Str, Uuid};

use super::classic_group::{ClassicGroup, ClassicGroupState};
use super::offsets::{OffsetAndMetadata, partitions};
use super::record::GroupRecord;
use super::state::GroupState;
use super::timers::Timer;
use super::{Cx, GroupCoordinator, GroupDecision, GroupKind, ModernGroup, Undo};
use crate::metadata::Published;

/// The most tombstones in one write; a sweep that needs more continues in the next.
const TOMBSTONES_MAX: usize = 1_000;
/// Groups looked at in one turn.
const GROUPS_PER_TURN_MAX: usize = 1_000;

/// The progress of an incremental scan of all groups, which deletes expired offsets or those of
/// deleted topics.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    /// The last group that was finished.
    after: Option<Str>,
    /// Offsets of deleted topics may be left.
    is_needed: bool,
    /// The names of deleted topics, for offsets that were stored without a topic id.
    deleted_topics: BTreeSet<Str>,
}

impl GroupCoordinator {
    /// Schedules the deletion of these topics' offsets for the next tick, which is due at once.
    pub(crate) fn topics_deleted(&mut self, now: Instant, topics: impl IntoIterator<Item = Str>) {
        for topic in topics {
            self.topic_sweep.deleted_topics.insert(topic);
            self.begin_topic_sweep(now);
        }
    }

    /// Schedules a clean-up of groups' state for topics that were deleted while no coordinator was
    /// active. A topic missing from this broker's metadata counts as deleted. It cannot just be too
    /// new, since that metadata is at least as recent as the groups' log.
    pub(super) fn find_missed_deletions(&mut self, now: Instant, state: &GroupState) {
        let published = &self.cluster.published;
        let groups = state
            .transactional_offsets()
            .chain([state.offsets()])
            .flat_map(|offsets| offsets.iter());
        let mut offsets = groups.flat_map(|(_, topics)| partitions(topics));
        let has_stale_offsets = offsets.any(|(.., offset)| offset.is_of_deleted_topic(published));

        let mut share_topics = state.modern_groups().flat_map(|(_, group)| {
            let partitions = &group.share_partitions;
            partitions
                .initialized
                .keys()
                .chain(partitions.initializing.keys())
        });
        let is_deleted =
            |id: &Uuid| published.offset >= 0 && published.image.topic_by_id(*id).is_none();
        if has_stale_offsets || share_topics.any(is_deleted) {
            self.begin_topic_sweep(now);
        }
    }

    /// Schedules a scan of all groups for offsets of deleted topics. A scan that is under way
    /// starts again from the first group.
    fn begin_topic_sweep(&mut self, now: Instant) {
        self.topic_sweep.is_needed = true;
        self.topic_sweep.after = None;
        self.timers.set(Timer::DeletedTopics, now);
    }

    /// Scans the next batch of groups, and returns tombstones for expired offsets and for groups
    /// left without offsets or members.
    pub(super) fn expire(&mut self, cx: &Cx<'_>) -> GroupDecision {
        let mut records = Vec::new();
        for _ in 0..GROUPS_PER_TURN_MAX {
            let Some(id) = cx.tip.next_group(self.expiry_sweep.after.as_ref()).cloned() else {
                self.expiry_sweep.after = None;
                self.set_expiry(cx.now.monotonic);
                return self.sweep_decision(records);
            };
            if !self.expire_group(cx, &id, &mut records) {
                break;
            }
            self.expiry_sweep.after = Some(id);
        }

        // More groups remain, so the sweep goes on at the next tick.
        self.timers.set(Timer::Expiry, cx.now.monotonic);
        self.sweep_decision(records)
    }

    /// Schedules the next scan for expired offsets.
    pub(super) fn set_expiry(&mut self, now: Instant) {
        self.timers.set(
            Timer::Expiry,
            now.plus_ms(self.config.offsets_retention_check_interval_ms.max(1)),
        );
    }

    /// Deletes the offsets of deleted topics.
    pub(super) fn expire_deleted_topics(&mut self, cx: &Cx<'_>) -> GroupDecision {
        let mut records = Vec::new();
        for _ in 0..GROUPS_PER_TURN_MAX {
            let Some(id) = cx.tip.next_group(self.topic_sweep.after.as_ref()).cloned() else {
                if !records.is_empty() {
                    // The sweep ends with the next turn, so that a failed write can start it again.
                    break;
                }
                self.topic_sweep = Sweep::default();
                return self.sweep_decision(records);
            };

            let published = &self.cluster.published;
            let deleted = &self.topic_sweep.deleted_topics;
            if !delete_topic_offsets(cx.tip, published, &id, deleted, &mut records) {
                break;
            }

            if let Some(group) = cx.tip.modern_group(&id)
                && group.kind == GroupKind::Share
            {
                let mut draft = self.draft(cx.now, &id, group.clone());
                draft.forget_share_topics();
                records.append(&mut draft.records);
            }
            self.topic_sweep.after = Some(id);
        }

        self.timers.set(Timer::DeletedTopics, cx.now.monotonic);
        self.sweep_decision(records)
    }

    /// Postpones the scans for expired offsets and for offsets of deleted topics, after a failed
    /// write. They start again from the beginning after `offsets.retention.check.interval.ms`.
    pub(super) fn postpone_sweeps(&mut self, now: Instant) {
        self.expiry_sweep.after = None;
        self.topic_sweep.after = None;
        self.set_expiry(now);
        if self.topic_sweep.is_needed {
            let deadline = now.plus_ms(self.config.offsets_retention_check_interval_ms.max(1));
            self.timers.set(Timer::DeletedTopics, deadline);
        }
    }

    /// Builds the coordinator's decision to append `records`, the tombstones from a sweep for
    /// expired or obsolete offsets. Also arranges for the sweep to restart if the append fails.
    fn sweep_decision(&mut self, records: Vec<GroupRecord>) -> GroupDecision {
        if !records.is_empty() {
            self.undo = Some(Undo::Sweep);
        }
        GroupDecision::records(records)
    }

    /// Appends tombstones to `records` for a group's expired offsets, and for the group itself if
    /// it has no members or offsets left. Returns `false` if it stopped early because `records` is
    /// as large as one write allows.
    fn expire_group(&mut self, cx: &Cx<'_>, id: &Str, records: &mut Vec<GroupRecord>) -> bool {
        if let Some(group) = cx.tip.modern_group(id) {
            return self.expire_modern_group(cx, id, group, records);
        }
        let Some(group) = self.view(cx.tip, id) else {
            return true;
        };
        let Some(base) = RetentionStart::of(&group) else {
            return true;
        };

        let is_read = |topic: &Str| group.is_subscribed_to_topic(topic);
        let Some(all_expired) = self.expire_offsets(cx, id, &base, &is_read, records) else {
            return false;
        };

        let is_idle = group.is(ClassicGroupState::Empty) && !group.has_pending();
        let is_written = cx.tip.group_metadata(id).is_none_or(|value| {
            value.members.is_empty() && value.generation == group.generation_id
        });
        if is_idle && all_expired {
            self.forget_group(id);
            records.push(GroupRecord::GroupMetadata {
                group: id.clone(),
                value: None,
            });
        } else if is_idle && is_written {
            // The group can be loaded from the replicated state again.
            self.forget_group(id);
        }
        true
    }

    /// Appends tombstones to `records` for the expired offsets of a consumer, share or streams
    /// group. An empty group with no offsets left is removed too, except for a share group, whose
    /// progress is stored elsewhere. Returns false if it stopped early at the size limit of one
    /// write.
    fn expire_modern_group(
        &self,
        cx: &Cx<'_>,
        id: &Str,
        group: &ModernGroup,
        records: &mut Vec<GroupRecord>,
    ) -> bool {
        let subscribed = group.subscribed_topics();
        let is_read = |topic: &Str| subscribed.contains(topic);
        let base = RetentionStart::Commit;
        let Some(all_expired) = self.expire_offsets(cx, id, &base, &is_read, records) else {
            return false;
        };

        if all_expired {
            records.extend(cx.tip.end_of_empty(id).unwrap_or_default());
        }
        true
    }

    /// Appends to `records` a tombstone for each of a group's expired offsets. `is_read` selects
    /// the topics that the group still consumes, whose offsets do not expire. Returns whether no
    /// offsets remain, or `None` if it stopped early because `records` reached the limit for one
    /// write.
    fn expire_offsets(
        &self,
        cx: &Cx<'_>,
        id: &Str,
        base: &RetentionStart,
        is_read: &dyn Fn(&Str) -> bool,
        records: &mut Vec<GroupRecord>,
    ) -> Option<bool> {
        let mut all_expired = !cx.tip.has_open_transaction(id);
        let topics = cx.tip.offsets().of_group(id);
        for (topic, partition, offset) in topics.into_iter().flat_map(partitions) {
            let expired = !is_read(topic)
                && base.is_expired(offset, cx.now.wall, self.config.offsets_retention_ms)
                && !cx
                    .tip
                    .has_pending_transactional_offset(id, topic, partition);
            if !expired {
                all_expired = false;
                continue;
            }
            if records.len() >= TOMBSTONES_MAX {
                return None;
            }
            records.push(GroupRecord::offset_tombstone(id, topic, partition));
        }
        Some(all_expired)
    }
}

/// The moment from which an offset's retention counts.
enum RetentionStart {
    /// Since the group became empty.
    Since(Timestamp),
    /// Since the offset was committed.
    Commit,
}

impl RetentionStart {
    /// Returns the moment from which the retention of a group's offsets counts, or `None` if they
    /// do not expire in its current state.
    fn of(group: &ClassicGroup) -> Option<Self> {
        if group.protocol_type.is_none() {
            return Some(Self::Commit);
        }

        match group.state() {
            ClassicGroupState::Empty if group.state_timestamp >= 0 => {
                Some(Self::Since(group.state_timestamp))
            }
            ClassicGroupState::Empty => Some(Self::Commit),
            ClassicGroupState::Stable
                if group.uses_consumer_group_protocol() && group.subscribed_topics().is_some() =>
            {
                Some(Self::Commit)
            }
            _ => None,
        }
    }

    /// Returns whether the offset has reached its own expiry time or, if it has none, the end of
    /// its retention.
    fn is_expired(
        &self,
        offset: &OffsetAndMetadata,
        now: Timestamp,
        retention_ms: Timestamp,
    ) -> bool {
        if offset.expire_timestamp >= 0 {
            return now >= offset.expire_timestamp;
        }
        let since = match self {
            Self::Since(timestamp) => *timestamp,
            Self::Commit => offset.commit_timestamp,
        };
        now.saturating_sub(since) >= retention_ms
    }
}

/// Appends to `records` the tombstones that remove a group's offsets for deleted topics. `topics`
/// names the deleted topics, for offsets that were stored without a topic id. Returns false if the
/// limit of one write is reached with offsets still to remove.
fn delete_topic_offsets(
    state: &GroupState,
    published: &Published,
    group: &Str,
    topics: &BTreeSet<Str>,
    records: &mut Vec<GroupRecord>,
) -> bool {
    let committed = state.offsets().of_group(group);
    let pending = state
        .transactional_offsets()
        .filter_map(|offsets| offsets.of_group(group));
    let all = committed.into_iter().chain(pending).flat_map(partitions);
    let is_gone = |topic: &Str, offset: &OffsetAndMetadata| {
        offset.is_of_deleted_topic(published)
            || offset.topic_id == Uuid::ZERO && topics.contains(topic)
    };
    let gone = all
        .filter(|(topic, _, offset)| is_gone(topic, offset))
        .map(|(topic, partition, _)| (topic, partition))
        .into_set();

    for (topic, partition) in gone {
        // A tombstone deletes the committed offset and the pending ones, and one of them may be for
        // a new topic of this name.
        let stores = state.transactional_offsets().chain([state.offsets()]);
        let mut offsets = stores.filter_map(|offsets| offsets.get(group, topic, partition));
        if offsets.any(|offset| !is_gone(topic, offset)) {
            continue;
        }

        if records.len() >= TOMBSTONES_MAX {
            return false;
        }
        records.push(GroupRecord::offset_tombstone(group, topic, partition));
    }
    true
}

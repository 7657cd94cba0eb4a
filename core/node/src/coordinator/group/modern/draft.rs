//! [`Draft`]: a copy of one group while a decision changes it.

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::time::{Instant, Now};
use ottla_planted::Planted;
use ottla_protocol::{ErrorCode, Str};

use super::group::member_tombstones;
use super::{
    Change, GroupEpoch, GroupKind, JOIN_EPOCH, Member, MemberMetadata, ModernGroup, TargetEpoch,
    Units, digest,
};
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::coordinator::group::classic_group::ClassicGroupState;
use crate::coordinator::group::streams::{Layout, Reports};
use crate::coordinator::group::timers::Timer;
use crate::coordinator::group::{
    Cx, GroupCoordinator, GroupDecision, GroupRecord, GroupResponse, GroupState,
};
use crate::metadata::group_configs::GroupSettings;
use crate::metadata::{MetadataImage, Published};
use crate::request::ApiError;

/// The broker's configuration and the cluster metadata, as a group coordinator sees them.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub broker: Arc<BrokerConfig>,
    pub published: Arc<Published>,
    /// The offset of the last image that may have changed the matches of a regular expression.
    pub(crate) names_offset: i64,
}

/// The in-memory state of a consumer, share or streams group with members, such as cached results
/// and delays. It is not in the log, so it is lost on failover.
#[derive(Clone, Debug, Default)]
pub(crate) struct SoftState {
    /// The offset of the image against which the group's metadata hash was last verified.
    hashed_at: Option<i64>,
    /// The time before which a share group does not retry initializing its new partitions.
    pub(crate) initializing_until: Instant,
    /// The layout of a streams group's topology, and the offset of the image that it is for.
    pub layout: Option<(i64, Arc<Layout>)>,
    /// The end of a streams group's initial rebalance delay.
    pub(crate) delayed_until: Instant,
    /// The member that asked the whole stream application to stop.
    pub(crate) shutdown_by: Option<Str>,
    /// The changelog offsets that a streams group's members reported.
    pub reports: Reports,
}

/// A working copy of a group that the coordinator edits, with the records and timers that the edits
/// have produced. Dropping it discards the edits.
pub(crate) struct Draft {
    pub id: Str,
    pub group: ModernGroup,
    pub notes: SoftState,
    pub cluster: Cluster,
    pub now: Now,
    pub planted: Planted,
    pub records: Vec<GroupRecord>,
    pub timers: Vec<(Timer, Instant)>,
    /// The group is to become a classic one.
    pub downgrade: Option<Downgrade>,
}

/// The reason why a consumer group is downgraded to a classic one: its last KIP-848 member was
/// removed, or was replaced by a static classic member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Downgrade {
    /// The member was removed, so its partitions need new owners.
    Removed,
    /// A static member of the classic protocol has taken its place.
    Replaced,
}

impl GroupState {
    /// Returns the group, or GROUP_ID_NOT_FOUND if it is missing or of another kind.
    pub(crate) fn group_of_kind(
        &self,
        id: &str,
        kind: GroupKind,
    ) -> Result<&ModernGroup, ApiError> {
        let sentence = match self.modern_group(id) {
            Some(group) if group.kind == kind => return Ok(group),
            None if !self.has_group(id) => format!("Group {id} not found."),
            _ => format!("Group {id} is not a {} group.", kind.name()),
        };
        Err(ApiError::new(ErrorCode::GroupIdNotFound, sentence))
    }
}

impl GroupCoordinator {
    /// Creates a working copy of the group for handling one request or timeout. The copy collects
    /// the log records to write and the timers to set.
    pub(crate) fn draft(&self, now: Now, id: &Str, group: ModernGroup) -> Draft {
        // What is left of a group without members is outdated.
        let notes = match self.notes.get(id) {
            Some(notes) if !group.members.is_empty() => notes.clone(),
            _ => SoftState::default(),
        };
        Draft {
            id: id.detached(),
            notes,
            group,
            cluster: self.cluster.clone(),
            now,
            planted: self.config.planted,
            records: Vec::new(),
            timers: Vec::new(),
            downgrade: None,
        }
    }

    /// Returns a working copy of the group `id`, in which a heartbeat's changes are staged. For a
    /// joining member (`member_epoch` 0), a missing group is created, and a classic group is
    /// converted to `kind` if possible.
    pub(crate) fn open_draft(
        &self,
        cx: &Cx<'_>,
        id: &Str,
        kind: GroupKind,
        member_epoch: i32,
    ) -> Result<Draft, ApiError> {
        let refusal = match cx.tip.group_of_kind(id, kind) {
            Ok(group) => return Ok(self.draft(cx.now, id, group.clone())),
            Err(refusal) if member_epoch < 0 || cx.tip.is_other_group(id) => return Err(refusal),
            Err(refusal) => refusal,
        };
        let mut draft = self.draft(cx.now, id, ModernGroup::new(kind));

        let Some(classic) = self.view(cx.tip, id) else {
            if member_epoch > 0 {
                let sentence = format!("{kind:?} group {id} not found.");
                return Err(ApiError::new(refusal.code, sentence));
            }
            return Ok(draft);
        };
        if member_epoch > 0 {
            return Err(refusal);
        }

        // The new group replaces the classic one.
        draft.records.push(GroupRecord::GroupMetadata {
            group: draft.id.clone(),
            value: None,
        });
        match kind {
            GroupKind::Consumer | GroupKind::Streams if classic.is(ClassicGroupState::Empty) => {}
            GroupKind::Consumer => draft.upgrade(&classic)?,
            GroupKind::Share | GroupKind::Streams => return Err(refusal),
        }
        Ok(draft)
    }

    /// Handles a request atomically, by running `decide` on `draft`, a working copy of the group.
    /// On success, its changes are adopted. On an error they are discarded, and `refusal` builds
    /// the response.
    pub(crate) fn answer(
        &mut self,
        token: Token,
        draft: Result<Draft, ApiError>,
        decide: impl FnOnce(&mut Draft) -> Result<GroupResponse, ApiError>,
        refusal: impl FnOnce(ApiError) -> GroupResponse,
    ) -> GroupDecision {
        let decided = draft.and_then(|mut draft| {
            let response = decide(&mut draft)?;
            let applied = self.apply_draft(draft);
            Ok(applied.and(GroupDecision::reply(token, response)))
        });
        decided.unwrap_or_else(|error| GroupDecision::reply(token, refusal(error)))
    }

    /// Adopts the changes made to a working copy of a group: sets its timers, stores its in-memory
    /// state and returns its records to append.
    pub(crate) fn apply_draft(&mut self, mut draft: Draft) -> GroupDecision {
        for (timer, deadline) in draft.timers.drain(..) {
            self.timers.set(timer, deadline);
        }

        self.notes.remove(&draft.id);
        if draft.downgrade.is_some() {
            return self.downgrade(draft);
        }

        let Draft {
            id,
            group,
            notes,
            records,
            ..
        } = draft;
        if !records.is_empty() {
            self.traces.push(group.trace(&id));
        }

        let replies = self.drop_upgraded(&id);
        if !group.members.is_empty() {
            self.notes.insert(id, notes);
        }
        GroupDecision {
            replies,
            ..GroupDecision::records(records)
        }
    }
}

impl ModernGroup {
    /// Returns the group's state as a trace event for `/events`.
    pub fn trace(&self, id: &Str) -> TraceEvent {
        TraceEvent::GroupChanged {
            group: id.clone(),
            state: Str::from_static(self.state()),
            generation_id: self.epoch.number,
            members: self.members.size(),
        }
    }
}

impl Draft {
    /// Returns the cluster metadata that the group coordinator currently sees.
    pub(crate) fn image(&self) -> &MetadataImage {
        &self.cluster.published.image
    }

    /// Returns the group's effective value of a numeric setting such as `session.timeout.ms`.
    pub(crate) fn setting(&self, name: &str) -> i32 {
        self.settings().number(self.group.kind.name(), name)
    }

    /// Returns the group's effective settings, which come from its own config and the broker's.
    pub(crate) fn settings(&self) -> GroupSettings<'_> {
        GroupSettings {
            broker: &self.cluster.broker,
            image: self.image(),
            group: &self.id,
        }
    }

    /// Applies a change to this working copy of the group, and queues the matching record for
    /// `__consumer_offsets`.
    pub(crate) fn write(&mut self, change: Change) {
        self.group.apply(change.clone());
        self.records.push(GroupRecord::Modern {
            group: self.id.clone(),
            kind: self.group.kind,
            change,
        });
    }

    /// Returns a copy of the member with this id, or fails with UNKNOWN_MEMBER_ID.
    pub(crate) fn member(&self, member_id: &Str) -> Result<Member, ApiError> {
        self.group.members.get(member_id).cloned().ok_or_else(|| {
            let sentence = format!("Member {member_id} is not a member of group {}.", self.id);
            ApiError::new(ErrorCode::UnknownMemberId, sentence)
        })
    }

    /// Refuses a new member of a full group.
    pub(crate) fn check_room(&self, member_id: &Str) -> Result<(), ApiError> {
        if self.group.members.contains_key(member_id) {
            return Ok(());
        }

        let kind = self.group.kind.name();
        let max = self.setting("max.size");
        if self.group.members.size() < usize::try_from(max).unwrap_or(0) {
            return Ok(());
        }

        let sentence =
            format!("The {kind} group has reached its maximum capacity of {max} members.");
        Err(ApiError::new(ErrorCode::GroupMaxSizeReached, sentence))
    }

    /// Adds a record with a member's metadata if that is new or has changed, and returns whether it
    /// did.
    pub(crate) fn describe_member(&mut self, member_id: &Str, metadata: MemberMetadata) -> bool {
        let member = self.group.members.get(member_id);
        let old = member.map(|member| member.metadata.clone());
        if old.as_deref() == Some(&metadata) {
            return false;
        }
        self.write(Change::Member(member_id.clone(), Some(Arc::new(metadata))));
        self.release_regex(&old.unwrap_or_default().regex);
        true
    }

    /// Forces a log write for a join that changes nothing, by repeating the member's metadata
    /// record. The response then waits for that write to commit. This stops a zombie coordinator,
    /// which cannot commit, from admitting the member and serving it stale offsets.
    pub(crate) fn confirm_join(&mut self, member_id: &Str, member_epoch: i32) {
        if member_epoch == JOIN_EPOCH && self.records.is_empty() {
            let member = self.group.members.get(member_id);
            let metadata = member.map(|member| member.metadata.clone());
            self.write(Change::Member(member_id.clone(), metadata));
        }
    }

    /// Writes the tombstones that remove a member, without raising the group epoch.
    pub(crate) fn erase(&mut self, member_id: &Str) {
        for change in member_tombstones(member_id) {
            self.write(change);
        }
    }

    /// Removes members from the group, freeing their partitions or tasks at once. Normally raises
    /// the group epoch. If only classic-protocol members remain and the settings allow it, marks
    /// the group for downgrade to a classic group instead.
    pub(crate) fn remove(&mut self, member_ids: &[Str]) {
        for member_id in member_ids {
            let Ok(member) = self.member(member_id) else {
                continue;
            };
            self.erase(member_id);
            self.release_regex(&member.metadata.regex);
        }

        if self.may_downgrade() {
            self.downgrade = Some(Downgrade::Removed);
        } else {
            self.update_epoch(true);
        }

        if self.group.members.is_empty() && self.downgrade.is_none() {
            // The next member need not wait for `assignment.interval.ms`.
            self.write(Change::TargetEpoch(Some(TargetEpoch {
                number: self.group.epoch.number,
                timestamp: 0,
            })));
        }
    }

    /// Removes a subscription regex and its matched topics from the group by writing a tombstone.
    /// Does nothing while a member still subscribes with that regex.
    fn release_regex(&mut self, regex: &Str) {
        if self.group.regexes.contains_key(regex) && !self.group.uses_regex(regex) {
            self.write(Change::Regex(regex.clone(), None));
        }
    }

    /// Raises the group epoch if the group's members or its topics' metadata have changed.
    /// `have_changed` tells whether the members have.
    pub(crate) fn update_epoch(&mut self, have_changed: bool) {
        self.update_epoch_to(self.group.epoch, have_changed);
    }

    /// Increments the group epoch if an input of the assignment has changed: the members, the
    /// subscribed topics' metadata or `facts`. `have_changed` reports a change of members. `facts`
    /// has the current Streams topology epoch and standby replica count, which are stored with the
    /// group epoch.
    pub(crate) fn update_epoch_to(&mut self, mut facts: GroupEpoch, have_changed: bool) {
        let offset = Some(self.cluster.published.offset);
        if have_changed || self.notes.hashed_at != offset {
            facts.metadata_hash = self.metadata_hash();
        }
        if have_changed || facts != self.group.epoch {
            self.write(Change::Epoch(Some(GroupEpoch {
                number: facts.number.saturating_add(1),
                ..facts
            })));
        } else {
            // Cache the check only when no record is written, since an append may fail.
            self.notes.hashed_at = offset;
        }
    }

    /// Makes the next heartbeat recompute the hash by which the group detects changes to its
    /// topics' metadata.
    pub(crate) fn doubt_metadata_hash(&mut self) {
        self.notes.hashed_at = None;
    }

    /// Hashes the ids and partition counts of the subscribed topics, which is all the metadata that
    /// assignors use. Returns 0 if there are no topics.
    pub(crate) fn metadata_hash(&self) -> i64 {
        let topics = self
            .group
            .subscribed_topics()
            .into_iter()
            .filter_map(|name| self.image().topic(name));
        topics.fold(0, |hash, topic| {
            let initialized = self.group.share_partitions.initialized.get(&topic.id);
            let initialized = initialized.map_or(0, |topic| topic.partitions.len());
            let facts = [
                topic.id.as_u128(),
                topic.partitions.size() as u128,
                initialized as u128,
            ];
            hash ^ digest(facts.map(u128::to_be_bytes))
        })
    }

    /// Tells whether the group needs a new target assignment, and `assignment.interval.ms` has
    /// passed since the last one.
    pub(crate) fn is_assignment_due(&self) -> bool {
        let last = self.group.target_epoch.timestamp;
        // A future timestamp comes from another clock, and causes no delay.
        let pause = || last..last.saturating_add(self.setting("assignment.interval.ms").into());
        self.group.needs_targets() && (last == 0 || !pause().contains(&self.now.wall))
    }

    /// Records the group's new target assignment and its epoch, skipping members whose target is
    /// unchanged. `targets` holds each member's partitions or tasks, in member id order.
    pub(crate) fn set_targets(&mut self, targets: Vec<Units>) {
        // Every assignor starts from the group's members, also from those that get nothing.
        debug_assert_eq!(targets.len(), self.group.members.size());
        for (member_id, target) in self.group.members.clone().keys().zip(targets) {
            let old = self.group.targets.get(member_id);
            if old.is_none_or(|old| **old != target) {
                self.write(Change::Target(member_id.clone(), Some(Arc::new(target))));
            }
        }

        let epoch = TargetEpoch {
            number: self.group.epoch.number,
            timestamp: self.now.wall.max(0),
        };
        self.write(Change::TargetEpoch(Some(epoch)));
    }
}

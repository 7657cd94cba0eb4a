//! The group coordinator: members share partitions among themselves, and commit how far they read.
//!
//! One [`GroupCoordinator`] lives beside each partition of `__consumer_offsets` that the node
//! leads, driven by the decide/replay [`Runtime`](crate::coordinator::Runtime). [`GroupState`] is
//! what the partition says: groups at the end of their last rebalance, and committed offsets. The
//! coordinator itself is soft: members' sessions, parked joins and syncs, a rebalance on its way.
//! Consumer, share and streams groups are wholly in the log: see [`modern`].
//!
//! | file | what happens there |
//! |---|---|
//! | `join_group` `sync_group` `heartbeat` `leave_group` | one API each |
//! | `rebalance` | join phase, sync phase, deadlines |
//! | `modern/` | the membership of groups in which the coordinator assigns |
//! | `consumer/` `share/` `streams/` | the heartbeat of each such kind, and its own parts |
//! | `offset_commit` `offset_fetch` `offset_delete` | offsets, and deleting groups |
//! | `describe_groups` | describing and listing |
//! | `expiry` | retention of offsets and groups |
//! | `classic_group` `member` `turn` `timers` | soft state |
//! | `state` `offsets` `record` | replicated state and its log |

mod classic_group;
mod config;
mod consumer;
mod describe_groups;
mod expiry;
mod heartbeat;
mod join_group;
mod leave_group;
mod member;
pub mod modern;
mod offset_commit;
mod offset_delete;
pub mod offset_fetch;
pub mod offsets;
mod rebalance;
mod record;
mod request;
mod share;
mod state;
mod streams;
mod subscription;
mod sync_group;
#[cfg(test)]
mod tests;
mod timers;
mod turn;

use std::borrow::Cow;
use std::sync::Arc;

use crate::trace::TraceEvent;
pub use config::GroupConfig;
pub(crate) use describe_groups::normalize_filters;
pub use modern::{GroupKind, ModernGroup};
use ottla_base::time::{Instant, Now, Timestamp};
use ottla_base::tree::BTreeMap;
use ottla_protocol::records::group::GroupMetadataValue;
use ottla_protocol::{ErrorCode, Str};
pub use record::GroupRecord;
pub use request::{GroupRequest, GroupResponse};
pub(crate) use share::{
    ShareGroupView, ShareInitialization, SharePartitions, ShareStateChange, ShareTopic, ShareTopics,
};
pub use state::GroupState;
pub use streams::Layout;
pub(crate) use streams::StreamsStatus;

use self::classic_group::ClassicGroup;
use self::expiry::Sweep;
use self::member::ClassicGroupMember;
use self::modern::{Cluster, SoftState};
use self::timers::{Timer, Timers};
use self::turn::ClassicGroupContext;
use crate::config::BrokerConfig;
use crate::coordinator::{Coordinator, DecideCx, Decision, ReplayAt, Token};
use crate::metadata::{MetadataImage, Published};

/// Returns the partition of `__consumer_offsets` whose leader coordinates `group`: Java's string
/// hash modulo `partitions`, as in Kafka.
pub fn partition_for(group: &str, partitions: i32) -> i32 {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    hash.checked_abs()
        .and_then(|hash| hash.checked_rem(partitions))
        .unwrap_or(0)
}

type Cx<'a> = DecideCx<'a, GroupState>;
type GroupDecision = Decision<GroupCoordinator>;

/// The most traces kept until they are collected.
const TRACES_MAX: usize = 10_000;
/// A deadline whose records could not be written comes again after this time.
const DEADLINE_RETRY_MS: i64 = 500;

/// The group coordinator for one partition of `__consumer_offsets`. It holds the state that is not
/// in the log, such as sessions, timers and rebalances in progress.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    config: GroupConfig,
    /// Groups that have members, or other state that is not in the log.
    groups: BTreeMap<Str, ClassicGroup>,
    /// The soft state of the consumer, share and streams groups that have members.
    notes: BTreeMap<Str, SoftState>,
    cluster: Cluster,
    timers: Timers,
    expiry_sweep: Sweep,
    topic_sweep: Sweep,
    /// The change to revert if the last decision's records cannot be appended.
    undo: Option<Undo>,
    traces: Vec<TraceEvent>,
}

/// A change of the group coordinator's in-memory state that must be reverted if its records cannot
/// be appended.
#[derive(Clone, Debug)]
enum Undo {
    /// A group that did not exist.
    NewGroup { group: Str },
    /// An assignment: the group rebalances once more.
    Assignment { group: Str },
    /// A static member's new id.
    StaticMember {
        group: Str,
        new_member_id: Str,
        old: Box<ClassicGroupMember>,
    },
    /// Tombstones of a sweep.
    Sweep,
    /// A classic group gave way to one of another kind.
    Upgrade {
        group: Str,
        classic: Box<ClassicGroup>,
    },
    /// A consumer group became a classic one.
    Downgrade { group: Str },
    /// A timer of a consumer, share or streams group fired, and may have downgraded it.
    Deadline { group: Str, timer: Timer },
}

impl GroupCoordinator {
    /// Creates a group coordinator with no groups and empty cluster metadata.
    /// [`Coordinator::loaded`] later gives it the groups replayed from the log.
    pub fn new(config: GroupConfig) -> Self {
        Self::in_cluster(
            config,
            BrokerConfig::default(),
            Published::first(MetadataImage::default(), -1, 0, 0),
        )
    }

    /// Creates a group coordinator with no groups yet. Consumer, share and streams groups use the
    /// settings in `broker` and the cluster metadata in `published`.
    pub(crate) fn in_cluster(
        config: GroupConfig,
        broker: BrokerConfig,
        published: Arc<Published>,
    ) -> Self {
        Self {
            config,
            notes: BTreeMap::new(),
            cluster: Cluster {
                broker: Arc::new(broker),
                names_offset: published.offset,
                published,
            },
            groups: BTreeMap::new(),
            timers: Timers::default(),
            expiry_sweep: Sweep::default(),
            topic_sweep: Sweep::default(),
            undo: None,
            traces: Vec::new(),
        }
    }

    /// Returns Kafka's name for a classic group's state, such as `Stable`; `None` if the
    /// coordinator does not hold the group in memory.
    pub fn state_of(&self, group: &str) -> Option<&'static str> {
        self.groups.get(group).map(|group| group.state().name())
    }

    /// Replaces the cluster metadata. Each group reacts to it at its next heartbeat.
    pub(crate) fn set_metadata(&mut self, now: Instant, published: &Arc<Published>) {
        let delta = &published.delta;
        if !delta.topics_created.is_empty()
            || !delta.topics_deleted.is_empty()
            || delta.acls_changed
        {
            self.cluster.names_offset = published.offset;
        }
        self.cluster.published = published.clone();
        self.topics_deleted(now, delta.topics_deleted.values().cloned());
    }

    /// Takes the trace events of groups and offsets since the last call.
    pub fn take_traces(&mut self) -> Vec<TraceEvent> {
        std::mem::take(&mut self.traces)
    }

    /// Drops all groups from memory once this broker is no longer their coordinator. Returns a
    /// NOT_COORDINATOR response for each request that was still waiting.
    pub(crate) fn unloaded(&mut self) -> Vec<(Token, GroupResponse)> {
        let mut replies = Vec::new();
        for (_, mut group) in std::mem::take(&mut self.groups) {
            refuse_parked(&mut group, ErrorCode::NotCoordinator, &mut replies);
        }

        let broker = BrokerConfig::clone(&self.cluster.broker);
        let published = self.cluster.published.clone();
        *self = Self::in_cluster(self.config.clone(), broker, published);
        replies
    }

    /// Tells whether a classic group with this id exists, in memory or in the state replayed from
    /// the log.
    fn exists(&self, state: &GroupState, id: &Str) -> bool {
        self.groups.contains_key(id) || state.has_group(id)
    }

    /// Returns a classic group for reading; `None` if it does not exist or is of another type.
    fn view(&self, state: &GroupState, id: &Str) -> Option<Cow<'_, ClassicGroup>> {
        if state.is_other_group(id) {
            return None;
        }
        match self.groups.get(id) {
            Some(group) => Some(Cow::Borrowed(group)),
            None if state.has_group(id) => Some(Cow::Owned(from_state(state, id))),
            None => None,
        }
    }

    /// Returns a classic group for reading, if it exists in the committed state.
    fn committed_view(&self, cx: &Cx<'_>, id: &Str) -> Option<Cow<'_, ClassicGroup>> {
        if cx.committed.has_group(id) {
            self.view(cx.committed, id)
        } else {
            None
        }
    }

    /// Returns the context for handling one event of the classic group `id`, or `None` if there is
    /// no such group. A group that is not in memory yet is restored from `tip`, the state at the
    /// end of the coordinator's log.
    fn classic_group_context<'a>(
        &'a mut self,
        tip: &GroupState,
        now: Now,
        id: &'a Str,
    ) -> Option<ClassicGroupContext<'a>> {
        if !self.groups.contains_key(id) {
            if !tip.has_group(id) || tip.is_other_group(id) {
                return None;
            }
            self.restore(tip, now, id);
        }

        Some(ClassicGroupContext {
            id,
            group: self.groups.get_mut(id)?,
            timers: &mut self.timers,
            config: &self.config,
            now,
            decided: GroupDecision::none(),
            undo: &mut self.undo,
            traces: &mut self.traces,
        })
    }

    /// Loads a classic group into memory from the state replayed from the log, and starts its
    /// members' session timers.
    fn restore(&mut self, state: &GroupState, now: Now, id: &Str) {
        let group = from_state(state, id);
        for member in group.members() {
            let timer = Timer::Session {
                group: id.clone(),
                member: member.member_id.clone(),
            };
            let deadline = now.monotonic.plus_ms(i64::from(member.session_timeout_ms));
            self.timers.set(timer, deadline);
        }
        self.groups.insert(id.clone(), group);
    }

    /// Removes and returns a classic group's in-memory state, and cancels its timers. No records
    /// are written.
    fn forget_group(&mut self, id: &Str) -> Option<ClassicGroup> {
        let group = self.groups.remove(id)?;
        for member in group.member_ids().into_iter().chain(group.pending_ids()) {
            self.timers.cancel(&Timer::Session {
                group: id.clone(),
                member,
            });
        }
        self.timers.cancel(&Timer::Join { group: id.clone() });
        self.timers.cancel(&Timer::Sync { group: id.clone() });
        Some(group)
    }

    /// Prepares the group coordinator for the next request or timer. The previous event's changes
    /// can no longer be rolled back after this. Uncollected trace events are dropped if they exceed
    /// `TRACES_MAX`.
    fn begin_event(&mut self) {
        self.undo = None;
        if self.traces.len() > TRACES_MAX {
            self.traces.clear();
        }
    }

    /// Reverts a change in memory whose records could not be appended. The requests that fail as a
    /// result get `error`, and their responses are added to `failed`.
    fn revert(
        &mut self,
        now: Now,
        undo: Undo,
        error: ErrorCode,
        failed: &mut Vec<(Token, GroupResponse)>,
    ) {
        // Only groups that are in memory have anything to revert.
        let no_state = GroupState::default;
        match undo {
            Undo::Sweep => self.postpone_sweeps(now.monotonic),
            Undo::Upgrade { group, classic } => {
                self.groups.insert(group, *classic);
            }
            Undo::Downgrade { group } => {
                self.groups.remove(&group);
            }
            Undo::Deadline { group, timer } => {
                self.groups.remove(&group);
                let retry_at = now.monotonic.plus_ms(DEADLINE_RETRY_MS);
                self.timers.set(timer, retry_at);
            }
            Undo::NewGroup { group } => {
                if let Some(mut group) = self.forget_group(&group) {
                    refuse_parked(&mut group, error, failed);
                }
            }
            Undo::Assignment { group } => {
                if let Some(mut context) = self.classic_group_context(&no_state(), now, &group) {
                    context.propagate_error(error);
                    context.prepare_rebalance();
                    failed.append(&mut context.decided.replies);
                }
            }
            Undo::StaticMember {
                group,
                new_member_id,
                old,
            } => {
                if let Some(mut context) = self.classic_group_context(&no_state(), now, &group) {
                    let old_member_id = old.member_id.clone();
                    context.cancel_session(&new_member_id);
                    context.group.restore_static_member(&new_member_id, *old);
                    context.extend_session(&old_member_id);
                }
            }
        }
    }
}

impl Coordinator for GroupCoordinator {
    type State = GroupState;
    type Record = GroupRecord;
    type Request = GroupRequest;
    type Response = GroupResponse;

    fn decide(
        &mut self,
        cx: &mut DecideCx<'_, GroupState>,
        token: Token,
        request: GroupRequest,
    ) -> Decision<Self> {
        self.begin_event();
        match request {
            GroupRequest::JoinGroup {
                version,
                client_id,
                client_host,
                request,
            } => {
                let client = join_group::Client {
                    version,
                    client_id,
                    client_host,
                };
                self.join_group(cx, token, &client, request)
            }
            GroupRequest::SyncGroup { version, request } => {
                self.sync_group(cx, token, version, &request)
            }
            GroupRequest::Heartbeat(request) => self.heartbeat(cx, token, &request),
            GroupRequest::LeaveGroup { version, request } => {
                self.leave_group(cx, token, version, &request)
            }
            GroupRequest::OffsetCommit { version, request } => {
                self.offset_commit(cx, token, version, None, &request)
            }
            GroupRequest::TxnOffsetCommit {
                version,
                producer,
                request,
            } => self.offset_commit(cx, token, version, Some(producer), &request),
            GroupRequest::OffsetFetch {
                group,
                require_stable,
            } => offset_fetch::offset_fetch(
                cx,
                &self.cluster.published,
                token,
                &group,
                require_stable,
            ),
            GroupRequest::DescribeGroups { version, groups } => {
                self.describe_groups(cx, token, version, &groups)
            }
            GroupRequest::ListGroups(request) => self.list_groups(cx, token, &request),
            GroupRequest::DeleteGroups { groups } => self.delete_groups(cx, token, &groups),
            GroupRequest::OffsetDelete(request) => self.offset_delete(cx, token, &request),
            GroupRequest::ConsumerGroupHeartbeat(context, request) => {
                self.consumer_group_heartbeat(cx, token, &context, &request)
            }
            GroupRequest::ShareGroupHeartbeat(context, request) => {
                self.share_group_heartbeat(cx, token, &context, &request)
            }
            GroupRequest::StreamsGroupHeartbeat(context, request) => {
                self.streams_group_heartbeat(cx, token, &context, &request)
            }
            GroupRequest::DescribeModernGroups { kind, groups } => {
                self.describe_modern_groups(cx, token, kind, &groups)
            }
            GroupRequest::ShareState { group, change } => {
                self.change_share_state(cx, token, &group, change)
            }
        }
    }

    fn tick(&mut self, cx: &mut DecideCx<'_, GroupState>) -> Decision<Self> {
        self.begin_event();
        let Some(timer) = self.timers.take_due(cx.now.monotonic) else {
            return Decision::none();
        };
        let id = match &timer {
            Timer::Expiry => return self.expire(cx),
            Timer::DeletedTopics => return self.expire_deleted_topics(cx),
            Timer::Session { group, .. }
            | Timer::Join { group }
            | Timer::Sync { group }
            | Timer::Revocation { group, .. }
            | Timer::Rejoin { group, .. }
            | Timer::FirstAssignment { group } => group,
        };
        if let Some(group) = cx.tip.modern_group(id) {
            return self.modern_deadline_passed(cx.now, id, group, &timer);
        }

        // Soft state may remain from a group whose first write failed.
        self.notes.remove(id);
        if !self.groups.contains_key(id) {
            return Decision::none();
        }
        let Some(mut context) = self.classic_group_context(cx.tip, cx.now, id) else {
            return Decision::none();
        };

        match &timer {
            Timer::Session { member, .. } => context.session_expired(member),
            Timer::Join { .. } => context.join_deadline_passed(),
            Timer::Sync { .. } => context.sync_deadline_passed(),
            _ => {}
        }
        context.decided
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn replay(state: &mut GroupState, at: ReplayAt, record: &GroupRecord) {
        state.replay(at, record);
    }

    fn loaded(&mut self, now: Now, state: &GroupState) {
        self.begin_event();
        self.set_expiry(now.monotonic);
        self.find_missed_deletions(now.monotonic, state);
        self.load_modern_groups(now, state);

        let with_members = state
            .groups()
            .filter(|(_, value)| value.is_some_and(|value| !value.members.is_empty()));
        let ids: Vec<Str> = with_members.map(|(id, _)| id.clone()).collect();

        for id in &ids {
            let Some(mut context) = self.classic_group_context(state, now, id) else {
                continue;
            };
            context.trace();

            // `group.max.size` was lowered: the members get to commit, then the last to come back
            // are refused.
            let max = usize::try_from(context.config.max_size).unwrap_or(0);
            let is_too_large = context.group.member_count() > max;

            // A downgrade left a rebalance to be made.
            let has_no_leader = state
                .group_metadata(id)
                .is_some_and(|value| value.leader.is_none());
            if is_too_large || has_no_leader {
                context.prepare_rebalance();
            }
        }
    }

    fn append_failed(
        &mut self,
        now: Now,
        error: ErrorCode,
        replies: Vec<(Token, GroupResponse)>,
    ) -> Vec<(Token, GroupResponse)> {
        let error = crate::coordinator::map_write_error(error);
        self.traces.clear();
        let mut failed: Vec<_> = replies
            .into_iter()
            .map(|(token, response)| (token, response.failed(error)))
            .collect();

        if let Some(undo) = self.undo.take() {
            self.revert(now, undo, error, &mut failed);
        }
        failed
    }
}

/// Builds the classic group `id` from its stored metadata record. Returns an empty group if there
/// is no such record, as for a group with only committed offsets.
fn from_state(state: &GroupState, id: &Str) -> ClassicGroup {
    match state.group_metadata(id) {
        Some(value) => ClassicGroup::from_record(value),
        None => ClassicGroup::new(-1),
    }
}

/// Returns the record of a newly created group.
fn empty_group_record(id: &Str, now: Timestamp) -> GroupRecord {
    let value = GroupMetadataValue {
        current_state_timestamp: now,
        ..GroupMetadataValue::default()
    };
    GroupRecord::GroupMetadata {
        group: id.clone(),
        value: Some(value.into()),
    }
}

/// Fails every waiting JoinGroup and SyncGroup request of a group with `error`, adding the
/// responses to `replies`.
fn refuse_parked(
    group: &mut ClassicGroup,
    error: ErrorCode,
    replies: &mut Vec<(Token, GroupResponse)>,
) {
    for member_id in group.member_ids() {
        if let Some(waiting) = group.take_awaiting_join(&member_id) {
            let response = join_group::error_response(waiting.version, member_id.clone(), error);
            replies.push((waiting.token, GroupResponse::JoinGroup(response)));
        }
        if let Some(waiting) = group.take_awaiting_sync(&member_id) {
            let response = sync_group::refusal(error);
            replies.push((waiting.token, GroupResponse::SyncGroup(response)));
        }
    }
}

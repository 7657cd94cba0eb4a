//! A thread's membership in its streams group (KIP-1071).

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    Endpoint, KeyValue, TaskIds, TaskOffset,
};
use ottla_protocol::messages::streams_group_heartbeat_response::{
    EndpointToPartitions, TaskIds as AssignedIds,
};
use ottla_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::admin::{Admin, Call};
use super::events::WaitReason;
use super::{Event, Role, ThreadError};
use crate::topology::Plan;
use crate::{Error, ErrorKind, Result, TaskId};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The heartbeat status codes that are fatal, since waiting does not resolve them.
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const SHUTDOWN_APPLICATION: i8 = 4;
/// The longest heartbeat interval of a member that waits for tasks, or has warm-up tasks.
const WAITING_INTERVAL_MS: i32 = 500;
/// The number of heartbeat intervals for which a successful heartbeat proves ownership of the
/// tasks. Members are not told their session timeout; by default it is nine intervals.
const LEASE_INTERVALS: i64 = 3;
/// Asks Ottla's coordinator for warm-up tasks. Apache Kafka's only keeps the tag.
const ACCEPTABLE_LAG_TAG: &str = "ottla.acceptable.recovery.lag";

type Tasks = BTreeMap<TaskId, Role>;

/// A task's progress in restoring its state stores: the offset reached and the end offset, each
/// summed over its changelogs.
pub(super) struct RestoreProgress {
    pub task: TaskId,
    pub offset: i64,
    pub end: Option<i64>,
}

/// A stream thread's membership of its streams group: its id, epoch, assigned tasks and heartbeat
/// state.
#[derive(Clone, Default)]
pub(super) struct Member {
    pub id: Str,
    process_id: Str,
    pub epoch: i32,
    phase: MembershipPhase,
    /// The tasks that the coordinator has assigned to the thread.
    pub target: Tasks,
    /// The standby tasks in `target` that are to become active.
    warm_ups: BTreeSet<TaskId>,
    /// Whether the coordinator has asked for task offsets. One that has not would refuse them.
    reports_offsets: bool,
    /// The tasks in the last heartbeat.
    reported: Tasks,
    call: Call,
    /// The time at which the last heartbeat was sent. Its response extends `lease_end` from here.
    asked_at: Instant,
    lease_end: Instant,
    pub obstacle: WaitReason,
    pub endpoints: Vec<EndpointToPartitions>,
    endpoints_epoch: i32,
}

/// The phase of a thread's group membership: joining, staying, leaving or left. A member joins and
/// leaves only while it has no active tasks.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum MembershipPhase {
    #[default]
    Join,
    Stay,
    Leave,
    Left,
}

impl Member {
    /// Creates the state of a streams group member that has not joined yet. `id` is its member id,
    /// and `process_id` identifies its application instance.
    pub(crate) fn new(id: Uuid, process_id: Uuid) -> Self {
        Self {
            id: id.to_string().into(),
            process_id: process_id.to_string().into(),
            endpoints_epoch: -1,
            ..Self::default()
        }
    }

    /// Begins leaving the group and clears the target assignment, unless the member has already
    /// left.
    pub(crate) fn leave(&mut self) {
        if self.phase != MembershipPhase::Left {
            self.phase = MembershipPhase::Leave;
            self.target = Tasks::new();
        }
    }

    /// Tells whether this stream thread is still joining its group.
    pub(crate) fn is_joining(&self) -> bool {
        self.phase == MembershipPhase::Join
    }

    /// Tells whether this member has finished leaving its group.
    pub(crate) fn has_left(&self) -> bool {
        self.phase == MembershipPhase::Left
    }

    /// Tells whether the member is still certain to own its tasks. Once its lease has expired, the
    /// group may have reassigned them without the member knowing.
    pub(crate) fn has_lease(&self, now: Instant) -> bool {
        now < self.lease_end
    }

    /// Returns the earliest time of the next heartbeat. It is past while one is under way.
    pub(crate) fn next_heartbeat(&self) -> Instant {
        self.call.not_before
    }

    /// Tells whether the coordinator has assigned `task` to this member as an active task.
    pub(crate) fn is_assigned_active(&self, task: TaskId) -> bool {
        self.target.get(&task) == Some(&Role::Active)
    }

    /// Tells whether the streams group member is stable: it has joined, nothing blocks its
    /// assignment, and the tasks in `owned` are exactly those assigned to it.
    pub(crate) fn is_stable(&self, owned: &Tasks) -> bool {
        self.phase == MembershipPhase::Stay && self.obstacle.0.is_none() && self.target == *owned
    }

    /// Maintains the thread's membership of its streams group: sends a heartbeat when due, and
    /// handles the response. The heartbeat reports `held`, the tasks that the thread owns.
    /// `progress` is called only when a heartbeat is built.
    pub(crate) fn tick(
        &mut self,
        plan: &Plan,
        admin: &mut Admin,
        mut held: Tasks,
        progress: impl FnOnce() -> Vec<RestoreProgress>,
        events: &mut Vec<Event>,
    ) -> Result<(), ThreadError> {
        if plan.subtopologies.is_empty() || self.has_left() {
            // Global tables alone need no group.
            self.phase = match self.phase {
                MembershipPhase::Join | MembershipPhase::Stay => MembershipPhase::Stay,
                MembershipPhase::Leave | MembershipPhase::Left => MembershipPhase::Left,
            };
            return Ok(());
        }

        let is_active = held.values().any(|role| *role == Role::Active);
        match self.phase {
            MembershipPhase::Leave if !is_active => return Ok(self.send_leave_heartbeat(admin)?),
            MembershipPhase::Join if !is_active => self.epoch = JOIN_EPOCH,
            MembershipPhase::Join if !self.call.is_under_way() => return Ok(()),
            _ => {}
        }

        // A task that is about to start counts as held, or the group could give it away meanwhile.
        for (id, role) in &self.target {
            let held_role = held.entry(*id).or_insert(*role);
            *held_role = (*held_role).max(*role);
        }
        if self.epoch == JOIN_EPOCH {
            held.clear();
        }

        // A change of tasks is reported at once.
        let mut call = self.call;
        if held != self.reported && !call.is_under_way() {
            call.not_before = admin.now;
            self.reported = held;
        }

        let now = admin.now;
        let response = admin.poll_group(&mut call, 0, |group_id| {
            self.asked_at = now;
            self.heartbeat_request(plan, group_id, progress)
        })?;
        self.call = call;

        match response {
            Some(response) => self.handle_response(plan, admin, response, events),
            None => Ok(()),
        }
    }

    /// Applies a heartbeat's response, or decides what its error means for the thread.
    fn handle_response(
        &mut self,
        plan: &Plan,
        admin: &mut Admin,
        response: StreamsGroupHeartbeatResponse,
        events: &mut Vec<Event>,
    ) -> Result<(), ThreadError> {
        let error = ErrorCode::of(response.error_code);
        let message = response.error_message.as_deref();
        let sentence = message.unwrap_or(error.message()).to_owned();

        match error {
            ErrorCode::None => self.apply_response(plan, admin, response, events)?,
            ErrorCode::GroupIdNotFound if self.epoch == JOIN_EPOCH => {
                let reason = format!("the group still has members of another protocol: {sentence}");
                self.obstacle.set(Some(reason), events);
            }
            // The group has moved to a coordinator of an earlier version.
            ErrorCode::InvalidRequest if self.reports_offsets => {
                self.reports_offsets = false;
                self.warm_ups = BTreeSet::new();
            }
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::GroupIdNotFound => {
                return Err(ThreadError::Recoverable(sentence));
            }
            // It fails to list the members' endpoints for a topology that it has refused.
            ErrorCode::UnknownServerError if plan.settings.endpoint.is_some() => {
                return Err(Error::partition_mismatch(
                    "UNKNOWN_SERVER_ERROR, as Apache Kafka 4.4 answers if the partitions of the \
                     topics do not fit each other",
                )
                .into());
            }
            error if error.is_retriable() => self.call.was_lost |= !admin.is_accepted(error)?,
            error => return Err(ErrorKind::Cluster.because(sentence).at(error.name()).into()),
        }
        Ok(())
    }

    /// Starts rejoining the streams group. Meanwhile the member's tasks become standbys, which
    /// keeps their state stores until the new assignment is known.
    pub(crate) fn rejoin(&mut self) {
        if self.phase == MembershipPhase::Stay {
            // Drop the heartbeat in flight: its response is not the response to the join.
            self.phase = MembershipPhase::Join;
            self.call = Call::default();
            for role in self.target.values_mut() {
                *role = Role::Standby;
            }
        }
    }

    /// Sends the heartbeat that leaves the group, once. If it is lost, the session times out.
    fn send_leave_heartbeat(&mut self, admin: &mut Admin) -> Result {
        if self.epoch != LEAVE_EPOCH {
            self.epoch = LEAVE_EPOCH;
            self.call = Call::default();
        }

        let member_id = self.id.clone();
        let leave = |group_id| StreamsGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        let is_over = admin.coordinator.target().is_none()
            || admin.poll_group(&mut self.call, 0, leave)?.is_some()
            || !self.call.is_under_way();
        if is_over {
            self.phase = MembershipPhase::Left;
        }
        Ok(())
    }

    /// Builds the member's next StreamsGroupHeartbeat request. `progress` supplies the tasks'
    /// changelog offsets, and is called only if they are to be reported.
    fn heartbeat_request(
        &self,
        plan: &Plan,
        group_id: Str,
        progress: impl FnOnce() -> Vec<RestoreProgress>,
    ) -> StreamsGroupHeartbeatRequest {
        let joins = self.epoch == JOIN_EPOCH;
        let progress = (self.reports_offsets && !joins).then(progress);
        let offsets = |offset_of| Some(task_offsets(progress.as_ref()?, offset_of));
        let lag = plan.settings.acceptable_recovery_lag;

        StreamsGroupHeartbeatRequest {
            group_id,
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            endpoint_information_epoch: self.endpoints_epoch,
            rebalance_timeout_ms: if joins {
                plan.settings.rebalance_timeout_ms
            } else {
                -1
            },
            topology: joins.then(|| plan.for_coordinator()),
            process_id: joins.then(|| self.process_id.clone()),
            client_tags: joins.then(|| {
                vec![KeyValue {
                    key: ACCEPTABLE_LAG_TAG.into(),
                    value: lag.to_string().into(),
                }]
            }),
            user_endpoint: plan.settings.endpoint.clone().map(|endpoint| Endpoint {
                host: endpoint.host,
                port: endpoint.port,
            }),
            active_tasks: Some(self.reported_ids(Role::Active, |_| true)),
            standby_tasks: Some(self.reported_ids(Role::Standby, |id| !self.warm_ups.contains(id))),
            warmup_tasks: Some(self.reported_ids(Role::Standby, |id| self.warm_ups.contains(id))),
            task_offsets: offsets(|progress| Some(progress.offset)),
            task_end_offsets: offsets(|progress| progress.end),
            ..Default::default()
        }
    }

    /// Lists the reported tasks that have `role` and are wanted, grouped by subtopology.
    fn reported_ids(&self, role: Role, is_wanted: impl Fn(&TaskId) -> bool) -> Vec<TaskIds> {
        let ids = self
            .reported
            .iter()
            .filter(|(id, reported_role)| **reported_role == role && is_wanted(id))
            .map(|(id, _)| (id.subtopology, id.partition));
        grouped(ids)
            .map(|(subtopology, partitions)| TaskIds {
                subtopology_id: subtopology.to_string().into(),
                partitions,
            })
            .collect()
    }

    /// Applies a successful heartbeat response, and schedules the next heartbeat.
    fn apply_response(
        &mut self,
        plan: &Plan,
        admin: &Admin,
        response: StreamsGroupHeartbeatResponse,
        events: &mut Vec<Event>,
    ) -> Result {
        self.epoch = response.member_epoch;
        self.reports_offsets = response.task_offset_interval_ms > 0;
        let interval_ms = i64::from(response.heartbeat_interval_ms.max(WAITING_INTERVAL_MS));
        self.lease_end = self.asked_at.plus_ms(LEASE_INTERVALS * interval_ms);
        if self.phase == MembershipPhase::Leave {
            self.call.not_before = admin.now.plus_ms(interval_ms);
            return Ok(());
        }

        let statuses = response.status.as_deref().unwrap_or_default();
        for status in statuses {
            match status.status_code {
                INCORRECTLY_PARTITIONED_TOPICS => {
                    return Err(Error::partition_mismatch(&status.status_detail));
                }
                SHUTDOWN_APPLICATION => {
                    return Err(ErrorKind::Cluster.because(&status.status_detail));
                }
                _ => {}
            }
        }

        let first = statuses.iter().min_by_key(|status| status.status_code);
        let reason = first.map(|status| status.status_detail.to_string());
        self.obstacle.set(reason, events);

        let was_lost = std::mem::take(&mut self.call.was_lost);
        if response.active_tasks.is_some() || self.phase == MembershipPhase::Join {
            self.warm_ups = task_ids(plan, response.warmup_tasks.as_deref())?;
            let standbys = &task_ids(plan, response.standby_tasks.as_deref())? | &self.warm_ups;
            let active = task_ids(plan, response.active_tasks.as_deref())?;
            let standbys = standbys.into_iter().map(|id| (id, Role::Standby));
            let active = active.into_iter().map(|id| (id, Role::Active));
            self.target = standbys.chain(active).into_map();
            self.phase = MembershipPhase::Stay;
        } else if was_lost {
            // Apache Kafka sends an assignment only once, and it may have been in the lost
            // response.
            self.rejoin();
            return Ok(());
        }

        if let Some(endpoints) = response.partitions_by_user_endpoint {
            self.endpoints = endpoints;
            self.endpoints_epoch = response.endpoint_information_epoch;
        }

        let is_waiting =
            self.target.is_empty() || !self.warm_ups.is_empty() || self.obstacle.0.is_some();
        let mut pause_ms = response.heartbeat_interval_ms;
        if is_waiting {
            pause_ms = pause_ms.min(WAITING_INTERVAL_MS);
        }
        self.call.not_before = admin.now.plus_ms(pause_ms.into());
        Ok(())
    }
}

/// Lists the offset that `offset_of` selects for each task that has one.
fn task_offsets(
    tasks: &[RestoreProgress],
    offset_of: fn(&RestoreProgress) -> Option<i64>,
) -> Vec<TaskOffset> {
    let entries = tasks.iter().filter_map(|progress| {
        Some(TaskOffset {
            subtopology_id: progress.task.subtopology.to_string().into(),
            partition: progress.task.partition,
            offset: offset_of(progress)?,
        })
    });
    entries.collect()
}

/// Converts the subtopologies and partitions of a heartbeat's assignment into task ids. Fails for a
/// subtopology that the application does not have.
fn task_ids(plan: &Plan, lists: Option<&[AssignedIds]>) -> Result<BTreeSet<TaskId>> {
    let mut tasks = BTreeSet::new();
    for list in lists.unwrap_or_default() {
        let id = &list.subtopology_id;
        let known = id
            .parse()
            .ok()
            .filter(|id| plan.subtopologies.contains_key(id));
        let subtopology = known.ok_or_else(|| {
            ErrorKind::Topology.because(format!("the group has another subtopology {id}"))
        })?;
        tasks.extend(list.partitions.iter().map(|&partition| TaskId {
            subtopology,
            partition,
        }));
    }
    Ok(tasks)
}

//! Streams groups (KIP-1071): members bring a topology, and the coordinator assigns its tasks.

mod assignor;
mod endpoints;
mod layout;
mod topology;
mod warm_up;

use std::sync::Arc;

pub(super) use endpoints::endpoint_digest;
pub use layout::Layout;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::messages::streams_group_heartbeat_response::{Status, TaskIds};
use ottla_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str};
pub(super) use topology::inputs;
pub(crate) use warm_up::Reports;

use super::modern::{
    Draft, GroupEpoch, GroupKind, JOIN_EPOCH, MemberMetadata, Role, Source, Units, by_subtopology,
};
use super::timers::Timer;
use super::{Cx, GroupCoordinator, GroupDecision, GroupResponse};
use crate::coordinator::Token;
use crate::request::{ApiError, RequestContext};

/// A status code of a StreamsGroupHeartbeat response, numbered as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamsStatus {
    /// The member runs an older topology than the group.
    StaleTopology = 0,
    /// An input of the application does not exist.
    MissingSourceTopics = 1,
    /// Topics that have to have equally many partitions do not.
    IncorrectlyPartitionedTopics = 2,
    /// Repartition or changelog topics are yet to be created.
    MissingInternalTopics = 3,
    /// A member has asked all members to stop.
    ShutdownApplication = 4,
    /// New targets are computed a moment later.
    AssignmentDelayed = 5,
    /// The member lacks one of `streams.rack.aware.assignment.tags`. Not told at version 0.
    MissingClientTags = 6,
}

impl StreamsStatus {
    /// Builds a status entry of a StreamsGroupHeartbeat response, from this status code and the
    /// message `detail`.
    fn with(self, detail: impl Into<Str>) -> Status {
        Status {
            status_code: self as i8,
            status_detail: detail.into(),
        }
    }
}

impl GroupCoordinator {
    pub(super) fn streams_group_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        token: Token,
        context: &RequestContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> GroupDecision {
        let draft = self.open_draft(
            cx,
            &request.group_id,
            GroupKind::Streams,
            request.member_epoch,
        );
        let refusal = |error| GroupKind::Streams.refuse_heartbeat(error);
        self.answer(
            token,
            draft,
            |draft| draft.streams_heartbeat(context, request),
            refusal,
        )
    }
}

impl Draft {
    /// Applies a StreamsGroupHeartbeat request to this working copy of the group, and returns the
    /// response.
    fn streams_heartbeat(
        &mut self,
        context: &RequestContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<GroupResponse, ApiError> {
        let member_id = request.member_id.detached();
        let member_epoch = request.member_epoch;
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: member_id.clone(),
            member_epoch,
            ..Default::default()
        };
        if request.shutdown_application {
            self.notes
                .shutdown_by
                .get_or_insert_with(|| member_id.clone());
        }

        if member_epoch < JOIN_EPOCH {
            self.leave(&member_id, request.instance_id.as_ref(), member_epoch)?;
            return Ok(GroupResponse::StreamsGroupHeartbeat {
                response,
                create: Vec::new(),
            });
        }

        self.claim_instance(&member_id, request.instance_id.as_ref(), member_epoch)?;
        let owned = owned_tasks(request);
        let old = self.sender(&member_id, member_epoch, owned.as_ref())?;
        let metadata = updated_metadata(&old.metadata, context, request);
        self.check_room(&member_id)?;
        if let Some(topology) = &request.topology {
            self.accept_topology(topology)?;
        }

        let layout = self.layout()?;
        check_tasks(&layout, owned.as_ref())?;
        self.delay_first_assignment();

        let topology_epoch = metadata.topology_epoch;
        let acceptable_lag = warm_up::acceptable_lag(&metadata);
        self.note_offsets(&member_id, request, &layout);
        let missing_tags = self.missing_tags_status(&metadata);

        // A static member may return from another host without a rebalance.
        let keeps_tasks = request.instance_id.is_some()
            && self.group.members.contains_key(&member_id)
            && assignment_inputs(&metadata) == assignment_inputs(&old.metadata);
        let has_changed = self.describe_member(&member_id, metadata) && !keeps_tasks
            || self.has_warmed_up(&member_id);
        let facts = GroupEpoch {
            validated_topology_epoch: if layout.obstacle.is_none() {
                self.group.topology.epoch
            } else {
                -1
            },
            standby_replicas: Some(self.setting("num.standby.replicas")),
            ..self.group.epoch
        };
        self.update_epoch_to(facts, has_changed);
        self.assign_tasks();

        let current = self.reconcile(&member_id, owned.as_ref(), false);
        self.confirm_join(&member_id, member_epoch);
        self.extend_session(&member_id);

        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms = self.setting("heartbeat.interval.ms");
        response.task_offset_interval_ms = self.setting("task.offset.interval.ms");
        response.acceptable_recovery_lag = self.settings().value("streams.acceptable.recovery.lag");
        if let Some(lag) = acceptable_lag {
            response.acceptable_recovery_lag_legacy = lag;
            response.task_offset_interval_ms = response.heartbeat_interval_ms;
        }

        response.status = Some(self.statuses(topology_epoch, &layout, missing_tags));
        // A member that reports other tasks may have missed the answer that changed them.
        let may_have_missed = owned.is_some_and(|owned| !owned.iter().eq(current.assigned.keys()));
        if member_epoch == JOIN_EPOCH || may_have_missed || current.assigned != old.current.assigned
        {
            let entry = |subtopology_id, partitions| TaskIds {
                subtopology_id,
                partitions,
            };
            [
                response.active_tasks,
                response.standby_tasks,
                response.warmup_tasks,
            ] = Role::ALL.map(|role| Some(by_subtopology(current.assigned.keys(), role, entry)));
        }

        response.endpoint_information_epoch = self.group.endpoints_digest();
        if request.endpoint_information_epoch != response.endpoint_information_epoch {
            response.partitions_by_user_endpoint =
                Some(endpoints::partitions_by_endpoint(&self.group, self.image()));
        }

        // A member's permissions may create topics only for its own topology.
        let create = if topology_epoch == self.group.topology.epoch {
            layout.missing.clone()
        } else {
            Vec::new()
        };
        Ok(GroupResponse::StreamsGroupHeartbeat { response, create })
    }

    /// Returns the topology's task and partition counts, cached until the metadata changes.
    fn layout(&mut self) -> Result<Arc<Layout>, ApiError> {
        let offset = self.cluster.published.offset;
        let layout = match self.notes.layout.take() {
            Some((its, layout)) if its == offset => layout,
            _ => Arc::new(Layout::of(&self.group.topology, self.image())?),
        };
        self.notes.layout = Some((offset, layout.clone()));
        Ok(layout)
    }

    /// Starts the initial rebalance delay of an empty streams group. Without it, the first member
    /// would restore the state of tasks that soon move to other members.
    fn delay_first_assignment(&mut self) {
        if self.group.members.is_empty() {
            let delay_ms = self.setting("initial.rebalance.delay.ms");
            self.notes.delayed_until = self.now.monotonic.plus_ms(delay_ms.into());
            self.set_timer(
                Timer::FirstAssignment {
                    group: self.id.clone(),
                },
                delay_ms,
            );
        }
    }

    /// Returns whether the initial rebalance delay is still running.
    fn is_delayed(&self) -> bool {
        self.now.monotonic < self.notes.delayed_until
    }

    /// Computes a streams group's new target assignment if one is due, from the task counts cached
    /// at the last heartbeat.
    pub(super) fn assign_tasks(&mut self) {
        if let Some((_, layout)) = &self.notes.layout
            && !self.is_delayed()
            && self.is_assignment_due()
        {
            let mut targets = assignor::sticky(&self.group, layout);
            self.notes.reports.delay_moves(&self.group, &mut targets);
            self.set_targets(targets);
        }
    }

    /// Builds the heartbeat status that tells a streams member which client tags it lacks for
    /// rack-aware assignment. Returns `None` if it has them all.
    fn missing_tags_status(&self, member: &MemberMetadata) -> Option<Status> {
        let mut tags: Vec<String> = self.settings().value("streams.rack.aware.assignment.tags");
        tags.retain(|tag| !member.client_tags.contains_key(tag.as_str()));
        (!tags.is_empty()).then(|| {
            StreamsStatus::MissingClientTags.with(format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
                 'client.tag.<tagKey>' in your Streams config.",
                tags.join(", ")
            ))
        })
    }

    /// Lists the conditions to report in a Streams group member's heartbeat response, such as a
    /// stale topology, a delayed assignment or a requested shutdown.
    fn statuses(
        &self,
        topology_epoch: i32,
        layout: &Layout,
        missing_tags: Option<Status>,
    ) -> Vec<Status> {
        let stale = (topology_epoch < self.group.topology.epoch).then(|| {
            StreamsStatus::StaleTopology.with(format!(
                "The member's topology epoch {topology_epoch} is behind the group's topology epoch {}.",
                self.group.topology.epoch
            ))
        });
        let delayed = self.group.needs_targets().then(|| {
            let cause = if self.is_delayed() {
                "initial rebalance delay"
            } else {
                "assignment interval"
            };
            StreamsStatus::AssignmentDelayed
                .with(format!("Assignment delayed due to the configured {cause}."))
        });

        let shutdown = self.notes.shutdown_by.as_ref().map(|member_id| {
            StreamsStatus::ShutdownApplication.with(format!(
                "Streams group member {member_id} encountered a fatal error and requested a shutdown for \
                 the entire application."
            ))
        });
        [
            stale,
            delayed,
            layout.obstacle.clone(),
            shutdown,
            missing_tags,
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// Returns the fields of a member that may affect its assignment.
fn assignment_inputs(member: &MemberMetadata) -> impl PartialEq {
    (
        member.topology_epoch,
        &member.rack_id,
        &member.client_tags,
        &member.process_id,
    )
}

/// Returns a member's metadata, updated from its heartbeat.
fn updated_metadata(
    old: &MemberMetadata,
    context: &RequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> MemberMetadata {
    let mut metadata = old.updated(
        context,
        request.rack_id.as_ref(),
        request.rebalance_timeout_ms,
    );
    if let Some(topology) = &request.topology {
        metadata.topology_epoch = topology.epoch;
    }
    if let Some(process_id) = &request.process_id {
        metadata.process_id = process_id.detached();
    }
    if let Some(instance_id) = &request.instance_id {
        metadata.instance_id = Some(instance_id.detached());
    }

    if request.user_endpoint.is_some() || request.member_epoch == JOIN_EPOCH {
        metadata.endpoint = request
            .user_endpoint
            .as_ref()
            .map(|endpoint| (endpoint.host.detached(), endpoint.port));
    }

    if let Some(tags) = &request.client_tags {
        metadata.client_tags = tags
            .iter()
            .map(|tag| (tag.key.detached(), tag.value.detached()))
            .into_map();
    }
    metadata
}

/// Returns the active, standby and warm-up tasks that a member reports in its heartbeat. Returns
/// `None` if any of those three lists is absent.
fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<Units> {
    let lists = [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ];
    let mut owned = Units::new();
    for (role, list) in Role::ALL.into_iter().zip(lists) {
        for tasks in list.as_ref()? {
            owned.extend(
                Source::Subtopology(role, tasks.subtopology_id.clone()).units(&tasks.partitions),
            );
        }
    }
    Some(owned)
}

/// Checks that every task which a streams member reports as `owned` exists in the topology. Fails
/// with `InvalidRequest` otherwise.
fn check_tasks(layout: &Layout, owned: Option<&Units>) -> Result<(), ApiError> {
    if layout.obstacle.is_some() {
        return Ok(());
    }

    for unit in owned.into_iter().flatten() {
        let Source::Subtopology(_, id) = &unit.source else {
            continue;
        };
        let sentence = match layout.tasks.get(id) {
            Some(count) if (0..*count).contains(&unit.partition) => continue,
            Some(count) => format!(
                "Task {} for subtopology {id} is invalid. Number of tasks for this subtopology: {count}",
                unit.partition
            ),
            None => format!("Subtopology {id} does not exist in the topology."),
        };
        return Err(ApiError::new(ErrorCode::InvalidRequest, sentence));
    }
    Ok(())
}

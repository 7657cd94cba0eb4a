//! A share consumer's membership in its group.

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use ottla_protocol::{ErrorCode, Str};

use crate::{Destination, Failure, Reply, RequestId, Session, Target};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The longest pause of a member without partitions: a new group gets them a moment after it joins.
const UNASSIGNED_INTERVAL_MS: i64 = 500;

/// A share consumer's group membership: its epoch, assignment and heartbeat schedule.
#[derive(Clone, Debug)]
pub(super) struct Heartbeat {
    group_id: Str,
    pub member_id: Str,
    pub topics: Vec<Str>,
    epoch: i32,
    pub assignment: Vec<TopicIdPartition>,
    coordinator: Option<Target>,
    asked: Option<RequestId>,
    due: Option<Instant>,
}

impl Heartbeat {
    /// Creates the heartbeat state of a share group member that subscribes to `topics` and has not
    /// joined yet.
    pub(crate) fn new(group_id: Str, member_id: Str, topics: Vec<Str>) -> Self {
        Self {
            group_id,
            member_id,
            topics,
            epoch: JOIN_EPOCH,
            assignment: Vec::new(),
            coordinator: None,
            asked: None,
            due: None,
        }
    }

    /// Tells whether the member has left its share group, with no heartbeat still in flight.
    pub(crate) fn has_left(&self) -> bool {
        self.epoch == LEAVE_EPOCH && self.asked.is_none()
    }

    /// Returns when the next share group heartbeat is due, if one is scheduled.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Finds the coordinator or sends a heartbeat, if one is due. With `leaves`, leaves the group
    /// instead.
    pub(crate) fn tick(&mut self, now: Instant, session: &mut Session, leaves: bool) {
        self.due = self.due.filter(|at| *at > now && !leaves);
        if self.due.is_some() || self.asked.is_some() || self.epoch == LEAVE_EPOCH {
            return;
        }
        if leaves {
            self.epoch = LEAVE_EPOCH;
        }

        self.asked = match self.coordinator.clone() {
            None if leaves || !session.is_ready() => None,
            None => session.send(
                now,
                &Destination::Any,
                (1, 3),
                FindCoordinatorRequest {
                    key: self.group_id.clone(),
                    ..Default::default()
                },
            ),
            Some(coordinator) => {
                // A heartbeat that names its topics always gets the assignment, so a lost response
                // does no harm.
                let request = ShareGroupHeartbeatRequest {
                    group_id: self.group_id.clone(),
                    member_id: self.member_id.clone(),
                    member_epoch: self.epoch,
                    subscribed_topic_names: Some(self.topics.clone()),
                    rack_id: None,
                };
                session.send(now, &Destination::Coordinator(coordinator), (1, 1), request)
            }
        };
    }

    /// Handles the response to a share consumer's FindCoordinator or heartbeat request. Fails only
    /// with a non-retriable error.
    pub(crate) fn answered(
        &mut self,
        now: Instant,
        session: &mut Session,
        reply: &Reply,
    ) -> Result<(), ErrorCode> {
        if self.asked.take_if(|id| *id == reply.id).is_none() || self.epoch == LEAVE_EPOCH {
            return Ok(());
        }

        self.due = Some(now.plus_ms(session.config().retry_backoff_ms));
        let error = self
            .handle_response(now, reply)
            .unwrap_or_else(|failure| match failure {
                Failure::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
                _ => ErrorCode::NetworkException,
            });

        match error {
            ErrorCode::None => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => self.epoch = JOIN_EPOCH,
            error if error.is_retriable() => {
                self.coordinator = None;
                session.refresh_after_backoff(now);
            }
            error => return Err(error),
        }
        Ok(())
    }

    /// Applies a FindCoordinator or ShareGroupHeartbeat response, and returns its error code.
    fn handle_response(&mut self, now: Instant, reply: &Reply) -> Result<ErrorCode, Failure> {
        if self.coordinator.is_none() {
            let found: FindCoordinatorResponse = reply.decode()?;
            if let (0, Ok(port)) = (found.error_code, found.port.try_into()) {
                self.coordinator = Some(Target {
                    host: found.host.detached(),
                    port,
                });
                self.due = None;
            }
            return Ok(ErrorCode::of(found.error_code));
        }

        let answer: ShareGroupHeartbeatResponse = reply.decode()?;
        if let Some(assignment) = answer.assignment {
            let partitions = assignment.topic_partitions.iter().flat_map(|topic| {
                topic.partitions.iter().map(|&partition| TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition,
                })
            });
            self.assignment = partitions.collect();
        }

        if answer.error_code == 0 {
            let longest_ms = if self.assignment.is_empty() {
                UNASSIGNED_INTERVAL_MS
            } else {
                i64::MAX
            };
            self.epoch = answer.member_epoch;
            self.due = Some(now.plus_ms(longest_ms.min(answer.heartbeat_interval_ms.into())));
        }
        Ok(ErrorCode::of(answer.error_code))
    }
}

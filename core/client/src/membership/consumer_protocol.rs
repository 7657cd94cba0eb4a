//! A member of the consumer protocol (KIP-848): it only sends heartbeats, and follows the
//! assignment in their responses.
//!
//! Every heartbeat carries all fields, so every response carries the whole assignment, and a lost
//! response needs no special care.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{Membership, MembershipEvent, State};
use crate::network::{Failure, Reply, RequestId};
use crate::session::{Destination, Session, Topics};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

/// The rebalance protocol of a consumer group, as `group.protocol` selects it: classic, or that of
/// KIP-848.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum GroupProtocol {
    /// One of the members computes the assignment, while all wait.
    #[default]
    Classic,
    /// The coordinator assigns, and sets the session timeout and the heartbeat interval.
    Consumer {
        /// A random id that the member keeps for its whole life (KIP-1082).
        member_id: Uuid,
        /// `group.remote.assignor`
        remote_assignor: Option<Str>,
    },
}

/// A member's progress from the partitions that it owns to its target assignment.
#[derive(Clone, Debug, Default)]
pub(super) struct Reconciliation {
    remote_assignor: Option<Str>,
    /// The topic's name by (topic id, partition); `None` before the first assignment.
    owned: Option<BTreeMap<(Uuid, i32), Str>>,
    /// The assignment of the last response. The next heartbeat voids it, since partitions that it
    /// does not report may go to others.
    target: Option<BTreeSet<(Uuid, i32)>>,
    /// The consumer has stopped reading in order to commit.
    is_revoking: bool,
    /// The partitions that the consumer was told to give up in this revocation.
    revoking: BTreeSet<TopicPartition>,
}

impl Membership {
    /// Selects the classic or the consumer (KIP-848) group protocol. Call it before the first tick.
    pub fn with_protocol(self, protocol: GroupProtocol) -> Self {
        let GroupProtocol::Consumer {
            member_id,
            remote_assignor,
        } = protocol
        else {
            return self;
        };

        Self {
            member_id: member_id.to_string().into(),
            generation_id: JOIN_EPOCH,
            needs_join: false,
            reconciliation: Some(Reconciliation {
                remote_assignor,
                ..Reconciliation::default()
            }),
            ..self
        }
    }

    /// Tells whether the member uses the classic protocol.
    pub fn is_classic(&self) -> bool {
        self.reconciliation.is_none()
    }

    /// Tells whether the member must give up `partition` before the current rebalance can complete.
    pub(crate) fn revokes(&self, partition: &TopicPartition) -> bool {
        self.reconciliation
            .as_ref()
            .map_or(!self.is_cooperative(), |way| {
                way.revoking.contains(partition)
            })
    }

    pub(super) fn send_consumer_heartbeat(
        &mut self,
        now: Instant,
        session: &mut Session,
    ) -> Option<RequestId> {
        let way = self.reconciliation.as_mut()?;
        way.target = None;
        let mut owned: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for ((topic_id, partition), _) in way.owned.iter().flatten() {
            owned.entry(*topic_id).or_default().push(*partition);
        }

        let owned = owned
            .into_iter()
            .map(|(topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions,
            });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.config.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.generation_id,
            instance_id: self.config.group_instance_id.clone(),
            rebalance_timeout_ms: self.config.rebalance_timeout_ms,
            subscribed_topic_names: Some(self.topics.clone()),
            server_assignor: way.remote_assignor.clone(),
            topic_partitions: Some(owned.collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        };

        session.send(
            now,
            &Destination::Coordinator(self.coordinator.clone()?),
            (0, 1),
            request,
        )
    }

    /// Sends the ConsumerGroupHeartbeat with which this member leaves the group. A static member
    /// leaves only temporarily, so the coordinator keeps its partitions for its return.
    pub(super) fn leave_consumer_group(
        &mut self,
        now: Instant,
        session: &mut Session,
    ) -> Option<RequestId> {
        self.generation_id = if self.config.group_instance_id.is_some() {
            STATIC_LEAVE_EPOCH
        } else {
            LEAVE_EPOCH
        };
        self.state = State::Left;
        self.send_consumer_heartbeat(now, session)
    }

    /// Handles a ConsumerGroupHeartbeat response (KIP-848): stores the member epoch and any new
    /// assignment, and schedules the next heartbeat. A fenced member loses its partitions and
    /// rejoins.
    pub(super) fn consumer_heartbeat_answered(
        &mut self,
        now: Instant,
        session: &Session,
        reply: &Reply,
    ) {
        let Some(way) = &mut self.reconciliation else {
            return;
        };
        let answer: ConsumerGroupHeartbeatResponse = match reply.decode() {
            Ok(answer) => answer,
            Err(Failure::UnsupportedVersion { .. }) => {
                return self.handle_error(now, session, ErrorCode::UnsupportedVersion);
            }
            Err(_) => return self.handle_error(now, session, ErrorCode::CoordinatorNotAvailable),
        };
        let pause_ms = match ErrorCode::of(answer.error_code) {
            ErrorCode::None => {
                self.generation_id = answer.member_epoch;
                way.target = answer.assignment.map(|assignment| {
                    let topics = assignment.topic_partitions.iter();
                    topics
                        .flat_map(|topic| {
                            topic
                                .partitions
                                .iter()
                                .map(|index| (topic.topic_id, *index))
                        })
                        .into_set()
                });
                answer.heartbeat_interval_ms.max(1).into()
            }
            // The group is not found if it became a classic one when this member was removed.
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound
                if self.generation_id != JOIN_EPOCH =>
            {
                way.owned = None;
                way.is_revoking = false;
                self.generation_id = JOIN_EPOCH;
                self.is_held = false;
                self.events.push(MembershipEvent::Lost);
                0
            }
            error if error.is_retriable() => {
                return self.handle_error(now, session, ErrorCode::CoordinatorNotAvailable);
            }
            error => return self.handle_error(now, session, error),
        };

        self.state = State::Stable {
            next_heartbeat: now.plus_ms(pause_ms),
            heartbeat: None,
            last_answer: now,
        };
    }

    /// Adopts the coordinator's latest target assignment (KIP-848). If that revokes partitions, it
    /// first lets the consumer commit.
    pub(super) fn reconcile(&mut self, now: Instant, session: &mut Session) {
        if self.is_held {
            return;
        }
        let Some(way) = self.reconciliation.as_mut() else {
            return;
        };
        let Some(target) = way.target.take() else {
            return;
        };

        let leaving = way
            .owned
            .iter()
            .flatten()
            .filter(|(partition, _)| !target.contains(partition));
        let leaving = leaving
            .map(|((_, index), name)| TopicPartition::new(name.clone(), *index))
            .into_set();

        // A later target may take more away than the caller was told.
        let is_told =
            way.is_revoking && (self.held_heartbeat.is_none() || leaving.is_subset(&way.revoking));
        if !leaving.is_empty() && !is_told {
            way.revoking = leaving;
            way.target = Some(target);
            way.is_revoking = true;
            self.is_held = true;
            return self.events.push(MembershipEvent::Rebalancing);
        }

        let topics = session
            .cluster()
            .topics
            .iter()
            .map(|(name, topic)| (topic.id, (name, topic)))
            .into_map();
        let named = target.iter().filter_map(|partition @ (id, index)| {
            let known = topics
                .get(id)
                .filter(|(_, topic)| topic.partitions.contains_key(index));
            let name = known
                .map(|(name, _)| *name)
                .or_else(|| way.owned.as_ref()?.get(partition))?;
            Some((*partition, name.clone()))
        });
        let owned = named.into_map();

        if owned.len() < target.len() {
            // The coordinator knows of partitions that this client has not heard of yet.
            if *session.topics() != Topics::All {
                session.want_topics(now, Topics::Named(self.topics.clone()), true);
            }
            session.refresh_after_backoff(now);
            way.target = Some(target);
        }

        if std::mem::take(&mut way.is_revoking) || way.owned.as_ref() != Some(&owned) {
            let partitions = owned
                .iter()
                .map(|((_, index), name)| TopicPartition::new(name.clone(), *index))
                .into_set();
            self.events
                .push(MembershipEvent::Assigned(partitions.into_iter().collect()));
            way.owned = Some(owned);
            // Other members may be waiting for the confirmation.
            if let State::Stable { next_heartbeat, .. } = &mut self.state {
                *next_heartbeat = now;
            }
        }
    }
}

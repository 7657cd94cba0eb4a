//! [`Admin`]: sends one operation at a time, without retries, and reports its outcome to the model.

use std::collections::VecDeque;

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_client::{Destination, RequestId};
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::coordinator::group::partition_for;
use ottla_protocol::ErrorCode;

use super::checkers::partitions;
use super::ledger::Ledger;
use super::nodes::address;
use super::operation::Operation;
use super::plan::pick;
use super::promises::Promise;
use super::scenario::Scenario;
use crate::ProcessId;
use crate::checks::Checker;
use crate::settings::PARTITIONS;

/// The cluster simulation's admin client, which sends one operation at a time, without retries, and
/// records each outcome.
#[derive(Clone, Debug)]
pub(super) struct Admin {
    process: ProcessId,
    pub queue: VecDeque<Operation>,
    attempt: Option<Attempt>,
    pub ledger: Ledger,
}

/// An administrative operation in flight, with the cluster's state when it was sent.
#[derive(Clone, Debug)]
struct Attempt {
    operation: Operation,
    request: RequestId,
    /// The node that was asked knew of all topic deletions.
    is_node_current: bool,
    /// The newest metadata named that node as the leader of `partition`.
    is_leader_current: bool,
    /// The partition that has to carry the operation out, and its committed length before.
    partition: Option<(TopicIdPartition, i64)>,
}

impl Admin {
    /// Creates the state of the simulated admin client that runs as `process`, with no operations
    /// queued.
    pub(crate) fn new(process: ProcessId) -> Self {
        Self {
            process,
            queue: VecDeque::new(),
            attempt: None,
            ledger: Ledger::default(),
        }
    }

    /// Returns the unfinished admin operations: the one in flight, followed by the queued ones.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &Operation> {
        self.attempt
            .iter()
            .map(|attempt| &attempt.operation)
            .chain(&self.queue)
    }

    /// Notes that a partition has lost its records from `end` on, perhaps before the operation in
    /// flight reaches it.
    pub(crate) fn note_loss(&mut self, id: TopicIdPartition, end: i64) {
        if let Some(attempt) = &mut self.attempt
            && let Some((partition, length)) = &mut attempt.partition
            && *partition == id
        {
            *length = end.min(*length);
        }
    }

    /// Tells whether the simulated admin client has no pending operations.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending().next().is_none()
    }
}

impl Scenario {
    /// Handles the admin client's response, if one has come, and sends the next queued operation
    /// once none is in flight.
    pub(super) fn poll_admin(&mut self) {
        let now = self.world.now().monotonic;
        for reply in self.world.admin(self.admin.process).take_replies(now) {
            if let Some(attempt) = self
                .admin
                .attempt
                .take_if(|attempt| attempt.request == reply.id)
            {
                self.finish_attempt(&attempt, attempt.operation.error_of(&reply));
            }
        }

        if self.admin.attempt.is_none()
            && let Some(operation) = self.admin.queue.pop_front()
        {
            self.admin.attempt = self.attempt(operation);
            self.world.tell(self.admin.process, ());
        }
    }

    /// Sends an admin operation to a broker, and records it in the simulation's model of the
    /// expected state. Returns `None` if it could not be sent.
    fn attempt(&mut self, operation: Operation) -> Option<Attempt> {
        let (node, partition) = self.choose_target_broker(&operation)?;
        let now = self.world.now();
        let to = Destination::Coordinator(address(node));
        let known = &self.host(node)?.node()?.published.image;
        let is_node_current = known
            .topics_by_name()
            .all(|topic| !self.model.deleted_topics.contains(&topic.id));
        let request =
            operation
                .clone()
                .send(self.world.admin(self.admin.process), now.monotonic, &to)?;
        self.admin.ledger.note_request(&operation, now.wall);

        match &operation {
            Operation::DeleteTopic(_, id) => _ = self.model.deleted_topics.insert(*id),
            Operation::DeleteRecords(name, offset) => {
                self.model
                    .unanswered_deletions
                    .push((name.clone(), *offset));
            }
            _ => {}
        }

        let registration = partition.and_then(|id| self.registration(id));
        let is_leader_current =
            registration.is_some_and(|registration| registration.leader == node);
        let partition = partition.map(|id| (id, self.model.histories[&id].end()));
        Some(Attempt {
            operation,
            request,
            is_node_current,
            is_leader_current,
            partition,
        })
    }

    /// Picks a random broker that can handle the admin `operation`. If the operation needs a
    /// partition's leader, any broker that believes itself the leader qualifies, and that partition
    /// is returned too.
    fn choose_target_broker(
        &mut self,
        operation: &Operation,
    ) -> Option<(i32, Option<TopicIdPartition>)> {
        let needed = match operation {
            Operation::MoveReplica(_, node, _) => return Some((*node, None)),
            Operation::DeleteRecords(name, _) => Some(name.clone()),
            Operation::Commit(group, ..)
            | Operation::DeleteOffset(group, _)
            | Operation::DeleteGroup(group) => Some(TopicPartition {
                topic: OFFSETS_TOPIC.into(),
                partition: partition_for(group, PARTITIONS),
            }),
            _ => None,
        };
        let candidate = |id: &i32| {
            let mut replicas = partitions(self.host(*id)?.node()?);
            let Some(name) = &needed else {
                return Some((*id, None));
            };
            let leader = replicas.find(|replica| replica.is_leader() && replica.name() == name)?;
            Some((*id, Some(leader.id())))
        };
        let candidates: Vec<_> = self.shape.brokers.iter().filter_map(candidate).collect();
        pick(&mut self.rng, &candidates).copied()
    }

    /// Records the result of a simulated admin operation, and checks that any error is expected or
    /// retriable. `error` is `None` if no response came.
    fn finish_attempt(&mut self, attempt: &Attempt, error: Option<ErrorCode>) {
        let operation = &attempt.operation;
        self.log_event(format_args!(
            "{operation:?}: {}",
            error.map_or("no response", ErrorCode::name)
        ));

        let Some(error) = error else { return };
        if let Operation::DeleteRecords(..) = operation {
            self.observe_cluster();
            self.model.unanswered_deletions.pop();
        }

        if error.is_none() {
            self.note_success(attempt);
        } else if operation.may_be_refused_with(error) {
            if !operation.may_be_refused_after_its_effect(error) {
                self.admin.ledger.note_refusal();
            }
        } else {
            self.promises
                .check(Promise::FailsForAReason, error.is_retriable(), || {
                    format!("{operation:?} was refused with {error:?}")
                });
        }
    }

    /// Updates the expected state after an admin operation was acknowledged.
    fn note_success(&mut self, attempt: &Attempt) {
        let operation = &attempt.operation;
        let Some((id, length_before)) = attempt.partition else {
            return self.admin.ledger.note_success();
        };
        let electable = self
            .registration(id)
            .map(|known| [&known.isr[..], &known.elr].concat());
        let mut witnesses = electable.unwrap_or_default();
        witnesses.retain(|node| !self.weak.contains(node));

        let history = self
            .model
            .histories
            .get_mut(&id)
            .expect("a known partition");
        let has_written = history.end() > length_before;

        match operation {
            Operation::DeleteRecords(_, offset) if attempt.is_node_current => {
                history
                    .deleted_below
                    .extend(witnesses.into_iter().map(|node| (node, *offset)));
            }
            Operation::Commit(..) => {
                self.promises
                    .check(Checker::AcknowledgedOffsets, has_written, || {
                        format!("{operation:?} was acknowledged before its record was committed")
                    });
            }
            Operation::DeleteGroup(group) => self.workloads.forget_group(group),
            // As in Apache Kafka, a replaced coordinator may find nothing to delete.
            Operation::DeleteOffset(..) if !attempt.is_leader_current => return,
            _ => {}
        }

        // Otherwise the request may have met a deleted topic of the same name.
        if attempt.is_node_current {
            self.admin.ledger.note_success();
        }
    }
}

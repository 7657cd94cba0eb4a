//! [`Ledger`]: the model of the topics, settings, users and offsets that the administrator sets.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeMap;
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::broker::internal_topics::coordinator;
use ottla_protocol::Str;

use super::operation::{Operation, SCRAM_SHA_256};
use super::plan::{Feature, OFFSET_EXPIRY_MS};
use super::promises::Promise;
use super::scenario::Scenario;

/// A value that the simulated administrator sets and later verifies: a partition count, topic
/// setting, user credential or committed offset.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// A topic's number of partitions.
    Partitions(Str),
    Setting(Str, &'static str),
    /// The iterations of a user's credential.
    User(&'static str),
    /// A committed offset of a group without members.
    Offset(&'static str, TopicPartition),
}

/// The value of a subject; `None` if the subject does not exist.
type Value = Option<String>;

/// A record of the simulated administrator's changes: the values that the cluster has acknowledged,
/// and the requests whose outcome is unknown.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// Each value with the time of its request.
    acknowledged: BTreeMap<Subject, (Value, Timestamp)>,
    /// Requests without a definite response. Each may take effect at any later time.
    in_doubt: Vec<Operation>,
    /// The time of the last request.
    requested_at: Timestamp,
}

impl Ledger {
    /// Records a sent operation as having an unknown outcome until it succeeds or is refused.
    pub(crate) fn note_request(&mut self, operation: &Operation, now: Timestamp) {
        self.in_doubt.push(operation.clone());
        self.requested_at = now;
    }

    /// Records that the cluster refused the last admin request, so that it no longer counts as
    /// possibly applied.
    pub(crate) fn note_refusal(&mut self) {
        self.in_doubt.pop();
    }

    /// Records the latest admin operation as acknowledged, so that its effects are no longer in
    /// doubt.
    pub(crate) fn note_success(&mut self) {
        let Some(operation) = self.in_doubt.pop() else {
            return;
        };
        for (subject, value) in self.effects(&operation) {
            self.acknowledged
                .insert(subject, (value, self.requested_at));
        }
    }

    /// Forgets the acknowledged offsets, since a power loss has undone some of them.
    pub(crate) fn forget_offsets(&mut self) {
        self.acknowledged
            .retain(|subject, _| !matches!(subject, Subject::Offset(..)));
    }

    /// Returns the changes that an admin operation makes to partition counts, settings, users and
    /// committed offsets if it succeeds. A value of `None` stands for a removal.
    fn effects(&self, operation: &Operation) -> Vec<(Subject, Value)> {
        let set = |subject, value: &dyn ToString| (subject, Some(value.to_string()));
        let remove = |is_removed: &dyn Fn(&Subject) -> bool| {
            let removed = self
                .acknowledged
                .keys()
                .filter(|subject| is_removed(subject));
            removed.map(|subject| (subject.clone(), None)).collect()
        };

        match operation {
            Operation::CreateTopic {
                name,
                partitions,
                settings,
                ..
            } => {
                let settings = settings
                    .iter()
                    .map(|(key, value)| set(Subject::Setting(name.clone(), key), value));
                settings
                    .chain([set(Subject::Partitions(name.clone()), partitions)])
                    .collect()
            }
            Operation::DeleteTopic(name, _) => remove(&|subject| match subject {
                Subject::Partitions(topic) | Subject::Setting(topic, _) => topic == name,
                Subject::Offset(_, partition) => partition.topic == *name,
                Subject::User(_) => false,
            }),
            Operation::AddPartitions(name, count) => {
                vec![set(Subject::Partitions(name.clone()), count)]
            }
            Operation::SetTopic(name, (key, value)) => {
                vec![set(Subject::Setting(name.clone(), key), value)]
            }
            Operation::SetUser(user, iterations) => vec![set(Subject::User(user), iterations)],
            Operation::DeleteUser(user) => vec![(Subject::User(user), None)],
            Operation::Commit(group, partition, offset) => {
                vec![set(Subject::Offset(group, partition.clone()), offset)]
            }
            Operation::DeleteOffset(group, partition) => {
                vec![(Subject::Offset(group, partition.clone()), None)]
            }
            Operation::DeleteGroup(group) => {
                remove(&|subject| matches!(subject, Subject::Offset(owner, _) if owner == group))
            }
            Operation::SetGroup(..)
            | Operation::DeleteRecords(..)
            | Operation::Reassign(..)
            | Operation::MoveReplica(..)
            | Operation::Elect
            | Operation::Balance(_) => Vec::new(),
        }
    }
}

impl Scenario {
    /// Checks that the result of each acknowledged admin operation is still in the cluster. A
    /// difference is allowed only if offset expiry or a request of unknown outcome explains it.
    pub(super) fn check_ledger(&mut self) {
        let ledger = &self.admin.ledger;
        let possible: Vec<_> = ledger
            .in_doubt
            .iter()
            .flat_map(|operation| ledger.effects(operation))
            .collect();

        for (subject, (expected, since)) in &ledger.acknowledged {
            let Some(found) = self.value_of(subject) else {
                continue;
            };
            let may_be_gone =
                matches!(subject, Subject::Offset(..)) && self.may_offsets_expire(*since);
            let is_allowed = found == *expected
                || found.is_none() && may_be_gone
                || possible.contains(&(subject.clone(), found.clone()));
            self.promises
                .check(Promise::AdministrationKept, is_allowed, || {
                    format!("{subject:?} is {found:?}, and {expected:?} was acknowledged")
                });
        }
    }

    /// Tells whether a group's offset that was committed at `since` may have expired by now.
    pub(super) fn may_offsets_expire(&self, since: Timestamp) -> bool {
        let age_ms = self.model.latest_time - since;
        self.plan.has(Feature::ShortExpiries) && age_ms >= OFFSET_EXPIRY_MS
    }

    /// Reads what the simulated cluster currently holds for `subject`: a partition count, topic
    /// setting, user credential or committed offset. Returns `None` while that cannot be read.
    fn value_of(&self, subject: &Subject) -> Option<Value> {
        let image = self.model.image()?;
        Some(match subject {
            Subject::Partitions(name) => image
                .topic(name)
                .map(|topic| topic.partitions.size().to_string()),
            Subject::Setting(name, key) => image.topic_configs(name).get(*key).map(Str::to_string),
            Subject::User(user) => {
                let credential = image.scram.get(&(SCRAM_SHA_256, Str::from(*user)));
                credential.map(|credential| credential.iterations.to_string())
            }
            Subject::Offset(group, partition) => self
                .committed_offset(group, partition)?
                .map(|offset| offset.to_string()),
        })
    }

    /// Returns a group's committed offset for a partition, ignoring one from a deleted topic of the
    /// same name. `Some(None)` means that there is no such offset. `None` means that the topic or
    /// the group's coordinator is unavailable.
    pub(super) fn committed_offset(
        &self,
        group: &str,
        partition: &TopicPartition,
    ) -> Option<Option<i64>> {
        let image = self.model.image()?;
        let topic = image.topic(&partition.topic)?;
        let (id, node) = coordinator(image, OFFSETS_TOPIC, group)?;
        self.leader(id)
            .filter(|leader| leader.high_watermark() == leader.log_end_offset())?;

        let mut active = self
            .host(node)?
            .node()?
            .shards
            .iter()
            .flat_map(|shard| shard.coordinators().active());
        let (_, runtime) = active.find(|(index, _)| *index == id.partition)?;
        let offset =
            runtime
                .committed()
                .offsets()
                .get(group, &partition.topic, partition.partition);
        Some(
            offset
                .filter(|offset| !offset.is_of_other_topic(&topic.id))
                .map(|offset| offset.committed_offset),
        )
    }
}

//! Draws the settings of topics, and the operations that an administrator carries out on them.

use ottla_base::rng::Rng;
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::broker::internal_topics::TRANSACTION_TOPIC;

use super::fault::Fault;
use super::model::{History, TOPICS};
use super::operation::{Operation, Setting};
use super::plan::{Feature, one_of, pick};
use super::scenario::Scenario;
use crate::settings::PARTITIONS;

/// Partitions of `__transaction_state`.
pub(super) const TRANSACTION_COORDINATORS: i32 = 2;
/// A full batch of a pipelining producer is within this limit, and a large record is not.
const LOW_MESSAGE_LIMIT: Setting = ("max.message.bytes", "300");
const HIGH_MESSAGE_LIMIT: Setting = ("max.message.bytes", "100000");
const EAGER_CLEANER: [Setting; 3] = [
    ("delete.retention.ms", "1000"),
    ("min.cleanable.dirty.ratio", "0.1"),
    ("max.compaction.lag.ms", "2000"),
];
const RETENTIONS: [Setting; 3] = [
    ("retention.ms", "3000"),
    ("retention.ms", "9000"),
    ("retention.bytes", "4000"),
];
const USERS: [&str; 2] = ["alice", "bob"];
/// Groups without members, whose offsets the administrator sets.
const IDLE_GROUPS: [&str; 2] = ["visitors-0", "visitors-1"];
const PARTITIONS_MAX: i32 = 5;
const QUEUE_MAX: usize = 2;

impl Scenario {
    /// Queues the admin operation that `fault` stands for, such as deleting records, on a random
    /// partition or its topic. Returns `None` if that is impossible now.
    pub(super) fn queue_admin_operation(&mut self, rng: &mut Rng, fault: Fault) -> Option<()> {
        if self.admin.queue.len() >= QUEUE_MAX {
            return None;
        }

        let histories: Vec<_> = self.model.partitions().collect();
        let history = *pick(rng, &histories)?;
        let name = history.name.clone();
        let operation = match fault {
            Fault::RecreateTopic => Operation::DeleteTopic(name.topic, history.id.topic_id),
            Fault::AddPartitions => {
                let count = self.model.partitions_of(&name.topic).count() as i32 + 1;
                (count <= PARTITIONS_MAX).then_some(Operation::AddPartitions(name.topic, count))?
            }
            Fault::ChangeSetting => Operation::SetTopic(name.topic, self.random_topic_setting(rng)),
            Fault::DeleteRecords => {
                let last = pick(rng, history.between(history.removable_below..history.end()))?;
                Operation::DeleteRecords(name, last.offset + 1)
            }
            Fault::Reassign => Operation::Reassign(name, Some(self.draw_replicas(rng, history)?)),
            Fault::MoveReplica => {
                let node = *pick(rng, &self.registration(history.id)?.replicas)?;
                let current = self.replica(node, history.id)?.log_dir();
                let other = self
                    .host(node)?
                    .config
                    .log_dirs
                    .get(usize::from(current.0 == 0))?;
                Operation::MoveReplica(name, node, other.as_str().into())
            }
            Fault::Elect => Operation::Elect,
            Fault::RecreateUser if rng.chance(1, 2) => Operation::DeleteUser(one_of(rng, &USERS)),
            Fault::RecreateUser => {
                Operation::SetUser(one_of(rng, &USERS), 4_096 + rng.below(4_000) as i32)
            }
            // A power loss of the only broker could bring back the offsets of a group with members.
            Fault::RecreateGroup if rng.chance(1, 2) || self.plan.has_one_broker => {
                Operation::DeleteGroup(one_of(rng, &IDLE_GROUPS))
            }
            Fault::RecreateGroup => {
                return self.with_workloads(|workloads, run| workloads.dissolve_group(run));
            }
            _ => return None,
        };
        self.admin.queue.push_back(operation);
        Some(())
    }

    /// Commits or deletes an offset of a group without members.
    pub(super) fn change_an_offset(&mut self, rng: &mut Rng) {
        let histories: Vec<_> = self.model.partitions().collect();
        let Some(history) = pick(rng, &histories) else {
            return;
        };
        if !self.admin.is_idle() {
            return;
        }

        let group = one_of(rng, &IDLE_GROUPS);
        self.admin.queue.push_back(if rng.chance(2, 3) {
            Operation::Commit(group, history.name.clone(), rng.below(1_000).cast_signed())
        } else {
            Operation::DeleteOffset(group, history.name.clone())
        });
    }

    /// Finds a topic that the workloads need and that does not exist.
    pub(super) fn missing_topic(&self) -> Option<&'static str> {
        let has_transactions =
            self.plan.has(Feature::Transactions) || self.plan.has(Feature::Copiers);
        let mut needed = TOPICS
            .into_iter()
            .chain([OFFSETS_TOPIC])
            .chain(has_transactions.then_some(TRANSACTION_TOPIC));
        needed.find(|name| {
            self.model
                .image()
                .is_none_or(|image| image.topic(name).is_none())
        })
    }

    /// Queues the creation of one topic that the simulation needs but lacks, if the admin client is
    /// idle. A non-internal topic gets random settings each time.
    pub(super) fn create_missing_topic(&mut self) {
        let Some(name) = self.missing_topic() else {
            return;
        };
        if !self.admin.is_idle() {
            return;
        }

        // A group changes its protocol in one batch, which has to fit into a segment.
        let internal = vec![
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "9000"),
        ];
        let (partitions, mut settings) = match name {
            OFFSETS_TOPIC => (PARTITIONS, internal),
            TRANSACTION_TOPIC => (TRANSACTION_COORDINATORS, internal),
            _ if self.plan.has(Feature::Growth) => {
                (one_of(&mut self.rng, &[2, 3, 5]), self.draw_settings())
            }
            _ => (one_of(&mut self.rng, &[1, 2, 2]), self.draw_settings()),
        };
        settings.extend(EAGER_CLEANER);

        let replicas = if self.shape.names_replication {
            self.shape.brokers.len().min(3) as i16
        } else {
            -1
        };
        self.admin.queue.push_back(Operation::CreateTopic {
            name: name.into(),
            partitions,
            replicas,
            settings,
        });
    }

    /// Raises `max.message.bytes` again for a topic on which the scenario has lowered it, so that
    /// the workloads can finish. Each call handles one topic, and only if the admin client is idle.
    pub(super) fn lift_message_limits(&mut self) {
        let (key, low) = LOW_MESSAGE_LIMIT;
        let limited = TOPICS
            .into_iter()
            .find(|name| self.setting(name, key).is_some_and(|limit| limit == low));
        if let Some(name) = limited
            && self.admin.is_idle()
        {
            self.admin
                .queue
                .push_back(Operation::SetTopic(name.into(), HIGH_MESSAGE_LIMIT));
        }
    }

    /// Picks random settings for a new topic, according to the run's features.
    fn draw_settings(&mut self) -> Vec<Setting> {
        let rng = &mut self.rng;
        let mut settings = vec![(
            "internal.segment.bytes",
            one_of(rng, &["1200", "1200", "4000"]),
        )];
        if self.plan.has(Feature::Tiering) && rng.chance(2, 3) {
            settings.push(("remote.storage.enable", "true"));
            if rng.chance(3, 4) {
                settings.push(("local.retention.bytes", "1"));
            }
        } else if self.plan.has(Feature::Compaction) && rng.chance(2, 3) {
            settings.push((
                "cleanup.policy",
                one_of(rng, &["compact", "compact,delete"]),
            ));
        }

        if self.plan.has(Feature::Retention) && rng.chance(2, 3) {
            settings.push(one_of(rng, &RETENTIONS));
        }
        settings
    }

    /// Picks a random topic setting and a new value for it. The choices depend on the features that
    /// this simulation exercises, such as compaction or tiered storage.
    fn random_topic_setting(&self, rng: &mut Rng) -> Setting {
        let mut changes = vec![
            ("segment.ms", "1000"),
            ("internal.segment.bytes", "2000"),
            ("retention.ms", "-1"),
        ];
        for feature in &self.plan.features {
            match feature {
                Feature::Retention => changes.extend(RETENTIONS),
                Feature::Compaction => {
                    changes.extend(
                        ["compact", "delete", "compact,delete"]
                            .map(|policy| ("cleanup.policy", policy)),
                    );
                }
                Feature::Tiering => {
                    changes.extend([
                        ("remote.storage.enable", "true"),
                        ("local.retention.bytes", "1"),
                    ]);
                }
                Feature::Pipelining => {
                    changes.extend([LOW_MESSAGE_LIMIT, HIGH_MESSAGE_LIMIT].repeat(3));
                }
                _ => {}
            }
        }
        one_of(rng, &changes)
    }

    /// Cancels a reassignment that names a replica as coming and as going. As in Apache Kafka, it
    /// would never end. It arises if a request overtakes a move that the balancer has just begun.
    pub(super) fn cancel_stuck_reassignment(&mut self) {
        let is_stuck = |history: &&History| {
            self.registration(history.id).is_some_and(|known| {
                let mut adding = known.adding_replicas.iter();
                adding.any(|node| known.removing_replicas.contains(node))
            })
        };
        let stuck = self.model.partitions().find(is_stuck);
        if let Some(history) = stuck
            && self.admin.is_idle()
        {
            let cancellation = Operation::Reassign(history.name.clone(), None);
            self.admin.queue.push_back(cancellation);
        }
    }

    /// Picks random target replicas for a partition's reassignment. Returns `None` if the partition
    /// no longer exists or is already being reassigned, or if the simulated admin client is busy.
    fn draw_replicas(&self, rng: &mut Rng, history: &History) -> Option<Vec<i32>> {
        self.registration(history.id)
            .filter(|known| !known.is_reassigning() && self.admin.is_idle())?;
        let mut brokers = self.shape.brokers.clone();
        let count = one_of(rng, &[2, 3, 3]).min(brokers.len());
        Some(
            (0..count)
                .map(|_| brokers.remove(rng.below(brokers.len() as u64) as usize))
                .collect(),
        )
    }
}

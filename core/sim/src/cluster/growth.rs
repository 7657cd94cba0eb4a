//! The balancer: a cluster of one node grows to three and four, and shrinks to three again.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::BTreeMap;
use ottla_client::balancer::{Order, Report, State};
use ottla_node::metadata::goals::Goals;
use ottla_node::quorum::{FirstVoters, FormatOptions};

use super::fault::Fault;
use super::model::TOPICS;
use super::nodes::CLUSTER_ID;
use super::operation::Operation;
use super::plan::{Feature, one_of};
use super::promises::Promise;
use super::scenario::Scenario;
use crate::settings::configured;
use crate::{Disk as _, SimDisk};

const MIN_ISR: usize = 2;
/// How long the balancer must report a balanced cluster before that counts, in µs.
const SETTLED_US: u64 = 2_500_000;
const SETTINGS: [(&str, &str); 11] = [
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLLER"),
    (
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    ),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "4000"),
    ("replica.fetch.max.bytes", "1000"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    (
        "rlmm.config.remote.log.metadata.topic.replication.factor",
        "1",
    ),
    ("confluent.balancer.throttle.bytes.per.second", "40000"),
    (
        "confluent.balancer.heal.broker.failure.threshold.ms",
        "10000",
    ),
];

/// One step of the script that grows and shrinks the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Join(i32),
    /// Sets a topic's replication factor.
    Replicate(&'static str, i32),
    AwaitBalance,
    /// Switches a node off for good.
    SwitchOff(i32),
    /// Waits until the balancer has replaced a dead node's replicas by itself.
    AwaitHealing(i32),
    Remove(i32),
}

/// The replicas of each partition.
type Layout = BTreeMap<TopicIdPartition, Vec<i32>>;

/// The state of a simulation run that adds and removes nodes in stages. The default has no stages,
/// for a cluster that does not grow.
#[derive(Clone, Debug, Default)]
pub(super) struct Growth {
    pub stages: VecDeque<Stage>,
    /// The run has had no fault and no dead node so far.
    pub is_calm: bool,
    /// A node is gone with its replicas, so no other may fail.
    pub(crate) has_dead_node: bool,
    removed: Option<i32>,
    balanced_since_us: Option<u64>,
    layout: Layout,
    /// The replicas that were added since the last node joined.
    copies: usize,
}

impl Growth {
    /// Tells whether the run is going to switch a node off before removing it, so that the node's
    /// replicas are lost.
    pub(crate) fn will_lose_replicas(&self) -> bool {
        let mut from_switch = self
            .stages
            .iter()
            .skip_while(|stage| !matches!(stage, Stage::SwitchOff(_)));
        from_switch.any(|stage| matches!(stage, Stage::Remove(_)))
    }
}

impl Scenario {
    /// Starts a one-node cluster, and plans the random stages in which it grows to four nodes and
    /// shrinks again.
    pub(super) fn begin_growth(&mut self) {
        use Stage::*;
        self.world.is_growing = true;
        self.shape.brokers.clear();
        self.shape.controllers.clear();
        self.shape.syncs_first = self.plan.has(Feature::Journal);
        if self.shape.names_replication {
            self.shape.min_insync_replicas = MIN_ISR as i32;
        }
        self.add_node(1, FirstVoters::Standalone);

        let leaver = one_of(&mut self.rng, &[1, 2, 3, 4]);
        let stages = &mut self.growth.stages;
        stages.extend([Join(2), Join(3)]);
        if self.shape.names_replication {
            stages.extend(TOPICS.map(|name| Replicate(name, one_of(&mut self.rng, &[2, 3]))));
        }
        stages.extend([AwaitBalance, Join(4), AwaitBalance]);

        match self.rng.below(4) {
            0 => stages.extend([
                SwitchOff(leaver),
                AwaitHealing(leaver),
                Remove(leaver),
                AwaitBalance,
            ]),
            1 => stages.extend([SwitchOff(leaver), Remove(leaver), AwaitBalance]),
            _ => stages.extend([Remove(leaver), AwaitBalance, SwitchOff(leaver)]),
        }
        self.growth.is_calm = true;
    }

    /// Configures and formats a new node of the simulated cluster, with `voters` as its initial
    /// quorum voters. The node is not started yet.
    fn add_node(&mut self, id: i32, voters: FirstVoters) {
        let known: Vec<_> = (1..id.max(2))
            .map(|other| format!("node-{other}:9093"))
            .collect();
        let mut settings = vec![
            ("node.id", id.to_string()),
            (
                "listeners",
                format!("PLAINTEXT://node-{id}:9092,CONTROLLER://node-{id}:9093"),
            ),
            ("controller.quorum.bootstrap.servers", known.join(",")),
        ];
        if self.shape.names_replication {
            settings.push(("min.insync.replicas", MIN_ISR.to_string()));
        }
        let common = SETTINGS.into_iter().chain(self.plan.node_settings());
        settings.extend(common.map(|(key, value)| (key, value.to_owned())));

        let config = configured(&mut self.rng, &["./data"], &settings);
        let mut disk = SimDisk::with_directory("./data");
        let options = FormatOptions {
            cluster_id: Some(CLUSTER_ID.into()),
            voters,
            ..Default::default()
        };
        disk.format(&mut self.rng, &config, &options)
            .expect("an empty disk can be formatted");
        self.world.set_up_host(config, disk);
        self.down.insert(id, 0);
        self.shape.brokers.push(id);
        self.growth.copies = 0;
    }

    /// Advances the simulation's plan for adding and removing nodes. Moves on to the plan's next
    /// stage once the current stage is done.
    pub(super) fn advance_resize(&mut self) {
        let Some(stage) = self.growth.stages.front().copied() else {
            return;
        };
        let Some(goals) = self.model.image().map(Goals::stored) else {
            return;
        };
        let is_done = match stage {
            Stage::Join(id) if goals.last_node == Some(id) => {
                self.add_node(id, FirstVoters::Unknown);
                true
            }
            Stage::Join(id) => return self.instruct_balancer(Order::Join(id)),
            Stage::Replicate(name, _) if self.is_replicated(name) => true,
            Stage::Replicate(name, factor) => {
                return self.instruct_balancer(Order::Replicate(name.into(), factor));
            }
            Stage::Remove(id) if goals.removed.contains(&id) => {
                self.growth.removed = Some(id);
                true
            }
            Stage::Remove(id) => return self.instruct_balancer(Order::Remove(id)),
            Stage::AwaitBalance => self.poll_balanced(),
            Stage::AwaitHealing(id) => !self
                .growth
                .layout
                .values()
                .flatten()
                .any(|node| *node == id),
            Stage::SwitchOff(id) => self.switch_off(id),
        };

        if is_done {
            self.log_event(format_args!("{stage:?} is done"));
            self.growth.stages.pop_front();
            self.growth.balanced_since_us = None;
        }
    }

    /// Queues an admin operation that sends this instruction to the replica balancer. Does nothing
    /// if the admin client is busy.
    fn instruct_balancer(&mut self, order: Order) {
        if self.admin.is_idle() {
            self.admin.queue.push_back(Operation::Balance(order));
        }
    }

    /// Waits until the topics that no reassignment has pinned have three replicas, and a minimum of
    /// two.
    pub(super) fn await_following(&mut self) {
        let may_be_pinned = self.plan.may_meet(Fault::Reassign);
        if !self.plan.has(Feature::Following) || self.plan.has_one_broker || may_be_pinned {
            return;
        }
        self.wait_for(Promise::TopicsFollow, |run| {
            run.model.partitions().find_map(|history| {
                let replicas = &run.registration(history.id)?.replicas;
                let minimum = run.setting(&history.name.topic, "min.insync.replicas");
                (replicas.len() != 3 || minimum.as_deref() != Some("2")).then(|| {
                    format!(
                        "{} has {replicas:?} and the minimum {minimum:?}",
                        history.name
                    )
                })
            })
        });
    }

    /// Returns whether every known partition of the topic has more than one replica.
    fn is_replicated(&self, name: &str) -> bool {
        let mut known = self
            .model
            .partitions_of(name)
            .filter_map(|history| self.registration(history.id));
        known.all(|registration| registration.replicas.len() > 1)
    }

    /// Removes a node from the simulation for good. Returns `false` and leaves it in place if the
    /// cluster cannot do without it yet.
    fn switch_off(&mut self, id: i32) -> bool {
        let is_removed = self.growth.removed == Some(id);
        if !is_removed && self.trouble().is_some() {
            return false;
        }

        // A topic that a broker has created for itself may have only one replica.
        if self
            .growth
            .layout
            .values()
            .any(|replicas| *replicas == [id])
        {
            self.growth.stages =
                [Stage::Remove(id), Stage::AwaitBalance, Stage::SwitchOff(id)].into();
            return false;
        }

        self.world.remove_host(id);
        self.shape.brokers.retain(|node| *node != id);
        self.rolling.clear();
        self.down.remove(&id);
        self.stopping.remove(&id);
        self.bad_disks.remove(&id);
        self.weak.remove(&id);
        self.growth.is_calm = false;
        self.growth.has_dead_node = !is_removed;
        true
    }

    /// Returns whether the balancer's goals list the node for removal.
    pub(super) fn is_marked_for_removal(&self, id: i32) -> bool {
        self.model
            .image()
            .is_some_and(|image| Goals::stored(image).removed.contains(&id))
    }

    /// Returns the active controller's latest balancer report.
    pub(super) fn balance(&self) -> Option<Arc<Report>> {
        self.node(self.active_controller()?)?
            .published
            .balance
            .clone()
    }

    /// Tells whether the balancer has reported a balanced cluster for at least `SETTLED_US`. In a
    /// run without faults or dead nodes, it then verifies that report by checking the number of
    /// voters and the spread of replicas.
    fn poll_balanced(&mut self) -> bool {
        let members: Vec<i32> = self
            .shape
            .brokers
            .iter()
            .copied()
            .filter(|id| Some(*id) != self.growth.removed)
            .collect();
        let balanced = self.balance().filter(|report| {
            report.state == State::Balanced && report.nodes.iter().map(|node| &node.id).eq(&members)
        });
        let Some(report) = balanced else {
            self.growth.balanced_since_us = None;
            return false;
        };

        let now_us = self.now_us();
        if now_us < *self.growth.balanced_since_us.get_or_insert(now_us) + SETTLED_US {
            return false;
        }
        if self.growth.is_calm {
            let voters = report
                .nodes
                .iter()
                .filter(|node| !node.voter.is_empty())
                .count();
            self.promises
                .check(Promise::AnyNodeMayDie, voters == 3, || {
                    format!("{voters} voters: {report:?}")
                });
            self.check_balance(&members);
        }
        self.growth.has_dead_node = false;
        true
    }

    /// Checks that the brokers' replica counts differ by at most one. If the cluster has grown to
    /// four brokers, also checks for needless moves: the copies made may exceed the new broker's
    /// replicas by at most one.
    fn check_balance(&mut self, members: &[i32]) {
        let Growth { layout, copies, .. } = &self.growth;
        let count = |id: &i32| {
            layout
                .values()
                .filter(|replicas| replicas.contains(id))
                .count()
        };
        let counts: Vec<usize> = members.iter().map(count).collect();
        let is_level = counts
            .iter()
            .all(|one| counts.iter().all(|other| one.abs_diff(*other) <= 1));
        self.promises.check(Promise::BalancedRests, is_level, || {
            format!("balanced with {counts:?} replicas")
        });

        if let [_, _, _, fourth] = counts[..] {
            // The planner levels topic by topic. A tie in one topic may take a replica from a node
            // that a later topic must take one from too, and that node then gets one back.
            self.promises
                .check(Promise::CopiesAQuarter, *copies <= fourth + 1, || {
                    format!("{copies} copies for {counts:?}")
                });
        }
    }

    /// Tracks the balancer's replica moves in the latest metadata. In a run without faults, checks
    /// that they keep enough replicas in sync, and that leaders move only to improve the balance.
    pub(super) fn check_moves(&mut self) {
        let growth = &mut self.growth;
        if growth.stages.is_empty() {
            return;
        }
        let Some(image) = self.model.image() else {
            return;
        };

        let before = std::mem::take(&mut growth.layout);
        for (id, history) in &self.model.histories {
            let Some(known) = image.partition(id.topic_id, id.partition) else {
                continue;
            };
            if let Some(before) = before.get(id) {
                growth.copies += known
                    .replicas
                    .iter()
                    .filter(|node| !before.contains(node))
                    .count();
            }

            growth.layout.insert(*id, known.replicas.to_vec());
            if growth.is_calm {
                let needed = MIN_ISR.min(known.replicas.len() - known.adding_replicas.len());
                self.promises
                    .check(Promise::IsrKept, known.isr.len() >= needed, || {
                        format!("{}: {known:?}", history.name)
                    });
            }
        }

        if before == growth.layout {
            return;
        }
        growth.balanced_since_us = None;
        if growth.is_calm && sorted(&before) == sorted(&growth.layout) {
            let has_fallen = |by_topic| {
                leader_imbalance(&growth.layout, by_topic) < leader_imbalance(&before, by_topic)
            };
            self.promises.check(
                Promise::BalancedRests,
                has_fallen(true) || has_fallen(false),
                || {
                    format!(
                        "leaders were moved for nothing: {:?} became {:?}",
                        before.values(),
                        growth.layout.values()
                    )
                },
            );
        }
    }
}

/// Returns a copy of the replica assignments with each partition's brokers sorted by id.
fn sorted(layout: &Layout) -> Layout {
    let mut sorted = layout.clone();
    sorted
        .values_mut()
        .for_each(|replicas| replicas.sort_unstable());
    sorted
}

/// Measures how unevenly preferred leaders are spread, as the sum of each node's squared leader
/// count. Balancing lowers it. With `by_topic`, each topic is counted separately.
fn leader_imbalance(layout: &Layout, by_topic: bool) -> usize {
    let mut counts = BTreeMap::new();
    for (id, replicas) in layout {
        *counts
            .entry((by_topic.then_some(id.topic_id), replicas.first()))
            .or_insert(0) += 1;
    }
    counts.values().map(|count| count * count).sum()
}

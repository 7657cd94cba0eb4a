//! [`Layout`]: where all replicas will be when the moves under way, and those planned, have ended.

use std::ops::Range;

use ottla_base::small_map::SmallMap;
use ottla_planted::Mutation;
use ottla_protocol::Uuid;

use super::report::Cause;
use super::sizes::Disk;
use crate::controller::cluster::{Candidates, Cluster};
use crate::controller::partition_change::PartitionChange;
use crate::controller::{placement, reassignments};
use crate::metadata::goals::{self, Goals};
use crate::metadata::{MetadataRecord, PartitionRegistration, TopicImage};

/// The most replicas that one broker copies at a time.
const INCOMING_MAX: usize = 2;
/// The most records in one step, since they are appended as one batch.
pub(super) const RECORDS_MAX: usize = 1_000;
/// The cap on a disk's reserve: its last twentieth, which no move may use.
const RESERVE_BYTES_MAX: i64 = 1 << 30;

/// The inputs from which the balancer plans its moves: cluster metadata, goals, lost brokers and
/// disk usage.
#[derive(Clone)]
pub(super) struct PlannerInput<'a> {
    pub cluster: Cluster<'a>,
    pub goals: Goals,
    /// The brokers that have been down for too long.
    pub lost: Vec<i32>,
    /// The disk usage by broker id. Any broker may be missing.
    pub disks: &'a SmallMap<i32, Disk>,
}

/// The balancer's plan for moving replicas between brokers: the metadata records to write, each
/// broker's load and progress figures.
#[derive(Default)]
pub(super) struct Plan {
    pub records: Vec<MetadataRecord>,
    /// The records that change topics' minimums. They wait for no broker.
    pub settings: Vec<MetadataRecord>,
    pub brokers: Vec<Broker>,
    /// For each cause, the number of affected partitions, topics or brokers, and the first one's
    /// name.
    pub causes: SmallMap<Cause, (usize, String)>,
    /// The requested replication factors that are not reached yet, by topic id.
    pub(crate) factors: Vec<(Uuid, usize)>,
    pub under_way: usize,
    pub planned: usize,
    pub bytes_left: i64,
    pub partitions: usize,
}

/// A broker's availability as the balancer sees it. Only a broker that is `Up` is given replicas.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum BrokerStatus {
    Up,
    Cordoned,
    Unreachable,
    #[default]
    Down,
    Lost,
    Leaving,
}

/// A broker's status and load, as the balancer sees them.
#[derive(Default)]
pub(super) struct Broker {
    pub id: i32,
    pub standing: BrokerStatus,
    /// The index of the broker's rack; 0 for all brokers unless each has a rack.
    pub rack: usize,
    /// The number of replicas that the broker has now. `led` counts those that it leads.
    pub held: usize,
    pub led: usize,
    /// The number of replicas after all moves. `preferred` counts the preferred leaders among them.
    pub replicas: i64,
    pub(crate) preferred: i64,
    incoming: usize,
    /// Incoming tiered replicas, counted separately once one is stuck, since the remote store may
    /// be the cause.
    incoming_tiered: Option<usize>,
    used_bytes: i64,
    /// The capacity of the broker's disks, in bytes; 0 if it is unknown.
    pub(crate) total_bytes: i64,
}

/// A partition as the balancer sees it: its current metadata, and a reference to the replicas
/// planned for it.
pub(super) struct Partition<'a> {
    pub topic: &'a TopicImage,
    pub index: i32,
    pub state: &'a PartitionRegistration,
    /// Whether the partition has a leader, and no move under way or planned.
    pub is_free: bool,
    slots: Range<u32>,
}

/// The placement of all replicas after the current and planned moves. Brokers and partitions are
/// referred to by their positions in its lists.
pub(super) struct Layout<'a> {
    pub facts: &'a PlannerInput<'a>,
    pub plan: Plan,
    pub partitions: Vec<Partition<'a>>,
    pub topics: Vec<Range<usize>>,
    /// The number of racks that can get replicas.
    pub racks: usize,
    slots: Vec<usize>,
}

impl Plan {
    /// Counts one more partition, topic or broker under `cause`, a reason why the balancer is busy
    /// or blocked. `subject` gives that item's name. Only the first name is kept, as an example for
    /// the balancer's report.
    pub(super) fn record_cause(&mut self, cause: Cause, subject: impl FnOnce() -> String) {
        self.causes.or_insert_with(cause, || (0, subject())).0 += 1;
    }
}

impl Broker {
    /// Tells whether the broker may be given replicas: it is running and reachable, and neither
    /// cordoned nor leaving.
    pub(super) fn is_up(&self) -> bool {
        self.standing == BrokerStatus::Up
    }

    /// Returns whether the broker is lost or leaving, so that its replicas must move.
    pub(super) fn needs_evacuation(&self) -> bool {
        matches!(self.standing, BrokerStatus::Lost | BrokerStatus::Leaving)
    }

    /// Returns how full the broker's disks would be with `bytes` more, in percent.
    pub(super) fn usage_percent(&self, bytes: i64) -> i64 {
        (self.used_bytes + bytes)
            .saturating_mul(100)
            .checked_div(self.total_bytes)
            .unwrap_or(0)
    }

    /// Returns whether `bytes` more fit on the broker's disks with a reserve left; `true` if the
    /// capacity is unknown.
    pub(super) fn has_room(&self, bytes: i64) -> bool {
        self.total_bytes == 0
            || bytes == 0
            || self.used_bytes + bytes
                <= self.total_bytes - (self.total_bytes / 20).min(RESERVE_BYTES_MAX)
    }
}

impl<'a> Layout<'a> {
    /// Builds the balancer's model of where all replicas are placed, from the cluster's metadata.
    pub(super) fn new(facts: &'a PlannerInput<'a>) -> Self {
        let (brokers, racks) = brokers(facts);
        let (partitions, topics, slots) = Default::default();
        let mut layout = Self {
            facts,
            plan: Plan {
                brokers,
                ..Plan::default()
            },
            partitions,
            topics,
            racks,
            slots,
        };

        for topic in facts
            .cluster
            .image
            .topics
            .by_id
            .values()
            .filter(|topic| !topic.partitions.is_empty())
        {
            let start = layout.partitions.len();
            topic
                .partitions
                .iter()
                .for_each(|(index, state)| layout.add(topic, *index, state));
            layout.topics.push(start..layout.partitions.len());
        }
        layout.plan.partitions = layout.partitions.len();
        layout
    }

    /// Adds a partition to the balancer's model of replica placement. Its replicas, including those
    /// that a reassignment is adding, count towards their brokers' load.
    fn add(&mut self, topic: &'a TopicImage, index: i32, state: &'a PartitionRegistration) {
        let start = self.slots.len() as u32;
        let at = self.partitions.len();
        let is_blind = self
            .facts
            .cluster
            .planted
            .is(Mutation::MovesUnderWayNotCounted)
            && self.plan.brokers.len() > 3;
        let left_out = if is_blind {
            &state.adding_replicas
        } else {
            &state.removing_replicas
        };

        for id in &state.replicas {
            let position = self.position(*id);
            self.plan.brokers[position].held += 1;
            self.plan.brokers[position].led += usize::from(*id == state.leader);
            if !left_out.contains(id) {
                self.slots.push(position);
            }
        }

        let is_free = state.leader >= 0 && !state.is_reassigning();
        self.partitions.push(Partition {
            topic,
            index,
            state,
            is_free,
            slots: start..self.slots.len() as u32,
        });
        self.adjust_totals(at, 1, 0);

        for id in &state.adding_replicas {
            let position = self.position(*id);
            let left = self.size(at) - self.size_at(at, *id);
            if state.leader >= 0 && !self.is_stuck(at, *id) {
                self.count_incoming_copy(at, position);
            }
            self.plan.brokers[position].used_bytes += left;
            self.plan.bytes_left += left;
        }
    }

    /// Returns whether the move of a replica to `broker` is marked as stuck. `at` is the
    /// partition's index in the layout.
    pub(super) fn is_stuck(&self, at: usize, broker: i32) -> bool {
        let Partition { topic, index, .. } = self.partitions[at];
        self.facts
            .disks
            .get(&broker)
            .is_some_and(|disk| disk.stuck.contains(&(topic.id, index)))
    }

    /// Counts the partition at index `at` as being copied to `broker`. Returns whether the broker
    /// is still within its limit of concurrent copies.
    fn count_incoming_copy(&mut self, at: usize, broker: usize) -> bool {
        let Broker {
            incoming,
            incoming_tiered,
            ..
        } = &mut self.plan.brokers[broker];
        let image = &self.facts.cluster.image;
        let count = match incoming_tiered {
            Some(tiered) if image.is_tiered(self.partitions[at].topic.id) => tiered,
            _ => incoming,
        };
        *count += 1;
        *count <= INCOMING_MAX
    }

    /// Returns the index of broker `id` in the plan's list of brokers. An unregistered broker that
    /// still has replicas is added to the list on first use.
    pub(super) fn position(&mut self, id: i32) -> usize {
        let brokers = &mut self.plan.brokers;
        let guess = brokers
            .first()
            .map_or(0, |first| first.id.abs_diff(id) as usize);
        if brokers.get(guess).is_some_and(|broker| broker.id == id) {
            return guess;
        }

        let found = brokers
            .binary_search_by_key(&id, |broker| broker.id)
            .ok()
            .or_else(|| brokers.iter().position(|broker| broker.id == id));
        found.unwrap_or_else(|| {
            let standing = if self.facts.goals.is_automatic {
                BrokerStatus::Lost
            } else {
                BrokerStatus::Down
            };
            brokers.push(Broker {
                id,
                standing,
                ..Broker::default()
            });
            brokers.len() - 1
        })
    }

    /// Adds the partition at index `at` to its brokers' totals of replicas, preferred leaders and
    /// disk usage. `bytes` is the size of one replica. A `sign` of -1 subtracts the partition
    /// instead.
    fn adjust_totals(&mut self, at: usize, sign: i64, bytes: i64) {
        for (rank, slot) in self.partitions[at].slots.clone().enumerate() {
            let broker = &mut self.plan.brokers[self.slots[slot as usize]];
            broker.replicas += sign;
            broker.preferred += sign * i64::from(rank == 0);
            broker.used_bytes += sign * bytes;
        }
    }

    /// Returns the target replicas of partition `at`, as indices into the plan's brokers.
    pub(super) fn replicas(&self, at: usize) -> &[usize] {
        let Range { start, end } = self.partitions[at].slots;
        &self.slots[start as usize..end as usize]
    }

    /// Returns the size in bytes of the largest replica of the layout's partition at index `at`.
    pub(super) fn size(&self, at: usize) -> i64 {
        self.partitions[at]
            .state
            .replicas
            .iter()
            .map(|id| self.size_at(at, *id))
            .max()
            .unwrap_or(0)
    }

    /// Returns the size in bytes of the broker's replica of partition `at`; 0 if it is unknown.
    fn size_at(&self, at: usize, broker: i32) -> i64 {
        let Partition { topic, index, .. } = self.partitions[at];
        self.facts
            .disks
            .get(&broker)
            .and_then(|disk| disk.replicas.get(&(topic.id, index)))
            .copied()
            .unwrap_or(0)
    }

    /// Tells whether the partition at index `at` has a replica on another broker in the rack of
    /// `broker`. A replica on the broker `going` is not counted, since it is being moved away.
    pub(super) fn shares_rack(&self, at: usize, broker: usize, going: Option<usize>) -> bool {
        let is_beside = |other: &usize| {
            *other != broker
                && Some(*other) != going
                && self.plan.brokers[*other].rack == self.plan.brokers[broker].rack
        };
        self.replicas(at).iter().any(is_beside)
    }

    /// Tells whether partition `at` would still span at least as many racks after its replica on
    /// broker `from` moved to broker `to`.
    pub(super) fn keeps_racks(&self, at: usize, from: usize, to: usize) -> bool {
        !self.shares_rack(at, to, Some(from)) || self.shares_rack(at, from, None)
    }

    /// Notes in the balancer's status report that a partition needs attention because of `cause`.
    /// `at` is the partition's position in this layout's list.
    pub(super) fn record_cause(&mut self, cause: Cause, at: usize) {
        let Partition { topic, index, .. } = self.partitions[at];
        self.plan
            .record_cause(cause, || format!("{}-{index}", topic.name));
    }

    /// Plans to move a replica of the partition at index `at` between two brokers. Without `from` a
    /// replica is only added, and without `to` only dropped. If both brokers already hold replicas,
    /// they swap places in the replica list. The move is deferred if `to` is already copying too
    /// many replicas.
    pub(super) fn shift(
        &mut self,
        cause: Cause,
        at: usize,
        from: Option<usize>,
        to: Option<usize>,
    ) {
        let bytes = self.size(at);
        let added = to.filter(|broker| !self.replicas(at).contains(broker));
        let swapped = |broker: &usize| {
            if Some(*broker) == from {
                to
            } else if Some(*broker) == to {
                from
            } else {
                Some(*broker)
            }
        };
        let mut after = Vec::from_iter(self.replicas(at).iter().filter_map(swapped));
        if from.is_none() {
            after.extend(to);
        }

        let ids = Vec::from_iter(after.iter().map(|broker| self.plan.brokers[*broker].id));
        self.adjust_totals(at, -1, bytes);
        self.partitions[at].slots =
            self.slots.len() as u32..(self.slots.len() + after.len()) as u32;
        self.slots.extend(after);
        self.adjust_totals(at, 1, bytes);
        self.record_cause(cause, at);
        self.plan.planned += 1;
        self.partitions[at].is_free = false;

        if let Some(broker) = added {
            self.plan.bytes_left += bytes;
            if !self.count_incoming_copy(at, broker) {
                return;
            }
        }

        let state = self.partitions[at].state;
        let planted = self.facts.cluster.planted;
        self.plan_change(at, |change| {
            reassignments::move_to(change, state, &ids);
            if planted.is(Mutation::AddedReplicaTrusted) {
                change.isr.extend(&change.adding);
            } else if planted.is(Mutation::ReplicaDroppedFirst)
                && state.isr.len() > 1
                && !change.removing.is_empty()
            {
                change.adding.clear();
                change.isr.retain(|id| ids.contains(id));
            }
        });
    }

    /// Plans a change to the partition at index `at`: `edit` describes it, and it is added to the
    /// plan as a metadata record unless the plan is full. Either way, this balancer run leaves the
    /// partition alone afterwards.
    pub(super) fn plan_change(&mut self, at: usize, edit: impl FnOnce(&mut PartitionChange<'_>)) {
        let Partition {
            topic,
            index,
            state,
            ..
        } = &self.partitions[at];
        let cluster = self.facts.cluster;

        if self.plan.records.len() < RECORDS_MAX {
            let mut change = PartitionChange::new(
                cluster,
                cluster.rules(topic),
                state,
                Candidates::new(cluster.image),
            );
            edit(&mut change);
            self.plan
                .records
                .extend(change.build(topic.id, *index).map(MetadataRecord::from));
        }
        self.partitions[at].is_free = false;
    }
}

/// Builds the balancer's view of each registered broker: its status, rack and disk usage. Also
/// returns the number of racks in which at least one broker is up.
fn brokers(
    PlannerInput {
        cluster: Cluster { image, .. },
        goals,
        lost,
        disks,
    }: &PlannerInput<'_>,
) -> (Vec<Broker>, usize) {
    let staying = || {
        image
            .brokers()
            .filter(|broker| !goals.removed.contains(&broker.id))
    };
    // If half of the brokers are down at once, the outage is probably temporary.
    let heals = goals.is_automatic
        && staying().filter(|broker| broker.fenced).count() * 2 < staying().count();
    let names = image
        .brokers()
        .map(|broker| broker.rack.as_ref())
        .collect::<Option<Vec<_>>>()
        .unwrap_or_default();

    let unreachable = goals::unreachable_brokers(image);
    let has_stuck_tiered =
        |disk: &Disk| disk.stuck.iter().any(|(topic, _)| image.is_tiered(*topic));
    let brokers = Vec::from_iter(image.brokers().map(|broker| {
        Broker {
            id: broker.id,
            standing: match broker.is_active() {
                _ if goals.removed.contains(&broker.id) => BrokerStatus::Leaving,
                false if heals && lost.contains(&broker.id) => BrokerStatus::Lost,
                false => BrokerStatus::Down,
                true if unreachable.contains(&broker.id) => BrokerStatus::Unreachable,
                true if placement::is_cordoned(broker) => BrokerStatus::Cordoned,
                true => BrokerStatus::Up,
            },
            rack: names
                .iter()
                .position(|name| Some(*name) == broker.rack.as_ref())
                .unwrap_or(0),
            incoming_tiered: disks
                .get(&broker.id)
                .is_some_and(has_stuck_tiered)
                .then_some(0),
            used_bytes: disks.get(&broker.id).map_or(0, |disk| disk.used_bytes),
            total_bytes: disks.get(&broker.id).map_or(0, |disk| disk.total_bytes),
            ..Broker::default()
        }
    }));

    let racks = (0..brokers.len())
        .filter(|rack| {
            brokers
                .iter()
                .any(|broker| broker.is_up() && broker.rack == *rack)
        })
        .count();
    (brokers, racks)
}

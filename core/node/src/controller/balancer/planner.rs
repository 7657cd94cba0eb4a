//! The planner: a pure function from the [`PlannerInput`] to the next reassignments.
//!
//! A move changes one replica. The more urgent causes come first, and so get the brokers' turns.

use std::ops::Range;

use super::layout::{BrokerStatus, Layout, Partition, Plan, PlannerInput, RECORDS_MAX};
use super::levelling::Counts;
use super::report::Cause;
use crate::controller::partition_change::Election;
use crate::controller::{following, reassignments};
use crate::metadata::following::Following;
use crate::metadata::goals::{COPIES, is_internal};

/// The disk usage above which replicas are moved away. Their target has to stay well below it, so
/// that nothing moves back.
pub(super) const FULL_PERCENT: i64 = 80;
const ROOMY_PERCENT: i64 = 75;

/// Plans the balancer's next reassignments, the most urgent first: emptying lost and leaving
/// brokers, changing replication factors, then any automatic balancing.
pub(super) fn plan(facts: &PlannerInput<'_>) -> Plan {
    let mut layout = Layout::new(facts);
    (0..layout.partitions.len()).for_each(|at| layout.check_sync_progress(at));
    for (standing, cause) in [
        (BrokerStatus::Lost, Cause::Healing),
        (BrokerStatus::Leaving, Cause::Draining),
    ] {
        if layout
            .plan
            .brokers
            .iter()
            .any(|broker| broker.standing == standing && broker.replicas > 0)
        {
            layout
                .each_partition(|layout, at, counts| layout.evacuate(at, counts, standing, cause));
        }
    }

    let mut counts = Counts::default();
    layout
        .topics
        .clone()
        .into_iter()
        .for_each(|topic| layout.adjust_replication_factor(topic, &mut counts));

    if facts.goals.is_automatic {
        if layout.racks > 1 {
            layout.each_partition(Layout::spread_across_racks);
        }
        layout.relieve_disks();
        layout.level();
        if facts.cluster.config.auto_leader_rebalance_enable {
            (0..layout.partitions.len()).for_each(|at| layout.elect(at));
        }
    }
    layout.plan
}

impl Layout<'_> {
    /// Runs the planning step `plan` for each partition's index. The calls share one `Counts`, a
    /// cache of how many replicas of a topic each broker has.
    fn each_partition(&mut self, mut plan: impl FnMut(&mut Self, usize, &mut Counts)) {
        let mut counts = Counts::default();
        (0..self.partitions.len()).for_each(|at| plan(self, at, &mut counts));
    }

    /// Diagnoses why the partition at index `at` has replicas out of sync, for the balancer's
    /// report. If its reassignment waits for a broker that must itself be emptied, the reassignment
    /// is cancelled instead.
    fn check_sync_progress(&mut self, at: usize) {
        let Partition { state, is_free, .. } = self.partitions[at];
        if is_free && state.isr.len() == state.replicas.len() {
            return;
        } else if state.leader < 0 {
            return self.record_cause(Cause::Offline, at);
        }

        let image = self.facts.cluster.image;
        let is_awaited = |id| {
            !state.isr.contains(id)
                && (state.adding_replicas.is_empty() || state.adding_replicas.contains(id))
        };
        let awaited = || {
            self.replicas(at)
                .iter()
                .map(|index| &self.plan.brokers[*index])
                .filter(|broker| is_awaited(&broker.id))
        };
        let running = || {
            awaited().filter_map(|broker| {
                image
                    .broker(broker.id)
                    .filter(|registration| registration.is_active())
            })
        };

        if !is_free
            && awaited().any(|broker| broker.needs_evacuation())
            && state
                .isr
                .iter()
                .any(|replica| !state.adding_replicas.contains(replica))
        {
            self.plan_change(at, |change| _ = reassignments::cancel(change, state));
        } else if running().any(|broker| {
            state
                .directory(broker.id)
                .is_some_and(|directory| !broker.has_online_directory(directory))
        }) {
            self.record_cause(Cause::FailedDirectory, at);
        } else if !is_free && running().any(|broker| self.is_stuck(at, broker.id)) {
            self.plan.under_way += 1;
            self.record_cause(Cause::Stuck, at);
        } else if running().next().is_some() {
            self.plan.under_way += usize::from(!is_free);
            self.record_cause(
                if is_free {
                    Cause::CatchingUp
                } else {
                    Cause::Copying
                },
                at,
            );
        }
    }

    /// Plans to move a replica off a broker whose status is `standing`, which is either lost or
    /// leaving. `at` is the partition's index. The replica is dropped instead if the replication
    /// factor is to shrink.
    fn evacuate(&mut self, at: usize, counts: &mut Counts, standing: BrokerStatus, cause: Cause) {
        let Some(&from) = self
            .replicas(at)
            .iter()
            .find(|broker| self.plan.brokers[**broker].standing == standing)
        else {
            return;
        };

        let Partition {
            topic,
            state,
            is_free,
            ..
        } = &self.partitions[at];
        let PlannerInput { cluster, goals, .. } = self.facts;
        let factor = self.replicas(at).len();
        let staying = self
            .plan
            .brokers
            .iter()
            .filter(|broker| broker.standing != BrokerStatus::Leaving)
            .count();

        // A topic shrinks with its cluster, as it has grown with it.
        let is_given_up = standing == BrokerStatus::Leaving
            && !state.isr.contains(&self.plan.brokers[from].id)
            && self.candidate_brokers(at).next().is_none();
        let shrinks = (factor > staying.max(1) || is_given_up)
            && (Following::of(cluster.image, topic.id).factor
                || goals.is_automatic && is_internal(cluster.image, &topic.name))
            && staying.min(factor - 1) >= cluster.named_min_isr(topic);

        if state.leader < 0 {
            self.record_cause(Cause::LastReplica, at);
        } else if shrinks
            || goals
                .factors
                .iter()
                .any(|goal| goal.0 == topic.id && goal.1 < factor)
        {
            self.drop_replica(cause, at, from);
        } else if *is_free || factor > staying {
            self.add_replica(cause, at, Some(from), counts);
        }
    }

    /// Plans which replicas to add or drop so that one topic's `partitions` reach the requested
    /// replication factor. A topic that follows the cluster gains replicas without a request, and
    /// gets the minimum that suits them.
    fn adjust_replication_factor(&mut self, partitions: Range<usize>, counts: &mut Counts) {
        let topic = self.partitions[partitions.start].topic;
        let PlannerInput { cluster, goals, .. } = self.facts;
        let following = following::of(cluster.image, cluster.config, goals, topic);
        if following.minimum && self.plan.settings.len() < RECORDS_MAX {
            let records = following::minimum_records(cluster.image, cluster.config, topic);
            self.plan.settings.extend(records);
        }

        let ordered = goals
            .factors
            .iter()
            .find(|goal| goal.0 == topic.id)
            .copied();
        let (least, most) = match ordered {
            Some((_, factor)) => (factor, factor),
            None if following.factor => (
                self.plan
                    .brokers
                    .iter()
                    .filter(|broker| broker.is_up())
                    .take(COPIES)
                    .count(),
                usize::MAX,
            ),
            None if self.replicas(partitions.start).len() == 1 && self.plan.brokers.len() > 1 => {
                return self
                    .plan
                    .record_cause(Cause::OneReplica, || topic.name.to_string());
            }
            None => return,
        };

        let is_open = |partition: &Partition<'_>| {
            partition.state.is_reassigning() || partition.state.replicas.len() != least
        };
        if ordered.is_some() && self.partitions[partitions.clone()].iter().any(is_open) {
            self.plan.factors.extend(ordered);
        }

        for at in partitions {
            if self.replicas(at).len() < least && self.partitions[at].is_free {
                self.add_replica(Cause::Replicating, at, None, counts);
            } else if self.replicas(at).len() > most {
                let counts = counts.topic_replica_counts(self, at);
                let isr = &self.partitions[at].state.isr;
                let brokers = &self.plan.brokers;
                let spare = |broker: &usize| {
                    (
                        !isr.contains(&brokers[*broker].id),
                        self.shares_rack(at, *broker, None),
                        counts[*broker],
                        brokers[*broker].replicas,
                    )
                };
                if let Some(from) = self.replicas(at).iter().copied().max_by_key(spare) {
                    self.drop_replica(Cause::Replicating, at, from);
                }
            }
        }
    }

    /// Plans a move for the partition at index `at` if two of its replicas share a rack. One of
    /// them goes to a rack in which the partition has no replica.
    fn spread_across_racks(&mut self, at: usize, counts: &mut Counts) {
        let brokers = &self.plan.brokers;
        let crowded = self
            .replicas(at)
            .iter()
            .filter(|broker| brokers[**broker].is_up() && self.shares_rack(at, **broker, None));
        if let Some(&from) = crowded.max_by_key(|broker| brokers[**broker].replicas)
            && self.partitions[at].is_free
            && self.rack_count(at) < self.racks
            && let Ok(to) = self.destination(at, Some(from), counts)
            && !self.shares_rack(at, to, None)
        {
            self.shift(Cause::Racks, at, Some(from), Some(to));
        }
    }

    /// Counts the distinct racks that will hold the partition at index `at`, once its replica moves
    /// have finished.
    fn rack_count(&self, at: usize) -> usize {
        let racks = || {
            self.replicas(at)
                .iter()
                .map(|broker| self.plan.brokers[*broker].rack)
        };
        racks()
            .enumerate()
            .filter(|(before, rack)| {
                racks()
                    .take(*before)
                    .all(|earlier_rack| earlier_rack != *rack)
            })
            .count()
    }

    /// Plans replica moves from brokers whose disks are nearly full to brokers with room.
    fn relieve_disks(&mut self) {
        let PlannerInput { cluster, disks, .. } = self.facts;
        let full = self.plan.brokers.iter().map(|broker| {
            if broker.usage_percent(0) > FULL_PERCENT {
                disks.get(&broker.id).map(|disk| (broker.id, disk))
            } else {
                None
            }
        });
        let full = Vec::from_iter(full);
        full.iter()
            .flatten()
            .for_each(|(id, _)| self.plan.record_cause(Cause::FullDisk, || id.to_string()));

        if full.iter().all(Option::is_none)
            || !self
                .plan
                .brokers
                .iter()
                .any(|broker| broker.is_up() && broker.usage_percent(0) < ROOMY_PERCENT)
        {
            return;
        }

        let going = Vec::from_iter(full.iter().map(|full_disk| {
            full_disk.map_or(0, |(id, disk)| {
                disk.pending_removal_bytes(cluster.image, id)
            })
        }));
        self.each_partition(|layout, at, _| {
            let brokers = &layout.plan.brokers;
            let is_full = |broker: &&usize| {
                full[**broker].is_some()
                    && brokers[**broker].usage_percent(-going[**broker]) > FULL_PERCENT
            };
            let Some(&from) = layout.replicas(at).iter().find(is_full) else {
                return;
            };
            if !layout.partitions[at].is_free {
                return;
            }

            let bytes = layout.size(at);
            let fits = |broker: &usize| {
                brokers[*broker].total_bytes > 0
                    && brokers[*broker].usage_percent(bytes) <= ROOMY_PERCENT
                    && layout.keeps_racks(at, from, *broker)
            };

            // A replica far below the mean size would free next to nothing.
            if bytes > brokers[from].total_bytes / 100 / brokers[from].held.max(1) as i64
                && let Some(to) = layout
                    .candidate_brokers(at)
                    .filter(fits)
                    .min_by_key(|broker| brokers[*broker].usage_percent(bytes))
            {
                layout.shift(Cause::Relieving, at, Some(from), Some(to));
            }
        });
    }

    /// Plans a preferred leader election for partition `at`, if it is not moving and its preferred
    /// replica is an in-sync follower.
    fn elect(&mut self, at: usize) {
        let Partition { state, is_free, .. } = self.partitions[at];
        if is_free
            && !state.has_preferred_leader()
            && state
                .replicas
                .first()
                .is_some_and(|replica| state.isr.contains(replica))
        {
            self.plan_change(at, |change| change.election = Election::Preferred);
        }
    }

    /// Plans a new replica for the partition at index `at`, or records why no broker can take one.
    /// If `from` is given, the new replica replaces the replica on that broker.
    fn add_replica(&mut self, cause: Cause, at: usize, from: Option<usize>, counts: &mut Counts) {
        match self.destination(at, from, counts) {
            Ok(to) if self.partitions[at].is_free => self.shift(cause, at, from, Some(to)),
            Ok(_) => {}
            Err(obstacle) => self.record_cause(obstacle, at),
        }
    }

    /// Plans to drop the replica of the partition at index `at` from the broker at index `from`. A
    /// replica that is in sync is dropped only while all others are in sync.
    fn drop_replica(&mut self, cause: Cause, at: usize, from: usize) {
        let Partition { state, is_free, .. } = self.partitions[at];
        let id = self.plan.brokers[from].id;
        if is_free
            && (!state.isr.contains(&id)
                || state
                    .replicas
                    .iter()
                    .all(|replica| *replica == id || state.isr.contains(replica)))
        {
            self.shift(cause, at, Some(from), None);
        }
    }

    /// Lists the indexes of the brokers that are up and hold no replica of the partition with index
    /// `at`.
    fn candidate_brokers(&self, at: usize) -> impl Iterator<Item = usize> {
        (0..self.plan.brokers.len()).filter(move |broker| {
            self.plan.brokers[*broker].is_up() && !self.replicas(at).contains(broker)
        })
    }

    /// Chooses the broker for a new replica of the partition with index `at`, by rack, disk usage
    /// and replica counts. `from` is the broker whose replica it replaces, if any. The error says
    /// why no broker is suitable.
    fn destination(
        &self,
        at: usize,
        from: Option<usize>,
        counts: &mut Counts,
    ) -> Result<usize, Cause> {
        self.candidate_brokers(at).next().ok_or(Cause::NoBroker)?;
        let brokers = &self.plan.brokers;
        let bytes = self.size(at);
        let counts = counts.topic_replica_counts(self, at);
        let load = |broker: &usize| {
            (
                self.racks > 1 && self.shares_rack(at, *broker, from),
                brokers[*broker].usage_percent(bytes) > FULL_PERCENT,
                counts[*broker],
                brokers[*broker].replicas,
            )
        };
        self.candidate_brokers(at)
            .filter(|broker| brokers[*broker].has_room(bytes))
            .min_by_key(load)
            .ok_or(Cause::NoRoom)
    }
}

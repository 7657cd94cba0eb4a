//! The assignors of partitions: `uniform` and `range` of consumer groups, `simple` of share groups.
//!
//! Each returns one target for every member, in the order of their ids. Members are known here by
//! their places in that order.

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::{Str, Uuid};

use super::{GroupKind, ModernGroup, Source, Unit, Units};
use crate::metadata::MetadataImage;

/// Levelling one pool can unbalance another that shares members with it; this bounds the work.
const ROUNDS_MAX: usize = 16;

/// Runs the `uniform` assignor, and returns each member's partitions. It balances the group while
/// moving few partitions. With equal subscriptions, members differ by at most one partition.
pub(crate) fn uniform(group: &ModernGroup, image: &MetadataImage) -> Vec<Units> {
    let mut pools = pools(group, image);
    let mut loads = vec![0; group.members.size()];
    for pool in &pools {
        pool.count(&mut loads);
    }
    for pool in &mut pools {
        pool.fill(&mut loads);
    }

    for _ in 0..ROUNDS_MAX {
        let moves: usize = pools.iter_mut().map(|pool| pool.level(&mut loads)).sum();
        if moves == 0 {
            break;
        }
    }
    targets(group, pools)
}

/// Runs the `simple` assignor of share groups, and returns each member's partitions. Partitions are
/// spread evenly. If there are too few for every subscriber to get one, several members share a
/// partition.
pub(crate) fn simple(group: &ModernGroup, image: &MetadataImage) -> Vec<Units> {
    let mut pools = pools(group, image);
    for pool in &mut pools {
        let mut loads = vec![0; group.members.size()];
        pool.count(&mut loads);
        pool.fill(&mut loads);
        pool.level(&mut loads);
    }
    targets(group, pools)
}

/// Runs Kafka's range assignor and returns each member's partitions. A member gets consecutive
/// partitions of each topic, so that topics of equal size are co-partitioned.
pub(crate) fn range(group: &ModernGroup, image: &MetadataImage) -> Vec<Units> {
    let instances: Vec<_> = group
        .members
        .values()
        .map(|member| &member.metadata.instance_id)
        .collect();
    let mut targets = vec![Units::new(); instances.len()];

    for Topic {
        id,
        partitions,
        mut subscribers,
    } in assignable_topics(group, image)
    {
        // A static member keeps its place when it comes back under another member id.
        subscribers.sort_by_key(|member| (instances[*member].is_none(), instances[*member]));
        let mut rest = &partitions[..];
        for (served, member) in subscribers.iter().enumerate() {
            let (own, after) = rest.split_at(rest.len().div_ceil(subscribers.len() - served));
            targets[*member].extend(Source::Topic(id).units(own));
            rest = after;
        }
    }
    targets
}

/// A topic's partitions to assign, and the indices of the members that subscribe to it.
struct Topic {
    id: Uuid,
    partitions: Vec<i32>,
    subscribers: Vec<usize>,
}

/// Lists the existing topics to which the group subscribes, with the partitions to assign. For a
/// share group, only partitions whose share state is initialised are included.
fn assignable_topics(group: &ModernGroup, image: &MetadataImage) -> Vec<Topic> {
    let mut by_name: BTreeMap<&Str, Vec<usize>> = BTreeMap::new();
    for (place, member) in group.members.values().enumerate() {
        for name in group.topics_of(&member.metadata) {
            by_name.entry(name).or_default().push(place);
        }
    }

    let topics = by_name.into_iter().filter_map(|(name, mut subscribers)| {
        let topic = image.topic(name)?;
        let partitions = match group.kind {
            GroupKind::Share => {
                let initialized = group.share_partitions.initialized.get(&topic.id)?;
                initialized.partitions.iter().copied().collect()
            }
            _ => topic.partitions.keys().copied().collect(),
        };

        subscribers.dedup();
        Some(Topic {
            id: topic.id,
            partitions,
            subscribers,
        })
    });
    topics.collect()
}

/// A set of partitions that are assigned together, because their topics have the same subscribers.
struct Pool {
    /// The partitions, each with the number of readers that it still lacks.
    units: Vec<(Unit, usize)>,
    /// For each subscriber, its places in `units`.
    held: BTreeMap<usize, BTreeSet<usize>>,
}

/// Splits a group's partitions into pools for the assignor. The partitions of one pool have the
/// same subscribed members. Pools with fewer subscribers come first. Each pool starts from the
/// previous target assignment, so that few partitions move.
fn pools(group: &ModernGroup, image: &MetadataImage) -> Vec<Pool> {
    let mut by_subscribers: BTreeMap<(usize, Vec<usize>), Vec<Unit>> = BTreeMap::new();
    for topic in assignable_topics(group, image) {
        let key = (topic.subscribers.len(), topic.subscribers);
        let units = Source::Topic(topic.id).units(&topic.partitions);
        by_subscribers.entry(key).or_default().extend(units);
    }

    let mut pools = Vec::new();
    let mut places = BTreeMap::new();
    for ((count, subscribers), mut units) in by_subscribers {
        // Members give up their last units first: in this order, some of every topic.
        units.sort_by_key(|unit| unit.partition);
        for (place, unit) in units.iter().enumerate() {
            places.insert(unit.clone(), (pools.len(), place));
        }

        let readers = if group.kind == GroupKind::Share {
            count.div_ceil(units.len().max(1))
        } else {
            1
        };
        pools.push(Pool {
            units: units.into_iter().map(|unit| (unit, readers)).collect(),
            held: subscribers
                .into_iter()
                .map(|member| (member, BTreeSet::new()))
                .into_map(),
        });
    }

    for (member, member_id) in group.members.keys().enumerate() {
        let target = group.target(member_id);
        for (pool, place) in target.iter().filter_map(|unit| places.get(unit)) {
            pools[*pool].try_assign(member, *place);
        }
    }
    pools
}

impl Pool {
    /// Tries to assign the partition at index `place` to `member`, and returns whether it did. The
    /// partition must still need a consumer. The member must subscribe to it, and not hold it
    /// already.
    fn try_assign(&mut self, member: usize, place: usize) -> bool {
        let (_, lacking) = &mut self.units[place];
        let Some(held) = self.held.get_mut(&member) else {
            return false;
        };
        if *lacking == 0 || !held.insert(place) {
            return false;
        }
        *lacking -= 1;
        true
    }

    /// Adds the number of this pool's partitions that each group member is assigned to that
    /// member's total in `loads`.
    fn count(&self, loads: &mut [usize]) {
        for (member, held) in &self.held {
            loads[*member] += held.len();
        }
    }

    /// Returns the members that subscribe to this set of topics as `(load, member index)` pairs,
    /// least loaded first. `loads` gives each member's number of assigned partitions.
    fn by_load(&self, loads: &[usize]) -> BTreeSet<(usize, usize)> {
        self.held
            .keys()
            .map(|member| (loads[*member], *member))
            .into_set()
    }

    /// Assigns the partitions that still need consumers to the members with the fewest partitions,
    /// and updates `loads`.
    fn fill(&mut self, loads: &mut [usize]) {
        let mut by_load = self.by_load(loads);
        for place in 0..self.units.len() {
            let (_, lacking) = self.units[place];
            for _ in 0..lacking {
                let mut candidates = by_load.iter().map(|(_, member)| *member);
                if let Some(member) = candidates.find(|member| self.try_assign(*member, place)) {
                    adjust_load(&mut by_load, loads, member, 1);
                }
            }
        }
    }

    /// Moves partitions from the most to the least loaded group member while their loads differ by
    /// more than one. `loads` holds each member's partition count, and is updated. Returns the
    /// number of moves.
    fn level(&mut self, loads: &mut [usize]) -> usize {
        let mut by_load = self.by_load(loads);
        let mut moves = 0;
        while let (Some(&(least, to)), Some(&(most, from))) = (by_load.first(), by_load.last())
            && most > least + 1
        {
            let Some(&place) = self.held[&from]
                .iter()
                .rfind(|place| !self.held[&to].contains(place))
            else {
                // This member's excess load comes from other pools.
                by_load.pop_last();
                continue;
            };

            self.held.entry(from).or_default().remove(&place);
            self.held.entry(to).or_default().insert(place);
            adjust_load(&mut by_load, loads, from, -1);
            adjust_load(&mut by_load, loads, to, 1);
            moves += 1;
        }
        moves
    }
}

/// Adds `step` to the number of partitions assigned to `member` in `loads`. Also updates `by_load`,
/// which orders the members by that number.
fn adjust_load(
    by_load: &mut BTreeSet<(usize, usize)>,
    loads: &mut [usize],
    member: usize,
    step: isize,
) {
    by_load.remove(&(loads[member], member));
    loads[member] = loads[member].saturating_add_signed(step);
    by_load.insert((loads[member], member));
}

/// Collects each member's target assignment from `pools`. A pool holds the assigned partitions of
/// all topics that have the same subscribers.
fn targets(group: &ModernGroup, pools: Vec<Pool>) -> Vec<Units> {
    let mut targets = vec![Units::new(); group.members.size()];
    for Pool { units, held } in pools {
        for (member, places) in held {
            targets[member].extend(places.into_iter().map(|place| units[place].0.clone()));
        }
    }
    targets
}

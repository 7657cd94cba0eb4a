//! Partition assignors, run by the leader of a classic group.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::IntoTree as _;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::Str;

/// A group member's subscribed topics and owned partitions, from which the group leader computes
/// the assignment.
#[derive(Clone, Debug, Default)]
pub struct Subscription {
    /// The subscribed topics.
    pub topics: Vec<Str>,
    /// The partitions that the member owns now, for the sticky assignors.
    pub owned: Vec<TopicPartition>,
}

/// A strategy for assigning partitions to the members of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Consecutive partitions of each topic to each member.
    Range,
    /// All partitions dealt out to the members in turn.
    RoundRobin,
    /// A balanced assignment that moves as few partitions as possible.
    Sticky,
    /// As sticky; a partition changes hands in two rebalances, so that the others are never stopped
    /// (KIP-429).
    CooperativeSticky,
}

/// Each member's partitions, by member id.
pub type Assignment = BTreeMap<Str, Vec<TopicPartition>>;

impl Assignor {
    /// Returns the assignor's name in the group protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Looks up an assignor by its name in the group protocol.
    pub fn by_name(name: &str) -> Option<Self> {
        [
            Self::Range,
            Self::RoundRobin,
            Self::Sticky,
            Self::CooperativeSticky,
        ]
        .into_iter()
        .find(|assignor| assignor.name() == name)
    }

    /// Tells whether members keep their partitions during a rebalance.
    pub(crate) fn is_cooperative(self) -> bool {
        self == Self::CooperativeSticky
    }

    /// Assigns partitions to a consumer group's `members` by this strategy. `partitions` maps each
    /// topic to its partition count.
    pub fn assign(
        self,
        partitions: &BTreeMap<Str, i32>,
        members: &BTreeMap<Str, Subscription>,
    ) -> Assignment {
        let mut assignment: Assignment =
            members.keys().map(|id| (id.clone(), Vec::new())).into_map();
        match self {
            Self::Range => range(partitions, members, &mut assignment),
            Self::RoundRobin => round_robin(partitions, members, &mut assignment),
            Self::Sticky => sticky(partitions, members, &mut assignment),
            Self::CooperativeSticky => {
                sticky(partitions, members, &mut assignment);
                withhold_moving_partitions(members, &mut assignment);
            }
        }
        assignment
    }
}

/// Gives each subscriber of a topic a contiguous range of its partitions.
fn range(
    partitions: &BTreeMap<Str, i32>,
    members: &BTreeMap<Str, Subscription>,
    assignment: &mut Assignment,
) {
    for (topic, count) in partitions {
        let wanting: Vec<&Str> = members
            .iter()
            .filter(|(_, member)| member.topics.contains(topic))
            .map(|(id, _)| id)
            .collect();
        let Ok(consumers) = i32::try_from(wanting.len()) else {
            continue;
        };
        if consumers == 0 {
            continue;
        }

        let each = count / consumers;
        let extra = count % consumers;
        for (place, id) in (0..consumers).zip(wanting) {
            let first = each * place + place.min(extra);
            let share = each + i32::from(place < extra);
            if let Some(mine) = assignment.get_mut(id) {
                mine.extend(
                    (first..first + share)
                        .map(|partition| TopicPartition::new(topic.clone(), partition)),
                );
            }
        }
    }
}

/// Assigns each partition to the next member in turn that subscribes to its topic. `partitions`
/// gives each topic's partition count.
fn round_robin(
    partitions: &BTreeMap<Str, i32>,
    members: &BTreeMap<Str, Subscription>,
    assignment: &mut Assignment,
) {
    let ids: Vec<&Str> = members.keys().collect();
    let mut turn = 0_usize;
    for (topic, count) in partitions {
        if !members.values().any(|member| member.topics.contains(topic)) {
            continue;
        }

        for partition in 0..*count {
            for _ in 0..ids.len() {
                let id = ids[turn % ids.len()];
                turn += 1;
                if members
                    .get(id)
                    .is_some_and(|member| member.topics.contains(topic))
                {
                    if let Some(mine) = assignment.get_mut(id) {
                        mine.push(TopicPartition {
                            topic: topic.clone(),
                            partition,
                        });
                    }
                    break;
                }
            }
        }
    }
}

/// Computes a sticky assignment: members keep the partitions that they own, and the rest go to the
/// least loaded members. It then evens out the load, moving a partition whenever its owner has at
/// least two partitions more than another subscriber of its topic.
fn sticky(
    partitions: &BTreeMap<Str, i32>,
    members: &BTreeMap<Str, Subscription>,
    assignment: &mut Assignment,
) {
    let mut free: BTreeSet<TopicPartition> = partitions
        .iter()
        .flat_map(|(topic, count)| {
            (0..*count).map(|partition| TopicPartition::new(topic.clone(), partition))
        })
        .into_set();
    for (id, member) in members {
        for owned in &member.owned {
            if member.topics.contains(&owned.topic)
                && free.remove(owned)
                && let Some(mine) = assignment.get_mut(id)
            {
                mine.push(owned.clone());
            }
        }
    }

    for partition in free {
        let least = members
            .iter()
            .filter(|(_, member)| member.topics.contains(&partition.topic))
            .map(|(id, _)| id)
            .min_by_key(|id| (assignment.get(*id).map_or(0, Vec::len), (*id).clone()));
        if let Some(mine) = least.and_then(|id| assignment.get_mut(id)) {
            mine.push(partition);
        }
    }

    while let Some((from, to, at)) = find_balancing_move(members, assignment) {
        let moved = assignment.get_mut(&from).map(|mine| mine.remove(at));
        if let (Some(partition), Some(mine)) = (moved, assignment.get_mut(&to)) {
            mine.push(partition);
        }
    }

    for mine in assignment.values_mut() {
        mine.sort_unstable();
    }
}

/// Finds a move that evens out the assignment: the giving member, the receiving member, and the
/// partition's index in the giver's list.
fn find_balancing_move(
    members: &BTreeMap<Str, Subscription>,
    assignment: &Assignment,
) -> Option<(Str, Str, usize)> {
    for (from, mine) in assignment {
        for (at, TopicPartition { topic, .. }) in mine.iter().enumerate().rev() {
            let poorer = assignment.iter().filter(|(id, theirs)| {
                theirs.len() + 1 < mine.len()
                    && members
                        .get(*id)
                        .is_some_and(|member| member.topics.contains(topic))
            });
            if let Some((to, _)) = poorer.min_by_key(|(id, theirs)| (theirs.len(), (*id).clone())) {
                return Some((from.clone(), to.clone(), at));
            }
        }
    }
    None
}

/// Removes from `assignment` each partition that another member still owns, as cooperative
/// rebalancing requires. The old owner revokes it, and a second rebalance assigns it.
fn withhold_moving_partitions(members: &BTreeMap<Str, Subscription>, assignment: &mut Assignment) {
    let owner: BTreeMap<&TopicPartition, &Str> = members
        .iter()
        .flat_map(|(id, member)| member.owned.iter().map(move |owned| (owned, id)))
        .into_map();
    for (id, mine) in assignment.iter_mut() {
        mine.retain(|partition| owner.get(partition).is_none_or(|owner| *owner == id));
    }
}

//! Throttles of moving replicas (KIP-73): sources, destinations, and the rate-limiting settings.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::Str;

use super::plan::Assignment;
use super::reassignments::Ongoing;

/// The brokers' throttle keys, which are unset once the replicas have moved.
pub(crate) const OF_BROKERS: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    DIRECTORIES,
];
/// The key of the throttle for moves between a broker's directories.
pub(crate) const DIRECTORIES: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The topics' throttle keys.
pub(crate) const OF_TOPICS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Settings to alter. A key without a value is unset.
pub(crate) type Settings = Vec<(Str, Option<Str>)>;

/// The brokers that a partition's replicas are copied from and to.
#[derive(Clone, Debug, Default)]
struct Move {
    sources: BTreeSet<i32>,
    destinations: BTreeSet<i32>,
}

/// The source and destination brokers of each partition being reassigned, from which the
/// replication throttles are derived.
#[derive(Clone, Debug, Default)]
pub(crate) struct Moves(BTreeMap<TopicPartition, Move>);

impl Moves {
    /// Computes the source and destination brokers of each partition that is being reassigned, or
    /// that `plan` will reassign. `current` holds the partitions' present replicas.
    pub(crate) fn new(
        ongoing: &BTreeMap<TopicPartition, Ongoing>,
        plan: &Assignment,
        current: &Assignment,
    ) -> Self {
        let mut moves = BTreeMap::new();
        for (place, ongoing) in ongoing {
            let destinations: BTreeSet<i32> = ongoing.adding.iter().copied().into_set();
            let sources = ongoing
                .replicas
                .iter()
                .copied()
                .filter(|id| !destinations.contains(id))
                .into_set();
            moves.insert(
                place.clone(),
                Move {
                    sources,
                    destinations,
                },
            );
        }

        for (place, replicas) in plan {
            let sources = match moves.get(place) {
                Some(Move { sources, .. }) => sources.clone(),
                None => current.get(place).into_iter().flatten().copied().into_set(),
            };
            let destinations = replicas
                .iter()
                .copied()
                .filter(|id| !sources.contains(id))
                .into_set();
            moves.insert(
                place.clone(),
                Move {
                    sources,
                    destinations,
                },
            );
        }
        Self(moves)
    }

    /// Builds each topic's throttled-replica settings for these moves. Source replicas are
    /// throttled as leaders, and destination replicas as followers.
    pub(crate) fn of_topics(&self) -> BTreeMap<Str, Settings> {
        let mut topics: BTreeMap<Str, [BTreeSet<String>; 2]> = BTreeMap::new();
        for (TopicPartition { topic, partition }, moving) in &self.0 {
            let [leaders, followers] = topics.entry(topic.clone()).or_default();
            leaders.extend(moving.sources.iter().map(|id| format!("{partition}:{id}")));
            followers.extend(
                moving
                    .destinations
                    .iter()
                    .map(|id| format!("{partition}:{id}")),
            );
        }

        let settings = |replicas: [BTreeSet<String>; 2]| {
            let lists = replicas.map(|replicas| replicas.into_iter().collect::<Vec<_>>().join(","));
            OF_TOPICS
                .into_iter()
                .zip(lists)
                .map(|(key, list)| (key.into(), Some(list.into())))
                .collect()
        };
        topics
            .into_iter()
            .map(|(topic, replicas)| (topic, settings(replicas)))
            .into_map()
    }

    /// Returns all source and destination brokers.
    pub(crate) fn brokers(&self) -> BTreeSet<i32> {
        self.0
            .values()
            .flat_map(|moving| moving.sources.iter().chain(&moving.destinations))
            .copied()
            .into_set()
    }
}

/// Builds the configuration changes that set each of the replication throttle `keys` to `value`, or
/// remove them if it is `None`.
pub(crate) fn settings(keys: &[&'static str], value: Option<i64>) -> Settings {
    let value = value.map(|value| Str::from(value.to_string()));
    keys.iter()
        .map(|key| (Str::from(*key), value.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_and_destinations_are_throttled() {
        let place = |partition| TopicPartition::new(Str::from("t"), partition);
        let ongoing = Ongoing {
            replicas: vec![1, 2, 3],
            adding: vec![3],
            removing: vec![1],
        };
        let ongoing = BTreeMap::from([(place(0), ongoing)]);
        let plan = Assignment::from([(place(0), vec![4, 2]), (place(1), vec![5, 1])]);
        let current = Assignment::from([(place(0), vec![1, 2]), (place(1), vec![1])]);
        let moves = Moves::new(&ongoing, &plan, &current);
        let settings = moves.of_topics().remove("t").unwrap();
        let lists: Vec<_> = settings
            .iter()
            .map(|(_, list)| list.as_deref().unwrap())
            .collect();
        assert_eq!(lists, ["0:1,0:2,1:1", "0:4,1:5"]);
        assert_eq!(moves.brokers(), BTreeSet::from([1, 2, 4, 5]));
    }
}

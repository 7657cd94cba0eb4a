//! Goals about the size of the cluster, and the places of its replicas.

use std::str::FromStr;

use ottla_node::metadata::goals::Goals;

use super::Sight;
use crate::scaling::replicas_on;
use crate::view;

pub(crate) const VERBS: [&str; 5] = ["brokers", "moved", "drained", "removed", "isr-below"];

/// A lesson goal about the number of brokers or the placement of replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScalingGoal {
    /// `brokers COUNT`: COUNT brokers are serving.
    Brokers(usize),
    /// `moved TOPIC BROKER`: a reassignment has brought a replica there.
    Moved(String, i32),
    /// `drained BROKER`: it serves or the balancer has removed it, and it holds no replica.
    Drained(i32),
    /// `removed BROKER`: it is drained, down and unregistered.
    Removed(i32),
    /// `isr-below TOPIC COUNT`: a partition has fewer replicas in sync.
    IsrBelow(String, usize),
}

impl FromStr for ScalingGoal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let goal = match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["brokers", count] => count.parse().map(Self::Brokers),
            ["moved", topic, id] => id.parse().map(|id| Self::Moved(topic.to_owned(), id)),
            ["drained", id] => id.parse().map(Self::Drained),
            ["removed", id] => id.parse().map(Self::Removed),
            ["isr-below", topic, count] => count
                .parse()
                .map(|count| Self::IsrBelow(topic.to_owned(), count)),
            _ => return Err(format!("{text}: wrong number of words")),
        };
        goal.map_err(|_| format!("{text}: a number is missing"))
    }
}

impl ScalingGoal {
    /// Tells whether the simulated cluster now meets this lesson goal.
    pub(crate) fn holds(&self, sight: &Sight<'_>) -> bool {
        let Some(image) = view::newest(sight.world).map(|newest| &newest.image) else {
            return false;
        };
        let mut serving = image.brokers().filter(|broker| !broker.fenced);
        match self {
            Self::Brokers(count) => serving.count() == *count,
            Self::Moved(topic, broker) => sight.scaling.has_moved_to(topic, *broker),
            Self::Drained(id) => {
                (serving.any(|broker| broker.id == *id)
                    || Goals::stored(image).has_left(image, *id))
                    && replicas_on(image, *id) == 0
            }
            Self::Removed(id) => sight.scaling.is_gone(sight.world, *id),
            Self::IsrBelow(topic, count) => sight.topic(topic).is_some_and(|topic| {
                topic
                    .partitions
                    .iter()
                    .any(|partition| partition.isr.len() < *count)
            }),
        }
    }
}

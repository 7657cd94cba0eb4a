//! [`Cause`]: the way in which a goal has to come true, as in `log-start logs 3 by retention`.

use std::str::FromStr;

use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_node::trace::TraceEvent;
use ottla_protocol::{ApiKey, Str};

use super::{Goal, Sight};
use crate::Machines;
use crate::program::is_container;
use crate::removals::Removal;

/// A condition on how the learner must reach a lesson's goal for a topic or group. For example, a
/// goal that ends in `by retention` counts only if retention was the last to remove records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// `compaction`, `retention`, `delete-records`: the last to remove records.
    Removal(Removal),
    /// `crash`: a member was killed.
    Crash,
    /// `processing`: a member has printed a record that is not committed.
    Processing,
    /// `work=MS`: the last offset was moved by a member that spends at least MS on a record.
    /// `reading` is `work=0`.
    Work(i64),
    /// `election`: a client has requested a leader election.
    Election,
    /// `idempotence`: the batches that were sent again had a producer id.
    Idempotence,
    /// `acks=N`: a record was acknowledged with this setting.
    Acks(i16),
    /// `group=G`: only the consumers of that group count.
    Group(String),
    /// `second-listener`: the leader still advertises the name of its container.
    SecondListener,
}

impl FromStr for Cause {
    type Err = ();

    fn from_str(word: &str) -> Result<Self, ()> {
        Ok(match word.split_once('=').unwrap_or((word, "")) {
            ("compaction", "") => Self::Removal(Removal::Compaction),
            ("retention", "") => Self::Removal(Removal::Retention),
            ("delete-records", "") => Self::Removal(Removal::DeleteRecords),
            ("crash", "") => Self::Crash,
            ("processing", "") => Self::Processing,
            ("reading", "") => Self::Work(0),
            ("work", ms) => Self::Work(ms.parse().map_err(drop)?),
            ("election", "") => Self::Election,
            ("idempotence", "") => Self::Idempotence,
            ("acks", "all") => Self::Acks(-1),
            ("acks", acks) => Self::Acks(acks.parse().map_err(drop)?),
            ("group", group) if !group.is_empty() => Self::Group(group.to_owned()),
            ("second-listener", "") => Self::SecondListener,
            _ => return Err(()),
        })
    }
}

impl Cause {
    /// Parses a lesson goal of the form `GOAL by CAUSE`, such as `log-start logs 3 by retention`.
    /// Returns the goal, the topic or group that it names, and the cause.
    pub(crate) fn split(text: &str) -> Result<(Goal, &str, Self), String> {
        let (goal, cause) = text
            .rsplit_once(" by ")
            .ok_or_else(|| format!("{text}: by what?"))?;
        let cause = cause
            .parse()
            .map_err(|()| format!("{text}: there is no cause `{cause}`"))?;
        Ok((
            Goal::parse_without_cause(goal)?,
            goal.split_whitespace().nth(1).unwrap_or_default(),
            cause,
        ))
    }

    /// Tells whether the group that has to read a record first has committed a later offset.
    pub(crate) fn has_passed(&self, goal: &Goal, sight: &Sight<'_>) -> bool {
        let (Self::Group(id), Goal::FirstRead { topic, offset }) = (self, goal) else {
            return false;
        };
        let groups = sight.groups.iter().filter(|group| group.id == *id);
        let mut commits = groups.flat_map(|group| &group.offsets);
        commits.any(|commit| commit.topic == *topic && commit.committed > *offset)
    }

    /// Tells whether a lesson's `goal` was reached in the required way: the goal holds, and this
    /// cause, such as a crash, has occurred. `name` is the goal's topic or group, and `sight` is
    /// the cluster's current state.
    pub(crate) fn has_led_to(&self, goal: &Goal, name: &str, sight: &Sight<'_>) -> bool {
        let Sight {
            causes, receipts, ..
        } = sight;
        let is_cause = match self {
            Self::Removal(removal) => causes.removals.get(name) == Some(removal),
            Self::Crash => causes.crashed.contains(name),
            Self::Processing => sight.printed_by(name).any(|(topic, partition, offset)| {
                let mut offsets = sight
                    .groups
                    .iter()
                    .filter(|group| group.id == name)
                    .flat_map(|group| &group.offsets);
                !offsets.any(|at| {
                    at.topic == topic && at.partition == partition && at.committed > offset
                })
            }),
            Self::Work(ms) => causes
                .work_ms
                .get(name)
                .is_some_and(|work_ms| *work_ms >= Some(*ms)),
            Self::Election => causes.has_elected,
            Self::Idempotence => receipts.is_resent_idempotently(name),
            Self::Acks(acks) => receipts.of_topic(name).any(|receipt| {
                receipt.acks == *acks
                    && !matches!(goal, Goal::Accepted { isr, .. } if *isr != receipt.isr)
            }),
            Self::Group(group) => {
                let readings = sight
                    .readings
                    .iter()
                    .copied()
                    .filter(|reading| *reading.group == **group)
                    .collect();
                return goal.holds(&Sight { readings, ..*sight });
            }
            Self::SecondListener => {
                let partitions = sight
                    .topics
                    .iter()
                    .filter(|topic| topic.name == name)
                    .flat_map(|topic| &topic.partitions);
                let leaders: Vec<i32> = partitions.map(|partition| partition.leader).collect();
                let hosts = sight.world.hosts().filter(|(id, _)| leaders.contains(id));
                hosts
                    .flat_map(|(_, host)| &host.config.advertised_listeners)
                    .any(|listener| is_container(&listener.host))
            }
        };
        is_cause && goal.holds(sight)
    }
}

/// The past events, such as member crashes and record removals, that show how a playground lesson's
/// goal was reached. They are kept because the cluster's current state does not reveal them.
#[derive(Clone, Debug, Default)]
pub struct Causes {
    /// Each topic's last removal.
    removals: SmallMap<String, Removal>,
    /// The groups of which a member was killed.
    crashed: SmallSet<String>,
    /// By group, topic and partition.
    committed: SmallMap<(Str, Str, i32), i64>,
    /// For each group, the time for a record of the member that moved an offset last. `None` after
    /// a reset.
    work_ms: SmallMap<String, Option<i64>>,
    has_elected: bool,
}

impl Causes {
    /// Collects evidence for checking a lesson's goals from a trace event of the broker `host`.
    /// Remembers record removals, leader election requests and offset commits.
    pub fn hear(&mut self, world: &Machines, host: i32, event: &TraceEvent) {
        if let Some((removal, topic, _)) = Removal::of(world, host, event) {
            self.removals.insert(topic.to_owned(), removal);
        }

        match event {
            TraceEvent::RequestReceived {
                api: ApiKey::ElectLeaders,
                ..
            } => self.has_elected = true,
            TraceEvent::OffsetCommitted {
                group,
                partition,
                offset,
            } => {
                let place = (group.clone(), partition.topic.clone(), partition.partition);
                if self.committed.insert(place, *offset) != Some(*offset) {
                    let members = world
                        .programs()
                        .filter(|(_, program)| program.group().as_ref() == Some(group));
                    let work_ms = members
                        .map(|(_, program)| program.pace.map_or(0, |pace| pace.work_ms))
                        .min();
                    self.work_ms.insert(group.to_string(), work_ms);
                }
            }
            _ => {}
        }
    }

    /// Records that a member of this consumer group was killed.
    pub fn crash(&mut self, group: String) {
        self.crashed.insert(group);
    }
}

//! Reassignment plans: the target replicas of partitions, and their log directories.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::Str;
use serde_json::{Value, json};

use crate::decode_json::{self, array, check_version, field, number, object, text};
use crate::failure::Refusal;

/// The entry of `log_dirs` that allows any directory.
const ANY: &str = "any";

/// A replica: its broker, its topic and its partition.
pub(crate) type Replica = (i32, Str, i32);
/// The replicas' broker ids for each partition.
pub(crate) type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

/// The contents of a reassignment JSON file: each partition's target replicas, in the file's order,
/// and their target log directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    pub partitions: Vec<(TopicPartition, Vec<i32>)>,
    /// The target directories, without those that are `any`.
    pub directories: BTreeMap<Replica, Str>,
}

impl Plan {
    /// Parses a reassignment plan from a file's path and JSON text. It does not check for an empty
    /// plan or for duplicates.
    pub(crate) fn parse(path: &str, json: &str) -> Result<Self, Refusal> {
        let plan = decode_json::plan(path, json)?;
        check_version(&plan)?;
        let mut read = Self::default();
        for item in array_field(&plan, "partitions")? {
            let place = TopicPartition::new(
                text(field(item, "topic")?)?,
                number(field(item, "partition")?, "Integer")?,
            );
            let replicas = array(field(item, "replicas")?)?;
            let replicas = replicas
                .iter()
                .map(|item| number(item, "Integer"))
                .collect::<Result<Vec<i32>, _>>()?;

            if let Some(directories) = object(item)?.get("log_dirs") {
                let directories = array(directories)?
                    .iter()
                    .map(text)
                    .collect::<Result<Vec<Str>, _>>()?;
                if directories.len() != replicas.len() {
                    let names: Vec<&str> = directories.iter().map(|name| &**name).collect();
                    return Err(command_failed_error(format!(
                        "Size of replicas list {replicas:?} is different from size of log dirs list [{}] for partition {}",
                        names.join(", "),
                        named(&place)
                    )));
                }

                let wanted = replicas
                    .iter()
                    .zip(directories)
                    .filter(|(_, directory)| **directory != *ANY);
                let wanted = wanted.map(|(broker, directory)| {
                    ((*broker, place.topic.clone(), place.partition), directory)
                });
                read.directories.extend(wanted);
            }
            read.partitions.push((place, replicas));
        }
        Ok(read)
    }

    /// Returns the plan if it is valid: not empty, and without duplicate partitions or replicas.
    pub(crate) fn checked(self) -> Result<Self, Refusal> {
        if self.partitions.is_empty() {
            return Err(command_failed_error(
                "Partition reassignment list cannot be empty".to_owned(),
            ));
        }

        if self
            .partitions
            .iter()
            .any(|(_, replicas)| replicas.is_empty())
        {
            return Err(command_failed_error(
                "Partition replica list cannot be empty".to_owned(),
            ));
        }

        let places: Vec<String> = self
            .partitions
            .iter()
            .map(|(place, _)| named(place))
            .collect();
        let twice = duplicates(&places);
        if !twice.is_empty() {
            let twice = twice.join(",");
            return Err(command_failed_error(format!(
                "Partition reassignment contains duplicate topic partitions: {twice}"
            )));
        }

        let entries = self.partitions.iter().filter_map(|(place, replicas)| {
            let twice: Vec<String> = duplicates(replicas)
                .iter()
                .map(ToString::to_string)
                .collect();
            let sentence = format!(
                "{} contains multiple entries for {}",
                named(place),
                twice.join(",")
            );
            (!twice.is_empty()).then_some(sentence)
        });
        let entries: Vec<String> = entries.collect();
        if !entries.is_empty() {
            let entries = entries.join(". ");
            return Err(command_failed_error(format!(
                "Partition replica lists may not contain duplicate entries: {entries}"
            )));
        }
        Ok(self)
    }

    /// Returns the plan's topics, sorted and without duplicates.
    pub(crate) fn topics(&self) -> Vec<Str> {
        let mut topics: Vec<Str> = self
            .partitions
            .iter()
            .map(|(TopicPartition { topic, .. }, _)| topic.clone())
            .collect();
        topics.sort_unstable();
        topics.dedup();
        topics
    }

    /// Returns the replicas by partition. A later entry for a partition replaces an earlier one.
    pub(crate) fn assignment(&self) -> Assignment {
        self.partitions.iter().cloned().into_map()
    }
}

/// Wraps a message in an `AdminCommandFailedException`.
fn command_failed_error(sentence: String) -> Refusal {
    Refusal::new("AdminCommandFailedException", sentence)
}

/// Returns the array field `name` of a reassignment's JSON; empty if the field is missing. Fails if
/// the field is miscapitalised, such as `Partitions`. Kafka's tool silently ignores such a field,
/// and so verifies nothing.
fn array_field<'j>(plan: &'j Value, name: &str) -> Result<&'j [Value], Refusal> {
    if let (None, Value::Object(members)) = (plan.get(name), plan)
        && let Some((key, _)) = members
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
    {
        return Err(command_failed_error(format!(
            "Unknown field {key}; is {name} meant?"
        )));
    }
    object(plan)?.get(name).map_or(Ok(&[]), array)
}

/// Returns the items that occur more than once.
fn duplicates<T: Clone + PartialEq>(items: &[T]) -> Vec<T> {
    let mut twice: Vec<T> = Vec::new();
    for (at, item) in items.iter().enumerate() {
        if items.iter().take(at).any(|before| before == item) && !twice.contains(item) {
            twice.push(item.clone());
        }
    }
    twice
}

/// Parses the `--topics-to-move-json-file` of `--generate`.
pub(crate) fn topics_to_move(path: &str, json: &str) -> Result<Vec<Str>, Refusal> {
    let plan = decode_json::plan(path, json)?;
    check_version(&plan)?;
    let topics = array_field(&plan, "topics")?.iter();
    let topics = topics
        .map(|item| text(field(item, "topic")?))
        .collect::<Result<Vec<Str>, _>>()?;
    let twice: Vec<String> = duplicates(&topics)
        .iter()
        .map(ToString::to_string)
        .collect();
    if twice.is_empty() {
        Ok(topics)
    } else {
        Err(command_failed_error(format!(
            "List of topics to reassign contains duplicate entries: [{}]",
            twice.join(", ")
        )))
    }
}

/// Formats a partition as `topic-partition`.
pub(crate) fn named(TopicPartition { topic, partition }: &TopicPartition) -> String {
    format!("{topic}-{partition}")
}

/// Formats a replica as `topic-partition-broker`.
pub(crate) fn named_replica((broker, topic, partition): &Replica) -> String {
    format!("{topic}-{partition}-{broker}")
}

/// Formats an assignment as the JSON of a plan file.
pub(crate) fn json(assignment: &Assignment, directories: &BTreeMap<Replica, Str>) -> String {
    let partitions: Vec<String> = assignment
        .iter()
        .map(|(TopicPartition { topic, partition }, replicas)| {
            let directory = |broker: &i32| {
                let place = (*broker, topic.clone(), *partition);
                json!(directories.get(&place).map_or(ANY, |directory| directory)).to_string()
            };
            let directories: Vec<String> = replicas.iter().map(directory).collect();
            format!(
                "{{\"topic\":{},\"partition\":{partition},\"replicas\":[{}],\"log_dirs\":[{}]}}",
                json!(topic),
                ids(replicas),
                directories.join(",")
            )
        })
        .collect();
    format!(
        "{{\"version\":1,\"partitions\":[{}]}}",
        partitions.join(",")
    )
}

/// Joins ids with commas.
pub(crate) fn ids<'i>(ids: impl IntoIterator<Item = &'i i32>) -> String {
    ids.into_iter()
        .map(i32::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(json: &str) -> String {
        Plan::parse("f", json)
            .and_then(Plan::checked)
            .unwrap_err()
            .message
    }

    #[test]
    fn a_plan_is_read_and_written() {
        let text = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,1],"log_dirs":["/d","any"]}]}"#;
        let plan = Plan::parse("f", text).and_then(Plan::checked).unwrap();
        assert_eq!(
            plan.directories.keys().collect::<Vec<_>>(),
            [&(2, Str::from("t"), 0)]
        );
        assert_eq!(json(&plan.assignment(), &plan.directories), text);
    }

    #[test]
    fn plans_that_make_no_sense_are_refused() {
        let of = |partitions: &str| format!("{{\"partitions\":[{partitions}]}}");
        let one = r#"{"topic":"t","partition":0,"replicas":[1]}"#;
        assert_eq!(refused("{}"), "Partition reassignment list cannot be empty");
        assert_eq!(
            refused(&of(&format!("{one},{one}"))),
            "Partition reassignment contains duplicate topic partitions: t-0"
        );
        assert_eq!(
            refused(&of(&one.replace("[1]", "[1,1]"))),
            "Partition replica lists may not contain duplicate entries: t-0 contains multiple entries for 1"
        );
        assert_eq!(
            refused(&of(&one.replace("[1]", "[]"))),
            "Partition replica list cannot be empty"
        );

        assert_eq!(
            refused(&of(
                r#"{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any"]}"#
            )),
            "Size of replicas list [1, 2] is different from size of log dirs list [any] for partition t-0"
        );
        assert_eq!(
            refused(r#"{"version":2}"#),
            "Not supported version field value 2"
        );
    }

    #[test]
    fn a_plan_in_capitals_is_not_an_empty_one() {
        let refusal = Plan::parse("f", r#"{"VERSION":1,"PARTITIONS":[]}"#).unwrap_err();
        assert_eq!(
            refusal.message,
            "Unknown field PARTITIONS; is partitions meant?"
        );
    }
}

//! `kafka-consumer-groups --delete-offsets`.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_base::tree::IntoTree as _;
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::{MetadataResponse, OffsetDeleteResponse};
use ottla_protocol::{ErrorCode, Str};

use super::NextAction;
use super::scope::Scope;
use crate::ToolCx;
use crate::admin::Admin;
use crate::failure::{Refusal, refusal};
use crate::partitions::ask_metadata;
use crate::table::{Column, columns};

/// The state of deleting one group's offsets.
#[derive(Clone, Debug)]
pub(crate) struct Deletion {
    group: Str,
    coordinator: Target,
    whole: Vec<Str>,
    /// The result for each partition. The error of an unknown topic is stored under partition -1.
    partitions: BTreeMap<TopicPartition, ErrorCode>,
    topics_are_known: bool,
}

impl Deletion {
    /// Starts deleting the offsets in `scope` at the group's coordinator.
    pub(crate) fn new(group: Str, coordinator: Target, scope: &Scope) -> Self {
        let (whole, parts) = match scope {
            Scope::Topics { whole, parts } => (whole.clone(), parts.as_slice()),
            _ => (Vec::new(), &[][..]),
        };
        let partitions = parts
            .iter()
            .map(|place| (place.clone(), ErrorCode::None))
            .into_map();
        Self {
            group,
            coordinator,
            topics_are_known: whole.is_empty(),
            whole,
            partitions,
        }
    }

    /// Sends the next request of `--delete-offsets`. Metadata comes first if a topic was named
    /// without partitions, and then OffsetDelete.
    pub(crate) fn ask(&self, now: Instant, admin: &mut Admin) {
        if !self.topics_are_known {
            return ask_metadata(now, admin, Some(&mut self.whole.iter().cloned()));
        }

        let mut topics: BTreeMap<&Str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
        for TopicPartition {
            topic,
            partition: partition_index,
        } in self
            .partitions
            .keys()
            .filter(|TopicPartition { partition, .. }| *partition >= 0)
        {
            let partition = OffsetDeleteRequestPartition {
                partition_index: *partition_index,
            };
            topics.entry(topic).or_default().push(partition);
        }

        let topics = topics.into_iter();
        let topics = topics.map(|(name, partitions)| OffsetDeleteRequestTopic {
            name: name.clone(),
            partitions,
        });
        let request = OffsetDeleteRequest {
            group_id: self.group.clone(),
            topics: topics.collect(),
        };
        admin.ask(
            now,
            &Destination::Coordinator(self.coordinator.clone()),
            (0, 0),
            request,
        );
    }

    /// Advances `--delete-offsets` with the reply to its latest request. The command first sends
    /// Metadata, to list the topics' partitions, and then OffsetDelete, whose result is printed.
    pub(crate) fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        let Some(reply) = replies.first() else {
            return Ok(NextAction::Again);
        };
        if !self.topics_are_known {
            let answer: MetadataResponse = reply.decode()?;
            for topic in &answer.topics {
                let Some(name) = topic.name.as_ref().map(Str::detached) else {
                    continue;
                };
                match ErrorCode::of(topic.error_code) {
                    ErrorCode::None => {
                        let all = topic.partitions.iter();
                        let all = all.map(|partition| {
                            TopicPartition::new(name.clone(), partition.partition_index)
                        });
                        self.partitions
                            .extend(all.map(|place| (place, ErrorCode::None)));
                    }
                    ErrorCode::LeaderNotAvailable => return Ok(NextAction::Again),
                    error => {
                        self.partitions.insert(
                            TopicPartition {
                                topic: name,
                                partition: -1,
                            },
                            error,
                        );
                    }
                }
            }
            self.topics_are_known = true;
            return Ok(NextAction::Proceed);
        }

        let answer: OffsetDeleteResponse = reply.decode()?;
        let mut overall = ErrorCode::of(answer.error_code);
        if matches!(
            overall,
            ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable
        ) {
            return Ok(NextAction::Again);
        }

        let is_of_group = overall != ErrorCode::None;
        for topic in &answer.topics {
            for partition in &topic.partitions {
                let error = ErrorCode::of(partition.error_code);
                self.partitions.insert(
                    TopicPartition {
                        topic: topic.name.detached(),
                        partition: partition.partition_index,
                    },
                    error,
                );
                if overall == ErrorCode::None {
                    overall = error;
                }
            }
        }

        if is_of_group {
            let asked = self
                .partitions
                .iter_mut()
                .filter(|(TopicPartition { partition, .. }, _)| *partition >= 0);
            asked.for_each(|(_, error)| *error = overall);
        }
        self.print(&mut cx.output.stdout, overall);
        Ok(NextAction::Exit)
    }

    /// Appends the outcome of `--delete-offsets` to `out`: a line for the `overall` error code, and
    /// a table of the partitions' results.
    fn print(&self, out: &mut String, overall: ErrorCode) {
        out.push_str(&match overall {
            ErrorCode::None => {
                format!(
                    "Request succeeded for deleting offsets from group {}.\n",
                    self.group
                )
            }
            ErrorCode::InvalidGroupId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::NonEmptyGroup => format!("\nError: {}\n", overall.message()),
            ErrorCode::GroupSubscribedToTopic
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownTopicOrPartition => {
                "\nError: Encountered some partition-level error, see the follow-up details.\n"
                    .to_owned()
            }
            other => format!(
                "\nError: Encountered some unknown error: {}\n",
                other.name()
            ),
        });

        let mut rows: Vec<Vec<String>> = Vec::new();
        for (TopicPartition { topic, partition }, error) in &self.partitions {
            let status = match error {
                ErrorCode::None => "Successful".to_owned(),
                error => format!("Error: {}", refusal(*error, None)),
            };
            let partition = if *partition < 0 {
                "-".to_owned()
            } else {
                partition.to_string()
            };
            rows.push(vec![topic.to_string(), partition, status]);
        }

        rows.sort_by_cached_key(|row| row.iter().take(2).cloned().collect::<String>());
        rows.insert(
            0,
            ["TOPIC", "PARTITION", "STATUS"].map(str::to_owned).to_vec(),
        );
        let layout = [Column::AtLeast(15), Column::Fixed(10), Column::Fixed(15)];
        out.push_str(&format!("\n{}", columns(&layout, &rows)));
    }
}

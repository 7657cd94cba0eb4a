//! The offsets of a sink, which are those of its consumer group.

use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_client::admin::{AdminLoop, Call, Coordinator};
use ottla_connect_api::{Error, Properties, Result, SourceOffset};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::{
    DeleteGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};
use ottla_protocol::{ErrorCode, Request, Str};
use serde_json::{Value, json};

use crate::clients::{ClientRole, broker_error, setting_error};
use crate::io::{Client, Id, Io};
use crate::rest::RestError;
use crate::run::group_id;
use crate::settings::Settings;

const TOPIC: &str = "kafka_topic";
const PARTITION: &str = "kafka_partition";
const OFFSET: &str = "kafka_offset";
/// How long to wait for the group to empty: a killed task's consumer stays until its session
/// expires.
const MEMBERS_LEAVE_MS: i64 = 12_000;

/// A client that reads and changes the offsets of a sink's consumer group.
#[derive(Clone)]
pub(super) struct SinkOffsets {
    admin: Client<AdminLoop>,
    group_id: Str,
    coordinator: Coordinator,
    call: Call,
    /// The remaining requests, in reverse order.
    writes: Vec<Write>,
    give_up: Instant,
}

/// A request that changes a sink connector's offsets: it commits or deletes offsets, or deletes the
/// connector's consumer group.
#[derive(Clone)]
enum Write {
    Commit(OffsetCommitRequest),
    Delete(OffsetDeleteRequest),
    DeleteGroup(DeleteGroupsRequest),
}

/// Validates a caller's sink offsets, and converts numeric strings to numbers.
pub(super) fn normalize_offsets(offsets: &[SourceOffset]) -> Result<Vec<SourceOffset>, RestError> {
    let number = |value: &Value| {
        value
            .as_i64()
            .or_else(|| value.as_str()?.parse().ok())
            .filter(|number| *number >= 0)
    };
    let normalise = |given: &SourceOffset| {
        let Some((topic, partition)) = given
            .partition
            .get(TOPIC)
            .zip(given.partition.get(PARTITION))
        else {
            return Err(format!(
                "The partition for a sink connector offset must contain the keys '{TOPIC}' and '{PARTITION}'"
            ));
        };

        let topic = topic
            .as_str()
            .ok_or("Kafka topic names must be valid strings and may not be null")?;
        let index = number(partition).and_then(|index| i32::try_from(index).ok());
        let index = index.ok_or_else(|| {
            format!("{PARTITION} is {partition}. It has to be a partition's number.")
        })?;
        let offset = given
            .offset
            .as_ref()
            .map(|offset| offset.get(OFFSET).and_then(number).ok_or(()));
        let offset = offset.transpose().map_err(|()| {
            format!("The offset for a sink connector is null, or has a number at '{OFFSET}'")
        })?;
        Ok(to_rest_offset(topic, index, offset))
    };

    offsets
        .iter()
        .map(normalise)
        .collect::<Result<_, String>>()
        .map_err(|message| RestError::new(400, message))
}

/// Expresses a Kafka partition's offset in the REST API's form. `None` stands for deleting it.
fn to_rest_offset(topic: &str, partition: i32, offset: Option<i64>) -> SourceOffset {
    let entry = SourceOffset::new(
        json!({ TOPIC: topic, PARTITION: partition }),
        json!({ OFFSET: offset }),
    );
    SourceOffset {
        offset: offset.and(entry.offset),
        ..entry
    }
}

impl SinkOffsets {
    /// Creates the admin client for managing the consumer group offsets of the sink connector
    /// `name`.
    pub(super) fn new(
        io: &mut Io,
        owner: Id,
        settings: &Settings,
        name: &str,
        config: &Properties,
    ) -> Result<Self> {
        let consumer = settings
            .client_settings(ClientRole::Consumer, config)
            .with_default_group_id(&group_id(name));
        let group_id = Str::from(consumer.0.get("group.id").unwrap_or_default());
        let admin = settings.client_settings(ClientRole::Admin, config).admin(
            io,
            owner,
            &format!("connector-worker-adminclient-{name}"),
        );
        Ok(Self {
            admin: admin.map_err(setting_error)?,
            coordinator: Coordinator::of(group_id.clone()),
            group_id,
            call: Call::default(),
            writes: Vec::new(),
            give_up: io.after_ms(MEMBERS_LEAVE_MS),
        })
    }

    /// Fetches the group's committed offsets. Returns `None` until they have arrived.
    pub(super) fn read(&mut self, io: &mut Io) -> Result<Option<Vec<SourceOffset>>> {
        let request = OffsetFetchRequest {
            group_id: self.group_id.clone(),
            topics: None,
            ..Default::default()
        };
        let response =
            self.poll_request(io, (2, 7), request, |response| vec![response.error_code])?;
        Ok(response.map(|response| {
            let entries = response.topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(move |partition| (&topic.name, partition))
            });
            let committed = entries.filter(|(_, partition)| partition.committed_offset >= 0);
            committed
                .map(|(topic, partition)| {
                    to_rest_offset(
                        topic,
                        partition.partition_index,
                        Some(partition.committed_offset),
                    )
                })
                .collect()
        }))
    }

    /// Queues the requests that commit or delete these offsets in the sink's consumer group, or
    /// that delete the group if `is_reset`. The offsets must come from `normalize_offsets`.
    pub(super) fn save(&mut self, offsets: &[SourceOffset], is_reset: bool) {
        let group_id = self.group_id.clone();
        if is_reset {
            return self.writes.push(Write::DeleteGroup(DeleteGroupsRequest {
                groups_names: vec![group_id],
            }));
        }

        let mut commits = Vec::new();
        let mut deletions = Vec::new();
        for SourceOffset { partition, offset } in offsets {
            let topic = Str::from(partition[TOPIC].as_str().unwrap_or_default());
            let partition_index = partition[PARTITION].as_i64().unwrap_or_default() as i32;
            match offset.as_ref().and_then(|offset| offset[OFFSET].as_i64()) {
                Some(committed_offset) => {
                    commits.push((
                        topic,
                        OffsetCommitRequestPartition {
                            partition_index,
                            committed_offset,
                            ..Default::default()
                        },
                    ));
                }
                None => deletions.push((topic, OffsetDeleteRequestPartition { partition_index })),
            }
        }

        if !deletions.is_empty() {
            let topics = grouped(deletions)
                .map(|(name, partitions)| OffsetDeleteRequestTopic { name, partitions })
                .collect();
            self.writes.push(Write::Delete(OffsetDeleteRequest {
                group_id: group_id.clone(),
                topics,
            }));
        }

        if !commits.is_empty() {
            let topics = grouped(commits).map(|(name, partitions)| OffsetCommitRequestTopic {
                name,
                partitions,
                ..Default::default()
            });
            self.writes.push(Write::Commit(OffsetCommitRequest {
                group_id,
                topics: topics.collect(),
                ..Default::default()
            }));
        }
    }

    /// Advances the saving of a sink connector's altered offsets to its consumer group, one request
    /// at a time. Returns true once all requests are done.
    pub(super) fn poll_save(&mut self, io: &mut Io) -> Result<bool> {
        let is_done = match self.writes.last().cloned() {
            None => return Ok(true),
            Some(Write::Commit(request)) => self
                .poll_request(io, (2, 8), request, |response| {
                    response
                        .topics
                        .iter()
                        .flat_map(|topic| &topic.partitions)
                        .map(|partition| partition.error_code)
                        .collect()
                })?
                .is_some(),
            Some(Write::Delete(request)) => self
                .poll_request(io, (0, 0), request, |response| {
                    response
                        .topics
                        .iter()
                        .flat_map(|topic| &topic.partitions)
                        .map(|partition| partition.error_code)
                        .chain([response.error_code])
                        .collect()
                })?
                .is_some(),
            Some(Write::DeleteGroup(request)) => self
                .poll_request(io, (0, 2), request, |response| {
                    response
                        .results
                        .iter()
                        .map(|result| result.error_code)
                        .collect()
                })?
                .is_some(),
        };

        if is_done {
            self.writes.pop();
            io.wake();
        }
        Ok(false)
    }

    /// Polls a request to the group coordinator, retrying on retriable errors. `errors` extracts a
    /// response's error codes. Returns `None` until it succeeds.
    fn poll_request<R: Request + Send + Sync + 'static>(
        &mut self,
        io: &mut Io,
        versions: (i16, i16),
        request: R,
        errors: impl Fn(&R::Response) -> Vec<i16>,
    ) -> Result<Option<R::Response>> {
        self.admin.receive(io);
        let response =
            self.admin
                .call_group(io, &mut self.call, &mut self.coordinator, versions, || {
                    request
                });
        self.admin.transmit(io);

        let group_id = &self.group_id;
        let refusal = |error| {
            broker_error(
                &format!("use the offsets of the group {group_id}"),
                "Describe, Read or Delete",
                error,
            )
        };
        let Some(response) = response.map_err(refusal)? else {
            return Ok(None);
        };

        let mut errors = errors(&response).into_iter().map(ErrorCode::of);
        match errors.find(|error| !matches!(error, ErrorCode::None | ErrorCode::GroupIdNotFound)) {
            None => {
                self.call = Call::default();
                Ok(Some(response))
            }
            Some(
                ErrorCode::UnknownMemberId
                | ErrorCode::GroupSubscribedToTopic
                | ErrorCode::NonEmptyGroup,
            ) => {
                if io.is_due(self.give_up) {
                    Err(Error::failed(format!(
                        "The group {group_id} still has consumers. Try again when they have stopped."
                    )))
                } else {
                    Ok(None)
                }
            }
            Some(ErrorCode::UnknownTopicOrPartition) => Err(Error::failed(
                "A topic or a partition of these offsets does not exist.",
            )),
            Some(error) => self
                .coordinator
                .accepts(error)
                .map(|_| None)
                .map_err(refusal),
        }
    }
}

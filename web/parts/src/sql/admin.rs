//! [`Admin`]: the metadata of all topics, and one administrative request after another.

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_client::admin::{AdminLoop, Call, Coordinator, Progress};
use ottla_client::topic_creation::CreationResult;
use ottla_client::{Cluster, Destination, Session, SessionConfig, Topics};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, ListOffsetsRequest,
    OffsetCommitRequest, OffsetFetchRequest,
};
use ottla_protocol::{ErrorCode, Str};

use super::scan::Offsets;

pub(super) const TIMEOUT_MS: i32 = 20_000;
/// The timestamp by which ListOffsets asks for a partition's end.
const LATEST: i64 = -1;

/// An admin client that keeps the metadata of all topics, and runs queued requests one after
/// another.
#[derive(Clone, Debug)]
pub(super) struct Admin {
    requests: AdminLoop,
    queue: VecDeque<AdminRequest>,
    /// The pending call of the first request in the queue.
    call: Call,
    coordinator: Option<Coordinator>,
    /// The results of [`AdminRequest::ListEnd`] and [`AdminRequest::ListCommitted`], until they are
    /// taken.
    pub(super) offsets: Offsets,
}

/// A Kafka admin operation that the playground's SQL engine has queued, such as creating a topic or
/// listing a group's offsets.
#[derive(Clone, Debug)]
pub(super) enum AdminRequest {
    CreateTopic(CreateTopicsRequest),
    DeleteTopic(String),
    /// The topics whose names begin with this.
    DeleteTopicsOf(String),
    DeleteGroup(String),
    Commit(String, Offsets),
    /// Asks for a partition's end offset. It gives none after an error.
    ListEnd(TopicPartition),
    /// Asks for a group's committed offsets.
    ListCommitted(String),
}

/// The first error code in a response, with the brokers' message if they gave one.
struct Outcome {
    error: ErrorCode,
    message: Option<Str>,
}

impl From<ErrorCode> for Outcome {
    fn from(error: ErrorCode) -> Self {
        Self {
            error,
            message: None,
        }
    }
}

impl Admin {
    /// Creates the admin client of the playground's SQL engine. It tracks the metadata of all
    /// topics.
    pub(super) fn new(config: SessionConfig) -> Self {
        let mut session = Session::new(config);
        session.want_topics(Instant(0), Topics::All, false);
        Self {
            requests: AdminLoop::new(session),
            queue: VecDeque::new(),
            call: Call::default(),
            coordinator: None,
            offsets: Offsets::new(),
        }
    }

    /// Returns the Kafka client session over which the admin requests are sent.
    pub(super) fn session(&mut self) -> &mut Session {
        self.requests.session_mut()
    }

    /// Returns the client's cached metadata of the Kafka cluster.
    pub(super) fn cluster(&self) -> &Cluster {
        self.requests.session().cluster()
    }

    /// Returns when the admin client next needs a tick, if at all.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.requests.session().deadline()
    }

    /// Queues an admin request to be sent after the earlier ones.
    pub(super) fn push(&mut self, queued: AdminRequest) {
        self.queue.push_back(queued);
    }

    /// Tells whether no admin request is queued. While one is queued, the caller must keep ticking
    /// this client even when no deadline is due, so that the request can be retried.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Drops all queued operations, including the one in progress.
    pub(super) fn cancel(&mut self, now: Instant) {
        self.queue.clear();
        self.offsets.clear();
        self.finish_request(now);
    }

    /// Sends the queued admin requests one at a time, and handles their responses. If one fails,
    /// drops it from the queue and returns its error message.
    pub(super) fn tick(&mut self, now: Instant) -> Result<(), String> {
        self.requests.session_mut().tick(now);
        self.requests.collect(now);
        while let Some(queued) = self.queue.front().cloned() {
            let Outcome { error, message } = match self.poll(now, &queued) {
                Ok(Some(outcome)) => outcome,
                Ok(None) => break,
                Err(error) => error.into(),
            };
            let is_finished = match error {
                ErrorCode::GroupIdNotFound
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::TopicAlreadyExists => Ok(true),
                // The last member of the query's group is still leaving.
                ErrorCode::NonEmptyGroup => Ok(false),
                error => self
                    .coordinator
                    .get_or_insert_with(|| Coordinator::of("".into()))
                    .accepts(error),
            };

            if is_finished == Ok(false) {
                break;
            }
            self.finish_request(now);
            if let Err(error) = is_finished {
                return Err(match message {
                    Some(message) => message.to_string(),
                    None => format!("The brokers have refused: {error:?}."),
                });
            }
        }
        Ok(())
    }

    /// Ends the current admin operation, so that the next queued operation can start.
    fn finish_request(&mut self, now: Instant) {
        self.queue.pop_front();
        self.requests.finish(now, &mut self.call);
        self.call = Call::default();
        self.coordinator = None;
    }

    /// Drives the admin request `queued` without blocking. Returns the first error code of its
    /// response with any message, or `None` until the response has arrived.
    fn poll(&mut self, now: Instant, queued: &AdminRequest) -> Result<Option<Outcome>, ErrorCode> {
        let requests = &mut self.requests;
        let call = &mut self.call;
        let any = Some(&Destination::Any);
        let topic_names = match queued {
            AdminRequest::CreateTopic(request) => {
                let progress = requests.poll(now, call, any, (4, 7), || request.clone());
                let result = into_response(progress)?.and_then(CreationResult::of);
                return Ok(
                    result.map(|CreationResult { error, message, .. }| Outcome { error, message })
                );
            }
            AdminRequest::DeleteGroup(group) => {
                let coordinator = self
                    .coordinator
                    .get_or_insert_with(|| Coordinator::of(group.into()));
                let request = || DeleteGroupsRequest {
                    groups_names: vec![group.into()],
                };
                let progress = requests.poll_group(now, (coordinator, call), (0, 2), request)?;
                return Ok(into_response(progress)?.map(|response| {
                    first_error(response.results.iter().map(|result| result.error_code))
                }));
            }
            AdminRequest::Commit(group, offsets) => {
                let coordinator = self
                    .coordinator
                    .get_or_insert_with(|| Coordinator::of(group.into()));
                let request = || commit_request(group, offsets);
                let progress = requests.poll_group(now, (coordinator, call), (2, 9), request)?;
                return Ok(into_response(progress)?.map(|response| {
                    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                    first_error(partitions.map(|partition| partition.error_code))
                }));
            }
            AdminRequest::ListEnd(partition) => return self.poll_end_offset(now, partition),
            AdminRequest::ListCommitted(group) => return self.poll_committed_offsets(now, group),
            AdminRequest::DeleteTopic(name) => vec![name.into()],
            AdminRequest::DeleteTopicsOf(prefix) => requests
                .session()
                .cluster()
                .topics
                .keys()
                .filter(|name| name.starts_with(prefix))
                .cloned()
                .collect(),
        };

        let request = || DeleteTopicsRequest {
            topic_names,
            timeout_ms: TIMEOUT_MS,
            topics: Vec::new(),
        };
        let response = into_response(requests.poll(now, call, any, (1, 5), request))?;
        Ok(response
            .map(|response| first_error(response.responses.iter().map(|result| result.error_code))))
    }

    /// Advances the lookup of a partition's end offset, and remembers the offset if the response
    /// has one. Returns `None` while waiting. Any response counts as a success.
    fn poll_end_offset(
        &mut self,
        now: Instant,
        partition: &TopicPartition,
    ) -> Result<Option<Outcome>, ErrorCode> {
        let TopicPartition {
            topic,
            partition: index,
        } = partition;
        if self.cluster().partition_count(topic) <= *index {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }

        let leader = self
            .cluster()
            .leader(topic, *index)
            .map(|(id, _)| Destination::Node(id));
        let request = || {
            let wanted = ListOffsetsPartition {
                partition_index: *index,
                timestamp: LATEST,
                ..Default::default()
            };
            let topics = vec![ListOffsetsTopic {
                name: topic.clone(),
                partitions: vec![wanted],
            }];
            ListOffsetsRequest {
                replica_id: -1,
                topics,
                ..Default::default()
            }
        };

        let progress = self
            .requests
            .poll(now, &mut self.call, leader.as_ref(), (1, 9), request);
        let Some(response) = into_response(progress)? else {
            return Ok(None);
        };
        let listed = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .find(|listed| listed.error_code == 0);
        if let Some(listed) = listed {
            self.offsets.insert(partition.clone(), listed.offset);
        }
        Ok(Some(ErrorCode::None.into()))
    }

    /// Polls an OffsetFetch request for `group`, and stores the committed offsets that it yields.
    /// Returns `None` until the response arrives, and then its error code.
    fn poll_committed_offsets(
        &mut self,
        now: Instant,
        group: &str,
    ) -> Result<Option<Outcome>, ErrorCode> {
        let coordinator = self
            .coordinator
            .get_or_insert_with(|| Coordinator::of(group.into()));
        let request = || OffsetFetchRequest {
            group_id: group.into(),
            topics: None,
            ..Default::default()
        };
        let progress =
            self.requests
                .poll_group(now, (coordinator, &mut self.call), (2, 7), request)?;
        let Some(response) = into_response(progress)? else {
            return Ok(None);
        };

        for topic in &response.topics {
            for partition in &topic.partitions {
                self.offsets.insert(
                    TopicPartition::new(topic.name.clone(), partition.partition_index),
                    partition.committed_offset,
                );
            }
        }
        Ok(Some(ErrorCode::of(response.error_code).into()))
    }
}

/// Extracts an admin request's response. Returns `None` if it is pending or was lost, and fails if
/// the request's version is unsupported.
fn into_response<T>(progress: Progress<T>) -> Result<Option<T>, ErrorCode> {
    match progress {
        Progress::Answered(response) => Ok(Some(response)),
        Progress::Pending | Progress::Lost(_) => Ok(None),
        Progress::Unsupported(_) => Err(ErrorCode::UnsupportedVersion),
    }
}

/// Returns the first non-zero code as an error, or `ErrorCode::None`.
fn first_error(mut codes: impl Iterator<Item = i16>) -> Outcome {
    ErrorCode::of(codes.find(|code| *code != 0).unwrap_or(0)).into()
}

/// Builds the request that commits `offsets` for `group`.
fn commit_request(group: &str, offsets: &Offsets) -> OffsetCommitRequest {
    let topics = offsets.iter().map(
        |(
            TopicPartition {
                topic: name,
                partition,
            },
            offset,
        )| OffsetCommitRequestTopic {
            name: name.clone(),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: *partition,
                committed_offset: *offset,
                ..Default::default()
            }],
            ..Default::default()
        },
    );
    OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..Default::default()
    }
}

//! A thread's own requests: to its group's coordinator, and to leaders.

use std::collections::BTreeMap;

use ottla_base::ids::TopicPartition;
use ottla_base::ids::grouped;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::IntoTree as _;
pub(super) use ottla_client::admin::Call;
use ottla_client::admin::{AdminLoop, Coordinator, Progress};
use ottla_client::{Cluster, Destination, Failure, Session, Topics};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::{ErrorCode, Request, Str};

use super::events::WaitReason;
use super::restorer::LATEST;
use super::{Event, refused_request_error};
use crate::topology::{Plan, Stage};
use crate::{ErrorKind, Result};

/// A stream thread's client for requests to group coordinators and partition leaders.
#[derive(Clone)]
pub(super) struct Admin {
    requests: AdminLoop,
    pub group_id: Str,
    pub now: Instant,
    pub wall: i64,
    pub coordinator: Coordinator,
    /// The coordinators of the applications upstream, by their groups.
    others: BTreeMap<Str, Coordinator>,
    pub obstacle: WaitReason,
}

impl Admin {
    /// Creates a stream thread's client for admin and group coordinator requests, from the
    /// application's settings in `plan`.
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            requests: AdminLoop::new(Session::new(plan.settings.consumer.session.clone())),
            group_id: plan.settings.application_id.clone(),
            now: Instant(0),
            wall: 0,
            coordinator: Coordinator::of(plan.settings.application_id.clone()),
            others: BTreeMap::new(),
            obstacle: WaitReason::default(),
        }
    }

    /// Subscribes to metadata for the topics that the topology uses. `stages` are the upstream
    /// subtopologies whose progress is followed, so their input topics and group coordinators are
    /// tracked too.
    pub(crate) fn watch(&mut self, plan: &Plan, stages: &[Stage]) {
        let mut topics = plan.globals.iter().map(|global| &global.topic).into_set();
        for subtopology in plan.subtopologies.values() {
            topics.extend(subtopology.sources.keys());
            for store in &subtopology.stores {
                topics.extend(&plan.changelogs[*store]);
            }
        }
        topics.extend(stages.iter().flat_map(|stage| &stage.inputs));
        topics.extend(&plan.offsets_topic);
        let topics = Topics::Named(topics.into_iter().cloned().collect());
        let session = self.requests.session_mut();
        session.want_topics(self.now, topics, false);

        let others = &mut self.others;
        others.retain(|group, _| stages.iter().any(|stage| stage.group == *group));
        for Stage { group, .. } in stages {
            if *group != self.group_id && !others.contains_key(group) {
                others.insert(group.clone(), Coordinator::of(group.clone()));
            }
        }
    }

    /// Returns the cached metadata of the cluster.
    pub(crate) fn cluster(&self) -> &Cluster {
        self.requests.session().cluster()
    }

    /// Returns the client session that holds the broker connections and the cached cluster
    /// metadata.
    pub(crate) fn session(&self) -> &Session {
        self.requests.session()
    }

    pub(crate) fn session_mut(&mut self) -> &mut Session {
        self.requests.session_mut()
    }

    /// Drives the admin client and collects new responses. Responses left over from the previous
    /// tick are dropped, so a caller that missed its response causes the request to be sent again.
    pub(crate) fn tick(&mut self, now: Now, events: &mut Vec<Event>) {
        self.now = now.monotonic;
        self.wall = now.wall;
        self.requests.discard_replies();
        self.requests.session_mut().tick(self.now);
        self.requests.collect(self.now);

        let reason = match self.session().trouble() {
            None => None,
            Some(_) if self.session().is_ready() => None,
            Some(Failure::Disconnected(cause) | Failure::Malformed(cause)) => {
                Some(format!("no broker answers: {cause}"))
            }
            Some(_) => Some("no broker answers".to_owned()),
        };
        self.obstacle.set(reason, events);
    }

    /// Requests metadata and returns the current metadata epoch. The new metadata has arrived once
    /// the session's epoch is higher.
    pub(crate) fn refresh(&mut self) -> u64 {
        self.requests.session_mut().refresh_soon(self.now);
        self.requests.session_mut().tick(self.now);
        self.session().metadata_epoch()
    }

    /// Schedules a refresh of the cluster metadata for after the retry backoff.
    pub(crate) fn refresh_after_backoff(&mut self) {
        self.requests.session_mut().refresh_after_backoff(self.now);
    }

    /// Returns a topic's partition count, or 0 while the topic is missing.
    pub(crate) fn partitions(&self, topic: &Str) -> Result<i32> {
        if let Some(info) = self.cluster().topics.get(topic)
            && let Some(error) = info.error
            && !error.is_retriable()
        {
            return Err(refused_request_error(topic, error));
        }
        Ok(self.cluster().partition_count(topic))
    }

    /// Returns the partition's leader as a destination for requests, or `None` if the cached
    /// metadata has no leader.
    pub(crate) fn leader(&self, partition: &TopicPartition) -> Option<Destination> {
        let TopicPartition {
            topic,
            partition: index,
        } = partition;
        let (id, _) = self.cluster().leader(topic, *index)?;
        Some(Destination::Node(id))
    }

    /// Polls a partition's leader for its high watermark. Returns `None` until it has responded.
    pub(crate) fn high_watermark(
        &mut self,
        call: &mut Call,
        partition: &TopicPartition,
    ) -> Result<Option<i64>> {
        let ends = self.high_watermarks(call, std::slice::from_ref(partition))?;
        Ok(ends.last().map(|(_, end)| *end))
    }

    /// Polls the partitions' common leader for their high watermarks. Returns an empty list until
    /// it has responded.
    ///
    /// Last stable offsets would not do: committed records may lie after a zombie's open
    /// transaction.
    pub(crate) fn high_watermarks(
        &mut self,
        call: &mut Call,
        partitions: &[TopicPartition],
    ) -> Result<Vec<(TopicPartition, i64)>> {
        let topics = if call.is_under_way() {
            Vec::new()
        } else {
            self.latest_offsets_of(partitions)
        };
        let request = || ListOffsetsRequest {
            replica_id: -1,
            topics,
            ..Default::default()
        };

        let response = self.poll(call, self.leader(&partitions[0]), (5, 9), request)?;
        let mut ends = Vec::new();
        for topic in response.iter().flat_map(|response| &response.topics) {
            for found in &topic.partitions {
                match ErrorCode::of(found.error_code) {
                    ErrorCode::None => {
                        ends.push((
                            TopicPartition::new(topic.name.clone(), found.partition_index),
                            found.offset,
                        ));
                    }
                    error if error.is_retriable() => self.refresh_after_backoff(),
                    error => return Err(refused_request_error(&topic.name, error)),
                }
            }
        }
        Ok(ends)
    }

    /// Builds the topics of a ListOffsets request for the ends of `partitions`.
    fn latest_offsets_of(&self, partitions: &[TopicPartition]) -> Vec<ListOffsetsTopic> {
        let wanted = partitions.iter().map(
            |TopicPartition {
                 topic,
                 partition: index,
             }| {
                let partition = ListOffsetsPartition {
                    partition_index: *index,
                    current_leader_epoch: self.cluster().leader_epoch(topic, *index),
                    timestamp: LATEST,
                    ..Default::default()
                };
                (topic.clone(), partition)
            },
        );
        grouped(wanted)
            .map(|(name, partitions)| ListOffsetsTopic { name, partitions })
            .collect()
    }

    /// Drives one request without blocking, and returns its response once that has arrived. `call`
    /// keeps the request's state between polls. Whenever an attempt is due, `request` builds it and
    /// it is sent to `to`.
    pub(crate) fn poll<R: Request + crate::Shared>(
        &mut self,
        call: &mut Call,
        to: Option<Destination>,
        versions: (i16, i16),
        request: impl FnOnce() -> R,
    ) -> Result<Option<R::Response>> {
        let progress = self
            .requests
            .poll(self.now, call, to.as_ref(), versions, request);
        into_response(progress)
    }

    /// Polls `call`, a request to the streams group's coordinator. When it is due, it is built by
    /// `request` and sent. Returns the response, or `None` until one arrives.
    pub(crate) fn poll_group<R: Request + crate::Shared>(
        &mut self,
        call: &mut Call,
        version: i16,
        request: impl FnOnce(Str) -> R,
    ) -> Result<Option<R::Response>> {
        self.poll_group_of(&self.group_id.clone(), call, version, request)
    }

    /// Sends a request to the coordinator of `group` and polls for the response, which is `None`
    /// until it arrives. Unlike with [`Self::poll_group`], the group may belong to another
    /// application, which writes this one's input.
    pub(crate) fn poll_group_of<R: Request + crate::Shared>(
        &mut self,
        group: &Str,
        call: &mut Call,
        version: i16,
        request: impl FnOnce(Str) -> R,
    ) -> Result<Option<R::Response>> {
        let coordinator = self.others.get_mut(group).unwrap_or(&mut self.coordinator);
        let request = || request(group.clone());
        let progress =
            self.requests
                .poll_group(self.now, (coordinator, call), (version, version), request);
        into_response(progress.map_err(|error| coordinator_error(group, error))?)
    }

    /// Checks the error code of a coordinator's response. Returns false if the request must be
    /// retried.
    pub(crate) fn is_accepted(&mut self, error: ErrorCode) -> Result<bool> {
        self.is_accepted_by(&self.group_id.clone(), error)
    }

    /// Checks the error code in a response from the coordinator of `group`. Returns `true` on
    /// success and `false` if the request should be retried, and fails on a permanent error.
    pub(crate) fn is_accepted_by(&mut self, group: &Str, error: ErrorCode) -> Result<bool> {
        let coordinator = self.others.get_mut(group).unwrap_or(&mut self.coordinator);
        coordinator
            .accepts(error)
            .map_err(|error| coordinator_error(group, error))
    }
}

/// Builds the fatal error for a request that the coordinator of `group` has refused.
fn coordinator_error(group: &Str, error: ErrorCode) -> crate::Error {
    refused_request_error(format_args!("group {group}"), error)
}

/// Extracts the response from an admin request's `progress`, or returns `None` if the request is
/// pending or was lost. Fails if the broker does not support the API.
fn into_response<T>(progress: Progress<T>) -> Result<Option<T>> {
    match progress {
        Progress::Answered(response) => Ok(Some(response)),
        Progress::Pending | Progress::Lost(_) => Ok(None),
        Progress::Unsupported(api) => Err(ErrorKind::Cluster.because(format!(
            "the broker does not serve {api}: streams groups need Ottla or Apache Kafka 4.2"
        ))),
    }
}

//! [`Observer`]: polls a cluster's state with ordinary client requests.

use ottla_base::time::Instant;
use ottla_client::{Destination, LinkEffect, LinkEvent, Reply, SessionConfig, Target};
use ottla_node::quorum::METADATA_TOPIC;
use ottla_protocol::Str;
use ottla_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeGroupsRequest, DescribeLogDirsRequest, ListGroupsRequest,
    OffsetFetchRequest,
};
use ottla_tools::admin::{Admin, Turn};
use ottla_tools::partitions::{EARLIEST, LATEST, ask_metadata, ask_offsets};

use super::draft::Draft;
use crate::View;
use crate::view::TAIL_BYTES;

/// The polling interval while the node's feed is silent.
const QUIET_MS: i64 = 1_000;
/// The polling interval after the feed has reported a change.
const BUSY_MS: i64 = 150;
/// The most record bytes in one response.
const RECORDS_BYTES_MAX: i32 = 4 << 20;

/// An admin client that polls a real cluster to build the playground's view of it. Each round has
/// several steps, and a step waits for all its responses.
#[derive(Clone, Debug)]
pub(crate) struct Observer {
    admin: Admin,
    step: Step,
    /// The current step's requests were sent.
    is_asked: bool,
    draft: Draft,
    /// The latest view, until it is taken.
    view: Option<View>,
    ended_at: Instant,
}

/// A stage in one round of polling the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Brokers, leaders and topics.
    Cluster,
    /// Log offsets, the replicas' lag, and the list of groups.
    Offsets,
    /// The newest records, and the groups' members and offsets.
    Records,
}

impl Default for Observer {
    fn default() -> Self {
        let bootstrap = vec![Target {
            host: "localhost".into(),
            port: 9092,
        }];
        let config = SessionConfig {
            bootstrap,
            client_id: "playground".into(),
            request_timeout_ms: 5_000,
            retry_backoff_ms: QUIET_MS,
            ..SessionConfig::default()
        };
        Self {
            admin: Admin::with(config),
            step: Step::Cluster,
            is_asked: false,
            draft: Draft::default(),
            view: None,
            ended_at: Instant(0),
        }
    }
}

impl Observer {
    /// Advances the polling of the real cluster. Handles the network `event`, if any, then
    /// processes the responses and sends the requests that are due.
    pub(crate) fn handle(&mut self, now: Instant, event: Option<LinkEvent>) {
        self.admin.take(now, event);
        loop {
            match self.admin.turn(now) {
                Turn::Wait => return,
                Turn::Ask => {
                    // A repeated step means that a broker did not answer and may be gone.
                    if std::mem::replace(&mut self.is_asked, true) {
                        self.step = Step::Cluster;
                    }
                    self.send_requests(now);
                }
                Turn::Answers(replies) => {
                    self.is_asked = false;
                    self.handle_responses(now, &replies);
                }
                Turn::GaveUp(_) => self.start_round(now),
            }
        }
    }

    /// Starts another round of the admin requests that read the attached cluster's state.
    fn start_round(&mut self, now: Instant) {
        self.step = Step::Cluster;
        self.is_asked = false;
        self.admin.proceed(now);
    }

    /// Schedules an early poll of the real cluster that the playground is attached to, so that a
    /// change shows up quickly.
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.admin.hurry(self.ended_at.plus_ms(BUSY_MS).max(now));
    }

    /// Sends the admin requests for the current step of polling a real cluster, such as those for
    /// its metadata, offsets or newest records.
    fn send_requests(&mut self, now: Instant) {
        let admin = &mut self.admin;
        match self.step {
            Step::Cluster => {
                ask_metadata(now, admin, None);
                let cluster = DescribeClusterRequest {
                    endpoint_type: 1,
                    include_fenced_brokers: true,
                    ..DescribeClusterRequest::default()
                };
                admin.ask(now, &Destination::Any, (2, 2), cluster);

                let partitions = vec![PartitionData { partition_index: 0 }];
                let quorum = TopicData {
                    topic_name: METADATA_TOPIC.into(),
                    partitions,
                };
                let quorum = DescribeQuorumRequest {
                    topics: vec![quorum],
                };
                admin.ask(now, &Destination::Any, (0, 2), quorum);
            }
            Step::Offsets => {
                ask_offsets(now, admin, &self.draft.leaders, EARLIEST);
                ask_offsets(now, admin, &self.draft.leaders, LATEST);
                for broker in &self.draft.alive {
                    let to = Destination::Node(*broker);
                    admin.ask(now, &to, (1, 4), DescribeLogDirsRequest { topics: None });
                    admin.ask(now, &to, (4, 5), ListGroupsRequest::default());
                }
            }
            Step::Records => {
                for (leader, wanted) in self.draft.unread() {
                    let topics = wanted.into_iter().map(|(topic, partitions)| FetchTopic {
                        topic,
                        partitions: partitions
                            .into_iter()
                            .map(|(partition, offset)| tail_fetch_partition(partition, offset))
                            .collect(),
                        ..FetchTopic::default()
                    });
                    let topics = topics.collect();
                    let max_bytes = RECORDS_BYTES_MAX;
                    let request = FetchRequest {
                        max_bytes,
                        topics,
                        ..FetchRequest::default()
                    };
                    admin.ask(now, &Destination::Node(leader), (4, 12), request);
                }

                for (broker, group) in &self.draft.groups {
                    let to = Destination::Node(*broker);
                    let groups: Vec<Str> = vec![group.clone()];
                    admin.ask(
                        now,
                        &to,
                        (0, 6),
                        DescribeGroupsRequest {
                            groups,
                            ..Default::default()
                        },
                    );

                    let group_id = group.clone();
                    let topics = None;
                    admin.ask(
                        now,
                        &to,
                        (2, 7),
                        OffsetFetchRequest {
                            group_id,
                            topics,
                            ..Default::default()
                        },
                    );
                }
            }
        }
    }

    /// Handles the responses of one step in polling the cluster: its metadata, offsets or records.
    /// After the last step, updates the view. An invalid response or a change of leader restarts
    /// the polling from the first step.
    fn handle_responses(&mut self, now: Instant, replies: &[Reply]) {
        let next = match self.step {
            Step::Cluster => self
                .draft
                .take_cluster(replies)
                .map(|()| Some(Step::Offsets)),
            Step::Offsets => self
                .draft
                .take_offsets(replies)
                .map(|()| Some(Step::Records)),
            Step::Records => self.draft.take_records(replies).map(|()| None),
        };
        if let Ok(Some(next)) = next {
            self.step = next;
            return self.admin.proceed(now);
        }

        if next.is_ok() {
            self.view = Some(self.draft.draw());
        }
        self.start_round(now);
        self.admin.again(now);
        self.ended_at = now;
    }

    /// Takes the latest view of the real cluster, or returns `None` if none was built since the
    /// last call.
    pub(crate) fn take_view(&mut self) -> Option<View> {
        self.view.take()
    }

    /// Returns the id and address of each known broker.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (i32, &Target)> {
        self.admin
            .cluster()
            .brokers
            .iter()
            .map(|(id, target)| (*id, target))
    }

    /// Returns when the observer, which polls a cluster's state, next needs to run.
    #[cfg(test)]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.admin.deadline()
    }

    /// Takes the pending network actions for the observed cluster, such as connections to open and
    /// frames to send.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.admin.take_effects()
    }
}

/// Builds the Fetch entry that reads up to `TAIL_BYTES` of a partition from the given offset.
fn tail_fetch_partition(partition: i32, fetch_offset: i64) -> FetchPartition {
    let partition_max_bytes = i32::try_from(TAIL_BYTES).unwrap_or(i32::MAX);
    FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes,
        ..FetchPartition::default()
    }
}

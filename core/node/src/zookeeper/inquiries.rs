//! Controller requests made on behalf of clients that write to Kafka's znodes.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::ids::ConnectionId;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};

use super::ZooKeeper;
use super::ZooKeeperMessage;
use super::ZooKeeperNews;
use super::decisions::{Answer, Ask, Outcome};
use super::error::Code;
use super::kafka_tree::{self, Verdict};
use super::operations::Done;
use super::replica::NOBODY;
use crate::controller::{ControllerEvent, ControllerRequest, ControllerResponse};
use crate::coordinator::Token;
use crate::effect::Cx;
use crate::quorum::raft::rpc;
use crate::quorum::{METADATA_TOPIC, OpenError};
use crate::request::RequestContext;

/// The pause before retrying when no controller was available, in ms.
const RETRY_MS: i64 = 500;
/// The longest wait for metadata that another node's controller has written, in ms.
const METADATA_MS: i64 = 2_000;

/// The ZooKeeper server's pending requests to the Kafka controller, which carry out clients' writes
/// to Kafka's znodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct ControllerRequests {
    next: u64,
    open: BTreeMap<u64, NextStep>,
    /// The time at which to retry the tasks that clients left in znodes, after no controller was
    /// available.
    pub again_at: Option<Instant>,
    /// Writes that wait for this node's metadata, each with the end offset and a deadline.
    behind: Vec<(i64, Instant, ClientWrite)>,
}

/// A client's write: its token, its path and the result to report.
type ClientWrite = (Token, String, Done);

/// The action that the ZooKeeper server takes once the Kafka controller has responded to one of its
/// requests.
#[derive(Clone, Debug)]
pub(crate) enum NextStep {
    /// Send the remaining requests, then respond to the client's write.
    Answer(VecDeque<ControllerRequest>, ClientWrite),
    /// Respond to the client once this node's metadata has reached the reported high watermark.
    CatchUp(ClientWrite),
    /// Remove the znode that requested the task.
    Remove(String),
}

impl ControllerRequests {
    /// Registers a pending request from the ZooKeeper service to the controller, and returns the
    /// token that identifies its response. `then` is what to do when that response arrives.
    fn begin(&mut self, then: NextStep) -> Token {
        self.next = self.next.saturating_add(1);
        self.open.insert(self.next, then);
        Token {
            connection: ConnectionId::ZOOKEEPER,
            request: self.next,
        }
    }

    /// Returns the time of the next retry or timeout.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.behind
            .iter()
            .map(|(_, until, ..)| *until)
            .chain(self.again_at)
            .min()
    }
}

impl<S: LogStore> ZooKeeper<S> {
    /// Sends the controller the next of the `requests` that a ZooKeeper client's write needs. They
    /// are sent one at a time. Once none is left, responds to the client.
    pub(super) fn send_controller_requests(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        mut requests: VecDeque<ControllerRequest>,
        written: ClientWrite,
    ) {
        match requests.pop_front() {
            Some(request) => {
                self.send_controller_request(cx, request, NextStep::Answer(requests, written));
            }
            None => self.complete_write(cx, written),
        }
    }

    /// Sends one request to the controller, and remembers the step that follows its response.
    pub(super) fn send_controller_request(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        request: ControllerRequest,
        then: NextStep,
    ) {
        let token = self.inquiries.begin(then);
        cx.effects
            .tell(ZooKeeperNews::Inquiry(ControllerEvent::Request {
                token,
                context: RequestContext::anonymous("", "/127.0.0.1"),
                request: Box::new(request),
                version: None,
            }));
    }

    /// Handles the controller's response to the request with this number.
    pub(super) fn handle_controller_response(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        number: u64,
        response: &ControllerResponse,
    ) -> Result<(), OpenError> {
        let Some(then) = self.inquiries.open.remove(&number) else {
            return Ok(());
        };
        match (then, first_error_code(response)) {
            (NextStep::Answer(more, written), None)
                if !more.is_empty() || self.is_active_controller() =>
            {
                self.send_controller_requests(cx, more, written);
            }
            (NextStep::Answer(_, written), None) => {
                let token = self.inquiries.begin(NextStep::CatchUp(written));
                cx.effects
                    .tell(ZooKeeperNews::Inquiry(ControllerEvent::Quorum {
                        token,
                        version: 2,
                        request: rpc::Request::DescribeQuorum(describe_metadata()),
                        is_of_broker: true,
                    }));
            }
            (NextStep::CatchUp(written), _) => {
                let until = cx.now.monotonic.plus_ms(METADATA_MS);
                let end_offset = quorum_high_watermark(response).unwrap_or(i64::MAX);
                self.inquiries.behind.push((end_offset, until, written));
                self.complete_waiting_writes(cx);
            }
            (NextStep::Answer(_, (token, ..)), Some(code)) => {
                let outcome = Outcome {
                    zxid: self.tree.zxid,
                    answer: Answer::Refused(code),
                };
                self.route_outcome(cx, token, outcome);
            }
            (NextStep::Remove(_), Some(Code::ConnectionLoss)) => {
                self.inquiries.again_at = Some(cx.now.monotonic.plus_ms(RETRY_MS));
            }
            (NextStep::Remove(path), _) => self.replica.submit(cx, NOBODY, Ask::Remove { path })?,
        }
        Ok(())
    }

    /// Responds to a ZooKeeper client's write after the Kafka controller has applied it to the
    /// metadata. The response carries the znode's new `Stat`.
    pub(super) fn complete_write(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        write: ClientWrite,
    ) {
        let (token, path, mut done) = write;
        let Some(tip) = self.replica.tip() else {
            return;
        };
        if let (Done::Created { stat, .. } | Done::DataSet(stat), Some(znode)) =
            (&mut done, tip.get(&path))
        {
            *stat = znode.stat();
        }

        let outcome = Outcome {
            zxid: tip.zxid,
            answer: Answer::Done(vec![done]),
        };
        self.route_outcome(cx, token, outcome);
    }

    /// Tells whether this node is the active Kafka controller. If so, its ZooKeeper server need not
    /// wait for the metadata to catch up after a controller request.
    fn is_active_controller(&self) -> bool {
        self.replica.metadata().leader_id == self.config.node_id
    }

    /// Sends the delayed responses to clients' writes to Kafka's znodes. Each is held until this
    /// node's metadata reflects the write, or until a timeout.
    pub(super) fn complete_waiting_writes(&mut self, cx: &mut Cx<'_, S, impl ZooKeeperMessage>) {
        let now = cx.now.monotonic;
        let offset = self.replica.metadata().offset;
        let is_here = |(end_offset, until, _): &mut (i64, Instant, ClientWrite)| {
            *end_offset <= offset.saturating_add(1) || *until <= now
        };
        let here: Vec<_> = self.inquiries.behind.extract_if(.., is_here).collect();
        here.into_iter()
            .for_each(|(.., written)| self.complete_write(cx, written));
    }

    /// Forwards to the controller the topic deletions and leader elections that clients requested
    /// by writing znodes. Only the ZooKeeper leader does so; any other server forgets its pending
    /// controller requests.
    pub(super) fn submit_admin_requests(&mut self, cx: &mut Cx<'_, S, impl ZooKeeperMessage>) {
        self.inquiries.again_at = None;
        if !self.replica.leads() {
            self.inquiries.behind.clear();
            return self.inquiries.open.clear();
        }

        for path in kafka_tree::left(&self.tree) {
            let is_it = |then: &NextStep| matches!(then, NextStep::Remove(other) if *other == path);
            if self.inquiries.open.values().any(is_it) {
                continue;
            }

            let data = self
                .tree
                .get(&path)
                .and_then(|znode| znode.data.clone())
                .unwrap_or_default();
            let write = kafka_tree::Write::Create {
                path: &path,
                data: &data,
            };
            if let Verdict::Leave(request) =
                kafka_tree::verdict(&self.replica.metadata().image, &write, &|_| None)
            {
                self.send_controller_request(cx, request, NextStep::Remove(path));
            }
        }
    }
}

/// Builds a DescribeQuorum request for the metadata partition.
fn describe_metadata() -> DescribeQuorumRequest {
    let partitions = vec![PartitionData { partition_index: 0 }];
    DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: METADATA_TOPIC.into(),
            partitions,
        }],
    }
}

/// Returns the metadata log's high watermark from a successful DescribeQuorum response.
fn quorum_high_watermark(response: &ControllerResponse) -> Option<i64> {
    let ControllerResponse::Quorum(rpc::Response::DescribeQuorum(response)) = response else {
        return None;
    };
    let partition = response.topics.first()?.partitions.first()?;
    (partition.error_code == 0).then_some(partition.high_watermark)
}

/// Returns the first error of a controller's response as a ZooKeeper code, or `None` on success.
fn first_error_code(response: &ControllerResponse) -> Option<Code> {
    let codes: Vec<i16> = match response {
        ControllerResponse::CreateTopics(response) => response
            .topics
            .iter()
            .map(|topic| topic.error_code)
            .collect(),
        ControllerResponse::DeleteTopics(response) => response
            .responses
            .iter()
            .map(|topic| topic.error_code)
            .collect(),
        ControllerResponse::CreatePartitions(response) => response
            .results
            .iter()
            .map(|topic| topic.error_code)
            .collect(),
        ControllerResponse::AlterConfigs(response) => response
            .responses
            .iter()
            .map(|resource| resource.error_code)
            .collect(),
        ControllerResponse::AlterClientQuotas(response) => response
            .entries
            .iter()
            .map(|entry| entry.error_code)
            .collect(),
        ControllerResponse::AlterUserScramCredentials(response) => response
            .results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        ControllerResponse::AlterPartitionReassignments(response) => {
            let partitions = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions);
            let partitions = partitions.map(|partition| partition.error_code);
            std::iter::once(response.error_code)
                .chain(partitions)
                .collect()
        }
        ControllerResponse::CreateAcls(response) => response
            .results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        ControllerResponse::DeleteAcls(response) => response
            .filter_results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        ControllerResponse::ElectLeaders(response) => vec![response.error_code],
        ControllerResponse::Failed(error) => vec![error.code()],
        _ => Vec::new(),
    };

    let code = codes.into_iter().find(|code| *code != 0)?;
    Some(match ErrorCode::from_code(code) {
        Some(ErrorCode::TopicAlreadyExists) => Code::NodeExists,
        Some(ErrorCode::UnknownTopicOrPartition) => Code::NoNode,
        Some(
            ErrorCode::NotController | ErrorCode::RequestTimedOut | ErrorCode::KafkaStorageError,
        ) => Code::ConnectionLoss,
        _ => Code::BadArguments,
    })
}

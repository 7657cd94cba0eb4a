//! After handing over leadership, a stopping broker forwards late batches to the new leaders, and
//! acknowledges its own appends once they are committed there. This spares clients a failed request
//! and a retry pause during a restart.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_client::network::{Failure, Lane, Reply, RequestId, Target};
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ErrorCode, Records};

use super::Shard;
use super::replicas::address;
use crate::broker::acknowledgements::{AckCondition, AwaitedPartition};
use crate::broker::cluster_view::is_internal;
use crate::machine::Cx;
use crate::metadata::MetadataImage;
use crate::partition::api::{ProduceError, ProducePart, Produced};

/// The Produce versions for forwarding. The older ones name topics, for brokers without topic ids.
const PRODUCE_VERSIONS: (i16, i16) = (9, 13);
/// The pause before a retry to a new leader that does not know of its election yet, in ms.
const RETRY_MS: i64 = 2;

/// The late Produce batches that a stopping broker forwards to the partitions' new leaders. They
/// are sent in order, one at a time per partition.
#[derive(Clone, Debug, Default)]
pub(super) struct ForwardedBatches {
    batches: BTreeMap<TopicIdPartition, VecDeque<Batch>>,
    asked: SmallMap<RequestId, TopicIdPartition>,
    next: i64,
}

/// A produced batch to forward to its partition's new leader.
#[derive(Clone, Debug)]
struct Batch {
    number: i64,
    acks: i16,
    records: Bytes,
    /// The time at which the producer's request times out.
    until: Instant,
    /// The time at which to send the batch; `None` while the response is awaited.
    due: Option<Instant>,
}

impl ForwardedBatches {
    /// Tells whether no batch is being forwarded.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns when a stopping broker must next forward a Produce batch to its partition's new
    /// leader.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.batches
            .values()
            .filter_map(|batches| batches.front()?.due)
            .min()
    }

    /// Takes the oldest produced batch that waits to be forwarded to the partition's new leader.
    fn take_front(&mut self, id: TopicIdPartition) -> Option<Batch> {
        let batches = self.batches.get_mut(&id)?;
        let batch = batches.pop_front();
        if batches.is_empty() {
            self.batches.remove(&id);
        }
        batch
    }
}

impl<S: LogStore> Shard<S> {
    /// Returns the address of the partition's new leader, to which this broker forwards late
    /// batches during its controlled shutdown. Returns `None` at other times, and for internal
    /// topics.
    pub(super) fn next_leader(&self, id: TopicIdPartition) -> Option<Target> {
        self.forwarding_target(&self.published.image, id)
    }

    /// Returns the address of the partition's new leader, to which this broker forwards produced
    /// batches during its controlled shutdown. Returns `None` if the broker is not shutting down,
    /// no other broker leads, or the topic is internal.
    fn forwarding_target(&self, image: &MetadataImage, id: TopicIdPartition) -> Option<Target> {
        let config = &self.config;
        image
            .broker(config.node_id)
            .filter(|broker| broker.in_controlled_shutdown)?;

        // Writes to internal topics are allowed by the client's name, and the next leader would see
        // this broker's instead.
        image
            .topic_by_id(id.topic_id)
            .filter(|topic| !is_internal(&topic.name))?;
        let leader = image.partition(id.topic_id, id.partition)?.leader;
        if leader == config.node_id {
            return None;
        }
        address(image, leader, &config.inter_broker_listener_name)
    }

    /// Queues a produced batch to be forwarded to its partition's new leader during a controlled
    /// shutdown. Returns the condition that the client's response waits for.
    pub(super) fn forward_batch(
        &mut self,
        now: Instant,
        acks: i16,
        timeout_ms: i32,
        part: ProducePart,
    ) -> AwaitedPartition {
        let ProducePart {
            index,
            partition,
            records,
            ..
        } = part;
        let passed_on = &mut self.replicas.passed_on;
        let number = passed_on.next;
        passed_on.next += 1;

        let until = now.plus_ms(i64::from(timeout_ms));
        let batch = Batch {
            number,
            acks,
            records,
            until,
            due: Some(now),
        };
        passed_on
            .batches
            .entry(partition)
            .or_default()
            .push_back(batch);

        AwaitedPartition {
            partition,
            until: AckCondition::PassedOn,
            up_to: number,
            index,
        }
    }

    /// Forwards produced batches that reached this stopping broker after it handed over leadership.
    /// Each batch that is due goes to its partition's new leader, or fails if there is none.
    pub(super) fn forward_due_batches(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        let is_due = |batches: &VecDeque<Batch>| {
            batches
                .front()
                .is_some_and(|batch| batch.due.is_some_and(|at| at <= now))
        };
        let due = self
            .replicas
            .passed_on
            .batches
            .iter()
            .filter(|(_, batches)| is_due(batches));

        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            match self.next_leader(id) {
                Some(target) => self.send_batch(now, id, &target),
                None => {
                    self.complete_forwarded(
                        cx,
                        id,
                        Err(ProduceError::of(ErrorCode::NotLeaderOrFollower)),
                    );
                }
            }
        }
    }

    /// Forwards a partition's oldest queued Produce batch to the new leader at `target`. A stopping
    /// broker queues the batches that arrive after it has handed over leadership.
    fn send_batch(&mut self, now: Instant, id: TopicIdPartition, target: &Target) {
        let Some(topic) = self.published.image.topic_by_id(id.topic_id) else {
            return;
        };
        let passed_on = &mut self.replicas.passed_on;
        let Some(batch) = passed_on.batches.get_mut(&id).and_then(VecDeque::front_mut) else {
            return;
        };

        batch.due = None;
        let left_ms = batch.until.ms_since(now);
        let records = Records::Bytes(batch.records.clone());
        let data = PartitionProduceData {
            index: id.partition,
            records,
        };
        let topic = TopicProduceData {
            name: topic.name.clone(),
            topic_id: id.topic_id,
            partition_data: vec![data],
        };
        let request = ProduceRequest {
            // Forwarding needs a response even if the client wants none.
            acks: if batch.acks == 0 { 1 } else { batch.acks },
            timeout_ms: i32::try_from(left_ms).unwrap_or(i32::MAX),
            topic_data: vec![topic],
            ..ProduceRequest::default()
        };

        let link = (target, Lane::PassedOn);
        let asked =
            self.replicas
                .network
                .send_on(now, link, PRODUCE_VERSIONS, request, left_ms, true);
        self.replicas.passed_on.asked.insert(asked, id);
    }

    /// Handles the new leader's response to a batch that this broker forwarded while shutting down.
    /// Returns false if `reply` belongs to another request.
    pub(super) fn handle_forwarding_reply(&mut self, cx: &mut Cx<'_, S>, reply: &Reply) -> bool {
        let Some(id) = self.replicas.passed_on.asked.remove(&reply.id) else {
            return false;
        };
        let outcome = outcome(reply);
        let now = cx.now.monotonic;
        let batch = self
            .replicas
            .passed_on
            .batches
            .get_mut(&id)
            .and_then(VecDeque::front_mut);
        match batch {
            Some(batch) if is_leader_unready(&outcome) && batch.until > now => {
                batch.due = Some(now.plus_ms(RETRY_MS));
            }
            _ => self.complete_forwarded(cx, id, outcome),
        }
        true
    }

    /// Completes a produced batch that this broker forwarded to the partition's leader. Batches are
    /// forwarded one at a time, so `outcome` is that of the oldest. Responds to the producer if its
    /// request has nothing else pending.
    fn complete_forwarded(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        outcome: Result<Produced, ProduceError>,
    ) {
        let Some(batch) = self.replicas.passed_on.take_front(id) else {
            return;
        };
        if let Some((token, response)) =
            self.acknowledgements
                .complete_forwarded(id, batch.number, outcome)
        {
            self.reply(cx, token, response);
        }
    }

    /// Fails the requests that wait on a partition that this broker no longer leads. During a
    /// controlled shutdown, acks=all appends keep waiting until they are committed or lost.
    pub(super) fn handle_lost_leadership(
        &mut self,
        cx: &mut Cx<'_, S>,
        image: &MetadataImage,
        id: TopicIdPartition,
    ) {
        let error = ErrorCode::NotLeaderOrFollower;
        if self.forwarding_target(image, id).is_none() {
            return self.fail_delayed_responses(cx, id, error);
        }
        for until in [AckCondition::Durable, AckCondition::Deleted] {
            for (token, response) in
                self.acknowledgements
                    .complete_up_to(id, until, i64::MAX, Some(error))
            {
                self.reply(cx, token, response);
            }
        }
    }

    /// Responds to appends that this broker accepted as leader and that still await a commit, now
    /// that it is a follower. Committed appends succeed, and truncated appends fail. So do appends
    /// below the log start offset, since the log may have been reset past records that the new
    /// leader never had.
    pub(super) fn acknowledge_handed_over(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        if !self.acknowledgements.awaits(id, AckCondition::Committed) {
            return;
        }

        let Some(partition) = self
            .partitions
            .get(&id)
            .filter(|partition| partition.is_follower())
        else {
            return;
        };

        let is_trusting = cx.traces.planted().is(Mutation::DeletedTakenForCommitted);
        let start = if is_trusting {
            0
        } else {
            partition.log_start_offset()
        };
        let end = partition.log_end_offset();
        let high_watermark = partition.high_watermark();
        let error = ErrorCode::NotLeaderOrFollower;
        let unknown =
            self.acknowledgements
                .complete_up_to(id, AckCondition::Committed, start, Some(error));
        let lost = self.acknowledgements.fail_truncated(id, end, error);
        let committed =
            self.acknowledgements
                .complete_up_to(id, AckCondition::Committed, high_watermark, None);
        for (token, response) in unknown.into_iter().chain(lost).chain(committed) {
            self.reply(cx, token, response);
        }
    }
}

/// Tells whether a write forwarded to a partition's new leader has failed because that broker does
/// not know of its election yet.
fn is_leader_unready(outcome: &Result<Produced, ProduceError>) -> bool {
    let codes = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::UnknownTopicId,
        ErrorCode::UnknownTopicOrPartition,
    ];
    outcome
        .as_ref()
        .is_err_and(|error| codes.contains(&error.code))
}

/// Decodes the Produce response for a batch that this stopping broker forwarded to the partition's
/// new leader. A missing response becomes an error that the client retries.
fn outcome(reply: &Reply) -> Result<Produced, ProduceError> {
    let unheard = || ProduceError::of(ErrorCode::NotLeaderOrFollower);
    let answer = match reply.decode::<ProduceResponse>() {
        Ok(response) => response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partition_responses)
            .next(),
        Err(Failure::TimedOut) => return Err(ProduceError::of(ErrorCode::RequestTimedOut)),
        Err(_) => None,
    };
    let answer = answer.ok_or_else(unheard)?;
    let produced = Produced {
        base_offset: answer.base_offset,
        log_append_time: answer.log_append_time_ms,
        log_start_offset: answer.log_start_offset,
    };

    match ErrorCode::of(answer.error_code) {
        ErrorCode::None => Ok(produced),
        code => Err(ProduceError {
            code,
            message: answer.error_message,
            records: answer
                .record_errors
                .into_iter()
                .map(|error| (error.batch_index, error.batch_index_error_message))
                .collect(),
            log_start_offset: answer.log_start_offset,
            appended: (answer.base_offset >= 0).then_some(produced),
        }),
    }
}

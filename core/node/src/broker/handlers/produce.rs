//! Produce: appends batches (KIP-98, 467, 516, 951).

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use ottla_protocol::{ErrorCode, Records, Str, Uuid};
use ottla_record::{BatchHeader, CompressionType, MAGIC_V2, entries};

use super::partial_answer::PartialAnswer;
use super::{Env, Handled, Outcome, Pending};
use crate::broker::ShardEvent;
use crate::broker::cluster_view::is_internal;
use crate::broker::current_leaders::CurrentLeaders;
use crate::broker::fan_out::{FanOut, held_here, held_here_by_id, led_here, led_here_by_id};
use crate::broker::request::Request;
use crate::broker::shard::{Content, Dialect, TransactionalWrite};
use crate::coordinator::{Producer, Token};
use crate::machine::Effect;
use crate::metrics::producers::Written;
use crate::partition::api::{Acks, DataRequest, ProduceError, ProducePart, Produced};
use crate::replication::fetcher;
use crate::request::ApiError;

/// The first version that names topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;
/// The first version whose errors name the current leader (KIP-951).
const CURRENT_LEADER_VERSION: i16 = 10;
/// The first version whose clients know TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_VERSION: i16 = 11;
/// The first version that requires record format v2 (KIP-98).
const BATCHES_VERSION: i16 = 3;
/// The first version that may carry zstd (KIP-110).
const PRODUCE_VERSION_ZSTD: i16 = 7;
/// The byte position in a batch at which its producer id ends; a shorter batch has none.
const PRODUCER_ID_END: usize = 51;
/// The client id that may write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";

/// A Produce response under construction, waiting for results from the shards that own the
/// request's partitions.
#[derive(Clone, Debug)]
pub(crate) struct PendingProduce {
    partial: PartialAnswer<ProduceResponse>,
    acks: i16,
    /// One item for each part, by its index.
    batches: Vec<BatchCount>,
}

/// The number of records that a part of a Produce request writes to its topic.
#[derive(Clone, Copy, Debug, Default)]
struct BatchCount {
    topic_id: Uuid,
    records: u64,
}

/// One partition of the request: its id and the records to append, or its error.
type ValidatedPartition = Result<(TopicIdPartition, Bytes), ErrorCode>;

/// The index of each topic's and partition's entry in a Produce response. A partition that the
/// request names twice gets only one entry.
#[derive(Debug, Default)]
struct ResponseIndexes {
    topics: BTreeMap<(Str, Uuid), usize>,
    partitions: BTreeMap<(usize, i32), usize>,
}

/// Handles a Produce request: validates each partition's records, and passes them to the shard that
/// owns the partition.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: ProduceRequest = request.decode(body)?;
    let validated = validate_request(&asked, request.version);
    let producer = validated.as_ref().ok().copied().flatten();
    let refusal = validated.err();
    let transaction = asked.transactional_id.zip(producer);
    let acks = Acks {
        required: asked.acks,
        timeout_ms: asked.timeout_ms,
        may_pass_on: transaction.is_none() && may_pass_on(env, request),
    };

    let mut pending = PendingProduce {
        partial: PartialAnswer::new(),
        acks: acks.required,
        batches: Vec::new(),
    };
    let response = &mut pending.partial.response;
    let decided = validate_topics(
        env,
        request,
        acks,
        refusal.as_ref(),
        asked.topic_data,
        response,
    );

    // Refused partitions get their errors now, and the others go to their shards.
    let mut fan_out = FanOut::over(env.config, env.shards);
    for (at, (topic, decisions)) in response.responses.iter_mut().zip(decided).enumerate() {
        let answers = topic.partition_responses.iter_mut();
        for (place, (answer, decision)) in answers.zip(decisions).enumerate() {
            let index = pending.partial.places.add((at, place));
            match decision {
                Ok((partition, records)) => {
                    pending.batches.push(BatchCount {
                        topic_id: partition.topic_id,
                        records: records_in(&records),
                    });
                    let part = ProducePart {
                        index,
                        partition,
                        records,
                        walk: None,
                    };
                    fan_out.add(partition, part);
                }
                Err(code) => {
                    pending.batches.push(BatchCount::default());
                    let error = ProduceError {
                        message: refusal.as_ref().and_then(|refusal| refusal.message.clone()),
                        ..ProduceError::of(code)
                    };
                    set_partition_error(answer, error);
                }
            }
        }
    }

    let token = env.token(request);
    pending.partial.tell(env, fan_out, |parts| {
        shard_event(token, request.version, acks, transaction.clone(), parts)
    });
    respond_or_wait(env, request, pending)
}

/// Adds an entry to `response` for each partition of `topics`, and returns their validated records
/// in the same order. A partition that is named twice keeps its later records. A `refusal` of the
/// whole request is the error of every partition.
fn validate_topics<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    acks: Acks,
    refusal: Option<&ApiError>,
    topics: Vec<TopicProduceData>,
    response: &mut ProduceResponse,
) -> Vec<Vec<ValidatedPartition>> {
    let mut indexes = ResponseIndexes::default();
    let mut decided = Vec::with_capacity(topics.len());
    for topic in topics {
        if topic.partition_data.is_empty() {
            continue;
        }

        let at = indexes.topic(response, &topic.name, topic.topic_id);
        if at == decided.len() {
            decided.push(Vec::with_capacity(topic.partition_data.len()));
        }
        let (Some(answer), Some(decisions)) = (response.responses.get_mut(at), decided.get_mut(at))
        else {
            continue;
        };

        for partition in topic.partition_data {
            let place = indexes.partition_position(answer, at, partition.index);
            let decision = match refusal {
                Some(refusal) => Err(refusal.code),
                None => {
                    validate_partition(env, request, acks, &topic.name, topic.topic_id, partition)
                }
            };
            match decisions.get_mut(place) {
                Some(earlier) => *earlier = decision,
                None => decisions.push(decision),
            }
        }
    }
    decided
}

/// Builds the event that asks a shard to append `parts`. `transaction` holds the transactional id
/// and its producer, if the batches belong to a transaction.
fn shard_event(
    token: Token,
    version: i16,
    acks: Acks,
    transaction: Option<(Str, Producer)>,
    parts: Vec<ProducePart>,
) -> ShardEvent {
    let Some((transactional_id, producer)) = transaction else {
        let request = DataRequest::Produce {
            version,
            acks: acks.required,
            timeout_ms: acks.timeout_ms,
            may_pass_on: acks.may_pass_on,
            parts,
        };
        return ShardEvent::Data { token, request };
    };

    ShardEvent::Transactional(Box::new(TransactionalWrite {
        token,
        transactional_id,
        producer,
        dialect: Dialect::of(version, ABORTABLE_VERSION),
        content: Content::Records {
            version,
            acks,
            parts,
        },
    }))
}

/// Counts the records of the first batch, or the entries of a legacy message set.
fn records_in(records: &Bytes) -> u64 {
    BatchHeader::read(records).map_or_else(
        |_| entries(records).count() as u64,
        |header| header.records_count.try_into().unwrap_or(0),
    )
}

impl PendingProduce {
    /// Reports to the metrics how many records this Produce request wrote to each topic. `parts`
    /// pairs each partition's index in the request with its result; failures are not counted.
    pub(super) fn count<S: LogStore>(
        &self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        parts: &[(usize, Result<Produced, ProduceError>)],
    ) {
        let mut written = parts
            .iter()
            .filter(|(_, result)| result.is_ok())
            .filter_map(|(index, _)| self.batches.get(*index))
            .peekable();

        // Consecutive parts of one topic are reported together.
        while let Some(first) = written.next() {
            let topic_id = first.topic_id;
            let mut records = first.records;
            while let Some(next) = written.next_if(|batch| batch.topic_id == topic_id) {
                records += next.records;
            }
            let client_id = request.context.client_id.clone().unwrap_or_default();
            env.cx.effects.push(Effect::Written(Written {
                topic_id,
                client_id,
                records,
            }));
        }
    }
}

impl ResponseIndexes {
    /// Returns the index of the topic's entry in the response, adding one if necessary.
    fn topic(&mut self, response: &mut ProduceResponse, name: &Str, topic_id: Uuid) -> usize {
        *self
            .topics
            .entry((name.clone(), topic_id))
            .or_insert_with(|| {
                let name = name.clone();
                response.responses.push(TopicProduceResponse {
                    name,
                    topic_id,
                    ..Default::default()
                });
                response.responses.len() - 1
            })
    }

    /// Finds or adds the Produce response's entry for partition number `index`, and returns its
    /// position within `topic`. `at` is the position of `topic` within the response.
    fn partition_position(
        &mut self,
        topic: &mut TopicProduceResponse,
        at: usize,
        index: i32,
    ) -> usize {
        *self.partitions.entry((at, index)).or_insert_with(|| {
            topic.partition_responses.push(PartitionProduceResponse {
                index,
                ..Default::default()
            });
            topic.partition_responses.len() - 1
        })
    }
}

/// Checks the first batch of each partition for errors that fail the whole request. Returns the
/// producer of the transactional batches, if there are any.
fn validate_request(asked: &ProduceRequest, version: i16) -> Result<Option<Producer>, ApiError> {
    let mut is_fatal = false;
    let mut transactional = None;
    let partitions = asked
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    for partition in partitions {
        let Records::Bytes(records) = &partition.records else {
            continue;
        };
        let Some(first) = entries(records).next() else {
            continue;
        };
        let first =
            first.map_err(|error| ApiError::new(ErrorCode::CorruptMessage, error.to_string()))?;

        if first.attributes.is_transactional() {
            if asked.transactional_id.is_none() {
                let code = ErrorCode::TransactionalIdAuthorizationFailed;
                return Err(ApiError::bare(code));
            }

            if let Ok(header) = BatchHeader::read(records)
                && header.has_producer_id()
            {
                let producer = Producer {
                    id: header.producer_id,
                    epoch: header.producer_epoch,
                };
                if *transactional.get_or_insert(producer) != producer {
                    let sentence = "Transactional records contained more than one producer ID";
                    return Err(ApiError::new(ErrorCode::InvalidProducerIdMapping, sentence));
                }
            }
        }

        // An unknown codec fails the whole request only in versions without zstd; a batch too short
        // for its producer id always does.
        let is_too_short = first.size < PRODUCER_ID_END;
        let has_unknown_codec =
            version < PRODUCE_VERSION_ZSTD && first.attributes.compression().is_none();
        is_fatal |= first.magic == MAGIC_V2 && (is_too_short || has_unknown_codec);
    }

    if is_fatal {
        Err(ApiError::bare(ErrorCode::UnknownServerError))
    } else {
        Ok(transactional)
    }
}

/// Tells whether this broker, in controlled shutdown, may forward batches to the new leaders of its
/// former partitions.
///
/// It does not forward a batch twice, or for a client that gets its metadata on this connection.
/// That client needs an error to refresh it, while others refresh elsewhere once they are
/// disconnected.
fn may_pass_on<S: LogStore>(env: &Env<'_, '_, S>, request: &Request) -> bool {
    let is_broker = || {
        request
            .context
            .client_id
            .as_deref()
            .is_some_and(fetcher::is_client_id)
    };

    // With ACLs the next leader would judge this broker's principal, and not the client's.
    is_shutting_down(env)
        && !env.has_named_leaders
        && !is_broker()
        && env.config.authorizer.is_none()
}

/// Tells whether this broker is in controlled shutdown.
fn is_shutting_down<S: LogStore>(env: &Env<'_, '_, S>) -> bool {
    env.image()
        .broker(env.config.node_id)
        .is_some_and(|broker| broker.in_controlled_shutdown)
}

/// Validates one partition of a Produce request, checking for errors in Kafka's order. With
/// `acks.may_pass_on`, this broker need not be the leader, since it can forward the records during
/// its shutdown.
fn validate_partition<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    acks: Acks,
    name: &Str,
    topic_id: Uuid,
    partition: PartitionProduceData,
) -> ValidatedPartition {
    let PartitionProduceData { index, records } = partition;
    let image = env.image();
    let config = env.config;
    let found = match (request.version, acks.may_pass_on) {
        (TOPIC_ID_VERSION.., false) => led_here_by_id(image, config, topic_id, index),
        (TOPIC_ID_VERSION.., true) => held_here_by_id(image, config, topic_id, index),
        (_, false) => led_here(image, config, name, index),
        (_, true) => held_here(image, config, name, index),
    };
    // Kafka reports a wrong leader only after it has checked the records and `acks`.
    if let Err(error) = found
        && error != ErrorCode::NotLeaderOrFollower
    {
        return Err(error);
    }

    let Records::Bytes(records) = records else {
        return Err(ErrorCode::InvalidRecord);
    };
    check_format(&records, request.version)?;
    if !(-1..=1).contains(&acks.required) {
        return Err(ErrorCode::InvalidRequiredAcks);
    }

    let id = found?;
    let topic = env.image().topic_by_id(id.topic_id);
    if topic.is_some_and(|topic| is_internal(&topic.name))
        && request.context.client_id.as_deref() != Some(ADMIN_CLIENT)
    {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok((id, records))
}

/// Checks that a partition's produced records are exactly one batch of format v2, with a
/// compression that the Produce `version` allows. Older message formats are accepted only below
/// `BATCHES_VERSION`.
fn check_format(records: &Bytes, version: i16) -> Result<(), ErrorCode> {
    let corrupt = |_| ErrorCode::CorruptMessage;
    let mut entries = entries(records);
    let first = entries
        .next()
        .ok_or(ErrorCode::InvalidRecord)?
        .map_err(corrupt)?;
    if first.magic != MAGIC_V2 {
        if version >= BATCHES_VERSION {
            return Err(ErrorCode::InvalidRecord);
        }
        return Ok(());
    }

    if version < PRODUCE_VERSION_ZSTD
        && first.attributes.compression() == Some(CompressionType::Zstd)
    {
        return Err(ErrorCode::UnsupportedCompressionType);
    }

    match entries.next().transpose().map_err(corrupt)? {
        Some(_) => Err(ErrorCode::InvalidRecord),
        None => Ok(()),
    }
}

/// Writes the error into a partition's response entry.
fn set_partition_error(answer: &mut PartitionProduceResponse, error: ProduceError) {
    answer.error_code = error.code.code();
    answer.base_offset = error.appended.map_or(-1, |appended| appended.base_offset);
    answer.log_append_time_ms = error
        .appended
        .map_or(-1, |appended| appended.log_append_time);
    answer.log_start_offset = error.log_start_offset;
    answer.error_message = error.message;
    answer.record_errors = error
        .records
        .into_iter()
        .map(|(batch_index, message)| BatchIndexAndErrorMessage {
            batch_index,
            batch_index_error_message: message,
        })
        .collect();
}

/// Adds one shard's append results to the response, and completes the request once all are in.
pub(crate) fn resume<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut pending: PendingProduce,
    parts: Vec<(usize, Result<Produced, ProduceError>)>,
) -> Handled<S> {
    pending
        .partial
        .fill(parts, |response, (topic, place), outcome| {
            let topic = response.responses.get_mut(topic);
            let Some(answer) = topic.and_then(|topic| topic.partition_responses.get_mut(place))
            else {
                return;
            };
            match outcome {
                Ok(produced) => {
                    answer.base_offset = produced.base_offset;
                    answer.log_append_time_ms = produced.log_append_time;
                    answer.log_start_offset = produced.log_start_offset;
                }
                Err(error) => set_partition_error(answer, error),
            }
        });
    respond_or_wait(env, request, pending)
}

/// Tells clients who leads the partitions that this broker does not (KIP-951).
fn add_current_leaders<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    response: &mut ProduceResponse,
) {
    let mut leaders = CurrentLeaders::default();
    let is_leaving = is_shutting_down(env);
    for topic in &mut response.responses {
        let topic_id = match request.version {
            TOPIC_ID_VERSION.. => Some(topic.topic_id),
            _ => env.image().topic(&topic.name).map(|topic| topic.id),
        };
        let Some(topic_id) = topic_id else { continue };

        for answer in &mut topic.partition_responses {
            let leads = || {
                let registration = env.image().partition(topic_id, answer.index);
                registration.is_none_or(|partition| partition.leader == env.config.node_id)
            };
            // A forwarded batch names the new leader too, so that the next one goes straight there.
            let is_passed_on =
                is_leaving && answer.error_code == ErrorCode::None.code() && !leads();
            let is_misdirected = answer.error_code == ErrorCode::NotLeaderOrFollower.code();
            if (is_misdirected || is_passed_on)
                && let Some((leader_id, leader_epoch)) =
                    leaders.of(env.image(), topic_id, answer.index)
            {
                answer.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
        }
    }

    response.node_endpoints = leaders
        .endpoints(env.image(), &request.context.listener)
        .map(|(node_id, host, port, rack)| NodeEndpoint {
            node_id,
            host,
            port,
            rack,
        })
        .collect();
}

/// Responds to a Produce request if all shards have reported their results, and otherwise keeps
/// waiting. With `acks=0` there is no response, so an error closes the connection to alert the
/// producer.
fn respond_or_wait<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    pending: PendingProduce,
) -> Handled<S> {
    if !pending.partial.is_whole() {
        return Ok(Outcome::Wait(Box::new(Pending::Produce(pending))));
    }

    let mut response = pending.partial.response;
    if pending.acks != 0 {
        if request.version >= CURRENT_LEADER_VERSION {
            add_current_leaders(env, request, &mut response);
        }
        return Ok(Outcome::Reply(request.respond(&response, [])));
    }

    let topics = response.responses.iter();
    let mut answers = topics.flat_map(|topic| &topic.partition_responses);
    let Some(failed) = answers.find(|answer| answer.error_code != 0) else {
        return Ok(Outcome::Silent);
    };
    let error = ErrorCode::from_code(failed.error_code);
    Err(format!(
        "a Produce request with acks=0 failed with {error:?}"
    ))
}

//! AddPartitionsToTxn, from producers and from other brokers, and AddOffsetsToTxn.

use ottla_base::ids::{TopicPartition, grouped};
use ottla_base::tree::IntoTree as _;
use ottla_log::LogStore;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, ValidatedRequest, compatible_error_code};
use crate::broker::cluster_view::{OFFSETS_TOPIC, is_internal};
use crate::broker::fan_out::leader_of;
use crate::broker::internal_topics;
use crate::broker::request::Request;
use crate::coordinator::Producer;
use crate::coordinator::group::partition_for;
use crate::coordinator::transaction::{
    AddMode, AddPartitions, Step, TransactionRequest, TransactionResponse,
};
use crate::metadata::MetadataImage;
use crate::request::repeats::drop_repeats;

/// The first version that brokers send each other, for several transactions at once.
const BROKERS_VERSION: i16 = 4;

/// Splits an AddPartitionsToTxn request into one validated coordinator request for each
/// transaction.
pub(crate) fn steps(
    image: &MetadataImage,
    version: i16,
    mut asked: AddPartitionsToTxnRequest,
) -> Vec<ValidatedRequest> {
    if version < BROKERS_VERSION {
        let producer = Producer {
            id: asked.v3_and_below_producer_id,
            epoch: asked.v3_and_below_producer_epoch,
        };
        let id = &asked.v3_and_below_transactional_id;
        return vec![coordinator_request(
            image,
            id,
            producer,
            &asked.v3_and_below_topics,
            AddMode::Explicit,
        )];
    }

    // Each step writes the whole transaction. Brokers name a transaction once.
    drop_repeats(&mut asked.transactions, |transaction| {
        transaction.transactional_id.clone()
    });
    let steps = asked.transactions.iter().map(|asked| {
        let producer = Producer {
            id: asked.producer_id,
            epoch: asked.producer_epoch,
        };
        let mode = if asked.verify_only {
            AddMode::Verify
        } else {
            AddMode::Implicit
        };
        coordinator_request(
            image,
            &asked.transactional_id,
            producer,
            &asked.topics,
            mode,
        )
    });
    steps.collect()
}

/// Builds the coordinator's request for one transaction, or a refusal if any partition is invalid:
/// all are added, or none.
fn coordinator_request(
    image: &MetadataImage,
    id: &Str,
    producer: Producer,
    topics: &[AddPartitionsToTxnTopic],
    mode: AddMode,
) -> ValidatedRequest {
    let partitions = topics
        .iter()
        .flat_map(|topic| TopicPartition::each(&topic.name, &topic.partitions));
    let add = AddPartitions {
        producer,
        partitions: partitions.into_set(),
        mode,
    };
    let fault = |TopicPartition { topic, partition }: &TopicPartition| {
        if mode == AddMode::Explicit && is_internal(topic) {
            return Some(ErrorCode::TopicAuthorizationFailed);
        }
        leader_of(image, topic, *partition)
            .is_none()
            .then_some(ErrorCode::UnknownTopicOrPartition)
    };

    if add
        .partitions
        .iter()
        .any(|partition| fault(partition).is_some())
    {
        return Err(add.answer(id, |partition| {
            fault(partition).unwrap_or(ErrorCode::OperationNotAttempted)
        }));
    }
    Ok(TransactionRequest::Step(id.detached(), Step::Add(add)))
}

/// Turns AddOffsetsToTxn into a coordinator request that adds the group's `__consumer_offsets`
/// partition to the transaction. If that topic does not exist yet, the partition is computed from
/// `offsets.topic.num.partitions`.
pub(crate) fn of_group<S: LogStore>(
    env: &Env<'_, '_, S>,
    asked: &AddOffsetsToTxnRequest,
) -> TransactionRequest {
    let partition = match internal_topics::coordinator(env.image(), OFFSETS_TOPIC, &asked.group_id)
    {
        Some((id, _)) => id.partition,
        None => partition_for(&asked.group_id, env.config.offsets_topic_num_partitions),
    };
    let add = AddPartitions {
        producer: Producer {
            id: asked.producer_id,
            epoch: asked.producer_epoch,
        },
        partitions: [TopicPartition {
            topic: Str::from_static(OFFSETS_TOPIC),
            partition,
        }]
        .into(),
        mode: AddMode::Explicit,
    };
    TransactionRequest::Step(asked.transactional_id.detached(), Step::Add(add))
}

/// Builds the AddOffsetsToTxn response from the coordinator's result.
pub(crate) fn group_added(
    request: &Request,
    answers: &[TransactionResponse],
) -> AddOffsetsToTxnResponse {
    let error = match answers {
        [TransactionResponse::Added(_, errors)] => errors.values().next().copied(),
        _ => None,
    };
    let error_code = compatible_error_code(request, error.unwrap_or(ErrorCode::UnknownServerError));
    AddOffsetsToTxnResponse {
        error_code,
        ..Default::default()
    }
}

/// Builds the AddPartitionsToTxn response from the coordinators' results.
pub(crate) fn added(
    request: &Request,
    answers: Vec<TransactionResponse>,
) -> AddPartitionsToTxnResponse {
    let mut response = AddPartitionsToTxnResponse::default();
    for answer in answers {
        let TransactionResponse::Added(transactional_id, errors) = answer else {
            continue;
        };
        let partitions = errors
            .into_iter()
            .map(|(TopicPartition { topic, partition }, error)| {
                let partition_error_code = compatible_error_code(request, error);
                (
                    topic,
                    AddPartitionsToTxnPartitionResult {
                        partition_index: partition,
                        partition_error_code,
                    },
                )
            });
        let topic_results = grouped(partitions)
            .map(
                |(name, results_by_partition)| AddPartitionsToTxnTopicResult {
                    name,
                    results_by_partition,
                },
            )
            .collect();

        if request.version < BROKERS_VERSION {
            response.results_by_topic_v3_and_below = topic_results;
        } else {
            response
                .results_by_transaction
                .push(AddPartitionsToTxnResult {
                    transactional_id,
                    topic_results,
                });
        }
    }
    response
}

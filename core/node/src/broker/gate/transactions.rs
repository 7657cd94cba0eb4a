//! The rules of requests about producers and their transactions.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnTopicResult;
use ottla_protocol::messages::*;
use ottla_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::{Denied, PermissionResult, RuleContext};
use crate::authorizer::Operation::{
    Alter, ClusterAction, Describe, IdempotentWrite, Read, TwoPhaseCommit, Write,
};
use crate::authorizer::Resource::{Cluster, Group, Topic, TransactionalId};

/// Requires Write permission on the transactional id, and TwoPhaseCommit if requested. Without an
/// id, requires Write on some topic or IdempotentWrite on the cluster.
pub(crate) fn init_producer_id(
    check: &mut RuleContext<'_, InitProducerIdResponse>,
    asked: &mut InitProducerIdRequest,
) -> PermissionResult {
    let access = check.access;
    let ruling = match asked.transactional_id.as_deref().map(TransactionalId) {
        Some(id) if asked.enable2_pc => access
            .require(Write, id)
            .and(access.require(TwoPhaseCommit, id)),
        Some(id) => access.require(Write, id),
        None if access.may_write_some_topic() => Ok(()),
        None => access.require(IdempotentWrite, Cluster),
    };
    ruling.inspect_err(|_| check.amend(|_, answer| answer.producer_epoch = -1))
}

/// Authorises AddPartitionsToTxn. A producer needs Write on the transactional id and on every
/// topic. From version 4 on only brokers send the request, and they need ClusterAction instead.
pub(crate) fn add_partitions_to_txn(
    check: &mut RuleContext<'_, AddPartitionsToTxnResponse>,
    asked: &mut AddPartitionsToTxnRequest,
) -> PermissionResult {
    let access = check.access;
    // From version 4 on, only brokers send this request.
    if check.version >= 4 {
        return access.require(ClusterAction, Cluster);
    }
    access.require(Write, TransactionalId(&asked.v3_and_below_transactional_id))?;

    let refusals: Vec<AddPartitionsToTxnTopicResult> = check
        .remove_denied(&mut asked.v3_and_below_topics, |access, topic| {
            access.require(Write, Topic(&topic.name))
        });
    let Some(denied) = check.parted.take() else {
        return Ok(());
    };

    // Partitions are added all or none.
    check.amend(move |access, answer| {
        for result in &mut answer.results_by_topic_v3_and_below {
            let topic = access.image.topic(&result.name);
            for partition in &mut result.results_by_partition {
                let index = partition.partition_index;
                if !topic.is_some_and(|topic| topic.partitions.contains_key(&index)) {
                    partition.partition_error_code = ErrorCode::UnknownTopicOrPartition.code();
                }
            }
        }
        answer
            .results_by_topic_v3_and_below
            .extend_from_slice(&refusals);
    });

    let mut others = Denied::new(ErrorCode::OperationNotAttempted);
    others.lacks = denied.lacks;
    Err(others)
}

/// Authorises an AddOffsetsToTxn request, which needs Write permission on the transactional id and
/// Read on the group.
pub(crate) fn add_offsets_to_txn(
    check: &mut RuleContext<'_, AddOffsetsToTxnResponse>,
    asked: &mut AddOffsetsToTxnRequest,
) -> PermissionResult {
    check
        .access
        .require(Write, TransactionalId(&asked.transactional_id))?;
    check.access.require(Read, Group(&asked.group_id))
}

/// Authorises a TxnOffsetCommit request, which requires Write permission on the transactional id
/// and Read on the group. Topics without Read permission are refused individually.
pub(crate) fn txn_offset_commit(
    check: &mut RuleContext<'_, TxnOffsetCommitResponse>,
    asked: &mut TxnOffsetCommitRequest,
) -> PermissionResult {
    check
        .access
        .require(Write, TransactionalId(&asked.transactional_id))?;
    check.access.require(Read, Group(&asked.group_id))?;
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| access.require_topic(Read, &topic.name, topic.topic_id),
    );
    Ok(())
}

/// Authorises an EndTxn request, which needs Write permission on the transactional id.
pub(crate) fn end_txn(
    check: &mut RuleContext<'_, EndTxnResponse>,
    asked: &mut EndTxnRequest,
) -> PermissionResult {
    check
        .access
        .require(Write, TransactionalId(&asked.transactional_id))
}

/// Authorises a WriteTxnMarkers request, which needs ClusterAction or Alter on the cluster. Alter
/// lets an operator abort a hanging transaction (KIP-664).
pub(crate) fn write_txn_markers(
    check: &mut RuleContext<'_, WriteTxnMarkersResponse>,
    _: &mut WriteTxnMarkersRequest,
) -> PermissionResult {
    check
        .access
        .require(Alter, Cluster)
        .or_else(|_| check.access.require(ClusterAction, Cluster))
}

/// Requires Describe permission on each transactional id, and hides the topics that the principal
/// may not describe.
pub(crate) fn describe_transactions(
    check: &mut RuleContext<'_, DescribeTransactionsResponse>,
    asked: &mut DescribeTransactionsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.transactional_ids,
        |response| &mut response.transaction_states,
        |access, id| access.require(Describe, TransactionalId(id)),
    );
    check.amend(|access, answer| {
        for state in &mut answer.transaction_states {
            state
                .topics
                .retain(|topic| access.allows(Describe, Topic(&topic.topic)));
        }
    });
    Ok(())
}

/// Authorises a ListTransactions request by hiding from its response the transactional ids that the
/// principal may not describe.
pub(crate) fn list_transactions(
    check: &mut RuleContext<'_, ListTransactionsResponse>,
    _: &mut ListTransactionsRequest,
) -> PermissionResult {
    check.amend(|access, answer| {
        answer.transaction_states.retain(|transaction| {
            access.allows(Describe, TransactionalId(&transaction.transactional_id))
        });
    });
    Ok(())
}

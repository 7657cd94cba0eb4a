//! The rules of requests about topics.

use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::*;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_record::entries;

use super::{Denied, PermissionResult, RuleContext};
use crate::authorizer::Access;
use crate::authorizer::Operation::{
    Alter, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use crate::authorizer::Resource::{Cluster, Topic, TransactionalId};

/// Requires Write permission on each topic, and on the transactional id if a batch is
/// transactional.
pub(crate) fn produce(
    check: &mut RuleContext<'_, ProduceResponse>,
    asked: &mut ProduceRequest,
) -> PermissionResult {
    let partitions = asked
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    let mut batches =
        partitions.filter_map(|partition| entries(partition.records.bytes()?).next()?.ok());
    let transaction = match &asked.transactional_id {
        _ if !batches.any(|batch| batch.attributes.is_transactional()) => Ok(()),
        Some(id) => check.access.require(Write, TransactionalId(id)),
        None => Err(Denied::new(ErrorCode::TransactionalIdAuthorizationFailed)),
    };
    let judge = |access: Access<'_>, topic: &produce_request::TopicProduceData| {
        transaction
            .clone()
            .and_then(|()| access.require_topic(Write, &topic.name, topic.topic_id))
    };
    check.filter_authorized(&mut asked.topic_data, |answer| &mut answer.responses, judge);
    check.is_last = asked.acks == 0 && check.parted.is_some();
    Ok(())
}

/// Authorises a ListOffsets request, which needs Describe permission on each topic. Denied topics
/// are taken out of the request.
pub(crate) fn list_offsets(
    check: &mut RuleContext<'_, ListOffsetsResponse>,
    asked: &mut ListOffsetsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| access.require(Describe, Topic(&topic.name)),
    );
    Ok(())
}

/// Authorises an OffsetForLeaderEpoch request, which needs either ClusterAction permission on the
/// cluster or Describe on each topic.
pub(crate) fn offset_for_leader_epoch(
    check: &mut RuleContext<'_, OffsetForLeaderEpochResponse>,
    asked: &mut OffsetForLeaderEpochRequest,
) -> PermissionResult {
    if !check.access.allows(ClusterAction, Cluster) {
        check.filter_authorized(
            &mut asked.topics,
            |response| &mut response.topics,
            |access, topic| access.require(Describe, Topic(&topic.topic)),
        );
    }
    Ok(())
}

/// Authorises a DeleteRecords request, which needs Delete permission on each topic.
pub(crate) fn delete_records(
    check: &mut RuleContext<'_, DeleteRecordsResponse>,
    asked: &mut DeleteRecordsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| access.require(Delete, Topic(&topic.name)),
    );
    Ok(())
}

/// Requires Read permission on each topic.
pub(crate) fn describe_producers(
    check: &mut RuleContext<'_, DescribeProducersResponse>,
    asked: &mut DescribeProducersRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| {
            access
                .require(Read, Topic(&topic.name))
                .map_err(Denied::spoken)
        },
    );
    Ok(())
}

/// Authorises a Metadata request. Each named topic needs Describe permission, and Create if it
/// would be auto-created. Other topics that the principal may not describe are removed from the
/// response.
pub(crate) fn metadata(
    check: &mut RuleContext<'_, MetadataResponse>,
    asked: &mut MetadataRequest,
) -> PermissionResult {
    let creates = asked.allow_auto_topic_creation && check.access.config.auto_create_topics_enable;
    let mut refusals: Vec<MetadataResponseTopic> = Vec::new();
    if let Some(topics) = &mut asked.topics {
        refusals = check.remove_denied(topics, |access, topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            access.require_topic(Describe, name, topic.topic_id)?;
            if creates && topic.topic_id == Uuid::ZERO && access.image.topic(name).is_none() {
                access.require_on_topic_or_cluster(Create, name)
            } else {
                Ok(())
            }
        });
    }

    for refusal in &mut refusals {
        let is_named = refusal.topic_id == Uuid::ZERO || check.version < 12;
        refusal.name = is_named.then(|| refusal.name.take().unwrap_or_default());
    }

    // In version 0 a list that has become empty asks for all topics.
    let is_emptied = !refusals.is_empty() && asked.topics.as_ref().is_some_and(Vec::is_empty);
    check.amend(move |access, answer| {
        answer.topics.retain_mut(|topic| {
            let Some(name) = &topic.name else { return true };
            access.narrow(&mut topic.topic_authorized_operations, Topic(name));
            !is_emptied && access.allows(Describe, Topic(name))
        });
        answer.topics.extend_from_slice(&refusals);
        access.narrow(&mut answer.cluster_authorized_operations, Cluster);
    });
    Ok(())
}

/// Authorises a CreateTopics request, which needs Create permission on the cluster or on each
/// topic. Without DescribeConfigs permission, the response omits the topic's settings.
pub(crate) fn create_topics(
    check: &mut RuleContext<'_, CreateTopicsResponse>,
    asked: &mut CreateTopicsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| {
            access
                .require_on_topic_or_cluster(Create, &topic.name)
                .map_err(|denied| denied.saying("Authorization failed."))
        },
    );
    check.amend(|access, answer| {
        for topic in answer
            .topics
            .iter_mut()
            .filter(|topic| topic.error_code == 0)
        {
            if let Err(denied) = access.require(DescribeConfigs, Topic(&topic.name)) {
                topic.topic_config_error_code = denied.error.code();
                topic.num_partitions = -1;
                topic.replication_factor = -1;
                topic.configs = Some(Vec::new());
            }
        }
    });
    Ok(())
}

/// Requires Delete permission on the cluster, or else Describe and Delete on each topic.
pub(crate) fn delete_topics(
    check: &mut RuleContext<'_, DeleteTopicsResponse>,
    asked: &mut DeleteTopicsRequest,
) -> PermissionResult {
    if check.access.allows(Delete, Cluster) {
        return Ok(());
    }

    let judge = |access: Access<'_>, name: &str, id: Uuid| {
        access
            .require_topic(Describe, name, id)
            .map_err(Denied::spoken)?;
        let is_unknown = id == Uuid::ZERO && access.image.topic(name).is_none();
        access.require_topic(Delete, name, id).map_err(|denied| {
            if is_unknown {
                Denied::new(ErrorCode::UnknownTopicOrPartition).spoken()
            } else {
                denied.spoken()
            }
        })
    };
    check.filter_authorized(
        &mut asked.topic_names,
        |response| &mut response.responses,
        |access, name| judge(access, name, Uuid::ZERO),
    );

    let mut refusals: Vec<DeletableTopicResult> =
        check.remove_denied(&mut asked.topics, |access, topic| {
            judge(
                access,
                topic.name.as_deref().unwrap_or_default(),
                topic.topic_id,
            )
        });

    for refusal in refusals.iter_mut().filter(|refusal| refusal.name.is_none()) {
        let name = check
            .access
            .image
            .topic_by_id(refusal.topic_id)
            .map(|topic| topic.name.clone());
        refusal.name = name.filter(|name| check.access.allows(Describe, Topic(name)));
    }
    check.add_error_entries(|response| &mut response.responses, refusals);
    Ok(())
}

/// Authorises a CreatePartitions request, which requires Alter permission on each topic.
pub(crate) fn create_partitions(
    check: &mut RuleContext<'_, CreatePartitionsResponse>,
    asked: &mut CreatePartitionsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.results,
        |access, topic| access.require(Alter, Topic(&topic.name)),
    );
    Ok(())
}

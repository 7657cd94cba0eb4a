//! Validates heartbeat requests without the group's state, in Apache Kafka's order and with its
//! error messages.

use ottla_base::tree::IntoTree as _;
use ottla_protocol::messages::streams_group_heartbeat_request::Subtopology;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest,
};
use ottla_protocol::{ErrorCode, Str};

use crate::broker::cluster_view::is_internal;
use crate::config::BrokerConfig;
use crate::controller::{ApiError, names};
use crate::coordinator::group::modern::{JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH};
use crate::request::bounds::USUAL_NAME_BYTES;

/// The length of a UUID as text.
const SHARE_MEMBER_ID_MAX: usize = 36;
const NO_REBALANCE_TIMEOUT: &str = "RebalanceTimeoutMs must be provided in first request.";
const NO_INSTANCE_ID: &str = "InstanceId can't be null.";
const INVALID_EPOCH: &str = "MemberEpoch is invalid.";

/// Validates the fields of a ConsumerGroupHeartbeat request.
pub(crate) fn consumer(
    asked: &ConsumerGroupHeartbeatRequest,
    version: i16,
    config: &BrokerConfig,
) -> Result<(), ApiError> {
    let epoch = asked.member_epoch;
    let needs_id = version >= 1 || epoch > JOIN_EPOCH || epoch == LEAVE_EPOCH;
    validate_ids(
        needs_id.then_some(&asked.member_id),
        &asked.group_id,
        asked.instance_id.as_ref(),
        asked.rack_id.as_ref(),
    )?;

    if epoch == JOIN_EPOCH {
        require(asked.rebalance_timeout_ms != -1, NO_REBALANCE_TIMEOUT)?;
        require(
            asked.topic_partitions.as_ref().is_some_and(Vec::is_empty),
            "TopicPartitions must be empty when (re-)joining.",
        )?;
        require(
            asked.subscribed_topic_names.is_some() || asked.subscribed_topic_regex.is_some(),
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        )?;
    }

    require(
        epoch != STATIC_LEAVE_EPOCH || asked.instance_id.is_some(),
        NO_INSTANCE_ID,
    )?;
    require(epoch >= STATIC_LEAVE_EPOCH, INVALID_EPOCH)?;

    match asked
        .server_assignor
        .as_deref()
        .map(|name| (name, config.consumer_assignors()))
    {
        Some((name, offered)) if !offered.contains(&name) => Err(ApiError::new(
            ErrorCode::UnsupportedAssignor,
            format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                offered.join(", ")
            ),
        )),
        _ => Ok(()),
    }
}

/// Validates the fields of a ShareGroupHeartbeat request.
pub(crate) fn share(asked: &ShareGroupHeartbeatRequest) -> Result<(), ApiError> {
    if !(1..=SHARE_MEMBER_ID_MAX).contains(&asked.member_id.encode_utf16().count()) {
        return Err(ApiError::bare(ErrorCode::InvalidRequest));
    }

    validate_ids(
        Some(&asked.member_id),
        &asked.group_id,
        None,
        asked.rack_id.as_ref(),
    )?;

    let has_topics = asked
        .subscribed_topic_names
        .as_ref()
        .is_some_and(|names| !names.is_empty());
    require(
        asked.member_epoch != JOIN_EPOCH || has_topics,
        "SubscribedTopicNames must be set in first request.",
    )?;
    require(asked.member_epoch >= LEAVE_EPOCH, INVALID_EPOCH)
}

/// Validates the fields and topology of a StreamsGroupHeartbeat request.
pub(crate) fn streams(asked: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    let subtopologies = asked
        .topology
        .as_ref()
        .map_or(&[][..], |topology| &topology.subtopologies);
    validate_topic_names(subtopologies)?;

    // An id is part of every task's name.
    if subtopologies
        .iter()
        .any(|subtopology| subtopology.subtopology_id.len() > USUAL_NAME_BYTES)
    {
        let sentence = format!("The id of a subtopology is longer than {USUAL_NAME_BYTES} bytes.");
        return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, sentence));
    }

    // The protocol has a field for these, and Apache Kafka 4.4 refuses them too.
    require(
        subtopologies
            .iter()
            .all(|subtopology| subtopology.source_topic_regex.is_empty()),
        "Regular expressions for source topics are not supported yet.",
    )?;

    validate_ids(
        Some(&asked.member_id),
        &asked.group_id,
        asked.instance_id.as_ref(),
        asked.rack_id.as_ref(),
    )?;

    let epoch = asked.member_epoch;
    let lists = [
        ("Active", &asked.active_tasks),
        ("Standby", &asked.standby_tasks),
        ("Warmup", &asked.warmup_tasks),
    ];

    if epoch == JOIN_EPOCH {
        require(asked.rebalance_timeout_ms != -1, NO_REBALANCE_TIMEOUT)?;
        for (role, tasks) in lists {
            require(
                tasks.as_ref().is_some_and(Vec::is_empty),
                format_args!("{role}Tasks must be empty when (re-)joining."),
            )?;
        }

        require(
            asked.topology.is_some(),
            "Topology must be non-null when (re-)joining.",
        )?;
        require(
            asked.topology.iter().all(|topology| topology.epoch >= 0),
            "Topology epoch must be non-negative.",
        )?;
        return validate_changelogs(subtopologies);
    }

    require(
        epoch != STATIC_LEAVE_EPOCH || asked.instance_id.is_some(),
        NO_INSTANCE_ID,
    )?;
    require(
        epoch >= STATIC_LEAVE_EPOCH,
        format_args!("MemberEpoch is {epoch}, but must be greater than or equal to -2."),
    )?;
    require(
        lists
            .iter()
            .all(|(_, tasks)| tasks.is_some() == asked.active_tasks.is_some()),
        "If one task-type is non-null, all must be non-null.",
    )?;
    require(
        asked.topology.is_none(),
        "Topology can only be provided when (re-)joining.",
    )
}

/// Rejects a topology that uses Kafka's internal topics or invalid topic names.
fn validate_topic_names(subtopologies: &[Subtopology]) -> Result<(), ApiError> {
    let topics = subtopologies.iter().flat_map(|subtopology| {
        let internal = subtopology
            .repartition_source_topics
            .iter()
            .chain(&subtopology.state_changelog_topics);
        subtopology
            .source_topics
            .iter()
            .chain(&subtopology.repartition_sink_topics)
            .chain(internal.map(|topic| &topic.name))
    });
    let topics = topics.map(Str::as_str).into_set();
    let listed = |is_meant: fn(&str) -> bool| {
        let meant: Vec<&str> = topics
            .iter()
            .copied()
            .filter(|name| is_meant(name))
            .collect();
        (!meant.is_empty()).then(|| meant.join(","))
    };

    let sentence = match (
        listed(is_internal),
        listed(|name| names::validate(name).is_err()),
    ) {
        (Some(names), _) => {
            format!(
                "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
            )
        }
        (None, Some(names)) => format!("Topic names {names} are not valid topic names."),
        (None, None) => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::StreamsInvalidTopology, sentence))
}

/// Rejects a topology that sets the partition count of a changelog topic.
fn validate_changelogs(subtopologies: &[Subtopology]) -> Result<(), ApiError> {
    let mut changelogs = subtopologies
        .iter()
        .flat_map(|subtopology| &subtopology.state_changelog_topics);
    let Some(sized) = changelogs.find(|topic| topic.partitions != 0) else {
        return Ok(());
    };
    let sentence = format!(
        "Changelog topic {} must have an undefined partition count, but it is set to {}.",
        sized.name, sized.partitions
    );
    Err(ApiError::new(ErrorCode::StreamsInvalidTopology, sentence))
}

/// Rejects any id that is present but blank.
fn validate_ids(
    member: Option<&Str>,
    group: &Str,
    instance: Option<&Str>,
    rack: Option<&Str>,
) -> Result<(), ApiError> {
    for (name, id) in [
        ("Member", member),
        ("Group", Some(group)),
        ("Instance", instance),
        ("Rack", rack),
    ] {
        require(
            id.is_none_or(|id| !id.trim().is_empty()),
            format_args!("{name}Id can't be empty."),
        )?;
    }
    Ok(())
}

/// Fails with `InvalidRequest` and the message unless the condition holds.
fn require(holds: bool, sentence: impl ToString) -> Result<(), ApiError> {
    if holds {
        Ok(())
    } else {
        Err(ApiError::new(
            ErrorCode::InvalidRequest,
            sentence.to_string(),
        ))
    }
}

//! Decodes frames for display: as a short summary, and field by field.

use bytes::Bytes;
use ottla_node::broker::cluster_view::is_internal;
use ottla_protocol::messages::alter_partition_request::AlterPartitionRequest;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::produce_request::ProduceRequest;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::tree::{Node, request_tree, response_tree};
use ottla_protocol::{
    ApiKey, Decoder, ErrorCode, Message, Records, ResponseHeader, Str, Uuid, decode_request_header,
};
use ottla_record::{batch_tree, batch_views};
use ottla_sim::world::Flight;
use serde::{Deserialize, Serialize};

/// Fields that are shown at most.
const FIELDS_MAX: usize = 600;

/// One decoded field of a Kafka request or response, for display: its name, value, nesting depth
/// and byte range. It may be a struct or an array.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldView {
    /// The nesting depth.
    pub depth: u8,
    /// Kafka's name of the field.
    pub name: String,
    /// Empty for a struct or an array.
    pub value: String,
    /// The position of the field's first byte.
    pub from: u32,
    /// The position after the field's last byte.
    pub to: u32,
}

/// Decodes the body of a captured Kafka request or response, skipping its header. Returns `None` if
/// its API is unknown or decoding fails.
pub(crate) fn body<M: Message>(flight: &Flight) -> Option<M> {
    let question = flight.question?;
    let mut decoder = Decoder::new(flight.frame.clone());
    if flight.is_response {
        ResponseHeader::decode(
            &mut decoder,
            question.api.response_header_version(question.version),
        )
        .ok()?;
    } else {
        decode_request_header(&mut decoder).ok()?;
    }
    M::decode(&mut decoder, question.version).ok()
}

/// Summarises a Kafka request or response in a few words for the playground. Returns `None` for
/// routine traffic, such as heartbeats, empty fetches and the replication of internal topics.
pub(crate) fn news(flight: &Flight, names: Names<'_>) -> Option<String> {
    let said = match (flight.question?.api, flight.is_response) {
        (ApiKey::Produce, false) => produce_request_summary(flight, names),
        (ApiKey::Produce, true) => produce_response_summary(flight, names),
        (ApiKey::Fetch, false) => fetch_request_summary(flight, names),
        (ApiKey::Fetch, true) => fetch_response_summary(flight, names),
        (ApiKey::OffsetCommit, false) => offset_commit_summary(flight, names),
        (ApiKey::AlterPartition, false) => alter_partition_summary(flight, names),
        (ApiKey::ApiVersions | ApiKey::Heartbeat | ApiKey::BrokerHeartbeat, _) => return None,
        _ => None,
    };

    // No summary if the frame is too long to decode again, or its API name says enough.
    let Some(said) = said else {
        return Some(String::new());
    };
    let (first, others) = said.split_first()?;
    Some(if others.is_empty() {
        first.clone()
    } else {
        format!("{first} +{}", others.len())
    })
}

/// Returns whether a network frame is background traffic, such as a heartbeat or an empty fetch.
/// For a Produce or Fetch, also returns the name of the first partition concerned.
pub(crate) fn classify(flight: &Flight, names: Names<'_>) -> (bool, Option<String>) {
    let partition = |said: &String| {
        said.split_once(' ')
            .map(|(partition, _)| partition.to_owned())
    };
    match (
        flight.question.map(|question| question.api),
        flight.is_response,
    ) {
        (Some(ApiKey::Fetch), true) => match fetched_partitions(flight, names) {
            Some(fetched) => {
                let first_with_news = fetched.iter().find(|partition| partition.has_news);
                let first = first_with_news.or(fetched.first());
                let name = first.and_then(|first| partition(&first.summary));
                (first_with_news.is_none(), name)
            }
            // Only records make a response too long to decode again.
            None => (false, None),
        },
        (Some(api @ (ApiKey::Fetch | ApiKey::Produce)), _) => (
            api == ApiKey::Fetch,
            news(flight, names).as_ref().and_then(partition),
        ),
        _ => (news(flight, names).is_none(), None),
    }
}

/// Names of topics by their ids.
pub(crate) type Names<'a> = &'a dyn Fn(Uuid) -> Option<String>;

/// Resolves a topic's name, since newer message versions carry only its id.
pub(crate) fn name_of(names: Names<'_>, name: &Str, id: Uuid) -> String {
    names(id).unwrap_or_else(|| name.to_string())
}

/// Tells whether a topic is internal, such as `__consumer_offsets`. An empty name stands for the
/// KRaft metadata log, which is internal too.
fn is_internal_topic(name: &str) -> bool {
    name.is_empty() || is_internal(name)
}

/// Summarises a Produce request as each partition's record count.
fn produce_request_summary(flight: &Flight, names: Names<'_>) -> Option<Vec<String>> {
    let request: ProduceRequest = body(flight)?;
    let topics = request.topic_data.iter().flat_map(|topic| {
        topic.partition_data.iter().map(|partition| {
            let count: i32 = match &partition.records {
                Records::Bytes(bytes) => batch_views(bytes)
                    .flatten()
                    .map(|batch| batch.header().records_count)
                    .sum(),
                _ => 0,
            };
            format!(
                "{}-{} ×{count}",
                name_of(names, &topic.name, topic.topic_id),
                partition.index
            )
        })
    });
    Some(topics.collect())
}

/// Summarises a Produce response as each partition's base offset or error.
fn produce_response_summary(flight: &Flight, names: Names<'_>) -> Option<Vec<String>> {
    let response: ProduceResponse = body(flight)?;
    let topics = response.responses.iter().flat_map(|topic| {
        topic
            .partition_responses
            .iter()
            .map(|partition| match partition.error_code {
                0 => {
                    format!(
                        "{}-{} @{}",
                        name_of(names, &topic.name, topic.topic_id),
                        partition.index,
                        partition.base_offset
                    )
                }
                code => error_name(code),
            })
    });
    Some(topics.collect())
}

/// Summarises a Fetch request for display, as its partitions and their fetch offsets, without
/// internal topics. An incremental fetch in a fetch session names only the partitions that have
/// changed.
fn fetch_request_summary(flight: &Flight, names: Names<'_>) -> Option<Vec<String>> {
    let request: FetchRequest = body(flight)?;
    let topics = request
        .topics
        .iter()
        .map(|topic| (name_of(names, &topic.topic, topic.topic_id), topic));
    let topics = topics
        .filter(|(name, _)| !is_internal_topic(name))
        .flat_map(|(name, topic)| {
            let partitions = topic.partitions.iter();
            partitions.map(move |partition| {
                format!("{name}-{} {}…", partition.partition, partition.fetch_offset)
            })
        });
    Some(topics.collect())
}

/// A partition of a Fetch response.
struct FetchedPartition {
    /// Its offset range, high watermark or error.
    summary: String,
    /// Whether it has records or an error.
    has_news: bool,
}

fn fetch_response_summary(flight: &Flight, names: Names<'_>) -> Option<Vec<String>> {
    let fetched = fetched_partitions(flight, names)?;
    Some(
        fetched
            .into_iter()
            .map(|partition| partition.summary)
            .collect(),
    )
}

fn fetched_partitions(flight: &Flight, names: Names<'_>) -> Option<Vec<FetchedPartition>> {
    let response: FetchResponse = body(flight)?;
    let topics = response
        .responses
        .iter()
        .map(|topic| (name_of(names, &topic.topic, topic.topic_id), topic));
    let topics = topics
        .filter(|(name, _)| !is_internal_topic(name))
        .flat_map(|(name, topic)| {
            topic.partitions.iter().map(move |partition| {
                let name = format!("{name}-{}", partition.partition_index);
                let batches = match &partition.records {
                    Records::Bytes(bytes) => batch_views(bytes)
                        .flatten()
                        .map(|batch| *batch.header())
                        .collect(),
                    _ => Vec::new(),
                };

                let summary = match (partition.error_code, batches.first(), batches.last()) {
                    (0, Some(first), Some(last)) if first.base_offset < last.last_offset() => {
                        format!("{name} {}–{}", first.base_offset, last.last_offset())
                    }
                    (0, Some(first), _) => format!("{name} {}", first.base_offset),
                    (0, ..) => format!("{name} HW {}", partition.high_watermark),
                    (code, ..) => error_name(code),
                };
                let has_news = partition.error_code != 0 || !batches.is_empty();
                FetchedPartition { summary, has_news }
            })
        });
    Some(topics.collect())
}

/// Summarises an OffsetCommit request as each partition's offset.
fn offset_commit_summary(flight: &Flight, names: Names<'_>) -> Option<Vec<String>> {
    let request: OffsetCommitRequest = body(flight)?;
    let topics = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let name = name_of(names, &topic.name, topic.topic_id);
            format!(
                "{name}-{} @{}",
                partition.partition_index, partition.committed_offset
            )
        })
    });
    Some(topics.collect())
}

/// Summarises an AlterPartition request as each partition's proposed ISR.
fn alter_partition_summary(flight: &Flight, names: Names<'_>) -> Option<Vec<String>> {
    let request: AlterPartitionRequest = body(flight)?;
    let topics = request
        .topics
        .iter()
        .map(|topic| (name_of(names, &Str::default(), topic.topic_id), topic));
    let topics = topics
        .filter(|(name, _)| !is_internal_topic(name))
        .flat_map(|(name, topic)| {
            topic.partitions.iter().map(move |partition| {
                let brokers = partition
                    .new_isr_with_epochs
                    .iter()
                    .map(|broker| broker.broker_id);
                let isr: Vec<String> = partition
                    .new_isr
                    .iter()
                    .copied()
                    .chain(brokers)
                    .map(|id| id.to_string())
                    .collect();
                format!("{name}-{} ISR {}", partition.partition_index, isr.join(","))
            })
        });
    Some(topics.collect())
}

/// Returns the name of an error code.
fn error_name(code: i16) -> String {
    ErrorCode::from_code(code)
        .unwrap_or_default()
        .name()
        .to_owned()
}

/// Decodes a Kafka request or response into a flat list of its fields and their bytes, for display.
/// The fields inside record batches are included.
pub(crate) fn fields(flight: &Flight) -> Vec<FieldView> {
    let Some(question) = flight.question else {
        return Vec::new();
    };
    let frame = flight.frame.clone();
    let (nodes, _) = if flight.is_response {
        response_tree(question.api, question.version, frame)
    } else {
        request_tree(frame)
    };
    let mut fields = Vec::new();
    flatten(&nodes, 0, &flight.frame, &mut fields);
    fields
}

/// Appends a tree of decoded fields to `fields` depth first, expanding record batches, up to
/// `FIELDS_MAX`.
fn flatten(nodes: &[Node], depth: u8, frame: &Bytes, fields: &mut Vec<FieldView>) {
    for node in nodes {
        if fields.len() == FIELDS_MAX {
            return;
        }

        let number = |at: usize| u32::try_from(at).unwrap_or(u32::MAX);
        let mut name = node.name.clone();
        if let Some(first) = name.get_mut(..1) {
            first.make_ascii_lowercase();
        }

        let from = number(node.range.start);
        let to = number(node.range.end);
        fields.push(FieldView {
            depth,
            name,
            value: node.value.clone(),
            from,
            to,
        });
        flatten(&node.children, depth + 1, frame, fields);

        // The records fill the end of their field, after their length.
        let records = node
            .value
            .strip_suffix(" bytes of records")
            .and_then(|length| length.parse().ok());
        if let Some(start) = records.and_then(|length: usize| node.range.end.checked_sub(length)) {
            flatten(
                &batch_tree(frame, start..node.range.end),
                depth + 1,
                frame,
                fields,
            );
        }
    }
}

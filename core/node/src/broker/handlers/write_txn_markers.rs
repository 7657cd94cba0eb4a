//! WriteTxnMarkers: a transaction coordinator ends transactions in the partitions that this broker
//! leads (KIP-98, KIP-890).

use bytes::Bytes;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::{EndTxnMarker, NO_PRODUCER_EPOCH, NO_PRODUCER_ID};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::fan_out::{FanOut, led_here};
use crate::broker::request::Request;
use crate::metadata::MetadataImage;
use crate::partition::api::{DataRequest, MarkerPart, TxnEnd};

/// A WriteTxnMarkers response that waits for shards.
pub(crate) type PendingMarkers =
    super::partial_answer::PartialAnswer<WriteTxnMarkersResponse, (usize, usize, usize)>;

/// The index of each producer, topic and partition in a WriteTxnMarkers response that is being
/// built, so that none is listed twice. A producer without partitions has no entry.
#[derive(Debug, Default)]
struct ResponseIndexes {
    producers: BTreeMap<i64, usize>,
    topics: BTreeMap<(usize, Str), usize>,
    partitions: BTreeMap<(usize, usize, i32), usize>,
}

impl ResponseIndexes {
    /// Locates the result for one producer and partition in a WriteTxnMarkers response, adding it
    /// if missing. Returns its indexes in the nested lists of markers, topics and partitions.
    fn find_or_insert(
        &mut self,
        response: &mut WriteTxnMarkersResponse,
        producer_id: i64,
        topic: &Str,
        partition_index: i32,
    ) -> (usize, usize, usize) {
        let markers = &mut response.markers;
        let next = markers.len();
        let marker = *self.producers.entry(producer_id).or_insert(next);
        if marker == next {
            markers.push(WritableTxnMarkerResult {
                producer_id,
                ..Default::default()
            });
        }

        let Some(topics) = markers.get_mut(marker).map(|marker| &mut marker.topics) else {
            return (marker, 0, 0);
        };
        let next = topics.len();
        let at = *self.topics.entry((marker, topic.clone())).or_insert(next);
        if at == next {
            topics.push(WritableTxnMarkerTopicResult {
                name: topic.clone(),
                ..Default::default()
            });
        }

        let Some(partitions) = topics.get_mut(at).map(|topic| &mut topic.partitions) else {
            return (marker, at, 0);
        };
        let next = partitions.len();
        let place = *self
            .partitions
            .entry((marker, at, partition_index))
            .or_insert(next);
        if place == next {
            partitions.push(WritableTxnMarkerPartitionResult {
                partition_index,
                error_code: 0,
            });
        }
        (marker, at, place)
    }
}

/// Sets one partition's error code in the response. `indexes` are those of its marker, topic and
/// partition entries.
fn set_partition_error(
    response: &mut WriteTxnMarkersResponse,
    indexes: (usize, usize, usize),
    error: ErrorCode,
) {
    let (marker, topic, place) = indexes;
    let topic = response
        .markers
        .get_mut(marker)
        .and_then(|marker| marker.topics.get_mut(topic));
    if let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(place)) {
        answer.error_code = error.code();
    }
}

/// Handles a WriteTxnMarkers request by passing each marker to the shard that owns its partition.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: WriteTxnMarkersRequest = request.decode(body)?;
    let mut partial = PendingMarkers::new();
    let mut fan_out = FanOut::over(env.config, env.shards);
    let mut slots = ResponseIndexes::default();
    if asked
        .markers
        .iter()
        .any(|marker| is_invalid_marker(env.image(), marker))
    {
        for marker in &asked.markers {
            for topic in &marker.topics {
                for &index in &topic.partition_indexes {
                    let place = slots.find_or_insert(
                        &mut partial.response,
                        marker.producer_id,
                        &topic.name,
                        index,
                    );
                    set_partition_error(
                        &mut partial.response,
                        place,
                        ErrorCode::UnknownServerError,
                    );
                }
            }
        }
        return Ok(Outcome::Reply(request.respond(&partial.response, [])));
    }

    for marker in &asked.markers {
        let end = TxnEnd {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            marker: EndTxnMarker {
                is_commit: marker.transaction_result,
                coordinator_epoch: marker.coordinator_epoch,
            },
            transaction_version: marker.transaction_version,
        };
        let mut ended: BTreeSet<(&Str, i32)> = BTreeSet::new();

        for topic in &marker.topics {
            for &partition_index in &topic.partition_indexes {
                if !ended.insert((&topic.name, partition_index)) {
                    continue;
                }

                let place = slots.find_or_insert(
                    &mut partial.response,
                    marker.producer_id,
                    &topic.name,
                    partition_index,
                );
                let index = partial.places.add(place);

                match led_here(env.image(), env.config, &topic.name, partition_index) {
                    Ok(partition) => fan_out.add(
                        partition,
                        MarkerPart {
                            index,
                            partition,
                            end,
                        },
                    ),
                    Err(error) => set_partition_error(&mut partial.response, place, error),
                }
            }
        }
    }
    let ask = |parts| DataRequest::WriteTxnMarkers { parts };
    Ok(partial.ask(env, request, fan_out, ask, Pending::WriteTxnMarkers))
}

/// Tells whether a transaction marker names an existing partition but lacks a producer id or epoch.
/// Apache Kafka fails the whole WriteTxnMarkers request for such a marker.
fn is_invalid_marker(image: &MetadataImage, marker: &WritableTxnMarker) -> bool {
    let is_there = |topic: &WritableTxnMarkerTopic| {
        image.topic(&topic.name).is_some_and(|known| {
            topic
                .partition_indexes
                .iter()
                .any(|index| known.partitions.contains_key(index))
        })
    };
    (marker.producer_id == NO_PRODUCER_ID || marker.producer_epoch == NO_PRODUCER_EPOCH)
        && marker.topics.iter().any(is_there)
}

/// Adds one shard's results to a pending WriteTxnMarkers response, and responds once every shard
/// has answered.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    partial: PendingMarkers,
    parts: Vec<(usize, Result<(), ErrorCode>)>,
) -> Outcome<S> {
    let fill = |response: &mut WriteTxnMarkersResponse, place, written: Result<(), ErrorCode>| {
        set_partition_error(response, place, written.err().unwrap_or_default());
    };
    partial.answered(request, parts, fill, Pending::WriteTxnMarkers)
}

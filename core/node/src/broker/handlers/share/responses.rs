//! The responses to ShareFetch and ShareAcknowledge.

use bytes::Bytes;
use ottla_base::ids::{TopicIdPartition, grouped};
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use ottla_protocol::messages::{
    ShareAcknowledgeResponse, ShareFetchResponse, share_acknowledge_response as acknowledge,
};
use ottla_protocol::{ApiKey, ErrorCode, Records};

use super::{Env, Outcome};
use crate::broker::current_leaders::CurrentLeaders;
use crate::broker::request::Request;
use crate::partition::share::Acquired;
use crate::request::ApiError;

/// The results of acknowledging and fetching in one partition.
#[derive(Clone, Debug)]
pub(crate) struct PartitionOutcome<S: LogStore> {
    pub acknowledged: Result<(), ApiError>,
    pub fetched: Option<Result<Acquired<S>, ApiError>>,
}

impl<S: LogStore> Default for PartitionOutcome<S> {
    fn default() -> Self {
        Self {
            acknowledged: Ok(()),
            fetched: None,
        }
    }
}

impl<S: LogStore> PartitionOutcome<S> {
    /// Tells whether a waiting ShareFetch should respond now, because this partition has records or
    /// an error. `TopicAuthorizationFailed` is excepted, since it recurs on every fetch of the
    /// session and would prevent any waiting.
    pub(crate) fn ends_wait(&self) -> bool {
        match &self.fetched {
            Some(Err(error)) => error.code != ErrorCode::TopicAuthorizationFailed,
            fetched => fetched.is_some(),
        }
    }
}

/// Responds with a top-level error.
pub(crate) fn refusal<S: LogStore>(request: &Request, error: ErrorCode) -> Outcome<S> {
    respond(
        request,
        ShareFetchResponse {
            error_code: error.code(),
            ..Default::default()
        },
        Vec::new(),
    )
}

/// Responds with each partition's acquired records and acknowledgement result.
pub(crate) fn reply<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    acquisition_lock_timeout_ms: i32,
    told: BTreeMap<TopicIdPartition, PartitionOutcome<S>>,
) -> Outcome<S> {
    let mut leaders = CurrentLeaders::default();
    let mut slices = Vec::new();
    let partitions = told.into_iter().map(
        |(
            TopicIdPartition {
                topic_id,
                partition,
            },
            told,
        )| {
            let mut data = PartitionData {
                partition_index: partition,
                records: Records::Bytes(Bytes::new()),
                ..Default::default()
            };
            (data.acknowledge_error_code, data.acknowledge_error_message) =
                ApiError::split(told.acknowledged);

            match told.fetched {
                Some(Ok(Acquired {
                    records: (slice, len),
                    ranges,
                    remote,
                })) => {
                    if remote.is_none() {
                        slices.push(slice);
                    }
                    data.records = remote.map_or(Records::Slice { len }, Records::Bytes);
                    data.acquired_records.extend(ranges.into_iter().map(
                        |(offsets, delivery_count)| AcquiredRecords {
                            first_offset: offsets.start,
                            last_offset: offsets.end - 1,
                            delivery_count,
                        },
                    ));
                }
                Some(Err(error)) => {
                    (data.error_code, data.error_message) = ApiError::split(Err(error));
                }
                None => {}
            }

            if [data.error_code, data.acknowledge_error_code]
                .contains(&ErrorCode::NotLeaderOrFollower.code())
            {
                let (leader_id, leader_epoch) = leaders
                    .of(env.image(), topic_id, partition)
                    .unwrap_or((-1, -1));
                data.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
            (topic_id, data)
        },
    );

    let responses = grouped(partitions)
        .map(|(topic_id, partitions)| ShareFetchableTopicResponse {
            topic_id,
            partitions,
        })
        .collect();
    let endpoints = leaders.endpoints(env.image(), &request.context.listener);
    let node_endpoints = endpoints
        .map(|(node_id, host, port, rack)| NodeEndpoint {
            node_id,
            host,
            port,
            rack,
        })
        .collect();
    respond(
        request,
        ShareFetchResponse {
            acquisition_lock_timeout_ms,
            responses,
            node_endpoints,
            ..Default::default()
        },
        slices,
    )
}

/// Encodes the response as ShareFetch or ShareAcknowledge, whichever was requested.
fn respond<S: LogStore>(
    request: &Request,
    response: ShareFetchResponse,
    slices: Vec<S::Slice>,
) -> Outcome<S> {
    Outcome::Reply(match request.api {
        ApiKey::ShareFetch => request.respond(&response, slices),
        _ => request.respond(&to_acknowledge_response(response), []),
    })
}

/// Converts a ShareFetch response into a ShareAcknowledge response, which keeps the acknowledgement
/// results but no records.
fn to_acknowledge_response(response: ShareFetchResponse) -> ShareAcknowledgeResponse {
    let partition = |partition: PartitionData| acknowledge::PartitionData {
        partition_index: partition.partition_index,
        error_code: partition.acknowledge_error_code,
        error_message: partition.acknowledge_error_message,
        current_leader: acknowledge::LeaderIdAndEpoch {
            leader_id: partition.current_leader.leader_id,
            leader_epoch: partition.current_leader.leader_epoch,
        },
    };
    let topics =
        response
            .responses
            .into_iter()
            .map(|topic| acknowledge::ShareAcknowledgeTopicResponse {
                topic_id: topic.topic_id,
                partitions: topic.partitions.into_iter().map(partition).collect(),
            });

    let endpoint = |NodeEndpoint {
                        node_id,
                        host,
                        port,
                        rack,
                    }| acknowledge::NodeEndpoint {
        node_id,
        host,
        port,
        rack,
    };
    ShareAcknowledgeResponse {
        error_code: response.error_code,
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: topics.collect(),
        node_endpoints: response.node_endpoints.into_iter().map(endpoint).collect(),
        ..Default::default()
    }
}

//! The calls by which a shard writes dead letters, and writes and reads `__remote_log_metadata`.

use ottla_client::network::Lane;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, ProduceRequest,
    ProduceResponse,
};
use ottla_protocol::{Bytes, ErrorCode, Str};

use super::{Call, error_of};
use crate::broker::Answer;
use crate::partition::api::{ListOffsetsPart, WatchPart};
use crate::remote::METADATA_TOPIC;

/// The link for these calls. It is otherwise idle until the broker shuts down, so a slow topic
/// delays no client.
const LANE: Lane = Lane::PassedOn;

/// An internal Produce request, with which a shard sends a batch of its own to a partition's
/// leader.
#[derive(Clone, Debug)]
pub(in crate::broker) struct ProduceCall {
    pub topic: Str,
    pub index: i32,
    pub records: Bytes,
}

impl ProduceCall {
    pub(crate) const TIMEOUT_MS: i32 = 15_000;
}

impl Call for ProduceCall {
    type Request = ProduceRequest;
    type Response = ProduceResponse;
    const LANE: Lane = LANE;
    const VERSIONS: (i16, i16) = (3, 12);

    fn goes_with(&self, _: &Self) -> bool {
        false
    }

    fn add_to(&self, request: &mut ProduceRequest) {
        let partition_data = vec![PartitionProduceData {
            index: self.index,
            records: self.records.clone().into(),
        }];
        request.topic_data.push(TopicProduceData {
            name: self.topic.clone(),
            partition_data,
            ..Default::default()
        });
        request.acks = -1;
        request.timeout_ms = Self::TIMEOUT_MS;
    }

    fn answer(self, response: Result<&ProduceResponse, ErrorCode>) -> Answer {
        let code = |response: &ProduceResponse| {
            Some(
                response
                    .responses
                    .first()?
                    .partition_responses
                    .first()?
                    .error_code,
            )
        };
        Answer::Produced(response.map_or_else(|error| error, |response| error_of(code(response))))
    }
}

impl Call for ListOffsetsPart {
    type Request = ListOffsetsRequest;
    type Response = ListOffsetsResponse;
    const LANE: Lane = LANE;
    const VERSIONS: (i16, i16) = (5, 9);

    fn goes_with(&self, other: &Self) -> bool {
        self.partition.partition != other.partition.partition
    }

    fn add_to(&self, request: &mut ListOffsetsRequest) {
        let mut partitions = request
            .topics
            .pop()
            .map(|topic| topic.partitions)
            .unwrap_or_default();
        partitions.push(ListOffsetsPartition {
            partition_index: self.partition.partition,
            current_leader_epoch: self.current_leader_epoch,
            timestamp: self.timestamp,
            ..Default::default()
        });
        request.topics.push(ListOffsetsTopic {
            name: METADATA_TOPIC.into(),
            partitions,
        });
        request.replica_id = -1;
    }

    fn answer(self, response: Result<&ListOffsetsResponse, ErrorCode>) -> Answer {
        Answer::Offset(
            response.and_then(|response| {
                super::shares::listed_offset(response, self.partition.partition)
            }),
        )
    }
}

impl Call for WatchPart {
    type Request = FetchRequest;
    type Response = FetchResponse;
    const LANE: Lane = LANE;
    const VERSIONS: (i16, i16) = (13, 17);

    fn goes_with(&self, _: &Self) -> bool {
        false
    }

    fn add_to(&self, request: &mut FetchRequest) {
        let partitions = vec![FetchPartition {
            partition: self.partition.partition,
            current_leader_epoch: self.current_leader_epoch,
            fetch_offset: self.fetch_offset,
            partition_max_bytes: self.max_bytes as i32,
            ..Default::default()
        }];
        request.topics.push(FetchTopic {
            topic_id: self.partition.topic_id,
            partitions,
            ..Default::default()
        });
    }

    fn answer(self, response: Result<&FetchResponse, ErrorCode>) -> Answer {
        Answer::Records(response.and_then(|response| {
            match response
                .responses
                .first()
                .and_then(|topic| topic.partitions.first())
            {
                Some(found) if found.error_code == 0 => {
                    Ok(found.records.bytes().cloned().unwrap_or_default())
                }
                found => Err(error_of(found.map(|found| found.error_code))),
            }
        }))
    }
}

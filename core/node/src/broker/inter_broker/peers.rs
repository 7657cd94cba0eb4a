//! The Fetch by which a replica reads another replica of its partition, leader or not.

use ottla_base::ids::TopicIdPartition;
use ottla_client::network::Lane;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{FetchRequest, FetchResponse};

use super::Call;
use crate::broker::Answer;
use crate::partition::api::PeerRecords;
use crate::replication::fetcher::{FETCH_VERSIONS, PEER_REPLICA_ID};

const READ_COMMITTED: i8 = 1;

/// A Fetch with which a replica reads another replica of its partition without following it, as for
/// repairing damaged records. Apache Kafka and earlier Ottla releases treat it as a consumer's
/// Fetch.
#[derive(Clone, Debug)]
pub(in crate::broker) struct PeerFetch {
    pub partition: TopicIdPartition,
    pub offset: i64,
    /// The most bytes to fetch; 0 asks only for the replica's offsets.
    pub max_bytes: i32,
    /// The leader epoch whose end is asked for.
    pub epoch: Option<i32>,
}

impl Call for PeerFetch {
    type Request = FetchRequest;
    type Response = FetchResponse;
    const LANE: Lane = Lane::PassedOn;
    const VERSIONS: (i16, i16) = FETCH_VERSIONS;

    fn goes_with(&self, other: &Self) -> bool {
        !self.wants_records() && !other.wants_records() && self.partition != other.partition
    }

    fn add_to(&self, request: &mut FetchRequest) {
        request.replica_state.replica_id = PEER_REPLICA_ID;
        request.isolation_level = READ_COMMITTED;
        let partition = FetchPartition {
            partition: self.partition.partition,
            fetch_offset: self.offset,
            last_fetched_epoch: self.epoch.unwrap_or(-1),
            partition_max_bytes: self.max_bytes,
            ..Default::default()
        };
        request.topics.push(FetchTopic {
            topic_id: self.partition.topic_id,
            partitions: vec![partition],
            ..Default::default()
        });
    }

    fn answer(self, response: Result<&FetchResponse, ErrorCode>) -> Answer {
        Answer::Peer(response.and_then(|response| self.records_in(response)))
    }
}

impl PeerFetch {
    /// Asks where `epoch` ends in the other log. A reader that is beyond any end diverges there.
    pub(in crate::broker) fn end_of_epoch(partition: TopicIdPartition, epoch: i32) -> Self {
        Self {
            partition,
            offset: i64::MAX,
            max_bytes: 1,
            epoch: Some(epoch),
        }
    }

    fn wants_records(&self) -> bool {
        self.max_bytes > 0 && self.epoch.is_none()
    }

    /// Extracts this partition's records and offsets from the response, or its error.
    fn records_in(&self, response: &FetchResponse) -> Result<PeerRecords, ErrorCode> {
        let topics = response
            .responses
            .iter()
            .filter(|topic| topic.topic_id == self.partition.topic_id);
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        let data = partitions
            .find(|data| data.partition_index == self.partition.partition)
            .ok_or(ErrorCode::ReplicaNotAvailable)?;
        if data.error_code != ErrorCode::None.code() {
            return Err(ErrorCode::of(data.error_code));
        }

        let aborted = data.aborted_transactions.iter().flatten();
        let diverging = &data.diverging_epoch;
        Ok(PeerRecords {
            offset: self.offset,
            records: data.records.bytes().cloned().unwrap_or_default(),
            aborted: aborted
                .map(|aborted| (aborted.producer_id, aborted.first_offset))
                .collect(),
            high_watermark: data.high_watermark,
            log_start_offset: data.log_start_offset,
            epoch_end: (diverging.epoch >= 0).then_some((diverging.epoch, diverging.end_offset)),
            cleaned_offset: data.last_stable_offset,
        })
    }
}

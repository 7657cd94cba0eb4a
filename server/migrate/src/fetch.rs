//! Reads the committed batches of partitions. Unlike a consumer, it keeps batches whole.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::ops::Range;

use futures_util::future::join_all;
use ottla_base::ids::grouped;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::OffsetSpec;
use ottla_kafka::protocol::Uuid;
use ottla_kafka::protocol::messages::FetchRequest;
use ottla_kafka::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_kafka::protocol::messages::fetch_response::PartitionData;
use ottla_kafka::{Destination, ErrorCode, TopicPartition};
use ottla_link::compressors::compressors;
use ottla_record::{Batch, BatchError, ControlRecordType, Record};

use crate::cluster::Cluster;
use crate::error::{RequestResult, Result, check};

const PARTITION_BYTES: i32 = 1 << 20;
const RESPONSE_BYTES: i32 = 8 << 20;

/// A partition with its topic's id, which tells it apart from a later topic with the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicIdPartition {
    pub(crate) partition: TopicPartition,
    pub(crate) topic_id: Uuid,
}

impl TopicIdPartition {
    /// Pairs the partition with the id that its topic currently has in `cluster`.
    pub(crate) fn resolve(cluster: &Cluster, partition: &TopicPartition) -> Self {
        Self {
            partition: partition.clone(),
            topic_id: cluster.topic_id(&partition.topic),
        }
    }

    /// Tells whether a response's topic is this partition's: by id if it has one, since newer API
    /// versions omit names, or else by name.
    pub(crate) fn matches_topic(&self, topic: &str, topic_id: Uuid) -> bool {
        if topic_id.is_zero() {
            self.partition.topic == topic
        } else {
            self.topic_id == topic_id
        }
    }
}

/// The committed data that one fetch returned for a partition.
pub(crate) struct Fetched {
    /// The batches, without markers and aborted ones. The first may begin before the fetch offset.
    pub(crate) batches: Vec<Batch>,
    pub(crate) next_offset: i64,
    pub(crate) last_stable_offset: i64,
}

/// Reads the partitions at the given offsets with one Fetch request to each leader, without waiting
/// for new records. Partitions earlier in `positions` are served first.
pub(crate) async fn fetch(
    cluster: &Cluster,
    positions: &[(TopicIdPartition, i64)],
) -> BTreeMap<TopicPartition, RequestResult<Fetched>> {
    let by_leader = grouped(
        positions
            .iter()
            .map(|position| (cluster.leader(&position.0.partition), position)),
    );
    let fetches = by_leader.map(async |(leader, positions)| {
        let topics = match leader {
            Some(leader) => {
                let has_ids = positions.iter().all(|(log, _)| !log.topic_id.is_zero());
                let versions = (4, if has_ids { 13 } else { 12 });
                let response = cluster
                    .call(Destination::Node(leader), versions, request(&positions))
                    .await;
                response.and_then(|response| {
                    check(response.error_code, None).map(|()| response.responses)
                })
            }
            None => Err(ErrorCode::LeaderNotAvailable.into()),
        };
        let read = |log: &TopicIdPartition, offset| {
            let topics = topics.as_ref().map_err(Clone::clone)?.iter();
            let mut partitions = topics
                .filter(|topic| log.matches_topic(&topic.topic, topic.topic_id))
                .flat_map(|topic| &topic.partitions);
            match partitions.find(|data| data.partition_index == log.partition.partition) {
                Some(data) => committed_batches(data, offset),
                // A throttled fetch has no partitions.
                None => Err(ErrorCode::ThrottlingQuotaExceeded.into()),
            }
        };

        Vec::from_iter(
            positions
                .iter()
                .map(|(log, offset)| (log.partition.clone(), read(log, *offset))),
        )
    });
    join_all(fetches).await.into_iter().flatten().into_map()
}

/// Fetches from one partition, with retries.
pub(crate) async fn fetch_one(
    cluster: &Cluster,
    partition: &TopicPartition,
    offset: i64,
) -> RequestResult<Fetched> {
    let attempt = async || {
        let mut fetched = fetch(
            cluster,
            &[(TopicIdPartition::resolve(cluster, partition), offset)],
        )
        .await;
        fetched
            .remove(partition)
            .expect("each position has a result")
    };
    cluster.retry(attempt).await
}

/// Builds a `read_committed` Fetch request for these partitions, each from its given offset.
fn request(positions: &[&(TopicIdPartition, i64)]) -> FetchRequest {
    let partition = |(log, offset): &&(TopicIdPartition, i64)| FetchPartition {
        partition: log.partition.partition,
        fetch_offset: *offset,
        partition_max_bytes: PARTITION_BYTES,
        ..Default::default()
    };
    let topics = positions.chunk_by(|one, next| one.0.partition.topic == next.0.partition.topic);
    let topics = topics.map(|positions| FetchTopic {
        topic: positions[0].0.partition.topic.clone(),
        topic_id: positions[0].0.topic_id,
        partitions: positions.iter().map(partition).collect(),
    });
    FetchRequest {
        // With `min_bytes` of 0, only a read from tiered storage waits.
        max_wait_ms: 2000,
        max_bytes: RESPONSE_BYTES,
        isolation_level: 1,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Keeps the batches that a `read_committed` consumer would return.
fn committed_batches(data: &PartitionData, offset: i64) -> RequestResult<Fetched> {
    check(data.error_code, None)?;
    let mut fetched = Fetched {
        batches: Vec::new(),
        next_offset: offset,
        last_stable_offset: data.last_stable_offset,
    };
    let mut aborts = Vec::from_iter(data.aborted_transactions.iter().flatten());
    aborts.sort_by_key(|abort| std::cmp::Reverse(abort.first_offset));

    let mut aborting = HashSet::new();
    let mut rest = data.records.bytes().cloned().unwrap_or_default();
    loop {
        let at = fetched.next_offset;
        let (batch, size) = match Batch::read_stored(&rest) {
            Err(BatchError::Incomplete { .. }) => return Ok(fetched),
            read => read.map_err(|error| corrupt_batch_error(at, error))?,
        };
        batch
            .check_crc()
            .map_err(|error| corrupt_batch_error(at, error))?;
        rest = rest.slice(size..);
        fetched.next_offset = at.max(batch.next_offset());
        while let Some(abort) = aborts.pop_if(|abort| abort.first_offset <= batch.last_offset()) {
            aborting.insert(abort.producer_id);
        }

        if batch.is_control() {
            let kind = records(&batch)?
                .first()
                .and_then(|record| ControlRecordType::from_key(record.key.as_ref()?));
            if kind == Some(ControlRecordType::Abort) {
                aborting.remove(&batch.producer_id);
            }
        } else if !(batch.is_transactional() && aborting.contains(&batch.producer_id)) {
            fetched.batches.push(batch);
        }
    }
}

/// Decompresses and decodes all of the batch's records. Fails if the batch is corrupt.
fn records(batch: &Batch) -> RequestResult<Vec<Record>> {
    let records = batch.records(&compressors()).and_then(Iterator::collect);
    records.map_err(|error| corrupt_batch_error(batch.base_offset, error))
}

/// Builds the error for a corrupt batch at `offset`.
pub(crate) fn corrupt_batch_error(
    offset: i64,
    error: impl std::fmt::Display,
) -> ottla_kafka::Error {
    ottla_kafka::Error::Invalid(format!("the batch at offset {offset} is damaged: {error}"))
}

/// A reader that fetches the committed records of one partition within a range of offsets. If
/// retention overtakes it, it continues at the new log start.
pub(crate) struct Reader<'a> {
    cluster: &'a Cluster,
    partition: &'a TopicPartition,
    /// The offsets to read. The start rises past deleted records, and the end falls to the last
    /// stable offset.
    pub(crate) offsets: Range<i64>,
    fetch_offset: i64,
    batches: VecDeque<Batch>,
    records: VecDeque<Record>,
    /// The stored size of the batches that begin within the range, as far as they were read.
    pub(crate) bytes: i64,
}

impl<'a> Reader<'a> {
    /// Creates a reader of the records at `offsets` in one partition of `cluster`.
    pub(crate) fn new(
        cluster: &'a Cluster,
        partition: &'a TopicPartition,
        offsets: Range<i64>,
    ) -> Self {
        Self {
            cluster,
            partition,
            fetch_offset: offsets.start,
            offsets,
            batches: VecDeque::new(),
            records: VecDeque::new(),
            bytes: 0,
        }
    }

    /// Returns the next committed record; `None` at the end of the range, or at the last stable
    /// offset if that comes first.
    pub(crate) async fn next(&mut self) -> Result<Option<Record>> {
        self.fill().await?;
        Ok(self.pop())
    }

    /// Returns the record that [`Self::fill`] has made ready.
    pub(crate) fn peek(&self) -> Option<&Record> {
        self.records.front()
    }

    /// Takes the record that [`Self::fill`] has made ready.
    pub(crate) fn pop(&mut self) -> Option<Record> {
        self.records.pop_front()
    }

    /// Leaves out the records before `offset`.
    pub(crate) fn skip_to(&mut self, offset: i64) {
        self.offsets.start = self.offsets.start.max(offset);
        self.fetch_offset = self.fetch_offset.max(offset);
        self.records.retain(|record| record.offset >= offset);
    }

    /// Fetches until the next record is ready, or the range has ended.
    pub(crate) async fn fill(&mut self) -> Result<()> {
        let Self {
            cluster, partition, ..
        } = *self;
        let cannot = |error| cluster.error_context(format!("read {partition}"))(error);
        while self.records.is_empty() {
            if let Some(batch) = self.batches.pop_front() {
                if self.offsets.contains(&batch.base_offset) {
                    self.bytes += batch.size_in_bytes() as i64;
                }
                self.records = records(&batch).map_err(cannot)?.into();
                self.records
                    .retain(|record| self.offsets.contains(&record.offset));
            } else if self.fetch_offset < self.offsets.end {
                self.advance().await.map_err(cannot)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Moves the fetch offset past the next batches, which it keeps, or past deleted records.
    async fn advance(&mut self) -> RequestResult<()> {
        match self.cluster.retry(async || self.fetch_more().await).await {
            Ok(fetched) => {
                self.offsets.end = self.offsets.end.min(fetched.last_stable_offset);
                self.fetch_offset = fetched.next_offset;
                self.batches = fetched.batches.into();
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                match self
                    .cluster
                    .offset(self.partition, OffsetSpec::Earliest)
                    .await?
                {
                    Some(log_start) if log_start > self.fetch_offset => self.skip_to(log_start),
                    _ => return Err(error),
                }
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Fetches the partition's next batches. An empty response is an error if the fetch offset is
    /// below the last stable offset, since records must exist there.
    async fn fetch_more(&self) -> RequestResult<Fetched> {
        let fetched = fetch_one(self.cluster, self.partition, self.fetch_offset).await?;
        if fetched.next_offset == self.fetch_offset
            && self.fetch_offset < fetched.last_stable_offset
        {
            return Err(ottla_kafka::Error::Unreachable(format!(
                "nothing comes at offset {}",
                self.fetch_offset
            )));
        }
        Ok(fetched)
    }
}

//! Fetches for a [`Scan`], and sends records. The page gets its turn every few milliseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::slice;

use futures_util::future::join_all;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest};
use ottla_record::Record;

use super::clock::{self, TimeSlicer};
use super::kafka::{self, Destination, EARLIEST, LATEST};
use super::schemas;
use crate::model::cluster::{Partition, Topic};
use crate::model::format;
use crate::model::problem::{Acl, Outcome, Problem, check};
use crate::model::records::Row;
use crate::model::records::content::{DecodeOptions, Side};
use crate::model::records::draft::batches_of;
use crate::model::records::fetched::{FetchedRecords, Step};
use crate::model::records::query::{Query, Start};
use crate::model::records::scan::{Limit, PartitionFetch, Scan};
use crate::model::words::t;

/// The most bytes in one broker's response.
const FETCH_BYTES_MAX: i32 = 8 << 20;
/// A page goes on without a partition that has failed so often in a row. A tail keeps trying.
const ATTEMPTS: u32 = 5;
const RETRY_MS: u32 = 300;
/// The gaps that are named. Further ones of a damaged log would say nothing new.
const GAPS_MAX: usize = 10;

/// A search in progress through a topic's records, which it fetches from the brokers.
pub(crate) struct Search {
    pub scan: Scan,
    /// The bytes that have been fetched.
    pub bytes: i64,
    /// A sentence for each place where records are missing.
    gaps: Vec<String>,
    /// The reason why the first record that could not be decoded was not.
    blind_spot: Option<String>,
    pub reading: DecodeOptions,
    query: Query,
    topic: Topic,
    failures: BTreeMap<i32, u32>,
    turns: TimeSlicer,
}

impl Search {
    /// Prepares a search by fetching the offset ranges that the query has to scan.
    pub(crate) async fn begin(query: Query, limit: Limit) -> Outcome<Self> {
        schemas::prune_cache();
        let mut bounds = Bounds::for_query(&query).await?;
        // A new topic, a new leader or a new ACL reaches the brokers one by one.
        for _ in 1..ATTEMPTS {
            if bounds
                .silent
                .iter()
                .any(|partition| bounds.topic.leader_of(*partition) >= 0)
            {
                clock::sleep(RETRY_MS).await;
                bounds = Bounds::for_query(&query).await?;
            }
        }

        Ok(Self {
            gaps: bounds.missing_record_warnings(),
            blind_spot: None,
            scan: Scan::new(bounds.ranges, query.order(), limit),
            bytes: 0,
            reading: schemas::decode_options(query.formats),
            query,
            topic: bounds.topic,
            failures: BTreeMap::new(),
            turns: TimeSlicer::new(),
        })
    }

    /// Sends one Fetch to each leader whose partitions the search still needs, and processes the
    /// responses. Returns false if there was nothing to fetch.
    pub(crate) async fn advance(&mut self) -> Outcome<bool> {
        let mut by_leader = BTreeMap::<i32, Vec<PartitionFetch>>::new();
        for wanted in self.scan.next_fetches() {
            by_leader
                .entry(self.topic.leader_of(wanted.partition))
                .or_default()
                .push(wanted);
        }

        let fetches = by_leader
            .iter()
            .map(|(leader, wanted)| fetch(*leader, &self.query, wanted));
        let mut has_failed = false;
        for (response, wanted) in join_all(fetches).await.into_iter().zip(by_leader.values()) {
            for (partition, problem) in self.handle_response(response, wanted).await {
                has_failed = true;
                self.handle_fetch_error(partition, problem).await?;
            }
        }

        if has_failed {
            clock::sleep(RETRY_MS).await;
            match kafka::topic(&self.topic.name).await {
                Ok(topic) => self.topic = topic,
                Err(Problem::Unreachable(_)) if self.query.start == Start::Live => {}
                Err(problem) => return Err(problem),
            }
        }
        Ok(!by_leader.is_empty())
    }

    /// Returns a sentence for each reason why records may be missing from the result.
    pub(crate) fn gaps(&self) -> Vec<String> {
        let undecoded = self.blind_spot.iter().map(|reason| {
            let records = format::count_with_noun(self.scan.undecoded(), "레코드", "record");
            t!(
                "{records}는 디코딩하지 못해 제대로 검색하지 못했습니다. {reason}",
                "{records} could not be decoded, and may match too. {reason}"
            )
        });
        self.gaps.iter().cloned().chain(undecoded).collect()
    }

    /// Whether a partition's last fetch has failed.
    pub(crate) fn is_failing(&self) -> bool {
        !self.failures.is_empty()
    }

    /// Feeds the records of a Fetch response to the search, and returns the partitions that have
    /// failed.
    async fn handle_response(
        &mut self,
        response: Outcome<FetchResponse>,
        wanted: &[PartitionFetch],
    ) -> Vec<(i32, Problem)> {
        let response = match response {
            Ok(response) => response,
            Err(problem) => {
                return wanted
                    .iter()
                    .map(|wanted| (wanted.partition, problem.clone()))
                    .collect();
            }
        };
        let partitions = || {
            response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
        };

        // A response that is full, or throttled, also has partitions without records.
        let is_at_end =
            response.throttle_time_ms == 0 && partitions().all(|data| data.records.is_empty());
        let mut failed = Vec::new();
        for &PartitionFetch {
            partition, offset, ..
        } in wanted
        {
            let data = partitions().find(|data| data.partition_index == partition);
            let error = data.map_or(response.error_code, |data| data.error_code);
            let read = match (
                check(error, None, || Acl::topic("Read", &self.topic.name)),
                data,
            ) {
                (Ok(()), Some(data)) => self.read(data, offset, is_at_end).await,
                (checked, _) => checked,
            };
            match read {
                Ok(()) => {
                    self.failures.remove(&partition);
                }
                Err(problem) => failed.push((partition, problem)),
            }
        }

        if response.throttle_time_ms > 0 {
            clock::sleep(response.throttle_time_ms.unsigned_abs()).await;
        } else if is_at_end && self.query.start != Start::Live {
            clock::sleep(RETRY_MS).await;
        }
        failed
    }

    /// Applies the search's filter to one partition's fetched records and collects the matches.
    /// Adds a warning for each unreadable batch.
    async fn read(&mut self, data: &PartitionData, from: i64, is_at_end: bool) -> Outcome<()> {
        self.bytes += data.records.len() as i64;
        let partition = data.partition_index;
        let Some(reader) = self.scan.reader(partition) else {
            return Ok(());
        };
        if is_at_end && self.query.start != Start::Live {
            reader.on_empty_fetch();
        }

        let mut stuck = None;
        for step in FetchedRecords::new(data, from) {
            stuck = None;
            let goes_on = match step {
                Step::Passed(offset) => reader.advance_to(offset),
                Step::Record(record) if !reader.advance_to(record.offset) => false,
                Step::Record(record) => {
                    load_schemas(&record, &self.reading).await;
                    let filter = self.query.filter.as_ref();
                    let is_match =
                        filter.is_none_or(|filter| filter.matches(&record, &self.reading));
                    if !is_match
                        && let Some(filter) = filter
                        && let Some(reason) = filter.blind_spot(&record, &self.reading)
                    {
                        reader.count_undecoded(record.offset);
                        self.blind_spot.get_or_insert(reason);
                    }
                    reader.take(&record, is_match)
                }
                Step::Unreadable { offset, reason } => {
                    let gap = t!(
                        "파티션 {partition}, 오프셋 {offset}의 배치를 읽을 수 없습니다: {reason}",
                        "The batch at offset {offset} of partition {partition} cannot be read: {reason}"
                    );
                    add_gap_warning(&mut self.gaps, gap);
                    stuck = Some(Problem::Invalid(reason));
                    true
                }
            };
            if !goes_on {
                break;
            }
            self.turns.share().await;
        }

        // No offset is known behind a batch whose header is damaged.
        stuck.map_or(Ok(()), Err)
    }

    /// Handles a partition's fetch error by leaving it for a retry or giving up on the partition.
    /// Only a denied permission fails the search.
    async fn handle_fetch_error(&mut self, partition: i32, problem: Problem) -> Outcome<()> {
        if matches!(problem, Problem::Denied(_)) {
            return Err(problem);
        }

        if matches!(problem, Problem::Kafka(ErrorCode::OffsetOutOfRange, _)) {
            let starts = kafka::offsets(slice::from_ref(&self.topic), EARLIEST).await;
            let start = starts.get(&(self.topic.name.clone(), partition));
            if start
                .zip(self.scan.reader(partition))
                .is_some_and(|(start, reader)| reader.skip_to_log_start(*start))
            {
                return Ok(());
            }
        }

        let failures = self.failures.entry(partition).or_default();
        *failures = failures.saturating_add(1);
        if !problem.is_transient() || (*failures >= ATTEMPTS && self.query.start != Start::Live) {
            self.failures.remove(&partition);
            self.scan
                .reader(partition)
                .into_iter()
                .for_each(|reader| reader.give_up());
            let gap = t!(
                "파티션 {partition}의 나머지 레코드는 빠져 있습니다. {problem}",
                "The rest of partition {partition} is missing here. {problem}"
            );
            add_gap_warning(&mut self.gaps, gap);
        }
        Ok(())
    }
}

/// The offsets of each partition that a query has to read.
struct Bounds {
    topic: Topic,
    ranges: Vec<(i32, Range<i64>)>,
    /// The partitions whose leader has not returned offsets.
    silent: Vec<i32>,
    has_open_transaction: bool,
}

impl Bounds {
    /// Fetches the offset range to scan in each of the query's partitions.
    async fn for_query(query: &Query) -> Outcome<Self> {
        let mut topic = kafka::topic(&query.topic).await?;
        topic
            .partitions
            .retain(|partition| query.partition.is_none_or(|only| only == partition.index));
        if let (Some(only), []) = (query.partition, &topic.partitions[..]) {
            return Err(Problem::Invalid(t!(
                "파티션 {only}번은 없습니다.",
                "There is no partition {only}."
            )));
        }

        let time = if let Start::Time(ms) = query.start {
            ms
        } else {
            LATEST
        };
        // The high watermark is asked for first, so only an open transaction ends below it.
        let asked = [
            (EARLIEST, false),
            (time, false),
            (LATEST, query.is_committed),
        ];
        let ask = |(at, is_committed)| {
            kafka::list_offsets_with_isolation(slice::from_ref(&topic), at, is_committed)
        };
        let offsets = join_all(asked.map(ask)).await;
        let mut bounds = Self {
            topic,
            ranges: Vec::new(),
            silent: Vec::new(),
            has_open_transaction: false,
        };

        for Partition { index, .. } in &bounds.topic.partitions {
            let key = (query.topic.clone(), *index);
            if let [Some(&start), Some(&at_time), Some(&end)] =
                [0, 1, 2].map(|at| offsets[at].get(&key))
            {
                bounds.has_open_transaction |=
                    query.start == Start::Newest && query.page.is_none() && end < at_time;
                bounds
                    .ranges
                    .push((*index, query.range(*index, start.min(end)..end, at_time)));
            } else {
                bounds.silent.push(*index);
            }
        }
        Ok(bounds)
    }

    /// Returns warnings that the record browser cannot show some records, because a partition's
    /// leader does not answer or a transaction is still open.
    fn missing_record_warnings(&self) -> Vec<String> {
        let silent = self
            .silent
            .iter()
            .map(i32::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        let silence = (!silent.is_empty()).then(|| {
            t!(
                "리더가 응답하지 않아 파티션 {silent}의 레코드는 빠져 있습니다.",
                "No leader answers for partition {silent}, whose records are missing here."
            )
        });

        let transaction = self.has_open_transaction.then(|| {
            t!(
                "열린 트랜잭션 때문에 최신 레코드가 아직 보이지 않습니다. 커밋되지 않은 레코드를 포함하면 볼 수 있습니다.",
                "An open transaction hides the newest records. Include uncommitted records to see them."
            )
        });
        silence.into_iter().chain(transaction).collect()
    }
}

/// Adds a warning about missing records, unless it is a duplicate or the list is full.
fn add_gap_warning(gaps: &mut Vec<String>, gap: String) {
    if gaps.len() < GAPS_MAX && !gaps.contains(&gap) {
        gaps.push(gap);
    }
}

/// Fetches and caches the registry schemas that a record's key and value name.
async fn load_schemas(record: &Record, reading: &DecodeOptions) {
    for framed in Side::BOTH
        .into_iter()
        .filter_map(|side| reading.framed(record, side))
    {
        schemas::load_schema(framed.id).await;
    }
}

/// Sends the broker `leader` a Fetch request for the `wanted` partitions of the query's topic.
async fn fetch(leader: i32, query: &Query, wanted: &[PartitionFetch]) -> Outcome<FetchResponse> {
    if leader < 0 {
        return Err(Problem::from_kafka_error(
            ErrorCode::LeaderNotAvailable,
            None,
        ));
    }

    let partition = |wanted: &PartitionFetch| FetchPartition {
        partition: wanted.partition,
        fetch_offset: wanted.offset,
        partition_max_bytes: wanted.bytes_max,
        ..Default::default()
    };
    let partitions = wanted.iter().map(partition).collect();
    let request = FetchRequest {
        max_bytes: FETCH_BYTES_MAX,
        isolation_level: query.is_committed.into(),
        topics: vec![FetchTopic {
            topic: (&query.topic).into(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    kafka::ask(Destination::Broker(leader), (4, 12), request).await
}

/// Writes each record to its partition with `acks=all`, and returns the partition and base offset
/// of the last batch. It never retries, and stops at the first error.
pub(crate) async fn produce(topic: &Topic, rows: &[Row]) -> Outcome<(i32, i64)> {
    let mut last = (0, 0);
    let mut sent = 0;
    for (index, count, batch) in batches_of(rows, clock::now_ms()) {
        let partition_data = vec![PartitionProduceData {
            index,
            records: batch.into(),
        }];
        let offset = produce_batch(topic, partition_data)
            .await
            .map_err(|problem| match sent {
                0 => problem,
                _ => {
                    let sent = format::count_with_noun(sent, "레코드", "record");
                    Problem::Invalid(t!(
                        "{sent}를 쓴 뒤 멈췄습니다. {problem}",
                        "It stopped after {sent}. {problem}"
                    ))
                }
            })?;
        last = (index, offset);
        sent += count;
    }
    Ok(last)
}

/// Sends one partition's batch to its leader with `acks=all`, and returns the base offset.
async fn produce_batch(topic: &Topic, partition_data: Vec<PartitionProduceData>) -> Outcome<i64> {
    let leader = topic.leader_of(partition_data[0].index);
    if leader < 0 {
        return Err(Problem::from_kafka_error(
            ErrorCode::LeaderNotAvailable,
            None,
        ));
    }

    let topic_data = vec![TopicProduceData {
        name: (&topic.name).into(),
        partition_data,
        ..Default::default()
    }];
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: kafka::CHANGE_TIMEOUT_MS,
        topic_data,
        transactional_id: None,
    };
    let response = kafka::ask(Destination::Broker(leader), (3, 12), request).await?;
    let written = kafka::single_result(
        response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partition_responses),
    )?;

    let of_record = written
        .record_errors
        .first()
        .and_then(|error| error.batch_index_error_message.as_ref());
    check(
        written.error_code,
        of_record.or(written.error_message.as_ref()),
        || Acl::topic("Write", &topic.name),
    )?;
    Ok(written.base_offset)
}

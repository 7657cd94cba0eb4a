//! [`Receipts`]: the results of records, taken from the responses that reached their producers.

use bytes::Bytes;
use ottla_base::small_map::SmallSet;
use ottla_protocol::messages::produce_request::ProduceRequest;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ApiKey, ErrorCode, Records, Str};
use ottla_record::{Compressors, batches};
use ottla_sim::ProcessId;
use ottla_sim::world::{Flight, Party};

use super::view::{self, CellView, TopicView};
use super::{Machines, frames};

/// Records that are remembered at most.
const RECORDS_MAX: usize = 1_000;

/// A record whose write a broker has acknowledged to its producer, with the `acks` setting, leader
/// epoch and ISR size at that time.
#[derive(Clone, Debug)]
pub(crate) struct Receipt {
    topic: String,
    pub partition: i32,
    pub offset: i64,
    pub value: String,
    /// The request's `acks`; −1 is `all`.
    pub acks: i16,
    /// The epoch in which the record was written. A newer leader may have existed already.
    leader_epoch: i32,
    /// How many replicas were in sync.
    pub isr: usize,
}

/// A batch that a producer has sent, identified by the timestamp and value of its first record.
#[derive(Clone, Debug)]
struct SentBatch {
    topic: String,
    /// Its timestamp and its value.
    record: (i64, String),
    to: Party,
    at_us: u64,
    acks: i16,
    is_idempotent: bool,
}

impl SentBatch {
    /// Returns whether the sent record matches this stored one by topic, timestamp and value.
    fn matches_record(&self, topic: &str, cell: &CellView) -> bool {
        self.topic == topic && (self.record.0, &self.record.1) == (cell.timestamp, &cell.value)
    }
}

/// The acknowledgements and errors that producers have received.
#[derive(Clone, Debug, Default)]
pub(crate) struct Receipts {
    records: Vec<Receipt>,
    sent: Vec<SentBatch>,
    /// The topic and the error name of each rejected write.
    refusals: SmallSet<(String, &'static str)>,
    /// The frame numbers of the responses that were already processed.
    read: SmallSet<u64>,
}

impl Receipts {
    /// Records the simulation's Produce requests and responses since the last call, to track which
    /// records were sent and acknowledged.
    pub(crate) fn gather(&mut self, world: &Machines, topics: &[TopicView]) {
        let oldest = world.flights().next().map_or(0, |(number, _)| number);
        self.read.retain(|number| *number >= oldest);
        for (number, answer) in world
            .flights()
            .filter(|(_, flight)| is_produce_answer(flight))
        {
            if self.read.insert(number) {
                self.record_response(world, answer, topics);
            }
        }

        for (number, request) in world.flights().filter(|(_, flight)| {
            is_finished_produce(flight) && matches!(flight.from, Party::Process(_))
        }) {
            if self.read.insert(number) {
                self.record_request(world, request);
            }
        }

        self.sent
            .drain(..self.sent.len().saturating_sub(RECORDS_MAX));
        let surplus = self.records.len().saturating_sub(RECORDS_MAX);
        self.records.drain(..surplus);
    }

    /// Remembers when and with which `acks` the batches of a Produce request were sent, for
    /// checking lesson goals. Each batch is identified by its first record.
    fn record_request(&mut self, world: &Machines, flight: &Flight) {
        let Some(request) = frames::body::<ProduceRequest>(flight) else {
            return;
        };
        for topic in &request.topic_data {
            for partition in &topic.partition_data {
                let Records::Bytes(records) = &partition.records else {
                    continue;
                };
                let mut cells = Vec::new();
                view::read_cells(records, 0, &mut cells);
                self.sent.extend(cells.into_iter().take(1).map(|cell| {
                    SentBatch {
                        topic: frames::name_of(
                            &|id| view::name_of_topic(world, id),
                            &topic.name,
                            topic.topic_id,
                        ),
                        record: (cell.timestamp, cell.value),
                        to: flight.to,
                        at_us: flight.sent.0,
                        acks: request.acks,
                        is_idempotent: batches(records)
                            .flatten()
                            .any(|batch| batch.header().producer_id >= 0),
                    }
                }));
            }
        }
    }

    /// Tells whether the producer sent the record shown as `cell` more than once, and received an
    /// acknowledgement for its offset.
    pub(crate) fn is_resent(&self, topic: &str, cell: &CellView) -> bool {
        self.sent
            .iter()
            .filter(|sent| sent.matches_record(topic, cell))
            .count()
            > 1
            && self
                .of_topic(topic)
                .any(|receipt| receipt.offset == cell.offset)
    }

    /// Tells whether an idempotent producer has sent the same batch to `topic` more than once.
    pub(crate) fn is_resent_idempotently(&self, topic: &str) -> bool {
        let mut seen = SmallSet::default();
        self.sent
            .iter()
            .any(|sent| sent.topic == topic && sent.is_idempotent && !seen.insert(&sent.record))
    }

    /// Tells whether a record was sent to `broker` with `acks=all`, at or before the virtual time
    /// `before_us`. `cell` is the record as the playground displays it.
    pub(crate) fn has_asked_all(
        &self,
        topic: &str,
        broker: i32,
        cell: &CellView,
        before_us: u64,
    ) -> bool {
        let mut sent = self
            .sent
            .iter()
            .filter(|sent| sent.matches_record(topic, cell));
        sent.any(|sent| {
            sent.to == Party::Host(broker) && sent.acks == -1 && sent.at_us <= before_us
        })
    }

    /// Notes which records a simulated Produce response acknowledges, and which errors it reports.
    /// Returns `None` if it stops early, because a message cannot be decoded or a partition is
    /// unknown.
    fn record_response(
        &mut self,
        world: &Machines,
        answer: &Flight,
        topics: &[TopicView],
    ) -> Option<()> {
        let names = |id| view::name_of_topic(world, id);
        let request: ProduceRequest = frames::body(request_of(world, answer)?)?;
        let response: ProduceResponse = frames::body(answer)?;
        for topic in &response.responses {
            let name = frames::name_of(&names, &topic.name, topic.topic_id);
            for partition in &topic.partition_responses {
                if let Some(error) = ErrorCode::from_code(partition.error_code)
                    && partition.error_code != 0
                {
                    self.refusals.insert((name.clone(), error.name()));
                    continue;
                }

                let sent = request
                    .topic_data
                    .iter()
                    .filter(|sent| (&sent.name, sent.topic_id) == (&topic.name, topic.topic_id));
                let mut sent = sent.flat_map(|sent| &sent.partition_data);
                let Some(Records::Bytes(records)) = sent
                    .find(|sent| sent.index == partition.index)
                    .map(|sent| &sent.records)
                else {
                    continue;
                };

                let seen = topics.iter().find(|topic| topic.name == name)?;
                let seen = seen
                    .partitions
                    .iter()
                    .find(|seen| seen.index == partition.index)?;
                let written = leader_epoch_at(
                    world,
                    answer.from,
                    &name,
                    partition.index,
                    partition.base_offset,
                );
                self.records.extend(
                    values(records)
                        .into_iter()
                        .zip(partition.base_offset..)
                        .map(|(value, offset)| Receipt {
                            topic: name.clone(),
                            partition: partition.index,
                            offset,
                            value,
                            acks: request.acks,
                            leader_epoch: written.unwrap_or(seen.leader_epoch),
                            isr: seen.isr.len(),
                        }),
                );
            }
        }
        Some(())
    }

    /// Counts the acknowledged records of a topic that a later leader lacks or has replaced.
    pub(crate) fn lost(&self, topic: &TopicView) -> usize {
        self.acknowledged_statuses(topic)
            .filter(|(is_there, is_since)| !is_there && *is_since)
            .count()
    }

    /// Counts a topic's records that were acknowledged before a leader election and are still in
    /// the log after it.
    pub(crate) fn kept(&self, topic: &TopicView) -> usize {
        self.acknowledged_statuses(topic)
            .filter(|(is_there, is_since)| *is_there && *is_since)
            .count()
    }

    /// Yields two flags for each acknowledged record of the topic: whether it is in the leader's
    /// log, and whether there was an election since it was acknowledged.
    fn acknowledged_statuses(&self, topic: &TopicView) -> impl Iterator<Item = (bool, bool)> {
        self.of_topic(&topic.name).filter_map(|receipt| {
            let partition = topic
                .partitions
                .iter()
                .find(|partition| partition.index == receipt.partition)?;
            let replica = partition
                .led()
                .filter(|replica| replica.broker == partition.leader)?;
            let cell = replica
                .cells
                .iter()
                .find(|cell| cell.offset == receipt.offset);
            let is_there = cell.is_some_and(|cell| cell.value == receipt.value);
            (receipt.offset >= replica.cells_from)
                .then_some((is_there, partition.leader_epoch > receipt.leader_epoch))
        })
    }

    /// The acknowledged records of a topic, the oldest first.
    pub(crate) fn of_topic(&self, topic: &str) -> impl Iterator<Item = &Receipt> {
        self.records
            .iter()
            .filter(move |receipt| receipt.topic == topic)
    }

    /// Whether a write to the topic was rejected with this error name.
    pub(crate) fn is_refused(&self, topic: &str, reason: &str) -> bool {
        self.refusals
            .iter()
            .any(|(of, why)| of == topic && *why == reason)
    }
}

/// Tells whether a simulated network frame is a Produce request or response that is no longer in
/// transit.
fn is_finished_produce(flight: &Flight) -> bool {
    flight.is_over
        && flight
            .question
            .is_some_and(|question| question.api == ApiKey::Produce)
}

/// Tells whether a frame on the simulated network is a Produce response to a client.
pub(crate) fn is_produce_answer(flight: &Flight) -> bool {
    is_finished_produce(flight) && matches!(flight.to, Party::Process(_))
}

/// Finds the request that `answer` responds to, if it is still among the simulation's recorded
/// frames.
pub(crate) fn request_of<'a>(world: &'a Machines, answer: &Flight) -> Option<&'a Flight> {
    let mut requests = world
        .flights()
        .map(|(_, flight)| flight)
        .filter(|flight| !flight.is_response);
    requests.rfind(|flight| {
        (flight.connection, flight.question) == (answer.connection, answer.question)
    })
}

/// Returns the leader epoch in which the record at `offset` was written. It reads the log of
/// `broker`, which acknowledged the record and may be an isolated former leader.
fn leader_epoch_at(
    world: &Machines,
    broker: Party,
    topic: &str,
    index: i32,
    offset: i64,
) -> Option<i32> {
    let Party::Host(broker) = broker else {
        return None;
    };
    let topic = view::newest(world)?.image.topic(topic)?;
    let (partition, _) = view::find_replica(world, topic, index, broker)?;
    partition.log().leader_epochs().epoch_for_offset(offset)
}

/// Returns the values of the records in these batches as text.
fn values(records: &Bytes) -> Vec<String> {
    let batches = batches(records).flatten();
    let records = batches
        .filter_map(|batch| batch.records(&Compressors::default()).ok())
        .flatten()
        .flatten();
    records
        .map(|record| record.value.as_deref().map(view::text).unwrap_or_default())
        .collect()
}

/// The history of one console consumer's run, against which lesson goals are checked. It holds the
/// consumer's group, and the topic, partition and offset of the first records that it printed.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    pub process: ProcessId,
    /// It ran on Docker's host, outside of the containers.
    pub is_on_host: bool,
    /// The group that it was in; empty without one.
    pub group: Str,
    /// Topic, partition and offset, in order.
    pub records: Vec<(Str, i32, i64)>,
}

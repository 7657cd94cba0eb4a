//! [`Receipts`]: the results of records, taken from the responses that reached their producers.

use bytes::Bytes;
use ottla_base::small_map::SmallSet;
use ottla_log::record::{Compressors, batches};
use ottla_protocol::messages::produce_request::ProduceRequest;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{ApiKey, ErrorCode, Records, Str};
use ottla_sim::ProcessId;
use ottla_sim::world::{Flight, Party};

use super::view::{self, CellView, TopicView};
use super::{Machines, frames};

/// Records that are remembered at most.
const RECORDS_MAX: usize = 1_000;

/// A record whose producer was told that it is in the log.
#[derive(Clone, Debug)]
pub struct Receipt {
    topic: String,
    partition: i32,
    offset: i64,
    value: String,
    /// In which its broker wrote it; another one may have led already.
    leader_epoch: i32,
    /// How many replicas were in sync.
    isr: usize,
}

/// All that producers were told.
#[derive(Clone, Debug, Default)]
pub struct Receipts {
    records: Vec<Receipt>,
    /// Timestamp and value of the first record of each batch that was sent.
    sent: Vec<(i64, String)>,
    /// Topics, and why something was not written to them.
    refusals: SmallSet<(String, &'static str)>,
    /// Answers that were read, of those that are remembered.
    read: SmallSet<u64>,
}

impl Receipts {
    /// Reads what has reached producers since the last time.
    pub fn gather(&mut self, world: &Machines, topics: &[TopicView]) {
        let oldest = world.flights().next().map_or(0, |(number, _)| number);
        self.read.retain(|number| *number >= oldest);
        for (number, answer) in world.flights().filter(|(_, flight)| is_produce_answer(flight)) {
            if self.read.insert(number) {
                self.take(world, answer, topics);
            }
        }
        for (number, request) in world
            .flights()
            .filter(|(_, flight)| is_produce(flight) && matches!(flight.from, Party::Process(_)))
        {
            if self.read.insert(number) {
                self.note_sent(request);
            }
        }
        self.sent.drain(..self.sent.len().saturating_sub(RECORDS_MAX));
        let surplus = self.records.len().saturating_sub(RECORDS_MAX);
        self.records.drain(..surplus);
    }

    fn note_sent(&mut self, request: &Flight) {
        let topics =
            frames::body::<ProduceRequest>(request).into_iter().flat_map(|request| request.topic_data);
        for partition in topics.flat_map(|topic| topic.partition_data) {
            let mut cells = Vec::new();
            if let Records::Bytes(records) = &partition.records {
                view::read_cells(records, 0, &mut cells);
            }
            self.sent.extend(cells.into_iter().take(1).map(|cell| (cell.timestamp, cell.value)));
        }
    }

    /// Whether a record was sent more than once, and acknowledged.
    pub fn is_resent(&self, topic: &str, cell: &CellView) -> bool {
        let sent = self
            .sent
            .iter()
            .filter(|(timestamp, value)| (*timestamp, value) == (cell.timestamp, &cell.value));
        sent.count() > 1
            && self.records.iter().any(|receipt| receipt.topic == topic && receipt.offset == cell.offset)
    }

    fn take(&mut self, world: &Machines, answer: &Flight, topics: &[TopicView]) -> Option<()> {
        let names = |id| view::name_of_topic(world, id);
        let request: ProduceRequest = frames::body(request_of(world, answer)?)?;
        let response: ProduceResponse = frames::body(answer)?;
        for topic in &response.responses {
            let name = frames::name_of(&names, &topic.name, topic.topic_id);
            for partition in &topic.partition_responses {
                if let Some(error) =
                    ErrorCode::from_code(partition.error_code).filter(|_| partition.error_code != 0)
                {
                    self.refusals.insert((name.clone(), error.name()));
                    continue;
                }
                let sent = request
                    .topic_data
                    .iter()
                    .filter(|sent| (&sent.name, sent.topic_id) == (&topic.name, topic.topic_id));
                let mut sent = sent.flat_map(|sent| &sent.partition_data);
                let Some(Records::Bytes(records)) =
                    sent.find(|sent| sent.index == partition.index).map(|sent| &sent.records)
                else {
                    continue;
                };
                let seen = topics.iter().find(|topic| topic.name == name)?;
                let seen = seen.partitions.iter().find(|seen| seen.index == partition.index)?;
                let written = written_in(world, answer.from, &name, partition.index, partition.base_offset);
                self.records.extend(values(records).into_iter().zip(partition.base_offset..).map(
                    |(value, offset)| Receipt {
                        topic: name.clone(),
                        partition: partition.index,
                        offset,
                        value,
                        leader_epoch: written.unwrap_or(seen.leader_epoch),
                        isr: seen.isr.len(),
                    },
                ));
            }
        }
        Some(())
    }

    /// Records of a topic that were there and are not, or others are in their place: who was
    /// elected since did not have them.
    pub fn lost(&self, topic: &TopicView) -> usize {
        self.of(topic).filter(|(is_there, is_since)| !is_there && *is_since).count()
    }

    /// Records of a topic that are there after an election.
    pub fn kept(&self, topic: &TopicView) -> usize {
        self.of(topic).filter(|(is_there, is_since)| *is_there && *is_since).count()
    }

    /// Whether each of its records is in the leader's log, and whether there was an election since
    /// it was acknowledged.
    fn of(&self, topic: &TopicView) -> impl Iterator<Item = (bool, bool)> {
        self.records.iter().filter(|receipt| receipt.topic == topic.name).filter_map(|receipt| {
            let partition = topic.partitions.iter().find(|partition| partition.index == receipt.partition)?;
            let replica = partition.led().filter(|replica| replica.broker == partition.leader)?;
            let cell = replica.cells.iter().find(|cell| cell.offset == receipt.offset);
            let is_there = cell.is_some_and(|cell| cell.value == receipt.value);
            (receipt.offset >= replica.cells_from)
                .then_some((is_there, partition.leader_epoch > receipt.leader_epoch))
        })
    }

    /// Whether a record of a topic was taken while so many replicas were in sync.
    pub fn is_accepted_by(&self, topic: &str, isr: usize) -> bool {
        self.records.iter().any(|receipt| receipt.topic == topic && receipt.isr == isr)
    }

    /// Whether something was not written to a topic for this reason, as Kafka names it.
    pub fn is_refused(&self, topic: &str, reason: &str) -> bool {
        self.refusals.iter().any(|(of, why)| of == topic && *why == reason)
    }
}

fn is_produce(flight: &Flight) -> bool {
    flight.is_over && flight.question.is_some_and(|question| question.api == ApiKey::Produce)
}

/// Whether a frame is an answer that has reached a producer.
pub fn is_produce_answer(flight: &Flight) -> bool {
    is_produce(flight) && matches!(flight.to, Party::Process(_))
}

/// The request of an answer, while the world remembers it.
pub fn request_of<'a>(world: &'a Machines, answer: &Flight) -> Option<&'a Flight> {
    let mut requests = world.flights().map(|(_, flight)| flight).filter(|flight| !flight.is_response);
    requests.rfind(|flight| (flight.connection, flight.question) == (answer.connection, answer.question))
}

/// The leader epoch of a record in the log of the broker that answered: one that is cut off leads
/// for itself for a while.
fn written_in(world: &Machines, broker: Party, topic: &str, index: i32, offset: i64) -> Option<i32> {
    let Party::Host(broker) = broker else { return None };
    let topic = view::newest(world)?.image.topic(topic)?;
    let (partition, _) = view::find_replica(world, topic, index, broker)?;
    partition.log().leader_epochs().epoch_for_offset(offset)
}

fn values(records: &Bytes) -> Vec<String> {
    let batches = batches(records).flatten();
    let records = batches.filter_map(|batch| batch.records(&Compressors::default()).ok()).flatten().flatten();
    records.map(|record| record.value.as_deref().map(view::text).unwrap_or_default()).collect()
}

/// What a console consumer has printed first.
#[derive(Clone, Debug)]
pub struct Reading {
    pub process: ProcessId,
    /// It ran on Docker's host, outside of the containers.
    pub is_on_host: bool,
    /// The group that it was in; empty without one.
    pub group: Str,
    /// Topic, partition and offset, in order.
    pub records: Vec<(Str, i32, i64)>,
}

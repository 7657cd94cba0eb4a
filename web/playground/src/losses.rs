//! [`Losses`]: acknowledged records that a later leader does not have.
//!
//! A record is identified by its offset and leader epoch, as replicas do it. No log is read, so
//! this is cheap enough to run in every playground.

use std::collections::VecDeque;

use ottla_base::small_map::SmallSet;
use ottla_node::metadata::TopicImage;
use ottla_protocol::messages::produce_request::ProduceRequest;
use ottla_protocol::messages::produce_response::ProduceResponse;
use ottla_protocol::{Records, Uuid};
use ottla_sim::world::{Flight, Party};
use serde::{Deserialize, Serialize};

use super::receipts::{is_produce_answer, request_of};
use super::view::{self, CellView};
use super::{Machines, frames};

/// The interval between checks, in virtual µs. A change of the metadata triggers one too.
const LOOK_US: u64 = 250_000;
/// Acknowledged batches that are remembered; the oldest go first.
const BATCHES_MAX: usize = 300;
/// Lost records of a replica that keep their values.
const GHOSTS_MAX: usize = 3;

/// A report for the page about records of one partition that were lost although a broker had
/// acknowledged them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossView {
    pub topic: String,
    pub partition: i32,
    /// The broker that acknowledged them.
    pub broker: i32,
    /// The producer's `acks`, unless its request was too long to be kept.
    pub acks: Option<i16>,
    /// Records; a batch that was too long to be kept counts as one.
    pub count: usize,
    /// The first few lost records.
    pub cells: Vec<CellView>,
}

/// An acknowledged batch, tracked to detect its loss after a leader change.
#[derive(Clone, Debug)]
struct Batch {
    topic: Uuid,
    partition: i32,
    offset: i64,
    epoch: i32,
    /// The newest leader epoch in which the batch was found.
    found_in: i32,
    broker: i32,
    request: Option<Flight>,
}

/// A tracker of recently acknowledged batches, and of those that were lost after a leader change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Losses {
    batches: VecDeque<Batch>,
    /// The frame numbers of the responses that were already processed.
    read: SmallSet<u64>,
    lost: Vec<(Uuid, LossView)>,
    look_at_us: u64,
}

impl Losses {
    /// Returns the data losses to display, with one entry for each replica that has lost records.
    pub(crate) fn view(&self) -> Vec<LossView> {
        self.lost.iter().map(|(_, loss)| loss.clone()).collect()
    }

    /// Checks whether a leader change has lost acknowledged records. On finding a new loss, returns
    /// the affected replica's total losses so far. Without new metadata, the check runs at most
    /// once every `LOOK_US` microseconds.
    pub(crate) fn look(&mut self, world: &Machines, has_new_metadata: bool) -> Option<LossView> {
        let now_us = world.now().monotonic.0;
        if now_us < self.look_at_us && !has_new_metadata {
            return None;
        }
        self.look_at_us = now_us + LOOK_US;

        let image = &view::newest(world)?.image;
        let oldest = world.flights().next().map_or(0, |(number, _)| number);
        self.read.retain(|number| *number >= oldest);
        for (number, answer) in world
            .flights()
            .filter(|(_, flight)| is_produce_answer(flight))
        {
            if self.read.insert(number) {
                self.track_acknowledged(world, answer);
            }
        }

        self.lost
            .retain(|(topic, _)| image.topic_by_id(*topic).is_some());
        let mut grown = None;
        self.batches.retain_mut(|batch| {
            let Some(topic) = image.topic_by_id(batch.topic) else {
                return false;
            };
            let is_lost = batch.is_lost(world, topic) == Some(true);
            if is_lost {
                grown = Some(accumulate_loss(
                    &mut self.lost,
                    topic.id,
                    batch.loss_view(topic),
                ));
            }
            !is_lost
        });
        grown
    }

    /// Remembers the batches that the Produce response `answer` acknowledges, so that their later
    /// loss can be detected. Returns `None` if it stops early, for example at an unknown topic.
    fn track_acknowledged(&mut self, world: &Machines, answer: &Flight) -> Option<()> {
        let Party::Host(broker) = answer.from else {
            return None;
        };
        let image = &view::newest(world)?.image;
        for of in frames::body::<ProduceResponse>(answer)?.responses {
            let topic = image
                .topic_by_id(of.topic_id)
                .or_else(|| image.topic(&of.name))?;
            for written in of
                .partition_responses
                .iter()
                .filter(|written| written.error_code == 0)
            {
                let partition = written.index;
                let offset = written.base_offset;
                let log = view::find_replica(world, topic, partition, broker)?.0.log();
                // A leader that stops also acknowledges batches that it has passed on to the next.
                let epoch = log.leader_epochs().epoch_for_offset(offset);
                if offset >= log.log_end_offset() {
                    continue;
                }
                let Some(epoch) = epoch else {
                    continue;
                };
                if self.batches.len() == BATCHES_MAX {
                    self.batches.pop_front();
                }

                let topic = topic.id;
                let request = request_of(world, answer).cloned();
                self.batches.push_back(Batch {
                    topic,
                    partition,
                    offset,
                    epoch,
                    found_in: epoch,
                    broker,
                    request,
                });
            }
        }
        Some(())
    }
}

/// Adds `loss`, a set of acknowledged records that a replica has just lost, to that replica's total
/// in `all`. Returns the new total.
fn accumulate_loss(all: &mut Vec<(Uuid, LossView)>, topic: Uuid, loss: LossView) -> LossView {
    let replica = (topic, loss.partition, loss.broker);
    let Some((_, sum)) = all
        .iter_mut()
        .find(|(id, sum)| (*id, sum.partition, sum.broker) == replica)
    else {
        all.push((topic, loss.clone()));
        return loss;
    };

    sum.count += loss.count;
    sum.cells.extend(loss.cells);
    sum.cells.truncate(GHOSTS_MAX);
    sum.clone()
}

impl Batch {
    /// Tells whether the partition's new leader lacks this acknowledged batch. Returns `None` if
    /// there is no new leader, or it has yet to learn of its election and so may still fetch the
    /// batch.
    fn is_lost(&mut self, world: &Machines, topic: &TopicImage) -> Option<bool> {
        let led = topic
            .partitions
            .get(&self.partition)
            .filter(|led| led.leader_epoch > self.found_in)?;
        let (_, leader) = world.hosts().find(|(id, _)| *id == led.leader)?;
        let known = leader
            .node()?
            .published
            .image
            .topic_by_id(topic.id)?
            .partitions
            .get(&self.partition)?;
        if known.leader_epoch < led.leader_epoch {
            return None;
        }

        let log = view::find_replica(world, topic, self.partition, led.leader)?
            .0
            .log();
        self.found_in = led.leader_epoch;
        let is_there = self.offset < log.log_end_offset()
            && log.leader_epochs().epoch_for_offset(self.offset) == Some(self.epoch);
        Some(!is_there && self.offset >= log.log_start_offset())
    }

    /// Describes a produced batch that the cluster has lost, for the playground to draw. Its
    /// records are decoded from its Produce request, if that is still available.
    fn loss_view(&self, topic: &TopicImage) -> LossView {
        let request = self
            .request
            .as_ref()
            .and_then(frames::body::<ProduceRequest>);
        let topics = request.iter().flat_map(|request| &request.topic_data);
        let topics = topics.filter(|sent| sent.topic_id == topic.id || sent.name == topic.name);
        let mut cells = Vec::new();

        for sent in topics
            .flat_map(|sent| &sent.partition_data)
            .filter(|sent| sent.index == self.partition)
        {
            if let Records::Bytes(records) = &sent.records {
                view::read_cells(records, 0, &mut cells);
            }
        }

        let count = cells.len().max(1);
        cells.resize(count.min(GHOSTS_MAX), CellView::default());
        for (cell, offset) in cells.iter_mut().zip(self.offset..) {
            cell.offset = offset;
        }

        let acks = request.map(|request| request.acks);
        LossView {
            topic: topic.name.to_string(),
            partition: self.partition,
            broker: self.broker,
            acks,
            count,
            cells,
        }
    }
}

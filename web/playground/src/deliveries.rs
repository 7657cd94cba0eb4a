//! [`Deliveries`]: the records that members of share groups acquired, and their acknowledgements,
//! read from the frames between them and the brokers.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use ottla_client::share_consumer::AcknowledgeType;
use ottla_node::metadata::group_configs::ShareGroupConfig;
use ottla_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use ottla_protocol::{ApiKey, Str, Uuid};
use ottla_sim::ProcessId;
use ottla_sim::world::{Flight, Party};

use super::receipts::request_of;
use super::shell::Terminal;
use super::{Machines, frames, view};

/// Deliveries that are remembered; the oldest go first.
const DELIVERIES_MAX: usize = 200;

/// The recent deliveries of records to share group members and their acknowledgements, as read from
/// network frames.
#[derive(Clone, Debug, Default)]
pub struct Deliveries {
    all: VecDeque<Delivery>,
    /// The number of the first frame that was not read.
    unread: u64,
}

/// One delivery of a record to a share group member, with its delivery count and any
/// acknowledgement.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub group: Str,
    pub topic: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub process: ProcessId,
    pub terminal: u8,
    /// The delivery count, from 1.
    pub count: i16,
    /// The group's limit allows no further delivery.
    pub is_last: bool,
    /// `None` while the member holds the lock.
    pub answer: Option<AcknowledgeType>,
}

impl Delivery {
    /// Tells whether two deliveries have the same share group, topic and partition.
    pub(crate) fn is_of_same_partition(&self, other: &Self) -> bool {
        (&self.group, self.topic, self.partition) == (&other.group, other.topic, other.partition)
    }

    /// Tells whether the broker archives the record unprocessed: it was rejected, or released on
    /// its last allowed delivery.
    pub(crate) fn archives(&self) -> bool {
        self.answer == Some(AcknowledgeType::Reject)
            || (self.answer == Some(AcknowledgeType::Release) && self.is_last)
    }
}

impl Deliveries {
    /// Iterates over the recorded deliveries of records to share group members, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Delivery> + Clone {
        self.all.iter()
    }

    /// Tracks which records share consumers have received and acknowledged, from the simulation's
    /// ShareFetch and ShareAcknowledge frames since the last call.
    pub fn look(&mut self, world: &Machines, terminals: &[Terminal]) {
        let new = world
            .flights()
            .rev()
            .take_while(|(number, _)| *number >= self.unread);
        for (number, flight) in new.collect::<Vec<_>>().into_iter().rev() {
            self.unread = number + 1;
            match (
                flight.question.map(|question| question.api),
                flight.from,
                flight.to,
            ) {
                (Some(ApiKey::ShareFetch), Party::Host(_), Party::Process(process)) => {
                    let terminal = terminals.iter().find(|terminal| terminal.has_run(process));
                    terminal.and_then(|terminal| {
                        self.note_share_fetch(world, flight, process, terminal.id())
                    });
                }
                (
                    Some(ApiKey::ShareFetch | ApiKey::ShareAcknowledge),
                    Party::Process(process),
                    _,
                ) => {
                    self.acknowledge(flight, process);
                }
                _ => {}
            }
        }
    }

    /// Notes which records the ShareFetch response `answer` delivers to the consumer `process`, for
    /// the playground to display. Returns `None` if the response cannot be decoded, or its request
    /// or broker is not found.
    fn note_share_fetch(
        &mut self,
        world: &Machines,
        answer: &Flight,
        process: ProcessId,
        terminal: u8,
    ) -> Option<()> {
        let response: ShareFetchResponse = frames::body(answer)?;
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one)));
        for (topic, one) in partitions.filter(|(_, one)| !one.acquired_records.is_empty()) {
            let group = frames::body::<ShareFetchRequest>(request_of(world, answer)?)?.group_id?;
            let (_, host) = world
                .hosts()
                .find(|(id, _)| Party::Host(*id) == answer.from)?;
            let limit = ShareGroupConfig::of(&host.config, &view::newest(world)?.image, &group)
                .delivery_count_limit;

            for acquired in &one.acquired_records {
                let offsets = (acquired.first_offset..=acquired.last_offset).take(DELIVERIES_MAX);
                self.all.extend(offsets.map(|offset| Delivery {
                    group: group.clone(),
                    topic,
                    partition: one.partition_index,
                    offset,
                    process,
                    terminal,
                    count: acquired.delivery_count,
                    is_last: i32::from(acquired.delivery_count) >= limit,
                    answer: None,
                }));
                self.all
                    .drain(..self.all.len().saturating_sub(DELIVERIES_MAX));
            }
        }
        Some(())
    }

    /// Updates the playground's history of share group deliveries with the acknowledgements in a
    /// ShareFetch or ShareAcknowledge request. Returns `None` if the request cannot be decoded.
    fn acknowledge(&mut self, request: &Flight, process: ProcessId) -> Option<()> {
        // The two requests have the same fields, in types of their own.
        macro_rules! acknowledge {
            ($request:ty) => {
                for topic in frames::body::<$request>(request)?.topics {
                    for one in topic.partitions {
                        for batch in one.acknowledgement_batches {
                            let place = (process, topic.topic_id, one.partition_index);
                            self.answer(
                                place,
                                batch.first_offset..=batch.last_offset,
                                &batch.acknowledge_types,
                            );
                        }
                    }
                }
            };
        }

        match request.question?.api {
            ApiKey::ShareFetch => acknowledge!(ShareFetchRequest),
            _ => acknowledge!(ShareAcknowledgeRequest),
        }
        Some(())
    }

    /// Records how a share consumer acknowledged the records at `offsets`. `place` is the
    /// consumer's process, the topic id and the partition. `codes` holds the acknowledge types,
    /// such as accept or release: one for each offset, or one for all.
    fn answer(
        &mut self,
        place: (ProcessId, Uuid, i32),
        offsets: RangeInclusive<i64>,
        codes: &[i8],
    ) {
        let held = self
            .all
            .iter_mut()
            .filter(|delivery| delivery.answer.is_none() && offsets.contains(&delivery.offset));
        for delivery in
            held.filter(|delivery| (delivery.process, delivery.topic, delivery.partition) == place)
        {
            let code = codes
                .get((delivery.offset - offsets.start()) as usize)
                .or(codes.first());
            delivery.answer = code.copied().and_then(AcknowledgeType::from_code);
        }
    }
}

//! Puts the batches that are due into Produce requests, within `max.request.size`.

use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::{Records, Str, Uuid};
use ottla_record::{Compressors, increment_sequence};

use super::accumulator::batch_overhead;
use super::queue::{PartitionQueue, Sequence};
use super::{Producer, ProducerIdState};
use crate::network::{Lane, Target};
use crate::session::Destination;

const PRODUCE_VERSIONS: (i16, i16) = (3, 12);
/// The Produce versions of a producer with several batches of a partition in flight. From 13 on
/// topics go by id. By its name, a recreated topic could take a later batch after the deleted
/// topic has refused an earlier one.
const PIPELINED_PRODUCE_VERSIONS: (i16, i16) = (3, 13);
/// The Produce versions of a producer that adds partitions to its transactions itself (KIP-890).
const EXPLICIT_PRODUCE_VERSIONS: (i16, i16) = (3, 11);

/// The partition, creation time and size of a producer batch that is ready to be sent.
#[derive(Debug)]
struct DueBatch {
    place: TopicPartition,
    created: Instant,
    request_bytes: usize,
}

/// The state of the producer's connection to a partition leader: open, opening or failed.
#[derive(Clone, Copy, Debug)]
enum LinkState {
    Open,
    Opening,
    Failed,
}

impl Producer {
    /// Returns the time at which a partition's next batch may be sent, or `None` if there is none
    /// or it waits for something else, such as a response.
    pub(super) fn next_batch_due(
        &self,
        place: &TopicPartition,
        queue: &PartitionQueue,
    ) -> Option<Instant> {
        let batch = queue.batches.get(queue.in_flight)?;
        let has_identity = matches!(
            self.identity,
            ProducerIdState::Nobody | ProducerIdState::Known { .. }
        );
        let is_admitted = self
            .transactions
            .as_ref()
            .is_none_or(|transactions| transactions.admits(place));
        if !has_identity || !is_admitted || !self.session.is_ready() || self.is_congested {
            return None;
        }

        let leader = self
            .session
            .cluster()
            .leader(&place.topic, place.partition)
            .map(|(leader, _)| leader);
        if leader.is_some_and(|leader| !self.can_send_more(leader)) {
            return None;
        }

        if queue.in_flight > 0
            && (self.options.max_in_flight.is_none()
                || !queue.may_pipeline(
                    self.identity.known()?,
                    leader?,
                    self.topic_id(&place.topic),
                ))
        {
            return None;
        }

        let is_complete = self.flushing
            || batch
                .ids
                .first()
                .is_some_and(|first| *first < self.flushed_until)
            || queue.batches.len() > queue.in_flight + 1
            || batch.builder.estimated_size_in_bytes() >= queue.batch_bytes_max;
        let linger_ms = if is_complete {
            0
        } else {
            self.config.linger_ms
        };
        Some(batch.created.plus_ms(linger_ms).max(batch.not_before))
    }

    /// Returns a topic's id from the cached metadata. It is zero for an unknown topic, and for
    /// every topic before Kafka 2.8.
    fn topic_id(&self, topic: &Str) -> Uuid {
        self.session
            .cluster()
            .topics
            .get(topic)
            .map(|topic| topic.id)
            .unwrap_or_default()
    }

    /// Returns whether the leader is below the limit of requests in flight.
    fn can_send_more(&self, leader: i32) -> bool {
        let requests = self.requests_by_leader.get(&leader).copied().unwrap_or(0);
        self.options.max_in_flight.is_none_or(|max| requests < max)
    }

    /// Sends every batch that is due. A request has one batch of a partition at most.
    pub(super) fn drain(&mut self, now: Instant, compressors: &Compressors) {
        loop {
            let requests = self.in_flight.len();
            for (leader, batches) in self.due_batches(now) {
                self.send_batches(now, compressors, leader, batches);
            }
            if self.in_flight.len() == requests {
                return;
            }
        }
    }

    /// Returns the batches that are ready to send, grouped by their leader's broker id. Leaders
    /// without an open connection are left out, and connected to for later.
    fn due_batches(&mut self, now: Instant) -> SmallMap<i32, Vec<DueBatch>> {
        let is_due = |place, queue| {
            self.next_batch_due(place, queue)
                .is_some_and(|due| due <= now)
        };
        let due = self
            .queues
            .iter()
            .filter(|(place, queue)| is_due(place, queue));
        let due: Vec<TopicPartition> = due.map(|(place, _)| place.clone()).collect();
        let mut by_leader: SmallMap<i32, Vec<DueBatch>> = SmallMap::new();
        let mut reached: SmallMap<i32, LinkState> = SmallMap::new();

        for place in due {
            let leader = self.session.cluster().leader(&place.topic, place.partition);
            let leader =
                leader
                    .map(|(leader, target)| (leader, target.clone()))
                    .map(|(leader, target)| {
                        (
                            leader,
                            *reached
                                .or_insert_with(leader, || self.ensure_link(now, leader, &target)),
                        )
                    });
            let queue = self.queues.get_mut(&place);
            let Some(batch) = queue.and_then(|queue| queue.batches.get_mut(queue.in_flight)) else {
                continue;
            };

            match leader {
                Some((leader, LinkState::Open)) => {
                    let request_bytes =
                        batch.builder.estimated_size_in_bytes() + batch_overhead(&place.topic);
                    by_leader.or_default(leader).push(DueBatch {
                        place,
                        created: batch.created,
                        request_bytes,
                    });
                }
                Some((_, LinkState::Opening)) => {}
                // Nothing was sent, so this was no attempt: the partition may soon have another
                // leader.
                None | Some((_, LinkState::Failed)) => {
                    batch.not_before = now.plus_ms(self.config.session.retry_backoff_ms);
                    self.session.refresh_after_backoff(now);
                }
            }
        }
        by_leader
    }

    /// Opens a link to a leader unless there is one, and returns the link's state.
    fn ensure_link(&mut self, now: Instant, leader: i32, target: &Target) -> LinkState {
        match self.session.network().is_ready(target, Lane::Data) {
            Some(true) => {
                self.connecting.remove(&leader);
                LinkState::Open
            }
            None if self.connecting.remove(&leader) => LinkState::Failed,
            None | Some(false) => {
                self.session.network().connect(now, target, Lane::Data);
                self.connecting.insert(leader);
                LinkState::Opening
            }
        }
    }

    /// Sends the `due` batches to `leader` in Produce requests, up to its limit of requests in
    /// flight. The oldest batches go first, so none starves.
    fn send_batches(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        leader: i32,
        mut due: Vec<DueBatch>,
    ) {
        due.sort_by_key(|batch| batch.created);
        while !due.is_empty() && self.can_send_more(leader) {
            let mut room = self.request_room();
            let mut is_first = true;
            let fitting = due.extract_if(.., |batch| {
                let fits = std::mem::take(&mut is_first) || batch.request_bytes <= room;
                room = room.saturating_sub(if fits { batch.request_bytes } else { 0 });
                fits
            });
            let mut places: Vec<TopicPartition> = fitting.map(|batch| batch.place).collect();
            places.sort_unstable();
            self.produce(now, compressors, leader, places);
        }
    }

    /// Sends the leader one Produce request with the next batch of each given partition.
    fn produce(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        leader: i32,
        places: Vec<TopicPartition>,
    ) {
        let Some(target) = self.session.resolve(&Destination::Node(leader)) else {
            return;
        };
        let mut topics: Vec<TopicProduceData> = Vec::new();
        for place @ TopicPartition {
            topic,
            partition: index,
        } in &places
        {
            let Some(records) = self.build_next_batch(place, compressors) else {
                continue;
            };
            let data = PartitionProduceData {
                index: *index,
                records,
            };

            match topics.last_mut() {
                Some(last) if last.name == *topic => last.partition_data.push(data),
                _ => topics.push(TopicProduceData {
                    name: topic.clone(),
                    topic_id: self.topic_id(topic),
                    partition_data: vec![data],
                }),
            }
        }

        let goes_by_ids = self.options.max_in_flight.is_some()
            && topics.iter().all(|topic| !topic.topic_id.is_zero());
        let transactions = self.transactions.as_ref();
        let timeout_ms = self.config.session.request_timeout_ms;
        let request = ProduceRequest {
            acks: self.config.acks,
            timeout_ms: i32::try_from(timeout_ms).unwrap_or(i32::MAX),
            topic_data: topics,
            transactional_id: transactions
                .map(|transactions| transactions.config.transactional_id.clone()),
        };
        let is_explicit =
            transactions.is_some_and(|transactions| transactions.is_implicit != Some(true));
        let versions = match (is_explicit, goes_by_ids) {
            (true, _) => EXPLICIT_PRODUCE_VERSIONS,
            (false, true) => PIPELINED_PRODUCE_VERSIONS,
            (false, false) => PRODUCE_VERSIONS,
        };

        let link = (&target, Lane::Data);
        let has_response = self.config.acks != 0;
        let id =
            self.session
                .network()
                .send_on(now, link, versions, request, timeout_ms, has_response);

        for place in &places {
            let Some(queue) = self.queues.get_mut(place) else {
                continue;
            };
            let Some(batch) = queue.batches.get_mut(queue.in_flight) else {
                continue;
            };
            batch.request = Some(id);
            queue.was_last_full = batch.is_full;
            queue.in_flight += 1;
            queue.leader = leader;
        }
        *self.requests_by_leader.or_default(leader) += 1;
        self.in_flight.insert(id, (leader, places));
    }

    /// Encodes a partition's next batch, and assigns its sequence number if it has none.
    fn build_next_batch(
        &mut self,
        place: &TopicPartition,
        compressors: &Compressors,
    ) -> Option<Records> {
        let topic_id = self.topic_id(&place.topic);
        let queue = self.queues.get_mut(place)?;
        queue.note_target(
            topic_id,
            self.session
                .cluster()
                .leader_epoch(&place.topic, place.partition),
        );

        let batch = queue.batches.get_mut(queue.in_flight)?;
        let sequence = *batch.sequence.get_or_insert_with(|| {
            let first = queue.next_sequence;
            queue.next_sequence = increment_sequence(first, batch.builder.records_count());
            Sequence {
                producer: self.identity.known(),
                first,
            }
        });

        if let Some((producer_id, epoch)) = sequence.producer {
            batch.builder.set_producer(
                producer_id,
                epoch,
                sequence.first,
                self.transactions.is_some(),
            );
        }
        Some(Records::Bytes(batch.builder.build(compressors)))
    }
}

//! Fetch requests and their responses.

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::messages::FetchResponse;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_record::{BatchError, batches};

use super::{Consumer, ConsumerEvent, InFlightRequest, Position};
use crate::network::{Lane, Reply};
use crate::session::Destination;

/// Fetch by name, without sessions of its own: a fetch names all partitions of its broker.
const FETCH_VERSIONS: (i16, i16) = (4, 12);
/// From this version on a fetch names topics by id, so it cannot read a recreated topic (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;

/// A tally of the partitions that got data in one Fetch response, used to keep the fetch order
/// fair.
#[derive(Debug, Default)]
struct FetchTally {
    /// The partitions that got whole batches, in the order of the response.
    served: Vec<TopicPartition>,
    /// The partitions that got only the beginning of a batch.
    cut_off: Vec<TopicPartition>,
    /// Whether a partition that has records got none.
    has_starved: bool,
    bytes: usize,
}

impl Consumer {
    /// Sends a fetch to each leader of a fetchable partition, unless one is already in flight to
    /// it.
    pub(super) fn fetch(&mut self, now: Instant) {
        self.is_buffer_full = !self.make_room();
        if self.is_buffer_full || self.has_gaps() {
            return;
        }

        let mut by_leader: SmallMap<i32, Vec<(u64, TopicPartition, i64)>> = SmallMap::new();
        let mut leaderless = false;
        for (partition, position) in &self.positions {
            let is_wanted =
                !position.paused && !position.is_withheld() && position.not_before <= now;
            if !is_wanted {
                continue;
            }
            let Some(offset) = position.fetch else {
                continue;
            };

            if position.validated_epoch
                < self
                    .session
                    .cluster()
                    .leader_epoch(&partition.topic, partition.partition)
            {
                continue;
            }

            match self
                .session
                .cluster()
                .leader(&partition.topic, partition.partition)
            {
                Some((leader, _)) if self.fetching.contains(&leader) => {}
                Some((leader, _)) => {
                    by_leader.or_default(leader).push((
                        position.fetch_rank,
                        partition.clone(),
                        offset,
                    ));
                }
                None => leaderless = true,
            }
        }

        if leaderless {
            self.session.refresh_after_backoff(now);
        }
        for (leader, mut partitions) in by_leader {
            let wanted = partitions.iter().map(|(_, place, offset)| (place, *offset));
            if self.keep_idle_fetch(leader, wanted) {
                continue;
            }
            partitions.sort_by_key(|(rank, ..)| *rank);
            let partitions = partitions
                .into_iter()
                .map(|(_, partition, offset)| (partition, offset));
            self.send_fetch(now, leader, partitions.collect());
        }
    }

    /// Tries to make room in the record buffers for another fetch, and returns whether there is
    /// room. If needed, drops the buffered records of partitions that the application has put on
    /// hold, to be fetched again later.
    fn make_room(&mut self) -> bool {
        let bytes_max = usize::try_from(self.config.fetch_max_bytes)
            .unwrap_or(0)
            .max(1);
        let has_room = |positions: &mut dyn Iterator<Item = &Position>| {
            let (bytes, records) =
                positions.fold((0, 0_usize), |(bytes, records), Position { buffer, .. }| {
                    (bytes + buffer.bytes, records.saturating_add(buffer.records))
                });
            bytes < bytes_max && records < self.options.buffered_records_max
        };
        if has_room(&mut self.positions.values()) {
            return true;
        }

        let mut in_use = self
            .positions
            .values()
            .filter(|position| !position.is_held)
            .peekable();
        if in_use.peek().is_none() || !has_room(&mut in_use) {
            return false;
        }

        self.positions
            .values_mut()
            .filter(|position| position.is_held)
            .for_each(Position::rewind);
        true
    }

    /// Sends a Fetch request to the broker `leader`. Each partition is paired with the offset to
    /// fetch from.
    fn send_fetch(&mut self, now: Instant, leader: i32, partitions: Vec<(TopicPartition, i64)>) {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for (place @ TopicPartition { topic, partition }, fetch_offset) in &partitions {
            let needed_bytes = self.positions.get(place).map_or(0, |it| it.cut_batch_bytes);
            let entry = FetchPartition {
                partition: *partition,
                current_leader_epoch: self.session.cluster().leader_epoch(topic, *partition),
                fetch_offset: *fetch_offset,
                partition_max_bytes: self.config.max_partition_fetch_bytes.max(needed_bytes),
                ..FetchPartition::default()
            };

            // While a topic is replaced, some of its positions may still be in the deleted one.
            let topic_id = self.topic_id(place).unwrap_or_default();
            let is_same =
                |last: &&mut FetchTopic| last.topic == *topic && last.topic_id == topic_id;
            match topics.last_mut().filter(is_same) {
                Some(last) => last.partitions.push(entry),
                None => topics.push(FetchTopic {
                    topic: topic.clone(),
                    topic_id,
                    partitions: vec![entry],
                }),
            }
        }

        let has_ids = topics.iter().all(|topic| topic.topic_id != Uuid::default());
        let versions = if has_ids {
            (FETCH_VERSIONS.0, TOPIC_ID_VERSION)
        } else {
            FETCH_VERSIONS
        };
        let idle_wait_ms = self.idle_wait_ms(now, leader);
        let max_wait_ms = idle_wait_ms.unwrap_or(self.config.fetch_max_wait_ms);
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: self.config.fetch_min_bytes,
            max_bytes: self.config.fetch_max_bytes,
            isolation_level: i8::from(self.config.read_committed),
            topics,
            ..FetchRequest::default()
        };

        let Some(target) = self.session.resolve(&Destination::Node(leader)) else {
            return;
        };
        let lane = idle_wait_ms.map_or(Lane::Data, |_| Lane::IdleFetch);
        let patience = self.config.session.request_timeout_ms + i64::from(max_wait_ms);
        let network = self.session.network();
        let id = network.send_on(now, (&target, lane), versions, request, patience, true);
        match self.idle_leaders.get_mut(&leader) {
            Some(idle) if lane == Lane::IdleFetch => idle.fetch = Some((id, target)),
            _ => _ = self.fetching.insert(leader),
        }
        self.asked.insert(
            id,
            InFlightRequest::Fetch(leader, partitions.into_iter().into_map()),
        );
    }

    /// Buffers the records of a Fetch response, and handles each partition's error. `asked` has the
    /// requested offsets; a partition whose position has moved since is ignored. Returns whether
    /// the response has neither records nor errors.
    pub(super) fn handle_fetch_response(
        &mut self,
        now: Instant,
        asked: &BTreeMap<TopicPartition, i64>,
        reply: &Reply,
    ) -> bool {
        let Some(answer) = reply
            .decode::<FetchResponse>()
            .ok()
            .filter(|answer| answer.error_code == 0)
        else {
            for partition in asked.keys() {
                self.back_off(now, partition);
            }
            return false;
        };

        let mut shares = FetchTally::default();
        let names = asked
            .keys()
            .filter_map(|place| Some((self.topic_id(place)?, &place.topic)))
            .into_map();
        for topic in &answer.responses {
            // A newer response names its topics only by id.
            let name = if topic.topic.is_empty() {
                names.get(&topic.topic_id).copied().unwrap_or(&topic.topic)
            } else {
                &topic.topic
            };
            for data in &topic.partitions {
                let Some((partition, from)) = asked.get_key_value(&TopicPartition {
                    topic: name.clone(),
                    partition: data.partition_index,
                }) else {
                    continue;
                };

                // The position may have been moved while the fetch was under way.
                let epoch = self
                    .session
                    .cluster()
                    .leader_epoch(&partition.topic, partition.partition);
                let is_current = |position: &&Position| {
                    position.validated_epoch >= epoch
                        && position.fetch == Some(*from)
                        && (!topic.topic.is_empty() || position.topic_id == Some(topic.topic_id))
                };
                let Some(position) = self.positions.get(partition).filter(is_current) else {
                    continue;
                };

                match ErrorCode::of(data.error_code) {
                    ErrorCode::None => self.buffer_batches(partition, data, &mut shares),
                    // The buffered records are still good, and the caller has them first.
                    ErrorCode::OffsetOutOfRange if position.buffer.is_empty() => {
                        self.handle_out_of_range(partition);
                    }
                    error @ ErrorCode::TopicAuthorizationFailed => {
                        self.events
                            .push(ConsumerEvent::TopicError(partition.topic.clone(), error));
                        self.back_off(now, partition);
                    }
                    ErrorCode::UnknownTopicId => {
                        // The topic id that seemed newer may be the deleted topic's.
                        self.positions
                            .entry(partition.clone())
                            .and_modify(|position| position.previous_topic_id = None);
                        self.back_off(now, partition);
                    }
                    _ => self.back_off(now, partition),
                }
            }
        }
        self.rotate_fetch_order(now, &shares);
        let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        shares.bytes == 0 && partitions.all(|data| data.error_code == 0)
    }

    /// Prevents partitions from starving: after a full Fetch response, moves those that got data,
    /// as listed in `shares`, to the end of the fetch order. Order matters because a broker fills a
    /// response in request order, and lets only its first batch exceed the limits (KIP-74).
    fn rotate_fetch_order(&mut self, now: Instant, shares: &FetchTally) {
        let room = self
            .config
            .fetch_max_bytes
            .saturating_sub(self.config.max_partition_fetch_bytes);
        if shares.has_starved || shares.bytes > usize::try_from(room).unwrap_or(0) {
            for partition in &shares.served {
                self.last_fetch_rank += 1;
                if let Some(position) = self.positions.get_mut(partition) {
                    position.fetch_rank = self.last_fetch_rank;
                }
            }
        }

        // Not one whole batch: the same request would get the same response at once.
        if shares.served.is_empty() {
            for partition in &shares.cut_off {
                if let Some(position) = self.positions.get_mut(partition) {
                    position.not_before = now.plus_ms(self.config.session.retry_backoff_ms);
                }
            }
        }
    }

    /// Buffers a partition's fetched batches and advances its fetch position. Skips control
    /// batches, and aborted batches under `read_committed`. `shares` tallies which partitions got
    /// data, to keep fetching fair.
    fn buffer_batches(
        &mut self,
        partition: &TopicPartition,
        data: &PartitionData,
        shares: &mut FetchTally,
    ) {
        let read_committed = self.config.read_committed;
        let Some(position) = self.positions.get_mut(partition) else {
            return;
        };
        let end = if read_committed {
            data.last_stable_offset
        } else {
            data.high_watermark
        };
        position.readable_end = Some(end);

        let from = position.fetch.unwrap_or(0);
        let bytes = data.records.bytes().cloned().unwrap_or_default();
        let mut aborted = AbortedTransactions::of(data);
        let mut next = from;
        for batch in batches(&bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                // The last batch may be cut off.
                Err(BatchError::Incomplete { needed, .. }) => {
                    if next == from {
                        let bytes = needed.and_then(|bytes| bytes.try_into().ok());
                        position.cut_batch_bytes = bytes.unwrap_or(0);
                    }
                    break;
                }
                Err(error) => {
                    // The records before it are handed out first; the next fetch begins here.
                    if next == from && position.buffer.is_empty() {
                        position.buffer.mark_unreadable(from.saturating_add(1));
                        self.events
                            .push(ConsumerEvent::Corrupt(partition.clone(), error.to_string()));
                    }
                    break;
                }
            };
            if batch.records_count <= batch.last_offset_delta {
                position.compacted_end = Some(batch.next_offset());
            } else if batch.base_offset > next {
                position.compacted_end = Some(batch.base_offset);
            }

            next = next.max(batch.next_offset());
            position.fetched_epoch = batch.partition_leader_epoch;
            aborted.advance_to(batch.last_offset());
            let is_hidden = if batch.is_control() {
                aborted.open.remove(&batch.producer_id);
                true
            } else {
                read_committed
                    && batch.is_transactional()
                    && aborted.open.contains(&batch.producer_id)
            };

            // A damaged header may only claim that its batch has nothing for the caller.
            if !is_hidden || batch.check_crc().is_err() {
                position.buffer.push(batch);
            }
        }

        position.fetch = Some(next);
        position.advance_consumed();
        shares.bytes += bytes.len();
        shares.has_starved |= next == from && from < end;
        if next > from {
            shares.served.push(partition.clone());
        } else if !bytes.is_empty() {
            shares.cut_off.push(partition.clone());
        }
        self.queue_for_poll(partition);
    }
}

/// The aborted transactions that a Fetch response lists for one partition, tracked so that the
/// consumer can skip their records.
#[derive(Debug)]
struct AbortedTransactions {
    /// The first offset and producer id of each aborted transaction not yet reached.
    ahead: VecDeque<(i64, i64)>,
    /// The producer ids whose aborted transaction is open at the current offset.
    open: SmallSet<i64>,
}

impl AbortedTransactions {
    /// Collects the aborted transactions that a Fetch response lists for a partition, sorted by
    /// first offset.
    fn of(data: &PartitionData) -> Self {
        let aborted = data.aborted_transactions.iter().flatten();
        let mut ahead: Vec<_> = aborted
            .map(|txn| (txn.first_offset, txn.producer_id))
            .collect();
        // Brokers list aborted transactions in the order in which they ended.
        ahead.sort_unstable();
        Self {
            ahead: ahead.into(),
            open: SmallSet::new(),
        }
    }

    /// Notes that reading has reached `offset`. Each aborted transaction that has begun by then
    /// takes effect, so that its producer's records are skipped until the abort marker.
    fn advance_to(&mut self, offset: i64) {
        while let Some((_, producer_id)) = self.ahead.pop_front_if(|(first, _)| *first <= offset) {
            self.open.insert(producer_id);
        }
    }
}

//! Detects log truncation after a leader change (KIP-320). After an unclean election the logs may
//! diverge below the consumer's position.

use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::OffsetForLeaderEpochResponse;
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::{Consumer, InFlightRequest};
use crate::network::{Failure, Reply};
use crate::session::Destination;

/// The versions of OffsetForLeaderEpoch in use. Clients may send it from version 3 on.
const VERSIONS: (i16, i16) = (3, 4);
/// How long the metadata's leader epoch may stay below a commit's, in ms. After that the topic is
/// assumed to have been recreated.
const DOUBT_MAX_MS: i64 = 120_000;

impl Consumer {
    /// Checks for log truncation after leader changes (KIP-320). Asks each new partition leader for
    /// the end offset of the leader epoch that was last consumed.
    pub(super) fn validate_positions(&mut self, now: Instant) {
        let mut by_leader: SmallMap<i32, Vec<(TopicPartition, i32)>> = SmallMap::new();
        let mut is_outdated = false;
        let cluster = self.session.cluster();
        for (partition, position) in &mut self.positions {
            let epoch = cluster.leader_epoch(&partition.topic, partition.partition);
            // The cache forgets a leader's epoch if an outdated broker does not know the partition.
            if (0..position.validated_epoch).contains(&epoch) {
                position.validated_epoch = -1;
            }
            if position.fetch.is_none() || position.validated_epoch >= epoch {
                continue;
            }
            if position.consumed_epoch < 0 || position.consumed_epoch == epoch {
                position.validated_epoch = epoch;
                continue;
            }

            // A leader that does not know yet that it was replaced would call the offset out of
            // range, and everything would be read again.
            if epoch < position.consumed_epoch
                && now.ms_since(*position.doubted_since.get_or_insert(now)) < DOUBT_MAX_MS
            {
                is_outdated = true;
                continue;
            }

            if position.fetch != position.consumed {
                // The records that wait for the caller may be among those that the new leader never
                // had.
                position.rewind();
            }

            if position.awaited.is_none()
                && position.not_before <= now
                && let Some((leader, _)) = cluster.leader(&partition.topic, partition.partition)
            {
                by_leader
                    .or_default(leader)
                    .push((partition.clone(), epoch));
            }
        }

        if is_outdated {
            self.session.refresh_elsewhere(now);
        }
        for (leader, partitions) in by_leader {
            self.ask_epoch_ends(now, leader, partitions);
        }
    }

    /// Asks the leader for the end offset of each partition's last consumed leader epoch.
    fn ask_epoch_ends(
        &mut self,
        now: Instant,
        leader: i32,
        partitions: Vec<(TopicPartition, i32)>,
    ) {
        let mut topics: Vec<OffsetForLeaderTopic> = Vec::new();
        for (partition, current_leader_epoch) in &partitions {
            let entry = OffsetForLeaderPartition {
                partition: partition.partition,
                current_leader_epoch: *current_leader_epoch,
                leader_epoch: self
                    .positions
                    .get(partition)
                    .map_or(-1, |position| position.consumed_epoch),
            };

            match topics
                .last_mut()
                .filter(|last| last.topic == partition.topic)
            {
                Some(last) => last.partitions.push(entry),
                None => {
                    topics.push(OffsetForLeaderTopic {
                        topic: partition.topic.clone(),
                        partitions: vec![entry],
                    });
                }
            }
        }

        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics,
        };
        if let Some(id) = self
            .session
            .send(now, &Destination::Node(leader), VERSIONS, request)
        {
            self.await_response(id, partitions.iter().map(|(partition, _)| partition));
            self.asked
                .insert(id, InFlightRequest::EpochEnds(partitions));
        }
    }

    /// Validates the consumer's positions against an OffsetForLeaderEpoch response, and handles any
    /// log truncation that it shows.
    pub(super) fn handle_epoch_end_offsets(
        &mut self,
        now: Instant,
        asked: &[(TopicPartition, i32)],
        reply: &Reply,
    ) {
        let answer = match reply.decode::<OffsetForLeaderEpochResponse>() {
            Ok(answer) => answer,
            Err(failure) => {
                for (partition, epoch) in asked {
                    match (&failure, self.positions.get_mut(partition)) {
                        // An old broker cannot validate the position, so it is assumed to be valid.
                        (Failure::UnsupportedVersion { .. }, Some(position)) => {
                            position.validated_epoch = *epoch;
                        }
                        _ => self.back_off(now, partition),
                    }
                }
                return;
            }
        };

        for topic in &answer.topics {
            for found in &topic.partitions {
                let partition = TopicPartition::new(topic.topic.detached(), found.partition);
                let Some((_, epoch)) = asked.iter().find(|(asked, _)| *asked == partition) else {
                    continue;
                };
                if found.error_code != ErrorCode::None.code() {
                    self.back_off(now, &partition);
                    continue;
                }

                let resets = self.reset_timestamp().is_some();
                let Some(position) = self.positions.get_mut(&partition) else {
                    continue;
                };
                position.validated_epoch = *epoch;

                let is_known = found.end_offset >= 0 && found.leader_epoch >= 0;
                let is_shorter = position
                    .consumed
                    .is_some_and(|consumed| found.end_offset < consumed);
                match (is_known, resets) {
                    (true, _) if !is_shorter => {}
                    (true, true) => {
                        position.begin_at(found.end_offset, found.leader_epoch);
                        position.validated_epoch = *epoch;
                    }
                    // Without a policy the caller decides, as for an offset that is out of range.
                    (false, _) | (true, false) => self.handle_out_of_range(&partition),
                }
            }
        }
    }
}

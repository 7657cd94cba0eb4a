//! Finds the offsets to begin at: those that the group has committed, and those of a time.

use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use ottla_protocol::messages::{ListOffsetsResponse, OffsetFetchResponse};
use ottla_protocol::{ApiKey, Encoder, ErrorCode, Message as _};

use super::{Consumer, ConsumerEvent, InFlightRequest};
use crate::network::{Lane, Reply, RequestId};
use crate::session::Destination;

impl Consumer {
    /// Marks the partitions as waiting for the response to request `id`.
    pub(super) fn await_response<'a>(
        &mut self,
        id: RequestId,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) {
        for partition in partitions {
            if let Some(position) = self.positions.get_mut(partition) {
                position.awaited = Some(id);
            }
        }
    }

    /// Marks a partition's pending offset lookup as answered by `reply`. Returns false if the reply
    /// is stale and must be ignored, as after a seek.
    pub(super) fn accept_lookup_reply(
        &mut self,
        partition: &TopicPartition,
        reply: &Reply,
    ) -> bool {
        let position = self.positions.get_mut(partition);
        position
            .and_then(|position| position.awaited.take_if(|id| *id == reply.id))
            .is_some()
    }

    /// Fetches the group's committed offsets for the partitions that have no position yet.
    pub(super) fn find_committed(&mut self, now: Instant) {
        let Some(membership) = &self.membership else {
            return;
        };
        let Some(target) = membership.coordinator().cloned() else {
            return;
        };
        let unknown: Vec<TopicPartition> = self
            .positions
            .iter()
            .filter(|(_, position)| {
                position.fetch.is_none()
                    && position.look_up.is_none()
                    && position.not_before <= now
                    && position.awaited.is_none()
            })
            .map(|(partition, _)| partition.clone())
            .collect();

        if unknown.is_empty() {
            return;
        }

        let mut topics: Vec<OffsetFetchRequestTopic> = Vec::new();
        for TopicPartition { topic, partition } in &unknown {
            match topics.last_mut().filter(|last| last.name == *topic) {
                Some(last) => last.partition_indexes.push(*partition),
                None => topics.push(OffsetFetchRequestTopic {
                    name: topic.clone(),
                    partition_indexes: vec![*partition],
                }),
            }
        }

        let request = OffsetFetchRequest {
            group_id: membership.config().group_id.clone(),
            topics: Some(topics),
            ..OffsetFetchRequest::default()
        };
        // Offsets of an open transaction are waited for, where the broker can say so (KIP-447).
        let encode = move |version| {
            let mut encoder = Encoder::new();
            OffsetFetchRequest {
                require_stable: version >= 7,
                ..request.clone()
            }
            .encode(&mut encoder, version)?;
            encoder.into_bytes()
        };

        let link = (&target, Lane::Coordination);
        let timeout_ms = self.session.config().request_timeout_ms;
        let id = self.session.network().send_encoded(
            now,
            link,
            (ApiKey::OffsetFetch, 1, 7),
            encode,
            timeout_ms,
        );
        self.await_response(id, &unknown);
        self.asked.insert(id, InFlightRequest::Committed(unknown));
    }

    /// Sends ListOffsets requests to the leaders of the partitions whose starting offsets have to
    /// be looked up.
    pub(super) fn find_positions(&mut self, now: Instant) {
        let mut by_leader: SmallMap<i32, Vec<(TopicPartition, i64)>> = SmallMap::new();
        for (partition, position) in &self.positions {
            if position.not_before > now {
                continue;
            }
            let Some(timestamp) = position.look_up else {
                continue;
            };
            if position.awaited.is_some() {
                continue;
            }

            if let Some((leader, _)) = self
                .session
                .cluster()
                .leader(&partition.topic, partition.partition)
            {
                by_leader
                    .or_default(leader)
                    .push((partition.clone(), timestamp));
            } else if (1..=partition.partition)
                .contains(&self.session.cluster().partition_count(&partition.topic))
            {
                // The partition may have been added since the last refresh.
                self.session.refresh_after_backoff(now);
            }
        }

        for (leader, partitions) in by_leader {
            let mut topics: Vec<ListOffsetsTopic> = Vec::new();
            for (
                TopicPartition {
                    topic,
                    partition: partition_index,
                },
                timestamp,
            ) in &partitions
            {
                let entry = ListOffsetsPartition {
                    partition_index: *partition_index,
                    current_leader_epoch: self
                        .session
                        .cluster()
                        .leader_epoch(topic, *partition_index),
                    timestamp: *timestamp,
                    ..ListOffsetsPartition::default()
                };
                match topics.last_mut().filter(|last| last.name == *topic) {
                    Some(last) => last.partitions.push(entry),
                    None => topics.push(ListOffsetsTopic {
                        name: topic.clone(),
                        partitions: vec![entry],
                    }),
                }
            }

            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: i8::from(self.config.read_committed),
                topics,
                ..ListOffsetsRequest::default()
            };

            if let Some(id) = self
                .session
                .send(now, &Destination::Node(leader), (1, 10), request)
            {
                let partitions: Vec<_> = partitions
                    .into_iter()
                    .map(|(partition, _)| partition)
                    .collect();
                self.await_response(id, &partitions);
                self.asked
                    .insert(id, InFlightRequest::ListOffsets(partitions));
            }
        }
    }

    /// Sets the partitions' positions from a ListOffsets response.
    pub(super) fn handle_list_offsets_response(
        &mut self,
        now: Instant,
        partitions: &[TopicPartition],
        reply: &Reply,
    ) {
        let Ok(answer) = reply.decode::<ListOffsetsResponse>() else {
            for partition in partitions {
                self.back_off(now, partition);
            }
            return;
        };
        for topic in &answer.topics {
            for found in &topic.partitions {
                let partition = TopicPartition::new(topic.name.detached(), found.partition_index);
                if !partitions.contains(&partition) {
                    continue;
                }
                if found.error_code != 0 {
                    self.back_off(now, &partition);
                    continue;
                }

                if let Some(position) = self.positions.get_mut(&partition) {
                    if found.offset < 0 {
                        // No record is as new as the time asked for: begin with the next one.
                        position.look_up = Some(-1);
                        continue;
                    }
                    position.begin_at(found.offset, found.leader_epoch);
                }
            }
        }
    }

    /// Sets the partitions' positions from an OffsetFetch response, falling back to
    /// `auto.offset.reset`.
    pub(super) fn handle_offset_fetch_response(
        &mut self,
        now: Instant,
        partitions: &[TopicPartition],
        reply: &Reply,
    ) {
        let answer = reply.decode::<OffsetFetchResponse>();
        let refused = answer.as_ref().ok().and_then(|answer| {
            let codes = answer
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .map(|found| found.error_code);
            codes
                .chain([answer.error_code])
                .find_map(|code| ErrorCode::from_code(code).filter(|e| !e.is_none()))
        });

        if let Some(membership) = &mut self.membership {
            // A member's heartbeats notice a coordinator that is gone.
            let is_gone = answer.is_err() && membership.is_standalone();
            if is_gone
                || matches!(
                    refused,
                    Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)
                )
            {
                membership.lose_coordinator(now);
            } else if refused == Some(ErrorCode::GroupAuthorizationFailed)
                && membership.is_standalone()
            {
                self.events
                    .push(ConsumerEvent::Fatal(ErrorCode::GroupAuthorizationFailed));
            }
        }

        let Some(answer) = answer.ok().filter(|answer| answer.error_code == 0) else {
            for partition in partitions {
                self.back_off(now, partition);
            }
            return;
        };
        let look_up = self.reset_timestamp();

        for topic in &answer.topics {
            for found in &topic.partitions {
                let partition = TopicPartition::new(topic.name.detached(), found.partition_index);
                if !partitions.contains(&partition) {
                    continue;
                }
                if found.error_code != 0 {
                    self.back_off(now, &partition);
                    continue;
                }
                let Some(position) = self.positions.get_mut(&partition) else {
                    continue;
                };

                if found.committed_offset >= 0 {
                    position.begin_at(found.committed_offset, found.committed_leader_epoch);
                } else {
                    position.look_up = look_up;
                    if look_up.is_none() {
                        position.not_before = Instant(u64::MAX);
                        self.events.push(ConsumerEvent::NoOffset(partition));
                    }
                }
            }
        }
    }
}

//! Group coordinators beside the partitions of `__consumer_offsets`.

use std::sync::Arc;

use crate::trace::TraceEvent;
use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_planted::{Mutation, Planted};
use ottla_protocol::{DecodeError, EncodeError, ErrorCode, Str};

use super::partition::{PartitionCoordinator, PartitionCoordinators};
use crate::broker::{ConnectionEvent, Message};
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::coordinator::group::offsets::partitions;
use crate::coordinator::group::{
    GroupConfig, GroupCoordinator, GroupRecord, GroupRequest, GroupResponse, GroupState,
};
use crate::machine::Cx;
use crate::metadata::Published;

impl PartitionCoordinator for GroupCoordinator {
    fn configured(config: &BrokerConfig, published: &Arc<Published>, planted: Planted) -> Self {
        Self::in_cluster(
            GroupConfig {
                planted,
                ..GroupConfig::of(config)
            },
            config.clone(),
            published.clone(),
        )
    }

    fn encode(record: &GroupRecord) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<GroupRecord, DecodeError> {
        GroupRecord::decode(key, value)
    }

    fn replay_end_marker(state: &mut GroupState, producer_id: i64, is_commit: bool) {
        state.replay_end_marker(producer_id, is_commit);
    }

    fn refusal(request: &GroupRequest, error: ErrorCode) -> GroupResponse {
        request.refusal(error)
    }

    fn failed(response: GroupResponse, error: ErrorCode) -> GroupResponse {
        response.failed(error)
    }

    fn message<S: LogStore>(token: Token, response: GroupResponse) -> Message<S> {
        Message::Connection(
            token.connection,
            ConnectionEvent::Group {
                request: token.request,
                response: Box::new(response),
            },
        )
    }

    fn unloaded(&mut self) -> Vec<(Token, GroupResponse)> {
        self.unloaded()
    }

    fn take_traces(&mut self) -> Vec<TraceEvent> {
        self.take_traces()
    }

    fn metadata_changed(&mut self, now: Instant, published: &Arc<Published>) {
        self.set_metadata(now, published);
    }

    fn group_of(record: &GroupRecord) -> Option<&str> {
        match record {
            GroupRecord::OffsetCommit { key, .. } => Some(&key.group),
            GroupRecord::GroupMetadata { group, .. } | GroupRecord::Modern { group, .. } => {
                Some(group)
            }
            GroupRecord::Other { .. } => None,
        }
    }

    fn is_lost(planted: Planted, record: &GroupRecord) -> bool {
        planted.is(Mutation::CommitNotAppended)
            && matches!(record, GroupRecord::OffsetCommit { .. })
    }

    fn is_overlooked(planted: Planted, record: &GroupRecord) -> bool {
        planted.is(Mutation::OffsetsLostOnLoad)
            && matches!(record, GroupRecord::OffsetCommit { .. })
    }
}

impl PartitionCoordinators<GroupCoordinator> {
    /// Returns the number of groups that this shard coordinates.
    pub fn groups(&self) -> usize {
        self.active()
            .map(|(_, runtime)| runtime.committed())
            .map(|state| state.groups().count() + state.modern_groups().count())
            .sum()
    }

    /// Emits trace events with the state and committed offsets of up to `max` groups, for a new
    /// subscriber to the trace stream.
    pub fn trace<S: LogStore>(&self, cx: &mut Cx<'_, S>, max: usize) {
        let groups = self.active().flat_map(|(_, runtime)| {
            let state = runtime.committed();
            let classic = state.groups().map(move |(group, value)| {
                let event = TraceEvent::GroupChanged {
                    group: group.clone(),
                    state: Str::from_static(
                        runtime.coordinator().state_of(group).unwrap_or("Empty"),
                    ),
                    generation_id: value.map_or(0, |value| value.generation),
                    members: value.map_or(0, |value| value.members.len()),
                };
                (state, group, event)
            });
            classic.chain(
                state
                    .modern_groups()
                    .map(move |(id, group)| (state, id, group.trace(id))),
            )
        });

        for (state, group, event) in groups.take(max) {
            cx.traces.emit(|| event);
            for (topic, partition, offset) in state
                .offsets()
                .of_group(group)
                .into_iter()
                .flat_map(partitions)
            {
                cx.traces.emit(|| TraceEvent::OffsetCommitted {
                    group: group.clone(),
                    partition: TopicPartition {
                        topic: topic.clone(),
                        partition,
                    },
                    offset: offset.committed_offset,
                });
            }
        }
    }
}

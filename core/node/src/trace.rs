//! All trace events, declared once.
//!
//! Machines emit [`TraceEvent`]s in the past tense; the server logs the faults and sends all events
//! to its subscribers. A sink without a listener costs one branch.

use ottla_protocol::{ApiKey, Str};
use serde::{Deserialize, Serialize};

use ottla_base::ids::{ConnectionId, TopicPartition};
use ottla_planted::Planted;

/// An event that a node reports for tracing, such as a received request, an append or an advance of
/// the high watermark.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TraceEvent {
    /// A request was read whole.
    RequestReceived {
        connection: ConnectionId,
        api: ApiKey,
        version: i16,
        bytes: usize,
    },
    /// Its response was handed to the network.
    ResponseSent {
        connection: ConnectionId,
        api: ApiKey,
        bytes: usize,
    },
    /// A connection was closed by this side.
    ConnectionClosed {
        connection: ConnectionId,
        reason: String,
    },
    /// A replica's state, traced when it opens, when it leads in a new epoch, and on request.
    PartitionServed {
        partition: TopicPartition,
        leader_epoch: i32,
        log_start_offset: i64,
        last_stable_offset: i64,
        high_watermark: i64,
        log_end_offset: i64,
    },
    /// A replica was removed with its topic.
    PartitionRemoved { partition: TopicPartition },
    /// Records entered a log.
    RecordsAppended {
        partition: TopicPartition,
        base_offset: i64,
        last_offset: i64,
        bytes: usize,
    },
    /// Records became visible to consumers.
    HighWatermarkAdvanced {
        partition: TopicPartition,
        high_watermark: i64,
    },
    /// The oldest offset moved up.
    LogStartOffsetAdvanced {
        partition: TopicPartition,
        log_start_offset: i64,
    },
    /// A segment was begun.
    SegmentRolled {
        partition: TopicPartition,
        base_offset: i64,
    },
    /// A log was compacted.
    LogCleaned {
        partition: TopicPartition,
        first_dirty_offset: i64,
        next_dirty_offset: i64,
        bytes_before: u64,
        bytes_after: u64,
        records_before: u64,
        records_after: u64,
    },
    /// A log could not be compacted, and is left as it is until the node starts again.
    PartitionUncleanable {
        partition: TopicPartition,
        reason: String,
    },
    /// A log was recovered after an unclean shutdown, and may have been truncated.
    LogRecovered {
        partition: TopicPartition,
        log_end_offset: i64,
        truncated_bytes: u64,
        reason: String,
    },
    /// A directory held a replica that the metadata does not know, and was renamed.
    ReplicaSetAside {
        partition: TopicPartition,
        path: String,
    },
    /// A log directory has no room, and its partitions answer reads only; or it has room again.
    DiskFull { path: String, is_full: bool },
    /// A log directory or partition stopped serving.
    StorageFailed { path: String, reason: String },
    /// A topic could not be created on demand.
    TopicNotCreated { topic: Str, error: Str, reason: Str },
    /// A classic or consumer group changed state.
    GroupChanged {
        group: Str,
        state: Str,
        generation_id: i32,
        members: usize,
    },
    /// Offsets were committed.
    OffsetCommitted {
        group: Str,
        partition: TopicPartition,
        offset: i64,
    },
    /// Metadata was published up to this offset.
    MetadataPublished { offset: i64 },
    /// A request, or a part of it, was refused for lack of a permission.
    AccessDenied {
        principal: Str,
        host: Str,
        api: ApiKey,
        lacks: String,
    },
    /// A controller did not take this node into its cluster.
    NodeRefused { reason: String },
    /// A znode of Kafka's that an earlier release had stored without effect was moved.
    ZnodeSetAside { from: String, to: String },
    /// A log directory or partition serves, though it may have had more records.
    RecordsMayBeMissing { path: String, reason: String },
    /// A group's records exceed `max.message.bytes` of `__consumer_offsets`.
    GroupTooLarge {
        group: String,
        bytes: usize,
        bytes_max: i32,
    },
}

/// A buffer in which a state machine records trace events for its driver. Faults are always kept.
/// Other events are kept only while someone is listening.
#[derive(Clone, Debug, Default)]
pub struct Traces {
    listening: bool,
    events: Vec<TraceEvent>,
    planted: Planted,
}

impl Traces {
    /// Creates a trace collector that records every event. The default collector records only
    /// faults.
    pub fn listening() -> Self {
        Self {
            listening: true,
            ..Self::default()
        }
    }

    /// Turns the recording of all trace events on or off. While it is off, only faults are
    /// recorded.
    pub fn listen(&mut self, listening: bool) {
        self.listening = listening;
    }

    /// Enables a deliberate bug in the node that owns this trace collector. Simulations use this to
    /// test that their checks catch the bug.
    #[must_use]
    pub fn with(self, planted: Planted) -> Self {
        Self { planted, ..self }
    }

    /// Returns the bug that a simulation has deliberately enabled in this node, to test that its
    /// checks find the bug. There is none outside such simulations.
    pub fn planted(&self) -> Planted {
        self.planted
    }

    /// Records the trace event that `event` builds. The closure is not called unless something is
    /// listening for traces.
    pub fn emit(&mut self, event: impl FnOnce() -> TraceEvent) {
        if self.listening {
            self.events.push(event());
        }
    }

    /// Records the trace event of a fault. It is kept even when nothing listens for traces, since
    /// the operator must see it.
    pub fn fault(&mut self, event: TraceEvent) {
        self.events.push(event);
    }

    /// Removes and returns the trace events recorded since the last call.
    pub fn take(&mut self) -> Vec<TraceEvent> {
        std::mem::take(&mut self.events)
    }
}

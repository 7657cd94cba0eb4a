//! The requests that connections send to shards about partitions, and the shards' responses.

use bytes::Bytes;
use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_log::LogStore;
use ottla_protocol::{ErrorCode, Str};
use ottla_record::EndTxnMarker;

use crate::partition::share::{Acquired, Appetite};
use crate::request::ApiError;

/// A request to a shard, such as a produce, read or offset lookup, for those partitions of a
/// client's request that the shard owns.
#[derive(Clone, Debug)]
pub enum DataRequest {
    /// Appends a batch to each partition. With acks=all the response waits for the in-sync
    /// replicas, at most `timeout_ms`. With `may_pass_on`, a broker that is shutting down may
    /// forward batches to the new leaders.
    Produce {
        version: i16,
        acks: i16,
        timeout_ms: i32,
        may_pass_on: bool,
        parts: Vec<ProducePart>,
    },
    /// Report how much is readable, now and whenever that changes, until `Unwatch`, a `Read` or an
    /// error. A follower's watch also tells the leader its progress.
    Watch {
        parts: Vec<WatchPart>,
        reader: Reader,
    },
    /// Ends all of the connection's watches.
    Unwatch,
    /// Read up to `max_bytes` over all parts, in order; ends their watches.
    Read {
        parts: Vec<WatchPart>,
        reader: Reader,
        max_bytes: u64,
        first_batch_whole: bool,
    },
    /// Look up offsets by timestamp.
    ListOffsets {
        parts: Vec<ListOffsetsPart>,
        isolation: Isolation,
    },
    /// Lists the base offsets of segments (ListOffsets v0). Each part comes with the maximum number
    /// of offsets.
    OffsetsBefore {
        parts: Vec<(ListOffsetsPart, i32)>,
        isolation: Isolation,
    },
    /// Looks up the end offset of a leader epoch.
    OffsetForLeaderEpoch { parts: Vec<EpochPart> },
    /// Advances the log start offset. The response waits until all replicas have done so, at most
    /// `timeout_ms`.
    DeleteRecords {
        timeout_ms: i32,
        parts: Vec<DeleteRecordsPart>,
    },
    /// End a transaction in each partition.
    WriteTxnMarkers { parts: Vec<MarkerPart> },
    /// The idempotent producers that a partition knows.
    DescribeProducers { parts: Vec<Part> },
    /// The size and lag of every log of this shard.
    DescribeLogs,
    /// Starts moving replicas to other log directories. The response does not wait for the moves.
    MoveReplicas { parts: Vec<MovePart> },
}

impl DataRequest {
    /// Returns the partitions that the request names.
    pub fn partitions(&self) -> Vec<TopicIdPartition> {
        match self {
            Self::Produce { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Self::Watch { parts, .. } | Self::Read { parts, .. } => {
                parts.iter().map(|part| part.partition).collect()
            }
            Self::ListOffsets { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Self::OffsetsBefore { parts, .. } => {
                parts.iter().map(|(part, _)| part.partition).collect()
            }
            Self::OffsetForLeaderEpoch { parts } => {
                parts.iter().map(|part| part.partition).collect()
            }
            Self::DeleteRecords { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Self::WriteTxnMarkers { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::DescribeProducers { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::MoveReplicas { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::Unwatch | Self::DescribeLogs => Vec::new(),
        }
    }
}

/// A shard's response to a [`DataRequest`], with its results in request order. The `usize` paired
/// with a result is the index of that partition's entry in the request.
#[derive(Clone, Debug)]
pub enum DataResponse<S: LogStore> {
    /// The response to `Produce`.
    Produced(Vec<(usize, Result<Produced, ProduceError>)>),
    /// A response to `Watch`. The first covers all parts, later ones those that changed.
    Watched(Vec<(usize, Result<Readable, ErrorCode>)>),
    /// The response to `Read`.
    Read(Vec<(usize, Result<Fetched<S>, ErrorCode>)>),
    /// The response to a share consumer: the partitions that have records or an error, and the
    /// remaining limits of its fetch.
    Acquired(
        Vec<(TopicIdPartition, Result<Acquired<S>, ApiError>)>,
        Appetite,
    ),
    /// The response to `ListOffsets`.
    Offsets(Vec<(usize, Result<ListedOffset, ErrorCode>)>),
    /// The response to `OffsetsBefore`.
    OffsetsBefore(Vec<(usize, Result<Vec<i64>, ErrorCode>)>),
    /// The response to `OffsetForLeaderEpoch`: each epoch and its end offset.
    EpochEnds(Vec<(usize, Result<(i32, i64), ErrorCode>)>),
    /// The response to `DeleteRecords`: each partition's low watermark.
    Deleted(Vec<(usize, Result<i64, ErrorCode>)>),
    /// The response to `WriteTxnMarkers`.
    Marked(Vec<(usize, Result<(), ErrorCode>)>),
    /// The response to `DescribeProducers`.
    Producers(Vec<(usize, Result<Vec<ActiveProducer>, ErrorCode>)>),
    /// The response to `DescribeLogs`.
    Logs(DescribedLogs),
    /// The response to `MoveReplicas`.
    Moving(Vec<(usize, Result<(), ErrorCode>)>),
}

/// The offset up to which a fetch may read: the high watermark, the last stable offset or the log
/// end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
    /// Up to the end of the log: replicas.
    LogEnd,
}

/// The consumer or follower that sends a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// Selects the offset up to which records are visible.
    pub isolation: Isolation,
    /// The follower that fetches; `None` for other readers.
    pub replica: Option<Replica>,
    /// Whether only the leader may serve the reader: a follower, or a consumer from before KIP-392.
    pub leader_only: bool,
    /// The consumer's location, if the broker redirects consumers to a replica in their rack.
    pub place: Option<Place>,
    /// Whether the reader is a replica that reads this one without following it; see
    /// [`PeerRecords`].
    pub is_peer: bool,
}

impl Reader {
    /// Tells whether the fetch comes from another broker. Such a fetch needs the ClusterAction
    /// permission, and is exempt from client quotas.
    pub(crate) fn is_broker(&self) -> bool {
        self.replica.is_some() || self.is_peer
    }
}

/// The records and offsets that a one-off fetch from another replica returns. A replica uses them
/// to repair its own log, or to learn how far the other has compacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerRecords {
    /// The offset that was fetched.
    pub(crate) offset: i64,
    pub(crate) records: Bytes,
    /// The producer id and the first offset of each aborted transaction among the records.
    pub(crate) aborted: Vec<(i64, i64)>,
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
    /// The highest leader epoch up to the one that the fetch named, and its end offset.
    pub(crate) epoch_end: Option<(i32, i64)>,
    /// The offset below which that replica is compacted. It travels in the place of the last stable
    /// offset, so a broker that does not know such readers tells how far it has replicated.
    pub(crate) cleaned_offset: i64,
}

/// The broker id and broker epoch of the follower that sends a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The follower's broker id.
    pub broker: i32,
    /// The follower's broker epoch; −1 if the request has none.
    pub broker_epoch: i64,
}

/// A consumer's rack and listener, for choosing its preferred read replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// `client.rack`
    pub rack: Str,
    /// The listener that the consumer connected to.
    pub listener: Str,
}

/// One partition of a client's request, with its index among that request's partitions.
#[derive(Clone, Debug)]
pub struct Part {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
}

/// The settings of a Produce request that decide when its response is sent.
#[derive(Clone, Copy, Debug)]
pub struct Acks {
    /// `acks`: −1 waits for the in-sync replicas.
    pub required: i16,
    /// The longest wait for the in-sync replicas, in ms.
    pub timeout_ms: i32,
    /// A broker that shuts down may forward batches to their next leader.
    pub may_pass_on: bool,
}

/// One partition of a Produce request.
#[derive(Clone, Debug)]
pub struct ProducePart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The batch as the client sent it.
    pub records: Bytes,
    /// The result of scanning the records, if the shell has already done that.
    pub walk: Option<ottla_record::Walk>,
}

/// The result of a successful append of a produced batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Offset of its first record.
    pub base_offset: i64,
    /// The log append time in ms, or −1 if the topic keeps the producer's timestamps.
    pub log_append_time: i64,
    /// The partition's log start offset.
    pub log_start_offset: i64,
}

/// The error for one partition of a Produce request, with its code, its message and any rejected
/// records. The batch may have been appended, if only its replication failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// The error message for the client.
    pub message: Option<Str>,
    /// The index in the batch and the error message of each rejected record.
    pub records: Vec<(i32, Option<Str>)>,
    /// The log start offset, or −1 if the response omits it for this error.
    pub log_start_offset: i64,
    /// The result of the append, if the batch was appended and only its replication failed or timed
    /// out.
    pub appended: Option<Produced>,
}

/// One partition of a Fetch request, with the offset to read from, the reader's epochs and the byte
/// limit.
#[derive(Clone, Debug)]
pub struct WatchPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// First offset wanted.
    pub fetch_offset: i64,
    /// The leader epoch that the client knows; −1 if it sent none.
    pub current_leader_epoch: i32,
    /// Epoch of the last record the client has; −1 when it does not say.
    pub last_fetched_epoch: i32,
    /// The follower's log start offset; −1 for other readers.
    pub log_start_offset: i64,
    /// The most bytes to return. As in Kafka, a negative value is an error if there are records to
    /// read.
    pub max_bytes: i64,
}

/// The amount of data that a fetch of one partition would find now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readable {
    /// Bytes from the fetch offset to the bound of the isolation level.
    pub bytes: u64,
    /// Whether to respond without waiting for more bytes, as when the log has diverged or the fetch
    /// offset is in an older segment.
    pub at_once: bool,
    /// The records have yet to come from the remote store.
    pub is_loading: bool,
    /// Whether a fetch has nothing to read or to tell here until the partition changes.
    pub is_idle: bool,
    /// The partition's offsets.
    pub bounds: Bounds,
}

/// A partition's log start offset, high watermark and last stable offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// First offset kept.
    pub log_start_offset: i64,
    /// First offset that a consumer may not read.
    pub high_watermark: i64,
    /// First offset that a `read_committed` consumer may not read.
    pub last_stable_offset: i64,
}

/// The result of reading one partition.
#[derive(Clone, Debug)]
pub struct Fetched<S: LogStore> {
    /// The partition's offsets.
    pub bounds: Bounds,
    /// The whole batches that were read, and their size in bytes.
    pub records: Option<(S::Slice, u32)>,
    /// (producer id, first offset) of each aborted transaction in range.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// (epoch, end offset) where the client's log diverges from ours.
    pub diverging: Option<(i32, i64)>,
    /// The broker that the consumer should fetch from instead (KIP-392).
    pub preferred_read_replica: Option<i32>,
    pub tiered: Option<Tiered>,
}

/// The outcome of a fetch at an offset that only remote storage holds: the records, or
/// OFFSET_MOVED_TO_TIERED_STORAGE.
#[derive(Clone, Debug)]
pub enum Tiered {
    /// OFFSET_MOVED_TO_TIERED_STORAGE, which alone among the errors comes with the log's offsets.
    Moved,
    Records(Bytes),
}

impl<S: LogStore> Fetched<S> {
    /// Returns a result with the partition's offsets and no records.
    pub fn nothing(bounds: Bounds) -> Self {
        Self {
            bounds,
            records: None,
            aborted: None,
            diverging: None,
            preferred_read_replica: None,
            tiered: None,
        }
    }

    /// Returns the size of the fetched records, local or remote, in bytes.
    pub(crate) fn size(&self) -> u64 {
        match (&self.records, &self.tiered) {
            (Some((_, len)), _) => u64::from(*len),
            (_, Some(Tiered::Records(bytes))) => bytes.len() as u64,
            _ => 0,
        }
    }
}

/// One partition of a ListOffsets.
#[derive(Clone, Debug)]
pub struct ListOffsetsPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The leader epoch that the client knows; −1 if it sent none.
    pub current_leader_epoch: i32,
    /// The target time in ms, or one of Kafka's negative constants such as earliest and latest.
    pub timestamp: i64,
}

/// The result of a ListOffsets lookup in one partition: an offset, with its timestamp and leader
/// epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset found; −1 if there is none.
    pub offset: i64,
    /// The record's timestamp in ms; −1 if the request named no time.
    pub timestamp: i64,
    /// The leader epoch at the offset; −1 if unknown.
    pub leader_epoch: i32,
}

/// One partition of an OffsetForLeaderEpoch request, with the leader epoch whose end offset is
/// wanted.
#[derive(Clone, Debug)]
pub struct EpochPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The leader epoch that the client knows; −1 if it sent none.
    pub current_leader_epoch: i32,
    /// The epoch whose end is asked for.
    pub leader_epoch: i32,
}

/// One partition's entry in a DeleteRecords request.
#[derive(Clone, Debug)]
pub struct DeleteRecordsPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The offset below which records are deleted; −1 means the high watermark.
    pub offset: i64,
}

/// One partition of an AlterReplicaLogDirs request, with the log directory that its replica is to
/// move to.
#[derive(Clone, Copy, Debug)]
pub struct MovePart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The destination.
    pub log_dir: LogDirId,
}

/// A commit or abort marker to write to one partition, with its index in the WriteTxnMarkers
/// request.
#[derive(Clone, Copy, Debug)]
pub struct MarkerPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The marker to write.
    pub end: TxnEnd,
}

/// A commit or abort marker to write to a partition, with the id and epoch of the producer whose
/// transaction it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnEnd {
    pub producer_id: i64,
    /// The producer epoch of the marker.
    pub producer_epoch: i16,
    /// Commit or abort, and by which coordinator.
    pub marker: EndTxnMarker,
    /// `transaction.version` of the transaction: 2 and more end it with an epoch of its own
    /// (KIP-890).
    pub transaction_version: i8,
}

/// The state of an idempotent or transactional producer in one partition: its epoch, last sequence
/// number and any open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's current epoch.
    pub producer_epoch: i16,
    /// Last sequence number, −1 without one.
    pub last_sequence: i32,
    /// The timestamp of the producer's last append, in ms.
    pub last_timestamp: i64,
    /// The epoch of the producer's transaction coordinator; −1 outside transactions.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, −1 without one.
    pub current_txn_start_offset: i64,
}

/// A shard's part of a DescribeLogDirs response.
#[derive(Clone, Debug, Default)]
pub struct DescribedLogs {
    /// The shard's logs.
    pub logs: Vec<DescribedLog>,
    /// The directories that are offline.
    pub offline: Vec<LogDirId>,
    /// The remote bytes of the tiered partitions that it leads.
    pub remote: Vec<(TopicIdPartition, u64)>,
    /// The cause and the message of each of the shard's problems.
    pub problems: Vec<(&'static str, String)>,
}

/// The log directory, size and offset lag of one replica, as DescribeLogDirs reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedLog {
    pub partition: TopicIdPartition,
    /// The directory that holds it.
    pub log_dir: LogDirId,
    /// Bytes on disk.
    pub size: u64,
    /// The number of offsets by which a future replica lags the log that it will replace; `None`
    /// for a current log.
    pub offset_lag: Option<i64>,
}

impl ProduceError {
    /// Returns an error with only a code.
    pub fn of(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
            records: Vec::new(),
            log_start_offset: -1,
            appended: None,
        }
    }
}

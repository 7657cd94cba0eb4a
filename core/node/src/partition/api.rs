//! The data path between connections and shards: partitions of a request, and what a shard says of
//! them.

use bytes::Bytes;
use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_log::LogStore;
use ottla_log::record::EndTxnMarker;
use ottla_protocol::{ErrorCode, Str};

use crate::partition::share::{Acquired, Appetite};
use crate::request::ApiError;

/// Partitions of one request that one shard owns.
#[derive(Clone, Debug)]
pub enum DataRequest {
    /// Append a batch to each partition; with acks=all the answer waits for the in-sync replicas,
    /// at most `timeout_ms`. A broker that leaves may pass on what others lead.
    Produce { version: i16, acks: i16, timeout_ms: i32, may_pass_on: bool, parts: Vec<ProducePart> },
    /// Report how much is readable, now and whenever it grows, until `Unwatch` or `Read`. A
    /// follower's watch also tells the leader its progress.
    Watch { parts: Vec<WatchPart>, reader: Reader },
    /// Stop watching.
    Unwatch,
    /// Read up to `max_bytes` over all parts, in order; ends the watch.
    Read { parts: Vec<WatchPart>, reader: Reader, max_bytes: u64, first_batch_whole: bool },
    /// Look up offsets by timestamp.
    ListOffsets { parts: Vec<ListOffsetsPart>, isolation: Isolation },
    /// Where segments begin, each part with how many of them: ListOffsets v0.
    OffsetsBefore { parts: Vec<(ListOffsetsPart, i32)>, isolation: Isolation },
    /// Where an epoch ended.
    OffsetForLeaderEpoch { parts: Vec<EpochPart> },
    /// Move the log start offset up; the answer waits until all replicas have, at most
    /// `timeout_ms`.
    DeleteRecords { timeout_ms: i32, parts: Vec<DeleteRecordsPart> },
    /// End a transaction in each partition.
    WriteTxnMarkers { parts: Vec<MarkerPart> },
    /// The idempotent producers that a partition knows.
    DescribeProducers { parts: Vec<Part> },
    /// The size and lag of every log of this shard.
    DescribeLogs,
    /// Move replicas to other log directories; the answer does not wait for that.
    MoveReplicas { parts: Vec<MovePart> },
}

impl DataRequest {
    /// The partitions that it names.
    pub fn partitions(&self) -> Vec<TopicIdPartition> {
        match self {
            Self::Produce { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Self::Watch { parts, .. } | Self::Read { parts, .. } => {
                parts.iter().map(|part| part.partition).collect()
            }
            Self::ListOffsets { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Self::OffsetsBefore { parts, .. } => parts.iter().map(|(part, _)| part.partition).collect(),
            Self::OffsetForLeaderEpoch { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::DeleteRecords { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Self::WriteTxnMarkers { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::DescribeProducers { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::MoveReplicas { parts } => parts.iter().map(|part| part.partition).collect(),
            Self::Unwatch | Self::DescribeLogs => Vec::new(),
        }
    }
}

/// What a shard answers; part by part, in the order asked.
#[derive(Clone, Debug)]
pub enum DataResponse<S: LogStore> {
    /// To `Produce`.
    Produced(Vec<(usize, Result<Produced, ProduceError>)>),
    /// To `Watch`, first of all parts, then of those that changed.
    Watched(Vec<(usize, Result<Readable, ErrorCode>)>),
    /// To `Read`.
    Read(Vec<(usize, Result<Fetched<S>, ErrorCode>)>),
    /// To a share consumer: the partitions that have records or an error, and the room that is
    /// left.
    Acquired(Vec<(TopicIdPartition, Result<Acquired<S>, ApiError>)>, Appetite),
    /// To `ListOffsets`.
    Offsets(Vec<(usize, Result<ListedOffset, ErrorCode>)>),
    /// To `OffsetsBefore`.
    OffsetsBefore(Vec<(usize, Result<Vec<i64>, ErrorCode>)>),
    /// To `OffsetForLeaderEpoch`: (epoch, its end offset).
    EpochEnds(Vec<(usize, Result<(i32, i64), ErrorCode>)>),
    /// To `DeleteRecords`: the low watermark.
    Deleted(Vec<(usize, Result<i64, ErrorCode>)>),
    /// To `WriteTxnMarkers`.
    Marked(Vec<(usize, Result<(), ErrorCode>)>),
    /// To `DescribeProducers`.
    Producers(Vec<(usize, Result<Vec<ActiveProducer>, ErrorCode>)>),
    /// To `DescribeLogs`.
    Logs(DescribedLogs),
    /// To `MoveReplicas`.
    Moving(Vec<(usize, Result<(), ErrorCode>)>),
}

/// The read rules of a fetch.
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
    /// A replica on another broker.
    pub replica: Option<Replica>,
    /// Followers do not serve it: a replica, or a consumer from before KIP-392.
    pub leader_only: bool,
    /// Where a consumer is that had better be sent to a replica nearby, if the broker does that.
    pub place: Option<Place>,
    /// It is another replica that reads this one without following it; see [`PeerRecords`].
    #[doc(hidden)]
    pub is_peer: bool,
}

impl Reader {
    /// Tells whether the reader needs ClusterAction, and is exempt from the quotas of clients.
    pub(crate) fn is_broker(&self) -> bool {
        self.replica.is_some() || self.is_peer
    }
}

/// The response to a replica that reads another one, for a repair or for its cleaner.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerRecords {
    /// The offset that was fetched.
    pub(crate) offset: i64,
    pub(crate) records: Bytes,
    /// The producer id and the first offset of each aborted transaction among the records.
    pub(crate) aborted: Vec<(i64, i64)>,
    pub(crate) high_watermark: i64,
    /// The offset below which that replica is compacted. It travels in the place of the last stable
    /// offset, so a broker that does not know such readers tells how far it has replicated.
    pub(crate) cleaned_offset: i64,
}

/// A replica that fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its broker.
    pub broker: i32,
    /// The epoch of its broker, −1 when it does not say.
    pub broker_epoch: i64,
}

/// Where a consumer is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// `client.rack`
    pub rack: Str,
    /// The listener that it came by.
    pub listener: Str,
}

/// A partition that a request names; `index` is its place in the request.
#[derive(Clone, Debug)]
pub struct Part {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
}

/// When a Produce request is answered.
#[derive(Clone, Copy, Debug)]
pub struct Acks {
    /// `acks`: −1 waits for the in-sync replicas.
    pub required: i16,
    /// The longest wait for them.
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
    /// The shell may have walked over them already.
    #[doc(hidden)]
    pub walk: Option<ottla_log::record::Walk>,
}

/// Where a produced batch went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Offset of its first record.
    pub base_offset: i64,
    /// ms, or −1 when the topic keeps the producer's time.
    pub log_append_time: i64,
    /// The partition's log start offset.
    pub log_start_offset: i64,
}

/// Why a batch was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// A sentence for people.
    pub message: Option<Str>,
    /// (index in the batch, sentence) of each offending record.
    pub records: Vec<(i32, Option<Str>)>,
    /// The log start offset where the answer carries it.
    pub log_start_offset: i64,
    /// Where the batch went all the same: only its replication failed, or took too long.
    pub appended: Option<Produced>,
}

/// One partition of a Fetch, as far as waiting is concerned.
#[derive(Clone, Debug)]
pub struct WatchPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// First offset wanted.
    pub fetch_offset: i64,
    /// What the client believes; −1 when it does not say.
    pub current_leader_epoch: i32,
    /// Epoch of the last record the client has; −1 when it does not say.
    pub last_fetched_epoch: i32,
    /// The first offset that a replica has; −1 of others.
    pub log_start_offset: i64,
    /// Bytes wanted at most; Kafka fails on a number below zero, where there is something to read.
    pub max_bytes: i64,
}

/// What could be read now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readable {
    /// Bytes from the fetch offset to the bound of the isolation level.
    pub bytes: u64,
    /// Answer at once, whatever the bytes: the log diverged, or an older segment is to be read.
    pub at_once: bool,
    /// The records have yet to come from the remote store.
    #[doc(hidden)]
    pub is_loading: bool,
    /// The partition's offsets.
    pub bounds: Bounds,
}

/// The offsets of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// First offset kept.
    pub log_start_offset: i64,
    /// First offset that a consumer may not read.
    pub high_watermark: i64,
    /// First offset that a `read_committed` consumer may not read.
    pub last_stable_offset: i64,
}

/// What was read of one partition.
#[derive(Clone, Debug)]
pub struct Fetched<S: LogStore> {
    /// The partition's offsets.
    pub bounds: Bounds,
    /// The bytes, in order; whole batches.
    pub records: Option<(S::Slice, u32)>,
    /// (producer id, first offset) of each aborted transaction in range.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// (epoch, end offset) where the client's log diverges from ours.
    pub diverging: Option<(i32, i64)>,
    /// The replica that the consumer had better read from.
    pub preferred_read_replica: Option<i32>,
    #[doc(hidden)]
    pub tiered: Option<Tiered>,
}

/// The outcome of a read below the local log.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum Tiered {
    /// OFFSET_MOVED_TO_TIERED_STORAGE, which alone among the errors comes with the log's offsets.
    Moved,
    Records(Bytes),
}

impl<S: LogStore> Fetched<S> {
    /// No records.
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
    /// What the client believes; −1 when it does not say.
    pub current_leader_epoch: i32,
    /// ms, or one of Kafka's negative names.
    pub timestamp: i64,
}

/// An offset found by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// −1 when there is none.
    pub offset: i64,
    /// ms, −1 when the request named no time.
    pub timestamp: i64,
    /// −1 when unknown.
    pub leader_epoch: i32,
}

/// One partition of an OffsetForLeaderEpoch.
#[derive(Clone, Debug)]
pub struct EpochPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// What the client believes; −1 when it does not say.
    pub current_leader_epoch: i32,
    /// The epoch whose end is asked for.
    pub leader_epoch: i32,
}

/// One partition of a DeleteRecords.
#[derive(Clone, Debug)]
pub struct DeleteRecordsPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// Delete below this; −1 for the high watermark.
    pub offset: i64,
}

/// A replica that is to move.
#[derive(Clone, Copy, Debug)]
pub struct MovePart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The destination.
    pub log_dir: LogDirId,
}

/// One partition of a marker in a WriteTxnMarkers.
#[derive(Clone, Copy, Debug)]
pub struct MarkerPart {
    /// Place in the request.
    pub index: usize,
    pub partition: TopicIdPartition,
    /// The marker to write.
    pub end: TxnEnd,
}

/// The end of a producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnEnd {
    pub producer_id: i64,
    /// The epoch that ends it.
    pub producer_epoch: i16,
    /// Commit or abort, and by which coordinator.
    pub marker: EndTxnMarker,
    /// `transaction.version` of the transaction: 2 and more end it with an epoch of its own
    /// (KIP-890).
    pub transaction_version: i8,
}

/// A producer that a partition knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// Its id.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// Last sequence number, −1 without one.
    pub last_sequence: i32,
    /// ms of its last append.
    pub last_timestamp: i64,
    /// −1 outside transactions.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, −1 without one.
    pub current_txn_start_offset: i64,
}

/// What a shard says of the log directories.
#[derive(Clone, Debug, Default)]
pub struct DescribedLogs {
    /// Its logs.
    pub logs: Vec<DescribedLog>,
    /// The directories that are offline.
    pub offline: Vec<LogDirId>,
    /// The remote bytes of the tiered partitions that it leads.
    #[doc(hidden)]
    pub remote: Vec<(TopicIdPartition, u64)>,
    /// The damaged offsets of its logs, each with whether no replica has a sound copy.
    #[doc(hidden)]
    pub damage: Vec<(TopicIdPartition, (std::ops::Range<i64>, bool))>,
}

/// One log, for DescribeLogDirs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedLog {
    pub partition: TopicIdPartition,
    /// The directory that holds it.
    pub log_dir: LogDirId,
    /// Bytes on disk.
    pub size: u64,
    /// Of a copy that is to take the place of a log in another directory: how many offsets it
    /// lacks.
    pub offset_lag: Option<i64>,
}

impl ProduceError {
    /// A refusal without details.
    pub fn of(code: ErrorCode) -> Self {
        Self { code, message: None, records: Vec::new(), log_start_offset: -1, appended: None }
    }
}

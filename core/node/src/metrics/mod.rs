//! A node's metrics: machines count as they go, and [`exposition`] renders them for Prometheus.
//!
//! Counters only grow while a node runs. A machine that is asked (`ShardEvent::Measure`) answers
//! with an effect, so that nothing is shared.

pub mod clients;
mod exposition;
pub mod node;
mod old_clients;
mod partition_changes;
pub mod producers;
mod requests;

pub use exposition::{CONTENT_TYPE, Facts, exposition};
pub use old_clients::OldClient;
pub(crate) use old_clients::OldClients;
use ottla_base::ids::{LogDirId, ShardId, TopicPartition};
use ottla_base::tree::BTreeMap;
use ottla_protocol::Str;
pub use partition_changes::PartitionChanges;
pub use requests::{Answered, ProduceStage, RequestMeters};

/// A replica's traffic counters since it was opened; Kafka's `BrokerTopicMetrics`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meters {
    /// Records that clients and coordinators wrote.
    pub messages_in: u64,
    /// Bytes of the batches that clients and coordinators wrote.
    pub bytes_in: u64,
    /// Bytes that consumers read.
    pub bytes_out: u64,
    /// Bytes that were copied from a leader.
    pub replication_bytes_in: u64,
    /// Bytes that followers read.
    pub replication_bytes_out: u64,
    /// Batches that clients asked to have appended.
    pub produce_requests: u64,
    /// Batches whose append failed.
    pub failed_produce_requests: u64,
    /// Reads by consumers.
    pub fetch_requests: u64,
    /// Reads by consumers that failed.
    pub failed_fetch_requests: u64,
}

/// Counters of the requests, errors and bytes of one kind of remote store operation: copies,
/// fetches or deletions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteRequests {
    requests: u64,
    errors: u64,
    bytes: u64,
}

/// A partition's tiered storage metrics: its requests to the remote store, its remote size and its
/// upload lag. Only the leader reports size and lag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteMeters {
    pub(crate) copies: RemoteRequests,
    pub(crate) fetches: RemoteRequests,
    pub(crate) deletions: RemoteRequests,
    pub(crate) size: u64,
    pub(crate) lag_bytes: u64,
    pub(crate) lag_segments: u64,
    pub(crate) lag_seconds: u64,
}

impl RemoteRequests {
    /// Records one request to remote storage. `bytes` is the amount transferred, or `None` if the
    /// request failed.
    pub(crate) fn count(&mut self, bytes: Option<u64>) {
        increment(&mut self.requests, 1);
        increment(&mut self.errors, bytes.is_none().into());
        increment(&mut self.bytes, bytes.unwrap_or(0));
    }
}

/// The metrics of one replica at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeasuredReplica {
    pub partition: TopicPartition,
    pub log_dir: LogDirId,
    /// The bytes in the replica's segments.
    pub size: u64,
    /// The number of segments.
    pub segments: usize,
    pub start_offset: i64,
    pub end_offset: i64,
    pub is_leader: bool,
    /// Whether the replica leads, and not all replicas are in sync.
    pub(crate) is_under_replicated: bool,
    /// Whether the replica leads, and fewer replicas are in sync than `min.insync.replicas`.
    pub(crate) is_under_min_isr: bool,
    /// Whether the replica leads, and one in-sync replica fewer would be below
    /// `min.insync.replicas`.
    pub(crate) is_at_min_isr: bool,
    /// Whether the replica is offline because its storage failed.
    pub has_failed: bool,
    pub is_damaged: bool,
    /// Whether the replica has damaged records that no other replica can supply.
    pub has_lost_records: bool,
    /// Expired tombstones and markers that the cleaner keeps for another replica.
    pub(crate) held_back_records: u64,
    /// The partition's replicas and those in sync; both 0 unless this one leads.
    pub replicas: usize,
    pub in_sync: usize,
}

/// The metrics of one shard at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measured {
    pub shard: ShardId,
    /// The traffic counters by topic.
    pub topics: BTreeMap<Str, Meters>,
    /// The traffic counters of all topics, including replicas that are no longer here.
    pub total: Meters,
    /// The replicas that are open.
    pub replicas: Vec<MeasuredReplica>,
    /// Replicas that wait to be opened.
    pub waiting: usize,
    /// Compacted replicas that the cleaner cannot work on.
    pub uncleanable: usize,
    /// Groups that the shard coordinates.
    pub groups: usize,
    /// Fetches that wait for records.
    pub(crate) delayed_fetches: usize,
    /// Acknowledgements that wait for replicas or the disk.
    pub(crate) delayed_produces: usize,
    /// Log directories of the node that are offline.
    pub offline_log_dirs: usize,
    /// The tiered storage metrics of each tiered replica, with its topic.
    pub remote: Vec<(Str, RemoteMeters)>,
    pub(crate) remote_cache_bytes: u64,
    /// The causes of the shard's problems.
    pub problems: Vec<&'static str>,
    pub(crate) producers: MeasuredProducers,
    pub(crate) cleaner: CleanerBacklog,
}

/// The producer state of a shard's replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MeasuredProducers {
    /// The producer ids, counted once for each replica that knows them.
    pub ids: usize,
    /// The partitions led here with a transaction that no coordinator would have left open.
    pub(crate) late_partitions: usize,
}

/// The worst values among a shard's compacted replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CleanerBacklog {
    pub(crate) dirty_percent: i64,
    /// The time by which `max.compaction.lag.ms` is exceeded.
    pub delay_ms: i64,
}

impl Meters {
    /// Adds another set of counters to these.
    pub fn add(&mut self, other: &Self) {
        for (own, other) in [
            (&mut self.messages_in, other.messages_in),
            (&mut self.bytes_in, other.bytes_in),
            (&mut self.bytes_out, other.bytes_out),
            (&mut self.replication_bytes_in, other.replication_bytes_in),
            (&mut self.replication_bytes_out, other.replication_bytes_out),
            (&mut self.produce_requests, other.produce_requests),
            (
                &mut self.failed_produce_requests,
                other.failed_produce_requests,
            ),
            (&mut self.fetch_requests, other.fetch_requests),
            (&mut self.failed_fetch_requests, other.failed_fetch_requests),
        ] {
            *own = own.saturating_add(other);
        }
    }
}

/// Adds `by` to a counter, saturating.
pub(crate) fn increment(meter: &mut u64, by: u64) {
    *meter = meter.saturating_add(by);
}

//! The topic configuration that a log acts on.

use ottla_planted::Planted;

/// The topic configs that a log uses, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u64,
    /// `retention.ms`; −1 keeps for ever.
    pub retention_ms: i64,
    /// `ottla.retention.from.write`: `retention.ms` counts from a segment's last append.
    pub retains_from_write: bool,
    /// `retention.bytes`; −1 is without a limit.
    pub retention_bytes: i64,
    /// `cleanup.policy` contains `delete`.
    pub delete: bool,
    /// `cleanup.policy` contains `compact`.
    pub compact: bool,
    /// `ottla.compact.changes`: compaction follows [`ottla_base::change_events`].
    pub has_change_events: bool,
    /// `ottla.log.cleaner.idle.enable`, a broker config.
    pub cleans_when_idle: bool,
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: i64,
    /// `flush.messages`.
    pub flush_messages: i64,
    /// `flush.ms`.
    pub flush_ms: i64,
    /// `max.message.bytes`; the caller that validates batches enforces it.
    pub max_message_bytes: i32,
    /// `producer.id.expiration.ms`, a broker config.
    pub producer_id_expiration_ms: i64,
    /// The bug that is planted in this log: none, outside of simulations that look for it.
    pub planted: Planted,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4_096,
            retention_ms: 604_800_000,
            retains_from_write: false,
            retention_bytes: -1,
            delete: true,
            compact: false,
            has_change_events: false,
            cleans_when_idle: false,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 86_400_000,
            file_delete_delay_ms: 60_000,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            max_message_bytes: 1_048_588,
            producer_id_expiration_ms: 86_400_000,
            planted: Planted::default(),
        }
    }
}

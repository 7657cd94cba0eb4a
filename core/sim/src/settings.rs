//! The settings that all simulated brokers share: small segments and short intervals.

use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_node::config::{BrokerConfig, Origin, Setting};

/// The number of partitions of each topic.
pub(crate) const PARTITIONS: i32 = 3;
/// The groups that read all topics, and how many members each has.
pub(crate) const GROUPS: [(&str, usize); 2] = [("readers", 2), ("auditors", 1)];
/// The group whose member is static (`group.instance.id`), so its replacement is the same member.
pub(crate) const STATIC_GROUP: &str = "auditors";

/// Builds a simulated broker's configuration from the shared settings, the log
/// `directories` and the extra settings `more`.
pub fn configured(
    rng: &mut Rng,
    directories: &[&str],
    more: &[(&str, String)],
) -> Arc<BrokerConfig> {
    const SETTINGS: [(&str, &str); 19] = [
        ("offsets.topic.num.partitions", "3"),
        ("num.partitions", "3"),
        ("group.consumer.heartbeat.interval.ms", "700"),
        ("group.consumer.session.timeout.ms", "5000"),
        ("group.streams.heartbeat.interval.ms", "500"),
        ("group.streams.session.timeout.ms", "3000"),
        ("group.streams.initial.rebalance.delay.ms", "300"),
        ("group.streams.num.standby.replicas", "1"),
        ("group.initial.rebalance.delay.ms", "300"),
        ("log.flush.offset.checkpoint.interval.ms", "2000"),
        ("replica.high.watermark.checkpoint.interval.ms", "1500"),
        ("metadata.log.max.record.bytes.between.snapshots", "2000"),
        ("log.retention.check.interval.ms", "3000"),
        ("log.initial.task.delay.ms", "1000"),
        ("log.cleaner.backoff.ms", "400"),
        ("log.cleaner.io.buffer.size", "4096"),
        ("ottla.log.reserve.bytes", "16000"),
        ("ottla.log.sync", "none"),
        ("ottla.shards", "2"),
    ];

    let setting = |(name, value): (&str, String)| {
        (
            name.to_owned(),
            Setting {
                value,
                origin: Origin::SingleNode,
            },
        )
    };
    let common = SETTINGS
        .into_iter()
        .map(|(name, value)| (name, value.to_owned()));
    let settings = common
        .chain([("log.dirs", directories.join(","))])
        .chain(more.iter().cloned())
        .map(setting);

    let mut config = match BrokerConfig::resolve(settings, more.is_empty()) {
        Ok(resolved) => resolved.config,
        Err(errors) => panic!("a simulated broker: {errors:?}"),
    };
    let defaults = &mut config.topic_defaults;
    defaults.segment_bytes = 6_000;
    defaults.file_delete_delay_ms = 1_000;
    defaults.index_interval_bytes = 500;
    defaults.flush_messages = [i64::MAX, 4, 40][usize::try_from(rng.below(3)).unwrap_or(0)];

    // A broker flushes either by message count or when a log is idle.
    if defaults.flush_messages == i64::MAX {
        config.ottla_log_flush_idle_ms = 1_500;
    }

    // The cleaner is slow enough to be interrupted.
    config.log_cleaner_io_max_bytes_per_second =
        [20_000.0, 200_000.0][usize::from(rng.chance(1, 2))];
    Arc::new(config)
}

//! Keys that Kafka hides from its users.

use super::rows::*;

keys! { KEYS: Broker, internal = true;
    /// Duration from which an event of the controller is logged as slow.
    "controller.performance.always.log.threshold.ms" Long = "2000", AtLeast(0), Medium, ReadOnly, Ignored(WATCHDOG);
    /// Period over which the controller summarises its slowest events.
    "controller.performance.sample.period.ms" Long = "60000", AtLeast(100), Medium, ReadOnly, Ignored(WATCHDOG);
    /// Whether the assignor of a consumer group runs on another thread.
    "group.consumer.assignor.offload.enable" Boolean = "true", Any, Medium, ClusterWide, Ignored(OFFLOAD);
    /// How often regular expressions of subscriptions are matched against the topics again.
    "group.consumer.regex.refresh.interval.ms" Int = "600000", AtLeast(10_000), Medium, ReadOnly, Ignored(REGEX);
    /// Whether the assignor of a share group runs on another thread.
    "group.share.assignor.offload.enable" Boolean = "true", Any, Medium, ClusterWide, Ignored(OFFLOAD);
    /// Class that writes the dead letters of share groups.
    "group.share.dlq.manager.class.name" String = "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", Any, Medium, ReadOnly, NotBuilt;
    /// Pause before the state of a share partition is initialised again.
    "group.share.initialize.retry.interval.ms" Int = "30000", AtLeast(1), Low, ReadOnly, Honoured;
    /// Plugin that keeps the state of share groups.
    "group.share.persister.class.name" String = "org.apache.kafka.server.share.persister.DefaultStatePersister", Any, Medium, ReadOnly, Ignored(JVM);
    /// Lag at which members are told to take a task for warm.
    "group.streams.acceptable.recovery.lag" Long = "10000", AtLeast(0), Medium, ReadOnly, Honoured;
    /// Whether the assignor of a streams group runs on another thread.
    "group.streams.assignor.offload.enable" Boolean = "true", Any, Medium, ClusterWide, Ignored(OFFLOAD);
    /// Maximum number of `streams.num.warmup.replicas` of a group.
    "group.streams.max.warmup.replicas" Int = "20", AtLeast(0), Medium, ReadOnly, Honoured;
    /// Minimum `streams.task.offset.interval.ms` of a group.
    "group.streams.min.task.offset.interval.ms" Int = "15000", AtLeast(1), Medium, ReadOnly, Honoured;
    /// Maximum number of tasks of a group that warm up at the same time.
    "group.streams.num.warmup.replicas" Int = "2", AtLeast(0), Medium, ReadOnly, Ignored(WARM_UP);
    /// Time between a member's reports of its tasks' offsets.
    "group.streams.task.offset.interval.ms" Int = "60000", AtLeast(1), Medium, ReadOnly, Honoured;
    /// How long old segments of the metadata log stay after their deletion was decided.
    "internal.metadata.delete.delay.millis" Long = "60000", Any, Low, ReadOnly, Ignored(WATCHDOG);
    /// Segment size of the metadata log, for tests that want it small.
    "internal.metadata.log.segment.bytes" Int = null, Any, Low, ReadOnly, Ignored(QUORUM_BATCH);
    /// Largest batch of the metadata log.
    "internal.metadata.max.batch.size.in.bytes" Int = "8388608", Any, Low, ReadOnly, Ignored(QUORUM_BATCH);
    /// How long after the start the log's chores first run.
    "log.initial.task.delay.ms" Long = "30000", AtLeast(0), Low, ReadOnly, Honoured;
    /// How often forgotten producers are removed from memory.
    "producer.id.expiration.check.interval.ms" Int = "600000", AtLeast(1), Low, ReadOnly, Ignored(PRODUCERS);
    /// How long an index from tiered storage is kept unused; -1 for ever.
    "remote.log.index.file.cache.ttl.ms" Long = "900000", AtLeast(-1), Low, ReadOnly, Ignored(REMOTE);
    /// Longest pause before a failed task of tiered storage is tried again.
    "remote.log.manager.task.retry.backoff.max.ms" Long = "30000", AtLeast(1), Low, ReadOnly, Ignored(REMOTE);
    /// First pause before a failed task of tiered storage is tried again.
    "remote.log.manager.task.retry.backoff.ms" Long = "500", AtLeast(1), Low, ReadOnly, Ignored(REMOTE);
    /// Random part of the pauses between tries of a task of tiered storage.
    "remote.log.manager.task.retry.jitter" Double = "0.2", UpTo(0.5), Low, ReadOnly, Ignored(REMOTE);
    /// The longest time that startup may take.
    "server.max.startup.time.ms" Long = "9223372036854775807", AtLeast(0), Medium, ReadOnly, Ignored(WATCHDOG);
    /// How often share partitions without news are written as a snapshot.
    "share.coordinator.cold.partition.snapshot.interval.ms" Int = "300000", AtLeast(1), Low, ReadOnly, Ignored(SHARE);
    /// How often superseded records are pruned from the share groups' state topic.
    "share.coordinator.state.topic.prune.interval.ms" Int = "300000", AtLeast(1), Low, ReadOnly, Honoured;
    /// How often partitions are checked for an unclean election.
    "unclean.leader.election.interval.ms" Long = "300000", AtLeast(1), Medium, ReadOnly, Honoured;
    /// Whether versions of requests that are still in the making are offered.
    "unstable.api.versions.enable" Boolean = "false", Any, High, ReadOnly, Honoured;
    /// Whether feature levels that are still in the making are offered.
    "unstable.feature.versions.enable" Boolean = "false", Any, High, ReadOnly, NotBuilt;
}

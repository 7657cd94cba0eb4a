//! Keys of topics, groups, client metrics subscriptions, and quotas of clients.

use super::rows::*;

keys! { CLIENT_METRICS_KEYS: ClientMetrics, internal = false;
    /// How often a client pushes its metrics.
    "interval.ms" Int = "300000", Any, Medium, Entity, Honoured;
    /// The clients to which the subscription applies, as `selector=regular expression`.
    "match" List = "", Distinct, Medium, Entity, Honoured;
    /// Prefixes of the names of metrics that are wanted; empty for none, `*` for all.
    "metrics" List = "", Distinct, Medium, Entity, Honoured;
}

keys! { GROUP_KEYS: Group, internal = false;
    /// Minimum time between two new assignments of this consumer group.
    "consumer.assignment.interval.ms" Int = "1000", AtLeast(0), Medium, Entity, Honoured;
    /// Heartbeat interval of this group's members.
    "consumer.heartbeat.interval.ms" Int = "5000", AtLeast(1), Medium, Entity, Honoured;
    /// Time without heartbeats after which a member of this group is removed.
    "consumer.session.timeout.ms" Int = "45000", AtLeast(1), Medium, Entity, Honoured;
    /// Whether a dead letter has the key and the value of its record.
    "errors.deadletterqueue.copy.record.enable" Boolean = "false", Any, Medium, Entity, Honoured;
    /// Topic for the records that this share group rejects or gives up; empty for none.
    "errors.deadletterqueue.topic.name" String = "", Any, Medium, Entity, Honoured;
    /// Minimum time between two new assignments of this share group.
    "share.assignment.interval.ms" Int = "1000", AtLeast(0), Medium, Entity, Honoured;
    /// Where a share group begins in a partition for which it has no offset.
    "share.auto.offset.reset" String = "latest", ShareOffsetReset, Medium, Entity, Honoured;
    /// How often a record is delivered to this group before it is archived.
    "share.delivery.count.limit" Int = "5", AtLeast(2), Medium, Entity, Honoured;
    /// Heartbeat interval of this share group's members.
    "share.heartbeat.interval.ms" Int = "5000", AtLeast(1), Medium, Entity, Honoured;
    /// Whether records of aborted or open transactions are delivered.
    "share.isolation.level" String = "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]), Medium, Entity, Honoured;
    /// Maximum number of records of one partition that this group holds locked.
    "share.partition.max.record.locks" Int = "2000", AtLeast(100), Medium, Entity, Honoured;
    /// How long a record is locked for the consumer that got it.
    "share.record.lock.duration.ms" Int = "30000", AtLeast(1000), Medium, Entity, Honoured;
    /// Whether consumers may prolong their locks.
    "share.renew.acknowledge.enable" Boolean = "true", Any, Medium, Entity, Honoured;
    /// Time without heartbeats after which a member of this share group is removed.
    "share.session.timeout.ms" Int = "45000", AtLeast(1), Medium, Entity, Honoured;
    /// Minimum time between two new assignments of this streams group.
    "streams.assignment.interval.ms" Int = "1000", AtLeast(0), Medium, Entity, Honoured;
    /// Assignor of this streams group, one of `group.streams.assignors`.
    "streams.assignor.name" String = null, Any, Medium, Entity, Honoured;
    /// Heartbeat interval of this streams group's members.
    "streams.heartbeat.interval.ms" Int = "5000", AtLeast(1), Medium, Entity, Honoured;
    /// How long this group's first assignment waits for more members.
    "streams.initial.rebalance.delay.ms" Int = "3000", AtLeast(0), Medium, Entity, Honoured;
    /// Standby replicas of each task.
    "streams.num.standby.replicas" Int = "0", AtLeast(0), Medium, Entity, Honoured;
    /// Client tags that members of a streams group should have; a member without one is told so.
    "streams.rack.aware.assignment.tags" List = "", Distinct, Low, Entity, Honoured;
    /// Time without heartbeats after which a member of this streams group is removed.
    "streams.session.timeout.ms" Int = "45000", AtLeast(1), Medium, Entity, Honoured;
}

keys! { GROUP_INTERNAL_KEYS: Group, internal = true;
    /// Whether the assignor of a consumer group runs on another thread.
    "consumer.assignor.offload.enable" Boolean = "true", Any, Medium, Entity, Ignored(OFFLOAD);
    /// Whether the assignor of a share group runs on another thread.
    "share.assignor.offload.enable" Boolean = "true", Any, Medium, Entity, Ignored(OFFLOAD);
    /// Lag at which members are told to take a task for warm.
    "streams.acceptable.recovery.lag" Long = "10000", AtLeast(0), Medium, Entity, Honoured;
    /// Whether the assignor of a streams group runs on another thread.
    "streams.assignor.offload.enable" Boolean = "true", Any, Medium, Entity, Ignored(OFFLOAD);
    /// Maximum number of tasks of a group that warm up at the same time.
    "streams.num.warmup.replicas" Int = "2", AtLeast(0), Medium, Entity, Ignored(WARM_UP);
    /// Time between a member's reports of its tasks' offsets.
    "streams.task.offset.interval.ms" Int = "60000", AtLeast(1), Medium, Entity, Honoured;
}

keys! { TOPIC_KEYS: Topic, internal = false;
    /// What becomes of old records: deleted, compacted by key, both, or neither.
    "cleanup.policy" List = "delete", SetOf(&["compact", "delete"]), Medium, Entity, Honoured;
    /// Level of gzip when the broker compresses this topic: 1 is fastest, 9 smallest, -1 the
    /// codec's own choice.
    "compression.gzip.level" Int = "-1", LevelOrMinusOne(1, 9), Medium, Entity, Honoured;
    /// Level of lz4 when the broker compresses this topic. As in Kafka, 9 selects the fast
    /// compressor; among the other levels, 1 is fastest and 17 smallest.
    "compression.lz4.level" Int = "9", Between(1, 17), Medium, Entity, Honoured;
    /// Codec in which this topic is stored; `producer` keeps batches as they came.
    "compression.type" String = "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Medium, Entity, Honoured;
    /// Level of zstd when the broker compresses this topic: higher is smaller and slower.
    "compression.zstd.level" Int = "3", Between(-131_072, 22), Medium, Entity, Honoured;
    /// How long tombstones stay after compaction, so that readers see the deletion.
    "delete.retention.ms" Long = "86400000", AtLeast(0), Medium, Entity, Honoured;
    /// Whether share groups may write their dead letters to this topic.
    "errors.deadletterqueue.group.enable" Boolean = "false", Any, Medium, Entity, Honoured;
    /// How long a deleted segment's files stay on disk.
    "file.delete.delay.ms" Long = "60000", AtLeast(0), Medium, Entity, Honoured;
    /// Records after which a partition is synced to disk.
    "flush.messages" Long = "9223372036854775807", AtLeast(1), Medium, Entity, Honoured;
    /// Age of an unsynced record at which its partition is synced to disk.
    "flush.ms" Long = "9223372036854775807", AtLeast(0), Medium, Entity, Honoured;
    /// Replicas whose copying is throttled on the follower's side: `partition:broker` pairs, or
    /// `*`.
    "follower.replication.throttled.replicas" List = "", ThrottledReplicas, Medium, Entity, Honoured;
    /// Bytes of log between two entries of the offset index.
    "index.interval.bytes" Int = "4096", AtLeast(0), Medium, Entity, Honoured;
    /// Replicas whose copying is throttled on the leader's side: `partition:broker` pairs, or `*`.
    "leader.replication.throttled.replicas" List = "", ThrottledReplicas, Medium, Entity, Honoured;
    /// Size of the part of this tiered log that stays on the broker's disk; -2 means
    /// `retention.bytes`.
    "local.retention.bytes" Long = "-2", AtLeast(-2), Medium, Entity, Honoured;
    /// Age up to which this tiered log stays on the broker's disk; -2 means `retention.ms`.
    "local.retention.ms" Long = "-2", AtLeast(-2), Medium, Entity, Honoured;
    /// Age at which a record must become eligible for compaction.
    "max.compaction.lag.ms" Long = "9223372036854775807", AtLeast(1), Medium, Entity, Honoured;
    /// Largest record that is accepted in a compressed batch, once it is decompressed.
    "max.decompressed.message.bytes" Int = "2147483639", Between(1, 2_147_483_639), Medium, Entity, Honoured;
    /// Largest batch that is accepted, after compression.
    "max.message.bytes" Int = "1048588", AtLeast(0), Medium, Entity, Honoured;
    /// How far in the future a producer's timestamp may lie.
    "message.timestamp.after.max.ms" Long = "3600000", AtLeast(0), Medium, Entity, Honoured;
    /// How far in the past a producer's timestamp may lie.
    "message.timestamp.before.max.ms" Long = "9223372036854775807", AtLeast(0), Medium, Entity, Honoured;
    /// Whether records carry the producer's time or that of their arrival.
    "message.timestamp.type" String = "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), Medium, Entity, Honoured;
    /// Part of a log that must be uncompacted before compaction is worth it.
    "min.cleanable.dirty.ratio" Double = "0.5", UpTo(1.0), Medium, Entity, Honoured;
    /// Age before which a record is not compacted away.
    "min.compaction.lag.ms" Long = "0", AtLeast(0), Medium, Entity, Honoured;
    /// Replicas that must be in sync for a write with `acks=all` to be accepted. Unless it is set,
    /// it is 2 for a topic with three replicas or more.
    "min.insync.replicas" Int = "1", AtLeast(1), Medium, Entity, Honoured;
    /// Whether a new segment takes its whole space at once.
    "preallocate" Boolean = "false", Any, Medium, Entity, Ignored(PREALLOCATE);
    /// Bytes of newer log at which a closed segment is copied; -1 means the local retention.
    "remote.copy.lag.bytes" Long = "-1", AtLeast(-1), Medium, Entity, Honoured;
    /// Age at which a closed segment is copied to tiered storage; -1 means the local retention.
    "remote.copy.lag.ms" Long = "0", AtLeast(-1), Medium, Entity, Honoured;
    /// Whether a tiered topic stops copying segments to tiered storage and only reads from it.
    "remote.log.copy.disable" Boolean = "false", Any, Medium, Entity, Honoured;
    /// Whether a topic's remote segments are deleted when it leaves tiered storage.
    "remote.log.delete.on.disable" Boolean = "false", Any, Medium, Entity, Honoured;
    /// Whether old segments of this topic go to tiered storage.
    "remote.storage.enable" Boolean = "false", Any, Medium, Entity, Honoured;
    /// Size of a partition beyond which its oldest segments are deleted; -1 for no limit.
    "retention.bytes" Long = "-1", Any, Medium, Entity, Honoured;
    /// Age at which records are deleted; -1 keeps them for ever.
    "retention.ms" Long = "604800000", AtLeast(-1), Medium, Entity, Honoured;
    /// Size at which a segment is closed.
    "segment.bytes" Int = "1073741824", AtLeast(1_048_576), Medium, Entity, Honoured;
    /// Largest index of a segment.
    "segment.index.bytes" Int = "10485760", AtLeast(4), Medium, Entity, Honoured;
    /// Maximum random time by which segments close earlier, so that not all close at once.
    "segment.jitter.ms" Long = "0", AtLeast(0), Medium, Entity, Honoured;
    /// Age at which a segment is closed although it is not full.
    "segment.ms" Long = "604800000", AtLeast(1), Medium, Entity, Honoured;
    /// Whether a replica that is not in sync may lead when no other is left. That can lose records.
    "unclean.leader.election.enable" Boolean = "false", Any, Medium, Entity, Honoured;
}

keys! { TOPIC_INTERNAL_KEYS: Topic, internal = true;
    /// Segment size without its usual lower bound, for tests.
    "internal.segment.bytes" Int = null, Any, Medium, Entity, Honoured;
    /// Whether the topic has the events of a captured table, and is compacted so that all its rows
    /// stay. Connect sets it.
    "ottla.compact.changes" Boolean = null, Any, Low, Entity, Honoured;
    /// Whether `retention.ms` counts from when records were written, instead of from their
    /// timestamps. SQL sets it for its results.
    "ottla.retention.from.write" Boolean = null, Any, Low, Entity, Honoured;
}

keys! { CLIENT_QUOTA_KEYS: ClientQuota, internal = false;
    /// Maximum bytes per second that a client may fetch from one broker.
    "consumer_byte_rate" Long = "9223372036854775807", Any, Medium, Entity, Honoured;
    /// Maximum number of topic and partition changes per second that a client may ask for.
    "controller_mutation_rate" Double = "2.147483647E9", Any, Medium, Entity, Honoured;
    /// Maximum bytes per second that a client may produce to one broker.
    "producer_byte_rate" Long = "9223372036854775807", Any, Medium, Entity, Honoured;
    /// Maximum share of a broker's request handling time that a client may use, in per cent of one
    /// thread.
    "request_percentage" Double = "2.147483647E9", Any, Medium, Entity, Honoured;
}

keys! { IP_QUOTA_KEYS: IpQuota, internal = false;
    /// Maximum number of connections per second that one address may open.
    "connection_creation_rate" Int = "2147483647", AtLeast(0), Medium, Entity, Honoured;
}

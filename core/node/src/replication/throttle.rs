//! Rate limits for replicas that are catching up (KIP-73).
//!
//! Topics name the throttled replicas (`leader.` and `follower.replication.throttled.replicas`),
//! brokers the rates (`leader.` and `follower.replication.throttled.rate`, bytes a second). All
//! traffic of such replicas counts, but only those out of sync wait when the rate is exceeded. As
//! in Apache Kafka's metrics, the rate covers the kept windows including the current one, and at
//! least one window.

use std::collections::VecDeque;

use ottla_base::ids::{ShardId, TopicIdPartition};
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::Uuid;

use crate::config::{BrokerConfig, ShardMap};
use crate::metadata::{ConfigResource, ConfigResourceType, MetadataImage};

/// The topic settings that name replicas.
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// The longest pause before a throttled replica is checked again, in ms.
const PAUSE_MAX_MS: i64 = 1_000;

/// A shard's replication throttles: for the bytes that its leaders send, and that its followers
/// fetch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttles {
    /// Limits the bytes sent to followers.
    pub leader: Throttle,
    /// Limits the bytes fetched from leaders.
    pub follower: Throttle,
}

/// A replication rate limit for one direction, with the replicas that it applies to and their
/// recent traffic (KIP-73).
#[derive(Clone, Debug, Default)]
pub struct Throttle {
    replicas: BTreeMap<Uuid, Partitions>,
    /// The limit in bytes per second; `None` means unlimited.
    rate: Option<i64>,
    window_ms: i64,
    windows: usize,
    samples: VecDeque<Sample>,
}

/// The throttled partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Partitions {
    All,
    These(BTreeSet<i32>),
}

/// The bytes replicated in one sampling window.
#[derive(Clone, Copy, Debug)]
struct Sample {
    since: Instant,
    last: Instant,
    bytes: i64,
}

impl Throttles {
    /// Applies the throttle settings in the metadata. The broker's rate is split evenly among the
    /// shards that have throttled replicas.
    pub(crate) fn configure(
        &mut self,
        image: &MetadataImage,
        in_force: &BrokerConfig,
        shards: u16,
    ) {
        let sides = [
            (
                &mut self.leader,
                LEADER_REPLICAS,
                in_force.leader_replication_throttled_rate,
            ),
            (
                &mut self.follower,
                FOLLOWER_REPLICAS,
                in_force.follower_replication_throttled_rate,
            ),
        ];

        for (side, key, rate) in sides {
            side.replicas = throttled_replicas(image, key, in_force.node_id);
            let sharing = i64::try_from(
                throttled_shard_count(image, &side.replicas, &in_force.shard_map, shards).max(1),
            )
            .unwrap_or(1);
            side.rate = (rate < i64::MAX).then(|| rate.checked_div(sharing).unwrap_or(rate));
            side.window_ms =
                i64::from(in_force.replication_quota_window_size_seconds).saturating_mul(1_000);
            side.windows = usize::try_from(in_force.replication_quota_window_num).unwrap_or(1);
        }
    }
}

impl Throttle {
    /// Tells whether the throttle applies to a replica.
    pub(crate) fn concerns(&self, id: TopicIdPartition) -> bool {
        match self.replicas.get(&id.topic_id) {
            Some(Partitions::All) => true,
            Some(Partitions::These(partitions)) => partitions.contains(&id.partition),
            None => false,
        }
    }

    /// Counts replicated bytes against the rate, if the replica is throttled.
    pub fn record(&mut self, now: Instant, id: TopicIdPartition, bytes: u64) {
        if bytes == 0 || !self.concerns(id) {
            return;
        }

        self.purge(now);
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        match self
            .samples
            .back_mut()
            .filter(|sample| now.ms_since(sample.since) < self.window_ms)
        {
            Some(sample) => {
                sample.bytes = sample.bytes.saturating_add(bytes);
                sample.last = now;
            }
            None => self.samples.push_back(Sample {
                since: now,
                last: now,
                bytes,
            }),
        }

        // Keeps one extra window, since the oldest overlaps the measured span.
        if self.samples.len() > self.windows.saturating_add(1) {
            self.samples.pop_front();
        }
    }

    /// Returns how many ms replication of partition `id` must pause to stay within the throttle
    /// rate, which applies only to out-of-sync replicas. Returns `None` if the partition is not
    /// throttled or the rate is within the limit.
    pub fn pause_ms(&mut self, now: Instant, id: TopicIdPartition) -> Option<i64> {
        if !self.concerns(id) {
            return None;
        }

        let rate = self.rate?;
        self.purge(now);
        let elapsed_ms = now
            .ms_since(self.samples.front()?.since)
            .max(self.window_ms);
        let bytes = self
            .samples
            .iter()
            .fold(0_i64, |sum, sample| sum.saturating_add(sample.bytes));

        // Exceeded where bytes / elapsed > rate.
        let enough_ms = bytes
            .saturating_mul(1_000)
            .checked_div(rate)
            .unwrap_or(i64::MAX);
        (enough_ms > elapsed_ms).then(|| enough_ms.saturating_sub(elapsed_ms).min(PAUSE_MAX_MS))
    }

    /// Drops the traffic samples that are too old to count towards the throttled rate.
    fn purge(&mut self, now: Instant) {
        let kept_ms = self
            .window_ms
            .saturating_mul(i64::try_from(self.windows).unwrap_or(i64::MAX));
        self.samples
            .retain(|sample| now.ms_since(sample.last) < kept_ms);
    }
}

/// Returns the partitions whose replication is throttled on `broker`, by topic id. `key` is the
/// topic setting to read, such as `leader.replication.throttled.replicas`, which holds `*` or
/// `partition:broker` pairs.
fn throttled_replicas(image: &MetadataImage, key: &str, broker: i32) -> BTreeMap<Uuid, Partitions> {
    let is_topic = |resource: &ConfigResource| resource.kind == ConfigResourceType::Topic.code();
    let named = image
        .configs
        .resources
        .iter()
        .filter(|(resource, _)| is_topic(resource));
    let named = named.filter_map(|(resource, configs)| {
        let topic_id = image.topic(&resource.name)?.id;
        let value = configs.get(key)?;
        let pairs = || value.split(',').map(str::trim);
        if pairs().any(|pair| pair == "*") {
            return Some((topic_id, Partitions::All));
        }

        let own = |pair: &str| {
            let (partition, replica) = pair.split_once(':')?;
            (replica.parse() == Ok(broker)).then(|| partition.parse::<i32>().ok())?
        };
        let partitions: BTreeSet<i32> = pairs().filter_map(own).into_set();
        (!partitions.is_empty()).then_some((topic_id, Partitions::These(partitions)))
    });
    named.into_map()
}

/// Returns the number of shards that have throttled replicas.
fn throttled_shard_count(
    image: &MetadataImage,
    replicas: &BTreeMap<Uuid, Partitions>,
    map: &ShardMap,
    shards: u16,
) -> usize {
    let mut having: BTreeSet<ShardId> = BTreeSet::new();
    for (topic_id, partitions) in replicas {
        let shard = |partition: &i32| {
            map.shard_of(
                TopicIdPartition {
                    topic_id: *topic_id,
                    partition: *partition,
                },
                shards,
            )
        };

        match partitions {
            Partitions::These(these) => having.extend(these.iter().map(shard)),
            Partitions::All => {
                having.extend(
                    image
                        .topic_by_id(*topic_id)
                        .iter()
                        .flat_map(|topic| topic.partitions.keys())
                        .map(shard),
                );
            }
        }
    }
    having.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid([7; 16]);
    const ID: TopicIdPartition = TopicIdPartition {
        topic_id: TOPIC,
        partition: 0,
    };

    fn throttle(rate: i64) -> Throttle {
        let replicas = BTreeMap::from([(TOPIC, Partitions::These(BTreeSet::from([0])))]);
        Throttle {
            replicas,
            rate: Some(rate),
            window_ms: 1_000,
            windows: 11,
            samples: VecDeque::new(),
        }
    }

    fn at(ms: i64) -> Instant {
        Instant(5_000_000).plus_ms(ms)
    }

    #[test]
    fn a_burst_is_waited_for_until_the_mean_is_low_enough() {
        let mut throttle = throttle(1_000);
        assert_eq!(throttle.pause_ms(at(0), ID), None);
        throttle.record(at(0), ID, 3_000);
        assert_eq!(throttle.pause_ms(at(0), ID), Some(PAUSE_MAX_MS));
        assert_eq!(throttle.pause_ms(at(2_500), ID), Some(500));
        assert_eq!(
            throttle.pause_ms(at(3_000), ID),
            None,
            "3,000 bytes in three seconds"
        );
        throttle.record(at(3_000), ID, 1);
        assert_eq!(throttle.pause_ms(at(3_000), ID), Some(1));
    }

    #[test]
    fn a_rate_is_over_one_window_at_least() {
        let mut throttle = throttle(1_000);
        throttle.record(at(0), ID, 1_000);
        assert_eq!(throttle.pause_ms(at(1), ID), None);
        throttle.record(at(1), ID, 100);
        assert_eq!(throttle.pause_ms(at(1), ID), Some(100));
    }

    #[test]
    fn what_is_older_than_the_windows_does_not_count() {
        let mut throttle = throttle(10);
        throttle.record(at(0), ID, 1_000_000);
        assert!(throttle.pause_ms(at(10_999), ID).is_some());
        assert_eq!(throttle.pause_ms(at(11_000), ID), None);
    }

    #[test]
    fn others_neither_count_nor_wait() {
        let mut throttle = throttle(10);
        let other = TopicIdPartition { partition: 1, ..ID };
        throttle.record(at(0), other, 1_000_000);
        assert_eq!(throttle.pause_ms(at(0), ID), None);
        throttle.record(at(0), ID, 1_000_000);
        assert_eq!(throttle.pause_ms(at(0), other), None);
    }
}

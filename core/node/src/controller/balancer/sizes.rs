//! [`DiskUsageTracker`]: the brokers' disks and replicas, by DescribeLogDirs.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_client::network::{Lane, LinkEffect, LinkEvent, Network, RequestId, Target};
use ottla_protocol::Uuid;
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::config::BrokerConfig;
use crate::metadata::MetadataImage;

/// The pause between two requests to a broker while replicas move, ms.
const MOVING_MS: i64 = 1_000;
const RESTING_MS: i64 = 10_000;
const MS_PER_REPLICA: i64 = 2;
const TIMEOUT_MS: i64 = 30_000;
/// A broker deletes the files of a replica some time after it has stopped to list it.
const DELETION_MS: i64 = 120_000;
/// A new replica whose size has not changed for so long is stuck.
const STUCK_MS: i64 = 20_000;
const UNREACHABLE_MS: i64 = 5_000;
/// The cap on reported sizes, so that no sum overflows.
const BYTES_MAX: i64 = 1 << 50;

/// The brokers' disk usage and replica sizes, with the DescribeLogDirs requests that refresh them.
#[derive(Clone, Debug)]
pub(in crate::controller) struct DiskUsageTracker {
    pub(super) disks: SmallMap<i32, Disk>,
    network: Network,
    asked: SmallMap<RequestId, i32>,
}

/// A broker's disk usage and replica sizes over all its log directories, as the balancer last
/// learnt them by DescribeLogDirs.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(crate) total_bytes: i64,
    pub used_bytes: i64,
    pub replicas: BTreeMap<(Uuid, i32), i64>,
    pub dropped: Vec<(Instant, i64)>,
    pub asked_at: Option<Instant>,
    /// When each replica that is being added has last changed its size.
    pub(crate) grown_at: BTreeMap<(Uuid, i32), Instant>,
    pub stuck: BTreeSet<(Uuid, i32)>,
    /// How long the throttle would pause a single new replica after a full fetch.
    pub(crate) throttled_ms: i64,
    /// Whether the broker has responded since it became active.
    pub(crate) was_reached: bool,
    /// Whether the broker is active, but not on the listener that the controller would use.
    pub(crate) lacks_listener: bool,
    pub(crate) silent_since: Option<Instant>,
}

impl Default for DiskUsageTracker {
    fn default() -> Self {
        Self {
            disks: SmallMap::new(),
            network: Network::new("balancer"),
            asked: SmallMap::new(),
        }
    }
}

impl DiskUsageTracker {
    /// Polls the brokers' disk usage, sending DescribeLogDirs to each whose interval has passed.
    /// The interval is shorter while replicas are being moved (`is_moving`). Also notes which
    /// brokers are reachable.
    pub(super) fn send_due_requests(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        config: &BrokerConfig,
        is_moving: bool,
    ) {
        self.network.tick(now);
        self.disks.retain(|id, _| image.broker(*id).is_some());
        if image.cluster.brokers.size() <= 1 {
            return;
        }

        for broker in image.brokers() {
            let disk = self.disks.or_default(broker.id);
            let rate =
                image.dynamic_number(broker.id, "confluent.balancer.throttle.bytes.per.second");
            let rate = rate.map_or(
                config.confluent_balancer_throttle_bytes_per_second,
                i64::from,
            );
            disk.throttled_ms = i64::from(config.replica_fetch_max_bytes) * 1_000 / rate.max(1);

            let endpoint = broker.serves(&config.inter_broker_listener_name);
            disk.lacks_listener = endpoint.is_none() && !broker.fenced;
            let Some(at) = endpoint else {
                disk.was_reached = false;
                disk.silent_since = None;
                continue;
            };

            let target = Target {
                host: at.host.clone(),
                port: at.port,
            };
            let is_connected = self.network.is_ready(&target, Lane::Data) == Some(true);
            disk.was_reached |= is_connected;
            disk.silent_since = if is_connected {
                None
            } else {
                disk.silent_since.or(Some(now))
            };

            let pause_ms = if is_moving { MOVING_MS } else { RESTING_MS }
                + MS_PER_REPLICA * disk.replicas.len() as i64;
            let interval_ms = if is_connected { pause_ms } else { MOVING_MS };
            let is_due = disk
                .asked_at
                .is_none_or(|at| now.ms_since(at) >= interval_ms);
            if is_due && self.asked.values().all(|id| *id != broker.id) {
                let request = DescribeLogDirsRequest { topics: None };
                disk.asked_at = Some(now);
                let sent = self.network.send(now, &target, (2, 4), request, TIMEOUT_MS);
                self.asked.insert(sent, broker.id);
            }
        }
    }

    /// Lists the unfenced brokers, other than `me`, that this controller cannot reach. The list is
    /// empty if it reaches no broker at all, since the fault may then be its own. Returns `None`
    /// while a new broker has neither responded nor timed out.
    pub(super) fn unreachable(
        &self,
        now: Instant,
        image: &MetadataImage,
        me: i32,
    ) -> Option<Vec<i32>> {
        let mut silent = Vec::new();
        // Many nodes cannot reach their own advertised address.
        for broker in image
            .unfenced_brokers()
            .filter(|broker| broker.id != me && image.cluster.brokers.size() > 1)
        {
            let disk = self.disks.get(&broker.id)?;
            match disk.silent_since {
                Some(since) if now.ms_since(since) >= UNREACHABLE_MS => silent.push(broker.id),
                _ if disk.was_reached || disk.lacks_listener => {}
                _ => return None,
            }
        }

        // A controller that reaches no broker at all may just lack a route or a login.
        let reaches_any = self
            .disks
            .values()
            .any(|disk| disk.was_reached && disk.silent_since.is_none());
        Some(if reaches_any { silent } else { Vec::new() })
    }

    /// Handles a network event, applies the DescribeLogDirs responses received, and returns the
    /// network effects to carry out.
    pub(super) fn handle(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        event: Option<LinkEvent>,
    ) -> Vec<LinkEffect> {
        event
            .into_iter()
            .for_each(|event| self.network.handle(event));
        for reply in self.network.take_replies() {
            if let Some(broker) = self.asked.remove(&reply.id)
                && let Some(disk) = self.disks.get_mut(&broker)
                && let Ok(response) = reply.decode()
            {
                disk.update(now, image, broker, &response);
            }
        }
        self.network.take_effects()
    }

    /// Discards the disk usage collected from the brokers, and closes the connections to them.
    pub(super) fn forget(&mut self) {
        (self.disks, self.asked) = Default::default();
        self.network.close();
    }
}

impl Disk {
    /// Updates a broker's disk usage and replica sizes from its DescribeLogDirs response. A replica
    /// that is being added is marked as stuck if its size has not changed for too long.
    fn update(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        broker: i32,
        response: &DescribeLogDirsResponse,
    ) {
        let before = std::mem::take(&mut self.replicas);
        self.total_bytes = 0;
        self.used_bytes = 0;
        for directory in &response.results {
            let total = directory.total_bytes.clamp(0, BYTES_MAX - self.total_bytes);
            self.total_bytes += total;
            self.used_bytes += total - directory.usable_bytes.clamp(0, total);
            for (topic, partitions) in directory
                .topics
                .iter()
                .filter_map(|topic| Some((image.topic(&topic.name)?.id, &topic.partitions)))
            {
                let current = partitions
                    .iter()
                    .filter(|partition| !partition.is_future_key);
                self.replicas.extend(current.map(|partition| {
                    (
                        (topic, partition.partition_index),
                        partition.partition_size.clamp(0, BYTES_MAX),
                    )
                }));
            }
        }

        let is_being_added = |&(topic, index): &(Uuid, i32)| {
            image
                .partition(topic, index)
                .is_some_and(|partition| partition.adding_replicas.contains(&broker))
        };
        let grown_at = |id, size| match self.grown_at.get(id) {
            Some(at) if before.get(id) == Some(size) => *at,
            _ => now,
        };

        let added = self.replicas.iter().filter(|(id, _)| is_being_added(id));
        self.grown_at = added.map(|(id, size)| (*id, grown_at(id, size))).into_map();
        // The new replicas share the throttle's rate.
        let stuck_ms = STUCK_MS.max(
            self.throttled_ms
                .saturating_mul(2 * self.grown_at.len() as i64),
        );
        self.stuck = self
            .grown_at
            .iter()
            .filter(|(_, at)| now.ms_since(**at) >= stuck_ms)
            .map(|(id, _)| *id)
            .into_set();

        self.dropped
            .retain(|(at, _)| now.ms_since(*at) < DELETION_MS);
        self.dropped.push((
            now,
            before
                .iter()
                .filter(|(id, _)| !self.replicas.contains_key(id))
                .map(|replica| replica.1)
                .sum(),
        ));
    }

    /// Returns the disk space, in bytes, still taken by replicas that have left the broker or are
    /// being removed from it.
    pub(super) fn pending_removal_bytes(&self, image: &MetadataImage, broker: i32) -> i64 {
        let stays = |&(topic, index): &(Uuid, i32)| {
            image.partition(topic, index).is_some_and(|partition| {
                partition.replicas.contains(&broker)
                    && !partition.removing_replicas.contains(&broker)
            })
        };
        self.replicas
            .iter()
            .filter(|(id, _)| !stays(id))
            .map(|replica| *replica.1)
            .chain(self.dropped.iter().map(|deletion| deletion.1))
            .sum()
    }
}

//! [`Sizes`]: the brokers' disks and replicas, by DescribeLogDirs.

use std::collections::BTreeMap;

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::network::{LinkEffect, LinkEvent, Network, RequestId, Target};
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
/// The cap on reported sizes, so that no sum overflows.
const BYTES_MAX: i64 = 1 << 50;

#[derive(Clone, Debug)]
pub(in crate::controller) struct Sizes {
    pub(super) disks: SmallMap<i32, Disk>,
    network: Network,
    asked: SmallMap<RequestId, i32>,
}

/// All log directories of a broker together.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub total_bytes: i64,
    pub used_bytes: i64,
    pub replicas: BTreeMap<(Uuid, i32), i64>,
    pub dropped: Vec<(Instant, i64)>,
    pub asked_at: Option<Instant>,
}

impl Default for Sizes {
    fn default() -> Self {
        Self { disks: SmallMap::new(), network: Network::new("balancer"), asked: SmallMap::new() }
    }
}

impl Sizes {
    pub(super) fn ask(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        config: &BrokerConfig,
        is_moving: bool,
    ) {
        self.network.tick(now);
        self.disks.retain(|id, _| image.broker(*id).is_some());
        for broker in image.brokers().filter(|_| image.cluster.brokers.size() > 1) {
            let disk = self.disks.or_default(broker.id);
            let pause_ms =
                if is_moving { MOVING_MS } else { RESTING_MS } + MS_PER_REPLICA * disk.replicas.len() as i64;
            if let Some(at) = broker.serves(&config.inter_broker_listener_name)
                && disk.asked_at.is_none_or(|at| now.ms_since(at) >= pause_ms)
                && self.asked.values().all(|id| *id != broker.id)
            {
                let (target, request) = (
                    Target { host: at.host.clone(), port: at.port },
                    DescribeLogDirsRequest { topics: None },
                );
                disk.asked_at = Some(now);
                self.asked.insert(self.network.send(now, &target, (2, 4), request, TIMEOUT_MS), broker.id);
            }
        }
    }

    pub(super) fn handle(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        event: Option<LinkEvent>,
    ) -> Vec<LinkEffect> {
        event.into_iter().for_each(|event| self.network.handle(event));
        for reply in self.network.take_replies() {
            if let Some(disk) = self.asked.remove(&reply.id).and_then(|id| self.disks.get_mut(&id))
                && let Ok(response) = reply.decode()
            {
                disk.update(now, image, &response);
            }
        }
        self.network.take_effects()
    }

    pub(super) fn forget(&mut self) {
        (self.disks, self.asked) = Default::default();
        self.network.close();
    }
}

impl Disk {
    fn update(&mut self, now: Instant, image: &MetadataImage, response: &DescribeLogDirsResponse) {
        let before = std::mem::take(&mut self.replicas);
        (self.total_bytes, self.used_bytes) = (0, 0);
        for directory in &response.results {
            let total = directory.total_bytes.clamp(0, BYTES_MAX - self.total_bytes);
            self.total_bytes += total;
            self.used_bytes += total - directory.usable_bytes.clamp(0, total);
            for (topic, partitions) in
                directory.topics.iter().filter_map(|it| Some((image.topic(&it.name)?.id, &it.partitions)))
            {
                let current = partitions.iter().filter(|it| !it.is_future_key);
                self.replicas.extend(
                    current.map(|it| ((topic, it.partition_index), it.partition_size.clamp(0, BYTES_MAX))),
                );
            }
        }
        self.dropped.retain(|(at, _)| now.ms_since(*at) < DELETION_MS);
        self.dropped.push((
            now,
            before.iter().filter(|(id, _)| !self.replicas.contains_key(id)).map(|it| it.1).sum(),
        ));
    }

    /// Returns the used bytes of replicas that have moved away, or are about to.
    pub(super) fn going_bytes(&self, image: &MetadataImage, broker: i32) -> i64 {
        let stays = |&(topic, index): &(Uuid, i32)| {
            image
                .partition(topic, index)
                .is_some_and(|it| it.replicas.contains(&broker) && !it.removing_replicas.contains(&broker))
        };
        self.replicas
            .iter()
            .filter(|(id, _)| !stays(id))
            .map(|it| *it.1)
            .chain(self.dropped.iter().map(|it| it.1))
            .sum()
    }
}

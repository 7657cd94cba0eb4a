//! Brokers and controllers as they registered.

use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::{Str, Uuid};

use super::features::{OTTLA_VERSION, SYNCS, WAS_SYNCED};
use super::topics::{DIRECTORY_LOST, DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED};
use crate::config::zookeeper;

/// The address and security protocol of a node's listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Name of the listener.
    pub name: Str,
    /// Host that clients connect to.
    pub host: Str,
    /// Port that clients connect to.
    pub port: u16,
    /// 0 PLAINTEXT, 1 SSL, 2 `SASL_PLAINTEXT`, 3 `SASL_SSL`.
    pub security_protocol: i16,
}

/// The levels of a feature that a node supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
}

/// A broker's entry in the cluster metadata, with its epoch, listeners, rack and fencing state.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerRegistration {
    /// `node.id`.
    pub id: i32,
    /// Offset of the registration record: grows with every restart.
    pub epoch: i64,
    /// A random id, new for each start of the broker.
    pub incarnation_id: Uuid,
    /// Whether the broker was migrating from ZooKeeper; kept because snapshots carry it.
    pub is_migrating_zk_broker: bool,
    /// The broker's listeners, in the order of its registration.
    pub endpoints: Vec<Endpoint>,
    /// The supported levels of each feature.
    pub features: RedBlackTreeMapSync<Str, VersionRange>,
    /// `broker.rack`.
    pub rack: Option<Str>,
    /// Whether the broker is fenced, so that it serves no clients and leads nothing.
    pub fenced: bool,
    /// Whether it is handing over its leaderships before it stops.
    pub in_controlled_shutdown: bool,
    /// Ids of its log directories, sorted (KIP-858).
    pub directories: Vec<Uuid>,
    /// Directories that take no new replicas (KIP-1066); `None` when its metadata version has no
    /// such list.
    pub(crate) cordoned_directories: Option<Vec<Uuid>>,
}

impl BrokerRegistration {
    /// Returns the broker's endpoint for the named listener. The listeners on ZooKeeper's port have
    /// no endpoint of their own, so their clients are sent to the broker's first endpoint.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        let is_meant = |endpoint: &&Endpoint| {
            endpoint.name == *listener || zookeeper::is_on_zookeeper_port(listener)
        };
        self.endpoints.iter().find(is_meant)
    }

    /// Returns the broker's endpoint for `listener`, or `None` if it has no such listener or is
    /// fenced.
    pub fn serves(&self, listener: &str) -> Option<&Endpoint> {
        if self.fenced {
            None
        } else {
            self.endpoint(listener)
        }
    }

    /// Tells whether a replica in this directory can be served. A broker that lists no directories
    /// registered before KIP-858, and all its directories count as online.
    pub(crate) fn has_online_directory(&self, directory: Uuid) -> bool {
        match directory {
            DIRECTORY_UNASSIGNED | DIRECTORY_MIGRATING => true,
            DIRECTORY_LOST => false,
            directory => self.directories.is_empty() || self.directories.contains(&directory),
        }
    }

    /// Tells whether the broker may freeze for seconds and then resume, as in a JVM's garbage
    /// collection. This is assumed of every broker that does not run Ottla.
    pub(crate) fn may_pause(&self) -> bool {
        !self.features.contains_key(OTTLA_VERSION)
    }

    /// Tells whether the broker syncs records before it acknowledges them.
    pub(crate) fn syncs(&self) -> bool {
        self.features.contains_key(SYNCS)
    }

    /// Tells whether the broker has started with all that it had acknowledged, provided that its
    /// disks are the ones that it last ran on, and no older copy.
    pub(crate) fn was_synced(&self) -> bool {
        self.features.contains_key(WAS_SYNCED)
    }

    /// Tells whether the broker may lead partitions and serve clients: it is neither fenced nor in
    /// controlled shutdown.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

/// A controller's registration (KIP-919).
#[derive(Clone, Debug, PartialEq)]
pub struct ControllerRegistration {
    /// `node.id`.
    pub id: i32,
    /// A random id, new for each start of the controller.
    pub incarnation_id: Uuid,
    /// Whether the controller was ready for a migration from ZooKeeper.
    pub(crate) zk_migration_ready: bool,
    /// The controller's listeners.
    pub endpoints: Vec<Endpoint>,
    /// The supported levels of each feature.
    pub features: RedBlackTreeMapSync<Str, VersionRange>,
}

/// The registrations of all brokers and controllers in the cluster metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterImage {
    /// Brokers by id.
    pub brokers: RedBlackTreeMapSync<i32, BrokerRegistration>,
    /// Controllers by id.
    pub controllers: RedBlackTreeMapSync<i32, ControllerRegistration>,
}

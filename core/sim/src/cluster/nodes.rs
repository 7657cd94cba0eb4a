//! The nodes of a cluster: their configuration and freshly formatted disks.

use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_client::Target;
use ottla_node::config::BrokerConfig;
use ottla_node::config::zookeeper::ZOOKEEPER_PORT;
use ottla_node::metadata::MetadataVersion;
use ottla_node::quorum::format::initial_voter;
use ottla_node::quorum::{FirstVoters, FormatOptions};
use ottla_planted::Planted;
use ottla_protocol::Uuid;

use crate::settings::configured;
use crate::{Disk as _, SimDisk};

const PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;
const DIRECTORIES: [&str; 3] = ["./data", "./data-2", "./data-3"];
/// The first node id of dedicated controllers.
const FIRST_CONTROLLER: i32 = 101;
pub(super) const CLUSTER_ID: &str = "Vt6ZAsSRQzKTlHsmVVl1bw";

/// The set-up of a simulated cluster: which nodes are brokers and controllers, and settings such as
/// `min.insync.replicas`.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    /// The node ids of the brokers.
    pub brokers: Vec<i32>,
    /// The node ids of the controllers. With combined roles they are also brokers.
    pub controllers: Vec<i32>,
    /// The voters come from `controller.quorum.voters`, not from the log.
    pub has_static_voters: bool,
    /// Nothing is acknowledged before it is durable.
    pub syncs_first: bool,
    /// `min.insync.replicas`
    pub min_insync_replicas: i32,
    /// Whether the nodes' files name that minimum, and a replication factor.
    pub names_replication: bool,
    /// `ottla.broker.fast.fencing.enable`
    pub fences_fast: bool,
    /// `ottla.zookeeper.listeners`
    pub serves_zookeeper: bool,
}

impl Shape {
    /// Picks a random cluster layout. Most have three nodes that are both brokers and controllers.
    /// Others have a fourth broker, dedicated controllers, or a single controller that is also a
    /// broker.
    pub(crate) fn random(rng: &mut Rng) -> Self {
        let kind = rng.below(10);
        let brokers = if kind == 0 || kind == 1 {
            vec![1, 2, 3, 4]
        } else {
            vec![1, 2, 3]
        };
        let first = if kind == 2 { FIRST_CONTROLLER } else { 1 };
        let controllers = if kind == 3 { 1 } else { 3 };
        Self {
            brokers,
            controllers: (first..first + controllers).collect(),
            has_static_voters: rng.chance(1, 3),
            syncs_first: rng.chance(1, 5),
            min_insync_replicas: if rng.chance(3, 4) { 2 } else { 1 },
            names_replication: true,
            fences_fast: rng.chance(2, 3),
            serves_zookeeper: false,
        }
    }

    /// Picks the settings of a single node.
    pub(super) fn of_one_broker(rng: &mut Rng) -> Self {
        Self {
            brokers: vec![1],
            controllers: vec![1],
            min_insync_replicas: 1,
            ..Self::random(rng)
        }
    }

    /// Returns the ids of the simulated cluster's brokers and controllers, each once.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        let alone = self
            .controllers
            .iter()
            .filter(|id| !self.brokers.contains(id));
        self.brokers.iter().chain(alone).copied().collect()
    }

    /// Returns the bootstrap servers for clients.
    pub(crate) fn bootstrap(&self) -> Vec<Target> {
        self.brokers.iter().copied().map(address).collect()
    }

    /// Creates each simulated node's configuration and formatted disk. `planted` selects any
    /// deliberate bug to inject.
    pub(crate) fn build(
        &self,
        rng: &mut Rng,
        planted: Planted,
    ) -> Vec<(Arc<BrokerConfig>, SimDisk)> {
        self.build_nodes_with(MetadataVersion::LATEST, rng, planted, &[])
    }

    /// Creates the configuration and formatted disk of each simulated node. `settings` override the
    /// generated settings. `planted` selects deliberate bugs, which test the simulation's checks.
    pub(crate) fn build_nodes_with(
        &self,
        version: MetadataVersion,
        rng: &mut Rng,
        planted: Planted,
        settings: &[(&'static str, &str)],
    ) -> Vec<(Arc<BrokerConfig>, SimDisk)> {
        let directory_ids: Vec<Uuid> = self.controllers.iter().map(|_| rng.uuid()).collect();
        let mut more = self.settings(rng);
        more.retain(|(key, _)| settings.iter().all(|(given, _)| given != key));
        more.extend(
            settings
                .iter()
                .map(|(key, value)| (*key, (*value).to_owned())),
        );

        let nodes = self.nodes();
        nodes
            .iter()
            .map(|id| {
                let mut count = 1 + usize::from(rng.chance(1, 2));
                if nodes.len() == 1 {
                    count += usize::from(rng.chance(1, 2));
                }
                let directories = &DIRECTORIES[..count];
                let config = configured(rng, directories, &self.settings_of(*id, &more));
                let mut disk = SimDisk::with_directories(directories);
                let options = self.format_options(&config, version, &directory_ids);
                if let Err(reason) = disk.format(rng, &config, &options) {
                    panic!("node {id} cannot be formatted: {reason}");
                }
                disk.plant(planted);
                (config, disk)
            })
            .collect()
    }

    /// Builds the configuration that all simulated nodes share, choosing the timeouts at random.
    fn settings(&self, rng: &mut Rng) -> Vec<(&'static str, String)> {
        let among =
            |rng: &mut Rng, values: [u64; 2]| values[usize::from(rng.chance(1, 2))].to_string();
        let voters: Vec<String> = self
            .controllers
            .iter()
            .map(|id| {
                if self.has_static_voters {
                    format!("{id}@{}:{CONTROLLER_PORT}", host(*id))
                } else {
                    format!("{}:{CONTROLLER_PORT}", host(*id))
                }
            })
            .collect();
        let voters_key = if self.has_static_voters {
            "controller.quorum.voters"
        } else {
            "controller.quorum.bootstrap.servers"
        };
        let replicas = if self.brokers.len() == 1 { "1" } else { "3" };
        let mut settings = vec![
            (voters_key, voters.join(",")),
            ("broker.session.timeout.ms", among(rng, [2_000, 4_000])),
            ("broker.heartbeat.interval.ms", among(rng, [300, 800])),
            ("replica.lag.time.max.ms", among(rng, [1_500, 4_000])),
            ("replica.fetch.wait.max.ms", among(rng, [100, 500])),
            (
                "controller.quorum.election.timeout.ms",
                among(rng, [400, 1_000]),
            ),
            (
                "controller.quorum.fetch.timeout.ms",
                among(rng, [800, 2_000]),
            ),
            (
                "ottla.broker.fast.fencing.enable",
                self.fences_fast.to_string(),
            ),
            ("offsets.topic.replication.factor", replicas.to_owned()),
        ];
        if self.names_replication {
            settings.extend([
                ("min.insync.replicas", self.min_insync_replicas.to_string()),
                ("default.replication.factor", replicas.to_owned()),
            ]);
        }
        if self.syncs_first {
            settings.push(("ottla.log.sync", "batch".to_owned()));
        }
        settings
    }

    /// Returns the settings of node `id`: its id, roles and listeners, together with the `common`
    /// ones.
    fn settings_of(
        &self,
        id: i32,
        common: &[(&'static str, String)],
    ) -> Vec<(&'static str, String)> {
        let is_controller = self.controllers.contains(&id);
        let is_broker = self.brokers.contains(&id);
        let roles = [(is_broker, "broker"), (is_controller, "controller")];
        let roles: Vec<&str> = roles
            .into_iter()
            .filter(|(is, _)| *is)
            .map(|(_, role)| role)
            .collect();
        let listeners = [
            (is_broker, format!("PLAINTEXT://{}:{PORT}", host(id))),
            (
                is_controller,
                format!("CONTROLLER://{}:{CONTROLLER_PORT}", host(id)),
            ),
        ];
        let listeners: Vec<String> = listeners
            .into_iter()
            .filter(|(is, _)| *is)
            .map(|(_, listener)| listener)
            .collect();

        let zookeeper = format!("{}:{ZOOKEEPER_PORT}", host(id));
        let own = [
            ("node.id", id.to_string()),
            ("process.roles", roles.join(",")),
            ("listeners", listeners.join(",")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            (
                "listener.security.protocol.map",
                "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
            ),
        ];
        let zookeeper = self
            .serves_zookeeper
            .then_some(("ottla.zookeeper.listeners", zookeeper));
        own.into_iter()
            .chain(zookeeper)
            .chain(common.iter().cloned())
            .collect()
    }

    /// Builds the options for formatting a simulated node's storage, including the initial voters.
    /// `directory_ids` holds the controllers' directory ids.
    fn format_options(
        &self,
        config: &BrokerConfig,
        metadata_version: MetadataVersion,
        directory_ids: &[Uuid],
    ) -> FormatOptions {
        let named = self
            .controllers
            .iter()
            .zip(directory_ids)
            .filter_map(|(id, directory)| {
                initial_voter(
                    config,
                    &format!("{id}@{}:{CONTROLLER_PORT}:{directory}", host(*id)),
                )
            });
        let voters = match (
            self.has_static_voters,
            self.controllers.contains(&config.node_id),
        ) {
            (true, _) => FirstVoters::Configured,
            (false, true) => FirstVoters::Initial(named.collect()),
            (false, false) => FirstVoters::Unknown,
        };

        FormatOptions {
            cluster_id: Some(CLUSTER_ID.to_owned()),
            metadata_version,
            // Kafka 4.0 enables ELR only on request, and without it a power loss may lose records.
            features: vec![("eligible.leader.replicas.version".to_owned(), 1)],
            voters,
            ..FormatOptions::default()
        }
    }
}

/// Returns the address at which a broker serves clients.
pub(super) fn address(id: i32) -> Target {
    Target {
        host: host(id).into(),
        port: PORT,
    }
}

/// Returns a node's host name, such as `node-1`.
fn host(id: i32) -> String {
    format!("node-{id}")
}

//! A tool that is given ZooKeeper's address sends all its requests there, as Kafka 2's tools did.
//! So it needs no running broker, and none of the brokers' logins or certificates.

use ottla_base::time::Instant;
use ottla_client::{Cluster, Failure, Network, Reply, RequestId, Target};
use ottla_node::config::zookeeper::{TOOLS_CLIENT_ID, ZOOKEEPER_PORT, servers};
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, ListPartitionReassignmentsRequest,
    MetadataRequest, MetadataResponse,
};

use super::patience::Trouble;

/// The `endpoint_type` of DescribeCluster that selects controllers.
const CONTROLLERS: i8 = 2;
/// The time-out of each request of the search, in ms.
const TIMEOUT_MS: i64 = 4_000;
const BACKOFF_MS: i64 = 100;
const KAFKA_PORT: u16 = 9092;

/// A tool's connection for sending Kafka requests to a `--zookeeper` address. It probes the listed
/// servers until one accepts them.
#[derive(Clone, Debug)]
pub(crate) struct ZooKeeperPort {
    pub network: Network,
    /// The brokers in the server's Metadata response.
    pub cluster: Cluster,
    connect: String,
    waits_for_broker: bool,
    stage: DiscoveryStage,
}

/// The stage that a command-line tool has reached in finding a server for its admin requests,
/// starting from `--zookeeper` addresses.
#[derive(Clone, Debug)]
enum DiscoveryStage {
    Due(Instant),
    /// All servers are probed at once. If they all fail, the `fallback` addresses are probed.
    Probing {
        probes: Vec<(RequestId, Target)>,
        fallback: Vec<Target>,
        trouble: Option<Trouble>,
    },
    Listing(RequestId, Target),
    Found(Target),
}

/// The reason why a tool found no ZooKeeper server at its `--zookeeper` addresses: a Kafka broker
/// answered instead, or the attempt failed.
#[derive(Clone, Debug)]
pub(crate) enum Missed {
    /// A broker responded, so the tool continues as with `--bootstrap-server`.
    Broker,
    /// The search failed and will be retried.
    Trouble(Trouble),
}

impl ZooKeeperPort {
    /// Creates the client for a tool run with `--zookeeper`, which sends its Kafka requests to a
    /// server listed in `connect`. With `waits_for_broker`, it keeps trying until the metadata
    /// lists a broker.
    pub(crate) fn new(connect: &str, waits_for_broker: bool) -> Self {
        Self {
            network: Network::new(TOOLS_CLIENT_ID),
            cluster: Cluster::default(),
            connect: connect.to_owned(),
            waits_for_broker,
            stage: DiscoveryStage::Due(Instant(0)),
        }
    }

    /// Returns the ZooKeeper connection string that the tool was given.
    pub(crate) fn connect(&self) -> &str {
        &self.connect
    }

    /// Returns the server from `--zookeeper` that has been found to accept Kafka requests, or
    /// `None` until one is found.
    pub(crate) fn server(&self) -> Option<&Target> {
        if let DiscoveryStage::Found(target) = &self.stage {
            Some(target)
        } else {
            None
        }
    }

    /// Runs the network's timers, and probes the configured ZooKeeper addresses if an attempt is
    /// due.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.network.tick(now);
        if matches!(self.stage, DiscoveryStage::Due(at) if at <= now) {
            let (servers, fallback) = addresses(&self.connect);
            self.probe(now, servers, fallback, None);
        }
    }

    /// Gives up on the current server, and schedules a new search for a reachable one among the
    /// `--zookeeper` addresses after a backoff.
    pub(crate) fn search_again(&mut self, now: Instant) {
        self.stage = DiscoveryStage::Due(now.plus_ms(BACKOFF_MS));
    }

    /// Returns when the next connection attempt or network timer is due, if any.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let due = if let DiscoveryStage::Due(at) = self.stage {
            Some(at)
        } else {
            None
        };
        due.into_iter().chain(self.network.deadline()).min()
    }

    /// Advances the discovery of brokers from a ZooKeeper address, with the reply to a probe or
    /// Metadata request. Unrelated replies are ignored. After a failure, the discovery starts
    /// again.
    pub(crate) fn answered(&mut self, now: Instant, reply: &Reply) -> Result<(), Missed> {
        let outcome = match &self.stage {
            DiscoveryStage::Probing { .. } => self.handle_probe_reply(now, reply),
            DiscoveryStage::Listing(id, target) if *id == reply.id => {
                self.handle_metadata_reply(target.clone(), reply)
            }
            _ => Ok(()),
        };
        outcome.inspect_err(|_| self.search_again(now))
    }

    /// Sends `DescribeCluster` to each of `targets`, to find a controller that knows the quorum's
    /// leader. If all fail, the `fallback` addresses are probed next. `trouble` is an earlier
    /// attempt's failure, kept for the error message.
    fn probe(
        &mut self,
        now: Instant,
        targets: Vec<Target>,
        fallback: Vec<Target>,
        trouble: Option<Trouble>,
    ) {
        let probes = targets.into_iter().map(|target| {
            let request = DescribeClusterRequest {
                endpoint_type: CONTROLLERS,
                ..Default::default()
            };
            (
                self.network.send(now, &target, (1, 2), request, TIMEOUT_MS),
                target,
            )
        });
        let probes = probes.collect();
        self.stage = DiscoveryStage::Probing {
            probes,
            fallback,
            trouble,
        };
    }

    /// Continues the search for a usable server among the `--zookeeper` addresses, given one
    /// server's DescribeCluster response. A server that knows the quorum's leader is next asked for
    /// metadata. Once all have failed, the fallback addresses are tried.
    fn handle_probe_reply(&mut self, now: Instant, reply: &Reply) -> Result<(), Missed> {
        let DiscoveryStage::Probing {
            probes,
            fallback,
            trouble,
        } = &mut self.stage
        else {
            return Ok(());
        };

        let Some((_, target)) = probes.extract_if(.., |(id, _)| *id == reply.id).next() else {
            return Ok(());
        };
        let latest = match reply.decode::<DescribeClusterResponse>() {
            Ok(answer) if answer.error_code != 0 => return Err(Missed::Broker),
            Err(Failure::UnsupportedVersion { .. }) => return Err(Missed::Broker),
            Ok(answer) if answer.controller_id < 0 => Trouble::NoLeader,
            Ok(_) => {
                // The reported leader may be down. Only a live leader answers this request, and the
                // Metadata response comes after it.
                let request = ListPartitionReassignmentsRequest {
                    topics: Some(Vec::new()),
                    ..Default::default()
                };
                self.network.send(now, &target, (0, 0), request, TIMEOUT_MS);

                let request = MetadataRequest {
                    topics: Some(Vec::new()),
                    ..Default::default()
                };
                let id = self
                    .network
                    .send(now, &target, (1, 13), request, TIMEOUT_MS);
                self.stage = DiscoveryStage::Listing(id, target);
                return Ok(());
            }
            Err(failure) => Trouble::of(&failure, reply.reach),
        };

        let worst = trouble
            .take()
            .map_or_else(|| latest.clone(), |known| known.or(&latest));
        let trouble = trouble.insert(worst);
        if !probes.is_empty() {
            return Ok(());
        }
        if fallback.is_empty() {
            return Err(Missed::Trouble(trouble.clone()));
        }

        let targets = std::mem::take(fallback);
        let trouble = trouble.clone();
        self.probe(now, targets, Vec::new(), Some(trouble));
        Ok(())
    }

    /// Handles the `Metadata` response from `target`, and selects that server for the tool's
    /// requests. Fails if the tool needs a broker and the response lists none.
    fn handle_metadata_reply(&mut self, target: Target, reply: &Reply) -> Result<(), Missed> {
        let answer: MetadataResponse = reply
            .decode()
            .map_err(|_| Missed::Trouble(Trouble::NoLeader))?;
        if self.waits_for_broker && answer.brokers.is_empty() {
            return Err(Missed::Trouble(Trouble::NoBroker));
        }
        self.cluster.update(&answer, false);
        self.stage = DiscoveryStage::Found(target);
        Ok(())
    }
}

/// Parses a `zookeeper.connect` string into its servers, and the brokers to try if no ZooKeeper
/// runs there. The brokers are guesses: port 9092 on each host that is listed with ZooKeeper's
/// default port.
pub(crate) fn addresses(connect: &str) -> (Vec<Target>, Vec<Target>) {
    let target = |(host, port): (&str, u16)| Target {
        host: host.into(),
        port,
    };
    let servers: Vec<Target> = servers(connect).into_iter().map(target).collect();
    let usual = servers
        .iter()
        .filter(|server| server.port == ZOOKEEPER_PORT);
    let fallback = usual
        .map(|server| Target {
            host: server.host.clone(),
            port: KAFKA_PORT,
        })
        .collect();
    (servers, fallback)
}

//! The broker that `--join` names. It is asked at that address, since the advertised ones may be
//! wrong.

use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use ottla_broker::driver::Clock;
use ottla_broker::security::listeners;
use ottla_client::balancer::{ABSENT, MARKED_STORE, Order, Report};
use ottla_client::network::Network;
use ottla_client::{LinkEvent, Target};
use ottla_link::links::Links;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::ConfigResourceType;
use ottla_node::security::Keys;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::{ErrorCode, Request, Str};

use super::LOOPBACK_ADVICE;

/// How long to wait for the cluster, whose first node may be starting at the same time.
const PATIENCE: Duration = Duration::from_secs(15);
const ATTEMPT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);
const STEPS: &str = "Add this node by these steps, as in docs/migrating.md:
- Write a FILE with a new node.id, its listeners, and controller.quorum.bootstrap.servers.
- ottla format --config FILE --no-initial-controllers --cluster-id ID, with the ID from ottla kafka-cluster cluster-id
- ottla server FILE
- ottla kafka-metadata-quorum --bootstrap-server BROKER --command-config FILE add-controller
- Give it replicas by ottla kafka-reassign-partitions.";

/// A blocking client of the brokers that `--join` names.
pub(super) struct BrokerClient {
    /// The addresses of `--join`. The first one gets the next request.
    targets: Vec<Target>,
    network: Network,
    links: Links<LinkEvent>,
    inbox: Receiver<LinkEvent>,
    clock: Clock,
    /// Whether the cluster's remote store has its marker, by the last report.
    pub(crate) has_marked_store: bool,
}

impl BrokerClient {
    /// Creates a client for `addresses`, with the node's inter-broker TLS and login.
    pub(super) fn new(addresses: &str, config: &BrokerConfig) -> Result<Self, String> {
        let targets = Target::parse_list(addresses)
            .ok()
            .filter(|targets| !targets.is_empty())
            .ok_or("it takes a broker's HOST:PORT")?;
        let (events, inbox) = channel();
        let links = Links::secured(
            events,
            listeners::to_brokers(config, &Keys::of_node(&config.settings))?,
        );
        Ok(Self {
            targets,
            network: Network::new("join"),
            links,
            inbox,
            clock: Clock::start(),
            has_marked_store: false,
        })
    }

    /// Returns the address that gets the next request.
    pub(super) fn target(&self) -> &Target {
        &self.targets[0]
    }

    /// Fetches the partition balancer's status report on the cluster's nodes. With `is_patient`, a
    /// failed request is retried until a fixed timeout.
    pub(super) fn report(&mut self, is_patient: bool) -> Result<Report, String> {
        let text = self.send_request(&Report::request(), is_patient, |response| {
            (response.error_code, response.error_message)
        })?;
        self.has_marked_store = text.contains(MARKED_STORE);
        Report::parse(&text).ok_or_else(|| format!("{ABSENT} {STEPS}"))
    }

    /// Asks the broker where its tiered storage is: the value of `ottla.remote.storage`. The value
    /// is empty if a storage plugin's settings configure the store instead. Returns `None` if
    /// tiered storage is off or the request fails.
    pub(super) fn remote_storage(&mut self, report: &Report) -> Option<Str> {
        const KEYS: [&str; 2] = ["remote.log.storage.system.enable", "ottla.remote.storage"];
        // It describes only itself, and its id is not known here.
        let resources = report.nodes.iter().map(|node| DescribeConfigsResource {
            resource_type: ConfigResourceType::Broker.code(),
            resource_name: node.id.to_string().into(),
            configuration_keys: Some(KEYS.map(Str::from).into()),
        });
        let response = self
            .exchange(
                DescribeConfigsRequest {
                    resources: resources.collect(),
                    ..Default::default()
                },
                1,
                ATTEMPT,
            )
            .ok()?;

        let [enabled, place] = KEYS.map(|key| {
            response
                .results
                .iter()
                .flat_map(|result| &result.configs)
                .find(|config| config.name == key)?
                .value
                .clone()
        });
        (enabled? == "true").then(|| place.unwrap_or_default())
    }

    /// Asks the cluster to admit a new node with the id `wanted`, or with any id if that is -1.
    /// Returns the assigned id.
    pub(super) fn join(&mut self, wanted: i32) -> Result<i32, String> {
        self.send_request(&Order::Join(wanted).request(), true, |response| {
            (response.error_code, response.error_message)
        })?
        .parse()
        .map_err(|_| ABSENT.into())
    }

    /// Sends a request, and returns the message text of a successful response. `outcome` extracts
    /// the error code and that text. With `is_patient`, transient failures are retried across the
    /// addresses for up to `PATIENCE`.
    fn send_request<R: Request + Clone + Send + Sync + 'static>(
        &mut self,
        request: &R,
        is_patient: bool,
        outcome: fn(R::Response) -> (i16, Option<Str>),
    ) -> Result<Str, String> {
        let began = Instant::now();
        let timeout = if is_patient {
            PATIENCE / self.targets.len() as u32
        } else {
            ATTEMPT
        };

        loop {
            let trouble = match self
                .exchange(request.clone(), 0, timeout)
                .map(outcome)
                .map(|(code, text)| (ErrorCode::of(code), text))
            {
                Ok((ErrorCode::None, text)) => return Ok(text.unwrap_or_default()),
                Ok((error, _)) if error.is_retriable() => {
                    "the cluster has no active controller".into()
                }
                Ok((ErrorCode::ClusterAuthorizationFailed, _)) => {
                    return Err("the login between brokers needs Alter on the cluster".into());
                }
                Ok((error, text)) => return Err(text.as_deref().unwrap_or(error.message()).into()),
                Err(_) if let Some(refusal) = self.links.refusal() => {
                    return Err(refusal.to_owned());
                }
                Err(failure) => format!(
                    "no broker answers ({failure}). A node without a file listens on loopback only. {LOOPBACK_ADVICE}. \
                     A secured cluster needs a file with its TLS and its login between brokers"
                ),
            };

            if !is_patient || began.elapsed() >= PATIENCE {
                return Err(trouble);
            }
            self.targets.rotate_left(1);
            std::thread::sleep(PAUSE);
        }
    }

    /// Sends one request to the current address and waits for its response.
    fn exchange<R: Request + Send + Sync + 'static>(
        &mut self,
        request: R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, ottla_client::Failure> {
        self.network.send(
            self.clock.now().monotonic,
            &self.targets[0],
            (version, version),
            request,
            timeout.as_millis() as i64,
        );

        loop {
            for effect in self.network.take_effects() {
                self.links.perform(effect);
            }
            if let Some(reply) = self.network.take_replies().pop() {
                return reply.decode();
            }

            self.inbox
                .recv_timeout(PAUSE)
                .into_iter()
                .for_each(|event| self.network.handle(event));
            self.network.tick(self.clock.now().monotonic);
        }
    }
}

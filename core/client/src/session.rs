//! A client's session with a cluster: bootstrap, metadata, and routing of requests to brokers.

mod probe;

use ottla_base::backoff::Backoff;
use ottla_base::time::Instant;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::MetadataResponseBroker;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse, MetadataResponse};
use ottla_protocol::{ErrorCode, Request, Str};

use self::probe::Probe;
use super::cluster::{Cluster, PartitionInfo};
use crate::network::{Failure, Lane, LinkEffect, LinkEvent, Network, Reply, RequestId, Target};

/// The range of Metadata versions that this client reads.
const METADATA_VERSIONS: (i16, i16) = (0, 13);

/// DescribeCluster's number for controllers.
const CONTROLLERS: i8 = 2;

/// The node to which a request goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Any broker.
    Any,
    /// A broker by id.
    Node(i32),
    /// The coordinator of a group, by address, on a link of its own.
    Coordinator(Target),
}

/// The settings that all kinds of client have in common, such as the bootstrap servers, client id
/// and request timeout.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// `bootstrap.servers`
    pub bootstrap: Vec<Target>,
    /// `client.id`
    pub client_id: Str,
    /// `request.timeout.ms`
    pub request_timeout_ms: i64,
    /// `retry.backoff.ms`
    pub retry_backoff_ms: i64,
    /// `metadata.max.age.ms`
    pub metadata_max_age_ms: i64,
    /// Whether the addresses are of controllers (`bootstrap.controllers`), which report only their
    /// own endpoints and no topics (KIP-919).
    pub controllers: bool,
}

impl Default for SessionConfig {
    fn default() -> Self {
        Self {
            bootstrap: Vec::new(),
            client_id: Str::default(),
            request_timeout_ms: 30_000,
            retry_backoff_ms: 100,
            metadata_max_age_ms: 300_000,
            controllers: false,
        }
    }
}

/// A client's links and its cached metadata, which it keeps fresh.
///
/// Pass socket events to [`Session::handle`] and call [`Session::tick`] at [`Session::deadline`].
/// After each call, call [`Session::take_replies`], which also applies Metadata responses, and
/// carry out [`Session::take_effects`].
#[derive(Clone, Debug)]
pub struct Session {
    config: SessionConfig,
    network: Network,
    cluster: Cluster,
    /// The next of the known addresses to be asked.
    turn: usize,
    /// The broker of this turn is behind: the next one is asked for metadata.
    is_behind: bool,
    refresh: Refresh,
    topics: Topics,
    allow_auto_create: bool,
    /// The failure of the last refresh, if it failed.
    trouble: Option<Failure>,
    /// The number of Metadata responses that were not stale when they arrived.
    epoch: u64,
    /// The number of Metadata responses applied to the cache.
    updates: u64,
    /// Refreshes in a row that have failed, or left a topic without its leaders.
    failed_refreshes: u32,
    /// The brokers that were known before a return to the bootstrap addresses, and the failures
    /// since. They are tried after those addresses, which may be of nodes that have left.
    former: (Vec<Target>, usize),
    retry_backoff_max_ms: i64,
    may_create_topics: bool,
    probe: Option<Probe>,
}

/// The topics whose metadata the client requests: all of them, or only the named ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Topics {
    /// Every topic of the cluster.
    All,
    /// Only the topics with these names.
    Named(Vec<Str>),
}

/// A metadata refresh, scheduled or in flight.
#[derive(Clone, Debug)]
enum Refresh {
    /// Due at this time.
    Due(Instant),
    Asked {
        id: RequestId,
        /// Whether the request asked for all topics.
        all: bool,
        /// Whether another refresh was requested since, which has to follow this one.
        stale: bool,
    },
}

impl Session {
    /// Creates a session whose first tick requests metadata from a bootstrap address.
    pub fn new(config: SessionConfig) -> Self {
        Self {
            network: Network::new(config.client_id.clone()),
            retry_backoff_max_ms: config.retry_backoff_ms,
            config,
            cluster: Cluster::default(),
            turn: 0,
            is_behind: false,
            refresh: Refresh::Due(Instant(0)),
            topics: Topics::Named(Vec::new()),
            allow_auto_create: false,
            trouble: None,
            epoch: 0,
            updates: 0,
            failed_refreshes: 0,
            former: Default::default(),
            may_create_topics: true,
            probe: None,
        }
    }

    pub fn config(&self) -> &SessionConfig {
        &self.config
    }

    /// Lets the pause between attempts double up to `retry.backoff.max.ms` (KIP-580).
    pub fn set_retry_backoff_max(&mut self, ms: i64) {
        self.retry_backoff_max_ms = ms;
    }

    /// Returns the delay before a retry, in ms. `earlier_failures` is 0 after the first failure.
    pub fn backoff_ms(&self, earlier_failures: u32) -> i64 {
        Backoff::from_ms(self.config.retry_backoff_ms, self.retry_backoff_max_ms)
            .pause_ms(earlier_failures)
    }

    /// Gives up the requests to a broker that does not respond as soon as the cluster has dropped
    /// it. Kafka's clients wait for `request.timeout.ms`, long after the leaders have moved.
    pub fn abandon_hung_brokers(&mut self) {
        self.probe.get_or_insert_default();
    }

    /// Keeps all Metadata requests from letting a broker create a topic, as
    /// `allow.auto.create.topics=false` does.
    pub fn forbid_topic_creation(&mut self) {
        self.may_create_topics = false;
    }

    /// Tells whether the connection that carries data requests to the broker `target` is still
    /// being set up.
    pub(crate) fn is_connecting(&self, target: &Target) -> bool {
        self.network.is_ready(target, Lane::Data) == Some(false)
    }

    /// Returns the number of metadata responses applied so far.
    pub(crate) fn metadata_updates(&self) -> u64 {
        self.updates
    }

    /// Adds a topic to those whose metadata the session requests, and schedules a refresh if it is
    /// new.
    pub(crate) fn track_topic(&mut self, now: Instant, topic: &Str) {
        if let Topics::Named(names) = &mut self.topics
            && !names.contains(topic)
        {
            names.push(topic.clone());
            self.refresh_soon(now);
        }
    }

    /// Drops a topic's metadata, and asks for it no more.
    pub(crate) fn forget_topic(&mut self, topic: &Str) {
        if let Topics::Named(names) = &mut self.topics {
            names.retain(|name| name != topic);
        }
        self.cluster.topics.remove(topic);
    }

    /// Sets whether this client's Metadata requests may create missing topics.
    pub(crate) fn allow_auto_create(&mut self, is_allowed: bool) {
        self.allow_auto_create = is_allowed;
    }

    /// Returns the topics whose metadata the session requests.
    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// Returns the cached metadata of the cluster.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Tells whether any broker is known.
    pub fn is_ready(&self) -> bool {
        !self.cluster.brokers.is_empty()
    }

    /// Returns the number of Metadata responses so far that were not already stale on arrival. A
    /// caller that needs fresh metadata remembers this number, requests a refresh, and waits for it
    /// to rise.
    pub fn metadata_epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns why the last metadata refresh failed, or `None` if it did not.
    pub fn trouble(&self) -> Option<&Failure> {
        self.trouble.as_ref()
    }

    /// Sets the topics whose metadata is requested, and refreshes soon if they have changed.
    /// `allow_auto_create` lets brokers create them.
    pub fn want_topics(&mut self, now: Instant, topics: Topics, allow_auto_create: bool) {
        self.allow_auto_create = allow_auto_create;
        if topics != self.topics {
            self.topics = topics;
            self.refresh_soon(now);
        }
    }

    /// Schedules a metadata refresh for now, or for right after the one in flight.
    pub fn refresh_soon(&mut self, now: Instant) {
        match &mut self.refresh {
            Refresh::Due(at) => *at = (*at).min(now),
            Refresh::Asked { stale, .. } => *stale = true,
        }
    }

    /// Brings the next metadata refresh forward to `by`, if it is scheduled for later. Does nothing
    /// while a refresh is in flight.
    pub fn refresh_by(&mut self, by: Instant) {
        if let Refresh::Due(at) = &mut self.refresh {
            *at = (*at).min(by);
        }
    }

    /// Updates a partition's cached leader to the one named in a broker's response, if
    /// `leader_epoch` is newer. Returns false if `leader` is not a broker with a known address.
    pub(crate) fn update_leader(
        &mut self,
        topic: &str,
        partition: i32,
        leader: i32,
        leader_epoch: i32,
    ) -> bool {
        if !self.cluster.brokers.contains_key(&leader) {
            return false;
        }

        let known = self
            .cluster
            .topics
            .get_mut(topic)
            .and_then(|topic| topic.partitions.get_mut(&partition));
        if let Some(known) = known.filter(|known| known.leader_epoch < leader_epoch) {
            known.leader = leader;
            known.leader_epoch = leader_epoch;
        }
        true
    }

    /// Refreshes the metadata after the back-off, because the cached metadata led to a failure.
    pub fn refresh_after_backoff(&mut self, now: Instant) {
        self.refresh_by(now.plus_ms(self.config.retry_backoff_ms));
    }

    /// Schedules a metadata refresh after the backoff, and directs it to another broker. Call it
    /// when the current broker's metadata is out of date.
    pub(crate) fn refresh_elsewhere(&mut self, now: Instant) {
        self.is_behind = true;
        self.refresh_after_backoff(now);
    }

    /// Sends a request with the configured time-out, and returns its id. `versions` are the lowest
    /// and highest API version to use. Returns `None` if the destination is unknown.
    pub fn send<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        to: &Destination,
        versions: (i16, i16),
        request: R,
    ) -> Option<RequestId> {
        self.send_within(now, to, versions, request, self.config.request_timeout_ms)
    }

    /// Sends a request with its own timeout, in ms. Returns `None` if the destination is unknown.
    pub(crate) fn send_within<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        to: &Destination,
        versions: (i16, i16),
        request: R,
        timeout_ms: i64,
    ) -> Option<RequestId> {
        let target = self.resolve(to)?;
        let lane = match to {
            Destination::Coordinator(_) => Lane::Coordination,
            Destination::Any | Destination::Node(_) => Lane::Data,
        };
        Some(
            self.network
                .send_on(now, (&target, lane), versions, request, timeout_ms, true),
        )
    }

    /// Returns the underlying network client, for sending requests directly instead of through the
    /// session's routing.
    pub fn network(&mut self) -> &mut Network {
        &mut self.network
    }

    /// Returns a destination's address, if it is known.
    pub fn resolve(&self, to: &Destination) -> Option<Target> {
        match to {
            Destination::Any => self.any_broker(),
            Destination::Node(id) => self.cluster.brokers.get(id).cloned(),
            Destination::Coordinator(target) => Some(target.clone()),
        }
    }

    /// Returns the brokers that have timed out recently, and have not responded since.
    pub fn unresponsive_brokers(&self) -> impl Iterator<Item = &Target> {
        self.network.unresponsive()
    }

    /// Returns the address for a request that any broker can serve. The known brokers take turns.
    /// While none is known, the bootstrap addresses and formerly known brokers are used.
    fn any_broker(&self) -> Option<Target> {
        if self.cluster.brokers.is_empty() {
            let bootstrap = &self.config.bootstrap;
            let (former, failures) = &self.former;
            let index = failures.checked_rem(bootstrap.len() + former.len())?;
            return match index.checked_sub(bootstrap.len()) {
                Some(at) => former.get(at).cloned(),
                None => bootstrap
                    .get(self.turn.checked_rem(bootstrap.len())?)
                    .cloned(),
            };
        }

        let turn = self.turn.checked_rem(self.cluster.brokers.len())?;
        let brokers = self.cluster.brokers.values();
        let mut in_turn = brokers.clone().skip(turn).chain(brokers.take(turn));

        // While refreshes fail, no broker is skipped: the unresponsive one may be the first back.
        let is_skipped = |broker: &Target| {
            self.trouble.is_none() && self.unresponsive_brokers().any(|hung| hung == broker)
        };
        let preferred = in_turn.clone().find(|broker| !is_skipped(broker));
        preferred.or_else(|| in_turn.next()).cloned()
    }

    /// Handles an event on one of the session's connections, and then calls `tick`.
    pub fn handle(&mut self, now: Instant, event: LinkEvent) {
        self.network.handle(event);
        self.tick(now);
    }

    /// Runs the broker connections' timers, and requests fresh metadata if a refresh is due by
    /// `now`.
    pub fn tick(&mut self, now: Instant) {
        self.network.tick(now);
        self.probe_if_due(now);
        if let Refresh::Due(at) = self.refresh
            && at <= now
        {
            self.request_metadata(now);
        }
    }

    /// Sends a Metadata request for the session's topics to any known broker. A session with the
    /// controllers sends DescribeCluster instead.
    fn request_metadata(&mut self, now: Instant) {
        self.turn = self
            .turn
            .wrapping_add(std::mem::take(&mut self.is_behind).into());
        let Some(target) = self.any_broker() else {
            return;
        };
        let topics = match &self.topics {
            Topics::All => None,
            Topics::Named(names) => Some(
                names
                    .iter()
                    .map(|name| MetadataRequestTopic {
                        name: Some(name.clone()),
                        ..Default::default()
                    })
                    .collect(),
            ),
        };

        let request = MetadataRequest {
            topics,
            allow_auto_topic_creation: self.allow_auto_create && self.may_create_topics,
            ..MetadataRequest::default()
        };
        let timeout = self.config.request_timeout_ms;
        let id = if self.config.controllers {
            let request = DescribeClusterRequest {
                endpoint_type: CONTROLLERS,
                ..Default::default()
            };
            self.network.send(now, &target, (1, 2), request, timeout)
        } else {
            self.network
                .send(now, &target, METADATA_VERSIONS, request, timeout)
        };

        self.refresh = Refresh::Asked {
            id,
            all: self.topics == Topics::All,
            stale: false,
        };
    }

    /// Takes the responses that have arrived for the caller's requests. Responses to the session's
    /// own Metadata requests are applied to its cluster metadata instead of being returned.
    pub fn take_replies(&mut self, now: Instant) -> Vec<Reply> {
        let mut others = Vec::new();
        for reply in self.network.take_replies() {
            if self.take_probe_reply(now, &reply) {
                continue;
            }
            match self.refresh {
                Refresh::Asked { id, all, stale } if id == reply.id => {
                    self.handle_metadata_response(now, &reply, all, stale);
                }
                _ => others.push(reply),
            }
        }

        // New metadata may have failed the requests that waited for a broker that has left.
        others.extend(self.network.take_replies());
        others
    }

    /// Applies a Metadata response and schedules the next refresh. `all` says that the request was
    /// for all topics. If the response is already `stale`, the next refresh is due at once.
    fn handle_metadata_response(&mut self, now: Instant, reply: &Reply, all: bool, stale: bool) {
        let answer = if self.config.controllers {
            reply.decode::<DescribeClusterResponse>().map(metadata_of)
        } else {
            reply.decode::<MetadataResponse>()
        };
        match answer {
            Ok(answer) if !answer.brokers.is_empty() => {
                self.cluster.update(&answer, all);
                let brokers = &self.cluster.brokers;
                self.network
                    .abandon_setups(|target| brokers.values().all(|broker| broker != target));
                self.updates += 1;
                self.trouble = None;
                if stale {
                    self.refresh = Refresh::Due(now);
                    return;
                }

                self.epoch += 1;
                let unsettled = answer.topics.iter().any(|topic| {
                    let passing = |code: i16| {
                        ErrorCode::from_code(code)
                            .is_some_and(|error| error != ErrorCode::None && error.is_retriable())
                    };

                    // A broker that is behind may name leaders that the client knows to be gone,
                    // and lack the address of the one that it knows to lead.
                    let is_leaderless = |partition: &PartitionInfo| {
                        !self.cluster.brokers.contains_key(&partition.leader)
                    };
                    let known = topic
                        .name
                        .as_ref()
                        .and_then(|name| self.cluster.topics.get(name));
                    passing(topic.error_code)
                        || known.is_some_and(|known| known.partitions.values().any(is_leaderless))
                        || topic
                            .partitions
                            .iter()
                            .any(|partition| passing(partition.error_code))
                });

                if unsettled {
                    return self.refresh_again(now);
                }
                self.failed_refreshes = 0;
                self.refresh = Refresh::Due(now.plus_ms(self.config.metadata_max_age_ms));
            }
            Ok(_) => {
                self.retry_next_broker(
                    now,
                    Failure::Malformed("a Metadata answer without brokers".into()),
                );
            }
            Err(failure) => self.retry_next_broker(now, failure),
        }
    }

    /// Records a failed metadata refresh and schedules a retry with the next broker.
    fn retry_next_broker(&mut self, now: Instant, failure: Failure) {
        self.trouble = Some(failure);
        self.turn = self.turn.wrapping_add(1);
        if self.cluster.brokers.is_empty() {
            self.former.1 = self.former.1.wrapping_add(1);
        } else if self.turn.is_multiple_of(self.cluster.brokers.len()) {
            // The last known broker has failed: fall back to the bootstrap addresses.
            self.former = (
                self.cluster
                    .brokers
                    .values()
                    .filter(|address| {
                        self.cluster.brokers.len() > 1 && !self.config.bootstrap.contains(address)
                    })
                    .cloned()
                    .collect(),
                0,
            );
            self.cluster.brokers.clear();
        }
        self.refresh_again(now);
    }

    /// Counts a failed metadata refresh and schedules another after the backoff.
    fn refresh_again(&mut self, now: Instant) {
        self.refresh = Refresh::Due(now.plus_ms(self.backoff_ms(self.failed_refreshes)));
        self.failed_refreshes = self.failed_refreshes.saturating_add(1);
    }

    /// Returns the time at which [`Session::tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        let refresh = match self.refresh {
            Refresh::Due(at) => Some(at),
            Refresh::Asked { .. } => None,
        };
        [refresh, self.next_probe(), self.network.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Takes the pending network operations, which the caller must carry out in order.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.network.take_effects()
    }
}

/// Converts a controller's DescribeCluster response into a Metadata response.
fn metadata_of(answer: DescribeClusterResponse) -> MetadataResponse {
    let brokers = answer
        .brokers
        .into_iter()
        .map(|node| MetadataResponseBroker {
            node_id: node.broker_id,
            host: node.host,
            port: node.port,
            rack: node.rack,
        });
    MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(answer.cluster_id),
        controller_id: answer.controller_id,
        ..Default::default()
    }
}

//! The base of all administrative tools: a session, request steps retried until answered, and the
//! exit.

mod patience;
mod zookeeper_port;

use ottla_base::time::Instant;
use ottla_client::admin::{AdminLoop, Call};
use ottla_client::cluster::Cluster;
use ottla_client::network::Reach;
use ottla_client::{
    Destination, Failure, LinkEffect, LinkEvent, Network, Reply, RequestId, Session, SessionConfig, Target,
};
use ottla_protocol::Request;

use self::patience::{Patience, Trouble};
pub(crate) use self::zookeeper_port::addresses as zookeeper_addresses;
use self::zookeeper_port::{Missed, ZooKeeperPort};
use crate::failure::Refusal;

/// How long a step may take, in ms (`default.api.timeout.ms`).
const PATIENCE_MS: i64 = 60_000;
/// `client.id` of tools that are told none.
pub const CLIENT_ID: &str = "adminclient-1";

/// A session and the step that is under way: some requests, all of whose answers are awaited
/// together.
#[derive(Clone, Debug)]
pub struct Admin {
    requests: AdminLoop,
    /// Takes the session's place while the tool uses ZooKeeper's port.
    port: Option<Box<ZooKeeperPort>>,
    /// Of a tool that was given ZooKeeper's address.
    patience: Option<Patience>,
    state: State,
    /// When the tool began to wait for the present step.
    step_began: Option<Instant>,
    asked: Vec<Call>,
    /// The step's requests to ZooKeeper's port, each with its reply once that has come.
    asked_port: Vec<(RequestId, Option<Reply>)>,
    /// A request of the step had no broker to go to.
    unaddressed: bool,
    /// The step ends at this time with the replies that have come, and is not repeated.
    best_effort_until: Option<Instant>,
    give_up: Option<Instant>,
    exit_code: Option<i32>,
}

/// What a command that names ZooKeeper needs of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    Metadata,
    /// A running broker, to place replicas on.
    SomeBroker,
    /// Answers that only brokers have.
    Brokers,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// The requests of the step are to be sent, not before this time.
    Due(Instant),
    Asked,
}

/// What a tool does next.
#[derive(Clone, Debug)]
pub enum Turn {
    /// Nothing, until something happens.
    Wait,
    /// Send the requests of its step, for the first time or again.
    Ask,
    /// Go on: here are the answers, in the order of the requests.
    Answers(Vec<Reply>),
    /// Give up: the cluster does not answer.
    GaveUp(String),
}

impl Admin {
    /// A session with the cluster behind these addresses.
    pub fn new(bootstrap: Vec<Target>) -> Self {
        Self::with(SessionConfig { bootstrap, client_id: CLIENT_ID.into(), ..SessionConfig::default() })
    }

    /// The same, as the caller's settings have it.
    pub fn with(config: SessionConfig) -> Self {
        Self {
            requests: AdminLoop::new(Session::new(config)),
            port: None,
            patience: None,
            state: State::Due(Instant(0)),
            step_began: None,
            asked: Vec::new(),
            asked_port: Vec::new(),
            unaddressed: false,
            best_effort_until: None,
            give_up: None,
            exit_code: None,
        }
    }

    /// The same for a command line that may name ZooKeeper in the place of brokers.
    pub(crate) fn by_zookeeper(config: SessionConfig, connect: Option<&str>, needs: Needs) -> Self {
        let port = connect.filter(|_| needs != Needs::Brokers);
        let port = port.map(|connect| Box::new(ZooKeeperPort::new(connect, needs == Needs::SomeBroker)));
        Self { port, patience: connect.map(Patience::new), ..Self::with(config) }
    }

    /// The `zookeeper.connect` whose port gets all requests, if any does.
    pub(crate) fn zookeeper(&self) -> Option<&str> {
        self.port.as_deref().map(ZooKeeperPort::connect)
    }

    /// Takes what a link says.
    pub fn take(&mut self, now: Instant, event: Option<LinkEvent>) {
        self.give_up.get_or_insert(now.plus_ms(PATIENCE_MS));
        self.step_began.get_or_insert(now);
        match (&mut self.port, event) {
            (Some(port), event) => {
                event.into_iter().for_each(|event| port.network.handle(event));
                port.tick(now);
            }
            (None, Some(event)) => self.requests.session_mut().handle(now, event),
            (None, None) => self.requests.session_mut().tick(now),
        }
        self.collect(now);
    }

    fn collect(&mut self, now: Instant) {
        self.requests.collect(now);
        for reply in self.port.as_mut().map(|port| port.network.take_replies()).unwrap_or_default() {
            match self.asked_port.iter_mut().find(|(id, _)| *id == reply.id) {
                Some(place) => place.1 = Some(reply),
                None => self.searched(now, &reply),
            }
        }
        let trouble = match self.requests.session().trouble().filter(|_| !self.requests.session().is_ready())
        {
            None => return,
            Some(Failure::Malformed(_)) => Trouble::NoBroker,
            Some(failure) => Trouble::of(failure, Reach::Nowhere),
        };
        self.failed(now, &trouble);
    }

    /// Takes a reply that the search for ZooKeeper's port may wait for.
    fn searched(&mut self, now: Instant, reply: &Reply) {
        let Some(port) = &mut self.port else { return };
        match port.answered(now, reply) {
            Ok(()) => {}
            Err(Missed::Trouble(trouble)) => self.failed(now, &trouble),
            Err(Missed::Broker) => {
                // The session goes on with the open links, whose numbers the shell knows.
                std::mem::swap(self.requests.session_mut().network(), &mut port.network);
                self.port = None;
                self.requests.session_mut().tick(now);
            }
        }
    }

    fn failed(&mut self, now: Instant, trouble: &Trouble) {
        if let Some(patience) = &mut self.patience {
            patience.failed(self.step_began.unwrap_or(now), now, trouble);
        }
    }

    fn is_ready(&self) -> bool {
        self.port.as_ref().map_or_else(|| self.requests.session().is_ready(), |port| port.server().is_some())
    }

    /// What the tool says on standard error while it waits.
    pub(crate) fn take_warning(&mut self) -> String {
        self.patience.as_mut().and_then(Patience::take_warning).unwrap_or_default()
    }

    /// The reason of [`Turn::GaveUp`] as Kafka's tools name it.
    pub(crate) fn gave_up(&self, reason: String) -> Refusal {
        match self.patience {
            Some(_) => Refusal { class: "kafka.zookeeper.ZooKeeperClientException".into(), message: reason },
            None => Refusal::new("TimeoutException", reason),
        }
    }

    /// What to do next; to be called until it says to wait.
    pub fn turn(&mut self, now: Instant) -> Turn {
        if self.exit_code.is_some() {
            return Turn::Wait;
        }
        // What no broker is asked, because it does not know the API, is answered at once.
        self.collect(now);
        if let Some(reason) = self.patience.as_mut().and_then(|patience| patience.exhausted.take()) {
            return Turn::GaveUp(reason);
        }
        let is_answered = self.is_answered();
        if self.best_effort_until.take_if(|until| is_answered || *until <= now).is_some() {
            return Turn::Answers(self.finish_step(now));
        }
        match self.state {
            State::Asked if is_answered => return self.answers(now),
            State::Due(at) if at <= now && self.is_ready() => {
                self.finish_step(now);
                self.unaddressed = false;
                self.state = State::Asked;
                return Turn::Ask;
            }
            State::Due(_) | State::Asked => {}
        }
        if self.give_up.is_some_and(|give_up| give_up <= now) {
            let reason = match self.requests.session().trouble() {
                Some(Failure::Disconnected(reason)) => format!(": {reason}"),
                _ => String::new(),
            };
            return Turn::GaveUp(format!("Timed out waiting for a node assignment{reason}"));
        }
        Turn::Wait
    }

    fn is_answered(&self) -> bool {
        self.unaddressed
            || self.asked.iter().all(|call| self.requests.has_ended(call))
                && self.asked_port.iter().all(|(_, reply)| reply.is_some())
    }

    /// The replies that have come; later ones are dropped.
    fn finish_step(&mut self, now: Instant) -> Vec<Reply> {
        let of_brokers = self.asked.drain(..).filter_map(|mut call| self.requests.finish(now, &mut call));
        of_brokers.chain(self.asked_port.drain(..).filter_map(|(_, reply)| reply)).collect()
    }

    fn answers(&mut self, now: Instant) -> Turn {
        let replies = self.finish_step(now);
        let passing = replies.iter().find_map(|reply| match &reply.body {
            Ok(_) | Err(Failure::UnsupportedVersion { .. }) => None,
            // The port has let the tool in before.
            Err(_) if self.port.is_some() => Some(Trouble::NoLeader),
            Err(failure) => Some(Trouble::of(failure, reply.reach)),
        });
        if self.unaddressed || passing.is_some() {
            self.failed(now, &passing.unwrap_or(Trouble::NoBroker));
            self.again(now);
            return self.turn(now);
        }
        Turn::Answers(replies)
    }

    /// Sends a request of the step; its answer comes with the others'.
    pub fn ask<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        to: &Destination,
        versions: (i16, i16),
        request: R,
    ) {
        let Some(port) = &mut self.port else {
            let mut call = Call::default();
            self.unaddressed |= !self.requests.send(now, &mut call, to, versions, request);
            return self.asked.push(call);
        };
        let timeout_ms = self.requests.session().config().request_timeout_ms;
        match port.server().cloned() {
            Some(server) => {
                self.asked_port.push((port.network.send(now, &server, versions, request, timeout_ms), None));
            }
            None => self.unaddressed = true,
        }
    }

    /// Ends the step at `until`, even if some of its requests have failed or have no reply yet.
    pub(crate) fn wait_at_most(&mut self, until: Instant) {
        self.best_effort_until = Some(until);
        self.unaddressed = false;
    }

    /// The cached metadata of the cluster.
    pub fn cluster(&self) -> &Cluster {
        self.port.as_ref().map_or_else(|| self.requests.session().cluster(), |port| &port.cluster)
    }

    /// Whom to ask what any broker may answer: of controllers only the active one does.
    pub fn anyone(&self) -> Destination {
        match self.requests.session().cluster().controller {
            Some(active) if self.requests.session().config().controllers => Destination::Node(active),
            _ => Destination::Any,
        }
    }

    /// The brokers that are known.
    pub fn brokers(&self) -> Vec<i32> {
        self.cluster().brokers.keys().copied().collect()
    }

    /// The next step begins at once.
    pub fn proceed(&mut self, now: Instant) {
        self.state = State::Due(now);
        self.give_up = Some(now.plus_ms(PATIENCE_MS));
        self.step_began = Some(now);
        self.patience.iter_mut().for_each(Patience::succeeded);
    }

    /// The step is repeated after a while.
    pub fn again(&mut self, now: Instant) {
        self.state = State::Due(now.plus_ms(self.requests.session().config().retry_backoff_ms));
        match &mut self.port {
            Some(port) => port.search_again(now),
            None => self.requests.session_mut().refresh_after_backoff(now),
        }
    }

    /// A step that waits begins at this time at the latest.
    pub fn hurry(&mut self, by: Instant) {
        if let State::Due(at) = &mut self.state {
            *at = by.min(*at);
        }
    }

    /// When it wants to be woken.
    pub fn deadline(&self) -> Option<Instant> {
        let due = match self.state {
            State::Due(at) if self.is_ready() => Some(at),
            State::Due(_) | State::Asked => None,
        };
        let links =
            self.port.as_ref().map_or_else(|| self.requests.session().deadline(), |port| port.deadline());
        [links, due, self.best_effort_until, self.give_up].into_iter().flatten().min()
    }

    /// What to do with its links.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.network().take_effects()
    }

    /// Ends.
    pub fn exit(&mut self, code: i32) {
        self.exit_code.get_or_insert(code);
        self.network().close();
    }

    fn network(&mut self) -> &mut Network {
        match &mut self.port {
            Some(port) => &mut port.network,
            None => self.requests.session_mut().network(),
        }
    }

    /// The exit code, once it has ended.
    pub fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}

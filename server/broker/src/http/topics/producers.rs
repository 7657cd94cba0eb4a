//! The Kafka producers that write posted records. Each client has its own, with its login, so the
//! brokers apply its ACLs and quotas. A producer outlives the connection, since most senders of
//! webhooks open a new one each time.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, HeaderValue, header};
use ottla_client::producer::{Delivery, ProducerConfig, RecordMetadata};
use ottla_client::{
    DeliveryError, Failure, LinkEffect, LinkEvent, LinkId, Producer, ProducerRecord, RecordId,
    Target,
};
use ottla_http::hosts;
use ottla_link::compressors::compressors;
use ottla_link::connections::{Connections, Timing};
use ottla_node::machine::Frame;
use ottla_process::tasks::spawn;
use ottla_protocol::Str;
use tokio::sync::{mpsc, oneshot};

use super::Error;
use super::schemas::{Schemas, lock};
use crate::driver::outbox::{self, Outbox};
use crate::driver::service::{Peer, Proof, Session};
use crate::http::Web;
use crate::security::visitors::AdmittedClient;
use crate::store::Slice;

/// The `client.id` for quotas.
const CLIENT_ID: &str = "ottla-http";
const DELIVERY_TIMEOUT_MS: i64 = 30_000;
const IDLE_MAX: Duration = Duration::from_mins(5);
/// The most producers that are kept. A further client's ends with its request.
const KEPT_MAX: usize = 1_000;
/// The length in front of a frame.
const PREFIX_BYTES: usize = 4;

pub(super) type Outcome = Result<RecordMetadata, DeliveryError>;

pub(super) struct Producers {
    web: Web,
    kept: Mutex<HashMap<Identity, Arc<ProducerHandle>>>,
}

/// All that the brokers and the registry know a client by.
#[derive(PartialEq, Eq, Hash)]
struct Identity {
    principal: Str,
    authorization: Option<HeaderValue>,
    forwarded: String,
}

/// One client's producer. Its task ends once this is dropped, or has been idle for `IDLE_MAX`.
pub(super) struct ProducerHandle {
    requests: mpsc::UnboundedSender<SendRequest>,
    pub(super) schemas: Schemas,
}

struct SendRequest {
    records: Vec<ProducerRecord>,
    outcomes: oneshot::Sender<Vec<Outcome>>,
}

/// A request whose records have consecutive ids.
struct PendingRequest {
    outcomes: Vec<Outcome>,
    missing: usize,
    sender: oneshot::Sender<Vec<Outcome>>,
}

/// A link's event, with the reason if a broker has refused the client's login.
type Event = (LinkEvent, Option<String>);

struct ProducerTask {
    producer: Producer,
    web: Web,
    client: AdmittedClient,
    host: IpAddr,
    own_address: Target,
    /// The links to this node, which need no socket.
    sessions: HashMap<LinkId, Box<dyn Session>>,
    /// The links to other brokers, unless those require the client's certificate.
    sockets: Option<Connections>,
    events: mpsc::UnboundedSender<Event>,
    /// The requests in progress, by the id of their first record.
    pending: BTreeMap<RecordId, PendingRequest>,
}

#[derive(Debug)]
struct ChannelOutbox(LinkId, mpsc::UnboundedSender<Event>);

impl Producers {
    pub(super) fn new(web: Web) -> Self {
        Self {
            web,
            kept: Mutex::default(),
        }
    }

    /// Returns the producer of a client, and starts it if there is none.
    pub(super) fn of(
        &self,
        client: &AdmittedClient,
        host: IpAddr,
        headers: &HeaderMap,
    ) -> Result<Arc<ProducerHandle>, Error> {
        let identity = Identity {
            principal: client.user.principal.clone(),
            authorization: headers.get(header::AUTHORIZATION).cloned(),
            forwarded: hosts::forwarded(&hosts::addresses(host, headers)),
        };
        let mut kept = lock(&self.kept);
        if let Some(handle) = kept.get(&identity).filter(|it| !it.requests.is_closed()) {
            return Ok(Arc::clone(handle));
        }

        let own_address = client.address_of(self.web.node_id);
        let own_address = own_address.ok_or_else(|| Error::new(503, "this node is no broker"))?;
        let (requests, received) = mpsc::unbounded_channel();
        let (sender, events) = mpsc::unbounded_channel();
        let task = ProducerTask::new(self.web.clone(), client.clone(), host, own_address, sender);
        spawn(task.run(received, events));

        let mut for_registry = HeaderMap::new();
        for_registry.extend(
            identity
                .authorization
                .clone()
                .map(|it| (header::AUTHORIZATION, it)),
        );
        for_registry.extend(
            identity
                .forwarded
                .parse()
                .ok()
                .map(|it| (header::FORWARDED, it)),
        );
        let handle = Arc::new(ProducerHandle {
            requests,
            schemas: Schemas::new(for_registry),
        });

        kept.retain(|_, handle| !handle.requests.is_closed());
        if kept.len() < KEPT_MAX {
            kept.insert(identity, Arc::clone(&handle));
        }
        Ok(handle)
    }
}

impl ProducerHandle {
    /// Sends the records in their order, and returns each one's outcome.
    pub(super) async fn send(&self, records: Vec<ProducerRecord>) -> Result<Vec<Outcome>, Error> {
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let (outcomes, received) = oneshot::channel();
        _ = self.requests.send(SendRequest { records, outcomes });
        received
            .await
            .map_err(|_| Error::new(503, "the producer has ended: send the request again"))
    }
}

impl ProducerTask {
    fn new(
        web: Web,
        client: AdmittedClient,
        host: IpAddr,
        own_address: Target,
        events: mpsc::UnboundedSender<Event>,
    ) -> Self {
        let mut config = ProducerConfig {
            linger_ms: 0,
            batch_size: 256 << 10,
            delivery_timeout_ms: DELIVERY_TIMEOUT_MS,
            max_block_ms: DELIVERY_TIMEOUT_MS,
            max_request_size: web.request_bytes_max,
            ..ProducerConfig::default()
        };
        config.session.bootstrap = vec![own_address.clone()];
        config.session.client_id = CLIENT_ID.into();
        config.session.request_timeout_ms = DELIVERY_TIMEOUT_MS / 2;

        let of_sockets = events.clone();
        let tell = move |event, refusal| _ = of_sockets.send((event, refusal));
        let runtime = tokio::runtime::Handle::current();
        Self {
            producer: Producer::new(config, ottla_process::rng()),
            sockets: client
                .dialer()
                .map(|dialer| Connections::new(runtime, dialer, Timing::default(), tell)),
            web,
            client,
            host,
            own_address,
            sessions: HashMap::new(),
            events,
            pending: BTreeMap::new(),
        }
    }

    async fn run(
        mut self,
        mut requests: mpsc::UnboundedReceiver<SendRequest>,
        mut events: mpsc::UnboundedReceiver<Event>,
    ) {
        let started = Instant::now();
        let compressors = compressors();
        let mut idle_until = started + IDLE_MAX;
        let mut is_open = true;
        while is_open || !self.pending.is_empty() {
            let deadline = self
                .producer
                .deadline()
                .map(|at| started + Duration::from_micros(at.0));
            let wake_at = deadline.map_or(idle_until, |at| at.min(idle_until));
            let mut event = None;
            let mut request = None;
            tokio::select! {
                biased;
                next = events.recv() => event = next,
                next = requests.recv(), if is_open => {
                    is_open = next.is_some();
                    request = next;
                }
                () = tokio::time::sleep_until(wake_at.into()) => {}
            }

            // All that has arrived shares one tick, and so concurrent requests share a batch.
            let now = ottla_process::now(started);
            while let Some((event, refusal)) = event.take().or_else(|| events.try_recv().ok()) {
                self.producer.session().handle(now.monotonic, event);
                if let Some(refusal) = refusal {
                    let error = DeliveryError::Network(Failure::Disconnected(refusal));
                    self.producer.fail_waiting(now.monotonic, &error);
                }
            }
            while let Some(request) = request.take().or_else(|| requests.try_recv().ok()) {
                idle_until = Instant::now() + IDLE_MAX;
                self.accept(now, request);
            }
            if Instant::now() >= idle_until {
                requests.close();
                idle_until += IDLE_MAX;
            }

            self.producer.tick(now, &compressors);
            for effect in self.producer.session().take_effects() {
                self.perform(effect);
            }
            for delivery in self.producer.take_deliveries() {
                self.settle(delivery);
            }
        }
    }

    fn accept(&mut self, now: ottla_base::time::Now, request: SendRequest) {
        let count = request.records.len();
        let mut first = None;
        for record in request.records {
            first.get_or_insert(self.producer.send(now, record));
        }
        let pending = PendingRequest {
            outcomes: vec![Err(DeliveryError::TimedOut); count],
            missing: count,
            sender: request.outcomes,
        };
        self.pending.extend(first.map(|first| (first, pending)));
    }

    fn settle(&mut self, Delivery { id, outcome, .. }: Delivery) {
        let Some((&first, request)) = self.pending.range_mut(..=id).next_back() else {
            return;
        };
        request.outcomes[(id.0 - first.0) as usize] = outcome;
        request.missing -= 1;
        if request.missing == 0
            && let Some(request) = self.pending.remove(&first)
        {
            _ = request.sender.send(request.outcomes);
        }
    }

    fn perform(&mut self, effect: LinkEffect) {
        match &effect {
            LinkEffect::Open { link, target } if *target == self.own_address => {
                let peer = Peer {
                    listener: Arc::clone(&self.web.listener),
                    host: self.host,
                };
                let proof = Proof::Visitor(self.client.user.clone());
                let outbox = Arc::new(ChannelOutbox(*link, self.events.clone()));
                let session = Arc::clone(&self.web.service).connected_with(peer, proof, outbox);
                self.sessions.insert(*link, session);
                _ = self.events.send((LinkEvent::Opened(*link), None));
            }
            LinkEffect::Open { link, .. } if self.sockets.is_none() => {
                let why =
                    "another broker leads the partition, and requires the client's certificate";
                _ = self.events.send((
                    LinkEvent::Closed(*link, why.to_owned()),
                    Some(why.to_owned()),
                ));
            }
            LinkEffect::Send { link, frame } if let Some(session) = self.sessions.get(link) => {
                session.received(frame.slice(PREFIX_BYTES..));
            }
            LinkEffect::Close { link } if self.sessions.contains_key(link) => {
                self.sessions.remove(link);
            }
            _ => {
                if let Some(sockets) = &mut self.sockets {
                    sockets.perform(effect);
                }
            }
        }
    }
}

impl Outbox for ChannelOutbox {
    fn push(&self, frame: Frame<Slice>) {
        // A producer's responses have no slices of files, so this does not block.
        let event = match outbox::body(frame) {
            Ok(body) => LinkEvent::Received(self.0, body),
            Err(error) => LinkEvent::Closed(self.0, error.to_string()),
        };
        _ = self.1.send((event, None));
    }

    fn flush(&self) {}

    fn close(&self, reason: &str) {
        _ = self
            .1
            .send((LinkEvent::Closed(self.0, reason.to_owned()), None));
    }
}

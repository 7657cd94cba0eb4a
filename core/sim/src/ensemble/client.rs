//! A ZooKeeper client that keeps its session as it moves between servers.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_node::config::zookeeper::ZOOKEEPER_PORT;
use ottla_node::zookeeper::jute::{Malformed, Reader, Writer};
use ottla_node::zookeeper::op;
use ottla_record::Compressors;

use super::{Promise, Promises};
use crate::{Program, ProgramEvent};

/// The session time-out, in ms.
pub(crate) const SESSION_MS: i64 = 10_000;
/// How long a server may keep serving before it notices that there is no leader, ms.
const UNHEARD_MS: i64 = 5_000;
/// The client tries another server after this long without a response, in ms.
const PATIENCE_MS: i64 = 4_000;
/// The znode that all clients write to.
const PATH: &str = "/count";
const NO_NODE: i32 = -101;
const PERSISTENT: i32 = 0;
const EPHEMERAL: i32 = 1;

/// A simulated client's acknowledged write to a znode: the resulting version, the value, and the
/// times of request and response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub version: i32,
    pub value: i64,
    pub since: Instant,
    pub until: Instant,
}

/// The ZooKeeper request whose response the simulated client awaits.
#[derive(Clone, Copy, Debug)]
enum PendingRequest {
    Create,
    Get,
    Set {
        version: i32,
        value: i64,
        since: Instant,
    },
    /// Creates the session's ephemeral znode.
    Appear,
    LookForOwn,
    /// Looks for the previous session's ephemeral znode.
    LookForOld,
}

/// A client that reads and conditionally writes one znode, and checks what it sees.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    rng: Rng,
    now: Instant,
    servers: u64,
    /// The client writes only its ephemeral znode, so reads alone keep its session alive.
    only_reads: bool,
    link: u64,
    is_connected: bool,
    effects: Vec<LinkEffect>,
    wake_at: Instant,
    /// The time of the last frame received, or of the start of the current connection attempt.
    heard_at: Instant,
    /// The time of the last response.
    pub(crate) served_at: Instant,
    /// The time of the first response after a silence that the session may not survive, since the
    /// leader may not have heard from the client in time.
    back_at: Instant,
    session: i64,
    password: Vec<u8>,
    has_appeared: bool,
    /// An expired session whose ephemeral znode has not been checked yet.
    old_session: Option<i64>,
    zxid: i64,
    asked: Option<PendingRequest>,
    /// The last version of the znode that the client saw.
    version: i32,
    /// The version at which the client set its current watch.
    watches: Option<i32>,
    pub reads: BTreeMap<i32, i64>,
    pub written: Vec<Written>,
    pub events: u64,
    pub resumed: u64,
    pub promises: Promises,
}

impl Client {
    /// Creates a simulated ZooKeeper client, not yet connected, for an ensemble of `servers` nodes.
    pub(crate) fn new(rng: Rng, servers: u64, only_reads: bool) -> Self {
        Self {
            rng,
            now: Instant(0),
            servers,
            only_reads,
            link: 0,
            is_connected: false,
            effects: Vec::new(),
            wake_at: Instant(0),
            heard_at: Instant(0),
            served_at: Instant(0),
            back_at: Instant(0),
            session: 0,
            password: vec![0; 16],
            has_appeared: false,
            old_session: None,
            zxid: 0,
            asked: None,
            version: -1,
            watches: None,
            reads: BTreeMap::new(),
            written: Vec::new(),
            events: 0,
            resumed: 0,
            promises: Promises::default(),
        }
    }

    /// Opens a new connection to a random simulated ZooKeeper server, forgetting any watches and
    /// pending request.
    fn connect(&mut self) {
        self.link += 1;
        self.is_connected = false;
        self.heard_at = self.now;
        self.watches = None;
        self.asked = None;

        let host = format!("node-{}", self.rng.below(self.servers) + 1).into();
        let target = Target {
            host,
            port: ZOOKEEPER_PORT,
        };
        self.effects.push(LinkEffect::Open {
            link: LinkId(self.link),
            target,
        });
    }

    /// Closes the connection and connects to a random server, keeping the session.
    fn reconnect(&mut self) {
        self.effects.push(LinkEffect::Close {
            link: LinkId(self.link),
        });
        self.connect();
    }

    /// Sends the connect request, which opens or resumes the session.
    fn send_connect_request(&mut self) {
        let protocol_version = 0;
        let is_read_only = false;
        let mut frame = Writer::default();
        frame
            .int(protocol_version)
            .long(self.zxid)
            .int(SESSION_MS as i32)
            .long(self.session);
        frame.buffer(Some(&self.password)).boolean(is_read_only);
        self.send(frame);
    }

    /// Queues a frame for the ZooKeeper server, prefixed with its length.
    fn send(&mut self, frame: Writer) {
        let frame = frame.into_bytes();
        let length = (frame.len() as u32).to_be_bytes();
        let frame = [&length[..], &frame].concat().into();
        self.effects.push(LinkEffect::Send {
            link: LinkId(self.link),
            frame,
        });
    }

    /// Sends a request whose body `write` encodes, and remembers it as pending.
    fn send_request(&mut self, op: i32, asked: PendingRequest, write: impl FnOnce(&mut Writer)) {
        let mut frame = Writer::default();
        write(frame.int(7).int(op));
        self.asked = Some(asked);
        self.send(frame);
    }

    /// Sends a request to create a znode that anyone may access, holding the number 0. `mode` is
    /// ZooKeeper's create mode, such as ephemeral. `asked` tells the response handler what the
    /// request was for.
    fn create(&mut self, path: &str, mode: i32, asked: PendingRequest) {
        let open =
            |frame: &mut Writer, perms| _ = frame.int(perms).string("world").string("anyone");
        self.send_request(op::CREATE, asked, |frame| {
            frame
                .string(path)
                .buffer(Some(&0_i64.to_be_bytes()))
                .vector([31].into_iter(), open)
                .int(mode);
        });
    }

    /// Reads a znode without a watch, to learn whether it exists.
    fn check_exists(&mut self, path: &str, asked: PendingRequest) {
        self.send_request(op::GET_DATA, asked, |frame| {
            _ = frame.string(path).boolean(false);
        });
    }

    /// Sends the next request if the client is idle, or reconnects if the server has been silent
    /// for too long.
    fn step(&mut self) {
        if !self.is_connected || self.asked.is_some() {
            if self.now.ms_since(self.heard_at) > PATIENCE_MS {
                self.reconnect();
            }
        } else if let Some(old) = self.old_session.take() {
            self.check_exists(&ephemeral_path(old), PendingRequest::LookForOld);
        } else if !self.has_appeared {
            self.create(
                &ephemeral_path(self.session),
                EPHEMERAL,
                PendingRequest::Appear,
            );
        } else if self.rng.chance(1, 8) {
            self.check_exists(&ephemeral_path(self.session), PendingRequest::LookForOwn);
        } else if self.only_reads || self.version < 0 || self.rng.chance(1, 2) {
            self.read();
        } else {
            let version = self.version;
            let value = (self.rng.next_u64() >> 8) as i64;
            let asked = PendingRequest::Set {
                version,
                value,
                since: self.now,
            };
            let data = value.to_be_bytes();
            self.send_request(op::SET_DATA, asked, |frame| {
                _ = frame.string(PATH).buffer(Some(&data)).int(version);
            });
        }
        self.wake_at = self.now.plus_ms(20 + self.rng.below(150) as i64);
    }

    /// Requests the data of the znode that all simulated clients use, and sets a watch on it.
    fn read(&mut self) {
        self.send_request(op::GET_DATA, PendingRequest::Get, |frame| {
            _ = frame.string(PATH).boolean(true);
        });
    }

    /// Handles a frame from the server, and records a violation if it is malformed.
    fn handle_frame(&mut self, frame: &Bytes) {
        if self.try_handle_frame(frame).is_err() {
            self.promises.check(Promise::ServedAgain, false, || {
                format!("no answer: {frame:?}")
            });
        }
    }

    /// Decodes a response or a watch event, and checks it against ZooKeeper's guarantees.
    fn try_handle_frame(&mut self, frame: &Bytes) -> Result<(), Malformed> {
        self.heard_at = self.now;
        let mut reader = Reader::new(frame);
        if !self.is_connected {
            return self.handle_connect_response(&mut reader);
        }

        let xid = reader.int()?;
        let zxid = reader.long()?;
        let error = reader.int()?;
        let before = std::mem::replace(&mut self.zxid, zxid);
        self.promises
            .check(Promise::NothingGoesBack, zxid >= before, || {
                format!("zxid {zxid:x} after {before:x}")
            });
        if xid == -1 {
            self.events += 1;
            self.watches = None;
            return Ok(());
        }

        if self.now.ms_since(self.served_at) >= SESSION_MS - UNHEARD_MS {
            self.back_at = self.now;
        }
        self.served_at = self.now;
        match (self.asked.take(), error) {
            (Some(PendingRequest::Get), 0) => {
                let data = reader.buffer()?.unwrap_or_default();
                let value = data.try_into().map_or(-1, i64::from_be_bytes);
                for _ in 0..4 {
                    reader.long()?;
                }

                let version = reader.int()?;
                self.observe_version(version);
                self.watches = Some(version);
                let known = *self.reads.entry(version).or_insert(value);
                let is_same = || format!("version {version} is {value} and was {known}");
                self.promises
                    .check(Promise::VersionsAreOnes, known == value, is_same);
            }
            (Some(PendingRequest::Get), NO_NODE) => {
                self.create(PATH, PERSISTENT, PendingRequest::Create);
            }
            (
                Some(PendingRequest::Set {
                    version,
                    value,
                    since,
                }),
                0,
            ) => {
                self.observe_version(version + 1);
                self.written.push(Written {
                    version: version + 1,
                    value,
                    since,
                    until: self.now,
                });

                // The client must see its own write at once, on any server.
                if self.rng.chance(1, 8) {
                    self.reconnect();
                } else {
                    self.read();
                }
            }
            // If the znode already exists, an unanswered request created it.
            (Some(PendingRequest::Appear), _) => self.has_appeared = true,
            (Some(PendingRequest::LookForOwn), error) => {
                let session = self.session;
                self.promises.check(Promise::SessionsGoOn, error == 0, || {
                    format!("the ephemeral znode of session {session:x} is gone")
                });
            }
            (Some(PendingRequest::LookForOld), error) => {
                self.promises
                    .check(Promise::EphemeralsGo, error == NO_NODE, || {
                        "an ephemeral znode is there, and its session is over".to_owned()
                    });
            }
            // Another client created or changed the znode first.
            _ => {}
        }
        Ok(())
    }

    /// Handles the connect response, and reconnects for a new session if the old one has expired.
    fn handle_connect_response(&mut self, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        let _protocol = reader.int()?;
        let _timeout_ms = reader.int()?;
        let session = reader.long()?;
        if self.session != 0 {
            let known = self.session;
            let unheard_ms = self.now.ms_since(self.served_at);
            let may_be_over = unheard_ms >= SESSION_MS - UNHEARD_MS
                || self.now.ms_since(self.back_at) < UNHEARD_MS;
            self.promises.check(
                Promise::SessionsGoOn,
                session == known || may_be_over,
                || format!("session {known:x} is over {unheard_ms} ms after it was served"),
            );
        }

        if session == 0 {
            self.old_session = Some(self.session).filter(|id| *id != 0);
            self.session = 0;
            self.password = vec![0; 16];
            self.has_appeared = false;
            self.connect();
            return Ok(());
        }

        self.resumed += u64::from(self.session == session);
        self.session = session;
        self.is_connected = true;
        self.password = reader.buffer()?.unwrap_or_default().to_vec();
        Ok(())
    }

    /// Records a version of the shared znode that the client has observed. Checks that versions
    /// never decrease, and that a pending watch fires before a new version is seen.
    fn observe_version(&mut self, version: i32) {
        let before = self.version;
        let watched = self.watches;
        self.promises
            .check(Promise::NothingGoesBack, version >= before, || {
                format!("version {version} after {before}")
            });
        self.promises.check(
            Promise::WatchesFireFirst,
            watched.is_none_or(|known| known == version),
            || format!("it was not told of version {version}, and watches since {watched:?}"),
        );
        self.version = version;
    }
}

/// Returns the path of a session's ephemeral znode.
fn ephemeral_path(session: i64) -> String {
    format!("/of-{session:x}")
}

impl Program for Client {
    /// The time until which the client is paused.
    type Input = Instant;

    fn handle(&mut self, now: Now, _compressors: &Compressors, event: ProgramEvent<Instant>) {
        self.now = now.monotonic;
        match event {
            ProgramEvent::Input(until) => self.wake_at = until,
            ProgramEvent::Link(LinkEvent::Opened(link)) if link.0 == self.link => {
                self.send_connect_request();
            }
            ProgramEvent::Link(LinkEvent::Received(link, frame)) if link.0 == self.link => {
                self.handle_frame(&frame);
            }
            ProgramEvent::Link(LinkEvent::Closed(link, _)) if link.0 == self.link => self.connect(),
            ProgramEvent::Tick if self.link == 0 => self.connect(),
            ProgramEvent::Tick if self.wake_at <= self.now => self.step(),
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.wake_at.max(Instant(self.now.0 + 1)))
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.effects)
    }
}

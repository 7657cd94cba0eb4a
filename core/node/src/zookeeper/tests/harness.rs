//! A server with clients that write their frames by hand.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::trace::Traces;
use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_log::MemoryStore;
use ottla_protocol::{Decoder, Encoder, Message as _, Request, ResponseHeader, encode_request};
use ottla_record::Compressors;

use super::super::ZooKeeperEvent;
use super::super::jute::{Reader, Writer};
use super::super::request::op;
use crate::broker::node::synced;
use crate::broker::{ConnectionEvent, Message, Node, Peer};
use crate::config::BrokerConfig;
use crate::machine::{Chunk, Cx, Effect, Effects, SyncCompletion, SyncOutcome};
use crate::quorum::{FormatOptions, format};

/// The frames that a client has received but not read.
type Inbox = VecDeque<Bytes>;

pub(crate) struct Server {
    pub store: MemoryStore,
    pub now: Now,
    config: Arc<BrokerConfig>,
    pub node: Node<MemoryStore>,
    inboxes: BTreeMap<ConnectionId, Inbox>,
    pub closed: Vec<(ConnectionId, String)>,
    /// Syncs that are asked for and not done.
    pub syncs: VecDeque<SyncCompletion>,
    /// Whether they are done at once.
    pub(crate) syncs_at_once: bool,
    next_connection: u64,
}

/// A reply: its header, and what follows.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
    pub body: Vec<u8>,
}

/// An open session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub connection: ConnectionId,
    pub id: i64,
    pub timeout_ms: i32,
    pub password: [u8; 16],
}

impl Server {
    pub(crate) fn start() -> Self {
        Self::start_as(BrokerConfig {
            ottla_zookeeper_4lw_commands_whitelist: vec!["*".to_owned()],
            ottla_zookeeper_listeners: vec!["127.0.0.1:2181".to_owned()],
            ..BrokerConfig::default()
        })
    }

    pub(crate) fn start_as(config: BrokerConfig) -> Self {
        let mut store = MemoryStore::default();
        let now = Now {
            monotonic: Instant(0),
            wall: 1_000_000,
        };
        format(
            &mut store,
            now,
            &mut Rng::from_seed(1),
            &config,
            &FormatOptions::default(),
        )
        .unwrap();
        Self::start_on(config.into(), store, now)
    }

    /// Starts on what another has left.
    fn start_on(config: Arc<BrokerConfig>, mut store: MemoryStore, now: Now) -> Self {
        let mut effects = Effects::default();
        let mut traces = Traces::default();
        let compressors = Compressors::default();
        let mut cx = Cx {
            now,
            store: &mut store,
            compressors: &compressors,
            effects: &mut effects,
            traces: &mut traces,
        };
        let mut node = Node::open(&mut cx, config.clone(), now.wall.unsigned_abs()).unwrap();
        node.open_zookeeper(&mut cx).unwrap();

        let effects = node.settle(&mut cx);
        let mut server = Self {
            store,
            now,
            config,
            node,
            inboxes: BTreeMap::new(),
            closed: Vec::new(),
            syncs: VecDeque::new(),
            syncs_at_once: true,
            next_connection: 0,
        };
        server.perform(effects);
        server
    }

    /// The process is killed and another started: what was appended is there.
    pub(crate) fn restart(self) -> Self {
        let now = Now {
            monotonic: Instant(0),
            wall: self.now.wall + 1_000,
        };
        assert!(!self.config.log_dirs.is_empty());
        Self::start_on(self.config, self.store, now)
    }

    pub(crate) fn handle(&mut self, event: ZooKeeperEvent) {
        self.drive(|node, cx| node.deliver(cx, Message::ZooKeeper(event)));
    }

    fn drive(
        &mut self,
        act: impl FnOnce(&mut Node<MemoryStore>, &mut Cx<'_, MemoryStore>) -> Vec<Effect<MemoryStore>>,
    ) {
        let mut effects = Effects::default();
        let mut traces = Traces::default();
        let mut cx = Cx {
            now: self.now,
            store: &mut self.store,
            compressors: &Compressors::default(),
            effects: &mut effects,
            traces: &mut traces,
        };
        let effects = act(&mut self.node, &mut cx);
        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<Effect<MemoryStore>>) {
        for effect in effects {
            match effect {
                Effect::Send { connection, frame } => {
                    let pieces = frame.chunks.into_iter().flat_map(|chunk| match chunk {
                        Chunk::Bytes(bytes) => bytes,
                        Chunk::Slice(_) => panic!("a slice"),
                    });
                    self.inboxes
                        .entry(connection)
                        .or_default()
                        .push_back(pieces.collect());
                }
                Effect::Close {
                    connection, reason, ..
                } => self.closed.push((connection, reason)),
                Effect::Sync { then, .. } => self.syncs.push_back(then),
                Effect::Halt { reason } => panic!("{reason}"),
                _ => {}
            }
        }

        if self.syncs_at_once {
            self.sync();
        }
    }

    /// Everything that was asked for is on the disk.
    pub(crate) fn sync(&mut self) {
        while let Some(then) = self.syncs.pop_front() {
            self.drive(|node, cx| node.deliver(cx, synced(then, SyncOutcome::Done)));
        }
    }

    /// Advances the clock, and ticks the node at each deadline.
    pub(crate) fn pass(&mut self, ms: i64) {
        let until = self.now.monotonic.plus_ms(ms);
        while let Some(due) = self.node.deadline().filter(|due| *due <= until) {
            let due = due.max(self.now.monotonic);
            self.now.wall += due.ms_since(self.now.monotonic);
            self.now.monotonic = due;
            self.drive(|node, cx| node.tick(cx));
        }
        self.now.wall += until.ms_since(self.now.monotonic);
        self.now.monotonic = until;
    }

    pub(crate) fn connect(&mut self) -> ConnectionId {
        self.next_connection += 1;
        let connection = ConnectionId(self.next_connection);
        self.handle(ZooKeeperEvent::Connected {
            connection,
            host: "127.0.0.1".to_owned(),
        });
        connection
    }

    pub(crate) fn send(&mut self, connection: ConnectionId, frame: Vec<u8>) {
        self.handle(ZooKeeperEvent::Received {
            connection,
            frame: frame.into(),
        });
    }

    /// Asks the broker, on a connection of its own; nothing, if that is closed.
    pub(crate) fn ask_broker<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.ask_at("PLAINTEXT", version, request)
    }

    pub(crate) fn ask_at<R: Request>(
        &mut self,
        listener: &str,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.next_connection += 1;
        let id = ConnectionId(self.next_connection);
        self.node.connect(Peer {
            id,
            listener: listener.into(),
            host: "/127.0.0.1".into(),
        });

        let mut frame = Encoder::new();
        encode_request(&mut frame, version, 5, Some("test".into()), request).unwrap();
        let received = ConnectionEvent::Received(frame.into_bytes().unwrap().slice(4..));
        self.drive(|node, cx| node.deliver(cx, Message::Connection(id, received)));
        let mut answer = Decoder::new(self.received(id)?.slice(4..));
        ResponseHeader::decode(&mut answer, R::API_KEY.response_header_version(version)).unwrap();
        Some(R::Response::decode(&mut answer, version).unwrap())
    }

    /// Asks for a session: a new one, or this.
    pub(crate) fn open(
        &mut self,
        last_zxid_seen: i64,
        timeout_ms: i32,
        old: Option<Session>,
    ) -> Option<Session> {
        let connection = self.connect();
        self.greet(connection, last_zxid_seen, timeout_ms, old)
    }

    /// Opens or resumes a session as a client that has yet to log in.
    pub(crate) fn open_without_login(&mut self, old: Option<Session>) -> Option<Session> {
        self.next_connection += 1;
        let connection = ConnectionId(self.next_connection);
        self.handle(ZooKeeperEvent::ConnectedWithoutLogin {
            connection,
            host: "127.0.0.1".to_owned(),
        });
        self.greet(connection, 0, 10_000, old)
    }

    fn greet(
        &mut self,
        connection: ConnectionId,
        last_zxid_seen: i64,
        timeout_ms: i32,
        old: Option<Session>,
    ) -> Option<Session> {
        let mut frame = Writer::default();
        frame
            .int(0)
            .long(last_zxid_seen)
            .int(timeout_ms)
            .long(old.map_or(0, |old| old.id));
        frame
            .buffer(Some(&old.map_or([0; 16], |old| old.password)))
            .boolean(false);
        self.send(connection, frame.into_bytes());

        let answer = self.received(connection)?;
        let mut reader = Reader::new(&answer[4..]);
        assert_eq!(reader.int(), Ok(0));
        let timeout_ms = reader.int().unwrap();
        let id = reader.long().unwrap();
        let password = reader.buffer().unwrap().unwrap().try_into().unwrap();
        assert_eq!((reader.boolean(), reader.is_empty()), (Ok(false), true));

        (id != 0).then_some(Session {
            connection,
            id,
            timeout_ms,
            password,
        })
    }

    pub(crate) fn session(&mut self) -> Session {
        self.open(0, 10_000, None).unwrap()
    }

    /// The next frame that a client got, with its length in front.
    pub(crate) fn received(&mut self, connection: ConnectionId) -> Option<Bytes> {
        self.inboxes.get_mut(&connection)?.pop_front()
    }

    pub(crate) fn next_reply(&mut self, of: Session) -> Option<Reply> {
        let frame = self.received(of.connection)?;
        let mut reader = Reader::new(&frame);
        assert_eq!(usize::try_from(reader.int().unwrap()), Ok(frame.len() - 4));
        let xid = reader.int().unwrap();
        let zxid = reader.long().unwrap();
        let error = reader.int().unwrap();
        Some(Reply {
            xid,
            zxid,
            error,
            body: frame[20..].to_vec(),
        })
    }

    /// Sends a request and does not look at the answer.
    pub(crate) fn post(&mut self, of: Session, xid: i32, op: i32, write: impl FnOnce(&mut Writer)) {
        let mut frame = Writer::default();
        write(frame.int(xid).int(op));
        self.send(of.connection, frame.into_bytes());
    }

    /// Sends one and takes the answer, which comes at once: the body, or the error.
    pub(crate) fn ask(
        &mut self,
        of: Session,
        op: i32,
        write: impl FnOnce(&mut Writer),
    ) -> Result<Vec<u8>, i32> {
        self.post(of, 99, op, write);
        let reply = self.next_reply(of).expect("an answer");
        assert_eq!(reply.xid, 99);
        if reply.error == 0 {
            Ok(reply.body)
        } else {
            Err(reply.error)
        }
    }

    /// Creates a znode that everybody may do everything with: its path.
    pub(crate) fn create(&mut self, of: Session, path: &str, mode: i32) -> Result<String, i32> {
        let body = self.ask(of, op::CREATE, |frame| create(frame, path, mode))?;
        Ok(Reader::new(&body).string().unwrap().to_owned())
    }

    /// Creates one with this data.
    pub(crate) fn write(&mut self, of: Session, path: &str, data: &str) -> Result<(), i32> {
        let open =
            |frame: &mut Writer, perms| _ = frame.int(perms).string("world").string("anyone");
        self.ask(of, op::CREATE, |frame| {
            frame
                .string(path)
                .buffer(Some(data.as_bytes()))
                .vector([31].into_iter(), open)
                .int(0);
        })
        .map(|_| ())
    }

    pub(crate) fn set(
        &mut self,
        of: Session,
        path: &str,
        data: &[u8],
        version: i32,
    ) -> Result<(), i32> {
        self.ask(of, op::SET_DATA, |frame| {
            _ = frame.string(path).buffer(Some(data)).int(version);
        })
        .map(|_| ())
    }

    pub(crate) fn delete(&mut self, of: Session, path: &str) -> Result<(), i32> {
        self.ask(of, op::DELETE, |frame| _ = frame.string(path).int(-1))
            .map(|_| ())
    }

    pub(crate) fn exists(&mut self, of: Session, path: &str, watch: bool) -> bool {
        self.ask(of, op::EXISTS, |frame| {
            _ = frame.string(path).boolean(watch);
        })
        .is_ok()
    }

    pub(crate) fn get(&mut self, of: Session, path: &str) -> Result<Vec<u8>, i32> {
        let body = self.ask(of, op::GET_DATA, |frame| {
            _ = frame.string(path).boolean(false);
        })?;
        Ok(Reader::new(&body)
            .buffer()
            .unwrap()
            .unwrap_or_default()
            .to_vec())
    }

    pub(crate) fn children(&mut self, of: Session, path: &str) -> Vec<String> {
        let body = self
            .ask(of, op::GET_CHILDREN, |frame| {
                _ = frame.string(path).boolean(false);
            })
            .unwrap();
        Reader::new(&body)
            .vector(|reader| reader.string().map(str::to_owned))
            .unwrap()
    }
}

/// The body of a create.
pub(crate) fn create(frame: &mut Writer, path: &str, mode: i32) {
    frame.string(path).buffer(Some(b"data"));
    frame.vector([31].into_iter(), |frame, perms| {
        _ = frame.int(perms).string("world").string("anyone");
    });
    frame.int(mode);
}

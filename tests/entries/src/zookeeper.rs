//! Clients of ZooKeeper that may ask anything: operations on few paths with fields of any sense,
//! and frames that are none. Nothing panics, answers keep their order, and another life of the
//! server goes on with what there was.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::time::{Instant, Now};
use ottla_log::MemoryStore;
use ottla_node::config::BrokerConfig;
use ottla_node::coordinator::Token;
use ottla_node::machine::{Chunk, Effect, SyncOutcome};
use ottla_node::zookeeper::ZooKeeperEvent;
use ottla_node::zookeeper::jute::{Reader, Writer};
use ottla_planted::Planted;
use ottla_sim::Host;

use super::Choices;

const STEPS_MAX: usize = 64;
const CLIENTS: usize = 3;
const PATHS: [&str; 9] = [
    "/",
    "/a",
    "/a/b",
    "/a/",
    "/b",
    "/zookeeper/config",
    "a",
    "",
    "/a/b/c",
];
const OPERATIONS: [i32; 26] = [
    1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 13, 14, 15, 17, 18, 19, 21, 22, 101, 103, 104, 105, 106,
    107, -11,
];
/// The most fields in a request's body. Each operation reads only as many as it needs.
const FIELDS_MAX: usize = 6;

struct Server {
    host: Host<MemoryStore>,
    now: Instant,
    /// The numbers of what was asked and not answered.
    clients: BTreeMap<ConnectionId, VecDeque<i32>>,
}

pub(crate) fn run(input: &[u8]) {
    let mut choices = Choices(input);
    let host = Host::new(
        Arc::new(BrokerConfig::default()),
        MemoryStore::new(),
        Planted::default(),
    );
    let mut server = Server {
        host,
        now: Instant(1_000_000),
        clients: BTreeMap::new(),
    };
    server.start(1);

    for step in 0..STEPS_MAX {
        if choices.is_over() {
            break;
        }

        let client = ConnectionId(1 + choices.below(CLIENTS) as u64);
        server.connect(client);
        match choices.byte() {
            0..=9 => server.wait(choices.number::<2>()),
            10..=15 => server.disconnect(client),
            16..=19 => {
                server.host.crash();
                server.start(step as u64 + 2);
            }
            // A request forwarded by another server.
            20..=22 => {
                let count = choices.below(100);
                let data = Bytes::from([&[1], choices.bytes(count)].concat());
                let token = Token {
                    connection: client,
                    request: step as u64,
                };
                server.tell(ZooKeeperEvent::Asked { token, data });
            }
            23..=40 => {
                let count = choices.below(100);
                let frame = Bytes::copy_from_slice(choices.bytes(count));
                // It may be an answerable request by chance.
                server.clients.insert(client, VecDeque::new());
                server.tell(ZooKeeperEvent::Received {
                    connection: client,
                    frame,
                });
                server
                    .clients
                    .get_mut(&client)
                    .into_iter()
                    .for_each(VecDeque::clear);
            }
            _ => {
                let xid = step as i32 + 1;
                let op = OPERATIONS[choices.below(OPERATIONS.len())];
                let mut frame = Writer::default();
                frame.int(xid).int(op);
                (0..1 + choices.below(FIELDS_MAX)).for_each(|_| field(&mut frame, &mut choices));
                server.clients.entry(client).or_default().push_back(xid);
                server.tell(ZooKeeperEvent::Received {
                    connection: client,
                    frame: frame.into_bytes().into(),
                });
            }
        }
    }
    server.wait(120_000);
}

fn field(frame: &mut Writer, choices: &mut Choices<'_>) {
    match choices.below(8) {
        0..=2 => frame.string(PATHS[choices.below(PATHS.len())]),
        3 => frame.buffer(Some(choices.bytes(3))),
        4 => frame.int(choices.below(7) as i32 - 1),
        5 => frame
            .int(OPERATIONS[choices.below(OPERATIONS.len())])
            .boolean(choices.one_in(4))
            .int(-1),
        6 => frame.vector([31].into_iter(), |frame, perms| {
            _ = frame.int(perms).string("world").string("anyone");
        }),
        _ => frame.boolean(choices.one_in(2)),
    };
}

impl Server {
    fn start(&mut self, seed: u64) {
        self.clients.clear();
        let effects = self.host.start(self.now(), seed).expect("it starts");
        self.carry_out(effects);
        let effects = self.host.open_zookeeper(self.now()).expect("it opens");
        self.carry_out(effects);
    }

    fn now(&self) -> Now {
        Now {
            monotonic: self.now,
            wall: 1_760_000_000_000 + i64::try_from(self.now.0 / 1_000).expect("not for ever"),
        }
    }

    fn tell(&mut self, event: ZooKeeperEvent) {
        let effects = self.host.tell_zookeeper(self.now(), event);
        self.carry_out(effects);
    }

    /// Opens a session by a new connection.
    fn connect(&mut self, connection: ConnectionId) {
        if self.clients.contains_key(&connection) {
            return;
        }

        self.tell(ZooKeeperEvent::Connected {
            connection,
            host: "10.0.0.1".to_owned(),
        });
        let mut frame = Writer::default();
        frame
            .int(0)
            .long(0)
            .int(10_000)
            .long(0)
            .buffer(Some(&[0; 16]))
            .boolean(false);

        self.tell(ZooKeeperEvent::Received {
            connection,
            frame: frame.into_bytes().into(),
        });
        self.clients.insert(connection, VecDeque::new());
    }

    fn disconnect(&mut self, connection: ConnectionId) {
        self.clients.remove(&connection);
        self.tell(ZooKeeperEvent::Closed(connection));
    }

    fn wait(&mut self, ms: u64) {
        let until = self.now.plus_ms(i64::try_from(ms).expect("not for ever"));
        while let Some(due) = self.host.deadline().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            let effects = self.host.tick(self.now());
            self.carry_out(effects);
        }
        self.now = until;
    }

    fn carry_out(&mut self, effects: Vec<Effect<MemoryStore>>) {
        self.host.take_traces();
        for effect in effects {
            match effect {
                Effect::Sync { then, .. } => {
                    let effects = self.host.synced(self.now(), then, SyncOutcome::Done);
                    self.carry_out(effects);
                }
                Effect::Send { connection, frame } => {
                    let pieces = frame.chunks.into_iter().flat_map(|chunk| match chunk {
                        Chunk::Bytes(bytes) => bytes,
                        Chunk::Slice(_) => panic!("nothing comes from a file"),
                    });
                    self.answered(connection, &pieces.collect::<Vec<_>>());
                }
                Effect::Close { connection, .. } => _ = self.clients.remove(&connection),
                Effect::Halt { reason } => panic!("the node gave up: {reason}"),
                _ => {}
            }
        }
    }

    fn answered(&mut self, connection: ConnectionId, answer: &[u8]) {
        let Some(asked) = self.clients.get_mut(&connection) else {
            return;
        };
        let mut reader = Reader::new(answer);
        reader.int().expect("a length");
        let xid = reader.int().expect("a header");
        if let Some(next) = asked.pop_front_if(|_| xid != -1) {
            assert_eq!(xid, next, "answers keep their order");
        }
    }
}

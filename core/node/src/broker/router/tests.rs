//! A node with one mailbox for each machine, served in a random order, as threads serve them.

use std::collections::{BTreeMap, VecDeque};

use crate::trace::Traces;
use ottla_base::rng::Rng;
use ottla_base::time::Now;
use ottla_log::MemoryStore;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{CreateTopicsRequest, FetchRequest};
use ottla_protocol::{Decoder, Encoder, Message as _, Request, encode_request};
use ottla_record::Compressors;

use super::*;
use crate::broker::{Node, Peer};
use crate::config::BrokerConfig;
use crate::machine::{Chunk, Cx, Effect, Effects};

const CLIENT: ConnectionId = ConnectionId(1);
/// Its header is the correlation id alone.
const VERSION: i16 = 4;

struct Shell<'a> {
    cx: Cx<'a, MemoryStore>,
    node: Node<MemoryStore>,
    mailboxes: BTreeMap<String, VecDeque<Message<MemoryStore>>>,
    rng: Rng,
}

impl Shell<'_> {
    fn post(&mut self, messages: impl IntoIterator<Item = Message<MemoryStore>>) {
        for message in messages {
            let machine = match &message {
                Message::Shard(id, _) => format!("{id:?}"),
                other => format!("{:?}", std::mem::discriminant(other)),
            };
            self.mailboxes
                .entry(machine)
                .or_default()
                .push_back(message);
        }
    }

    /// Serves mailboxes until the client gets an answer, or all are empty.
    fn run(&mut self) -> Option<Decoder> {
        loop {
            let mut answer = None;
            for effect in self.cx.effects.drain().collect::<Vec<_>>() {
                match effect {
                    Effect::Tell(message) => self.post([message]),
                    Effect::Sync { then, .. } => self.post([synced(then, SyncOutcome::Done)]),
                    Effect::Publish(it) => {
                        self.post(announcements(self.node.shards.len(), [CLIENT].iter(), &it));
                    }
                    Effect::Send { frame, .. } => answer = frame.chunks.into_iter().next(),
                    _ => {}
                }
            }

            if let Some(Chunk::Bytes(bytes)) = answer {
                return Some(Decoder::new(bytes.slice(8..)));
            }
            self.mailboxes.retain(|_, mailbox| !mailbox.is_empty());
            let chosen = self.rng.below(self.mailboxes.len().max(1) as u64) as usize;
            let message = self.mailboxes.values_mut().nth(chosen)?.pop_front()?;
            self.node.handle(&mut self.cx, message);
        }
    }

    fn call<R: Request>(&mut self, request: &R) -> Option<R::Response> {
        let mut encoder = Encoder::new();
        encode_request(&mut encoder, VERSION, 0, None, request).unwrap();
        let frame = encoder.into_bytes().unwrap().slice(4..);
        self.post([Message::Connection(
            CLIENT,
            ConnectionEvent::Received(frame),
        )]);
        self.run()
            .map(|mut body| R::Response::decode(&mut body, VERSION).unwrap())
    }
}

#[test]
fn a_new_topic_is_served_at_once_in_any_order_of_machines() {
    for seed in 0..50 {
        let store = &mut MemoryStore::new();
        let effects = &mut Effects::default();
        let traces = &mut Traces::default();
        let mut cx = Cx {
            now: Now::default(),
            store,
            compressors: &Compressors::default(),
            effects,
            traces,
        };
        let config = BrokerConfig {
            ottla_log_reserve_bytes: 0,
            ..BrokerConfig::default()
        };
        let mut node = Node::open(&mut cx, Arc::new(config), seed).unwrap();
        node.connect(Peer {
            id: CLIENT,
            listener: "PLAINTEXT".into(),
            host: "/h".into(),
        });

        let mut shell = Shell {
            cx,
            node,
            mailboxes: BTreeMap::new(),
            rng: Rng::from_seed(seed),
        };

        let topic = CreatableTopic {
            name: "t".into(),
            num_partitions: 8,
            replication_factor: 1,
            ..Default::default()
        };
        let created = shell.call(&CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        });
        assert_eq!(created.unwrap().topics[0].error_code, 0, "seed {seed}");

        let partitions = (0..8)
            .map(|partition| FetchPartition {
                partition,
                ..Default::default()
            })
            .collect();
        let topics = vec![FetchTopic {
            topic: "t".into(),
            partitions,
            ..Default::default()
        }];
        let fetch = FetchRequest {
            topics,
            ..Default::default()
        };
        let fetched = shell.call(&fetch).unwrap();
        let errors: Vec<_> = fetched.responses[0]
            .partitions
            .iter()
            .map(|it| it.error_code)
            .collect();

        assert_eq!(errors, [0; 8], "seed {seed}");

        // A fetch that waits is forgotten with its connection.
        let waiting =
            |shell: &Shell<'_>| format!("{:?}", shell.node.shards).contains(&format!("{CLIENT:?}"));
        assert!(
            shell
                .call(&FetchRequest {
                    min_bytes: 1,
                    max_wait_ms: 500,
                    ..fetch
                })
                .is_none()
        );
        assert!(waiting(&shell));
        shell.post(closed(shell.node.shards.len(), CLIENT));
        assert!(shell.run().is_none() && !waiting(&shell), "seed {seed}");
    }
}

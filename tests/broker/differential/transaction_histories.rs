//! The transaction coordinator: drawn histories of one transactional id, and requests at their
//! bounds.

use ottla_base::rng::Rng;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ListTransactionsRequest,
    OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use ottla_protocol::{ApiKey, ErrorCode, Str, Uuid};
use ottla_tests::batch::Batch;

use crate::differential::family;
use crate::differential::session::{KEPT, Session};

const STEPS: usize = 150;

#[test]
fn transactions() {
    let apis = [
        ApiKey::AddPartitionsToTxn,
        ApiKey::AddOffsetsToTxn,
        ApiKey::EndTxn,
        ApiKey::TxnOffsetCommit,
        ApiKey::DescribeTransactions,
        ApiKey::ListTransactions,
    ];
    family(
        "transactions",
        &apis,
        &[("history", history), ("bounds", bounds)],
    );
}

/// A producer of one transactional id, with a topic of two partitions and a group.
#[derive(Clone)]
struct Producer {
    name: Str,
    topic: (Str, Uuid),
    id: i64,
    epoch: i16,
    sequences: [i32; 2],
}

impl Producer {
    /// Waits for both coordinators, and gets an id.
    fn start(session: &mut Session) -> Self {
        // Producer id 0 is not masked.
        session.producer_id();
        let mut it = Self {
            name: session.name("id"),
            topic: session.topic("t", 2, KEPT),
            id: -1,
            epoch: -1,
            sequences: [0; 2],
        };
        session.until("coordinators", |session| {
            for key_type in [0, 1] {
                session.quietly_at(
                    &FindCoordinatorRequest {
                        key: it.name.clone(),
                        key_type,
                        ..Default::default()
                    },
                    3,
                );
            }

            let is_ready = session.quietly_at(&it.offset_fetch(), 7).error_code == 0
                && session.quietly(&it.describe()).transaction_states[0].error_code
                    == ErrorCode::TransactionalIdNotFound.code()
                && session
                    .quietly(&ListTransactionsRequest::default())
                    .error_code
                    == 0;
            is_ready.then_some(())
        });

        let first = session
            .ask("the first epoch", &it.init())
            .expect("an answer");
        it.go_on(first.producer_id, first.producer_epoch);
        it
    }

    fn go_on(&mut self, id: i64, epoch: i16) {
        if id >= 0 && (id, epoch) != (self.id, self.epoch) {
            self.id = id;
            self.epoch = epoch;
            self.sequences = [0; 2];
        }
    }

    fn init(&self) -> InitProducerIdRequest {
        InitProducerIdRequest {
            transactional_id: Some(self.name.clone()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        }
    }

    fn add(&self, topics: &[(&Str, i32)]) -> AddPartitionsToTxnRequest {
        let topic = |(name, index): &(&Str, i32)| AddPartitionsToTxnTopic {
            name: (*name).clone(),
            partitions: vec![*index],
        };
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: topics.iter().map(topic).collect(),
            ..Default::default()
        }
    }

    fn add_as_broker(
        &self,
        topics: &[(&Str, i32)],
        verify_only: bool,
    ) -> AddPartitionsToTxnRequest {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            verify_only,
            topics: self.add(topics).v3_and_below_topics,
        };
        AddPartitionsToTxnRequest {
            transactions: vec![transaction],
            ..Default::default()
        }
    }

    fn add_offsets(&self) -> AddOffsetsToTxnRequest {
        let transactional_id = self.name.clone();
        let group_id = self.name.clone();
        AddOffsetsToTxnRequest {
            transactional_id,
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id,
        }
    }

    fn produce(&self, index: i32) -> ProduceRequest {
        let batch = Batch {
            attributes: 1 << 4,
            ..Batch::of(2)
        }
        .sequenced(self.id, self.epoch, self.sequences[index as usize]);
        let partition_data = vec![PartitionProduceData {
            index,
            records: batch.encode().into(),
        }];
        ProduceRequest {
            transactional_id: Some(self.name.clone()),
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![TopicProduceData {
                name: self.topic.0.clone(),
                topic_id: self.topic.1,
                partition_data,
            }],
        }
    }

    fn commit_offset(&self, partition_index: i32, committed_offset: i64) -> TxnOffsetCommitRequest {
        let partitions = vec![TxnOffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        }];
        TxnOffsetCommitRequest {
            transactional_id: self.name.clone(),
            group_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: self.topic.0.clone(),
                topic_id: self.topic.1,
                partitions,
            }],
            ..Default::default()
        }
    }

    fn end(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        }
    }

    fn describe(&self) -> DescribeTransactionsRequest {
        DescribeTransactionsRequest {
            transactional_ids: vec![self.name.clone()],
        }
    }

    fn offset_fetch(&self) -> OffsetFetchRequest {
        let topics = vec![OffsetFetchRequestTopic {
            name: self.topic.0.clone(),
            partition_indexes: vec![0, 1],
        }];
        OffsetFetchRequest {
            group_id: self.name.clone(),
            topics: Some(topics),
            require_stable: true,
            ..Default::default()
        }
    }

    /// Waits until no marker is on its way, and notes all that can be seen. True if one is open.
    fn look(&mut self, session: &mut Session, label: &str) -> bool {
        let state = session.until("the end of a transaction", |session| {
            let state = session
                .quietly(&self.describe())
                .transaction_states
                .remove(0);
            (!state.transaction_state.starts_with("Prepare")).then_some(state)
        });
        self.go_on(state.producer_id, state.producer_epoch);
        session.ask(&format!("after {label}"), &self.describe());
        session.ask_at(&format!("offsets after {label}"), &self.offset_fetch(), 7);

        let partitions = [0, 1].map(|partition| FetchPartition {
            partition,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        });
        let topics = vec![FetchTopic {
            topic: self.topic.0.clone(),
            partitions: partitions.into(),
            ..Default::default()
        }];
        let fetched = session.quietly_at(
            &FetchRequest {
                isolation_level: 1,
                topics,
                ..Default::default()
            },
            11,
        );

        for it in &fetched.responses[0].partitions {
            let aborted: Vec<_> = it
                .aborted_transactions
                .iter()
                .flatten()
                .map(|it| it.first_offset)
                .collect();
            let log = format!(
                "stable to {} of {}, aborted at {aborted:?}",
                it.last_stable_offset, it.high_watermark
            );
            session
                .transcript
                .say(label, &format!("partition {}", it.partition_index), &log);
        }
        &*state.transaction_state == "Ongoing"
    }
}

/// The version of Produce that a client with this session's EndTxn has.
fn produce_version(session: &Session) -> i16 {
    [3, 7, 8, 10, 11, 13][session
        .version::<EndTxnRequest>()
        .expect("EndTxn is served") as usize]
}

fn history(session: &mut Session) {
    let mut producer = Producer::start(session);
    let mut rng = Rng::from_seed(produce_version(session) as u64);
    let mut is_open = false;
    for step in 0..STEPS {
        let kind = rng.below(14);
        let index = rng.below(2) as i32;
        let flag = rng.chance(1, 2);
        let (id_off, epoch_off) = [(0, -1), (0, -1), (0, 1), (1_000_000, 0)]
            .get(rng.below(16) as usize)
            .copied()
            .unwrap_or_default();
        let it = Producer {
            id: producer.id + id_off,
            epoch: (producer.epoch + epoch_off).max(0),
            ..producer.clone()
        };

        let label =
            format!("step {step} ({kind}, {index}, {flag}, id {id_off:+}, epoch {epoch_off:+})");
        let place = [(&it.topic.0, index)];
        match kind {
            0 if flag => _ = session.ask(&label, &it.init()),
            // Apache Kafka lets a fenced producer abort its successor's transaction; Ottla does
            // not.
            0 if is_open && epoch_off != 0 => {}
            0 => {
                _ = session.ask(
                    &label,
                    &InitProducerIdRequest {
                        producer_id: it.id,
                        producer_epoch: it.epoch,
                        ..it.init()
                    },
                );
            }
            1..=3 => {
                _ = session
                    .ask(&label, &it.add(&place))
                    .or_else(|| session.ask(&label, &it.add_as_broker(&place, flag)));
            }
            // A log takes a newer epoch as it comes, and Apache Kafka keeps it in mind even if
            // refused.
            4..=7 | 9 | 10 if epoch_off > 0 => {}
            4..=7 => {
                let answer = session
                    .ask_at(&label, &it.produce(index), produce_version(session))
                    .expect("an answer");
                if answer.responses[0].partition_responses[0].error_code == 0 {
                    producer.sequences[index as usize] += 2;
                }
            }
            8 => _ = session.ask(&label, &it.add_offsets()),
            9 | 10 => _ = session.ask(&label, &it.commit_offset(index, step as i64)),
            _ => _ = session.ask(&label, &it.end(flag)),
        }
        is_open = producer.look(session, &label);
    }
    session.quietly(&producer.init());
}

fn bounds(session: &mut Session) {
    let mut it = Producer::start(session);
    for transaction_timeout_ms in [-1, 0, 900_001] {
        session.ask(
            &format!("a timeout of {transaction_timeout_ms}"),
            &InitProducerIdRequest {
                transaction_timeout_ms,
                ..it.init()
            },
        );
    }

    for (label, other) in [
        ("an unknown topic", session.name("missing")),
        ("an internal topic", "__consumer_offsets".into()),
    ] {
        let topics = [(&it.topic.0, 0), (&other, 0)];
        session
            .ask(label, &it.add(&topics))
            .or_else(|| session.ask(label, &it.add_as_broker(&topics, true)));
    }

    for (label, name) in [
        ("an unknown id", session.name("unknown")),
        ("an empty id", Str::default()),
    ] {
        let other = Producer { name, ..it.clone() };
        session.ask(&format!("{label} adds"), &other.add(&[(&it.topic.0, 0)]));
        session.ask(&format!("{label} adds offsets"), &other.add_offsets());
        session.ask(
            &format!("{label} commits offsets"),
            &other.commit_offset(0, 1),
        );
        session.ask(&format!("{label} ends"), &other.end(true));
        session.ask(&format!("{label} is described"), &other.describe());
    }

    session.quietly(&it.add_offsets());
    session.quietly_at(&it.add(&[(&it.topic.0, 0)]), 3);
    session.ask("offsets of an unknown partition", &it.commit_offset(7, 1));
    session.ask(
        "offsets of a member",
        &TxnOffsetCommitRequest {
            generation_id: 3,
            member_id: "m".into(),
            ..it.commit_offset(0, 1)
        },
    );

    let version = produce_version(session);
    session.ask_at(
        "a first sequence above 0",
        &Producer {
            sequences: [5; 2],
            ..it.clone()
        }
        .produce(0),
        version,
    );
    session.ask_at("refused first", &it.produce(1), version);
    session.quietly_at(&it.add(&[(&it.topic.0, 1)]), 3);
    session.ask_at(
        "the batch behind it",
        &Producer {
            sequences: [2; 2],
            ..it.clone()
        }
        .produce(1),
        version,
    );

    it.look(session, "all that");
    let own = ListTransactionsRequest {
        producer_id_filters: vec![it.id],
        ..Default::default()
    };
    for state in ["Ongoing", "Empty", "Dead", "ongoing"] {
        session.ask(
            state,
            &ListTransactionsRequest {
                state_filters: vec![state.into()],
                ..own.clone()
            },
        );
    }

    session.ask(
        "older than an hour",
        &ListTransactionsRequest {
            duration_filter: 3_600_000,
            ..own.clone()
        },
    );

    for pattern in ["", "id", ".*-id", "("] {
        let request = ListTransactionsRequest {
            transactional_id_pattern: Some(pattern.into()),
            ..own.clone()
        };
        session.ask(&format!("the pattern `{pattern}`"), &request);
    }
    session.ask("the end", &it.end(false));
}

//! What a coordinator answers that cannot commit, as one that was replaced and does not know it.

use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;

use super::*;
use crate::coordinator::{Append, Appended, Runtime};

const NOW: Now = Now { monotonic: Instant(0), wall: 0 };
const KNOWN: Producer = Producer { id: 7, epoch: 3 };

/// The length of a log whose followers are gone.
struct Uncommitted(i64);

impl Append<TransactionRecord> for Uncommitted {
    fn next_offset(&self) -> i64 {
        self.0
    }

    fn append(&mut self, _: Now, records: &[TransactionRecord]) -> Result<Appended, ErrorCode> {
        let base_offset = self.0;
        self.0 += i64::try_from(records.len()).unwrap();
        Ok(Appended { base_offset, high_watermark: 0 })
    }
}

/// The errors that a step is told at once, and those that it is told after a commit.
fn told(id: &str, step: Step) -> [Vec<ErrorCode>; 2] {
    let coordinator = TransactionCoordinator {
        marker_wait_ms: 100,
        id_expiration_ms: 1_000,
        cluster_version: EPOCH_BUMP_VERSION,
        planted: Planted::default(),
        sessions: BTreeMap::new(),
        timers: Timers::default(),
        written: Str::default(),
    };
    let state = Transactions::default().insert("known".into(), Arc::new(Transaction::empty(KNOWN, 1_000, 0)));
    let mut runtime = Runtime::loaded(coordinator, state, NOW, Rng::from_seed(1));
    let token = Token { connection: ConnectionId(1), request: 1 };
    let request = TransactionRequest::Step(id.to_owned().into(), step);
    runtime.submit(NOW, &mut Uncommitted(0), token, request);
    [0, 1].map(|high_watermark| {
        runtime.high_watermark_advanced(high_watermark);
        let errors = runtime.take_ready().into_iter().map(|(_, answer)| match answer {
            TransactionResponse::Producer(Err(error)) => error,
            TransactionResponse::Added(_, errors) => errors.into_values().next().unwrap(),
            other => panic!("{other:?}"),
        });
        errors.collect()
    })
}

fn commit(producer: Producer) -> Step {
    Step::End { producer, is_commit: true, version: EPOCH_BUMP_VERSION }
}

fn add(producer: Producer, mode: AddMode) -> Step {
    let partitions = [TopicPartition { topic: "t".into(), partition: 0 }].into();
    Step::Add(AddPartitions { producer, partitions, mode })
}

#[test]
fn a_step_that_a_successor_may_know_better_is_refused_only_after_a_commit() {
    for (id, step, error) in [
        ("known", commit(KNOWN), ErrorCode::InvalidTxnState),
        ("known", add(KNOWN.bumped(), AddMode::Implicit), ErrorCode::ProducerFenced),
        ("known", add(KNOWN, AddMode::Verify), ErrorCode::TransactionAbortable),
        ("new", add(KNOWN, AddMode::Implicit), ErrorCode::InvalidProducerIdMapping),
    ] {
        assert_eq!(told(id, step.clone()), [vec![], vec![error]], "{step:?}");
    }
}

#[test]
fn an_older_epoch_is_refused_at_once() {
    let zombie = Producer { epoch: 1, ..KNOWN };
    assert_eq!(told("known", commit(zombie)), [vec![ErrorCode::ProducerFenced], vec![]]);
}

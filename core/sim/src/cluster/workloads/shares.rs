//! At least once: the members of a share group consume a topic as a queue.

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::share_consumer::{
    AcknowledgeType, Receipt, ShareConsumer, ShareConsumerConfig, ShareEvent,
};
use ottla_node::broker::internal_topics::SHARE_STATE_TOPIC;
use ottla_protocol::ErrorCode;

use super::reader::number;
use crate::ProcessId;
use crate::checks::Checker;
use crate::cluster::model::{Entry, Kind, Model, RecordLocation, TOPICS};
use crate::cluster::operation::{Operation, Setting};
use crate::cluster::plan::one_of;
use crate::cluster::{Fault, Promise, Scenario};
use crate::delivery::client::Client;

const GROUP: &str = "queue";
const INPUT: &str = TOPICS[0];
const DEAD_LETTERS: &str = "dlq.queue";
const WORKERS: usize = 3;
const DELIVERY_LIMIT: i16 = 10;
const SETTINGS: &[Setting] = &[
    ("errors.deadletterqueue.copy.record.enable", "true"),
    ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
    ("share.auto.offset.reset", "earliest"),
    ("share.delivery.count.limit", "10"),
    ("share.partition.max.record.locks", "100"),
];

/// The simulated workload in which a share group consumes a topic.
#[derive(Clone, Debug)]
pub(crate) struct Queue {
    workers: [Worker; WORKERS],
    jobs: BTreeMap<RecordLocation, AcknowledgementHistory>,
}

/// A share consumer, with the records that it has acquired and still holds.
#[derive(Clone, Debug)]
struct Worker {
    process: ProcessId,
    held: Vec<Receipt>,
}

/// The history of how the simulated share consumers have accepted or rejected one record.
#[derive(Clone, Debug, Default)]
struct AcknowledgementHistory {
    /// The committed length of the state topic when a worker first accepted or rejected the record.
    finished_at: Option<i64>,
    /// How often a worker has accepted or rejected it. An expired lock makes that more than once.
    verdicts: u32,
    confirmed: Option<AcknowledgeType>,
}

impl Queue {
    /// Starts the share group workload: configures the group, waits for a healthy cluster and
    /// spawns the share consumers.
    pub(crate) fn start(run: &mut Scenario) -> Self {
        run.admin
            .queue
            .push_back(Operation::SetGroup(GROUP, SETTINGS));
        run.await_health();
        Self {
            workers: std::array::from_fn(|_| Worker::start(run)),
            jobs: BTreeMap::new(),
        }
    }

    /// Polls each share consumer for events and records, and at random lets it acknowledge the
    /// records that it holds.
    pub(crate) fn poll(&mut self, run: &mut Scenario) {
        for worker in &mut self.workers {
            worker.check_events(run, &mut self.jobs);
            worker.take_records(run);
            if !worker.held.is_empty() && run.rng.chance(1, 2) {
                worker.acknowledge_held(run, &mut self.jobs);
            }
        }
    }

    /// Replaces a random share consumer. Unless `is_killed`, the old one stays as a zombie that
    /// keeps its connections and never acknowledges its records.
    pub(crate) fn replace_worker(&mut self, run: &mut Scenario, is_killed: bool) {
        let index = run.rng.below(WORKERS as u64) as usize;
        let old = std::mem::replace(&mut self.workers[index], Worker::start(run));
        if is_killed {
            run.world.reap(old.process);
        } else {
            run.world
                .share_consumer(old.process)
                .subscribe_to(vec!["elsewhere".into()]);
        }
    }

    /// Checks that no record was both accepted by a share consumer and sent to the dead-letter
    /// topic.
    pub(crate) fn inspect(&self, run: &mut Scenario) {
        for number in dead_letters(&run.model) {
            let is_accepted = |place| {
                self.jobs
                    .get(place)
                    .is_some_and(|job| job.confirmed == Some(AcknowledgeType::Accept))
            };
            let places = &run.model.records[number].places;
            run.promises.check(
                Promise::SettledOnce,
                !places.iter().all(is_accepted),
                || format!("the record at {places:?} was accepted, and has a dead letter"),
            );
        }
    }

    /// Returns a message naming a record that the simulated share group has neither accepted nor
    /// dead-lettered, or `None` if all are done.
    pub(crate) fn outstanding(&self, run: &Scenario) -> Option<String> {
        let letters = dead_letters(&run.model);
        run.model.partitions_of(INPUT).find_map(|history| {
            let job = |entry: &Entry| self.jobs.get(&(history.id, entry.offset));
            let is_over = |entry: &Entry| {
                let is_accepted = job(entry).is_some_and(|job| {
                    job.finished_at.is_some() && job.confirmed != Some(AcknowledgeType::Reject)
                });
                // The dead letter of a tombstone or of a damaged record has no number.
                let is_untraceable =
                    entry.kind == Kind::Tombstone || history.damaged.contains(&entry.offset);
                is_accepted
                    || is_untraceable
                    || entry.number.is_some_and(|number| letters.contains(&number))
            };
            let open = history
                .owed(0..history.end(), run.model.latest_time)
                .find(|entry| !is_over(entry))?;
            Some(format!(
                "the share group has not finished offset {} of {}: {:?}",
                open.offset,
                history.name,
                job(open)
            ))
        })
    }
}

/// Lists the records in the dead-letter topic, each by the unique number that the simulated
/// workload gave it.
fn dead_letters(model: &Model) -> BTreeSet<usize> {
    model
        .partitions_of(DEAD_LETTERS)
        .flat_map(|history| &history.entries)
        .filter_map(|entry| entry.number)
        .into_set()
}

/// Tells whether the record at `offset` is a simulated poison message. Share consumers always
/// release it, so it reaches the delivery limit.
fn is_poison(offset: i64) -> bool {
    offset % 50 == 7
}

/// Tells whether the share partition's start offset may have passed a record before its
/// acknowledgement arrived, through a deletion or another consumer's acknowledgement. As in Apache
/// Kafka, the acknowledgement then always succeeds, so its success proves nothing.
fn may_be_below_start(
    model: &Model,
    jobs: &BTreeMap<RecordLocation, AcknowledgementHistory>,
    receipt: Receipt,
) -> bool {
    let history = &model.histories[&receipt.partition];
    let verdicts = |offset| {
        jobs.get(&(receipt.partition, offset))
            .map_or(0, |job| job.verdicts)
    };
    let mut earlier = history
        .owed(0..receipt.offset, model.latest_time)
        .map(|entry| entry.offset);
    receipt.offset < history.removable_below
        || verdicts(receipt.offset) > 1
            && earlier.all(|offset| verdicts(offset) > 0 || is_poison(offset))
}

impl Worker {
    /// Spawns a simulated share consumer with random poll limits, subscribed to the workload's
    /// input topic.
    fn start(run: &mut Scenario) -> Self {
        let config = ShareConsumerConfig {
            session: run.session_config(),
            group_id: GROUP.into(),
            max_poll_records: one_of(&mut run.rng, &[3, 50]),
            limits_records: run.rng.chance(1, 2),
            fetch_max_wait_ms: 300,
        };
        let consumer = ShareConsumer::subscribe(config, vec![INPUT.into()], &mut run.rng);
        Self {
            process: run.world.spawn(Client::Share(consumer)),
            held: Vec::new(),
        }
    }

    /// Checks the simulated share consumer's new events for fatal errors and for records that were
    /// settled twice. Notes each confirmed acceptance or rejection in `jobs`, the acknowledgement
    /// history of each record.
    fn check_events(
        &mut self,
        run: &mut Scenario,
        jobs: &mut BTreeMap<RecordLocation, AcknowledgementHistory>,
    ) {
        use AcknowledgeType::{Accept, Reject};
        for event in run.world.share_consumer(self.process).take_events() {
            // A broker sends a damaged batch until it has found the damage. The worker exits on it.
            if matches!(event, ShareEvent::Fatal(ErrorCode::CorruptMessage))
                && run.faults.contains_key(&Fault::SegmentDamaged)
            {
                run.world.reap(self.process);
                *self = Self::start(run);
                return;
            }

            run.promises.check(
                Promise::MembersServed,
                !matches!(event, ShareEvent::Fatal(_)),
                || format!("{event:?}"),
            );

            let ShareEvent::Acknowledged(receipt, verdict @ (Accept | Reject), ErrorCode::None) =
                event
            else {
                continue;
            };
            if may_be_below_start(&run.model, jobs, receipt) {
                continue;
            }

            let job = jobs.entry((receipt.partition, receipt.offset)).or_default();
            let is_saved = job.finished_at < Some(run.model.length_of(SHARE_STATE_TOPIC));
            run.promises.check(
                Promise::SettledOnce,
                is_saved && job.confirmed.is_none(),
                || format!("{receipt:?} was confirmed twice, or before it was saved: {job:?}"),
            );
            job.confirmed = Some(verdict);
        }
    }

    /// Polls the simulated share consumer, and keeps the records to acknowledge later. Checks that
    /// each is committed and has not exceeded the delivery count limit.
    fn take_records(&mut self, run: &mut Scenario) {
        while let Some(shared) = run.world.share_consumer(self.process).poll() {
            let receipt = shared.receipt;
            let sent = number(&shared.record).and_then(|number| run.model.records.get(number));
            let is_committed =
                sent.is_some_and(|sent| sent.places.contains(&(receipt.partition, receipt.offset)));
            run.promises.check(Checker::ReadInOrder, is_committed, || {
                format!("{shared:?} is not committed")
            });
            run.promises.check(
                Promise::DeliveriesBounded,
                shared.delivery_count <= DELIVERY_LIMIT,
                || format!("delivery {} of {receipt:?}", shared.delivery_count),
            );
            self.held.push(receipt);
        }
    }

    /// Acknowledges each record that this simulated share consumer holds, choosing at random to
    /// accept, release, reject or renew it. Only renewed records stay held. A poison
    /// (unprocessable) record is always released.
    fn acknowledge_held(
        &mut self,
        run: &mut Scenario,
        jobs: &mut BTreeMap<RecordLocation, AcknowledgementHistory>,
    ) {
        self.held.retain(|receipt| {
            let verdict = match run.rng.below(20) {
                _ if is_poison(receipt.offset) => AcknowledgeType::Release,
                0 => AcknowledgeType::Release,
                1 => AcknowledgeType::Renew,
                2 => AcknowledgeType::Reject,
                _ => AcknowledgeType::Accept,
            };
            if matches!(verdict, AcknowledgeType::Accept | AcknowledgeType::Reject) {
                let job = jobs.entry((receipt.partition, receipt.offset)).or_default();
                job.verdicts += 1;
                job.finished_at
                    .get_or_insert(run.model.length_of(SHARE_STATE_TOPIC));
            }

            run.world
                .share_consumer(self.process)
                .acknowledge(*receipt, verdict);
            verdict == AcknowledgeType::Renew
        });
        run.world.tell(self.process, ());
    }
}

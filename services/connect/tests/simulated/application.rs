//! The workers under faults, an operator who changes their connectors, and the books.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use ottla_auth::Keys;
use ottla_base::time::Instant;
use ottla_client::{AutoOffsetReset, Consumer, ConsumerConfig};
use ottla_connect::worker::{
    Effect, Input, Mode, Request, Response, Settings, Unreachable, Worker,
};
use ottla_connect_api::host::InlineHost;
use ottla_connect_api::{Catalogue, MemoryFiles, json};
use ottla_protocol::ApiKey;
use ottla_sim::ProcessId;
use ottla_sim::checks::Checks;
use ottla_sim::delivery::{self, Application};

use crate::simulated::counter::{Counter, PARTITIONS, TOPIC};
use crate::simulated::ledger::Ledger;
use crate::simulated::process::{Plain, Process, Shell};

type Stage = delivery::Stage<Process>;

/// The simulated segments are small.
const WORKER: &str = "
    key.converter=StringConverter
    value.converter=StringConverter
    offset.storage.partitions=2
    status.storage.partitions=1
    config.storage.replication.factor=3
    offset.storage.replication.factor=3
    status.storage.replication.factor=3
    offset.flush.interval.ms=500
    session.timeout.ms=6000
    rebalance.timeout.ms=10000
    task.shutdown.graceful.timeout.ms=2000
    transaction.timeout.ms=4000
    producer.transaction.timeout.ms=4000
    producer.batch.size=2000
    consumer.session.timeout.ms=6000
    consumer.max.poll.interval.ms=10000
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// With exactly once, committed readers see each number once and in order.
    EachOnce,
    /// Each number is in the topic, and in the sink's file.
    NothingLost,
    /// A sink gets no record before the offset that it has sought.
    SeeksHold,
    /// A worker ends only when it is told to, and well.
    NoWorkerFails,
    RequestsAreAnswered,
}

pub struct Workers<const EXACTLY_ONCE: bool> {
    catalogue: Arc<Catalogue>,
    files: MemoryFiles,
    ledger: Ledger,
    end: Arc<AtomicI64>,
    workers: Vec<(ProcessId, Rc<RefCell<Shell>>)>,
    reader: Rc<RefCell<Consumer>>,
    read: [Vec<i64>; PARTITIONS],
    /// The operator's requests. The first is repeated until it succeeds.
    requests: VecDeque<Request>,
    /// The requests under way by their numbers: the worker that has each, and its caller.
    calls: BTreeMap<u64, (ProcessId, Caller)>,
    next_call: u64,
    checks: Checks<Promise>,
}

#[derive(Clone, Copy, PartialEq)]
enum Caller {
    Operator,
    Worker(ProcessId, u64),
}

fn url(at: usize) -> String {
    format!("http://worker{at}/")
}

impl<const EXACTLY_ONCE: bool> Application for Workers<EXACTLY_ONCE> {
    type Program = Process;
    type Promise = Promise;

    const APIS: &'static [ApiKey] = &[
        ApiKey::Produce,
        ApiKey::Heartbeat,
        ApiKey::SyncGroup,
        if EXACTLY_ONCE {
            ApiKey::EndTxn
        } else {
            ApiKey::OffsetCommit
        },
        if EXACTLY_ONCE {
            ApiKey::InitProducerId
        } else {
            ApiKey::ListOffsets
        },
    ];

    fn start(stage: &mut Stage) -> Self {
        let mut catalogue = Catalogue::built_in();
        let end = Arc::default();
        catalogue.add_connector(Arc::new(Counter(Arc::clone(&end))));
        let ledger = Ledger::default();
        catalogue.add_connector(Arc::new(ledger.clone()));

        let config = ConsumerConfig {
            session: stage.session(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            read_committed: true,
            ..Default::default()
        };
        let reader = Rc::new(RefCell::new(Consumer::subscribe(
            config,
            vec![TOPIC.into()],
        )));
        reader.borrow_mut().session().forbid_topic_creation();
        stage.world.spawn(Process::Reader(reader.clone()));

        let sink = |name: &str, class: &str| {
            let config = json!({
                "connector.class": class,
                "file": "out",
                "topics": TOPIC,
                "tasks.max": "2",
                "consumer.override.allow.auto.create.topics": "false",
            });
            Request::new(
                "PUT",
                &format!("/connectors/{name}/config"),
                config.to_string(),
            )
        };
        let requests = [
            Self::put_source(stage),
            sink("sink", "FileStreamSink"),
            sink("ledger", "Ledger"),
        ];

        let mut application = Self {
            catalogue: Arc::new(catalogue),
            files: MemoryFiles::default(),
            ledger,
            end,
            workers: Vec::new(),
            reader,
            read: Default::default(),
            requests: requests.into(),
            calls: BTreeMap::new(),
            next_call: 0,
            checks: Checks::default(),
        };
        application.workers = (0..3).map(|at| application.worker(stage, at)).collect();
        application
    }

    fn poll(&mut self, stage: &mut Stage, is_loaded: bool) {
        if is_loaded && stage.rng.chance(1, 8) {
            self.end.fetch_add(1, Ordering::Relaxed);
        }
        if is_loaded && stage.rng.chance(1, 150) {
            self.disturb(stage);
        }

        let is_asking = self
            .calls
            .values()
            .any(|(_, caller)| *caller == Caller::Operator);
        if let Some(request) = self.requests.front()
            && !is_asking
            && stage.rng.chance(1, 4)
        {
            let at = stage.rng.below(3) as usize;
            self.call(stage, at, request.clone(), Caller::Operator);
        }

        for at in 0..self.workers.len() {
            let effects = std::mem::take(&mut self.workers[at].1.borrow_mut().others);
            for effect in effects {
                self.perform(stage, at, effect);
            }
        }

        for record in self.reader.borrow_mut().poll(usize::MAX) {
            let value = String::from_utf8(record.value.unwrap().into()).unwrap();
            self.read[record.partition as usize]
                .push(value.split_once(' ').unwrap().1.parse().unwrap());
        }
    }

    fn replace_worker(&mut self, stage: &mut Stage, is_killed: bool) {
        let at = stage.rng.below(3) as usize;
        let ms = 1_000 + stage.rng.below(10_000).cast_signed();
        stage.note(format_args!(
            "worker {at} is {}",
            if is_killed { "killed" } else { "frozen" }
        ));

        if is_killed {
            self.restart(stage, at);
        } else {
            self.workers[at].1.borrow_mut().frozen_until = stage.world.now().monotonic.plus_ms(ms);
        }
    }

    fn is_done(&self, _: &Stage) -> bool {
        self.compare(Checks::default()).violations.is_empty()
    }

    fn judge(self, _: &Stage) -> Checks<Promise> {
        self.compare(self.checks.clone())
    }
}

impl<const EXACTLY_ONCE: bool> Workers<EXACTLY_ONCE> {
    fn worker(&self, stage: &mut Stage, at: usize) -> (ProcessId, Rc<RefCell<Shell>>) {
        let session = stage.session();
        let mut keys = Keys::default();
        let servers: Vec<_> = session
            .bootstrap
            .iter()
            .map(|it| format!("{}:{}", it.host, it.port))
            .collect();
        keys.read("worker", WORKER);
        keys.set("bootstrap.servers", &servers.join(","), "");
        keys.set(
            "exactly.once.source.support",
            if EXACTLY_ONCE { "enabled" } else { "disabled" },
            "",
        );

        for prefix in ["", "producer.", "consumer.", "admin."] {
            keys.set(
                &format!("{prefix}request.timeout.ms"),
                &session.request_timeout_ms.to_string(),
                "",
            );
        }

        let settings = Settings::new(
            Mode::Distributed,
            keys,
            &format!("worker{at}"),
            Some(url(at)),
        )
        .unwrap();
        let shell = Rc::new(RefCell::new(Shell {
            host: InlineHost::new(
                self.catalogue.clone(),
                Arc::new(self.files.clone()),
                settings.properties(),
            ),
            worker: Worker::new(
                settings,
                self.catalogue.clone(),
                Arc::new(Plain),
                stage.rng.fork(),
            )
            .unwrap(),
            frozen_until: Instant(0),
            last_tick: stage.world.now(),
            links: Vec::new(),
            others: Vec::new(),
        }));
        (stage.world.spawn(Process::Worker(shell.clone())), shell)
    }

    fn put_source(stage: &mut Stage) -> Request {
        let config = json!({
            "connector.class": "Counter",
            "tasks.max": 1 + stage.rng.below(3),
            "transaction.boundary": (["poll", "interval", "connector"][stage.rng.below(if EXACTLY_ONCE { 3 } else { 1 }) as usize]),
            "topic.creation.default.partitions": PARTITIONS,
            "topic.creation.default.replication.factor": 3,
        });
        Request::new("PUT", "/connectors/source/config", config.to_string())
    }

    /// Jobs move during the faults of nodes too.
    fn disturb(&mut self, stage: &mut Stage) {
        let name = ["source", "sink", "ledger"][stage.rng.below(3) as usize];
        let request = |method, action: &str| {
            Request::new(method, &format!("/connectors/{name}/{action}"), "")
        };
        match stage.rng.below(8) {
            kind @ 0..2 => self.replace_worker(stage, kind == 0),
            2 => {
                let at = stage.rng.below(3) as usize;
                stage.note(format_args!("worker {at} is stopped"));
                stage.world.tell(self.workers[at].0, Input::Stop);
            }
            3 => self
                .requests
                .extend([request("PUT", "pause"), request("PUT", "resume")]),
            4 => self
                .requests
                .extend([request("PUT", "stop"), request("PUT", "resume")]),
            5 => self
                .requests
                .push_back(request("POST", "restart?includeTasks=true")),
            _ => self.requests.push_back(Self::put_source(stage)),
        }
    }

    fn call(&mut self, stage: &mut Stage, at: usize, request: Request, caller: Caller) {
        self.next_call += 1;
        self.calls
            .insert(self.next_call, (self.workers[at].0, caller));
        stage
            .world
            .tell(self.workers[at].0, Input::Request(self.next_call, request));
    }

    fn perform(&mut self, stage: &mut Stage, at: usize, effect: Effect) {
        match effect {
            Effect::Call(id, to, request) => {
                let other = (0..3).find(|other| url(*other) == to).unwrap();
                self.call(
                    stage,
                    other,
                    request,
                    Caller::Worker(self.workers[at].0, id),
                );
            }
            Effect::Respond(number, response) => {
                if let Some((_, caller)) = self.calls.remove(&number) {
                    self.answer(stage, caller, Ok(response));
                }
            }
            Effect::Ended(outcome) => {
                // A worker that starts while a broker is away names the replicas that it lacks.
                let is_excused = outcome
                    .as_ref()
                    .is_err_and(|why| why.contains("replication.factor"));
                self.checks.check(
                    Promise::NoWorkerFails,
                    outcome.is_ok() || is_excused,
                    || format!("{outcome:?}"),
                );
                self.restart(stage, at);
            }
            _ => {}
        }
    }

    fn answer(&mut self, stage: &mut Stage, caller: Caller, answer: Result<Response, Unreachable>) {
        match caller {
            Caller::Worker(process, id) => stage.world.tell(process, Input::Answer(id, answer)),
            Caller::Operator => {
                stage.note(format_args!(
                    "{:?}: {:.300}",
                    self.requests.front(),
                    format!("{answer:?}")
                ));
                self.requests
                    .pop_front_if(|_| answer.is_ok_and(|response| response.status < 300));
            }
        }
    }

    fn restart(&mut self, stage: &mut Stage, at: usize) {
        let process = self.workers[at].0;
        stage.world.reap(process);
        let broken: Vec<_> = self
            .calls
            .extract_if(.., |_, (worker, _)| *worker == process)
            .collect();
        for (_, (_, caller)) in broken {
            self.answer(
                stage,
                caller,
                Err(Unreachable::new("the worker has ended", false)),
            );
        }
        self.workers[at] = self.worker(stage, at);
    }

    fn compare(&self, mut checks: Checks<Promise>) -> Checks<Promise> {
        let numbers = 0..self.end.load(Ordering::Relaxed);
        let file = String::from_utf8(self.files.read("out").unwrap_or_default()).unwrap();
        let written: BTreeSet<&str> = file.lines().collect();
        for (partition, read) in self.read.iter().enumerate() {
            let sentence = || format!("partition {partition} has {read:?} of {numbers:?}");
            checks.check(
                Promise::NothingLost,
                numbers.clone().all(|number| read.contains(&number)),
                sentence,
            );

            if EXACTLY_ONCE {
                checks.check(
                    Promise::EachOnce,
                    read.iter().copied().eq(numbers.clone()),
                    sentence,
                );
            }

            let missing = numbers
                .clone()
                .find(|number| !written.contains(&*format!("{partition} {number}")));
            checks.check(Promise::NothingLost, missing.is_none(), || {
                format!("the file lacks {partition} {missing:?}")
            });
        }

        let books = self.ledger.0.lock().unwrap();
        let holds = books.early.is_empty() && books.next.len() == PARTITIONS;
        checks.check(Promise::SeeksHold, holds, || {
            format!("{:?} came before {:?}", books.early, books.next)
        });

        let unanswered = || format!("{:?}", self.requests);
        checks.check(
            Promise::RequestsAreAnswered,
            self.requests.is_empty(),
            unanswered,
        );
        checks
    }
}

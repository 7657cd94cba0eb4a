//! Three instances on three simulated nodes, under every fault that the simulator draws.
//!
//! `OTTLA_REGISTRY_SEEDS=FROM..TO` plays other seeds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use ottla_base::time::{Instant, Now};
use ottla_client::LinkEffect;
use ottla_protocol::ApiKey;
use ottla_record::Compressors;
use ottla_registry::{Request, Scene, Store};
use ottla_sim::checks::Checks;
use ottla_sim::delivery::{self, Application, run};
use ottla_sim::{ProcessId, Program, ProgramEvent};
use ottla_state_topic::{Barrier, Config, Error, State as _, StateTopic};
use serde_json::{Value, json};

type Stage = delivery::Stage<Process>;

#[test]
fn every_answered_id_keeps_its_schema() {
    let range = std::env::var("OTTLA_REGISTRY_SEEDS").unwrap_or_else(|_| "0..3".to_owned());
    let (from, to) = range.split_once("..").expect("FROM..TO");
    let mut checked = BTreeMap::new();
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        let report = run::<Registries>(seed, None);
        assert!(
            report.checks.violations.is_empty(),
            "seed {seed}: {:#?}\n{:#?}",
            report.checks,
            report.journal
        );

        for (it, count) in report.checks.exercised {
            *checked.entry(it).or_insert(0) += count;
        }
    }
    println!("checked: {checked:?}");
    assert!(checked[&Promise::OneSchemaForEachId] > 0);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    /// No two answers give one id to different schemas, or different ids to one.
    OneSchemaForEachId,
    /// In the end every instance serves every id that was answered.
    AnsweredIsServed,
    /// No record had to be skipped, and no instance has failed.
    TopicIsSound,
}

/// An instance with one request at a time, as `SharedState::write` serves it.
#[derive(Debug)]
struct Instance {
    topic: StateTopic,
    store: Store,
    pending: Option<(String, Step)>,
    /// The name of each registered schema, and its id.
    answered: Vec<(String, i64)>,
    frozen_until: Instant,
}

#[derive(Debug)]
enum Step {
    CatchingUp(Barrier),
    Appending { id: i64 },
}

impl Instance {
    fn register(&mut self, name: String) {
        self.pending = Some((name, Step::CatchingUp(self.topic.catch_up())));
    }

    /// True if the topic has new work.
    fn advance(&mut self, now: Instant) -> bool {
        match self.pending.take() {
            Some((name, Step::CatchingUp(barrier))) if self.topic.has_passed(barrier) => {
                let body = json!({"schema": schema(&name)}).to_string();
                let request =
                    Request::parse("POST", &format!("/subjects/{name}/versions"), body.into());
                let answer = self
                    .store
                    .answer(&request.unwrap(), &Scene::default())
                    .unwrap();
                let id = serde_json::from_slice::<Value>(&answer.body).unwrap()["id"]
                    .as_i64()
                    .unwrap();
                if answer.records.is_empty() {
                    self.answered.push((name, id));
                } else {
                    self.topic.append(now, self.topic.version(), answer.records);
                    self.pending = Some((name, Step::Appending { id }));
                }
            }
            Some((name, Step::Appending { id })) if !self.topic.is_appending() => {
                match self.topic.take_outcome() {
                    Some(Ok(())) => self.answered.push((name, id)),
                    Some(Err(Error::Conflict | Error::TimedOut)) => self.register(name),
                    other => panic!("{other:?}"),
                }
            }
            waiting => {
                self.pending = waiting;
                return false;
            }
        }
        true
    }

    fn serves(&self, id: i64, name: &str) -> bool {
        let request = Request::parse(
            "GET",
            &format!("/schemas/ids/{id}/schema"),
            Default::default(),
        )
        .unwrap();
        self.store
            .answer(&request, &Scene::default())
            .is_ok_and(|answer| answer.body == schema(name).as_bytes())
    }
}

fn schema(name: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#)
}

#[derive(Clone, Debug)]
struct Process(Rc<RefCell<Instance>>);

impl Program for Process {
    /// The test has given it a request.
    type Input = ();

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<()>) {
        let instance = &mut *self.0.borrow_mut();
        if let ProgramEvent::Link(event) = event {
            instance.topic.receive(event);
        }
        while instance.frozen_until <= now.monotonic {
            instance
                .topic
                .tick(now, compressors, |record| instance.store.apply(record));
            if !instance.advance(now.monotonic) {
                break;
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let instance = self.0.borrow();
        Some(instance.topic.deadline()?.max(instance.frozen_until))
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.0.borrow_mut().topic.take_effects()
    }
}

struct Registries {
    instances: Vec<(ProcessId, Rc<RefCell<Instance>>)>,
    names: BTreeMap<i64, String>,
    ids: BTreeMap<String, i64>,
    checks: Checks<Promise>,
}

impl Application for Registries {
    type Program = Process;
    type Promise = Promise;

    const APIS: &'static [ApiKey] = &[
        ApiKey::Produce,
        ApiKey::EndTxn,
        ApiKey::InitProducerId,
        ApiKey::ListOffsets,
    ];

    fn start(stage: &mut Stage) -> Self {
        let instances = (0..3).map(|_| instance(stage)).collect();
        Self {
            instances,
            names: BTreeMap::new(),
            ids: BTreeMap::new(),
            checks: Checks::default(),
        }
    }

    fn poll(&mut self, stage: &mut Stage, is_loaded: bool) {
        for (process, instance) in &self.instances {
            for (name, id) in std::mem::take(&mut instance.borrow_mut().answered) {
                let is_kept = *self.names.entry(id).or_insert_with(|| name.clone()) == name
                    && *self.ids.entry(name.clone()).or_insert(id) == id;
                self.checks.check(Promise::OneSchemaForEachId, is_kept, || {
                    format!("{name} has got the id {id}")
                });
            }

            if is_loaded && instance.borrow().pending.is_none() && stage.rng.chance(1, 10) {
                // Instances often race for the same name.
                instance
                    .borrow_mut()
                    .register(format!("R{}", self.names.len() as u64 + stage.rng.below(3)));
                stage.world.tell(*process, ());
            }
        }
    }

    fn replace_worker(&mut self, stage: &mut Stage, is_killed: bool) {
        self.poll(stage, false);
        let at = stage.rng.below(3) as usize;
        if is_killed {
            stage.world.reap(self.instances[at].0);
            self.instances[at] = instance(stage);
        } else {
            let until = stage
                .world
                .now()
                .monotonic
                .plus_ms(1_000 + stage.rng.below(8_000).cast_signed());
            self.instances[at].1.borrow_mut().frozen_until = until;
        }
    }

    fn is_done(&self, _stage: &Stage) -> bool {
        let is_idle = self
            .instances
            .iter()
            .all(|(_, instance)| instance.borrow().pending.is_none());
        is_idle && self.judged().violations.is_empty()
    }

    fn judge(self, _stage: &Stage) -> Checks<Promise> {
        self.judged()
    }
}

impl Registries {
    fn judged(&self) -> Checks<Promise> {
        let mut checks = self.checks.clone();
        for (_, instance) in &self.instances {
            let instance = instance.borrow();
            for (id, name) in &self.names {
                checks.check(
                    Promise::AnsweredIsServed,
                    instance.serves(*id, name),
                    || format!("{name}, id {id}"),
                );
            }

            let failure = instance.topic.failure();
            let warnings = instance.store.warnings();
            let is_sound = failure.is_none() && warnings.is_empty() && instance.pending.is_none();
            checks.check(Promise::TopicIsSound, is_sound, || {
                format!("{failure:?} {warnings:?} {:?}", instance.pending)
            });
        }
        checks
    }
}

fn instance(stage: &mut Stage) -> (ProcessId, Rc<RefCell<Instance>>) {
    let config = Config::new(
        stage.session(),
        "_schemas",
        &[("cleanup.policy", "compact")],
    );
    let instance = Rc::new(RefCell::new(Instance {
        topic: StateTopic::new(config, stage.rng.fork()),
        store: Store::default(),
        pending: None,
        answered: Vec::new(),
        frozen_until: Instant(0),
    }));
    (stage.world.spawn(Process(Rc::clone(&instance))), instance)
}

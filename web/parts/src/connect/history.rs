//! [`History`]: the workers that there have been, and where each job ran before.

use std::collections::BTreeMap;

use ottla_connect::worker::JobOverview;
use ottla_playground::MomentKind;
use ottla_playground::parts::{Files, Host, locate};
use ottla_sim::ProcessId;

use super::process::{WorkerProcess, address};
use super::running_workers;

/// The workers that have ended and are still shown.
const ENDED_MAX: usize = 2;

/// The Connect workers seen so far, their connectors, and the worker on which each connector or
/// task last ran.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) workers: BTreeMap<ProcessId, ObservedWorker>,
    pub(super) places: BTreeMap<Job, JobPlacement>,
    /// By group. They stay in the picture when its last worker has ended.
    pub(super) connectors: BTreeMap<String, Vec<Connector>>,
}

/// The last observed state of a worker, which may have ended since.
#[derive(Clone, Debug)]
pub(super) struct ObservedWorker {
    pub(super) port: u16,
    /// A standalone worker has its address as its group.
    pub(super) group: String,
    pub(super) is_standalone: bool,
    pub(super) jobs: Vec<JobOverview>,
    pub(super) has_ended: bool,
    /// It was told to stop.
    pub(super) was_stopped: bool,
    began_us: u64,
    /// When it was killed, or told to stop.
    left_us: Option<u64>,
}

/// The identity of something that a Connect worker runs: a connector, or one of its tasks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Job {
    pub(super) group: String,
    pub(super) connector: String,
    pub(super) task: Option<i32>,
}

/// The Connect worker on which a connector or task last ran.
#[derive(Clone, Copy, Debug)]
pub(super) struct JobPlacement {
    pub(super) worker: ProcessId,
    pub(super) port: u16,
    /// The port of the worker from which this one took the job over.
    pub(super) taken_from: Option<u16>,
}

/// A source or sink connector in the playground, with its file and topics.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) name: String,
    pub(super) is_source: bool,
    /// An absolute path.
    pub(super) file: Option<String>,
    pub(super) topics: Vec<String>,
}

impl History {
    /// Records which Connect workers have started or stopped, and which connectors and tasks have
    /// moved. Adds worker exits and moves to the timeline.
    pub(super) fn observe_workers(&mut self, host: &mut Host<'_>) {
        let sight = host.sight();
        let mut moments = Vec::new();
        for (id, known) in self
            .workers
            .iter_mut()
            .filter(|(_, known)| !known.has_ended)
        {
            if running_workers(sight).all(|(other, _)| other != *id) {
                known.has_ended = true;
                known.left_us = known.left_us.or(Some(sight.now_us()));
                moments.push((MomentKind::Fault, format!("worker {}", address(known.port))));
            }
        }

        for (id, process) in running_workers(sight) {
            if !self.workers.contains_key(&id) {
                self.register_worker(id, process, sight.now_us());
            }
            let Some(known) = self.workers.get_mut(&id) else {
                continue;
            };
            if process.is_stopping && !known.was_stopped {
                known.was_stopped = true;
                known.left_us = Some(sight.now_us());
            }

            if known.jobs != process.jobs {
                known.jobs.clone_from(&process.jobs);
                let known = known.clone();
                let moved = self.record_job_placements(id, &known, process, sight.files);
                moments.extend(moved.into_iter().map(|what| (MomentKind::Rebalance, what)));
            }
        }

        for (kind, what) in moments {
            host.note(kind, what);
        }
    }

    /// Iterates over the Connect tasks that a running worker has taken over from a departed worker,
    /// each with its placement.
    pub(super) fn takeovers(&self) -> impl Iterator<Item = (&Job, &JobPlacement)> {
        let runs = |place: &JobPlacement| {
            self.workers
                .get(&place.worker)
                .is_some_and(|known| !known.has_ended)
        };
        self.places.iter().filter(move |(job, place)| {
            job.task.is_some() && place.taken_from.is_some() && runs(place)
        })
    }

    /// Adds a newly started Connect worker to the playground's history, and prunes stale entries.
    /// It drops any earlier worker on the same port, exited workers beyond the newest `ENDED_MAX`,
    /// and the notes of where connectors and tasks moved from.
    fn register_worker(&mut self, id: ProcessId, process: &WorkerProcess, began_us: u64) {
        let port = process.port;
        let group_id = process.worker.group_id();
        self.workers.retain(|_, known| known.port != port);
        let ended = self
            .workers
            .iter()
            .rev()
            .filter(|(_, known)| known.has_ended)
            .map(|(id, _)| *id);
        for id in &ended.skip(ENDED_MAX).collect::<Vec<_>>() {
            self.workers.remove(id);
        }

        let is_known = |group: &String| self.workers.values().any(|known| known.group == *group);
        self.connectors.retain(|group, _| is_known(group));
        self.places.retain(|job, _| is_known(&job.group));
        for place in self.places.values_mut() {
            place.taken_from = None;
        }

        let known = ObservedWorker {
            port,
            group: group_id.map_or_else(|| address(port), str::to_owned),
            is_standalone: group_id.is_none(),
            jobs: Vec::new(),
            has_ended: false,
            was_stopped: false,
            began_us,
            left_us: None,
        };
        self.workers.insert(id, known);
    }

    /// Records which connectors and tasks now run on the Connect worker `id`. Returns a line for
    /// the playground's timeline for each task that has moved there from another worker.
    fn record_job_placements(
        &mut self,
        id: ProcessId,
        known: &ObservedWorker,
        process: &WorkerProcess,
        files: &Files,
    ) -> Vec<String> {
        let group = &known.group;
        let port = known.port;
        let mut moved = Vec::new();
        let connectors = connectors_of(process, files);
        self.places.retain(|job, _| {
            job.group != *group
                || connectors
                    .iter()
                    .any(|connector| connector.name == job.connector)
        });
        self.connectors.insert(group.clone(), connectors);

        for job in known
            .jobs
            .iter()
            .filter(|job| job.state == "RUNNING")
            .map(|job| Job::of(group, job))
        {
            let before = self.places.get(&job).copied();
            if before.is_none_or(|before| before.worker != id) {
                let left_us = |before: &JobPlacement| self.workers.get(&before.worker)?.left_us;
                let taken_from = before
                    .filter(|place| left_us(place) > Some(known.began_us))
                    .map(|place| place.port);
                moved.extend(
                    before
                        .and(job.task)
                        .map(|_| format!("{} → {}", job.name(), address(port))),
                );
                self.places.insert(
                    job,
                    JobPlacement {
                        worker: id,
                        port,
                        taken_from,
                    },
                );
            }
        }
        moved
    }
}

impl Job {
    /// Builds the key that identifies the connector or task `job` within the Connect group `group`.
    pub(super) fn of(group: &str, job: &JobOverview) -> Self {
        Self {
            group: group.to_owned(),
            connector: job.connector.clone(),
            task: job.task,
        }
    }

    /// Returns the connector's name, or `{connector}-{task}` for one of its tasks.
    pub(super) fn name(&self) -> String {
        self.task.map_or_else(
            || self.connector.clone(),
            |task| format!("{}-{task}", self.connector),
        )
    }
}

/// Lists a simulated Connect worker's connectors, each with its configured file and topics.
fn connectors_of(process: &WorkerProcess, files: &Files) -> Vec<Connector> {
    let connectors = process.worker.connectors().map(|connector| {
        let topics = connector.config.get(if connector.is_source {
            "topic"
        } else {
            "topics"
        });
        Connector {
            name: connector.name.to_owned(),
            is_source: connector.is_source,
            file: connector
                .config
                .get("file")
                .map(|path| locate(&process.directory, path, &|path| files.read(path).is_some())),
            topics: topics
                .into_iter()
                .flat_map(|list| list.split(','))
                .map(|topic| topic.trim().to_owned())
                .collect(),
        }
    });
    connectors.collect()
}

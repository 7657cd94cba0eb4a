//! The jobs of this worker: each is brought to the state that the configuration asks for, started
//! again after a failure, and reported in the status store.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::backoff::Backoff;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Error, ErrorKind, Result};

use super::Worker;
use super::files::{Author, Expander};
use crate::group::Group;
use crate::io::Io;
use crate::job::Job;
use crate::passwords::Secrets;
use crate::run::{Counters, Run, RunConfig, RunContext};
use crate::settings::ExactlyOnce;
use crate::stores::Stores;
use crate::stores::config::{ConfigStore, RestartOptions, TargetState};
use crate::stores::status::{self, State, Status};

/// The backoff before a failed job restarts. It doubles, and resets after a long enough run.
const RESTART_BACKOFF: Backoff = Backoff::from_ms(1_000, 60_000);
/// A job stays failed after this many runs that have failed at the same offsets.
const REPEATS_MAX: u32 = 3;
/// The minimum delay before rewriting a status that has new counters or that another worker has
/// overwritten.
const REPAIR_MS: i64 = 1_000;
const TRACE_BYTES_MAX: usize = 32 << 10;

/// The connectors and tasks that this worker runs or is still stopping.
#[derive(Clone, Default)]
pub(super) struct Jobs {
    pub(super) slots: BTreeMap<Job, JobSlot>,
    /// The config offset, rebalance count, `is_member` and `is_stopping` at the last
    /// `update_desired_jobs`.
    seen: Option<(i64, u64, bool, bool)>,
    /// The config offset, status change count and slot count at the last `delete_stale_statuses`.
    swept: Option<(i64, u64, usize)>,
    /// The guarantee with which the runs have started.
    exactly_once: Option<ExactlyOnce>,
}

/// The state of a connector or task that is assigned to this worker, or still runs here.
#[derive(Clone, Default)]
pub(super) struct JobSlot {
    /// The configuration version and target state. `None` if the job must leave this worker.
    wanted: Option<(i64, TargetState)>,
    pub(super) run: Option<Run>,
    /// The configuration version of the current run or failure.
    version: i64,
    /// The run was told to stop, so a failure while it stops does not count.
    is_dismissed: bool,
    /// Whether the run's guarantee depends on what the other workers can.
    follows_group: bool,
    pub(super) is_restarting: bool,
    failure: Option<Failure>,
    failures_in_a_row: u32,
    /// The number of runs that have failed without progress. `last_run` holds the record count and
    /// the offsets' hash after the last run.
    repeats: u32,
    last_run: (u64, u64),
    plugin_version: Option<String>,
    secrets: Secrets,
    pub(super) counters: Counters,
    pub(super) reported: Option<Status>,
    reported_at: Instant,
    /// The status store's change count when this job's status last needed no write.
    agreed: u64,
}

/// The error trace of a failed connector or task, and the time of its automatic restart, if any.
#[derive(Clone)]
struct Failure {
    trace: String,
    /// When to restart the job. `None` if another run would fail in the same way.
    restart_at: Option<Instant>,
}

impl Jobs {
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Tells whether this worker still runs a connector or task that is not in its assignment from
    /// the Connect `group`.
    pub(super) fn runs_unassigned(&self, group: &Group) -> bool {
        self.slots
            .iter()
            .any(|(job, slot)| slot.run.is_some() && !group.has(job))
    }

    /// Restarts a connector on this worker, and its tasks too with `include_tasks`. With
    /// `only_failed`, only those that have failed are restarted.
    pub(super) fn restart_all(
        &mut self,
        connector: &str,
        RestartOptions {
            include_tasks,
            only_failed,
        }: RestartOptions,
    ) {
        for (job, slot) in self.slots.range_mut(Job::connector_range(connector)) {
            if (job.task.is_none() || include_tasks) && (!only_failed || slot.failure.is_some()) {
                slot.restart();
            }
        }
    }
}

impl Worker {
    /// Starts, advances, pauses or stops this worker's connectors and tasks to match the
    /// configuration and the assignment, and reports their status.
    pub(super) fn tick_jobs(&mut self) {
        self.update_desired_jobs();
        let exactly_once = self.exactly_once();
        if self.jobs.exactly_once.replace(exactly_once) != Some(exactly_once) {
            let slots = self.jobs.slots.values_mut();
            slots
                .filter(|slot| slot.follows_group && slot.run.is_some())
                .for_each(JobSlot::restart);
        }

        let config = &self.stores.state.config;
        let group = self.group.as_ref();
        let may_start = self.has_grants && group.is_none_or(|group| group.has_caught_up(config));

        // Once this worker is out of the group, its jobs may be reassigned at any moment.
        let is_cut_off = self.group.as_ref().is_some_and(|group| !group.is_member());
        let patience_ms = if is_cut_off {
            0
        } else {
            self.settings.shutdown_timeout_ms
        };
        let generation = self.group.as_ref().map_or(0, Group::generation);
        self.jobs.slots.retain(|job, slot| {
            slot.reconcile(&mut self.io, patience_ms);
            if let Some(run) = &mut slot.run {
                let mut scope = RunContext {
                    id: run.id,
                    job,
                    io: &mut self.io,
                    stores: &mut self.stores,
                    settings: &self.settings,
                    counters: &mut slot.counters,
                    requests: &mut self.internal,
                    secrets: &slot.secrets,
                };
                if run.tick(&mut scope) {
                    slot.end_run(&mut self.io, job);
                }
            }

            if may_start && slot.poll_start(&mut self.io, job) {
                let expander = Expander {
                    surroundings: &*self.surroundings,
                    catalogue: &self.catalogue,
                    has_providers: self.settings.has_providers(),
                };
                let config = &self.stores.state.config;
                slot.start(&mut self.io, job, config, expander, exactly_once);
            }

            slot.report(
                &mut self.io,
                &mut self.stores,
                job,
                &self.settings.worker_id,
                generation,
            );
            slot.wanted.is_some() || slot.run.is_some()
        });
        self.delete_stale_statuses();
    }

    /// Returns the guarantee of sources. The default waits for all workers of a group, since one
    /// without transactions would read the offsets of aborted ones.
    pub(super) fn exactly_once(&self) -> ExactlyOnce {
        match (self.settings.exactly_once, &self.group) {
            (ExactlyOnce::Auto, Some(group)) if !group.has_transactions => ExactlyOnce::Disabled,
            (exactly_once, _) => exactly_once,
        }
    }

    /// Recomputes which connectors and tasks this worker should run, with each one's configuration
    /// version and target state. It does not start or stop them. Does nothing unless the
    /// configuration, the assignment or the worker's state has changed.
    fn update_desired_jobs(&mut self) {
        let config = &self.stores.state.config;
        let group = self.group.as_ref();
        let is_stopping = self.is_stopping();
        let seen = (
            config.offset,
            group.map_or(0, |group| group.rebalances),
            group.is_some_and(Group::is_member),
            is_stopping,
        );
        if self.jobs.seen.replace(seen) == Some(seen) {
            return;
        }

        for slot in self.jobs.slots.values_mut() {
            slot.wanted = None;
        }
        let own = group.map_or_else(|| config.jobs(), |group| group.jobs().cloned().into_set());
        if !is_stopping {
            for job in own.into_iter() {
                let Some((version, stored)) = config
                    .version(&job)
                    .zip(config.connectors.get(&job.connector))
                else {
                    continue;
                };
                let state = config.target_state(&job.connector);
                let slot = self.jobs.slots.entry(job).or_default();
                slot.wanted = Some((version, state));
                slot.plugin_version = self
                    .catalogue
                    .connector(&stored.config)
                    .ok()
                    .map(|class| class.version().to_owned());
            }
        }
    }

    /// Tells whether this worker may clean up after removed connectors and tasks: it leads the
    /// group, and no other worker still runs any of them. Always true for a standalone worker.
    pub(super) fn is_settled_leader(&self) -> bool {
        self.group
            .as_ref()
            .is_none_or(|group| group.leads_stable_group(&self.stores.state.config))
    }

    /// Cleans the status store of connectors and tasks that no longer exist, including the records
    /// of which topics those connectors used. Does nothing unless this worker is the leader.
    fn delete_stale_statuses(&mut self) {
        let config = &self.stores.state.config;
        let statuses = &self.stores.state.status;
        let state = (config.offset, statuses.changes, self.jobs.slots.len());
        if !self.is_settled_leader()
            || !self.stores.takes_config()
            || self.jobs.swept.replace(state) == Some(state)
        {
            return;
        }

        let gone = statuses
            .jobs
            .keys()
            .filter(|job| config.version(job).is_none() && !self.jobs.slots.contains_key(job));
        let mut entries: Vec<_> = gone
            .map(|job| status::job_status_entry(job, None))
            .collect();

        for (connector, topics) in statuses
            .topics
            .iter()
            .filter(|(name, _)| !config.connectors.contains_key(*name))
        {
            entries.extend(
                topics
                    .iter()
                    .map(|topic| status::active_topic_tombstone(connector, topic)),
            );
        }

        for entry in entries {
            self.stores.write_status(&mut self.io, entry);
        }
    }
}

impl JobSlot {
    /// Marks the job for a restart, and clears its failure, backoff and warnings.
    pub(super) fn restart(&mut self) {
        self.is_restarting = true;
        self.is_dismissed = true;
        self.failure = None;
        self.failures_in_a_row = 0;
        self.counters.warnings.clear();
        self.repeats = 0;
    }

    /// Returns whether the connector or task has reached its target state, or has failed, under
    /// this `version` of its configuration.
    pub(super) fn has_settled(&self, job: &Job, version: Option<i64>) -> bool {
        let Some((_, state)) = self
            .wanted
            .filter(|(wanted, _)| Some(*wanted) == version && *wanted == self.version)
        else {
            return false;
        };
        match &self.run {
            _ if self.failure.is_some() => true,
            Some(run) => {
                !run.is_ending()
                    && if job.task.is_some() {
                        run.has_started()
                    } else {
                        run.has_published()
                    }
            }
            None => state != TargetState::Started,
        }
    }

    /// Pauses, resumes or stops the running connector or task to match its target state. One whose
    /// configuration is outdated is stopped. `patience_ms` is the time allowed for stopping.
    fn reconcile(&mut self, io: &mut Io, patience_ms: i64) {
        let current = self
            .wanted
            .filter(|(version, _)| *version == self.version)
            .map(|(_, state)| state);
        match (&mut self.run, current) {
            (None, None) => {
                self.failure = None;
                self.failures_in_a_row = 0;
                self.counters.warnings.clear();
                self.repeats = 0;
                self.version = self.wanted.map_or(0, |(version, _)| version);
            }
            (None, Some(_)) => {}
            (Some(run), Some(TargetState::Started)) if !self.is_dismissed => {
                run.set_paused(io, false);
            }
            // A task that is paused keeps its plugin and its partitions.
            (Some(run), Some(TargetState::Paused))
                if !self.is_dismissed && run.is_task() && run.has_started() =>
            {
                run.set_paused(io, true);
            }
            (Some(run), _) => {
                self.is_dismissed = true;
                run.stop(io, patience_ms);
            }
        }
    }

    /// Decides whether to start this connector or task now. Also clears a failure that will not
    /// lead to a restart. That happens at once for a stopped connector, and for a paused connector
    /// or task when its automatic restart falls due.
    fn poll_start(&mut self, io: &mut Io, job: &Job) -> bool {
        let Some((_, state)) = self
            .wanted
            .filter(|(version, _)| self.run.is_none() && *version == self.version)
        else {
            return false;
        };
        let may_restart = self
            .failure
            .as_ref()
            .is_none_or(|failure| failure.restart_at.is_some_and(|at| io.is_due(at)));
        if state == TargetState::Stopped && job.task.is_none()
            || state == TargetState::Paused && may_restart
        {
            self.failure = None;
            self.is_restarting = false;
        }
        state == TargetState::Started && may_restart
    }

    /// Starts the connector or task with its stored configuration. Marks it as failed if a
    /// placeholder or its class cannot be resolved, or if it names a file that it may not use.
    fn start(
        &mut self,
        io: &mut Io,
        job: &Job,
        config: &ConfigStore,
        expander: Expander<'_>,
        exactly_once: ExactlyOnce,
    ) {
        let Some(stored) = config
            .connectors
            .get(&job.connector)
            .map(|stored| Arc::clone(&stored.config))
        else {
            return;
        };

        let catalogue = expander.catalogue;
        let plan = || -> Result<(RunConfig, bool)> {
            let task = config.task_config(job);
            let config = expander.connector(&stored, Author::Store)?;
            let task_config = task
                .map(|task| expander.task(task, &config, Author::Store))
                .transpose()?;
            let connector = catalogue.connector(&config)?;
            let follows_group = job.task.is_some() && connector.is_exactly_once_by_default(&config);
            let plan = RunConfig {
                kind: connector.kind(),
                is_exactly_once: exactly_once.applies_to(&**connector, &config),
                stored,
                config,
                task_config,
            };
            Ok((plan, follows_group))
        };

        self.is_dismissed = false;
        match plan() {
            Ok((plan, follows_group)) => {
                self.follows_group = follows_group;
                self.secrets = Secrets::for_connector(catalogue, &plan.stored, &plan.config);
                self.run = Some(Run::new(io, plan));
            }
            Err(error) => self.fail(io, job, &error),
        }
        io.wake();
    }

    /// Releases the resources of a connector or task that has stopped running. If it ended with an
    /// error, marks it as failed, unless it had been told to stop.
    fn end_run(&mut self, io: &mut Io, job: &Job) {
        let Some(run) = self.run.take() else { return };
        io.release(run.id);
        io.wake();
        if RESTART_BACKOFF.has_recovered(io.monotonic_now() - run.began) {
            self.failures_in_a_row = 0;
        }

        let (records, progress) = std::mem::replace(
            &mut self.last_run,
            (self.counters.records, self.counters.progress),
        );
        if progress != self.counters.progress {
            self.repeats = 0;
        }

        self.counters.slot_lag_bytes = None;
        match run.failure {
            Some(error) if self.is_dismissed => {
                tracing::warn!(
                    "{} has failed while it stopped: {}",
                    job.title(),
                    self.secrets.redact(&error.to_string())
                );
            }
            Some(error) => {
                let may_repeat_effects = error.kind == ErrorKind::Exception
                    || error.kind == ErrorKind::Failed && records != self.counters.records;
                self.repeats += u32::from(run.has_plugin_failed && may_repeat_effects);
                self.fail(io, job, &error);
            }
            None => {}
        }
    }

    /// Returns the error trace of a failed connector or task that will not be restarted
    /// automatically, and `None` otherwise.
    #[cfg(feature = "native")]
    pub(super) fn permanent_failure(&self) -> Option<&str> {
        if self.run.is_some() {
            return None;
        }
        let failure = self.failure.as_ref()?;
        failure.restart_at.is_none().then_some(&failure.trace)
    }

    /// Marks the job as failed and schedules a restart with backoff, unless the error is permanent
    /// or keeps recurring without progress.
    fn fail(&mut self, io: &mut Io, job: &Job, error: &Error) {
        let text = error.to_string();
        let mut trace = self.secrets.redact(&text);
        trace.truncate(trace.floor_char_boundary(TRACE_BYTES_MAX));
        let backoff_ms = RESTART_BACKOFF.pause_ms(self.failures_in_a_row);
        if self.repeats >= REPEATS_MAX {
            trace += &format!("\nIt has failed {REPEATS_MAX} times without progress.");
        }

        let restart_at =
            (!error.is_permanent() && self.repeats < REPEATS_MAX).then(|| io.after_ms(backoff_ms));
        trace += &match restart_at {
            Some(_) => format!(
                "\nIt starts again by itself after {} s.",
                backoff_ms / 1_000
            ),
            None => {
                "\nIt stays FAILED until its configuration changes or it is restarted.".to_owned()
            }
        };
        tracing::error!("{} has failed: {trace}", job.title());
        self.failure = Some(Failure { trace, restart_at });
        self.is_restarting = false;
        self.failures_in_a_row += 1;
        self.counters.failures += 1;
    }

    /// Works out which state of the connector or task to report. `None` means that the last report
    /// stays. A successful restart clears the recorded failure.
    fn refresh_state(&mut self) -> Option<State> {
        let last = self.reported.as_ref().map(|status| status.state);
        match (&self.run, self.wanted) {
            (Some(run), _) if run.has_started() && !run.is_ending() && !self.is_dismissed => {
                self.failure = None;
                self.is_restarting = false;
                Some(if run.is_paused() {
                    State::Paused
                } else {
                    State::Running
                })
            }
            (None, None) => last.map(|_| State::Unassigned),
            _ if self.is_restarting => Some(State::Restarting),
            _ if self.failure.is_some() => Some(State::Failed),
            (None, Some((_, TargetState::Paused))) => Some(State::Paused),
            (None, Some((_, TargetState::Stopped))) => Some(State::Stopped),
            (Some(run), _) if run.is_ending() => None,
            _ => matches!(last, Some(State::Running | State::Failed)).then_some(State::Unassigned),
        }
    }

    /// Writes a connector's or task's status to Connect's status store when it changes. Also
    /// corrects a stored status that differs, unless another worker has taken over in a later
    /// `generation`.
    fn report(
        &mut self,
        io: &mut Io,
        stores: &mut Stores,
        job: &Job,
        worker_id: &str,
        generation: i32,
    ) {
        let Some(state) = self.refresh_state() else {
            return;
        };
        let trace = if state == State::Failed {
            self.failure.as_ref().map(|failure| &failure.trace)
        } else {
            None
        };
        let is_news = self
            .reported
            .as_ref()
            .is_none_or(|last| last.state != state || last.trace.as_ref() != trace);

        let warnings = self.counters.warnings.values();
        let counters = self.counters.status_counters();
        let is_same = !is_news
            && self.reported.as_ref().is_some_and(|last| {
                last.counters == counters && warnings.clone().eq(&last.warnings)
            });
        if is_same && self.agreed == stores.state.status.changes {
            return;
        }

        let stored = stores.state.status.jobs.get(job);
        let is_taken_over = stored
            .is_some_and(|stored| stored.worker_id != worker_id && stored.generation > generation);
        if !is_news && (is_taken_over || is_same && stored == self.reported.as_ref()) {
            self.agreed = stores.state.status.changes;
            return;
        }
        let warns_more = self
            .reported
            .as_ref()
            .is_some_and(|last| last.warnings.len() < warnings.len());
        if !is_news && !warns_more && !io.is_due(self.reported_at.plus_ms(REPAIR_MS)) {
            return;
        }
        if is_news && state != State::Failed {
            tracing::info!("{} is {}", job.title(), format!("{state:?}").to_uppercase());
        }

        let trace = trace.cloned();
        let version = self.plugin_version.clone();
        let status = Status {
            state,
            trace,
            worker_id: worker_id.to_owned(),
            generation,
            version,
            warnings: warnings.cloned().collect(),
            counters,
        };
        if state != State::Unassigned
            || !is_taken_over && stores.state.config.version(job).is_some()
        {
            stores.write_status(io, status::job_status_entry(job, Some(&status)));
        }
        self.reported = Some(status);
        self.reported_at = io.monotonic_now();
    }
}

//! Executes the requests that change state, and decides when to respond.

use ottla_connect_api::Properties;

use super::Worker;
use super::requests::{Ending, Next, Pending, Step};
use crate::group::Leader;
use crate::io::Id;
use crate::job::Job;
use crate::rest::{OffsetsChange, Operation, PutKind, Refusal, Response, connector_path};
use crate::stores::config::{self, Restart, TargetState};
use crate::stores::status::State;

/// How long a standalone worker waits for a new connector and its tasks before it responds.
const START_MS: i64 = 2_000;

impl Worker {
    /// Executes a request on this worker, or forwards it to the responsible one.
    pub(super) fn decide(&mut self, id: Id, pending: &mut Pending) -> Result<Next, Refusal> {
        match &pending.operation {
            Operation::Validate(given) => return self.begin_validation(id, pending, (given, false)),
            Operation::Offsets(name, OffsetsChange::None) => {
                return self.begin_offsets(id, name, &OffsetsChange::None);
            }
            Operation::RestartJob(job) if self.jobs.slots.contains_key(job) => {
                self.jobs.slots.get_mut(job).into_iter().for_each(|slot| slot.restart());
                return Ok(Next::Step(Step::Ending(Ending::Restarted(job.clone()))));
            }
            _ => {}
        }
        if let Some(elsewhere) = self.find_leader(id, pending)? {
            return Ok(elsewhere);
        }
        let done = |status| Ending::Now(Response::empty(status));
        match (&pending.operation, &pending.step) {
            (Operation::Put { name, kind, .. }, Step::Valid(candidate)) => {
                self.put(pending, (name, *kind), candidate)
            }
            (Operation::Put { given, kind, .. }, _) => {
                self.begin_validation(id, pending, (given, *kind == PutKind::Patch))
            }
            (Operation::Validate(given), _) => self.begin_validation(id, pending, (given, false)),
            (Operation::Delete(name), _) => {
                self.connector(name)?;
                self.write(config::removal(name), Ending::Stopped(name.clone()))
            }
            (Operation::SetTargetState(name, state), _) => self.set_target_state(name, *state),
            (Operation::Restart(name, restart), _) => self.restart(name, *restart),
            (Operation::RestartJob(job), _) => {
                let job = job.clone();
                self.pass_restart_on(id, pending, &job)
            }
            (Operation::Offsets(name, change), _) => self.begin_offsets(id, name, change),
            (Operation::SetClusterLevel { logger, level }, _) => {
                self.write(vec![config::logger_level(logger, level)], done(204))
            }
            (Operation::PutTasks(name, tasks), _) => self.put_tasks(name, tasks),
            (Operation::Fence(name), _) => self.begin_fencing(name),
        }
    }

    fn set_target_state(&mut self, name: &str, state: TargetState) -> Result<Next, Refusal> {
        let stored =
            self.connector(name).map_err(|_| Refusal::new(404, format!("Unknown connector {name}")))?;
        let mut entries = vec![config::target_state(name, state)];
        if state != TargetState::Stopped {
            return self.write(entries, Ending::Now(Response::empty(202)));
        }
        if !stored.tasks.is_empty() {
            entries.extend(config::tasks(name, &[]));
        }
        self.write(entries, Ending::Stopped(name.to_owned()))
    }

    /// Writes a connector's restart request to the config store, and responds with the affected
    /// jobs shown as `RESTARTING`.
    fn restart(&mut self, name: &str, restart: Restart) -> Result<Next, Refusal> {
        self.connector(name).map_err(|_| Refusal::new(404, format!("Unknown connector: {name}")))?;
        let mut plan = self.connector_status(name)?;
        for job in plan.tasks.iter_mut().filter(|_| restart.include_tasks).chain([&mut plan.connector]) {
            if !restart.only_failed || job.state == State::Failed {
                job.state = State::Restarting;
            }
        }
        let response = Response::json(202, &plan);
        self.write(vec![config::restart(name, restart)], Ending::Now(response))
    }

    /// Forwards a restart to the job's worker, which only the leader knows.
    fn pass_restart_on(&mut self, id: Id, pending: &mut Pending, job: &Job) -> Result<Next, Refusal> {
        self.connector(&job.connector)
            .map_err(|_| Refusal::new(404, format!("Unknown connector: {}", job.connector)))?;
        self.stores
            .state
            .config
            .version(job)
            .ok_or_else(|| Refusal::new(404, format!("Unknown task: {job}")))?;
        let group = self
            .group
            .as_ref()
            .filter(|group| !group.has(job) && matches!(group.leader(), Some(Leader::This)));
        match group.and_then(|group| group.owner_url(job)) {
            Some(url) => self.forward(id, pending, url.to_owned()),
            None => Ok(Next::Wait),
        }
    }

    /// Starts writing a connector's task configurations to the config store. Fails with 400 if the
    /// connector is stopped and `tasks` is not empty.
    fn put_tasks(&mut self, name: &str, tasks: &[Properties]) -> Result<Next, Refusal> {
        self.connector(name)?;
        if !tasks.is_empty() && self.stores.state.config.target_state(name) == TargetState::Stopped {
            return Err(Refusal::new(
                400,
                format!("Cannot submit non-empty set of task configs for stopped connector {name}"),
            ));
        }
        self.write(config::tasks(name, tasks), Ending::Now(Response::empty(204)))
    }

    /// Responds to a request once the condition in `ending` holds, and waits until then.
    pub(super) fn end(&mut self, ending: &mut Ending) -> Result<Next, Refusal> {
        let response = match ending {
            Ending::Now(response) => Some(response.clone()),
            Ending::Stopped(name) => (!self.runs_removed_jobs(name)).then(|| Response::empty(204)),
            Ending::Restarted(job) => (!self.jobs.slots.get(job).is_some_and(|slot| slot.is_restarting))
                .then(|| Response::empty(204)),
            Ending::Put { name, is_new, give_up } => {
                let give_up = *give_up.get_or_insert(self.io.after_ms(START_MS));
                if self.group.is_none() && !self.has_started(name) && !self.io.is_due(give_up) {
                    return Ok(Next::Wait);
                }
                let response = Response::json(if *is_new { 201 } else { 200 }, &self.connector_info(name)?);
                Some(Response { location: is_new.then(|| connector_path(name)), ..response })
            }
        };
        Ok(response.map_or(Next::Wait, Next::Respond))
    }

    /// Returns whether this worker still has jobs of the connector that are no longer configured.
    pub(super) fn runs_removed_jobs(&self, name: &str) -> bool {
        self.jobs
            .slots
            .range(Job::all_of(name))
            .any(|(job, _)| self.stores.state.config.version(job).is_none())
    }

    /// Returns whether the connector and all its tasks have finished starting on this worker with
    /// their current configuration. Each must have reached its target state or failed.
    fn has_started(&self, name: &str) -> bool {
        let config = &self.stores.state.config;
        let has_settled = |job: &Job| {
            self.jobs.slots.get(job).is_some_and(|slot| slot.has_settled(job, config.version(job)))
        };
        config.jobs().range(Job::all_of(name)).all(has_settled)
    }
}

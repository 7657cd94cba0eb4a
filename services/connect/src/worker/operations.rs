//! Executes the requests that change state, and decides when to respond.

use ottla_connect_api::Properties;

use super::Worker;
use super::requests::{PendingRequest, ResponseCondition, Step, StepOutcome};
use crate::group::Leader;
use crate::io::Id;
use crate::job::Job;
use crate::rest::{ConfigWriteKind, OffsetsChange, Operation, Response, RestError, connector_path};
use crate::stores::config::{self, RestartOptions, TargetState};
use crate::stores::status::State;

/// How long a standalone worker waits for a new connector and its tasks before it responds.
const START_MS: i64 = 2_000;

impl Worker {
    /// Executes a request on this worker, or forwards it to the responsible one.
    pub(super) fn execute_or_forward(
        &mut self,
        id: Id,
        pending: &mut PendingRequest,
    ) -> Result<StepOutcome, RestError> {
        match &pending.operation {
            Operation::Validate(given) => {
                return self.begin_validation(id, pending, given, false);
            }
            Operation::Offsets(name, OffsetsChange::None) => {
                return self.begin_offsets_request(id, name, &OffsetsChange::None);
            }
            Operation::RestartJob(job) if self.jobs.slots.contains_key(job) => {
                if let Some(slot) = self.jobs.slots.get_mut(job) {
                    slot.restart();
                }
                return Ok(StepOutcome::Step(Step::Ending(
                    ResponseCondition::Restarted(job.clone()),
                )));
            }
            _ => {}
        }

        if let Some(elsewhere) = self.route_to_leader(id, pending)? {
            return Ok(elsewhere);
        }

        let done = |status| ResponseCondition::Now(Response::empty(status));
        match (&pending.operation, &pending.step) {
            (Operation::Put { name, kind, .. }, Step::Valid(candidate)) => {
                self.put(pending, name, *kind, candidate)
            }
            (Operation::Put { given, kind, .. }, _) => {
                self.begin_validation(id, pending, given, *kind == ConfigWriteKind::Patch)
            }
            (Operation::Validate(given), _) => self.begin_validation(id, pending, given, false),
            (Operation::Delete(name), _) => {
                self.connector(name)?;
                self.write_config(
                    config::connector_tombstones(name),
                    ResponseCondition::Stopped(name.clone()),
                )
            }
            (Operation::SetTargetState(name, state), _) => self.set_target_state(name, *state),
            (Operation::Restart(name, restart), _) => self.restart(name, *restart),
            (Operation::RestartJob(job), _) => {
                let job = job.clone();
                self.forward_restart(id, pending, &job)
            }
            (Operation::Offsets(name, change), _) => self.begin_offsets_request(id, name, change),
            (Operation::SetClusterLevel { logger, level }, _) => {
                self.write_config(vec![config::logger_level_entry(logger, level)], done(204))
            }
            (Operation::PutTasks(name, tasks), _) => self.put_tasks(name, tasks),
            (Operation::Fence(name), _) => self.begin_fencing(name),
        }
    }

    /// Pauses, resumes or stops a connector by writing its target state to the config store.
    /// Stopping also clears its task configurations. Fails with 404 for an unknown connector.
    fn set_target_state(
        &mut self,
        name: &str,
        state: TargetState,
    ) -> Result<StepOutcome, RestError> {
        let stored = self
            .connector(name)
            .map_err(|_| RestError::new(404, format!("Unknown connector {name}")))?;
        let mut entries = vec![config::target_state_entry(name, state)];
        if state != TargetState::Stopped {
            return self.write_config(entries, ResponseCondition::Now(Response::empty(202)));
        }
        if !stored.tasks.is_empty() {
            entries.extend(config::task_entries(name, &[]));
        }
        self.write_config(entries, ResponseCondition::Stopped(name.to_owned()))
    }

    /// Requests a connector's restart by writing to the config store. Responds with the connector's
    /// status, in which the connector and tasks to be restarted are shown as `RESTARTING`.
    fn restart(&mut self, name: &str, restart: RestartOptions) -> Result<StepOutcome, RestError> {
        self.connector(name)
            .map_err(|_| RestError::new(404, format!("Unknown connector: {name}")))?;
        let mut plan = self.connector_status(name)?;
        let tasks = if restart.include_tasks {
            &mut plan.tasks[..]
        } else {
            &mut []
        };
        for job in tasks.iter_mut().chain([&mut plan.connector]) {
            if !restart.only_failed || job.state == State::Failed {
                job.state = State::Restarting;
            }
        }

        let response = Response::json(202, &plan);
        self.write_config(
            vec![config::restart_entry(name, restart)],
            ResponseCondition::Now(response),
        )
    }

    /// Forwards a restart request to the worker that runs the connector or task. Only the group's
    /// leader knows which worker that is, so on any other worker the request keeps waiting.
    fn forward_restart(
        &mut self,
        id: Id,
        pending: &mut PendingRequest,
        job: &Job,
    ) -> Result<StepOutcome, RestError> {
        self.connector(&job.connector)
            .map_err(|_| RestError::new(404, format!("Unknown connector: {}", job.connector)))?;
        self.stores
            .state
            .config
            .version(job)
            .ok_or_else(|| RestError::new(404, format!("Unknown task: {job}")))?;

        let group = self
            .group
            .as_ref()
            .filter(|group| !group.has(job) && matches!(group.leader(), Some(Leader::This)));
        match group.and_then(|group| group.owner_url(job)) {
            Some(url) => self.forward(id, pending, url.to_owned()),
            None => Ok(StepOutcome::Wait),
        }
    }

    /// Starts writing a connector's task configurations to the config store. Fails with 400 if the
    /// connector is stopped and `tasks` is not empty.
    fn put_tasks(&mut self, name: &str, tasks: &[Properties]) -> Result<StepOutcome, RestError> {
        self.connector(name)?;
        if !tasks.is_empty() && self.stores.state.config.target_state(name) == TargetState::Stopped
        {
            return Err(RestError::new(
                400,
                format!("Cannot submit non-empty set of task configs for stopped connector {name}"),
            ));
        }

        self.write_config(
            config::task_entries(name, tasks),
            ResponseCondition::Now(Response::empty(204)),
        )
    }

    /// Returns the response to a REST request if the condition `ending` holds, such as a restart
    /// having finished. Otherwise returns `StepOutcome::Wait`.
    pub(super) fn respond_when_ready(
        &mut self,
        ending: &mut ResponseCondition,
    ) -> Result<StepOutcome, RestError> {
        let response = match ending {
            ResponseCondition::Now(response) => Some(response.clone()),
            ResponseCondition::Stopped(name) => {
                (!self.runs_removed_jobs(name)).then(|| Response::empty(204))
            }
            ResponseCondition::Restarted(job) => (!self
                .jobs
                .slots
                .get(job)
                .is_some_and(|slot| slot.is_restarting))
            .then(|| Response::empty(204)),
            ResponseCondition::Put {
                name,
                is_new,
                give_up,
            } => {
                let give_up = *give_up.get_or_insert(self.io.after_ms(START_MS));
                if self.group.is_none() && !self.has_started(name) && !self.io.is_due(give_up) {
                    return Ok(StepOutcome::Wait);
                }
                let response =
                    Response::json(if *is_new { 201 } else { 200 }, &self.connector_info(name)?);
                Some(Response {
                    location: is_new.then(|| connector_path(name)),
                    ..response
                })
            }
        };
        Ok(response.map_or(StepOutcome::Wait, StepOutcome::Respond))
    }

    /// Returns whether this worker still runs the connector `name`, or one of its tasks, after it
    /// was removed from the configuration.
    pub(super) fn runs_removed_jobs(&self, name: &str) -> bool {
        self.jobs
            .slots
            .range(Job::connector_range(name))
            .any(|(job, _)| self.stores.state.config.version(job).is_none())
    }

    /// Returns whether the connector and all its tasks have finished starting on this worker with
    /// their current configuration. Each must have reached its target state or failed.
    fn has_started(&self, name: &str) -> bool {
        let config = &self.stores.state.config;
        let has_settled = |job: &Job| {
            self.jobs
                .slots
                .get(job)
                .is_some_and(|slot| slot.has_settled(job, config.version(job)))
        };
        config
            .jobs()
            .range(Job::connector_range(name))
            .all(has_settled)
    }
}

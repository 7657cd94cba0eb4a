//! One run of a job, from its start to its end: the plugin's instance and the clients around it.
//!
//! A run ends when it is told to stop or when it fails. It first saves what it can, for at most
//! `task.shutdown.graceful.timeout.ms`.

mod broadcast;
mod connector;
mod counters;
mod exactly_once;
mod outbox;
mod preparation;
mod sink;
mod source;

use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_connect_api::host::{Command, Event, Notices};
use ottla_connect_api::{ConnectorKind, Error, Properties, Result};

use self::connector::TaskConfigPublisher;
pub(crate) use self::counters::Counters;
use self::exactly_once::ExactlyOnceSource;
use self::preparation::Preparation;
use self::sink::Sink;
pub(crate) use self::sink::group_id;
use self::source::Source;
use crate::io::{Id, Io};
use crate::job::Job;
use crate::passwords::Secrets;
use crate::rest::Operation;
use crate::settings::Settings;
use crate::stores::{Stores, status};

/// The extra time to leave a group or abort a transaction after the shutdown timeout.
const CLOSE_MS: i64 = 1_000;

/// One execution of a connector or task, from its start until it stops or fails.
#[derive(Clone)]
pub(crate) struct Run {
    pub(crate) id: Id,
    pub(crate) began: Instant,
    pub(crate) failure: Option<Error>,
    /// The failure is the plugin's, not that of the worker's clients.
    pub(crate) has_plugin_failed: bool,
    phase: Phase,
    flow: Lifecycle,
    has_ended: bool,
    /// The deadline of a graceful stop, after which the plugin is abandoned.
    give_up: Option<Instant>,
    /// When this run needs its next tick.
    deadline: Option<Instant>,
}

/// The phase of a connector or task on this worker, with that phase's state. It is either being set
/// up, or running as a connector, a source task or a sink task.
#[derive(Clone)]
enum Phase {
    Preparing(Preparation),
    Connector(TaskConfigPublisher),
    Source(Source),
    ExactlyOnce(ExactlyOnceSource),
    Sink(Sink),
}

/// The configuration with which a connector or task is started, with config providers' placeholders
/// resolved.
#[derive(Clone)]
pub(crate) struct RunConfig {
    pub(crate) kind: ConnectorKind,
    /// The connector's configuration as stored, with its placeholders.
    pub(crate) stored: Arc<Properties>,
    pub(crate) config: Properties,
    pub(crate) task_config: Option<Properties>,
    /// Whether a source's tasks write their records and offsets in one transaction.
    pub(crate) is_exactly_once: bool,
}

/// The context that a running connector or task borrows from the worker: its identity, I/O, stores,
/// settings, counters and secrets.
pub(crate) struct RunContext<'a> {
    pub(crate) id: Id,
    pub(crate) job: &'a Job,
    pub(crate) io: &'a mut Io,
    pub(crate) stores: &'a mut Stores,
    pub(crate) settings: &'a Settings,
    pub(crate) counters: &'a mut Counters,
    /// Requests for the leader. Each response arrives in the owner's mailbox.
    pub(crate) requests: &'a mut Vec<(Id, Operation)>,
    pub(crate) secrets: &'a Secrets,
}

/// The lifecycle flags of a connector or task: whether it has started, is paused, is stopping, or
/// has had its plugin stopped.
#[derive(Clone, Copy, Default)]
struct Lifecycle {
    has_started: bool,
    is_paused: bool,
    is_ending: bool,
    /// The plugin instance was stopped and handles no more commands.
    is_gone: bool,
}

impl Run {
    /// Creates the state of one run of a connector or task, beginning in its preparation phase.
    pub(crate) fn new(io: &mut Io, plan: RunConfig) -> Self {
        Self {
            id: io.new_owner(),
            began: io.monotonic_now(),
            failure: None,
            has_plugin_failed: false,
            phase: Phase::Preparing(Preparation::new(plan)),
            flow: Lifecycle::default(),
            has_ended: false,
            give_up: None,
            deadline: None,
        }
    }

    /// Returns whether this runs a task rather than a connector. Valid only once it has started.
    pub(crate) fn is_task(&self) -> bool {
        !matches!(self.phase, Phase::Connector(_))
    }

    /// Tells whether the connector or task has finished starting.
    pub(crate) fn has_started(&self) -> bool {
        self.flow.has_started
    }

    /// Tells whether this connector or task is shutting down.
    pub(crate) fn is_ending(&self) -> bool {
        self.flow.is_ending
    }

    /// Tells whether this instance of a connector or task is paused.
    pub(crate) fn is_paused(&self) -> bool {
        self.flow.is_paused
    }

    /// Tells whether the task configurations that the running connector generated are now in
    /// Connect's config store.
    pub(crate) fn has_published(&self) -> bool {
        matches!(&self.phase, Phase::Connector(publisher) if publisher.has_published())
    }

    /// Returns a sink task's consumer lag, summed over its partitions.
    pub(crate) fn lag(&self) -> Option<i64> {
        if let Phase::Sink(sink) = &self.phase {
            Some(sink.lag())
        } else {
            None
        }
    }

    /// Tells the connector or task to pause or resume. Does nothing if it has not started, is
    /// stopping, or is already in that state.
    pub(crate) fn set_paused(&mut self, io: &mut Io, is_paused: bool) {
        if self.flow.has_started && !self.flow.is_ending && self.flow.is_paused != is_paused {
            self.flow.is_paused = is_paused;
            io.send_command(
                self.id,
                if is_paused {
                    Command::Pause
                } else {
                    Command::Resume
                },
            );
            io.post(self.id, |_| ());
        }
    }

    /// Begins a graceful stop that may take `patience_ms`. A later call can only bring the deadline
    /// forward.
    pub(crate) fn stop(&mut self, io: &mut Io, patience_ms: i64) {
        let give_up = io.after_ms(patience_ms);
        if self.give_up.is_none_or(|at| give_up < at) {
            self.give_up = Some(give_up);
            self.flow.is_ending = true;
            if matches!(self.phase, Phase::Source(_) | Phase::ExactlyOnce(_)) {
                io.send_command(self.id, Command::Pause);
            }
            io.post(self.id, |_| ());
        }
    }

    /// Advances the running connector or task. Returns `true` once it has ended; the caller then
    /// releases its id.
    pub(crate) fn tick(&mut self, scope: &mut RunContext<'_>) -> bool {
        let waits_for_worker = match &self.phase {
            Phase::Preparing(_) => true,
            Phase::Connector(publisher) => publisher.is_behind(scope.stores),
            Phase::Source(source) => source.is_saving(),
            Phase::ExactlyOnce(_) | Phase::Sink(_) => false,
        };
        let is_due = self.deadline.is_some_and(|at| scope.io.is_due(at));
        if !(scope.io.take_input_flag(self.id) || waits_for_worker || is_due) {
            return false;
        }

        let of_others = scope.io.deadline.take();
        let has_ended = self.advance(scope);
        self.deadline = scope.io.deadline;
        scope.io.wake_at(of_others);
        has_ended
    }

    /// Does the pending work of this running connector or task, after handling its plugin's events.
    /// Returns `true` once it has stopped, or its shutdown has timed out.
    fn advance(&mut self, scope: &mut RunContext<'_>) -> bool {
        for event in scope.io.take_events(self.id) {
            self.take_event(scope, event);
        }
        if let Some(refusal) = scope.io.take_client_error(self.id) {
            self.fail(scope, Error::failed(refusal));
        }

        let is_late = self.give_up.is_some_and(|at| scope.io.is_due(at));
        if is_late || self.flow.is_ending && !self.flow.has_started {
            self.stop_plugin(scope.io);
        }

        let is_idle = self.advance_phase(scope).unwrap_or_else(|error| {
            self.fail(scope, error);
            false
        });
        if self.flow.is_ending && is_idle {
            self.stop_plugin(scope.io);
            if self.has_ended || matches!(self.phase, Phase::Preparing(_)) {
                return true;
            }
        }

        let is_over = self
            .give_up
            .is_some_and(|at| scope.io.is_due(at.plus_ms(CLOSE_MS)));
        if is_over {
            tracing::warn!(
                "{} has not stopped within task.shutdown.graceful.timeout.ms",
                scope.job.title()
            );
        }
        is_over
    }

    /// Advances the connector or task, whether it is still being prepared or already running.
    /// Returns `true` if nothing is left to write or commit.
    fn advance_phase(&mut self, scope: &mut RunContext<'_>) -> Result<bool> {
        match &mut self.phase {
            Phase::Preparing(_) if self.flow.is_ending => Ok(true),
            Phase::Preparing(preparation) => {
                if let Some(phase) = preparation.tick(scope)? {
                    self.phase = phase;
                    scope.io.wake();
                }
                Ok(false)
            }
            Phase::Connector(_) if self.flow.is_ending => Ok(true),
            Phase::Connector(publisher) => publisher.tick(scope).map(|()| false),
            Phase::Source(source) => source.tick(scope, self.flow),
            Phase::ExactlyOnce(source) => source.tick(scope, self.flow),
            Phase::Sink(sink) => sink.tick(scope, self.flow),
        }
    }

    /// Applies the plugin's new warnings and counts to the status of this connector or task.
    fn take_notices(&mut self, scope: &mut RunContext<'_>, notices: Notices) {
        for (subject, text) in &notices.warnings {
            scope.set_warning(subject, text.as_deref());
        }
        for (name, increment) in notices.counts {
            scope.counters.add(name, increment);
        }
        if notices.slot_lag_bytes.is_some() {
            scope.counters.slot_lag_bytes = notices.slot_lag_bytes;
        }

        if let Phase::Source(Source { offsets, .. })
        | Phase::ExactlyOnce(ExactlyOnceSource { offsets, .. }) = &mut self.phase
        {
            offsets.field_orders.extend(notices.field_orders);
        }
    }

    /// Handles an event from the plugin instance of this connector or task, such as its start, its
    /// stop or a batch of records.
    fn take_event(&mut self, scope: &mut RunContext<'_>, event: Event) {
        match (event, &mut self.phase) {
            (Event::Started { .. }, _) => {
                self.flow.has_started = true;
                scope.io.wake();
            }
            (Event::Stopped, _) => {
                self.has_ended = true;
                if !self.flow.is_ending {
                    self.fail(scope, Error::failed("The plugin has stopped by itself."));
                }
            }
            (Event::Failed(error), _) => {
                self.has_plugin_failed = self.failure.is_none();
                self.has_ended = true;
                self.fail(scope, error);
            }
            (Event::Notices(notices), _) => self.take_notices(scope, *notices),
            (Event::Skipped { log }, _) => {
                scope.counters.skipped += 1;
                match log {
                    Some(log) => tracing::error!(
                        "{} skips a record: {}",
                        scope.job.title(),
                        scope.secrets.redact(&log)
                    ),
                    None => scope.set_warning(
                        "skipped",
                        Some("Bad records are skipped. With errors.log.enable=true the log names each one."),
                    ),
                }
            }
            (Event::Retrying(error), _) => {
                scope.counters.retries += 1;
                tracing::warn!(
                    "{} tries again: {}",
                    scope.job.title(),
                    scope.secrets.redact(&error.to_string())
                );
            }
            (Event::TaskConfigs(tasks), Phase::Connector(publisher)) => publisher.take(tasks),
            (Event::Batch(batch), Phase::Source(source)) => source.outbox.push(batch),
            (Event::Batch(batch), Phase::ExactlyOnce(source)) => source.outbox.push(batch),
            (event, Phase::Sink(sink)) => sink.take_event(scope, event),
            _ => {}
        }
    }

    /// Stops this connector or task, and its plugin, because of `error`. Only the first error is
    /// kept as the cause of the failure.
    fn fail(&mut self, scope: &mut RunContext<'_>, error: Error) {
        self.failure.get_or_insert(error);
        self.stop(scope.io, scope.settings.shutdown_timeout_ms);
        self.stop_plugin(scope.io);
    }

    /// Stops the plugin instance, unless it is already stopped.
    fn stop_plugin(&mut self, io: &mut Io) {
        if !std::mem::replace(&mut self.flow.is_gone, true) {
            io.stop_instance(self.id);
            io.wake();
        }
    }
}

impl RunContext<'_> {
    /// Sends a command to the plugin instance of this running connector or task.
    fn send_command(&mut self, command: Command) {
        self.io.send_command(self.id, command);
    }

    /// Adds a topic to the connector's active topics (KIP-558).
    fn track_topic(&mut self, topic: &str) {
        if self.settings.tracks_topics
            && !self
                .stores
                .state
                .status
                .has_topic(&self.job.connector, topic)
        {
            self.stores.write_status(
                self.io,
                status::active_topic_entry(self.job, topic, self.io.now.wall),
            );
        }
    }
}

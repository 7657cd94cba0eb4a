//! One instance from its start to its last event, whichever host drives it.

use std::sync::Arc;

use super::{Command, Event, Job, Notices, Start};
use crate::pipeline::{SinkPipeline, SourcePipeline, Steps};
use crate::{
    Catalogue, Config, Connector, ConnectorKind, Context, Environment, Error, Properties, Result,
    Role, Task, properties,
};

/// A connector or task that is running in a plugin host, driven by the worker's commands and by
/// deadlines. All times are milliseconds on the host's monotonic clock.
pub(crate) trait RunningJob {
    /// Handles a command from the worker, and appends the resulting events to `events`.
    fn handle(&mut self, command: Command, now_ms: i64, events: &mut Vec<Event>) -> Result<()>;

    /// Returns when [`work`](Self::work) is due, or `None` to wait for a command.
    fn deadline_ms(&self) -> Option<i64>;

    /// Runs the connector's or task's next step, and appends the resulting events to `events`. The
    /// host calls it once the time returned by `deadline_ms` has come.
    fn work(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<()>;
}

/// The inputs for building a source or sink pipeline, besides the task: its transforms and
/// converters, Connect's common settings, the task's class name and its context.
pub(crate) struct PipelineInputs<'a> {
    pub(crate) steps: Steps,
    pub(crate) common: &'a Config,
    pub(crate) task_class: &'a str,
    pub(crate) context: &'a Context,
}

/// A connector, a task or a one-off plugin call that the plugin host has started. It may be running
/// or have ended.
pub(crate) struct HostedJob {
    running: Option<Box<dyn RunningJob>>,
    context: Context,
    /// The events of the current call. It is empty between calls.
    events: Vec<Event>,
}

impl Start {
    /// Creates the new plugin instance's context, with its connector name, task number and saved
    /// offsets.
    pub(crate) fn context(&self, environment: &Environment) -> Context {
        let task = if let Job::Task { index, .. } = self.job {
            index
        } else {
            0
        };
        let name = self.config.get("name").map_or("", String::as_str);
        Context::new(environment.clone(), name, task, &self.offsets)
    }
}

impl HostedJob {
    /// Starts the plugin job that `start` describes: a connector, a task or a one-off call. The
    /// outcome is passed to `emit`. If it is `Event::Failed`, the returned instance has already
    /// ended.
    pub(crate) fn start(
        catalogue: &Catalogue,
        start: Start,
        context: &Context,
        now_ms: i64,
        emit: &mut dyn FnMut(Event),
    ) -> Self {
        let (event, running) = start_job(catalogue, start, context, now_ms)
            .unwrap_or_else(|error| (Event::Failed(error), None));
        if running.is_some() {
            emit_notices(context, emit);
        }
        emit(event);

        Self {
            running,
            context: context.clone(),
            events: Vec::new(),
        }
    }

    /// Tells whether the connector or task instance is no longer running.
    pub(crate) fn has_ended(&self) -> bool {
        self.running.is_none()
    }

    /// Returns when the running connector or task next needs polling, or `None` if it has nothing
    /// scheduled.
    pub(crate) fn deadline_ms(&self) -> Option<i64> {
        self.running.as_ref()?.deadline_ms()
    }

    /// Passes the worker's command to the running connector or task, or ends it on `Stop`. Passes
    /// the resulting events to `emit`.
    pub(crate) fn handle(&mut self, command: Command, now_ms: i64, emit: &mut dyn FnMut(Event)) {
        match command {
            Command::Stop => self.end(Event::Stopped, emit),
            command => self.run(emit, |job, events| job.handle(command, now_ms, events)),
        }
    }

    /// Runs the scheduled work of this connector or task if it is due at `now_ms`, and passes the
    /// resulting events to `emit`.
    pub(crate) fn work_if_due(&mut self, now_ms: i64, emit: &mut dyn FnMut(Event)) {
        if self.deadline_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.run(emit, |job, events| job.work(now_ms, events));
        }
    }

    /// Runs `call` on the connector or task, unless it has ended. An error ends it with
    /// `Event::Failed`.
    fn run(
        &mut self,
        emit: &mut dyn FnMut(Event),
        call: impl FnOnce(&mut dyn RunningJob, &mut Vec<Event>) -> Result<()>,
    ) {
        let Some(running) = &mut self.running else {
            return;
        };
        let outcome = call(&mut **running, &mut self.events);

        // Notices go first: the worker needs a source partition's field order before its offset.
        emit_notices(&self.context, emit);
        for event in self.events.drain(..) {
            emit(event);
        }
        if let Err(error) = outcome {
            self.end(Event::Failed(error), emit);
        }
    }

    /// Ends the instance, if it is running, and emits `last` as its final event. The plugins are
    /// dropped first, so that their files and replication slots are free when a replacement starts.
    fn end(&mut self, last: Event, emit: &mut dyn FnMut(Event)) {
        if self.running.take().is_some() {
            emit(last);
        }
    }
}

/// Takes the warnings, counters and other updates gathered in the context, and emits them if there
/// are any.
fn emit_notices(context: &Context, emit: &mut dyn FnMut(Event)) {
    let notices = std::mem::take(&mut *context.notices());
    if notices != Notices::default() {
        emit(Event::Notices(Box::new(notices)));
    }
}

/// Starts a connector or task, or carries out a one-off validation or offset check. Returns the
/// first event for the worker, and the connector or task if one keeps running.
fn start_job(
    catalogue: &Catalogue,
    Start { config, job, .. }: Start,
    context: &Context,
    now_ms: i64,
) -> Result<(Event, Option<Box<dyn RunningJob>>)> {
    let connector = catalogue.connector(&config)?;
    let running: Box<dyn RunningJob> = match job {
        Job::Validate => {
            let validation = catalogue.validate(&config, context)?;
            return Ok((Event::Validated(validation), None));
        }
        Job::AlterOffsets(offsets) => {
            let parsed = connector.definition().parse(&config)?;
            let is_checked = connector.alter_offsets(&parsed, &offsets, context)?;
            return Ok((Event::OffsetsChecked(is_checked), None));
        }
        Job::Connector => Box::new(RunningConnector::start(
            connector,
            &catalogue.common(&config)?,
            context,
        )?),
        Job::Task {
            config: of_task, ..
        } => start_task(catalogue, &config, &of_task, context, now_ms)?,
    };

    let version = connector.version().to_owned();
    Ok((Event::Started { version }, Some(running)))
}

/// Starts a task and wraps it in a source or sink pipeline with its transforms and converters.
/// `config` is the connector's configuration, and `of_task` the task's.
fn start_task(
    catalogue: &Catalogue,
    config: &Properties,
    of_task: &Properties,
    context: &Context,
    now_ms: i64,
) -> Result<Box<dyn RunningJob>> {
    let connector = catalogue.connector(config)?;
    let common = catalogue.common(config)?;
    context.set_tolerates_errors(common.string("errors.tolerance") == "all");
    let mut steps = catalogue.steps(config, context.worker())?;
    let task = connector.start_pipeline(
        &connector.definition().parse(of_task)?,
        &common,
        &mut steps,
        context,
    )?;
    let task_class = of_task
        .get("task.class")
        .map_or(connector.class(), String::as_str);
    let parts = PipelineInputs {
        steps,
        common: &common,
        task_class,
        context,
    };

    match (task, connector.kind()) {
        (Task::Source(task), ConnectorKind::Source) => {
            let json = catalogue
                .converter(Role::Value, &Properties::new(), &Properties::new())?
                .plugin;
            let json = json.create(
                &properties([("schemas.enable", "false")]),
                Role::Value,
                context,
            )?;
            Ok(Box::new(SourcePipeline::new(task, parts, json)?))
        }
        (Task::Sink(task), ConnectorKind::Sink) => {
            Ok(Box::new(SinkPipeline::new(task, parts, now_ms)?))
        }
        (task, kind) => {
            let message = format!(
                "{} is a {kind:?} connector, but has started a {task:?}.",
                connector.class()
            );
            Err(Error::setting("connector.class", message))
        }
    }
}

/// A started connector. It is asked for its task configurations, and each change in them is
/// reported to the worker.
struct RunningConnector {
    connector: Arc<dyn Connector>,
    config: Config,
    common: Config,
    context: Context,
    task_configs: Option<Vec<Properties>>,
    due_ms: Option<i64>,
}

impl RunningConnector {
    /// Starts a connector of the plugin `class`. `common` is its configuration as parsed for the
    /// settings that all connectors share. The plugin's own settings are parsed from the same
    /// original properties.
    fn start(class: &Arc<dyn Connector>, common: &Config, context: &Context) -> Result<Self> {
        let config = class.definition().parse(common.originals())?;
        let connector = class
            .start(&config, context)?
            .unwrap_or_else(|| class.clone());
        let common = common.clone();
        let context = context.clone();
        Ok(Self {
            connector,
            config,
            common,
            context,
            task_configs: None,
            due_ms: Some(i64::MIN),
        })
    }

    /// Asks the connector for its tasks' configurations, and adds the task class and topic settings
    /// to each. Fails if there are more than `tasks.max` and that limit is enforced.
    fn task_configs(&self) -> Result<Vec<Properties>> {
        let tasks_max = usize::try_from(self.common.int("tasks.max")).unwrap_or(1);
        let mut configs = self
            .connector
            .task_configs(&self.config, tasks_max, &self.context)?;
        if configs.len() > tasks_max && self.common.boolean("tasks.max.enforce") {
            let name = self.context.connector();
            let count = configs.len();
            let message = format!(
                "The connector {name} has made {count} tasks, and {tasks_max} are allowed."
            );
            return Err(Error::setting("tasks.max", message));
        }

        // With this key, Java's worker can run the tasks of Kafka's own connectors as they are.
        let class = self.connector.class();
        let task_class = format!("{}Task", class.strip_suffix("Connector").unwrap_or(class));
        for config in &mut configs {
            config
                .entry("task.class".to_owned())
                .or_insert_with(|| task_class.clone());
            let topics =
                ["topics", "topics.regex"].map(|key| self.config.originals().get_key_value(key));
            config.extend(
                topics
                    .into_iter()
                    .flatten()
                    .map(|(key, value)| (key.clone(), value.clone())),
            );
        }
        Ok(configs)
    }
}

impl RunningJob for RunningConnector {
    fn handle(&mut self, command: Command, _: i64, _: &mut Vec<Event>) -> Result<()> {
        if let Command::Committed(offsets) = command {
            self.context.store(&offsets);
        }
        Ok(())
    }

    fn deadline_ms(&self) -> Option<i64> {
        self.due_ms
    }

    fn work(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        let interval = self.connector.reconfiguration_interval(&self.config);
        let interval_ms = interval.and_then(|interval| i64::try_from(interval.as_millis()).ok());
        self.due_ms = interval_ms.map(|interval_ms| now_ms.saturating_add(interval_ms.max(1)));
        match self.task_configs() {
            Ok(configs) if self.task_configs.as_ref() == Some(&configs) => {}
            Ok(configs) => {
                self.task_configs = Some(configs.clone());
                events.push(Event::TaskConfigs(configs));
            }
            Err(error)
                if error.kind == crate::ErrorKind::Retriable && self.task_configs.is_some() =>
            {
                events.push(Event::Retrying(error));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

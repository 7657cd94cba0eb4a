//! The traits of connectors and their tasks.
//!
//! Each task has a thread of its own, so calls may block; one that waits for long looks at
//! [`Context::is_stopping`] about once a second. A task frees what it holds when it is dropped.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::host::Steps;
use crate::{
    Config, ConfigDef, ConfigValue, Context, Error, Properties, Result, SinkRecord, SourceOffset,
    SourceRecord, TopicPartition, validation,
};

/// A class of connectors. It has no state: each call is given the configuration.
pub trait Connector: Send + Sync {
    /// The value of `connector.class`, such as `com.example.ClockSourceConnector`.
    fn class(&self) -> &str;

    /// Shown by `/connector-plugins` and in the status.
    fn version(&self) -> &str {
        env!("CARGO_PKG_VERSION")
    }

    /// Whether its tasks are sources or sinks.
    fn kind(&self) -> ConnectorKind;

    /// Its own keys. Connect's common keys need not be defined again.
    fn definition(&self) -> ConfigDef;

    /// Starts a task with one of the [`task_configs`](Self::task_configs), parsed by the
    /// definition. Keys that only tasks have are in [`Config::originals`].
    fn start_task(&self, config: &Config, context: &Context) -> Result<Task>;

    /// Checks what the definition cannot, once all keys parse: keys that depend on each other, a
    /// login. Each error is shown at its key.
    fn validate(&self, _config: &Config, _context: &Context) -> Vec<Error> {
        Vec::new()
    }

    /// Divides the work among at most `tasks_max` tasks. Unless overridden, a source has one task
    /// and a sink as many as it may.
    fn task_configs(&self, config: &Config, tasks_max: usize, _context: &Context) -> Result<Vec<Properties>> {
        let count = if self.kind() == ConnectorKind::Sink { tasks_max } else { 1 };
        Ok(vec![config.originals().clone(); count])
    }

    /// Called when the connector starts. One that keeps something until it stops, such as a
    /// connection, returns a new value, which is then asked for the tasks in its place.
    fn start(&self, _config: &Config, _context: &Context) -> Result<Option<Arc<dyn Connector>>> {
        Ok(None)
    }

    /// How often [`task_configs`](Self::task_configs) is asked again, to notice new tables or
    /// topics. Tasks restart only if the answer has changed.
    fn reconfiguration_interval(&self, _config: &Config) -> Option<Duration> {
        None
    }

    /// Called while the connector is stopped, before its offsets are changed through REST; an
    /// error refuses the change. Returns whether the connector has checked them. A sink's
    /// partitions have `kafka_topic` and `kafka_partition`, its offsets `kafka_offset`.
    fn alter_offsets(&self, _config: &Config, _offsets: &[SourceOffset], _context: &Context) -> Result<bool> {
        Ok(false)
    }

    /// Whether a source that goes on from a saved offset repeats and misses nothing.
    fn supports_exactly_once(&self, _config: &Config) -> bool {
        false
    }

    /// Whether a source sets [`SourceRecord::boundary`], for `transaction.boundary=connector`.
    fn defines_transactions(&self, _config: &Config) -> bool {
        false
    }

    /// All of its own keys with their errors. A connector in another process does that there.
    #[doc(hidden)]
    fn validate_keys(&self, config: &Properties, context: &Context) -> Result<Vec<ConfigValue>> {
        Ok(validation::validate_keys(self, config, context))
    }

    /// Starts a task that may take over some of its `steps`, to run them in its own process.
    #[doc(hidden)]
    fn start_pipeline(
        &self,
        config: &Config,
        _common: &Config,
        _steps: &mut Steps,
        context: &Context,
    ) -> Result<Task> {
        self.start_task(config, context)
    }
}

/// The direction of a connector's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConnectorKind {
    /// Into Kafka.
    Source,
    /// Out of Kafka.
    Sink,
}

/// A task that has started.
pub enum Task {
    /// Of a [`ConnectorKind::Source`].
    Source(Box<dyn SourceTask>),
    /// Of a [`ConnectorKind::Sink`].
    Sink(Box<dyn SinkTask>),
}

impl Task {
    /// Boxes a source's task.
    pub fn source(task: impl SourceTask + 'static) -> Self {
        Self::Source(Box::new(task))
    }

    /// Boxes a sink's task.
    pub fn sink(task: impl SinkTask + 'static) -> Self {
        Self::Sink(Box::new(task))
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if matches!(self, Self::Source(_)) { "SourceTask" } else { "SinkTask" })
    }
}

/// Reads another system. It begins at [`Context::offset`].
pub trait SourceTask {
    /// The next records, or none. It is not called while the brokers lag behind.
    fn poll(&mut self) -> Result<Vec<SourceRecord>>;

    /// The pause after a poll that gave nothing. A task that waits inside its poll returns zero.
    fn idle(&self) -> Duration {
        Duration::from_millis(100)
    }

    /// Where the oldest records that were not yet acknowledged have been written: one entry for
    /// each, in the order of the polls, and `None` for one that was filtered or skipped.
    fn acknowledged(&mut self, _written: &[Option<Written>]) -> Result<()> {
        Ok(())
    }

    /// These offsets are saved: no task will ask for what lies before them.
    fn committed(&mut self, _offsets: &[SourceOffset]) -> Result<()> {
        Ok(())
    }

    /// Called every few seconds of a pause, for as long as it returns true.
    #[doc(hidden)]
    fn while_paused(&mut self) -> bool {
        false
    }
}

/// The place of a source's record in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// Of the topic that the record had after the transforms.
    pub partition: i32,
    /// In that partition.
    pub offset: i64,
}

/// For each partition, the offset of the next record to read.
pub type SinkOffsets = BTreeMap<TopicPartition, i64>;

/// Writes to another system.
pub trait SinkTask {
    /// The task has gained these partitions. [`Context::seek`] may say where they begin.
    fn open(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        Ok(())
    }

    /// Writes or buffers records. After [`Error::retriable`] the same are given again. While none
    /// arrive, it is called with none about once a second.
    fn put(&mut self, records: &[SinkRecord]) -> Result<()>;

    /// Makes all that was put durable.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    /// The offsets that may be committed, given those of all that was put. Unless overridden, it
    /// flushes and allows them all. A partition that is left out is not committed.
    fn pre_commit(&mut self, current: &SinkOffsets) -> Result<SinkOffsets> {
        self.flush()?;
        Ok(current.clone())
    }

    /// The task has lost these partitions. What it has buffered of them is read again elsewhere.
    fn close(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        Ok(())
    }
}

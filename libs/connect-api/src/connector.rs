//! The traits of connectors and their tasks.
//!
//! Each task has its own thread, so calls may block. A long call should check
//! [`Context::is_stopping`] about once a second. A task releases its resources when it is dropped.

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

/// A connector plugin. It is stateless: each call is given the configuration.
pub trait Connector: Send + Sync {
    /// Returns the value of `connector.class`, such as `com.example.ClockSourceConnector`.
    fn class(&self) -> &str;

    /// Returns the version shown by `/connector-plugins` and in the status.
    fn version(&self) -> &str {
        env!("CARGO_PKG_VERSION")
    }

    /// Returns whether this is a source or a sink connector.
    fn kind(&self) -> ConnectorKind;

    /// Defines the connector's configuration keys. Connect's common keys need not be repeated.
    fn definition(&self) -> ConfigDef;

    /// Starts a task. `config` is one of the [`task_configs`](Self::task_configs), parsed with the
    /// connector's configuration definition. Keys that only tasks have are in
    /// [`Config::originals`].
    fn start_task(&self, config: &Config, context: &Context) -> Result<Task>;

    /// Runs the configuration checks that the `ConfigDef` cannot express, such as comparing
    /// dependent keys or trying a login. It is called only if all keys parse. Each error is
    /// reported under the key that it names.
    fn validate(&self, _config: &Config, _context: &Context) -> Vec<Error> {
        Vec::new()
    }

    /// Divides the work among at most `tasks_max` tasks. By default, a source has one task and a
    /// sink has `tasks_max`.
    fn task_configs(
        &self,
        config: &Config,
        tasks_max: usize,
        _context: &Context,
    ) -> Result<Vec<Properties>> {
        let count = if self.kind() == ConnectorKind::Sink {
            tasks_max
        } else {
            1
        };
        Ok(vec![config.originals().clone(); count])
    }

    /// Starts the connector. The default returns `None`. A connector that needs state while it
    /// runs, such as a connection, returns a new instance that holds the state. The worker then
    /// asks that instance for the task configurations.
    fn start(&self, _config: &Config, _context: &Context) -> Result<Option<Arc<dyn Connector>>> {
        Ok(None)
    }

    /// Returns how often to call [`task_configs`](Self::task_configs) again, to discover new tables
    /// or topics. Tasks restart only if the result has changed.
    fn reconfiguration_interval(&self, _config: &Config) -> Option<Duration> {
        None
    }

    /// Lets a stopped connector validate a REST request to change its offsets. Return `true` if
    /// they were checked, `false` if not, or an error to refuse the change. For a sink, each
    /// partition has the keys `kafka_topic` and `kafka_partition`, and each offset has
    /// `kafka_offset`.
    fn alter_offsets(
        &self,
        _config: &Config,
        _offsets: &[SourceOffset],
        _context: &Context,
    ) -> Result<bool> {
        Ok(false)
    }

    /// Returns whether this source resumes from a saved offset without duplicates or gaps.
    fn supports_exactly_once(&self, _config: &Config) -> bool {
        false
    }

    /// Tells whether a worker runs this source exactly once without being set to.
    #[doc(hidden)]
    fn is_exactly_once_by_default(&self, _config: &Properties) -> bool {
        false
    }

    /// Tells whether this source connector chooses where its transactions end, by setting
    /// [`SourceRecord::boundary`]. `transaction.boundary=connector` requires that.
    fn defines_transactions(&self, _config: &Config) -> bool {
        false
    }

    /// Validates the configuration keys that this connector defines, and returns each key's value
    /// and errors. A connector hosted in a separate plugin process is validated in that process.
    #[doc(hidden)]
    fn validate_keys(&self, config: &Properties, context: &Context) -> Result<Vec<ConfigValue>> {
        Ok(validation::validate_keys(self, config, context))
    }

    /// Starts a task. A connector that runs transforms and converters in its own process removes
    /// them from `steps`, so that the worker does not run them too. The default removes none and
    /// calls `start_task`.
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

/// The kind of a connector: a source, which writes to Kafka, or a sink, which reads from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConnectorKind {
    /// Imports records into Kafka.
    Source,
    /// Exports records from Kafka.
    Sink,
}

/// A running source or sink task of a connector.
pub enum Task {
    /// The task of a [`ConnectorKind::Source`] connector.
    Source(Box<dyn SourceTask>),
    /// The task of a [`ConnectorKind::Sink`] connector.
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
        formatter.write_str(if matches!(self, Self::Source(_)) {
            "SourceTask"
        } else {
            "SinkTask"
        })
    }
}

/// A task that reads records from an external system, starting at [`Context::offset`].
pub trait SourceTask {
    /// Returns the next records, if any. It is not called while too many are unacknowledged.
    fn poll(&mut self) -> Result<Vec<SourceRecord>>;

    /// Returns how long to wait after an empty poll. A task that blocks in `poll` returns zero.
    fn idle(&self) -> Duration {
        Duration::from_millis(100)
    }

    /// Reports to the task that records it has produced were written to Kafka. `_written` has the
    /// partition and offset of each, in poll order, starting with the oldest one not yet reported.
    /// `None` means that the record was filtered or skipped.
    fn acknowledged(&mut self, _written: &[Option<Written>]) -> Result<()> {
        Ok(())
    }

    /// Tells the task that these offsets are committed, so no task will need earlier data again.
    fn committed(&mut self, _offsets: &[SourceOffset]) -> Result<()> {
        Ok(())
    }

    /// Lets a paused task do periodic work. The worker calls it every few seconds during a pause,
    /// until it returns `false`.
    #[doc(hidden)]
    fn while_paused(&mut self) -> bool {
        false
    }
}

/// The partition and offset at which a source record was written to Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The partition, in the topic that the record had after the transforms.
    pub partition: i32,
    /// The record's offset in the partition.
    pub offset: i64,
}

/// For each partition, the offset of the next record to read.
pub type SinkOffsets = BTreeMap<TopicPartition, i64>;

/// A task that writes records from Kafka to an external system.
pub trait SinkTask {
    /// Opens newly assigned partitions. Call [`Context::seek`] here to choose where they start.
    fn open(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        Ok(())
    }

    /// Writes or buffers records. After [`Error::retriable`] the same records are passed again.
    /// While none arrive, it is called with an empty slice about once a second.
    fn put(&mut self, records: &[SinkRecord]) -> Result<()>;

    /// Makes all records passed to `put` durable.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns the offsets that are safe to commit. `current` covers all records passed to `put`.
    /// The default flushes and returns `current`. An omitted partition is not committed.
    fn pre_commit(&mut self, current: &SinkOffsets) -> Result<SinkOffsets> {
        self.flush()?;
        Ok(current.clone())
    }

    /// Closes revoked or lost partitions. Their next owner rereads the records still buffered here.
    fn close(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        Ok(())
    }
}

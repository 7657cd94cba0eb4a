//! A sink that only sleeps: the slow consumer of `ottla demo`, and a way to test an alert.

use std::time::Duration;

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Result, SinkRecord, SinkTask,
    Task,
};

const WORK: &str = "work.ms";

/// A sink connector that only sleeps. It is the slow consumer of `ottla demo`, and a way to test an
/// alert.
pub(crate) struct SlowSink;

impl Connector for SlowSink {
    fn class(&self) -> &str {
        "ottla.SlowSinkConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Sink
    }

    fn definition(&self) -> ConfigDef {
        ConfigDef::new().define(
            ConfigKey::long(WORK)
                .default(500)
                .high()
                .doc("The time for each record, in ms. Records are written nowhere."),
        )
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        Ok(Task::sink(SlowTask {
            work_ms: config.long(WORK),
            context: context.clone(),
        }))
    }
}

/// The task of `SlowSink`, which sleeps to simulate work and writes nothing.
struct SlowTask {
    work_ms: i64,
    context: Context,
}

impl SinkTask for SlowTask {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let until_ms = self
            .context
            .now_ms()
            .saturating_add(self.work_ms.saturating_mul(records.len() as i64));
        while self.context.now_ms() < until_ms && !self.context.is_stopping() {
            std::thread::sleep(Duration::from_millis(20));
        }
        self.context.request_commit();
        Ok(())
    }
}

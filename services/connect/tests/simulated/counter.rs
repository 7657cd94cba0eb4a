//! A source of several partitions, which move between its tasks when `tasks.max` changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use ottla_connect_api::{
    Boundary, Config, ConfigDef, Connector, ConnectorKind, Context, Properties, Record, Result,
    SchemaAndValue, SourceOffset, SourceRecord, SourceTask, Task, Value, json,
};

pub const PARTITIONS: usize = 3;
pub const TOPIC: &str = "numbers";
const POLL_RECORDS: i64 = 20;

/// Each partition has the numbers below this one, as records `PARTITION NUMBER`.
pub struct Counter(pub Arc<AtomicI64>);

struct Counting {
    end: Arc<AtomicI64>,
    /// Its partitions, each with its next number.
    next: Vec<(usize, i64)>,
    defines_transactions: bool,
}

impl Connector for Counter {
    fn class(&self) -> &str {
        "test.CounterConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        ConfigDef::new()
    }

    fn task_configs(
        &self,
        config: &Config,
        tasks_max: usize,
        _: &Context,
    ) -> Result<Vec<Properties>> {
        Ok(vec![config.originals().clone(); tasks_max])
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let tasks: usize = config.originals()["tasks.max"].parse().unwrap();
        let stored = |partition| {
            context
                .offset(&json!({ "partition": partition }))
                .and_then(|it| it["next"].as_i64())
        };
        let next = (context.task()..PARTITIONS)
            .step_by(tasks)
            .map(|it| (it, stored(it).unwrap_or(0)))
            .collect();
        let defines_transactions = config.originals()["transaction.boundary"] == "connector";
        Ok(Task::source(Counting {
            end: Arc::clone(&self.0),
            next,
            defines_transactions,
        }))
    }

    fn defines_transactions(&self, _: &Config) -> bool {
        true
    }
}

impl SourceTask for Counting {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let mut records = Vec::new();
        for (partition, next) in &mut self.next {
            for number in *next..self.end.load(Ordering::Relaxed).min(*next + POLL_RECORDS) {
                *next = number + 1;
                let value = SchemaAndValue::new(None, Value::from(format!("{partition} {number}")));
                let mut record = Record::new(TOPIC, value);
                record.partition = Some(*partition as i32);
                let offset =
                    SourceOffset::new(json!({ "partition": partition }), json!({ "next": next }));
                records.push(SourceRecord::new(record, offset));
            }
        }

        // A commit, and then a record that no committed reader may see.
        if self.defines_transactions
            && let Some(last) = records.last_mut()
        {
            last.boundary = Some(Boundary::Commit);
            let mut aborted = SourceRecord::new(last.record.clone(), None);
            aborted.boundary = Some(Boundary::Abort);
            records.push(aborted);
        }
        Ok(records)
    }
}

//! A sink that keeps its own offsets: it commits none, and seeks when it opens a partition.

use std::sync::{Arc, Mutex};

use ottla_connect_api::{
    Config, ConfigDef, Connector, ConnectorKind, Context, Result, SinkOffsets, SinkRecord,
    SinkTask, Task, TopicPartition,
};

#[derive(Clone, Default)]
pub struct Ledger(pub Arc<Mutex<Books>>);

#[derive(Default)]
pub struct Books {
    /// The next offset of each partition.
    pub next: SinkOffsets,
    /// The records that came although a task had sought a later offset.
    pub early: Vec<(TopicPartition, i64)>,
}

struct Booking {
    ledger: Ledger,
    context: Context,
    sought: SinkOffsets,
}

impl Connector for Ledger {
    fn class(&self) -> &str {
        "test.LedgerConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Sink
    }

    fn definition(&self) -> ConfigDef {
        ConfigDef::new()
    }

    fn start_task(&self, _: &Config, context: &Context) -> Result<Task> {
        Ok(Task::sink(Booking {
            ledger: self.clone(),
            context: context.clone(),
            sought: SinkOffsets::new(),
        }))
    }
}

impl SinkTask for Booking {
    fn open(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.sought = self.ledger.0.lock().unwrap().next.clone();
        for (partition, offset) in self
            .sought
            .iter()
            .filter(|(partition, _)| partitions.contains(partition))
        {
            self.context.seek(partition, *offset);
        }
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut books = self.ledger.0.lock().unwrap();
        for SinkRecord {
            original_partition: partition,
            original_offset: offset,
            ..
        } in records
        {
            if self
                .sought
                .get(partition)
                .is_some_and(|sought| offset < sought)
            {
                books.early.push((partition.clone(), *offset));
            }
            books.next.insert(partition.clone(), offset + 1);
        }
        Ok(())
    }

    fn pre_commit(&mut self, _: &SinkOffsets) -> Result<SinkOffsets> {
        Ok(SinkOffsets::new())
    }
}

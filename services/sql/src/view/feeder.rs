//! [`Feeder`]: the task that turns the records of one source into changes for the workers.
//!
//! It has no state. So a source may gain partitions, and may place its keys by any partitioner.

use std::sync::Arc;

use ottla_formats::topic::{TABLE_HEADER, TRUNCATE_HEADER};
use ottla_streams::{Context, Processor, Record, Result};

use super::circuit::Circuit;
use super::router::{Outlet, Router};
use super::steps::{Operation, Origin};
use super::worker::Output;
use crate::run::row::{Key, Row};

/// The processor behind one source of a view.
#[derive(Clone)]
pub(crate) struct Feeder {
    pub(super) circuit: Arc<Circuit>,
    /// The step that stands for the source.
    pub(super) step: usize,
    pub(super) topic: String,
    pub(super) router: Router,
    /// The latest time of the records whose changes are not all sent yet.
    pub(super) latest_ms: i64,
}

impl Feeder {
    fn forward_batches(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        for (worker, changes) in self.router.batches.drain(..) {
            let batch = Output::Batch { worker, changes };
            cx.forward(Record::new((), batch, self.latest_ms))?;
        }
        Ok(())
    }
}

impl Processor<Key, Row, (), Output> for Feeder {
    fn process(
        &mut self,
        cx: &mut Context<'_, (), Output>,
        mut record: Record<Key, Row>,
    ) -> Result {
        let truncated = record.header(TRUNCATE_HEADER);
        let origin = Origin::new(
            cx.record_metadata().map_or(0, |place| place.partition),
            truncated.or(record.header(TABLE_HEADER)),
            record.timestamp,
        );
        let has_own_topic = truncated.map(|table| self.topic.as_bytes().ends_with(table));
        self.latest_ms = self.latest_ms.max(record.timestamp);

        for edge in &self.circuit.steps[self.step].edges {
            let Operation::Input(input) = &self.circuit.steps[edge.step].operation else {
                unreachable!("only inputs read a source");
            };
            let mut outlet = Outlet {
                router: &mut self.router,
                circuit: &self.circuit,
                step: edge.step,
            };
            match has_own_topic {
                Some(has_own_topic) if input.is_table => {
                    input.send_truncate(&mut outlet, origin, has_own_topic);
                }
                _ => {
                    let row = record.value.0.as_mut().map(|row| edge.select(row));
                    input.feed(&mut outlet, &record.key, row, origin)?;
                }
            }
        }
        cx.hold_back();
        self.forward_batches(cx)
    }

    fn flush(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        self.router.close_batches();
        self.forward_batches(cx)?;
        self.latest_ms = 0;
        Ok(())
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

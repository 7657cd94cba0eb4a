//! [`Worker`]: the task that keeps the state of all steps for its share of the keys.
//!
//! It gathers changes until a commit, and then applies them step by step and key by key. So the
//! state of a key is read and written once, however often it has changed.

use std::sync::Arc;

use bytes::Bytes;
use ottla_streams::{Context, Processor, Record, Result};

use super::batch::{VERSION, changes_of, read_record};
use super::circuit::Circuit;
use super::formula::Evaluator;
use super::router::{Outlet, Router};
use super::state::{State, collection};
use super::steps::{Operation, Work};
use crate::run::row::{Key, Row, malformed};

/// The changes are applied before a commit once they have so many bytes.
const INBOX_BYTES_MAX: usize = 2 << 20;

/// A record that a task of a view writes.
#[derive(Clone)]
pub(crate) enum Output {
    /// Changes for the exchange topic.
    Batch { worker: u32, changes: Bytes },
    /// A row of the result, or its deletion.
    Row(Key, Row),
}

/// The processor behind the exchange topic.
#[derive(Clone)]
pub(crate) struct Worker {
    circuit: Arc<Circuit>,
    workers: u32,
    router: Router,
    /// The latest time of the changes that are not all applied yet.
    latest_ms: i64,
    /// Whether the next record should be preceded by [`Self::emit_units`].
    owes_units: bool,
}

impl Worker {
    pub(super) fn new(circuit: Arc<Circuit>, evaluator: Evaluator, workers: u32) -> Self {
        Self {
            circuit,
            workers,
            router: Router::new(evaluator, workers, None),
            latest_ms: 0,
            owes_units: false,
        }
    }

    /// Gives the steps the row from which constants and the groups of no rows start, unless they
    /// have had it.
    fn emit_units(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        for (id, step) in self.circuit.steps.iter().enumerate() {
            let mark = collection(id, 0);
            if matches!(step.operation, Operation::Unit) && State(cx).get(&mark)?.is_none() {
                State(cx).put(&mark, &vec![1])?;
                let mut outlet = Outlet {
                    router: &mut self.router,
                    circuit: &self.circuit,
                    step: id,
                };
                outlet.emit(&mut [], 1)?;
            }
        }
        Ok(())
    }

    /// Applies the changes of all inboxes, and those that they lead to in this worker.
    fn apply(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        while let Some((step, inbox)) = self.router.next_inbox() {
            let mut work = Work {
                outlet: Outlet {
                    router: &mut self.router,
                    circuit: &self.circuit,
                    step,
                },
                state: State(cx),
                timestamp: self.latest_ms,
            };
            let operation = &self.circuit.steps[step].operation;
            operation.apply(&mut work, changes_of(inbox)?)?;
            self.forward_batches(cx)?;
        }
        Ok(())
    }

    fn forward_batches(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        for (worker, changes) in self.router.batches.drain(..) {
            let batch = Output::Batch { worker, changes };
            cx.forward(Record::new((), batch, self.latest_ms))?;
        }
        Ok(())
    }
}

impl Processor<(), Bytes, (), Output> for Worker {
    fn init(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        let own = cx.task_id().partition.cast_unsigned();
        self.router = Router::new(self.router.evaluator.clone(), self.workers, Some(own));
        let mut steps = self.circuit.steps.iter();
        self.owes_units = own == 0 && steps.any(|step| matches!(step.operation, Operation::Unit));
        if !self.owes_units {
            return Ok(());
        }

        // State without a committed offset would be taken for that of a group that has lost them.
        // So the worker sends itself an empty batch, and begins at that.
        let batch = Output::Batch {
            worker: own,
            changes: Bytes::from_static(&[VERSION]),
        };
        cx.forward(Record::new((), batch, cx.wall_clock_time()))
    }

    fn process(&mut self, cx: &mut Context<'_, (), Output>, record: Record<(), Bytes>) -> Result {
        self.latest_ms = self.latest_ms.max(record.timestamp);
        if std::mem::take(&mut self.owes_units) {
            self.emit_units(cx)?;
        }
        read_record(&record.value, |step, change| {
            let step_of_view = self.circuit.steps.get(step);
            if !step_of_view.is_some_and(|step| step.takes(change.port)) {
                return Err(malformed());
            }
            self.router.receive(step, &change);
            Ok(())
        })?;

        cx.hold_back();
        if self.router.inbox_bytes > INBOX_BYTES_MAX {
            self.apply(cx)?;
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_, (), Output>) -> Result {
        self.apply(cx)?;
        self.router.close_batches();
        self.forward_batches(cx)?;
        self.latest_ms = 0;
        Ok(())
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

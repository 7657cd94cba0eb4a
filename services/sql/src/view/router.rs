//! [`Router`]: takes a row through the steps without state, to the worker that owns its key.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_client::partitioner::murmur2;
use ottla_streams::Result;

use super::batch::{Change, VERSION};
use super::circuit::{Circuit, Edge};
use super::formula::Evaluator;
use super::keys::{KeyPart, put_key};
use super::steps::Operation;
use crate::Value;
use crate::run::row::{put_number, put_values};

/// A record of the exchange topic is sent once it has about this many bytes.
const BATCH_BYTES: usize = 128 << 10;

/// The changes that one task has made, and has yet to apply or to send.
#[derive(Clone)]
pub(super) struct Router {
    pub evaluator: Evaluator,
    /// The number of the task's worker, unless it reads a source.
    own_worker: Option<u32>,
    /// The changes for this worker, by their steps.
    inboxes: BTreeMap<usize, Vec<u8>>,
    pub inbox_bytes: usize,
    /// The record that is being filled for each worker.
    outboxes: Vec<Vec<u8>>,
    /// The records that are ready, with their workers.
    pub batches: Vec<(u32, Bytes)>,
    /// Reused buffers.
    key: Vec<u8>,
    row: Vec<u8>,
}

/// The output of one step.
pub(super) struct Outlet<'a> {
    pub router: &'a mut Router,
    pub circuit: &'a Circuit,
    pub step: usize,
}

impl Router {
    pub(super) fn new(evaluator: Evaluator, workers: u32, own_worker: Option<u32>) -> Self {
        Self {
            evaluator,
            own_worker,
            inboxes: BTreeMap::new(),
            inbox_bytes: 0,
            outboxes: vec![Vec::new(); workers as usize],
            batches: Vec::new(),
            key: Vec::new(),
            row: Vec::new(),
        }
    }

    /// Keeps a change for `step` of this worker.
    pub(super) fn receive(&mut self, step: usize, change: &Change<impl AsRef<[u8]>>) {
        let inbox = self.inboxes.entry(step).or_default();
        let before = inbox.len();
        change.put(inbox);
        self.inbox_bytes += inbox.len() - before;
    }

    /// Takes the changes of the first step that has any.
    pub(super) fn next_inbox(&mut self) -> Option<(usize, Bytes)> {
        let (step, inbox) = self.inboxes.pop_first()?;
        self.inbox_bytes -= inbox.len();
        Some((step, inbox.into()))
    }

    /// Gives a change to `step` of the worker that owns its key.
    pub(super) fn send(&mut self, step: usize, change: &Change<&[u8]>) {
        let worker = murmur2(change.key).cast_unsigned() % self.outboxes.len() as u32;
        self.send_to(worker, step, change);
    }

    pub(super) fn send_to_all(&mut self, step: usize, change: &Change<&[u8]>) {
        for worker in 0..self.outboxes.len() as u32 {
            self.send_to(worker, step, change);
        }
    }

    fn send_to(&mut self, worker: u32, step: usize, change: &Change<&[u8]>) {
        if self.own_worker == Some(worker) {
            return self.receive(step, change);
        }

        let size = change.key.len() + change.row.len();
        if self.outboxes[worker as usize].len() + size > BATCH_BYTES {
            self.close_batch(worker);
        }
        let outbox = &mut self.outboxes[worker as usize];
        if outbox.is_empty() {
            outbox.push(VERSION);
        }
        put_number(outbox, step as i64);
        change.put(outbox);
    }

    /// Makes all records ready, however little they hold.
    pub(super) fn close_batches(&mut self) {
        (0..self.outboxes.len() as u32).for_each(|worker| self.close_batch(worker));
    }

    fn close_batch(&mut self, worker: u32) {
        let batch = std::mem::take(&mut self.outboxes[worker as usize]);
        if !batch.is_empty() {
            self.batches.push((worker, batch.into()));
        }
    }

    /// Sends `row` along `edge` by its `key`. Returns false if that equals no other key.
    fn send_row(&mut self, edge: &Edge, key: &[KeyPart], row: &[Value], weight: i64) -> bool {
        let mut key_bytes = std::mem::take(&mut self.key);
        let mut row_bytes = std::mem::take(&mut self.row);
        key_bytes.clear();
        row_bytes.clear();

        let has_key = put_key(&mut key_bytes, key, row);
        if has_key {
            put_values(&mut row_bytes, row);
            let change = Change {
                port: edge.port,
                weight,
                key: &key_bytes[..],
                row: &row_bytes[..],
            };
            self.send(edge.step, &change);
        }
        self.key = key_bytes;
        self.row = row_bytes;
        has_key
    }
}

impl Edge {
    /// Returns the columns of `row` that go along the edge, with room for a few more.
    pub(super) fn select(&self, row: &mut [Value]) -> Vec<Value> {
        let mut selected = Vec::with_capacity(self.columns.len() + 2);
        selected.extend(self.columns.iter().map(|(at, is_last)| {
            if *is_last {
                std::mem::take(&mut row[*at])
            } else {
                row[*at].clone()
            }
        }));
        selected
    }
}

impl Outlet<'_> {
    /// Passes on a row of the step, `weight` times. Its values may be moved out.
    pub(super) fn emit(&mut self, row: &mut [Value], weight: i64) -> Result {
        self.router.evaluator.report(weight)?;
        for edge in &self.circuit.steps[self.step].edges {
            let mut row = edge.select(row);
            let mut next = Outlet {
                router: self.router,
                circuit: self.circuit,
                step: edge.step,
            };

            let operation = &self.circuit.steps[edge.step].operation;
            match operation {
                Operation::Map(map) => map.pass(&mut next, row, weight)?,
                Operation::Explode(explode) => explode.pass(&mut next, &mut row, weight)?,
                Operation::Union(_) => next.emit(&mut row, weight)?,
                _ if next
                    .router
                    .send_row(edge, operation.key(edge.port), &row, weight) => {}
                Operation::Join(join) => join.pass_unmatched(&mut next, edge.port, &row, weight)?,
                _ => {}
            }
        }
        Ok(())
    }
}

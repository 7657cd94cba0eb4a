//! A scan that fetches and decodes on all cores.
//!
//! The partitions are divided among some tasks, each with its own consumer. If there are fewer
//! tasks than cores, each gives some of its polls to further threads.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_kafka::Config;
use ottla_process::panics::{contain, contain_future};
use ottla_sql::bounded::{Batch, Worker};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, block_in_place, spawn_blocking};

use super::{Scan, Spans, offset_count};
use crate::error::{Code, Result};

/// The most consumers of one scan. Each has its own connections, and its own fetches in memory.
const CONSUMERS_MAX: usize = 8;
/// The records of one poll. Handing them to a thread then costs little beside their work.
const POLL_RECORDS: usize = 4_096;

/// A running scan of Kafka records for a SQL query, in which parallel tasks read and decode
/// batches. Dropping it aborts the tasks.
pub(crate) struct ParallelScan {
    /// The decoded batches, each with the number of offsets that it covers.
    batches: mpsc::Receiver<Result<(Batch, u64)>>,
    left: u64,
    _tasks: JoinSet<()>,
}

/// One task of a parallel scan, which fetches and decodes the records of some of the partitions.
struct Task {
    scan: Scan,
    worker: Worker,
    batches: mpsc::Sender<Result<(Batch, u64)>>,
    cores: usize,
    /// The tasks that still have records to read.
    running: Arc<AtomicUsize>,
}

impl ParallelScan {
    /// Divides the offset ranges in `spans` among several consumers, and spawns a task for each
    /// that processes its records with a clone of `worker`.
    pub(crate) fn start(config: &Config, spans: Spans, worker: &Worker) -> Result<Self> {
        let left = offset_count(&spans);
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let shares = divide(spans, cores.min(CONSUMERS_MAX));
        let config = config
            .clone()
            .set("max.poll.records", &POLL_RECORDS.to_string());
        let (sender, batches) = mpsc::channel(2 * cores);
        let mut tasks = JoinSet::new();
        let running = Arc::new(AtomicUsize::new(shares.len()));

        for share in shares {
            let scan = Scan::start(&config, share)?;
            let running = Arc::clone(&running);
            let task = Task {
                scan,
                worker: worker.clone(),
                batches: sender.clone(),
                cores,
                running,
            };
            let errors = sender.clone();
            tasks.spawn(async move {
                if let Err(error) = contain_future(task.run())
                    .await
                    .unwrap_or_else(|panic| Err(panic.into()))
                {
                    _ = errors.send(Err(error)).await;
                }
            });
        }

        Ok(Self {
            batches,
            left,
            _tasks: tasks,
        })
    }

    /// Returns the number of offsets that are still to be read.
    pub(crate) fn remaining_offsets(&self) -> u64 {
        self.left
    }

    /// Returns the next batch, or `None` at the end of the scan. Each partition's batches come in
    /// offset order.
    pub(crate) async fn next(&mut self) -> Result<Option<Batch>> {
        let Some((batch, offsets)) = self.batches.recv().await.transpose()? else {
            return Ok(None);
        };
        self.left = self.left.saturating_sub(offsets);
        Ok(Some(batch))
    }
}

impl Task {
    /// Reads and decodes this task's part of a parallel topic scan, and sends the decoded batches
    /// to the query.
    async fn run(mut self) -> Result {
        let mut left = self.scan.remaining_offsets();
        while left > 0 {
            let batches = self.decode_next().await?;
            let mut offsets = left - self.scan.remaining_offsets();
            left -= offsets;
            for batch in batches {
                _ = self
                    .batches
                    .send(Ok((batch, std::mem::take(&mut offsets))))
                    .await;
            }
        }
        self.running.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    /// Decodes one poll on each of this task's threads, and returns the results in their order.
    async fn decode_next(&mut self) -> Result<Vec<Batch>> {
        let threads = self.cores / self.running.load(Ordering::Relaxed).max(1);
        let mut others = Vec::new();
        while others.len() + 1 < threads
            && let Some(polled) = self.scan.next_batches().await?
        {
            let mut worker = self.worker.clone();
            others.push(spawn_blocking(move || {
                contain(|| worker.read_batches(&polled))
            }));
        }

        let polled = self.scan.next_batches().await?;
        let last = polled.map(|polled| block_in_place(|| self.worker.read_batches(&polled)));

        let mut batches = Vec::new();
        for other in others {
            batches.push(other.await.map_err(|error| Code::Server.because(error))??);
        }
        batches.extend(last);
        Ok(batches)
    }
}

/// Divides the partitions into at most `shares_max` groups, each with about the same number of
/// offsets to read.
fn divide(spans: Spans, shares_max: usize) -> Vec<Spans> {
    let mut spans = Vec::from_iter(spans);
    spans.sort_by_key(|(_, span)| span.start - span.end);
    let mut shares = vec![(0, Spans::new()); spans.len().min(shares_max)];
    for (partition, span) in spans {
        if let Some((offsets, share)) = shares.iter_mut().min_by_key(|(offsets, _)| *offsets) {
            *offsets += span.end - span.start;
            share.insert(partition, span);
        }
    }
    shares.into_iter().map(|(_, share)| share).collect()
}

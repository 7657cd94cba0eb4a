//! Compressed batches are decompressed and checked by any free thread while they wait for their
//! shard.
//!
//! That is most of their cost, so one partition or one connection can use several cores.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use ottla_log::record::{BatchHeader, CompressionType, Compressors, Walk};

/// The size of the smallest batch to queue. A shorter one is checked faster than another thread
/// could pick it up.
const BYTES_MIN: usize = 4 << 10;

/// A queue of compressed batches that any free thread may validate before their shard gets to them.
#[derive(Debug, Default)]
pub(super) struct ValidationQueue {
    queue: Mutex<VecDeque<Weak<Job>>>,
    /// The length of the queue, so that other requests take no lock.
    waiting: AtomicUsize,
    /// The number of threads that are validating. Each holds a decompressed batch.
    working: AtomicUsize,
}

/// The validation of one compressed batch, and its result.
#[derive(Debug)]
pub(super) struct Job {
    records: Bytes,
    is_taken: AtomicBool,
    walk: OnceLock<Option<Walk>>,
}

impl ValidationQueue {
    /// Queues a record batch for validation, and returns the job. Returns `None`, without queuing,
    /// if the batch is smaller than `BYTES_MIN`, is uncompressed or has no readable header.
    pub(super) fn try_enqueue(&self, records: &Bytes) -> Option<Arc<Job>> {
        if records.len() < BYTES_MIN
            || BatchHeader::read(records).ok()?.compression()? == CompressionType::None
        {
            return None;
        }
        let job = Arc::new(Job {
            records: records.clone(),
            is_taken: AtomicBool::new(false),
            walk: OnceLock::new(),
        });
        let mut queue = self.queue();
        while queue.pop_front_if(|job| job.strong_count() == 0).is_some() {}
        queue.push_back(Arc::downgrade(&job));
        self.waiting.store(queue.len(), Ordering::Relaxed);
        Some(job)
    }

    /// Returns the number of queued validation jobs.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Runs the oldest job, unless `threads_max` threads are validating already. Returns whether it
    /// ran one.
    pub(super) fn try_run_oldest(&self, threads_max: usize, compressors: &Compressors) -> bool {
        if self.waiting() == 0 || self.working.load(Ordering::Relaxed) >= threads_max {
            return false;
        }
        let mut queue = self.queue();
        let job =
            std::iter::from_fn(|| queue.pop_front()).find_map(|weak| weak.upgrade().filter(|job| job.take()));
        self.waiting.store(queue.len(), Ordering::Relaxed);
        drop(queue);
        job.map(|job| self.validate_once(&job, compressors)).is_some()
    }

    /// Returns the result of validating the produced records in `job`, and validates them now if no
    /// thread has. If another thread is validating them, the calling thread first runs the oldest
    /// queued job and then waits.
    pub(super) fn finish(&self, job: &Job, compressors: &Compressors) -> Option<Walk> {
        if !job.take() && job.walk.get().is_none() {
            self.try_run_oldest(usize::MAX, compressors);
        }
        self.validate_once(job, compressors)
    }

    /// Validates a queued batch's records, and returns their summary if there is one. Only the
    /// first caller does the work; others wait for its result or reuse it.
    fn validate_once(&self, job: &Job, compressors: &Compressors) -> Option<Walk> {
        *job.walk.get_or_init(|| {
            self.working.fetch_add(1, Ordering::Relaxed);
            let walk = Walk::ahead(&job.records, compressors);
            self.working.fetch_sub(1, Ordering::Relaxed);
            walk
        })
    }

    /// Locks the queue of pending validation jobs, even if the lock is poisoned.
    fn queue(&self) -> MutexGuard<'_, VecDeque<Weak<Job>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Job {
    /// Claims this validation job for the calling thread. Returns `false` if it was claimed
    /// already.
    fn take(&self) -> bool {
        !self.is_taken.swap(true, Ordering::Relaxed)
    }
}

//! Compressed batches are decompressed and checked by any free thread while they wait for their
//! shard.
//!
//! That is most of their cost, so one partition or one connection can use several cores.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use ottla_record::{BatchHeader, CompressionType, Compressors, Walk};

/// The size of the smallest batch to queue. A shorter one is checked faster than another thread
/// could pick it up.
const BYTES_MIN: usize = 4 << 10;

/// A queue of compressed batches that any free thread may validate before their shard gets to them.
#[derive(Debug, Default)]
pub(super) struct ValidationQueue {
    queue: Mutex<VecDeque<Weak<ValidationJob>>>,
    /// The length of the queue, so that other requests take no lock.
    waiting: AtomicUsize,
    /// The number of threads that are validating. Each holds a decompressed batch.
    working: AtomicUsize,
}

/// A compressed record batch to be validated, and the result once a thread has done so.
#[derive(Debug)]
pub(super) struct ValidationJob {
    records: Bytes,
    is_taken: AtomicBool,
    walk: OnceLock<Option<Walk>>,
}

impl ValidationQueue {
    /// Queues a compressed batch, so that any free thread can decompress and validate it before its
    /// shard needs it. Returns `None`, leaving the work to the shard, if the batch is uncompressed,
    /// smaller than `BYTES_MIN` or has an unreadable header.
    pub(super) fn try_enqueue(&self, records: &Bytes) -> Option<Arc<ValidationJob>> {
        if records.len() < BYTES_MIN
            || BatchHeader::read(records).ok()?.compression()? == CompressionType::None
        {
            return None;
        }

        let job = Arc::new(ValidationJob {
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

    /// Validates the compressed record batches that have waited longest, on the calling thread.
    /// Returns `false` if none are waiting, or `threads_max` threads are already validating.
    pub(super) fn try_run_oldest(&self, threads_max: usize, compressors: &Compressors) -> bool {
        if self.waiting() == 0 || self.working.load(Ordering::Relaxed) >= threads_max {
            return false;
        }
        let mut queue = self.queue();
        let job = std::iter::from_fn(|| queue.pop_front())
            .find_map(|weak| weak.upgrade().filter(|job| job.take()));
        self.waiting.store(queue.len(), Ordering::Relaxed);
        drop(queue);
        job.map(|job| self.validate_once(&job, compressors))
            .is_some()
    }

    /// Returns the result of `job`, a validation of produced records, running it on this thread if
    /// no other has started it. If another thread is running it, this thread uses the wait to run
    /// the oldest queued job.
    pub(super) fn finish(&self, job: &ValidationJob, compressors: &Compressors) -> Option<Walk> {
        if !job.take() && job.walk.get().is_none() {
            self.try_run_oldest(usize::MAX, compressors);
        }
        self.validate_once(job, compressors)
    }

    /// Decompresses and checks a produced batch ahead of its append, and returns a summary such as
    /// its timestamp range. Returns `None` on any problem, which is left for the append to
    /// diagnose. Only the first caller does the work; others wait for its result or reuse it.
    fn validate_once(&self, job: &ValidationJob, compressors: &Compressors) -> Option<Walk> {
        *job.walk.get_or_init(|| {
            self.working.fetch_add(1, Ordering::Relaxed);
            let walk = Walk::ahead(&job.records, compressors);
            self.working.fetch_sub(1, Ordering::Relaxed);
            walk
        })
    }

    /// Locks the queue of pending validation jobs, even if the lock is poisoned.
    fn queue(&self) -> MutexGuard<'_, VecDeque<Weak<ValidationJob>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ValidationJob {
    /// Claims this validation job for the calling thread. Returns `false` if it was claimed
    /// already.
    fn take(&self) -> bool {
        !self.is_taken.swap(true, Ordering::Relaxed)
    }
}

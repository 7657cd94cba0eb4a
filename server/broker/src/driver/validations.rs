//! Compressed batches are decompressed and checked by any free thread while they wait for their
//! shard.
//!
//! That is most of their cost, so one partition or one connection can use several cores.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use ottla_log::record::{BatchHeader, CompressionType, Compressors, Walk};

/// A shorter batch is checked sooner than another thread has fetched it.
const BYTES_MIN: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct ValidationQueue {
    queue: Mutex<VecDeque<Weak<Job>>>,
    /// The length of the queue, so that other requests take no lock.
    waiting: AtomicUsize,
    /// The threads that are at one. Each holds a decompressed batch.
    working: AtomicUsize,
}

#[derive(Debug)]
pub(super) struct Job {
    records: Bytes,
    is_taken: AtomicBool,
    walk: OnceLock<Option<Walk>>,
}

impl ValidationQueue {
    pub(super) fn offer(&self, records: &Bytes) -> Option<Arc<Job>> {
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
        while queue.pop_front_if(|it| it.strong_count() == 0).is_some() {}
        queue.push_back(Arc::downgrade(&job));
        self.waiting.store(queue.len(), Ordering::Relaxed);
        Some(job)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Does the oldest job, unless so many threads are at one. False if it has done none.
    pub(super) fn help(&self, threads_max: usize, compressors: &Compressors) -> bool {
        if self.waiting() == 0 || self.working.load(Ordering::Relaxed) >= threads_max {
            return false;
        }
        let mut queue = self.queue();
        let job = std::iter::from_fn(|| queue.pop_front()).find_map(|it| it.upgrade().filter(|it| it.take()));
        self.waiting.store(queue.len(), Ordering::Relaxed);
        drop(queue);
        job.map(|job| self.work(&job, compressors)).is_some()
    }

    /// While another thread is at this job, the shard's thread does the next one.
    pub(super) fn finish(&self, job: &Job, compressors: &Compressors) -> Option<Walk> {
        if !job.take() && job.walk.get().is_none() {
            self.help(usize::MAX, compressors);
        }
        self.work(job, compressors)
    }

    fn work(&self, job: &Job, compressors: &Compressors) -> Option<Walk> {
        *job.walk.get_or_init(|| {
            self.working.fetch_add(1, Ordering::Relaxed);
            let walk = Walk::ahead(&job.records, compressors);
            self.working.fetch_sub(1, Ordering::Relaxed);
            walk
        })
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<Weak<Job>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Job {
    fn take(&self) -> bool {
        !self.is_taken.swap(true, Ordering::Relaxed)
    }
}

//! Counts the file operations of a store's handle, so that another thread can see one hang.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::Thread;

/// Per-disk counters of the file operations that one state machine or sync thread has begun and
/// finished. The watchdog reads them to detect a hung disk.
#[derive(Debug)]
pub struct Calls {
    disks: Box<[Counters]>,
    observer: Arc<WatchdogHandle>,
}

/// A handle on the watchdog thread that detects hung file operations. The thread parks while no
/// disk is in use.
#[derive(Debug)]
pub(crate) struct WatchdogHandle {
    pub thread: Thread,
    pub(crate) is_parked: AtomicBool,
}

/// The numbers of file operations begun and finished on one disk, which the watchdog reads to
/// detect a hung disk.
#[derive(Debug, Default)]
struct Counters {
    begun: AtomicU64,
    ended: AtomicU64,
    /// The disk counts as stalled until so many operations have ended.
    stalled_until: AtomicU64,
}

impl Calls {
    /// Creates counters of file operations for each of `disks` disks. Another thread reads them to
    /// detect an operation that hangs.
    pub(crate) fn new(disks: usize, observer: Arc<WatchdogHandle>) -> Self {
        Self {
            disks: (0..disks).map(|_| Counters::default()).collect(),
            observer,
        }
    }

    /// Runs a file operation on `disk`, recording its start and end so that the watchdog can detect
    /// a hang.
    pub(super) fn count<T>(&self, disk: usize, operation: impl FnOnce() -> T) -> T {
        let Some(counters) = self.disks.get(disk) else {
            return operation();
        };
        counters.begun.fetch_add(1, SeqCst);
        if self.observer.is_parked.load(SeqCst) {
            self.observer.thread.unpark();
        }
        let result = operation();
        counters.ended.fetch_add(1, SeqCst);
        result
    }

    /// Returns how many operations on a disk have ended, and whether another one is in progress.
    pub(crate) fn progress(&self, disk: usize) -> (u64, bool) {
        let ended = self.disks[disk].ended.load(SeqCst);
        (ended, self.disks[disk].begun.load(SeqCst) > ended)
    }

    /// Marks `disk` as stalled until its next I/O operation completes. `ended` is the disk's count
    /// of completed operations when the stall was detected, so the mark lapses once that count
    /// grows.
    pub(crate) fn mark_stalled(&self, disk: usize, ended: u64) {
        self.disks[disk].stalled_until.store(ended + 1, SeqCst);
    }

    /// Returns the index of the first disk that is still stuck in a file operation reported as
    /// stalled, if any.
    pub(crate) fn stalled_disk(&self) -> Option<usize> {
        self.disks
            .iter()
            .position(|disk| disk.ended.load(SeqCst) < disk.stalled_until.load(SeqCst))
    }
}

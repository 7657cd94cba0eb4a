//! The thread that notices file operations which hang.
//!
//! It counts its own checks instead of reading the clock, so a suspended process blames no disk.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Weak};
use std::thread::{self, Builder};
use std::time::Duration;

use ottla_node::broker::stall::REPEAT_MS;

use super::Driver;
use crate::store::{Calls, Durable, WatchdogHandle};

const CHECK_MS: i64 = 50;
/// The duration from which an operation counts as slow. Many slow ones add up to a stall.
const SLOW_MS: i64 = 500;
/// A sync that no acknowledgement waits for may write gigabytes, so it gets so many timeouts.
const SYNC_TIMEOUTS: i64 = 6;
/// After so long the other voters are about to elect a controller, which then probes this node.
const CONTROLLER_STUCK_MS: i64 = 1_500;

/// The part of the broker whose file operations the watchdog times: a shard, the controller, the
/// log directory manager or the sync thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Shard(usize),
    Controller,
    LogDirs,
    /// Whether the acknowledgements wait for its syncs.
    Syncer(bool),
}

/// A monitor that detects stalled disks from file operations that do not finish.
#[derive(Debug)]
pub(super) struct Watchdog<S: Durable> {
    disks: usize,
    /// The shards come first, in their order.
    callers: Vec<(Caller, Arc<Calls>)>,
    observer: Arc<WatchdogHandle>,
    start: Sender<Weak<Driver<S>>>,
    is_controller_stuck: AtomicBool,
}

/// The watchdog's record of the file operations that one component, such as a shard, runs on one
/// disk. It holds how many had finished at the last check, and how long they have been blocked or
/// slow.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    ended: u64,
    waited_ms: Option<i64>,
    /// The time in slow operations, less the time outside them.
    slow_ms: i64,
    /// Whether the present series of slow operations was reported as a stall.
    is_reported: bool,
}

/// The watchdog's notice that a disk stall has begun or still lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Report {
    /// The caller's requests are refused until its present operation ends.
    Began,
    Lasts,
}

impl Progress {
    /// Records one watchdog check of a disk, and returns how long its current file operation has
    /// taken, in ms. `ended` is the number of finished operations, and `is_waiting` says that one
    /// is in progress. `sums_slow_operations` lets a series of slow operations add up to a stall.
    fn advance(&mut self, ended: u64, is_waiting: bool, sums_slow_operations: bool) -> i64 {
        let waited_ms = match self.waited_ms {
            Some(ms) if ended == self.ended => ms + CHECK_MS,
            _ => 0,
        };
        let is_slow = waited_ms >= SLOW_MS && sums_slow_operations;
        let slow_ms = (self.slow_ms + if is_slow { CHECK_MS } else { -CHECK_MS }).max(0);
        let is_reported = self.is_reported && slow_ms > 0;
        *self = Self {
            ended,
            waited_ms: is_waiting.then_some(waited_ms),
            slow_ms,
            is_reported,
        };
        waited_ms
    }

    /// Returns the disk stall report that is due, if any: the stall has begun, or it continues.
    /// `Report::Began` makes the broker refuse requests, which sends clients to the new leaders. A
    /// run of slow operations reports it only once, so that a partition with no other replica can
    /// keep acknowledging writes.
    fn report(&mut self, timeout_ms: i64) -> Option<Report> {
        let overdue_ms = self.waited_ms? - timeout_ms;
        let is_overdue = overdue_ms >= 0 && overdue_ms % REPEAT_MS < CHECK_MS;
        if !is_overdue && self.slow_ms < timeout_ms {
            return None;
        }

        self.slow_ms -= REPEAT_MS.min(self.slow_ms / 2);
        let was_reported = std::mem::replace(&mut self.is_reported, true);
        let is_new = if overdue_ms >= 0 {
            overdue_ms < CHECK_MS
        } else {
            !was_reported
        };
        Some(if is_new { Report::Began } else { Report::Lasts })
    }
}

impl<S: Durable> Watchdog<S> {
    /// Creates the watchdog that detects stalled I/O on the node's `disks` disks. Its thread is
    /// spawned now, but stays idle until the watchdog is started. Fails if the thread cannot be
    /// spawned.
    pub(super) fn new(disks: usize) -> Result<Self, String> {
        let (start, started) = channel();
        let spawned = Builder::new()
            .name("ottla-watchdog".into())
            .spawn(move || started.recv().iter().for_each(watch));
        let thread = spawned
            .map_err(|error| format!("no threads: {error}"))?
            .thread()
            .clone();
        let observer = Arc::new(WatchdogHandle {
            thread,
            is_parked: AtomicBool::new(false),
        });
        Ok(Self {
            disks,
            callers: Vec::new(),
            observer,
            start,
            is_controller_stuck: AtomicBool::new(false),
        })
    }

    /// Returns a handle on `store` for `caller` to use. The watchdog checks the file operations
    /// made through that handle for stalls.
    pub(super) fn store_for(&mut self, caller: Caller, store: &S) -> S {
        let calls = Arc::new(Calls::new(self.disks, Arc::clone(&self.observer)));
        self.callers.push((caller, Arc::clone(&calls)));
        store.counting(calls)
    }

    /// Passes the driver to the watchdog's thread, which then begins to check for disk stalls.
    pub(super) fn start(&self, driver: Weak<Driver<S>>) {
        _ = self.start.send(driver);
    }

    /// Returns the index of the stalled disk that a shard is waiting for, if any.
    pub(super) fn stalled_disk_of(&self, shard: usize) -> Option<usize> {
        self.callers.get(shard)?.1.stalled_disk()
    }

    /// Tells whether any watched file operation is stalled on a disk.
    pub(super) fn has_stall(&self) -> bool {
        self.callers
            .iter()
            .any(|(_, calls)| calls.stalled_disk().is_some())
    }

    /// Tells whether the controller had been blocked on a disk for at least `CONTROLLER_STUCK_MS`
    /// at the last check.
    pub(super) fn is_controller_stuck(&self) -> bool {
        self.is_controller_stuck.load(SeqCst)
    }

    /// Checks each disk's unfinished file operations once, and reports stalls to the driver. `seen`
    /// keeps the progress found by the previous check. Returns whether any disk has been in use
    /// since then.
    fn check(&self, driver: &Arc<Driver<S>>, seen: &mut Vec<Progress>) -> bool {
        seen.resize(self.callers.len() * self.disks, Progress::default());
        let all = self
            .callers
            .iter()
            .flat_map(|caller| (0..self.disks).map(move |disk| (caller, disk)));
        let mut is_active = false;
        let mut is_controller_stuck = false;

        for (((caller, calls), disk), seen) in all.zip(seen) {
            let (ended, is_waiting) = calls.progress(disk);
            is_active |= is_waiting || ended != seen.ended || seen.slow_ms > 0;
            let waited_ms = seen.advance(ended, is_waiting, matches!(caller, Caller::Shard(_)));
            if waited_ms == CHECK_MS {
                driver.dispatcher.wake_socket_poller();
            }

            is_controller_stuck |=
                *caller == Caller::Controller && waited_ms >= CONTROLLER_STUCK_MS;
            let is_in_background = *caller == Caller::Syncer(false);
            let timeouts = if is_in_background { SYNC_TIMEOUTS } else { 1 };
            if let Some(report) = seen.report(timeouts * driver.config.ottla_log_stall_timeout_ms) {
                let caller = *caller;
                let reporter = Arc::clone(driver);
                let is_new = report == Report::Began;
                if is_new {
                    calls.mark_stalled(disk, ended);
                }
                driver
                    .runtime
                    .spawn_blocking(move || reporter.on_stall(caller, disk, waited_ms, is_new));
            }
        }
        self.is_controller_stuck.store(is_controller_stuck, SeqCst);
        is_active
    }
}

impl<S: Durable> Drop for Watchdog<S> {
    fn drop(&mut self) {
        self.observer.thread.unpark();
    }
}

/// Runs the watchdog's checks until the driver is dropped, parking while no file operation is
/// active.
fn watch<S: Durable>(driver: &Weak<Driver<S>>) {
    let mut seen = Vec::new();
    while let Some(driver) = driver.upgrade() {
        let observer = Arc::clone(&driver.watchdog.observer);
        // Set before the check, so that an operation which the check misses ends the parking.
        observer.is_parked.store(true, SeqCst);
        let is_active = driver.watchdog.check(&driver, &mut seen);
        drop(driver);
        if !is_active {
            thread::park();
        }
        observer.is_parked.store(false, SeqCst);
        thread::sleep(Duration::from_millis(CHECK_MS.unsigned_abs()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when requests are refused during 30 s of operations that each take `operation_ms`.
    fn refusals_ms(operation_ms: i64) -> Vec<i64> {
        let mut progress = Progress::default();
        let refuses = |ms: &i64| {
            progress.advance((ms / operation_ms).unsigned_abs(), true, true);
            progress.report(5_000) == Some(Report::Began)
        };
        (0..600)
            .map(|check| check * CHECK_MS)
            .filter(refuses)
            .collect()
    }

    #[test]
    fn requests_are_refused_once_for_a_series_of_slow_operations() {
        assert!(refusals_ms(400).is_empty());
        assert_eq!(refusals_ms(4_000), [6_450]);
        assert_eq!(refusals_ms(20_000), [5_000, 25_000]);
    }
}

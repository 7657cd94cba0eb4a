//! The memory budget for all clients' large requests and unsent responses
//! (`queued.max.request.bytes`).
//!
//! While the budget is used up, connections wait to read, as in Apache Kafka (KIP-72); the last
//! grant may exceed it. Meanwhile connections that hold memory and make no progress are closed.
//! Decoding and answering has a second budget of the same size: see [`Memory::run_within_budget`].

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::Notify;

/// The size from which requests and responses count against the budget. A connection has few
/// smaller ones.
pub(crate) const COUNTED_MIN: usize = 64 << 10;
/// A request takes about this many times its length in memory while it is decoded and handled.
/// Measured with a Fetch of 50,000 partitions.
const WORK_FACTOR: usize = 20;
/// How long a client may hold memory that other connections wait for.
const PATIENCE: Duration = Duration::from_secs(10);

/// The memory budget for large requests and unsent responses.
#[derive(Debug)]
pub struct Memory {
    used: AtomicUsize,
    bytes_max: usize,
    waiting: AtomicUsize,
    given_back: Notify,
    in_work: AtomicUsize,
    worked: Notify,
}

/// Bytes counted against the memory budget, until the charge is dropped.
#[derive(Debug)]
pub struct Charge {
    memory: Arc<Memory>,
    bytes: usize,
    since: Instant,
}

impl Memory {
    /// Creates the broker's memory budget for requests, in bytes. A limit that is not positive
    /// selects a quarter of the machine's memory, like a JVM's default heap.
    pub fn new(queued_max_request_bytes: i64) -> Arc<Self> {
        let asked = usize::try_from(queued_max_request_bytes)
            .ok()
            .filter(|bytes| *bytes > 0);
        Arc::new(Self {
            used: AtomicUsize::new(0),
            bytes_max: asked.unwrap_or_else(|| ottla_process::memory::available_bytes() / 4),
            waiting: AtomicUsize::new(0),
            given_back: Notify::new(),
            in_work: AtomicUsize::new(0),
            worked: Notify::new(),
        })
    }

    /// Tells whether the budget is exhausted.
    pub(crate) fn is_used_up(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.bytes_max
    }

    /// Reserves `bytes` of the memory budget without waiting, even if that exceeds the budget.
    /// Dropping the returned `Charge` releases them.
    pub fn take(self: &Arc<Self>, bytes: usize) -> Charge {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Charge {
            memory: Arc::clone(self),
            bytes,
            since: Instant::now(),
        }
    }

    /// Waits until some of the memory budget is free again.
    pub(crate) async fn available(&self) {
        let _waiting = WaiterGuard::new(&self.waiting);
        loop {
            let given_back = self.given_back.notified();
            if !self.is_used_up() {
                return;
            }
            given_back.await;
        }
    }

    /// Runs `work` on a request once the long requests of other threads leave room for it.
    ///
    /// This is counted apart from the frames: a request that waits here holds its frame, so with
    /// one count the requests would wait for each other forever.
    pub(crate) async fn run_within_budget<T>(
        &self,
        frame: Bytes,
        work: impl FnOnce(Bytes) -> T,
    ) -> T {
        if frame.len() < COUNTED_MIN {
            return work(frame);
        }

        let bytes = frame.len().saturating_mul(WORK_FACTOR);
        let admit = |others: usize| {
            if others < self.bytes_max {
                others.checked_add(bytes)
            } else {
                None
            }
        };

        loop {
            let worked = self.worked.notified();
            if self
                .in_work
                .try_update(Ordering::SeqCst, Ordering::SeqCst, admit)
                .is_ok()
            {
                break;
            }
            worked.await;
        }

        let outcome = work(frame);
        self.in_work.fetch_sub(bytes, Ordering::SeqCst);
        self.worked.notify_waiters();
        outcome
    }

    /// Waits until a connection should give up its share of the broker's request memory, acquired
    /// at `since`. That is once it has held the share for `PATIENCE` and a connection is waiting
    /// for memory.
    pub(crate) async fn wanted_back(&self, since: Instant) {
        tokio::time::sleep_until((since + PATIENCE).into()).await;
        while self.waiting.load(Ordering::Relaxed) == 0 {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

/// A guard that counts a connection as waiting for the memory budget until the guard is dropped.
/// The count thus stays right if the wait is cancelled.
struct WaiterGuard<'a>(&'a AtomicUsize);

impl<'a> WaiterGuard<'a> {
    /// Adds one to `count`, the number of waiters, for as long as the guard lives.
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Charge {
    /// Returns the time at which these bytes were counted against the broker's memory budget.
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Keeps this memory reservation for as long as `frame` is in use. It is released once the
    /// returned `Bytes` and all its slices are dropped.
    pub(crate) fn tie(self, frame: Bytes) -> Bytes {
        struct ChargedFrame(
            Bytes,
            #[expect(dead_code, reason = "it is dropped with the frame")] Charge,
        );
        impl AsRef<[u8]> for ChargedFrame {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        Bytes::from_owner(ChargedFrame(frame, self))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Ordering::Relaxed);
        if self.memory.waiting.load(Ordering::Relaxed) > 0 {
            self.memory.given_back.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    fn frame(len: usize) -> Bytes {
        vec![0; len].into()
    }

    #[test]
    fn a_long_request_waits_while_another_fills_the_budget() {
        let memory = Memory::new(16 << 20);
        let _frames = memory.take(16 << 20);
        let mut second = pin!(memory.run_within_budget(frame(COUNTED_MIN), drop));
        let first = memory.run_within_budget(frame(1 << 20), |_| {
            (
                second.as_mut().now_or_never(),
                memory.run_within_budget(frame(100), drop).now_or_never(),
            )
        });
        assert_eq!(
            first.now_or_never(),
            Some((None, Some(()))),
            "only the short one goes beside it"
        );
        assert_eq!(second.now_or_never(), Some(()));
    }

    #[test]
    fn long_requests_that_fit_are_worked_on_at_once() {
        let memory = Memory::new(100 << 20);
        let both = memory.run_within_budget(frame(1 << 20), |_| {
            memory
                .run_within_budget(frame(1 << 20), drop)
                .now_or_never()
        });
        assert_eq!(both.now_or_never(), Some(Some(())));
    }

    #[test]
    fn a_budget_of_zero_is_the_default() {
        assert_eq!(Memory::new(0).bytes_max, Memory::new(-1).bytes_max);
    }
}

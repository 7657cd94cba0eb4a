//! The one thread that wakes others: timers, and work that a driving thread must not keep to
//! itself.
//!
//! When a Tokio worker wakes a task, it keeps the task in a slot that other workers cannot steal
//! from, and runs it after its current task. If the current task goes on to drive a machine that
//! stalls on a disk, the woken task stalls too. So driving threads send their wakes through the
//! dispatcher: it is not a worker, so the tasks that it wakes enter the runtime's global queue.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::Notify;

/// A job that the dispatcher thread hands to a worker of the async runtime, unless it is no longer
/// needed by then.
pub trait Work: Send + Sync {
    /// Tells whether the job still has to run. It is called on the dispatcher's thread, so it must
    /// not block.
    fn is_needed(&self) -> bool {
        true
    }

    /// Runs the job, on a worker of the runtime.
    fn run(self: Arc<Self>);
}

/// A handle on a helper thread that runs timers and wakes Tokio tasks. It takes that work off the
/// broker's state machine threads, and exits when the last handle is dropped.
#[derive(Clone)]
pub struct Dispatcher {
    shared: Arc<Shared>,
}

/// The job queue shared between the dispatcher's handles and its thread, which fires timers and
/// wakes async tasks.
struct Shared {
    jobs: Mutex<Jobs>,
    arrived: Condvar,
    started: Instant,
    /// When a worker was last woken to poll the sockets, in ms since `started`. It limits such
    /// wakes to one per millisecond.
    watched_ms: AtomicU64,
}

/// The wake-ups, jobs and timers that wait for the dispatcher's thread.
#[derive(Default)]
struct Jobs {
    wakes: Vec<Arc<Notify>>,
    work: Vec<Arc<dyn Work>>,
    timers: BinaryHeap<Timer>,
    timers_made: u64,
    ended: bool,
}

/// A job that the dispatcher starts at a given time.
struct Timer {
    /// The due time, then the order in which the timers were set.
    key: Reverse<(Instant, u64)>,
    work: Arc<dyn Work>,
}

impl Dispatcher {
    /// Starts the dispatcher's thread, which hands queued jobs to the Tokio `runtime`.
    pub fn start(runtime: Handle) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            jobs: Mutex::default(),
            arrived: Condvar::new(),
            started: Instant::now(),
            watched_ms: AtomicU64::new(0),
        });
        let weak = Arc::downgrade(&shared);
        std::thread::Builder::new()
            .name("ottla-dispatch".into())
            .spawn(move || {
                while let Some(shared) = weak.upgrade() {
                    if !shared.turn(&runtime) {
                        break;
                    }
                }
            })?;
        Ok(Self { shared })
    }

    /// Wakes the task that waits on `waiting`, from the dispatcher's thread.
    pub(crate) fn wake(&self, waiting: Arc<Notify>) {
        self.shared.add(|jobs| {
            jobs.wakes.push(waiting);
            true
        });
    }

    /// Runs `work` soon, on whichever worker is free.
    pub fn run(&self, work: Arc<dyn Work>) {
        self.shared.add(|jobs| {
            jobs.work.push(work);
            true
        });
    }

    /// Wakes another runtime thread, so that sockets are still polled while the current thread does
    /// long work. Call it before such work: this thread may be the only one polling, and the async
    /// runtime would not wake a replacement.
    pub(crate) fn wake_socket_poller(&self) {
        struct NoopWork;
        impl Work for NoopWork {
            fn run(self: Arc<Self>) {}
        }
        let ms = self.shared.started.elapsed().as_millis() as u64;
        if self.shared.watched_ms.swap(ms, Ordering::Relaxed) != ms {
            self.run(Arc::new(NoopWork));
        }
    }

    /// Runs `work` at `at`, never before.
    pub(crate) fn run_at(&self, at: Instant, work: Arc<dyn Work>) {
        self.shared.add(|jobs| {
            jobs.timers_made += 1;
            let is_next = jobs.timers.peek().is_none_or(|next| at < next.key.0.0);
            jobs.timers.push(Timer {
                key: Reverse((at, jobs.timers_made)),
                work,
            });
            is_next
        });
    }

    /// Stops the thread. Jobs that have not started are dropped.
    pub fn end(&self) {
        self.shared.add(|jobs| {
            jobs.ended = true;
            true
        });
    }
}

impl Shared {
    /// The longest time that the thread sleeps before it checks whether a handle still exists.
    const PATIENCE: Duration = Duration::from_secs(1);

    /// Lets the closure add to the dispatcher's pending jobs, under their lock. Wakes the
    /// dispatcher's thread if the closure returns `true`.
    fn add(&self, add: impl FnOnce(&mut Jobs) -> bool) {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = add(&mut jobs);
        drop(jobs);
        if is_news {
            self.arrived.notify_one();
        }
    }

    /// Runs one iteration of the dispatcher's loop: waits for jobs or the next timer, and starts
    /// the due work. Returns `false` after shutdown.
    fn turn(&self, runtime: &Handle) -> bool {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        if jobs.wakes.is_empty() && jobs.work.is_empty() && !jobs.ended {
            let until = jobs
                .timers
                .peek()
                .map(|timer| timer.key.0.0.saturating_duration_since(Instant::now()));
            let wait = until.unwrap_or(Self::PATIENCE).min(Self::PATIENCE);
            if !wait.is_zero() {
                jobs = self
                    .arrived
                    .wait_timeout(jobs, wait)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0;
            }
        }

        if jobs.ended {
            *jobs = Jobs {
                ended: true,
                ..Jobs::default()
            };
            return false;
        }

        let wakes = std::mem::take(&mut jobs.wakes);
        let mut work = std::mem::take(&mut jobs.work);
        if !jobs.timers.is_empty() {
            let now = Instant::now();
            while jobs.timers.peek().is_some_and(|timer| timer.key.0.0 <= now) {
                work.extend(jobs.timers.pop().map(|timer| timer.work));
            }
        }

        drop(jobs);
        for waiting in wakes {
            waiting.notify_one();
        }
        for work in work.into_iter().filter(|work| work.is_needed()) {
            runtime.spawn(async move { work.run() });
        }
        true
    }
}

impl PartialEq for Timer {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Timer {}

impl PartialOrd for Timer {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Timer {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.key.cmp(&other.key)
    }
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dispatcher")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    struct Say(&'static str, mpsc::Sender<(&'static str, Instant)>);

    impl Work for Say {
        fn run(self: Arc<Self>) {
            let _ = self.1.send((self.0, Instant::now()));
        }
    }

    #[test]
    fn timers_fire_in_order_and_never_early() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build()
            .expect("a runtime");
        let dispatcher = Dispatcher::start(runtime.handle().clone()).expect("a thread");
        let (sender, said) = mpsc::channel();
        let begin = Instant::now();
        let say = |word| Arc::new(Say(word, sender.clone()));
        dispatcher.run_at(begin + Duration::from_millis(60), say("late"));
        dispatcher.run_at(begin + Duration::from_millis(30), say("early"));
        dispatcher.run(say("now"));

        let words: Vec<_> = said.iter().take(3).collect();
        assert_eq!(
            words.iter().map(|word| word.0).collect::<Vec<_>>(),
            ["now", "early", "late"]
        );
        assert!(words[1].1 >= begin + Duration::from_millis(30));
        assert!(words[2].1 >= begin + Duration::from_millis(60));
        dispatcher.end();
    }
}

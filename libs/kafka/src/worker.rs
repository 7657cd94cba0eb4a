//! The thread behind a client: it serves the links, ticks the client without IO, and wakes callers.
//!
//! Callers work on the client directly, under its lock. They wake the thread only if they have
//! given it work, which is about once for each batch.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ottla_base::time::{Instant, Now};
use ottla_client::{LinkEvent, Session};
use ottla_link::connections::Connections;
use ottla_record::Compressors;
use tokio::sync::Notify;

use crate::{Config, Error};

/// The longest time between two ticks of the client.
const SLEEP_MAX_MS: i64 = 60_000;
const NEVER: Instant = Instant(u64::MAX);

/// The state machine of a Kafka client, which a [`Worker`] thread drives. It also holds the state
/// of the application's pending calls.
pub(crate) trait ClientMachine: Send + 'static {
    /// Returns the client's session, which holds its broker connections and the cluster's metadata.
    fn session(&mut self) -> &mut Session;

    /// Does the work that is due, and returns the time at which the next tick is needed.
    fn tick(&mut self, turn: &mut TickContext<'_>) -> Option<Instant>;

    /// Returns whether a caller has given the client work since its last tick.
    fn needs_tick(&mut self) -> bool;

    /// Notifies the client that a TLS handshake or login was refused, with the error message. Does
    /// nothing by default.
    fn refused(&mut self, _now: Instant, _sentence: &str) {}

    /// Notifies the client that its background thread is exiting with the given error. The client
    /// is never ticked again.
    fn stop(&mut self, _error: &Error, _wakers: &mut Vec<Waker>) {}
}

/// The context that the worker thread passes to a Kafka client's `tick`, such as the time, the
/// compressors and the callers to wake.
pub(crate) struct TickContext<'a> {
    pub(crate) now: Now,
    pub(crate) compressors: &'a Compressors,
    /// The callers to wake once the lock is released.
    pub(crate) wakers: &'a mut Vec<Waker>,
    /// Frames of earlier ticks have not been written yet.
    pub(crate) has_unwritten: bool,
    /// Set by a client that wants a tick once all frames are written.
    pub(crate) awaits_writes: bool,
}

/// A clock for an operation that waits on the Kafka client, with an alarm for when to poll it
/// again. The time is read only on demand, since most polls of a busy consumer do not need it.
pub(crate) struct Clock {
    started: std::time::Instant,
    alarm: Instant,
}

impl Clock {
    /// Reads the current monotonic and wall-clock time.
    pub(crate) fn now(&self) -> Now {
        ottla_process::now(self.started)
    }

    /// Asks for the caller to be polled again no later than this time.
    pub(crate) fn wake_at(&mut self, at: Instant) {
        self.alarm = self.alarm.min(at);
    }

    /// Returns whether the time `at` has been reached. If not, it arranges for the caller to be
    /// polled again at that time.
    pub(crate) fn has_passed(&mut self, at: Instant) -> bool {
        let has_passed = self.now().monotonic >= at;
        if !has_passed {
            self.wake_at(at);
        }
        has_passed
    }
}

/// The handle of a client's thread, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Worker<C>(Arc<Shared<C>>);

/// The data that a client's thread shares with its callers and connections.
#[derive(Debug)]
struct Shared<C> {
    state: Mutex<State<C>>,
    started: std::time::Instant,
    wake: Notify,
    /// The pending connection events, each with an error message if a handshake or login was
    /// refused.
    events: Mutex<Vec<(LinkEvent, Option<String>)>>,
}

/// The state that a Kafka client's background thread shares with its callers under one lock: the
/// client, the waiting callers and the time of the next tick.
#[derive(Debug)]
struct State<C> {
    client: C,
    /// The callers that wait. Each tick wakes them all.
    waiting: Vec<Waker>,
    /// The earliest time that a waiting caller has asked for.
    alarm: Instant,
    /// The latest time of the next tick. It is 0 if the thread has been woken already.
    next_tick: Instant,
    /// The count of refused handshakes and logins, and the error message of the last one.
    refusals: (u64, String),
    /// The reason why the thread has exited, or has to exit.
    stopped: Option<Error>,
}

impl<C: ClientMachine> Worker<C> {
    /// Applies `config` to the client's state machine, and spawns the background thread that
    /// performs its I/O.
    pub(crate) fn start(config: &Config, mut client: C) -> Result<Self, Error> {
        config.apply_to(client.session())?;
        let dialer = config.dialer()?;
        let timing = config.timing(client.session())?;
        let state = State {
            client,
            waiting: Vec::new(),
            alarm: NEVER,
            next_tick: Instant(0),
            refusals: (0, String::new()),
            stopped: None,
        };
        let state = Mutex::new(state);
        let started = std::time::Instant::now();
        let shared = Arc::new(Shared {
            state,
            started,
            wake: Notify::new(),
            events: Mutex::default(),
        });

        let of_thread = Arc::clone(&shared);
        let of_links = Arc::clone(&shared);
        let tell = move |event, refusal| {
            lock(&of_links.events).push((event, refusal));
            of_links.wake.notify_one();
        };
        let serve = move || {
            let stopping = StopGuard(&of_thread);
            match tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
            {
                Ok(runtime) => {
                    runtime.block_on(of_thread.serve(Connections::new(
                        runtime.handle().clone(),
                        dialer,
                        timing,
                        tell,
                    )));
                    drop(stopping);
                    // A DNS lookup cannot be interrupted, so the thread does not wait for one.
                    runtime.shutdown_background();
                }
                Err(error) => lock(&of_thread.state).stopped = Some(start_error(&error)),
            }
        };

        std::thread::Builder::new()
            .name("ottla-kafka".into())
            .spawn(serve)
            .map_err(|error| start_error(&error))?;
        Ok(Self(shared))
    }

    pub(crate) fn now(&self) -> Now {
        ottla_process::now(self.0.started)
    }

    /// Runs a closure on the client under its lock. Fails if the thread has stopped.
    pub(crate) fn with_client<T>(
        &self,
        access: impl FnOnce(&mut C, &mut Clock) -> T,
    ) -> Result<T, Error> {
        self.with_state(|state, clock| match &state.stopped {
            Some(error) => Err(error.clone()),
            None => Ok(access(&mut state.client, clock)),
        })
    }

    /// Runs `change` on the locked Kafka client, and wakes the client's background thread so that
    /// it acts on the change at once.
    pub(crate) fn update_and_wake<T>(
        &self,
        change: impl FnOnce(&mut C, Instant) -> T,
    ) -> Result<T, Error> {
        self.with_client(|client, clock| {
            clock.wake_at(Instant(0));
            change(client, clock.now().monotonic)
        })
    }

    /// Waits for `attempt` to return `Some`, calling it now and after each tick of the client.
    /// Fails early if a broker rejects the client's authentication.
    pub(crate) async fn until<T>(
        &self,
        mut attempt: impl FnMut(&mut C, &mut Clock) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut seen_refusals = None;
        std::future::poll_fn(|cx| self.poll(cx, &mut seen_refusals, &mut attempt)).await
    }

    /// Polls an operation on the Kafka client: calls `attempt` once, and registers the waker if
    /// there is no result yet. Fails if a broker has refused the client's login since the operation
    /// began. Earlier refusals are ignored, so that a retry waits for the next reconnection.
    /// `seen_refusals` tracks this between polls, and starts as `None`.
    pub(crate) fn poll<T>(
        &self,
        cx: &Context<'_>,
        seen_refusals: &mut Option<u64>,
        attempt: impl FnOnce(&mut C, &mut Clock) -> Option<Result<T, Error>>,
    ) -> Poll<Result<T, Error>> {
        self.with_state(|state, clock| {
            let (count, sentence) = &state.refusals;
            let is_refused = seen_refusals
                .replace(*count)
                .is_some_and(|seen| seen < *count);
            let outcome = state
                .stopped
                .clone()
                .map(Err)
                .or_else(|| attempt(&mut state.client, clock));
            let outcome =
                outcome.or_else(|| is_refused.then(|| Err(Error::Unreachable(sentence.clone()))));

            if outcome.is_some() {
                *seen_refusals = None;
            } else if !state
                .waiting
                .iter()
                .any(|waker| waker.will_wake(cx.waker()))
            {
                state.waiting.push(cx.waker().clone());
            }
            outcome.map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// Runs `work` on the client's locked state. Then wakes the client's background thread, if
    /// `work` has given it something to do before its next scheduled tick.
    fn with_state<T>(&self, work: impl FnOnce(&mut State<C>, &mut Clock) -> T) -> T {
        let mut state = lock(&self.0.state);
        let mut clock = Clock {
            started: self.0.started,
            alarm: NEVER,
        };
        let outcome = work(&mut state, &mut clock);
        state.alarm = state.alarm.min(clock.alarm);

        if state.next_tick > Instant(0)
            && (state.alarm < state.next_tick || state.client.needs_tick())
        {
            state.next_tick = Instant(0);
            drop(state);
            self.0.wake.notify_one();
        }
        outcome
    }
}

impl<C> Drop for Worker<C> {
    fn drop(&mut self) {
        lock(&self.0.state)
            .stopped
            .get_or_insert(Error::Invalid("the client was dropped".into()));
        self.0.wake.notify_one();
    }
}

impl<C: ClientMachine> Shared<C> {
    /// Runs the thread's loop, which ticks the client and wakes callers until the client stops.
    async fn serve(&self, mut connections: Connections) {
        let compressors = compressors();
        let mut wakers = Vec::new();
        while let Some((next_tick, awaits_writes)) =
            self.tick(&mut connections, &compressors, &mut wakers)
        {
            wakers.drain(..).for_each(Waker::wake);
            // Let the connections' tasks run between ticks, however often callers wake this task.
            tokio::task::yield_now().await;
            tokio::select! {
                biased;
                () = self.wake.notified() => {}
                () = connections.written_until(0), if awaits_writes => {}
                () = tokio::time::sleep_until((self.started + Duration::from_micros(next_tick.0)).into()) => {}
            }
        }
    }

    /// Advances the Kafka client and performs its network I/O. Returns when to call again, and
    /// whether to do so as soon as all queued frames are written. Returns `None` if the client has
    /// stopped.
    fn tick(
        &self,
        connections: &mut Connections,
        compressors: &Compressors,
        wakers: &mut Vec<Waker>,
    ) -> Option<(Instant, bool)> {
        let events = std::mem::take(&mut *lock(&self.events));
        let mut state = Some(lock(&self.state)).filter(|state| state.stopped.is_none())?;
        let now = ottla_process::now(self.started);
        let mut refusal = None;
        for (event, sentence) in events {
            state.client.session().network().handle(event);
            refusal = sentence.or(refusal);
        }
        if let Some(sentence) = refusal {
            state.client.refused(now.monotonic, &sentence);
            state.refusals = (state.refusals.0 + 1, sentence);
        }

        let has_unwritten = connections.unwritten_bytes() > 0;
        let mut turn = TickContext {
            now,
            compressors,
            wakers,
            has_unwritten,
            awaits_writes: false,
        };
        let deadline = state.client.tick(&mut turn);
        let awaits_writes = turn.awaits_writes;
        if state.alarm <= now.monotonic {
            state.alarm = NEVER;
        }

        // A request that no broker supports fails without a connection event, so tick again at
        // once.
        let effects = state.client.session().take_effects();
        let deadline = if state.client.session().network().has_output() {
            Some(Instant(0))
        } else {
            deadline
        };
        let next_tick = deadline
            .unwrap_or(NEVER)
            .min(state.alarm)
            .min(now.monotonic.plus_ms(SLEEP_MAX_MS));
        state.next_tick = next_tick;
        wakers.append(&mut state.waiting);
        drop(state);
        effects
            .into_iter()
            .for_each(|effect| connections.perform(effect));
        Some((next_tick, awaits_writes))
    }
}

/// A guard that fails all waiting callers when the client's thread ends, even by a panic.
struct StopGuard<'a, C: ClientMachine>(&'a Shared<C>);

impl<C: ClientMachine> Drop for StopGuard<'_, C> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        let panicked = || Error::Invalid("the client's thread has panicked".into());
        let error = state.stopped.get_or_insert_with(panicked).clone();
        let mut wakers = std::mem::take(&mut state.waiting);
        state.client.stop(&error, &mut wakers);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Builds the error of a call that has timed out, with the cause if no broker can be reached.
pub(crate) fn timeout_error(session: &Session, sentence: &str) -> Error {
    Error::Unreachable(match session.trouble() {
        Some(failure) => format!("{sentence}: {failure}"),
        None => sentence.to_owned(),
    })
}

/// Builds the error for a client whose background thread cannot start.
fn start_error(error: &std::io::Error) -> Error {
    Error::Unreachable(format!("the client's thread cannot start: {error}"))
}

/// Returns the native compression codecs if the `zstd` feature is on, or else the default ones.
fn compressors() -> Compressors {
    #[cfg(feature = "zstd")]
    return ottla_link::compressors::compressors();
    #[cfg(not(feature = "zstd"))]
    Compressors::default()
}

/// Locks the mutex, even if it is poisoned.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

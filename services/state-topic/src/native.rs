//! A state that a task of tokio keeps current, and that other tasks read and change.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use ottla_client::LinkEvent;
use ottla_link::connections::{Connections, Timing};
use ottla_link::link::Dialer;
use ottla_process::warn_once;
use ottla_record::Compressors;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep_until, timeout};

use crate::{Config, Error, Record, State, StateTopic};

const SLEEP_MAX_MS: i64 = 60_000;

/// A local copy of the state in a topic, which a background task keeps current and other tasks read
/// and change. The task ends when this is dropped.
#[derive(Debug)]
pub struct SharedState<S> {
    shared: Arc<Shared<S>>,
    /// The lock on which this instance's writers take turns.
    turn: tokio::sync::Mutex<()>,
    timeout: Duration,
    task: AbortHandle,
}

/// The state built from a topic, with that topic's client, shared between callers and the
/// background task that keeps it current.
#[derive(Debug)]
struct Shared<S> {
    state: RwLock<S>,
    topic: Mutex<StateTopic>,
    /// The first handshake or login that a broker has refused.
    refusal: Mutex<Option<String>>,
    started: Instant,
    /// Wakes the task when a caller has given it work.
    wake: Notify,
    ticked: Notify,
    version: watch::Sender<i64>,
}

impl<S: State + Send + Sync + 'static> SharedState<S> {
    /// Reads the whole topic into `state`. It waits for as long as no broker can be reached, and
    /// says so in the log.
    ///
    /// # Errors
    /// The login or the topic is refused, or the topic of a reader is missing.
    pub async fn open(config: Config, dialer: Dialer, state: S) -> Result<Self, Error> {
        let timeout = Duration::from_millis(config.timeout_ms.try_into().unwrap_or(0));
        let shared = Arc::new(Shared {
            state: RwLock::new(state),
            topic: Mutex::new(StateTopic::new(config, ottla_process::rng())),
            refusal: Mutex::default(),
            started: Instant::now(),
            wake: Notify::new(),
            ticked: Notify::new(),
            version: watch::Sender::new(0),
        });
        let task = tokio::spawn(Arc::clone(&shared).run(dialer)).abort_handle();
        let opened = Self {
            shared,
            turn: tokio::sync::Mutex::default(),
            timeout,
            task,
        };

        let barrier = opened.update_topic(StateTopic::catch_up);
        let loaded = opened.wait_for(|topic| match lock(&opened.shared.refusal).take() {
            Some(sentence) => Some(Err(Error::Refused(sentence))),
            None => topic.has_passed(barrier).then_some(Ok(())),
        });
        loaded.await??;
        Ok(opened)
    }

    /// Takes a read lock on the state built from the topic's records so far. No record is applied
    /// while the guard lives.
    pub fn read(&self) -> RwLockReadGuard<'_, S> {
        self.shared
            .state
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the state has every change that any instance has confirmed before this call.
    ///
    /// # Errors
    /// [`Error::TimedOut`], or the [failure](Self::failure).
    pub async fn catch_up(&self) -> Result<(), Error> {
        let barrier = self.update_topic(StateTopic::catch_up);
        let passed = self.wait_for(|topic| topic.has_passed(barrier).then_some(()));
        timeout(self.timeout, passed)
            .await
            .map_err(|_| Error::TimedOut)?
    }

    /// Changes the state. `decide` [reads](Self::read) it, and returns the records to append, which
    /// may be none, and the result. It is called again if another instance writes in between.
    ///
    /// # Errors
    /// That of `decide`, or any [`Error`] but a conflict.
    pub async fn write<T, E: From<Error>, Decision>(
        &self,
        mut decide: impl FnMut() -> Decision,
    ) -> Result<T, E>
    where
        Decision: Future<Output = Result<(Vec<Record>, T), E>>,
    {
        let started = Instant::now();
        let _turn = timeout(self.timeout, self.turn.lock())
            .await
            .map_err(|_| Error::TimedOut)?;

        // The append of a cancelled caller may still be in progress.
        self.wait_for(|topic| (!topic.is_appending()).then_some(()))
            .await?;
        loop {
            self.catch_up().await?;
            let version = lock(&self.shared.topic).version();
            let (records, answer) = decide().await?;
            if records.is_empty() {
                return Ok(answer);
            }

            self.update_topic(|topic| {
                topic.append(
                    ottla_process::now(self.shared.started).monotonic,
                    version,
                    records,
                );
            });

            match self.wait_for(StateTopic::take_outcome).await? {
                Ok(()) => return Ok(answer),
                Err(Error::Conflict) if started.elapsed() < self.timeout => {}
                Err(Error::Conflict) => return Err(Error::TimedOut.into()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Subscribes to the state's version: the offset after the last applied record.
    pub fn versions(&self) -> watch::Receiver<i64> {
        self.shared.version.subscribe()
    }

    /// Returns the id of the Kafka cluster.
    pub fn cluster_id(&self) -> String {
        lock(&self.shared.topic)
            .cluster_id()
            .unwrap_or_default()
            .to_owned()
    }

    /// Waits for a fatal error, after which the state can no longer be kept up to date, and returns
    /// it. An example is that the state topic has been replaced.
    pub async fn failure(&self) -> Error {
        let Err(error) = self.wait_for(|_| None::<std::convert::Infallible>).await;
        error
    }

    /// Locks the state topic's client and runs `change` on it. Then wakes the background task to
    /// perform any resulting I/O.
    fn update_topic<T>(&self, change: impl FnOnce(&mut StateTopic) -> T) -> T {
        let outcome = change(&mut lock(&self.shared.topic));
        self.shared.wake.notify_one();
        outcome
    }

    /// Waits until `attempt` returns a value, calling it now and each time the state topic's client
    /// has been polled. Fails if that client has failed.
    async fn wait_for<T>(
        &self,
        mut attempt: impl FnMut(&mut StateTopic) -> Option<T>,
    ) -> Result<T, Error> {
        loop {
            let ticked = self.shared.ticked.notified();
            {
                let mut topic = lock(&self.shared.topic);
                if let Some(outcome) = topic
                    .failure()
                    .cloned()
                    .map(Err)
                    .or_else(|| attempt(&mut topic).map(Ok))
                {
                    return outcome;
                }
            }
            ticked.await;
        }
    }
}

impl<S> Drop for SharedState<S> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<S: State> Shared<S> {
    /// Drives the state topic's client for ever, ticking it after each connection event, wake-up or
    /// deadline.
    async fn run(self: Arc<Self>, dialer: Dialer) {
        ottla_process::panics::failpoint("process", "state-topic");
        let (sender, mut events) = mpsc::unbounded_channel();
        let tell = move |event, refusal| _ = sender.send((event, refusal));
        let mut connections = Connections::new(Handle::current(), dialer, Timing::default(), tell);
        let mut news = Vec::new();
        loop {
            let next_tick = self.tick(&mut connections, &mut news);
            self.ticked.notify_waiters();
            tokio::select! {
                _ = events.recv_many(&mut news, usize::MAX) => {}
                () = self.wake.notified() => {}
                () = sleep_until(next_tick.into()) => {}
            }
        }
    }

    /// Runs one round of the state topic's I/O, and applies new records to the state. `news` holds
    /// the connection events to handle, each with a message if the connection was refused. Returns
    /// when to run again.
    fn tick(
        &self,
        connections: &mut Connections,
        news: &mut Vec<(LinkEvent, Option<String>)>,
    ) -> Instant {
        let mut topic = lock(&self.topic);
        let now = ottla_process::now(self.started);
        for (event, refusal) in news.drain(..) {
            topic.receive(event);
            if let Some(sentence) = refusal {
                warn_once(&sentence);
                lock(&self.refusal).get_or_insert(sentence);
            }
        }

        // Most ticks apply nothing, and should not wait for the readers of the state.
        let mut state = None;
        topic.tick(now, &Compressors::default(), |record| {
            let locked = || self.state.write().unwrap_or_else(PoisonError::into_inner);
            state.get_or_insert_with(locked).apply(record);
        });
        if state.take().is_some() {
            self.version.send_replace(topic.version());
        }

        topic
            .take_effects()
            .into_iter()
            .for_each(|effect| connections.perform(effect));
        let trouble = topic
            .trouble()
            .map(|failure| format!("no Kafka broker can be reached: {failure}"));
        topic
            .take_warnings()
            .iter()
            .chain(&trouble)
            .for_each(|sentence| warn_once(sentence));
        let latest = now.monotonic.plus_ms(SLEEP_MAX_MS);
        self.started + Duration::from_micros(topic.deadline().map_or(latest, |at| at.min(latest)).0)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

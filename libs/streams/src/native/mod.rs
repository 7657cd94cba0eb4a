//! [`KafkaStreams`]: an instance of an application, with threads, sockets and files.

mod disk;
mod purge;
mod rows;
mod space;
mod table;
mod unused_keys;
mod worker;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use ottla_base::tree::IntoTree as _;
use ottla_link::link::Dialer;
use ottla_link::links::wait;
use ottla_process::panics::contain_future;
use ottla_process::{rng, wait_for_interrupts};

use self::disk::Disk;
use self::worker::{Closer, Worker};
use crate::runtime::{Share, StreamThread};
use crate::state::{ReadDepth, Store, Stores, VisitStores};
use crate::topology::{Plan, StoreId};
use crate::{
    Error, ErrorKind, Event, KeyHosts, Result, Role, Serde, Shared, State, StreamsConfig, TaskId,
    TaskMetrics, Topology,
};

/// A running instance of a Streams application. It closes when it is dropped, or when one of its
/// stream threads fails.
pub struct KafkaStreams {
    plan: Arc<Plan>,
    workers: Vec<Arc<Worker>>,
    outcomes: Vec<Arc<OnceLock<Result>>>,
    closer: Closer,
}

/// A guard that records a result for a worker even if the worker panics, or its pool drops it.
struct OutcomeGuard(Arc<OnceLock<Result>>);

impl Drop for OutcomeGuard {
    fn drop(&mut self) {
        self.0
            .get_or_init(|| Err(Error::processing("a stream thread has panicked")));
    }
}

impl KafkaStreams {
    /// Runs until Ctrl-C or SIGTERM, and then closes. Events go to standard error.
    pub fn run(topology: Topology, config: &StreamsConfig) -> Result {
        let streams = Self::start(topology, config, |event| eprintln!("{event}"))?;
        let closer = streams.closer.clone();
        std::thread::spawn(move || {
            wait_for_interrupts(|| {
                closer.close();
                false
            });
        });
        streams.wait()
    }

    /// Starts the threads and returns. Each of them calls `listener` with its events.
    pub fn start(
        topology: Topology,
        config: &StreamsConfig,
        listener: impl Fn(Event) + Shared,
    ) -> Result<Self> {
        for warning in unused_keys::warnings(config) {
            eprintln!("WARN ottla-streams: {warning}");
        }
        Self::start_with_spawner(topology, config, listener, |index, work| {
            let thread = std::thread::Builder::new().name(format!("StreamThread-{}", index + 1));
            let thread = thread.spawn(|| wait(work));
            thread
                .map(drop)
                .map_err(|cause| ErrorKind::Config.because(cause).at("num.stream.threads"))
        })
    }

    /// Starts the instance on the threads of a Tokio runtime, which many applications may share.
    /// Closing blocks, so do not close it from those threads.
    #[doc(hidden)]
    pub fn start_on(
        pool: &tokio::runtime::Handle,
        topology: Topology,
        config: &StreamsConfig,
        listener: impl Fn(Event) + Shared,
    ) -> Result<Self> {
        Self::start_with_spawner(topology, config, listener, |_, work| {
            pool.spawn(work);
            Ok(())
        })
    }

    /// Starts the instance, handing each worker's future to `spawn`.
    fn start_with_spawner(
        topology: Topology,
        config: &StreamsConfig,
        listener: impl Fn(Event) + Shared,
        spawn: impl Fn(usize, Pin<Box<dyn Future<Output = ()> + Send>>) -> Result,
    ) -> Result<Self> {
        let plan = Plan::new(topology, config)?;
        let dialer = Dialer::of_program(&config.0)
            .map_err(|sentence| ErrorKind::Config.because(sentence))?;
        let mut rng = rng();
        let (mut disk, process_id) = Disk::open(config, &plan.settings, rng.uuid())?;
        if plan.topology.keeps_rows {
            disk.share_row_budget(config);
        }
        let threads =
            StreamThread::create_all(&plan, process_id, &(Arc::new(disk) as _), &mut rng)?;
        let (workers, inboxes): (Vec<_>, Vec<_>) = threads.into_iter().map(Worker::new).unzip();
        let mut streams = Self {
            plan,
            closer: Closer::of(&workers),
            workers,
            outcomes: Vec::new(),
        };

        let listener = Arc::new(listener);
        for (index, inbox) in inboxes.into_iter().enumerate() {
            let worker = streams.workers[index].clone();
            let closer = streams.closer.clone();
            let dialer = dialer.clone();
            let listener = listener.clone();
            let outcome = OutcomeGuard(Arc::default());
            streams.outcomes.push(outcome.0.clone());

            let work = async move {
                let ended =
                    contain_future(worker.run(inbox, dialer, |event| listener(event))).await;
                let failed =
                    |panic| Error::processing(format!("a stream thread has panicked: {panic}"));
                // Close the other workers and release the stores before the outcome is published.
                drop((closer, worker));
                outcome.0.get_or_init(|| ended.map_err(failed).flatten());
                drop(outcome);
            };
            spawn(index, Box::pin(work))?;
        }
        Ok(streams)
    }

    /// Returns whether the instance is running, rebalancing, closing or closed, by combining the
    /// states of its stream threads.
    pub fn state(&self) -> State {
        if self.outcomes.iter().all(|outcome| outcome.get().is_some()) {
            return State::Closed;
        }

        let states: Vec<_> = self
            .workers
            .iter()
            .map(|worker| worker.lock().state())
            .collect();
        match states.into_iter().find(|state| *state != State::Running) {
            None => State::Running,
            Some(State::Rebalancing) => State::Rebalancing,
            Some(_) => State::Closing,
        }
    }

    /// Returns the tasks of all this instance's stream threads, each with its role.
    pub fn tasks(&self) -> BTreeMap<TaskId, Role> {
        self.workers
            .iter()
            .flat_map(|worker| worker.lock().tasks())
            .into_map()
    }

    /// Returns the metrics of the tasks that are running on this instance.
    pub fn metrics(&self) -> BTreeMap<TaskId, TaskMetrics> {
        self.workers
            .iter()
            .flat_map(|worker| worker.lock().metrics())
            .into_map()
    }

    /// Returns the reasons why this instance's threads or tasks are waiting.
    #[doc(hidden)]
    pub fn waits(&self) -> Vec<crate::Wait> {
        self.workers
            .iter()
            .flat_map(|worker| worker.lock().waits())
            .collect()
    }

    /// Returns access to the state store partitions that this instance holds, for interactive
    /// queries. Inside a processor, get stores from the processor's context instead.
    pub fn stores(&self) -> Stores<'_> {
        Stores::new(&self.plan, self)
    }

    /// Returns the application instances that hold `key` of the state store `store`. For a windowed
    /// store, pass the key without its window.
    pub fn hosts_of(&self, store: &str, key: &impl Serde) -> Result<KeyHosts> {
        self.workers[0].lock().hosts_of(store, key)
    }

    /// Returns which partitions of the named state store are held by this instance's stream
    /// threads.
    #[doc(hidden)]
    pub fn share_of(&self, store: &str) -> Result<Share> {
        let mut share = self.workers[0].lock().share_of(store)?;
        for worker in &self.workers[1..] {
            share
                .partitions
                .extend(worker.lock().share_of(store)?.partitions);
        }
        Ok(share)
    }

    /// Returns the `application.server` of every instance, as of the last heartbeat.
    #[doc(hidden)]
    pub fn hosts(&self) -> Vec<ottla_client::Target> {
        self.workers[0].lock().hosts()
    }

    /// Replaces, at run time, the list of other applications' subtopologies that write this
    /// application's input topics. This instance's event-time watermarks follow those
    /// subtopologies' progress. See [`Topology::set_upstream`].
    #[doc(hidden)]
    pub fn set_upstream(&self, stages: &[crate::Stage]) {
        self.workers
            .iter()
            .for_each(|worker| worker.lock().set_upstream(stages));
    }

    /// Sets whether the caches are flushed after each record, so that tables emit every change.
    #[doc(hidden)]
    pub fn bypass_caches(&self, bypasses: bool) {
        self.workers
            .iter()
            .for_each(|worker| worker.lock().bypass_caches(bypasses));
    }

    /// Commits, leaves the group and releases `state.dir`. Returns the error of a failed thread,
    /// or of a commit that the cluster has not taken within 30 s.
    pub fn close(self) -> Result {
        self.closer.close();
        self.wait()
    }

    /// Blocks until the instance has closed. It closes on its own only after an error.
    pub fn wait(self) -> Result {
        self.join()
    }

    /// Waits for all workers to end, and returns the first error among them.
    fn join(&self) -> Result {
        let outcomes: Vec<_> = self
            .outcomes
            .iter()
            .map(|outcome| outcome.wait().clone())
            .collect();
        outcomes.into_iter().collect()
    }
}

impl Drop for KafkaStreams {
    fn drop(&mut self) {
        self.closer.close();
        let _ = self.join();
    }
}

impl VisitStores for KafkaStreams {
    fn visit(
        &self,
        store: StoreId,
        takes_stale: bool,
        visitor: &mut dyn FnMut(&Store, ReadDepth) -> Result,
    ) -> Result {
        let holders = if self.plan.topology.stores[store].is_global {
            &self.workers[..1]
        } else {
            &self.workers
        };
        holders
            .iter()
            .try_for_each(|worker| worker.lock().visit(store, takes_stale, visitor))
    }
}

//! [`KafkaStreams`]: an instance of an application, with threads, sockets and files.

mod disk;
mod rows;
mod space;
mod table;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;

use ottla_link::link::Dialer;
use ottla_link::process::{rng, wait_for_interrupts};

use self::disk::Disk;
use self::worker::{Closer, Worker};
use crate::runtime::StreamThread;
use crate::state::{Depth, Store, Stores, Visit};
use crate::topology::{Plan, StoreId};
use crate::{
    Error, ErrorKind, Event, KeyHosts, Result, Role, Serde, Shared, State, StreamsConfig, TaskId, Topology,
};

/// A running instance. It closes when it is dropped, and when one of its threads fails.
pub struct KafkaStreams {
    plan: Arc<Plan>,
    workers: Vec<Arc<Worker>>,
    threads: Vec<JoinHandle<Result>>,
    closer: Closer,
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
        let plan = Plan::new(topology, config)?;
        let dialer = Dialer::of_program(&config.0).map_err(|sentence| ErrorKind::Config.because(sentence))?;
        let mut rng = rng();
        let (disk, process_id) = Disk::open(config, &plan.settings, rng.uuid())?;
        let threads = StreamThread::all(&plan, process_id, &(Arc::new(disk) as _), &mut rng)?;
        let (workers, inboxes): (Vec<_>, Vec<_>) = threads.into_iter().map(Worker::new).unzip();
        let mut streams = Self { plan, closer: Closer::of(&workers), workers, threads: Vec::new() };
        let listener = Arc::new(listener);
        for (index, inbox) in inboxes.into_iter().enumerate() {
            let (worker, closer) = (streams.workers[index].clone(), streams.closer.clone());
            let (dialer, listener) = (dialer.clone(), listener.clone());
            let thread =
                std::thread::Builder::new().name(format!("StreamThread-{}", index + 1)).spawn(move || {
                    let _ends_the_others = closer;
                    worker.run(&inbox, dialer, &*listener)
                });
            streams
                .threads
                .push(thread.map_err(|cause| ErrorKind::Config.because(cause).at("num.stream.threads"))?);
        }
        Ok(streams)
    }

    pub fn state(&self) -> State {
        if self.threads.iter().all(JoinHandle::is_finished) {
            return State::Closed;
        }
        let states: Vec<_> = self.workers.iter().map(|worker| worker.lock().state()).collect();
        match states.into_iter().find(|state| *state != State::Running) {
            None => State::Running,
            Some(State::Rebalancing) => State::Rebalancing,
            Some(_) => State::Closing,
        }
    }

    pub fn tasks(&self) -> BTreeMap<TaskId, Role> {
        self.workers.iter().flat_map(|worker| worker.lock().tasks()).collect()
    }

    /// This instance's shares of the stores. A processor must not call it: it has its context.
    pub fn stores(&self) -> Stores<'_> {
        Stores::new(&self.plan, self)
    }

    /// The instances that hold a key of a store; a window is not part of the key.
    pub fn hosts_of(&self, store: &str, key: &impl Serde) -> Result<KeyHosts> {
        self.workers[0].lock().hosts_of(store, key)
    }

    /// Commits, leaves the group and releases `state.dir`. Returns the error of a failed thread,
    /// or of a commit that the cluster has not taken within 30 s.
    pub fn close(self) -> Result {
        self.closer.close();
        self.wait()
    }

    /// Blocks until the instance has ended, which by itself it does only with an error.
    pub fn wait(mut self) -> Result {
        self.join()
    }

    fn join(&mut self) -> Result {
        let panicked = |_| Err(Error::processing("a stream thread has panicked"));
        let outcomes: Vec<_> =
            self.threads.drain(..).map(|thread| thread.join().unwrap_or_else(panicked)).collect();
        outcomes.into_iter().collect()
    }
}

impl Drop for KafkaStreams {
    fn drop(&mut self) {
        self.closer.close();
        let _ = self.join();
    }
}

impl Visit for KafkaStreams {
    fn visit(
        &self,
        store: StoreId,
        takes_stale: bool,
        visitor: &mut dyn FnMut(&Store, Depth) -> Result,
    ) -> Result {
        let holders =
            if self.plan.topology.stores[store].is_global { &self.workers[..1] } else { &self.workers };
        holders.iter().try_for_each(|worker| worker.lock().visit(store, takes_stale, visitor))
    }
}

//! The host without threads, for the simulator, the playground and unit tests.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::instance::HostedJob;
use super::{Command, Event, InstanceId};
use crate::{Catalogue, Environment, Files, Properties};

/// A host that runs connectors and tasks on the caller's thread, so they should not block. The
/// caller supplies the current time.
pub struct InlineHost {
    catalogue: Arc<Catalogue>,
    clock: Arc<AtomicI64>,
    environment: Environment,
    instances: BTreeMap<InstanceId, HostedJob>,
    events: VecDeque<(InstanceId, Event)>,
}

impl InlineHost {
    /// Creates a host that runs connectors and tasks on the caller's thread. `worker` holds the
    /// Connect worker's settings.
    pub fn new(catalogue: Arc<Catalogue>, files: Arc<dyn Files>, worker: Properties) -> Self {
        let clock = Arc::new(AtomicI64::new(0));
        let environment = Environment::new(clock.clone(), files, worker);
        Self {
            catalogue,
            clock,
            environment,
            instances: BTreeMap::new(),
            events: VecDeque::new(),
        }
    }

    /// Executes a command for the connector or task instance `id` on the calling thread. The
    /// resulting events are queued for [`poll`](Self::poll).
    pub fn send(&mut self, now_ms: i64, id: InstanceId, command: Command) {
        self.clock.store(now_ms, Ordering::Relaxed);
        let mut emit = |event| self.events.push_back((id, event));

        if let Command::Start(start) = command {
            let context = start.context(&self.environment);
            let instance = HostedJob::start(&self.catalogue, start, &context, now_ms, &mut emit);
            self.instances.insert(id, instance);
        } else if let Some(instance) = self.instances.get_mut(&id) {
            instance.handle(command, now_ms, &mut emit);
        }
    }

    /// Returns the next event from a connector or task, with that instance's id. If no event is
    /// queued, it first lets each instance do the work that is due.
    pub fn poll(&mut self, now_ms: i64) -> Option<(InstanceId, Event)> {
        if self.events.is_empty() {
            self.clock.store(now_ms, Ordering::Relaxed);
            self.instances.retain(|&id, instance| {
                instance.work_if_due(now_ms, &mut |event| self.events.push_back((id, event)));
                !instance.has_ended()
            });
        }
        self.events.pop_front()
    }

    /// Returns when the host's connectors and tasks next need polling, or `None` if none has work
    /// scheduled. The result is never earlier than the time last given to the host.
    pub fn deadline_ms(&self) -> Option<i64> {
        let last_ms = self.clock.load(Ordering::Relaxed);
        let waiting = self.events.front().map(|_| last_ms);
        let due_ms = self
            .instances
            .values()
            .filter_map(HostedJob::deadline_ms)
            .chain(waiting)
            .min();
        due_ms.map(|due_ms| due_ms.max(last_ms))
    }
}

impl fmt::Debug for InlineHost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_set()
            .entries(self.instances.keys())
            .finish()
    }
}

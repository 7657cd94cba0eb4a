//! The host that gives each instance a thread, so that plugins may block.

use std::collections::HashMap;
use std::fmt;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ottla_process::panics::{contain, failpoint};

use super::instance::HostedJob;
use super::{Command, Event, InstanceId, Start};
use crate::{Catalogue, Context, Environment, Error, ErrorKind, Properties, locked};

/// The stack size of a plugin's thread, for recursion over the deepest values that parsers allow.
const STACK_BYTES: usize = 8 << 20;

/// A host that runs each connector and task instance on a thread of its own. Dropping the host
/// stops them.
pub struct ThreadHost {
    environment: Environment,
    shared: Arc<Shared>,
}

/// The state shared between a plugin host and the threads on which it runs connectors and tasks.
struct Shared {
    catalogue: Arc<Catalogue>,
    on_event: Box<dyn Fn(InstanceId, Event) + Send + Sync>,
    /// Each instance's command channel and context. The credit limits bound the channels.
    instances: Mutex<HashMap<InstanceId, (Sender<Command>, Context)>>,
}

impl ThreadHost {
    /// Creates a host that runs connectors and tasks on threads of this process. `worker` holds the
    /// Connect worker's settings. Each connector or task calls `events` from its own thread.
    pub fn new(
        catalogue: Arc<Catalogue>,
        worker: Properties,
        events: impl Fn(InstanceId, Event) + Send + Sync + 'static,
    ) -> Self {
        let shared = Shared {
            catalogue,
            on_event: Box::new(events),
            instances: Mutex::default(),
        };
        Self {
            environment: Environment::native(worker),
            shared: Arc::new(shared),
        }
    }

    /// Sends a command to an instance without blocking. `Start` spawns its thread.
    pub fn send(&self, id: InstanceId, command: Command) {
        if let Command::Start(start) = command {
            return self.start(id, start);
        }
        if let Some((commands, context)) = locked(&self.shared.instances).get(&id) {
            if matches!(command, Command::Stop) {
                context.set_stopping();
            }
            commands.send(command).ok();
        }
    }

    /// Spawns a thread that runs a connector or task instance. A panic in its plugin is reported as
    /// a permanent failure.
    fn start(&self, id: InstanceId, start: Start) {
        let context = start.context(&self.environment);
        let shared = self.shared.clone();
        let (sender, commands) = mpsc::channel();
        locked(&shared.instances).insert(id, (sender, context.clone()));

        let connector = context.connector().replace('\0', "");
        let thread = std::thread::Builder::new()
            .name(format!("{connector}-{}", context.task()))
            .stack_size(STACK_BYTES)
            .spawn(move || {
                // Unwinding drops the plugins and their unsent events, so no later offset is saved.
                if let Err(panic) = contain(|| shared.run(id, start, &context, &commands)) {
                    context.set_stopping();
                    // Fail permanently: each restart would repeat the writes before the same panic.
                    let message = format!("The plugin has panicked: {panic}");
                    shared.report_failure(id, Error::new(ErrorKind::Setting, message));
                }
                locked(&shared.instances).remove(&id);
            });

        if let Err(error) = thread {
            locked(&self.shared.instances).remove(&id);
            let error = Error::failed(format!("Cannot start a thread: {error}"));
            self.shared.report_failure(id, error);
        }
    }
}

impl Shared {
    /// Runs a plugin instance on the current thread until it ends: handles its commands, does its
    /// due work and passes its events to the worker.
    fn run(&self, id: InstanceId, start: Start, context: &Context, commands: &Receiver<Command>) {
        let began = Instant::now();
        let now_ms = || i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
        let mut events = Vec::new();
        let mut instance = HostedJob::start(&self.catalogue, start, context, 0, &mut |event| {
            events.push(event);
        });

        loop {
            for event in events.drain(..) {
                match event {
                    Event::TaskConfigs(_) => {
                        failpoint("connector", context.connector());
                    }
                    Event::Batch(_) | Event::Taken => {
                        failpoint("task", context.connector());
                    }
                    _ => {}
                }
                (self.on_event)(id, event);
            }
            if instance.has_ended() {
                return;
            }

            let due_ms = instance.deadline_ms().unwrap_or(i64::MAX);
            let wait_ms = u64::try_from(due_ms.saturating_sub(now_ms())).unwrap_or(0);
            let mut emit = |event| events.push(event);
            match commands.recv_timeout(Duration::from_millis(wait_ms)) {
                Ok(command) => instance.handle(command, now_ms(), &mut emit),
                Err(RecvTimeoutError::Timeout) => instance.work_if_due(now_ms(), &mut emit),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn report_failure(&self, id: InstanceId, error: Error) {
        (self.on_event)(id, Event::Failed(error));
    }
}

impl Drop for ThreadHost {
    fn drop(&mut self) {
        for (_, (_, context)) in locked(&self.shared.instances).drain() {
            context.set_stopping();
        }
    }
}

impl fmt::Debug for ThreadHost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_set()
            .entries(locked(&self.shared.instances).keys())
            .finish()
    }
}

//! The driver's timers: ticks for machines past their deadline, and checks for machines left
//! waiting.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ottla_node::broker::LifecycleEvent;
use ottla_node::broker::log_dirs::LogDirsEvent;
use ottla_node::broker::{ConnectionEvent, ShardEvent};
use ottla_node::controller::ControllerEvent;
use ottla_node::zookeeper::ZooKeeperEvent;

use super::Driver;
use super::connections::Client;
use super::ready::{MachineId, ReadyQueue};
use super::slot::Timer;
use crate::driver::dispatcher::Work;
use crate::store::Durable;

/// How long a machine may wait behind another on the same thread. Noticing it can take twice as
/// long.
const PATIENCE: Duration = Duration::from_millis(10);
/// How long an alarm's thread goes on with work in steps, such as compaction. An alarm for each
/// step would wake two threads.
const TICKING_MS: i64 = 5;

/// The work to run when one of the driver's timers fires, such as ticking a client connection's or
/// a storage state machine.
#[derive(Debug)]
pub(super) enum Target<S: Durable> {
    Client(Weak<Client<S>>),
    Storage(MachineId),
    /// A check for machines that have waited too long for a thread.
    Leftovers,
    /// Shares the work on long requests, beginning with this machine.
    Help(Option<MachineId>),
}

/// The job that runs when one of the broker's timers fires, such as ticking a state machine whose
/// deadline has passed.
#[derive(Debug)]
struct Alarm<S: Durable> {
    driver: Weak<Driver<S>>,
    target: Target<S>,
}

impl<S: Durable> Work for Alarm<S> {
    fn is_needed(&self) -> bool {
        match &self.target {
            Target::Client(_) | Target::Storage(_) | Target::Help(_) => true,
            Target::Leftovers => self
                .driver
                .upgrade()
                .is_some_and(|driver| driver.check_for_stalled_backlog()),
        }
    }

    fn run(self: Arc<Self>) {
        let Some(driver) = self.driver.upgrade() else {
            return;
        };
        match &self.target {
            Target::Client(client) => {
                if let Some(client) = client.upgrade() {
                    driver.client_alarm(&client);
                }
            }
            Target::Storage(storage) => driver.handle_machine_timer(*storage),
            Target::Leftovers => driver.run(ReadyQueue::default()),
            Target::Help(first) => {
                let mut ready = ReadyQueue::default();
                first
                    .iter()
                    .for_each(|storage| ready.push_machine(*storage));
                driver.run_long(ready);
            }
        }
    }
}

impl<S: Durable> Driver<S> {
    /// Sets an alarm that starts the work `target`, such as ticking a state machine, at the time
    /// `at` of the node's clock.
    pub(super) fn set_alarm(&self, at: ottla_base::time::Instant, target: Target<S>) {
        self.set_alarm_at(self.clock.instant(at), target);
    }

    /// Schedules work, such as a state machine's tick, for the real time `at`. `target` says which
    /// work to run.
    fn set_alarm_at(&self, at: Instant, target: Target<S>) {
        self.dispatcher.run_at(
            at,
            Arc::new(Alarm {
                driver: Weak::clone(&self.this),
                target,
            }),
        );
    }

    /// Ticks a client's connection if its deadline has passed.
    fn client_alarm(&self, client: &Arc<Client<S>>) {
        if self.handle_timer_alarm(&client.slot.timer, || {
            Target::Client(Arc::downgrade(client))
        }) && client.slot.mailbox.post(ConnectionEvent::Tick)
        {
            let mut ready = ReadyQueue::default();
            ready.push_client(Arc::clone(client));
            self.run(ready);
        }
    }

    /// Handles a timer wake-up for one of the node's state machines, such as a shard, whose id is
    /// `storage`. Sends that machine a tick if its deadline has passed.
    fn handle_machine_timer(&self, storage: MachineId) {
        if self
            .timer(storage)
            .is_some_and(|timer| self.handle_timer_alarm(timer, || Target::Storage(storage)))
        {
            let mut ready = ReadyQueue::default();
            ready.ticks_until = Some(self.clock.monotonic().plus_ms(TICKING_MS));
            self.tick(storage, &mut ready);
            self.run(ready);
        }
    }

    /// Schedules the next tick of the state machine identified by `storage`, after it has handled
    /// its events. A tick that is already due runs at once on this thread, if the thread's time
    /// allowance `ready.ticks_until` has not run out.
    pub(super) fn schedule_tick(&self, storage: MachineId, ready: &mut ReadyQueue<S>) {
        let Some(timer) = self.timer(storage) else {
            return;
        };
        let is_due_again = ready.ticks_until.is_some_and(|until| {
            let now = self.clock.monotonic();
            now < until && timer.has_passed(now)
        });
        if is_due_again {
            self.tick(storage, ready);
        } else if let Some(at) = timer.claim_wake_up() {
            self.set_alarm(at, Target::Storage(storage));
        }
    }

    /// Handles the wake-up that was scheduled for `timer`, and returns whether its deadline has
    /// passed. If the deadline has moved meanwhile, it schedules another wake-up for `target`.
    fn handle_timer_alarm(&self, timer: &Timer, target: impl FnOnce() -> Target<S>) -> bool {
        let is_due = timer.on_alarm(self.clock.monotonic());
        if let Some(at) = timer.claim_wake_up() {
            self.set_alarm(at, target());
        }
        is_due
    }

    /// Returns the timer of the state machine whose id is `storage`, or `None` if that machine has
    /// no deadlines or does not exist on this node.
    pub(super) fn timer(&self, storage: MachineId) -> Option<&Timer> {
        Some(match storage {
            MachineId::Shard(shard) => &self.shards.get(shard)?.timer,
            MachineId::Controller => &self.controller.timer,
            MachineId::LogDirs => &self.log_dirs.timer,
            MachineId::Lifecycle => &self.lifecycle.timer,
            // These have no deadlines.
            MachineId::Quotas | MachineId::Journal(_) => return None,
            MachineId::ZooKeeper => &self.zookeeper.as_ref()?.timer,
        })
    }

    /// Sends a timer tick to the state machine whose id is `storage`, such as a shard or the
    /// controller. If no thread is running that machine, adds it to `ready` to be run.
    pub(super) fn tick(&self, storage: MachineId, ready: &mut ReadyQueue<S>) {
        let is_free = match storage {
            MachineId::Shard(shard) => {
                return self.post_to_shard(shard, Box::new(ShardEvent::Tick), ready);
            }
            MachineId::Controller => self.controller.mailbox.post(ControllerEvent::Tick),
            MachineId::LogDirs => self.log_dirs.mailbox.post(LogDirsEvent::Tick),
            MachineId::Lifecycle => self.lifecycle.mailbox.post(LifecycleEvent::Tick),
            MachineId::Quotas | MachineId::Journal(_) => false,
            MachineId::ZooKeeper => self
                .zookeeper
                .as_ref()
                .is_some_and(|slot| slot.mailbox.post(ZooKeeperEvent::Tick)),
        };
        if is_free {
            ready.push_machine(storage);
        }
    }

    /// Runs the state machines in `ready` as long-running work, such as handling a large request.
    /// The caller must first increment `busy`, the driver's count of threads doing such work. This
    /// function decrements it at the end.
    pub(super) fn run_long(&self, mut ready: ReadyQueue<S>) {
        ready.is_long = true;
        self.run(ready);
        self.busy.fetch_sub(1, Ordering::Relaxed);
    }

    /// Wakes other threads to run the state machines and batch validations that are waiting. It
    /// wakes no more threads than there are idle cores, and no more than there are waiting jobs.
    pub(super) fn wake_helpers(&self) {
        for _ in 0..self
            .leftovers
            .len()
            .max(self.validations.waiting().saturating_sub(1))
        {
            if self
                .busy
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |busy| {
                    (busy < self.cores).then_some(busy + 1)
                })
                .is_err()
            {
                return;
            }
            self.wake_helper(None);
        }
    }

    /// Passes the job of running a state machine to a helper thread, so that the current thread can
    /// return to its own work. `storage` is the id of that state machine, such as a shard.
    pub(super) fn hand_over(&self, storage: MachineId) {
        self.busy.fetch_add(1, Ordering::Relaxed);
        self.wake_helper(Some(storage));
    }

    /// Wakes another thread to run the state machines that have events waiting, starting with
    /// `first` if given.
    fn wake_helper(&self, first: Option<MachineId>) {
        self.dispatcher.run(Arc::new(Alarm {
            driver: Weak::clone(&self.this),
            target: Target::Help(first),
        }));
    }

    /// Guards queued work against the current thread getting stuck. If any state machines are
    /// waiting to run, sets an alarm at which another thread runs them.
    pub(super) fn set_backlog_alarm(&self) {
        if self.leftovers.len() > 0 && !self.leftovers.are_watched.swap(true, Ordering::SeqCst) {
            self.set_alarm_at(Instant::now() + PATIENCE, Target::Leftovers);
        }
    }

    /// Checks whether one of the node's state machines has waited at least `PATIENCE` for a thread
    /// to run it. Also schedules the next check, for as long as state machines keep having to wait.
    fn check_for_stalled_backlog(&self) -> bool {
        let (left, oldest) = self.leftovers.look();
        if left {
            self.set_alarm_at(Instant::now() + PATIENCE, Target::Leftovers);
        } else {
            self.leftovers.are_watched.store(false, Ordering::SeqCst);
            // Another thread may have added leftovers meanwhile, while the flag was still set.
            self.set_backlog_alarm();
        }
        oldest.is_some_and(|since| since.elapsed() >= PATIENCE)
    }
}

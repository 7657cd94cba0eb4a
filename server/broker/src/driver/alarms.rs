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

/// A job that the dispatcher runs for the driver, such as ticking a state machine whose deadline
/// has passed.
#[derive(Debug)]
struct Alarm<S: Durable> {
    driver: Weak<Driver<S>>,
    target: Target<S>,
}

impl<S: Durable> Work for Alarm<S> {
    fn is_needed(&self) -> bool {
        match &self.target {
            Target::Client(_) | Target::Storage(_) | Target::Help(_) => true,
            Target::Leftovers => self.driver.upgrade().is_some_and(|driver| driver.are_leftovers_stuck()),
        }
    }

    fn run(self: Arc<Self>) {
        let Some(driver) = self.driver.upgrade() else { return };
        match &self.target {
            Target::Client(client) => {
                if let Some(client) = client.upgrade() {
                    driver.client_alarm(&client);
                }
            }
            Target::Storage(storage) => driver.machine_alarm(*storage),
            Target::Leftovers => driver.run(ReadyQueue::default()),
            Target::Help(first) => {
                let mut ready = ReadyQueue::default();
                first.iter().for_each(|storage| ready.push_machine(*storage));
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
        self.dispatcher.run_at(at, Arc::new(Alarm { driver: Weak::clone(&self.this), target }));
    }

    /// Ticks a client's connection if its deadline has passed.
    fn client_alarm(&self, client: &Arc<Client<S>>) {
        if self.is_due(&client.slot.timer, || Target::Client(Arc::downgrade(client)))
            && client.slot.mailbox.post(ConnectionEvent::Tick)
        {
            let mut ready = ReadyQueue::default();
            ready.push_client(Arc::clone(client));
            self.run(ready);
        }
    }

    /// Handles the timer of the node's state machine `storage`, such as a shard, by ticking it if
    /// its deadline has passed.
    fn machine_alarm(&self, storage: MachineId) {
        if self.timer(storage).is_some_and(|timer| self.is_due(timer, || Target::Storage(storage))) {
            let mut ready = ReadyQueue::default();
            ready.ticks_until = Some(self.clock.monotonic().plus_ms(TICKING_MS));
            self.tick(storage, &mut ready);
            self.run(ready);
        }
    }

    /// Sets the timer for the next tick of the state machine `storage`, after that machine has
    /// handled its events. If the tick is already due and the deadline `ready.ticks_until` has not
    /// passed, ticks the machine at once instead.
    pub(super) fn schedule_tick(&self, storage: MachineId, ready: &mut ReadyQueue<S>) {
        let Some(timer) = self.timer(storage) else { return };
        let is_due_again = ready.ticks_until.is_some_and(|until| {
            let now = self.clock.monotonic();
            now < until && timer.has_passed(now)
        });
        if is_due_again {
            self.tick(storage, ready);
        } else if let Some(at) = timer.to_arm() {
            self.set_alarm(at, Target::Storage(storage));
        }
    }

    /// Tells whether the timer's deadline has passed, after its alarm has fired. If the deadline
    /// was moved, sets a new alarm for `target`.
    fn is_due(&self, timer: &Timer, target: impl FnOnce() -> Target<S>) -> bool {
        let is_due = timer.on_alarm(self.clock.monotonic());
        if let Some(at) = timer.to_arm() {
            self.set_alarm(at, target());
        }
        is_due
    }

    /// Returns a state machine's timer, or `None` if the machine has no deadlines or does not exist
    /// on this node.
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

    /// Posts a tick event to the state machine `storage`. If no thread is running that machine, it
    /// is queued in `ready`.
    pub(super) fn tick(&self, storage: MachineId, ready: &mut ReadyQueue<S>) {
        let is_free = match storage {
            MachineId::Shard(shard) => return self.post_to_shard(shard, ShardEvent::Tick, ready),
            MachineId::Controller => self.controller.mailbox.post(ControllerEvent::Tick),
            MachineId::LogDirs => self.log_dirs.mailbox.post(LogDirsEvent::Tick),
            MachineId::Lifecycle => self.lifecycle.mailbox.post(LifecycleEvent::Tick),
            MachineId::Quotas | MachineId::Journal(_) => false,
            MachineId::ZooKeeper => {
                self.zookeeper.as_ref().is_some_and(|slot| slot.mailbox.post(ZooKeeperEvent::Tick))
            }
        };
        if is_free {
            ready.push_machine(storage);
        }
    }

    /// Runs the state machines in `ready` on behalf of a long-running request. Afterwards it
    /// decrements the driver's `busy` counter, which the caller must have incremented.
    pub(super) fn run_long(&self, mut ready: ReadyQueue<S>) {
        ready.is_long = true;
        self.run(ready);
        self.busy.fetch_sub(1, Ordering::Relaxed);
    }

    /// Wakes other threads to run the state machines and batch validations that are waiting. It
    /// wakes no more threads than there are idle cores, and no more than there are waiting jobs.
    pub(super) fn wake_helpers(&self) {
        for _ in 0..self.leftovers.len().max(self.validations.waiting().saturating_sub(1)) {
            if self
                .busy
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |busy| {
                    (busy < self.cores).then_some(busy + 1)
                })
                .is_err()
            {
                return;
            }
            self.wake_helper(None);
        }
    }

    /// Wakes a helper thread to run the state machine whose id is `storage`, in place of the
    /// current thread.
    pub(super) fn hand_over(&self, storage: MachineId) {
        self.busy.fetch_add(1, Ordering::Relaxed);
        self.wake_helper(Some(storage));
    }

    /// Wakes another thread to run the state machines that have events waiting, starting with
    /// `first` if given.
    fn wake_helper(&self, first: Option<MachineId>) {
        self.dispatcher.run(Arc::new(Alarm { driver: Weak::clone(&self.this), target: Target::Help(first) }));
    }

    /// Sets an alarm that makes another thread run the state machines with queued events, in case
    /// the current thread gets stuck.
    pub(super) fn set_backlog_alarm(&self) {
        if self.leftovers.len() > 0 && !self.leftovers.are_watched.swap(true, Ordering::SeqCst) {
            self.set_alarm_at(Instant::now() + PATIENCE, Target::Leftovers);
        }
    }

    /// Tells whether one of the node's state machines has work but has waited at least `PATIENCE`
    /// for a thread to run it. Schedules the next check, unless no state machine has waited since
    /// the last check.
    fn are_leftovers_stuck(&self) -> bool {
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

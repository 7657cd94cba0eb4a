//! Kills and restarts of the only broker, and the checks of what it has kept.
//!
//! No other replica makes up for a loss, so a power loss may take acknowledged records. The model
//! then forgets them too.

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::rng::Rng;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::LogStore as _;
use ottla_log::log_dir_files::CLEAN_SHUTDOWN_FILE;
use ottla_node::broker::Node;
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::coordinator::group::offsets;
use ottla_node::partition::Partition;
use ottla_protocol::Str;

use super::fault::Fault;
use super::plan::one_of;
use super::promises::Promise;
use super::scenario::{POLL_US, Scenario};
use crate::checks::Checker;
use crate::{DiskOp, SimDisk};

/// The node id of the only broker.
pub(super) const BROKER: i32 = 1;
/// The longest downtime, in µs.
const DOWN_MAX_US: u64 = 2_000_000;
/// How long the broker may take to stop, in µs.
const STOP_MAX_US: u64 = 5_000_000;
/// The longest wait for the operation in which a serving broker is to die, in µs.
const SERVING_MAX_US: u64 = 1_500_000;
/// The longest wait for the operation in which a starting broker is to die, in µs.
const STARTING_MAX_US: u64 = 20_000;
/// The time in which a broker opens its logs, in µs.
const OPENING_US: u64 = 50_000;
/// The suffixes of temporary files, which must be gone once a log has been opened.
const LEFTOVERS: [&str; 4] = [".deleted", ".cleaned", ".swap", ".tmp"];

/// The way in which the broker's process ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Death {
    moment: Moment,
    is_power_loss: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    /// Between two events.
    Now,
    /// After a clean shutdown.
    Stopped,
    /// In the middle of a disk operation.
    Serving,
    /// In a disk operation of the shutdown.
    Stopping,
    /// Between two events, and again in a disk operation of the next start.
    Starting,
}

/// Each moment with its faults: that of a kill, and that of a power loss.
const DEATHS: [(Moment, [Fault; 2]); 5] = [
    (Moment::Now, [Fault::Crash, Fault::PowerLoss]),
    (Moment::Stopped, [Fault::Stop, Fault::PowerLossStopped]),
    (
        Moment::Serving,
        [Fault::CrashServing, Fault::PowerLossServing],
    ),
    (
        Moment::Stopping,
        [Fault::CrashStopping, Fault::PowerLossStopping],
    ),
    (
        Moment::Starting,
        [Fault::CrashStarting, Fault::PowerLossStarting],
    ),
];

impl Death {
    /// Returns the death that `fault` stands for, if it is one.
    pub(crate) fn of(fault: Fault) -> Option<Self> {
        let (moment, [_, power_loss]) =
            DEATHS.iter().find(|(_, faults)| faults.contains(&fault))?;
        Some(Self {
            moment: *moment,
            is_power_loss: fault == *power_loss,
        })
    }

    pub(crate) fn random(rng: &mut Rng) -> Self {
        let (moment, _) = one_of(rng, &DEATHS);
        Self {
            moment,
            is_power_loss: rng.chance(1, 2),
        }
    }

    /// Draws a death after which the next start is left alone.
    pub(crate) fn simple(rng: &mut Rng) -> Self {
        let moment = one_of(rng, &[Moment::Now, Moment::Stopped]);
        Self {
            moment,
            is_power_loss: rng.chance(1, 3),
        }
    }

    fn fault(self) -> Fault {
        let (_, faults) = DEATHS[self.moment as usize];
        faults[usize::from(self.is_power_loss)]
    }
}

/// The losses that the next start may show.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Allowance {
    /// All disks may lack their unsynced data.
    is_power_lost: bool,
    /// This disk has failed, and may lack its unsynced data.
    pub(crate) failed_device: Option<usize>,
    /// Writes were in progress, so the broker may know more than it did before.
    pub is_interrupted: bool,
}

/// The broker's state before its last event, with which a restart is compared.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerState {
    logs: BTreeMap<TopicIdPartition, LogState>,
    /// By partition of the offsets topic.
    coordinators: BTreeMap<i32, CoordinatorState>,
    /// The last quorum epoch in which the broker accepted clients.
    epoch: i32,
    next_producer_id: i64,
}

#[derive(Clone, Copy, Debug)]
struct LogState {
    device: usize,
    recovery_point: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct CoordinatorState {
    offsets: Vec<(Str, TopicPartition, i64)>,
    generations: Vec<(Str, i32)>,
}

impl Scenario {
    /// Ends the broker's process, starts it again, and checks what it has kept.
    pub(super) fn restart_broker(&mut self, rng: &mut Rng, death: Death) {
        let mut allowance = self.end_broker(rng, death);
        self.wait_while_down(rng);
        self.repair_failed_disk(rng, &mut allowance);

        if death.moment == Moment::Starting {
            let operation = self.plan_death(rng);
            _ = self.world.start_host(BROKER);
            if self.is_up(BROKER) {
                self.check_restart(allowance);
                allowance = Allowance::default();
            }
            self.advance_while_up(STARTING_MAX_US, Some(BROKER));
            self.count_interruption(death, operation);
            self.kill_broker(death);
            self.wait_while_down(rng);
            allowance.is_power_lost |= death.is_power_loss;
            allowance.is_interrupted = true;
        }

        self.start_broker(allowance);
    }

    /// Ends the broker's process, unless it has exited already.
    pub(super) fn end_broker(&mut self, rng: &mut Rng, death: Death) -> Allowance {
        self.log_event(format_args!("{death:?}"));
        self.note_broker_state();
        let has_exited = !self.is_up(BROKER);
        let halts = self.world.tally().halts;
        let stops = matches!(death.moment, Moment::Stopped | Moment::Stopping);

        let mut operation = None;
        if matches!(death.moment, Moment::Serving | Moment::Stopping) {
            operation = Some(self.plan_death(rng));
        }
        // Clients may fail from here on, which only a counted fault excuses.
        let moment = if stops { Moment::Stopped } else { Moment::Now };
        self.count_fault(Death { moment, ..death }.fault());

        if stops {
            self.world.stop_host(BROKER);
            self.advance_while_up(STOP_MAX_US, Some(BROKER));
            let has_stopped = !self.is_up(BROKER);
            self.promises.check(Promise::NodesStop, has_stopped, || {
                "a broker that is to stop runs on".to_owned()
            });
        } else if operation.is_some() {
            self.advance_while_up(SERVING_MAX_US, Some(BROKER));
        }

        let is_interrupted =
            operation.is_some_and(|operation| self.count_interruption(death, operation));
        let is_clean = stops && !is_interrupted && !has_exited && self.world.tally().halts == halts;
        self.kill_broker(death);

        // A clean shutdown cannot sync the data of a faulty disk.
        let faulty = self.bad_disks.get(&BROKER).map(|bad| bad.device);
        Allowance {
            is_power_lost: death.is_power_loss && !is_clean,
            failed_device: if death.is_power_loss { faulty } else { None },
            is_interrupted,
        }
    }

    /// Makes the broker die in one of its next disk operations of a random kind.
    fn plan_death(&mut self, rng: &mut Rng) -> DiskOp {
        let operation = one_of(rng, &DiskOp::ALL);
        let after = rng.below(if operation == DiskOp::Write { 40 } else { 8 });
        self.broker_disk().die_at(operation, after);
        operation
    }

    /// Tells whether the broker has died in the planned operation, and cancels the plan if not.
    fn count_interruption(&mut self, death: Death, operation: DiskOp) -> bool {
        if self.broker_disk().live_on() {
            return false;
        }

        self.count_fault(death.fault());
        self.count_fault(if death.is_power_loss {
            Fault::PowerLossAt(operation)
        } else {
            Fault::CrashAt(operation)
        });
        true
    }

    fn kill_broker(&mut self, death: Death) {
        self.handle_traces();
        if death.is_power_loss {
            self.lose_power(BROKER);
        } else {
            self.world.crash_host(BROKER);
        }
    }

    pub(super) fn broker_disk(&mut self) -> &mut SimDisk {
        &mut self.world.host_mut(BROKER).expect("the only broker").store
    }

    /// Lets time pass, at least until the clients have handled all that the broker has sent. So no
    /// acknowledgement or record arrives after the model has forgotten it.
    pub(super) fn wait_while_down(&mut self, rng: &mut Rng) {
        let arrival_us = self
            .world
            .last_arrival(BROKER)
            .0
            .saturating_sub(self.now_us());
        self.advance(rng.below(DOWN_MAX_US).max(arrival_us + POLL_US));
    }

    /// Starts the broker, and checks it before and after it has opened its logs.
    pub(super) fn start_broker(&mut self, allowance: Allowance) {
        let mut started = self.world.start_host(BROKER);
        // A failed disk may lose even the removal of its mark of the stop before. It is then taken
        // for an old copy, and the operator does as the refusal says.
        if started.is_err()
            && let Some(device) = allowance.failed_device
            && let Some(host) = self.world.host_mut(BROKER)
        {
            let mark = format!("{}/{CLEAN_SHUTDOWN_FILE}", host.config.log_dirs[device]);
            if host.store.remove(&mark).is_ok() {
                started = self.world.start_host(BROKER);
            }
        }
        self.promises.check(Promise::NodesRun, started.is_ok(), || {
            format!("a start with {allowance:?}: {started:?}")
        });
        self.check_restart(allowance);
        self.advance(OPENING_US);
        self.inspect();
    }

    /// Remembers the state of the broker, which may die in its next event.
    pub(super) fn note_broker_state(&mut self) {
        let Some((_, host)) = self.world.hosts().next() else {
            return;
        };
        let Some(node) = host.node() else { return };

        let state = &mut self.broker_state;
        for replica in node.shards.iter().flat_map(|shard| shard.partitions()) {
            let log = LogState {
                device: usize::from(replica.log_dir().0),
                recovery_point: replica.log().recovery_point(),
            };
            state.logs.insert(replica.id(), log);
        }
        state.coordinators = coordinator_states(node);
        state.next_producer_id = next_producer_id(node);
        if host.is_open() {
            state.epoch = node.controller.quorum().epoch();
        }
    }

    /// Compares a broker that has just started with its state before. A copy of it opens all logs
    /// at once, so the model learns of a loss before any client does.
    pub(super) fn check_restart(&mut self, allowance: Allowance) {
        let Some(mut host) = self.host(BROKER).cloned() else {
            return;
        };
        host.store = host.store.untroubled();
        let Some((node, mut disk)) = host.all_open() else {
            return;
        };

        for replica in node.shards.iter().flat_map(|shard| shard.partitions()) {
            self.check_no_leftovers(replica, &mut disk);
            self.check_reopened_log(replica, &disk, allowance);
        }

        let before = &self.broker_state;
        let epoch = node.controller.quorum().epoch();
        let producer_id = next_producer_id(&node);
        let rises = epoch > before.epoch && producer_id >= before.next_producer_id;
        self.promises.check(Checker::EpochRises, rises, || {
            format!(
                "the epoch {} became {epoch}, and the next producer id {} became {producer_id}",
                before.epoch, before.next_producer_id
            )
        });

        // A coordinator that awaits a sync has written more than it shows, and one that loads drops
        // the offsets of deleted topics.
        let may_differ = allowance.is_power_lost
            || allowance.is_interrupted
            || self.shape.syncs_first
            || !self.model.deleted_topics.is_empty();
        if !may_differ {
            let after = coordinator_states(&node);
            for (index, state) in &before.coordinators {
                let now = after.get(index);
                self.promises
                    .check(Checker::CrashKeepsGroups, now == Some(state), || {
                        format!("{state:?} became {now:?}")
                    });
            }
        }

        self.broker_state.coordinators.clear();
    }

    fn check_no_leftovers(&mut self, replica: &Partition<SimDisk>, disk: &mut SimDisk) {
        let mut files = disk.list(replica.log().dir()).unwrap_or_default();
        files.retain(|file| LEFTOVERS.iter().any(|suffix| file.name.ends_with(suffix)));
        self.promises
            .check(Checker::NothingLeftOver, files.is_empty(), || {
                format!("{} was opened, and there is {files:?}", replica.name())
            });
    }

    /// Checks that a log has kept all that it had to, and makes the model forget the rest. The next
    /// inspection compares the records.
    fn check_reopened_log(
        &mut self,
        replica: &Partition<SimDisk>,
        disk: &SimDisk,
        allowance: Allowance,
    ) {
        let id = replica.id();
        let Some(history) = self.model.histories.get_mut(&id) else {
            return;
        };
        let before = self.broker_state.logs.remove(&id);
        let device = before.map_or(usize::from(replica.log_dir().0), |log| log.device);
        let may_lose = allowance.is_power_lost || allowance.failed_device == Some(device);
        // A coordinator may have written in the new leader epoch already.
        let end = match replica.log().leader_epochs().latest() {
            Some(latest) if latest.epoch == replica.leader_epoch() => latest.start_offset,
            _ => replica.log_end_offset(),
        };

        let (checker, kept) = if may_lose && !self.shape.syncs_first {
            (
                Checker::PowerLossKeepsSynced,
                before.map_or(0, |log| log.recovery_point),
            )
        } else {
            (Checker::CrashKeepsLogs, history.end())
        };
        self.promises.check(checker, end >= kept, || {
            format!(
                "{} had to keep {kept} offsets, and ends at {end}",
                history.name
            )
        });

        let name = history.name.clone();
        let is_compacted = history.policy.compacts;
        let losses = history.lost.len();
        if end < history.end() {
            self.log_event(format_args!("{name} has lost its records from {end} on"));
            self.model.forget_from(id, end, replica.log_start_offset());
            self.admin.note_loss(id, end);
        }
        if may_lose && is_compacted {
            let known_end = self.model.histories[&id].end();
            let unsynced = kept.max(replica.log_start_offset()).min(known_end)..end;
            self.model
                .forget_holes(replica, disk, unsynced, &mut self.promises);
        }

        if name.topic == OFFSETS_TOPIC && self.model.histories[&id].lost.len() > losses {
            self.admin.ledger.forget_offsets();
        }
    }
}

fn next_producer_id(node: &Node<SimDisk>) -> i64 {
    node.published.image.next_producer_id.unwrap_or(0)
}

/// Returns the committed offsets and the generations of each active group coordinator.
fn coordinator_states(node: &Node<SimDisk>) -> BTreeMap<i32, CoordinatorState> {
    let active = node
        .shards
        .iter()
        .flat_map(|shard| shard.coordinators().active());
    let states = active.map(|(index, runtime)| {
        let committed = runtime.committed();
        let mut state = CoordinatorState::default();
        for (group, topics) in committed.offsets().iter() {
            for (topic, partition, offset) in offsets::partitions(topics) {
                let name = TopicPartition {
                    topic: topic.clone(),
                    partition,
                };
                state
                    .offsets
                    .push((group.clone(), name, offset.committed_offset));
            }
        }
        for (group, value) in committed.groups() {
            if let Some(value) = value {
                state.generations.push((group.clone(), value.generation));
            }
        }
        (index, state)
    });
    states.into_map()
}

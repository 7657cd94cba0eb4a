//! [`Scenario`]: one run of a cluster, with the workloads and faults that its seed draws.

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::{Session, SessionConfig};
use ottla_node::metadata::MetadataVersion;
use ottla_planted::{Mutation, Planted};

use super::admin::Admin;
use super::checkers::Observations;
use super::damage::Damage;
use super::disks::BadDisk;
use super::durability::Durability;
use super::fault::Fault;
use super::file_edits::Backup;
use super::growth::Growth;
use super::model::Model;
use super::nodes::{Shape, address};
use super::plan::{Feature, PRODUCER_EXPIRY_MS, Plan, Preset, one_of};
use super::promises::{InvariantChecks, Promise};
use super::restarts::BrokerState;
use super::workloads::Workloads;
use crate::checks::Checker;
use crate::delivery::client::Client;
use crate::delivery::late::LateFrames;
use crate::world::older_metadata_version;
use crate::{SimDisk, Tally, World, WorldConfig};

/// The number of steps with load and faults.
const STEPS: u32 = 28;
/// The longest duration of a step, in µs.
const STEP_MAX_US: u64 = 1_600_000;
/// The interval at which the applications poll their clients, in µs.
pub(super) const POLL_US: u64 = 25_000;
/// The interval at which all nodes are checked and the administrator makes decisions, in µs.
const WATCH_US: u64 = 200_000;
/// The number of steps between two inspections of all logs.
const INSPECT_STEPS: u32 = 7;
/// The time allowed for anything that must eventually happen, in µs.
const PATIENCE_US: u64 = 120_000_000;

/// A reduction of a simulation run, used to minimise a failure. It says how many steps to run, and
/// which of them skip their fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The number of steps.
    pub steps: u32,
    /// A bit mask of the steps that have no fault.
    pub without: u64,
}

impl Default for Trim {
    fn default() -> Self {
        Self {
            steps: STEPS,
            without: 0,
        }
    }
}

/// The results of one cluster simulation: the faults injected, the checks made and the violations
/// found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// A digest of everything that happened.
    pub hash: u64,
    /// How often each fault was injected.
    pub faults: BTreeMap<Fault, u64>,
    /// The counts of the faults' effects on messages and disks.
    pub tally: Tally,
    /// The number of elections of partition leaders, and of quorum leaders.
    pub elections: (u64, u64),
    /// How often each promise of the cluster was checked.
    pub exercised: BTreeMap<Promise, u64>,
    /// How often each checker of the committed logs had something to check.
    pub exercised_of_logs: BTreeMap<Checker, u64>,
    /// The name and message of each broken promise.
    pub violations: Vec<(String, String)>,
    /// The run's events, for debugging a seed.
    pub journal: Vec<String>,
    pub features: BTreeSet<Feature>,
}

/// The state of one cluster simulation: its nodes, workloads, injected faults and invariant checks.
/// It advances step by step.
#[derive(Clone, Debug)]
pub struct Scenario {
    seed: u64,
    trim: Trim,
    pub(super) plan: Plan,
    pub(super) shape: Shape,
    pub(crate) world: World<SimDisk, Client>,
    pub(super) rng: Rng,
    pub(super) model: Model,
    pub(super) seen: Observations,
    pub(super) promises: InvariantChecks,
    pub(super) admin: Admin,
    pub(super) workloads: Workloads,
    /// The workloads begin new work.
    pub(super) is_loaded: bool,
    /// Deleted topics are created again.
    pub(super) needs_topics: bool,
    pub(super) growth: Growth,
    pub(super) damage: Damage,
    pub(super) durability: Durability,
    pub(super) broker_state: BrokerState,
    pub(super) backup: Option<Backup>,
    /// Set while the network has a fault.
    pub(super) network_heals_at_us: Option<u64>,
    pub(super) late: Option<LateFrames>,
    pub(super) faults: BTreeMap<Fault, u64>,
    /// The time at which each node that is down starts again, in µs.
    pub(super) down: BTreeMap<i32, u64>,
    /// The nodes that were asked to stop, each with the time of the request and its downtime, in
    /// µs.
    pub(super) stopping: BTreeMap<i32, (u64, u64)>,
    /// Nodes that are still to be restarted, one after the other.
    pub(super) rolling: Vec<i32>,
    /// The brokers that may have lost unsynced data, and have not registered again yet.
    pub(super) weak: BTreeSet<i32>,
    /// The current disk fault of each node that has one.
    pub(super) bad_disks: BTreeMap<i32, BadDisk>,
    step: u32,
    is_done: bool,
    journal: Vec<String>,
}

impl Scenario {
    /// Starts a simulated cluster, creates its topics and starts its workloads. `mutation` injects
    /// a deliberate bug. `trim` limits the steps and faults, to minimise a failing seed.
    pub fn start(preset: Preset, seed: u64, mutation: Option<Mutation>, trim: Trim) -> Self {
        let mut rng = Rng::from_seed(seed);
        let plan = Plan::draw(preset, seed, &mut rng);
        let mut world = World::new(WorldConfig {
            seed: rng.next_u64(),
            ..WorldConfig::default()
        });
        let admin = world.spawn(Client::Admin(Session::new(session_config(&plan))));
        let shape = if plan.has_one_broker {
            Shape::of_one_broker(&mut rng)
        } else {
            Shape::random(&mut rng)
        };
        let mut run = Self {
            seed,
            trim,
            shape,
            world,
            rng,
            model: Model::default(),
            seen: Observations::default(),
            promises: InvariantChecks::default(),
            admin: Admin::new(admin),
            workloads: Workloads::default(),
            is_loaded: true,
            needs_topics: true,
            growth: Growth::default(),
            damage: Damage::default(),
            durability: Durability::default(),
            broker_state: BrokerState::default(),
            backup: None,
            network_heals_at_us: None,
            late: None,
            faults: BTreeMap::new(),
            down: BTreeMap::new(),
            stopping: BTreeMap::new(),
            rolling: Vec::new(),
            weak: BTreeSet::new(),
            bad_disks: BTreeMap::new(),
            step: 0,
            is_done: false,
            journal: vec![format!("{plan:?}")],
            plan,
        };

        run.model.producer_expiry_ms = run
            .plan
            .has(Feature::ShortExpiries)
            .then_some(PRODUCER_EXPIRY_MS);
        run.shape.syncs_first |= run.plan.has(Feature::Journal);
        if run.plan.has(Feature::Following) {
            // That is the minimum while a topic has fewer than three replicas.
            run.shape.min_insync_replicas = 1;
            run.shape.names_replication = false;
        }
        run.set_up_nodes(Planted::new(mutation));
        run.journal.push(format!("{:?}", run.shape));
        run.await_health();
        run.workloads = Workloads::start(&mut run);
        run.advance(STEP_MAX_US);
        run
    }

    /// Creates the simulated nodes with their settings and disks. `planted` selects the deliberate
    /// bug to inject, if any.
    fn set_up_nodes(&mut self, planted: Planted) {
        self.world.plant(planted);
        if self.plan.may_meet(Fault::LateRequest) || self.plan.may_meet(Fault::LateResponse) {
            self.world.watch_flights();
        }
        if self.plan.has(Feature::Growth) {
            return self.begin_growth();
        }

        let mut version = MetadataVersion::LATEST;
        if self.plan.has(Feature::OlderRelease) {
            self.world
                .make_older(one_of(&mut self.rng, &self.shape.nodes()));
            version = older_metadata_version();
        }

        for (config, disk) in
            self.shape
                .build_nodes_with(version, &mut self.rng, planted, &self.plan.node_settings())
        {
            self.down.insert(config.node_id, 0);
            self.world.set_up_host(config, disk);
        }
    }

    /// Runs one step of the cluster simulation, which may inject a random fault and then advances
    /// virtual time. Returns `false` if the run had already ended or broken an invariant.
    pub fn step(&mut self) -> bool {
        if self.is_done || self.promises.is_broken() {
            return false;
        }

        if self.step >= self.trim.steps {
            self.end();
            self.is_done = true;
            return true;
        }

        // Each step has its own generator, so its draws do not depend on earlier steps.
        let mut rng = Rng::from_seed(
            self.seed ^ u64::from(self.step + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15),
        );
        let pause_us = rng.below(STEP_MAX_US);
        let mut strikes = rng.fork();
        if self.trim.without & (1 << self.step) == 0 {
            self.inject_random_fault(&mut strikes);
        }

        self.change_an_offset(&mut rng);
        self.maybe_back_up(&mut rng);
        self.step += 1;

        // Growth takes longer than the steps would, and is to meet faults in all its stages.
        self.advance(if self.growth.stages.is_empty() {
            pause_us
        } else {
            pause_us * 3 / 2
        });
        if self.step.is_multiple_of(INSPECT_STEPS) {
            self.inspect();
        }
        true
    }

    /// Returns the simulation run's results so far, such as the injected faults and the violated
    /// invariants.
    pub fn report(&self) -> Report {
        let InvariantChecks {
            of_cluster,
            of_logs,
        } = self.promises.clone();
        let broken = of_cluster
            .violations
            .into_iter()
            .map(|(promise, sentence)| (format!("{promise:?}"), sentence));
        let failed = of_logs
            .violations
            .into_iter()
            .map(|(checker, sentence)| (format!("{checker:?}"), sentence));
        Report {
            hash: self.world.trace_hash(),
            faults: self.faults.clone(),
            tally: *self.world.tally(),
            elections: (
                self.seen.leaders.len() as u64,
                self.seen.controllers.len() as u64,
            ),
            exercised: of_cluster.exercised,
            exercised_of_logs: of_logs.exercised,
            violations: broken.chain(failed).collect(),
            journal: self
                .journal
                .iter()
                .cloned()
                .chain(self.describe_replicas())
                .collect(),
            features: self.plan.features.clone(),
        }
    }

    /// Yields a debugging line for each replica in the cluster, with its offsets, segments and
    /// damage.
    fn describe_replicas(&self) -> impl Iterator<Item = String> {
        self.replicas().map(|(node, replica)| {
            let log = replica.log();
            format!(
                "{} on node {node}: offsets {}..{}, stable {}, high watermark {}, segments {:?}, damage {:?}",
                replica.name(),
                log.log_start_offset(),
                log.log_end_offset(),
                log.last_stable_offset(),
                log.high_watermark(),
                Vec::from_iter(log.segments().iter().map(|segment| segment.base_offset)),
                Vec::from_iter(log.damage()),
            )
        })
    }

    /// Advances the simulation, and stops early if an invariant is violated.
    pub(super) fn advance(&mut self, microseconds: u64) {
        self.advance_while_up(microseconds, None);
    }

    /// Runs the simulation for `microseconds`. Stops early if an invariant is violated, or as soon
    /// as `node` dies.
    pub(super) fn advance_while_up(&mut self, microseconds: u64, node: Option<i32>) {
        let end_us = self.now_us() + microseconds;
        while self.now_us() < end_us && !self.promises.is_broken() {
            if self.now_us().is_multiple_of(POLL_US) {
                self.poll();
            }

            let until = Instant((self.now_us() + 1).next_multiple_of(POLL_US).min(end_us));
            loop {
                self.handle_traces();
                self.maybe_cut_power();
                if node.is_some_and(|id| self.node(id).is_none()) {
                    return;
                }
                if node.is_some() && self.plan.has_one_broker {
                    self.note_broker_state();
                }

                self.damage_upload();
                if let Some(late) = &mut self.late {
                    late.hold_back(&mut self.world, &mut self.rng);
                }
                if !self.world.step(until) {
                    break;
                }
            }
        }
    }

    /// Ends the faults that are due, runs the periodic checks, and polls the admin client and the
    /// workloads.
    fn poll(&mut self) {
        self.end_due_faults();
        for (_, host) in self.world.hosts() {
            self.model
                .learn_clock(self.world.now().wall, host.wall_off_ms);
        }
        for warning in std::mem::take(&mut self.world.remote.warnings) {
            self.log_event(format_args!("warning: {warning}"));
        }

        if self.now_us().is_multiple_of(WATCH_US) {
            self.observe_cluster();
            if self.needs_topics {
                self.create_missing_topic();
            }
            if self.step > 0 {
                self.advance_resize();
                self.cancel_stuck_reassignment();
            }
        }
        self.poll_admin();
        self.with_workloads(Workloads::poll);
    }

    /// Runs the simulation until a condition holds. `obstacle` says why it does not hold yet, or
    /// returns `None` once it does. A timeout after `PATIENCE_US` is recorded, with that reason, as
    /// a violation of the invariant `promise`.
    pub(super) fn wait_for(
        &mut self,
        promise: Promise,
        mut obstacle: impl FnMut(&mut Self) -> Option<String>,
    ) {
        let since_us = self.now_us();
        while !self.promises.is_broken() {
            let found = obstacle(self);
            if found.is_none() || self.now_us() > since_us + PATIENCE_US {
                return self.promises.check(promise, found.is_none(), || {
                    format!(
                        "{} s after {since_us} µs: {}",
                        PATIENCE_US / 1_000_000,
                        found.unwrap_or_default()
                    )
                });
            }

            if self.now_us() > since_us + super::damage::REPAIR_US {
                self.undo_undetected_corruption();
            }
            self.advance(WATCH_US);
        }
    }

    /// Waits until all topics exist, all replicas are in sync, and the administrator is idle.
    pub(super) fn await_health(&mut self) {
        self.wait_for(Promise::AllInSyncAgain, |run| {
            (run.trouble())
                .or_else(|| {
                    run.missing_topic()
                        .map(|name| format!("{name} is not created"))
                })
                .or_else(|| {
                    run.admin
                        .pending()
                        .next()
                        .map(|operation| format!("{operation:?} is not done"))
                })
        });
    }

    /// Calls `act` with the workloads and the rest of the run, borrowed separately.
    pub(super) fn with_workloads<T>(
        &mut self,
        act: impl FnOnce(&mut Workloads, &mut Self) -> T,
    ) -> T {
        let mut workloads = std::mem::take(&mut self.workloads);
        let result = act(&mut workloads, self);
        self.workloads = workloads;
        result
    }

    /// Returns the connection settings for this run's clients.
    pub(super) fn session_config(&self) -> SessionConfig {
        session_config(&self.plan)
    }

    /// Records that a fault was injected, for the run's report. From then on, the checks of cluster
    /// scaling that assume a fault-free run are skipped.
    pub(super) fn count_fault(&mut self, fault: Fault) {
        *self.faults.entry(fault).or_default() += 1;
        self.growth.is_calm = false;
    }

    /// Adds a timestamped line to the run's debugging log.
    pub(super) fn log_event(&mut self, event: std::fmt::Arguments<'_>) {
        self.journal.push(format!("{} {event}", self.now_us()));
    }
}

/// Builds the clients' connection settings for a run: bootstrap servers, request timeout and
/// metadata age.
fn session_config(plan: &Plan) -> SessionConfig {
    let brokers = if plan.has_one_broker { 1 } else { 3 };
    SessionConfig {
        bootstrap: (1..=brokers).map(address).collect(),
        request_timeout_ms: plan.request_timeout_ms,
        // Clients learn of added partitions only from periodic metadata refreshes.
        metadata_max_age_ms: if plan.may_meet(Fault::AddPartitions)
            || plan.may_meet(Fault::RecreateTopic)
        {
            5_000
        } else {
            300_000
        },
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_itself() {
        let run = || {
            super::super::play(
                Preset::World,
                3,
                None,
                Trim {
                    steps: 6,
                    without: 2,
                },
            )
        };
        assert_eq!(run(), run());
    }
}

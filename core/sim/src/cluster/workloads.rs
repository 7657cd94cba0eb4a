//! The applications of a run. Each polls its clients every few milliseconds.

mod copiers;
mod groups;
mod reader;
mod sender;
mod shares;
mod transactions;
mod writers;

use ottla_protocol::ApiKey;

use self::copiers::Copiers;
use self::groups::Group;
pub(super) use self::reader::Auditor;
use self::shares::Queue;
use self::transactions::Transactions;
pub(super) use self::writers::Writer;
use super::plan::{Feature, Plan};
use super::scenario::Scenario;

/// The client applications of a simulation run, such as producers, consumer groups and
/// transactional workers.
#[derive(Clone, Debug, Default)]
pub(super) struct Workloads {
    pub writers: Vec<Writer>,
    pub(crate) auditor: Option<Auditor>,
    transactions: Transactions,
    copiers: Option<Copiers>,
    groups: Vec<Group>,
    queue: Option<Queue>,
}

impl Workloads {
    /// Starts the simulated producers, consumers and other clients that the run's plan calls for.
    pub(crate) fn start(run: &mut Scenario) -> Self {
        if run.plan.has(Feature::ExhaustedEpochs) {
            copiers::use_up_epochs(run);
        }
        Self {
            queue: run.plan.has(Feature::Shares).then(|| Queue::start(run)),
            copiers: run.plan.has(Feature::Copiers).then(|| Copiers::start(run)),
            writers: Writer::start_all(run),
            auditor: Some(Auditor::start(run)),
            transactions: Transactions::start(run),
            groups: Group::start_all(run),
        }
    }

    /// Handles the clients' events, and gives them work.
    pub(crate) fn poll(&mut self, run: &mut Scenario) {
        self.writers.iter_mut().for_each(|writer| writer.poll(run));
        self.transactions.poll(run);
        self.copiers
            .iter_mut()
            .for_each(|copiers| copiers.poll(run, &mut self.transactions.attempts));
        self.groups.iter_mut().for_each(|group| group.poll(run));
        self.queue.iter_mut().for_each(|queue| queue.poll(run));
        self.auditor
            .iter_mut()
            .for_each(|auditor| auditor.poll(run));
    }

    /// Kills clients, and starts others in their places.
    pub(crate) fn kill_clients(&mut self, run: &mut Scenario) {
        let writer = run.rng.below(self.writers.len() as u64) as usize;
        match run.rng.below(3) {
            0 => self.writers[writer].restart(run),
            1 => self.transactions.replace_producer(run),
            _ => _ = self.replace_workers(run, true),
        }
        self.groups
            .iter_mut()
            .for_each(|group| group.maybe_replace_member(run));
    }

    /// Kills one worker in each of two workloads, or pauses it unless `is_killed`, and starts a
    /// replacement. The workloads are exactly-once copying between topics, and share consumption.
    /// Returns `false` if the run has neither.
    pub(crate) fn replace_workers(&mut self, run: &mut Scenario, is_killed: bool) -> bool {
        self.copiers
            .iter_mut()
            .for_each(|copiers| copiers.replace_worker(run, is_killed));
        self.queue
            .iter_mut()
            .for_each(|queue| queue.replace_worker(run, is_killed));
        self.copiers.is_some() || self.queue.is_some()
    }

    /// Makes the members of the first simulated group leave, so that the group can be deleted. New
    /// members join afterwards.
    pub(crate) fn dissolve_group(&mut self, run: &mut Scenario) -> Option<()> {
        self.groups.first_mut()?.dissolve(run)
    }

    /// Notes that a group was deleted. Its next members must read everything again.
    pub(crate) fn forget_group(&mut self, id: &str) {
        self.groups
            .iter_mut()
            .filter(|group| group.id == id)
            .for_each(Group::forget);
    }

    /// Checks the guarantees of each simulated workload: transactions, clients that copy between
    /// topics, consumer groups and the share group.
    pub(crate) fn inspect(&self, run: &mut Scenario) {
        self.transactions.inspect(run);
        self.copiers.iter().for_each(|copiers| copiers.inspect(run));
        self.groups.iter().for_each(|group| group.inspect(run));
        self.queue.iter().for_each(|queue| queue.inspect(run));
    }

    /// Describes the first unfinished work found among the simulated clients, or returns `None` if
    /// all have finished.
    pub(crate) fn outstanding(&self, run: &Scenario) -> Option<String> {
        (self.writers.iter().find_map(Writer::outstanding))
            .or_else(|| self.transactions.outstanding(run))
            .or_else(|| self.copiers.as_ref()?.outstanding(run))
            .or_else(|| self.groups.iter().find_map(|group| group.outstanding(run)))
            .or_else(|| self.queue.as_ref()?.outstanding(run))
    }
}

/// Lists the client APIs whose frames a fault may delay in this run. Some appear twice, so that a
/// random pick favours them.
pub(super) fn delayable_apis(plan: &Plan) -> Vec<ApiKey> {
    use ApiKey::*;
    let mut apis = vec![Produce, Produce, Fetch, InitProducerId];
    for feature in &plan.features {
        match feature {
            Feature::Transactions => apis.extend([EndTxn, EndTxn, AddPartitionsToTxn]),
            Feature::Copiers => apis.extend([EndTxn, EndTxn, TxnOffsetCommit]),
            Feature::ClassicGroups => apis.push(OffsetCommit),
            Feature::ConsumerGroups => apis.push(ConsumerGroupHeartbeat),
            Feature::Shares => apis.extend([ShareFetch, ShareGroupHeartbeat]),
            _ => {}
        }
    }
    apis
}

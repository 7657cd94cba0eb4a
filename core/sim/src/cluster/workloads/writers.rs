//! Producers without transactions.

use ottla_base::ids::TopicPartition;
use ottla_client::Producer;
use ottla_client::producer::ProducerOptions;

use super::sender::{Sender, draw_partition};
use crate::cluster::Scenario;
use crate::cluster::plan::{Feature, one_of};

/// A producer with this many outstanding records gets no more.
const OUTSTANDING_MAX: usize = 100;

/// The configuration of a simulated producer, such as idempotent or `acks=1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Idempotent,
    /// `acks=all`, without idempotence.
    Plain,
    /// `acks=1`
    LeaderOnly,
    /// Idempotent, with sequence numbers that soon wrap around.
    Wrapping,
    /// Idempotent, with several small batches in flight.
    Pipelining,
}

/// A producer without transactions that writes to random partitions.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    kind: Kind,
    sender: Sender,
}

impl Writer {
    /// Starts the scenario's producers: first two idempotent producers, then any other kinds that
    /// its plan enables.
    pub(crate) fn start_all(run: &mut Scenario) -> Vec<Self> {
        let mut kinds = vec![Kind::Idempotent; 2];
        if run.plan.has(Feature::MixedProducers) {
            kinds.extend([Kind::Plain, Kind::LeaderOnly, Kind::Wrapping]);
        }
        if run.plan.has(Feature::Pipelining) {
            kinds.push(Kind::Pipelining);
        }
        kinds
            .into_iter()
            .map(|kind| Self::start(run, kind))
            .collect()
    }

    /// Starts a simulated producer whose idempotence, `acks` and batching are set by `kind`.
    fn start(run: &mut Scenario, kind: Kind) -> Self {
        let mut config = Sender::config(run);
        let mut options = ProducerOptions::default();
        config.enable_idempotence = !matches!(kind, Kind::Plain | Kind::LeaderOnly);
        match kind {
            Kind::Idempotent | Kind::Plain => {}
            Kind::LeaderOnly => config.acks = 1,
            Kind::Wrapping => config.first_sequence = i32::MAX - 4,
            Kind::Pipelining => {
                config.batch_size = 200;
                options.max_in_flight = Some(one_of(&mut run.rng, &[2, 5, 10]));
                options.metadata_max_idle_ms = Some(one_of(&mut run.rng, &[0, 300_000]));
            }
        }

        let producer = Producer::new(config, run.rng.fork()).with_options(options);
        Self {
            kind,
            sender: Sender::start(run, producer),
        }
    }

    /// Checks the simulated producer's deliveries so far, and then replaces it with a new one of
    /// the same kind.
    pub(crate) fn restart(&mut self, run: &mut Scenario) {
        self.sender.check_deliveries(run);
        run.world.reap(self.sender.process);
        *self = Self::start(run, self.kind);
    }

    /// Checks the simulated producer's delivery reports. While the simulation is generating load,
    /// also sometimes writes to a random partition.
    pub(crate) fn poll(&mut self, run: &mut Scenario) {
        self.sender.check_deliveries(run);
        let is_due =
            run.is_loaded && self.sender.under_way.len() < OUTSTANDING_MAX && run.rng.chance(1, 12);
        if is_due && let Some(partition) = draw_partition(run) {
            self.write(run, &partition);
        }
    }

    /// Makes the simulated producer send a small random number of records to the partition `to`.
    pub(crate) fn write(&mut self, run: &mut Scenario, to: &TopicPartition) {
        let burst = if self.kind == Kind::Pipelining { 12 } else { 4 };
        for _ in 0..=run.rng.below(burst) {
            let padding = if run.rng.chance(1, 8) { 400 } else { 40 };
            self.sender.send(run, to, padding);
        }
        run.world.tell(self.sender.process, ());
    }

    /// Describes a record that still awaits delivery, or returns `None` if there is none.
    pub(crate) fn outstanding(&self) -> Option<String> {
        let number = self.sender.under_way.values().next()?;
        Some(format!(
            "record {number} of a {:?} producer has no delivery",
            self.kind
        ))
    }
}

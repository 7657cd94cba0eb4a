//! [`Logs`]: the brokers' own logs, for `docker logs`, written from their traces.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::config::BrokerConfig;
use ottla_node::trace::TraceEvent;

use super::{Machines, nodes};

/// Lines that each broker keeps; the oldest go first.
const LINES_MAX: usize = 200;

/// The simulated brokers' server logs, as `docker logs` prints them.
#[derive(Clone, Debug, Default)]
pub struct Logs {
    by_broker: SmallMap<i32, Log>,
}

/// The most recent lines of one broker's server log.
#[derive(Clone, Debug, Default)]
struct Log {
    /// Checkpoints share the texts.
    lines: VecDeque<Arc<str>>,
    /// The last process whose start is logged.
    incarnation: u64,
}

impl Logs {
    /// Iterates over the stored lines of a simulated broker's server log.
    pub fn lines(&self, broker: i32) -> impl Iterator<Item = &str> {
        self.by_broker
            .get(&broker)
            .into_iter()
            .flat_map(|log| &log.lines)
            .map(|line| &**line)
    }

    /// Appends a line to a simulated broker's server log, prefixed with the simulation time `at`.
    /// The oldest line is dropped once there are `LINES_MAX`.
    pub fn write(&mut self, broker: i32, at: Instant, text: &str) {
        let lines = &mut self.by_broker.or_default(broker).lines;
        let ms = at.0 / 1_000;
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(format!("[{}.{:03} s] {text}", ms / 1_000, ms % 1_000).into());
    }

    /// Writes the simulated brokers' start-ups, trace events and fatal errors to their server logs.
    /// Call it after every simulation event.
    pub fn hear(&mut self, world: &mut Machines, traces: &[(Instant, i32, TraceEvent)]) {
        let now = world.now().monotonic;
        for (id, host) in world.hosts().filter(|(_, host)| host.node().is_some()) {
            let log = self.by_broker.or_default(id);
            if std::mem::replace(&mut log.incarnation, host.incarnation()) != host.incarnation() {
                for line in &start_lines(&host.config) {
                    self.write(id, now, line);
                }
            }
        }

        for (at, broker, event) in traces {
            if let Some(line) = line(event) {
                self.write(*broker, *at, &line);
            }
        }

        for (broker, reason) in world.take_halts() {
            self.write(
                broker,
                now,
                &format!("ERROR Exiting Kafka due to a fatal error: {reason}"),
            );
        }
    }
}

/// Returns the lines that a broker logs at start-up.
fn start_lines(config: &BrokerConfig) -> [String; 2] {
    let listeners = config.advertised_listeners.iter();
    let listeners: Vec<_> = listeners
        .map(|listener| format!("{}://{}:{}", listener.name, listener.host, listener.port))
        .collect();
    [
        format!(
            "INFO Kafka Server started: node {}, {}",
            config.node_id,
            nodes::file(config)
        ),
        format!("INFO advertised.listeners = {}", listeners.join(",")),
    ]
}

/// Formats a trace event as a line of the broker's server log; `None` for routine events, and for
/// those of internal topics.
fn line(event: &TraceEvent) -> Option<String> {
    let (partition, text) = match event {
        TraceEvent::PartitionServed {
            partition,
            leader_epoch,
            log_end_offset,
            ..
        } => (
            partition,
            format!("At leader epoch {leader_epoch} with log end offset {log_end_offset}"),
        ),
        TraceEvent::PartitionRemoved { partition } => (partition, "Deleted the replica".to_owned()),
        TraceEvent::SegmentRolled {
            partition,
            base_offset,
        } => (
            partition,
            format!("Rolled new log segment at offset {base_offset}"),
        ),
        TraceEvent::LogStartOffsetAdvanced {
            partition,
            log_start_offset,
        } => (
            partition,
            format!("Incremented log start offset to {log_start_offset}"),
        ),
        TraceEvent::LogCleaned {
            partition,
            records_before,
            records_after,
            ..
        } => (
            partition,
            format!("Compaction kept {records_after} of {records_before} records"),
        ),
        TraceEvent::LogRecovered {
            partition,
            log_end_offset,
            reason,
            ..
        } => (
            partition,
            format!("Recovered up to offset {log_end_offset}: {reason}"),
        ),
        TraceEvent::GroupChanged {
            group,
            state,
            generation_id,
            members,
        } => {
            return Some(format!(
                "INFO [Group {group}] {state}, generation {generation_id}, members: {members}"
            ));
        }
        TraceEvent::TopicNotCreated {
            topic,
            error,
            reason,
        } => {
            return Some(format!(
                "WARN Auto topic creation failed for {topic} with error '{error}': {reason}"
            ));
        }
        TraceEvent::NodeRefused { reason } => return Some(format!("WARN {reason}")),
        TraceEvent::StorageFailed { path, reason } => {
            return Some(format!("ERROR {path}: {reason}"));
        }
        _ => return None,
    };
    (!is_internal(&partition.topic)).then(|| format!("INFO [Partition {partition}] {text}"))
}

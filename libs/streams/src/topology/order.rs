//! [`Order`]: the tasks that watermarks apply to, and the tasks that those wait for.
//!
//! The DSL marks each node whose results depend on the order of records with a [`Timing`]. A source
//! inherits the timings of all nodes that its records reach, also across repartition topics. A
//! subtopology merges its sources by time if one of them has such a need and its records can arrive
//! out of order: it reads a repartition topic, or several of its sources feed windows.
//!
//! A merging task waits for the subtopologies upstream of it. A subtopology in a cycle never
//! merges, since it would wait for itself. The sinks that feed a merge tag each record with the
//! task that wrote it, and their sources commit their stream times, which become the watermarks.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;

use super::{NodeId, Plan};

/// How the results of a node depend on the order of its records.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timing {
    /// The grace period of the node's windows, or `None` if it has no windows.
    pub grace_ms: Option<i64>,
    /// Whether the node looks records up in a table, which must be as of each record's timestamp.
    pub looks_up: bool,
    /// Whether the node emits when a window closes. It is then punctuated when only the watermark
    /// has moved.
    pub emits_on_close: bool,
    /// Whether the node passes records on to readers that may have windows.
    pub keeps_order: bool,
}

/// The parts of a topology that take part in merging by time. Empty without `ottla.watermarks`.
#[derive(Default)]
pub(crate) struct Order {
    /// The sources that are merged by time, each with the needs of the nodes downstream.
    pub sources: BTreeMap<NodeId, Timing>,
    /// The writer of each repartition topic.
    pub writers: BTreeMap<Str, Writer>,
    /// For each node, whether it is a sink whose topic is merged, or a source that feeds such a
    /// sink.
    pub is_feeding: Vec<bool>,
    /// The subtopologies upstream of merged sources, each after those upstream of itself.
    pub upstream: Vec<u32>,
}

/// The subtopology that writes a repartition topic.
pub(crate) struct Writer {
    pub subtopology: u32,
    /// The sources whose records reach the topic.
    pub sources: Vec<NodeId>,
}

impl Timing {
    /// Tells whether the records are events whose order matters. False for the source of a table
    /// that is only looked up.
    pub fn is_of_events(self) -> bool {
        self.looks_up || self.keeps_order || self.grace_ms.is_some()
    }
}

impl Order {
    pub fn of(plan: &Plan) -> Self {
        let mut order = Self { is_feeding: vec![false; plan.topology.nodes.len()], ..Self::default() };
        if !plan.settings.has_watermarks {
            return order;
        }
        let topics = plan.repartition_topics.keys();
        order.writers = topics.filter_map(|it| Some((it.clone(), Writer::of(plan, it)?))).collect();
        let upstream = |id| {
            reachable(id, |id| {
                let topics = plan.subtopologies[&id].sources.keys();
                topics.filter_map(|topic| Some(order.writers.get(topic)?.subtopology)).collect()
            })
        };
        let mut awaited = BTreeSet::new();
        for (&id, it) in &plan.subtopologies {
            let needs: Vec<_> = it.sources.values().map(|&node| (node, needs(plan, node))).collect();
            let has_many_inputs =
                !upstream(id).is_empty() || needs.iter().filter(|it| it.1.grace_ms.is_some()).count() > 1;
            // A task in a cycle, as a join by a foreign key has one, would wait for itself.
            if has_many_inputs && needs.iter().any(|it| it.1.is_of_events()) && !upstream(id).contains(&id) {
                order.sources.extend(needs);
                awaited.extend(upstream(id));
                for (topic, writer) in order.writers.iter().filter(|its| it.sources.contains_key(its.0)) {
                    let sinks = (0..plan.sink_topics.len()).filter(|node| plan.sink_topics[*node] == *topic);
                    sinks.chain(writer.sources.clone()).for_each(|node| order.is_feeding[node] = true);
                }
            }
        }
        order.upstream.extend(awaited);
        order.upstream.sort_by_cached_key(|&id| upstream(id).iter().filter(|it| **it != id).count());
        order
    }
}

impl Writer {
    fn of(plan: &Plan, topic: &Str) -> Option<Self> {
        let sink = plan.sink_topics.iter().position(|its| its == topic)?;
        let (&subtopology, it) = plan.subtopologies.iter().find(|(_, it)| it.nodes.contains(&sink))?;
        let before = reachable(sink, |node| plan.topology.nodes[node].parents.clone());
        Some(Self {
            subtopology,
            sources: it.sources.values().copied().filter(|it| before.contains(it)).collect(),
        })
    }
}

/// Returns the combined timing of all nodes that a source's records reach, also across
/// repartitions.
fn needs(plan: &Plan, source: NodeId) -> Timing {
    let nodes = reachable(source, |node| {
        let readers = plan.subtopologies.values().filter_map(|it| it.sources.get(&plan.sink_topics[node]));
        plan.topology.nodes[node].children.iter().chain(readers).copied().collect()
    });
    let all = || nodes.iter().map(|node| plan.topology.nodes[*node].timing);
    Timing {
        grace_ms: all().filter_map(|it| it.grace_ms).min(),
        looks_up: all().any(|it| it.looks_up),
        emits_on_close: all().any(|it| it.emits_on_close),
        keeps_order: all().any(|it| it.keeps_order),
    }
}

/// Returns everything reachable from `start`, which is included only if a cycle leads back to it.
fn reachable<T: Copy + Ord>(start: T, next: impl Fn(T) -> Vec<T>) -> BTreeSet<T> {
    let (mut found, mut open) = (BTreeSet::new(), vec![start]);
    while let Some(it) = open.pop() {
        open.extend(next(it).into_iter().filter(|it| found.insert(*it)));
    }
    found
}

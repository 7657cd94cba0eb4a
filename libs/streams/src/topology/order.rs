//! [`TimeOrdering`]: the tasks that watermarks apply to, and the tasks that those wait for.
//!
//! The DSL marks each node whose results depend on the order of records with a [`Timing`]. A source
//! inherits the timings of all nodes that its records reach, also across repartition topics. A
//! subtopology merges its sources by time if it has windows, or if one of them has such a need and
//! its records can arrive out of order: it reads a repartition topic, several of its sources feed
//! windows, or it looks rows up in a table that may not be complete yet.
//!
//! A merging task waits for the subtopologies upstream of it. A subtopology in a cycle never
//! merges, since it would wait for itself. The sinks that feed a merge tag each record with the
//! task that wrote it, and their sources commit their stream times, which become the watermarks.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;

use super::{NodeId, Plan, StoreId, Subtopology};
use crate::Lookahead;
use crate::config::Settings;

/// The properties that make a topology node's results depend on record order, such as its windows'
/// grace period and whether it looks records up in a table.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timing {
    /// The grace period of the node's windows, or `None` if it has no windows.
    pub grace_ms: Option<i64>,
    /// Whether the node looks records up in a table, which must be as of each record's timestamp.
    pub looks_up: bool,
    /// Whether the node keeps a table that another application writes. Its changes are in no order
    /// across keys, and a cache may have dropped a row's first versions.
    pub is_derived_table: bool,
    /// Whether each record replaces its key's row, so that only the last one counts.
    pub replaces_rows: bool,
    /// Whether the node emits when a window closes. It is then punctuated when only the watermark
    /// has moved.
    pub emits_on_close: bool,
    /// Whether the node passes records on to readers that may have windows.
    pub keeps_order: bool,
    /// The most by which a record that it emits when a window closes trails the node's time.
    pub delay_ms: i64,
    /// The node under which its stream time is kept, unless that is the node itself.
    pub clock: Option<NodeId>,
}

/// A processor node that holds records back until their windows close. Its output may be `delay_ms`
/// behind the stream time of the node in the field `clock`.
#[derive(Clone, Copy)]
pub(crate) struct DelayingNode {
    pub clock: NodeId,
    pub delay_ms: i64,
}

/// The plan for processing a topology's records in event-time order: which sources are merged by
/// timestamp, and which nodes feed or delay them. Empty without `ottla.watermarks`.
#[derive(Default)]
pub(crate) struct TimeOrdering {
    /// The sources that are merged by time, each with the needs of the nodes downstream.
    pub sources: BTreeMap<NodeId, Timing>,
    /// The writer of each repartition topic.
    pub writers: BTreeMap<Str, Writer>,
    /// For each node, whether it is a sink whose topic is merged, or a source that feeds such a
    /// sink.
    pub is_feeding: Vec<bool>,
    /// For each node, whether it is a source whose time other tasks read from its commits.
    pub publishes_time: Vec<bool>,
    /// All subtopologies, each after those upstream of itself.
    pub sequence: Vec<u32>,
    /// The subtopologies upstream of merged sources.
    pub upstream: BTreeSet<u32>,
    /// The subtopologies whose idle tasks close their windows by the time of the others, each with
    /// its sources of events. Tasks that read only repartition topics see the same times anyway.
    pub sharing: BTreeMap<u32, Vec<NodeId>>,
    /// The holders upstream of each node that keeps a stream time or looks rows up.
    pub holders: BTreeMap<NodeId, Vec<DelayingNode>>,
}

/// The subtopology that writes a repartition topic.
pub(crate) struct Writer {
    pub subtopology: u32,
    /// The sources whose records reach the topic.
    pub sources: Vec<NodeId>,
}

impl Timing {
    /// Tells whether a source's records must be processed in timestamp order. This is true if they
    /// are joined with tables, are windowed, or are set to keep their order. It is false for a
    /// table that is only looked up by joins.
    pub fn is_of_events(self) -> bool {
        self.looks_up || self.keeps_order || self.grace_ms.is_some()
    }

    /// Tells whether an input with this timing is a table that is read ahead of streams. Such a
    /// table is read to its end before each stream record is processed.
    pub fn is_read_ahead(self, settings: &Settings) -> bool {
        !self.is_of_events() && (self.is_derived_table || settings.joins_current_rows)
    }

    /// Builds the detector of input records whose timestamps lie too far in the future, as when a
    /// producer's clock is fast. Its behaviour depends on the grace period and on how the input's
    /// records are used.
    pub fn lookahead(self) -> Lookahead {
        // The readers of an ordered output may have any grace.
        let grace_ms = self.grace_ms.filter(|_| !self.keeps_order).unwrap_or(0);
        Lookahead::new(grace_ms, self.looks_up || !self.is_of_events())
    }

    /// Describes `node` as a processor that holds records back by this timing's delay. The delay is
    /// measured in the stream time of the node `self.clock`, or of `node` itself if that is unset.
    pub fn holder(self, node: NodeId) -> DelayingNode {
        DelayingNode { clock: self.clock.unwrap_or(node), delay_ms: self.delay_ms }
    }
}

impl TimeOrdering {
    /// Works out which source nodes must have their records merged in timestamp order, and which
    /// upstream subtopologies they wait for. The result is empty if watermarks are disabled.
    pub fn of(plan: &Plan) -> Self {
        let none = vec![false; plan.topology.nodes.len()];
        let mut order = Self { is_feeding: none.clone(), publishes_time: none, ..Self::default() };
        if !plan.settings.has_watermarks {
            return order;
        }
        let topics = plan.repartition_topics.keys();
        order.writers =
            topics.filter_map(|topic| Some((topic.clone(), Writer::for_topic(plan, topic)?))).collect();
        let upstream = |id| {
            reachable(id, |id| {
                let topics = plan.subtopologies[&id].sources.keys();
                topics.filter_map(|topic| Some(order.writers.get(topic)?.subtopology)).collect()
            })
        };
        for (&id, it) in &plan.subtopologies {
            let needs: Vec<_> =
                it.sources.values().map(|&node| (node, downstream_timing(plan, node))).collect();
            let has_many_inputs =
                !upstream(id).is_empty() || needs.iter().filter(|need| need.1.grace_ms.is_some()).count() > 1;
            let events: Vec<_> =
                needs.iter().filter(|need| need.1.is_of_events()).map(|need| need.0).collect();
            // A task in a cycle, as a join by a foreign key has one, would wait for itself.
            if !(has_many_inputs || needs_own_watermarks(plan, it))
                || events.is_empty()
                || upstream(id).contains(&id)
            {
                continue;
            }
            order.sources.extend(needs);
            order.upstream.extend(upstream(id));
            events.iter().for_each(|node| order.publishes_time[*node] = true);
            for (topic, writer) in order.writers.iter().filter(|entry| it.sources.contains_key(entry.0)) {
                let sinks = (0..plan.sink_topics.len()).filter(|node| plan.sink_topics[*node] == *topic);
                sinks.chain(writer.sources.clone()).for_each(|node| order.is_feeding[node] = true);
                writer.sources.iter().for_each(|node| order.publishes_time[*node] = true);
            }
            let is_in_place = |(topic, node)| !order.writers.contains_key(topic) && events.contains(node);
            if plan.holders(it).next().is_some() && it.sources.iter().any(is_in_place) {
                order.sharing.insert(id, events);
            }
        }
        order.sequence.extend(plan.subtopologies.keys());
        order.sequence.sort_by_cached_key(|&id| upstream(id).iter().filter(|other| **other != id).count());
        order.holders = delaying_nodes(plan);
        order
    }
}

/// Tells whether a subtopology needs event time watermarks even if it reads no repartition topic.
/// That is so if it has a windowed operation, a derived table, or a stream-table join that must
/// wait for the table to catch up.
fn needs_own_watermarks(plan: &Plan, subtopology: &Subtopology) -> bool {
    let mut written = plan.topology.upstream.iter().flat_map(|stage| &stage.outputs);
    let waits_for_rows =
        plan.settings.joins_current_rows || written.any(|topic| subtopology.sources.contains_key(topic));
    let mut timings = subtopology.nodes.iter().map(|node| plan.topology.nodes[*node].timing);
    timings.any(|timing| {
        timing.grace_ms.is_some() || timing.is_derived_table || timing.looks_up && waits_for_rows
    })
}

impl Writer {
    /// Finds the subtopology and source nodes that feed `topic`, or returns `None` if no sink
    /// writes it.
    fn for_topic(plan: &Plan, topic: &Str) -> Option<Self> {
        let sink = plan.sink_topics.iter().position(|name| name == topic)?;
        let (&subtopology, it) =
            plan.subtopologies.iter().find(|(_, subtopology)| subtopology.nodes.contains(&sink))?;
        let before = reachable(sink, |node| plan.topology.nodes[node].parents.clone());
        Some(Self {
            subtopology,
            sources: it.sources.values().copied().filter(|source| before.contains(source)).collect(),
        })
    }
}

impl Plan {
    /// Returns the node of the table in store `id`, if events are joined with its rows as of their
    /// times.
    pub fn joined_table(&self, id: StoreId) -> Option<NodeId> {
        let store = &self.topology.stores[id];
        let (node, _) = store.table?;
        let is_by_time = self.settings.has_watermarks && !self.settings.joins_current_rows;
        (is_by_time && store.history_reader.is_some()).then_some(node)
    }

    /// Lists the store and the node of each table that `source` fills, and that events are joined
    /// with as of their times.
    pub fn joined_tables(&self, source: NodeId) -> Vec<(StoreId, NodeId)> {
        let tables = (0..self.topology.stores.len()).filter_map(|id| Some((id, self.joined_table(id)?)));
        tables.filter(|(_, node)| downstream_nodes(self, source).contains(node)).collect()
    }
}

/// Returns the nodes that the records of `source` reach, also across repartition topics.
fn downstream_nodes(plan: &Plan, source: NodeId) -> BTreeSet<NodeId> {
    reachable(source, |node| {
        let readers = plan
            .subtopologies
            .values()
            .filter_map(|subtopology| subtopology.sources.get(&plan.sink_topics[node]));
        plan.topology.nodes[node].children.iter().chain(readers).copied().collect()
    })
}

/// Combines the ordering needs of all nodes downstream of `source`, such as their shortest grace
/// period. It also follows repartition topics.
fn downstream_timing(plan: &Plan, source: NodeId) -> Timing {
    let nodes = downstream_nodes(plan, source);
    let all = || nodes.iter().map(|node| plan.topology.nodes[*node].timing);
    Timing {
        grace_ms: all().filter_map(|timing| timing.grace_ms).min(),
        looks_up: all().any(|timing| timing.looks_up),
        is_derived_table: all().any(|timing| timing.is_derived_table),
        emits_on_close: all().any(|timing| timing.emits_on_close),
        keeps_order: all().any(|timing| timing.keeps_order),
        ..Timing::default()
    }
}

/// Maps each node that uses windows or table lookups to the upstream nodes that hold records back
/// until a window closes. The search crosses repartition topics. For a `suppress` node, every
/// windowed node upstream is listed, so that the `suppress` node's stream time stays behind theirs.
fn delaying_nodes(plan: &Plan) -> BTreeMap<NodeId, Vec<DelayingNode>> {
    let (nodes, mut all) = (&plan.topology.nodes, BTreeMap::<_, Vec<_>>::new());
    let parents = |node: NodeId| {
        let sources = plan
            .subtopologies
            .values()
            .flat_map(|subtopology| &subtopology.sources)
            .filter(|(_, source)| **source == node);
        let internal = sources.filter(|(topic, _)| plan.repartition_topics.contains_key(*topic));
        let sinks = internal.filter_map(|(topic, _)| plan.sink_topics.iter().position(|name| name == topic));
        nodes[node].parents.iter().copied().chain(sinks).collect()
    };
    for (id, timing) in nodes.iter().map(|node| node.timing).enumerate() {
        if timing.grace_ms.is_some() || timing.emits_on_close || timing.looks_up {
            let suppresses = timing.emits_on_close && timing.grace_ms.is_none();
            let is_holder = |timing: Timing| timing.emits_on_close || suppresses && timing.grace_ms.is_some();
            let upstream = reachable(id, parents).into_iter().filter(|node| is_holder(nodes[*node].timing));
            let clock = timing.holder(id).clock;
            let holders =
                upstream.map(|node| nodes[node].timing.holder(node)).filter(|holder| holder.clock != clock);
            all.entry(clock).or_default().extend(holders);
        }
    }
    all
}

/// Returns everything reachable from `start`, which is included only if a cycle leads back to it.
fn reachable<T: Copy + Ord>(start: T, next: impl Fn(T) -> Vec<T>) -> BTreeSet<T> {
    let (mut found, mut open) = (BTreeSet::new(), vec![start]);
    while let Some(it) = open.pop() {
        open.extend(next(it).into_iter().filter(|neighbour| found.insert(*neighbour)));
    }
    found
}

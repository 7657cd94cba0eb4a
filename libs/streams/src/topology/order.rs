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

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;

use super::{NodeId, NodeKind, Plan, StoreId, Subtopology};
use crate::config::Settings;
use crate::{Lookahead, StoreBuilder};

/// The properties that make a topology node's results depend on record order, such as its windows'
/// grace period and whether it looks records up in a table.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timing {
    /// The grace period of the node's windows, or `None` if it has no windows.
    pub grace_ms: Option<i64>,
    /// The wall-clock time before which none of its windows closes or expires.
    pub open_until_ms: i64,
    /// Whether the node looks records up in a table, which must be as of each record's timestamp.
    pub looks_up: bool,
    /// Whether the node keeps a table that another application writes. Its changes are in no order
    /// across keys, and a cache may have dropped a row's first versions.
    pub is_derived_table: bool,
    /// If the node keeps a table, its backlog. Older events meet those rows, so it is read ahead.
    pub backlog: Option<TableBacklog>,
    /// Whether each record replaces its key's row, so that only the last one counts.
    pub replaces_rows: bool,
    /// Whether the node emits when a window closes. It is then punctuated when only the watermark
    /// has moved.
    pub emits_on_close: bool,
    /// Whether its windows close without a grace period although their records may be in any order.
    /// Its time then advances only to times that have settled.
    pub expects_disorder: bool,
    /// Whether the node passes records on to readers that may have windows.
    pub keeps_order: bool,
    /// Whether it keeps that order only in a backlog, and otherwise passes each record on at once.
    pub orders_only_backlog: bool,
    /// The most by which a record that it emits when a window closes trails the node's time.
    pub delay_ms: i64,
    /// The node under which its stream time is kept, unless that is the node itself.
    pub clock: Option<NodeId>,
}

/// The changes that a joined table has had before its join was created.
#[derive(Clone, Copy, Debug)]
pub struct TableBacklog {
    /// The time of the last change that belongs to it.
    pub end_ms: i64,
    /// Whether it has every change of each row, so that an event can meet the row of its own time.
    pub has_versions: bool,
}

/// A processor node that holds records back until their windows close. It records the node whose
/// stream time closes those windows, and how far the output may lag behind that time.
#[derive(Clone, Copy)]
pub(crate) struct DelayingNode {
    pub clock: NodeId,
    pub delay_ms: i64,
}

/// The plan for processing a topology's records in event-time order. It lists the source nodes
/// whose input is merged by timestamp, and the upstream nodes that they depend on. Empty unless the
/// setting `ottla.watermarks` is on.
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
    /// The delaying nodes upstream of each node that keeps a stream time or looks rows up.
    pub holders: BTreeMap<NodeId, Vec<DelayingNode>>,
}

/// The store of a table whose rows are only looked up, by a join or by interactive queries.
#[derive(Clone)]
pub(crate) struct LookupStore {
    pub id: StoreId,
    pub is_joined: bool,
    /// The repartition topic that the rows pass first, with its partition count.
    pub repartition: Option<(Str, i32)>,
}

/// The subtopology that writes a repartition topic.
pub(crate) struct Writer {
    pub subtopology: u32,
    /// The sources whose records reach the topic.
    pub sources: Vec<NodeId>,
}

impl Timing {
    /// Tells whether an input's records must be processed in timestamp order. They must if they
    /// look up rows in a joined table, are windowed, or are set to keep their order. A table that
    /// is only the target of lookups needs no ordering.
    pub(crate) fn is_of_events(self) -> bool {
        self.looks_up || self.keeps_order || self.grace_ms.is_some()
    }

    /// Tells whether this input is a table that must be read to its current end before each stream
    /// record is processed, instead of being interleaved by timestamp.
    pub(crate) fn is_read_ahead(self, settings: &Settings) -> bool {
        !self.is_of_events() && (self.is_derived_table || settings.joins_current_rows)
    }

    /// Tells whether a change of this table at `time` belongs to the backlog that is read ahead.
    pub(crate) fn is_of_backlog(self, time: i64) -> bool {
        self.backlog.is_some_and(|backlog| time <= backlog.end_ms)
    }

    /// Builds a detector of timestamps that jump too far ahead, as when a producer's clock is fast.
    /// The detector judges an input record by looking ahead at the records that follow it.
    pub(crate) fn lookahead(self) -> Lookahead {
        // The readers of an ordered output may have any grace.
        let grace_ms = if self.keeps_order {
            0
        } else {
            self.grace_ms.unwrap_or(0)
        };
        Lookahead::new(grace_ms, self.looks_up || !self.is_of_events())
    }

    /// Describes how the processor `node` delays records: for how long, and by which node's stream
    /// time. Both come from this `Timing`; by default, the stream time is that of `node` itself.
    pub(crate) fn holder(self, node: NodeId) -> DelayingNode {
        DelayingNode {
            clock: self.clock.unwrap_or(node),
            delay_ms: self.delay_ms,
        }
    }
}

impl TimeOrdering {
    /// Works out which of the topology's sources must be processed in timestamp order, and which
    /// upstream subtopologies' progress they must wait for. The result is empty if event-time
    /// watermarks are disabled.
    pub(crate) fn of(plan: &Plan) -> Self {
        let none = vec![false; plan.topology.nodes.len()];
        let mut order = Self {
            is_feeding: none.clone(),
            publishes_time: none,
            ..Self::default()
        };
        if !plan.settings.has_watermarks {
            return order;
        }

        let topics = plan.repartition_topics.keys();
        order.writers = topics
            .filter_map(|topic| Some((topic.clone(), Writer::for_topic(plan, topic)?)))
            .into_map();
        let upstream = |id| {
            reachable(id, |id| {
                let topics = plan.subtopologies[&id].sources.keys();
                topics
                    .filter_map(|topic| Some(order.writers.get(topic)?.subtopology))
                    .collect()
            })
        };

        for (&id, subtopology) in &plan.subtopologies {
            let needs: Vec<_> = subtopology
                .sources
                .values()
                .map(|&node| (node, downstream_timing(plan, node)))
                .collect();
            let has_many_inputs = !upstream(id).is_empty()
                || needs
                    .iter()
                    .filter(|need| need.1.grace_ms.is_some())
                    .count()
                    > 1;
            let events: Vec<_> = needs
                .iter()
                .filter(|need| need.1.is_of_events())
                .map(|need| need.0)
                .collect();

            // A task in a cycle, as a join by a foreign key has one, would wait for itself.
            if !(has_many_inputs || needs_own_watermarks(plan, subtopology))
                || events.is_empty()
                || upstream(id).contains(&id)
            {
                continue;
            }

            order.sources.extend(needs);
            order.upstream.extend(upstream(id));
            events
                .iter()
                .for_each(|node| order.publishes_time[*node] = true);

            for (topic, writer) in order
                .writers
                .iter()
                .filter(|entry| subtopology.sources.contains_key(entry.0))
            {
                let sinks =
                    (0..plan.sink_topics.len()).filter(|node| plan.sink_topics[*node] == *topic);
                sinks
                    .chain(writer.sources.clone())
                    .for_each(|node| order.is_feeding[node] = true);
                writer
                    .sources
                    .iter()
                    .for_each(|node| order.publishes_time[*node] = true);
            }

            let is_in_place =
                |(topic, node)| !order.writers.contains_key(topic) && events.contains(node);
            if plan.holders(subtopology).next().is_some()
                && subtopology.sources.iter().any(is_in_place)
            {
                order.sharing.insert(id, events);
            }
        }

        order.sequence.extend(plan.subtopologies.keys());
        order
            .sequence
            .sort_by_cached_key(|&id| upstream(id).iter().filter(|other| **other != id).count());
        order.holders = delaying_nodes(plan);
        order
    }
}

/// Tells whether a subtopology's own operations need event time watermarks, whether or not it reads
/// a repartition topic. They are needed for windows, for tables that another application writes,
/// and for stream-table joins that wait for the table to catch up.
fn needs_own_watermarks(plan: &Plan, subtopology: &Subtopology) -> bool {
    let mut written = plan
        .topology
        .upstream
        .iter()
        .flat_map(|stage| &stage.outputs);
    let waits_for_rows = plan.settings.joins_current_rows
        || written.any(|topic| subtopology.sources.contains_key(topic));
    let mut timings = subtopology
        .nodes
        .iter()
        .map(|node| plan.topology.nodes[*node].timing);
    timings.any(|timing| {
        timing.grace_ms.is_some()
            || timing.is_derived_table
            || timing.backlog.is_some()
            || timing.looks_up && waits_for_rows
    })
}

impl Writer {
    /// Finds the part of the topology that writes `topic`: the subtopology, and the source nodes
    /// upstream of the topic's sink. Returns `None` if no sink writes the topic.
    fn for_topic(plan: &Plan, topic: &Str) -> Option<Self> {
        let sink = plan.sink_topics.iter().position(|name| name == topic)?;
        let (&subtopology, writer) = plan
            .subtopologies
            .iter()
            .find(|(_, subtopology)| subtopology.nodes.contains(&sink))?;
        let before = reachable(sink, |node| plan.topology.nodes[node].parents.clone());
        Some(Self {
            subtopology,
            sources: writer
                .sources
                .values()
                .copied()
                .filter(|source| before.contains(source))
                .collect(),
        })
    }
}

impl Plan {
    /// Returns the store that the table `source` fills, if that is all which its records change.
    /// The table can then be loaded again, since no result has to be taken back.
    pub(crate) fn lookup_store(&self, source: NodeId) -> Option<LookupStore> {
        self.topology.nodes[source]
            .source()
            .filter(|source| source.is_table)?;
        let mut stores = Vec::new();
        let mut topics = Vec::new();
        for id in downstream_nodes(self, source) {
            let node = &self.topology.nodes[id];
            // A store just behind the source may list the table's keys, and holds no result.
            let has_rows = |store: &&StoreId| {
                self.topology.stores[**store].table.is_some() || !node.parents.contains(&source)
            };
            stores.extend(node.stores.iter().filter(has_rows));
            if matches!(node.kind, NodeKind::Sink(..)) {
                topics.push(self.sink_topics[id].clone());
            }
        }

        let [id] = stores[..] else { return None };
        let store: &StoreBuilder = &self.topology.stores[id];
        let (node, _) = store.table?;
        let is_joined = store.history_reader.is_some();
        let repartition = match &topics[..] {
            [] => None,
            // The markers of a load are kept in the store, which only a join may read then.
            [topic] if is_joined => Some((topic.clone(), (*self.repartition_topics.get(topic)?)?)),
            _ => return None,
        };
        let table = &self.topology.nodes[node];
        let is_last = table.children.is_empty() || self.topology.only_fills_stores;
        (table.timing.replaces_rows && is_last).then_some(LookupStore {
            id,
            is_joined,
            repartition,
        })
    }
}

/// Returns the nodes that the records of `source` reach, also across repartition topics.
fn downstream_nodes(plan: &Plan, source: NodeId) -> BTreeSet<NodeId> {
    reachable(source, |node| {
        let readers = plan
            .subtopologies
            .values()
            .filter_map(|subtopology| subtopology.sources.get(&plan.sink_topics[node]));
        plan.topology.nodes[node]
            .children
            .iter()
            .chain(readers)
            .copied()
            .collect()
    })
}

/// Works out how strictly the records of `source` must be ordered by time. It combines the needs of
/// all downstream nodes, even beyond repartition topics, taking for example their shortest grace
/// period.
fn downstream_timing(plan: &Plan, source: NodeId) -> Timing {
    let nodes = downstream_nodes(plan, source);
    let all = || nodes.iter().map(|node| plan.topology.nodes[*node].timing);
    Timing {
        grace_ms: all().filter_map(|timing| timing.grace_ms).min(),
        looks_up: all().any(|timing| timing.looks_up),
        is_derived_table: all().any(|timing| timing.is_derived_table),
        backlog: all().find_map(|timing| timing.backlog),
        expects_disorder: all().any(|timing| timing.expects_disorder),
        emits_on_close: all().any(|timing| timing.emits_on_close),
        keeps_order: all().any(|timing| timing.keeps_order),
        orders_only_backlog: all().any(|timing| timing.orders_only_backlog),
        ..Timing::default()
    }
}

/// Finds the upstream nodes that each windowed or table-lookup node must wait for before its stream
/// time advances. They are the nodes that hold records back until a window closes, even across
/// repartition topics. A `suppress` node waits for every windowed node upstream.
fn delaying_nodes(plan: &Plan) -> BTreeMap<NodeId, Vec<DelayingNode>> {
    let nodes = &plan.topology.nodes;
    let mut all = BTreeMap::<_, Vec<_>>::new();
    let parents = |node: NodeId| {
        let sources = plan
            .subtopologies
            .values()
            .flat_map(|subtopology| &subtopology.sources)
            .filter(|(_, source)| **source == node);
        let internal = sources.filter(|(topic, _)| plan.repartition_topics.contains_key(*topic));
        let sinks = internal
            .filter_map(|(topic, _)| plan.sink_topics.iter().position(|name| name == topic));
        nodes[node].parents.iter().copied().chain(sinks).collect()
    };

    for (id, timing) in nodes.iter().map(|node| node.timing).enumerate() {
        if timing.grace_ms.is_some() || timing.emits_on_close || timing.looks_up {
            let suppresses = timing.emits_on_close && timing.grace_ms.is_none();
            let is_holder =
                |timing: Timing| timing.emits_on_close || suppresses && timing.grace_ms.is_some();
            let upstream = reachable(id, parents)
                .into_iter()
                .filter(|node| is_holder(nodes[*node].timing));
            let clock = timing.holder(id).clock;
            let holders = upstream
                .map(|node| nodes[node].timing.holder(node))
                .filter(|holder| holder.clock != clock);
            all.entry(clock).or_default().extend(holders);
        }
    }
    all
}

/// Returns everything reachable from `start`, which is included only if a cycle leads back to it.
fn reachable<T: Copy + Ord>(start: T, next: impl Fn(T) -> Vec<T>) -> BTreeSet<T> {
    let mut found = BTreeSet::new();
    let mut open = vec![start];
    while let Some(item) = open.pop() {
        open.extend(
            next(item)
                .into_iter()
                .filter(|neighbour| found.insert(*neighbour)),
        );
    }
    found
}

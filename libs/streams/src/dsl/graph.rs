//! The topology under construction, and a stream's or table's place in it.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::Materialized;
use crate::config::{LEGAL_NAME, is_legal_name};
use crate::topology::{NodeId, NodeKind, StoreId, Timing};
use crate::{Consumed, Produced, Record, Serde, StoreBuilder, Topology};

/// The topology that the DSL is building. It also tracks generated names, repartition topics and
/// which nodes forward old values.
#[derive(Default)]
struct Graph {
    topology: Topology,
    next_number: u32,
    old_values: BTreeMap<NodeId, OldValueSource>,
    /// The sink that writes each internal source's topic.
    writers: BTreeMap<NodeId, NodeId>,
    /// The source that reads a node's records back from a topic.
    repartitions: BTreeMap<(NodeId, String), NodeId>,
    /// The prefix of the topic through which a node's records went to their latest join.
    join_prefixes: BTreeMap<NodeId, String>,
}

/// The place where a `KTable` that is not materialised finds a row's previous value, to emit with a
/// change. It is either a state store created on demand or the parent tables.
#[derive(Clone)]
pub(super) enum OldValueSource {
    /// A store that exists only on demand.
    Optional(StoreId),
    Parent,
    /// The parents, even if they need new stores for it.
    Parents,
}

/// The position of a stream or table in the topology under construction: its node, and the settings
/// for the next operation.
#[derive(Clone, Default)]
pub(super) struct GraphPosition {
    pub graph: SharedGraph,
    pub node: NodeId,
    /// The sources whose partitions its records come from.
    pub sources: Vec<NodeId>,
    /// Whether the keys may have changed since the sources.
    pub needs_repartition: bool,
    pub window_size_ms: i64,
    /// The time from the end of a window to its last change.
    pub grace_ms: Option<i64>,
    /// The user's choices for the next operation.
    pub name: Option<String>,
    pub materialized: Option<Materialized>,
}

/// A shared handle to the topology under construction.
#[derive(Clone, Default)]
pub(super) struct SharedGraph(Rc<RefCell<Graph>>);

impl GraphPosition {
    /// Mutably borrows the shared graph of the topology under construction.
    fn graph(&self) -> RefMut<'_, Graph> {
        self.graph.0.borrow_mut()
    }

    /// Mutably borrows the topology that the DSL is building.
    pub(crate) fn topology(&self) -> RefMut<'_, Topology> {
        RefMut::map(self.graph(), |graph| &mut graph.topology)
    }

    /// Returns a copy that gives the next operation this name. An illegal name makes the topology
    /// invalid.
    pub(crate) fn named(&self, name: &str) -> Self {
        if !is_legal_name(name) {
            self.topology()
                .record_error(format!("'{name}': {LEGAL_NAME}."));
        }
        Self {
            name: Some(name.to_owned()),
            ..self.clone()
        }
    }

    /// Returns a copy of this point in the topology being built, at which the next DSL operation
    /// will materialise its result in the state store `store`.
    pub(crate) fn materialized(&self, store: Materialized) -> Self {
        Self {
            materialized: Some(store),
            ..self.clone()
        }
    }

    /// Generates a name that is unique in the topology by appending a counter to `prefix`, as in
    /// `KSTREAM-MAP-0000000003`.
    pub(crate) fn numbered(&self, prefix: &str) -> String {
        let mut graph = self.graph();
        graph.next_number += 1;
        format!("{prefix}-{:010}", graph.next_number - 1)
    }

    /// Returns the name for the next topology node: the user's choice, or else `prefix` with a
    /// counter. The counter advances even for a named node, so that naming one node does not rename
    /// later nodes.
    pub(crate) fn name(&self, prefix: &str) -> String {
        self.part("", prefix)
    }

    /// Returns a name for one of the processor nodes that the next DSL operation adds. That is the
    /// user's name for the operation plus `suffix`, or else `prefix` plus a number.
    pub(crate) fn part(&self, suffix: &str, prefix: &str) -> String {
        self.suffixed(suffix).unwrap_or(self.numbered(prefix))
    }

    /// Returns the user's name for the next DSL operation, with `suffix` appended. Returns `None`
    /// if the user has not named the operation.
    pub(crate) fn suffixed(&self, suffix: &str) -> Option<String> {
        self.name.as_ref().map(|name| format!("{name}{suffix}"))
    }

    /// Returns the state store for the next DSL operation: the one that the user chose by
    /// `materialized`, or else one with a name generated from `prefix`.
    pub(crate) fn store(&self, prefix: &str) -> StoreBuilder {
        let unnamed = || Materialized::from(&*self.numbered(&format!("{prefix}-STATE-STORE")));
        let store = self.materialized.clone().unwrap_or_else(unnamed).store;
        StoreBuilder {
            window_size_ms: self.window_size_ms,
            ..store
        }
    }

    /// Adds a node with these parents to the topology, and returns its id.
    pub(crate) fn add(&self, name: &str, kind: NodeKind, parents: &[NodeId]) -> NodeId {
        self.topology().add(name, kind, parents)
    }

    /// Returns a copy of this position in the topology, moved to `node`. Any name or state store
    /// that the user had chosen for the next operation is cleared.
    pub(crate) fn at(&self, node: NodeId) -> Self {
        Self {
            node,
            name: None,
            materialized: None,
            ..self.clone()
        }
    }

    /// Returns the position from which the DSL builds on the source node `node`. Its records come
    /// straight from a topic, so they need no repartitioning.
    pub(crate) fn at_source(&self, node: NodeId) -> Self {
        Self {
            sources: vec![node],
            needs_repartition: false,
            ..self.at(node)
        }
    }

    /// Adds a child to the current topology node, and returns a position at that child.
    pub(crate) fn then(&self, name: &str, kind: NodeKind) -> Self {
        self.at(self.add(name, kind, &[self.node]))
    }

    /// Adds a stateless operation after the current topology node, and returns the new position.
    /// The name is the user's, or is generated from `prefix`. A preceding `materialized` call is
    /// recorded as a topology error, since this operation has no store.
    pub(crate) fn stateless(&self, prefix: &str, kind: NodeKind) -> Self {
        let name = self.name(prefix);
        self.refuse_store(&name);
        self.then(&name, kind)
    }

    /// Records a topology error if the user called `materialized` to name a state store for
    /// `operation`, which is stateless.
    pub(crate) fn refuse_store(&self, operation: &str) {
        if let Some(Materialized { store, .. }) = &self.materialized {
            self.topology().record_error(format!(
                "{operation} has no store: materialized(\"{}\") stands right before the operation that fills it.",
                store.name
            ));
        }
    }

    /// Gives the current processor node access to `stores`. A table that fills its store only when
    /// some node needs it will now do so.
    pub(crate) fn using(self, stores: &[StoreId]) -> Self {
        for &store in stores {
            let mut graph = self.graph();
            graph.topology.connect(self.node, store);
            if let Some((table, _)) = graph.topology.stores[store].table
                && let Some(OldValueSource::Optional(_)) = graph.old_values.get(&table)
            {
                graph.topology.connect(table, store);
            }
        }
        self
    }

    /// Combines what the topology builder knows about two streams that feed one node, as in a merge
    /// or join. The result has both streams' source nodes and the longer grace period, and needs
    /// repartitioning if either stream does.
    pub(crate) fn beside(&self, other: &Self) -> Self {
        assert!(
            Rc::ptr_eq(&self.graph.0, &other.graph.0),
            "both sides need the same StreamsBuilder"
        );
        let mut both = self.clone();
        both.sources.extend(
            other
                .sources
                .iter()
                .filter(|source| !self.sources.contains(source)),
        );
        both.needs_repartition |= other.needs_repartition;
        both.grace_ms = self.grace_ms.max(other.grace_ms);
        both
    }

    /// Declares that the source topics of this stream and of `other` must be copartitioned, as for
    /// a join. Returns this position in the topology, now with the sources of both.
    pub(crate) fn copartitioned(&self, other: &Self) -> Self {
        let both = self.beside(other);
        self.topology().copartitioned.push(both.sources.clone());
        both
    }

    /// Records how the current topology node depends on event time, such as the grace period of its
    /// windows.
    pub(crate) fn timed(self, timing: Timing) -> Self {
        self.topology().nodes[self.node].timing = timing;
        self
    }

    /// Records where this table node gets a key's previous value from: a store or its parent nodes.
    /// It matters only if a downstream node needs old values with each change.
    pub(crate) fn with_old_values(self, from: OldValueSource) -> Self {
        self.graph().old_values.insert(self.node, from);
        self
    }

    /// Makes this table's change records carry each row's previous value, and returns whether that
    /// succeeded. It fails only if a new state store is needed to remember those values and
    /// `may_store` is false.
    pub(crate) fn send_old_values(&self, may_store: bool) -> bool {
        let from = self.graph().old_values.get(&self.node).cloned();
        let node = self.node;
        let parents = self.topology().nodes[node].parents.clone();
        let ask_parents = |may_store| {
            parents
                .iter()
                .all(|parent| self.at(*parent).send_old_values(may_store))
        };
        let sends = match from {
            None => true,
            Some(OldValueSource::Optional(store)) => {
                if may_store {
                    self.topology().connect(node, store);
                }
                self.topology().nodes[node].stores.contains(&store)
            }
            Some(OldValueSource::Parent) => ask_parents(may_store),
            Some(OldValueSource::Parents) => ask_parents(true),
        };
        self.topology().nodes[node].sends_old_values |= sends;
        sends
    }

    /// Stops this node and all upstream of it from dropping records with null keys, since a left
    /// join has results for them (KIP-962).
    pub(crate) fn keep_null_keys(&self) {
        let graph = &mut *self.graph();
        let mut upstream = vec![self.node];
        while let Some(id) = upstream.pop() {
            let node = &mut graph.topology.nodes[id];
            if !std::mem::replace(&mut node.keeps_null_keys, true) {
                upstream.extend(node.parents.iter().chain(graph.writers.get(&id)));
            }
        }
    }

    /// Sends the records through the topic `{prefix}-repartition`.
    pub(crate) fn repartition<K: Serde, V: Serde>(
        &self,
        prefix: &str,
        partitions: Option<i32>,
    ) -> Self {
        let topic = format!(
            "{}-repartition",
            prefix.strip_suffix("-repartition").unwrap_or(prefix)
        );
        let is_number =
            |text: &str| text.len() == 10 && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_generated =
            prefix.starts_with("KSTREAM") && prefix.rsplit('-').next().is_some_and(is_number);
        let naming = Self {
            name: (!is_generated).then(|| topic.clone()),
            ..self.clone()
        };
        let sink = naming.part("-sink", "KSTREAM-SINK");
        let filter = naming.part("-filter", "KSTREAM-FILTER");
        let source = naming.part("-source", "KSTREAM-SOURCE");
        let drop_null_keys = NodeKind::step(|cx, record: Record<K, V>| {
            let is_wanted =
                !record.key.is_null() || cx.task.plan.topology.nodes[cx.node].keeps_null_keys;
            if is_wanted {
                cx.forward(record)
            } else {
                Ok(())
            }
        });
        self.once(&topic, || {
            self.then(&filter, drop_null_keys)
                .through::<K, V>([&sink, &topic, &source], partitions)
        })
    }

    /// Repartitions this node's output through `topic`, and returns the graph position after that
    /// step. `repartition` adds the nodes on the first call. Later calls for the same node and
    /// topic share those nodes.
    pub(crate) fn once(&self, topic: &str, repartition: impl FnOnce() -> Self) -> Self {
        let key = (self.node, topic.to_owned());
        let known = self.graph().repartitions.get(&key).copied();
        let source = known.unwrap_or_else(|| repartition().node);
        self.graph().repartitions.insert(key, source);
        self.at_source(source)
    }

    /// Repartitions the stream by writing it to an internal topic and reading it back. The array
    /// names the sink node, the topic and the source node. Records are partitioned by their whole
    /// key, including any window.
    pub(crate) fn through<K: Serde, V: Serde>(
        &self,
        [sink, topic, source]: [&str; 3],
        partitions: Option<i32>,
    ) -> Self {
        let mut produced = Produced::<K, V>::from(topic);
        produced.window_bytes = 0;
        self.then(sink, produced.into_sink())
            .read_back::<K, V>(source, topic, partitions)
    }

    /// Completes a repartition by adding the source node `name`, which reads the `topic` that the
    /// sink at this position writes. Returns the new node's position in the topology.
    pub(crate) fn read_back<K: Serde, V: Serde>(
        &self,
        name: &str,
        topic: &str,
        partitions: Option<i32>,
    ) -> Self {
        let mut consumed = Consumed::<K, V>::from(topic);
        consumed.window_size_ms = self.window_size_ms;
        let source = self.add(name, NodeKind::Source(consumed.into_source()), &[]);
        self.topology()
            .repartition_topics
            .push((topic.to_owned(), partitions));
        self.graph().writers.insert(source, self.node);
        self.at_source(source)
    }

    /// Ensures that the stream's records are partitioned by key, by adding a repartition to the
    /// topology if needed. Returns the position at which to attach the next operation.
    pub(crate) fn by_key<K: Serde, V: Serde>(&self, prefix: &str) -> Self {
        if self.needs_repartition {
            self.repartition::<K, V>(prefix, None)
        } else {
            self.at(self.node)
        }
    }

    /// Repartitions the stream by key ahead of a join, if needed. `prefix` begins the repartition
    /// topic's name. With `None`, the topic of this stream's previous join is reused, if there is
    /// one.
    pub(crate) fn for_join<K: Serde, V: Serde>(&self, prefix: Option<String>) -> Self {
        let prefix = prefix.or_else(|| self.graph().join_prefixes.get(&self.node).cloned());
        let prefix = prefix.unwrap_or_else(|| self.topology().nodes[self.node].name.clone());
        self.graph().join_prefixes.insert(self.node, prefix.clone());
        self.by_key::<K, V>(&prefix)
    }
}

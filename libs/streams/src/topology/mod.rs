//! [`Topology`]: sources, processors, sinks and stores, before any of them runs.

mod describe;
mod java_order;
mod order;
mod plan;
mod sink;
mod source;
mod stage;

use std::marker::PhantomData;
use std::sync::Arc;

pub use self::order::TableBacklog;
pub(crate) use self::order::{DelayingNode, LookupStore, Timing};
pub(crate) use self::plan::{Global, Plan, Subtopology};
pub use self::sink::{Encoder, Produced};
pub(crate) use self::source::Source;
pub use self::source::{Consumed, Decoder};
pub use self::stage::Stage;
use crate::config::{LEGAL_NAME, is_legal_name};
use crate::processor::{BoxedProcessor, StatelessProcessor, box_processor};
use crate::state::StoreBuilder;
use crate::{Context, Data, Processor, Record, Result, Serde, Shared};

pub(crate) type NodeId = usize;
pub(crate) type StoreId = usize;
pub(crate) type Supplier = Arc<dyn Fn() -> BoxedProcessor + Send + Sync>;

/// A graph of processors. A mistake in it is reported when an application or a test starts.
#[derive(Clone, Default)]
pub struct Topology {
    /// All nodes, with parents before their children.
    pub(crate) nodes: Vec<NodeSpec>,
    pub(crate) stores: Vec<StoreBuilder>,
    /// The repartition topics: each name without the application id, and its partition count if
    /// fixed.
    pub(crate) repartition_topics: Vec<(String, Option<i32>)>,
    /// Sets of sources whose topics need equally many partitions.
    pub(crate) copartitioned: Vec<Vec<NodeId>>,
    pub(crate) upstream: Vec<Stage>,
    /// The sinks' topics that hold tables.
    pub(crate) table_topics: Vec<String>,
    /// Whether the application only fills stores, so that the changes of its tables reach no one.
    pub(crate) only_fills_stores: bool,
    /// The most passes of a record through a subtopology that reads its own output, if declared.
    rounds: Option<usize>,
    pub(crate) keeps_rows: bool,
    mistakes: Vec<String>,
}

/// A source or processor that forwards records of `K` and `V`.
pub struct Node<K, V>(NodeId, PhantomData<fn() -> (K, V)>);

/// The definition of a source, processor or sink in a topology, with its edges and stores.
#[derive(Clone)]
pub(crate) struct NodeSpec {
    pub name: String,
    pub kind: NodeKind,
    pub parents: Vec<NodeId>,
    pub children: Vec<NodeId>,
    pub stores: Vec<StoreId>,
    /// Whether the changes of this table carry the values that they replace.
    pub sends_old_values: bool,
    /// Whether a left or outer join lies downstream, so that a repartition must keep null keys.
    pub keeps_null_keys: bool,
    pub timing: Timing,
}

/// The role of a node in a topology: a source, a processor, a sink or the updater of a global
/// store.
#[derive(Clone)]
pub(crate) enum NodeKind {
    Source(Source),
    Processor(Supplier),
    /// A sink with its topic, or `None` if the topic is chosen for each record.
    Sink(Supplier, Option<String>),
    /// Fills a global store from its parent's topic.
    Global(StoreId),
}

impl Topology {
    /// Creates a topology without nodes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a source node called `name`, which reads the topics that `from` specifies.
    pub fn add_source<K: Serde, V: Serde>(
        &mut self,
        name: &str,
        from: impl Into<Consumed<K, V>>,
    ) -> Node<K, V> {
        Node(
            self.add(name, NodeKind::Source(from.into().into_source()), &[]),
            PhantomData,
        )
    }

    /// Adds a state store to the topology. Call it before adding the processors that refer to the
    /// store by name.
    pub fn add_store(&mut self, store: StoreBuilder) {
        self.declare_store(store);
    }

    /// Adds a processor that may use the named stores; `supplier` makes one for each task.
    pub fn add_processor<
        K: Data,
        V: Data,
        KOut: Data,
        VOut: Data,
        P: Processor<K, V, KOut, VOut>,
    >(
        &mut self,
        name: &str,
        supplier: impl Fn() -> P + Shared,
        parents: &[&Node<K, V>],
        stores: &[&str],
    ) -> Node<KOut, VOut> {
        let node = self.add(name, NodeKind::processor(supplier), &ids(parents));
        self.connect_named(node, stores);
        Node(node, PhantomData)
    }

    /// Adds a sink node that writes the records of `parents` to the topic that `to` specifies.
    pub fn add_sink<K: Serde, V: Serde>(
        &mut self,
        name: &str,
        to: impl Into<Produced<K, V>>,
        parents: &[&Node<K, V>],
    ) {
        self.add(name, to.into().into_sink(), &ids(parents));
    }

    /// Pins repartition topics to `count` partitions, so that the input topics can gain partitions
    /// later. Skips a repartition topic that already has a count, or whose subtopology also reads
    /// an ordinary topic.
    #[doc(hidden)]
    pub fn fix_partitions(&mut self, count: i32) {
        for nodes in self.node_groups() {
            let topics: Vec<_> = nodes
                .iter()
                .flat_map(|node| self.nodes[*node].topics())
                .collect();
            let own: Vec<_> = self
                .repartition_topics
                .iter_mut()
                .filter(|topic| topics.contains(&&topic.0))
                .collect();
            if own.len() == topics.len() {
                own.into_iter()
                    .for_each(|topic| topic.1 = topic.1.or(Some(count)));
            }
        }
    }

    /// Leaves it unsaid that repartition topics are copartitioned if their counts are fixed and
    /// equal. Apache Kafka 4.4 would compare those with the counts of all other fixed topics.
    #[doc(hidden)]
    pub fn omit_fixed_copartitions(&mut self) {
        let count_of = |topic: &String| {
            let mut topics = self.repartition_topics.iter();
            topics.find(|(name, _)| name == topic)?.1
        };
        self.copartitioned.retain(|sources| {
            let topics = sources.iter().flat_map(|node| self.nodes[*node].topics());
            let counts = Vec::from_iter(topics.map(count_of));
            counts
                .iter()
                .any(|count| count.is_none() || *count != counts[0])
        });
    }

    /// Declares that an output topic holds a table, so that no update is skipped because the broker
    /// would refuse its timestamp. Such an update is written with the wall-clock time instead.
    /// Skipping it would leave an outdated value for its key.
    #[doc(hidden)]
    pub fn declare_table_topic(&mut self, topic: &str) {
        self.table_topics.push(topic.to_owned());
    }

    /// Declares that the changes of the tables reach no one, whatever nodes follow them.
    #[doc(hidden)]
    pub fn declare_only_stores(&mut self) {
        self.only_fills_stores = true;
    }

    /// Adds a node below `parents` and returns its id. A duplicate name or a missing parent is
    /// reported when the application starts.
    pub(crate) fn add(&mut self, name: &str, kind: NodeKind, parents: &[NodeId]) -> NodeId {
        let id = self.nodes.len();
        if self.nodes.iter().any(|node| node.name == name) {
            self.record_error(format!("Processor {name} is already added."));
        }

        let mut known = Vec::new();
        for &parent in parents {
            if parent < id && !known.contains(&parent) {
                self.nodes[parent].children.push(id);
                known.push(parent);
            }
        }

        match &kind {
            NodeKind::Source(source) => self.check_source(name, source),
            _ if known.is_empty() => {
                self.record_error(format!("{name} has no parent in this topology."));
            }
            _ => {}
        }

        self.nodes.push(NodeSpec {
            name: name.to_owned(),
            kind,
            parents: known,
            children: Vec::new(),
            stores: Vec::new(),
            sends_old_values: false,
            keeps_null_keys: false,
            timing: Timing::default(),
        });
        id
    }

    /// Marks the topology as invalid if the source has no topic, or has one that another source
    /// reads.
    fn check_source(&mut self, name: &str, source: &Source) {
        let is_read = |topic: &&String| self.nodes.iter().any(|node| node.topics().contains(topic));
        if let Some(topic) = source.topics.iter().find(is_read) {
            self.record_error(format!(
                "Topic {topic} has already been registered by another source."
            ));
        } else if source.topics.is_empty() {
            self.record_error(format!("{name} has no topic."));
        }
    }

    /// Registers a store and returns its id. Tasks open it only once a node is connected to it.
    pub(crate) fn declare_store(&mut self, store: StoreBuilder) -> StoreId {
        if self.store_named(&store.name).is_some() {
            self.record_error(format!(
                "A different store has already been added with the name {}.",
                store.name
            ));
        } else if !is_legal_name(&store.name) {
            self.record_error(format!("Store '{}': {LEGAL_NAME}.", store.name));
        }
        self.stores.push(store);
        self.stores.len() - 1
    }

    /// Gives a node access to a store. A global store needs no connection and is ignored.
    pub(crate) fn connect(&mut self, node: NodeId, store: StoreId) {
        if !self.nodes[node].stores.contains(&store) && !self.stores[store].is_global {
            self.nodes[node].stores.push(store);
        }
    }

    /// Gives a node access to the named stores. An unknown name makes the topology invalid.
    pub(crate) fn connect_named(&mut self, node: NodeId, stores: &[&str]) {
        for name in stores {
            match self.store_named(name) {
                Some(store) => self.connect(node, store),
                None => self.record_error(format!("Store {name} is not added yet.")),
            }
        }
    }

    pub(crate) fn store_named(&self, name: &str) -> Option<StoreId> {
        self.stores.iter().position(|store| store.name == name)
    }

    /// Records a mistake in the topology, which is reported when the application starts.
    pub(crate) fn record_error(&mut self, mistake: impl Into<String>) {
        self.mistakes.push(mistake.into());
    }

    /// Returns the nodes of each subtopology: those that edges or shared stores connect.
    fn node_groups(&self) -> Vec<Vec<NodeId>> {
        let mut first: Vec<NodeId> = (0..self.nodes.len()).collect();
        for (id, node) in self.nodes.iter().enumerate() {
            let user = |store| {
                self.nodes
                    .iter()
                    .position(|other| other.stores.contains(store))
            };
            for other in node
                .parents
                .iter()
                .copied()
                .chain(node.stores.iter().filter_map(user))
            {
                let low = first[id].min(first[other]);
                let high = first[id].max(first[other]);
                first
                    .iter_mut()
                    .filter(|group| **group == high)
                    .for_each(|group| *group = low);
            }
        }

        ottla_base::ids::grouped(first.into_iter().zip(0..))
            .map(|(_, nodes)| nodes)
            .collect()
    }
}

impl NodeSpec {
    /// Returns the topics of a source, or none for any other node.
    pub(crate) fn topics(&self) -> &[String] {
        self.source().map_or(&[], |source| &source.topics)
    }

    /// Returns the node's source definition, or `None` if it is not a source node.
    pub(crate) fn source(&self) -> Option<&Source> {
        if let NodeKind::Source(source) = &self.kind {
            Some(source)
        } else {
            None
        }
    }
}

impl NodeKind {
    /// Creates a processor node. `supplier` makes one processor for each task.
    pub(crate) fn processor<
        K: Data,
        V: Data,
        KOut: Data,
        VOut: Data,
        P: Processor<K, V, KOut, VOut>,
    >(
        supplier: impl Fn() -> P + Shared,
    ) -> Self {
        Self::Processor(Arc::new(move || box_processor(supplier())))
    }

    /// Creates a processor node from a closure that handles each record.
    pub(crate) fn step<K: Data, V: Data, KOut: Data, VOut: Data>(
        step: impl Fn(&mut Context<'_, KOut, VOut>, Record<K, V>) -> Result + Shared,
    ) -> Self {
        Self::Processor(supplier(StatelessProcessor(Arc::new(step))))
    }

    /// Creates a node that forwards every record unchanged.
    pub(crate) fn pass_through<K: Data, V: Data>() -> Self {
        Self::step::<K, V, K, V>(|cx, record| cx.forward(record))
    }
}

/// Wraps a per-record closure in a factory that makes a processor for each task.
fn supplier<K: Data, V: Data, KOut: Data, VOut: Data>(
    step: StatelessProcessor<K, V, KOut, VOut>,
) -> Supplier {
    Arc::new(move || box_processor(StatelessProcessor(step.0.clone())))
}

fn ids<K, V>(nodes: &[&Node<K, V>]) -> Vec<NodeId> {
    nodes.iter().map(|node| node.0).collect()
}

//! [`Plan`]: a topology with an application's settings, cut into subtopologies.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_heartbeat_request as wire;

use super::java_order::{hash, hashed};
use super::order::TimeOrdering;
use super::{DelayingNode, NodeId, NodeKind, StoreId, Topology};
use crate::config::Settings;
use crate::runtime::offsets_topic;
use crate::state::Layout;
use crate::{ErrorKind, Result, StreamsConfig};

/// A validated topology with an application's settings, split into subtopologies and with its
/// internal topics named.
pub(crate) struct Plan {
    pub topology: Topology,
    pub settings: Settings,
    /// The subtopologies by Java's numbers, which skip the numbers of global tables.
    pub subtopologies: BTreeMap<u32, Subtopology>,
    pub globals: Vec<Global>,
    /// The topic of each node; empty unless the node is a sink with a fixed topic.
    pub sink_topics: Vec<Str>,
    /// The changelog topic of each store, if it is logged.
    pub changelogs: Vec<Option<Str>>,
    /// The repartition topics, each with its partition count if that is fixed.
    pub repartition_topics: BTreeMap<Str, Option<i32>>,
    /// The nodes whose stream times close the windows of each store.
    pub store_clocks: Vec<Vec<NodeId>>,
    pub offsets_topic: Option<Str>,
    pub order: TimeOrdering,
    /// The plan as it was configured, if this one uses transactions only because the topology needs
    /// them.
    pub without_transactions: Option<Arc<Self>>,
}

/// A connected part of a Streams topology, with its nodes, state stores and source topics. Each
/// task runs one instance of it.
#[derive(Default)]
pub(crate) struct Subtopology {
    pub nodes: Vec<NodeId>,
    /// The stores, upstream ones first, so that one pass flushes all caches.
    pub stores: Vec<StoreId>,
    pub sources: BTreeMap<Str, NodeId>,
}

/// A global store with the source node and topic that fill it.
pub(crate) struct Global {
    pub store: StoreId,
    pub source: NodeId,
    pub topic: Str,
}

impl Plan {
    /// Builds a topology's execution plan under `config`. If the topology needs transactions, they
    /// are enabled even though exactly-once is not configured.
    pub(crate) fn new(topology: Topology, config: &StreamsConfig) -> Result<Arc<Self>> {
        let invalid = |sentence: String| ErrorKind::Config.because(sentence);
        let settings = Settings::read(&config.0).map_err(invalid)?;
        let configured = Self::build(topology, settings, None)?;
        if configured.settings.is_exactly_once || !configured.topology.needs_transactions {
            return Ok(configured);
        }

        let topology = configured.topology.clone();
        Self::build(
            topology,
            Settings::with_transactions(&config.0).map_err(invalid)?,
            Some(configured),
        )
    }

    /// Validates a topology, splits it into subtopologies and names its internal topics. If
    /// transactions were enabled automatically for this topology, `without_transactions` is the
    /// plan to fall back to, with the user's original settings.
    fn build(
        mut topology: Topology,
        settings: Settings,
        without_transactions: Option<Arc<Self>>,
    ) -> Result<Arc<Self>> {
        let empty = topology.nodes.is_empty().then_some("It has no source.");
        if let Some(mistake) = topology.mistakes.first().map(String::as_str).or(empty) {
            return Err(ErrorKind::Topology.because(mistake).at("Invalid topology"));
        }
        for store in topology
            .stores
            .iter_mut()
            .filter(|store| store.layout != Layout::Buffer)
        {
            store.is_cached &= settings.cache_bytes_max > 0;
        }

        let own = |name: &str| Str::from(format!("{}-{name}", settings.application_id));
        let changelogs = topology.stores.iter().map(|store| {
            store
                .is_logged
                .then(|| own(&format!("{}-changelog", store.name)))
        });
        let mut store_clocks = vec![Vec::new(); topology.stores.len()];

        for (id, node) in topology
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| node.timing.grace_ms.is_some())
        {
            node.stores
                .iter()
                .for_each(|store| store_clocks[*store].push(node.timing.clock.unwrap_or(id)));
        }

        let mut plan = Self {
            store_clocks,
            offsets_topic: settings
                .has_offsets_topic
                .then(|| offsets_topic::name(&settings.application_id).into()),
            changelogs: changelogs.collect(),
            repartition_topics: topology
                .repartition_topics
                .iter()
                .map(|(name, size)| (own(name), *size))
                .into_map(),
            sink_topics: vec![Str::default(); topology.nodes.len()],
            subtopologies: BTreeMap::new(),
            globals: Vec::new(),
            order: TimeOrdering::default(),
            without_transactions,
            topology,
            settings,
        };

        for (id, node) in plan.topology.nodes.iter().enumerate() {
            if let NodeKind::Sink(_, Some(topic)) = &node.kind {
                plan.sink_topics[id] = plan.topic(topic);
            }
        }

        for (id, nodes) in (0..).zip(plan.topology.node_groups()) {
            if let [source, node] = nodes[..]
                && let NodeKind::Global(store) = plan.topology.nodes[node].kind
            {
                let topics = plan.topology.nodes[source].topics().iter();
                plan.globals.extend(topics.map(|topic| Global {
                    store,
                    source,
                    topic: topic.into(),
                }));
            } else {
                plan.subtopologies.insert(id, plan.subtopology(nodes));
            }
        }

        plan.order = TimeOrdering::of(&plan);
        let merges_sessions = plan
            .subtopologies
            .values()
            .any(|subtopology| plan.merges_sessions(subtopology));
        plan.topology.needs_transactions |= merges_sessions;
        Ok(Arc::new(plan))
    }

    /// Tells whether a subtopology builds session windows from several inputs and emits them before
    /// they close. Reprocessing may interleave those inputs differently, and so form different
    /// sessions. A session emitted earlier may then remain in the output, without being updated or
    /// deleted.
    fn merges_sessions(&self, subtopology: &Subtopology) -> bool {
        let mut stores = subtopology
            .stores
            .iter()
            .map(|id| &self.topology.stores[*id]);
        let has_lanes = |topic: &Str| self.order.writers.contains_key(topic);
        (subtopology.sources.len() > 1 || subtopology.sources.keys().any(has_lanes))
            && self.holders(subtopology).next().is_none()
            && stores.any(|store| {
                store.table.is_some() && matches!(store.layout, Layout::Session { .. })
            })
    }

    /// Returns a topic's name in the cluster: a repartition topic gets the application id as
    /// prefix.
    fn topic(&self, name: &str) -> Str {
        let own = format!("{}-{name}", self.settings.application_id);
        if self.repartition_topics.contains_key(&*own) {
            own.into()
        } else {
            name.into()
        }
    }

    /// Builds a subtopology from its nodes, collecting their source topics and stores.
    pub(crate) fn subtopology(&self, nodes: Vec<NodeId>) -> Subtopology {
        let mut subtopology = Subtopology {
            nodes,
            ..Subtopology::default()
        };
        for &id in &subtopology.nodes {
            let node = &self.topology.nodes[id];
            subtopology
                .sources
                .extend(node.topics().iter().map(|topic| (self.topic(topic), id)));
            node.stores
                .iter()
                .for_each(|store| push_unique(&mut subtopology.stores, *store));
        }
        subtopology
    }

    /// Returns the nodes of a subtopology that hold records back until their windows close.
    pub(crate) fn holders<'a>(
        &'a self,
        subtopology: &'a Subtopology,
    ) -> impl Iterator<Item = DelayingNode> + 'a {
        let nodes = subtopology
            .nodes
            .iter()
            .map(|id| (*id, self.topology.nodes[*id].timing));
        nodes
            .filter(|(_, timing)| timing.emits_on_close)
            .map(|(id, timing)| timing.holder(id))
    }

    /// Builds the topology description that is sent to the group coordinator. It equals that of
    /// Java's Kafka Streams, so Rust and Java members can share a group.
    pub(crate) fn for_coordinator(&self) -> wire::Topology {
        let groups = self.copartition_groups();
        let mut subtopologies: Vec<_> = self
            .subtopologies
            .iter()
            .map(|(id, subtopology)| self.describe_subtopology(*id, subtopology, &groups))
            .collect();
        subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        wire::Topology {
            epoch: 0,
            subtopologies,
        }
    }

    /// Describes a subtopology for the group coordinator. `groups` lists the sets of co-partitioned
    /// topics.
    fn describe_subtopology(
        &self,
        id: u32,
        subtopology: &Subtopology,
        groups: &[Vec<Str>],
    ) -> wire::Subtopology {
        let is_internal = |topic: &Str| self.repartition_topics.contains_key(topic);
        let (internal, external): (Vec<Str>, _) =
            subtopology.sources.keys().cloned().partition(is_internal);
        let is_written = |topic: &&Str| {
            subtopology
                .nodes
                .iter()
                .any(|node| self.sink_topics[*node] == **topic)
        };
        let mut changelogs: Vec<_> = subtopology
            .stores
            .iter()
            .filter_map(|store| self.changelog(*store))
            .collect();
        changelogs.sort_by(|a, b| a.name.cmp(&b.name));

        let indexes = |group: &[Str], among: &[Str]| {
            group
                .iter()
                .filter_map(|topic| among.binary_search(topic).ok()?.try_into().ok())
                .collect()
        };
        let groups = groups.iter().filter(|group| {
            group
                .iter()
                .all(|topic| subtopology.sources.contains_key(topic))
        });
        let groups = groups.map(|group| wire::CopartitionGroup {
            source_topics: indexes(group, &external),
            source_topic_regex: Vec::new(),
            repartition_source_topics: indexes(group, &internal),
        });
        wire::Subtopology {
            subtopology_id: id.to_string().into(),
            copartition_groups: groups.collect(),
            repartition_sink_topics: self
                .repartition_topics
                .keys()
                .filter(is_written)
                .cloned()
                .collect(),
            repartition_source_topics: internal
                .iter()
                .map(|name| self.repartition_topic(name))
                .collect(),
            state_changelog_topics: changelogs,
            source_topics: external,
            source_topic_regex: Vec::new(),
        }
    }

    /// Returns the sets of topics that must be copartitioned. Sets that share a topic are merged.
    fn copartition_groups(&self) -> Vec<Vec<Str>> {
        let mut groups: Vec<Vec<Str>> = Vec::new();
        for sources in &self.topology.copartitioned {
            let sources = hashed(sources.iter().map(|id| &self.topology.nodes[*id]), |node| {
                hash(&node.name)
            });
            let topics: Vec<Str> = sources
                .iter()
                .flat_map(|source| source.topics())
                .map(|topic| self.topic(topic))
                .collect();
            let overlapping =
                groups.extract_if(.., |group| group.iter().any(|topic| topics.contains(topic)));
            let mut group: Vec<Str> = overlapping.flatten().collect();
            topics
                .into_iter()
                .for_each(|topic| push_unique(&mut group, topic));
            groups.push(hashed(group, |topic| hash(topic)));
        }

        hashed(groups, |group| {
            group
                .iter()
                .map(|topic| hash(topic))
                .fold(0, u32::wrapping_add)
        })
    }

    /// Describes a repartition topic for the group coordinator. Unless the topology fixes the
    /// partition count, it is sent as 0, which lets the coordinator choose.
    fn repartition_topic(&self, name: &Str) -> wire::TopicInfo {
        let defaults = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("segment.bytes", "52428800"),
        ];
        let partitions = self.repartition_topics[name].unwrap_or(0);
        wire::TopicInfo {
            partitions,
            ..self.internal_topic(name, &defaults, &[])
        }
    }

    /// Describes a store's changelog topic for the group coordinator, or returns `None` if the
    /// store is not logged.
    fn changelog(&self, id: StoreId) -> Option<wire::TopicInfo> {
        let store = &self.topology.stores[id];
        let retention_ms = store
            .layout
            .retention_ms()
            .map(|ms| ms.saturating_add(self.settings.additional_retention_ms));
        let policy = if retention_ms.is_some() {
            "compact,delete"
        } else {
            "compact"
        };
        let retention = retention_ms.map(|ms| ("retention.ms".to_owned(), ms.to_string()));
        let own: Vec<_> = retention
            .into_iter()
            .chain(store.topic_configs.clone())
            .collect();
        Some(self.internal_topic(
            self.changelogs[id].as_ref()?,
            &[("cleanup.policy", policy)],
            &own,
        ))
    }

    /// Describes an internal topic for the group coordinator. The application's topic configs
    /// override `defaults`, and `own` overrides both.
    fn internal_topic(
        &self,
        name: &Str,
        defaults: &[(&str, &str)],
        own: &[(String, String)],
    ) -> wire::TopicInfo {
        let mut configs = BTreeMap::from([("message.timestamp.type", "CreateTime")]);
        configs.extend(defaults.iter().copied());
        configs.extend(
            self.settings
                .topic_configs
                .iter()
                .chain(own)
                .map(|(key, value)| (&**key, &**value)),
        );

        let configs = configs.into_iter().map(|(key, value)| wire::KeyValue {
            key: key.into(),
            value: value.into(),
        });
        wire::TopicInfo {
            name: name.clone(),
            partitions: 0,
            replication_factor: self.settings.replication_factor,
            topic_configs: configs.collect(),
        }
    }
}

/// Appends an element unless the list already contains it.
fn push_unique<T: PartialEq>(list: &mut Vec<T>, element: T) {
    if !list.contains(&element) {
        list.push(element);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{SessionWindows, StreamsBuilder, Suppressed};

    fn has_transactions(builder: &StreamsBuilder) -> bool {
        Plan::new(builder.build(), &StreamsConfig::new("app", "unused:1"))
            .unwrap()
            .settings
            .is_exactly_once
    }

    #[test]
    fn a_filter_behind_a_time_limit_gets_transactions() {
        let builder = StreamsBuilder::new();
        let table = builder
            .table::<i32, i32>("a")
            .suppress(Suppressed::until_time_limit(Duration::from_secs(1)));
        table.filter(|_, value| *value > 0).to_stream().to("out");
        assert!(has_transactions(&builder));
    }

    #[test]
    fn only_sessions_of_several_inputs_get_transactions() {
        for is_merged in [false, true] {
            let builder = StreamsBuilder::new();
            let [first, second] = ["a", "b"].map(|topic| builder.stream::<i32, i32>(topic));
            let events = if is_merged {
                first.merge(&second)
            } else {
                first
            };
            events
                .group_by_key()
                .windowed_by(SessionWindows::of_inactivity_gap(Duration::from_secs(1)))
                .count();
            assert_eq!(has_transactions(&builder), is_merged);
        }
    }
}

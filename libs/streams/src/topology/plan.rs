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
    /// The nodes with windows that use each store. Their stream times close its windows.
    pub windowed_users: Vec<Vec<NodeId>>,
    pub offsets_topic: Option<Str>,
    pub order: TimeOrdering,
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
    /// Validates a topology, splits it into subtopologies and names its internal topics.
    pub(crate) fn new(mut topology: Topology, config: &StreamsConfig) -> Result<Arc<Self>> {
        let settings =
            Settings::read(&config.0).map_err(|sentence| ErrorKind::Config.because(sentence))?;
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
        let mut windowed_users = vec![Vec::new(); topology.stores.len()];

        for (id, node) in topology
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| node.timing.grace_ms.is_some())
        {
            node.stores
                .iter()
                .for_each(|store| windowed_users[*store].push(id));
        }

        let mut plan = Self {
            windowed_users,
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
        Ok(Arc::new(plan))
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

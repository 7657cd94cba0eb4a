//! Records in the target where its topics and ACLs came from, and prevents replication cycles.
//!
//! Java recognises a remote topic by the prefix of its name. A topic that keeps its name, or that a
//! transform renames, has no prefix, so this module recognises it by topic id.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Config, Error, Result};
use ottla_kafka::ProducerRecord;
use serde_json::Value;

use super::cluster::{Cluster, Side};
use super::source::{NO_ID, TOPIC_IDS};

/// The compacted origins topic. Its keys are `v1 topic COPY_ID ORIGIN_ID` and
/// `v1 acl SOURCE_ALIAS ACL`.
pub(super) const TOPIC: &str = "mm2-ottla-origins.internal";
/// The name prefix of the state topic of `ottla migrate`. The source cluster's id follows it.
pub(super) const MIGRATION_PREFIX: &str = "_ottla_migrate_";
pub(super) const ALLOWS_REVERSE: &str = "ottla.allow.reverse";
const SCHEMAS: &str = "_schemas";

/// A topic in MirrorMaker's source cluster, paired with the topic in the target cluster that its
/// records are replicated to.
pub(super) struct Route<'a> {
    pub(super) topic: &'a str,
    pub(super) destination: Arc<str>,
    /// A transform has chosen the destination.
    pub(super) is_routed: bool,
}

/// A replicated topic and its destination in the target cluster, with the topic id of each.
struct TopicCopy<'a> {
    route: &'a Route<'a>,
    original_id: &'a str,
    id: String,
}

impl TopicCopy<'_> {
    /// Tells whether this mirrors the schema registry's topic to a topic of the same name in the
    /// target cluster.
    fn is_schemas_topic(&self) -> bool {
        self.route.topic == SCHEMAS && *self.route.destination == *SCHEMAS
    }

    /// Lists the ids of the topics from which the source topic was itself mirrored. In a chain from
    /// A to B to C, the copy from B to C yields A's id. `upstream` holds the record keys of the
    /// source cluster's internal topic that tracks such origins.
    fn origins<'a>(&self, upstream: &'a BTreeSet<String>) -> impl Iterator<Item = &'a str> {
        let prefixes = [
            key(self.original_id, ""),
            key(&placeholder_id(self.route.topic), ""),
        ];
        prefixes.into_iter().flat_map(|prefix| {
            upstream
                .range(prefix.clone()..)
                .map_while(move |key| key.strip_prefix(&prefix))
        })
    }
}

/// MirrorMaker's access to the records of where each replicated topic and ACL came from. The
/// records are stored in the target cluster, and serve to prevent replication cycles.
pub(super) struct Origins<'a> {
    pub(super) source: &'a Cluster,
    pub(super) target: &'a Cluster,
    pub(super) config: &'a Config,
}

impl Origins<'_> {
    /// Reads the records that say which source each of the mirrored topics and ACLs on `cluster`
    /// came from, and returns their keys. MirrorMaker keeps these records in an internal topic.
    pub(super) fn read(&self, cluster: &Cluster) -> Result<BTreeSet<String>> {
        Ok(cluster
            .read_table(TOPIC, self.config)?
            .into_keys()
            .into_set())
    }

    /// Records where mirrored topics and ACLs came from, by writing `keys` to a compacted topic of
    /// the target cluster. Writes tombstones for them instead if `is_added` is false. A
    /// non-retriable error is only logged, since Java's MirrorMaker needs no permission there.
    pub(super) fn write(&self, keys: &BTreeSet<String>, is_added: bool) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }

        let write = || {
            self.target
                .create_compacted(TOPIC, self.config, "replication.factor")?;
            let producer = Side::Target.producer(self.config)?;
            let deliveries = Vec::from_iter(keys.iter().map(|key| {
                let mut record = ProducerRecord::new(TOPIC, "").with_key(key.clone());
                record.value.take_if(|_| !is_added);
                producer.send(record)
            }));
            deliveries
                .into_iter()
                .try_for_each(|delivery| self.target.get(delivery).map(drop))
        };

        match write() {
            Err(error) if error.kind != ottla_connect_api::ErrorKind::Retriable => {
                tracing::info!(
                    "{TOPIC} cannot be written, so circles and revoked ACLs go unnoticed. {error}"
                );
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Stores in the target cluster which source topic each of the mirrored topics in `routes`
    /// comes from. Fails if a route would form a replication cycle, or would mirror a schema
    /// registry's topic whose schema ids clash with the target's.
    pub(super) fn record_origins(&self, routes: &[Route<'_>]) -> Result<()> {
        if routes.is_empty() {
            return Ok(());
        }

        let originals = self.source.topic_ids()?;
        let copies = self.target.topic_ids()?;
        let copies = routes.iter().map(|route| {
            // The destination of a transform is created by its first record.
            let expected = route.is_routed.then(|| placeholder_id(&route.destination));
            match (
                originals.get(route.topic),
                copies.get(&*route.destination).cloned().or(expected),
            ) {
                (Some(original_id), Some(id)) => Ok(TopicCopy {
                    route,
                    original_id,
                    id,
                }),
                _ => Err(Error::retriable(format!(
                    "The topic {} is not known to all brokers yet.",
                    route.topic
                ))),
            }
        });

        let copies = copies.collect::<Result<Vec<_>>>()?;
        let upstream = self.read(self.source)?;
        let declared = self.read(self.target)?;
        let new = Vec::from_iter(
            copies
                .iter()
                .filter(|copy| !declared.contains(&key(&copy.id, copy.original_id))),
        );
        if copies.iter().any(TopicCopy::is_schemas_topic) {
            self.check_schema_id_conflicts(new.iter().any(|copy| copy.is_schemas_topic()))?;
        }

        let refuse_circle = |upstream: &BTreeSet<_>| {
            let is_circle = |copy: &&TopicCopy<'_>| {
                copy.id != NO_ID && copy.origins(upstream).any(|id| id == copy.id)
            };
            self.refuse_cycle(copies.iter().find(is_circle))
        };
        refuse_circle(&upstream)?;
        self.refuse_cycle(self.find_reverse_copy(&new, originals.keys())?)?;

        let mut keys = BTreeSet::new();
        for copy in &copies {
            keys.extend(
                copy.origins(&upstream)
                    .chain([copy.original_id])
                    .map(|origin| key(&copy.id, origin)),
            );
        }

        let keys = &keys - &declared;
        self.write(&keys, true)?;
        // A later topic of the same name is no copy, so a name is kept only until the id is known.
        let named = copies
            .iter()
            .map(|copy| (placeholder_id(&copy.route.destination), copy));
        let outdated = named
            .filter(|(name, copy)| *name != copy.id)
            .map(|(name, copy)| key(&name, copy.original_id));
        self.write(
            &outdated.filter(|key| declared.contains(key)).into_set(),
            false,
        )?;

        // If two opposite flows start together, at least one sees the other now.
        refuse_circle(&self.read(self.source)?)
            .or_else(|circle| self.write(&keys, false).and(Err(circle)))
    }

    /// Fails if mirroring would send a topic's records back to the cluster that they came from.
    /// `circle` is that topic, if one was found. The cycle is tolerated if the configuration allows
    /// reverse replication or filters records by a header.
    fn refuse_cycle(&self, circle: Option<&TopicCopy<'_>>) -> Result<()> {
        let is_allowed = self.config.boolean(ALLOWS_REVERSE) || self.filters_by_header();
        let topic = match circle {
            Some(copy) if !is_allowed => copy.route.topic,
            _ => return Ok(()),
        };

        let source = &self.source.alias;
        let target = &self.target.alias;
        Err(Error::setting(
            "topics.exclude",
            format!(
                "The topic {topic} in {source} has records that were copied from {target}, and they would arrive \
                 there a second time. Exclude it, or delete it in {target} first. If this flow starts after those \
                 records and the other one has stopped, or if its transforms drop them, set {ALLOWS_REVERSE}=true."
            ),
        ))
    }

    /// Tells whether this MirrorMaker flow has a `Filter` transform that drops records by header.
    /// This prevents loops when two clusters mirror the same topic name to each other. Each
    /// direction marks its records with `InsertHeader`, and drops the other's.
    fn filters_by_header(&self) -> bool {
        let setting = |key: String| {
            self.config
                .originals()
                .get(&key)
                .map_or("", |value| value.trim())
        };
        super::assigned_items(self.config, "transforms")
            .map(str::trim)
            .any(|alias| {
                let predicate = setting(format!("transforms.{alias}.predicate"));
                setting(format!("transforms.{alias}.type")).ends_with("Filter")
                    && setting(format!("predicates.{predicate}.type")).ends_with("HasHeaderKey")
            })
    }

    /// Finds a topic in `copies` that would be mirrored back to the cluster it came from. This
    /// catches source topics copied from the target by tools that record no origin: Java's
    /// MirrorMaker, earlier releases and `ottla migrate`. `of_source` lists the source cluster's
    /// topics.
    fn find_reverse_copy<'a, 'b>(
        &self,
        copies: &[&'a TopicCopy<'a>],
        mut of_source: impl Iterator<Item = &'b String>,
    ) -> Result<Option<&'a TopicCopy<'a>>> {
        if copies.is_empty() {
            return Ok(None);
        }

        let target_id = self
            .target
            .get(self.target.admin.describe_cluster())?
            .cluster_id;
        let was_migrated =
            of_source.any(|topic| topic.strip_prefix(MIGRATION_PREFIX) == Some(&target_id));
        let offsets = self.source.read_table(
            &format!("mm2-offsets.{}.internal", self.target.alias),
            self.config,
        )?;
        let offsets = Vec::from_iter(
            offsets
                .iter()
                .map(|(key, value)| [key, value].map(|text| parse_or_null(text))),
        );

        for copy in copies
            .iter()
            .filter(|copy| *copy.route.destination == *copy.route.topic)
        {
            let topic = copy.route.topic;
            let ids = format!("{}:{}", copy.id, copy.original_id);
            let was_copied = offsets.iter().any(|[key, value]| {
                (key[1]["topic"] == topic && key[1]["cluster"] == self.target.alias)
                    && value[TOPIC_IDS].as_str().is_none_or(|stored| stored == ids)
            });
            let exists = copy.id != placeholder_id(topic);
            if (was_migrated || was_copied)
                && exists
                && !self.target.non_empty_partitions(topic)?.is_empty()
            {
                return Ok(Some(copy));
            }
        }
        Ok(None)
    }

    /// Fails if one schema id means different schemas in the source's and the target's `_schemas`
    /// topic. Before the first replication (`is_first`), an id found only in the target fails too,
    /// since the source could assign it later. Afterwards such an id is allowed, since the source
    /// may have deleted that schema.
    fn check_schema_id_conflicts(&self, is_first: bool) -> Result<()> {
        let schemas = |cluster: &Cluster| {
            let values = cluster
                .read_table(SCHEMAS, self.config)?
                .into_values()
                .map(|value| parse_or_null(&value));
            Ok::<_, Error>(
                values
                    .filter_map(|mut value| {
                        let context = value["subject"]
                            .as_str()?
                            .strip_prefix(":.")
                            .and_then(|rest| rest.split(':').next());
                        Some((
                            (value["id"].as_i64()?, context.map(str::to_owned)),
                            value["schema"].take(),
                        ))
                    })
                    .into_map(),
            )
        };

        let copies = schemas(self.target)?;
        let originals = schemas(self.source)?;
        let mut others = copies.iter().filter(|(id, copy)| {
            originals
                .get(id)
                .map_or(is_first, |original| original != *copy)
        });
        let Some(((id, _), _)) = others.next() else {
            return Ok(());
        };

        Err(Error::setting(
            "topics.exclude",
            format!(
                "{SCHEMAS} in {} has a schema of its own with the id {id}, by which copied records could be read. \
                 Delete that schema permanently, or exclude {SCHEMAS} and keep using the source's registry.",
                self.target.alias
            ),
        ))
    }
}

/// Returns `name:TOPIC`, which stands in for the id of a target topic that does not exist yet, so
/// that the mirror can already record where its data comes from.
fn placeholder_id(topic: &str) -> String {
    format!("name:{topic}")
}

/// Builds the record key which says that the topic `copy` is replicated from `origin`.
fn key(copy: &str, origin: &str) -> String {
    format!("v1 topic {copy} {origin}")
}

/// Parses JSON, giving null if it is malformed.
fn parse_or_null(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

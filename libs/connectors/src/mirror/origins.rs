//! Records in the target where its topics and ACLs came from, and refuses to copy in a circle.
//!
//! Java recognises a copy by the prefix of its name. A copy that keeps its name has none, so it is
//! recognised by the ids of topics here.

use std::collections::{BTreeMap, BTreeSet};

use ottla_connect_api::{Config, Error, Result};
use ottla_kafka::ProducerRecord;
use serde_json::Value;

use super::cluster::{Cluster, Side};
use super::source::{NO_ID, TOPIC_IDS};

/// A compacted topic. Its keys are `v1 topic COPY_ID ORIGIN_ID` and `v1 acl SOURCE_ALIAS ACL`.
pub(super) const TOPIC: &str = "mm2-ottla-origins.internal";
/// The state of `ottla migrate`. The id of the cluster that it has copied from follows.
pub(super) const MIGRATION_PREFIX: &str = "_ottla_migrate_";
pub(super) const ALLOWS_REVERSE: &str = "ottla.allow.reverse";
const SCHEMAS: &str = "_schemas";

pub(super) struct Origins<'a> {
    pub(super) source: &'a Cluster,
    pub(super) target: &'a Cluster,
    pub(super) config: &'a Config,
}

impl Origins<'_> {
    pub(super) fn read(&self, cluster: &Cluster) -> Result<BTreeSet<String>> {
        Ok(cluster.read_table(TOPIC, self.config)?.into_keys().collect())
    }

    /// Adds or removes keys in the target. A mirror that may not write them goes on with a warning.
    pub(super) fn write(&self, keys: &BTreeSet<String>, is_added: bool) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let write = || {
            self.target.create_compacted(TOPIC, self.config, "replication.factor")?;
            let producer = Side::Target.producer(self.config)?;
            let deliveries = Vec::from_iter(keys.iter().map(|key| {
                let mut record = ProducerRecord::new(TOPIC, "").with_key(key.clone());
                record.value.take_if(|_| !is_added);
                producer.send(record)
            }));
            deliveries.into_iter().try_for_each(|delivery| self.target.get(delivery).map(drop))
        };
        match write() {
            Err(error) if error.kind != ottla_connect_api::ErrorKind::Retriable => {
                let text =
                    format!("{TOPIC} cannot be written, so circles and revoked ACLs go unnoticed. {error}");
                self.target.context.warn(TOPIC, text);
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Records the origins of the copies that keep their names. Fails if any of them must not be
    /// made.
    pub(super) fn declare(&self, topics: &[&str]) -> Result<()> {
        // A transform may rename or filter the records.
        if topics.is_empty() || self.config.originals().contains_key("transforms") {
            return Ok(());
        }
        let (originals, copies) = (self.source.topic_ids()?, self.target.topic_ids()?);
        let ids = topics.iter().map(|topic| match (originals.get(*topic), copies.get(*topic)) {
            (Some(original), Some(copy)) => Ok((*topic, &**original, &**copy)),
            _ => Err(Error::retriable(format!("The topic {topic} is not known to all brokers yet."))),
        });
        let ids = ids.collect::<Result<Vec<_>>>()?;
        let (upstream, declared) = (self.read(self.source)?, self.read(self.target)?);
        let new = Vec::from_iter(
            ids.iter().copied().filter(|(_, original, copy)| !declared.contains(&key(copy, original))),
        );
        if topics.contains(&SCHEMAS) {
            self.refuse_other_schemas(new.iter().any(|(topic, ..)| *topic == SCHEMAS))?;
        }
        let refuse_circle = |upstream: &BTreeSet<_>| {
            let circle = ids
                .iter()
                .find(|(_, original, copy)| *original != NO_ID && upstream.contains(&key(original, copy)));
            self.refuse(circle.map(|(topic, ..)| *topic))
        };
        refuse_circle(&upstream)?;
        self.refuse(self.undeclared_copy(&new, originals.keys())?)?;
        let mut keys = BTreeSet::new();
        for (_, original, copy) in &ids {
            let prefix = key(original, "");
            let earlier = upstream.range(prefix.clone()..).map_while(|key| key.strip_prefix(&prefix));
            keys.extend(earlier.chain([*original]).map(|origin| key(copy, origin)));
        }
        let keys = &keys - &declared;
        self.write(&keys, true)?;
        // Of two opposite flows that start together, at least one sees the other now.
        refuse_circle(&self.read(self.source)?).or_else(|circle| self.write(&keys, false).and(Err(circle)))
    }

    fn refuse(&self, topic: Option<&str>) -> Result<()> {
        let Some(topic) = topic.filter(|_| !self.config.boolean(ALLOWS_REVERSE)) else { return Ok(()) };
        let (source, target) = (&self.source.alias, &self.target.alias);
        Err(Error::setting(
            "topics.exclude",
            format!(
                "The topic {topic} in {source} has records that were copied from {target}, and they would arrive \
                 there a second time. Exclude it, or delete it in {target} first. If this flow starts after those \
                 records and the other one has stopped, set {ALLOWS_REVERSE}=true."
            ),
        ))
    }

    /// Finds a topic that Java, an earlier release or `ottla migrate` has copied the other way.
    fn undeclared_copy<'a, 'b>(
        &self,
        topics: &[(&'a str, &str, &str)],
        mut of_source: impl Iterator<Item = &'b String>,
    ) -> Result<Option<&'a str>> {
        if topics.is_empty() {
            return Ok(None);
        }
        let target_id = self.target.get(self.target.admin.describe_cluster())?.cluster_id;
        let was_migrated = of_source.any(|topic| topic.strip_prefix(MIGRATION_PREFIX) == Some(&target_id));
        let offsets =
            self.source.read_table(&format!("mm2-offsets.{}.internal", self.target.alias), self.config)?;
        let offsets =
            Vec::from_iter(offsets.iter().map(|(key, value)| [key, value].map(|text| parsed(text))));
        for (topic, original, copy) in topics {
            let was_copied = offsets.iter().any(|[key, value]| {
                (key[1]["topic"] == *topic && key[1]["cluster"] == self.target.alias)
                    && value[TOPIC_IDS].as_str().is_none_or(|ids| ids == format!("{copy}:{original}"))
            });
            if (was_migrated || was_copied) && !self.target.filled_partitions(topic)?.is_empty() {
                return Ok(Some(topic));
            }
        }
        Ok(None)
    }

    /// Before the first copy the target may have no schema of its own, since the source could give
    /// its id away. Afterwards it may still have one that the source has just deleted.
    fn refuse_other_schemas(&self, is_first: bool) -> Result<()> {
        let schemas = |cluster: &Cluster| {
            let values = cluster.read_table(SCHEMAS, self.config)?.into_values().map(|value| parsed(&value));
            Ok::<_, Error>(BTreeMap::from_iter(values.filter_map(|mut value| {
                let context =
                    value["subject"].as_str()?.strip_prefix(":.").and_then(|it| it.split(':').next());
                Some(((value["id"].as_i64()?, context.map(str::to_owned)), value["schema"].take()))
            })))
        };
        let (copies, originals) = (schemas(self.target)?, schemas(self.source)?);
        let mut others =
            copies.iter().filter(|(id, copy)| originals.get(id).map_or(is_first, |it| it != *copy));
        let Some(((id, _), _)) = others.next() else { return Ok(()) };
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

fn key(copy: &str, origin: &str) -> String {
    format!("v1 topic {copy} {origin}")
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

//! Copies schemas with their ids, and compatibility settings. The items are records of `_schemas`,
//! as Ottla's registry encodes them.

use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::NewTopic;
use ottla_kafka::{Bytes, ConsumerRecord, ErrorCode, TopicPartition};
use ottla_registry::{Store, context_of};
use ottla_state_topic::State as _;
use serde::Deserialize;
use serde_json::Value;

use super::{Changes, Inventory, Items, Kind, copied_items, registry};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::fetch::{Reader, fetch_one};
use crate::migration::Migration;
use crate::produce::append;

const URL: &str = "schema.registry.url";

/// A version of a subject, as parsed from the value of a `_schemas` record.
#[derive(Deserialize)]
pub(super) struct Version {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    pub(super) deleted: bool,
    schema: String,
    #[serde(default)]
    references: Value,
}

impl Version {
    /// Parses a `_schemas` record's value, or returns `None` if it is not a schema version.
    pub(super) fn parse(value: &str) -> Option<Self> {
        serde_json::from_str(value).ok()
    }

    /// Returns the schema's context and its id within that context.
    fn qualified_id(&self) -> (String, i32) {
        (context_of(&self.subject).to_owned(), self.id)
    }
}

/// Loads the registered schemas of both the source and the target cluster.
pub(super) async fn read(migration: &Migration) -> Result<Inventory> {
    let Migration { source, target, .. } = migration;
    let mut inventory = Inventory::default();
    let Some(mut originals) = load(source, source.keys.get(URL).is_some()).await? else {
        inventory.notes.push(format!(
            "{source} shows no topic {}. If it has a registry, add {URL} to its properties.",
            source.schemas_topic()
        ));
        // A registry that cannot be seen has deleted nothing.
        inventory.source = copied_items(migration, Kind::Schemas).clone();
        inventory.target = inventory.source.clone();
        return Ok(inventory);
    };

    let is_rest = is_written_by_rest(target).await;
    let copies = load(target, is_rest).await?.unwrap_or_default();
    inventory.notes.extend(
        originals
            .warnings()
            .iter()
            .map(|warning| format!("In {source}, {warning}.")),
    );
    inventory.notes.push(match source.keys.get(URL) {
        Some(_) => "REST does not list aliases, or the settings of subjects without versions.".to_owned(),
        None => {
            format!("schema.compatibility.level is in the registry's file. Give that of {target} the same.")
        }
    });

    // The target must not give the id of a deleted schema to another one, since records may have
    // it.
    if let Some(record) = copies.highest_ids() {
        apply(&mut originals, -1, Some(record.key), record.value);
    }
    [inventory.source, inventory.target] = [&originals, &copies].map(|store| {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let highest_ids = if is_rest { None } else { store.highest_ids() };
        let records = store.records().chain(highest_ids);
        records
            .filter_map(|record| Some((text(&record.key), text(&record.value?))))
            .into_map()
    });

    inventory.conflicts = conflicts(migration, &inventory.source, &inventory.target);
    // Clearing the old registry after the switch must leave the new cluster's records readable.
    if migration.state.was_verified {
        inventory.target.retain(|key, value| {
            inventory.source.contains_key(key) || Version::parse(value).is_none()
        });
    }
    Ok(inventory)
}

/// Describes each schema version in the target whose id clashes with the source's.
fn conflicts(migration: &Migration, originals: &Items, copies: &Items) -> Vec<String> {
    let Migration { source, target, .. } = migration;
    let copied = copied_items(migration, Kind::Schemas);
    let versions = originals.values().filter_map(|value| Version::parse(value));
    let by_id = versions
        .map(|version| (version.qualified_id(), version))
        .into_map();
    let was_verified = migration.state.was_verified;
    let advice = if was_verified {
        "Records may need both, so keep both registries and pass --without schemas".to_owned()
    } else {
        format!("If no record needs it, delete it permanently in {target}")
    };
    let conflict = |(key, value): (&String, &String)| {
        let copy = Version::parse(value)?;
        let Version {
            subject,
            version,
            id,
            ..
        } = &copy;
        let differs = |original: &Version| {
            (&original.schema, &original.references) != (&copy.schema, &copy.references)
        };
        let reason = if by_id.get(&copy.qualified_id()).is_some_and(differs) {
            format!("has the id {id}, which {source} has given to another schema")
        } else if Version::parse(originals.get(key)?)?.id != *id
            && (was_verified || copied.get(key) != Some(value))
        {
            format!("has another id than in {source}")
        } else {
            return None;
        };
        Some(format!(
            "Version {version} of the subject {subject:?} in {target} {reason}. {advice}."
        ))
    };
    copies.iter().filter_map(conflict).collect()
}

/// Tells whether schemas must be copied through the target registry's REST API: its URL is set, and
/// its schemas topic is missing or unreadable.
async fn is_written_by_rest(target: &Cluster) -> bool {
    let partition = TopicPartition::new(target.schemas_topic(), 0);
    let is_denied =
        |error: ottla_kafka::Error| error.code() == Some(ErrorCode::TopicAuthorizationFailed);
    target.keys.get(URL).is_some()
        && (target.partition_count(&partition.topic) == 0
            || fetch_one(target, &partition, 0).await.is_err_and(is_denied))
}

/// Loads a cluster's schemas, by REST or from its topic. Returns `None` if the topic is missing.
async fn load(cluster: &Cluster, by_rest: bool) -> Result<Option<Store>> {
    let mut store = Store::default();
    let topic = cluster.schemas_topic();
    if by_rest {
        for (key, value) in registry::with_registry(cluster, registry::Registry::read).await? {
            apply(
                &mut store,
                -1,
                Some(key.to_string().into()),
                Some(value.to_string().into()),
            );
        }
        return Ok(Some(store));
    } else if cluster.partition_count(topic) == 0 {
        return Ok(None);
    }

    let partition = TopicPartition::new(topic, 0);
    let offsets = cluster.offsets(std::slice::from_ref(&partition)).await?[&partition].clone();
    let mut reader = Reader::new(cluster, &partition, offsets);
    while let Some(record) = reader.next().await? {
        apply(&mut store, record.offset, record.key, record.value);
    }
    Ok(Some(store))
}

/// Feeds a key and value to the store, as if they had been consumed from `_schemas`.
fn apply(store: &mut Store, offset: i64, key: Option<Bytes>, value: Option<Bytes>) {
    store.apply(ConsumerRecord {
        topic: "the registry".into(),
        partition: 0,
        offset,
        timestamp: 0,
        log_append_time: false,
        key,
        value,
        headers: Vec::new(),
        leader_epoch: -1,
    });
}

/// Writes the schema changes to the target in the order of their ids, through its registry's REST
/// API or to its schemas topic.
pub(super) async fn write(target: &Cluster, changes: &Changes) -> Result<()> {
    let mut records = Vec::from_iter(changes.clone());
    // Write in the order of ids, so that a schema follows those that it refers to.
    records.sort_by_cached_key(|(_, value)| {
        value
            .as_deref()
            .and_then(Version::parse)
            .map(|version| (version.id, version.version))
    });
    if is_written_by_rest(target).await {
        return registry::with_registry(target, move |registry| registry.write(&records)).await;
    }

    let topic = target.schemas_topic();
    let cannot = |error| schemas_topic_error(target, "write to", error);
    if target.partition_count(topic) == 0 {
        target
            .create_topic(
                NewTopic::new(topic)
                    .partitions(1)
                    .set("cleanup.policy", "compact"),
                3,
            )
            .await
            .map_err(cannot)?;
    }

    append(target, &TopicPartition::new(topic, 0), records)
        .await
        .map(drop)
        .map_err(cannot)
}

/// Builds the error for a failed attempt to `verb` (such as "read") the cluster's schemas topic. It
/// advises configuring the registry's URL, so that its REST API is used instead.
fn schemas_topic_error(cluster: &Cluster, verb: &str, error: ottla_kafka::Error) -> Error {
    cluster.error_context(format!("{verb} the topic {}", cluster.schemas_topic()))(error)
        .with_advice(format_args!(
            "Add {URL} to its properties to reach its schemas by REST"
        ))
}

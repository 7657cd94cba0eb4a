//! The registry's state, built by replaying the records of `_schemas`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use ottla_base::tree::IntoTree as _;
use ottla_formats::Compatibility;
use ottla_formats::wire::Guid;
use ottla_state_topic::{ConsumerRecord, Record, State};
use serde::de::DeserializeOwned;

use crate::config::{Config, LEVEL, Members, Mode};
use crate::content::Content;
use crate::records::{DeleteSubjectValue, HighestIds, Key, ModeValue, SchemaValue, encode};
use crate::subject::{self, GLOBAL_SCOPE};

/// The most skipped records whose reasons are kept for the log.
const WARNINGS_MAX: usize = 20;

/// The registry-wide settings from the configuration file that affect responses, such as the
/// default compatibility level.
#[derive(Clone, Debug)]
pub struct Defaults {
    /// `schema.compatibility.level`
    pub(crate) compatibility: Compatibility,
    /// `mode.mutability`
    pub(crate) is_mode_mutable: bool,
    /// `schema.registry.group.id`
    pub group_id: String,
    /// `schema.validate.fields`
    pub(crate) validates_fields: bool,
}

impl Default for Defaults {
    fn default() -> Self {
        Self {
            compatibility: Compatibility::Backward,
            is_mode_mutable: true,
            validates_fields: false,
            group_id: "schema-registry".into(),
        }
    }
}

/// The schema registry's in-memory state: all subjects with their versions, schema ids,
/// configurations and modes.
#[derive(Debug, Default)]
pub struct Store {
    pub(crate) defaults: Defaults,
    /// The versions of each subject. Each list is sorted, and is never empty.
    pub(crate) subjects: BTreeMap<Arc<str>, Vec<Version>>,
    pub(crate) contexts: BTreeMap<String, Context>,
    /// The configurations by subject, by context, or by the empty name for the default context.
    pub(crate) configs: BTreeMap<String, Members>,
    pub(crate) modes: BTreeMap<String, Mode>,
    /// Pairs of a version and one that refers to it.
    references: BTreeSet<(SubjectAndVersion, SubjectAndVersion)>,
    /// The key bytes that other writers have encoded differently. Each needs its own tombstone.
    spellings: BTreeMap<Key, Vec<Bytes>>,
    skipped: u64,
    warnings: Vec<String>,
}

/// A subject and one of its versions.
pub(crate) type SubjectAndVersion = (Arc<str>, i32);

/// One registered version of a subject, with its schema, schema id and soft-deletion flag.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) guid: Guid,
    pub(crate) is_deleted: bool,
    pub(crate) timestamp: i64,
    /// The schema, which the versions with the same id share.
    pub(crate) content: Arc<Content>,
    pub(crate) unknown: BTreeMap<String, serde_json::Value>,
}

/// A schema registry context: a namespace of subjects that has its own schema ids.
#[derive(Debug, Default)]
pub(crate) struct Context {
    pub(crate) highest_id: i32,
    /// False after the context was deleted. Its highest id stays.
    pub(crate) is_listed: bool,
    uses: BTreeSet<(i32, SubjectAndVersion)>,
    guids: BTreeSet<(Guid, i32)>,
}

impl Store {
    /// Creates an empty registry state with these default settings, to which the records of the
    /// schemas topic are then applied.
    pub fn new(defaults: Defaults) -> Self {
        Self {
            defaults,
            ..Self::default()
        }
    }

    /// Returns the counts of subjects, versions and skipped records.
    pub fn counts(&self) -> (usize, usize, u64) {
        (
            self.subjects.len(),
            self.contexts
                .values()
                .map(|context| context.uses.len())
                .sum(),
            self.skipped,
        )
    }

    /// Returns messages about the `_schemas` records that could not be applied and were skipped.
    /// Only the first ones are kept.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the schema versions stored under `subject`, or an empty slice if the subject is
    /// unknown.
    pub(crate) fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    /// Looks up a version, even a soft-deleted one.
    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        let versions = self.versions(subject);
        versions.get(
            versions
                .binary_search_by_key(&number, |version| version.number)
                .ok()?,
        )
    }

    /// Returns the subject's newest version that is not soft-deleted.
    pub(crate) fn latest(&self, subject: &str) -> Option<&Version> {
        self.versions(subject)
            .iter()
            .rfind(|version| !version.is_deleted)
    }

    /// Iterates over the subject versions that use the schema `id` in the schema context `context`,
    /// each with its subject's name.
    pub(crate) fn uses(
        &self,
        context: &str,
        id: i32,
    ) -> impl Iterator<Item = (&str, &Version)> + use<'_> {
        let from = self
            .contexts
            .get(context)
            .map(|context| context.uses.range((id, (Arc::default(), 0))..));
        let uses = from
            .into_iter()
            .flatten()
            .take_while(move |(other, _)| *other == id);
        uses.filter_map(|(_, (subject, number))| {
            Some((&**subject, self.version(subject, *number)?))
        })
    }

    /// Iterates over the ids under which the schema with this GUID is registered in the schema
    /// context.
    pub(crate) fn ids_of_guid(
        &self,
        context: &str,
        guid: Guid,
    ) -> impl Iterator<Item = i32> + use<'_> {
        let found = self
            .contexts
            .get(context)
            .map(|context| context.guids.range((guid, 0)..=(guid, i32::MAX)));
        found.into_iter().flatten().map(|(_, id)| *id)
    }

    /// Lists the schema versions that reference version `number` of `subject`, each with its own
    /// subject.
    pub(crate) fn referrers(
        &self,
        subject: &str,
        number: i32,
    ) -> impl Iterator<Item = (&str, &Version)> + use<'_> {
        let target: SubjectAndVersion = (subject.into(), number);
        let pairs = self
            .references
            .range((target.clone(), (Arc::default(), 0))..);
        let pairs = pairs.take_while(move |(other, _)| *other == target);
        pairs.filter_map(|(_, (subject, number))| {
            Some((&**subject, self.version(subject, *number)?))
        })
    }

    /// Returns the configuration that applies to `scope`, including inherited settings, as the
    /// fields of a JSON object. `scope` is a subject, a context or the whole registry.
    pub(crate) fn effective_config(&self, scope: &str) -> Members {
        let mut members =
            Members::from_iter([(LEVEL.to_owned(), self.defaults.compatibility.name().into())]);
        for scope in enclosing_scopes(scope).iter().rev() {
            members.extend(self.configs.get(scope).cloned().unwrap_or_default());
        }
        members
    }

    /// Returns the effective configuration of a subject, a context or the whole registry, including
    /// inherited settings.
    pub(crate) fn config_in_scope(&self, scope: &str) -> Config {
        // Each configuration was validated before it was stored.
        Config::from_members(&self.effective_config(scope)).unwrap_or_default()
    }

    /// Returns the mode in force for a subject or context: its own, or else the one inherited from
    /// its context or the registry. `READONLY_OVERRIDE` at any of these levels takes precedence.
    pub(crate) fn mode_in_scope(&self, scope: &str) -> Mode {
        let modes = enclosing_scopes(scope).map(|scope| self.modes.get(&scope).copied());
        if modes.contains(&Some(Mode::ReadOnlyOverride)) {
            Mode::ReadOnlyOverride
        } else {
            modes.into_iter().flatten().next().unwrap_or_default()
        }
    }

    /// Builds the tombstones that delete `keys` from the schemas topic. Compaction compares bytes,
    /// so a key that was serialised in several ways gets a tombstone for each. When a schema is
    /// deleted, a record of the highest ids comes first, to prevent their reuse.
    pub(crate) fn tombstones(&self, keys: impl IntoIterator<Item = Key>) -> Vec<Record> {
        let mut records = Vec::new();
        let mut has_schema = false;
        for key in keys {
            has_schema |= matches!(key, Key::Schema { .. });
            records.extend(
                self.spellings
                    .get(&key)
                    .into_iter()
                    .flatten()
                    .cloned()
                    .map(Record::tombstone),
            );
            records.push(Record::tombstone(key.encode()));
        }

        if has_schema {
            records.splice(..0, self.highest_ids());
        }
        records
    }

    /// Builds a `_schemas` record with the highest schema id of each context, so that the ids of
    /// deleted schemas are not reused. Returns `None` if there are no contexts.
    pub fn highest_ids(&self) -> Option<Record> {
        let highest_ids = self
            .contexts
            .iter()
            .map(|(name, context)| (name.clone(), context.highest_id))
            .into_map();
        let value = HighestIds {
            version: HighestIds::VERSION,
            highest_ids,
        };
        (!self.contexts.is_empty()).then(|| Record::new(Key::Noop.encode(), encode(&value)))
    }

    /// Exports the store as records of the schemas topic: one for each schema version and each
    /// configuration.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let versions = self
            .subjects
            .iter()
            .flat_map(|(name, all)| all.iter().map(|version| version.to_record(name)));
        versions.chain(self.configs.iter().map(|(scope, members)| {
            let subject = serde_json::Value::from(&**scope);
            let mut sorted = members
                .iter()
                .map(|(name, value)| (&**name, value))
                .into_map();
            if !scope.is_empty() {
                sorted.insert("subject", &subject);
            }
            Record::new(Key::Config(scope.clone()).encode(), encode(&sorted))
        }))
    }

    /// Applies one record of `_schemas` to the store. The error says why it has to be skipped.
    fn replay(&mut self, record: &ConsumerRecord) -> Result<(), String> {
        let bytes = record.key.as_deref().ok_or("it has no key")?;
        let (key, expected_offset) =
            Key::decode(bytes).map_err(|reason| format!("its key: {reason}"))?;
        self.track_key_encoding(&key, bytes, record.value.is_some());
        let Some(value) = record.value.as_deref() else {
            self.remove(&key);
            return Ok(());
        };
        if expected_offset.is_some_and(|offset| offset != record.offset) {
            return Ok(());
        }

        match key {
            Key::Schema { subject, version } => {
                self.put_version(&subject, version, value, record.timestamp)?;
            }
            Key::Config(scope) => {
                let mut members: Members = decode(value)?;
                members.retain(|name, value| {
                    !value.is_null() && !matches!(&**name, "subject" | "offset" | "ts")
                });
                Config::from_members(&members).map_err(|error| format!("its value: {error}"))?;
                self.configs.insert(scope, members);
            }
            Key::Mode(scope) => {
                self.modes.insert(scope, decode::<ModeValue>(value)?.mode);
            }
            Key::DeleteSubject(subject) => {
                let last = decode::<DeleteSubjectValue>(value)?.version;
                let versions = self.subjects.get_mut(&*subject).into_iter().flatten();
                for version in versions.filter(|version| version.number <= last) {
                    version.is_deleted = true;
                }
            }
            Key::ClearSubject(scope) => self
                .deleted_in_scope(&scope)
                .iter()
                .for_each(|key| self.remove(key)),
            Key::Context(name) => self.context_mut(&name).is_listed = true,
            Key::Noop => {
                for (name, id) in decode::<HighestIds>(value).unwrap_or_default().highest_ids {
                    let context = self.context_mut(&name);
                    context.highest_id = context.highest_id.max(id);
                }
            }
            Key::Other => {}
        }
        Ok(())
    }

    /// Returns the record keys of the soft-deleted schema versions in `scope`, which is a subject,
    /// a context or the whole registry.
    pub(crate) fn deleted_in_scope(&self, scope: &str) -> Vec<Key> {
        let subjects = self
            .subjects
            .iter()
            .filter(|(name, _)| subject::is_in_scope(name, scope));
        let versions = subjects
            .flat_map(|(name, versions)| versions.iter().map(move |version| (name, version)));
        versions
            .filter(|(_, version)| version.is_deleted)
            .map(|(name, version)| version.key(name))
            .collect()
    }

    /// Remembers how another registry serialised `key` in `_schemas`, if its `bytes` differ from
    /// this registry's encoding. Compaction removes the record only if a later tombstone has the
    /// same key bytes. Reading that tombstone (`has_value` is false) forgets the bytes.
    fn track_key_encoding(&mut self, key: &Key, bytes: &[u8], has_value: bool) {
        let can_be_deleted = matches!(
            key,
            Key::Schema { .. } | Key::Config(_) | Key::Mode(_) | Key::Context(_)
        );
        if !can_be_deleted || bytes == key.encode() {
            return;
        }

        let spellings = self.spellings.entry(key.clone()).or_default();
        spellings.retain(|spelling| spelling != bytes);
        // A copy, since a slice would keep the whole fetch in memory.
        if has_value {
            spellings.push(Bytes::copy_from_slice(bytes));
        }
        if spellings.is_empty() {
            self.spellings.remove(key);
        }
    }

    /// Adds or replaces version `number` of a subject, from the JSON value of its record. Fails if
    /// that is malformed, or its id already belongs to another schema.
    fn put_version(
        &mut self,
        subject: &str,
        number: i32,
        value: &[u8],
        timestamp: i64,
    ) -> Result<(), String> {
        let mut version = Version::decode(number, value, timestamp)?;
        let context = subject::context_of(subject);
        let id = version.id;
        if let Some((_, other)) = self.uses(context, id).next() {
            if other.content.text != version.content.text {
                return Err(format!(
                    "an earlier record has given the id {id} to another schema"
                ));
            } else if other.content == version.content {
                version.content = Arc::clone(&other.content);
            }
        }

        self.remove_version(subject, number);
        let name = self
            .subjects
            .get_key_value(subject)
            .map_or_else(|| subject.into(), |(name, _)| name.clone());
        self.references.extend(version.references(&name));

        let context = self.context_mut(context);
        context.highest_id = context.highest_id.max(id);
        context.is_listed = true;
        context.uses.insert((id, (name.clone(), number)));
        context.guids.insert((version.guid, id));

        let versions = self
            .subjects
            .entry(name)
            .or_insert_with(|| Vec::with_capacity(1));
        versions.insert(
            versions.partition_point(|other| other.number < number),
            version,
        );
        Ok(())
    }

    /// Applies a tombstone from the schemas topic, removing the schema version, configuration or
    /// mode that `key` names. A context (a namespace of subjects) is only hidden from the list of
    /// contexts.
    fn remove(&mut self, key: &Key) {
        match key {
            Key::Schema { subject, version } => self.remove_version(subject, *version),
            Key::Config(scope) => {
                self.configs.remove(scope);
            }
            Key::Mode(scope) => {
                self.modes.remove(scope);
            }
            Key::Context(name) => self.context_mut(name).is_listed = false,
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Noop | Key::Other => {}
        }
    }

    /// Removes version `number` of `subject` from the registry's in-memory state. The subject goes
    /// too if that was its last version.
    fn remove_version(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else {
            return;
        };
        let Ok(index) = versions.binary_search_by_key(&number, |version| version.number) else {
            return;
        };
        let version = versions.remove(index);
        let name = Arc::<str>::from(subject);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }

        for pair in version.references(&name) {
            _ = self.references.remove(&pair);
        }
        let context = subject::context_of(subject);
        self.context_mut(context)
            .uses
            .remove(&(version.id, (name, number)));

        if self
            .uses(context, version.id)
            .all(|(_, other)| other.guid != version.guid)
        {
            self.context_mut(context)
                .guids
                .remove(&(version.guid, version.id));
        }
    }

    /// Returns the schema context with this name, creating it if needed.
    fn context_mut(&mut self, name: &str) -> &mut Context {
        self.contexts.entry(name.to_owned()).or_default()
    }
}

impl State for Store {
    fn apply(&mut self, record: ConsumerRecord) {
        if let Err(reason) = self.replay(&record) {
            self.skipped += 1;
            if self.warnings.len() < WARNINGS_MAX {
                let ConsumerRecord { topic, offset, .. } = record;
                self.warnings.push(format!(
                    "the record at offset {offset} of {topic} is skipped: {reason:.300}"
                ));
            }
        }
    }
}

impl Version {
    /// Builds the `_schemas` record key for this version of `subject`.
    pub(crate) fn key(&self, subject: &str) -> Key {
        Key::Schema {
            subject: subject.to_owned(),
            version: self.number,
        }
    }

    /// Builds the `_schemas` record that stores this version of `subject`.
    pub(crate) fn to_record(&self, subject: &str) -> Record {
        let value = SchemaValue {
            subject: subject.into(),
            version: self.number,
            id: self.id,
            schema_type: self.content.format,
            references: self.content.references.clone(),
            metadata: self.content.metadata.clone(),
            rule_set: self.content.rule_set.clone(),
            schema: (*self.content.text).into(),
            deleted: self.is_deleted,
            unknown: self.unknown.clone(),
        };
        Record::new(self.key(subject).encode(), encode(&value))
    }

    /// Decodes version `number` of a subject from the JSON value of its record in the registry's
    /// topic.
    fn decode(number: i32, value: &[u8], timestamp: i64) -> Result<Self, String> {
        let mut value: SchemaValue<'_> = decode(value)?;
        if value.id < 0 {
            return Err("its id is negative".to_owned());
        }

        let content = Content {
            format: value.schema_type,
            text: value.schema.into(),
            references: value.references,
            metadata: value.metadata,
            rule_set: value.rule_set,
            forms: OnceLock::new(),
        };

        // Confluent stores the digest if it has encrypted sensitive metadata.
        let stored = value
            .unknown
            .get("md5")
            .and_then(|md5| BASE64_STANDARD.decode(md5.as_str()?).ok());
        let guid = stored
            .and_then(|bytes| bytes.try_into().ok())
            .map_or_else(|| content.guid(), Guid);
        let unknown = std::mem::take(&mut value.unknown).into_iter();
        let unknown = unknown
            .filter(|(name, _)| !matches!(&**name, "offset" | "ts"))
            .into_map();
        Ok(Self {
            number,
            id: value.id,
            guid,
            is_deleted: value.deleted,
            timestamp,
            content: content.into(),
            unknown,
        })
    }

    /// Yields `(referenced, referrer)` for each schema that this version references. The referrer
    /// is always this version of `subject`.
    fn references(
        &self,
        subject: &Arc<str>,
    ) -> impl Iterator<Item = (SubjectAndVersion, SubjectAndVersion)> {
        self.content.references.iter().map(|reference| {
            let target = subject::qualify(subject::context_of(subject), &reference.subject);
            (
                (target.into(), reference.version),
                (Arc::clone(subject), self.number),
            )
        })
    }
}

/// Returns the scopes in which to look for a setting, most specific first: the subject or context
/// `scope`, then its context, then the whole registry.
fn enclosing_scopes(scope: &str) -> [String; 3] {
    [
        scope.to_owned(),
        subject::join(subject::context_of(scope), ""),
        GLOBAL_SCOPE.to_owned(),
    ]
}

/// Parses the JSON value of a `_schemas` record.
fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|error| format!("its value: {error}"))
}

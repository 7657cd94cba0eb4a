//! The settings of serializers and deserializers, under Confluent's keys.

use super::{CACHED_SCHEMAS, Error, Keys, Result};
use crate::codec::Options;

/// The serialiser and deserialiser settings that choose a record's subject and schema in the
/// registry. The defaults are Confluent's.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// Whether keys are written and read, or values.
    pub is_key: bool,
    /// `key.subject.name.strategy` or `value.subject.name.strategy`
    pub strategy: Strategy,
    /// `auto.register.schemas`: a writer registers its schema. This overrides `use_id` and
    /// `use_latest`.
    pub auto_register: bool,
    /// `use.schema.id`: a writer uses this schema.
    pub use_id: Option<i32>,
    /// `use.latest.version`: writers and readers use the latest version that they first see.
    pub use_latest: bool,
    /// `id.compatibility.strict`: the schema of `use_id` must be able to read the writer's own.
    pub id_strict: bool,
    /// `latest.compatibility.strict`: the schema of `use_latest` must be able to read the writer's
    /// own.
    pub latest_strict: bool,
    /// `normalize.schemas`
    pub normalize: bool,
    /// `value.schema.id.serializer=HeaderSchemaIdSerializer`: a header has the GUID.
    pub id_in_header: bool,
    /// Whether a reader's [`Schema`](crate::Schema) gets the subject's version, at the cost of one
    /// more request.
    pub fetch_versions: bool,
    /// `max.schemas.per.subject`: how many schemas are kept.
    pub cached_schemas: usize,
    /// The translation of schemas and values.
    pub options: Options,
}

/// A subject name strategy, which derives a schema's subject from the topic name, the record name
/// or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strategy {
    /// `TopicNameStrategy`: `orders-value`
    #[default]
    Topic,
    /// `RecordNameStrategy`: `shop.Order`
    Record,
    /// `TopicRecordNameStrategy`: `orders-shop.Order`
    TopicRecord,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            is_key: false,
            strategy: Strategy::Topic,
            auto_register: true,
            use_id: None,
            use_latest: false,
            id_strict: true,
            latest_strict: true,
            normalize: false,
            id_in_header: false,
            fetch_versions: false,
            cached_schemas: CACHED_SCHEMAS,
            options: Options::default(),
        }
    }
}

impl Settings {
    /// Reads the settings, including the codec's [`Options`], from Confluent's configuration
    /// properties. `is_key` selects those for record keys rather than values.
    pub fn from_keys(keys: &Keys, is_key: bool) -> Result<Self> {
        let flag = |key: &str, default| {
            keys.flag(key, default)
                .map_err(|message| Error::setting(key, message))
        };
        let mut options = Options::default();
        for known in Options::FLAGS {
            let field = (known.field)(&mut options);
            *field = flag(known.key, *field)?;
        }

        options.numeric_decimals = choice(
            keys,
            "decimal.format",
            &[("BASE64", false), ("NUMERIC", true)],
        )?;

        let side = key_or_value(is_key);
        let strategies = [
            ("TopicNameStrategy", Strategy::Topic),
            ("RecordNameStrategy", Strategy::Record),
            ("TopicRecordNameStrategy", Strategy::TopicRecord),
            // A registry without associations makes this one fall back to the topic's name.
            ("AssociatedNameStrategy", Strategy::Topic),
        ];
        let places = [
            ("PrefixSchemaIdSerializer", false),
            ("HeaderSchemaIdSerializer", true),
        ];
        Ok(Self {
            is_key,
            strategy: choice(keys, &format!("{side}.subject.name.strategy"), &strategies)?,
            auto_register: flag("auto.register.schemas", true)?,
            use_id: Some(number(keys, "use.schema.id", -1)?).filter(|id| *id >= 0),
            use_latest: flag("use.latest.version", false)?,
            id_strict: flag("id.compatibility.strict", true)?,
            latest_strict: flag("latest.compatibility.strict", true)?,
            normalize: flag("normalize.schemas", false)?,
            id_in_header: choice(keys, &format!("{side}.schema.id.serializer"), &places)?,
            fetch_versions: false,
            cached_schemas: number(keys, "max.schemas.per.subject", CACHED_SCHEMAS)?,
            options,
        })
    }

    /// Returns the subject for a topic's keys or values by the configured naming strategy. `record`
    /// is the schema's full name. Fails if the strategy needs that name and there is none.
    pub fn subject(&self, topic: &str, record: Option<&str>) -> Result<String> {
        let side = key_or_value(self.is_key);
        match (self.strategy, record) {
            (Strategy::Topic, _) => Ok(format!("{topic}-{side}")),
            (Strategy::Record, Some(record)) => Ok(record.to_owned()),
            (Strategy::TopicRecord, Some(record)) => Ok(format!("{topic}-{record}")),
            (_, None) => Err(Error::setting(
                &format!("{side}.subject.name.strategy"),
                "The subject is to be named after the record, but the schema has no name.",
            )),
        }
    }
}

/// Returns "key" or "value".
fn key_or_value(is_key: bool) -> &'static str {
    if is_key { "key" } else { "value" }
}

/// Parses the setting `key` as a number, or returns `default` if it is not set.
pub(super) fn number<N: std::str::FromStr>(keys: &Keys, key: &str, default: N) -> Result<N> {
    let wrong = |_| Error::setting(key, keys.blame(key, "it is no number, or out of range"));
    keys.get(key)
        .map_or(Ok(default), |text| text.parse().map_err(wrong))
}

/// Returns the entry of `choices` that the setting `key` names, or the first entry if it is unset.
/// A Java class name is matched without its package.
pub(super) fn choice<T: Copy>(keys: &Keys, key: &str, choices: &[(&str, T)]) -> Result<T> {
    let given = keys.get(key).and_then(|text| text.rsplit('.').next());
    let found = choices
        .iter()
        .find(|(name, _)| given.is_none_or(|given| given.eq_ignore_ascii_case(name)));
    found.map(|(_, choice)| *choice).ok_or_else(|| {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        Error::setting(
            key,
            keys.blame(key, format_args!("Ottla has only {}", names.join(", "))),
        )
    })
}

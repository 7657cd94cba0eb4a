//! The content of a version, which decides its id: text, references, metadata and rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use md5::{Digest as _, Md5};
use ottla_formats::wire::Guid;
use ottla_formats::{Format, Reference};
use serde::{Deserialize, Deserializer, Serialize};

use crate::rules::RuleSet;

/// The property of metadata that holds the version, if a registration has named one.
const VERSION_PROPERTY: &str = "confluent:version";

/// The parts of a schema version that decide its id: format, text, references, metadata and rules.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) format: Format,
    pub(crate) text: Box<str>,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Box<Metadata>>,
    pub(crate) rule_set: Option<Box<RuleSet>>,
    /// The digests of equivalent texts, computed at the first lookup that finds no equal text.
    /// `None` if the text cannot be parsed.
    pub(crate) forms: OnceLock<Option<Box<SchemaDigests>>>,
}

/// The digests of a schema's canonical, normalised and reference-resolved texts, by which
/// equivalent schemas are found.
#[derive(Clone, Debug)]
pub(crate) struct SchemaDigests {
    pub(crate) canonical: Guid,
    pub(crate) normal: Guid,
    /// The digest of the text with its references written out, as Java's Avro serializer sends it.
    pub(crate) resolved: Option<Guid>,
}

impl Content {
    /// Computes the GUID, an MD5 as in Confluent's registry. Clients find a schema by the GUID in a
    /// record's header.
    pub(crate) fn guid(&self) -> Guid {
        let mut md5 = Md5::new_with_prefix(&*self.text);
        for Reference {
            name,
            subject,
            version,
            ..
        } in &self.references
        {
            md5.update(name);
            md5.update(subject);
            md5.update(version.to_be_bytes());
        }

        if let Some(Metadata {
            tags,
            properties,
            sensitive,
        }) = self.metadata.as_deref()
        {
            md5.update([1]);
            let tags = tags
                .iter()
                .flat_map(|(path, tags)| std::iter::once(path).chain(tags));
            let properties = properties.iter().flat_map(|(key, value)| [key, value]);
            for text in tags.chain(properties).chain(sensitive) {
                md5.update(text);
            }
        }

        if let Some(rule_set) = &self.rule_set {
            md5.update([1]);
            rule_set.digest(&mut md5);
        }
        Guid(md5.finalize().into())
    }
}

/// Compares whole contents. Equal digests are not enough, since an MD5 collision can be crafted.
impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        (self.format, &self.text, &self.references)
            == (other.format, &other.text, &other.references)
            && (&self.metadata, &self.rule_set) == (&other.metadata, &other.rule_set)
    }
}

/// Computes the MD5 of a schema's text.
pub(crate) fn digest(text: &str) -> Guid {
    Guid(Md5::digest(text).into())
}

/// The user-supplied metadata of a schema version: its tags, its properties, and the names of the
/// sensitive properties.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    sensitive: BTreeSet<String>,
}

impl Metadata {
    /// Merges `later` into this schema metadata. Where both have the same key, the entry of `later`
    /// wins.
    pub(crate) fn merged(mut self: Box<Self>, later: Self) -> Box<Self> {
        self.tags.extend(later.tags);
        self.properties.extend(later.properties);
        self.sensitive.extend(later.sensitive);
        self
    }

    /// Returns whether the metadata has the property that states the schema's version number.
    pub(crate) fn has_version(&self) -> bool {
        self.properties.contains_key(VERSION_PROPERTY)
    }

    /// Stores a schema's version number in the metadata property named by `VERSION_PROPERTY`.
    pub(crate) fn set_version(&mut self, version: i32) {
        self.properties
            .insert(VERSION_PROPERTY.to_owned(), version.to_string());
    }

    /// Tells whether the schema metadata in a request, `given`, equals the `stored` metadata. A
    /// version property is ignored if only `stored` has one.
    pub(crate) fn matches(given: Option<&Self>, stored: Option<&Self>) -> bool {
        match stored {
            Some(stored) if stored.has_version() && !given.is_some_and(Self::has_version) => {
                let mut stored = stored.clone();
                stored.properties.remove(VERSION_PROPERTY);
                stored == given.cloned().unwrap_or_default()
            }
            _ => given == stored,
        }
    }
}

/// Deserializes `null` as the default, since clients send `null` for an empty list.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

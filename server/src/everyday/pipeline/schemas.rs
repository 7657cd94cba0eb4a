//! `schemas/SUBJECT.avsc`, `.proto` or `.json`, with the subject's settings beside it, and
//! `registry.properties`.
//!
//! Versions are numbered anew in each registry. So a reference names a file, and an earlier version
//! that is still referred to is the file `SUBJECT@N`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use ottla_formats::json::Json;
use ottla_formats::registry::{Definition, ErrorKind, HttpRegistry, Registered, Registry as _};
use ottla_formats::{Format, ParsedSchema, Reference, SchemaError};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::Step;
use super::folder::{File, Folder, Settings, Texts, escape_name, properties, unescape_name};
use super::services::{Connection, text};
use crate::everyday::{Result, check_decoded, message};

const COMPATIBILITY: &str = "compatibility";
const REFERENCE: &str = "reference.";
const DEFAULT_LEVEL: &str = "BACKWARD";
const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];

#[derive(Default)]
pub(super) struct Schemas {
    /// Each schema stands after those that it refers to, and after its subject's earlier ones.
    schemas: Vec<Schema>,
    /// The compatibility of each subject that names one, and of the registry under `None`.
    levels: BTreeMap<Option<String>, String>,
}

struct Schema {
    path: String,
    stem: String,
    subject: String,
    definition: Definition,
    /// The name of each reference, with the index of its schema.
    references: Vec<(String, usize)>,
    parsed: ParsedSchema,
}

pub(super) fn read(folder: &Folder) -> Result<Schemas> {
    let mut schemas = Schemas::default();
    for file in folder.files("registry.properties") {
        schemas.read_level(None, &file.settings()?.trimmed())?;
    }

    let mut settings = BTreeMap::new();
    let mut files = BTreeMap::new();
    for file in folder.files("schemas") {
        if file.extension == "properties" {
            let own = file.settings()?.trimmed();
            schemas.read_level(Some(subject_and_order(&file.stem).0), &own)?;
            settings.insert(subject_and_order(&file.stem), own);
        } else if let Some(other) = files.insert(subject_and_order(&file.stem), file) {
            return Err(file.blame(1, format!("{} is of the same subject", other.path)));
        }
    }

    // Each round takes the files whose references have all been taken.
    let mut left = Vec::from_iter(files.into_values());
    while !left.is_empty() {
        let mut waiting = Vec::<&File>::new();
        let mut first_fault = None;
        for file in &left {
            let subject = subject_and_order(&file.stem).0;
            let is_next = waiting
                .iter()
                .all(|earlier| subject_and_order(&earlier.stem).0 != subject);
            match schemas.find_references(settings.get(&subject_and_order(&file.stem))) {
                Ok(references) if is_next => schemas.add(file, subject, references)?,
                found => {
                    first_fault = first_fault.or(found.err());
                    waiting.push(file);
                }
            }
        }
        if waiting.len() == left.len() {
            return Err(first_fault.unwrap_or_default());
        }
        left = waiting;
    }
    Ok(schemas)
}

/// Splits a file's stem into its subject and its place among that subject's versions.
fn subject_and_order(stem: &str) -> (String, u32) {
    let earlier = stem
        .rsplit_once('@')
        .and_then(|(subject, order)| Some((subject, order.parse().ok()?)));
    let (subject, order) = earlier.unwrap_or((stem, u32::MAX));
    (unescape_name(subject), order)
}

impl Schemas {
    pub(super) fn is_empty(&self) -> bool {
        self.schemas.is_empty()
    }

    fn read_level(&mut self, subject: Option<String>, settings: &Settings) -> Result<()> {
        let is_known = |key: &&String| {
            *key == COMPATIBILITY || subject.is_some() && key.starts_with(REFERENCE)
        };
        if let Some(key) = settings.values.keys().find(|key| !is_known(key)) {
            return Err(settings.blame(
                key,
                format!("the keys are {COMPATIBILITY}, and a schema's {REFERENCE}NAME"),
            ));
        }
        if let Some(level) = settings.get(COMPATIBILITY).map(str::to_uppercase) {
            if !LEVELS.contains(&&*level) {
                return Err(
                    settings.blame(COMPATIBILITY, format!("it is one of {}", LEVELS.join(", ")))
                );
            }
            self.levels.insert(subject, level);
        }
        Ok(())
    }

    /// Finds the schemas that a file refers to among those that are read already.
    fn find_references(&self, settings: Option<&Settings>) -> Result<Vec<(String, usize)>> {
        let mut references = Vec::new();
        let Some(settings) = settings else {
            return Ok(references);
        };
        for (key, stem) in &settings.values {
            if let Some(name) = key.strip_prefix(REFERENCE) {
                let index = self
                    .schemas
                    .iter()
                    .position(|schema| subject_and_order(&schema.stem) == subject_and_order(stem));
                let missing = || {
                    settings.blame(
                        key,
                        format!("no schema has the file name {stem}, or it refers back"),
                    )
                };
                references.push((name.to_owned(), index.ok_or_else(missing)?));
            }
        }
        Ok(references)
    }

    fn add(
        &mut self,
        file: &File,
        subject: String,
        references: Vec<(String, usize)>,
    ) -> Result<()> {
        let format = match &*file.extension {
            "avsc" => Format::Avro,
            "proto" => Format::Protobuf,
            _ => Format::Json,
        };
        let referenced = Vec::from_iter(
            references
                .iter()
                .map(|(name, index)| (&**name, &self.schemas[*index].parsed)),
        );
        let parsed = ParsedSchema::parse(format, &file.text, &referenced)
            .map_err(|error| file.blame(line_of(&error), error))?;
        check_decoded(parsed.canonical()).map_err(|why| file.blame(1, why))?;

        self.schemas.push(Schema {
            path: file.path.clone(),
            stem: file.stem.clone(),
            subject,
            definition: Definition::new(format, &file.text),
            references,
            parsed,
        });
        Ok(())
    }

    pub(super) fn plan<'a>(&'a self, connection: &'a Connection) -> Result<Vec<Step<'a>>> {
        let mut steps = Vec::new();
        if self.schemas.is_empty() && self.levels.is_empty() {
            return Ok(steps);
        }

        let registry = connection.registry()?;
        let mut new_levels = BTreeSet::new();
        for (subject, level) in &self.levels {
            let subject = subject.as_deref();
            if own_level(registry, subject)?.as_ref() != Some(level) {
                new_levels.insert(subject);
                let summary = format!(
                    "Set the compatibility of {} to {level}",
                    subject.unwrap_or("the registry")
                );
                steps.push(Step::new(summary, move || {
                    let body = json!({COMPATIBILITY: level});
                    let set =
                        registry.request::<Value>(&Method::PUT, &config_path(subject), Some(&body));
                    set.map(drop).map_err(message)
                }));
            }
        }

        for schema in &self.schemas {
            let (subject, path) = (&schema.subject, &schema.path);
            let definition = self.resolve(schema, registry)?;
            if let Some(definition) = &definition {
                if let Some(found) = find(registry, subject, definition)? {
                    schema.check_is_latest(&found, registry)?;
                    continue;
                }
                let faults = match registry.test_compatibility(subject, definition) {
                    Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
                    tested => tested.map_err(|error| format!("{path}:1: {error}"))?,
                };
                if !faults.is_empty()
                    && !new_levels.contains(&None)
                    && !new_levels.contains(&Some(subject))
                {
                    return Err(format!(
                        "{path}:1: it is not compatible with {subject}: {}",
                        faults.join(" ")
                    ));
                }
            }

            steps.push(Step::new(
                format!("Register {path} under {subject}"),
                move || {
                    let definition = self
                        .resolve(schema, registry)?
                        .ok_or("a schema that it refers to is gone")?;
                    registry
                        .register(subject, &definition, false)
                        .map(drop)
                        .map_err(message)
                },
            ));
        }
        Ok(steps)
    }

    /// Gives a schema's references their versions in this registry. Returns `None` if one of them
    /// is not registered yet.
    fn resolve(&self, schema: &Schema, registry: &HttpRegistry) -> Result<Option<Definition>> {
        let mut references = Vec::new();
        for (name, index) in &schema.references {
            let other = &self.schemas[*index];
            let Some(definition) = self.resolve(other, registry)? else {
                return Ok(None);
            };
            let Some(found) = find(registry, &other.subject, &definition)? else {
                return Ok(None);
            };
            let reference =
                json!({"name": name, "subject": other.subject, "version": found.version});
            references.push(serde_json::from_value(reference).map_err(message)?);
        }
        Ok(Some(schema.definition.clone().with_references(references)))
    }
}

impl Schema {
    /// Fails if the subject has a later version, since no registration makes this one the latest.
    fn check_is_latest(&self, found: &Registered, registry: &HttpRegistry) -> Result<()> {
        let Self { path, subject, .. } = self;
        let latest = registry.version(subject, None).map_err(message)?.version;
        if latest == found.version || subject_and_order(&self.stem).1 != u32::MAX {
            return Ok(());
        }
        Err(format!(
            "{path}:1: this is version {} of {subject}, whose latest is {latest}. Export that, or delete the later versions",
            found.version
        ))
    }
}

/// Returns the line of a schema's fault, or 1 if its place is a path.
fn line_of(error: &SchemaError) -> usize {
    let number = error
        .place
        .trim_start_matches("line ")
        .split(|it: char| !it.is_ascii_digit())
        .next();
    number.and_then(|number| number.parse().ok()).unwrap_or(1)
}

/// Looks a schema up. A file's references are in the order of their names, so several are compared
/// in their normal form too.
fn find(
    registry: &HttpRegistry,
    subject: &str,
    definition: &Definition,
) -> Result<Option<Registered>> {
    for normalize in [false, true]
        .into_iter()
        .take(1 + usize::from(definition.references.len() > 1))
    {
        match registry.lookup(subject, definition, normalize) {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            found => {
                return found
                    .map(Some)
                    .map_err(|error| format!("{subject}: {error}"));
            }
        }
    }
    Ok(None)
}

fn config_path(subject: Option<&str>) -> String {
    subject.map_or("/config".to_owned(), |subject| {
        format!("/config/{}", utf8_percent_encode(subject, NON_ALPHANUMERIC))
    })
}

/// Returns the compatibility that a subject, or the registry, has of its own.
fn own_level(registry: &HttpRegistry, subject: Option<&str>) -> Result<Option<String>> {
    match registry.request::<Value>(&Method::GET, &config_path(subject), None) {
        Ok(config) => {
            Ok(Some(text(&config["compatibilityLevel"]).to_owned()).filter(|it| !it.is_empty()))
        }
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// Exports each subject's latest schema, unless the topic that it is named after `is_made_by_others`
/// and no other schema refers to it.
pub(super) fn export(
    is_made_by_others: impl Fn(&str) -> bool,
    connection: &Connection,
    texts: &mut Texts,
) -> Result<()> {
    let registry = connection.registry()?;
    if let Some(level) = own_level(registry, None)?.filter(|level| level != DEFAULT_LEVEL) {
        texts.insert(
            "registry.properties".to_owned(),
            properties([(COMPATIBILITY, level)]),
        );
    }

    let mut latest = BTreeMap::new();
    let mut unread = Vec::new();
    for subject in registry.subjects().map_err(message)? {
        if let Some(level) = own_level(registry, Some(&subject))? {
            let path = format!("schemas/{}.properties", escape_name(&subject));
            texts.insert(path, properties([(COMPATIBILITY, level)]));
        }
        let version = registry.version(&subject, None).map_err(message)?.version;
        let topic = subject
            .strip_suffix("-value")
            .or(subject.strip_suffix("-key"));
        if !topic.is_some_and(&is_made_by_others) {
            unread.push((subject.clone(), version));
        }
        latest.insert(subject, version);
    }

    let version_of = |reference: &Reference| match reference.version {
        -1 => latest.get(&reference.subject).copied().unwrap_or(-1),
        version => version,
    };
    let mut definitions = BTreeMap::new();
    while let Some(key) = unread.pop() {
        if let Entry::Vacant(new) = definitions.entry(key) {
            let (subject, version) = new.key();
            let definition = registry
                .version(subject, Some(*version))
                .map_err(message)?
                .definition;
            unread.extend(
                definition
                    .references
                    .iter()
                    .map(|it| (it.subject.clone(), version_of(it))),
            );
            new.insert(definition);
        }
    }

    let stem = |subject: &String, version: i32| {
        if latest.get(subject) == Some(&version) {
            return escape_name(subject);
        }
        let order = definitions
            .keys()
            .filter(|it| it.0 == *subject && it.1 <= version)
            .count();
        format!("{}@{order}", escape_name(subject))
    };
    for ((subject, version), definition) in &definitions {
        let path = format!("schemas/{}", stem(subject, *version));
        let references = definition.references.iter();
        let references = references.map(|it| {
            (
                format!("{REFERENCE}{}", it.name),
                stem(&it.subject, version_of(it)),
            )
        });
        if !definition.references.is_empty() {
            *texts.entry(format!("{path}.properties")).or_default() +=
                &properties(BTreeMap::from_iter(references));
        }

        let (extension, text) = match (definition.format, Json::parse(&definition.text)) {
            (Format::Avro, Ok(json)) => ("avsc", format!("{json:#}")),
            (Format::Json, Ok(json)) => ("json", format!("{json:#}")),
            _ => ("proto", definition.text.clone()),
        };
        texts.insert(
            format!("{path}.{extension}"),
            text.trim_end().to_owned() + "\n",
        );
    }
    Ok(())
}

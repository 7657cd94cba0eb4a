//! `schemas/SUBJECT.avsc`, `.proto` or `.json`, with the subject's settings beside it, and
//! `registry.properties`.
//!
//! Versions are numbered anew in each registry. So a reference names a file, and an earlier version
//! that is still referred to is the file `SUBJECT@N`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use ottla_formats::json::Json;
use ottla_formats::registry::{ErrorKind, HttpRegistry, Registry as _};
use ottla_formats::{Format, ParsedSchema, Reference, SchemaError};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::Step;
use super::folder::{File, Folder, Settings, Texts, escape_name, properties, unescape_name};
use super::services::{Connection, items, text};
use crate::everyday::{Result, check_decoded, message};

const COMPATIBILITY: &str = "compatibility";
const REFERENCE: &str = "reference.";
/// The parts of a data contract beside its schema, as the registry's JSON.
const CONTRACT: [&str; 2] = ["metadata", "ruleSet"];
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
    /// The body that registers it, without its references.
    body: Value,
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
            let own = settings.get(&subject_and_order(&file.stem));
            match schemas.find_references(own) {
                Ok(references) if is_next => schemas.add(file, own, subject, references)?,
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
            *key == COMPATIBILITY
                || subject.is_some()
                    && (key.starts_with(REFERENCE) || CONTRACT.contains(&key.as_str()))
        };
        if let Some(key) = settings.values.keys().find(|key| !is_known(key)) {
            return Err(settings.blame(
                key,
                format!("the keys are {COMPATIBILITY}, and a schema's {REFERENCE}NAME, metadata and ruleSet"),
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
        // A registry tells schemas apart by the order of their references.
        let mut lines = Vec::from_iter(&settings.values);
        lines.sort_by_key(|(key, _)| settings.lines.get(*key));
        for (key, stem) in lines {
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
        settings: Option<&Settings>,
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

        let mut body = json!({"schemaType": format, "schema": file.text});
        for (settings, key) in settings
            .into_iter()
            .flat_map(|it| CONTRACT.map(|key| (it, key)))
        {
            if let Some(text) = settings.get(key) {
                body[key] = serde_json::from_str(text).map_err(|why| settings.blame(key, why))?;
            }
        }
        self.schemas.push(Schema {
            path: file.path.clone(),
            stem: file.stem.clone(),
            subject,
            body,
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
            if let Some(body) = self.resolve(schema, registry)? {
                if let Some(version) = find(registry, subject, &body)? {
                    schema.check_is_latest(version, registry)?;
                    continue;
                }
                let route = format!(
                    "/compatibility{}/versions?verbose=true",
                    subject_path(subject)
                );
                let verdict = ask(registry, &Method::POST, &route, Some(&body));
                let verdict = verdict.map_err(|error| format!("{path}:1: {error}"))?;
                if verdict["is_compatible"] == false
                    && !new_levels.contains(&None)
                    && !new_levels.contains(&Some(subject))
                {
                    return Err(format!(
                        "{path}:1: it is not compatible with {subject}: {}",
                        Vec::from_iter(items(&verdict["messages"]).map(text)).join(" ")
                    ));
                }
            }

            steps.push(Step::new(
                format!("Register {path} under {subject}"),
                move || {
                    let body = self.resolve(schema, registry)?;
                    let body = body.ok_or("a schema that it refers to is gone")?;
                    let route = subject_path(subject) + "/versions";
                    registry
                        .request::<Value>(&Method::POST, &route, Some(&body))
                        .map(drop)
                        .map_err(message)
                },
            ));
        }
        Ok(steps)
    }

    /// Returns a schema's body, with the versions that its references have in this registry, or
    /// `None` if one of them is not registered yet.
    fn resolve(&self, schema: &Schema, registry: &HttpRegistry) -> Result<Option<Value>> {
        let mut references = Vec::new();
        for (name, index) in &schema.references {
            let other = &self.schemas[*index];
            let Some(body) = self.resolve(other, registry)? else {
                return Ok(None);
            };
            let Some(version) = find(registry, &other.subject, &body)? else {
                return Ok(None);
            };
            references.push(json!({"name": name, "subject": other.subject, "version": version}));
        }
        let mut body = schema.body.clone();
        body["references"] = references.into();
        Ok(Some(body))
    }
}

impl Schema {
    /// Fails if the subject has a later version, since no registration makes this one the latest.
    fn check_is_latest(&self, version: i64, registry: &HttpRegistry) -> Result<()> {
        let Self { path, subject, .. } = self;
        let latest = registry.version(subject, None).map_err(message)?.version;
        if i64::from(latest) == version || subject_and_order(&self.stem).1 != u32::MAX {
            return Ok(());
        }
        Err(format!(
            "{path}:1: this is version {version} of {subject}, whose latest is {latest}. Export that, or delete the later versions"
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

/// Returns the version of a schema. A registration inherits what it lacks of the latest contract,
/// so a schema is looked up with that too.
fn find(registry: &HttpRegistry, subject: &str, body: &Value) -> Result<Option<i64>> {
    let path = subject_path(subject);
    let look_up = |body: &Value| {
        let found = ask(registry, &Method::POST, &path, Some(body));
        Result::Ok(found.map_err(|error| format!("{subject}: {error}"))?["version"].as_i64())
    };
    if let Some(version) = look_up(body)? {
        return Ok(Some(version));
    }

    let latest = ask(
        registry,
        &Method::GET,
        &format!("{path}/versions/latest"),
        None,
    )?;
    let mut inheriting = body.clone();
    for key in CONTRACT.into_iter().filter(|key| body[key].is_null()) {
        inheriting[key] = latest[key].clone();
    }
    look_up(&inheriting)
}

/// Sends a request, whose result is null if the registry does not have the thing.
fn ask(
    registry: &HttpRegistry,
    method: &Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value> {
    match registry.request(method, path, body) {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(Value::Null),
        response => response.map_err(message),
    }
}

fn subject_path(subject: &str) -> String {
    format!(
        "/subjects/{}",
        utf8_percent_encode(subject, NON_ALPHANUMERIC)
    )
}

/// Fetches the parts of a version's contract as settings. A version's number is one registry's own.
fn contract(registry: &HttpRegistry, subject: &str, version: i32) -> Result<Vec<(String, String)>> {
    let path = format!("{}/versions/{version}?deleted=true", subject_path(subject));
    let mut stored = ask(registry, &Method::GET, &path, None)?;
    if let Some(Value::Object(properties)) = stored.pointer_mut("/metadata/properties") {
        properties.remove("confluent:version");
    }
    let is_set = |key: &&str| stored[key].is_object() && stored[key] != json!({"properties": {}});
    let parts = CONTRACT.into_iter().filter(is_set);
    Ok(parts
        .map(|key| (key.to_owned(), stored[key].to_string()))
        .collect())
}

fn config_path(subject: Option<&str>) -> String {
    subject.map_or("/config".to_owned(), |subject| {
        format!("/config/{}", utf8_percent_encode(subject, NON_ALPHANUMERIC))
    })
}

/// Returns the compatibility that a subject, or the registry, has of its own.
fn own_level(registry: &HttpRegistry, subject: Option<&str>) -> Result<Option<String>> {
    let config = ask(registry, &Method::GET, &config_path(subject), None)?;
    Ok(config["compatibilityLevel"].as_str().map(str::to_owned))
}

/// Exports each subject's latest schema, unless the topic of its name `is_made_by_others`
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
        let settings = properties(references.chain(contract(registry, subject, *version)?));
        if !settings.is_empty() {
            *texts.entry(format!("{path}.properties")).or_default() += &settings;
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

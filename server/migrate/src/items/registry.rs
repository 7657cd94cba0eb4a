//! Reads and writes the records of `_schemas` through a registry's REST API.

use http::Method;
use ottla_formats::registry::{self, ErrorKind, HttpRegistry};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::schemas::Version;
use crate::cluster::Cluster;
use crate::error::{Error, Result};

/// The members of a version that REST and the topic have in common.
const MEMBERS: [&str; 7] = [
    "id",
    "version",
    "schema",
    "schemaType",
    "references",
    "metadata",
    "ruleSet",
];

type Object = Map<String, Value>;

/// A client of a schema registry's REST API.
pub(super) struct Registry(HttpRegistry);

/// Runs `calls` against the cluster's schema registry, on a thread that may block.
pub(super) async fn with_registry<T: Send + 'static>(
    cluster: &Cluster,
    calls: impl FnOnce(&Registry) -> registry::Result<T> + Send + 'static,
) -> Result<T> {
    let keys = cluster.keys.clone();
    let outcome =
        tokio::task::spawn_blocking(move || calls(&Registry(HttpRegistry::from_keys(&keys)?)))
            .await;
    outcome
        .map_err(|error| Error::Fatal(error.to_string()))?
        .map_err(|error| {
            let sentence =
                format!("the schemas in the registry of {cluster} cannot be copied: {error}");
            if error.kind == ErrorKind::Unreachable {
                Error::Transient(sentence)
            } else {
                Error::Fatal(sentence)
            }
        })
}

impl Registry {
    /// Exports a schema registry through its REST API, as key and value pairs in the format of the
    /// `_schemas` topic. Soft-deleted versions are included, since existing records may still use
    /// their schema ids.
    pub(super) fn read(&self) -> registry::Result<Vec<(Value, Value)>> {
        let mut subjects: Vec<String> =
            self.0
                .request(&Method::GET, "/subjects?deleted=true", None)?;
        let mut scopes = vec![String::new()];
        for context in self
            .get::<Vec<String>>("/contexts")?
            .iter()
            .filter(|context| *context != ".")
        {
            let scope = format!(":{context}:");
            subjects.extend(self.get::<Vec<_>>(&format!(
                "/subjects?deleted=true&subjectPrefix={}",
                percent_encode_segment(&scope)
            ))?);
            scopes.push(scope);
        }

        subjects.sort();
        subjects.dedup();
        let mut records = Vec::new();
        for subject in &subjects {
            let path = versions_path(subject);
            let live: Vec<i32> = self.get(&path)?;
            for version in self.get::<Vec<i32>>(&format!("{path}?deleted=true"))? {
                let mut value =
                    common_members(self.get(&format!("{path}/{version}?deleted=true"))?);
                value["deleted"] = json!(!live.contains(&version));
                records.push((
                    json!({"keytype": "SCHEMA", "subject": subject, "version": version}),
                    value,
                ));
            }
        }

        for scope in scopes.iter().chain(&subjects) {
            let config: Object = self.get(&config_path(scope))?;
            if !config.is_empty() {
                records.push((
                    json!({"keytype": "CONFIG", "subject": scope}),
                    config.into(),
                ));
            }
        }
        Ok(records)
    }

    /// Replays `_schemas` records, given as key and value, into this schema registry through its
    /// REST API. Deletions are sent last.
    pub(super) fn write(&self, records: &[(String, Option<String>)]) -> registry::Result<()> {
        let object = |text: &str| serde_json::from_str::<Object>(text).unwrap_or_default();
        let mut deletions = Vec::new();
        for (key, value) in records {
            let key = Value::from(object(key));
            let subject = key["subject"].as_str().unwrap_or_default();
            let path = format!("{}/{}", versions_path(subject), key["version"]);
            match (key["keytype"].as_str().unwrap_or_default(), value) {
                ("SCHEMA", Some(value)) => {
                    let version =
                        Version::parse(value).expect("the registry's store has encoded it");
                    let live: Value = self.get(&path)?;
                    if live["id"] != version.id {
                        self.import(&version.subject, &common_members(object(value)))?;
                    }
                    if version.deleted {
                        deletions.push(path);
                    }
                }
                ("SCHEMA", None) => deletions.extend([format!("{path}?permanent=true"), path]),
                ("CONFIG", Some(value)) => {
                    let mut config = object(value);
                    config.remove("subject");
                    let level = config.remove("compatibilityLevel");
                    config.extend(level.map(|level| ("compatibility".to_owned(), level)));
                    self.send(&Method::PUT, &config_path(subject), &config.into())?;
                }
                ("CONFIG", None) => deletions.push(config_path(subject)),
                _ => {}
            }
        }

        // A schema is deleted before those that it refers to, and softly before permanently.
        deletions
            .iter()
            .rev()
            .try_for_each(|path| self.delete(path))
    }

    /// Registers a version with its id. A registry allows that only while the subject is in the
    /// mode IMPORT, so the mode is set and then restored.
    fn import(&self, subject: &str, version: &Value) -> registry::Result<()> {
        let mode_path = format!("/mode/{}", percent_encode_segment(subject));
        let earlier: Value = self.get(&mode_path)?;
        self.send(
            &Method::PUT,
            &format!("{mode_path}?force=true"),
            &json!({"mode": "IMPORT"}),
        )?;

        let imported = self.send(&Method::POST, &versions_path(subject), version);
        // An earlier mode of IMPORT was left behind by a run that was killed.
        let restored = match earlier["mode"].as_str() {
            None | Some("IMPORT") => self.delete(&mode_path),
            Some(_) => self.send(&Method::PUT, &mode_path, &earlier),
        };
        imported.and(restored)
    }

    /// Sends a request with a JSON body to the schema registry, and discards the response's body.
    fn send(&self, method: &Method, path: &str, body: &Value) -> registry::Result<()> {
        self.0.request::<Value>(method, path, Some(body)).map(drop)
    }

    /// Fetches a JSON resource, or returns the default value if it does not exist.
    fn get<T: DeserializeOwned + Default>(&self, path: &str) -> registry::Result<T> {
        or_empty(self.0.request(&Method::GET, path, None))
    }

    /// Sends an HTTP DELETE request for `path` to the schema registry.
    fn delete(&self, path: &str) -> registry::Result<()> {
        or_empty(self.0.request::<Value>(&Method::DELETE, path, None)).map(drop)
    }
}

/// Turns a not-found error into the default value.
fn or_empty<T: Default>(outcome: registry::Result<T>) -> registry::Result<T> {
    outcome.or_else(|error| {
        let is_missing = error.kind == ErrorKind::NotFound || error.code == Some(404);
        if is_missing {
            Ok(T::default())
        } else {
            Err(error)
        }
    })
}

/// Strips a schema version's JSON down to the fields that are copied between registries, which
/// `MEMBERS` lists.
fn common_members(mut version: Object) -> Value {
    version.retain(|name, _| MEMBERS.contains(&&**name));
    version.into()
}

/// Returns the schema registry's REST path for a subject's versions.
fn versions_path(subject: &str) -> String {
    format!("/subjects/{}/versions", percent_encode_segment(subject))
}

/// Returns the schema registry's REST path for the configuration of `scope`, such as a subject. An
/// empty `scope` means the global configuration.
fn config_path(scope: &str) -> String {
    if scope.is_empty() {
        "/config".to_owned()
    } else {
        format!("/config/{}", percent_encode_segment(scope))
    }
}

/// Percent-encodes a path segment.
fn percent_encode_segment(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

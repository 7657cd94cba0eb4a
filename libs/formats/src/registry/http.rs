//! A registry behind Confluent's REST API.

mod servers;
#[cfg(test)]
mod tests;

use std::sync::Mutex;
use std::time::{Duration, Instant};

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use self::servers::{Servers, URL};
use super::{
    CACHED_SCHEMAS, Definition, Error, ErrorKind, Keys, Registered, Registry, Result, locked,
};
use crate::cache::Cache;
use crate::wire::SchemaId;
use crate::{Format, Reference};

/// How long an unknown id is cached as missing. A topic can hold millions of records with that id.
const MISSING_ID_TTL: Duration = Duration::from_secs(1);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A client of Ottla's registry, of Confluent's, or of any other with that API.
///
/// It makes no connection until it is asked something. Its calls block, also inside an async
/// runtime, where they belong in `spawn_blocking`.
#[derive(Debug)]
pub struct HttpRegistry {
    servers: Servers,
    is_restricted: bool,
    /// The cached lookups, by path. A schema never changes, but a missing one may appear.
    schemas: Mutex<Cache<String, Result<Definition, (Instant, Error)>>>,
}

/// The JSON body of a schema registry response that holds a schema or its id. All fields are
/// optional, so that one type serves every such endpoint.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    id: Option<i32>,
    guid: Option<String>,
    version: Option<i32>,
    schema_type: Option<Format>,
    schema: Option<String>,
    references: Option<Vec<Reference>>,
}

/// The registry's response to a compatibility test.
#[derive(Deserialize)]
struct Verdict {
    is_compatible: bool,
    messages: Option<Vec<String>>,
}

impl HttpRegistry {
    /// Creates a client. `urls` are separated by commas, and may hold a login:
    /// `https://kim:secret@registry:8081`.
    pub fn new(urls: &str) -> Result<Self> {
        Self::with_settings([(URL, urls)])
    }

    /// Creates a schema registry client from Confluent's configuration properties, such as
    /// `schema.registry.url`, `basic.auth.user.info`, `bearer.auth.*`, `schema.registry.ssl.*` and
    /// `max.retries`. The manual lists the rest.
    pub fn with_settings<'a>(
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self> {
        let mut keys = Keys::default();
        for (key, value) in settings {
            keys.set(key, value, "settings");
        }
        Self::from_keys(&keys)
    }

    /// Creates a schema registry client from Confluent's configuration properties. An error names
    /// the file and line of the offending property.
    pub fn from_keys(keys: &Keys) -> Result<Self> {
        Ok(Self {
            servers: Servers::new(keys)?,
            is_restricted: false,
            schemas: Mutex::new(Cache::new(CACHED_SCHEMAS)),
        })
    }

    /// Returns a registry client that acts on behalf of an end user, whose credentials are in
    /// `headers`. They replace the client's own credentials only if the registry authenticates
    /// Kafka's users.
    #[doc(hidden)]
    #[must_use]
    pub fn for_caller(&self, headers: http::HeaderMap) -> Self {
        Self {
            is_restricted: false,
            servers: self.servers.for_caller(headers),
            schemas: Mutex::new(Cache::new(CACHED_SCHEMAS)),
        }
    }

    /// Returns a client whose deserialisers refuse a record unless its schema is registered under
    /// its topic's subject.
    #[doc(hidden)]
    #[must_use]
    pub fn only_of_subjects(&self) -> Self {
        Self {
            servers: self.servers.clone(),
            is_restricted: true,
            schemas: Mutex::new(Cache::new(CACHED_SCHEMAS)),
        }
    }

    /// Sends a request, with the schema as its body if one is given, and parses the response.
    fn send_request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        definition: Option<&Definition>,
    ) -> Result<T> {
        let body = definition.map(
            |Definition {
                 format,
                 text,
                 references,
             }| match (format, references.is_empty()) {
                // Registries from before Protobuf refuse the other fields.
                (Format::Avro, true) => json!({"schema": text}),
                _ => json!({"schemaType": format, "references": references, "schema": text}),
            },
        );
        self.request(&method, path, body.as_ref())
    }

    /// Sends a request to any path of the registry's REST API, with an optional JSON body, and
    /// parses the JSON response.
    #[doc(hidden)]
    pub fn request<T: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<T> {
        let answer = self.servers.send(
            method,
            path,
            body.map(ToString::to_string).unwrap_or_default().into(),
        )?;
        serde_json::from_slice(&answer).map_err(unexpected_response)
    }
}

impl Registry for HttpRegistry {
    fn is_restricted(&self) -> bool {
        self.is_restricted
    }

    fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Definition> {
        let path = match (id, subject) {
            (SchemaId::Guid(guid), _) => format!("/schemas/guids/{guid}"),
            (_, Some(subject)) => format!("/schemas/ids/{id}?subject={}", percent_encoded(subject)),
            (_, None) => format!("/schemas/ids/{id}"),
        };
        match locked(&self.schemas).get(&path) {
            Some(Ok(definition)) => return Ok(definition.clone()),
            Some(Err((asked, error))) if asked.elapsed() < MISSING_ID_TTL => {
                return Err(error.clone());
            }
            _ => {}
        }

        let found = self
            .send_request(Method::GET, &path, None)
            .and_then(Answer::into_definition);
        match &found {
            Ok(definition) => {
                locked(&self.schemas).insert(definition.text.len(), path, Ok(definition.clone()));
            }
            Err(error) if error.kind == ErrorKind::NotFound => {
                locked(&self.schemas).insert(0, path, Err((Instant::now(), error.clone())));
            }
            Err(_) => {}
        }
        found
    }

    fn register(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Registered> {
        let path = format!(
            "/subjects/{}/versions?normalize={normalize}",
            percent_encoded(subject)
        );
        match self.send_request(Method::POST, &path, Some(definition))? {
            answer @ Answer {
                version: Some(1..),
                schema: Some(_),
                ..
            } => answer.into_registered(),
            // Older registries respond with the id alone.
            _ => self.lookup(subject, definition, normalize),
        }
    }

    fn lookup(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Registered> {
        let path = format!(
            "/subjects/{}?normalize={normalize}",
            percent_encoded(subject)
        );
        self.send_request(Method::POST, &path, Some(definition))
            .and_then(Answer::into_registered)
    }

    fn version(&self, subject: &str, version: Option<i32>) -> Result<Registered> {
        // A schema stays readable after the versions that it refers to are deleted.
        let version = version.map_or("latest".into(), |version| format!("{version}?deleted=true"));
        self.send_request(
            Method::GET,
            &format!("/subjects/{}/versions/{version}", percent_encoded(subject)),
            None,
        )
        .and_then(Answer::into_registered)
    }

    fn subjects(&self) -> Result<Vec<String>> {
        self.send_request(Method::GET, "/subjects", None)
    }

    fn versions(&self, subject: &str) -> Result<Vec<i32>> {
        self.send_request(
            Method::GET,
            &format!("/subjects/{}/versions", percent_encoded(subject)),
            None,
        )
    }

    fn delete(&self, subject: &str, version: Option<i32>, permanent: bool) -> Result<Vec<i32>> {
        let subject = percent_encoded(subject);
        match version {
            Some(version) => {
                let path = format!("/subjects/{subject}/versions/{version}?permanent={permanent}");
                self.send_request(Method::DELETE, &path, None)
                    .map(|version| vec![version])
            }
            None => self.send_request(
                Method::DELETE,
                &format!("/subjects/{subject}?permanent={permanent}"),
                None,
            ),
        }
    }

    fn test_compatibility(&self, subject: &str, definition: &Definition) -> Result<Vec<String>> {
        let path = format!(
            "/compatibility/subjects/{}/versions?verbose=true",
            percent_encoded(subject)
        );
        match self.send_request(Method::POST, &path, Some(definition)) {
            Ok(Verdict {
                is_compatible: true,
                ..
            })
            | Err(Error {
                code: Some(40401), ..
            }) => Ok(Vec::new()),
            Ok(Verdict { messages, .. }) => Ok(messages
                .filter(|messages| !messages.is_empty())
                .unwrap_or_else(|| vec!["The schema is incompatible.".into()])),
            Err(error) => Err(error),
        }
    }
}

impl Answer {
    /// Extracts the schema's format, text and references from a registry response. Fails if it has
    /// no schema.
    fn into_definition(self) -> Result<Definition> {
        let text = self
            .schema
            .ok_or_else(|| unexpected_response("it has no schema"))?;
        Ok(Definition::new(self.schema_type.unwrap_or_default(), text)
            .with_references(self.references.unwrap_or_default()))
    }

    /// Converts the response to a registered schema. Fails if it lacks the id, version or schema.
    fn into_registered(self) -> Result<Registered> {
        let (id, version) = self
            .id
            .zip(self.version)
            .ok_or_else(|| unexpected_response("it has no id or no version"))?;
        let guid = self.guid.as_ref().and_then(|guid| guid.parse().ok());
        Ok(Registered {
            id,
            guid,
            version,
            definition: self.into_definition()?,
        })
    }
}

/// Percent-encodes a text, such as a subject, for use in a URL.
fn percent_encoded(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, ESCAPED)
}

/// Returns the error for a response that does not look like a schema registry's.
fn unexpected_response(reason: impl std::fmt::Display) -> Error {
    Error::setting(
        URL,
        format_args!("The answer is not that of a schema registry: {reason}"),
    )
}

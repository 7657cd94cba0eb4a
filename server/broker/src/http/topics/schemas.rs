//! The registry's schemas for posted records. The registry is asked with the client's own login.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::body::to_bytes;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use bytes::Bytes;
use ottla_base::registry_error::{self, ErrorKind};
use ottla_node::security::Keys;
use serde_json::{Value, json};

use super::Error;
use super::body::{Posted, SchemaChoice};
use crate::http::parts::{Parts, Upstream};

/// A client's requests look a subject up each time, so that a new schema applies at once. Beyond a
/// burst they do so only once in this interval, and share the result.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);
const LOOKUP_BURST: u32 = 20;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The most subjects, and the most schemas, that are cached for one client.
const CACHED_MAX: usize = 100;
/// More JSON than this is encoded without holding up the thread's other connections.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Fetches a schema with its references, and compiles it. It blocks.
pub type CompileSchema = fn(SchemaSource) -> registry_error::Result<Arc<Encode>>;

/// Encodes JSON with a schema, behind that schema's id.
pub type Encode = dyn Fn(&[u8], JsonForm) -> Result<Vec<u8>, String> + Send + Sync;

/// The way in which JSON spells a schema's values.
#[derive(Clone, Copy, Debug)]
pub enum JsonForm {
    /// As `ottla tail` shows them, with bytes in base64.
    Shown,
    /// As the format's own specification has it. Avro's has a character for each byte.
    Standard,
}

/// The place of a schema, and the means to fetch it.
#[derive(Debug)]
pub struct SchemaSource {
    pub url: String,
    /// The node's settings, with its trust store.
    pub keys: Keys,
    /// The headers with the client's login and address.
    pub headers: HeaderMap,
    pub subject: String,
    pub id: i32,
    pub is_key: bool,
}

/// The schemas that one client has used.
pub(super) struct Schemas {
    headers: HeaderMap,
    latest: Mutex<HashMap<String, Lookup>>,
    encoders: Mutex<HashMap<(i32, bool), Arc<Encode>>>,
}

struct Lookup {
    /// The id of the subject's latest schema.
    id: Option<i32>,
    /// The time at which the lookups so far would have ended, one in each `LOOKUP_INTERVAL`.
    paid_until: Instant,
}

impl Schemas {
    /// Creates the cache of the client that `headers` identify to the registry.
    pub(super) fn new(mut headers: HeaderMap) -> Self {
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
        Self {
            headers,
            latest: Mutex::default(),
            encoders: Mutex::default(),
        }
    }

    /// Encodes the keys and the values that have a schema, and returns the two schemas' ids.
    pub(super) async fn apply(
        &self,
        parts: &Parts,
        topic: &str,
        posted: &mut Posted,
    ) -> Result<[Option<i32>; 2], Error> {
        let key_id = self.apply_to_side(parts, topic, posted, true).await?;
        Ok([
            key_id,
            self.apply_to_side(parts, topic, posted, false).await?,
        ])
    }

    async fn apply_to_side(
        &self,
        parts: &Parts,
        topic: &str,
        posted: &mut Posted,
        is_key: bool,
    ) -> Result<Option<i32>, Error> {
        let sides = posted
            .records
            .iter()
            .filter_map(|it| if is_key { &it.key } else { &it.value }.as_ref());
        let Some(bytes) = sides.map(Bytes::len).reduce(usize::saturating_add) else {
            return Ok(None);
        };

        let subject = format!("{topic}-{}", if is_key { "key" } else { "value" });
        let choice = &posted.schemas[usize::from(!is_key)];
        let registry = match (choice, parts.find("registry")) {
            (SchemaChoice::None, _) | (SchemaChoice::Latest, Err(_)) => return Ok(None),
            (_, registry) => registry.map_err(|error| Error::new(503, error.message))?,
        };
        let id = match choice {
            SchemaChoice::Id(id) => Some(*id),
            SchemaChoice::Text(kind, text) => {
                Some(self.register(&registry, &subject, kind, text).await?)
            }
            _ => self.latest_id(&registry, &subject).await?,
        };
        let Some(id) = id else { return Ok(None) };
        let form = match choice {
            SchemaChoice::Latest => JsonForm::Shown,
            _ => JsonForm::Standard,
        };

        let encode = self.encoder(parts, &registry, subject, id, is_key).await?;
        let mut encode_all = || {
            for index in 0..posted.records.len() {
                let record = &mut posted.records[index];
                if let Some(json) = if is_key {
                    &mut record.key
                } else {
                    &mut record.value
                } {
                    match encode(json, form) {
                        Ok(encoded) => *json = encoded.into(),
                        Err(why) => return Err(Error::new(42203, posted.blame(index, why))),
                    }
                }
            }
            Ok(Some(id))
        };
        if bytes > INLINE_BYTES_MAX {
            tokio::task::block_in_place(encode_all)
        } else {
            encode_all()
        }
    }

    async fn latest_id(
        &self,
        registry: &Upstream<'_>,
        subject: &str,
    ) -> Result<Option<i32>, Error> {
        let now = Instant::now();
        let mut paid_until = now;
        if let Some(last) = lock(&self.latest).get_mut(subject) {
            if last.paid_until > now + LOOKUP_BURST * LOOKUP_INTERVAL {
                return Ok(last.id);
            }
            last.paid_until = last.paid_until.max(now) + LOOKUP_INTERVAL;
            paid_until = last.paid_until;
        }

        let path = format!("subjects/{subject}/versions/latest");
        let id = match self
            .ask_for_id(registry, Method::GET, &path, Bytes::new())
            .await
        {
            Ok(id) => Some(id),
            Err(Error {
                code: 40401 | 40402,
                ..
            }) => None,
            Err(Error { code, message }) => {
                let code = if matches!(code, 403 | 40301) {
                    40301
                } else {
                    503
                };
                let advice = "so nothing was sent (?raw=true uses no schema)";
                return Err(Error::new(
                    code,
                    format!("{subject} cannot be looked up, {advice}: {message}"),
                ));
            }
        };
        bounded(&self.latest).insert(subject.to_owned(), Lookup { id, paid_until });
        Ok(id)
    }

    async fn register(
        &self,
        registry: &Upstream<'_>,
        subject: &str,
        kind: &str,
        text: &str,
    ) -> Result<i32, Error> {
        let path = format!("subjects/{subject}/versions");
        let body = json!({"schemaType": kind, "schema": text}).to_string();
        let registered = self
            .ask_for_id(registry, Method::POST, &path, body.into())
            .await;
        registered.map_err(|Error { code, message }| {
            let code = match code {
                42201 => 42205,
                403 | 40301 => 40301,
                _ => 40801,
            };
            Error::new(code, format!("{subject} cannot be registered: {message}"))
        })
    }

    /// Sends a request whose response has a schema's `id`. An error has the registry's code.
    async fn ask_for_id(
        &self,
        registry: &Upstream<'_>,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<i32, Error> {
        let (mut head, ()) = Request::new(()).into_parts();
        head.method = method;
        let exchange = async {
            let sent = registry.send(&head, path, self.headers.clone(), body).await;
            let (head, body) = sent
                .map_err(|error| Error::new(503, error.message))?
                .into_parts();
            let body = to_bytes(body, RESPONSE_BYTES_MAX).await.unwrap_or_default();
            Ok((
                head.status,
                serde_json::from_slice::<Value>(&body).unwrap_or_default(),
            ))
        };
        let response = tokio::time::timeout(LOOKUP_TIMEOUT, exchange).await;
        let (status, body) =
            response.map_err(|_| Error::new(503, "the registry does not respond"))??;

        match body["id"].as_i64().and_then(|id| id.try_into().ok()) {
            Some(id) if status == StatusCode::OK => Ok(id),
            _ => {
                let code = body["error_code"]
                    .as_u64()
                    .and_then(|code| code.try_into().ok());
                let message = body["message"]
                    .as_str()
                    .map_or_else(|| status.to_string(), str::to_owned);
                Err(Error::new(code.unwrap_or(status.as_u16().into()), message))
            }
        }
    }

    async fn encoder(
        &self,
        parts: &Parts,
        registry: &Upstream<'_>,
        subject: String,
        id: i32,
        is_key: bool,
    ) -> Result<Arc<Encode>, Error> {
        if let Some(encode) = lock(&self.encoders).get(&(id, is_key)) {
            return Ok(Arc::clone(encode));
        }

        let unbuilt = || {
            Error::new(
                501,
                format!("this node was built without schemas, and {subject} is one"),
            )
        };
        let compile = parts
            .binary
            .get()
            .and_then(|binary| binary.compile_schema)
            .ok_or_else(unbuilt)?;
        let source = SchemaSource {
            url: registry.endpoint.url.to_string(),
            keys: parts.keys.clone(),
            headers: self.headers.clone(),
            subject,
            id,
            is_key,
        };
        let compiled = tokio::task::spawn_blocking(move || compile(source)).await;
        let compiled = compiled.map_err(|_| Error::new(503, "the node is stopping"))?;
        let encode = compiled.map_err(|error| {
            let code = match error.kind {
                ErrorKind::Unreachable => 503,
                ErrorKind::Denied => 40301,
                _ => 42205,
            };
            Error::new(code, format!("the schema {id} cannot be used: {error}"))
        })?;
        bounded(&self.encoders).insert((id, is_key), Arc::clone(&encode));
        Ok(encode)
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Locks a cache for an insertion, and empties it if it is full.
fn bounded<K, V>(cache: &Mutex<HashMap<K, V>>) -> MutexGuard<'_, HashMap<K, V>> {
    let mut cache = lock(cache);
    if cache.len() > CACHED_MAX {
        cache.clear();
    }
    cache
}

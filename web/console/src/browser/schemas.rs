//! The schemas that records name, fetched from the registry once each.

use std::cell::RefCell;
use std::collections::BTreeMap;

use js_sys::Promise;
use ottla_formats::json::Json;
use ottla_formats::wire::{self, SchemaId};
use ottla_protocol::Bytes;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::http;
use crate::model::problem::{Outcome, Problem};
use crate::model::records::content::{DecodeOptions, Formats, Framed, indented};
use crate::model::server::{Part, server};
use crate::model::words::t;

/// The most cached schemas and failures. Bytes of another format may look like countless ids.
const SCHEMAS_MAX: usize = 200;
/// The most references of one schema, including indirect ones.
const REFERENCES_MAX: usize = 100;

#[wasm_bindgen(raw_module = "./host.js")]
extern "C" {
    /// The decoder of `ottla-console-formats`.
    type Decoder;
    #[wasm_bindgen(js_name = decoderOf)]
    fn decoder_of(definitions: &str) -> Promise;
    #[wasm_bindgen(method, catch)]
    fn decode(this: &Decoder, rest: &[u8], apart: Option<&[u8]>) -> Result<String, JsValue>;
    #[wasm_bindgen(method, catch)]
    fn template(this: &Decoder) -> Result<String, JsValue>;
    #[wasm_bindgen(method, catch)]
    fn encode(this: &Decoder, text: &str) -> Result<Vec<u8>, JsValue>;
}

thread_local! {
    /// By the text of their ids.
    static SCHEMAS: RefCell<BTreeMap<String, Outcome<Decoder>>> = RefCell::default();
}

/// An encoder of JSON text into record bytes, by the latest schema of a subject.
pub(crate) struct Serializer {
    id: SchemaId,
    decoder: Decoder,
    /// Its subject and version.
    pub name: String,
}

impl Serializer {
    /// Creates a serialiser for the subject's latest schema. Returns `None` if there is no such
    /// subject or no registry.
    pub(crate) async fn for_subject(subject: String) -> Outcome<Option<Self>> {
        let schema = match http::get(
            Part::Registry,
            &format!("subjects/{subject}/versions/latest"),
        )
        .await
        {
            Err(problem)
                if matches!(problem, Problem::Http(404, _)) || !server().has(Part::Registry) =>
            {
                return Ok(None);
            }
            answer => answer?,
        };
        let id = SchemaId::Id(schema["id"].as_i64().unwrap_or(0) as _);
        let name = format!("{subject} v{}", schema["version"]);
        Ok(Some(Self {
            id,
            name,
            decoder: parse(schema).await?,
        }))
    }

    /// Returns a sample JSON value of the schema, for the user to edit.
    pub(crate) fn template(&self) -> String {
        let json = self.decoder.template().unwrap_or_default();
        indented(&json).unwrap_or(json)
    }

    /// Encodes the text with the schema, and prefixes the schema id as in Confluent's wire format.
    pub(crate) fn serialize(&self, text: &str) -> Result<Bytes, String> {
        let mut bytes = Vec::new();
        wire::prefix(self.id, &mut bytes);
        bytes.extend(
            self.decoder
                .encode(text)
                .map_err(|error| error_message(&error))?,
        );
        Ok(bytes.into())
    }
}

/// Returns the settings for decoding records in these formats with the fetched schemas.
pub(crate) fn decode_options(formats: Formats) -> DecodeOptions {
    DecodeOptions {
        formats,
        has_registry: server().has(Part::Registry),
        decode,
    }
}

/// Drops failed lookups from the schema cache, so that the next record search retries them. Drops
/// everything if the cache has reached its size limit.
pub(crate) fn prune_cache() {
    SCHEMAS.with_borrow_mut(|schemas| {
        let is_crowded = schemas.len() >= SCHEMAS_MAX;
        schemas.retain(|_, schema| schema.is_ok() && !is_crowded);
    });
}

/// Fetches a schema from the registry into the cache. Does nothing if this id was already tried, or
/// the cache is full.
pub(crate) async fn load_schema(id: SchemaId) {
    let name = id.to_string();
    if SCHEMAS.with_borrow(|schemas| schemas.len() < SCHEMAS_MAX && !schemas.contains_key(&name)) {
        let schema = fetch(id).await;
        SCHEMAS.with_borrow_mut(|schemas| schemas.insert(name, schema));
    }
}

/// Decodes a key or value to JSON with its schema, which must have been fetched already.
fn decode(Framed { id, rest, apart }: Framed<'_>) -> Result<String, String> {
    let decoded = SCHEMAS.with_borrow(|schemas| match schemas.get(&id.to_string()) {
        Some(Ok(decoder)) => decoder
            .decode(rest, apart)
            .map_err(|error| error_message(&error)),
        Some(Err(problem)) => Err(problem.to_string()),
        None => Err(t!(
            "한 번에 스키마를 {SCHEMAS_MAX}개까지만 가져옵니다.",
            "At most {SCHEMAS_MAX} schemas are fetched for one search."
        )),
    });
    decoded.map_err(|reason| t!("스키마 {id}: {reason}", "Schema {id}: {reason}"))
}

/// Fetches a schema from the registry by its id or GUID, and builds a decoder for it.
async fn fetch(id: SchemaId) -> Outcome<Decoder> {
    let kind = if matches!(id, SchemaId::Id(_)) {
        "ids"
    } else {
        "guids"
    };
    parse(http::look_up(Part::Registry, &format!("schemas/{kind}/{id}"), None).await?).await
}

/// Builds a decoder from the registry's JSON for a schema, fetching its references.
async fn parse(schema: Json) -> Outcome<Decoder> {
    let definitions = Json::Array(with_references(schema).await?).to_string();
    let decoder = JsFuture::from(decoder_of(&definitions)).await;
    decoder
        .map(JsValue::unchecked_into)
        .map_err(|error| Problem::Invalid(error_message(&error)))
}

/// Fetches the schemas that `schema` refers to, directly or not, and returns them together with it.
/// Each definition comes after those that it refers to.
async fn with_references(schema: Json) -> Outcome<Vec<Json>> {
    let mut open = vec![schema];
    let mut closed = Vec::new();
    let mut asked = Vec::new();
    while let Some(definition) = open.last() {
        let mut paths = definition["references"]
            .as_array()
            .unwrap_or_default()
            .iter()
            .map(|reference| {
                let subject =
                    http::encode_segment(reference["subject"].as_str().unwrap_or_default());
                format!(
                    "subjects/{subject}/versions/{}?deleted=true",
                    reference["version"].as_i64().unwrap_or(-1)
                )
            });

        match paths.find(|path| !asked.contains(path)) {
            None => closed.extend(open.pop()),
            Some(path) if asked.len() < REFERENCES_MAX => {
                open.push(http::look_up(Part::Registry, &path, None).await?);
                asked.push(path);
            }
            Some(_) => {
                let sentence = t!(
                    "참조가 {REFERENCES_MAX}개를 넘습니다.",
                    "It has over {REFERENCES_MAX} references."
                );
                return Err(Problem::Invalid(sentence));
            }
        }
    }
    Ok(closed)
}

/// Returns the message of a JavaScript error.
fn error_message(error: &JsValue) -> String {
    error
        .as_string()
        .unwrap_or_else(|| error.unchecked_ref::<js_sys::Error>().message().into())
}

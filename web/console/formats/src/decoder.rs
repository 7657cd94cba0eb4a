//! The records of one schema, as JSON.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ottla_formats::codec::{Codec, Options};
use ottla_formats::json::Json;
use ottla_formats::{Format, ParsedSchema, wire};
use wasm_bindgen::prelude::*;

/// The messages of one Protobuf file whose codecs are kept.
const CODECS_MAX: usize = 256;

/// Decodes and encodes the records of one schema. Errors are messages for the user.
#[wasm_bindgen]
struct Decoder {
    schema: ParsedSchema,
    /// By the indexes of a message.
    codecs: BTreeMap<Vec<u32>, Codec>,
}

#[wasm_bindgen]
impl Decoder {
    /// Creates a decoder of records from a schema and the schemas that it references. `definitions`
    /// is a JSON array of the registry's responses for them. Each must come after those that it
    /// references, and the main schema last.
    #[wasm_bindgen(constructor)]
    pub fn new(definitions: &str) -> Result<Decoder, String> {
        let definitions = Json::parse(definitions).map_err(error_message)?;
        let mut parsed: Vec<(&Json, ParsedSchema)> = Vec::new();
        for definition in definitions.as_array().unwrap_or_default() {
            let references = definition["references"]
                .as_array()
                .unwrap_or_default()
                .iter()
                .filter_map(|wanted| {
                    let is_it = |own: &Json| {
                        ["subject", "version"]
                            .iter()
                            .all(|key| own[*key] == wanted[*key])
                    };
                    Some((
                        wanted["name"].as_str()?,
                        &parsed.iter().find(|(own, _)| is_it(own))?.1,
                    ))
                });

            let format = match definition["schemaType"].as_str() {
                Some("PROTOBUF") => Format::Protobuf,
                Some("JSON") => Format::Json,
                _ => Format::Avro,
            };
            let text = definition["schema"].as_str().unwrap_or_default();
            let schema = ParsedSchema::parse_stored(format, text, &references.collect::<Vec<_>>())
                .map_err(error_message)?;
            parsed.push((definition, schema));
        }

        Ok(Self {
            schema: parsed.pop().ok_or("There is no schema.")?.1,
            codecs: BTreeMap::new(),
        })
    }

    /// Returns a sample JSON value of the schema, as the starting point of a new record.
    pub fn template(&self) -> Result<String, String> {
        Ok(self.writer()?.template().to_string())
    }

    /// Encodes JSON text by the schema, and returns the bytes that follow the schema id in a
    /// record.
    pub fn encode(&self, text: &str) -> Result<Vec<u8>, String> {
        let codec = self.writer()?;
        let mut bytes = Vec::new();
        codec
            .message_indexes()
            .inspect(|indexes| wire::write_indexes(indexes, &mut bytes));
        codec
            .encode_shown(text, &mut bytes)
            .map_err(error_message)?;
        Ok(bytes)
    }

    /// Creates a codec that encodes records with this decoder's schema. For a JSON Schema, it also
    /// validates each record.
    fn writer(&self) -> Result<Codec, String> {
        let mut options = Options::default();
        options.validate_json = true;
        Codec::new(&self.schema, options).map_err(error_message)
    }

    /// Decodes a record's key or value to JSON. `rest` is the bytes that follow the schema id.
    /// `apart` is the payload if the id came in a record header; otherwise the payload is in
    /// `rest`.
    pub fn decode(&mut self, rest: &[u8], apart: Option<Vec<u8>>) -> Result<String, String> {
        let (indexes, rest) = match self.schema.format() {
            Format::Protobuf => wire::split_indexes(rest).map_err(error_message)?,
            _ => (vec![0], rest),
        };
        if self.codecs.len() > CODECS_MAX {
            self.codecs.clear();
        }

        let codec = match self.codecs.entry(indexes) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let mut options = Options::default().exact();
                options.wrapper_for_nullables = true;
                options.optional_for_nullables = true;
                let codec =
                    Codec::of_indexes(&self.schema, new.key(), options).map_err(error_message)?;
                new.insert(codec)
            }
        };
        codec
            .read(apart.as_deref().unwrap_or(rest))
            .map(|decoded| decoded.to_json())
            .map_err(error_message)
    }
}

/// Converts an error to its message.
fn error_message(error: impl ToString) -> String {
    error.to_string()
}

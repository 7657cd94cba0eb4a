//! Checks values against a schema, with boon.
//!
//! boon gets documents whose every `$ref` is resolved already, and no way to load any other.

use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::documents::{Documents, Draft, Holds, REFERENCE_KEYWORDS};
use crate::json::Json;
use crate::parsed::SchemaError;

const ESCAPED_IN_FRAGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'~');

pub(super) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

impl Validator {
    pub(super) fn new(documents: &Documents) -> Result<Self, SchemaError> {
        let unusable = |error| SchemaError::new("", format!("the schema cannot validate values: {error:#}"));
        let mut compiler = Compiler::new();
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        for (index, document) in documents.all.iter().enumerate() {
            let mut tree = resolved(&document.tree, Holds::Schema, document.draft, documents);
            if let Value::Object(keywords) = &mut tree {
                keywords.insert("$schema".to_owned(), meta_schema(document.draft).into());
            }
            compiler.add_resource(&address(index), tree).map_err(unusable)?;
        }
        let mut schemas = Schemas::new();
        let root = compiler.compile(&address(0), &mut schemas).map_err(unusable)?;
        Ok(Self { schemas, root })
    }

    pub(super) fn validate(&self, value: &Json) -> Result<(), SchemaError> {
        let value = value.to_serde();
        let Err(error) = self.schemas.validate(&value, self.root) else { return Ok(()) };
        let mut cause = &error;
        while let Some(inner) = cause.causes.first() {
            cause = inner;
        }
        Err(SchemaError::new(format!("#{}", cause.instance_location), cause.kind.to_string()))
    }
}

fn address(document: usize) -> String {
    format!("schema:///{document}")
}

fn meta_schema(draft: Draft) -> &'static str {
    match draft {
        Draft::V4 => "http://json-schema.org/draft-04/schema",
        Draft::V6 => "http://json-schema.org/draft-06/schema",
        Draft::V7 => "http://json-schema.org/draft-07/schema",
        Draft::V2019 => "https://json-schema.org/draft/2019-09/schema",
        Draft::V2020 => "https://json-schema.org/draft/2020-12/schema",
    }
}

fn resolved(json: &Json, holds: Holds, draft: Draft, documents: &Documents) -> Value {
    match json {
        Json::Array(elements) => {
            elements.iter().map(|element| resolved(element, holds, draft, documents)).collect()
        }
        Json::Object(fields) if holds != Holds::Data => {
            let is_address = |key: &str| {
                REFERENCE_KEYWORDS.contains(&key) || ["$schema", draft.id_keyword()].contains(&key)
            };
            let kept = fields.iter().filter(|(key, value)| {
                holds != Holds::Schema || value.as_str().is_none() || !is_address(key)
            });
            let kept =
                kept.map(|(key, value)| (key.clone(), resolved(value, holds.below(key), draft, documents)));
            let reference = documents.target(json).and_then(Result::ok).map(|(place, _)| {
                let pointer = place.pointer(documents);
                let target = format!(
                    "{}#{}",
                    address(place.document),
                    utf8_percent_encode(&pointer, ESCAPED_IN_FRAGMENT)
                );
                ("$ref".to_owned(), target.into())
            });
            kept.chain(reference).collect()
        }
        _ => json.to_serde(),
    }
}

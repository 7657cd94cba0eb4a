//! JSON Schemas of the drafts 4, 6, 7, 2019-09 and 2020-12. Without `$schema` it is draft 7.

mod compare;
mod documents;
mod load;
mod matching;
mod patterns;
mod rules;
#[cfg(test)]
mod tests;
mod validate;

use std::fmt;
use std::sync::{Arc, OnceLock};

pub(super) use self::compare::compare;
use self::documents::Documents;
use self::validate::Validator;
use super::{ParsedSchema, SchemaError, reprint_numbers};
use crate::json::Json;

/// A JSON Schema with its references.
pub struct JsonSchema {
    documents: Documents,
    /// The validator is compiled on first use, since that is the costliest step and few schemas
    /// need it.
    validator: OnceLock<Result<Validator, SchemaError>>,
}

/// Parses and checks a JSON Schema with its named references, and returns it with its canonical
/// text.
pub(super) fn parse(
    text: &str,
    references: &[(String, ParsedSchema)],
) -> Result<(JsonSchema, String), SchemaError> {
    let tree = reprint_numbers(Json::parse(text), |number| {
        number
            .to_decimal()
            .map_or_else(|| Json::Number(number.clone()), |exact| Json::from(&exact))
    })?;
    let canonical = tree.to_string();
    let referenced = references
        .iter()
        .filter_map(|(name, schema)| Some((name.as_str(), schema.json()?.documents.root())));
    let documents = Documents::new(Arc::new(tree), referenced)?;
    load::load(&documents)?;
    Ok((
        JsonSchema {
            documents,
            validator: OnceLock::new(),
        },
        canonical,
    ))
}

impl JsonSchema {
    /// Returns the schema's JSON document, as it was written.
    pub fn tree(&self) -> &Json {
        self.documents.root()
    }

    /// Returns the schema that the `$ref` in `node` points to. Nodes are identified by address, so
    /// `node` must be borrowed from [`Self::tree`] or from an earlier result, not cloned. Following
    /// references never loops.
    pub fn resolve(&self, node: &Json) -> Option<&Json> {
        Some(self.documents.target(node)?.ok()?.1)
    }

    /// Validates a JSON value against this schema. The location in a validation error is a path
    /// within the value.
    pub fn validate(&self, value: &Json) -> Result<(), SchemaError> {
        self.validator
            .get_or_init(|| Validator::new(&self.documents))
            .as_ref()
            .map_err(Clone::clone)?
            .validate(&self.documents, value)
    }

    /// Returns the schema's JSON text with the keys of every object sorted.
    pub(super) fn normalized(&self) -> String {
        let mut sorted = self.tree().clone();
        sorted.sort_keys();
        sorted.to_string()
    }
}

impl fmt::Debug for JsonSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tree().fmt(f)
    }
}

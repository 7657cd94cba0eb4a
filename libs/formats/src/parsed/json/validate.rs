//! Checks values against a schema, with boon.
//!
//! boon gets documents whose every `$ref` is resolved already, and no way to load any other.

use std::sync::{Arc, Mutex, PoisonError};

use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};

use super::documents::{ContentKind, Documents, Draft, REFERENCE_KEYWORDS};
use super::patterns::{self, NameLists, Patterns};
use crate::json::Json;
use crate::parsed::SchemaError;

const ESCAPED_IN_FRAGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'~');

/// A validator of JSON values against one JSON Schema, which caches the compiled schema.
pub(super) struct Validator {
    patterns: Patterns,
    /// The compiled schema. It is compiled again when a value has other [`NameLists`] than the last
    /// one.
    latest: Mutex<Arc<CompiledSchema>>,
}

impl Validator {
    /// Compiles a JSON Schema and the documents that it references into a validator.
    pub(super) fn new(documents: &Documents) -> Result<Self, SchemaError> {
        let with = |patterns: Patterns| {
            let compiled = CompiledSchema::new(
                documents,
                &patterns,
                patterns.substitute_patterns(&Value::Null)?,
            )?;
            Ok(Self {
                patterns,
                latest: Mutex::new(Arc::new(compiled)),
            })
        };
        with(Patterns::default()).or_else(|_| with(Patterns::of(documents)))
    }

    /// Checks `value` against the JSON Schema. `documents` holds that schema and the schemas that
    /// it references.
    pub(super) fn validate(&self, documents: &Documents, value: &Json) -> Result<(), SchemaError> {
        let value = value.to_serde();
        let name_lists = self.patterns.substitute_patterns(&value)?;
        let latest = || self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let mut compiled = Arc::clone(&latest());
        if compiled.name_lists != name_lists {
            compiled = Arc::new(CompiledSchema::new(documents, &self.patterns, name_lists)?);
            *latest() = Arc::clone(&compiled);
        }
        self.patterns
            .with_thread_patterns(|| compiled.validate(&value))?
    }
}

/// A JSON Schema compiled for validation by the `boon` crate. A `patternProperties` regex that
/// `boon` does not support is matched separately against the document being validated, and replaced
/// by the matching property names.
struct CompiledSchema {
    schemas: Schemas,
    root: SchemaIndex,
    name_lists: NameLists,
}

impl CompiledSchema {
    /// Compiles JSON Schema documents into a validator. The first document is the root schema.
    fn new(
        documents: &Documents,
        patterns: &Patterns,
        name_lists: NameLists,
    ) -> Result<Self, SchemaError> {
        let unusable =
            |error| SchemaError::new("", format!("the schema cannot validate values: {error:#}"));
        let mut compiler = Compiler::new();
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        patterns::register_formats(&mut compiler);

        for (index, document) in documents.all.iter().enumerate() {
            let rewriter = Rewriter {
                documents,
                draft: document.draft,
                patterns,
                name_lists: &name_lists,
            };
            let mut tree = rewriter.rewrite(&document.tree, ContentKind::Schema);
            if let Value::Object(keywords) = &mut tree {
                keywords.insert("$schema".to_owned(), meta_schema(document.draft).into());
            }

            compiler
                .add_resource(&document_url(index), tree)
                .map_err(unusable)?;
        }

        let mut schemas = Schemas::new();
        let root = compiler
            .compile(&document_url(0), &mut schemas)
            .map_err(unusable)?;
        Ok(Self {
            schemas,
            root,
            name_lists,
        })
    }

    /// Validates a JSON value against this compiled JSON Schema. The error gives the location and
    /// innermost cause of the first violation.
    fn validate(&self, value: &Value) -> Result<(), SchemaError> {
        let Err(error) = self.schemas.validate(value, self.root) else {
            return Ok(());
        };
        let mut cause = &error;
        while let Some(inner) = cause.causes.first() {
            cause = inner;
        }
        Err(SchemaError::new(
            format!("#{}", cause.instance_location),
            cause.kind.to_string(),
        ))
    }
}

/// Returns the placeholder URL that identifies the schema document at this index to the `boon`
/// validator crate.
fn document_url(document: usize) -> String {
    format!("schema:///{document}")
}

/// Returns the URI of the meta-schema for a JSON Schema draft.
fn meta_schema(draft: Draft) -> &'static str {
    match draft {
        Draft::V4 => "http://json-schema.org/draft-04/schema",
        Draft::V6 => "http://json-schema.org/draft-06/schema",
        Draft::V7 => "http://json-schema.org/draft-07/schema",
        Draft::V2019 => "https://json-schema.org/draft/2019-09/schema",
        Draft::V2020 => "https://json-schema.org/draft/2020-12/schema",
    }
}

/// A preprocessor that adapts a JSON Schema to the validator library `boon`. It makes each `$ref`
/// absolute and replaces unsupported regular expressions.
struct Rewriter<'a> {
    documents: &'a Documents,
    draft: Draft,
    patterns: &'a Patterns,
    name_lists: &'a NameLists,
}

impl Rewriter<'_> {
    /// Copies a JSON Schema for the `boon` validator crate, making each `$ref` absolute and
    /// replacing unsupported patterns. `holds` tells what `json` contains, such as a schema or
    /// plain data.
    fn rewrite(&self, json: &Json, holds: ContentKind) -> Value {
        let Self {
            documents, draft, ..
        } = *self;
        match json {
            Json::Array(elements) => elements
                .iter()
                .map(|element| self.rewrite(element, holds))
                .collect(),
            Json::Object(fields) if holds != ContentKind::Data => {
                let is_address = |key: &str| {
                    REFERENCE_KEYWORDS.contains(&key)
                        || ["$schema", draft.id_keyword()].contains(&key)
                };
                let kept = fields.iter().filter(|(key, value)| {
                    holds != ContentKind::Schema || value.as_str().is_none() || !is_address(key)
                });
                let kept =
                    kept.map(|(key, value)| (key.clone(), self.rewrite(value, holds.below(key))));
                let reference = documents
                    .target(json)
                    .and_then(Result::ok)
                    .map(|(place, _)| {
                        let pointer = self.rewrite_pointer(&place.pointer(documents));
                        let target = format!(
                            "{}#{}",
                            document_url(place.document),
                            utf8_percent_encode(&pointer, ESCAPED_IN_FRAGMENT)
                        );
                        ("$ref".to_owned(), target.into())
                    });

                let mut fields = kept.chain(reference).collect();
                if holds == ContentKind::Schema {
                    self.replace_patterns(&mut fields);
                }
                Value::Object(fields)
            }
            _ => json.to_serde(),
        }
    }

    /// Works around regexes in one schema's `keywords` that the validator crate `boon` cannot
    /// compile. A `pattern` is replaced by custom `format` checks that do the matching. A
    /// `patternProperties` regex is replaced by the property names known to match it.
    fn replace_patterns(&self, keywords: &mut Map<String, Value>) {
        match keywords.get("format").and_then(Value::as_str) {
            // Formats are asserted for patterns, but in these drafts they only annotate.
            Some(_) if self.draft >= Draft::V2019 => {
                keywords.remove("format");
            }
            Some("regex") => keywords["format"] = patterns::REGEX_FORMAT.into(),
            _ => {}
        }

        if let Some(formats) = keywords
            .get("pattern")
            .and_then(|pattern| self.patterns.as_formats(pattern.as_str()?))
            && let Value::Array(all) = keywords.entry("allOf").or_insert(Value::Array(Vec::new()))
        {
            all.extend(formats);
            keywords.remove("pattern");
        }

        if let Some(Value::Object(by_pattern)) = keywords.get_mut("patternProperties") {
            let listed =
                |(key, schema)| (self.name_lists.get(&key).cloned().unwrap_or(key), schema);
            *by_pattern = std::mem::take(by_pattern).into_iter().map(listed).collect();
        }
    }

    /// Adjusts a JSON pointer to match the rewritten schema. In that schema, each
    /// `patternProperties` key that the validator cannot compile has been replaced by a list of the
    /// names that it matches.
    fn rewrite_pointer(&self, pointer: &str) -> String {
        let mut parent = "";
        let steps = pointer
            .split('/')
            .map(|step| match std::mem::replace(&mut parent, step) {
                "patternProperties" => self
                    .name_lists
                    .get(&step.replace("~1", "/").replace("~0", "~"))
                    .map_or(step, String::as_str),
                _ => step,
            });
        steps.collect::<Vec<_>>().join("/")
    }
}

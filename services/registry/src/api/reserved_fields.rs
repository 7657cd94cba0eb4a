//! `validateFields`: the names that a version's metadata reserves stay reserved, and unused.

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;
use ottla_formats::ParsedSchema;
use ottla_formats::parsed::avro::Kind;

use crate::content::Content;

const RESERVED_PROPERTY: &str = "confluent:reserved";

/// Checks a new schema version against the field names reserved in its metadata. Returns a message,
/// worded as in Confluent's registry, for each dropped reservation and each field that uses a
/// reserved name.
pub(super) fn violations(
    new: &Content,
    parsed: &ParsedSchema,
    previous: Option<&Content>,
) -> Vec<String> {
    let names = reserved_names(new);
    let earlier = previous.map(reserved_names).unwrap_or_default();
    let removed = earlier.difference(&names).map(|name| {
        format!(
            "The new schema has reserved field {name} removed from its metadata which is present in the old \
             schema's metadata."
        )
    });
    let used = top_level_fields(parsed)
        .into_iter()
        .filter(|name| names.contains(name.as_str()));
    let used = used.map(|name| {
        format!("The new schema has field that conflicts with the reserved field {name}.")
    });
    removed.chain(used).collect()
}

/// Returns the field names that a schema's metadata lists as reserved, in the comma-separated
/// property `RESERVED_PROPERTY`.
fn reserved_names(content: &Content) -> BTreeSet<&str> {
    let list = content
        .metadata
        .iter()
        .filter_map(|metadata| metadata.properties.get(RESERVED_PROPERTY));
    list.flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .into_set()
}

/// Returns the names of an Avro record's fields, a JSON Schema's properties, or the fields of a
/// Protobuf file's top-level messages.
fn top_level_fields(schema: &ParsedSchema) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if let Some(Kind::Record { fields, .. }) = schema.avro().map(|avro| &avro[avro.root()].kind) {
        names.extend(fields.iter().map(|field| field.name.clone()));
    }
    if let Some(properties) = schema
        .json()
        .and_then(|json| json.tree()["properties"].as_object())
    {
        names.extend(properties.keys().cloned());
    }

    for message in schema.protobuf().iter().flat_map(|file| file.messages()) {
        names.extend(message.fields().map(|field| field.name().to_owned()));
    }
    names
}

//! Helpers with which transforms take structs and maps apart and rebuild them.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_formats::{DataError, Field, java};

use crate::{Config, ConfigKey, Error, Result, Schema, SchemaAndValue, Value};

/// The size at which a transform's schema cache is cleared.
const SCHEMAS_MAX: usize = 256;

/// A cache of a transform's derived schemas, keyed by input schema. A downstream converter then
/// gets the identical schema for each record, which makes its own lookup fast.
pub(super) struct SchemaCache<T = Schema>(HashMap<Schema, T>);

impl<T> Default for SchemaCache<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<T: Clone> SchemaCache<T> {
    /// Returns the cached value for the schema, calling `derive` on a miss.
    pub(super) fn lookup_or_derive(
        &mut self,
        schema: &Schema,
        derive: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if let Some(derived) = self.0.get(schema) {
            return Ok(derived.clone());
        }
        if self.0.len() == SCHEMAS_MAX {
            self.0.clear();
        }
        let derived = derive()?;
        self.0.insert(schema.clone(), derived.clone());
        Ok(derived)
    }
}

/// The setting `replace.null.with.default`: whether a transform reads a null field as its schema's
/// default.
#[derive(Clone, Copy)]
pub(super) struct NullReplacement(pub(super) bool);

impl NullReplacement {
    const KEY: &str = "replace.null.with.default";

    /// Defines the transform's setting that decides whether a null field is replaced with its
    /// schema's default value.
    pub(super) fn config_key() -> ConfigKey {
        ConfigKey::boolean(Self::KEY)
            .default(true)
            .doc("Whether a field that is null counts as its default.")
    }

    /// Reads `replace.null.with.default` from a transform's configuration.
    pub(super) fn from_config(config: &Config) -> Self {
        Self(config.boolean(Self::KEY))
    }

    /// Returns a struct's field values. With `replace.null.with.default`, each null becomes its
    /// field's default. `purpose` names the transform in errors, as Java does.
    pub(super) fn fields(self, schema: &Schema, value: Value, purpose: &str) -> Result<Vec<Value>> {
        let mut values = match value {
            Value::Struct(values) if values.len() == schema.fields().len() => values,
            Value::Struct(_) => return Err(DataError::mismatch(schema, &value).into()),
            _ => {
                let message = format!(
                    "Only Struct objects supported for [{purpose}], found: {}",
                    value.kind()
                );
                return Err(Error::record(message));
            }
        };
        for (field, value) in schema.fields().iter().zip(&mut values) {
            if let (true, Value::Null, Some(default)) =
                (self.0, &value, field.schema().default_value())
            {
                *value = default.clone();
            }
        }
        Ok(values)
    }
}

/// Builds a struct value. Fails if a required field is null.
pub(super) fn validated_struct(schema: Schema, values: Vec<Value>) -> Result<SchemaAndValue> {
    let is_missing =
        |(field, value): &(&Field, &Value)| value.is_null() && !field.schema().is_optional();
    if let Some((field, _)) = schema.fields().iter().zip(&values).find(is_missing) {
        let message = format!(
            "Invalid value: null used for required field: \"{}\"",
            field.name()
        );
        return Err(Error::record(message));
    }
    Ok(SchemaAndValue::new(schema, Value::Struct(values)))
}

/// Builds a required struct schema with these fields, and the name, version, doc and parameters of
/// `like`.
pub(super) fn derive_struct_schema(
    like: &Schema,
    fields: impl IntoIterator<Item = (Arc<str>, Schema)>,
) -> Result<Schema> {
    let schema = Schema::structure(fields).with_basics_of(like);
    match schema.repeated_field() {
        Some(name) => Err(Error::record(format!(
            "Cannot create field because of field name duplication {name}"
        ))),
        None => Ok(schema),
    }
}

/// Returns the field's name and schema.
pub(super) fn name_and_schema(field: &Field) -> (Arc<str>, Schema) {
    (field.name().into(), field.schema().clone())
}

/// Looks up the field `name` in a struct schema. If it is missing, the error names `key` as the
/// setting to change.
pub(super) fn require_field<'a>(schema: &'a Schema, name: &str, key: &str) -> Result<&'a Field> {
    schema.field(name).ok_or_else(|| {
        let names: Vec<_> = schema.fields().iter().map(Field::name).collect();
        Error::record(format!(
            "Unknown field: {name}. The fields are: {}.",
            names.join(", ")
        ))
        .with_key(key)
    })
}

/// Returns the entries of a schemaless map. Any other value is an error that names `purpose`.
pub(super) fn require_map(value: Value, purpose: &str) -> Result<Vec<(Value, Value)>> {
    let Value::Map(entries) = value else {
        let found = value.kind();
        let message = format!(
            "Only Map objects supported in absence of schema for [{purpose}], found: {found}"
        );
        return Err(Error::record(message));
    };
    Ok(entries)
}

/// The fields of a schemaless record key or value, while a transform edits them. They are ordered
/// as in Java 17's `HashMap`, so that the output matches Kafka Connect's.
pub(super) struct SchemalessMap {
    entries: Vec<(Value, Value)>,
    capacity: usize,
}

impl SchemalessMap {
    /// Copies a schemaless map for editing, like Java's `new HashMap<>(value)`. Any other value is
    /// an error, in which `purpose` names the transform.
    pub(super) fn copy(value: Value, purpose: &str) -> Result<Self> {
        let entries = require_map(value, purpose)?;
        let capacity = if entries.is_empty() {
            16
        } else {
            entries.len() * 4 / 3 + 1
        };
        Ok(Self { entries, capacity })
    }

    /// Builds a map of `entries` that iterates in the same order as Java's `new
    /// HashMap<>(capacity)` would. A transform's output then has the same field order as in Kafka.
    pub(super) fn with_capacity(capacity: usize, entries: Vec<(Value, Value)>) -> Self {
        Self {
            entries: java::linked_hash_map(entries),
            capacity,
        }
    }

    /// Returns the value of the entry `name`, or `Value::Null` if there is none.
    pub(super) fn get(&self, name: &str) -> &Value {
        self.position(name)
            .map_or(&Value::Null, |index| &self.entries[index].1)
    }

    /// Returns the value of `name`, inserting null if it is missing.
    pub(super) fn entry(&mut self, name: &str) -> &mut Value {
        let index = self.position(name).unwrap_or_else(|| {
            self.entries.push((name.into(), Value::Null));
            self.entries.len() - 1
        });
        &mut self.entries[index].1
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.entries.retain(|(key, _)| key.as_str() != Some(name));
    }

    /// Returns the entries as a schemaless map, in the order of Java's `HashMap`.
    pub(super) fn finish(mut self) -> SchemaAndValue {
        java::sort_as_hash_map(&mut self.entries, self.capacity, |(key, _)| java::hash(key));
        SchemaAndValue::schemaless(self.entries)
    }

    /// Returns the index of the map entry whose key is the string `name`.
    fn position(&self, name: &str) -> Option<usize> {
        self.entries
            .iter()
            .position(|(key, _)| key.as_str() == Some(name))
    }
}

/// Defines a list key whose items must not be empty.
pub(super) fn name_list_key(key: &str) -> ConfigKey {
    ConfigKey::list(key).check(|name| {
        if name.is_empty() {
            Err("A name is empty".to_owned())
        } else {
            Ok(())
        }
    })
}

/// Splits at colons like Java's `String.split(":")`, which drops trailing empty parts.
pub(super) fn colon_parts(text: &str) -> Vec<&str> {
    text.trim_end_matches(':').split(':').collect()
}

//! `Flatten`: moves the fields of nested structs or maps to the top level.

use std::sync::Arc;

use ottla_formats::{Type, java};

use super::PartTransform;
use super::fields::{NullReplacement, SchemaCache, derive_struct_schema, require_map};
use crate::{Config, ConfigDef, ConfigKey, Error, Record, Result, Schema, SchemaAndValue, Value};

const PURPOSE: &str = "flattening";

/// Defines the configuration keys of the `Flatten` transform.
pub(super) fn definition() -> ConfigDef {
    let delimiter = ConfigKey::string("delimiter").default(".");
    ConfigDef::new()
        .define(
            delimiter.doc("What stands between the names of a field and of the field around it."),
        )
        .define(NullReplacement::config_key())
}

/// The `Flatten` transform, which turns nested fields into top-level ones by joining their names
/// with a delimiter.
pub(super) struct Flatten {
    delimiter: String,
    defaults: NullReplacement,
    schemas: SchemaCache,
}

impl Flatten {
    pub(super) fn new(config: &Config) -> Result<Self> {
        Ok(Self {
            delimiter: config.string("delimiter").to_owned(),
            defaults: NullReplacement::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl PartTransform for Flatten {
    fn apply(
        &mut self,
        SchemaAndValue { schema, value }: SchemaAndValue,
        _: &mut Record,
    ) -> Result<SchemaAndValue> {
        let names = Delimiter(&self.delimiter);
        match schema {
            _ if value.is_null() => Ok(SchemaAndValue::new(schema, value)),
            None => {
                let mut flat = Vec::new();
                names.entries(require_map(value, PURPOSE)?, "", &mut flat)?;
                Ok(SchemaAndValue::schemaless(java::linked_hash_map(flat)))
            }
            Some(schema) => {
                let mut flat = Vec::new();
                flatten_values(&schema, value, self.defaults, &mut flat)?;
                let updated = self.schemas.lookup_or_derive(&schema, || {
                    let mut fields = Vec::new();
                    names.fields(
                        &schema,
                        "",
                        schema.is_optional(),
                        schema.default_value(),
                        &mut fields,
                    )?;
                    derive_struct_schema(&schema, fields)
                })?;
                Ok(SchemaAndValue::new(updated, Value::Struct(flat)))
            }
        }
    }
}

/// The delimiter with which `Flatten` joins the names of nested fields into one, such as `a.b`.
struct Delimiter<'a>(&'a str);

impl Delimiter<'_> {
    /// Joins `prefix` and a field's `name` with the delimiter. An empty prefix gives just `name`.
    fn join(&self, prefix: &str, name: &str) -> Arc<str> {
        if prefix.is_empty() {
            name.into()
        } else {
            [prefix, self.0, name].concat().into()
        }
    }

    /// Flattens nested map entries into `flat`, joining their names with the delimiter.
    fn entries(
        &self,
        entries: Vec<(Value, Value)>,
        prefix: &str,
        flat: &mut Vec<(Value, Value)>,
    ) -> Result<()> {
        for (key, value) in entries {
            let Some(name) = key.as_str().map(|name| self.join(prefix, name)) else {
                return Err(Error::record(format!(
                    "Flatten transformation does not support keys of type {}",
                    key.kind()
                )));
            };
            match value {
                Value::Map(nested) => self.entries(nested, &name, flat)?,
                value => flat.push((name.into(), value)),
            }
        }
        Ok(())
    }

    /// Appends a schema's flattened fields to `flat`. A field is optional if an enclosing struct
    /// is, and may inherit its default from one.
    fn fields(
        &self,
        schema: &Schema,
        prefix: &str,
        is_optional: bool,
        default: Option<&Value>,
        flat: &mut Vec<(Arc<str>, Schema)>,
    ) -> Result<()> {
        for field in schema.fields() {
            let name = self.join(prefix, field.name());
            let own = field.schema();
            let inherited = if let Some(Value::Struct(values)) = default {
                values.get(field.index())
            } else {
                None
            };
            let is_optional = is_optional || own.is_optional();
            let default = own.default_value().or(inherited);

            match own.kind() {
                Type::Struct => self.fields(own, &name, is_optional, default, flat)?,
                Type::Map => {
                    let message = format!(
                        "Flatten transformation does not support MAP for record with schemas \
                         (for field {name})."
                    );
                    return Err(Error::record(message));
                }
                _ => flat.push((
                    name,
                    own.clone()
                        .with_optional(is_optional)
                        .with_default(default.cloned()),
                )),
            }
        }
        Ok(())
    }
}

/// Appends the leaf values of a nested struct to `flat`, in schema order.
fn flatten_values(
    schema: &Schema,
    value: Value,
    defaults: NullReplacement,
    flat: &mut Vec<Value>,
) -> Result<()> {
    let own = match value {
        Value::Null => vec![Value::Null; schema.fields().len()],
        value => defaults.fields(schema, value, PURPOSE)?,
    };
    for (field, value) in schema.fields().iter().zip(own) {
        match field.schema().kind() {
            Type::Struct => flatten_values(field.schema(), value, defaults, flat)?,
            _ => flat.push(value),
        }
    }
    Ok(())
}

//! `table.expand.json.payload`: parses a JSON string into a value with the schema Debezium infers.

use std::mem::discriminant;

use ottla_formats::Type;
use ottla_formats::json::Json;

use crate::transforms::fields::name_and_schema;
use crate::{Config, ConfigKey, Schema, SchemaAndValue, Value};

const EXPAND: &str = "table.expand.json.payload";
const NULLS: &str = "table.json.payload.null.behavior";
const EMPTY_ARRAYS: &str = "table.json.payload.empty.array.behavior";

/// The options for parsing a JSON payload into a struct.
#[derive(Clone, Copy)]
pub(super) struct ExpansionOptions {
    keeps_nulls: bool,
    keeps_empty_arrays: bool,
}

/// The error for an array whose elements have different types.
struct MixedTypesError;

impl ExpansionOptions {
    /// Defines the configuration keys that enable the expansion of JSON payloads and decide how
    /// nulls and empty arrays are handled.
    pub(super) fn keys() -> [ConfigKey; 3] {
        let choice = |key: &str, other: &str| {
            ConfigKey::string(key)
                .default("ignore")
                .one_of(&["ignore", other])
        };
        [
            ConfigKey::boolean(EXPAND)
                .default(false)
                .doc("Whether a payload of JSON becomes a struct."),
            choice(NULLS, "optional_bytes")
                .doc("Whether a null in it is left out, or is a field of bytes."),
            choice(EMPTY_ARRAYS, "optional_string")
                .doc("Whether an empty array is left out, or is one of strings."),
        ]
    }

    /// Reads the options, or returns `None` if JSON expansion is disabled.
    pub(super) fn from_config(config: &Config) -> Option<Self> {
        let keeps = |key| config.string(key) != "ignore";
        config.boolean(EXPAND).then(|| Self {
            keeps_nulls: keeps(NULLS),
            keeps_empty_arrays: keeps(EMPTY_ARRAYS),
        })
    }

    /// Parses the JSON text of column `name` into a Connect value with an inferred schema. Returns
    /// `None` if it is not an object or array, or cannot be converted, so that it stays a string.
    pub(super) fn apply(self, name: &str, text: &str) -> Option<SchemaAndValue> {
        let json = Json::parse(text).ok()?;
        if !text.starts_with(['{', '[']) {
            return None;
        }
        let schema = self.infer_schema(name, &json).ok()??;
        let value = convert_value(&schema, &json)?;
        Some(SchemaAndValue::new(schema, value))
    }

    /// Infers the Connect schema of a JSON value. Returns `None` for a null or an empty array that
    /// the options leave out. An object becomes a struct named `path`, its dotted path of field
    /// names.
    fn infer_schema(self, path: &str, json: &Json) -> Result<Option<Schema>, MixedTypesError> {
        let schema = match json {
            Json::Null => self.keeps_nulls.then(Schema::bytes),
            Json::Array(items) if items.is_empty() => self
                .keeps_empty_arrays
                .then(|| Schema::array(Schema::string().optional())),
            Json::Array(items) => Some(Schema::array(self.infer_element_schema(path, items)?)),
            Json::Object(entries) => {
                let mut fields = Vec::new();
                for (name, json) in entries {
                    let inner = if path.is_empty() {
                        name.clone()
                    } else {
                        format!("{path}.{name}")
                    };
                    fields.extend(
                        self.infer_schema(&inner, json)?
                            .map(|schema| (name.as_str(), schema)),
                    );
                }

                let schema = Schema::structure(fields);
                Some(if path.is_empty() {
                    schema
                } else {
                    schema.with_name(path)
                })
            }
            _ => Schema::of_value(&convert_primitive(json)),
        };
        Ok(schema.map(Schema::optional))
    }

    /// Infers the schema of an array's elements. Fails if their types are mixed or cannot be
    /// inferred.
    fn infer_element_schema(self, path: &str, items: &[Json]) -> Result<Schema, MixedTypesError> {
        let present = || items.iter().filter(|item| !item.is_null());
        let first = present().next().unwrap_or(&Json::Null);
        let kind = |json| (discriminant(json), convert_primitive(json).kind());
        if present().any(|item| kind(item) != kind(first)) {
            return Err(MixedTypesError);
        }
        if first.as_object().is_none() {
            return self.infer_schema("", first)?.ok_or(MixedTypesError);
        }

        let schemas = present()
            .map(|item| self.infer_schema(path, item)?.ok_or(MixedTypesError))
            .collect::<Result<Vec<_>, _>>()?;
        if schemas.iter().all(|schema| *schema == schemas[0]) {
            return Ok(schemas[0].clone());
        }

        Ok(schemas
            .into_iter()
            .reduce(merge_schemas)
            .ok_or(MixedTypesError)?
            .with_optional(false))
    }
}

/// Merges the fields of two struct schemas inferred from JSON. For a field in both, the type in
/// `left` wins unless it is bytes, the placeholder type for a JSON null.
fn merge_schemas(left: Schema, right: Schema) -> Schema {
    let mut fields: Vec<_> = left.fields().iter().map(name_and_schema).collect();
    for (name, schema) in right.fields().iter().map(name_and_schema) {
        match left.field(&name) {
            Some(known) if known.schema().kind() == Type::Bytes => fields[known.index()].1 = schema,
            Some(_) => {}
            None => fields.push((name, schema)),
        }
    }
    left.with_fields(fields)
}

/// Converts a JSON boolean, number or string. Anything else becomes null.
fn convert_primitive(json: &Json) -> Value {
    match json {
        Json::Bool(flag) => (*flag).into(),
        Json::String(text) => text.as_str().into(),
        Json::Number(number) => match number.as_i64() {
            Some(integer) => i32::try_from(integer).map_or(integer.into(), Value::Int32),
            None => number.to_f64().into(),
        },
        _ => Value::Null,
    }
}

/// Converts JSON to a value of `schema`. Returns `None` if the objects of an array disagree on a
/// field's type, or if digits would be lost.
fn convert_value(schema: &Schema, json: &Json) -> Option<Value> {
    match (schema.kind(), json) {
        (_, Json::Null) => schema.is_optional().then_some(Value::Null),
        (_, Json::Number(number)) if number.is_integer() && number.as_i64().is_none() => None,
        (Type::Array, Json::Array(items)) => items
            .iter()
            .map(|item| convert_value(schema.value_schema()?, item))
            .collect::<Option<_>>()
            .map(Value::Array),
        (Type::Struct, Json::Object(_)) => {
            let values = schema
                .fields()
                .iter()
                .map(|field| convert_value(field.schema(), &json[field.name()]));
            values.collect::<Option<_>>().map(Value::Struct)
        }
        _ => Some(convert_primitive(json)).filter(|value| value.kind() == schema.type_name()),
    }
}

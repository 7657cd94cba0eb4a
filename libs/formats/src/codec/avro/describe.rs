//! Translates a Connect schema to an Avro schema.

use std::collections::HashMap;

use super::json::bytes_text;
use super::{
    ANYTHING, DEFAULT_NAME, DEFAULT_PRECISION, ENUM, ENUM_DEFAULT, ENUM_DOC, FIELD_DEFAULT,
    FIELD_DOC, FIXED_SIZE, MAP_ENTRY, RECORD_DOC, UNION, scrub_name,
};
use crate::codec::Options;
use crate::codec::fields::{self, has_string_keys, require_element_schema};
use crate::json::{Json, Object};
use crate::{DataError, Logical, Schema, Type, Value, decimal};

/// Translates a Connect schema to an Avro schema. Schemaless data (`None`) gets a generic Avro
/// schema that can hold any value.
pub(in crate::codec) fn from_connect_schema(
    schema: Option<&Schema>,
    options: Options,
) -> Result<Json, DataError> {
    let mut describing = SchemaGenerator {
        options,
        defined: HashMap::new(),
        unnamed: Vec::new(),
        entries: Vec::new(),
    };
    schema.map_or_else(|| Ok(anything_schema()), |schema| describing.schema(schema))
}

/// The state of a translation from a Connect schema to an Avro schema.
struct SchemaGenerator {
    options: Options,
    /// The named types defined so far. Avro defines a named type at its first use.
    defined: HashMap<String, Schema>,
    /// The unnamed structs so far, and in `entries` the unnamed maps. Their positions give them
    /// names.
    unnamed: Vec<Schema>,
    entries: Vec<Schema>,
}

impl SchemaGenerator {
    /// Translates a Connect schema to an Avro type, in a union with null if it is optional.
    fn schema(&mut self, schema: &Schema) -> Result<Json, DataError> {
        let null = schema.is_optional().then(|| Json::from("null"));
        if schema.name() == Some(UNION) {
            let members = schema
                .fields()
                .iter()
                .map(|field| self.required_type(field.schema()));
            return null
                .map(Ok)
                .into_iter()
                .chain(members)
                .collect::<Result<_, _>>()
                .map(Json::Array);
        }

        let required = self.required_type(schema)?;
        Ok(match null {
            // A field's default has to match the union's first member.
            Some(null) if schema.default_value().is_some() => Json::array([required, null]),
            Some(null) => Json::array([null, required]),
            None => required,
        })
    }

    /// Translates a Connect schema to the JSON of an Avro type, ignoring whether the schema is
    /// optional.
    fn required_type(&mut self, schema: &Schema) -> Result<Json, DataError> {
        let name = self.type_name(schema);
        if schema.kind() != Type::Map
            && let Some(name) = name.as_ref()
            && !self.define(name, schema)?
        {
            return Ok(name.into());
        }

        let mut object = self.bare_type(schema, name.as_deref())?;
        if let Some(scale) = schema.scale()
            && schema.logical() == Some(Logical::Decimal)
        {
            object.insert("scale".into(), scale.into());
            object.insert(
                "precision".into(),
                schema.precision().unwrap_or(DEFAULT_PRECISION).into(),
            );
        }

        if self.options.connect_meta_data {
            object.extend(self.meta_data(schema)?);
        }

        let logical = schema.logical().map(|logical| match logical {
            Logical::Decimal => "decimal",
            Logical::Date => "date",
            Logical::Time => "time-millis",
            Logical::Timestamp => "timestamp-millis",
        });
        object.extend(object_without_nulls([("logicalType", logical.into())]));

        let own = schema
            .parameters()
            .iter()
            .filter(|(key, _)| key.starts_with("avro"));
        object.extend(own.map(|(key, value)| (key.clone(), value.into())));
        Ok(Json::Object(object))
    }

    /// Returns the full Avro name for a schema that becomes a record, enum or fixed type. For a map
    /// written as an array, it is the name of the entry record. Other schemas give `None`.
    fn type_name(&mut self, schema: &Schema) -> Option<String> {
        let numbered = |seen: &mut Vec<Schema>, name: &str| {
            let schema = schema.clone().with_optional(false);
            let position = seen
                .iter()
                .position(|known| *known == schema)
                .unwrap_or(seen.len());
            if position == seen.len() {
                seen.push(schema);
            }

            if position == 0 {
                name.to_owned()
            } else {
                format!("{name}{}", position + 1)
            }
        };
        let name = match (schema.kind(), schema.name()) {
            (Type::String, _) if self.options.enhanced_avro => schema.parameter(ENUM)?,
            (Type::Bytes, name) => schema.parameter(FIXED_SIZE).and(name)?,
            (Type::Map, _) if has_string_keys(schema, self.options.allow_optional_map_keys) => {
                return None;
            }
            (Type::Struct | Type::Map, Some(name)) if !name.is_empty() => name,
            (Type::Struct, _) => return Some(numbered(&mut self.unnamed, DEFAULT_NAME)),
            (Type::Map, _) => return Some(numbered(&mut self.entries, MAP_ENTRY)),
            _ => return None,
        };

        let name = name
            .split('.')
            .map(|part| scrub_name(part, self.options))
            .collect::<Vec<_>>()
            .join(".");
        // All decimals have one name, and a fixed must differ from those of other sizes and scales.
        Some(
            if schema.logical().is_some() && self.defined.contains_key(&name) {
                format!("{name}{}", self.defined.len())
            } else {
                name
            },
        )
    }

    /// Records the definition of the named Avro type `name`, and returns whether the name is new.
    /// Fails if a different type already has that name.
    fn define(&mut self, name: &str, schema: &Schema) -> Result<bool, DataError> {
        match self.defined.insert(name.to_owned(), schema.clone()) {
            Some(known) if !known.has_shape_of(schema) => Err(DataError::new(format_args!(
                "two different types are named {name}"
            ))),
            known => Ok(known.is_none()),
        }
    }

    /// Builds the bare Avro type, without its logical type or Connect's metadata.
    fn bare_type(&mut self, schema: &Schema, name: Option<&str>) -> Result<Object, DataError> {
        let of = |kind: &str| object_without_nulls([("type", kind.into())]);
        let holding =
            |kind: &str, key, inner| object_without_nulls([("type", kind.into()), (key, inner)]);
        Ok(match (schema.kind(), name) {
            (Type::Int8 | Type::Int16 | Type::Int32, _) => of("int"),
            (Type::Int64, _) => of("long"),
            (Type::Float32, _) => of("float"),
            (Type::Float64, _) => of("double"),
            (Type::Boolean, _) => of("boolean"),
            (Type::String, None) => of("string"),
            (Type::Bytes, None) => of("bytes"),
            (Type::String, Some(name)) => {
                let note = |key| {
                    schema
                        .parameter(&format!("{key}{}", split_full_name(name).1))
                        .into()
                };
                let symbols = Json::array(fields::symbols(schema, ENUM).map(|(symbol, _)| symbol));
                named_type(
                    "enum",
                    name,
                    [
                        ("doc", note(ENUM_DOC)),
                        ("symbols", symbols),
                        ("default", note(ENUM_DEFAULT)),
                    ],
                )
            }
            (Type::Bytes, Some(name)) => named_type(
                "fixed",
                name,
                [(
                    "size",
                    schema
                        .parameter(FIXED_SIZE)
                        .and_then(|size| size.parse::<u32>().ok())
                        .into(),
                )],
            ),
            (Type::Array, _) => holding(
                "array",
                "items",
                self.schema(require_element_schema(schema.value_schema())?)?,
            ),
            (Type::Map, None) => holding(
                "map",
                "values",
                self.schema(require_element_schema(schema.value_schema())?)?,
            ),
            (Type::Map, Some(name)) => {
                holding("array", "items", self.map_entry_schema(schema, name)?)
            }
            (Type::Struct, name) => {
                let fields = schema.fields().iter().map(|field| {
                    let doc = schema.parameter(&format!("{FIELD_DOC}{}", field.name()));
                    self.field(field.name(), field.schema(), doc)
                        .map_err(|error| error.within(field.name()))
                });
                let fields = Json::Array(fields.collect::<Result<_, _>>()?);
                named_type(
                    "record",
                    name.unwrap_or(DEFAULT_NAME),
                    [
                        ("doc", schema.parameter(RECORD_DOC).into()),
                        ("fields", fields),
                    ],
                )
            }
        })
    }

    /// Builds the Avro record schema, with the fields `key` and `value`, for the entries of a map
    /// that is encoded as an array. Returns just `name` if that record is already defined.
    fn map_entry_schema(&mut self, map: &Schema, name: &str) -> Result<Json, DataError> {
        if !self.define(name, map)? {
            return Ok(name.into());
        }

        let fields = [
            self.field("key", require_element_schema(map.key_schema())?, None)?,
            self.field("value", require_element_schema(map.value_schema())?, None)?,
        ];
        let mark = (name != MAP_ENTRY).then_some("MapEntry");
        Ok(named_type(
            "record",
            name,
            [
                ("fields", Json::array(fields)),
                ("connect.internal.type", mark.into()),
            ],
        )
        .into())
    }

    /// Builds the JSON definition of an Avro record field from its Connect schema. An optional
    /// field without a default gets the default null.
    fn field(&mut self, name: &str, schema: &Schema, doc: Option<&str>) -> Result<Json, DataError> {
        let name = scrub_name(name, self.options);
        let mut field = object_without_nulls([
            ("name", name.as_ref().into()),
            ("type", self.schema(schema)?),
            ("doc", doc.into()),
        ]);
        let default = if schema.name() == Some(UNION) {
            None
        } else {
            schema.default_value()
        };
        if let Some(default) = default.or(schema.is_optional().then_some(&Value::Null)) {
            field.insert("default".into(), self.default(schema, default)?);
        }
        Ok(field.into())
    }

    /// Builds the `connect.*` properties of a schema.
    fn meta_data(&self, schema: &Schema) -> Result<Object, DataError> {
        let parameters = schema
            .parameters()
            .iter()
            .filter(|(key, _)| key != FIELD_DEFAULT);
        let parameters: Object = parameters
            .map(|(key, value)| (key.clone(), value.into()))
            .collect();
        let default = match schema.default_value() {
            Some(default) if schema.parameter(FIELD_DEFAULT).is_none() => {
                Some(self.default(schema, default)?)
            }
            _ => None,
        };
        let narrow = [(Type::Int8, "int8"), (Type::Int16, "int16")]
            .into_iter()
            .find(|(kind, _)| *kind == schema.kind());

        let parameters = (!parameters.is_empty()).then_some(parameters);
        Ok(object_without_nulls([
            ("connect.doc", schema.doc().into()),
            ("connect.version", schema.version().into()),
            ("connect.parameters", parameters.into()),
            ("connect.default", default.into()),
            ("connect.name", schema.name().into()),
            ("connect.type", narrow.map(|(_, name)| name).into()),
        ]))
    }

    /// Converts a default value to the JSON form that it has in an Avro schema.
    fn default(&self, schema: &Schema, value: &Value) -> Result<Json, DataError> {
        let element = |value| self.default(require_element_schema(schema.value_schema())?, value);
        Ok(match value {
            Value::Boolean(value) => (*value).into(),
            Value::Float32(value) => (*value).into(),
            Value::Float64(value) => (*value).into(),
            Value::String(text) => (**text).into(),
            Value::Bytes(bytes) => bytes_text(bytes).into(),
            Value::Decimal(value) => {
                let bytes = decimal::to_bytes(&decimal::rescale(
                    value,
                    schema.scale().unwrap_or(0).into(),
                )?);
                let size = schema
                    .parameter(FIXED_SIZE)
                    .and_then(|size| size.parse().ok());
                bytes_text(&decimal::padded(bytes, size.unwrap_or(0))).into()
            }
            Value::Array(values) => {
                Json::Array(values.iter().map(element).collect::<Result<_, _>>()?)
            }
            Value::Map(entries)
                if has_string_keys(schema, self.options.allow_optional_map_keys) =>
            {
                let entries = entries.iter().map(|(key, value)| {
                    Ok((key.as_str().unwrap_or_default().into(), element(value)?))
                });
                Json::Object(entries.collect::<Result<_, DataError>>()?)
            }
            Value::Map(entries) => {
                let key = |key| self.default(require_element_schema(schema.key_schema())?, key);
                let entries = entries.iter().map(|entry| {
                    Ok(Json::object([
                        ("key", key(&entry.0)?),
                        ("value", element(&entry.1)?),
                    ]))
                });
                Json::Array(entries.collect::<Result<_, DataError>>()?)
            }
            Value::Struct(values) if schema.name() == Some(UNION) => {
                match fields::union_member(schema, values) {
                    Some((_, (Some(schema), value))) => self.default(schema, value)?,
                    _ => Json::Null,
                }
            }
            Value::Struct(values) => {
                let fields = schema.fields().iter().zip(values).map(|(field, value)| {
                    let default = self.default(field.schema(), field.schema().or_default(value))?;
                    Ok((scrub_name(field.name(), self.options).into_owned(), default))
                });
                Json::Object(fields.collect::<Result<_, DataError>>()?)
            }
            _ => fields::integer(value).into(),
        })
    }
}

/// Builds an object of the fields that are not null.
fn object_without_nulls<'a>(fields: impl IntoIterator<Item = (&'a str, Json)>) -> Object {
    fields
        .into_iter()
        .filter(|(_, json)| !json.is_null())
        .map(|(key, json)| (key.to_owned(), json))
        .collect()
}

/// Splits a full name into its namespace and simple name.
fn split_full_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

/// Builds the JSON of a record, enum or fixed type, with `rest` as its other attributes.
fn named_type<'a>(
    kind: &str,
    full_name: &str,
    rest: impl IntoIterator<Item = (&'a str, Json)>,
) -> Object {
    let (namespace, name) = split_full_name(full_name);
    object_without_nulls(
        [
            ("type", kind.into()),
            ("name", name.into()),
            ("namespace", namespace.into()),
        ]
        .into_iter()
        .chain(rest),
    )
}

/// Builds the Avro schema for schemaless values: a record with an optional field for each kind of
/// value.
fn anything_schema() -> Json {
    let array = |items: Json| Json::object([("type", "array".into()), ("items", items)]);
    let plain = |name: &str| Json::object([("name", name.into()), ("type", ANYTHING.into())]);
    let entry = named_type(
        "record",
        MAP_ENTRY,
        [("fields", Json::array([plain("key"), plain("value")]))],
    );
    let scalars = [
        "boolean", "bytes", "double", "float", "int", "long", "string",
    ]
    .map(|name| (name, name.into()));
    let fields = scalars.into_iter().chain([
        ("array", array(ANYTHING.into())),
        ("map", array(entry.into())),
    ]);
    let fields = fields.map(|(name, kind)| {
        Json::object([
            ("name", name.into()),
            ("type", Json::array(["null".into(), kind])),
            ("default", Json::Null),
        ])
    });
    named_type("record", ANYTHING, [("fields", Json::array(fields))]).into()
}

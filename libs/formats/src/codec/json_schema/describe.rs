//! Translates a Connect schema to a JSON Schema, with its keywords in Confluent's order.

use super::{ENUM, NAMESPACE, mapping};
use crate::codec::Options;
use crate::codec::fields::{has_string_keys, require_element_schema, symbols};
use crate::json::mapping::ONE_OF;
use crate::json::{Json, Object};
use crate::{DataError, Logical, Schema, Type, java};

/// Translates a Connect schema to a JSON Schema.
pub(in crate::codec) fn describe(schema: &Schema, options: Options) -> Result<Json, DataError> {
    SchemaGenerator(options).schema(schema, None)
}

/// A translator from Connect schemas to JSON Schemas.
struct SchemaGenerator(Options);

impl SchemaGenerator {
    /// Translates a Connect schema to a JSON Schema, as a `oneOf` if it is optional or a union.
    /// `index` is a field's position, kept since an object's properties have no order.
    fn schema(&self, schema: &Schema, index: Option<usize>) -> Result<Json, DataError> {
        let members = match schema.name() {
            Some(ONE_OF) => schema
                .fields()
                .iter()
                .map(|field| self.required_type(field.schema(), Some(field.index())))
                .collect(),
            _ if schema.is_optional() => self
                .required_type(schema, None)
                .map(|required| vec![required]),
            _ => return self.required_type(schema, index),
        };
        let null = schema
            .is_optional()
            .then(|| Json::object([("type", "null".into())]));
        Ok(object_without_nulls([
            ("connect.index", index.into()),
            ("oneOf", Json::array(null.into_iter().chain(members?))),
        ]))
    }

    /// Translates a Connect schema to a JSON Schema, ignoring whether it is optional. `index` is
    /// the field's position in its struct, which is stored as `connect.index`.
    fn required_type(&self, schema: &Schema, index: Option<usize>) -> Result<Json, DataError> {
        let (kind, connect_type) = self.type_keywords(schema);
        let default = schema
            .default_value()
            .map(|default| mapping(self.0).encode(Some(schema), default));
        let basics = [
            ("type", kind.into()),
            ("title", schema.name().into()),
            ("description", schema.doc().into()),
            (
                "default",
                default.transpose()?.map(Json::parse).transpose()?.into(),
            ),
        ];

        let parameters = schema
            .parameters()
            .iter()
            .filter(|(key, _)| !key.starts_with(NAMESPACE));
        let parameters: Vec<_> = parameters
            .map(|(key, value)| (key.as_str(), value.into()))
            .collect();
        let own = [
            ("connect.index", index.into()),
            ("connect.version", schema.version().into()),
            ("connect.type", connect_type.into()),
            (
                "connect.parameters",
                (!parameters.is_empty())
                    .then(|| hash_ordered_object(parameters))
                    .into(),
            ),
        ];

        Ok(object_without_nulls(
            basics
                .into_iter()
                .chain(own)
                .chain(self.content_keywords(schema)?),
        ))
    }

    /// Returns the JSON Schema keywords `type` and `connect.type` for a Connect schema, such as
    /// `integer` and `int32`.
    fn type_keywords(&self, schema: &Schema) -> (&'static str, Option<&'static str>) {
        match schema.kind() {
            Type::Int8 => ("integer", Some("int8")),
            Type::Int16 => ("integer", Some("int16")),
            Type::Int32 => ("integer", Some("int32")),
            Type::Int64 => ("integer", Some("int64")),
            Type::Float32 => ("number", Some("float32")),
            Type::Float64 => ("number", Some("float64")),
            Type::Boolean => ("boolean", None),
            Type::String => ("string", None),
            Type::Bytes
                if self.0.numeric_decimals && schema.logical() == Some(Logical::Decimal) =>
            {
                ("number", Some("bytes"))
            }
            Type::Bytes => ("string", Some("bytes")),
            Type::Array => ("array", None),
            Type::Map if has_string_keys(schema, false) => ("object", Some("map")),
            Type::Map => ("array", Some("map")),
            Type::Struct => ("object", None),
        }
    }

    /// Builds the JSON Schema keywords that describe a Connect type's contents, such as `enum`,
    /// `items` or `properties`.
    fn content_keywords(&self, schema: &Schema) -> Result<Vec<(&'static str, Json)>, DataError> {
        let values = |index| self.schema(require_element_schema(schema.value_schema())?, index);
        Ok(match schema.kind() {
            Type::String if schema.parameter(ENUM).is_some() => {
                vec![(
                    "enum",
                    Json::array(symbols(schema, ENUM).map(|(symbol, _)| symbol)),
                )]
            }
            Type::Array => vec![("items", values(None)?)],
            Type::Map if has_string_keys(schema, false) => {
                vec![("additionalProperties", values(None)?)]
            }
            Type::Map => {
                let entry = vec![
                    (
                        "key",
                        self.schema(require_element_schema(schema.key_schema())?, Some(0))?,
                    ),
                    ("value", values(Some(1))?),
                ];
                vec![(
                    "items",
                    object_without_nulls([
                        ("type", "object".into()),
                        ("properties", hash_ordered_object(entry)),
                    ]),
                )]
            }
            Type::Struct => {
                let fields = schema.fields().iter().map(|field| {
                    let described = self.schema(field.schema(), Some(field.index()));
                    Ok((
                        field.name(),
                        described.map_err(|error| error.within(field.name()))?,
                    ))
                });
                let fields = fields.collect::<Result<Vec<_>, DataError>>()?;
                let closed = (!self.0.additional_properties).then_some(false);
                vec![
                    (
                        "properties",
                        (!fields.is_empty())
                            .then(|| hash_ordered_object(fields))
                            .into(),
                    ),
                    ("additionalProperties", closed.into()),
                ]
            }
            _ => Vec::new(),
        })
    }
}

/// Builds an object of the keywords that are not null.
fn object_without_nulls(keywords: impl IntoIterator<Item = (&'static str, Json)>) -> Json {
    Json::Object(
        keywords
            .into_iter()
            .filter(|(_, json)| !json.is_null())
            .map(|(key, json)| (key.into(), json))
            .collect::<Object>(),
    )
}

/// Builds a JSON object with its members in the order of a Java `HashMap`.
fn hash_ordered_object(mut entries: Vec<(&str, Json)>) -> Json {
    java::sort_as_hash_map(&mut entries, 16, |(key, _)| java::string_hash(key));
    Json::object(entries)
}

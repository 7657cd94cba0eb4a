//! A schema as the JSON that `JsonConverter` puts beside each payload.

use super::Mapping;
use crate::json::{Json, Object};
use crate::{DataError, Schema, Type, java};

const TYPE_NAMES: [(Type, &str); 12] = [
    (Type::Int8, "int8"),
    (Type::Int16, "int16"),
    (Type::Int32, "int32"),
    (Type::Int64, "int64"),
    (Type::Float32, "float"),
    (Type::Float64, "double"),
    (Type::Boolean, "boolean"),
    (Type::String, "string"),
    (Type::Bytes, "bytes"),
    (Type::Array, "array"),
    (Type::Map, "map"),
    (Type::Struct, "struct"),
];

impl Mapping {
    /// Converts a Connect schema to the JSON for the `schema` field of a `JsonConverter` envelope.
    pub fn schema_to_json(self, schema: &Schema) -> Result<Json, DataError> {
        self.describe(schema).map(Json::Object)
    }

    /// Converts a schema to the JSON object that `JsonConverter` writes for it.
    fn describe(self, schema: &Schema) -> Result<Object, DataError> {
        let inner = |schema: Option<&Schema>| {
            schema.map_or(Ok(Json::Null), |schema| self.schema_to_json(schema))
        };
        let type_name = TYPE_NAMES
            .iter()
            .find(|(kind, _)| *kind == schema.kind())
            .map(|(_, name)| *name);
        let mut object = Object::new();
        let mut put = |key: &str, json: Json| drop(object.insert(key.into(), json));
        put("type", type_name.into());

        match schema.kind() {
            Type::Array => put("items", inner(schema.value_schema())?),
            Type::Map => {
                put("keys", inner(schema.key_schema())?);
                put("values", inner(schema.value_schema())?);
            }
            Type::Struct => {
                let fields = schema.fields().iter().map(|field| {
                    let mut object = self
                        .describe(field.schema())
                        .map_err(|error| error.within(field.name()))?;
                    object.insert("field".into(), field.name().into());
                    Ok(Json::Object(object))
                });
                put(
                    "fields",
                    Json::Array(fields.collect::<Result<_, DataError>>()?),
                );
            }
            _ => {}
        }

        put("optional", schema.is_optional().into());
        let basics = [
            ("name", schema.name().into()),
            ("version", schema.version().into()),
            ("doc", schema.doc().into()),
        ];
        for (key, json) in basics
            .into_iter()
            .filter(|(_, json): &(_, Json)| !json.is_null())
        {
            put(key, json);
        }

        if !schema.parameters().is_empty() {
            put(
                "parameters",
                Json::object(
                    schema
                        .parameters()
                        .iter()
                        .map(|(key, value)| (key, value.into())),
                ),
            );
        }

        if let Some(default) = schema.default_value() {
            put("default", Json::parse(self.encode(Some(schema), default)?)?);
        }
        Ok(object)
    }

    /// Parses a Connect schema from the `schema` field of a `JsonConverter` envelope.
    pub fn schema_from_json(self, json: &Json) -> Result<Schema, DataError> {
        let mut schema = self
            .structure_from_json(json)?
            .with_optional(json["optional"].as_bool() == Some(true));
        if let Some(name) = json["name"].as_str() {
            schema = schema.with_name(name);
        }

        schema = schema.with_version(
            json["version"]
                .as_i64()
                .and_then(|version| i32::try_from(version).ok()),
        );
        if let Some(doc) = json["doc"].as_str() {
            schema = schema.with_doc(doc);
        }

        let parameters =
            json["parameters"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(key, value)| {
                    let not_text = || {
                        DataError::new(format_args!(
                            "the parameter {} is not a string",
                            java::quoted(key)
                        ))
                    };
                    Ok((key.clone(), value.as_str().ok_or_else(not_text)?.to_owned()))
                });
        schema = schema.with_parameters(parameters.collect::<Result<Vec<_>, DataError>>()?);
        if let Some(default) = json.get("default") {
            let default = self.decode(Some(&schema), default.to_string().as_bytes())?;
            schema = schema.with_default(default);
        }
        Ok(schema)
    }

    /// Parses the type of a `JsonConverter` schema with its nested schemas, but not its own name,
    /// default or other attributes.
    fn structure_from_json(self, json: &Json) -> Result<Schema, DataError> {
        let lacks = |key: &str| DataError::new(format_args!("a schema lacks its \"{key}\""));
        let inner = |key: &str| self.schema_from_json(json.get(key).ok_or_else(|| lacks(key))?);
        let name = json["type"].as_str().ok_or_else(|| lacks("type"))?;
        Ok(
            match TYPE_NAMES
                .iter()
                .find(|(_, known)| *known == name)
                .map(|(kind, _)| *kind)
            {
                Some(Type::Array) => Schema::array(inner("items")?),
                Some(Type::Map) => Schema::map(inner("keys")?, inner("values")?),
                Some(Type::Struct) => {
                    let fields = json["fields"]
                        .as_array()
                        .ok_or_else(|| lacks("fields"))?
                        .iter()
                        .map(|field| {
                            let name = field["field"].as_str().ok_or_else(|| lacks("field"))?;
                            Ok((
                                name,
                                self.schema_from_json(field)
                                    .map_err(|error| error.within(name))?,
                            ))
                        });
                    Schema::structure(fields.collect::<Result<Vec<_>, DataError>>()?)
                        .require_distinct_fields()?
                }
                Some(kind) => Schema::of(kind),
                None => {
                    let name = java::quoted(name);
                    let known = TYPE_NAMES.map(|(_, name)| name).join(", ");
                    return Err(DataError::new(format_args!(
                        "the type {name} is none of {known}"
                    )));
                }
            },
        )
    }
}

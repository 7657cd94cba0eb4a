//! Translates a JSON Schema to a Connect schema.

use indexmap::IndexMap;

use super::{ENUM, mapping};
use crate::codec::{Options, TranslationGuard, json_text_schema};
use crate::json::Json;
use crate::json::mapping::ONE_OF;
use crate::parsed::json::JsonSchema;
use crate::{DataError, Schema, Type};

/// Converts a JSON Schema to a Connect schema.
pub(in crate::codec) fn translate(
    json: &JsonSchema,
    options: Options,
) -> Result<Schema, DataError> {
    Translator {
        json,
        options,
        bounds: TranslationGuard::new(),
    }
    .schema(json.tree())
}

/// The state of a translation from a JSON Schema to a Connect schema.
struct Translator<'a> {
    json: &'a JsonSchema,
    options: Options,
    bounds: TranslationGuard<*const Json>,
}

impl<'a> Translator<'a> {
    /// Translates a JSON Schema node into a Connect schema, following `$ref` and turning `oneOf` or
    /// `anyOf` into a union.
    fn schema(&mut self, node: &'a Json) -> Result<Schema, DataError> {
        self.bounds
            .enter(node, node["title"].as_str().unwrap_or("of a $ref"))?;
        let alternatives = node["oneOf"].as_array().or(node["anyOf"].as_array());
        let schema = match (
            self.json.resolve(node),
            alternatives,
            node["allOf"].as_array(),
        ) {
            _ if node.get("properties").is_some() => self.translate_by_type(node)?,
            (Some(target), ..) => self.schema(target)?,
            (_, Some(members), _) if !is_scalar(node) => {
                let typed = members
                    .iter()
                    .filter(|member| member["type"].as_str() != Some("null"));
                let typed = typed
                    .map(|member| self.schema(member))
                    .collect::<Result<Vec<_>, _>>()?;
                union(typed.len() < members.len(), typed)?
            }
            (.., Some(parts)) if node.get("type").is_none() => self.all_of(node, parts)?,
            _ => self.translate_by_type(node)?,
        };
        self.bounds.leave(schema)
    }

    /// Translates a JSON Schema `allOf` to a Connect schema. If its parts have properties, they are
    /// merged into one struct. Otherwise only the first part that states a type is used.
    fn all_of(&mut self, node: &'a Json, parts: &'a [Json]) -> Result<Schema, DataError> {
        let merged = self.object(node)?;
        if !merged.fields().is_empty() {
            return Ok(self.with_annotations(merged, node));
        }

        let says_type = |part: &&Json| {
            ["type", "$ref", "enum", "oneOf", "anyOf"]
                .iter()
                .any(|key| part.get(key).is_some())
        };
        self.schema(
            parts
                .iter()
                .find(says_type)
                .ok_or_else(missing_type_error)?,
        )
    }

    /// Translates a schema by its `type`, stated or inferred. Several types become a union.
    fn translate_by_type(&mut self, node: &'a Json) -> Result<Schema, DataError> {
        let names: Vec<&str> = match (&node["type"], constants(node)) {
            (Json::String(name), _) => vec![name],
            (Json::Array(names), _) => names.iter().filter_map(Json::as_str).collect(),
            (_, Some(constants)) => constants
                .iter()
                .map(type_of)
                .collect::<indexmap::IndexSet<_>>()
                .into_iter()
                .collect(),
            _ if node.get("properties").is_some() => vec!["object"],
            _ if node.get("items").is_some() => vec!["array"],
            _ => return Err(missing_type_error()),
        };

        let mut members = Vec::new();
        for name in names.iter().filter(|name| **name != "null") {
            let member = self.translate_as(name, node)?;
            members.push(self.with_annotations(member, node));
        }
        union(members.len() < names.len(), members)
    }

    /// Translates `node` to a Connect schema, taking it as the JSON Schema type `name`, such as
    /// `integer`.
    fn translate_as(&mut self, name: &str, node: &'a Json) -> Result<Schema, DataError> {
        let values = &node["additionalProperties"];
        Ok(match (name, node["connect.type"].as_str()) {
            ("boolean", _) => Schema::boolean(),
            ("integer" | "number", Some("int8")) => Schema::int8(),
            ("integer" | "number", Some("int16")) => Schema::int16(),
            ("integer" | "number", Some("int32")) => Schema::int32(),
            ("integer" | "number", Some("float32")) => Schema::float32(),
            ("integer" | "number" | "string", Some("bytes")) => Schema::bytes(),
            ("number", Some("int64")) | ("integer", _) => Schema::int64(),
            ("number", _) => Schema::float64(),
            ("string", _) => string_schema(node),
            ("array", Some("map")) => {
                let entry = &node["items"]["properties"];
                Schema::map(self.schema(&entry["key"])?, self.schema(&entry["value"])?)
            }
            ("array", _) => Schema::array(self.schema(&node["items"])?),
            // Confluent's converter reads a map without `connect.type` as an empty struct.
            ("object", _) if node.get("properties").is_none() && values.as_object().is_some() => {
                Schema::map(Schema::string(), self.schema(values)?)
            }
            _ => match self.object(node)? {
                open if self.options.is_exact && open.fields().is_empty() => json_text_schema(),
                object => object,
            },
        })
    }

    /// Translates a JSON Schema object into a Connect struct, including the properties that it gets
    /// through `allOf` and `$ref`.
    fn object(&mut self, node: &'a Json) -> Result<Schema, DataError> {
        let mut properties = IndexMap::new();
        let mut required = std::collections::HashSet::new();
        let mut parts = vec![node];
        while let Some(part) = parts.pop() {
            self.bounds.charge_budget(&Schema::of(Type::Struct))?;
            properties.extend(part["properties"].as_object().into_iter().flatten());
            required.extend(
                part["required"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Json::as_str),
            );
            parts.extend(
                part["allOf"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .rev()
                    .chain(self.json.resolve(part)),
            );
        }

        let mut properties: Vec<_> = properties.into_iter().collect();
        properties
            .sort_by_key(|(_, property)| property["connect.index"].as_i64().unwrap_or(i64::MAX));
        let mut fields = Vec::new();
        for (name, property) in properties {
            let schema = self.schema(property).map_err(|error| error.within(name))?;
            let is_optional =
                self.options.use_optional_for_nonrequired && !required.contains(name.as_str());
            fields.push((
                name.as_str(),
                if is_optional {
                    schema.optional()
                } else {
                    schema
                },
            ));
        }
        Ok(Schema::structure(fields))
    }

    /// Copies the title, description, version, parameters and default from the JSON Schema `node`
    /// to the Connect `schema`. A default of the wrong type is ignored, since JSON Schema does not
    /// require defaults to be valid.
    fn with_annotations(&self, mut schema: Schema, node: &Json) -> Schema {
        if let Some(title) = node["title"].as_str()
            && schema.name().is_none()
        {
            schema = schema.with_name(title);
        }

        if let Some(description) = node["description"].as_str() {
            schema = schema.with_doc(description);
        }

        let parameters = node["connect.parameters"].as_object().into_iter().flatten();
        schema = schema
            .with_version(
                node["connect.version"]
                    .as_i64()
                    .and_then(|version| version.try_into().ok()),
            )
            .with_parameters(
                parameters
                    .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))),
            );

        let read = |default: &Json| {
            mapping(self.options)
                .decode(Some(&schema), default.to_string().as_bytes())
                .ok()
        };
        let default = node.get("default").and_then(read);
        schema.with_default(default)
    }
}

/// Combines the members' schemas into a Connect struct that represents a `oneOf`. A single member
/// is not wrapped, and an empty list is an error.
fn union(is_optional: bool, mut members: Vec<Schema>) -> Result<Schema, DataError> {
    let schema = match members.len() {
        0 => return Err(DataError::new("the type null stands alone")),
        1 => members.remove(0),
        _ => {
            let fields = members
                .into_iter()
                .enumerate()
                .map(|(index, member)| (format!("{ONE_OF}.field.{index}"), member.optional()));
            Schema::structure(fields).with_name(ONE_OF)
        }
    };
    Ok(if is_optional {
        schema.optional()
    } else {
        schema
    })
}

/// Tells whether a JSON Schema node's `type` is string, integer, number or boolean. In such a node,
/// `oneOf` or `anyOf` restricts the values rather than forming a union type.
fn is_scalar(node: &Json) -> bool {
    matches!(
        node["type"].as_str(),
        Some("string" | "integer" | "number" | "boolean")
    )
}

/// Converts a JSON Schema string type to a Connect schema. Any `enum` values are kept as parameters
/// of the Connect schema.
fn string_schema(node: &Json) -> Schema {
    let Some(constants) = constants(node) else {
        return Schema::string();
    };
    let symbols = constants
        .iter()
        .filter_map(Json::as_str)
        .map(|symbol| (format!("{ENUM}.{symbol}"), symbol.to_owned()));
    Schema::string()
        .with_parameter(ENUM, "")
        .with_parameters(symbols)
}

/// Returns the values that `enum` or `const` allows, or `None` if the schema has neither.
fn constants(node: &Json) -> Option<&[Json]> {
    node["enum"]
        .as_array()
        .or(node.get("const").map(std::slice::from_ref))
}

/// Returns the JSON Schema type name of a value, such as `integer` or `object`.
fn type_of(constant: &Json) -> &'static str {
    match constant {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(number) if number.is_integer() => "integer",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

/// Returns the error for a schema that states no type.
fn missing_type_error() -> DataError {
    DataError::new("the schema states no type")
}

//! Connect's mapping between values and JSON: the payload and the schema of `JsonConverter`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::{Json, Object, Reader, Token, Writer};
use crate::budget::Budget;
use crate::{DataError, Logical, Schema, Type, Value, decimal, java};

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

/// How values become JSON and back. The default is that of Kafka's `JsonConverter`.
#[derive(Clone, Copy, Debug)]
pub struct Mapping {
    numeric_decimals: bool,
    replace_null_with_default: bool,
}

impl Default for Mapping {
    fn default() -> Self {
        Self { numeric_decimals: false, replace_null_with_default: true }
    }
}

impl Mapping {
    /// Writes decimals as numbers, not as their bytes in base64: `decimal.format=NUMERIC`.
    pub fn numeric_decimals(self, numeric_decimals: bool) -> Self {
        Self { numeric_decimals, ..self }
    }

    /// Whether a null becomes its schema's default: `replace.null.with.default`.
    pub fn replace_null_with_default(self, replace_null_with_default: bool) -> Self {
        Self { replace_null_with_default, ..self }
    }

    /// The bytes of a record that is only this value.
    pub fn encode(self, schema: Option<&Schema>, value: &Value) -> Result<Vec<u8>, DataError> {
        let mut writer = Writer::record();
        self.write(&mut writer, schema, value)?;
        Ok(writer.finish().into_bytes())
    }

    /// Reads a record that is only a value. Without a schema, an object becomes a map in the order
    /// of Java's `HashMap`, and a number an `INT64`, a `FLOAT64`, or a decimal if it is an integer
    /// too large for those.
    pub fn decode(self, schema: Option<&Schema>, bytes: &[u8]) -> Result<Value, DataError> {
        let mut reading =
            Reading { mapping: self, json: Reader::of_record(bytes), budget: Budget::new(bytes.len()) };
        let value = if reading.json.at_end() { reading.null(schema)? } else { reading.value(schema)? };
        reading.json.end()?;
        Ok(value)
    }

    /// Writes a value as part of a larger text.
    pub fn write(self, out: &mut Writer, schema: Option<&Schema>, value: &Value) -> Result<(), DataError> {
        let value = match schema {
            Some(schema) if self.replace_null_with_default => schema.or_default(value),
            _ => value,
        };
        check(schema, value)?;
        match value {
            Value::Null => out.null(),
            Value::Boolean(value) => out.boolean(*value),
            Value::Int8(value) => out.integer((*value).into()),
            Value::Int16(value) => out.integer((*value).into()),
            Value::Int32(value) | Value::Date(value) | Value::Time(value) => out.integer((*value).into()),
            Value::Int64(value) | Value::Timestamp(value) => out.integer(*value),
            Value::Float32(value) => out.float(*value),
            Value::Float64(value) => out.double(*value),
            Value::String(text) => out.string(text),
            Value::Bytes(bytes) => out.base64(bytes),
            Value::Decimal(value) => match schema {
                Some(schema) if !self.numeric_decimals => {
                    out.base64(&decimal::to_bytes(&decimal::rescale(value, scale(schema)?)?));
                }
                _ => out.raw(&java::decimal(value)),
            },
            Value::Array(values) => {
                let elements = schema.and_then(Schema::value_schema);
                out.begin_array();
                values.iter().try_for_each(|value| self.write(out, elements, value))?;
                out.end_array();
            }
            Value::Map(entries) => self.write_map(out, schema, entries)?,
            Value::Struct(values) => {
                out.begin_object();
                for (field, value) in schema.map_or(&[][..], Schema::fields).iter().zip(values) {
                    out.key(field.name());
                    self.write(out, Some(field.schema()), value)
                        .map_err(|error| error.within(field.name()))?;
                }
                out.end_object();
            }
        }
        Ok(())
    }

    /// A map is an object if its keys are strings, and otherwise an array of pairs.
    fn write_map(
        self,
        out: &mut Writer,
        schema: Option<&Schema>,
        entries: &[(Value, Value)],
    ) -> Result<(), DataError> {
        let (keys, values) = (schema.and_then(Schema::key_schema), schema.and_then(Schema::value_schema));
        let by_name = match keys {
            Some(keys) => keys.kind() == Type::String,
            None => entries.iter().all(|(key, _)| key.as_str().is_some()),
        };
        if by_name {
            out.begin_object();
            for (key, value) in entries {
                let key = keys.map_or(key, |keys| keys.or_default(key));
                check(keys, key)?;
                out.key(key.as_str().unwrap_or("null"));
                self.write(out, values, value)?;
            }
            out.end_object();
        } else {
            out.begin_array();
            for (key, value) in entries {
                out.begin_array();
                self.write(out, keys, key)?;
                self.write(out, values, value)?;
                out.end_array();
            }
            out.end_array();
        }
        Ok(())
    }

    /// A schema as it stands in the field `schema` of a record.
    pub fn schema_to_json(self, schema: &Schema) -> Result<Json, DataError> {
        self.describe(schema).map(Json::Object)
    }

    fn describe(self, schema: &Schema) -> Result<Object, DataError> {
        let inner = |schema: Option<&Schema>| schema.map_or(Ok(Json::Null), |it| self.schema_to_json(it));
        let type_name = TYPE_NAMES.iter().find(|(kind, _)| *kind == schema.kind()).map(|(_, name)| *name);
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
                    let mut object =
                        self.describe(field.schema()).map_err(|error| error.within(field.name()))?;
                    object.insert("field".into(), field.name().into());
                    Ok(Json::Object(object))
                });
                put("fields", Json::Array(fields.collect::<Result<_, DataError>>()?));
            }
            _ => {}
        }
        put("optional", schema.is_optional().into());
        let basics = [
            ("name", schema.name().into()),
            ("version", schema.version().into()),
            ("doc", schema.doc().into()),
        ];
        basics
            .into_iter()
            .filter(|(_, json): &(_, Json)| !json.is_null())
            .for_each(|(key, json)| put(key, json));
        if !schema.parameters().is_empty() {
            put(
                "parameters",
                Json::object(schema.parameters().iter().map(|(key, value)| (key, value.into()))),
            );
        }
        if let Some(default) = schema.default_value() {
            put("default", Json::parse(self.encode(Some(schema), default)?)?);
        }
        Ok(object)
    }

    /// The schema that the field `schema` of a record describes.
    pub fn schema_from_json(self, json: &Json) -> Result<Schema, DataError> {
        let mut schema =
            self.structure_from_json(json)?.with_optional(json["optional"].as_bool() == Some(true));
        if let Some(name) = json["name"].as_str() {
            schema = schema.with_name(name);
        }
        schema =
            schema.with_version(json["version"].as_i64().and_then(|version| i32::try_from(version).ok()));
        if let Some(doc) = json["doc"].as_str() {
            schema = schema.with_doc(doc);
        }
        for (key, value) in json["parameters"].as_object().into_iter().flatten() {
            let not_text =
                || DataError::new(format_args!("the parameter {} is not a string", java::quoted(key)));
            schema = schema.with_parameter(key, value.as_str().ok_or_else(not_text)?);
        }
        if let Some(default) = json.get("default") {
            let default = self.decode(Some(&schema), default.to_string().as_bytes())?;
            schema = schema.with_default(default);
        }
        Ok(schema)
    }

    fn structure_from_json(self, json: &Json) -> Result<Schema, DataError> {
        let lacks = |key: &str| DataError::new(format_args!("a schema lacks its \"{key}\""));
        let inner = |key: &str| self.schema_from_json(json.get(key).ok_or_else(|| lacks(key))?);
        let name = json["type"].as_str().ok_or_else(|| lacks("type"))?;
        Ok(match TYPE_NAMES.iter().find(|(_, known)| *known == name).map(|(kind, _)| *kind) {
            Some(Type::Array) => Schema::array(inner("items")?),
            Some(Type::Map) => Schema::map(inner("keys")?, inner("values")?),
            Some(Type::Struct) => {
                let fields = json["fields"].as_array().ok_or_else(|| lacks("fields"))?.iter().map(|field| {
                    let name = field["field"].as_str().ok_or_else(|| lacks("field"))?;
                    Ok((name, self.schema_from_json(field).map_err(|error| error.within(name))?))
                });
                Schema::structure(fields.collect::<Result<Vec<_>, DataError>>()?).distinct()?
            }
            Some(kind) => Schema::of(kind),
            None => {
                let (name, known) = (java::quoted(name), TYPE_NAMES.map(|(_, name)| name).join(", "));
                return Err(DataError::new(format_args!("the type {name} is none of {known}")));
            }
        })
    }
}

fn check(schema: Option<&Schema>, value: &Value) -> Result<(), DataError> {
    match (schema, value) {
        (Some(schema), _) => schema.validate_outermost(value),
        (None, Value::Date(_) | Value::Time(_) | Value::Timestamp(_) | Value::Struct(_)) => {
            Err(DataError::new(format_args!("a {} cannot be written without a schema", value.kind())))
        }
        (None, _) => Ok(()),
    }
}

fn scale(schema: &Schema) -> Result<i64, DataError> {
    schema
        .scale()
        .map(i64::from)
        .ok_or_else(|| DataError::new("a Decimal's schema lacks the parameter scale"))
}

struct Reading<'a> {
    mapping: Mapping,
    json: Reader<'a>,
    budget: Budget,
}

impl Reading<'_> {
    fn value(&mut self, schema: Option<&Schema>) -> Result<Value, DataError> {
        let token = self.json.peek()?;
        let (keys, values) = (schema.and_then(Schema::key_schema), schema.and_then(Schema::value_schema));
        let by_name = keys.is_none_or(|keys| keys.kind() == Type::String);
        Ok(match (token, schema.map(|schema| (schema.kind(), schema))) {
            (Token::Null, _) => self.json.null().map_err(DataError::from).and_then(|()| self.null(schema))?,
            (Token::Bool, None | Some((Type::Boolean, _))) => self.json.boolean()?.into(),
            (Token::String, None | Some((Type::String, _))) => self.json.string()?.as_ref().into(),
            (Token::String, Some((_, schema))) => from_string(schema, &self.json.string()?)?,
            (Token::Number, None) => inferred_number(self.json.number()?)?,
            (Token::Number, Some((_, schema))) => from_number(schema, self.json.number()?)?,
            (Token::Array, None | Some((Type::Array, _))) => {
                let mut elements = Vec::new();
                self.json.begin_array()?;
                while self.json.next_element()? {
                    elements.push(self.value(values)?);
                }
                Value::Array(elements)
            }
            (Token::Object, None | Some((Type::Map, _))) if by_name => self.object(values)?,
            (Token::Array, Some((Type::Map, _))) if !by_name => self.pairs(keys, values)?,
            (Token::Object, Some((Type::Struct, schema))) => self.structure(schema)?,
            _ => return Err(misfit(schema.map_or("a value", Schema::type_name), token)),
        })
    }

    fn null(&mut self, schema: Option<&Schema>) -> Result<Value, DataError> {
        let Some(schema) = schema else { return Ok(Value::Null) };
        match schema.default_value() {
            Some(default) if self.mapping.replace_null_with_default => self.budget.copy(default),
            _ => schema.validate_outermost(&Value::Null).map(|()| Value::Null),
        }
    }

    fn object(&mut self, values: Option<&Schema>) -> Result<Value, DataError> {
        let mut entries = Vec::new();
        self.json.begin_object()?;
        while let Some(key) = self.json.next_key()? {
            entries.push((key.as_ref().into(), self.value(values)?));
        }
        Ok(Value::Map(java::hash_map(entries)))
    }

    fn pairs(&mut self, keys: Option<&Schema>, values: Option<&Schema>) -> Result<Value, DataError> {
        let expect = |json: &mut Reader<'_>, more: bool| match json.next_element()? == more {
            true => Ok(()),
            false => Err(DataError::new("an entry of a map is not a pair [key, value]")),
        };
        let mut entries = Vec::new();
        self.json.begin_array()?;
        while self.json.next_element()? {
            self.json.begin_array()?;
            expect(&mut self.json, true)?;
            let key = self.value(keys)?;
            expect(&mut self.json, true)?;
            entries.push((key, self.value(values)?));
            expect(&mut self.json, false)?;
        }
        Ok(Value::Map(java::hash_map(entries)))
    }

    fn structure(&mut self, schema: &Schema) -> Result<Value, DataError> {
        let fields = schema.fields();
        self.budget.spend(fields.len())?;
        let mut values = vec![Value::Null; fields.len()];
        let mut next = 0;
        self.json.begin_object()?;
        while let Some(key) = self.json.next_key()? {
            let expected = fields.get(next).filter(|field| field.name() == key);
            let Some(field) = expected.or_else(|| schema.field(&key)) else {
                self.json.skip()?;
                continue;
            };
            values[field.index()] = self.value(Some(field.schema())).map_err(|error| error.within(&key))?;
            next = field.index() + 1;
        }
        for (field, value) in fields.iter().zip(&mut values).filter(|(_, value)| value.is_null()) {
            *value = self.null(Some(field.schema())).map_err(|error| error.within(field.name()))?;
        }
        Ok(Value::Struct(values))
    }
}

fn inferred_number(text: &str) -> Result<Value, DataError> {
    match text.parse() {
        Ok(integer) => Ok(Value::Int64(integer)),
        // Java reads a decimal first, which has no negative zero.
        Err(_) if text.contains(['.', 'e', 'E']) => {
            Ok(Value::Float64(text.parse().unwrap_or(f64::NAN) + 0.0))
        }
        Err(_) => decimal::parse(text).map(Value::Decimal),
    }
}

/// The value of a JSON number. An integer that would lose a digit is refused.
pub(crate) fn from_number(schema: &Schema, text: &str) -> Result<Value, DataError> {
    let value = match schema.kind() {
        Type::Bytes if schema.logical().is_some() => return decimal::parse(text).map(Value::Decimal),
        Type::Float32 => text.parse().ok().map(Value::Float32),
        Type::Float64 => text.parse().ok().map(Value::Float64),
        _ => text
            .parse()
            .ok()
            .or_else(|| decimal::to_i64(&decimal::parse(text).ok()?))
            .and_then(|it| schema.integer(it)),
    };
    value.ok_or_else(|| misfit(schema.type_name(), format_args!("the number {text}")))
}

/// The value of a JSON string whose schema is not `STRING`.
pub(crate) fn from_string(schema: &Schema, text: &str) -> Result<Value, DataError> {
    let refusal = || misfit(schema.type_name(), format_args!("the string {}", java::quoted(text)));
    let not_finite = java::parse_double(text).filter(|number| !number.is_finite());
    match schema.kind() {
        Type::Float32 => not_finite.map(|number| Value::Float32(number as f32)).ok_or_else(refusal),
        Type::Float64 => not_finite.map(Value::Float64).ok_or_else(refusal),
        Type::Bytes => {
            let bytes = BASE64_STANDARD.decode(text.replace(['\n', '\r', ' '], ""));
            let bytes =
                bytes.map_err(|_| DataError::new(format_args!("{}, which is not base64", refusal())))?;
            match schema.logical() {
                Some(Logical::Decimal) => decimal::from_bytes(&bytes, scale(schema)?).map(Value::Decimal),
                _ => Ok(bytes.into()),
            }
        }
        _ => Err(refusal()),
    }
}

pub(crate) fn misfit(expected: &str, found: impl std::fmt::Display) -> DataError {
    DataError::new(format_args!("the schema says {expected}, but the JSON has {found}"))
}

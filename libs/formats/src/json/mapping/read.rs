//! Reads JSON into values.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::{Mapping, ONE_OF, scale, type_mismatch};
use crate::budget::Budget;
use crate::json::{Json, Reader, Token};
use crate::topic::meaning::JSON_TEXT;
use crate::{DataError, Logical, Schema, Type, Value, decimal, java};

impl Mapping {
    /// Decodes plain JSON, without Connect's `schema` and `payload` envelope, to a Connect value.
    /// If `schema` is `None`, types are inferred: objects become maps in Java's `HashMap` order,
    /// and numbers become `INT64` or `FLOAT64`. An integer too large for `INT64` becomes a decimal.
    pub fn decode(self, schema: Option<&Schema>, bytes: &[u8]) -> Result<Value, DataError> {
        self.read(schema, bytes, false).map(|(value, _)| value)
    }

    /// Decodes a JSON record losslessly, as [`crate::topic`] describes: a null stays null even if
    /// its field has a default. The returned flag says whether the record had properties that
    /// `schema` lacks.
    pub(crate) fn decode_exactly(
        self,
        schema: &Schema,
        bytes: &[u8],
    ) -> Result<(Value, bool), DataError> {
        self.read(Some(schema), bytes, true)
    }

    /// Decodes a JSON record, and also returns whether it had fields that `schema` lacks.
    /// `is_exact` asks for lossless decoding, in which a null is not replaced by its field's
    /// default.
    fn read(
        self,
        schema: Option<&Schema>,
        bytes: &[u8],
        is_exact: bool,
    ) -> Result<(Value, bool), DataError> {
        let json = Reader::of_record(bytes);
        let budget = Budget::new(bytes.len());
        let mut reading = ValueDecoder {
            mapping: self,
            json,
            budget,
            is_exact,
            has_unread: false,
        };
        let value = if reading.json.at_end() {
            reading.null(schema)?
        } else {
            reading.value(schema)?
        };
        reading.json.end()?;
        Ok((value, reading.has_unread))
    }
}

/// The state of decoding one JSON record.
struct ValueDecoder<'a> {
    mapping: Mapping,
    json: Reader<'a>,
    budget: Budget,
    is_exact: bool,
    has_unread: bool,
}

impl ValueDecoder<'_> {
    /// Reads the next JSON value as a Connect value of `schema`. Without a schema, its type is
    /// inferred.
    fn value(&mut self, schema: Option<&Schema>) -> Result<Value, DataError> {
        let token = self.json.peek()?;
        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        let by_name = keys.is_none_or(|keys| self.mapping.writes_as_object(keys));
        Ok(
            match (token, schema.map(|schema| (schema.kind(), schema))) {
                (Token::Null, _) if self.is_exact => self.json.null().map(|()| Value::Null)?,
                (Token::Object | Token::Array, Some((Type::String, schema)))
                    if schema.name() == Some(JSON_TEXT) =>
                {
                    Json::read(&mut self.json)?.to_string().into()
                }
                (Token::Number, Some((Type::Int64, schema)))
                    if self.is_exact && schema.logical().is_none() =>
                {
                    let text = self.json.number()?;
                    from_number(schema, text)
                        .or_else(|_| decimal::parse(text).map(Value::Decimal))?
                }
                (Token::Null, _) => self
                    .json
                    .null()
                    .map_err(DataError::from)
                    .and_then(|()| self.null(schema))?,
                (_, Some((Type::Struct, schema)))
                    if self.mapping.is_json_schema && schema.name() == Some(ONE_OF) =>
                {
                    self.union(schema)?
                }
                (Token::Bool, None | Some((Type::Boolean, _))) => self.json.boolean()?.into(),
                (Token::String, None | Some((Type::String, _))) => {
                    self.json.string()?.as_ref().into()
                }
                (Token::String, Some((_, schema))) => from_string(schema, &self.json.string()?)?,
                (Token::Number, None) => {
                    let text = self.json.number()?;
                    match inferred_number(text)? {
                        Value::Float64(near)
                            if self.mapping.keep_digits && is_rounded(near, text) =>
                        {
                            decimal::parse(text)?.into()
                        }
                        number => number,
                    }
                }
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
                (Token::Array, Some((Type::Map, _))) if !by_name => self.entries(keys, values)?,
                (Token::Object, Some((Type::Struct, schema))) => self.structure(schema)?,
                _ => {
                    return Err(type_mismatch(
                        schema.map_or("a value", Schema::type_name),
                        token,
                    ));
                }
            },
        )
    }

    /// Returns the value for a null or missing field: its default or null. Fails if it is required
    /// and has no default.
    fn null(&mut self, schema: Option<&Schema>) -> Result<Value, DataError> {
        let Some(schema) = schema else {
            return Ok(Value::Null);
        };
        match schema.default_value() {
            Some(default) if self.mapping.replace_null_with_default || !schema.is_optional() => {
                self.budget.clone_charged(default)
            }
            _ => schema
                .validate_outermost(&Value::Null)
                .map(|()| Value::Null),
        }
    }

    /// Reads a JSON object as a map with string keys. `values` is the schema of its values, if
    /// known.
    fn object(&mut self, values: Option<&Schema>) -> Result<Value, DataError> {
        let mut entries = Vec::new();
        self.json.begin_object()?;
        while let Some(key) = self.json.next_key()? {
            entries.push((key.as_ref().into(), self.value(values)?));
        }
        Ok(Value::Map(java::hash_map(entries)))
    }

    /// Reads a map that is written as an array of entries.
    fn entries(
        &mut self,
        keys: Option<&Schema>,
        values: Option<&Schema>,
    ) -> Result<Value, DataError> {
        let mut entries = Vec::new();
        self.json.begin_array()?;
        while self.json.next_element()? {
            entries.push(if self.mapping.is_json_schema {
                self.entry(keys, values)?
            } else {
                self.pair(keys, values)?
            });
        }
        Ok(Value::Map(java::hash_map(entries)))
    }

    /// Reads a map entry written as `[key, value]`.
    fn pair(
        &mut self,
        keys: Option<&Schema>,
        values: Option<&Schema>,
    ) -> Result<(Value, Value), DataError> {
        let expect = |json: &mut Reader<'_>, more: bool| {
            if json.next_element()? == more {
                Ok(())
            } else {
                Err(DataError::new(
                    "an entry of a map is not a pair [key, value]",
                ))
            }
        };
        self.json.begin_array()?;
        expect(&mut self.json, true)?;

        let key = self.value(keys)?;
        expect(&mut self.json, true)?;
        let value = self.value(values)?;
        expect(&mut self.json, false).map(|()| (key, value))
    }

    /// Reads a map entry written as an object with `key` and `value`.
    fn entry(
        &mut self,
        keys: Option<&Schema>,
        values: Option<&Schema>,
    ) -> Result<(Value, Value), DataError> {
        let mut entry = (Value::Null, Value::Null);
        self.json.begin_object()?;
        while let Some(name) = self.json.next_key()? {
            match &*name {
                "key" => entry.0 = self.value(keys)?,
                "value" => entry.1 = self.value(values)?,
                _ => {
                    return Err(DataError::new(
                        "an entry of a map has more than a key and a value",
                    ));
                }
            }
        }
        Ok(entry)
    }

    /// Reads the next value as the best-fitting member of a `oneOf`. Returns a struct in which only
    /// that member is set.
    fn union(&mut self, schema: &Schema) -> Result<Value, DataError> {
        let json = Json::read(&mut self.json.clone())?;
        self.budget.spend(schema.fields().len())?;
        let fits = schema
            .fields()
            .iter()
            .rev()
            .map(|field| (fit_score(field.schema(), &json), field));
        let member = fits
            .filter(|(fit, _)| *fit > 0)
            .max_by_key(|(fit, _)| *fit)
            .map(|(_, field)| field);
        let member = member.ok_or_else(|| {
            type_mismatch(
                "oneOf",
                format_args!("{}, which fits no member", json.token()),
            )
        })?;
        drop(json);

        let mut values = vec![Value::Null; schema.fields().len()];
        values[member.index()] = self.value(Some(member.schema()))?;
        Ok(Value::Struct(values))
    }

    /// Reads a JSON object as a struct of `schema`, skipping the members that the schema lacks.
    fn structure(&mut self, schema: &Schema) -> Result<Value, DataError> {
        let fields = schema.fields();
        self.budget.spend(fields.len())?;
        let mut values = vec![Value::Null; fields.len()];
        let mut next = 0;
        let mut nulls = Vec::new();
        self.json.begin_object()?;

        while let Some(key) = self.json.next_key()? {
            let expected = fields.get(next).filter(|field| field.name() == key);
            let Some(field) = expected.or_else(|| schema.field(&key)) else {
                self.has_unread = true;
                self.json.skip()?;
                continue;
            };
            values[field.index()] = self
                .value(Some(field.schema()))
                .map_err(|error| error.within(&key))?;
            next = field.index() + 1;

            if self.is_exact
                && field.schema().default_value().is_some()
                && values[field.index()].is_null()
            {
                nulls.push(field.index());
            }
        }

        for (field, value) in fields
            .iter()
            .zip(&mut values)
            .filter(|(_, value)| value.is_null())
        {
            if !(self.mapping.is_json_schema || self.is_exact)
                || field.schema().default_value().is_some()
            {
                *value = self
                    .null(Some(field.schema()))
                    .map_err(|error| error.within(field.name()))?;
            }
        }

        for index in nulls {
            values[index] = Value::Null;
        }
        Ok(Value::Struct(values))
    }
}

/// Scores how well `json` matches `schema`, for choosing among the alternatives of a `oneOf`.
/// Higher is better, and 0 means no match. A struct gains points for each JSON property that it has
/// a field for.
fn fit_score(schema: &Schema, json: &Json) -> usize {
    match (schema.kind(), json) {
        (Type::Struct, _) if schema.name() == Some(ONE_OF) => schema
            .fields()
            .iter()
            .map(|field| fit_score(field.schema(), json))
            .max()
            .unwrap_or(0),
        (Type::String, _) if schema.name() == Some(JSON_TEXT) => json.as_object().is_some().into(),
        (Type::Struct, Json::Object(object)) => {
            let shared = schema
                .fields()
                .iter()
                .filter_map(|field| Some(1 + fit_score(field.schema(), object.get(field.name())?)));
            1 + shared.sum::<usize>()
        }
        (Type::Boolean, Json::Bool(_))
        | (Type::Array, Json::Array(_))
        | (Type::Map, Json::Array(_) | Json::Object(_)) => 2,
        (Type::String, Json::String(text)) => {
            1 + usize::from(schema.parameters().iter().any(|(_, symbol)| symbol == text))
        }
        (_, Json::String(text)) => from_string(schema, text).is_ok().into(),
        (_, Json::Number(number)) => from_number(schema, number.as_str()).is_ok().into(),
        _ => 0,
    }
}

/// Returns whether the number in `text` lost precision when parsed as the double `near`, so that
/// `near` prints as a different number.
fn is_rounded(near: f64, text: &str) -> bool {
    (text.len() > 15 || !near.is_normal())
        && decimal::parse(&java::double(near)).ok() != decimal::parse(text).ok()
}

/// Converts a JSON number without a schema: to `INT64`, to `FLOAT64` if it has a fraction or
/// exponent, or to a decimal if it is too large an integer.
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

/// Converts a JSON number to a value of `schema`. An integer that would lose a digit is refused.
fn from_number(schema: &Schema, text: &str) -> Result<Value, DataError> {
    let value = match schema.kind() {
        Type::Bytes if schema.logical().is_some() => {
            return decimal::parse(text).map(Value::Decimal);
        }
        Type::Float32 => text.parse().ok().map(Value::Float32),
        Type::Float64 => text.parse().ok().map(Value::Float64),
        _ => text
            .parse()
            .ok()
            .or_else(|| decimal::to_i64(&decimal::parse(text).ok()?))
            .and_then(|integer| schema.integer(integer)),
    };
    value.ok_or_else(|| type_mismatch(schema.type_name(), format_args!("the number {text}")))
}

/// Converts a JSON string to a value of a non-string schema: base64 to bytes or a decimal, and NaN
/// or infinity to a float. Fails for anything else.
pub(in crate::json) fn from_string(schema: &Schema, text: &str) -> Result<Value, DataError> {
    let refusal = || {
        type_mismatch(
            schema.type_name(),
            format_args!("the string {}", java::quoted(text)),
        )
    };
    let not_finite = java::parse_double(text).filter(|number| !number.is_finite());

    match schema.kind() {
        Type::Float32 => not_finite
            .map(|number| Value::Float32(number as f32))
            .ok_or_else(refusal),
        Type::Float64 => not_finite.map(Value::Float64).ok_or_else(refusal),
        Type::Bytes => {
            let bytes = BASE64_STANDARD.decode(text.replace(['\n', '\r', ' '], ""));
            let bytes = bytes
                .map_err(|_| DataError::new(format_args!("{}, which is not base64", refusal())))?;
            match schema.logical() {
                Some(Logical::Decimal) => {
                    decimal::from_bytes(&bytes, scale(schema)?).map(Value::Decimal)
                }
                _ => Ok(bytes.into()),
            }
        }
        _ => Err(refusal()),
    }
}

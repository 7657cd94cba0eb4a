//! JSON straight into columns, whose types are inferred from their first values.
//!
//! Each reading function returns the JSON of the values that found no place.

use iceberg::spec::{MapType, PrimitiveType, Type};
use ottla_formats::json::{JsonError, Reader, Token};
use ottla_formats::{Value, decimal};

use super::column::{Column, Data, last_offset};
use super::fields::{
    DEPTH_MAX, FIELDS_MAX, Fields, SchemaEvolution, add_to_rest, is_valid_name, list_of, struct_of,
};
use super::typed::decimal_for;

/// A double holds every integer up to this one.
const EXACT_MAX: u64 = 1 << 53;
/// It holds every long, and the fractions of up to 18 digits.
pub(crate) const DECIMAL: PrimitiveType = PrimitiveType::Decimal {
    precision: 38,
    scale: 18,
};
/// The most significant digits that a printed double needs.
const DOUBLE_DIGITS_MAX: usize = 17;

/// A struct with so many members, of which a record has few, is taken for a map.
const MEMBERS_MAX: usize = 200;
/// The rest of a table's fields is kept for its outermost columns.
const NESTED_FIELDS_MAX: usize = FIELDS_MAX - 100;

type OverflowResult = Result<Option<String>, JsonError>;

/// The text of a JSON object that is known to be well-formed. Validating it first means that a bad
/// record changes no column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Object<'a>(&'a str);

impl<'a> Object<'a> {
    /// Returns the object's JSON text.
    pub(crate) fn text(self) -> &'a str {
        self.0
    }

    /// Checks that the bytes are one well-formed JSON object in UTF-8. The error is a message for
    /// the user.
    pub(crate) fn new(bytes: &'a [u8]) -> Result<Self, String> {
        let mut reader = Reader::new(bytes);
        let checked = reader
            .peek()
            .and_then(|token| reader.skip().and_then(|()| reader.end()).map(|()| token));
        match (checked, str::from_utf8(bytes)) {
            (Err(error), _) => Err(format!("not JSON: {error}")),
            (_, Err(error)) => Err(format!(
                "not JSON: byte {} is not UTF-8",
                error.valid_up_to()
            )),
            (Ok(Token::Object), Ok(text)) => Ok(Self(text)),
            (Ok(other), _) => Err(format!("the JSON is {other}, and a row needs an object")),
        }
    }
}

impl Fields {
    /// Stores the fields of a record's JSON object in the columns, at row number `row`. `growth`
    /// tracks any columns added for new fields. Returns the JSON of the values that fit no column,
    /// if any.
    pub(super) fn read_record(
        &mut self,
        row: usize,
        Object(text): Object<'_>,
        growth: &mut SchemaEvolution,
    ) -> Option<String> {
        self.read(row, &mut Reader::new(text.as_bytes()), 0, growth)
            .unwrap_or_else(|_| Some(text.to_owned()))
    }

    /// Reads a JSON object's members into the columns of row number `row`, adding columns as
    /// needed. Returns any members that fit no column, as JSON text.
    pub(super) fn read(
        &mut self,
        row: usize,
        reader: &mut Reader<'_>,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> OverflowResult {
        let mut rest = None;
        let mut expected = 0;
        let mut count = 0;
        reader.begin_object()?;
        while let Some(name) = reader.next_key()? {
            let token = reader.peek()?;
            let mut index = self.find(&name, expected);
            count += 1;
            if index.is_none()
                && token != Token::Null
                && !(depth > 0 && self.is_at_field_limit(growth) && count * 2 < self.columns.len())
            {
                index = infer(&mut reader.clone(), depth)?
                    .and_then(|kind| self.add(&name, kind, depth, growth));
            }

            let unplaced = match index {
                Some(index) => {
                    expected = index + 1;
                    let list = (token == Token::Array).then(|| reader.clone());
                    match self.columns[index].read(row, token, reader, depth, growth)? {
                        Some(json) => self.read_fallback(row, index, json, list, depth, growth)?,
                        None => None,
                    }
                }
                None => {
                    let json = read_overflow(reader)?;
                    if token == Token::Null { None } else { json }
                }
            };
            if let Some(json) = unplaced {
                add_to_rest(&mut rest, &name, &json);
            }
        }
        Ok(rest)
    }

    /// Tells whether no more fields may be added to this struct column. There is one limit for each
    /// struct, and another for the whole table.
    fn is_at_field_limit(&self, growth: &SchemaEvolution) -> bool {
        self.columns.len() >= MEMBERS_MAX || growth.count >= NESTED_FIELDS_MAX
    }

    /// Handles a JSON value that does not fit column `index`, by trying to store it in an extra
    /// column of a suitable type. Returns the JSON if it must go to the overflow column `_rest`.
    /// That is so if storing fails, and always for a likely producer mistake, such as text in place
    /// of a number.
    #[cold]
    fn read_fallback(
        &mut self,
        row: usize,
        index: usize,
        json: String,
        list: Option<Reader<'_>>,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> OverflowResult {
        let first = &self.columns[index];
        let mut whole = json.as_str();
        let name = first.field.name.clone();
        let kind = infer(&mut Reader::new(json.as_bytes()), depth)?;
        let is_number = matches!(
            first.data,
            Data::Int(_) | Data::Long(_) | Data::Float(_) | Data::Double(_) | Data::Decimal(_)
        );
        let (kind, is_alike) = match (&first.data, kind, list) {
            (_, kind, _) if first.len() <= row => {
                (kind, is_number && decimal::parse(&json).is_ok())
            }
            (Data::Struct(members), Some(Type::Struct(others)), _)
                if members.is_at_field_limit(growth) =>
            {
                let values = (*others.fields()[0].field_type).clone();
                (
                    Some(Type::Map(MapType::optional(
                        0,
                        PrimitiveType::String.into(),
                        0,
                        values,
                    ))),
                    true,
                )
            }
            (Data::List(..), Some(kind), Some(mut list))
                if are_lists_of_numbers(&first.field.field_type, &kind) =>
            {
                let wide = if has_only_doubles(&mut list.clone())? {
                    PrimitiveType::Double
                } else {
                    DECIMAL
                };
                whole = str::from_utf8(list.raw()?).unwrap_or_default();
                (Some(with_elements(&kind, wide)), true)
            }
            _ => (None, false),
        };
        let column = kind.and_then(|kind| self.fallback_column(&name, kind, depth, growth));
        let is_placed =
            column.is_some_and(|column| column.read_text(row, whole, depth, growth).is_none());
        if is_placed && is_alike {
            return Ok(None);
        }
        Ok(Some(json))
    }
}

impl Column {
    /// Parses `json` and stores it as this column's value in `row`. Returns, as JSON, whatever the
    /// column's type could not hold.
    pub(super) fn read_text(
        &mut self,
        row: usize,
        json: &str,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> Option<String> {
        let mut reader = Reader::new(json.as_bytes());
        reader
            .peek()
            .and_then(|token| self.read(row, token, &mut reader, depth, growth))
            .unwrap_or_else(|_| Some(json.to_owned()))
    }

    /// Converts the next JSON string or number to the column's declared type, such as a date, and
    /// appends it. Returns its JSON for the overflow column `_rest` if it does not fit exactly.
    fn read_declared(&mut self, token: Token, reader: &mut Reader<'_>) -> OverflowResult {
        let mut start = reader.clone();
        let value = match token {
            Token::String => Value::from(&*reader.string()?),
            _ => decimal::parse(reader.number()?).ok().into(),
        };
        if self.push_scalar(&value) == Some(true) {
            Ok(None)
        } else {
            read_overflow(&mut start)
        }
    }

    /// Reads the next JSON value into the column, and returns the JSON of any part that does not
    /// fit.
    #[inline]
    fn read(
        &mut self,
        row: usize,
        token: Token,
        reader: &mut Reader<'_>,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> OverflowResult {
        // The object has had this key before.
        if self.len() > row {
            return read_overflow(reader);
        }

        self.pad(row);
        let mut rest = None;
        match (&mut self.data, token) {
            (_, Token::Null) => return reader.null().map(|()| None),
            (Data::String(..), Token::String) => {
                self.push_bytes(Some(reader.string()?.as_bytes()));
                return Ok(None);
            }
            (Data::Long(_) | Data::Double(_), Token::Number) => {
                let text = reader.number()?;
                if self.push_number(text, growth).is_none() {
                    return Ok(Some(text.to_owned()));
                }
            }
            (Data::Boolean(values), Token::Bool) => values.push(reader.boolean()?),
            (Data::Struct(members), Token::Object) => {
                rest = members.read(row, reader, depth + 1, growth)?;
            }
            (Data::List(ends, element), Token::Array) => {
                rest = element.read_list(ends, reader, depth + 1, growth)?;
            }
            (Data::Map(ends, entry), Token::Object)
                if matches!(entry[0].data, Data::String(..)) =>
            {
                let [keys, values] = &mut **entry;
                reader.begin_object()?;
                while let Some(key) = reader.next_key()? {
                    let json = if growth.try_reserve_element(values) {
                        keys.push_bytes(Some(key.as_bytes()));
                        values.read(keys.len() - 1, reader.peek()?, reader, depth + 1, growth)?
                    } else {
                        read_overflow(reader)?
                    };
                    if let Some(json) = &json {
                        add_to_rest(&mut rest, &key, json);
                    }
                }
                ends.push(keys.len() as i32);
            }
            (_, Token::String | Token::Number) => return self.read_declared(token, reader),
            _ => return read_overflow(reader),
        }
        self.nulls.append_non_null();
        Ok(rest)
    }

    /// Reads a JSON array's elements into this column, and appends the list's end offset to `ends`.
    /// Returns any elements that do not fit, as JSON with null for each stored element. For an
    /// integer column, `[1,"a"]` leaves `[null,"a"]`.
    fn read_list(
        &mut self,
        ends: &mut Vec<i32>,
        reader: &mut Reader<'_>,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> OverflowResult {
        let mut row = last_offset(ends) as usize;
        let mut index = 0;
        let mut rest = None::<String>;
        reader.begin_array()?;
        while reader.next_element()? {
            let json = if growth.try_reserve_element(self) {
                row += 1;
                self.read(row - 1, reader.peek()?, reader, depth, growth)?
            } else {
                read_overflow(reader)?
            };
            if json.is_some() || rest.is_some() {
                let rest = rest.get_or_insert_with(|| "null,".repeat(index));
                rest.extend([json.as_deref().unwrap_or("null"), ","]);
            }
            index += 1;
        }
        ends.push(row as i32);
        Ok(rest.map(|elements| format!("[{}]", elements.trim_end_matches(','))))
    }

    /// Appends a JSON number to the column, or returns `None` if it does not fit. If needed, a
    /// `long` column is changed to `double`, provided that the column has not been written yet.
    #[inline]
    fn push_number(&mut self, text: &str, growth: &SchemaEvolution) -> Option<()> {
        let is_unwritten = growth.is_unwritten(self);
        match &mut self.data {
            Data::Double(values) => values.push(parse_exact_double(text)?),
            Data::Long(values) => match text.parse() {
                Ok(value) => values.push(value),
                // Many writers print the price 10.0 as 10.
                Err(_)
                    if is_unwritten
                        && values.iter().all(|value| value.unsigned_abs() <= EXACT_MAX) =>
                {
                    let values = values
                        .iter()
                        .map(|value| *value as f64)
                        .chain([parse_exact_double(text)?])
                        .collect();
                    self.retype(PrimitiveType::Double, Data::Double(values));
                }
                Err(_) => {
                    let (whole, fraction) = text.split_once('.')?;
                    if fraction.bytes().any(|digit| digit != b'0') {
                        return None;
                    }
                    values.push(whole.parse().ok()?);
                }
            },
            _ => return None,
        }
        Some(())
    }
}

/// Tells whether a column's type `own` is a list of longs or doubles, and `other` a list of numbers
/// that is nested as deeply.
fn are_lists_of_numbers(own: &Type, other: &Type) -> bool {
    use PrimitiveType::{Decimal, Double, Long};
    match (own, other) {
        (Type::List(own), Type::List(other)) => are_lists_of_numbers(
            &own.element_field.field_type,
            &other.element_field.field_type,
        ),
        (Type::Primitive(Long | Double), Type::Primitive(Long | Double | Decimal { .. })) => true,
        _ => false,
    }
}

/// Returns a type that is nested like `list`, and whose innermost elements have the type `element`.
fn with_elements(list: &Type, element: PrimitiveType) -> Type {
    match list {
        Type::List(list) => list_of(with_elements(&list.element_field.field_type, element)),
        _ => element.into(),
    }
}

/// Consumes the next value, and tells whether a double holds each number in its lists.
fn has_only_doubles(reader: &mut Reader<'_>) -> Result<bool, JsonError> {
    match reader.peek()? {
        Token::Number => Ok(parse_exact_double(reader.number()?).is_some()),
        Token::Array => {
            let mut are_doubles = true;
            reader.begin_array()?;
            while reader.next_element()? {
                are_doubles &= has_only_doubles(reader)?;
            }
            Ok(are_doubles)
        }
        _ => reader.skip().map(|()| true),
    }
}

/// Parses a number; `None` if a double would lose some of its digits.
#[inline]
fn parse_exact_double(text: &str) -> Option<f64> {
    let value = text.parse::<f64>().ok()?;
    if text.len() < 16 && value.is_normal() {
        return Some(value);
    }

    let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
    let digits = mantissa
        .trim_matches(['-', '0', '.'])
        .bytes()
        .filter(u8::is_ascii_digit)
        .count();
    let is_exact = if text.contains(['.', 'e', 'E']) {
        digits == 0 || digits <= DOUBLE_DIGITS_MAX && value.is_finite() && value != 0.0
    } else {
        text.parse::<i64>()
            .is_ok_and(|integer| integer.unsigned_abs() <= EXACT_MAX)
    };
    is_exact.then_some(value)
}

/// Infers a column type from the next JSON value; `None` for null, `[]` and `{}`. For an array or
/// object, only the first element or member that has a type is used.
#[cold]
fn infer(reader: &mut Reader<'_>, depth: usize) -> Result<Option<Type>, JsonError> {
    let mut kind = None;
    match reader.peek()? {
        Token::Number => {
            let text = reader.number()?;
            kind = match text.parse::<i64>() {
                Ok(_) => Some(PrimitiveType::Long.into()),
                Err(_) => parse_exact_double(text)
                    .map(|_| PrimitiveType::Double.into())
                    .or_else(|| decimal_for(&decimal::parse(text).ok()?)),
            };
        }
        Token::Bool => {
            kind = reader
                .skip()
                .map(|()| Some(PrimitiveType::Boolean.into()))?;
        }
        Token::String => kind = reader.skip().map(|()| Some(PrimitiveType::String.into()))?,
        Token::Array if depth < DEPTH_MAX => {
            reader.begin_array()?;
            while kind.is_none() && reader.next_element()? {
                kind = infer(reader, depth + 1)?.map(list_of);
            }
        }
        Token::Object if depth < DEPTH_MAX => {
            reader.begin_object()?;
            while kind.is_none()
                && let Some(name) = reader.next_key()?
            {
                if is_valid_name(&name) {
                    kind = infer(reader, depth + 1)?.map(|member| struct_of(&name, member));
                } else {
                    reader.skip()?;
                }
            }
        }
        _ => reader.skip()?,
    }
    Ok(kind)
}

/// Consumes the next value, and returns its JSON text for `_rest`, the column for values that fit
/// no other.
#[cold]
fn read_overflow(reader: &mut Reader<'_>) -> OverflowResult {
    Ok(Some(String::from_utf8_lossy(reader.raw()?).into_owned()))
}

//! JSON as a tree.

use std::fmt;
use std::ops::Index;

use bigdecimal::BigDecimal;
use indexmap::IndexMap;

use super::{JsonError, Reader, Token, Writer};
use crate::{decimal, java};

/// A JSON value. `to_string` gives Jackson's compact text, and `{:#}` indents it by two spaces.
///
/// Objects are equal whatever their order; numbers are equal if their texts are.
#[derive(Clone, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Json {
    #[default]
    Null,
    Bool(bool),
    Number(Number),
    String(String),
    Array(Vec<Json>),
    Object(Object),
}

/// Fields in the order of the text. A repeated name keeps its first place and its last value.
pub type Object = IndexMap<String, Json>;

/// A JSON number, kept as its original text.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Number(Box<str>);

impl Json {
    /// Parses a text that holds exactly one JSON value.
    pub fn parse(text: impl AsRef<[u8]>) -> Result<Self, JsonError> {
        Self::read_all(Reader::new(text.as_ref()))
    }

    /// Reads a whole text that may have `//` and `/* */` comments.
    pub fn parse_with_comments(text: impl AsRef<[u8]>) -> Result<Self, JsonError> {
        Self::read_all(Reader::new(text.as_ref()).with_comments())
    }

    /// Parses one JSON value from `reader`, and fails if more input follows it.
    fn read_all(mut reader: Reader<'_>) -> Result<Self, JsonError> {
        let json = Self::read(&mut reader)?;
        reader.end().map(|()| json)
    }

    /// Reads the next value.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, JsonError> {
        Ok(match reader.peek()? {
            Token::Null => reader.null().map(|()| Self::Null)?,
            Token::Bool => Self::Bool(reader.boolean()?),
            Token::Number => Self::Number(Number(reader.number()?.into())),
            Token::String => Self::String(reader.string()?.into_owned()),
            Token::Array => {
                let mut elements = Vec::new();
                reader.begin_array()?;
                while reader.next_element()? {
                    elements.push(Self::read(reader)?);
                }
                Self::Array(elements)
            }
            Token::Object => {
                let mut fields = Object::new();
                reader.begin_object()?;
                while let Some(key) = reader.next_key()? {
                    fields.insert(key.into_owned(), Self::read(reader)?);
                }
                Self::Object(fields)
            }
        })
    }

    /// Creates an object with these fields.
    pub fn object<K: Into<String>>(fields: impl IntoIterator<Item = (K, Json)>) -> Self {
        Self::Object(
            fields
                .into_iter()
                .map(|(key, value)| (key.into(), value))
                .collect(),
        )
    }

    /// Creates an array with these elements.
    pub fn array<T: Into<Json>>(elements: impl IntoIterator<Item = T>) -> Self {
        Self::Array(elements.into_iter().map(Into::into).collect())
    }

    /// Returns this value's JSON type, which prints in messages as "a number", "an object" and so
    /// on.
    pub fn token(&self) -> Token {
        match self {
            Self::Null => Token::Null,
            Self::Bool(_) => Token::Bool,
            Self::Number(_) => Token::Number,
            Self::String(_) => Token::String,
            Self::Array(_) => Token::Array,
            Self::Object(_) => Token::Object,
        }
    }

    /// Returns a field of an object. Indexing gives [`Json::Null`] where this gives `None`.
    pub fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.get(key)
    }

    /// Whether this is `null`.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the value of a JSON boolean, or `None` for any other JSON type.
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self {
            Some(*value)
        } else {
            None
        }
    }

    /// Returns the number, if this is one.
    pub fn as_number(&self) -> Option<&Number> {
        if let Self::Number(number) = self {
            Some(number)
        } else {
            None
        }
    }

    /// Returns the value if it is an integer that fits in an `i64`.
    pub fn as_i64(&self) -> Option<i64> {
        self.as_number()?.as_i64()
    }

    /// Returns the nearest double to a number.
    pub fn as_f64(&self) -> Option<f64> {
        self.as_number().map(Number::to_f64)
    }

    /// Returns the text of a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self {
            Some(text)
        } else {
            None
        }
    }

    /// Returns the elements of an array.
    pub fn as_array(&self) -> Option<&[Json]> {
        if let Self::Array(elements) = self {
            Some(elements)
        } else {
            None
        }
    }

    /// Returns the fields of an object.
    pub fn as_object(&self) -> Option<&Object> {
        if let Self::Object(fields) = self {
            Some(fields)
        } else {
            None
        }
    }

    /// Sorts the fields of every object by name, as Java compares strings.
    pub fn sort_keys(&mut self) {
        match self {
            Self::Array(elements) => elements.iter_mut().for_each(Self::sort_keys),
            Self::Object(fields) => {
                fields.sort_by(|a, _, b, _| a.encode_utf16().cmp(b.encode_utf16()));
                fields.values_mut().for_each(Self::sort_keys);
            }
            _ => {}
        }
    }

    /// Converts to `serde_json`'s tree, which sorts fields and rounds long numbers.
    pub fn to_serde(&self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Bool(value) => (*value).into(),
            Self::Number(number) if !number.is_integer() => {
                number.to_f64().clamp(f64::MIN, f64::MAX).into()
            }
            Self::Number(number) => {
                let beyond = || f64::MAX.copysign(number.to_f64()).into();
                number
                    .0
                    .parse()
                    .map_or_else(|_| beyond(), serde_json::Value::Number)
            }
            Self::String(text) => text.as_str().into(),
            Self::Array(elements) => elements.iter().map(Self::to_serde).collect(),
            Self::Object(fields) => fields
                .iter()
                .map(|(key, value)| (key.clone(), value.to_serde()))
                .collect(),
        }
    }
}

impl Number {
    /// Returns the text, which is valid JSON.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether the JSON number is written without a decimal point or an exponent.
    pub fn is_integer(&self) -> bool {
        !self.0.contains(['.', 'e', 'E'])
    }

    /// Returns the number if it is written as an integer and fits in an `i64`.
    pub fn as_i64(&self) -> Option<i64> {
        self.0.parse().ok()
    }

    /// Returns the nearest double.
    pub fn to_f64(&self) -> f64 {
        self.0.parse().unwrap_or(f64::NAN)
    }

    /// Returns the exact value, unless its exponent is beyond [`decimal::MAX_SCALE`].
    pub fn to_decimal(&self) -> Option<BigDecimal> {
        decimal::parse(&self.0).ok()
    }
}

impl Index<&str> for Json {
    type Output = Json;

    fn index(&self, key: &str) -> &Json {
        static NULL: Json = Json::Null;
        self.get(key).unwrap_or(&NULL)
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = if f.alternate() {
            Writer::text().indented()
        } else {
            Writer::text()
        };
        writer.json(self);
        f.write_str(&writer.finish())
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

macro_rules! from {
    ($($($source:ty),+ => |$value:ident| $json:expr;)*) => {$($(
        impl From<$source> for Json {
            fn from($value: $source) -> Self {
                $json
            }
        }
    )+)*};
}

from! {
    bool => |value| Self::Bool(value);
    i8, i16, i32, i64, u32, u64, usize => |value| Self::Number(Number(value.to_string().into()));
    f32 => |value| float(java::float(value), value.is_finite());
    f64 => |value| float(java::double(value), value.is_finite());
    &BigDecimal => |value| Self::Number(Number(java::decimal(value).into()));
    &str, &String => |value| Self::String(value.into());
    String => |value| Self::String(value);
    Vec<Json> => |value| Self::Array(value);
    Object => |value| Self::Object(value);
}

impl<T: Into<Json>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Converts a float's text to a JSON number, or to a string unless it is `finite`. JSON has no NaN
/// and no infinity, so Jackson writes those as strings.
fn float(text: String, finite: bool) -> Json {
    if finite {
        Json::Number(Number(text.into()))
    } else {
        Json::String(text)
    }
}

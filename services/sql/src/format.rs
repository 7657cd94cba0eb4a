//! The formats of keys and values: which columns they can hold, and their readers and writers.

mod changes;
mod conversion;
mod delimited;
mod kafka;
mod objects;
mod observed;
mod open;
mod projection;
mod reader;
#[cfg_attr(not(feature = "formats"), path = "format/unregistered.rs")]
pub(crate) mod registered;
mod shape;
mod structured;
mod survey;
mod times;
mod writer;

use ottla_formats::topic::Origin;
use serde::{Deserialize, Serialize};

pub(crate) use self::changes::{Changes, begins_with_copy, table_of_changes};
pub(crate) use self::delimited::fuzz_delimited;
pub(crate) use self::objects::ObjectColumns;
pub(crate) use self::observed::{Guess, TopicInference};
pub(crate) use self::open::{Cause, ELEMENTS, Finding, OpenColumns, OpenTypes};
pub(crate) use self::reader::{RawRecord, ReadError, RowEffect, RowTime, UNNAMED_ROWS_ADVICE};
pub use self::reader::{Reading, RowReader};
pub use self::registered::Registry;
pub(crate) use self::shape::{COLUMNS_MAX, FIELDS_MAX};
pub(crate) use self::structured::RowBuffers;
pub(crate) use self::survey::Survey;
pub(crate) use self::writer::{PayloadWriter, RowWriter, table_columns};
use crate::catalog::Source;
use crate::syntax::quoted;
use crate::{Error, Result, Type};

/// Returns the key of a table's row for the group NULL, since a compacted topic takes no null key.
/// Only JSON can spell it. No text, number or record with a schema has the other bytes.
pub(crate) fn null_key(source: &Source) -> &'static [u8] {
    match source.key_format.format {
        Format::Json => b"null",
        _ => ottla_formats::topic::NULL_KEY,
    }
}

/// A value of `KEY_FORMAT` or `VALUE_FORMAT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// A key that is ignored.
    None,
    /// One column, as Kafka's own serialisers write it.
    Kafka,
    /// Text with commas, as in CSV.
    Delimited,
    /// JSON without a schema.
    Json,
    /// JSON, prefixed with the id of a JSON Schema.
    JsonSr,
    /// Avro, prefixed with the id of its schema.
    Avro,
    /// Protobuf, prefixed with the id of its schema.
    Protobuf,
    /// Protobuf without a registry. Its fields are numbered in column order.
    ProtobufNoSr,
}

/// The serialisation format of a record's key or value, with its options from the `WITH` clause,
/// such as the delimiter or schema id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Encoding {
    /// The format.
    pub format: Format,
    /// Whether a single column is wrapped in an object or record. `None` if unspecified.
    pub is_wrapped: Option<bool>,
    /// The delimiter of [`Format::Delimited`]. `None` means a comma.
    pub delimiter: Option<char>,
    /// The full name of the record or message.
    pub schema_name: Option<String>,
    /// `KEY_SCHEMA_ID` or `VALUE_SCHEMA_ID`.
    pub schema_id: Option<i32>,
    pub(crate) nullables: Option<Nullables>,
    /// The schema of the records that queries write.
    pub(crate) written: Option<WrittenSchema>,
}

/// The Protobuf representation of nullable columns, which keeps a null distinct from a zero:
/// `optional` fields or wrapper messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Nullables {
    Optional,
    Wrapper,
}

/// The full text and references of the schema with which records are written, stored so that a
/// query can start without the schema registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WrittenSchema {
    /// The schema's id, or `None` until it is registered.
    pub id: Option<i32>,
    pub text: String,
    /// The names and texts of the schemas that it refers to, each after those that it needs.
    pub references: Vec<(String, String)>,
}

impl Format {
    const ALL: [Self; 8] = [
        Self::None,
        Self::Kafka,
        Self::Delimited,
        Self::Json,
        Self::JsonSr,
        Self::Avro,
        Self::Protobuf,
        Self::ProtobufNoSr,
    ];

    /// Returns the format's name in SQL, such as `JSON_SR`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Kafka => "KAFKA",
            Self::Delimited => "DELIMITED",
            Self::Json => "JSON",
            Self::JsonSr => "JSON_SR",
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::ProtobufNoSr => "PROTOBUF_NOSR",
        }
    }

    /// Finds a format by name, ignoring case.
    pub fn named(name: &str) -> Result<Self> {
        let found = Self::ALL
            .into_iter()
            .find(|format| format.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            Error::unknown("format", &name.to_uppercase(), Self::ALL.map(Self::name))
        })
    }

    /// Returns the SQL format for the kind of schema with which a record was decoded. Connect's
    /// JSON envelope counts as `JSON`.
    pub fn of(origin: Origin<'_>) -> Self {
        match origin {
            Origin::Envelope(_) => Self::Json,
            Origin::Avro => Self::Avro,
            Origin::Protobuf => Self::Protobuf,
            Origin::JsonSchema => Self::JsonSr,
        }
    }

    /// Tells whether the format keeps its schemas in a schema registry, as Avro does.
    pub(crate) fn is_registered(self) -> bool {
        matches!(self, Self::JsonSr | Self::Avro | Self::Protobuf)
    }

    pub(crate) fn is_protobuf(self) -> bool {
        matches!(self, Self::Protobuf | Self::ProtobufNoSr)
    }

    /// Tells whether the format allows `WRAP_SINGLE_VALUE` to be `is_wrapped`. That setting chooses
    /// between writing a lone column inside a record and writing it as a bare value.
    pub(crate) fn supports_wrapping(self, is_wrapped: bool) -> bool {
        match self {
            Self::None => false,
            Self::Kafka | Self::Delimited => !is_wrapped,
            Self::Protobuf | Self::ProtobufNoSr => is_wrapped,
            Self::Json | Self::JsonSr | Self::Avro => true,
        }
    }

    /// Returns whether the format can represent a column of this type.
    fn supports_type(self, ty: &Type) -> bool {
        match self {
            Self::None => false,
            Self::Kafka => {
                matches!(
                    ty,
                    Type::Integer | Type::BigInt | Type::Double | Type::String | Type::Bytes
                )
            }
            Self::Delimited => ty.is_primitive(),
            _ => !contains(
                ty,
                |ty| matches!(ty, Type::Map(key, _) if **key != Type::String),
            ),
        }
    }
}

impl Encoding {
    /// Creates a key or value encoding in `format`, with its options, such as the delimiter and
    /// schema id, unset.
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            is_wrapped: None,
            delimiter: None,
            schema_name: None,
            schema_id: None,
            nullables: None,
            written: None,
        }
    }

    /// Creates the encoding of a record key. A key with one column (`is_single`) is written as a
    /// bare value rather than a struct, if the format allows both.
    pub(crate) fn for_key(format: Format, is_single: bool) -> Self {
        let has_choice = format.supports_wrapping(true) && format.supports_wrapping(false);
        Self {
            is_wrapped: (is_single && has_choice).then_some(false),
            ..Self::new(format)
        }
    }

    /// Tells whether records written in this encoding can be read with `other`. It compares the
    /// formats and their options, such as the delimiter, but not the columns.
    pub(crate) fn is_compatible_with(&self, other: &Self) -> bool {
        let traits = |encoding: &Self| {
            (
                encoding.format,
                encoding.delimiter,
                encoding.is_unwrapped(),
                encoding.nullables,
            )
        };
        traits(self) == traits(other)
    }

    /// Tells whether a key or value with a single column is serialised bare, as `5` rather than
    /// `{"A": 5}`.
    pub(crate) fn is_unwrapped(&self) -> bool {
        self.is_wrapped == Some(false)
    }

    /// Returns the SQL type in which a record's key or value with these `columns` is serialised. It
    /// is a struct of the columns, or a single column's own type if the encoding does not wrap
    /// single values.
    pub(crate) fn payload_type(&self, columns: &[(String, Type)]) -> Type {
        match columns {
            [(_, only)] if self.is_unwrapped() => only.clone(),
            _ => Type::Struct(columns.to_vec()),
        }
    }

    /// Refuses columns that the format cannot hold.
    pub(crate) fn check(&self, columns: &[(String, Type)], is_key: bool) -> Result<()> {
        if is_key {
            for (_, ty) in columns {
                check_key_type(ty)?;
            }
        }

        let format = self.format.name();
        let part = if is_key { "KEY" } else { "VALUE" };
        let message = match columns
            .iter()
            .find(|(_, ty)| !self.format.supports_type(ty))
        {
            Some((name, ty)) if self.format.supports_wrapping(true) => {
                format!(
                    "The keys of a MAP are strings in the format {format}, but {} is {ty}.",
                    quoted(name)
                )
            }
            Some((name, ty)) => format!(
                "The format {format} cannot hold {}, which is {ty}. Use {part}_FORMAT='JSON'.",
                quoted(name)
            ),
            None if self.format == Format::Kafka && columns.len() > 1 => {
                format!(
                    "The format KAFKA holds one column, not {}. Use {part}_FORMAT='JSON'.",
                    columns.len()
                )
            }
            None if self.is_unwrapped() && columns.len() > 1 => {
                "A value that is not wrapped has one column.".to_owned()
            }
            None => return Ok(()),
        };
        Err(Error::invalid(message))
    }
}

/// Refuses a key type that contains a map, since equal maps may serialize to different bytes.
pub(crate) fn check_key_type(ty: &Type) -> Result<()> {
    if contains(ty, |ty| matches!(ty, Type::Map(..))) {
        Err(Error::invalid(format!(
            "A key cannot be or hold a MAP, and this one is {ty}."
        )))
    } else {
        Ok(())
    }
}

/// Returns whether the type, or any element, map value or field nested in it, satisfies `is_it`.
fn contains(ty: &Type, is_it: fn(&Type) -> bool) -> bool {
    is_it(ty)
        || match ty {
            Type::Array(inner) | Type::Map(_, inner) => contains(inner, is_it),
            Type::Struct(fields) => fields.iter().any(|(_, ty)| contains(ty, is_it)),
            _ => false,
        }
}

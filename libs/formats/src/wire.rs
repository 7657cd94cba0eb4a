//! How a record names its schema: by a prefix, or by a header.
//!
//! Both begin with the byte 0 and an id of 4 bytes, or with 1 and a GUID of 16. For Protobuf, the
//! indexes of the message in its file follow.

use std::fmt;
use std::str::FromStr;

use crate::{DataError, MAX_VALUE_DEPTH, varint};

/// The identifier by which a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// The number that one registry has given it.
    Id(i32),
    /// Its fingerprint, which is the same in every registry.
    Guid(Guid),
}

/// A schema's globally unique id: the MD5 hash of the schema and its references, displayed as a
/// UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

/// Returns the name of the header that holds the schema id of a record's key or value.
pub fn header_name(is_key: bool) -> &'static str {
    if is_key {
        "__key_schema_id"
    } else {
        "__value_schema_id"
    }
}

/// Splits a serialised key, value or schema id header into its schema id and the remaining bytes.
/// Fails unless it begins with the schema registry's magic byte and an id or GUID.
pub fn split(bytes: &[u8]) -> Result<(SchemaId, &[u8]), DataError> {
    let found = match bytes.split_first() {
        Some((0, rest)) => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest)),
        Some((1, rest)) => rest
            .split_first_chunk()
            .map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest)),
        _ => None,
    };

    // The first words are Java's, since people search for them.
    found.ok_or_else(|| {
        DataError::new("Unknown magic byte: the record does not begin with 0 and a schema's id")
    })
}

/// Appends the magic byte and the schema's id or GUID, as [`split`] reads them.
pub fn prefix(id: SchemaId, out: &mut Vec<u8>) {
    match id {
        SchemaId::Id(id) => out.extend([0].into_iter().chain(id.to_be_bytes())),
        SchemaId::Guid(Guid(guid)) => out.extend([1].into_iter().chain(guid)),
    }
}

/// Reads the message indexes of Confluent's Protobuf wire format, which select a message type
/// within the schema. Returns them with the remaining bytes.
pub fn split_indexes(mut bytes: &[u8]) -> Result<(Vec<u32>, &[u8]), DataError> {
    let mut next = || u32::try_from(varint::read_signed(&mut bytes)?).ok();
    let indexes = match next().filter(|count| *count as usize <= MAX_VALUE_DEPTH) {
        Some(0) => Some(vec![0]),
        count => count.and_then(|count| (0..count).map(|_| next()).collect()),
    };
    Ok((
        indexes.ok_or_else(|| {
            DataError::new("the indexes of a Protobuf message do not follow the schema's id")
        })?,
        bytes,
    ))
}

/// Appends a Protobuf message's indexes as zigzag varints, with their count first, for
/// [`split_indexes`] to read. The indexes `[0]`, for a file's first message, are shortened to the
/// single byte 0.
pub fn write_indexes(indexes: &[u32], out: &mut Vec<u8>) {
    let indexes = if indexes == [0] { &[] } else { indexes };
    varint::write_signed(out, indexes.len() as i64);
    for index in indexes {
        varint::write_signed(out, (*index).into());
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(
            f,
            "{}-{}-{}-{}-{}",
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..]
        )
    }
}

impl FromStr for Guid {
    type Err = DataError;

    fn from_str(text: &str) -> Result<Self, DataError> {
        let guid = u128::from_str_radix(&text.replace('-', ""), 16)
            .ok()
            .map(|number| Self(number.to_be_bytes()));
        let exact = guid.filter(|guid| guid.to_string().eq_ignore_ascii_case(text));
        exact
            .ok_or_else(|| DataError::new(format_args!("{} is no GUID", crate::java::quoted(text))))
    }
}

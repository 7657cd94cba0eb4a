//! The framing of a record: its type and version.

use bytes::Bytes;

use super::{
    GroupKey, GroupValue, MetadataRecord, ShareKey, ShareValue, TransactionKey, TransactionValue,
};
use crate::{DecodeError, DecodeErrorKind, Decoder, EncodeError, Encoder};

/// The frame version before every metadata record (KIP-631).
const METADATA_FRAME_VERSION: u32 = 1;

impl MetadataRecord {
    /// Returns the name that Kafka's tools print, such as `TOPIC_RECORD`.
    pub fn type_name(&self) -> String {
        let mut name = String::new();
        for letter in self.as_struct().schema().name.chars() {
            if letter.is_ascii_uppercase() && !name.is_empty() {
                name.push('_');
            }
            name.push(letter.to_ascii_uppercase());
        }
        name
    }

    /// Decodes a value from the metadata log, and returns the record and its version. Trailing
    /// bytes are an error, because nothing in the metadata may be skipped.
    pub fn decode(value: Bytes) -> Result<(Self, i16), DecodeError> {
        let mut decoder = Decoder::new(value);
        let frame_version = decoder.varint()?;
        if frame_version != METADATA_FRAME_VERSION {
            let version = i16::try_from(frame_version).unwrap_or(i16::MAX);
            return Err(decoder.error(DecodeErrorKind::UnsupportedVersion(version)));
        }

        let type_id = decode_varint_i16(&mut decoder, DecodeErrorKind::UnknownType)?;
        let version = decode_varint_i16(&mut decoder, |version| {
            DecodeErrorKind::UnsupportedVersion(version as i16)
        })?;
        let record = Self::read(&mut decoder, type_id, version)?;
        decoder.finish()?;
        Ok((record, version))
    }

    /// Encodes the record as a value for the metadata log: the frame version, record type and
    /// record version, followed by the fields.
    pub fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut encoder = Encoder::new();
        encoder.put_varint(METADATA_FRAME_VERSION);
        encoder.put_varint(self.type_id() as u32);
        encoder.put_varint(version as u32);
        self.write(&mut encoder, version)?;
        encoder.into_bytes()
    }
}

/// Decodes a varint that must fit an `i16`. `kind` builds the error for one that does not.
fn decode_varint_i16(
    decoder: &mut Decoder,
    kind: impl Fn(i64) -> DecodeErrorKind,
) -> Result<i16, DecodeError> {
    let value = decoder.varint()?;
    i16::try_from(value).map_err(|_| decoder.error(kind(i64::from(value).min(i64::from(i16::MAX)))))
}

macro_rules! coordinator_records {
    ($($key:ident, $value:ident;)*) => { $(
        impl $key {
            /// Decodes a record's key, which begins with its type. An unknown type fails with
            /// [`DecodeErrorKind::UnknownType`], and a loading coordinator may skip it.
            pub fn decode(key: Bytes) -> Result<Self, DecodeError> {
                let mut decoder = Decoder::new(key);
                let type_id = decoder.i16()?;
                Self::read(&mut decoder, type_id, 0)
            }

            /// Encodes the record's key, its type first.
            pub fn encode(&self) -> Result<Bytes, EncodeError> {
                let mut encoder = Encoder::new();
                encoder.put_i16(self.type_id());
                self.write(&mut encoder, 0)?;
                encoder.into_bytes()
            }

            /// Decodes the value that belongs to this key, and returns it with its version.
            pub fn decode_value(&self, value: Bytes) -> Result<($value, i16), DecodeError> {
                let mut decoder = Decoder::new(value);
                let version = decoder.i16()?;
                Ok(($value::read(&mut decoder, self.type_id(), version)?, version))
            }
        }

        impl $value {
            /// Encodes the record's value, its version first.
            pub fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {
                let mut encoder = Encoder::new();
                encoder.put_i16(version);
                self.write(&mut encoder, version)?;
                encoder.into_bytes()
            }
        }
    )* };
}

coordinator_records! {
    GroupKey, GroupValue;
    TransactionKey, TransactionValue;
    ShareKey, ShareValue;
}

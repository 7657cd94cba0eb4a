//! Protobuf's JSON mapping, which console tools read and print.

use std::io;

use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::ser::Formatter;

use super::parse;
use crate::budget::Budget;
use crate::codec::check_depth;
use crate::json::Json;
use crate::{DataError, java};

/// As Confluent's consumer prints it: on one line, and with the fields that have their defaults.
pub(in crate::codec) fn to_json(message: &MessageDescriptor, payload: &[u8]) -> Result<String, DataError> {
    let format = Bounded { depth: 0, budget: Budget::new(payload.len()) };
    let mut serializer = serde_json::Serializer::with_formatter(Vec::new(), format);
    let options = SerializeOptions::new().skip_default_fields(false);
    parse(message, payload)?.serialize_with_options(&mut serializer, &options).map_err(DataError::new)?;
    String::from_utf8(serializer.into_inner()).map_err(DataError::new)
}

pub(in crate::codec) fn from_json(
    message: &MessageDescriptor,
    json: &Json,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    let invalid = |error| DataError::new(format_args!("the JSON is not a {}: {error}", message.full_name()));
    let parsed = DynamicMessage::deserialize(message.clone(), json.to_serde()).map_err(invalid)?;
    parsed.encode(out).map_err(DataError::new)
}

/// Java's numbers, and the bounds that the library lacks: it decodes each `Any` inside an `Any`
/// with a new limit of depth.
struct Bounded {
    depth: usize,
    budget: Budget,
}

impl Formatter for Bounded {
    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        check_depth(self.depth).map_err(io::Error::other)?;
        self.depth += 1;
        out.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        out.write_all(b"}")
    }

    fn write_string_fragment<W: ?Sized + io::Write>(&mut self, out: &mut W, text: &str) -> io::Result<()> {
        self.budget.spend_text(text).map_err(io::Error::other)?;
        out.write_all(text.as_bytes())
    }

    fn write_f32<W: ?Sized + io::Write>(&mut self, out: &mut W, value: f32) -> io::Result<()> {
        out.write_all(java::float(value).as_bytes())
    }

    fn write_f64<W: ?Sized + io::Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        out.write_all(java::double(value).as_bytes())
    }
}

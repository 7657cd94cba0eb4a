//! Stubs for the formats with schemas, in a build without the feature `formats`.

use std::sync::Arc;

use ottla_formats::topic::{self, Decoded, Headers};
use ottla_formats::{DataError, Schema};

use super::projection::NamedCodec;
use super::{Encoding, Format};
use crate::catalog::Source;
use crate::{Error, Result, Type, Value};

/// An empty stand-in for the schema registry's client, in a build without the feature `formats`.
pub trait Registry: std::fmt::Debug + Send + Sync {}

/// A stub for the reader of schema-based formats such as Avro, in a build without the `formats`
/// feature. It has no variants, so it can never be created.
#[derive(Debug)]
pub(super) enum SchemaReader {}

/// An uninhabited stand-in for the writer of formats with schemas, in a build without the feature
/// `formats`.
#[derive(Clone, Debug)]
pub(super) enum SchemaWriter {}

/// An uninhabited stand-in for a schema that is to be registered, in a build without the feature
/// `formats`.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub is_key: bool,
    never: std::convert::Infallible,
}

/// An uninhabited stand-in for the codec of a schema.
#[derive(Debug)]
pub(super) enum FieldCodec {}

impl FieldCodec {
    pub(super) fn schema(&self) -> Option<&Schema> {
        match *self {}
    }

    pub(super) fn decode(&self, _: &[u8], _: &[bool], _: &mut Vec<Value>) -> Option<()> {
        match *self {}
    }
}

/// Finds no codec, since this build has no registry.
pub(super) fn open(
    _: &topic::Reader,
    _: Option<Format>,
    _: &[u8],
    _: &Headers,
) -> Option<Result<NamedCodec, topic::Error>> {
    None
}

impl SchemaReader {
    pub(super) fn open(&self, _: &[u8], _: &Headers) -> Option<Result<NamedCodec, topic::Error>> {
        match *self {}
    }

    /// Fails with an unsupported-format error. This is the stub for builds without the formats that
    /// need a schema registry.
    pub(super) fn new(source: &Source, is_key: bool, _: Option<Arc<dyn Registry>>) -> Result<Self> {
        Err(unsupported_format_error(source.part(is_key).0.format))
    }

    /// Stands in for decoding by a schema in a build without the feature `formats`. It cannot be
    /// called, since the type is uninhabited.
    pub(super) fn read<'a>(&self, _: &'a [u8], _: &Headers) -> Result<Decoded<'a>, topic::Error> {
        match *self {}
    }
}

/// Creates a reader of record keys or values, ignoring the arguments. This is the stub for builds
/// without schema registry support.
pub(super) fn reader(
    _: &str,
    _: bool,
    _: &Encoding,
    _: Option<Arc<dyn Registry>>,
) -> topic::Reader {
    topic::Reader::default()
}

impl SchemaWriter {
    /// Fails with an unsupported format error, since this build lacks the formats that need a
    /// schema registry.
    pub(super) fn new(encoding: &Encoding, _: &[(String, Type)]) -> Result<Self> {
        Err(unsupported_format_error(encoding.format))
    }

    /// Stands in for encoding by a schema in a build without the feature `formats`. It cannot be
    /// called, since the type is uninhabited.
    pub(super) fn write(&self, _: &Value, _: &mut Vec<u8>) -> Result<(), DataError> {
        match *self {}
    }
}

impl Registration {
    /// Stands in for registering a schema in a build without the feature `formats`. It cannot be
    /// called, since the type is uninhabited.
    pub(crate) fn register(&self, _: Option<&dyn Registry>) -> Result<i32> {
        match self.never {}
    }
}

/// Fails with an unsupported-format error. In builds without the `formats` feature, this stub
/// replaces the function that derives columns from a registry schema.
pub(crate) fn columns(
    source: &mut Source,
    is_key: bool,
    _: Option<&dyn Registry>,
) -> Result<Vec<(String, Type)>> {
    Err(unsupported_format_error(source.part(is_key).0.format))
}

/// Stands in for schema registration in a build without schema support. Fails if the key's or
/// value's format needs a schema, and otherwise returns `None`, as there is nothing to register.
pub(crate) fn prepare(
    source: &mut Source,
    is_key: bool,
    _: bool,
    _: Option<&dyn Registry>,
) -> Result<Option<Registration>> {
    let format = source.part(is_key).0.format;
    if format.is_registered() || format.is_protobuf() {
        Err(unsupported_format_error(format))
    } else {
        Ok(None)
    }
}

/// Does nothing in a build without the feature `formats`. With that feature, it chooses or
/// registers the schemas for inserted rows.
pub(crate) fn prepare_inserts(_: &mut Source, _: Option<&dyn Registry>) -> Result<()> {
    Ok(())
}

/// Builds the error for a format that this build lacks.
fn unsupported_format_error(format: Format) -> Error {
    Error::not_built(format_args!(
        "In this edition, the format {}",
        format.name()
    ))
}

//! In place of a case's registry, in a build without the feature `formats`. No source has a format
//! with schemas there.

use std::marker::PhantomData;
use std::sync::Arc;

use ottla_formats::json::Json;

use crate::Value;
use crate::catalog::Source;
use crate::format::Registry;
use crate::run::Environment;

const ABSENT: &str = "its format is not built";

/// A stub that replaces a test case's schema registry in a build without the `formats` feature.
pub(super) struct Schemas<'a>(PhantomData<&'a Json>);

impl<'a> Schemas<'a> {
    /// Creates a stub of the SQL test runner's schemas, for builds without schema registry support.
    /// The argument, the test's topics, is ignored.
    pub(super) fn new(_: &'a [Json]) -> Result<Self, String> {
        Ok(Self(PhantomData))
    }

    /// Returns `None`, since this build has no schema registry.
    pub(super) fn registry(&self) -> Option<Arc<dyn Registry>> {
        None
    }

    /// Does nothing. This is the stub for registering a SQL test's schemas in a build without a
    /// schema registry.
    pub(super) fn register(&mut self, _: impl Fn(&str) -> bool) -> Result<(), String> {
        Ok(())
    }
}

/// Fails, since this build cannot serialise formats with schemas.
pub(super) fn write(_: &Json, _: &Source, _: bool, _: &Environment) -> Result<Vec<u8>, String> {
    Err(ABSENT.to_owned())
}

/// Stands in for the deserialiser of formats with schemas, such as Avro, in a build without them.
/// Always fails.
pub(super) fn read(_: &[u8], _: &Source, _: bool, _: &Environment) -> Result<Value, String> {
    Err(ABSENT.to_owned())
}

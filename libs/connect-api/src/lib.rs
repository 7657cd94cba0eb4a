//! Plugins of Connect: connectors, converters and transforms, and the hosts that run them.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

mod catalogue;
mod config;
mod connector;
mod context;
mod converters;
mod error;
mod file_stream;
mod files;
#[doc(hidden)]
pub mod fuzz;
#[doc(hidden)]
pub mod host;
mod pipeline;
mod plugin;
mod record;
#[cfg(feature = "native")]
mod remote;
#[cfg(feature = "native")]
mod system;
pub mod testing;
mod transforms;
mod validation;

use std::sync::{Mutex, MutexGuard, PoisonError};

#[doc(hidden)]
pub use catalogue::{Catalogue, PluginInfo};
pub use config::{Config, ConfigDef, ConfigKey, ConfigType, Importance, Properties, properties};
pub use connector::{Connector, ConnectorKind, SinkOffsets, SinkTask, SourceTask, Task, Written};
pub use context::{Clock, Context, Environment};
pub use error::{Error, ErrorKind, Result};
pub use files::{Files, MemoryFiles};
pub use ottla_schema::{Schema, SchemaAndValue, Value};
#[doc(hidden)]
pub use pipeline::place_of_failure;
pub use plugin::{
    Converter, ConverterPlugin, KAFKA_VERSION, Plugin, Predicate, PredicatePlugin, Role, Transform,
    TransformPlugin,
};
pub use record::{
    Boundary, Fields, Header, Record, SinkRecord, SourceOffset, SourceRecord, TopicPartition,
};
#[cfg(feature = "native")]
pub use remote::serve;
pub use serde_json::json;
pub use validation::{ConfigInfo, ConfigValue, Validation};

/// Locks a mutex, ignoring poisoning: no lock here guards an invariant that a panic could break.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! Plugins of Connect in Rust: connectors, converters and transforms.
//!
//! ```
//! use ottla_connect_api::testing::SourceHarness;
//! use ottla_connect_api::*;
//!
//! struct Greeter;
//!
//! impl Connector for Greeter {
//!     fn class(&self) -> &str {
//!         "com.example.GreeterSourceConnector"
//!     }
//!
//!     fn kind(&self) -> ConnectorKind {
//!         ConnectorKind::Source
//!     }
//!
//!     fn definition(&self) -> ConfigDef {
//!         ConfigDef::new().define(ConfigKey::string("topic"))
//!     }
//!
//!     fn start_task(&self, config: &Config, _: &Context) -> Result<Task> {
//!         Ok(Task::source(Greetings(config.string("topic").to_owned())))
//!     }
//! }
//!
//! struct Greetings(String);
//!
//! impl SourceTask for Greetings {
//!     fn poll(&mut self) -> Result<Vec<SourceRecord>> {
//!         let record = Record::new(&*self.0, SchemaAndValue::new(Schema::string(), "hello"));
//!         let offset = SourceOffset::new(json!({"greeter": 1}), json!({"count": 1}));
//!         Ok(vec![SourceRecord::new(record, offset)])
//!     }
//! }
//!
//! let mut source = SourceHarness::start(&Greeter, [("topic", "greetings")])?;
//! assert_eq!(source.poll()?[0].value.value.as_str(), Some("hello"));
//! # Ok::<(), Error>(())
//! ```
//!
//! | to | use |
//! |---|---|
//! | read from another system, or write to it | [`Connector`], with [`SourceTask`] or [`SinkTask`] |
//! | declare settings | [`ConfigDef`] |
//! | change records, or their bytes | [`Transform`], [`Converter`] |
//! | test it without a worker | [`testing`] |
//! | run it in a worker | [`serve`], as the `main` of a program in `plugin.path` |
//!
//! The manual is `docs/connect/plugins.md`.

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
pub use ottla_formats::{Schema, SchemaAndValue, Value};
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
#[cfg(feature = "native")]
#[doc(hidden)]
pub use system::restrict_file;
pub use validation::{ConfigInfo, ConfigValue, Validation};

/// Locks a mutex, ignoring poisoning: no lock here guards an invariant that a panic could break.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

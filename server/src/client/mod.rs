//! An async producer, consumer and admin client for any Kafka. `docs/rust-clients.md` is the
//! manual.
//!
//! Each has a thread that drives the client of `ottla_client`, so they work in any async runtime.

mod admin;
mod consumer;
mod producer;
mod worker;

use std::fmt;

use ottla_client::Target;
pub use ottla_client::{ConsumerRecord, ProducerRecord, RecordMetadata};
use ottla_link::process::rng;
use ottla_node::security::Keys;
pub use ottla_protocol::ErrorCode;
use ottla_tools::client_config::Properties;

pub use self::admin::Admin;
pub use self::consumer::Consumer;
pub use self::producer::Producer;

const CLIENT_ID: &str = "ottla-client";

/// A client's settings, by Kafka's keys.
#[derive(Clone)]
pub struct Config {
    servers: String,
    properties: Properties,
    security: Keys,
}

impl Config {
    /// Takes `bootstrap.servers`: `host:port`, with commas between several.
    pub fn new(servers: &str) -> Self {
        Self { servers: servers.to_owned(), properties: Properties::default(), security: Keys::default() }
    }

    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.properties.set(key, Some(value));
        self.security.set(key, value, "Config::set");
        self
    }

    fn bootstrap(&self) -> Result<Vec<Target>, Error> {
        ottla_tools::addresses(&self.servers).map_err(|exit| Error::Invalid(exit.stderr.trim().to_owned()))
    }
}

/// The other settings may hold passwords.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").field("servers", &self.servers).finish_non_exhaustive()
    }
}

/// The reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A setting is wrong, or the call does not fit the client's state.
    Invalid(String),
    /// The cluster said no.
    Refused(ErrorCode, String),
    /// The cluster did not answer, or the handshake or the login failed.
    Unreachable(String),
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code, code.message().to_owned())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Invalid(sentence) | Self::Refused(_, sentence) | Self::Unreachable(sentence)) = self;
        f.write_str(sentence)
    }
}

impl std::error::Error for Error {}

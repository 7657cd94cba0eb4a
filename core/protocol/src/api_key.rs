//! API keys.

use std::fmt;

use crate::wire::{MessageSpec, Versions};

/// Generated from the tables.
#[allow(clippy::all)]
mod generated {
    use super::{Facts, MessageSpec};
    include!(concat!(env!("OUT_DIR"), "/api_key.rs"));

    /// The specs of a request and its response.
    pub(super) type Specs = Option<(&'static MessageSpec, &'static MessageSpec)>;
}

pub use generated::ApiKey;

/// The static properties of a Kafka API: its name, its message specifications, whether brokers or
/// controllers serve it, and whether it is unstable.
struct Facts {
    name: &'static str,
    specs: generated::Specs,
    broker: bool,
    controller: bool,
    unstable: bool,
}

impl ApiKey {
    /// Returns all named API keys in order, including those that have no messages in this codec.
    pub const fn all() -> &'static [Self] {
        generated::ALL
    }

    /// Returns the API with this numeric key, or `None` if the key is unknown.
    pub fn from_key(key: i16) -> Option<Self> {
        generated::from_key(key)
    }

    /// Returns the API's number in the Kafka protocol.
    pub const fn key(self) -> i16 {
        self as i16
    }

    /// Returns Kafka's name, such as `FindCoordinator`.
    pub fn name(self) -> &'static str {
        generated::facts(self).name
    }

    /// Returns the request versions that this codec supports, or `None` if it has no messages for
    /// the API. A broker may serve fewer.
    pub fn valid_versions(self) -> Option<Versions> {
        self.request().map(|spec| spec.versions)
    }

    /// Returns whether the highest version is unstable, which Kafka advertises only if configured
    /// to.
    pub fn latest_version_unstable(self) -> bool {
        generated::facts(self).unstable
    }

    /// Returns whether Kafka's brokers serve the API.
    pub fn on_broker(self) -> bool {
        generated::facts(self).broker
    }

    /// Returns whether Kafka's controllers serve the API.
    pub fn on_controller(self) -> bool {
        generated::facts(self).controller
    }

    /// Returns the specification of the API's request, or `None` if this codec has no messages for
    /// the API.
    pub fn request(self) -> Option<&'static MessageSpec> {
        generated::facts(self).specs.map(|(request, _)| request)
    }

    /// Returns the specification of the API's response, or `None` if this codec has no messages for
    /// the API.
    pub fn response(self) -> Option<&'static MessageSpec> {
        generated::facts(self).specs.map(|(_, response)| response)
    }

    /// Returns the request header's version: 2 if the request is flexible, and 1 otherwise.
    pub fn request_header_version(self, version: i16) -> i16 {
        if self
            .request()
            .is_some_and(|spec| spec.flexible.contains(version))
        {
            2
        } else {
            1
        }
    }

    /// Returns the response header's version: 1 if the response is flexible, and 0 otherwise. It is
    /// always 0 for ApiVersions, whose response a client must read before it knows the broker's
    /// versions (KIP-511).
    pub fn response_header_version(self, version: i16) -> i16 {
        let flexible = self
            .response()
            .is_some_and(|spec| spec.flexible.contains(version));
        i16::from(flexible && self != Self::ApiVersions)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

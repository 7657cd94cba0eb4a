//! A list of all messages, for tests, dumps and fuzzers.

use crate::wire::{MessageSpec, Struct};

/// The registry's entry for one protocol message type: its schema and a constructor.
#[derive(Debug)]
pub struct Entry {
    /// The message's module, such as `messages` or `records::metadata`.
    pub family: &'static str,
    pub spec: &'static MessageSpec,
    /// Creates the message with its default values.
    pub make: fn() -> Box<dyn Struct>,
}

include!(concat!(env!("OUT_DIR"), "/registry.rs"));

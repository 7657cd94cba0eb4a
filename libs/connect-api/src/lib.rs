//! Plugins of Connect: connectors, converters and transforms, and the hosts that run them.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

#[doc(hidden)]
pub mod fuzz;

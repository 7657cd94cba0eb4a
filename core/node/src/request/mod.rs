//! The parts of a request that brokers, controllers and coordinators share: its sender, its
//! envelope on the way to a controller, its bounds, and its refusal.

pub(crate) mod bounds;
pub mod context;
pub mod envelope;
mod error;
pub(crate) mod repeats;

pub use context::RequestContext;
pub(crate) use error::ApiError;

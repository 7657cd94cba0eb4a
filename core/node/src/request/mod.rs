//! The parts of a request that brokers, controllers and coordinators share: its sender, its
//! envelope on the way to a controller, and its refusal.

pub mod context;
pub mod envelope;
mod error;

pub use context::RequestContext;
pub use error::ApiError;

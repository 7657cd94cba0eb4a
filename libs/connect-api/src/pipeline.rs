//! A task with its transforms and converters, between records and bytes.

mod failure;
mod sink;
mod source;
mod steps;
#[cfg(test)]
mod tests;
mod truncates;

pub use failure::place_of_failure;
pub(crate) use failure::{Failure, Stage};
pub(crate) use sink::SinkPipeline;
pub(crate) use source::SourcePipeline;
pub use steps::Steps;
pub(crate) use steps::{Step, TransformStep};
pub use truncates::is_broadcast_truncate;

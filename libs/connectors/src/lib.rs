//! The connectors in the box: datagen, JDBC, change capture, MirrorMaker 2 and S3.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

#[doc(hidden)]
pub mod fuzz;

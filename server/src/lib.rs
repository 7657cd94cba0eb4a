//! The binary `ottla`: its commands, Kafka's scripts and a container's start.
//!
//! A node's sockets, files and threads are in `ottla_broker`.

#![warn(unreachable_pub)]

#[cfg(feature = "connect")]
mod capture;
mod certs;
mod child;
pub mod classes;
pub mod cli;
mod commands;
mod completions;
mod container;
mod data_folder;
mod default_cluster;
mod demo;
mod everyday;
pub mod format;
mod help;
pub mod install;
mod java_options;
mod join;
pub mod keys;
mod lag;
mod name_service;
mod outages;
mod output;
mod parts;
mod port;
mod recover;
mod rest;
#[cfg(feature = "s3")]
mod s3;
mod scripts;
mod serve;
#[cfg(feature = "streams")]
mod streams_demos;
mod testing;
pub mod tools;
mod up;

/// The version, with the commit where it is known.
const BUILD: &str = env!("OTTLA_BUILD");

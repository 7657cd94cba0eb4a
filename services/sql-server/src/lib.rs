//! SQL's server and tools: ksqlDB's REST API, PostgreSQL's protocol and the prompt.
//!
//! The language, its executor and its engines are in `ottla-sql`, without IO. This crate shows them
//! the cluster (`host`), reads topics for them (`scan`, `query`), and writes (`statement`).
//! `ottla sql` calls these directly (`cli`); a `server` offers them by `rest` and `postgres`.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod cli;
mod commands;
mod context;
mod endpoint;
mod error;
pub mod fuzz;
mod host;
mod keys;
mod postgres;
mod query;
mod registry;
mod rest;
mod rows;
mod scan;
mod server;

mod statement;

use std::sync::{Mutex, MutexGuard, PoisonError};

use ottla_service::command::Command;
use tokio::runtime::Builder;

/// The commands of the binary.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "sql",
        help: include_str!("../help/sql.txt"),
        run: cli::sql,
    },
    Command {
        name: "ksql",
        help: include_str!("../help/ksql.txt"),
        run: cli::ksql,
    },
    Command {
        name: keys::COMMAND,
        help: include_str!("../help/ksql-server-start.txt"),
        run: server::start,
    },
    Command {
        name: "ksql-print-statements",
        help: include_str!("../help/ksql-print-statements.txt"),
        run: cli::ksql_print_statements,
    },
];

/// The keys of its commands, for `--help` and `ottla config`.
pub const TABLES: &[ottla_service::Table] = &[keys::TABLE];

/// Runs an async command to completion, without waiting for any query tasks that are still running
/// afterwards.
fn run(command: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let runtime = ottla_service::process::runtime(Builder::new_multi_thread().thread_name("sql"))?;
    let ended = runtime.block_on(command);
    runtime.shutdown_background();
    ended
}

/// Locks the mutex, ignoring poisoning.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

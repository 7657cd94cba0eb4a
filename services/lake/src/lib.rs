//! Topics as Iceberg tables, and a catalog that serves them.
//!
//! A table has one writer, which commits its files and the topic's next offsets in one snapshot,
//! and only if the table is still as the writer has loaded it. So each record is in the table once,
//! whatever happens to the writers.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod captures;
mod catalog;
mod client;
mod columns;
mod decoder;
mod endpoint;
mod error;
pub mod fuzz;
mod keys;
mod lake;
mod server;
mod settings;
mod sharing;
mod state;
mod table;
mod warehouse;
mod writer;

use ottla_service::command::Command;

/// The commands of the binary.
pub const COMMANDS: &[Command] = &[Command {
    name: "lake",
    help: settings::HELP,
    run,
}];

/// The keys of its commands, for `--help` and `ottla config`.
pub const TABLES: &[ottla_service::Table] = &[keys::TABLE];

/// Checks one setting of a table, for a command that has not contacted the lake yet.
pub fn check_table_setting(key: &str, value: &str) -> Result<(), String> {
    let own = [(key.to_owned(), value.to_owned())].into();
    let checked = settings::TableSettings::new(&settings::RawSettings::new(), &own);
    checked.map(drop).map_err(|(_, why)| why)
}

/// Runs `ottla lake`: a client subcommand if the arguments name one, and otherwise the server.
fn run(arguments: &[String]) -> Result<(), String> {
    client::run(arguments).unwrap_or_else(|| server::run(arguments))
}

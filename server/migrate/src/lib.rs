//! `ottla migrate`: copies one Kafka cluster to another, verifies the copy, and copies back.
//!
//! The clusters are OLD and NEW. One of them is the source of a run and the other its target, and
//! `--back` exchanges them. Each run begins with a `plan`, which only reads. The copying then
//! alternates between the records (`copier`) and everything else (`sync`). State that must survive
//! a kill is in a topic of NEW (`state`).

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod batches;
mod check;
mod cluster;
mod comparison;
mod configs;
mod copier;
mod error;
mod fetch;
mod groups;
mod items;
mod migration;
mod offset_map;
mod options;
mod plan;
mod produce;
mod settings;
mod state;
mod sync;
mod verify;

use ottla_service::command::Command;
use ottla_service::process;
use ottla_service::terminal::pluralize;
use tokio::runtime::Builder;

use self::error::{Error, Result};
use self::migration::Migration;
use self::options::Options;

/// The commands of the binary.
pub const COMMANDS: &[Command] = &[Command {
    name: "migrate",
    help: options::HELP,
    run,
}];

/// Runs `ottla migrate` with these command-line arguments.
fn run(arguments: &[String]) -> Result<(), String> {
    let options = ottla_service::options::parse("migrate", arguments)?;
    process::run(&mut Builder::new_current_thread(), async {
        migrate(options).await.map_err(|error| error.to_string())
    })
}

/// Runs `ottla migrate`: checks the clusters for `--check`, verifies the copy for `--verify`, and
/// otherwise copies from the source cluster to the target.
async fn migrate(options: Options) -> Result<()> {
    let mut migration = unless_interrupted(Migration::open(options)).await?;
    if migration.options.check {
        unless_interrupted(check::run(&migration)).await
    } else if migration.options.verify {
        unless_interrupted(verify::run(&mut migration)).await
    } else {
        sync::run(migration).await
    }
}

/// Runs `work`, and fails on Ctrl-C: an interrupted check must not exit like one that has passed.
async fn unless_interrupted<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    process::until_shutdown(work)
        .await
        .unwrap_or_else(|| Err(Error::Fatal("interrupted".to_owned())))
}

/// Prints a line. A closed pipe does not end the migration.
fn print_line(line: impl std::fmt::Display) {
    use std::io::Write as _;
    let _ = writeln!(std::io::stdout(), "{line}");
}

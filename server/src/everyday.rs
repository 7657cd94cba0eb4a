//! The short commands for everyday work. They use only Kafka's protocol and Confluent's REST APIs,
//! so they work with Apache Kafka too.

mod cluster;
mod connector;
mod group;
#[cfg(feature = "apply")]
pub(crate) mod pipeline;
mod produce;
mod records;
#[cfg(feature = "registry")]
mod schema;
#[cfg(feature = "registry")]
mod schemas;
#[cfg(not(feature = "registry"))]
#[path = "everyday/no_schemas.rs"]
mod schemas;
mod tail;
mod time;
mod topic;
mod user;

use std::io::{self, IsTerminal as _};

use clap::{Args, Parser};
use ottla_service::command::Command;
use ottla_service::terminal::{escape, escape_lines};
use serde_json::Value;

pub(crate) use self::connector::CONNECTOR;
pub(crate) use self::group::GROUP;
pub(crate) use self::produce::PRODUCE;
#[cfg(feature = "registry")]
pub(crate) use self::schema::SCHEMA;
pub(crate) use self::schemas::COMPILE_FOR_NODE;
pub(crate) use self::tail::TAIL;
pub(crate) use self::topic::TOPIC;
pub(crate) use self::user::USER;
use crate::output::print_success;

#[cfg(feature = "import")]
pub(crate) const IMPORT: ottla_service::command::Command = ottla_service::command::Command {
    name: "import",
    help: ottla_import::HELP,
    #[cfg(feature = "registry")]
    run: |arguments| ottla_import::run(arguments, Some(schemas::import::find_for_import)),
    #[cfg(not(feature = "registry"))]
    run: |arguments| ottla_import::run(arguments, None),
};

/// An error is a message for the user.
type Result<T> = std::result::Result<T, String>;

/// `--output table|json`
#[derive(Args, Debug)]
struct Output {
    #[arg(short, long, value_parser = ["table", "json"], default_value = "table")]
    output: String,
}

/// `--yes`
#[derive(Args, Debug)]
struct Confirmation {
    #[arg(short, long)]
    yes: bool,
}

impl Output {
    fn is_json(&self) -> bool {
        self.output == "json"
    }

    /// Prints the JSON as one line, or else the text that `text` formats.
    fn print(&self, json: &Value, text: impl FnOnce() -> String) {
        if self.is_json() {
            say(&json.to_string());
        } else {
            say(&text());
        }
    }
}

impl Confirmation {
    /// Asks the user on a terminal whether to delete `what`. A script is not asked.
    fn ask(&self, what: &str) -> Result<()> {
        if self.yes || !io::stdin().is_terminal() {
            return Ok(());
        }
        eprint!("Delete {}? [y/N] ", escape(what));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).map_err(message)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err("Nothing was deleted.".to_owned()),
        }
    }
}

/// Parses a command's arguments and runs it. Without arguments, the error is the command's help.
fn run<T: Parser>(
    command: &Command,
    arguments: &[String],
    work: fn(T) -> Result<()>,
) -> Result<()> {
    if arguments.is_empty() {
        return Err(command.help.to_owned());
    }
    // Errors quote names and messages from the cluster.
    ottla_service::options::parse(command.name, arguments)
        .and_then(work)
        .map_err(|error| escape_lines(&error))
}

/// Prints lines on standard output, without their control characters.
fn say(text: &str) {
    _ = print_success(&(escape_lines(text) + "\n"));
}

fn message(error: impl ToString) -> String {
    error.to_string()
}

/// Splits `KEY=VALUE`.
fn pair(text: &str) -> Result<(String, String)> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("it is not KEY=VALUE".to_owned()),
    }
}

/// Returns the error message for a topic, group or the like that does not exist, with the nearest
/// of the `known` names.
fn missing(kind: &str, name: &str, known: &[String]) -> String {
    match ottla_text::spelling::nearest(name, known.iter().map(String::as_str)) {
        Some(meant) => format!("there is no {kind} {name}: is {meant} meant?"),
        None => format!("there is no {kind} {name}"),
    }
}

/// Reads a text file. The path `-` is the standard input.
fn read_file(path: &str) -> Result<String> {
    let file = if path == "-" { "/dev/stdin" } else { path };
    ottla_process::text::read(file).map_err(|error| format!("{path}: cannot be read: {error}"))
}

/// Fails if `content`, which is what a file says without its comments, could not be decoded.
fn check_decoded(content: &str) -> Result<()> {
    if ottla_text::encoding::is_garbled(content) {
        return Err("it has bytes that are not UTF-8: save it as UTF-8".to_owned());
    }
    Ok(())
}

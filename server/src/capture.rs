//! `ottla capture` keeps a PostgreSQL database in the lake, or in a second database.
//!
//! It only sets up and asks the parts of a running node, which do the work.

mod pipeline;
mod remove;
mod start;
mod verify;

use std::io::{Write as _, stdout};

use clap::Parser;
use ottla_connectors::exact_copies::{Source, Target};
use ottla_service::command::Command;
use ottla_service::options;

use self::pipeline::Pipeline;
use self::start::Choices;
use crate::rest::NodeOptions;

pub(crate) const CAPTURE: Command = Command {
    name: "capture",
    help: "\
USAGE: ottla capture SOURCE --name NAME [--to TARGET] [OPTION]...
       ottla capture [SOURCE] --name NAME --verify|--repair|--remove

Keeps each table of a PostgreSQL database as NAME.TABLE in the lake of a running
`ottla up`, through migrations. SOURCE and TARGET are written as
postgres://USER@HOST:PORT/DATABASE. A password may come from PGPASSWORD.
PGSSLMODE, PGSSLROOTCERT and PGCHANNELBINDING count as they do for psql.

  --to TARGET              Keeps the tables in a second database instead.
  --tables PATTERNS        Captures only these SCHEMA.TABLE, by regular
                           expressions with commas between.
  --exclude PATTERNS       Captures all but these.
  --dry-run                Prints the changes to the source, and makes none.
  --publication NAME       Uses an administrator's publication as it is.
  --guard                  Sets REPLICA IDENTITY FULL on all tables, and adds
                           event triggers that keep their updates possible.
  --keep-replica-identity  Sets FULL on no table; one without a key is left out.
  --commit-ms N            The time between the lake's commits; 5000.
  --replace                Replaces the lake's tables of a removed capture NAME.
  --verify                 Names the keys that differ; exits with 1 if any do.
  --repair                 Verifies, and copies the tables that differ again.
  --remove                 Ends the capture, and undoes its changes to the
                           source. Copies stay. With SOURCE it needs no node.
  --url URL                The node's HTTP listener; http://localhost:8080.
  -b HOST:PORT, --command-config FILE, --user NAME
                           The cluster, and the login there.",
    run,
};

/// PostgreSQL's names have 63 bytes, and a slot's begins with `ottla_`.
const NAME_CHARS_MAX: usize = 50;

#[derive(Parser)]
struct Options {
    #[arg(required_unless_present = "action")]
    source: Option<String>,
    #[arg(long, value_parser = capture_name)]
    name: String,
    #[arg(long)]
    to: Option<String>,
    #[command(flatten)]
    choices: Choices,
    #[command(flatten)]
    action: Action,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(clap::Args)]
#[group(id = "action")]
struct Action {
    #[arg(long)]
    verify: bool,
    #[arg(long)]
    repair: bool,
    #[arg(long, conflicts_with_all = ["verify", "repair"])]
    remove: bool,
}

/// Validates a capture's name: an ASCII letter and then letters, digits, `_` or `-`, up to
/// `NAME_CHARS_MAX` in all.
fn capture_name(name: &str) -> Result<String, String> {
    let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
    match name.starts_with(|first: char| first.is_ascii_alphabetic()) && name.chars().all(is_legal)
    {
        true if name.len() <= NAME_CHARS_MAX => Ok(name.to_owned()),
        _ => Err(format!(
            "it is a letter and then letters, digits, _ or -, {NAME_CHARS_MAX} at most"
        )),
    }
}

/// Runs `ottla capture`, which starts, verifies, repairs or removes the replication of a PostgreSQL
/// database.
fn run(arguments: &[String]) -> Result<(), String> {
    let Options {
        source,
        name,
        to,
        choices,
        action,
        node,
    } = options::parse(CAPTURE.name, arguments)?;
    let source = source.as_deref().map(Source::keys).transpose()?;
    let target = to
        .as_deref()
        .map(Target::keys)
        .transpose()
        .map_err(|why| format!("--to: {why}"))?;

    let mut pipeline = Pipeline::new(name, node.client()?);
    let needs_node = source.is_none() || !(action.remove || choices.dry_run);
    pipeline.load(needs_node)?;
    if action.remove && pipeline.has_other_source(source.as_ref()) {
        pipeline.disown();
    }

    pipeline.apply_connection_settings(source, target)?;
    if action.remove {
        remove::run(&pipeline)
    } else if action.verify || action.repair {
        verify::run(&pipeline, action.repair)
    } else {
        start::run(&mut pipeline, &choices)
    }
}

/// Formats a count with its noun in the singular or plural, such as "1 table" or "2 tables".
fn format_count(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Escapes control characters, so that names and keys from the database cannot control the
/// terminal.
fn printable(text: &str) -> String {
    text.chars()
        .map(|character| {
            if character.is_control() {
                character.escape_unicode().to_string()
            } else {
                character.to_string()
            }
        })
        .collect()
}

/// Prints a line. A closed pipe, as after `head`, is not a failure.
fn print_line(line: &str) {
    _ = writeln!(stdout(), "{}", printable(line));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_words_are_refused_before_any_call() {
        let refusal =
            |line: &str| run(&Vec::from_iter(line.split(' ').map(str::to_owned))).unwrap_err();
        assert!(refusal("--name shop").contains("<SOURCE>"));
        assert!(refusal("postgres://me@db/shop --name a.b").contains("it is a letter"));
        assert!(refusal("--name shop --verify --remove").contains("cannot be used with"));
        assert!(refusal("mysql://me:secret@db/shop --name shop").contains("postgres://USER@HOST"));
        assert!(refusal("postgres://me@/shop?host=/tmp --name shop").contains("parameter host"));
    }
}

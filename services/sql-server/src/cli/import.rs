//! `ksql-print-statements`: the statements in the command topic of Confluent's ksqlDB, as a script.
//!
//! That topic also holds Java's plans, which are of no use here: the statements are planned anew.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};

use ottla_sql::syntax::quoted_text;
use serde::Deserialize;
use serde_json::Value as Json;

use ottla_sql::entity::text;
use ottla_sql::printer::shown_lines;

use super::local::Brokers;
use crate::error::Result;
use crate::scan::{Scan, spans_of};

#[derive(clap::Parser)]
struct Options {
    #[command(flatten)]
    brokers: Brokers,
}

/// A statement and its properties, as read from a record of ksqlDB's command topic. The record's
/// execution plan is ignored.
#[derive(Deserialize)]
struct Command {
    statement: String,
    #[serde(rename = "streamsProperties")]
    properties: Option<BTreeMap<String, Json>>,
}

/// Runs the command `ksql-print-statements`, which prints the statements in ksqlDB's command topic
/// as a script.
pub(crate) fn ksql_print_statements(arguments: &[String]) -> Result<(), String> {
    let Options { brokers } = super::parse_options("ksql-print-statements", arguments);
    crate::run(async {
        let (_, clients) = brokers.connect().await?;
        let admin = clients.admin().map_err(|error| error.message)?;
        let topic = format!("_confluent-ksql-{}_command_topic", brokers.service_id);
        let failed =
            |error| format!("{error}\nThe topic is named after ksql.service.id: see --service-id");
        let mut scan = Scan::start(
            &clients.config,
            spans_of(&admin, &topic).await.map_err(failed)?,
        )
        .map_err(failed)?;
        let mut properties = BTreeMap::new();
        let mut unreadable = Vec::new();

        while let Some(records) = scan.next().await.map_err(|error| error.message)? {
            for record in records {
                let Some(value) = &record.value else { continue };
                let Ok(command) = serde_json::from_slice(value) else {
                    unreadable.push(record.offset);
                    continue;
                };
                let script = command_to_sql(command, &mut properties);
                let script = if io::stdout().is_terminal() {
                    shown_lines(&script)
                } else {
                    (&script).into()
                };
                match writeln!(io::stdout(), "{script}") {
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                    written => written.map_err(|error| format!("standard output: {error}"))?,
                }
            }
        }

        match unreadable.first() {
            Some(first) => Err(format!(
                "{topic}: {} records are no commands, the first at offset {first}",
                unreadable.len()
            )),
            None => Ok(()),
        }
    })
}

/// Formats one entry of ksqlDB's command topic as SQL. `SET` and `UNSET` statements come first, to
/// restore the properties with which it ran. `current` tracks the properties that the script has
/// set so far.
fn command_to_sql(command: Command, current: &mut BTreeMap<String, Json>) -> String {
    let wanted = command.properties.unwrap_or_default();
    let gone = current.keys().filter(|key| !wanted.contains_key(*key));
    let new = wanted
        .iter()
        .filter(|(key, value)| current.get(*key) != Some(value));
    let mut script: String = gone
        .map(|key| format!("UNSET {};\n", quoted_text(key)))
        .collect();
    script.extend(new.map(|(key, value)| {
        format!(
            "SET {} = {};\n",
            quoted_text(key),
            quoted_text(&text(value))
        )
    }));

    *current = wanted;
    let statement = command.statement.trim();
    format!(
        "{script}{statement}{}\n",
        if statement.ends_with(';') { "" } else { "\n;" }
    )
}

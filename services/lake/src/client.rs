//! `ottla lake add`, `list`, `delete` and `remove`, which ask a running lake.

mod engines;

use std::io::{IsTerminal as _, Write as _, stderr, stdout};
use std::time::Duration;

use axum::http::Method;
use clap::{Args, Parser};
use ottla_auth::Keys;
use ottla_base::tree::IntoTree as _;
use ottla_link::links::wait;
use ottla_service::command::read_keys;
use ottla_service::login::{LoginOptions, kafka_authorization};
use ottla_service::options;
use ottla_service::terminal::{self, escape, pluralize};
use serde_json::{Value as Json, json};

use crate::endpoint::Endpoint;
use crate::keys::{
    ADOPT, COLUMNS, COMMIT, ERRORS, KEEP, LOGICAL_TYPES, MODE, PARTITION_BY, ROW_RETENTION,
};
use crate::settings::{RawSettings, is_topic_name};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ENVELOPE_ADVICE: &str = "\nIts records have Connect's envelope. A new table with --mode connect has the \
    payload's fields as columns, and one with --keep latest a row for each key.";
const HEADINGS: [&str; 11] = [
    "TOPIC",
    "TABLE",
    "STATE",
    "MODE",
    "ROWS",
    "ERRORS",
    "FILES",
    "LAG",
    "LOST",
    "REST",
    "LAST ERROR",
];

#[derive(Parser)]
struct Add {
    #[command(flatten)]
    connection: Connection,
    #[arg(allow_hyphen_values = true, value_parser = topic_name)]
    topic: String,
    #[arg(long)]
    mode: Option<String>,
    #[arg(long)]
    commit_ms: Option<String>,
    #[arg(long)]
    partition_by: Option<String>,
    #[arg(long)]
    errors: Option<String>,
    #[arg(long)]
    keep: Option<String>,
    #[arg(long)]
    columns: Option<String>,
    #[arg(long, allow_negative_numbers = true)]
    retention_ms: Option<String>,
    #[arg(long)]
    logical_types: Option<String>,
    #[arg(long)]
    adopt: bool,
    #[arg(long)]
    no_wait: bool,
}

#[derive(Parser)]
struct List {
    #[command(flatten)]
    connection: Connection,
    #[arg(long)]
    json: bool,
}

#[derive(Parser)]
struct Remove {
    #[command(flatten)]
    connection: Connection,
    #[arg(allow_hyphen_values = true, value_parser = topic_name)]
    topic: String,
    #[arg(long)]
    purge: bool,
}

#[derive(Parser)]
struct Delete {
    #[command(flatten)]
    connection: Connection,
    #[arg(allow_hyphen_values = true, value_parser = topic_name)]
    table: String,
    #[arg(long = "where", allow_hyphen_values = true)]
    condition: String,
}

#[derive(Args)]
struct Connection {
    #[arg(long, default_value = "http://localhost:8181")]
    url: String,
    #[command(flatten)]
    login: LoginOptions,
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    #[arg(long, value_parser = ["table", "json"], default_value = "table")]
    output: String,
}

/// The HTTP client with which the commands call a running lake service.
struct Client {
    endpoint: Endpoint,
    authorization: Option<String>,
    prints_json: bool,
    /// The settings of `--command-config`.
    keys: Keys,
}

/// Runs `lake add`, `list`, `delete` or `remove`. Returns `None` for any other arguments, which are
/// meant for the lake server.
pub(crate) fn run(arguments: &[String]) -> Option<Result<(), String>> {
    let (command, rest) = arguments.split_first()?;
    let text = match command.as_str() {
        "add" => options::parse("lake add", rest).and_then(add),
        "list" => options::parse("lake list", rest)
            .and_then(|List { connection, json }| wait(Client::new(connection)?.list(json))),
        "delete" => options::parse("lake delete", rest).and_then(|options: Delete| {
            wait(Client::new(options.connection)?.delete(&options.table, &options.condition))
        }),
        "remove" => options::parse("lake remove", rest).and_then(|options: Remove| {
            wait(Client::new(options.connection)?.remove(&options.topic, options.purge))
        }),
        _ => return None,
    };

    // A closed pipe, as after `head`, is not a failure.
    Some(text.map(|text| _ = writeln!(stdout(), "{text}")))
}

/// Runs `ottla lake add`, and returns the text to print.
fn add(options: Add) -> Result<String, String> {
    let Add {
        connection,
        topic,
        mode,
        commit_ms,
        partition_by,
        errors,
        no_wait,
        ..
    } = options;
    let given = [
        (MODE, mode),
        (COMMIT, commit_ms),
        (PARTITION_BY, partition_by),
        (ERRORS, errors),
        (KEEP, options.keep),
        (COLUMNS, options.columns),
        (ROW_RETENTION, options.retention_ms),
        (LOGICAL_TYPES, options.logical_types),
        (ADOPT, options.adopt.then(|| "true".into())),
    ];
    let settings = given
        .into_iter()
        .filter_map(|(key, value)| Some((key.name.to_owned(), value?)));
    wait(Client::new(connection)?.add(&topic, &settings.into_map(), !no_wait))
}

/// Validates a command-line argument as a topic name. One leading dash is allowed, but an argument
/// that begins with `--` is refused as a misspelt option.
fn topic_name(word: &str) -> Result<String, &'static str> {
    match word {
        _ if word.starts_with("--") => Err("it is no option of this command"),
        _ if is_topic_name(word) => Ok(word.to_owned()),
        _ => Err("it is not a name that a topic can have"),
    }
}

impl Client {
    /// Creates an HTTP client for the lake service from the command line's URL, login and output
    /// options.
    fn new(
        Connection {
            url,
            login,
            command_config,
            output,
        }: Connection,
    ) -> Result<Self, String> {
        let keys = command_config
            .as_deref()
            .map(read_keys)
            .transpose()?
            .unwrap_or_default();
        let authorization = login.authorization(&keys)?;
        Ok(Self {
            endpoint: Endpoint::new(&url, &keys).map_err(|why| format!("--url: {why}"))?,
            authorization: authorization.or_else(|| kafka_authorization(&keys)),
            prints_json: output == "json",
            keys,
        })
    }

    /// Sends a request to the lake's HTTP API, and returns the JSON object of its response.
    async fn call(&self, method: Method, path: &str, body: String) -> Result<Json, String> {
        let answer = self
            .endpoint
            .call(method, path, self.authorization.as_deref(), body)
            .await;
        let answer =
            answer.map_err(|why| format!("{why}; `ottla up` or `ottla lake` starts a lake"))?;
        let json = answer
            .json()
            .map_err(|sentence| escape(&sentence).into_owned())?;
        json.is_object()
            .then_some(json)
            .ok_or_else(|| format!("{} is no lake", self.endpoint.url))
    }

    /// Adds a table for the topic, waits for it to catch up if `waits` is set, and returns the text
    /// to print.
    async fn add(
        &self,
        topic: &str,
        settings: &RawSettings,
        waits: bool,
    ) -> Result<String, String> {
        let body = json!({"topic": topic, "settings": settings}).to_string();
        let mut table = self.call(Method::POST, "/tables", body).await?;
        let name = text(&table["table"]);
        while waits && ["starting", "catching_up"].contains(&&*text(&table["state"])) {
            draw(&format!("{name} is catching up: {}", percent(&table)));
            tokio::time::sleep(POLL_INTERVAL).await;
            table = self
                .call(Method::GET, &format!("/tables/{topic}"), String::new())
                .await?;
        }

        draw("");
        let why = text(&table["last_error"]["message"]);
        let rows = pluralize(&table["rows"], "row");
        let errors = &table["error_rows"];
        let outcome = match &*text(&table["state"]) {
            "waiting" => return Err(format!("{name} is added, and its writer waits: {why}")),
            "stopped" => return Err(format!("{name} has stopped after {rows}: {why}")),
            _ if self.prints_json => return Ok(escape(&table.to_string()).into_owned()),
            "running" if *errors == 0 => format!("{name} has {rows}, and follows the topic."),
            "running" => format!(
                "{name} has {rows}, and follows the topic. {} has {}.",
                text(&table["errors_table"]),
                pluralize(errors, "bad record")
            ),
            _ => format!("{name} is added: `ottla lake list` shows its progress."),
        };

        let lines = engines::lines(&table["attach"], &self.endpoint.url, &self.keys);
        let has = |name| {
            table["columns"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|column| column["name"] == name)
        };
        let advice = if table["mode"] == "json" && has("schema") && has("payload") {
            ENVELOPE_ADVICE
        } else {
            ""
        };

        let doubt = if table["may_differ"] == true {
            format!("\nWarning: {why}.")
        } else {
            String::new()
        };
        Ok(format!("{outcome}{doubt}{advice}\n{lines}"))
    }

    /// Fetches the lake's list of tables, and formats it for the terminal as text or as JSON.
    async fn list(&self, as_json: bool) -> Result<String, String> {
        let answer = self.call(Method::GET, "/tables", String::new()).await?;
        Ok(
            match answer["tables"].as_array().map_or(&[][..], Vec::as_slice) {
                _ if as_json || self.prints_json => escape(&answer.to_string()).into_owned(),
                [] => "There are no tables: `ottla lake add TOPIC` makes one.".to_owned(),
                tables => format_tables(tables),
            },
        )
    }

    /// Has the rows deleted for which `condition` holds, and returns the text to print.
    async fn delete(&self, table: &str, condition: &str) -> Result<String, String> {
        let path = format!("/tables/{table}/deletions");
        let body = json!({"where": condition}).to_string();
        let mut job = self.call(Method::POST, &path, body).await?;
        let name = text(&job["table"]);
        while job["state"] == "running" {
            draw(&format!("Deleting rows of {name}: {}", percent(&job)));
            let path = format!("{path}/{}", text(&job["id"]));
            job = self.call(Method::GET, &path, String::new()).await?;
        }

        draw("");
        let rows = pluralize(&job["rows"], "row");
        if job["state"] != "done" {
            return Err(format!(
                "{}; {rows} of {name} had been deleted",
                text(&job["error"])
            ));
        }
        Ok(match &*text(&job["writer"]) {
            _ if self.prints_json => escape(&job.to_string()).into_owned(),
            state @ ("waiting" | "stopped" | "removed") => format!(
                "Deleted {rows} of {name}. Its writer is {state}, so run this again after \
                 snapshot.retention.ms, to delete the earlier snapshots' files."
            ),
            _ => format!("Deleted {rows} of {name}."),
        })
    }

    /// Asks the lake service to stop writing a topic's table, and with `purges` also to delete the
    /// table. Returns the response as text to print.
    async fn remove(&self, topic: &str, purges: bool) -> Result<String, String> {
        let answer = self
            .call(
                Method::DELETE,
                &format!("/tables/{topic}?purge={purges}"),
                String::new(),
            )
            .await?;
        Ok(if self.prints_json {
            escape(&answer.to_string()).into_owned()
        } else {
            text(&answer["message"])
        })
    }
}

/// Replaces the terminal's line of progress.
fn draw(line: &str) {
    if stderr().is_terminal() {
        _ = write!(stderr(), "\r\x1b[K{line}");
    }
}

/// Formats the tables' statuses for `ottla lake list`.
fn format_tables(tables: &[Json]) -> String {
    let row = |table: &Json| {
        let keys = [
            "topic",
            "table",
            "state",
            "mode",
            "rows",
            "error_rows",
            "files",
            "lag",
            "lost",
            "rest_rows",
            "last_error",
        ];
        keys.map(|key| match key {
            "state" if table[key] == "catching_up" => format!("catching up, {}", percent(table)),
            "last_error" => text(&table[key]["message"]),
            _ => text(&table[key]),
        })
    };
    terminal::table(HEADINGS, tables.iter().map(row))
        .trim_end()
        .to_owned()
}

/// Formats the `progress` field of a lake table's status, a fraction from 0 to 1, as a whole
/// percentage.
fn percent(table: &Json) -> String {
    format!(
        "{}%",
        (table["progress"].as_f64().unwrap_or(0.0) * 100.0).floor()
    )
}

/// Formats a JSON value for the terminal, with `-` for null.
fn text(value: &Json) -> String {
    match value {
        Json::Null => "-".to_owned(),
        Json::String(text) => escape(text).into_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(line: &str) -> String {
        run(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
            .unwrap()
            .unwrap_err()
    }

    #[test]
    fn wrong_words_are_refused_before_any_call() {
        assert!(refusal("add").contains("not provided: <TOPIC>"));
        assert!(refusal("add a --mode").contains("a value is required for '--mode"));
        assert!(refusal("add --nowait").contains("it is no option"));
        assert!(refusal("remove a --mode=raw").contains("unexpected argument '--mode"));
        assert!(refusal("remove a?purge=true").contains("not a name that a topic can have"));
        assert!(refusal("list --password x").contains("not provided: --user"));
    }

    #[test]
    fn the_list_is_aligned_and_shows_control_characters() {
        let table = json!({
            "topic": "a.b", "table": "kafka.a_b", "state": "catching_up", "progress": 0.999, "mode": "json",
            "rows": 120_000, "error_rows": 1, "files": 2, "lag": null, "last_error": {"message": "값\u{1b}[2J"},
        });
        let expected = "\
TOPIC  TABLE      STATE             MODE  ROWS    ERRORS  FILES  LAG  LOST  REST  LAST ERROR
a.b    kafka.a_b  catching up, 99%  json  120000  1       2      -    -     -     값\\u001b[2J";
        assert_eq!(format_tables(&[table]), expected);
    }
}

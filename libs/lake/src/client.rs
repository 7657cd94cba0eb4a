//! `ottla lake add`, `list` and `remove`, which ask a running lake.

use std::io::{IsTerminal as _, Write as _, stderr, stdout};
use std::time::Duration;

use axum::http::Method;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_auth::Keys;
use ottla_link::command::read_keys;
use serde_json::{Value as Json, json};

use crate::endpoint::Endpoint;
use crate::settings::{Given, PORT, TABLE_KEYS, is_topic_name};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const HEADINGS: [&str; 9] =
    ["TOPIC", "TABLE", "STATE", "MODE", "ROWS", "ERRORS", "FILES", "LAG", "LAST ERROR"];
const COMMON_OPTIONS: [&str; 4] = ["url", "user", "password", "command-config"];

/// The words after `add`, `list` or `remove`.
#[derive(Debug, Default, PartialEq, Eq)]
struct Arguments {
    topics: Vec<String>,
    /// Without their dashes in front; a flag has an empty value.
    options: Given,
}

struct Client {
    endpoint: Endpoint,
    authorization: Option<String>,
}

/// `None` if the arguments are those of the server.
pub(crate) fn run(arguments: &[String]) -> Option<Result<(), String>> {
    let (command, rest) = arguments.split_first()?;
    let (flag, with_values) = match command.as_str() {
        "add" => ("no-wait", TABLE_KEYS.map(|(key, _)| key.replace('.', "-")).to_vec()),
        "list" => ("json", Vec::new()),
        "remove" => ("purge", Vec::new()),
        _ => return None,
    };
    Some(Arguments::parse(rest, flag, &with_values).and_then(|arguments| {
        let (client, has_flag) = (Client::new(&arguments.options)?, arguments.options.contains_key(flag));
        let text = ottla_link::links::wait(async {
            match (command.as_str(), &*arguments.topics) {
                ("list", []) => client.list(has_flag).await,
                ("list", [word, ..]) => Err(format!("{word} is one word too many: see --help")),
                (_, [topic]) if !is_topic_name(topic) => {
                    Err(format!("{topic:?} is not a name that a topic can have"))
                }
                ("add", [topic]) => client.add(topic, &arguments.options, !has_flag).await,
                (_, [topic]) => client.remove(topic, has_flag).await,
                _ => Err(format!("ottla lake {command} takes one topic: see --help")),
            }
        })?;
        // A reader that has gone away, as `head` does, is no failure.
        _ = writeln!(stdout(), "{text}");
        Ok(())
    }))
}

impl Arguments {
    fn parse(words: &[String], flag: &str, with_values: &[String]) -> Result<Self, String> {
        let (mut parsed, mut words) = (Self::default(), words.iter().map(String::as_str));
        while let Some(word) = words.next() {
            let Some(option) = word.strip_prefix("--") else {
                parsed.topics.push(word.to_owned());
                continue;
            };
            let (name, attached) =
                option.split_once('=').map_or((option, None), |(name, it)| (name, Some(it)));
            let value = match COMMON_OPTIONS.contains(&name) || with_values.iter().any(|known| known == name)
            {
                true => attached.or_else(|| words.next()).ok_or_else(|| format!("--{name} needs a value"))?,
                false if option == flag => "",
                false => return Err(format!("{word} is no option of this command: see --help")),
            };
            parsed.options.insert(name.to_owned(), value.to_owned());
        }
        Ok(parsed)
    }
}

impl Client {
    fn new(options: &Given) -> Result<Self, String> {
        let keys =
            options.get("command-config").map_or_else(|| Ok(Keys::default()), |file| read_keys(file))?;
        let url = options.get("url").cloned().unwrap_or_else(|| format!("http://localhost:{PORT}"));
        let login = match (options.get("user"), options.get("password")) {
            (Some(user), Some(password)) => Some(format!("{user}:{password}")),
            (None, None) => keys.get("basic.auth.user.info").map(str::to_owned),
            _ => return Err("--user and --password go together".into()),
        };
        Ok(Self {
            endpoint: Endpoint::new(&url, &keys).map_err(|why| format!("--url: {why}"))?,
            authorization: login.map(|login| format!("Basic {}", BASE64_STANDARD.encode(login))),
        })
    }

    async fn call(&self, method: Method, path: &str, body: String) -> Result<Json, String> {
        let answer = self.endpoint.call((method, path), self.authorization.as_deref(), body).await;
        let answer = answer.map_err(|why| format!("{why}; `ottla up` or `ottla lake` starts a lake"))?;
        let json = answer.json().map_err(|sentence| shown(&sentence))?;
        json.is_object().then_some(json).ok_or_else(|| format!("{} is no lake", self.endpoint.url))
    }

    async fn add(&self, topic: &str, options: &Given, waits: bool) -> Result<String, String> {
        let given = |(key, _): (&'static str, _)| {
            Some((key.to_owned(), options.get(&key.replace('.', "-"))?.clone()))
        };
        let settings: Given = TABLE_KEYS.into_iter().filter_map(given).collect();
        let body = json!({"topic": topic, "settings": settings}).to_string();
        let mut table = self.call(Method::POST, "/tables", body).await?;
        let name = text(&table["table"]);
        let draw = |line: &str| _ = stderr().is_terminal().then(|| write!(stderr(), "\r\x1b[K{line}"));
        while waits && ["starting", "catching_up"].contains(&&*text(&table["state"])) {
            draw(&format!("{name} is catching up: {}", percent(&table)));
            tokio::time::sleep(POLL_INTERVAL).await;
            table = self.call(Method::GET, &format!("/tables/{topic}"), String::new()).await?;
        }
        draw("");
        let (why, rows, errors) =
            (text(&table["last_error"]["message"]), &table["rows"], &table["error_rows"]);
        let outcome = match &*text(&table["state"]) {
            "waiting" => return Err(format!("{name} is added, and its writer waits: {why}")),
            "stopped" => return Err(format!("{name} has stopped after {rows} rows: {why}")),
            "running" if *errors == 0 => format!("{name} has {rows} rows, and follows the topic."),
            "running" => format!(
                "{name} has {rows} rows, and follows the topic. {} has {errors} bad records.",
                text(&table["errors_table"])
            ),
            _ => format!("{name} is added: `ottla lake list` shows its progress."),
        };
        let engines = [("DuckDB", "duckdb"), ("PyIceberg", "pyiceberg"), ("Spark", "spark")];
        let lines = engines.map(|(engine, key)| format!("\n{engine}:\n  {}", text(&table["attach"][key])));
        Ok(format!("{outcome}\n{}", lines.concat()))
    }

    async fn list(&self, as_json: bool) -> Result<String, String> {
        let answer = self.call(Method::GET, "/tables", String::new()).await?;
        Ok(match answer["tables"].as_array().map_or(&[][..], Vec::as_slice) {
            _ if as_json => shown(&answer.to_string()),
            [] => "There are no tables: `ottla lake add TOPIC` makes one.".to_owned(),
            tables => listing(tables),
        })
    }

    async fn remove(&self, topic: &str, purges: bool) -> Result<String, String> {
        let answer =
            self.call(Method::DELETE, &format!("/tables/{topic}?purge={purges}"), String::new()).await?;
        Ok(text(&answer["message"]))
    }
}

/// Only the last column can have letters of another width than 1.
fn listing(tables: &[Json]) -> String {
    let row = |table: &Json| {
        let keys = ["topic", "table", "state", "mode", "rows", "error_rows", "files", "lag"];
        let mut cells = keys.map(|key| text(&table[key])).to_vec();
        if table["state"] == "catching_up" {
            cells[2] = format!("catching up, {}", percent(table));
        }
        [cells, vec![text(&table["last_error"]["message"])]].concat()
    };
    let rows: Vec<_> =
        [HEADINGS.map(str::to_owned).to_vec()].into_iter().chain(tables.iter().map(row)).collect();
    let widths: Vec<_> =
        (0..HEADINGS.len()).map(|at| rows.iter().map(|row| row[at].len()).max().unwrap_or(0)).collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<_> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn percent(table: &Json) -> String {
    format!("{}%", (table["progress"].as_f64().unwrap_or(0.0) * 100.0).floor())
}

fn text(value: &Json) -> String {
    match value {
        Json::Null => "-".to_owned(),
        Json::String(text) => shown(text),
        other => other.to_string(),
    }
}

/// An error may quote a record, which no terminal is to obey. The escapes are JSON's.
fn shown(text: &str) -> String {
    let is_obeyed = |letter: char| {
        letter.is_control() || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    text.chars()
        .map(|it| if is_obeyed(it) { format!("\\u{:04x}", u32::from(it)) } else { it.to_string() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(line: &str) -> String {
        run(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()).unwrap().unwrap_err()
    }

    #[test]
    fn wrong_words_are_refused_before_any_call() {
        assert_eq!(refusal("add"), "ottla lake add takes one topic: see --help");
        assert_eq!(refusal("add a --mode"), "--mode needs a value");
        assert_eq!(refusal("remove a --mode=raw"), "--mode=raw is no option of this command: see --help");
        assert_eq!(refusal("remove a?purge=true"), r#""a?purge=true" is not a name that a topic can have"#);
        assert_eq!(refusal("list --user kim"), "--user and --password go together");
    }

    #[test]
    fn the_list_is_aligned_and_shows_control_characters() {
        let table = json!({
            "topic": "a.b", "table": "kafka.a_b", "state": "catching_up", "progress": 0.999, "mode": "json",
            "rows": 120_000, "error_rows": 1, "files": 2, "lag": null, "last_error": {"message": "값\u{1b}[2J"},
        });
        let expected = "\
TOPIC  TABLE      STATE             MODE  ROWS    ERRORS  FILES  LAG  LAST ERROR
a.b    kafka.a_b  catching up, 99%  json  120000  1       2      -    값\\u001b[2J";
        assert_eq!(listing(&[table]), expected);
    }
}

//! `--output json`, which Kafka's own tools lack.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_protocol::Str;
use serde::Serialize;
use serde_json::{Value, json};

use crate::options::{OptionSpec, Options, value};

/// The `--output` option. It is matched after a tool's other options, so that it makes none of
/// their abbreviations ambiguous.
pub(crate) static OUTPUT: [OptionSpec; 1] = [value(
    "output",
    "format",
    "table, which is the default, or json.",
)];

/// Returns whether `--output json` was given.
pub(crate) fn is_wanted(options: &Options) -> bool {
    options.value("output") == Some("json")
}

/// Validates the `--output` option, which may be `json`, `table` or `text`. `json` is accepted only
/// if `applies`, meaning that the chosen action, such as `--list`, can print JSON.
pub(crate) fn check(options: &Options, applies: bool) -> Result<(), String> {
    match options.value("output") {
        Some("json") if !applies => Err("--output json goes only with --list.".into()),
        None | Some("json" | "table" | "text") => Ok(()),
        Some(other) => Err(format!("--output {other}: it is table or json.")),
    }
}

/// Converts bytes to a JSON string, or to `{"base64": …}` if they are not UTF-8.
pub(crate) fn bytes(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(
        |_| json!({"base64": BASE64_STANDARD.encode(bytes)}),
        Value::from,
    )
}

/// Formats a value as JSON on one line, followed by a line end.
pub(crate) fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default() + "\n"
}

/// Formats the items as a JSON array on one line, followed by a line end.
pub(crate) fn listing(items: impl Iterator<Item = impl Serialize>) -> String {
    line(&Vec::from_iter(items))
}

/// Converts a listed group's id, type, protocol and state to a JSON object.
pub(crate) fn group([group, kind, protocol, state]: &[Str; 4]) -> impl Serialize {
    #[derive(Serialize)]
    struct Group<'a> {
        group: &'a str,
        r#type: &'a str,
        protocol: &'a str,
        state: &'a str,
    }
    Group {
        group,
        r#type: kind,
        protocol,
        state,
    }
}

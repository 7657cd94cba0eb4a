//! `ottla config`: every configuration key, from the tables that the node and the parts read.

use std::process::ExitCode;

use ottla_node::config::{ConfigKey, Preset, Scope, Status, UpdateMode, keys};
use ottla_service::{Row, Support, Table, options};

use crate::output::{print_failure, print_success};
use crate::parts;

pub(crate) const HELP: &str = "\
ottla config [--scope SCOPE] [--status STATUS] [--markdown] [TEXT]...
    Lists the configuration keys whose names contain each TEXT: what they take, their defaults, who may change them while
    the server runs, and what Ottla does with them.

  --scope SCOPE    broker, topic, group, client-metrics, user or ip; or a service: registry, connect, mirror-maker, sql,
                   lake, console or lag
  --status STATUS  honoured, ignored (accepted without effect; the reason is given) or not-built (any other value than
                   the default refuses the start)
  --markdown       as tables, as in docs/configuration.md
";

const SCOPES: [(&str, Scope); 6] = [
    ("broker", Scope::Broker),
    ("topic", Scope::Topic),
    ("group", Scope::Group),
    ("client-metrics", Scope::ClientMetrics),
    ("user", Scope::ClientQuota),
    ("ip", Scope::IpQuota),
];
const STATUSES: [&str; 3] = ["honoured", "ignored", "not-built"];

#[derive(clap::Parser)]
struct Options {
    #[arg(long, value_parser = clap::builder::PossibleValuesParser::new(scopes()))]
    scope: Option<String>,
    #[arg(long, value_parser = STATUSES)]
    status: Option<String>,
    #[arg(long)]
    markdown: bool,
    #[arg(value_name = "TEXT")]
    texts: Vec<String>,
}

/// The description of one configuration key of a node or a service, as `ottla config` prints it.
struct Entry {
    scope: &'static str,
    /// It ends in `.*` for all keys with that prefix.
    name: String,
    status: &'static str,
    meaning: String,
    limit: Option<String>,
    takes: String,
    default: String,
    changes: &'static str,
}

/// Runs `ottla config`, which lists and describes the configuration keys that match the arguments.
pub fn run(arguments: &[String]) -> ExitCode {
    if arguments
        .iter()
        .any(|argument| argument == "--help" || argument == "-h")
    {
        return print_success(HELP);
    }

    let Options {
        scope,
        status,
        markdown,
        texts,
    } = match options::parse("config", arguments) {
        Ok(options) => options,
        Err(sentence) => return print_failure(&sentence),
    };
    let find = |matches: fn(&str, &str) -> bool| {
        Vec::from_iter(entries().filter(|entry| {
            scope.as_ref().is_none_or(|scope| scope == entry.scope)
                && status.as_ref().is_none_or(|status| status == entry.status)
                && texts.iter().all(|text| matches(&entry.name, text))
        }))
    };

    let mut found = find(|name, text| name.contains(text));
    if found.is_empty() {
        found = find(|name, text| {
            name.strip_suffix('*')
                .is_some_and(|prefix| text.starts_with(prefix))
        });
    }

    let text: String = if markdown {
        let (ignored, others): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|entry| entry.status == "ignored");
        let scopes = others.chunk_by(|one, next| one.scope == next.scope);
        scopes.map(table).collect::<String>() + &list_without_effect(&ignored)
    } else {
        found.iter().map(describe).collect()
    };
    if text.is_empty() {
        return print_failure("no key is like that: ottla config lists all");
    }
    print_success(&text)
}

/// Returns the names that `--scope` accepts: the node's scopes of configuration keys, and the
/// services built into this binary.
fn scopes() -> Vec<&'static str> {
    SCOPES
        .iter()
        .map(|(name, _)| *name)
        .chain(parts::tables().map(|table| table.name))
        .collect()
}

/// Lists the configuration keys of the node, apart from internal ones, and those of the services.
fn entries() -> impl Iterator<Item = Entry> {
    let of_node = SCOPES.into_iter().flat_map(|(name, scope)| {
        keys(scope)
            .filter(|key| !key.internal)
            .map(move |key| Entry::from_node_key(name, key))
    });
    of_node.chain(parts::tables().flat_map(|table| {
        table
            .rows()
            .map(move |row| Entry::from_part_key(table, row))
    }))
}

impl Entry {
    /// Builds the help entry for a Kafka configuration key, with its meaning, allowed values and
    /// default.
    fn from_node_key(scope: &'static str, key: &ConfigKey) -> Self {
        Self {
            scope,
            name: key.name.to_owned(),
            status: status_of(key.status),
            meaning: key.documentation.trim().to_owned(),
            limit: restriction_of(key),
            takes: key.allowed(),
            default: default_of(key).to_owned(),
            changes: update_mode(key),
        }
    }

    /// Builds the reference entry for one configuration key of a service, such as the schema
    /// registry. `table` is that service's list of keys.
    fn from_part_key(
        table: &Table,
        Row {
            name,
            support,
            meaning,
            takes,
            default,
            ..
        }: Row,
    ) -> Self {
        let name = if name.ends_with('.') {
            format!("{name}*")
        } else {
            name.to_owned()
        };
        let (status, changes) = match support {
            Support::Honoured => ("honoured", "at a start only"),
            Support::Ignored => ("ignored", ""),
            _ => ("not-built", ""),
        };
        Self {
            scope: table.name,
            name,
            status,
            meaning,
            limit: None,
            takes,
            default,
            changes,
        }
    }
}

/// Formats a configuration key for `ottla config`, with its meaning, accepted values, default and
/// restrictions.
fn describe(
    Entry {
        scope,
        name,
        meaning,
        limit,
        takes,
        default,
        changes,
        ..
    }: &Entry,
) -> String {
    let values =
        (!takes.is_empty()).then(|| format!("takes {takes}; default {default}; changes {changes}"));
    let lines = [meaning]
        .into_iter()
        .chain(&values)
        .chain(limit)
        .map(|line| format!("    {line}\n"));
    format!("{name} ({scope})\n{}\n", lines.collect::<String>())
}

/// Renders the documentation of the configuration keys in `entries` as a Markdown table, under a
/// heading that names their scope.
fn table(entries: &[Entry]) -> String {
    let cell = |text: &String| text.trim().replace('|', "\\|").replace('<', "&lt;");
    let row = |entry: &Entry| {
        let limit = entry
            .limit
            .as_ref()
            .map(|limit| format!(" **{}.**", cell(limit)))
            .unwrap_or_default();
        let [meaning, takes, default] = [&entry.meaning, &entry.takes, &entry.default].map(cell);
        format!(
            "| `{}` | {meaning}{limit} | {takes} | {default} | {} |\n",
            entry.name, entry.changes
        )
    };

    let scope = entries.first().map_or("", |entry| entry.scope);
    let rows: String = entries.iter().map(row).collect();
    format!(
        "\n## {scope}\n\n| key | meaning | takes | default | changes |\n|---|---|---|---|---|\n{rows}"
    )
}

/// Renders the keys that have no effect as one Markdown table, in which the keys of a scope that
/// have the same reason share a row.
fn list_without_effect(entries: &[Entry]) -> String {
    if entries.is_empty() {
        return String::new();
    }

    let mut rows: Vec<((&str, &str), Vec<String>)> = Vec::new();
    for entry in entries {
        // A node's key has its reason in the limit, and a service's key in the meaning.
        let sentence = entry.limit.as_ref().unwrap_or(&entry.meaning);
        let reason = sentence.split_once(": ").map_or("", |(_, reason)| reason);
        let group = (entry.scope, reason.trim_end_matches('.'));
        let name = format!("`{}`", entry.name);
        match rows.iter_mut().find(|(known, _)| *known == group) {
            Some((_, names)) => names.push(name),
            None => rows.push((group, vec![name])),
        }
    }

    let mut text =
        "\n## Keys without effect\n\n| scope | keys | reason |\n|---|---|---|\n".to_owned();
    for ((scope, reason), names) in rows {
        text += &format!("| {scope} | {} | {reason} |\n", names.join(", "));
    }
    text
}

/// Returns a configuration key's default as display text, such as "none" for a null.
fn default_of(key: &ConfigKey) -> &'static str {
    match key.preset {
        // DescribeConfigs reports Kafka's default, which the listeners do not use.
        _ if ["socket.receive.buffer.bytes", "socket.send.buffer.bytes"].contains(&key.name) => {
            "1048576"
        }
        Preset::Required => "none: it has to be set",
        Preset::Null => "none",
        Preset::Is("") => "empty",
        Preset::Is(text) => text,
    }
}

/// Describes when, and for which brokers, a key can be changed.
fn update_mode(key: &ConfigKey) -> &'static str {
    match key.update_mode {
        // Kafka's protocol accepts these at run time, and for one broker, so the node only warns.
        _ if key.name == "config.providers" => "at a start only",
        _ if [
            "confluent.balancer.enable",
            "confluent.balancer.heal.broker.failure.threshold.ms",
        ]
        .contains(&key.name) =>
        {
            "while it runs, for all brokers"
        }
        UpdateMode::ReadOnly => "at a start only",
        UpdateMode::PerBroker => "while it runs, for one broker",
        UpdateMode::ClusterWide => "while it runs, for one broker or all",
        UpdateMode::Entity => "at any time",
    }
}

/// Explains why a broker setting has no effect or accepts only its default. Returns `None` if the
/// setting is fully supported.
fn restriction_of(key: &ConfigKey) -> Option<String> {
    match key.status {
        Status::Honoured => None,
        Status::Ignored(reason) => Some(format!("without effect: {reason}")),
        Status::NotBuilt => Some("not built yet: only the default is accepted".to_owned()),
    }
}

/// Returns the label that says how far Ottla supports a configuration key: `honoured`, `ignored` or
/// `not-built`.
fn status_of(status: Status) -> &'static str {
    match status {
        Status::Honoured => "honoured",
        Status::Ignored(_) => "ignored",
        Status::NotBuilt => "not-built",
    }
}

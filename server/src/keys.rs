//! `ottla config`: every configuration key, from the table that the server itself reads.

use std::process::ExitCode;

use ottla_node::config::{ConfigKey, Preset, Scope, Status, UpdateMode, keys};

use crate::output::{refuse, say};

const HELP: &str = "\
ottla config [--scope SCOPE] [--status STATUS] [--markdown] [TEXT]...
    Lists the configuration keys whose names contain each TEXT: what they take, their defaults, who may change them while
    the server runs, and what Ottla does with them.

  --scope SCOPE    broker, topic, group, client-metrics, user or ip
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

/// Runs it.
pub fn run(arguments: &[String]) -> ExitCode {
    let mut texts = Vec::new();
    let (mut scope, mut status, mut is_markdown) = (None, None, false);
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let place = match argument.as_str() {
            "--help" | "-h" => return say(HELP),
            "--scope" => &mut scope,
            "--status" => &mut status,
            "--markdown" => {
                is_markdown = true;
                continue;
            }
            option if option.starts_with('-') => {
                return refuse(&format!("{option} is no option of ottla config: see ottla config --help"));
            }
            text => {
                texts.push(text);
                continue;
            }
        };
        *place = match rest.next() {
            Some(value) => Some(value.as_str()),
            None => return refuse(&format!("{argument} needs a value: see ottla config --help")),
        };
    }
    if let Some(unknown) = scope.filter(|name| SCOPES.iter().all(|(known, _)| known != name)) {
        let known = SCOPES.map(|(known, _)| known).join(", ");
        return refuse(&format!("--scope {unknown}: it is none of {known}"));
    }
    if let Some(unknown) = status.filter(|name| !STATUSES.contains(name)) {
        return refuse(&format!("--status {unknown}: it is none of {}", STATUSES.join(", ")));
    }
    let scopes = SCOPES.iter().filter(|(name, _)| scope.is_none_or(|scope| scope == *name));
    let found =
        scopes.flat_map(|(name, scope)| keys(*scope).map(move |key| (*name, key))).filter(|(_, key)| {
            let is_wanted = status.is_none_or(|name| status_of(key.status) == name);
            !key.internal && is_wanted && texts.iter().all(|text| key.name.contains(text))
        });
    let text: String = match is_markdown {
        true => found.collect::<Vec<_>>().chunk_by(|one, next| one.0 == next.0).map(table).collect(),
        false => found.map(|(scope, key)| describe(scope, key)).collect(),
    };
    if text.is_empty() {
        return refuse("no key is like that: ottla config lists all");
    }
    say(&text)
}

fn describe(scope: &str, key: &ConfigKey) -> String {
    let limit = limit_of(key).map(|limit| format!("    {limit}\n")).unwrap_or_default();
    format!(
        "{} ({scope})\n    {}\n    takes {}; default {}; changes {}\n{limit}\n",
        key.name,
        key.documentation.trim(),
        key.allowed(),
        default_of(key),
        change_of(key),
    )
}

/// The keys of one scope.
fn table(keys: &[(&str, &ConfigKey)]) -> String {
    let cell = |text: &str| text.trim().replace('|', "\\|").replace('<', "&lt;");
    let row = |(_, key): &(&str, &ConfigKey)| {
        let limit = limit_of(key).map(|limit| format!(" **{}.**", cell(&limit))).unwrap_or_default();
        let [meaning, allowed, default] = [key.documentation, &key.allowed(), default_of(key)].map(cell);
        format!("| `{}` | {meaning}{limit} | {allowed} | {default} | {} |\n", key.name, change_of(key))
    };
    let scope = keys.first().map_or("", |(scope, _)| scope);
    let rows: String = keys.iter().map(row).collect();
    format!("\n## {scope}\n\n| key | meaning | takes | default | changes |\n|---|---|---|---|---|\n{rows}")
}

fn default_of(key: &ConfigKey) -> &'static str {
    match key.preset {
        Preset::Required => "none: it has to be set",
        Preset::Null => "none",
        Preset::Is("") => "empty",
        Preset::Is(text) => text,
    }
}

fn change_of(key: &ConfigKey) -> &'static str {
    match key.update_mode {
        UpdateMode::ReadOnly => "at a start only",
        UpdateMode::PerBroker => "while it runs, for one broker",
        UpdateMode::ClusterWide => "while it runs, for one broker or all",
        UpdateMode::Entity => "at any time",
    }
}

fn limit_of(key: &ConfigKey) -> Option<String> {
    match key.status {
        Status::Honoured => None,
        Status::Ignored(reason) => Some(format!("without effect: {reason}")),
        Status::NotBuilt => Some("not built yet: another value than the default is refused".to_owned()),
    }
}

fn status_of(status: Status) -> &'static str {
    match status {
        Status::Honoured => "honoured",
        Status::Ignored(_) => "ignored",
        Status::NotBuilt => "not-built",
    }
}

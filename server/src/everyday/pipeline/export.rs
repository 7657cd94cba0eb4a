//! `ottla export`

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::Parser;
use ottla_service::command::Command;
use ottla_service::terminal::pluralize;

use super::folder::{Folder, Texts};
use super::services::{Api, Connection, ConnectionOptions};
use super::{acls, connectors, lake, quotas, schemas, sql, topics};
use crate::everyday::{Confirmation, Result, say};

pub(crate) const EXPORT: Command = Command {
    name: "export",
    help: "\
Usage: ottla export DIR [--yes] [OPTION]...

Writes the cluster's topics, ACLs, quotas, schemas, connectors, streams, views
and lake tables as files, for Git and for `ottla apply`. It leaves out what
those create by themselves, and writes a variable for each secret.

  -y, --yes               Overwrites changed files without asking on a terminal.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS, a login and the URLs.
  --registry-url URL, --connect-url URL, --sql-url URL, --lake-url URL
                          The default is OTTLA_CONFIG's, or localhost's.",
    run: |arguments| crate::everyday::run(&EXPORT, arguments, run),
};

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(value_name = "DIR")]
    folder: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn run(
    Options {
        connection,
        folder,
        confirmation,
    }: Options,
) -> Result<()> {
    let connection = connection.open()?;
    let mut notes = Vec::new();
    let texts = with_distinct_cases(collect(&connection, &mut notes)?);

    let path_of = |name: &String| Path::new(&folder).join(name);
    let differs = |(name, text): &(&String, &String)| {
        ottla_process::text::read(path_of(name))
            .is_ok_and(|old| old.replace("\r\n", "\n") != **text)
    };
    let changed = texts.iter().filter(differs).count();
    if changed > 0 {
        confirmation.ask(&format!(
            "the present text of {} in {folder}",
            pluralize(changed, "file")
        ))?;
    }

    let failed = |path: &Path, error| format!("{}: cannot be written: {error}", path.display());
    std::fs::create_dir_all(&folder).map_err(|error| failed(folder.as_ref(), error))?;
    for (name, text) in &texts {
        let path = path_of(name);
        let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        made.and_then(|()| std::fs::write(&path, text))
            .map_err(|error| failed(&path, error))?;
    }

    say(&format!(
        "Wrote {} to {folder}.",
        pluralize(texts.len(), "file")
    ));
    let written = BTreeSet::from_iter(texts.keys().map(|name| path_of(name).display().to_string()));
    let mut others = Folder::read(&folder)
        .map(|folder| folder.paths())
        .unwrap_or_default();
    others.retain(|path| !written.contains(path));
    if !others.is_empty() {
        notes.push(format!(
            "These files are not from this export, and stay: {}",
            others.join(", ")
        ));
    }
    notes.iter().for_each(|note| say(note));
    Ok(())
}

/// Fetches the texts of all files, and adds to `notes` what their user has to know.
fn collect(connection: &Connection, notes: &mut Vec<String>) -> Result<Texts> {
    let mut texts = Texts::new();
    acls::export(connection, &mut texts)?;
    quotas::export(connection, &mut texts)?;

    let all = [Api::Registry, Api::Connect, Api::Sql, Api::Lake];
    let (present, absent): (Vec<_>, Vec<_>) = all.into_iter().partition(|api| connection.has(*api));
    if !absent.is_empty() {
        let names = Vec::from_iter(absent.into_iter().map(Api::name)).join(", ");
        notes.push(format!(
            "These services were not found, and are left out: {names}."
        ));
    }

    let mut connectors = connectors::Exported::default();
    if present.contains(&Api::Connect) {
        connectors = connectors::export(connection, &mut texts)?;
    }
    if !connectors.variables.is_empty() {
        let names = Vec::from_iter(connectors.variables.iter().cloned()).join(", ");
        notes.push(format!(
            "`ottla apply` needs the secrets as these environment variables: {names}"
        ));
    }

    let (topics, names) = topics::fetch(connection)?;
    let mut sql = sql::Exported::default();
    if present.contains(&Api::Sql) {
        sql = sql::export(&topics, connection, &mut texts)?;
    }
    if present.contains(&Api::Lake) {
        lake::export(connection, &mut texts)?;
    }
    if present.contains(&Api::Registry) {
        let is_made = |topic: &str| {
            sql.outputs.contains(topic)
                || connectors.registers_schemas(topic)
                || names.is_internal(topic)
        };
        schemas::export(is_made, connection, &mut texts)?;
    }

    let is_made = |name: &str, topic: &_, defaults: &_| {
        sql.made.contains(name) || connectors.makes_topic(name, topic, defaults)
    };
    topics::export(&topics, is_made, &sql.retained, connection, &mut texts)?;
    Ok(texts)
}

/// Percent-encodes the capitals of a name that differs from another only in its case, since macOS
/// and Windows would keep one file of the two.
fn with_distinct_cases(texts: Texts) -> Texts {
    let mut counts = BTreeMap::<_, usize>::new();
    for path in texts.keys() {
        *counts.entry(path.to_lowercase()).or_default() += 1;
    }
    let distinct = |path: String| {
        if counts[&path.to_lowercase()] == 1 {
            return path;
        }
        let encode = |(index, letter): (usize, char)| {
            let is_escape = path[..index]
                .chars()
                .rev()
                .take(2)
                .any(|before| before == '%');
            if letter.is_ascii_uppercase() && !is_escape {
                format!("%{:02X}", letter as u8)
            } else {
                letter.to_string()
            }
        };
        path.char_indices().map(encode).collect()
    };
    texts
        .into_iter()
        .map(|(path, text)| (distinct(path), text))
        .collect()
}

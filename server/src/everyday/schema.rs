//! `ottla schema`

use std::path::Path;
use std::time::Duration;

use clap::{Parser, Subcommand, value_parser};
use ottla_formats::registry::{Definition, Error, ErrorKind, HttpRegistry, Registered, Registry};
use ottla_formats::{Format, Reference};
use ottla_service::command::Command;
use ottla_service::terminal::table;
use serde_json::{Value, json};

use super::cluster::{ClusterOptions, Endpoint};
use super::schemas::{REGISTRY, client};
use super::{Output, Result, missing, read_file, say};
use crate::outages::PATIENCE;

/// A registry that has responded may take this long to store a schema.
pub(super) const WRITE_PATIENCE: Duration = Duration::from_secs(60);

pub(crate) const SCHEMA: Command = Command {
    name: "schema",
    help: "\
Usage: ottla schema list [--output json]
       ottla schema get SUBJECT [--version N] [--output json]
       ottla schema add SUBJECT FILE [--type avro|protobuf|json]

The values of a topic have the subject TOPIC-value, and its keys TOPIC-key.
`add` registers FILE as the subject's next version, if it is compatible.

  ottla schema add orders-value order.avsc

  --version N             The default is the latest.
  --type TYPE             By default the file's name and text decide.
  --reference NAME=SUBJECT:VERSION
                          A registered schema that FILE imports as NAME.
  --url URL               The registry. The default is schema.registry.url of
                          OTTLA_CONFIG, or http://localhost:8081.
  --command-config FILE   Client properties, for TLS and a login.",
    run: |arguments| super::run(&SCHEMA, arguments, run),
};

#[derive(Parser)]
#[command(arg_required_else_help = false, disable_help_subcommand = true)]
struct Options {
    #[command(flatten)]
    cluster: ClusterOptions,
    #[arg(long, alias = "schema-registry", global = true)]
    url: Option<String>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    List(Output),
    Get {
        subject: String,
        #[arg(long, value_name = "N", value_parser = value_parser!(i32).range(1..))]
        version: Option<i32>,
        #[command(flatten)]
        output: Output,
    },
    Add {
        subject: String,
        file: String,
        #[arg(long = "type", value_name = "TYPE", value_parser = ["avro", "protobuf", "json"], ignore_case = true)]
        format: Option<String>,
        #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
        references: Vec<Reference>,
    },
}

fn run(
    Options {
        cluster,
        url,
        action,
    }: Options,
) -> Result<()> {
    let endpoint = cluster
        .read()?
        .required_endpoint(&REGISTRY, url.as_deref())?;
    let registry = client(&endpoint, PATIENCE)?;
    match action {
        Action::List(output) => list(&registry, &output),
        Action::Get {
            subject,
            version,
            output,
        } => {
            let found = match registry.version(&subject, version) {
                Err(Error {
                    code: Some(40401), ..
                }) => {
                    return Err(missing_subject(
                        &subject,
                        &registry.subjects().map_err(explain)?,
                    ));
                }
                found => found.map_err(explain)?,
            };
            let mut json = summary(&subject, &found);
            json["schema"] = found.definition.text.as_str().into();
            json["references"] = json!(found.definition.references);
            output.print(&json, || found.definition.text.clone());
            Ok(())
        }
        Action::Add {
            subject,
            file,
            format,
            references,
        } => {
            let text = read_file(&file)?;
            let definition = Definition::new(format_of(format.as_deref(), &file, &text), text);
            add(
                &endpoint,
                &registry,
                &subject,
                &definition.with_references(references),
            )
            .map_err(|error| format!("{file}: {error}"))
        }
    }
}

fn list(registry: &HttpRegistry, output: &Output) -> Result<()> {
    let mut subjects = registry.subjects().map_err(explain)?;
    subjects.sort_unstable();
    let mut objects = Vec::new();
    let mut rows = Vec::new();
    for subject in subjects {
        let latest = match registry.version(&subject, None) {
            // The subject has been deleted since the list.
            Err(error) if error.kind == ErrorKind::NotFound => continue,
            latest => latest.map_err(explain)?,
        };
        objects.push(summary(&subject, &latest));
        rows.push([
            subject,
            latest.version.to_string(),
            latest.id.to_string(),
            latest.definition.format.to_string(),
        ]);
    }

    output.print(&objects.into(), || {
        if rows.is_empty() {
            "There are no schemas: `ottla schema add SUBJECT FILE` registers one.".to_owned()
        } else {
            table(["SUBJECT", ">VERSION", ">ID", "TYPE"], rows)
        }
    });
    Ok(())
}

fn add(
    endpoint: &Endpoint,
    registry: &HttpRegistry,
    subject: &str,
    definition: &Definition,
) -> Result<()> {
    // The registry keeps no comments, so those may be in any encoding.
    if super::check_decoded(&definition.text).is_err() {
        super::check_decoded(registry.parse(definition).map_err(explain)?.canonical())?;
    }

    let (found, is_new) = match registry.lookup(subject, definition, false) {
        Ok(found) => (found, false),
        Err(error) if error.kind == ErrorKind::Unreachable => return Err(explain(error)),
        Err(_) => (
            client(endpoint, WRITE_PATIENCE)?
                .register(subject, definition, false)
                .map_err(explain)?,
            true,
        ),
    };
    let Registered { id, version, .. } = found;
    let format = definition.format;
    say(&if is_new {
        format!(
            "Registered version {version} of {subject}, of the type {format} and with the id {id}."
        )
    } else {
        format!("{subject} has this schema already, as version {version} with the id {id}.")
    });
    Ok(())
}

fn summary(subject: &str, found: &Registered) -> Value {
    json!({"subject": subject, "version": found.version, "id": found.id, "type": found.definition.format})
}

/// Chooses a schema's language: that of `--type`, else that of the file's extension, else by the
/// text. Both Avro's schemas and JSON Schemas are saved as `.json`.
fn format_of(given: Option<&str>, file: &str, text: &str) -> Format {
    let extension = Path::new(file)
        .extension()
        .and_then(|extension| extension.to_str());
    match given.or(extension).map(str::to_ascii_lowercase).as_deref() {
        Some("avro" | "avsc") => return Format::Avro,
        Some("protobuf" | "proto") => return Format::Protobuf,
        _ if given.is_some() => return Format::Json,
        _ if !text.trim_start().starts_with(['{', '[', '"']) => return Format::Protobuf,
        _ => {}
    }

    let json: Value = serde_json::from_str(text).unwrap_or_default();
    let has_keyword = ["$schema", "$ref", "properties", "allOf", "anyOf", "oneOf"]
        .iter()
        .any(|key| json.get(key).is_some());
    let is_record = json["type"] == "record";
    if json["type"] == "object" || has_keyword && !is_record {
        Format::Json
    } else {
        Format::Avro
    }
}

/// Parses `NAME=SUBJECT:VERSION`.
fn reference(text: &str) -> Result<Reference> {
    let parsed = text.split_once('=').and_then(|(name, rest)| {
        let (subject, version) = rest.rsplit_once(':')?;
        serde_json::from_value(
            json!({"name": name, "subject": subject, "version": version.parse::<i32>().ok()?}),
        )
        .ok()
    });
    parsed.ok_or_else(|| "it is not NAME=SUBJECT:VERSION".to_owned())
}

/// Returns the error message for a subject that does not exist. Users often give the topic's name.
fn missing_subject(subject: &str, known: &[String]) -> String {
    let of_values = format!("{subject}-value");
    if known.contains(&of_values) {
        format!("there is no subject {subject}: is {of_values} meant?")
    } else {
        missing("subject", subject, known)
    }
}

fn explain(error: Error) -> String {
    match error.kind {
        ErrorKind::Unreachable => {
            format!("{error}. Start it with `ottla up`, or name another with --url.")
        }
        _ => error.message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_language_of_a_schema_is_found() {
        for (file, text, format) in [
            (
                "a.json",
                r#"{"type": "record", "name": "A", "fields": []}"#,
                Format::Avro,
            ),
            ("a.json", r#"{"type": "object"}"#, Format::Json),
            (
                "-",
                r#"{"$schema": "http://json-schema.org/draft-07/schema#", "type": "string"}"#,
                Format::Json,
            ),
            ("-", r#""string""#, Format::Avro),
            ("-", "// Orders\nmessage A {}", Format::Protobuf),
            ("A.AVSC", "// Orders\n{}", Format::Avro),
        ] {
            assert_eq!(format_of(None, file, text), format, "{text}");
        }

        assert_eq!(
            format_of(Some("JSON"), "a.avsc", r#"{"type": "string"}"#),
            Format::Json
        );
    }
}

//! `ottla import`: sends a file of CSV or JSON to a topic, as JSON records or in a schema.
//!
//! The file is read several times: for its encoding, for the types of its columns, to check each
//! record unless the types settle that, and to send them.
//! So every fault of the file is found before the first record leaves.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod avro;
mod columns;
mod document;
mod encoding;
pub mod fuzz;
mod input;
mod json;
mod json_array;
mod number;
mod options;
mod quotes;
pub mod schemas;
mod send;
mod summary;
mod table;
#[cfg(test)]
mod tests;
mod time;

use std::io::{self, Write as _};

use ottla_kafka::Config;
use ottla_service::process;
use ottla_service::terminal::pluralize;
use tokio::runtime::Builder;

use self::document::Document;
use self::encoding::Encoder;
use self::input::Input;
pub use self::options::HELP;
use self::options::Options;
use self::schemas::FindSchemas;

/// An error is a sentence for the user.
type Result<T> = std::result::Result<T, String>;

/// Runs `ottla import`, which checks the input and produces its records to a topic. In a dry run,
/// or without a topic, it prints them instead.
pub fn run(arguments: &[String], find_schemas: Option<FindSchemas>) -> Result<()> {
    let options: Options = ottla_service::options::parse("import", arguments)?;
    if options.raw && options.wants_avro() {
        return Err("--raw sends JSON, so it cannot be used with --format avro.".to_owned());
    }

    let keys = send::client_properties(&options)?;
    let mut document = Document::read(Input::open(&options)?, &options)?;
    let estimate = document.estimate().filter(send::fits_by_default);
    let mut contents = estimate.map_or_else(|| document.check(), Ok)?;
    let topic = match options.topic.as_deref() {
        Some(topic) if !options.dry_run => topic,
        _ => return preview(&document, &options),
    };

    let encoder = Encoder::find(&mut document, topic, &keys, &options, find_schemas)?;
    let schema = encoder
        .as_ref()
        .and_then(|encoder| encoder.new_schema.as_ref());
    // A closed pipe must not end the import halfway.
    _ = write!(io::stdout(), "{}", document.summary().with_schema(schema));
    if let Some(encoder) = &encoder {
        (contents.largest, contents.is_bound) = (encoder.check(&document)?, false);
    }

    let config = Config::from_keys(&keys);
    let sending = send::send(&document, &contents, topic, config, encoder);
    process::run(&mut Builder::new_current_thread(), sending)
}

/// Prints the summary and the records of `document` instead of sending them.
fn preview(document: &Document<'_>, options: &Options) -> Result<()> {
    let schema = if options.wants_avro() {
        Some(avro::Schema::infer(document, options)?)
    } else {
        None
    };
    eprint!("{}", document.summary().with_schema(schema.as_ref()));
    print(document)
}

/// Prints each record to standard output, with its key and a tab first if it has a key.
fn print(document: &Document<'_>) -> Result<()> {
    let mut output = io::BufWriter::new(io::stdout().lock());
    for record in document.records("Printing")? {
        let record = record?;
        let key = record.key.map(|key| key + "\t").unwrap_or_default();
        if writeln!(output, "{key}{}", record.value).is_err() {
            break;
        }
    }
    Ok(())
}

/// Quotes up to 40 characters of imported text for a message. Control characters are escaped, so
/// that they cannot affect the terminal.
fn quoted(text: &str) -> String {
    const LETTERS_MAX: usize = 40;
    match text.char_indices().nth(LETTERS_MAX) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

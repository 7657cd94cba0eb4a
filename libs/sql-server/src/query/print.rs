//! `PRINT`: the records of a topic in whatever format they seem to have, in ksqlDB's lines.

use std::sync::Arc;
use std::time::Duration;

use ottla_http::Operation;
use ottla_kafka::ConsumerRecord;
use ottla_schema::registry::{Deserializer, ErrorKind, Settings};
use ottla_sql::syntax::Name;
use ottla_sql::{Type, Value, values};
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::{new_id, sources, spawn_endless};
use crate::cli::printer::shown;
use crate::context::Context;
use crate::error::Result;
use crate::rows::{Item, Kind, Output, Rows};
use crate::scan::{self, Merge};

/// After so long without a first record, the statement says why.
const QUIET: Duration = Duration::from_millis(1_500);
const NO_DATA: &str = "unknown, no data so far";
/// The bounds of a window, as opposed to other bytes at the end of a key: 2001 to 2286.
const PLAUSIBLE_MS: std::ops::Range<i64> = 1_000_000_000_000..10_000_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    pub(super) from_beginning: bool,
    /// Only one in so many records is printed.
    pub(super) interval: Option<u64>,
    pub(super) limit: Option<u64>,
}

/// Turns records into lines, and names their formats whenever those change.
struct Guesser {
    /// `None` once the registry was found to be away.
    deserializer: Option<Deserializer>,
    formats: [Option<String>; 2],
}

pub(super) async fn start(context: &Context, name: &Name, options: Options, text: &str) -> Result<Rows> {
    let topic = sources::topic(context, name, "topic").await?;
    context.need_on_topic(Operation::Read, &topic).await?;
    let (mut spans, mut passed_over) = (scan::spans_of(&context.clients.admin()?, &topic).await?, 0);
    if !options.from_beginning {
        passed_over = scan::count(&spans);
        spans.values_mut().for_each(|span| span.start = span.end);
    }
    let merge = Merge::start(&context.clients.config, spans)?;
    let deserializer =
        context.registry.as_ref().map(|it| Deserializer::new(Arc::clone(it), Settings::default()));
    let guesser = Guesser { deserializer, formats: [None, None] };
    let work = move |output| run(merge, guesser, options, passed_over, output);
    spawn_endless(context, (new_id("print"), text), Kind::Print, Vec::new(), work)
}

async fn run(
    mut merge: Merge,
    mut guesser: Guesser,
    options: Options,
    mut passed_over: u64,
    output: Output,
) -> Result {
    let (mut seen, mut left) = (0_u64, options.limit.unwrap_or(u64::MAX));
    while left > 0 {
        let Ok(records) = timeout(QUIET, merge.next()).await else {
            if let count @ 1.. = std::mem::take(&mut passed_over) {
                let hint = format!(
                    "Waiting for new records. About {count} lie before: FROM BEGINNING prints them too."
                );
                output.send(Item::Notice(hint)).await?;
            }
            continue;
        };
        let mut lines = Vec::new();
        for record in records? {
            if left > 0 && seen.is_multiple_of(options.interval.unwrap_or(1).max(1)) {
                guesser.add(&record, &mut lines);
                left -= 1;
            }
            (seen, passed_over) = (seen + 1, 0);
        }
        output.send(Item::Lines(lines)).await?;
    }
    Ok(())
}

impl Guesser {
    fn add(&mut self, record: &ConsumerRecord, lines: &mut Vec<String>) {
        let mut texts = [String::from("<null>"), String::from("<null>")];
        for (index, (label, bytes)) in
            [("Key", &record.key), ("Value", &record.value)].into_iter().enumerate()
        {
            let mut format = self.formats[index].clone().unwrap_or_else(|| NO_DATA.into());
            if let Some(bytes) = bytes {
                (format, texts[index]) = self.guess(&record.topic, bytes, index == 0);
            }
            if self.formats[index].as_ref() != Some(&format) {
                lines.push(format!("{label} format: {format}"));
                self.formats[index] = Some(format);
            }
        }
        let time = values::text(&Value::Timestamp(record.timestamp), &Type::Timestamp)
            .replace('-', "/")
            .replace('T', " ");
        let [key, value] = texts.each_ref().map(|text| shown(text));
        lines.push(format!("rowtime: {time} Z, key: {key}, value: {value}, partition: {}", record.partition));
    }

    /// The name of a format, and the bytes as text.
    fn guess(&mut self, topic: &str, bytes: &[u8], is_key: bool) -> (String, String) {
        let unwindowed = if is_key { unwindowed(bytes) } else { None };
        let (bytes, window) =
            unwindowed.map_or((bytes, None), |(key, kind, bounds)| (key, Some((kind, bounds))));
        let (format, text) = self.registered(topic, bytes).unwrap_or_else(|| plain(bytes));
        match window {
            Some((kind, bounds)) => (format!("{kind}({format})"), format!("[{text}@{bounds}]")),
            None => (format.to_owned(), text),
        }
    }

    fn registered(&mut self, topic: &str, bytes: &[u8]) -> Option<(&'static str, String)> {
        ottla_schema::wire::split(bytes).ok()?;
        let deserializer = self.deserializer.as_ref()?;
        match block_in_place(|| deserializer.open(topic, bytes, None)) {
            Ok(opened) => {
                let format = match opened.codec.parsed().format() {
                    ottla_schema::Format::Avro => "AVRO",
                    ottla_schema::Format::Protobuf => "PROTOBUF",
                    _ => "JSON_SR",
                };
                Some((format, opened.codec.to_json(opened.payload).ok()?))
            }
            Err(error) => {
                self.deserializer.take_if(|_| error.kind == ErrorKind::Unreachable);
                None
            }
        }
    }
}

/// A key without its window, the window's kind, and its bounds.
fn unwindowed(key: &[u8]) -> Option<(&[u8], &'static str, String)> {
    fn time(key: &[u8]) -> Option<(&[u8], i64)> {
        let (rest, ms) = key.split_last_chunk()?;
        Some((rest, i64::from_be_bytes(*ms)))
            .filter(|(rest, ms)| !rest.is_empty() && PLAUSIBLE_MS.contains(ms))
    }
    let (rest, start) = time(key)?;
    Some(match time(rest) {
        Some((rest, end)) => (rest, "SESSION", format!("{start}/{end}")),
        None => (rest, "TUMBLING or HOPPING", format!("{start}/-")),
    })
}

fn plain(bytes: &[u8]) -> (&'static str, String) {
    let is_text = |text: &&str| !text.contains(|letter| matches!(letter, '\0'..='\u{8}'));
    match (str::from_utf8(bytes).ok().filter(is_text), bytes.try_into(), bytes.try_into()) {
        (Some(text), ..) if serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() => {
            ("JSON or KAFKA_STRING", text.to_owned())
        }
        (Some(text), ..) => ("KAFKA_STRING", text.to_owned()),
        (_, Ok(int), _) => ("KAFKA_INT", i32::from_be_bytes(int).to_string()),
        (_, _, Ok(long)) => ("KAFKA_BIGINT or KAFKA_DOUBLE", i64::from_be_bytes(long).to_string()),
        _ => ("bytes of no known format", bytes.escape_ascii().to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_guessed_from_the_bytes() {
        let guess = |bytes: &[u8]| {
            let (format, text) =
                Guesser { deserializer: None, formats: [None, None] }.guess("t", bytes, true);
            format!("{format}: {text}")
        };
        let ms = 1_700_000_000_000_i64.to_be_bytes();
        assert_eq!(guess(r#"{"a":"김"}"#.as_bytes()), r#"JSON or KAFKA_STRING: {"a":"김"}"#);
        assert_eq!(guess(&7_i32.to_be_bytes()), "KAFKA_INT: 7");
        assert_eq!(guess(&ms), "KAFKA_BIGINT or KAFKA_DOUBLE: 1700000000000");
        assert_eq!(
            guess(&[b"kim", &ms[..]].concat()),
            "TUMBLING or HOPPING(KAFKA_STRING): [kim@1700000000000/-]"
        );
        assert_eq!(guess(b"\xff\x00a"), r"bytes of no known format: \xff\x00a");
    }
}

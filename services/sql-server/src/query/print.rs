//! `PRINT`: the records of a topic in whatever format they seem to have, in ksqlDB's lines.

use std::time::Duration;

use ottla_formats::registry::Settings;
use ottla_formats::topic::{self, Headers, Origin, Reader};
use ottla_http::Operation;
use ottla_sql::format::Format;
use ottla_sql::guess::Guesser;

use tokio::task::block_in_place;
use tokio::time::timeout;

use super::{new_id, spawn_unbounded};
use crate::context::Context;
use crate::error::Result;
use crate::rows::{ITEM_BYTES, Item, Output, QueryKind, Rows};
use crate::scan::{self, Merge, TimedRecord};

/// The time without a first record after which the statement prints a hint.
const QUIET: Duration = Duration::from_millis(1_500);

/// The options of a `PRINT` statement: `FROM BEGINNING`, `INTERVAL` and `LIMIT`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    pub(super) from_beginning: bool,
    /// Only one in so many records is printed.
    pub(super) interval: Option<u64>,
    pub(super) limit: Option<u64>,
}

/// Starts a `PRINT` statement, which streams a topic's records from its end or, if asked, from its
/// beginning.
pub(super) async fn start(
    context: &Context,
    topic: String,
    options: Options,
    text: &str,
) -> Result<Rows> {
    context.need_on_topic(Operation::Read, &topic).await?;
    let mut spans = scan::spans_of(&context.clients.admin()?, &topic).await?;
    let mut passed_over = 0;
    if !options.from_beginning {
        passed_over = scan::offset_count(&spans);
        spans.values_mut().for_each(|span| span.start = span.end);
    }

    let merge = Merge::start(&context.clients.config, spans)?;
    let readers = [false, true].map(|is_key| {
        let mut settings = Settings::default();
        settings.is_key = is_key;
        Reader::new(&topic, context.registry.clone(), settings, false)
    });
    let work = move |output| run(merge, readers, options, passed_over, output);
    spawn_unbounded(
        context,
        new_id("print"),
        text,
        vec![topic],
        QueryKind::Print,
        Vec::new(),
        work,
    )
}

/// Runs `PRINT`, sending a topic's decoded records to `output` as lines, up to the limit.
/// `passed_over` estimates how many older records were skipped by starting at the topic's end. If
/// nothing arrives for a while, a notice gives that number and suggests `FROM BEGINNING`.
async fn run(
    mut merge: Merge,
    mut readers: [Reader; 2],
    options: Options,
    mut passed_over: u64,
    output: Output,
) -> Result {
    let mut seen = 0_u64;
    let mut left = options.limit.unwrap_or(u64::MAX);
    let mut guesser = Guesser::default();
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
        let mut bytes = 0;
        for TimedRecord { record, .. } in records? {
            if left > 0 && seen.is_multiple_of(options.interval.unwrap_or(1).max(1)) {
                guesser.add_by_part(&record, &mut lines, |bytes, is_key| {
                    decode_with_schema(&mut readers[usize::from(is_key)], bytes, &record.headers)
                });
                left -= 1;
                bytes += lines.last().map_or(0, String::len);
            }

            if bytes >= ITEM_BYTES {
                output.send(Item::Lines(std::mem::take(&mut lines))).await?;
                bytes = 0;
            }
            seen += 1;
            passed_over = 0;
        }
        output.send(Item::Lines(lines)).await?;
    }
    Ok(())
}

/// Decodes a key or value for SQL's `PRINT`, using its registry schema id or embedded Connect
/// schema. Returns the format's name and the data as JSON, or `None` if it cannot be decoded. After
/// a registry failure, `reader` stops using the registry.
fn decode_with_schema(
    reader: &mut Reader,
    bytes: &[u8],
    headers: &Headers,
) -> Option<(&'static str, String)> {
    match block_in_place(|| reader.read(bytes, headers))? {
        Ok(decoded) if matches!(decoded.origin, Origin::Envelope(_)) => {
            Some(("JSON with Connect's schema", decoded.to_json()))
        }
        Ok(decoded) => Some((Format::of(decoded.origin).name(), decoded.to_json())),
        Err(topic::Error::Record(_)) => None,
        Err(topic::Error::Registry(_)) => {
            *reader = Reader::default();
            None
        }
    }
}

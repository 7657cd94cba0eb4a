//! The errors with single records: counted, and written to a topic in the shape of ksqlDB's.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_auth::secrets::HIDDEN;
use ottla_kafka::ProducerRecord;
use ottla_kafka::admin::NewTopic;
use ottla_process::tasks::spawn;
use ottla_process::{now_ms, warn_once};
use ottla_sql::bounded::Report;
use ottla_sql::executor::Session;
use ottla_sql::run::Incident;
use ottla_sql::syntax::quoted_text;
use serde_json::{Value as Json, json};
use tokio::sync::mpsc;

use super::Server;
use super::config::LogConfig;
use crate::error::Result;
use crate::lock;
use crate::statement::{self, changes};

/// Entries that wait for the producer; further ones are only counted.
const WAITING_MAX: usize = 10_000;
/// The most bytes of a record or a message that an entry quotes.
const QUOTED_BYTES_MAX: usize = 4 << 10;
const COLUMNS: &str = "LOGGER STRING, LEVEL STRING, `TIME` BIGINT, MESSAGE STRUCT<`TYPE` INTEGER, \
    deserializationError STRUCT<target STRING, errorMessage STRING, recordB64 STRING, cause ARRAY<STRING>, \
    `topic` STRING>, recordProcessingError STRUCT<errorMessage STRING, record STRING, cause ARRAY<STRING>>, \
    productionError STRUCT<errorMessage STRING>>";

/// The log of errors that queries meet while processing records, with an error count for each
/// persistent query.
pub(crate) struct ProcessingLog {
    entries: mpsc::Sender<String>,
    includes_rows: bool,
    /// The error count of each persistent query on this server.
    by_query: Mutex<BTreeMap<String, u64>>,
    count: AtomicU64,
    dropped: AtomicU64,
}

impl ProcessingLog {
    /// Creates the processing log, and the channel from which its entries are to be read. The
    /// channel holds up to `WAITING_MAX` entries.
    pub(super) fn new(config: &LogConfig) -> (Arc<Self>, mpsc::Receiver<String>) {
        let (entries, receiver) = mpsc::channel(WAITING_MAX);
        let (by_query, count, dropped) = Default::default();
        (
            Arc::new(Self {
                entries,
                includes_rows: config.includes_rows,
                by_query,
                count,
                dropped,
            }),
            receiver,
        )
    }

    /// Logs a query's deserialisation or processing error.
    pub(crate) fn log_record_error(&self, query: &str, incident: &Incident) {
        let sentence = self.sanitize_message(&incident.to_string());
        let message = match incident {
            Incident::Unreadable {
                topic,
                is_key,
                bytes,
                ..
            } => {
                let bytes = bytes
                    .as_ref()
                    .filter(|bytes| self.includes_rows && bytes.len() <= QUOTED_BYTES_MAX);
                json!({"type": 0, "deserializationError": {
                    "target": if *is_key { "key" } else { "value" }, "errorMessage": sentence,
                    "recordB64": bytes.map(|bytes| BASE64_STANDARD.encode(bytes)), "cause": [], "topic": topic,
                }})
            }
            Incident::Failed { .. } | Incident::TooNarrow(_) => {
                let error = json!({"errorMessage": sentence, "record": null, "cause": []});
                json!({"type": 1, "recordProcessingError": error})
            }
        };
        self.write(query, &message);
    }

    /// Logs the record errors of a bounded query, which is one that ends. Writes one entry for each
    /// kind of error, but adds every error to the error count.
    pub(crate) fn report(&self, query: &str, report: &Report) {
        let faults = report.unreadable + report.unfit + report.errors;
        let warnings = report.warnings();
        self.count.fetch_add(
            faults.saturating_sub(warnings.len() as u64),
            Ordering::Relaxed,
        );
        warnings
            .into_iter()
            .for_each(|message| self.log_record_error(query, &Incident::Failed { message }));
    }

    /// Logs a row that could not be written to its sink.
    pub(super) fn log_production_error(&self, query: &str, sentence: &str) {
        self.write(
            query,
            &json!({"type": 2, "productionError": {"errorMessage": self.sanitize_message(sentence)}}),
        );
    }

    /// Truncates an error message for the processing log, and redacts its values unless the log is
    /// set to include rows. The log's readers may lack Read permission on the record's topic.
    fn sanitize_message(&self, sentence: &str) -> String {
        format!(
            "{:.QUOTED_BYTES_MAX$}",
            if self.includes_rows {
                sentence.to_owned()
            } else {
                redact_values(sentence)
            }
        )
    }

    /// Logs a query's error by counting it and queueing `message` for the processing log topic. The
    /// message is dropped if the queue is full.
    fn write(&self, query: &str, message: &Json) {
        self.count.fetch_add(1, Ordering::Relaxed);
        if let Some(count) = lock(&self.by_query).get_mut(query) {
            *count += 1;
            if *count == 1 {
                tracing::warn!(
                    "{query} goes on after an error with a record; the processing log has each one"
                );
            }
        }

        let logger = format!("processing.{query}");
        let entry =
            json!({"level": "ERROR", "logger": logger, "time": now_ms(), "message": message});
        if self.entries.try_send(entry.to_string()).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Starts counting the errors of a persistent query.
    pub(super) fn track(&self, query: &str) {
        lock(&self.by_query).entry(query.to_owned()).or_default();
    }

    /// Discards the error count of a persistent query.
    pub(super) fn untrack(&self, query: &str) {
        lock(&self.by_query).remove(query);
    }

    /// Returns the number of a query's record errors, or 0 if it is not tracked.
    pub(crate) fn error_count(&self, query: &str) -> u64 {
        lock(&self.by_query).get(query).copied().unwrap_or(0)
    }

    /// Returns the number of record errors of all queries since the server started.
    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns how many query errors never reached the processing log's topic, because its queue
    /// was full or a write failed.
    pub(super) fn dropped_count(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

/// Redacts the quoted texts and numbers in an error message, keeping the record's position and the
/// type names.
pub(crate) fn redact_values(sentence: &str) -> String {
    const QUOTES: [char; 3] = ['"', '\'', '`'];
    let is_opening = |(at, _): &(usize, &str)| !sentence[..*at].ends_with(char::is_alphanumeric);
    // A value may hold quotes itself, so all goes from the first to the last.
    let unquoted = match sentence.match_indices(QUOTES).find(is_opening) {
        None => sentence.to_owned(),
        Some((at, _)) => {
            let after = sentence[at + 1..]
                .rsplit_once(QUOTES)
                .map_or("", |(_, after)| after);
            format!("{}{HIDDEN}{after}", &sentence[..at])
        }
    };
    let words: Vec<&str> = [""]
        .into_iter()
        .chain(unquoted.split(' '))
        .chain([""])
        .collect();

    let shown = words.array_windows().map(|[before, word, after]| {
        let is_number = word
            .trim_start_matches(['(', '[', '-', '+'])
            .starts_with(|character: char| character.is_ascii_digit());
        let is_place = ["partition", "offset", "line", "column"].contains(before);
        let is_count = ["record", "value", "byte"]
            .iter()
            .any(|noun| after.starts_with(noun));
        if is_number && !is_place && !is_count {
            HIDDEN
        } else {
            word
        }
    });
    shown.collect::<Vec<_>>().join(" ")
}

/// Creates the processing log's topic and stream if the configuration asks for them, and starts the
/// task that produces `entries` to that topic.
pub(super) async fn start(server: &Arc<Server>, mut entries: mpsc::Receiver<String>) -> Result {
    let config = &server.config.log;
    if config.creates_topic == Some(true) || config.stream.is_some() {
        ensure_topic(server).await?;
    }
    if let Some(stream) = &config.stream {
        let topic = quoted_text(&config.topic);
        let session = Session::default();
        let text = format!(
            "CREATE STREAM IF NOT EXISTS {stream} ({COLUMNS}) WITH (KAFKA_TOPIC={topic}, VALUE_FORMAT='JSON');"
        );
        let parsed = statement::parse(&session, &text, 1, &BTreeMap::new())?;
        changes::execute_change(server, &server.own_context(), &session, &parsed).await?;
    }

    let server = Arc::clone(server);
    spawn(async move {
        let mut batch = Vec::new();
        while entries.recv_many(&mut batch, WAITING_MAX).await > 0 {
            if let Err(error) = produce(&server, &batch).await {
                server
                    .log
                    .dropped
                    .fetch_add(batch.len() as u64, Ordering::Relaxed);
                warn_once(&format!("the processing log cannot be written: {error}"));
            }
            batch.clear();
        }
    });
    Ok(())
}

/// Writes the entries to the processing log's topic, and waits for their delivery.
async fn produce(server: &Server, entries: &[String]) -> Result {
    ensure_topic(server).await?;
    let producer = server.clients.producer()?;
    let topic = server.config.log.topic.as_str();
    let deliveries = entries
        .iter()
        .map(|entry| producer.send(ProducerRecord::new(topic, entry.clone())));
    futures_util::future::try_join_all(deliveries).await?;
    Ok(())
}

/// Creates the processing log's topic if it is missing. Fails instead if the configuration forbids
/// creating it.
async fn ensure_topic(server: &Server) -> Result {
    let LogConfig {
        topic,
        partitions,
        replicas,
        creates_topic,
        ..
    } = &server.config.log;

    match server.clients.topic(topic).await? {
        Some(_) => Ok(()),
        None if *creates_topic == Some(false) => {
            Err(crate::error::Code::Server.because(format!("the topic {topic} does not exist")))
        }
        None => {
            server
                .clients
                .create_topic(
                    topic,
                    &NewTopic::new(topic)
                        .partitions(*partitions)
                        .replication_factor(*replicas),
                )
                .await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_place_and_type_but_no_value() {
        for (sentence, shown) in [
            (
                r#"2 values: "it's \"a\" b" is no INTEGER"#,
                "2 values: [hidden] is no INTEGER",
            ),
            (
                "pay-0 at offset 7: field PIN: -4111 is no INT8",
                "pay-0 at offset 7: field PIN: [hidden] is no INT8",
            ),
            ("the record's text \"was cut", "the record's text [hidden]"),
        ] {
            assert_eq!(redact_values(sentence), shown);
        }
    }
}

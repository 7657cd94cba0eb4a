//! Sends the records of a checked file.

use std::collections::VecDeque;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use ottla_auth::Keys;
use ottla_kafka::admin::{ConfigResource, NewTopic, OffsetSpec};
use ottla_kafka::{
    Admin, BorrowedRecord, Config, Delivery, ErrorCode, Producer, Str, TopicPartition,
};
use ottla_service::process;

use crate::document::{Document, FileStatistics};
use crate::encoding::{Encoded, Encoder};
use crate::options::Options;
use crate::{Result, pluralize};

/// The most bytes that a batch adds to the key and the value of its only record.
const BATCH_OVERHEAD_BYTES: usize = 100;
/// The default of `max.message.bytes`, for a user who may not describe the topic's settings.
const MESSAGE_BYTES_DEFAULT: usize = 1_048_588;
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The number of records between checks of the signals and the clock.
const RECORDS_PER_TURN: u64 = 1024;

/// Reads the client properties from `--command-config`, `--bootstrap-server` and the
/// import's defaults.
pub(crate) fn client_properties(options: &Options) -> Result<Keys> {
    let mut keys = options
        .command_config
        .as_deref()
        .map_or_else(|| Ok(Keys::default()), ottla_service::command::read_keys)?;
    if let Some(servers) = &options.bootstrap_server {
        keys.set("bootstrap.servers", servers, "--bootstrap-server");
    }
    keys.set_default("bootstrap.servers", "localhost:9092");
    keys.set_default("client.id", "ottla-import");
    keys.set_default("default.api.timeout.ms", "15000");
    Ok(keys)
}

/// Prepares `topic`, produces the imported file's records to it, and prints their number. If
/// sending stops part-way, the error gives the line to pass to `--resume`.
pub(crate) async fn send(
    document: &Document<'_>,
    contents: &FileStatistics,
    topic: &str,
    config: Config,
    mut encoder: Option<Encoder>,
) -> Result<()> {
    let registers = encoder
        .as_ref()
        .is_some_and(|encoder| encoder.new_schema.is_some());
    let prepared =
        process::until_shutdown(prepare_topic(document, contents, topic, &config, registers)).await;
    let bytes_max = prepared.ok_or("interrupted. Nothing was sent.")??;
    if registers && let Some(encoder) = &mut encoder {
        let id = encoder.register()?;
        _ = writeln!(io::stdout(), "Registered {topic}-value with the id {id}.");
    }

    let config = match config.get("max.request.size") {
        None if bytes_max > MESSAGE_BYTES_DEFAULT => {
            let [request, buffer] = [2, 8].map(|factor| (factor * bytes_max).to_string());
            config
                .set("max.request.size", &request)
                .set("buffer.memory", &buffer)
        }
        None => config.set("max.request.size", &(2 * MESSAGE_BYTES_DEFAULT).to_string()),
        Some(_) => config,
    };
    let producer = Producer::new(&config).map_err(|error| error.to_string())?;
    let mut sender = Sender {
        producer,
        topic: topic.into(),
        pending: VecDeque::new(),
        stored: 0,
        failure: None,
    };

    let outcome = sender
        .send(document, contents.records, encoder.as_ref())
        .await;
    let stored = pluralize(sender.finish().await, "record");
    match (sender.failure, outcome?) {
        (None, None) => {
            _ = writeln!(io::stdout(), "Sent {stored} to {topic}.");
            Ok(())
        }
        (None, Some(line)) => Err(format!("interrupted after {stored}. Add --resume {line} to continue.")),
        (Some((line, error)), _) => Err(document.record_error(
            line,
            format_args!(
                "the record was not stored: {error}. The topic has got {stored}, among them all before this one. \
                 --resume {line} sends the rest, and repeats the later ones."
            ),
        )),
    }
}

/// Prepares the topic for importing a file: creates it, or checks that its settings accept all of
/// the file's records. Returns the batch size in bytes that the largest record needs. A topic that
/// `gets_schema` must be empty.
async fn prepare_topic(
    document: &Document<'_>,
    contents: &FileStatistics,
    topic: &str,
    config: &Config,
    gets_schema: bool,
) -> Result<usize> {
    let cannot = |what: &str, error| {
        format!("the topic {topic} cannot be {what}, so nothing was sent: {error}")
    };
    let admin = Admin::new(config).map_err(|error| error.to_string())?;
    let bytes = contents.largest.0 + BATCH_OVERHEAD_BYTES;

    match admin.describe_topic(topic).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            let new = if bytes > MESSAGE_BYTES_DEFAULT {
                NewTopic::new(topic)
                    .set("max.message.bytes", &bytes.next_power_of_two().to_string())
            } else {
                NewTopic::new(topic)
            };
            match admin.create_topic_with(&new).await {
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
                Err(error) => return Err(cannot("created", error)),
                Ok(()) => return Ok(bytes),
            }
        }
        Err(error) => return Err(cannot("described", error)),
        Ok(described) if gets_schema => {
            let partitions =
                Vec::from_iter(described.partitions.iter().map(|found| found.partition));
            if has_records(&admin, topic, &partitions)
                .await
                .map_err(|error| cannot("described", error))?
            {
                return Err(format!(
                    "the topic {topic} has records and no schema, and its readers would not expect Avro. \
                     Choose another topic, or leave out --format avro."
                ));
            }
        }
        Ok(_) => {}
    }

    let settings = match admin.describe_configs(ConfigResource::Topic(topic)).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(bytes);
        }
        described => described.map_err(|error| cannot("described", error))?,
    };
    let setting = |key: &str| settings.get(key).and_then(|entry| entry.value.as_deref());
    if !contents.has_keys
        && setting("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    {
        return Err(format!(
            "the topic {topic} is compacted, so each record needs a key. Pass --key COLUMN."
        ));
    }

    let limit = setting("max.message.bytes").and_then(|limit| limit.parse().ok());
    let Some(limit) = limit.filter(|limit| bytes > *limit) else {
        return Ok(bytes);
    };
    let (bytes, line) = if contents.is_bound {
        document.check()?.largest
    } else {
        contents.largest
    };
    let bytes = bytes + BATCH_OVERHEAD_BYTES;
    if bytes <= limit {
        return Ok(bytes);
    }
    Err(document.record_error(
        line,
        format_args!("the record needs {bytes} bytes. Raise max.message.bytes of the topic {topic}, which is {limit}."),
    ))
}

/// Tells whether a topic without a `max.message.bytes` of its own takes the largest record.
pub(crate) fn fits_by_default(contents: &FileStatistics) -> bool {
    contents.largest.0 + BATCH_OVERHEAD_BYTES <= MESSAGE_BYTES_DEFAULT
}

/// Tells whether any of the topic's `partitions` has a record.
async fn has_records(
    admin: &Admin,
    topic: &str,
    partitions: &[i32],
) -> std::result::Result<bool, ottla_kafka::Error> {
    let wanted = |spec| {
        Vec::from_iter(
            partitions
                .iter()
                .map(|index| (TopicPartition::new(topic, *index), spec)),
        )
    };
    let starts = admin.list_offsets(&wanted(OffsetSpec::Earliest)).await?;
    let ends = admin.list_offsets(&wanted(OffsetSpec::Latest)).await?;
    Ok(starts
        .values()
        .zip(ends.values())
        .any(|(start, end)| start.offset < end.offset))
}

/// A producer of a file's records that tracks their deliveries and the first failure.
struct Sender {
    producer: Producer,
    topic: Str,
    /// The records without an outcome, with their lines.
    pending: VecDeque<(u64, Delivery)>,
    stored: u64,
    /// The first record that has failed, by its line.
    failure: Option<(u64, ottla_kafka::Error)>,
}

impl Sender {
    /// Sends the file's records until the end or the first failure. If a shutdown signal interrupts
    /// it, returns the number of the first unsent line.
    async fn send(
        &mut self,
        document: &Document<'_>,
        total: u64,
        encoder: Option<&Encoder>,
    ) -> Result<Option<u64>> {
        let mut report_at = Instant::now() + REPORT_INTERVAL;
        for (record, number) in document.records("Sending")?.zip(1_u64..) {
            let record = record?;
            if number.is_multiple_of(RECORDS_PER_TURN) {
                tokio::task::yield_now().await;
                // A terminal shows a progress bar instead.
                if Instant::now() >= report_at && !io::stderr().is_terminal() {
                    eprintln!("Sent {} of {total} records.", self.stored);
                    report_at = Instant::now() + REPORT_INTERVAL;
                }
            }

            let Encoded { key, value } = match encoder {
                Some(encoder) => encoder.encode(document, &record)?,
                None => Encoded {
                    key: record.key.as_ref().map(|key| key.as_bytes().into()),
                    value: record.value.as_bytes().into(),
                },
            };
            let mut borrowed = BorrowedRecord::new(&self.topic, &value);
            borrowed.key = key.as_deref();

            match process::until_shutdown(self.producer.enqueue(borrowed)).await {
                None => return Ok(Some(record.line)),
                Some(Ok(delivery)) => self.pending.push_back((record.line, delivery)),
                Some(Err(error)) => {
                    self.finish().await;
                    self.failure.get_or_insert((record.line, error));
                }
            }

            while let Some((line, outcome)) = self
                .pending
                .front()
                .and_then(|(line, delivery)| Some((*line, delivery.outcome()?)))
            {
                self.pending.pop_front();
                self.record_outcome(line, outcome.map(drop));
            }

            if self.failure.is_some() {
                break;
            }
        }
        Ok(None)
    }

    /// Waits for the outcomes of the records still in flight, and returns the total number of
    /// records written successfully.
    async fn finish(&mut self) -> u64 {
        while let Some((line, delivery)) = self.pending.pop_front() {
            self.record_outcome(line, delivery.await.map(drop));
        }
        self.stored
    }

    /// Notes the result of producing the record from `line` of the imported file. Successes are
    /// counted, and only the first error is kept.
    fn record_outcome(&mut self, line: u64, outcome: std::result::Result<(), ottla_kafka::Error>) {
        match outcome {
            Ok(()) => self.stored += 1,
            Err(error) => {
                self.failure.get_or_insert((line, error));
            }
        }
    }
}

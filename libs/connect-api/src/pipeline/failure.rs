//! Error handling for bad records: the `errors.*` settings, the messages, and dead letters.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::backoff::Backoff;
use ottla_formats::java::quoted;
use ottla_formats::json::Json;
use serde::{Deserialize, Serialize};

use crate::catalogue::common::DEAD_LETTER_TOPIC;
use crate::host::{Event, ProducedRecord};
use crate::{Config, Context, Error, ErrorKind, Role};

/// The initial retry backoff, as in Java.
const RETRY_DELAY_MIN_MS: i64 = 300;
/// The maximum backoff before retrying a task's own call, unless the task requests another.
const TASK_RETRY_DELAY_MAX_MS: i64 = 5_000;

/// The pipeline stage at which a record failed, such as a transform or the key converter. The names
/// match those of Kafka Connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Stage {
    TaskPoll,
    TaskPut,
    Transformation,
    KeyConverter,
    ValueConverter,
    HeaderConverter,
}

impl Stage {
    /// Returns Kafka Connect's name for this stage of record processing, such as `VALUE_CONVERTER`.
    fn name(self) -> &'static str {
        match self {
            Self::TaskPoll => "TASK_POLL",
            Self::TaskPut => "TASK_PUT",
            Self::Transformation => "TRANSFORMATION",
            Self::KeyConverter => "KEY_CONVERTER",
            Self::ValueConverter => "VALUE_CONVERTER",
            Self::HeaderConverter => "HEADER_CONVERTER",
        }
    }
}

impl From<Role> for Stage {
    fn from(role: Role) -> Self {
        match role {
            Role::Key => Self::KeyConverter,
            Role::Value => Self::ValueConverter,
            Role::Header => Self::HeaderConverter,
        }
    }
}

/// An error in processing one record, with the pipeline stage and the plugin class in which it
/// occurred.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) stage: Stage,
    /// The class of the plugin that failed; empty if the task itself did.
    pub(crate) class: String,
    pub(crate) error: Error,
    /// The class of the exception, if the plugin is Java's.
    pub(crate) exception: Option<String>,
}

/// The topic, partition and offset of a failed record, for error reports. For a source record,
/// these are the source partition and source offset as JSON text.
pub(super) struct RecordLocation {
    pub(super) topic: Arc<str>,
    pub(super) partition: Option<String>,
    pub(super) offset: Option<String>,
}

/// A task's error handling policy, from its `errors.*` settings.
pub(super) struct Policy {
    context: Context,
    task_class: String,
    retry_timeout_ms: i64,
    retry_delay_max_ms: i64,
    logs: bool,
    logs_values: bool,
    dead_letter_topic: Option<Arc<str>>,
    has_context_headers: bool,
}

/// The retry state of a failing call.
#[derive(Default)]
pub(super) struct RetryState {
    count: u32,
    first_ms: i64,
}

impl Policy {
    /// Reads a task's error handling policy from the connector's `errors.*` settings in `common`.
    pub(super) fn new(common: &Config, task_class: &str, context: &Context) -> Self {
        Self {
            context: context.clone(),
            task_class: task_class.to_owned(),
            retry_timeout_ms: common.long("errors.retry.timeout"),
            retry_delay_max_ms: common.long("errors.retry.delay.max.ms").max(1),
            logs: common.boolean("errors.log.enable"),
            logs_values: common.boolean("errors.log.include.messages"),
            dead_letter_topic: common.optional(DEAD_LETTER_TOPIC).map(Arc::from),
            has_context_headers: common.boolean("errors.deadletterqueue.context.headers.enable"),
        }
    }

    /// Returns whether original records must be kept for retries, dead letters or logging.
    pub(super) fn needs_originals(&self) -> bool {
        self.dead_letter_topic.is_some()
            || self.retry_timeout_ms != 0
            || self.logs && self.logs_values
    }

    /// Returns when to retry a transform or converter, if the error is retriable and
    /// `errors.retry.timeout` allows it.
    pub(super) fn step_retry_ms(
        &self,
        failure: &Failure,
        tries: &mut RetryState,
        now_ms: i64,
    ) -> Option<i64> {
        if failure.error.kind != ErrorKind::Retriable {
            return None;
        }
        let next_ms = tries.next_ms(now_ms, self.retry_delay_max_ms);
        let end_ms = match self.retry_timeout_ms {
            ..0 => i64::MAX,
            timeout_ms => tries.first_ms.saturating_add(timeout_ms),
        };
        (now_ms < end_ms).then_some(next_ms.min(end_ms))
    }

    /// Returns the time at which to retry a failed call to a task. As in Kafka Connect, these
    /// retries are unlimited.
    pub(super) fn task_retry_ms(&self, tries: &mut RetryState, now_ms: i64) -> i64 {
        tries.next_ms(now_ms, self.retry_delay_max_ms.min(TASK_RETRY_DELAY_MAX_MS))
    }

    /// Returns `Event::Skipped` if the failure is tolerated, or else the error that fails the task.
    /// Only bad records are tolerated: a registry outage must not cause a whole topic to be
    /// skipped.
    pub(super) fn skip_or_fail(
        &self,
        failure: &Failure,
        place: &RecordLocation,
        value: Option<&Bytes>,
    ) -> Result<Event, Error> {
        let error = self.error_with_location(failure, place);
        match error.kind {
            ErrorKind::Record if self.context.tolerates_errors() => {
                let value = if self.logs_values {
                    value.map(|bytes| String::from_utf8_lossy(bytes))
                } else {
                    None
                };
                let value = value
                    .map(|text| format!(" The value is {}.", quoted(&text)))
                    .unwrap_or_default();
                Ok(Event::Skipped {
                    log: self.logs.then(|| format!("{error}{value}")),
                })
            }
            ErrorKind::Record => {
                Err(error.and("With errors.tolerance=all such records are skipped."))
            }
            ErrorKind::Retriable => Err(Error {
                kind: ErrorKind::Outage,
                ..error
            }),
            _ => Err(error),
        }
    }

    /// Builds the record to send to the dead letter queue after `failure`. Returns `None` if no
    /// such queue is configured, or the failure was not caused by the record.
    pub(super) fn dead_letter(
        &self,
        failure: &Failure,
        place: &RecordLocation,
        original: ProducedRecord,
    ) -> Option<ProducedRecord> {
        if failure.error.kind != ErrorKind::Record {
            return None;
        }

        let topic = self.dead_letter_topic.clone()?;
        self.context.count("dead_letters", 1);
        let mut letter = ProducedRecord {
            topic,
            partition: None,
            ..original
        };

        if self.has_context_headers {
            let exception = failure
                .exception
                .as_deref()
                .unwrap_or("org.apache.kafka.connect.errors.DataException");
            let headers = [
                ("topic", Some(place.topic.to_string())),
                ("partition", place.partition.clone()),
                ("offset", place.offset.clone()),
                ("connector.name", Some(self.context.connector().to_owned())),
                ("task.id", Some(self.context.task().to_string())),
                ("stage", Some(failure.stage.name().to_owned())),
                ("class.name", Some(self.class(failure).to_owned())),
                ("exception.class.name", Some(exception.to_owned())),
                ("exception.message", Some(failure.error.message.clone())),
                (
                    "exception.stacktrace",
                    Some(self.error_with_location(failure, place).to_string()),
                ),
            ];
            let header = |(name, text): (&str, Option<String>)| {
                (format!("__connect.errors.{name}"), text.map(Bytes::from))
            };
            letter.headers.extend(headers.map(header));
        }
        Some(letter)
    }

    /// Returns the class name of the plugin that caused `failure`, or the task's if the failure
    /// names none.
    fn class<'a>(&'a self, failure: &'a Failure) -> &'a str {
        if failure.class.is_empty() {
            &self.task_class
        } else {
            &failure.class
        }
    }

    /// Prefixes a failure's message with its stage, the record's location and the plugin's class.
    fn error_with_location(
        &self,
        failure: &Failure,
        RecordLocation {
            topic,
            partition,
            offset,
        }: &RecordLocation,
    ) -> Error {
        let part =
            |name, text: &Option<String>| text.as_ref().map(|text| format!(", {name} {text}"));
        let message = format!(
            "{} failed at topic {topic}{}{}, in {}: {}",
            failure.stage.name(),
            part("partition", partition).unwrap_or_default(),
            part("offset", offset).unwrap_or_default(),
            self.class(failure),
            failure.error.message
        );
        Error {
            message,
            ..failure.error.clone()
        }
    }
}

impl RetryState {
    /// Counts a failed attempt and returns the time of the next one, with exponential backoff.
    fn next_ms(&mut self, now_ms: i64, delay_max_ms: i64) -> i64 {
        if self.count == 0 {
            self.first_ms = now_ms;
        }
        let delay_ms = Backoff::from_ms(RETRY_DELAY_MIN_MS, delay_max_ms).pause_ms(self.count);
        self.count = self.count.saturating_add(1);
        now_ms.saturating_add(delay_ms)
    }
}

/// Extracts from an error message the prefix that says where a record failed: the pipeline stage,
/// topic, partition, offset and plugin. Returns `None` if the message is not about a failed record.
pub fn place_of_failure(message: &str) -> Option<&str> {
    let stage = message.split(' ').next()?;
    serde_json::from_value::<Stage>(stage.into())
        .ok()
        .and(message.split_once(": "))
        .map(|(place, _)| place)
}

/// Describes the apparent format of a converter's input. Reveals no content except a schema id.
pub(super) fn describe_format(bytes: &[u8]) -> String {
    let is_text =
        |text: &&str| !text.contains(|letter: char| letter.is_control() && !letter.is_whitespace());
    let is_envelope = |json: &Json| json.get("schema").is_some() && json.get("payload").is_some();
    let what = match (
        bytes,
        std::str::from_utf8(bytes)
            .ok()
            .filter(is_text)
            .map(Json::parse),
    ) {
        ([], _) => return "The bytes are empty.".to_owned(),
        (_, Some(Ok(json))) if is_envelope(&json) => "JSON with a schema".to_owned(),
        (_, Some(Ok(_))) => "JSON without a schema".to_owned(),
        (_, Some(Err(_))) => "text that is no JSON".to_owned(),
        ([_, _, _, _] | [0, 0, 0, 0, 0, _, _, _], _) => {
            format!("a number of {} bytes", bytes.len())
        }
        ([0, a, b, c, d, ..], _) => {
            format!(
                "the schema registry's format, with the id {}",
                i32::from_be_bytes([*a, *b, *c, *d])
            )
        }
        _ => format!("{} bytes of binary data", bytes.len()),
    };
    format!("The bytes look like {what}.")
}

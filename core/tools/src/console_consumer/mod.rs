//! `kafka-console-consumer`: prints records as they come.

mod deserializer;
mod formatter;
mod options;
mod records;
pub(crate) mod share;
mod work;

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::{ConsumerEvent, ConsumerRecord, GroupProtocol, LinkEffect};
use ottla_protocol::{ErrorCode, Str};

use self::options::Command;
use self::work::Work;
use super::client_config::Properties;
use super::failure::refusal;
use super::reader::Reader;
use super::{Environment, Exit, Rewrite, ToolCx, ToolEvent};

/// The most records that one poll returns (`max.poll.records`).
const POLL_MAX: usize = 500;
/// How many of the first printed records are remembered.
pub const FIRST_READ_MAX: usize = 500;

/// The state machine of `kafka-console-consumer`.
#[derive(Clone, Debug)]
pub struct ConsoleConsumer {
    command: Command,
    reader: Reader,
    rewrite: Option<Rewrite<ConsumerRecord>>,
    /// The simulated processing time of records, if any.
    work: Option<Work>,
    printed: u64,
    first_read: Vec<(Str, i32, i64)>,
    /// The time at which `--timeout-ms` makes the tool exit.
    idle_until: Option<Instant>,
    /// The exit code, set while the consumer is closing.
    ending: Option<i32>,
    exit_code: Option<i32>,
}

impl ConsoleConsumer {
    /// Parses the arguments and starts the tool. Generates a group id if none is given.
    pub fn start(
        arguments: &[String],
        environment: &Environment,
        rng: &mut Rng,
    ) -> Result<Self, Exit> {
        let command = Command::parse(arguments, environment, rng)?;
        let reader = Reader::new(
            command.config.clone(),
            command.protocol.clone(),
            &command.source,
        );
        Ok(Self {
            command,
            reader,
            rewrite: None,
            work: None,
            printed: 0,
            first_read: Vec::new(),
            idle_until: None,
            ending: None,
            exit_code: None,
        })
    }

    /// Makes the consumer spend `record_ms` on each record, to imitate slow processing. With
    /// `commits_first`, a record's offset is committed before the record is printed, and otherwise
    /// afterwards.
    pub fn takes_time(&mut self, record_ms: i64, commits_first: bool) {
        self.work = Some(Work::new(record_ms, commits_first));
    }

    /// Installs a transformation that is applied to each record before it is printed. `make` builds
    /// it from the formatter's properties.
    pub fn rewrite_records(
        &mut self,
        make: impl FnOnce(&Properties) -> Result<Rewrite<ConsumerRecord>, String>,
    ) -> Result<(), String> {
        // The manuals of such formats use `--property`, so drop Kafka's deprecation warning.
        self.command.warnings.clear();
        make(&self.command.formatter_properties).map(|rewrite| self.rewrite = Some(rewrite))
    }

    /// Handles a network event, tick or Ctrl-C, and prints the records that have arrived. Begins to
    /// shut down on Ctrl-C, or once `--timeout-ms` has passed without a record.
    pub fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        cx.output
            .stdout
            .push_str(&std::mem::take(&mut self.command.warnings));
        let now = cx.now;
        if let Some(timeout_ms) = self.command.timeout_ms {
            self.idle_until
                .get_or_insert(now.monotonic.plus_ms(timeout_ms));
        }

        match event {
            ToolEvent::Link(event) => self.reader.handle(cx, Some(event)),
            ToolEvent::Interrupt if self.ending.is_some() => self.exit(130),
            ToolEvent::Interrupt => self.begin_shutdown(cx, 130),
            ToolEvent::Tick | ToolEvent::Line(_) | ToolEvent::EndOfInput => {
                self.reader.handle(cx, None);
            }
        }

        self.consume(cx);
        if self.ending.is_none() && self.idle_until.is_some_and(|at| at <= now.monotonic) {
            self.begin_shutdown(cx, 0);
        }
        self.reader.tick(cx);
        if let Some(code) = self.ending
            && self.reader.is_closed()
        {
            self.exit(code);
        }
    }

    /// Handles the consumer's events and prints the fetched records. Begins to exit on a fatal
    /// error, or once `--max-messages` is reached.
    fn consume(&mut self, cx: &mut ToolCx<'_>) {
        loop {
            let Some(consumer) = self.reader.consumer() else {
                return;
            };
            if self.ending.is_some() {
                return;
            }

            for event in consumer.take_events() {
                if let Some(sentence) = self.fatal_error_message(&event) {
                    cx.output.stderr.push_str(&format!("{sentence}\n"));
                    return self.begin_shutdown(cx, 1);
                }
                if let (ConsumerEvent::Corrupt(partition, _), Some(consumer)) =
                    (&event, self.reader.consumer())
                {
                    consumer.skip_unreadable(partition);
                }
            }

            let Some(consumer) = self.reader.consumer() else {
                return;
            };
            let left = self
                .command
                .max_messages
                .map_or(u64::MAX, |max| max.saturating_sub(self.printed));
            if left == 0 {
                return self.begin_shutdown(cx, 0);
            }

            let records = match &mut self.work {
                Some(work) => work.go_on(consumer, cx.now.monotonic).into_iter().collect(),
                None => consumer.poll(POLL_MAX.min(usize::try_from(left).unwrap_or(POLL_MAX))),
            };
            if records.is_empty() && consumer.has_events() {
                continue;
            }
            if records.is_empty() {
                return;
            }

            for mut record in records {
                self.printed += 1;
                let rewritten = self
                    .rewrite
                    .as_ref()
                    .map_or(Ok(()), |rewrite| rewrite.0(&mut record));
                let written = rewritten.and_then(|()| {
                    self.command
                        .formatter
                        .write(&record, &mut cx.output.records)
                });

                if let Err(error) = written {
                    if self.command.skip_message_on_error {
                        let why = "Error processing message, skipping this message:";
                        cx.output.stderr.push_str(&format!("ERROR {why} {error}\n"));
                        continue;
                    }
                    let why = "Unknown error when running consumer:";
                    cx.output.stderr.push_str(&format!("ERROR {why} {error}\n"));
                    return self.begin_shutdown(cx, 1);
                }

                if self.first_read.len() < FIRST_READ_MAX {
                    self.first_read
                        .push((record.topic.clone(), record.partition, record.offset));
                }
            }

            self.idle_until = self
                .command
                .timeout_ms
                .map(|timeout_ms| cx.now.monotonic.plus_ms(timeout_ms));
        }
    }

    /// Returns the topic, partition and offset of each printed record, up to the first
    /// `FIRST_READ_MAX`.
    pub fn first_read(&self) -> &[(Str, i32, i64)] {
        &self.first_read
    }

    /// Returns the consumer group id. It is empty if `--partition` was given, since the tool then
    /// joins no group.
    pub fn group(&self) -> Str {
        self.command
            .config
            .membership
            .as_ref()
            .map(|group| group.group_id.clone())
            .unwrap_or_default()
    }

    /// Returns the next offset of each partition that the tool reads.
    pub fn positions(&self) -> Vec<(TopicPartition, i64)> {
        self.reader.positions()
    }

    /// Returns the error message for an event that makes the tool exit.
    fn fatal_error_message(&self, event: &ConsumerEvent) -> Option<String> {
        match event {
            ConsumerEvent::Assigned(_)
            | ConsumerEvent::Revoked
            | ConsumerEvent::Committed { .. } => None,
            ConsumerEvent::Fatal(error @ ErrorCode::UnsupportedVersion)
                if self.command.protocol != GroupProtocol::Classic =>
            {
                let advice = "The cluster does not support the CONSUMER group protocol. Set \
                              group.protocol=classic, or run kafka-features upgrade --feature group.version=1.";
                Some(format!(
                    "ERROR Unknown error when running consumer: {}",
                    refusal(*error, Some(advice))
                ))
            }
            ConsumerEvent::Fatal(error) | ConsumerEvent::TopicError(_, error) => Some(format!(
                "ERROR Unknown error when running consumer: {}",
                refusal(*error, None)
            )),
            ConsumerEvent::NoOffset(TopicPartition { topic, partition }) => Some(format!(
                "ERROR Unknown error when running consumer: \
                 org.apache.kafka.clients.consumer.NoOffsetForPartitionException: {topic}-{partition}"
            )),
            ConsumerEvent::Corrupt(..) if self.command.skip_message_on_error => None,
            ConsumerEvent::Corrupt(TopicPartition { topic, partition }, reason) => Some(format!(
                "ERROR Error processing message: {topic}-{partition}: {reason}"
            )),
        }
    }

    /// Prints the message count and begins to close the consumer, to exit with `code` afterwards.
    fn begin_shutdown(&mut self, cx: &mut ToolCx<'_>, code: i32) {
        self.ending.get_or_insert(code);
        cx.output
            .stderr
            .push_str(&format!("Processed a total of {} messages\n", self.printed));
        if let Some(consumer) = self.reader.consumer() {
            consumer.close(cx.now.monotonic);
        }
    }

    /// Sets the exit code, unless one is set, and closes the connections at once.
    fn exit(&mut self, code: i32) {
        self.exit_code.get_or_insert(code);
        self.reader.hang_up();
    }

    /// Returns the time of the next tick that the tool needs.
    pub fn deadline(&self) -> Option<Instant> {
        let works = self.work.as_ref().and_then(Work::deadline);
        let own = if self.ending.is_none() {
            [self.idle_until, works].into_iter().flatten().min()
        } else {
            None
        };
        self.reader.deadline().into_iter().chain(own).min()
    }

    /// Takes the pending effects on the tool's connections.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.reader.take_effects()
    }

    /// Returns the exit code, once the tool has exited.
    pub fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}

//! `kafka-console-share-consumer`: prints records as a member of a share group.

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::LinkEffect;
use ottla_client::share_consumer::{
    AcknowledgeType, ShareConsumer, ShareConsumerConfig, ShareEvent,
};

use super::formatter::Formatter;
use super::options::formatter;
use crate::client_config::Properties;
use crate::failure::refusal;
use crate::machine::Machine;
use crate::options::{OptionSpec, Options, flag, value};
use crate::{Environment, Exit, ToolCx, ToolEvent, addresses};

const NAME: &str = "console-share-consumer";

static SPECS: &[OptionSpec] = &[
    value(
        "bootstrap-server",
        "host:port",
        "REQUIRED: a server of the cluster, or several.",
    ),
    value(
        "command-config",
        "file",
        "A properties file for the consumer.",
    ),
    value(
        "command-property",
        "key=value",
        "A property of the consumer; may be repeated.",
    ),
    value("consumer-config", "file", "As --command-config."),
    value("consumer-property", "key=value", "As --command-property."),
    flag("enable-systest-events", "Taken, without effect."),
    value(
        "formatter",
        "class",
        "How records are printed, as for kafka-console-consumer.",
    ),
    value(
        "formatter-config",
        "file",
        "A properties file for the formatter.",
    ),
    value(
        "formatter-property",
        "key=value",
        "print.delivery, print.offset, print.key and the like.",
    ),
    value(
        "group",
        "id",
        "The share group (default console-share-consumer).",
    ),
    flag("help", "Prints this."),
    value("key-deserializer", "class", "What keys are."),
    value("max-messages", "count", "Ends after so many records."),
    value("property", "key=value", "As --formatter-property."),
    flag("reject", "Rejects each record: it is not delivered again."),
    flag(
        "reject-message-on-error",
        "Rejects a record that cannot be printed, and goes on.",
    ),
    flag("release", "Releases each record: it is delivered again."),
    value(
        "timeout-ms",
        "ms",
        "Ends when no record has come for so long.",
    ),
    value("topic", "topic", "REQUIRED: the topic to read."),
    value("value-deserializer", "class", "What values are."),
    flag("version", "Prints the version."),
];

/// The state machine of `kafka-console-share-consumer`.
#[derive(Clone, Debug)]
pub(crate) struct ConsoleShareConsumer {
    consumer: ShareConsumer,
    formatter: Formatter,
    /// The acknowledgement for each printed record.
    word: AcknowledgeType,
    rejects_on_error: bool,
    max_messages: Option<i64>,
    timeout_ms: Option<i64>,
    printed: i64,
    idle_since: Option<Instant>,
    /// The exit code, set while the consumer is closing.
    ending: Option<i32>,
    exit_code: Option<i32>,
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(
    arguments: &[String],
    environment: &Environment,
    rng: &mut Rng,
) -> Result<ConsoleShareConsumer, Exit> {
    let usage = |message: &str| Exit::usage(&[SPECS], message);
    let options = Options::parse(&[SPECS], arguments).map_err(|error| usage(&error))?;
    if options.has("help") {
        return Err(usage(
            "Reads a topic as a member of a share group, and prints its records.",
        ));
    }

    if options.has("version") {
        return Err(Exit::version());
    }

    let topic = options
        .value("topic")
        .ok_or_else(|| usage("--topic is a required argument"))?;
    let word = match (options.has("reject"), options.has("release")) {
        (true, true) => {
            return Err(usage(
                "At most one of --reject and --release may be specified.",
            ));
        }
        (true, _) => AcknowledgeType::Reject,
        (_, true) => AcknowledgeType::Release,
        _ => AcknowledgeType::Accept,
    };

    let servers = options
        .value("bootstrap-server")
        .ok_or_else(|| usage("Missing required argument \"[bootstrap-server]\""))?;
    let mut config = config(&options, environment).map_err(|error| Exit::error(&error))?;
    config.session.bootstrap = addresses(servers)?;

    let limit = |name| {
        options
            .number::<i64>(name)
            .map(|value| value.filter(|number| *number >= 0))
            .map_err(|error| usage(&error))
    };
    Ok(ConsoleShareConsumer {
        consumer: ShareConsumer::subscribe(config, vec![topic.into()], rng),
        formatter: formatter(&options, environment)
            .map_err(|error| Exit::error(&error))?
            .0,
        word,
        rejects_on_error: options.has("reject-message-on-error"),
        max_messages: limit("max-messages")?,
        timeout_ms: limit("timeout-ms")?,
        printed: 0,
        idle_since: None,
        ending: None,
        exit_code: None,
    })
}

/// Builds the share consumer's settings from the options and the properties files that they name.
/// Fails if `--group` and `group.id` differ.
fn config(options: &Options, environment: &Environment) -> Result<ShareConsumerConfig, String> {
    let files = ["consumer-config", "command-config"];
    let pairs = ["consumer-property", "command-property"];
    let properties = Properties::gather(options, environment, &files, &pairs)?;
    let group = match (options.value("group"), properties.setting("group.id")?) {
        (Some(one), Some(other)) if one != other => {
            return Err(format!(
                "--group is {one} and group.id is {other}: give one of them"
            ));
        }
        (one, other) => one.or(other).unwrap_or(NAME),
    };
    properties.share_consumer(NAME, group)
}

impl ConsoleShareConsumer {
    /// Prints and acknowledges the fetched records. An error makes the tool exit.
    fn consume(&mut self, cx: &mut ToolCx<'_>) -> Result<(), String> {
        for event in self.consumer.take_events() {
            if let ShareEvent::Fatal(error) = event {
                return Err(refusal(error, None).to_string());
            }
        }

        while self.max_messages != Some(self.printed)
            && let Some(shared) = self.consumer.poll()
        {
            self.printed += 1;
            self.idle_since = Some(cx.now.monotonic);
            let word = match self.formatter.write_delivery(
                &shared.record,
                Some(shared.delivery_count),
                &mut cx.output.records,
            ) {
                Err(error) if self.rejects_on_error => {
                    cx.output.stderr.push_str(&format!(
                        "ERROR Error processing message, rejecting this message: {error}\n"
                    ));
                    AcknowledgeType::Reject
                }
                written => written.map(|()| self.word)?,
            };
            self.consumer.acknowledge(shared.receipt, word);
        }
        Ok(())
    }

    /// Returns when the tool times out for lack of records, or `None` if no timeout is running.
    fn idle_until(&self) -> Option<Instant> {
        if self.ending.is_some() {
            return None;
        }
        Some(self.idle_since?.plus_ms(self.timeout_ms?))
    }

    /// Prints the message count and begins to close the consumer, to exit with `code` afterwards.
    fn begin_shutdown(&mut self, cx: &mut ToolCx<'_>, code: i32) {
        self.ending = Some(code);
        cx.output
            .stderr
            .push_str(&format!("Processed a total of {} messages\n", self.printed));
        self.consumer.close();
    }
}

impl Machine for ConsoleShareConsumer {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        let now = cx.now.monotonic;
        self.idle_since.get_or_insert(now);
        match event {
            ToolEvent::Link(event) => self.consumer.handle(cx.now, cx.compressors, event),
            ToolEvent::Interrupt if self.ending.is_some() => self.exit_code = Some(130),
            ToolEvent::Interrupt => self.begin_shutdown(cx, 130),
            ToolEvent::Tick | ToolEvent::Line(_) | ToolEvent::EndOfInput => {}
        }

        if self.ending.is_none() {
            if let Err(error) = self.consume(cx) {
                cx.output.stderr.push_str(&format!(
                    "ERROR Unknown error when running share consumer: {error}\n"
                ));
                self.begin_shutdown(cx, 1);
            } else if self.max_messages == Some(self.printed)
                || self.idle_until().is_some_and(|at| at <= now)
            {
                self.begin_shutdown(cx, 0);
            }
        }

        self.consumer.tick(cx.now, cx.compressors);
        if self.exit_code.is_none() && self.consumer.is_closed() {
            self.exit_code = self.ending;
        }
        if self.exit_code.is_some() {
            self.consumer.session().network().close();
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.consumer
            .deadline()
            .into_iter()
            .chain(self.idle_until())
            .min()
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.consumer.session().take_effects()
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}

//! `kafka-console-producer`: each line that is typed becomes a record.

mod line_reader;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::{Delivery, LinkEffect, Producer, ProducerRecord};

use self::line_reader::LineReader;
use super::client_config::Properties;
use super::failure::undelivered;
use super::options::{BROKER_LIST, OptionSpec, Options, Takes, flag, value};
use super::{Environment, Exit, Rewrite, ToolCx, ToolEvent, addresses};

/// The state machine of `kafka-console-producer`.
#[derive(Clone, Debug)]
pub struct ConsoleProducer {
    pub(crate) producer: Producer,
    reader: LineReader,
    reader_properties: Properties,
    rewrite: Option<Rewrite<ProducerRecord>>,
    /// The warning about a line that is not UTF-8 has been printed.
    has_warned: bool,
    /// Printed before any other output.
    warnings: String,
    /// The exit code, once there is no more input and only deliveries are awaited.
    ending: Option<i32>,
    exit_code: Option<i32>,
}

static SPECS: [OptionSpec; 24] = [
    value(
        "batch-size",
        "bytes",
        "A batch's size at most (batch.size, default 16384).",
    ),
    value(
        "bootstrap-server",
        "host:port",
        "REQUIRED: a server of the cluster, or several, separated by commas.",
    ),
    value(
        "command-config",
        "file",
        "A properties file for the producer.",
    ),
    value(
        "command-property",
        "key=value",
        "A property of the producer; may be repeated.",
    ),
    OptionSpec {
        name: "compression-codec",
        takes: Takes::MaybeValue("codec"),
        help: "none, gzip (when no codec is named), snappy, lz4 or zstd.",
    },
    flag("help", "Prints this."),
    value("line-reader", "class", "Only Kafka's LineMessageReader."),
    value(
        "max-block-ms",
        "ms",
        "How long a record waits for its topic to be known (max.block.ms, default 60000).",
    ),
    value("max-memory-bytes", "bytes", "Taken, without effect."),
    value("max-partition-memory-bytes", "bytes", "As --batch-size."),
    value(
        "message-send-max-retries",
        "count",
        "Taken, without effect: delivery.timeout.ms bounds retries.",
    ),
    value(
        "metadata-expiry-ms",
        "ms",
        "When to ask for metadata again (metadata.max.age.ms).",
    ),
    value("producer-property", "key=value", "As --command-property."),
    value("producer.config", "file", "As --command-config."),
    value("property", "key=value", "As --reader-property."),
    value(
        "reader-config",
        "file",
        "A properties file for the reader of lines.",
    ),
    value(
        "reader-property",
        "key=value",
        "parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator, ignore.error, null.marker.",
    ),
    value(
        "request-required-acks",
        "acks",
        "acks: 0, 1 or all (default).",
    ),
    value(
        "request-timeout-ms",
        "ms",
        "How long a request may take (request.timeout.ms, default 1500).",
    ),
    value(
        "retry-backoff-ms",
        "ms",
        "How long to wait before trying again (retry.backoff.ms, default 100).",
    ),
    value("socket-buffer-size", "bytes", "Taken, without effect."),
    flag("sync", "Waits for each record's delivery before the next."),
    value(
        "timeout",
        "ms",
        "How long records gather (linger.ms, default 1000).",
    ),
    value("topic", "topic", "REQUIRED: the topic to write to."),
];

static OTHER_SPECS: [OptionSpec; 3] = [
    BROKER_LIST,
    flag("version", "Prints the version."),
    flag("new-producer", "Taken, without effect."),
];

/// The accepted names of Kafka's line reader: current, older, and without a package.
const LINE_READERS: [&str; 3] = [
    "org.apache.kafka.tools.LineMessageReader",
    "kafka.tools.ConsoleProducer$LineMessageReader",
    "LineMessageReader",
];

const ABOUT: &str = "This tool helps to read data from standard input and publish it to Kafka.";

impl ConsoleProducer {
    /// Parses the arguments and starts the tool.
    pub fn start(arguments: &[String], environment: &Environment, rng: Rng) -> Result<Self, Exit> {
        let usage = |message: String| Exit::usage(&[&SPECS], &message);
        let options = Options::parse(&[&SPECS, &OTHER_SPECS], arguments).map_err(usage)?;
        if options.has("help") {
            return Err(usage(ABOUT.into()));
        }
        if options.has("version") {
            return Err(Exit::version());
        }
        let Some(topic) = options.value("topic") else {
            return Err(usage("Missing required argument \"[topic]\"".into()));
        };

        let Some(servers) = options
            .value("bootstrap-server")
            .or_else(|| options.value("broker-list"))
        else {
            return Err(usage(
                "Missing required argument \"[bootstrap-server]\"".into(),
            ));
        };

        let properties = properties(&options, environment).map_err(|error| Exit::error(&error))?;
        let mut config = properties
            .producer("console-producer")
            .map_err(|error| Exit::error(&config_error(&error)))?;
        let producer_options = properties
            .producer_options()
            .map_err(|error| Exit::error(&config_error(&error)))?;
        config.session.bootstrap = addresses(servers)?;
        if options.has("sync") {
            config.linger_ms = 0;
        }

        let reader = Properties::gather(
            &options,
            environment,
            &["reader-config"],
            &["property", "reader-property"],
        );
        let reader =
            reader.and_then(|properties| Ok((LineReader::new(topic, &properties)?, properties)));

        if let Some(class) = options
            .value("line-reader")
            .filter(|class| !LINE_READERS.contains(class))
        {
            let there = LINE_READERS[0];
            return Err(Exit::error(&format!(
                "java.lang.ClassNotFoundException: {class}: there is only {there}"
            )));
        }

        let mut warnings = String::new();
        for (old, new) in [
            ("property", "reader-property"),
            ("producer-property", "command-property"),
        ] {
            if options.has(old) {
                warnings.push_str(&format!(
                    "Warning: --{old} is deprecated and will be removed in a future version. Use --{new} instead.\n"
                ));
            }
        }

        let (reader, reader_properties) = reader.map_err(|error| Exit::error(&error))?;
        Ok(Self {
            producer: Producer::new(config, rng).with_options(producer_options),
            reader,
            reader_properties,
            rewrite: None,
            has_warned: false,
            warnings,
            ending: None,
            exit_code: None,
        })
    }

    /// Installs a transformation that is applied to each record before it is sent. `make` builds it
    /// from the line reader's properties.
    pub fn rewrite_records(
        &mut self,
        make: impl FnOnce(&Properties) -> Result<Rewrite<ProducerRecord>, String>,
    ) -> Result<(), String> {
        // The manuals of such formats use `--property`, so drop Kafka's deprecation warning.
        self.warnings.clear();
        make(&self.reader_properties).map(|rewrite| self.rewrite = Some(rewrite))
    }

    /// Parses an input line into the record to produce. If a hook for rewriting records is
    /// installed, the record then passes through it.
    fn parse_line(&mut self, line: &[u8]) -> Result<ProducerRecord, String> {
        let mut record = self.reader.read(line)?;
        let rewritten = self
            .rewrite
            .as_ref()
            .map_or(Ok(()), |rewrite| rewrite.0(&mut record));
        rewritten
            .map(|()| record)
            .map_err(|error| format!("Line {}: {error}", self.reader.line_number()))
    }

    /// Handles an input line, network event, tick or Ctrl-C. Each line is sent as a record. After
    /// the end of input, the tool exits once no record is outstanding.
    pub fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        cx.output
            .stdout
            .push_str(&std::mem::take(&mut self.warnings));
        match event {
            ToolEvent::Link(event) => self.producer.handle(cx.now, cx.compressors, event),
            ToolEvent::Line(line) if self.ending.is_none() => match self.parse_line(&line) {
                Ok(record) => {
                    self.producer.send(cx.now, record);
                    if str::from_utf8(&line).is_err()
                        && !std::mem::replace(&mut self.has_warned, true)
                    {
                        let number = self.reader.line_number();
                        cx.output.stderr.push_str(&format!(
                            "WARN line {number} is not UTF-8: it is written byte for byte, and so are others\n"
                        ));
                    }
                }
                Err(sentence) => {
                    let class = "org.apache.kafka.common.KafkaException";
                    cx.output.stderr.push_str(&format!("{class}: {sentence}\n"));
                    self.begin_shutdown(1);
                }
            },
            ToolEvent::EndOfInput => self.begin_shutdown(0),
            ToolEvent::Interrupt if self.ending.is_some() => self.exit(130),
            ToolEvent::Interrupt => self.begin_shutdown(130),
            ToolEvent::Line(_) | ToolEvent::Tick => {}
        }

        self.producer.tick(cx.now, cx.compressors);
        for delivery in self.producer.take_deliveries() {
            report(cx, &delivery);
        }
        if let Some(code) = self.ending
            && self.producer.is_idle()
        {
            self.exit(code);
        }
    }

    /// Flushes the producer, to exit with `code` afterwards.
    fn begin_shutdown(&mut self, code: i32) {
        self.ending.get_or_insert(code);
        self.producer.flush();
    }

    /// Sets the exit code, unless one is set, and closes the connections at once.
    fn exit(&mut self, code: i32) {
        self.exit_code.get_or_insert(code);
        self.producer.session().network().close();
    }

    /// Returns the number of records that still await delivery.
    pub fn undelivered(&self) -> usize {
        self.producer.outstanding()
    }

    /// Returns the time of the next tick that the tool needs.
    pub fn deadline(&self) -> Option<Instant> {
        self.producer.deadline()
    }

    /// Takes the pending network actions (open, send, close) for the caller to carry out.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.producer.session().take_effects()
    }

    /// Returns the exit code, once the tool has exited.
    pub fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}

/// Collects the producer's properties from the configuration files, the `key=value` options and
/// dedicated options such as `--batch-size`.
fn properties(options: &Options, environment: &Environment) -> Result<Properties, String> {
    let files = ["producer.config", "command-config"];
    let pairs = ["producer-property", "command-property"];
    let mut properties = Properties::gather(options, environment, &files, &pairs)?;
    let codec = options
        .value("compression-codec")
        .map(|codec| if codec.is_empty() { "gzip" } else { codec });
    properties.set("compression.type", codec);

    let options_of = [
        ("batch.size", "max-partition-memory-bytes"),
        ("batch.size", "batch-size"),
        ("max.block.ms", "max-block-ms"),
        ("metadata.max.age.ms", "metadata-expiry-ms"),
        ("acks", "request-required-acks"),
        ("request.timeout.ms", "request-timeout-ms"),
        ("retry.backoff.ms", "retry-backoff-ms"),
        ("linger.ms", "timeout"),
    ];
    for (key, option) in options_of {
        properties.set(key, options.value(option));
    }

    properties.set_default("linger.ms", "1000");
    properties.set_default("request.timeout.ms", "1500");
    Ok(properties)
}

/// Formats a message as Kafka's `ConfigException`.
fn config_error(sentence: &str) -> String {
    format!("org.apache.kafka.common.config.ConfigException: {sentence}")
}

/// Prints an error if the delivery failed.
fn report(cx: &mut ToolCx<'_>, delivery: &Delivery) {
    let Err(error) = &delivery.outcome else {
        return;
    };
    let topic = &delivery.topic;
    cx.output.stderr.push_str(&format!(
        "ERROR Error when sending message to topic {topic}: {}\n",
        undelivered(error)
    ));
}

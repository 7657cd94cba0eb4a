//! `ottla produce`

mod whole_records;

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read as _};
use std::time::Duration;

use bytes::Bytes;
use clap::{Parser, value_parser};
use ottla_kafka::admin::TopicDescription;
use ottla_kafka::{Admin, BorrowedRecord, Config, ConsumerRecord, Delivery, Producer, Str};
use ottla_link::links::wait;
use ottla_service::command::Command;
use ottla_service::terminal::pluralize;
use tokio::sync::mpsc;

use super::cluster::{ClusterOptions, while_reachable};
use super::records::{Records, reader_config};
use super::schemas::{Encoder, has_schema};
use super::{Result, message, pair, say, topic};

const SEARCH_MAX: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 64 << 10;
/// The producer's own limit is raised to this, so that the topic's `max.message.bytes` decides.
const REQUEST_BYTES_MAX: usize = 32 << 20;

pub(crate) const PRODUCE: Command = Command {
    name: "produce",
    help: "\
Usage: ottla produce TOPIC [-k KEY] [-H KEY=VALUE]... [OPTION]...

Sends each line of standard input as a record. If the registry has the subject
TOPIC-value, each line is JSON, and is sent in that schema; so is a key with
TOPIC-key. A missing topic is created if the brokers do so at first use.

  echo '{\"item\":\"tea\"}' | ottla produce orders -k kim -H source=shop

  -k, --key KEY           The key of every record.
  --key-separator TEXT    Splits each line into a key and a value at this text.
  -H, --header KEY=VALUE  A header of every record.
  -p, --partition INDEX   The partition. By default the key chooses it.
  --input json            Reads whole records, as `tail --output json` prints.
  --tombstone             Sends an empty value as null, which deletes its key.
  --raw                   Sends the lines as they are, without a schema.
  --schema-registry URL   The default is OTTLA_CONFIG's, or localhost's.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS and a login.",
    run: |arguments| super::run(&PRODUCE, arguments, run),
};

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    cluster: ClusterOptions,
    topic: String,
    #[arg(short, long)]
    key: Option<String>,
    #[arg(long, value_name = "TEXT", conflicts_with = "key", value_parser = separator)]
    key_separator: Option<String>,
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = pair)]
    headers: Vec<(String, String)>,
    #[arg(short, long, value_name = "INDEX", value_parser = value_parser!(i32).range(0..))]
    partition: Option<i32>,
    #[arg(long)]
    tombstone: bool,
    #[arg(short, long, value_parser = ["json"], conflicts_with_all = ["key", "key_separator", "tombstone"])]
    input: Option<String>,
    #[arg(long, conflicts_with = "schema_registry")]
    raw: bool,
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
}

/// A producer of lines, which counts their outcomes.
struct Sender<'a> {
    options: &'a Options,
    producer: Producer,
    topic: Str,
    headers: Vec<(Bytes, Option<Bytes>)>,
    encoder: Encoder,
    lines_read: u64,
    /// The records without an outcome, with the numbers of their lines.
    pending: VecDeque<(u64, Delivery)>,
    stored: u64,
}

fn run(options: Options) -> Result<()> {
    let cluster = options.cluster.read()?;
    let name = &options.topic;
    let topic = cluster.with_admin(async |admin| topic::describe_or_create(admin, name).await)?;
    let count = topic.partitions.len();
    if let Some(index) = options.partition.filter(|index| *index as usize >= count) {
        return Err(format!(
            "{name} has no partition {index}: it has {}",
            pluralize(count, "partition")
        ));
    }

    let has_keys =
        options.key.is_some() || options.key_separator.is_some() || options.input.is_some();
    let encoder = if options.raw {
        Encoder::default()
    } else {
        Encoder::new(&cluster, options.schema_registry.as_deref(), name, has_keys)?
    };
    let mut config = cluster.config()?;
    if !options.raw && !encoder.has_registry() && wait(ends_with_schema(&topic, &config)) {
        return Err(format!(
            "the records of {name} have a schema, and no registry is at hand, so nothing was sent. Start it, \
             name it with --schema-registry, or send plain lines with --raw"
        ));
    }

    if config.get("max.request.size").is_none() {
        config = config.set("max.request.size", &REQUEST_BYTES_MAX.to_string());
    }
    let request_bytes_max = config
        .get("max.request.size")
        .and_then(|it| it.parse().ok());
    let line_bytes_max = request_bytes_max.unwrap_or(0).max(REQUEST_BYTES_MAX);

    let headers = options
        .headers
        .iter()
        .map(|(key, value)| (key.clone().into(), Some(value.clone().into())));
    let mut sender = Sender {
        options: &options,
        producer: Producer::new(&config).map_err(message)?,
        topic: name.into(),
        headers: headers.collect(),
        encoder,
        lines_read: 0,
        pending: VecDeque::new(),
        stored: 0,
    };

    if io::stdin().is_terminal() {
        eprintln!("Type a record on each line, and end with Ctrl-D.");
    }

    let outcome = wait(sender.send_input(line_bytes_max));
    let stored = pluralize(sender.stored, "record");
    outcome.map_err(|error| format!("{error}\n{name} has got {stored}."))?;
    say(&format!("Sent {stored} to {name}."));
    Ok(())
}

/// Tells whether the topic's last record has a schema, so that a plain line would stop its
/// consumers. A topic that this user cannot read counts as plain.
async fn ends_with_schema(topic: &TopicDescription, config: &Config) -> bool {
    let records = Records {
        topic,
        since_ms: None,
        config: reader_config(config.clone()),
    };
    let mut found = false;
    let search = async {
        let led = topic
            .partitions
            .iter()
            .filter(|partition| partition.leader.is_some());
        let indexes: Vec<i32> = led.map(|partition| partition.partition).collect();
        let ranges = records
            .ranges(&Admin::new(&records.config).map_err(message)?, &indexes)
            .await?;
        let last = records.last(&ranges, 1).await?;
        let mut look = |record: &ConsumerRecord| {
            found = has_schema(record);
            Ok(())
        };
        records.read(&last, &mut look).await
    };
    _ = tokio::time::timeout(SEARCH_MAX, search).await;
    found
}

impl Sender<'_> {
    /// Sends the standard input until its end or the first failure, and awaits all outcomes.
    async fn send_input(&mut self, line_bytes_max: usize) -> Result<()> {
        let (sender, mut input) = mpsc::channel(4);
        std::thread::spawn(move || read_lines(&sender, line_bytes_max));
        let mut outcome = Ok(());
        while outcome.is_ok() {
            // A failure is reported at once, even while the input is idle.
            outcome = tokio::select! {
                biased;
                delivered = self.await_oldest(), if !self.pending.is_empty() => delivered,
                lines = input.recv() => match lines {
                    Some(lines) => self.send_lines(lines).await,
                    None => break,
                },
            };
        }

        while !self.pending.is_empty() {
            let delivered = self.await_oldest().await;
            outcome = outcome.and(delivered);
        }
        outcome
    }

    async fn send_lines(&mut self, lines: io::Result<Vec<u8>>) -> Result<()> {
        let lines = lines.map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => format!("line {}: {error}", self.lines_read + 1),
            _ => format!("the input cannot be read: {error}"),
        })?;
        let mut lines = &lines[..];
        if self.lines_read == 0 && !self.options.raw {
            if lines.starts_with(b"\xff\xfe") || lines.starts_with(b"\xfe\xff") {
                return Err(
                    "the input is UTF-16: pass it through `iconv -f UTF-16 -t UTF-8`".to_owned(),
                );
            }
            lines = lines.strip_prefix("\u{feff}".as_bytes()).unwrap_or(lines);
        }

        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            self.lines_read += 1;
            let line = line
                .strip_suffix(b"\r\n")
                .or(line.strip_suffix(b"\n"))
                .unwrap_or(line);
            self.send(line)
                .await
                .map_err(|error| format!("line {}: {error}", self.lines_read))?;
        }
        Ok(())
    }

    async fn send(&mut self, line: &[u8]) -> Result<()> {
        let options = self.options;
        let needs_text = options.key_separator.is_some()
            || options.input.is_some()
            || self.encoder.has_value_schema() && !options.tombstone;
        if needs_text && line.trim_ascii().is_empty() {
            return Ok(());
        }

        if options.input.is_some() {
            let mut record = whole_records::parse(line, &self.encoder)?;
            record.topic = self.topic.clone();
            record.partition = options.partition;
            record.headers.extend_from_slice(&self.headers);
            let delivery = self
                .producer
                .enqueue(record.borrowed())
                .await
                .map_err(message)?;
            self.pending.push_back((self.lines_read, delivery));
            return Ok(());
        }

        let (key, value) = match &options.key_separator {
            Some(separator) => {
                let at = line
                    .windows(separator.len())
                    .position(|bytes| bytes == separator.as_bytes());
                let at = at.ok_or_else(|| format!("it lacks the key separator {separator:?}"))?;
                (Some(&line[..at]), &line[at + separator.len()..])
            }
            None => (options.key.as_deref().map(str::as_bytes), line),
        };
        let value = Some(value).filter(|value| !(options.tombstone && value.is_empty()));
        let key = key.map(|key| self.encoder.key(key)).transpose()?;
        let value = value.map(|value| self.encoder.value(value)).transpose()?;

        let mut record = BorrowedRecord::new(&self.topic, &[]);
        record.key = key.as_deref();
        record.value = value.as_deref();
        record.partition = options.partition;
        record.headers = &self.headers;

        let delivery = self.producer.enqueue(record).await.map_err(message)?;
        self.pending.push_back((self.lines_read, delivery));
        Ok(())
    }

    /// Awaits the outcome of the oldest pending record. Dropping the future loses no outcome.
    async fn await_oldest(&mut self) -> Result<()> {
        let Some((line, delivery)) = self.pending.front_mut() else {
            return Ok(());
        };
        let line = *line;

        // Once records arrive, a broker's restart is worth the producer's whole patience.
        let outcome = if self.stored > 0 {
            delivery.await
        } else {
            let outcome = while_reachable(async { Ok(delivery.await) }).await;
            outcome.inspect_err(|_| self.pending.clear())?
        };
        self.pending.pop_front();
        outcome.map_err(|error| {
            format!("line {line}: the record was not stored, though later ones may be: {error}")
        })?;
        self.stored += 1;
        Ok(())
    }
}

/// Parses `--key-separator`, in which `\t` is a tab.
fn separator(text: &str) -> Result<String> {
    if text.is_empty() {
        Err("it is empty".to_owned())
    } else {
        Ok(text.replace("\\t", "\t"))
    }
}

/// Passes the standard input on in pieces of whole lines, each as soon as no more input is at hand.
/// It ends at a line that is too long.
fn read_lines(pieces: &mpsc::Sender<io::Result<Vec<u8>>>, line_bytes_max: usize) {
    let mut input = BufReader::with_capacity(READ_BYTES, io::stdin());
    let mut piece = Vec::new();
    loop {
        let mut line = (&mut input).take(line_bytes_max as u64 + 1);
        let mut read = line.read_until(b'\n', &mut piece);
        if line.limit() == 0 {
            let sentence =
                format!("it has more than {line_bytes_max} bytes, the limit of a record");
            read = Err(io::Error::new(io::ErrorKind::FileTooLarge, sentence));
        }
        let has_ended = !matches!(read, Ok(1..));
        if has_ended || !input.buffer().contains(&b'\n') {
            let is_taken = pieces
                .blocking_send(read.map(|_| std::mem::take(&mut piece)))
                .is_ok();
            if has_ended || !is_taken {
                return;
            }
        }
    }
}

//! `ottla tail`

use std::fmt::Write as _;
use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write as _};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Parser;
use ottla_kafka::{Admin, ConsumerRecord};
use ottla_link::links::wait;
use ottla_service::command::Command;
use ottla_service::terminal::escape;
use serde_json::{Value, json};

use super::cluster::{ClusterOptions, describe_topic, while_reachable};
use super::records::{Ranges, Records, reader_config};
use super::schemas::Decoder;
use super::{Output, Result, message, time};
use crate::outages;

const COUNT_DEFAULT: usize = 10;

pub(crate) const TAIL: Command = Command {
    name: "tail",
    help: "\
Usage: ottla tail TOPIC [-n COUNT] [--since TIME] [-f] [OPTION]...

Prints the last committed records of all partitions, the oldest first: the key
and a tab if there is one, then the value. A record with a schema is shown as
JSON, and one that lacks its topic's schema is marked. It joins no group.

  ottla tail orders --since 1h -f

  -n, --count COUNT       The number of records; 10 unless a start is given.
  --from-beginning        All records.
  --since TIME            An age such as 15m, or 2027-01-03T09:00:00+09:00.
  -f, --follow            Goes on with new records, until Ctrl-C.
  -p, --partition INDEX   Only this partition.
  --offset OFFSET         Begins at this offset of the partition.
  -v, --verbose           Begins with the time, partition, offset and headers.
  -o, --output json       Prints each record as a line of JSON.
  --raw                   Prints only the values, into a pipe as they are stored.
  --schema-registry URL   The default is OTTLA_CONFIG's, or localhost's.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS and a login.",
    run: |arguments| super::run(&TAIL, arguments, run),
};

#[derive(Parser)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a flag of the command"
)]
struct Options {
    #[command(flatten)]
    cluster: ClusterOptions,
    topic: String,
    #[arg(short = 'n', long)]
    count: Option<usize>,
    #[arg(long, conflicts_with_all = ["count", "since"])]
    from_beginning: bool,
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    since: Option<i64>,
    #[arg(short, long)]
    follow: bool,
    #[arg(short, long, value_name = "INDEX")]
    partition: Option<i32>,
    #[arg(long, conflicts_with_all = ["from_beginning", "since"], value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    output: Output,
    #[arg(long, conflicts_with_all = ["verbose", "output", "schema_registry"])]
    raw: bool,
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
}

/// A writer of records to the standard output.
struct Printer<'a> {
    options: &'a Options,
    decoder: Decoder,
    out: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
    has_printed: bool,
    /// Whether a record without its topic's schema has been reported.
    has_warned: bool,
}

fn run(options: Options) -> Result<()> {
    let cluster = options.cluster.read()?;
    let config = reader_config(cluster.config()?);
    outages::warn_in_background();
    let admin = Admin::new(&config).map_err(message)?;
    let topic = wait(while_reachable(describe_topic(&admin, &options.topic)))?;
    let name = &topic.name;

    let is_wanted = |index: i32| options.partition.is_none_or(|wanted| wanted == index);
    let partitions = topic
        .partitions
        .iter()
        .filter(|partition| is_wanted(partition.partition));
    if let Some(offline) = partitions
        .clone()
        .find(|partition| partition.leader.is_none())
    {
        return Err(format!(
            "{name}-{} has no leader: -p reads another partition",
            offline.partition
        ));
    }

    let indexes: Vec<i32> = partitions.map(|partition| partition.partition).collect();
    if indexes.is_empty()
        && let Some(index) = options.partition
    {
        return Err(format!("{name} has no partition {index}"));
    }

    if options.offset.is_some() && indexes.len() > 1 {
        return Err(format!(
            "{name} has {} partitions: --offset needs -p INDEX",
            indexes.len()
        ));
    }

    let mut printer = Printer {
        options: &options,
        decoder: Decoder::new(&cluster, options.schema_registry.as_deref(), name)?,
        out: BufWriter::new(io::stdout().lock()),
        is_terminal: io::stdout().is_terminal(),
        has_printed: false,
        has_warned: false,
    };
    let records = Records {
        topic: &topic,
        since_ms: options.since,
        config,
    };

    let is_unlimited =
        options.from_beginning || options.since.is_some() || options.offset.is_some();
    let count = options.count.or((!is_unlimited).then_some(COUNT_DEFAULT));
    let ranges = wait(while_reachable(async {
        let mut ranges = records.ranges(&admin, &indexes).await?;
        if let Some(offset) = options.offset {
            start_at(&mut ranges, name, offset)?;
            if let Some(count) = count {
                records
                    .read_first(&ranges, count, &mut |record| printer.print(record))
                    .await?;
                return Ok(ranges);
            }
        } else if let Some(count) = count {
            ranges = records.last(&ranges, count).await?;
        }
        records
            .read(&ranges, &mut |record| printer.print(record))
            .await?;
        Ok(ranges)
    }))?;

    printer.flush()?;

    if options.follow {
        let mut print_all = |polled: &[ConsumerRecord]| {
            polled.iter().try_for_each(|record| printer.print(record))?;
            printer.flush()
        };
        return wait(records.follow(&admin, &ranges, options.partition.is_none(), &mut print_all));
    }

    if !printer.has_printed && count != Some(0) {
        eprintln!(
            "{name} has no committed records{}.",
            if options.offset.is_some() {
                " from there on"
            } else if options.since.is_some() {
                " since then"
            } else {
                ""
            }
        );
    }
    Ok(())
}

/// Lets the range of the only partition begin at `offset`.
fn start_at(ranges: &mut Ranges, topic: &str, offset: i64) -> Result<()> {
    for (index, range) in ranges {
        if !(range.start..=range.end).contains(&offset) {
            return Err(format!(
                "{topic}-{index} has no offset {offset}: its committed records begin at {} and end before {}",
                range.start, range.end
            ));
        }
        range.start = offset;
    }
    Ok(())
}

impl Printer<'_> {
    fn print(&mut self, record: &ConsumerRecord) -> Result<()> {
        self.has_printed = true;
        let value = record.value.as_deref();
        let line = if self.options.raw && !self.is_terminal {
            return check(
                self.out
                    .write_all(value.unwrap_or_default())
                    .and_then(|()| self.out.write_all(b"\n")),
            );
        } else if self.options.raw {
            text(value)
        } else if self.options.output.is_json() {
            self.to_json(record)?
        } else {
            self.to_text(record)?
        };
        check(writeln!(self.out, "{}", escape(&line)))?;

        let is_marked = self.options.verbose || self.options.output.is_json();
        if !is_marked && !self.options.raw && !self.has_warned && self.decoder.lacks_schema(record)
        {
            self.has_warned = true;
            let ConsumerRecord {
                topic,
                partition,
                offset,
                ..
            } = record;
            eprintln!(
                "WARN {topic}-{partition} at offset {offset} lacks the schema of {topic}-value: -v marks all such records"
            );
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        check(self.out.flush())
    }

    fn to_text(&self, record: &ConsumerRecord) -> Result<String> {
        let mut line = String::new();
        if self.options.verbose {
            let headers = record
                .headers
                .iter()
                .map(|(key, value)| format!(" {}={}", text(Some(key)), text(value.as_deref())));
            let time = time::format(record.timestamp);
            let mark = if self.decoder.lacks_schema(record) {
                " (lacks the schema)"
            } else {
                ""
            };
            _ = write!(
                line,
                "{time} {}@{}{mark}{}\t",
                record.partition,
                record.offset,
                String::from_iter(headers)
            );
        }

        if let Some(key) = &record.key {
            line += &self.decoder.key(record)?.unwrap_or_else(|| text(Some(key)));
            line.push('\t');
        }
        Ok(line
            + &self
                .decoder
                .value(record)?
                .unwrap_or_else(|| text(record.value.as_deref())))
    }

    /// Formats a record with the fields of `kafka-console-consumer --output json`.
    fn to_json(&self, record: &ConsumerRecord) -> Result<String> {
        let ConsumerRecord {
            topic,
            partition,
            offset,
            timestamp,
            key,
            value,
            headers,
            ..
        } = record;

        // The decoded JSON is not parsed again, which would round its decimals.
        let key = self
            .decoder
            .key(record)?
            .unwrap_or_else(|| json_of(key.as_deref()).to_string());
        let value = self
            .decoder
            .value(record)?
            .unwrap_or_else(|| json_of(value.as_deref()).to_string());
        let headers = Value::from_iter(headers.iter().map(
            |(key, value)| json!({"key": json_of(Some(key)), "value": json_of(value.as_deref())}),
        ));
        let mark = if self.decoder.lacks_schema(record) {
            r#","lacks_schema":true"#
        } else {
            ""
        };
        Ok(format!(
            r#"{{"topic":"{topic}","partition":{partition},"offset":{offset},"timestamp":{timestamp},"key":{key},"value":{value},"headers":{headers}{mark}}}"#
        ))
    }
}

/// Exits silently if the reader of the output has gone, as `head` does.
fn check(written: io::Result<()>) -> Result<()> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::exit(0),
        written => written.map_err(|error| format!("the output cannot be written: {error}")),
    }
}

/// Shows bytes without a schema as text, or in hexadecimal if they are none.
fn text(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else {
        return "null".to_owned();
    };
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => text.to_owned(),
        _ => bytes.iter().fold("0x".to_owned(), |mut digits, byte| {
            _ = write!(digits, "{byte:02x}");
            digits
        }),
    }
}

fn json_of(bytes: Option<&[u8]>) -> Value {
    let Some(bytes) = bytes else {
        return Value::Null;
    };
    str::from_utf8(bytes).map_or_else(
        |_| json!({"base64": BASE64_STANDARD.encode(bytes)}),
        Value::from,
    )
}

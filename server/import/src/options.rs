//! The command line.

use std::ops::RangeInclusive;

use encoding_rs::Encoding;

use crate::number::DecimalMark;
use crate::time::DateOrder;

pub const HELP: &str = "\
ottla import FILE --topic TOPIC [--key COLUMN]... [OPTION]...

Sends each row of a CSV file, or each object of a JSON file, to a topic.
It finds the encoding, the separator, the header and the types, and checks the
whole file before it sends anything. The FILE - is the standard input.

  --key COLUMN           The record's key. Several columns give a JSON object.
  --dry-run              Prints the records and sends nothing.
  --format avro          Registers the types, so that dates and decimals keep
                         them. Otherwise the records are JSON.
  --raw                  Sends JSON even if the topic has a registered schema.
  --resume LINE          Continues an interrupted import at this line.
  --bootstrap-server HOST:PORT, --command-config FILE
                         The cluster; localhost:9092 by default.
  --schema-registry URL  The default is OTTLA_CONFIG's, or localhost's.

These options decide what the file leaves open:

  --dates dmy|mdy|ymd    The order in a date such as 01/02/2024.
  --decimal point|comma  The decimal mark in a number such as 1,234.
  --text COLUMN          Keeps a column as text, with its spaces and letters.
  --keep-line-breaks     Keeps CR and CRLF within quotes from becoming LF.
  --null TEXT            A value that stands for none.
  --lines FIRST-[LAST]   Takes only these lines, as in 3-120.
  --header-line LINE     The line with the names; or else --columns NAME,...
  --short-rows           Takes rows that lack their last fields.
  --encoding NAME, --separator LETTER, --format csv|json
";

#[derive(clap::Parser)]
pub(crate) struct Options {
    #[arg(value_name = "FILE")]
    pub(crate) file: String,
    #[arg(long, required_unless_present = "dry_run")]
    pub(crate) topic: Option<String>,
    #[arg(long = "key", value_name = "COLUMN")]
    pub(crate) keys: Vec<String>,
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[arg(long, conflicts_with = "schema_registry")]
    pub(crate) raw: bool,
    #[arg(long, value_name = "URL")]
    pub(crate) schema_registry: Option<String>,
    #[arg(long, value_name = "LINE", default_value_t)]
    pub(crate) resume: u64,
    #[arg(short, long, value_name = "HOST:PORT")]
    pub(crate) bootstrap_server: Option<String>,
    #[arg(long, value_name = "FILE")]
    pub(crate) command_config: Option<String>,
    #[arg(long, value_name = "ORDER")]
    pub(crate) dates: Option<DateOrder>,
    #[arg(long, value_name = "MARK")]
    pub(crate) decimal: Option<DecimalMark>,
    #[arg(long = "text", value_name = "COLUMN")]
    pub(crate) texts: Vec<String>,
    #[arg(long = "null", value_name = "TEXT")]
    pub(crate) nulls: Vec<String>,
    #[arg(long, value_name = "FIRST-[LAST]", value_parser = lines)]
    pub(crate) lines: Option<RangeInclusive<u64>>,
    #[arg(long, value_name = "LINE", conflicts_with = "columns")]
    pub(crate) header_line: Option<u64>,
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,
    #[arg(long)]
    pub(crate) short_rows: bool,
    #[arg(long)]
    pub(crate) keep_line_breaks: bool,
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(crate) encoding: Option<&'static Encoding>,
    #[arg(long, value_name = "LETTER", value_parser = separator)]
    pub(crate) separator: Option<u8>,
    /// The file's format, the records' format, or both.
    #[arg(long = "format", value_name = "FORMAT")]
    pub(crate) formats: Vec<Format>,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    Csv,
    #[value(alias = "jsonl")]
    Json,
    Avro,
}

impl Options {
    pub(crate) fn wants_avro(&self) -> bool {
        self.formats.contains(&Format::Avro)
    }

    /// Returns whether the line is in the range of `--lines`, or no range is given.
    pub(crate) fn selects_line(&self, line: u64) -> bool {
        self.lines
            .as_ref()
            .is_none_or(|lines| lines.contains(&line))
    }
}

/// Parses the value of `--lines`, such as `3-120` or `3-`.
fn lines(text: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let range = text.split_once('-').and_then(|(first, last)| {
        Some(
            first.parse().ok()?..=if last.is_empty() {
                u64::MAX
            } else {
                last.parse().ok()?
            },
        )
    });
    range
        .filter(|range| !range.is_empty())
        .ok_or("it must be like 3-120, or 3- for all further lines")
}

/// Parses the name of a text encoding, including aliases such as `cp949` and `latin-1`.
fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    let name = name.to_ascii_lowercase();
    let label = match &*name {
        "cp949" | "ms949" => "euc-kr",
        "cp932" => "shift_jis",
        "latin-1" => "latin1",
        label => label,
    };
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or("it is no known encoding")
}

/// Parses a CSV field separator from the command line: one ASCII character, `tab` or `\t`.
fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [letter] if !b"\"\r\n".contains(letter) => Ok(*letter),
        _ => Err("it must be one ASCII letter, or tab"),
    }
}

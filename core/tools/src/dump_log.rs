//! `kafka-dump-log`: prints a log's files in the format of Apache Kafka's tool.
//!
//! It needs no cluster and no clock: a shell provides a store and prints the output. No file is
//! ever written.

#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::unwrap_used,
    clippy::expect_used
)]

mod batches;
mod complaints;
mod decoder;
mod entries;
mod indexes;
mod remote;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;

use std::fmt;

use ottla_log::txn_index::TXN_INDEX_ENTRY_SIZE;
use ottla_log::{AbortedTxn, LogStore, ReadOnly, StoreError, producer_snapshot};
use ottla_node::quorum::checkpoint::SnapshotId;
use ottla_record::{Compressors, RecordError};

use self::complaints::Mismatches;
use self::decoder::{Decoder, Plain};
use super::failure::Refusal;
use super::options::{OptionSpec, Options, Takes, flag, value};
use super::{Exit, KAFKA_VERSION, Output};

/// The name of the tool.
pub const DUMP_LOG: &str = "kafka-dump-log";

/// The parsed command line of `kafka-dump-log`.
#[derive(Clone, Debug)]
pub struct DumpLog {
    files: Vec<String>,
    /// Show records, not only batches.
    deep: bool,
    /// Show keys and values.
    data: bool,
    decoder: Decoder,
    skip_record_metadata: bool,
    index: IndexView,
    /// The most bytes to read from each log file (`--max-bytes`).
    bytes_max: i32,
    /// The most bytes to read for a batch that an index entry points at (`--max-message-size`).
    message_bytes_max: u64,
}

/// The compression codecs and working directory that the caller provides to `kafka-dump-log`.
#[derive(Clone, Copy, Debug)]
pub struct DumpLent<'a> {
    /// The compression codecs.
    pub compressors: &'a Compressors,
    /// The directory that relative paths start from.
    pub current_directory: &'a str,
}

/// Whether an index is printed or only checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IndexView {
    Entries,
    SanityCheck,
    /// Only compare it with its log.
    VerifyOnly,
}

const FILES: &str = "REQUIRED: The comma separated list of data and index log files to be dumped.";
const KEY_DECODER: &str = "Decodes keys: StringDecoder (the default), IntegerDecoder or LongDecoder of \
org.apache.kafka.tools.api. Other Java classes cannot be loaded.";
const VALUE_DECODER: &str = "The same of values.";

static SPECS: [OptionSpec; 17] = [
    flag(
        "cluster-metadata-decoder",
        "If set, log data will be parsed as cluster metadata records.",
    ),
    flag(
        "deep-iteration",
        "Shows each record. Automatically set if print-data-log is enabled.",
    ),
    value("files", "String: file1, file2, ...", FILES),
    flag("help", "Print usage information."),
    flag(
        "index-sanity-check",
        "Only the check that a broker makes of an index when it starts.",
    ),
    OptionSpec {
        name: "key-decoder-class",
        takes: Takes::MaybeValue("String"),
        help: KEY_DECODER,
    },
    value(
        "max-bytes",
        "Integer: size",
        "Reads so much of each .log file at most. (default: 2147483647)",
    ),
    value(
        "max-message-size",
        "Integer: size",
        "Size of largest message. (default: 5242880)",
    ),
    flag(
        "offsets-decoder",
        "Records are those of the __consumer_offsets topic.",
    ),
    flag(
        "print-data-log",
        "Shows keys and values. Automatically set if any decoder option is specified.",
    ),
    flag(
        "remote-log-metadata-decoder",
        "Records are those of the __remote_log_metadata topic.",
    ),
    flag(
        "share-group-state-decoder",
        "Records are those of the __share_group_state topic.",
    ),
    flag(
        "skip-record-metadata",
        "Skip metadata when printing records. This flag also skips control records.",
    ),
    flag(
        "transaction-log-decoder",
        "Records are those of the __transaction_state topic.",
    ),
    OptionSpec {
        name: "value-decoder-class",
        takes: Takes::MaybeValue("String"),
        help: VALUE_DECODER,
    },
    flag("verify-index-only", "Only compares an index with its log."),
    flag("version", "Display Kafka version."),
];

/// The default of `--max-message-size`, in bytes.
const MESSAGE_BYTES_MAX: i32 = 5 << 20;

const ABOUT: &str = "This tool helps to parse a log file and dump its contents to the console, useful for debugging a \
seemingly corrupt log segment.";

/// The decoder options. If several are given, the first in this list wins.
const DECODERS: [(&str, Decoder); 5] = [
    ("offsets-decoder", Decoder::Offsets),
    ("transaction-log-decoder", Decoder::Transactions),
    ("cluster-metadata-decoder", Decoder::ClusterMetadata),
    ("remote-log-metadata-decoder", Decoder::RemoteLogMetadata),
    ("share-group-state-decoder", Decoder::ShareGroups),
];

impl DumpLog {
    /// Parses the arguments.
    pub fn start(arguments: &[String]) -> Result<Self, Exit> {
        let usage = |message: String| Exit::usage(&[&SPECS], &message);
        let options = Options::parse(&[&SPECS], arguments).map_err(usage)?;
        if options.has("help") || arguments.is_empty() {
            return Err(usage(ABOUT.into()));
        }

        if options.has("version") {
            return Err(Exit {
                stdout: format!("{KAFKA_VERSION}\n"),
                stderr: String::new(),
                code: 0,
            });
        }

        let Some(files) = options.value("files") else {
            return Err(usage("Missing required argument \"[files]\"".into()));
        };
        let decoder = DECODERS
            .iter()
            .find(|(name, _)| options.has(name))
            .map(|(_, decoder)| *decoder);
        let plain = |option: &str| {
            match options.value(option) {
            None | Some("") => Ok(Plain::String),
            Some(class) => Plain::of_class(class).ok_or_else(|| {
                Exit::error(&format!(
                    "--{option} {class}: Java classes cannot be loaded here; StringDecoder, IntegerDecoder and \
                     LongDecoder of org.apache.kafka.tools.api are built in"
                ))
            }),
        }
        };

        let decoder = match decoder {
            Some(decoder) => decoder,
            None => Decoder::Plain {
                key: plain("key-decoder-class")?,
                value: plain("value-decoder-class")?,
            },
        };
        let data = decoder.is_for_internal_topic()
            || ["print-data-log", "value-decoder-class", "key-decoder-class"]
                .iter()
                .any(|option| options.has(option));
        let index = match (
            options.has("index-sanity-check"),
            options.has("verify-index-only"),
        ) {
            (true, _) => IndexView::SanityCheck,
            (_, true) => IndexView::VerifyOnly,
            (false, false) => IndexView::Entries,
        };

        let message_bytes_max: i32 = options
            .number("max-message-size")
            .map_err(usage)?
            .unwrap_or(MESSAGE_BYTES_MAX);
        Ok(Self {
            files: files
                .split(',')
                .filter(|file| !file.is_empty())
                .map(normalize_path)
                .collect(),
            deep: data || options.has("deep-iteration"),
            data,
            decoder,
            skip_record_metadata: options.has("skip-record-metadata"),
            index,
            bytes_max: options
                .number("max-bytes")
                .map_err(usage)?
                .unwrap_or(i32::MAX),
            message_bytes_max: u64::try_from(message_bytes_max).unwrap_or(0),
        })
    }

    /// Returns the paths of the files to dump.
    pub fn files(&self) -> &[String] {
        &self.files
    }

    /// Runs `kafka-dump-log` on the chosen files, and returns the exit code. `say` receives the
    /// output as it is produced. `lent` supplies the compression codecs and the working directory.
    pub fn run<S: LogStore>(
        &self,
        store: &mut S,
        lent: DumpLent<'_>,
        say: &mut dyn FnMut(Output),
    ) -> i32 {
        let mut store = ReadOnly(store);
        let mut dump = Dump {
            tool: self,
            store: &mut store,
            lent,
            say,
            complaints: Mismatches::default(),
        };
        for path in &self.files {
            if let Err(refusal) = dump.file(path) {
                dump.print_error(format!("ERROR {refusal}\n"));
                return 1;
            }
        }

        let complaints = dump.complaints.to_text();
        dump.print_error(complaints);
        0
    }
}

/// The state of one run of `kafka-dump-log`: its options, file access, output and the mismatches
/// found so far.
struct Dump<'a, S> {
    tool: &'a DumpLog,
    store: &'a mut S,
    lent: DumpLent<'a>,
    say: &'a mut dyn FnMut(Output),
    complaints: Mismatches,
}

impl<S: LogStore> Dump<'_, S> {
    /// Dumps one file according to its extension.
    fn file(&mut self, path: &str) -> Result<(), Refusal> {
        self.line(format_args!("Dumping {path}"));
        let name = path.rsplit('/').next().unwrap_or(path);
        match name.rsplit_once('.').map(|(_, extension)| extension) {
            Some("log") => {
                let base_offset = base_offset(name)?;
                self.line(format_args!("Log starting offset: {base_offset}"));
                self.batches(path)
            }
            Some("checkpoint") => {
                self.metadata_snapshot(name)?;
                self.batches(path)
            }
            Some("index") => self.offset_index(path, base_offset(name)?),
            Some("timeindex") => self.time_index(path, base_offset(name)?),
            Some("snapshot") => self.producers(path),
            Some("txnindex") => {
                base_offset(name)?;
                self.aborted_transactions(path)
            }
            _ => {
                self.print_error(format!("Ignoring unknown file {path}\n"));
                Ok(())
            }
        }
    }

    /// Prints the heading of a metadata snapshot, derived from its file name.
    fn metadata_snapshot(&mut self, name: &str) -> Result<(), Refusal> {
        if name == "bootstrap.checkpoint" {
            self.line(format_args!("KRaft bootstrap snapshot"));
            return Ok(());
        }

        let Some(id) = SnapshotId::parse(name) else {
            let message = format!("{name} is no snapshot's name");
            return Err(java_exception(
                "java.lang.StringIndexOutOfBoundsException",
                message,
            ));
        };

        self.line(format_args!(
            "Snapshot end offset: {}, epoch: {}",
            id.end_offset, id.epoch
        ));
        Ok(())
    }

    /// Prints the entries of a producer snapshot file.
    fn producers(&mut self, path: &str) -> Result<(), Refusal> {
        let bytes = self
            .store
            .read(path)
            .map_err(|error| storage_error(path, &error))?;
        let producers = match producer_snapshot::read(&bytes) {
            Ok(producers) => producers,
            Err(error) => {
                self.print_error(format!("{error}\n"));
                return Ok(());
            }
        };

        for (producer_id, producer) in producers {
            let first = optional(producer.current_txn_first_offset);
            let mut text = format!(
                "producerId: {producer_id} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {first} \
                 lastTimestamp: {}",
                producer.producer_epoch, producer.coordinator_epoch, producer.last_timestamp
            );

            if let Some(batch) = producer.batches.front() {
                text.push_str(&format!(
                    " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                    batch.first_sequence(),
                    batch.last_sequence,
                    batch.last_offset,
                    batch.offset_delta,
                    batch.timestamp
                ));
            }
            self.line(format_args!("{text}"));
        }
        Ok(())
    }

    /// Prints the entries of a `.txnindex` file, or nothing if it is missing.
    fn aborted_transactions(&mut self, path: &str) -> Result<(), Refusal> {
        let bytes = match self.store.read(path) {
            Ok(bytes) => bytes,
            Err(StoreError::NotFound) => return Ok(()),
            Err(error) => return Err(storage_error(path, &error)),
        };
        let mut text = String::new();

        // A truncated last entry is ignored. If a version is wrong, Apache Kafka prints no entry at
        // all.
        for entry in bytes.as_chunks().0 {
            let [high, low, ..]: [u8; TXN_INDEX_ENTRY_SIZE] = *entry;
            let version = i16::from_be_bytes([high, low]);
            let (0, Some(aborted)) = (version, AbortedTxn::from_array(entry)) else {
                let message = format!(
                    "Unexpected aborted transaction version {version} in transaction index {}, supported version range is 0 to 0",
                    self.absolute(path)
                );
                return Err(java_exception(
                    "org.apache.kafka.common.KafkaException",
                    message,
                ));
            };

            text.push_str(&format!(
                "version: {version} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}\n",
                aborted.producer_id, aborted.first_offset, aborted.last_offset, aborted.last_stable_offset
            ));
        }
        self.print(text);
        Ok(())
    }

    /// Opens a file for `kafka-dump-log` to print. The error names the path.
    fn open(&mut self, path: &str) -> Result<S::File, Refusal> {
        self.store
            .open(path)
            .map_err(|error| storage_error(path, &error))
    }

    /// Resolves a path against the working directory.
    fn absolute(&self, path: &str) -> String {
        if path.starts_with('/') {
            path.to_owned()
        } else {
            format!("{}/{path}", self.lent.current_directory)
        }
    }

    /// Writes text to the standard output of `kafka-dump-log`.
    fn print(&mut self, stdout: String) {
        (self.say)(Output {
            stdout,
            ..Output::default()
        });
    }

    /// Prints a line to standard output.
    fn line(&mut self, text: fmt::Arguments<'_>) {
        self.print(format!("{text}\n"));
    }

    /// Writes to standard error.
    fn print_error(&mut self, stderr: String) {
        (self.say)(Output {
            stderr,
            ..Output::default()
        });
    }
}

/// Builds the exception that Apache Kafka's tool would exit with.
fn java_exception(class: &str, message: impl Into<String>) -> Refusal {
    Refusal {
        class: class.to_owned(),
        message: message.into(),
    }
}

/// Converts a storage error to the matching Java exception.
fn storage_error(path: &str, error: &StoreError) -> Refusal {
    match error {
        StoreError::NotFound => java_exception("java.nio.file.NoSuchFileException", path),
        error => java_exception("java.io.IOException", format!("{path}: {error}")),
    }
}

/// Wraps a record decoding error in an `InvalidRecordException`.
fn unreadable_records(error: &RecordError) -> Refusal {
    java_exception(
        "org.apache.kafka.common.InvalidRecordException",
        error.to_string(),
    )
}

/// Parses the base offset in a file name, which is the part before the first dot.
fn base_offset(name: &str) -> Result<i64, Refusal> {
    let digits = name.split('.').next().unwrap_or(name);
    digits.parse().map_err(|_| {
        java_exception(
            "java.lang.NumberFormatException",
            format!("For input string: \"{digits}\""),
        )
    })
}

/// Formats a number as Java prints an `OptionalLong`.
fn optional(number: Option<i64>) -> String {
    number.map_or_else(
        || "OptionalLong.empty".to_owned(),
        |number| format!("OptionalLong[{number}]"),
    )
}

/// Normalizes a path as Java's `File` does, by removing doubled and trailing separators.
fn normalize_path(path: &str) -> String {
    let mut normal = String::with_capacity(path.len());
    for letter in path.chars().filter(|letter| *letter != '\0') {
        if letter != '/' || !normal.ends_with('/') {
            normal.push(letter);
        }
    }
    if normal.len() > 1 && normal.ends_with('/') {
        normal.pop();
    }
    normal
}

//! `FileStreamSourceConnector`. Its position counts bytes, where Java's counts characters and then
//! skips that many bytes.

use std::io;
use std::sync::Arc;

use encoding_rs::{Encoding, UTF_8};

use super::file_error;
use super::follower::{FileTailer, OpenFile};
use super::lines::FilePosition;
use crate::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, KAFKA_VERSION, Record,
    Result, Schema, SchemaAndValue, SourceOffset, SourceRecord, SourceTask, Task, json,
};

/// The maximum length of a line. By default a producer sends at most 1 MiB anyway.
const LINE_BYTES_MAX: usize = 64 << 20;
/// The key for the file's encoding. It is left out of the definition, which tools compare with
/// Java's.
const ENCODING: &str = "ottla.encoding";
/// The subject of the warning about an unterminated last line, shown after `UNFINISHED_MS`.
const UNFINISHED: &str = "last line";
const UNFINISHED_MS: i64 = 2000;
/// The subject of the warning about a file that does not exist.
const MISSING: &str = "missing file";
const FINGERPRINT: &str = "ottla_fingerprint_v1";

/// The source connector that turns each line of a file into a record, like Kafka's
/// `FileStreamSourceConnector`.
pub(crate) struct FileStreamSource;

impl Connector for FileStreamSource {
    fn class(&self) -> &str {
        "org.apache.kafka.connect.file.FileStreamSourceConnector"
    }

    fn version(&self) -> &str {
        KAFKA_VERSION
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        let file = ConfigKey::string("file").optional().path().high();
        let batch_size = ConfigKey::int("batch.size").default(2000).at_least(1).low();
        ConfigDef::new()
            .define(
                file.doc(
                    "The file to read, which may still grow. Without it, standard input is read.",
                ),
            )
            .define(
                ConfigKey::string("topic")
                    .non_empty()
                    .high()
                    .doc("The topic that gets a record for each line."),
            )
            .define(batch_size.doc("The most lines of one poll."))
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        encoding(config).err().into_iter().collect()
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let path = config.optional("file").map(str::to_owned);
        let offset = path
            .as_ref()
            .and_then(|path| context.offset(&json!({ "filename": path })));
        let mark = FilePosition {
            position: offset.as_ref().map_or(Ok(0), position)?,
            fingerprint: offset.and_then(|offset| {
                u64::from_str_radix(offset.get(FINGERPRINT)?.as_str()?, 16).ok()
            }),
        };
        Ok(Task::source(FileSourceTask {
            follower: FileTailer {
                path,
                file: None,
                mark,
                encoding: encoding(config)?,
                context: context.clone(),
            },
            topic: config.string("topic").into(),
            batch_size: config.int("batch.size").try_into().unwrap_or(1),
            marks_each_line: config.originals().contains_key("transforms"),
            schema: Schema::string(),
            was_missing: false,
            unfinished_since_ms: None,
        }))
    }

    fn alter_offsets(
        &self,
        config: &Config,
        offsets: &[SourceOffset],
        _: &Context,
    ) -> Result<bool> {
        if config.optional("file").is_none() {
            return Err(Error::setting(
                "file",
                "Offsets cannot be modified: standard input has none.",
            ));
        }

        for SourceOffset { partition, offset } in offsets {
            if offset.as_ref().map(position).transpose()?.is_some()
                && !partition.contains_key("filename")
            {
                return Err(Error::record(
                    "Partition objects should contain the key 'filename'",
                ));
            }
        }
        Ok(true)
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        config.optional("file").is_some()
    }

    fn is_exactly_once_by_default(&self, config: &crate::Properties) -> bool {
        config
            .get("file")
            .is_some_and(|file| !file.trim().is_empty())
    }
}

/// Extracts and validates the byte position in a source offset.
fn position(offset: &crate::Fields) -> Result<u64> {
    let problem = match offset.get("position").map(serde_json::Value::as_i64) {
        Some(Some(position @ 0..)) => return Ok(position.unsigned_abs()),
        Some(Some(_)) => {
            "The value for the 'position' key in the offset should be a non-negative value"
        }
        Some(None) => {
            "The value for the 'position' key in the offset is expected to be a Long value"
        }
        None => "Offset objects should either be null or contain the key 'position'",
    };
    Err(Error::record(problem))
}

/// A source task that tails a file, and produces each line as a record.
struct FileSourceTask {
    follower: FileTailer,
    topic: Arc<str>,
    batch_size: usize,
    /// Whether every record carries an offset, so that a transform's error can name the line.
    /// Without transforms, the offset of a poll's last line is enough.
    marks_each_line: bool,
    schema: Schema,
    was_missing: bool,
    /// When the unterminated last line was first seen.
    unfinished_since_ms: Option<i64>,
}

impl FileSourceTask {
    /// Returns the file's path, or `standard input`, for use in messages.
    fn name(&self) -> &str {
        self.follower.path.as_deref().unwrap_or("standard input")
    }

    /// Warns about an unterminated last line. It may still grow, so it is held back, as in Java.
    fn report_unfinished_line(&mut self) {
        let Some(OpenFile { lines, .. }) = &self.follower.file else {
            return;
        };
        let context = &self.follower.context;
        let position = lines.position();
        if lines.unfinished_bytes() > 0
            && context.now_ms() - *self.unfinished_since_ms.get_or_insert(context.now_ms())
                >= UNFINISHED_MS
        {
            let name = self.name();
            let text = format!(
                "The last line of {name}, from byte {position} on, is held back until it gets a line end."
            );
            context.warn(UNFINISHED, text);
        }
    }

    /// Converts up to one batch of buffered lines to records. A line that cannot be decoded is
    /// returned alone, as a failed record, so that the offsets of the lines before it are saved.
    fn records(&mut self) -> Result<Vec<SourceRecord>> {
        let name = self.name().to_owned();
        let mut records = Vec::new();
        let FileTailer {
            path,
            file: Some(OpenFile {
                lines, is_complete, ..
            }),
            context,
            ..
        } = &mut self.follower
        else {
            return Ok(records);
        };

        let encoding = lines.encoding;
        let first = lines.position();
        let timestamp = Some(context.now_ms());
        let record = |value| {
            SourceRecord::new(
                Record {
                    timestamp,
                    ..Record::new(self.topic.clone(), value)
                },
                None,
            )
        };

        while records.len() < self.batch_size
            && let Some((line, length)) = lines.peek(*is_complete)
        {
            let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(line)
            else {
                if records.is_empty() {
                    let error = Error::record(format!(
                        "The line at byte {first} of {name} is not {}. Name the file's encoding, such as CP949.",
                        encoding.name()
                    ));
                    records.push(
                        record(SchemaAndValue::schemaless(line.to_vec()))
                            .failed(error.with_key(ENCODING)),
                    );
                    lines.advance(length);
                }
                break;
            };

            let record = record(SchemaAndValue::new(self.schema.clone(), &*text));
            lines.advance(length);
            records.push(SourceRecord {
                source_offset: self
                    .marks_each_line
                    .then(|| offset(path.as_deref(), lines.mark())),
                ..record
            });
        }

        match records.last_mut() {
            Some(last) => last.source_offset = Some(offset(path.as_deref(), lines.mark())),
            None if lines.unfinished_bytes() > LINE_BYTES_MAX => {
                let message = format!(
                    "The line at byte {first} of {name} is longer than {LINE_BYTES_MAX} bytes."
                );
                return Err(Error::setting("file", message));
            }
            None => {}
        }
        Ok(records)
    }
}

impl SourceTask for FileSourceTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        loop {
            let records = self.records()?;
            if !records.is_empty() {
                if self.unfinished_since_ms.take().is_some() {
                    self.follower.context.warn(UNFINISHED, None);
                }
                return Ok(records);
            }

            let filled = self.follower.fill();
            let is_missing =
                matches!(&filled, Err(error) if error.kind() == io::ErrorKind::NotFound);
            if std::mem::replace(&mut self.was_missing, is_missing) != is_missing {
                let waiting = format!("{} does not exist. The task waits for it.", self.name());
                self.follower
                    .context
                    .warn(MISSING, is_missing.then_some(waiting));
            }

            match filled {
                Ok(true) => {}
                Ok(false) => {
                    self.report_unfinished_line();
                    return Ok(records);
                }
                Err(_) if is_missing => return Ok(records),
                Err(error) => return Err(file_error("read", self.name(), &error)),
            }
        }
    }
}

/// Builds the source offset from which reading a file resumes. It holds the byte position, and a
/// hash of the preceding bytes to detect a replaced file. For standard input, `path` is `None` and
/// the position is null, as in Java.
fn offset(
    path: Option<&str>,
    FilePosition {
        position,
        fingerprint,
    }: FilePosition,
) -> SourceOffset {
    let offset = match path.and(fingerprint) {
        Some(hash) => json!({ "position": position, FINGERPRINT: format!("{hash:x}") }),
        None => json!({ "position": null }),
    };
    SourceOffset::new(json!({ "filename": path }), offset)
}

/// Returns the configured character encoding of the source file, by default UTF-8.
fn encoding(config: &Config) -> Result<&'static Encoding> {
    let Some(name) = config.originals().get(ENCODING) else {
        return Ok(UTF_8);
    };
    let label = name.trim().to_ascii_lowercase();
    let label = match &*label {
        "cp949" | "ms949" => "euc-kr",
        "cp932" => "shift_jis",
        "latin-1" => "latin1",
        label => label,
    };
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or_else(|| Error::setting(ENCODING, format!("{name} is no known encoding.")))
}

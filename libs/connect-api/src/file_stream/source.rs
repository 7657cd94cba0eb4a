//! `FileStreamSourceConnector`. Its position counts bytes, where Java's counts characters and then
//! skips that many bytes.

use std::io::{self, Read};
use std::sync::Arc;

use super::file_error;
use super::lines::{Encoding, Lines};
use crate::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, KAFKA_VERSION, Record, Result,
    Schema, SchemaAndValue, SourceOffset, SourceRecord, SourceTask, Task, json,
};

/// The longest line. A producer sends no more than 1 MiB unless it is told to.
const LINE_BYTES_MAX: usize = 64 << 20;
/// A poll ends once it has this many bytes, whatever `batch.size` is.
const POLL_BYTES_MAX: u64 = 1 << 20;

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
            .define(file.doc("The file to read, which may still grow. Without it, standard input is read."))
            .define(
                ConfigKey::string("topic")
                    .non_empty()
                    .high()
                    .doc("The topic that gets a record for each line."),
            )
            .define(batch_size.doc("The most lines of one poll."))
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let path = config.optional("file").map(str::to_owned);
        let offset = path.as_ref().and_then(|path| context.offset(&json!({ "filename": path })));
        Ok(Task::source(FileSourceTask {
            position: offset.as_ref().map_or(Ok(0), position)?,
            path,
            topic: config.string("topic").into(),
            batch_size: config.int("batch.size").try_into().unwrap_or(1),
            marks_each_line: config.originals().contains_key("transforms"),
            schema: Schema::string(),
            lines: None,
            was_missing: false,
            context: context.clone(),
        }))
    }

    fn alter_offsets(&self, config: &Config, offsets: &[SourceOffset], _: &Context) -> Result<bool> {
        if config.optional("file").is_none() {
            return Err(Error::setting("file", "Offsets cannot be modified: standard input has none."));
        }
        for SourceOffset { partition, offset } in offsets {
            if offset.as_ref().map(position).transpose()?.is_some() && !partition.contains_key("filename") {
                return Err(Error::record("Partition objects should contain the key 'filename'"));
            }
        }
        Ok(true)
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        config.optional("file").is_some()
    }
}

fn position(offset: &crate::Fields) -> Result<u64> {
    let problem = match offset.get("position").map(serde_json::Value::as_i64) {
        Some(Some(position @ 0..)) => return Ok(position.unsigned_abs()),
        Some(Some(_)) => "The value for the 'position' key in the offset should be a non-negative value",
        Some(None) => "The value for the 'position' key in the offset is expected to be a Long value",
        None => "Offset objects should either be null or contain the key 'position'",
    };
    Err(Error::record(problem))
}

struct FileSourceTask {
    /// `None` for standard input.
    path: Option<String>,
    topic: Arc<str>,
    batch_size: usize,
    /// Only a transform fails on one line and not on the next, and its error is to say on which.
    /// Otherwise the offset of a poll's last line is enough.
    marks_each_line: bool,
    schema: Schema,
    /// Where to begin.
    position: u64,
    /// `None` until the file exists.
    lines: Option<Lines>,
    was_missing: bool,
    context: Context,
}

impl FileSourceTask {
    /// `None` while the file is too short to tell its encoding.
    fn open(&self) -> io::Result<Option<Lines>> {
        let files = self.context.files();
        let Some(path) = &self.path else {
            return Ok(Some(Lines::new(files.standard_input()?, Encoding::Utf8, 0)));
        };
        let mut start = Vec::new();
        files.open(path, 0)?.take(3).read_to_end(&mut start)?;
        let Some((encoding, mark_bytes)) = Encoding::of(&start) else { return Ok(None) };
        let position = self.position.max(mark_bytes);
        Ok(Some(Lines::new(files.open(path, position)?, encoding, position)))
    }

    fn name(&self) -> &str {
        self.path.as_deref().unwrap_or("standard input")
    }

    /// As in Java, standard input has an offset too, which says nothing.
    fn offset(&self, position: u64) -> SourceOffset {
        let position = self.path.as_ref().map(|_| position);
        SourceOffset::new(json!({ "filename": self.path }), json!({ "position": position }))
    }

    fn read(&self, lines: &mut Lines) -> Result<Vec<SourceRecord>> {
        let (mut records, first, timestamp) = (Vec::new(), lines.position(), Some(self.context.now_ms()));
        while records.len() < self.batch_size && lines.position() - first < POLL_BYTES_MAX {
            if let Some(line) = lines.next() {
                let value = SchemaAndValue::new(self.schema.clone(), &*line);
                let record = Record { timestamp, ..Record::new(self.topic.clone(), value) };
                records.push(SourceRecord::new(
                    record,
                    self.marks_each_line.then(|| self.offset(lines.position())),
                ));
            } else if lines.unfinished_bytes() > LINE_BYTES_MAX && records.is_empty() {
                let (position, name) = (lines.position(), self.name());
                let message =
                    format!("The line at byte {position} of {name} is longer than {LINE_BYTES_MAX} bytes.");
                return Err(Error::setting("file", message));
            } else if lines.unfinished_bytes() > LINE_BYTES_MAX
                || !lines.fill().map_err(|error| file_error("read", self.name(), &error))?
            {
                break;
            }
        }
        if let Some(last) = records.last_mut() {
            last.source_offset = Some(self.offset(lines.position()));
        }
        Ok(records)
    }
}

impl SourceTask for FileSourceTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let opened = match self.lines.take().map_or_else(|| self.open(), |lines| Ok(Some(lines))) {
            // A retriable error is logged, and once is enough.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let is_known = std::mem::replace(&mut self.was_missing, true);
                let waiting = format!("{} is not there. The task waits for it.", self.name());
                return if is_known { Ok(Vec::new()) } else { Err(Error::retriable(waiting)) };
            }
            opened => opened.map_err(|error| file_error("open", self.name(), &error))?,
        };
        let Some(mut lines) = opened else { return Ok(Vec::new()) };
        let records = self.read(&mut lines);
        self.lines = Some(lines);
        records
    }
}

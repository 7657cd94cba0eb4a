//! `FileStreamSinkConnector`.

use std::io::Write;

use ottla_formats::java;

use super::file_error;
use crate::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, KAFKA_VERSION, Result,
    SinkRecord, SinkTask, SourceOffset, Task, Value,
};

/// The sink connector that corresponds to Kafka's `FileStreamSinkConnector`.
pub(crate) struct FileStreamSink;

impl Connector for FileStreamSink {
    fn class(&self) -> &str {
        "org.apache.kafka.connect.file.FileStreamSinkConnector"
    }

    fn version(&self) -> &str {
        KAFKA_VERSION
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Sink
    }

    fn definition(&self) -> ConfigDef {
        let file = ConfigKey::string("file").optional().path().high();
        ConfigDef::new()
            .define(file.doc("The file to append to. Without it, standard output is written."))
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let (name, output) = match config.optional("file") {
            Some(path) => (path, context.files().append(path)),
            None => ("standard output", context.files().standard_output()),
        };
        let output = output.map_err(|error| file_error("open", name, &error))?;
        Ok(Task::sink(FileSinkTask {
            name: name.to_owned(),
            output,
            lines: String::new(),
            is_dirty: false,
        }))
    }

    fn alter_offsets(&self, _: &Config, _: &[SourceOffset], _: &Context) -> Result<bool> {
        Ok(true)
    }
}

/// The task of the file stream sink connector, which writes each record as a line of text.
struct FileSinkTask {
    name: String,
    output: Box<dyn Write>,
    /// Buffers a batch for a single write, so that the lines of several tasks do not interleave.
    lines: String,
    is_dirty: bool,
}

impl SinkTask for FileSinkTask {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.lines.clear();
        for record in records {
            match &record.value.value {
                Value::String(text) => self.lines.push_str(text),
                other => self
                    .lines
                    .push_str(&java::to_string(record.value.schema.as_ref(), other)),
            }
            self.lines.push('\n');
        }

        self.is_dirty |= !records.is_empty();
        self.output
            .write_all(self.lines.as_bytes())
            .map_err(|error| file_error("write", &self.name, &error))
    }

    fn flush(&mut self) -> Result<()> {
        if std::mem::take(&mut self.is_dirty) {
            self.output
                .flush()
                .map_err(|error| file_error("write", &self.name, &error))?;
        }
        Ok(())
    }
}

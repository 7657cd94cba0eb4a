//! Confluent's `DatagenConnector`: random records of an Avro schema, for demos and tests.
//!
//! Each record is generated from a seed in the previous record's offset, so a restarted task
//! continues the same sequence.

mod generator;
mod quickstart;
mod rule;
#[cfg(test)]
mod tests;
mod text;

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::rng::Rng;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, Header, Properties,
    Record, Result, Schema, SchemaAndValue, SourceOffset, SourceRecord, SourceTask, Task, Value,
    json,
};
use ottla_formats::codec::{Codec, Options};
use ottla_formats::parsed::MAX_SCHEMA_BYTES;
use ottla_formats::{Format, ParsedSchema};

use self::generator::Generator;

const SCHEMA_KEYS: [&str; 3] = ["schema.string", "schema.filename", "quickstart"];
const KEY_FIELD: &str = "schema.keyfield";
const TASK_ID: &str = "task.id";
const GENERATION: &str = "task.generation";
const ITERATION: &str = "current.iteration";
const SEED: &str = "random.seed";

/// The maximum number of records in one poll. A poll also ends at `MAX_POLL_BYTES`.
const MAX_POLL_RECORDS: usize = 500;
const MAX_POLL_BYTES: usize = 1 << 20;
/// The most lost time that a paused or delayed task catches up on.
const MAX_CATCH_UP_MS: f64 = 100.0;

/// The source connector that generates random sample records from an Avro schema.
pub(crate) struct DatagenConnector;

impl Connector for DatagenConnector {
    fn class(&self) -> &str {
        "io.confluent.kafka.connect.datagen.DatagenConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        let text = |name: &str, doc: &str| ConfigKey::string(name).default("").high().doc(doc);
        ConfigDef::new()
            .define(
                ConfigKey::string("kafka.topic")
                    .non_empty()
                    .high()
                    .doc("The topic to write to."),
            )
            .define(
                ConfigKey::long("max.interval")
                    .default(500)
                    .high()
                    .doc("The longest pause between two records of a task, in ms."),
            )
            .define(
                ConfigKey::int("iterations")
                    .default(-1)
                    .high()
                    .doc("The records of each task; without end unless it is above 0."),
            )
            .define(text(
                "schema.string",
                "An Avro schema of a record, with arg.properties.",
            ))
            .define(text("schema.filename", "A file with such a schema.").path())
            .define(text(KEY_FIELD, "The field whose value is the key."))
            .define(
                text("quickstart", "The name of a schema that is built in.")
                    .recommend(&quickstart::names()),
            )
            .define(
                ConfigKey::long(SEED)
                    .optional()
                    .low()
                    .doc("The same seed gives the same records."),
            )
    }

    fn validate(&self, config: &Config, context: &Context) -> Vec<Error> {
        let drawn = RecordGenerator::new(config, context)
            .and_then(|records| records.draw(&mut Rng::from_seed(0), 0));
        Vec::from_iter(drawn.err())
    }

    fn task_configs(
        &self,
        config: &Config,
        tasks_max: usize,
        _: &Context,
    ) -> Result<Vec<Properties>> {
        let task = |id: usize| {
            config
                .originals()
                .clone()
                .into_iter()
                .chain([(TASK_ID.to_owned(), id.to_string())])
        };
        Ok((0..tasks_max).map(|id| task(id).into_map()).collect())
    }

    fn supports_exactly_once(&self, _: &Config) -> bool {
        true
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let id = config
            .originals()
            .get(TASK_ID)
            .and_then(|id| id.parse().ok())
            .unwrap_or(0_i64);
        let saved = context.offset(&json!({TASK_ID: id})).unwrap_or_default();
        let saved = |key| saved.get(key)?.as_i64();
        let first_seed = if config.has(SEED) {
            config.long(SEED)
        } else {
            context.now_ms()
        };
        Ok(Task::source(DatagenTask {
            records: RecordGenerator::new(config, context)?,
            id,
            generation: saved(GENERATION).unwrap_or(0),
            iteration: saved(ITERATION).unwrap_or(0).max(0),
            iterations: Some(config.long("iterations"))
                .filter(|count| *count > 0)
                .unwrap_or(i64::MAX),
            seed: saved(SEED).unwrap_or(first_seed ^ id.rotate_left(48)),
            max_interval_ms: config.long("max.interval").max(0) as f64,
            due_ms: context.now_ms() as f64,
            context: context.clone(),
        }))
    }
}

/// A generator of random records for the datagen connector, with the configured schema, key field
/// and topic.
struct RecordGenerator {
    generator: Generator,
    codec: Codec,
    schema: Schema,
    key_index: Option<usize>,
    topic: Arc<str>,
    /// The configuration key that supplied the schema, for error messages.
    source: &'static str,
}

impl RecordGenerator {
    /// Creates a generator of random records from the Avro schema that the connector's
    /// configuration selects. Fails unless exactly one schema setting is given.
    fn new(config: &Config, context: &Context) -> Result<Self> {
        let given: Vec<_> = SCHEMA_KEYS
            .into_iter()
            .filter(|key| config.optional(key).is_some())
            .collect();
        let [source] = given[..] else {
            let message = format!("Must set exactly one of {}", SCHEMA_KEYS.join(", "));
            return Err(Error::setting(
                *given.first().unwrap_or(&SCHEMA_KEYS[2]),
                message,
            ));
        };

        let wrong = |error: &dyn std::fmt::Display| Error::setting(source, error);
        let (text, key_field) = match (source, config.string(source)) {
            ("quickstart", name) => quickstart::find(name).map_err(|error| wrong(&error))?,
            ("schema.filename", path) => (
                read_schema_file(context, path)
                    .map_err(|error| wrong(&format!("{path}: {error}")))?,
                "",
            ),
            (_, text) => (text.to_owned(), ""),
        };
        let parsed =
            ParsedSchema::parse(Format::Avro, &text, &[]).map_err(|error| wrong(&error))?;
        let record = parsed
            .name()
            .ok_or_else(|| wrong(&"The schema must be that of a record."))?;
        let codec = Codec::new(&parsed, Options::default()).map_err(|error| wrong(&error))?;
        let schema = codec.schema().map_err(|error| wrong(error))?.clone();
        let key_field = config
            .optional(KEY_FIELD)
            .or(Some(key_field).filter(|name| !name.is_empty()));
        let key_index = key_field.map(|name| {
            schema
                .field(name)
                .map(|field| field.index())
                .ok_or_else(|| {
                    Error::setting(KEY_FIELD, format!("{record} has no field '{name}'."))
                })
        });

        let key_index = key_index.transpose()?;
        let generator = Generator::new(&parsed).map_err(|error| wrong(&error))?;
        Ok(Self {
            generator,
            codec,
            schema,
            key_index,
            topic: config.string("kafka.topic").into(),
            source,
        })
    }

    /// Generates a record, and returns it with the size of its Avro-encoded value.
    fn draw(&self, random: &mut Rng, iteration: i64) -> Result<(Record, usize)> {
        let payload = self
            .generator
            .draw(random, iteration)
            .map_err(|error| Error::setting(self.source, error))?;
        let value = self
            .codec
            .decode(&payload)
            .map_err(|error| Error::setting(self.source, error))?;
        let key = match (self.key_index, &value) {
            (Some(index), Value::Struct(fields)) => SchemaAndValue::new(
                self.schema.fields()[index].schema().clone(),
                fields[index].clone(),
            ),
            _ => SchemaAndValue::new(Schema::string().optional(), Value::Null),
        };
        Ok((
            Record::new(
                self.topic.clone(),
                SchemaAndValue::new(self.schema.clone(), value),
            )
            .with_key(key),
            payload.len(),
        ))
    }
}

/// Reads a schema file as text, up to a size limit.
fn read_schema_file(context: &Context, path: &str) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    // Twice the bound, since the file may be in UTF-16.
    context
        .files()
        .open(path, 0)?
        .take(2 * MAX_SCHEMA_BYTES as u64 + 2)
        .read_to_end(&mut bytes)?;
    Ok(ottla_text::encoding::decode(&bytes))
}

/// A source task of the Datagen connector, which produces random test records.
struct DatagenTask {
    records: RecordGenerator,
    id: i64,
    generation: i64,
    iteration: i64,
    iterations: i64,
    seed: i64,
    max_interval_ms: f64,
    due_ms: f64,
    context: Context,
}

impl SourceTask for DatagenTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let now_ms = self.context.now_ms() as f64;
        let mut records = Vec::new();
        let mut bytes = 0;
        self.due_ms = self
            .due_ms
            .clamp(now_ms - MAX_CATCH_UP_MS, now_ms + self.max_interval_ms);

        while self.due_ms <= now_ms
            && self.iteration < self.iterations
            && records.len() < MAX_POLL_RECORDS
            && bytes < MAX_POLL_BYTES
        {
            let mut random = Rng::from_seed(self.seed as u64);
            let (mut record, size) = self.records.draw(&mut random, self.iteration)?;
            let header = |(key, number): (&str, i64)| Header {
                key: key.to_owned(),
                data: SchemaAndValue::new(Schema::int64(), number),
            };
            record.headers = [
                (GENERATION, self.generation),
                (TASK_ID, self.id),
                (ITERATION, self.iteration),
            ]
            .map(header)
            .into();

            records.push(SourceRecord::new(record, None));
            self.seed = random.next_u64() as i64;
            self.iteration += 1;
            bytes += size;
            self.due_ms += self.max_interval_ms * rule::random_fraction(&mut random);
        }

        if let Some(last) = records.last_mut() {
            let offset = json!({GENERATION: self.generation.saturating_add(1), ITERATION: self.iteration, SEED: self.seed});
            last.source_offset = Some(SourceOffset::new(json!({TASK_ID: self.id}), offset));
        }
        Ok(records)
    }

    fn idle(&self) -> Duration {
        let wait_ms = if self.iteration < self.iterations {
            self.due_ms - self.context.now_ms() as f64
        } else {
            f64::MAX
        };
        Duration::from_millis(wait_ms.ceil().clamp(1.0, 1000.0) as u64)
    }
}

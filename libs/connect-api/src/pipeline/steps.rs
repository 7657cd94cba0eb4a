//! A task's transforms and converters ("steps"): their configuration and their instances.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::change_events::{ROW_HEADER, TABLE_HEADER};
use ottla_formats::topic::to_json;

use super::failure::{Failure, Stage, describe_format};
use super::truncates::{self, is_broadcast_truncate};
use crate::catalogue::aliases;
use crate::host::TRUNCATE_HEADER;
use crate::host::{ConsumedRecord, ProducedRecord};
use crate::{
    Catalogue, Context, Converter, ConverterPlugin, Error, ErrorKind, Header, Plugin, Predicate,
    PredicatePlugin, Properties, Record, Result, Role, SchemaAndValue, SourceOffset, Transform,
    TransformPlugin,
};

/// The transforms and converters that the worker applies to a task's records. Any that run beside
/// the task in a separate plugin process are left out.
#[derive(Debug)]
pub struct Steps {
    pub(crate) transforms: Vec<TransformStep>,
    /// The converters, in the order of [`Role::ALL`]. With `None`, the task handles raw bytes.
    pub(crate) converters: [Option<Step<ConverterPlugin>>; 3],
    pub(crate) keeps_truncates: bool,
}

impl Steps {
    /// Stops the transforms and converters from replacing a null by its field's default, unless
    /// their settings ask for that.
    pub fn keep_nulls(&mut self) {
        self.set_default("replace.null.with.default", "false");
        self.set_default("ignore.default.for.nullables", "true");
    }

    /// Preserves the precision of schemaless JSON numbers, by having the converter use a decimal
    /// where a double would round. Does nothing if the pipeline has transforms, since they expect
    /// doubles.
    pub fn keep_digits(&mut self) {
        if self.transforms.is_empty() {
            self.set_default(crate::converters::KEEP_DIGITS, "true");
        }
    }

    /// Lets the worker's `JsonConverter` take records without an envelope, for a sink that needs no
    /// schema. A converter that the connector names keeps its rules.
    pub fn make_envelopes_optional(&mut self) {
        let converters = self.converters.iter_mut().flatten();
        for step in converters.filter(|step| step.is_inherited) {
            let key = crate::converters::OPTIONAL_ENVELOPE;
            step.settings.insert(key.to_owned(), "true".to_owned());
        }
    }

    /// Sets `key` for every transform and converter that has no value for it.
    fn set_default(&mut self, key: &str, value: &str) {
        let transforms = self
            .transforms
            .iter_mut()
            .map(|step| &mut step.transform.settings);
        for settings in transforms.chain(
            self.converters
                .iter_mut()
                .flatten()
                .map(|step| &mut step.settings),
        ) {
            settings
                .entry(key.to_owned())
                .or_insert_with(|| value.to_owned());
        }
    }

    /// Makes `TRUNCATE` change events pass the transforms that would drop or refuse them.
    pub fn keep_truncates(&mut self) {
        self.keeps_truncates = true;
        self.set_default(crate::transforms::KEEP_TRUNCATES, "true");
    }

    /// Makes the task receive header values as raw bytes, unless the connector configures its own
    /// header converter. The worker's default converter would alter them, for example reading `007`
    /// as 7.
    pub fn keep_header_bytes(&mut self) {
        self.converters[2].take_if(|step| step.is_inherited);
    }
}

impl Catalogue {
    /// Predicts the topic to which the transforms in `config` route each of `topics`, by passing a
    /// dummy record through them. An entry is `None` if that record is dropped. Transforms that are
    /// unknown, or fail on the dummy's bytes value, are skipped.
    pub fn destinations(
        &self,
        config: &Properties,
        topics: &[&str],
        context: &Context,
    ) -> Vec<Option<Arc<str>>> {
        let steps = aliases(config, "transforms")
            .filter_map(|alias| self.transform_step(alias, config).ok());
        let mut steps =
            Vec::from_iter(steps.filter_map(|step| ConditionalTransform::new(step, context).ok()));
        let mut destination = |topic: &str| {
            let mut record = Record::new(topic, SchemaAndValue::schemaless(Bytes::new()));
            record.timestamp = Some(0);
            for step in &mut steps {
                record = step.apply(record.clone()).unwrap_or(Some(record))?;
            }
            Some(record.topic)
        };
        topics.iter().map(|topic| destination(topic)).collect()
    }
}

/// A configured transform, with the optional predicate that decides whether it applies and that
/// predicate's `negate` setting.
#[derive(Debug)]
pub(crate) struct TransformStep {
    pub(crate) transform: Step<TransformPlugin>,
    pub(crate) predicate: Option<Step<PredicatePlugin>>,
    pub(crate) negate: bool,
}

/// A transform, predicate or converter plugin with its settings.
#[derive(Debug)]
pub(crate) struct Step<P> {
    pub(crate) plugin: P,
    /// The prefix of its keys in the connector's configuration, including the final dot.
    pub(crate) prefix: String,
    pub(crate) settings: Properties,
    /// Whether the class and the settings come from the worker's configuration.
    pub(crate) is_inherited: bool,
}

impl<F: ?Sized> Step<Plugin<F>> {
    /// Returns the full configuration key of the plugin's setting `name`, by adding the plugin's
    /// prefix.
    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the configuration key that sets the plugin's class, such as `value.converter` or
    /// `transforms.x.type`.
    pub(crate) fn class_key(&self) -> String {
        match self.prefix.strip_suffix(".converter.") {
            Some(part) if !part.contains('.') => format!("{part}.converter"),
            _ => self.key("type"),
        }
    }

    /// Makes a plugin's error name the full configuration key that the user should fix, such as
    /// `transforms.mask.fields` instead of `fields`. A permanent error that names no key is
    /// attributed to the key that selects the plugin's class.
    pub(crate) fn with_config_key(&self, error: Error) -> Error {
        let mut error = error.below(&self.prefix);
        if error.is_permanent() {
            error.key.get_or_insert_with(|| self.class_key());
            if self.is_inherited {
                let key = self.class_key();
                error = error.and(format_args!(
                    "The connector has no {key} of its own, so the class and its settings are the worker's."
                ));
            }
        }
        error
    }

    /// Converts this plugin's error into a report that a record failed at `stage` of the pipeline.
    /// The report names the plugin's class and the configuration key that the user should change.
    fn failure(&self, stage: Stage, error: Error) -> Box<Failure> {
        Box::new(Failure {
            stage,
            class: self.plugin.class.clone(),
            error: self.with_config_key(error),
            exception: None,
        })
    }
}

/// A task's instantiated transforms and converters.
pub(super) struct Chain {
    transforms: Vec<ConditionalTransform>,
    key: Conversion,
    value: Conversion,
    header: Conversion,
    keeps_truncates: bool,
}

/// A transform instance with its optional predicate.
struct ConditionalTransform {
    step: Step<TransformPlugin>,
    transform: Box<dyn Transform>,
    predicate: Option<(Step<PredicatePlugin>, Box<dyn Predicate>)>,
    negate: bool,
}

/// The optional converter for one part of a record: its key, its value or its headers. If there is
/// no converter, that part's bytes pass through unchanged.
struct Conversion {
    role: Role,
    converter: Option<(Step<ConverterPlugin>, Box<dyn Converter>)>,
}

impl Chain {
    /// Instantiates the transforms and the key, value and header converters that `steps`
    /// configures.
    pub(super) fn new(steps: Steps, context: &Context) -> Result<Self> {
        let transforms = steps
            .transforms
            .into_iter()
            .map(|step| ConditionalTransform::new(step, context));
        let [key, value, header] = steps.converters;
        Ok(Self {
            transforms: transforms.collect::<Result<_>>()?,
            key: Conversion::new(Role::Key, key, context)?,
            value: Conversion::new(Role::Value, value, context)?,
            header: Conversion::new(Role::Header, header, context)?,
            keeps_truncates: steps.keeps_truncates,
        })
    }

    /// Transforms and serializes a source record. Returns `None` if a transform drops it.
    pub(super) fn encode(
        &mut self,
        record: Record,
        offset: Option<&SourceOffset>,
    ) -> Result<Option<ProducedRecord>, Box<Failure>> {
        for ConditionalTransform {
            transform,
            predicate,
            ..
        } in &mut self.transforms
        {
            transform.set_source_offset(offset);
            if let Some((_, predicate)) = predicate.as_mut() {
                predicate.set_source_offset(offset);
            }
        }

        self.transform(record)?
            .map(|record| {
                let row = captured_row(&record);
                let mut produced = self.serialize(record)?;
                produced
                    .headers
                    .extend(row.map(|row| (ROW_HEADER.to_owned(), Some(row.into()))));
                Ok(produced)
            })
            .transpose()
    }

    /// Serializes a record with the converters, without applying transforms.
    pub(super) fn serialize(&mut self, record: Record) -> Result<ProducedRecord, Box<Failure>> {
        let Record {
            topic,
            partition,
            key,
            value,
            timestamp,
            headers,
            ..
        } = record;
        let header = |Header { key, data }| {
            self.header
                .for_header(&key)
                .encode(&topic, &data, &mut Vec::new())
                .map(|bytes| (key, bytes))
        };
        let mut headers = headers.into_iter().map(header).collect::<Result<_, _>>()?;
        let key = self.key.encode(&topic, &key, &mut headers)?;
        let value = self.value.encode(&topic, &value, &mut headers)?;
        Ok(ProducedRecord {
            topic,
            partition,
            timestamp,
            key,
            value,
            headers,
        })
    }

    /// Deserializes and transforms a consumed record. Returns `None` if a transform drops it.
    pub(super) fn decode(
        &mut self,
        consumed: &ConsumedRecord,
    ) -> Result<Option<Record>, Box<Failure>> {
        let topic = &consumed.partition.topic;
        let is_truncate = consumed
            .headers
            .iter()
            .any(|(key, _)| key == TRUNCATE_HEADER);
        let is_unwrapped_truncate =
            is_truncate && consumed.value.as_ref().is_none_or(Bytes::is_empty);
        if is_unwrapped_truncate && !self.keeps_truncates {
            return Ok(None);
        }

        let key = match self
            .key
            .decode(topic, consumed.key.as_ref(), &consumed.headers)
        {
            // The worker's key for a compacted topic has not passed a converter.
            Err(failure) if is_truncate && failure.error.kind == ErrorKind::Record => {
                SchemaAndValue::NULL
            }
            key => key?,
        };
        let value = if is_unwrapped_truncate {
            SchemaAndValue::NULL
        } else {
            self.value
                .decode(topic, consumed.value.as_ref(), &consumed.headers)?
        };
        let header = |(key, bytes): &(String, Option<Bytes>)| {
            Ok(Header {
                key: key.clone(),
                data: self
                    .header
                    .for_header(key)
                    .decode(topic, bytes.as_ref(), &[])?,
            })
        };

        let headers = consumed
            .headers
            .iter()
            .map(header)
            .collect::<Result<_, Box<Failure>>>()?;
        for ConditionalTransform {
            transform,
            predicate,
            ..
        } in &mut self.transforms
        {
            transform.set_original_partition(&consumed.partition);
            if let Some((_, predicate)) = predicate.as_mut() {
                predicate.set_original_partition(&consumed.partition);
            }
        }

        self.transform(Record {
            topic: topic.clone(),
            partition: Some(consumed.partition.partition),
            offset: Some(consumed.offset),
            key,
            value,
            timestamp: consumed.timestamp.filter(|timestamp| *timestamp >= 0),
            headers,
        })
    }

    /// Applies the transforms in order. Returns `None` if one drops the record.
    fn transform(&mut self, mut record: Record) -> Result<Option<Record>, Box<Failure>> {
        let is_truncate = self.keeps_truncates && is_broadcast_truncate(&record);
        for conditional in &mut self.transforms {
            let changed = if is_truncate {
                conditional.apply_to_truncate(record)?
            } else {
                conditional.apply(record)?
            };
            match changed {
                Some(changed) => record = changed,
                None => return Ok(None),
            }
        }
        Ok(Some(record))
    }
}

impl ConditionalTransform {
    /// Instantiates a transform and its optional predicate from their settings.
    fn new(
        TransformStep {
            transform: step,
            predicate,
            negate,
        }: TransformStep,
        context: &Context,
    ) -> Result<Self> {
        let transform = step
            .plugin
            .create(&step.settings, context)
            .map_err(|error| step.with_config_key(error))?;
        let predicate = predicate.map(|step| match step.plugin.create(&step.settings, context) {
            Ok(predicate) => Ok((step, predicate)),
            Err(error) => Err(step.with_config_key(error)),
        });
        Ok(Self {
            step,
            transform,
            predicate: predicate.transpose()?,
            negate,
        })
    }

    /// Applies the transform unless its predicate excludes the record. Returns `None` if the
    /// transform drops it.
    fn apply(&mut self, record: Record) -> Result<Option<Record>, Box<Failure>> {
        if self.excludes(&record)? {
            return Ok(Some(record));
        }
        self.transform
            .apply(record)
            .map_err(|error| self.step.failure(Stage::Transformation, error))
    }

    /// Routes or filters a `TRUNCATE` as the transform does its table's rows. A transform that
    /// needs a row leaves it unchanged.
    fn apply_to_truncate(&mut self, record: Record) -> Result<Option<Record>, Box<Failure>> {
        if self.excludes(&record)? {
            return Ok(Some(record));
        }

        let failure = |error| self.step.failure(Stage::Transformation, error);
        truncates::check_routing(&self.step, &record).map_err(failure)?;
        if truncates::unwraps(&self.step) {
            return Ok(truncates::unwrap(&self.step, record));
        }
        match self.transform.apply(record.clone()) {
            // The event is for every partition, whichever one a transform chooses.
            Ok(changed) => Ok(changed.map(|changed| Record {
                partition: record.partition,
                ..changed
            })),
            Err(error) if error.is_permanent() => Ok(Some(record)),
            Err(error) => Err(failure(error)),
        }
    }

    /// Tells whether the transform has a predicate that excludes the record.
    fn excludes(&mut self, record: &Record) -> Result<bool, Box<Failure>> {
        let Some((step, predicate)) = &mut self.predicate else {
            return Ok(false);
        };
        let holds = predicate
            .test(record)
            .map_err(|error| step.failure(Stage::Transformation, error))?;
        Ok(holds == self.negate)
    }
}

impl Conversion {
    /// Creates the pipeline stage that converts one part of a record, such as its key or value, as
    /// `role` says. `step` holds the converter plugin and its settings, if there is one.
    fn new(role: Role, step: Option<Step<ConverterPlugin>>, context: &Context) -> Result<Self> {
        let converter = step.map(
            |step| match step.plugin.create(&step.settings, role, context) {
                Ok(converter) => Ok((step, converter)),
                Err(error) => Err(step.with_config_key(error)),
            },
        );
        Ok(Self {
            role,
            converter: converter.transpose()?,
        })
    }

    /// Tells the converter the name of the header that it converts next.
    fn for_header(&mut self, name: &str) -> &mut Self {
        if let Some((_, converter)) = &mut self.converter {
            converter.set_header_name(name);
        }
        self
    }

    /// Serialises a key, value or header value with the converter, which may add to `headers`.
    /// Without a converter, bytes pass through unchanged.
    fn encode(
        &mut self,
        topic: &str,
        data: &SchemaAndValue,
        headers: &mut Vec<(String, Option<Bytes>)>,
    ) -> Result<Option<Bytes>, Box<Failure>> {
        let Some((step, converter)) = &mut self.converter else {
            return Ok(data.value.as_bytes().cloned());
        };
        converter
            .encode_with_headers(topic, data, headers)
            .map_err(|error| step.failure(self.role.into(), error))
    }

    /// Deserialises a key, value or header value with the converter. Without a converter, returns
    /// the bytes as a schemaless value.
    fn decode(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        headers: &[(String, Option<Bytes>)],
    ) -> Result<SchemaAndValue, Box<Failure>> {
        let Some((step, converter)) = &mut self.converter else {
            return Ok(SchemaAndValue::schemaless(bytes.cloned()));
        };
        converter
            .decode_with_headers(topic, bytes, headers)
            .map_err(|error| {
                let error = match bytes {
                    Some(bytes) if error.kind == ErrorKind::Record => {
                        error.and(describe_format(bytes))
                    }
                    _ => error,
                };
                step.failure(self.role.into(), error)
            })
    }
}

/// Returns the values of the key, if `record` is a change in its captured table's own topic. They
/// are taken after the transforms, which may have masked them.
fn captured_row(record: &Record) -> Option<String> {
    let table = record.headers.iter().rfind(|it| it.key == TABLE_HEADER)?;
    let key = &record.key;
    (table.data.value.as_str() == Some(&*record.topic) && !key.value.is_null())
        .then(|| to_json(key.schema.as_ref(), &key.value))
}

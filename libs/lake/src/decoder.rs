//! A record's value by the table's mode, and the choice of that mode.

use std::sync::Arc;

use iceberg::spec::PrimitiveType;
use ottla_kafka::ConsumerRecord;
use ottla_schema::codec::Codec;
use ottla_schema::json::Mapping;
use ottla_schema::registry::{self, Deserializer, ErrorKind, Opened, Registry};
use ottla_schema::{Format, wire};

use crate::columns::{Columns, Object, VALUE, size_in_columns};
use crate::error::{Error, Result};
use crate::settings::Mode;

/// The values by which `auto` judges a topic.
const SAMPLE_MAX: usize = 100;
/// A larger value goes to the table of errors, unless the mode is `raw`.
const VALUE_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(crate) struct Decoder {
    topic: String,
    pub(crate) mode: Option<Mode>,
    deserializer: Option<Deserializer>,
    /// The schema whose columns were declared last.
    declared: Option<Arc<Codec>>,
}

/// The reason why a record has no row.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// The record is at fault.
    Bad(String),
    /// Nothing is known about the record, so it must not be skipped.
    Failed(Error),
}

impl Decoder {
    pub(crate) fn new(
        topic: &str,
        mode: Option<Mode>,
        registry: Option<Arc<dyn Registry>>,
        is_restricted: bool,
    ) -> Self {
        let mut settings = registry::Settings::default();
        settings.options.ignore_default_for_nullables = true;
        settings.options.use_optional_for_nonrequired = true;
        let deserializer =
            registry.map(|registry| Deserializer::new(registry, settings).only_of_topics(is_restricted));
        Self { topic: topic.to_owned(), mode, deserializer, declared: None }
    }

    /// Whether the next call may ask the registry, which blocks.
    pub(crate) fn may_block(&self) -> bool {
        self.deserializer.is_some() && matches!(self.mode, None | Some(Mode::Registry))
    }

    /// Without a mode yet, takes the one that at least half of the first values fit.
    pub(crate) fn choose_mode(&mut self, records: &[ConsumerRecord]) -> Result {
        if self.mode.is_some() {
            return Ok(());
        }
        let (mut count, mut registered, mut objects) = (0, 0, 0);
        let values = records.iter().filter_map(|record| Some((record, record.value.as_deref()?)));
        for (record, value) in values.take(SAMPLE_MAX) {
            count += 1;
            objects += usize::from(Object::new(value).is_ok());
            match self.deserializer.as_ref().map(|_| self.open(record, value)) {
                Some(Ok(opened)) => registered += usize::from(opened.read().is_ok()),
                Some(Err(Refusal::Failed(error))) => return Err(error),
                _ => {}
            }
        }
        let fitting = [(Mode::Registry, registered), (Mode::Json, objects), (Mode::Raw, count)];
        self.mode =
            fitting.into_iter().find(|(_, fits)| count > 0 && fits * 2 >= count).map(|(mode, _)| mode);
        if let Some(mode) = self.mode {
            let is_framed =
                records.iter().filter_map(|it| it.value.as_deref()).all(|it| wire::split(it).is_ok());
            let lacks_registry = is_framed && self.deserializer.is_none();
            let advice =
                if lacks_registry { "; its records may name schemas: see schema.registry.url" } else { "" };
            tracing::info!("{}: the table's mode is {}{advice}", self.topic, mode.name());
        }
        Ok(())
    }

    /// Sets the columns of the record's row. After a refusal no column has changed.
    pub(crate) fn decode(&mut self, record: &ConsumerRecord, columns: &mut Columns) -> Result<(), Refusal> {
        let (Some(value), Some(mode)) = (record.value.as_deref(), self.mode) else { return Ok(()) };
        match mode {
            Mode::Raw => columns.set_bytes(VALUE, PrimitiveType::Binary, value).map_err(Refusal::Failed),
            _ if value.len() > VALUE_BYTES_MAX => Err(too_large()),
            Mode::Json => Object::new(value).map(|object| columns.set_json(object)).map_err(Refusal::Bad),
            Mode::Registry => self.decode_registered(self.open(record, value)?, columns),
        }
    }

    fn open<'a>(&self, record: &ConsumerRecord, value: &'a [u8]) -> Result<Opened<'a>, Refusal> {
        let missing =
            || Error::Table("the table's mode is registry, and the lake has no schema.registry.url".into());
        let deserializer = self.deserializer.as_ref().ok_or_else(|| Refusal::Failed(missing()))?;
        let header = record.headers.iter().rfind(|(key, _)| key == wire::header_name(false));
        let opened = deserializer.open(&self.topic, value, header.and_then(|(_, id)| id.as_deref()));
        opened.map_err(|error| match error.kind {
            ErrorKind::Data | ErrorKind::NotFound | ErrorKind::Refused => bad(error),
            _ => Refusal::Failed(error.into()),
        })
    }

    fn decode_registered(&mut self, opened: Opened<'_>, columns: &mut Columns) -> Result<(), Refusal> {
        let Opened { codec, payload, .. } = opened;
        let value = codec.decode(payload).map_err(bad)?;
        if size_in_columns(&value) > VALUE_BYTES_MAX {
            return Err(too_large());
        }
        let is_json = codec.parsed().format() == Format::Json;
        if let Ok(schema) = codec.schema() {
            if !self.declared.as_ref().is_some_and(|declared| Arc::ptr_eq(declared, &codec)) {
                columns.declare(schema, is_json);
                self.declared = Some(Arc::clone(&codec));
            }
            if !is_json {
                columns.set_value(schema, &value);
                return Ok(());
            }
        }
        // JSON may have properties that its schema does not name, and a type that contains itself
        // has no columns to declare.
        let json = match is_json {
            true => payload.to_vec(),
            false => Mapping::default().numeric_decimals(true).encode(None, &value).map_err(bad)?,
        };
        let wrapped = || [format!("{{\"{VALUE}\":").as_bytes(), &json, b"}"].concat();
        match Object::new(&json) {
            Ok(object) => columns.set_json(object),
            Err(_) => columns.set_json(Object::new(&wrapped()).map_err(Refusal::Bad)?),
        }
        Ok(())
    }
}

fn bad(reason: impl std::fmt::Display) -> Refusal {
    Refusal::Bad(reason.to_string())
}

fn too_large() -> Refusal {
    bad(format_args!("the value has more than {VALUE_BYTES_MAX} bytes"))
}

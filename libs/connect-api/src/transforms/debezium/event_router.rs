//! `EventRouter`: a row that is inserted into an outbox table becomes the message that it holds.

use std::sync::Arc;

use super::is_envelope;
use super::json_payload::ExpansionOptions;
use crate::pipeline::is_broadcast_truncate;
use crate::transforms::extract_field::extract;
use crate::transforms::fields::{
    NullReplacement, SchemaCache, colon_parts, derive_struct_schema, require_field,
    validated_struct,
};
use crate::transforms::routers::RegexRouter;
use crate::{
    Config, ConfigDef, ConfigKey, Error, Header, Record, Result, Schema, SchemaAndValue, Transform,
    Value,
};

const ID: &str = "table.field.event.id";
const KEY: &str = "table.field.event.key";
const PAYLOAD: &str = "table.field.event.payload";
const TIMESTAMP: &str = "table.field.event.timestamp";
const VERSION: &str = "table.field.event.schema.version";
const ADDITIONAL: &str = "table.fields.additional.placement";
const MISSING: &str = "table.field.additional.missing";
const ON_UPDATE: &str = "table.op.invalid.behavior";
const ROUTE_BY: &str = "route.by.field";
const REGEX: &str = "route.topic.regex";
const REPLACEMENT: &str = "route.topic.replacement";
const TOMBSTONES: &str = "route.tombstone.on.empty.payload";

/// Defines the configuration keys of Debezium's outbox `EventRouter` transform.
pub(super) fn definition() -> ConfigDef {
    let text = |key: &str, default: &str, doc: &str| {
        ConfigKey::string(key).default(default).low().doc(doc)
    };
    let optional = |key: &str, doc: &str| ConfigKey::string(key).optional().doc(doc);
    let additional = ConfigKey::list(ADDITIONAL)
        .default("")
        .check(|item| AdditionalField::new(item).map(drop))
        .high();
    let table = [
        text(ID, "id", "The column for the header id."),
        text(KEY, "aggregateid", "The column for the record's key."),
        text(
            "table.field.event.type",
            "type",
            "Not used, as in Debezium.",
        ),
        text(PAYLOAD, "payload", "The column for the record's value."),
        optional(
            TIMESTAMP,
            "A column for the record's timestamp, instead of the time of the change event.",
        ),
        additional
            .doc("More columns as COLUMN:PLACE[:NAME], for the header, envelope or partition."),
        text(
            MISSING,
            "error",
            "Whether one of those that the table lacks is an error.",
        )
        .one_of(&["error", "ignore"]),
        optional(
            VERSION,
            "A column with the version of the envelope's schema.",
        ),
        text(
            ON_UPDATE,
            "warn",
            "With fatal an update of the table is a bad record; otherwise it is dropped.",
        )
        .one_of(&["warn", "error", "fatal"]),
    ];

    let router = [
        text(
            ROUTE_BY,
            "aggregatetype",
            "The column from which the topic is made.",
        ),
        text(
            REGEX,
            "(?<routedByValue>.*)",
            "A regular expression of Java for that column's text.",
        )
        .pattern(),
        text(
            REPLACEMENT,
            "outbox.event.${routedByValue}",
            "The topic, with groups of that expression.",
        ),
        ConfigKey::boolean(TOMBSTONES)
            .default(false)
            .doc("Whether an empty payload gives a tombstone."),
    ];

    ConfigDef::new()
        .group("Table", table.into_iter().chain(ExpansionOptions::keys()))
        .group("Router", router)
        .only("field.name.adjustment.mode", "none")
        .not_built(&["tracing."])
}

/// Debezium's outbox event router, which turns a row inserted into an outbox table into the message
/// that it holds.
pub(super) struct EventRouter {
    config: Config,
    additional: Vec<AdditionalField>,
    expansion: Option<ExpansionOptions>,
    router: RegexRouter,
    /// The envelope schemas, keyed by their unnamed form. As in Debezium, an envelope keeps the
    /// name from its first route.
    envelopes: SchemaCache,
}

/// An item of `table.fields.additional.placement`: an outbox column to use as a header, as a field
/// of the output value or as the partition.
struct AdditionalField {
    column: String,
    place: Placement,
    name: Arc<str>,
}

/// The place where Debezium's outbox event router puts an extra table column: in a header, in the
/// value's envelope, or as the record's partition number.
#[derive(Clone, Copy, PartialEq)]
enum Placement {
    Header,
    Envelope,
    Partition,
}

impl AdditionalField {
    /// Parses `COLUMN:PLACE` or `COLUMN:PLACE:NAME`, where the place is `header`, `envelope` or
    /// `partition`.
    fn new(item: &str) -> Result<Self, String> {
        let parts: Vec<_> = colon_parts(item).into_iter().map(str::trim).collect();
        let ([column @ name, place] | [column, place, name]) = parts[..] else {
            return Err(format!(
                "{item} is neither COLUMN:PLACE nor COLUMN:PLACE:NAME"
            ));
        };
        let place = match place.to_ascii_lowercase().as_str() {
            "header" => Placement::Header,
            "envelope" => Placement::Envelope,
            "partition" => Placement::Partition,
            _ => {
                return Err(format!(
                    "The place {place} is none of header, envelope and partition"
                ));
            }
        };

        Ok(Self {
            column: column.to_owned(),
            place,
            name: name.into(),
        })
    }
}

/// A row of the outbox table.
struct Row {
    schema: Schema,
    values: Vec<Value>,
}

impl Row {
    /// Returns the schema and value of the outbox row's column `name`. If it is missing, the error
    /// names `key` as the setting to change.
    fn column(&self, name: &str, key: &str) -> Result<SchemaAndValue> {
        let field = require_field(&self.schema, name, key)?;
        Ok(SchemaAndValue::new(
            field.schema().clone(),
            self.values[field.index()].clone(),
        ))
    }

    /// Reads the nullable `INT32` column `name`. `key` is the setting that chose this column, and
    /// is named in errors.
    fn int32(&self, name: &str, key: &str) -> Result<Option<i32>> {
        match self.column(name, key)?.value {
            Value::Int32(number) => Ok(Some(number)),
            Value::Null => Ok(None),
            _ => Err(Error::record(format!("Field '{name}' is not of type INT32")).with_key(key)),
        }
    }
}

impl EventRouter {
    /// Creates Debezium's outbox event router transform from its settings.
    pub(super) fn new(config: &Config) -> Result<Self> {
        Ok(Self {
            config: config.clone(),
            additional: config
                .list(ADDITIONAL)
                .iter()
                .flat_map(|item| AdditionalField::new(item))
                .collect(),
            expansion: ExpansionOptions::from_config(config),
            router: RegexRouter::with_keys(config, REGEX, REPLACEMENT)?,
            envelopes: SchemaCache::default(),
        })
    }

    /// Returns the value and schema of one column of the outbox row. The column's name is the value
    /// of the setting `key`.
    fn column(&self, row: &Row, key: &str) -> Result<SchemaAndValue> {
        row.column(self.config.string(key), key)
    }

    /// Returns the outbox row's event timestamp in milliseconds, or `None` if no timestamp column
    /// is configured or its value is null.
    fn timestamp(&self, row: &Row) -> Result<Option<i64>> {
        if !self.config.has(TIMESTAMP) {
            return Ok(None);
        }

        let SchemaAndValue { schema, value } = self.column(row, TIMESTAMP)?;
        match (schema.as_ref().and_then(Schema::name), value) {
            (_, Value::Null) => Ok(None),
            (Some("io.debezium.time.Timestamp"), Value::Int64(ms)) => Ok(Some(ms)),
            (Some("io.debezium.time.MicroTimestamp"), Value::Int64(us)) => Ok(Some(us / 1_000)),
            (Some("io.debezium.time.NanoTimestamp"), Value::Int64(ns)) => Ok(Some(ns / 1_000_000)),
            (name, value) => {
                let message = format!(
                    "Unsupported field type {} for event timestamp",
                    name.unwrap_or(value.kind())
                );
                Err(Error::record(message).with_key(TIMESTAMP))
            }
        }
    }

    /// Copies the outbox columns listed in `table.fields.additional.placement` to their
    /// destinations. Headers and the partition are set on `record`. Columns meant for the record's
    /// value are returned.
    fn place_additional(
        &self,
        row: &Row,
        record: &mut Record,
    ) -> Result<Vec<(Arc<str>, SchemaAndValue)>> {
        let mut of_envelope = Vec::new();
        let may_lack = self.config.string(MISSING) == "ignore";
        for AdditionalField {
            column,
            place,
            name,
        } in &self.additional
        {
            match place {
                _ if may_lack && row.schema.field(column).is_none() => {}
                Placement::Header => record.headers.push(Header {
                    key: name.to_string(),
                    data: row.column(column, ADDITIONAL)?,
                }),
                Placement::Envelope => {
                    of_envelope.push((name.clone(), row.column(column, ADDITIONAL)?));
                }
                Placement::Partition => record.partition = row.int32(column, ADDITIONAL)?,
            }
        }
        Ok(of_envelope)
    }

    /// Builds the struct that Debezium's outbox router emits as a message's value, with one field
    /// for each of `columns`. Its schema name is that of `row` with `route` inserted, so `a.Value`
    /// routed to `orders` becomes `a.orders.Value`.
    fn envelope(
        &mut self,
        row: &Row,
        route: &str,
        columns: Vec<(Arc<str>, SchemaAndValue)>,
    ) -> Result<SchemaAndValue> {
        let version = self
            .config
            .optional(VERSION)
            .map(|name| row.int32(name, VERSION))
            .transpose()?
            .flatten();
        let (fields, values): (Vec<_>, _) = columns
            .into_iter()
            .filter_map(|(name, data)| Some(((name, data.schema?), data.value)))
            .unzip();
        let nameless =
            derive_struct_schema(&Schema::structure::<&str>([]).with_version(version), fields)?;
        let name = || match row
            .schema
            .name()
            .map(|name| name.rsplit_once('.').ok_or(name))
        {
            Some(Ok((package, simple))) => format!("{package}.{route}.{simple}"),
            Some(Err(simple)) => format!("{route}.{simple}"),
            None => route.to_owned(),
        };

        validated_struct(
            self.envelopes
                .lookup_or_derive(&nameless, || Ok(nameless.clone().with_name(name())))?,
            values,
        )
    }
}

impl Transform for EventRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        match record.value.get("op").and_then(Value::as_str) {
            _ if record.value.value.is_null() => return Ok(None),
            _ if !is_envelope(&record.value) => return Ok(Some(record)),
            Some("u") if self.config.string(ON_UPDATE) == "fatal" => {
                return Err(
                    Error::record("A row of the outbox table was updated.").with_key(ON_UPDATE)
                );
            }
            Some("u" | "d") => return Ok(None),
            // Java fails on a TRUNCATE, which Debezium sends only on request.
            Some("t") if is_broadcast_truncate(&record) => return Ok(None),
            _ => {}
        }

        let changed_ms = record.value.get("ts_ms").and_then(Value::as_i64);
        let after = extract(
            std::mem::take(&mut record.value),
            "after",
            NullReplacement(true),
        )?;
        let schema = after.schema.unwrap_or_else(Schema::string);
        let row = Row {
            values: NullReplacement(true).fields(&schema, after.value, "Read Outbox Event")?,
            schema,
        };
        let Value::String(route) = self.column(&row, ROUTE_BY)?.value else {
            return Err(
                Error::record("The column for the topic holds no string.").with_key(ROUTE_BY)
            );
        };

        record.key = self.column(&row, KEY)?;
        record.partition = None;
        record.timestamp = self.timestamp(&row)?.or(changed_ms);
        record.headers.push(Header {
            key: "id".to_owned(),
            data: self.column(&row, ID)?,
        });

        let mut columns = self.place_additional(&row, &mut record)?;
        let payload = self.column(&row, PAYLOAD)?;
        let is_empty = payload.value.is_null()
            || payload
                .value
                .as_str()
                .is_some_and(|text| text.trim().is_empty());
        let expanded = self.expansion.zip(payload.value.as_str());
        let expanded = expanded
            .and_then(|(expansion, text)| expansion.apply(self.config.string(PAYLOAD), text));
        let payload = expanded.unwrap_or(payload);
        let value = if self
            .additional
            .iter()
            .any(|additional| additional.place == Placement::Envelope)
        {
            columns.insert(0, ("payload".into(), payload));
            self.envelope(&row, &route, columns)?
        } else {
            payload
        };

        record.value = if is_empty && self.config.boolean(TOMBSTONES) {
            SchemaAndValue::NULL
        } else {
            value
        };
        record.topic = route;
        self.router.apply(record)
    }
}

//! `ExtractNewRecordState`: the row of a change event, without its envelope.

use std::sync::Arc;

use ottla_formats::Field;

use super::is_envelope;
use crate::transforms::KEEP_TRUNCATES;
use crate::transforms::fields::{
    NullReplacement, SchemaCache, colon_parts, derive_struct_schema, name_and_schema,
    require_field, validated_struct,
};
use crate::transforms::replace_field::Selection;
use crate::{
    Config, ConfigDef, ConfigKey, Error, Header, Properties, Record, Result, Schema,
    SchemaAndValue, Transform, Value,
};

const PURPOSE: &str = "source field insertion";
const MODE: &str = "delete.tombstone.handling.mode";

/// Defines the configuration keys of Debezium's `ExtractNewRecordState` transform.
pub(super) fn definition() -> ConfigDef {
    let modes = [
        "drop",
        "tombstone",
        "rewrite",
        "rewrite-with-tombstone",
        "delete-to-tombstone",
    ];
    let mode = ConfigKey::string(MODE).default("tombstone").one_of(&modes).doc(
        "What a delete becomes: nothing, a record without a value, or the old row with __deleted=true, which \
         rewrite-with-tombstone follows with Debezium's tombstone.",
    );
    let references = |key: &str, what: &str| {
        let check = |item: &str| match colon_parts(item).len() {
            ..=2 => Ok(()),
            _ => Err(format!("Unexpected field name: {item}")),
        };
        let doc = format!(
            "Fields of the envelope that become {what}, such as op, table or source.ts_ms:NAME."
        );
        ConfigKey::list(key).default("").check(check).low().doc(doc)
    };

    let prefix = |key: &str| {
        ConfigKey::string(key)
            .default("__")
            .low()
            .doc("What their names begin with.")
    };
    let route = ConfigKey::string("route.by.field").default("").low();
    let header = ConfigKey::string("drop.fields.header.name")
        .optional()
        .low();
    let from_key = ConfigKey::boolean("drop.fields.from.key")
        .default(false)
        .low();
    let compatible = ConfigKey::boolean("drop.fields.keep.schema.compatible")
        .default(true)
        .low();
    ConfigDef::new()
        .define(mode)
        .define(route.doc("A column whose text becomes the record's topic."))
        .define(references("add.fields", "fields of the row"))
        .define(prefix("add.fields.prefix"))
        .define(references("add.headers", "headers"))
        .define(prefix("add.headers.prefix"))
        .define(header.doc("A header that lists fields to drop."))
        .define(from_key.doc("Whether they are dropped from the key too."))
        .define(compatible.doc("Whether only optional fields are dropped."))
        .define(NullReplacement::config_key())
}

/// The way in which `ExtractNewRecordState` treats a Debezium delete event: dropping it, turning it
/// into a tombstone, or rewriting it as a row marked as deleted.
#[derive(Clone, Copy, PartialEq)]
enum DeleteHandling {
    Drop,
    Tombstone,
    Rewrite,
    DeleteToTombstone,
}

/// Reads from the configuration how delete events are handled, and whether tombstones are kept.
/// Debezium 2's `delete.handling.mode` and `drop.tombstones` are accepted too.
fn delete_handling(config: &Config) -> Result<(DeleteHandling, bool)> {
    let old = ConfigDef::new()
        .define(
            ConfigKey::string("delete.handling.mode")
                .default("drop")
                .one_of(&["drop", "rewrite", "none"]),
        )
        .define(ConfigKey::boolean("drop.tombstones").default(true));
    let is_set = |key: &str| config.originals().contains_key(key);
    let mut name = config.string(MODE);
    let mut keeps_tombstones = config.string(MODE) == "rewrite-with-tombstone";
    let old = (!is_set(MODE))
        .then(|| old.parse(config.originals()))
        .transpose()?;

    // `drop.tombstones=true` alone changes nothing, as in Debezium 3.
    if let Some(old) = old
        .as_ref()
        .filter(|old| is_set("delete.handling.mode") || !old.boolean("drop.tombstones"))
    {
        name = old.string("delete.handling.mode");
        keeps_tombstones = !old.boolean("drop.tombstones");
    }

    let mode = match name {
        "drop" => DeleteHandling::Drop,
        "tombstone" | "none" => DeleteHandling::Tombstone,
        "delete-to-tombstone" => DeleteHandling::DeleteToTombstone,
        _ => DeleteHandling::Rewrite,
    };
    Ok((mode, keeps_tombstones))
}

/// Tells whether `ExtractNewRecordState` with these settings leaves no trace of a delete.
pub(crate) fn drops_deletes(settings: &Properties) -> bool {
    let config = definition().parse(settings);
    let handling = config.and_then(|config| delete_handling(&config));
    matches!(handling, Ok((DeleteHandling::Drop, false)))
}

/// Debezium's transform that replaces a change event's envelope with the changed row itself.
pub(super) struct ExtractNewRecordState {
    mode: DeleteHandling,
    keeps_tombstones: bool,
    keeps_truncates: bool,
    route_by: Option<String>,
    fields: Vec<FieldReference>,
    headers: Vec<FieldReference>,
    drop_header: Option<String>,
    drops_from_key: bool,
    drops_only_optional: bool,
    defaults: NullReplacement,
    /// The output schemas, keyed by the envelope's schema.
    schemas: SchemaCache,
}

impl ExtractNewRecordState {
    /// Creates Debezium's transform that flattens a change event to the row's new state, from its
    /// settings.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let (mode, keeps_tombstones) = delete_handling(config)?;
        let references = |key: &str| {
            let prefix = config.string(&format!("{key}.prefix"));
            config
                .list(key)
                .iter()
                .map(|item| FieldReference::new(prefix, item))
                .collect()
        };
        Ok(Self {
            mode,
            keeps_tombstones,
            keeps_truncates: config.originals().contains_key(KEEP_TRUNCATES),
            route_by: config.optional("route.by.field").map(str::to_owned),
            fields: references("add.fields"),
            headers: references("add.headers"),
            drop_header: config
                .optional("drop.fields.header.name")
                .map(str::to_owned),
            drops_from_key: config.boolean("drop.fields.from.key"),
            drops_only_optional: config.boolean("drop.fields.keep.schema.compatible"),
            defaults: NullReplacement::from_config(config),
            schemas: SchemaCache::default(),
        })
    }

    /// Builds the flattened value of a Debezium change event: `row` plus the fields listed in
    /// `add.fields`. If deletes are handled by `rewrite`, also adds the flag `__deleted`.
    /// `envelope` and `rest` are the original event's schema and field values.
    fn build_value(
        &mut self,
        envelope: &Schema,
        rest: &[Value],
        row: SchemaAndValue,
        is_delete: bool,
    ) -> Result<SchemaAndValue> {
        let rewrites = self.mode == DeleteHandling::Rewrite;
        let schema = row.schema.as_ref().unwrap_or(envelope);
        let mut values =
            NullReplacement(self.defaults.0 && rewrites).fields(schema, row.value, PURPOSE)?;
        if rewrites {
            values.push(is_delete.to_string().into());
        }

        let added: Vec<_> = self
            .fields
            .iter()
            .filter_map(|added| Some((added, added.find(envelope, rest)?)))
            .collect();
        values.extend(added.iter().map(|(_, (_, value))| (*value).clone()));

        let updated = self.schemas.lookup_or_derive(envelope, || {
            let deleted = rewrites.then(|| ("__deleted".into(), Schema::string().optional()));
            let added = added
                .iter()
                .map(|(added, (field, _))| (added.name.clone(), optional_copy(field)));
            derive_struct_schema(
                schema,
                schema
                    .fields()
                    .iter()
                    .map(name_and_schema)
                    .chain(deleted)
                    .chain(added),
            )
        })?;
        validated_struct(updated, values)
    }

    /// Sets the record's topic from the column that `route.by.field` names, unless it is null or
    /// blank.
    fn route(&self, row: &SchemaAndValue, record: &mut Record) -> Result<()> {
        let (Some(name), Some(schema)) = (&self.route_by, &row.schema) else {
            return Ok(());
        };
        require_field(schema, name, "route.by.field")?;
        match row.get(name) {
            Some(Value::String(topic)) if !topic.trim().is_empty() => record.topic = topic.clone(),
            Some(Value::String(_) | Value::Null) | None => {}
            Some(_) => {
                return Err(
                    Error::record(format!("Field '{name}' is not of type STRING"))
                        .with_key("route.by.field"),
                );
            }
        }
        Ok(())
    }

    /// Removes the fields listed in the header that `drop.fields.header.name` names.
    fn drop_fields(&self, record: &mut Record) -> Result<()> {
        let header = record
            .headers
            .iter()
            .find(|header| Some(&header.key) == self.drop_header.as_ref());
        let Some(Value::Array(listed)) = header.map(|header| &header.data.value) else {
            return Ok(());
        };

        let parts = self
            .drops_from_key
            .then_some(&mut record.key)
            .into_iter()
            .chain([&mut record.value]);
        for part in parts {
            let Some(schema) = part.schema.clone() else {
                continue;
            };
            if part.value.is_null() {
                continue;
            }

            let may_go = |name: &&str| {
                !self.drops_only_optional
                    || schema
                        .field(name)
                        .is_some_and(|field| field.schema().is_optional())
            };
            let names: Vec<_> = listed
                .iter()
                .filter_map(Value::as_str)
                .filter(may_go)
                .map(str::to_owned)
                .collect();

            if !names.is_empty() {
                let values = NullReplacement(true).fields(
                    &schema,
                    std::mem::take(&mut part.value),
                    "field replacement",
                )?;
                *part = Selection::without(&schema, &names)?.apply(values)?;
            }
        }
        Ok(())
    }
}

impl Transform for ExtractNewRecordState {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if record.value.value.is_null() {
            let of_operation = self.headers.iter().filter(|header| header.field == "op");
            let header = |header: &FieldReference| Header {
                key: header.name.to_string(),
                data: SchemaAndValue::new(Schema::string(), "d"),
            };
            record.headers.extend(of_operation.map(header));
            return Ok(self.keeps_tombstones.then_some(record));
        }

        let Some(envelope) = record.value.schema.clone() else {
            return Ok(Some(record));
        };
        if !is_envelope(&record.value) {
            return Ok(Some(record));
        }
        if self.keeps_truncates && record.value.get("op").and_then(Value::as_str) == Some("t") {
            return Ok(Some(record));
        }

        let mut values = NullReplacement(false).fields(
            &envelope,
            std::mem::take(&mut record.value).value,
            PURPOSE,
        )?;
        for reference in &self.headers {
            if let Some((field, value)) = reference.find(&envelope, &values) {
                let data = SchemaAndValue::new(optional_copy(field), value.clone());
                record.headers.push(Header {
                    key: reference.name.to_string(),
                    data,
                });
            }
        }

        let before = require_field(&envelope, "before", "type")?;
        let after = require_field(&envelope, "after", "type")?;
        let is_delete = values[after.index()].is_null();
        let state = if is_delete { before } else { after };
        let is_needed_again = self
            .fields
            .iter()
            .any(|added| added.parent.as_deref() == Some(state.name()));
        let value = &mut values[state.index()];
        let row = SchemaAndValue::new(
            state.schema().clone(),
            if is_needed_again {
                value.clone()
            } else {
                std::mem::take(value)
            },
        );

        // An event without any row is a truncate.
        if row.value.is_null() || is_delete && self.mode == DeleteHandling::Drop {
            return Ok(None);
        }
        self.route(&row, &mut record)?;
        record.value = match self.mode {
            DeleteHandling::Tombstone if is_delete => {
                SchemaAndValue::new(after.schema().clone(), Value::Null)
            }
            DeleteHandling::DeleteToTombstone if is_delete => SchemaAndValue::NULL,
            _ => self.build_value(&envelope, &values, row, is_delete)?,
        };
        self.drop_fields(&mut record)?;
        Ok(Some(record))
    }
}

/// An item of `add.fields` or `add.headers`: a field of the change event's envelope, and the name
/// under which it is added to the record.
struct FieldReference {
    /// The struct of the envelope in which the field is looked for first.
    parent: Option<String>,
    field: String,
    /// The name of the added field or header, including the prefix.
    name: Arc<str>,
}

impl FieldReference {
    /// Parses an item such as `op` or `source.ts_ms:NAME`. `prefix` is prepended to the name of the
    /// added field or header.
    fn new(prefix: &str, item: &str) -> Self {
        let parts = colon_parts(item);
        let (parent, field, name) = match parts[0].split('.').collect::<Vec<_>>()[..] {
            [parent, field, ..] => (Some(parent), field, format!("{parent}_{field}")),
            _ => match parts[0] {
                field @ ("op" | "ts_ms" | "ts_us" | "ts_ns") => (None, field, field.to_owned()),
                field @ ("id" | "total_order" | "data_collection_order") => {
                    (Some("transaction"), field, field.to_owned())
                }
                field => (Some("source"), field, field.to_owned()),
            },
        };
        let name = format!("{prefix}{}", parts.get(1).copied().unwrap_or(&name)).into();
        Self {
            parent: parent.map(str::to_owned),
            field: field.to_owned(),
            name,
        }
    }

    /// Looks up the referenced field and its value in a change event. It searches the reference's
    /// parent struct first, such as `source`, and then the envelope's top level.
    fn find<'a>(
        &self,
        envelope: &'a Schema,
        values: &'a [Value],
    ) -> Option<(&'a Field, &'a Value)> {
        let parent = self.parent.as_ref().and_then(|name| envelope.field(name));
        let nested = parent.and_then(|parent| {
            let field = parent.schema().field(&self.field)?;
            let value = if let Value::Struct(inner) = &values[parent.index()] {
                inner.get(field.index())
            } else {
                None
            };
            Some((field, value.unwrap_or(&Value::Null)))
        });
        nested.or_else(|| {
            envelope
                .field(&self.field)
                .map(|field| (field, &values[field.index()]))
        })
    }
}

/// Returns the field's schema as optional and without a default.
fn optional_copy(field: &Field) -> Schema {
    field.schema().clone().optional().with_default(Value::Null)
}

//! A captured table: its topic, its schemas, and its rows as keys and values.

use std::cell::Cell;
use std::sync::Arc;

use ottla_connect_api::{Config, Error, Result};
use ottla_schema::{Schema, SchemaAndValue, Type, Value, java};

use super::catalogue::{self, ColumnType, CurrentColumn};
use super::pgoutput::{Datum, Relation};
use super::settings::{Disguise, Settings};
use super::values::Form;
use super::{events, types};
use crate::postgres::Connection;

const ON_FAILURE: &str = "event.converting.failure.handling.mode";

pub(super) struct Table {
    pub(super) relation: Relation,
    pub(super) topic: Arc<str>,
    /// As the field `source` has them: schema and table.
    pub(super) names: [Value; 2],
    pub(super) envelope: Schema,
    key_schema: Option<Schema>,
    key: Vec<Column>,
    value: Vec<Column>,
    fails_on_values: bool,
    has_warned: Cell<bool>,
}

struct Column {
    /// Its place in a tuple.
    index: usize,
    schema: Schema,
    form: Form,
    /// For a null: a required field has its default, or else a zero.
    missing: Value,
    unchanged: Option<Value>,
    labels: Option<Vec<String>>,
    disguise: Option<Disguise>,
}

impl Table {
    /// The relation says which columns a change has. The catalogue adds what it knows of them now.
    pub(super) fn new(
        oid: u32,
        relation: Relation,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<Self> {
        let (current, full_name) =
            (catalogue::columns(connection, oid)?, format!("{}.{}", relation.schema, relation.name));
        let key_indexes = key_indexes(&relation, catalogue::key(connection, oid)?, settings, &full_name);
        let (mut key, mut value) = (Vec::new(), Vec::new());
        for (index, column) in relation.columns.iter().enumerate() {
            let name = format!("{full_name}.{}", column.name);
            let (is_key, is_value) = (key_indexes.contains(&index), settings.columns.takes(&name));
            if !is_key && !is_value {
                continue;
            }
            let kind = catalogue::column_type(connection, column)?;
            let current = current.iter().find(|current| current.column.name == column.name);
            let new = || Column::new(index, &kind, current, &settings.config);
            let Some(column) = new() else {
                tracing::warn!(
                    "{name} is left out, since its type has no schema; see include.unknown.datatypes"
                );
                continue;
            };
            let disguise = settings.disguises.iter().find(|(columns, _)| columns.matches(&name));
            value.extend(is_value.then(|| column.disguised(disguise.map(|(_, disguise)| *disguise), &kind)));
            key.extend(is_key.then(new).flatten());
        }
        key.sort_by_key(|column| key_indexes.iter().position(|index| *index == column.index));
        let topic = settings.topic(&[&relation.schema, &relation.name]);
        let name = |suffix| settings.schema_name(&format!("{topic}.{suffix}"));
        let structure = |columns: &[Column]| {
            Schema::structure(
                columns
                    .iter()
                    .map(|it| (settings.field_name(&relation.columns[it.index].name), it.schema.clone())),
            )
        };
        let value_schema = structure(&value).with_name(name("Value")).optional();
        if let Some(field) = value_schema.repeated_field() {
            let message = format!(
                "Two columns of {full_name} would be the field {field}; avro_unicode keeps them apart."
            );
            return Err(Error::setting("field.name.adjustment.mode", message));
        }
        Ok(Self {
            names: [relation.schema.as_str().into(), relation.name.as_str().into()],
            envelope: events::envelope(value_schema).with_name(name("Envelope")),
            key_schema: (!key.is_empty()).then(|| structure(&key).with_name(name("Key"))),
            topic: topic.into(),
            relation,
            key,
            value,
            fails_on_values: settings.config.string(ON_FAILURE) == "fail",
            has_warned: Cell::new(false),
        })
    }

    /// The names of the columns that events need.
    pub(super) fn needed_columns(&self) -> impl Iterator<Item = &str> {
        let is_needed =
            |index: &usize| self.key.iter().chain(&self.value).any(|column| column.index == *index);
        (0..self.relation.columns.len())
            .filter(is_needed)
            .map(|index| self.relation.columns[index].name.as_str())
    }

    /// Whether the row has a new label of an enum. The server does not announce those.
    pub(super) fn lacks_label(&self, tuple: &[Datum<'_>]) -> bool {
        self.value.iter().any(|column| match (&column.labels, tuple.get(column.index)) {
            (Some(labels), Some(Datum::Text(text))) => !labels.iter().any(|label| label == text),
            _ => false,
        })
    }

    /// Whether an old row says what the key was. It has only the replica identity.
    pub(super) fn has_key(&self, tuple: &[Datum<'_>]) -> bool {
        self.key.iter().all(|column| {
            column.schema.is_optional() || matches!(tuple.get(column.index), Some(Datum::Text(_)))
        })
    }

    pub(super) fn key(&self, tuple: &[Datum<'_>]) -> Result<SchemaAndValue> {
        match &self.key_schema {
            Some(schema) => Ok(SchemaAndValue::new(schema.clone(), self.row(&self.key, tuple)?)),
            None => Ok(SchemaAndValue::NULL),
        }
    }

    pub(super) fn value(&self, tuple: &[Datum<'_>]) -> Result<Value> {
        self.row(&self.value, tuple)
    }

    fn row(&self, columns: &[Column], tuple: &[Datum<'_>]) -> Result<Value> {
        let mut values = Vec::with_capacity(columns.len());
        for column in columns {
            let value = match tuple.get(column.index).copied().unwrap_or(Datum::Null) {
                Datum::Null => Some(column.missing.clone()),
                Datum::Unchanged => column.unchanged.clone(),
                Datum::Text(text) => column.form.value(text),
            };
            let value = value.map_or_else(|| self.unconverted(column, tuple), Ok)?;
            values.push(column.disguise.iter().fold(value, disguised));
        }
        Ok(Value::Struct(values))
    }

    fn unconverted(&self, column: &Column, tuple: &[Datum<'_>]) -> Result<Value> {
        let Relation { schema, name, columns } = &self.relation;
        let value = match tuple.get(column.index) {
            Some(Datum::Text(text)) => java::quoted(text),
            _ => "a placeholder for an unchanged value".to_owned(),
        };
        let message =
            format!("The field of {schema}.{name}.{} cannot hold {value}", columns[column.index].name);
        if self.fails_on_values {
            return Err(Error::record(message).with_key(ON_FAILURE));
        }
        if !self.has_warned.replace(true) {
            tracing::warn!(
                "{message}; such values of this table are written as missing, unless {ON_FAILURE}=fail"
            );
        }
        Ok(column.missing.clone())
    }
}

/// By `message.key.columns`, the primary key or a unique index. For a table that has been dropped
/// or changed since, the replica identity still says what the key was.
fn key_indexes(
    relation: &Relation,
    declared: Vec<String>,
    settings: &Settings,
    full_name: &str,
) -> Vec<usize> {
    let columns = || relation.columns.iter().enumerate();
    if let Some((_, patterns)) = settings.keys.iter().find(|(tables, _)| tables.matches(full_name)) {
        let mut custom: Vec<_> =
            columns().filter_map(|(index, it)| Some((patterns.position(&it.name)?, index))).collect();
        custom.sort_unstable();
        if !custom.is_empty() {
            return custom.into_iter().map(|(_, index)| index).collect();
        }
    }
    let declared: Option<Vec<_>> =
        declared.iter().map(|name| columns().position(|(_, it)| it.name == *name)).collect();
    let identity = || columns().filter(|(_, column)| column.identifies).map(|(index, _)| index).collect();
    declared.filter(|indexes| !indexes.is_empty()).unwrap_or_else(identity)
}

impl Column {
    fn new(
        index: usize,
        kind: &ColumnType,
        current: Option<&CurrentColumn>,
        config: &Config,
    ) -> Option<Self> {
        let (schema, form) = types::field(kind, config)?;
        let default =
            current.and_then(|current| form.value(&types::default_text(kind, &form, &current.default)?));
        let default = default.filter(|_| schema.kind() != Type::Struct);
        let is_required = current.is_some_and(|current| current.is_required);
        let zero = || {
            if let Form::ZonedTimestamp(_) = form { Form::ZonedTimestamp(0) } else { form.clone() }
                .value(form.zero())
        };
        let missing = is_required.then(|| default.clone().or_else(zero)).flatten().unwrap_or_default();
        let placeholder = config.string("unavailable.value.placeholder");
        let placeholder = placeholder
            .strip_prefix("hex:")
            .and_then(|it| hex::decode(it).ok())
            .unwrap_or(placeholder.into());
        Some(Self {
            index,
            schema: schema.with_optional(!is_required).with_default(default),
            unchanged: form.placeholder(&placeholder, kind.name == "uuid"),
            form,
            missing,
            labels: kind.labels.clone().filter(|_| !kind.is_array),
            disguise: None,
        })
    }

    fn disguised(self, disguise: Option<Disguise>, kind: &ColumnType) -> Self {
        let declared_length =
            usize::try_from(kind.modifier.saturating_sub(4)).ok().filter(|_| kind.name.ends_with("char"));
        let (key, value) = match (disguise, self.schema.type_name()) {
            (Some(Disguise::Mask(_)), "STRING") => ("masked", "true".to_owned()),
            (Some(Disguise::Truncate(count)), "STRING" | "BYTES")
                if declared_length.is_none_or(|it| it > count) =>
            {
                ("truncateLength", count.to_string())
            }
            _ => return self,
        };
        Self { schema: self.schema.with_parameter(key, value), disguise, ..self }
    }
}

fn disguised(value: Value, disguise: &Disguise) -> Value {
    match (value, *disguise) {
        (_, Disguise::Mask(count)) => "*".repeat(count).into(),
        (Value::String(text), Disguise::Truncate(count)) => {
            text.chars().take(count).collect::<String>().into()
        }
        (Value::Bytes(bytes), Disguise::Truncate(count)) => bytes.slice(..count.min(bytes.len())).into(),
        (value, Disguise::Truncate(_)) => value,
    }
}

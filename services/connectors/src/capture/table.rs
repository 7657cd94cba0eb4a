//! A captured table: its topic, its schemas, and its rows as keys and values.

use std::sync::Arc;

use ottla_connect_api::{Config, Context, Error, Result};
use ottla_formats::{Schema, SchemaAndValue, Type, Value, java};
use postgres_protocol::escape::escape_identifier;

use super::catalogue::{self, ColumnType, CurrentColumn};
use super::pgoutput::{Datum, Relation};
use super::settings::{ColumnRedaction, Settings};
use super::values::{Conversion, Placeholder};
use super::{NO_BACKFILL, events, truncates, types};
use crate::database::Cause;
use crate::postgres::{Connection, KeyOperators, Row, text};

const ON_FAILURE: &str = "event.converting.failure.handling.mode";
/// The transaction that wrote a row, if it did so in its first writing statement. Any later
/// statement may have changed the row a second time. `cmin` is reliable only without an `xmax`.
const FIRST_WRITER: &str = "CASE WHEN t.cmin = '0' AND t.xmax = '0' THEN t.xmin END";

/// A captured table with its topic and Connect schemas, which converts its rows to the keys and
/// values of change events.
pub(super) struct Table {
    pub(super) oid: u32,
    pub(super) relation: Relation,
    pub(super) topic: Arc<str>,
    /// The schema and the table, for the field `source`.
    pub(super) names: [Value; 2],
    /// `PREFIX.SCHEMA.TABLE`, which unlike the topic's name is that of no other table.
    pub(super) id: Arc<str>,
    pub(super) envelope: Schema,
    key_schema: Option<Schema>,
    key: Vec<Column>,
    value: Vec<Column>,
    fails_on_values: bool,
    context: Context,
}

/// A captured column: its Connect schema, and the rules for converting, masking or substituting its
/// values.
struct Column {
    /// The column's index in a tuple.
    index: usize,
    schema: Schema,
    form: Conversion,
    /// The value to use if an old row lacks the column: a required field's default, or else zero.
    missing: Value,
    unchanged: Option<Value>,
    labels: Option<Vec<String>>,
    disguise: Option<ColumnRedaction>,
}

impl Table {
    /// Builds a captured table's topic name and schemas from its Relation message and PostgreSQL's
    /// current catalogue. The changed `row` may predate a `NOT NULL` constraint, so any column that
    /// is null in it is made optional.
    pub(super) fn new(
        oid: u32,
        relation: Relation,
        row: &[Datum<'_>],
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<Self> {
        Self::with_later_columns(oid, relation, row, &|_| false, connection, settings)
    }

    /// Builds the topic name and schemas for a captured table that may have gained columns.
    /// `is_later` tells whether a column was added after the capture began. Such a column is
    /// flagged in the schema if a sink must not backfill existing rows with its default.
    pub(super) fn with_later_columns(
        oid: u32,
        relation: Relation,
        row: &[Datum<'_>],
        is_later: &dyn Fn(&str) -> bool,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<Self> {
        let current = catalogue::columns(connection, oid)?;
        let full_name = format!("{}.{}", relation.schema, relation.name);
        let declared = catalogue::key_columns(connection, oid)?;
        let warn = |name: &str, text: String| {
            settings.context.warn(name, text);
        };

        for CurrentColumn { column, .. } in current
            .iter()
            .filter(|column| column.is_generated && relation.place(&column.column.name).is_none())
        {
            let name = format!("{full_name}.{}", column.name);
            if declared.contains(&column.name) && !settings.has_custom_key(&full_name) {
                return Err(generated_key_error(&name));
            }
            if settings.columns.accepts(&name) {
                warn(
                    &name,
                    format!(
                        "{name} is left out, since the log lacks generated columns. Generate it in the copy too."
                    ),
                );
            }
        }

        let key_indexes = key_indexes(&relation, declared, settings, &full_name);
        let mut key = Vec::new();
        let mut value = Vec::new();
        for (index, column) in relation.columns.iter().enumerate() {
            let name = format!("{full_name}.{}", column.name);
            let is_key = key_indexes.contains(&index);
            let is_value = settings.columns.accepts(&name);
            if !is_key && !is_value {
                continue;
            }

            let kind = catalogue::column_type(connection, column)?;
            let current = current
                .iter()
                .find(|current| current.column.name == column.name);
            let is_required = current.is_some_and(|column| column.is_required)
                && row.get(index) != Some(&Datum::Null);
            let new = || Column::new(index, &kind, current, is_required, &settings.config);

            let Some(column) = new() else {
                if is_key {
                    return Err(Error::setting(
                        "include.unknown.datatypes",
                        format!("{name} is part of the key, and its type has no schema."),
                    ));
                }

                warn(
                    &name,
                    format!(
                        "{name} is left out, since its type has no schema. See include.unknown.datatypes."
                    ),
                );
                continue;
            };

            let later = current.filter(|current| is_later(&current.column.name));
            let column = later.into_iter().fold(column, Column::with_backfill_marker);
            let disguise = settings
                .disguises
                .iter()
                .find(|(columns, _)| columns.matches(&name));
            if is_value {
                value.push(column.with_redaction(disguise.map(|(_, disguise)| *disguise), &kind));
            }
            if is_key {
                key.extend(new());
            }
        }

        key.sort_by_key(|column| key_indexes.iter().position(|index| *index == column.index));
        let topic = settings.topic(&[&relation.schema, &relation.name]);
        let name = |suffix| settings.schema_name(&format!("{topic}.{suffix}"));
        let structure = |columns: &[Column]| {
            Schema::structure(columns.iter().map(|column| {
                (
                    settings.field_name(&relation.columns[column.index].name),
                    column.schema.clone(),
                )
            }))
        };
        let value_schema = structure(&value).with_name(name("Value")).optional();
        if let Some(field) = value_schema.repeated_field() {
            let message = format!(
                "Two columns of {full_name} would be the field {field}; avro_unicode keeps them apart."
            );
            return Err(Error::setting("field.name.adjustment.mode", message));
        }

        Ok(Self {
            names: [
                relation.schema.as_str().into(),
                relation.name.as_str().into(),
            ],
            id: format!("{}.{full_name}", settings.config.string("topic.prefix")).into(),
            envelope: events::envelope_schema(value_schema).with_name(name("Envelope")),
            key_schema: (!key.is_empty()).then(|| structure(&key).with_name(name("Key"))),
            topic: topic.into(),
            relation,
            key,
            value,
            fails_on_values: settings.config.string(ON_FAILURE) == "fail",
            context: settings.context.clone(),
            oid,
        })
    }

    /// Returns the names of the columns that appear in the key or the value of the table's change
    /// events.
    pub(super) fn needed_columns(&self) -> impl Iterator<Item = &str> {
        let is_needed = |index: &usize| {
            self.key
                .iter()
                .chain(&self.value)
                .any(|column| column.index == *index)
        };
        (0..self.relation.columns.len())
            .filter(is_needed)
            .map(|index| self.relation.columns[index].name.as_str())
    }

    /// Returns whether a row does not fit the table's schemas, which must then be rebuilt. The row
    /// may have a new enum label, which the server does not announce. Or it may have a null that
    /// was written before its column became `NOT NULL`.
    pub(super) fn is_outdated_by(&self, tuple: &[Datum<'_>]) -> bool {
        self.value.iter().chain(&self.key).any(|column| {
            match (&column.labels, tuple.get(column.index)) {
                (Some(labels), Some(Datum::Text(text))) => {
                    !labels.iter().any(|label| label == text)
                }
                (_, Some(Datum::Null)) => !column.schema.is_optional(),
                _ => false,
            }
        })
    }

    /// Tells whether `tuple`, a row as it was before an update or delete, contains all the key
    /// columns. PostgreSQL sends only the columns of the table's replica identity in such a row.
    pub(super) fn has_key(&self, tuple: &[Datum<'_>]) -> bool {
        self.key.iter().all(|column| {
            let is_logged =
                self.relation.identity == b'f' || self.relation.columns[column.index].identifies;
            is_logged && column.schema.is_optional()
                || matches!(tuple.get(column.index), Some(Datum::Text(_)))
        })
    }

    /// Returns the names of the columns whose large values an update has left out.
    pub(super) fn unchanged_columns(&self, tuple: &[Datum<'_>]) -> Vec<&str> {
        let indexes = self.value.iter().map(|column| column.index);
        let unchanged = indexes.filter(|index| tuple.get(*index) == Some(&Datum::Unchanged));
        Vec::from_iter(unchanged.map(|index| &*self.relation.columns[index].name))
    }

    /// Tells whether to query PostgreSQL for the large unchanged (TOAST) values that it omitted
    /// from this row. A placeholder normally stands in for them. That fails for a key column, and
    /// for a type with no placeholder that consumers recognise.
    pub(super) fn needs_toast_values(&self, tuple: &[Datum<'_>]) -> bool {
        let is_unchanged = |column: &&Column| tuple.get(column.index) == Some(&Datum::Unchanged);
        self.key.iter().any(|column| is_unchanged(&column))
            || self
                .value
                .iter()
                .filter(is_unchanged)
                .any(|column| column.unchanged.is_none() || column.form.lacks_known_placeholder())
    }

    /// Fetches the large (TOAST) values that PostgreSQL leaves out of an update's event when they
    /// are unchanged. Returns `None` if the row or table is gone. The values may come from a later
    /// update, which has its own event. An extra last column holds the writing transaction's id, so
    /// that the caller can rule that out.
    pub(super) fn read_unchanged(
        &self,
        tuple: &[Datum<'_>],
        connection: &mut Connection,
    ) -> Result<Option<Row>> {
        let operators =
            KeyOperators(connection.rows(KeyOperators::QUERY, &[&self.oid.to_string()])?);
        let mut wanted = Vec::new();
        let mut conditions = Vec::new();
        let mut key = Vec::new();
        for (column, datum) in self.relation.columns.iter().zip(tuple) {
            let name = escape_identifier(&column.name);
            match datum {
                Datum::Unchanged if column.identifies => return Ok(None),
                // The user may lack the permission for a column that is left out.
                Datum::Unchanged if self.needed_columns().all(|needed| needed != column.name) => {
                    wanted.push("NULL".to_owned());
                }
                Datum::Unchanged => wanted.push(name),
                Datum::Text(text) if column.identifies => {
                    key.push(Some(*text));
                    conditions.push(operators.condition(&column.name, &format!("${}", key.len())));
                }
                _ => {}
            }
        }

        let lineage = catalogue::table_and_ancestors(connection, self.oid)?;
        if key.is_empty() {
            return Ok(None);
        }
        let Some(table) = lineage.first() else {
            return Ok(None);
        };

        // A grant of single columns does not cover the system columns.
        let sql = "SELECT WHERE has_table_privilege($1::oid, 'SELECT')";
        let is_denied = connection
            .rows::<0>(sql, &[&self.oid.to_string()])?
            .is_empty();
        wanted.push(if is_denied { "NULL" } else { FIRST_WRITER }.to_owned());

        let only = if table.is_partitioned { "" } else { "ONLY " };
        connection.start_restricted(
            &format!(
                "SELECT {} FROM {only}{} t WHERE {}",
                wanted.join(", "),
                table.quoted(),
                conditions.join(" AND ")
            ),
            key,
        )?;

        match std::iter::from_fn(|| connection.next_row().transpose())
            .collect::<Result<Vec<_>, _>>()
        {
            Err(error) if error.cause == Cause::Transient => Err(error.into()),
            Err(error) => {
                let name = table.full_name();
                // The database's own message may quote a row.
                let problem = format!(
                    "A large value of {name} is not in the log, and cannot be read from the table \
                     (SQLSTATE {}).",
                    error.code
                );
                if self.fails_on_values {
                    return Err(Error::failed(format!(
                        "{problem} The user needs SELECT. If a migration has changed the columns, set \
                         {ON_FAILURE}=warn, and take an incremental snapshot."
                    )));
                }

                let text = format!("{problem} Its event lacks it, as {ON_FAILURE} allows.");
                self.context.warn(&format!("TOAST {name}"), text);
                Ok(None)
            }
            Ok(mut rows) => Ok(rows.pop()),
        }
    }

    /// Builds a change event's key from a row's key columns. It is null if the table has no key.
    pub(super) fn key(&self, tuple: &[Datum<'_>]) -> Result<SchemaAndValue> {
        match &self.key_schema {
            Some(schema) => Ok(SchemaAndValue::new(
                schema.clone(),
                self.row(&self.key, tuple)?,
            )),
            None => Ok(SchemaAndValue::NULL),
        }
    }

    /// Returns the key of the table's `TRUNCATE` events, which is null if its rows have none.
    pub(super) fn truncate_key(&self) -> SchemaAndValue {
        match &self.key_schema {
            Some(schema) => {
                SchemaAndValue::new(schema.clone(), truncates::event_key(schema, &self.id))
            }
            None => SchemaAndValue::NULL,
        }
    }

    /// Converts a row's column values to the struct that a change event carries as its `before` or
    /// `after`.
    pub(super) fn value(&self, tuple: &[Datum<'_>]) -> Result<Value> {
        self.row(&self.value, tuple)
    }

    /// Converts the given columns of a tuple to a struct, masked or truncated as configured.
    fn row(&self, columns: &[Column], tuple: &[Datum<'_>]) -> Result<Value> {
        let mut values = Vec::with_capacity(columns.len());
        for column in columns {
            let value = match tuple.get(column.index).copied().unwrap_or(Datum::Null) {
                Datum::Null => Some(column.missing.clone()),
                // A truncated placeholder would pass for a value.
                Datum::Unchanged
                    if column.unchanged.is_some()
                        && !matches!(column.disguise, Some(ColumnRedaction::Mask(_))) =>
                {
                    values.extend(column.unchanged.clone());
                    continue;
                }
                Datum::Unchanged => column.unchanged.clone(),
                Datum::Text(text) => {
                    if matches!(column.form, Conversion::Bits { is_varying: true })
                        && text.starts_with('0')
                    {
                        self.warn_of_lost_zeros(column);
                    }
                    column.form.value(text)
                }
            };
            let value = value.map_or_else(|| self.handle_unconvertible(column, tuple), Ok)?;
            values.push(column.disguise.iter().fold(value, redact));
        }
        Ok(Value::Struct(values))
    }

    /// Warns that the leading zeros of a `bit varying` column's values are not preserved in change
    /// events.
    fn warn_of_lost_zeros(&self, column: &Column) {
        let name = format!(
            "{}.{}",
            self.relation.full_name(),
            self.relation.columns[column.index].name
        );
        self.context.warn(
            &name,
            format!("Values of {name} begin with zeros, which its field does not keep."),
        );
    }

    /// Handles a PostgreSQL column value that cannot be converted to its Connect field's type.
    /// Returns null with a warning if the field is optional and the connector is set to tolerate
    /// this. Fails otherwise.
    fn handle_unconvertible(&self, column: &Column, tuple: &[Datum<'_>]) -> Result<Value> {
        let name = format!(
            "{}.{}",
            self.relation.full_name(),
            self.relation.columns[column.index].name
        );
        if !self.fails_on_values && column.schema.is_optional() {
            self.context.count("values_made_null", 1);
            self.context.warn(
                &name,
                format!("Values of {name} that its field cannot hold became null, as {ON_FAILURE} allows."),
            );
            return Ok(Value::Null);
        }

        let value = match tuple.get(column.index) {
            Some(Datum::Text(text)) => java::quoted(text),
            _ => "a placeholder for an unchanged value, and the row is gone".to_owned(),
        };
        let (key, advice) = match column.form {
            Conversion::Numeric(..) => ("decimal.handling.mode", "A string or a double can"),
            _ => ("column.exclude.list", "The column can be left out"),
        };
        let other = if column.schema.is_optional() {
            format!(", and {ON_FAILURE}=warn writes null")
        } else {
            String::new()
        };
        Err(Error::record(format!(
            "The field of {name} cannot hold {value}. {advice}{other}."
        ))
        .with_key(key))
    }
}

/// Builds the error for a record key that includes a generated column, whose values PostgreSQL's
/// replication stream lacks.
pub(super) fn generated_key_error(column: &str) -> Error {
    Error::setting(
        "message.key.columns",
        format!(
            "{column} is part of the key, and the log lacks generated columns. Name other columns as the key."
        ),
    )
}

/// Returns the indexes of the columns of `relation` that form the record key. The first choice is
/// `message.key.columns`. Next is `declared`, the table's current primary key or unique index. The
/// replica identity is the fallback, as when the table has since been dropped or altered.
fn key_indexes(
    relation: &Relation,
    declared: Vec<String>,
    settings: &Settings,
    full_name: &str,
) -> Vec<usize> {
    let columns = || relation.columns.iter().enumerate();
    if let Some((_, patterns)) = settings
        .keys
        .iter()
        .find(|(tables, _)| tables.matches(full_name))
    {
        let mut custom: Vec<_> = columns()
            .filter_map(|(index, column)| Some((patterns.position(&column.name)?, index)))
            .collect();
        custom.sort_unstable();
        if !custom.is_empty() {
            return custom.into_iter().map(|(_, index)| index).collect();
        }
    }

    let declared: Option<Vec<_>> = declared
        .iter()
        .map(|name| columns().position(|(_, column)| column.name == *name))
        .collect();
    let identity: Vec<_> = columns()
        .filter(|(_, column)| column.identifies)
        .map(|(index, _)| index)
        .collect();
    let was_other = |key: &[usize]| {
        relation.identity == b'd'
            && !identity.is_empty()
            && (key.len() != identity.len() || key.iter().any(|index| !identity.contains(index)))
    };
    declared
        .filter(|key| !key.is_empty() && !was_other(key))
        .unwrap_or(identity)
}

impl Column {
    /// Chooses the schema, default and conversion for the column at `index` of a replicated row.
    /// Returns `None` if columns of its type are left out of events.
    fn new(
        index: usize,
        kind: &ColumnType,
        current: Option<&CurrentColumn>,
        is_required: bool,
        config: &Config,
    ) -> Option<Self> {
        let (schema, form) = types::field(kind, config)?;
        let default = current
            .and_then(|current| form.value(&types::default_text(kind, &form, &current.default)?));
        let default = if schema.kind() != Type::Struct {
            default
        } else {
            None
        };

        let zero = || {
            if let Conversion::ZonedTimestamp(_) = form {
                Conversion::ZonedTimestamp(0)
            } else {
                form.clone()
            }
            .value(form.zero())
        };
        let missing = is_required
            .then(|| default.clone().or_else(zero))
            .flatten()
            .unwrap_or_default();

        let placeholder = Placeholder::new(config.string("unavailable.value.placeholder")).bytes;
        Some(Self {
            index,
            schema: schema.with_optional(!is_required).with_default(default),
            unchanged: form.placeholder(&placeholder, kind.name == "uuid"),
            form,
            missing,
            labels: if kind.is_array {
                None
            } else {
                kind.labels.clone()
            },
            disguise: None,
        })
    }

    /// Tells sinks not to fill existing rows with this column's default, where that would be wrong.
    /// It adds the schema parameter `NO_BACKFILL` if source rows that predate the column hold a
    /// value other than the default.
    fn with_backfill_marker(self, current: &CurrentColumn) -> Self {
        let older = text::parse_array(&current.older_value)
            .and_then(|mut one| self.form.value(&one.pop()??));
        if self
            .schema
            .default_value()
            .is_some_and(|default| Some(default) != older.as_ref())
        {
            Self {
                schema: self.schema.with_parameter(NO_BACKFILL, "true"),
                ..self
            }
        } else {
            self
        }
    }

    /// Returns the column with masking or truncation switched on, if that applies to its type.
    fn with_redaction(self, disguise: Option<ColumnRedaction>, kind: &ColumnType) -> Self {
        let declared_length = if kind.name.ends_with("char") {
            usize::try_from(kind.modifier.saturating_sub(4)).ok()
        } else {
            None
        };
        let (key, value) = match (disguise, self.schema.type_name()) {
            (Some(ColumnRedaction::Mask(_)), "STRING") => ("masked", "true".to_owned()),
            (Some(ColumnRedaction::Truncate(count)), "STRING" | "BYTES")
                if declared_length.is_none_or(|length| length > count) =>
            {
                ("truncateLength", count.to_string())
            }
            _ => return self,
        };
        Self {
            schema: self.schema.with_parameter(key, value),
            disguise,
            ..self
        }
    }
}

/// Masks or truncates a value.
fn redact(value: Value, disguise: &ColumnRedaction) -> Value {
    match (value, *disguise) {
        (_, ColumnRedaction::Mask(count)) => "*".repeat(count).into(),
        (Value::String(text), ColumnRedaction::Truncate(count)) => {
            text.chars().take(count).collect::<String>().into()
        }
        (Value::Bytes(bytes), ColumnRedaction::Truncate(count)) => {
            bytes.slice(..count.min(bytes.len())).into()
        }
        (value, ColumnRedaction::Truncate(_)) => value,
    }
}

//! A table as it is streamed: its schemas, and its rows as events that lose nothing.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::change_events::ChangeKind;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::Record;
use ottla_formats::topic::{COLUMN_ID, IS_PADDED, IS_TIME, ROW_DIGEST};
use ottla_formats::{Schema, SchemaAndValue, Value};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::event::{self, DefinedColumn, Definition, EventDetails, MarkerKind};
use super::references::{self, References};
use super::shape::Places;
use super::{CopyContext, ID_KEY, Transaction};
use crate::capture::events::{self, Events};
use crate::capture::pgoutput::{Datum, Relation, RelationColumn};
use crate::capture::settings::Settings;
use crate::capture::structure::{Attribute, Structure};
use crate::capture::values::Conversion;
use crate::capture::{catalogue, types};
use crate::database::{Cause, DatabaseError, Result};
use crate::postgres::{Connection, KeyOperators, text, unexpected_response};

/// The texts of a row, in JSON. With bytes in base64 it stays below the lake's limit of 64 MiB.
const ROW_BYTES_MAX: usize = 48 << 20;
/// Readers of JSON refuse longer numbers, so those travel as text.
const NUMBER_CHARS_MAX: usize = 1_000;

/// The expression of a generated column, if it can be evaluated without the table. It must not use
/// a function or a domain that is not built in, whose code would run with the rights of the
/// connector's user, nor a column with its own collation.
const EXPRESSION: &str = "SELECT expression FROM pg_attrdef d, pg_get_expr(adbin, adrelid) expression
    WHERE (adrelid, adnum) = ($1, $2)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE refclassid <> 'pg_class'::regclass
        AND (objid = d.oid OR (objid, objsubid) = (adrelid, adnum)))
    AND NOT EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = adrelid
        AND strpos(expression, replace(attname, '\"', '\"\"')) > 0
        AND (atttypid >= 16384 AND typtype <> 'e' OR attcollation <> typcollation))";

/// A captured table's structure, used to turn its rows into lossless change events.
pub(super) struct ExactTable {
    pub(super) topic: Arc<str>,
    pub(super) oid: u32,
    /// The tables that hold its rows, by OID.
    pub(super) leaves: BTreeMap<u32, Leaf>,
    /// The table as a `FROM` clause names it.
    pub(super) from: String,
    pub(super) columns: Vec<Column>,
    /// Places in `columns`. Empty if rows may repeat.
    pub(super) key: Vec<usize>,
    pub(super) references: References,
    pub(super) record_key: RecordKey,
    /// Schema and table.
    names: [String; 2],
    key_operators: KeyOperators,
    key_schema: Schema,
    envelope: Schema,
    capture_id: String,
    /// The last transaction that queries are known to see.
    visible_xid: Cell<Option<u32>>,
}

/// A table or partition that holds rows.
pub(super) struct Leaf {
    /// A partition may have its own order of columns.
    columns: Vec<Attribute>,
    is_full: bool,
}

/// The form of the records' keys. Readers know a row by its key, so the form outlasts migrations.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum RecordKey {
    /// The names that the key's columns had at the last copy.
    Fields(Vec<String>),
    /// A digest of the row, which had so many columns at the last copy.
    Digest(usize),
}

/// A column of a copied table: its PostgreSQL definition, its Connect schema and the conversion of
/// its text values.
pub(super) struct Column {
    pub(super) defined: DefinedColumn,
    pub(super) schema: Schema,
    attribute: Attribute,
    form: Conversion,
    /// The column's type as a cast names it.
    cast: String,
    expression: Option<String>,
    /// Set for an enum, and for an array of one.
    labels: Option<Vec<String>>,
}

/// The index of each of a table's columns in the tuples of the replication stream. The stream may
/// lack a generated column, and a column that is newer than the row.
pub(super) struct ColumnIndexes {
    places: Vec<Option<usize>>,
    /// Old tuples have the table's key, or all columns if it has none.
    identifies_rows: bool,
}

/// An insert, update or delete of one row, from the replication stream.
pub(super) struct Change<'a> {
    /// `c`, `u` or `d`.
    pub(super) operation: &'static str,
    pub(super) old: Option<&'a [Datum<'a>]>,
    pub(super) new: Option<&'a [Datum<'a>]>,
    pub(super) places: &'a ColumnIndexes,
    pub(super) transaction: Transaction,
}

type Row<'a> = Vec<Option<Cow<'a, str>>>;

/// Returns the table's quoted name for a `FROM` clause. Unless it is partitioned, `ONLY` excludes
/// the tables that inherit from it.
pub(super) fn from_clause_name(table: &Structure) -> String {
    format!(
        "{}{}",
        if table.is_partitioned() { "" } else { "ONLY " },
        table.quoted()
    )
}

impl ExactTable {
    /// Looks up the column types and key needed to keep identical copies of a PostgreSQL table
    /// (`ottla.exact.copies`). Without a usable key, generated columns whose values must be queried
    /// by key are left out with a warning. `record_key` is that of the last copy, if this is no new
    /// one.
    pub(super) fn new(
        table: &Structure,
        record_key: Option<RecordKey>,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<Self> {
        let mut columns = Vec::new();
        for attribute in &table.columns {
            columns.push(Column::new(table.oid, attribute, connection)?);
        }

        let is_opaque =
            |column: &Column| !column.attribute.generated.is_empty() && column.expression.is_none();
        let key = table
            .keys
            .first()
            .map(|key| &key.columns[..])
            .filter(|names| {
                columns
                    .iter()
                    .all(|column| !is_opaque(column) || !names.contains(&column.attribute.name))
            });

        // Such a column is read by the row's key.
        let left_out =
            Vec::from_iter(columns.extract_if(.., |column| key.is_none() && is_opaque(column)));
        let names =
            Vec::from_iter(left_out.iter().map(|column| column.attribute.name.as_str())).join(", ");
        let warning = format!(
            "The copies of {} lack the generated columns {names}, which can be read only by a primary key.",
            table.full_name()
        );
        settings
            .context
            .warn(&table.full_name(), (!names.is_empty()).then_some(warning));

        let references =
            References::read(columns.iter().map(|column| &column.defined), connection)?;
        let place = |name: &String| {
            columns
                .iter()
                .position(|column| column.attribute.name == *name)
        };
        let key = key.unwrap_or_default().iter().filter_map(place).collect();
        let leaf = |leaf: &Structure| {
            (
                leaf.oid,
                Leaf {
                    columns: leaf.columns.clone(),
                    is_full: leaf.identity == 'f',
                },
            )
        };

        Ok(Self {
            oid: table.oid,
            leaves: table.leaves().iter().map(leaf).into_map(),
            from: from_clause_name(table),
            references,
            key_operators: KeyOperators(
                connection.rows(KeyOperators::QUERY, &[&table.oid.to_string()])?,
            ),
            names: [table.schema.clone(), table.name.clone()],
            ..Self::with_columns(
                &event::topic(settings, table),
                columns,
                key,
                record_key,
                settings,
            )
        })
    }

    /// Creates a placeholder for a captured table that was dropped or cannot be copied. It serves
    /// only to send `topic` the row-less events that announce this.
    pub(super) fn without_columns(topic: &str, settings: &Settings) -> Self {
        Self::with_columns(topic, Vec::new(), Vec::new(), None, settings)
    }

    /// Describes a captured table with these `columns`, and derives the key and value schemas of
    /// its change events. `key` lists the key columns by index. A table without any uses a hash of
    /// the row as its record key.
    fn with_columns(
        topic: &str,
        columns: Vec<Column>,
        key: Vec<usize>,
        record_key: Option<RecordKey>,
        settings: &Settings,
    ) -> Self {
        let name = |suffix| settings.schema_name(&format!("{topic}.{suffix}"));
        let row = Schema::structure(columns.iter().map(|column| {
            let id = column
                .defined
                .id
                .map(|(table, number)| format!("{table}.{number}"));
            let schema = column
                .schema
                .clone()
                .with_parameter(COLUMN_ID, id.unwrap_or_default());
            (&*column.attribute.name, schema)
        }));
        let record_key = record_key.unwrap_or_else(|| {
            if key.is_empty() {
                RecordKey::Digest(columns.len())
            } else {
                RecordKey::Fields(
                    key.iter()
                        .map(|place| columns[*place].attribute.name.clone())
                        .collect(),
                )
            }
        });
        let key_schema = match &record_key {
            RecordKey::Digest(_) => {
                Schema::structure([("digest", Schema::string())]).with_name(name(ROW_DIGEST))
            }
            RecordKey::Fields(names) => {
                let schemas = key.iter().map(|place| &columns[*place]).map(|column| {
                    let schema = if column.is_integer() {
                        column.schema.clone()
                    } else {
                        Schema::string()
                    };
                    schema.with_optional(false)
                });
                Schema::structure(names.iter().map(String::as_str).zip(schemas))
                    .with_name(name("Key"))
            }
        };

        Self {
            topic: topic.into(),
            capture_id: settings.config.string(ID_KEY).to_owned(),
            leaves: BTreeMap::new(),
            from: String::new(),
            references: References::default(),
            key_operators: KeyOperators::default(),
            names: Default::default(),
            oid: 0,
            visible_xid: Cell::new(None),
            record_key,
            key_schema,
            envelope: events::envelope_schema(row.with_name(name("Value")).optional())
                .with_field(event::FIELD, EventDetails::schema())
                .with_name(name("Envelope")),
            columns,
            key,
        }
    }

    /// Returns the quoted column names, separated by commas, for a `SELECT`.
    pub(super) fn column_list(&self) -> String {
        Vec::from_iter(
            self.columns
                .iter()
                .map(|column| escape_identifier(&column.attribute.name)),
        )
        .join(", ")
    }

    /// Tells whether the column with this number has an enum's labels, which each change is checked
    /// against.
    pub(super) fn has_labels(&self, number: i16) -> bool {
        self.columns
            .iter()
            .any(|column| column.attribute.number == number && column.labels.is_some())
    }

    /// Finds the table's columns by their names in `relation`, the stream's description of the rows
    /// of the table or partition `leaf`. Returns `None` if they differ in name, type or order.
    pub(super) fn indexes_by_name(&self, leaf: u32, relation: &Relation) -> Option<ColumnIndexes> {
        // Columns may have swapped their names for a moment, which only their order shows.
        if !self
            .leaves
            .get(&leaf)?
            .columns
            .iter()
            .filter_map(|column| relation.place(&column.name))
            .is_sorted()
        {
            return None;
        }

        let place = |Column { attribute: own, .. }: &Column| match relation.place(&own.name) {
            Some(place) => {
                let RelationColumn {
                    type_oid, modifier, ..
                } = relation.columns[place];
                ((type_oid, modifier) == (own.type_oid, own.modifier)).then_some(Some(place))
            }
            None => (!own.generated.is_empty()).then_some(None),
        };
        let places: Vec<_> = self.columns.iter().map(place).collect::<Option<_>>()?;
        if places.iter().flatten().count() != relation.columns.len() {
            return None;
        }
        self.indexes(leaf, relation, places)
    }

    /// Returns the indexes for rows from before a migration, whose columns are at these `places`.
    pub(super) fn indexes_by_number(
        &self,
        leaf: u32,
        relation: &Relation,
        places: &Places,
    ) -> Option<ColumnIndexes> {
        let places = self
            .columns
            .iter()
            .map(|column| places.get(&column.attribute.number).copied());
        self.indexes(leaf, relation, places.collect())
    }

    fn indexes(
        &self,
        leaf: u32,
        relation: &Relation,
        places: Vec<Option<usize>>,
    ) -> Option<ColumnIndexes> {
        let is_logged = |column: &usize| {
            places[*column].is_some_and(|index| relation.columns[index].identifies)
        };
        let identifies_rows = match relation.identity {
            // A table that was `FULL` only for a moment may have had two rows with one key.
            b'f' => self.leaves.get(&leaf)?.is_full,
            _ => !self.key.is_empty() && self.key.iter().all(is_logged),
        };
        Some(ColumnIndexes {
            places,
            identifies_rows,
        })
    }

    /// Appends a control event to `events`, which tells sinks, for example, that a full copy of
    /// this table begins or ends. The event has no row. `Begin` and `Altered` carry the
    /// table's definition.
    pub(super) fn mark(&self, mark: MarkerKind, lsn: Option<u64>, events: &mut Events) {
        let [schema, name] = self.names.clone();
        let definition =
            matches!(mark, MarkerKind::Begin | MarkerKind::Altered).then(|| Definition {
                schema,
                name,
                columns: self
                    .columns
                    .iter()
                    .map(|column| column.defined.clone())
                    .collect(),
                key: self
                    .key
                    .iter()
                    .map(|place| self.columns[*place].attribute.name.clone())
                    .collect(),
            });

        let details = EventDetails {
            mark: Some(mark),
            lsn,
            definition,
            ..EventDetails::default()
        };
        self.push(mark.operation(), None, details, events);
    }

    /// Emits the `r` event for one row of the table's snapshot, given the PostgreSQL text of each
    /// column.
    pub(super) fn emit_snapshot_row(&self, texts: &[Option<&str>], events: &mut Events) {
        let row: Row<'_> = texts.iter().map(|text| text.map(Cow::Borrowed)).collect();
        self.push("r", Some(&row), EventDetails::default(), events);
    }

    /// Appends to `events` the change event which reports that the captured table was truncated.
    pub(super) fn truncate(&self, transaction: Transaction, events: &mut Events) {
        self.push("t", None, transaction.event_details(0), events);
    }

    /// Emits the change events for an inserted, updated or deleted row. Returns `false` if the
    /// change cannot be reproduced faithfully: either the write-ahead log lacks data for the row or
    /// its key, or the row has an unknown label, or a `regclass`-like name of an unknown object.
    /// An oversized row fails with [`Cause::Data`].
    pub(super) fn emit_change(
        &self,
        change: &Change<'_>,
        parts: &mut CopyContext<'_>,
    ) -> Result<bool> {
        if change.operation != "c" && !change.places.identifies_rows {
            return Ok(false);
        }

        let mut rows = [None, None];
        for (row, (tuple, is_new)) in rows
            .iter_mut()
            .zip([(change.old, false), (change.new, true)])
        {
            let Some(tuple) = tuple else { continue };
            match self.complete_row(tuple, is_new, change, parts.sql) {
                Err(error) if error.cause == Cause::Transient => return Err(error),
                Ok(whole) if self.key.iter().all(|place| whole[*place].is_some()) => {
                    *row = Some(whole);
                }
                _ => return Ok(false),
            }
        }

        rows.iter().flatten().try_for_each(|row| check_size(row))?;
        let has_known_labels = |row: &Row<'_>| {
            self.columns
                .iter()
                .zip(row)
                .all(|(column, text)| text.as_ref().is_none_or(|text| column.knows(text)))
        };
        if !rows
            .iter()
            .flatten()
            .all(|row| has_known_labels(row) && self.references.note(row))
        {
            return Ok(false);
        }

        let has_same_key = |old: &Row<'_>, new: &Row<'_>| {
            !self.key.is_empty() && self.key.iter().all(|place| old[*place] == new[*place])
        };
        let details = |part| change.transaction.event_details(part);
        match &rows {
            [Some(old), Some(new)] if has_same_key(old, new) => {
                self.push("u", Some(new), details(0), parts.events);
            }
            [None, Some(new)] => self.push(change.operation, Some(new), details(0), parts.events),
            [old, new] => {
                if let Some(old) = &old {
                    self.push("d", Some(old), details(0), parts.events);
                }
                if let Some(new) = &new {
                    self.push("c", Some(new), details(1), parts.events);
                }
            }
        }
        Ok(true)
    }

    /// Completes a replicated row with the values that PostgreSQL's WAL omits: generated columns
    /// and unchanged large (TOAST) values. `is_new` says whether `tuple` is the row after the
    /// change or before it. For the row before, only the key is completed, if the table has a key.
    fn complete_row<'a>(
        &self,
        tuple: &[Datum<'a>],
        is_new: bool,
        change: &Change<'a>,
        connection: &mut Connection,
    ) -> Result<Row<'a>> {
        let mut row = Row::new();
        let mut computed = Vec::new();
        let mut stored = Vec::new();
        for (index, (column, place)) in self.columns.iter().zip(&change.places.places).enumerate() {
            let of = |tuple: &[Datum<'a>]| tuple.get((*place)?).copied();
            let is_needed = is_new || self.key.is_empty() || self.key.contains(&index);
            let datum = match of(tuple) {
                Some(Datum::Unchanged) => {
                    change.old.and_then(of).filter(|old| old.text().is_some())
                }
                other => other,
            };

            match datum {
                // The row is older than the column.
                None if place.is_none() && column.attribute.generated.is_empty() => {}
                None if is_needed && place.is_none() && column.expression.is_some() => {
                    computed.push(index);
                }
                None if is_needed => stored.push(index),
                _ => {}
            }

            let is_kept = is_needed || !self.has_plain_key();
            let text = if is_kept {
                datum.and_then(Datum::text)
            } else {
                None
            };
            row.push(text.map(Cow::Borrowed));
        }

        // A key may be generated, and a generated value may depend on an unchanged one.
        self.compute_generated_columns(&mut row, &computed, connection)?;
        if !stored.is_empty() {
            let xid = change.transaction.xid;
            if self.visible_xid.get() != Some(xid) && !catalogue::await_visible(connection, xid)? {
                return Err(DatabaseError::new(
                    Cause::Other,
                    "a query would find the row's earlier values",
                ));
            }
            self.visible_xid.set(Some(xid));
            self.fetch_current_values(&mut row, &[stored, computed].concat(), connection)?;
        }
        Ok(row)
    }

    /// Returns whether the table's key is free of generated columns (`GENERATED ALWAYS AS`).
    fn has_plain_key(&self) -> bool {
        self.key
            .iter()
            .all(|place| self.columns[*place].attribute.generated.is_empty())
    }

    /// Fills in the generated columns at the indexes `wanted`, by having the server evaluate their
    /// expressions.
    fn compute_generated_columns(
        &self,
        row: &mut Row<'_>,
        wanted: &[usize],
        connection: &mut Connection,
    ) -> Result<()> {
        if wanted.is_empty() {
            return Ok(());
        }

        let expressions = || {
            let columns = wanted.iter().map(|place| &self.columns[*place]);
            columns.filter_map(|column| Some((column.expression.as_ref()?, &column.cast)))
        };
        let outputs = Vec::from_iter(
            expressions().map(|(expression, cast)| format!("({expression})::{cast}")),
        )
        .join(", ");
        let is_input = |place: &usize| {
            let Attribute {
                name, generated, ..
            } = &self.columns[*place].attribute;
            generated.is_empty()
                && expressions()
                    .any(|(expression, _)| expression.contains(&name.replace('"', "\"\"")))
        };

        let inputs = Vec::from_iter((0..row.len()).filter(is_input));
        let list = inputs
            .iter()
            .map(|place| &self.columns[*place])
            .zip(1..)
            .map(|(column, number)| {
                format!(
                    "${number}::text::{} AS {}",
                    column.cast,
                    escape_identifier(&column.attribute.name)
                )
            });
        let sql = format!(
            "SELECT {outputs} FROM (SELECT {}) t",
            Vec::from_iter(list).join(", ")
        );
        let values = query_row(&sql, row, &inputs, connection)?;
        fill(row, wanted, values);
        Ok(())
    }

    /// Fills in the columns at the indexes `wanted` by querying the table's current row by its key.
    /// The values may be newer than this change, in which case a later event reports them too.
    /// Fails if the table or a column has been renamed.
    fn fetch_current_values(
        &self,
        row: &mut Row<'_>,
        wanted: &[usize],
        connection: &mut Connection,
    ) -> Result<()> {
        let name = |place: &usize| escape_identifier(&self.columns[*place].attribute.name);
        let conditions = self.key.iter().zip(1..).map(|(place, number)| {
            self.key_operators
                .condition(&self.columns[*place].attribute.name, &format!("${number}"))
        });

        // After a migration the names may stand for other columns, or for another table.
        let named = wanted.iter().chain(&self.key).map(|place| {
            let Attribute { number, name, .. } = &self.columns[*place].attribute;
            format!("({number}, {})", escape_literal(name))
        });
        let named = Vec::from_iter(named.into_set());
        let table = self
            .names
            .each_ref()
            .map(|name| escape_identifier(name))
            .join(".");
        let sql = format!(
            "SELECT found.*, matched = {} FROM (SELECT count(*) FROM pg_attribute WHERE attrelid = {} \
             AND attrelid = {}::regclass AND (attnum, attname) IN ({})) names(matched) \
             LEFT JOIN (SELECT {} FROM {} t WHERE {}) found ON true",
            named.len(),
            self.oid,
            escape_literal(&table),
            named.join(", "),
            Vec::from_iter(wanted.iter().map(name)).join(", "),
            self.from,
            Vec::from_iter(conditions).join(" AND ")
        );

        let mut values = query_row(&sql, row, &self.key, connection)?;
        if values.pop().flatten().as_deref() != Some("t") {
            return Err(DatabaseError::new(
                Cause::Other,
                "the table has been migrated",
            ));
        }
        fill(row, wanted, values);
        Ok(())
    }

    /// Appends a change event for `row` to `events`, with `operation` as its Debezium `op` code.
    /// The event always goes to partition 0 of the table's topic.
    fn push(
        &self,
        operation: &str,
        row: Option<&Row<'_>>,
        mut details: EventDetails,
        events: &mut Events,
    ) {
        let key = row.map_or(SchemaAndValue::NULL, |row| {
            SchemaAndValue::new(self.key_schema.clone(), self.key(row))
        });
        let value = row.map_or(Value::Null, |row| self.row_value(row, &mut details));
        let rows = if operation == "d" {
            [value, Value::Null]
        } else {
            [Value::Null, value]
        };
        let kind = match (details.mark, operation) {
            (Some(_), "t") => ChangeKind::Restart,
            (Some(_), _) => ChangeKind::Mark,
            (None, "t") => ChangeKind::Truncate,
            _ if self.key.is_empty() => ChangeKind::Keyless,
            (None, "d") => ChangeKind::Delete,
            (None, _) => ChangeKind::Row,
        };
        let names = self.names.each_ref().map(|name| name.as_str().into());
        let mut envelope = events.envelope_fields(&names, rows, operation);
        details.capture_id.clone_from(&self.capture_id);
        envelope.push(details.into_value());

        let value = SchemaAndValue::new(self.envelope.clone(), Value::Struct(envelope));
        let mut record = Record::new(self.topic.clone(), value).with_key(key);
        record.partition = Some(0);
        if kind != ChangeKind::Row {
            record.headers.push(events::change_header(kind));
        }
        events.records.push(record);
    }

    /// Builds a row's record key from its key columns, or from a digest of the row if the table has
    /// no key.
    fn key(&self, row: &Row<'_>) -> Value {
        if let RecordKey::Digest(copied_columns) = self.record_key {
            // A row keeps its digest for as long as the columns that were added later are null.
            let last_value = row
                .iter()
                .rposition(Option::is_some)
                .map_or(0, |place| place + 1);
            let counted = row.get(..last_value.max(copied_columns)).unwrap_or(row);
            let texts = serde_json::to_vec(counted).unwrap_or_default();
            return Value::Struct(vec![
                hex::encode(&digest(&SHA256, &texts).as_ref()[..16]).into(),
            ]);
        }

        let field = |place: &usize| {
            let column = &self.columns[*place];
            let text = row[*place].as_deref().unwrap_or_default();
            column
                .is_integer()
                .then(|| column.value(text))
                .flatten()
                .unwrap_or_else(|| text.into())
        };
        Value::Struct(self.key.iter().map(field).collect())
    }

    /// Converts a PostgreSQL row to the struct in a change event. A column value that the event's
    /// schema cannot represent becomes null, and its original text is preserved in `details`.
    fn row_value(&self, row: &Row<'_>, details: &mut EventDetails) -> Value {
        let field = |(column, text): (&Column, &Option<Cow<'_, str>>)| {
            let text = text.as_deref()?;
            let value = column.value(text);
            if value.is_none() {
                details
                    .texts
                    .push((column.attribute.name.clone(), text.to_owned()));
            }
            value
        };
        Value::Struct(
            self.columns
                .iter()
                .zip(row)
                .map(field)
                .map(Option::unwrap_or_default)
                .collect(),
        )
    }
}

/// Fails if a row's values, escaped as JSON, exceed `ROW_BYTES_MAX`, so that no event can hold
/// them.
pub(super) fn check_size(row: &[Option<impl AsRef<str>>]) -> Result<()> {
    let texts = || row.iter().flatten().map(AsRef::as_ref);
    // JSON has at most six bytes for one, so most rows need no exact count.
    if texts().map(str::len).sum::<usize>() > ROW_BYTES_MAX / 6
        && texts().map(json_escaped_len).sum::<usize>() > ROW_BYTES_MAX
    {
        let limit = ROW_BYTES_MAX >> 20;
        let message =
            format!("a row has more than {limit} MiB as text. Shorten it, or exclude the table");
        return Err(DatabaseError::new(Cause::Data, message));
    }
    Ok(())
}

/// Runs a query for one row, with the values of `row` at the indexes `inputs` as parameters.
fn query_row(
    sql: &str,
    row: &Row<'_>,
    inputs: &[usize],
    connection: &mut Connection,
) -> Result<Vec<Option<String>>> {
    connection.start_restricted(sql, inputs.iter().map(|place| row[*place].as_deref()))?;
    let mut values = None;
    while let Some(found) = connection.next_row()? {
        values = Some(
            found
                .texts()?
                .into_iter()
                .map(|text| text.map(str::to_owned))
                .collect(),
        );
    }
    values.ok_or_else(unexpected_response)
}

/// Stores `values` in the row at the indexes `places`.
fn fill(row: &mut Row<'_>, places: &[usize], values: Vec<Option<String>>) {
    for (place, value) in places.iter().zip(values) {
        row[*place] = value.map(Cow::Owned);
    }
}

/// Returns the length of `text` once escaped for JSON, without the enclosing quotes.
fn json_escaped_len(text: &str) -> usize {
    let escapes = text.bytes().map(|byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 1,
        ..b' ' => 5,
        _ => 0,
    });
    text.len() + escapes.sum::<usize>()
}

impl Column {
    /// Describes a column of the table whose OID is `table`. Queries PostgreSQL for its type and,
    /// if it is generated, its expression.
    fn new(table: u32, attribute: &Attribute, connection: &mut Connection) -> Result<Self> {
        let Attribute {
            name,
            type_oid,
            modifier,
            ..
        } = attribute.clone();
        let kind = catalogue::column_type(
            connection,
            &RelationColumn {
                name: name.clone(),
                type_oid,
                modifier,
                identifies: false,
            },
        )?;
        let (mut schema, form) = types::exact_field(&kind);
        if kind.name == "time" && !kind.is_array {
            schema = schema.with_parameter(IS_TIME, "true");
        }
        if kind.name == "bpchar" && !kind.is_array {
            schema = schema.with_parameter(IS_PADDED, "true");
        }
        let expression = if attribute.generated.is_empty() {
            None
        } else {
            connection
                .rows(
                    EXPRESSION,
                    &[&table.to_string(), &attribute.number.to_string()],
                )?
                .pop()
        };

        Ok(Self {
            cast: connection.query_value(
                "SELECT format_type($1, $2)",
                &[&type_oid.to_string(), &modifier.to_string()],
            )?,
            defined: DefinedColumn {
                name,
                modifier: if kind.name == "money" {
                    -1
                } else {
                    kind.modifier
                },
                id: Some((table, attribute.number)),
                type_name: kind.name,
                is_array: kind.is_array,
            },
            schema: schema.optional(),
            attribute: attribute.clone(),
            form,
            expression: expression.map(|[expression]| expression),
            labels: kind.labels,
        })
    }

    /// Tells whether each enum label in the value is known. An unknown one is new, or was renamed.
    fn knows(&self, text: &str) -> bool {
        let Some(labels) = &self.labels else {
            return true;
        };
        if self.defined.is_array {
            references::elements(text)
                .iter()
                .all(|label| label == "NULL" || labels.contains(label))
        } else {
            labels.iter().any(|label| label == text)
        }
    }

    pub(super) fn is_integer(&self) -> bool {
        matches!(
            self.form,
            Conversion::Int16 | Conversion::Int32 | Conversion::Int64
        )
    }

    /// Parses this column's value from PostgreSQL's text format. Returns `None` if the change
    /// event's field or the Iceberg table's column cannot represent it.
    pub(super) fn value(&self, text: &str) -> Option<Value> {
        is_in_range(&self.form, text).then(|| self.form.value(text))?
    }
}

/// Tells whether a PostgreSQL value, given as text, is within the range that a change event's typed
/// field supports. Dates must be in the years 1 to 9999, and a `numeric` may have at most
/// `NUMBER_CHARS_MAX` characters. Array elements are checked too.
fn is_in_range(form: &Conversion, text: &str) -> bool {
    match form {
        Conversion::Date(_) | Conversion::Timestamp(_) | Conversion::ZonedTimestamp(_) => {
            text.as_bytes().get(4) == Some(&b'-') && !text.ends_with("BC")
        }
        Conversion::Numeric(..) => text.len() <= NUMBER_CHARS_MAX,
        Conversion::Array { element, .. } if !matches!(**element, Conversion::Text) => {
            text::parse_array(text)
                .iter()
                .flatten()
                .flatten()
                .all(|text| is_in_range(element, text))
        }
        _ => true,
    }
}

impl Transaction {
    /// Builds a change event's metadata, which holds its sort key: the commit LSN, the change's
    /// number in the transaction, and `part`. When an update is split into two events, `part` is 0
    /// for the delete and 1 for the insert.
    fn event_details(self, part: u8) -> EventDetails {
        let sequence = format!("{:016x}{:010x}{part}", self.commit_lsn, self.changes);
        EventDetails {
            sequence: Some(sequence),
            ..EventDetails::default()
        }
    }
}

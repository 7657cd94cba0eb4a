//! The columns that records of one topic and schema are written to, and their statements.

mod null_keys;

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use ottla_connect_api::{Config, Error, Result, SinkRecord};
use ottla_formats::topic::COLUMNS_HEADER;
use ottla_formats::{Schema, Type, Value};

use super::cells;
use super::origins::{self, Origins};
use super::structs::INFERRED;
use crate::capture::Placeholder;
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, TableColumn, TypeCategory};
use crate::jdbc::{Database, require};

const KAFKA_KEY: [&str; 3] = ["__connect_topic", "__connect_partition", "__connect_offset"];
/// The value for MySQL's `TIMESTAMP` in a session whose zone is fixed. One of its three parameters
/// is given: an instant, a time of the session's own zone, or the zero date.
const MYSQL_TIMESTAMP: &str = "COALESCE(TIMESTAMP '1970-01-01 00:00:00' + INTERVAL @ottla_offset SECOND \
    + INTERVAL CAST(? AS SIGNED) MICROSECOND, CONVERT_TZ(?, @ottla_zone, @@session.time_zone), ?)";

/// The JDBC sink's settings that map records to tables, columns and statements, such as
/// `insert.mode`, `pk.mode` and `auto.create`.
pub(super) struct Settings {
    pub(super) table_format: String,
    pub(super) creates: bool,
    pub(super) evolves: bool,
    operation: Operation,
    deletes: bool,
    truncates: bool,
    key_mode: KeyMode,
    key_fields: Vec<String>,
    pub(super) value_fields: Vec<String>,
    /// `None` leaves it to each schema.
    replaces_nulls: Option<bool>,
    placeholder: Placeholder,
}

/// The SQL operation with which the sink writes a record, such as an insert, an upsert or a delete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Upsert,
    Update,
    Delete,
    Truncate,
}

/// The origin of the primary key, as `pk.mode` chooses it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyMode {
    None,
    Kafka,
    RecordKey,
    RecordValue,
}

/// The mapping of one part of a record, such as a field or its offset, to a column of the target
/// table.
#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) schema: Schema,
    pub(super) is_key: bool,
    pub(super) target: TableColumn,
    /// The schema of the column's `=` and its operands' type, if an extension defines them.
    pub(super) extension: Option<[String; 2]>,
    source: Source,
}

/// The part of a record that supplies a column's value.
#[derive(Clone, Copy)]
enum Source {
    Topic,
    Partition,
    Offset,
    Key,
    KeyField(usize),
    ValueField(usize),
    /// This and the next two are the columns of the table of origins.
    CapturedTable,
    OriginalTopic,
    OriginalPartition,
}

impl Settings {
    /// Reads the JDBC sink's settings for tables, primary keys and the insert mode. Fails if they
    /// contradict each other.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let operation = match config.string("insert.mode") {
            "upsert" => Operation::Upsert,
            "update" => Operation::Update,
            _ => Operation::Insert,
        };
        let key_mode = match config.string("pk.mode") {
            "kafka" => KeyMode::Kafka,
            "record_key" => KeyMode::RecordKey,
            "record_value" => KeyMode::RecordValue,
            _ => KeyMode::None,
        };
        let deletes = config.boolean("delete.enabled");
        let mut key_fields = config.list("pk.fields").to_vec();
        if key_mode == KeyMode::Kafka && key_fields.is_empty() {
            key_fields = KAFKA_KEY.map(str::to_owned).into();
        }

        let has_key = operation == Operation::Insert || key_mode != KeyMode::None;
        require(
            has_key,
            "pk.mode",
            "An upsert or an update needs a primary key.",
        )?;
        require(
            !deletes || key_mode == KeyMode::RecordKey,
            "pk.mode",
            "delete.enabled=true needs pk.mode=record_key.",
        )?;

        let names_three = key_mode != KeyMode::Kafka || key_fields.len() == KAFKA_KEY.len();
        require(
            names_three,
            "pk.fields",
            "pk.mode=kafka needs three columns: for topic, partition and offset.",
        )?;
        Ok(Self {
            table_format: config.string("table.name.format").to_owned(),
            creates: config.boolean("auto.create"),
            evolves: config.boolean("auto.evolve"),
            operation,
            deletes,
            truncates: super::truncates::are_wanted(config),
            key_mode,
            key_fields,
            value_fields: config.list("fields.whitelist").to_vec(),
            replaces_nulls: config
                .originals()
                .contains_key("replace.null.with.default")
                .then(|| config.boolean("replace.null.with.default"))
                .or(unwraps_events(config).then_some(false)),
            placeholder: Placeholder::new(config.string("unavailable.value.placeholder")),
        })
    }

    /// Chooses the SQL operation for a record: that of `insert.mode`, or a delete for a null value.
    /// A delete fails unless `delete.enabled` is set.
    pub(super) fn operation(&self, record: &SinkRecord) -> Result<Operation> {
        match (record.value.value.is_null(), self.deletes) {
            (false, _) => Ok(self.operation),
            (true, true) => Ok(Operation::Delete),
            (true, false) => Err(record_error(
                "delete.enabled",
                "The record has no value, and deletes are not enabled.",
            )),
        }
    }

    /// Tells whether the record's origin is noted, so that a `TRUNCATE` can find its row.
    pub(super) fn notes_origin(&self, record: &SinkRecord) -> bool {
        self.truncates && origins::source_table(record).is_some()
    }

    /// Returns the names of the key's columns, as far as a `TRUNCATE` event shows them.
    pub(super) fn key_names(&self, truncate: &SinkRecord) -> Vec<String> {
        if self.key_mode == KeyMode::RecordValue {
            return self.key_fields.clone();
        }
        let columns = self.key_columns(truncate).unwrap_or_default();
        columns.into_iter().map(|column| column.name).collect()
    }

    /// Tells whether records are written with `insert.mode=upsert`.
    pub(super) fn upserts(&self) -> bool {
        self.operation == Operation::Upsert
    }

    /// Returns whether a field with Debezium's placeholder for an unchanged value is left out of
    /// the write.
    pub(super) fn skips_placeholders(&self) -> bool {
        self.operation != Operation::Insert && self.key_mode != KeyMode::Kafka
    }

    /// Returns the indexes of the value's fields that hold Debezium's placeholder for an unchanged
    /// value, and so leave their columns as they are.
    pub(super) fn unchanged_fields(&self, record: &SinkRecord) -> Vec<usize> {
        let (Value::Struct(values), true) = (&record.value.value, self.skips_placeholders()) else {
            return Vec::new();
        };
        let is_written = |index: &usize| {
            self.value_fields.is_empty()
                || record
                    .value
                    .schema
                    .iter()
                    .filter_map(|schema| schema.fields().get(*index))
                    .any(|field| self.value_fields.iter().any(|name| name == field.name()))
        };
        (0..values.len())
            .filter(|index| self.placeholder.matches(&values[*index]))
            .filter(is_written)
            .collect()
    }

    /// Returns the table columns to which `operation` writes a record, with the primary key's
    /// columns first. `unchanged` lists, by index, the fields of the record's value that must not
    /// be written.
    pub(super) fn columns(
        &self,
        record: &SinkRecord,
        operation: Operation,
        unchanged: &[usize],
    ) -> Result<Vec<Column>> {
        let mut columns = self.key_columns(record)?;
        if operation != Operation::Delete {
            let is_wanted = |column: &Column| {
                !matches!(column.source, Source::ValueField(index) if unchanged.contains(&index))
                    && (self.value_fields.is_empty() || self.value_fields.contains(&column.name))
                    && columns.iter().all(|key| key.name != column.name)
            };
            let values: Vec<_> = field_columns(value_schema(record)?, Source::ValueField)
                .filter(is_wanted)
                .collect();
            columns.extend(values);
        }

        let has = |name| columns.iter().any(|column| column.name == name);
        if ["before", "after", "source", "op"].into_iter().all(has) && self.value_fields.is_empty()
        {
            return Err(Error::setting(
                "transforms",
                "The record is a change event. io.debezium.transforms.ExtractNewRecordState makes a row of it.",
            ));
        }

        if columns.is_empty() {
            Err(schema_conflict_error(
                value_schema(record)?,
                "fields.whitelist",
                "The record has no field to write.",
            ))
        } else {
            Ok(columns)
        }
    }

    /// Returns the primary key columns for a record, as `pk.mode` and `pk.fields` select them.
    fn key_columns(&self, record: &SinkRecord) -> Result<Vec<Column>> {
        let columns = match (self.key_mode, &record.key.schema, &self.key_fields[..]) {
            (KeyMode::None, ..) => return Ok(Vec::new()),
            (KeyMode::Kafka, _, names) => {
                let parts = [
                    (Schema::string(), Source::Topic),
                    (Schema::int32(), Source::Partition),
                    (Schema::int64(), Source::Offset),
                ];
                names
                    .iter()
                    .zip(parts)
                    .map(|(name, (schema, source))| Column::new(name, schema, source))
                    .collect()
            }
            (KeyMode::RecordValue, ..) => {
                self.configured_key_columns(value_schema(record)?, "value", Source::ValueField)?
            }
            (KeyMode::RecordKey, None, _) if record.key.value.is_null() => {
                return Err(missing_key_error());
            }
            (KeyMode::RecordKey, None, _) => {
                return Err(record_error(
                    "key.converter",
                    "The record's key has no schema.",
                ));
            }
            (KeyMode::RecordKey, Some(schema), _) if schema.kind() == Type::Struct => {
                self.configured_key_columns(schema, "key", Source::KeyField)?
            }
            (KeyMode::RecordKey, Some(schema), [name]) => {
                vec![Column::new(name, schema.clone(), Source::Key)]
            }
            (KeyMode::RecordKey, Some(_), _) => {
                return Err(Error::setting(
                    "pk.fields",
                    "The record's key is no struct, so pk.fields must name one column.",
                ));
            }
        };

        if columns.is_empty() {
            return Err(missing_key_error());
        }
        Ok(columns
            .into_iter()
            .map(|column| Column {
                is_key: true,
                ..column
            })
            .collect())
    }

    /// Returns the primary key columns: the fields of `schema` that `pk.fields` names, or all
    /// fields if it is empty. `schema` describes the record's key or value, and `part` says which,
    /// for the error about a missing field. `source` maps a field's index to its place in the
    /// record.
    fn configured_key_columns(
        &self,
        schema: &Schema,
        part: &str,
        source: fn(usize) -> Source,
    ) -> Result<Vec<Column>> {
        if self.key_fields.is_empty() {
            return Ok(field_columns(schema, source).collect());
        }

        let find = |name: &String| {
            let found = field_columns(schema, source).find(|column| column.name == *name);
            found.ok_or_else(|| {
                schema_conflict_error(
                    schema,
                    "pk.fields",
                    format!("The record's {part} has no field {name}."),
                )
            })
        };
        self.key_fields.iter().map(find).collect()
    }
}

/// Returns whether the record is a row extracted from a Debezium change event, judging by a schema
/// name that ends in `.Value`.
pub(super) fn is_captured(record: &SinkRecord) -> bool {
    record
        .value
        .schema
        .as_ref()
        .and_then(Schema::name)
        .is_some_and(|name| name.ends_with(".Value"))
}

/// Tells whether the record is a row of a SQL table, in whose key NULL is a value like any other.
pub(super) fn is_of_query(record: &SinkRecord) -> bool {
    record.headers.iter().any(|it| it.key == COLUMNS_HEADER)
}

/// Returns whether the configuration names Debezium's transform that extracts the row from a change
/// event.
pub(super) fn unwraps_events(config: &Config) -> bool {
    config.originals().values().any(|value| {
        value.ends_with("ExtractNewRecordState") || value.ends_with("UnwrapFromEnvelope")
    })
}

/// Returns the schema of the record's value. Fails unless it is a struct, which a table row needs.
fn value_schema(record: &SinkRecord) -> Result<&Schema> {
    let advice = "A row is made of a struct: use Avro, Protobuf, or objects of JSON.";
    match &record.value.schema {
        Some(schema) if schema.kind() == Type::Struct => Ok(schema),
        Some(_) if record.value.value.as_bytes().is_some() => Err(Error::setting(
            "value.converter",
            format!("The record's value is bytes. {advice}"),
        )),
        Some(schema) => Err(record_error(
            "value.converter",
            format!("The record's value is a {}. {advice}", schema.kind()),
        )),
        None => Err(record_error(
            "value.converter",
            format!("The record's value has no schema. {advice}"),
        )),
    }
}

/// Creates a database column for each field of the struct `schema`. Given a field's index, `source`
/// says where the column's data is found, such as that field of the record's key or of its value.
fn field_columns(schema: &Schema, source: fn(usize) -> Source) -> impl Iterator<Item = Column> {
    schema
        .fields()
        .iter()
        .map(move |field| Column::new(field.name(), field.schema().clone(), source(field.index())))
}

/// Builds the error for a record that lacks the key that `pk.mode` needs.
fn missing_key_error() -> Error {
    record_error("pk.mode", "The record has no key.")
}

/// Builds the error for a bad record, naming the setting `key` that could be changed to accept it.
fn record_error(key: &str, message: impl std::fmt::Display) -> Error {
    Error::record(message).with_key(key)
}

/// Builds the error for a record whose schema conflicts with the setting `key`. For a declared
/// schema it is a configuration error, since skipping would lose every record of that schema. For a
/// schema inferred from one record, it is an error of that record only.
fn schema_conflict_error(schema: &Schema, key: &str, message: impl std::fmt::Display) -> Error {
    if schema.name() == Some(INFERRED) {
        record_error(key, message)
    } else {
        Error::setting(key, message)
    }
}

impl Column {
    /// Returns the SQL for the column's bind parameter, with any cast or time zone conversion that
    /// it needs.
    fn placeholder(&self, dialect: Dialect, number: usize) -> String {
        let place = dialect.placeholder(number);
        match self.target.kind {
            // As text, an amount would be read by the server's locale.
            TypeCategory::Money(_) if self.schema.kind() != Type::String => {
                place + "::numeric::money"
            }
            TypeCategory::Instant(_) => MYSQL_TIMESTAMP.to_owned(),
            _ => place,
        }
    }

    /// Returns the SQL for the parameter with which a condition compares the column.
    fn operand(&self, dialect: Dialect, number: usize) -> String {
        let place = self.placeholder(dialect, number);
        match self.target.kind {
            // MySQL would compare text as a float, which several large keys share.
            TypeCategory::Exact(scale) if dialect == Dialect::MySql => {
                format!("CAST({place} AS DECIMAL(65, {scale}))")
            }
            _ => place,
        }
    }

    /// Returns the parameters that the column's placeholder takes for the value `cell`.
    fn parameters<'c, 'a>(
        &self,
        cell: &'c Cell<'a>,
    ) -> impl Iterator<Item = &'c Cell<'a>> + use<'c, 'a> {
        const NULL: &Cell<'static> = &Cell::Null;
        let (given, count) = match (self.target.kind, cell) {
            (TypeCategory::Instant(_), Cell::Integer(_)) => (0, 3),
            (TypeCategory::Instant(_), Cell::Text(text)) if text.starts_with("0000-00-00") => {
                (2, 3)
            }
            (TypeCategory::Instant(_), _) => (1, 3),
            _ => (0, 1),
        };
        (0..count).map(move |place| if place == given { cell } else { NULL })
    }

    /// Tells whether the two columns come from different fields of the same struct, the record's
    /// key or its value. Such fields must not be written to the same database column.
    pub(super) fn is_sibling_of(&self, other: &Self) -> bool {
        match (self.source, other.source) {
            (Source::KeyField(own), Source::KeyField(other))
            | (Source::ValueField(own), Source::ValueField(other)) => own != other,
            _ => false,
        }
    }

    /// Returns the SQL condition that the column equals the parameter `number`.
    fn equals(&self, dialect: Dialect, number: usize) -> String {
        self.comparison(
            dialect,
            &dialect.quote(&self.name),
            &self.operand(dialect, number),
        )
    }

    /// Returns the SQL condition that the column is equal in two tables.
    pub(super) fn joins(&self, dialect: Dialect, left: &str, right: &str) -> String {
        let name = dialect.quote(&self.name);
        self.comparison(
            dialect,
            &format!("{left}.{name}"),
            &format!("{right}.{name}"),
        )
    }

    fn comparison(&self, dialect: Dialect, left: &str, right: &str) -> String {
        match &self.extension {
            // No overload fits better than the operator for exactly these types.
            Some([schema, kind]) => format!("{left}::{kind} OPERATOR({schema}.=) {right}::{kind}"),
            None => format!("{left} {} {right}", dialect.operator("=")),
        }
    }

    /// Creates a column of the key that gets no value, but only joins two tables.
    pub(super) fn joining(target: &TableColumn) -> Self {
        Self {
            is_key: true,
            ..Self::new(&target.name, Schema::string(), Source::Key)
        }
    }

    /// Creates a non-key column of the JDBC sink's table. `source` says which part of a record
    /// supplies its value.
    fn new(name: &str, schema: Schema, source: Source) -> Self {
        Self {
            name: name.to_owned(),
            schema,
            is_key: false,
            target: TableColumn::default(),
            extension: None,
            source,
        }
    }
}

/// The table, columns and statements with which records of one topic and schema are written.
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    pub(super) table: TableId,
    pub(super) operation: Operation,
    /// The columns in the order of the parameters. The key is last, as an update needs it.
    pub(super) columns: Vec<Column>,
    /// The table's columns when this was made.
    pub(super) existing: Vec<TableColumn>,
    /// The layout of the same change in the table of origins, if the sink keeps one.
    pub(super) origins: Option<Rc<Layout>>,
    pub(super) is_captured: bool,
    replaces_nulls: bool,
    /// A table that follows its records is to be a copy of them.
    refuses_rounding: bool,
    /// The cached statements, by their number of rows.
    statements: RefCell<HashMap<usize, Rc<str>>>,
}

impl Layout {
    /// Creates the JDBC sink's plan for writing records of the same shape as `record` to `table`.
    /// `columns` lists the columns to write, and is reordered to put the key last. `existing` lists
    /// the columns that the table already has.
    pub(super) fn new(
        dialect: Dialect,
        table: TableId,
        operation: Operation,
        mut columns: Vec<Column>,
        existing: Vec<TableColumn>,
        record: &SinkRecord,
        settings: &Settings,
    ) -> Self {
        columns.sort_by_key(|column| column.is_key);
        // In a captured row a null is a value, and the default is that of the source's column.
        let is_captured = is_captured(record);
        Self {
            dialect,
            table,
            operation,
            columns,
            existing,
            origins: None,
            is_captured,
            refuses_rounding: settings.creates || settings.evolves,
            replaces_nulls: settings.replaces_nulls.unwrap_or(!is_captured),
            statements: RefCell::default(),
        }
    }

    /// Lets the layout keep `origins`, which have the columns `key`, in step with its table.
    pub(super) fn set_origins(&mut self, origins: Origins, key: Vec<Column>) {
        let (operation, mut columns) = match self.operation {
            Operation::Delete | Operation::Truncate => (self.operation, Vec::new()),
            Operation::Insert | Operation::Upsert | Operation::Update => {
                let columns = vec![
                    Column::new(origins::TABLE, Schema::string(), Source::CapturedTable),
                    Column::new(origins::TOPIC, Schema::string(), Source::OriginalTopic),
                    Column::new(
                        origins::PARTITION,
                        Schema::int32(),
                        Source::OriginalPartition,
                    ),
                ];
                (Operation::Upsert, columns)
            }
        };
        columns.extend(key);

        self.origins = Some(Rc::new(Self {
            table: origins.table,
            operation,
            columns,
            existing: origins.columns,
            origins: None,
            statements: RefCell::default(),
            ..*self
        }));
    }

    /// Converts a record to a value for each column. Appends to `rounded` the name of each column
    /// that would round its value.
    pub(super) fn cells<'a>(
        &self,
        record: &'a SinkRecord,
        database: &Database,
        rounded: &mut Vec<String>,
    ) -> Result<Vec<Cell<'a>>> {
        let checked = |column: &Column| {
            let (value, cell) = self.cell(column, record, database)?;
            let name = || {
                format!(
                    "{}.{} ({})",
                    self.table, column.name, column.target.type_name
                )
            };
            if cells::would_be_rounded(value, &cell, column)
                || self.refuses_rounding && cells::loses_zeros(value, column)
            {
                if self.refuses_rounding
                    || column.is_key
                    || column.target.kind == TypeCategory::Exact(0)
                {
                    return Err(Error::record(format!(
                        "The column {} would round a value. Widen it with ALTER TABLE.",
                        name()
                    )));
                }
                rounded.push(name());
            }

            // The servers silently cut trailing spaces that do not fit, which leaves another key.
            let stores_key = column.is_key && self.operation == Operation::Upsert;
            if stores_key
                && self.dialect != Dialect::Sqlite
                && cells::is_too_long(&cell, &column.target)
            {
                return Err(Error::record(format!(
                    "The key is too long for the column {}. Widen it with ALTER TABLE.",
                    name()
                )));
            }
            self.identify(column, cell)
        };
        self.columns.iter().map(checked).collect()
    }

    /// Returns the part of a record that is written to `column`, and its conversion for the
    /// database.
    pub(super) fn cell<'a>(
        &self,
        column: &Column,
        record: &'a SinkRecord,
        database: &Database,
    ) -> Result<(&'a Value, Cell<'a>)> {
        let field = |value: &'a Value, index| match value {
            Value::Struct(values) => values
                .get(index)
                .ok_or_else(|| Error::record("A struct does not fit its schema.")),
            _ => Err(missing_key_error()),
        };
        let value = match column.source {
            Source::Topic => return Ok((&Value::Null, Cell::Text((*record.topic).into()))),
            Source::Partition => {
                let partition = record.partition.unwrap_or_default();
                return Ok((&Value::Null, Cell::Integer(partition.into())));
            }
            Source::Offset => return Ok((&Value::Null, Cell::Integer(record.original_offset))),
            Source::CapturedTable => {
                let table = origins::source_table(record);
                return Ok((&Value::Null, table.map_or(Cell::Null, Cell::Text)));
            }
            Source::OriginalTopic => {
                let topic = &*record.original_partition.topic;
                return Ok((&Value::Null, Cell::Text(topic.into())));
            }
            Source::OriginalPartition => {
                let partition = record.original_partition.partition;
                return Ok((&Value::Null, Cell::Integer(partition.into())));
            }
            Source::Key if record.key.value.is_null() => return Err(missing_key_error()),
            Source::Key => &record.key.value,
            Source::KeyField(index) => field(&record.key.value, index)?,
            Source::ValueField(index) => field(&record.value.value, index)?,
        };

        let takes_default =
            value.is_null() && (self.replaces_nulls || !column.schema.is_optional());
        let cell = match column.schema.default_value() {
            Some(default) if takes_default => {
                cells::from_value(default, column, database).map(Cell::into_owned)
            }
            _ => cells::from_value(value, column, database),
        };
        Ok((
            value,
            cell.ok_or_else(|| cells::unsupported_value_error(column))?,
        ))
    }

    /// Adapts a value so that MySQL finds and stores the row of the record's own key.
    fn identify<'a>(&self, column: &Column, cell: Cell<'a>) -> Result<Cell<'a>> {
        if self.dialect != Dialect::MySql {
            return Ok(cell);
        }
        if column.is_key {
            return cells::to_mysql_key(cell, &column.target)
                .ok_or_else(|| cells::unsupported_value_error(column));
        }

        // The session of an upsert takes 0 as a key. In other columns it still asks for a number.
        let asks_for_number = self.operation == Operation::Upsert
            && column.target.is_auto_increment
            && cell.integer() == Some(0);
        Ok(if asks_for_number { Cell::Null } else { cell })
    }

    /// Returns the parameters of one row in this layout's statements.
    pub(super) fn parameters<'c, 'a>(
        &'c self,
        cells: &'c [Cell<'a>],
    ) -> impl Iterator<Item = &'c Cell<'a>> {
        let pairs = self.columns.iter().zip(cells);
        pairs.flat_map(|(column, cell)| column.parameters(cell))
    }

    /// Hashes the values of a row's key columns.
    pub(super) fn key_hash(&self, cells: &[Cell<'_>]) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (_, cell) in self
            .columns
            .iter()
            .zip(cells)
            .filter(|(column, _)| column.is_key)
        {
            match cell {
                Cell::Integer(number) => number.hash(&mut hasher),
                Cell::Bytes(bytes) => bytes.hash(&mut hasher),
                other => other.text().hash(&mut hasher),
            }
        }
        hasher.finish()
    }

    /// Returns whether one statement can carry several rows.
    pub(super) fn takes_many_rows(&self) -> bool {
        match self.operation {
            Operation::Insert | Operation::Upsert => true,
            Operation::Update | Operation::Truncate => false,
            Operation::Delete => self.columns.len() == 1,
        }
    }

    /// Returns the SQL statement that writes `rows` rows to the table, building and caching it on
    /// first use.
    pub(super) fn statement(&self, rows: usize) -> Rc<str> {
        self.statements
            .borrow_mut()
            .entry(rows)
            .or_insert_with(|| self.versioned(&self.sql(rows)).into())
            .clone()
    }

    /// Appends a hash of the table's columns. A prepared statement keeps the types that it has
    /// inferred, so an altered table needs another.
    fn versioned(&self, sql: &str) -> String {
        let version = BuildHasherDefault::<DefaultHasher>::new().hash_one(&self.existing);
        format!("{sql} -- {version:x}")
    }

    /// Builds the statement, such as `INSERT`, `UPDATE` or `DELETE`, with which the JDBC sink
    /// writes a batch of `rows` rows. Column values are left as placeholders.
    fn sql(&self, rows: usize) -> String {
        let dialect = self.dialect;
        let table = self.dialect.table(&self.table);
        let names: Vec<String> = self
            .columns
            .iter()
            .map(|column| dialect.quote(&column.name))
            .collect();
        let (values, keys) = names.split_at(self.columns.partition_point(|column| !column.is_key));
        let mut places = self
            .columns
            .iter()
            .cycle()
            .zip(1..)
            .map(|(column, number)| column.placeholder(dialect, number));

        let has_key = |row: usize| {
            let key = self
                .columns
                .iter()
                .zip(row * names.len() + 1..)
                .skip(values.len());
            Vec::from_iter(key.map(|(column, number)| column.equals(dialect, number))).join(" AND ")
        };

        match self.operation {
            Operation::Update => {
                let assignments = values
                    .iter()
                    .zip(places)
                    .map(|(name, place)| format!("{name} = {place}"));
                format!(
                    "UPDATE {table} SET {} WHERE {}",
                    Vec::from_iter(assignments).join(", "),
                    has_key(0)
                )
            }
            Operation::Truncate => unreachable!("a TRUNCATE builds its own statements"),
            // PostgreSQL would look for the `=` of an `IN` in the search path.
            Operation::Delete if rows == 1 || dialect == Dialect::Postgres => {
                format!(
                    "DELETE FROM {table} WHERE {}",
                    Vec::from_iter((0..rows).map(has_key)).join(" OR ")
                )
            }
            Operation::Delete => {
                let operands = (1..=rows).map(|number| self.columns[0].operand(dialect, number));
                format!(
                    "DELETE FROM {table} WHERE {} IN ({})",
                    keys.concat(),
                    Vec::from_iter(operands).join(", ")
                )
            }
            Operation::Insert | Operation::Upsert => {
                let row = |_| {
                    format!(
                        "({})",
                        places
                            .by_ref()
                            .take(names.len())
                            .collect::<Vec<_>>()
                            .join(", ")
                    )
                };
                let rows = (0..rows).map(row).collect::<Vec<_>>().join(", ");
                let conflict = if self.operation == Operation::Upsert {
                    on_conflict(dialect, keys, values)
                } else {
                    String::new()
                };
                format!(
                    "INSERT INTO {table} ({}) VALUES {rows}{conflict}",
                    names.join(", ")
                )
            }
        }
    }
}

/// Builds the clause that turns an `INSERT` into an upsert.
fn on_conflict(dialect: Dialect, keys: &[String], values: &[String]) -> String {
    let assignments = |names: &[String], new: fn(&String) -> String| {
        names
            .iter()
            .map(|name| format!("{name} = {}", new(name)))
            .collect::<Vec<_>>()
            .join(", ")
    };
    if dialect == Dialect::MySql {
        let mut updates = vec![same_key_check(keys)];
        if !values.is_empty() {
            updates.push(assignments(values, |name| format!("VALUES({name})")));
        }
        return format!(" ON DUPLICATE KEY UPDATE {}", updates.join(", "));
    }

    let action = match values {
        [] => "NOTHING".to_owned(),
        _ => format!(
            "UPDATE SET {}",
            assignments(values, |name| format!("excluded.{name}"))
        ),
    };
    format!(" ON CONFLICT ({}) DO {action}", keys.join(", "))
}

/// Builds an assignment that fails with error 1242 unless the row that an upsert has met has the
/// record's key. MySQL updates the row that matches in any unique index. A subquery with two rows
/// is an error in every column and SQL mode, and this one runs only if its branch is taken.
fn same_key_check(keys: &[String]) -> String {
    let conditions = keys.iter().map(|key| format!("{key} = VALUES({key})"));
    format!(
        "{key} = IF({}, {key}, (SELECT {key} UNION ALL SELECT {key}))",
        Vec::from_iter(conditions).join(" AND "),
        key = keys[0]
    )
}

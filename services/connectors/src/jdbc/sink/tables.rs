//! Finds the table of a record, and creates or widens it if that is allowed.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use ottla_connect_api::{Context, Error, ErrorKind, Result, SinkRecord};
use ottla_formats::{Schema, Value, java};

use super::layout::{Column, Layout, Operation, Settings, is_captured, is_of_query};
use super::origins::Origins;
use super::structs::{INFERRED, JSON_NULL};
use super::widening::{self, Alteration};
use super::{altering, cells, truncates};
use crate::capture::NO_BACKFILL;
use crate::database::{Cause, DatabaseError};
use crate::jdbc::Database;
use crate::jdbc::dialect::{Dialect, JSON, TableId};
use crate::jdbc::driver::{Cell, Driver, TableColumn, TypeCategory, find_column};
use crate::postgres::{EXTENSION_COLUMNS, UNSUPPORTED};

/// The layouts that a task remembers.
const LAYOUTS_MAX: usize = 1000;
/// MariaDB's and MySQL's, in which a trailing space makes another key.
const EXACT_COLLATIONS: &str = "SELECT collation_name FROM information_schema.collations \
    WHERE collation_name IN ('utf8mb4_nopad_bin', 'utf8mb4_0900_bin')";
/// Otherwise a record with the key 0 gets the next `AUTO_INCREMENT` number, a later record's key.
const ZERO_IS_A_KEY: &str = "SET SESSION sql_mode = CONCAT(@@sql_mode, ',NO_AUTO_VALUE_ON_ZERO')";

/// The JDBC sink's mapping from records to database tables. It caches how fields map to columns for
/// each topic and schema.
pub(super) struct Tables {
    database: Database,
    settings: Settings,
    layouts: HashMap<RecordShape, Rc<Layout>>,
    /// By table and column, the name of the field that was last written to it.
    spellings: HashMap<String, String>,
    context: Context,
}

/// The parts of a record that decide its layout.
#[derive(PartialEq, Eq, Hash)]
struct RecordShape {
    topic: Arc<str>,
    key: Option<Schema>,
    /// `None` for a delete.
    value: Option<Option<Schema>>,
    unchanged: Vec<usize>,
    has_origin: bool,
}

impl Tables {
    /// Creates the JDBC sink's manager of destination tables, which finds each record's table and
    /// may create or alter it.
    pub(super) fn new(database: Database, settings: Settings, context: Context) -> Self {
        Self {
            database,
            settings,
            layouts: HashMap::new(),
            spellings: HashMap::new(),
            context,
        }
    }

    pub(super) fn database(&self) -> &Database {
        &self.database
    }

    /// Connects to the database, with a session that is set up for this sink's writes.
    pub(super) fn connect(&self) -> Result<Box<dyn Driver>> {
        let mut driver = self.database.connect(true, &self.context)?;
        if self.database.dialect == Dialect::MySql && self.settings.upserts() {
            driver.run(ZERO_IS_A_KEY)?;
        }
        Ok(driver)
    }

    /// Clears the cached mappings of records to columns, so that the tables' definitions are read
    /// again.
    pub(super) fn clear_layouts(&mut self) {
        self.layouts.clear();
    }

    /// Clears the cache of table layouts if the columns of any table in `layouts` have since been
    /// altered in the database. Returns true if it did.
    pub(super) fn invalidate_if_altered<'a>(
        &mut self,
        driver: &mut dyn Driver,
        layouts: impl Iterator<Item = &'a Rc<Layout>>,
    ) -> crate::database::Result<bool> {
        let mut checked: Vec<&Rc<Layout>> = Vec::new();
        for layout in layouts {
            if checked.iter().any(|other| Rc::ptr_eq(other, layout)) {
                continue;
            }

            let is_known = checked
                .iter()
                .any(|other| other.table == layout.table && other.existing == layout.existing);
            if !is_known && driver.columns(self.database.dialect, &layout.table)? != layout.existing
            {
                self.clear_layouts();
                return Ok(true);
            }
            checked.push(layout);
        }
        Ok(false)
    }

    /// Widens the columns that cannot hold a value of these records, if `auto.evolve` is enabled.
    /// Returns whether any table has changed.
    pub(super) fn widen(
        &mut self,
        driver: &mut dyn Driver,
        records: &[SinkRecord],
    ) -> Result<bool> {
        if !self.settings.evolves {
            return Ok(false);
        }

        // By table, column and type. Of several alterations, that for the longest value serves all.
        let mut needed = BTreeMap::<[String; 3], Alteration>::new();
        for record in records {
            if !has_schema(record) || truncates::is_truncate(record) {
                continue;
            }
            let Ok(Some(layout)) = self.layout(driver, record) else {
                continue;
            };
            for alteration in widening::for_values(&layout, record, &self.database) {
                let key = [
                    alteration.table.to_string(),
                    alteration.column.name.clone(),
                    alteration.wider.clone().unwrap_or_default(),
                ];
                if needed
                    .get(&key)
                    .is_none_or(|known| known.length < alteration.length)
                {
                    needed.insert(key, alteration);
                }
            }
        }

        let mut has_changed = false;
        for alteration in needed.values() {
            has_changed |= self.alter(driver, alteration)?;
        }
        Ok(has_changed)
    }

    /// Returns the alteration that lets the column be null for which the database has refused a
    /// record of this `layout`, if `auto.evolve` and the record's schema allow that.
    pub(super) fn relaxation(
        &self,
        layout: &Layout,
        record: &SinkRecord,
        error: &DatabaseError,
    ) -> Option<Alteration> {
        if !self.settings.evolves || !has_schema(record) {
            return None;
        }
        widening::for_null(layout, record, self.settings.value_fields.is_empty(), error)
    }

    /// Alters a column, and returns whether the database has allowed it.
    pub(super) fn alter(
        &mut self,
        driver: &mut dyn Driver,
        alteration: &Alteration,
    ) -> Result<bool> {
        match altering::run(alteration, self.database.dialect, driver) {
            Ok(()) => {
                self.clear_layouts();
                Ok(true)
            }
            Err(error) if error.cause == Cause::Transient => Err(error.into()),
            // The record's own refusal follows.
            Err(error) => {
                let Alteration { table, column, .. } = alteration;
                tracing::warn!(
                    "the column {table}.{} cannot be altered: {error}",
                    column.name
                );
                Ok(false)
            }
        }
    }

    /// Works out the table, columns and SQL statement for writing a record. Creates or extends the
    /// table if that is allowed. Returns `None` if the write would have no effect, as for an update
    /// with only key columns.
    pub(super) fn layout(
        &mut self,
        driver: &mut dyn Driver,
        record: &SinkRecord,
    ) -> Result<Option<Rc<Layout>>> {
        let unchanged = self.settings.unchanged_fields(record);
        // An insert would need a value for each column.
        let operation = if unchanged.is_empty() {
            self.settings.operation(record)?
        } else {
            Operation::Update
        };
        let shape = RecordShape {
            topic: record.topic.clone(),
            key: record.key.schema.clone(),
            value: (operation != Operation::Delete).then(|| record.value.schema.clone()),
            unchanged,
            has_origin: self.settings.notes_origin(record),
        };
        if let Some(layout) = self
            .layouts
            .get(&shape)
            .filter(|layout| layout.operation == operation)
        {
            return Ok(Some(layout.clone()));
        }

        let table = self.table(driver, &record.topic)?;
        let mut columns = self.settings.columns(record, operation, &shape.unchanged)?;
        for column in &mut columns {
            column.name = self.validated_name(&column.name)?;
        }

        let mut existing = driver.columns(self.database.dialect, &table)?;
        columns.retain(|column| match find_column(&existing, &column.name) {
            _ if column.is_key => true,
            Some(found) => !found.is_generated,
            None => column.schema.name() != Some(JSON_NULL),
        });
        if columns.is_empty() {
            return Err(Error::record("The record has no value for any column."));
        }

        let finds_no_row = (operation == Operation::Delete || !shape.unchanged.is_empty())
            && existing.is_empty()
            && self.settings.creates;
        if finds_no_row
            || operation == Operation::Update && columns.iter().all(|column| column.is_key)
        {
            return Ok(None);
        }

        if existing.is_empty() {
            let mut statement = self.create_table_sql(&table, &columns, record)?;
            if self.database.dialect == Dialect::MySql
                && let [[exact], ..] = &driver.texts(EXACT_COLLATIONS, &[])?[..]
            {
                statement =
                    statement.replace(") COLLATE utf8mb4_bin ", &format!(") COLLATE {exact} "));
            }
            existing = self.run_ddl(driver, &table, &statement, &existing)?;
        }

        // Only PostgreSQL has columns that differ in case alone.
        let separates = self.settings.evolves && self.database.dialect == Dialect::Postgres;
        let is_missing = |column: &&Column| {
            find_column(&existing, &column.name).is_none_or(|found| {
                separates && found.name != column.name && shares_column(column, &columns, &existing)
            })
        };
        let additions: Vec<_> = columns
            .iter()
            .filter(is_missing)
            .map(|column| self.add_column_sql(&table, column, record))
            .collect::<Result<_>>()?;
        for statement in additions {
            existing = self.run_ddl(driver, &table, &statement, &existing)?;
        }

        if let Some(column) = columns
            .iter()
            .find(|column| shares_column(column, &columns, &existing))
        {
            return Err(Error::record(format!(
                "The field {} and another that differs only in case would share a column of {table}. \
                 Rename one with the transform ReplaceField.",
                java::quoted(&column.name)
            )));
        }

        for column in &mut columns {
            let found = find_column(&existing, &column.name);
            let found = found
                .ok_or_else(|| Error::retriable(format!("The table {table} is being changed.")))?;
            self.warn_on_case_collision(format!("{table}.{}", found.name), &column.name);
            column.name = found.name.clone();
            column.target = found.clone();
        }

        self.rule_out_overloads(driver, &table, &mut columns)?;
        if self.layouts.len() == LAYOUTS_MAX {
            self.clear_layouts();
        }

        let mut layout = Layout::new(
            self.database.dialect,
            table,
            operation,
            columns,
            existing,
            record,
            &self.settings,
        );
        if shape.has_origin {
            add_origins(driver, &mut layout)?;
        }

        let layout = Rc::new(layout);
        self.layouts.insert(shape, layout.clone());
        Ok(Some(layout))
    }

    /// Works out the table of a `TRUNCATE` event, and its origins. Returns `None` if that table has
    /// yet to be created.
    pub(super) fn truncate_layout(
        &mut self,
        driver: &mut dyn Driver,
        record: &SinkRecord,
    ) -> Result<Option<Rc<Layout>>> {
        let dialect = self.database.dialect;
        let table = self.table(driver, &record.topic)?;
        let existing = driver.columns(dialect, &table)?;
        if existing.is_empty() {
            return self.check_creation(&table).map(|()| None);
        }

        // The rows after the event need origins, or its copies in other partitions remove them.
        let mut origins = None;
        if self.settings.notes_origin(record) {
            let names = self.settings.key_names(record);
            let find = |name: &String| find_column(&existing, &self.database.name(name));
            let key: Option<Vec<_>> = names.iter().map(find).collect();
            origins = Origins::open(driver, dialect, &table, &key.unwrap_or_default())?;
            self.clear_layouts();
        }

        let mut key = Vec::from_iter(origins.iter().flat_map(Origins::key).map(Column::joining));
        self.rule_out_overloads(driver, &table, &mut key)?;
        let operation = Operation::Truncate;
        let mut layout = Layout::new(
            dialect,
            table,
            operation,
            Vec::new(),
            existing,
            record,
            &self.settings,
        );
        if let Some(origins) = origins {
            layout.set_origins(origins, key);
        }
        Ok(Some(Rc::new(layout)))
    }

    /// Calls [`rule_out_overloads`] where the database has overloads.
    fn rule_out_overloads(
        &self,
        driver: &mut dyn Driver,
        table: &TableId,
        columns: &mut [Column],
    ) -> Result<()> {
        if self.database.dialect != Dialect::Postgres {
            return Ok(());
        }
        match rule_out_overloads(driver, table, columns) {
            // A server that only speaks PostgreSQL's protocol may lack these catalogues.
            Err(error) if UNSUPPORTED.contains(&&*error.code) => Ok(()),
            outcome => Ok(outcome?),
        }
    }

    /// Fails unless the missing table may be created.
    fn check_creation(&self, table: &TableId) -> Result<()> {
        if self.settings.creates {
            return Ok(());
        }
        Err(Error::setting(
            "auto.create",
            format!("The table {table} does not exist."),
        ))
    }

    /// Warns if record fields such as `id` and `ID` end up in the same database column. Detects
    /// that by comparing `field` with the name passed for `column` the previous time.
    fn warn_on_case_collision(&mut self, column: String, field: &str) {
        if self.spellings.len() == 100 * LAYOUTS_MAX {
            self.spellings.clear();
        }

        if self
            .spellings
            .insert(column.clone(), field.to_owned())
            .is_some_and(|earlier| earlier != field)
        {
            let text = format!(
                "Fields whose names differ only in case are written to the one column {column}."
            );
            self.context.warn(&format!("case of {column}"), text);
        }
    }

    /// Validates a table or column name, and returns it as it is used in the database.
    fn validated_name(&self, name: &str) -> Result<String> {
        if name.is_empty() || name.contains('\0') {
            Err(Error::record(format!(
                "{} cannot be the name of a table or a column.",
                java::quoted(name)
            )))
        } else {
            Ok(self.database.name(name))
        }
    }

    /// Returns the table for a topic, as `table.name.format` names it. As in Confluent's connector,
    /// dots separate database, schema and table, even dots from the topic's name. SQLite's names
    /// are not split.
    fn table(&self, driver: &mut dyn Driver, topic: &str) -> Result<TableId> {
        let dialect = self.database.dialect;
        let full = self.settings.table_format.replace("${topic}", topic);
        let parts: Vec<&str> = full
            .splitn(if dialect == Dialect::Sqlite { 1 } else { 4 }, '.')
            .collect();
        let (schema, name) = match parts[..] {
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            [database, schema, name]
                if dialect == Dialect::Postgres
                    && driver.texts("SELECT pg_catalog.current_database()", &[])?
                        == [[database]] =>
            {
                (Some(schema), name)
            }
            _ => {
                let advice =
                    "Name the table there, or shorten the topic with the transform RegexRouter.";
                return Err(Error::setting(
                    "table.name.format",
                    format!("{full} is no table of this database. {advice}"),
                ));
            }
        };

        Ok(TableId {
            schema: schema
                .map(|schema| self.validated_name(schema))
                .transpose()?,
            name: self.validated_name(name)?,
        })
    }

    /// Runs a `CREATE TABLE` or `ALTER TABLE` statement, and returns the table's columns
    /// afterwards. `before` holds its earlier columns. A failure is ignored if the number of
    /// columns has changed anyway, since another task may have made the change first.
    fn run_ddl(
        &self,
        driver: &mut dyn Driver,
        table: &TableId,
        sql: &str,
        before: &[TableColumn],
    ) -> Result<Vec<TableColumn>> {
        let changed = driver.run(sql).map_err(|error| {
            error.within(format_args!("Cannot create or alter the table {table}"))
        });
        match (changed, driver.columns(self.database.dialect, table)?) {
            (Err(error), after) if after.len() == before.len() => {
                Err(if error.cause == Cause::Data {
                    Error::record(error)
                } else {
                    error.into()
                })
            }
            (_, after) => Ok(after),
        }
    }

    /// Builds the `CREATE TABLE` statement; fails if `auto.create` is off.
    fn create_table_sql(
        &self,
        table: &TableId,
        columns: &[Column],
        record: &SinkRecord,
    ) -> Result<String> {
        self.check_creation(table)?;
        let dialect = self.database.dialect;
        // A column of the key keeps the place that its field has in the value.
        let place =
            |column: &&Column| Some(record.value.schema.as_ref()?.field(&column.name)?.index());
        let mut ordered: Vec<&Column> = columns.iter().collect();
        ordered.sort_by_key(|column| place(column).or((!column.is_key).then_some(0)));

        let mut parts = ordered
            .into_iter()
            .map(|column| {
                // SQLite alters no key, but its primary keys take NULL. Only in one of the type
                // `INTEGER`, a NULL would become the next number.
                if dialect == Dialect::Sqlite && column.is_key && is_of_query(record) {
                    let kind = dialect.column_type(&column.schema, true, false);
                    let kind = kind.replace("INTEGER", "BIGINT");
                    return Ok(format!("{} {kind} NULL", dialect.quote(&column.name)));
                }
                self.column_definition(
                    column,
                    !is_captured(record),
                    !has_default(column) || column.is_key,
                )
            })
            .collect::<Result<Vec<_>>>()?;
        let keys: Vec<_> = columns
            .iter()
            .filter(|column| column.is_key)
            .map(|key| dialect.quote(&key.name))
            .collect();
        if !keys.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", keys.join(", ")));
        }

        // An older server's default would refuse Hangul.
        let options = if dialect == Dialect::MySql {
            " CHARACTER SET utf8mb4"
        } else {
            ""
        };
        Ok(format!(
            "CREATE TABLE {} ({}){options}",
            dialect.table(table),
            parts.join(", ")
        ))
    }

    /// Builds the statement that adds a column; fails if `auto.evolve` is off or the column is part
    /// of the key.
    fn add_column_sql(
        &self,
        table: &TableId,
        column: &Column,
        record: &SinkRecord,
    ) -> Result<String> {
        let missing = format!(
            "The table {table} has no column {}",
            java::quoted(&column.name)
        );
        if !self.settings.evolves {
            return Err(Error::setting("auto.evolve", missing));
        }

        if column.is_key {
            let message = format!(
                "{missing}, which is part of the key. Add it and change the key with ALTER TABLE."
            );
            return Err(Error::new(ErrorKind::Setting, message));
        }

        let fills =
            has_default(column) && !(is_captured(record) && is_unsafe_to_backfill(&column.schema));
        if !fills && (has_default(column) || !column.schema.is_optional()) {
            let name = format!("{table}.{}", column.name);
            self.context.warn(
                &name,
                format!("The column {name} was added, and is null in the older rows."),
            );
        }

        Ok(format!(
            "ALTER TABLE {} ADD {}",
            self.database.dialect.table(table),
            self.column_definition(column, fills, false)?
        ))
    }

    /// Builds the SQL definition of a new column. `may_require` allows `NOT NULL`, and
    /// `takes_default` allows a `DEFAULT` from the column's schema. Tables fed by change data
    /// capture get no defaults, since a default would keep filling a column after the source table
    /// has dropped it.
    fn column_definition(
        &self,
        column: &Column,
        takes_default: bool,
        may_require: bool,
    ) -> Result<String> {
        let dialect = self.database.dialect;
        // The field does not tell `jsonb` from `json`, whose text only `JSON` keeps. A masked value
        // is no JSON, and neither is a placeholder that gets written.
        let is_json = dialect == Dialect::Postgres
            && self.database.has_logical_types
            && column.schema.name() == Some(JSON)
            && column
                .schema
                .parameters()
                .iter()
                .all(|(key, _)| key == NO_BACKFILL)
            && self.settings.skips_placeholders();
        let kind = if is_json && !column.is_key {
            "JSON".to_owned()
        } else {
            dialect.column_type(
                &column.schema,
                column.is_key,
                self.database.has_logical_types,
            )
        };

        let mut column = column.clone();
        let type_name = kind.to_ascii_lowercase();
        column.target = TableColumn {
            kind: TypeCategory::from_type_name(&type_name, dialect),
            type_name,
            ..TableColumn::default()
        };

        let column = &column;
        let default = match column.schema.default_value() {
            Some(default) if takes_default => cells::from_value(default, column, &self.database),
            _ => None,
        };
        let constraint = match default {
            Some(Cell::Text(text)) if text.contains('\0') => {
                return Err(cells::unsupported_value_error(column));
            }
            // MySQL's TEXT and BLOB take a default only as an expression.
            Some(default)
                if dialect == Dialect::MySql
                    && ["LONGTEXT", "LONGBLOB", "JSON"].contains(&&*kind) =>
            {
                format!("DEFAULT ({})", dialect.literal(&default))
            }
            Some(default) => format!("DEFAULT {}", dialect.literal(&default)),
            None if !may_require || column.schema.is_optional() && !column.is_key => {
                "NULL".to_owned()
            }
            None => "NOT NULL".to_owned(),
        };
        Ok(format!(
            "{} {kind} {constraint}",
            dialect.quote(&column.name)
        ))
    }
}

/// Gives the layout its table of origins, if it has a key and the database allows one.
fn add_origins(driver: &mut dyn Driver, layout: &mut Layout) -> Result<()> {
    let key = Vec::from_iter(layout.columns.iter().filter(|it| it.is_key).cloned());
    let targets = Vec::from_iter(key.iter().map(|column| &column.target));
    if let Some(mut origins) = Origins::open(driver, layout.dialect, &layout.table, &targets)? {
        origins.follow(driver, layout.dialect, &targets)?;
        layout.set_origins(origins, key);
    }
    Ok(())
}

/// Tells whether the record's schema was declared, and not inferred from its value.
fn has_schema(record: &SinkRecord) -> bool {
    record.value.schema.as_ref().and_then(Schema::name) != Some(INFERRED)
}

/// Tells whether two record fields would be written to the same database column, as names that
/// differ only in case may be. The field `column` is compared with the others in `all`. `existing`
/// lists the table's current columns.
fn shares_column(column: &Column, all: &[Column], existing: &[TableColumn]) -> bool {
    all.iter().any(|other| {
        other.name.eq_ignore_ascii_case(&column.name)
            && other.is_sibling_of(column)
            && find_column(existing, &other.name) == find_column(existing, &column.name)
    })
}

/// Guards writes to `table` against running code that another PostgreSQL user has planted as a
/// function or operator overload. Annotates the `columns` that have extension types with the
/// extension's schema, so that statements can name operators unambiguously. Fails if the table has
/// a trigger that `trustSearchPath=false` forbids.
fn rule_out_overloads(
    driver: &mut dyn Driver,
    table: &TableId,
    columns: &mut [Column],
) -> crate::database::Result<()> {
    let parameters = [Cell::Text(Dialect::Postgres.table(table).into())];
    for [name, schema, kind] in driver.texts::<3>(EXTENSION_COLUMNS, &parameters)? {
        if let Some(column) = columns.iter_mut().find(|column| column.name == name) {
            column.extension = Some([schema, kind]);
        }
    }
    driver.refuse_triggered_overloads(&Dialect::Postgres.table(table))
}

/// Tells whether the Connect schema of the column's field has a default value.
fn has_default(column: &Column) -> bool {
    column.schema.default_value().is_some()
}

/// Tells whether filling a new column's existing rows with the field's default could be wrong,
/// because the source's real default may be a function such as `now()`. Debezium reports such a
/// default as zero, and Ottla's change data capture marks the field `NO_BACKFILL`.
fn is_unsafe_to_backfill(schema: &Schema) -> bool {
    let is_zero = |value: &Value| match value.as_str() {
        Some(text) => {
            text.starts_with("1970-01-01T00:00:00")
                || text == "00000000-0000-0000-0000-000000000000"
        }
        None => {
            value.as_i64() == Some(0)
                || matches!(value, Value::Date(0) | Value::Time(0) | Value::Timestamp(0))
        }
    };
    schema.parameter(NO_BACKFILL).is_some()
        || schema.name().is_some() && schema.default_value().is_some_and(is_zero)
}

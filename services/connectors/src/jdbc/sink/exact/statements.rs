//! The SQL for an exact copy. Rows are sent as one array of texts for each column.

use std::collections::VecDeque;

use md5::{Digest, Md5};
use ottla_formats::topic::to_text;
use ottla_formats::{Schema, SchemaAndValue, Value};
use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, Serialize};

use super::{CopyState, ExistingTable};
use crate::capture::exact::event::{DefinedColumn, Definition};
use crate::database::{Cause, DatabaseError, Result};
use crate::jdbc::driver::{Cell, Driver};
use crate::jdbc::sink::cells::quoted;
use crate::postgres::KeyOperators;

/// The database's own name for a type, if it has the type. A value of a `reg` type names an object
/// of the source, and another user's range type could run that user's functions.
const TYPE_NAME: &str = "SELECT format_type(oid, $2) FROM pg_type WHERE typname = $1 AND typname !~ '^reg' \
    AND typcategory <> 'A' AND has_schema_privilege(typnamespace, 'USAGE') AND (typtype = 'b' \
    OR typtype IN ('r', 'm') AND (pg_type_is_visible(oid) OR pg_get_userbyid(typowner) = current_user)) \
    ORDER BY oid LIMIT 1";

/// PostgreSQL's texts of the values.
pub(super) type Row = Vec<Option<String>>;

/// The name, columns and key of a target table that the sink keeps identical to a captured source
/// table.
#[derive(Serialize, Deserialize)]
pub(super) struct Table {
    schema: String,
    name: String,
    pub(super) columns: Vec<Column>,
    /// Places in `columns`.
    key: Vec<usize>,
}

/// A column of a table in the target database, with its name, its SQL type and the id of its source
/// column.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Column {
    name: String,
    /// See [`DefinedColumn::id`].
    id: Option<(u32, i16)>,
    /// The column's type, as the second database prints it.
    kind: String,
}

/// Returns the name of the staging table for `topic`, which collects the rows while its source
/// table is copied afresh.
pub(super) fn staging_table(topic: &str) -> String {
    format!("_ottla.rows_{}", hex::encode(Md5::digest(topic)))
}

/// Creates a PostgreSQL schema unless it exists. It looks the schema up first, because `CREATE
/// SCHEMA IF NOT EXISTS` needs the `CREATE` permission even for an existing one.
pub(super) fn create_schema(name: &str, driver: &mut dyn Driver) -> Result<()> {
    match driver.texts::<0>(
        "SELECT FROM pg_namespace WHERE nspname = $1",
        &[Cell::Text(name.into())],
    )?[..]
    {
        [] => driver.run(&format!(
            "CREATE SCHEMA IF NOT EXISTS {}",
            escape_identifier(name)
        )),
        _ => Ok(()),
    }
}

impl Table {
    /// Describes the copy of a source table. Column types that the target database lacks become
    /// `text`.
    fn new(definition: &Definition, driver: &mut dyn Driver) -> Result<Self> {
        let mut columns = Vec::new();
        for DefinedColumn {
            name,
            id,
            type_name,
            modifier,
            is_array,
        } in &definition.columns
        {
            let parameters = [
                Cell::Text(type_name.into()),
                Cell::Integer((*modifier).into()),
            ];
            let [kind] = driver
                .texts(TYPE_NAME, &parameters)?
                .pop()
                .unwrap_or_else(|| ["text".to_owned()]);
            columns.push(Column {
                name: name.clone(),
                id: *id,
                kind: kind + if *is_array { "[]" } else { "" },
            });
        }

        let key = definition
            .key
            .iter()
            .filter_map(|name| columns.iter().position(|column| column.name == *name))
            .collect();
        Ok(Self {
            schema: definition.schema.clone(),
            name: definition.name.clone(),
            columns,
            key,
        })
    }

    /// Starts a full copy of a source table by creating the empty staging table `gathered`.
    pub(super) fn begin_copy(
        definition: &Definition,
        gathered: &str,
        driver: &mut dyn Driver,
    ) -> Result<Self> {
        let table = Self::new(definition, driver)?;
        let columns = join_columns(&table.columns, Column::declaration);
        driver.run(&format!("DROP TABLE IF EXISTS {gathered}"))?;
        driver.run(&format!("CREATE TABLE {gathered} ({columns})"))?;
        Ok(table)
    }

    /// Follows a migration that has changed no value, and returns the table after it.
    pub(super) fn alter(&self, definition: &Definition, driver: &mut dyn Driver) -> Result<Self> {
        let altered = Self::new(definition, driver)?;
        for clause in migration_clauses(&self.columns, &altered.columns) {
            driver.run(&format!("ALTER TABLE {} {clause}", self.quoted()))?;
        }
        Ok(altered)
    }

    /// Creates the target table and its database schema if they are missing, and then locks the
    /// table. A new table has no columns yet.
    pub(super) fn create_and_lock(&self, driver: &mut dyn Driver) -> Result<()> {
        create_schema(&self.schema, driver)?;
        driver.run(&format!("CREATE TABLE IF NOT EXISTS {} ()", self.quoted()))?;
        driver.run(&format!("LOCK TABLE {}", self.quoted()))
    }

    /// Looks the table up in the database; `None` if it does not exist.
    pub(super) fn find(&self, driver: &mut dyn Driver) -> Result<Option<ExistingTable>> {
        Ok(driver
            .texts(ExistingTable::QUERY, &[Cell::Text(self.quoted().into())])?
            .pop()
            .map(ExistingTable::new))
    }

    /// Looks the table up in the target database. Fails if it does not exist, or cannot be kept
    /// identical to its source table, as `ottla.exact.copies` requires.
    pub(super) fn find_writable(&self, driver: &mut dyn Driver) -> Result<ExistingTable> {
        match self.find(driver)? {
            None => Err(self.table_error("does not exist")),
            Some(ExistingTable {
                obstacle: Some(obstacle),
                ..
            }) => Err(self.table_error(&obstacle)),
            Some(existing) => Ok(existing),
        }
    }

    /// Checks that the sink may use an existing target table. Fails if the table has rows, or is
    /// already the copy of a topic.
    pub(super) fn check_unused(
        &self,
        existing: &ExistingTable,
        driver: &mut dyn Driver,
    ) -> Result<()> {
        let owners = format!(
            "SELECT topic FROM {} WHERE state ->> 'table_oid' = $1",
            CopyState::TABLE
        );
        if let Some([topic]) = driver
            .texts(&owners, &[Cell::Text(existing.oid.as_str().into())])?
            .pop()
        {
            return Err(self.table_error(&format!("is the copy of {topic}")));
        }

        if !driver
            .texts::<0>(&format!("SELECT FROM {} LIMIT 1", self.quoted()), &[])?
            .is_empty()
        {
            return Err(self.table_error("has rows of its own"));
        }
        Ok(())
    }

    /// Builds an error from the table's name followed by `reason`.
    pub(super) fn table_error(&self, reason: &str) -> DatabaseError {
        DatabaseError::new(
            Cause::Other,
            format!("The table {} {reason}", self.quoted()),
        )
    }

    /// Finishes a full copy of the source table, by replacing this table's columns, key and rows
    /// with those in the staging table `gathered`. `earlier` holds the previous copy's columns. The
    /// table is altered in place, so its grants survive, as do the indexes and views on the
    /// remaining columns.
    pub(super) fn end_copy(
        &self,
        gathered: &str,
        earlier: &[Column],
        driver: &mut dyn Driver,
    ) -> Result<()> {
        let table = self.quoted();
        driver.run(&format!("TRUNCATE {table}"))?;
        let name = [Cell::Text(table.as_str().into())];
        let keys =
            "SELECT conname FROM pg_constraint WHERE conrelid = $1::regclass AND contype = 'p'";
        for [key] in driver.texts(keys, &name)? {
            driver.run(&format!(
                "ALTER TABLE {table} DROP CONSTRAINT {}",
                escape_identifier(&key)
            ))?;
        }

        let columns = "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute \
                       WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum";
        let id = |name: &str| earlier.iter().find(|column| column.name == name)?.id;
        let existing = driver
            .texts(columns, &name)?
            .into_iter()
            .map(|[name, kind]| Column {
                id: id(&name),
                name,
                kind,
            });
        for alteration in alter_clauses(existing.collect(), &self.columns) {
            driver.run(&format!("ALTER TABLE {table} {alteration}"))?;
        }

        // PostgreSQL lets no identity column be null.
        let required = "SELECT attname FROM pg_attribute WHERE attrelid = $1::regclass AND attnum > 0 \
                        AND attnotnull AND attidentity = ''";
        for [column] in driver.texts(required, &name)? {
            driver.run(&format!(
                "ALTER TABLE {table} ALTER {} DROP NOT NULL",
                escape_identifier(&column)
            ))?;
        }

        driver.run(&format!(
            "INSERT INTO {table} OVERRIDING SYSTEM VALUE TABLE {gathered}"
        ))?;
        if self.has_key() {
            let key = join_columns(&self.key_columns(), Column::quoted);
            driver.run(&format!("ALTER TABLE {table} ADD PRIMARY KEY ({key})"))?;
        }
        driver.run(&format!("DROP TABLE {gathered}"))?;
        driver.run(&format!("ANALYZE {table}"))
    }

    /// Returns the table's schema-qualified name, quoted for SQL.
    pub(super) fn quoted(&self) -> String {
        format!(
            "{}.{}",
            escape_identifier(&self.schema),
            escape_identifier(&self.name)
        )
    }

    /// Tells whether the target table has any key columns.
    pub(super) fn has_key(&self) -> bool {
        !self.key.is_empty()
    }

    /// Returns the values of the row's key columns.
    pub(super) fn key_of(&self, row: &Row) -> Row {
        self.key.iter().map(|place| row[*place].clone()).collect()
    }

    fn key_columns(&self) -> Vec<Column> {
        self.key
            .iter()
            .map(|place| self.columns[*place].clone())
            .collect()
    }

    /// Extracts the `before` or `after` row of a change event, as `field` selects, in PostgreSQL's
    /// text format. `texts` supplies `(column, text)` for values that the event's schema could not
    /// represent. Fails if the row's columns differ from the table's.
    pub(super) fn row(
        &self,
        event: &SchemaAndValue,
        field: &str,
        texts: &[(String, String)],
    ) -> Result<Row> {
        let fields = event
            .schema
            .as_ref()
            .and_then(|schema| schema.field(field))
            .map_or(&[][..], |field| field.schema().fields());
        let has_columns = fields
            .iter()
            .map(|field| field.name())
            .eq(self.columns.iter().map(|column| &*column.name));
        let values = match event.get(field) {
            Some(Value::Struct(values)) if has_columns => values,
            _ => {
                return Err(DatabaseError::new(
                    Cause::Other,
                    "An event has other columns than the table",
                ));
            }
        };

        let cell = |(field, value): (&ottla_formats::Field, _)| {
            let exact = texts.iter().find(|(name, _)| name == field.name());
            exact
                .map(|(_, text)| text.clone())
                .or_else(|| to_postgres_text(field.schema(), value))
        };
        Ok(fields.iter().zip(values).map(cell).collect())
    }

    /// Inserts `rows` into the PostgreSQL table named `table`, passing each column's values as an
    /// array. The given values override those of identity columns.
    pub(super) fn insert(&self, table: &str, rows: &[Row], driver: &mut dyn Driver) -> Result<()> {
        let names = join_columns(&self.columns, Column::quoted);
        let (values, from) = unnest_clauses(&self.columns);
        run_with_arrays(
            &format!(
                "INSERT INTO {table} ({names}) OVERRIDING SYSTEM VALUE SELECT {values} {from}"
            ),
            rows,
            driver,
        )
    }

    /// Deletes the rows of `table` whose key columns match one of `keys`.
    pub(super) fn delete_keys(
        &self,
        table: &str,
        keys: &[Row],
        driver: &mut dyn Driver,
    ) -> Result<()> {
        let columns = self.key_columns();
        if keys.is_empty() {
            return Ok(());
        }

        let operators =
            KeyOperators(driver.texts(KeyOperators::QUERY, &[Cell::Text(table.into())])?);
        let equals = |column: &Column| {
            operators.condition(&column.name, &format!("gone.{}", column.quoted()))
        };
        let conditions = Vec::from_iter(columns.iter().map(equals)).join(" AND ");
        let names = join_columns(&columns, Column::quoted);
        let (values, from) = unnest_clauses(&columns);
        run_with_arrays(
            &format!(
                "DELETE FROM {table} t USING (SELECT {values} {from}) gone({names}) WHERE {conditions}"
            ),
            keys,
            driver,
        )
    }

    /// Deletes the table rows that equal `rows` in every column, in one pass over the table. A row
    /// that is listed twice deletes two copies.
    pub(super) fn delete_rows(
        &self,
        table: &str,
        rows: &[Row],
        driver: &mut dyn Driver,
    ) -> Result<()> {
        let names = join_columns(&self.columns, Column::quoted);
        let (values, from) = unnest_clauses(&self.columns);
        let sql = format!(
            "WITH gone(whole, times) AS (SELECT ROW({values})::text, count(*) {from} GROUP BY 1), \
             own(part, place, whole) AS (SELECT tableoid, ctid, ROW({names})::text FROM {table}), \
             found AS (SELECT part, place, times, row_number() OVER (PARTITION BY whole) AS number \
             FROM own JOIN gone USING (whole)) \
             DELETE FROM {table} WHERE ctid = ANY (ARRAY(SELECT place FROM found WHERE number <= times)) \
             AND (tableoid, ctid) IN (SELECT part, place FROM found WHERE number <= times)"
        );
        run_with_arrays(&sql, rows, driver)
    }
}

impl Column {
    /// Returns the column's name as a quoted SQL identifier.
    fn quoted(&self) -> String {
        escape_identifier(&self.name)
    }

    /// Returns the column's quoted name and its SQL type, as in `CREATE TABLE`.
    fn declaration(&self) -> String {
        format!("{} {}", self.quoted(), self.kind)
    }
}

/// Formats each column with `text`, and joins the results with commas.
fn join_columns(columns: &[Column], text: fn(&Column) -> String) -> String {
    Vec::from_iter(columns.iter().map(text)).join(", ")
}

/// Returns the `ALTER TABLE` clauses that change an empty table's `existing` columns into the
/// `wanted` columns, in order. `RENAME` is used only where the source table renamed a column. Other
/// columns are dropped and added, so that a new column does not inherit an old column's grants and
/// views.
fn alter_clauses(existing: Vec<Column>, wanted: &[Column]) -> Vec<String> {
    let has = |columns: &[Column], name: &str| columns.iter().any(|column| column.name == name);
    let mut left = VecDeque::from(existing.clone());
    let mut clauses = Vec::new();
    for column in wanted {
        let name = column.quoted();
        let becomes_it = |old: &Column| {
            let is_renamed = old.id.is_some() && old.id == column.id;
            old.name == column.name
                || is_renamed && !has(wanted, &old.name) && !has(&existing, &column.name)
        };
        while let Some(old) = left.pop_front_if(|old| !becomes_it(old)) {
            clauses.push(format!("DROP COLUMN {}", old.quoted()));
        }
        let Some(old) = left.pop_front() else {
            clauses.push(format!("ADD COLUMN {}", column.declaration()));
            continue;
        };

        if old.name != column.name {
            clauses.push(format!("RENAME COLUMN {} TO {name}", old.quoted()));
        }
        if old.kind != column.kind {
            clauses.push(format!(
                "ALTER COLUMN {name} DROP DEFAULT, ALTER COLUMN {name} TYPE {} USING NULL",
                column.kind
            ));
        }
    }

    clauses.extend(
        left.iter()
            .map(|old| format!("DROP COLUMN {}", old.quoted())),
    );
    clauses
}

/// Returns the `ALTER TABLE` clauses that change the `old` columns into the `new` ones, and keep
/// the values of those with the same ids.
fn migration_clauses(old: &[Column], new: &[Column]) -> Vec<String> {
    let mut clauses = Vec::new();
    let mut last_clauses = Vec::new();
    for (place, before) in old.iter().enumerate() {
        let mut name = before.quoted();
        let Some(after) = new.iter().find(|column| column.id == before.id) else {
            clauses.push(format!("DROP COLUMN {name}"));
            continue;
        };
        if after.kind != before.kind {
            clauses.push(format!("ALTER COLUMN {name} TYPE {}", after.kind));
        }
        if after.name == before.name {
            continue;
        }

        // Two columns may have swapped their names.
        if old.iter().any(|column| column.name == after.name) {
            clauses.push(format!("RENAME COLUMN {name} TO _ottla_renamed_{place}"));
            name = format!("_ottla_renamed_{place}");
            last_clauses.push(format!("RENAME COLUMN {name} TO {}", after.quoted()));
        } else {
            clauses.push(format!("RENAME COLUMN {name} TO {}", after.quoted()));
        }
    }

    clauses.append(&mut last_clauses);

    let added = new
        .iter()
        .filter(|after| old.iter().all(|before| before.id != after.id));
    clauses.extend(added.map(|column| format!("ADD COLUMN {}", column.declaration())));
    clauses
}

/// Returns the select list and the `FROM` clause that turn one text array parameter per column into
/// typed rows.
fn unnest_clauses(columns: &[Column]) -> (String, String) {
    let list = |text: &dyn Fn(usize, &Column) -> String| {
        Vec::from_iter(
            (1..)
                .zip(columns)
                .map(|(number, column)| text(number, column)),
        )
        .join(", ")
    };

    // As text, an amount would be read by the server's locale.
    let values = list(
        &|number, Column { kind, .. }| match kind.strip_prefix("money") {
            Some(array) => format!("c{number}::numeric{array}::{kind}"),
            None => format!("c{number}::{kind}"),
        },
    );
    let arrays = list(&|number, _| format!("unnest(${number}::text[])"));
    (
        values,
        format!(
            "FROM ROWS FROM ({arrays}) given({})",
            list(&|number, _| format!("c{number}"))
        ),
    )
}

/// Runs `sql` once for all `rows`, passing each column's values as one array parameter. Does
/// nothing if there are no rows.
fn run_with_arrays(sql: &str, rows: &[Row], driver: &mut dyn Driver) -> Result<()> {
    let Some(first) = rows.first() else {
        return Ok(());
    };
    let column =
        |place: usize| Cell::Text(array(rows.iter().map(|row| row[place].as_deref())).into());
    driver
        .texts::<0>(sql, &Vec::from_iter((0..first.len()).map(column)))
        .map(drop)
}

/// Formats the elements as a PostgreSQL array literal.
fn array<'a>(elements: impl Iterator<Item = Option<&'a str>>) -> String {
    format!(
        "{{{}}}",
        Vec::from_iter(elements.map(|text| text.map_or("NULL".to_owned(), quoted))).join(",")
    )
}

/// Formats a value in PostgreSQL's text format; `None` for null.
fn to_postgres_text(schema: &Schema, value: &Value) -> Option<String> {
    Some(match value {
        Value::Null => return None,
        Value::String(text) => text.to_string(),
        Value::Bytes(bytes) => format!("\\x{}", hex::encode(bytes)),
        Value::Array(elements) => {
            let element = schema.value_schema()?;
            array(
                Vec::from_iter(
                    elements
                        .iter()
                        .map(|value| to_postgres_text(element, value)),
                )
                .iter()
                .map(Option::as_deref),
            )
        }
        _ => to_text(schema, value),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_keeps_the_columns_that_are_in_their_place() {
        let columns = |names: &str| {
            let id = |name: char| Some((1, name.to_ascii_lowercase() as i16));
            Vec::from_iter(names.chars().map(|name| Column {
                name: name.into(),
                id: id(name),
                kind: "integer".into(),
            }))
        };
        let changes = |existing, wanted| {
            alter_clauses(columns(existing), &columns(wanted))
                .join("; ")
                .replace('"', "")
        };
        assert_eq!(changes("abc", "aBc"), "RENAME COLUMN b TO B");
        assert_eq!(changes("ab", "ax"), "DROP COLUMN b; ADD COLUMN x integer");
        assert_eq!(changes("abc", "acb"), "DROP COLUMN b; ADD COLUMN b integer");
        assert_eq!(changes("abc", "b"), "DROP COLUMN a; DROP COLUMN c");
    }
}

//! A connection to any of the three databases, and the values that pass through it.

use std::borrow::Cow;
use std::ops::ControlFlow;

use super::dialect::{Dialect, TableId};
use crate::database::Result;

/// A connection to PostgreSQL, MySQL or SQLite.
pub(super) trait Driver: Send {
    /// Runs a statement without parameters.
    fn run(&mut self, sql: &str) -> Result<()>;

    /// Runs a statement with parameters, and keeps it prepared for reuse. This call may return
    /// before the database has answered. An error is then reported by the next call of `run`.
    fn write(&mut self, sql: &str, parameters: &mut dyn Iterator<Item = &Cell<'_>>) -> Result<()>;

    /// Logs a warning if other users can put code into the search path, which only PostgreSQL has.
    fn warn_of_open_schemas(&mut self) -> Result<()> {
        Ok(())
    }

    /// Fails if other users can put code into the search path, and `trustSearchPath` is false.
    fn refuse_open_schemas(&mut self) -> Result<()> {
        Ok(())
    }

    /// Fails as [`Self::refuse_open_schemas`] does, if the quoted table has a trigger.
    fn refuse_triggered_overloads(&mut self, _table: &str) -> Result<()> {
        Ok(())
    }

    /// Lists the columns of a query without running it. Only MySQL's have to be known in advance,
    /// so the other databases list none.
    fn describe(&mut self, _sql: &str) -> Result<Vec<PreparedColumn>> {
        Ok(Vec::new())
    }

    /// Returns the number of `UPDATE` statements since the last call that matched no row.
    fn take_missed_updates(&mut self) -> u64;

    /// Runs a query, and passes each row to `each` as it arrives. If `each` breaks early, the
    /// connection must be dropped.
    fn query(
        &mut self,
        sql: &str,
        parameters: &[Cell<'_>],
        each: &mut RowHandler<'_>,
    ) -> Result<()>;
}

pub(super) type RowHandler<'a> = dyn FnMut(&[ResultColumn], &[Cell<'_>]) -> ControlFlow<()> + 'a;

/// A SQL value that is bound to a statement's parameter or read from a result row. Decimals, dates
/// and times are held as text.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Cell<'a> {
    Null,
    Integer(i64),
    Float(f64),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
}

impl Cell<'_> {
    pub(super) fn into_owned(self) -> Cell<'static> {
        match self {
            Self::Null => Cell::Null,
            Self::Integer(number) => Cell::Integer(number),
            Self::Float(number) => Cell::Float(number),
            Self::Text(text) => Cell::Text(text.into_owned().into()),
            Self::Bytes(bytes) => Cell::Bytes(bytes.into_owned().into()),
        }
    }

    /// Returns the approximate size of the value in bytes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Null | Self::Integer(_) | Self::Float(_) => size_of::<i64>(),
            Self::Text(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    /// Returns the value as text, formatting a number. Returns `None` for null and for bytes that
    /// are not UTF-8.
    pub(super) fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Null => None,
            Self::Integer(number) => Some(number.to_string().into()),
            Self::Float(number) => Some(number.to_string().into()),
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Bytes(bytes) => str::from_utf8(bytes).ok().map(Cow::Borrowed),
        }
    }

    /// Returns the cell's integer, or parses one from its text. Returns `None` for null or if
    /// parsing fails.
    pub(super) fn integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self {
            Some(*number)
        } else {
            self.text()?.parse().ok()
        }
    }
}

/// The name and SQL type of a column in a query's result. It also records whether the driver may
/// turn values into null, as with MySQL's zero dates.
#[derive(Debug)]
pub(super) struct ResultColumn {
    pub(super) name: String,
    pub(super) kind: SqlType,
    /// The driver may give null even where the table has none.
    pub(super) adds_nulls: bool,
}

/// A column of a query that has not run yet.
pub(super) struct PreparedColumn {
    pub(super) name: String,
    /// The column is a `TIMESTAMP` of MySQL.
    pub(super) is_instant: bool,
}

/// The type of a database column, reduced to the categories that JDBC distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SqlType {
    Boolean,
    /// PostgreSQL's `bit(1)`.
    Bit,
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    /// A number with its declared precision and scale, to which `numeric.mapping` applies.
    Numeric(Option<(i32, i32)>),
    Decimal(i32, i32),
    /// An amount of money with its number of decimals.
    Money(i32),
    Text,
    Bytes,
    Date,
    Time,
    Timestamp,
}

/// A column of an existing table, as the database's system catalogue describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct TableColumn {
    pub(super) name: String,
    pub(super) is_nullable: bool,
    pub(super) is_auto_increment: bool,
    pub(super) is_generated: bool,
    pub(super) has_default: bool,
    /// In lower case, as the database prints it.
    pub(super) type_name: String,
    /// The kind of the column, or of an array's elements.
    pub(super) kind: TypeCategory,
}

impl TableColumn {
    /// Returns the first word of the type's name, such as `varchar`.
    pub(super) fn base_type(&self) -> &str {
        let mut words = self.type_name.split([' ', '(', '[']);
        words.next().unwrap_or_default()
    }

    /// Returns the number in the type's parentheses: a length, or the precision of a decimal.
    pub(super) fn size(&self) -> Option<usize> {
        self.type_name.split(['(', ',', ')']).nth(1)?.parse().ok()
    }

    /// Returns the most characters of a `varchar`, or `None` for other types.
    pub(super) fn varchar_length(&self) -> Option<usize> {
        let is_varchar = ["varchar(", "character varying("]
            .iter()
            .any(|start| self.type_name.starts_with(start));
        if !is_varchar || self.type_name.ends_with("[]") {
            return None;
        }
        self.size()
    }
}

/// The kind of a SQL column's type, such as money or date, which tells how values written to it are
/// converted or rounded. Types that need neither are `Other`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum TypeCategory {
    /// An exact number with its number of decimals.
    Exact(i64),
    Money(i64),
    Float32,
    Float64,
    Date,
    /// A time, a timestamp or an interval, with the digits of a second.
    Clock(u32),
    /// MySQL's `TIMESTAMP`, which is read in the session's time zone.
    Instant(u32),
    Bits,
    VaryingBits,
    Hstore,
    Point,
    Vector,
    #[default]
    Other,
}

impl TypeCategory {
    /// Classifies a column by the name of its SQL type.
    pub(super) fn from_type_name(type_name: &str, dialect: Dialect) -> Self {
        let size = type_name
            .split(['(', ')'])
            .nth(1)
            .and_then(|size| size.rsplit(',').next()?.parse::<i64>().ok());
        let digits = size
            .unwrap_or(if dialect == Dialect::MySql { 0 } else { 6 })
            .clamp(0, 6) as u32;

        match (
            type_name
                .split([' ', '(', '['])
                .next()
                .and_then(|name| name.rsplit('.').next())
                .unwrap_or_default(),
            dialect,
        ) {
            ("date" | "time" | "timestamp" | "datetime", Dialect::Sqlite) => Self::Clock(3),
            (_, Dialect::Sqlite) => Self::Other,
            ("tinyint" | "smallint" | "mediumint" | "int" | "integer" | "bigint", _) => {
                Self::Exact(0)
            }
            ("numeric" | "decimal", _) => size.map_or(Self::Other, Self::Exact),
            ("money", _) => Self::Money(size.unwrap_or(2)),
            ("real" | "float", _) => Self::Float32,
            ("double", _) => Self::Float64,
            ("date", _) => Self::Date,
            ("timestamp", Dialect::MySql) => Self::Instant(digits),
            ("time" | "timestamp" | "timestamptz" | "datetime" | "interval", _) => {
                Self::Clock(digits)
            }
            ("bit", _) if type_name.starts_with("bit varying") => Self::VaryingBits,
            ("bit", _) => Self::Bits,
            ("hstore", _) => Self::Hstore,
            ("point", Dialect::Postgres) => Self::Point,
            ("vector" | "halfvec", _) => Self::Vector,
            _ => Self::Other,
        }
    }

    /// Tells whether the column holds dates, times, timestamps or intervals.
    pub(super) fn is_temporal(self) -> bool {
        matches!(self, Self::Date | Self::Clock(_) | Self::Instant(_))
    }
}

impl dyn Driver + '_ {
    /// Runs a query with a small result, and returns its rows as `N` strings each. Null becomes an
    /// empty string.
    pub(super) fn texts<const N: usize>(
        &mut self,
        sql: &str,
        parameters: &[Cell<'_>],
    ) -> Result<Vec<[String; N]>> {
        let mut rows = Vec::new();
        self.query(sql, parameters, &mut |_, cells| {
            rows.push(std::array::from_fn(|index| {
                cells
                    .get(index)
                    .and_then(Cell::text)
                    .unwrap_or_default()
                    .into_owned()
            }));
            ControlFlow::Continue(())
        })?;
        Ok(rows)
    }

    /// Lists a table's columns. The list is empty if the table does not exist.
    pub(super) fn columns(
        &mut self,
        dialect: Dialect,
        table: &TableId,
    ) -> Result<Vec<TableColumn>> {
        let (sql, parameters) = dialect.columns_query(table);
        let column =
            |[name, kind, nullable, increments, generated, default]: [String; 6]| TableColumn {
                name,
                is_nullable: nullable == "1",
                is_auto_increment: increments == "1",
                is_generated: generated == "1",
                has_default: default == "1",
                kind: TypeCategory::from_type_name(&kind, dialect),
                type_name: kind,
            };
        Ok(self
            .texts(sql, &parameters)?
            .into_iter()
            .map(column)
            .collect())
    }
}

/// The column of this name, or else one whose name differs only in case.
pub(super) fn find_column<'a>(columns: &'a [TableColumn], name: &str) -> Option<&'a TableColumn> {
    let exact = columns.iter().find(|column| column.name == name);
    exact.or_else(|| {
        columns
            .iter()
            .find(|column| column.name.eq_ignore_ascii_case(name))
    })
}

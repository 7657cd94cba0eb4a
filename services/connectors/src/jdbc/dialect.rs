//! Where the SQL of the three databases differs. Every name in a statement is quoted here.

use std::fmt;

use ottla_formats::time_pattern::Zone;
use ottla_formats::{Logical, Schema, Type};
use postgres_protocol::escape::escape_literal;
use serde::{Deserialize, Serialize};

use super::driver::Cell;
use crate::calendar::{self, DAY};
use crate::capture::VARIABLE_SCALE_DECIMAL;

/// Names the schema of a whole number in JSON, whose next value may have a fraction.
pub(super) const JSON_NUMBER: &str = "ottla.JsonNumber";

/// Debezium's name for `json`, `jsonb` and `hstore`.
pub(super) const JSON: &str = "io.debezium.data.Json";

// The session's search path has to stay, for the user's tables and triggers. So these queries name
// the schema of every function and operator, which another user could otherwise overload.
const POSTGRES_COLUMNS: &str = "SELECT attname,
    CASE WHEN typtype OPERATOR(pg_catalog.=) 'd' THEN pg_catalog.format_type(typbasetype, typtypmod)
        WHEN typname OPERATOR(pg_catalog.=) 'money'
        THEN pg_catalog.concat('money(', pg_catalog.scale(0::pg_catalog.money::numeric), ')')
        ELSE pg_catalog.format_type(atttypid, atttypmod) END,
    NOT attnotnull,
    attidentity OPERATOR(pg_catalog.<>) ''
        OR pg_catalog.pg_get_expr(adbin, adrelid) OPERATOR(pg_catalog.~~) 'nextval(%',
    (pg_catalog.to_jsonb(a) OPERATOR(pg_catalog.->>) 'attgenerated') OPERATOR(pg_catalog.<>) '', atthasdef
    FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid OPERATOR(pg_catalog.=) atttypid
    LEFT JOIN pg_catalog.pg_attrdef ON (adrelid, adnum) OPERATOR(pg_catalog.=) (attrelid, attnum)
    WHERE attrelid OPERATOR(pg_catalog.=) pg_catalog.to_regclass($1) AND attnum OPERATOR(pg_catalog.>) 0
    AND NOT attisdropped ORDER BY attnum";
const POSTGRES_TABLES: &str = "SELECT nspname, relname, kind FROM pg_catalog.pg_class
    JOIN pg_catalog.pg_namespace n ON n.oid OPERATOR(pg_catalog.=) relnamespace
    LEFT JOIN (VALUES ('r', 'TABLE'), ('p', 'PARTITIONED TABLE'), ('v', 'VIEW'), ('m', 'MATERIALIZED VIEW'),
        ('f', 'FOREIGN TABLE')) kinds(letter, kind) ON letter OPERATOR(pg_catalog.=) relkind::pg_catalog.text
    WHERE nspname OPERATOR(pg_catalog.~~) $1 AND nspname OPERATOR(pg_catalog.!~) '^(pg_|information_schema$)'
    ORDER BY 1, 2";

/// The SQL dialect of a JDBC connector's database: PostgreSQL, MySQL or SQLite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Postgres,
    MySql,
    Sqlite,
}

/// A table's name with its optional schema. In MySQL the schema is a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TableId {
    pub(super) schema: Option<String>,
    pub(super) name: String,
}

impl TableId {
    /// Returns the schema as a parameter, which is null if the table has none.
    pub(super) fn schema_cell(&self) -> Cell<'_> {
        let schema = self.schema.as_deref();
        schema.map_or(Cell::Null, |schema| Cell::Text(schema.into()))
    }
}

impl fmt::Display for TableId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => write!(formatter, "{schema}.{}", self.name),
            None => formatter.write_str(&self.name),
        }
    }
}

impl Dialect {
    /// Quotes an identifier: with double quotes for PostgreSQL, otherwise with backticks. SQLite
    /// would take an unknown name in double quotes for a string.
    pub(super) fn quote(self, name: &str) -> String {
        match self {
            Self::Postgres => format!("\"{}\"", name.replace('"', "\"\"")),
            Self::MySql | Self::Sqlite => format!("`{}`", name.replace('`', "``")),
        }
    }

    /// Returns the table's quoted name, qualified by its schema if it has one.
    pub(super) fn table(self, table: &TableId) -> String {
        let parts: Vec<String> = table
            .schema
            .iter()
            .chain([&table.name])
            .map(|part| self.quote(part))
            .collect();
        parts.join(".")
    }

    /// Returns the SQL placeholder of the parameter `number`, counted from 1: `$1` and so on for
    /// PostgreSQL, otherwise `?`.
    pub(super) fn placeholder(self, number: usize) -> String {
        if self == Self::Postgres {
            format!("${number}")
        } else {
            "?".to_owned()
        }
    }

    /// Returns the SQL for the built-in operator `symbol`. For PostgreSQL it is qualified with
    /// `pg_catalog`, so that no user-defined overload can be chosen instead.
    pub(super) fn operator(self, symbol: &str) -> String {
        if self == Self::Postgres {
            format!("OPERATOR(pg_catalog.{symbol})")
        } else {
            symbol.to_owned()
        }
    }

    /// Returns the SQL and parameters that list a table's columns. Each row has the name, the type,
    /// and whether the column is nullable, auto-increments, is generated and has a default.
    pub(super) fn columns_query(self, table: &TableId) -> (&'static str, Vec<Cell<'_>>) {
        let name = Cell::Text(table.name.as_str().into());
        match self {
            Self::Postgres => (POSTGRES_COLUMNS, vec![Cell::Text(self.table(table).into())]),
            Self::MySql => (
                "SELECT column_name, column_type, is_nullable = 'YES', extra LIKE '%auto_increment%', \
                 extra LIKE '% GENERATED%', column_default <> 'NULL' \
                 FROM information_schema.columns WHERE table_schema = COALESCE(?, DATABASE()) \
                 AND table_name = ? ORDER BY ordinal_position",
                vec![table.schema_cell(), name],
            ),
            Self::Sqlite => (
                "SELECT name, lower(type), NOT (`notnull` OR is_rowid), is_rowid, hidden > 1, \
                 dflt_value IS NOT NULL FROM (SELECT *, pk AND upper(type) = 'INTEGER' \
                 AND max(pk) OVER () = 1 AS is_rowid \
                 FROM pragma_table_xinfo(?) WHERE hidden <> 1)",
                vec![name],
            ),
        }
    }

    /// Returns the SQL that lists the tables whose schema is `LIKE` its parameter. Each row has the
    /// schema, the name and JDBC's table type.
    pub(super) fn tables_query(self) -> &'static str {
        match self {
            Self::Postgres => POSTGRES_TABLES,
            Self::MySql => {
                "SELECT table_schema, table_name, IF(table_type = 'VIEW', 'VIEW', 'TABLE') \
                 FROM information_schema.tables WHERE table_schema LIKE ? \
                 AND table_schema NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys') \
                 ORDER BY 1, 2"
            }
            Self::Sqlite => {
                "SELECT '', name, upper(type) FROM sqlite_schema WHERE ? IS NOT NULL \
                 AND name NOT GLOB 'sqlite_*' ORDER BY 2"
            }
        }
    }

    /// Wraps the SQL expression `timestamp` so that it can be compared with a parameter from
    /// `Self::timestamp`. Only SQLite needs this, since it holds a timestamp as milliseconds or as
    /// text.
    pub(super) fn comparable_timestamp(self, timestamp: &str) -> String {
        match self {
            Self::Sqlite => format!(
                "iif(typeof({timestamp}) = 'text', \
                 CAST(round(unixepoch({timestamp}, 'subsec') * 1000) AS INTEGER), {timestamp})"
            ),
            Self::Postgres | Self::MySql => timestamp.to_owned(),
        }
    }

    /// Converts microseconds since 1970 to a SQL timestamp parameter. SQLite gets epoch
    /// milliseconds, and other databases the local time in `zone` as text. For PostgreSQL,
    /// `i64::MAX` and `i64::MIN` become `infinity` and `-infinity`.
    pub(super) fn timestamp(self, instant: i64, zone: &Zone) -> Cell<'static> {
        let offset = calendar::offset_at(zone, instant);
        let local = instant.saturating_add(offset);
        let time = [" ", &calendar::iso_time(local.rem_euclid(DAY), 0)].concat();
        match self {
            Self::Postgres if instant == i64::MAX || instant == i64::MIN => infinity(instant > 0),
            // A column without a time zone ignores the offset.
            Self::Postgres => {
                let offset = [
                    if offset < 0 { "-" } else { "+" },
                    &calendar::iso_time(offset.abs(), 0),
                ]
                .concat();
                date_with_suffix(local.div_euclid(DAY), &(time + &offset))
            }
            Self::MySql => date_with_suffix(local.div_euclid(DAY), &time),
            Self::Sqlite => Cell::Integer(instant.div_euclid(1000)),
        }
    }

    /// Converts days since 1970 to a date parameter for this database.
    pub(super) fn date(self, days: i32) -> Cell<'static> {
        match self {
            Self::Postgres if days == i32::MAX || days == i32::MIN => infinity(days > 0),
            Self::Postgres | Self::MySql => date_with_suffix(days.into(), ""),
            Self::Sqlite => Cell::Integer(i64::from(days) * (DAY / 1000)),
        }
    }

    /// Converts a time of day in microseconds to a parameter: ISO text, or milliseconds for SQLite.
    pub(super) fn time(self, micros: i64) -> Cell<'static> {
        match self {
            Self::Sqlite => Cell::Integer(micros / 1000),
            Self::Postgres | Self::MySql => Cell::Text(calendar::iso_time(micros, 0).into()),
        }
    }

    /// Returns the SQL type of a new column for a Connect schema. With `knows_debezium`, Debezium's
    /// dates and times get temporal types instead of plain numbers.
    pub(super) fn column_type(self, schema: &Schema, is_key: bool, knows_debezium: bool) -> String {
        let of_debezium = match schema.name() {
            Some(name) if knows_debezium => name.strip_prefix("io.debezium.time."),
            _ => None,
        };
        let [postgres, mysql, sqlite] = match (schema.logical(), schema.kind()) {
            _ if of_debezium == Some("Date") => ["DATE", "DATE", "INTEGER"],
            _ if matches!(of_debezium, Some("Time" | "MicroTime" | "NanoTime")) => {
                ["TIME", "TIME(6)", "INTEGER"]
            }
            _ if matches!(
                of_debezium,
                Some("Timestamp" | "MicroTimestamp" | "NanoTimestamp")
            ) =>
            {
                ["TIMESTAMP", "DATETIME(6)", "INTEGER"]
            }
            _ if self == Self::Postgres && of_debezium == Some("ZonedTimestamp") => {
                ["TIMESTAMPTZ", "", ""]
            }
            (_, Type::Int64) if schema.name() == Some(JSON_NUMBER) && !is_key => {
                ["DECIMAL", "BIGINT", "NUMERIC"]
            }
            (Some(Logical::Decimal), _) if self == Self::MySql => {
                return format!("DECIMAL(65,{})", schema.scale().unwrap_or(30).clamp(0, 30));
            }
            (Some(Logical::Decimal), _) => ["DECIMAL", "", "NUMERIC"],
            (Some(Logical::Date), _) => ["DATE", "DATE", "NUMERIC"],
            (Some(Logical::Time), _) => ["TIME", "TIME(3)", "NUMERIC"],
            (Some(Logical::Timestamp), _) => ["TIMESTAMP", "DATETIME(3)", "NUMERIC"],
            (_, Type::Int8) => ["SMALLINT", "TINYINT", "INTEGER"],
            (_, Type::Int16) => ["SMALLINT", "SMALLINT", "INTEGER"],
            (_, Type::Int32) => ["INT", "INT", "INTEGER"],
            (_, Type::Int64) => ["BIGINT", "BIGINT", "INTEGER"],
            (_, Type::Float32) => ["REAL", "FLOAT", "REAL"],
            (_, Type::Float64) => ["DOUBLE PRECISION", "DOUBLE", "REAL"],
            (_, Type::Boolean) => ["BOOLEAN", "TINYINT", "INTEGER"],
            // MySQL has no keys of the type TEXT, and its usual collations take `a` for `A`.
            (_, Type::String) if is_key => ["TEXT", "VARCHAR(256) COLLATE utf8mb4_bin", "TEXT"],
            (_, Type::String) => ["TEXT", "LONGTEXT", "TEXT"],
            (_, Type::Bytes) if is_key => ["BYTEA", "VARBINARY(1024)", "BLOB"],
            (_, Type::Bytes) => ["BYTEA", "LONGBLOB", "BLOB"],
            (_, Type::Struct) if schema.name() == Some(VARIABLE_SCALE_DECIMAL) => {
                ["DECIMAL", "DECIMAL(65,30)", "NUMERIC"]
            }

            (_, Type::Array | Type::Map | Type::Struct) => match schema.value_schema() {
                Some(element)
                    if self == Self::Postgres
                        && schema.kind() == Type::Array
                        && (element.kind().is_primitive()
                            || element.name() == Some(VARIABLE_SCALE_DECIMAL)) =>
                {
                    return self.column_type(element, false, knows_debezium) + "[]";
                }
                _ => ["JSONB", "JSON", "TEXT"],
            },
        };

        let name = match self {
            Self::Postgres => postgres,
            Self::MySql => mysql,
            Self::Sqlite => sqlite,
        };
        name.to_owned()
    }

    /// Formats a value as an SQL literal for a column's default, which no database takes as a
    /// parameter.
    pub(super) fn literal(self, cell: &Cell<'_>) -> String {
        match (self, cell) {
            (_, Cell::Null) => "NULL".to_owned(),
            (_, Cell::Integer(number)) => number.to_string(),
            (_, Cell::Float(number)) => format!("'{number:?}'"),
            (Self::Postgres, Cell::Text(text)) => escape_literal(text),
            (Self::Postgres, Cell::Bytes(bytes)) => format!("E'\\\\x{}'", hex::encode(bytes)),
            (_, Cell::Bytes(bytes)) => format!("X'{}'", hex::encode(bytes)),
            // The meaning of a backslash depends on `sql_mode`.
            (Self::MySql, Cell::Text(text)) if text.contains('\\') => {
                format!("(CONVERT(X'{}' USING utf8mb4))", hex::encode(&**text))
            }
            (_, Cell::Text(text)) => format!("'{}'", text.replace('\'', "''")),
        }
    }
}

/// Returns PostgreSQL's `infinity` or `-infinity` as a date or timestamp parameter.
fn infinity(is_future: bool) -> Cell<'static> {
    Cell::Text(if is_future { "infinity" } else { "-infinity" }.into())
}

/// Formats days since 1970 as `YYYY-MM-DD` and appends `rest`, such as a time of day. For a date
/// before year 1, the text ends in `BC`.
fn date_with_suffix(days: i64, rest: &str) -> Cell<'static> {
    Cell::Text(match calendar::civil_from_days(days) {
        (year @ 1.., month, day) => format!("{year:04}-{month:02}-{day:02}{rest}").into(),
        (year, month, day) => format!("{:04}-{month:02}-{day:02}{rest} BC", 1 - year).into(),
    })
}

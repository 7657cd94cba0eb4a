//! Decides which column `auto.evolve` widens or relaxes, when a table refuses a record.
//!
//! Only a declared schema can ask for that, only for the column whose value did not fit, and only
//! for a type that holds every old value.

use ottla_connect_api::SinkRecord;
use ottla_formats::{Type, Value, decimal};

use super::cells;
use super::layout::{Column, Layout, Operation, is_of_query};
use crate::database::DatabaseError;
use crate::jdbc::Database;
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, TableColumn, TypeCategory};

/// The integer types with their bits, narrowest first.
const INTEGERS: [(&str, u32); 6] = [
    ("tinyint", 8),
    ("smallint", 16),
    ("mediumint", 24),
    ("int", 32),
    ("integer", 32),
    ("bigint", 64),
];
/// PostgreSQL's error for a null in a `NOT NULL` column, and MySQL's for a null and for no value.
const NOT_NULL: [&str; 3] = ["23502", "1048", "1364"];
/// The texts that PostgreSQL reads as a boolean, apart from abbreviations of these.
const BOOLEANS: [&str; 8] = ["true", "false", "yes", "no", "on", "off", "1", "0"];

/// A change of one column.
#[derive(PartialEq)]
pub(super) struct Alteration {
    pub(super) table: TableId,
    pub(super) column: TableColumn,
    /// The new type. Without one, the column keeps its type and may be null.
    pub(super) wider: Option<String>,
    /// Whether the primary key has to become a unique one for that.
    pub(super) replaces_key: bool,
    /// The size of the value that did not fit: characters of text, or else bytes.
    pub(super) length: usize,
}

/// Returns the alterations of the columns that are too narrow for their value in `record`.
pub(super) fn for_values(
    layout: &Layout,
    record: &SinkRecord,
    database: &Database,
) -> Vec<Alteration> {
    if layout.operation == Operation::Delete || layout.dialect == Dialect::Sqlite {
        return Vec::new();
    }

    let alteration = |column: &Column| {
        let (value, cell) = layout.cell(column, record, database).ok()?;
        if fits(value, &cell, column) {
            return None;
        }
        Some(Alteration {
            table: layout.table.clone(),
            column: column.target.clone(),
            wider: Some(wider_type(column, layout.is_captured, database)?),
            replaces_key: false,
            length: match &cell {
                Cell::Text(text) => text.chars().count(),
                other => other.bytes(),
            },
        })
    };
    layout.columns.iter().filter_map(alteration).collect()
}

/// Returns the alteration of the `NOT NULL` column that `error` names, if its field is optional.
/// With `lacks_fields`, a column without a field counts too. The database has to name the column,
/// since a trigger may fill others.
pub(super) fn for_null(
    layout: &Layout,
    record: &SinkRecord,
    lacks_fields: bool,
    error: &DatabaseError,
) -> Option<Alteration> {
    if !NOT_NULL.contains(&&*error.code) {
        return None;
    }

    let message = error.to_string();
    let may_be_null = |existing: &&TableColumn| {
        let mut columns = layout.columns.iter();
        match columns.find(|column| column.target.name == existing.name) {
            Some(column) => column.schema.is_optional() && (!column.is_key || is_of_query(record)),
            None => lacks_fields && !existing.has_default && !existing.is_generated,
        }
    };
    // The column's name comes before the table's name and the row's values.
    let (_, column) = layout
        .existing
        .iter()
        .filter(|column| !column.is_nullable)
        .filter_map(|column| Some((find_quoted(&message, &column.name)?, column)))
        .min_by_key(|(place, _)| *place)?;
    may_be_null(&column).then(|| Alteration {
        table: layout.table.clone(),
        column: column.clone(),
        wider: None,
        replaces_key: (layout.columns.iter()).any(|it| it.is_key && it.name == column.name),
        length: 0,
    })
}

/// Returns the place of `name` between quotation marks of any language.
fn find_quoted(message: &str, name: &str) -> Option<usize> {
    const MARKS: [char; 8] = ['\'', '"', '«', '»', '„', '“', '”', '「'];
    let is_quoted = |place: &usize| {
        let after = message[place + name.len()..].trim_start();
        message[..*place].trim_end().ends_with(MARKS) && after.starts_with(MARKS)
    };
    let places = message.match_indices(name);
    places.map(|(place, _)| place).find(is_quoted)
}

/// Tells whether the column holds `value` as it is. `cell` is the value as converted for the
/// database.
fn fits(value: &Value, cell: &Cell<'_>, column: &Column) -> bool {
    let target = &column.target;
    if cells::would_be_rounded(value, cell, column)
        || cells::loses_zeros(value, column)
        || cells::is_too_long(cell, target)
    {
        return false;
    }
    if let Some(bytes_max) = bytes_max(target) {
        return cell.bytes() <= bytes_max;
    }

    match cell.text() {
        None => true,
        Some(array) if target.type_name.ends_with("[]") => array
            .split(['{', '}', ',', '"'])
            .filter(|element| !["", "NULL"].contains(element))
            .all(|element| is_in_range(element, target)),
        Some(text) => is_in_range(text.trim(), target),
    }
}

/// Returns the size of MySQL's types whose limit is in bytes. PostgreSQL's `text` has the name of
/// one, but no wider type.
fn bytes_max(column: &TableColumn) -> Option<usize> {
    match column.base_type() {
        "tinytext" | "tinyblob" => Some((1 << 8) - 1),
        "text" | "blob" => Some((1 << 16) - 1),
        "mediumtext" | "mediumblob" => Some((1 << 24) - 1),
        "varbinary" => column.size(),
        _ => None,
    }
}

/// Tells whether `text` is a value of a column of numbers or booleans. Other columns take any.
fn is_in_range(text: &str, column: &TableColumn) -> bool {
    if let Some(bits) = integer_bits(column.base_type()) {
        let limit = 1_i128 << (bits - 1);
        let number = text.parse::<i128>();
        return number.is_ok_and(|number| (-limit..limit).contains(&number));
    }

    let float = text.parse::<f64>();
    match column.kind {
        TypeCategory::Exact(scale) => decimal::parse(text).is_ok_and(|number| {
            let whole_digits = number.digits() as i64 - number.fractional_digit_count();
            let precision = column
                .size()
                .map_or(i64::MAX, |digits| digits as i64 - scale);
            whole_digits <= precision || float == Ok(0.0)
        }),
        TypeCategory::Float32 => {
            float.is_ok_and(|wide| !wide.is_finite() || (wide as f32).is_finite())
        }
        TypeCategory::Float64 => float.is_ok(),
        _ if column.type_name == "numeric" => float.is_ok(),
        _ if column.type_name == "boolean" => {
            let text = text.to_ascii_lowercase();
            !text.is_empty() && BOOLEANS.iter().any(|word| word.starts_with(&text))
        }
        _ => true,
    }
}

/// Returns the bits of the integer type that has this name.
fn integer_bits(name: &str) -> Option<u32> {
    let found = INTEGERS.iter().find(|(known, _)| *known == name);
    found.map(|(_, bits)| *bits)
}

/// Returns the SQL type for the field's schema, if the existing column can be widened to it.
fn wider_type(
    Column {
        schema,
        is_key,
        target,
        ..
    }: &Column,
    is_captured: bool,
    database: &Database,
) -> Option<String> {
    // A key's usual type in MySQL has a length, which may be the one that is too short.
    let is_key = *is_key && !target.base_type().starts_with("var");
    let mut wanted = database
        .dialect
        .column_type(schema, is_key, database.has_logical_types);
    let own = target.type_name.as_str();
    let new = wanted.to_ascii_lowercase();
    let rank = |name: &str| integer_bits(name.split(['(', '[']).next()?);
    let is_plain_text = schema.kind() == Type::String && schema.name().is_none();
    let is_wider = match (
        target.kind,
        TypeCategory::from_type_name(&new, database.dialect),
    ) {
        _ if own.ends_with("[]") != new.ends_with("[]") || own.contains("unsigned") => false,
        _ if let Some((own, new)) = rank(own).zip(rank(&new)) => new > own,
        (TypeCategory::Exact(_), TypeCategory::Other) if new.starts_with("decimal") => true,
        (TypeCategory::Exact(own), TypeCategory::Exact(scale)) => {
            // The old values keep their decimals.
            wanted = wanted.replace(&format!(",{scale})"), &format!(",{})", scale.max(own)));
            new.starts_with("decimal") && !target.type_name.eq_ignore_ascii_case(&wanted)
        }
        (TypeCategory::Exact(0), TypeCategory::Float64) => {
            rank(own).is_some() && !own.starts_with("bigint")
        }
        (TypeCategory::Float32, TypeCategory::Float64) => true,
        // A zone would move the old values.
        (TypeCategory::Date, TypeCategory::Clock(_)) => {
            ["timestamp", "datetime(6)"].contains(&&*new)
        }
        (TypeCategory::Clock(own_digits), TypeCategory::Clock(digits)) => {
            let word = |name: &str| name.split(['(', ' ']).next().map(str::to_owned);
            digits > own_digits && word(own) == word(&new) && !own.contains("with time")
        }
        (TypeCategory::Instant(own_digits), TypeCategory::Clock(digits)) => {
            wanted = format!("TIMESTAMP({digits})");
            digits > own_digits && new.starts_with("datetime")
        }
        // The source's column has become text. In other topics, text among numbers is a bad record.
        (TypeCategory::Exact(_) | TypeCategory::Float32 | TypeCategory::Float64, _) => {
            is_plain_text && is_captured
        }
        _ if own == "numeric" || own == "boolean" => is_plain_text && is_captured,
        _ if new == "longblob" => own.ends_with("blob") || own.starts_with("varbinary"),
        _ if new == "longtext" && own.ends_with("text") => is_plain_text,
        _ => is_plain_text && target.varchar_length().is_some(),
    };
    is_wider.then_some(wanted)
}

//! The texts of `columns` and `partition.by`.

use iceberg::spec::{ListType, MapType, NestedField, PrimitiveType, Transform, Type};

use crate::columns::TIMESTAMP;

const TYPE_BYTES_MAX: usize = 100;

/// Parses the `columns` setting into names and types; `None` if it is malformed.
pub(crate) fn parse_columns(text: &str) -> Option<Vec<(String, Type)>> {
    let column = |text: &str| {
        let (name, kind) = match text.strip_prefix('`') {
            Some(quoted) => quoted.split_once('`')?,
            None => text.split_once([' ', ':'])?,
        };
        let kind = kind.replace([' ', ':'], "").to_ascii_lowercase();
        Some((
            name.to_owned(),
            parse_column_type(Some(&kind).filter(|text| text.len() <= TYPE_BYTES_MAX)?)?,
        ))
    };
    split_items(text).into_iter().map(column).collect()
}

/// Parses an Iceberg column type from a setting, such as `long`, `decimal(9,2)` or `list<string>`.
fn parse_column_type(text: &str) -> Option<Type> {
    let inside = |start, end| text.strip_prefix(start)?.strip_suffix(end);
    if let Some(element) = inside("list<", '>') {
        return Some(Type::List(ListType::new(
            NestedField::list_element(0, parse_column_type(element)?, false).into(),
        )));
    }

    if let Some(value) = inside("map<string,", '>') {
        return Some(Type::Map(MapType::optional(
            0,
            PrimitiveType::String.into(),
            0,
            parse_column_type(value)?,
        )));
    }

    Some(Type::Primitive(match text {
        "boolean" => PrimitiveType::Boolean,
        "int" | "integer" => PrimitiveType::Int,
        "long" | "bigint" => PrimitiveType::Long,
        "float" => PrimitiveType::Float,
        "double" => PrimitiveType::Double,
        "date" => PrimitiveType::Date,
        "timestamp" => PrimitiveType::Timestamp,
        "timestamptz" => PrimitiveType::Timestamptz,
        "string" => PrimitiveType::String,
        "binary" => PrimitiveType::Binary,
        _ => {
            let (precision, scale) = inside("decimal(", ')')?.split_once(',')?;
            let precision = precision
                .parse()
                .ok()
                .filter(|precision| (1..=38).contains(precision))?;
            PrimitiveType::Decimal {
                precision,
                scale: scale.parse().ok().filter(|scale| *scale <= precision)?,
            }
        }
    }))
}

/// Parses the `partition.by` setting into column names with their Iceberg transforms; `None` if it
/// is malformed.
pub(crate) fn parse_partitions(text: &str) -> Option<Vec<(String, Transform)>> {
    let field = |text: &str| {
        let call = text.strip_suffix(')').and_then(|rest| rest.split_once('('));
        let (function, argument) = call.unwrap_or((text, TIMESTAMP));
        let (column, transform) = match &*function.trim().to_ascii_lowercase() {
            "hour" => (argument, Transform::Hour),
            "day" => (argument, Transform::Day),
            "month" => (argument, Transform::Month),
            "year" => (argument, Transform::Year),
            _ if call.is_none() => (text, Transform::Identity),
            "identity" => (argument, Transform::Identity),
            "bucket" => {
                let (count, column) = argument.split_once(',')?;
                (
                    column,
                    Transform::Bucket(
                        count
                            .trim()
                            .parse::<std::num::NonZeroU16>()
                            .ok()?
                            .get()
                            .into(),
                    ),
                )
            }
            _ => return None,
        };

        let column = column.trim().trim_matches('`');
        Some((
            if column.eq_ignore_ascii_case(TIMESTAMP) {
                TIMESTAMP
            } else {
                column
            }
            .to_owned(),
            transform,
        ))
    };
    split_items(text).into_iter().map(field).collect()
}

/// Splits a setting's comma-separated list into trimmed items, ignoring commas inside parentheses
/// or angle brackets. The text `none` gives no items.
fn split_items(text: &str) -> Vec<&str> {
    if text.eq_ignore_ascii_case("none") {
        return Vec::new();
    }
    let mut depth = 0;
    let items = text.split(move |letter| {
        depth += i32::from("(<".contains(letter)) - i32::from(")>".contains(letter));
        letter == ',' && depth == 0
    });
    items.map(str::trim).collect()
}

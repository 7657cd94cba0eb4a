//! Types and values as PostgreSQL names and writes them.

use ottla_formats::json::Json;

use super::{DAY_MS, SessionZone, utc_datetime};
use crate::{Label, Type, Value};

/// The id of a type, that of its arrays, its names in `pg_type` and in SQL, and its category.
pub(crate) type TypeEntry = (u32, u32, &'static str, &'static str, &'static str);

/// The rows of `pg_type`.
#[rustfmt::skip]
pub(crate) const TYPES: &[TypeEntry] = &[
    (16, 1000, "bool", "boolean", "B"), (17, 1001, "bytea", "bytea", "U"), (19, 1003, "name", "name", "S"),
    (20, 1016, "int8", "bigint", "N"), (21, 1005, "int2", "smallint", "N"), (23, 1007, "int4", "integer", "N"),
    (25, 1009, "text", "text", "S"), (26, 1028, "oid", "oid", "N"), (114, 199, "json", "json", "U"),
    (700, 1021, "float4", "real", "N"), (701, 1022, "float8", "double precision", "N"),
    (1043, 1015, "varchar", "character varying", "S"), (1082, 1182, "date", "date", "D"),
    (1083, 1183, "time", "time without time zone", "D"), (1114, 1115, "timestamp", "timestamp without time zone", "D"),
    (1184, 1185, "timestamptz", "timestamp with time zone", "D"), (1186, 1187, "interval", "interval", "T"),
    (1700, 1231, "numeric", "numeric", "N"), (2950, 2951, "uuid", "uuid", "U"), (3802, 3807, "jsonb", "jsonb", "U"),
];

/// Returns the OID of a type. Maps, structs and nested arrays are `json`.
pub fn type_id(ty: &Type) -> u32 {
    match (ty.label(), ty.base()) {
        (Some(Label::Interval), _) => 1186,
        (Some(Label::Zoned), _) => 1184,
        (_, Type::Boolean) => 16,
        (_, Type::Integer) => 23,
        (_, Type::BigInt) => 20,
        (_, Type::Double) => 701,
        (_, Type::Decimal { .. }) => 1700,
        (None, Type::String) => 25,
        (_, Type::Bytes) => 17,
        (_, Type::Date) => 1082,
        (_, Type::Time) => 1083,
        (_, Type::Timestamp) => 1114,
        (_, Type::Array(element)) if element.is_primitive() => TYPES
            .iter()
            .find(|entry| entry.0 == type_id(element))
            .map_or(0, |entry| entry.1),
        _ => 114,
    }
}

/// Returns the `typmod` of a type: a decimal's precision and scale packed together, or else -1.
pub fn type_modifier(ty: &Type) -> i32 {
    if let Type::Decimal {
        precision: precision @ 1..,
        scale,
    } = ty
    {
        ((precision << 16 | scale) + 4) as i32
    } else {
        -1
    }
}

/// Returns the SQL name for a type's OID and modifier, as `format_type` does.
pub(crate) fn type_name(id: i64, modifier: i64) -> Option<String> {
    let (own, _, _, name, _) = TYPES
        .iter()
        .find(|entry| [entry.0, entry.1].map(i64::from).contains(&id))?;
    let digits = (*own == 1700 && modifier >= 4)
        .then(|| format!("({},{})", (modifier - 4) >> 16, (modifier - 4) & 0xffff));
    Some(format!(
        "{name}{}{}",
        digits.unwrap_or_default(),
        if id == i64::from(*own) { "" } else { "[]" }
    ))
}

/// Derives a table's OID from its name, so that it is the same on every server.
pub(crate) fn table_id(name: &str) -> i64 {
    const FIRST: u64 = 16_384;
    (FIRST + twox_hash::XxHash64::oneshot(0, name.as_bytes()) % (i32::MAX as u64 - FIRST)) as i64
}

/// Returns a declared name as PostgreSQL's clients see it. An all upper-case name is assumed to
/// have been unquoted, and becomes lower case.
pub fn name(declared: &str) -> String {
    if declared.contains(char::is_lowercase) {
        declared.to_owned()
    } else {
        declared.to_lowercase()
    }
}

/// Returns the name of PostgreSQL's binary input function for the type `name`, such as `int4recv`
/// or `date_recv`. Arrow's ADBC driver identifies types by this name.
pub(crate) fn receive_function(name: &str) -> String {
    let is_plain = ![
        "json", "date", "time", "interval", "numeric", "uuid", "array",
    ]
    .iter()
    .any(|prefix| name.starts_with(prefix));
    format!("{name}{}recv", if is_plain { "" } else { "_" })
}

/// Formats a value in PostgreSQL's text format, with times in UTC.
pub fn text(value: &Value, ty: &Type) -> String {
    text_in(value, ty, SessionZone::UTC)
}

/// Formats a value in PostgreSQL's text format, with `timestamptz` in the session's zone.
pub fn text_in(value: &Value, ty: &Type, zone: &SessionZone) -> String {
    match (value, ty) {
        (Value::Boolean(flag), _) => if *flag { "t" } else { "f" }.into(),
        (Value::Float64(number), _) if number.is_finite() => format_double(*number),
        (Value::Bytes(bytes), _) => format!("\\x{}", hex::encode(bytes)),
        (Value::Date(days), _) => format_time(i64::from(*days) * DAY_MS, "%Y-%m-%d"),
        (Value::Time(ms), _) => format_time((*ms).into(), "%H:%M:%S%.f"),
        (Value::Timestamp(ms), Type::Timestamp) => format_time(*ms, "%Y-%m-%d %H:%M:%S%.f"),
        (Value::Timestamp(ms), _) => format_time(
            zone.clock(*ms),
            &format!(
                "%Y-%m-%d %H:%M:%S%.f{}",
                format_utc_offset(zone.offset_ms(*ms), false)
            ),
        ),
        (Value::Array(elements), Type::Array(ty)) if ty.is_primitive() => {
            format!(
                "{{{}}}",
                elements
                    .iter()
                    .map(|value| format_element(value, ty, zone))
                    .collect::<Vec<_>>()
                    .join(",")
            )
        }
        _ if ty.is_primitive() => super::text(value, ty),
        _ => format_json(value, ty, zone),
    }
}

/// Formats a UTC offset as `+09`, `+05:30` or `+08:27:52`. With `has_minutes`, as for JSON, the
/// minutes are never left out.
fn format_utc_offset(ms: i64, has_minutes: bool) -> String {
    let seconds = ms.abs() / 1_000;
    let text = format!(
        "{}{:02}:{:02}:{:02}",
        if ms < 0 { '-' } else { '+' },
        seconds / 3_600,
        seconds / 60 % 60,
        seconds % 60
    );
    let length = match seconds {
        _ if seconds % 60 != 0 => 9,
        _ if seconds % 3_600 != 0 || has_minutes => 6,
        _ => 3,
    };
    text[..length].to_owned()
}

/// Formats a number, in scientific notation if its exponent is below -4 or above 14.
fn format_double(number: f64) -> String {
    let scientific = format!("{number:e}");
    match scientific
        .split_once('e')
        .and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?)))
    {
        Some((digits, exponent @ (..-4 | 15..))) => format!("{digits}e{exponent:+03}"),
        _ => number.to_string(),
    }
}

/// Formats epoch milliseconds with a `strftime` pattern, or as `infinity` or `-infinity` if out of
/// range.
fn format_time(ms: i64, pattern: &str) -> String {
    utc_datetime(ms).map_or_else(
        |_| if ms < 0 { "-infinity" } else { "infinity" }.into(),
        |time| time.strftime(pattern).to_string(),
    )
}

/// Formats an array element, quoted and escaped where necessary.
fn format_element(value: &Value, ty: &Type, zone: &SessionZone) -> String {
    match text_in(value, ty, zone) {
        _ if value.is_null() => "NULL".into(),
        text if text.is_empty()
            || text.eq_ignore_ascii_case("null")
            || text.contains(|character| "{},\"\\ \t\r\n".contains(character)) =>
        {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
        }
        text => text,
    }
}

/// Returns the JSON text from which a struct value was decoded, if the decoder kept it as a hidden
/// extra field.
pub(crate) fn original_json<'a>(value: &'a Value, ty: &Type) -> Option<&'a str> {
    let Value::Struct(values) = value else {
        return None;
    };
    values.get(ty.fields()?.len())?.as_str()
}

/// Formats a value as `to_jsonb` does, except that fields keep their order.
pub(crate) fn format_json(value: &Value, ty: &Type, zone: &SessionZone) -> String {
    let string = |text: &str| serde_json::Value::from(text).to_string();
    let list = |items: &mut dyn Iterator<Item = String>| items.collect::<Vec<_>>().join(", ");
    let field =
        |name: &str, value, ty| format!("{}: {}", string(name), format_json(value, ty, zone));
    match (value, ty) {
        (Value::Null | Value::Boolean(_), _) => super::text(value, ty),
        _ if let Some(written) = original_json(value, ty) => written.to_owned(),
        (Value::Array(elements), Type::Array(ty)) => {
            format!(
                "[{}]",
                list(
                    &mut elements
                        .iter()
                        .map(|element| format_json(element, ty, zone))
                )
            )
        }
        (Value::Map(entries), Type::Map(keys, ty)) => {
            format!(
                "{{{}}}",
                list(
                    &mut entries
                        .iter()
                        .map(|(key, value)| field(&text(key, keys), value, ty))
                )
            )
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            format!(
                "{{{}}}",
                list(
                    &mut fields
                        .iter()
                        .zip(values)
                        .map(|((name, ty), value)| field(name, value, ty))
                )
            )
        }
        (Value::Timestamp(ms), Type::Timestamp) => {
            string(&format_time(*ms, "%Y-%m-%dT%H:%M:%S%.f"))
        }
        (Value::Timestamp(ms), _) => string(&format_time(
            zone.clock(*ms),
            &format!(
                "%Y-%m-%dT%H:%M:%S%.f{}",
                format_utc_offset(zone.offset_ms(*ms), true)
            ),
        )),
        _ if !ty.is_primitive() => "null".into(),
        _ if ty.is(Label::Json)
            || (ty.is_number() && value.as_f64().is_none_or(f64::is_finite)) =>
        {
            text(value, ty)
        }
        _ => string(&text(value, ty)),
    }
}

/// Formats JSON as `jsonb` does, shorter keys first, so that equal values have the same text.
pub(crate) fn json_text(json: &Json) -> String {
    match json {
        Json::Array(elements) => {
            format!(
                "[{}]",
                elements
                    .iter()
                    .map(json_text)
                    .collect::<Vec<_>>()
                    .join(", ")
            )
        }
        Json::Object(fields) => {
            let mut fields = Vec::from_iter(fields.iter());
            fields.sort_by_key(|(name, _)| (name.len(), *name));
            let fields = fields.into_iter().map(|(name, value)| {
                format!("{}: {}", Json::String(name.clone()), json_text(value))
            });
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        _ => json.to_string(),
    }
}

/// Parses an array literal such as `{a,"b c",NULL}` into strings and NULLs.
pub(crate) fn parse_array(text: &str) -> Option<Vec<Value>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?.trim();
    let mut elements = Vec::new();
    let mut rest = inner;
    while !rest.is_empty() {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?.trim_start();
        }

        if let Some(quoted) = rest.strip_prefix('"') {
            let mut element = String::new();
            let mut letters = quoted.chars();
            while let Some(letter) = Some(letters.next()?).filter(|letter| *letter != '"') {
                element.push(if letter == '\\' {
                    letters.next()?
                } else {
                    letter
                });
            }
            elements.push(element.into());
            rest = letters.as_str().trim_start();
        } else {
            let (element, behind) =
                rest.split_at(rest.find([',', '{', '}', '"', '\\']).unwrap_or(rest.len()));
            let element = Some(element.trim_end()).filter(|text| !text.is_empty())?;
            elements.push(
                Some(element)
                    .filter(|text| !text.eq_ignore_ascii_case("null"))
                    .into(),
            );
            rest = behind;
        }
    }
    Some(elements)
}

//! Debezium's schema for each of PostgreSQL's types, by the handling modes.

use ottla_connect_api::Config;
use ottla_formats::Schema;

use super::VARIABLE_SCALE_DECIMAL;
use super::catalogue::ColumnType;
use super::geometry::Shape;
use super::values::{BinaryEncoding, Conversion, DecimalFormat, TemporalFormat};
use crate::postgres::text::numeric_size;

/// Debezium leaves out arrays of these.
const NO_ARRAYS: [&str; 7] = ["bit", "interval", "money", "name", "point", "varbit", "xml"];
const TEXTS: [&str; 17] = [
    "bpchar",
    "char",
    "cidr",
    "citext",
    "daterange",
    "inet",
    "int4range",
    "int8range",
    "isbn",
    "macaddr",
    "macaddr8",
    "name",
    "numrange",
    "text",
    "tsrange",
    "tstzrange",
    "varchar",
];

/// Chooses the Connect schema for a PostgreSQL column, and the conversion of its values. Returns
/// `None` if the column is left out because its type is unsupported.
pub(super) fn field(column: &ColumnType, config: &Config) -> Option<(Schema, Conversion)> {
    let unknown = || {
        let (schema, binary) = binary(config);
        config
            .boolean("include.unknown.datatypes")
            .then_some((schema, Conversion::Unknown(binary)))
    };
    if !column.is_array {
        return scalar(column, config).or_else(unknown);
    }
    if NO_ARRAYS.contains(&column.name.as_str()) {
        return None;
    }

    let (element, form) = scalar(column, config).or_else(unknown)?;
    let is_optional = column.labels.is_none();
    Some((
        Schema::array(element.with_optional(is_optional)),
        Conversion::Array {
            element: Box::new(form),
            is_optional,
        },
    ))
}

/// Iceberg's widest decimal.
pub(super) const DECIMAL_DIGITS_MAX: i32 = 38;

/// Chooses a column's Connect schema and value conversion for lossless capture
/// (`ottla.exact.copies`). The events may end up in an Iceberg table, so a type that Iceberg lacks
/// is kept as PostgreSQL's text.
pub(super) fn exact_field(column: &ColumnType) -> (Schema, Conversion) {
    let scalar = match (column.name.as_str(), numeric_size(column.modifier)) {
        ("bool", _) => (Schema::boolean(), Conversion::Boolean),
        ("int2", _) => (Schema::int16(), Conversion::Int16),
        ("int4", _) => (Schema::int32(), Conversion::Int32),
        ("int8" | "oid", _) => (Schema::int64(), Conversion::Int64),
        ("float4", _) => (Schema::float32(), Conversion::Float32),
        ("float8", _) => (Schema::float64(), Conversion::Float64),
        ("bytea", _) => (Schema::bytes(), Conversion::Bytea(BinaryEncoding::Bytes)),
        ("numeric", None) => (
            variable_decimal(),
            Conversion::Numeric(DecimalFormat::AsWritten, None),
        ),
        ("numeric", Some((digits @ ..=DECIMAL_DIGITS_MAX, scale @ 0..=DECIMAL_DIGITS_MAX))) => {
            let schema =
                Schema::decimal(scale).with_parameter(Schema::PRECISION, digits.to_string());
            (
                schema,
                Conversion::Numeric(DecimalFormat::Precise, Some(scale)),
            )
        }
        ("money", _) => {
            let amount = Conversion::Numeric(DecimalFormat::Precise, Some(column.modifier));
            (
                Schema::decimal(column.modifier),
                Conversion::Money(Box::new(amount), column.modifier),
            )
        }
        ("date", _) => (
            with_debezium_name(Schema::int32(), "time.Date"),
            Conversion::Date(TemporalFormat::Micros),
        ),
        ("timestamp", _) => (
            with_debezium_name(Schema::int64(), "time.MicroTimestamp"),
            Conversion::Timestamp(TemporalFormat::Micros),
        ),
        ("timestamptz", _) => (
            with_debezium_name(Schema::string(), "time.ZonedTimestamp"),
            Conversion::ZonedTimestamp(6),
        ),
        _ => (Schema::string(), Conversion::Text),
    };

    match scalar {
        // An array of boxes has semicolons between them.
        (schema, form) if column.is_array && column.name != "box" => (
            Schema::array(schema.optional()),
            Conversion::Array {
                element: Box::new(form),
                is_optional: true,
            },
        ),
        scalar => scalar,
    }
}

/// Builds the schema of Debezium's `VariableScaleDecimal`, a struct of a scale and an unscaled
/// value.
fn variable_decimal() -> Schema {
    let schema = Schema::structure([("scale", Schema::int32()), ("value", Schema::bytes())]);
    schema
        .with_name(VARIABLE_SCALE_DECIMAL)
        .with_version(1)
        .with_doc("Variable scaled decimal")
}

/// Builds Debezium's `Enum` string schema, which allows the comma-separated `labels`.
pub(super) fn enumeration(labels: &str) -> Schema {
    with_debezium_name(Schema::string(), "data.Enum").with_parameter("allowed", labels)
}

/// Gives the schema the name `io.debezium.{name}` and version 1.
pub(super) fn with_debezium_name(schema: Schema, name: &str) -> Schema {
    schema
        .with_name(format!("io.debezium.{name}"))
        .with_version(1)
}

/// Chooses the schema and conversion for a type that is not an array; `None` if the type is
/// unknown.
fn scalar(column: &ColumnType, config: &Config) -> Option<(Schema, Conversion)> {
    if let Some(labels) = &column.labels {
        return Some((enumeration(&labels.join(",")), Conversion::Text));
    }

    let text = |name| (with_debezium_name(Schema::string(), name), Conversion::Text);
    let vector = |element, name, form| {
        (
            with_debezium_name(Schema::array(element), name),
            Conversion::Vector(Box::new(form)),
        )
    };
    let digits = usize::try_from(column.modifier).unwrap_or(6).min(6);
    Some(match column.name.as_str() {
        "bool" => (Schema::boolean(), Conversion::Boolean),
        "int2" => (Schema::int16(), Conversion::Int16),
        "int4" => (Schema::int32(), Conversion::Int32),
        "int8" | "oid" => (Schema::int64(), Conversion::Int64),
        "float4" => (Schema::float32(), Conversion::Float32),
        "float8" => (Schema::float64(), Conversion::Float64),
        "numeric" => {
            let size = numeric_size(column.modifier);
            let (schema, number) = decimal(
                size.map(|(precision, _)| precision),
                size.map(|(_, scale)| scale),
                config,
            );
            (
                schema,
                Conversion::Numeric(number, size.map(|(_, scale)| scale)),
            )
        }
        "money" => {
            let scale = Some(config.int("money.fraction.digits").max(column.modifier));
            let (schema, number) = decimal(None, scale, config);
            (
                schema,
                Conversion::Money(
                    Box::new(Conversion::Numeric(number, scale)),
                    column.modifier,
                ),
            )
        }
        "bytea" => {
            let (schema, binary) = binary(config);
            (schema, Conversion::Bytea(binary))
        }
        "bit" | "varbit" if column.modifier == 1 => (Schema::boolean(), Conversion::Boolean),
        "bit" | "varbit" => {
            let length = if column.modifier < 0 {
                i32::MAX
            } else {
                column.modifier
            };
            let form = Conversion::Bits {
                is_varying: column.name == "varbit",
            };
            (
                with_debezium_name(Schema::bytes(), "data.Bits")
                    .with_parameter("length", length.to_string()),
                form,
            )
        }
        "date" | "time" | "timestamp" => temporal(&column.name, digits, config),
        "timetz" => (
            with_debezium_name(Schema::string(), "time.ZonedTime"),
            Conversion::ZonedTime,
        ),
        "timestamptz" => (
            with_debezium_name(Schema::string(), "time.ZonedTimestamp"),
            Conversion::ZonedTimestamp(digits),
        ),
        "interval" if config.string("interval.handling.mode") == "string" => (
            with_debezium_name(Schema::string(), "time.Interval"),
            Conversion::IntervalText,
        ),
        "interval" => (
            with_debezium_name(Schema::int64(), "time.MicroDuration"),
            Conversion::IntervalMicros,
        ),
        "hstore" if config.string("hstore.handling.mode") == "map" => (
            Schema::map(Schema::string(), Schema::string().optional()),
            Conversion::HstoreMap,
        ),
        "hstore" => (
            with_debezium_name(Schema::string(), "data.Json"),
            Conversion::HstoreJson,
        ),
        "vector" => vector(Schema::float64(), "data.DoubleVector", Conversion::Float64),
        "halfvec" => vector(Schema::float32(), "data.FloatVector", Conversion::Float32),
        "sparsevec" => {
            let fields = [
                ("dimensions", Schema::int16()),
                ("vector", Schema::map(Schema::int16(), Schema::float64())),
            ];
            (
                with_debezium_name(Schema::structure(fields), "data.SparseDoubleVector")
                    .with_doc("Sparse double vector"),
                Conversion::SparseVector,
            )
        }
        "json" | "jsonb" => text("data.Json"),
        "ltree" => text("data.Ltree"),
        "tsvector" => text("data.Tsvector"),
        "uuid" => text("data.Uuid"),
        "xml" => text("data.Xml"),
        name if TEXTS.contains(&name) => (Schema::string(), Conversion::Text),
        name => {
            let (_, shape) = Shape::ALL.into_iter().find(|(known, _)| *known == name)?;
            (shape.schema(), Conversion::Shape(shape))
        }
    })
}

/// Chooses the schema and representation of decimals by `decimal.handling.mode`.
fn decimal(precision: Option<i32>, scale: Option<i32>, config: &Config) -> (Schema, DecimalFormat) {
    match (config.string("decimal.handling.mode"), scale) {
        ("double", _) => (Schema::float64(), DecimalFormat::Double),
        ("string", _) => (Schema::string(), DecimalFormat::Text),
        (_, Some(scale)) => {
            let with_precision = |schema: Schema, digits: i32| {
                schema.with_parameter(Schema::PRECISION, digits.to_string())
            };
            (
                precision
                    .into_iter()
                    .fold(Schema::decimal(scale), with_precision),
                DecimalFormat::Precise,
            )
        }
        (_, None) => (variable_decimal(), DecimalFormat::Precise),
    }
}

/// Chooses the schema and encoding of binary values by `binary.handling.mode`.
pub(super) fn binary(config: &Config) -> (Schema, BinaryEncoding) {
    match config.string("binary.handling.mode") {
        "base64" => (Schema::string(), BinaryEncoding::Base64),
        "base64-url-safe" => (Schema::string(), BinaryEncoding::Base64Url),
        "hex" => (Schema::string(), BinaryEncoding::Hex),
        _ => (Schema::bytes(), BinaryEncoding::Bytes),
    }
}

/// Chooses the schema and conversion of a date, time or timestamp by `time.precision.mode`.
fn temporal(name: &str, digits: usize, config: &Config) -> (Schema, Conversion) {
    let unit = match config.string("time.precision.mode") {
        "connect" => TemporalFormat::Connect,
        "isostring" => TemporalFormat::Iso,
        "nanoseconds" => TemporalFormat::Nanos,
        "microseconds" => TemporalFormat::Micros,
        "adaptive_time_microseconds" if name == "time" => TemporalFormat::Micros,
        _ if digits <= 3 => TemporalFormat::Millis,
        _ => TemporalFormat::Micros,
    };
    let (word, connect, millis, form) = match name {
        "date" => (
            "Date",
            Schema::date(),
            Schema::int32(),
            Conversion::Date(unit),
        ),
        "time" => (
            "Time",
            Schema::time(),
            Schema::int32(),
            Conversion::Time(unit),
        ),
        _ => (
            "Timestamp",
            Schema::timestamp(),
            Schema::int64(),
            Conversion::Timestamp(unit),
        ),
    };

    let schema = match unit {
        TemporalFormat::Connect => connect,
        TemporalFormat::Iso => with_debezium_name(Schema::string(), &format!("time.Iso{word}")),
        TemporalFormat::Micros if name != "date" => {
            with_debezium_name(Schema::int64(), &format!("time.Micro{word}"))
        }
        TemporalFormat::Nanos if name != "date" => {
            with_debezium_name(Schema::int64(), &format!("time.Nano{word}"))
        }
        _ => with_debezium_name(millis, &format!("time.{word}")),
    };
    (schema, form)
}

/// Extracts a constant default value, as text, from a column's SQL `DEFAULT` expression. As in
/// Debezium, a function call such as `now()` gives the type's zero value. Returns `None` if there
/// is no usable default.
pub(super) fn default_text(
    column: &ColumnType,
    form: &Conversion,
    expression: &str,
) -> Option<String> {
    const WITH_DEFAULTS: [&str; 21] = [
        "bit",
        "bool",
        "bpchar",
        "date",
        "float4",
        "float8",
        "int2",
        "int4",
        "int8",
        "interval",
        "json",
        "jsonb",
        "numeric",
        "text",
        "time",
        "timestamp",
        "timestamptz",
        "uuid",
        "varbit",
        "varchar",
        "xml",
    ];

    let has_defaults = column.labels.is_some() || WITH_DEFAULTS.contains(&column.name.as_str());
    if !has_defaults
        || column.is_array
        || column.is_domain
        || expression.is_empty()
        || expression.starts_with("NULL::")
    {
        return None;
    }

    let call = expression.strip_prefix('(').unwrap_or(expression);
    let arguments = call
        .trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || "_.".contains(letter));
    let clocks = [
        "CURRENT_TIMESTAMP",
        "CURRENT_TIME",
        "CURRENT_DATE",
        "LOCALTIME",
        "LOCALTIMESTAMP",
    ];

    if arguments.len() < call.len() && arguments.starts_with('(') || clocks.contains(&expression) {
        let zero = match column.name.as_str() {
            "" => return None,
            "json" | "jsonb" => "{}",
            "numeric" => "0.0",
            "uuid" => "00000000-0000-0000-0000-000000000000",
            _ => form.zero(),
        };
        return Some(zero.to_owned());
    }

    let Some((_, quoted)) = expression.split_once('\'') else {
        return Some(expression.to_owned());
    };
    Some(
        quoted
            .replace("''", "\0")
            .split('\'')
            .next()?
            .replace('\0', "'"),
    )
}

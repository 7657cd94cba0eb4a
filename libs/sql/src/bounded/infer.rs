//! The columns of a topic that no statement has declared, from a sample of its records.

use std::sync::Arc;

use bigdecimal::BigDecimal;
use indexmap::IndexMap;
use ottla_schema::json::{Json, Number, Reader};

use crate::catalog::{Column, Role, Source, is_reserved};
use crate::format::{Format, Registry};
use crate::select::Names;
use crate::syntax::{SourceKind, quoted, quoted_text};
use crate::types::MAX_PRECISION;
use crate::{Result, Type};

/// An object with more distinct names than this is taken for a map.
const FIELDS_MAX: usize = 200;
/// Records with more distinct names than this are shown as text.
const COLUMNS_MAX: usize = 2000;
/// JSON that is nested more deeply is shown as text.
const LEVELS_MAX: usize = 16;
/// The digits of a decimal whose sample has fewer. The records that were not seen may have more.
const PRECISION_MIN: i64 = 38;

/// The key and the value of a record.
pub type Sample<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// A stream over the topic, whose `statement` would declare it. The samples come oldest first.
///
/// The columns of the value are those of its schema in the registry, else the fields of its JSON,
/// else the one column `ROWVAL`. The key is the one column `ROWKEY`. Of records with fields it is
/// left out if no sample has a key.
pub fn infer(topic: &str, samples: &[Sample<'_>], registry: Option<&Arc<dyn Registry>>) -> Result<Source> {
    let keys: Vec<&[u8]> = samples.iter().filter_map(|(key, _)| *key).collect();
    let values: Vec<&[u8]> = samples.iter().filter_map(|(_, value)| *value).collect();
    let (key_format, key) =
        registered(topic, &keys, registry)?.unwrap_or_else(|| (Format::Kafka, plain(&keys)));
    let (value_format, value) = match registered(topic, &values, registry)? {
        Some(found) => found,
        None => object(&values).map_or_else(|| (Format::Kafka, plain(&values)), |ty| (Format::Json, ty)),
    };
    let (mut columns, is_wrapped) = match value {
        Type::Struct(fields) => (value_columns(fields), true),
        ty => (vec![Column::new("ROWVAL", ty, Role::Value)], false),
    };
    if !keys.is_empty() || !is_wrapped {
        let name = Names::new(columns.iter().map(|column| column.name.as_str())).numbered("ROWKEY");
        columns.insert(0, Column::new(name, key, Role::Key));
    }
    let name = topic.to_uppercase().replace(['-', '.'], "_");
    let mut source = Source::new(&name, SourceKind::Stream, topic, columns, key_format, value_format);
    source.value_format.is_wrapped = (!is_wrapped && value_format != Format::Kafka).then_some(false);
    source.statement = statement(&source);
    Ok(source)
}

fn statement(source: &Source) -> String {
    let columns = source.columns.iter().map(|column| {
        format!(
            "{} {:#}{}",
            quoted(&column.name),
            column.ty,
            if column.role == Role::Key { " KEY" } else { "" }
        )
    });
    format!(
        "CREATE STREAM {} ({}) WITH (KAFKA_TOPIC={}, KEY_FORMAT='{}', VALUE_FORMAT='{}'{});",
        quoted(&source.name),
        columns.collect::<Vec<_>>().join(", "),
        quoted_text(&source.topic),
        source.key_format.format.name(),
        source.value_format.format.name(),
        if source.value_format.is_wrapped.is_some() { ", WRAP_SINGLE_VALUE=false" } else { "" },
    )
}

/// A field that is called as a pseudo column is, goes by its name in lower case.
fn value_columns(fields: Vec<(String, Type)>) -> Vec<Column> {
    let named =
        |(name, ty): (String, Type)| (if is_reserved(&name) { name.to_lowercase() } else { name }, ty);
    let distinct: IndexMap<String, Type> = fields.into_iter().map(named).collect();
    distinct.into_iter().map(|(name, ty)| Column::new(name, ty, Role::Value)).collect()
}

/// The type that the registry has for the latest sample, if that has the id of a schema.
#[cfg(feature = "formats")]
fn registered(
    topic: &str,
    samples: &[&[u8]],
    registry: Option<&Arc<dyn Registry>>,
) -> Result<Option<(Format, Type)>> {
    use ottla_schema::registry::{Deserializer, ErrorKind, Settings};

    use crate::format::{Encoding, registered};

    let is_framed = |bytes: &[u8]| bytes.len() > 5 && ottla_schema::wire::split(bytes).is_ok();
    let framed: Vec<&[u8]> = samples.iter().copied().filter(|bytes| is_framed(bytes)).collect();
    let (Some(registry), Some(latest), true) = (registry, framed.last(), framed.len() * 2 >= samples.len())
    else {
        return Ok(None);
    };
    let mut settings = Settings::default();
    settings.options = registered::options(&Encoding::new(Format::Avro));
    let opened = match Deserializer::new(registry.clone(), settings).open(topic, latest, None) {
        Ok(opened) => opened,
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Data) => return Ok(None),
        Err(error) => {
            return Err(crate::Error::invalid(format!("Cannot get the schema of {topic}: {error}.")));
        }
    };
    let format = match opened.codec.parsed().format() {
        ottla_schema::Format::Protobuf => Format::Protobuf,
        ottla_schema::Format::Json => Format::JsonSr,
        _ => Format::Avro,
    };
    let ty = match opened.codec.schema() {
        Ok(schema) => Some(registered::with_text_keys(Type::of_schema(schema)?.folded())),
        // A JSON Schema may leave the types open.
        Err(_) => object(
            &framed
                .iter()
                .filter_map(|bytes| Some(ottla_schema::wire::split(bytes).ok()?.1))
                .collect::<Vec<_>>(),
        ),
    };
    Ok(ty.map(|ty| (format, ty)))
}

#[cfg(not(feature = "formats"))]
fn registered(_: &str, _: &[&[u8]], _: Option<&Arc<dyn Registry>>) -> Result<Option<(Format, Type)>> {
    Ok(None)
}

/// Text, unless most samples are none. Kafka's serialisers write integers in four or eight bytes.
fn plain(samples: &[&[u8]]) -> Type {
    let is_text = |bytes: &[u8]| !bytes.contains(&0) && str::from_utf8(bytes).is_ok();
    let all_have = |length: usize| samples.iter().all(|bytes| bytes.len() == length);
    match samples.iter().filter(|bytes| is_text(bytes)).count() * 2 >= samples.len() {
        true => Type::String,
        false if all_have(4) => Type::Integer,
        false if all_have(8) => Type::BigInt,
        false => Type::Bytes,
    }
}

/// The struct of the samples' fields, if at least half of them are JSON objects.
fn object(samples: &[&[u8]]) -> Option<Type> {
    let (mut shape, mut count) = (Shape::Null, 0);
    for bytes in samples {
        let mut reader = Reader::of_record(bytes);
        if let (Ok(json @ Json::Object(_)), true) = (Json::read(&mut reader), reader.at_end()) {
            shape.add(&json, 0);
            count += 1;
        }
    }
    Some(shape.ty()).filter(|ty| count * 2 >= samples.len() && matches!(ty, Type::Struct(_)))
}

/// All values that one place has had.
#[derive(Default)]
enum Shape {
    #[default]
    Null,
    Boolean,
    Number(Digits),
    /// A string takes the text of any JSON, so it also stands for values of several kinds.
    String,
    Array(Box<Shape>),
    Object(IndexMap<String, Shape>),
    /// An object with too many names.
    Map,
}

#[derive(Default)]
struct Digits {
    whole: i64,
    scale: i64,
    is_beyond_bigint: bool,
    is_beyond_double: bool,
}

impl Shape {
    fn add(&mut self, json: &Json, level: usize) {
        if matches!(self, Shape::Null) {
            *self = match json {
                Json::Null => Shape::Null,
                Json::Bool(_) => Shape::Boolean,
                Json::Number(_) => Shape::Number(Digits::default()),
                Json::Array(_) if level < LEVELS_MAX => Shape::Array(Box::default()),
                Json::Object(_) if level < LEVELS_MAX => Shape::Object(IndexMap::new()),
                _ => Shape::String,
            };
        }
        match (&mut *self, json) {
            (_, Json::Null) | (Shape::Boolean, Json::Bool(_)) | (Shape::Map, Json::Object(_)) => {}
            (Shape::Number(digits), Json::Number(number)) => digits.add(number),
            (Shape::Array(shape), Json::Array(elements)) => {
                elements.iter().for_each(|it| shape.add(it, level + 1));
            }
            (Shape::Object(fields), Json::Object(members)) => {
                for (name, value) in members.iter().filter(|(name, _)| !name.is_empty()) {
                    fields.entry(name.clone()).or_default().add(value, level + 1);
                }
                if fields.len() > if level == 0 { COLUMNS_MAX } else { FIELDS_MAX } {
                    *self = Shape::Map;
                }
            }
            _ => *self = Shape::String,
        }
    }

    fn ty(&self) -> Type {
        match self {
            Shape::Null | Shape::String => Type::String,
            Shape::Boolean => Type::Boolean,
            Shape::Number(digits) => digits.ty(),
            Shape::Array(element) => Type::array(element.ty()),
            Shape::Object(fields) if !fields.is_empty() => {
                // Names are in upper case, as a statement without quotes has them, unless two would
                // meet.
                let mut counts = IndexMap::<String, usize>::new();
                fields.keys().for_each(|name| *counts.entry(name.to_uppercase()).or_default() += 1);
                let named = |name: &String| Some(name.to_uppercase()).filter(|upper| counts[upper] == 1);
                Type::Struct(
                    fields
                        .iter()
                        .map(|(name, it)| (named(name).unwrap_or_else(|| name.clone()), it.ty()))
                        .collect(),
                )
            }
            Shape::Object(_) | Shape::Map => Type::map(Type::String, Type::String),
        }
    }
}

impl Digits {
    fn add(&mut self, number: &Number) {
        /// The most digits that a program writes for a double.
        const DOUBLE_DIGITS: usize = 17;
        self.is_beyond_bigint |= number.as_i64().is_none();
        let Some(exact) = number.to_decimal() else { return };
        self.whole = self.whole.max(exact.digits() as i64 - exact.fractional_digit_count());
        self.scale = self.scale.max(exact.fractional_digit_count());
        let digits = if number.is_integer() { exact.digits() } else { exact.normalized().digits() } as usize;
        let rounded = || format!("{:.*e}", digits - 1, number.to_f64()).parse::<BigDecimal>().ok();
        self.is_beyond_double |= digits > DOUBLE_DIGITS || rounded() != Some(exact);
    }

    /// A DOUBLE has room for the fractions that the sample lacks, so it is taken if it loses no
    /// digit.
    fn ty(&self) -> Type {
        let precision =
            (self.whole + self.scale).max(PRECISION_MIN).max(self.scale + 19).min(MAX_PRECISION.into());
        match (self.is_beyond_bigint, self.is_beyond_double) {
            (false, _) => Type::BigInt,
            (_, false) => Type::Double,
            _ => Type::decimal(precision, self.scale).unwrap_or(Type::String),
        }
    }
}

//! The Avro schema of a file's records, for `--format avro`.
//!
//! Every field is optional, and numbers and times have room to spare, so that next month's file
//! fits the same schema.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use jiff::fmt::temporal::Pieces;
use serde_json::{Value, json};

use crate::document::Document;
use crate::options::Options;
use crate::{Result, json, quoted};

/// A file with more fields uses data as their names.
const FIELDS_MAX: usize = 2000;
/// The precisions of a decimal of 64 bits, and of the widest that SQL and the lake have.
const PRECISIONS: [usize; 2] = [18, 38];
/// The narrow precision is chosen only if it leaves this many digits for larger numbers.
const SPARE_DIGITS: usize = 6;
/// A spreadsheet writes `4.5` for a price of `4.50`.
const SCALE_MIN: usize = 2;

/// The fields of a file's records, in the order of the schema.
pub(crate) struct Schema(Vec<(String, Type)>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Boolean,
    Long,
    Decimal { precision: usize, scale: usize },
    Double,
    Date,
    Timestamp { has_zone: bool, has_nanos: bool },
    String,
}

/// The kinds and sizes of the values that a field has had.
#[derive(Default)]
struct Observed {
    kinds: BTreeSet<Kind>,
    whole_digits: usize,
    decimals: usize,
    has_nanos: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Boolean,
    Long,
    Decimal,
    /// A number with an exponent.
    Double,
    Date,
    LocalTimestamp,
    Timestamp,
    /// Any other string, an object or an array.
    Text,
}

impl Schema {
    /// Reads the whole file, and finds the type of each field.
    pub(crate) fn infer(document: &Document<'_>, options: &Options) -> Result<Self> {
        let mut fields = Vec::new();
        let mut places = HashMap::new();
        for column in document.columns() {
            let mut observed = Observed {
                decimals: column.decimals,
                ..Observed::default()
            };
            if column.type_name() == "text" {
                observed.kinds.insert(Kind::Text);
            }
            places.insert(column.name.clone(), fields.len());
            fields.push((column.name.clone(), observed));
        }

        for record in document.all_records("Finding the schema")? {
            let record = record?;
            for (name, value) in json::parse(&record.value)? {
                let place = *places.entry(name).or_insert_with_key(|name| {
                    fields.push((name.clone(), Observed::default()));
                    fields.len() - 1
                });
                fields[place].1.add(value.get());
            }

            if fields.len() > FIELDS_MAX {
                let sentence = format!("--format avro takes at most {FIELDS_MAX} fields.");
                return Err(document.record_error(record.line, sentence));
            }
        }

        let mut written_names = HashMap::new();
        for (name, observed) in &mut fields {
            if options.texts.contains(name) {
                observed.kinds.insert(Kind::Text);
            }
            if let Some(other) = written_names.insert(field_name(name), &*name) {
                let names = format!("{} and {}", quoted(other), quoted(name));
                return Err(format!(
                    "{names} would have the same name in Avro. Rename one of them."
                ));
            }
        }

        Ok(Self(Vec::from_iter(fields.iter().map(
            |(name, observed)| (field_name(name), observed.to_type()),
        ))))
    }

    /// Returns the schema in Avro's JSON, as a record that is named after `topic`.
    pub(crate) fn to_json(&self, topic: &str) -> String {
        let mut fields = Vec::new();
        for (name, kind) in &self.0 {
            fields.push(json!({"name": name, "type": ["null", kind.to_json()], "default": null}));
        }
        // A topic may be named as one of Avro's types is.
        let name = field_name(topic) + "_value";
        json!({"type": "record", "name": name, "fields": fields}).to_string()
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = Vec::from_iter(self.0.iter().map(|(name, kind)| format!("{name} {kind}")));
        f.write_str(&fields.join(", "))
    }
}

impl Observed {
    fn add(&mut self, json: &str) {
        let kind = match json.as_bytes().first() {
            None | Some(b'n') => return,
            Some(b't' | b'f') => Kind::Boolean,
            Some(b'{' | b'[') => Kind::Text,
            Some(b'"') => self.add_string(json.trim_matches('"')),
            Some(_) if json.contains(['e', 'E']) => Kind::Double,
            Some(_) => {
                let (whole, fraction) = json.split_once('.').unwrap_or((json, ""));
                self.whole_digits = self
                    .whole_digits
                    .max(whole.trim_start_matches(['-', '0']).len());
                self.decimals = self.decimals.max(fraction.len());
                if json.parse::<i64>().is_ok() {
                    Kind::Long
                } else {
                    Kind::Decimal
                }
            }
        };
        self.kinds.insert(kind);
    }

    /// Returns the kind of a string, which may be a date or a timestamp of ISO 8601.
    fn add_string(&mut self, text: &str) -> Kind {
        let [_, _, _, _, b'-', _, _, b'-', ..] = text.as_bytes() else {
            return Kind::Text;
        };
        let Ok(pieces) = Pieces::parse(text) else {
            return Kind::Text;
        };
        if pieces.time_zone_annotation().is_some() {
            return Kind::Text;
        }
        let Some(time) = pieces.time() else {
            return Kind::Date;
        };

        self.has_nanos |= time.nanosecond() != 0;
        if pieces.offset().is_some() {
            Kind::Timestamp
        } else {
            Kind::LocalTimestamp
        }
    }

    fn to_type(&self) -> Type {
        let has_only = |kinds: &[Kind]| {
            !self.kinds.is_empty() && self.kinds.iter().all(|kind| kinds.contains(kind))
        };
        if has_only(&[Kind::Boolean]) {
            Type::Boolean
        } else if has_only(&[Kind::Long]) {
            Type::Long
        } else if has_only(&[Kind::Long, Kind::Decimal]) {
            self.decimal_type()
        } else if has_only(&[Kind::Long, Kind::Decimal, Kind::Double]) {
            Type::Double
        } else if has_only(&[Kind::Date]) {
            Type::Date
        } else if has_only(&[Kind::Date, Kind::LocalTimestamp]) || has_only(&[Kind::Timestamp]) {
            Type::Timestamp {
                has_zone: self.kinds.contains(&Kind::Timestamp),
                has_nanos: self.has_nanos,
            }
        } else {
            Type::String
        }
    }

    fn decimal_type(&self) -> Type {
        let scale = if self.decimals == 0 {
            0
        } else {
            self.decimals.max(SCALE_MIN)
        };
        let digits = self.whole_digits + scale;
        let [narrow, wide] = PRECISIONS;

        if digits + SPARE_DIGITS <= narrow {
            Type::Decimal {
                precision: narrow,
                scale,
            }
        } else if digits <= wide {
            Type::Decimal {
                precision: wide,
                scale,
            }
        } else {
            Type::Double
        }
    }
}

impl Type {
    fn to_json(self) -> Value {
        match self {
            Self::Boolean | Self::Long | Self::Double | Self::String => self.to_string().into(),
            Self::Decimal { precision, scale } => {
                json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
            }
            Self::Date => json!({"type": "int", "logicalType": "date"}),
            Self::Timestamp { .. } => json!({"type": "long", "logicalType": self.to_string()}),
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Boolean => f.write_str("boolean"),
            Self::Long => f.write_str("long"),
            Self::Decimal { precision, scale } => write!(f, "decimal({precision},{scale})"),
            Self::Double => f.write_str("double"),
            Self::Date => f.write_str("date"),
            Self::Timestamp {
                has_zone,
                has_nanos,
            } => {
                let prefix = if has_zone { "" } else { "local-" };
                write!(
                    f,
                    "{prefix}timestamp-{}",
                    if has_nanos { "nanos" } else { "micros" }
                )
            }
            Self::String => f.write_str("string"),
        }
    }
}

/// Turns a column's name into a name of Avro, which has only letters, digits and `_`, and begins
/// with no digit.
pub(crate) fn field_name(name: &str) -> String {
    let is_legal =
        |letter: char| letter.is_ascii_digit() || letter.is_alphabetic() && letter.len_utf16() == 1;
    let legal = name.replace(|letter| !is_legal(letter), "_");
    if legal.starts_with(|letter: char| !letter.is_ascii_digit()) {
        legal
    } else {
        format!("_{legal}")
    }
}

/// Lists the fields of a record's schema that take only strings, or null. Returns `None` if the
/// schema is no record.
pub(crate) fn string_fields(schema: &str) -> Option<BTreeSet<String>> {
    let is_textual = |kind: &Value| {
        matches!(
            kind.get("type").unwrap_or(kind).as_str(),
            Some("string" | "null")
        )
    };
    let schema: Value = serde_json::from_str(schema).ok()?;
    let mut names = BTreeSet::new();

    for field in schema["fields"].as_array()? {
        let kind = &field["type"];
        let members = kind
            .as_array()
            .map_or(std::slice::from_ref(kind), Vec::as_slice);
        if members.iter().all(is_textual) {
            names.extend(field["name"].as_str().map(str::to_owned));
        }
    }
    Some(names)
}

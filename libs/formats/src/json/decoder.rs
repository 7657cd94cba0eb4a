//! Reads a JSON record straight into the columns of a query, by ksqlDB's rules.

mod rows;

use std::collections::HashMap;

use bigdecimal::RoundingMode;

pub use self::rows::RowDecoder;
use super::mapping::{from_string, type_mismatch};
use super::{Json, Reader, Token};
use crate::budget::Budget;
use crate::{DataError, Logical, Schema, Type, Value, decimal, java};

/// Structs with more fields than this find them by a hash table.
const MAX_SCANNED_FIELDS: usize = 16;
/// The number of digits that a double always holds exactly.
const DOUBLE_DIGITS: usize = 15;

/// Reads records of one schema, in which every value may be null or absent.
///
/// A field takes the member of its name, or else one whose name in upper case is that. Numbers may
/// be quoted, a fraction is cut off for an integer, and a `STRING` takes the text of anything.
///
/// ```
/// # use ottla_formats as ottla_schema;
/// use ottla_schema::{Schema, Value, json::Decoder};
///
/// let schema = Schema::structure([("ID", Schema::int64()), ("CITY", Schema::string())]);
/// let row = Decoder::new(&schema).only([1]).decode(br#"{"id": 7, "city": "Seoul"}"#)?;
/// assert_eq!(row, Value::Struct(vec![Value::Null, "Seoul".into()]));
/// # Ok::<(), ottla_schema::DataError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Decoder {
    root: Node,
    lenient: bool,
}

/// A Connect schema, or a nested part of one, prepared for decoding JSON. For a struct, it has
/// tables that find a field by name.
#[derive(Clone, Debug)]
struct Node {
    schema: Schema,
    /// The element of an array, the value of a map, or the fields of a struct.
    children: Vec<Node>,
    /// The fields that are read, with their positions.
    wanted: Vec<(Box<[u8]>, usize)>,
    by_name: HashMap<Box<[u8]>, usize>,
    /// The fields that take only their exact name, since another field has it in another case.
    exact: Vec<usize>,
    /// Whether the type is a guess that has to cover the data: an unknown member then sets
    /// `has_doubt`, and no fraction is cut off.
    is_complete: bool,
}

impl Decoder {
    /// Creates a strict JSON decoder for `schema`. It decodes every field, and fails on a value
    /// that does not match the schema.
    pub fn new(schema: &Schema) -> Self {
        Self {
            root: Node::new(schema),
            lenient: false,
        }
    }

    /// Restricts decoding to the top-level fields with the given indexes in the schema. All other
    /// fields decode as null.
    pub fn only(mut self, fields: impl IntoIterator<Item = usize>) -> Self {
        self.root.select_fields(fields);
        self
    }

    /// Makes the decoder yield null for a value that does not fit its type, instead of failing.
    /// That includes a number with a fraction in an integer field.
    pub fn lenient(self) -> Self {
        Self {
            lenient: true,
            ..self
        }
    }

    /// Marks the schema as inferred from samples, and so possibly incomplete.
    /// [`Decoder::decode_doubting`] then reports data that does not fit it. Set `needs_all` if the
    /// caller needs every top-level field, so that unknown ones are reported too.
    #[doc(hidden)]
    pub fn guessed(mut self, needs_all: bool) -> Self {
        self.root.mark_inferred();
        self.root.is_complete = needs_all;
        self
    }

    /// Parses the JSON in a record's key or value into a `Value`.
    pub fn decode(&self, bytes: &[u8]) -> Result<Value, DataError> {
        self.decode_counting(bytes, &mut 0)
    }

    /// Decodes a record, and increments `misfits` for each value that did not fit its type and
    /// became null under [`Decoder::lenient`].
    pub fn decode_counting(&self, bytes: &[u8], misfits: &mut u64) -> Result<Value, DataError> {
        self.decode_doubting(bytes, misfits, &mut false)
    }

    /// Decodes a JSON record, and reports how well it fits an inferred schema. Adds the number of
    /// values that do not fit their type to `misfits`. Sets `has_doubt` if the schema may be
    /// incomplete, as when the record has an unknown field.
    #[doc(hidden)]
    pub fn decode_doubting(
        &self,
        bytes: &[u8],
        misfits: &mut u64,
        has_doubt: &mut bool,
    ) -> Result<Value, DataError> {
        let json = Reader::of_record(bytes);
        let budget = Budget::new(bytes.len());
        let mut reading = ValueDecoder {
            json,
            lenient: self.lenient,
            misfits,
            has_doubt,
            budget,
        };
        let value = reading.value(&self.root)?;
        reading.json.end()?;
        Ok(value)
    }
}

impl Node {
    /// Builds the tree that guides the decoding of JSON with this schema, with a child for each
    /// field or element type. All fields are selected at first.
    fn new(schema: &Schema) -> Self {
        let fields = schema.fields().iter().map(|field| field.schema());
        let children = fields.chain(schema.value_schema()).map(Self::new).collect();
        let mut node = Self {
            schema: schema.clone(),
            children,
            wanted: Vec::new(),
            by_name: HashMap::new(),
            exact: Vec::new(),
            is_complete: false,
        };
        node.select_fields(0..schema.fields().len());
        node
    }

    /// Marks this type and its nested types as inferred from sample records. Decoding then reports
    /// unknown fields, and never truncates a fraction to fit an integer.
    fn mark_inferred(&mut self) {
        let twin = |field: &crate::Field| {
            self.schema.field(
                &Some(field.name().to_uppercase()).filter(|uppercase| uppercase != field.name())?,
            )
        };
        self.exact = self
            .schema
            .fields()
            .iter()
            .filter_map(twin)
            .map(crate::Field::index)
            .collect();
        self.is_complete = true;
        self.children.iter_mut().for_each(Self::mark_inferred);
    }

    /// Sets which fields of a JSON object are decoded, given their positions in the struct's
    /// schema.
    fn select_fields(&mut self, positions: impl IntoIterator<Item = usize>) {
        let fields = positions
            .into_iter()
            .filter_map(|position| self.schema.fields().get(position));
        self.wanted = fields
            .map(|field| (field.name().as_bytes().into(), field.index()))
            .collect();
        self.by_name = self.wanted.iter().cloned().collect();
    }

    /// Finds the struct fields that a JSON object's `key` can fill. For the key `id`, it returns
    /// the positions of the fields named `id` and `ID`, in that order. The second is `None` if the
    /// key is already in upper case.
    #[inline]
    fn find(&self, key: &[u8]) -> (Option<usize>, Option<usize>) {
        if self.wanted.len() > MAX_SCANNED_FIELDS || !key.is_ascii() {
            let upper = String::from_utf8_lossy(key).to_uppercase();
            let folded = if upper.as_bytes() != key {
                self.by_name.get(upper.as_bytes())
            } else {
                None
            };
            return (self.by_name.get(key).copied(), folded.copied());
        }

        let mut found = (None, None);
        for (name, position) in self
            .wanted
            .iter()
            .filter(|(name, _)| name.len() == key.len())
        {
            if **name == *key {
                found.0 = Some(*position);
            } else if name
                .iter()
                .zip(key)
                .all(|(a, b)| *a == b.to_ascii_uppercase())
            {
                found.1 = Some(*position);
            }
        }
        found
    }
}

/// The state of decoding one JSON record.
struct ValueDecoder<'a, 'b> {
    json: Reader<'a>,
    lenient: bool,
    misfits: &'b mut u64,
    has_doubt: &'b mut bool,
    budget: Budget,
}

impl ValueDecoder<'_, '_> {
    /// Reads the next JSON value and converts it to the schema of `node`. In lenient mode, a value
    /// that does not fit is counted and becomes null.
    fn value(&mut self, node: &Node) -> Result<Value, DataError> {
        let schema = &node.schema;
        let fitted = match (self.json.peek()?, schema.kind(), node.children.first()) {
            (Token::Null, ..) => return Ok(self.json.null().map(|()| Value::Null)?),
            (Token::String, Type::String, _) => return Ok(self.json.string()?.as_ref().into()),
            (Token::Bool, Type::Boolean, _) => return Ok(self.json.boolean()?.into()),
            (Token::Object, Type::Struct, _) => return self.structure(node),
            (Token::Object, Type::Map, Some(values)) => return self.map(values),
            (Token::Array, Type::Array, Some(element)) => return self.array(element),
            (_, Type::String, _) => {
                *self.has_doubt = true;
                let json = Json::read(&mut self.json)?;
                return Ok(column_text(json).into());
            }
            (Token::Number, kind, _) => {
                let text = self.json.number()?;
                *self.has_doubt |=
                    text.len() > DOUBLE_DIGITS && kind == Type::Float64 && is_unlikely_double(text);
                convert_number(schema, text, !self.lenient && !node.is_complete)
            }
            (Token::String, ..) => {
                *self.has_doubt = true;
                let text = self.json.string()?;
                if node.is_complete
                    && schema
                        .logical()
                        .is_none_or(|logical| logical == Logical::Decimal)
                    && is_code(&text)
                {
                    Err(type_mismatch(
                        schema.type_name(),
                        format_args!("the string {}", java::quoted(&text)),
                    ))
                } else {
                    convert_string(schema, &text)
                }
            }
            (token, ..) => self
                .json
                .skip()
                .map(|()| Err(type_mismatch(schema.type_name(), token)))?,
        };

        if self.lenient && fitted.is_err() {
            *self.misfits += 1;
            *self.has_doubt = true;
            return Ok(Value::Null);
        }
        fitted
    }

    /// Decodes the next JSON array, reading each item as the type `element`.
    fn array(&mut self, element: &Node) -> Result<Value, DataError> {
        let mut values = Vec::new();
        self.json.begin_array()?;
        while self.json.next_element()? {
            values.push(self.value(element)?);
        }
        Ok(Value::Array(values))
    }

    /// Reads a JSON object as a map whose values have the type `values`. The entries are put in
    /// Java's `HashMap` order, so that order-dependent functions such as `REDUCE` give the same
    /// result as in ksqlDB.
    fn map(&mut self, values: &Node) -> Result<Value, DataError> {
        let mut entries = Vec::new();
        self.json.begin_object()?;
        while let Some(key) = self.json.next_key()? {
            entries.push((
                key.as_ref().into(),
                self.value(values)
                    .map_err(|error| error.within(&java::quoted(&key)))?,
            ));
        }

        // ksqlDB makes its HashMap just large enough, and REDUCE sees the order.
        let mut entries = java::linked_hash_map(entries);
        java::sort_as_hash_map(&mut entries, 0, |(key, _)| java::hash(key));
        Ok(Value::Map(entries))
    }

    /// Reads a JSON object as the struct `node`, leaving missing fields null.
    fn structure(&mut self, node: &Node) -> Result<Value, DataError> {
        self.budget.spend(node.children.len())?;
        let mut values = Vec::new();
        values.resize_with(node.children.len(), || Value::Null);
        let mut exact = PositionSet::default();
        self.json.begin_object()?;

        while let Some(key) = self.json.next_key_bytes()? {
            let (same, folded) = node.find(&key);
            let folded = folded
                .filter(|position| !exact.contains(*position) && !node.exact.contains(position));
            if let (Some(_), Some(position)) = (same, folded) {
                let start = self.json.clone();
                values[position] = self.field(node, position)?;
                self.json = start;
            }

            match same.inspect(|position| exact.insert(*position)).or(folded) {
                Some(position) => values[position] = self.field(node, position)?,
                None => {
                    *self.has_doubt |= node.is_complete;
                    self.json.skip()?;
                }
            }
        }
        Ok(Value::Struct(values))
    }

    /// Reads the value of the struct's field at `position`, adding the field's name to any error.
    #[inline]
    fn field(&mut self, node: &Node, position: usize) -> Result<Value, DataError> {
        self.value(&node.children[position])
            .map_err(|error| error.within(node.schema.fields()[position].name()))
    }
}

/// A set of field indexes, kept as a bit mask that needs no allocation for indexes below 128.
#[derive(Default)]
struct PositionSet(u128, std::collections::BTreeSet<usize>);

impl PositionSet {
    /// Adds a field, given by its position in a struct's schema, to the set.
    fn insert(&mut self, position: usize) {
        if position < 128 {
            self.0 |= 1 << position;
        } else {
            self.1.extend([position]);
        }
    }

    /// Tells whether the set holds this field index.
    fn contains(&self, position: usize) -> bool {
        if position < 128 {
            self.0 & (1 << position) != 0
        } else {
            self.1.contains(&position)
        }
    }
}

/// Converts a JSON number's text to a value of `schema`. With `cut_fraction`, an integer type
/// truncates a fraction instead of failing.
#[inline]
fn convert_number(schema: &Schema, text: &str, cut_fraction: bool) -> Result<Value, DataError> {
    let value = match schema.kind() {
        Type::Float64 => text.parse().ok().map(Value::Float64),
        Type::Float32 => text.parse().ok().map(Value::Float32),
        Type::Bytes if schema.logical().is_some() => return fitted_decimal(schema, text),
        _ => text
            .parse()
            .ok()
            .or_else(|| parse_integer(text, cut_fraction))
            .and_then(|integer| schema.integer(integer)),
    };
    value.ok_or_else(|| type_mismatch(schema.type_name(), format_args!("the number {text}")))
}

/// Tells whether a long JSON number was probably written as an exact decimal or integer, so that a
/// double may lose its digits. The signs are too many digits, or no decimal point.
fn is_unlikely_double(text: &str) -> bool {
    let digits = text
        .trim_start_matches(['-', '0', '.'])
        .split(['e', 'E'])
        .next()
        .unwrap_or_default();
    digits.len() > DOUBLE_DIGITS + 3 || !text.contains('.')
}

/// Tells whether digits begin with a sign or a zero that a number would lose, as those of a postal
/// code or a telephone number do.
fn is_code(text: &str) -> bool {
    matches!(text.as_bytes(), [b'+' | b'0', rest @ ..] if !rest.is_empty() && rest.iter().all(u8::is_ascii_digit))
}

/// Parses a decimal number as an integer, truncating it if `cut_fraction`. Returns `None` if the
/// result is no `i64`.
fn parse_integer(text: &str, cut_fraction: bool) -> Option<i64> {
    let number = decimal::parse(text).ok()?;
    decimal::to_i64(&if cut_fraction {
        number.with_scale_round(0, RoundingMode::Down)
    } else {
        number
    })
}

/// Converts a JSON string to a value of a non-string type, such as a number or a timestamp.
fn convert_string(schema: &Schema, text: &str) -> Result<Value, DataError> {
    let value = match (schema.kind(), schema.logical()) {
        (_, Some(Logical::Decimal)) => return fitted_decimal(schema, text),
        (Type::Bytes, _) => return from_string(schema, text),
        (Type::Float64, _) => java::parse_double(text).map(Value::Float64),
        (Type::Float32, _) => java::parse_float(text).map(Value::Float32),
        _ => text
            .parse()
            .ok()
            .and_then(|integer| schema.integer(integer))
            .or_else(|| {
                Some(
                    crate::topic::Meaning::of(schema)?
                        .read(schema, &text.into())
                        .to_millis()?
                        .0,
                )
            }),
    };

    value.ok_or_else(|| {
        type_mismatch(
            schema.type_name(),
            format_args!("the string {}", java::quoted(text)),
        )
    })
}

/// Parses a decimal at the schema's scale, and checks its precision. The precision 0 stands for
/// PostgreSQL's `NUMERIC`, whose values keep their own scales.
fn fitted_decimal(schema: &Schema, text: &str) -> Result<Value, DataError> {
    let number = decimal::parse(text)?;
    let Some(scale) = schema.scale().filter(|_| schema.precision() != Some(0)) else {
        return Ok(number.into());
    };
    let number = decimal::rescale(&number, scale.into())?;
    match schema.precision() {
        Some(precision) if number.digits() > precision.into() => Err(type_mismatch(
            &format!("DECIMAL({precision}, {scale})"),
            format_args!("the number {text}"),
        )),
        _ => Ok(number.into()),
    }
}

/// Converts JSON of any kind to the text that a `STRING` column gets.
fn column_text(json: Json) -> String {
    match json {
        Json::String(text) => text,
        Json::Array(elements) => {
            format!(
                "[{}]",
                elements
                    .into_iter()
                    .map(column_text)
                    .collect::<Vec<_>>()
                    .join(", ")
            )
        }
        Json::Number(number) => number
            .to_decimal()
            .map_or_else(|| number.to_string(), |value| java::decimal(&value)),
        _ => json.to_string(),
    }
}

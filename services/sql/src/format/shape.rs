//! The narrowest types that hold all values seen so far.

use bigdecimal::BigDecimal;
use indexmap::IndexMap;
use ottla_formats::json::{Json, Number};
use ottla_formats::topic::Meaning;
use ottla_formats::{Schema, Type as Kind};

use super::times::StringStats;
use crate::syntax::{Expr, ExprKind};
use crate::types::MAX_PRECISION;
use crate::{Type, Value};

/// An object with more distinct names than this is taken for a map.
pub(crate) const FIELDS_MAX: usize = 200;
/// Records with more distinct names than this are shown as text.
pub(crate) const COLUMNS_MAX: usize = 2000;
/// The maximum number of fields at all levels together. Further ones appear only in `ROWVAL`.
const ALL_FIELDS_MAX: usize = 100_000;
/// JSON that is nested more deeply is shown as text.
const LEVELS_MAX: usize = 16;
/// The minimum precision of an inferred decimal, since unsampled records may have more digits.
const PRECISION_MIN: i64 = 38;

/// A summary of all values seen at one JSON path, from which their type is inferred.
#[derive(Clone, Debug, Default)]
pub(super) enum Shape {
    #[default]
    Null,
    Boolean,
    Number(NumberStats),
    /// Strings that all hold numbers. They become numbers once an unquoted number is seen too.
    Quoted(NumberStats),
    String(StringStats),
    /// Values of several kinds, as text.
    Mixed,
    Array(Box<Shape>),
    Object(IndexMap<String, Shape>),
    /// An object with too many names.
    Map,
}

/// Statistics on the values seen in one field of a schema. They show whether the field's SQL column
/// needs a wider type than the schema declares.
#[derive(Clone, Debug, Default)]
pub(super) struct ValueStats {
    digits: Option<NumberStats>,
    /// Whether some time is finer than a millisecond or out of range, so the type must be STRING.
    is_text: bool,
    texts: StringStats,
    inside: Vec<ValueStats>,
}

/// The range and precision of the numbers seen in one field.
#[derive(Clone, Debug, Default)]
pub(super) struct NumberStats {
    is_any: bool,
    whole: i64,
    scale: i64,
    is_beyond_bigint: bool,
    is_beyond_double: bool,
}

impl Shape {
    /// Widens the inferred JSON structure to cover the sample `json`, found at nesting depth
    /// `level`. A value of a conflicting type, such as an array among numbers, is ignored unless
    /// `may_mix` is set. `count` is the total number of fields inferred so far, which is capped.
    pub(super) fn add(&mut self, json: &Json, level: usize, may_mix: bool, count: &mut usize) {
        if matches!(self, Shape::Null) {
            *self = match json {
                Json::Null => Shape::Null,
                Json::Bool(_) => Shape::Boolean,
                Json::Number(_) => Shape::Number(NumberStats::default()),
                Json::Array(_) if level < LEVELS_MAX => Shape::Array(Box::default()),
                Json::Object(_) if level < LEVELS_MAX => Shape::Object(IndexMap::new()),
                Json::String(_) => Shape::Quoted(NumberStats::default()),
                _ => Shape::Mixed,
            };
        }

        match (&mut *self, json) {
            (_, Json::Null) | (Shape::Boolean, Json::Bool(_)) | (Shape::Map, Json::Object(_)) => {}
            (Shape::Number(digits) | Shape::Quoted(digits), Json::Number(number)) => {
                digits.add(number);
                *self = Shape::Number(std::mem::take(digits));
            }
            (Shape::Number(digits) | Shape::Quoted(digits), Json::String(text))
                if let Ok(Json::Number(number)) = Json::parse(text)
                    && number.as_str() == text =>
            {
                digits.add(&number);
            }
            (Shape::String(texts), Json::String(text)) => texts.add(text),
            (Shape::Quoted(digits), Json::String(text)) => {
                let mut texts = StringStats::with_non_times(usize::from(digits.is_any));
                texts.add(text);
                *self = Shape::String(texts);
            }
            (Shape::Array(shape), Json::Array(elements)) => {
                elements
                    .iter()
                    .for_each(|element| shape.add(element, level + 1, may_mix, count));
            }
            (Shape::Object(fields), Json::Object(members)) => {
                for (name, value) in members.iter().filter(|(name, _)| !name.is_empty()) {
                    if *count < ALL_FIELDS_MAX && !fields.contains_key(name) {
                        fields.insert(name.clone(), Shape::Null);
                        *count += 1;
                    }
                    fields
                        .get_mut(name)
                        .into_iter()
                        .for_each(|shape| shape.add(value, level + 1, may_mix, count));
                }

                if fields.len() > if level == 0 { COLUMNS_MAX } else { FIELDS_MAX } {
                    *self = Shape::Map;
                }
            }
            _ if may_mix => *self = Shape::Mixed,
            _ => {}
        }
    }

    /// Returns the shape of an object's field. An exact match of `name` is preferred to a
    /// case-insensitive match.
    pub(super) fn field(&self, name: &str) -> Option<&Shape> {
        let Shape::Object(fields) = self else {
            return None;
        };
        let folded = name.to_uppercase();
        let in_any_case = || fields.iter().find(|(own, _)| own.to_uppercase() == folded);
        fields
            .get(name)
            .or_else(|| in_any_case().map(|(_, shape)| shape))
    }

    /// Returns the inferred structure of a nested value such as `a->b[1]`, where `self` is the
    /// structure of `a`. Returns `None` if there is no such value.
    pub(super) fn at_path(&self, path: &Expr) -> Option<&Shape> {
        match &path.kind {
            ExprKind::Field { base, name } => self.at_path(base)?.field(&name.text),
            ExprKind::Subscript { base, .. } => match self.at_path(base)? {
                Shape::Array(element) => Some(&**element),
                _ => None,
            },
            _ => Some(self),
        }
    }

    /// Returns the names of the fields, including those of nested objects, whose sampled values
    /// have conflicting JSON types.
    pub(super) fn mixed(&self) -> Vec<&str> {
        let Shape::Object(fields) = self else {
            return Vec::new();
        };
        fields
            .iter()
            .flat_map(|(name, shape)| {
                if matches!(shape, Shape::Mixed) {
                    vec![name.as_str()]
                } else {
                    shape.mixed()
                }
            })
            .collect()
    }

    /// Returns the SQL type inferred from the observed JSON values. Strings stay strings, even if
    /// they look like times.
    pub(super) fn ty(&self) -> Type {
        self.sql_type_with(|_| Type::String)
    }

    /// Returns the SQL type inferred from the sampled values. `of_texts` chooses each string
    /// field's type from statistics about its values.
    pub(super) fn sql_type_with(&self, of_texts: fn(&StringStats) -> Type) -> Type {
        match self {
            Shape::Null | Shape::Quoted(_) | Shape::Mixed => Type::String,
            Shape::String(texts) => of_texts(texts),
            Shape::Boolean => Type::Boolean,
            Shape::Number(digits) => digits.ty(),
            Shape::Array(element) => Type::array(element.sql_type_with(of_texts)),
            Shape::Object(fields) if !fields.is_empty() => Type::Struct(
                fields
                    .iter()
                    .map(|(name, shape)| (name.clone(), shape.sql_type_with(of_texts)))
                    .collect(),
            ),
            Shape::Object(_) | Shape::Map => Type::map(Type::String, Type::String),
        }
    }
}

impl NumberStats {
    /// Adds a sampled number to the statistics from which a column's type is inferred: the digits
    /// needed, and whether `BIGINT` or `DOUBLE` can hold every sample.
    fn add(&mut self, number: &Number) {
        /// The most digits that a program writes for a double.
        const DOUBLE_DIGITS: usize = 17;
        self.is_any = true;
        self.is_beyond_bigint |= number.as_i64().is_none();
        let Some(exact) = number.to_decimal() else {
            return;
        };

        self.add_decimal(&exact);
        let digits = if number.is_integer() {
            exact.digits()
        } else {
            exact.normalized().digits()
        } as usize;
        let rounded = || {
            format!("{:.*e}", digits - 1, number.to_f64())
                .parse::<BigDecimal>()
                .ok()
        };
        self.is_beyond_double |= digits > DOUBLE_DIGITS || rounded() != Some(exact);
    }

    /// Updates the largest digit counts seen before and after the decimal point to cover `exact`.
    fn add_decimal(&mut self, exact: &BigDecimal) {
        self.whole = self
            .whole
            .max(exact.digits() as i64 - exact.fractional_digit_count());
        self.scale = self.scale.max(exact.fractional_digit_count());
    }

    /// Returns a `DECIMAL` type that holds all numbers seen, or `STRING` if none can.
    fn decimal(&self) -> Type {
        let precision = PRECISION_MIN
            .max(self.scale + 19)
            .min(MAX_PRECISION.into())
            .max(self.whole + self.scale);
        Type::decimal(precision, self.scale).unwrap_or(Type::String)
    }

    /// Infers a field's SQL type from its sampled numbers: `BIGINT` if all fit, else `DOUBLE` if no
    /// digit is lost, else `DECIMAL`. `DOUBLE` is preferred because later values may have more
    /// decimal places than the sample.
    fn ty(&self) -> Type {
        match (self.is_beyond_bigint, self.is_beyond_double) {
            (false, _) => Type::BigInt,
            (_, false) => Type::Double,
            _ => self.decimal(),
        }
    }
}

impl ValueStats {
    /// Updates the statistics for type inference with one value, including any nested elements and
    /// fields.
    pub(super) fn add(&mut self, schema: &Schema, value: &Value) {
        let exact = match logical_type(schema) {
            Some(meaning) if !value.is_null() => Some(meaning.read(schema, value)),
            _ => None,
        };
        let inner = schema.value_schema().unwrap_or(schema);
        match (&exact, value) {
            (Some(ottla_formats::topic::Exact::Other(Value::Decimal(number))), _)
            | (None, Value::Decimal(number)) => {
                self.digits.get_or_insert_default().add_decimal(number);
            }
            (Some(exact), _) => self.is_text |= !matches!(exact.to_millis(), Some((_, true))),
            (_, Value::String(text)) => self.texts.add(text),
            (_, Value::Array(values)) => {
                values
                    .iter()
                    .for_each(|element| self.child_mut(0).add(inner, element));
            }
            (_, Value::Map(entries)) => {
                entries
                    .iter()
                    .for_each(|(_, value)| self.child_mut(0).add(inner, value));
            }
            (_, Value::Struct(values)) => {
                schema
                    .fields()
                    .iter()
                    .zip(values)
                    .for_each(|(field, value)| {
                        self.child_mut(field.index()).add(field.schema(), value);
                    });
            }
            _ => {}
        }
    }

    /// Returns the statistics of the nested field or element at `index`, creating them if needed.
    fn child_mut(&mut self, index: usize) -> &mut ValueStats {
        self.inside
            .resize_with(self.inside.len().max(index + 1), ValueStats::default);
        &mut self.inside[index]
    }

    /// Returns the SQL type for a Connect schema, adjusted to fit the sampled values, for example
    /// by widening a decimal. `of_texts` infers a string field's SQL type from that field's
    /// samples.
    pub(super) fn ty(&self, schema: &Schema, of_texts: fn(&StringStats) -> Type) -> Type {
        let inside = |index: usize, schema| {
            self.inside
                .get(index)
                .unwrap_or(&ValueStats::default())
                .ty(schema, of_texts)
        };

        match (logical_type(schema), schema.kind(), schema.value_schema()) {
            (_, Kind::String, _) => of_texts(&self.texts),
            (Some(Meaning::Uuid | Meaning::Json), ..) => Type::String,
            _ if self.is_text => Type::String,
            (Some(Meaning::Date), ..) => Type::Date,
            (Some(Meaning::Time { .. }), ..) => Type::Time,
            (Some(Meaning::Timestamp { .. }), ..) => Type::Timestamp,
            (Some(Meaning::Decimal), ..) => self.digits.clone().unwrap_or_default().decimal(),
            (_, Kind::Array, Some(element)) => Type::array(inside(0, element)),
            (_, Kind::Map, Some(values)) => Type::map(Type::String, inside(0, values)),
            (_, Kind::Struct, _) => Type::Struct(
                schema
                    .fields()
                    .iter()
                    .map(|field| {
                        (
                            field.name().to_owned(),
                            inside(field.index(), field.schema()),
                        )
                    })
                    .collect(),
            ),
            _ => match (Type::of_schema(schema), &self.digits) {
                (Ok(ty @ Type::Decimal { precision, scale }), Some(seen))
                    if seen.scale <= scale.into() && seen.whole <= (precision - scale).into() =>
                {
                    ty
                }
                (_, Some(seen)) => seen.decimal(),
                (ty, None) => ty.unwrap_or(Type::String),
            },
        }
    }
}

/// Tells whether a double holds all digits of `number`.
pub(super) fn fits_double(number: &Number) -> bool {
    let mut digits = NumberStats::default();
    digits.add(number);
    !digits.is_beyond_double
}

/// Returns the schema's logical type, such as date or decimal. Returns `None` for any string
/// schema, so that a time stored as text is still treated as text.
fn logical_type(schema: &Schema) -> Option<Meaning> {
    if schema.kind() == Kind::String {
        return None;
    }
    Meaning::of(schema)
}

/// Merges the types of two schema versions recursively, with the newer one's struct fields first.
/// `leaf` merges any pair that is not two structs, two arrays or two maps.
pub(super) fn merge_types(newer: Type, older: Type, leaf: fn(Type, Type) -> Type) -> Type {
    match (newer, older) {
        (Type::Struct(fields), Type::Struct(older)) => {
            let mut fields: IndexMap<_, _> = fields.into_iter().collect();
            for (name, ty) in older {
                fields
                    .entry(name)
                    .and_modify(|newer| *newer = merge_types(newer.clone(), ty.clone(), leaf))
                    .or_insert(ty);
            }
            Type::Struct(fields.into_iter().collect())
        }
        (Type::Array(newer), Type::Array(older)) => Type::array(merge_types(*newer, *older, leaf)),
        (Type::Map(key, newer), Type::Map(_, older)) => {
            Type::map(*key, merge_types(*newer, *older, leaf))
        }
        (newer, older) => leaf(newer, older),
    }
}

/// Returns a type that holds a field's values in both a newer and an older schema, falling back to
/// `STRING`.
pub(super) fn common_type(newer: Type, older: Type) -> Type {
    match (newer, older) {
        (Type::Bytes, Type::String) => Type::Bytes,
        (newer, older) if newer == older || newer.is_number() && older.is_number() => {
            crate::expression::widen(&newer, &older).unwrap_or(Type::String)
        }
        _ => Type::String,
    }
}

/// Upper-cases field names, as unquoted identifiers are, except where two would collide.
pub(super) fn uppercase_field_names(ty: Type) -> Type {
    match ty {
        Type::Array(element) => Type::array(uppercase_field_names(*element)),
        Type::Map(key, value) => Type::map(*key, uppercase_field_names(*value)),
        Type::Struct(fields) => {
            let mut counts = IndexMap::<String, usize>::new();
            fields
                .iter()
                .for_each(|(name, _)| *counts.entry(name.to_uppercase()).or_default() += 1);
            let named = |name: String| {
                Some(name.to_uppercase())
                    .filter(|upper| counts[upper] == 1)
                    .unwrap_or(name)
            };
            Type::Struct(
                fields
                    .into_iter()
                    .map(|(name, ty)| (named(name), uppercase_field_names(ty)))
                    .collect(),
            )
        }
        primitive => primitive,
    }
}

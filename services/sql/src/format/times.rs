//! Detects the times in a topic's records, which JSON holds only as strings.

use super::conversion::ConversionState;
use crate::catalog::{Role, Source};
use crate::values::{DAY_MS, ParsedDateTime, parse_instant};
use crate::{Label, Type, Value};

const DATE_BYTES: usize = "2024-03-02".len();

/// Statistics on the strings seen in one field, used to decide whether it holds times.
#[derive(Clone, Debug, Default)]
pub(super) struct StringStats {
    times: usize,
    others: usize,
    has_time_of_day: bool,
    has_zone: bool,
    /// Whether some time is finer than a millisecond or not strict ISO, so only a string can hold
    /// it.
    needs_text: bool,
}

impl StringStats {
    /// Starts the statistics that decide whether a JSON field's strings are dates or times.
    /// `others` is the number of strings already seen that were neither.
    pub(super) fn with_non_times(others: usize) -> Self {
        Self {
            others,
            ..Self::default()
        }
    }

    /// Adds a sampled string to the statistics, counting it either as a date or timestamp or as
    /// other text. For a timestamp, also notes whether it has a zone and how precise it is.
    pub(super) fn add(&mut self, text: &str) {
        let Some(ns) = parse_instant(text) else {
            self.others += 1;
            return;
        };
        self.times += 1;
        self.has_time_of_day |= text.len() > DATE_BYTES;
        self.has_zone |= ParsedDateTime::parse(text).is_none_or(|time| time.has_zone());
        self.needs_text |= ns % 1_000_000 != 0 || ottla_formats::topic::instant(text).is_none();
    }

    /// Infers the SQL type of the sampled strings. If most of them parse as dates or timestamps, it
    /// is `DATE`, `TIMESTAMP` or a timestamp with time zone. Otherwise it is `STRING`.
    pub(super) fn time_type(&self) -> Type {
        match self {
            _ if self.times <= self.others => Type::String,
            Self { has_zone: true, .. } => Label::Zoned.ty(),
            Self {
                has_time_of_day: true,
                ..
            } => Type::Timestamp,
            _ => Type::Date,
        }
    }

    /// Infers a column's type from its sampled strings, for `ottla.sql.infer.times`. It is `DATE`
    /// or `TIMESTAMP` if every string converts to that type without loss, and otherwise `STRING`.
    pub(super) fn column_type(&self) -> Type {
        if self.others > 0 || self.needs_text {
            Type::String
        } else {
            self.time_type().base().clone()
        }
    }
}

impl Source {
    /// Returns the type `ty` of the column at `position`, with time types substituted wherever the
    /// data was seen to hold dates or times. For example, a string of ISO timestamps becomes a
    /// timestamp. Returns `None` if the column holds no dates or times. Field names in `ty` may be
    /// in any case.
    pub(crate) fn times(&self, position: usize, ty: &Type) -> Option<Type> {
        let Some(column) = self.columns.get(position) else {
            let is_time = !matches!(position - self.columns.len(), 1 | 2);
            return is_time.then(|| Label::Zoned.ty());
        };
        if let Some(changes) = &self.changes {
            let column = changes.columns.get(position)?;
            return column.is_zoned.then(|| Label::Zoned.ty());
        }
        let seen = self
            .observed
            .as_ref()
            .and_then(|observed| observed.times(column.role == Role::Key));
        let seen = seen.and_then(|whole| match column.role {
            Role::Value => field(whole, &column.name)
                .or((column.name == super::observed::ENVELOPE[1]).then_some(whole)),
            Role::Key => Some(whole),
            _ => None,
        });
        let is_refined =
            |own: &Type, seen: &Type| *own == Type::String && seen.is_time() || own == seen.base();
        Some(refine_type(ty, seen, is_refined)).filter(|times| times.has_leaf(Type::is_time))
    }

    /// Returns the columns as PostgreSQL's clients see them. A timestamp gets the type
    /// `timestamptz` if the observed records gave it a time zone.
    pub(crate) fn zoned_columns(&self) -> Vec<(String, Type)> {
        let zoned = |(position, (name, ty))| {
            (
                name,
                refine_type(&ty, self.times(position, &ty).as_ref(), |own, seen| {
                    own == seen.base()
                }),
            )
        };
        self.postgres_columns()
            .into_iter()
            .enumerate()
            .map(zoned)
            .collect()
    }
}

/// Converts the strings in `value` to dates or timestamps wherever `ty` expects those, including in
/// arrays and structs. A string that cannot be converted exactly becomes NULL, and is counted as a
/// mismatch in `fit`.
pub(super) fn read_times(value: &mut Value, ty: &Type, fit: &mut ConversionState) {
    match (&mut *value, ty) {
        (Value::Array(elements), Type::Array(ty)) => {
            elements
                .iter_mut()
                .for_each(|element| read_times(element, ty, fit));
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            values
                .iter_mut()
                .zip(fields)
                .for_each(|(value, (_, ty))| read_times(value, ty, fit));
        }
        (Value::String(text), Type::Date | Type::Timestamp) => {
            let exact = ottla_formats::topic::instant(text).filter(|ns| ns % 1_000_000 == 0);
            *value = match exact.and_then(|ns| i64::try_from(ns / 1_000_000).ok()) {
                Some(ms) if *ty == Type::Timestamp => Value::Timestamp(ms),
                Some(ms) if text.len() == DATE_BYTES => Value::Date((ms / DAY_MS) as i32),
                _ => {
                    fit.unfit += 1;
                    fit.has_doubt = true;
                    Value::Null
                }
            };
        }
        _ => {}
    }
}

/// Returns the type of a struct's field, preferring the exact name to one in another case.
fn field<'a>(parent: &'a Type, name: &str) -> Option<&'a Type> {
    let fields = parent.fields()?;
    let folded = name.to_uppercase();
    let in_any_case = || fields.iter().find(|(own, _)| own.to_uppercase() == folded);
    fields
        .iter()
        .find(|(own, _)| own == name)
        .or_else(in_any_case)
        .map(|(_, ty)| ty)
}

/// Makes `ty` more specific by using `seen`, the type observed in the data. Each scalar within `ty`
/// is replaced by its counterpart in `seen` if `is_refined(scalar, counterpart)` is true, as when a
/// string proves to be a timestamp.
fn refine_type(ty: &Type, seen: Option<&Type>, is_refined: fn(&Type, &Type) -> bool) -> Type {
    match (ty, seen) {
        (Type::Array(own), Some(Type::Array(seen))) => {
            Type::array(refine_type(own, Some(seen), is_refined))
        }
        (Type::Map(key, own), Some(Type::Map(_, seen))) => {
            Type::map((**key).clone(), refine_type(own, Some(seen), is_refined))
        }
        (_, Some(seen)) if let Some(fields) = ty.fields() => {
            let each = |(name, own): &(String, Type)| {
                (
                    name.clone(),
                    refine_type(own, field(seen, name), is_refined),
                )
            };
            Type::Struct(fields.iter().map(each).collect())
        }
        (_, Some(seen)) if is_refined(ty, seen) => seen.clone(),
        _ => ty.clone(),
    }
}

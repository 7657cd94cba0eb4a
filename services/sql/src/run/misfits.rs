//! [`Misfits`]: a second look at a record that does not fit the columns inferred for its topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::catalog::{Column, Role, Widening};
use crate::expression::widen;
use crate::format::{Cause, Finding, OpenColumns, RawRecord, Reading, Registry, RowReader};
use crate::plan::Input;
use crate::types::MAX_PRECISION;
use crate::{Result, Type, Value};

/// The type that holds the digits of any number that a column can be widened for.
const WIDEST: Type = Type::Decimal {
    precision: MAX_PRECISION,
    scale: MAX_PRECISION / 2,
};

/// The readers for the records that a persistent query cannot read with its inferred columns.
pub(super) struct Misfits {
    topic: String,
    open: Option<OpenColumns>,
    /// Reads integers and decimals as [`WIDEST`].
    wide: RowReader,
    lenient: RowReader,
    /// The value columns, with their positions in a row.
    columns: Vec<(usize, Column)>,
}

impl Misfits {
    /// Returns `None` if the columns of `input` were declared.
    pub(super) fn new(
        input: &Input,
        reads_objects: bool,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Option<Self>> {
        let Input { source, fields } = input;
        if source.guess.is_none() {
            return Ok(None);
        }

        let mut wide = source.clone();
        for column in wide
            .columns
            .iter_mut()
            .filter(|column| column.role == Role::Value)
        {
            column.ty = column.ty.with_leaves(&|leaf| {
                if is_exact_number(leaf) {
                    WIDEST
                } else {
                    leaf.clone()
                }
            });
        }
        let columns = fields
            .iter()
            .enumerate()
            .filter_map(|(position, field)| Some((position, source.columns.get(*field)?.clone())))
            .filter(|(_, column)| column.role == Role::Value);
        let open = source.open.clone();
        Ok(Some(Self {
            topic: source.topic.clone(),
            open: open.map(|open| OpenColumns::new(source, open, fields, reads_objects)),
            wide: RowReader::with_fields(&wide, fields, registry.clone())?.lenient(),
            lenient: RowReader::with_fields(source, fields, registry)?
                .lenient()
                .with_key(),
            columns: columns.collect(),
        }))
    }

    /// Returns the wider columns that the numbers of a record need, which could not be read.
    pub(super) fn wider_numbers(&self, record: &RawRecord<'_>) -> Option<Widening> {
        let mut row = Vec::new();
        self.wide.read(record, &mut row).ok()?;
        let findings = self.columns.iter().filter_map(|(position, column)| {
            let ty = wide_enough(&column.ty, &row[*position]);
            (ty != column.ty).then(|| Finding {
                cause: Cause::Number,
                path: vec![column.name.clone()],
                ty,
                untyped: BTreeSet::new(),
            })
        });
        Widening::new(&self.topic, findings.collect())
    }

    /// Returns the other types that a record needs, although it could be read as `row`.
    pub(super) fn other_types(
        &self,
        record: &RawRecord<'_>,
        reading: &Reading,
        row: &[Value],
    ) -> Option<Widening> {
        let open = self.open.as_ref()?;
        let value = record.value.filter(|_| open.may_differ(reading, row))?;
        Widening::new(&self.topic, open.findings(value))
    }

    /// Reads the record with NULL for each value of another kind, as a bounded query does.
    pub(super) fn read(&self, record: &RawRecord<'_>, row: &mut Vec<Value>) -> Option<Reading> {
        self.lenient.read(record, row).ok()
    }
}

fn is_exact_number(ty: &Type) -> bool {
    matches!(ty, Type::Integer | Type::BigInt | Type::Decimal { .. })
}

/// Returns `ty` with room for the numbers in `value`, which were read as [`WIDEST`].
fn wide_enough(ty: &Type, value: &Value) -> Type {
    match (ty, value) {
        (Type::Array(element), Value::Array(values)) => Type::array(
            values
                .iter()
                .fold((**element).clone(), |ty, value| wide_enough(&ty, value)),
        ),
        (Type::Map(key, element), Value::Map(entries)) => {
            let values = entries.iter().map(|(_, value)| value);
            let element = values.fold((**element).clone(), |ty, value| wide_enough(&ty, value));
            Type::map((**key).clone(), element)
        }
        (Type::Struct(fields), Value::Struct(values)) => {
            let fields = fields.iter().zip(values);
            Type::Struct(
                fields
                    .map(|((name, ty), value)| (name.clone(), wide_enough(ty, value)))
                    .collect(),
            )
        }
        (_, Value::Decimal(number)) if is_exact_number(ty) => {
            let number = number.normalized();
            let scale = number.fractional_digit_count();
            let whole = (number.digits().cast_signed() - scale).max(1);
            let needed = match bigdecimal::ToPrimitive::to_i64(&number) {
                Some(integer) if scale <= 0 && !matches!(ty, Type::Decimal { .. }) => {
                    Ok(if i32::try_from(integer).is_ok() {
                        Type::Integer
                    } else {
                        Type::BigInt
                    })
                }
                _ => Type::decimal(whole + scale.max(0), scale.max(0)),
            };
            needed
                .ok()
                .and_then(|needed| widen(ty, &needed))
                .unwrap_or_else(|| ty.clone())
        }
        _ => ty.clone(),
    }
}

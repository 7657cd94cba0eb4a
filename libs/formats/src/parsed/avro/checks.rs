//! The checks of a new schema that need all its names resolved.

use super::{AvroSchema, Field, Kind, NodeId};
use crate::json::Json;
use crate::parsed::{MAX_DEPTH, SchemaError};

/// The limit on work for all defaults of a schema. A record's default includes those of its fields,
/// so a short text can stand for an infinite value.
const MAX_DEFAULT_STEPS: usize = 2_000_000;

/// Checks that each field's default fits its type, in the record types from node index `first` on.
/// Earlier nodes belong to referenced schemas.
pub(super) fn check_defaults(schema: &AvroSchema, first: usize) -> Result<(), SchemaError> {
    let mut check = DefaultsChecker {
        schema,
        steps_left: MAX_DEFAULT_STEPS,
    };
    for node in &schema.nodes[first..] {
        let Kind::Record { name, fields, .. } = &node.kind else {
            continue;
        };
        for field in fields {
            let Some(default) = &field.default else {
                continue;
            };
            let field_name = &field.name;
            let kind = schema.describe(field.schema);
            let message = match check.fits(field.schema, default, 0) {
                Some(true) => continue,
                Some(false) if default.is_null() => format!(
                    "Invalid default for field {field_name}: null not a {kind}. Make the type a union with \"null\""
                ),
                Some(false) => {
                    format!("Invalid default for field {field_name}: {default} not a {kind}")
                }
                None => {
                    "the default is circular or too large, with the defaults that it stands for"
                        .to_owned()
                }
            };
            return Err(SchemaError::new(
                format!("{}.{field_name}", name.full),
                message,
            ));
        }
    }
    Ok(())
}

/// A check that an Avro schema's default values match their types. Its work is capped, so that no
/// schema can make it run too long.
struct DefaultsChecker<'a> {
    schema: &'a AvroSchema,
    steps_left: usize,
}

impl DefaultsChecker<'_> {
    /// Tells whether the JSON `value` is a valid default for the Avro type `id`. Returns `None` if
    /// the check takes too many steps or nests too deeply.
    fn fits(&mut self, id: NodeId, value: &Json, depth: usize) -> Option<bool> {
        if depth >= MAX_DEPTH {
            return None;
        }
        self.steps_left = self.steps_left.checked_sub(1)?;

        Some(match (&self.schema[id].kind, value) {
            (Kind::Null, Json::Null) | (Kind::Boolean, Json::Bool(_)) => true,
            (Kind::Int, _) => value
                .as_i64()
                .is_some_and(|number| i32::try_from(number).is_ok()),
            (Kind::Long, _) => value.as_i64().is_some(),
            (Kind::Float | Kind::Double, Json::Number(_)) => true,
            (Kind::Float | Kind::Double, Json::String(text)) => {
                depth == 0 && ["NaN", "Infinity", "-Infinity"].contains(&text.as_str())
            }
            // Java looks neither at the symbols nor at the size.
            (
                Kind::String | Kind::Bytes | Kind::Enum { .. } | Kind::Fixed { .. },
                Json::String(_),
            ) => true,
            (Kind::Array(items), Json::Array(all)) => {
                !self.any_with_verdict(false, all.iter().map(|item| (*items, Some(item))), depth)?
            }
            (Kind::Map(values), Json::Object(all)) => !self.any_with_verdict(
                false,
                all.values().map(|value| (*values, Some(value))),
                depth,
            )?,
            (Kind::Union(branches), _) => self.any_with_verdict(
                true,
                branches.iter().map(|branch| (*branch, Some(value))),
                depth,
            )?,
            (Kind::Record { fields, .. }, Json::Object(given)) => {
                let values = fields.iter().map(|field: &Field| {
                    (
                        field.schema,
                        given.get(&field.name).or(field.default.as_ref()),
                    )
                });
                !self.any_with_verdict(false, values, depth)?
            }
            _ => false,
        })
    }

    /// Tells whether any of the default `values` is valid for its Avro type or, if `verdict` is
    /// false, whether any is invalid. A missing value is invalid. Returns `None` if the limit on
    /// checking steps or nesting depth is reached.
    fn any_with_verdict<'v>(
        &mut self,
        verdict: bool,
        values: impl Iterator<Item = (NodeId, Option<&'v Json>)>,
        depth: usize,
    ) -> Option<bool> {
        for (id, value) in values {
            if value.map_or(Some(false), |value| self.fits(id, value, depth + 1))? == verdict {
                return Some(true);
            }
        }
        Some(false)
    }
}

/// Refuses a record that contains itself with no union, array or map between, since it can have no
/// finite value.
pub(super) fn check_finite(schema: &AvroSchema) -> Result<(), SchemaError> {
    let fields_of = |index: usize| match &schema.nodes[index].kind {
        Kind::Record { fields, .. } => &fields[..],
        _ => &[],
    };
    let mut holders = vec![Vec::new(); schema.len()];
    for index in 0..schema.len() {
        for field in fields_of(index) {
            holders[field.schema.index()].push(index);
        }
    }

    let mut open_fields: Vec<usize> = (0..schema.len())
        .map(|index| fields_of(index).len())
        .collect();
    let mut finite: Vec<usize> = (0..schema.len())
        .filter(|&index| open_fields[index] == 0)
        .collect();

    while let Some(index) = finite.pop() {
        for &holder in &holders[index] {
            open_fields[holder] -= 1;
            if open_fields[holder] == 0 {
                finite.push(holder);
            }
        }
    }

    let mut fields = (0..schema.len())
        .flat_map(|index| fields_of(index).iter().map(move |field| (index, field)));
    let Some((index, field)) = fields.find(|(_, field)| open_fields[field.schema.index()] > 0)
    else {
        return Ok(());
    };
    let inner = schema[field.schema].branch_name();
    let message = format!(
        "the record is circular, so that no value has an end: make the type [\"null\", \"{inner}\"]"
    );
    Err(SchemaError::new(
        format!("{}.{}", schema.nodes[index].branch_name(), field.name),
        message,
    ))
}

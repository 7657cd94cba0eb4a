//! The parts of inferred columns that later records of plain JSON may still change.
//!
//! A persistent query stores its columns, while its topic goes on. A field that has only been null
//! gets its type from its first value, an object gains fields, and a `DOUBLE` becomes a `DECIMAL`
//! before it would round a number.

use std::collections::BTreeSet;

use ottla_formats::json::{Json, Object};
use serde::{Deserialize, Serialize};

use super::Reading;
use super::shape::{Shape, fits_double, uppercase_field_names};
use crate::catalog::{Role, Source, is_reserved};
use crate::{Type, Value};

/// The step of a [`Path`] from an array to its elements. No field has this name.
pub(crate) const ELEMENTS: &str = "";
/// The successor of `DOUBLE`. The doubles before it had no fixed scale, so it has room for them.
const EXACT: Type = Type::Decimal {
    precision: 76,
    scale: 38,
};

/// A column's name, followed by those of the fields within it.
pub(crate) type Path = Vec<String>;

/// The stored facts from which a query knows what its inferred columns may still become.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct OpenTypes {
    /// The places that have had only null or `{}`.
    pub untyped: BTreeSet<Path>,
    /// Whether the query cannot take further fields.
    pub has_fixed_fields: bool,
}

/// The reason why a place needs another type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A number does not fit.
    Number,
    /// A place without a type has got its first value.
    FirstValue,
    NewField,
}

/// A place in a record that needs another type than the query has for it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Finding {
    pub cause: Cause,
    pub path: Path,
    pub ty: Type,
    /// The places within `ty` that have no type yet.
    pub untyped: BTreeSet<Path>,
}

/// A check of records against the open types of the columns that a query reads.
#[derive(Debug)]
pub(crate) struct OpenColumns {
    open: OpenTypes,
    /// All columns, with a type if they are read from the value.
    columns: Vec<(String, Option<Type>)>,
    /// The positions that lead from a row to each untyped place. `None` stands for all elements.
    routes: Vec<Vec<Option<usize>>>,
    takes_columns: bool,
    takes_fields: bool,
}

/// The state of a walk through one record.
struct Walk<'a> {
    columns: &'a OpenColumns,
    path: Path,
    findings: Vec<Finding>,
}

impl OpenTypes {
    /// Returns `None` unless the columns of `source` were just inferred from plain JSON objects.
    pub(crate) fn of(source: &Source) -> Option<Self> {
        let shape = source.observed.as_ref()?.value.plain_objects()?;
        let mut open = Self::default();
        for column in source.values() {
            let mut path = vec![column.name.clone()];
            let shape = shape.field(&column.name)?;
            add_untyped(shape, &column.ty, &mut path, &mut open.untyped);
        }
        Some(open)
    }
}

impl OpenColumns {
    /// Prepares the check of rows with these `fields` of `source`. New fields within a column count
    /// only if the query `reads_objects` as a whole.
    pub(crate) fn new(
        source: &Source,
        open: OpenTypes,
        fields: &[usize],
        reads_objects: bool,
    ) -> Self {
        let columns: Vec<_> = (source.columns.iter().enumerate())
            .map(|(field, column)| {
                let is_read = column.role == Role::Value && fields.contains(&field);
                (column.name.clone(), is_read.then(|| column.ty.clone()))
            })
            .collect();
        let route = |path: &Path| {
            let field = source.position(path.first()?).ok()?;
            let mut route = vec![Some(fields.iter().position(|own| *own == field)?)];
            let mut ty = &source.columns[field].ty;
            for name in &path[1..] {
                let position = match ty {
                    Type::Array(element) => {
                        ty = element;
                        None
                    }
                    _ => {
                        let fields = ty.fields()?;
                        let position = fields.iter().position(|(own, _)| own == name)?;
                        ty = &fields[position].1;
                        Some(position)
                    }
                };
                route.push(position);
            }
            Some(route)
        };

        Self {
            routes: open.untyped.iter().filter_map(route).collect(),
            takes_columns: source.is_starred && !open.has_fixed_fields,
            takes_fields: reads_objects && !open.has_fixed_fields,
            columns,
            open,
        }
    }

    /// Tells whether the record that was read as `row` may need other types.
    pub(crate) fn may_differ(&self, reading: &Reading, row: &[Value]) -> bool {
        reading.has_doubt || self.routes.iter().any(|route| has_value(row, route))
    }

    /// Returns the places in a record's `value` that need other types, for the most urgent cause.
    pub(crate) fn findings(&self, value: &[u8]) -> Vec<Finding> {
        let Some(Json::Object(members)) = super::observed::parse(value) else {
            return Vec::new();
        };
        let mut walk = Walk {
            columns: self,
            path: Path::new(),
            findings: Vec::new(),
        };
        let columns = self.columns.iter().map(|(name, ty)| (name, ty.as_ref()));
        walk.visit_members(columns, &members, self.takes_columns);

        let mut findings = walk.findings;
        let first = findings.iter().map(|finding| finding.cause).min();
        findings.retain(|finding| Some(finding.cause) == first);
        findings
    }
}

impl Walk<'_> {
    fn visit(&mut self, ty: &Type, json: &Json) {
        let is_untyped = self.columns.open.untyped.contains(&self.path);
        match (ty, json) {
            (_, Json::Null) => {}
            (Type::String, _) if is_untyped => self.infer(Cause::FirstValue, json),
            (Type::Map(..), Json::Object(members)) if is_untyped && !members.is_empty() => {
                self.infer(Cause::FirstValue, json);
            }
            (Type::Double, Json::Number(number)) if !fits_double(number) => {
                self.findings.push(Finding {
                    cause: Cause::Number,
                    path: self.path.clone(),
                    ty: EXACT,
                    untyped: BTreeSet::new(),
                });
            }
            (Type::Array(element), Json::Array(elements)) => {
                self.path.push(ELEMENTS.to_owned());
                elements.iter().for_each(|json| self.visit(element, json));
                self.path.pop();
            }
            (Type::Struct(fields), Json::Object(members)) => {
                let fields = fields.iter().map(|(name, ty)| (name, Some(ty)));
                self.visit_members(fields, members, self.columns.takes_fields);
            }
            _ => {}
        }
    }

    /// Visits the members of an object. Those of the `fields` without a type are not read.
    fn visit_members<'a>(
        &mut self,
        fields: impl Iterator<Item = (&'a String, Option<&'a Type>)> + Clone,
        members: &Object,
        takes_new: bool,
    ) {
        for (key, json) in members.iter().filter(|(key, _)| !key.is_empty()) {
            let upper = key.to_uppercase();
            let named = |wanted: &str| fields.clone().find(|(name, _)| *name == wanted);
            let field = named(key)
                .or_else(|| named(&upper))
                .or_else(|| named(&key.to_lowercase()));

            match field {
                Some((name, Some(ty))) => {
                    self.path.push(name.clone());
                    self.visit(ty, json);
                }
                None if takes_new => {
                    let is_taken = self.path.is_empty() && is_reserved(&upper);
                    self.path
                        .push(if is_taken { key.to_lowercase() } else { upper });
                    self.infer(Cause::NewField, json);
                }
                _ => continue,
            }
            self.path.pop();
        }
    }

    /// Notes that the present place needs the type of `json`.
    fn infer(&mut self, cause: Cause, json: &Json) {
        let mut shape = Shape::default();
        shape.add(json, self.path.len(), true, &mut 0);
        let ty = uppercase_field_names(shape.ty());
        let mut untyped = BTreeSet::new();
        add_untyped(&shape, &ty, &mut self.path, &mut untyped);
        self.findings.push(Finding {
            cause,
            path: self.path.clone(),
            ty,
            untyped,
        });
    }
}

/// Collects the places without a type, from `path` on, where the values of `shape` were given `ty`.
fn add_untyped(shape: &Shape, ty: &Type, path: &mut Path, untyped: &mut BTreeSet<Path>) {
    let mut descend = |name: &str, shape, ty| {
        path.push(name.to_owned());
        add_untyped(shape, ty, path, untyped);
        path.pop();
    };
    match (shape, ty) {
        (Shape::Array(shape), Type::Array(ty)) => descend(ELEMENTS, shape, ty),
        (Shape::Object(shapes), Type::Struct(fields)) => {
            for (shape, (name, ty)) in shapes.values().zip(fields) {
                descend(name, shape, ty);
            }
        }
        (Shape::Null | Shape::Object(_), _) => _ = untyped.insert(path.clone()),
        _ => {}
    }
}

/// Tells whether `route` leads from `values` to one that is neither NULL nor an empty map.
fn has_value(values: &[Value], route: &[Option<usize>]) -> bool {
    let (reached, rest) = match route {
        [Some(position), rest @ ..] => (values.get(*position..=*position), rest),
        [None, rest @ ..] => (Some(values), rest),
        [] => return true,
    };
    reached.into_iter().flatten().any(|value| match value {
        Value::Null => false,
        Value::Map(entries) => !entries.is_empty(),
        Value::Array(inner) | Value::Struct(inner) => has_value(inner, rest),
        _ => true,
    })
}

//! The types that expressions can have, and the columns of topics cannot.

use super::{MAX_PRECISION, Type};

/// A special SQL type that ksqlDB lacks, such as `JSON` or `INTERVAL`. Its values are stored as
/// those of its [base](Type::base) type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Label {
    /// `INTERVAL`, which has no base type: see `values::Interval`.
    Interval,
    /// `TIMESTAMP WITH TIME ZONE`: an instant, which is shown in the session's zone.
    Zoned,
    /// `JSON`: a string that holds JSON.
    Json,
    /// `REGCLASS`: the OID of a table in `pg_catalog`, shown as its name.
    Class,
    /// `REGTYPE`: the OID of a type, shown as its name.
    Type,
    /// `REGNAMESPACE`: the OID of a schema, shown as its name.
    Namespace,
    /// `REGPROC`: the OID of a function, shown as its name.
    Procedure,
}

const LABELS: &[(Label, &str, Type)] = &[
    (Label::Interval, "INTERVAL", Type::String),
    (Label::Zoned, "TIMESTAMPTZ", Type::Timestamp),
    (Label::Json, "JSON", Type::String),
    (Label::Class, "REGCLASS", Type::BigInt),
    (Label::Type, "REGTYPE", Type::BigInt),
    (Label::Namespace, "REGNAMESPACE", Type::BigInt),
    (Label::Procedure, "REGPROC", Type::BigInt),
    (Label::Json, "JSONB", Type::String),
];

impl Label {
    /// Looks up a special SQL type, such as `JSON` or `INTERVAL`, by its name.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        LABELS
            .iter()
            .find(|(_, known, _)| *known == name)
            .map(|(label, ..)| *label)
    }

    /// Returns the SQL type name that the label stands for, such as `JSON`.
    pub(crate) fn name(self) -> &'static str {
        LABELS[self as usize].1
    }

    /// Returns whether this is a PostgreSQL object identifier type such as `REGCLASS`, which is
    /// represented as a `BIGINT`.
    pub(crate) fn is_oid(self) -> bool {
        LABELS[self as usize].2 == Type::BigInt
    }

    /// Returns the SQL type that this label names, such as `INTERVAL` or `JSON`.
    pub fn ty(self) -> Type {
        Type::Labelled(self)
    }
}

impl Type {
    /// PostgreSQL's `NUMERIC` without a precision: each value has a scale of its own.
    pub const NUMERIC: Type = Type::Decimal {
        precision: 0,
        scale: 0,
    };

    /// Identifies an extension type that ksqlDB lacks, such as `INTERVAL` or `JSON`. Returns `None`
    /// for any of ksqlDB's own types.
    pub fn label(&self) -> Option<Label> {
        match self {
            Type::Labelled(label) => Some(*label),
            _ => None,
        }
    }

    /// Returns the fields of a struct, or `None` for any other type.
    pub(crate) fn fields(&self) -> Option<&[(String, Type)]> {
        match self {
            Type::Struct(fields) => Some(fields),
            _ => None,
        }
    }

    /// Checks whether this is the special type that `label` names, such as `INTERVAL` or `JSON`.
    pub(crate) fn is(&self, label: Label) -> bool {
        self.label() == Some(label)
    }

    /// Returns the ksqlDB type in which this type's values are stored, such as `STRING` for `JSON`.
    /// ksqlDB's own types and `INTERVAL` are returned unchanged.
    pub fn base(&self) -> &Type {
        self.label()
            .filter(|label| *label != Label::Interval)
            .map_or(self, |label| &LABELS[label as usize].2)
    }

    /// Returns the equivalent type that ksqlDB's clients understand. Types that ksqlDB lacks, such
    /// as `JSON`, are replaced at any depth. The caller must still cast interval values to the
    /// returned type.
    pub(crate) fn to_ksql_type(&self) -> Type {
        self.with_leaves(&|ty| {
            ty.label()
                .map_or(ty, |label| &LABELS[label as usize].2)
                .clone()
        })
    }

    /// Returns this type with each unconstrained `NUMERIC` in it replaced by a `DECIMAL` of fixed
    /// precision and scale, as ksqlDB's clients expect. Only the reported type changes; values keep
    /// their digits.
    pub(crate) fn with_precisions(&self) -> Type {
        self.with_leaves(&|ty| {
            if *ty == Type::NUMERIC {
                Type::Decimal {
                    precision: MAX_PRECISION,
                    scale: 20,
                }
            } else {
                ty.clone()
            }
        })
    }

    /// Returns whether this type is or contains a non-container type that satisfies `is_wanted`. It
    /// searches array elements, map values and struct fields.
    pub(crate) fn has_leaf(&self, is_wanted: fn(&Type) -> bool) -> bool {
        match (self, self.fields()) {
            (Type::Array(inner) | Type::Map(_, inner), _) => inner.has_leaf(is_wanted),
            (_, Some(fields)) => fields.iter().any(|(_, ty)| ty.has_leaf(is_wanted)),
            _ => is_wanted(self),
        }
    }

    /// Checks whether the type is a struct, or an array or map that contains structs.
    pub(crate) fn contains_struct(&self) -> bool {
        match self {
            Type::Array(inner) | Type::Map(_, inner) => inner.contains_struct(),
            _ => self.fields().is_some(),
        }
    }

    /// Applies `leaf` to each nested primitive type or special type such as `JSON`, keeping the
    /// arrays, maps and structs around it.
    pub(crate) fn with_leaves(&self, leaf: &dyn Fn(&Type) -> Type) -> Type {
        match self {
            Type::Array(element) => Type::array(element.with_leaves(leaf)),
            Type::Map(key, value) => Type::map(key.with_leaves(leaf), value.with_leaves(leaf)),
            Type::Struct(fields) => Type::Struct(
                fields
                    .iter()
                    .map(|(name, ty)| (name.clone(), ty.with_leaves(leaf)))
                    .collect(),
            ),
            _ => leaf(self),
        }
    }
}

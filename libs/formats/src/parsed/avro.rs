//! Avro schemas, with the rules and the text of Java's Avro 1.12.
//!
//! Names and references are resolved: a named type is one node, and a recursive record is a cycle
//! of ids.

mod checks;
mod compare;
mod logical;
mod parse;
mod print;
#[cfg(test)]
mod tests;

use std::ops::Index;

pub(super) use self::compare::compare;
pub use self::logical::Logical;
pub(super) use self::parse::parse;
use crate::json::{Json, Object};

/// A parsed Avro schema, stored as a table of its own types and those of the schemas that it
/// references.
#[derive(Debug)]
pub struct AvroSchema {
    nodes: Vec<Node>,
    root: NodeId,
    /// The roots of the references, which the canonical text only names.
    referenced: Vec<NodeId>,
}

/// The index of a type in its [`AvroSchema`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(u32);

/// One type within an Avro schema, with its logical type and custom attributes.
#[derive(Debug)]
#[non_exhaustive]
pub struct Node {
    /// How its values are encoded.
    pub kind: Kind,
    /// Its `logicalType`, if that is known and fits the kind.
    pub logical: Option<Logical>,
    /// The attributes that Avro does not define for a type, `logicalType` among them.
    pub properties: Object,
}

/// The types of Avro's specification.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(NodeId),
    Map(NodeId),
    Union(Vec<NodeId>),
    Record {
        name: Name,
        fields: Vec<Field>,
        is_error: bool,
    },
    Enum {
        name: Name,
        symbols: Vec<String>,
        default: Option<String>,
    },
    Fixed {
        name: Name,
        size: usize,
    },
}

/// The full name, aliases and documentation of a named Avro type: a record, an enum or a fixed
/// type.
#[derive(Debug)]
#[non_exhaustive]
pub struct Name {
    /// The name with its namespace.
    pub full: String,
    /// The `doc` attribute.
    pub doc: Option<String>,
    /// The aliases, with their namespaces.
    pub aliases: Vec<String>,
}

/// A field of an Avro record schema, with its name, type and default.
#[derive(Debug)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Field {
    pub name: String,
    pub schema: NodeId,
    /// The default value. For a float or a double it may be the string `NaN`, `Infinity` or
    /// `-Infinity`.
    pub default: Option<Json>,
    pub doc: Option<String>,
    pub aliases: Vec<String>,
    pub order: Order,
    /// The attributes that Avro does not define for a field.
    pub properties: Object,
}

/// The `order` attribute of an Avro field: ascending, descending or ignored when records are
/// sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Order {
    Ascending,
    Descending,
    Ignore,
}

impl AvroSchema {
    /// Returns the top-level type.
    pub fn root(&self) -> NodeId {
        self.root
    }

    /// Returns the number of types. Every [`NodeId::index`] is below it.
    #[allow(clippy::len_without_is_empty)]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the full name of the schema's top-level record, or `None` if the schema is not a
    /// record.
    pub(super) fn record_name(&self) -> Option<&str> {
        if let Kind::Record { name, .. } = &self[self.root].kind {
            Some(&name.full)
        } else {
            None
        }
    }
}

impl Index<NodeId> for AvroSchema {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id.index()]
    }
}

impl NodeId {
    /// Returns the id as an index, for tables with an entry for each type.
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

impl Node {
    /// Returns the name of a record, an enum or a fixed type.
    pub fn name(&self) -> Option<&Name> {
        match &self.kind {
            Kind::Record { name, .. } | Kind::Enum { name, .. } | Kind::Fixed { name, .. } => {
                Some(name)
            }
            _ => None,
        }
    }

    /// Returns the key of this type as a branch of a union in Avro's JSON: its full name, or its
    /// kind.
    pub fn branch_name(&self) -> &str {
        self.name().map_or(self.kind.name(), |name| &name.full)
    }
}

impl Kind {
    /// Returns the type's name in Avro, such as `int`, `array` or `record`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed { .. } => "fixed",
        }
    }

    /// Looks up a primitive Avro type by its name, such as `long` or `string`.
    fn primitive(name: &str) -> Option<Self> {
        let all = [
            Self::Null,
            Self::Boolean,
            Self::Int,
            Self::Long,
            Self::Float,
            Self::Double,
            Self::Bytes,
            Self::String,
        ];
        all.into_iter().find(|kind| kind.name() == name)
    }
}

impl Name {
    /// Returns the name without its namespace.
    pub fn simple(&self) -> &str {
        split_full_name(&self.full).1
    }

    /// Returns the namespace, or `None` for the null namespace.
    pub fn namespace(&self) -> Option<&str> {
        split_full_name(&self.full).0
    }
}

/// Splits a full name into its namespace and simple name.
fn split_full_name(full_name: &str) -> (Option<&str>, &str) {
    full_name
        .rsplit_once('.')
        .map_or((None, full_name), |(namespace, simple)| {
            (Some(namespace), simple)
        })
}

impl Order {
    /// Returns the value of an Avro field's `order` attribute: `ascending`, `descending` or
    /// `ignore`.
    fn name(self) -> &'static str {
        match self {
            Self::Ascending => "ascending",
            Self::Descending => "descending",
            Self::Ignore => "ignore",
        }
    }
}

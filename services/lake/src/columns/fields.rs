//! The columns of a table or of a struct, and the rules by which they gain new ones.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use iceberg::spec::{ListType, MapType, NestedField, NestedFieldRef, StructType, Type};

use super::column::Column;

/// The limit of a table's fields, including the members of structs, lists and maps.
pub(super) const FIELDS_MAX: usize = 1_000;
pub(super) const DEPTH_MAX: usize = 16;
/// The separator between the field name and the type in an additional column's name.
const FURTHER: &str = "__";
const NAME_BYTES_MAX: usize = 255;
/// Structs in the lists of a batch, times the table's fields: a struct costs a value in each of its
/// members, also in those that it lacks.
const CELLS_MAX: usize = 8 << 20;
/// The lake's own columns and partition fields begin with the first; engines reserve the others.
const RESERVED: [&str; 9] = [
    "_kafka",
    "_rest",
    "_file",
    "_pos",
    "_spec_id",
    "_partition",
    "_deleted",
    "_row_id",
    "_last_updated_sequence_number",
];

/// The columns of a table or a struct, indexed by name.
#[derive(Debug)]
pub(super) struct Fields {
    pub(super) columns: Vec<Column>,
    by_name: HashMap<String, usize>,
    /// The names in lower case.
    folded: Vec<String>,
}

/// The bookkeeping for adding and widening a lake table's columns as records arrive. It assigns
/// field ids, counts columns against the limits, and knows which columns must keep their type.
#[derive(Debug)]
pub(super) struct SchemaEvolution {
    last_id: i32,
    /// Columns with higher ids are in no file yet.
    written_id: i32,
    pub(super) has_logical_types: bool,
    /// These columns are not widened, since manifests have their values as partitions.
    pub(super) fixed_ids: Vec<i32>,
    /// The columns that later files are partitioned by.
    pub(super) partition_ids: Vec<i32>,
    /// The table mirrors another, so a number is rounded into its own column as well.
    pub(super) is_mirror: bool,
    /// The table has its source's columns and no further ones.
    pub(super) is_captured: bool,
    /// The fields of a mirror whose columns have not held a value as it was.
    pub(super) misfits: BTreeSet<String>,
    pub(super) count: usize,
    pub(super) has_changed: bool,
    /// The number of structs in the lists and maps of this batch.
    pub(super) structs: usize,
}

impl Fields {
    /// Creates an empty column for each Iceberg field.
    pub(super) fn new<'a>(fields: impl IntoIterator<Item = &'a NestedFieldRef>) -> Self {
        let mut new = Self {
            columns: Vec::new(),
            by_name: HashMap::new(),
            folded: Vec::new(),
        };
        fields.into_iter().for_each(|field| new.push(field));
        new
    }

    /// Adds an empty column for an Iceberg field, and indexes it by name.
    fn push(&mut self, field: &NestedField) {
        self.by_name.insert(field.name.clone(), self.columns.len());
        self.folded.push(field.name.to_lowercase());
        self.columns.push(Column::new(field));
    }

    /// Returns the index of the column with this name. Records mostly repeat their order of fields,
    /// so the index `expected` is tried first.
    #[inline]
    pub(super) fn find(&self, name: &str, expected: usize) -> Option<usize> {
        match self.columns.get(expected) {
            Some(column) if column.field.name == name => Some(expected),
            _ => self.by_name.get(name).copied(),
        }
    }

    /// Finds or adds a column for values of the field `name` whose type, `kind`, does not fit the
    /// field's own column. For example, strings in a numeric field `price` go to `price__string`.
    /// Returns `None` if the column cannot be added.
    #[cold]
    pub(super) fn fallback_column(
        &mut self,
        name: &str,
        kind: Type,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> Option<&mut Column> {
        let name = extra_column_name(name, &kind);
        let index = self
            .find(&name, 0)
            .or_else(|| self.add(&name, kind, depth, growth))?;
        Some(&mut self.columns[index])
    }

    /// Adds an optional column at nesting level `depth`, and returns its index. `growth` assigns
    /// its field ids. Returns `None` if the table has too many fields, or the name is invalid,
    /// reserved or could be confused with another column's.
    pub(super) fn add(
        &mut self,
        name: &str,
        kind: Type,
        depth: usize,
        growth: &mut SchemaEvolution,
    ) -> Option<usize> {
        let field = NestedField::optional(0, name, kind);
        let total = growth.count + count_fields(&field);
        if total > FIELDS_MAX || growth.structs * total > CELLS_MAX || !is_valid_name(name) {
            return None;
        }

        let folded = name.to_lowercase();
        let is_reserved = || {
            folded.starts_with(RESERVED[0])
                || RESERVED
                    .iter()
                    .any(|reserved| names_conflict(reserved, &folded))
        };

        if depth == 0 && is_reserved()
            || self
                .folded
                .iter()
                .any(|other| names_conflict(other, &folded))
        {
            return None;
        }

        growth.count = total;
        self.push(&growth.assign_ids(&field));
        Some(self.columns.len() - 1)
    }
}

/// Returns the name of the column for those values of the field `name` that have the type `kind`.
pub(crate) fn extra_column_name(name: &str, kind: &Type) -> String {
    format!("{name}{FURTHER}{}", suffix(kind))
}

/// Spells a type for use as the suffix of a column name, such as `list_string`.
pub(super) fn suffix(kind: &Type) -> String {
    match kind {
        Type::Struct(_) => "struct".to_owned(),
        Type::List(list) => format!("list_{}", suffix(&list.element_field.field_type)),
        Type::Map(map) => format!("map_{}", suffix(&map.value_field.field_type)),
        _ => kind
            .to_string()
            .replace(['(', ','], "_")
            .replace([' ', ')'], ""),
    }
}

/// Returns whether `column` stores values of `field`. That is the column of the same name, or one
/// whose name adds a type suffix, for values of another type.
pub(crate) fn is_column_of(column: &str, field: &str) -> bool {
    const TYPES: &str = "boolean int long float double decimal date timestamp timestamptz string binary struct list map";
    let suffix = column
        .strip_prefix(field)
        .and_then(|rest| rest.strip_prefix(FURTHER)?.split('_').next());
    column == field || TYPES.split(' ').any(|word| Some(word) == suffix)
}

/// Returns whether the text may name a column: it is not empty or too long, and has no control
/// characters.
pub(super) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// Tells whether two column names cannot coexist in an Iceberg table. They conflict if they are
/// equal, or like `a` and `a.b`, since Iceberg would take `a.b` for a field of `a`.
fn names_conflict(one: &str, other: &str) -> bool {
    let is_inside = |outer, inner: &str| {
        inner
            .strip_prefix(outer)
            .is_some_and(|rest| rest.starts_with('.'))
    };
    one == other || is_inside(one, other) || is_inside(other, one)
}

/// Counts a field and all fields nested in it.
pub(super) fn count_fields(field: &NestedField) -> usize {
    1 + match &*field.field_type {
        Type::Struct(members) => members
            .fields()
            .iter()
            .map(|member| count_fields(member))
            .sum(),
        Type::List(list) => count_fields(&list.element_field),
        Type::Map(map) => count_fields(&map.key_field) + count_fields(&map.value_field),
        _ => 0,
    }
}

/// Builds an Iceberg struct type with the single optional field `name`. Schema evolution may add
/// more fields later.
pub(super) fn struct_of(name: &str, kind: Type) -> Type {
    Type::Struct(StructType::new(vec![
        NestedField::optional(0, name, kind).into(),
    ]))
}

/// Returns the Iceberg list type with optional elements of type `element`.
pub(super) fn list_of(element: Type) -> Type {
    Type::List(ListType::new(
        NestedField::list_element(0, element, false).into(),
    ))
}

impl SchemaEvolution {
    /// Starts tracking a schema that has `count` fields and has used ids up to `last_id`.
    pub(super) fn new(last_id: i32, count: usize) -> Self {
        Self {
            last_id,
            written_id: last_id,
            has_logical_types: true,
            fixed_ids: Vec::new(),
            partition_ids: Vec::new(),
            is_mirror: false,
            is_captured: false,
            misfits: BTreeSet::new(),
            count,
            has_changed: false,
            structs: 0,
        }
    }

    /// Returns a copy of an Iceberg field in which it and all its nested fields have fresh field
    /// ids. Marks the schema as changed.
    pub(super) fn assign_ids(&mut self, field: &NestedField) -> NestedField {
        self.last_id += 1;
        self.has_changed = true;
        let id = self.last_id;
        let mut inner = |field: &NestedFieldRef| Arc::new(self.assign_ids(field));
        let kind = match &*field.field_type {
            Type::Struct(members) => Type::Struct(StructType::new(
                members.fields().iter().map(inner).collect(),
            )),
            Type::List(list) => Type::List(ListType::new(inner(&list.element_field))),
            Type::Map(map) => {
                Type::Map(MapType::new(inner(&map.key_field), inner(&map.value_field)))
            }
            other => other.clone(),
        };
        NestedField::new(id, &field.name, kind, field.required)
    }

    /// Remembers the name of a field whose value did not fit its column.
    pub(super) fn record_mismatched_field(&mut self, name: &str) {
        if self.misfits.len() < FIELDS_MAX && !self.misfits.contains(name) {
            self.misfits.insert(name.to_owned());
        }
    }

    /// Returns whether the column is in no data file yet, so that its type may still change freely.
    pub(super) fn is_unwritten(&self, column: &Column) -> bool {
        column.field.id > self.written_id
    }

    /// Counts one more list or map element against the batch's limit on cells, and returns false if
    /// it does not fit. Only structs count, since each needs a cell for every field.
    #[inline]
    pub(super) fn try_reserve_element(&mut self, element: &Column) -> bool {
        if !element.field.field_type.is_struct() {
            return true;
        }
        let has_room = self.structs * self.count < CELLS_MAX;
        self.structs += usize::from(has_room);
        has_room
    }

    /// Ends a batch of rows, and returns whether it changed the schema. All columns now count as
    /// written to a data file, so their types can no longer change freely.
    pub(super) fn end_batch(&mut self) -> bool {
        self.written_id = self.last_id;
        self.structs = 0;
        std::mem::take(&mut self.has_changed)
    }
}

/// Appends a member to the JSON object of values that fit no column, starting the object if it is
/// `None`.
#[cold]
pub(super) fn add_to_rest(object: &mut Option<String>, name: &str, json: &str) {
    let object = match object {
        Some(object) => {
            object.pop();
            object.push(',');
            object
        }
        none => none.insert("{".to_owned()),
    };
    object.extend([&serde_json::Value::from(name).to_string(), ":", json, "}"]);
}

//! A column of JSON's numbers takes over the numbers that went to its extra columns.
//!
//! Iceberg cannot promote a long to a double or a decimal. So the wider column is a new one under
//! the same name, and one commit replaces all data files.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int64Type;
use arrow_array::{Array as _, ArrayRef};
use arrow_schema::{DataType, Field};
use futures_util::TryStreamExt as _;
use iceberg::arrow::{schema_to_arrow_schema, type_to_arrow_type};
use iceberg::spec::{
    ListType, ManifestContentType, MapType, NestedField, NestedFieldRef, PrimitiveType, Schema,
    StructType, Type,
};

use super::copying::Destination;
use super::reading::{Sources, cast_number, conform_merged, id};
use super::{Change, DataFiles, LatestRows, Table, manifests};
use crate::columns::{DECIMAL, KAFKA, extra_column_name};
use crate::error::Result;

/// A column of numbers, or of lists of them, with its extra columns.
struct Family {
    own: NestedFieldRef,
    extras: Vec<NestedFieldRef>,
    /// The types that hold all values so far, the preferred one first.
    types: Vec<PrimitiveType>,
}

/// A new schema, while it is derived from the current one.
struct WiderSchema<'a> {
    families: &'a [Family],
    /// Readers may use the extra columns up to this id, so those stay.
    seen_id: i32,
    last_id: i32,
    sources: Sources,
}

impl Table {
    /// Widens each column that has extra columns of numbers, if one type holds all their values
    /// exactly. The `declared` columns keep their types. An extra column is dropped if its id is
    /// above `seen_id`. Returns whether the schema has changed. All rows must be committed.
    pub(crate) async fn widen(
        &mut self,
        declared: &[String],
        seen_id: i32,
        mut latest: Option<&mut LatestRows>,
    ) -> Result<bool> {
        let before = Arc::clone(self.metadata().current_schema());
        let inferred = before.as_struct().fields().iter();
        let inferred = inferred
            .filter(|field| !field.name.starts_with(KAFKA) && !declared.contains(&field.name));
        let mut families = Vec::new();
        find_families(&Vec::from_iter(inferred.cloned()), &mut families);
        families.retain(|family| self.may_replace(family));
        // Rows that another engine has deleted would come back.
        let has_deletes = self
            .manifests
            .iter()
            .any(|it| it.content != ManifestContentType::Data);
        if families.is_empty() || (has_deletes && latest.is_none()) {
            return Ok(false);
        }

        let files = self.data_files().await?;
        let old = Arc::new(schema_to_arrow_schema(&before)?);
        for (url, bytes) in &files {
            let mut batches = self.reader(url, *bytes, &old).await?.build()?;
            while let Some(batch) = batches.try_next().await? {
                let mut numbers = HashMap::new();
                for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
                    collect_leaves(field, array, &mut numbers);
                }
                families
                    .iter_mut()
                    .try_for_each(|family| family.observe(&numbers))?;
            }
        }
        let unfit = families.extract_if(.., |family| family.types.is_empty());
        self.upkeep
            .unfit_ids
            .extend(unfit.map(|family| family.own.id));
        if families.is_empty() {
            return Ok(false);
        }

        let mut wider = WiderSchema {
            families: &families,
            seen_id,
            last_id: self.metadata().last_column_id(),
            sources: Sources::new(),
        };
        let after = Schema::builder()
            .with_fields(wider.members(before.as_struct()))
            .with_identifier_field_ids(before.identifier_field_ids());
        let after = Arc::new(after.build()?);
        let new = Arc::new(schema_to_arrow_schema(&after)?);
        let names = Vec::from_iter(families.iter().map(|family| &*family.own.name)).join(", ");
        tracing::info!(
            "{}: rewriting {} files, to widen {names}",
            self.name,
            files.len()
        );

        let mut change = Change {
            schema: Some(Arc::clone(&after)),
            ..Change::default()
        };
        let mut rewritten = DataFiles::default();
        for (url, bytes) in files {
            let to = Destination {
                schema: &after,
                files: &mut rewritten,
                latest: latest.as_deref_mut(),
            };
            let convert = |batch| conform_merged(batch, &new, &wider.sources);
            self.copy_live_rows(&url, bytes, to, convert).await?;
            change.removed.insert(url, ManifestContentType::Data);
        }
        self.commit_files(change, &mut rewritten, latest).await?;
        Ok(true)
    }

    /// Restores the snapshot's own columns, if the table was rolled back to before a widening. A
    /// rollback keeps the newest schema, whose wider column that snapshot's files lack. The records
    /// since are read again, and widen the column once more.
    pub(crate) async fn undo_widening(&mut self) -> Result {
        let table = self.metadata();
        let Some(snapshot) = table.current_snapshot() else {
            return Ok(());
        };
        if snapshot.sequence_number() == table.last_sequence_number() {
            return Ok(());
        }

        let then = snapshot.schema(table)?;
        let now = table.current_schema();
        let was_widened = |(id, name): (&i32, &String)| {
            let wider = now.field_by_name(name).filter(|field| field.id != *id);
            let pair = then.field_by_id(*id).zip(wider);
            pair.is_some_and(|(old, new)| has_other_numbers(&old.field_type, &new.field_type))
        };
        if !then.field_id_to_name_map().iter().any(was_widened) {
            return Ok(());
        }

        // A later column may partition the table.
        let later = now.as_struct().fields().iter().filter(|field| {
            then.field_by_name(&field.name).is_none() && then.field_by_id(field.id).is_none()
        });
        let restored = Schema::builder()
            .with_fields(then.as_struct().fields().iter().chain(later).cloned())
            .with_identifier_field_ids(now.identifier_field_ids())
            .build()?;
        self.set_schema(&restored).await
    }

    /// Tells whether the table's partitions, order and identity do without the family's columns.
    fn may_replace(&self, family: &Family) -> bool {
        let table = self.metadata();
        let partitions = table.partition_specs_iter().flat_map(|spec| spec.fields());
        let orders = table.sort_orders_iter().flat_map(|order| &order.fields);
        let mut fixed = partitions
            .map(|field| field.source_id)
            .chain(orders.map(|field| field.source_id))
            .chain(table.current_schema().identifier_field_ids())
            .chain(self.upkeep.unfit_ids.iter().copied());
        !fixed.any(|id| family.columns().any(|column| column.id == id))
    }

    /// Lists the URL and the size of each data file, the oldest first.
    async fn data_files(&self) -> Result<Vec<(String, u64)>> {
        let mut entries = Vec::new();
        for manifest in &self.manifests {
            if manifest.content == ManifestContentType::Data {
                entries.extend(manifests::live_entries(&self.home.warehouse, manifest).await?);
            }
        }
        entries.sort_by_key(|entry| entry.sequence_number);
        let files = entries
            .iter()
            .map(|entry| (entry.file_path().to_owned(), entry.file_size_in_bytes()));
        Ok(files.collect())
    }
}

impl Family {
    fn columns(&self) -> impl Iterator<Item = &NestedFieldRef> {
        self.extras.iter().chain([&self.own])
    }

    /// Rules out the types that cannot hold the numbers of a batch, which are given by field id.
    fn observe(&mut self, numbers: &HashMap<i32, ArrayRef>) -> Result {
        let array = |column: &NestedFieldRef| numbers.get(&leaf(column).id);
        let mut types = Vec::new();
        for ty in &self.types {
            let wide = type_to_arrow_type(&ty.clone().into())?;
            if self
                .columns()
                .filter_map(array)
                .all(|array| is_exact(array, &wide))
            {
                types.push(ty.clone());
            }
        }

        // A row with both values shows that the records have a field of the extra column's name.
        let has_both = |(own, extra): (&ArrayRef, &ArrayRef)| {
            (0..own.len()).any(|row| own.is_valid(row) && extra.is_valid(row))
        };
        let mut pairs = self
            .extras
            .iter()
            .filter_map(|extra| array(&self.own).zip(array(extra)));
        if self.own.field_type.is_primitive() && pairs.any(has_both) {
            types.clear();
        }
        self.types = types;
        Ok(())
    }
}

impl WiderSchema<'_> {
    fn members(&mut self, old: &StructType) -> Vec<NestedFieldRef> {
        let is_dropped = |field: &NestedFieldRef| {
            field.id > self.seen_id
                && self
                    .families
                    .iter()
                    .any(|family| family.extras.contains(field))
        };
        let kept = Vec::from_iter(old.fields().iter().filter(|field| !is_dropped(field)));
        kept.into_iter().map(|field| self.field(field)).collect()
    }

    fn field(&mut self, old: &NestedFieldRef) -> NestedFieldRef {
        if let Some(family) = self.families.iter().find(|family| family.own.id == old.id) {
            let new = self.with_leaf(old, &family.types[0]);
            self.sources
                .insert(new.id, family.columns().map(|column| column.id).collect());
            return new;
        }

        let ty = match &*old.field_type {
            Type::Struct(members) => Type::Struct(StructType::new(self.members(members))),
            Type::List(list) => Type::List(ListType::new(self.field(&list.element_field))),
            Type::Map(map) => Type::Map(MapType::new(
                map.key_field.clone(),
                self.field(&map.value_field),
            )),
            _ => return Arc::clone(old),
        };
        Arc::new(NestedField {
            field_type: Box::new(ty),
            ..NestedField::clone(old)
        })
    }

    /// Returns a field like `old` with new ids, whose numbers have the type `wide`.
    fn with_leaf(&mut self, old: &NestedField, wide: &PrimitiveType) -> NestedFieldRef {
        self.last_id += 1;
        let id = self.last_id;
        let ty = match &*old.field_type {
            Type::List(list) => {
                Type::List(ListType::new(self.with_leaf(&list.element_field, wide)))
            }
            _ => wide.clone().into(),
        };
        Arc::new(NestedField {
            id,
            field_type: Box::new(ty),
            ..old.clone()
        })
    }
}

/// Adds the families among these members of a struct, and among those of the structs in them.
fn find_families(members: &[NestedFieldRef], families: &mut Vec<Family>) {
    for own in members {
        let mut inner = leaf(own);
        while let Type::Map(map) = &*inner.field_type {
            inner = leaf(&map.value_field);
        }
        if let Type::Struct(inner) = &*inner.field_type {
            find_families(inner.fields(), families);
        }

        let types = match leaf(own).field_type.as_primitive_type() {
            Some(PrimitiveType::Long) => vec![PrimitiveType::Double, DECIMAL],
            Some(PrimitiveType::Double) => vec![DECIMAL],
            _ => continue,
        };
        let is_extra = |other: &&NestedFieldRef| {
            other.name.starts_with(&own.name)
                && other.name == extra_column_name(&own.name, &other.field_type)
                && has_other_numbers(&own.field_type, &other.field_type)
        };
        let extras = Vec::from_iter(members.iter().filter(is_extra).cloned());
        if !extras.is_empty() {
            families.push(Family {
                own: Arc::clone(own),
                extras,
                types,
            });
        }
    }
}

/// Tells whether `other` differs from `own` only by another type of numbers.
fn has_other_numbers(own: &Type, other: &Type) -> bool {
    use PrimitiveType::{Decimal, Double, Long};
    match (own, other) {
        (Type::List(own), Type::List(other)) => has_other_numbers(
            &own.element_field.field_type,
            &other.element_field.field_type,
        ),
        (Type::Primitive(own), Type::Primitive(other @ (Long | Double | Decimal { .. }))) => {
            own != other
        }
        _ => false,
    }
}

/// Returns the field itself, or the innermost element if it is a list.
fn leaf(field: &NestedFieldRef) -> &NestedFieldRef {
    match &*field.field_type {
        Type::List(list) => leaf(&list.element_field),
        _ => field,
    }
}

/// Adds the arrays of all primitive fields in `array` to `leaves`, by their field ids.
fn collect_leaves(field: &Field, array: &ArrayRef, leaves: &mut HashMap<i32, ArrayRef>) {
    match array.data_type() {
        DataType::Struct(fields) => {
            for (field, member) in fields.iter().zip(array.as_struct().columns()) {
                collect_leaves(field, member, leaves);
            }
        }
        DataType::List(element) => collect_leaves(element, array.as_list::<i32>().values(), leaves),
        DataType::Map(entry, _) => {
            let entries: ArrayRef = Arc::new(array.as_map().entries().clone());
            collect_leaves(entry, &entries, leaves);
        }
        _ => leaves.extend(id(field).map(|id| (id, Arc::clone(array)))),
    }
}

/// Tells whether all numbers come back unchanged from the type `wide`.
fn is_exact(numbers: &ArrayRef, wide: &DataType) -> bool {
    // A larger double would later be taken for its shortest digits, which are another integer.
    if let (Some(longs), DataType::Float64) = (numbers.as_primitive_opt::<Int64Type>(), wide) {
        return longs
            .iter()
            .flatten()
            .all(|long| long.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS);
    }
    cast_number(numbers, wide)
        .and_then(|wide| cast_number(&wide, numbers.data_type()))
        .is_ok_and(|back| *back == **numbers)
}

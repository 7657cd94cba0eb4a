//! The columns of a captured table follow a migration of its source.

use std::collections::BTreeMap;
use std::sync::Arc;

use iceberg::spec::{NestedField, Schema, SchemaRef};

use super::Columns;
use super::column::Column;
use super::fields::{Fields, count_fields};
use crate::error::Result;

/// The new name of each renamed column, and `None` for each dropped one, by its former name.
pub(crate) type NewNames = BTreeMap<String, Option<String>>;

/// A change of a table's columns, which the values in `_rest` have yet to follow.
pub(crate) struct Alteration {
    pub(crate) before: SchemaRef,
    pub(crate) after: SchemaRef,
    pub(crate) new_names: NewNames,
    /// The former names of the columns whose new names no column can have.
    pub(crate) unplaced: Vec<String>,
}

impl Columns {
    /// Gives the table a column for each field of `schema`. A renamed column keeps its field id,
    /// and so its values in the written files. The batch must be empty.
    pub(crate) fn alter(
        &mut self,
        schema: &ottla_formats::Schema,
        mut new_names: NewNames,
    ) -> Result<Alteration> {
        let (before, _) = self.take_batch()?;
        let mut wanted = Fields::new([]);
        self.growth.count = 0;
        wanted.declare_record(schema, false, &mut self.growth);

        let mut fields = Vec::from_iter(wanted.columns.iter().map(Column::current_field));
        let mut unplaced = Vec::new();
        for old in self.fields.columns.iter().map(Column::current_field) {
            let name = new_names
                .get(&old.name)
                .map_or(Some(&old.name), Option::as_ref);
            if let Some(name) = name
                && let Some(index) = wanted.find(name, 0)
            {
                fields[index] = NestedField {
                    name: name.clone(),
                    ..old
                };
            } else if !new_names.contains_key(&old.name) && !is_case_twin(&old.name, &fields) {
                // Another engine has added the column.
                fields.push(old);
            } else {
                if let Some(name) = name.cloned() {
                    new_names.insert(old.name.clone(), Some(name));
                    unplaced.push(old.name.clone());
                }
                // Iceberg cannot drop a column that partitions the table.
                if self.growth.partition_ids.contains(&old.id) {
                    fields.push(NestedField {
                        name: format!("{}_dropped_{}", old.name, old.id),
                        ..old
                    });
                }
            }
        }

        self.growth.count = fields.iter().map(count_fields).sum();
        self.fields = Fields::new(&Vec::from_iter(fields.into_iter().map(Arc::new)));
        self.evolve_for_schema(schema, false);
        self.declared = Some(schema.clone());

        // Another engine may have named columns that identify a row, and they may be gone.
        self.schema = Arc::new(Schema::builder().build()?);
        self.growth.has_changed = true;
        let (after, _) = self.take_batch()?;
        Ok(Alteration {
            before,
            after,
            new_names,
            unplaced,
        })
    }
}

/// Tells whether engines would confuse the name with that of one of `fields`.
fn is_case_twin(name: &str, fields: &[NestedField]) -> bool {
    fields
        .iter()
        .any(|field| field.name.to_lowercase() == name.to_lowercase())
}

//! A table's partition spec, and the partition of each row.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::{Date32Type, Int32Type, TimestampMicrosecondType};
use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::DataType;
use iceberg::arrow::{arrow_primitive_to_literal, arrow_type_to_type};
use iceberg::spec::{
    Literal, PartitionField, PartitionSpecRef, Struct, Transform, UnboundPartitionSpec,
};
use iceberg::transform::create_transform_function;

use super::Table;
use super::reading::column_by_id;
use crate::columns::{KAFKA, TIMESTAMP};
use crate::error::{Error, Result};

/// The property with the last applied `partition.by`. The spec is left alone until that changes.
const APPLIED: &str = "ottla-partitions-v1";
const DAY_US: i64 = 86_400_000_000;

impl Table {
    /// Changes the partition spec for future files to the `wanted` columns and transforms, keeping
    /// fields that other engines have added.
    pub(crate) async fn partition_by(&mut self, wanted: &[(String, Transform)]) -> Result {
        let text = Vec::from_iter(
            wanted
                .iter()
                .map(|(column, transform)| format!("{transform}({column})")),
        )
        .join(", ");
        let table = self.metadata();
        if table.properties().get(APPLIED) == Some(&text) {
            return Ok(());
        }

        let foreign = table
            .default_partition_spec()
            .fields()
            .iter()
            .filter(|field| !field.name.starts_with(KAFKA));
        let foreign: Vec<_> = foreign.cloned().map(PartitionField::into_unbound).collect();
        let mut spec = UnboundPartitionSpec::builder();

        for (column, transform) in wanted {
            let missing = || Error::Stopped(format!("partition.by: there is no column {column}"));
            let id = table
                .current_schema()
                .field_id_by_name(column)
                .ok_or_else(missing)?;

            // A manifest's names have to be Avro's.
            let name = format!("{KAFKA}_{transform}").replace(['[', ']'], "");
            if foreign.iter().all(|field| field.source_id != id) {
                spec = spec.add_partition_field(
                    id,
                    if column == TIMESTAMP {
                        name
                    } else {
                        format!("{name}_{id}")
                    },
                    *transform,
                )?;
            }
        }

        let builder = self
            .builder()
            .set_properties([(APPLIED.to_owned(), text)].into())?;
        let added = builder
            .clone()
            .add_default_partition_spec(spec.add_partition_fields(foreign)?.build())?;

        // A catalog does not add a spec that the table has had, so "the last added" would be none.
        let id = self.preview(added.clone())?.default_partition_spec_id();
        self.commit_metadata(if self.spec(id).is_ok() {
            builder.set_default_partition_spec(id)?
        } else {
            added
        })
        .await
    }

    /// Looks up a partition spec by its id.
    pub(super) fn spec(&self, id: i32) -> Result<PartitionSpecRef> {
        self.metadata()
            .partition_spec_by_id(id)
            .cloned()
            .ok_or_else(|| Error::Table(format!("the table has no partition spec {id}")))
    }

    /// Groups the indexes of a batch's rows by their Iceberg partition.
    pub(super) fn split(&self, batch: &RecordBatch) -> Result<Vec<(Struct, Vec<u32>)>> {
        let fields = self.metadata().default_partition_spec().fields().iter();
        let arrays = fields
            .map(|field| partition_values(field, batch))
            .collect::<Result<Vec<_>>>()?;
        let rows = 0..batch.num_rows() as u32;
        match &arrays[..] {
            [] => Ok(vec![(Struct::empty(), rows.collect())]),
            [only] if matches!(only.data_type(), DataType::Int32 | DataType::Date32) => {
                let values = arrow_cast::cast(only, &DataType::Int32)?;
                let mut partitions = BTreeMap::<_, Vec<_>>::new();
                for (row, value) in rows.zip(values.as_primitive::<Int32Type>()) {
                    partitions.entry(value).or_default().push(row);
                }
                Ok(partitions
                    .into_iter()
                    .map(|(value, rows)| (Struct::from_iter([value.map(Literal::int)]), rows))
                    .collect())
            }
            _ => {
                let literals = arrays.iter().map(|array| {
                    arrow_primitive_to_literal(array, &arrow_type_to_type(array.data_type())?)
                });
                let mut literals = literals.collect::<Result<Vec<_>, _>>()?;
                let mut partitions = HashMap::<Struct, Vec<_>>::new();
                for row in rows {
                    partitions
                        .entry(
                            literals
                                .iter_mut()
                                .map(|column| column[row as usize].take())
                                .collect(),
                        )
                        .or_default()
                        .push(row);
                }
                Ok(partitions.into_iter().collect())
            }
        }
    }
}

/// Computes each row's value of a partition field, by applying its transform to the source column.
fn partition_values(field: &PartitionField, batch: &RecordBatch) -> Result<ArrayRef> {
    let source = column_by_id(batch.schema().fields(), batch.columns(), field.source_id);
    let source = source
        .ok_or_else(|| Error::Table(format!("the partition field {} has no column", field.name)))?;
    Ok(
        match (
            field.transform,
            source.as_primitive_opt::<TimestampMicrosecondType>(),
        ) {
            // The library is a day off near the midnights before 1970.
            (Transform::Day, Some(times)) => {
                Arc::new(times.unary::<_, Date32Type>(|us| us.div_euclid(DAY_US) as i32))
            }
            _ => create_transform_function(&field.transform)?.transform(source)?,
        },
    )
}

//! Rows on their way into a table, column by column, in a schema that grows with them.
//!
//! A value that does not fit its column gets a further one. One that can have none goes to `_rest`:
//! JSON in the shape of the record, with only those values. So a row loses nothing of its record.

mod alteration;
mod column;
mod fields;
mod json;
mod kafka;
mod scalar;
#[cfg(test)]
mod tests;
mod typed;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::RecordBatch;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{
    NestedField, PrimitiveType, Schema, SchemaRef, TableMetadata, Transform, Type,
};
use ottla_formats::Value;
use ottla_formats::json::Json;
use ottla_kafka::ConsumerRecord;

pub(crate) use self::alteration::{Alteration, NewNames};
use self::column::{Column, Data};
use self::fields::{Fields, SchemaEvolution};
pub(crate) use self::fields::{extra_column_name, is_column_of};
pub(crate) use self::json::{DECIMAL, Object};
pub(crate) use self::kafka::{KAFKA, TIMESTAMP, partitions_and_timestamps, topic_id_and_header};
pub(crate) use self::typed::size_in_columns;
use crate::error::{Error, Result};

pub(crate) const REST: &str = "_rest";
/// The decoded key.
const KEY: &str = "_kafka_key";
/// The bytes by which two keys are the same, whatever schemas they were written with.
pub(crate) const ID: &str = "_kafka_id";
/// The column of a raw record, and of a value that is no struct.
pub(crate) const VALUE: &str = "value";
/// A batch is full with so many rows and structs in lists, or so many bytes of records.
const BATCH_ROWS_MAX: usize = 8_192;
const BATCH_BYTES_MAX: usize = 2 << 20;

/// A batch of rows being built column by column, in a schema that grows to fit them.
#[derive(Debug)]
pub(crate) struct Columns {
    fields: Fields,
    /// The columns of the key.
    keys: Fields,
    kafka: Column,
    rest: Option<Column>,
    /// The JSON of the current row's values that fit no column.
    unplaced: Option<String>,
    growth: SchemaEvolution,
    rows: usize,
    bytes: usize,
    /// The schema of captured rows that has its columns.
    declared: Option<ottla_formats::Schema>,
    /// The schema of the last batch.
    schema: SchemaRef,
}

/// Builds a new table's schema: `fields` as optional columns, and the `_kafka` metadata column.
pub(crate) fn first_schema(fields: &[(&str, PrimitiveType)]) -> Result<Schema> {
    let mut growth = SchemaEvolution::new(0, 0);
    let fields = fields
        .iter()
        .map(|(name, kind)| NestedField::optional(0, name, kind.clone().into()));
    let fields = fields
        .chain([kafka::field()])
        .map(|field| growth.assign_ids(&field).into());
    Ok(Schema::builder().with_fields(fields).build()?)
}

impl Columns {
    /// Creates empty column buffers for a batch of rows, following the Iceberg table's current
    /// schema.
    pub(crate) fn for_table(table: &TableMetadata, has_logical_types: bool) -> Result<Self> {
        let mut columns = Self::new(Arc::clone(table.current_schema()), table.last_column_id())?;
        columns.growth.has_logical_types = has_logical_types;
        let partitions = table.partition_specs_iter().flat_map(|spec| spec.fields());
        columns.growth.partition_ids = table
            .default_partition_spec()
            .fields()
            .iter()
            .map(|field| field.source_id)
            .collect();
        columns.growth.fixed_ids = partitions
            .filter(|field| !matches!(field.transform, Transform::Bucket(_)))
            .map(|field| field.source_id)
            .collect();
        Ok(columns)
    }

    /// Continues with the schema that `table` has after a widening. The batch must be empty.
    pub(crate) fn follow(&mut self, table: &TableMetadata) -> Result {
        let mut new = Self::for_table(table, self.growth.has_logical_types)?;
        new.growth.is_mirror = self.growth.is_mirror;
        *self = new;
        Ok(())
    }

    /// Creates the columns of a new table, which has only the `_kafka` metadata column.
    pub(crate) fn empty() -> Result<Self> {
        let schema = Arc::new(first_schema(&[])?);
        Self::new(Arc::clone(&schema), schema.highest_field_id())
    }

    /// Creates empty column buffers for a batch of an Iceberg table's rows. Fails unless `schema`
    /// has `_kafka`, the column of record metadata. `last_id` is the highest column id that the
    /// table has ever used, so that new columns get fresh ids.
    fn new(schema: SchemaRef, last_id: i32) -> Result<Self> {
        let own = |name| {
            schema
                .as_struct()
                .field_by_name(name)
                .map(|field| Column::new(field))
        };
        let kafka = own(KAFKA)
            .filter(kafka::has_expected_fields)
            .ok_or_else(|| {
                Error::Table(format!(
                    "the table has no column {KAFKA} as the lake makes it: it is another's table"
                ))
            })?;

        let rest = own(REST);
        if rest
            .as_ref()
            .is_some_and(|rest| !matches!(rest.data, Data::String(..)))
        {
            return Err(Error::Table(format!(
                "the table's column {REST} is no string"
            )));
        }

        let others = schema
            .as_struct()
            .fields()
            .iter()
            .filter(|field| ![KAFKA, REST].contains(&&*field.name));
        let (keys, fields): (Vec<_>, Vec<_>) =
            others.partition(|field| field.name.starts_with(KAFKA));
        let keys = Fields::new(keys);
        let fields = Fields::new(fields);
        let count = fields
            .columns
            .iter()
            .map(|column| fields::count_fields(&column.field))
            .sum();
        Ok(Self {
            fields,
            keys,
            kafka,
            rest,
            unplaced: None,
            growth: SchemaEvolution::new(last_id, count),
            rows: 0,
            bytes: 0,
            declared: None,
            schema,
        })
    }

    /// Returns the number of rows in the batch being built.
    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    /// Tells whether the buffered batch has reached its limit of rows or bytes.
    pub(crate) fn is_full(&self) -> bool {
        self.rows + self.growth.structs >= BATCH_ROWS_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// Marks the lake table as a copy of a captured database table. In such a copy, a number too
    /// precise for its column is stored there rounded, and its exact value is kept separately.
    pub(crate) fn set_mirror(&mut self) {
        self.growth.is_mirror = true;
    }

    /// Returns and clears the names of the fields with a value that did not fit its lake column
    /// exactly. Such fields are tracked when the lake table mirrors a database table.
    pub(crate) fn take_mismatched_fields(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.growth.misfits)
    }

    /// Discards the batch's rows, and replaces the columns with one for each field of `schema`. A
    /// column with an unchanged name and type keeps its field id. Columns that partition the table
    /// are always kept.
    pub(crate) fn replace(&mut self, schema: &ottla_formats::Schema) -> Result {
        let (old, _) = self.take_batch()?;
        let mut wanted = Fields::new([]);
        self.growth.count = 0;
        wanted.declare_record(schema, false, &mut self.growth);
        let is_fixed = |field: &NestedField| self.growth.partition_ids.contains(&field.id);
        let mut fields =
            Vec::from_iter(wanted.columns.iter().map(Column::current_field).map(|new| {
                let is_same =
                    |own: &NestedField| type_text(&own.field_type) == type_text(&new.field_type);
                let own = old
                    .as_struct()
                    .field_by_name(&new.name)
                    .filter(|own| is_same(own) || is_fixed(own));
                own.cloned().unwrap_or_else(|| new.into())
            }));

        let lacks = |field: &NestedField| wanted.find(&field.name, 0).is_none();
        fields.extend(
            self.fields
                .columns
                .iter()
                .map(Column::current_field)
                .filter(|field| is_fixed(field) && lacks(field))
                .map(Arc::new),
        );
        self.fields = Fields::new(&fields);

        // Another engine may have named columns that identify a row, and they may be gone.
        self.schema = Arc::new(Schema::builder().build()?);
        self.declared = Some(schema.clone());
        self.growth.has_changed = true;
        self.growth.misfits.clear();
        Ok(())
    }

    /// Writes `row`, from a database change event, into the lake table's current row, adding
    /// columns as needed. `texts` maps column names to the text of values that `schema` cannot
    /// represent. It is stored in the overflow column `_rest`.
    pub(crate) fn set_captured(
        &mut self,
        schema: &ottla_formats::Schema,
        row: &Value,
        texts: Option<Json>,
    ) {
        if self.declared.as_ref() != Some(schema) {
            self.evolve_for_schema(schema, false);
            self.declared = Some(schema.clone());
        }

        self.growth.is_captured = true;
        self.set_value(schema, row);
        if let Some(Json::Object(texts)) =
            texts.filter(|json| json.as_object().is_some_and(|object| !object.is_empty()))
        {
            for name in texts.keys() {
                self.growth.record_mismatched_field(name);
            }
            self.set_rest(Some(Json::Object(texts).to_string()));
        }
    }

    /// Adds `_rest`, the column for values that fit no other, before any record needs it, so that
    /// queries can rely on it.
    pub(crate) fn declare_rest(&mut self) {
        self.rest_column();
    }

    /// Returns `_rest`, the JSON column for values that fit no other, creating it on first use.
    fn rest_column(&mut self) -> &mut Column {
        self.rest.get_or_insert_with(|| {
            Column::new(&self.growth.assign_ids(&NestedField::optional(
                0,
                REST,
                PrimitiveType::String.into(),
            )))
        })
    }

    /// Adds the `columns` that the lake table's settings declare, and returns the resulting schema.
    /// Call it before writing any row. Fails on a reserved or clashing name, or an existing column
    /// of an incompatible type.
    pub(crate) fn declare_all(&mut self, columns: &[(String, Type)]) -> Result<SchemaRef> {
        for (name, kind) in columns {
            let index = self
                .fields
                .find(name, 0)
                .or_else(|| self.fields.add(name, kind.clone(), 0, &mut self.growth));
            let index = index.ok_or_else(|| {
                Error::Stopped(format!("{name} is reserved, or too like another column"))
            })?;
            let own = &self.fields.columns[index].field.field_type;

            // A later schema may have widened it.
            if !typed::can_hold(own, kind) {
                return Err(Error::Stopped(format!(
                    "the column {name} has the type {}, and keeps it",
                    type_text(own)
                )));
            }
        }
        Ok(self.take_batch()?.0)
    }

    /// Stores the decoded record key in the current row. Parts of the key that fit no column are
    /// skipped rather than put in the overflow column `_rest`. The `_kafka` column still has the
    /// key's bytes.
    pub(crate) fn set_key(&mut self, schema: &ottla_formats::Schema, value: &Value) {
        self.keys.declare_field(KEY, schema, 1, &mut self.growth);
        self.keys.set(
            self.rows,
            [(KEY, schema, value)].into_iter(),
            1,
            &mut self.growth,
        );
        self.bytes += size_in_columns(value);
    }

    /// Stores a record key that is a JSON object in the key column of the current row.
    pub(crate) fn set_json_key(&mut self, key: Object<'_>) {
        let row = format!("{{\"{KEY}\":{}}}", key.text());
        _ = self.keys.read(
            self.rows,
            &mut ottla_formats::json::Reader::new(row.as_bytes()),
            1,
            &mut self.growth,
        );
    }

    /// Sets the current row's id, a byte string derived from its record key. The id column is added
    /// if missing, even when `id` is `None`.
    pub(crate) fn set_id(&mut self, id: Option<&[u8]>) -> Result {
        let index = self.keys.find(ID, 0).or_else(|| {
            self.keys
                .add(ID, PrimitiveType::Binary.into(), 1, &mut self.growth)
        });
        let column = &mut self.keys.columns
            [index.ok_or_else(|| Error::Table(format!("there is no room for {ID}")))?];
        column.pad(self.rows);
        if let Some(id) = id {
            column.push_bytes(Some(id));
        }
        Ok(())
    }

    /// Adds or widens the lake table's columns so that they can hold records of `schema`. `is_json`
    /// says that the values will arrive as JSON, so types that JSON lacks are inferred from the
    /// values.
    pub(crate) fn evolve_for_schema(&mut self, schema: &ottla_formats::Schema, is_json: bool) {
        self.fields
            .declare_record(schema, is_json, &mut self.growth);
    }

    /// Writes a record's decoded value into the current row. Its schema must have been passed to
    /// `evolve_for_schema` first.
    pub(crate) fn set_value(&mut self, schema: &ottla_formats::Schema, value: &Value) {
        let rest = self
            .fields
            .set_record(self.rows, schema, value, &mut self.growth);
        self.bytes += size_in_columns(value);
        self.set_rest(rest);
    }

    /// Writes a JSON object's fields into the current row, adding columns for new ones.
    pub(crate) fn set_json(&mut self, object: Object<'_>) {
        let rest = self.fields.read_record(self.rows, object, &mut self.growth);
        self.set_rest(rest);
    }

    /// Writes bytes or text into the column `name` of the current row, adding the column if needed.
    /// Fails if it cannot be added or is not of the type `kind`.
    pub(crate) fn set_bytes(&mut self, name: &str, kind: PrimitiveType, bytes: &[u8]) -> Result {
        let found = self.fields.find(name, 0);
        let index = found.or_else(|| {
            self.fields
                .add(name, Type::Primitive(kind.clone()), 0, &mut self.growth)
        });
        match index.map(|index| &mut self.fields.columns[index]) {
            Some(column) if column.field.field_type.as_primitive_type() == Some(&kind) => {
                column.pad(self.rows);
                column.push_bytes(Some(bytes));
                Ok(())
            }
            _ => Err(Error::Table(format!(
                "the table's column {name} is not of the type {kind}"
            ))),
        }
    }

    /// Adds the members of a JSON object to the current row's `_rest`, the column for values that
    /// fit no other.
    pub(crate) fn set_rest(&mut self, rest: Option<String>) {
        self.unplaced = match (self.unplaced.take(), rest) {
            (Some(first), Some(second)) => {
                Some(format!("{},{}", &first[..first.len() - 1], &second[1..]))
            }
            (first, second) => first.or(second),
        };
    }

    /// Completes the current row: adds the record's Kafka metadata, key and headers, and leaves
    /// unset columns null. Returns whether any value fitted no column and so went to the catch-all
    /// column `_rest`.
    pub(crate) fn end_row(&mut self, topic_id: &str, record: &ConsumerRecord) -> bool {
        let row = self.rows;
        let rest = self.unplaced.take();
        if let Some(rest) = &rest {
            self.bytes += rest.len();
            let column = self.rest_column();
            column.pad(row);
            column.push_bytes(Some(rest.as_bytes()));
        }
        self.bytes += kafka::push(&mut self.kafka, topic_id, record);
        self.rows += 1;
        rest.is_some()
    }

    /// Takes the rows so far as an Arrow batch, with their Iceberg schema. The schema is the same
    /// `Arc` as before unless it has grown.
    pub(crate) fn take_batch(&mut self) -> Result<(SchemaRef, RecordBatch)> {
        let mut columns: Vec<_> = self
            .fields
            .columns
            .iter_mut()
            .chain([&mut self.kafka])
            .collect();
        columns.extend(self.keys.columns.iter_mut().chain(&mut self.rest));

        if self.growth.end_batch() {
            let fields = columns.iter().map(|column| column.current_field().into());
            self.schema = Arc::new(
                Schema::builder()
                    .with_fields(fields)
                    .with_identifier_field_ids(self.schema.identifier_field_ids())
                    .build()?,
            );
        }

        let schema = Arc::new(schema_to_arrow_schema(&self.schema)?);
        // Another engine may have given the columns an order of its own.
        let place = |column: &&mut Column| schema.index_of(&column.field.name).ok();
        columns.sort_by_cached_key(place);
        let rows = std::mem::take(&mut self.rows);
        self.bytes = 0;

        let arrays = columns
            .into_iter()
            .zip(schema.fields())
            .map(|(column, field)| column.finish(rows, field.data_type()));
        let arrays = arrays.collect::<Result<_, _>>()?;
        Ok((
            Arc::clone(&self.schema),
            RecordBatch::try_new(schema, arrays)?,
        ))
    }
}

/// Formats an Iceberg type as SQL shows it, with the names of nested fields.
pub(crate) fn type_text(kind: &Type) -> String {
    match kind {
        Type::Struct(members) => {
            let members = members
                .fields()
                .iter()
                .map(|field| format!("{}: {}", field.name, type_text(&field.field_type)));
            format!("struct<{}>", members.collect::<Vec<_>>().join(", "))
        }
        Type::List(list) => format!("list<{}>", type_text(&list.element_field.field_type)),
        Type::Map(map) => {
            format!(
                "map<{}, {}>",
                type_text(&map.key_field.field_type),
                type_text(&map.value_field.field_type)
            )
        }
        other => other.to_string(),
    }
}

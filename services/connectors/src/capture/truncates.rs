//! A `TRUNCATE`: which event it gives, and that event's key.

use std::collections::HashMap;

use md5::{Digest as _, Md5};
use ottla_connect_api::{Error, Result};
use ottla_formats::{BigDecimal, Logical, Schema, Type, Value};

use super::catalogue::{self, CapturedTable};
use super::changes::StreamContext;
use super::table::Table;
use super::values::name_uuid;

/// By the OID of a partition, the captured table whose topic gets its changes.
pub(super) type Roots = HashMap<u32, CapturedTable>;

impl StreamContext<'_> {
    /// Emits the event for a `TRUNCATE` of `table`. `all` holds the OIDs of every table that the
    /// statement has emptied.
    ///
    /// No event can say that only some partitions of a table were emptied. So the event is that of
    /// the whole table, and the remaining rows are read again, as for an exact copy.
    pub(super) fn truncate(&mut self, table: &Table, all: &[u32], roots: &Roots) -> Result<()> {
        self.incremental.discard();
        if self.events.skips("t") {
            return Ok(());
        }

        if let Some(root) = roots.get(&table.oid) {
            let is_sibling = |oid: &&u32| roots.get(oid).is_some_and(|its| its.oid == root.oid);
            if all.iter().find(is_sibling) != Some(&table.oid) {
                return Ok(());
            }

            let leaves = catalogue::leaf_tables(self.catalogue, root.oid)?;
            if leaves.iter().any(|leaf| !all.contains(&leaf.oid)) {
                self.read_remaining_rows(root)?;
            }
        }
        self.events.truncate(table);
        Ok(())
    }

    /// Queues an incremental snapshot of a partitioned table, which needs a primary key.
    fn read_remaining_rows(&mut self, root: &CapturedTable) -> Result<()> {
        let name = root.full_name();
        if catalogue::key_columns(self.catalogue, root.oid)?.is_empty() {
            return Err(Error::setting(
                "skipped.operations",
                format!(
                    "A TRUNCATE has emptied some partitions of {name}, and without a primary key the \
                     others cannot be read again. Add one, or set skipped.operations=t and delete \
                     the rows from the copies by hand."
                ),
            ));
        }
        self.incremental
            .read_again(root.oid, name, true, self.settings);
        Ok(())
    }
}

/// Returns the key of the `TRUNCATE` events of `table`, which a compacted topic demands. It fits
/// the rows' `schema`, as a registry demands. Its values lie far from those of rows and differ
/// between tables, so that compaction replaces the event only by the table's next one.
pub(super) fn event_key(schema: &Schema, table: &str) -> Value {
    let text = format!("__ottla.truncate {table}");
    let digest = Md5::digest(&text);
    // Debezium's infinities are the least integers themselves.
    let distance = 1 + i32::from_be_bytes([0, digest[0], digest[1], digest[2]]);
    let int = i32::MIN + distance;

    match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal), _) => {
            let scale = schema.parameter("scale").and_then(|it| it.parse().ok());
            BigDecimal::new(int.into(), scale.unwrap_or(0)).into()
        }
        (Some(Logical::Date), _) => Value::Date(-200_000 - distance % 500_000),
        (Some(Logical::Time), _) => Value::Time(distance),
        (Some(Logical::Timestamp), _) => Value::Timestamp(i64::from(int) * 10_000),
        (_, Type::Boolean) => Value::Boolean(false),
        (_, Type::Int8) => Value::Int8(i8::MIN),
        (_, Type::Int16) => Value::Int16(i16::MIN + (distance % 4096) as i16),
        (_, Type::Int32) => Value::Int32(int),
        (_, Type::Int64) => Value::Int64(i64::MIN + i64::from(distance)),
        (_, Type::Float32) => Value::Float32(int as f32),
        (_, Type::Float64) => Value::Float64(int.into()),
        (_, Type::String) if schema.name() == Some("io.debezium.data.Uuid") => {
            name_uuid(text.as_bytes()).into()
        }
        (_, Type::String) => text.into(),
        (_, Type::Bytes) => text.into_bytes().into(),
        (_, Type::Array) => Value::Array(Vec::new()),
        (_, Type::Map) => Value::Map(Vec::new()),
        (_, Type::Struct) if schema.name() == Some(super::VARIABLE_SCALE_DECIMAL) => {
            Value::Struct(vec![Value::Int32(0), digest.to_vec().into()])
        }
        (_, Type::Struct) => {
            let fields = schema.fields().iter();
            Value::Struct(
                fields
                    .map(|field| event_key(field.schema(), table))
                    .collect(),
            )
        }
    }
}

//! The rows of a SQL table, with the columns of their keys before those of their values.

use ottla_formats::json::Mapping;
use ottla_formats::topic::{Decoded, Origin, Reader, TableReader, TableReaders};
use ottla_formats::{Schema, Value};
use ottla_kafka::ConsumerRecord;

use super::{RowError, bad_record_error, missing_key_error};

#[derive(Debug, Default)]
pub(super) struct TableRows {
    readers: TableReaders,
    /// The last header that was seen. `INSERT … VALUES` and other producers write none.
    last: Option<TableReader>,
    /// The schemas of the last key and value, and of their row.
    joined: Option<([Schema; 2], Schema)>,
}

impl TableRows {
    pub(super) fn edition(&mut self, record: &ConsumerRecord) -> Option<u64> {
        Some(self.readers.get(&record.topic, &record.headers)?.edition)
    }

    /// Returns `None` for a tombstone. `registered` reads a value whose schema a registry has.
    pub(super) fn read(
        &mut self,
        record: &ConsumerRecord,
        registered: &Reader,
    ) -> Result<Option<Decoded<'static>>, RowError> {
        let Some(bytes) = &record.value else {
            return Ok(None);
        };
        if let Some(reader) = self.readers.get(&record.topic, &record.headers) {
            self.last = Some(reader.clone());
        }
        let unnamed = || bad_record_error("the record does not name its columns, as SQL's rows do");
        let table = self.last.as_ref().ok_or_else(unnamed)?;

        let key = record.key.as_deref().ok_or_else(missing_key_error)?;
        let mut row = table.key(key).map_err(bad_record_error)?;
        let (schema, value) = if let Some(schema) = &table.value_schema {
            let value = Mapping::default().decode(Some(schema), bytes);
            (Some(schema.clone()), value.map_err(bad_record_error)?)
        } else {
            let decoded = registered.registered(bytes, &record.headers);
            let decoded = decoded.ok_or_else(super::missing_registry_error)??;
            (decoded.schema, decoded.value)
        };
        let (Some(schema), Value::Struct(values)) = (schema, value) else {
            return Err(bad_record_error("the value has no columns"));
        };
        row.extend(values);

        let parts = [table.key_schema.clone(), schema];
        self.joined.take_if(|(known, _)| *known != parts);
        let (_, schema) = self.joined.get_or_insert_with(|| {
            let fields = parts.iter().flat_map(Schema::fields);
            let schema = Schema::structure(fields.map(|it| (it.name(), it.schema().clone())));
            (parts.clone(), schema)
        });
        if let Some(name) = schema.repeated_field() {
            return Err(bad_record_error(format_args!(
                "two columns are called {name}"
            )));
        }

        Ok(Some(Decoded {
            origin: Origin::Envelope(&[]),
            schema: Some(schema.clone()),
            value: Value::Struct(row),
            json: None,
            has_unread: false,
        }))
    }
}

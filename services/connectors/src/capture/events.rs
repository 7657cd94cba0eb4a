//! Debezium's records: changes in their envelopes, logical messages, transactions and heartbeats.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use ottla_base::change_events::{CHANGE_HEADER, ChangeKind};
use ottla_connect_api::host::{TABLE_HEADER, TRUNCATE_HEADER};
use ottla_connect_api::{Error, Header, Record, Result};
use ottla_formats::{Schema, SchemaAndValue, Value, java};

use super::pgoutput::Datum;
use super::settings::Settings;
use super::table::Table;
use super::values::{BinaryEncoding, name_uuid};
use super::{DEBEZIUM_VERSION, types};

/// The origin of a change event, for its `source` field: its time, transaction and LSN in the
/// write-ahead log or in a snapshot.
#[derive(Default)]
pub(super) struct SourceInfo {
    /// In microseconds.
    pub(super) time: i64,
    pub(super) xid: Option<i64>,
    pub(super) lsn: u64,
    /// The end of the transaction before.
    pub(super) last_commit: Option<u64>,
    pub(super) origin: Option<(Value, u64)>,
}

/// The builder of Debezium's change, message, transaction and heartbeat records, which buffers them
/// until they are polled.
pub(super) struct Events {
    pub(super) records: Vec<Record>,
    pub(super) source: SourceInfo,
    /// The events of the current transaction by table, with `provide.transaction.metadata`.
    counts: Option<Vec<(String, i64)>>,
    /// The fields of `source` that never change: version, connector, name and database.
    constants: [Value; 4],
    no_snapshot: Value,
    headers: Vec<Header>,
    /// The letters of `skipped.operations`.
    skipped: String,
    skips_unchanged: bool,
    writes_tombstones: bool,
    messages: AuxiliaryTopic,
    /// The encoding of logical messages' content.
    binary: BinaryEncoding,
    transactions: AuxiliaryTopic,
    heartbeats: AuxiliaryTopic,
}

/// The name, key schema and value schema of a change capture topic that belongs to no table. It
/// carries heartbeats, transaction metadata or PostgreSQL's logical decoding messages. Its keys
/// have one field.
struct AuxiliaryTopic {
    name: Arc<str>,
    key: Schema,
    value: Schema,
}

impl AuxiliaryTopic {
    /// Builds a heartbeat, transaction metadata or logical message record for this topic. `key` is
    /// the only field of the record's key, and `value` lists the fields of its value.
    fn record(&self, key: Value, value: Vec<Value>) -> Record {
        let record = Record::new(
            self.name.clone(),
            SchemaAndValue::new(self.value.clone(), Value::Struct(value)),
        );
        record.with_key(SchemaAndValue::new(
            self.key.clone(),
            Value::Struct(vec![key]),
        ))
    }
}

impl Events {
    /// Creates an empty buffer that builds Debezium-style change event records, as the capture
    /// connector's `settings` specify.
    pub(super) fn new(settings: &Settings) -> Self {
        let Settings {
            config, context, ..
        } = settings;
        let prefix = config.string("topic.prefix");
        let run = name_uuid(
            format!(
                "{} {} {}",
                context.connector(),
                std::process::id(),
                now_nanos()
            )
            .as_bytes(),
        );
        let headers = [
            ("connectorLogicalName", prefix),
            ("taskId", "0"),
            ("connectorName", "postgresql"),
            ("runId", &run),
        ];

        let header = |(name, value): (&str, &str)| Header {
            key: format!("__debezium.context.{name}"),
            data: SchemaAndValue::new(Schema::string(), value),
        };
        let (content, binary) = types::binary(config);
        let heartbeats = config
            .optional("heartbeat.topics.prefix")
            .unwrap_or(config.string("topic.heartbeat.prefix"));
        Self {
            records: Vec::new(),
            source: SourceInfo::default(),
            no_snapshot: "false".into(),
            counts: config
                .boolean("provide.transaction.metadata")
                .then(Vec::new),
            constants: [
                DEBEZIUM_VERSION,
                "postgresql",
                prefix,
                &settings.server.database,
            ]
            .map(Value::from),
            headers: if config.boolean("extended.headers.enabled") {
                headers.into_iter().map(header).collect()
            } else {
                Vec::new()
            },
            skipped: config
                .list("skipped.operations")
                .concat()
                .replace("none", ""),
            skips_unchanged: config.boolean("skip.messages.without.change"),
            writes_tombstones: config.boolean("tombstones.on.delete"),
            messages: message_topic(settings.topic(&["message"]), content),
            binary,
            transactions: transaction_topic(settings.topic(&[config.string("topic.transaction")])),
            heartbeats: heartbeat_topic(
                [heartbeats, prefix].join(config.string("topic.delimiter")),
            ),
        }
    }

    /// Emits Debezium's read event (`op` is `r`) for a row of a snapshot. `place` is the value of
    /// the event's `source.snapshot` field, such as `first` or `last`.
    pub(super) fn emit_snapshot_row(
        &mut self,
        table: &Table,
        key: SchemaAndValue,
        value: Value,
        place: &str,
    ) {
        let source = self.source_block(&table.names, place.into());
        self.push(
            table,
            key,
            [Value::Null, value, source, Value::Null],
            "r",
            None,
        );
    }

    /// Emits the change event, with the operation `c`, for the row `new` that was inserted into
    /// `table`.
    pub(super) fn insert(&mut self, table: &Table, new: &[Datum<'_>]) -> Result<()> {
        self.emit_change(
            table,
            table.key(new)?,
            [Value::Null, table.value(new)?],
            "c",
            None,
        );
        Ok(())
    }

    /// Emits the event for an updated row. A change of the key becomes a delete and an insert, so
    /// that compaction forgets the old key.
    pub(super) fn update(
        &mut self,
        table: &Table,
        old: Option<&[Datum<'_>]>,
        new: &[Datum<'_>],
    ) -> Result<()> {
        let key = table.key(new)?;
        let after = table.value(new)?;
        let before = old
            .map(|old| table.value(old))
            .transpose()?
            .unwrap_or_default();
        let old_key = old
            .filter(|old| table.has_key(old))
            .map(|old| table.key(old))
            .transpose()?;
        let header = |key: &str, data: &SchemaAndValue| {
            Some(Header {
                key: key.to_owned(),
                data: data.clone(),
            })
        };

        let count = self.records.len();
        match old_key.filter(|old_key| old_key.value != key.value) {
            Some(old_key) => {
                let to_new = header("__debezium.newkey", &key);
                let to_old = header("__debezium.oldkey", &old_key);
                self.emit_change(table, old_key, [before, Value::Null], "d", to_new);

                self.emit_change(table, key, [Value::Null, after], "c", to_old);
            }
            None if self.skips_unchanged && before == after => {}
            None => self.emit_change(table, key, [before, after], "u", None),
        }

        let lacked = table.unchanged_columns(new);
        if !lacked.is_empty()
            && let Some(event) = self.records[count..].last_mut()
            && event.value.get("after").is_some_and(|row| !row.is_null())
        {
            event
                .headers
                .push(change_header(ChangeKind::Partial(&lacked.join(","))));
        }
        Ok(())
    }

    /// Emits the change event for the deleted row `old`. Fails if the write-ahead log lacks the
    /// row's key, unless deletes are skipped.
    pub(super) fn delete(&mut self, table: &Table, old: &[Datum<'_>]) -> Result<()> {
        if !table.has_key(old) && !self.skips("d") {
            let name = table.relation.full_name();
            return Err(Error::setting(
                "message.key.columns",
                format!(
                    "A row of {name} was deleted, and the log lacks its key. Name the columns of the replica \
                 identity as the key, or set skipped.operations=d. ALTER TABLE {name} REPLICA IDENTITY FULL \
                 covers later deletes."
                ),
            ));
        }

        self.emit_change(
            table,
            table.key(old)?,
            [table.value(old)?, Value::Null],
            "d",
            None,
        );
        Ok(())
    }

    /// Returns whether `skipped.operations` lists this operation code.
    pub(super) fn skips(&self, operation: &str) -> bool {
        self.skipped.contains(operation)
    }

    /// Emits the change event for a `TRUNCATE` of the table.
    pub(super) fn truncate(&mut self, table: &Table) {
        self.emit_change(
            table,
            table.truncate_key(),
            [Value::Null, Value::Null],
            "t",
            Some(table_header(TRUNCATE_HEADER, table)),
        );
    }

    /// Emits a row's change event, unless the connector is configured to skip `operation`. That is
    /// a Debezium code, such as `d` for a delete. A delete is followed by a tombstone if so
    /// configured.
    fn emit_change(
        &mut self,
        table: &Table,
        key: SchemaAndValue,
        [before, after]: [Value; 2],
        operation: &str,
        header: Option<Header>,
    ) {
        if self.skips(operation) {
            return;
        }

        let transaction = self.count_event(|| table.relation.full_name());
        self.push(
            table,
            key,
            [
                before,
                after,
                self.source_block(&table.names, self.no_snapshot.clone()),
                transaction,
            ],
            operation,
            header,
        );

        if let Some(delete) = self.records.last()
            && operation == "d"
            && self.writes_tombstones
        {
            let mut tombstone = Record::new(delete.topic.clone(), SchemaAndValue::NULL)
                .with_key(delete.key.clone());
            tombstone.headers.clone_from(&delete.headers);
            self.records.push(tombstone);
        }
    }

    /// Queues a Debezium change event for the table's topic. `start` holds the event's first four
    /// fields: `before`, `after`, `source` and `transaction`.
    fn push(
        &mut self,
        table: &Table,
        key: SchemaAndValue,
        start: [Value; 4],
        operation: &str,
        header: Option<Header>,
    ) {
        let envelope = Value::Struct(with_operation_and_time(start, operation));
        let mut record = Record::new(
            table.topic.clone(),
            SchemaAndValue::new(table.envelope.clone(), envelope),
        )
        .with_key(key);
        record.headers = header
            .into_iter()
            .chain(self.headers.iter().cloned())
            .collect();
        match operation {
            "t" => record.headers.push(change_header(ChangeKind::Truncate)),
            "d" if !self.writes_tombstones => {
                record.headers.push(change_header(ChangeKind::Delete));
            }
            _ => {}
        }
        // A copy has to know which rows a TRUNCATE removes, whatever transforms have done to them.
        if !self.skips("t") {
            record.headers.push(table_header(TABLE_HEADER, table));
        }
        self.records.push(record);
    }

    /// Builds the field values of a Debezium change event that has no transaction metadata. `names`
    /// is `[schema, table]`, and `rows` is `[before, after]`.
    pub(super) fn envelope_fields(
        &self,
        names: &[Value; 2],
        rows: [Value; 2],
        operation: &str,
    ) -> Vec<Value> {
        let snapshot = if operation == "r" {
            "true".into()
        } else {
            self.no_snapshot.clone()
        };
        let [before, after] = rows;
        with_operation_and_time(
            [
                before,
                after,
                self.source_block(names, snapshot),
                Value::Null,
            ],
            operation,
        )
    }

    /// Emits the event for a logical decoding message.
    pub(super) fn message(&mut self, prefix: &str, content: &[u8]) {
        let transaction = if self.source.xid.is_some() {
            self.count_event(String::new)
        } else {
            Value::Null
        };
        let message = Value::Struct(vec![prefix.into(), self.binary.value(content.to_vec())]);
        let source = self.source_block(&["".into(), "".into()], self.no_snapshot.clone());
        let value = vec![
            "m".into(),
            (now_nanos() / 1_000_000).into(),
            source,
            transaction,
            message,
        ];
        self.records
            .push(self.messages.record(prefix.into(), value));
    }

    /// Emits a transaction's `BEGIN` event, if transaction metadata is enabled.
    pub(super) fn begin(&mut self) {
        if let Some(counts) = &mut self.counts {
            counts.clear();
            self.transaction("BEGIN", Value::Null, Value::Null);
        }
    }

    /// Emits a transaction's `END` event with its event counts, if transaction metadata is enabled.
    pub(super) fn commit(&mut self) {
        let Some(counts) = &mut self.counts else {
            return;
        };
        java::sort_as_hash_map(counts, 16, |(table, _)| java::string_hash(table));
        let total: i64 = counts.iter().map(|(_, count)| count).sum();
        let tables = counts
            .drain(..)
            .map(|(table, count)| Value::Struct(vec![table.into(), count.into()]))
            .collect();
        self.transaction("END", total.into(), Value::Array(tables));
    }

    /// Emits a record to the transaction metadata topic when a source transaction begins or ends.
    /// `count` is its number of change events, and `tables` has the number for each table.
    fn transaction(&mut self, status: &str, count: Value, tables: Value) {
        let value = vec![
            status.into(),
            self.transaction_id(),
            count,
            tables,
            (self.source.time / 1000).into(),
        ];
        self.records
            .push(self.transactions.record(self.transaction_id(), value));
    }

    /// Queues a record with the current time for partition 0 of the heartbeat topic.
    pub(super) fn heartbeat(&mut self) {
        let [_, _, name, _] = &self.constants;
        let mut record = self
            .heartbeats
            .record(name.clone(), vec![(now_nanos() / 1_000_000).into()]);
        record.partition = Some(0);
        self.records.push(record);
    }

    /// Numbers a change event within its transaction, both overall and for its table. Returns the
    /// numbers as the event's `transaction` field, which is null without
    /// `provide.transaction.metadata`.
    fn count_event(&mut self, table: impl FnOnce() -> String) -> Value {
        let Some(counts) = &mut self.counts else {
            return Value::Null;
        };
        let table = table();
        let index = counts
            .iter()
            .position(|(known, _)| *known == table)
            .unwrap_or_else(|| {
                counts.push((table, 0));
                counts.len() - 1
            });
        counts[index].1 += 1;

        let of_table = counts[index].1;
        let total = counts.iter().map(|(_, count)| count).sum::<i64>();
        Value::Struct(vec![self.transaction_id(), total.into(), of_table.into()])
    }

    /// Returns the current transaction's id in Debezium's form, `XID:LSN`.
    fn transaction_id(&self) -> Value {
        format!(
            "{}:{}",
            self.source.xid.unwrap_or_default(),
            self.source.lsn
        )
        .into()
    }

    /// Builds the `source` field of a Debezium change event, which names the table and the current
    /// position in PostgreSQL's write-ahead log.
    fn source_block(&self, [schema, table]: &[Value; 2], snapshot: Value) -> Value {
        let SourceInfo {
            time,
            xid,
            lsn,
            last_commit,
            origin,
        } = &self.source;
        let [version, connector, name, database] = self.constants.clone();
        let sequence = match last_commit {
            Some(last_commit) => format!("[\"{last_commit}\",\"{lsn}\"]"),
            None => format!("[null,\"{lsn}\"]"),
        };

        let (origin, origin_lsn) = origin
            .clone()
            .map(|(name, lsn)| (name, lsn.cast_signed()))
            .unzip();
        let [millis, micros, nanos, lsn] = [
            time / 1000,
            *time,
            time.saturating_mul(1000),
            lsn.cast_signed(),
        ]
        .map(Value::Int64);
        Value::Struct(vec![
            version,
            connector,
            name,
            millis,
            snapshot,
            database,
            sequence.into(),
            micros,
            nanos,
            schema.clone(),
            table.clone(),
            (*xid).into(),
            lsn,
            Value::Null,
            origin.into(),
            origin_lsn.into(),
        ])
    }
}

/// Builds the header that tells the brokers how to compact an event.
pub(super) fn change_header(kind: ChangeKind<'_>) -> Header {
    Header {
        key: CHANGE_HEADER.to_owned(),
        data: SchemaAndValue::new(Schema::string(), kind.to_text()),
    }
}

/// Builds a header whose value names `table`.
fn table_header(key: &str, table: &Table) -> Header {
    Header {
        key: key.to_owned(),
        data: SchemaAndValue::new(Schema::string(), Arc::clone(&table.id)),
    }
}

/// Builds the field values of a Debezium change event. `start` holds the first four: `before`,
/// `after`, `source` and `transaction`. They are followed by `operation` and the current time in
/// ms, µs and ns.
fn with_operation_and_time(start: [Value; 4], operation: &str) -> Vec<Value> {
    let [before, after, source, transaction] = start;
    let nanos = now_nanos();
    let [millis, micros, nanos] = [nanos / 1_000_000, nanos / 1000, nanos].map(Value::Int64);
    vec![
        before,
        after,
        source,
        transaction,
        operation.into(),
        millis,
        micros,
        nanos,
    ]
}

/// Returns the wall-clock time in nanoseconds since 1970.
pub(super) fn now_nanos() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_nanos() as i64)
}

/// Returns the schema of an optional `INT64`.
fn optional_int64() -> Schema {
    Schema::int64().optional()
}

/// Builds a named Connect struct schema for Debezium's events, with the schema version set to 1.
fn named_struct<const N: usize>(name: &str, fields: [(&str, Schema); N]) -> Schema {
    Schema::structure(fields).with_name(name).with_version(1)
}

/// Builds the schema of a change event for the given row schema.
pub(super) fn envelope_schema(row: Schema) -> Schema {
    let rows = [("before", row.clone()), ("after", row)];
    let about = [
        ("source", source_schema()),
        ("transaction", transaction_schema()),
        ("op", Schema::string()),
    ];
    let times = ["ts_ms", "ts_us", "ts_ns"].map(|name| (name, optional_int64()));
    Schema::structure(rows.into_iter().chain(about).chain(times)).with_version(2)
}

/// Returns the schema of the `source` field in Debezium's change events for PostgreSQL.
fn source_schema() -> Schema {
    let places =
        "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";
    let fields = [
        ("version", Schema::string()),
        ("connector", Schema::string()),
        ("name", Schema::string()),
        ("ts_ms", Schema::int64()),
        (
            "snapshot",
            types::enumeration(places).optional().with_default("false"),
        ),
        ("db", Schema::string()),
        ("sequence", Schema::string().optional()),
        ("ts_us", optional_int64()),
        ("ts_ns", optional_int64()),
        ("schema", Schema::string()),
        ("table", Schema::string()),
        ("txId", optional_int64()),
        ("lsn", optional_int64()),
        ("xmin", optional_int64()),
        ("origin", Schema::string().optional()),
        ("origin_lsn", optional_int64()),
    ];
    named_struct("io.debezium.connector.postgresql.Source", fields)
}

/// Returns the schema of a Debezium change event's `transaction` field.
fn transaction_schema() -> Schema {
    let fields = [
        ("id", Schema::string()),
        ("total_order", Schema::int64()),
        ("data_collection_order", Schema::int64()),
    ];
    named_struct("event.block", fields).optional()
}

/// Describes the topic for logical decoding messages, whose payloads have the schema `content`.
fn message_topic(name: String, content: Schema) -> AuxiliaryTopic {
    let prefix = || ("prefix", Schema::string().optional());
    let fields = [
        ("op", Schema::string()),
        ("ts_ms", optional_int64()),
        ("source", source_schema()),
        ("transaction", transaction_schema()),
        (
            "message",
            named_struct(
                "io.debezium.connector.postgresql.Message",
                [prefix(), ("content", content.optional())],
            ),
        ),
    ];
    AuxiliaryTopic {
        name: name.into(),
        key: named_struct("io.debezium.connector.postgresql.MessageKey", [prefix()]),
        value: named_struct("io.debezium.connector.postgresql.MessageValue", fields),
    }
}

/// Describes Debezium's transaction metadata topic: its name, and its key and value schemas.
fn transaction_topic(name: String) -> AuxiliaryTopic {
    let table = named_struct(
        "event.collection",
        [
            ("data_collection", Schema::string()),
            ("event_count", Schema::int64()),
        ],
    );
    let fields = [
        ("status", Schema::string()),
        ("id", Schema::string()),
        ("event_count", optional_int64()),
        (
            "data_collections",
            Schema::array(table.optional()).optional(),
        ),
        ("ts_ms", Schema::int64()),
    ];

    AuxiliaryTopic {
        name: name.into(),
        key: named_struct(
            "io.debezium.connector.common.TransactionMetadataKey",
            [("id", Schema::string())],
        ),
        value: named_struct(
            "io.debezium.connector.common.TransactionMetadataValue",
            fields,
        ),
    }
}

/// Describes the heartbeat topic `name`, with Debezium's key and value schemas.
fn heartbeat_topic(name: String) -> AuxiliaryTopic {
    AuxiliaryTopic {
        name: name.into(),
        key: named_struct(
            "io.debezium.connector.common.ServerNameKey",
            [("serverName", Schema::string())],
        ),
        value: named_struct(
            "io.debezium.connector.common.Heartbeat",
            [("ts_ms", Schema::int64())],
        ),
    }
}

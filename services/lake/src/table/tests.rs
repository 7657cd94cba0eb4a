use std::collections::BTreeMap;
use std::sync::Mutex;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int64Type;
use async_trait::async_trait;
use iceberg::spec::{PartitionSpec, SortOrder, TableMetadataBuildResult, Transform};
use ottla_kafka::ConsumerRecord;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use tempfile::TempDir;

use super::*;
use crate::columns::{KAFKA, TIMESTAMP, first_schema};
use crate::fuzz::record;
use crate::settings::{Mode, TableSettings};
use crate::state::Status;
use crate::writer::{Retention, TopicTables};

const DAY_MS: i64 = 86_400_000;
/// The places of a topic's two tables.
const RECORDS: usize = 0;
const ERRORS: usize = 1;

#[derive(Debug, Default)]
struct Memory(Mutex<BTreeMap<String, Version>>);

impl Memory {
    fn swap(
        &self,
        name: &TableName,
        base: Option<&Version>,
        metadata: TableMetadata,
    ) -> Result<Version> {
        let mut tables = self.0.lock().unwrap();
        if tables.get(&name.to_string()).map(|it| &it.location) != base.map(|it| &it.location) {
            return Err(Error::Conflict);
        }
        let version = Version {
            location: FileName::new(&metadata).to_string(),
            metadata,
            references: HashMap::new(),
        };
        tables.insert(name.to_string(), version.clone());
        Ok(version)
    }
}

#[async_trait]
impl Catalog for Memory {
    async fn load(&self, name: &TableName) -> Result<Option<Version>> {
        Ok(self.0.lock().unwrap().get(&name.to_string()).cloned())
    }

    async fn create(&self, name: &TableName, schema: Schema, folder: String) -> Result<Version> {
        let spec = PartitionSpec::unpartition_spec();
        let order = SortOrder::unsorted_order();
        let builder = TableMetadataBuilder::new(
            schema,
            spec,
            order,
            folder,
            FormatVersion::V2,
            HashMap::new(),
        )?;
        self.swap(name, None, builder.build()?.metadata)
    }

    async fn commit(
        &self,
        name: &TableName,
        base: &Version,
        next: TableMetadataBuildResult,
    ) -> Result<Version> {
        self.swap(name, Some(base), next.metadata)
    }

    async fn drop_table(&self, name: &TableName) -> Result {
        self.0.lock().unwrap().remove(&name.to_string());
        Ok(())
    }
}

struct Scene {
    home: TableContext,
    directory: TempDir,
}

impl Scene {
    fn new(retention: Duration) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let warehouse = Warehouse::in_directory(directory.path(), true).unwrap();
        Self {
            home: TableContext {
                catalog: Arc::new(Memory::default()),
                warehouse,
                retention,
                state_dir: directory.path().join(".state"),
            },
            directory,
        }
    }

    async fn writer(&self, mode: Mode) -> TopicTables {
        self.writer_with(TableSettings {
            mode: Some(mode),
            partitions: vec![(TIMESTAMP.into(), Transform::Day)],
            ..TableSettings::default()
        })
        .await
    }

    async fn writer_with(&self, settings: TableSettings) -> TopicTables {
        let mut tables = TopicTables::open(&self.home, "orders", settings, None)
            .await
            .unwrap();
        tables.resume("id", &[0], Retention::default()).unwrap();
        tables
    }

    async fn table(&self, which: usize) -> Table {
        Table::open(
            &self.home,
            TableName::records_and_errors("orders", None)[which].clone(),
            first_schema(&[]).unwrap(),
            false,
        )
        .await
        .unwrap()
    }

    async fn files(&self, which: usize) -> Vec<DataFile> {
        let mut files = Vec::new();
        for manifest in &self.table(which).await.manifests {
            let entries = manifests::live_entries(&self.home.warehouse, manifest)
                .await
                .unwrap();
            files.extend(entries.into_iter().map(|entry| entry.data_file));
        }
        files
    }

    async fn offsets(&self, which: usize) -> Vec<i64> {
        let mut offsets = Vec::new();
        for file in self.files(which).await {
            let bytes = self.home.warehouse.get(file.file_path()).await.unwrap();
            for batch in ParquetRecordBatchReaderBuilder::try_new(bytes)
                .unwrap()
                .build()
                .unwrap()
            {
                let batch = batch.unwrap();
                let column = batch[KAFKA].as_struct().column_by_name("offset").unwrap();
                offsets.extend(column.as_primitive::<Int64Type>().values());
            }
        }
        offsets.sort_unstable();
        offsets
    }

    fn data_files_on_disk(&self) -> usize {
        std::fs::read_dir(self.directory.path().join("kafka/orders/data"))
            .unwrap()
            .count()
    }
}

async fn write(writer: &mut TopicTables, first: i64, values: &[&str]) {
    let records: Vec<_> = (first..)
        .zip(values)
        .map(|(offset, value)| record(offset, value.as_bytes()))
        .collect();
    writer.write(&records).await.unwrap().unwrap();
}

#[tokio::test]
async fn of_two_writers_from_the_same_offsets_only_one_commits() {
    let scene = Scene::new(Duration::MAX);
    let mut first = scene.writer(Mode::Json).await;
    let mut second = scene.writer(Mode::Json).await;
    for writer in [&mut first, &mut second] {
        write(writer, 0, &["{}", "bad", "{}"]).await;
    }

    first.commit().await.unwrap();
    assert!(matches!(second.commit().await, Err(Error::Conflict)));
    assert_eq!(
        (scene.offsets(RECORDS).await, scene.offsets(ERRORS).await),
        (vec![0, 2], vec![1])
    );
    assert_eq!(scene.writer(Mode::Json).await.progress.offsets, [3]);
}

#[tokio::test]
async fn a_record_stays_among_the_errors_after_an_end_between_the_two_commits() {
    let scene = Scene::new(Duration::MAX);
    let mut ended = scene.writer(Mode::Json).await;
    write(&mut ended, 0, &["{}", "bad", "{}", "bad"]).await;
    ended.commit_errors().await.unwrap();

    // The verdicts may differ at the second reading, as when a registry has changed.
    let mut next = scene.writer(Mode::Json).await;
    write(&mut next, 0, &["{}", "{}", "bad", "bad"]).await;
    next.commit().await.unwrap();
    assert_eq!(
        (scene.offsets(RECORDS).await, scene.offsets(ERRORS).await),
        (vec![0], vec![1, 2, 3])
    );
}

#[tokio::test]
async fn files_of_older_schemas_are_merged_and_then_deleted() {
    let scene = Scene::new(Duration::ZERO);
    let mut writer = scene.writer(Mode::Json).await;
    for offset in 0..10 {
        write(
            &mut writer,
            offset,
            &[&format!(
                r#"{{"l":[{{"f{offset}":{offset}}}],"g{offset}":"x"}}"#
            )],
        )
        .await;
        writer.commit().await.unwrap();
    }

    let foreign = scene
        .directory
        .path()
        .join("kafka/orders/data/00001-0-of-spark.parquet");
    std::fs::write(&foreign, "").unwrap();
    writer.maintain().await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    writer.maintain().await.unwrap();

    let table = scene.table(RECORDS).await;
    assert_eq!(
        table
            .metadata()
            .current_snapshot()
            .unwrap()
            .summary()
            .operation,
        Operation::Replace
    );
    assert_eq!(
        (
            table.metadata().snapshots().len(),
            table.totals().0,
            table.totals().1
        ),
        (1, 10, 1)
    );

    assert_eq!(
        table.totals().2,
        scene.files(RECORDS).await[0].file_size_in_bytes()
    );
    assert_eq!(scene.offsets(RECORDS).await, Vec::from_iter(0..10));
    assert!(scene.data_files_on_disk() == 2 && foreign.exists());
}

#[tokio::test]
async fn a_file_is_not_deleted_while_its_writer_could_still_commit_it() {
    let scene = Scene::new(Duration::ZERO);
    let mut paused = DataFiles::default();
    let mut table = scene.table(RECORDS).await;
    let mut columns = crate::columns::Columns::for_table(table.metadata(), true).unwrap();
    columns.end_row("id", &record(0, b""));
    let (schema, batch) = columns.take_batch().unwrap();
    paused.write(&table, schema, batch).await.unwrap();
    paused.close_all(&table).await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    table.sweep().await.unwrap();
    assert_eq!(scene.data_files_on_disk(), 1);

    table
        .append(&mut DataFiles::default(), HashMap::new(), None)
        .await
        .unwrap();
    table.sweep().await.unwrap();
    assert!(!scene.directory.path().join("kafka/orders/data").exists());
}

#[tokio::test]
async fn each_file_has_the_rows_of_one_day() {
    let scene = Scene::new(Duration::MAX);
    let mut writer = scene.writer(Mode::Raw).await;
    let times = [0, DAY_MS, DAY_MS - 1, -1, i64::MAX];
    let records = (0..).zip(times).map(|(offset, timestamp)| ConsumerRecord {
        timestamp,
        ..record(offset, b"x")
    });
    writer
        .write(&records.collect::<Vec<_>>())
        .await
        .unwrap()
        .unwrap();

    writer.commit().await.unwrap();
    let day = |file: &DataFile| {
        file.partition()[0]
            .as_ref()
            .and_then(|it| it.as_primitive_literal())
    };
    let days: Vec<_> = scene
        .files(RECORDS)
        .await
        .iter()
        .map(|it| format!("{:?} {}", day(it), it.record_count()))
        .collect();
    assert_eq!(days, ["None 2", "Some(Int(0)) 2", "Some(Int(1)) 1"]);
}

#[tokio::test]
async fn small_manifests_are_merged() {
    let scene = Scene::new(Duration::ZERO);
    let mut writer = scene.writer(Mode::Raw).await;
    for offset in 0..102 {
        write(&mut writer, offset, &["x"]).await;
        writer.commit().await.unwrap();
    }
    assert_eq!(scene.table(RECORDS).await.manifests.len(), 2);
    assert_eq!(scene.offsets(RECORDS).await, Vec::from_iter(0..102));
}

#[tokio::test]
async fn a_key_has_one_row_through_merges_and_restarts() {
    let scene = Scene::new(Duration::MAX);
    let mut rng = ottla_base::rng::Rng::from_seed(71);
    let mut keys = BTreeMap::new();
    let settings = TableSettings {
        keeps_latest: true,
        ..TableSettings::default()
    };
    let mut writer = scene.writer_with(settings.clone()).await;

    for offset in 0..1_000 {
        let key = rng.below(60).to_string();
        let is_deleted = rng.chance(1, 4);
        let value = (!is_deleted).then(|| "{}".into());
        writer
            .write(&[ConsumerRecord {
                key: Some(key.clone().into()),
                value,
                ..record(offset, b"")
            }])
            .await
            .unwrap()
            .unwrap();

        keys.insert(key, is_deleted);
        if offset % 25 == 24 {
            writer.commit().await.unwrap();
            writer.maintain().await.unwrap();
            if rng.chance(1, 8) {
                writer = scene.writer_with(settings.clone()).await;
            }
            let table = scene.table(RECORDS).await;
            let rows = table.totals().0 - table.summary_count("total-position-deletes");
            assert_eq!(
                rows as usize,
                keys.values().filter(|is_deleted| !**is_deleted).count()
            );
        }
    }
}

#[tokio::test]
async fn retention_takes_the_old_rows_of_a_file() {
    let scene = Scene::new(Duration::MAX);
    let mut writer = scene
        .writer_with(TableSettings {
            retention_ms: Some(DAY_MS),
            ..TableSettings::default()
        })
        .await;

    for (first, times) in [(0, [0, now_ms(), -1]), (3, [0, 1, 2])] {
        let records = (first..)
            .zip(times)
            .map(|(offset, timestamp)| ConsumerRecord {
                timestamp,
                ..record(offset, b"x")
            });
        writer
            .write(&records.collect::<Vec<_>>())
            .await
            .unwrap()
            .unwrap();
        writer.commit().await.unwrap();
        writer.maintain().await.unwrap();
        assert_eq!(scene.offsets(RECORDS).await, [1, 2]);
    }
}

fn keyed(offset: i64, key: &str, value: Option<&str>) -> ConsumerRecord {
    let value = value.map(|text| text.to_owned().into());
    ConsumerRecord {
        key: Some(key.to_owned().into()),
        value,
        ..record(offset, b"")
    }
}

fn described(writer: &TopicTables) -> Status {
    let mut status = Status::default();
    writer.describe(&mut status);
    status
}

fn latest() -> TableSettings {
    TableSettings {
        keeps_latest: true,
        ..TableSettings::default()
    }
}

#[tokio::test]
async fn an_index_is_kept_only_for_the_snapshot_at_which_its_writer_stopped() {
    let scene = Scene::new(Duration::MAX);
    let mut writer = scene.writer_with(latest()).await;
    writer
        .write(&Vec::from_iter(
            (0..40).map(|it| keyed(it, &it.to_string(), Some("{}"))),
        ))
        .await
        .unwrap()
        .unwrap();
    writer.commit().await.unwrap();

    let mut rival = scene.writer_with(latest()).await;
    writer.close().unwrap();

    // A writer that built its index again would miss the data file.
    let data = scene.directory.path().join("kafka/orders/data");
    std::fs::rename(&data, data.with_extension("away")).unwrap();
    let mut writer = scene.writer_with(latest()).await;
    std::fs::rename(data.with_extension("away"), &data).unwrap();
    writer
        .write(&[keyed(40, "7", None)])
        .await
        .unwrap()
        .unwrap();
    assert_eq!(described(&writer).rows, 40);

    drop(writer);

    scene.writer_with(latest()).await.close().unwrap();
    rival
        .write(&[keyed(40, "7", None), keyed(41, "new", Some("{}"))])
        .await
        .unwrap()
        .unwrap();
    rival.commit().await.unwrap();

    let mut writer = scene.writer_with(latest()).await;
    writer
        .write(&[keyed(42, "new", None), keyed(43, "8", Some("{}"))])
        .await
        .unwrap()
        .unwrap();
    writer.commit().await.unwrap();
    assert_eq!(described(&writer).rows, 39);
}

#[tokio::test]
async fn a_table_whose_last_commit_is_ahead_of_the_clock_goes_on() {
    let scene = Scene::new(Duration::ZERO);
    let mut writer = scene.writer(Mode::Json).await;
    write(&mut writer, 0, &["{}"]).await;
    writer.commit().await.unwrap();
    let mut table = scene.table(RECORDS).await;
    let mut json = serde_json::json!(table.metadata());
    json["last-updated-ms"] = (now_ms() + DAY_MS).into();
    json["snapshot-log"][0]["timestamp-ms"] = (now_ms() + DAY_MS).into();

    let next = TableMetadataBuildResult {
        metadata: serde_json::from_str(&json.to_string()).unwrap(),
        changes: Vec::new(),
        expired_metadata_logs: Vec::new(),
    };
    table.version = scene
        .home
        .catalog
        .commit(&table.name, &table.version, next)
        .await
        .unwrap();

    let columns = vec![("n".to_owned(), iceberg::spec::PrimitiveType::Long.into())];
    let mut writer = scene
        .writer_with(TableSettings {
            columns,
            ..TableSettings::default()
        })
        .await;
    write(&mut writer, 1, &[r#"{"new":1}"#]).await;
    writer.commit().await.unwrap();
    writer.maintain().await.unwrap();
    assert_eq!(scene.offsets(RECORDS).await, [0, 1]);
}

#[tokio::test]
async fn current_rows_say_that_they_may_have_missed_records_or_tombstones() {
    let compacted = Retention {
        record_ms: None,
        tombstone_ms: Some(0),
    };
    let cases = [
        (
            Retention {
                record_ms: Some(DAY_MS),
                tombstone_ms: None,
            },
            5,
            6,
            true,
        ),
        (compacted, 5, 6, false),
        // A transaction's marker leaves a gap of one offset.
        (compacted, 0, 7, false),
        (compacted, 0, 9, true),
        (
            Retention {
                tombstone_ms: Some(DAY_MS),
                ..compacted
            },
            0,
            9,
            false,
        ),
    ];

    for (retention, start, after_pause, may_differ) in cases {
        let scene = Scene::new(Duration::MAX);
        for offset in [5, after_pause] {
            let mut writer = TopicTables::open(&scene.home, "orders", latest(), None)
                .await
                .unwrap();
            writer.resume("id", &[start], retention).unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
            if offset == 9 {
                writer.note_compaction();
            }

            writer
                .write(&[keyed(offset, "key", Some("{}"))])
                .await
                .unwrap()
                .unwrap();
            writer.commit().await.unwrap();
        }

        let status = described(&scene.writer_with(latest()).await);
        assert_eq!(
            (status.may_differ, status.last_error.is_some()),
            (may_differ, may_differ),
            "{retention:?}"
        );
    }
}

#[tokio::test]
async fn an_older_record_in_another_partition_does_not_undo_a_deletion_after_a_restart() {
    let scene = Scene::new(Duration::ZERO);
    let steps = [
        (1, 20, "a", None, 0),
        (1, 20, "b", None, 0),
        (0, 10, "a", Some("{}"), 0),
        (0, 30, "b", Some("{}"), 1),
        (0, 40, "b", Some("{}"), 1),
    ];

    for (offset, (partition, timestamp, key, value, rows)) in (0..).zip(steps) {
        let mut writer = scene.writer_with(latest()).await;
        writer.resume("id", &[0, 0], Retention::default()).unwrap();
        let record = ConsumerRecord {
            partition,
            timestamp,
            ..keyed(offset, key, value)
        };
        writer.write(&[record]).await.unwrap().unwrap();
        writer.commit().await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
        writer.maintain().await.unwrap();
        assert_eq!(described(&writer).rows, rows, "offset {offset}");
    }
}

#[tokio::test]
async fn current_rows_remember_a_deletion_as_long_as_the_topic_keeps_it() {
    let retention = Retention {
        record_ms: Some(7 * DAY_MS),
        tombstone_ms: None,
    };
    for (days, rows) in [(6, 0), (8, 1)] {
        let scene = Scene::new(Duration::MAX);
        let steps = [
            (1, 20, "a", None, 0),
            (1, 20, "b", None, 0),
            (0, 10, "a", Some("{}"), rows),
        ];

        for (offset, (partition, timestamp, key, value, rows)) in (0..).zip(steps) {
            let mut writer = scene.writer_with(latest()).await;
            writer.resume("id", &[0, 0], retention).unwrap();
            writer.note_caught_up(ottla_process::now_ms() + days * DAY_MS);
            let record = ConsumerRecord {
                partition,
                timestamp,
                ..keyed(offset, key, value)
            };
            writer.write(&[record]).await.unwrap().unwrap();
            writer.commit().await.unwrap();
            assert_eq!(described(&writer).rows, rows, "after {days} days");
        }
    }
}

#[tokio::test]
async fn current_rows_say_that_their_key_has_changed() {
    let cases = [
        (r#"{"b":2,"a":null,"c":null}"#, false),
        (r#"{"a":1}"#, true),
        (r#"{"a":1,"b":1,"c":1}"#, true),
        (r#"{"a":1,"b":"1"}"#, true),
        ("plain", true),
    ];

    for (later, may_differ) in cases {
        let scene = Scene::new(Duration::MAX);
        for (offset, key) in [(0, r#"{"a":1,"b":1}"#), (1, later)] {
            let mut writer = scene.writer_with(latest()).await;
            writer
                .write(&[keyed(offset, key, Some("{}"))])
                .await
                .unwrap()
                .unwrap();
            writer.commit().await.unwrap();
        }

        assert_eq!(
            described(&scene.writer_with(latest()).await).may_differ,
            may_differ,
            "{later}"
        );
    }
}

/// An event of `ottla capture` for a table without a key, whose one column is an integer.
fn captured(
    offset: i64,
    operation: &str,
    details: serde_json::Value,
    column: &str,
) -> ConsumerRecord {
    use serde_json::json;
    let field = |name, kind| json!({"field": name, "type": kind, "optional": true});
    let text = json!({"type": "string"});
    let texts =
        json!({"field": "texts", "type": "map", "keys": text, "values": text, "optional": true});
    let own = [
        field("mark", "string"),
        field("sequence", "string"),
        field("lsn", "int64"),
        texts,
    ];
    let fields = json!([
        {"field": "after", "type": "struct", "fields": [field(column, "int32")]},
        field("op", "string"),
        {"field": "ottla_v1", "type": "struct", "fields": own},
    ]);

    let payload = json!({"after": {column: 1}, "op": operation, "ottla_v1": details});
    let key =
        json!({"type": "struct", "name": "t.RowDigest", "fields": [field("digest", "string")]});
    let key = json!({"schema": key, "payload": {"digest": "1"}});
    let value = json!({"schema": {"type": "struct", "fields": fields}, "payload": payload});
    keyed(offset, &key.to_string(), Some(&value.to_string()))
}

#[tokio::test]
async fn equal_captured_rows_count_once_each_and_a_new_copy_waits_for_its_end() {
    use serde_json::json;
    let scene = Scene::new(Duration::MAX);
    let mut offsets = 0..;
    let mut event = |operation, details, column| {
        [captured(
            offsets.next().unwrap(),
            operation,
            details,
            column,
        )]
    };
    let mut rng = ottla_base::rng::Rng::from_seed(90);
    let mut count = 0_u64;
    let mut writer = scene.writer_with(latest()).await;

    for step in 0..120 {
        let operation = if count > 0 && rng.chance(2, 5) {
            "d"
        } else {
            "c"
        };
        count = if operation == "c" {
            count + 1
        } else {
            count - 1
        };

        for _ in 0..=rng.below(2) {
            writer
                .write(&event(
                    operation,
                    json!({"sequence": format!("{step:03}")}),
                    "a",
                ))
                .await
                .unwrap()
                .unwrap();
        }

        if step % 10 == 9 {
            writer.commit().await.unwrap();
            writer.maintain().await.unwrap();
            assert_eq!(described(&writer).rows, count);
            if rng.chance(1, 3) {
                writer = scene.writer_with(latest()).await;
            }
        }
    }

    for (operation, mark, must_wait) in [
        ("t", json!("begin"), true),
        ("r", json!(null), true),
        ("m", json!("end"), false),
    ] {
        writer
            .write(&event(operation, json!({"mark": mark}), "b"))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(writer.should_defer_commit(), must_wait);
    }

    writer.commit().await.unwrap();
    let status = described(&writer);
    assert_eq!(
        (
            status.rows,
            &*status.columns[0].name,
            &*status.columns[1].name
        ),
        (1, "b", KAFKA)
    );
}

#[tokio::test]
async fn current_rows_say_that_their_deleted_keys_are_lost() {
    let scene = Scene::new(Duration::MAX);
    for offset in 0..2 {
        let mut writer = scene.writer_with(latest()).await;
        writer.resume("id", &[0, 0], Retention::default()).unwrap();
        writer
            .write(&[keyed(offset, "a", None)])
            .await
            .unwrap()
            .unwrap();
        writer.commit().await.unwrap();
        assert_eq!(described(&writer).may_differ, offset == 1);

        let mut paths = vec![scene.directory.path().to_owned()];
        while let Some(path) = paths.pop() {
            if let Ok(entries) = path.read_dir() {
                paths.extend(entries.map(|entry| entry.unwrap().path()));
            } else if path
                .extension()
                .is_some_and(|extension| extension == "keys")
            {
                std::fs::remove_file(path).unwrap();
            }
        }
    }
}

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
use crate::catalog::{ERRORS, RECORDS};
use crate::columns::{KAFKA, TIMESTAMP, first_schema};
use crate::fuzz::record;
use crate::settings::{Mode, TableSettings};
use crate::writer::TopicTables;

const DAY_MS: i64 = 86_400_000;

#[derive(Debug, Default)]
struct Memory(Mutex<BTreeMap<String, Version>>);

impl Memory {
    fn swap(&self, name: &TableName, base: Option<&Version>, metadata: TableMetadata) -> Result<Version> {
        let mut tables = self.0.lock().unwrap();
        if tables.get(&name.to_string()).map(|it| &it.location) != base.map(|it| &it.location) {
            return Err(Error::Conflict);
        }
        let version =
            Version { location: FileName::new(&metadata).to_string(), metadata, references: HashMap::new() };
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
        let (spec, order) = (PartitionSpec::unpartition_spec(), SortOrder::unsorted_order());
        let builder =
            TableMetadataBuilder::new(schema, spec, order, folder, FormatVersion::V2, HashMap::new())?;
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
    home: Home,
    directory: TempDir,
}

impl Scene {
    fn new(retention: Duration) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let warehouse = Warehouse::in_directory(directory.path(), true).unwrap();
        Self {
            home: Home {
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
        let mut tables = TopicTables::open(&self.home, "orders", settings, None).await.unwrap();
        tables.resume("id", &[0]).unwrap();
        tables
    }

    async fn table(&self, namespace: &'static str) -> Table {
        Table::open(&self.home, TableName::new(namespace, "orders"), first_schema(&[]).unwrap(), false)
            .await
            .unwrap()
    }

    async fn files(&self, namespace: &'static str) -> Vec<DataFile> {
        let mut files = Vec::new();
        for manifest in &self.table(namespace).await.manifests {
            let entries = manifests::live_entries(&self.home.warehouse, manifest).await.unwrap();
            files.extend(entries.into_iter().map(|entry| entry.data_file));
        }
        files
    }

    async fn offsets(&self, namespace: &'static str) -> Vec<i64> {
        let mut offsets = Vec::new();
        for file in self.files(namespace).await {
            let bytes = self.home.warehouse.get(file.file_path()).await.unwrap();
            for batch in ParquetRecordBatchReaderBuilder::try_new(bytes).unwrap().build().unwrap() {
                let batch = batch.unwrap();
                let column = batch[KAFKA].as_struct().column_by_name("offset").unwrap();
                offsets.extend(column.as_primitive::<Int64Type>().values());
            }
        }
        offsets.sort_unstable();
        offsets
    }

    fn data_files_on_disk(&self) -> usize {
        std::fs::read_dir(self.directory.path().join("kafka/orders/data")).unwrap().count()
    }
}

async fn write(writer: &mut TopicTables, first: i64, values: &[&str]) {
    let records: Vec<_> =
        (first..).zip(values).map(|(offset, value)| record(offset, value.as_bytes())).collect();
    writer.write(&records).await.unwrap().unwrap();
}

#[tokio::test]
async fn of_two_writers_from_the_same_offsets_only_one_commits() {
    let scene = Scene::new(Duration::MAX);
    let (mut first, mut second) = (scene.writer(Mode::Json).await, scene.writer(Mode::Json).await);
    for writer in [&mut first, &mut second] {
        write(writer, 0, &["{}", "bad", "{}"]).await;
    }
    first.commit().await.unwrap();
    assert!(matches!(second.commit().await, Err(Error::Conflict)));
    assert_eq!((scene.offsets(RECORDS).await, scene.offsets(ERRORS).await), (vec![0, 2], vec![1]));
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
    assert_eq!((scene.offsets(RECORDS).await, scene.offsets(ERRORS).await), (vec![0], vec![1, 2, 3]));
}

#[tokio::test]
async fn files_of_older_schemas_are_merged_and_then_deleted() {
    let scene = Scene::new(Duration::ZERO);
    let mut writer = scene.writer(Mode::Json).await;
    for offset in 0..10 {
        write(&mut writer, offset, &[&format!(r#"{{"l":[{{"f{offset}":{offset}}}],"g{offset}":"x"}}"#)])
            .await;
        writer.commit().await.unwrap();
    }
    let foreign = scene.directory.path().join("kafka/orders/data/00001-0-of-spark.parquet");
    std::fs::write(&foreign, "").unwrap();
    writer.maintain().await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    writer.maintain().await.unwrap();
    let table = scene.table(RECORDS).await;
    assert_eq!(table.metadata().current_snapshot().unwrap().summary().operation, Operation::Replace);
    assert_eq!((table.metadata().snapshots().len(), table.totals().0, table.totals().1), (1, 10, 1));
    assert_eq!(table.totals().2, scene.files(RECORDS).await[0].file_size_in_bytes());
    assert_eq!(scene.offsets(RECORDS).await, Vec::from_iter(0..10));
    assert!(scene.data_files_on_disk() == 2 && foreign.exists());
}

#[tokio::test]
async fn a_file_is_not_deleted_while_its_writer_could_still_commit_it() {
    let scene = Scene::new(Duration::ZERO);
    let (mut paused, mut table) = (DataFiles::default(), scene.table(RECORDS).await);
    let mut columns = crate::columns::Columns::of_table(table.metadata(), true).unwrap();
    columns.end_row("id", &record(0, b""));
    paused.write(&table, columns.take_batch().unwrap()).await.unwrap();
    paused.close_all(&table).await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    table.sweep().await.unwrap();
    assert_eq!(scene.data_files_on_disk(), 1);
    table.append(&mut DataFiles::default(), HashMap::new(), None).await.unwrap();
    table.sweep().await.unwrap();
    assert!(!scene.directory.path().join("kafka/orders/data").exists());
}

#[tokio::test]
async fn each_file_has_the_rows_of_one_day() {
    let scene = Scene::new(Duration::MAX);
    let mut writer = scene.writer(Mode::Raw).await;
    let times = [0, DAY_MS, DAY_MS - 1, -1, i64::MAX];
    let records =
        (0..).zip(times).map(|(offset, timestamp)| ConsumerRecord { timestamp, ..record(offset, b"x") });
    writer.write(&records.collect::<Vec<_>>()).await.unwrap().unwrap();
    writer.commit().await.unwrap();
    let day = |file: &DataFile| file.partition()[0].as_ref().and_then(|it| it.as_primitive_literal());
    let days: Vec<_> =
        scene.files(RECORDS).await.iter().map(|it| format!("{:?} {}", day(it), it.record_count())).collect();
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
    let (scene, mut rng, mut keys) =
        (Scene::new(Duration::MAX), ottla_base::rng::Rng::from_seed(71), BTreeMap::new());
    let settings = TableSettings { keeps_latest: true, ..TableSettings::default() };
    let mut writer = scene.writer_with(settings.clone()).await;
    for offset in 0..1_000 {
        let (key, is_deleted) = (rng.below(60).to_string(), rng.chance(1, 4));
        let value = (!is_deleted).then(|| "{}".into());
        writer
            .write(&[ConsumerRecord { key: Some(key.clone().into()), value, ..record(offset, b"") }])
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
            assert_eq!(rows as usize, keys.values().filter(|is_deleted| !**is_deleted).count());
        }
    }
}

#[tokio::test]
async fn retention_takes_the_old_rows_of_a_file() {
    let scene = Scene::new(Duration::MAX);
    let mut writer =
        scene.writer_with(TableSettings { retention_ms: Some(DAY_MS), ..TableSettings::default() }).await;
    for (first, times) in [(0, [0, now_ms(), -1]), (3, [0, 1, 2])] {
        let records = (first..)
            .zip(times)
            .map(|(offset, timestamp)| ConsumerRecord { timestamp, ..record(offset, b"x") });
        writer.write(&records.collect::<Vec<_>>()).await.unwrap().unwrap();
        writer.commit().await.unwrap();
        writer.maintain().await.unwrap();
        assert_eq!(scene.offsets(RECORDS).await, [1, 2]);
    }
}

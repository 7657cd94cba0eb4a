//! The S3 sink task, which decides when each partition's objects are rotated.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem;

use object_store::path::Path;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::host::FILTERED;
use ottla_connect_api::{
    Config, ConfigKey, Context, Error, ErrorKind, Result, SinkOffsets, SinkRecord, SinkTask,
    TopicPartition,
};
use ottla_formats::{Schema, SchemaAndValue, java};

use super::format::{Content, Format};
use super::partitioner::Partitioner;
use super::parts::{self, Part};
use super::store::{Store, Upload};

/// A partition's objects are rotated when this many are open. gzip takes 300 KB for each.
const OPEN_OBJECTS_MAX: usize = 1000;
/// A partition's objects are rotated when they buffer this many bytes, or two parts if that is
/// more.
const BUFFERED_BYTES_MAX: usize = 128 << 20;
/// A partition's objects are rotated when one has this many parts. S3 allows 10,000.
const PARTS_MAX: usize = 9000;
/// S3's maximum length of an object's name.
const NAME_BYTES_MAX: usize = 1024;
const ON_NULL: &str = "behavior.on.null.values";
const DAY_MS: i64 = 86_400_000;

/// Defines the configuration keys for the rotation and naming of objects.
pub(super) fn keys() -> [ConfigKey; 9] {
    [
        ConfigKey::int("flush.size")
            .at_least(1)
            .high()
            .doc("A partition's objects are closed after this many records."),
        ConfigKey::long("rotate.interval.ms").default(-1).high().doc(
            "They are also closed by a record that is this much later than their first, by \
             timestamp.extractor.",
        ),
        ConfigKey::long("rotate.schedule.interval.ms").default(-1).doc(
            "They are also closed by the clock, this often from midnight on. A replay may then write a \
             record into a second object.",
        ),
        ConfigKey::boolean("rotate.file.on.partition.change")
            .default(true)
            .low()
            .doc("With rotate.interval.ms, whether a record for another folder by time closes them too."),
        ConfigKey::string("schema.compatibility")
            .default("NONE")
            .one_of(&["NONE", "BACKWARD", "FORWARD", "FULL"])
            .doc("With NONE each change of the schema closes them; else only one that they cannot hold."),
        ConfigKey::string("topics.dir").default("topics").high().doc("The folder of all topics."),
        ConfigKey::string("directory.delim").default("/").doc("The text between folders."),
        ConfigKey::string("file.delim")
            .default("+")
            .doc("The text between topic, partition and offset in a name."),
        ConfigKey::int("filename.offset.zero.pad.width")
            .default(10)
            .between(0, 100)
            .low()
            .doc("The least digits of that offset."),
    ]
}

/// The parsed configuration of an S3 sink task: its file formats, its partitioner, and the limits
/// at which files are rotated.
pub(super) struct Settings {
    config: Config,
    /// The format of values, followed by those of keys and headers if they are stored.
    formats: Vec<Format>,
    partitioner: Partitioner,
    records_max: usize,
    part_bytes: usize,
    interval_ms: Option<i64>,
    schedule_ms: Option<i64>,
}

impl Settings {
    /// Parses and validates the S3 sink task's settings.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let parts = [
            (Part::Value, true),
            (Part::Key, config.boolean("store.kafka.keys")),
            (Part::Headers, config.boolean("store.kafka.headers")),
        ];
        if config.string(ON_NULL) == "write" && !config.boolean("store.kafka.keys") {
            return Err(Error::setting(
                "store.kafka.keys",
                "A tombstone is written as its key.",
            ));
        }

        let positive = |key| Some(config.long(key)).filter(|millis| *millis > 0);
        let settings = Self {
            config: config.clone(),
            formats: parts
                .into_iter()
                .filter(|(_, is_stored)| *is_stored)
                .map(|(part, _)| Format::new(config, part))
                .collect::<Result<_>>()?,
            partitioner: Partitioner::new(config)?,
            records_max: config.int("flush.size") as usize,
            part_bytes: config.int("s3.part.size") as usize,
            interval_ms: positive("rotate.interval.ms"),
            schedule_ms: positive("rotate.schedule.interval.ms"),
        };
        settings
            .path("topic", "folder", 0, 0, "")
            .map_err(|error| Error::setting("topics.dir", error.message))?;
        Ok(settings)
    }

    /// Builds an object's name, such as `topics/orders/partition=0/orders+0+0000000000.json`.
    fn path(
        &self,
        topic: &str,
        folder: &str,
        partition: i32,
        offset: i64,
        extension: &str,
    ) -> Result<Path> {
        let [top, slash, plus] =
            ["topics.dir", "directory.delim", "file.delim"].map(|key| self.config.string(key));
        let width = self.config.int("filename.offset.zero.pad.width") as usize;
        let file = format!("{topic}{plus}{partition}{plus}{offset:0width$}{extension}");
        let name = [top, topic, folder, &file]
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(slash);
        let name = name
            .split('/')
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join("/");

        match Path::parse(&name) {
            Ok(path) if name.len() <= NAME_BYTES_MAX => Ok(path),
            _ => Err(Error::record(format!(
                "{} cannot be the name of an object.",
                java::quoted(&name)
            ))),
        }
    }

    /// Returns when the S3 sink next rotates its files by the clock, or `None` without
    /// `rotate.schedule.interval.ms`. Rotations fall on multiples of that interval after midnight,
    /// and on the next midnight.
    fn next_rotation_ms(&self, now_ms: i64) -> Option<i64> {
        let since_midnight =
            (now_ms + self.partitioner.zone.offset_ms(now_ms).unwrap_or(0)).rem_euclid(DAY_MS);
        let interval = self.schedule_ms?;
        let next = (since_midnight / interval + 1).saturating_mul(interval);
        Some((now_ms - since_midnight).saturating_add(next.min(DAY_MS.max(interval))))
    }
}

/// The S3 sink task, which writes each partition's records to S3 objects.
pub(super) struct Writer {
    settings: Settings,
    store: Store,
    batches: BTreeMap<TopicPartition, Batch>,
    /// The offsets that follow the closed objects.
    closed: SinkOffsets,
    /// The current record's encoded bytes, indexed like `Settings::formats`.
    encoded: [Vec<u8>; 3],
    context: Context,
}

/// The S3 objects that are being written for one Kafka partition's records. They are all completed
/// together.
struct Batch {
    first_offset: i64,
    last_offset: i64,
    /// The first record's timestamp, if `rotate.interval.ms` is set.
    first_time: Option<i64>,
    scheduled: Option<i64>,
    topic_id: String,
    /// The schema for each format. The outer `None` means that no record has had that part yet.
    schemas: [Option<Option<Schema>>; 3],
    records: usize,
    buffered_bytes: usize,
    /// The open objects by topic, folder and format. A transform may route the records of one
    /// partition to several topics.
    objects: BTreeMap<(String, String), [Option<Object>; 3]>,
}

/// An S3 object that is still being written.
struct Object {
    content: Content,
    upload: Upload,
    parts: usize,
}

/// A record that the S3 sink has encoded but not yet appended to an S3 object. It carries its
/// destination folder, its timestamp, and whether the partition must rotate to new objects first.
struct PreparedRecord<'a> {
    /// The record's topic and folder.
    key: (String, String),
    /// The record's timestamp, if `rotate.interval.ms` is set.
    time: Option<i64>,
    parts: [Option<Cow<'a, SchemaAndValue>>; 3],
    begins_batch: bool,
}

impl Writer {
    /// Creates the S3 sink task's writer, with no uploads in progress.
    pub(super) fn new(settings: Settings, store: Store, context: &Context) -> Self {
        Self {
            settings,
            store,
            batches: BTreeMap::new(),
            closed: SinkOffsets::new(),
            encoded: Default::default(),
            context: context.clone(),
        }
    }

    /// Encodes a record and decides whether it must start new S3 objects, without closing the open
    /// objects yet. A rejected record thus never affects object boundaries, so a replay that starts
    /// after it produces the same objects.
    fn prepare<'a>(&mut self, record: &'a SinkRecord, now_ms: i64) -> Result<PreparedRecord<'a>> {
        let Settings {
            config,
            formats,
            partitioner,
            interval_ms,
            ..
        } = &self.settings;
        let has_value = !record.value.value.is_null();
        if !has_value && config.string(ON_NULL) != "write" {
            return Err(Error::record("The record has no value.").with_key(ON_NULL));
        }

        let time = interval_ms
            .map(|_| partitioner.time(record, now_ms))
            .filter(|time| has_value || time.is_ok())
            .transpose()?;
        let folder = if has_value {
            partitioner.folder(record, now_ms)?
        } else {
            config.string("tombstone.encoded.partition").to_owned()
        };
        let key = (record.topic.to_string(), folder);
        let mut parts = [0, 1, 2].map(|index| formats.get(index)?.part.of(record));
        let begins_batch = self
            .batches
            .get(&record.original_partition)
            .is_none_or(|batch| {
                let leaves_folder = match batch.objects.get(&key) {
                    Some([values, ..]) => values.is_some() != has_value,
                    None => {
                        has_value
                            && time.is_some()
                            && partitioner.is_by_time()
                            && config.boolean("rotate.file.on.partition.change")
                    }
                };
                leaves_folder
                    || self.exceeds_rotate_interval(batch, time)
                    || !self.fit_batch_schemas(&mut parts, batch)
            });

        for ((format, data), encoded) in self
            .settings
            .formats
            .iter_mut()
            .zip(&parts)
            .zip(&mut self.encoded)
        {
            encoded.clear();
            data.iter()
                .try_for_each(|data| format.encode(data, encoded))?;
        }

        Ok(PreparedRecord {
            key,
            time,
            parts,
            begins_batch,
        })
    }

    /// Tells whether a record's schemas let it join `batch`, the S3 objects being written. `parts`
    /// holds the record's value, key and headers. If only the value's schema differs, first tries
    /// to convert the value in place, unless `schema.compatibility` is `NONE`.
    fn fit_batch_schemas(
        &self,
        parts: &mut [Option<Cow<'_, SchemaAndValue>>; 3],
        batch: &Batch,
    ) -> bool {
        let differs = [0, 1, 2].map(|index| {
            parts[index]
                .as_ref()
                .zip(batch.schemas[index].as_ref())
                .is_some_and(|(data, schema)| {
                    data.schema != *schema && self.settings.formats[index].requires_single_schema()
                })
        });

        if differs == [true, false, false]
            && self.settings.config.string("schema.compatibility") != "NONE"
            && let (Some(data), Some(Some(schema))) = (&mut parts[0], &batch.schemas[0])
            && let Some(value) = data
                .schema
                .as_ref()
                .and_then(|from| parts::project(&data.value, from, schema))
        {
            *data = Cow::Owned(SchemaAndValue::new(schema.clone(), value));
            return true;
        }
        differs == [false; 3]
    }

    /// Starts one S3 object each for the record's value, key and headers, if they are to be stored.
    /// The objects are named after the record's offset.
    fn begin_objects(
        &self,
        record: &SinkRecord,
        PreparedRecord {
            key: (topic, folder),
            parts,
            ..
        }: &PreparedRecord<'_>,
    ) -> Result<[Option<Object>; 3]> {
        let partition = &record.original_partition;
        let mut objects = [None, None, None];
        let id = self.context.topic(partition).id;
        let plus = self.settings.config.string("file.delim");
        let path = |ending: &str| {
            self.settings.path(
                topic,
                folder,
                partition.partition,
                record.original_offset,
                ending,
            )
        };

        for ((format, data), object) in self.settings.formats.iter().zip(parts).zip(&mut objects) {
            let Some(data) = data else { continue };
            let paths = [
                path(&format.extension)?,
                path(&format!("{plus}{id}{}", format.extension))?,
            ];
            let content = format.begin(paths[0].as_ref(), data.schema.as_ref())?;
            *object = Some(Object {
                content,
                upload: Upload::new(
                    paths,
                    &id,
                    self.settings.config.originals().contains_key("transforms"),
                ),
                parts: 0,
            });
        }
        Ok(objects)
    }

    /// Appends a record to its partition's open S3 objects, first rotating or starting them if
    /// needed.
    fn write(&mut self, record: &SinkRecord, now_ms: i64) -> Result<()> {
        let partition = &record.original_partition;
        let prepared = self.prepare(record, now_ms)?;
        let has_objects =
            !prepared.begins_batch && self.batches[partition].objects.contains_key(&prepared.key);
        let begun = (!has_objects)
            .then(|| self.begin_objects(record, &prepared).map(Box::new))
            .transpose()?;
        let PreparedRecord {
            key,
            time,
            parts,
            begins_batch,
        } = prepared;
        if begins_batch {
            self.rotate(partition)?;
        }

        let batch = self
            .batches
            .entry(partition.clone())
            .or_insert_with(|| Batch {
                first_offset: record.original_offset,
                last_offset: record.original_offset,
                first_time: time,
                scheduled: self.settings.next_rotation_ms(now_ms),
                topic_id: self.context.topic(partition).id,
                schemas: Default::default(),
                records: 0,
                buffered_bytes: 0,
                objects: BTreeMap::new(),
            });
        batch.first_time = batch.first_time.or(time);

        let objects = batch
            .objects
            .entry(key)
            .or_insert_with(|| *begun.unwrap_or_default());
        let part_bytes = self.settings.part_bytes;
        for (index, pair) in objects.iter_mut().zip(parts).enumerate() {
            let (Some(object), Some(data)) = pair else {
                continue;
            };
            batch.schemas[index].get_or_insert_with(|| data.schema.clone());
            let before = object.content.buffered_bytes();
            object.content.append(&self.encoded[index], &data.value)?;

            while object.content.ready().len() >= part_bytes {
                // Some stores want all parts but the last to be of one size.
                let rest = object.content.ready().split_off(part_bytes);
                self.store.add_part(
                    &mut object.upload,
                    mem::replace(object.content.ready(), rest),
                )?;
                object.parts += 1;
            }
            batch.buffered_bytes =
                (batch.buffered_bytes + object.content.buffered_bytes()).saturating_sub(before);
        }

        batch.records += 1;
        batch.last_offset = record.original_offset;
        let is_full = objects
            .iter()
            .flatten()
            .any(|object| object.parts >= PARTS_MAX)
            || batch.records >= self.settings.records_max
            || batch.objects.len() >= OPEN_OBJECTS_MAX
            || batch.buffered_bytes >= BUFFERED_BYTES_MAX.max(2 * part_bytes);
        if is_full {
            self.rotate(partition)
        } else {
            Ok(())
        }
    }

    /// Returns whether `time` is at least `rotate.interval.ms` after the batch's first record.
    fn exceeds_rotate_interval(&self, batch: &Batch, time: Option<i64>) -> bool {
        let elapsed = time
            .zip(batch.first_time)
            .map(|(time, first)| time.saturating_sub(first));
        elapsed
            .zip(self.settings.interval_ms)
            .is_some_and(|(elapsed, interval)| elapsed >= interval)
    }

    /// Completes a partition's open S3 objects, and requests an offset commit. The partition's
    /// batch is removed only after all are written, so that no offset is committed past a failed
    /// upload.
    fn rotate(&mut self, partition: &TopicPartition) -> Result<()> {
        let Some(batch) = self.batches.get_mut(partition) else {
            return Ok(());
        };
        while let Some((_, objects)) = batch.objects.pop_first() {
            // The objects of keys and headers use the fallback name if that of the values does.
            let mut has_own_name = false;
            for Object {
                content,
                mut upload,
                ..
            } in objects.into_iter().flatten()
            {
                if has_own_name {
                    upload.use_fallback_name();
                }
                has_own_name = self.store.finish(upload, content.finish()?)?;
            }

            if has_own_name {
                self.context.count("renamed_objects", 1);
            }
        }

        self.closed.insert(partition.clone(), batch.last_offset + 1);
        self.batches.remove(partition);
        self.context.request_commit();
        Ok(())
    }

    /// Abandons the uploads of all the batch's objects.
    fn discard(&self, batch: Batch) {
        for object in batch.objects.into_values().flatten().flatten() {
            self.store.abort_upload(object.upload);
        }
    }
}

impl SinkTask for Writer {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let now_ms = self.context.now_ms();
        let wall_time = self
            .settings
            .partitioner
            .uses_wall_clock()
            .then_some(now_ms);
        let is_due = |batch: &Batch| {
            batch.scheduled.is_some_and(|due| now_ms >= due)
                || self.exceeds_rotate_interval(batch, wall_time)
        };
        let due: Vec<_> = self
            .batches
            .iter()
            .filter(|(_, batch)| is_due(batch))
            .map(|(partition, _)| partition.clone())
            .collect();

        due.iter()
            .try_for_each(|partition| self.rotate(partition))?;
        for record in records {
            let reports_nulls = || {
                self.settings.config.boolean("report.null.values.to.dlq")
                    && self.context.tolerates_errors()
            };
            if record.value.value.is_null()
                && self.settings.config.string(ON_NULL) == "ignore"
                && !reports_nulls()
            {
                self.context.count(FILTERED, 1);
                continue;
            }

            match self.write(record, now_ms) {
                Err(error) if error.kind == ErrorKind::Record => {
                    self.context.report(record, error)?;
                }
                written => written?,
            }
        }
        Ok(())
    }

    fn pre_commit(&mut self, current: &SinkOffsets) -> Result<SinkOffsets> {
        let written = |(partition, offset): (&TopicPartition, &i64)| {
            (
                partition.clone(),
                self.batches
                    .get(partition)
                    .map_or(*offset, |batch| batch.first_offset.min(*offset)),
            )
        };

        // After a failed put, the current offset may lie inside an object that the put has closed.
        let is_past_closed = |(partition, offset): &(&TopicPartition, &i64)| {
            self.closed
                .get(partition)
                .is_none_or(|closed| closed <= offset)
        };
        Ok(current
            .iter()
            .filter(is_past_closed)
            .map(written)
            .into_map())
    }

    fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        for partition in partitions {
            // No other task can read the records of a topic that was deleted.
            if self
                .batches
                .get(partition)
                .is_some_and(|batch| batch.topic_id != self.context.topic(partition).id)
            {
                self.rotate(partition)?;
            }

            self.closed.remove(partition);
            if let Some(batch) = self.batches.remove(partition) {
                self.discard(batch);
            }
        }
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        for batch in mem::take(&mut self.batches).into_values() {
            self.discard(batch);
        }
    }
}

//! Decides where the objects of each partition are cut.

use std::collections::BTreeMap;
use std::mem;

use object_store::path::Path;
use ottla_connect_api::{
    Config, ConfigKey, Context, Error, Result, SinkOffsets, SinkRecord, SinkTask, TopicPartition,
};
use ottla_schema::{Schema, java};

use super::format::{Content, Format};
use super::partitioner::Partitioner;
use super::store::{Store, Upload};

/// A partition's objects are cut when it has this many open. gzip takes 300 KB for each.
const OPEN_OBJECTS_MAX: usize = 1000;
/// Also when they hold this many bytes that are not uploaded, or two parts if that is more.
const BUFFERED_BYTES_MAX: usize = 128 << 20;
/// And when one has this many parts; S3 takes 10,000.
const PARTS_MAX: usize = 9000;
/// S3's limit.
const NAME_BYTES_MAX: usize = 1024;
const DAY_MS: i64 = 86_400_000;

pub(super) fn keys() -> [ConfigKey; 7] {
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

pub(super) struct Settings {
    config: Config,
    format: Format,
    partitioner: Partitioner,
    records_max: usize,
    part_bytes: usize,
    interval_ms: Option<i64>,
    schedule_ms: Option<i64>,
    ignores_nulls: bool,
}

impl Settings {
    pub(super) fn new(config: &Config) -> Result<Self> {
        let positive = |key| Some(config.long(key)).filter(|millis| *millis > 0);
        let settings = Self {
            config: config.clone(),
            format: Format::new(config)?,
            partitioner: Partitioner::new(config)?,
            records_max: config.int("flush.size") as usize,
            part_bytes: config.int("s3.part.size") as usize,
            interval_ms: positive("rotate.interval.ms"),
            schedule_ms: positive("rotate.schedule.interval.ms"),
            ignores_nulls: config.string("behavior.on.null.values") == "ignore",
        };
        settings
            .path("topic", "folder", 0, 0)
            .map_err(|error| Error::setting("topics.dir", error.message))?;
        Ok(settings)
    }

    /// `topics/orders/partition=0/orders+0+0000000000.json`
    fn path(&self, topic: &str, folder: &str, partition: i32, offset: i64) -> Result<Path> {
        let [top, slash, plus] =
            ["topics.dir", "directory.delim", "file.delim"].map(|key| self.config.string(key));
        let (width, extension) =
            (self.config.int("filename.offset.zero.pad.width") as usize, &self.format.extension);
        let file = format!("{topic}{plus}{partition}{plus}{offset:0width$}{extension}");
        let name = [top, topic, folder, &file]
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(slash);
        let name = name.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
        let path = Path::parse(&name).ok().filter(|_| name.len() <= NAME_BYTES_MAX);
        path.ok_or_else(|| Error::record(format!("{} cannot be the name of an object.", java::quoted(&name))))
    }

    /// The next multiple of the schedule's interval since midnight, or the next midnight.
    fn next_scheduled(&self, now_ms: i64) -> Option<i64> {
        let since_midnight =
            (now_ms + self.partitioner.zone.offset_ms(now_ms).unwrap_or(0)).rem_euclid(DAY_MS);
        let interval = self.schedule_ms?;
        let next = (since_midnight / interval + 1).saturating_mul(interval);
        Some((now_ms - since_midnight).saturating_add(next.min(DAY_MS.max(interval))))
    }
}

pub(super) struct Writer {
    settings: Settings,
    store: Store,
    batches: BTreeMap<TopicPartition, Batch>,
    /// The offsets that follow the closed objects.
    closed: SinkOffsets,
    encoded: Vec<u8>,
    context: Context,
}

/// The open objects of a partition. They are closed together.
struct Batch {
    first_offset: i64,
    last_offset: i64,
    /// Of the first record, if rotation goes by it.
    first_time: Option<i64>,
    scheduled: Option<i64>,
    schema: Option<Schema>,
    records: usize,
    buffered_bytes: usize,
    /// By topic and folder. A transform may have given the records of a partition several topics.
    objects: BTreeMap<(String, String), Object>,
}

struct Object {
    content: Content,
    upload: Upload,
    parts: usize,
}

impl Writer {
    pub(super) fn new(settings: Settings, store: Store, context: &Context) -> Self {
        Self {
            settings,
            store,
            batches: BTreeMap::new(),
            closed: SinkOffsets::new(),
            encoded: Vec::new(),
            context: context.clone(),
        }
    }

    /// Encodes the record, and gives its topic and folder, and its time if rotation goes by that.
    fn prepare(&mut self, record: &SinkRecord, now_ms: i64) -> Result<((String, String), Option<i64>)> {
        if record.value.value.is_null() {
            return Err(Error::record("The record has no value.").with_key("behavior.on.null.values"));
        }
        let Settings { format, partitioner, interval_ms, .. } = &mut self.settings;
        self.encoded.clear();
        format.encode(&record.value, &mut self.encoded)?;
        let time = interval_ms.map(|_| partitioner.time(record, now_ms)).transpose()?;
        Ok(((record.topic.to_string(), partitioner.folder(record, now_ms)?), time))
    }

    fn write(&mut self, record: &SinkRecord, now_ms: i64) -> Result<()> {
        let (partition, (key, time)) = (&record.original_partition, self.prepare(record, now_ms)?);
        let open = self.batches.get(partition);
        let leaves_period = |batch: &Batch| {
            time.is_some() && self.settings.partitioner.is_by_time() && !batch.objects.contains_key(&key)
        };
        let begins_batch = open.is_none_or(|batch| {
            batch.schema != record.value.schema || self.is_late(batch, time) || leaves_period(batch)
        });
        // A record that is refused must cut nothing: a replay may begin after it.
        let begins_object = begins_batch || open.is_some_and(|batch| !batch.objects.contains_key(&key));
        let path = begins_object
            .then(|| self.settings.path(&key.0, &key.1, partition.partition, record.original_offset))
            .transpose()?;
        if begins_batch {
            self.cut(partition)?;
        }
        let batch = self.batches.entry(partition.clone()).or_insert_with(|| Batch {
            first_offset: record.original_offset,
            last_offset: record.original_offset,
            first_time: time,
            scheduled: self.settings.next_scheduled(now_ms),
            schema: record.value.schema.clone(),
            records: 0,
            buffered_bytes: 0,
            objects: BTreeMap::new(),
        });
        let object = batch.objects.entry(key).or_insert_with(|| {
            let path = path.unwrap_or_default();
            Object { content: self.settings.format.begin(path.as_ref()), upload: Upload::new(path), parts: 0 }
        });
        let before = object.content.ready().len();
        object.content.append(&self.encoded)?;
        let part_bytes = self.settings.part_bytes;
        while object.content.ready().len() >= part_bytes {
            // Some stores want all parts but the last to be of one size.
            let rest = object.content.ready().split_off(part_bytes);
            self.store.add_part(&mut object.upload, mem::replace(object.content.ready(), rest))?;
            object.parts += 1;
        }
        batch.buffered_bytes = (batch.buffered_bytes + object.content.ready().len()).saturating_sub(before);
        (batch.records, batch.last_offset) = (batch.records + 1, record.original_offset);
        let is_full = object.parts >= PARTS_MAX
            || batch.records >= self.settings.records_max
            || batch.objects.len() >= OPEN_OBJECTS_MAX
            || batch.buffered_bytes >= BUFFERED_BYTES_MAX.max(2 * part_bytes);
        if is_full { self.cut(partition) } else { Ok(()) }
    }

    fn is_late(&self, batch: &Batch, time: Option<i64>) -> bool {
        let elapsed = time.zip(batch.first_time).map(|(time, first)| time.saturating_sub(first));
        elapsed.zip(self.settings.interval_ms).is_some_and(|(elapsed, interval)| elapsed >= interval)
    }

    /// The batch stays until all its objects are written, so no commit passes a failed one.
    fn cut(&mut self, partition: &TopicPartition) -> Result<()> {
        let Some(batch) = self.batches.get_mut(partition) else { return Ok(()) };
        while let Some((_, object)) = batch.objects.pop_first() {
            self.store.finish(object.upload, object.content.finish()?)?;
        }
        self.closed.insert(partition.clone(), batch.last_offset + 1);
        self.batches.remove(partition);
        self.context.request_commit();
        Ok(())
    }

    fn discard(&self, batch: Batch) {
        batch.objects.into_values().for_each(|object| self.store.abandon(object.upload));
    }
}

impl SinkTask for Writer {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let now_ms = self.context.now_ms();
        let wall_time = self.settings.partitioner.uses_wall_clock().then_some(now_ms);
        let is_due = |batch: &Batch| {
            batch.scheduled.is_some_and(|due| now_ms >= due) || self.is_late(batch, wall_time)
        };
        let due: Vec<_> = self
            .batches
            .iter()
            .filter(|(_, batch)| is_due(batch))
            .map(|(partition, _)| partition.clone())
            .collect();
        due.iter().try_for_each(|partition| self.cut(partition))?;
        for record in records {
            if self.settings.ignores_nulls && record.value.value.is_null() {
                continue;
            }
            match self.write(record, now_ms) {
                Err(error) if error.is_permanent() => self.context.report(record, error)?,
                written => written?,
            }
        }
        Ok(())
    }

    fn pre_commit(&mut self, current: &SinkOffsets) -> Result<SinkOffsets> {
        let written = |(partition, offset): (&TopicPartition, &i64)| {
            (
                partition.clone(),
                self.batches.get(partition).map_or(*offset, |batch| batch.first_offset.min(*offset)),
            )
        };
        // After a failed put, the current offset may lie inside an object that the put has closed.
        let is_past_closed = |(partition, offset): &(&TopicPartition, &i64)| {
            self.closed.get(partition).is_none_or(|closed| closed <= offset)
        };
        Ok(current.iter().filter(is_past_closed).map(written).collect())
    }

    fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        for partition in partitions {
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
        mem::take(&mut self.batches).into_values().for_each(|batch| self.discard(batch));
    }
}

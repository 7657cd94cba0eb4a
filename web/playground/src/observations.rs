//! [`Observations`]: what a lesson about Kafka's inside follows, for its goals and its picture.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_client::Producer;
use ottla_log::MemoryStore;
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::trace::TraceEvent;
use ottla_record::{Compressors, batches};
use serde_json::Value;

use crate::files::Files;
use crate::goal::inside::InsideGoal;
use crate::{Goal, Machines, nodes, view};

/// The most entries that each list keeps. The oldest go first.
const KEPT_MAX: usize = 24;

/// The subject of a lesson's picture, which its goals choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Focus {
    /// The producers and the groups of a topic.
    Hub(String),
    /// The console producer that writes to a topic.
    Producer(String),
    /// The first partition of a topic, in the page cache and on the disk.
    PageCache(String),
    Znodes,
    /// A program that reads a topic in ranges of offsets, and keeps its checkpoint in a file.
    MicroBatches {
        topic: String,
        file: String,
    },
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Observations {
    pub focus: Option<Focus>,
    /// The last batches that reached the topic.
    pub batches: Vec<AppendedBatch>,
    /// The offset after the last record in the page cache.
    cached_end: i64,
    /// The records that the last power loss has taken.
    pub lost_offsets: std::ops::Range<i64>,
    pub znodes: Vec<Znode>,
    pub znode_changes: Vec<ZnodeChange>,
    pub checkpoint: Option<Checkpoint>,
    /// The offsets that the checkpoint has had since it last went back, each a batch's end.
    pub batch_ends: Vec<i64>,
    /// The count of the files' changes at the last look.
    file_changes: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendedBatch {
    pub partition: i32,
    pub records: i64,
    pub bytes: usize,
    /// Whether `batch.size` had no room for another record of the mean size.
    pub is_full: bool,
}

/// A znode, with the fields of its data that a student looks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Znode {
    pub path: String,
    pub data: String,
}

#[derive(Clone, Debug)]
pub(crate) struct ZnodeChange {
    /// The offset in the metadata log up to which the change was caused.
    pub offset: i64,
    pub path: String,
    /// `None` if the znode was removed.
    pub data: Option<String>,
}

/// The file `{"offset": 3, "counts": {"tea": 2}}` of a program that counts words.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoint {
    pub offset: i64,
    pub counts: BTreeMap<String, i64>,
}

/// The segments of a topic's first partition, as its first replica's machine has them.
#[derive(Debug)]
pub(crate) struct CachedLog {
    pub broker: i32,
    pub batches: Vec<CachedBatch>,
}

#[derive(Debug)]
pub(crate) struct CachedBatch {
    pub offsets: std::ops::Range<i64>,
    pub bytes: usize,
    /// Whether the disk has it too.
    pub is_synced: bool,
    data: Bytes,
}

impl Observations {
    pub(crate) fn for_goals(goals: &[Goal]) -> Self {
        let focus = goals.iter().find_map(|goal| {
            let Goal::Scaling(text) = goal else {
                return None;
            };
            match text.parse().ok()? {
                InsideGoal::Sources(topic, _) => Some(Focus::Hub(topic)),
                InsideGoal::Batched(topic, _) | InsideGoal::FullBatch(topic) => {
                    Some(Focus::Producer(topic))
                }
                InsideGoal::Cached(topic, _)
                | InsideGoal::CachedWhileDown(topic)
                | InsideGoal::CacheLost(topic) => Some(Focus::PageCache(topic)),
                InsideGoal::Znode { .. } => Some(Focus::Znodes),
                InsideGoal::Checkpoint { topic, file, .. } => {
                    Some(Focus::MicroBatches { topic, file })
                }
                InsideGoal::Serving(_)
                | InsideGoal::Printed(_)
                | InsideGoal::Traced { .. }
                | InsideGoal::SameKey(_) => None,
            }
        });
        Self {
            focus,
            ..Self::default()
        }
    }

    /// Follows the subject after an event or an input, which has left these `traces`.
    pub(crate) fn follow(
        &mut self,
        world: &Machines,
        files: &Files,
        traces: &[(Instant, i32, TraceEvent)],
    ) {
        let Some(focus) = self.focus.take() else {
            return;
        };
        let mut events = traces.iter().map(|(.., event)| event);
        match &focus {
            Focus::Hub(_) => {}
            Focus::Producer(topic) => {
                events.for_each(|event| self.follow_producer(world, topic, event));
            }
            Focus::PageCache(topic) => {
                let has_appended =
                    events.any(|event| matches!(event, TraceEvent::RecordsAppended { .. }));
                if has_appended || nodes::brokers(world).any(|(_, host)| host.node().is_none()) {
                    self.follow_page_cache(world, topic);
                }
            }
            Focus::Znodes => {
                if self.znodes.is_empty()
                    || events.any(|event| matches!(event, TraceEvent::MetadataPublished { .. }))
                {
                    self.follow_znodes(world);
                }
            }
            Focus::MicroBatches { file, .. } => {
                if self.file_changes.replace(files.changes()) != Some(files.changes()) {
                    self.follow_checkpoint(files.read(file));
                }
            }
        }
        self.focus = Some(focus);
    }

    fn follow_producer(&mut self, world: &Machines, topic: &str, event: &TraceEvent) {
        /// The bytes of a batch before its first record.
        const HEADER_BYTES: usize = 61;
        let TraceEvent::RecordsAppended {
            partition,
            base_offset,
            last_offset,
            bytes,
        } = event
        else {
            return;
        };

        if partition.topic != *topic {
            return;
        }

        let records = last_offset - base_offset + 1;
        let record_bytes =
            bytes.saturating_sub(HEADER_BYTES) / usize::try_from(records).unwrap_or(1).max(1);
        let is_full = newest_producer(world)
            .is_some_and(|client| bytes + record_bytes > client.config().batch_size);
        keep(
            &mut self.batches,
            AppendedBatch {
                partition: partition.partition,
                records,
                bytes: *bytes,
                is_full,
            },
        );
    }

    fn follow_page_cache(&mut self, world: &Machines, topic: &str) {
        let Some(log) = CachedLog::of(world, topic) else {
            return;
        };
        let end = log.batches.last().map_or(0, |batch| batch.offsets.end);
        if end < self.cached_end {
            self.lost_offsets = end..self.cached_end;
        } else if end > self.cached_end {
            // New records take the offsets of the lost ones.
            self.lost_offsets = 0..0;
        }
        self.cached_end = end;
    }

    fn follow_znodes(&mut self, world: &Machines) {
        let Some(metadata) = view::newest(world) else {
            return;
        };
        let all = ottla_node::zookeeper::znodes(metadata).into_iter();
        let mut znodes: Vec<_> = all
            .filter_map(|(path, data)| Znode::shown(path, &data))
            .collect();
        znodes.truncate(KEPT_MAX);

        let before = std::mem::replace(&mut self.znodes, znodes);
        if before.is_empty() {
            return;
        }

        let removed = before
            .iter()
            .filter(|old| self.znodes.iter().all(|new| new.path != old.path));
        let written = self.znodes.iter().filter(|new| !before.contains(new));
        let changes = removed
            .map(|old| (old, None))
            .chain(written.map(|new| (new, Some(new.data.clone()))));

        for (znode, data) in changes {
            keep(
                &mut self.znode_changes,
                ZnodeChange {
                    offset: metadata.offset,
                    path: znode.path.clone(),
                    data,
                },
            );
        }
    }

    fn follow_checkpoint(&mut self, text: Option<&str>) {
        // A program empties its file before it writes the new text.
        if text == Some("") {
            return;
        }

        self.checkpoint = text.and_then(Checkpoint::parse);
        let offset = self
            .checkpoint
            .as_ref()
            .map_or(0, |checkpoint| checkpoint.offset);
        self.batch_ends.retain(|end| *end < offset);
        if offset > 0 {
            keep(&mut self.batch_ends, offset);
        }
    }
}

/// Appends an entry, and drops the oldest beyond `KEPT_MAX`.
fn keep<T>(list: &mut Vec<T>, entry: T) {
    list.push(entry);
    list.drain(..list.len().saturating_sub(KEPT_MAX));
}

/// Returns the client of the console producer that was started last.
pub(crate) fn newest_producer(world: &Machines) -> Option<&Producer> {
    world
        .programs()
        .filter_map(|(_, program)| program.job.tool()?.producer())
        .last()
}

/// Counts the words in the values of a topic's first partition.
pub(crate) fn count_words(world: &Machines, topic: &str) -> Option<BTreeMap<String, i64>> {
    let mut counts = BTreeMap::new();
    for cached in CachedLog::of(world, topic)?.batches {
        let records = batches(&cached.data)
            .next()?
            .ok()?
            .records(&Compressors::default())
            .ok()?;
        for value in records.flatten().filter_map(|record| record.value) {
            for word in String::from_utf8_lossy(&value).split_whitespace() {
                *counts.entry(word.to_owned()).or_default() += 1;
            }
        }
    }
    Some(counts)
}

impl Znode {
    /// Returns the znode if it is one of a broker, of the controller or of a user's partition.
    fn shown(path: String, data: &[u8]) -> Option<Self> {
        let fields: &[&str] = match path.split('/').collect::<Vec<_>>()[1..] {
            ["controller"] => &["brokerid"],
            ["brokers", "ids", _] => &["host", "port"],
            ["brokers", "topics", topic, "partitions", _, "state"] if !is_internal(topic) => {
                &["leader", "isr"]
            }
            _ => return None,
        };
        let json = serde_json::from_slice::<Value>(data).ok()?;
        let fields = fields
            .iter()
            .filter_map(|name| Some(format!("{name}: {}", plain(json.get(name)?))));
        Some(Self {
            data: fields.collect::<Vec<_>>().join(", "),
            path,
        })
    }
}

/// Formats a JSON value without quotes.
fn plain(json: &Value) -> String {
    match json {
        Value::String(text) => text.clone(),
        Value::Array(items) => format!(
            "[{}]",
            items.iter().map(plain).collect::<Vec<_>>().join(",")
        ),
        Value::Object(_) => "{…}".to_owned(),
        _ => json.to_string(),
    }
}

impl Checkpoint {
    fn parse(text: &str) -> Option<Self> {
        let json = serde_json::from_str::<Value>(text).ok()?;
        let mut checkpoint = Self {
            offset: plain(json.get("offset")?).parse().ok()?,
            ..Self::default()
        };
        if let Some(Value::Object(members)) = json.get("counts") {
            for (word, count) in members {
                checkpoint
                    .counts
                    .insert(word.clone(), plain(count).parse().ok()?);
            }
        }
        Some(checkpoint)
    }
}

impl CachedLog {
    /// Reads the files themselves, since the page cache outlives the broker's process.
    pub(crate) fn of(world: &Machines, topic: &str) -> Option<Self> {
        let suffix = format!("/{topic}-0/");
        let (broker, host) =
            nodes::brokers(world).find(|(_, host)| !segments(&host.store, &suffix).is_empty())?;
        let mut disk = host.store.clone();
        disk.forget();

        let mut log = Self {
            broker,
            batches: Vec::new(),
        };
        for (cached, synced) in segments(&host.store, &suffix)
            .iter()
            .zip(segments(&disk, &suffix))
        {
            let mut position = 0;
            for batch in batches(cached).map_while(Result::ok) {
                let header = batch.header();
                let end = position + batch.bytes().len();
                log.batches.push(CachedBatch {
                    offsets: header.base_offset..header.next_offset(),
                    bytes: end - position,
                    is_synced: end <= synced.len(),
                    data: cached.slice(position..end),
                });
                position = end;
            }
        }
        Some(log)
    }

    /// Iterates over the offsets that a power loss would take.
    pub(crate) fn unsynced(&self) -> impl Iterator<Item = i64> {
        self.batches
            .iter()
            .filter(|batch| !batch.is_synced)
            .flat_map(|batch| batch.offsets.clone())
    }
}

/// Reads the segments in the directory whose path ends with `suffix`, in the order of offsets.
fn segments(store: &MemoryStore, suffix: &str) -> Vec<Bytes> {
    let paths = store
        .nodes()
        .map(|(path, _)| path)
        .filter(|path| path.contains(suffix) && path.ends_with(".log"));
    paths
        .filter_map(|path| store.content_at(path))
        .map(|content| content.bytes(0..content.len()))
        .collect()
}

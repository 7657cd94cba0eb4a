//! [`Observations`]: what a lesson about Kafka's inside follows, for its goals and its picture.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::Producer;
use ottla_log::MemoryStore;
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::trace::TraceEvent;
use ottla_node::zookeeper::ControllerZnodes;
use ottla_record::{Compressors, batches};
use ottla_sim::ProcessId;
use serde_json::Value;

use crate::files::Files;
use crate::goal::inside::InsideGoal;
use crate::shell::Terminal;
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
    /// The size of the batches that consumers have fetched so far.
    pub fetched_bytes: usize,
    /// For each consumer, the offset after the last of those batches.
    fetched_ends: SmallMap<ProcessId, i64>,
    controller: ControllerZnodes,
    /// The offset in the metadata log up to which `znodes` follow it.
    metadata_offset: i64,
    pub znodes: Vec<Znode>,
    pub znode_changes: Vec<ZnodeChange>,
    pub checkpoint: Option<Checkpoint>,
    /// The last Python program, and the checkpoint's offset when it was started.
    pub start: Option<(ProcessId, i64)>,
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
    /// Whether its producer found it full.
    pub is_full: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Znode {
    pub path: String,
    /// The fields of its data that a student looks for.
    pub data: String,
    /// All of its data.
    pub text: String,
}

#[derive(Clone, Debug)]
pub(crate) struct ZnodeChange {
    /// The records of the metadata log that have caused the change, and maybe others.
    pub offsets: std::ops::RangeInclusive<i64>,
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
                InsideGoal::Znode { .. } | InsideGoal::ReadZnode(_) => Some(Focus::Znodes),
                InsideGoal::Checkpoint { topic, file, .. } => {
                    Some(Focus::MicroBatches { topic, file })
                }
                InsideGoal::Topic(_)
                | InsideGoal::Serving(_)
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
        terminals: &[Terminal],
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
                self.follow_fetches(world, terminals, topic);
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
                self.follow_start(world, files.read(file));
            }
        }
        self.focus = Some(focus);
    }

    fn follow_producer(&mut self, world: &Machines, topic: &str, event: &TraceEvent) {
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
        let mut held = producers(world).flat_map(Producer::held_batches);
        let is_held_full = held.any(|batch| {
            (batch.topic, batch.partition) == (&partition.topic, partition.partition)
                && batch.is_in_flight
                && batch.is_full
                && i64::from(batch.builder.records_count()) == records
        });
        let is_full = is_held_full
            || producers(world)
                .any(|producer| producer.was_last_unacknowledged_batch_full(partition));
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

    /// Adds up the batches from which a consumer has printed a record since the last call.
    fn follow_fetches(&mut self, world: &Machines, terminals: &[Terminal], topic: &str) {
        for reading in terminals.iter().flat_map(Terminal::readings) {
            let from = self.fetched_ends.get(&reading.process).copied();
            let read = reading.records.iter().filter(|(of, ..)| **of == *topic);
            let mut new = read.map(|record| record.2).filter(|at| Some(*at) >= from);
            if let Some(first) = new.next()
                && let Some(log) = CachedLog::of(world, topic)
            {
                let last = new.next_back().unwrap_or(first);
                let mut end = last + 1;
                for CachedBatch { offsets, bytes, .. } in log.batches {
                    if offsets.end > first && offsets.start <= last {
                        self.fetched_bytes += bytes;
                        end = offsets.end;
                    }
                }
                self.fetched_ends.insert(reading.process, end);
            }
        }
    }

    fn follow_znodes(&mut self, world: &Machines) {
        let Some(metadata) = view::newest(world) else {
            return;
        };
        self.controller = self.controller.after(metadata);
        let seen = std::mem::replace(&mut self.metadata_offset, metadata.offset);
        let all = ottla_node::zookeeper::znodes(metadata, self.controller).into_iter();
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
                    offsets: seen + 1..=metadata.offset,
                    path: znode.path.clone(),
                    data,
                },
            );
        }
    }

    fn follow_start(&mut self, world: &Machines, checkpoint: Option<&str>) {
        let pythons = world
            .programs()
            .filter(|(_, one)| one.job.python().is_some());
        let newest = pythons.map(|(process, _)| process).last();
        if let Some(process) = newest.filter(|new| self.start.is_none_or(|(old, _)| old < *new)) {
            let checkpoint = checkpoint.and_then(Checkpoint::parse).unwrap_or_default();
            self.start = Some((process, checkpoint.offset));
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
    producers(world).last()
}

fn producers(world: &Machines) -> impl Iterator<Item = &Producer> {
    let programs = world.programs();
    programs.filter_map(|(_, program)| program.job.tool()?.producer())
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
    fn shown(path: String, text: &[u8]) -> Option<Self> {
        let fields: &[&str] = match path.split('/').collect::<Vec<_>>()[1..] {
            ["controller"] => &["brokerid"],
            ["controller_epoch"] => &[],
            ["brokers", "ids", _] => &["host", "port"],
            ["brokers", "topics", topic, "partitions", _, "state"] if !is_internal(topic) => {
                &["leader", "isr"]
            }
            _ => return None,
        };
        let json = serde_json::from_slice::<Value>(text).ok()?;
        let fields = fields
            .iter()
            .filter_map(|name| Some(format!("{name}: {}", plain(json.get(name)?))));
        let data = match &json {
            Value::Object(_) => fields.collect::<Vec<_>>().join(", "),
            number => plain(number),
        };
        Some(Self {
            data,
            text: String::from_utf8_lossy(text).into_owned(),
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

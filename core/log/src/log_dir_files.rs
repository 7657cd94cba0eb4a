//! Reads the files and folders at the top of a log directory when a node starts.

use ottla_base::tree::BTreeSet;
use ottla_protocol::Uuid;

use super::checkpoint::{
    CLEANER_OFFSET_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, OffsetCheckpoint,
    RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT, parse_offsets,
};
use super::error::LogError;
use super::file_names::{self, DirName, LOG_SUFFIX, SET_ASIDE_SUFFIX};
use super::foreign_files::{is_foreign, spare_foreign_files};
use super::meta_properties::MetaProperties;
use super::partition_metadata;
use super::store::{Entry, LogStore, StoreError};

/// Says that the last stop was clean. It is removed before anything is written.
pub const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";

/// The replicas and checkpoints found in a log directory at startup.
#[derive(Clone, Debug, Default)]
pub struct LogDirContents {
    /// Whether the last stop was clean.
    pub clean_shutdown: bool,
    /// The directory's id from `meta.properties`.
    pub directory_id: Option<Uuid>,
    /// The replicas in the directory.
    pub partitions: Vec<FoundPartition>,
    /// The replicas whose move into this directory was interrupted, and must start over.
    pub arriving: Vec<(String, i32)>,
    /// The replicas that have records according to the checkpoints, but a missing or emptied
    /// folder.
    pub absent: Vec<(String, i32)>,
    /// The `-stray` folders: topic id, partition and path.
    pub strays: Vec<(Uuid, i32, String)>,
    /// `recovery-point-offset-checkpoint`.
    pub recovery_points: OffsetCheckpoint,
    /// `replication-offset-checkpoint`.
    pub high_watermarks: OffsetCheckpoint,
    /// The broker's epoch that the clean-shutdown file names.
    pub broker_epoch: Option<i64>,
    /// `log-start-offset-checkpoint`.
    pub log_start_offsets: OffsetCheckpoint,
    /// `cleaner-offset-checkpoint`.
    pub cleaner_offsets: OffsetCheckpoint,
    /// Checkpoint files that could not be read and count as empty, each with the reason.
    pub broken: Vec<String>,
}

/// A replica's folder that was found in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The topic id from `partition.metadata`, if that file exists and can be read.
    pub topic_id: Option<Uuid>,
}

/// Scans a log directory for its replicas and checkpoints, creating the directory if needed. It
/// removes leftover `-delete` and `-future` folders, and the clean-shutdown file. Sync the
/// directory to make those removals durable.
pub fn open<S: LogStore>(store: &mut S, path: &str) -> Result<LogDirContents, LogError> {
    store.create_dir(path)?;
    let mut contents = LogDirContents::default();
    // The partitions whose folder has another name by now.
    let mut renamed = BTreeSet::new();
    for entry in store.list(path)? {
        if !entry.is_dir {
            contents.clean_shutdown |= entry.name == CLEAN_SHUTDOWN_FILE;
            continue;
        }

        let folder = format!("{path}/{}", entry.name);
        match DirName::parse(&entry.name) {
            DirName::Delete => {
                renamed.extend(parse_renamed_folder(&entry.name));
                remove_replica(store, &folder)?;
            }
            DirName::Partition { topic, partition } => {
                let topic_id = match partition_metadata::read(store, &folder) {
                    Ok(topic_id) => topic_id,
                    Err(LogError::Store(error)) => return Err(error.into()),
                    Err(_) => None,
                };
                if topic_id.is_none() {
                    let files = store.list(&folder)?;
                    // ZooKeeper's `version-2`, for one, is only named like a partition.
                    if files.iter().any(is_foreign) && !files.iter().any(is_segment) {
                        continue;
                    }
                }

                contents.partitions.push(FoundPartition {
                    topic,
                    partition,
                    topic_id,
                });
            }
            DirName::Future { topic, partition } => {
                remove_replica(store, &folder)?;
                contents.arriving.push((topic, partition));
            }
            DirName::Stray => {
                let Some((topic, partition)) = parse_renamed_folder(&entry.name) else {
                    continue;
                };
                let topic_id = partition_metadata::read(store, &folder).ok().flatten();
                contents
                    .strays
                    .extend(topic_id.map(|topic_id| (topic_id, partition, folder)));
                renamed.insert((topic, partition));
            }
            DirName::Other => {}
        }
    }

    contents.directory_id =
        MetaProperties::read(store, path)?.and_then(|properties| properties.directory_id);
    let mut checkpoint = |name: &str| match store.read(&format!("{path}/{name}")) {
        Ok(bytes) => Ok(parse_offsets(&bytes).unwrap_or_else(|error| {
            contents.broken.push(format!("{path}/{name}: {error}"));
            OffsetCheckpoint::new()
        })),
        Err(StoreError::NotFound) => Ok(OffsetCheckpoint::new()),
        Err(error) => Err(error),
    };
    contents.recovery_points = checkpoint(RECOVERY_POINT_CHECKPOINT)?;
    contents.high_watermarks = checkpoint(REPLICATION_OFFSET_CHECKPOINT)?;
    contents.log_start_offsets = checkpoint(LOG_START_OFFSET_CHECKPOINT)?;
    contents.cleaner_offsets = checkpoint(CLEANER_OFFSET_CHECKPOINT)?;
    if contents.clean_shutdown {
        contents.broker_epoch = clean_shutdown_epoch(store, path);
        store.remove(&format!("{path}/{CLEAN_SHUTDOWN_FILE}"))?;
    }
    record_lost_replicas(store, path, &renamed, &mut contents);
    Ok(contents)
}

/// Finds the replicas that had records but have lost their folder or segments, and adds them to
/// `contents.absent`. A lost replica is still in the recovery point checkpoint, unlike a
/// deliberately deleted replica. An empty folder that was never synced does not count, whatever its
/// high watermark, since a power loss may have emptied it.
fn record_lost_replicas<S: LogStore>(
    store: &mut S,
    path: &str,
    renamed: &BTreeSet<(String, i32)>,
    contents: &mut LogDirContents,
) {
    let mut unfound = contents.recovery_points.clone();
    contents.partitions.retain(|found| {
        let key = (found.topic.clone(), found.partition);
        let folder = format!(
            "{path}/{}",
            file_names::partition_dir(&found.topic, found.partition)
        );
        let start = contents.log_start_offsets.get(&key).copied().unwrap_or(0);
        let was_synced = unfound
            .remove(&key)
            .is_some_and(|recovery_point| recovery_point > 0);
        let is_emptied =
            was_synced && !renamed.contains(&key) && !has_segment(store, &folder, start);
        if is_emptied {
            contents.absent.push(key);
        }
        !is_emptied
    });

    for (key, recovery_point) in unfound {
        let has_records =
            recovery_point > 0 || contents.high_watermarks.get(&key).is_some_and(|at| *at > 0);
        if has_records && !renamed.contains(&key) {
            contents.absent.push(key);
        }
    }
}

/// Tells whether a partition's directory holds a log segment, assuming so if it cannot be listed.
/// Looking first for a segment at `log_start_offset` usually avoids the listing.
fn has_segment<S: LogStore>(store: &mut S, folder: &str, log_start_offset: i64) -> bool {
    let first = format!(
        "{folder}/{}",
        file_names::with_offset(log_start_offset, LOG_SUFFIX)
    );
    store.modified_ms(&first).is_some()
        || store
            .list(folder)
            .map_or(true, |files| files.iter().any(is_segment))
}

/// Parses the topic and partition from a `-delete` or `-stray` folder name.
fn parse_renamed_folder(name: &str) -> Option<(String, i32)> {
    match DirName::parse(name.rsplit_once('.')?.0) {
        DirName::Partition { topic, partition } => Some((topic, partition)),
        _ => None,
    }
}

/// Tells whether a file has a log's records, also while it is being swapped or deleted.
fn is_segment(file: &Entry) -> bool {
    !is_foreign(file) && file.name.contains(LOG_SUFFIX) && !file.name.ends_with(SET_ASIDE_SUFFIX)
}

fn remove_replica<S: LogStore>(store: &mut S, folder: &str) -> Result<(), StoreError> {
    if spare_foreign_files(store, folder)? {
        Ok(())
    } else {
        store.remove(folder)
    }
}

/// Reads the broker epoch from a directory's clean-shutdown file; `None` if it is missing.
pub fn clean_shutdown_epoch<S: LogStore>(store: &mut S, path: &str) -> Option<i64> {
    let text = store.read(&format!("{path}/{CLEAN_SHUTDOWN_FILE}")).ok()?;
    let (_, rest) = std::str::from_utf8(&text)
        .ok()?
        .split_once("\"brokerEpoch\"")?;
    let number = rest.trim_start().strip_prefix(':')?.trim_start();
    let end = number
        .find(|letter: char| !letter.is_ascii_digit() && letter != '-')
        .unwrap_or(number.len());
    number.get(..end)?.parse().ok()
}

/// Returns the text of the clean-shutdown file. `broker_epoch` is −1 when it is not known.
pub fn clean_shutdown_text(broker_epoch: i64) -> String {
    format!(r#"{{"version":0,"brokerEpoch":{broker_epoch}}}"#)
}

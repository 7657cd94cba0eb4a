//! Reads the folders of partitions without opening their logs, which would change them.

use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::BTreeMap;
use ottla_log::file_names::{self, DirName, LOG_SUFFIX};
use ottla_log::log_file::LogFile;
use ottla_log::store::Entry;
use ottla_log::{LogError, LogStore, StoreError, partition_metadata};
use ottla_protocol::Str;
use ottla_record::Batch;

use crate::config::BrokerConfig;
use crate::metadata::MetadataImage;
use crate::quorum::{METADATA_DIR, join};

/// A partition's folder as found on disk.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    pub topic: Str,
    pub log_dir: String,
    pub path: String,
    /// The last leader epoch in its checkpoint.
    pub epoch: i32,
    /// The base offset of its first segment.
    pub start_offset: i64,
    pub(crate) has_segments: bool,
}

/// The end of a log's last valid batch: the next offset, the batch's leader epoch, and the segment
/// and byte position.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogEnd {
    pub offset: i64,
    pub epoch: i32,
    /// The base offset of the last segment.
    pub segment: i64,
    pub position: usize,
    /// The offset after which the log first has damaged or torn bytes.
    pub(crate) damaged_at: Option<i64>,
}

/// Lists a directory; a missing one counts as empty.
pub(super) fn entries<S: LogStore>(store: &mut S, path: &str) -> Result<Vec<Entry>, String> {
    match store.list(path) {
        Err(StoreError::NotFound) => Ok(Vec::new()),
        listed => listed.map_err(|error| format!("{path}: {error}")),
    }
}

/// Finds the partition folders in all log directories, skipping those whose topic id is unknown.
pub(super) fn list<S: LogStore>(
    store: &mut S,
    config: &BrokerConfig,
    image: &MetadataImage,
) -> Result<BTreeMap<TopicIdPartition, Folder>, String> {
    let mut folders = BTreeMap::new();
    for log_dir in &config.log_dirs {
        for entry in entries(store, log_dir)?.iter().filter(|entry| entry.is_dir) {
            let DirName::Partition { topic, partition } = DirName::parse(&entry.name) else {
                continue;
            };
            let path = join(log_dir, &entry.name);
            if entry.name == METADATA_DIR {
                if *log_dir != config.metadata_log_dir {
                    return Err(format!(
                        "the metadata log is in {log_dir}: name it in metadata.log.dir"
                    ));
                }
                continue;
            }

            let stated = partition_metadata::read(store, &path)
                .map_err(|error| format!("{path}: {error}"))?;
            let Some(topic_id) = stated.or(image.topic(&topic).map(|topic| topic.id)) else {
                continue;
            };
            let epochs = store
                .read(&join(&path, "leader-epoch-checkpoint"))
                .unwrap_or_default();
            let epoch = String::from_utf8_lossy(&epochs)
                .lines()
                .filter_map(|line| line.split_once(' ')?.0.parse().ok())
                .max();

            let first_segment = base_offsets(store, &path)?.first().copied();
            let folder = Folder {
                topic: topic.into(),
                log_dir: log_dir.clone(),
                path,
                epoch: epoch.unwrap_or(0),
                start_offset: first_segment.unwrap_or(0),
                has_segments: first_segment.is_some(),
            };
            folders.insert(
                TopicIdPartition {
                    topic_id,
                    partition,
                },
                folder,
            );
        }
    }
    Ok(folders)
}

/// Lists the base offsets of the log segments in `dir`, from their file names.
fn base_offsets<S: LogStore>(store: &mut S, dir: &str) -> Result<Vec<i64>, String> {
    Ok(entries(store, dir)?
        .iter()
        .filter_map(|entry| file_names::offset_of(&entry.name, LOG_SUFFIX))
        .collect())
}

/// Passes each batch with a valid checksum to `visit`, starting with the segment that holds offset
/// `from`. Returns where the log ends, and where it is first damaged.
pub(super) fn for_each_batch<S: LogStore>(
    store: &mut S,
    dir: &str,
    from: i64,
    mut visit: impl FnMut(&Batch) -> Result<(), String>,
) -> Result<LogEnd, String> {
    let bases = base_offsets(store, dir)?;
    let mut end = LogEnd::default();
    for &base in &bases[bases
        .partition_point(|base| *base <= from)
        .saturating_sub(1)..]
    {
        let path = join(dir, &file_names::with_offset(base, LOG_SUFFIX));
        let mut file = LogFile::open(store, &path).map_err(|error| format!("{path}: {error}"))?;
        end = LogEnd {
            offset: base,
            segment: base,
            position: 0,
            ..end
        };

        loop {
            match file.next(store) {
                Ok(Some((position, batch))) if batch.check_crc().is_ok() => {
                    end.offset = batch.header().next_offset();
                    end.epoch = batch.header().partition_leader_epoch;
                    end.position = position as usize + batch.bytes().len();
                    visit(&batch)?;
                }
                Ok(Some(_)) => {
                    end.damaged_at.get_or_insert(end.offset);
                }
                Err(LogError::Store(error)) => return Err(format!("{path}: {error}")),
                Ok(None) | Err(_) => break,
            }
        }

        let size = store.open(&path).and_then(|file| store.len(&file));
        if size.map_err(|error| format!("{path}: {error}"))? > end.position as u64 {
            end.damaged_at.get_or_insert(end.offset);
        }
    }
    Ok(end)
}

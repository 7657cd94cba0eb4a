//! The `-stray` folders of a node, and what the metadata log proves about them.
//!
//! An image that lacks a replica proves nothing: it may be from a backup, and the folder may be
//! from another cluster. Only the record that deleted the topic or moved the replica is proof.

use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_base::tree::BTreeSet;
use ottla_log::file_names::{self, DirName, LOG_SUFFIX};
use ottla_log::log_file::LogFile;
use ottla_log::{LogStore, partition_metadata};
use ottla_protocol::Uuid;
use ottla_record::Compressors;

use super::LogDirs;
use crate::metadata::recovered::RecoveryOutcome;
use crate::metadata::topics::NO_LEADER;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::quorum::{METADATA_DIR, join, records};

/// `leader_recovery_state` after an unclean election.
const RECOVERING: i8 = 1;

/// A folder whose name ends in `-stray`.
#[derive(Clone, Debug)]
pub(in crate::broker) struct Stray {
    pub path: String,
    pub log_dir: LogDirId,
    /// Why the replica is no longer on this broker; `None` if the metadata log does not say.
    departure: Option<Departure>,
}

#[derive(Clone, Copy, Debug)]
enum Departure {
    TopicDeleted,
    Moved(TopicIdPartition),
}

impl Stray {
    /// Creates the entry of a folder that only an operator may delete.
    pub(crate) fn kept(path: String, log_dir: LogDirId) -> Self {
        Self {
            path,
            log_dir,
            departure: None,
        }
    }

    /// Tells whether the folder's topic was deleted, or its partition has moved to other brokers
    /// that are all in sync.
    pub(crate) fn is_superfluous(&self, image: &MetadataImage, node_id: i32) -> bool {
        match self.departure {
            None => false,
            Some(Departure::TopicDeleted) => true,
            Some(Departure::Moved(id)) => {
                image
                    .partition(id.topic_id, id.partition)
                    .is_some_and(|partition| {
                        partition.leader != NO_LEADER
                            && !partition.replicas.contains(&node_id)
                            && partition
                                .replicas
                                .iter()
                                .all(|replica| partition.isr.contains(replica))
                    })
            }
        }
    }

    /// Tells whether the node will delete the folder by itself, now or later.
    pub(crate) fn is_explained(&self) -> bool {
        self.departure.is_some()
    }
}

impl<S: LogStore> LogDirs<S> {
    /// Lists the stray folders of all directories. The metadata log is read only if there is one.
    pub(super) fn find_strays(&self, store: &mut S, image: &MetadataImage) -> Vec<Stray> {
        let mut history = None;
        let mut strays = Vec::new();
        for (log_dir, directory) in (0..).map(LogDirId).zip(&self.directories) {
            for entry in store.list(&directory.path).unwrap_or_default() {
                if !entry.is_dir || DirName::parse(&entry.name) != DirName::Stray {
                    continue;
                }

                let path = join(&directory.path, &entry.name);
                let departure = replica_id(store, &path).and_then(|id| {
                    let dir = join(&self.metadata_log_dir, METADATA_DIR);
                    history
                        .get_or_insert_with(|| History::read(store, &dir, self.node_id))
                        .departure(image, id)
                });
                strays.push(Stray {
                    path,
                    log_dir,
                    departure,
                });
            }
        }
        strays
    }
}

/// Reads which replica a stray folder was.
fn replica_id<S: LogStore>(store: &mut S, path: &str) -> Option<TopicIdPartition> {
    let (name, _) = path.rsplit_once('.')?;
    let (_, index) = name.rsplit_once('-')?;
    let topic_id = partition_metadata::read(store, path).ok()??;
    Some(TopicIdPartition {
        topic_id,
        partition: index.parse().ok()?,
    })
}

/// The deletions and moves in this node's copy of the metadata log.
#[derive(Default)]
struct History {
    deleted: BTreeSet<Uuid>,
    /// The partitions whose replicas were changed to a list without this node.
    moved: BTreeSet<TopicIdPartition>,
    /// The partitions that had an unclean election. A stray may have records that they lost.
    unclean: BTreeSet<TopicIdPartition>,
}

impl History {
    /// Reads the log in `dir`. A log that cannot be read proves nothing.
    fn read<S: LogStore>(store: &mut S, dir: &str, node_id: i32) -> Self {
        let mut history = Self::default();
        for entry in store.list(dir).unwrap_or_default() {
            if file_names::offset_of(&entry.name, LOG_SUFFIX).is_some()
                && history
                    .read_segment(store, &join(dir, &entry.name), node_id)
                    .is_none()
            {
                return Self::default();
            }
        }
        history
    }

    fn read_segment<S: LogStore>(&mut self, store: &mut S, path: &str, node_id: i32) -> Option<()> {
        let compressors = Compressors::default();
        let mut file = LogFile::open(store, path).ok()?;
        while let Some((_, batch)) = file.next(store).ok()? {
            batch.check_crc().ok()?;
            for (_, record) in records::decode(batch.bytes(), &compressors, 0)
                .ok()?
                .records
            {
                self.replay(&record, node_id);
            }
        }
        Some(())
    }

    fn replay(&mut self, record: &MetadataRecord, node_id: i32) {
        match record {
            MetadataRecord::RemoveTopic(removal) => {
                self.deleted.insert(removal.topic_id);
            }
            MetadataRecord::PartitionChange(change) => {
                let id = TopicIdPartition {
                    topic_id: change.topic_id,
                    partition: change.partition_id,
                };
                if change
                    .replicas
                    .as_ref()
                    .is_some_and(|replicas| !replicas.contains(&node_id))
                {
                    self.moved.insert(id);
                }

                if change.leader_recovery_state == RECOVERING {
                    self.unclean.insert(id);
                }
            }
            _ => {}
        }
    }

    fn departure(&self, image: &MetadataImage, id: TopicIdPartition) -> Option<Departure> {
        if self.deleted.contains(&id.topic_id) && image.topic_by_id(id.topic_id).is_none() {
            return Some(Departure::TopicDeleted);
        }
        // After `ottla recover`, replicas count as in sync that may lack acknowledged records.
        let may_lack_records = self.unclean.contains(&id) || RecoveryOutcome::of(image).is_some();
        (self.moved.contains(&id) && !may_lack_records).then_some(Departure::Moved(id))
    }
}

//! The node's own copy of the metadata, read without recovering its log.

use ottla_log::file_names::{self, LOG_SUFFIX};
use ottla_log::log_file::LogFile;
use ottla_log::{LogError, LogStore, StoreError};
use ottla_protocol::Uuid;
use ottla_record::Compressors;

use crate::metadata::{MetadataImage, MetadataRecord, MetadataState};
use crate::quorum::control::{self, Control};
use crate::quorum::open::read_checkpoint;
use crate::quorum::{SnapshotId, Voter, join, quorum_state, records};

/// The cluster metadata and voters on this node's disk, replayed from the newest snapshot and the
/// records after it, committed or not.
#[derive(Debug)]
pub(crate) struct StoredMetadata {
    pub image: MetadataImage,
    /// The newest voters of a dynamic quorum; `None` in a static one.
    pub voters: Option<Vec<Voter>>,
    /// The ids of the voters under the last leader. Empty once that record has left the log.
    pub(crate) voters_of_leader: Vec<i32>,
    /// The ids of the static voters in the node's last run. Empty if it had an earlier release.
    pub(crate) voters_of_last_run: Vec<i32>,
    /// The end offset of the snapshot.
    pub(crate) snapshot_end: i64,
    pub end_offset: i64,
    /// The epoch of the last record.
    pub epoch: i32,
    /// The ids of the topics created after the snapshot, each with the offset of its record.
    pub created: Vec<(i64, Uuid)>,
}

impl StoredMetadata {
    /// Reads the cluster metadata from the snapshot and log in `dir` without changing them,
    /// stopping at a partly written batch. Returns `None` if they cannot be read; the reason is
    /// reported later, when the log is opened.
    pub(crate) fn read<S: LogStore>(store: &mut S, dir: &str) -> Option<Self> {
        let entries = match store.list(dir) {
            Err(StoreError::NotFound) => Vec::new(),
            listed => listed.ok()?,
        };
        let compressors = Compressors::default();
        let snapshots = entries
            .iter()
            .rev()
            .filter_map(|entry| SnapshotId::parse(&entry.name));
        let mut readable = snapshots.filter_map(|id| {
            Some((
                id,
                read_checkpoint(store, &join(dir, &id.file_name()), &compressors).ok()?,
            ))
        });
        let (
            SnapshotId {
                end_offset: snapshot_end,
                mut epoch,
            },
            snapshot,
        ) = readable.next().unwrap_or_default();

        let mut next_offset = snapshot_end;
        let mut created = Vec::new();
        let mut voters = snapshot.voters;
        let mut voters_of_leader = Vec::new();
        let mut state = MetadataState::new(MetadataImage::default());
        snapshot
            .records
            .iter()
            .try_for_each(|record| state.replay(record))
            .ok()?;

        let bases = entries
            .iter()
            .filter_map(|entry| file_names::offset_of(&entry.name, LOG_SUFFIX));
        let bases: Vec<i64> = bases.collect();
        let begun = bases.partition_point(|base| *base <= next_offset);
        if begun == 0 && !bases.is_empty() {
            return None;
        }

        for base in bases.into_iter().skip(begun.saturating_sub(1)) {
            if base > next_offset {
                break;
            }

            let path = join(dir, &file_names::with_offset(base, LOG_SUFFIX));
            let mut file = LogFile::open(store, &path).ok()?;
            loop {
                let batch = match file.next(store) {
                    Ok(Some((_, batch))) if batch.check_crc().is_ok() => batch,
                    Err(LogError::Store(_)) => return None,
                    Ok(_) | Err(_) => break,
                };
                voters_of_leader =
                    control::voters_of_leader(batch.view()).unwrap_or(voters_of_leader);

                if batch.header().next_offset() > next_offset {
                    for control in control::read(batch.view()).ok()? {
                        if let Control::Voters(newer) = control {
                            voters = Some(newer);
                        }
                    }

                    let decoded = records::decode(batch.bytes(), &compressors, next_offset).ok()?;
                    next_offset = decoded.next_offset;
                    epoch = batch.header().partition_leader_epoch;
                    created.extend(decoded.records.iter().filter_map(
                        |(offset, record)| match record {
                            MetadataRecord::Topic(topic) => Some((*offset, topic.topic_id)),
                            _ => None,
                        },
                    ));
                    records::replay(decoded, &mut state).ok()?;
                }
            }
        }

        let last_run = store
            .read(&join(dir, quorum_state::FILE))
            .unwrap_or_default();
        let voters_of_last_run = quorum_state::current_voters(&String::from_utf8_lossy(&last_run));
        let image = state.image().clone();
        Some(Self {
            image,
            voters,
            voters_of_leader,
            voters_of_last_run,
            snapshot_end,
            end_offset: next_offset,
            epoch,
            created,
        })
    }
}

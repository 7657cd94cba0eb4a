//! Writes a journal's entries back into their segments, before the logs are recovered.
//!
//! A partition releases its entries before other batches can take their place. So a valid batch
//! that contradicts an entry was written by another program, and the replay then changes nothing.

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::BTreeMap;

use super::{Entry, reader};
use crate::file_names::{self, DirName, LOG_SUFFIX};
use crate::log_dir_files::CLEAN_SHUTDOWN_FILE;
use crate::log_file::LogFile;
use crate::{LogError, LogStore, StoreError, partition_metadata};
use ottla_record::{BatchHeader, batch_views};

/// The outcome of restoring records from a log directory's journal into their segments: the files
/// to sync, the bytes restored, and any reasons why records may be missing.
#[derive(Clone, Debug)]
pub struct Replayed<F> {
    /// The segments that must be synced before the journal is removed.
    pub files: Vec<F>,
    pub restored_bytes: u64,
    /// Why records may be missing. The journal is then renamed to `kept_path`, and not removed.
    pub doubts: Vec<String>,
    pub kept_path: String,
}

/// Replays the journal of a log directory. Returns `None` if it has none.
///
/// Errors: [`LogError::InvalidRecords`] with a sentence for the operator, [`LogError::Store`].
pub fn replay<S: LogStore>(
    store: &mut S,
    log_dir: &str,
) -> Result<Option<Replayed<S::File>>, LogError> {
    let Some(Replay { outcome, writes }) = Replay::plan(store, log_dir)? else {
        return Ok(None);
    };
    for (file, entry) in writes {
        store.write_at(&file, entry.at.position, &entry.batches)?;
    }
    Ok(Some(outcome))
}

/// A plan for restoring batches that a crash lost from their segments, using their copies in the
/// write-ahead journal. It holds the writes to make and the outcome to report.
#[derive(Debug)]
pub struct Replay<F> {
    pub outcome: Replayed<F>,
    writes: Vec<(F, Entry)>,
}

impl<F: Clone> Replay<F> {
    /// Works out which batches to restore to their segments from the journal, a write-ahead log
    /// shared by the partitions in `log_dir`. Writes nothing. Returns `None` if there is no
    /// journal, and fails as [`replay`] does.
    pub fn plan<S: LogStore<File = F>>(
        store: &mut S,
        log_dir: &str,
    ) -> Result<Option<Self>, LogError> {
        let path = super::path(log_dir);
        let bytes = match store.read(&path) {
            Err(StoreError::NotFound) => return Ok(None),
            bytes => bytes?,
        };
        let reader::Contents {
            salt,
            live,
            is_damaged,
        } = reader::read(bytes.into()).ok_or_else(|| {
            LogError::InvalidRecords(format!(
                "{path} is damaged or of a later version. Start that version, and stop it cleanly. \
                 Removing the file may lose acknowledged records"
            ))
        })?;
        let doubts =
            Vec::from_iter(is_damaged.then(|| "some of its frames are damaged".to_owned()));
        let kept_path = format!("{path}.{salt:016x}.kept");
        let outcome = Replayed {
            files: Vec::new(),
            restored_bytes: 0,
            doubts,
            kept_path,
        };

        let mut replay = Self {
            outcome,
            writes: Vec::new(),
        };
        let mut unplaced = live.clone();
        let mut unreadable = Vec::new();
        let folders = store.list(log_dir)?;
        let was_stopped = folders.iter().any(|file| file.name == CLEAN_SHUTDOWN_FILE);

        for folder in folders.iter().filter(|folder| folder.is_dir) {
            let DirName::Partition { partition, .. } = DirName::parse(&folder.name) else {
                continue;
            };
            let dir = format!("{log_dir}/{}", folder.name);
            match partition_metadata::read(store, &dir) {
                Err(error @ LogError::Store(_)) => return Err(error),
                Err(error) => unreadable.push((partition, error)),
                Ok(None) => {}
                Ok(Some(topic_id)) => {
                    let id = TopicIdPartition {
                        topic_id,
                        partition,
                    };
                    unplaced.remove(&id);

                    if let Some(segment) = JournaledSegment::open(
                        store,
                        &dir,
                        live.get(&id).map_or(&[], Vec::as_slice),
                    )? {
                        replay.add(store, log_dir, segment, was_stopped)?;
                    }
                }
            }
        }

        for TopicIdPartition {
            topic_id,
            partition,
        } in unplaced.keys()
        {
            let doubt = format!(
                "it has records of partition {partition} of the topic id {topic_id}, and no folder has that id"
            );
            if let Some((_, error)) = unreadable.iter().find(|(other, _)| other == partition) {
                return Err(LogError::InvalidRecords(format!(
                    "{path}: {doubt}. Repair this first: {error}"
                )));
            }
            replay.outcome.doubts.push(doubt);
        }
        Ok(Some(replay))
    }

    /// Plans the writes that restore a segment's missing records from the journal, the log
    /// directory's write-ahead log. Fails rather than restore records if another program has
    /// changed the segment, or if `was_stopped`. That flag means that another program has run and
    /// shut down cleanly since the journal was written.
    fn add<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        log_dir: &str,
        segment: JournaledSegment<'_, F>,
        was_stopped: bool,
    ) -> Result<(), LogError> {
        let lost = segment.lost_entries(store)?;
        let journal = super::path(log_dir);
        let path = &segment.path;
        if !lost.is_empty() && segment.conflicts_with_log(store)? {
            return Err(LogError::InvalidRecords(format!(
                "another program has changed {path} since the journal {journal} was written. To keep the logs as \
                 they are, move the journal away: the acknowledged records that only it holds are then lost"
            )));
        } else if !lost.is_empty() && was_stopped {
            return Err(LogError::InvalidRecords(format!(
                "another program has run since the journal {journal} was written, and {path} lacks some of its \
                 records. To restore them, remove {log_dir}/{CLEAN_SHUTDOWN_FILE}. If this replica has followed \
                 another leader meanwhile, move the journal away instead"
            )));
        }

        let mut len = store.len(&segment.file)?;
        for entry in lost.into_iter().filter(|entry| segment.can_hold(entry)) {
            if entry.at.position > len {
                self.outcome.doubts.push(format!(
                    "its records for {path} begin after the end of that file"
                ));
                break;
            }
            let size = entry.batches.len() as u64;
            len = len.max(entry.at.position.saturating_add(size));
            self.outcome.restored_bytes = self.outcome.restored_bytes.saturating_add(size);
            self.writes.push((segment.file.clone(), entry.clone()));
        }
        self.outcome.files.push(segment.file);
        Ok(())
    }
}

/// A segment file, with the appends from the write-ahead journal that recovery must replay into it.
/// A partition has at most one, since rolling a segment makes its earlier journal entries obsolete.
struct JournaledSegment<'a, F> {
    path: String,
    file: F,
    entries: &'a [Entry],
    /// The base offset and the size of each later segment.
    later: Vec<(i64, u64)>,
}

impl<'a, F: Clone> JournaledSegment<'a, F> {
    /// Opens the segment in `dir` into which `entries` of the write-ahead journal are to be
    /// replayed. Returns `None` if there are no entries, or if retention or a truncation has
    /// removed the segment.
    fn open<S: LogStore<File = F>>(
        store: &mut S,
        dir: &str,
        entries: &'a [Entry],
    ) -> Result<Option<Self>, StoreError> {
        let Some(base_offset) = entries.first().map(|first| first.at.segment_base_offset) else {
            return Ok(None);
        };
        let path = format!("{dir}/{}", file_names::with_offset(base_offset, LOG_SUFFIX));
        let file = match store.open(&path) {
            Err(StoreError::NotFound) => return Ok(None),
            file => file?,
        };
        let listed = store.list(dir)?.into_iter();
        let segments = listed
            .filter_map(|file| Some((file_names::offset_of(&file.name, LOG_SUFFIX)?, file.len)));
        Ok(Some(Self {
            path,
            file,
            entries,
            later: segments.filter(|(base, _)| *base > base_offset).collect(),
        }))
    }

    /// Returns the journal entries whose bytes are missing or different in the segment file.
    fn lost_entries<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<Vec<&'a Entry>, StoreError> {
        let mut lost = Vec::new();
        let mut stored = Vec::new();
        for entry in self.entries {
            stored.resize(entry.batches.len(), 0);
            if store.read_at(&self.file, entry.at.position, &mut stored)? < stored.len()
                || stored != entry.batches
            {
                lost.push(entry);
            }
        }
        Ok(lost)
    }

    /// Tells whether the journal entry's batches can be restored into this segment without
    /// overlapping the offsets of a later segment.
    fn can_hold(&self, entry: &Entry) -> bool {
        self.later
            .iter()
            .all(|(base_offset, _)| end_offset(&entry.batches) <= *base_offset)
    }

    /// Tells whether another program has written to the log, so that the write-ahead journal must
    /// not be replayed into this segment. The sign is a different batch on disk where a journal
    /// entry belongs.
    fn conflicts_with_log<S: LogStore<File = F>>(&self, store: &mut S) -> Result<bool, LogError> {
        let end = self
            .entries
            .last()
            .map_or(0, |last| end_offset(&last.batches));
        if self
            .later
            .iter()
            .any(|(base_offset, size)| *base_offset < end && *size > 0)
        {
            return Ok(true);
        }

        let mut journaled = BTreeMap::<u64, BatchHeader>::new();
        for entry in self.entries {
            let mut position = entry.at.position;
            for batch in batch_views(&entry.batches).map_while(Result::ok) {
                journaled.insert(position, *batch.header());
                position = position.saturating_add(batch.bytes().len() as u64);
            }
        }

        let mut file = LogFile::open(store, &self.path)?;
        loop {
            let (position, batch) = match file.next(store) {
                Ok(Some(next)) => next,
                Err(error @ LogError::Store(_)) => return Err(error),
                Ok(None) | Err(_) => return Ok(false),
            };
            let differs =
                journaled
                    .range(..file.position())
                    .next_back()
                    .is_some_and(|(start, own)| {
                        start.saturating_add(own.size_in_bytes() as u64) > position
                            && (*start, own.crc) != (position, batch.crc)
                    });
            if differs && batch.check_crc().is_ok() {
                return Ok(true);
            }
        }
    }
}

/// Returns the offset after the last readable batch, or 0 if there is none.
fn end_offset(batches: &Bytes) -> i64 {
    batch_views(batches)
        .map_while(Result::ok)
        .last()
        .map_or(0, |last| last.next_offset())
}

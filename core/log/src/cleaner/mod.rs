//! Log compaction: keeps the last record of every key.
//!
//! A [`Cleaning`] takes one log through two passes. The first reads the dirty part and maps each
//! key to its last offset, for as many keys as memory allows. The second rewrites all segments up
//! to that point, and merges small ones. It drops superseded records, aborted records, and expired
//! tombstones and markers. Offsets, timestamps, headers and compression are preserved.
//!
//! Only synced records below the last stable offset and the active segment are cleaned, so a power
//! loss cannot take the record that superseded a removed one. A new segment is written as
//! `.cleaned` files and synced before renames swap it in, so a crash leaves either the old segments
//! or the new one (see `swap.rs`).
//!
//! A cleaning never syncs and never waits. Its owner calls it step by step, performs the syncs that
//! it asks for, and serves appends and reads in between. It may be dropped at any time.

mod changes;
mod choice;
mod emptied;
mod filter;
mod idle;
mod index;
mod offset_map;
mod reader;
mod removal;
mod rewrite;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;
mod transactions;

use std::collections::VecDeque;

pub use choice::LogToClean;
use filter::Filter;
pub(crate) use idle::FIRST_CLEANING_MS;
use index::Indexing;
pub use offset_map::ENTRY_BYTES;
use offset_map::OffsetMap;
use ottla_base::time::{Now, Timestamp};
use reader::BatchReader;
pub use removal::Removals;
use rewrite::{Rewrite, SegmentGroup};
use transactions::Transactions;

use super::error::LogError;
use super::file_names::{DIRTY_FILE, LOG_SUFFIX, with_offset};
use super::log::Log;
use super::segment::Segment;
use super::store::{LogStore, StoreError};
use ottla_record::{Batch, Compressors, RecordError};

/// The cost of a compressed byte in a step's budget; an uncompressed byte costs 1.
const COMPRESSED_BYTE_COST: u64 = 4;
/// The smallest read size in bytes, whatever the configuration says.
const CHUNK_BYTES_MIN: usize = 1 << 10;
/// The largest budget of a step in bytes, which takes well under a millisecond.
const STEP_BYTES_MAX: usize = 128 << 10;

/// The limits on one cleaner's memory and on the size of its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanerLimits {
    /// The size of the offset map, in slots of [`ENTRY_BYTES`].
    pub slots: usize,
    /// The largest number of keys in the offset map.
    pub keys_max: usize,
    /// Bytes read at once.
    pub chunk_bytes: usize,
    /// Bytes after which a step ends; a compressed one counts four times.
    pub step_bytes: u64,
}

impl CleanerLimits {
    /// Computes one cleaner's limits from `log.cleaner.dedupe.buffer.size`,
    /// `log.cleaner.io.buffer.load.factor` and `log.cleaner.io.buffer.size`. The buffers are
    /// divided among `cleaners`.
    pub fn new(
        dedupe_buffer_bytes: i64,
        load_factor: f64,
        io_buffer_bytes: i32,
        cleaners: u16,
    ) -> Self {
        let cleaners = u64::from(cleaners.max(1));
        let share = |bytes: u64| bytes.checked_div(cleaners).unwrap_or(0);
        let memory = share(u64::try_from(dedupe_buffer_bytes).unwrap_or(0)).min(i32::MAX as u64);
        let slots = memory.checked_div(ENTRY_BYTES).unwrap_or(0);
        // Kafka also multiplies as doubles and rounds down.
        let keys = (slots as f64 * load_factor.clamp(0.0, 1.0)) as u64;
        let io_buffer = share(u64::try_from(io_buffer_bytes).unwrap_or(0));
        let chunk_bytes = usize::try_from(io_buffer / 2)
            .unwrap_or(usize::MAX)
            .max(CHUNK_BYTES_MIN);
        Self {
            slots: usize::try_from(slots).unwrap_or(usize::MAX).max(1),
            keys_max: usize::try_from(keys).unwrap_or(usize::MAX).max(1),
            chunk_bytes,
            step_bytes: chunk_bytes.min(STEP_BYTES_MAX) as u64,
        }
    }
}

/// The outcome of one step of log compaction: it progressed, needs files synced, finished or was
/// abandoned.
#[derive(Clone, Debug)]
pub enum Step<F> {
    /// The step made progress, and there is more to do.
    Worked {
        /// The bytes read and written, for the throttle.
        io_bytes: u64,
    },
    /// The owner must sync these files and the directory before the next step.
    Sync {
        /// New files; none if it is only the directory.
        files: Vec<F>,
        /// The log's directory.
        directory: String,
        /// The bytes read and written, for the throttle.
        io_bytes: u64,
    },
    /// The log is clean up to [`Log::cleaned_up_to`].
    Done(CleaningStats),
    /// The cleaning was abandoned because the log was shortened or is no longer compacted.
    Abandoned,
}

/// The statistics of one compaction of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleaningStats {
    /// The start of the dirty range when the cleaning began.
    pub first_dirty_offset: i64,
    /// The offset at which the next cleaning begins.
    pub next_dirty_offset: i64,
    /// The size of the rewritten segments before the cleaning, in bytes.
    pub bytes_read: u64,
    /// The size of the new segments in bytes.
    pub bytes_written: u64,
    /// The number of records read, including those of batches that were dropped whole.
    pub records_read: u64,
    /// The number of records in the new segments.
    pub records_kept: u64,
    /// The number of records dropped because they had no key.
    pub(crate) records_without_key: u64,
    /// The number of keys in the offset map.
    pub keys: usize,
}

/// A compaction of one log, in progress.
///
/// Pass the range from [`Log::to_clean`] to [`Cleaning::start`], then call [`Cleaning::step`] until
/// it returns [`Step::Done`] or [`Step::Abandoned`]. Complete each [`Step::Sync`] before the next
/// step, and call [`Cleaning::abandon`] after an error.
#[derive(Clone, Debug)]
pub struct Cleaning<S: LogStore> {
    first_uncleanable_offset: i64,
    limits: CleanerLimits,
    started_ms: Timestamp,
    generation: u32,
    map: OffsetMap,
    phase: Phase<S::File>,
    stats: CleaningStats,
    has_change_events: bool,
    first_horizon_ms: Timestamp,
    /// A replicated log sets this before the first step, and reads it after the last.
    pub removals: Removals,
    /// Keeps the headers of all batches that a producer may still retry, and not only of its last.
    /// A replica that copies the compacted log knows duplicates by them alone.
    pub keeps_retriable_batches: bool,
}

/// The current pass of a log compaction: indexing the keys of the dirty part, or rewriting the
/// segments.
#[derive(Clone, Debug)]
enum Phase<F> {
    /// The keys of the dirty part are read.
    Indexing(Indexing),
    /// Segments are written anew.
    Rewriting {
        transactions: Transactions,
        /// The groups of segments whose rewrite has not begun.
        ahead: VecDeque<SegmentGroup>,
        current: Option<Rewrite<F>>,
        /// True if the current group's new segment is fully written, and waits to be swapped in.
        is_written: bool,
    },
}

impl<S: LogStore> Cleaning<S> {
    /// Starts a compaction of `log`. No records are read yet, only the indexes of aborted
    /// transactions. `hash_key` seeds the hashing of record keys, and must be random.
    pub fn start(
        store: &mut S,
        log: &Log<S>,
        to_clean: &LogToClean,
        limits: CleanerLimits,
        hash_key: [u64; 2],
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        let from = to_clean.first_dirty_offset;
        let to = to_clean.first_uncleanable_offset;
        let offsets = usize::try_from(to.saturating_sub(from).max(0)).unwrap_or(usize::MAX);
        let mut map = OffsetMap::new(hash_key, limits.slots, limits.keys_max, offsets);
        // The part below `from` is compacted, so none of its records supersedes another.
        map.set_latest_offset(from.saturating_sub(1));
        Ok(Self {
            first_uncleanable_offset: to,
            limits,
            started_ms: now_ms,
            generation: log.generation,
            map,
            phase: Phase::Indexing(Indexing::start(store, log, from, to)?),
            stats: CleaningStats {
                first_dirty_offset: from,
                ..CleaningStats::default()
            },
            has_change_events: log.config.has_change_events,
            first_horizon_ms: Timestamp::MAX,
            removals: Removals::UNLIMITED,
            keeps_retriable_batches: false,
        })
    }

    /// Does a bounded piece of work: a chunk of the log, at least a batch.
    ///
    /// Errors: [`LogError::Corrupt`] and [`LogError::LargerThanSegment`] if this log cannot be
    /// cleaned, [`LogError::Store`]; nothing has changed then that [`Cleaning::abandon`] does not
    /// undo, unless storage failed otherwise than for want of space.
    pub fn step(
        &mut self,
        store: &mut S,
        compressors: &Compressors,
        log: &mut Log<S>,
        now: Now,
    ) -> Result<Step<S::File>, LogError> {
        if log.generation != self.generation
            || !log.config.compact
            || log.config.has_change_events != self.has_change_events
            || !self.source_segments_exist(log)
        {
            self.abandon(store, log)?;
            return Ok(Step::Abandoned);
        }
        self.run_step(store, compressors, log, now)
            .map_err(|error| error.in_dir(log.dir()))
    }

    /// Tells whether this compaction is worth restarting with a larger key-to-offset map. That is
    /// so if the map filled up before the end of the dirty section, and no segment has been
    /// rewritten yet.
    pub fn has_outgrown_its_map(&self) -> bool {
        matches!(self.phase, Phase::Rewriting { current: None, .. })
            && self.stats.records_read == 0
            && self.map.len() >= self.limits.keys_max
            && self.stats.next_dirty_offset < self.first_uncleanable_offset
    }

    /// Tells whether the segments that this compaction is rewriting are still part of the log.
    fn source_segments_exist(&self, log: &Log<S>) -> bool {
        match &self.phase {
            Phase::Rewriting {
                current: Some(rewrite),
                ..
            } => rewrite
                .sources
                .iter()
                .all(|base_offset| log.segment_at(*base_offset).is_some()),
            _ => true,
        }
    }

    /// Abandons the log compaction, deleting the `.cleaned` files of the segment that it was
    /// writing.
    pub fn abandon(&mut self, store: &mut S, log: &Log<S>) -> Result<(), LogError> {
        if let Phase::Rewriting { current, .. } = &mut self.phase
            && let Some(rewrite) = current.take()
        {
            rewrite::remove_cleaned_files(store, log, rewrite.target.base_offset)?;
        }
        Ok(())
    }

    /// Runs the whole compaction at once, without syncing between its steps. Returns its
    /// statistics, or `None` if it was abandoned. It is meant for tests and for logs with no other
    /// user.
    pub fn run(
        mut self,
        store: &mut S,
        compressors: &Compressors,
        log: &mut Log<S>,
        now: Now,
    ) -> Result<Option<CleaningStats>, LogError> {
        loop {
            match self.step(store, compressors, log, now) {
                Ok(Step::Worked { .. } | Step::Sync { .. }) => {}
                Ok(Step::Done(stats)) => return Ok(Some(stats)),
                Ok(Step::Abandoned) => return Ok(None),
                Err(error) => {
                    self.abandon(store, log)?;
                    return Err(error);
                }
            }
        }
    }

    /// Does a bounded amount of log compaction work: indexing keys, rewriting segments, or
    /// replacing old segments with a rewritten one.
    fn run_step(
        &mut self,
        store: &mut S,
        compressors: &Compressors,
        log: &mut Log<S>,
        now: Now,
    ) -> Result<Step<S::File>, LogError> {
        let mut work = StepContext::new(store, compressors, self.limits);
        match &mut self.phase {
            Phase::Indexing(indexing) => {
                if indexing.step(&mut work, log, &mut self.map)? {
                    self.stats.keys = self.map.len();
                    let end = self.map.latest_offset().saturating_add(1);
                    self.stats.next_dirty_offset = end;
                    self.phase = Phase::Rewriting {
                        transactions: Transactions::default(),
                        ahead: rewrite::group_segments(log, end, self.first_uncleanable_offset),
                        current: None,
                        is_written: false,
                    };
                }
            }
            Phase::Rewriting {
                current,
                is_written,
                ..
            } if *is_written => {
                *is_written = false;
                if let Some(rewrite) = current.take() {
                    let replaced: Vec<i64> = rewrite.sources.into_iter().collect();
                    let swapped = log.replace_segments(store, now, rewrite.target, &replaced);
                    swapped.map_err(|error| match error {
                        // The swap may be half done, so it cannot be retried later.
                        LogError::Store(StoreError::NoSpace) => {
                            LogError::HalfDone(StoreError::NoSpace)
                        }
                        error => error,
                    })?;
                }

                let directory = log.dir().to_owned();
                return Ok(Step::Sync {
                    files: Vec::new(),
                    directory,
                    io_bytes: 0,
                });
            }
            Phase::Rewriting {
                transactions,
                ahead,
                current,
                is_written,
            } => {
                let rewrite = match current {
                    Some(rewrite) => rewrite,
                    None => {
                        let Some(group) = ahead.pop_front() else {
                            log.cleaned_up_to = Some(self.stats.next_dirty_offset);
                            log.first_horizon_ms = self.first_horizon_ms;
                            if std::mem::take(&mut log.is_marked_dirty) {
                                log.remove_file(work.store, DIRTY_FILE)?;
                            }
                            return Ok(Step::Done(self.stats));
                        };
                        current.insert(Rewrite::start(work.store, log, group, self.started_ms)?)
                    }
                };

                let filter = Filter {
                    map: &self.map,
                    producers: log.producers(),
                    now_ms: self.started_ms,
                    delete_retention_ms: log.config.delete_retention_ms,
                    first_uncleanable_offset: self.first_uncleanable_offset,
                    removals: &mut self.removals,
                    keeps_retriable_batches: self.keeps_retriable_batches,
                    has_change_events: self.has_change_events,
                    first_horizon_ms: &mut self.first_horizon_ms,
                };

                if rewrite.step(&mut work, log, filter, transactions, &mut self.stats)? {
                    *is_written = true;
                    let files = rewrite.target.files().collect();
                    let directory = log.dir().to_owned();
                    let io_bytes = work.io_bytes;
                    return Ok(Step::Sync {
                        files,
                        directory,
                        io_bytes,
                    });
                }
            }
        }

        Ok(Step::Worked {
            io_bytes: work.io_bytes,
        })
    }
}

/// The context for one bounded step of a log compaction: the log store, the compression codecs, the
/// limits and the work done so far.
struct StepContext<'a, S: LogStore> {
    store: &'a mut S,
    compressors: &'a Compressors,
    limits: CleanerLimits,
    /// Bytes read and written.
    io_bytes: u64,
    spent: u64,
}

impl<'a, S: LogStore> StepContext<'a, S> {
    /// Creates the context for one step of log compaction, which counts the step's work against
    /// `limits`.
    fn new(store: &'a mut S, compressors: &'a Compressors, limits: CleanerLimits) -> Self {
        Self {
            store,
            compressors,
            limits,
            io_bytes: 0,
            spent: 0,
        }
    }

    /// Tells whether this step of a log compaction has used up its limit of `step_bytes` bytes.
    fn is_budget_spent(&self) -> bool {
        self.spent >= self.limits.step_bytes
    }

    /// Reads the segment's next batch, and counts its size towards the limit on the work done in
    /// one compaction step. Compressed bytes count extra.
    fn next_batch(
        &mut self,
        reader: &mut BatchReader,
        segment: &Segment<S::File>,
    ) -> Result<Option<Batch>, LogError> {
        let batch = reader.next(self.store, segment, self.limits.chunk_bytes)?;
        if let Some(batch) = &batch {
            let bytes = batch.bytes().len() as u64;
            let cost = if batch.is_compressed() {
                COMPRESSED_BYTE_COST
            } else {
                1
            };
            self.io_bytes = self.io_bytes.saturating_add(bytes);
            self.spent = self.spent.saturating_add(bytes.saturating_mul(cost));
        }
        Ok(batch)
    }
}

/// Converts an error in a batch's records to a corruption error that names the segment.
fn corrupt_batch_error<F: Clone>(
    segment: &Segment<F>,
    position: u64,
    error: &RecordError,
) -> LogError {
    let path = with_offset(segment.base_offset, LOG_SUFFIX);
    LogError::Corrupt {
        path,
        position,
        reason: error.to_string(),
    }
}

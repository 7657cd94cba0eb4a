//! Decides the transactions whose markers may lie in a damaged range.
//!
//! Recovery rebuilds the index of aborted transactions and the producers from the batches. Where it
//! cannot read those, the index and the snapshot that it found still tell what became of a
//! transaction: the index names it if it was aborted, and the snapshot if it was still open.

use std::ops::Range;

use crate::{AbortedTxn, Log, LogError, LogStore, ProducerState, producer_snapshot};
use ottla_record::BATCH_HEADER_SIZE;

/// Fallback evidence of whether a transaction committed or aborted, for when log recovery finds its
/// marker damaged. The evidence comes from a producer snapshot and the segment's
/// aborted-transaction index, both read before recovery rebuilds them.
#[derive(Clone, Debug, Default)]
pub(super) struct TransactionOutcomes {
    /// The newest snapshot of synced records.
    snapshot: Option<ProducerState>,
    /// The index entries of the segment that is being walked.
    pub aborted: Vec<AbortedTxn>,
}

impl TransactionOutcomes {
    /// Loads the newest producer snapshot at or below the offset `synced`, as evidence of how
    /// transactions ended in case their markers are damaged. Call it before recovery removes that
    /// file.
    pub(crate) fn read<S: LogStore>(
        store: &mut S,
        log: &Log<S>,
        synced: i64,
    ) -> Result<Self, LogError> {
        let Some(&offset) = log.snapshots.iter().rfind(|offset| **offset <= synced) else {
            return Ok(Self::default());
        };
        let snapshot = producer_snapshot::decode(&store.read(&log.snapshot_path(offset))?, offset);
        Ok(Self {
            snapshot,
            aborted: Vec::new(),
        })
    }

    /// Advances `producers` past the unreadable `offsets` of the segment at `index`, during
    /// recovery. Commit or abort markers may have been lost there. Their outcomes are inferred,
    /// where possible, from the producer snapshot and the aborted transaction indexes.
    pub(crate) fn skip<S: LogStore>(
        &self,
        store: &mut S,
        log: &mut Log<S>,
        index: usize,
        offsets: &Range<i64>,
        producers: &mut ProducerState,
    ) -> Result<(), LogError> {
        // A segment that was removed has taken its index with it.
        let has_lost_index = log.may_be_compacted_at(offsets.start)
            && log
                .segments
                .get(index)
                .is_some_and(|segment| segment.size == BATCH_HEADER_SIZE as u64);
        let snapshot = match &self.snapshot {
            Some(snapshot) if snapshot.map_end_offset() >= offsets.end && !has_lost_index => {
                snapshot
            }
            _ => {
                producers.skip(offsets, producers.first_undecided_offset());
                return Ok(());
            }
        };

        let next_index = index.saturating_add(1);
        let later = match log.aborted_between(store, next_index, offsets.start, offsets.end) {
            // The index of an unsynced segment may be torn.
            Err(LogError::Corrupt { .. }) => {
                producers.skip(offsets, producers.first_undecided_offset());
                return Ok(());
            }
            later => later?,
        };

        // A transaction that is committed later may as well end here: its records are visible
        // anyway.
        let still_open = snapshot
            .producers()
            .filter_map(|(id, entry)| Some((entry.current_txn_first_offset?, id)));
        let aborted_later = self
            .aborted
            .iter()
            .chain(&later)
            .filter(|aborted| aborted.last_offset >= offsets.end);
        let continuing = still_open
            .chain(aborted_later.map(|aborted| (aborted.first_offset, aborted.producer_id)));
        producers.set_open_transactions(
            continuing.filter(|(first_offset, _)| *first_offset < offsets.end),
        );
        producers.skip(offsets, None);

        let Some(segment) = log.segments.get_mut(index) else {
            return Ok(());
        };
        for aborted in &self.aborted {
            if offsets.contains(&aborted.last_offset) {
                segment.append_aborted(store, &log.dir, "", *aborted)?;
            }
        }
        Ok(())
    }
}

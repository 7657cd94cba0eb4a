//! Tracks open transactions during a cleaning, to find aborted batches and obsolete markers.
//!
//! A marker stays until no batch of its transaction is left, and then for `delete.retention.ms`, so
//! that a reader who has seen records of the transaction sees its end too (KIP-98, KIP-534).

use ottla_base::tree::{BTreeMap, BTreeSet};

use crate::producer_state::Marker;
use crate::txn_index::AbortedTxn;
use ottla_record::BatchHeader;

/// The log cleaner's tracker of committed and aborted transactions, as of the offset that cleaning
/// has reached.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    /// The aborted transactions that have not been reached yet, by first offset.
    ahead: BTreeMap<i64, AbortedTxn>,
    /// The aborted transactions that have begun, by producer id. The bool is true once one of the
    /// transaction's batches was seen.
    aborted: BTreeMap<i64, (AbortedTxn, bool)>,
    /// Producers whose batches were seen and whose transaction was not aborted.
    committed: BTreeSet<i64>,
}

/// The state of a transaction when log compaction reaches its commit or abort marker. Either some
/// of its batches remain, so that the marker must stay, or none do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndedTransaction {
    /// The transaction still had batches, so its marker stays. If aborted, it belongs in the new
    /// segment's index.
    HadBatches(Option<AbortedTxn>),
    /// Nothing of the transaction is left.
    Empty,
}

impl Transactions {
    /// Registers aborted transactions from the transaction index, so that the cleaner recognises
    /// their batches when it reaches them. Adding one twice has no effect.
    pub(crate) fn expect_aborted(&mut self, aborted: impl IntoIterator<Item = AbortedTxn>) {
        self.ahead.extend(
            aborted
                .into_iter()
                .map(|aborted| (aborted.first_offset, aborted)),
        );
    }

    /// Records that the log cleaner has read a data batch, so that the batch's transaction is known
    /// to be non-empty. Returns true if that transaction was aborted.
    pub(crate) fn saw_batch(&mut self, header: &BatchHeader) -> bool {
        self.begin_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some((_, had_batches)) => {
                *had_batches = true;
                true
            }
            None => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Tells whether a commit or abort marker disagrees with the index of aborted transactions.
    pub(crate) fn contradicts(&self, header: &BatchHeader, marker: &Marker) -> bool {
        if marker.marker.is_commit {
            self.aborted
                .get(&header.producer_id)
                .is_some_and(|(_, had_batches)| *had_batches)
        } else {
            self.committed.contains(&header.producer_id)
        }
    }

    /// Stops tracking a transaction when compaction reaches its control batch. The result tells
    /// whether the log still has data batches of that transaction. `marker` is the commit or abort
    /// marker, or `None` if the batch holds none.
    pub(crate) fn saw_control(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Marker>,
    ) -> EndedTransaction {
        self.begin_up_to(header.last_offset());
        let Some(marker) = marker else {
            // An empty control batch lost its marker once its transaction had no batches left.
            // Other control batches are kept.
            return if header.records_count == 0 {
                EndedTransaction::Empty
            } else {
                EndedTransaction::HadBatches(None)
            };
        };

        if marker.marker.is_commit {
            let had_batches = self.committed.remove(&header.producer_id);
            return if had_batches {
                EndedTransaction::HadBatches(None)
            } else {
                EndedTransaction::Empty
            };
        }

        match self.aborted.remove(&header.producer_id) {
            Some((aborted, true)) => EndedTransaction::HadBatches(Some(aborted)),
            _ => EndedTransaction::Empty,
        }
    }

    /// Starts tracking the aborted transactions that begin at or before `offset`.
    fn begin_up_to(&mut self, offset: i64) {
        while self
            .ahead
            .first_key_value()
            .is_some_and(|(first, _)| *first <= offset)
        {
            let Some((_, aborted)) = self.ahead.pop_first() else {
                return;
            };
            self.aborted
                .entry(aborted.producer_id)
                .or_insert((aborted, false));
        }
    }
}

//! The checks that keep a damaged copy from taking the place of a sound one.
//!
//! A segment's batches are checked before they are uploaded. Before a replica deletes a local file,
//! it reads the remote copy back, and checks its batches and indexes. A copy that fails is
//! rejected: it no longer counts on this replica, which uploads the segment again. The rejected
//! objects stay until retention reaches them, since the fault may be this broker's access to the
//! store.

use std::ops::Range;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::damage::BatchCheck;
use ottla_log::{AbortedTxn, txn_index};
use ottla_protocol::Uuid;

use super::content::CHUNK_BYTES_MAX;
use super::{Index, Load, Piece, RemoteSegment, StoreFailure};

/// A verified copy counts for this long. It may also hold a part of the next local segment.
const VERIFIED_MS: i64 = 60_000;

/// One replica's record of which remote segments of its partition have passed verification, failed
/// it or could not be read, by segment id.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerificationResults {
    pub(crate) verified: BTreeMap<Uuid, Instant>,
    pub(crate) rejected: BTreeMap<Uuid, Instant>,
    /// The last failed read of each copy. Readers then prefer another copy of the same records.
    pub unreadable: BTreeMap<Uuid, Instant>,
    /// Whether the replica has found objects of the partition, and so has the same store as their
    /// writer.
    pub(crate) has_found_objects: bool,
}

impl VerificationResults {
    /// Records whether the remote segment `copy` has passed verification. An unavailable store
    /// counts as neither a pass nor a failure.
    pub(crate) fn note(&mut self, now: Instant, copy: Uuid, outcome: &Result<(), StoreFailure>) {
        self.has_found_objects |= matches!(outcome, Ok(()) | Err(StoreFailure::Damaged(_)));
        match outcome {
            Ok(()) => {
                self.verified.insert(copy, now);
            }
            Err(StoreFailure::Unavailable(_)) => {}
            Err(StoreFailure::Refused(_) | StoreFailure::Damaged(_)) => {
                self.rejected.insert(copy, now);
                self.unreadable.insert(copy, now);
            }
        }
    }

    /// Forgets the successful verifications that are `VERIFIED_MS` or more old, so that those
    /// remote segments are verified again before a local file is deleted.
    pub(crate) fn expire_verified(&mut self, now: Instant) {
        self.verified
            .retain(|_, at| now.ms_since(*at) < VERIFIED_MS);
    }

    /// Drops the verification results and read failures recorded for the remote segment `copy`.
    pub(crate) fn forget(&mut self, copy: Uuid) {
        for findings in [&mut self.verified, &mut self.rejected, &mut self.unreadable] {
            findings.remove(&copy);
        }
    }
}

impl RemoteSegment {
    /// Verifies a local segment before its upload to tiered storage. Its batches must be intact,
    /// and `indexes` must agree with them. `read` returns a byte range of the segment's log file.
    pub fn check_files(
        &self,
        name: &str,
        indexes: &[Bytes; 5],
        mut read: impl FnMut(Range<u64>) -> Result<Bytes, StoreFailure>,
    ) -> Result<(), StoreFailure> {
        let Some(producers) = self.producers_at_start.as_deref() else {
            return self.check_records(name, read);
        };
        let [offsets, times, _, _, aborts] = indexes;
        let mut check = self.begin_check().replaying(Some(producers.clone()));
        let mut offsets_fit = true;

        for &[a, b, c, d, ref position @ ..] in offsets.as_chunks::<8>().0 {
            let offset = self
                .offsets
                .start
                .saturating_add(i32::from_be_bytes([a, b, c, d]).into());
            let position = u32::from_be_bytes(*position).into();
            check.advance(position, &mut read)?;
            offsets_fit &= check.confirms_index_entry(offset, position);
        }

        check.advance(u64::MAX, &mut read)?;
        let aborts_fit =
            txn_index::entries(aborts).is_some_and(|indexed| match producers.producers().next() {
                Some(_) => indexed == check.aborted(),
                None => aborted_transactions_match(self.offsets.start, indexed, check.aborted()),
            });
        self.finish_check(name, check)?;

        let load = Load {
            segment: self.clone(),
            piece: Piece::Index(Index::Times),
        };
        if !offsets_fit || !aborts_fit || load.run(name, |_| Ok(times.clone())).is_err() {
            return Err(StoreFailure::Damaged(format!(
                "{name} has an index that does not fit its batches"
            )));
        }
        Ok(())
    }

    /// Checks the segment's record batches for damage. `read` returns the bytes in a range of file
    /// positions, and `name` identifies the segment in an error.
    pub fn check_records(
        &self,
        name: &str,
        mut read: impl FnMut(Range<u64>) -> Result<Bytes, StoreFailure>,
    ) -> Result<(), StoreFailure> {
        let mut check = self.begin_check();
        check.advance(u64::MAX, &mut read)?;
        self.finish_check(name, check)
    }

    /// Starts a check of the segment's record batches, which reads them in chunks.
    fn begin_check(&self) -> BatchCheck {
        BatchCheck::new(self.offsets.clone(), self.size, CHUNK_BYTES_MAX)
    }

    /// Finishes verifying the remote segment's batches. Fails on any corruption outside the offset
    /// ranges already recorded as lost. `name` identifies the segment in the error.
    fn finish_check(&self, name: &str, check: BatchCheck) -> Result<(), StoreFailure> {
        let is_lost_anyway = |offsets: &Range<i64>| {
            self.lost_offsets
                .iter()
                .any(|lost| lost.start <= offsets.start && offsets.end <= lost.end)
        };
        match check
            .finish()
            .iter()
            .find(|damage| !is_lost_anyway(&damage.offsets))
        {
            Some(damage) => Err(StoreFailure::Damaged(format!(
                "{name} is damaged at byte {}",
                damage.positions.start
            ))),
            None => Ok(()),
        }
    }

    /// Lists a download request for each of this segment's index files that readers and new
    /// replicas need.
    pub fn index_loads(&self) -> impl Iterator<Item = Load> {
        let always = [
            Index::Offsets,
            Index::Times,
            Index::Producers,
            Index::Epochs,
        ];
        let indexes = always
            .into_iter()
            .chain(self.has_aborts.then_some(Index::Aborts));
        indexes.map(|index| Load {
            segment: self.clone(),
            piece: Piece::Index(index),
        })
    }
}

/// Tells whether a segment's index of aborted transactions (`indexed`) agrees with a scan of its
/// batches (`derived`). The scan begins at offset `start`, so it may miss a transaction that began
/// earlier, or give it a different first offset.
fn aborted_transactions_match(
    start: i64,
    mut indexed: Vec<AbortedTxn>,
    derived: &[AbortedTxn],
) -> bool {
    let began_earlier = |entry: &AbortedTxn| (0..start).contains(&entry.first_offset);
    indexed.retain(|entry| {
        !began_earlier(entry)
            || derived
                .binary_search_by_key(&entry.last_offset, |other| other.last_offset)
                .is_ok()
    });

    let fits = |(entry, other): (&AbortedTxn, &AbortedTxn)| {
        (entry.producer_id, entry.last_offset) == (other.producer_id, other.last_offset)
            && (entry.first_offset == other.first_offset || began_earlier(entry))
            && entry.last_stable_offset <= other.last_stable_offset
    };
    indexed.len() == derived.len() && indexed.iter().zip(derived).all(fits)
}

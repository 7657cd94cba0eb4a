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

/// One replica's findings about the remote copies of its partition, by their ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    pub verified: BTreeMap<Uuid, Instant>,
    pub rejected: BTreeMap<Uuid, Instant>,
    /// The last failed read of each copy. Readers then prefer another copy of the same records.
    pub unreadable: BTreeMap<Uuid, Instant>,
    /// Whether the replica has found objects of the partition, and so has the same store as their
    /// writer.
    pub has_found_objects: bool,
}

impl Findings {
    /// Notes the outcome of a verification.
    pub fn note(&mut self, now: Instant, copy: Uuid, outcome: &Result<(), StoreFailure>) {
        self.has_found_objects |= matches!(outcome, Ok(()) | Err(StoreFailure::Damaged(_)));
        match outcome {
            Ok(()) => _ = self.verified.insert(copy, now),
            Err(StoreFailure::Unavailable(_)) => {}
            Err(StoreFailure::Refused(_) | StoreFailure::Damaged(_)) => {
                self.rejected.insert(copy, now);
                self.unreadable.insert(copy, now);
            }
        }
    }

    pub fn expire_verified(&mut self, now: Instant) {
        self.verified.retain(|_, at| now.ms_since(*at) < VERIFIED_MS);
    }

    pub fn forget(&mut self, copy: Uuid) {
        for findings in [&mut self.verified, &mut self.rejected, &mut self.unreadable] {
            findings.remove(&copy);
        }
    }
}

#[doc(hidden)]
impl RemoteSegment {
    /// Checks a local segment before its upload: the batches, and that the indexes fit them.
    pub fn check_files(
        &self,
        name: &str,
        indexes: &[Bytes; 5],
        read: impl FnMut(Range<u64>) -> Result<Bytes, StoreFailure>,
    ) -> Result<(), StoreFailure> {
        let aborted = self.check_batches(name, read)?;
        if self.producers_at_start.is_none() {
            return Ok(());
        }
        let [_, times, _, _, aborts] = indexes;
        let load = Load { segment: self.clone(), piece: Piece::Index(Index::Times) };
        if txn_index::entries(aborts) != Some(aborted) || load.run(name, |_| Ok(times.clone())).is_err() {
            return Err(StoreFailure::Damaged(format!("{name} has an index that does not fit its batches")));
        }
        Ok(())
    }

    /// Checks the segment's batches, which `read` returns by their positions. The error calls them
    /// `name`.
    pub fn check_records(
        &self,
        name: &str,
        read: impl FnMut(Range<u64>) -> Result<Bytes, StoreFailure>,
    ) -> Result<(), StoreFailure> {
        self.check_batches(name, read).map(drop)
    }

    fn check_batches(
        &self,
        name: &str,
        mut read: impl FnMut(Range<u64>) -> Result<Bytes, StoreFailure>,
    ) -> Result<Vec<AbortedTxn>, StoreFailure> {
        let producers = self.producers_at_start.as_deref().cloned();
        let mut check =
            BatchCheck::new(self.offsets.clone(), self.size, CHUNK_BYTES_MAX).replaying(producers);
        check.advance(u64::MAX, &mut read)?;
        let aborted = check.aborted().to_vec();
        let is_lost_anyway = |offsets: &Range<i64>| {
            self.lost_offsets.iter().any(|lost| lost.start <= offsets.start && offsets.end <= lost.end)
        };
        match check.finish().iter().find(|damage| !is_lost_anyway(&damage.offsets)) {
            Some(damage) => {
                Err(StoreFailure::Damaged(format!("{name} is damaged at byte {}", damage.positions.start)))
            }
            None => Ok(aborted),
        }
    }

    /// Returns a load for each index that readers and new replicas need.
    pub fn index_loads(&self) -> impl Iterator<Item = Load> {
        let always = [Index::Offsets, Index::Times, Index::Producers, Index::Epochs];
        let indexes = always.into_iter().chain(self.has_aborts.then_some(Index::Aborts));
        indexes.map(|index| Load { segment: self.clone(), piece: Piece::Index(index) })
    }
}

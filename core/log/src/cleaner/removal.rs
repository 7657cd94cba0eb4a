//! Decides whether an expired tombstone or transaction marker may be removed.
//!
//! A tombstone is needed for as long as any replica has a value that it deletes. Such a replica
//! would keep the value if it never fetched the tombstone, and could pass it on to a new replica.
//! So a tombstone goes only once every replica has compacted its own log past it. A replica
//! compacts only below its high watermark and its recovery point, so not even a power loss undoes
//! that.
//!
//! A marker is needed for as long as any replica has a batch of its transaction. Committed batches
//! are removed by later records, so a marker also waits until those are compacted everywhere.

/// The offsets below which compaction may remove expired tombstones and transaction markers. It
/// also counts the expired records that must stay until other replicas have compacted far enough.
#[derive(Clone, Copy, Debug)]
pub struct Removals {
    cleaned_everywhere: i64,
    emptied_below: i64,
    /// The number of expired tombstones and markers that were kept for other replicas.
    pub held_back: u64,
    /// The offset that all replicas must have compacted up to before all of those can go.
    pub awaited_offset: i64,
}

impl Removals {
    /// The limits of a log that has no other replica to wait for.
    pub const UNLIMITED: Self = Self::new(i64::MAX, 0);

    /// Creates the offset limits for removing expired tombstones and transaction markers in a
    /// compaction. All other replicas have compacted up to `cleaned_everywhere`. Markers stay until
    /// that offset also reaches `emptied_below`, since a replica that has compacted less may still
    /// hold their transactions' records.
    pub const fn new(cleaned_everywhere: i64, emptied_below: i64) -> Self {
        Self {
            cleaned_everywhere,
            emptied_below,
            held_back: 0,
            awaited_offset: 0,
        }
    }

    /// Tells whether compaction may remove the tombstone at `offset`, which requires all replicas
    /// to have compacted past it. If they have not, the removal is recorded as postponed.
    pub(super) fn may_remove_tombstone(&mut self, offset: i64) -> bool {
        self.check_cleaned_everywhere(offset.saturating_add(1))
    }

    /// Tells whether compaction may remove the transaction marker at `offset`. It is needed while
    /// any replica may still hold a batch of its transaction. So all replicas must have compacted
    /// past the marker and past the records that replaced those batches. Otherwise the removal is
    /// recorded as postponed.
    pub(super) fn may_remove_marker(&mut self, offset: i64) -> bool {
        self.check_cleaned_everywhere(offset.saturating_add(1).max(self.emptied_below))
    }

    /// Checks that all replicas have compacted up to `offset`, before a tombstone or transaction
    /// marker is removed. If they have not, counts the removal as postponed and returns false.
    fn check_cleaned_everywhere(&mut self, offset: i64) -> bool {
        if offset <= self.cleaned_everywhere {
            return true;
        }
        self.held_back = self.held_back.saturating_add(1);
        self.awaited_offset = self.awaited_offset.max(offset);
        false
    }
}

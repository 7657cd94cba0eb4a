//! Leader epochs: which leader wrote from which offset on (KIP-101, KIP-279).

use super::checkpoint::{CheckpointError, format_epochs, parse_epochs};

/// The value for "no epoch" in requests and responses.
pub(crate) const UNDEFINED_EPOCH: i32 = -1;
/// The value for "no offset" in responses.
pub(crate) const UNDEFINED_EPOCH_OFFSET: i64 = -1;

/// A leader epoch and the offset at which it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: i32,
    /// The offset of the epoch's first record.
    pub start_offset: i64,
}

/// The entries of a log's `leader-epoch-checkpoint`: epochs and start offsets both strictly rising.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    entries: Vec<EpochEntry>,
}

impl LeaderEpochs {
    /// Parses a leader epoch checkpoint file. If entries are out of order, a later one replaces the
    /// earlier ones that conflict with it.
    pub fn parse(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let mut epochs = Self::default();
        for (epoch, start_offset) in parse_epochs(bytes)? {
            epochs.assign(epoch, start_offset);
        }
        Ok(epochs)
    }

    /// Returns the text of the checkpoint file.
    pub fn to_text(&self) -> String {
        format_epochs(
            self.entries
                .iter()
                .map(|entry| (entry.epoch, entry.start_offset)),
        )
    }

    /// Notes that `epoch` begins at `start_offset`, and drops entries that contradict it. Returns
    /// true if the file has to be written.
    pub fn assign(&mut self, epoch: i32, start_offset: i64) -> bool {
        if epoch < 0 || start_offset < 0 {
            return false;
        }

        let news = self
            .entries
            .last()
            .is_none_or(|last| epoch != last.epoch || start_offset < last.start_offset);
        if news {
            while self
                .entries
                .pop_if(|last| last.epoch >= epoch || last.start_offset >= start_offset)
                .is_some()
            {}

            self.entries.push(EpochEntry {
                epoch,
                start_offset,
            });
            debug_assert!(
                self.entries.is_sorted_by(
                    |one, next| one.epoch < next.epoch && one.start_offset < next.start_offset
                ),
                "a new epoch drops all entries that it does not follow"
            );
        }
        news
    }

    /// Fills a gap in the leader epoch cache by recording that `epoch` starts at `offset`, even if
    /// later entries exist. Does nothing if the offset has that epoch already, or if epochs would
    /// end up out of order. Returns true if the cache has changed.
    pub(crate) fn insert(&mut self, epoch: i32, offset: i64) -> bool {
        let index = self
            .entries
            .partition_point(|entry| entry.start_offset <= offset);
        let is_missing = self.epoch_for_offset(offset).unwrap_or(UNDEFINED_EPOCH) < epoch
            && self
                .entries
                .get(index)
                .is_none_or(|next| epoch <= next.epoch);
        if is_missing {
            let later = self.entries.split_off(index);
            self.assign(epoch, offset);
            for entry in later {
                self.assign(entry.epoch, entry.start_offset);
            }
        }
        is_missing
    }

    /// Returns all entries, oldest first.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// Returns the oldest entry, if there is one.
    pub fn earliest(&self) -> Option<EpochEntry> {
        self.entries.first().copied()
    }

    /// Returns the log's newest leader epoch with its start offset, if there is one.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    pub fn latest_epoch(&self) -> Option<i32> {
        self.latest().map(|entry| entry.epoch)
    }

    /// Returns the epoch in which the record at `offset` was written; `None` below the first entry.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        let after = self
            .entries
            .partition_point(|entry| entry.start_offset <= offset);
        self.entries
            .get(after.checked_sub(1)?)
            .map(|entry| entry.epoch)
    }

    /// Returns the largest epoch not above `requested` and its end offset, for
    /// OffsetForLeaderEpoch. The newest epoch ends at `log_end_offset`. Returns (−1, −1) if this
    /// log has not seen `requested` yet.
    pub(crate) fn end_offset_for(&self, requested: i32, log_end_offset: i64) -> (i32, i64) {
        const UNDEFINED: (i32, i64) = (UNDEFINED_EPOCH, UNDEFINED_EPOCH_OFFSET);
        if requested == UNDEFINED_EPOCH {
            return UNDEFINED;
        }
        if self.latest_epoch() == Some(requested) {
            return (requested, log_end_offset);
        }

        let higher = self
            .entries
            .partition_point(|entry| entry.epoch <= requested);
        let Some(end) = self.entries.get(higher) else {
            return UNDEFINED;
        };
        let floor = higher.checked_sub(1).and_then(|at| self.entries.get(at));
        (
            floor.map_or(requested, |entry| entry.epoch),
            end.start_offset,
        )
    }

    /// Drops the epochs that begin at or after `end_offset`. Returns true if any were dropped, so
    /// that the leader epoch checkpoint file has to be rewritten.
    pub fn truncate_from_end(&mut self, end_offset: i64) -> bool {
        let keep = self
            .entries
            .partition_point(|entry| entry.start_offset < end_offset);
        let shorter = keep < self.entries.len();
        self.entries.truncate(keep);
        shorter
    }

    /// Drops the epochs that end at or before `start_offset`, and starts the first remaining epoch
    /// at that offset. Returns true if anything changed, so that the checkpoint file must be
    /// rewritten.
    pub fn truncate_from_start(&mut self, start_offset: i64) -> bool {
        let passed = self
            .entries
            .partition_point(|entry| entry.start_offset <= start_offset);
        let Some(current) = passed.checked_sub(1) else {
            return false;
        };
        self.entries.drain(..current);

        match self.entries.first_mut() {
            Some(first) if first.start_offset != start_offset || current > 0 => {
                first.start_offset = start_offset;
                true
            }
            _ => false,
        }
    }

    /// Removes all leader epoch entries.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for (epoch, start_offset) in entries {
            epochs.assign(*epoch, *start_offset);
        }
        epochs
    }

    #[test]
    fn assigning_drops_what_contradicts() {
        let mut e = epochs(&[(1, 0), (2, 10), (4, 20)]);
        assert!(!e.assign(4, 30));
        assert!(e.assign(5, 15));
        assert_eq!(e, epochs(&[(1, 0), (2, 10), (5, 15)]));
        assert!(e.assign(5, 10));
        assert_eq!(e, epochs(&[(1, 0), (5, 10)]));
        assert!(!e.assign(-1, 0));
        assert_eq!(LeaderEpochs::parse(e.to_text().as_bytes()).unwrap(), e);
    }

    #[test]
    fn end_offsets_answer_as_kafka_does() {
        let e = epochs(&[(2, 10), (4, 20), (7, 30)]);
        assert_eq!(e.end_offset_for(-1, 40), (-1, -1));
        assert_eq!(e.end_offset_for(7, 40), (7, 40));
        assert_eq!(e.end_offset_for(8, 40), (-1, -1));
        assert_eq!(e.end_offset_for(4, 40), (4, 30));
        assert_eq!(e.end_offset_for(3, 40), (2, 20));
        assert_eq!(e.end_offset_for(0, 40), (0, 10));
        assert_eq!(epochs(&[]).end_offset_for(0, 0), (-1, -1));
    }

    #[test]
    fn truncation_keeps_the_epoch_that_covers_the_edge() {
        let mut e = epochs(&[(2, 10), (4, 20), (7, 30)]);
        assert!(e.truncate_from_end(30));
        assert_eq!(e, epochs(&[(2, 10), (4, 20)]));
        assert!(e.truncate_from_start(25));
        assert_eq!(e, epochs(&[(4, 25)]));
        assert!(!e.truncate_from_start(25));
        assert!(!e.truncate_from_start(3));
        assert_eq!(e.epoch_for_offset(24), None);
        assert_eq!(e.epoch_for_offset(99), Some(4));
    }
}

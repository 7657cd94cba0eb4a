//! A log's producer state: idempotence (KIP-98, KIP-360) and open transactions.
//!
//! For each producer id the state holds the epoch and the last five batches. A client's batch with
//! the epoch and sequences of one of those is a retry: it is not appended, and its response has the
//! original offset. Any other batch must continue the sequence, or begin at 0 in a higher epoch; a
//! lower epoch is fenced. An unknown producer may begin at any sequence.
//!
//! A transaction is open from its first batch to its marker, and stays unstable until the high
//! watermark passes the marker. The first offset of the oldest unstable transaction bounds the last
//! stable offset. The state is derived from the log, so a snapshot and the batches after it rebuild
//! it after a restart or a truncation.
//!
//! Checks and effects are separate: [`ProducerState::check`] only reads, and
//! [`ProducerState::append`] cannot fail, so nothing has to be undone when a write fails.

use std::collections::VecDeque;
use std::ops::Range;

use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeMap;
use ottla_base::tree::IntoTree as _;

use super::error::LogError;
use super::txn_index::AbortedTxn;
use ottla_record::{BatchHeader, EndTxnMarker, NO_PRODUCER_EPOCH, NO_SEQUENCE, record_views};

/// Batches remembered for each producer; the reason why a client may have at most five requests in
/// flight.
pub const BATCHES_MAX: usize = 5;

/// The origin of the batches that are appended to a log, such as a client or replication. It
/// decides which checks of the producer's state apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client's Produce request: sequences are checked.
    Client,
    /// A coordinator of this broker: markers, group and transaction state.
    Coordinator,
    /// The leader of the metadata quorum.
    RaftLeader,
    /// A follower's fetch: the leader has already checked the batches.
    Replication,
}

/// The last sequence number, offsets and timestamp of a producer's recent batch, kept to recognise
/// duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMetadata {
    /// The sequence of the batch's last record.
    pub last_sequence: i32,
    /// The offset of the batch's last record.
    pub last_offset: i64,
    /// Last offset less first offset.
    pub offset_delta: i32,
    /// The largest timestamp in the batch.
    pub timestamp: Timestamp,
}

impl BatchMetadata {
    /// Extracts a batch's sequence numbers, offsets and timestamp, which are kept to recognise an
    /// idempotent producer's retry.
    pub(super) fn from_header(header: &BatchHeader) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    /// Returns the offset of the batch's first record.
    pub fn first_offset(&self) -> i64 {
        self.last_offset
            .saturating_sub(i64::from(self.offset_delta))
    }

    /// Returns the sequence of the batch's first record.
    pub fn first_sequence(&self) -> i32 {
        ottla_record::decrement_sequence(self.last_sequence, self.offset_delta)
    }
}

/// The state of one producer id in one log: its epoch, recent batches and open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// The newest producer epoch seen; −1 before the first.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that wrote the last marker; −1 before one.
    pub coordinator_epoch: i32,
    /// The timestamp of the producer's last batch or marker.
    pub last_timestamp: Timestamp,
    /// The first offset of the producer's open transaction, if it has one.
    pub current_txn_first_offset: Option<i64>,
    /// The last batches of the epoch, oldest first, at most [`BATCHES_MAX`].
    pub batches: VecDeque<BatchMetadata>,
}

impl Default for ProducerEntry {
    fn default() -> Self {
        Self {
            producer_epoch: NO_PRODUCER_EPOCH,
            coordinator_epoch: -1,
            last_timestamp: -1,
            current_txn_first_offset: None,
            batches: VecDeque::new(),
        }
    }
}

impl ProducerEntry {
    /// Returns the sequence of the producer's last record; −1 without a batch.
    pub fn last_sequence(&self) -> i32 {
        self.batches
            .back()
            .map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// Returns the offset of the producer's last record; −1 without a batch.
    pub fn last_offset(&self) -> i64 {
        self.batches.back().map_or(-1, |batch| batch.last_offset)
    }

    /// Sets the producer epoch, and forgets the recent batches if it changes.
    fn set_epoch(&mut self, epoch: i16) {
        if self.producer_epoch != epoch {
            self.batches.clear();
            self.producer_epoch = epoch;
        }
    }

    /// Records a data batch as the producer's latest, and opens a transaction if the batch begins
    /// one.
    fn append_data(&mut self, header: &BatchHeader) {
        self.set_epoch(header.producer_epoch);
        if self.batches.len() >= BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(BatchMetadata::from_header(header));
        self.last_timestamp = header.max_timestamp;
        if header.is_transactional() && self.current_txn_first_offset.is_none() {
            self.current_txn_first_offset = Some(header.base_offset);
        }
    }

    /// Checks a data batch against its producer's state: the epoch, and for a client's batch also
    /// the sequence number. During an open transaction, a non-transactional batch is refused unless
    /// it is replicated from the leader.
    fn check_data(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<(), LogError> {
        self.check_epoch(header, origin)?;
        if origin == AppendOrigin::Client {
            self.check_sequence(header)?;
        }
        if self.current_txn_first_offset.is_some()
            && !header.is_transactional()
            && origin != AppendOrigin::Replication
        {
            return Err(LogError::InvalidTxnState {
                producer_id: header.producer_id,
            });
        }
        Ok(())
    }

    /// Rejects a batch whose producer epoch is older than the current one. Batches replicated from
    /// the leader are exempt.
    fn check_epoch(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<(), LogError> {
        if header.producer_epoch < self.producer_epoch && origin != AppendOrigin::Replication {
            return Err(LogError::InvalidProducerEpoch {
                producer_id: header.producer_id,
                epoch: header.producer_epoch,
                current_epoch: self.producer_epoch,
            });
        }
        Ok(())
    }

    /// Checks that a batch continues the producer's sequence. A producer that is unknown, or
    /// forgotten after retention, DeleteRecords or expiry, may begin with any sequence.
    fn check_sequence(&self, header: &BatchHeader) -> Result<(), LogError> {
        let first_sequence = header.base_sequence;
        let last_sequence = self.last_sequence();
        let is_next = if self.producer_epoch == NO_PRODUCER_EPOCH {
            true
        } else if header.producer_epoch != self.producer_epoch {
            first_sequence == 0
        } else {
            i64::from(first_sequence) == i64::from(last_sequence).saturating_add(1)
                || (first_sequence == 0 && last_sequence == i32::MAX)
        };
        if is_next {
            return Ok(());
        }

        Err(LogError::OutOfOrderSequence {
            producer_id: header.producer_id,
            first_sequence,
            last_sequence,
        })
    }

    /// Rejects a transaction marker whose producer epoch or coordinator epoch is outdated. A
    /// follower skips the coordinator check, since it must copy whatever the leader has accepted.
    fn check_marker(
        &self,
        header: &BatchHeader,
        marker: &Marker,
        origin: AppendOrigin,
    ) -> Result<(), LogError> {
        self.check_epoch(header, origin)?;
        let coordinator_epoch = marker.marker.coordinator_epoch;
        if coordinator_epoch < self.coordinator_epoch && origin != AppendOrigin::Replication {
            return Err(LogError::TransactionCoordinatorFenced {
                producer_id: header.producer_id,
                coordinator_epoch,
                current_epoch: self.coordinator_epoch,
            });
        }
        Ok(())
    }

    /// Finds the recent batch with the same producer epoch and sequence numbers.
    fn duplicate_of(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        if header.producer_epoch != self.producer_epoch {
            return None;
        }
        let last_sequence = header.last_sequence();
        let same = |batch: &&BatchMetadata| {
            batch.first_sequence() == header.base_sequence && batch.last_sequence == last_sequence
        };
        self.batches.iter().find(same).copied()
    }

    /// Tells whether the producer has no open transaction, and its last timestamp is at least
    /// `expiration_ms` old.
    fn is_expired(&self, now_ms: Timestamp, expiration_ms: i64) -> bool {
        self.current_txn_first_offset.is_none()
            && now_ms.saturating_sub(self.last_timestamp) >= expiration_ms
    }
}

/// A transaction's commit or abort marker from a control batch, with its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The outcome (commit or abort) and the coordinator's epoch.
    pub marker: EndTxnMarker,
    /// The timestamp of the marker's record.
    pub timestamp: Timestamp,
}

impl Marker {
    /// Reads the commit or abort marker from the body of a control batch. Returns `None` if there
    /// is none, as in a batch emptied by compaction or a KRaft control batch.
    pub fn read(header: &BatchHeader, body: &[u8]) -> Option<Self> {
        let record = record_views(body, header.records_count).next()?.ok()?;
        let marker = EndTxnMarker::read(record.key?, record.value?)?;
        Some(Self {
            marker,
            timestamp: record.timestamp(header),
        })
    }
}

/// The result for a batch that has passed the producer's epoch and sequence checks: it is either
/// new, or a retry of one already in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checked {
    /// A new batch, which may be appended.
    New,
    /// A retry of this batch, which is already in the log.
    Duplicate(BatchMetadata),
}

/// A transaction whose marker has been appended. If it was aborted, add it to the index of aborted
/// transactions before calling [`ProducerState::complete`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTxn {
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: i64,
    /// The offset of the transaction's marker.
    pub last_offset: i64,
    /// True if the transaction was aborted, false if it was committed.
    pub is_aborted: bool,
}

/// The idempotent and transactional producers of one log, and their unstable transactions.
///
/// For each batch, call [`ProducerState::check`], write the batch, then call
/// [`ProducerState::append`]. If that returns a transaction, index it if it was aborted, and pass
/// it to [`ProducerState::complete`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerState {
    producers: BTreeMap<i64, ProducerEntry>,
    /// The producer id of each open transaction, by the transaction's first offset.
    ongoing: BTreeMap<i64, i64>,
    /// The marker's offset of each ended transaction whose marker is not yet replicated, by the
    /// transaction's first offset.
    unreplicated: BTreeMap<i64, i64>,
    /// The offset below which all batches have been applied to this state.
    map_end_offset: i64,
    /// The damage that this state was built across.
    pub(super) skipped: Option<SkippedRange>,
}

/// A range of damaged batches that were skipped while the producer state was rebuilt. It may
/// contain commit or abort markers, so the outcome of transactions from the offset `undecided_from`
/// on is uncertain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SkippedRange {
    pub first_offset: i64,
    end_offset: i64,
    undecided_from: Option<i64>,
}

impl ProducerState {
    /// Creates a state without producers, which counts as up to date with the log below `offset`.
    pub fn starting_at(offset: i64) -> Self {
        Self {
            map_end_offset: offset,
            ..Self::default()
        }
    }

    /// Returns a new `ProducerState` that holds a copy of the entry for `producer_id`, and nothing
    /// else.
    pub(super) fn single_producer(&self, producer_id: i64) -> Self {
        let entry = self
            .producers
            .get(&producer_id)
            .map(|entry| (producer_id, entry.clone()));
        Self {
            producers: entry.into_iter().into_map(),
            ..Self::default()
        }
    }

    /// Checks a batch's epoch, sequence and transaction state, and tells whether it is new or a
    /// duplicate. `marker` is the content of a control batch.
    pub fn check(
        &self,
        header: &BatchHeader,
        marker: Option<&Marker>,
        origin: AppendOrigin,
    ) -> Result<Checked, LogError> {
        if !header.has_producer_id() {
            return Ok(Checked::New);
        }

        let unknown = ProducerEntry::default();
        let entry = self.producers.get(&header.producer_id).unwrap_or(&unknown);
        if header.is_control() {
            marker.map_or(Ok(()), |marker| entry.check_marker(header, marker, origin))?;
        } else {
            if origin == AppendOrigin::Client
                && let Some(duplicate) = entry.duplicate_of(header)
            {
                return Ok(Checked::Duplicate(duplicate));
            }
            entry.check_data(header, origin)?;
        }
        Ok(Checked::New)
    }

    /// Updates the producers' sequence numbers and open transactions for an appended batch, whose
    /// offsets must already be assigned. `marker` is the batch's commit or abort marker, if any.
    /// Returns the transaction that the marker ends.
    pub fn append(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Marker>,
    ) -> Option<CompletedTxn> {
        self.map_end_offset = header.next_offset();
        if !header.has_producer_id() || (header.is_control() && marker.is_none()) {
            return None;
        }

        let producer_id = header.producer_id;
        let entry = self.producers.entry(producer_id).or_default();
        if !header.is_control() {
            entry.append_data(header);
            if entry.current_txn_first_offset == Some(header.base_offset) {
                self.ongoing.insert(header.base_offset, producer_id);
            }
            return None;
        }

        let marker = marker?;
        entry.set_epoch(header.producer_epoch);
        entry.coordinator_epoch = marker.marker.coordinator_epoch;
        entry.last_timestamp = marker.timestamp;
        let first_offset = entry.current_txn_first_offset.take()?;
        let is_aborted = !marker.marker.is_commit;
        Some(CompletedTxn {
            producer_id,
            first_offset,
            last_offset: header.base_offset,
            is_aborted,
        })
    }

    /// Returns what the last stable offset will be once the transaction `completed` no longer
    /// counts as open.
    pub(crate) fn last_stable_offset_after(&self, completed: &CompletedTxn) -> i64 {
        let other = self
            .ongoing
            .iter()
            .find(|(_, producer_id)| **producer_id != completed.producer_id);
        other.map_or(
            completed.last_offset.saturating_add(1),
            |(first_offset, _)| *first_offset,
        )
    }

    /// Returns the entry that `completed` gets in the index of aborted transactions.
    pub(super) fn index_entry(&self, completed: &CompletedTxn) -> AbortedTxn {
        AbortedTxn {
            producer_id: completed.producer_id,
            first_offset: completed.first_offset,
            last_offset: completed.last_offset,
            last_stable_offset: self.last_stable_offset_after(completed),
        }
    }

    /// Closes a transaction. It becomes stable once the high watermark has passed its marker.
    pub fn complete(&mut self, completed: &CompletedTxn) {
        self.ongoing.remove(&completed.first_offset);
        self.unreplicated
            .insert(completed.first_offset, completed.last_offset);
    }

    /// Marks the ended transactions whose markers are below `high_watermark` as stable.
    pub fn high_watermark_advanced(&mut self, high_watermark: i64) {
        self.unreplicated
            .retain(|_, last_offset| *last_offset >= high_watermark);
    }

    /// Returns the first offset of the oldest unstable transaction, or `None` if there is none. A
    /// transaction is unstable if it is open, if its end marker is not replicated yet, or if that
    /// marker may lie in a damaged batch.
    pub(crate) fn first_unstable_offset(&self) -> Option<i64> {
        let ongoing = self.ongoing.first_key_value();
        let unreplicated = self.unreplicated.first_key_value();
        let undecided = self.skipped.and_then(|skipped| skipped.undecided_from);
        ongoing
            .into_iter()
            .chain(unreplicated)
            .map(|(first_offset, _)| *first_offset)
            .chain(undecided)
            .min()
    }

    /// Records that the damaged batches at `offsets` were skipped while this state was built.
    /// Transactions from the offset `undecided_from` on have an unknown outcome, since their commit
    /// or abort markers may be in those batches.
    pub(super) fn skip(&mut self, offsets: &Range<i64>, undecided_from: Option<i64>) {
        if offsets.end > self.map_end_offset {
            let earlier = self.skipped.and_then(|skipped| skipped.undecided_from);
            self.skipped = Some(SkippedRange {
                first_offset: self.skipped_offset().unwrap_or(offsets.start),
                end_offset: offsets.end,
                undecided_from: earlier.or(undecided_from),
            });
        }
    }

    /// Replaces the open transactions. Each is given by its first offset and its producer id.
    pub(super) fn set_open_transactions(&mut self, open: impl Iterator<Item = (i64, i64)>) {
        self.ongoing = open.into_map();
        self.producers
            .values_mut()
            .for_each(|entry| entry.current_txn_first_offset = None);
        for (first_offset, producer_id) in &self.ongoing {
            self.producers
                .entry(*producer_id)
                .or_default()
                .current_txn_first_offset = Some(*first_offset);
        }
    }

    /// Applies a batch that is already in the log. If it aborts a transaction, returns the entry
    /// for the index of aborted transactions.
    pub(super) fn replay(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Marker>,
    ) -> Option<AbortedTxn> {
        let completed = self.append(header, marker)?;
        let aborted = completed.is_aborted.then(|| self.index_entry(&completed));
        self.complete(&completed);
        aborted
    }

    /// Tells whether damaged batches that were skipped may hide a transaction's commit or abort
    /// marker.
    pub(super) fn has_unknown_outcomes(&self) -> bool {
        self.skipped
            .is_some_and(|skipped| skipped.undecided_from.is_some())
    }

    /// Returns the first offset of the damaged batches that were skipped while this state was
    /// built, if any.
    pub(super) fn skipped_offset(&self) -> Option<i64> {
        self.skipped.map(|skipped| skipped.first_offset)
    }

    /// Returns the first offset of the oldest open transaction, if there is one.
    pub(crate) fn first_undecided_offset(&self) -> Option<i64> {
        self.ongoing
            .first_key_value()
            .map(|(first_offset, _)| *first_offset)
    }

    /// Returns the offset below which all batches have been applied to this state.
    pub(crate) fn map_end_offset(&self) -> i64 {
        self.map_end_offset
    }

    /// Records that the producer state reflects all batches below `offset`.
    pub(crate) fn set_map_end_offset(&mut self, offset: i64) {
        self.map_end_offset = offset;
    }

    /// Forgets the ended transactions, and any skipped range of damaged batches, below the new log
    /// start offset. Producers stay until they expire.
    pub(crate) fn log_start_offset_advanced(&mut self, log_start_offset: i64) {
        self.high_watermark_advanced(log_start_offset);
        self.skipped
            .take_if(|skipped| skipped.end_offset <= log_start_offset);
        self.map_end_offset = self.map_end_offset.max(log_start_offset);
    }

    /// Forgets producers that have been silent for `producer.id.expiration.ms` and have no
    /// transaction open, except those with a batch at `offset` or later.
    pub(super) fn remove_expired_below(
        &mut self,
        offset: i64,
        now_ms: Timestamp,
        expiration_ms: i64,
    ) {
        self.producers.retain(|_, entry| {
            entry.last_offset() >= offset || !entry.is_expired(now_ms, expiration_ms)
        });
    }

    /// Returns all producers, ordered by id.
    pub fn producers(&self) -> impl Iterator<Item = (i64, &ProducerEntry)> {
        self.producers
            .iter()
            .map(|(producer_id, entry)| (*producer_id, entry))
    }

    /// Returns a producer's entry; `None` if the id is unknown.
    pub fn producer(&self, producer_id: i64) -> Option<&ProducerEntry> {
        self.producers.get(&producer_id)
    }

    /// Tells whether there are no producers and no unreplicated transactions.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.unreplicated.is_empty()
    }

    /// Adds a producer's entry from a snapshot. A snapshot may have several entries for one
    /// producer, whose recent batches are then merged.
    pub fn load(&mut self, producer_id: i64, mut entry: ProducerEntry) {
        if let Some(earlier) = self.producers.get(&producer_id)
            && earlier.producer_epoch == entry.producer_epoch
            && entry
                .batches
                .front()
                .is_some_and(|next| earlier.last_offset() < next.last_offset)
        {
            let room = BATCHES_MAX.saturating_sub(entry.batches.len());
            for batch in earlier.batches.iter().rev().take(room) {
                entry.batches.push_front(*batch);
            }
        }

        if let Some(first_offset) = entry.current_txn_first_offset {
            self.ongoing.insert(first_offset, producer_id);
        }
        self.producers.insert(producer_id, entry);
    }
}

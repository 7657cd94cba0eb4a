//! [`InFlight`]: the records of a partition that a share group has begun and not finished.

use std::ops::Range;

use ottla_base::time::Instant;
pub use ottla_client::share_consumer::AcknowledgeType;
use ottla_protocol::{ErrorCode, Str};

use crate::coordinator::share::{ShareState, StateBatch, flattened};
use crate::metadata::group_configs::ShareGroupConfig;
use crate::request::ApiError;

/// The window from the start offset to the last record that was acquired, as runs without holes.
///
/// Changes take effect at once and are marked; [`InFlight::take_changes`] hands them to the share
/// coordinator, and the window moves on when [`InFlight::saved`] says that it has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InFlight {
    start_offset: i64,
    runs: Vec<Run>,
    /// Whether the share coordinator has yet to learn the start offset.
    is_new: bool,
}

/// A range of consecutive records in a share-partition that have the same delivery state and
/// delivery count.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Run {
    offsets: Range<i64>,
    state: RecordState,
    deliveries: i16,
    is_changed: bool,
}

/// The delivery state of a record in a share-partition (KIP-932).
#[derive(Clone, Debug, PartialEq, Eq)]
enum RecordState {
    Available,
    Acquired {
        member: Str,
        until: Instant,
    },
    Acknowledged,
    /// The record awaits the write of its dead letter. The cause is not persisted.
    Archiving(Option<DeadLetterCause>),
    /// The record was rejected, reached the delivery limit, or is not meant for consumers.
    Archived,
}

/// The reason why a record goes to the dead-letter topic: a consumer rejected it, or it reached the
/// delivery limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

/// Ascending ranges of offsets, each with the member's acknowledgement type.
pub(crate) type Acknowledgements = Vec<(Range<i64>, AcknowledgeType)>;

impl InFlight {
    /// Restores a share-partition's in-flight records from the `state` saved by the share
    /// coordinator. If `state` has no start offset yet, delivery starts at `reset_offset`.
    pub(crate) fn new(state: &ShareState, reset_offset: i64) -> Self {
        let is_new = state.start_offset < 0;
        let start_offset = if is_new {
            reset_offset
        } else {
            state.start_offset
        };
        let mut window = Self {
            start_offset,
            runs: Vec::new(),
            is_new,
        };

        for batch in flattened(state.batches.iter(), start_offset) {
            for run in window.runs_of(batch.first_offset..batch.last_offset + 1) {
                run.deliveries = batch.delivery_count;
                run.state = match batch.delivery_state {
                    ..StateBatch::ACKNOWLEDGED => RecordState::Available,
                    StateBatch::ACKNOWLEDGED => RecordState::Acknowledged,
                    StateBatch::ARCHIVING => RecordState::Archiving(None),
                    _ => RecordState::Archived,
                };
            }
        }
        window.saved();
        window
    }

    /// Tells whether the share coordinator has yet to store a start offset for this
    /// share-partition. The start offset is first written once a record has been delivered.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the offset after the last record that is tracked as in flight, or the start offset
    /// if there is none.
    fn end_offset(&self) -> i64 {
        self.runs
            .last()
            .map_or(self.start_offset, |run| run.offsets.end)
    }

    /// Returns the next offset range at or after `from` that a share consumer may acquire, with the
    /// number of times that it has been delivered. New records are offered only up to
    /// `share.partition.max.record.locks` offsets past the share-partition's start offset.
    pub(super) fn available(
        &self,
        from: i64,
        config: &ShareGroupConfig,
    ) -> Option<(Range<i64>, i16)> {
        let later = self
            .runs
            .iter()
            .skip(self.runs.partition_point(|run| run.offsets.end <= from));
        let again = later
            .filter(|run| run.state == RecordState::Available)
            .map(|run| (run.offsets.clone(), run.deliveries));
        let new = self.end_offset()
            ..self
                .start_offset
                .saturating_add(config.partition_max_record_locks.into());
        let mut all = again
            .chain([(new, 0)])
            .map(|(offsets, count)| (offsets.start.max(from)..offsets.end, count));
        all.find(|(offsets, _)| !offsets.is_empty())
    }

    /// Tells whether no record from `offset` on has been acquired yet.
    pub(super) fn is_untouched(&self, offset: i64) -> bool {
        offset >= self.end_offset()
    }

    /// Locks the records at `offsets` for `member` until the given time, and raises their delivery
    /// count.
    pub(super) fn acquire(&mut self, offsets: Range<i64>, member: &Str, until: Instant) {
        for run in self.runs_of(offsets) {
            run.state = RecordState::Acquired {
                member: member.clone(),
                until,
            };
            run.deliveries = run.deliveries.saturating_add(1);
        }
    }

    /// Marks the `Available` offsets in the range as `Archived`, so that the share group skips
    /// them. Call it for a range in which the log has no records to deliver.
    pub(super) fn archive_gap(&mut self, offsets: Range<i64>) {
        for run in self
            .runs_of(offsets)
            .iter_mut()
            .filter(|run| run.state == RecordState::Available)
        {
            run.state = RecordState::Archived;
            run.is_changed = true;
        }
    }

    /// Applies all of a member's acknowledgements, or none if one is invalid.
    pub(crate) fn acknowledge(
        &mut self,
        now: Instant,
        config: &ShareGroupConfig,
        member: &Str,
        acknowledgements: &Acknowledgements,
    ) -> Result<(), ApiError> {
        let refuse = |sentence: &str| Err(ApiError::new(ErrorCode::InvalidRecordState, sentence));
        let mut next = self.clone();
        for (offsets, word) in acknowledgements {
            if offsets.end > self.end_offset() {
                return Err(self.not_acquired_error(offsets));
            }

            for run in next.runs_of(offsets.clone()) {
                let RecordState::Acquired {
                    member: holder,
                    until,
                } = &mut run.state
                else {
                    return refuse(
                        "The batch cannot be acknowledged. The batch is not in the acquired state.",
                    );
                };

                match word {
                    _ if holder != member => {
                        return refuse("Member is not the owner of batch record");
                    }
                    AcknowledgeType::Renew if !config.renew_acknowledge_enable => {
                        return refuse("Renewing acquisition locks is not enabled for the group.");
                    }
                    AcknowledgeType::Renew => {
                        *until = now.plus_ms(config.record_lock_duration_ms.into());
                    }
                    AcknowledgeType::Release => run.release(config),
                    AcknowledgeType::Accept => {
                        run.state = RecordState::Acknowledged;
                        run.is_changed = true;
                    }
                    AcknowledgeType::Reject if config.has_dead_letters => {
                        run.state = RecordState::Archiving(Some(DeadLetterCause::Rejected));
                        run.is_changed = true;
                    }
                    AcknowledgeType::Gap | AcknowledgeType::Reject => {
                        run.state = RecordState::Archived;
                        run.is_changed = true;
                    }
                }
            }
        }
        *self = next;
        Ok(())
    }

    /// Builds the error for an acknowledgement of offsets past the acquired records.
    fn not_acquired_error(&self, offsets: &Range<i64>) -> ApiError {
        if self.runs.is_empty() {
            return not_in_flight();
        }

        let which = if offsets.start >= self.end_offset() {
            "first"
        } else {
            "last"
        };
        ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "Batch record not found. The {which} offset in request is past acquired records."
            ),
        )
    }

    /// Releases the acquired records whose acquisition lock has ended. `has_ended` decides that
    /// from the member that holds the lock and the lock's deadline.
    pub(crate) fn release(
        &mut self,
        config: &ShareGroupConfig,
        has_ended: impl Fn(&Str, Instant) -> bool,
    ) {
        for run in &mut self.runs {
            if matches!(&run.state, RecordState::Acquired { member, until } if has_ended(member, *until))
            {
                run.release(config);
            }
        }
    }

    /// Lists the offset, delivery count and cause of each record that is ready to be written to the
    /// dead-letter topic. A record is ready once its `Archiving` state has been sent to the share
    /// coordinator.
    pub(super) fn pending_dead_letters(
        &self,
    ) -> impl Iterator<Item = (i64, i16, Option<DeadLetterCause>)> {
        self.runs.iter().flat_map(|run| {
            let (offsets, cause) = match run.state {
                RecordState::Archiving(cause) if !run.is_changed => (run.offsets.clone(), cause),
                _ => (0..0, None),
            };
            offsets.map(move |offset| (offset, run.deliveries, cause))
        })
    }

    /// Returns the offsets of the records that are waiting to be written to the share group's
    /// dead-letter topic.
    pub(crate) fn archiving_offsets(&self) -> impl Iterator<Item = i64> {
        self.pending_dead_letters().map(|(offset, ..)| offset)
    }

    /// Marks the share-partition's records at `offsets` as `Archived`, so that they are never
    /// delivered again. Call it once writing them to the dead-letter topic has succeeded or been
    /// given up.
    pub(crate) fn archive(&mut self, offsets: &[i64]) {
        for &offset in offsets {
            for run in self.runs_of(offset..offset + 1) {
                run.state = RecordState::Archived;
                run.is_changed = true;
            }
        }
    }

    /// Returns the earliest time at which a share consumer's acquisition lock on a record expires,
    /// if any record is acquired.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let until = |run: &Run| {
            if let RecordState::Acquired { until, .. } = run.state {
                Some(until)
            } else {
                None
            }
        };
        self.runs.iter().filter_map(until).min()
    }

    /// Takes the delivery state changes that have yet to be saved to the share coordinator, or
    /// `None` if there are none. The caller must fill in the epochs. The very first acquisition
    /// also counts as a change, to save the start offset. Without that offset, a new leader could
    /// start at the log end and skip records.
    pub(crate) fn take_changes(&mut self) -> Option<ShareState> {
        self.runs.dedup_by(|next, run| {
            let is_alike = (&run.state, run.deliveries, run.is_changed)
                == (&next.state, next.deliveries, next.is_changed);
            if is_alike {
                run.offsets.end = next.offsets.end;
            }
            is_alike
        });

        let changed = self
            .runs
            .iter_mut()
            .filter_map(|run| std::mem::take(&mut run.is_changed).then(|| run.to_state_batch()));
        let batches: Vec<_> = changed.collect();
        let has_begun = !self.runs.is_empty() && std::mem::take(&mut self.is_new);
        let complete: i64 = self
            .runs
            .iter()
            .filter(|run| run.is_complete())
            .map(|run| run.offsets.end - run.offsets.start)
            .sum();
        (has_begun || !batches.is_empty()).then(|| ShareState {
            start_offset: self.start_offset,
            delivery_complete_count: complete.try_into().unwrap_or(i32::MAX),
            batches,
            ..ShareState::default()
        })
    }

    /// Advances the share-partition's start offset past the records whose delivery is finished.
    /// Call it only after the share coordinator has persisted all the state changes sent to it.
    pub(crate) fn saved(&mut self) {
        let done = self
            .runs
            .iter()
            .take_while(|run| run.is_complete() && !run.is_changed)
            .count();
        self.start_offset = self
            .runs
            .drain(..done)
            .next_back()
            .map_or(self.start_offset, |run| run.offsets.end);
    }

    /// Returns the delivery state of exactly `offsets`, for modification. The state is stored as
    /// runs of consecutive records in the same state, which are split or added to fit the range.
    /// Offsets below the share partition's start offset are left out.
    fn runs_of(&mut self, offsets: Range<i64>) -> &mut [Run] {
        if offsets.is_empty() {
            return &mut [];
        }

        let new = self.end_offset()..offsets.end;
        if !new.is_empty() {
            self.runs.push(Run {
                offsets: new,
                state: RecordState::Available,
                deliveries: 0,
                is_changed: false,
            });
        }
        let places = self.split_at(offsets.start)..self.split_at(offsets.end);
        self.runs.get_mut(places).unwrap_or_default()
    }

    /// Splits the range of in-flight records that contains `offset`, so that a range begins there.
    /// Returns the index of the first range from `offset` on.
    fn split_at(&mut self, offset: i64) -> usize {
        let place = self.runs.partition_point(|run| run.offsets.end <= offset);
        let Some(run) = self
            .runs
            .get_mut(place)
            .filter(|run| run.offsets.start < offset)
        else {
            return place;
        };

        let rest = Run {
            offsets: offset..run.offsets.end,
            ..run.clone()
        };
        run.offsets.end = offset;
        self.runs.insert(place + 1, rest);
        place + 1
    }
}

/// Returns the error for an acknowledgement of records that this leader has not delivered.
pub(crate) fn not_in_flight() -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRecordState,
        "Batch record not found. The request batch offsets are not found in the cache.",
    )
}

impl Run {
    /// Returns whether the records are acknowledged or archived.
    fn is_complete(&self) -> bool {
        matches!(
            self.state,
            RecordState::Acknowledged | RecordState::Archived
        )
    }

    /// Makes the records available for delivery again. If they have reached the delivery limit they
    /// are archived instead, after being written to the dead-letter topic if the group has one.
    fn release(&mut self, config: &ShareGroupConfig) {
        let may_return = i32::from(self.deliveries) < config.delivery_count_limit;
        self.state = match may_return {
            true => RecordState::Available,
            false if config.has_dead_letters => {
                RecordState::Archiving(Some(DeadLetterCause::DeliveryLimit))
            }
            false => RecordState::Archived,
        };
        self.is_changed = true;
    }

    /// Converts this range of records to the form that the share coordinator stores. Acquisition
    /// locks are not stored, so a new leader sees acquired records as available, with their
    /// previous delivery count.
    fn to_state_batch(&self) -> StateBatch {
        let (delivery_state, delivery_count) = match self.state {
            RecordState::Available => (StateBatch::AVAILABLE, self.deliveries),
            RecordState::Acquired { .. } => (StateBatch::AVAILABLE, self.deliveries - 1),
            RecordState::Acknowledged => (StateBatch::ACKNOWLEDGED, self.deliveries),
            RecordState::Archiving(_) => (StateBatch::ARCHIVING, self.deliveries),
            RecordState::Archived => (StateBatch::ARCHIVED, self.deliveries),
        };
        StateBatch {
            first_offset: self.offsets.start,
            last_offset: self.offsets.end - 1,
            delivery_state,
            delivery_count,
        }
    }
}

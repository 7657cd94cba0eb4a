//! The remote segments of one partition.
//!
//! They may overlap, since replicas roll at different offsets. After an unclean election some have
//! records that the log has not. Two logs with the same epoch at an offset are equal up to it.

use std::ops::Range;

use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::{LeaderEpochs, Log, LogStore, Retention};
use ottla_protocol::Uuid;

use super::segment::{RemoteSegment, SegmentEvent, State};
use super::verification::VerificationResults;
use crate::metrics::RemoteMeters;

/// Bounds the search for all copies of an offset.
const OVERLAPPING_MAX: usize = 32;
/// The rounds of tiered storage for which an unfinished copy is not deleted.
const UPLOAD_ROUNDS: i64 = 20;

/// The remote segments of one partition, as read from `__remote_log_metadata`. They may overlap,
/// since replicas roll at different offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteLog {
    /// The segments, by end offset and id.
    pub segments: BTreeMap<(i64, Uuid), RemoteSegment>,
    ends: BTreeMap<Uuid, i64>,
    /// The end of the last whole copy that was deleted.
    deleted_below: i64,
    /// The last metadata offset without tiering. Segments from before it may be under deletion.
    pub(crate) enabled_after: Option<i64>,
    /// Whether the local replica has read the remote metadata up to a recent end.
    pub is_loaded: bool,
    /// The base offset of the next segment to upload, and the time since which it has been due.
    pub(crate) due_since: Option<(i64, Instant)>,
    /// The unfinished copies, each with the time since which this shard has known of it.
    unfinished_since: BTreeMap<Uuid, Instant>,
    pub findings: VerificationResults,
    pub meters: RemoteMeters,
}

impl RemoteLog {
    /// Adds, updates or removes a remote segment, according to an event from the remote log
    /// metadata topic. A repeated event changes nothing.
    pub(crate) fn apply(&mut self, event: SegmentEvent) {
        match event {
            SegmentEvent::Added(segment) if self.ends.contains_key(&segment.id) => {}
            SegmentEvent::Added(segment) => {
                self.ends.insert(segment.id, segment.offsets.end);
                self.segments
                    .insert((segment.offsets.end, segment.id), segment);
            }
            SegmentEvent::Updated {
                id,
                state: State::DeleteFinished,
                ..
            } => {
                self.findings.forget(id);
                self.ends
                    .remove(&id)
                    .map(|end| self.segments.remove(&(end, id)));
            }
            SegmentEvent::Updated {
                id,
                state,
                custom_metadata,
                ..
            } => {
                let known = self
                    .ends
                    .get(&id)
                    .and_then(|end| self.segments.get_mut(&(*end, id)));
                if let Some(segment) = known.filter(|segment| segment.state < state) {
                    if segment.state == State::CopyFinished {
                        self.deleted_below = self.deleted_below.max(segment.offsets.end);
                    }
                    segment.state = state;
                    segment.custom_metadata = custom_metadata;
                }
            }
        }
    }

    /// Records the time at which each unfinished segment upload was first seen. Call it after
    /// reading `__remote_log_metadata` to its end.
    pub(crate) fn note_unfinished(&mut self, now: Instant) {
        let unfinished = self
            .segments
            .values()
            .filter(|copy| copy.state == State::CopyStarted);
        let since = |id| self.unfinished_since.get(&id).copied().unwrap_or(now);
        self.unfinished_since = unfinished.map(|copy| (copy.id, since(copy.id))).into_map();
    }

    /// Tells whether a former leader may still be uploading the remote segment `copy`, which must
    /// then not be deleted yet. A deletion could miss objects uploaded later, which are orphaned if
    /// that broker dies. An upload is assumed to take at most `UPLOAD_ROUNDS` times `round_ms`.
    pub(crate) fn may_be_uploading(
        &self,
        copy: &RemoteSegment,
        now: Instant,
        round_ms: i64,
    ) -> bool {
        let waited_ms = self
            .unfinished_since
            .get(&copy.id)
            .map_or(0, |since| now.ms_since(*since));
        copy.state == State::CopyStarted && waited_ms < round_ms.saturating_mul(UPLOAD_ROUNDS)
    }

    /// Returns the segment's state in remote storage, or `None` if this log has no such segment.
    pub(crate) fn state_of(&self, segment: &RemoteSegment) -> Option<State> {
        Some(self.segments.get(&(segment.offsets.end, segment.id))?.state)
    }

    /// Returns one time for each remote segment that contains `offset` and has failed this
    /// replica's verification: the time of that failure.
    pub(crate) fn rejections(&self, offset: i64) -> impl Iterator<Item = Instant> {
        self.holding(offset)
            .filter_map(|copy| self.findings.rejected.get(&copy.id).copied())
    }

    /// Iterates over the remote segments whose end offset is above `offset`, in order of end
    /// offset.
    fn ending_above(&self, offset: i64) -> impl DoubleEndedIterator<Item = &RemoteSegment> {
        self.segments
            .range((offset.saturating_add(1), Uuid::ZERO)..)
            .map(|(_, segment)| segment)
    }

    /// Iterates over the fully uploaded remote segments that contain `offset`, whatever their
    /// leader epochs.
    pub(crate) fn holding(&self, offset: i64) -> impl Iterator<Item = &RemoteSegment> {
        self.ending_above(offset).filter(move |segment| {
            segment.state == State::CopyFinished && segment.offsets.start <= offset
        })
    }

    /// Iterates over the remote segments that hold `log`'s records from offset `from` on. Segments
    /// may overlap, so each comes with the offset range to read from it. Offsets that no segment
    /// holds are skipped.
    pub(crate) fn stretches<'a, S: LogStore>(
        &'a self,
        log: &'a Log<S>,
        mut from: i64,
    ) -> impl Iterator<Item = (Range<i64>, &'a RemoteSegment)> {
        std::iter::from_fn(move || {
            let stretch = |segment: &'a RemoteSegment| {
                if segment.state != State::CopyFinished {
                    return None;
                }
                let start = from.max(segment.offsets.start);
                Some((start..matching_range_end(log, segment, start)?, segment))
            };
            let after_gap = || {
                self.ending_above(from)
                    .filter_map(stretch)
                    .min_by_key(|(offsets, _)| offsets.start)
            };
            let candidates = || self.holding(from).filter_map(stretch);
            let failed_at =
                |(_, copy): &(_, &RemoteSegment)| self.findings.unreadable.get(&copy.id);
            let found = candidates()
                .find(|candidate| failed_at(candidate).is_none())
                .or_else(|| candidates().min_by_key(failed_at))
                .or_else(after_gap)?;
            from = found.0.end;
            Some(found)
        })
    }

    /// Lists the remote segments that hold a finished copy of records still in the local `log`. The
    /// list begins at the local log start offset, and ends at the first gap.
    pub(crate) fn copies<S: LogStore>(&self, log: &Log<S>) -> impl Iterator<Item = &RemoteSegment> {
        let mut end = log.local_log_start_offset();
        self.ending_above(end).filter(move |segment| {
            let counts = segment.offsets.contains(&end)
                && segment.state == State::CopyFinished
                && !self.findings.rejected.contains_key(&segment.id)
                && segment
                    .tiered_at
                    .is_none_or(|at| Some(at) > self.enabled_after)
                && epoch_matches(log, segment, segment.offsets.end - 1);
            end = if counts { segment.offsets.end } else { end };
            counts
        })
    }

    /// Returns the first local offset that has no remote copy.
    pub(crate) fn tiered_end<S: LogStore>(&self, log: &Log<S>) -> i64 {
        self.copies(log)
            .last()
            .map_or(log.local_log_start_offset(), |segment| segment.offsets.end)
    }

    /// Returns a lower bound for the log start offset, from the local and remote segments that
    /// still exist. It corrects a start offset in `log` that is too low. That happens with an old
    /// checkpoint, or when a leader deletes segments before its followers learn the new start.
    pub(crate) fn first_offset<S: LogStore>(&self, log: &Log<S>) -> i64 {
        // The epochs are trimmed at once when the log start moves. Segments that are only missing
        // from the metadata prove nothing, and a higher start would have their objects deleted.
        let trimmed_to = log
            .leader_epochs()
            .earliest()
            .map_or(0, |entry| entry.start_offset);
        let mut first = log.local_log_start_offset();
        for segment in self
            .ending_above(log.log_start_offset())
            .rev()
            .filter(|segment| segment.state == State::CopyFinished)
        {
            if segment.offsets.end < first && first <= trimmed_to {
                break;
            }
            first = first.min(segment.offsets.start);
        }
        first.min(trimmed_to.max(self.deleted_below))
    }

    /// Returns the first offset of the segments that are fully uploaded to remote storage. Returns
    /// `end` if no such segment starts below `end`.
    pub(crate) fn first_copied(&self, end: i64) -> i64 {
        let copies = self
            .segments
            .values()
            .filter(|copy| copy.state == State::CopyFinished);
        copies.map(|copy| copy.offsets.start).fold(end, i64::min)
    }

    /// Rebuilds, from the remote segments' metadata, the leader epochs that precede the earliest
    /// one known to `log`. They are missing if the log's leader epoch checkpoint file was lost.
    /// Returns `None` if there are none to add.
    pub(crate) fn lost_epochs<S: LogStore>(&self, log: &Log<S>) -> Option<LeaderEpochs> {
        let known = log
            .leader_epochs()
            .earliest()
            .map(|entry| (entry.epoch, entry.start_offset));
        let (mut epoch, mut start) = known.unwrap_or((i32::MAX, log.log_end_offset()));
        let mut falling = Vec::new();

        // Where the segments' epoch histories diverge, the one with the latest epoch wins.
        while start > log.log_start_offset() {
            let near = self
                .ending_above(start - 1)
                .filter(|segment| segment.state == State::CopyFinished)
                .take(OVERLAPPING_MAX);
            let entries = near.filter_map(|segment| {
                segment
                    .epochs
                    .entries()
                    .iter()
                    .rfind(|entry| entry.start_offset < start)
            });
            let Some(entry) = entries
                .filter(|entry| entry.epoch <= epoch)
                .max_by_key(|entry| entry.epoch)
            else {
                break;
            };

            epoch = entry.epoch;
            start = entry.start_offset;
            falling.push((epoch, start));
        }

        let mut epochs = LeaderEpochs::default();
        falling
            .iter()
            .rev()
            .for_each(|(epoch, start)| _ = epochs.assign(*epoch, *start));
        (!falling.is_empty()).then_some(epochs)
    }

    /// Estimates the size of `log` in remote storage, in bytes. Where segments overlap, each offset
    /// is counted only once.
    pub(crate) fn size<S: LogStore>(&self, log: &Log<S>) -> u64 {
        self.stretches(log, log.log_start_offset())
            .map(|(offsets, segment)| estimate_bytes(segment, offsets))
            .sum()
    }

    /// Returns the offset below which all segments, local or remote, have exceeded `retention`.
    /// Returns 0 if no segment has.
    pub(crate) fn retained_from<S: LogStore>(
        &self,
        log: &Log<S>,
        retention: Retention,
        now_ms: i64,
    ) -> i64 {
        let local_start = log.local_log_start_offset();
        let stretches = self.stretches(log, log.log_start_offset());
        let remote =
            Vec::from_iter(stretches.take_while(|(offsets, _)| offsets.start < local_start));
        let sizes = SizeLowerBounds::of(log, &remote);
        let remote = remote
            .iter()
            .map(|(offsets, copy)| (offsets.end.min(local_start), copy.max_timestamp));
        let local = log
            .closed_segments()
            .map(|(offsets, segment)| (offsets.end, segment.largest_timestamp()));
        let expired = remote.chain(local).take_while(|(end, timestamp)| {
            let mut is_expired = retention.expiry(sizes.bytes_from(*end));
            *end <= log.high_watermark() && is_expired(0, now_ms.saturating_sub(*timestamp))
        });
        expired.last().map_or(0, |(end, ..)| end)
    }

    /// Lists the remote segments that the leader of `log` may delete: those below the log start
    /// offset, and those whose deletion has begun. The same rule holds for unfinished uploads,
    /// since an earlier leader may still be completing them.
    pub(crate) fn obsolete<S: LogStore>(
        &self,
        log: &Log<S>,
    ) -> impl Iterator<Item = &RemoteSegment> {
        let start = log.log_start_offset();
        self.segments.values().filter(move |segment| {
            segment.offsets.end <= start || segment.state >= State::DeleteStarted
        })
    }
}

/// A map from each segment's start offset to the least number of bytes that the tiered log holds
/// from there on. It is only a lower bound because remote segments may overlap, in which case just
/// one is counted.
struct SizeLowerBounds(BTreeMap<i64, u64>);

impl SizeLowerBounds {
    /// Computes, for each local or remote segment, a lower bound on the number of bytes from its
    /// start to the log's end. `stretches` pairs each remote segment with the offsets that it
    /// serves.
    fn of<S: LogStore>(log: &Log<S>, stretches: &[(Range<i64>, &RemoteSegment)]) -> Self {
        let mut sizes = Self(BTreeMap::new());
        for segment in log.segments().iter().rev() {
            let later = sizes.bytes_from(segment.base_offset);
            sizes.0.insert(segment.base_offset, segment.size() + later);
        }

        for (_, copy) in stretches
            .iter()
            .rev()
            .filter(|(offsets, copy)| offsets.end == copy.offsets.end)
        {
            let Range { start, end } = copy.offsets;
            let bytes = sizes
                .bytes_from(start)
                .max(copy.size + sizes.bytes_from(end));
            sizes.0.insert(start, bytes);
        }
        sizes
    }

    /// Returns a lower bound on the bytes from `offset` to the end of the log.
    fn bytes_from(&self, offset: i64) -> u64 {
        self.0.range(offset..).next().map_or(0, |(_, bytes)| *bytes)
    }
}

/// Tells whether the local `log` and a remote `segment` agree on the leader epoch at `offset`, and
/// so hold the same record there. An unknown epoch counts as agreement. Returns false if `log` does
/// not reach `offset`.
fn epoch_matches<S: LogStore>(log: &Log<S>, segment: &RemoteSegment, offset: i64) -> bool {
    let epochs = log
        .leader_epochs()
        .epoch_for_offset(offset)
        .zip(segment.epochs.epoch_for_offset(offset));
    offset < log.log_end_offset() && epochs.is_none_or(|(own, remote)| own == remote)
}

/// Returns the end of an offset range from `start` in which a remote segment and the local `log`
/// agree, judging by leader epochs. They may agree beyond it too. Returns `None` if they differ at
/// `start`.
fn matching_range_end<S: LogStore>(
    log: &Log<S>,
    segment: &RemoteSegment,
    start: i64,
) -> Option<i64> {
    if epoch_matches(log, segment, segment.offsets.end - 1) {
        return Some(segment.offsets.end);
    }

    let changes = log
        .leader_epochs()
        .entries()
        .iter()
        .chain(segment.epochs.entries())
        .map(|entry| entry.start_offset);
    let ends = changes.chain([log.log_end_offset(), segment.offsets.end]);
    let end = ends.filter(|end| *end > start).min()?;
    epoch_matches(log, segment, start).then_some(end)
}

/// Estimates the bytes that `offsets` take in a segment, in proportion to their number.
fn estimate_bytes(segment: &RemoteSegment, offsets: Range<i64>) -> u64 {
    let count = |offsets: &Range<i64>| u128::from(offsets.end.abs_diff(offsets.start));
    (u128::from(segment.size) * count(&offsets) / count(&segment.offsets)) as u64
}

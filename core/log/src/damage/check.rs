//! Finds the damaged ranges of a segment, whether its bytes are in a file or in a remote object.
//!
//! A batch is valid if its checksum matches and its offsets lie between those of its neighbours.
//! After a bad batch the check tries the position that the batch's length names, and else every
//! following byte, until a valid batch begins. That search may find a batch inside a record's
//! value. The real batches contradict such a one soon after, so further damage nearby extends the
//! range.
//!
//! No checksum covers a batch's base offset and leader epoch. A value that is too high shows only
//! in the next batch, so the damage may begin one batch before the place where it is noticed.

use std::ops::Range;

use bytes::Bytes;

use super::Damage;
use crate::producer_state::Marker;
use crate::scan::checksummed_part;
use crate::{AbortedTxn, ProducerState};
use ottla_record::crc::Digest;
use ottla_record::{BATCH_HEADER_SIZE, BatchHeader};

/// The distance within which damaged ranges merge: several batches at Kafka's default size limit.
const NEARBY_BYTES: u64 = 4 << 20;

/// Returns the bytes at a range of positions, or fewer if the segment was cut short.
type Read<'a, E> = &'a mut dyn FnMut(Range<u64>) -> Result<Bytes, E>;

/// An incremental scan of one segment for ranges of corrupt batches. Call [`BatchCheck::advance`]
/// until it returns true, then [`BatchCheck::finish`].
#[derive(Clone, Debug)]
pub struct BatchCheck {
    offsets: Range<i64>,
    size: u64,
    next: Cursor,
    /// The last valid batch, and the cursor as it stood before that batch.
    previous: Option<(BatchHeader, Cursor)>,
    /// The start of the damage whose end is being searched for.
    damaged_from: Option<Cursor>,
    /// The start of the last damage whose end no length has named.
    searched_from: Option<Cursor>,
    found: Vec<Damage>,
    /// The leader epoch at the start of the next segment.
    following_epoch: i32,
    pub(super) checks_epochs: bool,
    producers: Option<ProducerState>,
    aborted: Vec<AbortedTxn>,
    window: Bytes,
    window_position: u64,
    window_bytes: u64,
}

/// A byte position in the segment being checked, with the lowest offset and leader epoch that a
/// batch there may have.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    position: u64,
    offset: i64,
    epoch: i32,
}

impl BatchCheck {
    /// Starts checking a segment of `size` bytes for corrupt batches, reading `window_bytes` at a
    /// time. `offsets` is the range in which its batches must lie.
    pub fn new(offsets: Range<i64>, size: u64, window_bytes: u64) -> Self {
        Self {
            next: Cursor {
                position: 0,
                offset: offsets.start,
                epoch: 0,
            },
            offsets,
            size,
            previous: None,
            damaged_from: None,
            searched_from: None,
            found: Vec::new(),
            following_epoch: i32::MAX,
            checks_epochs: true,
            producers: None,
            aborted: Vec::new(),
            window: Bytes::new(),
            window_position: 0,
            window_bytes,
        }
    }

    /// Makes the check begin at byte `position` of the segment, skipping earlier batches.
    pub(super) fn starting_at(mut self, position: u64) -> Self {
        self.next.position = position;
        self
    }

    /// Sets the leader epoch of the records just after the range being checked for corruption.
    /// Epochs never decrease, so the range's last batch must not have a higher one.
    pub(super) fn with_following_epoch(mut self, epoch: i32) -> Self {
        self.following_epoch = epoch;
        self
    }

    /// Makes this check of a segment's batches also collect the aborted transactions. That needs
    /// `producers`, the producer state at the segment's start; `None` turns it off.
    pub fn replaying(mut self, producers: Option<ProducerState>) -> Self {
        self.producers = producers;
        self
    }

    /// Returns the aborted transactions found in the batches checked so far.
    pub fn aborted(&self) -> &[AbortedTxn] {
        &self.aborted
    }

    /// Tells whether an offset index entry is valid for the point that the scan of the segment has
    /// reached. The next batch must start at byte `position`, and all batches before it must lie
    /// below `offset`.
    pub fn confirms_index_entry(&self, offset: i64, position: u64) -> bool {
        self.next.position == position && self.next.offset <= offset
    }

    /// Returns the byte position in the segment that the check has reached.
    pub(super) fn position(&self) -> u64 {
        self.next.position
    }

    /// Continues checking a segment for corruption, through the batches that begin before the byte
    /// position `until`. Returns true once the segment's end is reached.
    pub fn advance<E>(&mut self, until: u64, read: Read<'_, E>) -> Result<bool, E> {
        while self.next.position < until.min(self.size) {
            match self.valid_batch_at(self.next.position, read)? {
                Some(header) => {
                    self.replay(&header, read)?;
                    self.accept_valid_batch(header);
                }
                None if self.damaged_from.is_none() => self.begin_damage(read)?,
                None if self.window.is_empty() => self.next.position = self.size,
                None => self.next.position = self.next.position.saturating_add(1),
            }
        }
        Ok(self.next.position >= self.size)
    }

    /// Returns the damage found so far, in the order of the file.
    pub fn finish(mut self) -> Vec<Damage> {
        if self.next.position >= self.size {
            self.check_previous_epoch(self.following_epoch);
        }
        self.end_damage(self.offsets.end);
        self.found
    }

    /// Replays a transactional batch to find the aborted transactions in the log being checked.
    /// Does nothing for other batches, or if this check keeps no producer state.
    fn replay<E>(&mut self, header: &BatchHeader, read: Read<'_, E>) -> Result<(), E> {
        let Some(mut producers) = self.producers.take_if(|_| header.is_transactional()) else {
            return Ok(());
        };
        let mut marker = None;
        if header.is_control() {
            let size = header.size_in_bytes();
            let body = self
                .bytes_at(self.next.position, size as u64, read)?
                .get(BATCH_HEADER_SIZE..size);
            marker = body.and_then(|body| Marker::read(header, body));
        }

        self.aborted
            .extend(producers.replay(header, marker.as_ref()));
        producers.high_watermark_advanced(header.next_offset());
        self.producers = Some(producers);
        Ok(())
    }

    /// Detects a corrupt leader epoch in the previous batch, which the CRC does not cover. Epochs
    /// never decrease, so the 9 in a sequence such as 3, 9, 4 marks its batch as damaged.
    /// `next_epoch` is the last of the three.
    fn check_previous_epoch(&mut self, next_epoch: i32) {
        if let Some((previous, before)) = self.previous
            && self.checks_epochs
            && (before.epoch.max(0)..previous.partition_leader_epoch).contains(&next_epoch)
        {
            self.damaged_from = Some(before);
        }
    }

    /// Advances the scan for log corruption past the valid batch with this `header`. If the scan
    /// was in a damaged range, that range ends at this batch.
    fn accept_valid_batch(&mut self, header: BatchHeader) {
        self.check_previous_epoch(header.partition_leader_epoch);
        self.end_damage(header.base_offset);
        self.previous = Some((header, self.next));
        self.next = Cursor {
            position: self
                .next
                .position
                .saturating_add(header.size_in_bytes() as u64),
            offset: header.next_offset(),
            epoch: header.partition_leader_epoch,
        };
    }

    /// Opens a corrupt range because a batch has failed its check, and skips to where the next
    /// valid batch may begin. The range starts earlier if the preceding batches are in doubt too.
    fn begin_damage<E>(&mut self, read: Read<'_, E>) -> Result<(), E> {
        let position = self.next.position;
        let header = self.header_at(position, read)?;
        let overlaps = header.is_some_and(|header| header.base_offset < self.next.offset);
        if let Some((previous, before)) = self.previous.take()
            && overlaps
            && previous.base_offset > before.offset
        {
            // A gap lies before the previous batch, so either of the two may have the wrong offset.
            self.next = before;
        }

        if let Some(earlier) = self.searched_from
            && position.saturating_sub(earlier.position) < NEARBY_BYTES
        {
            self.found
                .retain(|damage| damage.positions.start < earlier.position);
            self.next = earlier;
        }

        let from = self.next;
        self.damaged_from = Some(from);
        self.next.offset = from.offset.saturating_add(1);
        if let Some(header) = header {
            let end = position.saturating_add(header.size_in_bytes() as u64);
            if end == self.size || self.valid_batch_at(end, read)?.is_some() {
                self.next.position = end;
                return Ok(());
            }
            if header.base_offset == from.offset && header.next_offset() < self.offsets.end {
                self.next.offset = self.next.offset.max(header.next_offset());
            }
        }

        self.searched_from = Some(from);
        self.next.position = position.saturating_add(1);
        Ok(())
    }

    /// Ends the run of damaged bytes being scanned, if there is one, at `end_offset` and records
    /// it. It is merged with the previous damaged range if they touch.
    fn end_damage(&mut self, end_offset: i64) {
        let Some(from) = self.damaged_from.take() else {
            return;
        };
        let mut damage = Damage {
            positions: from.position..self.next.position,
            offsets: from.offset..end_offset,
            has_no_copy: false,
        };
        if let Some(adjacent) = self
            .found
            .pop_if(|last| last.positions.end >= from.position)
        {
            damage.positions.start = adjacent.positions.start;
            damage.offsets.start = adjacent.offsets.start;
        }
        self.found.push(damage);
    }

    /// Returns the header of the batch at byte `position` if the batch is complete, its offsets are
    /// in order and its checksum is right.
    fn valid_batch_at<E>(
        &mut self,
        position: u64,
        read: Read<'_, E>,
    ) -> Result<Option<BatchHeader>, E> {
        let Some(header) = self.header_at(position, read)? else {
            return Ok(None);
        };
        let end = position.saturating_add(header.size_in_bytes() as u64);
        let is_in_order = header.base_offset >= self.next.offset
            && (header.base_offset..self.offsets.end).contains(&header.last_offset())
            && i32::try_from(header.last_offset().saturating_sub(self.offsets.start)).is_ok();
        if !is_in_order || end > self.size {
            return Ok(None);
        }

        let (algorithm, skipped) = checksummed_part(&header);
        let mut digest = Digest::new(algorithm);
        let mut done = position.saturating_add(skipped as u64);
        while done < end {
            let held = self.bytes_at(done, 1, read)?;
            let wanted = usize::try_from(end.saturating_sub(done)).unwrap_or(usize::MAX);
            let part = held.get(..wanted).unwrap_or(held);
            if part.is_empty() {
                return Ok(None);
            }
            digest.update(part);
            done = done.saturating_add(part.len() as u64);
        }
        Ok((digest.finalize() == u64::from(header.crc)).then_some(header))
    }

    /// Reads the batch header at byte `position` of the segment, or returns `None` if it cannot be
    /// parsed. The checksum is not verified.
    fn header_at<E>(&mut self, position: u64, read: Read<'_, E>) -> Result<Option<BatchHeader>, E> {
        Ok(BatchHeader::read_stored(self.bytes_at(position, BATCH_HEADER_SIZE as u64, read)?).ok())
    }

    /// Returns at least `wanted` bytes of the segment from `position` on, or fewer at its end.
    /// Calls `read` only if they are not buffered.
    fn bytes_at<E>(&mut self, position: u64, wanted: u64, read: Read<'_, E>) -> Result<&[u8], E> {
        if position >= self.size {
            return Ok(&[]);
        }

        let window_end = self
            .window_position
            .saturating_add(self.window.len() as u64);
        if position < self.window_position
            || position.saturating_add(wanted).min(self.size) > window_end
        {
            self.window =
                read(position..position.saturating_add(self.window_bytes).min(self.size))?;
            self.window_position = position;
        }

        let skipped =
            usize::try_from(position.saturating_sub(self.window_position)).unwrap_or(usize::MAX);
        Ok(self.window.get(skipped..).unwrap_or_default())
    }
}

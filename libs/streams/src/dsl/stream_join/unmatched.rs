//! The records of a left or outer join that wait for a partner, in Java's bytes.

use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use crate::serdes::{bytes_of, not_null, put_sized, take, take_sized};
use crate::state::{ReadDepth, deserialize_stored};
use crate::task::Task;
use crate::topology::StoreId;
use crate::{Headers, JoinWindows, Result, Serde};

/// The first byte of a list whose elements each have their length in front.
const VARIABLE_SIZE: u8 = 1;

/// A handle to the store of the records that have no match yet in a left or outer join.
#[derive(Clone, Copy)]
pub(crate) struct Unmatched {
    pub store: StoreId,
    pub windows: JoinWindows,
    /// Whether the records of the right side wait too.
    pub has_both_sides: bool,
}

/// The key under which a stream join stores records that have no match yet. It consists of the
/// timestamp, the join side and the record key, so the store sorts by time.
#[derive(Clone)]
pub(crate) struct Slot {
    pub timestamp: i64,
    pub is_left: bool,
    pub key: Bytes,
}

/// A state store entry that lists a stream-stream join's records that have no match yet. Each
/// element is one byte for the left or right side, followed by the record's serialised value.
#[derive(Clone, Default)]
struct UnmatchedValues(Vec<Bytes>);

/// Cached bounds on the timestamps of a stream join's unmatched records, used to skip or shorten
/// scans for those whose window has closed. The bounds start as unknown, since a restored store may
/// hold records of any age.
#[derive(Clone, Default)]
struct ScanBounds {
    /// The next scan waits for the window of this time to close.
    awaited: Option<i64>,
    /// No slot is older, so a scan need not pass over deleted ones.
    oldest: i64,
    /// With watermarks, no window of a slot ends earlier.
    first_end: i64,
}

impl Unmatched {
    /// Returns the longest stream time for which a record waits for a match: the extent of its join
    /// window plus the grace period.
    pub(crate) fn delay_ms(self) -> i64 {
        self.window_extents_ms()
            .into_iter()
            .fold(0, i64::max)
            .saturating_add(self.windows.grace_ms)
    }

    /// Returns how far the join window reaches past an unmatched record's timestamp, in ms, as
    /// `[left, right]` for the two sides. A left join keeps no unmatched right records, so it
    /// returns the left value twice.
    fn window_extents_ms(self) -> [i64; 2] {
        [true, !self.has_both_sides].map(|is_left| self.windows.extent_ms(is_left))
    }

    /// Returns the end of a record's join window.
    fn window_end(self, timestamp: i64, is_left: bool) -> i64 {
        timestamp.saturating_add(self.windows.extent_ms(is_left))
    }

    /// Stores a record of a stream-stream join that has no match on the other side yet. `is_left`
    /// tells which side it came from.
    pub(crate) fn add(
        self,
        task: &mut Task,
        timestamp: i64,
        is_left: bool,
        key: &Bytes,
        value: &impl Serde,
    ) -> Result {
        let scans: &mut ScanBounds = task.notes(self.store);
        scans.awaited = Some(scans.awaited.unwrap_or(timestamp).min(timestamp));
        scans.oldest = scans.oldest.min(timestamp);
        scans.first_end = scans.first_end.min(self.window_end(timestamp, is_left));
        let slot = Slot {
            timestamp,
            is_left,
            key: key.clone(),
        };
        let (mut list, _) = task
            .reader(self.store)
            .get::<UnmatchedValues>(&slot)?
            .unwrap_or_default();
        list.0.push(
            [&[u8::from(is_left)][..], &bytes_of(value)?]
                .concat()
                .into(),
        );
        task.put(self.store, &slot, &list, timestamp, &Headers::new())
    }

    /// Deletes one side's entry for `key` and `timestamp`, if there is one, from the store of
    /// records that have found no join partner yet.
    pub(crate) fn remove(
        self,
        task: &mut Task,
        timestamp: i64,
        is_left: bool,
        key: &Bytes,
    ) -> Result {
        let slot = Slot {
            timestamp,
            is_left,
            key: key.clone(),
        };
        match task.reader(self.store).get::<()>(&slot)? {
            Some(_) => task.put(self.store, &slot, &(), timestamp, &Headers::new()),
            None => Ok(()),
        }
    }

    /// Makes the join's next check for expired unmatched records scan their store. As in Java's
    /// Kafka Streams, that check otherwise skips some scans, and so may miss a window that has just
    /// closed.
    pub(crate) fn scan_again(self, task: &mut Task) {
        task.notes::<ScanBounds>(self.store).awaited = None;
    }

    /// Removes and returns the records that can no longer find a join partner, because their window
    /// and grace period ended before `stream_time`. `by_left` tells whether the left stream's
    /// processor is calling, which matters only for reproducing Java's behaviour.
    pub(crate) fn take_closed(
        self,
        task: &mut Task,
        by_left: bool,
        stream_time: i64,
    ) -> Result<Vec<(Slot, Bytes)>> {
        let open_from = stream_time - self.windows.grace_ms;
        let closed = if task.plan.settings.has_watermarks {
            self.all_closed(task, open_from)?
        } else {
            self.expired_as_in_java(task, by_left, open_from)?
        };
        closed
            .iter()
            .try_for_each(|(slot, _)| self.remove(task, slot.timestamp, slot.is_left, &slot.key))?;
        Ok(closed)
    }

    /// Removes and returns the records that lie after all punctual ones, and whose window and grace
    /// period end before `time`.
    pub(crate) fn take_future(self, task: &mut Task, time: i64) -> Result<Vec<(Slot, Bytes)>> {
        let open_from = time.saturating_sub(self.windows.grace_ms);
        let first = bytes_of(&task.punctual_time().saturating_add(1))?;
        let mut closed = Vec::new();
        for entry in
            task.stores[&self.store].range((Included(first), Unbounded), ReadDepth::Pending)
        {
            let (key, list) = entry?;
            let slot: Slot = deserialize_stored(&key)?;
            if slot.timestamp >= open_from {
                break;
            }
            if self.window_end(slot.timestamp, slot.is_left) < open_from {
                closed.extend(records_of(&slot, list.value())?);
            }
        }

        closed
            .iter()
            .try_for_each(|(slot, _)| self.remove(task, slot.timestamp, slot.is_left, &slot.key))?;
        Ok(closed)
    }

    /// Returns the records of a stream-stream join that found no partner and whose windows end
    /// before the time `open_from`. All are returned at once, since downstream nodes rely on the
    /// result being complete.
    fn all_closed(self, task: &mut Task, open_from: i64) -> Result<Vec<(Slot, Bytes)>> {
        let ScanBounds {
            first_end, oldest, ..
        } = *task.notes(self.store);
        let mut closed = Vec::new();
        if first_end >= open_from {
            return Ok(closed);
        }

        let shortest_ms = self
            .window_extents_ms()
            .into_iter()
            .fold(i64::MAX, i64::min);
        let mut next = ScanBounds {
            awaited: None,
            oldest: i64::MAX,
            first_end: i64::MAX,
        };

        for entry in task.stores[&self.store].range(
            (Included(bytes_of(&oldest)?), Unbounded),
            ReadDepth::Pending,
        ) {
            let (key, list) = entry?;
            let slot: Slot = deserialize_stored(&key)?;
            let end = self.window_end(slot.timestamp, slot.is_left);
            if end < open_from {
                closed.extend(records_of(&slot, list.value())?);
                continue;
            }

            next.oldest = next.oldest.min(slot.timestamp);
            next.first_end = next.first_end.min(end);
            if slot.timestamp.saturating_add(shortest_ms) >= next.first_end {
                break;
            }
        }
        *task.notes(self.store) = next;
        Ok(closed)
    }

    /// Returns the records that found no join partner in a window that ended before the time
    /// `open_from`. `by_left` says that a left-side record triggered the check. The check is
    /// skipped whenever Java's Kafka Streams skips it, so that both emit results at the same
    /// moments.
    fn expired_as_in_java(
        self,
        task: &mut Task,
        by_left: bool,
        open_from: i64,
    ) -> Result<Vec<(Slot, Bytes)>> {
        let is_open = |timestamp: i64, is_left| self.window_end(timestamp, is_left) >= open_from;
        let ScanBounds {
            awaited, oldest, ..
        } = *task.notes(self.store);
        if awaited.is_some_and(|awaited| is_open(awaited, by_left)) {
            return Ok(Vec::new());
        }

        let mut next = ScanBounds {
            awaited: Some(i64::MAX),
            oldest: i64::MAX,
            first_end: 0,
        };
        let mut closed = Vec::new();
        let mut has_open = [false; 2];

        'scan: for entry in task.stores[&self.store].range(
            (Included(bytes_of(&oldest)?), Unbounded),
            ReadDepth::Pending,
        ) {
            let (key, list) = entry?;
            let slot: Slot = deserialize_stored(&key)?;
            next.awaited = Some(slot.timestamp);
            for value in deserialize_stored::<UnmatchedValues>(list.value())?.0 {
                if has_open == [true; 2] {
                    break 'scan;
                } else if is_open(slot.timestamp, slot.is_left) {
                    has_open[usize::from(slot.is_left)] = true;
                    next.oldest = next.oldest.min(slot.timestamp);
                } else {
                    closed.push((slot.clone(), value.slice(value.len().min(1)..)));
                }
            }
        }
        *task.notes(self.store) = next;
        Ok(closed)
    }
}

impl Serde for Slot {
    fn serialize(&self) -> Result<Option<Bytes>> {
        Ok(Some(
            [
                &self.timestamp.to_be_bytes()[..],
                &[self.is_left.into()],
                &self.key,
            ]
            .concat()
            .into(),
        ))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let rest = &mut not_null(bytes)?;
        let timestamp = i64::from_be_bytes(take(rest)?);
        let is_left = take(rest)? == [1];
        Ok(Self {
            timestamp,
            is_left,
            key: Bytes::copy_from_slice(rest),
        })
    }
}

impl Serde for UnmatchedValues {
    fn serialize(&self) -> Result<Option<Bytes>> {
        let mut bytes = vec![VARIABLE_SIZE];
        bytes.extend((self.0.len() as i32).to_be_bytes());
        self.0
            .iter()
            .for_each(|element| put_sized(&mut bytes, Some(element)));
        Ok(Some(bytes.into()))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let rest = &mut not_null(bytes)?;
        take::<1>(rest)?;
        let count = i32::from_be_bytes(take(rest)?);
        (0..count)
            .map(|_| Bytes::deserialize(take_sized(rest)?))
            .collect::<Result<_>>()
            .map(Self)
    }
}

/// Returns the records in a slot's stored `list`, each without the byte for its side.
fn records_of(slot: &Slot, list: &[u8]) -> Result<Vec<(Slot, Bytes)>> {
    let UnmatchedValues(values) = deserialize_stored(list)?;
    Ok(values
        .into_iter()
        .map(|value| (slot.clone(), value.slice(value.len().min(1)..)))
        .collect())
}

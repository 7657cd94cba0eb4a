//! Sliding windows (KIP-450). A record defines two: one ends with it, one begins right after it.
//!
//! The second exists only once it holds a record. A new window takes its aggregate from the
//! neighbour that holds the same records, and a window's timestamp is that of its latest record.

use super::SlidingWindows;
use super::aggregate::{Fixed, Fold, Times, Windows};
use super::change::Change;
use crate::{Context, Result, Serde, Windowed};

/// A window's start and its timestamp.
type StoredWindow = (i64, i64);

/// An update to one sliding window, caused by a new record. `Add` aggregates the record into a
/// window that contains it. `Copy` creates the window that starts just after the record, by reusing
/// another window's aggregate.
enum WindowUpdate {
    Add(i64, Option<usize>),
    /// The window after the record, which does not hold it.
    Copy(usize),
}

impl Fixed for SlidingWindows {}

impl Windows for SlidingWindows {
    type Key<K: Serde> = Windowed<K>;

    fn times(self) -> Option<Times> {
        let retention = self.size_ms.saturating_mul(2).saturating_add(self.grace_ms);
        Some(Times {
            is_valid: self.size_ms > 0,
            size: Some(self.size_ms),
            grace: self.grace_ms,
            lateness: self.grace_ms,
            retention,
            open_until: 0,
        })
    }

    fn fold<K: Serde, V: Serde, A: Serde>(
        self,
        cx: &mut Context<'_, Windowed<K>, Change<A>>,
        fold: &Fold<'_, K, V, A>,
    ) -> Result {
        let record = fold.record;
        let store = fold.aggregate.store;
        let size = self.size_ms;
        let Some(after) = record.timestamp.checked_add(1) else {
            return Ok(());
        };
        if record.value.is_null() {
            return Ok(());
        }

        let time = record.timestamp;
        let open_from = (cx.task.observe(cx.node, time) - self.grace_ms).saturating_sub(size);
        if time < open_from {
            cx.task.report_late(1);
            return Ok(());
        }

        let stored = cx.task.reader(store).windows::<Windowed<()>, A>(
            &record.key,
            time - size.saturating_mul(2),
            after,
        )?;
        let known: Vec<StoredWindow> = stored
            .iter()
            .map(|(window, _, latest)| (window.start, *latest))
            .collect();
        let window = |start: i64| Windowed {
            key: record.key.clone(),
            start,
            end: start.saturating_add(size),
        };

        let contents = |index: usize| (stored[index].1.clone(), stored[index].2);
        for write in if time < size {
            early_writes(&known, time)
        } else {
            plan_window_writes(&known, time, size)
        } {
            match write {
                WindowUpdate::Add(start, _) if start < open_from => {}
                WindowUpdate::Add(start, base) => {
                    fold.onto(cx, window(start), base.map(contents))?;
                }
                WindowUpdate::Copy(base) => {
                    let (value, latest) = contents(base);
                    let copy = record.with(window(after), Change::new(Some(value), None));
                    cx.update(Some(store), copy.with_timestamp(latest))?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the sliding windows to create or update for a record at `time`, in the order in which
/// Java's Kafka Streams emits them. `known` holds the stored windows of the record's key, sorted by
/// start.
fn plan_window_writes(known: &[StoredWindow], time: i64, size: i64) -> Vec<WindowUpdate> {
    let own_start = time - size;
    let holding = known.partition_point(|window| window.0 < own_start)
        ..known.partition_point(|window| window.0 <= time);
    let mut writes: Vec<_> = holding
        .clone()
        .rev()
        .map(|index| WindowUpdate::Add(known[index].0, Some(index)))
        .collect();
    let own = known
        .get(holding.start)
        .filter(|window| window.0 == own_start);
    if own.is_some_and(|(_, latest)| *latest >= time) {
        // A record of the same time has made all windows.
        return writes;
    }

    let earlier = holding.start.checked_sub(1);
    let previous = earlier
        .map(|index| &known[index])
        .or(own)
        .map(|(_, latest)| *latest);
    let after_previous = previous
        .map(|time| time + 1)
        .filter(|start| *start >= own_start && !has_window(known, *start));
    writes.extend(after_previous.map(|start| WindowUpdate::Add(start, None)));

    if own.is_none() {
        let start_from = if previous >= Some(own_start) {
            earlier
        } else {
            None
        };
        writes.push(WindowUpdate::Add(own_start, start_from));
    }
    writes.extend(window_after(known, time));
    writes
}

/// Returns the sliding window updates for a record whose timestamp is less than the window size.
/// Windows cannot start before 0, so all such records share the window that starts at 0.
fn early_writes(known: &[StoredWindow], time: i64) -> Vec<WindowUpdate> {
    let holding = known
        .iter()
        .enumerate()
        .filter(|(_, window)| (1..=time).contains(&window.0));
    let mut writes: Vec<_> = holding
        .map(|(index, window)| WindowUpdate::Add(window.0, Some(index)))
        .collect();
    writes.extend(window_after(known, time));

    let shared = known.first().filter(|window| window.0 == 0);
    let after_previous = shared
        .map(|window| window.1 + 1)
        .filter(|start| *start <= time && !has_window(known, *start));
    writes.extend(after_previous.map(|start| WindowUpdate::Add(start, None)));
    writes.push(WindowUpdate::Add(0, shared.map(|_| 0)));
    writes
}

/// Returns the update that creates the sliding window starting just after an out-of-order record at
/// `time`. Returns `None` if that window exists already or would be empty.
fn window_after(known: &[StoredWindow], time: i64) -> Option<WindowUpdate> {
    let last = known.iter().rposition(|window| window.0 <= time)?;
    (known[last].1 > time && !has_window(known, time + 1)).then_some(WindowUpdate::Copy(last))
}

/// Returns whether a known window begins at `start`.
fn has_window(known: &[StoredWindow], start: i64) -> bool {
    known.iter().any(|window| window.0 == start)
}

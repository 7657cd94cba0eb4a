//! The earlier rows of a table, for events that are joined after the table has moved on.
//!
//! That happens behind an outer join, behind several writers of a stream, and with a derived table,
//! which is read ahead. Each change of the table then also stores the row that it replaces, until
//! no event can be older than the change. These entries share the table's store, since a streams
//! group refuses a topology that has gained a changelog.
//!
//! With an explicit `as_of_event` they stay for at least `DISORDER_MS_MAX` of stream time, for
//! events that are out of order in their own partition. By default such an event meets a later
//! row, and is reported.
//!
//! A table may have a backlog: its changes up to the creation of the query. Those are read ahead,
//! and their replaced rows stay. An event that is older than its key's first row of the backlog
//! meets the row at the backlog's end, so a table that was loaded after the events matches them.
//! If the backlog lacks versions, all its events meet that row, and none is kept before it.
//!
//! An entry's key is `PREFIX`, the length and the bytes of the table's key, and the time of the
//! change. Its value is the replaced row, or empty if there was none. An empty entry under the
//! time `OLDEST` has the timestamp of a key's oldest version, if nothing is known before that.

use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use super::Task;
use crate::serdes::{bytes_of, put_sized};
use crate::state::{ReadDepth, TimestampedValue, deserialize_stored};
use crate::topology::{StoreId, TableBacklog};
use crate::{Headers, Result, Serde};

/// A byte that no key of the table begins with, and the version of the entries.
const PREFIX: &[u8] = &[0xff, 1];
/// A time whose entry sorts after those of all changes of its key.
const OLDEST: i64 = -1;
/// After this many new entries, four times as many are checked for their expiry.
const SWEEP_INTERVAL: usize = 256;
/// With an explicit `as_of_event`, an event may be this far behind the stream time.
const DISORDER_MS_MAX: i64 = 24 * 3_600_000;

/// The cursor of an incremental scan that deletes expired old row versions from a table's state
/// store. On reaching the store's end, the scan starts again.
#[derive(Clone, Default)]
struct Sweep {
    added: usize,
    after: Option<Bytes>,
}

impl Task {
    /// Returns the value that a table's `key` had at `time`, if it has since been overwritten. `id`
    /// is the store that keeps overwritten values. `Some(None)` means that the key did not exist
    /// then. `None` means that the value is still current, or its history has expired.
    pub(crate) fn replaced_row<V: Serde>(
        &self,
        id: StoreId,
        key: &impl Serde,
        time: i64,
    ) -> Result<Option<Option<V>>> {
        if self.history_cutoff(id).is_none() && self.backlog_end_ms(id).is_none() {
            return Ok(None);
        }

        let key = bytes_of(key)?;
        let later = (
            Excluded(entry_key(&key, time)),
            Included(entry_key(&key, i64::MAX)),
        );
        let mut changes = self.stores[&id].range(later, ReadDepth::Pending);
        match changes.next().transpose()? {
            None => Ok(None),
            Some((_, row)) if row.value().is_empty() => Ok(Some(None)),
            Some((_, row)) => Ok(Some(Some(deserialize_stored(row.value())?))),
        }
    }

    /// Tells whether the record being processed is older than the oldest version of `key` in the
    /// table store `id`. Returns `false` if the store keeps no history of its rows.
    pub(crate) fn is_before_oldest_row(&self, id: StoreId, key: &impl Serde) -> Result<bool> {
        if self.history_cutoff(id).is_none() {
            return Ok(false);
        }
        let key = entry_key(&bytes_of(key)?, OLDEST);
        let oldest = self.stores[&id].get(&key, ReadDepth::Pending)?;
        Ok(oldest.is_some_and(|entry| entry.timestamp() > self.timestamp))
    }

    /// Returns the backlog of the table in the store `id`, if it has one.
    pub(crate) fn backlog(&self, id: StoreId) -> Option<TableBacklog> {
        let (node, _) = self.plan.topology.stores[id].table?;
        let backlog = self.plan.topology.nodes[node].timing.backlog?;
        self.plan.settings.has_watermarks.then_some(backlog)
    }

    fn backlog_end_ms(&self, id: StoreId) -> Option<i64> {
        self.backlog(id).map(|backlog| backlog.end_ms)
    }

    /// Tells whether the first row of `key` came after the record being processed, and by `end_ms`.
    pub(crate) fn precedes_backlog_row(
        &self,
        id: StoreId,
        key: &impl Serde,
        end_ms: i64,
    ) -> Result<bool> {
        let store = &self.stores[&id];
        let key = bytes_of(key)?;
        let first = match store.get(&entry_key(&key, OLDEST), ReadDepth::Pending)? {
            Some(oldest) => Some(oldest),
            None => store.get(&key, ReadDepth::Cache)?,
        };
        Ok(first.is_some_and(|first| (self.timestamp + 1..=end_ms).contains(&first.timestamp())))
    }

    /// Saves the row of a table's backlog that the current record is about to replace. A key's
    /// first row costs no entry until then.
    fn keep_backlog_row(&mut self, id: StoreId, key: &[u8]) -> Result {
        let store = &self.stores[&id];
        let time = self.timestamp;
        let oldest_key = entry_key(key, OLDEST);
        let has_oldest = store.get(&oldest_key, ReadDepth::Pending)?.is_some();
        let old = store.get(key, ReadDepth::Cache)?;
        let mut entries = Vec::new();
        match &old {
            None if !has_oldest => return Ok(()),
            Some(old) if !has_oldest => {
                entries.push((oldest_key, old.timestamp().to_be_bytes().to_vec()));
            }
            _ => {}
        }

        // Of several changes at one time, the first has replaced the row that events meet.
        let change_key = entry_key(key, time);
        if old.as_ref().is_none_or(|old| old.timestamp() < time)
            && store.get(&change_key, ReadDepth::Pending)?.is_none()
        {
            let old_value = old.as_ref().map(TimestampedValue::value);
            let row = [&time.to_be_bytes()[..], old_value.unwrap_or_default()].concat();
            entries.push((change_key, row));
        }

        for (key, row) in entries {
            self.put_and_log(
                id,
                &key,
                Some(TimestampedValue(&row[..])),
                time,
                Headers::new(),
            );
        }
        Ok(())
    }

    /// Saves the table row that the current record is about to replace, if a delayed event may
    /// still have to be joined with it.
    pub(super) fn keep_replaced_row(&mut self, id: StoreId, key: &[u8]) -> Result {
        match self.backlog(id) {
            Some(backlog) if backlog.end_ms < self.timestamp => {}
            Some(backlog) if backlog.has_versions => return self.keep_backlog_row(id, key),
            Some(_) => return Ok(()),
            None => {}
        }
        let Some(from) = self.history_cutoff(id) else {
            return Ok(());
        };
        let store = &self.stores[&id];
        let old = store.get(key, ReadDepth::Cache)?;
        let time = self.trusted_time(self.timestamp);
        let is_oldest = old.is_none() && !self.was_absent(id, key, time);
        let is_valid_before = old
            .as_ref()
            .is_none_or(|old| self.trusted_time(old.timestamp()) < time);
        let key = entry_key(key, if is_oldest { OLDEST } else { time });
        if time <= from || !is_valid_before {
            return Ok(());
        }
        // Of several changes at one time, the first has replaced the row that events meet.
        if !is_oldest && store.get(&key, ReadDepth::Pending)?.is_some() {
            return Ok(());
        }

        let old_value = old.as_ref().map(TimestampedValue::value);
        let row = [&time.to_be_bytes()[..], old_value.unwrap_or_default()].concat();
        if let Err(error) = self.check_logged_size(id, &key, TimestampedValue(&row[..])) {
            return self.apply_error_handler(Err(error));
        }

        let entry = TimestampedValue(&row[..]);
        self.put_and_log(id, &key, Some(entry), time, Headers::new());
        self.sweep_history(id, from)
    }

    /// Tells whether `key` certainly had no row in the table store `id` just before its insertion
    /// at `time`. A key's first row in a table computed by another query gives `false`, since
    /// caching may have swallowed earlier versions. Older stream records then join that first row,
    /// and the join is reported.
    fn was_absent(&self, id: StoreId, key: &[u8], time: i64) -> bool {
        let topology = &self.plan.topology;
        let is_derived = topology.stores[id]
            .table
            .is_some_and(|(node, _)| topology.nodes[node].timing.is_derived_table);
        if !is_derived || self.plan.settings.is_strictly_as_of_event {
            return true;
        }

        let earlier = (Included(entry_key(key, 0)), Excluded(entry_key(key, time)));
        let mut changes = self.stores[&id].range(earlier, ReadDepth::Pending);
        changes.next().is_some()
    }

    /// Returns the event time after which a table's store must keep old versions of its rows, for
    /// joins with earlier stream records. Returns `None` if it keeps no old versions.
    fn history_cutoff(&self, id: StoreId) -> Option<i64> {
        let join = self.plan.topology.stores[id].history_reader?;
        if self.plan.settings.joins_current_rows {
            return None;
        }
        let cutoffs = [self.oldest_held_timestamp(join), self.out_of_order_cutoff()];
        cutoffs.into_iter().flatten().min()
    }

    /// Returns the event time back to which tables keep old row versions, so that a late event can
    /// join the row that was current at its time. Returns `None` unless both such as-of joins and
    /// watermarks are enabled.
    fn out_of_order_cutoff(&self) -> Option<i64> {
        let settings = &self.plan.settings;
        if !settings.is_strictly_as_of_event || !settings.has_watermarks {
            return None;
        }
        let cutoff = self.inputs.stream_time().saturating_sub(DISORDER_MS_MAX);
        Some(cutoff.max(-1))
    }

    /// Tells whether the current out-of-order record is too old to be joined with the table as of
    /// its timestamp. That is so if the store `id` keeps no row versions that far back.
    pub(crate) fn is_before_history(&self, id: StoreId) -> bool {
        self.out_of_order_cutoff().is_some()
            && self
                .history_cutoff(id)
                .is_some_and(|from| self.timestamp < from)
    }

    /// Tells whether a stream-table join has come too late for the row of its event's time: the
    /// store `id` has replaced that row at the time `since`, and has not kept it.
    pub(crate) fn lacks_replaced_row(&self, id: StoreId, since: i64) -> bool {
        let settings = &self.plan.settings;
        self.plan.topology.stores[id].history_reader.is_some()
            && settings.has_watermarks
            && !settings.joins_current_rows
            && since > self.timestamp
            && self.backlog_end_ms(id) < Some(since)
            && self
                .history_cutoff(id)
                .is_none_or(|from| self.timestamp < from)
    }

    /// Gradually deletes expired row versions, which the store `id` kept for late joins. A version
    /// has expired if its timestamp is at most `from`. To spread the cost, only one call in
    /// `SWEEP_INTERVAL` scans, and only the next few versions.
    fn sweep_history(&mut self, id: StoreId, from: i64) -> Result {
        let sweep: &mut Sweep = self.notes(id);
        sweep.added += 1;
        if sweep.added < SWEEP_INTERVAL {
            return Ok(());
        }

        sweep.added = 0;
        let after = sweep.after.take().unwrap_or(Bytes::from_static(PREFIX));
        let entries = self.stores[&id].range((Excluded(after), Unbounded), ReadDepth::Pending);
        let times = entries.map(|entry| entry.map(|(key, row)| (key, row.timestamp())));
        let times: Vec<_> = times.take(4 * SWEEP_INTERVAL).collect::<Result<_>>()?;

        // With fewer entries the store has ended, and the next sweep begins again.
        let last = times.get(4 * SWEEP_INTERVAL - 1);
        self.notes::<Sweep>(id).after = last.map(|(key, _)| key.clone());

        for (key, time) in &times {
            if *time <= from && self.backlog_end_ms(id) < Some(*time) && key.starts_with(PREFIX) {
                self.put_and_log(id, key, None, self.timestamp, Headers::new());
            }
        }
        Ok(())
    }
}

/// Builds the store key under which an old version of the table row `key` is kept. `time` is when
/// that version was replaced.
fn entry_key(key: &[u8], time: i64) -> Bytes {
    let mut bytes = PREFIX.to_vec();
    put_sized(&mut bytes, Some(key));
    bytes.extend(time.to_be_bytes());
    bytes.into()
}

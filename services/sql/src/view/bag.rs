//! [`Bag`]: the rows of one key of a step, sorted, and each with its count.
//!
//! Most keys have few rows, which lie in one entry of the store, the *head*. So a change costs one
//! read and one write. Beyond [`HEAD_BYTES_MAX`] each row gets an entry of its own, so that a
//! change costs the same however many there are.

use bytes::{Buf as _, Bytes};
use md5::{Digest as _, Md5};
use ottla_streams::Result;

use super::batch::{put_bytes, take_bytes};
use super::state::{PAGE_ENTRIES, State, unknown_row};
use crate::run::row::{put_number, take_number};

const HEAD_BYTES_MAX: usize = 768;
/// The store's key of a row has at most so much of its order.
const ORDER_BYTES_MAX: usize = 1_024;
/// The first byte of a head that has the rows.
const INLINE: u8 = 0;
/// The first byte of a head that has only their number. In a row's key it follows the head's.
const SPILLED: u8 = 1;

/// A sorted multiset of rows in a worker's store.
pub(super) struct Bag {
    address: Vec<u8>,
    /// Whether rows of the same order count as one, which is the first that came.
    merges_ties: bool,
    entries: Entries,
    is_changed: bool,
}

enum Entries {
    Inline(Vec<Entry>),
    /// The number of the entries in the store.
    Spilled(i64),
}

/// A row of a bag.
#[derive(Clone)]
pub(super) struct Entry {
    pub order: Bytes,
    pub row: Bytes,
    pub count: i64,
}

impl Entry {
    /// Returns an entry of a bag without an order.
    pub(super) fn of(row: Bytes, count: i64) -> Self {
        Self {
            order: Bytes::new(),
            row,
            count,
        }
    }

    fn put(&self, bytes: &mut Vec<u8>) {
        put_number(bytes, self.count);
        put_bytes(bytes, &self.order);
        put_bytes(bytes, &self.row);
    }

    fn take(bytes: &mut Bytes) -> Result<Self> {
        Ok(Self {
            count: take_number(bytes)?,
            order: take_bytes(bytes)?,
            row: take_bytes(bytes)?,
        })
    }

    /// Returns the part of the order that a key of the store holds.
    fn short_order(&self) -> &[u8] {
        &self.order[..self.order.len().min(ORDER_BYTES_MAX)]
    }

    fn identity(&self, merges_ties: bool) -> (&[u8], &[u8]) {
        (&self.order, if merges_ties { &[] } else { &self.row })
    }
}

impl Bag {
    pub(super) fn open(
        state: &mut State<'_, '_>,
        address: Vec<u8>,
        merges_ties: bool,
    ) -> Result<Self> {
        let mut head = state.get(&address)?.unwrap_or_default();
        let entries = if head.try_get_u8() == Ok(SPILLED) {
            Entries::Spilled(take_number(&mut head)?)
        } else {
            let mut entries = Vec::new();
            while !head.is_empty() {
                entries.push(Entry::take(&mut head)?);
            }
            Entries::Inline(entries)
        };
        Ok(Self {
            address,
            merges_ties,
            entries,
            is_changed: false,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        match &self.entries {
            Entries::Inline(entries) => entries.is_empty(),
            Entries::Spilled(count) => *count == 0,
        }
    }

    /// Adds the count of `change` to its row. Returns that row with the count that it had.
    pub(super) fn add(&mut self, state: &mut State<'_, '_>, change: Entry) -> Result<Entry> {
        let merges_ties = self.merges_ties;
        let absent = Entry {
            count: 0,
            ..change.clone()
        };
        let changed = |old: &Entry| match old.count.checked_add(change.count) {
            Some(count @ 0..) => Ok(Entry {
                count,
                ..old.clone()
            }),
            _ => Err(unknown_row()),
        };

        match &mut self.entries {
            Entries::Inline(entries) => {
                let sought = change.identity(merges_ties);
                let found = entries.binary_search_by(|it| it.identity(merges_ties).cmp(&sought));
                let (at, old) = match found {
                    Ok(at) => (at, entries.remove(at)),
                    Err(at) => (at, absent),
                };
                let new = changed(&old)?;
                if new.count > 0 {
                    entries.insert(at, new);
                }
                self.is_changed = true;
                self.spill_if_large(state)?;
                Ok(old)
            }
            Entries::Spilled(entries) => {
                let key = key_of(&self.address, &change, merges_ties);
                let stored = state.get(&key)?.map(|mut bytes| Entry::take(&mut bytes));
                let old = stored.transpose()?.unwrap_or(absent);
                let new = changed(&old)?;
                let mut bytes = Vec::new();
                if new.count > 0 {
                    new.put(&mut bytes);
                }
                state.put(&key, &bytes)?;

                let more = new.count.signum() - old.count.signum();
                *entries += more;
                self.is_changed |= more != 0;
                Ok(old)
            }
        }
    }

    fn spill_if_large(&mut self, state: &mut State<'_, '_>) -> Result {
        let Entries::Inline(entries) = &self.entries else {
            return Ok(());
        };
        let size = |entry: &Entry| entry.order.len() + entry.row.len() + 6;
        if entries.len() < 2 || entries.iter().map(size).sum::<usize>() <= HEAD_BYTES_MAX {
            return Ok(());
        }

        for entry in entries {
            let mut bytes = Vec::new();
            entry.put(&mut bytes);
            state.put(&key_of(&self.address, entry, self.merges_ties), &bytes)?;
        }
        self.entries = Entries::Spilled(entries.len() as i64);
        Ok(())
    }

    pub(super) fn all(&self, state: &mut State<'_, '_>) -> Result<Vec<Entry>> {
        self.first(state, u64::MAX, false)
    }

    /// Returns the first entries in their order: at least those of `rows` rows, and `with_ties` all
    /// that tie with the last of those.
    pub(super) fn first(
        &self,
        state: &mut State<'_, '_>,
        rows: u64,
        with_ties: bool,
    ) -> Result<Vec<Entry>> {
        if let Entries::Inline(entries) = &self.entries {
            return Ok(entries.clone());
        }

        let mut after = [&self.address[..], &[SPILLED]].concat();
        let mut page_entries = rows.saturating_add(1).min(PAGE_ENTRIES as u64) as usize;
        let mut entries = Vec::<Entry>::new();
        let mut taken = 0_u64;
        'pages: loop {
            let page = state.page(&self.address, after, page_entries)?;
            let Some((last_key, _)) = page.last() else {
                break;
            };
            after = last_key.clone();
            let is_last_page = page.len() < page_entries;

            for (_, mut bytes) in page {
                let entry = Entry::take(&mut bytes)?;
                // The store does not sort rows whose orders differ only beyond their keys.
                let may_tie = entries.last().is_some_and(|last| {
                    (with_ties || last.order.len() > ORDER_BYTES_MAX)
                        && last.short_order() == entry.short_order()
                });
                if taken >= rows && !may_tie {
                    break 'pages;
                }
                taken = taken.saturating_add(entry.count.unsigned_abs());
                entries.push(entry);
            }
            if is_last_page {
                break;
            }
            page_entries = (2 * page_entries).min(PAGE_ENTRIES);
        }
        entries.sort_by(|a, b| a.order.cmp(&b.order));
        Ok(entries)
    }

    /// Writes the head, if it has changed.
    pub(super) fn save(self, state: &mut State<'_, '_>) -> Result {
        if !self.is_changed {
            return Ok(());
        }

        let mut head = Vec::new();
        match &self.entries {
            _ if self.is_empty() => {}
            Entries::Inline(entries) => {
                head.push(INLINE);
                entries.iter().for_each(|entry| entry.put(&mut head));
            }
            Entries::Spilled(count) => {
                head.push(SPILLED);
                put_number(&mut head, *count);
            }
        }
        state.put(&self.address, &head)
    }
}

/// Returns the store's key for a row of the bag at `address`.
fn key_of(address: &[u8], entry: &Entry, merges_ties: bool) -> Vec<u8> {
    let (order, row) = entry.identity(merges_ties);
    let digest = Md5::new().chain_update(order).chain_update(row).finalize();
    [address, &[SPILLED], entry.short_order(), &digest].concat()
}

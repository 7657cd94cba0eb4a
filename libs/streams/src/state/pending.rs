//! [`PendingWrites`]: the uncommitted writes of a store, and recent windows that stay in memory
//! after their commit.

use bytes::Bytes;

use super::{Batch, ByteMap, KeyRange};

/// The memory that an entry takes besides its bytes.
pub(super) const ENTRY_BYTES: usize = 48;

/// A state store's in-memory buffer of uncommitted writes. For a windowed store, it also caches the
/// committed entries of recent time windows.
#[derive(Clone)]
pub(super) struct PendingWrites {
    entries: ByteMap<CommitState>,
    /// The count of the new entries, and the bytes of their keys and values.
    new_len: usize,
    new_bytes: usize,
    /// The size above which expired windows are dropped: twice what the last sweep left, so that
    /// each entry is scanned about once.
    sweep_at: usize,
}

/// A marker of whether a buffered write to a state store has been committed yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommitState {
    New,
    Committed,
}

impl PendingWrites {
    /// Creates an empty buffer for a state store's uncommitted writes.
    pub(crate) fn new() -> Self {
        Self {
            entries: ByteMap::new(),
            new_len: 0,
            new_bytes: 0,
            sweep_at: 0,
        }
    }

    /// Returns the memory of the writes since the last commit, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.new_bytes + self.new_len * ENTRY_BYTES
    }

    /// Returns the write of a key, if any. `Some(None)` is a deletion.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.entries.find(key).map(|slot| self.entries.value(slot))
    }

    /// Iterates over the pending writes whose keys are in `range`. A value of `None` is a deletion.
    pub(crate) fn range(&self, range: KeyRange) -> impl Iterator<Item = (&Bytes, Option<&[u8]>)> {
        self.entries.range(range)
    }

    /// Records an uncommitted write to a state store, replacing any earlier one for `key`. A
    /// `value` of `None` is a deletion.
    pub(crate) fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.new_bytes += value.map_or(0, <[u8]>::len);
        match self.entries.insert(key, value, CommitState::New) {
            Some((CommitState::New, old_len)) => self.new_bytes -= old_len,
            _ => {
                self.new_len += 1;
                self.new_bytes += key.len();
            }
        }
    }

    /// Appends the writes since the last commit to `batch`.
    pub(crate) fn add_to(&self, batch: &mut Batch) {
        batch.reserve(self.new_len, self.new_bytes);
        let new = self
            .entries
            .slots()
            .filter(|(_, age)| **age == CommitState::New);
        batch.extend(new.map(|(slot, _)| (self.entries.key(slot), self.entries.value(slot))));
    }

    /// Keeps all live entries after their commit, if they fit into `room` bytes. Returns false if
    /// it does not, and the caller must then clear.
    ///
    /// A store that is read by ranges gains nothing by that, since those go to the backend anyway.
    pub(crate) fn keep(&mut self, room: usize, is_live: impl Fn(&[u8]) -> bool) -> bool {
        if room == 0 || self.entries.is_ordered() {
            return false;
        }

        if self.entries.size(ENTRY_BYTES) > self.sweep_at.min(room) {
            self.entries.retain(|key, _| is_live(key));
            self.sweep_at = 2 * self.entries.size(ENTRY_BYTES);
            if self.sweep_at > room {
                return false;
            }
        }

        self.entries
            .notes_mut()
            .for_each(|age| *age = CommitState::Committed);
        self.new_len = 0;
        self.new_bytes = 0;
        true
    }

    /// Releases the buffers' spare memory if there are no entries.
    pub(crate) fn shrink(&mut self) {
        if self.entries.is_empty() {
            self.clear();
        }
    }

    /// Empties the state store's buffer of uncommitted writes.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.new_len = 0;
        self.new_bytes = 0;
        self.sweep_at = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use ottla_base::rng::Rng;
    use ottla_client::ConsumerRecord;

    use super::*;
    use crate::state::{
        Backend, Entries, Layout, MemoryBackend, ReadDepth, Store, TimestampedValue,
    };
    use crate::{Result, Windowed};

    const LAYOUT: Layout = Layout::Window {
        retention_ms: 300,
        has_duplicates: false,
    };

    #[derive(Default)]
    struct Roomy {
        memory: MemoryBackend,
        room: usize,
        reads: AtomicUsize,
    }

    impl Backend for Roomy {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
            self.reads.fetch_add(1, Relaxed);
            self.memory.get(key)
        }

        fn range(&self, range: KeyRange) -> Entries<'_> {
            self.memory.range(range)
        }

        fn write(&self, batch: Batch, checkpoint: Bytes) -> Result {
            self.memory.write(batch, checkpoint)
        }

        fn room(&self) -> usize {
            self.room
        }

        fn checkpoint(&self) -> Result<Option<Bytes>> {
            self.memory.checkpoint()
        }

        fn clear(&self) -> Result {
            self.memory.clear()
        }
    }

    fn logged(key: &[u8], value: Option<&[u8]>) -> ConsumerRecord {
        ConsumerRecord {
            topic: "changelog".into(),
            partition: 0,
            offset: 0,
            timestamp: 0,
            log_append_time: false,
            key: Some(Bytes::copy_from_slice(LAYOUT.logged(key))),
            value: value.map(Bytes::copy_from_slice),
            headers: Vec::new(),
            leader_epoch: -1,
        }
    }

    /// Treats a store with room and one without alike. Returns how often each asked its backend.
    fn play(room: usize) -> Result<[usize; 2]> {
        let backends = [room, 0].map(|room| {
            Arc::new(Roomy {
                room,
                ..Roomy::default()
            })
        });
        let mut stores = backends
            .clone()
            .map(|backend| Store::open(LAYOUT, backend).unwrap());
        let mut rng = Rng::from_seed(1);
        let mut key = Vec::new();

        for time in 1_000..21_000 {
            let start = (time - rng.below(400).cast_signed()) / 100 * 100;
            LAYOUT.local_of(
                &Windowed {
                    key: rng.below(20),
                    start,
                    end: start,
                },
                0,
                &mut key,
            )?;

            let value = (rng.below(5) > 0).then(|| vec![time as u8; 8 + rng.below(9) as usize]);
            let choice = rng.below(2_000);
            let mut seen = Vec::new();
            for store in &mut stores {
                let depth = if choice < 100 {
                    ReadDepth::Committed
                } else {
                    ReadDepth::Cache
                };
                let mut found = vec![store.get(&key, depth)?.map(|value| value.0.to_vec())];

                match choice {
                    0 => {
                        *store = store.committed();
                        store.restore(&logged(&key, value.as_deref()))?;
                        store.commit()?;
                    }
                    1 => {
                        let windows = store.windows(None, 0, i64::MAX, ReadDepth::Cache)?;
                        found.extend(windows.into_iter().map(|(_, value)| Some(value.0.to_vec())));
                    }
                    2..60 => store.commit()?,
                    _ => store.put(&key, value.as_deref().map(TimestampedValue)),
                }
                seen.push((found, store.pending_bytes()));
            }
            assert_eq!(seen[0], seen[1], "at {time}");
        }
        Ok(backends.map(|backend| backend.reads.load(Relaxed)))
    }

    #[test]
    fn kept_windows_spare_reads_and_change_no_answer() -> Result {
        let [with_room, without] = play(1 << 20)?;
        assert!(4 * with_room < without, "{with_room} of {without}");
        [100, 4_000, 8_000]
            .into_iter()
            .try_for_each(|room| play(room).map(drop))
    }
}

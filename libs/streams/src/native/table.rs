//! [`PendingTable`]: many writes that go into a keyspace as one file, past its journal and
//! memtable.

use std::hint::black_box;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use bytes::Bytes;
use fjall::Keyspace;
use ottla_process::panics::{Panic, contain};

use super::space::{CHECKPOINT, ENTRY};
use crate::state::Batch;
use crate::{Error, Result};

/// The number of writes that are prefetched from memory at once.
const READ_AHEAD: usize = 32;

/// A table on its way to the disk. A thread of its own sorts and writes it, with several syncs.
///
/// It appears whole or not at all, and only after the keyspace's earlier writes are on disk.
pub(super) struct PendingTable {
    contents: Arc<Contents>,
    writer: JoinHandle<std::result::Result<fjall::Result<()>, Panic>>,
}

/// A state store's batch of pending writes, with the checkpoint to save alongside. A background
/// thread adds them to the LSM database as one sorted file.
struct Contents {
    batch: Batch,
    checkpoint: Bytes,
    order: OnceLock<Vec<usize>>,
}

impl PendingTable {
    /// Starts writing the batch and its checkpoint into the keyspace on a background thread.
    pub(crate) fn write(keyspace: Keyspace, batch: Batch, checkpoint: Bytes) -> Result<Self> {
        let contents = Arc::new(Contents {
            batch,
            checkpoint,
            order: OnceLock::new(),
        });
        let thread = std::thread::Builder::new().name("store table".into());
        let shared = contents.clone();
        let writer = thread
            .spawn(move || contain(|| shared.ingest(&keyspace)))
            .map_err(Error::state)?;
        Ok(Self { contents, writer })
    }

    /// Looks up `key` among these pending writes. Returns `None` if they do not touch the key, and
    /// `Some(None)` if they delete it.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let Contents {
            batch, checkpoint, ..
        } = &*self.contents;
        if key == CHECKPOINT {
            return Some(Some(checkpoint));
        }

        let key = key.strip_prefix(ENTRY)?;
        let order = self.contents.order();
        let found = order
            .binary_search_by_key(&key, |index| batch.get(*index).0)
            .ok()?;
        Some(batch.get(order[found]).1)
    }

    /// Tells whether the background thread that writes this sorted table file of a state store has
    /// ended.
    pub(crate) fn is_finished(&self) -> bool {
        self.writer.is_finished()
    }

    /// Waits for the background thread that writes this batch into the store's database as one
    /// table file. Returns that thread's error or panic as a state store error.
    pub(crate) fn wait(self) -> Result {
        let written = self.writer.join().expect("its panic is contained");
        written
            .map_err(|panic| Error::state(format!("the database has panicked: {panic}")))?
            .map_err(Error::state)
    }
}

impl Contents {
    /// Returns the indexes of the batch's writes in key order, sorting them on first use.
    fn order(&self) -> &[usize] {
        self.order.get_or_init(|| self.batch.order())
    }

    /// Bulk-loads a state store's batch of writes and its checkpoint into `keyspace`. The entries
    /// go straight into sorted files, bypassing the write-ahead log and the memtable.
    fn ingest(&self, keyspace: &Keyspace) -> fjall::Result<()> {
        let mut ingestion = keyspace.start_ingestion()?;
        let mut stored = ENTRY.to_vec();
        ingestion.write(CHECKPOINT, &self.checkpoint[..])?;
        for indices in self.order().chunks(READ_AHEAD) {
            let writes = indices.iter().map(|index| self.batch.get(*index));
            // Sorted writes lie all over the batch. In a short loop the waits for memory overlap.
            for (key, value) in writes.clone() {
                black_box((key.first().copied(), value.and_then(<[u8]>::last).copied()));
            }
            for (key, value) in writes {
                stored.truncate(ENTRY.len());
                stored.extend_from_slice(key);
                match value {
                    Some(value) => ingestion.write(&stored[..], value)?,
                    None => ingestion.write_tombstone(&stored[..])?,
                }
            }
        }
        ingestion.finish()
    }
}

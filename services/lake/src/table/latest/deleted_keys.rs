//! The keys that were deleted lately, with the partition and timestamp of each deletion.
//!
//! An index that is rebuilt from the rows lacks them, and would let an older record in another
//! partition bring such a key back. So they are committed with the rows, in files that a property
//! of the snapshot lists. Each entry is a partition, a timestamp, a length byte and the key's id.

use std::collections::HashMap;

use ottla_process::now_ms;
use serde::{Deserialize, Serialize};

use super::LatestRows;
use super::index::{Entry, RowLocation};
use crate::error::{Error, Result};
use crate::table::Table;
use crate::table::file_name::FileName;

const PROPERTY: &str = "ottla.deleted.keys.v1";
/// A smaller file is always merged with the next deletions.
const FILE_BYTES_MIN: usize = 64 << 10;
/// A larger file is never merged again.
const FILE_BYTES_MAX: usize = 8 << 20;

/// The description of a file that lists recently deleted row keys: its name, its size, and the
/// times of the first and last commit that it covers.
#[derive(Serialize, Deserialize)]
pub(in crate::table) struct KeyFile {
    pub(in crate::table) name: String,
    bytes: usize,
    first_ms: i64,
    last_ms: i64,
}

impl LatestRows {
    /// Buffers a deleted key's id, partition and timestamp for the next commit. Remembering the
    /// deletion keeps an older record of that key, in another partition, from restoring the row.
    pub(super) fn note_deletion(&mut self, id: &[u8], entry: Entry) {
        // The decoder hashes long keys.
        if let (true, Ok(length)) = (self.has_partitions, u8::try_from(id.len())) {
            self.deleted_keys.extend(entry.partition.to_le_bytes());
            self.deleted_keys.extend(entry.timestamp.to_le_bytes());
            self.deleted_keys.push(length);
            self.deleted_keys.extend_from_slice(id);
        }
    }

    /// Saves the recently deleted row keys to a file, so that older records cannot bring them back
    /// after an index rebuild. Returns the name and value of the Iceberg snapshot property that
    /// lists these files, omitting any last written before `expired_ms`. Returns `None` if there
    /// are neither earlier files nor new keys.
    pub(crate) async fn write_deleted_keys(
        &mut self,
        table: &Table,
        expired_ms: i64,
    ) -> Result<Option<(String, String)>> {
        let mut files = KeyFile::list(table.state_properties());
        let mut bytes = std::mem::take(&mut self.deleted_keys);
        if files.is_empty() && bytes.is_empty() {
            return Ok(None);
        }

        files.retain(|file| file.last_ms >= expired_ms);
        if !bytes.is_empty() {
            let last_ms = now_ms();
            let mut first_ms = last_ms;
            // Merging files of similar sizes keeps the list short.
            while let Some(file) = files.pop_if(|file| {
                file.bytes <= (2 * bytes.len()).clamp(FILE_BYTES_MIN, FILE_BYTES_MAX)
                    && file.first_ms >= expired_ms
            }) {
                let earlier = file.read(table).await?;
                // A lost file stays listed, so that a rebuild of the index notices the loss.
                if earlier.len() < file.bytes {
                    files.push(file);
                    break;
                }
                bytes = [earlier, bytes].concat();
                first_ms = file.first_ms;
            }

            let name = FileName::new(table.metadata()).to_string();
            let file = KeyFile {
                name,
                bytes: bytes.len(),
                first_ms,
                last_ms,
            };
            table
                .home
                .warehouse
                .put(&file.url(table), bytes.into())
                .await?;
            files.push(file);
        }
        Ok(Some((PROPERTY.to_owned(), serde_json::to_string(&files)?)))
    }

    /// Loads the lake table's recently deleted keys into the key index, so that an older record
    /// from another partition cannot bring them back. Call it before loading the keys of the live
    /// rows.
    pub(super) async fn read_deleted_keys(&mut self, table: &Table) -> Result {
        for file in KeyFile::list(table.state_properties()) {
            let bytes = file.read(table).await?;
            if bytes.len() < file.bytes {
                self.lost_deletions_ms = Some(file.last_ms);
            }
            let mut rest = bytes.as_slice();
            while let Some((id, entry, after)) = decode_next_deletion(rest) {
                self.index.insert(id, entry)?;
                rest = after;
            }
        }
        Ok(())
    }
}

impl KeyFile {
    /// Lists the files of deleted keys that are named in an Iceberg snapshot's properties, oldest
    /// first.
    pub(in crate::table) fn list(properties: &HashMap<String, String>) -> Vec<Self> {
        properties
            .get(PROPERTY)
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default()
    }

    /// Returns this file's location in the table's `metadata` folder. The file lists recently
    /// deleted record keys, so that an older record cannot bring their rows back.
    fn url(&self, table: &Table) -> String {
        format!(
            "{}/metadata/{}.keys",
            table.metadata().location(),
            self.name
        )
    }

    /// Reads this file of deleted keys from the warehouse. Returns no bytes if the file is missing,
    /// since another query engine may have removed it as an orphan file.
    async fn read(&self, table: &Table) -> Result<Vec<u8>> {
        match table.home.warehouse.get(&self.url(table)).await {
            Err(Error::MissingFile(url)) => {
                tracing::warn!("{url} is gone, so the times of some deletions are forgotten");
                Ok(Vec::new())
            }
            bytes => Ok(bytes?.to_vec()),
        }
    }
}

/// Decodes one item from the front of a serialised list of deleted row keys. Returns the key's id,
/// an `Entry` with the partition and timestamp of its deletion, and the unread bytes. Returns
/// `None` if no whole item is left.
fn decode_next_deletion(bytes: &[u8]) -> Option<(&[u8], Entry, &[u8])> {
    let (partition, rest) = bytes.split_first_chunk::<4>()?;
    let (timestamp, rest) = rest.split_first_chunk::<8>()?;
    let (length, rest) = rest.split_first()?;
    let (id, rest) = rest.split_at_checked(usize::from(*length))?;
    let entry = Entry {
        place: RowLocation::NOWHERE,
        partition: i32::from_le_bytes(*partition),
        timestamp: i64::from_le_bytes(*timestamp),
    };
    Some((id, entry, rest))
}

/// Reads any bytes as a file of deleted keys, for the fuzzer.
pub(crate) fn fuzz_deleted_keys(mut bytes: &[u8]) {
    while let Some((id, _, rest)) = decode_next_deletion(bytes) {
        assert!(id.len() + rest.len() < bytes.len());
        bytes = rest;
    }
}

//! Rows without a key, of which a table may have several equal ones.
//!
//! Equal rows have the ids `DIGEST 0`, `DIGEST 1` and so on, without gaps. An insert adds the next
//! one, and a delete takes the last.

use super::LatestRows;
use crate::error::Result;

impl LatestRows {
    /// Counts a row as added to or deleted from a table without a primary key, and returns the
    /// row's id. The id is `digest`, the row's hash, plus a number that tells identical rows apart.
    /// A deletion takes the highest number in use, or gives `None` if there is no such row. The
    /// caller must then record the addition or deletion itself.
    pub(crate) fn update_duplicate_count(
        &mut self,
        digest: Vec<u8>,
        is_added: bool,
    ) -> Result<Option<Vec<u8>>> {
        let count = self
            .equal_rows
            .get(&digest)
            .copied()
            .map_or_else(|| self.count_equal_rows(&digest), Ok)?;
        let Some(number) = (if is_added {
            Some(count)
        } else {
            count.checked_sub(1)
        }) else {
            return Ok(None);
        };

        let id = duplicate_row_id(&digest, number);
        self.equal_rows.insert(digest, number + u64::from(is_added));
        Ok(Some(id))
    }

    /// Counts the written, undeleted copies of a row in a table without a primary key. `digest` is
    /// the hash of the row's content. Copies are indexed by that hash and a consecutive number, so
    /// an exponential search finds the count.
    fn count_equal_rows(&self, digest: &[u8]) -> Result<u64> {
        let exists = |number| -> Result<bool> {
            let place = self
                .index
                .get(&duplicate_row_id(digest, number))?
                .map(|entry| entry.place);
            let is_live =
                |file, position| Some(self.files.get(&file)?.is_live.get_bit(position as usize));
            Ok(place.and_then(|place| is_live(place.file, place.position)) == Some(true))
        };
        let mut least = 0;
        let mut most = 0;
        while exists(most)? {
            least = most + 1;
            most = most * 2 + 1;
        }

        while least < most {
            let middle = u64::midpoint(least, most);
            (least, most) = if exists(middle)? {
                (middle + 1, most)
            } else {
                (least, middle)
            };
        }
        Ok(least)
    }
}

/// Builds an id that tells identical rows apart, from their common `digest` and this row's `number`
/// among them.
fn duplicate_row_id(digest: &[u8], number: u64) -> Vec<u8> {
    [digest, b" ", number.to_string().as_bytes()].concat()
}

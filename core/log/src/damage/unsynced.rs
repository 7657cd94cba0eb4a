//! Tells damage from a torn write, among records that were never synced.
//!
//! Recovery ends a log at a torn write. If it did so at a flipped bit too, and that replica were
//! elected after a crash of all nodes, the sound replicas would drop their records to match it.

use super::Damage;
use crate::record::BatchView;
use crate::{LogError, LogStore, Segment};

/// A write that a power loss interrupts leaves zeros up to the end of a sector.
const SECTOR_BYTES: u64 = 512;
const TORN_ZEROS_MIN: usize = 8;
/// CRC-32C, with its bits in reverse order.
const POLYNOMIAL: u32 = 0x82f6_3b78;

impl<F: Clone> Segment<F> {
    /// Describes the bad batch at `position`, if no power loss explains it. It must begin at
    /// `offset`, and the same leader's next batch must follow it, so that both belong to one
    /// history.
    pub(crate) fn untorn_damage_at<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        position: u64,
        offset: i64,
    ) -> Result<Option<Damage>, LogError> {
        let mut batch_at = |position| match self.batch_at(store, position) {
            Err(LogError::Corrupt { .. }) => Ok(None),
            read => read,
        };
        let Some(bad) = batch_at(position)? else { return Ok(None) };
        let Some(next) = batch_at(bad.end())? else { return Ok(None) };
        let offsets = offset..next.header.base_offset;
        let is_continued = offsets == (bad.header.base_offset..bad.header.next_offset())
            && next.header.partition_leader_epoch == bad.header.partition_leader_epoch;
        if !is_continued {
            return Ok(None);
        }
        let bytes = self.read_batch(store, &bad)?;
        let is_damage = !has_zeroed_sector(&bytes, position) || has_one_flipped_bit(&bytes);
        Ok(is_damage.then(|| Damage { positions: position..bad.end(), offsets, has_no_copy: false }))
    }
}

fn has_zeroed_sector(bytes: &[u8], position: u64) -> bool {
    let ends = position.saturating_add(TORN_ZEROS_MIN as u64)..;
    let mut runs = ends.zip(bytes.windows(TORN_ZEROS_MIN));
    runs.any(|(end, run)| end.is_multiple_of(SECTOR_BYTES) && run == [0; TORN_ZEROS_MIN])
}

/// Tells whether one flipped bit explains a batch's wrong checksum. A CRC is linear, so such a bit
/// changes it by a value that depends only on the bit's distance from the end.
fn has_one_flipped_bit(bytes: &[u8]) -> bool {
    let Ok(batch) = BatchView::read(bytes) else { return false };
    let difference = batch.crc ^ batch.compute_crc();
    let shifted = |change: &u32| Some((change >> 1) ^ if change & 1 == 1 { POLYNOMIAL } else { 0 });
    let mut changes = std::iter::successors(Some(POLYNOMIAL), shifted).take(bytes.len().saturating_mul(8));
    difference.is_power_of_two() || changes.any(|change| change == difference)
}

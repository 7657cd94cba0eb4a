//! The state machine above a quorum: a map in which each record sets one key, and its snapshots.

use bytes::Bytes;
use ottla_base::tree::BTreeMap;
use ottla_node::quorum::SnapshotId;
use ottla_node::quorum::control;
use ottla_node::quorum::raft::VoterSet;
use ottla_record::compression::Compressors;
use ottla_record::{BatchBuilder, BatchOptions, ControlRecordType, batches};

/// The test state machine of a Raft replica: a map in which each committed record sets one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    /// The first offset that has not been applied.
    pub next_offset: i64,
    entries: BTreeMap<u32, u64>,
    digest: u64,
}

/// Builds a record batch with one record for each `(key, value)` in `changes`, timestamped `wall`.
/// Its leader epoch is assigned when it is appended.
pub(crate) fn batch(wall: i64, changes: &[(u32, u64)]) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for (key, value) in changes {
        batch.append(
            wall,
            Some(&key.to_be_bytes()),
            Some(&value.to_be_bytes()),
            &[],
        );
    }
    batch.build(&Compressors::default())
}

impl Ledger {
    /// Returns a hash of the simulated state machine's key-value map. It does not depend on the
    /// order in which the entries were set.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Applies committed batches, and skips those that were already applied.
    pub fn apply(&mut self, bytes: &Bytes) {
        for batch in batches(bytes).map_while(Result::ok) {
            if batch.base_offset < self.next_offset {
                continue;
            }

            self.next_offset = batch.next_offset();
            if batch.is_control() {
                continue;
            }
            for record in batch
                .records(&Compressors::default())
                .into_iter()
                .flatten()
                .map_while(Result::ok)
            {
                self.apply_record(record.key.as_deref(), record.value.as_deref());
            }
        }
    }

    /// Applies a record to the key-value map that the simulated quorum replicates, and updates the
    /// map's hash. Ignores the record unless its key holds a `u32` and its value a `u64`.
    fn apply_record(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let key = key.and_then(|key| Some(u32::from_be_bytes(*key.first_chunk()?)));
        let value = value.and_then(|value| Some(u64::from_be_bytes(*value.first_chunk()?)));
        let (Some(key), Some(value)) = (key, value) else {
            return;
        };
        if let Some(before) = self.entries.insert(key, value) {
            self.digest ^= hash_entry(key, before);
        }
        self.digest ^= hash_entry(key, value);
    }

    /// Encodes this simulated Raft state machine as a KRaft snapshot file. `wall` is the timestamp
    /// for its records.
    pub fn snapshot(
        &self,
        id: SnapshotId,
        wall: i64,
        kraft_version: i16,
        voters: Option<&VoterSet>,
    ) -> Bytes {
        let none = Compressors::default();
        let mut header = BatchBuilder::control(0, id.epoch);
        header.append_control(
            wall,
            ControlRecordType::SnapshotHeader,
            &control::snapshot_header(wall),
        );

        if kraft_version > 0 {
            let version = control::kraft_version(kraft_version);
            header.append_control(wall, ControlRecordType::KRaftVersion, &version);
            let voters = voters.map(VoterSet::to_vec).unwrap_or_default();
            header.append_control(
                wall,
                ControlRecordType::KRaftVoters,
                &control::voters(&voters),
            );
        }

        let mut next_offset = header.next_offset();
        let mut bytes = header.build(&none).to_vec();
        if !self.entries.is_empty() {
            let options = BatchOptions {
                base_offset: next_offset,
                partition_leader_epoch: id.epoch,
                ..BatchOptions::default()
            };
            let mut batch = BatchBuilder::new(options);

            for (key, value) in &self.entries {
                batch.append(
                    wall,
                    Some(&key.to_be_bytes()),
                    Some(&value.to_be_bytes()),
                    &[],
                );
            }
            next_offset = batch.next_offset();
            bytes.extend_from_slice(&batch.build(&none));
        }

        let mut footer = BatchBuilder::control(next_offset, id.epoch);
        footer.append_control(
            wall,
            ControlRecordType::SnapshotFooter,
            &control::snapshot_footer(),
        );
        bytes.extend_from_slice(&footer.build(&none));
        bytes.into()
    }

    /// Restores a simulated Raft replica's state machine from the contents of the snapshot `id`.
    pub fn load(id: SnapshotId, bytes: &Bytes) -> Self {
        let mut ledger = Self::default();
        ledger.apply(bytes);
        ledger.next_offset = id.end_offset;
        ledger
    }
}

/// Hashes one key and value, for the digest of the state that the simulated quorum replicates.
fn hash_entry(key: u32, value: u64) -> u64 {
    let mut bits = u64::from(key).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ value.wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
    bits ^= bits >> 31;
    bits = bits.wrapping_mul(0xff51_afd7_ed55_8ccd);
    bits ^ (bits >> 33)
}

//! [`ShareRecord`]: one entry of `__share_group_state`, in Apache Kafka's format.

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Timestamp;
use ottla_protocol::records::share::{
    self as log, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, ShareValue,
};
use ottla_protocol::{DecodeError, EncodeError};

use super::state::{Stored, batches};
use super::{ShareKey, ShareState, StateBatch};

/// A record of `__share_group_state`: a snapshot of a share-partition's state, an update to it, or
/// a tombstone that deletes it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShareRecord {
    pub key: ShareKey,
    pub value: Option<ShareValue>,
}

impl ShareRecord {
    /// Builds a ShareSnapshot record with the full state and the next snapshot epoch.
    pub(super) fn snapshot(
        key: ShareKey,
        before: Option<&Stored>,
        state: &ShareState,
        now: Timestamp,
    ) -> Self {
        let value = ShareSnapshotValue {
            snapshot_epoch: before.map_or(0, |before| before.snapshot_epoch.wrapping_add(1)),
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            create_timestamp: before
                .filter(|before| before.state == *state)
                .map_or(now, |before| before.created_at),
            write_timestamp: now,
            state_batches: batches!(state.batches => log::share_snapshot_value::StateBatch),
        };
        Self {
            key,
            value: Some(value.into()),
        }
    }

    /// Builds a ShareUpdate record for `__share_group_state`, which stores `change` as a delta to
    /// the share-partition's last snapshot. `before` is the stored state so far.
    pub(super) fn update(key: ShareKey, before: &Stored, change: &ShareState) -> Self {
        let value = ShareUpdateValue {
            snapshot_epoch: before.snapshot_epoch,
            leader_epoch: change.leader_epoch,
            start_offset: change.start_offset.max(before.state.start_offset),
            delivery_complete_count: change.delivery_complete_count,
            state_batches: batches!(change.batches => log::share_update_value::StateBatch),
        };
        Self {
            key,
            value: Some(value.into()),
        }
    }

    /// Applies this record, found at `offset`, to a share-partition's state `before`, and returns
    /// the new state. Returns `None` for a tombstone, and for an update whose snapshot was pruned
    /// from the log. Such an update is always followed by a newer snapshot or a tombstone.
    pub(super) fn applied(&self, before: Option<&Stored>, offset: i64) -> Option<Stored> {
        Some(match self.value.as_ref()? {
            ShareValue::ShareSnapshot(value) => Stored {
                state: ShareState {
                    state_epoch: value.state_epoch,
                    leader_epoch: value.leader_epoch,
                    start_offset: value.start_offset,
                    delivery_complete_count: value.delivery_complete_count,
                    batches: batches!(value.state_batches => StateBatch),
                },
                snapshot_epoch: value.snapshot_epoch,
                snapshot_offset: offset,
                created_at: value.create_timestamp,
                updates: 0,
            },
            ShareValue::ShareUpdate(value) => {
                let before = before?;
                let state = before.state.changed(&ShareState {
                    state_epoch: -1,
                    leader_epoch: value.leader_epoch,
                    start_offset: value.start_offset,
                    delivery_complete_count: value.delivery_complete_count,
                    batches: batches!(value.state_batches => StateBatch),
                });
                Stored {
                    state,
                    updates: before.updates.saturating_add(1),
                    ..*before
                }
            }
        })
    }

    /// Decodes a record of `__share_group_state` from its key and value. A `value` of `None` is a
    /// tombstone.
    pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        let key = log::ShareKey::decode(Bytes::copy_from_slice(key))?;
        let value = value
            .map(|value| key.decode_value(Bytes::copy_from_slice(value)))
            .transpose()?;
        let (log::ShareKey::ShareSnapshot(ShareSnapshotKey {
            group_id,
            topic_id,
            partition,
        })
        | log::ShareKey::ShareUpdate(ShareUpdateKey {
            group_id,
            topic_id,
            partition,
        })) = key;
        let key = ShareKey {
            partition: TopicIdPartition {
                topic_id,
                partition,
            },
            group: group_id,
        };
        Ok(Self {
            key,
            value: value.map(|(value, _)| value),
        })
    }

    /// Encodes key and value as Apache Kafka 4.3 writes them.
    pub(crate) fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let ShareKey {
            partition:
                TopicIdPartition {
                    topic_id,
                    partition,
                },
            group: group_id,
        } = self.key.clone();
        let key: log::ShareKey = match self.value {
            Some(ShareValue::ShareUpdate(_)) => ShareUpdateKey {
                group_id,
                topic_id,
                partition,
            }
            .into(),
            _ => ShareSnapshotKey {
                group_id,
                topic_id,
                partition,
            }
            .into(),
        };

        Ok((
            key.encode()?,
            self.value
                .as_ref()
                .map(|value| value.encode(0))
                .transpose()?,
        ))
    }
}

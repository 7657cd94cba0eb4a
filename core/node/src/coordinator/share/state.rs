//! [`ShareState`]: the durable part of a share group's progress in one partition.

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeSet;
use ottla_protocol::Str;

/// The identity of a share-partition: a share group and one topic partition that it consumes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey {
    pub partition: TopicIdPartition,
    pub group: Str,
}

impl ShareKey {
    /// Parses a share-partition's key in the form that FindCoordinator uses:
    /// `group:topicId:partition`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse().ok()?;
        let topic_id = parts.next()?.parse().ok()?;
        let group = parts.next().filter(|group| !group.trim().is_empty())?;
        Some(Self {
            partition: TopicIdPartition {
                topic_id,
                partition,
            },
            group: group.into(),
        })
    }
}

impl std::fmt::Display for ShareKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}:{}:{}",
            self.group, self.partition.topic_id, self.partition.partition
        )
    }
}

/// A share group's durable delivery state in one partition, or a change of that state. In a change,
/// −1 leaves an epoch or the start offset as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareState {
    /// Rises when an administrator sets the start offset.
    pub state_epoch: i32,
    /// The epoch of the last partition leader that read the state.
    pub leader_epoch: i32,
    /// The offset below which delivery is complete; −1 until the group has begun.
    pub start_offset: i64,
    /// Records from the start offset on whose delivery is over; −1 if unknown.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

/// A range of consecutive offsets in a share-partition that have the same delivery count and
/// delivery state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    /// One of the constants of this type.
    pub delivery_state: i8,
    pub delivery_count: i16,
}

impl StateBatch {
    pub(crate) const AVAILABLE: i8 = 0;
    pub(crate) const ACKNOWLEDGED: i8 = 2;
    pub(crate) const ARCHIVING: i8 = 3;
    pub(crate) const ARCHIVED: i8 = 4;
}

/// Converts between the five types of this shape: ours, and those of two records and two messages.
macro_rules! batches {
    ($from:expr => $($to:ident)::+) => {
        $from
            .iter()
            .map(|batch| $($to)::+ {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            })
            .collect()
    };
}
pub(super) use batches;

/// A share-partition's state as replayed from `__share_group_state`, with the offset and epoch of
/// its latest snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub state: ShareState,
    pub snapshot_epoch: i32,
    /// The offset of the latest snapshot, from which the log must be kept.
    pub snapshot_offset: i64,
    pub created_at: Timestamp,
    /// Records since the snapshot.
    pub updates: i32,
}

impl Default for ShareState {
    fn default() -> Self {
        Self {
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: -1,
            delivery_complete_count: -1,
            batches: Vec::new(),
        }
    }
}

impl ShareState {
    /// Returns this share-partition's state with the update `change` applied. Updates may arrive
    /// twice or late, so the start offset and the leader epoch are never lowered.
    #[must_use]
    pub fn changed(&self, change: &Self) -> Self {
        let start_offset = self.start_offset.max(change.start_offset);
        Self {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch.max(change.leader_epoch),
            start_offset,
            delivery_complete_count: change.delivery_complete_count,
            batches: flattened(self.batches.iter().chain(&change.batches), start_offset),
        }
    }
}

/// Merges a share partition's state batches into sorted, non-overlapping offset ranges, dropping
/// everything below `start_offset`. Where batches overlap, the higher delivery count wins, and then
/// the later delivery state.
pub(crate) fn flattened<'a>(
    batches: impl Iterator<Item = &'a StateBatch>,
    start_offset: i64,
) -> Vec<StateBatch> {
    let mut edges = Vec::new();
    for (number, batch) in batches.enumerate() {
        let first = batch.first_offset.max(start_offset);
        let end = batch.last_offset.saturating_add(1);
        if first < end {
            edges.extend(
                [first, end]
                    .map(|offset| (offset, (batch.delivery_count, batch.delivery_state, number))),
            );
        }
    }

    edges.sort_unstable();
    let mut open = BTreeSet::new();
    let mut flat = Vec::<StateBatch>::new();
    let mut from = start_offset;
    for (offset, batch) in edges {
        if from < offset
            && let Some(&(delivery_count, delivery_state, _)) = open.last()
        {
            let before = flat.pop_if(|batch| {
                (
                    batch.last_offset + 1,
                    batch.delivery_count,
                    batch.delivery_state,
                ) == (from, delivery_count, delivery_state)
            });
            let first_offset = before.map_or(from, |before| before.first_offset);
            flat.push(StateBatch {
                first_offset,
                last_offset: offset - 1,
                delivery_state,
                delivery_count,
            });
        }

        from = offset;
        if !open.remove(&batch) {
            open.insert(batch);
        }
    }

    // Each batch has two edges, and the second closes it.
    debug_assert!(open.is_empty());
    // The edges are visited in order, and each range begins where the one before has ended, or
    // later.
    debug_assert!(
        flat.is_sorted_by(|batch, next| batch.last_offset < next.first_offset),
        "{flat:?}"
    );
    flat
}

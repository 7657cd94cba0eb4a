//! [`GroupState`]: the state replayed from one partition of `__consumer_offsets`.

use std::sync::Arc;

use ottla_base::tree::{BTreeSet, IntoTree as _, RedBlackTreeMapSync};
use ottla_protocol::Str;
use ottla_protocol::records::group::{GroupMetadataValue, OffsetCommitKey, OffsetCommitValue};

use super::modern::{Change, GroupKind, ModernGroup};
use super::offsets::{OffsetAndMetadata, Offsets};
use super::record::GroupRecord;
use crate::coordinator::ReplayAt;

/// The replicated state of a group coordinator: the groups that exist and their offsets. Cloning is
/// O(1).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupState {
    /// The classic groups; `None` for a simple group, which has only offsets.
    groups: RedBlackTreeMapSync<Str, Option<Arc<GroupMetadataValue>>>,
    offsets: Offsets,
    /// Offsets inside open transactions, by producer id.
    transactional: RedBlackTreeMapSync<i64, Offsets>,
    /// Consumer, share and streams groups. No id is both here and in `groups`.
    modern: RedBlackTreeMapSync<Str, ModernGroup>,
}

impl GroupState {
    /// Tells whether a classic group with this id exists. That includes a simple group, which has
    /// only committed offsets.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Tells whether `group` is the id of a consumer (KIP-848), share or streams group, as opposed
    /// to a classic group.
    pub(crate) fn is_other_group(&self, group: &str) -> bool {
        self.modern.contains_key(group)
    }

    /// Returns a consumer, share or streams group.
    pub(crate) fn modern_group(&self, group: &str) -> Option<&ModernGroup> {
        self.modern.get(group)
    }

    /// Returns all consumer, share and streams groups, in the order of their names.
    pub fn modern_groups(&self) -> impl Iterator<Item = (&Str, &ModernGroup)> {
        self.modern.iter()
    }

    /// Returns the tombstones that delete `group`, if it is a consumer or streams group without
    /// members. They do not delete its committed offsets.
    pub(crate) fn end_of_empty(&self, group: &str) -> Option<Vec<GroupRecord>> {
        let (id, group) = self.modern.get_key_value(group)?;
        (group.kind != GroupKind::Share && group.members.is_empty()).then(|| group.tombstones(id))
    }

    /// Returns the latest metadata record stored for a classic group, with its generation, members
    /// and assignments.
    pub(crate) fn group_metadata(&self, group: &str) -> Option<&Arc<GroupMetadataValue>> {
        self.groups.get(group)?.as_ref()
    }

    /// Iterates over all classic groups in order of name, each with its stored metadata. That is
    /// `None` for a simple group, which has only committed offsets.
    pub fn groups(&self) -> impl Iterator<Item = (&Str, Option<&Arc<GroupMetadataValue>>)> {
        self.groups
            .iter()
            .map(|(group, value)| (group, value.as_ref()))
    }

    /// Returns the id of the group, of any kind, that follows `after` in order of name. With
    /// `None`, returns the first.
    pub(crate) fn next_group(&self, after: Option<&Str>) -> Option<&Str> {
        use std::ops::Bound::{Excluded, Unbounded};
        let range = (after.map_or(Unbounded, Excluded), Unbounded);
        let classic = self
            .groups
            .range::<Str, _>(range)
            .next()
            .map(|(group, _)| group);
        let modern = self
            .modern
            .range::<Str, _>(range)
            .next()
            .map(|(group, _)| group);
        classic.into_iter().chain(modern).min()
    }

    /// Returns the committed offsets.
    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// Tells whether the group has an offset commit for this partition in a transaction that has
    /// not ended yet.
    pub(crate) fn has_pending_transactional_offset(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> bool {
        self.transactional
            .values()
            .any(|offsets| offsets.get(group, topic, partition).is_some())
    }

    /// Returns all partitions for which an open transaction holds an offset of the group.
    pub(super) fn pending_partitions(&self, group: &str) -> BTreeSet<(&Str, i32)> {
        // A request may name many groups that do not exist.
        if !self.has_group(group) && !self.is_other_group(group) {
            return BTreeSet::new();
        }

        let pending = self
            .transactional
            .values()
            .filter_map(|offsets| offsets.of_group(group));
        pending
            .flat_map(super::offsets::partitions)
            .map(|(topic, partition, _)| (topic, partition))
            .into_set()
    }

    /// Iterates over the pending offset commits of open transactions, with one collection for each
    /// producer.
    pub(crate) fn transactional_offsets(&self) -> impl Iterator<Item = &Offsets> {
        self.transactional.values()
    }

    /// Tells whether an open transaction holds offsets of this group.
    pub(crate) fn has_open_transaction(&self, group: &str) -> bool {
        self.transactional
            .values()
            .any(|offsets| offsets.of_group(group).is_some())
    }

    /// Applies one `__consumer_offsets` record to the groups and their committed offsets.
    pub fn replay(&mut self, at: ReplayAt, record: &GroupRecord) {
        match record {
            GroupRecord::OffsetCommit { key, value } => {
                self.replay_offset_commit(at, key, value.as_ref());
            }
            GroupRecord::GroupMetadata {
                group,
                value: Some(value),
            } => {
                self.modern.remove_mut(group);
                self.groups
                    .insert_mut(group.clone(), Some(Arc::clone(value)));
            }
            GroupRecord::GroupMetadata { group, value: None } => {
                self.groups.remove_mut(&**group);
            }
            GroupRecord::Modern {
                group,
                kind,
                change,
            } => self.replay_modern(group, *kind, change),
            GroupRecord::Other { .. } => {}
        }

        if let GroupRecord::GroupMetadata { group, .. } | GroupRecord::Modern { group, .. } = record
        {
            // The record that creates a group of one type removes the group of the other.
            debug_assert!(
                !(self.has_group(group) && self.is_other_group(group)),
                "{group} has two types"
            );
        }
    }

    /// Applies a transaction marker. On commit the producer's pending offsets take effect, except
    /// where a later offset commit exists.
    pub(crate) fn replay_end_marker(&mut self, producer_id: i64, committed: bool) {
        let Some(pending) = self.transactional.get(&producer_id).cloned() else {
            return;
        };
        self.transactional.remove_mut(&producer_id);
        if !committed {
            return;
        }

        for (group, topics) in pending.iter() {
            for (topic, partition, offset) in super::offsets::partitions(topics) {
                let before = self.offsets.get(group, topic, partition);
                if before.is_none_or(|before| before.record_offset < offset.record_offset) {
                    self.offsets.insert(group, topic, partition, offset.clone());
                }
            }
        }
    }

    fn replay_offset_commit(
        &mut self,
        at: ReplayAt,
        key: &OffsetCommitKey,
        value: Option<&OffsetCommitValue>,
    ) {
        let OffsetCommitKey {
            group,
            topic,
            partition,
            ..
        } = key;
        let Some(value) = value else {
            self.offsets.remove(group, topic, *partition);
            self.remove_transactional(group, topic, *partition);
            return;
        };

        if !self.has_group(group) && !self.is_other_group(group) {
            self.groups.insert_mut(group.clone(), None);
        }

        let offset = OffsetAndMetadata::from_record(value, at.offset);
        if at.producer_id < 0 {
            self.offsets.insert(group, topic, *partition, offset);
        } else {
            let mut offsets = self
                .transactional
                .get(&at.producer_id)
                .cloned()
                .unwrap_or_default();
            offsets.insert(group, topic, *partition, offset);
            self.transactional.insert_mut(at.producer_id, offsets);
        }
    }

    /// Removes the group's pending offset commit for a partition from every open transaction. A
    /// transaction that is left without offsets stays open.
    fn remove_transactional(&mut self, group: &Str, topic: &Str, partition: i32) {
        let holders: Vec<i64> = self
            .transactional
            .iter()
            .filter(|(_, offsets)| offsets.get(group, topic, partition).is_some())
            .map(|(producer_id, _)| *producer_id)
            .collect();
        for producer_id in holders {
            if let Some(mut offsets) = self.transactional.get(&producer_id).cloned() {
                offsets.remove(group, topic, partition);
                self.transactional.insert_mut(producer_id, offsets);
            }
        }
    }

    /// Applies a `__consumer_offsets` record of a consumer, share or streams group. Compaction may
    /// have removed the group's earlier records. So any record creates the group if it is missing,
    /// except a tombstone, which is then ignored.
    fn replay_modern(&mut self, id: &Str, kind: GroupKind, change: &Change) {
        match self.modern.get_mut(id).filter(|group| group.kind == kind) {
            Some(_) if matches!(change, Change::Epoch(None)) => {
                self.modern.remove_mut(id);
            }
            Some(group) => group.apply(change.clone()),
            None if change.is_tombstone() => {}
            None => {
                let mut group = ModernGroup::new(kind);
                group.apply(change.clone());
                self.groups.remove_mut(id);
                self.modern.insert_mut(id.clone(), group);
            }
        }
    }
}

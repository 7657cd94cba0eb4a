//! [`ModernGroup`]: a consumer, share or streams group as the log describes it.

use std::sync::Arc;

use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeSet, IntoTree as _, RedBlackTreeMapSync as Map};
use ottla_protocol::Str;
use ottla_protocol::records::group::{
    ConsumerGroupPartitionMetadataKey, ConsumerGroupRegularExpressionValue, GroupKey,
    StreamsGroupTopologyValue,
};

use super::{CurrentAssignment, Member, MemberMetadata, Unit, Units};
use crate::coordinator::group::{GroupRecord, SharePartitions, streams};

/// The type of a group whose assignment the coordinator computes: consumer (KIP-848), share or
/// streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// Each partition has one reader (KIP-848).
    Consumer,
    /// Partitions are queues with any number of readers (KIP-932).
    Share,
    /// The tasks of a stream application (KIP-1071).
    Streams,
}

impl GroupKind {
    /// Returns `consumer`, `share` or `streams`. ListGroups reports it as the group type and
    /// protocol type, and it is the prefix of the group's configuration keys.
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// A change to a consumer, share or streams group, stored as one record in the coordinator's log. A
/// variant that holds `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// The group epoch. A tombstone deletes the group.
    Epoch(Option<GroupEpoch>),
    /// A member's metadata, by member id. A tombstone removes the member.
    Member(Str, Option<Arc<MemberMetadata>>),
    /// The assignment epoch, written after the targets that it covers.
    TargetEpoch(Option<TargetEpoch>),
    /// A member's target assignment, by member id.
    Target(Str, Option<Arc<Units>>),
    /// A member's current assignment, by member id.
    Current(Str, Option<Arc<CurrentAssignment>>),
    /// The topics that a regular expression matches, in a consumer group.
    Regex(Str, Option<Arc<ConsumerGroupRegularExpressionValue>>),
    /// The partitions in which a share group has state.
    SharePartitions(Option<Arc<SharePartitions>>),
    /// The topology of a streams group.
    Topology(Option<Arc<StreamsGroupTopologyValue>>),
}

impl Change {
    /// Tells whether this change deletes something, and so is stored as a record without a value.
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None)
                | Self::Member(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
                | Self::Regex(_, None)
                | Self::SharePartitions(None)
                | Self::Topology(None)
        )
    }
}

/// A group's epoch number, with the values that bump it when they change. Those values are a hash
/// of the group's topics and, for a streams group, the topology epoch and the number of standby
/// replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpoch {
    /// The epoch itself.
    pub number: i32,
    /// The hash of the topics that the group uses.
    pub(crate) metadata_hash: i64,
    /// The epoch of a topology whose topics are all in place, or −1.
    pub(crate) validated_topology_epoch: i32,
    /// `streams.num.standby.replicas`
    pub(crate) standby_replicas: Option<i32>,
}

impl GroupEpoch {
    /// Epoch 0 stands for joining, so a group begins at 1.
    pub const FIRST: Self = Self {
        number: 1,
        metadata_hash: 0,
        validated_topology_epoch: -1,
        standby_replicas: None,
    };
}

/// The group epoch for which a group's target assignment was computed, with the time of that
/// computation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetEpoch {
    /// The group epoch that the targets were computed for.
    pub number: i32,
    /// The time of the computation in ms; 0 if unknown.
    pub timestamp: Timestamp,
}

impl TargetEpoch {
    const FIRST: Self = Self {
        number: 1,
        timestamp: 0,
    };
}

/// A consumer, share or streams group. Cloning is O(1).
#[derive(Clone, Debug, PartialEq)]
pub struct ModernGroup {
    /// Consumer, share or streams.
    pub kind: GroupKind,
    /// The group epoch.
    pub epoch: GroupEpoch,
    /// The assignment epoch.
    pub target_epoch: TargetEpoch,
    /// The members, by member id.
    pub members: Map<Str, Member>,
    /// The target assignments, by member id.
    pub targets: Map<Str, Arc<Units>>,
    /// The matches of the members' regular expressions.
    pub(crate) regexes: Map<Str, Arc<ConsumerGroupRegularExpressionValue>>,
    /// The partitions in which a share group has state.
    pub(crate) share_partitions: Arc<SharePartitions>,
    /// The topology of a streams group.
    pub topology: Arc<StreamsGroupTopologyValue>,
    /// Soft state of a streams group, filled in only where the group is described.
    pub(crate) reports: streams::Reports,
    index: Index,
}

/// Lookup tables derived from the members, so that a heartbeat need not scan them all.
#[derive(Clone, Debug, Default, PartialEq)]
struct Index {
    /// (`group.instance.id`, member id). While a compacted log is replayed, an instance id or a
    /// unit may have two members for a moment.
    instances: Map<(Str, Str), ()>,
    holders: Map<(Unit, Str), ()>,
    /// Subscribers by topic.
    topics: Map<Str, usize>,
    /// Subscribers by regular expression.
    regexes: Map<Str, usize>,
    endpoints_digest: i32,
}

impl ModernGroup {
    /// Creates an empty consumer (KIP-848), share or streams group.
    pub(crate) fn new(kind: GroupKind) -> Self {
        Self {
            kind,
            epoch: GroupEpoch::FIRST,
            target_epoch: TargetEpoch::FIRST,
            members: Map::default(),
            targets: Map::default(),
            regexes: Map::default(),
            share_partitions: Arc::default(),
            topology: Arc::default(),
            reports: streams::Reports::default(),
            index: Index::default(),
        }
    }

    /// Returns Kafka's name for the group's state.
    pub fn state(&self) -> &'static str {
        let has_reached = |member: &Member| member.current.has_reached(self.target_epoch.number);
        match self.kind {
            _ if self.members.is_empty() => "Empty",
            GroupKind::Share => "Stable",
            GroupKind::Streams if self.epoch.validated_topology_epoch != self.topology.epoch => {
                "NotReady"
            }
            _ if self.needs_targets() => "Assigning",
            _ if self.members.values().all(has_reached) => "Stable",
            _ => "Reconciling",
        }
    }

    /// Tells whether the group's target assignment must be recomputed, because the group has
    /// changed since it was made.
    pub(crate) fn needs_targets(&self) -> bool {
        self.epoch.number > self.target_epoch.number
    }

    /// Returns a member's target assignment; empty if it has none.
    pub fn target(&self, member_id: &str) -> &Units {
        static NONE: Units = Units::new();
        self.targets.get(member_id).map_or(&NONE, |target| target)
    }

    /// Returns the id of the member that has this `group.instance.id`.
    pub fn static_member(&self, instance_id: &Str) -> Option<&Str> {
        members_under(&self.index.instances, instance_id.clone()).next()
    }

    /// Returns the ids of the members that are assigned the partition or task `unit`, or have not
    /// confirmed its revocation yet.
    pub fn holders(&self, unit: Unit) -> impl Iterator<Item = &Str> {
        members_under(&self.index.holders, unit)
    }

    /// Returns the topics that one member subscribes to, by name or by regular expression.
    pub fn topics_of<'a>(&'a self, member: &'a MemberMetadata) -> impl Iterator<Item = &'a Str> {
        let matched = self
            .regexes
            .get(&member.regex)
            .into_iter()
            .flat_map(|matches| &matches.topics);
        member.topics.iter().chain(matched)
    }

    /// Returns the topics that any member reads.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&Str> {
        if self.members.is_empty() {
            return BTreeSet::new();
        }
        let matched = self.regexes.values().flat_map(|matches| &matches.topics);
        let inputs = self.topology.subtopologies.iter().flat_map(streams::inputs);
        self.index
            .topics
            .keys()
            .chain(matched)
            .chain(inputs)
            .into_set()
    }

    /// Tells whether any member of the group subscribes by this regular expression.
    pub(super) fn uses_regex(&self, regex: &Str) -> bool {
        self.index.regexes.contains_key(regex)
    }

    /// Returns a hash that changes when a streams group's interactive query endpoints, or their
    /// tasks, change. It is 0 if there are no endpoints. A hash is used because an in-memory
    /// version counter would not survive a coordinator failover.
    pub(crate) fn endpoints_digest(&self) -> i32 {
        self.index.endpoints_digest
    }

    /// Returns the tombstones that delete this group from `__consumer_offsets`, in an order that
    /// Apache Kafka's coordinator can replay.
    pub(crate) fn tombstones(&self, id: &Str) -> Vec<GroupRecord> {
        let record = |change| GroupRecord::Modern {
            group: id.clone(),
            kind: self.kind,
            change,
        };
        let of_members = self.members.keys().flat_map(member_tombstones);
        let of_regexes = self
            .regexes
            .keys()
            .map(|regex| Change::Regex(regex.clone(), None));
        let mut records: Vec<_> = of_members
            .chain(of_regexes)
            .chain([Change::TargetEpoch(None)])
            .map(record)
            .collect();

        match self.kind {
            // Apache Kafka 4.0 wrote this record. Left behind, it would revive the group there.
            GroupKind::Consumer => {
                let key = GroupKey::from(ConsumerGroupPartitionMetadataKey {
                    group_id: id.clone(),
                });
                if let Ok(key) = key.encode() {
                    records.push(GroupRecord::Other { key, value: None });
                }
            }
            GroupKind::Share => records.push(record(Change::SharePartitions(None))),
            GroupKind::Streams => records.push(record(Change::Topology(None))),
        }
        records.push(record(Change::Epoch(None)));
        records
    }

    /// Applies the change from one `__consumer_offsets` record to the group. Records may come in
    /// any order, since compaction keeps only the last for each key.
    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Epoch(epoch) => self.epoch = epoch.unwrap_or(GroupEpoch::FIRST),
            Change::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or(TargetEpoch::FIRST),
            Change::Member(id, metadata) => {
                let current = self.members.get(&id).cloned().unwrap_or_default().current;
                self.set_member(id, metadata.map(|metadata| Member { metadata, current }));
            }
            Change::Current(id, None) if !self.members.contains_key(&id) => {}
            Change::Current(id, current) => {
                let metadata = self.members.get(&id).cloned().unwrap_or_default().metadata;
                let current = current.unwrap_or_default();
                self.set_member(id, Some(Member { metadata, current }));
            }
            Change::Target(id, target) => set(&mut self.targets, id, target),
            Change::Regex(regex, matches) => set(&mut self.regexes, regex, matches),
            Change::SharePartitions(partitions) => {
                self.share_partitions = partitions.unwrap_or_default();
            }
            Change::Topology(topology) => self.topology = topology.unwrap_or_default(),
        }
    }

    /// Inserts or replaces a member, or removes it for `None`, and updates the indexes.
    fn set_member(&mut self, id: Str, member: Option<Member>) {
        let absent = Member::default();
        self.index.update(
            &id,
            self.members.get(&id).unwrap_or(&absent),
            member.as_ref().unwrap_or(&absent),
        );
        set(&mut self.members, id, member);
    }
}

impl Index {
    /// Updates the group's lookup tables, such as partition owners and subscribed topics, after the
    /// member `id` has changed from `old` to `new`.
    fn update(&mut self, id: &Str, old: &Member, new: &Member) {
        let stays = |unit| {
            old.current.assigned.contains_key(unit) && new.current.assigned.contains_key(unit)
        };

        // The first round removes the old member's entries, and the second adds the new one's.
        for (member, step) in [(old, -1), (new, 1)] {
            let entry = (step > 0).then_some(());
            self.endpoints_digest ^= streams::endpoint_digest(id, member);
            for unit in member.current.held().filter(|unit| !stays(*unit)) {
                set(&mut self.holders, (unit.clone(), id.clone()), entry);
            }
            if Arc::ptr_eq(&old.metadata, &new.metadata) {
                continue;
            }

            if let Some(instance_id) = &member.metadata.instance_id {
                set(
                    &mut self.instances,
                    (instance_id.clone(), id.clone()),
                    entry,
                );
            }

            for topic in &member.metadata.topics {
                adjust_count(&mut self.topics, topic, step);
            }
            if !member.metadata.regex.is_empty() {
                adjust_count(&mut self.regexes, &member.metadata.regex, step);
            }
        }
    }
}

/// Returns the tombstones that delete a group member's current assignment, target assignment and
/// metadata. Apache Kafka's replay requires that order.
pub(super) fn member_tombstones(id: &Str) -> [Change; 3] {
    [
        Change::Current(id.clone(), None),
        Change::Target(id.clone(), None),
        Change::Member(id.clone(), None),
    ]
}

/// Returns the member ids that are paired with `key` in a sorted set of `(key, member id)` pairs.
fn members_under<K: Ord + Clone>(pairs: &Map<(K, Str), ()>, key: K) -> impl Iterator<Item = &Str> {
    let from_key = pairs.range((key.clone(), Str::default())..);
    from_key.map_while(move |((entry_key, member_id), ())| (*entry_key == key).then_some(member_id))
}

/// Inserts the value, or removes the key for `None`.
fn set<K: Ord, V>(map: &mut Map<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert_mut(key, value),
        None => {
            map.remove_mut(&key);
        }
    }
}

/// Adds `step` to a key's count, and removes the key at zero.
fn adjust_count(counts: &mut Map<Str, usize>, key: &Str, step: isize) {
    let count = counts
        .get(key)
        .copied()
        .unwrap_or(0)
        .saturating_add_signed(step);
    set(counts, key.clone(), (count > 0).then_some(count));
}

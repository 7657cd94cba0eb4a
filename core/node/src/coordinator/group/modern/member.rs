//! A member of a consumer, share or streams group, and the units of work that it holds.

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::records::group::consumer_group_member_metadata_value::ClassicMemberMetadata;
use ottla_protocol::{Str, Uuid};

use crate::request::RequestContext;

/// The member epoch of a heartbeat that joins.
pub const JOIN_EPOCH: i32 = 0;
/// The member epoch of a heartbeat that leaves.
pub const LEAVE_EPOCH: i32 = -1;
/// The member epoch of a static member that is away, and keeps its partitions for one session.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// An item that can be assigned to a group member: a topic partition, or a task of a Streams
/// application.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unit {
    /// The topic or the subtopology.
    pub source: Source,
    /// The index within it.
    pub partition: i32,
}

/// Units in the order of their sources.
pub type Units = BTreeSet<Unit>;

/// The topic that an assigned partition belongs to, or the subtopology and role of an assigned
/// streams task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A topic, in consumer and share groups.
    Topic(Uuid),
    /// A subtopology in one role, in streams groups.
    Subtopology(Role, Str),
}

/// The role in which a streams group member runs a task: active, standby or warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The member processes the task's input.
    Active,
    /// The member keeps a copy of the task's state.
    Standby,
    /// The member copies the task's state in order to take over.
    Warmup,
}

impl Role {
    /// In the order in which messages and records list them.
    pub const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];
}

impl Unit {
    /// Returns this Streams task in the role `to`, such as standby instead of active. Returns
    /// `None` unless it is a task in the role `from`.
    pub(crate) fn recast(&self, from: Role, to: Role) -> Option<Self> {
        match &self.source {
            Source::Subtopology(role, id) if *role == from => {
                Some(Source::Subtopology(to, id.clone()).unit(self.partition))
            }
            _ => None,
        }
    }
}

impl Source {
    /// Returns what a group assigns to its members for these partition numbers: topic partitions if
    /// `self` is a topic, or Streams tasks if it is a subtopology.
    pub fn units(self, partitions: &[i32]) -> impl Iterator<Item = Unit> {
        partitions
            .iter()
            .map(move |partition| self.unit(*partition))
    }

    /// Returns the assignable unit with the number `partition`: a topic partition if `self` is a
    /// topic, or a Streams task if it is a subtopology.
    pub fn unit(&self, partition: i32) -> Unit {
        Unit {
            source: self.clone(),
            partition,
        }
    }
}

/// Groups partitions by topic, calling `entry` once for each topic.
pub fn by_topic<'a, T>(
    units: impl IntoIterator<Item = &'a Unit>,
    entry: impl Fn(Uuid, Vec<i32>) -> T,
) -> Vec<T> {
    let entries = by_source(&mut units.into_iter()).into_iter().filter_map(
        |(source, partitions)| match source {
            Source::Topic(id) => Some(entry(*id, partitions)),
            Source::Subtopology(..) => None,
        },
    );
    entries.collect()
}

/// Groups the tasks of one role by subtopology, calling `entry` once for each subtopology.
pub(crate) fn by_subtopology<'a, T>(
    units: impl IntoIterator<Item = &'a Unit>,
    role: Role,
    entry: impl Fn(Str, Vec<i32>) -> T,
) -> Vec<T> {
    let entries = by_source(&mut units.into_iter()).into_iter().filter_map(
        |(source, partitions)| match source {
            Source::Subtopology(its, id) if *its == role => Some(entry(id.clone(), partitions)),
            _ => None,
        },
    );
    entries.collect()
}

/// Groups assigned partitions by their topic, or Streams tasks by their subtopology. Each group is
/// a list of partition numbers.
fn by_source<'a>(units: &mut dyn Iterator<Item = &'a Unit>) -> BTreeMap<&'a Source, Vec<i32>> {
    let mut sources: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for unit in units {
        sources
            .entry(&unit.source)
            .or_default()
            .push(unit.partition);
    }
    sources
}

/// A member of a consumer, share or streams group: its metadata and its current assignment. The two
/// are stored in separate records, which a compacted log may hold in either order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    /// The member's description of itself.
    pub metadata: Arc<MemberMetadata>,
    /// The member's current assignment, which moves towards its target.
    pub current: Arc<CurrentAssignment>,
}

impl Member {
    /// Tells whether this member of a consumer group uses the classic protocol, with JoinGroup and
    /// SyncGroup.
    pub fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }
}

/// The metadata that a group member reports, such as its client id, rack and subscription. Fields
/// that do not apply to its kind of group have their defaults.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberMetadata {
    /// `group.instance.id`
    pub instance_id: Option<Str>,
    /// `client.rack`
    pub rack_id: Option<Str>,
    /// `client.id`
    pub client_id: Str,
    /// The client's address as Kafka prints it (`/127.0.0.1`).
    pub client_host: Str,
    /// The time that the member may take to revoke units.
    pub rebalance_timeout_ms: i32,
    /// The topics subscribed to by name.
    pub topics: BTreeSet<Str>,
    /// Subscribed by regular expression; empty for none.
    pub regex: Str,
    /// `group.remote.assignor`
    pub server_assignor: Option<Str>,
    /// The session timeout and protocols of a member that uses the classic protocol.
    pub classic: Option<ClassicMemberMetadata>,
    /// The epoch of the topology that the member runs.
    pub topology_epoch: i32,
    /// The id of the member's process. Members of one process share a state directory.
    pub process_id: Str,
    /// `application.server`: host and port for interactive queries.
    pub endpoint: Option<(Str, u16)>,
    /// `client.tag.*`
    pub client_tags: BTreeMap<Str, Str>,
}

impl MemberMetadata {
    /// Returns a copy updated with the fields that all heartbeats carry. Null and −1 mean
    /// "unchanged".
    pub(crate) fn updated(
        &self,
        context: &RequestContext,
        rack_id: Option<&Str>,
        rebalance_timeout_ms: i32,
    ) -> Self {
        Self {
            client_id: context
                .client_id
                .as_ref()
                .map(Str::detached)
                .unwrap_or_default(),
            client_host: context.host.clone(),
            rack_id: rack_id.or(self.rack_id.as_ref()).map(Str::detached),
            rebalance_timeout_ms: match rebalance_timeout_ms {
                -1 => self.rebalance_timeout_ms,
                given => given,
            },
            ..self.clone()
        }
    }
}

/// A member's epoch and the partitions or tasks that it holds, each with the epoch in which it was
/// assigned (KIP-1251).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CurrentAssignment {
    /// The member epoch.
    pub epoch: i32,
    /// The previous member epoch, still accepted because the response with the new one may be lost.
    pub(crate) previous_epoch: i32,
    /// The member's reconciliation state.
    pub state: MemberState,
    /// The units that the member may work on.
    pub assigned: BTreeMap<Unit, i32>,
    /// The units whose revocation the member has not confirmed yet.
    pub(crate) revoking: BTreeMap<Unit, i32>,
}

impl CurrentAssignment {
    /// Iterates over the partitions or tasks that the member may still be working on: those
    /// assigned, and those pending revocation.
    pub fn held(&self) -> impl Iterator<Item = &Unit> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// Tells whether the member has finished reconciling: it is stable, and its epoch is
    /// `target_epoch`.
    pub(crate) fn has_reached(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}

/// A member's state in reconciling its current assignment with its target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// The member holds the target of its epoch.
    #[default]
    Stable,
    /// The member has to revoke units.
    Unrevoked,
    /// The member waits for units that other members still hold.
    Unreleased,
}

//! Topics and their partitions.

use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::records::metadata::{PartitionChangeRecord, PartitionRecord};
use ottla_protocol::{Str, Uuid};

use super::BrokerRegistration;

/// The value of `PartitionChangeRecord.leader` that keeps the leader.
pub(crate) const NO_LEADER_CHANGE: i32 = -2;
/// The leader id of a partition without a leader.
pub const NO_LEADER: i32 = -1;
/// A replica not yet assigned to a log directory (KIP-858).
pub(crate) const DIRECTORY_UNASSIGNED: Uuid = reserved_directory(1);
/// A replica whose log directory is offline.
pub(crate) const DIRECTORY_LOST: Uuid = reserved_directory(2);
/// A replica from before log directories had ids.
pub(crate) const DIRECTORY_MIGRATING: Uuid = reserved_directory(0);

/// Tells whether a directory id is one of the first hundred, which are reserved.
pub(crate) fn is_reserved_directory(id: Uuid) -> bool {
    id.as_u128() < 100
}

/// Builds one of Kafka's special log directory ids, such as "unassigned" or "lost". These UUIDs are
/// all zeros except for the `last` byte.
const fn reserved_directory(last: u8) -> Uuid {
    Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, last])
}

/// A partition's state as the controller decided it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionRegistration {
    /// The brokers that hold the partition, the preferred leader first.
    pub replicas: Vec<i32>,
    /// For each replica the log directory it is in.
    pub directories: Vec<Uuid>,
    /// In-sync replicas.
    pub isr: Vec<i32>,
    /// The replicas that a reassignment is removing.
    pub removing_replicas: Vec<i32>,
    /// The replicas that a reassignment is adding.
    pub adding_replicas: Vec<i32>,
    /// The leader, or −1.
    pub leader: i32,
    /// 0 recovered, 1 recovering from an unclean election (KIP-704).
    pub leader_recovery_state: i8,
    /// The leader epoch, raised with every change of leader.
    pub leader_epoch: i32,
    /// The partition epoch, raised with every change.
    pub partition_epoch: i32,
    /// Eligible leader replicas outside the ISR (KIP-966).
    pub elr: Vec<i32>,
    /// The last leader of a leaderless partition, and the replicas that an unclean shutdown has
    /// taken out of the ELR.
    pub last_known_elr: Vec<i32>,
}

impl PartitionRegistration {
    /// Tells whether the change from `old`, the partition's previous state, was an unclean leader
    /// election, so that the new leader may lack committed records.
    pub(crate) fn is_uncleanly_elected_after(&self, old: &Self) -> bool {
        let is_elected = self.leader != old.leader && self.leader != NO_LEADER;
        // Electing a sole replica loses no records, even after a crash.
        is_elected && self.replicas.len() > 1 && self.leader_recovery_state != 0
    }

    /// Reads a partition's state from its record.
    pub fn from_record(record: &PartitionRecord) -> Self {
        Self {
            replicas: record.replicas.clone(),
            directories: default_to_migrating(record.directories.clone(), record.replicas.len()),
            isr: record.isr.clone(),
            removing_replicas: record.removing_replicas.clone(),
            adding_replicas: record.adding_replicas.clone(),
            leader: record.leader,
            leader_recovery_state: record.leader_recovery_state,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            elr: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_elr: record.last_known_elr.clone().unwrap_or_default(),
        }
    }

    /// Tells whether the broker can become leader without an unclean election: it is in the ISR, or
    /// is an eligible leader replica (KIP-966).
    pub(crate) fn is_electable(&self, broker: i32) -> bool {
        self.isr.contains(&broker) || self.elr.contains(&broker)
    }

    /// Tells whether the partition has no leader, and `broker` is to compare its log with the other
    /// replicas and to propose one. It had synced every committed record before its last start.
    pub(crate) fn is_compared_by(&self, broker: &BrokerRegistration) -> bool {
        self.leader == NO_LEADER
            && self.isr.is_empty()
            && self.replicas.len() > 1
            && self.last_known_elr.contains(&broker.id)
            && !self.elr.contains(&broker.id)
            && broker.was_synced()
    }

    /// Returns the directory of a broker's replica; `None` if it has no replica, or the directory
    /// is unassigned, lost or migrating.
    pub fn directory_of(&self, broker: i32) -> Option<Uuid> {
        const RESERVED: [Uuid; 3] = [DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED, DIRECTORY_LOST];
        let at = self
            .replicas
            .iter()
            .position(|replica| *replica == broker)?;
        self.directories
            .get(at)
            .copied()
            .filter(|directory| !RESERVED.contains(directory))
    }

    /// Returns the state with a change applied. Every change raises the partition epoch, and one
    /// that names a leader also raises the leader epoch.
    pub fn merge(&self, change: &PartitionChangeRecord) -> Self {
        let list =
            |new: &Option<Vec<i32>>, old: &Vec<i32>| new.clone().unwrap_or_else(|| old.clone());
        let replicas = list(&change.replicas, &self.replicas);
        let directories = change
            .directories
            .clone()
            .unwrap_or_else(|| self.directories.clone());
        let (leader, leader_epoch) = match change.leader {
            NO_LEADER_CHANGE => (self.leader, self.leader_epoch),
            leader => (leader, self.leader_epoch.saturating_add(1)),
        };
        Self {
            directories: default_to_migrating(directories, replicas.len()),
            replicas,
            isr: list(&change.isr, &self.isr),
            removing_replicas: list(&change.removing_replicas, &self.removing_replicas),
            adding_replicas: list(&change.adding_replicas, &self.adding_replicas),
            leader,
            leader_recovery_state: match change.leader_recovery_state {
                -1 => self.leader_recovery_state,
                state => state,
            },
            leader_epoch,
            partition_epoch: self.partition_epoch.saturating_add(1),
            elr: list(&change.eligible_leader_replicas, &self.elr),
            last_known_elr: list(&change.last_known_elr, &self.last_known_elr),
        }
    }

    /// Tells whether the preferred replica leads.
    pub(crate) fn has_preferred_leader(&self) -> bool {
        self.replicas.first() == Some(&self.leader)
    }

    /// Tells whether replicas are being moved (KIP-455).
    pub fn is_reassigning(&self) -> bool {
        !self.removing_replicas.is_empty() || !self.adding_replicas.is_empty()
    }

    /// Returns the log directory of a replica.
    pub fn directory(&self, broker: i32) -> Option<Uuid> {
        let at = self
            .replicas
            .iter()
            .position(|replica| *replica == broker)?;
        self.directories.get(at).copied()
    }
}

/// Supplies the default for a partition whose replicas' log directories are not recorded. If
/// `directories` is empty or has only the placeholder id `DIRECTORY_MIGRATING`, returns one
/// placeholder for each replica. Otherwise returns `directories` unchanged.
fn default_to_migrating(directories: Vec<Uuid>, replicas: usize) -> Vec<Uuid> {
    if directories
        .iter()
        .all(|directory| *directory == DIRECTORY_MIGRATING)
    {
        vec![DIRECTORY_MIGRATING; replicas]
    } else {
        directories
    }
}

/// A topic in the cluster metadata: its name, id and partitions.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    /// The topic's name, which a later topic may take again.
    pub name: Str,
    /// The topic's id, which no other topic ever has.
    pub id: Uuid,
    /// The partitions by index.
    pub partitions: RedBlackTreeMapSync<i32, PartitionRegistration>,
}

/// The metadata of all topics in the cluster, indexed by topic id and by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsImage {
    /// Topics by id.
    pub by_id: RedBlackTreeMapSync<Uuid, TopicImage>,
    /// Ids by name.
    pub by_name: RedBlackTreeMapSync<Str, Uuid>,
}

impl TopicsImage {
    /// Looks up a topic by name.
    pub fn topic(&self, name: &str) -> Option<&TopicImage> {
        self.by_id.get(self.by_name.get(name)?)
    }
}

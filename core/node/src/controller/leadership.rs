//! Updates ISRs, eligible replicas and leaders when a broker joins, leaves or loses a directory.
//!
//! Every prefix of the returned records is valid alone. Partition changes precede the record of a
//! leaving broker and follow that of a returning one.

use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_planted::Mutation;
use ottla_protocol::Uuid;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{BrokerRegistrationChangeRecord, UnregisterBrokerRecord};

use super::cluster::{Candidates, Cluster};
use super::partition_change::{Election, PartitionChange, UncleanReturn};
use crate::metadata::topics::NO_LEADER;
use crate::metadata::{BrokerRegistration, PartitionRegistration};

const FENCE: i8 = 1;
const UNFENCE: i8 = -1;
const IN_CONTROLLED_SHUTDOWN: i8 = 1;

/// A change of a broker's state that triggers elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event<'a> {
    /// The broker may lead from now on.
    Comes(i32),
    /// The brokers leave the ISRs. Their logs are intact, so they may become eligible leader
    /// replicas.
    Go(&'a [i32]),
    /// The broker returned from an unclean shutdown, and leaves the ISRs and the eligible leader
    /// replicas.
    CameBack(UncleanReturn),
}

/// The kind of a broker's last stop, which tells how many of its records it has kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    /// The broker stopped cleanly, and has all its records.
    Clean,
    /// The broker has all that it had acknowledged, unless its disks are from a snapshot.
    Synced,
    /// The broker may have lost any of its records.
    Lossy,
}

/// Recomputes the leader and ISR of the partitions that `is_concerned` selects, after the broker in
/// `event` has come or gone. Returns the records for those that change.
pub(crate) fn reelect(
    cluster: Cluster<'_>,
    event: Event<'_>,
    is_concerned: impl Fn(Uuid, i32, &PartitionRegistration) -> bool,
) -> Vec<MetadataRecord> {
    let candidates = Candidates::new(cluster.image);
    let (candidates, gone, returned) = match &event {
        Event::Comes(broker) => (candidates.with(*broker), &[][..], None),
        Event::Go(brokers) => (candidates, *brokers, None),
        Event::CameBack(returned) => (
            candidates,
            std::slice::from_ref(&returned.broker),
            Some(*returned),
        ),
    };
    let candidates = candidates.without(gone);
    let mut records = Vec::new();

    for topic in cluster.image.topics.by_id.values() {
        let mut known = None;
        for (index, partition) in &topic.partitions {
            if !is_concerned(topic.id, *index, partition) {
                continue;
            }
            let rules = *known.get_or_insert_with(|| cluster.rules(topic));
            let mut change = PartitionChange::new(cluster, rules, partition, candidates);
            change.returned = returned;
            change.isr.retain(|replica| !gone.contains(replica));
            if rules.allows_unclean_election || cluster.planted.is(Mutation::UncleanElection) {
                change.election = Election::Unclean;
            }
            records.extend(change.build(topic.id, *index).map(MetadataRecord::from));
        }
    }
    records
}

/// Tells whether fencing `broker` would cause an unclean election: it leads a partition that has no
/// in-sync successor, in a topic with `unclean.leader.election.enable`.
pub(crate) fn is_irreplaceable(cluster: Cluster<'_>, broker: i32) -> bool {
    let fenced = [broker];
    let candidates = Candidates::new(cluster.image).without(&fenced);
    let is_succeeded = |partition: &PartitionRegistration| {
        let mut whole = partition.isr.iter().chain(&partition.elr);
        partition.replicas == [broker]
            || whole.any(|replica| candidates.accepts(partition, *replica))
    };
    cluster.image.topics.by_id.values().any(|topic| {
        let mut led = topic
            .partitions
            .values()
            .filter(|partition| partition.leader == broker);
        led.any(|partition| !is_succeeded(partition))
            && cluster.rules(topic).allows_unclean_election
    })
}

/// Returns the records that move the brokers' leaderships, take them out of the ISRs, then fence
/// them. An ISR that they leave together below its minimum keeps them all as eligible replicas.
pub(crate) fn fence(cluster: Cluster<'_>, brokers: &[&BrokerRegistration]) -> Vec<MetadataRecord> {
    let ids = Vec::from_iter(brokers.iter().map(|broker| broker.id));
    let mut records = leave_isrs(cluster, &ids);
    for broker in brokers {
        let change = BrokerRegistrationChangeRecord {
            fenced: FENCE,
            ..empty_change_record(broker)
        };
        records.push(change.into());
    }
    records
}

/// Builds the records that unfence a broker and make it the leader of leaderless partitions where
/// it is eligible. Its replicas in the `offline` log directories are not elected.
pub(crate) fn unfence(
    cluster: Cluster<'_>,
    broker: &BrokerRegistration,
    offline: &[Uuid],
) -> Vec<MetadataRecord> {
    let change = BrokerRegistrationChangeRecord {
        fenced: UNFENCE,
        ..empty_change_record(broker)
    };
    let mut records = vec![change.into()];
    let offline: BTreeSet<&Uuid> = offline.iter().into_set();
    let leaderless = |_, _, partition: &PartitionRegistration| {
        let is_offline = partition
            .directory(broker.id)
            .is_some_and(|directory| offline.contains(&directory));
        partition.leader == NO_LEADER && !is_offline
    };
    records.extend(reelect(cluster, Event::Comes(broker.id), leaderless));
    records
}

/// Returns the records that put a broker into controlled shutdown: it gives up its leaderships and
/// gets no new ones.
pub(crate) fn begin_controlled_shutdown(
    cluster: Cluster<'_>,
    broker: &BrokerRegistration,
) -> Vec<MetadataRecord> {
    let change = (!broker.in_controlled_shutdown).then(|| BrokerRegistrationChangeRecord {
        in_controlled_shutdown: IN_CONTROLLED_SHUTDOWN,
        ..empty_change_record(broker)
    });
    change
        .into_iter()
        .map(MetadataRecord::from)
        .chain(leave_isrs(cluster, &[broker.id]))
        .collect()
}

/// Returns the partition changes that take a restarted broker's previous incarnation out of the
/// ISRs. Unless it has stopped cleanly, it also stops being an eligible leader replica.
pub(crate) fn replace(cluster: Cluster<'_>, broker: i32, restart: Restart) -> Vec<MetadataRecord> {
    if restart == Restart::Clean || !cluster.image.features.has_eligible_leader_replicas() {
        return leave_isrs(cluster, &[broker]);
    }

    let event = Event::CameBack(UncleanReturn {
        broker,
        was_synced: restart == Restart::Synced,
    });
    let in_sync = reelect(cluster, event, |_, _, one| one.isr.contains(&broker));
    let eligible = reelect(cluster, event, |_, _, one| one.elr.contains(&broker));
    in_sync.into_iter().chain(eligible).collect()
}

/// Returns the records that take a broker out of all ISRs and ELRs, and unregister it.
pub(crate) fn unregister(cluster: Cluster<'_>, broker: &BrokerRegistration) -> Vec<MetadataRecord> {
    let id = broker.id;
    let epoch = broker.epoch;
    let mut records = leave_isrs(cluster, &[id]);
    records.extend(reelect(cluster, Event::Go(&[id]), |_, _, one| {
        one.elr.contains(&id)
    }));
    records.push(
        UnregisterBrokerRecord {
            broker_id: id,
            broker_epoch: epoch,
        }
        .into(),
    );
    records
}

/// Returns the metadata records that take a broker's failed log directories offline, and update the
/// leaders and ISRs of the partitions in them (KIP-858). Directories that are already offline are
/// ignored.
pub(crate) fn directories_offline(
    cluster: Cluster<'_>,
    broker: &BrokerRegistration,
    offline: &[Uuid],
) -> Vec<MetadataRecord> {
    let offline: BTreeSet<&Uuid> = offline.iter().into_set();
    let (lost, left): (BTreeSet<Uuid>, BTreeSet<Uuid>) = broker
        .directories
        .iter()
        .copied()
        .partition(|directory| offline.contains(directory));
    if lost.is_empty() {
        return Vec::new();
    }

    let is_in_lost = |_, _, partition: &PartitionRegistration| {
        partition
            .directory(broker.id)
            .is_some_and(|directory| lost.contains(&directory))
    };
    let mut records = reelect(cluster, Event::Go(&[broker.id]), is_in_lost);
    let log_dirs = left.into_iter().collect();
    records.push(
        BrokerRegistrationChangeRecord {
            log_dirs,
            ..empty_change_record(broker)
        }
        .into(),
    );
    records
}

/// Builds the metadata record that sets a broker's cordoned log directories, which take no new
/// replicas (KIP-1066). Returns `None` if they are unchanged.
pub(crate) fn directories_cordoned(
    broker: &BrokerRegistration,
    cordoned: &[Uuid],
) -> Option<MetadataRecord> {
    let as_set = |list: &[Uuid]| -> BTreeSet<Uuid> { list.iter().copied().into_set() };
    let is_known = broker
        .cordoned_directories
        .as_deref()
        .is_some_and(|known| as_set(known) == as_set(cordoned));
    let change = BrokerRegistrationChangeRecord {
        cordoned_log_dirs: Some(cordoned.to_vec()),
        ..empty_change_record(broker)
    };
    (!is_known).then(|| change.into())
}

/// Returns the records that take brokers out of all ISRs and move their leaderships elsewhere.
fn leave_isrs(cluster: Cluster<'_>, brokers: &[i32]) -> Vec<MetadataRecord> {
    reelect(cluster, Event::Go(brokers), |_, _, partition| {
        brokers.iter().any(|broker| partition.isr.contains(broker))
    })
}

/// Builds a registration change record for the broker with no change set, for the caller to fill
/// in.
fn empty_change_record(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        ..BrokerRegistrationChangeRecord::default()
    }
}

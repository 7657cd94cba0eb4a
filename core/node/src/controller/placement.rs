//! Which brokers get the replicas of new partitions, and which of their directories.

use ottla_base::rng::Rng;
use ottla_protocol::{ErrorCode, Uuid};

use super::racks::Racks;
use crate::config::BrokerConfig;
use crate::metadata::goals::{COPIES, Goals, is_internal, unreachable_brokers};
use crate::metadata::topics::{DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED};
use crate::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration};
use crate::request::ApiError;

/// Places new partitions, numbered from `first`, on brokers chosen by [`Racks`].
pub(crate) fn place(
    image: &MetadataImage,
    rng: &mut Rng,
    first: i32,
    partitions: i32,
    replication_factor: i16,
) -> Result<Vec<PartitionRegistration>, ApiError> {
    let refused = |reason: &str| {
        let sentence =
            format!("Unable to replicate the partition {replication_factor} time(s): {reason}");
        ApiError::new(ErrorCode::InvalidReplicationFactor, sentence)
    };

    let unreachable = unreachable_brokers(image);
    let mut usable = Vec::from_iter(available_brokers(image));
    let is_reachable = |broker: &&BrokerRegistration| !unreachable.contains(&broker.id);
    if usable.iter().copied().filter(is_reachable).count()
        >= replication_factor.unsigned_abs().into()
    {
        usable.retain(is_reachable);
    }

    let usable = usable.iter().map(|broker| {
        (
            broker.id,
            broker.rack.as_deref(),
            broker.fenced || !is_reachable(broker),
        )
    });
    let mut racks = Racks::new(rng, usable);
    let replicas = usize::try_from(replication_factor).unwrap_or(0);
    if racks.unfenced() == 0 {
        return Err(refused(
            "All brokers are currently fenced, or have all their log directories cordoned.",
        ));
    }

    if racks.brokers() < replicas {
        return Err(refused(&format!(
            "The target replication factor of {replication_factor} cannot be reached because only {} broker(s) are \
             registered or some brokers have all their log directories cordoned.",
            racks.brokers()
        )));
    }

    (first..first.saturating_add(partitions))
        .map(|index| {
            new_partition(image, index, racks.place(rng, replicas)).ok_or_else(|| {
                refused("All brokers are currently fenced or in controlled shutdown.")
            })
        })
        .collect()
}

/// Lists the brokers that may get new replicas. One in controlled shutdown gets none; a fenced one
/// may be back soon.
pub(super) fn available_brokers(
    image: &MetadataImage,
) -> impl Iterator<Item = &BrokerRegistration> {
    let removed = Goals::stored(image).removed;
    image.brokers().filter(move |broker| {
        (broker.fenced || !broker.in_controlled_shutdown)
            && !is_cordoned(broker)
            && !removed.contains(&broker.id)
    })
}

/// Returns the replication factor of a new topic that follows the cluster. The balancer adds the
/// replicas of brokers that are down now.
pub(super) fn factor_of_cluster(image: &MetadataImage) -> i16 {
    let unreachable = unreachable_brokers(image);
    let running = available_brokers(image)
        .filter(|broker| broker.is_active() && !unreachable.contains(&broker.id));
    running.take(COPIES).count().max(1) as i16
}

/// Refuses a manual assignment that adds a replica on a broker which is being removed, or whose log
/// directories are all cordoned.
pub(super) fn check_cordons<'a>(
    image: &MetadataImage,
    added: impl Iterator<Item = &'a i32>,
) -> Result<(), ApiError> {
    let removed = Goals::stored(image).removed;
    let closed = added
        .filter_map(|id| image.broker(*id))
        .find(|broker| is_cordoned(broker) || removed.contains(&broker.id));
    closed.map_or(Ok(()), |broker| {
        let cause = if is_cordoned(broker) {
            "all its log directories are cordoned"
        } else {
            "it is being removed"
        };
        Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "The manual partition assignment includes broker {}, but {cause}.",
                broker.id
            ),
        ))
    })
}

/// Returns the minimum replication factor that automatic balancing gives a new internal topic.
/// Returns 0 for other topics, or if automatic balancing is off.
pub(super) fn min_replication_factor(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic: &str,
) -> i16 {
    if Goals::of(image, config).is_automatic && is_internal(image, topic) {
        factor_of_cluster(image)
    } else {
        0
    }
}

/// Returns whether the broker has log directories and all of them are cordoned.
pub(super) fn is_cordoned(broker: &BrokerRegistration) -> bool {
    let Some(cordoned) = &broker.cordoned_directories else {
        return false;
    };
    !broker.directories.is_empty()
        && broker
            .directories
            .iter()
            .all(|directory| cordoned.contains(directory))
}

/// Validates a manual assignment of replicas, and returns the new partition.
pub(crate) fn assigned_partition(
    image: &MetadataImage,
    index: i32,
    replicas: &[i32],
    replication_factor: Option<usize>,
) -> Result<PartitionRegistration, ApiError> {
    validate_manual(image, replicas, replication_factor)?;
    check_cordons(image, replicas.iter())?;
    new_partition(image, index, replicas.to_vec()).ok_or_else(|| {
        let sentence = format!(
            "All brokers specified in the manual partition assignment for partition {index} are fenced or in controlled \
             shutdown."
        );
        ApiError::new(ErrorCode::InvalidReplicaAssignment, sentence)
    })
}

/// Checks replicas that were assigned by hand.
pub(crate) fn validate_manual(
    image: &MetadataImage,
    replicas: &[i32],
    replication_factor: Option<usize>,
) -> Result<(), ApiError> {
    let refuse =
        |sentence: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, sentence));
    if replicas.is_empty() {
        return refuse(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        );
    }

    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for id in sorted {
        if image.broker(id).is_none() {
            return refuse(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            ));
        }
        if previous == Some(id) {
            return refuse(format!(
                "The manual partition assignment includes the broker {id} more than once."
            ));
        }
        previous = Some(id);
    }

    match replication_factor {
        Some(expected) if expected != replicas.len() => refuse(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             previous partitions, which have {expected} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// Builds a new partition with these replicas. The ones on active brokers form the ISR, and the
/// first of them is the leader. Returns `None` if no replica is active.
fn new_partition(
    image: &MetadataImage,
    index: i32,
    replicas: Vec<i32>,
) -> Option<PartitionRegistration> {
    let is_active = |id: &i32| image.broker(*id).is_some_and(BrokerRegistration::is_active);
    let isr: Vec<i32> = replicas.iter().copied().filter(is_active).collect();
    let leader = isr.first().copied()?;
    let directories = replicas
        .iter()
        .map(|id| directory(image, *id, index))
        .collect();
    Some(PartitionRegistration {
        directories,
        replicas,
        isr,
        leader,
        ..PartitionRegistration::default()
    })
}

/// Chooses the log directory on `broker` for a new replica of partition `index`. A topic's
/// partitions go round-robin over the directories, skipping those that are cordoned (closed to new
/// replicas).
pub(crate) fn directory(image: &MetadataImage, broker: i32, index: i32) -> Uuid {
    let Some(broker) = image.broker(broker) else {
        return DIRECTORY_UNASSIGNED;
    };
    if broker.directories.is_empty() {
        return DIRECTORY_MIGRATING;
    }

    let cordoned = broker.cordoned_directories.as_deref().unwrap_or_default();
    let usable: Vec<Uuid> = broker
        .directories
        .iter()
        .copied()
        .filter(|one| !cordoned.contains(one))
        .collect();
    let at = usize::try_from(index)
        .unwrap_or(0)
        .checked_rem(usable.len());
    at.and_then(|at| usable.get(at).copied())
        .unwrap_or(DIRECTORY_UNASSIGNED)
}

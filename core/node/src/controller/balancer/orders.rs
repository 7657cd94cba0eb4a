//! An [`Order`] becomes a goal, unless it cannot succeed.

use ottla_base::time::Now;
use ottla_client::balancer::Order;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;

use super::layout::PlannerInput;
use super::report::Cause;
use super::{planner, voters};
use crate::controller::ApiError;
use crate::metadata::following::Following;
use crate::metadata::goals::{self, COPIES, ENABLE, LIST_MAX};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::quorum::raft::Quorum;

/// Updates the balancer's goals for an operator's command, such as adding or removing a node.
/// Returns the metadata records that store the new goals, and a message for the operator. Fails if
/// the command cannot succeed.
pub(super) fn apply_command<S: LogStore>(
    mut facts: PlannerInput<'_>,
    quorum: &Quorum<S>,
    now: Now,
    order: &Order,
) -> Result<(Vec<MetadataRecord>, String), ApiError> {
    let image = facts.cluster.image;
    let config = facts.cluster.config;
    let outcome = match *order {
        Order::Join(_) if quorum.kraft_version() == 0 => Err(voters::STATIC.into()),
        Order::Join(id) => reserve_node_id(&mut facts, id),
        Order::Remove(id) => remove(&mut facts, quorum, now, id),
        Order::CancelRemoval(id) => {
            let was_leaving = facts
                .goals
                .removed
                .extract_if(.., |removed_id| *removed_id == id)
                .count()
                > 0;
            Ok(format!(
                "Node {id} {}.",
                if was_leaving {
                    "may stay in the cluster"
                } else {
                    "is not being removed"
                }
            ))
        }
        Order::Replicate(ref topic, factor) => set_replication_factor(&mut facts, topic, factor),
    };

    let message = outcome.map_err(|sentence| ApiError::new(ErrorCode::InvalidRequest, sentence))?;
    let mut records = facts.goals.records(image);
    if let Order::Replicate(name, _) = order
        && let Some(topic) = image.topic(name)
    {
        records.extend(Following::fix_factor(image, topic.id));
    }
    if matches!(order, Order::Join(_)) && goals::setting(image, ENABLE).is_none() {
        let is_on = config.confluent_balancer_enable || config.settings.text(ENABLE).is_none();
        records.extend(goals::setting_record(image, ENABLE, &is_on.to_string()));
    }
    Ok((records, message))
}

/// Reserves an id for a joining node and returns it as text. A negative `wanted` asks for a new id.
fn reserve_node_id(
    PlannerInput { cluster, goals, .. }: &mut PlannerInput<'_>,
    wanted: i32,
) -> Result<String, String> {
    let image = cluster.image;
    let replicas = image
        .topics
        .by_id
        .values()
        .flat_map(|topic| topic.partitions.values())
        .flat_map(|partition| &partition.replicas);
    let known = image
        .cluster
        .brokers
        .keys()
        .chain(image.cluster.controllers.keys())
        .chain(&goals.removed)
        .chain(&goals.last_node)
        .chain(replicas);
    let id = if wanted >= 0 {
        wanted
    } else {
        known
            .max()
            .map_or(Some(1), |highest_id| highest_id.checked_add(1))
            .ok_or("No higher id is left. Set node.id.")?
    };

    if id == cluster.config.node_id || image.broker(id).is_some_and(|broker| !broker.fenced) {
        return Err(format!(
            "node.id={id} is that of a running node. Leave the key out to get a free id."
        ));
    } else if let Some(partition) = find_offline_partition(image, id) {
        return Err(format!(
            "Node {id} has the last replica of {partition}, which an empty disk would lose. Mount its disk, or leave node.id out."
        ));
    }

    goals.last_node = goals.last_node.max(Some(id));
    goals.removed.retain(|removed_id| *removed_id != id);
    Ok(id.to_string())
}

/// Returns the name of a leaderless partition with a replica on the broker, if there is one.
fn find_offline_partition(image: &MetadataImage, broker: i32) -> Option<String> {
    image.topics_by_name().find_map(|topic| {
        let (index, _) = topic
            .partitions
            .iter()
            .find(|(_, partition)| partition.leader < 0 && partition.replicas.contains(&broker))?;
        Some(format!("{}-{index}", topic.name))
    })
}

/// Adds the removal of node `id` to the balancer's goals. Returns a warning for the operator, which
/// may be empty. The error says why the node cannot be removed.
fn remove<S: LogStore>(
    facts: &mut PlannerInput<'_>,
    quorum: &Quorum<S>,
    now: Now,
    id: i32,
) -> Result<String, String> {
    let image = facts.cluster.image;
    let removed = &mut facts.goals.removed;
    let staying = Vec::from_iter(
        image
            .brokers()
            .filter(|broker| broker.id != id && !removed.contains(&broker.id)),
    );

    if removed.contains(&id) {
        return Ok(String::new());
    } else if image.broker(id).is_none() && quorum.voters().get(id).is_none() {
        return Err(format!("The cluster has no node {id}."));
    } else if staying.iter().all(|broker| broker.fenced) {
        return Err(format!(
            "Node {id} cannot be removed: no other broker would run."
        ));
    }

    removed.drain(..removed.len().saturating_sub(LIST_MAX));
    removed.push(id);
    let checked = check_drainable(facts)
        .and_then(|()| voters::next_change(quorum, now, image, &facts.goals, &facts.goals.removed));
    checked.map_err(|reason| format!("Node {id} cannot be removed. {reason}"))?;

    let rack = image
        .broker(id)
        .and_then(|broker| broker.rack.as_ref())
        .filter(|rack| {
            staying
                .iter()
                .all(|broker| broker.rack.as_ref() != Some(rack))
        });
    Ok(rack
        .map(|rack| {
            format!(
                "Node {id} is the last in the rack {rack}, so replicas may come to share a rack."
            )
        })
        .unwrap_or_default())
}

/// Asks the balancer to bring the topic `name` to `factor` replicas. Both outcomes carry a message
/// for the user: empty on success, and otherwise the reason for the refusal.
fn set_replication_factor(
    facts: &mut PlannerInput<'_>,
    name: &str,
    factor: i32,
) -> Result<String, String> {
    let PlannerInput { cluster, goals, .. } = facts;
    let topic = cluster
        .image
        .topic(name)
        .ok_or_else(|| format!("There is no topic {name}."))?;
    let brokers = cluster
        .image
        .brokers()
        .filter(|broker| !goals.removed.contains(&broker.id))
        .count();
    let factor = usize::try_from(factor).unwrap_or(0);
    let min_isr = cluster.named_min_isr(topic);

    if !(1..=brokers).contains(&factor) {
        return Err(format!(
            "The replication factor is from 1 to {brokers}, the number of brokers."
        ));
    } else if factor < min_isr {
        return Err(format!(
            "{name} needs {min_isr} replicas for its min.insync.replicas. Lower that first."
        ));
    } else if goals.is_automatic
        && goals::is_internal(cluster.image, name)
        && factor < brokers.min(COPIES)
    {
        return Err(format!(
            "{name} is an internal topic, which keeps {} replicas.",
            brokers.min(COPIES)
        ));
    } else if goals.factors.len() >= LIST_MAX {
        return Err(format!(
            "The factors of {LIST_MAX} topics are changing. Wait for some of them."
        ));
    }

    goals.factors.retain(|goal| goal.0 != topic.id);
    goals.factors.push((topic.id, factor));
    Ok(String::new())
}

/// Checks that all replicas can be moved off the brokers that are being decommissioned. The trial
/// plan leaves out the repair of lost brokers. The error describes the obstacle, such as lack of
/// space.
fn check_drainable(facts: &PlannerInput<'_>) -> Result<(), String> {
    let plan = planner::plan(&PlannerInput {
        lost: Vec::new(),
        ..facts.clone()
    });
    let obstacle = plan
        .causes
        .iter()
        .find(|(cause, _)| matches!(cause, Cause::LastReplica | Cause::NoBroker | Cause::NoRoom));
    let Some((cause, (count, first))) = obstacle else {
        return Ok(());
    };
    let (_, sentence) = cause.reason(*count, first);
    Err(sentence)
}

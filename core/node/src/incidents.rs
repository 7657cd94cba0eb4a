//! The events that explain an outage afterwards, as sentences for the server's log.
//!
//! Changes of brokers, leaders and ISRs are read from two consecutive metadata images, so they are
//! logged whichever controller has made them, Apache Kafka's too.

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

use crate::metadata::topics::NO_LEADER;
use crate::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration, Published};

/// The category of a cluster event in the server's log. Each kind is rate-limited separately, so
/// that thousands of ISR changes cannot hide the fencing that has caused them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IncidentKind {
    /// A broker's state or the active controller has changed.
    Node,
    Election,
    UncleanElection,
    IsrChange,
    Truncation,
}

impl IncidentKind {
    /// Returns the plural name of this kind of incident, for a summary line in the server's log.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Node => "changes of brokers and controllers",
            Self::Election => "leader changes",
            Self::UncleanElection => "unclean elections",
            Self::IsrChange => "ISR changes",
            Self::Truncation => "truncations",
        }
    }
}

/// Logs the changes of controller, brokers, leaders and ISRs from `before` to `after`. A partition
/// is logged only if `node_id` had a replica of it or is the active controller. `log` gets each
/// message as a closure, so that it need not format those that it drops.
pub fn between(
    node_id: i32,
    before: &Published,
    after: &Published,
    log: &mut dyn FnMut(IncidentKind, &dyn Fn() -> String),
) {
    if before.leader_id != after.leader_id {
        log(IncidentKind::Node, &|| match after.leader_id {
            NO_LEADER => format!(
                "node {} is no longer known as the active controller",
                before.leader_id
            ),
            id => format!("node {id} is the active controller"),
        });
    }

    for &id in &after.delta.brokers_changed {
        if let Some(change) = broker_change(before.image.broker(id), after.image.broker(id)) {
            log(IncidentKind::Node, &|| format!("broker {id} {change}"));
        }
    }

    for (&topic_id, indexes) in &after.delta.partitions_changed {
        let Some(topic) = after.image.topic_by_id(topic_id) else {
            continue;
        };
        for &index in indexes {
            let both = [before, after].map(|published| published.image.partition(topic_id, index));
            let [Some(old), Some(new)] = both else {
                continue;
            };
            let change = PartitionChange {
                image: &after.image,
                old,
                new,
            };
            if (after.leader_id == node_id || old.replicas.contains(&node_id))
                && let Some(kind) = change.kind()
            {
                log(kind, &|| {
                    format!("{}-{index}: {}", topic.name, change.describe())
                });
            }
        }
    }
}

/// Describes a change of a broker's registration for the log; `None` if it is not worth logging.
fn broker_change(
    old: Option<&BrokerRegistration>,
    new: Option<&BrokerRegistration>,
) -> Option<&'static str> {
    let (old, new) = match (old, new) {
        (Some(old), Some(new)) => (old, new),
        (None, Some(_)) => return Some("has registered"),
        (Some(_), None) => return Some("was unregistered"),
        (None, None) => return None,
    };
    Some(match (old.fenced, new.fenced) {
        _ if old.incarnation_id != new.incarnation_id => "has restarted and registered again",
        (false, true) if new.in_controlled_shutdown => "is fenced after its controlled shutdown",
        (false, true) => "is fenced",
        (true, false) => "is unfenced",
        _ if new.in_controlled_shutdown && !old.in_controlled_shutdown => {
            "begins a controlled shutdown"
        }
        _ if new.directories.len() < old.directories.len() => "has lost a log directory",
        _ => return None,
    })
}

/// A partition's state in two consecutive metadata images.
struct PartitionChange<'a> {
    image: &'a MetadataImage,
    old: &'a PartitionRegistration,
    new: &'a PartitionRegistration,
}

impl PartitionChange<'_> {
    /// Classifies the change; `None` if neither the leader nor the ISR has changed.
    fn kind(&self) -> Option<IncidentKind> {
        let Self { old, new, .. } = self;
        if old.leader == new.leader {
            (old.isr != new.isr).then_some(IncidentKind::IsrChange)
        } else if new.is_uncleanly_elected_after(old) {
            Some(IncidentKind::UncleanElection)
        } else {
            Some(IncidentKind::Election)
        }
    }

    /// Formats a log message that describes the partition's change of leader or ISR, with its
    /// causes.
    fn describe(&self) -> String {
        let Self { old, new, .. } = self;
        let mut changes = Vec::new();
        if old.leader != new.leader {
            let [from, to] = [old.leader, new.leader].map(|id| {
                if id == NO_LEADER {
                    "none".to_owned()
                } else {
                    id.to_string()
                }
            });
            changes.push(format!(
                "leader {from} -> {to} in epoch {}",
                new.leader_epoch
            ));
        }

        if old.isr != new.isr {
            changes.push(format!("ISR {:?} -> {:?}", old.isr, new.isr));
        }

        let mut causes = Vec::from_iter(self.causes());
        if causes.is_empty() {
            causes.push("the controller or an administrator chose it".to_owned());
        }
        format!("{}, because {}", changes.join(", "), causes.join(" and "))
    }

    /// Lists the reasons for the change of leader or ISR, one phrase per broker involved, such as
    /// "broker 2 has caught up".
    fn causes(&self) -> impl Iterator<Item = String> {
        let Self { old, new, .. } = *self;
        let added = new.replicas.iter().filter(|id| !old.replicas.contains(id));
        old.replicas.iter().chain(added).filter_map(move |&id| {
            let is_elected = id == new.leader && id != old.leader;
            let cause = match (old.isr.contains(&id), new.isr.contains(&id)) {
                _ if is_elected && new.is_uncleanly_elected_after(old) => {
                    "was elected without being in sync, so records may be lost"
                }
                _ if is_elected && old.leader == NO_LEADER => "is back",
                (false, true) if is_elected => "is eligible to lead",
                (false, true) => "has caught up",
                (true, false) => self.ineligibility_reason(id).unwrap_or("has fallen behind"),
                _ if id == old.leader && id != new.leader => self.ineligibility_reason(id)?,
                _ if is_elected && old.isr == new.isr && new.replicas.first() == Some(&id) => {
                    "is the preferred leader"
                }
                _ => return None,
            };
            Some(format!("broker {id} {cause}"))
        })
    }

    /// Returns why broker `id` cannot be in the partition's ISR, such as "is fenced"; `None` if the
    /// metadata shows no reason.
    fn ineligibility_reason(&self, id: i32) -> Option<&'static str> {
        let directory = self.new.directory(id);
        Some(match self.image.broker(id) {
            _ if !self.new.replicas.contains(&id) => "is no longer assigned",
            None => "was unregistered",
            Some(broker) if broker.in_controlled_shutdown => "is shutting down",
            Some(broker) if broker.fenced => "is fenced",
            Some(broker)
                if directory.is_some_and(|directory| !broker.has_online_directory(directory)) =>
            {
                "has a full, stalled or failed disk, or a damaged log"
            }
            Some(_) => return None,
        })
    }
}

//! [`Incidents`]: the periods during which a group is not OK, and which node reports them.
//!
//! Every node tracks all incidents, but only the node that coordinated the group when an incident
//! opened sends its notices. If that node is down, the next coordinator takes the incident over.

use ottla_base::rng::Rng;
use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeMap;
use serde::Serialize;

use crate::{GroupStatus, INTERVAL_MS, Report, Status};

/// An incident closes at the second good report in a row, so that a flapping status counts as one
/// incident.
const GOOD_REPORTS: u8 = 2;

/// The open incidents as one node sees them: the ongoing periods in which a consumer group's lag
/// status is not OK.
#[derive(Clone, Debug)]
pub struct Incidents {
    node: Option<i32>,
    threshold: Status,
    /// The open incidents, by group id.
    open: BTreeMap<String, Incident>,
}

/// The body of the webhook request that announces the start or end of a consumer group's lag
/// incident.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Notice {
    /// Whether the incident opens or closes.
    pub event: Event,
    /// The incident's id, which is the same in its opening and closing notices.
    pub id: String,
    /// The time at which the incident opened.
    pub start: Timestamp,
    /// The group's id.
    pub group: String,
    /// The group's status now; NOTFOUND if it was deleted.
    pub status: Status,
    /// A one-line summary. Chat services display the JSON field of this name.
    pub text: String,
    /// The group with its partitions that are not OK, unless it was deleted.
    pub details: Option<GroupStatus>,
}

/// The event that a webhook notification reports: the opening or the closing of a consumer group's
/// lag incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    Open,
    Close,
}

/// One period during which a consumer group's lag status is not OK.
#[derive(Clone, Debug)]
struct Incident {
    id: String,
    start: Timestamp,
    /// The node that sends the incident's notices.
    teller: Option<i32>,
    /// The offset had stopped moving before the incident opened, so all nodes derived the same id.
    has_common_id: bool,
    /// The reporting node has had time to send the opening notice.
    is_told: bool,
    good_reports: u8,
}

impl Incidents {
    /// Creates a tracker of consumer lag incidents, which open when a group's status is `threshold`
    /// or worse. `node` is the broker that it runs on, or `None` in a separate program that reports
    /// on all groups.
    pub fn new(node: Option<i32>, threshold: Status) -> Self {
        Self {
            node,
            threshold,
            open: BTreeMap::new(),
        }
    }

    /// Opens and closes incidents for unhealthy consumer groups according to a lag report, and
    /// returns the notifications that this node must send. One node reports each incident. If
    /// `is_alive` says that node is down, the group's coordinator takes over.
    pub fn follow(&mut self, report: &Report, is_alive: impl Fn(i32) -> bool) -> Vec<Notice> {
        let mut notices = Vec::new();
        let mut before = std::mem::take(&mut self.open);
        let node = self.node;
        let is_own = |incident: &Incident| node.is_none() || incident.teller == node;
        for group in &report.groups {
            let is_bad = group.status >= self.threshold;
            let Some(mut incident) = before.remove(&group.group) else {
                if is_bad && !group.is_dead && (node.is_none() || group.coordinator.is_some()) {
                    let incident = Incident::new(report.observed_at, group);
                    if is_own(&incident) {
                        notices.push(incident.notice(Event::Open, &group.group, Some(group)));
                    }
                    self.open.insert(group.group.clone(), incident);
                }
                continue;
            };

            if incident.teller.is_some_and(&is_alive) || node.is_none() {
                incident.is_told |= report.observed_at.saturating_sub(incident.start) > INTERVAL_MS;
            } else if group.coordinator.is_some() {
                incident.teller = group.coordinator;
                if is_own(&incident) && !(incident.is_told && incident.has_common_id) {
                    notices.push(incident.notice(Event::Open, &group.group, Some(group)));
                }
            }

            incident.good_reports = if is_bad { 0 } else { incident.good_reports + 1 };
            if incident.good_reports < GOOD_REPORTS {
                self.open.insert(group.group.clone(), incident);
            } else if is_own(&incident) {
                notices.push(incident.notice(Event::Close, &group.group, Some(group)));
            }
        }

        let deleted = before.iter().filter(|(_, incident)| is_own(incident));
        notices.extend(deleted.map(|(group, incident)| incident.notice(Event::Close, group, None)));
        notices
    }
}

impl Incident {
    /// Opens a lag incident for an unhealthy group. Its id is derived from the group's name and
    /// from when the offsets of its unhealthy partitions last moved.
    fn new(now: Timestamp, group: &GroupStatus) -> Self {
        let bad = group
            .partitions
            .iter()
            .filter(|partition| partition.status > Status::Ok);
        let moved_at = bad.map(|partition| partition.moved_at).min().unwrap_or(now);
        let seed = group
            .group
            .bytes()
            .fold(moved_at.cast_unsigned(), |seed, byte| {
                Rng::from_seed(seed ^ u64::from(byte)).next_u64()
            });
        Self {
            id: format!("{seed:016x}"),
            start: now,
            teller: group.coordinator,
            has_common_id: now.saturating_sub(moved_at) >= 2 * INTERVAL_MS,
            is_told: false,
            good_reports: 0,
        }
    }

    /// Builds the alert that reports `event` in the lag incident of the consumer group `id`.
    /// `group` is that group's current status, or `None` if it was deleted.
    fn notice(&self, event: Event, id: &str, group: Option<&GroupStatus>) -> Notice {
        let status = group.map_or(Status::NotFound, |group| group.status);
        let worst = group.and_then(|group| group.worst.as_ref());
        let text = match (group, worst) {
            (Some(group), Some(worst)) if status > Status::Ok => {
                format!(
                    "Group {id} is {} on {}-{}. {}",
                    status.name(),
                    worst.topic,
                    worst.partition,
                    group.reason
                )
            }
            (Some(_), _) => format!("Group {id} is OK again."),
            (None, _) => format!("Group {id} was deleted."),
        };

        let details = group.map(|group| {
            let bad = group
                .partitions
                .iter()
                .filter(|partition| partition.status > Status::Ok);
            GroupStatus {
                partitions: bad.cloned().collect(),
                ..group.summary()
            }
        });
        Notice {
            event,
            id: self.id.clone(),
            start: self.start,
            group: id.to_owned(),
            status,
            text,
            details,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Membership, Rules, Tracker};

    /// Three nodes, whose rounds are a second apart, watch a consumer that died at time 0 and is
    /// back from second 200 on. `cluster` gives the coordinator and a dead node, by the second.
    fn notices(cluster: impl Fn(i64) -> (i32, i32)) -> Vec<(i32, Notice)> {
        let mut all = Vec::new();
        for node in 1..=3 {
            let mut tracker = Tracker::new(Rules::default());
            let partition = ("t".to_owned(), 0);
            let mut incidents = Incidents::new(Some(node), Status::Warn);
            tracker.commit(0, "g", partition.clone(), 5, 0);
            for second in (i64::from(node)..240)
                .step_by(5)
                .take_while(|second| cluster(*second).1 != node)
            {
                let (coordinator, dead) = cluster(second);
                let now = second * 1_000;
                tracker.sample(now, partition.clone(), Some(9));
                if second >= 200 {
                    tracker.commit(now, "g", partition.clone(), 9, now);
                }

                let membership = Membership {
                    coordinator: Some(coordinator),
                    ..Default::default()
                };
                tracker.describe([("g".to_owned(), membership)]);
                let sent = incidents.follow(&tracker.report(now), |other| other != dead);
                all.extend(sent.into_iter().map(|notice| (node, notice)));
            }
        }

        assert!(
            all.iter().all(|(_, notice)| notice.id == all[0].1.id),
            "{all:?}"
        );
        all
    }

    fn events(notices: &[(i32, Notice)]) -> Vec<(i32, Event)> {
        notices
            .iter()
            .map(|(node, notice)| (*node, notice.event))
            .collect()
    }

    #[test]
    fn three_nodes_open_one_incident_though_the_coordinator_moves() {
        let sent = notices(|second| (if second < 100 { 2 } else { 3 }, 0));
        assert_eq!(events(&sent), [(2, Event::Open), (2, Event::Close)]);
        assert_eq!(
            sent[0].1.text,
            "Group g is ERR on t-0. Records are waiting, and the last commit was 62 s ago."
        );
        assert_eq!(sent[1].1.text, "Group g is OK again.");
    }

    #[test]
    fn the_next_coordinator_closes_the_incident_of_a_dead_node() {
        let sent = notices(|second| if second < 100 { (2, 0) } else { (3, 2) });
        assert_eq!(events(&sent), [(2, Event::Open), (3, Event::Close)]);
    }

    #[test]
    fn an_incident_whose_node_died_as_it_opened_is_told_by_the_next() {
        let sent = notices(|second| if second < 62 { (2, 0) } else { (1, 2) });
        assert_eq!(events(&sent), [(1, Event::Open), (1, Event::Close)]);
    }
}

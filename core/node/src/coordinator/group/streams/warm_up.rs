//! Warm-up tasks (KIP-441): a task with state moves only once its new member has nearly all of it.
//!
//! Apache Kafka 4.4 takes the offsets of members, and warms nothing up. So a member asks for it by
//! a client tag, and members without the tag see no difference.

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _, RedBlackTreeMapSync as Map};
use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::Layout;
use super::assignor::{Task, unit};
use crate::coordinator::group::modern::{
    Draft, JOIN_EPOCH, MemberMetadata, ModernGroup, Role, Source, Unit, Units,
};

/// The client tag that gives how many changelog records a member may lag when it takes over a task.
const ACCEPTABLE_LAG_TAG: &str = "ottla.acceptable.recovery.lag";

/// The changelog offsets that each member of a streams group last reported for its tasks. They are
/// not persisted: a new coordinator has them again after one heartbeat of each member.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Reports(Map<Str, Arc<TaskOffsetsReport>>);

/// A streams group member's report of how far it has restored each task's state. It gives a current
/// offset and an end offset per task, each summed over the task's changelogs.
#[derive(Debug, Default, PartialEq)]
struct TaskOffsetsReport {
    offsets: BTreeMap<(Str, i32), i64>,
    ends: BTreeMap<(Str, i32), i64>,
}

/// Returns the largest changelog lag at which a member's warm-up task counts as caught up. The
/// member declares it in a client tag. `None` means that the member does not use warm-up tasks.
pub(super) fn acceptable_lag(member: &MemberMetadata) -> Option<i32> {
    member
        .client_tags
        .get(ACCEPTABLE_LAG_TAG)?
        .parse()
        .ok()
        .filter(|lag| *lag >= 0)
}

impl Draft {
    /// Stores the changelog offsets and end offsets that a member reports for its tasks in a
    /// heartbeat. If either list is null, the one last reported is kept.
    pub(super) fn note_offsets(
        &mut self,
        member_id: &Str,
        asked: &StreamsGroupHeartbeatRequest,
        layout: &Layout,
    ) {
        let known = |list: &[TaskOffset]| {
            let entries = list.iter().filter_map(|entry| {
                let (id, count) = layout.tasks.get_key_value(&entry.subtopology_id)?;
                (0..*count)
                    .contains(&entry.partition)
                    .then(|| ((id.clone(), entry.partition), entry.offset.max(0)))
            });
            entries.into_map()
        };
        let reports = &mut self.notes.reports.0;
        if asked.member_epoch == JOIN_EPOCH {
            reports.remove_mut(member_id);
        }

        if asked.task_offsets.is_some() || asked.task_end_offsets.is_some() {
            let last = reports.get(member_id).cloned().unwrap_or_default();
            let offsets = asked
                .task_offsets
                .as_deref()
                .map_or_else(|| last.offsets.clone(), known);
            let ends = asked
                .task_end_offsets
                .as_deref()
                .map_or_else(|| last.ends.clone(), known);
            reports.insert_mut(
                member_id.clone(),
                Arc::new(TaskOffsetsReport { offsets, ends }),
            );
        }
    }

    /// Tells whether one of the member's warm-up tasks has caught up on its changelogs, so that the
    /// target assignment has to be computed again.
    pub(super) fn has_warmed_up(&self, member_id: &Str) -> bool {
        let is_warm = |task| {
            self.notes
                .reports
                .is_behind(&self.group, member_id, task, None)
                == Some(false)
        };
        !self.group.needs_targets()
            && tasks(self.group.target(member_id), Role::Warmup).any(is_warm)
    }
}

impl Reports {
    /// Returns how far a streams member last reported its tasks' state to be restored. The first
    /// map has the changelog offsets reached, and the second the changelogs' end offsets. Both are
    /// keyed by subtopology and partition.
    pub(crate) fn of(&self, member_id: &Str) -> Option<[&BTreeMap<(Str, i32), i64>; 2]> {
        self.0
            .get(member_id)
            .map(|report| [&report.offsets, &report.ends])
    }

    /// Adjusts the target assignments so that an active task moves only once its new owner has
    /// caught up on the task's state. Until then it stays with its current owner.
    pub(super) fn delay_moves(&mut self, group: &ModernGroup, targets: &mut [Units]) {
        let present = self
            .0
            .iter()
            .filter(|(id, _)| group.members.contains_key(*id));
        self.0 = present
            .map(|(id, report)| (id.clone(), report.clone()))
            .collect();

        let members: Vec<_> = group
            .members
            .iter()
            .map(|(id, member)| (id, &member.metadata.process_id))
            .collect();
        let owned = members.iter().enumerate().flat_map(|(place, (id, _))| {
            tasks(group.target(id), Role::Active).map(move |task| (task, place))
        });
        let mut displaced = BTreeSet::new();
        let owners = owned.into_map();

        for (place, (id, process)) in members.iter().enumerate() {
            for task in tasks(&targets[place].clone(), Role::Active) {
                let Some((&task, &owner)) = owners.get_key_value(&task) else {
                    continue;
                };
                let (owner_id, owner_process) = members[owner];
                // The members of a process share their stores.
                if owner_process != *process && self.has_to_wait(group, task, owner_id, id) {
                    targets[place].remove(&unit(Role::Active, task));
                    targets[place].insert(unit(Role::Warmup, task));
                    targets[owner].insert(unit(Role::Active, task));
                    displaced.insert((owner_process, unit(Role::Standby, task)));
                }
            }
        }

        // A process has a task in one role at most.
        for (target, (_, process)) in targets.iter_mut().zip(members) {
            target.retain(|unit| !displaced.contains(&(process, unit.clone())));
        }
    }

    /// Returns whether a task must stay with the member `owner` for now, because its future owner
    /// `next` has not yet caught up on the task's changelogs.
    fn has_to_wait(&self, group: &ModernGroup, task: Task<'_>, owner: &Str, next: &Str) -> bool {
        let end = self
            .0
            .get(owner)
            .and_then(|report| report.ends.get(&(task.0.clone(), task.1)))
            .copied();
        let is_warming_up = || group.target(next).contains(&unit(Role::Warmup, task));
        // An owner that is still restoring has no work that a move would interrupt.
        self.is_behind(group, owner, task, None) != Some(true)
            && self
                .is_behind(group, next, task, end)
                .unwrap_or_else(is_warming_up)
    }

    /// Tells whether member `id`'s copy of the state of `task` trails the changelogs by more than
    /// the acceptable recovery lag. `end` is the changelog end offset to use if the member has
    /// reported none. Returns `None` if the member or the end offset is unknown.
    fn is_behind(
        &self,
        group: &ModernGroup,
        id: &Str,
        task: Task<'_>,
        end: Option<i64>,
    ) -> Option<bool> {
        let Some(acceptable) = acceptable_lag(&group.members.get(id)?.metadata) else {
            return Some(false);
        };
        let report = self.0.get(id);
        let task = (task.0.clone(), task.1);
        let end = report
            .and_then(|report| report.ends.get(&task).copied())
            .or(end)?;
        let offset = report
            .and_then(|report| report.offsets.get(&task).copied())
            .unwrap_or(0);
        Some(end - offset > acceptable.into())
    }
}

/// Iterates over the streams tasks in an assignment that have this role.
fn tasks(units: &Units, role: Role) -> impl Iterator<Item = Task<'_>> {
    units
        .iter()
        .filter_map(move |Unit { source, partition }| match source {
            Source::Subtopology(its, id) if *its == role => Some((id, *partition)),
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::group::streams_group_topology_value::{Subtopology, TopicInfo};

    use super::super::assignor::sticky;
    use super::*;
    use crate::coordinator::group::modern::{Change, GroupKind};

    /// The member "a" has two tasks, whose changelogs end at 100, when "b" joins with these tags.
    fn joined_by(client_tags: &[(&str, &str)], standbys: i32) -> (ModernGroup, Reports) {
        let mut group = ModernGroup::new(GroupKind::Streams);
        group.epoch.standby_replicas = Some(standbys);
        let state_changelog_topics = vec![TopicInfo::default()];
        let subtopology = Subtopology {
            subtopology_id: "0".into(),
            state_changelog_topics,
            ..Default::default()
        };
        Arc::make_mut(&mut group.topology)
            .subtopologies
            .push(subtopology);

        let mut reports = Reports::default();
        for (id, tags) in [("a", TAGGED), ("b", client_tags)] {
            assign(&mut group, &mut reports);
            let client_tags = tags
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .into_map();
            let metadata = MemberMetadata {
                process_id: id.into(),
                client_tags,
                ..Default::default()
            };
            group.apply(Change::Member(id.into(), Some(Arc::new(metadata))));
        }
        report(&mut reports, "a", 100);
        (group, reports)
    }

    const TAGGED: &[(&str, &str)] = &[(ACCEPTABLE_LAG_TAG, "10")];

    fn report(reports: &mut Reports, member: &str, offset: i64) {
        let of_both = |number| {
            (0..2)
                .map(|partition| (("0".into(), partition), number))
                .into_map()
        };
        reports.0.insert_mut(
            member.into(),
            Arc::new(TaskOffsetsReport {
                offsets: of_both(offset),
                ends: of_both(100),
            }),
        );
    }

    /// The members' targets, such as "Active 0, Standby 1".
    fn assign(group: &mut ModernGroup, reports: &mut Reports) -> Vec<String> {
        let mut targets = sticky(
            group,
            &Layout {
                tasks: [("0".into(), 2)].into(),
                ..Layout::default()
            },
        );
        reports.delay_moves(group, &mut targets);
        group.targets = group
            .members
            .keys()
            .cloned()
            .zip(targets.into_iter().map(Arc::new))
            .collect();

        let words = |target: &Units| {
            let of = |role| {
                tasks(target, role).map(move |(_, partition)| format!("{role:?} {partition}"))
            };
            Role::ALL
                .into_iter()
                .flat_map(of)
                .collect::<Vec<_>>()
                .join(", ")
        };
        group.targets.values().map(|target| words(target)).collect()
    }

    #[test]
    fn a_task_moves_once_the_lag_is_acceptable() {
        let (mut group, mut reports) = joined_by(TAGGED, 1);
        let warming_up = ["Active 0, Active 1", "Standby 0, Warmup 1"];
        assert_eq!(assign(&mut group, &mut reports), warming_up);
        assert_eq!(
            assign(&mut group, &mut Reports::default()),
            warming_up,
            "at a new coordinator"
        );

        report(&mut reports, "b", 89);
        assert_eq!(assign(&mut group, &mut reports), warming_up);
        report(&mut reports, "b", 90);
        assert_eq!(
            assign(&mut group, &mut reports),
            ["Active 0, Standby 1", "Active 1, Standby 0"]
        );
    }

    #[test]
    fn a_task_without_its_owner_waits_for_nothing() {
        let (mut group, mut reports) = joined_by(TAGGED, 0);
        assert_eq!(
            assign(&mut group, &mut reports),
            ["Active 0, Active 1", "Warmup 1"]
        );
        group.apply(Change::Member("a".into(), None));
        assert_eq!(assign(&mut group, &mut reports), ["Active 0, Active 1"]);
        assert!(reports.0.is_empty());
    }

    #[test]
    fn a_task_moves_at_once_without_a_reason_to_wait() {
        let tags: [&[_]; 3] = [
            &[],
            &[(ACCEPTABLE_LAG_TAG, "-1")],
            &[(ACCEPTABLE_LAG_TAG, "100")],
        ];
        let mut cases = tags.map(|tags| joined_by(tags, 0)).to_vec();
        cases.extend([
            joined_by(TAGGED, 0),
            (joined_by(TAGGED, 0).0, Reports::default()),
        ]);
        report(&mut cases[3].1, "a", 0);
        for (mut group, mut reports) in cases {
            assert_eq!(assign(&mut group, &mut reports), ["Active 0", "Active 1"]);
        }
    }
}

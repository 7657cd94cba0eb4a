//! Translates the positions of consumer groups and share groups.

use std::collections::BTreeMap;

use ottla_base::ids::grouped;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::GroupListing;
use ottla_kafka::protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_kafka::protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_kafka::protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
};
use ottla_kafka::{CommittedOffset, Destination, ErrorCode, TopicPartition};

use crate::cluster::{Cluster, concurrently};
use crate::error::{RequestResult, Result, check};
use crate::migration::Migration;
use crate::plan::{Plan, Status};

type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

/// A consumer group or share group, with its offsets in both clusters.
pub(crate) struct Group {
    pub(crate) id: String,
    pub(crate) is_share_group: bool,
    pub(crate) runs_in_source: bool,
    pub(crate) runs_in_target: bool,
    /// The group's offsets in the source, for planned partitions only.
    pub(crate) source: Offsets,
    pub(crate) target: Offsets,
}

/// Reads the groups to migrate, with their offsets in both clusters. Skips a group that has no
/// source offset in any partition of `plan`.
pub(crate) async fn read(migration: &Migration, plan: &Plan) -> Result<Vec<Group>> {
    let Migration {
        source,
        target,
        options,
        ..
    } = migration;
    let list = async |cluster: &Cluster| {
        cluster
            .admin
            .list_groups()
            .await
            .map_err(cluster.error_context("list its groups"))
    };
    let (originals, copies) = tokio::try_join!(list(source), list(target))?;
    let copies = copies
        .iter()
        .map(|group| (&group.group_id, group))
        .into_map();

    let groups = originals
        .iter()
        .filter(|group| options.includes_group(&group.group_id))
        .map(async |group| {
            let copy = copies.get(&group.group_id).copied();
            let (mut source, target) =
                tokio::try_join!(offsets(source, Some(group)), offsets(target, copy))?;
            source.retain(|partition, _| plan.partitions.contains_key(partition));
            Ok(Group {
                id: group.group_id.clone(),
                is_share_group: is_share_group(group),
                runs_in_source: has_members(group),
                runs_in_target: copy.is_some_and(has_members),
                source,
                target,
            })
        });

    concurrently(groups).await.map(|groups| {
        groups
            .into_iter()
            .filter(|group| !group.source.is_empty())
            .collect()
    })
}

/// Lists the groups that have a committed offset for a migrated partition in the target cluster,
/// but not in the source. `known` supplies the source's offsets.
pub(crate) async fn only_in_target(
    migration: &Migration,
    plan: &Plan,
    known: &[Group],
) -> Result<Vec<String>> {
    let target = &migration.target;
    let known = known
        .iter()
        .map(|group| (&group.id, &group.source))
        .into_map();
    let listed = target
        .admin
        .list_groups()
        .await
        .map_err(target.error_context("list its groups"))?;
    let found = listed
        .iter()
        .filter(|group| migration.options.includes_group(&group.group_id))
        .map(async |group| {
            let in_source = |at| {
                known
                    .get(&group.group_id)
                    .is_some_and(|offsets| offsets.contains_key(&at))
            };
            let mut partitions = offsets(target, Some(group)).await?.into_keys();
            Ok(partitions
                .any(|at| plan.partitions.contains_key(&at) && !in_source(at))
                .then(|| group.group_id.clone()))
        });
    concurrently(found)
        .await
        .map(|found| found.into_iter().flatten().collect())
}

/// Translates a group's offset from the source cluster to the target; `None` if copying of the
/// partition has not begun. The result is capped at the target's end offset. A group that switches
/// too early therefore rereads records instead of skipping any.
pub(crate) fn translate(
    migration: &Migration,
    plan: &Plan,
    partition: &TopicPartition,
    offset: i64,
) -> Option<i64> {
    let planned = plan
        .partitions
        .get(partition)
        .filter(|planned| matches!(planned.status, Status::Copying | Status::Switched))?;
    let offset = offset.min(planned.source.end);
    let translated = migration
        .offset_map(partition)?
        .translate(migration.source.side, offset);
    Some(translated.min(planned.target.end))
}

/// The offsets that consumer groups had in a migration's target cluster after the last offset sync,
/// by group and partition.
#[derive(Default)]
pub(crate) struct SyncedOffsets(BTreeMap<(String, TopicPartition), i64>);

impl SyncedOffsets {
    /// Commits each group's translated source offsets in the target cluster, unless the group has
    /// members there.
    pub(crate) async fn sync(
        &mut self,
        migration: &Migration,
        plan: &Plan,
        groups: &[Group],
    ) -> Result<()> {
        let target = &migration.target;
        let mut commits = Vec::new();
        self.delete_stale(migration, plan, groups).await;
        for group in groups.iter().filter(|group| !group.runs_in_target) {
            let mut offsets = Vec::new();
            for (partition, committed) in &group.source {
                let Some(wanted) = translate(migration, plan, partition, committed.offset) else {
                    continue;
                };
                let wanted = wanted.max(plan.partitions[partition].target.start);
                let key = (group.id.clone(), partition.clone());
                let actual = group.target.get(partition);
                let verified = migration.state.verified_positions.get(&key);
                let agreed = self
                    .0
                    .get(&key)
                    .or(verified.map(|offsets| &offsets[target.side as usize]))
                    .copied();

                let is_switched = plan.is_target_in_use;
                if actual.is_some_and(|actual| {
                    (actual.offset, &actual.metadata) == (wanted, &committed.metadata)
                }) {
                    self.0.insert(key, wanted);
                } else if should_commit(
                    wanted,
                    actual.map(|actual| actual.offset),
                    agreed,
                    is_switched,
                ) {
                    offsets.push((
                        partition.clone(),
                        CommittedOffset::new(wanted).with_metadata(&committed.metadata),
                    ));
                }
            }

            if !offsets.is_empty() {
                commits.push((group, offsets));
            }
        }

        concurrently(
            commits
                .iter()
                .map(|(group, offsets)| commit(target, group, offsets)),
        )
        .await?;

        for (group, offsets) in commits {
            self.0.extend(
                offsets
                    .into_iter()
                    .map(|(partition, at)| ((group.id.clone(), partition), at.offset)),
            );
        }
        Ok(())
    }

    /// Deletes from the target cluster the group offsets that this run has set and the source no
    /// longer has.
    async fn delete_stale(&mut self, migration: &Migration, plan: &Plan, groups: &[Group]) {
        let target = &migration.target;
        let known = groups
            .iter()
            .map(|group| (&group.id, &group.source))
            .into_map();
        let stale = self.0.extract_if(.., |(group, at), _| {
            !known
                .get(group)
                .is_some_and(|offsets| offsets.contains_key(at))
                && !plan.unavailable.contains_key(&*at.topic)
                && !plan.may_be_switched(migration, &at.topic)
        });

        for (group, agreed) in grouped(stale.map(|((group, at), offset)| (group, (at, offset)))) {
            let actual = target
                .admin
                .list_group_offsets(&group)
                .await
                .unwrap_or_default();
            let unchanged = agreed.into_iter().filter(|(at, offset)| {
                actual
                    .get(at)
                    .is_some_and(|committed| committed.offset == *offset)
            });
            let partitions = Vec::from_iter(
                unchanged
                    .map(|(at, _)| at)
                    .filter(|at| plan.partitions.contains_key(at)),
            );
            if !partitions.is_empty()
                && let Err(error) = target.admin.delete_group_offsets(&group, &partitions).await
            {
                tracing::warn!("{}", group_offsets_error(target, "delete", &group, error));
            }
        }
    }
}

/// Decides whether to replace a group's offset in the target cluster, `actual`, with its translated
/// source offset, `wanted`. `agreed` is the offset last synchronised. While `actual` still equals
/// it, the answer is yes; otherwise the offset is never lowered. Once clients have switched to the
/// target, an offset reset made there is kept too.
fn should_commit(wanted: i64, actual: Option<i64>, agreed: Option<i64>, is_switched: bool) -> bool {
    actual == agreed || actual <= Some(wanted) && !(is_switched && agreed == Some(wanted))
}

fn is_share_group(group: &GroupListing) -> bool {
    group.group_type == "share"
}

/// Returns whether the group's state shows that it has members. Returns false for brokers before
/// Kafka 2.6, which report no state.
fn has_members(group: &GroupListing) -> bool {
    !["", "empty", "dead"].contains(&&*group.state.to_lowercase())
}

/// Fetches a consumer group's committed offsets or a share group's start offsets. A missing group
/// has none.
async fn offsets(cluster: &Cluster, group: Option<&GroupListing>) -> Result<Offsets> {
    let Some(group) = group else {
        return Ok(Offsets::new());
    };
    let id = &group.group_id;
    let offsets = if is_share_group(group) {
        cluster
            .retry(async || share_offsets(cluster, id).await)
            .await
    } else {
        cluster.admin.list_group_offsets(id).await
    };
    match offsets {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Offsets::new()),
        offsets => offsets.map_err(|error| group_offsets_error(cluster, "read", id, error)),
    }
}

/// Commits offsets on behalf of an inactive group. If a member has joined meanwhile, the broker
/// rejects the commit, which is not treated as an error.
async fn commit(
    cluster: &Cluster,
    group: &Group,
    offsets: &[(TopicPartition, CommittedOffset)],
) -> Result<()> {
    let outcome = if group.is_share_group {
        cluster
            .retry(async || commit_share_offsets(cluster, &group.id, offsets).await)
            .await
    } else {
        cluster.admin.alter_group_offsets(&group.id, offsets).await
    };
    outcome.or_else(|error| match error.code() {
        // A member has joined since the groups were listed.
        Some(
            ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress | ErrorCode::NonEmptyGroup,
        ) => Ok(()),
        _ => Err(group_offsets_error(cluster, "commit", &group.id, error)),
    })
}

/// Builds the error for a failure to read or commit a group's offsets, with advice.
fn group_offsets_error(
    cluster: &Cluster,
    verb: &str,
    group: &str,
    error: ottla_kafka::Error,
) -> crate::Error {
    cluster.error_context(format!("{verb} the offsets of the group {group:?}"))(error)
        .with_advice("Pass --exclude-groups to leave it out.")
}

/// Finds the broker that coordinates `group`, with a FindCoordinator request.
async fn coordinator(cluster: &Cluster, group: &str) -> RequestResult<Destination> {
    let request = FindCoordinatorRequest {
        key: group.into(),
        ..Default::default()
    };
    let response = cluster.call(Destination::Any, (1, 3), request).await?;
    check(response.error_code, None).map(|()| Destination::Node(response.node_id))
}

/// Fetches a share group's start offset in each partition that has one.
async fn share_offsets(cluster: &Cluster, group: &str) -> RequestResult<Offsets> {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: group.into(),
        topics: None,
    }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let mut offsets = Offsets::new();

    for group in cluster
        .call(coordinator(cluster, group).await?, (0, 1), request)
        .await?
        .groups
    {
        check(group.error_code, group.error_message.as_ref())?;
        for topic in group.topics {
            for found in topic.partitions {
                check(found.error_code, found.error_message.as_ref())?;
                let partition = TopicPartition::new(&topic.topic_name, found.partition_index);
                if found.start_offset >= 0 {
                    offsets.insert(partition, CommittedOffset::new(found.start_offset));
                }
            }
        }
    }
    Ok(offsets)
}

/// Sets a share group's start offsets in `cluster` with an AlterShareGroupOffsets request.
async fn commit_share_offsets(
    cluster: &Cluster,
    group: &str,
    offsets: &[(TopicPartition, CommittedOffset)],
) -> RequestResult<()> {
    let partitions = offsets.iter().map(|(at, committed)| {
        let entry = AlterShareGroupOffsetsRequestPartition {
            partition_index: at.partition,
            start_offset: committed.offset,
        };
        (at.topic.clone(), entry)
    });
    let topics =
        grouped(partitions).map(
            |(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic {
                topic_name,
                partitions,
            },
        );
    let request = AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };

    let response = cluster
        .call(coordinator(cluster, group).await?, (0, 0), request)
        .await?;
    check(response.error_code, response.error_message.as_ref())?;
    let mut results = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    results.try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_position_that_the_migration_has_set_is_rewound() {
        assert!(should_commit(3, None, None, false) && should_commit(3, Some(2), None, false));
        assert!(should_commit(3, Some(9), Some(9), true));
        assert!(
            !should_commit(3, Some(9), None, false) && !should_commit(3, Some(9), Some(3), false)
        );
        assert!(!should_commit(3, Some(0), Some(3), true));
    }
}

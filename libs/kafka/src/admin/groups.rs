//! Groups, their members and their committed offsets.

use std::collections::BTreeMap;

use ottla_base::ids::grouped;
use ottla_client::{Destination, assigned_partitions};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Admin, Route};
use crate::error::check;
use crate::{CommittedOffset, Error, TopicPartition};

/// A group's id, type, protocol type and state, from a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupListing {
    /// `group.id`
    pub group_id: String,
    /// `classic`, `consumer`, `share` or `streams`; empty from brokers before 3.8.
    pub group_type: String,
    /// Such as `consumer` or `connect`; empty for a group that only holds offsets.
    pub protocol_type: String,
    /// Such as `Stable` or `Empty`.
    pub state: String,
}

/// A classic or consumer group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// `classic` or `consumer`.
    pub group_type: String,
    /// Such as `Stable` or `Empty`.
    pub state: String,
    /// The name of its assignor.
    pub assignor: String,
    /// Its members.
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDescription {
    /// The member's id within the group.
    pub member_id: String,
    /// `group.instance.id`
    pub instance_id: Option<String>,
    /// `client.id`
    pub client_id: String,
    /// The address that it connects from.
    pub host: String,
    /// Its partitions; none for a member that is not a consumer.
    pub assignment: Vec<TopicPartition>,
}

impl Admin {
    /// Lists the groups of all running brokers that the user may describe, in the order of their
    /// ids.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if one of those brokers gives no response.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, Error> {
        let give_up = self.call_deadline();
        let mut groups = BTreeMap::new();
        for broker in self.describe_cluster().await?.brokers {
            let route = Route::To(Destination::Node(broker.id));
            let listed = self.request_with_deadline(
                give_up,
                route,
                (0, 5),
                ListGroupsRequest::default(),
                |response| check(response.error_code, None).map(|()| response.groups),
            );
            groups.extend(listed.await?.into_iter().map(|group| {
                let listing = GroupListing {
                    group_id: group.group_id.to_string(),
                    group_type: group.group_type.to_lowercase(),
                    protocol_type: group.protocol_type.into(),
                    state: group.group_state.into(),
                };
                (group.group_id, listing)
            }));
        }
        Ok(groups.into_values().collect())
    }

    /// Returns the state and the members of a classic or consumer group.
    ///
    /// # Errors
    /// [`Error::Refused`] with `GroupIdNotFound`, also for share and streams groups.
    pub async fn describe_group(&self, group_id: &str) -> Result<GroupDescription, Error> {
        match self.describe_consumer_group(group_id).await {
            Err(Error::Refused(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion, _)) => {
                self.describe_classic_group(group_id).await
            }
            described => described,
        }
    }

    /// Describes a group that uses the consumer protocol (KIP-848), by sending
    /// ConsumerGroupDescribe.
    async fn describe_consumer_group(&self, group_id: &str) -> Result<GroupDescription, Error> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group_id.into()],
            ..Default::default()
        };
        self.request(Route::group(group_id), (0, 1), request, |response| {
            let group = response
                .groups
                .into_iter()
                .next()
                .ok_or(ErrorCode::GroupIdNotFound)?;
            check(group.error_code, group.error_message.as_ref())?;

            let members = group.members.into_iter().map(|member| {
                let topics = member.assignment.topic_partitions.iter();
                MemberDescription {
                    assignment: topics
                        .flat_map(|topic| {
                            TopicPartition::each(&topic.topic_name, &topic.partitions)
                        })
                        .collect(),
                    member_id: member.member_id.into(),
                    instance_id: member.instance_id.map(String::from),
                    client_id: member.client_id.into(),
                    host: member.client_host.into(),
                }
            });

            let state = group.group_state.into();
            let assignor = group.assignor_name.into();
            Ok(GroupDescription {
                group_type: "consumer".into(),
                state,
                assignor,
                members: members.collect(),
            })
        })
        .await
    }

    async fn describe_classic_group(&self, group_id: &str) -> Result<GroupDescription, Error> {
        let request = DescribeGroupsRequest {
            groups: vec![group_id.into()],
            ..Default::default()
        };
        self.request(Route::group(group_id), (0, 6), request, |response| {
            let group = response
                .groups
                .into_iter()
                .next()
                .ok_or(ErrorCode::GroupIdNotFound)?;
            check(group.error_code, group.error_message.as_ref())?;

            // Brokers before 4.0 report an unknown group as `Dead`.
            if group.group_state == "Dead" {
                return Err(Error::refused_for(group_id, ErrorCode::GroupIdNotFound));
            }

            let members = group.members.into_iter().map(|member| {
                let partitions = (group.protocol_type == "consumer")
                    .then(|| assigned_partitions(&member.member_assignment));
                let partitions = partitions.into_iter().flatten();
                MemberDescription {
                    assignment: partitions.collect(),
                    member_id: member.member_id.into(),
                    instance_id: member.group_instance_id.map(String::from),
                    client_id: member.client_id.into(),
                    host: member.client_host.into(),
                }
            });

            let state = group.group_state.into();
            let assignor = group.protocol_data.into();
            Ok(GroupDescription {
                group_type: "classic".into(),
                state,
                assignor,
                members: members.collect(),
            })
        })
        .await
    }

    /// Deletes a group with its offsets.
    ///
    /// # Errors
    /// [`Error::Refused`] with `NonEmptyGroup` or `GroupIdNotFound`.
    pub async fn delete_group(&self, group_id: &str) -> Result<(), Error> {
        let request = DeleteGroupsRequest {
            groups_names: vec![group_id.into()],
        };
        self.request(Route::group(group_id), (0, 2), request, |response| {
            response
                .results
                .iter()
                .try_for_each(|result| check(result.error_code, None))
        })
        .await
    }

    /// Returns all committed offsets of a group. The map is empty if the group does not exist.
    ///
    /// # Errors
    /// Only those of [every call](Self).
    pub async fn list_group_offsets(
        &self,
        group_id: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        self.fetch_offsets(group_id, None, false).await
    }

    /// Fetches a group's committed offsets for `partitions`, or all of them if that is `None`.
    /// Partitions without a commit are left out. `require_stable` asks the broker not to return
    /// offsets while a transactional commit of them is pending.
    pub(crate) async fn fetch_offsets(
        &self,
        group_id: &str,
        partitions: Option<&[TopicPartition]>,
        require_stable: bool,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let topics = partitions.map(|partitions| {
            let topics = grouped(partitions.iter().map(|at| (at.topic.clone(), at.partition)));
            topics
                .map(|(name, partition_indexes)| OffsetFetchRequestTopic {
                    name,
                    partition_indexes,
                })
                .collect()
        });
        let request = OffsetFetchRequest {
            group_id: group_id.into(),
            topics,
            require_stable,
            ..Default::default()
        };
        self.request(
            Route::group(group_id),
            (if require_stable { 7 } else { 2 }, 7),
            request,
            |response| {
                check(response.error_code, None)?;
                let mut offsets = BTreeMap::new();
                for topic in &response.topics {
                    for found in &topic.partitions {
                        let partition =
                            check_partition(&topic.name, found.partition_index, found.error_code)?;
                        let offset = CommittedOffset::new(found.committed_offset)
                            .with_leader_epoch(found.committed_leader_epoch)
                            .with_metadata(found.metadata.as_deref().unwrap_or_default());
                        if offset.offset >= 0 {
                            offsets.insert(partition, offset);
                        }
                    }
                }
                Ok(offsets)
            },
        )
        .await
    }

    /// Sets committed offsets of a group that has no members, and creates the group if need be.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UnknownMemberId` if it has members. With `UnknownTopicOrPartition`
    /// for a partition that does not exist; the other offsets are set then.
    pub async fn alter_group_offsets(
        &self,
        group_id: &str,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<(), Error> {
        let entries = offsets.iter().map(|(partition, at)| {
            let entry = OffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: at.offset,
                committed_leader_epoch: at.leader_epoch,
                committed_metadata: Some(at.metadata.clone()),
                ..Default::default()
            };
            (partition.topic.clone(), entry)
        });
        let topics = grouped(entries).map(|(name, partitions)| OffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: group_id.into(),
            topics: topics.collect(),
            ..Default::default()
        };

        self.request(Route::group(group_id), (2, 9), request, |response| {
            for topic in &response.topics {
                for result in &topic.partitions {
                    check_partition(&topic.name, result.partition_index, result.error_code)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Deletes a group's committed offsets of some partitions.
    ///
    /// # Errors
    /// [`Error::Refused`] with `GroupIdNotFound`. With `GroupSubscribedToTopic` for a topic that a
    /// member reads; the other offsets are deleted then.
    pub async fn delete_group_offsets(
        &self,
        group_id: &str,
        partitions: &[TopicPartition],
    ) -> Result<(), Error> {
        let entries = partitions.iter().map(|at| {
            (
                at.topic.clone(),
                OffsetDeleteRequestPartition {
                    partition_index: at.partition,
                },
            )
        });
        let topics = grouped(entries)
            .map(|(name, partitions)| OffsetDeleteRequestTopic { name, partitions });
        let request = OffsetDeleteRequest {
            group_id: group_id.into(),
            topics: topics.collect(),
        };
        self.request(Route::group(group_id), (0, 0), request, |response| {
            check(response.error_code, None)?;
            for topic in &response.topics {
                for result in &topic.partitions {
                    check_partition(&topic.name, result.partition_index, result.error_code)?;
                }
            }
            Ok(())
        })
        .await
    }
}

/// Checks a partition's error code from a response. Returns the partition if there is no error, and
/// otherwise an error that names it.
pub(super) fn check_partition(
    topic: &Str,
    partition: i32,
    code: i16,
) -> Result<TopicPartition, Error> {
    let partition = TopicPartition::new(topic.detached(), partition);
    match ErrorCode::of(code) {
        ErrorCode::None => Ok(partition),
        code => Err(Error::refused_for(partition, code)),
    }
}

//! The monitor's requests to coordinators: for groups, for members, and for the offsets that cannot
//! be read from `__consumer_offsets`.

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Instant, Timestamp};
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::{Reply, assigned_partitions};
use ottla_protocol::Str;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ListGroupsRequest, ListGroupsResponse, OffsetFetchRequest, OffsetFetchResponse,
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse,
};

use super::{Monitor, RequestPurpose};
use crate::tracker::Partition;
use crate::{Membership, Owner};

/// Groups of other protocols, such as Connect's workers, consume nothing.
const PROTOCOL_TYPES: [&str; 4] = ["", "consumer", "share", "streams"];

/// The kind of a request in flight to a group coordinator.
#[derive(Debug)]
pub(super) enum GroupRequest {
    List,
    ClassicMembers,
    ConsumerMembers,
    StreamsMembers,
    ShareMembers,
    ShareOffsets,
    Offsets(String),
}

/// The group memberships and offsets that coordinators have reported.
#[derive(Debug, Default)]
pub(super) struct Groups {
    known: BTreeMap<String, Membership>,
    /// The brokers that have not listed their groups in this round.
    silent: BTreeSet<i32>,
    /// The offsets polled in this round. A share group's offsets come with the lag that it reports.
    polled: Vec<(String, BTreeMap<Partition, (i64, Option<i64>)>)>,
    /// For each polled group, the commit metadata of one of its offsets.
    metadata: Vec<(String, Str)>,
}

/// A member's host and client id, and its partitions.
type Member = (Str, Str, Vec<TopicPartition>);

impl Monitor {
    /// Rediscovers the consumer groups by sending ListGroups to every broker. The known
    /// coordinators are cleared, since the responses show which broker now coordinates each group.
    pub(super) fn list_groups(&mut self, now: Instant) {
        for group in self.groups.known.values_mut() {
            group.coordinator = None;
        }
        self.groups.silent = self.session.cluster().brokers.keys().copied().into_set();

        for broker in self.groups.silent.clone() {
            self.send_request(
                now,
                broker,
                RequestPurpose::Groups(GroupRequest::List),
                (0, 5),
                ListGroupsRequest::default(),
            );
        }
    }

    /// Refreshes the lag monitor's view of the groups. It forgets deleted groups and asks the
    /// coordinators for the other groups' members. It also requests any committed offsets that it
    /// cannot read from `__consumer_offsets`.
    pub(super) fn refresh_groups(&mut self, now: Instant) {
        // A group whose coordinator cannot answer stays as it was last seen.
        let is_complete = self.groups.silent.is_empty() && self.session.is_ready();
        let topic = &self.offsets_topic;
        self.groups.known.retain(|id, group| {
            let is_chosen = self.chosen.is_empty() || self.chosen.contains(id);
            is_chosen && (group.coordinator.is_some() || !is_complete || topic.is_offline(id))
        });

        let mut with_members = BTreeMap::<_, Vec<Str>>::new();
        let mut shares = BTreeMap::<_, Vec<_>>::new();
        let mut unread = Vec::new();
        for (id, group) in &self.groups.known {
            let Some(broker) = group.coordinator else {
                continue;
            };
            if group.members > 0 {
                with_members
                    .entry((broker, group.group_type.clone()))
                    .or_default()
                    .push(id.into());
            }

            if group.group_type == "share" {
                let all_topics = DescribeShareGroupOffsetsRequestGroup {
                    group_id: id.into(),
                    topics: None,
                };
                shares.entry(broker).or_default().push(all_topics);
            } else if !topic.sees_all_commits(id) {
                unread.push((broker, id.clone()));
            }
        }

        for ((broker, group_type), group_ids) in with_members {
            self.describe(now, broker, &group_type, group_ids);
        }
        for (broker, groups) in shares {
            self.send_request(
                now,
                broker,
                RequestPurpose::Groups(GroupRequest::ShareOffsets),
                (0, 1),
                DescribeShareGroupOffsetsRequest { groups },
            );
        }

        for (broker, id) in unread {
            let request = OffsetFetchRequest {
                group_id: id.as_str().into(),
                topics: None,
                ..Default::default()
            };
            self.send_request(
                now,
                broker,
                RequestPurpose::Groups(GroupRequest::Offsets(id)),
                (2, 7),
                request,
            );
        }
    }

    /// Asks the coordinator `broker` for the members of groups, with the describe API that fits
    /// `group_type`.
    fn describe(&mut self, now: Instant, broker: i32, group_type: &str, group_ids: Vec<Str>) {
        match group_type {
            "consumer" => {
                let request = ConsumerGroupDescribeRequest {
                    group_ids,
                    ..Default::default()
                };
                self.send_request(
                    now,
                    broker,
                    RequestPurpose::Groups(GroupRequest::ConsumerMembers),
                    (0, 1),
                    request,
                );
            }
            "streams" => {
                let request = StreamsGroupDescribeRequest {
                    group_ids,
                    ..Default::default()
                };
                self.send_request(
                    now,
                    broker,
                    RequestPurpose::Groups(GroupRequest::StreamsMembers),
                    (0, 0),
                    request,
                );
            }
            "share" => {
                let request = ShareGroupDescribeRequest {
                    group_ids,
                    ..Default::default()
                };
                self.send_request(
                    now,
                    broker,
                    RequestPurpose::Groups(GroupRequest::ShareMembers),
                    (1, 1),
                    request,
                );
            }
            _ => {
                let request = DescribeGroupsRequest {
                    groups: group_ids,
                    ..Default::default()
                };
                self.send_request(
                    now,
                    broker,
                    RequestPurpose::Groups(GroupRequest::ClassicMembers),
                    (0, 6),
                    request,
                );
            }
        }
    }

    /// Updates the lag tracker with the consumer group descriptions and committed offsets from the
    /// latest poll of the cluster.
    pub(super) fn update_tracked_groups(&mut self, now: Timestamp) {
        self.tracker.describe(self.groups.known.clone());
        for (id, offsets) in std::mem::take(&mut self.groups.polled) {
            self.tracker.record_polled_offsets(now, &id, offsets);
        }
        for (id, metadata) in std::mem::take(&mut self.groups.metadata) {
            self.tracker.update_commit_interval(&id, &metadata);
        }
        self.tracker
            .retain_unlisted(|id| self.offsets_topic.sees_all_commits(id));
    }
}

impl Groups {
    /// Updates the monitored groups from `broker`'s reply to `question`, a request for groups,
    /// members or offsets. A failed request changes nothing.
    pub(super) fn handle_reply(&mut self, broker: i32, question: GroupRequest, reply: &Reply) {
        _ = match question {
            GroupRequest::List => reply
                .decode()
                .map(|response| self.record_listed_groups(broker, response)),
            GroupRequest::ClassicMembers => reply
                .decode()
                .map(|response| self.record_classic_groups(response)),
            GroupRequest::ConsumerMembers => reply
                .decode()
                .map(|response| self.record_consumer_groups(response)),
            GroupRequest::StreamsMembers => reply
                .decode()
                .map(|response| self.record_streams_groups(response)),
            GroupRequest::ShareMembers => reply
                .decode()
                .map(|response| self.take_share_members(response)),
            GroupRequest::ShareOffsets => reply
                .decode()
                .map(|response| self.record_share_offsets(response)),
            GroupRequest::Offsets(id) => reply
                .decode()
                .map(|response| self.record_offsets(id, &response)),
        };
    }

    /// Records the groups in a broker's ListGroups response, with their type, state and
    /// coordinator.
    fn record_listed_groups(&mut self, broker: i32, response: ListGroupsResponse) {
        if response.error_code == 0 {
            self.silent.remove(&broker);
        }

        for ListedGroup {
            group_id,
            protocol_type,
            group_state,
            group_type,
        } in response.groups
        {
            if !PROTOCOL_TYPES.contains(&protocol_type.as_str()) {
                continue;
            }

            let group = self.known.entry(group_id.to_string()).or_default();
            group.group_type = if group_type.is_empty() {
                "classic".into()
            } else {
                group_type.to_lowercase()
            };
            group.coordinator = Some(broker);
            group.has_had_members = !protocol_type.is_empty();

            if group_state == "Empty" || group_state == "Dead" {
                group.members = 0;
                group.owners = BTreeMap::new();
            } else {
                group.members = group.members.max(1);
            }
            group.state = group_state.to_string();
        }
    }

    /// Records the members and assignments of classic groups from a DescribeGroups response.
    fn record_classic_groups(&mut self, response: DescribeGroupsResponse) {
        for group in response
            .groups
            .into_iter()
            .filter(|group| group.error_code == 0)
        {
            let members = group.members.into_iter();
            let members = members.map(|member| {
                (
                    member.client_host,
                    member.client_id,
                    assigned_partitions(&member.member_assignment),
                )
            });
            self.set_members(&group.group_id, &group.group_state, members);
        }
    }

    /// Records the members and assignments of groups that use the consumer protocol.
    fn record_consumer_groups(&mut self, response: ConsumerGroupDescribeResponse) {
        for group in response
            .groups
            .into_iter()
            .filter(|group| group.error_code == 0)
        {
            let members = group.members.into_iter().map(|member| {
                let topics = member
                    .assignment
                    .topic_partitions
                    .iter()
                    .map(|topic| (&topic.topic_name, &topic.partitions));
                (member.client_host, member.client_id, flatten(topics))
            });
            self.set_members(&group.group_id, &group.group_state, members);
        }
    }

    /// Records the members of each described streams group, with the partitions that they consume.
    /// The partitions follow from their active tasks: task `0_3` consumes partition 3 of every
    /// source topic of subtopology 0.
    fn record_streams_groups(&mut self, response: StreamsGroupDescribeResponse) {
        for group in response
            .groups
            .into_iter()
            .filter(|group| group.error_code == 0)
        {
            let subtopologies = group
                .topology
                .and_then(|topology| topology.subtopologies)
                .unwrap_or_default();
            let members = group.members.into_iter().map(|member| {
                let topics = member.assignment.active_tasks.iter().flat_map(|tasks| {
                    let own = subtopologies
                        .iter()
                        .filter(|subtopology| subtopology.subtopology_id == tasks.subtopology_id);
                    let sources = own.flat_map(|subtopology| {
                        subtopology.source_topics.iter().chain(
                            subtopology
                                .repartition_source_topics
                                .iter()
                                .map(|topic| &topic.name),
                        )
                    });
                    sources.map(|topic| (topic, &tasks.partitions))
                });
                (member.client_host, member.client_id, flatten(topics))
            });
            self.set_members(&group.group_id, &group.group_state, members);
        }
    }

    /// Records the state and members of each share group in the response. No member is recorded as
    /// a partition's owner, since members share the partitions.
    fn take_share_members(&mut self, response: ShareGroupDescribeResponse) {
        for group in response
            .groups
            .into_iter()
            .filter(|group| group.error_code == 0)
        {
            self.set_members(
                &group.group_id,
                &group.group_state,
                group.members.iter().map(|_| Member::default()),
            );
        }
    }

    /// Updates a known group's state, its member count and the owner of each of its partitions.
    fn set_members(
        &mut self,
        id: &str,
        state: &str,
        members: impl ExactSizeIterator<Item = Member>,
    ) {
        let Some(group) = self.known.get_mut(id) else {
            return;
        };
        group.state = state.to_owned();
        group.members = members.len();
        group.owners.clear();

        for (member, (host, client_id, partitions)) in members.enumerate() {
            let owner = Owner {
                host: host.to_string(),
                client_id: client_id.to_string(),
                member,
            };
            let owned = partitions.into_iter().map(
                |TopicPartition {
                     topic,
                     partition: index,
                 }| ((topic.to_string(), index), owner.clone()),
            );
            group.owners.extend(owned);
        }
    }

    /// Records each share group's start offsets and lags from the response. Skips a group that has
    /// any error.
    fn record_share_offsets(&mut self, response: DescribeShareGroupOffsetsResponse) {
        for group in response.groups.iter().filter(|group| group.error_code == 0) {
            let all = group.topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(move |partition| (&topic.topic_name, partition))
            });

            if all.clone().all(|(_, partition)| partition.error_code == 0) {
                let offsets = all
                    .filter(|(_, partition)| partition.start_offset >= 0)
                    .map(|(topic, partition)| {
                        (
                            (topic.to_string(), partition.partition_index),
                            (
                                partition.start_offset,
                                Some(partition.lag).filter(|lag| *lag >= 0),
                            ),
                        )
                    });
                self.polled
                    .push((group.group_id.to_string(), offsets.into_map()));
            }
        }
    }

    /// Records the committed offsets and commit metadata of group `id` from an OffsetFetch
    /// response.
    fn record_offsets(&mut self, id: String, response: &OffsetFetchResponse) {
        let all = response.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(move |partition| (&topic.name, partition))
        });
        let offsets = all
            .filter(|(_, partition)| partition.error_code == 0 && partition.committed_offset >= 0);
        self.metadata.extend(
            offsets
                .clone()
                .find_map(|(_, partition)| Some((id.clone(), partition.metadata.clone()?))),
        );

        let offsets = offsets.map(|(topic, partition)| {
            (
                (topic.to_string(), partition.partition_index),
                (partition.committed_offset, None),
            )
        });
        if response.error_code == 0 {
            self.polled.push((id, offsets.into_map()));
        }
    }
}

/// Expands each topic's list of partition indexes into `(topic, index)` pairs.
fn flatten<'a>(topics: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>) -> Vec<TopicPartition> {
    topics
        .flat_map(|(topic, indexes)| {
            indexes
                .iter()
                .map(|index| TopicPartition::new(topic.clone(), *index))
        })
        .collect()
}

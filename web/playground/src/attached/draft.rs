//! [`Draft`]: collects a cluster's answers until they form a complete view.

use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::tree::BTreeMap;
use ottla_client::{Failure, Reply, assigned_partitions};
use ottla_protocol::messages::{
    DescribeClusterResponse, DescribeGroupsResponse, DescribeLogDirsResponse,
    DescribeQuorumResponse, FetchResponse, ListGroupsResponse, MetadataResponse,
    OffsetFetchResponse,
};
use ottla_protocol::{Records, Str};
use ottla_tools::partitions::{ByLeader, offsets};

use crate::view::{CELLS_MAX, TOPICS_MAX, read_cells};
use crate::{
    BrokerView, CellView, GroupView, MemberView, OffsetView, PartitionView, ReplicaView, TopicView,
    View,
};

/// The most groups that are described.
const GROUPS_MAX: usize = 50;

/// Partitions to read from a leader by their topics: index, and the first offset that is wanted.
type FetchOffsets = SmallMap<Str, Vec<(i32, i64)>>;

/// The state of a remote cluster, collected from polling responses until a complete `View` can be
/// built.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    brokers: Vec<BrokerView>,
    topics: Vec<TopicView>,
    pub leaders: ByLeader,
    /// Brokers that serve.
    pub alive: Vec<i32>,
    /// Groups, and the coordinator of each.
    pub groups: Vec<(i32, Str)>,
    group_views: Vec<GroupView>,
    /// Each partition's log start offset and high watermark.
    ends: BTreeMap<TopicPartition, (i64, i64)>,
    /// Each replica's log end offset, as its broker last reported it.
    own_ends: BTreeMap<(i32, TopicPartition), i64>,
    /// Each partition's newest records, with its end offset when they were fetched.
    tails: BTreeMap<TopicPartition, (i64, Vec<CellView>)>,
}

impl Draft {
    /// Fills in the brokers and topics of the cluster view being built, from the responses to
    /// Metadata, DescribeCluster and DescribeQuorum.
    pub(crate) fn take_cluster(&mut self, replies: &[Reply]) -> Result<(), Failure> {
        let [metadata, cluster, quorum] = replies else {
            return Ok(());
        };
        let metadata: MetadataResponse = metadata.decode()?;
        let active = quorum.decode::<DescribeQuorumResponse>()?.topics;
        let active = active
            .first()
            .and_then(|topic| topic.partitions.first())
            .map(|quorum| quorum.leader_id);
        self.alive = metadata
            .brokers
            .iter()
            .map(|broker| broker.node_id)
            .collect();

        self.brokers = cluster
            .decode::<DescribeClusterResponse>()?
            .brokers
            .iter()
            .map(|broker| BrokerView {
                id: broker.broker_id,
                is_running: !broker.is_fenced,
                is_fenced: broker.is_fenced,
                controller: active == Some(broker.broker_id),
                port: u16::try_from(broker.port).unwrap_or(0),
                ..BrokerView::default()
            })
            .collect();

        self.brokers.sort_unstable_by_key(|broker| broker.id);
        self.topics = metadata
            .topics
            .iter()
            .filter_map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| PartitionView {
                    index: partition.partition_index,
                    leader: partition.leader_id,
                    leader_epoch: partition.leader_epoch,
                    replicas: partition
                        .replica_nodes
                        .iter()
                        .map(|broker| ReplicaView {
                            broker: *broker,
                            ..ReplicaView::default()
                        })
                        .collect(),
                    isr: partition.isr_nodes.clone(),
                });
                Some(TopicView {
                    name: topic.name.as_ref()?.to_string(),
                    id: topic.topic_id.to_string(),
                    internal: topic.is_internal,
                    partitions: partitions.collect(),
                })
            })
            .collect();

        self.topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        self.topics.truncate(TOPICS_MAX);
        self.leaders = ByLeader::new();
        for topic in &mut self.topics {
            topic
                .partitions
                .sort_unstable_by_key(|partition| partition.index);
            for partition in topic
                .partitions
                .iter()
                .filter(|partition| self.alive.contains(&partition.leader))
            {
                self.leaders
                    .entry(partition.leader)
                    .or_default()
                    .push(TopicPartition {
                        topic: topic.name.as_str().into(),
                        partition: partition.index,
                    });
            }
        }
        Ok(())
    }

    /// Updates the view of a real cluster with its partitions' and replicas' offsets, and its group
    /// ids. `replies` must start with each leader's ListOffsets response for the earliest offsets,
    /// then for the latest. Each broker's DescribeLogDirs and ListGroups responses follow as a
    /// pair.
    pub(crate) fn take_offsets(&mut self, replies: &[Reply]) -> Result<(), Failure> {
        let (begins, rest) = replies.split_at(self.leaders.len().min(replies.len()));
        let (ends, of_brokers) = rest.split_at(self.leaders.len().min(rest.len()));
        let begins = offsets(begins)?;
        self.ends = BTreeMap::new();
        for (place, end) in offsets(ends)? {
            if let (Some(Ok(begin)), Ok(end)) = (begins.get(&place), end) {
                self.ends.insert(place, (*begin, end));
            }
        }

        self.tails.retain(|place, _| self.ends.contains_key(place));
        self.own_ends
            .retain(|(_, place), _| self.ends.contains_key(place));
        self.groups = Vec::new();
        for (broker, replies) in self.alive.iter().zip(of_brokers.chunks(2)) {
            let [directories, groups] = replies else {
                continue;
            };
            let directories: DescribeLogDirsResponse = directories.decode()?;
            for topic in directories
                .results
                .iter()
                .flat_map(|directory| &directory.topics)
            {
                for partition in topic
                    .partitions
                    .iter()
                    .filter(|partition| !partition.is_future_key)
                {
                    let place =
                        TopicPartition::new(topic.name.detached(), partition.partition_index);
                    let end = self
                        .ends
                        .get(&place)
                        .map_or(0, |(_, end)| end - partition.offset_lag);
                    self.own_ends.insert((*broker, place), end);
                }
            }

            let groups: ListGroupsResponse = groups.decode()?;
            self.groups.extend(
                groups
                    .groups
                    .iter()
                    .map(|group| (*broker, group.group_id.detached())),
            );
        }
        self.groups.truncate(GROUPS_MAX);
        Ok(())
    }

    /// Plans the fetches that refresh the newest records shown for a real cluster. For each
    /// leader's id, it returns the partitions and the offsets to fetch from. Partitions that are
    /// empty, or whose end offset is unchanged, are skipped.
    pub(crate) fn unread(&self) -> Vec<(i32, FetchOffsets)> {
        let mut all = Vec::new();
        for (leader, partitions) in &self.leaders {
            let mut wanted = FetchOffsets::new();
            for place in partitions {
                let Some((begin, end)) = self.ends.get(place) else {
                    continue;
                };
                let is_known = self.tails.get(place).is_some_and(|(known, _)| known == end);
                if begin < end && !is_known {
                    wanted
                        .or_default(place.topic.clone())
                        .push((place.partition, (end - CELLS_MAX).max(*begin)));
                }
            }

            if !wanted.is_empty() {
                all.push((*leader, wanted));
            }
        }
        all
    }

    /// Adds a real cluster's newest records and consumer groups to the view being built. `replies`
    /// must begin with one Fetch response for each entry of [`unread`](Self::unread). Then comes a
    /// pair of DescribeGroups and OffsetFetch responses for each group.
    pub(crate) fn take_records(&mut self, replies: &[Reply]) -> Result<(), Failure> {
        let (tails, of_groups) = replies.split_at(self.unread().len().min(replies.len()));
        for reply in tails {
            for topic in &reply.decode::<FetchResponse>()?.responses {
                for partition in &topic.partitions {
                    let place =
                        TopicPartition::new(topic.topic.detached(), partition.partition_index);
                    let (Some((begin, end)), Records::Bytes(bytes)) =
                        (self.ends.get(&place), &partition.records)
                    else {
                        continue;
                    };
                    let mut cells = Vec::new();
                    read_cells(bytes, (end - CELLS_MAX).max(*begin), &mut cells);
                    cells.retain(|cell| cell.offset < *end);
                    self.tails.insert(place, (*end, cells));
                }
            }
        }

        self.group_views = Vec::new();
        for replies in of_groups.chunks(2) {
            let [described, committed] = replies else {
                continue;
            };
            let described = described.decode()?;
            let committed = committed.decode()?;
            self.group_views.extend(self.group(&described, &committed));
        }
        self.group_views.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Ok(())
    }

    /// Builds a group's view from its description and committed offsets. Returns `None` if the
    /// description is missing or has an error.
    fn group(
        &self,
        described: &DescribeGroupsResponse,
        committed: &OffsetFetchResponse,
    ) -> Option<GroupView> {
        let group = described
            .groups
            .first()
            .filter(|group| group.error_code == 0)?;
        let members = group.members.iter().map(|member| MemberView {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: assigned_partitions(&member.member_assignment)
                .into_iter()
                .map(
                    |TopicPartition {
                         topic,
                         partition: index,
                     }| (topic.to_string(), index),
                )
                .collect(),
        });

        let mut offsets = Vec::new();
        for topic in &committed.topics {
            for partition in topic
                .partitions
                .iter()
                .filter(|partition| partition.committed_offset >= 0)
            {
                let committed = partition.committed_offset;
                let index = partition.partition_index;
                let end = self
                    .ends
                    .get(&TopicPartition {
                        topic: topic.name.clone(),
                        partition: index,
                    })
                    .map_or(committed, |(_, end)| *end);
                offsets.push(OffsetView {
                    topic: topic.name.to_string(),
                    partition: index,
                    committed,
                    position: None,
                    log_end: end,
                    lag: (end - committed).max(0),
                });
            }
        }

        Some(GroupView {
            id: group.group_id.to_string(),
            state: group.group_state.to_string(),
            generation: -1,
            protocol: group.protocol_data.to_string(),
            members: members.collect(),
            offsets,
        })
    }

    /// Builds the playground's view of the attached real cluster from the responses collected so
    /// far.
    pub(crate) fn draw(&self) -> View {
        let mut topics = self.topics.clone();
        for topic in &mut topics {
            for partition in &mut topic.partitions {
                let place =
                    ottla_base::ids::TopicPartition::new(topic.name.as_str(), partition.index);
                let (begin, end) = self.ends.get(&place).copied().unwrap_or_default();
                let cells = self
                    .tails
                    .get(&place)
                    .map(|(_, cells)| cells.as_slice())
                    .unwrap_or_default();

                for replica in &mut partition.replicas {
                    let own_end = self
                        .own_ends
                        .get(&(replica.broker, place.clone()))
                        .copied()
                        .unwrap_or(begin);
                    *replica = ReplicaView {
                        broker: replica.broker,
                        log_start_offset: begin,
                        high_watermark: end.min(own_end),
                        log_end_offset: own_end,
                        last_stable_offset: end.min(own_end),
                        cells: cells
                            .iter()
                            .filter(|cell| cell.offset < own_end)
                            .cloned()
                            .collect(),
                        cells_from: (end - CELLS_MAX).max(begin),
                    };
                }
            }
        }

        View {
            brokers: self.brokers.clone(),
            topics,
            groups: self.group_views.clone(),
            ..View::default()
        }
    }
}

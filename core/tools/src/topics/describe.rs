//! `kafka-topics --describe`: fetches partitions, settings and reassignments, and prints them.

use std::collections::VecDeque;

use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_client::{Destination, Failure, Reply};
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_topic_partitions_request::{
    Cursor, DescribeTopicPartitionsRequest, TopicRequest,
};
use ottla_protocol::messages::{
    DescribeConfigsResponse, DescribeTopicPartitionsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, MetadataRequest, MetadataResponse,
    metadata_request::MetadataRequestTopic,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::Next;
use super::options::{Command, Only};
use crate::ToolCx;
use crate::admin::Admin;
use crate::failure::{Refusal, refusal};

/// The resource type of topics in DescribeConfigs.
const RESOURCE_TOPIC: i8 = 2;
/// The config source of a topic's own overrides.
const SOURCE_TOPIC: i8 = 1;
/// The config source of built-in defaults.
const SOURCE_DEFAULT: i8 = 5;

/// The progress of `kafka-topics --describe`, with the topics, configurations and reassignments
/// fetched so far.
#[derive(Clone, Debug)]
pub(crate) struct Description {
    names: Vec<Str>,
    limit: i32,
    stage: Stage,
    topics: BTreeMap<Str, Topic>,
    configs: BTreeMap<Str, Vec<Setting>>,
    /// Adding and removing replicas of partitions that are being reassigned.
    moving: BTreeMap<(Str, i32), (Vec<i32>, Vec<i32>)>,
}

/// The data that `kafka-topics --describe` is fetching: partitions first, then configs, then
/// ongoing reassignments.
#[derive(Clone, Debug)]
enum Stage {
    Partitions {
        cursor: Option<Cursor>,
    },
    /// For a broker that does not know DescribeTopicPartitions.
    Metadata,
    Configs,
    Reassignments,
}

/// A topic's id and partitions, as collected for `--describe`.
#[derive(Clone, Debug, Default)]
struct Topic {
    id: Uuid,
    partitions: VecDeque<Partition>,
}

/// A partition's leader, replicas, ISR and eligible leader replicas, as `--describe` prints them.
#[derive(Clone, Debug, Default)]
struct Partition {
    index: i32,
    leader: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// The eligible leader replicas; `None` if the broker does not report them.
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
}

/// A topic config from DescribeConfigs: its name, value and source.
#[derive(Clone, Debug)]
struct Setting {
    name: Str,
    value: Str,
    source: i8,
}

impl Description {
    /// Starts describing these topics, with at most `limit` partitions in each response.
    pub(crate) fn new(names: Vec<Str>, limit: i32) -> Self {
        Self {
            names,
            limit,
            stage: Stage::Partitions { cursor: None },
            topics: BTreeMap::new(),
            configs: BTreeMap::new(),
            moving: BTreeMap::new(),
        }
    }

    /// Sends the next request that `kafka-topics --describe` needs: for the topics' partitions,
    /// their configs or the ongoing reassignments.
    pub(crate) fn ask(&self, now: Instant, admin: &mut Admin) {
        match &self.stage {
            Stage::Partitions { cursor } => {
                let topics = self
                    .names
                    .iter()
                    .map(|name| TopicRequest { name: name.clone() });
                let request = DescribeTopicPartitionsRequest {
                    topics: topics.collect(),
                    response_partition_limit: self.limit,
                    cursor: cursor.clone(),
                };
                admin.ask(now, &Destination::Any, (0, 0), request);
            }
            Stage::Metadata => {
                let named = |name: &Str| MetadataRequestTopic {
                    name: Some(name.clone()),
                    ..Default::default()
                };
                let request = MetadataRequest {
                    topics: Some(self.names.iter().map(named).collect()),
                    allow_auto_topic_creation: false,
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (4, 13), request);
            }
            Stage::Configs => {
                let resource = |name: &Str| DescribeConfigsResource {
                    resource_type: RESOURCE_TOPIC,
                    resource_name: name.clone(),
                    configuration_keys: None,
                };
                let request = DescribeConfigsRequest {
                    resources: self.topics.keys().map(resource).collect(),
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (1, 4), request);
            }
            Stage::Reassignments => {
                let request = ListPartitionReassignmentsRequest {
                    topics: None,
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (0, 0), request);
            }
        }
    }

    /// Handles a response for `kafka-topics --describe`, which asks for partitions, configurations
    /// and reassignments in turn. Prints the topics after the last response.
    pub(crate) fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
        reply: &Reply,
    ) -> Result<Next, Refusal> {
        match &self.stage {
            Stage::Partitions { .. } => match reply.decode::<DescribeTopicPartitionsResponse>() {
                Ok(answer) => self.handle_partitions(&answer, command)?,
                Err(Failure::UnsupportedVersion { .. }) => self.stage = Stage::Metadata,
                Err(failure) => return Err(failure.into()),
            },
            Stage::Metadata => {
                self.handle_metadata(&reply.decode()?);
                self.stage = Stage::Configs;
            }
            Stage::Configs => {
                self.handle_configs(&reply.decode()?)?;
                self.stage = Stage::Reassignments;
            }
            Stage::Reassignments => {
                // A broker without this API has no reassignments to report.
                if let Ok(answer) = reply.decode::<ListPartitionReassignmentsResponse>() {
                    self.handle_reassignments(&answer);
                }
                for (name, topic) in &self.topics {
                    self.print(name, topic, command, &mut cx.output.stdout);
                }
                return Ok(Next::Exit);
            }
        }
        Ok(Next::Proceed)
    }

    /// Stores one page of DescribeTopicPartitions results for `kafka-topics --describe`. The tool's
    /// next request is then for the following page or, after the last page, for the topics'
    /// configurations.
    fn handle_partitions(
        &mut self,
        answer: &DescribeTopicPartitionsResponse,
        command: &Command,
    ) -> Result<(), Refusal> {
        for topic in &answer.topics {
            let Some(name) = &topic.name else { continue };
            match ErrorCode::of(topic.error_code) {
                ErrorCode::None => {}
                ErrorCode::UnknownTopicOrPartition if command.if_exists => continue,
                error => return Err(refusal(error, None)),
            }

            let known = self.topics.entry(name.detached()).or_default();
            known.id = topic.topic_id;
            known
                .partitions
                .extend(topic.partitions.iter().map(|partition| {
                    Partition {
                        index: partition.partition_index,
                        leader: partition.leader_id,
                        replicas: partition.replica_nodes.clone(),
                        isr: partition.isr_nodes.clone(),
                        elr: Some(
                            partition
                                .eligible_leader_replicas
                                .clone()
                                .unwrap_or_default(),
                        ),
                        last_known_elr: Some(partition.last_known_elr.clone().unwrap_or_default()),
                    }
                }));
        }

        self.stage = match &answer.next_cursor {
            Some(next) => Stage::Partitions {
                cursor: Some(Cursor {
                    topic_name: next.topic_name.detached(),
                    partition_index: next.partition_index,
                }),
            },
            None => Stage::Configs,
        };
        Ok(())
    }

    /// Stores each topic's partitions from a Metadata response, for `kafka-topics --describe`.
    /// Topics with an error are skipped.
    fn handle_metadata(&mut self, answer: &MetadataResponse) {
        for topic in answer.topics.iter().filter(|topic| topic.error_code == 0) {
            let Some(name) = &topic.name else { continue };
            let partitions = topic.partitions.iter().map(|partition| Partition {
                index: partition.partition_index,
                leader: partition.leader_id,
                replicas: partition.replica_nodes.clone(),
                isr: partition.isr_nodes.clone(),
                elr: None,
                last_known_elr: None,
            });
            let known = Topic {
                id: topic.topic_id,
                partitions: partitions.collect(),
            };
            self.topics.insert(name.detached(), known);
        }
    }

    /// Stores each topic's settings, and skips topics that no longer exist.
    fn handle_configs(&mut self, answer: &DescribeConfigsResponse) -> Result<(), Refusal> {
        for topic in &answer.results {
            match ErrorCode::of(topic.error_code) {
                ErrorCode::None => {}
                ErrorCode::UnknownTopicOrPartition => continue,
                error => return Err(refusal(error, topic.error_message.as_deref())),
            }

            let settings = topic.configs.iter().map(|config| Setting {
                name: config.name.detached(),
                value: config.value.as_ref().map(Str::detached).unwrap_or_default(),
                source: config.config_source,
            });
            self.configs
                .insert(topic.resource_name.detached(), settings.collect());
        }
        Ok(())
    }

    /// Stores the replicas that each partition is adding and removing.
    fn handle_reassignments(&mut self, answer: &ListPartitionReassignmentsResponse) {
        for topic in &answer.topics {
            for partition in &topic.partitions {
                let moving = (
                    partition.adding_replicas.clone(),
                    partition.removing_replicas.clone(),
                );
                self.moving
                    .insert((topic.name.detached(), partition.partition_index), moving);
            }
        }
    }

    /// Appends a topic's summary line and partition lines to `out`, as far as the filter of
    /// `--describe` selects them.
    fn print(&self, name: &Str, topic: &Topic, command: &Command, out: &mut String) {
        let settings = self
            .configs
            .get(name)
            .map(Vec::as_slice)
            .unwrap_or_default();
        let is_old = command.zookeeper.is_some();
        let is_set = |source| {
            if is_old {
                source == SOURCE_TOPIC
            } else {
                source != SOURCE_DEFAULT
            }
        };
        let set: Vec<&Setting> = settings
            .iter()
            .filter(|setting| is_set(setting.source))
            .collect();

        let head = match command.only {
            None => true,
            Some(Only::Overrides) => !set.is_empty(),
            Some(_) => false,
        };
        if head {
            let replicas = topic
                .partitions
                .front()
                .map_or(0, |partition| partition.replicas.len());
            let set: Vec<String> = set
                .iter()
                .map(|setting| format!("{}={}", setting.name, setting.value))
                .collect();
            let count = topic.partitions.len();
            let set = set.join(",");
            out.push_str(&if is_old {
                    format!("Topic:{name}\tPartitionCount:{count}\tReplicationFactor:{replicas}\tConfigs:{set}\n")
                } else {format!(
                    "Topic: {name}\tTopicId: {}\tPartitionCount: {count}\tReplicationFactor: {replicas}\tConfigs: {set}\n",
                    topic.id
                )});
        }

        let min_isr = settings
            .iter()
            .find(|setting| &*setting.name == "min.insync.replicas");
        let min_isr = min_isr
            .and_then(|setting| setting.value.parse().ok())
            .unwrap_or(1);
        for partition in &topic.partitions {
            if self.is_shown(name, partition, command.only, min_isr) {
                self.print_partition(name, partition, command.zookeeper.is_some(), out);
            }
        }
    }

    /// Returns whether a partition passes the filter `only`, such as
    /// `--under-replicated-partitions`.
    fn is_shown(
        &self,
        name: &Str,
        partition: &Partition,
        only: Option<Only>,
        min_isr: usize,
    ) -> bool {
        match only {
            None => true,
            Some(Only::Overrides) => false,
            Some(Only::UnderReplicated) => {
                let adding = self
                    .moving
                    .get(&(name.clone(), partition.index))
                    .map_or(0, |(adding, _)| adding.len());
                partition.replicas.len().saturating_sub(adding) > partition.isr.len()
            }
            Some(Only::Unavailable) => partition.leader < 0,
            Some(Only::UnderMinIsr) => partition.isr.len() < min_isr,
            Some(Only::AtMinIsr) => partition.isr.len() == min_isr,
        }
    }

    /// Appends a partition's line to `out`. `is_old` selects the format of the ZooKeeper-era tool,
    /// which ends after the ISR.
    fn print_partition(&self, name: &Str, partition: &Partition, is_old: bool, out: &mut String) {
        let leader = if partition.leader < 0 {
            "none".to_owned()
        } else {
            partition.leader.to_string()
        };
        out.push_str(&format!(
            "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
            partition.index,
            ids(&partition.replicas),
            ids(&partition.isr)
        ));
        if is_old {
            return out.push('\n');
        }

        if let Some((adding, removing)) = self.moving.get(&(name.clone(), partition.index)) {
            out.push_str(&format!(
                "\tAdding Replicas: {}\tRemoving Replicas: {}",
                ids(adding),
                ids(removing)
            ));
        }

        let elr = |elr: &Option<Vec<i32>>| elr.as_deref().map_or_else(|| "N/A".to_owned(), ids);
        out.push_str(&format!(
            "\tElr: {}\tLastKnownElr: {}\n",
            elr(&partition.elr),
            elr(&partition.last_known_elr)
        ));
    }
}

/// Joins broker ids with commas.
fn ids(brokers: &[i32]) -> String {
    brokers
        .iter()
        .map(i32::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

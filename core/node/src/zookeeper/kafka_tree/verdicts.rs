//! Turns a client's write into controller requests, since Kafka 2.0's tools changed the cluster by
//! writing znodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;
use ottla_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use ottla_protocol::messages::alter_configs_request::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use serde_json::Value;

use super::configs::{
    CLIENT_ID, DEFAULT, IP, MECHANISMS, USER, credential_text, unescaped, upsertion,
};
use super::{Verdict, Write, acls, is_broker_internal, is_directory_znode};
use crate::controller::ControllerRequest;
use crate::metadata::quotas::QuotaEntity;
use crate::metadata::{ConfigResourceType, MetadataImage, TopicImage};
use crate::zookeeper::error::Code;

/// How long the controller may take, in ms.
const TIMEOUT_MS: i32 = 30_000;

/// Decides what a ZooKeeper client's write to a Kafka znode should do, such as become a controller
/// request or simply be stored. The `znode` callback reads other paths, such as the config that a
/// client writes before it creates a topic.
pub(crate) fn verdict(
    image: &MetadataImage,
    write: &Write<'_>,
    znode: &dyn Fn(&str) -> Option<Bytes>,
) -> Verdict {
    let (path, data) = match *write {
        Write::Create { path, data } | Write::SetData { path, data } => (path, data),
        Write::Delete { path } => return decide_deletion(image, path),
    };
    if is_directory_znode(path) && data.is_empty() {
        return Verdict::Plain;
    }
    if let Some(resource) = acls::Resource::at(path) {
        return decide_acls_write(image, &resource, data);
    }

    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let asked = match parts.as_slice() {
        ["brokers", "topics", topic] => decide_topic_write(image, topic, data, znode),
        ["config", "topics", topic] if image.topic(topic).is_none() => Some(Verdict::Plain),
        ["config", "topics", topic] => decide_config_write(ConfigResourceType::Topic, topic, data),
        ["config", "brokers", broker] => decide_config_write(
            ConfigResourceType::Broker,
            if *broker == DEFAULT { "" } else { broker },
            data,
        ),
        // Empty parents, created for the znode that the client writes next.
        ["config", "users", _] | ["config", "users", _, "clients"] if data.is_empty() => {
            Some(Verdict::Plain)
        }
        ["config", "users", user] => {
            decide_client_config_write(image, [(USER, *user)].into_iter(), data)
        }
        ["config", "users", user, "clients", client] => decide_client_config_write(
            image,
            [(USER, *user), (CLIENT_ID, *client)].into_iter(),
            data,
        ),
        ["config", "clients", client] => {
            decide_client_config_write(image, [(CLIENT_ID, *client)].into_iter(), data)
        }
        ["config", "ips", address] => {
            decide_client_config_write(image, [(IP, *address)].into_iter(), data)
        }
        ["admin", "delete_topics", topic] => {
            let topics = vec![DeleteTopicState {
                name: Some((*topic).into()),
                ..Default::default()
            }];
            let request = DeleteTopicsRequest {
                topics,
                timeout_ms: TIMEOUT_MS,
                ..Default::default()
            };
            Some(Verdict::Leave(ControllerRequest::DeleteTopics(request)))
        }
        ["admin", "reassign_partitions"] => decide_reassignment(data),
        ["admin", "preferred_replica_election"] => decide_election(data),
        _ => Some(Verdict::Refuse(Code::NoAuth)),
    };
    asked.unwrap_or(Verdict::Refuse(Code::BadArguments))
}

/// Decides how to handle a ZooKeeper client's request to delete a znode in Kafka's part of the
/// tree. The request may remove a resource's ACLs, proceed as an ordinary deletion, or be refused.
fn decide_deletion(image: &MetadataImage, path: &str) -> Verdict {
    match acls::Resource::at(path) {
        Some(resource) => decide_acls_write(image, &resource, &[]),
        None if is_directory_znode(path) || is_broker_internal(path) => Verdict::Plain,
        // A client cannot cancel a task for the controller by deleting its znode.
        None => Verdict::Refuse(Code::NoAuth),
    }
}

/// Turns a write to an ACL znode into the controller requests that replace the resource's ACLs.
fn decide_acls_write(image: &MetadataImage, resource: &acls::Resource, data: &[u8]) -> Verdict {
    match resource.replace(image, data) {
        Some(requests) if requests.is_empty() && data.is_empty() => Verdict::Plain,
        Some(requests) => Verdict::Ask(requests),
        None => Verdict::Refuse(Code::BadArguments),
    }
}

/// Builds the decision that a client's write to one of Kafka's znodes is carried out by sending
/// `request` to the controller.
fn single_request_verdict(request: ControllerRequest) -> Verdict {
    Verdict::Ask(vec![request])
}

/// Parses a znode's data as JSON; `None` if it is malformed.
fn json(data: &[u8]) -> Option<Value> {
    serde_json::from_slice::<Value>(data).ok()
}

/// Returns a JSON number that fits 32 bits; `None` for any other value.
fn number(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}

/// Parses a JSON array of broker ids.
fn ids(value: &Value) -> Option<Vec<i32>> {
    value.as_array()?.iter().map(number).collect()
}

/// Translates a ZooKeeper client's write of `data` to a topic's znode into a request to create the
/// topic or add partitions. `znode` reads another znode by its path. Returns `None` if the write is
/// malformed or unsupported.
fn decide_topic_write(
    image: &MetadataImage,
    name: &str,
    data: &[u8],
    znode: &dyn Fn(&str) -> Option<Bytes>,
) -> Option<Verdict> {
    let data = json(data)?;
    let Value::Object(members) = data.get("partitions")? else {
        return None;
    };

    // Kafka's controller kept running reassignments there (KIP-455).
    let is_filled =
        |name| matches!(data.get(name), Some(Value::Object(moves)) if !moves.is_empty());
    if is_filled("adding_replicas") || is_filled("removing_replicas") {
        return None;
    }

    let partition =
        |(index, replicas): (&String, &Value)| Some((index.parse().ok()?, ids(replicas)?));
    let placed: BTreeMap<i32, Vec<i32>> = members.iter().map(partition).collect::<Option<_>>()?;
    match image.topic(name) {
        Some(topic) => decide_added_partitions(topic, placed),
        None => {
            let written = znode(&format!("/config/topics/{name}"));
            let configs = written.map_or_else(|| Some(Vec::new()), |data| parse_config(&data))?;
            let assignments = placed.into_iter();
            let topic = CreatableTopic {
                name: name.into(),
                num_partitions: -1,
                replication_factor: -1,
                assignments: assignments
                    .map(|(partition_index, broker_ids)| CreatableReplicaAssignment {
                        partition_index,
                        broker_ids,
                    })
                    .collect(),
                configs: configs
                    .into_iter()
                    .map(|(name, value)| CreatableTopicConfig {
                        name,
                        value: Some(value),
                    })
                    .collect(),
            };

            let request = CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: TIMEOUT_MS,
                validate_only: false,
            };
            Some(single_request_verdict(ControllerRequest::CreateTopics(
                request,
            )))
        }
    }
}

/// Translates a write to a topic's znode into a CreatePartitions request, if the write adds
/// partitions. `placed` is the replica assignment that was written. Returns `None` if it changes or
/// omits an existing partition.
fn decide_added_partitions(
    topic: &TopicImage,
    mut placed: BTreeMap<i32, Vec<i32>>,
) -> Option<Verdict> {
    let count = i32::try_from(placed.len()).ok()?;
    for (index, partition) in &topic.partitions {
        if placed.remove(index)? != partition.replicas {
            return None;
        }
    }

    if placed.is_empty() {
        return Some(Verdict::Ask(Vec::new()));
    }

    let new = placed
        .into_values()
        .map(|broker_ids| CreatePartitionsAssignment { broker_ids });
    let topic = CreatePartitionsTopic {
        name: topic.name.clone(),
        count,
        assignments: Some(new.collect()),
    };
    let request = CreatePartitionsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    Some(single_request_verdict(ControllerRequest::CreatePartitions(
        request,
    )))
}

/// Parses the key-value settings in the data of a Kafka config znode, which has the form
/// `{"version":1,"config":{…}}`.
fn parse_config(data: &[u8]) -> Option<Vec<(Str, Str)>> {
    let data = json(data)?;
    let Value::Object(members) = data.get("config")? else {
        return None;
    };
    members
        .iter()
        .map(|(key, value)| Some((key.as_str().into(), value.as_str()?.into())))
        .collect()
}

/// Translates a write to a config znode into an AlterConfigs request for the controller. The
/// request replaces all settings of the topic or broker, so omitted keys are unset. Returns `None`
/// if the data is malformed or has encrypted passwords, which Ottla cannot decrypt.
fn decide_config_write(kind: ConfigResourceType, name: &str, data: &[u8]) -> Option<Verdict> {
    let configs = parse_config(data)?;
    // Kafka's tool encodes a broker's passwords with `password.encoder.secret`, which is not here.
    if configs
        .iter()
        .any(|(_, value)| value.contains("encryptedPassword:"))
    {
        return None;
    }

    let configs = configs.into_iter();
    let resource = AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: name.into(),
        configs: configs
            .map(|(name, value)| AlterableConfig {
                name,
                value: Some(value),
            })
            .collect(),
    };
    let request = AlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    };
    Some(single_request_verdict(ControllerRequest::AlterConfigs(
        request,
    )))
}

/// Translates a write to the config znode of a user, client id or IP address into controller
/// requests. The requests replace that entity's quotas and, for a user, the SCRAM credentials.
/// `parts` names the entity in pairs of type and percent-encoded name. Returns `None` if the write
/// is malformed.
fn decide_client_config_write<'a>(
    image: &MetadataImage,
    parts: impl Iterator<Item = (&'a str, &'a str)>,
    data: &[u8],
) -> Option<Verdict> {
    let entity = parts.map(|(kind, part)| Some((Str::from(kind), unescaped(part)?)));
    let entity: QuotaEntity = entity.collect::<Option<_>>()?;
    let mut wanted: BTreeMap<Str, Str> = parse_config(data)?.into_iter().into_map();
    let mut requests = take_credential_requests(image, &entity, &mut wanted)?;
    let limits = image.client_quotas.entities.get(&entity);
    let gone = limits
        .into_iter()
        .flat_map(|limits| limits.keys())
        .filter(|key| !wanted.contains_key(*key));
    let mut ops: Vec<OpData> = gone
        .map(|key| OpData {
            key: key.clone(),
            value: 0.0,
            remove: true,
        })
        .collect();

    for (key, value) in &wanted {
        let value = value.trim().parse().ok()?;
        if limits.and_then(|limits| limits.get(key)) != Some(&value) {
            ops.push(OpData {
                key: key.clone(),
                value,
                remove: false,
            });
        }
    }

    if !ops.is_empty() {
        let entity = entity.into_iter();
        let entity = entity
            .map(|(entity_type, entity_name)| EntityData {
                entity_type,
                entity_name,
            })
            .collect();
        let entries = vec![EntryData { entity, ops }];
        let request = AlterClientQuotasRequest {
            entries,
            validate_only: false,
        };
        requests.push(ControllerRequest::AlterClientQuotas(request));
    }
    Some(Verdict::Ask(requests))
}

/// Converts the SCRAM credentials in `wanted`, the new settings of `entity`, into controller
/// requests, and removes them from `wanted`. The controller requires a separate request for each
/// changed credential. Returns `None` if a credential is malformed or `entity` is not a user.
fn take_credential_requests(
    image: &MetadataImage,
    entity: &QuotaEntity,
    wanted: &mut BTreeMap<Str, Str>,
) -> Option<Vec<ControllerRequest>> {
    let user = if entity.len() == 1 {
        entity.get(USER).and_then(Option::as_ref)
    } else {
        None
    };
    let mut requests = Vec::new();

    for (mechanism, key) in MECHANISMS {
        let text = wanted.remove(key);
        let Some(user) = user else {
            if text.is_some() {
                return None;
            }
            continue;
        };

        let mut request = AlterUserScramCredentialsRequest::default();
        match (image.scram.get(&(mechanism, user.clone())), text) {
            (Some(known), Some(text)) if credential_text(known) == *text => continue,
            (None, None) => continue,
            (_, Some(text)) => request.upsertions.push(upsertion(user, mechanism, &text)?),
            (Some(_), None) => {
                request.deletions.push(ScramCredentialDeletion {
                    name: user.clone(),
                    mechanism,
                });
            }
        }
        requests.push(ControllerRequest::AlterUserScramCredentials(request));
    }
    Some(requests)
}

/// Parses `{"partitions":[{"topic":…,"partition":…}]}` and groups the entries by topic. Each is
/// returned as its partition index and its whole JSON object.
fn parse_partitions(data: &[u8]) -> Option<BTreeMap<Str, Vec<(i32, Value)>>> {
    let mut topics: BTreeMap<Str, Vec<(i32, Value)>> = BTreeMap::new();
    let document = json(data)?;
    for item in document.get("partitions")?.as_array()? {
        let place = (number(item.get("partition")?)?, item.clone());
        topics
            .entry(item.get("topic")?.as_str()?.into())
            .or_default()
            .push(place);
    }
    Some(topics)
}

/// Turns the JSON of a reassignment znode into an AlterPartitionReassignments request; `None` if it
/// is malformed.
fn decide_reassignment(data: &[u8]) -> Option<Verdict> {
    let mut topics = Vec::new();
    for (name, partitions) in parse_partitions(data)? {
        let one = |(partition_index, item): (i32, Value)| {
            Some(ReassignablePartition {
                partition_index,
                replicas: Some(ids(item.get("replicas")?)?),
            })
        };
        let partitions = partitions.into_iter().map(one).collect::<Option<_>>()?;
        topics.push(ReassignableTopic { name, partitions });
    }

    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics,
        ..Default::default()
    };
    Some(single_request_verdict(
        ControllerRequest::AlterPartitionReassignments(request),
    ))
}

/// Turns the JSON of a preferred replica election znode into an ElectLeaders request; `None` if it
/// is malformed.
fn decide_election(data: &[u8]) -> Option<Verdict> {
    let topics = parse_partitions(data)?
        .into_iter()
        .map(|(topic, partitions)| {
            let partitions: BTreeSet<i32> =
                partitions.into_iter().map(|(index, _)| index).into_set();
            TopicPartitions {
                topic,
                partitions: partitions.into_iter().collect(),
            }
        });
    let request = ElectLeadersRequest {
        election_type: 0,
        topic_partitions: Some(topics.collect()),
        timeout_ms: TIMEOUT_MS,
    };
    Some(Verdict::Leave(ControllerRequest::ElectLeaders(request)))
}

//! From metadata to znodes, with the JSON that Kafka 2.0 wrote.

use std::collections::BTreeMap;

use serde_json::json;

use super::configs::{DEFAULT, of_clients};
use super::{Change, ControllerZnodes, acls, unapplied};
use crate::metadata::{
    BrokerRegistration, ConfigResource, ConfigResourceType, MetadataDelta, MetadataImage,
    PartitionRegistration, Published, TopicImage,
};

/// Znodes that Kafka 2.0's brokers made at their start, for others to write below.
const ROOTS: [&str; 12] = [
    "/admin/delete_topics",
    "/brokers/ids",
    "/brokers/seqid",
    "/brokers/topics",
    "/config/brokers",
    "/config/changes",
    "/config/clients",
    "/config/topics",
    "/config/users",
    "/consumers",
    "/isr_change_notification",
    "/log_dir_event_notification",
];
/// Names of the security protocols, by their numbers.
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// Returns the changes that update Kafka's znodes from the metadata `before` to `after`. If
/// `before` is `None`, the changes write every znode.
pub(crate) fn changes(
    before: Option<&MetadataImage>,
    after: &Published,
    controller: ControllerZnodes,
) -> Vec<Change> {
    let image = &after.image;
    let empty = MetadataImage::default();
    let everything = MetadataDelta::everything(image);
    let mut changes = Vec::new();
    let (before, delta) = match before {
        Some(before) => (before, &after.delta),
        None => {
            changes.extend(ROOTS.map(|path| put(path, String::new())));
            let id = json!(image.cluster_id);
            changes.push(put(
                "/cluster/id",
                format!(r#"{{"version":"1","id":{id}}}"#),
            ));
            (&empty, &everything)
        }
    };

    changes.extend(controller.changes());
    for id in &delta.brokers_changed {
        let path = format!("/brokers/ids/{id}");
        changes.push(match image.broker(*id).filter(|broker| !broker.fenced) {
            Some(broker) => put(path, registration_json(broker)),
            None => Change::Remove { path },
        });
    }

    for name in delta.topics_deleted.values() {
        changes.extend(["brokers", "config"].map(|root| Change::Remove {
            path: format!("/{root}/topics/{name}"),
        }));
    }

    for (id, partitions) in &delta.partitions_changed {
        if let Some(topic) = image.topic_by_id(*id) {
            topic_changes(before, topic, partitions.iter().copied(), &mut changes);
        }
    }

    for id in &delta.topics_created {
        if let Some(topic) = image.topic_by_id(*id) {
            changes.push(put_config(
                image,
                ConfigResource::new(ConfigResourceType::Topic, topic.name.clone()),
            ));
        }
    }

    changes.extend(
        delta
            .configs_changed
            .iter()
            .filter_map(|resource| config_change(image, resource)),
    );
    if delta.client_quotas_changed || delta.scram_changed {
        client_changes(before, image, &mut changes);
    }
    if reassignments_changed(before, image, delta) {
        changes.push(reassignments_change(image));
    }

    if delta.acls_changed {
        changes.extend(acls::changes(before, image));
    }
    unapplied::mark(&mut changes);
    changes
}

/// Tells whether a reassignment has begun, ended or changed.
fn reassignments_changed(
    before: &MetadataImage,
    after: &MetadataImage,
    delta: &MetadataDelta,
) -> bool {
    let is_moving = |image: &MetadataImage, topic, partition| {
        image
            .partition(topic, partition)
            .is_some_and(PartitionRegistration::is_reassigning)
    };
    let changed = delta
        .partitions_changed
        .iter()
        .flat_map(|(id, all)| all.iter().map(move |one| (*id, *one)));
    let deleted = delta
        .topics_deleted
        .keys()
        .filter_map(|id| before.topic_by_id(*id));
    changed
        .into_iter()
        .any(|(topic, one)| is_moving(before, topic, one) || is_moving(after, topic, one))
        || deleted
            .flat_map(|topic| topic.partitions.values())
            .any(PartitionRegistration::is_reassigning)
}

/// Builds the change that creates a znode or sets its data.
pub(super) fn put(path: impl Into<String>, data: String) -> Change {
    Change::Put {
        path: path.into(),
        data: data.into(),
    }
}

/// Returns the JSON of a broker's znode. Its timestamp is 0, since the metadata has none.
fn registration_json(broker: &BrokerRegistration) -> String {
    let protocol = |number: i16| {
        usize::try_from(number)
            .ok()
            .and_then(|number| PROTOCOLS.get(number).copied())
    };
    let protocols = broker.endpoints.iter().map(|endpoint| {
        format!(
            "{}:{}",
            json!(endpoint.name),
            json!(protocol(endpoint.security_protocol).unwrap_or_default())
        )
    });

    let addresses = broker.endpoints.iter();
    let addresses =
        addresses.map(|one| json!(format!("{}://{}:{}", one.name, one.host, one.port)).to_string());
    let plain = broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.security_protocol == 0);
    let (host, port) = plain.map_or((json!(null), -1), |one| {
        (json!(one.host), i32::from(one.port))
    });
    let rack = broker
        .rack
        .as_ref()
        .map_or_else(String::new, |rack| format!(r#""rack":{},"#, json!(rack)));
    format!(
        r#"{{"listener_security_protocol_map":{{{}}},"endpoints":[{}],{rack}"jmx_port":-1,"host":{host},"timestamp":"0","port":{port},"version":4}}"#,
        protocols.collect::<Vec<_>>().join(","),
        addresses.collect::<Vec<_>>().join(",")
    )
}

/// Appends to `changes` an update of the state znode of each of `partitions`. The topic's own znode
/// is updated too if the topic is new or its replica assignment differs from `before`.
fn topic_changes(
    before: &MetadataImage,
    topic: &TopicImage,
    partitions: impl Iterator<Item = i32>,
    changes: &mut Vec<Change>,
) {
    let old = before.topic_by_id(topic.id);
    let mut is_placed_anew = old.is_none();
    let mut states = Vec::new();
    for index in partitions {
        let Some(partition) = topic.partitions.get(&index) else {
            continue;
        };
        let known = old.and_then(|old| old.partitions.get(&index));
        is_placed_anew |= known.is_none_or(|known| known.replicas != partition.replicas);

        // The metadata does not record the controller epoch of an election.
        let state = format!(
            r#"{{"controller_epoch":1,"leader":{},"version":1,"leader_epoch":{},"isr":{}}}"#,
            partition.leader,
            partition.leader_epoch,
            json_array(&partition.isr)
        );
        states.push(put(
            format!("/brokers/topics/{}/partitions/{index}/state", topic.name),
            state,
        ));
    }

    if is_placed_anew {
        let partitions = topic.partitions.iter();
        let partitions =
            partitions.map(|(index, one)| format!(r#""{index}":{}"#, json_array(&one.replicas)));
        let partitions = partitions.collect::<Vec<_>>().join(",");
        let data = format!(r#"{{"version":1,"partitions":{{{partitions}}}}}"#);
        changes.push(put(format!("/brokers/topics/{}", topic.name), data));
    }
    changes.append(&mut states);
}

/// Formats ids as a JSON array.
fn json_array(ids: &[i32]) -> String {
    format!(
        "[{}]",
        ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
    )
}

/// Returns the change that updates a topic's or broker's config znode from the metadata. Returns
/// `None` for a deleted topic, and for other resource types, which never had such a znode.
fn config_change(image: &MetadataImage, resource: &ConfigResource) -> Option<Change> {
    let has_any = image.configs.resources.contains_key(resource);
    match ConfigResourceType::from_code(resource.kind)? {
        ConfigResourceType::Topic if image.topic(&resource.name).is_some() => {
            Some(put_config(image, resource.clone()))
        }
        ConfigResourceType::Broker if has_any => Some(put_config(image, resource.clone())),
        ConfigResourceType::Broker => Some(Change::Remove {
            path: config_path(resource),
        }),
        _ => None,
    }
}

/// Returns the path of the znode under `/config` that holds a topic's or broker's settings.
fn config_path(resource: &ConfigResource) -> String {
    match resource.kind == ConfigResourceType::Topic.code() {
        true => format!("/config/topics/{}", resource.name),
        false if resource.name.is_empty() => format!("/config/brokers/{DEFAULT}"),
        false => format!("/config/brokers/{}", resource.name),
    }
}

/// Builds the change that writes a resource's settings to its znode under `/config`.
fn put_config(image: &MetadataImage, resource: ConfigResource) -> Change {
    let values = image.visible_configs(&resource);
    put(config_path(&resource), config_text(&values))
}

/// Formats settings as the JSON of a config znode.
fn config_text(values: &BTreeMap<String, String>) -> String {
    let values = values
        .iter()
        .map(|(key, value)| format!("{}:{}", json!(key), json!(value)));
    format!(
        r#"{{"version":1,"config":{{{}}}}}"#,
        values.collect::<Vec<_>>().join(",")
    )
}

/// Appends to `changes` the updates that bring the configuration znodes of users and clients from
/// the metadata image `before` to `after`.
fn client_changes(before: &MetadataImage, after: &MetadataImage, changes: &mut Vec<Change>) {
    let old = of_clients(before);
    let new = of_clients(after);
    for path in old.keys().filter(|path| !new.contains_key(*path)) {
        let below = format!("{path}/");
        // A znode with children is only emptied, so that they stay.
        changes.push(
            if new
                .range(below.clone()..)
                .next()
                .is_some_and(|(other, _)| other.starts_with(&below))
            {
                put(path.clone(), config_text(&BTreeMap::new()))
            } else {
                Change::Remove { path: path.clone() }
            },
        );
    }

    let is_new =
        |(path, values): &(&String, &BTreeMap<String, String>)| old.get(*path) != Some(*values);
    changes.extend(
        new.iter()
            .filter(is_new)
            .map(|(path, values)| put(path.clone(), config_text(values))),
    );
}

/// Returns the change to the znode of running reassignments, which exists only while there are any.
fn reassignments_change(image: &MetadataImage) -> Change {
    let path = "/admin/reassign_partitions".to_owned();
    let mut moving = Vec::new();
    for topic in image.topics_by_name() {
        for (index, partition) in topic
            .partitions
            .iter()
            .filter(|(_, partition)| partition.is_reassigning())
        {
            let replicas = partition
                .replicas
                .iter()
                .filter(|id| !partition.removing_replicas.contains(id));
            let replicas = json_array(&replicas.copied().collect::<Vec<_>>());
            let topic = json!(topic.name);
            moving.push(format!(
                r#"{{"topic":{topic},"partition":{index},"replicas":{replicas}}}"#
            ));
        }
    }

    if moving.is_empty() {
        Change::Remove { path }
    } else {
        Change::Put {
            path,
            data: format!(r#"{{"version":1,"partitions":[{}]}}"#, moving.join(",")).into(),
        }
    }
}

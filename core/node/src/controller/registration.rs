//! A node's registration at startup: as requests, or as records in a single-node cluster.

use ottla_base::rng::Rng;
use ottla_protocol::messages::{BrokerRegistrationRequest, broker_registration_request};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, RegisterBrokerRecord,
    RegisterControllerRecord, register_broker_record, register_controller_record,
};
use ottla_protocol::{Str, Uuid};

use crate::config::BrokerConfig;
use crate::metadata::features::{
    METADATA_VERSION, OTTLA_VERSION, SOFTWARE_PREFIX, SUPPORTED, SYNCS,
};
use crate::metadata::topics::NO_LEADER;
use crate::metadata::{MetadataImage, MetadataVersion, PartitionRegistration};
use crate::quorum::format::controller_endpoints;

const UNFENCED: i8 = -1;

/// Returns the record with which the quorum's only voter re-registers itself as a controller on
/// start-up. The list is empty if `metadata.version` has no controller registrations.
pub(crate) fn register_controller_again(
    image: &MetadataImage,
    config: &BrokerConfig,
    incarnation_id: Uuid,
) -> Vec<MetadataRecord> {
    let is_kept = config.process_roles.controller
        && image
            .features
            .metadata_version()
            .has_controller_registrations();
    is_kept
        .then(|| register_controller(config, incarnation_id).into())
        .into_iter()
        .collect()
}

/// Returns the records that register and unfence a cluster's only broker at startup, with `offset`
/// as its broker epoch. Each of its partitions gets a new leader epoch, because unsynced records
/// may have been lost. A partition outside the online `directories` gets no leader.
pub(crate) fn register(
    image: &MetadataImage,
    config: &BrokerConfig,
    directories: &[Uuid],
    rng: &mut Rng,
    offset: i64,
) -> Vec<MetadataRecord> {
    let version = image.features.metadata_version();
    let mut records: Vec<MetadataRecord> =
        vec![register_broker(config, version, directories, rng.uuid(), offset).into()];
    let unfence = BrokerRegistrationChangeRecord {
        broker_id: config.node_id,
        broker_epoch: offset,
        fenced: UNFENCED,
        ..BrokerRegistrationChangeRecord::default()
    };
    records.push(unfence.into());
    records.extend(restore_leaderships(image, config, directories));
    records
}

/// Builds the metadata records that make a single-node cluster's broker lead its partitions again
/// after a restart. Partitions in offline log directories lose their leader instead.
fn restore_leaderships(
    image: &MetadataImage,
    config: &BrokerConfig,
    online: &[Uuid],
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let node_id = config.node_id;
    let are_all_online = online.len() == config.log_dirs.len();
    let has_elr = image.features.has_eligible_leader_replicas();
    for topic in image.topics.by_id.values() {
        for (index, partition) in &topic.partitions {
            let directory = if are_all_online {
                None
            } else {
                partition.directory_of(node_id)
            };
            let is_offline = directory.is_some_and(|directory| !online.contains(&directory));
            let change = if is_offline {
                leaderless_change(partition, node_id, has_elr)
            } else {
                take_lead(partition, node_id)
            };

            if let Some(change) = change {
                records.push(
                    PartitionChangeRecord {
                        partition_id: *index,
                        topic_id: topic.id,
                        ..change
                    }
                    .into(),
                );
            }
        }
    }
    records
}

/// Builds the record that makes this node the partition's leader again, or returns `None` if it may
/// not lead. An eligible leader replica (KIP-966) may lead if the ISR is empty, as Kafka leaves it
/// once the last broker has stopped.
fn take_lead(partition: &PartitionRegistration, node_id: i32) -> Option<PartitionChangeRecord> {
    let change = PartitionChangeRecord {
        leader: node_id,
        ..PartitionChangeRecord::default()
    };
    if partition.leader == node_id
        || partition.leader == NO_LEADER && partition.isr.contains(&node_id)
    {
        return Some(change);
    }

    let is_eligible =
        partition.elr.contains(&node_id) || partition.last_known_elr.contains(&node_id);
    if partition.leader != NO_LEADER || !partition.isr.is_empty() || !is_eligible {
        return None;
    }

    let others = partition
        .elr
        .iter()
        .copied()
        .filter(|id| *id != node_id)
        .collect();
    Some(PartitionChangeRecord {
        isr: Some(vec![node_id]),
        eligible_leader_replicas: Some(others),
        last_known_elr: Some(Vec::new()),
        ..change
    })
}

/// Builds the record that leaves a partition leaderless because its log directory on `node_id` is
/// offline; `None` if nothing changes. If that replica is the ISR's only member, it stays there or,
/// with `has_elr`, becomes an eligible leader replica (KIP-966).
fn leaderless_change(
    partition: &PartitionRegistration,
    node_id: i32,
    has_elr: bool,
) -> Option<PartitionChangeRecord> {
    let change = PartitionChangeRecord {
        leader: NO_LEADER,
        ..PartitionChangeRecord::default()
    };
    if has_elr && partition.isr == [node_id] {
        let eligible = partition
            .elr
            .iter()
            .copied()
            .filter(|id| *id != node_id)
            .chain([node_id])
            .collect();
        return Some(PartitionChangeRecord {
            isr: Some(Vec::new()),
            eligible_leader_replicas: Some(eligible),
            ..change
        });
    }
    (partition.leader == node_id).then_some(change)
}

/// Lists the features that this build supports, each with its lowest and highest level.
fn features(config: &BrokerConfig) -> impl Iterator<Item = (Str, i16, i16)> {
    let metadata = (
        METADATA_VERSION,
        MetadataVersion::MINIMUM.level(),
        MetadataVersion::LATEST.level(),
    );
    let software = config
        .software_version
        .map(|version| (format!("{SOFTWARE_PREFIX}{version}").into(), 0, 0));
    SUPPORTED
        .into_iter()
        .chain([metadata])
        .map(|(name, min, max)| (name.into(), min, max))
        .chain(software)
}

/// Builds this controller's registration record.
pub(crate) fn register_controller(
    config: &BrokerConfig,
    incarnation_id: Uuid,
) -> RegisterControllerRecord {
    let protocol = |name: &str| {
        let listener = config
            .listeners
            .iter()
            .find(|listener| listener.name == *name);
        listener.map_or(0, |listener| listener.security_protocol.id())
    };
    RegisterControllerRecord {
        controller_id: config.node_id,
        incarnation_id,
        zk_migration_ready: false,
        end_points: controller_endpoints(config)
            .into_iter()
            .map(
                |(name, host, port)| register_controller_record::ControllerEndpoint {
                    security_protocol: protocol(&name),
                    name,
                    host,
                    port,
                },
            )
            .collect(),
        features: features(config)
            .map(|(name, min_supported_version, max_supported_version)| {
                register_controller_record::ControllerFeature {
                    name,
                    min_supported_version,
                    max_supported_version,
                }
            })
            .collect(),
    }
}

/// The identity with which one run of a broker process registers: its incarnation id, log
/// directories and previous broker epoch.
#[derive(Clone, Debug)]
pub struct Incarnation {
    /// Identifies this run of the broker.
    pub incarnation_id: Uuid,
    /// The ids of the usable log directories.
    pub directories: Vec<Uuid>,
    /// The broker epoch of the last run if that stopped cleanly; otherwise −1.
    pub(crate) previous_epoch: i64,
}

/// Builds this broker's BrokerRegistration request.
pub(crate) fn registration_request(
    image: &MetadataImage,
    config: &BrokerConfig,
    me: &Incarnation,
) -> BrokerRegistrationRequest {
    let version = image.features.metadata_version();
    let record = register_broker(config, version, &me.directories, me.incarnation_id, -1);
    let listeners =
        record
            .end_points
            .into_iter()
            .map(|endpoint| broker_registration_request::Listener {
                name: endpoint.name,
                host: endpoint.host,
                port: endpoint.port,
                security_protocol: endpoint.security_protocol,
            });

    let features =
        record
            .features
            .into_iter()
            .map(|feature| broker_registration_request::Feature {
                name: feature.name,
                min_supported_version: feature.min_supported_version,
                max_supported_version: feature.max_supported_version,
            });
    BrokerRegistrationRequest {
        broker_id: config.node_id,
        cluster_id: image.cluster_id.clone(),
        incarnation_id: me.incarnation_id,
        listeners: listeners.collect(),
        features: features.collect(),
        rack: record.rack,
        log_dirs: me.directories.clone(),
        previous_broker_epoch: me.previous_epoch,
        ..BrokerRegistrationRequest::default()
    }
}

/// Builds the record that registers this broker, still fenced.
fn register_broker(
    config: &BrokerConfig,
    version: MetadataVersion,
    directories: &[Uuid],
    incarnation_id: Uuid,
    broker_epoch: i64,
) -> RegisterBrokerRecord {
    let end_points =
        config
            .advertised_listeners
            .iter()
            .map(|listener| register_broker_record::BrokerEndpoint {
                name: listener.name.as_str().into(),
                host: if listener.host.is_empty() {
                    "localhost".into()
                } else {
                    listener.host.as_str().into()
                },
                port: listener.port,
                security_protocol: listener.security_protocol.id(),
            });

    let syncs = config.syncs_batches().then_some(SYNCS);
    let own = [OTTLA_VERSION].into_iter().chain(syncs);
    let features = features(config).chain(own.map(|name| (name.into(), 0, 0)));
    let features = features.map(|(name, min_supported_version, max_supported_version)| {
        register_broker_record::BrokerFeature {
            name,
            min_supported_version,
            max_supported_version,
        }
    });
    RegisterBrokerRecord {
        broker_id: config.node_id,
        is_migrating_zk_broker: false,
        incarnation_id,
        broker_epoch,
        end_points: end_points.collect(),
        features: features.collect(),
        rack: config.broker_rack.as_deref().map(Into::into),
        fenced: true,
        in_controlled_shutdown: false,
        log_dirs: if version.has_directories() {
            directories.to_vec()
        } else {
            Vec::new()
        },
        cordoned_log_dirs: version.has_cordoned_directories().then(Vec::new),
    }
}

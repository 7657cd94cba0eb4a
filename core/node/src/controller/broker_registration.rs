//! BrokerRegistration (KIP-631, KIP-858, KIP-966).

use ottla_base::time::Instant;
use ottla_base::tree::BTreeSet;
use ottla_base::tree::IntoTree as _;
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Listener};
use ottla_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{RegisterBrokerRecord, register_broker_record};

use super::cluster::Cluster;
use super::heartbeats::Heartbeats;
use super::leadership::{self, Restart};
use crate::metadata::BrokerRegistration;
use crate::metadata::features::{KRAFT_VERSION, METADATA_VERSION, WAS_SYNCED};
use crate::metadata::goals::Goals;
use crate::metadata::topics::is_reserved_directory;

/// Handles BrokerRegistration, and returns the records to write and the response. A new incarnation
/// starts fenced, with `next_offset` as its epoch, and is removed from all ISRs. Unless it stopped
/// cleanly, it is removed from the eligible leader replicas too.
pub(crate) fn broker_registration(
    cluster: Cluster<'_>,
    heartbeats: &mut Heartbeats,
    kraft_version: i16,
    now: Instant,
    next_offset: i64,
    request: &BrokerRegistrationRequest,
) -> (Vec<MetadataRecord>, BrokerRegistrationResponse) {
    if let Err(error) = validate_registration(cluster, heartbeats, kraft_version, now, request) {
        let response = BrokerRegistrationResponse {
            error_code: error.code(),
            ..BrokerRegistrationResponse::default()
        };
        return (Vec::new(), response);
    }

    let registered = cluster.image.broker(request.broker_id);
    let amended = registered.filter(|broker| broker.incarnation_id == request.incarnation_id);
    let restart = restart_of(cluster, registered, request);
    let (mut records, was_synced) = match amended {
        Some(broker) => (Vec::new(), broker.was_synced()),
        None => (
            leadership::replace(cluster, request.broker_id, restart),
            restart != Restart::Lossy && registered.is_some_and(BrokerRegistration::syncs),
        ),
    };
    let was_synced = was_synced.then(|| register_broker_record::BrokerFeature {
        name: WAS_SYNCED.into(),
        min_supported_version: 0,
        max_supported_version: 0,
    });

    let broker_epoch = amended.map_or(next_offset, |broker| broker.epoch);
    let at = i64::try_from(records.len())
        .unwrap_or(i64::MAX)
        .saturating_add(next_offset);
    heartbeats.register(request.broker_id, broker_epoch, at);

    let has_directories = cluster.image.features.metadata_version().has_directories();
    let record = RegisterBrokerRecord {
        broker_id: request.broker_id,
        is_migrating_zk_broker: false,
        incarnation_id: request.incarnation_id,
        broker_epoch,
        end_points: request.listeners.iter().map(end_point).collect(),
        features: request
            .features
            .iter()
            .map(|feature| register_broker_record::BrokerFeature {
                name: feature.name.detached(),
                min_supported_version: feature.min_supported_version,
                max_supported_version: feature.max_supported_version,
            })
            .chain(was_synced)
            .collect(),
        rack: request.rack.as_ref().map(|rack| rack.detached()),
        fenced: amended.is_none_or(|broker| broker.fenced),
        in_controlled_shutdown: amended.is_some_and(|broker| broker.in_controlled_shutdown),
        log_dirs: if has_directories {
            request.log_dirs.clone()
        } else {
            Vec::new()
        },
        cordoned_log_dirs: None,
    };

    records.push(record.into());
    let response = BrokerRegistrationResponse {
        throttle_time_ms: 0,
        error_code: 0,
        broker_epoch,
    };
    (records, response)
}

/// Judges what a broker has kept of its records since its last registration.
fn restart_of(
    cluster: Cluster<'_>,
    last: Option<&BrokerRegistration>,
    request: &BrokerRegistrationRequest,
) -> Restart {
    // Older request versions lack the previous epoch, so the shutdown counts as unclean. The epoch
    // of an earlier run reveals an older copy of the disks.
    let previous_epoch = request.previous_broker_epoch;
    match last {
        _ if cluster.planted.is(Mutation::StaleCleanShutdownTrusted) => Restart::Clean,
        Some(last) if last.epoch == previous_epoch => Restart::Clean,
        Some(last) if last.syncs() && previous_epoch < 0 => Restart::Synced,
        _ => Restart::Lossy,
    }
}

/// Converts a listener in a broker's registration request to its endpoint entry in the metadata
/// record.
fn end_point(listener: &Listener) -> register_broker_record::BrokerEndpoint {
    register_broker_record::BrokerEndpoint {
        name: listener.name.detached(),
        host: listener.host.detached(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    }
}

/// Validates a BrokerRegistration request's cluster id, broker id, log directories and features.
fn validate_registration(
    cluster: Cluster<'_>,
    heartbeats: &Heartbeats,
    kraft_version: i16,
    now: Instant,
    request: &BrokerRegistrationRequest,
) -> Result<(), ErrorCode> {
    let image = cluster.image;
    if request.cluster_id != image.cluster_id {
        return Err(ErrorCode::InconsistentClusterId);
    }
    if let Some(broker) = image.broker(request.broker_id)
        && broker.incarnation_id != request.incarnation_id
        && heartbeats.has_session(now, broker.id, broker.epoch)
    {
        return Err(ErrorCode::DuplicateBrokerRegistration);
    }

    if request.is_migrating_zk_broker || Goals::stored(image).has_left(image, request.broker_id) {
        return Err(ErrorCode::BrokerIdNotRegistered);
    }
    if image.features.metadata_version().has_directories() {
        check_directories(cluster, request)?;
    }
    check_features(cluster, kraft_version, request)
}

/// Checks that the broker has directories, and that none is repeated, reserved or another broker's.
fn check_directories(
    cluster: Cluster<'_>,
    request: &BrokerRegistrationRequest,
) -> Result<(), ErrorCode> {
    let own: BTreeSet<_> = request.log_dirs.iter().copied().into_set();
    let others = cluster
        .image
        .brokers()
        .filter(|broker| broker.id != request.broker_id);
    let is_taken = others
        .flat_map(|broker| &broker.directories)
        .any(|directory| own.contains(directory));
    let is_nonsense = own.is_empty()
        || own.len() != request.log_dirs.len()
        || own.iter().any(|one| is_reserved_directory(*one));
    if is_taken || is_nonsense {
        Err(ErrorCode::InvalidRegistration)
    } else {
        Ok(())
    }
}

/// Checks that a registering broker supports the cluster's finalized level of every feature. For a
/// feature that its request does not list, the broker is taken to support only level 0.
fn check_features(
    cluster: Cluster<'_>,
    kraft_version: i16,
    request: &BrokerRegistrationRequest,
) -> Result<(), ErrorCode> {
    let finalized = |name: &str| match name {
        KRAFT_VERSION => kraft_version,
        name => cluster.image.features.level(name),
    };
    let named = |name: &str| {
        request
            .features
            .iter()
            .any(|feature| *feature.name == *name)
    };
    let misfit = request.features.iter().any(|feature| {
        let range = feature.min_supported_version..=feature.max_supported_version;
        !range.contains(&finalized(&feature.name))
    });

    let mut levels = cluster.image.features.iter();
    levels.push((KRAFT_VERSION.into(), kraft_version));
    if misfit {
        return Err(ErrorCode::UnsupportedVersion);
    }
    if !named(METADATA_VERSION) {
        return Err(ErrorCode::InvalidRegistration);
    }

    let is_missing = levels
        .iter()
        .any(|(name, level)| *level != 0 && !named(name));
    if is_missing {
        Err(ErrorCode::UnsupportedVersion)
    } else {
        Ok(())
    }
}

//! UpdateFeatures (KIP-584, KIP-778).

use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_protocol::messages::update_features_response::{
    UpdatableFeatureResult, UpdateFeaturesResponse,
};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{ConfigRecord, FeatureLevelRecord};
use ottla_protocol::{ErrorCode, Str};

use super::cluster::Cluster;
use crate::metadata::features::{
    ELIGIBLE_LEADER_REPLICAS_VERSION, KRAFT_VERSION, METADATA_VERSION, SUPPORTED,
};
use crate::metadata::following::MIN_INSYNC_REPLICAS;
use crate::metadata::goals::Goals;
use crate::metadata::{ConfigResourceType, MetadataImage, MetadataVersion, VersionRange};
use crate::request::ApiError;

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;
/// The first `metadata.version` whose records have eligible leader replicas (4.0-IV1).
const ELIGIBLE_LEADERS_LEVEL: i16 = 23;

/// The facts about the controller quorum that UpdateFeatures needs: its `kraft.version`, its
/// voters, and any reason why it cannot upgrade.
#[derive(Clone, Debug, Default)]
pub struct QuorumFacts {
    /// The finalized `kraft.version`.
    pub kraft_version: i16,
    /// Ids of the controllers that vote.
    pub voters: Vec<i32>,
    /// The reason why the quorum cannot upgrade to the next `kraft.version`, if any.
    pub upgrade_refusal: Option<String>,
}

/// The changes that an UpdateFeatures request leads to: metadata records to append, and any
/// `kraft.version` upgrade. The Raft quorum writes that upgrade itself.
#[derive(Debug, Default)]
pub(crate) struct FeatureChanges {
    /// The metadata records to append.
    pub records: Vec<MetadataRecord>,
    /// The `kraft.version` to upgrade the quorum to, if any.
    pub kraft_version: Option<i16>,
}

/// Handles UpdateFeatures, applying all of the requested feature levels or none. Returns the
/// changes to write and the response.
pub(crate) fn update_features(
    cluster: Cluster<'_>,
    quorum: &QuorumFacts,
    request: &UpdateFeaturesRequest,
) -> (FeatureChanges, UpdateFeaturesResponse) {
    let mut changes = FeatureChanges::default();
    let mut results = Vec::new();
    // Other features are checked against the `metadata.version` that the request results in.
    let asked = request
        .feature_updates
        .iter()
        .rfind(|update| *update.feature == *METADATA_VERSION);
    let metadata_level = asked.map_or(cluster.image.features.level(METADATA_VERSION), |update| {
        update.max_version_level
    });

    for update in &request.feature_updates {
        match update_feature(cluster, quorum, update, metadata_level) {
            Ok(FeatureChanges {
                mut records,
                kraft_version,
            }) => {
                changes.records.append(&mut records);
                changes.kraft_version = changes.kraft_version.or(kraft_version);
            }
            Err(error) => {
                let reason = error.message.unwrap_or_default();
                let error_message = format!(
                    "The update failed for all features since the following feature had an error: {reason}"
                );
                let response = UpdateFeaturesResponse {
                    error_code: error.code.code(),
                    error_message: Some(error_message.into()),
                    ..UpdateFeaturesResponse::default()
                };
                return (FeatureChanges::default(), response);
            }
        }

        results.push(UpdatableFeatureResult {
            feature: update.feature.clone(),
            error_code: 0,
            error_message: Some("NONE".into()),
        });
    }

    if request.validate_only {
        changes = FeatureChanges::default();
    }
    (
        changes,
        UpdateFeaturesResponse {
            throttle_time_ms: 0,
            error_code: 0,
            error_message: None,
            results,
        },
    )
}

/// Validates one feature's new level, and returns the changes that finalise it. `metadata_level` is
/// the `metadata.version` that holds after the whole request.
fn update_feature(
    cluster: Cluster<'_>,
    quorum: &QuorumFacts,
    update: &FeatureUpdateKey,
    metadata_level: i16,
) -> Result<FeatureChanges, ApiError> {
    let image = cluster.image;
    let node_id = cluster.config.node_id;
    let name = &update.feature;
    let level = update.max_version_level;
    let refuse = |reason: String| {
        let sentence = format!("Invalid update version {level} for feature {name}. {reason}");
        Err(ApiError::new(ErrorCode::InvalidUpdateVersion, sentence))
    };

    // As in Kafka, version 0's `AllowDowngrade` flag is ignored.
    let upgrade_type = match update.upgrade_type {
        UPGRADE | SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => update.upgrade_type,
        _ => return refuse("The controller does not support the given upgrade type.".to_owned()),
    };
    let current = match &**name {
        KRAFT_VERSION => quorum.kraft_version,
        name => image.features.level(name),
    };
    if level < 0 {
        return refuse("A feature version cannot be less than 0.".to_owned());
    }

    match supported_range(name) {
        None if level > 0 || upgrade_type == UPGRADE => {
            return refuse(format!(
                "Local controller {node_id} does not support this feature."
            ));
        }
        Some((min, max)) if !(min..=max).contains(&level) => {
            return refuse(format!(
                "Local controller {node_id} only supports versions {min}-{max}"
            ));
        }
        _ => {}
    }

    if let Some(reason) = reason_not_supported(image, node_id, &quorum.voters, name, level) {
        return refuse(reason);
    }
    if level < current && upgrade_type == UPGRADE {
        return refuse(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
             downgrade."
                .to_owned(),
        );
    }

    if level > current && upgrade_type != UPGRADE {
        return refuse("Can't downgrade to a newer version.".to_owned());
    }
    if level < current && **name == *KRAFT_VERSION {
        return refuse("Can't downgrade the version of this feature.".to_owned());
    }
    if level < current && **name == *METADATA_VERSION {
        check_downgrade(current, level, upgrade_type)?;
    }
    if level == current {
        return Ok(FeatureChanges::default());
    }

    if **name == *KRAFT_VERSION {
        return match &quorum.upgrade_refusal {
            Some(refusal) => Err(ApiError::new(
                ErrorCode::InvalidUpdateVersion,
                refusal.clone(),
            )),
            None => Ok(FeatureChanges {
                records: Vec::new(),
                kraft_version: Some(level),
            }),
        };
    }

    let mut records = Vec::new();
    if **name == *ELIGIBLE_LEADER_REPLICAS_VERSION && level > 0 {
        if metadata_level < ELIGIBLE_LEADERS_LEVEL {
            return refuse(format!(
                "{name} could not be set to {level} because it depends on {METADATA_VERSION} level \
                 {ELIGIBLE_LEADERS_LEVEL}"
            ));
        }
        records = min_isr_of_the_cluster(cluster);
    }

    records.push(
        FeatureLevelRecord {
            name: name.detached(),
            feature_level: level,
        }
        .into(),
    );
    Ok(FeatureChanges {
        records,
        kraft_version: None,
    })
}

/// Returns a message naming another node that does not support this feature level, or `None` if all
/// do. A node supports only level 0 of a feature that it does not list.
fn reason_not_supported(
    image: &MetadataImage,
    node_id: i32,
    voters: &[i32],
    name: &Str,
    level: i16,
) -> Option<String> {
    let reason = |node: String, features: &RedBlackTreeMapSync<Str, VersionRange>| {
        let VersionRange { min, max } = features
            .get(name)
            .copied()
            .unwrap_or(VersionRange { min: 0, max: 0 });
        match max {
            _ if (min..=max).contains(&level) => None,
            0 => Some(format!("{node} does not support this feature.")),
            _ if min == max => Some(format!("{node} only supports versions {min}")),
            _ => Some(format!("{node} only supports versions {min}-{max}")),
        }
    };
    let by_broker = image
        .brokers()
        .find_map(|one| reason(format!("Broker {}", one.id), &one.features));

    if by_broker.is_some()
        || !image
            .features
            .metadata_version()
            .has_controller_registrations()
    {
        return by_broker;
    }

    // A controller that `ottla remove` took out stays registered.
    let removed = Goals::stored(image).removed;
    let others = || {
        image
            .controllers()
            .filter(|controller| controller.id != node_id && !removed.contains(&controller.id))
    };
    let by_controller =
        others().find_map(|one| reason(format!("Controller {}", one.id), &one.features));
    let is_known =
        |voter: &i32| *voter == node_id || others().any(|controller| controller.id == *voter);
    let stranger = || voters.iter().find(|voter| !is_known(voter));
    by_controller.or_else(|| {
        let sentence = |voter| {
            format!("controller {voter} has not registered, and may not support this feature")
        };
        stranger().map(sentence)
    })
}

/// Returns the records that give `min.insync.replicas` one value for all brokers, as eligible
/// leader replicas require (KIP-966).
fn min_isr_of_the_cluster(cluster: Cluster<'_>) -> Vec<MetadataRecord> {
    let image = cluster.image;
    let kind = ConfigResourceType::Broker.code();
    let of = |resource_name: &Str, value: Option<Str>| {
        let resource_name = resource_name.clone();
        let name = MIN_INSYNC_REPLICAS.into();
        ConfigRecord {
            resource_type: kind,
            resource_name,
            name,
            value,
        }
        .into()
    };

    let set = image
        .configs
        .resources
        .iter()
        .filter(|(resource, configs)| {
            resource.kind == kind && configs.contains_key(MIN_INSYNC_REPLICAS)
        });
    let (for_all, for_one): (Vec<_>, Vec<_>) =
        set.partition(|(resource, _)| resource.name.is_empty());
    let mut records = Vec::new();
    if for_all.is_empty() {
        let value = cluster.config.min_insync_replicas.to_string();
        records.push(of(&Str::default(), Some(value.into())));
    }

    records.extend(
        for_one
            .into_iter()
            .map(|(resource, _)| of(&resource.name, None)),
    );
    records
}

/// Returns the lowest and highest supported level of a feature; `None` if the feature is unknown.
fn supported_range(name: &Str) -> Option<(i16, i16)> {
    if **name == *METADATA_VERSION {
        return Some((
            MetadataVersion::MINIMUM.level(),
            MetadataVersion::LATEST.level(),
        ));
    }
    SUPPORTED
        .iter()
        .find(|(supported, ..)| **name == **supported)
        .map(|(_, min, max)| (*min, *max))
}

/// Refuses a downgrade of `metadata.version` that could lose metadata, because it undoes a level
/// that added record types or fields.
fn check_downgrade(from: i16, to: i16, upgrade_type: i8) -> Result<(), ApiError> {
    /// Levels that brought new records or fields.
    const CHANGED_METADATA: [i16; 10] = [8, 11, 13, 14, 15, 17, 23, 30, 32, 33];
    if !CHANGED_METADATA
        .iter()
        .any(|level| (to..from).contains(&(level - 1)))
    {
        return Ok(());
    }

    let reason = if upgrade_type == UNSAFE_DOWNGRADE {
        "Unsafe metadata downgrade is not supported in this version."
    } else {
        "Refusing to perform the requested downgrade because it might delete metadata information."
    };
    let sentence = format!("Unsupported metadata.version downgrade from {from} to {to}. {reason}");
    Err(ApiError::new(ErrorCode::InvalidUpdateVersion, sentence))
}

//! ApiVersions: the APIs and features that this broker supports (KIP-35, 511, 584, 1242).

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use super::{Env, Handled, Outcome};
use crate::broker::api::{Supported, is_of_brokers, is_offered};
use crate::broker::request::Request;
use crate::metadata::features::{KRAFT_VERSION, METADATA_VERSION, SUPPORTED as SUPPORTED_FEATURES};
use crate::metadata::{MetadataVersion, Published};

/// Handles an ApiVersions request, and records the client's software name and version.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: ApiVersionsRequest = request.decode(body)?;
    let named = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.ends_with(|last: char| last.is_ascii_alphanumeric())
            && text
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || letter == '.' || letter == '-')
    };
    let is_named = request.version < 3
        || named(&asked.client_software_name) && named(&asked.client_software_version);
    let is_misrouted = |cluster_id: &str| {
        (cluster_id, asked.node_id) != (&*env.image().cluster_id, env.config.node_id)
    };
    let error = match asked.cluster_id.as_deref() {
        id if !is_named || id.is_some() == (asked.node_id == -1) => ErrorCode::InvalidRequest,
        Some(id) if is_of_brokers(env.apis) && is_misrouted(id) => ErrorCode::RebootstrapRequired,
        _ => ErrorCode::None,
    };

    if !error.is_none() {
        let response = ApiVersionsResponse {
            error_code: error.code(),
            ..ApiVersionsResponse::default()
        };
        return Ok(Outcome::Reply(request.respond(&response, [])));
    }

    env.telemetry.software = (
        asked.client_software_name.detached(),
        asked.client_software_version.detached(),
    );
    let offered = env
        .apis
        .iter()
        .filter(|api| is_offered(env.config, api))
        .map(entry)
        .collect();
    let response = describe(offered, env.published, request.version);
    Ok(Outcome::Reply(request.respond(&response, [])))
}

/// Responds to an unsupported version of ApiVersions: at version 0, with an error and the supported
/// range.
pub(crate) fn refuse_version<S: LogStore>(apis: &[Supported], request: &Request) -> Handled<S> {
    let only = apis
        .iter()
        .filter(|api| api.key == request.api)
        .map(entry)
        .collect();
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: only,
        ..ApiVersionsResponse::default()
    };
    Ok(Outcome::Reply(request.respond(&response, [])))
}

/// Builds the ApiVersions response entry for a supported API.
fn entry(api: &Supported) -> ApiVersion {
    ApiVersion {
        api_key: api.key.key(),
        min_version: api.min,
        max_version: api.max,
    }
}

/// Builds the response from the APIs and the supported and finalized features.
fn describe(api_keys: Vec<ApiVersion>, published: &Published, version: i16) -> ApiVersionsResponse {
    // Up to version 3 a feature whose range starts at 0 cannot be listed (KIP-1022).
    let tellable = |min: i16| version >= 4 || min > 0;
    let metadata_version = (
        METADATA_VERSION,
        MetadataVersion::MINIMUM.level(),
        MetadataVersion::LATEST.level(),
    );

    // The quorum's own feature is not in the image.
    let finalized = published
        .image
        .features()
        .iter()
        .into_iter()
        .chain([(KRAFT_VERSION.into(), published.kraft_version)]);
    let supported = SUPPORTED_FEATURES.into_iter().chain([metadata_version]);
    ApiVersionsResponse {
        api_keys,
        supported_features: supported
            .filter(|(_, min, _)| tellable(*min))
            .map(|(name, min_version, max_version)| SupportedFeatureKey {
                name: name.into(),
                min_version,
                max_version,
            })
            .collect(),
        finalized_features_epoch: published.offset,
        finalized_features: finalized
            .filter(|(_, level)| *level > 0)
            .map(|(name, level)| FinalizedFeatureKey {
                name,
                max_version_level: level,
                min_version_level: level,
            })
            .collect(),
        ..ApiVersionsResponse::default()
    }
}

//! A node of the previous release, with which peers negotiate older API versions.

use bytes::Bytes;
use ottla_node::metadata::MetadataVersion;
use ottla_protocol::messages::ApiVersionsResponse;
use ottla_protocol::{ApiKey, Decoder, Encoder, Message as _};

/// The version at which clients and nodes of this release ask for API versions.
const ASKED_AT: i16 = 4;
const CORRELATION_ID_BYTES: usize = 4;

/// The newest versions of Apache Kafka 4.0, where they differ and the simulator uses them.
const NEWEST: [(ApiKey, i16); 7] = [
    (ApiKey::Produce, 12),
    (ApiKey::Fetch, 17),
    (ApiKey::ListOffsets, 10),
    (ApiKey::OffsetCommit, 9),
    (ApiKey::OffsetFetch, 9),
    (ApiKey::BrokerHeartbeat, 1),
    (ApiKey::AlterPartitionReassignments, 0),
];

/// Returns the metadata version of the previous release, at which a mixed cluster stays.
pub(crate) fn older_metadata_version() -> MetadataVersion {
    MetadataVersion::from_release("4.0").expect("a release")
}

/// Lowers the maximum versions in an ApiVersions response to those of the previous release, to
/// simulate a connection with an older node. Returns `None` if the frame cannot be decoded.
pub(super) fn with_older_versions(frame: &Bytes) -> Option<Bytes> {
    let (correlation_id, body) = frame.split_at_checked(CORRELATION_ID_BYTES)?;
    let mut response =
        ApiVersionsResponse::decode(&mut Decoder::new(frame.slice_ref(body)), ASKED_AT).ok()?;
    for api in &mut response.api_keys {
        let newest = NEWEST.iter().find(|(key, _)| key.key() == api.api_key);
        api.max_version = newest.map_or(api.max_version, |(_, version)| {
            api.max_version.min(*version)
        });
    }

    let mut encoder = Encoder::new();
    response.encode(&mut encoder, ASKED_AT).ok()?;
    Some(
        [correlation_id, &encoder.into_bytes().ok()?]
            .concat()
            .into(),
    )
}

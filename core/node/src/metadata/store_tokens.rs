//! The tokens by which a cluster knows that it owns its remote store.
//!
//! They are a hidden setting of the cluster, which older nodes and Apache Kafka replay and ignore.
//! A broker adds one by a request that travels as the balancer's orders do.

use ottla_protocol::Uuid;
use ottla_protocol::messages::AlterPartitionReassignmentsRequest;
use ottla_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;

use super::features::SOFTWARE_PREFIX;
use super::{MetadataImage, MetadataRecord, Published, goals};

/// Its value is the store's id followed by the tokens, the oldest first.
pub(super) const KEY: &str = "ottla.balancer.v1.store.tokens";
const ORDER: &str = "@token ";
/// A delayed write may put an older token back into a store without conditional writes.
const TOKENS_MAX: usize = 16;

/// The cluster's proof that it owns its tiered storage location: the store's id and recent
/// ownership tokens (UUIDs). They are kept in the metadata, for comparison with a marker object in
/// the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreTokens {
    /// The id in the store's marker; zero until a broker has read its own marker back.
    pub store: Uuid,
    pub tokens: Vec<Uuid>,
}

impl StoreTokens {
    /// Reads from the cluster metadata the remote store's id and the tokens that show that this
    /// cluster owns the store. Gives a zero id and no tokens if none are recorded.
    pub fn of(image: &MetadataImage) -> Self {
        let mut ids = parse(goals::setting(image, KEY).unwrap_or_default());
        Self {
            store: ids.next().unwrap_or_default(),
            tokens: ids.collect(),
        }
    }

    /// Tells whether the active controller runs an Ottla release that understands a
    /// [`StoreTokens::request`]. That request updates the tokens which prove that this cluster owns
    /// the remote store.
    pub fn can_change(
        Published {
            image, leader_id, ..
        }: &Published,
    ) -> bool {
        let controller = image
            .cluster
            .controllers
            .get(leader_id)
            .map(|controller| &controller.features);
        let features = controller.or(image.broker(*leader_id).map(|broker| &broker.features));
        features.is_some_and(|features| {
            features
                .keys()
                .any(|name| name.starts_with(SOFTWARE_PREFIX))
        })
    }

    /// Builds a request to rotate the tokens that prove this cluster's ownership of its tiered
    /// storage. The controller records the store id `store`, keeps the token `seen` and adds
    /// `next`, unless the recorded id has changed meanwhile. Kafka has no API for this, so the
    /// values are encoded as a topic name in AlterPartitionReassignments.
    pub fn request(
        &self,
        store: Uuid,
        seen: Uuid,
        next: Uuid,
    ) -> AlterPartitionReassignmentsRequest {
        let name = format!("{ORDER}{},{store},{seen},{next}", self.store).into();
        let topics = vec![ReassignableTopic {
            name,
            partitions: Vec::new(),
        }];
        AlterPartitionReassignmentsRequest {
            topics,
            ..Default::default()
        }
    }
}

/// Decodes a request to change the remote store's owner, which [`StoreTokens::request`] sends as an
/// AlterPartitionReassignments for a pseudo-topic. Returns `[expected store id, new store id,
/// ownership token to keep, token to add]`, or `None` for an ordinary reassignment.
pub(crate) fn decode_request(request: &AlterPartitionReassignmentsRequest) -> Option<[Uuid; 4]> {
    let [topic] = &request.topics[..] else {
        return None;
    };
    Vec::from_iter(parse(topic.name.strip_prefix(ORDER)?))
        .try_into()
        .ok()
}

/// Builds the metadata record that updates the tokens which prove that this cluster owns its remote
/// store. It sets the store's id to `store`, keeps the token `seen` and adds the token `next`.
/// Returns `None` if the current id is not `expected`, or if nothing changes.
pub(crate) fn update_record(
    image: &MetadataImage,
    [expected, store, seen, next]: [Uuid; 4],
) -> Option<MetadataRecord> {
    let mut tokens = Some(StoreTokens::of(image))
        .filter(|known| known.store == expected)?
        .tokens;
    tokens.retain(|token| *token != seen);
    tokens.extend([seen, next]);
    tokens.drain(..tokens.len().saturating_sub(TOKENS_MAX));
    goals::setting_record(
        image,
        KEY,
        &Vec::from_iter([store].iter().chain(&tokens).map(Uuid::to_string)).join(","),
    )
}

/// Parses comma-separated UUIDs, up to the first invalid one.
fn parse(list: &str) -> impl Iterator<Item = Uuid> {
    list.split(',').map_while(|id| id.parse().ok())
}

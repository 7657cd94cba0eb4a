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

/// The remote store's id, and the recent tokens that show that this cluster owns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreTokens {
    /// The id in the store's marker; zero until a broker has read its own marker back.
    pub store: Uuid,
    pub tokens: Vec<Uuid>,
}

impl StoreTokens {
    /// Reads the remote store's id and ownership tokens from the cluster's settings; a zero id and
    /// no tokens if none are stored.
    pub fn of(image: &MetadataImage) -> Self {
        let mut ids = parse(goals::setting(image, KEY).unwrap_or_default());
        Self { store: ids.next().unwrap_or_default(), tokens: ids.collect() }
    }

    /// Tells whether the active controller can update the tokens that show which cluster owns the
    /// remote store. It must run an Ottla release that understands a [`StoreTokens::request`].
    pub fn can_change(Published { image, leader_id, .. }: &Published) -> bool {
        let controller = image.cluster.controllers.get(leader_id).map(|controller| &controller.features);
        let features = controller.or(image.broker(*leader_id).map(|broker| &broker.features));
        features.is_some_and(|features| features.keys().any(|name| name.starts_with(SOFTWARE_PREFIX)))
    }

    /// Builds a request for the controller to update the tokens that prove which cluster owns the
    /// remote store. The controller sets the store's id to `store`, keeps the token `seen` and adds
    /// the token `next`, unless the store's id has changed meanwhile. The values travel in the
    /// topic name of an AlterPartitionReassignments request.
    pub fn request(&self, store: Uuid, seen: Uuid, next: Uuid) -> AlterPartitionReassignmentsRequest {
        let name = format!("{ORDER}{},{store},{seen},{next}", self.store).into();
        let topics = vec![ReassignableTopic { name, partitions: Vec::new() }];
        AlterPartitionReassignmentsRequest { topics, ..Default::default() }
    }
}

/// Decodes a change of the remote store's ownership, which [`StoreTokens::request`] encodes as a
/// reassignment request. Returns the expected store id, the new store id, the ownership token to
/// keep and the one to add. Returns `None` for any other request.
pub(crate) fn decode_request(request: &AlterPartitionReassignmentsRequest) -> Option<[Uuid; 4]> {
    let [topic] = &request.topics[..] else { return None };
    Vec::from_iter(parse(topic.name.strip_prefix(ORDER)?)).try_into().ok()
}

/// Builds the metadata record that stores the remote store's id `store`, with `seen` and `next` as
/// the newest ownership tokens. These tokens prove that the store belongs to this cluster. Returns
/// `None` if the currently stored id is not `expected`, or if nothing changes.
pub(crate) fn update_record(
    image: &MetadataImage,
    [expected, store, seen, next]: [Uuid; 4],
) -> Option<MetadataRecord> {
    let mut tokens = Some(StoreTokens::of(image)).filter(|known| known.store == expected)?.tokens;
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

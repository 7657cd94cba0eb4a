//! Tells which follower replicas fetch so much that others must not wait for their responses.

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;

/// A replica that gets so many bytes in one response moves to its leader's second fetcher.
const BULK_BYTES: usize = 256 << 10;
/// It moves back with the first small response after this time without a large one.
const QUIET_MS: i64 = 10_000;

/// The time of each bulk replica's last large response.
#[derive(Clone, Debug, Default)]
pub(crate) struct BulkReplicas(BTreeMap<TopicIdPartition, Instant>);

impl BulkReplicas {
    pub fn contains(&self, id: TopicIdPartition) -> bool {
        self.0.contains_key(&id)
    }

    pub fn remove(&mut self, id: TopicIdPartition) {
        self.0.remove(&id);
    }

    /// Notes the size of a response. Returns true if the replica has to change its fetcher.
    pub fn record(&mut self, now: Instant, id: TopicIdPartition, bytes: usize) -> bool {
        if bytes >= BULK_BYTES {
            return self.0.insert(id, now).is_none();
        }
        self.0.get(&id).is_some_and(|last| now.ms_since(*last) >= QUIET_MS) && self.0.remove(&id).is_some()
    }
}

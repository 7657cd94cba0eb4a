//! Tells which follower replicas fetch so much that others must not wait for their responses.

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;

/// A replica that gets so many bytes in one response moves to its leader's second fetcher.
const BULK_BYTES: usize = 256 << 10;
/// It moves back with the first small response after this time without a large one.
const QUIET_MS: i64 = 10_000;

/// The follower replicas that have recently had large fetch responses, each with the time of the
/// last one. They use a separate fetcher, so that other replicas do not wait for them.
#[derive(Clone, Debug, Default)]
pub(crate) struct BulkReplicas(BTreeMap<TopicIdPartition, Instant>);

impl BulkReplicas {
    /// Tells whether this follower replica fetches in bulk. Such replicas use a second fetcher, so
    /// that their large responses do not delay other partitions.
    pub(crate) fn contains(&self, id: TopicIdPartition) -> bool {
        self.0.contains_key(&id)
    }

    /// Removes a partition from the set of high-volume replicas, which are fetched separately so
    /// that they do not delay other partitions.
    pub(crate) fn remove(&mut self, id: TopicIdPartition) {
        self.0.remove(&id);
    }

    /// Notes that a follower replica got `bytes` in one Fetch response, and returns whether it must
    /// switch fetchers. A large response moves it to a separate bulk fetcher, so that it does not
    /// delay other replicas. It moves back after `QUIET_MS` without a large response.
    pub(crate) fn record(&mut self, now: Instant, id: TopicIdPartition, bytes: usize) -> bool {
        if bytes >= BULK_BYTES {
            return self.0.insert(id, now).is_none();
        }
        self.0
            .get(&id)
            .is_some_and(|last| now.ms_since(*last) >= QUIET_MS)
            && self.0.remove(&id).is_some()
    }
}

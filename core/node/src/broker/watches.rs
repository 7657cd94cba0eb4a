//! Fetches that wait at a shard for bytes.

use ottla_base::ids::{ConnectionId, TopicIdPartition};
use ottla_base::tree::{BTreeMap, BTreeSet};

use crate::coordinator::Token;
use crate::partition::api::{Reader, WatchPart};

/// The fetches that wait at one shard, which notifies them when their partitions change.
#[derive(Clone, Debug, Default)]
pub struct Watches {
    by_token: BTreeMap<Token, Watch>,
    by_partition: BTreeMap<TopicIdPartition, BTreeSet<Token>>,
}

/// The partitions that one fetch waits for at this shard, and its reader.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The fetch's partitions on this shard.
    pub parts: Vec<WatchPart>,
    pub reader: Reader,
}

impl Watches {
    /// Registers a waiting fetch.
    pub fn add(&mut self, token: Token, watch: Watch) {
        for part in &watch.parts {
            self.by_partition.entry(part.partition).or_default().insert(token);
        }
        self.by_token.insert(token, watch);
    }

    pub fn into_all(self) -> impl Iterator<Item = (Token, Watch)> {
        self.by_token.into_iter()
    }

    /// Returns the number of waiting fetches.
    pub fn len(&self) -> usize {
        self.by_token.len()
    }

    /// Removes a waiting fetch, if it is registered.
    pub fn remove(&mut self, token: Token) {
        let Some(watch) = self.by_token.remove(&token) else { return };
        for part in &watch.parts {
            if let Some(tokens) = self.by_partition.get_mut(&part.partition) {
                tokens.remove(&token);
                if tokens.is_empty() {
                    self.by_partition.remove(&part.partition);
                }
            }
        }
    }

    /// Removes the waiting fetches of a connection (it has at most one).
    pub fn remove_connection(&mut self, connection: ConnectionId) {
        let first = Token { connection, request: 0 };
        let last = Token { connection, request: u64::MAX };
        let tokens: Vec<Token> = self.by_token.range(first..=last).map(|(token, _)| *token).collect();
        for token in tokens {
            self.remove(token);
        }
    }

    /// Returns the fetches that wait for a partition, each with its part for that partition and its
    /// reader.
    pub fn of(&self, partition: TopicIdPartition) -> Vec<(Token, WatchPart, Reader)> {
        let tokens = self.by_partition.get(&partition).into_iter().flatten();
        let mut found = Vec::new();
        for token in tokens {
            let Some(watch) = self.by_token.get(token) else { continue };
            let parts = watch.parts.iter().filter(|part| part.partition == partition);
            found.extend(parts.map(|part| (*token, part.clone(), watch.reader.clone())));
        }
        found
    }
}

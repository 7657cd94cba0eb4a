//! The znodes in which Kafka 2.0 kept its metadata: their contents, and the controller requests
//! that writes to them become.
//!
//! Nothing here is kept: [`changes`] follows from the metadata, [`verdict`] from the metadata and
//! the write.

mod configs;
mod verdicts;
mod znodes;

use std::collections::BTreeSet;

use bytes::Bytes;
pub use verdicts::verdict;
pub use znodes::changes;

use super::error::Code;
use super::tree::Tree;
use super::{path, transaction};
use crate::controller::ControllerRequest;
use crate::metadata::Published;

/// What the metadata wants of one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is there, with this data; missing parents are created without any.
    Put { path: String, data: Bytes },
    /// It is gone, with all that is below.
    Remove { path: String },
}

/// What a client does to a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write<'a> {
    Create { path: &'a str, data: &'a [u8] },
    SetData { path: &'a str, data: &'a [u8] },
    Delete { path: &'a str },
}

/// What becomes of a write.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// It is an ordinary one.
    Plain,
    /// The controller decides, one after the other, if there is anything to decide; the znodes
    /// follow from that.
    Ask(Vec<ControllerRequest>),
    /// The znode is written, and removed once the controller has answered.
    Leave(ControllerRequest),
    Refuse(Code),
}

/// The subtrees whose contents come from the metadata alone.
const MIRRORED: &[&str] = &[
    "/admin/reassign_partitions",
    "/brokers/ids",
    "/brokers/topics",
    "/cluster",
    "/config/brokers",
    "/config/clients",
    "/config/topics",
    "/config/users",
    "/controller",
    "/controller_epoch",
];

/// Paths beside them to which a write asks for something.
const ASKING: &[&str] = &[DELETE_TOPICS, PREFERRED_REPLICA_ELECTION];
const DELETE_TOPICS: &str = "/admin/delete_topics";
const PREFERRED_REPLICA_ELECTION: &str = "/admin/preferred_replica_election";

/// Where clients say what else they have changed; Kafka 2.0 removed it after a quarter of an hour.
pub const CONFIG_CHANGES: &str = "/config/changes";
pub const CONFIG_CHANGES_MS: i64 = 15 * 60_000;

/// Whether a write to this path is for [`verdict`] to judge.
pub fn is_kafkas(path: &str) -> bool {
    MIRRORED.iter().chain(ASKING).any(|root| is_below(path, root))
}

fn is_below(path: &str, root: &str) -> bool {
    path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// All that has to change in a tree that shows other metadata, or none.
pub fn everything(tree: &Tree, after: &Published) -> Vec<Change> {
    let changes = changes(None, after);
    let mut wanted = BTreeSet::new();
    for change in &changes {
        let Change::Put { path, .. } = change else { continue };
        let mut path = path.as_str();
        while path != path::ROOT && wanted.insert(path) {
            path = path::parent(path);
        }
    }
    let known = MIRRORED.iter().flat_map(|root| tree.below(root));
    let stale = known.filter(|path| !wanted.contains(path.as_str())).map(|path| Change::Remove { path });
    let stale: Vec<_> = stale.collect();
    stale.into_iter().chain(changes).collect()
}

/// Whether this leaves something for the controller to do.
pub fn is_left(change: &transaction::Change) -> bool {
    matches!(change, transaction::Change::Create { path, .. } if ASKING.iter().any(|root| is_below(path, root)))
}

/// Whether there are consumers that keep their group here, as Kafka's had to until 1.1.
pub fn has_consumers(tree: &Tree) -> bool {
    let is_one =
        |path: &str| matches!(path.split('/').collect::<Vec<_>>()[..], ["", "consumers", _, "ids", _]);
    tree.all_ephemerals().any(|(_, path)| is_one(path))
}

/// What clients have left for the controller to do: [`Verdict::Leave`].
pub fn left(tree: &Tree) -> Vec<String> {
    let topics = tree.children(DELETE_TOPICS).map(|name| format!("{DELETE_TOPICS}/{name}"));
    let election = tree.get(PREFERRED_REPLICA_ELECTION).map(|_| PREFERRED_REPLICA_ELECTION.to_owned());
    topics.chain(election).collect()
}

#[cfg(test)]
#[allow(clippy::expect_used)]
mod tests;

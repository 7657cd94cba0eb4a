//! The znodes in which Kafka 2.0 kept its metadata: their contents, and the controller requests
//! that writes to them become.
//!
//! Nothing here is kept: [`changes`] follows from the metadata, [`verdict`] from the metadata and
//! the write.

mod acls;
mod configs;
mod controller;
mod unapplied;
mod verdicts;
mod znodes;

pub use self::controller::ControllerZnodes;
use std::collections::BTreeSet;

use bytes::Bytes;
pub(crate) use unapplied::UNAPPLIED;
pub(crate) use verdicts::verdict;
pub(crate) use znodes::changes;

use super::error::Code;
use super::tree::Tree;
use super::{path, transaction};
use crate::controller::ControllerRequest;
use crate::metadata::Published;

/// An update to the znodes that mirror Kafka's cluster metadata: setting, removing or moving a
/// znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Create the znode or set its data. Missing parents are created without data.
    Put { path: String, data: Bytes },
    /// Remove the znode and its descendants.
    Remove { path: String },
    /// Move the znode and its descendants to another path.
    Move { path: String, to: String },
}

/// A client's write to one of Kafka's znodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write<'a> {
    Create { path: &'a str, data: &'a [u8] },
    SetData { path: &'a str, data: &'a [u8] },
    Delete { path: &'a str },
}

/// The decision on a ZooKeeper client's write to one of Kafka's znodes: apply it as usual, turn it
/// into controller requests, or refuse it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// The write is applied like any other.
    Plain,
    /// These requests, if any, go to the controller one at a time. The znodes then follow the
    /// metadata.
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

/// The paths at which a client's write leaves a task for the controller.
const ASKING: &[&str] = &[DELETE_TOPICS, PREFERRED_REPLICA_ELECTION];
const DELETE_TOPICS: &str = "/admin/delete_topics";
const PREFERRED_REPLICA_ELECTION: &str = "/admin/preferred_replica_election";

const IPS: &str = "/config/ips";

/// Only brokers wrote to these subtrees, and the metadata is not shown there.
const OF_BROKERS: [&str; 3] = [
    TOKENS,
    "/isr_change_notification",
    "/log_dir_event_notification",
];
const TOKENS: &str = "/delegation_token";
/// A single znode that only brokers wrote, like [`PRODUCER_ID_BLOCK`].
const FEATURE: &str = "/feature";
const PRODUCER_ID_BLOCK: &str = "/latest_producer_id_block";

/// The parents of change notifications. The change has already taken effect, and its notification
/// is removed after 15 minutes, as in Kafka 2.0.
pub(crate) const NOTIFICATIONS: [&str; 3] = [
    "/config/changes",
    "/kafka-acl-changes",
    "/kafka-acl-extended-changes",
];
pub(crate) const NOTIFICATION_MS: i64 = 15 * 60_000;

/// Tells whether `path` is one of the znodes that represent Kafka's metadata. A client's write to
/// such a znode may be refused, or turned into a request to the controller.
pub(crate) fn is_kafkas(path: &str) -> bool {
    let mut roots = MIRRORED
        .iter()
        .chain(&unapplied::MIRRORED_LATER)
        .chain(ASKING);
    roots.any(|root| is_in_subtree(path, root))
        || is_broker_internal(path)
        || path == unapplied::MARK
}

/// Tells whether `path` is a znode that only Kafka's brokers used to write, such as
/// `/isr_change_notification`. Ottla does not fill such znodes from its metadata.
fn is_broker_internal(path: &str) -> bool {
    OF_BROKERS.iter().any(|root| is_in_subtree(path, root))
        || [FEATURE, PRODUCER_ID_BLOCK].contains(&path)
}

/// Tells whether `path` is one of Kafka's directory-like znodes, such as
/// `/delegation_token/tokens`. Kafka's tools create such a znode empty, only to add children or to
/// set its ACL.
fn is_directory_znode(path: &str) -> bool {
    let others = [
        IPS,
        FEATURE,
        PRODUCER_ID_BLOCK,
        "/delegation_token/tokens",
        "/delegation_token/token_changes",
    ];
    acls::is_parent(path) || OF_BROKERS.contains(&path) || others.contains(&path)
}

/// Tells whether the znode at `path` is `root` or one of its descendants.
fn is_in_subtree(path: &str, root: &str) -> bool {
    path.strip_prefix(root)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the znode changes that make `tree` mirror the cluster metadata `after`, including the
/// removal of stale znodes.
pub(crate) fn everything(
    tree: &Tree,
    after: &Published,
    controller: ControllerZnodes,
) -> Vec<Change> {
    let changes = changes(None, after, controller);
    let mut wanted = BTreeSet::new();
    for change in &changes {
        let Change::Put { path, .. } = change else {
            continue;
        };
        let mut path = path.as_str();
        while path != path::ROOT && wanted.insert(path) {
            path = path::parent(path);
        }
    }

    let known = MIRRORED
        .iter()
        .chain(&unapplied::MIRRORED_LATER)
        .flat_map(|root| tree.below(root));
    let stale = known.filter(|path| !wanted.contains(path.as_str()) && !is_directory_znode(path));
    let stale: Vec<_> = stale.map(|path| Change::Remove { path }).collect();
    unapplied::set_aside(tree)
        .into_iter()
        .chain(stale)
        .chain(changes)
        .collect()
}

/// Tells whether a change creates one of the znodes with which a ZooKeeper client asks the Kafka
/// controller to act.
pub(crate) fn is_left(change: &transaction::Change) -> bool {
    matches!(change, transaction::Change::Create { path, .. } if ASKING.iter().any(|root| is_in_subtree(path, root)))
}

/// Tells whether any legacy consumer is registered under `/consumers`. Kafka's old consumer,
/// shipped up to 1.1, kept its group membership in ZooKeeper.
pub(crate) fn has_consumers(tree: &Tree) -> bool {
    let is_one = |path: &str| {
        matches!(
            path.split('/').collect::<Vec<_>>()[..],
            ["", "consumers", _, "ids", _]
        )
    };
    tree.all_ephemerals().any(|(_, path)| is_one(path))
}

/// Returns the paths of the admin znodes that the controller has yet to act on. Clients create such
/// znodes to request a topic's deletion or a preferred leader election.
pub(crate) fn left(tree: &Tree) -> Vec<String> {
    let topics = tree
        .children(DELETE_TOPICS)
        .map(|name| format!("{DELETE_TOPICS}/{name}"));
    let election = tree
        .get(PREFERRED_REPLICA_ELECTION)
        .map(|_| PREFERRED_REPLICA_ELECTION.to_owned());
    topics.chain(election).collect()
}

#[cfg(test)]
#[allow(clippy::expect_used)]
mod tests;

/// Returns the path and the data of each znode in which ZooKeeper's clients see this metadata.
pub fn znodes(metadata: &Published, controller: ControllerZnodes) -> Vec<(String, Bytes)> {
    let changes = changes(None, metadata, controller).into_iter();
    let znodes = changes.filter_map(|change| match change {
        Change::Put { path, data } => Some((path, data)),
        Change::Remove { .. } | Change::Move { .. } => None,
    });
    znodes.collect()
}

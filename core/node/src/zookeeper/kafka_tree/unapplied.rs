//! Earlier releases stored ACLs, limits of addresses and tokens as ordinary znodes, without effect.
//!
//! Applying them at an upgrade could grant rights or lock clients out, and left in place they would
//! look as if they held. So they are moved below [`UNAPPLIED`].

use super::{Change, FEATURE, IPS, PRODUCER_ID_BLOCK, TOKENS, acls, is_in_subtree};
use crate::zookeeper::tree::Tree;

pub(crate) const UNAPPLIED: &str = "/zookeeper/unapplied";
/// Exists once the metadata has been shown below [`MIRRORED_LATER`]. Its data is a version.
pub(crate) const MARK: &str = "/zookeeper/kafka_mirror";
/// The subtrees that earlier releases did not mirror.
pub(crate) const MIRRORED_LATER: [&str; 3] = [acls::LITERAL_ROOT, acls::EXTENDED_ROOT, IPS];

/// Returns the changes that move obsolete znodes below the path `UNAPPLIED`, where they have no
/// effect. They hold ACLs, IP quotas, tokens and the like, which an earlier Ottla release stored
/// but ignored. Enforcing them after an upgrade could grant rights or lock clients out.
pub(crate) fn set_aside(tree: &Tree) -> Vec<Change> {
    if tree.get(MARK).is_some() {
        return Vec::new();
    }

    let subtrees = MIRRORED_LATER
        .into_iter()
        .chain([TOKENS])
        .flat_map(|root| tree.below(root));

    // If these znodes have children, they belong to an application.
    let single = [FEATURE, PRODUCER_ID_BLOCK]
        .into_iter()
        .filter(|path| tree.children(path).next().is_none());
    let has_data = |path: &String| {
        tree.get(path)
            .is_some_and(|znode| znode.stat().data_length > 0)
    };
    let stored = subtrees.chain(single.map(str::to_owned)).filter(has_data);
    stored
        .map(|path| Change::Move {
            to: format!("{UNAPPLIED}{path}"),
            path,
        })
        .collect()
}

/// Prepends a write of the marker znode `MARK` to `changes`, if they write ACL or IP quota znodes.
/// The marker certifies that such znodes reflect the cluster metadata. An earlier release stored
/// them without enforcing them, so they are moved aside if it is missing.
pub(crate) fn mark(changes: &mut Vec<Change>) {
    let is_later = |path: &str| MIRRORED_LATER.iter().any(|root| is_in_subtree(path, root));
    if changes
        .iter()
        .any(|change| matches!(change, Change::Put { path, .. } if is_later(path)))
    {
        changes.insert(
            0,
            Change::Put {
                path: MARK.to_owned(),
                data: "1".into(),
            },
        );
    }
}

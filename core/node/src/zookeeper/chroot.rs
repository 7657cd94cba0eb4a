//! Kafka's znodes below a chroot, as `zookeeper.connect=host:2181/kafka` has them.
//!
//! There is one cluster here, and its znodes stand at the root. Clients that were given the chroot
//! ask for `/kafka/brokers` and are told of it by that name; all others see the same znodes without
//! it.

use super::operations::Done;
use super::request::{Body, Operation, Read, Request};
use super::tree::Tree;
use crate::config::zookeeper::CHROOT_MARK;

/// Returns the cluster's ZooKeeper chroot, such as `/kafka`, if it has one. A special znode stores
/// it, as the first broker was configured.
pub(crate) fn of(tree: &Tree) -> Option<&str> {
    let data = tree.get(CHROOT_MARK)?.data.as_deref()?;
    std::str::from_utf8(data)
        .ok()
        .filter(|chroot| chroot.len() > 1 && chroot.starts_with('/'))
}

/// Removes the `chroot` prefix from a ZooKeeper request's paths. Returns whether any path had the
/// prefix.
pub(crate) fn leave(chroot: &str, request: &mut Request) -> bool {
    match &mut request.body {
        Body::Write { operations, .. } => any_exhaustive(
            operations
                .iter_mut()
                .map(|operation| strip(chroot, path_of(operation))),
        ),
        Body::Read(read) => strip_read_paths(chroot, read),
        Body::Ping
        | Body::CloseSession
        | Body::Sync { .. }
        | Body::Auth { .. }
        | Body::Refused(_) => false,
    }
}

/// Returns the znode path that the operation acts on, so that it can be rewritten.
fn path_of(operation: &mut Operation) -> &mut String {
    match operation {
        Operation::Create { path, .. }
        | Operation::Delete { path, .. }
        | Operation::SetData { path, .. }
        | Operation::SetAcl { path, .. }
        | Operation::Check { path, .. } => path,
    }
}

/// Tells whether any item is true. Unlike `Iterator::any`, it consumes every item, since callers
/// strip the chroot from paths as a side effect of the iteration.
fn any_exhaustive(answers: impl Iterator<Item = bool>) -> bool {
    answers.filter(|answer| *answer).count() > 0
}

/// Removes the `chroot` prefix from the paths of a ZooKeeper read request. Returns whether any path
/// had that prefix.
fn strip_read_paths(chroot: &str, read: &mut Read) -> bool {
    match read {
        Read::Exists { path, .. }
        | Read::GetData { path, .. }
        | Read::GetAcl { path }
        | Read::GetChildren { path, .. }
        | Read::GetAllChildrenNumber { path }
        | Read::GetEphemerals { prefix: path }
        | Read::AddWatch { path, .. }
        | Read::CheckWatches { path, .. }
        | Read::RemoveWatches { path, .. } => strip(chroot, path),
        Read::Multi(reads) => {
            any_exhaustive(reads.iter_mut().map(|read| strip_read_paths(chroot, read)))
        }
        Read::SetWatches { watches, .. } => {
            any_exhaustive(watches.iter_mut().map(|(_, path)| strip(chroot, path)))
        }
        Read::WhoAmI => false,
    }
}

/// Removes the chroot prefix from the path, and returns whether it had one.
fn strip(chroot: &str, path: &mut String) -> bool {
    let rest = match path.strip_prefix(chroot) {
        Some("") => "/".to_owned(),
        Some(rest) if rest.starts_with('/') => rest.to_owned(),
        _ => return false,
    };
    *path = rest;
    true
}

/// Prefixes a stored znode path with the client's `chroot`, if any. For example, `/brokers` becomes
/// `/kafka/brokers`.
pub(crate) fn shown(chroot: Option<&str>, path: &str) -> String {
    match chroot {
        Some(chroot) if path == "/" => chroot.to_owned(),
        chroot => format!("{}{path}", chroot.unwrap_or_default()),
    }
}

/// Prefixes `chroot` to the path of each created znode in `done`, the results of a write.
pub(crate) fn show(chroot: &str, done: &mut [Done]) {
    for one in done {
        if let Done::Created { path, .. } = one {
            *path = shown(Some(chroot), path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chroot_is_taken_off_and_put_back() {
        let read = |path: &str| {
            let body = Body::Read(Read::GetChildren {
                path: path.into(),
                watch: false,
                wants_stat: false,
            });
            let mut request = Request {
                xid: 1,
                op: 8,
                body,
            };
            let was_there = leave("/kafka", &mut request);
            let Body::Read(Read::GetChildren { path, .. }) = request.body else {
                unreachable!()
            };
            (was_there, path)
        };

        assert_eq!(
            read("/kafka/brokers/ids"),
            (true, "/brokers/ids".to_owned())
        );
        assert_eq!(read("/kafka"), (true, "/".to_owned()));
        assert_eq!(read("/kafkas"), (false, "/kafkas".to_owned()));
        assert_eq!(read("/brokers/ids"), (false, "/brokers/ids".to_owned()));
        assert_eq!(shown(Some("/kafka"), "/brokers"), "/kafka/brokers");
        assert_eq!(
            (shown(Some("/kafka"), "/"), shown(None, "/a")),
            ("/kafka".to_owned(), "/a".to_owned())
        );
    }
}

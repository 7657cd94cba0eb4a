//! [`Watches`]: the paths that each client watches. Watches end with the connection; a client sets
//! them again when it reconnects.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::ConnectionId;

use super::path;

bitflags::bitflags! {
    /// The kinds of watch that a client has on a path.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Kinds: u8 {
        /// A one-time watch that fires when the znode is created or deleted, or its data is set.
        const DATA = 1;
        /// A one-time watch that fires when the znode is deleted or its children change.
        const CHILDREN = 2;
        /// A watch on both data and children that stays until it is removed.
        const PERSISTENT = 4;
        /// A watch on a znode and all its descendants that stays until it is removed.
        const RECURSIVE = 8;
    }
}

/// The kind of znode change that a watch notification reports (`Watcher.Event.EventType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventType {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

/// The watches of all clients of a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watches {
    by_path: BTreeMap<String, BTreeMap<ConnectionId, Kinds>>,
    by_client: BTreeMap<ConnectionId, BTreeSet<String>>,
    /// Paths with a recursive watch; only while there are some does an event look at the paths
    /// above it.
    recursive: usize,
}

impl Kinds {
    /// Returns the kinds of watch that a number of ZooKeeper's `Watcher.WatcherType` stands for, or
    /// `None` for an unknown number.
    pub(crate) fn of_type(number: i32) -> Option<Self> {
        Some(match number {
            1 => Self::CHILDREN,
            2 => Self::DATA,
            3 => Self::all(),
            4 => Self::PERSISTENT,
            5 => Self::RECURSIVE,
            _ => return None,
        })
    }
}

impl EventType {
    /// Returns the kinds of watch that this event fires on the znode's own path.
    fn triggered_watch_kinds(self) -> Kinds {
        match self {
            Self::Created | Self::DataChanged => !Kinds::CHILDREN,
            Self::Deleted => Kinds::all(),
            Self::ChildrenChanged => Kinds::CHILDREN | Kinds::PERSISTENT,
        }
    }
}

impl Watches {
    /// Adds a client's watches on a path.
    pub(crate) fn add(&mut self, client: ConnectionId, path: &str, kinds: Kinds) {
        self.change(client, path, |known| known | kinds);
    }

    /// Removes a client's watches of these kinds. Returns false if it had none.
    pub(crate) fn remove(&mut self, client: ConnectionId, path: &str, kinds: Kinds) -> bool {
        let has = self.has(client, path, kinds);
        if has {
            self.change(client, path, |known| known.difference(kinds));
        }
        has
    }

    /// Returns whether the client has a watch of any of these kinds on the path.
    pub(crate) fn has(&self, client: ConnectionId, path: &str, kinds: Kinds) -> bool {
        let known = self
            .by_path
            .get(path)
            .and_then(|clients| clients.get(&client));
        known.is_some_and(|known| known.intersects(kinds))
    }

    /// Removes all watches of a client.
    pub(crate) fn forget(&mut self, client: ConnectionId) {
        for path in self.by_client.get(&client).cloned().unwrap_or_default() {
            self.change(client, &path, |_| Kinds::default());
        }
    }

    /// Returns the clients to notify of an event, each once, and removes the one-time watches that
    /// it fires.
    pub(crate) fn trigger(&mut self, path: &str, event: EventType) -> Vec<ConnectionId> {
        let fired = event.triggered_watch_kinds();
        let mut notified = BTreeSet::from_iter(self.watchers(path, fired));
        let one_time = fired & (Kinds::DATA | Kinds::CHILDREN);
        for client in &notified {
            self.change(*client, path, |known| known.difference(one_time));
        }

        if self.recursive > 0 && event != EventType::ChildrenChanged {
            let mut above = path;
            while above != path::ROOT {
                above = path::parent(above);
                notified.extend(self.watchers(above, Kinds::RECURSIVE));
            }
        }
        notified.into_iter().collect()
    }

    /// Lists the clients that have a watch of any of these kinds on the path.
    fn watchers(&self, path: &str, kinds: Kinds) -> impl Iterator<Item = ConnectionId> {
        let clients = self.by_path.get(path).into_iter().flatten();
        let watching = clients.filter(move |(_, known)| known.intersects(kinds));
        watching.map(|(client, _)| *client)
    }

    /// Applies `change` to the set of watch kinds, such as data or recursive, that a client has on
    /// `path`. Also updates the indexes by path and by client.
    fn change(&mut self, client: ConnectionId, path: &str, change: impl FnOnce(Kinds) -> Kinds) {
        let clients = self.by_path.entry(path.to_owned()).or_default();
        let before = clients.get(&client).copied().unwrap_or_default();
        let after = change(before);
        if after.is_empty() {
            clients.remove(&client);
        } else {
            clients.insert(client, after);
        }

        if clients.is_empty() {
            self.by_path.remove(path);
        }

        let recursive = |kinds: Kinds| usize::from(kinds.contains(Kinds::RECURSIVE));
        self.recursive = self
            .recursive
            .saturating_add(recursive(after))
            .saturating_sub(recursive(before));

        let paths = self.by_client.entry(client).or_default();
        if after.is_empty() {
            paths.remove(path);
        } else if before.is_empty() {
            paths.insert(path.to_owned());
        }

        if paths.is_empty() {
            self.by_client.remove(&client);
        }
    }

    /// Returns each watched path with the clients that watch it.
    pub(crate) fn by_path(
        &self,
    ) -> impl Iterator<Item = (&str, impl Iterator<Item = ConnectionId>)> {
        self.by_path
            .iter()
            .map(|(path, clients)| (path.as_str(), clients.keys().copied()))
    }

    /// Returns each watching client with its paths.
    pub(crate) fn by_client(&self) -> impl Iterator<Item = (ConnectionId, &BTreeSet<String>)> {
        self.by_client
            .iter()
            .map(|(client, paths)| (*client, paths))
    }

    /// Counts the pairs of a client and a watched path.
    pub(crate) fn count(&self) -> usize {
        self.by_client.values().map(BTreeSet::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: ConnectionId = ConnectionId(1);
    const TWO: ConnectionId = ConnectionId(2);

    #[test]
    fn a_watch_fires_once_and_a_persistent_one_always() {
        let mut watches = Watches::default();
        watches.add(ONE, "/a", Kinds::DATA);
        watches.add(TWO, "/a", Kinds::PERSISTENT);
        assert_eq!(watches.trigger("/a", EventType::ChildrenChanged), [TWO]);
        assert_eq!(watches.trigger("/a", EventType::DataChanged), [ONE, TWO]);
        assert_eq!(watches.trigger("/a", EventType::Deleted), [TWO]);
        assert!(
            watches.remove(TWO, "/a", Kinds::PERSISTENT)
                && !watches.remove(TWO, "/a", Kinds::PERSISTENT)
        );
        assert_eq!((watches.count(), watches.by_path.len()), (0, 0));
    }

    #[test]
    fn data_and_children_are_watched_apart() {
        let mut watches = Watches::default();
        watches.add(ONE, "/a", Kinds::DATA);
        watches.add(ONE, "/a", Kinds::CHILDREN);
        assert_eq!(watches.trigger("/a", EventType::ChildrenChanged), [ONE]);
        assert_eq!(watches.trigger("/a", EventType::ChildrenChanged), []);
        assert_eq!(watches.trigger("/a", EventType::Deleted), [ONE]);
        assert_eq!(watches.trigger("/a", EventType::Created), []);
    }

    #[test]
    fn a_recursive_watch_hears_of_all_below_but_not_of_children() {
        let mut watches = Watches::default();
        watches.add(ONE, "/a", Kinds::RECURSIVE);
        watches.add(ONE, "/a/b/c", Kinds::DATA);
        assert_eq!(watches.trigger("/a/b/c", EventType::Created), [ONE], "once");
        assert_eq!(watches.trigger("/a", EventType::DataChanged), [ONE]);
        assert_eq!(watches.trigger("/a", EventType::ChildrenChanged), []);
        assert_eq!(watches.trigger("/ab", EventType::Created), []);

        watches.forget(ONE);
        assert_eq!(
            (
                watches.trigger("/a/b", EventType::Created),
                watches.recursive
            ),
            (vec![], 0)
        );
    }
}

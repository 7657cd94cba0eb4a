//! [`Tree`]: the znodes and sessions that the log adds up to, in persistent maps.

use std::ops::Bound;

use bytes::Bytes;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::acl::{self, Acls};
use super::jute::{Malformed, Reader, Writer};
use super::transaction::Change;
use super::{path, quota};

/// The replicated ZooKeeper state: all znodes and sessions. Cloning it is O(1), a change O(log n).
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    /// The zxid of the last applied transaction.
    pub zxid: i64,
    /// The metadata offset that Kafka's znodes reflect, or −1. Older metadata is never mirrored.
    pub(crate) metadata_offset: i64,
    /// The znodes, by [`path::key`].
    znodes: RedBlackTreeMapSync<String, Znode>,
    sessions: RedBlackTreeMapSync<i64, Session>,
    /// The paths of ephemeral znodes, by their owning session.
    ephemerals: RedBlackTreeSetSync<(i64, String)>,
    /// The paths of containers and of znodes with a time to live.
    expiring: RedBlackTreeSetSync<String>,
    /// The total size of all paths and data, in bytes.
    bytes: i64,
}

/// A ZooKeeper client's session: its timeout, and the password that resumes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    /// The session timeout, in ms.
    pub timeout_ms: i32,
    /// The secret with which a client resumes the session.
    pub password: [u8; PASSWORD_BYTES],
}

pub(crate) const PASSWORD_BYTES: usize = 16;

/// A node of the ZooKeeper data tree, with its data, ACL, lifetime and version numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Znode {
    /// The znode's data. Clients distinguish null from empty.
    pub data: Option<Bytes>,
    pub acl: Acls,
    pub(crate) lifetime: Lifetime,
    /// The transactions that created it, set its data last, and created or deleted a child last.
    pub czxid: i64,
    pub mzxid: i64,
    pub pzxid: i64,
    /// Creation time, ms.
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub aversion: i32,
    /// The number of children ever created, which numbers the sequential ones.
    pub created: i32,
    /// The current number of children.
    pub children: i32,
}

/// How long a znode lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    Persistent,
    /// The znode lives as long as the session with this id.
    Ephemeral(i64),
    /// The znode lives until its last child is deleted.
    Container,
    /// The znode lives until it has been unchanged for this many ms.
    Ttl(i64),
}

/// A znode's metadata as clients see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub aversion: i32,
    pub(crate) ephemeral_owner: i64,
    pub(crate) data_length: i32,
    pub(crate) num_children: i32,
    pub pzxid: i64,
}

impl Default for Tree {
    /// Returns the tree of a new ensemble: the root and ZooKeeper's own znodes.
    fn default() -> Self {
        let mut tree = Self::empty();
        for (path, children) in [
            ("/", 1),
            ("/zookeeper", 2),
            ("/zookeeper/config", 0),
            (quota::QUOTAS, 0),
        ] {
            let mut znode = Znode::new(0, 0, Some(Bytes::new()), acl::open(), Lifetime::Persistent);
            znode.children = children;
            if path == "/zookeeper/config" {
                znode.acl = acl::read_only();
                znode.aversion = -1;
            }
            tree.restore(path, znode);
        }
        tree
    }
}

impl Tree {
    /// Returns a tree without even a root, to load a snapshot into.
    pub(crate) fn empty() -> Self {
        Self {
            zxid: 0,
            metadata_offset: -1,
            znodes: RedBlackTreeMapSync::new_sync(),
            sessions: RedBlackTreeMapSync::new_sync(),
            ephemerals: RedBlackTreeSetSync::new_sync(),
            expiring: RedBlackTreeSetSync::new_sync(),
            bytes: 0,
        }
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Znode> {
        path.strip_prefix('/')?;
        self.znodes.get(path::key(path).as_str())
    }

    /// Returns the names of a znode's children, in order.
    pub(crate) fn children(&self, path: &str) -> impl Iterator<Item = &str> {
        let prefix = path::children_prefix(path);
        let skip = prefix.len();
        self.starting_with(prefix)
            .filter_map(move |(key, _)| key.get(skip..))
            .filter(|name| !name.is_empty())
    }

    /// Counts the znodes below a path.
    pub(crate) fn descendants(&self, path: &str) -> usize {
        self.children(path)
            .count()
            .saturating_add(self.starting_with(path::descendants_prefix(path)).count())
    }

    /// Returns the path of the znode at `path`, if it exists, and the paths of all its descendants,
    /// parents first.
    pub(crate) fn below(&self, path: &str) -> impl Iterator<Item = String> {
        let own = self.get(path).map(|_| path.to_owned());
        let children = self.starting_with(path::children_prefix(path));
        let others = self.starting_with(path::descendants_prefix(path));
        own.into_iter()
            .chain(children.chain(others).map(|(key, _)| path::from_key(key)))
    }

    /// Iterates over the znodes whose keys begin with `prefix`. A key is the znode's path with its
    /// last `/` replaced by `\0`. The prefix must end in `\0`, for direct children, or in `/`, for
    /// deeper descendants.
    fn starting_with(&self, prefix: String) -> impl Iterator<Item = (&str, &Znode)> {
        let from = prefix.clone();
        // The range ends at the prefix with its last character, `\0` or `/`, incremented.
        let mut end = prefix;
        let last = end
            .pop()
            .map_or('\u{1}', |last| if last == '/' { '0' } else { '\u{1}' });
        end.push(last);
        let found = self
            .znodes
            .range::<String, _>((Bound::Included(from), Bound::Excluded(end)));
        found.map(|(key, znode)| (key.as_str(), znode))
    }

    pub(crate) fn session(&self, id: i64) -> Option<&Session> {
        self.sessions.get(&id)
    }

    /// Iterates over the ZooKeeper client sessions, each with its id.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (i64, &Session)> {
        self.sessions.iter().map(|(id, session)| (*id, session))
    }

    /// Returns the paths of a session's ephemeral znodes.
    pub(crate) fn ephemerals(&self, session: i64) -> impl Iterator<Item = &str> {
        let range = (
            Bound::Included((session, String::new())),
            Bound::Excluded((session.saturating_add(1), String::new())),
        );
        self.ephemerals.range(range).map(|(_, path)| path.as_str())
    }

    /// Returns the session id and the path of every ephemeral znode.
    pub(crate) fn all_ephemerals(&self) -> impl Iterator<Item = (i64, &str)> {
        self.ephemerals
            .iter()
            .map(|(session, path)| (*session, path.as_str()))
    }

    /// Returns the paths of the znodes that are due for deletion at `now`, in milliseconds. A
    /// container expires when its last child is gone. A TTL znode expires when it is childless and
    /// past its time to live.
    pub(crate) fn outlived(&self, now: i64) -> impl Iterator<Item = &str> {
        self.expiring
            .iter()
            .map(String::as_str)
            .filter(move |path| {
                self.get(path).is_some_and(|znode| {
                    znode.children == 0
                        && match znode.lifetime {
                            Lifetime::Container => znode.created > 0,
                            Lifetime::Ttl(ms) => now.saturating_sub(znode.mtime) > ms,
                            Lifetime::Persistent | Lifetime::Ephemeral(_) => false,
                        }
                })
            })
    }

    /// Tells whether the tree has any container znodes or TTL znodes, which the server deletes
    /// automatically.
    pub(crate) fn has_expiring_znodes(&self) -> bool {
        !self.expiring.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.znodes.size()
    }

    /// Returns the total size of all paths and data, in bytes.
    pub(crate) fn bytes(&self) -> i64 {
        self.bytes
    }

    /// Returns every znode with its path, parents first.
    pub(crate) fn znodes(&self) -> impl Iterator<Item = (String, &Znode)> {
        self.znodes
            .iter()
            .map(|(key, znode)| (path::from_key(key), znode))
    }

    /// Applies one change of the transaction `zxid` to the znode tree. The leader has already
    /// checked that the znodes and sessions which the change needs exist.
    pub(crate) fn replay(&mut self, zxid: i64, time: i64, change: &Change) {
        self.zxid = zxid;
        match change {
            Change::OpenSession { id, session } => self.sessions.insert_mut(*id, session.clone()),
            Change::CloseSession { id } => {
                self.sessions.remove_mut(id);
            }
            Change::Create {
                path,
                data,
                acl,
                lifetime,
            } => {
                self.change(path::parent(path), |parent| {
                    parent.created = parent.created.wrapping_add(1);
                    parent.children = parent.children.saturating_add(1);
                    parent.pzxid = zxid;
                });
                let parents = self.get(path::parent(path)).map(|parent| &parent.acl);
                let acl = parents
                    .filter(|parents| *parents == acl)
                    .unwrap_or(acl)
                    .clone();
                self.restore(path, Znode::new(zxid, time, data.clone(), acl, *lifetime));
            }
            Change::Delete { path } => {
                self.remove_entry(path);
                self.change(path::parent(path), |parent| {
                    parent.children = parent.children.saturating_sub(1);
                    parent.pzxid = zxid;
                });
            }
            Change::SetData { path, data } => {
                let before = self.get(path).map_or(0, Znode::data_len);
                self.change(path, |znode| {
                    znode.data.clone_from(data);
                    znode.mzxid = zxid;
                    znode.mtime = time;
                    znode.version = znode.version.wrapping_add(1);
                });
                let after = self.get(path).map_or(0, Znode::data_len);
                self.bytes = self.bytes.saturating_add(after).saturating_sub(before);
            }
            Change::Mirrored { offset } => self.metadata_offset = *offset,
            Change::SetAcl { path, acl } => self.change(path, |znode| {
                znode.acl = acl.clone();
                znode.aversion = znode.aversion.wrapping_add(1);
            }),
        }
    }

    /// Modifies the znode at `path` in place, if it exists.
    fn change(&mut self, path: &str, change: impl FnOnce(&mut Znode)) {
        if let Some(znode) = self.znodes.get_mut(path::key(path).as_str()) {
            change(znode);
        }
    }

    /// Inserts a previously saved znode at `path`. Unlike a client's create, it does not update the
    /// parent znode.
    pub(crate) fn restore(&mut self, path: &str, znode: Znode) {
        match znode.lifetime {
            Lifetime::Ephemeral(session) => self.ephemerals.insert_mut((session, path.to_owned())),
            Lifetime::Container | Lifetime::Ttl(_) => self.expiring.insert_mut(path.to_owned()),
            Lifetime::Persistent => {}
        }
        self.bytes = self.bytes.saturating_add(znode.bytes(path));
        self.znodes.insert_mut(path::key(path), znode);
    }

    /// Removes a znode from the tree, its indexes and its byte count, without updating its parent.
    fn remove_entry(&mut self, path: &str) {
        let key = path::key(path);
        let Some(znode) = self.znodes.get(key.as_str()) else {
            return;
        };
        self.bytes = self.bytes.saturating_sub(znode.bytes(path));

        match znode.lifetime {
            Lifetime::Ephemeral(session) => {
                self.ephemerals.remove_mut(&(session, path.to_owned()));
            }
            Lifetime::Container | Lifetime::Ttl(_) => {
                self.expiring.remove_mut(path);
            }
            Lifetime::Persistent => {}
        }
        self.znodes.remove_mut(key.as_str());
    }
}

impl Znode {
    /// Creates a childless znode at version 0. `zxid` and `time` are those of the transaction that
    /// creates it.
    pub(crate) fn new(
        zxid: i64,
        time: i64,
        data: Option<Bytes>,
        acl: Acls,
        lifetime: Lifetime,
    ) -> Self {
        Self {
            data,
            acl,
            lifetime,
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            version: 0,
            aversion: 0,
            created: 0,
            children: 0,
        }
    }

    fn data_len(&self) -> i64 {
        self.data
            .as_ref()
            .map_or(0, |data| i64::try_from(data.len()).unwrap_or(i64::MAX))
    }

    /// Returns the combined length of the znode's data and path.
    fn bytes(&self, path: &str) -> i64 {
        self.data_len()
            .saturating_add(i64::try_from(path.len()).unwrap_or(i64::MAX))
    }

    /// Builds the znode's ZooKeeper `Stat`: its transaction ids, times, versions, data length and
    /// number of children.
    pub(crate) fn stat(&self) -> Stat {
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            // Creations plus deletions of children.
            cversion: self.created.wrapping_mul(2).wrapping_sub(self.children),
            aversion: self.aversion,
            ephemeral_owner: match self.lifetime {
                Lifetime::Ephemeral(session) => session,
                _ => 0,
            },
            data_length: i32::try_from(self.data_len()).unwrap_or(i32::MAX),
            num_children: self.children,
            pzxid: self.pzxid,
        }
    }
}

impl Stat {
    /// Decodes a znode's `Stat` from ZooKeeper's wire format.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            czxid: reader.long()?,
            mzxid: reader.long()?,
            ctime: reader.long()?,
            mtime: reader.long()?,
            version: reader.int()?,
            cversion: reader.int()?,
            aversion: reader.int()?,
            ephemeral_owner: reader.long()?,
            data_length: reader.int()?,
            num_children: reader.int()?,
            pzxid: reader.long()?,
        })
    }

    /// Encodes a znode's `Stat` in ZooKeeper's wire format.
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer
            .long(self.czxid)
            .long(self.mzxid)
            .long(self.ctime)
            .long(self.mtime);
        writer
            .int(self.version)
            .int(self.cversion)
            .int(self.aversion)
            .long(self.ephemeral_owner);
        writer
            .int(self.data_length)
            .int(self.num_children)
            .long(self.pzxid);
    }
}

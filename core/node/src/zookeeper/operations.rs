//! [`Draft`]: a transaction that is being built. Each operation passes ZooKeeper's checks, in
//! ZooKeeper's order, against the tree that the earlier operations leave.

use bytes::Bytes;

use super::acl::{self, Acls, Id};
use super::error::Code;
use super::request::Operation;
use super::transaction::{Change, Transaction};
use super::tree::{Lifetime, Session, Stat, Tree, Znode};
use super::{kafka_tree, path, quota};

/// The longest time to live, ms.
const TTL_MAX: i64 = 0xff_ffff_ffff;
/// Znodes that are always there.
const SPECIAL: [&str; 4] = ["/", "/zookeeper", "/zookeeper/config", quota::QUOTAS];

/// The client behind a ZooKeeper request: its session id, and the authenticated identities that are
/// checked against ACLs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requester<'a> {
    pub session: i64,
    pub ids: &'a [Id],
}

/// The result of one ZooKeeper write operation, such as creating or deleting a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    Created {
        path: String,
        stat: Stat,
        wants_stat: bool,
    },
    Deleted,
    DataSet(Stat),
    AclSet(Stat),
    Checked,
    /// The error code of an operation in a failed multi; 0 for operations before the failing one.
    Failed(i32),
}

/// A ZooKeeper transaction under construction, with a working copy of the znode tree that reflects
/// its changes so far.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    transaction: Transaction,
    tree: Tree,
}

impl Draft {
    /// Starts an empty transaction on top of `tree`.
    pub(crate) fn new(tree: &Tree, zxid: i64, time: i64) -> Self {
        Self {
            transaction: Transaction {
                zxid,
                time,
                changes: Vec::new(),
            },
            tree: tree.clone(),
        }
    }

    /// Adds a change to the transaction being built, without validating it. It is also applied to
    /// the working copy of the znode tree.
    pub(crate) fn change(&mut self, change: Change) {
        self.tree
            .replay(self.transaction.zxid, self.transaction.time, &change);
        self.transaction.changes.push(change);
    }

    /// Adds the opening of a ZooKeeper session to the transaction being built, and returns the
    /// session's id. `mark` supplies the id's top byte. The rest is the transaction's zxid, which
    /// makes the id unique.
    pub(crate) fn open_session(&mut self, mark: i64, session: Session) -> i64 {
        let id = mark | self.transaction.zxid;
        self.change(Change::OpenSession { id, session });
        id
    }

    /// Closes a session and deletes its ephemeral znodes.
    pub(crate) fn close_session(&mut self, id: i64) {
        let ephemerals: Vec<_> = self.tree.ephemerals(id).map(str::to_owned).collect();
        ephemerals
            .into_iter()
            .for_each(|path| self.change(Change::Delete { path }));
        self.change(Change::CloseSession { id });
    }

    /// Creates, updates, removes or moves one of the znodes that present Kafka's cluster metadata
    /// to ZooKeeper clients.
    pub(crate) fn mirror(&mut self, change: kafka_tree::Change) {
        match change {
            kafka_tree::Change::Put { path, data } => {
                let data = Some(data).filter(|data| !data.is_empty());
                match self.tree.get(&path) {
                    None => self.create(&path, data, acl::open()),
                    Some(znode) if data.is_some() && znode.data != data => {
                        self.change(Change::SetData { path, data });
                    }
                    Some(_) => {}
                }
            }
            kafka_tree::Change::Remove { path } => self.remove(&path),
            kafka_tree::Change::Move { path, to } => self.rename(&path, &to),
        }
    }

    /// Creates a persistent znode. Missing ancestors are created with an open ACL.
    fn create(&mut self, path: &str, data: Option<Bytes>, acl: Acls) {
        let parent = path::parent(path);
        if self.tree.get(parent).is_none() {
            self.create(parent, None, acl::open());
        }
        self.change(Change::Create {
            path: path.to_owned(),
            data,
            acl,
            lifetime: Lifetime::Persistent,
        });
    }

    /// Moves the znode `from` and all its descendants to `to`, keeping their data and ACLs. Does
    /// nothing if `from` does not exist.
    fn rename(&mut self, from: &str, to: &str) {
        let moved: Vec<String> = self.tree.below(from).collect();
        for path in moved {
            let Some(Znode { data, acl, .. }) = self.tree.get(&path).cloned() else {
                continue;
            };
            let path = path.replacen(from, to, 1);
            self.remove(&path);
            self.create(&path, data, acl);
        }
        self.remove(from);
    }

    /// Adds the deletion of the znode at `path` and all its descendants to the transaction being
    /// built. Does nothing if there is no such znode.
    pub(crate) fn remove(&mut self, path: &str) {
        let gone: Vec<String> = self.tree.below(path).collect();
        gone.into_iter()
            .rev()
            .for_each(|path| self.change(Change::Delete { path }));
    }

    /// Tells whether the draft has no changes.
    pub(crate) fn is_empty(&self) -> bool {
        self.transaction.changes.is_empty()
    }

    /// Returns the tree with the draft's changes applied.
    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns the changes collected in this draft as one ZooKeeper transaction, or `None` if there
    /// are none.
    pub(crate) fn finish(self) -> Option<Transaction> {
        Some(self.transaction).filter(|transaction| !transaction.changes.is_empty())
    }

    /// Validates a client's operation, such as creating a znode, and checks its permissions. Then
    /// adds the resulting change to the transaction being built.
    pub(crate) fn perform(
        &mut self,
        asker: Requester<'_>,
        operation: &Operation,
    ) -> Result<Done, Code> {
        match operation {
            Operation::Create {
                path,
                data,
                acl,
                mode,
                ttl,
                wants_stat,
            } => {
                let (mut lifetime, is_sequential) = lifetime(*mode, *ttl, asker.session)?;
                if !path.contains('/') || path.contains('\0') {
                    return Err(Code::BadArguments);
                }

                let acl = acl::resolve(acl, asker.ids)?;
                if is_sequential && kafka_tree::NOTIFICATIONS.contains(&path::parent(path)) {
                    lifetime = Lifetime::Ttl(kafka_tree::NOTIFICATION_MS);
                }

                let parent = self.find(path::parent(path))?;
                acl::check(&parent.acl, acl::CREATE, asker.ids)?;
                let path = if is_sequential {
                    format!("{path}{:010}", parent.created)
                } else {
                    path.clone()
                };
                path::validate(&path)?;
                if self.tree.get(&path).is_some() {
                    return Err(Code::NodeExists);
                }
                if matches!(parent.lifetime, Lifetime::Ephemeral(_)) {
                    return Err(Code::NoChildrenForEphemerals);
                }

                self.change(Change::Create {
                    path: path.clone(),
                    data: data.clone(),
                    acl,
                    lifetime,
                });
                Ok(Done::Created {
                    stat: self.find(&path)?.stat(),
                    path,
                    wants_stat: *wants_stat,
                })
            }
            Operation::Delete { path, version } => {
                if !path.contains('/') || path.contains('\0') || SPECIAL.contains(&path.as_str()) {
                    return Err(Code::BadArguments);
                }

                let parent = self.find(path::parent(path))?;
                // The ACL is checked first, so that a client without permission cannot probe for
                // znodes.
                acl::check(&parent.acl, acl::DELETE, asker.ids)?;
                let znode = self.find(path)?;
                check_version(znode.version, *version)?;
                if znode.children > 0 {
                    return Err(Code::NotEmpty);
                }
                self.change(Change::Delete { path: path.clone() });
                Ok(Done::Deleted)
            }
            Operation::SetData {
                path,
                data,
                version,
            } => {
                path::validate(path)?;
                let znode = self.find(path)?;
                acl::check(&znode.acl, acl::WRITE, asker.ids)?;
                check_version(znode.version, *version)?;
                self.change(Change::SetData {
                    path: path.clone(),
                    data: data.clone(),
                });
                Ok(Done::DataSet(self.find(path)?.stat()))
            }
            Operation::SetAcl { path, acl, version } => {
                path::validate(path)?;
                let acl = acl::resolve(acl, asker.ids)?;
                let znode = self.find(path)?;
                acl::check(&znode.acl, acl::ADMIN, asker.ids)?;
                check_version(znode.aversion, *version)?;
                self.change(Change::SetAcl {
                    path: path.clone(),
                    acl,
                });
                Ok(Done::AclSet(self.find(path)?.stat()))
            }
            Operation::Check { path, version } => {
                path::validate(path)?;
                let znode = self.find(path)?;
                acl::check(&znode.acl, acl::READ, asker.ids)?;
                check_version(znode.version, *version)?;
                Ok(Done::Checked)
            }
        }
    }

    /// Returns the znode at `path` with the draft's changes applied, or fails with `NoNode`.
    fn find(&self, path: &str) -> Result<&Znode, Code> {
        self.tree.get(path).ok_or(Code::NoNode)
    }
}

/// Checks a znode's version. An expected version of −1 matches any.
fn check_version(found: i32, expected: i32) -> Result<(), Code> {
    if expected == -1 || expected == found {
        Ok(())
    } else {
        Err(Code::BadVersion)
    }
}

/// Converts a `CreateMode` into the znode's lifetime and whether the znode is sequential.
fn lifetime(mode: i32, ttl: i64, session: i64) -> Result<(Lifetime, bool), Code> {
    Ok(match mode {
        0..=4 if ttl >= 0 => return Err(Code::BadArguments),
        0 => (Lifetime::Persistent, false),
        1 => (Lifetime::Ephemeral(session), false),
        2 => (Lifetime::Persistent, true),
        3 => (Lifetime::Ephemeral(session), true),
        4 => (Lifetime::Container, false),
        5 | 6 if (1..=TTL_MAX).contains(&ttl) => (Lifetime::Ttl(ttl), mode == 6),
        _ => return Err(Code::BadArguments),
    })
}

//! Messages to clients: replies, watch events and the results of reads.

use bytes::Bytes;
use ottla_base::ids::ConnectionId;

use super::acl;
use super::client::Client;
use super::error::Code;
use super::jute::Writer;
use super::operations::Done;
use super::request::{Read, Rewatch, op};
use super::tree::{PASSWORD_BYTES, Stat, Tree};
use super::watches::{EventType, Kinds, Watches};
use super::{path, quota};

/// The `xid` of a watch notification, which answers no request.
const NOTIFICATION: i32 = -1;
/// `KeeperState.SyncConnected`
const SYNC_CONNECTED: i32 = 3;

/// Encodes a reply: the header, then the body unless it is an error.
pub(crate) fn reply(xid: i32, zxid: i64, body: Result<Writer, i32>) -> Bytes {
    let mut frame = Writer::default();
    let (error, body) = match body {
        Ok(body) => (0, body.into_bytes()),
        Err(error) => (error, Vec::new()),
    };
    frame.int(xid).long(zxid).int(error);
    let mut frame = frame.into_bytes();
    frame.extend_from_slice(&body);
    frame.into()
}

/// Encodes a ConnectResponse from a session's id, timeout and password. `None` tells the client
/// that its session has expired. `knows_read_only` says that the client expects the trailing
/// `readOnly` field.
pub(crate) fn connected(
    session: Option<(i64, i32, [u8; PASSWORD_BYTES])>,
    knows_read_only: bool,
) -> Bytes {
    let (id, timeout_ms, password) = session.unwrap_or_default();
    let mut frame = Writer::default();
    frame
        .int(0)
        .int(timeout_ms)
        .long(id)
        .buffer(Some(&password));
    if knows_read_only {
        frame.boolean(false);
    }
    frame.into_bytes().into()
}

/// Encodes a watch notification.
pub(crate) fn event(zxid: i64, event: EventType, path: &str) -> Bytes {
    let mut body = Writer::default();
    body.int(event as i32).int(SYNC_CONNECTED).string(path);
    reply(NOTIFICATION, zxid, Ok(body))
}

/// Encodes the response body for a ZooKeeper write or `multi` request. `done` holds each
/// operation's result.
pub(crate) fn written(done: &[Done], is_multi: bool) -> Writer {
    let mut body = Writer::default();
    for one in done {
        if is_multi {
            let (op, error) = match one {
                Done::Created {
                    wants_stat: true, ..
                } => (op::CREATE2, 0),
                Done::Created { .. } => (op::CREATE, 0),
                Done::Deleted => (op::DELETE, 0),
                Done::DataSet(_) => (op::SET_DATA, 0),
                Done::AclSet(_) => (op::SET_ACL, 0),
                Done::Checked => (op::CHECK, 0),
                Done::Failed(error) => (op::ERROR, *error),
            };
            write_multi_header(&mut body, op, false, error);
        }

        match one {
            Done::Created {
                path,
                stat,
                wants_stat,
            } => {
                body.string(path);
                if *wants_stat {
                    stat.write(&mut body);
                }
            }
            Done::DataSet(stat) | Done::AclSet(stat) => stat.write(&mut body),
            Done::Deleted | Done::Checked => {}
            Done::Failed(error) => {
                body.int(*error);
            }
        }
    }

    if is_multi {
        write_multi_end(&mut body);
    }
    body
}

/// Writes the header that precedes each result in a ZooKeeper `multi` response. With `is_last`, it
/// marks the end of the results.
fn write_multi_header(body: &mut Writer, op: i32, is_last: bool, error: i32) {
    body.int(op).boolean(is_last).int(error);
}

/// Writes the header that ends a multi response.
fn write_multi_end(body: &mut Writer) {
    write_multi_header(body, -1, true, -1);
}

/// Serves a read from this server's tree, and updates the client's watches. Events that a
/// reconnecting client has missed go to `missed`, to be sent before the response.
pub(crate) fn read(
    connection: ConnectionId,
    client: &Client,
    tree: &Tree,
    watches: &mut Watches,
    read: &Read,
    missed: &mut Vec<(EventType, String)>,
) -> Result<Writer, Code> {
    let mut body = Writer::default();
    let find = |path: &str, perms: i32| {
        let znode = quota::znode_with_usage(tree, path).ok_or(Code::NoNode)?;
        acl::check(&znode.acl, perms, &client.ids).map(|()| znode)
    };
    match read {
        Read::Exists { path, watch } => {
            if path.contains('\0') {
                return Err(Code::BadArguments);
            }
            if *watch {
                watches.add(connection, path, Kinds::DATA);
            }
            let path = if path.is_empty() { path::ROOT } else { path };
            quota::znode_with_usage(tree, path)
                .ok_or(Code::NoNode)?
                .stat()
                .write(&mut body);
        }
        Read::GetData { path, watch } => {
            let znode = find(path, acl::READ)?;
            if *watch {
                watches.add(connection, path, Kinds::DATA);
            }
            znode.stat().write(body.buffer(znode.data.as_deref()));
        }
        Read::GetAcl { path } => {
            let znode = find(path, acl::READ | acl::ADMIN)?;
            let is_admin = acl::check(&znode.acl, acl::ADMIN, &client.ids).is_ok();
            let acls = if is_admin {
                znode.acl.to_vec()
            } else {
                acl::masked(&znode.acl)
            };
            body.vector(acls.iter(), |body, acl| acl.write(body));
            znode.stat().write(&mut body);
        }
        Read::GetChildren {
            path,
            watch,
            wants_stat,
        } => {
            let znode = find(path, acl::READ)?;
            if *watch {
                watches.add(connection, path, Kinds::CHILDREN);
            }
            let names: Vec<_> = tree.children(path).collect();
            body.vector(names.into_iter(), |body, name| _ = body.string(name));
            if *wants_stat {
                znode.stat().write(&mut body);
            }
        }
        Read::GetAllChildrenNumber { path } => {
            find(path, acl::READ)?;
            body.int(i32::try_from(tree.descendants(path)).unwrap_or(i32::MAX));
        }
        Read::GetEphemerals { prefix } => {
            let prefix = Some(prefix.trim())
                .filter(|prefix| *prefix != path::ROOT)
                .unwrap_or_default();
            let found = tree
                .ephemerals(client.session)
                .filter(|path| path.starts_with(prefix));
            let found: Vec<_> = found.collect();
            body.vector(found.into_iter(), |body, path| _ = body.string(path));
        }
        Read::Multi(parts) => {
            for one in parts {
                let op = if matches!(one, Read::GetData { .. }) {
                    op::GET_DATA
                } else {
                    op::GET_CHILDREN
                };
                match self::read(connection, client, tree, watches, one, missed) {
                    Ok(answer) => {
                        write_multi_header(&mut body, op, false, 0);
                        body.append(answer);
                    }
                    Err(code) => {
                        write_multi_header(&mut body, op::ERROR, false, code.number());
                        body.int(code.number());
                    }
                }
            }
            write_multi_end(&mut body);
        }
        Read::WhoAmI => {
            body.vector(client.ids.iter(), |body, id| {
                _ = body.string(&id.scheme).string(id.user());
            });
        }
        Read::AddWatch { path, is_recursive } => {
            let kinds = if *is_recursive {
                Kinds::RECURSIVE
            } else {
                Kinds::PERSISTENT
            };
            watches.add(connection, path, kinds);
            body.int(0);
        }
        Read::CheckWatches { path, kinds } if watches.has(connection, path, *kinds) => {}
        Read::RemoveWatches { path, kinds } if watches.remove(connection, path, *kinds) => {}
        Read::CheckWatches { .. } | Read::RemoveWatches { .. } => return Err(Code::NoWatcher),
        Read::SetWatches {
            since,
            watches: again,
        } => {
            for (was, path) in again {
                match restore_watch(*was, tree.get(path).map(|znode| znode.stat()), *since) {
                    Ok(kinds) => watches.add(connection, path, kinds),
                    Err(event) => missed.push((event, path.clone())),
                }
            }
        }
    }
    Ok(body)
}

/// Decides what becomes of the watch `was` when its ZooKeeper client reconnects, having last seen
/// the zxid `since`. `now` is the znode's current stat, if it exists. Returns `Ok` with the watch
/// to register again, or `Err` with the event that the client missed.
fn restore_watch(was: Rewatch, now: Option<Stat>, since: i64) -> Result<Kinds, EventType> {
    match (was, now) {
        (Rewatch::Data | Rewatch::Children, None) => Err(EventType::Deleted),
        (Rewatch::Data, Some(stat)) if stat.mzxid > since => Err(EventType::DataChanged),
        (Rewatch::Children, Some(stat)) if stat.pzxid > since => Err(EventType::ChildrenChanged),
        (Rewatch::Existence, Some(_)) => Err(EventType::Created),
        (Rewatch::Data | Rewatch::Existence, _) => Ok(Kinds::DATA),
        (Rewatch::Children, _) => Ok(Kinds::CHILDREN),
        (Rewatch::Persistent, _) => Ok(Kinds::PERSISTENT),
        (Rewatch::Recursive, _) => Ok(Kinds::RECURSIVE),
    }
}

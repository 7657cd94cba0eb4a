//! [`Root`]: the znode that a session sees as `/`, and the requests about paths below it.

use ottla_node::config::zookeeper::chroot;
use ottla_node::zookeeper::jute::Writer;
use ottla_node::zookeeper::op;

use super::XID;

/// The chroot path of a ZooKeeper connection string, `host:port/chroot`, or an empty string if it
/// has none. The client prepends it to each path, since the server knows nothing of it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Root(String);

impl Root {
    /// Reads the chroot from a ZooKeeper connection string such as `host:2181/kafka`. It is empty
    /// if the string has none.
    pub(crate) fn of(connect: &str) -> Self {
        Self(chroot(connect).unwrap_or_default().to_owned())
    }

    /// Strips the chroot prefix from a path that the ZooKeeper server returned.
    pub(crate) fn shown<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.0).unwrap_or(path) {
            "" => "/",
            below => below,
        }
    }

    /// Starts encoding a ZooKeeper request with the opcode `op`. Writes the header, and `path`
    /// prefixed with this chroot. The caller appends the remaining fields.
    pub(crate) fn asking(&self, op: i32, path: &str) -> Writer {
        let below = if path == "/" && !self.0.is_empty() {
            ""
        } else {
            path
        };
        let mut frame = Writer::default();
        frame.int(XID).int(op).string(&format!("{}{below}", self.0));
        frame
    }

    /// Encodes a ZooKeeper read request with the opcode `op` for `path`, without setting a watch.
    pub(crate) fn unwatched(&self, op: i32, path: &str) -> Writer {
        let mut frame = self.asking(op, path);
        frame.boolean(false);
        frame
    }

    /// Encodes a ZooKeeper `getChildren2` request, which lists a znode's children and its `Stat`.
    /// It sets no watch.
    pub(crate) fn list(&self, path: &str) -> Writer {
        self.unwatched(op::GET_CHILDREN2, path)
    }

    /// Builds a request that creates a persistent znode with an open ACL.
    pub(crate) fn create(&self, path: &str, data: Option<&str>) -> Writer {
        const ALL_PERMISSIONS: i32 = 31;
        let mut frame = self.asking(op::CREATE, path);
        frame.buffer(data.map(str::as_bytes));
        frame
            .int(1)
            .int(ALL_PERMISSIONS)
            .string("world")
            .string("anyone")
            .int(0);
        frame
    }

    /// Builds the request that sets a znode's data.
    pub(crate) fn set(&self, path: &str, data: &str, version: i32) -> Writer {
        let mut frame = self.asking(op::SET_DATA, path);
        frame.buffer(Some(data.as_bytes())).int(version);
        frame
    }

    /// Builds the request that deletes a znode.
    pub(crate) fn delete(&self, path: &str, version: i32) -> Writer {
        let mut frame = self.asking(op::DELETE, path);
        frame.int(version);
        frame
    }
}

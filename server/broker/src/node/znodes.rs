//! A minimal ZooKeeper client, for the steps that a broker with `zookeeper.connect` takes before it
//! starts.

use std::io;
use std::time::Duration;

use ottla_client::network::Target;
use ottla_node::zookeeper::jute::Reader;

use crate::security::credentials::Source;
use ottla_link::link::{self, Dialer, Receiver, Sender};
use ottla_link::links;

/// The timeout for connecting and for each response.
const PATIENCE: Duration = Duration::from_secs(3);
const SESSION_TIMEOUT_MS: i32 = 6_000;
const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;
const AUTH: i32 = 100;
const CLOSE_SESSION: i32 = -11;
const BAD_ARGUMENTS: i32 = -8;
const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;
const NODE_EXISTS: i32 = -110;
/// The byte position of a znode's version in its `Stat`.
const VERSION_AT: usize = 32;
/// The ACL entry that gives everyone all permissions.
const OPEN: (i32, &str, &str) = (31, "world", "anyone");

/// A blocking ZooKeeper session, which is closed when it is dropped.
#[derive(Debug)]
pub struct Session(Sender, Receiver);

impl Session {
    /// Opens a session with the first server that responds.
    pub fn open(servers: &[(String, u16)]) -> io::Result<Self> {
        Self::secured(servers, &Dialer::default())
    }

    /// Opens a ZooKeeper session with the first of `servers` that responds, using the TLS settings
    /// and password of `dialer`.
    pub fn secured(servers: &[(String, u16)], dialer: &Dialer) -> io::Result<Self> {
        let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
        for (host, port) in servers {
            match Self::connect_to(host, *port, dialer) {
                Ok(session) => return Ok(session),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Opens a session with one ZooKeeper server. If `dialer` has a configured user name and
    /// password, authenticates with the `digest` scheme.
    fn connect_to(host: &str, port: u16, dialer: &Dialer) -> io::Result<Self> {
        let host = if host.is_empty() { "localhost" } else { host };
        let target = Target {
            host: host.into(),
            port,
        };
        let (sender, receiver) = link::halves(block_with_timeout(link::transport(
            &target,
            dialer.tls.as_ref(),
        ))?);
        let mut session = Self(sender, receiver);
        let mut hello = Vec::new();
        hello.extend_from_slice(&0_i32.to_be_bytes());
        hello.extend_from_slice(&0_i64.to_be_bytes());
        hello.extend_from_slice(&SESSION_TIMEOUT_MS.to_be_bytes());
        hello.extend_from_slice(&0_i64.to_be_bytes());
        put_sized(&mut hello, &[0; 16]);
        session.send(&hello)?;
        session.receive()?;

        let Some(Source::Fixed(own)) = &dialer.login else {
            return Ok(session);
        };
        let (error, _) = session.ask(AUTH, |frame| {
            frame.extend_from_slice(&0_i32.to_be_bytes());
            put_sized(frame, b"digest");
            put_sized(frame, format!("{}:{}", own.name, own.secret).as_bytes());
        })?;
        if error == 0 {
            Ok(session)
        } else {
            Err(zookeeper_error("the login", error))
        }
    }

    /// Returns a znode's data, or `None` if it does not exist.
    pub fn data(&mut self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let (error, body) = self.ask(GET_DATA, |frame| {
            put_sized(frame, path.as_bytes());
            frame.push(0);
        })?;
        match error {
            0 => {
                let length = read_i32(&body, 0)?;
                let data = usize::try_from(length)
                    .ok()
                    .and_then(|length| body.get(4..4 + length));
                Ok(Some(data.unwrap_or_default().to_vec()))
            }
            NO_NODE => Ok(None),
            error => Err(zookeeper_error(path, error)),
        }
    }

    /// Creates a znode. Returns `false` if it exists already.
    pub fn create(&mut self, path: &str, data: &[u8]) -> io::Result<bool> {
        let (error, _) = self.ask(CREATE, |frame| {
            put_sized(frame, path.as_bytes());
            put_sized(frame, data);
            let (permissions, scheme, id) = OPEN;
            frame.extend_from_slice(&1_i32.to_be_bytes());
            frame.extend_from_slice(&permissions.to_be_bytes());
            put_sized(frame, scheme.as_bytes());
            put_sized(frame, id.as_bytes());
            frame.extend_from_slice(&0_i32.to_be_bytes());
        })?;
        match error {
            0 => Ok(true),
            NODE_EXISTS => Ok(false),
            error => Err(zookeeper_error(path, error)),
        }
    }

    /// Writes empty data to an existing znode, and returns its new version.
    pub(crate) fn touch(&mut self, path: &str) -> io::Result<i32> {
        self.set(path, b"")
    }

    /// Copies the znode `from` and its descendants to `to`, or does nothing if `from` is missing.
    /// Fails with `InvalidInput` if the server refuses a request.
    pub(crate) fn copy(&mut self, from: &str, to: &str) -> io::Result<()> {
        let Some(data) = self.data(from)? else {
            return Ok(());
        };
        if !self.create(to, &data)? && !data.is_empty() {
            self.set(to, &data)?;
        }
        for name in self.children(from)? {
            self.copy(&format!("{from}/{name}"), &format!("{to}/{name}"))?;
        }
        Ok(())
    }

    /// Asks ZooKeeper for the names of the children of the znode at `path`.
    fn children(&mut self, path: &str) -> io::Result<Vec<String>> {
        let (error, body) = self.ask(GET_CHILDREN, |frame| {
            put_sized(frame, path.as_bytes());
            frame.push(0);
        })?;
        if error != 0 {
            return Err(zookeeper_error(path, error));
        }
        let names = Reader::new(&body).vector(|reader| reader.string().map(str::to_owned));
        names.map_err(|_| io::ErrorKind::InvalidData.into())
    }

    /// Overwrites a znode's data and returns its new version.
    fn set(&mut self, path: &str, data: &[u8]) -> io::Result<i32> {
        let (error, body) = self.ask(SET_DATA, |frame| {
            put_sized(frame, path.as_bytes());
            put_sized(frame, data);
            frame.extend_from_slice(&(-1_i32).to_be_bytes());
        })?;
        if error == 0 {
            read_i32(&body, VERSION_AT)
        } else {
            Err(zookeeper_error(path, error))
        }
    }

    /// Sends a ZooKeeper request whose body `write` encodes, and returns the response's error code
    /// and body. The next frame is always that response, since the session sends one request at a
    /// time and sets no watches.
    fn ask(
        &mut self,
        operation: i32,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> io::Result<(i32, Vec<u8>)> {
        let mut frame = [1_i32.to_be_bytes(), operation.to_be_bytes()].concat();
        write(&mut frame);
        self.send(&frame)?;
        let mut answer = self.receive()?;
        let error = read_i32(&answer, 12)?;
        answer.drain(..16);
        Ok((error, answer))
    }

    /// Sends a frame with its length prefix, and blocks until it is written or the write times out.
    fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        let length = u32::try_from(frame.len()).unwrap_or(u32::MAX).to_be_bytes();
        block_with_timeout(self.0.send(&[&length[..], frame].concat()[..]))
    }

    /// Blocks until ZooKeeper's next frame arrives. Fails on a timeout or a closed connection.
    fn receive(&mut self) -> io::Result<Vec<u8>> {
        Ok(block_with_timeout(self.1.next())?
            .ok_or(io::ErrorKind::UnexpectedEof)?
            .into())
    }
}

/// Blocks on `step`, failing if it takes longer than `PATIENCE`.
fn block_with_timeout<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    links::wait(async { tokio::time::timeout(PATIENCE, step).await? })
}

impl Drop for Session {
    fn drop(&mut self) {
        let frame = [1_i32.to_be_bytes(), CLOSE_SESSION.to_be_bytes()].concat();
        let _ = self.send(&frame).and_then(|()| self.receive());
    }
}

/// Appends bytes after their 32-bit length.
fn put_sized(frame: &mut Vec<u8>, bytes: &[u8]) {
    frame.extend_from_slice(&i32::try_from(bytes.len()).unwrap_or(i32::MAX).to_be_bytes());
    frame.extend_from_slice(bytes);
}

/// Reads a big-endian `i32` at position `at`.
fn read_i32(bytes: &[u8], at: usize) -> io::Result<i32> {
    let four = bytes.get(at..at + 4).and_then(|four| four.try_into().ok());
    four.map(i32::from_be_bytes)
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Converts a ZooKeeper error code to an I/O error.
fn zookeeper_error(path: &str, error: i32) -> io::Error {
    let kind = match error {
        BAD_ARGUMENTS | NO_AUTH => io::ErrorKind::InvalidInput,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, format!("{path}: ZooKeeper's error {error}"))
}

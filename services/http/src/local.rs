//! Callers on this machine, and the system's users behind them.
//!
//! A service may open files that its caller could not. So it asks the system who owns the other end
//! of the connection.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use tokio::net::TcpStream;

use crate::hosts;

/// The request header with the ids of the users for whom a service calls another. A file has to be
/// open to all of them and to the calling service, so forging the header gains nothing.
const USERS: HeaderName = HeaderName::from_static("ottla-local-users");

/// The two ends of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    client: SocketAddr,
    server: SocketAddr,
}

/// A client that is on this machine, and not behind a proxy.
#[derive(Clone, Debug)]
pub struct LocalCaller {
    ends: Ends,
    passed_on: Vec<HeaderValue>,
}

impl Ends {
    /// Returns the ends of an accepted connection, or `None` if it is closed already.
    pub fn of(stream: &TcpStream) -> Option<Self> {
        let plain = |at: SocketAddr| SocketAddr::new(at.ip().to_canonical(), at.port());
        Some(Self {
            client: plain(stream.peer_addr().ok()?),
            server: plain(stream.local_addr().ok()?),
        })
    }

    /// Returns the client's address.
    pub fn client(self) -> IpAddr {
        self.client.ip()
    }

    /// Looks up the user who owns the client's socket in Linux's tables.
    fn owner(self) -> Option<u32> {
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter();
        let mut rows = tables
            .flat_map(File::open)
            .flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
        rows.find_map(|row| {
            let fields = Vec::from_iter(row.split_whitespace());
            let [_, own, other, _, _, _, _, user, _, inode, ..] = *fields else {
                return None;
            };
            // A socket that its program has closed has no inode, and may be listed as root's.
            let is_it = parse_address(own)? == self.client
                && parse_address(other)? == self.server
                && inode != "0";
            is_it.then_some(user)?.parse().ok()
        })
    }
}

impl LocalCaller {
    /// Returns the client of a connection that has no headers, if it is on this machine.
    pub(crate) fn of_connection(ends: Ends) -> Option<Self> {
        let passed_on = Vec::new();
        (ends.client().is_loopback()).then_some(Self { ends, passed_on })
    }

    /// Returns the client of a request, if it is on this machine and not behind a proxy.
    pub fn of_request(ends: Ends, headers: &HeaderMap) -> Option<Self> {
        hosts::is_on_this_machine(ends.client(), headers).then(|| Self {
            ends,
            passed_on: headers.get_all(USERS).iter().cloned().collect(),
        })
    }

    /// Returns the ids of the caller and of those for whom it calls, or `None` if one is unknown.
    /// This takes milliseconds. Only Linux names a caller, so elsewhere there are none.
    pub fn users(&self) -> Option<Vec<u32>> {
        let mut users = Vec::new();
        for list in &self.passed_on {
            for user in list.to_str().ok()?.split_terminator(',') {
                users.push(user.trim().parse().ok()?);
            }
        }
        if cfg!(target_os = "linux") {
            users.push(self.ends.owner()?);
        }
        users.sort_unstable();
        users.dedup();
        Some(users)
    }

    /// Returns the header that passes this caller on to another service.
    pub fn header(&self) -> (HeaderName, HeaderValue) {
        users_header(self.users().as_deref())
    }
}

/// Returns the header that names these local users to another service. Without them, the header
/// makes the request a remote one.
pub fn users_header(users: Option<&[u32]>) -> (HeaderName, HeaderValue) {
    let list = users.map(|users| Vec::from_iter(users.iter().map(u32::to_string)).join(","));
    match list.map(HeaderValue::try_from) {
        Some(Ok(list)) => (USERS, list),
        _ => (header::FORWARDED, HeaderValue::from_static("for=unknown")),
    }
}

/// Parses an address of `/proc/net/tcp` or `tcp6`: words of 32 bits in the machine's byte order,
/// and a port, all in hexadecimal.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for word in words.as_bytes().chunks(8) {
        let word = u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&*bytes) {
        Ok(bytes) => Ipv4Addr::from(bytes).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_caller_is_known_while_it_holds_its_socket() {
        let own = std::fs::metadata("/proc/self").unwrap().uid();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).await.unwrap();
        let (served, _) = listener.accept().await.unwrap();
        let ends = Ends::of(&served).unwrap();

        let with = |name, value| {
            let host = (header::HOST, HeaderValue::from_static("localhost"));
            let headers = HeaderMap::from_iter([host, (name, HeaderValue::from_static(value))]);
            LocalCaller::of_request(ends, &headers)?.users()
        };
        assert_eq!(with(USERS, ""), Some(vec![own]));
        assert_eq!(with(USERS, "4000000"), Some(vec![own, 4_000_000]));
        assert_eq!(with(USERS, "root"), None);
        assert_eq!(with(header::FORWARDED, "for=unknown"), None);

        drop(client);
        assert_eq!(with(USERS, ""), None);
    }
}

//! The connections that a broker accepts before its cluster has let it in.
//!
//! Clients get no response until then, as from Apache Kafka. Only `ottla status` is told why.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt as _;
use ottla_client::health::WAITING_PROBE;
use tokio::net::{TcpListener, TcpStream};

/// Beyond so many the oldest connection is closed, whose client has most likely given up.
const CONNECTIONS_MAX: usize = 128;
const POLL: Duration = Duration::from_millis(50);

/// A listener's socket, with the connections that it has accepted early.
#[derive(Debug)]
pub(super) struct WaitingRoom {
    pub socket: TcpListener,
    connections: VecDeque<(TcpStream, SocketAddr)>,
}

impl WaitingRoom {
    pub(super) fn new(socket: TcpListener) -> Self {
        let connections = VecDeque::new();
        Self {
            socket,
            connections,
        }
    }

    /// Returns the next connection to serve.
    pub(super) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        match self.connections.pop_front() {
            Some(connection) => Ok(connection),
            None => self.socket.accept().await,
        }
    }

    /// Sends `answer`, once there is one, to each connection that begins with the probe, and keeps
    /// all others unread. It never ends, and may be dropped at any time.
    pub(super) async fn answer_probes(&mut self, answer: impl Fn() -> Option<String>) {
        loop {
            while let Some(Ok(connection)) = self.socket.accept().now_or_never() {
                if self.connections.len() == CONNECTIONS_MAX {
                    self.connections.pop_front();
                }
                self.connections.push_back(connection);
            }
            tokio::time::sleep(POLL).await;

            self.connections.retain(|(stream, _)| {
                let mut first = [0; WAITING_PROBE.len()];
                _ = stream.peek(&mut first).now_or_never();
                let Some(answer) = (first == WAITING_PROBE).then(&answer).flatten() else {
                    return true;
                };
                // Closing with unread bytes would reset the connection.
                _ = stream.try_read(&mut first);
                _ = stream.try_write(answer.as_bytes());
                false
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn only_the_probe_is_answered_and_other_clients_keep_their_bytes() {
        let mut room = WaitingRoom::new(TcpListener::bind("127.0.0.1:0").await.expect("bound"));
        let address = room.socket.local_addr().expect("an address");
        let mut client = TcpStream::connect(address).await.expect("connected");
        client.write_all(b"request").await.expect("written");
        let mut probe = TcpStream::connect(address).await.expect("connected");
        probe.write_all(WAITING_PROBE).await.expect("written");

        let mut answer = String::new();
        tokio::select! {
            () = room.answer_probes(|| Some("no quorum".into())) => {}
            read = probe.read_to_string(&mut answer) => assert!(read.is_ok()),
        }
        assert_eq!(answer, "no quorum");

        let mut request = [0; 7];
        let (mut served, _) = room.accept().await.expect("the client");
        served.read_exact(&mut request).await.expect("read");
        assert_eq!(&request, b"request");
    }
}

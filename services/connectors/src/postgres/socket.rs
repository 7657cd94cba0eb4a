//! Messages over TCP or TLS, with waits that end when the task is to stop.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use ottla_connect_api::Context;
use postgres_protocol::message::backend::{Header, Message};
use postgres_protocol::message::frontend;
use rustls::ClientConnection;

use super::unexpected_response;
use crate::database::{Cause, DatabaseError, KEEPALIVE_IDLE, Result, STOP_CHECK_INTERVAL};

/// PostgreSQL's own limit.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
const READ_BYTES: usize = 64 << 10;
/// The start of a replication stream, which `postgres-protocol` does not know.
const COPY_BOTH_RESPONSE: u8 = b'W';

/// A buffered TCP connection to a PostgreSQL server, with optional TLS.
pub(super) struct Socket {
    /// The messages for the next [`send`](Self::send).
    pub(super) output: BytesMut,
    /// The end of the time for a login.
    pub(super) deadline: Option<Instant>,
    input: BytesMut,
    piece: Vec<u8>,
    tcp: TcpStream,
    tls: Option<ClientConnection>,
    read_timeout: Duration,
    context: Context,
}

impl Socket {
    /// Opens a TCP connection to PostgreSQL, without TLS so far. Each of the host's addresses is
    /// tried for up to `timeout`.
    pub(super) fn connect(
        host: &str,
        port: u16,
        timeout: Duration,
        context: &Context,
    ) -> Result<Self> {
        let mut tcp = Err(io::Error::other("the name has no address"));
        for address in (host, port).to_socket_addrs()? {
            tcp = tcp.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }

        let tcp = tcp?;
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(STOP_CHECK_INTERVAL))?;
        tcp.set_write_timeout(Some(STOP_CHECK_INTERVAL))?;
        rustix::net::sockopt::set_socket_keepalive(&tcp, true).map_err(io::Error::from)?;
        rustix::net::sockopt::set_tcp_keepidle(&tcp, KEEPALIVE_IDLE).map_err(io::Error::from)?;
        Ok(Self {
            output: BytesMut::new(),
            deadline: Some(Instant::now() + timeout),
            input: BytesMut::new(),
            piece: vec![0; READ_BYTES],
            tcp,
            tls: None,
            read_timeout: STOP_CHECK_INTERVAL,
            context: context.clone(),
        })
    }

    /// Asks the PostgreSQL server to switch to TLS, and returns whether it agrees.
    pub(super) fn request_tls(&mut self) -> Result<bool> {
        frontend::ssl_request(&mut self.output);
        self.flush_output()?;
        while !self.fill(STOP_CHECK_INTERVAL)? {
            self.check_may_wait()?;
        }
        // More than one byte would be plain text that passes for encrypted.
        match &self.input.split()[..] {
            b"S" => Ok(true),
            b"N" => Ok(false),
            _ => Err(unexpected_response()),
        }
    }

    /// Performs the TLS handshake, after which all traffic is encrypted.
    pub(super) fn start_tls(&mut self, mut tls: ClientConnection) -> Result<()> {
        while tls.is_handshaking() {
            if unless_timed_out(tls.complete_io(&mut self.tcp))?.is_none() {
                self.check_may_wait()?;
            }
        }
        self.tls = Some(tls);
        Ok(())
    }

    /// Returns the server's certificate in DER; `None` without TLS.
    pub(super) fn server_certificate(&self) -> Option<&[u8]> {
        Some(self.tls.as_ref()?.peer_certificates()?.first()?)
    }

    /// Sends all buffered output to the PostgreSQL server. Whenever the write stalls, it reads the
    /// server's responses to avoid a deadlock.
    pub(super) fn flush_output(&mut self) -> Result<()> {
        while !self.output.is_empty() || self.tls.as_ref().is_some_and(|tls| tls.wants_write()) {
            let written = match &mut self.tls {
                None => self.tcp.write(&self.output),
                Some(tls) if tls.wants_write() => tls.write_tls(&mut self.tcp).map(|_| 0),
                Some(tls) => tls.writer().write(&self.output),
            };
            match unless_timed_out(written)? {
                Some(bytes) => self.output.advance(bytes),
                // The server may itself wait for its answers to be read.
                None => {
                    self.check_may_wait()?;
                    while self.input.len() < MESSAGE_BYTES_MAX
                        && self.fill(Duration::from_millis(1))?
                    {}
                }
            }
        }
        Ok(())
    }

    /// Blocks until the server's next message arrives. Every `STOP_CHECK_INTERVAL` it checks
    /// whether to give up waiting.
    pub(super) fn receive(&mut self) -> Result<Message> {
        loop {
            match self.receive_within(STOP_CHECK_INTERVAL)? {
                Some(message) => return Ok(message),
                None => self.check_may_wait()?,
            }
        }
    }

    /// Receives a message; `None` if the server is silent for `wait`.
    pub(super) fn receive_within(&mut self, wait: Duration) -> Result<Option<Message>> {
        loop {
            let header =
                Header::parse(&self.input)?.map(|header| (header.tag(), header.len() as usize + 1));
            match header {
                Some((_, bytes))
                    if bytes > self.deadline.map_or(MESSAGE_BYTES_MAX, |_| READ_BYTES) =>
                {
                    return Err(unexpected_response());
                }
                Some((COPY_BOTH_RESPONSE, bytes)) if bytes <= self.input.len() => {
                    self.input.advance(bytes);
                }
                Some((_, bytes)) if bytes <= self.input.len() => {
                    return Ok(Message::parse(&mut self.input)?);
                }
                _ if self.fill(wait)? => {}
                _ => return Ok(None),
            }
        }
    }

    /// Reads more bytes into the input buffer; returns false if none arrived within `wait`.
    fn fill(&mut self, wait: Duration) -> Result<bool> {
        if std::mem::replace(&mut self.read_timeout, wait) != wait {
            self.tcp.set_read_timeout(Some(wait))?;
        }

        let read = match &mut self.tls {
            None => self.tcp.read(&mut self.piece),
            Some(tls) => read_encrypted(tls, &mut self.tcp, &mut self.piece),
        };
        match unless_timed_out(read)? {
            None => Ok(false),
            Some(0) => Err(DatabaseError::new(
                Cause::Transient,
                "the server has closed the connection",
            )),
            Some(bytes) => {
                self.input.extend_from_slice(&self.piece[..bytes]);
                Ok(true)
            }
        }
    }

    /// Fails with a transient error if a deadline for the login is set and has passed.
    pub(super) fn check_deadline(&self) -> Result<()> {
        if self
            .deadline
            .is_some_and(|deadline| Instant::now() > deadline)
        {
            return Err(DatabaseError::new(
                Cause::Transient,
                "the server has not answered in time",
            ));
        }
        Ok(())
    }

    /// Checks whether to keep waiting for a silent PostgreSQL server. Fails if the login has timed
    /// out or the task is stopping. It is not called while the server responds, so a stopping task
    /// can still finish such calls.
    fn check_may_wait(&self) -> Result<()> {
        self.check_deadline()?;
        if self.context.is_stopping() {
            Err(DatabaseError::stopped())
        } else {
            Ok(())
        }
    }
}

impl Drop for Socket {
    /// Spares the server's log a line about a lost client.
    fn drop(&mut self) {
        if self.output.is_empty() && self.deadline.replace(Instant::now()).is_none() {
            frontend::terminate(&mut self.output);
            let _ = self.flush_output();
        }
    }
}

/// Reads and decrypts bytes into `piece` without writing to the socket. rustls's own stream would
/// first write what is pending, and so could not be used while a send is blocked.
fn read_encrypted(
    tls: &mut ClientConnection,
    tcp: &mut TcpStream,
    piece: &mut [u8],
) -> io::Result<usize> {
    while tls.wants_read() {
        if tls.read_tls(tcp)? == 0 {
            return Ok(0);
        }
        tls.process_new_packets().map_err(io::Error::other)?;
    }
    tls.reader().read(piece)
}

/// Turns a timeout or an interrupted call into `None`.
fn unless_timed_out<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

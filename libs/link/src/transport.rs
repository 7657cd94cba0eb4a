//! A connection's byte stream, in plaintext or under TLS, for incoming and outgoing connections.
//!
//! Any thread may write without waiting ([`Writer::try_write`]), which is how responses are sent. A
//! plaintext connection is just its socket, so `sendfile` can be used on it.

use std::io::{self, BufRead as _, IoSlice, Write as _};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use rustls::Connection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// The most encrypted bytes that are buffered before the socket takes them, or before decryption.
pub const SEALED_MAX: usize = 128 << 10;
const READ_MIN: usize = 4 << 10;

/// The read and write halves of a plaintext or TLS connection.
#[derive(Debug)]
pub struct Transport {
    pub reader: Reader,
    pub writer: Writer,
}

/// The receiving half of a TCP connection, with or without TLS.
#[derive(Debug)]
pub struct Reader {
    socket: OwnedReadHalf,
    tls: Option<Arc<Mutex<Connection>>>,
    /// Bytes that are read and not yet decrypted. By itself rustls would read only 4 KiB at a time.
    sealed: BytesMut,
}

/// The sending half of a TCP connection, with or without TLS.
#[derive(Debug)]
pub struct Writer {
    socket: OwnedWriteHalf,
    tls: Option<Arc<Mutex<Connection>>>,
}

impl Transport {
    /// Wraps a plaintext connection.
    pub fn plain(stream: TcpStream) -> Self {
        Self::new(stream, None)
    }

    /// Does the TLS handshake. The error of a TLS failure wraps a [`rustls::Error`].
    pub async fn encrypted(stream: TcpStream, mut tls: Connection) -> io::Result<Self> {
        tls.set_buffer_limit(Some(SEALED_MAX));
        loop {
            while is_blocked(write_tls_records(&mut tls, &stream))? {
                stream.writable().await?;
            }
            if !tls.is_handshaking() {
                return Ok(Self::new(stream, Some(Arc::new(Mutex::new(tls)))));
            }

            stream.readable().await?;
            match tls.read_tls(&mut NonBlockingSocket(&stream)) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => process_tls_records(&mut tls, &stream)?,
                Err(error) => {
                    is_blocked(Err(error))?;
                }
            }
        }
    }

    /// Splits a TCP stream into a reader and a writer, which share the TLS session `tls` if there
    /// is one.
    fn new(stream: TcpStream, tls: Option<Arc<Mutex<Connection>>>) -> Self {
        let (read, write) = stream.into_split();
        let reader = Reader {
            socket: read,
            tls: tls.clone(),
            sealed: BytesMut::new(),
        };
        Self {
            reader,
            writer: Writer { socket: write, tls },
        }
    }

    /// Returns the peer's leaf certificate from the TLS handshake, in DER, if there is one.
    pub(crate) fn peer_certificate(&self) -> Option<Vec<u8>> {
        Some(
            lock(self.reader.tls.as_ref()?)
                .peer_certificates()?
                .first()?
                .to_vec(),
        )
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self {
            socket,
            tls,
            sealed,
        } = self.get_mut();
        let Some(tls) = tls else {
            return Pin::new(socket).poll_read(cx, into);
        };

        let socket: &TcpStream = socket.as_ref();
        let room = into.remaining();
        loop {
            let has_ended = read_plaintext(&mut lock(tls), socket, sealed, into)?;
            if has_ended || room == 0 || into.remaining() < room {
                return Poll::Ready(Ok(()));
            }
            if socket.poll_read_ready(cx)?.is_pending() {
                // Free the buffer: all of it is decrypted, and a connection may be idle for
                // minutes.
                *sealed = BytesMut::new();
                return Poll::Pending;
            }

            sealed.reserve(room.clamp(READ_MIN, SEALED_MAX));
            match socket.try_read_buf(sealed) {
                // Frames have lengths, so a close without `close_notify` cannot truncate one
                // unnoticed.
                Ok(0) => return Poll::Ready(Ok(())),
                read => {
                    is_blocked(read.map(drop))?;
                }
            }
        }
    }
}

/// Decrypts the received TLS bytes in `sealed`, as far as `into` has room. Returns `true` once the
/// peer has ended the stream with `close_notify`.
fn read_plaintext(
    tls: &mut Connection,
    socket: &TcpStream,
    sealed: &mut BytesMut,
    into: &mut ReadBuf<'_>,
) -> io::Result<bool> {
    while into.remaining() > 0 {
        let mut reader = tls.reader();
        match reader.fill_buf() {
            Ok([]) => return Ok(true),
            Ok(plain) => {
                let count = plain.len().min(into.remaining());
                into.put_slice(&plain[..count]);
                reader.consume(count);
            }
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            Err(_) if sealed.is_empty() => break,
            Err(_) => {
                tls.read_tls(&mut sealed.reader())?;
                process_tls_records(tls, socket)?;
            }
        }
    }
    Ok(false)
}

/// Processes the TLS records received so far. On an error it tries to send the alert to the peer.
fn process_tls_records(tls: &mut Connection, socket: &TcpStream) -> io::Result<()> {
    tls.process_new_packets().map(drop).map_err(|error| {
        // Send the alert, which tells the peer the reason.
        let _ = write_tls_records(tls, socket);
        io::Error::new(io::ErrorKind::InvalidData, error)
    })
}

impl Writer {
    /// Returns the underlying socket. Bytes may be written to it only if the connection is
    /// plaintext.
    pub fn socket(&self) -> &TcpStream {
        self.socket.as_ref()
    }

    /// Tells whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Writes some bytes, or fails with `WouldBlock`. Under TLS they may stay buffered until
    /// [`Self::try_flush`].
    pub fn try_write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return self.socket.try_write_vectored(pieces);
        };
        let mut tls = lock(tls);
        write_tls_records(&mut tls, self.socket())?;
        tls.writer().write_vectored(pieces)
    }

    /// Sends the pending encrypted bytes, or fails with `WouldBlock`.
    pub fn try_flush(&self) -> io::Result<()> {
        self.tls.as_ref().map_or(Ok(()), |tls| {
            write_tls_records(&mut lock(tls), self.socket())
        })
    }

    /// Sends TLS's `close_notify`, if the socket accepts it without waiting.
    pub fn say_goodbye(&self) {
        if let Some(tls) = &self.tls {
            lock(tls).send_close_notify();
            let _ = self.try_flush();
        }
    }

    /// Repeats a write attempt until it does not block, waiting in between for the socket to be
    /// writable.
    fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        attempt: impl Fn() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.socket().poll_write_ready(cx))?;
                }
                done => return Poll::Ready(done),
            }
        }
    }
}

impl From<OwnedWriteHalf> for Writer {
    fn from(socket: OwnedWriteHalf) -> Self {
        Self { socket, tls: None }
    }
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(cx, || self.try_write(pieces))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, || self.try_flush())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.say_goodbye();
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// Writes the pending TLS records to the socket, without waiting.
fn write_tls_records(tls: &mut Connection, socket: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        tls.write_tls(&mut NonBlockingSocket(socket))?;
    }
    Ok(())
}

/// Maps `WouldBlock` to true and success to false, and passes other errors on.
fn is_blocked(outcome: io::Result<()>) -> io::Result<bool> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
        outcome => outcome.map(|()| false),
    }
}

/// Locks the TLS connection's state, even if the mutex is poisoned.
fn lock(tls: &Mutex<Connection>) -> MutexGuard<'_, Connection> {
    tls.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A socket with the `Read` and `Write` that rustls needs. It returns `WouldBlock` and never waits.
struct NonBlockingSocket<'a>(&'a TcpStream);

impl io::Read for NonBlockingSocket<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(into)
    }
}

impl io::Write for NonBlockingSocket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

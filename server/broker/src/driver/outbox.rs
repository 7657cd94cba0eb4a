//! One client's outgoing queue: machines fill it, and the socket drains it at its own pace.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Instant;

use bytes::{Buf as _, Bytes};
use ottla_node::CloseCause;
use ottla_node::broker::connection::LOGIN_FAILED;
use ottla_node::machine::{Chunk, Frame};
use rustix::io::Errno;
use tokio::io::Interest;
use tokio::sync::Notify;

use crate::driver::dispatcher::Dispatcher;
use crate::memory::{COUNTED_MIN, Memory};
use crate::store::Slice;
use crate::system;
use ottla_link::transport::{SEALED_MAX, Writer};

/// Slices shorter than this are copied into the response: one `write` costs less than a `sendfile`
/// of its own.
const COPY_MAX: u64 = 16 * 1024;
/// The most buffers in one `sendmsg`.
const PIECES_MAX: usize = 64;
/// The most bytes in one `sendfile`.
const SENDFILE_MAX: u64 = 1 << 20;

/// The sending side of a client's transport.
pub trait Outbox: Send + Sync + Debug {
    /// Appends a frame to the queue, without blocking.
    fn push(&self, frame: Frame<Slice>);
    /// Sends as much of the queued data as possible without blocking. It is never called while the
    /// calling thread is running one of the node's state machines.
    fn flush(&self);
    /// Closes the connection once all queued frames have been sent.
    fn close(&self, reason: &str);
    /// Closes the connection like [`Outbox::close`]. A transport may treat some causes specially.
    fn close_for(&self, _cause: &CloseCause, reason: &str) {
        self.close(reason);
    }
}

/// Closes a client's connection because its login has failed.
pub(super) fn close_failed_login(outbox: &dyn Outbox, explanation: &str) {
    let cause = CloseCause::LoginFailed(explanation.to_owned());
    outbox.close_for(&cause, &format!("{LOGIN_FAILED}{explanation}"));
}

/// The queue of response data that waits to be written to a client's TCP socket.
#[derive(Debug)]
pub(crate) struct TcpOutbox {
    writer: Writer,
    queue: Mutex<VecDeque<Chunk<Slice>>>,
    /// Bytes queued or being written.
    bytes: AtomicUsize,
    /// The total number of bytes sent.
    sent: AtomicU64,
    /// Chunks that a flush has dequeued but not yet sent. The thread that holds this lock writes;
    /// only the connection's own task waits for it.
    sending: Mutex<VecDeque<Chunk<Slice>>>,
    closing: AtomicBool,
    /// Wakes the connection's task when the socket is full, a slice is not in the page cache, or
    /// the connection has to close.
    stuck: Arc<Notify>,
    /// Whether the connection's task is awake, and will check [`is_stuck`](Self::is_stuck) before
    /// it sleeps.
    is_attended: AtomicBool,
    is_stuck: AtomicBool,
    dispatcher: Dispatcher,
    memory: Arc<Memory>,
}

/// The outcome of writing a connection's queued responses to its socket: all sent, or the reason
/// why the write stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// Everything queued was sent, or another thread is sending it.
    All,
    /// The socket takes no more for now.
    SocketFull,
    /// The next slice is not in the page cache.
    Cold,
    /// The peer is gone.
    Broken,
}

impl TcpOutbox {
    /// Creates an empty queue of responses to write to `socket`. When the socket cannot take
    /// everything at once, `dispatcher` wakes the task that awaits [`stuck`](Self::stuck), which
    /// sends the rest.
    pub(crate) fn new(
        socket: impl Into<Writer>,
        dispatcher: Dispatcher,
        memory: Arc<Memory>,
    ) -> Self {
        Self {
            writer: socket.into(),
            queue: Mutex::default(),
            bytes: AtomicUsize::new(0),
            sent: AtomicU64::new(0),
            sending: Mutex::default(),
            closing: AtomicBool::new(false),
            stuck: Arc::default(),
            is_attended: AtomicBool::new(false),
            is_stuck: AtomicBool::new(false),
            dispatcher,
            memory,
        }
    }

    /// Waits until a flush has left bytes unsent or the connection must close. The caller must then
    /// call `drain`.
    pub(crate) async fn stuck(&self) {
        self.stuck.notified().await;
    }

    /// Runs `work` without waking the connection's task for responses queued meanwhile. Call it
    /// from that task, which is awake already. Returns `true` if the caller must then call
    /// [`drain`](Self::drain) to send them.
    pub(crate) fn attend(&self, work: impl FnOnce()) -> bool {
        self.is_attended.store(true, Ordering::SeqCst);
        work();
        self.is_attended.store(false, Ordering::SeqCst);
        self.is_stuck.swap(false, Ordering::SeqCst)
    }

    /// Asks the connection's task to write the queued frames to the socket, and wakes that task if
    /// necessary.
    fn request_drain(&self) {
        self.is_stuck.store(true, Ordering::SeqCst);
        if !self.is_attended.load(Ordering::SeqCst) && self.is_stuck.swap(false, Ordering::SeqCst) {
            self.dispatcher.wake(Arc::clone(&self.stuck));
        }
    }

    /// Sends the queued responses, as [`drain`](Self::drain) does. Gives up and returns `false` if
    /// the client stops reading while the memory that its responses hold is needed for other
    /// clients.
    pub(crate) async fn drain_in_time(&self) -> bool {
        tokio::select! {
            biased;
            drained = self.drain() => drained,
            () = self.memory.wanted_back(Instant::now()), if self.holds_memory() => {
                tracing::info!(target: "kafka.network", peer = ?self.writer.socket().peer_addr().ok(), "closing the connection of a client that does not take its answers");
                false
            }
        }
    }

    /// Tells whether this connection's unsent responses are large enough to count against the
    /// memory budget: at least `COUNTED_MIN` bytes. Data to be sent straight from files is not
    /// counted.
    fn holds_memory(&self) -> bool {
        let sending = self.lock_sending();
        let bytes = |chunk: &Chunk<Slice>| {
            if let Chunk::Bytes(bytes) = chunk {
                bytes.len()
            } else {
                0
            }
        };
        sending
            .iter()
            .chain(self.queue().iter())
            .map(bytes)
            .sum::<usize>()
            >= COUNTED_MIN
    }

    /// Returns the number of bytes not sent yet.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the total number of bytes sent.
    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Closes the connection at once, without sending what is queued.
    pub(crate) fn shut_down(&self) {
        self.closing.store(true, Ordering::Release);
        self.writer.say_goodbye();
        let _ = rustix::net::shutdown(self.writer.socket(), rustix::net::Shutdown::Both);
    }

    /// Waits until everything queued is sent. Returns `false` if the connection is closing or the
    /// peer is gone.
    pub(crate) async fn drain(&self) -> bool {
        loop {
            // The caller shuts the socket down next, so the last frame must have left: one that was
            // queued just before the close, or that another thread is still writing.
            let is_closing = self.closing.load(Ordering::Acquire);
            match self.flush_with_lock(|| Some(self.lock_sending())) {
                Flushed::All => return !is_closing,
                Flushed::Broken => return false,
                Flushed::SocketFull => {
                    if self.writer.socket().writable().await.is_err() {
                        return false;
                    }
                }
                Flushed::Cold => {
                    let Some(slice) = self.first_slice() else {
                        continue;
                    };
                    // An error shows again, and is handled, where the slice is sent.
                    let _ = tokio::task::spawn_blocking(move || slice.warm()).await;
                    if self.send_warmed() == Flushed::Broken {
                        return false;
                    }
                }
            }
        }
    }

    /// Sends as much of the queued data as the socket accepts without blocking.
    pub(crate) fn try_flush(&self) -> Flushed {
        self.flush_with_lock(|| match self.sending.try_lock() {
            Ok(sending) => Some(sending),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        })
    }

    /// Writes the queued response data to the socket. `lock` takes the sending lock, with or
    /// without blocking. If it returns `None`, the thread that holds the lock will send the data,
    /// so the result is `Flushed::All`.
    fn flush_with_lock<'a>(
        &self,
        lock: impl Fn() -> Option<MutexGuard<'a, VecDeque<Chunk<Slice>>>>,
    ) -> Flushed {
        loop {
            // The lock's holder checks the queue again after releasing it.
            let Some(mut sending) = lock() else {
                return Flushed::All;
            };
            let flushed = self.send_all(&mut sending, false);
            drop(sending);
            if flushed != Flushed::All || self.queue().is_empty() {
                return flushed;
            }
        }
    }

    /// Resumes sending after a pause to load log data into the page cache. That data is sent even
    /// if it has been evicted again, so that sending always makes progress.
    fn send_warmed(&self) -> Flushed {
        self.send_all(&mut self.lock_sending(), true)
    }

    /// Writes the queued responses to the socket without blocking. Stops if the socket is full or
    /// broken, or at file data that is not in the page cache. `warmed` says that the caller has
    /// just loaded the first file range into that cache.
    fn send_all(&self, sending: &mut VecDeque<Chunk<Slice>>, mut warmed: bool) -> Flushed {
        loop {
            if sending.is_empty() {
                std::mem::swap(sending, &mut self.queue());
            }

            let sent = match sending.front() {
                None => match self.writer.try_flush() {
                    Ok(()) => return Flushed::All,
                    unsent => unsent,
                },
                Some(Chunk::Bytes(_)) => self.send_bytes(sending),
                Some(Chunk::Slice(slice))
                    if !std::mem::take(&mut warmed) && !slice.is_resident() =>
                {
                    return Flushed::Cold;
                }
                Some(Chunk::Slice(slice)) if slice.len() < COPY_MAX => {
                    let copied = slice.read().map(Chunk::Bytes);
                    copied.map(|bytes| {
                        if let Some(first) = sending.front_mut() {
                            *first = bytes;
                        }
                    })
                }
                Some(Chunk::Slice(_)) => self.send_slice(sending),
            };

            match sent {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Flushed::SocketFull;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    tracing::debug!(target: "kafka.network", %error, "a response could not be sent");
                    sending.clear();
                    self.closing.store(true, Ordering::Release);
                    return Flushed::Broken;
                }
            }
        }
    }

    /// Sends the in-memory chunks at the front of the queue with one `sendmsg`. Short file slices
    /// that are in the page cache are first copied into memory, so that they go in the same call.
    fn send_bytes(&self, sending: &mut VecDeque<Chunk<Slice>>) -> io::Result<()> {
        for chunk in sending.iter_mut().take(PIECES_MAX) {
            if let Chunk::Slice(slice) = chunk {
                if slice.len() >= COPY_MAX || !slice.is_resident() {
                    break;
                }
                let bytes = slice.read()?;
                *chunk = Chunk::Bytes(bytes);
            }
        }

        let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
        let mut count = 0;
        for (piece, chunk) in pieces.iter_mut().zip(sending.iter()) {
            let Chunk::Bytes(bytes) = chunk else { break };
            *piece = IoSlice::new(bytes);
            count += 1;
        }

        let pieces = pieces.get(..count).unwrap_or_default();
        let socket = self.writer.socket();
        let sendmsg = || system::send_pieces(socket.as_fd(), pieces, sending.len() > count);
        let sent = if self.writer.is_encrypted() {
            self.writer.try_write(pieces)?
        } else {
            socket.try_io(Interest::WRITABLE, sendmsg)?
        };
        self.record_sent(sent);

        let mut left = sent;
        while let Some(Chunk::Bytes(bytes)) = sending.front_mut() {
            if left < bytes.len() {
                bytes.advance(left);
                break;
            }
            left -= bytes.len();
            sending.pop_front();
        }
        Ok(())
    }

    /// Sends bytes from the file range at the front of `sending`, with one `sendfile` call or one
    /// encrypted write. Removes the range once it is fully sent.
    fn send_slice(&self, sending: &mut VecDeque<Chunk<Slice>>) -> io::Result<()> {
        let Some(Chunk::Slice(slice)) = sending.front_mut() else {
            return Ok(());
        };
        if slice.len() > SENDFILE_MAX / 2 {
            self.dispatcher.wake_socket_poller();
        }

        let socket = self.writer.socket();
        let sent = if self.writer.is_encrypted() {
            self.write_slice_over_tls(slice)?
        } else {
            socket.try_io(Interest::WRITABLE, || slice.send_to(socket, SENDFILE_MAX))?
        };
        if sent == 0 && !slice.is_empty() {
            // The file was truncated externally and is shorter than the slice. The frame cannot be
            // completed.
            return Err(Errno::IO.into());
        }

        self.record_sent(sent);
        slice.advance(sent as u64);
        if slice.is_empty() {
            sending.pop_front();
        }
        Ok(())
    }

    /// Sends the start of a file slice over the TLS connection, and returns the number of bytes
    /// accepted. Each call reads at most `SEALED_MAX` bytes into memory.
    fn write_slice_over_tls(&self, slice: &Slice) -> io::Result<usize> {
        thread_local!(static PLAIN: RefCell<Vec<u8>> = RefCell::new(vec![0; SEALED_MAX]));
        self.writer.try_flush()?;
        PLAIN.with_borrow_mut(|plain| {
            let plain = &mut plain[..usize::try_from(slice.len())
                .unwrap_or(usize::MAX)
                .min(SEALED_MAX)];
            slice.read_into(plain)?;
            self.writer.try_write(&[IoSlice::new(plain)])
        })
    }

    /// Updates the byte counters after `sent` queued bytes were written to the socket.
    fn record_sent(&self, sent: usize) {
        self.bytes.fetch_sub(sent, Ordering::Relaxed);
        self.sent.fetch_add(sent as u64, Ordering::Relaxed);
    }

    /// Returns the next chunk to be sent, if it is a file slice.
    fn first_slice(&self) -> Option<Slice> {
        let sending = self.lock_sending();
        match sending.front() {
            Some(Chunk::Slice(slice)) => Some(slice.clone()),
            _ => None,
        }
    }

    /// Locks the outgoing chunks that have left the queue but are not yet written to the socket.
    /// Only the holder of this lock may write them.
    fn lock_sending(&self) -> MutexGuard<'_, VecDeque<Chunk<Slice>>> {
        self.sending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the queue of chunks that wait to be sent.
    fn queue(&self) -> MutexGuard<'_, VecDeque<Chunk<Slice>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Outbox for TcpOutbox {
    fn push(&self, frame: Frame<Slice>) {
        self.bytes.fetch_add(frame.len, Ordering::Relaxed);
        let counted = |chunk| match chunk {
            Chunk::Bytes(bytes) if bytes.len() >= COUNTED_MIN => {
                Chunk::Bytes(self.memory.take(bytes.len()).tie(bytes))
            }
            chunk => chunk,
        };
        self.queue().extend(
            frame
                .chunks
                .into_iter()
                .filter(|chunk| !is_empty(chunk))
                .map(counted),
        );
    }

    fn flush(&self) {
        // Most turns of a connection end without a response.
        if self.bytes() == 0 && !self.writer.is_encrypted() {
            return;
        }
        if self.try_flush() != Flushed::All {
            self.request_drain();
        }
    }

    fn close(&self, reason: &str) {
        self.close_for(&CloseCause::Other, reason);
    }

    fn close_for(&self, cause: &CloseCause, reason: &str) {
        let peer = self.writer.socket().peer_addr().ok();
        match cause {
            CloseCause::WordAnswered => {
                tracing::debug!(target: "kafka.network", reason, ?peer, "closing a connection");
            }
            CloseCause::LoginFailed(explanation) => {
                let host = peer
                    .map(|peer| peer.ip().to_canonical().to_string())
                    .unwrap_or_default();
                crate::logging::log_denial(&format!(
                    "Failed authentication with /{host} ({explanation})"
                ));
            }
            _ => tracing::info!(target: "kafka.network", reason, ?peer, "closing a connection"),
        }

        if *cause == CloseCause::DiskStalled {
            // The connection's task may be the one that waits for the disk.
            _ = rustix::net::shutdown(self.writer.socket(), rustix::net::Shutdown::Both);
        }
        self.closing.store(true, Ordering::Release);
        self.request_drain();
    }
}

/// Tells whether a chunk has no bytes. Sending such a chunk would look like a closed socket.
fn is_empty(chunk: &Chunk<Slice>) -> bool {
    match chunk {
        Chunk::Bytes(bytes) => bytes.is_empty(),
        Chunk::Slice(slice) => slice.is_empty(),
    }
}

/// Returns a frame's bytes without the length prefix, for transports with their own framing.
pub fn body(frame: Frame<Slice>) -> io::Result<Bytes> {
    let mut chunks = frame.chunks;
    if let [Chunk::Bytes(only)] = chunks.as_mut_slice() {
        only.advance(only.len().min(PREFIX_BYTES));
        return Ok(std::mem::take(only));
    }

    let mut body = Vec::with_capacity(frame.len);
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(bytes) => body.extend_from_slice(&bytes),
            Chunk::Slice(slice) => body.extend_from_slice(&slice.read()?),
        }
    }

    let mut body = Bytes::from(body);
    body.advance(body.len().min(PREFIX_BYTES));
    Ok(body)
}

const PREFIX_BYTES: usize = 4;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use ottla_link::transport::Transport;

    #[tokio::test]
    async fn the_last_answer_leaves_though_another_thread_is_writing_at_the_close() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let Transport { writer, .. } = Transport::plain(listener.accept().await.unwrap().0);
        let dispatcher = Dispatcher::start(tokio::runtime::Handle::current()).unwrap();
        let outbox = Arc::new(TcpOutbox::new(writer, dispatcher, Memory::new(-1)));
        outbox.push(Frame {
            len: 4,
            chunks: vec![Chunk::Bytes(Bytes::from_static(b"last"))],
        });
        outbox.close("it is over");

        let (held, is_held) = std::sync::mpsc::channel();
        let other = Arc::clone(&outbox);
        std::thread::spawn(move || {
            let _writing = other.lock_sending();
            held.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        });
        is_held.recv().unwrap();
        assert!(!outbox.drain().await);

        outbox.shut_down();

        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"last");
    }
}

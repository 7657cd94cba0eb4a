//! Carries out the effects of a client without IO. Each link is a task with a queue of frames, so
//! a broker that stops reading holds up only its own link, which a time-out then closes.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use ottla_base::backoff::Backoff;
use ottla_client::network::{LinkEffect, LinkEvent, LinkId, Target};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::link::{self, Dialer, Receiver, Sender};
use crate::reachability::Attempt;
use ottla_process::rng;

/// After a failed write the reader has this long to find the cause, such as an alert of TLS.
const CAUSE_WAIT: Duration = Duration::from_secs(1);
/// The failures of an address are forgotten after this time without another.
const FAILURES_KEPT: Duration = Duration::from_secs(60);

/// The reconnect backoff and the write timeout of broker connections.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// `reconnect.backoff.ms`
    pub reconnect_backoff: Duration,
    /// `reconnect.backoff.max.ms`
    pub reconnect_backoff_max: Duration,
    /// The longest time to write one frame. It closes a stalled link even if no request on it
    /// awaits a response.
    pub write_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            reconnect_backoff: Duration::from_millis(50),
            reconnect_backoff_max: Duration::from_secs(1),
            write_timeout: Duration::from_secs(120),
        }
    }
}

/// The open broker connections of one client. Dropping it closes them.
#[derive(Debug)]
pub struct Connections {
    runtime: Handle,
    shared: Arc<Shared>,
    open: HashMap<LinkId, (mpsc::UnboundedSender<QueuedFrame>, AbortHandle)>,
}

/// The state shared by the async tasks that drive outgoing connections, such as the dialler and
/// each address's reconnection backoff.
struct Shared {
    dialer: Dialer,
    timing: Timing,
    tell: Box<dyn Fn(LinkEvent, Option<String>) + Send + Sync>,
    unwritten_bytes: AtomicUsize,
    written: Notify,
    /// For each address, the count of consecutive failures and the earliest time to reconnect.
    failures: Mutex<HashMap<Target, (u32, Instant)>>,
}

/// A frame in a link's queue. Its bytes count as unwritten until it is dropped.
struct QueuedFrame {
    frame: Bytes,
    shared: Arc<Shared>,
}

impl Connections {
    /// Creates an empty set of broker connections. The callback `tell` receives each connection
    /// event. It also gets an error message if a connection has closed because its handshake or
    /// login was refused.
    pub fn new(
        runtime: Handle,
        dialer: Dialer,
        timing: Timing,
        tell: impl Fn(LinkEvent, Option<String>) + Send + Sync + 'static,
    ) -> Self {
        let shared = Shared {
            dialer,
            timing,
            tell: Box::new(tell),
            unwritten_bytes: AtomicUsize::new(0),
            written: Notify::new(),
            failures: Mutex::default(),
        };
        Self {
            runtime,
            shared: Arc::new(shared),
            open: HashMap::new(),
        }
    }

    /// Opens a link, queues a frame or closes a link, without waiting. Closing a link drops its
    /// unwritten frames.
    pub fn perform(&mut self, effect: LinkEffect) {
        match effect {
            LinkEffect::Open { link, target } => {
                let (frames, queue) = mpsc::unbounded_channel();
                let run = Arc::clone(&self.shared).run(link, target, queue);
                let task = self.runtime.spawn(run);
                self.open.insert(link, (frames, task.abort_handle()));
            }
            LinkEffect::Send { link, frame } => {
                if let Some((frames, _)) = self.open.get(&link) {
                    self.shared
                        .unwritten_bytes
                        .fetch_add(frame.len(), Ordering::SeqCst);
                    // If the link's task has exited, it has already reported the close.
                    let _ = frames.send(QueuedFrame {
                        frame,
                        shared: Arc::clone(&self.shared),
                    });
                }
            }
            LinkEffect::Close { link } => {
                if let Some((_, task)) = self.open.remove(&link) {
                    task.abort();
                }
            }
        }
    }

    /// Returns the bytes of queued frames that are not yet written to a socket.
    pub fn unwritten_bytes(&self) -> usize {
        self.shared.unwritten_bytes.load(Ordering::SeqCst)
    }

    /// Waits until at most `unwritten_max` bytes remain queued for writing to the sockets.
    pub async fn written_until(&self, unwritten_max: usize) {
        loop {
            let written = self.shared.written.notified();
            if self.unwritten_bytes() <= unwritten_max {
                return;
            }
            written.await;
        }
    }
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.open.values().for_each(|(_, task)| task.abort());
    }
}

impl Shared {
    /// Runs one outgoing connection to `target`, sending the frames from `queue`. It connects once
    /// any reconnect backoff has passed, and reports `LinkEvent::Closed` when the connection fails.
    async fn run(
        self: Arc<Self>,
        link: LinkId,
        target: Target,
        queue: mpsc::UnboundedReceiver<QueuedFrame>,
    ) {
        let mut attempt = Attempt::begin(&target);
        let not_before = self
            .lock_reconnect_backoffs()
            .get(&target)
            .map(|(_, not_before)| *not_before);
        if let Some(not_before) = not_before {
            sleep_until(not_before).await;
        }

        let Err(error) = self.serve(link, &target, queue, &mut attempt).await;
        attempt.fail(error.to_string());
        self.count_failure(target);
        (self.tell)(
            LinkEvent::Closed(link, error.to_string()),
            link::refusal(&error),
        );
    }

    /// Opens the connection, then sends and receives frames until it fails.
    async fn serve(
        &self,
        link: LinkId,
        target: &Target,
        queue: mpsc::UnboundedReceiver<QueuedFrame>,
        attempt: &mut Attempt,
    ) -> io::Result<Infallible> {
        let stream = link::connect(target).await?;
        attempt.connected();

        let (sender, receiver) = self.dialer.secure(stream, target).await?;
        (self.tell)(LinkEvent::Opened(link), None);
        // The writer is polled first, so that a refused re-authentication is reported instead of
        // the close that follows it.
        tokio::select! {
            biased;
            ended = self.write(sender, queue) => ended,
            ended = self.read(link, target, receiver, attempt) => ended,
        }
    }

    /// Sends the queued frames until a write fails or times out.
    async fn write(
        &self,
        mut sender: Sender,
        mut queue: mpsc::UnboundedReceiver<QueuedFrame>,
    ) -> io::Result<Infallible> {
        while let Some(queued) = queue.recv().await {
            let sent = timeout(self.timing.write_timeout, sender.send(&queued.frame[..])).await;
            let stalled =
                |_| io::Error::new(io::ErrorKind::TimedOut, "the broker has stopped reading");
            if let Err(error) = sent.map_err(stalled)? {
                if matches!(
                    error.kind(),
                    io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
                ) {
                    sleep(CAUSE_WAIT).await;
                }
                return Err(error);
            }
        }

        // The client has closed the link, and this task is being aborted.
        std::future::pending().await
    }

    /// Passes received frames to the client until the connection ends. The first frame resets the
    /// reconnect backoff.
    async fn read(
        &self,
        link: LinkId,
        target: &Target,
        mut receiver: Receiver,
        attempt: &mut Attempt,
    ) -> io::Result<Infallible> {
        let mut has_answered = false;
        while let Some(frame) = receiver.next().await? {
            attempt.received_response();
            if !std::mem::replace(&mut has_answered, true) {
                self.lock_reconnect_backoffs().remove(target);
            }
            (self.tell)(LinkEvent::Received(link, frame), None);
        }
        Err(io::Error::other("closed by the broker"))
    }

    /// Doubles the address's backoff, with 20% of jitter so that clients do not reconnect all at
    /// once.
    fn count_failure(&self, target: Target) {
        let now = Instant::now();
        let mut failures = self.lock_reconnect_backoffs();
        failures.retain(|_, (_, not_before)| {
            now.saturating_duration_since(*not_before) < FAILURES_KEPT
        });

        let (count, not_before) = failures.entry(target).or_insert((0, now));
        let Timing {
            reconnect_backoff,
            reconnect_backoff_max,
            ..
        } = self.timing;
        let backoff = Backoff::new(
            reconnect_backoff,
            reconnect_backoff_max.max(reconnect_backoff),
        );
        let percent = u32::try_from(80 + rng().below(41)).unwrap_or(100);
        *not_before = now + backoff.count_failure(count) * percent / 100;
    }

    /// Locks the map that holds, for each address, the number of consecutive connection failures
    /// and the earliest time to reconnect.
    fn lock_reconnect_backoffs(&self) -> MutexGuard<'_, HashMap<Target, (u32, Instant)>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for QueuedFrame {
    fn drop(&mut self) {
        self.shared
            .unwritten_bytes
            .fetch_sub(self.frame.len(), Ordering::SeqCst);
        self.shared.written.notify_waiters();
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("unwritten_bytes", &self.unwritten_bytes)
            .finish_non_exhaustive()
    }
}

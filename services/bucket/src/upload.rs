//! A request body that reports its progress, so that a slow upload is not mistaken for a stall.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, SizeHint};
use object_store::client::HttpRequestBody;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const PIECE_BYTES: usize = 64 << 10;

/// A request body that is sent in small pieces and signals each one, so that a slow upload is not
/// mistaken for a stall.
pub(crate) struct Upload {
    body: HttpRequestBody,
    current: Bytes,
    bytes_left: usize,
    progress: watch::Sender<()>,
}

impl Upload {
    /// Wraps a request body so that it notifies `progress` as its bytes are sent.
    pub(crate) fn new(body: HttpRequestBody, progress: watch::Sender<()>) -> Self {
        Self {
            bytes_left: body.content_length(),
            body,
            current: Bytes::new(),
            progress,
        }
    }
}

/// Completes when an upload has stalled, that is, `progress` has been silent for `limit` plus the
/// time that the upload had already taken. The extra time lets the last megabytes drain from the
/// socket buffers, which signals no progress.
pub(crate) async fn wait_for_stall(mut progress: watch::Receiver<()>, limit: Duration) {
    let began = Instant::now();
    loop {
        tokio::select! {
            Ok(()) = progress.changed() => {}
            () = sleep(limit.saturating_add(began.elapsed())) => return,
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        while self.current.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
                return Poll::Ready(None);
            };
            self.current = frame
                .map_err(io::Error::other)?
                .into_data()
                .unwrap_or_default();
        }

        let len = self.current.len().min(PIECE_BYTES);
        self.bytes_left -= len;
        self.progress.send_replace(());
        Poll::Ready(Some(Ok(Frame::data(self.current.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left as u64)
    }
}

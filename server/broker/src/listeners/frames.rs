//! Kafka's framing on a byte stream: four bytes of length, then a request.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};

use crate::memory::{COUNTED_MIN, Charge, Memory};

/// The buffer space reserved for a read when the next frame's size is unknown, in bytes.
const READ_MIN: usize = 8 * 1024;
/// The most bytes reserved on the strength of a length prefix alone. A longer frame's buffer grows
/// as its bytes arrive.
const TRUSTED_MAX: usize = 256 * 1024;
/// The most bytes reserved in advance for a client whose last frame was at least half as long.
const USUAL_MAX: usize = 2 << 20;
/// The number of short requests that one read has room for.
const PIPELINED: usize = 6;
/// The most bytes of short requests that are buffered, since they are outside the memory budget.
/// Six batches of a producer's default size fit.
const PIPELINED_BYTES_MAX: usize = 100 * 1024;

/// A reader that splits a byte stream into length-prefixed frames. Short frames share the read
/// buffer, which is reused once they are all dropped. The reader holds no buffer while it waits
/// between frames.
#[derive(Debug)]
pub(crate) struct FrameReader {
    buffer: BytesMut,
    frame_bytes_max: usize,
    /// Length of the last frame and its prefix: the next one is likely to be about as long.
    last: usize,
    memory: Arc<Memory>,
    /// The memory charged for the frame that is being read, if that frame is long.
    charge: Option<Charge>,
}

/// An invalid length prefix, after which the stream cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameError {
    /// The length prefix is negative.
    Negative(i32),
    /// The length prefix exceeds `socket.request.max.bytes`.
    TooLarge {
        /// The length in the prefix, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        bytes_max: usize,
    },
}

impl FrameReader {
    /// Creates a reader of frames of at most `frame_bytes_max` bytes (`socket.request.max.bytes`).
    /// Long frames are charged to `memory`.
    pub(crate) fn new(frame_bytes_max: usize, memory: Arc<Memory>) -> Self {
        Self {
            buffer: BytesMut::new(),
            frame_bytes_max,
            last: 0,
            memory,
            charge: None,
        }
    }

    /// Changes the size limit, from the next frame on.
    pub(crate) fn set_frame_bytes_max(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max;
    }

    /// Takes the next frame, without its prefix. Returns `None` if it has not fully arrived.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(len) = self.next_frame_length()? else {
            return Ok(None);
        };
        if self.buffer.len() - PREFIX_BYTES < len {
            return Ok(None);
        }

        self.last = PREFIX_BYTES + len;
        self.buffer.advance(PREFIX_BYTES);
        let frame = self.buffer.split_to(len).freeze();

        // The next prefix must not keep a long frame's memory after its charge has ended.
        if len >= COUNTED_MIN {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(match self.charge.take() {
            Some(charge) => charge.tie(frame),
            None if len >= COUNTED_MIN => self.memory.take(len).tie(frame),
            None => frame,
        }))
    }

    /// Takes the next frame if it is complete and `is_wanted` accepts it. An invalid frame gives
    /// `None`, and the next call of [`Self::next_frame`] reports its error.
    pub(crate) fn next_frame_if(&mut self, is_wanted: fn(&[u8]) -> bool) -> Option<Bytes> {
        let frame = self
            .buffer
            .get(PREFIX_BYTES..PREFIX_BYTES + self.next_frame_length().ok()??)?;
        if is_wanted(frame) {
            self.next_frame().ok()?
        } else {
            None
        }
    }

    /// Tells whether the caller must reserve memory from the broker's budget before the next read.
    /// That is so if a large frame has partly arrived and no memory is reserved for it yet.
    pub(crate) fn wants_memory(&self) -> bool {
        self.charge.is_none()
            && self.buffer.len() >= COUNTED_MIN
            && self
                .next_frame_length()
                .is_ok_and(|len| len.is_some_and(|len| PREFIX_BYTES + len > self.buffer.len()))
    }

    /// Returns the share of the broker's memory budget that is reserved for the frame being read,
    /// if any.
    pub(crate) fn charge(&self) -> Option<&Charge> {
        self.charge.as_ref()
    }

    /// Tells whether no bytes are buffered.
    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Reads once from `from` into the buffer, and returns the number of bytes read, or 0 at the
    /// end of the stream. It is cancel safe.
    pub(crate) async fn fill(&mut self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        let buffered = self.buffer.len();
        if self.wants_memory()
            && let Ok(Some(len)) = self.next_frame_length()
        {
            self.charge = Some(self.memory.take(len));
        }

        let pipelined = |len: usize| {
            let room_max = PIPELINED_BYTES_MAX.saturating_sub(buffered);
            (len * PIPELINED).min(room_max).max(READ_MIN)
        };

        // A read ends just behind a long frame, so that the next one gets its room before its bytes
        // and is not moved.
        let wanted = match self.next_frame_length() {
            Ok(Some(len)) if len >= COUNTED_MIN => {
                (len + 2 * PREFIX_BYTES).saturating_sub(buffered)
            }
            Ok(Some(len)) => pipelined(len),
            _ if self.last >= COUNTED_MIN => READ_MIN,
            _ => pipelined(self.last),
        };
        let trusted_max = if self.memory.is_used_up() {
            COUNTED_MIN
        } else {
            self.last.saturating_mul(2).clamp(TRUSTED_MAX, USUAL_MAX)
        };
        let room = wanted.min(trusted_max.max(buffered)).max(PREFIX_BYTES);
        if self.buffer.is_empty() && room == READ_MIN {
            return poll_fn(|cx| self.poll_short_read(cx, from)).await;
        }

        poll_fn(|cx| {
            self.buffer.reserve(room);
            let read = pin!(from.read_buf(&mut (&mut self.buffer).limit(room))).poll(cx);
            // Most connections wait most of the time, and this room is outside the budget.
            if read.is_pending() && self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
            read
        })
        .await
    }

    /// Reads on the stack, and keeps only what has come. Allocating room for each attempt would
    /// cost more than this copy.
    fn poll_short_read(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
    ) -> Poll<io::Result<usize>> {
        let mut room = [MaybeUninit::uninit(); READ_MIN];
        let mut read = ReadBuf::uninit(&mut room);
        let polled = Pin::new(from).poll_read(cx, &mut read);
        self.buffer = BytesMut::from(read.filled());
        polled.map_ok(|()| self.buffer.len())
    }

    /// Returns the length in the next frame's prefix, or `None` if the prefix has not arrived.
    fn next_frame_length(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        let announced = i32::from_be_bytes(*prefix);
        let bytes = usize::try_from(announced).map_err(|_| FrameError::Negative(announced))?;
        let bytes_max = self.frame_bytes_max;
        if bytes > bytes_max {
            Err(FrameError::TooLarge { bytes, bytes_max })
        } else {
            Ok(Some(bytes))
        }
    }
}

const PREFIX_BYTES: usize = 4;

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Negative(length) => write!(f, "the length of a request is {length}"),
            Self::TooLarge { bytes, bytes_max } => {
                write!(
                    f,
                    "a request of {bytes} bytes exceeds socket.request.max.bytes={bytes_max}"
                )
            }
        }
    }
}

impl std::error::Error for FrameError {}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    fn framed(body: &[u8]) -> Vec<u8> {
        let mut bytes = i32::try_from(body.len())
            .expect("short")
            .to_be_bytes()
            .to_vec();
        bytes.extend_from_slice(body);
        bytes
    }

    /// Feeds `stream` in pieces of `step` bytes and returns the frames.
    async fn read(
        stream: &[u8],
        step: usize,
        frame_bytes_max: usize,
    ) -> Result<Vec<Bytes>, FrameError> {
        let mut reader = FrameReader::new(frame_bytes_max, Memory::new(-1));
        let mut frames = Vec::new();
        for mut piece in stream.chunks(step) {
            while !piece.is_empty() {
                reader.fill(&mut piece).await.expect("slices do not fail");
            }
            while let Some(frame) = reader.next_frame()? {
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    #[tokio::test]
    async fn frames_come_out_whole_however_they_come_in() {
        let long = vec![7; 1_000_000];
        let bodies: [&[u8]; 5] = [b"first", b"", b"third", &long, b"last"];
        let stream: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        for step in [1_000, 4_097, stream.len()] {
            assert_eq!(
                read(&stream, step, long.len()).await.expect("frames"),
                bodies
            );
        }

        assert_eq!(
            read(&stream[..20], 1, 100).await.expect("frames"),
            [&b"first"[..], b""]
        );
    }

    #[tokio::test]
    async fn bad_lengths_are_refused() {
        let refused = read(&[0xff; 4], 1, 100).await;
        assert_eq!(refused, Err(FrameError::Negative(-1)));
        let refused = read(&101_i32.to_be_bytes(), 4, 100).await;
        assert_eq!(
            refused,
            Err(FrameError::TooLarge {
                bytes: 101,
                bytes_max: 100
            })
        );
    }

    #[tokio::test]
    async fn a_prefix_alone_gets_little_memory() {
        let mut reader = FrameReader::new(100 << 20, Memory::new(-1));
        let mut stream: &[u8] = &(100_i32 << 20).to_be_bytes();
        reader.fill(&mut stream).await.expect("read");
        assert_eq!(reader.next_frame(), Ok(None));
        let _ = reader.fill(&mut stream).await;
        assert!(reader.buffer.capacity() < 1 << 20);
    }

    #[tokio::test]
    async fn few_bytes_of_short_frames_are_read_ahead() {
        let mut reader = FrameReader::new(1 << 20, Memory::new(-1));
        let sent = framed(&vec![7; COUNTED_MIN - 1]).repeat(20);
        let mut stream = &sent[..];
        while reader.fill(&mut stream).await.expect("read") > 0 {
            assert!(reader.buffer.len() <= PIPELINED_BYTES_MAX);
            while reader.next_frame().expect("sound").is_some() {}
        }
        assert!(stream.is_empty() && reader.is_empty());
    }

    #[tokio::test]
    async fn a_reader_that_waits_between_frames_has_no_buffer() {
        let (mut client, mut server) = duplex(1 << 20);
        let mut reader = FrameReader::new(1 << 20, Memory::new(-1));
        let mut cx = Context::from_waker(Waker::noop());
        for body in [vec![1; 10], vec![2; 200_000], vec![3; 10]] {
            let sent = framed(&body);
            for piece in [&sent[..6], &sent[6..]] {
                client.write_all(piece).await.expect("there is room");
                while pin!(reader.fill(&mut server)).poll(&mut cx).is_ready() {}
            }
            assert_eq!(reader.next_frame(), Ok(Some(body.into())));
            assert!(pin!(reader.fill(&mut server)).poll(&mut cx).is_pending());
            assert_eq!(reader.buffer.capacity(), 0);
        }
    }
}

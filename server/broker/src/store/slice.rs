//! [`Slice`]: bytes of a log file on their way to a client.

use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};

use super::Shared;
use super::file::{File, FileDescriptor, Readers};
use crate::system;

/// A reference to a byte range of a file, to be sent in a response. It uses a file descriptor only
/// while it is being read, so queued responses do not exhaust descriptors. The store keeps the
/// bytes readable even if the file is truncated, replaced or removed.
#[derive(Clone)]
pub struct Slice {
    store: Arc<Shared>,
    file: File,
    readers: Arc<Readers>,
    range: Range<u64>,
    /// The bytes of the range, if the cache of fresh appends had them.
    cached: Option<Bytes>,
    /// The descriptor that [`AsFd`] has lent.
    lent: OnceLock<Arc<FileDescriptor>>,
}

impl Slice {
    /// Creates a handle to a byte range of a log file, to be read or sent later.
    pub(super) fn new(store: Arc<Shared>, file: File, range: Range<u64>) -> Self {
        let readers = file.0.state().slice(&range);
        let cached = file.0.fresh_appends().get(&range);
        Self {
            store,
            file,
            readers,
            range,
            cached,
            lent: OnceLock::new(),
        }
    }

    /// Returns the index of the store's disk that holds the slice's file.
    pub(super) fn disk(&self) -> usize {
        self.file.0.disk
    }

    /// Returns an open descriptor of the file that holds this slice.
    fn open(&self) -> io::Result<Arc<FileDescriptor>> {
        self.store
            .open
            .slice_descriptor(&self.file.0, &self.readers)
    }

    /// Sends at most `bytes_max` bytes from the slice's start with one `sendfile`. Returns how many
    /// were sent.
    pub(crate) fn send_to(&self, socket: impl AsFd, bytes_max: u64) -> io::Result<usize> {
        let count = usize::try_from(self.len().min(bytes_max)).unwrap_or(0);
        let _reading = self.readers.read_lock();
        system::send_file(
            socket.as_fd(),
            self.open()?.file().as_fd(),
            self.range.start,
            count,
        )
    }

    /// Returns the slice's byte range in its file.
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> u64 {
        self.range.end - self.range.start
    }

    pub fn is_empty(&self) -> bool {
        self.range.is_empty()
    }

    /// Moves the slice's start forward by `bytes`, after that many bytes have been sent.
    pub(crate) fn advance(&mut self, bytes: u64) {
        self.range.start = self.range.end.min(self.range.start.saturating_add(bytes));
        self.cached = None;
    }

    /// Estimates whether this file slice can be read without waiting for the disk, by whether its
    /// first byte is in the page cache. Returns `true` if that is unknown.
    pub(crate) fn is_resident(&self) -> bool {
        // An error shows again where the slice is read.
        self.is_empty()
            || self.cached.is_some()
            || self.open().map_or(true, |open| {
                system::is_cached(open.file().as_fd(), self.range.start)
            })
    }

    /// Loads the slice into the page cache. Call it on a thread that may block on a disk.
    pub(crate) fn warm(&self) -> io::Result<()> {
        let mut scratch = [0; 64 * 1024];
        let mut at = self.range.start;
        while at < self.range.end {
            let wanted = usize::try_from(self.range.end - at)
                .unwrap_or(usize::MAX)
                .min(scratch.len());
            match self
                .open()?
                .read_at(at, scratch.get_mut(..wanted).unwrap_or_default())?
            {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => at += read as u64,
            }
        }
        Ok(())
    }

    /// Reads the whole slice into memory.
    pub fn read(&self) -> io::Result<Bytes> {
        if let Some(cached) = &self.cached {
            return Ok(cached.clone());
        }
        let len = usize::try_from(self.len())
            .map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
        let mut bytes = BytesMut::zeroed(len);
        self.read_into(&mut bytes)?;
        Ok(bytes.freeze())
    }

    /// Reads the first `into.len()` bytes of this file range into `into`. The buffer must not be
    /// longer than the range.
    pub(crate) fn read_into(&self, into: &mut [u8]) -> io::Result<()> {
        let _reading = self.readers.read_lock();
        if !into.is_empty() && self.open()?.read_at(self.range.start, into)? < into.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

impl std::fmt::Debug for Slice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Slice({:?}, {:?})", self.file, self.range)
    }
}

/// The slice holds this descriptor from then on, outside the store's bound. Panics if the file
/// cannot be opened.
impl AsFd for Slice {
    fn as_fd(&self) -> BorrowedFd<'_> {
        let open = || {
            self.store
                .open
                .retry_on_shortage(|| self.open())
                .expect("the file of a slice can be opened")
        };
        self.readers
            .retained_descriptor()
            .unwrap_or_else(|| self.lent.get_or_init(open))
            .file()
            .as_fd()
    }
}

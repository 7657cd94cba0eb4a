//! [`File`]: a logical file; [`FileDescriptor`]: one descriptor on its inode.

use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use tokio::sync::OwnedSemaphorePermit;

use super::fresh::FreshAppends;

/// The most buffers in one `pwritev` (IOV_MAX).
const PARTS_MAX: usize = 1_024;

/// A handle on a file in the store, which is cheap to clone. It opens a descriptor only when
/// needed, and stays valid when the file is renamed.
#[derive(Clone)]
pub struct File(pub(super) Arc<Inner>);

/// The state that all handles on one file share.
#[derive(Debug)]
pub(super) struct Inner {
    state: Mutex<State>,
    fresh: Mutex<FreshAppends>,
    /// The index of the store's disk that holds the file.
    pub(super) disk: usize,
    /// Whether the file was used since the descriptor cache last considered closing it.
    pub(super) used: AtomicBool,
}

/// The mutable state of a file in the store: its current path, its cached descriptor, and the byte
/// ranges that were handed out to readers.
#[derive(Debug)]
pub(super) struct State {
    /// The current path, or `None` once the file was removed or replaced.
    pub(super) path: Option<String>,
    pub(super) open: Option<Arc<FileDescriptor>>,
    pub(super) inode: Arc<Inode>,
    pub(super) readers: Arc<Readers>,
    /// The byte range that covers all slices made since the file last had none.
    sliced: Range<u64>,
}

/// The state shared by a file's outstanding slices, which are byte ranges to be read later. It
/// holds a descriptor for them if the file is removed, replaced or truncated. Its reference count
/// shows whether any slice still exists.
#[derive(Debug, Default)]
pub(super) struct Readers {
    /// The slices' own descriptor, once the file was removed, replaced or truncated.
    kept: OnceLock<(Arc<FileDescriptor>, OwnedSemaphorePermit)>,
    /// Held from the choice of a descriptor to the end of the read.
    reading: RwLock<()>,
}

impl Readers {
    /// Holds the file open, so that readers can still use the byte ranges already handed out to
    /// them. `kept` is the descriptor, with the permit that counts it against a limit. Does nothing
    /// if a descriptor is already held.
    pub(super) fn keep(&self, kept: (Arc<FileDescriptor>, OwnedSemaphorePermit)) {
        self.kept.get_or_init(|| kept);
    }

    /// Returns the descriptor through which pending reads still reach their bytes after the file
    /// was removed, replaced or truncated. Returns `None` if none has been kept.
    pub(super) fn retained_descriptor(&self) -> Option<&Arc<FileDescriptor>> {
        self.kept.get().map(|(open, _)| open)
    }

    /// Takes the shared lock that is held while a byte range of the file (a `Slice`) is read.
    pub(super) fn read_lock(&self) -> RwLockReadGuard<'_, ()> {
        self.reading.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until the reads in progress on this file have finished, since they may still be using
    /// its descriptor.
    pub(super) fn wait_for_reads(&self) {
        drop(self.reading.write());
    }
}

/// The state that all descriptors on one inode share.
#[derive(Debug, Default)]
pub(super) struct Inode {
    /// The file's length in bytes, valid once the file has been opened.
    len: AtomicU64,
    /// Held while `len` and the file's own length may differ.
    resizing: Mutex<()>,
    /// Held by the writeback thread from its wait for the file until it has recorded the outcome.
    awaiting: Mutex<()>,
}

/// An open descriptor of a file in the broker's log store. The descriptor cache keeps at most one
/// for each file. Other code holds it only during a call, so that eviction from the cache closes
/// it.
#[derive(Debug)]
pub(super) struct FileDescriptor {
    file: std::fs::File,
    inode: Arc<Inode>,
}

impl File {
    /// Returns the current path, or `(removed)`.
    pub(super) fn path_for_errors(&self) -> String {
        self.0
            .state()
            .path
            .clone()
            .unwrap_or_else(|| "(removed)".to_owned())
    }

    /// Returns a number that identifies the file for as long as a handle on it exists.
    pub fn key(&self) -> usize {
        Arc::as_ptr(&self.0) as usize
    }

    /// Tells whether two handles refer to the same file.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "File({})", self.path_for_errors())
    }
}

impl Inner {
    /// Creates the shared state of the file at `path` on disk number `disk`, without opening the
    /// file.
    pub(super) fn new(path: String, disk: usize) -> Self {
        let (inode, readers) = Default::default();
        let state = State {
            path: Some(path),
            open: None,
            inode,
            readers,
            sliced: 0..0,
        };
        Self {
            state: Mutex::new(state),
            fresh: Mutex::default(),
            disk,
            used: AtomicBool::new(true),
        }
    }

    /// Locks the file's mutable state.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the file's cache of recent appends.
    pub(super) fn fresh_appends(&self) -> MutexGuard<'_, FreshAppends> {
        self.fresh.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Releases the descriptor, unless the file is in use. `true` if the file now holds none.
    pub(super) fn try_close(&self) -> bool {
        match self.state.try_lock() {
            Ok(mut state) => {
                state.open = None;
                true
            }
            Err(_) => false,
        }
    }

    /// Marks the file as removed and drops its descriptor. The inode is freed once no reader holds
    /// a byte range of it.
    pub(super) fn mark_removed(&self) {
        let mut state = self.state();
        state.path = None;
        state.open = None;
    }
}

impl State {
    /// Tells whether any `Slice` of the file still exists, such as one in an unsent response.
    pub(super) fn has_slices_out(&self) -> bool {
        Arc::strong_count(&self.readers) > 1
    }

    /// Returns a byte range that covers all slices of the file that readers still hold, or `None`
    /// if there are none.
    pub(super) fn live_slice_range(&self) -> Option<Range<u64>> {
        self.has_slices_out().then(|| self.sliced.clone())
    }

    /// Notes that the range `bytes` of the file has been handed out for later reading. Returns a
    /// reference-counted handle for the reader to hold, by which the file knows that such ranges
    /// are still in use.
    pub(super) fn slice(&mut self, bytes: &Range<u64>) -> Arc<Readers> {
        let others = self.live_slice_range().unwrap_or_else(|| bytes.clone());
        self.sliced = others.start.min(bytes.start)..others.end.max(bytes.end);
        Arc::clone(&self.readers)
    }
}

impl FileDescriptor {
    /// Wraps a newly opened file. Refreshes the length cached in `inode`, which the file's
    /// descriptors share, unless an append or truncation is under way.
    pub(super) fn new(file: std::fs::File, inode: Arc<Inode>) -> io::Result<Self> {
        // An append or a truncation may be running on a descriptor that the cache has dropped. It
        // stores the new length itself, and a length read now could overwrite that with an old one.
        if let Ok(_resizing) = inode.resizing.try_lock() {
            inode.len.store(file.metadata()?.len(), Ordering::Release);
        }
        Ok(Self { file, inode })
    }

    /// Wraps the descriptor of a newly created, empty file.
    pub(super) fn for_empty_file(file: std::fs::File, inode: Arc<Inode>) -> Self {
        Self { file, inode }
    }

    pub(super) fn file(&self) -> &std::fs::File {
        &self.file
    }

    pub(super) fn len(&self) -> u64 {
        self.inode.len.load(Ordering::Acquire)
    }

    /// Takes the lock that serialises changes to the file's length.
    fn resize_lock(&self) -> MutexGuard<'_, ()> {
        self.inode
            .resizing
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends all parts, and returns their byte range in the file. A failed append is truncated
    /// away.
    pub(super) fn append(&self, parts: &[IoSlice<'_>]) -> io::Result<Range<u64>> {
        let _resizing = self.resize_lock();
        let begin = self.len();
        let total: usize = parts.iter().map(|part| part.len()).sum();
        let mut written = 0;
        while written < total {
            match self.write_from(parts, written, begin) {
                Ok(0) => return Err(self.roll_back_append(begin, io::ErrorKind::WriteZero.into())),
                Ok(bytes) => written += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.roll_back_append(begin, error)),
            }
        }

        let end = begin + total as u64;
        self.inode.len.store(end, Ordering::Release);
        Ok(begin..end)
    }

    /// Writes `parts` with one `pwritev`, skipping the first `written` bytes. `begin` is the file
    /// position of the first part. Returns the number of bytes that this call wrote.
    fn write_from(&self, parts: &[IoSlice<'_>], written: usize, begin: u64) -> io::Result<usize> {
        if written == 0 {
            let parts = parts.get(..PARTS_MAX).unwrap_or(parts);
            return Ok(rustix::io::pwritev(&self.file, parts, begin)?);
        }

        let mut skip = written;
        let mut rest = Vec::with_capacity(parts.len());
        for part in parts {
            let left = part.get(skip.min(part.len())..).unwrap_or_default();
            skip -= part.len() - left.len();
            if !left.is_empty() && rest.len() < PARTS_MAX {
                rest.push(IoSlice::new(left));
            }
        }

        Ok(rustix::io::pwritev(
            &self.file,
            &rest,
            begin + written as u64,
        )?)
    }

    /// Truncates the file to `len` after a failed append, and returns the append's error, `cause`.
    /// If truncating fails too, the next append overwrites the partial data.
    fn roll_back_append(&self, len: u64, cause: io::Error) -> io::Error {
        if let Err(error) = self.file.set_len(len) {
            tracing::error!(target: "kafka.log", %error, %cause, len, "a partial append could not be cut back");
        }
        cause
    }

    /// Reads until `into` is full or the file ends.
    pub(super) fn read_at(&self, at: u64, into: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < into.len() {
            match self.file.read_at(
                into.get_mut(filled..).unwrap_or_default(),
                at + filled as u64,
            ) {
                Ok(0) => break,
                Ok(bytes) => filled += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    pub(super) fn write_at(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let _resizing = self.resize_lock();
        self.file.write_all_at(bytes, at)?;
        self.inode
            .len
            .fetch_max(at + bytes.len() as u64, Ordering::AcqRel);
        Ok(())
    }

    pub(super) fn set_len(&self, len: u64) -> io::Result<()> {
        let _resizing = self.resize_lock();
        self.file.set_len(len)?;
        self.inode.len.store(len, Ordering::Release);
        Ok(())
    }

    /// Takes the lock that must be held while waiting for this file's data to reach the disk. The
    /// kernel reports a write error only once. Without the lock, another thread could consume
    /// the error, and a concurrent sync would wrongly succeed.
    pub(super) fn lock_for_flush(&self) -> MutexGuard<'_, ()> {
        self.inode
            .awaiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

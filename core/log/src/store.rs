//! [`LogStore`]: the only seam between the core and storage.
//!
//! Paths are plain strings as the configuration gives them
//! (`./data/exam-topic-0/00000000000000000000.log`), separated by `/`. A store is lent to a machine
//! for one event; natively it is a cheap handle on the file system, in the simulator it is the
//! node's disk. Calls may touch the page cache and never wait for a disk: making bytes durable is
//! `Effect::Sync`, with a completion event.

use std::fmt::Debug;
use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;

/// The error of a store operation. The partition or log directory decides on its consequences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreError {
    /// No such file or directory.
    NotFound,
    /// `create` of a file that is there.
    AlreadyExists,
    /// The device has no room; what was written of this append has been cut off again.
    NoSpace,
    /// The device failed: the directory is not to be trusted any more.
    Io(String),
}

/// A file or directory in the result of [`LogStore::list`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Name within its directory.
    pub name: String,
    pub is_dir: bool,
    /// Bytes; 0 for a directory.
    pub len: u64,
}

/// The size and free space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The total size in bytes.
    pub total: u64,
    /// The free bytes that this process may use.
    pub usable: u64,
}

/// The file system interface through which a node reads and writes its logs, on a real or a
/// simulated disk.
pub trait LogStore: Debug {
    /// A logical handle: cheap, opened on demand through a bounded cache, following the file
    /// through renames.
    type File: Clone + Debug;
    /// A range of a file, whose bytes stay readable when the file is truncated, renamed or removed.
    type Slice: Clone + Debug;

    /// Creates a directory and its parents; one that exists is fine.
    fn create_dir(&mut self, path: &str) -> Result<(), StoreError>;
    /// Lists the entries of a directory, sorted by name.
    fn list(&mut self, path: &str) -> Result<Vec<Entry>, StoreError>;
    /// Creates an empty file.
    fn create(&mut self, path: &str) -> Result<Self::File, StoreError>;
    /// Opens an existing file.
    fn open(&mut self, path: &str) -> Result<Self::File, StoreError>;
    /// Returns the size of the file in bytes.
    fn len(&mut self, file: &Self::File) -> Result<u64, StoreError>;
    /// Appends all parts or nothing: a short write is cut back before the error returns.
    fn append(&mut self, file: &Self::File, parts: &[IoSlice<'_>]) -> Result<(), StoreError>;
    /// Reads up to `into.len()` bytes at `at`; fewer only at the end of the file.
    fn read_at(&mut self, file: &Self::File, at: u64, into: &mut [u8])
    -> Result<usize, StoreError>;
    /// Returns a slice of the file. `range` must lie within its present length.
    fn slice(&mut self, file: &Self::File, range: Range<u64>) -> Result<Self::Slice, StoreError>;
    /// Reads the bytes of a slice, for transports that cannot send from a file (WebSocket, TLS, the
    /// simulated network).
    fn read_slice(&mut self, slice: &Self::Slice) -> Result<Bytes, StoreError>;
    /// Cuts the file to `len` bytes. Existing slices keep their bytes.
    fn truncate(&mut self, file: &Self::File, len: u64) -> Result<(), StoreError>;
    /// Renames a file or directory, replacing a file that is there.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), StoreError>;
    /// Removes a file, or a directory with all its contents. Slices (byte ranges) already taken
    /// from a removed file stay readable.
    fn remove(&mut self, path: &str) -> Result<(), StoreError>;

    /// Removes a file or directory, but may return before it is gone. Its name must already mark it
    /// as deleted, so that the next start removes it if this is interrupted.
    fn remove_in_background(&mut self, path: &str) -> Result<(), StoreError> {
        self.remove(path)
    }

    /// Writes over a file's bytes from `at` on, and extends it as needed. `at` is at most its size.
    fn write_at(&mut self, _file: &Self::File, _at: u64, _bytes: &[u8]) -> Result<(), StoreError> {
        Err(StoreError::Io("this store cannot overwrite a file".into()))
    }

    /// Tells whether a byte range of the file can be read without waiting for the disk. If not,
    /// starts loading the range in the background.
    fn prefetch(&mut self, _file: &Self::File, _range: Range<u64>) -> bool {
        true
    }

    /// Returns the size and free space of a directory's volume; `None` if unknown.
    fn volume(&self, _path: &str) -> Option<Volume> {
        None
    }

    /// Returns a file's modification time in ms since 1970; `None` if unknown.
    fn modified_ms(&self, _path: &str) -> Option<i64> {
        None
    }

    /// Reads the whole of a small file (checkpoints, `meta.properties`).
    fn read(&mut self, path: &str) -> Result<Vec<u8>, StoreError> {
        let file = self.open(path)?;
        let len = usize::try_from(self.len(&file)?)
            .map_err(|_| StoreError::Io("file too large".into()))?;
        let mut bytes = vec![0; len];
        let read = self.read_at(&file, 0, &mut bytes)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Replaces a small file by writing a `.tmp` file beside it and renaming that over it. The
    /// change is durable once the file has been synced before the rename, and its directory
    /// afterwards; see [`SyncTarget`].
    fn write_replacing(&mut self, path: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let temporary = format!("{path}.tmp");
        match self.remove(&temporary) {
            Ok(()) | Err(StoreError::NotFound) => {}
            Err(error) => return Err(error),
        }
        let file = self.create(&temporary)?;
        self.append(&file, &[IoSlice::new(bytes)])?;
        self.rename(&temporary, path)
    }
}

impl std::fmt::Display for StoreError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotFound => f.write_str("no such file or directory"),
            Self::AlreadyExists => f.write_str("the file exists"),
            Self::NoSpace => f.write_str("no space left on the device"),
            Self::Io(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for StoreError {}

/// A file or directory to sync.
#[derive(Clone, Debug)]
pub enum SyncTarget<S: LogStore> {
    /// A file's bytes.
    File(S::File),
    /// A directory's entries.
    Directory(String),
    /// All files and directories below a directory. One sync is faster than one for each of many
    /// files.
    Tree(String),
}

/// The result of flushing log files to disk. A failure takes the log directory offline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncOutcome {
    /// Everything asked for is on the disk.
    Done,
    /// The device refused: the directory goes offline.
    Failed(String),
}

//! [`FileStore`]: the core's storage seam over the file system.
//!
//! A handle is cheap to clone and safe to lend to several threads: what they share is a table of
//! logical files (so that a file is one thing however often it is opened, and follows its renames)
//! and a bounded cache of open descriptors. A shortage of descriptors or memory is waited out here,
//! and never reaches a log.

mod calls;
mod error;
mod file;
mod fresh;
pub mod lock;
mod open_files;
mod removals;
mod shortage;
mod slice;
#[cfg(test)]
mod tests;
mod tree;
mod writeback;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
pub(crate) use calls::Calls;
pub(crate) use calls::WatchdogHandle;
use error::store_error;
pub use file::File;
use file::{FileDescriptor, Inner};
use fresh::FreshCache;
use open_files::OpenFiles;
use ottla_log::store::{Entry, LogStore, StoreError, Volume};
use ottla_process::private;
use removals::Removals;
pub(crate) use shortage::DescriptorShares;
pub use slice::Slice;
use writeback::Writeback;

use crate::system;

/// The most descriptors that a store keeps open, unless the process's limit calls for fewer.
pub(crate) const OPEN_FILES_MAX: usize = 4_096;

/// The most descriptors that a tool's store keeps open. Tools read one file after another.
const OPEN_FILES_MAX_OF_TOOLS: usize = 16;

/// The free space below which a removed file is freed at once, not in the background: the next
/// write may need its blocks.
const ROOM_BYTES_MIN: u64 = 1 << 30;

/// The `LogStore` on the real file system, which addresses files by their paths.
///
/// Clones share their open files, and may be used on different threads. A write is durable only
/// after a sync through `Durable`. If the system is short of descriptors or memory, calls block and
/// retry instead of failing.
#[derive(Clone, Debug)]
pub struct FileStore {
    shared: Arc<Shared>,
    /// The time that this handle has spent in appends.
    appending: Duration,
    calls: Option<Arc<Calls>>,
}

/// The file tables and descriptor cache that all handles of a `FileStore` share.
#[derive(Debug)]
struct Shared {
    /// The last one has an empty path, and stands for all other directories.
    disks: Vec<Disk>,
    open: OpenFiles,
}

/// The file store's open files, cache and background work for one directory. Directories share no
/// thread and no long-held lock, so that one stalled disk does not block the others.
#[derive(Debug, Default)]
struct Disk {
    path: String,
    /// Every logical file that is still referenced, by its current path.
    files: Mutex<BTreeMap<String, Weak<Inner>>>,
    fresh: FreshCache,
    writeback: Writeback,
    removals: Removals,
}

/// A log store that can sync its files and directories to disk. The node's state machines only
/// request syncs, and the server's driver runs them in the background through this trait.
pub trait Durable: LogStore<File = File, Slice = Slice> + Clone + Send + Sync + 'static {
    /// Waits until the file's bytes and length are on the device.
    fn sync_file(&self, file: &File) -> Result<(), StoreError>;
    /// Waits until the directory's entries are on the device.
    fn sync_directory(&self, path: &str) -> Result<(), StoreError>;
    /// Waits until all that was written below the directory is on the device.
    fn sync_tree(&self, path: &str) -> Result<(), StoreError>;

    /// Returns the total time spent appending to files through this store handle, or zero if the
    /// store does not measure it.
    fn appending(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns a clone of the store that counts its file operations in `Calls`, so that a watchdog
    /// can detect a hung disk. The default implementation counts nothing.
    fn counting(&self, _calls: Arc<Calls>) -> Self {
        self.clone()
    }
}

impl FileStore {
    /// Creates a store that keeps at most `open_files_max` descriptors open. It allows an eighth
    /// more for deleted files whose data is still being sent in responses.
    pub fn new(open_files_max: usize) -> Self {
        Self::with_cache(OpenFiles::new(open_files_max, true), &[])
    }

    /// Creates a store for tools. It opens files read-only, so they may belong to another user.
    pub fn for_reading() -> Self {
        Self::with_cache(OpenFiles::new(OPEN_FILES_MAX_OF_TOOLS, false), &[])
    }

    /// Creates a node's store, whose directories may be on different disks.
    pub(crate) fn on_disks(paths: &[String]) -> Self {
        Self::with_cache(
            OpenFiles::new(DescriptorShares::for_process().files, true),
            paths,
        )
    }

    /// Creates a file store that caches its open file descriptors in `open`. Each directory in
    /// `paths` is tracked as a separate disk, and all other files count as being on one extra disk.
    fn with_cache(open: OpenFiles, paths: &[String]) -> Self {
        let disks = paths.iter().map(|path| Disk {
            path: normalize_path(path),
            ..Disk::default()
        });
        Self::from_shared(Arc::new(Shared {
            disks: disks.chain([Disk::default()]).collect(),
            open,
        }))
    }

    /// Creates another handle to the file store whose shared state is `shared`.
    fn from_shared(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            appending: Duration::ZERO,
            calls: None,
        }
    }

    /// Returns the index of the disk whose directory contains `path`, or 0 if none does. If the
    /// directories are nested, the deepest one counts.
    fn disk_of(&self, path: &str) -> usize {
        let path = PathBuf::from(normalize_path(path));
        let holding = self
            .shared
            .disks
            .iter()
            .enumerate()
            .filter(|(_, disk)| path.starts_with(&disk.path));
        holding
            .max_by_key(|(_, disk)| disk.path.len())
            .map_or(0, |(index, _)| index)
    }

    /// Returns the store's state for the disk that holds `path`.
    fn disk(&self, path: &str) -> &Disk {
        &self.shared.disks[self.disk_of(path)]
    }

    /// Locks and returns the map from paths to their files' shared state, for the disk that holds
    /// `path`.
    fn files(&self, path: &str) -> MutexGuard<'_, BTreeMap<String, Weak<Inner>>> {
        self.disk(path)
            .files
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs an operation so that the watchdog notices if it hangs. Use it for anything that may
    /// wait for a disk, or for a lock whose holder does.
    fn with_watchdog<T>(&self, disk: usize, operation: impl FnOnce() -> T) -> T {
        match &self.calls {
            Some(calls) => calls.count(disk, operation),
            None => operation(),
        }
    }

    /// Returns the file's descriptor from the cache, opening the file if necessary.
    fn descriptor(&self, file: &File) -> Result<Arc<FileDescriptor>, StoreError> {
        self.with_watchdog(file.0.disk, || self.shared.open.get(&file.0))
    }

    /// Returns a handle on the file at `path`, without opening it. All handles for one path share
    /// their state.
    fn file_handle(&self, path: String) -> File {
        let disk = self.disk_of(&path);
        let mut files = self.with_watchdog(disk, || self.files(&path));
        if let Some(file) = files.get(&path).and_then(Weak::upgrade) {
            return File(file);
        }

        // Sweep the table as it grows, to keep it proportional to the number of live files.
        if files.len() >= 1_024 && files.len().is_power_of_two() {
            files.retain(|_, file| file.strong_count() > 0);
        }

        let file = Arc::new(Inner::new(path.clone(), disk));
        files.insert(path, Arc::downgrade(&file));
        File(file)
    }

    /// Returns the path and shared state of each file in `files` that lies at or under `path` and
    /// is still referenced.
    fn files_under(files: &BTreeMap<String, Weak<Inner>>, path: &str) -> Vec<(String, Arc<Inner>)> {
        let below = format!("{path}/");
        let within = files
            .range(below.clone()..)
            .take_while(|(key, _)| key.starts_with(&below));
        let all = files.get_key_value(path).into_iter().chain(within);
        all.filter_map(|(key, file)| Some((key.clone(), file.upgrade()?)))
            .collect()
    }

    /// Keeps the files at or under `path` readable for byte ranges that were already handed out,
    /// such as those in unsent fetch responses. Call it before the files are removed or replaced.
    fn keep_for_slices(&self, path: &str) {
        self.with_watchdog(self.disk_of(path), || {
            let files = Self::files_under(&self.files(path), path);
            files
                .iter()
                .for_each(|(_, file)| self.shared.open.keep_for_slices(file));
        });
    }

    /// Runs a file system operation, retrying while descriptors or memory are short. `verb` and
    /// `path` go into the error message.
    fn perform<T>(
        &self,
        verb: &str,
        path: &str,
        operation: impl FnMut() -> io::Result<T>,
    ) -> Result<T, StoreError> {
        let performed = self.with_watchdog(self.disk_of(path), || {
            self.shared.open.retry_on_shortage(operation)
        });
        performed.map_err(|error| store_error(path, verb, &error))
    }

    /// Runs an operation on a file's descriptor, retrying while descriptors or memory are short.
    /// `verb` goes into the error message.
    fn perform_on<T>(
        &self,
        verb: &str,
        file: &File,
        mut operation: impl FnMut(&Arc<FileDescriptor>) -> io::Result<T>,
    ) -> Result<T, StoreError> {
        let open = self.descriptor(file)?;
        let performed = self.with_watchdog(file.0.disk, || {
            self.shared.open.retry_on_shortage(|| operation(&open))
        });
        performed.map_err(|error| store_error(&file.path_for_errors(), verb, &error))
    }

    /// Makes one attempt to rename a file or directory. Handles on the moved files get their new
    /// paths, and those on replaced files are marked as removed.
    fn try_rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files(from);
        let moved = Self::files_under(&files, from);
        // Other threads open these files by path, to sync or to send them.
        let mut states: Vec<_> = moved.iter().map(|(_, file)| file.state()).collect();
        fs::rename(from, to)?;

        // The files at the target were replaced. Their handles must not reopen the new files by
        // path.
        for (path, replaced) in Self::files_under(&files, to) {
            files.remove(&path);
            replaced.mark_removed();
        }
        for ((before, file), state) in moved.iter().zip(&mut states) {
            let path = format!("{to}{}", before.get(from.len()..).unwrap_or_default());
            files.remove(before);
            files.insert(path.clone(), Arc::downgrade(file));
            state.path = Some(path);
        }
        Ok(())
    }
}

impl Default for FileStore {
    /// Creates a store that may use the logs' share of the process's descriptors.
    fn default() -> Self {
        Self::on_disks(&[])
    }
}

impl LogStore for FileStore {
    type File = File;
    type Slice = Slice;

    fn create_dir(&mut self, path: &str) -> Result<(), StoreError> {
        self.perform("create the directory", path, || {
            private::create_folder(path)
        })
    }

    fn modified_ms(&self, path: &str) -> Option<i64> {
        let modified = self
            .with_watchdog(self.disk_of(path), || fs::metadata(path))
            .ok()?
            .modified()
            .ok()?;
        modified
            .duration_since(std::time::UNIX_EPOCH)
            .ok()?
            .as_millis()
            .try_into()
            .ok()
    }

    fn volume(&self, path: &str) -> Option<Volume> {
        let found = self
            .with_watchdog(self.disk_of(path), || rustix::fs::statvfs(path))
            .ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Some(Volume {
            total: bytes(found.f_blocks),
            usable: bytes(found.f_bavail),
        })
    }

    fn list(&mut self, path: &str) -> Result<Vec<Entry>, StoreError> {
        let listed = self.perform("list", path, || tree::entries(Path::new(path)))?;
        let entry = |(path, metadata): (PathBuf, fs::Metadata)| {
            let name = path.file_name()?.to_str()?.to_owned();
            let is_dir = metadata.is_dir();
            Some(Entry {
                name,
                is_dir,
                len: if is_dir { 0 } else { metadata.len() },
            })
        };
        let mut entries: Vec<_> = listed.into_iter().filter_map(entry).collect();
        entries.sort_unstable();
        Ok(entries)
    }

    fn create(&mut self, path: &str) -> Result<File, StoreError> {
        let path = normalize_path(path);
        let create = || {
            private::file_options()
                .read(true)
                .write(true)
                .create_new(true)
                .open(&path)
        };
        let opened = self.perform("create", &path, create)?;
        let file = self.file_handle(path);
        file.0.fresh_appends().clear();
        self.shared.open.adopt(&file.0, opened);
        Ok(file)
    }

    fn open(&mut self, path: &str) -> Result<File, StoreError> {
        let file = self.file_handle(normalize_path(path));
        self.descriptor(&file)?;
        Ok(file)
    }

    fn len(&mut self, file: &File) -> Result<u64, StoreError> {
        Ok(self.descriptor(file)?.len())
    }

    fn append(&mut self, file: &File, parts: &[IoSlice<'_>]) -> Result<(), StoreError> {
        let began = Instant::now();
        let append = |open: &Arc<FileDescriptor>| {
            let disk = &self.shared.disks[file.0.disk];
            let range = open.append(parts)?;
            disk.fresh.add(&file.0, &range, parts);
            disk.writeback.on_append(open, range);
            Ok(())
        };
        let appended = self.perform_on("append to", file, append);
        self.appending += began.elapsed();
        appended
    }

    fn read_at(&mut self, file: &File, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        self.perform_on("read", file, |open| open.read_at(at, into))
    }

    fn slice(&mut self, file: &File, range: Range<u64>) -> Result<Slice, StoreError> {
        let len = self.len(file)?;
        if range.start > range.end || range.end > len {
            let path = file.path_for_errors();
            return Err(StoreError::Io(format!(
                "{path}: a slice {range:?} of {len} bytes"
            )));
        }
        Ok(Slice::new(Arc::clone(&self.shared), file.clone(), range))
    }

    fn prefetch(&mut self, file: &File, range: Range<u64>) -> bool {
        // An error shows again where the range is read.
        let Ok(open) = self.descriptor(file) else {
            return true;
        };
        self.with_watchdog(file.0.disk, || system::prefetch(open.file().as_fd(), range))
    }

    fn read_slice(&mut self, slice: &Slice) -> Result<Bytes, StoreError> {
        let read = self.with_watchdog(slice.disk(), || {
            self.shared.open.retry_on_shortage(|| slice.read())
        });
        read.map_err(|error| store_error("a slice", "read", &error))
    }

    fn write_at(&mut self, file: &File, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        file.0.fresh_appends().clear();
        self.perform_on("write to", file, |open| open.write_at(at, bytes))
    }

    fn truncate(&mut self, file: &File, len: u64) -> Result<(), StoreError> {
        file.0.fresh_appends().clear();
        self.with_watchdog(file.0.disk, || self.shared.open.truncate(&file.0, len))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), StoreError> {
        let from = normalize_path(from);
        let to = normalize_path(to);
        if from == to {
            return self.perform("rename", &from, || fs::rename(&from, &to));
        }
        self.keep_for_slices(&to);
        self.perform("rename", &from, || self.try_rename(&from, &to))
    }

    fn remove(&mut self, path: &str) -> Result<(), StoreError> {
        let path = normalize_path(path);
        self.keep_for_slices(&path);
        let remove = || {
            self.perform("remove", &path, || {
                if fs::symlink_metadata(&path)?.is_dir() {
                    fs::remove_dir_all(&path)
                } else {
                    fs::remove_file(&path)
                }
            })?;

            let mut files = self.files(&path);
            for (path, file) in Self::files_under(&files, &path) {
                files.remove(&path);
                file.mark_removed();
            }
            Ok(())
        };

        self.with_watchdog(self.disk_of(&path), || {
            self.disk(&path)
                .writeback
                .with_deferred_close(&path, remove)
        })
    }

    fn remove_in_background(&mut self, path: &str) -> Result<(), StoreError> {
        let has_room = self
            .volume(path)
            .is_some_and(|volume| volume.usable >= ROOM_BYTES_MIN);
        if has_room && self.queue_removal(path) {
            Ok(())
        } else {
            self.remove(path)
        }
    }
}

/// Opening a file is retried in a shortage, but a sync never is: after a failed sync the dirty
/// pages may be gone.
impl Durable for FileStore {
    fn sync_file(&self, file: &File) -> Result<(), StoreError> {
        let open = self.descriptor(file)?;
        self.with_watchdog(file.0.disk, || {
            self.shared.disks[file.0.disk].writeback.sync(&open)
        })
        .map_err(|error| store_error(&file.path_for_errors(), "sync", &error))
    }

    fn sync_directory(&self, path: &str) -> Result<(), StoreError> {
        let sync = || {
            self.shared
                .open
                .retry_on_shortage(|| fs::File::open(path))?
                .sync_all()
        };
        self.with_watchdog(self.disk_of(path), sync)
            .map_err(|error| store_error(path, "sync the directory", &error))
    }

    fn sync_tree(&self, path: &str) -> Result<(), StoreError> {
        tree::sync(&self.shared.open, Path::new(path))
            .and_then(|()| self.disk(path).writeback.check())
            .map_err(|error| store_error(path, "sync all below", &error))
    }

    fn appending(&self) -> Duration {
        self.appending
    }

    fn counting(&self, calls: Arc<Calls>) -> Self {
        Self {
            calls: Some(calls),
            ..self.clone()
        }
    }
}

/// Normalises a path for use as a lookup key: no doubled or trailing separators, and no `.`
/// components.
fn normalize_path(path: &str) -> String {
    let mut normal = String::with_capacity(path.len());
    if path.starts_with('/') {
        normal.push('/');
    }
    for (index, step) in path
        .split('/')
        .filter(|step| !step.is_empty() && *step != ".")
        .enumerate()
    {
        if index > 0 {
            normal.push('/');
        }
        normal.push_str(step);
    }

    if normal.is_empty() {
        ".".to_owned()
    } else {
        normal
    }
}

//! Keeps the disk out of the way of appends.
//!
//! Left alone, the kernel gathers gigabytes of dirty pages and writes them at once. It allocates
//! their blocks behind all that IO, and an append to the same file waits for it. So a thread starts
//! the writeback of a growing file step by step. That guarantees no durability: a failure shows at
//! the next sync. The same thread frees removed segments.

use std::fs;
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::Builder;

use super::ROOM_BYTES_MIN;
use super::file::Open;
use crate::system;

/// A file is written whenever its length passes a multiple of this.
const STEP_BYTES: u64 = 1 << 20;
/// The size from which a removed file is freed in the background. A shorter one is freed faster
/// than the thread wakes.
const LONG_FILE_BYTES: u64 = 1 << 20;
/// The most jobs that may wait for the thread. Some hold a descriptor.
const JOBS_MAX: usize = 32;

/// The queue of the writeback thread, which starts with the first job and exits with the store.
#[derive(Debug, Default)]
pub(super) struct Writeback(OnceLock<SyncSender<Job>>);

/// A task for the writeback thread: starting to write a byte range to disk, or closing a removed
/// file.
enum Job {
    Write(Weak<Open>, Range<u64>),
    /// A removed file's pages and blocks are freed with its last descriptor.
    Close(fs::File),
}

impl Writeback {
    /// Queues the writeback of each block of `STEP_BYTES` that an append has completed. A partial
    /// block is left out, since a page under writeback may block an append to it.
    pub(super) fn appended(&self, open: &Arc<Open>, bytes: Range<u64>) {
        let [start, end] = [bytes.start, bytes.end].map(|position| position - position % STEP_BYTES);
        if start < end {
            self.add(Job::Write(Arc::downgrade(open), start..end));
        }
    }

    /// Runs `remove`, holding the file at `path` open if it is large. `remove` then only unlinks
    /// it. The slow freeing of its blocks happens when the writeback thread closes it.
    pub(super) fn removing<T>(&self, path: &str, remove: impl FnOnce() -> T) -> T {
        let is_long = fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.len() >= LONG_FILE_BYTES);
        let kept = is_long.then(|| fs::File::open(path).ok()).flatten().filter(has_room);
        let removed = remove();
        if let Some(file) = kept {
            self.add(Job::Close(file));
        }
        removed
    }

    /// Queues a job for the writeback thread without blocking. The job is dropped if the queue is
    /// full or the thread is missing. That is harmless: the kernel writes the data later anyway,
    /// and dropping a job closes its file.
    fn add(&self, job: Job) {
        let start = || {
            let (jobs, received) = sync_channel(JOBS_MAX);
            _ = Builder::new().name("ottla-writeback".into()).spawn(|| received.into_iter().for_each(work));
            jobs
        };
        _ = self.0.get_or_init(start).try_send(job);
    }
}

/// Runs one job of the writeback thread: starts writing a byte range to disk, or closes a removed
/// file.
fn work(job: Job) {
    match job {
        Job::Write(open, bytes) => {
            if let Some(open) = open.upgrade() {
                system::begin_writing(open.file().as_fd(), bytes);
            }
        }
        Job::Close(file) => drop(file),
    }
}

/// Returns whether the file's file system has at least `ROOM_BYTES_MIN` available.
fn has_room(file: &fs::File) -> bool {
    rustix::fs::fstatvfs(file).is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) >= ROOM_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use ottla_log::store::LogStore as _;

    use super::*;
    use crate::store::FileStore;

    #[test]
    fn appends_ask_for_each_whole_step_once() {
        let (mut store, directory) = (FileStore::new(4), tempfile::tempdir().expect("a directory"));
        let (jobs, received) = sync_channel(JOBS_MAX);
        store.shared.disks[0].writeback.0.set(jobs).expect("no thread yet");
        let file = store.create(&format!("{}/a.log", directory.path().display())).expect("created");
        for bytes in [STEP_BYTES - 1, 1, 5, 2 * STEP_BYTES, 5] {
            store.append(&file, &[IoSlice::new(&vec![0; bytes as usize])]).expect("appended");
        }
        let asked = received.try_iter().filter_map(|job| match job {
            Job::Write(_, bytes) => Some(bytes),
            Job::Close(_) => None,
        });
        assert_eq!(asked.collect::<Vec<_>>(), [0..STEP_BYTES, STEP_BYTES..3 * STEP_BYTES]);
    }
}

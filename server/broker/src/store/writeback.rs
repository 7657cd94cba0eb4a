//! Keeps the disk out of the way of appends.
//!
//! Left alone, the kernel gathers gigabytes of dirty pages and writes them at once. It allocates
//! their blocks behind all that IO, and an append to the same file waits for it. So a thread starts
//! the writeback of a growing file step by step. That guarantees no durability: a failure shows at
//! the next sync. The same thread frees removed segments.

use std::collections::VecDeque;
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::Builder;
use std::time::Duration;
use std::{fs, io};

use super::ROOM_BYTES_MIN;
use super::file::FileDescriptor;
use crate::system;

/// A file is written whenever its length passes a multiple of this.
const STEP_BYTES: u64 = 1 << 20;
/// The most steps in the disk's queue. Allocating blocks may need a read, which waits behind them
/// while it holds a lock that appends need.
const STEPS_IN_FLIGHT_MAX: usize = 4;
/// The size from which a removed file is freed in the background. A shorter one is freed faster
/// than the thread wakes.
const LONG_FILE_BYTES: u64 = 1 << 20;
/// The most jobs that may wait for the thread. Some hold a descriptor.
const JOBS_MAX: usize = 32;

/// The job queue of the background thread that writes file data back to disk. The thread starts
/// with the first job and exits with the store.
#[derive(Debug, Default)]
pub(super) struct Writeback {
    jobs: OnceLock<SyncSender<Job>>,
    /// The first failed write that any thread has seen. Linux reports it only once, so all later
    /// syncs on this disk fail with it.
    failure: Arc<OnceLock<String>>,
}

/// A task for the writeback thread: starting to write a byte range to disk, or closing a removed
/// file.
enum Job {
    Write(Weak<FileDescriptor>, Range<u64>),
    /// A removed file's pages and blocks are freed with its last descriptor.
    Close(fs::File),
}

/// The file ranges that the writeback thread has yet to flush to disk, and those whose flush is in
/// progress.
#[derive(Default)]
struct Backlog {
    waiting: VecDeque<FileRange>,
    in_flight: VecDeque<FileRange>,
}

type FileRange = (Weak<FileDescriptor>, Range<u64>);

impl Writeback {
    /// Schedules newly appended data to be written from the page cache to disk. `bytes` is the
    /// appended range of the file `open`. Only completed blocks of `STEP_BYTES` are scheduled,
    /// since a page under writeback may block the next append to it.
    pub(super) fn on_append(&self, open: &Arc<FileDescriptor>, bytes: Range<u64>) {
        let [start, end] =
            [bytes.start, bytes.end].map(|position| position - position % STEP_BYTES);
        if start < end {
            self.add(Job::Write(Arc::downgrade(open), start..end));
        }
    }

    /// Syncs a file's data, and also fails if another thread has seen a failed write.
    pub(super) fn sync(&self, open: &FileDescriptor) -> io::Result<()> {
        let _awaiting = open.lock_for_flush();
        open.file()
            .sync_data()
            .inspect_err(|error| note_failure(&self.failure, error))?;
        self.check()
    }

    /// Fails if the writeback thread has seen a failed write.
    pub(super) fn check(&self) -> io::Result<()> {
        self.failure
            .get()
            .map_or(Ok(()), |reason| Err(io::Error::other(reason.clone())))
    }

    /// Runs `remove`, which deletes the file at `path`, without waiting for a large file's disk
    /// blocks to be freed. Such a file is held open, and the writeback thread does the slow final
    /// close.
    pub(super) fn with_deferred_close<T>(&self, path: &str, remove: impl FnOnce() -> T) -> T {
        let is_long = fs::symlink_metadata(path)
            .is_ok_and(|metadata| metadata.is_file() && metadata.len() >= LONG_FILE_BYTES);
        let kept = is_long
            .then(|| fs::File::open(path).ok())
            .flatten()
            .filter(has_room);
        let removed = remove();
        if let Some(file) = kept {
            self.add(Job::Close(file));
        }
        removed
    }

    /// Queues a job for the thread that writes dirty file data to disk in the background. Never
    /// blocks: the job is dropped if the queue is full or the thread failed to start. That is
    /// harmless, since the kernel writes the data eventually and a dropped job closes its file.
    fn add(&self, job: Job) {
        let start = || {
            let (jobs, received) = sync_channel(JOBS_MAX);
            let failure = Arc::clone(&self.failure);
            _ = Builder::new()
                .name("ottla-writeback".into())
                .spawn(move || Backlog::default().run(&received, &failure));
            jobs
        };
        _ = self.jobs.get_or_init(start).try_send(job);
    }
}

impl Backlog {
    /// Runs the writeback thread until the store is dropped.
    fn run(mut self, jobs: &Receiver<Job>, failure: &OnceLock<String>) {
        loop {
            match jobs.recv_timeout(if self.waiting.is_empty() {
                Duration::MAX
            } else {
                Duration::ZERO
            }) {
                Ok(Job::Write(open, bytes)) => self.add(open, bytes),
                Ok(Job::Close(file)) => drop(file),
                Err(RecvTimeoutError::Timeout) => self.start_next_writeback(failure),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Queues a byte range of a file for background writeback to disk. If the file is already
    /// queued, its range is extended instead.
    fn add(&mut self, open: Weak<FileDescriptor>, bytes: Range<u64>) {
        match self
            .waiting
            .iter_mut()
            .find(|(other, _)| other.ptr_eq(&open))
        {
            Some((_, range)) => *range = range.start.min(bytes.start)..bytes.end,
            None => self.waiting.push_back((open, bytes)),
        }
    }

    /// Asks the kernel to start writing the next queued file range to disk. If too many such writes
    /// are in flight, it first waits for the oldest, whose error is stored in `failure`.
    fn start_next_writeback(&mut self, failure: &OnceLock<String>) {
        if self.in_flight.len() >= STEPS_IN_FLIGHT_MAX
            && let Some((open, step)) = self.in_flight.pop_front()
            && let Some(open) = open.upgrade()
        {
            let _awaiting = open.lock_for_flush();
            if let Err(error) = system::await_writing(open.file().as_fd(), step) {
                note_failure(failure, &error);
            }
        }

        if let Some((open, step)) = self.next_step() {
            system::begin_writing(open.file().as_fd(), step.clone());
            self.in_flight.push_back((Arc::downgrade(&open), step));
        }
    }

    /// Returns the next file and range of `STEP_BYTES` to write back to disk, taking the waiting
    /// files in turn. Closed files are skipped, which leaves their writeback to the kernel.
    fn next_step(&mut self) -> Option<(Arc<FileDescriptor>, Range<u64>)> {
        loop {
            let (weak, bytes) = self.waiting.pop_front()?;
            let Some(open) = weak.upgrade() else { continue };
            let end = bytes.start + STEP_BYTES;
            if end < bytes.end {
                self.waiting.push_back((weak, end..bytes.end));
            }
            return Some((open, bytes.start..end));
        }
    }
}

fn note_failure(failure: &OnceLock<String>, error: &io::Error) {
    failure.get_or_init(|| format!("an earlier write to this disk has failed: {error}"));
}

/// Returns whether the file's file system has at least `ROOM_BYTES_MIN` available.
fn has_room(file: &fs::File) -> bool {
    rustix::fs::fstatvfs(file)
        .is_ok_and(|volume| volume.f_bavail.saturating_mul(volume.f_frsize) >= ROOM_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use ottla_log::store::LogStore as _;

    use super::*;
    use crate::store::{Durable as _, FileStore};

    #[test]
    fn a_failure_that_the_thread_has_consumed_fails_the_next_sync() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        let mut store = FileStore::new(4);
        let file = store.create(&format!("{path}/a.log")).unwrap();
        store.sync_file(&file).unwrap();
        store.shared.disks[0]
            .writeback
            .failure
            .set("EIO".to_owned())
            .unwrap();
        assert!(store.sync_file(&file).is_err() && store.sync_tree(path).is_err());
    }

    #[test]
    fn files_take_turns_and_a_dropped_job_leaves_no_gap() {
        let files = [(); 2].map(|()| {
            Arc::new(FileDescriptor::for_empty_file(
                tempfile::tempfile().unwrap(),
                Arc::default(),
            ))
        });
        let mut backlog = Backlog::default();
        for (file, step) in [(0, 0), (0, 2), (1, 7)] {
            backlog.add(
                Arc::downgrade(&files[file]),
                step * STEP_BYTES..(step + 1) * STEP_BYTES,
            );
        }

        let steps =
            std::iter::from_fn(|| backlog.next_step()).map(|(_, step)| step.start / STEP_BYTES);
        assert_eq!(Vec::from_iter(steps), [0, 7, 1, 2]);
    }

    #[test]
    fn appends_ask_for_each_whole_step_once() {
        let mut store = FileStore::new(4);
        let directory = tempfile::tempdir().expect("a directory");
        let (jobs, received) = sync_channel(JOBS_MAX);
        store.shared.disks[0]
            .writeback
            .jobs
            .set(jobs)
            .expect("no thread yet");

        let file = store
            .create(&format!("{}/a.log", directory.path().display()))
            .expect("created");
        for bytes in [STEP_BYTES - 1, 1, 5, 2 * STEP_BYTES, 5] {
            store
                .append(&file, &[IoSlice::new(&vec![0; bytes as usize])])
                .expect("appended");
        }

        let asked = received.try_iter().filter_map(|job| match job {
            Job::Write(_, bytes) => Some(bytes),
            Job::Close(_) => None,
        });
        assert_eq!(
            asked.collect::<Vec<_>>(),
            [0..STEP_BYTES, STEP_BYTES..3 * STEP_BYTES]
        );
    }
}

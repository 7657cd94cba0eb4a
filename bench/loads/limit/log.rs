//! A file that grows at its end, and is written back in steps as Ottla's segments are.

use std::collections::VecDeque;
use std::fs::File;
use std::io::IoSlice;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;

use crate::common::Outcome;
use crate::syncs::{JOURNALED_BYTES_MAX, Syncer, Waiter};

const STEP_BYTES: u64 = 1 << 20;
const STEPS_IN_FLIGHT_MAX: usize = 4;
/// Steps beyond so many waiting ones are left to the kernel.
const STEPS_WAITING_MAX: usize = 32;

static WRITEBACK: LazyLock<SyncSender<Step>> = LazyLock::new(start_writeback);

#[derive(Debug)]
pub struct Log {
    pub file: Arc<File>,
    pub size: u64,
    syncer: Option<Syncer>,
}

struct Step {
    file: Arc<File>,
    bytes: Range<u64>,
}

impl Log {
    pub fn create(path: &str) -> Outcome<Self> {
        let file = Arc::new(File::create_new(path)?);
        Ok(Self {
            file,
            size: 0,
            syncer: None,
        })
    }

    /// Makes the last `batch` durable, and then drops `waiter`.
    pub fn sync(&mut self, journal: &Syncer, batch: &[u8], waiter: Waiter) {
        if batch.len() <= JOURNALED_BYTES_MAX {
            return journal.sync(Bytes::copy_from_slice(batch), waiter);
        }
        let syncer = self
            .syncer
            .get_or_insert_with(|| Syncer::of(Arc::clone(&self.file)));
        syncer.sync(Bytes::new(), waiter);
    }

    pub fn append(&mut self, parts: &[IoSlice<'_>]) -> Outcome<()> {
        let start = self.size;
        self.size += rustix::io::pwritev(&self.file, parts, start)? as u64;

        let bytes = start - start % STEP_BYTES..self.size - self.size % STEP_BYTES;
        if !bytes.is_empty() {
            let file = Arc::clone(&self.file);
            _ = WRITEBACK.try_send(Step { file, bytes });
        }
        Ok(())
    }
}

fn start_writeback() -> SyncSender<Step> {
    let (sender, steps) = sync_channel::<Step>(STEPS_WAITING_MAX);
    std::thread::spawn(move || {
        let mut in_flight = VecDeque::<Step>::new();
        for step in steps {
            if in_flight.len() == STEPS_IN_FLIGHT_MAX
                && let Some(oldest) = in_flight.pop_front()
            {
                oldest.sync(libc::SYNC_FILE_RANGE_WAIT_BEFORE);
            }
            step.sync(libc::SYNC_FILE_RANGE_WRITE);
            in_flight.push_back(step);
        }
    });
    sender
}

impl Step {
    #[allow(unsafe_code)]
    fn sync(&self, flags: u32) {
        let start = self.bytes.start.cast_signed();
        let length = (self.bytes.end - self.bytes.start).cast_signed();
        // SAFETY: it takes an open descriptor and numbers.
        unsafe { libc::sync_file_range(self.file.as_raw_fd(), start, length, flags) };
    }
}

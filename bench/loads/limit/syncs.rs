//! Group commits as Ottla makes them: small batches by a journal, and large ones by their file.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use bytes::Bytes;

use crate::common::Outcome;

/// Ottla counts the bytes that wait for a partition, which are several batches.
pub const JOURNALED_BYTES_MAX: usize = 16 << 10;
const JOURNAL_BYTES: u64 = 64 << 20;
const PAGE: [u8; 4 << 10] = [0; 4 << 10];

/// A value whose `Drop` tells somebody that a batch is durable.
pub type Waiter = Box<dyn Send>;

/// A thread that syncs one file, once for all that has arrived during its last sync.
#[derive(Clone, Debug)]
pub struct Syncer(Sender<(Bytes, Waiter)>);

impl Syncer {
    /// Creates a journal, whose blocks are written beforehand.
    pub fn of_journal(path: &str) -> Outcome<Self> {
        let file = File::create_new(path)?;
        for position in (0..JOURNAL_BYTES).step_by(PAGE.len()) {
            file.write_all_at(&PAGE, position)?;
        }
        file.sync_all()?;
        Ok(Self::of(Arc::new(file)))
    }

    pub fn of(file: Arc<File>) -> Self {
        let (sender, requests) = channel::<(Bytes, Waiter)>();
        std::thread::spawn(move || -> Outcome<()> {
            let mut frame = Vec::new();
            let mut position = 0;
            while let Ok(first) = requests.recv() {
                let group = Vec::from_iter([first].into_iter().chain(requests.try_iter()));
                frame.clear();
                group
                    .iter()
                    .for_each(|(batch, _)| frame.extend_from_slice(batch));
                file.write_all_at(&frame, position)?;
                position = (position + frame.len() as u64) % (JOURNAL_BYTES / 2);
                file.sync_data()?;
            }
            Ok(())
        });
        Self(sender)
    }

    /// Writes `bytes` to the file, and drops `waiter` after the next sync.
    pub fn sync(&self, bytes: Bytes, waiter: Waiter) {
        _ = self.0.send((bytes, waiter));
    }
}

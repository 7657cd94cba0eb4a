//! [`Purger`]: removes deleted and replaced rows from the files of an instance's stores.
//!
//! A store is a copy of its changelog, and has the same deadline, `topic.max.compaction.lag.ms`.
//! By itself the database rewrites a file only when enough has been written after it.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use fjall::{Database, Keyspace};

use super::disk::Leases;
use super::space::{CHECKPOINT, open_keyspace};

/// Its age is the time since the last purge, and its text the stores' checkpoints then.
const STAMP_FILE: &str = "purged-v1";
const CHECK_INTERVAL_MAX: Duration = Duration::from_mins(10);
/// The database begins another journal only after 64 MB, so this keyspace gets that many.
const FILLER: &str = "-filler";
const FILLER_KEY_BYTES: usize = 60_000;
const FILLER_KEYS: usize = 1_100;

/// The thread that purges. Dropping it waits for the store that is being rewritten.
pub(super) struct Purger {
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

struct Purge {
    database: Database,
    leases: Arc<Leases>,
    stamp: PathBuf,
    interval: Duration,
    stopped: Receiver<()>,
    /// The stores that no task had at the last check.
    unused: BTreeSet<String>,
}

impl Purger {
    pub(super) fn start(
        database: Database,
        leases: Arc<Leases>,
        directory: &std::path::Path,
        interval: Duration,
    ) -> io::Result<Self> {
        let stamp = directory.join(STAMP_FILE);
        if !stamp.exists() {
            fs::write(&stamp, "")?;
        }

        let (stop, stopped) = mpsc::channel();
        let purge = Purge {
            database,
            leases,
            stamp,
            interval,
            stopped,
            unused: BTreeSet::new(),
        };
        let thread = std::thread::Builder::new().name("store-purge".into());
        Ok(Self {
            running: Some((stop, thread.spawn(|| purge.run())?)),
        })
    }
}

impl Drop for Purger {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            _ = thread.join();
        }
    }
}

impl Purge {
    fn run(mut self) {
        let pause = self.interval.min(CHECK_INTERVAL_MAX);
        while self.stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            if let Err(cause) = self.check() {
                let place = self.stamp.display();
                ottla_process::warn_once(&format!("deleted rows stay beside {place}: {cause}"));
            }
        }
    }

    fn check(&mut self) -> Result<(), Box<dyn Error>> {
        let age = fs::metadata(&self.stamp)?.modified()?.elapsed();
        let is_due = age.is_ok_and(|age| age >= self.interval);
        self.note_unused_stores(is_due)?;
        if !is_due {
            return Ok(());
        }

        let mut stores = Vec::new();
        let mut checkpoints = String::new();
        for name in self.database.list_keyspace_names() {
            let store = open_keyspace(&self.database, &name)?;
            checkpoints.extend(store.get(CHECKPOINT)?.map(|it| BASE64_STANDARD.encode(it)));
            stores.push(store);
        }
        if fs::read_to_string(&self.stamp)? == checkpoints || self.purge(&stores)? {
            fs::write(&self.stamp, checkpoints)?;
        }
        Ok(())
    }

    /// Notes the stores whose tasks run elsewhere, and so miss deletions. With `deletes` those go
    /// that were unused at the last check too. An instance without any task may only be waiting for
    /// its brokers.
    fn note_unused_stores(&mut self, deletes: bool) -> fjall::Result<()> {
        let leases = self.leases.lock().unwrap_or_else(PoisonError::into_inner);
        let is_used = |name: &str| leases.get(name).is_some_and(|it| it.strong_count() > 0);
        let names = self.database.list_keyspace_names();
        let has_tasks = names.iter().any(|name| is_used(name));
        let unused = names.iter().map(ToString::to_string);
        let unused = unused.filter(|name| has_tasks && name != FILLER && !is_used(name));
        let unused = BTreeSet::from_iter(unused);

        for name in unused.intersection(&self.unused).filter(|_| deletes) {
            self.database
                .delete_keyspace(open_keyspace(&self.database, name)?)?;
        }
        self.unused = unused;
        Ok(())
    }

    /// Replaces the journal and all tables. Returns false if the instance stops first.
    fn purge(&self, stores: &[Keyspace]) -> fjall::Result<bool> {
        let filler = open_keyspace(&self.database, FILLER)?;
        let fill = |keys: usize| {
            (0..keys).try_for_each(|_| filler.remove(vec![1; FILLER_KEY_BYTES]))?;
            // A flush also lets go of the versions and files that no reader needs.
            filler.rotate_memtable_and_wait()
        };

        fill(FILLER_KEYS)?;
        for store in stores {
            if self.stopped.try_recv() == Err(TryRecvError::Disconnected) {
                return Ok(false);
            }
            store.rotate_memtable_and_wait()?;
            fill(1)?;
            store.major_compact()?;
        }
        fill(1).map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_protocol::Uuid;

    use crate::StreamsConfig;
    use crate::config::Settings;
    use crate::native::disk::Disk;
    use crate::state::{Batch, Storage as _};

    fn holds(path: &Path, text: &[u8]) -> bool {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.flatten().any(|entry| holds(&entry.path(), text)),
            Err(_) => {
                std::fs::read(path).is_ok_and(|bytes| memchr::memmem::find(&bytes, text).is_some())
            }
        }
    }

    #[test]
    fn replaced_rows_and_those_of_a_task_that_has_left_leave_the_files() {
        let directory = tempfile::tempdir().unwrap();
        let config = StreamsConfig::new("app", "unused:1")
            .set("state.dir", directory.path().display())
            .set("topic.max.compaction.lag.ms", 200);
        let settings = Settings::read(&config.0).unwrap();
        let (disk, _) = Disk::open(&config, &settings, Uuid::from_u128(1)).unwrap();
        let [kept, left] = ["0_0.rows", "0_1.rows"].map(|name| disk.open(name).unwrap().unwrap());
        let secrets: [&[u8]; 3] = [b"Zq81kXw3", b"Vb7Lp0Ty", b"Hn45Rc9J"];
        let writes = [
            (&kept, b"a", Some(secrets[0])),
            (&kept, b"b", Some(secrets[1])),
            (&left, b"c", Some(secrets[2])),
            (&kept, b"a", Some(b"new")),
            (&kept, b"b", None),
        ];
        for (number, (store, key, value)) in writes.into_iter().enumerate() {
            let batch = Batch::from_iter([(&key[..], value)]);
            store.write(batch, number.to_string().into()).unwrap();
        }
        drop(left);

        let is_gone = |_| {
            std::thread::sleep(std::time::Duration::from_millis(100));
            !secrets.iter().any(|text| holds(directory.path(), text))
        };
        assert!((0..1_200).any(is_gone));
        let rows = [b"a", b"b"].map(|key| kept.get(key).unwrap());
        assert_eq!(rows, [Some("new".into()), None]);
    }
}

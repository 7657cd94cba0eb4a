//! Stores in `state.dir`: one LSM database for an instance, a keyspace for each task's store.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use std::{env, fs};

use fjall::Database;
use ottla_protocol::Uuid;

use super::purge::Purger;
use super::rows::{CacheBudget, RowCache, SHARED_BUDGET};
use super::space::KeyspaceBackend;
use crate::config::{Settings, number};
use crate::state::{Backend, Storage};
use crate::{Error, ErrorKind, Result, StreamsConfig};

/// The journal's size limit: the least that the database allows, since a start replays the journal.
const JOURNAL_BYTES: u64 = 64 << 20;

const CACHE_BYTES: &str = "ottla.block.cache.bytes";

/// A lease for each store by name, which is alive while the store is open.
pub(super) type Leases = Mutex<BTreeMap<String, Weak<()>>>;

/// The LSM database that holds an instance's persistent stores.
pub(super) struct Disk {
    _purger: Option<Purger>,
    database: Database,
    row_budget: Arc<CacheBudget>,
    leases: Arc<Leases>,
}

impl Disk {
    /// Opens and locks the database that holds a Streams application's state stores. Also returns
    /// the instance's Streams process id, a UUID that survives restarts. If none is saved yet,
    /// `new_id` becomes that id.
    pub(crate) fn open(
        config: &StreamsConfig,
        settings: &Settings,
        new_id: Uuid,
    ) -> Result<(Self, Uuid)> {
        let root = config
            .0
            .get("state.dir")
            .map_or_else(|| env::temp_dir().join("kafka-streams"), PathBuf::from);
        let directory = root.join(&*settings.application_id).join("ottla");
        let cache_bytes = number(&config.0, CACHE_BYTES, 32 << 20, 0..=i64::MAX);
        let cache_bytes = cache_bytes
            .map_err(|sentence| ErrorKind::Config.because(sentence))?
            .cast_unsigned();
        let failed = |cause: &dyn std::fmt::Display| Error::state(cause).at(directory.display());
        let mut private = fs::DirBuilder::new();
        std::os::unix::fs::DirBuilderExt::mode(private.recursive(true), 0o700);
        fs::create_dir_all(&root)
            .and_then(|()| private.create(&directory))
            .map_err(|cause| failed(&cause))?;

        // Keep the workers few: the first one spins while the others are busy.
        let builder = Database::builder(directory.join("stores"))
            .worker_threads(settings.threads.min(4))
            .cache_size(cache_bytes)
            .max_journaling_size(JOURNAL_BYTES);
        let database = builder.open().map_err(|cause| match cause {
            fjall::Error::Locked => {
                failed(&"another instance uses it: give each its own state.dir")
            }
            cause => failed(&format_args!(
                "{cause}; without this directory the stores are restored"
            )),
        })?;

        let id_file = directory.join("process-id");
        let id = match fs::read_to_string(&id_file)
            .ok()
            .and_then(|text| text.parse().ok())
        {
            Some(id) => id,
            None => fs::write(&id_file, new_id.to_string())
                .map(|()| new_id)
                .map_err(|cause| failed(&cause))?,
        };
        let row_budget = CacheBudget::new(cache_bytes.try_into().unwrap_or(usize::MAX));

        let leases = Arc::<Leases>::default();
        let lag_ms = number(
            &config.0,
            "topic.max.compaction.lag.ms",
            i64::MAX,
            1..=i64::MAX,
        )
        .map_err(|sentence| ErrorKind::Config.because(sentence))?;
        let purger = (lag_ms < i64::MAX).then(|| {
            let interval = Duration::from_millis(lag_ms.cast_unsigned());
            Purger::start(database.clone(), Arc::clone(&leases), &directory, interval)
        });
        Ok((
            Self {
                _purger: purger.transpose().map_err(|cause| failed(&cause))?,
                database,
                row_budget,
                leases,
            },
            id,
        ))
    }

    /// Lets the stores cache their rows in the process's budget, unless the user has set one.
    pub(crate) fn share_row_budget(&mut self, config: &StreamsConfig) {
        if config.0.get(CACHE_BYTES).is_none() {
            self.row_budget = SHARED_BUDGET.clone();
        }
    }
}

impl Storage for Disk {
    fn open(&self, name: &str) -> Result<Option<Arc<dyn Backend>>> {
        let mut leases = self.leases.lock().unwrap_or_else(PoisonError::into_inner);
        if leases
            .get(name)
            .is_some_and(|lease| lease.strong_count() > 0)
        {
            return Ok(None);
        }

        let lease = Arc::new(());
        let rows = RowCache::new(self.row_budget.clone());
        leases.insert(name.to_owned(), Arc::downgrade(&lease));
        Ok(Some(Arc::new(KeyspaceBackend::open(
            &self.database,
            name,
            rows,
            lease,
        )?)))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use fjall::KeyspaceCreateOptions;

    use super::*;
    use crate::native::space::TABLE_WRITES_MIN;
    use crate::state::Batch;

    fn open_in(directory: &tempfile::TempDir, id: u128) -> Result<(Disk, Uuid)> {
        let config =
            StreamsConfig::new("app", "unused:1").set("state.dir", directory.path().display());
        Disk::open(
            &config,
            &Settings::read(&config.0).unwrap(),
            Uuid::from_u128(id),
        )
    }

    fn one(key: &str, value: Option<&str>) -> Batch {
        Batch::from_iter([(key.as_bytes(), value.map(str::as_bytes))])
    }

    /// Enough writes for a table. The first one is overwritten.
    fn many(value: Option<&str>) -> Batch {
        let mut batch = one("1", Some("overwritten"));
        for number in 0..TABLE_WRITES_MIN {
            batch.push((number.to_string().as_bytes(), value.map(str::as_bytes)));
        }
        batch
    }

    fn count(space: &dyn Backend) -> usize {
        space.range((Bound::Unbounded, Bound::Unbounded)).count()
    }

    #[test]
    fn tables_and_batches_keep_their_order_over_a_clear_and_restarts() -> Result {
        let directory = tempfile::tempdir().unwrap();
        let open =
            || Ok::<_, Error>(Storage::open(&open_in(&directory, 1)?.0, "0_0.counts")?.unwrap());
        let space = open()?;
        space.write(one("cleared", Some("x")), "1".into())?;
        space.clear()?;
        space.write(one("1", Some("batch")), "2".into())?;
        assert_eq!(space.get(b"1")?, Some("batch".into()));

        space.write(many(Some("table")), "3".into())?;
        assert_eq!(space.get(b"1")?, Some("table".into()));
        space.write(one("2", None), "4".into())?;
        drop(space);

        let space = open()?;
        assert_eq!(
            (count(&*space), space.checkpoint()?),
            (TABLE_WRITES_MIN - 1, Some("4".into()))
        );
        assert_eq!(
            (space.get(b"1")?, space.get(b"2")?),
            (Some("table".into()), None)
        );

        space.write(many(None), "5".into())?;
        assert_eq!(
            (space.get(b"3")?, space.checkpoint()?),
            (None, Some("5".into()))
        );

        drop(space);

        let space = open()?;
        assert_eq!((count(&*space), space.checkpoint()?), (0, Some("5".into())));
        Ok(())
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_lookup_reads_a_few_blocks_even_if_the_filter_exceeds_the_cache() -> Result {
        const KEYS: u32 = 150_000;
        const LOOKUPS: u32 = 100;
        let bytes_read = || -> u64 {
            let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
            counters
                .lines()
                .find_map(|line| line.strip_prefix("rchar: "))
                .unwrap()
                .parse()
                .unwrap()
        };
        let directory = tempfile::tempdir().unwrap();
        let config = StreamsConfig::new("app", "unused:1")
            .set("state.dir", directory.path().display())
            .set("ottla.block.cache.bytes", 256 << 10);
        let (disk, _) = Disk::open(
            &config,
            &Settings::read(&config.0).unwrap(),
            Uuid::from_u128(1),
        )?;

        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        let mut batch = Batch::default();
        (0..KEYS).for_each(|key| batch.push((&key.to_be_bytes(), Some(b"x"))));
        space.write(batch, "1".into())?;
        space.settle()?;

        let before = bytes_read();
        for key in (0..KEYS).step_by((KEYS / LOOKUPS) as usize) {
            assert_eq!(space.get(&key.to_be_bytes())?, Some("x".into()));
        }

        let each = (bytes_read() - before) / u64::from(LOOKUPS);
        assert!(each < 32 << 10, "a lookup reads {each} bytes");
        Ok(())
    }

    #[test]
    fn no_write_follows_a_table_that_was_lost() -> Result {
        let directory = tempfile::tempdir().unwrap();
        let (disk, _) = open_in(&directory, 1)?;
        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        let keyspace = disk
            .database
            .keyspace("0_0.counts", KeyspaceCreateOptions::default)
            .unwrap();
        fs::remove_dir(keyspace.path().join("tables")).unwrap();
        space.write(many(Some("x")), "1".into())?;
        assert!(space.settle().is_err());
        assert!(space.write(one("a", None), "2".into()).is_err());

        drop(space);
        assert_eq!(
            Storage::open(&disk, "0_0.counts")?.unwrap().checkpoint()?,
            None
        );
        Ok(())
    }

    #[test]
    fn a_store_that_an_earlier_version_has_cleared_loses_no_writes() -> Result {
        let directory = tempfile::tempdir().unwrap();
        let (disk, _) = open_in(&directory, 1)?;
        disk.database
            .keyspace("0_0.counts", KeyspaceCreateOptions::default)
            .unwrap()
            .clear()
            .unwrap();

        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        space.write(many(Some("x")), "1".into())?;
        drop((space, disk));
        let space = Storage::open(&open_in(&directory, 1)?.0, "0_0.counts")?.unwrap();
        assert_eq!(count(&*space), TABLE_WRITES_MIN);
        Ok(())
    }

    #[test]
    fn a_directory_has_one_user_and_keeps_its_writes() -> Result {
        let directory = tempfile::tempdir().unwrap();
        let open = |id| open_in(&directory, id);
        let (disk, first_id) = open(1)?;
        assert!(open(2).is_err_and(|error| error.to_string().contains("its own state.dir")));
        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        assert!(Storage::open(&disk, "0_0.counts")?.is_none());

        space.write(one("old", Some("x")), "1".into())?;
        assert_eq!(space.get(b"old")?, Some("x".into()));
        space.clear()?;
        assert_eq!((space.get(b"old")?, space.get(b"")?), (None, None));
        space.write(one("", Some("y")), "2".into())?;
        assert_eq!(space.get(b"")?, Some("y".into()));
        assert_eq!(space.get(&[0; 70_000])?, None);

        drop((space, disk));

        let (disk, id) = open(3)?;
        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        let entries: Vec<_> = space
            .range((Bound::Unbounded, Bound::Unbounded))
            .collect::<Result<_>>()?;
        assert_eq!(
            (id, entries, space.checkpoint()?),
            (first_id, vec![("".into(), "y".into())], Some("2".into()))
        );
        Ok(())
    }
}

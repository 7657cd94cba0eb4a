//! Checks one replica's directory: its file names, leader epochs and producer snapshots.

use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::checkpoint::parse_epochs;
use ottla_log::file_names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, INDEX_SUFFIX, LEADER_EPOCH_CHECKPOINT, LOG_SUFFIX,
    PARTITION_METADATA, SNAPSHOT_SUFFIX, SWAP_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX,
    offset_of, with_offset,
};
use ottla_log::producer_snapshot;
use ottla_node::quorum::{METADATA_DIR, checkpoint::SnapshotId, quorum_state};
use ottla_node::zookeeper;
use ottla_record::Batch;

use super::report::{FileLocation, Report};
use super::segment::{ScanState, Segments};
use super::{CheckContext, LogStore};

/// Called for every intact batch, with its path and position.
pub(super) type OnBatch<'a> = &'a mut dyn FnMut(&mut Report<'_>, &str, u64, &Batch);

/// A replica's directory to check, with its recovery point, whether the last shutdown was clean,
/// and whether compaction may have left gaps.
#[derive(Clone, Debug)]
pub(super) struct ReplicaDirectory {
    pub(super) dir: String,
    /// The last shutdown was clean.
    pub(super) clean: bool,
    /// Recovery trusts the data below this offset.
    pub(super) recovery_point: i64,
    /// Compaction may have removed records.
    pub(super) may_have_gaps: bool,
}

/// The range of offsets in a log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// The base offset of the first segment.
    pub(super) base_offset: i64,
    pub(super) log_end_offset: i64,
}

/// The segment, index and snapshot files found in a partition's directory, by the offsets in their
/// names.
#[derive(Debug, Default)]
struct Files {
    logs: BTreeSet<i64>,
    /// The base offset and suffix of each index file.
    indexes: BTreeSet<(i64, &'static str)>,
    snapshots: Vec<i64>,
}

impl ReplicaDirectory {
    /// Returns whether this is the directory of the metadata log.
    pub(super) fn is_metadata(&self) -> bool {
        self.dir.ends_with(&format!("/{METADATA_DIR}"))
    }

    /// Checks a replica's segments, indexes, leader epochs and producer snapshots. Returns the
    /// log's range of offsets, or `None` if that cannot be determined.
    pub(super) fn check<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        on_batch: OnBatch<'_>,
    ) -> Option<Extent> {
        run.report.partitions = run.report.partitions.saturating_add(1);
        let files = self.files(run)?;
        let epochs = self.epochs(run);
        let mut walk = ScanState::new(epochs.as_deref().unwrap_or_default());
        let segments = Segments {
            place: self,
            indexes: &files.indexes,
        };
        let mut bases = files.logs.iter().copied().peekable();
        while let Some(base_offset) = bases.next() {
            segments.check(run, base_offset, bases.peek().copied(), &mut walk, on_batch);
        }

        let Some(base_offset) = files.logs.first().copied() else {
            run.report.fault_or_note(
                !self.clean,
                &self.dir,
                FileLocation::Whole,
                "there is no segment",
            );
            return None;
        };

        let extent = Extent {
            base_offset,
            log_end_offset: walk.next_offset?,
        };
        self.check_epochs(run, &epochs.unwrap_or_default(), extent);
        for offset in files.snapshots {
            self.check_producer_snapshot(run, offset, extent);
        }
        Some(extent)
    }

    /// Lists the replica's files by kind, and notes leftovers and indexes without a segment.
    /// Returns `None` if the directory is unreadable.
    fn files<S: LogStore>(&self, run: &mut CheckContext<'_, S>) -> Option<Files> {
        let entries = match run.store.list(&self.dir) {
            Ok(entries) => entries,
            Err(error) => {
                run.report.unreadable(&self.dir, &error);
                return None;
            }
        };
        let mut files = Files::default();

        for entry in entries {
            let name = entry.name.as_str();
            if let Some(base_offset) = offset_of(name, LOG_SUFFIX) {
                files.logs.insert(base_offset);
            } else if let Some(offset) = offset_of(name, SNAPSHOT_SUFFIX) {
                files.snapshots.push(offset);
            } else if let Some(index) = [INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX]
                .into_iter()
                .find_map(|suffix| Some((offset_of(name, suffix)?, suffix)))
            {
                files.indexes.insert(index);
            } else if let Some(what) = self.stray_file_reason(name) {
                run.report
                    .note(&format!("{}/{name}", self.dir), FileLocation::Whole, what);
            }
        }

        for (base_offset, suffix) in files
            .indexes
            .iter()
            .filter(|(base, _)| !files.logs.contains(base))
        {
            let path = format!("{}/{}", self.dir, with_offset(*base_offset, suffix));
            run.report.note(
                &path,
                FileLocation::Whole,
                "there is no segment for this index",
            );
        }
        Some(files)
    }

    /// Explains why a stray file is in a replica's directory, such as an unfinished deletion.
    /// Returns `None` for a checkpoint or metadata file that belongs there.
    fn stray_file_reason(&self, name: &str) -> Option<&'static str> {
        let is_of_every_log = [LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA].contains(&name);
        let is_of_quorum = [quorum_state::FILE, zookeeper::DIR].contains(&name)
            || SnapshotId::parse(name).is_some();
        if is_of_every_log || (self.is_metadata() && is_of_quorum) {
            return None;
        }

        let leftovers = [
            (DELETED_SUFFIX, "a deletion was not finished"),
            (CLEANED_SUFFIX, "the cleaner had not finished it"),
            (SWAP_SUFFIX, "the cleaner had not put it in its place"),
            (".tmp", "it was being written"),
            (".part", "it was being written"),
        ];
        let found = leftovers
            .into_iter()
            .find(|(suffix, _)| name.ends_with(suffix));
        let unknown = (!name.starts_with(".ottla_")).then_some("not a file of a log");
        found.map(|(_, what)| what).or(unknown)
    }

    /// Reads the leader epoch checkpoint as pairs of epoch and start offset, or returns `None` if
    /// it is missing or unusable.
    fn epochs<S: LogStore>(&self, run: &mut CheckContext<'_, S>) -> Option<Vec<(i32, i64)>> {
        let path = format!("{}/{LEADER_EPOCH_CHECKPOINT}", self.dir);
        let bytes = run.read_whole_file(&path)?;
        if bytes.is_empty() {
            return Some(Vec::new());
        }

        match parse_epochs(&bytes) {
            Ok(epochs) => Some(epochs),
            Err(error) => {
                run.report.fault_or_note(
                    !self.clean,
                    &path,
                    FileLocation::Line(error.line),
                    error.reason,
                );
                None
            }
        }
    }

    /// Checks that the leader epochs ascend, and that none starts past the log end offset.
    fn check_epochs<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        epochs: &[(i32, i64)],
        extent: Extent,
    ) {
        let path = format!("{}/{LEADER_EPOCH_CHECKPOINT}", self.dir);
        let mended = !self.clean;
        let mut before: Option<(i32, i64)> = None;
        // Two lines come before the entries.
        for (line, &(epoch, start_offset)) in (3..).zip(epochs) {
            if before.is_some_and(|before| before.0 >= epoch || before.1 >= start_offset) {
                let what = format_args!(
                    "epoch {epoch} from offset {start_offset} does not come after the one before"
                );
                run.report
                    .fault_or_note(mended, &path, FileLocation::Line(line), what);
            }

            if start_offset > extent.log_end_offset {
                let what = format_args!(
                    "epoch {epoch} begins with offset {start_offset}, and the log ends with {}",
                    extent.log_end_offset
                );
                run.report
                    .fault_or_note(mended, &path, FileLocation::Line(line), what);
            }
            before = Some((epoch, start_offset));
        }
    }

    /// Checks that the producer snapshot at `offset` can be parsed and refers only to earlier
    /// offsets.
    fn check_producer_snapshot<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        offset: i64,
        extent: Extent,
    ) {
        let path = format!("{}/{}", self.dir, with_offset(offset, SNAPSHOT_SUFFIX));
        let Some(bytes) = run.read_whole_file(&path) else {
            return;
        };
        if offset > extent.log_end_offset {
            let what = format_args!("the log ends with {}", extent.log_end_offset);
            run.report.note(&path, FileLocation::Whole, what);
        }

        let producers = match producer_snapshot::read(&bytes) {
            Ok(producers) => producers,
            Err(error) => {
                return run
                    .report
                    .fault_or_note(!self.clean, &path, FileLocation::Byte(0), error);
            }
        };
        let mut seen = BTreeMap::new();

        for (position, (producer_id, producer)) in producer_snapshot::positions().zip(producers) {
            let last = producer
                .batches
                .back()
                .map_or(-1, |batch| batch.last_offset);
            let first = producer.current_txn_first_offset.unwrap_or(-1);
            let newest = last.max(first);
            if newest >= offset {
                let what = format_args!(
                    "producer {producer_id} has written offset {newest}, which comes later"
                );
                run.report.fault(&path, FileLocation::Byte(position), what);
            }

            if seen
                .insert(producer_id, last)
                .is_some_and(|earlier| earlier >= last)
            {
                let what = format_args!("producer {producer_id} is in it twice");
                run.report.fault(&path, FileLocation::Byte(position), what);
            }
        }
    }
}

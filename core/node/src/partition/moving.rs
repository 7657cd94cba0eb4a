//! A replica on its way to another log directory of this node (KIP-113).

use ottla_base::ids::LogDirId;
use ottla_log::{FlushScope, Log, LogError, LogStore, file_names, partition_metadata};
use ottla_protocol::Uuid;

use super::{Partition, dir};
use crate::config::BrokerConfig;
use crate::effect::{Cx, SyncTarget};
use crate::partition::log_dir;
use crate::partition::log_dir::Told;

/// The copy that is to take a log's place.
#[derive(Clone, Debug)]
pub struct Moving<S: LogStore> {
    log_dir: LogDirId,
    log: Log<S>,
    /// Of the log that is copied.
    generation: u32,
}

/// How far a copy has come.
#[derive(Clone, Debug)]
pub enum Moved<S: LogStore> {
    /// So many bytes were copied, and there may be more.
    Copied(u64),
    /// What it has is to be made durable, then [`Moving::synced`].
    Sync(Vec<SyncTarget<S>>, (i64, u32)),
    /// It has taken the log's place. What was there, at this path, can go once `entry` is synced.
    Done { before: String, entry: SyncTarget<S> },
}

impl<S: LogStore> Moving<S> {
    /// The directory that the replica moves to.
    pub fn log_dir(&self) -> LogDirId {
        self.log_dir
    }

    /// Where the copy is.
    pub fn dir(&self) -> &str {
        self.log.dir()
    }

    /// Bytes that it has.
    pub fn size(&self) -> u64 {
        self.log.size()
    }

    pub fn log_end_offset(&self) -> i64 {
        self.log.log_end_offset()
    }

    /// What [`Moved::Sync`] asked for is durable.
    pub fn synced(&mut self, (up_to, generation): (i64, u32)) {
        self.log.flushed_up_to(up_to, generation);
    }

    /// A log operation on the copy failed: its directory is told, if that is the directory's
    /// affair.
    fn failed(&self, cx: &mut Cx<'_, S, impl Told>, error: &LogError) -> String {
        if let LogError::Store(error) = error {
            log_dir::refused(cx, self.log_dir, error);
        }
        format!("{}: {error}", self.log.dir())
    }
}

impl<S: LogStore> Partition<S> {
    /// Begins to copy the log to another directory. The error is a sentence for the log.
    pub fn start_moving(
        &self,
        cx: &mut Cx<'_, S, impl Told>,
        broker: &BrokerConfig,
        log_dir: LogDirId,
        unique: Uuid,
    ) -> Result<Moving<S>, String> {
        let parent = broker.log_dirs.get(usize::from(log_dir.0)).ok_or("there is no such log directory")?;
        let name = file_names::future_dir(&self.name.topic, self.name.partition, unique);
        let path = format!("{parent}/{name}");
        let begun = self.log.begin_copy(cx.store, cx.now, path.clone()).and_then(|log| {
            partition_metadata::write(cx.store, &path, self.id.topic_id)?;
            Ok(log)
        });
        match begun {
            Ok(log) => Ok(Moving { log_dir, log, generation: self.log.generation() }),
            Err(error) => {
                if let LogError::Store(error) = &error {
                    log_dir::refused(cx, log_dir, error);
                }
                Err(format!("{path}: {error}"))
            }
        }
    }

    /// Copies on, about `bytes_max` bytes; once the copy has everything, and on the disk whatever
    /// of this log is, it takes its place.
    pub fn step_moving(
        &mut self,
        cx: &mut Cx<'_, S, impl Told>,
        broker: &BrokerConfig,
        moving: &mut Moving<S>,
        bytes_max: u64,
    ) -> Result<Moved<S>, String> {
        if moving.generation != self.log.generation() {
            // Records that were copied may be gone from the log.
            moving.generation = self.log.generation();
            let start = self.log.log_start_offset();
            let emptied = moving.log.truncate_fully_and_start_at(cx.store, cx.now, start);
            emptied.map_err(|error| moving.failed(cx, &error))?;
        }
        let copied = match moving.log.copy(cx.store, cx.now, &mut self.log, bytes_max) {
            Err(error) if self.log.suspect(&error) => {
                self.maybe_begin_repair(cx.now.monotonic);
                return Ok(Moved::Copied(0));
            }
            copied => copied.map_err(|error| moving.failed(cx, &error))?,
        };
        if copied > 0 || moving.log_end_offset() < self.log.log_end_offset() {
            return Ok(Moved::Copied(copied));
        }
        let durable = if self.syncs_first { self.log.log_end_offset() } else { self.log.recovery_point() };
        if moving.log.recovery_point() < durable {
            let plan = moving.log.plan_flush(cx.store, cx.now, FlushScope::All);
            let plan = plan.map_err(|error| moving.failed(cx, &error))?;
            let reached = (plan.up_to, plan.generation());
            let files = plan.files.into_iter().map(SyncTarget::File);
            let directories = plan.directories.into_iter().map(SyncTarget::Directory);
            return Ok(Moved::Sync(files.chain(directories).collect(), reached));
        }
        let path = dir(broker, moving.log_dir, &self.name).ok_or("there is no such log directory")?;
        if let Err(error) = cx.store.rename(moving.log.dir(), &path) {
            return Err(moving.failed(cx, &error.into()));
        }
        self.log.trade_places(&mut moving.log, path.clone());
        self.log_dir = moving.log_dir;
        self.hint = None;
        let parent = path.rsplit_once('/').map_or(".", |(parent, _)| parent);
        Ok(Moved::Done {
            before: moving.log.dir().to_owned(),
            entry: SyncTarget::Directory(parent.to_owned()),
        })
    }
}

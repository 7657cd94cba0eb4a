//! Moves a replica to another log directory of this node (KIP-113).

use ottla_base::ids::LogDirId;
use ottla_log::{FlushScope, Log, LogError, LogStore, file_names, partition_metadata};
use ottla_protocol::Uuid;

use super::{Partition, dir};
use crate::config::BrokerConfig;
use crate::effect::{Cx, SyncTarget};
use crate::partition::log_dir;
use crate::partition::log_dir::PartitionMessage;

/// A future replica: the copy in another log directory that will replace the current log.
#[derive(Clone, Debug)]
pub struct Moving<S: LogStore> {
    log_dir: LogDirId,
    log: Log<S>,
    /// The source log's generation. If it changes, the copy starts again.
    generation: u32,
}

/// The outcome of one step of a move between log directories.
#[derive(Clone, Debug)]
pub enum Moved<S: LogStore> {
    /// This many bytes were copied, and more may remain.
    Copied(u64),
    /// The copy must be synced; then call [`Moving::synced`].
    Sync(Vec<SyncTarget<S>>, (i64, u32)),
    /// The copy has replaced the log. The old directory, `before`, may be removed once `entry` is
    /// synced.
    Done {
        before: String,
        entry: SyncTarget<S>,
    },
}

impl<S: LogStore> Moving<S> {
    /// The directory that the replica moves to.
    pub fn log_dir(&self) -> LogDirId {
        self.log_dir
    }

    /// Returns the path of the replica's copy in the log directory that it is moving to.
    pub fn dir(&self) -> &str {
        self.log.dir()
    }

    /// Returns the current size in bytes of the replica's copy in the log directory that it is
    /// moving to.
    pub fn size(&self) -> u64 {
        self.log.size()
    }

    /// Returns the log end offset of the copy in the destination log directory.
    pub fn log_end_offset(&self) -> i64 {
        self.log.log_end_offset()
    }

    /// Records that the replica's copy in its new log directory is durable up to the offset
    /// `up_to`. This completes the sync requested by [`Moved::Sync`].
    pub fn synced(&mut self, (up_to, generation): (i64, u32)) {
        self.log.flushed_up_to(up_to, generation);
    }

    /// Returns the message for an error in copying a replica to another log directory. A storage
    /// error that affects that whole directory is also reported to the node.
    fn report_copy_error(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        error: &LogError,
    ) -> String {
        if let LogError::Store(error) = error {
            log_dir::refused(cx, self.log_dir, error);
        }
        format!("{}: {error}", self.log.dir())
    }
}

impl<S: LogStore> Partition<S> {
    /// Starts moving this replica to the broker's log directory `log_dir`, by creating a future log
    /// there. `unique` makes the name of the new partition directory unique. The error is a message
    /// for the operator.
    pub(crate) fn start_moving(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        broker: &BrokerConfig,
        log_dir: LogDirId,
        unique: Uuid,
    ) -> Result<Moving<S>, String> {
        let parent = broker
            .log_dirs
            .get(usize::from(log_dir.0))
            .ok_or("there is no such log directory")?;
        let name = file_names::future_dir(&self.name.topic, self.name.partition, unique);
        let path = format!("{parent}/{name}");
        let begun = self
            .log
            .begin_copy(cx.store, cx.now, path.clone())
            .and_then(|log| {
                partition_metadata::write(cx.store, &path, self.id.topic_id)?;
                Ok(log)
            });

        match begun {
            Ok(log) => Ok(Moving {
                log_dir,
                log,
                generation: self.log.generation(),
            }),
            Err(error) => {
                if let LogError::Store(error) = &error {
                    log_dir::refused(cx, log_dir, error);
                }
                Err(format!("{path}: {error}"))
            }
        }
    }

    /// Copies about `bytes_max` more bytes of a replica that is moving to another log directory.
    /// The copy replaces the log once it is complete and synced at least as far as the log is.
    pub(crate) fn step_moving(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        broker: &BrokerConfig,
        moving: &mut Moving<S>,
        bytes_max: u64,
    ) -> Result<Moved<S>, String> {
        if moving.generation != self.log.generation() {
            // Records that were copied may be gone from the log.
            moving.generation = self.log.generation();
            let start = self.log.log_start_offset();
            let emptied = moving
                .log
                .truncate_fully_and_start_at(cx.store, cx.now, start);
            emptied.map_err(|error| moving.report_copy_error(cx, &error))?;
        }

        let copied = match moving.log.copy(cx.store, cx.now, &mut self.log, bytes_max) {
            Err(error) if self.log.suspect(&error) => {
                self.maybe_begin_repair(cx.now.monotonic);
                return Ok(Moved::Copied(0));
            }
            copied => copied.map_err(|error| moving.report_copy_error(cx, &error))?,
        };
        if copied > 0
            || moving.log_end_offset() < self.log.log_end_offset()
            || self.journaled_segment().is_some()
        {
            return Ok(Moved::Copied(copied));
        }

        let durable = if self.syncs_first {
            self.log.log_end_offset()
        } else {
            self.log.recovery_point()
        };
        if moving.log.recovery_point() < durable {
            let plan = moving.log.plan_flush(cx.store, cx.now, FlushScope::All);
            let plan = plan.map_err(|error| moving.report_copy_error(cx, &error))?;
            let reached = (plan.up_to, plan.generation());
            let files = plan.files.into_iter().map(SyncTarget::File);
            let directories = plan.directories.into_iter().map(SyncTarget::Directory);
            return Ok(Moved::Sync(files.chain(directories).collect(), reached));
        }

        let path =
            dir(broker, moving.log_dir, &self.name).ok_or("there is no such log directory")?;
        if let Err(error) = cx.store.rename(moving.log.dir(), &path) {
            return Err(moving.report_copy_error(cx, &error.into()));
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

//! A shard's problems, which `ottla status`, the console and the metrics all report.

use crate::trace::TraceEvent;
use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_client::health::{DAMAGE, FULL_DISK, NOT_SERVING, STALLED_DISK, STORE};
use ottla_log::LogStore;

use super::{Shard, folders};
use crate::broker::log_dirs::LogDirState;
use crate::broker::openings::name_of;
use crate::machine::Cx;
use crate::partition::Partition;

impl<S: LogStore> Shard<S> {
    /// Returns the shard's health problems, such as stalled disks and damaged records, each as a
    /// keyword and a message for the operator. Several shards may report the same one.
    pub(super) fn problems(&self, store: &S) -> Vec<(&'static str, String)> {
        let broker = self.config.node_id;
        let stalled = self
            .stalled
            .iter()
            .filter_map(|log_dir| self.config.log_dirs.get(usize::from(log_dir.0)));
        let mut problems = Vec::from_iter(stalled.map(|path| {
            (
                STALLED_DISK,
                format!("The log directory {path} of broker {broker} has stalled."),
            )
        }));
        for failure in self.tiering.failures() {
            problems.push((
                STORE,
                format!("Tiered storage fails on broker {broker}: {failure}."),
            ));
        }

        for (log_dir, state) in &self.log_dirs {
            if *state == LogDirState::Full
                && let Some(path) = self.config.log_dirs.get(usize::from(log_dir.0))
            {
                let sentence = format!(
                    "The disk of {path} on broker {broker} is full, and takes no writes. Make room: enlarge it, delete records or lower a retention. See \"Full disks\" in docs/disks.md."
                );
                problems.push((FULL_DISK, sentence));
            }
        }

        let not_serving = |name: &TopicPartition, reason: &dyn std::fmt::Display| {
            (
                NOT_SERVING,
                format!("{name} does not serve on broker {broker}: {reason}."),
            )
        };
        for (id, reason) in &self.open_errors {
            problems
                .extend(name_of(&self.published.image, *id).map(|name| not_serving(&name, reason)));
        }

        for partition in self.partitions() {
            if self.has_lost_folder(store, partition) {
                let reason = folders::gone(partition.log().dir());
                problems.push(not_serving(partition.name(), &reason));
            } else if let Some(reason) = partition.failure() {
                problems.push(not_serving(partition.name(), &reason));
            }

            if partition.log().is_tiered() && !self.config.remote_log_storage_system_enable {
                let topic = &partition.name().topic;
                let sentence = format!(
                    "{topic} is tiered, but broker {broker} has no store. Set ottla.remote.storage."
                );
                problems.push((STORE, sentence));
            }

            for (offsets, has_no_copy) in partition.damaged_offsets() {
                let outlook = if has_no_copy {
                    "No replica has a sound copy: see \"Corrupt records\" in docs/disks.md."
                } else {
                    "They will be copied from another replica."
                };
                let first = offsets.start;
                let last = offsets.end - 1;
                let name = partition.name();
                let sentence = format!(
                    "The offsets {first} to {last} of {name} are damaged on broker {broker}."
                );
                problems.push((DAMAGE, format!("{sentence} {outlook}")));
            }
        }
        problems
    }

    /// Tells whether an idle replica's folder was deleted by hand. Its next write would fail it.
    fn has_lost_folder(&self, store: &S, partition: &Partition<S>) -> bool {
        let log_dir = partition.log_dir();
        // A store without times has none for the log directory either.
        !self.stalled.contains(&log_dir)
            && partition.lacks_files(store)
            && self
                .config
                .log_dirs
                .get(usize::from(log_dir.0))
                .is_some_and(|path| store.modified_ms(path).is_some())
    }

    /// Logs why a replica could not be opened or created, and keeps that among the problems.
    pub(super) fn report_open_error(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        name: &TopicPartition,
        reason: String,
    ) {
        self.open_errors.insert(id, reason.clone());
        cx.traces.fault(TraceEvent::StorageFailed {
            path: name.to_string(),
            reason,
        });
    }
}

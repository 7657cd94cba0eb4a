//! A shard's problems, which `ottla status`, the console and the metrics all report.

use ottla_client::health::{DAMAGE, STALLED_DISK, STORE};
use ottla_log::LogStore;

use super::Shard;

impl<S: LogStore> Shard<S> {
    /// Returns the shard's health problems, such as stalled disks and damaged records, each as a
    /// keyword and a message for the operator. Several shards may report the same one.
    pub(super) fn problems(&self) -> Vec<(&'static str, String)> {
        let broker = self.config.node_id;
        let stalled =
            self.stalled.iter().filter_map(|log_dir| self.config.log_dirs.get(usize::from(log_dir.0)));
        let mut problems =
            Vec::from_iter(stalled.map(|path| {
                (STALLED_DISK, format!("The log directory {path} of broker {broker} has stalled."))
            }));
        for failure in self.tiering.failures() {
            problems.push((STORE, format!("Tiered storage fails on broker {broker}: {failure}.")));
        }
        for partition in self.partitions() {
            for (offsets, has_no_copy) in partition.damaged_offsets() {
                let outlook = match has_no_copy {
                    true => "No replica has a sound copy: see \"Damaged records\" in docs/disks.md.",
                    false => "They will be copied from another replica.",
                };
                let (first, last, name) = (offsets.start, offsets.end - 1, partition.name());
                let sentence =
                    format!("The offsets {first} to {last} of {name} are damaged on broker {broker}.");
                problems.push((DAMAGE, format!("{sentence} {outlook}")));
            }
        }
        problems
    }
}

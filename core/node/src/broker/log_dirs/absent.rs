//! Replicas that were on this broker, and whose folder a start did not find.
//!
//! The controller assigns a replica before its folder exists, so the metadata alone does not tell a
//! lost replica from a new one. Their traces in the log directories do.

use ottla_base::ids::{LogDirId, TopicPartition};
use ottla_base::tree::BTreeMap;
use ottla_protocol::Uuid;

use super::Checkpoints;
use crate::config::BrokerConfig;
use crate::quorum::{LOST_KEY, is_loss_accepted};

/// The replicas whose folders were missing at startup, although there is evidence that they
/// existed. The evidence is an entry in a checkpoint file, or a folder renamed with the suffix
/// `-stray`.
#[derive(Clone, Debug, Default)]
pub(super) struct MissingReplicas {
    /// The partitions that a directory's checkpoints show to have records, with their topic's id
    /// once the metadata is known.
    pub(crate) checkpointed: BTreeMap<TopicPartition, (Option<Uuid>, LogDirId)>,
    /// The paths of `-stray` folders, by topic id and partition.
    pub strays: BTreeMap<(Uuid, i32), String>,
}

/// A replica that was on this broker, and whose folder is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::broker) struct ReplicaLoss {
    /// The cause of the loss, as a message for the operator.
    pub cause: String,
    /// Whether the operator has declared the records lost.
    pub(crate) is_given_up: bool,
    /// The value of [`LOST_KEY`] that declares the records lost.
    entry: String,
}

impl ReplicaLoss {
    /// Returns a message that says why the replica is offline, and what the operator can do.
    pub(crate) fn advice(&self, replicas: usize) -> String {
        // `ottla recover` sees one node, and so cannot know that other replicas are gone too.
        let if_lost = if replicas > 1 {
            "all replicas are gone for good,"
        } else {
            "it is gone for good, run ottla recover, or"
        };
        format!(
            "{}. Restore it and start again, or wait for another replica to lead. If {if_lost} \
             set {LOST_KEY}={}: without another replica it then begins again at offset 0",
            self.cause, self.entry
        )
    }
}

impl Checkpoints {
    /// Tells whether the partition is listed in a log directory's checkpoint files although its own
    /// directory is missing from the disk.
    pub(in crate::broker) fn is_checkpointed_only(&self, name: &TopicPartition) -> bool {
        self.absent.checkpointed.contains_key(name)
    }

    /// Explains why a replica assigned to this broker has no folder on disk. Either the log
    /// directory is missing, the folder was renamed to `-stray`, or the files are gone. Returns
    /// `None` if nothing shows that the replica was ever here, so it is new.
    pub(in crate::broker) fn explain_loss(
        &self,
        config: &BrokerConfig,
        name: &TopicPartition,
        topic_id: Uuid,
        assigned: Option<Uuid>,
    ) -> Option<ReplicaLoss> {
        let checkpointed = self
            .absent
            .checkpointed
            .get(name)
            .filter(|(id, _)| *id == Some(topic_id));
        let is_unknown = |id: &Uuid| self.ids.iter().all(|own| own.is_some_and(|own| own != *id));
        let (cause, entry) = if let Some(id) = assigned.filter(is_unknown) {
            (
                format!("its log directory, with directory.id {id}, is missing"),
                id.to_string(),
            )
        } else if let Some(path) = self.absent.strays.get(&(topic_id, name.partition)) {
            (
                format!("its folder was set aside as {path}"),
                name.to_string(),
            )
        } else {
            let (_, log_dir) = checkpointed?;
            (
                format!(
                    "its files are gone from {}",
                    config.log_dirs.get(usize::from(log_dir.0))?
                ),
                name.to_string(),
            )
        };

        Some(ReplicaLoss {
            cause,
            is_given_up: is_loss_accepted(config, &entry),
            entry,
        })
    }
}

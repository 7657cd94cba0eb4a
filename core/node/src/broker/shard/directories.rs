//! Which directories a shard's replicas are in, and which it leaves to others (KIP-858).

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_log::LogStore;
use ottla_planted::Mutation;

use super::Shard;
use crate::broker::log_dirs::{LogDirState, LogDirsEvent};
use crate::broker::openings::name_of;
use crate::broker::{LifecycleEvent, Message};
use crate::machine::Cx;
use crate::metadata::topics::{DIRECTORY_LOST, NO_LEADER};
use crate::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration};
use crate::quorum::is_loss_accepted;

impl<S: LogStore> Shard<S> {
    /// Decides whether a replica that is missing from disk may be created empty, and reports any
    /// loss of records. A replica that had records may be recreated only if another broker leads
    /// the partition or the operator has accepted the loss. An empty leader would reuse offsets and
    /// make its followers truncate their logs.
    pub(super) fn may_create(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        name: &TopicPartition,
        registration: &PartitionRegistration,
    ) -> bool {
        let me = self.config.node_id;
        let assigned = registration.directory_of(me);
        let loss = self
            .checkpoints
            .explain_loss(&self.config, name, id.topic_id, assigned);
        if cx.traces.planted().is(Mutation::MissingDirectoryReplaced) {
            return true;
        }
        let Some(loss) = loss else {
            return true;
        };

        let path = name.to_string();
        let has_source = ![me, NO_LEADER].contains(&registration.leader);
        let is_sole_replica = registration.replicas == [me];
        // The operator's `*` accepts the loss of every partition that has no other replica.
        let is_accepted =
            loss.is_given_up || (is_sole_replica && is_loss_accepted(&self.config, "*"));
        if has_source || is_accepted {
            let next = if has_source {
                "it is copied from its leader"
            } else {
                "it begins again at offset 0, or after its tiered end"
            };
            cx.traces.fault(TraceEvent::RecordsMayBeMissing {
                path,
                reason: format!("{}; {next}", loss.cause),
            });
            self.missing.remove(&id);
            self.forget_missing(cx, name.clone());
            return true;
        }

        if self.missing.insert(id, name.clone()).is_none() {
            self.report_open_error(cx, id, name, loss.advice(registration.replicas.len()));
        }

        // A leader that reports its directory as lost is replaced by another replica.
        if registration.leader == me && registration.replicas.len() > 1 && assigned.is_some() {
            cx.effects.tell(Message::Lifecycle(LifecycleEvent::Placed(
                id,
                DIRECTORY_LOST,
            )));
        }
        false
    }

    /// Removes from the checkpoints a replica whose directory is missing.
    pub(super) fn forget_missing(&mut self, cx: &mut Cx<'_, S>, name: TopicPartition) {
        if self.checkpoints.is_checkpointed_only(&name) {
            Arc::make_mut(&mut self.checkpoints).forget(&name);
            cx.effects
                .tell(Message::LogDirs(LogDirsEvent::Removed(name)));
        }
    }

    /// Reports a replica's log directory to the controller, if the metadata differs. Offline
    /// directories are reported by heartbeats instead.
    ///
    /// A replica whose directory is full, or whose log is broken or damaged, is reported as lost
    /// while others are in sync. The controller then elects one of those, and keeps this one out of
    /// the ISR until it reports its directory again.
    pub(super) fn report_directory(
        &mut self,
        cx: &mut Cx<'_, S>,
        image: &MetadataImage,
        id: TopicIdPartition,
        name: &TopicPartition,
        registration: &PartitionRegistration,
    ) {
        let me = self.config.node_id;
        let known = registration.directory(me);
        if known.is_none() || !image.features.metadata_version().has_directories() {
            return;
        }

        let place = match self.partitions.get(&id) {
            Some(partition) => Some((partition.log_dir(), partition.failure().is_some())),
            None if self.checkpoints.has(name, id.topic_id) => {
                let place = self.checkpoints.of(name, id.topic_id, None);
                place.map(|place| (place.log_dir, self.openings.has_failed(id)))
            }
            None => None,
        };
        let Some((log_dir, has_failed)) = place else {
            return;
        };

        let state = self
            .log_dirs
            .get(&log_dir)
            .copied()
            .unwrap_or(LogDirState::Online);
        let (false, Some(actual)) = (
            self.checkpoints.is_offline(log_dir),
            self.checkpoints.directory_id(log_dir),
        ) else {
            return;
        };

        let is_damaged = self
            .partitions
            .get(&id)
            .is_some_and(|partition| partition.is_unfit_to_lead());
        let is_unable = has_failed || is_damaged || state != LogDirState::Online;
        let has_lead = registration.leader != NO_LEADER;
        let others_have_it = has_lead && registration.isr.iter().any(|member| *member != me);

        // A damaged replica goes on fetching, so it would join the ISR.
        let is_counted_on =
            is_damaged || registration.isr.contains(&me) || known == Some(DIRECTORY_LOST);
        let is_left = is_unable && others_have_it && is_counted_on;
        let directory = if is_left { DIRECTORY_LOST } else { actual };

        // A partition that this broker gave up as its last replica has no leader. Reporting the
        // directory again makes the controller elect one. After a crash the broker is only the last
        // known leader, which counts if its log has survived, or no other replica exists.
        let was_last = registration.last_known_elr.first() == Some(&me)
            && (self.checkpoints.has(name, id.topic_id) || registration.replicas == [me]);
        let is_stuck = !is_left
            && known == Some(actual)
            && !has_lead
            && image.broker(me).is_some_and(BrokerRegistration::is_active)
            && (registration.isr.contains(&me) || registration.elr.contains(&me) || was_last);
        if known != Some(directory) || is_stuck {
            cx.effects
                .tell(Message::Lifecycle(LifecycleEvent::Placed(id, directory)));
        }
    }

    /// Tells the controller which log directory holds a replica, unless the cluster metadata
    /// already names that directory.
    pub(super) fn report_directory_of(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let published = self.published.clone();
        let registration = published.image.partition(id.topic_id, id.partition);
        if let (Some(name), Some(registration)) = (name_of(&published.image, id), registration) {
            self.report_directory(cx, &published.image, id, &name, registration);
        }
    }

    /// Corrects the metadata's assignment of replicas to log directories, by reporting mismatches
    /// to the controller. Checks the replicas in `log_dir`, and every replica whose log is still
    /// being opened.
    pub(super) fn report_directories_in(&mut self, cx: &mut Cx<'_, S>, log_dir: LogDirId) {
        let open = self
            .partitions
            .iter()
            .filter(|(_, partition)| partition.log_dir() == log_dir);
        let ids: Vec<_> = open.map(|(id, _)| *id).chain(self.openings.ids()).collect();
        for id in ids {
            self.report_directory_of(cx, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_log::sim_disk::Trouble;

    use super::super::fixture::{PARTITION, with_shard};
    use crate::broker::Message;
    use crate::broker::log_dirs::LogDirsEvent;
    use crate::machine::Effect;

    #[test]
    fn a_read_that_fails_for_a_coordinator_is_reported_to_the_keeper_of_the_directory() {
        with_shard(&[1], |shard, cx| {
            cx.store.trouble(0, Some(Trouble::Dead));
            let partition = shard.partitions.get_mut(&PARTITION).unwrap();
            assert!(
                partition
                    .for_each_record(cx, 0, 1, 1 << 20, |_, _| Ok(()))
                    .is_err()
            );
            assert!(cx.effects.drain().any(|effect| {
                matches!(
                    effect,
                    Effect::Tell(Message::LogDirs(LogDirsEvent::Refused { .. }))
                )
            }));
        });
    }
}

//! Opening the partitions that a shard finds on disk.

use std::sync::Arc;

use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_log::{LogStore, file_names, has_overlap};

use super::{Shard, topic_config};
use crate::broker::Message;
use crate::broker::log_dirs::{LogDirsEvent, Stray};
use crate::broker::openings::{OpenContext, OpenProgress, STEP_BYTES, STEP_PARTITIONS, name_of};
use crate::machine::{Cx, Effect};
use crate::metadata::PartitionRegistration;
use crate::metadata::topics::NO_LEADER;

impl<S: LogStore> Shard<S> {
    /// Moves the partitions that a client has asked for to the front of the queue of logs to open.
    /// Logs that were shut down cleanly are opened right away, until `STEP_BYTES` bytes have been
    /// read.
    pub(super) fn prioritize_opening(&mut self, cx: &mut Cx<'_, S>, asked: &[TopicIdPartition]) {
        let mut budget = STEP_BYTES;
        for id in asked {
            let is_clean = |(_, log_dir)| self.checkpoints.is_clean(log_dir);
            if self.openings.urge(*id)
                && budget > 0
                && self.location_on_disk(*id).is_some_and(is_clean)
            {
                self.open_step(cx, *id, &mut budget);
            }
        }
        self.sync_recovered_logs(cx);
    }

    /// Returns the name and the log directory of a partition that was found on disk.
    pub(super) fn location_on_disk(
        &self,
        id: TopicIdPartition,
    ) -> Option<(TopicPartition, LogDirId)> {
        let name = name_of(&self.published.image, id)?;
        let log_dir = self.checkpoints.of(&name, id.topic_id, None)?.log_dir;
        Some((name, log_dir))
    }

    /// Continues opening and recovering the logs of the queued partitions. One call handles about
    /// `STEP_BYTES` bytes and at most `STEP_PARTITIONS` partitions.
    pub(super) fn open_queued(&mut self, cx: &mut Cx<'_, S>) {
        let mut budget = STEP_BYTES;
        for _ in 0..STEP_PARTITIONS {
            match self.openings.next() {
                Some(id) if budget > 0 => self.open_step(cx, id, &mut budget),
                _ => break,
            }
        }
        self.sync_recovered_logs(cx);
    }

    /// Continues opening one partition's log, with `budget` as the number of bytes that may still
    /// be processed. The shard starts serving the partition once the log is open.
    pub(super) fn open_step(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition, budget: &mut u64) {
        let image = &self.published.image;
        let Some(name) = name_of(image, id) else {
            self.openings.remove(id);
            return;
        };
        let config = &topic_config(&mut self.topic_config, &self.in_force, image, &name.topic);
        let registered = image.partition(id.topic_id, id.partition);
        let has_others = registered.is_some_and(|registered| registered.replicas.len() > 1);
        let is_electable = registered.is_some_and(|registered| {
            registered.leader < 0 || registered.is_electable(self.config.node_id)
        });
        let broker = &self.in_force;
        let checkpoints = &self.checkpoints;
        let with = OpenContext {
            name: &name,
            broker,
            config,
            checkpoints,
            has_others,
            is_electable,
        };

        match self.openings.step(cx, id, budget, with) {
            OpenProgress::Ready(partition) => {
                self.partitions.insert(id, partition);
                self.finish_opening(cx, id);
            }
            OpenProgress::More => {}
            OpenProgress::Failed(reason) => {
                self.report_directory_of(cx, id);
                if let Some(coordinators) = self.coordinators.for_topic::<S>(&name.topic) {
                    coordinators.unload(cx.now, name.partition);
                }
                self.report_open_error(cx, id, &name, reason);
                let published = self.published.clone();
                if let Some(registration) = published.image.partition(id.topic_id, id.partition)
                    && self.maybe_set_replica_aside(cx, id, registration)
                {
                    self.reapply_metadata(cx, vec![id]);
                }
            }
        }
    }

    /// Sets aside a replica that did not open because its segments contradict each other, so that
    /// it is copied anew. It waits until another broker leads and no election counts on this one.
    /// Returns whether the folder was renamed.
    pub(super) fn maybe_set_replica_aside(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        registration: &PartitionRegistration,
    ) -> bool {
        if registration.leader == NO_LEADER || registration.is_electable(self.config.node_id) {
            return false;
        }
        let Some((name, log_dir)) = self.location_on_disk(id) else {
            return false;
        };
        let Some(parent) = self.config.log_dirs.get(usize::from(log_dir.0)) else {
            return false;
        };

        let dir = format!(
            "{parent}/{}",
            file_names::partition_dir(&name.topic, name.partition)
        );
        if has_overlap(cx.store, &dir) != Ok(true) {
            return false;
        }

        let aside = format!(
            "{parent}/{}",
            file_names::stray_dir(&name.topic, name.partition, self.rng.uuid())
        );
        if cx.store.rename(&dir, &aside).is_err() {
            return false;
        }

        cx.effects.push(Effect::Warn(format!(
            "{name} is copied from its leader. Its former folder is {aside}"
        )));
        self.strays.push(Stray::kept(aside, log_dir));
        self.openings.remove(id);
        Arc::make_mut(&mut self.checkpoints).forget(&name);
        cx.effects
            .tell(Message::LogDirs(LogDirsEvent::Removed(name)));
        true
    }

    /// Applies the current metadata to a partition that has just opened, since it may have changed
    /// during the wait.
    pub(super) fn finish_opening(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let published = self.published.clone();
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        self.open_errors.remove(&id);
        if let Some(state) = self.log_dirs.get(&partition.log_dir()) {
            partition.log_dir_changed(*state);
        }

        let topic = &partition.name().topic;
        let config = topic_config(
            &mut self.topic_config,
            &self.in_force,
            &published.image,
            topic,
        );
        partition.reconfigure(&self.in_force, config);
        self.cleaner.update_partition(cx, partition);

        let topic = published.image.topic_by_id(id.topic_id);
        if let Some(registration) = topic.and_then(|topic| topic.partitions.get(&id.partition)) {
            self.assign_role(cx, id, registration);
        }
        self.report_directory_of(cx, id);

        let name = self.partitions.get(&id).map(|partition| partition.name());
        if let Some(log_dir) = name.and_then(|name| self.checkpoints.moves_to(name)) {
            // Resumes a move that a shutdown interrupted. `move_replica` traces a failure to start
            // the copy.
            let _ = self.move_replica(cx, id, log_dir);
        }
    }

    /// Opens all queued partitions at once, without waiting for disk syncs. The simulator's
    /// invariant checkers call this on a copy of the shard.
    pub fn open_all(&mut self, cx: &mut Cx<'_, S>) {
        while let Some(id) = self.openings.first() {
            self.open_step(cx, id, &mut { u64::MAX });
            if let Some(partition) = self.openings.take_synced(id) {
                self.partitions.insert(id, partition);
                self.finish_opening(cx, id);
            }
        }
        while self.coordinators.are_loading::<S>() {
            self.coordinators.tick(cx, &mut self.partitions);
        }
    }
}

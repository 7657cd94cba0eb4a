//! Adds and removes a shard's partitions according to the metadata and the log directories.

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_log::{LogStore, foreign_files, partition_metadata};
use ottla_protocol::ErrorCode;

use super::{BROKER_CONFIG, Shard, topic_config};
use crate::broker::Message;
use crate::broker::log_dirs::{self, LogDirState, LogDirsEvent};
use crate::broker::watches::Watch;
use crate::machine::Cx;
use crate::metadata::{MetadataImage, PartitionRegistration, Published};
use crate::partition::api::DataResponse;
use crate::partition::{self, Opening};

/// The pause between two checks of a directory that still belongs to a deleted topic of the same
/// name.
const OCCUPIED_PAUSE_MS: i64 = 20;
/// The longest wait for a deleted topic's directory to be removed. After it the new partition
/// fails.
const OCCUPIED_MAX_MS: i64 = 60_000;

impl<S: LogStore> Shard<S> {
    /// Applies a metadata change: adds, removes and reconfigures partitions, and updates their
    /// roles.
    pub(super) fn apply_metadata(&mut self, cx: &mut Cx<'_, S>, published: Arc<Published>) {
        let image = &published.image;
        let delta = &published.delta;
        self.topic_config = None;
        for topic_id in delta.topics_deleted.keys() {
            let first = TopicIdPartition {
                topic_id: *topic_id,
                partition: i32::MIN,
            };
            let last = TopicIdPartition {
                topic_id: *topic_id,
                partition: i32::MAX,
            };
            let open = self.partitions.range(first..=last).map(|(id, _)| *id);
            let missing = self.missing.range(first..=last).map(|(id, _)| *id);
            let gone: Vec<_> = open
                .chain(missing)
                .chain(self.openings.of_topic(first..=last))
                .collect();

            self.not_created.retain(|id, _| id.topic_id != *topic_id);
            self.open_errors.retain(|id, _| id.topic_id != *topic_id);
            self.occupied.retain(|id, _| id.topic_id != *topic_id);
            for id in gone {
                self.remove(cx, id, ErrorCode::UnknownTopicOrPartition);
            }
        }

        self.coordinators
            .metadata_changed::<S>(cx.now.monotonic, &published);
        let brokers_reconfigured = delta
            .configs_changed
            .iter()
            .any(|resource| resource.kind == BROKER_CONFIG);
        if brokers_reconfigured {
            self.in_force = Arc::new(image.in_force(&self.config));
            self.cleaner.reconfigure(&self.in_force, self.shards);
        }
        if !delta.configs_changed.is_empty() || !delta.topics_deleted.is_empty() {
            self.throttles.configure(image, &self.in_force, self.shards);
        }

        self.pacing.follow(&published, &self.in_force);
        if !delta.brokers_changed.is_empty() {
            self.handle_broker_changes(cx, image, delta.brokers_changed.iter().copied());
        }
        for (topic_id, changed) in &delta.partitions_changed {
            let Some(topic) = image.topic_by_id(*topic_id) else {
                continue;
            };
            for partition in changed {
                let id = TopicIdPartition {
                    topic_id: *topic_id,
                    partition: *partition,
                };
                if self.config.shard_map.shard_of(id, self.shards) != self.id {
                    continue;
                }
                let Some(registration) = topic.partitions.get(partition) else {
                    continue;
                };

                let name = TopicPartition {
                    topic: topic.name.clone(),
                    partition: *partition,
                };
                self.apply_partition_metadata(cx, image, id, name.clone(), registration);
                self.report_directory(cx, image, id, &name, registration);
            }
        }

        if !delta.configs_changed.is_empty() {
            for (id, partition) in &mut self.partitions {
                let name = &partition.name().topic.clone();
                if delta.topic_configs_changed(name) || brokers_reconfigured {
                    let config = topic_config(&mut self.topic_config, &self.in_force, image, name);
                    if config.remote_storage_enable && !partition.log().is_tiered() {
                        self.tiering
                            .enable(cx.now.monotonic, *id, self.published.offset);
                    }
                    partition.reconfigure(&self.in_force, config);
                    self.cleaner.update_partition(cx, partition);
                    self.due.set(*id, partition.deadline());
                }
            }
        }

        self.tiering.metadata_changed(cx.now.monotonic, &published);
        self.published = published;
        self.delete_superfluous_strays(cx);

        // This comes last, since the coordinators loaded above made their calls with the old
        // metadata.
        self.give_up_fenced(cx);
        self.flush_coordinator_output(cx);
    }

    /// Applies a partition's metadata: creates or removes the replica, or updates its role. A
    /// replica found on disk is queued for opening.
    pub(super) fn apply_partition_metadata(
        &mut self,
        cx: &mut Cx<'_, S>,
        image: &MetadataImage,
        id: TopicIdPartition,
        name: TopicPartition,
        registration: &PartitionRegistration,
    ) {
        let now = cx.now.monotonic;
        let since = self.occupied.remove(&id).map_or(now, |(since, _)| since);
        if !registration.replicas.contains(&self.config.node_id) {
            self.not_created.remove(&id);
            self.remove(cx, id, ErrorCode::NotLeaderOrFollower);
            return;
        }

        if self.openings.has_failed(id) {
            self.maybe_set_replica_aside(cx, id, registration);
        }
        if self.openings.contains(id) || self.openings.has_failed(id) {
            return;
        }

        if !self.partitions.contains_key(&id) {
            if self.checkpoints.has(&name, id.topic_id) {
                self.openings.add(id);
                if registration.leader == self.config.node_id
                    && let Some(coordinators) = self.coordinators.for_topic::<S>(&name.topic)
                {
                    coordinators.expect(name.partition, id);
                    self.openings.urge(id);
                }
                return;
            }

            if !self.may_create(cx, id, &name, registration) {
                return;
            }

            let assigned = registration.directory_of(self.config.node_id);
            let place = self.checkpoints.of(&name, id.topic_id, assigned);
            let log_dir = place.as_ref().map(|place| place.log_dir);
            // A topic that is created again has a new id, and so maybe another shard. That one may
            // not have heard of the deletion yet.
            let dir = log_dir.and_then(|log_dir| partition::dir(&self.config, log_dir, &name));
            let owner = dir
                .as_ref()
                .and_then(|dir| partition_metadata::read(cx.store, dir).ok().flatten());
            if owner.is_some_and(|owner| owner != id.topic_id)
                && now < since.plus_ms(OCCUPIED_MAX_MS)
            {
                self.occupied
                    .insert(id, (since, now.plus_ms(OCCUPIED_PAUSE_MS)));
                return;
            }

            let config = topic_config(&mut self.topic_config, &self.in_force, image, &name.topic);
            let created = place.ok_or_else(|| format!("{name}: its directory is offline"));
            let created = created.and_then(|place| {
                if let (Some(dir), None) = (&dir, owner) {
                    refuse_foreign_folder(cx.store, dir)?;
                }
                Opening::start(cx, id, &self.in_force, config, place, false, false)?.finish_now(cx)
            });

            match created {
                Ok(mut partition) => {
                    if self.has_abandoned_syncs(id) {
                        partition.mark_stale_journal_entries();
                    }
                    self.cleaner.update_partition(cx, &mut partition);
                    self.partitions.insert(id, Box::new(partition));
                    self.not_created.remove(&id);
                    self.open_errors.remove(&id);
                }
                Err(reason) => {
                    self.not_created
                        .extend(log_dir.map(|log_dir| (id, log_dir)));
                    self.report_open_error(cx, id, &name, reason);
                    return;
                }
            }
        }
        self.apply_replica_role(cx, image, id, registration);
    }

    /// Forgets a deleted or reassigned partition; its directory is removed later. Requests that
    /// wait for it fail with `error`.
    pub(super) fn remove(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition, error: ErrorCode) {
        self.abandon_move(cx, id);
        self.open_errors.remove(&id);
        if let Some(name) = self.missing.remove(&id) {
            self.forget_missing(cx, name);
        }

        let known = match self.partitions.remove(&id) {
            Some(partition) => {
                self.retired.add(partition.meters());
                self.abandon_syncs(&partition);
                let dir = partition.log().dir().to_owned();
                let delay = partition.file_delete_delay_ms();
                Some((partition.name().clone(), partition.log_dir(), dir, delay))
            }
            None if self.openings.remove(id) => {
                self.location_on_disk(id).and_then(|(name, log_dir)| {
                    let image = &self.published.image;
                    let config = topic_config(&mut None, &self.in_force, image, &name.topic);
                    Some((
                        name.clone(),
                        log_dir,
                        partition::dir(&self.config, log_dir, &name)?,
                        config.file_delete_delay_ms,
                    ))
                })
            }
            None => None,
        };

        let Some((name, log_dir, dir, delay)) = known else {
            return;
        };
        self.due.set(id, None);
        self.resting.set(id, None);
        self.cleaner.remove_partition(cx.now.monotonic, id);
        self.stop_fetching(id);
        Arc::make_mut(&mut self.checkpoints).forget(&name);
        self.fail_delayed_responses(cx, id, error);
        self.shares.unload(cx, id);

        while let Some(Watch { token, part, .. }) = self.watches.next_of(id, None) {
            self.watches.remove(token.connection, id);
            self.reply(
                cx,
                token,
                DataResponse::Watched(vec![(part.index, Err(error))]),
            );
        }

        if let Some(coordinators) = self.coordinators.for_topic::<S>(&name.topic) {
            coordinators.unload(cx.now, name.partition);
        }
        cx.traces.emit(|| TraceEvent::PartitionRemoved {
            partition: name.clone(),
        });
        cx.effects
            .tell(Message::LogDirs(LogDirsEvent::Removed(name.clone())));

        match partition::rename_for_deletion(cx, &dir, &name, self.rng.uuid()) {
            Ok(path) => self
                .doomed
                .push((cx.now.monotonic.plus_ms(delay), log_dir, path)),
            Err(error) => {
                log_dirs::refused(cx, log_dir, &error);
                let path = name.to_string();
                let reason = error.to_string();
                cx.traces.fault(TraceEvent::StorageFailed { path, reason });
            }
        }
    }

    /// Applies a log directory's new state (online, full or offline) to its partitions, and retries
    /// the work that lacked disk space.
    pub(super) fn log_dir_changed(
        &mut self,
        cx: &mut Cx<'_, S>,
        log_dir: LogDirId,
        state: LogDirState,
    ) {
        self.log_dirs.insert(log_dir, state);
        match state {
            LogDirState::Online => {
                self.openings.retry();
                self.retry_creation(cx, log_dir);
            }
            // The reserved disk space has been released, which is enough for recovery.
            LogDirState::Full => self.openings.retry(),
            LogDirState::Offline => Arc::make_mut(&mut self.checkpoints).went_offline(log_dir),
        }

        let mut concerned = Vec::new();
        for (id, partition) in self
            .partitions
            .iter_mut()
            .filter(|(_, partition)| partition.log_dir() == log_dir)
        {
            partition.log_dir_changed(state);
            self.replicas.changed(*id);
            concerned.push(*id);
        }

        // Retries the syncs that lacked space, and fails the requests that wait on failed
        // partitions.
        for id in concerned {
            self.flush(cx, id);
        }
        self.report_directories_in(cx, log_dir);
    }

    /// Retries creating the partitions that failed in `log_dir`, now that it has room.
    pub(super) fn retry_creation(&mut self, cx: &mut Cx<'_, S>, log_dir: LogDirId) {
        let refused = self
            .not_created
            .iter()
            .filter(|(_, refused)| **refused == log_dir);
        self.reapply_metadata(cx, refused.map(|(id, _)| *id).collect());
    }

    /// Retries creating the partitions whose directory was still occupied by a deleted topic. Each
    /// is retried only once its delay has passed.
    pub(super) fn retry_occupied(&mut self, cx: &mut Cx<'_, S>) {
        let due = self
            .occupied
            .iter()
            .filter(|(_, (_, again_at))| *again_at <= cx.now.monotonic);
        self.reapply_metadata(cx, due.map(|(id, _)| *id).collect());
    }

    /// Brings the given partitions in line with the current cluster metadata again, and reports
    /// which log directory holds each.
    pub(super) fn reapply_metadata(&mut self, cx: &mut Cx<'_, S>, ids: Vec<TopicIdPartition>) {
        for id in ids {
            let published = self.published.clone();
            let topic = published.image.topic_by_id(id.topic_id);
            if let Some(topic) = topic
                && let Some(registration) = topic.partitions.get(&id.partition)
            {
                let name = TopicPartition {
                    topic: topic.name.clone(),
                    partition: id.partition,
                };
                self.apply_partition_metadata(cx, &published.image, id, name.clone(), registration);
                self.report_directory(cx, &published.image, id, &name, registration);
            }
        }
    }
}

/// Fails if the folder for a new replica is a user's. An error of the disk is left to the opening.
fn refuse_foreign_folder<S: LogStore>(store: &mut S, dir: &str) -> Result<(), String> {
    let foreign = foreign_files(store, dir).unwrap_or_default();
    let Some(file) = foreign.first() else {
        return Ok(());
    };
    Err(format!(
        "{dir} holds {file}, which is no file of a partition. Move that folder away, and restart the node"
    ))
}

#[cfg(test)]
mod tests {
    use ottla_base::ids::ShardId;
    use ottla_base::rng::Rng;
    use ottla_log::sim_disk::SimDisk;
    use ottla_protocol::Uuid;

    use super::super::fixture::{PARTITION, config, published_as, with_shard};
    use super::*;
    use crate::broker::ShardEvent;
    use crate::machine::Machine as _;

    const NEW: TopicIdPartition = TopicIdPartition {
        topic_id: Uuid([8; 16]),
        partition: 0,
    };

    /// A shard that hears of a second topic `t` while `old` still has the first.
    fn ahead_of(old: &Shard<SimDisk>, cx: &mut Cx<'_, SimDisk>) -> Shard<SimDisk> {
        let checkpoints = Some(old.checkpoints.clone());
        let mut new = Shard::new(
            ShardId(0),
            1,
            config(),
            checkpoints,
            cx.now.monotonic,
            Rng::from_seed(2),
        );
        new.handle(
            cx,
            ShardEvent::Metadata(published_as(NEW.topic_id, "t", 1, &[1])),
        );
        new
    }

    #[test]
    fn a_topic_that_is_created_again_waits_for_the_shard_of_the_deleted_one() {
        with_shard(&[1], |old, cx| {
            let mut new = ahead_of(old, cx);
            old.remove(cx, PARTITION, ErrorCode::UnknownTopicOrPartition);
            cx.now.monotonic = cx.now.monotonic.plus_ms(OCCUPIED_PAUSE_MS);
            assert!(new.deadline().is_some_and(|at| at <= cx.now.monotonic));
            new.tick(cx);
            let partition = new.partitions.get(&NEW).expect("it is created");
            assert_eq!(
                (partition.is_leader(), partition.log_end_offset()),
                (true, 0)
            );
        });
    }

    #[test]
    fn a_directory_that_stays_another_topics_is_a_failure() {
        with_shard(&[1], |old, cx| {
            let mut new = ahead_of(old, cx);
            cx.now.monotonic = cx.now.monotonic.plus_ms(OCCUPIED_MAX_MS);
            new.tick(cx);
            assert!(new.not_created.contains_key(&NEW) && new.occupied.is_empty());
        });
    }
}

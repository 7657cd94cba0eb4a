//! Tiered storage in a shard.
//!
//! In each round a tiered replica reads `__remote_log_metadata` to its end, and only then applies
//! retention. A leader then queues its copies and deletions. The segments of a deleted topic have
//! no leader, so the leader of their metadata partition deletes them.

mod jobs;
mod metadata;
mod reading;

use ottla_base::ids::{ConnectionId, TopicIdPartition};
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;

use self::jobs::Jobs;
use self::metadata::{MetadataReader, Waiter};
use self::reading::{OffsetLookup, Restore};
use super::Shard;
use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect};
use crate::metadata::Published;
use crate::metrics::RemoteMeters;
use crate::partition::{Partition, RemoteReadContext};
use crate::remote::cache::Cache;
use crate::remote::log::RemoteLog;
use crate::remote::{Content, METADATA_TOPIC, StoreFailure, StoreRequest, StoreResponse};

const RETRY_MS: i64 = 250;

/// A shard's tiered storage state: remote segments, their cache, and the jobs and reads under way.
#[derive(Clone, Debug)]
pub(super) struct Tiering<S: LogStore> {
    /// The remote segments by partition, also of partitions that map to this shard but have no
    /// replica on this broker.
    logs: BTreeMap<TopicIdPartition, RemoteLog>,
    metadata: MetadataReader,
    jobs: Jobs<S>,
    pub cache: Cache,
    lookups: Vec<OffsetLookup>,
    restores: BTreeMap<TopicIdPartition, Restore>,
    /// The time of the next round; `None` while the cluster has no tiered topic.
    round_at: Option<Instant>,
    retry_at: Option<Instant>,
    failed_check: Option<String>,
}

impl<S: LogStore> Tiering<S> {
    /// Creates one shard's empty tiered storage state. The remote read cache's size is divided
    /// equally among the `shards`.
    pub(crate) fn new(config: &BrokerConfig, shards: u16) -> Self {
        Self {
            logs: BTreeMap::new(),
            metadata: MetadataReader::default(),
            jobs: Jobs::new(),
            cache: Cache::new(config.ottla_remote_cache_bytes.unsigned_abs() / u64::from(shards)),
            lookups: Vec::new(),
            restores: BTreeMap::new(),
            round_at: None,
            retry_at: None,
            failed_check: None,
        }
    }

    /// Returns when the shard's next periodic tiered storage work or retry is due, if any.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.round_at.into_iter().chain(self.retry_at).min()
    }

    /// Iterates over the current error messages of tiered storage. There are at most two: one from
    /// the remote store's last health check, and one from a background job such as an upload.
    pub(crate) fn failures(&self) -> impl Iterator<Item = &String> {
        self.failed_check.iter().chain(self.jobs.failure())
    }

    /// Borrows the state needed to read a partition from tiered storage: the cache and, if loaded,
    /// the partition's list of remote segments.
    pub(crate) fn remote(&mut self, id: TopicIdPartition) -> RemoteReadContext<'_> {
        RemoteReadContext {
            log: self.logs.get(&id).filter(|log| log.is_loaded),
            cache: &mut self.cache,
        }
    }

    /// Schedules a partition's tiered storage work now, without waiting for the next periodic run.
    pub(crate) fn schedule(&mut self, now: Instant, id: TopicIdPartition) {
        self.metadata.wait(id, Waiter::Partition(id));
        self.round_at.get_or_insert(now);
        self.retry_by(now);
    }

    /// Records that tiered storage was enabled for partition `id`, and schedules its tiering work.
    /// `metadata_offset` is the last metadata log offset at which tiering was off. Remote segments
    /// from before then are not relied on, since they may be under deletion.
    pub(crate) fn enable(&mut self, now: Instant, id: TopicIdPartition, metadata_offset: i64) {
        self.logs.entry(id).or_default().enabled_after = Some(metadata_offset);
        self.schedule(now, id);
    }

    /// Updates the shard's tiered storage state for new cluster metadata. If the
    /// `__remote_log_metadata` topic was deleted or recreated, all remote segments and jobs are
    /// forgotten. A change that may affect tiering also brings the next periodic check forward.
    pub(crate) fn metadata_changed(
        &mut self,
        now: Instant,
        Published { image, delta, .. }: &Published,
    ) {
        let topic = image
            .topic(METADATA_TOPIC)
            .map(|topic| (topic.id, topic.partitions.size() as i32));
        if self.metadata.set_topic(topic) {
            self.logs.clear();
            self.jobs.clear();
        }

        let has_moved = |id| delta.partitions_changed.contains_key(&id);
        if topic.is_some_and(|(id, _)| {
            has_moved(id) || !delta.topics_deleted.is_empty() || !delta.configs_changed.is_empty()
        }) {
            self.round_at = self
                .round_at
                .into_iter()
                .chain([now.plus_ms(RETRY_MS)])
                .min();
        }
    }

    /// Drops a closed connection's pending lookups in remote storage.
    pub(crate) fn connection_closed(&mut self, connection: ConnectionId) {
        self.lookups
            .retain(|lookup| lookup.token.connection != connection);
    }

    /// Schedules the next retry of pending tiering work for `at` at the latest.
    fn retry_by(&mut self, at: Instant) {
        self.retry_at = self.retry_at.into_iter().chain([at]).min();
    }
}

impl<S: LogStore> Shard<S> {
    /// Runs the tiered storage work that is due: the periodic pass over the partitions, every
    /// `remote.log.manager.task.interval.ms`, and the retries of failed jobs and remote reads.
    pub(super) fn tick_tiering(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        if self.tiering.round_at.is_some_and(|at| at <= now) {
            self.tiering.round_at =
                Some(now.plus_ms(self.config.remote_log_manager_task_interval_ms));
            self.begin_tiering_round(cx);
        }
        if self.tiering.retry_at.take_if(|at| *at <= now).is_some() {
            self.retry_jobs(cx);
            self.wake_remote_readers(cx);
            self.read_remote_metadata(cx);
        }
    }

    /// Starts a periodic round of tiered storage work. Evicts idle cached data, and schedules each
    /// tiered partition to be processed once the remote log metadata has been read.
    fn begin_tiering_round(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        let image = &self.published.image;
        let tiering = &mut self.tiering;
        tiering.cache.drop_idle(now);
        tiering
            .logs
            .retain(|id, log| !log.segments.is_empty() || self.partitions.contains_key(id));
        tiering
            .restores
            .retain(|id, _| self.partitions.contains_key(id));

        let tiered = self
            .partitions
            .values()
            .filter(|partition| partition.log().is_tiered())
            .map(|partition| partition.id());
        let abandoned = tiering
            .logs
            .keys()
            .copied()
            .filter(|id| !image.is_tiered(id.topic_id));
        for id in tiered.chain(abandoned) {
            tiering.metadata.wait(id, Waiter::Partition(id));
        }
        tiering.metadata.wait_for_led(image, self.config.node_id);
        tiering.retry_by(now);
    }

    /// Resumes a partition's tiered storage once its remote log metadata has been read to the end.
    /// Applies retention, and queues the partition for segment uploads and deletions.
    fn on_remote_metadata_loaded(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let log = self.tiering.logs.entry(id).or_default();
        log.note_unfinished(cx.now.monotonic);
        if self.published.image.is_tiered(id.topic_id) {
            // Apache Kafka's records have no `tiered_at`.
            log.segments
                .values_mut()
                .for_each(|segment| _ = segment.tiered_at.get_or_insert(self.published.offset));
        }

        if let Some(partition) = self
            .partitions
            .get_mut(&id)
            .filter(|partition| partition.log().is_tiered())
        {
            partition.apply_tiered_retention(
                cx,
                log,
                self.config.remote_log_manager_task_interval_ms,
            );
            self.flush(cx, id);
            self.mark_changed(id);
            self.pick_segment_and_restore(cx, id);
            self.continue_after_tier(cx, id);
        }
        self.tiering.jobs.queue(id);
    }

    /// Handles a response from tiered storage: the outcome of a background job such as an upload,
    /// of a health check, or of a download.
    pub(super) fn handle_store_response(&mut self, cx: &mut Cx<'_, S>, response: StoreResponse) {
        match response {
            StoreResponse::Done { job, outcome } => {
                self.handle_job_store_response(cx, job, outcome);
            }
            StoreResponse::Checked(problem) => self.tiering.failed_check = problem,
            StoreResponse::Loaded(load, outcome) => {
                let log = self.tiering.logs.entry(load.segment.partition).or_default();
                log.meters
                    .fetches
                    .count(outcome.as_ref().ok().map(Content::size));
                match &outcome {
                    Err(StoreFailure::Unavailable(sentence)) => {
                        cx.effects.push(Effect::Warn(sentence.clone()));
                    }
                    // A reader reports a damaged object when it gets there, unless it has another
                    // copy.
                    Err(_) | Ok(Content::Damaged(..)) => {
                        log.findings
                            .unreadable
                            .insert(load.segment.id, cx.now.monotonic);
                    }
                    Ok(_) => {}
                }
                self.tiering.cache.loaded(cx.now.monotonic, &load, outcome);
                self.wake_remote_readers(cx);
            }
        }
    }

    /// Asks the remote store for the downloads that the cache of remote segments has queued. Runs
    /// at the end of each event.
    pub(super) fn request_downloads(&mut self, cx: &mut Cx<'_, S>) {
        for load in std::mem::take(&mut self.tiering.cache.loads) {
            self.send_store_request(cx, StoreRequest::Load(load));
        }
        if !self.tiering.cache.waiting.is_empty() {
            self.tiering.retry_by(cx.now.monotonic.plus_ms(RETRY_MS));
        }
    }

    /// Sends a request to the remote store. Reads are subject to tiered storage's fetch rate limit,
    /// and all other requests to its copy rate limit.
    fn send_store_request(&self, cx: &mut Cx<'_, S>, request: StoreRequest<S::Slice>) {
        let bytes_per_second = match request {
            StoreRequest::Load(_) => self.in_force.remote_log_manager_fetch_max_bytes_per_second,
            _ => self.in_force.remote_log_manager_copy_max_bytes_per_second,
        };
        cx.effects.push(Effect::Remote {
            shard: self.id,
            request: Box::new(request),
            bytes_per_second,
        });
    }

    /// Iterates over the shard's tiered partitions, each with its tiered storage metrics.
    pub(super) fn remote_meters(
        &self,
        cx: &Cx<'_, S>,
    ) -> impl Iterator<Item = (&Partition<S>, RemoteMeters)> {
        self.partitions()
            .filter(|partition| partition.log().is_tiered())
            .map(move |partition| {
                (
                    partition,
                    partition.measure_remote(
                        cx,
                        self.tiering
                            .logs
                            .get(&partition.id())
                            .unwrap_or(&RemoteLog::default()),
                    ),
                )
            })
    }
}

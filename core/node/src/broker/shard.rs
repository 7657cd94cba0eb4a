//! A shard: owner of a part of the node's partitions, and of the coordinators on them.

mod cold_reads;
mod comparing;
mod directories;
#[cfg(test)]
pub(crate) mod fixture;
mod folders;
mod health;
mod internal_requests;
mod journaling;
mod measuring;
mod moving;
mod opening;
mod passing_on;
mod peers;
mod placing;
mod producing;
mod replicas;
mod requests;
mod shares;
mod stalls;
mod strays;
mod syncing;
mod tiering;
mod verification;
mod watching;

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, ShardId, TopicIdPartition, TopicPartition};
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::{LogStore, spare_foreign_files};
use ottla_protocol::Str;

use self::cold_reads::ColdReads;
use self::comparing::Comparisons;
use self::folders::DirectoryTimes;
use self::internal_requests::InternalRequests;
use self::moving::Moves;
pub use self::producing::SHARED_BYTES_MAX;
use self::replicas::ReplicationState;
use self::shares::Shares;
pub(crate) use self::shares::{SessionStep, ShareMember, ShareRequest};
use self::tiering::Tiering;
pub(crate) use self::verification::TransactionalWrite;
use self::verification::Verifications;
pub use self::verification::{Content, Dialect};
use super::acknowledgements::Acknowledgements;
use super::cleaner::Cleaner;
use super::coordinators::{
    Coordinators, GroupCoordinators, PartitionCoordinator, PartitionCoordinators,
};
use super::due::PartitionDeadlines;
use super::journal::{JOURNAL_AGE_MS, JournalRequest};
use super::openings::OpeningPartitions;
use super::watches::Watches;
use super::{Message, ShardEvent};
use crate::broker::log_dirs::{
    self, Checkpoints, LogDirState, LogDirsEvent, PartitionOffsets, Stray,
};
use crate::config::{BrokerConfig, TopicConfig};
use crate::coordinator::Token;
use crate::machine::{Cx, Effect, Machine};
use crate::metadata::quotas::QuotaKind;
use crate::metadata::{MetadataDelta, MetadataImage, Published};
use crate::metrics::Meters;
use crate::partition::Partition;
use crate::partition::api::DataRequest;
use crate::replication::Throttles;
use crate::replication::pacing::Pacing;

/// The resource type of broker configurations in metadata.
const BROKER_CONFIG: i8 = 4;

/// The most replicas, and the most groups, that a shard traces for a new subscriber.
const SURVEY_MAX: usize = 1000;

/// The most idle partitions synced at once: enough for progress, too few to slow clients.
const RESTING_MAX: usize = 2;

/// The partitions that are open. Boxed: the nodes of a map keep room for twice as many.
pub(super) type Partitions<S> = BTreeMap<TopicIdPartition, Box<Partition<S>>>;

/// The state machine that owns a subset of the node's partitions, and the coordinators on them.
///
/// In: [`ShardEvent`]s, such as metadata, requests for its partitions and coordinators, and
/// finished syncs. Out: effects that respond to connections, sync files and talk to other brokers.
///
/// After [`Shard::new`], pass each event to [`Machine::handle`], perform the effects in order and
/// send a tick at [`Machine::deadline`]. Partitions open once both the metadata and the contents of
/// the log directories have arrived. After `Stop`, all events but finished syncs are ignored.
#[derive(Clone, Debug)]
pub struct Shard<S: LogStore> {
    id: ShardId,
    shards: u16,
    config: Arc<BrokerConfig>,
    /// `config` with the dynamic settings applied. Topics inherit from this.
    in_force: Arc<BrokerConfig>,
    published: Arc<Published>,
    checkpoints: Arc<Checkpoints>,
    /// The contents of the log directories are not known yet, so the newest metadata waits.
    is_waiting: bool,
    /// The requests for its logs that wait for those contents, if they are about to be known.
    held_descriptions: Option<Vec<Token>>,
    partitions: Partitions<S>,
    openings: OpeningPartitions<S>,
    /// The configuration of the topic last looked up, cached since its partitions come together.
    topic_config: Option<(Str, Arc<TopicConfig>)>,
    /// The deadlines of those partitions that have one.
    due: PartitionDeadlines,
    /// The times at which partitions with unsynced records count as idle, and are synced.
    resting: PartitionDeadlines,
    /// The number of idle partitions being synced.
    rests: usize,
    /// The partitions that have changed since their offsets were last sent for checkpointing.
    touched: BTreeSet<TopicIdPartition>,
    coordinators: Coordinators,
    internal_requests: InternalRequests,
    shares: Shares,
    verifications: Verifications,
    tiering: Tiering<S>,
    cleaner: Cleaner<S>,
    moves: Moves<S>,
    watches: Watches,
    cold_reads: ColdReads,
    acknowledgements: Acknowledgements<S>,
    replicas: ReplicationState,
    comparisons: Comparisons,
    directory_times: DirectoryTimes,
    throttles: Throttles,
    pacing: Pacing,
    /// Partitions that could not be created, each with the directory that failed. They get
    /// KAFKA_STORAGE_ERROR until it has room.
    not_created: BTreeMap<TopicIdPartition, LogDirId>,
    /// The last error of each replica that could not be opened or created, for `ottla status`.
    open_errors: BTreeMap<TopicIdPartition, String>,
    /// Replicas whose records are missing, and which no leader can supply: KAFKA_STORAGE_ERROR.
    missing: BTreeMap<TopicIdPartition, TopicPartition>,
    /// New partitions whose directory still belongs to a deleted topic of the same name, each with
    /// the start of the wait and the time of the next check.
    occupied: BTreeMap<TopicIdPartition, (Instant, Instant)>,
    /// The states of the log directories that have changed since startup.
    log_dirs: SmallMap<LogDirId, LogDirState>,
    /// The directories of deleted partitions: the time of removal, the log directory and the path.
    doomed: Vec<(Instant, LogDirId, String)>,
    strays: Vec<Stray>,
    /// Syncs under way.
    syncs: BTreeMap<u64, SyncPurpose>,
    next_sync: u64,
    journal_requests: SmallMap<LogDirId, Vec<JournalRequest<S>>>,
    periodic: PeriodicTasks,
    /// The summed counters of replicas that have been removed from this shard.
    retired: Meters,
    stalled: Vec<LogDirId>,
    /// The shard's clock is behind the node's by the time for which the shard has stood still.
    paused_us: u64,
    stopping: bool,
    rng: Rng,
}

/// The reason why a shard requested a disk sync, such as a flush or a compaction. It decides which
/// work resumes when the sync completes.
#[derive(Clone, Copy, Debug)]
enum SyncPurpose {
    /// A flush that was due.
    Flush(syncing::Flush),
    /// The flush of a partition that is idle.
    Rest(syncing::Flush),
    /// An append in the journal, with the offset and generation that it reaches.
    Journaled(TopicIdPartition, (i64, u32)),
    /// A sync of a replica that has been removed since.
    Abandoned(TopicIdPartition),
    /// A sync that the cleaner waits for.
    Cleaning(TopicIdPartition),
    /// A sync that the repair of a damaged segment waits for.
    Repair(TopicIdPartition),
    /// A sync that opened partitions of this log directory wait for before they are served.
    Opening(LogDirId),
    /// The sync of a future replica, with the offset and generation that it reaches.
    Moving(TopicIdPartition, (i64, u32)),
    /// The sync of the rename that completes a move between log directories.
    Moved(TopicIdPartition),
}

/// The times of the next retention check, checkpoint and renewal of the journals.
#[derive(Clone, Copy, Debug)]
struct PeriodicTasks {
    retention: Instant,
    checkpoint: Instant,
    journals: Instant,
}

impl<S: LogStore> Shard<S> {
    /// Creates a shard without partitions. They come with the first metadata, once the contents of
    /// the log directories are known.
    pub fn new(
        id: ShardId,
        shards: u16,
        config: Arc<BrokerConfig>,
        checkpoints: Option<Arc<Checkpoints>>,
        now: Instant,
        mut rng: Rng,
    ) -> Self {
        let periodic = PeriodicTasks {
            retention: now.plus_ms(config.log_initial_task_delay_ms),
            checkpoint: now.plus_ms(config.replica_high_watermark_checkpoint_interval_ms),
            journals: now.plus_ms(JOURNAL_AGE_MS),
        };
        let replicas = ReplicationState::new(config.node_id, id.0);
        let published = Published::first(MetadataImage::default(), -1, -1, 0);
        Self {
            id,
            shards,
            coordinators: Coordinators::new(&config, &published),
            internal_requests: InternalRequests::new(id),
            shares: Shares::default(),
            verifications: Verifications::default(),
            tiering: Tiering::new(&config, shards),
            in_force: config.clone(),
            cleaner: Cleaner::new(&config, shards, rng.fork()),
            config,
            published,
            is_waiting: checkpoints.is_none(),
            held_descriptions: None,
            strays: checkpoints
                .as_ref()
                .map_or_else(Vec::new, |found| strays::strays_of(found, id, shards)),
            checkpoints: checkpoints.unwrap_or_default(),
            partitions: BTreeMap::new(),
            openings: OpeningPartitions::new(),
            topic_config: None,
            due: PartitionDeadlines::default(),
            resting: PartitionDeadlines::default(),
            rests: 0,
            touched: BTreeSet::new(),
            moves: Moves::new(),
            watches: Watches::default(),
            cold_reads: ColdReads::default(),
            acknowledgements: Acknowledgements::default(),
            replicas,
            comparisons: Comparisons::default(),
            directory_times: DirectoryTimes::default(),
            throttles: Throttles::default(),
            pacing: Pacing::default(),
            not_created: BTreeMap::new(),
            open_errors: BTreeMap::new(),
            missing: BTreeMap::new(),
            occupied: BTreeMap::new(),
            log_dirs: SmallMap::new(),
            doomed: Vec::new(),
            syncs: BTreeMap::new(),
            next_sync: 0,
            journal_requests: SmallMap::new(),
            periodic,
            retired: Meters::default(),
            stalled: Vec::new(),
            paused_us: 0,
            stopping: false,
            rng,
        }
    }

    /// Returns the partitions of this shard, for views and checkers.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition<S>> {
        self.partitions.values().map(|partition| &**partition)
    }

    /// Returns this shard's group coordinators, for inspection by user interfaces and by the
    /// simulator's invariant checks.
    pub fn coordinators(&self) -> &GroupCoordinators {
        &self.coordinators.groups
    }

    /// Returns the cleaner of this shard, for views and metrics.
    pub fn cleaner(&self) -> &Cleaner<S> {
        &self.cleaner
    }

    /// Returns each partition's offsets for the checkpoint files, such as its recovery point, high
    /// watermark and log start offset.
    pub fn offsets(&self) -> Vec<PartitionOffsets> {
        self.partitions().map(Partition::offsets).collect()
    }

    /// Notes that a partition has changed, so that waiting fetches and the next checkpoint see the
    /// change. Also reschedules the partition's timer.
    fn mark_changed(&mut self, id: TopicIdPartition) {
        self.due.set(
            id,
            self.partitions
                .get(&id)
                .and_then(|partition| partition.deadline()),
        );
        self.touched.insert(id);
        self.watches.mark_changed(id);
    }

    /// Emits trace events with the current state of the shard's partitions and groups, for a new
    /// trace subscriber. It reports at most `SURVEY_MAX` partitions and as many groups, since the
    /// subscriber's display is limited too.
    fn trace_current_state(&self, cx: &mut Cx<'_, S>) {
        self.partitions
            .values()
            .take(SURVEY_MAX)
            .for_each(|partition| partition.trace(cx));
        self.coordinators.groups.trace(cx, SURVEY_MAX);
    }

    /// Runs the shard's timed work that is due, such as retention, flushes, ISR shrinking, tiered
    /// storage and compaction.
    fn tick(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        self.poll_cold_reads(cx);
        self.retry_occupied(cx);
        let (due, later) = std::mem::take(&mut self.doomed)
            .into_iter()
            .partition(|(at, ..)| *at <= now);
        self.doomed = later;

        let due: Vec<(Instant, LogDirId, String)> = due;
        for (_, log_dir, path) in due {
            let removed = match spare_foreign_files(cx.store, &path) {
                Ok(false) => cx.store.remove_in_background(&path),
                spared => spared.map(drop),
            };
            if let Err(error) = removed {
                log_dirs::refused(cx, log_dir, &error);
                cx.traces.fault(TraceEvent::StorageFailed {
                    path,
                    reason: error.to_string(),
                });
            }
        }

        if self.periodic.retention <= now {
            self.periodic.retention = now.plus_ms(self.config.log_retention_check_interval_ms);
            let mut shortened = Vec::new();
            for (id, partition) in &mut self.partitions {
                let before = partition.segment_bounds();
                partition.retain(cx);
                self.due.set(*id, partition.deadline());
                if partition.segment_bounds() != before {
                    shortened.push(*id);
                }
            }

            for id in shortened {
                self.flush(cx, id);
                self.mark_changed(id);
            }
            self.renew_old_journals(cx);
        }

        for id in self.due.by(now) {
            self.maybe_repair(cx, id);
            self.poll_peer_compaction(cx, id);
            let Some(partition) = self.partitions.get_mut(&id) else {
                continue;
            };
            partition.tick(cx);
            self.flush(cx, id);
            self.mark_changed(id);
        }

        self.expire_acknowledgements(cx);
        self.tick_shares(cx);
        self.tick_tiering(cx);
        self.shrink_isrs(cx);
        self.compare_logs(cx);
        self.sync_idle(cx);
        self.open_queued(cx);
        self.step_due_move(cx);

        if let Some((id, targets)) = self
            .cleaner
            .tick(cx, &mut self.partitions, |id| self.moves.is_under_way(id))
        {
            self.sync(cx, targets, SyncPurpose::Cleaning(id));
        }

        for id in self.cleaner.take_touched() {
            self.flush(cx, id);
            self.mark_changed(id);
        }

        if self.periodic.checkpoint <= now {
            self.report_offsets(cx, now);
        }
        self.coordinators.tick(cx, &mut self.partitions);
        self.flush_coordinator_output(cx);
    }

    /// Sends the offsets of the partitions that have changed to the checkpoint files, and schedules
    /// a sync for each that stays idle.
    fn report_offsets(&mut self, cx: &mut Cx<'_, S>, now: Instant) {
        self.periodic.checkpoint =
            now.plus_ms(self.config.replica_high_watermark_checkpoint_interval_ms);

        let idle_at = now.plus_ms(self.config.ottla_log_flush_idle_ms);
        let mut offsets = Vec::with_capacity(self.touched.len());
        for id in std::mem::take(&mut self.touched) {
            let Some(partition) = self.partitions.get(&id) else {
                continue;
            };
            self.resting
                .set(id, partition.is_unflushed().then_some(idle_at));
            offsets.push(partition.offsets());
        }

        if !offsets.is_empty() {
            let shard = self.id;
            cx.effects
                .tell(Message::LogDirs(LogDirsEvent::Offsets { shard, offsets }));
        }
    }

    /// Charges the time of this event to the client's request quota, if there are such quotas.
    fn charge_time(&self, cx: &mut Cx<'_, S>, token: Token) {
        let quotas = &self.published.image.client_quotas;
        if quotas.is_limited(QuotaKind::Request) {
            cx.effects.push(Effect::Time(token.connection));
        }
    }

    /// Submits a request to the coordinator of this `kind` that owns `partition` of its internal
    /// topic.
    fn submit_to_coordinator<C: PartitionCoordinator>(
        &mut self,
        cx: &mut Cx<'_, S>,
        kind: fn(&mut Coordinators) -> &mut PartitionCoordinators<C>,
        token: Token,
        partition: i32,
        request: C::Request,
    ) {
        if let Some(id) = kind(&mut self.coordinators).waits_for(partition) {
            self.prioritize_opening(cx, &[id]);
        }
        kind(&mut self.coordinators).submit(cx, &mut self.partitions, token, partition, request);
        self.flush_coordinator_output(cx);
    }

    /// Carries out the actions and sends the responses that this shard's coordinators have queued.
    /// Also wakes fetches waiting on the internal partitions that the coordinators have appended
    /// to.
    fn flush_coordinator_output(&mut self, cx: &mut Cx<'_, S>) {
        for (from, action) in self.coordinators.take_actions::<S>() {
            self.run_coordinator_action(cx, from, action);
        }
        for answer in self.coordinators.take_answers() {
            cx.effects.tell(answer);
        }
        for id in self.coordinators.take_grown::<S>() {
            self.records_appended(cx, id);
        }
    }
}

/// Returns a topic's configuration, with the broker's as defaults. `last` caches the previous
/// result.
fn topic_config(
    last: &mut Option<(Str, Arc<TopicConfig>)>,
    broker: &BrokerConfig,
    image: &MetadataImage,
    topic: &Str,
) -> Arc<TopicConfig> {
    if let Some((name, config)) = last
        && name == topic
    {
        return config.clone();
    }

    let mut own = image.topic_configs(topic);
    if topic == crate::remote::METADATA_TOPIC {
        own.extend(crate::remote::METADATA_SETTINGS.map(|(key, value)| (key.into(), value.into())));
    }

    let config = TopicConfig::new(
        broker,
        own.iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    let config = Arc::new(config);
    *last = Some((topic.clone(), config.clone()));
    config
}

impl<S: LogStore> Machine<S> for Shard<S> {
    type Event = ShardEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: ShardEvent) {
        let is_synced = matches!(event, ShardEvent::Synced { .. });
        if self.stopping && !is_synced {
            return;
        }
        if let ShardEvent::Resumed { paused_ms } = event {
            self.discount_stall(paused_ms);
        }

        // The shard's clock stands still while its disk is stalled.
        let node_now = cx.now.monotonic;
        cx.now.monotonic = Instant(node_now.0.saturating_sub(self.paused_us));
        self.cleaner.has_seen_requests |= !is_synced && !matches!(event, ShardEvent::Tick);

        match event {
            ShardEvent::Data { token, request } => {
                self.charge_time(cx, token);
                self.serve_or_wait(cx, token, request);
            }
            ShardEvent::Produces(requests) => {
                // The shell bundles the requests of one connection.
                if let Some((token, _)) = requests.first() {
                    self.charge_time(cx, *token);
                }
                self.produce_all(cx, requests);
            }
            ShardEvent::Group {
                token,
                partition,
                request,
            } => {
                self.submit_to_coordinator(
                    cx,
                    |coordinators| &mut coordinators.groups,
                    token,
                    partition,
                    *request,
                );
            }
            ShardEvent::Transaction {
                token,
                partition,
                request,
            } => {
                self.submit_to_coordinator(
                    cx,
                    |coordinators| &mut coordinators.transactions,
                    token,
                    partition,
                    request,
                );
            }
            ShardEvent::Transactional(write) => self.write_transactional(cx, *write),
            ShardEvent::Share { token, request } => self.handle_share_request(cx, token, *request),
            ShardEvent::Answered { errand, answer } => {
                self.handle_internal_response(cx, errand, answer);
            }
            ShardEvent::ConnectionClosed(connection) => {
                self.watches.remove_connection(connection);
                self.verifications.connection_closed(connection);
                self.tiering.connection_closed(connection);
                self.close_share_sessions(cx, connection);
            }
            ShardEvent::Found(checkpoints) => {
                self.strays = strays::strays_of(&checkpoints, self.id, self.shards);
                self.checkpoints = checkpoints;
                self.is_waiting = false;
                let published = (*self.published).clone();
                let delta = MetadataDelta::everything(&published.image);
                self.apply_metadata(cx, Arc::new(Published { delta, ..published }));
                for token in self.held_descriptions.take().unwrap_or_default() {
                    self.serve_or_wait(cx, token, DataRequest::DescribeLogs);
                }
            }
            ShardEvent::Metadata(published) if self.is_waiting => self.published = published,
            ShardEvent::Metadata(published) => self.apply_metadata(cx, published),
            ShardEvent::LogDir { log_dir, state } => self.log_dir_changed(cx, log_dir, state),
            ShardEvent::StalledDirectories(stalled) => {
                self.stalled_directories_changed(cx, stalled);
            }
            ShardEvent::Resumed { paused_ms } => {
                if paused_ms >= self.config.ottla_log_stall_timeout_ms {
                    self.fail_waiting_fetches(cx);
                }
            }
            ShardEvent::CleanerBufferLent => {
                self.cleaner.handle_buffer_lent(cx, &mut self.partitions);
            }
            ShardEvent::Link(event) => self.handle_link_event(event),
            ShardEvent::IsrAnswered(answers) => self.handle_isr_responses(cx, answers),
            ShardEvent::Stored(response) => self.handle_store_response(cx, *response),
            ShardEvent::Survey => self.trace_current_state(cx),
            ShardEvent::Measure => self.emit_metrics(cx),
            ShardEvent::Synced { tokens, outcome } => {
                for token in tokens {
                    self.handle_sync_outcome(cx, token, &outcome);
                }
            }
            ShardEvent::Stop => self.stop(cx),
            ShardEvent::Tick => self.tick(cx),
        }

        self.replicate(cx);
        self.report_changes(cx);
        self.send_journal_requests(cx);
        self.flush_links(cx);
        self.request_downloads(cx);
        self.cleaner.send_buffer_request(cx, self.id);
        cx.now.monotonic = node_now;
    }

    fn deadline(&self) -> Option<Instant> {
        if self.stopping {
            return None;
        }

        let doomed = self.doomed.iter().map(|(at, ..)| *at).min();
        let next_rest = if self.rests < RESTING_MAX {
            self.resting.first()
        } else {
            None
        };
        let deadlines = [
            self.openings.has_work().then_some(Instant(0)),
            Some(self.periodic.retention),
            Some(self.periodic.checkpoint),
            doomed,
            self.occupied.values().map(|(_, again_at)| *again_at).min(),
            self.due.first(),
            next_rest,
            self.acknowledgements.deadline(),
            self.cold_reads.deadline(),
            self.replicas.deadline(),
            self.comparisons.deadline(),
            self.shares.deadline(),
            self.tiering.deadline(),
            self.cleaner.deadline(),
            self.moves.deadline(),
            self.coordinators.deadline::<S>(),
        ];

        // Unlike `flatten`, this compiles to one comparison for each.
        let never = Instant(u64::MAX);
        let earliest = deadlines.map(|at| at.unwrap_or(never)).into_iter().min()?;
        Some(Instant(earliest.0.saturating_add(self.paused_us)))
    }
}

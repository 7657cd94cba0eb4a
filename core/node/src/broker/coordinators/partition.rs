//! [`PartitionCoordinators`]: coordinators of one kind, each over a partition of an internal topic
//! that this shard leads.

use std::marker::PhantomData;
use std::sync::Arc;

use crate::trace::TraceEvent;
use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::{Instant, Now};
use ottla_log::LogStore;
use ottla_planted::{Mutation, Planted};
use ottla_protocol::{DecodeError, EncodeError, ErrorCode};
use ottla_record::{BatchBuilder, BatchOptions};

use crate::broker::Message;
use crate::broker::shard::Partitions;
use crate::config::BrokerConfig;
use crate::coordinator::{
    Action, Append, Appended, Coordinator, Producer, Replicated, Runtime, Token,
};
use crate::machine::Cx;
use crate::metadata::Published;
use crate::partition::api::TxnEnd;
use crate::partition::{LogRecord, Partition};

/// The bytes of a log that one loading step replays.
const LOAD_STEP_BYTES: u64 = 1 << 20;

/// A coordinator whose log is a partition of an internal topic.
pub trait PartitionCoordinator: Coordinator<State: Default> {
    /// Creates a coordinator that has not replayed its log yet. `published` is the current cluster
    /// metadata, and `planted` is any bug that a simulation has deliberately enabled.
    fn configured(config: &BrokerConfig, published: &Arc<Published>, planted: Planted) -> Self;
    /// Encodes a record as a key and a value; `None` is a tombstone.
    fn encode(record: &Self::Record) -> Result<(Bytes, Option<Bytes>), EncodeError>;
    /// Decodes a record from its key and value.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self::Record, DecodeError>;
    /// Replays the commit or abort marker of a transaction that wrote to this log.
    fn replay_end_marker(_state: &mut Self::State, _producer_id: i64, _is_commit: bool) {}
    /// Builds the error response to a request that this broker cannot handle.
    fn refusal(request: &Self::Request, error: ErrorCode) -> Self::Response;
    /// Returns the error response to send in place of `response` when the request's records could
    /// not be written, or were not committed in time.
    fn failed(response: Self::Response, error: ErrorCode) -> Self::Response;
    /// Wraps a coordinator's response in a message to the state machine that sent the request,
    /// which `token` identifies.
    fn message<S: LogStore>(token: Token, response: Self::Response) -> Message<S>;
    /// Fails the requests that still wait in this coordinator, when the broker stops leading its
    /// partition. Returns each error response with the token of its requester.
    fn unloaded(&mut self) -> Vec<(Token, Self::Response)>;
    /// Returns how long a response waits for its records to be replicated, in ms.
    fn write_timeout_ms(config: &BrokerConfig) -> i32 {
        config.offsets_commit_timeout_ms
    }
    /// Takes the trace events since the last call.
    fn take_traces(&mut self) -> Vec<TraceEvent> {
        Vec::new()
    }
    /// Passes new metadata to the coordinator.
    fn metadata_changed(&mut self, _now: Instant, _published: &Arc<Published>) {}
    /// Returns the group that a record belongs to, for the log.
    fn group_of(_record: &Self::Record) -> Option<&str> {
        None
    }
    /// Tells whether to acknowledge a write without appending it, a deliberate bug that tests the
    /// simulation's checks. It is false unless `_planted` enables that bug. `_record` is the
    /// write's first record.
    fn is_lost(_planted: Planted, _record: &Self::Record) -> bool {
        false
    }
    /// Tells whether a deliberately injected bug makes the coordinator skip this record when
    /// loading its log. Only simulations enable such bugs.
    fn is_overlooked(_planted: Planted, _record: &Self::Record) -> bool {
        false
    }
}

/// The shard's interface to the coordinators of one internal topic, whatever their kind.
pub(crate) trait TopicCoordinators<S: LogStore> {
    /// Notes that a coordinator is due for partition `index` of the internal topic: this shard now
    /// leads it, but its log is not open yet. Once the log is open, `load` starts the coordinator.
    fn expect(&mut self, index: i32, id: TopicIdPartition);
    /// Starts replaying the log of a partition that this shard now leads, a step at a time.
    fn load(&mut self, cx: &mut Cx<'_, S>, index: i32, partition: &mut Partition<S>, rng: Rng);
    /// Drops the coordinator of a partition that this shard no longer leads, and fails its parked
    /// requests.
    fn unload(&mut self, now: Now, index: i32);
    /// Applies the transaction marker that was appended to partition `index` at `offset`.
    fn transaction_ended(&mut self, index: i32, partition: &Partition<S>, offset: i64, end: TxnEnd);
    /// Releases the responses that waited for the high watermark of partition `index`.
    fn committed(&mut self, index: i32, partition: &Partition<S>);
    /// Tells whether any coordinator is still replaying its log.
    fn are_loading(&self) -> bool;
    /// Continues to load the coordinators that are still replaying their logs, and handles the
    /// coordinators' expired timers.
    fn tick(&mut self, cx: &mut Cx<'_, S>, partitions: &mut Partitions<S>);
    /// Passes new metadata to the coordinators.
    fn metadata_changed(&mut self, now: Instant, published: &Arc<Published>);
    /// Returns the time at which [`TopicCoordinators::tick`] is next due, if any.
    fn deadline(&self) -> Option<Instant>;
    /// Takes the responses that are ready to be sent.
    fn take_answers(&mut self) -> Vec<Message<S>>;
    /// Takes the work that coordinators want their shard to do, such as writing transaction
    /// markers. Each action comes with its coordinator's partition.
    fn take_actions(&mut self) -> Vec<(TopicIdPartition, Action)>;
    /// Takes the partitions that were appended to since the last call.
    fn take_grown(&mut self) -> Vec<TopicIdPartition>;
}

/// The coordinators of one kind, such as group coordinators, indexed by the partition of the
/// internal topic that stores their state.
#[derive(Clone, Debug)]
pub struct PartitionCoordinators<C: PartitionCoordinator> {
    config: Arc<BrokerConfig>,
    published: Arc<Published>,
    by_partition: SmallMap<i32, (TopicIdPartition, Phase<C>)>,
    ready: Vec<(Token, C::Response)>,
    grown: Vec<TopicIdPartition>,
}

/// The state of one partition's coordinator: waiting for its log to open, replaying it, or active.
#[derive(Clone, Debug)]
enum Phase<C: PartitionCoordinator> {
    /// The partition is not open yet.
    Waiting,
    /// The log is being replayed up to where it ended.
    Loading {
        state: Replicated<C::State>,
        next_offset: i64,
        end_offset: i64,
        rng: Rng,
    },
    Active(Box<Runtime<C>>),
}

/// An adapter through which a coordinator appends its records to its partition of an internal
/// topic.
struct CoordinatorLog<'a, 'b, S: LogStore, C> {
    partition: &'a mut Partition<S>,
    cx: &'a mut Cx<'b, S>,
    grown: &'a mut Vec<TopicIdPartition>,
    of: PhantomData<C>,
}

impl<S: LogStore, C: PartitionCoordinator> CoordinatorLog<'_, '_, S, C> {
    /// Appends the coordinator's records to its partition as one batch.
    fn write(
        &mut self,
        now: Now,
        options: BatchOptions,
        records: &[C::Record],
    ) -> Result<Appended, ErrorCode> {
        let mut batch = BatchBuilder::new(options);
        for record in records {
            let (key, value) = C::encode(record).map_err(|_| ErrorCode::UnknownServerError)?;
            batch.append(now.wall, Some(&key), value.as_deref(), &[]);
        }

        let planted = self.cx.traces.planted();
        if records
            .first()
            .is_some_and(|record| C::is_lost(planted, record))
        {
            let base_offset = self.partition.high_watermark();
            return Ok(Appended {
                base_offset,
                high_watermark: base_offset + records.len() as i64,
            });
        }

        let batch = batch.build(self.cx.compressors);
        let appended = self.partition.append(self.cx, &batch);
        if appended == Err(ErrorCode::MessageTooLarge)
            && let Some(group) = records.first().and_then(C::group_of)
        {
            self.cx.traces.fault(TraceEvent::GroupTooLarge {
                group: group.to_owned(),
                bytes: batch.len(),
                bytes_max: self.partition.log().config().max_message_bytes,
            });
        }
        let base_offset = appended?;
        self.grown.push(self.partition.id());
        let high_watermark = if planted.is(Mutation::CommitAcknowledgedAlone) {
            self.partition.log().log_end_offset()
        } else {
            self.partition.high_watermark()
        };
        Ok(Appended {
            base_offset,
            high_watermark,
        })
    }
}

impl<S: LogStore, C: PartitionCoordinator> Append<C::Record> for CoordinatorLog<'_, '_, S, C> {
    fn next_offset(&self) -> i64 {
        self.partition.log().log_end_offset()
    }

    fn append(&mut self, now: Now, records: &[C::Record]) -> Result<Appended, ErrorCode> {
        self.write(now, BatchOptions::default(), records)
    }

    fn append_within(
        &mut self,
        now: Now,
        producer: Producer,
        records: &[C::Record],
    ) -> Result<Appended, ErrorCode> {
        let options = BatchOptions {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            base_sequence: 0,
            is_transactional: true,
            ..BatchOptions::default()
        };
        self.write(now, options, records)
    }
}

impl<C: PartitionCoordinator> PartitionCoordinators<C> {
    /// Creates an empty set of coordinators.
    pub fn new(config: Arc<BrokerConfig>, published: Arc<Published>) -> Self {
        Self {
            config,
            published,
            by_partition: SmallMap::new(),
            ready: Vec::new(),
            grown: Vec::new(),
        }
    }

    /// Returns the loaded coordinators with their partition indexes, for inspection by the
    /// playground's display and the simulation's invariant checks.
    pub fn active(&self) -> impl Iterator<Item = (i32, &Runtime<C>)> {
        self.by_partition
            .iter()
            .filter_map(|(partition, (_, phase))| match phase {
                Phase::Active(runtime) => Some((*partition, &**runtime)),
                Phase::Waiting | Phase::Loading { .. } => None,
            })
    }

    /// Returns the topic id and number of partition `index` of a coordinator topic, such as
    /// `__consumer_offsets`. Returns `None` unless that partition's coordinator is still waiting
    /// for its log to open.
    pub(crate) fn waits_for(&self, index: i32) -> Option<TopicIdPartition> {
        self.by_partition
            .get(&index)
            .filter(|(_, phase)| matches!(phase, Phase::Waiting))
            .map(|(id, _)| *id)
    }

    /// Passes a request to the coordinator on partition `index`, or queues an error response if
    /// that is loading or not here.
    pub(in crate::broker) fn submit<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        partitions: &mut Partitions<S>,
        token: Token,
        index: i32,
        request: C::Request,
    ) {
        let refused = |error| (token, C::refusal(&request, error));
        let Some((id, phase)) = self.by_partition.get_mut(&index) else {
            return self.ready.push(refused(ErrorCode::NotCoordinator));
        };
        let Phase::Active(runtime) = phase else {
            return self
                .ready
                .push(refused(ErrorCode::CoordinatorLoadInProgress));
        };

        let Some(partition) = partitions.get_mut(id) else {
            return self.ready.push(refused(ErrorCode::NotCoordinator));
        };
        let now = cx.now;
        let mut log = CoordinatorLog {
            partition,
            cx,
            grown: &mut self.grown,
            of: PhantomData::<C>,
        };
        runtime.submit(now, &mut log, token, request);

        // A decision that follows at once does not wait for a timer.
        runtime.tick(now, &mut log);
        self.ready.extend(runtime.take_ready());
        hand_on_traces(cx, runtime);
    }

    /// Ticks the coordinators whose deadline has passed, and fails responses that have waited too
    /// long for replication.
    fn tick_due<S: LogStore>(&mut self, cx: &mut Cx<'_, S>, partitions: &mut Partitions<S>) {
        let now = cx.now;
        let commit_timeout_ms = i64::from(C::write_timeout_ms(&self.config));
        for (id, phase) in self.by_partition.values_mut() {
            let (Phase::Active(runtime), Some(partition)) = (phase, partitions.get_mut(id)) else {
                continue;
            };
            if runtime
                .deadline()
                .is_some_and(|deadline| deadline <= now.monotonic)
            {
                let mut log = CoordinatorLog {
                    partition,
                    cx,
                    grown: &mut self.grown,
                    of: PhantomData::<C>,
                };
                runtime.tick(now, &mut log);
                self.ready.extend(runtime.take_ready());
                hand_on_traces(cx, runtime);
            }

            // The followers lag, so the waiting requests fail. Their records may still be committed
            // later, without notice to the client.
            while let Some(since) = runtime.parked_since()
                && since.plus_ms(commit_timeout_ms) <= now.monotonic
            {
                let late = runtime.take_parked_since(since).into_iter();
                let refused = |response| C::failed(response, ErrorCode::CoordinatorNotAvailable);
                self.ready
                    .extend(late.map(|(token, response)| (token, refused(response))));
            }
        }
    }

    /// Replays the next part of the partition's log, and activates the coordinator at its end.
    fn load_step<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        index: i32,
        partition: &mut Partition<S>,
    ) {
        let Some((_, phase)) = self.by_partition.get_mut(&index) else {
            return;
        };
        let Phase::Loading {
            state,
            next_offset,
            end_offset,
            rng,
        } = phase
        else {
            return;
        };

        let planted = cx.traces.planted();
        let high_watermark = partition.high_watermark();
        let mut last_offset = next_offset.saturating_sub(1);
        let replayed = partition.for_each_record(
            cx,
            *next_offset,
            *end_offset,
            LOAD_STEP_BYTES,
            |at, record| {
                // From the high watermark on every state is kept until it is committed, as after an
                // append.
                if at.offset >= high_watermark {
                    state.appended(last_offset);
                }

                last_offset = at.offset;
                let state = state.tip_mut();
                let (key, value) = match record {
                    LogRecord::Data { key, value } => (key.unwrap_or_default(), value),
                    LogRecord::EndTxn { is_commit } => {
                        C::replay_end_marker(state, at.producer_id, is_commit);
                        return Ok(());
                    }
                };
                let record = C::decode(key, value).map_err(|error| error.to_string())?;
                if C::is_overlooked(planted, &record)
                    || planted.is(Mutation::TombstonesIgnored) && value.is_none()
                {
                    return Ok(());
                }
                C::replay(state, at, &record);
                Ok(())
            },
        );

        match replayed {
            Ok(next) => *next_offset = next,
            Err(_) if partition.is_being_repaired() => {
                // The shard schedules the repair, and loads the coordinator again after it.
                self.grown.push(partition.id());
                return TopicCoordinators::<S>::unload(self, cx.now, index);
            }
            Err(reason) => {
                let path = partition.name().to_string();
                partition.fail(reason.clone());
                TopicCoordinators::<S>::unload(self, cx.now, index);
                cx.traces.fault(TraceEvent::StorageFailed { path, reason });
                return;
            }
        }

        if next_offset >= end_offset {
            let coordinator = C::configured(&self.config, &self.published, planted);
            state.appended(end_offset.saturating_sub(1));
            let mut runtime = Runtime::resumed(coordinator, state.clone(), cx.now, rng.fork());
            runtime.high_watermark_advanced(partition.high_watermark());
            *phase = Phase::Active(Box::new(runtime));
        }
    }
}

/// Moves a coordinator's trace events to the node's traces.
fn hand_on_traces<S: LogStore, C: PartitionCoordinator>(
    cx: &mut Cx<'_, S>,
    runtime: &mut Runtime<C>,
) {
    for event in runtime.coordinator_mut().take_traces() {
        cx.traces.emit(|| event);
    }
}

impl<S: LogStore, C: PartitionCoordinator> TopicCoordinators<S> for PartitionCoordinators<C> {
    fn expect(&mut self, index: i32, id: TopicIdPartition) {
        self.by_partition
            .or_insert_with(index, || (id, Phase::Waiting));
    }

    fn load(&mut self, cx: &mut Cx<'_, S>, index: i32, partition: &mut Partition<S>, rng: Rng) {
        if self
            .by_partition
            .get(&index)
            .is_some_and(|(_, phase)| !matches!(phase, Phase::Waiting))
        {
            return;
        }

        let phase = Phase::Loading {
            state: Replicated::new(C::State::default()),
            next_offset: partition.log_start_offset(),
            // The previous leader's last records may have been acknowledged before this broker
            // learned that they are committed.
            end_offset: partition.log_end_offset(),
            rng,
        };
        self.by_partition.insert(index, (partition.id(), phase));
        self.load_step(cx, index, partition);
    }

    fn unload(&mut self, now: Now, index: i32) {
        if let Some((_, Phase::Active(mut runtime))) = self.by_partition.remove(&index) {
            self.ready.extend(runtime.coordinator_mut().unloaded());
            self.ready
                .extend(runtime.abandon(now, ErrorCode::NotLeaderOrFollower));
        }
    }

    fn transaction_ended(
        &mut self,
        index: i32,
        partition: &Partition<S>,
        offset: i64,
        end: TxnEnd,
    ) {
        let Some((_, phase)) = self.by_partition.get_mut(&index) else {
            return;
        };
        match phase {
            Phase::Waiting => {}
            Phase::Loading { end_offset, .. } => *end_offset = offset.saturating_add(1),
            Phase::Active(runtime) => {
                runtime.appended_elsewhere(offset, |state| {
                    C::replay_end_marker(state, end.producer_id, end.marker.is_commit);
                });
                runtime.high_watermark_advanced(partition.high_watermark());
                self.ready.extend(runtime.take_ready());
            }
        }
    }

    fn are_loading(&self) -> bool {
        self.by_partition
            .values()
            .any(|(_, phase)| matches!(phase, Phase::Loading { .. }))
    }

    fn committed(&mut self, index: i32, partition: &Partition<S>) {
        if let Some((_, Phase::Active(runtime))) = self.by_partition.get_mut(&index) {
            runtime.high_watermark_advanced(partition.high_watermark());
            self.ready.extend(runtime.take_ready());
        }
    }

    fn tick(&mut self, cx: &mut Cx<'_, S>, partitions: &mut Partitions<S>) {
        let loading: Vec<(i32, TopicIdPartition)> = self
            .by_partition
            .iter()
            .filter(|(_, (_, phase))| matches!(phase, Phase::Loading { .. }))
            .map(|(index, (id, _))| (*index, *id))
            .collect();
        for (index, id) in loading {
            if let Some(partition) = partitions.get_mut(&id) {
                self.load_step(cx, index, partition);
            }
        }
        self.tick_due(cx, partitions);
    }

    fn metadata_changed(&mut self, now: Instant, published: &Arc<Published>) {
        self.published = published.clone();
        for (_, phase) in self.by_partition.values_mut() {
            if let Phase::Active(runtime) = phase {
                runtime.coordinator_mut().metadata_changed(now, published);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let commit_timeout_ms = i64::from(C::write_timeout_ms(&self.config));
        self.by_partition
            .values()
            .filter_map(|(_, phase)| match phase {
                Phase::Waiting => None,
                Phase::Loading { .. } => Some(Instant(0)),
                Phase::Active(runtime) => {
                    let late = runtime
                        .parked_since()
                        .map(|since| since.plus_ms(commit_timeout_ms));
                    runtime.deadline().into_iter().chain(late).min()
                }
            })
            .min()
    }

    fn take_answers(&mut self) -> Vec<Message<S>> {
        let ready = std::mem::take(&mut self.ready).into_iter();
        ready
            .map(|(token, response)| C::message(token, response))
            .collect()
    }

    fn take_actions(&mut self) -> Vec<(TopicIdPartition, Action)> {
        let mut actions = Vec::new();
        for (id, phase) in self.by_partition.values_mut() {
            if let Phase::Active(runtime) = phase {
                actions.extend(
                    std::iter::from_fn(|| runtime.take_action()).map(|action| (*id, action)),
                );
            }
        }
        actions
    }

    fn take_grown(&mut self) -> Vec<TopicIdPartition> {
        std::mem::take(&mut self.grown)
    }
}

//! Requests from connections to a shard's partitions.

use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_log::LogStore;
use ottla_log::file_names::LOG_SUFFIX;
use ottla_protocol::ErrorCode;

use super::{Shard, SyncPurpose};
use crate::broker::acknowledgements::{AckCondition, AwaitedPartition};
use crate::broker::log_dirs::LogDirState;
use crate::broker::{Answer, ConnectionEvent, Message};
use crate::coordinator::Token;
use crate::machine::Cx;
use crate::partition::api::{
    Acks, DataRequest, DataResponse, DeleteRecordsPart, DescribedLog, DescribedLogs, EpochPart,
    Fetched, ListOffsetsPart, MarkerPart, MovePart, Part, ProduceError, ProducePart, Produced,
    Reader, WatchPart,
};
use crate::partition::{self, Partition};

/// The result of appending one partition's batch.
pub(super) type ProduceResult = Result<Produced, ProduceError>;

/// The part of a Produce request that one shard appends.
pub(super) struct ShardProduce {
    pub(super) token: Token,
    pub(super) version: i16,
    pub(super) acks: Acks,
    pub(super) parts: Vec<ProducePart>,
    /// The results of the partitions that were refused already, each with its index.
    pub(super) refused: Vec<(usize, ProduceResult)>,
}

impl<S: LogStore> Shard<S> {
    /// Serves a produce, fetch or other request to the shard's partitions, responding now or once
    /// its wait is over.
    pub(super) fn handle_data_request(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        request: DataRequest,
    ) {
        if !self.openings.is_empty() {
            self.prioritize_opening(cx, &request.partitions());
        }

        let response = match request {
            DataRequest::Produce {
                version,
                acks,
                timeout_ms,
                may_pass_on,
                parts,
            } => {
                let acks = Acks {
                    required: acks,
                    timeout_ms,
                    may_pass_on,
                };
                let produce = ShardProduce {
                    token,
                    version,
                    acks,
                    parts,
                    refused: Vec::new(),
                };
                return self.produce(cx, produce, &mut std::iter::empty());
            }
            DataRequest::Watch { parts, reader } => return self.watch(cx, token, parts, &reader),
            DataRequest::Unwatch => return self.unwatch(token.connection),
            DataRequest::Read {
                parts,
                reader,
                max_bytes,
                first_batch_whole,
            } => self.read(cx, token, &parts, &reader, max_bytes, first_batch_whole),
            DataRequest::ListOffsets { parts, isolation } => {
                return self.list_offsets(cx, token, parts, isolation);
            }
            DataRequest::OffsetsBefore { parts, isolation } => {
                let look_up = |part: &ListOffsetsPart, count| {
                    let partition = self.served_partition(part.partition)?;
                    partition.offsets_before(part.timestamp, count, isolation, cx.now.wall)
                };
                let found = parts
                    .iter()
                    .map(|(part, count)| (part.index, look_up(part, *count)));
                DataResponse::OffsetsBefore(found.collect())
            }
            DataRequest::OffsetForLeaderEpoch { parts } => {
                let end = |part: &EpochPart| {
                    let partition = self.served_partition(part.partition)?;
                    partition.epoch_end(part.current_leader_epoch, part.leader_epoch)
                };
                DataResponse::EpochEnds(parts.iter().map(|part| (part.index, end(part))).collect())
            }
            DataRequest::DeleteRecords { timeout_ms, parts } => {
                return self.delete_records(cx, token, &parts, timeout_ms);
            }
            DataRequest::WriteTxnMarkers { parts } => {
                return self.write_txn_markers(cx, token, &parts);
            }
            DataRequest::DescribeProducers { parts } => {
                let describe = |part: &Part| {
                    let partition = self.served_partition(part.partition);
                    (part.index, partition.map(Partition::producers))
                };
                DataResponse::Producers(parts.iter().map(describe).collect())
            }
            DataRequest::DescribeLogs => match &mut self.held_descriptions {
                Some(held) => return held.push(token),
                None => DataResponse::Logs(self.describe_storage(cx)),
            },
            DataRequest::MoveReplicas { parts } => {
                let begin = |part: MovePart| {
                    let begun = self.move_replica(cx, part.partition, part.log_dir);
                    (part.index, begun)
                };
                DataResponse::Moving(parts.into_iter().map(begin).collect())
            }
        };
        self.reply(cx, token, response);
    }

    /// Has requests for the shard's logs wait until those are found, since an empty list would be
    /// wrong. Only a node that needs no other to find them may call it.
    pub(crate) fn hold_descriptions(&mut self) {
        self.held_descriptions = Some(Vec::new());
    }

    /// Raises the partitions' log start offsets, and responds once every replica has followed.
    fn delete_records(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        parts: &[DeleteRecordsPart],
        timeout_ms: i32,
    ) {
        let mut answers = Vec::with_capacity(parts.len());
        let mut awaited = Vec::new();
        for part in parts {
            let answer = match self.partitions.get_mut(&part.partition) {
                Some(partition) => partition.delete_records(cx, part.offset),
                None => Err(self.unserved_partition_error(part.partition)),
            };
            if let Ok(up_to) = answer
                && self.low_watermark(part.partition) < up_to
            {
                awaited.push(AwaitedPartition {
                    partition: part.partition,
                    until: AckCondition::Deleted,
                    up_to,
                    index: part.index,
                });
            }

            answers.push((part.index, answer));
            self.flush(cx, part.partition);
            self.mark_changed(part.partition);
        }

        let response = DataResponse::Deleted(answers);
        self.respond_when_ready(cx, token, response, awaited, timeout_ms);
    }

    /// Appends transaction markers, and responds once they are committed, as with `acks=all`.
    fn write_txn_markers(&mut self, cx: &mut Cx<'_, S>, token: Token, parts: &[MarkerPart]) {
        let mut answers: Vec<_> = parts
            .iter()
            .map(|part| (part.index, self.end_transaction(cx, part)))
            .collect();

        let mut awaited = Vec::new();
        for (part, (_, answer)) in parts.iter().zip(&mut answers) {
            if answer.is_err() {
                continue;
            }
            match self.ack_condition(part.partition, -1, part.index) {
                Ok(condition) => awaited.extend(condition),
                Err(error) => *answer = Err(error),
            }
        }

        let response = DataResponse::Marked(answers);
        self.respond_when_ready(cx, token, response, awaited, self.config.request_timeout_ms);
    }

    /// Describes the shard's local and remote logs, its offline directories and its problems.
    fn describe_storage(&mut self, cx: &mut Cx<'_, S>) -> DescribedLogs {
        let offline = self.offline_log_dirs().collect();
        let remote = self
            .remote_meters(cx)
            .filter(|(partition, _)| partition.is_leader())
            .map(|(partition, meters)| (partition.id(), meters.size))
            .collect();
        let mut problems = self.problems(cx.store);
        problems.extend(self.describe_strays(cx.store));
        DescribedLogs {
            logs: self.describe_logs(cx),
            offline,
            remote,
            problems,
        }
    }

    /// Reads the partitions of a fetch in order, within a budget of `left` bytes. With
    /// `first_batch_whole`, the first batch is returned even if it exceeds that budget.
    fn read(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        parts: &[WatchPart],
        reader: &Reader,
        mut left: u64,
        mut first_batch_whole: bool,
    ) -> DataResponse<S> {
        let mut read = Vec::with_capacity(parts.len());
        for part in parts {
            self.watches.remove(token.connection, part.partition);
            let fetched = self.read_partition(cx, part, reader, left, first_batch_whole);

            if let Ok(size @ 1..) = fetched.as_ref().map(Fetched::size) {
                left = left.saturating_sub(size);
                if reader.replica.is_some() {
                    let throttle = &mut self.throttles.leader;
                    throttle.record(cx.now.monotonic, part.partition, size);
                }
                first_batch_whole = false;
            }

            if fetched.is_err() {
                self.maybe_schedule_repair(part.partition);
            }
            read.push((part.index, fetched));
        }

        let mut results = read.iter().flat_map(|(_, result)| result);
        if results.any(|fetched| fetched.tiered.is_some() && fetched.size() > 0) {
            // A chunk may have left room for a reader that has waited longer.
            self.wake_remote_readers(cx);
        }
        DataResponse::Read(read)
    }

    /// Reads one partition of a fetch from the local log or, for a consumer, from remote storage.
    fn read_partition(
        &mut self,
        cx: &mut Cx<'_, S>,
        part: &WatchPart,
        reader: &Reader,
        left: u64,
        first_batch_whole: bool,
    ) -> Result<Fetched<S>, ErrorCode> {
        let preferred_replica = self.preferred_read_replica(cx, part, reader);
        let is_held_back = self.is_held_back(cx.now.monotonic, part.partition, reader);
        let Some(partition) = self.partitions.get_mut(&part.partition) else {
            return Err(self.unserved_partition_error(part.partition));
        };
        if let Some(replica) = preferred_replica {
            return partition.elsewhere(part, replica);
        }
        if is_held_back {
            // A throttled follower learns the offsets, but gets no records.
            return partition.read(cx, part, reader, 0, false);
        }

        let local = partition.read(cx, part, reader, left, first_batch_whole)?;
        if local.tiered.is_some() && reader.replica.is_none() {
            let remote = self.tiering.remote(part.partition);
            return partition.read_remotely(cx, remote, part, reader, left, first_batch_whole);
        }
        Ok(local)
    }

    /// Appends this shard's part of a Produce request, and responds once its `acks` is satisfied.
    /// `written` has one item per part: `None` if the part is still to be appended, or its result
    /// if it was already written together with other requests.
    pub(super) fn produce(
        &mut self,
        cx: &mut Cx<'_, S>,
        request: ShardProduce,
        written: &mut dyn Iterator<Item = Option<ProduceResult>>,
    ) {
        let acks = request.acks.required;
        let timeout_ms = request.acks.timeout_ms;
        let mut grown = Vec::with_capacity(request.parts.len());
        let mut answers = request.refused;
        answers.reserve(request.parts.len());
        let mut awaited = Vec::new();

        for part in request.parts {
            let written = written.next().flatten();
            let may_pass_on = written.is_none() && request.acks.may_pass_on;
            if may_pass_on && self.next_leader(part.partition).is_some() {
                // The new leader's response will replace this error.
                let error = ProduceError::of(ErrorCode::NotLeaderOrFollower);
                answers.push((part.index, Err(error)));
                awaited.push(self.forward_batch(cx.now.monotonic, acks, timeout_ms, part));
                continue;
            }

            let mut answer =
                written.unwrap_or_else(|| self.produce_part(cx, request.version, acks, &part));
            if let Ok(appended) = answer {
                grown.push(part.partition);
                match self.ack_condition(part.partition, acks, part.index) {
                    Ok(condition) => awaited.extend(condition),
                    Err(code) => {
                        answer = Err(ProduceError {
                            appended: Some(appended),
                            log_start_offset: appended.log_start_offset,
                            ..ProduceError::of(code)
                        });
                    }
                }
            }

            if answer.is_err() {
                self.maybe_schedule_repair(part.partition);
            }
            answers.push((part.index, answer));
        }

        let response = DataResponse::Produced(answers);
        self.respond_when_ready(cx, request.token, response, awaited, timeout_ms);
        for partition in grown {
            self.records_appended(cx, partition);
        }
    }

    /// Appends one partition's batch of a Produce request.
    fn produce_part(
        &mut self,
        cx: &mut Cx<'_, S>,
        version: i16,
        acks: i16,
        part: &ProducePart,
    ) -> ProduceResult {
        let Some(partition) = self.partitions.get_mut(&part.partition) else {
            let code = self.unserved_partition_error(part.partition);
            return Err(ProduceError::of(code));
        };
        partition.produce_with_summary(cx, version, acks, &part.records, part.walk)
    }

    /// Returns a partition that this shard serves, or the error code for one that it does not.
    fn served_partition(&self, id: TopicIdPartition) -> Result<&Partition<S>, ErrorCode> {
        match self.partitions.get(&id) {
            Some(partition) => Ok(partition),
            None => Err(self.unserved_partition_error(id)),
        }
    }

    /// Returns the error code for a partition that this shard does not serve.
    pub(super) fn unserved_partition_error(&self, id: TopicIdPartition) -> ErrorCode {
        if self.openings.has_failed(id)
            || self.not_created.contains_key(&id)
            || self.missing.contains_key(&id)
        {
            ErrorCode::KafkaStorageError
        } else {
            ErrorCode::NotLeaderOrFollower
        }
    }

    /// Lists the log directories that are offline.
    pub(super) fn offline_log_dirs(&self) -> impl Iterator<Item = LogDirId> {
        let directories =
            (0..self.config.log_dirs.len()).filter_map(|index| u16::try_from(index).ok());
        directories.map(LogDirId).filter(|log_dir| {
            self.log_dirs.get(log_dir) == Some(&LogDirState::Offline)
                || self.checkpoints.is_offline(*log_dir)
        })
    }

    /// Lists the log directory and size of each replica on this shard, including future replicas
    /// and logs that are not open yet.
    pub(super) fn describe_logs(&self, cx: &mut Cx<'_, S>) -> Vec<DescribedLog> {
        let open = self.partitions.values().map(|partition| DescribedLog {
            partition: partition.id(),
            log_dir: partition.log_dir(),
            size: partition.size(),
            offset_lag: None,
        });
        let mut logs: Vec<_> = open.collect();

        let unopened = self.openings.ids().filter_map(|id| {
            let (name, log_dir) = self.location_on_disk(id)?;
            let dir = partition::dir(&self.config, log_dir, &name)?;
            let files = cx.store.list(&dir).ok()?;
            let segments = files.iter().filter(|file| file.name.ends_with(LOG_SUFFIX));
            let size = segments.fold(0_u64, |size, file| size.saturating_add(file.len));
            Some(DescribedLog {
                partition: id,
                log_dir,
                size,
                offset_lag: None,
            })
        });
        logs.extend(unopened);
        logs.extend(self.future_replicas());
        logs
    }

    /// Appends a transaction marker to the partition, and notifies the coordinator that keeps its
    /// state in that partition, if there is one.
    pub(super) fn end_transaction(
        &mut self,
        cx: &mut Cx<'_, S>,
        part: &MarkerPart,
    ) -> Result<(), ErrorCode> {
        let absent = self.unserved_partition_error(part.partition);
        let partition = self.partitions.get_mut(&part.partition).ok_or(absent)?;
        let offset = partition.write_txn_marker(cx, part.end)?;
        self.verifications.record_marker(part.partition, part.end);
        let name = partition.name();
        if let Some(coordinators) = self.coordinators.for_topic(&name.topic) {
            coordinators.transaction_ended(name.partition, partition, offset, part.end);
        }
        self.records_appended(cx, part.partition);
        Ok(())
    }

    /// Sends `response` once all `awaited` conditions are met, or after `timeout_ms`.
    pub(super) fn respond_when_ready(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        response: DataResponse<S>,
        awaited: Vec<AwaitedPartition>,
        timeout_ms: i32,
    ) {
        if awaited.is_empty() {
            return self.reply(cx, token, response);
        }
        // A wait for a sync alone has no timeout: the sync completes or fails.
        let may_expire = awaited
            .iter()
            .any(|awaited| awaited.until != AckCondition::Durable);
        let deadline = may_expire.then(|| cx.now.monotonic.plus_ms(i64::from(timeout_ms)));
        self.acknowledgements
            .add(token, response, awaited, deadline);
    }

    /// Returns what the response to an append must wait for on one partition: a commit or an fsync.
    /// Returns `None` if it need not wait. `index` is the partition's position in the response.
    /// Fails if the append is committed but the ISR has become too small.
    fn ack_condition(
        &self,
        id: TopicIdPartition,
        acks: i16,
        index: usize,
    ) -> Result<Option<AwaitedPartition>, ErrorCode> {
        let Some(partition) = self.partitions.get(&id) else {
            return Ok(None);
        };
        let (until, up_to) = if acks == -1 && partition.leadership().is_some() {
            (AckCondition::Committed, partition.uncommitted())
        } else {
            (AckCondition::Durable, partition.unsynced())
        };

        match (up_to, partition.error_after_append()) {
            (Some(up_to), _) => Ok(Some(AwaitedPartition {
                partition: id,
                until,
                up_to,
                index,
            })),
            (None, Some(error)) if until == AckCondition::Committed => Err(error),
            (None, _) => Ok(None),
        }
    }

    /// Responds to the requests whose wait for an acknowledgement has timed out.
    pub(super) fn expire_acknowledgements(&mut self, cx: &mut Cx<'_, S>) {
        for (token, response) in self.acknowledgements.take_expired(cx.now.monotonic) {
            self.reply(cx, token, response);
        }
    }

    /// Sends `response` to the connection or shard whose request `token` identifies.
    pub(super) fn reply(&self, cx: &mut Cx<'_, S>, token: Token, response: DataResponse<S>) {
        if token.connection.shard().is_some()
            && let Some(answer) = to_internal_answer(cx, &response)
        {
            return cx.effects.tell(Message::answer(token, answer));
        }

        let event = ConnectionEvent::Shard {
            request: token.request,
            shard: self.id,
            response,
        };
        cx.effects
            .tell(Message::Connection(token.connection, event));
    }

    /// Wakes the waiting requests and syncs closed segments, after an append.
    pub(super) fn records_appended(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        self.notify_waiters(cx, id, false);
    }

    /// Wakes the requests that wait on a changed partition, and starts a disk sync if one is due.
    /// `has_committed` says that the high watermark advanced. Share fetches read only committed
    /// records, so they are woken only then, or if the whole log is committed.
    fn notify_waiters(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition, has_committed: bool) {
        let Some(partition) = self.partitions.get(&id) else {
            return;
        };
        let has_committed = has_committed || partition.uncommitted().is_none();
        let high_watermark = partition.high_watermark();
        let error = partition.error_after_append();
        let completed = self.acknowledgements.complete_up_to(
            id,
            AckCondition::Committed,
            high_watermark,
            error,
        );
        for (token, response) in completed {
            self.reply(cx, token, response);
        }

        if has_committed {
            self.shares.wake(cx, id);
        }
        self.flush(cx, id);
        self.mark_changed(id);
    }

    /// Starts a partition's sync if one is due. If its disk has failed, refuses the requests that
    /// wait for a sync.
    pub(super) fn flush(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        self.check_folder(cx, id);
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        partition.bypass_journal(self.moves.is_in_progress(id));
        if let Some((targets, reached)) = partition.plan_sync(cx) {
            self.begin_flush(cx, id, targets, reached, SyncPurpose::Flush);
        } else if let Some((append, reached)) = partition.take_journal_append(cx) {
            let log_dir = partition.log_dir();
            let purpose = SyncPurpose::Journaled(id, reached);
            self.queue_journal_request(log_dir, id, Some(append), purpose);
        } else if partition.failure().is_some() {
            self.fail_delayed_responses(cx, id, ErrorCode::KafkaStorageError);
        }
    }

    /// Notifies the requests that wait on partition `id` that its high watermark has advanced. If
    /// the partition stores a coordinator's state, that coordinator is notified too.
    pub(super) fn committed(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        if let Some(partition) = self.partitions.get(&id)
            && let Some(coordinators) = self.coordinators.for_topic(&partition.name().topic)
        {
            coordinators.committed(partition.name().partition, partition);
        }
        self.notify_waiters(cx, id, true);
        self.flush_coordinator_output(cx);
    }

    /// Reports `error` for the partition in every pending response that waits on it, and sends the
    /// responses that are then complete.
    pub(super) fn fail_delayed_responses(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        error: ErrorCode,
    ) {
        for (token, response) in self.acknowledgements.fail_partition(id, error) {
            self.reply(cx, token, response);
        }
    }
}

/// Extracts the result of an internal request, which a shard made rather than a client. A write of
/// transaction markers has a result for each partition; any other such request names a single
/// partition. Returns `None` for response types that shards never request.
fn to_internal_answer<S: LogStore>(
    cx: &mut Cx<'_, S>,
    response: &DataResponse<S>,
) -> Option<Answer> {
    match response {
        DataResponse::Marked(parts) => {
            let errors = parts
                .iter()
                .map(|(_, result)| result.err().unwrap_or_default());
            Some(Answer::Marked(errors.collect()))
        }
        DataResponse::Produced(parts) => {
            let (_, result) = parts.first()?;
            let error = result.as_ref().err().map(|error| error.code);
            Some(Answer::Produced(error.unwrap_or(ErrorCode::None)))
        }
        DataResponse::Offsets(parts) => {
            let (_, result) = parts.first()?;
            Some(Answer::Offset(result.map(|listed| listed.offset)))
        }
        DataResponse::Read(parts) => {
            let (_, result) = parts.first()?;
            let records = match result.as_ref().map(|fetched| &fetched.records) {
                Ok(Some((slice, _))) => cx
                    .store
                    .read_slice(slice)
                    .or(Err(ErrorCode::KafkaStorageError)),
                Ok(None) => Ok(Default::default()),
                Err(error) => Err(*error),
            };
            Some(Answer::Records(records))
        }
        _ => None,
    }
}

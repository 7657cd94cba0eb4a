//! A replica's requests to the partition's other replicas: for the records that a repair needs, and
//! for the progress of their cleaners.

use ottla_base::ids::TopicIdPartition;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;

use super::internal_requests::InternalRequest;
use super::{Shard, SyncPurpose};
use crate::broker::inter_broker::PeerFetch;
use crate::broker::{Answer, Message};
use crate::machine::{Cx, SyncOutcome};
use crate::partition::RepairAction;
use crate::partition::api::PeerRecords;

impl<S: LogStore> Shard<S> {
    /// Continues the repair of a partition's damaged log, if that is due, for example by fetching
    /// the lost records from another replica.
    pub(super) fn maybe_repair(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        if partition
            .repair_deadline()
            .is_none_or(|due| due > cx.now.monotonic)
        {
            return;
        }

        self.cleaner.abort_cleaning(cx, partition);
        match partition.step_repair(cx) {
            None => {}
            Some(RepairAction::Fetch { broker, offset }) => {
                let fetch = PeerFetch {
                    partition: id,
                    offset,
                    max_bytes: self.config.replica_fetch_max_bytes.max(1),
                    epoch: None,
                };
                self.fetch_from_peer(cx, broker, InternalRequest::Repair(id, broker), fetch);
            }
            Some(RepairAction::Sync(targets)) => self.sync(cx, targets, SyncPurpose::Repair(id)),
            Some(RepairAction::RoundEnded) => {
                if partition.is_leader()
                    && let Some(coordinators) = self.coordinators.for_topic(&partition.name().topic)
                {
                    coordinators.load(cx, partition.name().partition, partition, self.rng.fork());
                }
            }
        }
        self.report_directory_of(cx, id);
    }

    /// Handles the records fetched from `broker` to repair a damaged range of this broker's
    /// replica.
    pub(super) fn handle_repair_fetch(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        broker: i32,
        response: Result<PeerRecords, ErrorCode>,
    ) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        let registration = self.published.image.partition(id.topic_id, id.partition);
        let is_in_sync =
            registration.is_some_and(|registration| registration.isr.contains(&broker));
        partition.handle_repair_response(cx, broker, is_in_sync, response);
        self.mark_changed(id);
    }

    /// Continues the repair of a partition's damaged log once an fsync has completed. Fails the
    /// partition if the fsync failed.
    pub(super) fn handle_repair_sync(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        outcome: &SyncOutcome,
    ) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        match outcome {
            SyncOutcome::Done => partition.continue_repair(cx.now.monotonic),
            SyncOutcome::Failed(reason) => self.handle_sync_failure(cx, id, reason),
        }
        self.mark_changed(id);
    }

    /// Schedules the partition's repair if a read has just found damaged records in its log.
    pub(super) fn maybe_schedule_repair(&mut self, id: TopicIdPartition) {
        if self
            .partitions
            .get(&id)
            .is_some_and(|partition| partition.is_being_repaired())
        {
            self.mark_changed(id);
        }
    }

    /// Asks the partition's other replicas up to which offset they have compacted their logs. Does
    /// nothing until the next such check is due.
    pub(super) fn poll_peer_compaction(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        for (broker, offset) in
            partition.peers_to_ask(cx.now.monotonic, self.in_force.log_cleaner_backoff_ms)
        {
            let fetch = PeerFetch {
                partition: id,
                offset,
                max_bytes: 0,
                epoch: None,
            };
            self.fetch_from_peer(
                cx,
                broker,
                InternalRequest::CleanedOffset(id, broker),
                fetch,
            );
        }
    }

    /// Sends a one-off fetch to the replica on `broker`. It fails with `BROKER_NOT_AVAILABLE` if
    /// that broker is unknown or fenced.
    pub(super) fn fetch_from_peer(
        &mut self,
        cx: &mut Cx<'_, S>,
        broker: i32,
        internal_request: InternalRequest,
        fetch: PeerFetch,
    ) {
        let token = self.internal_requests.begin(internal_request);
        if self
            .published
            .image
            .broker(broker)
            .is_none_or(|registration| registration.fenced)
        {
            return cx.effects.tell(Message::answer(
                token,
                Answer::Peer(Err(ErrorCode::BrokerNotAvailable)),
            ));
        }

        self.queue_inter_broker_request(
            cx,
            broker,
            token,
            |inter_broker| &mut inter_broker.peer_fetches,
            fetch,
        );
    }
}

//! Replication in a shard: the followers of the partitions it leads, and its own follower replicas.

use std::sync::Arc;

use ottla_base::ids::TopicIdPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::network::{Failure, Lane, LinkEffect, LinkEvent, Network, Reply, Target};
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{FetchResponse, ListOffsetsResponse};
use ottla_protocol::{ErrorCode, Records};

use super::Shard;
use super::passing_on::ForwardedBatches;
use crate::broker::acknowledgements::AckCondition;
use crate::broker::inter_broker::InterBrokerSender;
use crate::broker::{LifecycleEvent, Message};
use crate::controller::ControllerEvent;
use crate::machine::{Cx, Effect, LinkOwner};
use crate::metadata::{MetadataImage, PartitionRegistration, Published};
use crate::partition::api::{Reader, Replica, WatchPart};
use crate::partition::{Followed, LeaderData};
use crate::replication::bulk::BulkReplicas;
use crate::replication::fetcher::{
    FETCH_VERSIONS, LIST_OFFSETS_VERSIONS, LeaderEnd, ReplicaIdentity, client_id,
};
use crate::replication::{FetchPosition, Fetcher, IsrAnswer, IsrProposal};

/// A leader's log directory that this shard's followers fetch from. Each has its own fetcher and
/// connections, since a fetch waits for the slowest disk among its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FetchSource {
    broker: i32,
    /// The directory's position in the broker's registration.
    directory: usize,
    is_bulk: bool,
}

impl FetchSource {
    /// Returns the key that selects a partition's replica fetcher: the leader's id, the leader's
    /// log directory, and `is_bulk`. Replicas with large responses set `is_bulk` to get a separate
    /// fetcher. Returns `None` if there is no leader.
    fn for_partition(
        image: &MetadataImage,
        partition: &PartitionRegistration,
        is_bulk: bool,
    ) -> Option<Self> {
        let broker = Some(partition.leader).filter(|leader| *leader >= 0)?;
        let mut all = image
            .broker(broker)
            .into_iter()
            .flat_map(|leader| &leader.directories);
        Some(Self {
            broker,
            directory: all
                .position(|id| Some(*id) == partition.directory(broker))
                .unwrap_or(0),
            is_bulk,
        })
    }

    /// Returns which of the follower's connections to the leader carries these fetches. Each log
    /// directory of the leader gets two: a normal one, and one for partitions with large fetch
    /// responses.
    fn link(self) -> usize {
        2 * self.directory + usize::from(self.is_bulk)
    }
}

/// A shard's state for talking to other nodes: its replica fetchers, produced batches being
/// forwarded to new leaders, other inter-broker requests and proposed ISR changes.
#[derive(Clone, Debug)]
pub(super) struct ReplicationState {
    fetchers: SmallMap<FetchSource, Fetcher>,
    pub(super) passed_on: ForwardedBatches,
    pub(super) inter_broker: InterBrokerSender,
    sources: BTreeMap<TopicIdPartition, FetchSource>,
    bulk: BulkReplicas,
    pub(super) network: Network,
    links: Vec<LinkEffect>,
    proposals: Vec<IsrProposal>,
    /// The throttled replicas that had reached the leader's high watermark at their last fetch.
    caught_up: BTreeSet<TopicIdPartition>,
    /// When to check next for followers that fell out of sync; `None` while there are no followers.
    shrink_at: Option<Instant>,
}

impl ReplicationState {
    /// Creates one shard's replication state, with no fetchers or connections to other brokers yet.
    pub(super) fn new(node_id: i32, shard: u16) -> Self {
        Self {
            fetchers: SmallMap::new(),
            passed_on: ForwardedBatches::default(),
            inter_broker: InterBrokerSender::default(),
            sources: BTreeMap::new(),
            bulk: BulkReplicas::default(),
            network: Network::new(client_id(node_id, shard)),
            links: Vec::new(),
            proposals: Vec::new(),
            caught_up: BTreeSet::new(),
            shrink_at: None,
        }
    }

    /// Returns when the shard's replication next has timed work: for a replica fetcher, a
    /// connection, a batch forwarded to a new leader, or the check for lagging ISR members.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        let fetchers = self.fetchers.values().filter_map(Fetcher::deadline);
        fetchers
            .chain(self.network.deadline())
            .chain(self.passed_on.deadline())
            .chain(self.shrink_at)
            .min()
    }

    /// Tells whether nothing is to be sent or handled until another broker responds.
    #[inline]
    fn is_only_waiting(&mut self) -> bool {
        let is_waiting =
            |fetcher: &Fetcher| fetcher.is_only_awaiting_fetch() && !fetcher.is_empty();
        !self.network.has_output()
            && self.fetchers.values().all(is_waiting)
            && self.passed_on.is_empty()
            && self.inter_broker.is_idle()
    }

    /// Sets the broker that a partition is fetched from; `None` stops fetching.
    fn set_fetch_source(&mut self, id: TopicIdPartition, source: Option<FetchSource>) {
        self.caught_up.remove(&id);
        if let Some(before) = self.sources.remove(&id)
            && let Some(fetcher) = self.fetchers.get_mut(&before)
        {
            fetcher.remove(id);
        }

        if let Some(source) = source {
            self.sources.insert(id, source);
            self.fetchers.or_default(source).add(id);
        } else {
            self.bulk.remove(id);
        }
    }

    /// Assigns a follower partition to the normal replica fetcher or to the separate fetcher for
    /// bulk data, by the size of its fetch responses. `bytes` is the size of the latest response.
    fn choose_fetcher_by_size(&mut self, now: Instant, id: TopicIdPartition, bytes: usize) {
        if self.bulk.record(now, id, bytes) {
            let is_bulk = self.bulk.contains(id);
            self.set_fetch_source(
                id,
                self.sources
                    .get(&id)
                    .map(|source| FetchSource { is_bulk, ..*source }),
            );
        }
    }

    /// Returns the fetcher that replicates this partition from its leader, if there is one.
    pub(super) fn fetcher_of(&mut self, id: TopicIdPartition) -> Option<&mut Fetcher> {
        self.fetchers.get_mut(self.sources.get(&id)?)
    }

    /// Tells the replica fetcher of partition `id` that the fetch position has changed, or that
    /// fetching may resume.
    pub(super) fn changed(&mut self, id: TopicIdPartition) {
        if let Some(fetcher) = self.fetcher_of(id) {
            fetcher.changed(id);
        }
    }
}

impl<S: LogStore> Shard<S> {
    /// Emits the queued ISR proposals, and the queued I/O on the connections to other brokers.
    pub(super) fn flush_links(&mut self, cx: &mut Cx<'_, S>) {
        if !self.replicas.proposals.is_empty() {
            let proposals = std::mem::take(&mut self.replicas.proposals);
            cx.effects
                .tell(Message::Lifecycle(LifecycleEvent::Proposed(proposals)));
        }
        if self.replicas.links.is_empty() {
            return;
        }
        for effect in self.replicas.links.drain(..) {
            cx.effects.push(Effect::Link {
                owner: LinkOwner::Shard(self.id),
                effect,
            });
        }
    }

    /// Returns this broker's epoch according to the cluster metadata, or -1 if it is not
    /// registered.
    fn broker_epoch(&self) -> i64 {
        self.published
            .image
            .broker(self.config.node_id)
            .map_or(-1, |broker| broker.epoch)
    }

    /// Records a follower's progress from its fetch. Returns true if the high watermark advanced.
    pub(super) fn record_follower_fetch(
        &mut self,
        cx: &mut Cx<'_, S>,
        part: &WatchPart,
        replica: Replica,
    ) -> Result<bool, ErrorCode> {
        let broker_epoch = self.broker_epoch();
        let absent = self.unserved_partition_error(part.partition);
        let partition = self.partitions.get_mut(&part.partition).ok_or(absent)?;
        let has_committed = partition.follower_fetched(cx, part, replica, broker_epoch)?;
        self.replicas.proposals.extend(partition.take_proposal());
        self.acknowledge_deletions(cx, part.partition);
        Ok(has_committed)
    }

    /// Responds to each waiting DeleteRecords request whose offset the partition's low watermark
    /// has reached.
    pub(super) fn acknowledge_deletions(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        if self.acknowledgements.awaits(id, AckCondition::Deleted) {
            let low_watermark = self.low_watermark(id);
            for (token, response) in
                self.acknowledgements
                    .complete_up_to(id, AckCondition::Deleted, low_watermark, None)
            {
                self.reply(cx, token, response);
            }
        }
    }

    /// Returns the partition's low watermark for DeleteRecords: the lowest log start offset among
    /// its live or electable replicas. Unlike in Apache Kafka, a fenced but electable replica
    /// counts, since electing it would bring deleted records back.
    pub(super) fn low_watermark(&self, id: TopicIdPartition) -> i64 {
        let image = &self.published.image;
        let registration = image.partition(id.topic_id, id.partition);
        let counts = |broker| {
            image.broker(broker).is_some_and(|broker| !broker.fenced)
                || registration.is_some_and(|registration| registration.is_electable(broker))
        };
        self.partitions
            .get(&id)
            .map_or(-1, |partition| partition.low_watermark(counts))
    }

    /// Returns the preferred read replica for a consumer, or `None` if it should read from this
    /// one.
    pub(super) fn preferred_read_replica(
        &self,
        cx: &Cx<'_, S>,
        part: &WatchPart,
        reader: &Reader,
    ) -> Option<i32> {
        let place = reader.place.as_ref()?;
        let leadership = self.partitions.get(&part.partition)?.leadership()?;
        let is_in_rack = |broker: i32| {
            self.published.image.broker(broker).is_some_and(|broker| {
                let is_there = broker.serves(&place.listener).is_some();
                is_there && broker.rack.as_ref() == Some(&place.rack)
            })
        };
        leadership.preferred_read_replica(cx.now.monotonic, part.fetch_offset, is_in_rack)
    }

    /// Tells whether the leader's replication throttle withholds a partition from a follower
    /// outside the ISR (KIP-73).
    pub(super) fn is_held_back(
        &mut self,
        now: Instant,
        id: TopicIdPartition,
        reader: &Reader,
    ) -> bool {
        let Some(Replica { broker, .. }) = reader.replica else {
            return false;
        };
        let leadership = self
            .partitions
            .get(&id)
            .and_then(|partition| partition.leadership());
        let is_in_sync = leadership.is_some_and(|leadership| leadership.isr().contains(&broker));
        !is_in_sync && self.throttles.leader.pause_ms(now, id).is_some()
    }

    /// Handles the controller's responses to ISR proposals.
    pub(super) fn handle_isr_responses(&mut self, cx: &mut Cx<'_, S>, answers: Vec<IsrAnswer>) {
        for IsrAnswer {
            partition: id,
            partition_epoch,
            outcome,
        } in answers
        {
            let Some(partition) = self.partitions.get_mut(&id) else {
                continue;
            };
            let answer = outcome.as_ref().map_err(|error| *error);
            let has_committed = partition.isr_answered(cx, partition_epoch, answer);
            self.watches.mark_changed(id);
            self.replicas.proposals.extend(partition.take_proposal());
            if has_committed {
                self.committed(cx, id);
            }
        }
    }

    /// Proposes removing lagging followers from the ISRs, twice per `replica.lag.time.max.ms`.
    pub(super) fn shrink_isrs(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        if self.replicas.shrink_at.is_none_or(|at| at > now) {
            return;
        }

        let broker_epoch = self.broker_epoch();
        let mut has_followers = false;
        let mut committed = Vec::new();
        for (id, partition) in &mut self.partitions {
            if partition.leadership().is_some() {
                has_followers = true;
                partition.shrink_isr(cx, broker_epoch);
                self.replicas.proposals.extend(partition.take_proposal());
                // A follower that stalls on its way into the ISR stops counting without any event.
                if partition.commit(cx) {
                    committed.push(*id);
                }
            }
        }

        committed.into_iter().for_each(|id| self.committed(cx, id));
        self.replicas.shrink_at =
            has_followers.then(|| now.plus_ms(self.config.replica_lag_time_max_ms / 2));
    }

    /// Makes an open partition a leader or a follower, as the metadata says.
    pub(super) fn assign_role(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        registration: &PartitionRegistration,
    ) {
        let published = self.published.clone();
        self.apply_replica_role(cx, &published.image, id, registration);
    }

    /// Makes this broker's replica of the partition `id` the leader or a follower, as
    /// `registration` says.
    pub(super) fn apply_replica_role(
        &mut self,
        cx: &mut Cx<'_, S>,
        image: &MetadataImage,
        id: TopicIdPartition,
        registration: &PartitionRegistration,
    ) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        if partition.log().is_tiered() {
            self.tiering.schedule(cx.now.monotonic, id);
        }

        partition.assign_peers(self.config.node_id, registration);
        let was_leader = partition.is_leader();
        if registration.leader == self.config.node_id {
            let has_committed = partition.become_leader(cx, &self.config, image, registration);
            if partition.leadership().is_some() && self.replicas.shrink_at.is_none() {
                let half = self.config.replica_lag_time_max_ms / 2;
                self.replicas.shrink_at = Some(cx.now.monotonic.plus_ms(half));
            }

            if partition.is_leader()
                && let Some(coordinators) = self.coordinators.for_topic(&partition.name().topic)
            {
                coordinators.load(cx, partition.name().partition, partition, self.rng.fork());
            }

            self.replicas.set_fetch_source(id, None);
            if has_committed {
                self.committed(cx, id);
            }
        } else {
            let is_new_epoch = partition.become_follower(cx, registration);
            if registration.leader < 0 && !registration.last_known_elr.is_empty() {
                self.comparisons.add(id);
            }
            let source =
                FetchSource::for_partition(image, registration, self.replicas.bulk.contains(id));
            if partition.is_follower() && (is_new_epoch || was_leader) {
                self.step_down(cx, image, id, source);
            } else if self
                .replicas
                .sources
                .get(&id)
                .is_some_and(|before| Some(*before) != source)
            {
                self.replicas.set_fetch_source(id, source);
            }
        }
        self.flush(cx, id);
        self.mark_changed(id);
    }

    /// Gives up leadership: notifies the waiting requests and follows the new leader, if there is
    /// one.
    fn step_down(
        &mut self,
        cx: &mut Cx<'_, S>,
        image: &MetadataImage,
        id: TopicIdPartition,
        source: Option<FetchSource>,
    ) {
        if let Some(partition) = self.partitions.get(&id)
            && let Some(coordinators) = self.coordinators.for_topic::<S>(&partition.name().topic)
        {
            coordinators.unload(cx.now, partition.name().partition);
        }
        self.shares.unload(cx, id);
        self.handle_lost_leadership(cx, image, id);
        self.replicas.set_fetch_source(id, source);
        self.flush_coordinator_output(cx);
    }

    /// Stops fetching a partition whose replica has been removed from this broker.
    pub(super) fn stop_fetching(&mut self, id: TopicIdPartition) {
        self.replicas.set_fetch_source(id, None);
    }

    /// Notifies the shard's fetchers and the partitions that it leads of changed broker
    /// registrations. This may advance high watermarks.
    pub(super) fn handle_broker_changes(
        &mut self,
        cx: &mut Cx<'_, S>,
        image: &MetadataImage,
        changed: impl Iterator<Item = i32>,
    ) {
        for broker in changed {
            for (_, fetcher) in self
                .replicas
                .fetchers
                .iter_mut()
                .filter(|(source, _)| source.broker == broker)
            {
                fetcher.source_changed();
            }
        }

        let mut committed = Vec::new();
        for (id, partition) in &mut self.partitions {
            if partition.brokers_changed(cx, image) {
                committed.push(*id);
            }
        }
        committed.into_iter().for_each(|id| self.committed(cx, id));
    }

    /// Fails this shard's pending requests to the brokers that the latest metadata change has
    /// fenced.
    pub(super) fn give_up_fenced(&mut self, cx: &mut Cx<'_, S>) {
        if cx.traces.planted().is(Mutation::FencedBrokerAwaited) {
            return;
        }

        let Published { image, delta, .. } = &*self.published;
        let ReplicationState {
            inter_broker,
            network,
            links,
            ..
        } = &mut self.replicas;
        let fenced = delta
            .brokers_changed
            .iter()
            .filter(|id| image.broker(**id).is_some_and(|broker| broker.fenced));

        for target in
            fenced.filter_map(|id| address(image, *id, &self.config.inter_broker_listener_name))
        {
            for (token, answer) in inter_broker.give_up(&target, network) {
                cx.effects.tell(Message::answer(token, answer));
            }
            links.extend(network.take_effects());
        }
    }

    /// Passes an event from a connection with another broker to the shard's network client.
    pub(super) fn handle_link_event(&mut self, event: LinkEvent) {
        self.replicas.network.handle(event);
    }

    /// Handles the responses from other brokers. Also sends them the next replica fetches,
    /// forwarded Produce batches and other inter-broker requests.
    pub(super) fn replicate(&mut self, cx: &mut Cx<'_, S>) {
        if self.stopping {
            return;
        }
        self.replicas.network.tick(cx.now.monotonic);
        if self.replicas.is_only_waiting() {
            return;
        }

        loop {
            self.send_fetches(cx);
            self.forward_due_batches(cx);
            let timeout_ms = self.config.request_timeout_ms.into();
            self.replicas.inter_broker.send(
                cx.now.monotonic,
                &mut self.replicas.network,
                timeout_ms,
            );

            let replies = self.replicas.network.take_replies();
            if replies.is_empty() {
                break;
            }
            for reply in replies {
                self.handle_reply(cx, &reply);
            }
        }

        self.replicas
            .fetchers
            .retain(|_, fetcher| !fetcher.is_empty());
        self.replicas
            .links
            .extend(self.replicas.network.take_effects());
    }

    /// Sends the Fetch requests that are due from this shard's followers to their leaders.
    /// Throttled partitions are paused and left out.
    fn send_fetches(&mut self, cx: &mut Cx<'_, S>) {
        if self
            .replicas
            .fetchers
            .values()
            .all(Fetcher::is_only_awaiting_fetch)
        {
            return;
        }

        let now = cx.now.monotonic;
        let me = ReplicaIdentity {
            broker: self.config.node_id,
            broker_epoch: self.broker_epoch(),
        };
        let published = self.published.clone();
        let timeout_ms = i64::from(self.config.replica_socket_timeout_ms);
        let config = &self.config;
        let partitions = &self.partitions;
        let replicas = &mut self.replicas;
        let throttle = &mut self.throttles.follower;

        for (source, fetcher) in replicas
            .fetchers
            .iter_mut()
            .filter(|(_, fetcher)| !fetcher.is_only_awaiting_fetch())
        {
            let Some(target) = address(
                &published.image,
                source.broker,
                &config.inter_broker_listener_name,
            ) else {
                if fetcher.deadline().is_none_or(|at| at <= now) {
                    fetcher.fetch_failed(now, config);
                }
                continue;
            };

            let mut held_back = Vec::new();
            let position = |id: TopicIdPartition| {
                let position = partitions.get(&id)?.fetch_position()?;
                let pause_ms = match throttle.pause_ms(now, id) {
                    Some(pause_ms) if !replicas.caught_up.contains(&id) => Some(pause_ms),
                    _ => self.pacing.pause_ms(now, id),
                };
                held_back.extend(pause_ms.map(|pause_ms| (id, pause_ms)));
                if pause_ms.is_some() {
                    None
                } else {
                    Some(position)
                }
            };

            if let Some(request) = fetcher.next_fetch(now, config, me, position) {
                let request = replicas.network.send_on_link(
                    now,
                    (&target, fetcher.lane(), source.link()),
                    FETCH_VERSIONS,
                    request,
                    timeout_ms,
                    true,
                );
                fetcher.sent(request);
            }

            for (id, pause_ms) in held_back {
                fetcher.pause(now, id, pause_ms);
            }

            let name = |id: TopicIdPartition| {
                let partition = partitions.get(&id)?;
                Some((partition.name().clone(), partition.leader_epoch()))
            };
            if let Some((request, ids)) = fetcher.next_lookup(me, name) {
                let link = (&target, Lane::Data, source.link());
                let request = replicas.network.send_on_link(
                    now,
                    link,
                    LIST_OFFSETS_VERSIONS,
                    request,
                    timeout_ms,
                    true,
                );
                fetcher.asked(request, ids);
            }
        }
    }

    /// Handles another broker's response to this shard. It may answer an inter-broker call, a
    /// forwarded batch, or a replica fetcher's Fetch or ListOffsets request.
    fn handle_reply(&mut self, cx: &mut Cx<'_, S>, reply: &Reply) {
        if let Some(answers) = self.replicas.inter_broker.replied(reply) {
            return answers
                .into_iter()
                .for_each(|(token, answer)| cx.effects.tell(Message::answer(token, answer)));
        }

        if self.handle_forwarding_reply(cx, reply) {
            return;
        }

        let now = cx.now.monotonic;
        let config: Arc<_> = self.config.clone();
        let whose = |fetcher: &Fetcher| fetcher.is_fetch(reply.id) || fetcher.is_lookup(reply.id);
        let fetchers = &mut self.replicas.fetchers;
        let Some((source, fetcher)) = fetchers.iter_mut().find(|(_, fetcher)| whose(fetcher))
        else {
            return;
        };

        if fetcher.is_fetch(reply.id) {
            let found = match reply.decode::<FetchResponse>() {
                Ok(response) => fetcher.fetched(now, &config, &response),
                Err(failure) => {
                    if fetcher.is_in_session() && matches!(failure, Failure::Disconnected(_)) {
                        cx.effects
                            .tell(Message::Controller(ControllerEvent::Lost(source.broker)));
                    }
                    fetcher.fetch_failed(now, &config);
                    return;
                }
            };
            for (id, position, data) in found {
                self.apply_fetched(cx, id, position, data);
            }
            return;
        }

        let response = reply.decode::<ListOffsetsResponse>().ok();
        let partitions = &self.partitions;
        let name = |id: TopicIdPartition| Some(partitions.get(&id)?.name().clone());
        for (id, end) in fetcher.found(response.as_ref(), name) {
            self.align_with_leader(cx, id, end);
        }
    }

    /// Applies one partition of a fetch response. Ignores it if the replica's offset or leader
    /// epoch has changed since the fetch was sent.
    fn apply_fetched(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        position: FetchPosition,
        data: PartitionData,
    ) {
        let now = cx.now.monotonic;
        let pause_ms = i64::from(self.config.replica_fetch_backoff_ms);
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        let is_there = partition.fetch_position().is_some_and(|now| {
            (now.fetch_offset, now.current_leader_epoch)
                == (position.fetch_offset, position.current_leader_epoch)
        });
        let ReplicationState {
            fetchers,
            sources,
            caught_up,
            ..
        } = &mut self.replicas;
        let Some(fetcher) = sources.get(&id).and_then(|source| fetchers.get_mut(source)) else {
            return;
        };

        if !is_there {
            return fetcher.changed(id);
        }
        match ErrorCode::of(data.error_code) {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => return fetcher.ask_latest(id),
            ErrorCode::OffsetMovedToTieredStorage => {
                let skips_copied =
                    self.in_force.follower_fetch_last_tiered_offset_enable && partition.size() == 0;
                return fetcher.queue_offset_lookup(id, skips_copied);
            }
            // This broker's metadata is stale, and the update will restart the fetching.
            ErrorCode::FencedLeaderEpoch => return self.replicas.set_fetch_source(id, None),
            ErrorCode::UnknownLeaderEpoch
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicId => {
                return fetcher.pause_briefly(now, id, pause_ms);
            }
            _ => return fetcher.pause(now, id, pause_ms),
        }

        let diverging = (data.diverging_epoch.epoch >= 0)
            .then_some((data.diverging_epoch.epoch, data.diverging_epoch.end_offset));
        let data = LeaderData {
            records: match data.records {
                Records::Bytes(records) => records,
                _ => bytes::Bytes::new(),
            },
            high_watermark: data.high_watermark,
            log_start_offset: data.log_start_offset,
            diverging,
        };
        debug_assert!(
            partition.is_follower(),
            "only a follower has a fetch position, which was compared above"
        );

        let start = partition.log_end_offset();
        let followed = partition.follow(cx, &data);
        if self.throttles.follower.concerns(id) {
            self.throttles
                .follower
                .record(now, id, data.records.len() as u64);
            let is_caught_up = data.high_watermark <= partition.log_end_offset();
            _ = if is_caught_up {
                caught_up.insert(id)
            } else {
                caught_up.remove(&id)
            };
        } else {
            self.pacing.record(
                now,
                id,
                data.records.len(),
                start..partition.log_end_offset(),
                data.high_watermark,
            );
        }

        match followed {
            Followed::On { .. } => {
                fetcher.went_well(id);
                self.replicas
                    .choose_fetcher_by_size(now, id, data.records.len());
                if partition.awaits_sync()
                    && let Some(fetcher) = self.replicas.fetcher_of(id)
                {
                    fetcher.await_sync(
                        id,
                        now.plus_ms(self.config.replica_fetch_wait_max_ms.into()),
                    );
                }
                self.flush(cx, id);
                self.acknowledge_handed_over(cx, id);
            }
            Followed::Again => fetcher.pause(now, id, pause_ms),
            Followed::Failed => {
                self.replicas.set_fetch_source(id, None);
                self.flush(cx, id);
            }
        }
        self.mark_changed(id);
    }

    /// Realigns a follower whose fetch was out of range, using the offset from the leader's
    /// ListOffsets response. A log longer than the leader's is truncated. A log that ends before
    /// the leader's start is restarted there.
    fn align_with_leader(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        end: Option<LeaderEnd>,
    ) {
        let now = cx.now.monotonic;
        let pause_ms = i64::from(self.config.replica_fetch_backoff_ms);
        let (Some(partition), Some(fetcher)) =
            (self.partitions.get_mut(&id), self.replicas.fetcher_of(id))
        else {
            return;
        };

        let own_end = partition.log_end_offset();
        let serves = match end {
            None => return fetcher.pause(now, id, pause_ms),
            Some(LeaderEnd::Latest(end)) if end < own_end => partition.truncate(cx, end),
            Some(LeaderEnd::Latest(_)) => return fetcher.ask_earliest(id),
            Some(LeaderEnd::Earliest(start)) if start > own_end => partition.start_at(cx, start),
            Some(LeaderEnd::Earliest(_)) => true,
            Some(LeaderEnd::Tiered(offset)) => {
                fetcher.pause(now, id, pause_ms);
                return self.begin_restore(cx, id, offset);
            }
        };
        if serves {
            fetcher.went_well(id);
        } else {
            self.replicas.set_fetch_source(id, None);
        }

        self.acknowledge_handed_over(cx, id);
        self.flush(cx, id);
        self.mark_changed(id);
    }
}

/// Returns a broker's address on `listener`, or `None` if the metadata has none.
pub(super) fn address(image: &MetadataImage, broker: i32, listener: &str) -> Option<Target> {
    let endpoint = image.broker(broker)?.endpoint(listener)?;
    Some(Target {
        host: endpoint.host.clone(),
        port: endpoint.port,
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{PARTITION, produce, with_shard};
    use super::*;

    #[test]
    fn a_follower_that_stalls_outside_the_isr_holds_no_record_back_for_ever() {
        with_shard(&[1, 2], |shard, cx| {
            // It is always one record behind, so it counts as caught up but does not join.
            for fetch_offset in 0..2 {
                let part = WatchPart {
                    index: 0,
                    partition: PARTITION,
                    fetch_offset,
                    current_leader_epoch: 0,
                    last_fetched_epoch: -1,
                    log_start_offset: 0,
                    max_bytes: 1,
                };
                let partition = shard.partitions.get_mut(&PARTITION).unwrap();
                partition
                    .follower_fetched(
                        cx,
                        &part,
                        Replica {
                            broker: 2,
                            broker_epoch: 0,
                        },
                        0,
                    )
                    .unwrap();
                produce(shard, cx);
            }

            assert_eq!(
                shard.partitions.get(&PARTITION).unwrap().high_watermark(),
                2
            );
            cx.now.monotonic = Instant(0).plus_ms(2 * shard.config.replica_lag_time_max_ms);
            shard.shrink_isrs(cx);
            assert_eq!(
                shard.partitions.get(&PARTITION).unwrap().high_watermark(),
                3
            );
        });
    }
}

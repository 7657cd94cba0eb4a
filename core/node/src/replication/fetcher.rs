//! Fetches a shard's follower replicas from one leader (KIP-74, 227, 279, 595).
//!
//! A fetcher has one Fetch in flight at a time, which names only the partitions that have changed.
//! It keeps no fetch offsets: they are read from the logs whenever a request is built. A partition
//! that gets an error pauses, and the others continue.

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::network::{Lane, RequestId};
use ottla_log::list_offsets::{
    EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIERED_TIMESTAMP, LATEST_TIMESTAMP,
};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchRequest, ReplicaState};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::{FetchResponse, ListOffsetsResponse};

use super::session::Session;
use crate::config::BrokerConfig;

/// The Fetch versions that a follower uses. It needs topic ids (13) and its broker epoch (15).
pub(crate) const FETCH_VERSIONS: (i16, i16) = (15, 17);
/// The ListOffsets versions that a follower uses. It needs to send its leader epoch (4).
pub(crate) const LIST_OFFSETS_VERSIONS: (i16, i16) = (4, 9);

/// The replica id of a Fetch that reads another replica without following it. Apache Kafka has it
/// for debugging tools.
pub(crate) const PEER_REPLICA_ID: i32 = -2;

/// Returns the client id of a shard's requests to other brokers.
pub(crate) fn client_id(node_id: i32, shard: u16) -> String {
    format!("broker-{node_id}-fetcher-{shard}")
}

/// Tells whether a client id is that of a broker's replica fetcher, which has the form
/// `broker-…-fetcher-…`.
pub(crate) fn is_client_id(client_id: &str) -> bool {
    client_id
        .strip_prefix("broker-")
        .is_some_and(|rest| rest.contains("-fetcher-"))
}
/// The first pause of a partition whose leader does not know of its election yet, in ms. Each
/// further pause is twice as long.
const FIRST_PAUSE_MS: i64 = 10;

/// The offsets and epochs that a follower sends for one partition in a Fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchPosition {
    /// The follower's log end offset.
    pub fetch_offset: i64,
    /// The follower's log start offset.
    pub log_start_offset: i64,
    /// The leader epoch in the follower's metadata.
    pub current_leader_epoch: i32,
    /// The epoch of the follower's last record; −1 without one.
    pub last_fetched_epoch: i32,
}

/// The identity of the fetching broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaIdentity {
    /// `node.id`
    pub broker: i32,
    /// The broker's registered epoch; −1 before it has registered.
    pub broker_epoch: i64,
}

/// The state of one partition in a follower's fetcher: fetching, paused, or asking the leader for
/// an offset to continue from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Fetching,
    /// The partition is paused until this time. The number is the pause's length in ms.
    Paused(Instant, i64),
    /// The fetch offset is outside the leader's local log, so the leader is sent a ListOffsets with
    /// this timestamp.
    Asking(i64),
}

/// The leader's answer to a follower's ListOffsets request: the log start offset, the log end
/// offset, or the last offset that the follower can skip because it is in remote storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderEnd {
    /// The first offset.
    Earliest(i64),
    /// The offset after the last.
    Latest(i64),
    /// The last offset that a follower leaves to the remote store.
    Tiered(i64),
}

/// The state of fetching a shard's follower replicas from one leader: their pauses, the fetch
/// session and the requests in flight.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fetcher {
    partitions: BTreeMap<TopicIdPartition, State>,
    /// The partitions whose fetch position may differ from the session's.
    changed: BTreeSet<TopicIdPartition>,
    paused: BTreeSet<(Instant, TopicIdPartition)>,
    asking: BTreeSet<TopicIdPartition>,
    session: Session,
    /// The session on the link that is not in use.
    left_behind: Session,
    fetch: Option<RequestId>,
    is_second_link: bool,
    lookup: Option<(RequestId, Vec<TopicIdPartition>)>,
    /// Replicas whose last records are being synced.
    syncing: BTreeSet<TopicIdPartition>,
    /// The earliest time of the next Fetch, after a failed one or while replicas are syncing.
    retry_at: Option<Instant>,
}

impl Fetcher {
    /// Starts fetching a partition, and resets its state.
    ///
    /// A Fetch that is waiting at the leader for other partitions is abandoned, because a new
    /// leader commits nothing before its followers have fetched. It stays on its link, and a new
    /// session begins on the other link.
    pub(crate) fn add(&mut self, id: TopicIdPartition) {
        self.set_state(id, State::Fetching);
        self.abandon_fetch();
    }

    /// Abandons the Fetch in flight, if any, so that a new Fetch can be sent at once. The old
    /// request still blocks its connection, so the fetcher switches to its other connection to the
    /// leader, with a fresh fetch session.
    fn abandon_fetch(&mut self) {
        if self.fetch.take().is_some() {
            std::mem::swap(&mut self.session, &mut self.left_behind);
            self.session.reset();
            self.is_second_link = !self.is_second_link;
        }
    }

    /// Returns the connection on which to send the next Fetch. The fetcher has two connections to
    /// the leader, and switches to the other when it abandons a Fetch in flight.
    pub(crate) fn lane(&self) -> Lane {
        if self.is_second_link {
            Lane::Coordination
        } else {
            Lane::Data
        }
    }

    /// Stops fetching a partition.
    pub(crate) fn remove(&mut self, id: TopicIdPartition) {
        self.cancel_pending(id);
        self.partitions.remove(&id);
        self.changed.insert(id);
        self.stop_awaiting_sync(id);
    }

    /// Tells whether the fetcher has no partitions.
    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Marks a partition's fetch position as changed, so that the fetch session with the leader is
    /// updated. Also stops waiting for the partition's disk sync.
    pub(crate) fn changed(&mut self, id: TopicIdPartition) {
        if self.partitions.contains_key(&id) {
            self.changed.insert(id);
        }
        self.stop_awaiting_sync(id);
    }

    /// Delays the next Fetch until the replica `id` has synced to disk and its new position is
    /// reported, but not beyond `until`. A Fetch sent sooner would omit that replica and might
    /// long-poll at the leader. That would delay telling the leader how far the replica has got.
    pub(crate) fn await_sync(&mut self, id: TopicIdPartition, until: Instant) {
        self.syncing.insert(id);
        self.retry_at = Some(until);
    }

    /// Stops delaying the next Fetch for this partition's disk sync. The follower fetches again
    /// once it waits for no partition's sync.
    fn stop_awaiting_sync(&mut self, id: TopicIdPartition) {
        if self.syncing.remove(&id) && self.syncing.is_empty() {
            self.retry_at = None;
        }
    }

    /// Resets the fetch session and cancels any backoff, after the leader's broker has come back or
    /// changed its address.
    pub(crate) fn source_changed(&mut self) {
        self.retry_at = None;
        self.abandon_fetch();
        self.session.reset();
    }

    /// Cancels a partition's pause timer and pending offset lookup, before its state changes or it
    /// is removed.
    fn cancel_pending(&mut self, id: TopicIdPartition) {
        if let Some(State::Paused(until, _)) = self.partitions.get(&id) {
            self.paused.remove(&(*until, id));
        }
        self.asking.remove(&id);
    }

    /// Sets a partition's fetch state, and marks it as changed for the next request. Also updates
    /// the sets of partitions that are paused or await an offset lookup.
    fn set_state(&mut self, id: TopicIdPartition, state: State) {
        self.cancel_pending(id);
        match state {
            State::Paused(until, _) => {
                self.paused.insert((until, id));
            }
            State::Asking(_) => {
                self.asking.insert(id);
            }
            State::Fetching => {}
        }
        self.partitions.insert(id, state);
        self.changed.insert(id);
    }

    /// Pauses a partition for `pause_ms`, after an error.
    pub(crate) fn pause(&mut self, now: Instant, id: TopicIdPartition, pause_ms: i64) {
        if self.partitions.contains_key(&id) {
            self.set_state(id, State::Paused(now.plus_ms(pause_ms), pause_ms));
        }
    }

    /// Pauses fetching a partition because this broker and the leader disagree on its metadata. The
    /// pause starts short, and doubles on each repeat up to `pause_ms_max`.
    pub(crate) fn pause_briefly(&mut self, now: Instant, id: TopicIdPartition, pause_ms_max: i64) {
        let next_ms = match self.partitions.get(&id) {
            Some(State::Paused(_, last_ms)) => last_ms.saturating_mul(2),
            Some(State::Fetching | State::Asking(_)) => FIRST_PAUSE_MS,
            None => return,
        };
        let pause_ms = next_ms.min(pause_ms_max);
        self.set_state(id, State::Paused(now.plus_ms(pause_ms), pause_ms));
    }

    /// Asks for the leader's log end offset, after OFFSET_OUT_OF_RANGE.
    pub(crate) fn ask_latest(&mut self, id: TopicIdPartition) {
        self.set_state(id, State::Asking(LATEST_TIMESTAMP));
    }

    /// Marks the partition so that the fetcher asks its leader for the earliest offset.
    pub(crate) fn ask_earliest(&mut self, id: TopicIdPartition) {
        self.set_state(id, State::Asking(EARLIEST_TIMESTAMP));
    }

    /// Queues a ListOffsets lookup of where a follower of a tiered partition should start its log.
    /// Normally it asks for the leader's local log start offset. With `skips_copied`, it asks for
    /// the last offset uploaded to remote storage (KIP-1023).
    pub(crate) fn queue_offset_lookup(&mut self, id: TopicIdPartition, skips_copied: bool) {
        self.set_state(
            id,
            State::Asking(if skips_copied {
                LATEST_TIERED_TIMESTAMP
            } else {
                EARLIEST_LOCAL_TIMESTAMP
            }),
        );
    }

    /// Builds the next Fetch, if one is due. Call [`Fetcher::sent`] after sending it.
    pub(crate) fn next_fetch(
        &mut self,
        now: Instant,
        config: &BrokerConfig,
        me: ReplicaIdentity,
        mut position: impl FnMut(TopicIdPartition) -> Option<FetchPosition>,
    ) -> Option<FetchRequest> {
        if self.fetch.is_some() || self.retry_at.is_some_and(|at| at > now) {
            return None;
        }

        self.retry_at = None;
        self.syncing.clear();
        let ripe: Vec<_> = self
            .paused
            .iter()
            .take_while(|(at, _)| *at <= now)
            .copied()
            .collect();
        for (at, id) in ripe {
            // The partition keeps its `Paused` state, so that its next pause is longer.
            self.paused.remove(&(at, id));
            self.changed.insert(id);
        }

        if self.session.is_full() {
            self.changed.extend(self.partitions.keys());
        }
        if self.changed.is_empty() && self.partitions.is_empty() {
            return None;
        }

        let mut request = FetchRequest {
            cluster_id: None,
            replica_state: ReplicaState {
                replica_id: me.broker,
                replica_epoch: me.broker_epoch,
            },
            max_wait_ms: config.replica_fetch_wait_max_ms,
            min_bytes: config.replica_fetch_min_bytes,
            max_bytes: config.replica_fetch_response_max_bytes,
            ..FetchRequest::default()
        };
        let partitions = &self.partitions;
        let paused = &self.paused;
        let changed = std::mem::take(&mut self.changed).into_iter().map(|id| {
            let is_fetched = match partitions.get(&id) {
                Some(State::Fetching) => true,
                Some(State::Paused(until, _)) => !paused.contains(&(*until, id)),
                Some(State::Asking(_)) | None => false,
            };
            (id, if is_fetched { position(id) } else { None })
        });
        self.session
            .fill_request(&mut request, changed, config.replica_fetch_max_bytes)
            .then_some(request)
    }

    /// Records the id of the Fetch that was sent.
    pub(crate) fn sent(&mut self, id: RequestId) {
        self.fetch = Some(id);
    }

    /// Tells whether the replica fetcher has nothing to do but wait for its Fetch response.
    pub(crate) fn is_only_awaiting_fetch(&self) -> bool {
        self.fetch.is_some() && self.asking.is_empty()
    }

    /// Tells whether the fetcher has an incremental fetch session with the leader. If it does, the
    /// leader has responded since the last failure.
    pub(crate) fn is_in_session(&self) -> bool {
        !self.session.is_full()
    }

    /// Tells whether `id` is that of the Fetch in flight.
    pub(crate) fn is_fetch(&self, id: RequestId) -> bool {
        self.fetch == Some(id)
    }

    /// Handles a Fetch response. Returns for each partition the position that was fetched and the
    /// leader's data.
    pub(crate) fn fetched(
        &mut self,
        now: Instant,
        config: &BrokerConfig,
        response: &FetchResponse,
    ) -> Vec<(TopicIdPartition, FetchPosition, PartitionData)> {
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            Some(
                ErrorCode::FetchSessionIdNotFound
                | ErrorCode::InvalidFetchSessionEpoch
                | ErrorCode::FetchSessionTopicIdError,
            ) => {
                self.fetch = None;
                self.session.answered(response);
                return Vec::new();
            }
            _ => {
                self.fetch_failed(now, config);
                return Vec::new();
            }
        }

        self.fetch = None;
        let mut found = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: data.partition_index,
                };
                let Some(position) = self.session.position(id) else {
                    continue;
                };
                found.push((id, position, data.clone()));
            }
        }
        self.session.answered(response);
        found
    }

    /// Handles a failed Fetch: resets the session, and retries all partitions after the backoff.
    pub(crate) fn fetch_failed(&mut self, now: Instant, config: &BrokerConfig) {
        self.fetch = None;
        self.session.reset();
        self.retry_at = Some(now.plus_ms(i64::from(config.replica_fetch_backoff_ms)));
    }

    /// Resets a partition's backoff after a successful response from its leader, so that fetching
    /// resumes.
    pub(crate) fn went_well(&mut self, id: TopicIdPartition) {
        match self.partitions.get(&id) {
            Some(State::Fetching) => {
                self.changed.insert(id);
            }
            Some(State::Paused(..) | State::Asking(_)) => self.set_state(id, State::Fetching),
            None => {}
        }
    }

    /// Builds the follower's next ListOffsets request, and returns it with the partitions that it
    /// covers. All of them want the same kind of offset, such as the earliest. `name` gives a
    /// partition's name and leader epoch. Returns `None` if nothing is wanted or a lookup is in
    /// flight.
    pub(crate) fn next_lookup(
        &self,
        me: ReplicaIdentity,
        mut name: impl FnMut(TopicIdPartition) -> Option<(TopicPartition, i32)>,
    ) -> Option<(ListOffsetsRequest, Vec<TopicIdPartition>)> {
        if self.lookup.is_some() {
            return None;
        }

        let wanted = |id: &TopicIdPartition| match self.partitions.get(id) {
            Some(State::Asking(timestamp)) => Some(*timestamp),
            _ => None,
        };
        let timestamp = wanted(self.asking.first()?)?;
        let mut topics: Vec<ListOffsetsTopic> = Vec::new();
        let mut ids = Vec::new();

        for id in self
            .asking
            .iter()
            .filter(|id| wanted(id) == Some(timestamp))
        {
            let Some((name, current_leader_epoch)) = name(*id) else {
                continue;
            };
            let partition = ListOffsetsPartition {
                partition_index: id.partition,
                current_leader_epoch,
                timestamp,
                ..ListOffsetsPartition::default()
            };
            match topics.last_mut() {
                Some(last) if last.name == name.topic => last.partitions.push(partition),
                _ => topics.push(ListOffsetsTopic {
                    name: name.topic,
                    partitions: vec![partition],
                }),
            }
            ids.push(*id);
        }

        let request = ListOffsetsRequest {
            replica_id: me.broker,
            topics,
            ..ListOffsetsRequest::default()
        };
        (!ids.is_empty()).then_some((request, ids))
    }

    /// Remembers the id and partitions of a ListOffsets request sent to the leader, for matching
    /// its response.
    pub(crate) fn asked(&mut self, id: RequestId, partitions: Vec<TopicIdPartition>) {
        self.lookup = Some((id, partitions));
    }

    /// Tells whether `id` is that of the ListOffsets request in flight.
    pub(crate) fn is_lookup(&self, id: RequestId) -> bool {
        self.lookup.as_ref().is_some_and(|(asked, _)| *asked == id)
    }

    /// Completes the follower's pending ListOffsets request to the leader. Returns each waiting
    /// partition with its offset, or with `None` if its lookup failed. `response` is `None` if no
    /// response arrived, and `name` maps a partition's id to its name.
    pub(crate) fn found(
        &mut self,
        response: Option<&ListOffsetsResponse>,
        mut name: impl FnMut(TopicIdPartition) -> Option<TopicPartition>,
    ) -> Vec<(TopicIdPartition, Option<LeaderEnd>)> {
        let Some((_, ids)) = self.lookup.take() else {
            return Vec::new();
        };
        let offset_of = |name: &TopicPartition| {
            let topic = response?
                .topics
                .iter()
                .find(|topic| topic.name == name.topic)?;
            let found = topic
                .partitions
                .iter()
                .find(|found| found.partition_index == name.partition)?;
            (found.error_code == ErrorCode::None.code() && found.offset >= 0)
                .then_some(found.offset)
        };

        let mut ends = Vec::new();
        for id in ids {
            let Some(State::Asking(timestamp)) = self.partitions.get(&id) else {
                continue;
            };
            let offset = name(id).and_then(|name| offset_of(&name));
            let end = offset.map(|offset| match *timestamp {
                LATEST_TIMESTAMP => LeaderEnd::Latest(offset),
                LATEST_TIERED_TIMESTAMP => LeaderEnd::Tiered(offset),
                EARLIEST_LOCAL_TIMESTAMP => LeaderEnd::Tiered(offset - 1),
                _ => LeaderEnd::Earliest(offset),
            });
            ends.push((id, end));
        }
        ends
    }

    /// Returns the time at which the fetcher's retry backoff ends, or else at which a paused
    /// partition may next be fetched. Returns `None` while a Fetch is in flight.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.fetch.is_some() {
            return None;
        }
        self.retry_at
            .or_else(|| self.paused.first().map(|(at, _)| *at))
    }
}

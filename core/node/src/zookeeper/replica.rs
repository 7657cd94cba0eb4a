//! [`Replica`]: a node's replica of the log of the znodes, a second instance of the quorum beside
//! the metadata's; and what its leader decides. A server that does not lead asks the one that does.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::network::LinkEvent;
use ottla_log::{LogConfig, LogStore, StoreError};
use ottla_protocol::{Bytes, Uuid};

use super::decisions::{Ask, Decisions, Outcome};
use super::links::{Answered, Links};
use super::log_format::{DIR, TOPIC, load_snapshot, write_snapshot};
use super::passing_on::{Batches, ForwardingQueues};
use super::transaction::Transaction;
use super::tree::Tree;
use super::wire::{self, Asked};
use super::{ZooKeeperMessage, ZooKeeperNews};
use crate::controller::balancer::voters;
use crate::coordinator::{Runtime, Token};
use crate::effect::{Cx, Effect, LinkOwner, SyncCompletion, Waiter};
use crate::metadata::goals::Goals;
use crate::metadata::{MetadataVersion, Published};
use crate::quorum::admission::Admission;
use crate::quorum::checkpoint::{Checkpoint, SnapshotId};
use crate::quorum::open::sync_first;
use crate::quorum::raft::{Quorum, QuorumConfig, QuorumCx, QuorumEffect, QuorumEvent, Request};
use crate::quorum::{OpenError, ToSync, join, quorum_state};
use crate::replicated_log::{Appender, ReplicatedLog};

const TOPIC_ID: Uuid = Uuid(*b"ottla.zookeeper\0");
const SEGMENT_BYTES: u64 = 16 << 20;
/// Bytes that are written before the next snapshot, unless the last one was larger.
const SNAPSHOT_BYTES: u64 = 16 << 20;

/// The token of a request that gets no response.
pub(crate) const NOBODY: Token = Token {
    connection: ConnectionId::ZOOKEEPER,
    request: 0,
};

/// A node's replica of the replicated log of ZooKeeper transactions. [`Replica::submit`] takes
/// client requests, and handles them on this node or forwards them to the leader.
/// [`Replica::take_news`] returns their outcomes and the committed transactions, in order.
#[derive(Clone, Debug)]
pub(crate) struct Replica<S: LogStore> {
    log: ReplicatedLog<S, Decisions>,
    deadline: Option<Instant>,
    metadata: Arc<Published>,
    rng: Rng,
    news: VecDeque<ReplicaEvent>,
    links: Links,
    admission: Admission,
    passing_on: ForwardingQueues,
    batches: Batches,
    last_snapshot_bytes: u64,
}

/// An event that the replicated znode tree reports to its ZooKeeper server, such as a committed
/// transaction or a change of leader.
#[derive(Clone, Debug)]
pub(crate) enum ReplicaEvent {
    Committed(Transaction),
    Answered(Token, Outcome),
    /// The leader is now another server, this server, or unknown.
    LeaderChanged,
    /// A snapshot has replaced the tree, because this replica was behind the leader's log start.
    Replaced(Tree),
    /// No leader has been reachable for too long.
    CutOff,
}

impl<S: LogStore> Replica<S> {
    /// Opens this node's Raft replica of the log of znode changes, which is stored beside the
    /// cluster metadata log. Also returns the znode tree from the latest snapshot, or the initial
    /// tree if there is none.
    pub(crate) fn open(
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        metadata: &Quorum<S>,
        published: Arc<Published>,
        rng: &mut Rng,
    ) -> Result<(Self, Tree), OpenError> {
        let sync = bootstrap_log(cx, metadata)?;
        let of_metadata = metadata.config().clone();
        let config = QuorumConfig {
            topic: TOPIC.into(),
            topic_id: TOPIC_ID,
            dir: join(&of_metadata.dir, DIR),
            log: LogConfig {
                segment_bytes: SEGMENT_BYTES,
                ..of_metadata.log
            },
            // A controller that votes on the metadata votes here, too.
            auto_join: metadata.is_voter(),
            ..of_metadata
        };

        let mut effects = Vec::new();
        let planted = cx.traces.planted();
        let mut quorum_cx = QuorumCx {
            now: cx.now,
            store: cx.store,
            effects: &mut effects,
            planted,
        };
        let quorum = Quorum::open(&mut quorum_cx, Arc::new(config), rng.fork())?;
        sync_first(&mut effects, sync);

        let mut tree = Tree::default();
        let mut next_offset = 0;
        if let Some(id) = quorum.log().snapshots().last() {
            tree = load_snapshot(cx.store, &quorum.config().dir, *id)?;
            next_offset = id.end_offset;
        }

        let mut replica = Self {
            log: ReplicatedLog::new(quorum, tree.clone(), next_offset, cx.now),
            deadline: None,
            metadata: published,
            rng: rng.fork(),
            news: VecDeque::new(),
            links: Links::new(metadata.config().node_id),
            admission: Admission::default(),
            passing_on: ForwardingQueues::default(),
            batches: Batches::default(),
            last_snapshot_bytes: 0,
        };
        replica.execute_effects(cx, effects)?;
        Ok((replica, tree))
    }

    /// Passes a Raft event to the replicated log of znodes, and carries out the resulting effects.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        event: QuorumEvent,
    ) -> Result<(), OpenError> {
        let effects = self.log.handle(cx, event);
        self.execute_effects(cx, effects)
    }

    /// Handles a request from another ZooKeeper server. It is either a Raft request, or a batch of
    /// client requests forwarded to this server as the leader.
    pub(crate) fn asked(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        token: Token,
        data: &Bytes,
    ) -> Result<(), OpenError> {
        match Asked::decode(data) {
            Ok(Asked::Quorum(_, Request::AddRaftVoter(addition)))
                if Goals::stored(&self.metadata.image)
                    .removed
                    .contains(&addition.voter_id) =>
            {
                reply(cx, token, None);
                Ok(())
            }
            Ok(Asked::Quorum(version, request)) => {
                if self
                    .admission
                    .refusal(
                        cx.now.monotonic,
                        self.log.quorum(),
                        &self.metadata.image,
                        token.connection,
                        &request,
                    )
                    .is_some()
                {
                    reply(cx, token, None);
                    return Ok(());
                }
                let event = self.log.request(token, version, request);
                self.handle(cx, event)
            }
            Ok(Asked::PassedOn(batch)) if self.leads() && self.has_leader() => {
                batch
                    .heard
                    .iter()
                    .for_each(|session| self.heard(cx.now.monotonic, *session));
                if batch.asks.is_empty() {
                    reply(cx, token, Some(wire::encode_outcomes(&[])));
                    return Ok(());
                }

                let first = self.batches.begin(token, batch.asks.len());
                for (number, ask) in (first..).zip(batch.asks) {
                    let token = Token {
                        connection: ConnectionId::ZOOKEEPER,
                        request: number,
                    };
                    self.submit_for(cx, batch.server, token, ask)?;
                }
                Ok(())
            }
            Ok(Asked::PassedOn(_)) | Err(_) => {
                reply(cx, token, None);
                Ok(())
            }
        }
    }

    /// Records the outcome of request `number`, part of a batch that another ZooKeeper server has
    /// forwarded. Responds to that server once the whole batch is complete.
    pub(crate) fn answered(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        number: u64,
        outcome: Outcome,
    ) {
        if let Some((token, outcomes)) = self.batches.answered(number, outcome) {
            reply(cx, token, Some(wire::encode_outcomes(&outcomes)));
        }
    }

    /// Handles a network event on an outgoing connection to another ZooKeeper server, and processes
    /// any responses that have arrived.
    pub(crate) fn linked(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        event: LinkEvent,
    ) -> Result<(), OpenError> {
        self.links.handle(event);
        self.handle_responses(cx)
    }

    /// Handles the responses from other ZooKeeper servers, and then forwards any waiting client
    /// requests to the leader.
    fn handle_responses(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        for answered in self.links.take_answers() {
            match answered {
                Answered::Quorum(event) => self.handle(cx, event)?,
                Answered::Batch(number, outcomes) => {
                    let answers = self.passing_on.answered(number, outcomes);
                    self.queue_outcomes(answers);
                }
            }
        }
        self.forward_to_leader(cx);
        Ok(())
    }

    /// Forwards the queued client requests and session heartbeats if another server leads, and
    /// emits the pending network effects.
    fn forward_to_leader(&mut self, cx: &mut Cx<'_, S, impl ZooKeeperMessage>) {
        let now = cx.now.monotonic;
        let own = self.quorum().config().node_id;
        if let Some(leader) = self.quorum().leader_peer() {
            self.passing_on.send(now, own, &leader, &mut self.links);
        }
        for effect in self.links.take_effects() {
            cx.effects.push(Effect::Link {
                owner: LinkOwner::ZooKeeper,
                effect,
            });
        }
    }

    /// Tells whether the ZooKeeper ensemble has a leader to take requests passed to
    /// `Replica::submit`. If this server is the leader, it must also have loaded the Kafka
    /// metadata.
    pub(crate) fn has_leader(&self) -> bool {
        if self.leads() {
            self.metadata.offset >= 0
        } else {
            self.quorum().leader_peer().is_some()
        }
    }

    /// Tells whether this server is the leader.
    pub(crate) fn leads(&self) -> bool {
        self.log.leads()
    }

    /// Returns the newest Kafka cluster metadata that this replica has received.
    pub(crate) fn metadata(&self) -> &Published {
        &self.metadata
    }

    /// Stores the latest cluster metadata, and updates the znodes that present it to ZooKeeper
    /// clients in Kafka's layout.
    pub(crate) fn publish(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        metadata: Arc<Published>,
    ) -> Result<(), OpenError> {
        self.metadata = metadata;
        if let Some(runtime) = self.log.runtime_mut() {
            let tree = runtime.tip().clone();
            runtime
                .coordinator_mut()
                .publish(&tree, self.metadata.clone());
        }
        self.follow_kraft_version(cx)?;
        self.mirror_kafka_metadata(cx)
    }

    /// Upgrades the separate Raft log that stores znodes to the metadata log's `kraft.version`. An
    /// upgraded log records its own voter set. Both logs must do so before
    /// `controller.quorum.voters` can be removed from the configuration.
    fn follow_kraft_version(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        let version = self.metadata.kraft_version;
        if version <= self.quorum().kraft_version() {
            return Ok(());
        }
        self.decide(cx, |_, _, log| log.upgrade(version))
    }

    /// Updates the znodes that mirror Kafka's cluster metadata, such as its brokers and topics,
    /// before a client reads them.
    pub(crate) fn open_mirror(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        if let Some(runtime) = self.log.runtime_mut() {
            let tree = runtime.tip().clone();
            runtime.coordinator_mut().open_mirror(&tree);
        }
        self.mirror_kafka_metadata(cx)
    }

    /// Brings the znodes that mirror Kafka's metadata up to date, by appending the queued changes
    /// to ZooKeeper's replicated log. Does nothing unless this replica is the leader.
    fn mirror_kafka_metadata(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        while self
            .log
            .runtime()
            .is_some_and(|runtime| runtime.coordinator().has_changes())
        {
            self.submit(cx, NOBODY, Ask::Mirror)?;
        }
        Ok(())
    }

    /// Returns the tree including uncommitted changes, or `None` unless this server leads.
    pub(crate) fn tip(&self) -> Option<&Tree> {
        self.log.runtime().map(Runtime::tip)
    }

    /// Submits a ZooKeeper request to the ensemble's leader. The outcome arrives as
    /// [`ReplicaEvent::Answered`], identified by `token`.
    pub(crate) fn submit(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        token: Token,
        ask: Ask,
    ) -> Result<(), OpenError> {
        self.submit_for(cx, self.quorum().config().node_id, token, ask)
    }

    /// Executes the ZooKeeper request `ask` if this replica is the leader, and otherwise forwards
    /// it to the leader. `server` is the id of the server to which the client is connected. `token`
    /// identifies where to reply.
    fn submit_for(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        server: i32,
        token: Token,
        ask: Ask,
    ) -> Result<(), OpenError> {
        if !self.leads() {
            self.passing_on.push(token, ask);
            self.forward_to_leader(cx);
            return Ok(());
        }

        if matches!(
            ask,
            Ask::OpenSession { .. } | Ask::OpenPromisedSession { .. } | Ask::ResumeSession { .. }
        ) {
            self.open_mirror(cx)?;
        }

        self.decide(cx, |runtime, now, log| {
            runtime.coordinator_mut().server = server;
            runtime.submit(now, log, token, ask);
        })
    }

    /// Records that a ZooKeeper session's client is alive, postponing the session's expiry. A
    /// follower forwards this to the leader.
    pub(crate) fn heard(&mut self, now: Instant, session: i64) {
        match self.log.runtime_mut() {
            Some(runtime) => runtime.coordinator_mut().heard(now, session),
            None => self.passing_on.heard(now, session),
        }
    }

    /// Handles the deadlines that have passed.
    pub(crate) fn tick(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        self.links.tick(cx.now.monotonic);
        self.handle_responses(cx)?;
        self.handle(cx, QuorumEvent::Tick)?;
        if self.passing_on.is_cut_off(cx.now.monotonic) {
            self.news.push_back(ReplicaEvent::CutOff);
        }

        self.decide(cx, |runtime, now, log| runtime.tick(now, log))?;
        self.follow_kraft_version(cx)?;
        let goals = Goals::stored(&self.metadata.image);
        if let Ok(Some(change)) = voters::next_change(
            self.quorum(),
            cx.now,
            &self.metadata.image,
            &goals,
            &goals.removed,
        ) {
            self.handle(cx, change)?;
        }
        self.maybe_snapshot(cx)
    }

    /// Returns the time at which [`Replica::tick`] is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let decisions = match self.log.runtime() {
            Some(runtime) => runtime.deadline(),
            None => self
                .passing_on
                .deadline(self.quorum().leader_peer().is_some()),
        };
        decisions
            .into_iter()
            .chain(self.deadline)
            .chain(self.links.deadline())
            .min()
    }

    /// Takes the replica's oldest pending event for its ZooKeeper server, such as a commit or a
    /// change of leader.
    pub(crate) fn take_news(&mut self) -> Option<ReplicaEvent> {
        self.news.pop_front()
    }

    /// Returns this node's Raft state machine for the log of znode changes.
    pub(crate) fn quorum(&self) -> &Quorum<S> {
        self.log.quorum()
    }

    /// Calls `decide` with the ZooKeeper leader's state, and appends the records that it produces
    /// to the replicated log. Does nothing on a follower.
    fn decide(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        decide: impl FnOnce(&mut Runtime<Decisions>, Now, &mut Appender<'_, S, Decisions>),
    ) -> Result<(), OpenError> {
        if !self.leads() {
            return Ok(());
        }
        let effects = self.log.decide(cx, (), decide).even_if_full()?;
        self.execute_effects(cx, effects)
    }

    /// Queues an event for the local ZooKeeper server with the outcome of each finished request in
    /// `answers`.
    fn queue_outcomes(&mut self, answers: impl IntoIterator<Item = (Token, Outcome)>) {
        self.news.extend(
            answers
                .into_iter()
                .map(|(token, outcome)| ReplicaEvent::Answered(token, outcome)),
        );
    }

    /// Executes the Raft quorum's effects, such as sending requests and responses and syncing
    /// files.
    fn execute_effects(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        effects: Vec<QuorumEffect<S>>,
    ) -> Result<(), OpenError> {
        let timeout_ms = self.quorum().config().request_timeout_ms;
        for effect in effects {
            match effect {
                QuorumEffect::Send {
                    to,
                    correlation,
                    request,
                } => {
                    self.links
                        .ask(cx.now.monotonic, &to, correlation, &request, timeout_ms);
                }
                QuorumEffect::Reply { to, response } => {
                    if let Some((token, version)) = self.log.take_asker(to) {
                        reply(cx, token, response.encode(version).ok());
                    }
                }
                QuorumEffect::Stopped => {}
                QuorumEffect::Sync { targets, token } => {
                    let then = SyncCompletion {
                        waiter: Waiter::ZooKeeper,
                        token,
                    };
                    cx.effects.push(Effect::Sync { targets, then });
                }
                QuorumEffect::LeaderChanged { leader_id, epoch } => {
                    self.leader_changed(
                        cx,
                        leader_id == Some(self.quorum().config().node_id),
                        epoch,
                    );
                }
                QuorumEffect::HighWatermarkAdvanced { high_watermark } => {
                    self.news.extend(
                        self.log
                            .commit(cx, high_watermark)?
                            .into_iter()
                            .map(ReplicaEvent::Committed),
                    );
                    self.maybe_snapshot(cx)?;
                }
                QuorumEffect::SnapshotInstalled { id } => {
                    let tree = load_snapshot(cx.store, &self.quorum().config().dir, id)?;
                    self.log.follow(tree.clone(), id.end_offset);
                    self.news.push_back(ReplicaEvent::Replaced(tree));
                }
                QuorumEffect::Failed { reason } => return Err(OpenError::Quorum(reason)),
            }
        }

        let ready = self.log.take_ready();
        self.queue_outcomes(ready);
        self.forward_to_leader(cx);
        self.deadline = self.quorum().deadline(cx.now.monotonic);
        Ok(())
    }

    /// Handles a change of the ZooKeeper ensemble's leader, failing the requests that were waiting
    /// on the old leader. If `leads` is set, this replica takes over for `epoch`.
    fn leader_changed(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        leads: bool,
        epoch: i32,
    ) {
        self.batches
            .give_up()
            .into_iter()
            .for_each(|token| reply(cx, token, None));
        let refusals = self
            .passing_on
            .give_up()
            .into_iter()
            .chain(self.log.resign(cx.now));
        self.queue_outcomes(refusals);

        if leads {
            self.passing_on.forget_clients();
            self.log.lead(
                epoch,
                Decisions::new(epoch, self.metadata.clone()),
                cx.now,
                self.rng.fork(),
            );
        }
        self.news.push_back(ReplicaEvent::LeaderChanged);
    }

    /// Writes a snapshot of the committed tree once the log has grown by [`SNAPSHOT_BYTES`], and by
    /// at least the last snapshot's size.
    fn maybe_snapshot(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        let bytes_min = SNAPSHOT_BYTES.max(self.last_snapshot_bytes);
        if self.quorum().log().bytes_since_snapshot() < bytes_min || !self.quorum().may_snapshot() {
            return Ok(());
        }
        let Some((id, checkpoint)) = self.log.checkpoint(self.log.committed_end()) else {
            return Ok(());
        };

        let bytes = write_snapshot(&checkpoint, self.log.committed(), id.epoch, cx.now.wall);
        self.last_snapshot_bytes = bytes.len() as u64;
        self.handle(
            cx,
            QuorumEvent::Snapshot {
                id,
                bytes: bytes.into(),
            },
        )
    }
}

/// Writes the initial snapshot of the Raft log that stores ZooKeeper's znodes, giving it the
/// metadata quorum's voters. Returns the files that the caller must sync. A power loss before that
/// sync can leave the snapshot empty, so every start rewrites it until the file `quorum-state`
/// exists, which proves that the sync happened.
fn bootstrap_log<S: LogStore>(
    cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    metadata: &Quorum<S>,
) -> Result<ToSync<S::File>, OpenError> {
    let dir = join(&metadata.config().dir, DIR);
    let path = join(&dir, &SnapshotId::default().file_name());
    let failed = |error| OpenError::Store(path.clone(), error);
    cx.store.create_dir(&dir).map_err(failed)?;
    let is_founded = match cx.store.open(&join(&dir, quorum_state::FILE)) {
        Ok(_) => true,
        Err(StoreError::NotFound) => false,
        Err(error) => return Err(failed(error)),
    };
    if is_founded || !metadata.is_voter() || metadata.kraft_version() == 0 {
        return Ok(ToSync::default());
    }

    let checkpoint = Checkpoint {
        last_contained_log_timestamp: cx.now.wall,
        kraft_version: Some(metadata.kraft_version()),
        voters: Some(metadata.voters().to_vec()),
        records: Vec::new(),
    };
    let bytes = checkpoint.encode(0, MetadataVersion::LATEST, cx.now.wall);
    cx.store.write_replacing(&path, &bytes).map_err(failed)?;

    let file = cx.store.open(&path).map_err(failed)?;
    Ok(ToSync {
        files: vec![file],
        directories: vec![dir],
    })
}

/// Sends `answer` to the peer ZooKeeper server whose request `token` identifies. An `answer` of
/// `None` means that this server cannot serve the request.
pub(crate) fn reply<S: LogStore>(
    cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    token: Token,
    answer: Option<Bytes>,
) {
    cx.effects.tell(ZooKeeperNews::Answer(token, answer));
}

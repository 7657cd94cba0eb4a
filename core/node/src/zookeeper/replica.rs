//! [`Replica`]: a node's replica of the log of the znodes, a second instance of the quorum beside
//! the metadata's; and what its leader decides. A server that does not lead asks the one that does.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::{Instant, Now};
use ottla_client::network::LinkEvent;
use ottla_log::record::{BatchBuilder, BatchOptions, BatchView, Compressors, batches};
use ottla_log::{AppendBatch, LogConfig, LogError, LogStore, StoreError};
use ottla_protocol::{Bytes, ErrorCode, Uuid};

use super::decisions::{Ask, Decisions, Outcome};
use super::links::{Answered, Links};
use super::passing_on::{Batches, PassingOn};
use super::transaction::{self, Transaction};
use super::tree::Tree;
use super::wire::{self, Asked};
use crate::broker::{ConnectionEvent, Message};
use crate::coordinator::{Append, Appended, Runtime, Token};
use crate::machine::{Cx, Effect, LinkOwner, SyncCompletion, Waiter};
use crate::metadata::{MetadataVersion, Published};
use crate::quorum::checkpoint::{self, Checkpoint, SnapshotId};
use crate::quorum::open::sync_first;
use crate::quorum::raft::{
    AppendError, Quorum, QuorumConfig, QuorumCx, QuorumEffect, QuorumEvent, RequestId, VoterSet,
};
use crate::quorum::{OpenError, ToSync, join, quorum_state};

/// Its directory within that of the metadata log, where Apache Kafka does not look for partitions.
const DIR: &str = "zookeeper";
/// What the log counts as between replicas.
const TOPIC: &str = "__ottla_zookeeper";
const TOPIC_ID: Uuid = Uuid(*b"ottla.zookeeper\0");
const SEGMENT_BYTES: u64 = 16 << 20;
/// Bytes that are written before the next snapshot, unless the last one was larger.
const SNAPSHOT_BYTES: u64 = 16 << 20;
/// Bytes of one batch of a snapshot, but for its last record.
const SNAPSHOT_BATCH_BYTES: usize = 1 << 20;
/// Committed bytes that are replayed at a time.
const REPLAY_BYTES: u64 = 8 << 20;

/// Whom nothing is answered to.
pub const NOBODY: Token = Token { connection: ConnectionId::ZOOKEEPER, request: 0 };

/// The replica.
#[derive(Clone, Debug)]
pub struct Replica<S: LogStore> {
    quorum: Quorum<S>,
    deadline: Option<Instant>,
    role: Role,
    metadata: Arc<Published>,
    rng: Rng,
    news: VecDeque<News>,
    links: Links,
    /// Replicas that the quorum will answer, and at which version.
    asked: SmallMap<RequestId, (Token, i16)>,
    next_request: u64,
    passing_on: PassingOn,
    batches: Batches,
    last_snapshot_bytes: u64,
}

#[derive(Clone, Debug)]
enum Role {
    /// Replays what others have committed: the tree below `next_offset`.
    Following { tree: Tree, next_offset: i64 },
    /// Writes it.
    Leading(Box<Leading>),
}

#[derive(Clone, Debug)]
struct Leading {
    epoch: i32,
    runtime: Runtime<Decisions>,
    /// Appended and not known to be committed: (offset of the last record, the transactions).
    uncommitted: VecDeque<(i64, Vec<Transaction>)>,
}

/// What there is to hear of it, in order.
#[derive(Clone, Debug)]
pub enum News {
    Committed(Transaction),
    Answered(Token, Outcome),
    /// The leader is now another server, this server, or unknown.
    LeaderChanged,
    /// The tree is this one now: there was more to catch up with than the leader still has.
    Replaced(Tree),
    /// Nothing was heard of a leader for too long.
    CutOff,
}

impl<S: LogStore> Replica<S> {
    /// Opens the replica's files, beside the log of `metadata`. Also returns the tree as far as it
    /// is known.
    pub fn open(
        cx: &mut Cx<'_, S>,
        metadata: &Quorum<S>,
        published: Arc<Published>,
        rng: &mut Rng,
    ) -> Result<(Self, Tree), OpenError> {
        let sync = found(cx, metadata)?;
        let of_metadata = metadata.config().clone();
        let config = QuorumConfig {
            topic: TOPIC.into(),
            topic_id: TOPIC_ID,
            dir: join(&of_metadata.dir, DIR),
            log: LogConfig { segment_bytes: SEGMENT_BYTES, ..of_metadata.log },
            // A controller that votes on the metadata votes here, too.
            auto_join: metadata.is_voter(),
            ..of_metadata
        };
        let (mut effects, planted) = (Vec::new(), cx.traces.planted());
        let mut quorum_cx = QuorumCx { now: cx.now, store: cx.store, effects: &mut effects, planted };
        let quorum = Quorum::open(&mut quorum_cx, Arc::new(config), rng.fork())?;
        sync_first(&mut effects, sync);
        let (mut tree, mut next_offset) = (Tree::default(), 0);
        if let Some(id) = quorum.log().snapshots().last() {
            (tree, next_offset) = (load(cx.store, &quorum.config().dir, *id)?, id.end_offset);
        }
        let mut replica = Self {
            quorum,
            deadline: None,
            role: Role::Following { tree: tree.clone(), next_offset },
            metadata: published,
            rng: rng.fork(),
            news: VecDeque::new(),
            links: Links::new(metadata.config().node_id),
            asked: SmallMap::new(),
            next_request: 0,
            passing_on: PassingOn::default(),
            batches: Batches::default(),
            last_snapshot_bytes: 0,
        };
        replica.carry_out(cx, effects)?;
        Ok((replica, tree))
    }

    /// Something happened to the quorum.
    pub fn handle(&mut self, cx: &mut Cx<'_, S>, event: QuorumEvent) -> Result<(), OpenError> {
        let (mut effects, planted) = (Vec::new(), cx.traces.planted());
        let mut quorum_cx = QuorumCx { now: cx.now, store: cx.store, effects: &mut effects, planted };
        self.quorum.handle(&mut quorum_cx, event);
        self.carry_out(cx, effects)
    }

    /// Another server asks something.
    pub fn asked(&mut self, cx: &mut Cx<'_, S>, token: Token, data: &Bytes) -> Result<(), OpenError> {
        match Asked::decode(data) {
            Ok(Asked::Quorum(version, request)) => {
                let from = RequestId(self.next_request);
                self.next_request = self.next_request.saturating_add(1);
                self.asked.insert(from, (token, version));
                self.handle(cx, QuorumEvent::Request { from, version, request })
            }
            Ok(Asked::PassedOn(batch)) if self.leads() && self.has_leader() => {
                batch.heard.iter().for_each(|session| self.heard(cx.now.monotonic, *session));
                if batch.asks.is_empty() {
                    reply(cx, token, Some(wire::encode_outcomes(&[])));
                }
                let first = self.batches.begin(token, batch.asks.len());
                for (number, ask) in (first..).zip(batch.asks) {
                    let token = Token { connection: ConnectionId::ZOOKEEPER, request: number };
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

    /// What another server has asked is decided.
    pub fn answered(&mut self, cx: &mut Cx<'_, S>, number: u64, outcome: Outcome) {
        if let Some((token, outcomes)) = self.batches.answered(number, outcome) {
            reply(cx, token, Some(wire::encode_outcomes(&outcomes)));
        }
    }

    /// Something happened to a link to another server.
    pub fn linked(&mut self, cx: &mut Cx<'_, S>, event: LinkEvent) -> Result<(), OpenError> {
        self.links.handle(event);
        self.take_answers(cx)
    }

    fn take_answers(&mut self, cx: &mut Cx<'_, S>) -> Result<(), OpenError> {
        for answered in self.links.take_answers() {
            match answered {
                Answered::Quorum(event) => self.handle(cx, event)?,
                Answered::Batch(number, outcomes) => {
                    let answers = self.passing_on.answered(number, outcomes).into_iter();
                    self.news.extend(answers.map(|(token, outcome)| News::Answered(token, outcome)));
                }
            }
        }
        self.pass_on(cx);
        Ok(())
    }

    /// Forwards pending messages if another server leads, and emits the links' effects.
    fn pass_on(&mut self, cx: &mut Cx<'_, S>) {
        let (now, own) = (cx.now.monotonic, self.quorum.config().node_id);
        if let Some(leader) = self.quorum.leader_peer() {
            self.passing_on.send(now, own, &leader, &mut self.links);
        }
        for effect in self.links.take_effects() {
            cx.effects.push(Effect::Link { owner: LinkOwner::ZooKeeper, effect });
        }
    }

    /// Whether a leader is ready for [`Replica::submit`].
    pub fn has_leader(&self) -> bool {
        match self.role {
            Role::Leading(_) => self.metadata.offset >= 0,
            Role::Following { .. } => self.quorum.leader_peer().is_some(),
        }
    }

    /// Whether it decides itself.
    pub fn leads(&self) -> bool {
        matches!(self.role, Role::Leading(_))
    }

    /// The newest metadata.
    pub fn metadata(&self) -> &Published {
        &self.metadata
    }

    /// There is new metadata: Kafka's znodes follow it.
    pub fn publish(&mut self, cx: &mut Cx<'_, S>, metadata: Arc<Published>) -> Result<(), OpenError> {
        self.metadata = metadata;
        if let Role::Leading(leading) = &mut self.role {
            let tree = leading.runtime.tip().clone();
            leading.runtime.coordinator_mut().publish(&tree, self.metadata.clone());
        }
        self.mirror(cx)
    }

    /// Brings Kafka's znodes up to date with the metadata before a client reads them.
    pub fn open_mirror(&mut self, cx: &mut Cx<'_, S>) -> Result<(), OpenError> {
        if let Role::Leading(leading) = &mut self.role {
            let tree = leading.runtime.tip().clone();
            leading.runtime.coordinator_mut().open_mirror(&tree);
        }
        self.mirror(cx)
    }

    fn mirror(&mut self, cx: &mut Cx<'_, S>) -> Result<(), OpenError> {
        while matches!(&self.role, Role::Leading(leading) if leading.runtime.coordinator().has_changes()) {
            self.submit(cx, NOBODY, Ask::Mirror)?;
        }
        Ok(())
    }

    /// The tree with all that is decided, where it is.
    pub fn tip(&self) -> Option<&Tree> {
        match &self.role {
            Role::Leading(leading) => Some(leading.runtime.tip()),
            Role::Following { .. } => None,
        }
    }

    /// Asks the leader. The answer is news.
    pub fn submit(&mut self, cx: &mut Cx<'_, S>, token: Token, ask: Ask) -> Result<(), OpenError> {
        self.submit_for(cx, self.quorum.config().node_id, token, ask)
    }

    fn submit_for(
        &mut self,
        cx: &mut Cx<'_, S>,
        server: i32,
        token: Token,
        ask: Ask,
    ) -> Result<(), OpenError> {
        if !self.leads() {
            self.passing_on.push(token, ask);
            self.pass_on(cx);
            return Ok(());
        }
        if matches!(ask, Ask::OpenSession { .. } | Ask::ResumeSession { .. }) {
            self.open_mirror(cx)?;
        }
        self.decide(cx, |runtime, now, log| {
            runtime.coordinator_mut().server = server;
            runtime.submit(now, log, token, ask);
        })
    }

    /// The client of a session is alive.
    pub fn heard(&mut self, now: Instant, session: i64) {
        match &mut self.role {
            Role::Leading(leading) => leading.runtime.coordinator_mut().heard(now, session),
            Role::Following { .. } => self.passing_on.heard(now, session),
        }
    }

    /// Handles the deadlines that have passed.
    pub fn tick(&mut self, cx: &mut Cx<'_, S>) -> Result<(), OpenError> {
        self.links.tick(cx.now.monotonic);
        self.take_answers(cx)?;
        self.handle(cx, QuorumEvent::Tick)?;
        if self.passing_on.is_cut_off(cx.now.monotonic) {
            self.news.push_back(News::CutOff);
        }
        self.decide(cx, |runtime, now, log| runtime.tick(now, log))?;
        self.maybe_snapshot(cx)
    }

    /// When [`Replica::tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        let decisions = match &self.role {
            Role::Leading(leading) => leading.runtime.deadline(),
            Role::Following { .. } => self.passing_on.deadline(self.quorum.leader_peer().is_some()),
        };
        decisions.into_iter().chain(self.deadline).chain(self.links.deadline()).min()
    }

    /// What happened since the last call.
    pub fn take_news(&mut self) -> Option<News> {
        self.news.pop_front()
    }

    /// The replica of the log.
    pub fn quorum(&self) -> &Quorum<S> {
        &self.quorum
    }

    fn decide(
        &mut self,
        cx: &mut Cx<'_, S>,
        decide: impl FnOnce(&mut Runtime<Decisions>, Now, &mut Appender<'_, '_, S>),
    ) -> Result<(), OpenError> {
        let Role::Leading(leading) = &mut self.role else { return Ok(()) };
        let (mut effects, planted) = (Vec::new(), cx.traces.planted());
        let mut appender = Appender {
            cx: QuorumCx { now: cx.now, store: cx.store, effects: &mut effects, planted },
            quorum: &mut self.quorum,
            epoch: leading.epoch,
            uncommitted: &mut leading.uncommitted,
            failure: None,
        };
        decide(&mut leading.runtime, cx.now, &mut appender);
        match appender.failure {
            // A full disk only fails the request, since space may be freed later.
            None | Some(LogError::Store(StoreError::NoSpace)) => self.carry_out(cx, effects),
            Some(failure) => Err(failure.into()),
        }
    }

    fn carry_out(&mut self, cx: &mut Cx<'_, S>, effects: Vec<QuorumEffect<S>>) -> Result<(), OpenError> {
        let timeout_ms = self.quorum.config().request_timeout_ms;
        for effect in effects {
            match effect {
                QuorumEffect::Send { to, correlation, request } => {
                    self.links.ask(cx.now.monotonic, &to, correlation, &request, timeout_ms);
                }
                QuorumEffect::Reply { to, response } => {
                    if let Some((token, version)) = self.asked.remove(&to) {
                        reply(cx, token, response.encode(version).ok());
                    }
                }
                QuorumEffect::Stopped => {}
                QuorumEffect::Sync { targets, token } => {
                    let then = SyncCompletion { waiter: Waiter::ZooKeeper, token };
                    cx.effects.push(Effect::Sync { targets, then });
                }
                QuorumEffect::LeaderChanged { leader_id, epoch } => {
                    self.leader_changed(cx, leader_id == Some(self.quorum.config().node_id), epoch);
                }
                QuorumEffect::HighWatermarkAdvanced { high_watermark } => {
                    self.committed(cx, high_watermark)?;
                }
                QuorumEffect::SnapshotInstalled { id } => {
                    let tree = load(cx.store, &self.quorum.config().dir, id)?;
                    self.role = Role::Following { tree: tree.clone(), next_offset: id.end_offset };
                    self.news.push_back(News::Replaced(tree));
                }
                QuorumEffect::Failed { reason } => return Err(OpenError::Quorum(reason)),
            }
        }
        if let Role::Leading(leading) = &mut self.role {
            let ready = leading.runtime.take_ready().into_iter();
            self.news.extend(ready.map(|(token, outcome)| News::Answered(token, outcome)));
        }
        self.pass_on(cx);
        self.deadline = self.quorum.deadline(cx.now.monotonic);
        Ok(())
    }

    /// Fails the requests that depended on the old leader. If this server led, its uncommitted
    /// state is dropped.
    fn leader_changed(&mut self, cx: &mut Cx<'_, S>, leads: bool, epoch: i32) {
        let now = cx.now;
        self.batches.give_up().into_iter().for_each(|token| reply(cx, token, None));
        let given_up = self.passing_on.give_up().into_iter();
        self.news.extend(given_up.map(|(token, outcome)| News::Answered(token, outcome)));
        if let Role::Leading(leading) = &mut self.role {
            let refusals = leading.runtime.abandon(now, ErrorCode::NotController).into_iter();
            self.news.extend(refusals.map(|(token, outcome)| News::Answered(token, outcome)));
            let next_offset = self.quorum.high_watermark().unwrap_or(0);
            self.role = Role::Following { tree: leading.runtime.committed().clone(), next_offset };
        }
        if let (true, Role::Following { tree, .. }) = (leads, &self.role) {
            self.passing_on.forget_clients();
            let runtime = Runtime::loaded(
                Decisions::new(epoch, self.metadata.clone()),
                tree.clone(),
                now,
                self.rng.fork(),
            );
            self.role = Role::Leading(Box::new(Leading { epoch, runtime, uncommitted: VecDeque::new() }));
        }
        self.news.push_back(News::LeaderChanged);
    }

    /// Everything below is committed.
    fn committed(&mut self, cx: &mut Cx<'_, S>, high_watermark: i64) -> Result<(), OpenError> {
        match &mut self.role {
            Role::Leading(leading) => {
                leading.runtime.high_watermark_advanced(high_watermark);
                let is_committed = |(last_offset, _): &mut (i64, _)| *last_offset < high_watermark;
                while let Some((_, transactions)) = leading.uncommitted.pop_front_if(is_committed) {
                    self.news.extend(transactions.into_iter().map(News::Committed));
                }
            }
            Role::Following { tree, next_offset } => {
                while *next_offset < high_watermark {
                    let bytes = self.quorum.read_committed(cx.store, *next_offset, REPLAY_BYTES)?;
                    let before = *next_offset;
                    for transaction in read(&bytes, cx.compressors, next_offset)? {
                        let Transaction { zxid, time, changes } = &transaction;
                        changes.iter().for_each(|change| tree.replay(*zxid, *time, change));
                        self.news.push_back(News::Committed(transaction));
                    }
                    if *next_offset == before {
                        break;
                    }
                }
            }
        }
        self.maybe_snapshot(cx)
    }

    /// Writes down all that is committed, once as much was written as that takes.
    fn maybe_snapshot(&mut self, cx: &mut Cx<'_, S>) -> Result<(), OpenError> {
        let log = self.quorum.log();
        let (tree, end_offset) = match &self.role {
            Role::Leading(leading) => {
                (leading.runtime.committed(), self.quorum.high_watermark().unwrap_or(0))
            }
            Role::Following { tree, next_offset } => (tree, *next_offset),
        };
        if log.bytes_since_snapshot() < SNAPSHOT_BYTES.max(self.last_snapshot_bytes)
            || !self.quorum.may_snapshot()
        {
            return Ok(());
        }
        let Some(id) = log.snapshot_id(end_offset) else { return Ok(()) };
        let kraft_version = log.voters().kraft_version_before(end_offset);
        let checkpoint = Checkpoint {
            last_contained_log_timestamp: cx.now.wall,
            kraft_version: (kraft_version > 0).then_some(kraft_version),
            voters: log.voters().before(end_offset).filter(|_| kraft_version > 0).map(VoterSet::to_vec),
            records: Vec::new(),
        };
        let bytes = write(&checkpoint, tree, id.epoch, cx.now.wall);
        self.last_snapshot_bytes = bytes.len() as u64;
        self.handle(cx, QuorumEvent::Snapshot { id, bytes: bytes.into() })
    }
}

/// Writes the initial voters, taken from the metadata log, before any other file. A power loss can
/// leave the file empty, so it is rewritten until the quorum's state is durable, which happens
/// after the returned files are synced.
fn found<S: LogStore>(cx: &mut Cx<'_, S>, metadata: &Quorum<S>) -> Result<ToSync<S::File>, OpenError> {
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
    Ok(ToSync { files: vec![file], directories: vec![dir] })
}

/// Answers another server; with nothing, that this is not whom it looks for.
pub fn reply<S: LogStore>(cx: &mut Cx<'_, S>, token: Token, answer: Option<Bytes>) {
    let event = ConnectionEvent::ZooKeeper { request: token.request, answer };
    cx.effects.push(Effect::Tell(Message::Connection(token.connection, event)));
}

/// The quorum as the runtime's log.
struct Appender<'a, 'b, S: LogStore> {
    cx: QuorumCx<'b, S>,
    quorum: &'a mut Quorum<S>,
    epoch: i32,
    uncommitted: &'a mut VecDeque<(i64, Vec<Transaction>)>,
    /// Why the storage refused.
    failure: Option<LogError>,
}

impl<S: LogStore> Append<Transaction> for Appender<'_, '_, S> {
    fn next_offset(&self) -> i64 {
        self.quorum.log().end_offset()
    }

    fn append(&mut self, now: Now, transactions: &[Transaction]) -> Result<Appended, ErrorCode> {
        let base_offset = self.quorum.log().end_offset();
        let options =
            BatchOptions { base_offset, partition_leader_epoch: self.epoch, ..BatchOptions::default() };
        let mut batch = BatchBuilder::new(options);
        for transaction in transactions {
            batch.append(now.wall, None, Some(&transaction.encode()), &[]);
        }
        let bytes = batch.build(&Compressors::default());
        let view = BatchView::read(&bytes).map_err(|_| ErrorCode::UnknownServerError)?;
        let batch = AppendBatch { header: *view.header(), body: view.body() };
        match self.quorum.append(&mut self.cx, self.epoch, batch) {
            Ok(base_offset) => {
                let last_offset = self.quorum.log().end_offset().saturating_sub(1);
                self.uncommitted.push_back((last_offset, transactions.to_vec()));
                Ok(Appended { base_offset, high_watermark: self.quorum.high_watermark().unwrap_or(0) })
            }
            Err(AppendError::NotLeader) => Err(ErrorCode::NotController),
            Err(AppendError::Log(error)) => {
                self.failure = Some(error);
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }
}

/// The transactions of whole batches from `next_offset` on, which moves behind them.
fn read(
    bytes: &Bytes,
    compressors: &Compressors,
    next_offset: &mut i64,
) -> Result<Vec<Transaction>, OpenError> {
    let (from, mut transactions) = (*next_offset, Vec::new());
    let broken = |reason: &str| OpenError::BadRecord(format!("{TOPIC} after offset {from}: {reason}"));
    for batch in batches(bytes) {
        let batch = batch.map_err(|error| broken(&error.to_string()))?;
        *next_offset = batch.header().next_offset();
        if batch.header().is_control() {
            continue;
        }
        for record in batch.records(compressors).map_err(|error| broken(&error.to_string()))? {
            let record = record.map_err(|error| broken(&error.to_string()))?;
            if record.offset >= from {
                let read = Transaction::decode(&record.value.unwrap_or_default());
                transactions.push(read.map_err(|_| broken("no transaction"))?);
            }
        }
    }
    Ok(transactions)
}

/// A snapshot.
fn write(checkpoint: &Checkpoint, tree: &Tree, epoch: i32, now: i64) -> Vec<u8> {
    let (mut bytes, base_offset) = checkpoint.header(epoch, now);
    let begin = |base_offset| {
        BatchBuilder::new(BatchOptions {
            base_offset,
            partition_leader_epoch: epoch,
            ..BatchOptions::default()
        })
    };
    let mut batch = begin(base_offset);
    for record in transaction::to_records(tree) {
        if batch.uncompressed_bytes() > SNAPSHOT_BATCH_BYTES {
            let next = begin(batch.next_offset());
            bytes.extend_from_slice(&std::mem::replace(&mut batch, next).build(&Compressors::default()));
        }
        batch.append(now, None, Some(&record), &[]);
    }
    let next_offset = batch.next_offset();
    bytes.extend_from_slice(&batch.build(&Compressors::default()));
    bytes.extend_from_slice(&checkpoint::footer(next_offset, epoch, now));
    bytes
}

/// Reads the state in a snapshot.
fn load<S: LogStore>(store: &mut S, dir: &str, id: SnapshotId) -> Result<Tree, OpenError> {
    if id.end_offset == 0 {
        return Ok(Tree::default());
    }
    let path = join(dir, &id.file_name());
    let bytes = Bytes::from(store.read(&path).map_err(|error| OpenError::Store(path.clone(), error))?);
    let broken = |reason: String| OpenError::BadSnapshot(path.clone(), reason);
    let mut tree = Tree::empty();
    for batch in batches(&bytes) {
        let batch = batch.map_err(|error| broken(error.to_string()))?;
        if batch.header().is_control() {
            continue;
        }
        for record in batch.records(&Compressors::default()).map_err(|error| broken(error.to_string()))? {
            let record = record.map_err(|error| broken(error.to_string()))?;
            let restored = transaction::restore(&mut tree, &record.value.unwrap_or_default());
            restored.map_err(|_| broken(format!("the record at {} is no znode", record.offset)))?;
        }
    }
    Ok(tree)
}

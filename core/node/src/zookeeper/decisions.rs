//! [`Decisions`]: the ensemble's leader decides on sessions, their expiry and changes to znodes, on
//! the decide/replay runtime.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_protocol::ErrorCode;

use super::acl::{self, Id};
use super::error::Code;
use super::kafka_tree::{self, Verdict};
use super::operations::{Done, Draft, Requester};
use super::request::Operation;
use super::transaction::{Change, Transaction};
use super::tree::{PASSWORD_BYTES, Session, Tree};
use crate::controller::ControllerRequest;
use crate::coordinator::{Coordinator, DecideCx, Decision, ReplayAt, Token};
use crate::metadata::{MetadataImage, Published};

/// The interval between checks for expired containers and TTL znodes, in ms
/// (`znode.container.checkIntervalMs`).
const OUTLIVED_INTERVAL_MS: i64 = 60_000;
/// The most expired znodes that one transaction deletes.
const OUTLIVED_MAX: usize = 1_000;
/// The most changes to Kafka's znodes in one transaction. A metadata update fits unless it touches
/// very many partitions.
const MIRRORED_MAX: usize = 10_000;
/// The upper byte of a session id. The rest is the zxid that opened it, so that ids are unique.
const SESSION_MARK: i64 = 1 << 56;

/// The upper byte of a session id that was given out before the login. The rest is random.
pub(crate) const PROMISED_SESSION_MARK: i64 = 2 << 56;

/// A request for the ZooKeeper ensemble's leader to carry out, such as opening a session or writing
/// znodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ask {
    OpenSession {
        timeout_ms: i32,
    },
    /// Open the session whose id and password a client was given before its login.
    OpenPromisedSession {
        id: i64,
        password: [u8; PASSWORD_BYTES],
        timeout_ms: i32,
    },
    /// Resume the session of a client that has reconnected.
    ResumeSession {
        id: i64,
        password: [u8; PASSWORD_BYTES],
        timeout_ms: i32,
    },
    CloseSession {
        id: i64,
    },
    Write {
        session: i64,
        ids: Vec<Id>,
        operations: Vec<Operation>,
        is_multi: bool,
    },
    /// Respond once all earlier writes are committed.
    Sync,
    /// Update Kafka's znodes to the newest metadata. There is no reply.
    Mirror,
    /// Remove a znode whose task for the controller is done. There is no reply.
    Remove {
        path: String,
    },
}

/// The ensemble leader's response to a request, with a zxid. A server must have applied that zxid
/// before it sends the response to its client.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Outcome {
    pub zxid: i64,
    pub answer: Answer,
}

/// The ensemble leader's response to a request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    Session {
        id: i64,
        timeout_ms: i32,
        password: [u8; PASSWORD_BYTES],
    },
    Done(Vec<Done>),
    Refused(Code),
    /// The requests that the controller must carry out first, if any, then the write's path and
    /// result.
    Asks(Vec<ControllerRequest>, String, Done),
}

/// The state, besides the znode tree, that the ZooKeeper leader needs to decide on writes. It holds
/// the sessions' deadlines and the Kafka metadata that is mirrored into znodes.
#[derive(Clone, Debug)]
pub(crate) struct Decisions {
    epoch: i32,
    metadata: Arc<Published>,
    /// The metadata that Kafka's znodes show, or will once all changes are made. Without a session
    /// the znodes have no reader.
    mirrored: Option<MetadataImage>,
    /// It follows the metadata even while no client reads it.
    controller: Option<kafka_tree::ControllerZnodes>,
    changes: VecDeque<kafka_tree::Change>,
    /// The node id of the server whose client made the current request.
    pub server: i32,
    alive: BTreeMap<i64, LiveSession>,
    /// The times at which to check sessions for expiry. A session may have been renewed since.
    due: BTreeSet<(Instant, i64)>,
    /// The time of the next check for expired containers and TTL znodes, if there are any.
    look_at: Option<Instant>,
}

/// The leader's record of a live session: its server, timeout and expiry time.
#[derive(Clone, Copy, Debug)]
struct LiveSession {
    /// The server that the session's client is connected to; −1 if unknown.
    server: i32,
    timeout_ms: i32,
    until: Instant,
}

impl Ask {
    /// Tells whether this ZooKeeper request writes to a znode that represents Kafka's metadata.
    /// Such a write may need a decision by the Kafka controller.
    pub(crate) fn is_kafkas(&self) -> bool {
        matches!(self, Self::Write { operations, .. } if operations.iter().any(|one| one.as_kafkas().is_some()))
    }
}

impl Decisions {
    /// Creates the state with which the ZooKeeper ensemble's leader decides requests during
    /// `epoch`.
    pub(crate) fn new(epoch: i32, metadata: Arc<Published>) -> Self {
        Self {
            epoch,
            metadata,
            mirrored: None,
            controller: None,
            changes: VecDeque::new(),
            server: -1,
            alive: BTreeMap::new(),
            due: BTreeSet::new(),
            look_at: None,
        }
    }

    /// Takes newly committed Kafka metadata, and queues updates to the znodes that expose it to
    /// ZooKeeper clients. The znodes are kept up to date only while some client has a session.
    pub(crate) fn publish(&mut self, tree: &Tree, metadata: Arc<Published>) {
        self.metadata = metadata;
        let controller = self.follow_controller(tree);
        if let Some(before) = self.mirrored.take()
            && !self.alive.is_empty()
        {
            self.changes.extend(kafka_tree::changes(
                Some(&before),
                &self.metadata,
                controller,
            ));
            self.mirrored = Some(self.metadata.image.clone());
        } else if !self.alive.is_empty() {
            self.open_mirror(tree);
        }
    }

    /// Starts mirroring the cluster metadata into the znodes that a ZooKeeper-based Kafka would
    /// have, because a client is about to read them.
    pub(crate) fn open_mirror(&mut self, tree: &Tree) {
        if self.mirrored.is_none() && self.metadata.offset >= tree.metadata_offset.max(0) {
            let controller = self.follow_controller(tree);
            self.changes = kafka_tree::everything(tree, &self.metadata, controller).into();
            self.mirrored = Some(self.metadata.image.clone());
        }
    }

    /// Updates the holder of `/controller`, unless the metadata is older than the tree.
    fn follow_controller(&mut self, tree: &Tree) -> kafka_tree::ControllerZnodes {
        let stored = || kafka_tree::ControllerZnodes::stored_in(tree);
        let controller = self.controller.get_or_insert_with(stored);
        if self.metadata.offset >= tree.metadata_offset {
            *controller = controller.after(&self.metadata);
        }
        *controller
    }

    /// Tells whether any changes to Kafka's metadata have yet to be copied into znodes.
    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Builds the transaction that copies the next queued Kafka metadata changes into the ZooKeeper
    /// tree. Returns `None` if they change no znode.
    fn mirror(&mut self, cx: &DecideCx<'_, Tree>) -> Option<Transaction> {
        let mut draft = self.begin_transaction(cx);
        let count = self.changes.len().min(MIRRORED_MAX);
        self.changes
            .drain(..count)
            .for_each(|change| draft.mirror(change));
        if !draft.is_empty() && self.changes.is_empty() {
            draft.change(Change::Mirrored {
                offset: self.metadata.offset,
            });
        }
        draft.finish()
    }

    /// Translates a write to a znode that mirrors Kafka's metadata, such as a topic's
    /// configuration, into KRaft controller requests. Returns `None` if the write only needs to be
    /// stored in the znode tree. Fails if it is not allowed.
    fn controller_requests_for(
        &self,
        tree: &Tree,
        operation: &Operation,
    ) -> Result<Option<Vec<ControllerRequest>>, Code> {
        let Some(write) = operation.as_kafkas() else {
            return Ok(None);
        };
        let znode = |path: &str| tree.get(path).and_then(|znode| znode.data.clone());
        match (
            kafka_tree::verdict(&self.metadata.image, &write, &znode),
            operation,
        ) {
            (Verdict::Refuse(code), _) => Err(code),
            (Verdict::Leave(_), _) => Ok(None),
            // The metadata keeps no session, no sequence number and no znode's ACL.
            (_, Operation::Create { mode, .. }) if *mode != 0 => Err(Code::BadArguments),
            (Verdict::Ask(_), Operation::Create { acl, .. }) if !acl::is_open(acl) => {
                Err(Code::InvalidAcl)
            }
            (Verdict::Ask(requests), _) => Ok(Some(requests)),
            (Verdict::Plain, _) => Ok(None),
        }
    }

    /// Restarts the timeout of the ZooKeeper session `id`, because its client has shown that it is
    /// alive.
    pub(crate) fn heard(&mut self, now: Instant, id: i64) {
        if let Some(alive) = self.alive.get_mut(&id) {
            alive.until = now.plus_ms(alive.timeout_ms.into());
        }
    }

    /// Starts the expiry timer of the ZooKeeper session `id`. Also records the session's owner: the
    /// ensemble server whose request is being handled.
    fn track_session(&mut self, now: Instant, id: i64, timeout_ms: i32) {
        let until = now.plus_ms(timeout_ms.into());
        self.alive.insert(
            id,
            LiveSession {
                server: self.server,
                timeout_ms,
                until,
            },
        );
        self.due.insert((until, id));
    }

    /// Tells whether the ZooKeeper session `id` has moved away from the server that forwarded the
    /// current request. The request is then refused, so that it cannot take effect after requests
    /// sent through the new server.
    fn has_moved(&self, id: i64) -> bool {
        self.alive
            .get(&id)
            .is_some_and(|alive| ![-1, self.server].contains(&alive.server))
    }

    /// Begins a transaction on the latest tree, with the next zxid.
    fn begin_transaction(&self, cx: &DecideCx<'_, Tree>) -> Draft {
        let zxid = cx
            .tip
            .zxid
            .max(i64::from(self.epoch) << 32)
            .saturating_add(1);
        Draft::new(cx.tip, zxid, cx.now.wall)
    }

    /// Builds the ZooKeeper transaction that ends session `id`, which expired or was closed by its
    /// client. Returns `None` if the session is unknown.
    fn close_session(&mut self, cx: &DecideCx<'_, Tree>, id: i64) -> Option<Transaction> {
        self.alive.remove(&id);
        cx.tip.session(id)?;
        let mut draft = self.begin_transaction(cx);
        draft.close_session(id);
        draft.finish()
    }

    /// Decides the outcome of a ZooKeeper session's write operations by running them on a copy of
    /// the znode tree. They succeed or fail together. Returns the transaction to append to the log,
    /// if any, and the response.
    fn prepare_write(
        &mut self,
        cx: &DecideCx<'_, Tree>,
        asker: Requester<'_>,
        operations: &[Operation],
        is_multi: bool,
    ) -> (Option<Transaction>, Answer) {
        if cx.tip.session(asker.session).is_none() {
            return (None, Answer::Refused(Code::SessionExpired));
        }
        if self.has_moved(asker.session) {
            return (None, Answer::Refused(Code::SessionMoved));
        }

        let mut draft = self.begin_transaction(cx);
        let mut done = Vec::with_capacity(operations.len());
        for operation in operations {
            let one = draft.perform(asker, operation);
            match one
                .and_then(|one| Ok((one, self.controller_requests_for(draft.tree(), operation)?)))
            {
                Ok((one, None)) => done.push(one),
                Ok((one, Some(requests))) if !is_multi => {
                    let path = operation.path().to_owned();
                    return (None, Answer::Asks(requests, path, one));
                }
                // The controller's log and this one cannot change at once.
                Ok(_) => return (None, Answer::Refused(Code::Unimplemented)),
                Err(code) if is_multi => {
                    let at = done.len();
                    let of = |index: usize| match index.cmp(&at) {
                        std::cmp::Ordering::Less => 0,
                        std::cmp::Ordering::Equal => code.number(),
                        std::cmp::Ordering::Greater => Code::RuntimeInconsistency.number(),
                    };
                    let all = (0..operations.len()).map(|index| Done::Failed(of(index)));
                    return (None, Answer::Done(all.collect()));
                }
                Err(code) => return (None, Answer::Refused(code)),
            }
        }
        (draft.finish(), Answer::Done(done))
    }
}

/// Generates the random password with which a ZooKeeper client can resume its session.
pub(crate) fn session_password(rng: &mut Rng) -> [u8; PASSWORD_BYTES] {
    (u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64())).to_be_bytes()
}

impl Coordinator for Decisions {
    type State = Tree;
    type Record = Transaction;
    type Request = Ask;
    type Response = Outcome;

    fn decide(
        &mut self,
        cx: &mut DecideCx<'_, Tree>,
        token: Token,
        request: Ask,
    ) -> Decision<Self> {
        let now = cx.now.monotonic;
        let (transaction, answer) = match request {
            Ask::OpenSession { timeout_ms } => {
                let password = session_password(cx.rng);
                let mut draft = self.begin_transaction(cx);
                let id = draft.open_session(
                    SESSION_MARK,
                    Session {
                        timeout_ms,
                        password,
                    },
                );
                self.track_session(now, id, timeout_ms);
                (
                    draft.finish(),
                    Answer::Session {
                        id,
                        timeout_ms,
                        password,
                    },
                )
            }
            Ask::OpenPromisedSession { id, .. }
                if id >> 56 << 56 != PROMISED_SESSION_MARK || cx.tip.session(id).is_some() =>
            {
                (None, Answer::Refused(Code::SessionExpired))
            }
            Ask::OpenPromisedSession {
                id,
                password,
                timeout_ms,
            } => {
                let mut draft = self.begin_transaction(cx);
                draft.change(Change::OpenSession {
                    id,
                    session: Session {
                        timeout_ms,
                        password,
                    },
                });
                self.track_session(now, id, timeout_ms);
                (
                    draft.finish(),
                    Answer::Session {
                        id,
                        timeout_ms,
                        password,
                    },
                )
            }
            Ask::ResumeSession {
                id,
                password,
                timeout_ms,
            } => match cx.tip.session(id) {
                Some(session) if session.password == password => {
                    self.track_session(now, id, timeout_ms);
                    (
                        None,
                        Answer::Session {
                            id,
                            timeout_ms,
                            password,
                        },
                    )
                }
                _ => (None, Answer::Refused(Code::SessionExpired)),
            },
            Ask::CloseSession { id } if self.has_moved(id) => {
                (None, Answer::Refused(Code::SessionMoved))
            }
            Ask::CloseSession { id } => (self.close_session(cx, id), Answer::Done(Vec::new())),
            Ask::Write {
                session,
                ids,
                operations,
                is_multi,
            } => {
                self.heard(now, session);
                let written =
                    self.prepare_write(cx, Requester { session, ids: &ids }, &operations, is_multi);
                if written
                    .0
                    .as_ref()
                    .is_some_and(Transaction::has_expiring_znodes)
                {
                    self.look_at
                        .get_or_insert(now.plus_ms(OUTLIVED_INTERVAL_MS));
                }
                written
            }
            Ask::Sync => (None, Answer::Done(Vec::new())),
            Ask::Mirror => return Decision::records(self.mirror(cx).into_iter().collect()),
            Ask::Remove { path } => {
                let mut draft = self.begin_transaction(cx);
                draft.remove(&path);
                return Decision::records(draft.finish().into_iter().collect());
            }
        };

        let zxid = transaction
            .as_ref()
            .map_or(cx.tip.zxid, |transaction| transaction.zxid);
        Decision::write(
            transaction.into_iter().collect(),
            token,
            Outcome { zxid, answer },
        )
    }

    fn tick(&mut self, cx: &mut DecideCx<'_, Tree>) -> Decision<Self> {
        let now = cx.now.monotonic;
        if self.look_at.is_some_and(|at| at <= now) {
            let outlived: Vec<_> = cx
                .tip
                .outlived(cx.now.wall)
                .take(OUTLIVED_MAX)
                .map(str::to_owned)
                .collect();
            let more = outlived.len() == OUTLIVED_MAX;
            self.look_at = cx
                .tip
                .has_expiring_znodes()
                .then(|| now.plus_ms(if more { 1 } else { OUTLIVED_INTERVAL_MS }));

            let mut draft = self.begin_transaction(cx);
            outlived
                .into_iter()
                .for_each(|path| draft.change(Change::Delete { path }));
            return Decision::records(draft.finish().into_iter().collect());
        }

        let Some((_, id)) = self.due.pop_first() else {
            return Decision::none();
        };
        match self.alive.get(&id) {
            Some(alive) if alive.until > now => {
                self.due.insert((alive.until, id));
                Decision::none()
            }
            Some(_) => Decision::records(self.close_session(cx, id).into_iter().collect()),
            None => Decision::none(),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.due
            .first()
            .map(|(at, _)| *at)
            .into_iter()
            .chain(self.look_at)
            .min()
    }

    fn replay(state: &mut Tree, _at: ReplayAt, record: &Transaction) {
        record
            .changes
            .iter()
            .for_each(|change| state.replay(record.zxid, record.time, change));
    }

    /// Only the previous leader knew which sessions were alive, so each gets a full timeout from
    /// now.
    fn loaded(&mut self, now: Now, state: &Tree) {
        self.server = -1;
        for (id, session) in state.sessions() {
            self.track_session(now.monotonic, id, session.timeout_ms);
        }
        self.look_at = state
            .has_expiring_znodes()
            .then(|| now.monotonic.plus_ms(OUTLIVED_INTERVAL_MS));
    }

    fn append_failed(
        &mut self,
        _now: Now,
        _error: ErrorCode,
        replies: Vec<(Token, Outcome)>,
    ) -> Vec<(Token, Outcome)> {
        self.mirrored = None;
        self.changes = VecDeque::new();
        let refuse = |(token, outcome): (Token, Outcome)| {
            (
                token,
                Outcome {
                    answer: Answer::Refused(Code::ConnectionLoss),
                    ..outcome
                },
            )
        };
        replies.into_iter().map(refuse).collect()
    }
}

//! The context of an event, and the effects that a machine asks for while it handles one.
//!
//! `M` is the type of the messages between machines. A machine below the broker names only what it
//! has to say, and takes any `M` that can be made from that.

use std::sync::Arc;

use crate::trace::Traces;
use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::time::Now;
use ottla_client::network::LinkEffect;
use ottla_log::LogStore;
pub use ottla_log::store::{SyncOutcome, SyncTarget};
use ottla_record::compression::Compressors;

use crate::close_cause::CloseCause;
use crate::loggers::LevelChange;
use crate::metadata::Published;
use crate::metrics::clients::Pushed;
use crate::metrics::{Answered, Measured, OldClient};

/// The context in which one of the node's state machines handles an event: clocks, storage,
/// compressors, and the queues for its effects and traces.
#[derive(Debug)]
pub struct Cx<'a, S: LogStore, M> {
    /// The clocks, read once for this event.
    pub now: Now,
    /// The node's storage, borrowed for this event.
    pub store: &'a mut S,
    /// The compressors that the shell lends.
    pub compressors: &'a Compressors,
    pub effects: &'a mut Effects<S, M>,
    pub traces: &'a mut Traces,
}

/// An action, such as a send or a sync, that a state machine asks the server or simulator driving
/// it to perform.
#[derive(Clone, Debug)]
pub enum Effect<S: LogStore, M> {
    /// Put a message into another machine's mailbox, in order.
    Tell(M),
    /// Write a frame to a client; frames of one connection leave in order.
    Send {
        connection: ConnectionId,
        /// The whole frame, length prefix included.
        frame: Frame<S::Slice>,
    },
    /// Close a connection once what was sent before has left; the reason goes to the log.
    Close {
        connection: ConnectionId,
        /// The reason to log.
        reason: String,
        /// The kind of reason, by which the shell decides how to log and close.
        cause: CloseCause,
    },
    /// Make files and directories durable, then deliver `then`. A failure is delivered as
    /// [`SyncOutcome::Failed`] and is never retried.
    Sync {
        targets: Vec<SyncTarget<S>>,
        /// The completion to deliver with the outcome.
        then: SyncCompletion,
    },
    /// A ZooKeeper client's request has completed, so another may be read.
    Served(ConnectionId),
    /// Publish metadata to every shard, the log directories and every connection. Later connections
    /// get only the newest.
    Publish(Arc<Published>),
    /// Open, use or close a connection to another node. The link's events go to its owner.
    Link {
        /// The machine that owns the link. Each owner numbers its own links.
        owner: LinkOwner,
        effect: LinkEffect,
    },
    /// Count a request.
    Answered(Answered),
    /// Count a client that Apache Kafka 4 would not serve.
    OldClient(Box<OldClient>),
    /// Keep the metrics that a client has pushed, for later scrapes.
    Pushed(Box<Pushed>),
    /// Deliver the metrics that a shard was asked for.
    Measured(Box<Measured>),
    /// Charge this event's duration to the client's request quota, before its other effects.
    Time(ConnectionId),
    /// Log at these levels from now on.
    SetLevels(Vec<LevelChange>),
    /// Send the current log levels to a connection's request, as `ConnectionEvent::Levels`.
    SayLevels {
        connection: ConnectionId,
        request: u64,
    },
    /// Record a write in the table of producers.
    Written(crate::metrics::producers::Written),
    /// Send the table of producers to a connection's request, as `ConnectionEvent::Producers`.
    SayProducers {
        connection: ConnectionId,
        request: u64,
    },
    /// Send a request to the remote store, and deliver `ShardEvent::Stored` to the shard. All
    /// transfers of its kind share the rate limit.
    Remote {
        shard: ottla_base::ids::ShardId,
        request: Box<crate::remote::StoreRequest<S::Slice>>,
        bytes_per_second: i64,
    },
    /// Log a warning, unless it was logged recently.
    Warn(String),
    /// Log an incident whose cause only this machine knows.
    Incident(crate::incidents::IncidentKind, String),
    /// The node has handed over all leaderships and all brokers know the new leaders, so its
    /// clients may be redirected.
    Relieved,
    /// A clean stop has ended: everything is on the disk.
    Stopped,
    /// The node cannot go on: a broken invariant, or metadata that cannot be replayed.
    Halt {
        /// State, position and reason, for the log.
        reason: String,
    },
}

/// The address to which the outcome of a disk sync is delivered: the state machine that waits for
/// it, and that machine's token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncCompletion {
    /// The machine that requested the sync.
    pub waiter: Waiter,
    /// The number by which the waiter identifies the sync.
    pub token: u64,
}

/// The state machine that has requested a disk sync and waits for its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// The controller, for its metadata log.
    Controller,
    /// A shard, for its partitions.
    Shard(ottla_base::ids::ShardId),
    /// The manager of the log directories, for the checkpoint files.
    LogDirs,
    /// The log of the znodes.
    ZooKeeper,
    /// A log directory's journal, for the appends that wait for it.
    Journal(ottla_base::ids::LogDirId),
    /// A log directory's journal, for work that must not delay those appends.
    JournalUpkeep(ottla_base::ids::LogDirId),
}

/// The state machine that owns an outgoing connection to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkOwner {
    /// The controller, to the other replicas of its log.
    Controller,
    /// A shard, to the leaders of the partitions that it follows.
    Shard(ottla_base::ids::ShardId),
    /// The ZooKeeper server, to the other members of its ensemble.
    ZooKeeper,
    /// The active controller, to brokers for the sizes of their replicas.
    Balancer,
}

/// A piece of a response frame: bytes in memory, or a slice of a log file.
#[derive(Clone, Debug)]
pub enum Chunk<L> {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes still in a log file.
    Slice(L),
}

/// An encoded response of known total length, as a list of in-memory buffers and slices of log
/// files. The header comes first.
#[derive(Clone, Debug)]
pub struct Frame<L> {
    /// The pieces, in the order in which they are sent.
    pub chunks: Vec<Chunk<L>>,
    /// Bytes in all, the 4 of the length prefix included.
    pub len: usize,
}

/// The queue of I/O actions and messages that a state machine asks for while it handles an event.
#[derive(Clone, Debug)]
pub struct Effects<S: LogStore, M>(Vec<Effect<S, M>>);

impl<S: LogStore, M> Effects<S, M> {
    /// Queues an effect.
    pub fn push(&mut self, effect: Effect<S, M>) {
        self.0.push(effect);
    }

    /// Queues a message to another of the node's state machines.
    pub fn tell(&mut self, message: impl Into<M>) {
        self.0.push(Effect::Tell(message.into()));
    }

    /// Returns the queued effects, in order.
    pub fn as_slice(&self) -> &[Effect<S, M>] {
        &self.0
    }

    /// Removes and returns the queued effects, in order.
    pub fn drain(&mut self) -> std::vec::Drain<'_, Effect<S, M>> {
        self.0.drain(..)
    }
}

impl<S: LogStore, M> Default for Effects<S, M> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

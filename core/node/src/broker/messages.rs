//! The messages between the machines of one node.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::{ConnectionId, LogDirId, ShardId, TopicIdPartition};
use ottla_client::network::LinkEvent;
use ottla_log::{LogStore, MemoryStore};
use ottla_protocol::ErrorCode;

use super::loggers::Levels;
use super::shard::{ShareRequest, TransactionalWrite};
use super::{LifecycleEvent, QuotasEvent};
use crate::broker::log_dirs::{Checkpoints, LogDirState, LogDirsEvent};
use crate::controller::{ApiError, ControllerEvent, ControllerResponse};
use crate::coordinator::Token;
use crate::coordinator::group::{GroupRequest, GroupResponse};
use crate::coordinator::share::StateResponse;
use crate::coordinator::transaction::{TransactionRequest, TransactionResponse};
use crate::effect::Effect;
use crate::machine::SyncOutcome;
use crate::metadata::Published;
use crate::partition::api::{DataRequest, DataResponse};
use crate::replication::IsrAnswer;
use crate::zookeeper::ZooKeeperEvent;

/// An event together with its recipient, one of the node's state machines, such as a connection, a
/// shard or the controller.
#[derive(Clone, Debug)]
pub enum Message<S: LogStore> {
    /// An event for one connection; dropped if that has closed.
    Connection(ConnectionId, ConnectionEvent<S>),
    /// An event for one shard.
    Shard(ShardId, ShardEvent),
    /// An event for the controller.
    Controller(ControllerEvent),
    /// An event for the machine that manages the log directories.
    LogDirs(LogDirsEvent),
    /// An event for the machine that registers the broker and sends its heartbeats.
    Lifecycle(LifecycleEvent),
    /// An event for the machine that tracks client quotas.
    Quotas(QuotasEvent),
    /// An event for the ZooKeeper server.
    ZooKeeper(ZooKeeperEvent),
    /// An event for a log directory's journal.
    Journal(LogDirId, super::journal::JournalEvent<S>),
}

// Every effect is moved through queues at the size of the largest, so rare large ones are boxed.
const _: () = assert!(size_of::<Effect<MemoryStore, Message<MemoryStore>>>() <= 208);

/// The response to a broker's internal request, such as one to a coordinator or a partition leader.
/// Either a shard or a connection may be waiting for it.
#[derive(Clone, Debug)]
pub enum Answer {
    /// A transaction coordinator's response.
    Transaction(TransactionResponse),
    /// A leader's results of writing transaction markers, in the order of the partitions.
    Marked(Vec<ErrorCode>),
    /// A producer id from the controller; `None` if it has none to give now.
    ProducerId(Option<i64>),
    /// A share coordinator's response.
    ShareState(StateResponse),
    /// The partitions of a share session.
    ShareSession(Result<Vec<TopicIdPartition>, ErrorCode>),
    /// The result of saving a share consumer's acknowledgements in one partition.
    Acknowledged(TopicIdPartition, Result<(), ApiError>),
    /// A partition that had no records for a ShareFetch may have some now.
    ShareNews,
    /// A leader's result for one batch that a shard produced.
    Produced(ErrorCode),
    /// A leader's result for one offset that a shard looked up.
    Offset(Result<i64, ErrorCode>),
    /// The records that a shard fetched from a leader.
    Records(Result<Bytes, ErrorCode>),
    /// Another replica's response to a replica that reads it.
    Peer(Result<crate::partition::api::PeerRecords, ErrorCode>),
    /// The controller's response to CreateTopics.
    TopicsCreated(ottla_protocol::messages::CreateTopicsResponse),
    /// A partition's high watermark, from its leader.
    HighWatermark(TopicIdPartition, Result<i64, ErrorCode>),
}

impl<S: LogStore> Message<S> {
    /// Addresses a response to the connection or shard that sent the request `token`.
    pub fn answer(token: Token, answer: Answer) -> Self {
        match token.connection.shard() {
            Some(shard) => Self::Shard(
                shard,
                ShardEvent::Answered {
                    errand: token.request,
                    answer,
                },
            ),
            None => Self::Connection(
                token.connection,
                ConnectionEvent::Answered {
                    request: token.request,
                    answer,
                },
            ),
        }
    }
}

/// An event for the state machine of a client's connection, such as a received request or a shard's
/// response.
#[derive(Clone, Debug)]
pub enum ConnectionEvent<S: LogStore> {
    /// A whole request frame arrived, without its length prefix.
    Received(Bytes),
    /// A shard's response to its part of a request.
    Shard {
        request: u64,
        shard: ShardId,
        response: DataResponse<S>,
    },
    /// A group coordinator's response.
    Group {
        request: u64,
        response: Box<GroupResponse>,
    },
    /// A response from a transaction or share coordinator, or from a share partition.
    Answered { request: u64, answer: Answer },
    /// The controller's response.
    Controller {
        request: u64,
        response: Box<ControllerResponse>,
    },
    /// The reply to another ZooKeeper server; `None` if it asked the wrong server. It also reports
    /// whether any consumers keep their group in ZooKeeper; `None` if none do.
    ZooKeeper { request: u64, answer: Option<Bytes> },
    /// The log levels that a request asked for.
    Levels { request: u64, levels: Levels },
    /// The table of producers, which a request waits for.
    Producers {
        request: u64,
        meters: crate::metrics::producers::ProducerMeters,
    },
    /// The throttle time of a finished request whose response has not been sent yet.
    Throttled { request: u64, throttle_ms: i32 },
    /// A shard, with its requests in progress, has waited `lasted_ms` for its disk.
    Stalled { lasted_ms: i64 },
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// A deadline passed.
    Tick,
}

/// A request or notification for a shard, the state machine that serves a subset of the broker's
/// partitions.
#[derive(Clone, Debug)]
pub enum ShardEvent {
    /// Partitions of one request that this shard owns.
    Data { token: Token, request: DataRequest },
    /// Produce requests that have waited together. Their batches for one partition share a write.
    Produces(Vec<(Token, DataRequest)>),
    /// A request for the coordinator on this partition of `__consumer_offsets`.
    Group {
        token: Token,
        partition: i32,
        request: Box<GroupRequest>,
    },
    /// A request for the coordinator on this partition of `__transaction_state`.
    Transaction {
        token: Token,
        partition: i32,
        request: TransactionRequest,
    },
    /// Records or offsets of a transaction.
    Transactional(Box<TransactionalWrite>),
    /// A request of a share group.
    Share {
        token: Token,
        request: Box<ShareRequest>,
    },
    /// The response to this shard's internal request with the number `errand`.
    Answered { errand: u64, answer: Answer },
    /// A connection has closed, so its waiting requests need no response.
    ConnectionClosed(ConnectionId),
    /// The partitions found in the log directories at startup, which the shard needs to place
    /// replicas.
    Found(Arc<Checkpoints>),
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// A log directory became online, full or offline.
    LogDir {
        log_dir: LogDirId,
        state: LogDirState,
    },
    /// The log directories that have stalled lately, whenever that list changes.
    StalledDirectories(Vec<LogDirId>),
    /// The shard stalled for `paused_ms` during its last event.
    Resumed { paused_ms: i64 },
    /// The shard may use all of `log.cleaner.dedupe.buffer.size` until it gives it back.
    CleanerBufferLent,
    /// An event on one of this shard's links to other brokers.
    Link(LinkEvent),
    /// The controller's results for the ISR changes that this shard's leaders proposed.
    IsrAnswered(Vec<IsrAnswer>),
    /// A response from the remote store of tiered storage.
    Stored(Box<crate::remote::StoreResponse>),
    /// The order to trace the current state, for a new subscriber.
    Survey,
    /// The order to report the shard's metrics in [`Effect::Measured`].
    Measure,
    /// The order to sync all logs and stop.
    Stop,
    /// The result of syncs that this shard requested. The journal completes many at once.
    Synced {
        tokens: Vec<u64>,
        outcome: SyncOutcome,
    },
    /// A deadline passed.
    Tick,
}

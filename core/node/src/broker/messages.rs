//! The messages between the machines of one node.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::{ConnectionId, LogDirId, ShardId, TopicIdPartition};
use ottla_client::network::LinkEvent;
use ottla_log::LogStore;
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
use crate::machine::SyncOutcome;
use crate::metadata::Published;
use crate::partition::api::{DataRequest, DataResponse};
use crate::replication::IsrAnswer;
use crate::zookeeper::ZooKeeperEvent;

/// A message with its address.
#[derive(Clone, Debug)]
pub enum Message<S: LogStore> {
    /// To one connection; lost without harm when it has closed.
    Connection(ConnectionId, ConnectionEvent<S>),
    /// To one shard.
    Shard(ShardId, ShardEvent),
    /// To the controller.
    Controller(ControllerEvent),
    /// To the keeper of the log directories.
    LogDirs(LogDirsEvent),
    /// To what keeps the broker in its cluster.
    Lifecycle(LifecycleEvent),
    /// To what counts what clients use.
    Quotas(QuotasEvent),
    /// To what serves the clients of ZooKeeper.
    ZooKeeper(ZooKeeperEvent),
}

/// An answer that a shard may wait for as well as a connection.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Of a transaction coordinator.
    Transaction(TransactionResponse),
    /// Of a leader that was sent markers, in the order of the partitions.
    Marked(Vec<ErrorCode>),
    /// Of the controller; `None` if it has no id to give now.
    ProducerId(Option<i64>),
    /// Of a share coordinator.
    ShareState(StateResponse),
    /// The partitions of a share session.
    ShareSession(Result<Vec<TopicIdPartition>, ErrorCode>),
    /// A share consumer's acknowledgements in one partition are saved, or refused.
    Acknowledged(TopicIdPartition, Result<(), ApiError>),
    /// A partition that had no records for a ShareFetch may have some now.
    ShareNews,
    /// Of a leader that a shard has sent one batch.
    Produced(ErrorCode),
    /// Of a leader that a shard has asked for one offset.
    Offset(Result<i64, ErrorCode>),
    /// Of a leader that a shard reads.
    Records(Result<Bytes, ErrorCode>),
    /// Another replica's response to a replica that reads it.
    #[doc(hidden)]
    Peer(Result<crate::partition::api::PeerRecords, ErrorCode>),
    /// Of the controller.
    TopicsCreated(ottla_protocol::messages::CreateTopicsResponse),
    /// Of a partition's leader.
    HighWatermark(TopicIdPartition, Result<i64, ErrorCode>),
}

impl<S: LogStore> Message<S> {
    /// An answer on its way to the connection or shard that asked under `token`.
    pub fn answer(token: Token, answer: Answer) -> Self {
        match token.connection.shard() {
            Some(shard) => {
                Self::Shard(shard, ShardEvent::Answered { internal_request: token.request, answer })
            }
            None => Self::Connection(
                token.connection,
                ConnectionEvent::Answered { request: token.request, answer },
            ),
        }
    }
}

/// What can happen to a connection.
#[derive(Clone, Debug)]
pub enum ConnectionEvent<S: LogStore> {
    /// A whole request frame arrived, without its length prefix.
    Received(Bytes),
    /// A shard answered.
    Shard { request: u64, shard: ShardId, response: DataResponse<S> },
    /// A group coordinator answered.
    Group { request: u64, response: GroupResponse },
    /// Another coordinator answered.
    Answered { request: u64, answer: Answer },
    /// The controller answered.
    Controller { request: u64, response: ControllerResponse },
    /// The reply to another ZooKeeper server; `None` if it asked the wrong server. Also answers
    /// whether any consumers keep their group in ZooKeeper; `None` if none do.
    ZooKeeper { request: u64, answer: Option<Bytes> },
    /// The log levels that a request asked for.
    Levels { request: u64, levels: Levels },
    /// The table of producers, which a request waits for.
    #[doc(hidden)]
    Producers { request: u64, meters: crate::metrics::producers::ProducerMeters },
    /// How long its client has to wait after a request that is done but for its answer.
    Throttled { request: u64, throttle_ms: i32 },
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// A deadline passed.
    Tick,
}

/// What can happen to a shard.
#[derive(Clone, Debug)]
pub enum ShardEvent {
    /// Partitions of one request that this shard owns.
    Data { token: Token, request: DataRequest },
    /// Produce requests that have waited together. Their batches for one partition share a write.
    #[doc(hidden)]
    Produces(Vec<(Token, DataRequest)>),
    /// A request for the coordinator on this partition of `__consumer_offsets`.
    Group { token: Token, partition: i32, request: GroupRequest },
    /// A request for the coordinator on this partition of `__transaction_state`.
    Transaction { token: Token, partition: i32, request: TransactionRequest },
    /// Records or offsets of a transaction.
    Transactional(Box<TransactionalWrite>),
    /// A request of a share group.
    Share { token: Token, request: Box<ShareRequest> },
    /// The answer to an internal request of this shard.
    Answered { internal_request: u64, answer: Answer },
    /// The connection is gone: nothing of it needs an answer.
    ConnectionClosed(ConnectionId),
    /// What the log directories hold: partitions can be placed.
    Found(Arc<Checkpoints>),
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// A log directory can take more, or less, than before.
    LogDir { log_dir: LogDirId, state: LogDirState },
    /// A link of this shard to another broker did something.
    Link(LinkEvent),
    /// The controller answered what leaders of this shard proposed.
    IsrAnswered(Vec<IsrAnswer>),
    /// The remote store has answered.
    #[doc(hidden)]
    Stored(Box<crate::remote::StoreResponse>),
    /// Trace the current state, for a new subscriber.
    Survey,
    /// Say how everything stands in numbers:
    /// [`Effect::Measured`](crate::machine::Effect::Measured).
    Measure,
    /// Bring everything to the disk and stop.
    Stop,
    /// A sync that this shard asked for ended.
    Synced { token: u64, outcome: SyncOutcome },
    /// A deadline passed.
    Tick,
}

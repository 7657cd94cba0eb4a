//! Turns outside events, and the outputs of machines below the broker, into addressed messages.
//!
//! Both shells take their messages from here, and only deliver them. A machine has to get its own
//! messages in order; the order among machines is free.

use std::sync::Arc;

use ottla_base::ids::{ConnectionId, ShardId};
use ottla_client::network::LinkEvent;
use ottla_log::LogStore;

use super::journal::JournalEvent;
use super::{Answer, ConnectionEvent, LifecycleEvent, Message, QuotasEvent, ShardEvent};
use crate::broker::log_dirs::LogDirsEvent;
use crate::controller::{ControllerEvent, ControllerNews, ControllerResponse};
use crate::coordinator::Token;
use crate::machine::{LinkOwner, SyncCompletion, SyncOutcome, Waiter};
use crate::metadata::Published;
use crate::partition::log_dir::StorageRefusal;
use crate::zookeeper::{ZooKeeperEvent, ZooKeeperNews};

/// Builds the messages that tell the node's state machines that `connection` has closed, so that
/// they drop its waiting requests.
pub fn closed<S: LogStore>(
    shards: usize,
    connection: ConnectionId,
) -> impl Iterator<Item = Message<S>> {
    shard_ids(shards)
        .map(move |id| Message::Shard(id, ShardEvent::ConnectionClosed(connection)))
        .chain([
            Message::Controller(ControllerEvent::ConnectionClosed(connection)),
            Message::Quotas(QuotasEvent::Forget(connection)),
        ])
}

/// Builds the messages that deliver new cluster metadata within the node, in delivery order. The
/// log directory manager comes first, since it limits what the shards may host. Shards precede
/// connections, so that a partition exists before a client hears of it.
pub fn announcements<'a, S: LogStore>(
    shards: usize,
    connections: impl Iterator<Item = &'a ConnectionId>,
    published: &Arc<Published>,
) -> Vec<Message<S>> {
    let others = [
        Message::LogDirs(LogDirsEvent::Metadata(published.clone())),
        Message::Lifecycle(LifecycleEvent::Metadata(published.clone())),
        Message::ZooKeeper(ZooKeeperEvent::Metadata(published.clone())),
    ];
    let shards =
        shard_ids(shards).map(|id| Message::Shard(id, ShardEvent::Metadata(published.clone())));
    let connections = connections
        .map(|id| Message::Connection(*id, ConnectionEvent::Metadata(published.clone())));
    others
        .into_iter()
        .chain(shards)
        .chain(connections)
        .collect()
}

/// Wraps an event of an outgoing connection in a message to the state machine that owns the
/// connection.
pub fn linked<S: LogStore>(owner: LinkOwner, event: LinkEvent) -> Message<S> {
    match owner {
        LinkOwner::Controller => Message::Controller(ControllerEvent::Link(event)),
        LinkOwner::Shard(id) => Message::Shard(id, ShardEvent::Link(event)),
        LinkOwner::Balancer => Message::Controller(ControllerEvent::BalancerLink(event)),
        LinkOwner::ZooKeeper => Message::ZooKeeper(ZooKeeperEvent::Link(event)),
    }
}

/// Builds the message that reports a disk sync's outcome to the state machine that requested it,
/// such as a shard or the controller.
pub fn synced<S: LogStore>(completion: SyncCompletion, outcome: SyncOutcome) -> Message<S> {
    let token = completion.token;
    match completion.waiter {
        Waiter::Controller => Message::Controller(ControllerEvent::Synced { token, outcome }),
        Waiter::Shard(id) => {
            let tokens = vec![token];
            Message::Shard(id, ShardEvent::Synced { tokens, outcome })
        }
        Waiter::Journal(log_dir) => Message::Journal(log_dir, JournalEvent::Synced(token, outcome)),
        Waiter::JournalUpkeep(log_dir) => {
            Message::Journal(log_dir, JournalEvent::UpkeepSynced(outcome))
        }
        Waiter::LogDirs => Message::LogDirs(LogDirsEvent::Synced { token, outcome }),
        Waiter::ZooKeeper => Message::ZooKeeper(ZooKeeperEvent::Synced { token, outcome }),
    }
}

impl<S: LogStore> From<ControllerNews> for Message<S> {
    fn from(news: ControllerNews) -> Self {
        let ControllerNews::Answer(
            token @ Token {
                connection,
                request,
            },
            response,
        ) = news
        else {
            return Self::Lifecycle(LifecycleEvent::ControllerStopped);
        };

        match connection {
            ConnectionId::BROKER => Self::Lifecycle(LifecycleEvent::Answered {
                request,
                response: Box::new(response),
            }),
            ConnectionId::ZOOKEEPER => Self::ZooKeeper(ZooKeeperEvent::Informed {
                request,
                response: Box::new(response),
            }),
            _ if connection.shard().is_none() => Self::Connection(
                connection,
                ConnectionEvent::Controller {
                    request,
                    response: Box::new(response),
                },
            ),
            _ => {
                let answer = match response {
                    ControllerResponse::NextProducerId(id) => Answer::ProducerId(Some(id)),
                    ControllerResponse::CreateTopics(response) => Answer::TopicsCreated(response),
                    _ => Answer::ProducerId(None),
                };
                Self::answer(token, answer)
            }
        }
    }
}

impl<S: LogStore> From<ZooKeeperNews> for Message<S> {
    fn from(news: ZooKeeperNews) -> Self {
        match news {
            ZooKeeperNews::Inquiry(event) => Self::Controller(event),
            ZooKeeperNews::Answer(
                Token {
                    connection,
                    request,
                },
                answer,
            ) => Self::Connection(connection, ConnectionEvent::ZooKeeper { request, answer }),
        }
    }
}

impl<S: LogStore> From<StorageRefusal> for Message<S> {
    fn from(StorageRefusal { log_dir, error }: StorageRefusal) -> Self {
        Self::LogDirs(LogDirsEvent::Refused { log_dir, error })
    }
}

fn shard_ids(shards: usize) -> impl Iterator<Item = ShardId> {
    (0..u16::MAX).take(shards).map(ShardId)
}

#[cfg(test)]
mod tests;

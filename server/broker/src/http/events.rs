//! `/events`: streams this node's events to watchers. See [`ottla_node::feed`].

use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{Message, WebSocket};
use bytes::Bytes;
use ottla_base::ids::NodeId;
use ottla_node::feed::{self, Feed};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::time::sleep;

use crate::driver::events::{Watched, WatcherGuard};

/// The most events in one message.
const TOGETHER_MAX: usize = 512;

/// The interval between pings while there are no events.
const QUIET_MAX: Duration = Duration::from_secs(60);

/// Streams the node's current state and then its events over a WebSocket, until either side closes
/// it. Each message holds [`feed::SCHEMA`] followed by a list of [`Feed`].
pub async fn serve(mut socket: WebSocket, node: Arc<dyn Watched>, node_id: NodeId) {
    let (_watching, mut receiver) = WatcherGuard::begin(node.events());
    loop {
        // The survey covers earlier events; later ones follow in order.
        receiver = receiver.resubscribe();
        if !send(&mut socket, &[Arc::new(Feed::Begins { node: node_id })]).await {
            return;
        }
        node.survey();
        if !forward_events(&mut socket, &mut receiver).await {
            return;
        }
    }
}

/// Forwards the node's events to a WebSocket client. Returns `true` if the client fell behind and
/// missed events, and `false` if the connection ended.
async fn forward_events(socket: &mut WebSocket, receiver: &mut Receiver<Arc<Feed>>) -> bool {
    loop {
        let mut news = tokio::select! {
            event = receiver.recv() => match event {
                Ok(event) => vec![event],
                Err(RecvError::Lagged(_)) => return true,
                Err(RecvError::Closed) => return false,
            },
            // A ping shows the watcher that a node without events is still alive.
            () = sleep(QUIET_MAX) => match socket.send(Message::Ping(Bytes::new())).await {
                Ok(()) => continue,
                Err(_) => return false,
            },
            // Ignore a watcher's messages, except one that closes the connection.
            message = socket.recv() => match message {
                Some(Ok(Message::Close(_)) | Err(_)) | None => return false,
                Some(Ok(_)) => continue,
            },
        };

        while news.len() < TOGETHER_MAX {
            match receiver.try_recv() {
                Ok(event) => news.push(event),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
                Err(TryRecvError::Lagged(_)) => return true,
            }
        }

        if !send(socket, &news).await {
            return false;
        }
    }
}

/// Sends the events as one binary message, and returns whether that succeeded.
async fn send(socket: &mut WebSocket, news: &[Arc<Feed>]) -> bool {
    let news: Vec<&Feed> = news.iter().map(AsRef::as_ref).collect();
    socket
        .send(Message::Binary(feed::encode(feed::SCHEMA, &news).into()))
        .await
        .is_ok()
}

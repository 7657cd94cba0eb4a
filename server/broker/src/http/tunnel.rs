//! A tunnel: the frames of a WebSocket to another broker of the cluster and back, for pages that
//! reach only this node.
//!
//! Its connection is one that any client of the listener could open, and nothing is read of what it
//! carries: whatever the caller may do there, the other broker decides.

use std::io;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use bytes::{Buf as _, Bytes};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::time::timeout;

use ottla_link::link::{Receiver, Sender};

/// The timeout for sending the close frame to the client.
const PARTING: Duration = Duration::from_millis(500);

/// Relays Kafka frames both ways between a WebSocket client and an established connection to the
/// broker `node`, until either side closes. That connection may use TLS and the client's login.
pub(crate) async fn carry(socket: WebSocket, (to_node, from_node): (Sender, Receiver), node: i32) {
    let (mut to_client, from_client) = socket.split();
    let (code, reason) = tokio::select! {
        end = forward_requests(from_client, to_node) => end,
        end = forward_responses(from_node, &mut to_client) => end,
    };
    tracing::info!(target: "kafka.network", node, reason, "closing a tunnel");
    let farewell = Message::Close(Some(CloseFrame {
        code,
        reason: reason.into(),
    }));
    let _ = timeout(PARTING, to_client.send(farewell)).await;
}

/// Why a tunnel ends, for the client: a code of WebSocket's and a few words.
type CloseReason = (u16, &'static str);

const CLIENT_LEFT: CloseReason = (close_code::NORMAL, "closed by the client");
const NODE_LEFT: CloseReason = (close_code::AWAY, "closed by the other node");

/// Forwards the client's requests to the broker, and returns the close code and reason when that
/// ends.
async fn forward_requests(
    mut from_client: SplitStream<WebSocket>,
    mut to_node: Sender,
) -> CloseReason {
    loop {
        let frame = match from_client.next().await {
            Some(Ok(Message::Binary(frame))) => frame,
            Some(Ok(Message::Text(_))) => {
                return (
                    close_code::UNSUPPORTED,
                    "one Kafka frame per binary message",
                );
            }
            // Pings are answered by the library.
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => continue,
            Some(Ok(Message::Close(_))) | None => return CLIENT_LEFT,
            Some(Err(error)) => {
                tracing::debug!(target: "kafka.network", %error, "a WebSocket broke");
                return (close_code::PROTOCOL, "what the client sent cannot be read");
            }
        };
        if let Err(error) = send(&mut to_node, frame).await {
            tracing::debug!(target: "kafka.network", %error, "a tunnel broke");
            return NODE_LEFT;
        }
    }
}

/// Sends a frame to the broker, adding its length prefix.
async fn send(to_node: &mut Sender, frame: Bytes) -> io::Result<()> {
    let prefix = i32::try_from(frame.len())
        .map_err(io::Error::other)?
        .to_be_bytes();
    to_node.send(prefix.chain(frame)).await
}

/// Forwards the broker's responses to the client, and returns the close code and reason when that
/// ends.
async fn forward_responses(
    mut from_node: Receiver,
    to_client: &mut SplitSink<WebSocket, Message>,
) -> CloseReason {
    loop {
        match from_node.next().await {
            Ok(Some(frame)) => {
                if to_client.send(Message::Binary(frame)).await.is_err() {
                    return CLIENT_LEFT;
                }
            }
            Ok(None) => return NODE_LEFT,
            Err(error) if error.kind() == io::ErrorKind::Other => {
                return (close_code::ERROR, "the length of a response makes no sense");
            }
            Err(error) => {
                tracing::debug!(target: "kafka.network", %error, "a tunnel broke");
                return NODE_LEFT;
            }
        }
    }
}

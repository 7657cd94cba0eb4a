//! Hands requests between the servers of a ZooKeeper ensemble to the ZooKeeper machine.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;

use super::{Env, Handled, Outcome, Pending};
use crate::broker::request::Request;
use crate::broker::{Message, envelope};
use crate::zookeeper::ZooKeeperEvent;

/// Passes a message from another server of the ZooKeeper ensemble to this node's ZooKeeper state
/// machine, or refuses it if the node does not serve ZooKeeper.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    data: Bytes,
) -> Handled<S> {
    if !env.config.serves_zookeeper() {
        return Ok(Outcome::Reply(
            request.close_envelope(Err(envelope::UNREADABLE)),
        ));
    }
    let token = env.token(request);
    env.cx
        .effects
        .tell(Message::ZooKeeper(ZooKeeperEvent::Asked { token, data }));
    Ok(Outcome::Wait(Box::new(Pending::Controller)))
}

/// Replies to a ZooKeeper request that another node has forwarded in an Envelope. The reply is
/// `answer`, from this node's ZooKeeper server, or `NOT_CONTROLLER` if there is no answer.
pub(crate) fn resume<S: LogStore>(request: &Request, answer: Option<Bytes>) -> Outcome<S> {
    // A response in an envelope is a frame without its length.
    let framed = answer.map(|answer| [&[0; 4], &answer[..]].concat().into());
    Outcome::Reply(request.close_envelope(framed.ok_or(ErrorCode::NotController)))
}

//! Serves a client's requests, from its frames to the responses, which keep the requests' order.

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_planted::Mutation;

use super::ZooKeeperMessage;
use super::client::{Asked, Client, Phase, Written};
use super::decisions::{Answer, Ask};
use super::error::Code;
use super::jute::Writer;
use super::request::{Body, Connect, Operation, Request};
use super::{ZooKeeper, acl, answer, chroot};
use crate::close_cause::CloseCause;
use crate::coordinator::Token;
use crate::effect::{Cx, Effect};
use crate::quorum::OpenError;

/// The reason for closing a connection after a four-letter word. It is not worth logging.
pub(crate) const WORD_ANSWERED: &str = "a four letter word was answered";
/// `jute.maxbuffer`: the longest frame of a client.
pub(super) const FRAME_BYTES_MAX: usize = 0xf_ffff;

impl<S: LogStore> ZooKeeper<S> {
    /// Handles a frame from a ZooKeeper client. The first frame is the session handshake, and later
    /// frames are queued as requests. Closes the connection if a frame is too long or has no
    /// header.
    pub(super) fn handle_frame(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        frame: &Bytes,
    ) {
        let Some(client) = self.clients.get_mut(&connection) else {
            return;
        };
        client.counters.received = client.counters.received.saturating_add(1);
        self.counters.received = self.counters.received.saturating_add(1);

        if frame.len() > FRAME_BYTES_MAX {
            self.close(cx, connection, "a frame is longer than jute.maxbuffer");
        } else if client.is_stranger() {
            self.handle_first_frame(cx, connection, frame);
        } else if let Ok(mut request) = Request::read(frame) {
            if let Some(chroot) = chroot::of(&self.tree)
                && chroot::leave(chroot, &mut request)
            {
                client.chroot = Some(chroot.to_owned());
            }
            client.waiting.push_back((cx.now.monotonic, request));
            if !cx.traces.planted().is(Mutation::ClientNotHeardOf) {
                self.replica.heard(cx.now.monotonic, client.session);
            }
            self.runnable.insert(connection);
        } else {
            self.close(cx, connection, "a request has no header");
        }
    }

    /// Handles the first frame: a request for a new or existing session, or a four-letter word.
    fn handle_first_frame(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        frame: &Bytes,
    ) {
        if let Ok(word) = <[u8; 4]>::try_from(&frame[..]) {
            let text = self.four_letter_response(cx.now, word);
            self.push(cx, connection, vec![Bytes::from(text)]);
            return self.close_for(cx, connection, CloseCause::WordAnswered, WORD_ANSWERED);
        }

        let Ok(asked) = Connect::read(frame) else {
            return self.close(cx, connection, "its first frame is no ConnectRequest");
        };
        let Some(client) = self.clients.get_mut(&connection) else {
            return;
        };
        let least = self.config.ottla_zookeeper_min_session_timeout_ms;
        let most = self
            .config
            .ottla_zookeeper_max_session_timeout_ms
            .max(least);
        client.timeout_ms = asked.timeout_ms.clamp(least, most);
        client.phase = Phase::Greeted(asked);
        self.runnable.insert(connection);
    }

    /// Sends a client's responses that are ready, and starts its next requests.
    pub(super) fn advance(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
    ) -> Result<(), OpenError> {
        while let Some(client) = self.clients.get_mut(&connection) {
            let is_early = cx.traces.planted().is(Mutation::AnsweredBeforeSeen);
            if let Some(written) =
                client.next_answered(if is_early { i64::MAX } else { self.tree.zxid })
            {
                self.reply_with_outcome(cx, connection, written);
            } else if let Phase::Greeted(asked) = &client.phase {
                if !self.replica.has_leader() {
                    // The client has no session yet, but its wait must end: no leader ever comes if
                    // the other controllers keep no znodes.
                    self.replica.heard(cx.now.monotonic, 0);
                    return Ok(());
                }
                let asked = asked.clone();
                self.connect(cx, connection, asked)?;
            } else if let Phase::AwaitingLogin(ask) = &client.phase
                && !client.needs_login
            {
                if !self.replica.has_leader() {
                    self.replica.heard(cx.now.monotonic, 0);
                    return Ok(());
                }
                let ask = ask.clone();
                self.ask_for_session(cx, connection, Phase::Confirming, ask)?;
            } else if let Some((since, request)) =
                take_next_request(client, self.replica.has_leader())
            {
                self.start_request(cx, connection, since, request)?;
            } else {
                if client
                    .writes
                    .front()
                    .is_some_and(|written| written.outcome.is_some())
                {
                    self.behind.insert(connection);
                }
                return Ok(());
            }
        }
        Ok(())
    }

    /// Handles a ConnectRequest by opening or resuming a session. Closes the connection if the
    /// client has seen a newer zxid than this server.
    fn connect(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        asked: Connect,
    ) -> Result<(), OpenError> {
        let Connect {
            last_zxid_seen,
            session,
            password,
            knows_read_only,
            ..
        } = asked;

        if last_zxid_seen > self.tree.zxid {
            let reason = format!(
                "it has seen zxid {last_zxid_seen:#x}, and the last here is {:#x}",
                self.tree.zxid
            );
            self.close(cx, connection, &reason);
            return Ok(());
        }

        let Some(client) = self.clients.get(&connection) else {
            return Ok(());
        };
        if client.needs_login {
            return self.connect_before_login(cx, connection, asked);
        }

        let timeout_ms = client.timeout_ms;
        let ask = match session {
            0 => Ask::OpenSession { timeout_ms },
            id => Ask::ResumeSession {
                id,
                password,
                timeout_ms,
            },
        };
        self.ask_for_session(cx, connection, Phase::Connecting { knows_read_only }, ask)
    }

    /// Asks the leader to open or resume a client's session. The client waits in `phase`. Resuming
    /// with the right password first closes the session's old connection, so that its requests
    /// cannot follow the new connection's.
    fn ask_for_session(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        phase: Phase,
        ask: Ask,
    ) -> Result<(), OpenError> {
        // Close the session's old connection, so that its requests cannot follow the new one's.
        if let Ask::ResumeSession { id, password, .. } = &ask
            && let Some(before) = self.sessions.get(id).copied()
            && self
                .tree
                .session(*id)
                .is_some_and(|known| known.password == *password)
        {
            self.close(cx, before, "its client has another connection");
        }

        let Some(client) = self.clients.get_mut(&connection) else {
            return Ok(());
        };
        client.phase = phase;
        self.submit_to_leader(cx, connection, cx.now.monotonic, Asked::Session, ask)
    }

    /// Submits a client's request to the leader, and queues it for its response.
    pub(super) fn submit_to_leader(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        since: Instant,
        asked: Asked,
        ask: Ask,
    ) -> Result<(), OpenError> {
        let Some(client) = self.clients.get_mut(&connection) else {
            return Ok(());
        };
        let token = Token {
            connection,
            request: client.asked(since, asked),
        };
        self.replica.submit(cx, token, ask)
    }

    /// Starts a request: submits it to the leader, or responds from this server's state.
    fn start_request(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        since: Instant,
        request: Request,
    ) -> Result<(), OpenError> {
        let Some(client) = self.clients.get_mut(&connection) else {
            return Ok(());
        };
        let xid = request.xid;
        let session = client.session;
        let mut missed = Vec::new();
        let body = match request.body {
            Body::Write {
                operations,
                is_multi,
            } => {
                let is_kafkas = touches_kafka_znodes(&operations);
                let ask = Ask::Write {
                    session,
                    ids: client.ids.clone(),
                    operations,
                    is_multi,
                };
                return self.submit_to_leader(
                    cx,
                    connection,
                    since,
                    Asked::Write {
                        xid,
                        is_multi,
                        is_kafkas,
                    },
                    ask,
                );
            }
            Body::Sync { path } => {
                return self.submit_to_leader(
                    cx,
                    connection,
                    since,
                    Asked::Sync { xid, path },
                    Ask::Sync,
                );
            }
            Body::CloseSession if client.needs_login => {
                self.reply(cx, connection, since, xid, Ok(Writer::default()));
                self.close(cx, connection, "it has left before its login");
                return Ok(());
            }
            Body::CloseSession => {
                return self.submit_to_leader(
                    cx,
                    connection,
                    since,
                    Asked::Close { xid },
                    Ask::CloseSession { id: session },
                );
            }
            Body::Ping => Ok(Writer::default()),
            Body::Auth { scheme, auth } => {
                acl::authenticate(&scheme, auth.as_deref(), &client.host).map(|id| {
                    if !client.ids.contains(&id) {
                        client.ids.push(id);
                    }
                    Writer::default()
                })
            }
            Body::Read(read) => answer::read(
                connection,
                client,
                &self.tree,
                &mut self.watches,
                &read,
                &mut missed,
            ),
            Body::Refused(code) => Err(code),
        };

        let chroot = self
            .clients
            .get(&connection)
            .and_then(|client| client.chroot.clone());
        for (event, path) in missed {
            let path = chroot::shown(chroot.as_deref(), &path);
            self.send(cx, connection, answer::event(self.tree.zxid, event, &path));
        }

        let is_refused = matches!(body, Err(Code::AuthFailed | Code::Unimplemented));
        self.reply(cx, connection, since, xid, body.map_err(Code::number));
        if is_refused {
            self.close(cx, connection, "it was refused");
        }
        Ok(())
    }

    /// Sends a client the response body or error code for request `xid`, and records the request's
    /// latency.
    fn reply(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        since: Instant,
        xid: i32,
        body: Result<Writer, i32>,
    ) {
        let Some(client) = self.clients.get_mut(&connection) else {
            return;
        };
        let ms = cx.now.monotonic.ms_since(since);
        let zxid = self.tree.zxid;
        client.counters.replied(cx.now, ms, xid, zxid);
        self.counters.replied(cx.now, ms, xid, zxid);
        self.send(cx, connection, answer::reply(xid, zxid, body));
        cx.effects.push(Effect::Served(connection));
    }

    /// Responds to a ZooKeeper client whose request was forwarded to the leader. `written` holds
    /// the request and the leader's result.
    fn reply_with_outcome(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        written: Written,
    ) {
        let Written {
            since,
            request,
            outcome,
            ..
        } = written;
        let Some(outcome) = outcome else { return };
        let (xid, body) = match (request, outcome.answer) {
            (Asked::Session, answer) => {
                return self.handle_session_response(cx, connection, answer);
            }
            (Asked::Lookup(asked), Answer::Done(_)) => {
                return self.finish_session_lookup(cx, connection, &asked);
            }
            (Asked::Lookup(_), _) => return self.close(cx, connection, "nobody leads"),
            (_, Answer::Refused(code)) if code.ends_connection() => {
                return self.close(
                    cx,
                    connection,
                    "what became of its request another server knows",
                );
            }
            (Asked::Close { xid }, Answer::Done(_)) => {
                self.reply(cx, connection, since, xid, Ok(Writer::default()));
                return self.close(cx, connection, "its session was closed");
            }
            (Asked::Sync { xid, path }, Answer::Done(_)) => {
                let mut body = Writer::default();
                body.buffer(path.as_deref().map(str::as_bytes));
                (xid, Ok(body))
            }
            (Asked::Write { xid, is_multi, .. }, Answer::Done(mut done)) => {
                if let Some(chroot) = self
                    .clients
                    .get(&connection)
                    .and_then(|client| client.chroot.as_deref())
                {
                    chroot::show(chroot, &mut done);
                }
                (xid, Ok(answer::written(&done, is_multi)))
            }
            (
                Asked::Close { xid } | Asked::Sync { xid, .. } | Asked::Write { xid, .. },
                Answer::Refused(code),
            ) => (xid, Err(code.number())),
            (_, Answer::Session { .. } | Answer::Asks(..)) => return,
        };
        self.reply(cx, connection, since, xid, body);
    }

    /// Handles the leader's response to opening or resuming a client's session.
    fn handle_session_response(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        answer: Answer,
    ) {
        let Some(client) = self.clients.get_mut(&connection) else {
            return;
        };
        let Phase::Connecting { knows_read_only } = client.phase else {
            return self.handle_session_confirmation(cx, connection, &answer);
        };
        match answer {
            Answer::Session {
                id,
                timeout_ms,
                password,
            } => {
                client.phase = Phase::Open;
                client.session = id;
                self.sessions.insert(id, connection);
                let frame = answer::connected(Some((id, timeout_ms, password)), knows_read_only);
                self.send(cx, connection, frame);
            }
            // The client tries another server, and keeps its session if it has one.
            Answer::Refused(Code::ConnectionLoss) => self.close(cx, connection, "nobody leads"),
            Answer::Refused(_) | Answer::Done(_) | Answer::Asks(..) => {
                self.send(cx, connection, answer::connected(None, knows_read_only));
                self.close(cx, connection, "its session has expired");
            }
        }
        cx.effects.push(Effect::Served(connection));
    }
}

/// Tells whether a write touches the znodes that represent Kafka's metadata. Such a write may need
/// a decision by the Kafka controller, which is slow, so later requests could overtake it.
fn touches_kafka_znodes(operations: &[Operation]) -> bool {
    operations
        .iter()
        .any(|operation| operation.as_kafkas().is_some())
}

/// Takes a client's next request, if it may start. A write needs a leader; any other request waits
/// for the responses to earlier writes.
fn take_next_request(client: &mut Client, has_leader: bool) -> Option<(Instant, Request)> {
    let may_go = match &client.waiting.front()?.1.body {
        Body::Ping | Body::CloseSession if matches!(client.phase, Phase::AwaitingLogin(_)) => true,
        _ if client.phase != Phase::Open => false,
        Body::Write { operations, .. } if touches_kafka_znodes(operations) => {
            has_leader && client.writes.is_empty()
        }
        Body::Write { .. } | Body::Sync { .. } | Body::CloseSession => {
            has_leader && !client.waits_for_controller()
        }
        _ => client.writes.is_empty(),
    };
    if may_go {
        client.waiting.pop_front()
    } else {
        None
    }
}

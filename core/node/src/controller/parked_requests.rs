//! [`ParkedRequests`]: client requests that wait at a broker for the next active controller, as in
//! Apache Kafka.

use ottla_base::ids::ConnectionId;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_protocol::ErrorCode;

use super::{ControllerRequest, ControllerResponse};
use crate::coordinator::Token;
use crate::request::RequestContext;

/// The longest time that a request waits for a controller, ms.
const HELD_MS: i64 = 60_000;
/// The pause before a request is retried, ms.
const AGAIN_MS: i64 = 100;

/// A client's request, with the version at which it came.
pub(crate) type Ask = (RequestContext, ControllerRequest, i16);

/// The client requests that were forwarded to the active controller and have no response yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParkedRequests {
    asked: SmallMap<Token, Parked>,
}

/// A client's request that waits for the active controller.
#[derive(Clone, Debug)]
struct Parked {
    ask: Ask,
    expires_at: Instant,
    /// The time of its retry, if no controller took it.
    retry_at: Option<Instant>,
}

impl ParkedRequests {
    /// Holds on to a request forwarded to the controller until it is answered. `token` identifies
    /// the request, and `ask` builds it unless it is already held.
    pub(crate) fn keep(&mut self, now: Instant, token: Token, ask: impl FnOnce() -> Ask) {
        self.asked.or_insert_with(token, || Parked {
            ask: ask(),
            expires_at: now.plus_ms(HELD_MS),
            retry_at: None,
        });
    }

    /// Drops a client's request that was kept for resending to the next active controller. Called
    /// once the request is answered, or this node itself becomes the active controller.
    pub(crate) fn forget(&mut self, token: Token) {
        self.asked.remove(&token);
    }

    /// Drops the requests of a closed connection.
    pub(crate) fn closed(&mut self, connection: ConnectionId) {
        self.asked.retain(|token, _| token.connection != connection);
    }

    /// Handles a forwarded request that no active controller accepted. Returns `None` if the
    /// request will be retried. Otherwise returns the response for the client, which is
    /// `REQUEST_TIMED_OUT` once the request's deadline has passed.
    pub(crate) fn refused(
        &mut self,
        now: Instant,
        token: Token,
        refusal: ControllerResponse,
    ) -> Option<ControllerResponse> {
        let Some(parked) = self.asked.get_mut(&token) else {
            return Some(refusal);
        };
        if now < parked.expires_at {
            parked.retry_at = Some(now.plus_ms(AGAIN_MS));
            return None;
        }

        let (_, request, _) = &parked.ask;
        let late = request.refusal(ErrorCode::RequestTimedOut);
        self.forget(token);
        Some(late)
    }

    /// Returns the forwarded requests to retry now, and clears their retry times. While there is no
    /// active controller, only expired requests are due.
    pub(crate) fn take_due(&mut self, now: Instant, has_leader: bool) -> Vec<(Token, Ask)> {
        let mut due = Vec::new();
        for (token, parked) in self.asked.iter_mut() {
            if parked.due_at(has_leader).is_some_and(|at| at <= now) {
                parked.retry_at = None;
                due.push((*token, parked.ask.clone()));
            }
        }
        due
    }

    /// Returns the earliest time at which a waiting request is to be forwarded to the controller
    /// again. If there is no active controller, returns the earliest time at which one expires.
    pub(crate) fn deadline(&self, has_leader: bool) -> Option<Instant> {
        self.asked
            .values()
            .filter_map(|parked| parked.due_at(has_leader))
            .min()
    }
}

impl Parked {
    /// Returns when the request next needs attention: at its retry, or at its expiry while there is
    /// no active controller. Returns `None` if no retry is scheduled.
    fn due_at(&self, has_leader: bool) -> Option<Instant> {
        let retry_at = self.retry_at?;
        Some(if has_leader {
            retry_at
        } else {
            self.expires_at
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::UnregisterBrokerRequest;

    use super::*;

    #[test]
    fn a_request_waits_a_minute_for_a_controller() {
        let token = Token {
            connection: ConnectionId(1),
            request: 1,
        };
        let request = ControllerRequest::UnregisterBroker(UnregisterBrokerRequest { broker_id: 9 });
        let nobody = request.refusal(ErrorCode::NotController);
        let ask = || {
            (
                RequestContext::anonymous("PLAINTEXT", "/h"),
                request.clone(),
                0,
            )
        };

        let mut held = ParkedRequests::default();
        let mut now = Instant(0);
        held.keep(now, token, ask);
        assert_eq!(
            (held.deadline(true), held.take_due(now, true).len()),
            (None, 0)
        );

        while held.refused(now, token, nobody.clone()).is_none() {
            now = held.deadline(true).expect("it is asked again");
            assert_eq!(held.take_due(now, true).len(), 1);
            held.keep(now, token, || panic!("it is kept"));
        }

        assert_eq!(now, Instant(60_000_000));

        held.keep(now, token, ask);
        assert!(held.refused(now, token, nobody.clone()).is_none());
        assert_eq!(
            held.deadline(false),
            Some(now.plus_ms(HELD_MS)),
            "who leads is news, and not asked for"
        );

        held.closed(ConnectionId(2));
        assert!(held.deadline(true).is_some());
        held.closed(token.connection);
        assert!(
            held.refused(now, token, nobody).is_some(),
            "nobody holds it any more"
        );
    }
}

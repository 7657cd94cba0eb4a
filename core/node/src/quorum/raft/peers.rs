//! Requests in flight: one at a time to each peer, with a timeout, and a backoff after a failure.

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_protocol::Str;

use super::QuorumConfig;
use crate::config::{is_loopback, is_wildcard};
use crate::quorum::control::Endpoints;

/// The id and address of another node, to which quorum or controller requests can be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// `node.id`; negative for a bootstrap server, which is known only by its address.
    pub id: i32,
    pub host: Str,
    pub port: u16,
}

impl Peer {
    /// Builds the address of replica `id` from its endpoint named `listener`; `None` if `endpoints`
    /// has no such entry.
    pub fn at(id: i32, endpoints: &Endpoints, listener: &Str) -> Option<Self> {
        let (_, host, port) = endpoints.iter().find(|(name, ..)| name == listener)?;
        Some(Self {
            id,
            host: host.clone(),
            port: *port,
        })
    }

    /// Returns the address at which to reach the quorum's leader. A loopback or wildcard host is
    /// replaced by the host of the bootstrap server with the same port, if there is exactly one.
    /// This is needed because a lone controller bound to every interface advertises `localhost`.
    pub(super) fn leader(id: i32, endpoints: &Endpoints, config: &QuorumConfig) -> Option<Self> {
        let advertised = Self::at(id, endpoints, &config.listener)?;
        let is_nameless = |host: &str| is_loopback(host) || is_wildcard(host);
        let mut known = config
            .bootstrap_servers
            .iter()
            .filter(|(_, port)| *port == advertised.port);
        if let Some((host, _)) = known.next()
            && known.next().is_none()
            && is_nameless(&advertised.host)
            && !is_nameless(host)
        {
            let host = host.clone();
            return Some(Self { host, ..advertised });
        }
        Some(advertised)
    }
}

/// A Raft replica's tracker of its outgoing requests. For each peer, it holds the request in flight
/// or the backoff after a failure.
#[derive(Clone, Debug)]
pub(super) struct Links {
    by_id: SmallMap<i32, BusyPeer>,
    next_correlation: u64,
    request_timeout_ms: i64,
    retry_backoff_ms: i64,
}

/// The reason why a Raft peer cannot be sent a request yet: it still owes a response, or a retry
/// backoff is running.
#[derive(Clone, Copy, Debug)]
enum BusyPeer {
    Waiting { correlation: u64, until: Instant },
    BackingOff { until: Instant },
}

impl Links {
    /// Creates an empty tracker of the requests in flight to other quorum nodes, with their timeout
    /// and retry backoff.
    pub(crate) fn new(request_timeout_ms: i64, retry_backoff_ms: i64) -> Self {
        Self {
            by_id: SmallMap::new(),
            next_correlation: 0,
            request_timeout_ms,
            retry_backoff_ms,
        }
    }

    /// Forgets all requests in flight, so that their responses are ignored.
    pub(crate) fn reset_all(&mut self) {
        self.by_id.clear();
    }

    /// Resets the request state of the Raft peer `id`, so that neither an unanswered request nor a
    /// retry backoff delays the next request.
    pub(crate) fn reset(&mut self, id: i32) {
        self.by_id.remove(&id);
    }

    /// Tells whether a request may be sent to a peer now.
    pub(crate) fn is_ready(&self, id: i32, now: Instant) -> bool {
        match self.by_id.get(&id) {
            None => true,
            Some(BusyPeer::Waiting { until, .. } | BusyPeer::BackingOff { until }) => *until <= now,
        }
    }

    /// Tells whether the request in flight to a peer has timed out.
    pub(crate) fn has_timed_out(&self, id: i32, now: Instant) -> bool {
        matches!(self.by_id.get(&id), Some(BusyPeer::Waiting { until, .. }) if *until <= now)
    }

    /// Tells whether a peer is in its backoff after a failure.
    pub(crate) fn is_backing_off(&self, id: i32, now: Instant) -> bool {
        matches!(self.by_id.get(&id), Some(BusyPeer::BackingOff { until }) if *until > now)
    }

    /// Tells whether any request to a Raft peer is still awaiting its response and has not timed
    /// out.
    pub(crate) fn any_in_flight(&self, now: Instant) -> bool {
        self.by_id
            .values()
            .any(|link| matches!(link, BusyPeer::Waiting { until, .. } if *until > now))
    }

    /// Records that a request to the peer `id` is in flight, and returns the correlation id to send
    /// it with.
    pub(crate) fn sent(&mut self, id: i32, now: Instant) -> u64 {
        self.next_correlation = self.next_correlation.saturating_add(1);
        let until = now.plus_ms(self.request_timeout_ms);
        let correlation = self.next_correlation;
        self.by_id
            .insert(id, BusyPeer::Waiting { correlation, until });
        correlation
    }

    /// Returns the peer that owes the response to this request. Returns `None` after the timeout,
    /// because the request may have been sent to another peer since.
    pub(crate) fn expected_from(&self, correlation: u64, now: Instant) -> Option<i32> {
        let is_awaited = |link: &BusyPeer| match *link {
            BusyPeer::Waiting {
                correlation: sent,
                until,
            } => sent == correlation && until > now,
            BusyPeer::BackingOff { .. } => false,
        };
        let (id, _) = self.by_id.iter().find(|(_, link)| is_awaited(link))?;
        Some(*id)
    }

    /// Marks the request with this correlation id as completed. Unless it has `succeeded`, the
    /// peer's retry backoff starts.
    pub(crate) fn answered(&mut self, correlation: u64, succeeded: bool, now: Instant) {
        let Some(id) = self.expected_from(correlation, now) else {
            return;
        };
        if succeeded {
            self.by_id.remove(&id);
        } else {
            let until = now.plus_ms(self.retry_backoff_ms);
            self.by_id.insert(id, BusyPeer::BackingOff { until });
        }
    }

    /// Clears the expired retry backoffs of Raft peers, so that they can be sent requests again.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.by_id
            .retain(|_, link| !matches!(link, BusyPeer::BackingOff { until } if *until <= now));
    }

    /// Returns when the next request times out or the next backoff ends.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        let until = self.by_id.values().map(|link| match link {
            BusyPeer::Waiting { until, .. } | BusyPeer::BackingOff { until } => *until,
        });
        until.filter(|until| *until > now).min()
    }
}

//! [`Suspects`]: brokers whose connection has closed. A broker whose host then refuses two
//! connections is gone, since a kernel never refuses for a paused process, and its session ends at
//! once (`ottla.broker.fast.fencing.enable`). An Ottla broker that accepts but stays silent hangs;
//! any other failure proves nothing.
//!
//! A wrong suspicion costs availability only: a broker that is fenced comes back with its next
//! heartbeat, and one whose partitions could only be led by replicas that lack records is not
//! fenced for it.

use ottla_base::ids::ConnectionId;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;

use super::peers::Look;
use crate::config::is_loopback;
use crate::metadata::BrokerRegistration;
use crate::metadata::cluster::Endpoint;

/// The pause between two probes of a broker, ms.
const NEXT_LOOK_MS: i64 = 50;
/// The number of inconclusive probes after which a suspicion is dropped.
const UNCLEAR_MAX: u8 = 5;

/// The brokers that the controller suspects have crashed. It also tracks which broker is on each
/// connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suspects {
    /// The id and epoch of the broker on each connection.
    connections: SmallMap<ConnectionId, (i32, i64)>,
    suspects: SmallMap<i32, Suspect>,
}

/// A broker whose connection to the controller has closed. The controller probes it with connection
/// attempts, so that it can be fenced early if it is dead.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    epoch: i64,
    has_refused: bool,
    /// The number of inconclusive probes so far.
    unclear: u8,
    /// The time of the next probe; `None` while one is under way.
    look_at: Option<Instant>,
}

impl Suspects {
    /// Records that a broker's heartbeat or metadata fetch has arrived on `connection`. The broker
    /// is then no longer suspected of having failed.
    pub(crate) fn heard(&mut self, connection: ConnectionId, broker: i32, epoch: i64) {
        self.connections.insert(connection, (broker, epoch));
        self.suspects.remove(&broker);
    }

    /// Handles a closed connection. If a broker was using it, that broker is now suspected of
    /// having failed.
    pub(crate) fn closed(&mut self, now: Instant, connection: ConnectionId) {
        if let Some((broker, epoch)) = self.connections.remove(&connection) {
            self.suspects.insert(broker, Suspect::new(now, epoch));
        }
    }

    /// Marks brokers as possibly dead, so that the controller probes them. `brokers` yields pairs
    /// of broker id and broker epoch.
    pub(crate) fn suspect(&mut self, now: Instant, brokers: impl Iterator<Item = (i32, i64)>) {
        for (broker, epoch) in brokers {
            self.suspects.insert(broker, Suspect::new(now, epoch));
        }
    }

    /// Returns the brokers suspected of being down that are due for a probe, a connection attempt
    /// that tests whether they still run. Marks those probes as under way.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<i32> {
        let due = self
            .suspects
            .iter_mut()
            .filter(|(_, suspect)| suspect.look_at.is_some_and(|at| at <= now));
        due.map(|(broker, suspect)| {
            suspect.look_at = None;
            *broker
        })
        .collect()
    }

    /// Records `look`, the result of probing a broker that is suspected to be down. Returns the
    /// broker's epoch once it counts as dead, because it refused connections twice or did not
    /// answer. If `may_pause` is set, silence is tolerated, since the process may only be paused.
    pub(crate) fn looked(
        &mut self,
        now: Instant,
        broker: i32,
        look: Look,
        may_pause: bool,
    ) -> Option<i64> {
        let suspect = self.suspects.get_mut(&broker)?;
        let is_open = match look {
            Look::Refused => !std::mem::replace(&mut suspect.has_refused, true),
            Look::Unclear => {
                suspect.unclear = suspect.unclear.saturating_add(1);
                suspect.unclear < UNCLEAR_MAX
            }
            Look::Answered | Look::Silent => false,
        };
        if is_open {
            suspect.look_at = Some(now.plus_ms(NEXT_LOOK_MS));
            return None;
        }

        let suspect = self.suspects.remove(&broker)?;
        let is_lost = look == Look::Refused || look == Look::Silent && !may_pause;
        is_lost.then_some(suspect.epoch)
    }

    /// Clears the controller's record of brokers' connections, and of which brokers it suspects
    /// have died. Call it when this node is not the active controller.
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    /// Returns when the controller next probes a broker that it suspects of having failed.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.suspects
            .values()
            .filter_map(|suspect| suspect.look_at)
            .min()
    }
}

impl Suspect {
    /// Starts suspecting that a broker is down because its connection to the controller has closed.
    /// The first liveness probe is due at `now`. `epoch` is the broker epoch.
    fn new(now: Instant, epoch: i64) -> Self {
        Self {
            epoch,
            has_refused: false,
            unclear: 0,
            look_at: Some(now),
        }
    }
}

/// Chooses the endpoint at which to probe a broker, preferring the inter-broker listener. A
/// loopback address is used only if the whole cluster is on this machine (`is_local`).
pub(crate) fn endpoint<'a>(
    broker: &'a BrokerRegistration,
    between_brokers: &str,
    is_local: bool,
) -> Option<&'a Endpoint> {
    let endpoints = || {
        broker
            .endpoint(between_brokers)
            .into_iter()
            .chain(&broker.endpoints)
    };
    let elsewhere = endpoints().find(|endpoint| !is_loopback(&endpoint.host));
    if is_local {
        endpoints().next()
    } else {
        elsewhere
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;
    use rpds::RedBlackTreeMapSync;

    use super::*;

    const HEARTBEATS: ConnectionId = ConnectionId(1);

    #[test]
    fn two_refusals_after_a_closed_connection_are_proof() {
        let mut suspects = Suspects::default();
        suspects.heard(HEARTBEATS, 7, 70);
        assert!(
            suspects.take_due(Instant(0)).is_empty(),
            "its connection stands"
        );
        suspects.closed(Instant(0), HEARTBEATS);
        assert_eq!(suspects.take_due(Instant(0)), [7]);
        assert_eq!(suspects.looked(Instant(0), 7, Look::Refused, true), None);
        let again = suspects.deadline().expect("a second look");
        assert!(suspects.take_due(Instant(0)).is_empty(), "not at once");
        assert_eq!(suspects.take_due(again), [7]);
        assert_eq!(suspects.looked(again, 7, Look::Refused, true), Some(70));
        assert_eq!(suspects.deadline(), None);
    }

    #[test]
    fn a_connection_that_fails_for_another_reason_is_no_proof() {
        let mut suspects = Suspects::default();
        suspects.suspect(Instant(0), [(7, 70)].into_iter());
        for _ in 0..UNCLEAR_MAX {
            let due = suspects.deadline().expect("another look");
            assert_eq!(suspects.take_due(due), [7]);
            assert_eq!(suspects.looked(due, 7, Look::Unclear, false), None);
        }

        assert_eq!(suspects.deadline(), None, "its session tells");
        suspects.suspect(Instant(0), [(7, 70)].into_iter());
        assert_eq!(suspects.looked(Instant(0), 7, Look::Refused, false), None);
        assert_eq!(suspects.looked(Instant(0), 7, Look::Unclear, false), None);
        assert_eq!(
            suspects.looked(Instant(0), 7, Look::Refused, false),
            Some(70)
        );
    }

    #[test]
    fn a_broker_is_looked_for_where_others_find_it() {
        let endpoint = |name: &str, host: &str| Endpoint {
            name: name.into(),
            host: host.into(),
            port: 9092,
            security_protocol: 0,
        };
        let broker = |endpoints: Vec<Endpoint>| BrokerRegistration {
            id: 1,
            epoch: 1,
            incarnation_id: Uuid::ZERO,
            is_migrating_zk_broker: false,
            endpoints,
            features: RedBlackTreeMapSync::new_sync(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            directories: Vec::new(),
            cordoned_directories: None,
        };

        let seen = |broker: &BrokerRegistration, is_local| {
            super::endpoint(broker, "PLAINTEXT", is_local).map(|endpoint| endpoint.host.to_string())
        };
        let compose = broker(vec![
            endpoint("HOST", "localhost"),
            endpoint("DOCKER", "kafka-1"),
        ]);
        assert_eq!(seen(&compose, false).as_deref(), Some("kafka-1"));

        let named = broker(vec![
            endpoint("DOCKER", "kafka-1"),
            endpoint("PLAINTEXT", "10.0.0.1"),
        ]);
        assert_eq!(seen(&named, false).as_deref(), Some("10.0.0.1"));

        let only_for_its_host = broker(vec![endpoint("PLAINTEXT", "127.0.0.1")]);
        assert_eq!(seen(&only_for_its_host, false), None);
        assert_eq!(seen(&only_for_its_host, true).as_deref(), Some("127.0.0.1"));
    }

    #[test]
    fn who_answers_or_comes_back_is_no_suspect() {
        let mut suspects = Suspects::default();
        suspects.heard(HEARTBEATS, 7, 70);
        suspects.closed(Instant(0), HEARTBEATS);
        assert_eq!(suspects.take_due(Instant(0)), [7]);
        assert_eq!(suspects.looked(Instant(0), 7, Look::Answered, false), None);
        assert_eq!(suspects.deadline(), None);
        suspects.heard(HEARTBEATS, 7, 70);
        suspects.closed(Instant(0), HEARTBEATS);
        suspects.heard(ConnectionId(2), 7, 70);
        assert_eq!(suspects.deadline(), None);
    }

    #[test]
    fn silence_says_something_of_those_that_do_not_pause() {
        let mut suspects = Suspects::default();
        for (may_pause, lost) in [(true, None), (false, Some(70))] {
            suspects.suspect(Instant(0), [(7, 70)].into_iter());
            assert_eq!(suspects.take_due(Instant(0)), [7]);
            assert_eq!(
                suspects.looked(Instant(0), 7, Look::Silent, may_pause),
                lost
            );
            assert_eq!(suspects.deadline(), None);
        }
    }

    #[test]
    fn each_connection_of_a_broker_tells_of_its_end() {
        let mut suspects = Suspects::default();
        suspects.heard(HEARTBEATS, 7, 70);
        suspects.heard(ConnectionId(2), 7, 70);
        suspects.closed(Instant(0), HEARTBEATS);
        assert_eq!(suspects.take_due(Instant(0)), [7]);
        assert_eq!(suspects.looked(Instant(0), 7, Look::Answered, false), None);
        suspects.closed(Instant(0), ConnectionId(2));
        assert_eq!(suspects.take_due(Instant(0)), [7]);
    }
}

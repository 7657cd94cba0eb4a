//! [`Heartbeats`]: each broker's last heartbeat. They are not persisted, so a new controller gives
//! every unfenced broker a full session.
//!
//! While it has heard from none of them, the whole cluster may have lost power. If brokers sync,
//! their sessions then end together. Fenced one by one, the first would leave the ISRs as if the
//! others had gone on committing, and could not lead again without them.

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;

use crate::metadata::{BrokerRegistration, MetadataImage};

/// The controller's record of each broker's heartbeat session, and of how far that broker has read
/// the metadata log.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeats {
    session_timeout_ms: i64,
    brokers: SmallMap<i32, Heartbeat>,
}

/// The heartbeat state of one incarnation of a broker.
#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    epoch: i64,
    /// The offset of the broker's registration. The broker is caught up once it has read that far.
    registered_at: i64,
    /// The time of the last heartbeat; `None` before the first and after the session has ended.
    contact: Option<Instant>,
    /// Whether the broker is known to be gone, so that its session ends at once.
    is_lost: bool,
    /// Whether the session is one of those that end together.
    is_unheard: bool,
    /// The broker's current metadata offset; −1 until it reports one.
    metadata_offset: i64,
    /// In a controlled shutdown, the offset of the last record that moved the broker's leaderships.
    shutdown_offset: Option<i64>,
}

impl Heartbeats {
    /// Creates a tracker without brokers.
    pub(crate) fn new(session_timeout_ms: i64) -> Self {
        Self {
            session_timeout_ms,
            brokers: SmallMap::new(),
        }
    }

    /// Resets the tracker from the metadata: every unfenced broker gets a new session.
    pub(crate) fn load(&mut self, now: Instant, image: &MetadataImage) {
        self.brokers.clear();
        let may_be_outage = image.features.has_eligible_leader_replicas()
            && image.unfenced_brokers().any(BrokerRegistration::syncs);
        for broker in image.brokers() {
            self.register(broker.id, broker.epoch, broker.epoch);
            if !broker.fenced
                && let Some(heartbeat) = self.brokers.get_mut(&broker.id)
            {
                heartbeat.contact = Some(now);
                heartbeat.is_unheard = may_be_outage;
            }
        }
    }

    /// Starts tracking the heartbeats of a broker whose registration record is at the offset `at`.
    /// If the broker is already tracked with the same `epoch`, its session continues.
    pub(crate) fn register(&mut self, broker: i32, epoch: i64, at: i64) {
        let known = self
            .brokers
            .get(&broker)
            .filter(|known| known.epoch == epoch);
        let contact = known.and_then(|known| known.contact);
        let heartbeat = Heartbeat {
            epoch,
            registered_at: at,
            contact,
            is_lost: false,
            is_unheard: false,
            metadata_offset: -1,
            shutdown_offset: None,
        };
        self.brokers.insert(broker, heartbeat);
    }

    /// Makes sure that the broker's heartbeats are tracked under `epoch`, its broker epoch in the
    /// metadata. Any other tracked epoch is replaced, such as one left by a registration that
    /// failed to be written.
    pub(crate) fn know(&mut self, broker: i32, epoch: i64) {
        if self
            .brokers
            .get(&broker)
            .is_none_or(|known| known.epoch != epoch)
        {
            self.register(broker, epoch, epoch);
        }
    }

    /// Forgets an unregistered broker.
    pub(crate) fn remove(&mut self, broker: i32) {
        self.brokers.remove(&broker);
    }

    /// Tells whether this incarnation of a broker sent a heartbeat within the session timeout.
    pub(crate) fn has_session(&self, now: Instant, broker: i32, epoch: i64) -> bool {
        let known = self
            .brokers
            .get(&broker)
            .filter(|known| known.epoch == epoch);
        let contact = known.and_then(|known| known.contact);
        contact.is_some_and(|contact| now < contact.plus_ms(self.session_timeout_ms))
    }

    /// Records a broker's heartbeat and the metadata offset that it has reached. If `is_fenced`,
    /// any controlled shutdown in progress is cleared.
    pub(crate) fn touch(
        &mut self,
        now: Instant,
        broker: i32,
        metadata_offset: i64,
        is_fenced: bool,
    ) {
        let Some(heartbeat) = self.brokers.get_mut(&broker) else {
            return;
        };
        heartbeat.contact = Some(now);
        heartbeat.is_lost = false;
        heartbeat.metadata_offset = metadata_offset;
        if is_fenced {
            heartbeat.shutdown_offset = None;
        }
        if heartbeat.is_unheard {
            self.brokers
                .values_mut()
                .for_each(|one| one.is_unheard = false);
        }
    }

    /// Handles a change of the broker's registration by forgetting how far the broker has read the
    /// metadata log. Its next heartbeat reports that offset again.
    pub(crate) fn registration_changed(&mut self, broker: i32) {
        if let Some(heartbeat) = self.brokers.get_mut(&broker) {
            heartbeat.metadata_offset = -1;
        }
    }

    /// Ends the session of a broker that was told to stop, so that it can register again at once.
    pub(crate) fn end(&mut self, broker: i32) {
        if let Some(heartbeat) = self.brokers.get_mut(&broker) {
            heartbeat.contact = None;
        }
    }

    /// Returns the metadata log offset at which the broker registered; `i64::MAX` for an unknown
    /// broker.
    pub(crate) fn registered_at(&self, broker: i32) -> i64 {
        self.brokers
            .get(&broker)
            .map_or(i64::MAX, |known| known.registered_at)
    }

    /// Returns the metadata log offset at which a broker in controlled shutdown had all its
    /// partition leaderships moved to other brokers. Returns `None` if the broker is not in
    /// controlled shutdown.
    pub(crate) fn shutdown_offset(&self, broker: i32) -> Option<i64> {
        self.brokers.get(&broker)?.shutdown_offset
    }

    /// Records that a broker is in controlled shutdown. `offset` is the position in the metadata
    /// log by which its leaderships have moved to other brokers.
    pub(crate) fn begin_shutdown(&mut self, broker: i32, offset: i64) {
        if let Some(heartbeat) = self.brokers.get_mut(&broker) {
            heartbeat.shutdown_offset = Some(offset);
        }
    }

    /// Returns the metadata log offset that every active broker has reached, or `i64::MAX` if there
    /// is none. A broker is active unless it is fenced or in controlled shutdown.
    pub(crate) fn lowest_active_offset(&self, image: &MetadataImage) -> i64 {
        let is_fenced = |broker: i32| {
            image
                .broker(broker)
                .is_none_or(|registration| registration.fenced)
        };
        let active = self
            .brokers
            .iter()
            .filter(|(broker, one)| one.shutdown_offset.is_none() && !is_fenced(**broker));
        active
            .map(|(_, one)| one.metadata_offset)
            .min()
            .unwrap_or(i64::MAX)
    }

    /// Expires a broker's session at once, because its process is known to be gone. Does nothing
    /// unless `epoch` is the broker's current epoch.
    pub(crate) fn lose(&mut self, broker: i32, epoch: i64) {
        let known = self
            .brokers
            .get_mut(&broker)
            .filter(|known| known.epoch == epoch);
        if let Some(heartbeat) = known.filter(|known| known.contact.is_some()) {
            heartbeat.is_lost = true;
        }
    }

    /// Tells whether a session ends at once, because its broker is known to be gone.
    fn ends_early(&self, heartbeat: &Heartbeat) -> bool {
        let mut unheard = self.brokers.values().filter(|one| one.is_unheard);
        heartbeat.is_lost && (!heartbeat.is_unheard || unheard.all(|one| one.is_lost))
    }

    /// Returns when the next session expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.brokers.values().any(|one| self.ends_early(one)) {
            return Some(Instant(0));
        }
        let contacts = self.brokers.values().filter_map(|one| one.contact);
        contacts
            .min()
            .map(|contact| contact.plus_ms(self.session_timeout_ms))
    }

    /// Ends one expired session, or all that end together. Returns their brokers' ids and epochs.
    pub(crate) fn take_expired(&mut self, now: Instant) -> Vec<(i32, i64)> {
        let is_over = |contact: Instant| contact.plus_ms(self.session_timeout_ms) <= now;
        let oldest = self
            .brokers
            .iter()
            .filter(|(_, one)| self.ends_early(one) || one.contact.is_some_and(is_over))
            .min_by_key(|(_, one)| one.contact);
        let Some((&oldest, &Heartbeat { is_unheard, .. })) = oldest else {
            return Vec::new();
        };

        let mut expired = Vec::new();
        for (broker, heartbeat) in self.brokers.iter_mut() {
            if *broker == oldest || is_unheard && heartbeat.is_unheard {
                heartbeat.contact = None;
                heartbeat.is_lost = false;
                heartbeat.is_unheard = false;
                heartbeat.shutdown_offset = None;
                expired.push((*broker, heartbeat.epoch));
            }
        }
        expired
    }

    /// Restarts a broker's session timeout, as if it had just sent a heartbeat. This is used when
    /// the records that would fence the broker could not be written.
    pub(crate) fn renew(&mut self, now: Instant, broker: i32) {
        if let Some(heartbeat) = self.brokers.get_mut(&broker) {
            heartbeat.contact = Some(now);
        }
    }
}

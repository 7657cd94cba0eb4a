//! The partitions of a shard that fetches are watching.
//!
//! A connection runs one Fetch at a time, so it has at most one watch on a partition. A fetch
//! session leaves the watches of its idle partitions in place between its requests.
//!
//! A client without a session ends all its watches with each fetch, and sets the same ones again.
//! So a watch that has ended keeps its place, and counts only in its connection's current round.

use ottla_base::ids::{ConnectionId, TopicIdPartition};
use ottla_base::small_map::SmallMap;
use ottla_base::tree::BTreeMap;

use crate::coordinator::Token;
use crate::partition::api::{Readable, Reader, WatchPart};

/// So many ended watches of a connection may keep their places beyond those of its last round.
const SPARE_PLACES: usize = 16;

/// The partitions of a shard that fetches are waiting on, indexed by connection and by partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watches {
    by_connection: BTreeMap<ConnectionId, Watcher>,
    by_partition: BTreeMap<TopicIdPartition, SmallMap<ConnectionId, Place>>,
    /// The partitions that may have changed during the shard's current event.
    changed: Vec<TopicIdPartition>,
}

/// A Fetch's wait for a partition.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub token: Token,
    pub reader: Reader,
    pub part: WatchPart,
    /// The data that the Fetch knows of.
    pub reported: Readable,
}

/// One connection's watches.
#[derive(Clone, Debug)]
struct Watcher {
    /// The last request that has added watches.
    token: Token,
    reader: Reader,
    round: u64,
    /// The partitions at which it has a place, and the count of those with a watch.
    places: Vec<TopicIdPartition>,
    watches: usize,
    /// The count of watches that were set in this round.
    set_in_round: usize,
}

/// A connection's last watch on a partition.
#[derive(Clone, Debug)]
struct Place {
    /// `None` if the watch has ended before its round.
    round: Option<u64>,
    part: WatchPart,
    reported: Readable,
}

impl Watches {
    /// Registers a Fetch as waiting for new records in a partition, replacing its connection's
    /// earlier entry. `reported` is the available data that the Fetch already knows of.
    #[inline]
    pub(crate) fn set(
        &mut self,
        token: Token,
        reader: &Reader,
        part: WatchPart,
        reported: Readable,
    ) {
        let new = || Watcher {
            token,
            reader: reader.clone(),
            round: 0,
            places: Vec::new(),
            watches: 0,
            set_in_round: 0,
        };
        let connection = token.connection;
        let watcher = self.by_connection.entry(connection).or_insert_with(new);
        watcher.token = token;
        if watcher.set_in_round == 0 {
            watcher.reader.clone_from(reader);
        }

        let id = part.partition;
        let round = Some(watcher.round);
        let place = Place {
            round,
            part,
            reported,
        };
        let places = self.by_partition.entry(id).or_default();
        let before = places.insert(connection, place).map(|place| place.round);
        if before.is_none() {
            watcher.places.push(id);
        }
        if before != Some(round) {
            watcher.watches += 1;
            watcher.set_in_round = watcher.set_in_round.saturating_add(1);
        }
    }

    /// Unregisters a connection's Fetch from waiting for new records in partition `id`.
    #[inline]
    pub(crate) fn remove(&mut self, connection: ConnectionId, id: TopicIdPartition) {
        if let Some(watcher) = self.by_connection.get_mut(&connection)
            && let Some(places) = self.by_partition.get_mut(&id)
            && let Some(place) = places.get_mut(&connection)
            && place.round.take() == Some(watcher.round)
        {
            watcher.watches -= 1;
        }
    }

    /// Ends all watches of a connection, which is likely to set them again.
    pub(crate) fn end_round(&mut self, connection: ConnectionId) {
        let Some(watcher) = self.by_connection.get_mut(&connection) else {
            return;
        };
        let needed = std::mem::take(&mut watcher.set_in_round);
        watcher.round += 1;
        watcher.watches = 0;
        if watcher.places.len() > needed.saturating_add(SPARE_PLACES) {
            self.remove_connection(connection);
        }
    }

    /// Forgets a connection with all its watches.
    pub(crate) fn remove_connection(&mut self, connection: ConnectionId) {
        let Some(watcher) = self.by_connection.remove(&connection) else {
            return;
        };
        for id in watcher.places {
            if let Some(places) = self.by_partition.get_mut(&id) {
                places.remove(&connection);
                if places.is_empty() {
                    self.by_partition.remove(&id);
                }
            }
        }
    }

    /// Returns the last request of each connection that has set watches in its current round.
    pub(crate) fn requests(&self) -> Vec<Token> {
        let watchers = self.by_connection.values();
        let active = watchers.filter(|watcher| watcher.set_in_round > 0);
        active.map(|watcher| watcher.token).collect()
    }

    /// Returns the number of connections that watch a partition.
    pub(crate) fn len(&self) -> usize {
        let watchers = self.by_connection.values();
        watchers.filter(|watcher| watcher.watches > 0).count()
    }

    /// Notes that a partition has changed, so that the fetches waiting on it are notified later.
    #[inline]
    pub(crate) fn mark_changed(&mut self, id: TopicIdPartition) {
        if self.changed.last() != Some(&id) && self.by_partition.contains_key(&id) {
            self.changed.push(id);
        }
    }

    /// Takes the next changed partition whose waiting fetches have yet to be notified.
    pub(crate) fn pop_changed(&mut self) -> Option<TopicIdPartition> {
        self.changed.pop()
    }

    /// Returns the watch on a partition of the first connection behind `last`, or of the first of
    /// all.
    #[inline]
    pub(crate) fn next_of(
        &self,
        id: TopicIdPartition,
        last: Option<ConnectionId>,
    ) -> Option<Watch> {
        let mut places = self.by_partition.get(&id)?.iter_after(last.as_ref());
        places.find_map(|(connection, place)| self.by_connection.get(connection)?.watch_at(place))
    }

    /// Lists the watches of a connection.
    pub(crate) fn of_connection(&self, connection: ConnectionId) -> Vec<Watch> {
        let Some(watcher) = self.by_connection.get(&connection) else {
            return Vec::new();
        };
        let watch = |id| watcher.watch_at(self.by_partition.get(id)?.get(&connection)?);
        watcher.places.iter().filter_map(watch).collect()
    }
}

impl Watcher {
    /// Returns the watch at one of its places, unless that has ended.
    #[inline]
    fn watch_at(&self, place: &Place) -> Option<Watch> {
        (place.round == Some(self.round)).then(|| Watch {
            token: self.token,
            reader: self.reader.clone(),
            part: place.part.clone(),
            reported: place.reported,
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::*;
    use crate::broker::shard::fixture::{consumer, fetch_part, token};
    use crate::partition::api::Bounds;

    const CONNECTION: ConnectionId = ConnectionId(1);

    fn id(partition: i32) -> TopicIdPartition {
        let topic_id = Uuid::ONE;
        TopicIdPartition {
            topic_id,
            partition,
        }
    }

    fn set(watches: &mut Watches, partition: i32) {
        let reported = Readable {
            bytes: 0,
            at_once: false,
            is_loading: false,
            is_idle: true,
            bounds: Bounds {
                log_start_offset: 0,
                high_watermark: 0,
                last_stable_offset: 0,
            },
        };
        let part = fetch_part(id(partition), 0, 1);
        watches.set(token(), &consumer(), part, reported);
    }

    #[test]
    fn a_watch_counts_until_it_is_removed_or_its_round_ends() {
        let mut watches = Watches::default();
        let is_watched = |watches: &Watches, index| watches.next_of(id(index), None).is_some();
        set(&mut watches, 0);
        set(&mut watches, 1);
        assert!(watches.next_of(id(0), Some(CONNECTION)).is_none());

        watches.remove(CONNECTION, id(0));
        assert!(!is_watched(&watches, 0) && is_watched(&watches, 1) && watches.len() == 1);
        watches.end_round(CONNECTION);
        watches.remove(CONNECTION, id(1));
        assert!(!is_watched(&watches, 1) && watches.len() == 0);
        set(&mut watches, 0);
        assert!(is_watched(&watches, 0) && !is_watched(&watches, 1) && watches.len() == 1);
    }

    #[test]
    fn a_client_that_wanders_over_partitions_leaves_few_places_behind() {
        let mut watches = Watches::default();
        for partition in 0..1_000 {
            set(&mut watches, partition);
            watches.end_round(CONNECTION);
            assert!(watches.by_partition.len() <= SPARE_PLACES + 1);
        }
        watches.remove_connection(CONNECTION);
        assert!(watches.by_partition.is_empty());
    }
}

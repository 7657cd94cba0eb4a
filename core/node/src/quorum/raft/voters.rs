//! Voter sets, and their history in the log (KIP-853).

use ottla_base::small_map::SmallMap;
use ottla_protocol::{Str, Uuid};

use super::peers::Peer;
use crate::quorum::control::{Endpoints, Voter};

/// A replica: a node, and the directory that its log is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// `node.id`; negative for a client that is no replica.
    pub id: i32,
    /// The id of the log's directory; zero if it is unknown.
    pub directory_id: Uuid,
}

/// The voters of a Raft quorum, by node id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet(SmallMap<i32, Voter>);

impl VoterSet {
    /// Builds a set. If two voters have the same id, the last one is kept.
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> Self {
        Self(voters.into_iter().map(|voter| (voter.id, voter)).collect())
    }

    /// Iterates over the voters in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.0.values()
    }

    /// Returns the voters in the order of their ids, as a record lists them.
    pub fn to_vec(&self) -> Vec<Voter> {
        self.iter().cloned().collect()
    }

    /// Returns the voters' ids in ascending order.
    pub fn ids(&self) -> Vec<i32> {
        self.0.keys().copied().collect()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, id: i32) -> Option<&Voter> {
        self.0.get(&id)
    }

    /// Tells whether a replica is a voter. A voter with an unknown directory matches by id alone.
    pub fn is_voter(&self, key: ReplicaKey) -> bool {
        self.get(key.id)
            .is_some_and(|voter| key_of(voter).stands_for(key))
    }

    /// Tells whether a replica is the only voter.
    pub(crate) fn is_only_voter(&self, key: ReplicaKey) -> bool {
        self.len() == 1 && self.is_voter(key)
    }

    /// Returns the number of voters that form a majority.
    pub fn majority(&self) -> usize {
        majority(self.len())
    }

    /// Returns a voter's listeners; an empty list if `id` is not a voter.
    pub fn endpoints(&self, id: i32) -> Endpoints {
        self.get(id)
            .map(|voter| voter.endpoints.clone())
            .unwrap_or_default()
    }

    /// Returns a voter's address for `listener`, if it has one.
    pub fn peer(&self, id: i32, listener: &Str) -> Option<Peer> {
        Peer::at(id, &self.get(id)?.endpoints, listener)
    }

    /// Returns the set with this voter added; `None` if its id is in the set already.
    pub fn with(&self, voter: Voter) -> Option<Self> {
        let mut voters = self.0.clone();
        voters
            .insert(voter.id, voter)
            .is_none()
            .then_some(Self(voters))
    }

    /// Returns the set without this voter; `None` if it is not a voter, or is the last one.
    pub fn without(&self, key: ReplicaKey) -> Option<Self> {
        let mut voters = self.0.clone();
        let removed = voters
            .remove(&key.id)
            .is_some_and(|voter| key_of(&voter) == key);
        (removed && !voters.is_empty()).then_some(Self(voters))
    }

    /// Returns the set with this voter's entry replaced; `None` if it is not a voter.
    pub fn updated(&self, voter: Voter) -> Option<Self> {
        self.is_voter(key_of(&voter)).then(|| {
            let mut voters = self.0.clone();
            voters.insert(voter.id, voter);
            Self(voters)
        })
    }

    /// Returns a copy of the set in which `voter` replaces the voter with the same node id, even if
    /// their directory ids differ. Returns `None` if no voter has that node id.
    pub(crate) fn updated_by_id(&self, voter: Voter) -> Option<Self> {
        let mut voters = self.0.clone();
        voters
            .insert(voter.id, voter)
            .is_some()
            .then_some(Self(voters))
    }

    /// Returns a copy in which every voter's supported `kraft.version` range is reset to just 0.
    /// That is what is assumed until a voter reports its real range.
    pub(crate) fn unheard(&self) -> Self {
        Self::new(self.iter().map(|voter| Voter {
            kraft_versions: (0, 0),
            ..voter.clone()
        }))
    }

    /// Tells whether all voters support the `kraft.version` level `version`.
    pub fn support(&self, version: i16) -> bool {
        self.iter()
            .all(|voter| (voter.kraft_versions.0..=voter.kraft_versions.1).contains(&version))
    }

    /// Tells whether the set contains this voter, but with details, such as endpoints, that differ
    /// from those in `voter`.
    pub fn is_outdated(&self, voter: &Voter) -> bool {
        self.is_voter(key_of(voter)) && self.get(voter.id) != Some(voter)
    }
}

impl ReplicaKey {
    /// Tells whether `other` identifies the same Raft replica: the same node id and directory id.
    /// If `self` has no directory id, only the node ids are compared.
    pub fn stands_for(self, other: Self) -> bool {
        self.id == other.id
            && (self.directory_id.is_zero() || self.directory_id == other.directory_id)
    }
}

/// Returns a Raft voter's identity: its node id and directory id.
pub fn key_of(voter: &Voter) -> ReplicaKey {
    ReplicaKey {
        id: voter.id,
        directory_id: voter.directory_id,
    }
}

/// Returns the smallest number that is more than half of `count`.
pub fn majority(count: usize) -> usize {
    count.saturating_div(2).saturating_add(1)
}

/// The voter sets and `kraft.version` levels in the Raft log, by offset. It includes those whose
/// records are not committed yet.
#[derive(Clone, Debug, Default)]
pub struct VoterHistory {
    /// `controller.quorum.voters`: they vote until the log says otherwise.
    configured: VoterSet,
    voters: SmallMap<i64, VoterSet>,
    kraft_versions: SmallMap<i64, i16>,
}

impl VoterHistory {
    /// Creates an empty history, in which the configured voters apply.
    pub fn new(configured: VoterSet) -> Self {
        Self {
            configured,
            ..Self::default()
        }
    }

    /// Returns the latest voter set.
    pub fn last(&self) -> &VoterSet {
        self.voters.values().next_back().unwrap_or(&self.configured)
    }

    /// Tells whether any voter set in the history has this id.
    pub(super) fn contains_voter(&self, id: i32) -> bool {
        self.voters
            .values()
            .chain([self.last()])
            .any(|voters| voters.get(id).is_some())
    }

    /// Returns the offset of the record with the latest voter set, or `None` if the log has none.
    /// It is −1 for the initial set, from the snapshot written at formatting.
    pub fn last_offset(&self) -> Option<i64> {
        self.voters.keys().next_back().copied()
    }

    /// Returns the offsets of the voter sets at or after `offset`.
    pub fn offsets_from(&self, offset: i64) -> impl Iterator<Item = i64> {
        self.voters
            .keys()
            .copied()
            .filter(move |own| *own >= offset)
    }

    /// Returns the last voter set below `end_offset`, if the log has one.
    pub fn before(&self, end_offset: i64) -> Option<&VoterSet> {
        self.voters
            .last_before(&end_offset)
            .map(|(_, voters)| voters)
    }

    /// Returns the latest `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_versions
            .values()
            .next_back()
            .copied()
            .unwrap_or(0)
    }

    /// Returns the `kraft.version` that was in force just before the log offset `end_offset`, or 0
    /// if none had been set.
    pub fn kraft_version_before(&self, end_offset: i64) -> i16 {
        self.kraft_versions
            .last_before(&end_offset)
            .map_or(0, |(_, version)| *version)
    }

    /// Records that the quorum's voters changed to `voters` at the log offset `offset`.
    pub(crate) fn voters_at(&mut self, offset: i64, voters: VoterSet) {
        self.voters.insert(offset, voters);
    }

    /// Notes that the control record at `offset` sets `kraft.version` to `version`.
    pub(crate) fn kraft_version_at(&mut self, offset: i64, version: i16) {
        self.kraft_versions.insert(offset, version);
    }

    /// Drops the entries at or after `end_offset`.
    pub(crate) fn truncate_from_end(&mut self, end_offset: i64) {
        self.voters.split_off(&end_offset);
        self.kraft_versions.split_off(&end_offset);
    }

    /// Drops the voter sets and KRaft versions recorded below `start_offset`, except those still in
    /// force at that offset.
    pub(crate) fn truncate_from_start(&mut self, start_offset: i64) {
        keep_from(&mut self.voters, start_offset);
        keep_from(&mut self.kraft_versions, start_offset);
    }

    /// Forgets all recorded voter sets and `kraft.version` changes, before a snapshot replaces the
    /// log.
    pub fn clear(&mut self) {
        self.voters.clear();
        self.kraft_versions.clear();
    }
}

/// Trims a history, keyed by log offset, to begin at `start_offset`. The last earlier entry is
/// kept, since its value may still be in force there.
fn keep_from<V>(history: &mut SmallMap<i64, V>, start_offset: i64) {
    if let Some(holding) = history
        .last_before(&start_offset)
        .map(|(offset, _)| *offset)
    {
        *history = history.split_off(&holding);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(id: i32, directory: u128) -> Voter {
        let endpoints = vec![("CONTROLLER".into(), format!("n{id}").into(), 9093)];
        Voter {
            id,
            directory_id: Uuid::from_u128(directory),
            endpoints,
            kraft_versions: (0, 1),
        }
    }

    #[test]
    fn a_voter_without_a_directory_is_whoever_has_its_id() {
        let voters = VoterSet::new([voter(1, 0), voter(2, 7)]);
        let key = |id, directory| ReplicaKey {
            id,
            directory_id: Uuid::from_u128(directory),
        };
        assert!(voters.is_voter(key(1, 5)) && voters.is_voter(key(2, 7)));
        assert!(!voters.is_voter(key(2, 8)) && !voters.is_voter(key(3, 7)));
        assert_eq!(voters.with(voter(2, 8)), None);
        assert_eq!(voters.without(key(2, 8)), None);
        assert_eq!(
            voters.without(key(2, 7)).map(|voters| voters.ids()),
            Some(vec![1])
        );
        assert_eq!(VoterSet::new([voter(2, 7)]).without(key(2, 7)), None);
    }

    #[test]
    fn the_history_follows_the_log() {
        let mut history = VoterHistory::new(VoterSet::new([voter(9, 0)]));
        assert_eq!(history.last().ids(), [9]);
        history.voters_at(-1, VoterSet::new([voter(1, 1)]));
        history.voters_at(5, VoterSet::new([voter(1, 1), voter(2, 2)]));
        history.voters_at(9, VoterSet::new([voter(1, 1), voter(2, 2), voter(3, 3)]));
        assert_eq!((history.last().len(), history.last_offset()), (3, Some(9)));
        assert_eq!(history.before(9).map(VoterSet::len), Some(2));

        history.truncate_from_end(9);
        assert_eq!((history.last().len(), history.last_offset()), (2, Some(5)));
        history.truncate_from_start(7);
        assert_eq!((history.before(5), history.last().len()), (None, 2));
        assert_eq!([1, 2, 3, 4, 5].map(majority), [1, 2, 2, 3, 3]);
    }
}

//! A replica's current role. The voter set, not the role, decides whether it votes or only
//! observes.

use ottla_base::small_map::SmallSet;
use ottla_base::time::Instant;

use super::leader::Leader;
use super::voters::{ReplicaKey, VoterSet, majority};
use crate::quorum::control::Endpoints;

/// A replica's role, without the role's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoleName {
    /// Knows no leader that it could follow.
    Unattached,
    /// Asks for pre-votes, without raising the epoch (KIP-996).
    Prospective,
    /// Stands for election.
    Candidate,
    /// Leads the current epoch.
    Leader,
    /// Fetches from the leader of the current epoch.
    Follower,
    /// Led in this epoch, and does no longer.
    Resigned,
}

/// A Raft replica's current role, such as follower or leader, with that role's state.
#[derive(Clone, Debug)]
pub(super) enum Role {
    Unattached(Unattached),
    Prospective(Prospective),
    Candidate(Candidate),
    Leader(Box<Leader>),
    Follower(Follower),
    Resigned(Resigned),
}

/// The state of a replica that neither follows a leader nor stands for election.
#[derive(Clone, Debug, Default)]
pub(super) struct Unattached {
    /// The epoch's leader, if its id is known but its address is not.
    pub leader_id: Option<i32>,
    /// When to ask for votes.
    pub(crate) election_at: Instant,
}

/// The state of a voter that asks for pre-votes before it raises the epoch (KIP-996).
#[derive(Clone, Debug)]
pub(super) struct Prospective {
    /// The previous leader, which is followed again if the pre-vote is lost.
    pub leader: Option<(i32, Endpoints)>,
    pub election: Election,
    pub timeout_at: Instant,
}

/// The state of a voter that stands for election: its tally of votes and its election timeout.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub election: Election,
    pub timeout_at: Instant,
}

/// The state of a Raft replica that fetches from a known leader.
#[derive(Clone, Debug)]
pub(super) struct Follower {
    pub leader_id: i32,
    pub endpoints: Endpoints,
    /// The time at which the leader is given up, unless a fetch succeeds first.
    pub(crate) fetch_timeout_at: Instant,
    /// Whether a fetch from this leader has succeeded.
    pub has_fetched: bool,
    /// The number of failed connections to the leader since the last successful fetch.
    pub refusals: u8,
    /// The time of this voter's turn to stand for election, once the leader seems to be gone.
    pub(crate) stands_at: Option<Instant>,
    /// Whether the leader has accepted this voter's UpdateRaftVoter request. It matters before
    /// `kraft.version` 1, when the log holds no voter set.
    pub(crate) is_update_accepted: bool,
    /// The time of the next check that this replica's entry in the voter set is up to date.
    pub(crate) update_voter_at: Instant,
}

/// The state of a leader that has stepped down and is telling the voters.
#[derive(Clone, Debug)]
pub(super) struct Resigned {
    /// The voters that have not acknowledged the EndQuorumEpoch request.
    pub unacknowledged: SmallSet<i32>,
    /// The preferred successors, the best first.
    pub(crate) preferred: Vec<ReplicaKey>,
    pub timeout_at: Instant,
}

/// The tally of a vote or a pre-vote.
#[derive(Clone, Debug)]
pub(super) struct Election {
    voters: Vec<i32>,
    granted: SmallSet<i32>,
    rejected: SmallSet<i32>,
}

impl Election {
    /// Starts a tally with the candidate's own vote, if it is among the voters.
    pub(crate) fn new(voters: &VoterSet, own: i32) -> Self {
        let mut election = Self {
            voters: voters.ids(),
            granted: SmallSet::new(),
            rejected: SmallSet::new(),
        };
        election.record(own, true);
        election
    }

    /// Records a voter's vote, replacing any earlier one. Ignores replicas that are not voters.
    pub(crate) fn record(&mut self, voter: i32, granted: bool) {
        if !self.voters.contains(&voter) {
            return;
        }
        if granted {
            self.granted.insert(voter);
            self.rejected.remove(&voter);
        } else {
            self.rejected.insert(voter);
            self.granted.remove(&voter);
        }
    }

    /// Tells whether a majority of the voters has granted its vote.
    pub(crate) fn is_granted(&self) -> bool {
        self.granted.len() >= majority(self.voters.len())
    }

    /// Tells whether so many voters have rejected the candidate that it can no longer win.
    pub(crate) fn is_rejected(&self) -> bool {
        self.voters.len().saturating_sub(self.rejected.len()) < majority(self.voters.len())
    }

    /// Returns the voters that have granted their vote.
    pub(crate) fn granting(&self) -> Vec<i32> {
        self.granted.iter().copied().collect()
    }

    /// Returns the voters that have neither granted nor rejected the vote yet.
    pub(crate) fn unrecorded(&self) -> Vec<i32> {
        let is_open =
            |voter: &&i32| !self.granted.contains(voter) && !self.rejected.contains(voter);
        self.voters.iter().filter(is_open).copied().collect()
    }
}

impl Default for Role {
    fn default() -> Self {
        Self::Unattached(Unattached::default())
    }
}

impl Role {
    pub(crate) fn name(&self) -> RoleName {
        match self {
            Self::Unattached(_) => RoleName::Unattached,
            Self::Prospective(_) => RoleName::Prospective,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Leader(_) => RoleName::Leader,
            Self::Follower(_) => RoleName::Follower,
            Self::Resigned(_) => RoleName::Resigned,
        }
    }

    /// Returns the leader's id, if this role knows one. That is `own`, this replica's id, if it
    /// leads or has just resigned.
    pub(crate) fn leader_id(&self, own: i32) -> Option<i32> {
        match self {
            Self::Unattached(role) => role.leader_id,
            Self::Prospective(role) => role.leader.as_ref().map(|(id, _)| *id),
            Self::Candidate(_) => None,
            Self::Follower(role) => Some(role.leader_id),
            Self::Leader(_) | Self::Resigned(_) => Some(own),
        }
    }

    /// Returns the endpoints of the Raft leader if this replica knows another node to be the
    /// leader, as a follower or prospective candidate may.
    pub(crate) fn leader_endpoints(&self) -> Option<&Endpoints> {
        match self {
            Self::Prospective(role) => role.leader.as_ref().map(|(_, endpoints)| endpoints),
            Self::Follower(role) => Some(&role.endpoints),
            Self::Unattached(_) | Self::Candidate(_) | Self::Leader(_) | Self::Resigned(_) => None,
        }
    }
}

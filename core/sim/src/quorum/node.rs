//! A replica with its disk, its clock and the state machine above it.

use std::sync::Arc;

use ottla_base::time::{Instant, Now};
use ottla_base::tree::BTreeMap;
use ottla_node::quorum::raft::{Quorum, QuorumConfig, ReplicaKey, RequestId};
use ottla_protocol::{ApiKey, Uuid};

use super::ledger::Ledger;
use crate::SimDisk;

/// Where the replicas keep their logs.
pub(crate) const ROOT: &str = "./data";

/// The sender of a request that a simulated Raft replica has yet to answer: another replica or the
/// administrator.
#[derive(Clone, Copy, Debug)]
pub enum Asker {
    /// Another replica, in its incarnation `life`.
    Replica {
        id: i32,
        life: u64,
        correlation: u64,
        api_key: ApiKey,
        version: i16,
        /// The candidate and epoch, if the request asks for a vote.
        vote: Option<(ReplicaKey, i32)>,
    },
    /// The administrator.
    Admin,
}

/// A simulated node's inaccurate clock, with a drift rate and a wall-clock offset.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// The drift, in parts per million.
    pub drift_ppm: i64,
    /// The error of the wall clock, in ms.
    pub wall_off_ms: i64,
}

impl Clock {
    /// Returns this clock's reading at the given world time.
    pub fn now(&self, world_us: u64) -> Now {
        let wall =
            i64::try_from(world_us / 1_000).unwrap_or(0) + 1_700_000_000_000 + self.wall_off_ms;
        Now {
            monotonic: Instant(self.scale(world_us)),
            wall,
        }
    }

    /// Returns how many microseconds this drifting clock counts per simulated second; an exact
    /// clock counts 1,000,000.
    fn rate(&self) -> u128 {
        u128::try_from(1_000_000 + self.drift_ppm).unwrap_or(1_000_000)
    }

    /// Converts a duration in true simulated time to the duration that this drifting clock
    /// measures, both in µs.
    fn scale(&self, world_us: u64) -> u64 {
        u64::try_from(u128::from(world_us) * self.rate() / 1_000_000).unwrap_or(u64::MAX)
    }

    /// Converts a reading of this node's drifting clock to simulation time in µs. The result is the
    /// first time at which the clock shows `instant` or later.
    pub(crate) fn world_us(&self, instant: Instant) -> u64 {
        let world = (u128::from(instant.0) * 1_000_000).div_ceil(self.rate());
        u64::try_from(world).unwrap_or(u64::MAX)
    }
}

/// A simulated machine that runs one Raft replica, with its disk, clock and state machine.
#[derive(Clone, Debug)]
pub struct Node {
    /// `node.id`
    pub id: i32,
    /// The id of the directory that holds the replica's log.
    pub directory_id: Uuid,
    /// The configuration for the next start.
    pub config: Arc<QuorumConfig>,
    pub disk: SimDisk,
    /// The running replica; `None` while it is down.
    pub quorum: Option<Quorum<SimDisk>>,
    /// The incarnation, which rises at each start and each stop.
    pub life: u64,
    pub clock: Clock,
    /// The replica is paused until this world time, in µs.
    pub paused_until_us: u64,
    /// The replica lacks the newest versions of the APIs.
    pub is_old: bool,
    /// The state machine with the records applied so far.
    pub ledger: Ledger,
    /// The senders of the requests that await a response.
    pub askers: BTreeMap<RequestId, Asker>,
    /// The time in µs and the number of the scheduled wake-up event.
    pub wake: Option<(u64, u64)>,
    /// The fatal error that the replica has reported, if any.
    pub failure: Option<String>,
}

impl Node {
    /// Returns the replica's node id and directory id.
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey {
            id: self.id,
            directory_id: self.directory_id,
        }
    }

    /// Returns the newest version of an API that the replica supports.
    pub(crate) fn newest_version(&self, api_key: ApiKey) -> i16 {
        let is_versioned = self.config.static_voters.is_empty();
        let newest = ottla_node::quorum::raft::rpc::VERSIONS
            .iter()
            .find(|(key, ..)| *key == api_key);
        let newest = newest.map_or(0, |(_, _, newest)| *newest);
        match api_key {
            // An old node has no pre-votes. With static voters it has no directory ids either.
            ApiKey::Vote if self.is_old => i16::from(is_versioned),
            ApiKey::BeginQuorumEpoch | ApiKey::EndQuorumEpoch | ApiKey::FetchSnapshot
                if self.is_old =>
            {
                i16::from(is_versioned)
            }
            ApiKey::Fetch if self.is_old => {
                if is_versioned {
                    17
                } else {
                    12
                }
            }
            _ => newest,
        }
    }
}

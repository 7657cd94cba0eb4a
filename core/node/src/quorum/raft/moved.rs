//! The new addresses of voters, which `ottla recover` leaves beside a log.
//!
//! The log names the voters' addresses, and can change only once they have elected a leader. Until
//! then requests go to the addresses in this file.

use std::fmt;

use ottla_log::{LogStore, StoreError};

use super::{Peer, QuorumConfig, QuorumError, VoterSet};
use crate::quorum::join;

/// The instructions that `ottla recover` leaves beside the metadata log for the recovered KRaft
/// quorum. They give the voters' new addresses. They also tell the first elected leader to skip
/// ahead in epochs and producer ids, and which topic settings to change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecoveryInstructions {
    /// The first leader lets epochs and producer ids jump, unless the ids have reached this one.
    pub(crate) producer_id_min: i64,
    /// Each voter at its old address and at its new one.
    pub moves: Vec<(Peer, Peer)>,
    /// The topic, key and value of each setting that the first leader makes with the jump.
    pub settings: Vec<[String; 3]>,
}

impl RecoveryInstructions {
    pub(crate) const FILE: &str = "ottla-moved-voters-v1";

    /// Reads the file of new voter addresses that `ottla recover` leaves in `dir`. Returns an empty
    /// value if there is none.
    pub(crate) fn read<S: LogStore>(store: &mut S, dir: &str) -> Result<Self, QuorumError> {
        let path = join(dir, Self::FILE);
        match store.read(&path) {
            Ok(bytes) => Self::parse(&String::from_utf8_lossy(&bytes)).ok_or_else(|| {
                QuorumError::Broken(format!("{path} is damaged: run ottla recover again"))
            }),
            Err(StoreError::NotFound) => Ok(Self::default()),
            Err(error) => Err(QuorumError::Store(path, error)),
        }
    }

    /// Loads the file in which `ottla recover` lists the Raft voters whose addresses have changed.
    /// If `voters` no longer uses any old address, the file is obsolete: it is deleted and the
    /// result is empty.
    pub(super) fn open<S: LogStore>(
        store: &mut S,
        config: &QuorumConfig,
        voters: &VoterSet,
    ) -> Result<Self, QuorumError> {
        let moved = Self::read(store, &config.dir)?;
        let is_in_log =
            |(old, _): &(Peer, Peer)| voters.peer(old.id, &config.listener).as_ref() == Some(old);
        if !moved.moves.is_empty() && !moved.moves.iter().any(is_in_log) {
            _ = store.remove(&join(&config.dir, Self::FILE));
            return Ok(Self::default());
        }
        Ok(moved)
    }

    /// Returns the peer at its new address if it has moved, and otherwise unchanged.
    pub(super) fn locate(&self, peer: Peer) -> Peer {
        self.moves
            .iter()
            .find(|(old, _)| *old == peer)
            .map_or(peer, |(_, new)| new.clone())
    }

    /// Parses the file in which `ottla recover` leaves changes for the node's next start, or
    /// returns `None` if it is malformed. The first line is the lowest producer id to allocate.
    /// Each further line is a voter's change of address or a topic setting.
    fn parse(text: &str) -> Option<Self> {
        let peer = |id: &str, host: &str, port: &str| {
            Some(Peer {
                id: id.parse().ok()?,
                host: host.into(),
                port: port.parse().ok()?,
            })
        };
        let mut lines = text.lines();
        let mut parsed = Self {
            producer_id_min: lines.next()?.parse().ok()?,
            ..Self::default()
        };

        for line in lines {
            match Vec::from_iter(line.split(' '))[..] {
                [id, old_host, old_port, host, port] => {
                    parsed
                        .moves
                        .push((peer(id, old_host, old_port)?, peer(id, host, port)?));
                }
                [topic, key, value] => parsed.settings.push([topic, key, value].map(str::to_owned)),
                _ => return None,
            }
        }
        Some(parsed)
    }

    /// Formats the topic settings to apply after a recovery, as one `topic key value` line each.
    pub(crate) fn lines_of(settings: &[[String; 3]]) -> String {
        settings
            .iter()
            .map(|setting| setting.join(" ") + "\n")
            .collect()
    }
}

impl fmt::Display for RecoveryInstructions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.producer_id_min)?;
        for (old, new) in &self.moves {
            writeln!(
                f,
                "{} {} {} {} {}",
                old.id, old.host, old.port, new.host, new.port
            )?;
        }
        f.write_str(&Self::lines_of(&self.settings))
    }
}

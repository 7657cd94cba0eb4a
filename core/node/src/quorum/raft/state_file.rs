//! `quorum-state` on disk. Messages that rely on it wait until it is durable.
//!
//! Written beside the file, synced, renamed over it, and the directory synced: a power loss leaves
//! the old text or the new one, so that no vote is forgotten.

use std::io::IoSlice;

use ottla_log::{LogStore, StoreError};

use super::log::SyncTargets;
use super::snapshots::create_empty;
use super::{QuorumConfig, QuorumError, VoterHistory};
use crate::quorum::join;
use crate::quorum::quorum_state::{FILE, QuorumState};

const TEMPORARY_SUFFIX: &str = ".tmp";

/// The writer of the `quorum-state` file, which persists the Raft epoch, leader and vote. Writes
/// are numbered, so that callers can tell when theirs is durable.
#[derive(Clone, Debug)]
pub(super) struct StateFile {
    path: String,
    directories: Vec<String>,
    /// The latest state to write, with the number of its write.
    wanted: Option<(u64, QuorumState)>,
    /// The ids of the voters while they are static.
    static_voters: Vec<i32>,
    number: u64,
    durable: u64,
    step: Step,
}

/// The progress of a durable write of `quorum-state`.
#[derive(Clone, Debug)]
enum Step {
    Idle,
    /// The new text is being synced.
    Syncing {
        token: u64,
        number: u64,
    },
    /// The file is renamed, and its directory is being synced.
    Renamed {
        token: Option<u64>,
        number: u64,
    },
}

impl StateFile {
    /// Reads `quorum-state`. Returns the writer, and the stored state if the file exists.
    pub(crate) fn open<S: LogStore>(
        store: &mut S,
        config: &QuorumConfig,
    ) -> Result<(Self, Option<QuorumState>), QuorumError> {
        let path = join(&config.dir, FILE);
        let failed = |error| QuorumError::Store(path.clone(), error);
        match store.remove(&format!("{path}{TEMPORARY_SUFFIX}")) {
            Ok(()) | Err(StoreError::NotFound) => {}
            Err(error) => return Err(failed(error)),
        }

        let found = match store.read(&path) {
            Ok(bytes) => {
                let broken = |reason| QuorumError::Broken(format!("{path}: {reason}"));
                let text =
                    String::from_utf8(bytes).map_err(|_| broken("it is not text".to_owned()))?;
                Some(QuorumState::parse(&text).map_err(broken)?)
            }
            Err(StoreError::NotFound) => None,
            Err(error) => return Err(failed(error)),
        };

        let mut directories = vec![config.dir.clone()];
        if let Some((parent, _)) = config.dir.rsplit_once('/')
            && !parent.is_empty()
        {
            directories.push(parent.to_owned());
        }

        let file = Self {
            path,
            directories,
            wanted: None,
            static_voters: Vec::new(),
            number: 0,
            durable: 0,
            step: Step::Idle,
        };
        Ok((file, found))
    }

    /// Schedules a write of `quorum-state`.
    pub(crate) fn write(&mut self, state: QuorumState, voters: &VoterHistory) {
        if self
            .wanted
            .as_ref()
            .is_some_and(|(_, wanted)| *wanted == state)
        {
            return;
        }

        // A vote is cast, and a leader is accepted, only while the epoch has none.
        debug_assert!(
            self.wanted
                .as_ref()
                .is_none_or(|(_, before)| is_valid_transition(before, &state)),
            "{state:?} contradicts {:?}",
            self.wanted
        );
        self.number = self.number.saturating_add(1);
        self.wanted = Some((self.number, state));
        self.static_voters = if voters.kraft_version() == 0 {
            voters.last().ids()
        } else {
            Vec::new()
        };
    }

    /// Returns the sequence number of the latest write of the `quorum-state` file. A message that
    /// depends on that write, such as a vote, must wait until [`StateFile::durable`] has reached
    /// this number.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns the sequence number of the latest write of the quorum state that has been synced to
    /// disk.
    pub(crate) fn durable(&self) -> u64 {
        self.durable
    }

    /// Tells whether the latest write is durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable >= self.number
    }

    /// Marks the latest write as durable without syncing it. This is a deliberate bug, which only
    /// simulations enable.
    pub(crate) fn pretend(&mut self) {
        self.durable = self.number;
    }

    /// Takes the next step in atomically replacing the quorum state file, and returns what the
    /// caller must sync, if anything. That is first the newly written temporary file and, after its
    /// rename, the directories. `token` identifies the sync.
    pub(crate) fn plan_sync<S: LogStore>(
        &mut self,
        store: &mut S,
        token: u64,
    ) -> Result<Option<SyncTargets<S>>, QuorumError> {
        if let Step::Renamed {
            token: waiting @ None,
            ..
        } = &mut self.step
        {
            *waiting = Some(token);
            return Ok(Some((Vec::new(), self.directories.clone())));
        }
        let (Step::Idle, Some((number, state))) = (&self.step, &self.wanted) else {
            return Ok(None);
        };
        if *number <= self.durable {
            return Ok(None);
        }

        let temporary = format!("{}{TEMPORARY_SUFFIX}", self.path);
        let file = create_empty(store, &temporary)?;
        let text = match self.static_voters.as_slice() {
            [] => state.to_text(),
            voters => state.to_static_text(voters),
        };
        let written = store.append(&file, &[IoSlice::new(text.as_bytes())]);
        written.map_err(|error| QuorumError::Store(temporary, error))?;

        self.step = Step::Syncing {
            token,
            number: *number,
        };
        Ok(Some((vec![file], Vec::new())))
    }

    /// Advances the atomic replacement of the quorum state file, now that the disk sync `token` has
    /// succeeded. Returns false if the file was not waiting for that sync.
    pub(crate) fn synced<S: LogStore>(
        &mut self,
        store: &mut S,
        token: u64,
    ) -> Result<bool, QuorumError> {
        match self.step {
            Step::Syncing {
                token: waiting,
                number,
            } if waiting == token => {
                let temporary = format!("{}{TEMPORARY_SUFFIX}", self.path);
                let renamed = store.rename(&temporary, &self.path);
                renamed.map_err(|error| QuorumError::Store(self.path.clone(), error))?;
                self.step = Step::Renamed {
                    token: None,
                    number,
                };
                Ok(true)
            }
            Step::Renamed {
                token: Some(waiting),
                number,
            } if waiting == token => {
                self.durable = self.durable.max(number);
                self.step = Step::Idle;
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

/// Tells whether Raft allows the quorum state to change from `before` to `after`. The epoch must
/// not fall, and within an epoch neither the vote nor the leader may switch nodes. Epoch `i32::MAX`
/// allows switching, or a peer could prevent all further elections by jumping to it.
fn is_valid_transition(before: &QuorumState, after: &QuorumState) -> bool {
    let is_kept = |old_id: i32, new_id: i32| old_id == new_id || old_id < 0 || new_id < 0;
    if before.leader_epoch != after.leader_epoch {
        return before.leader_epoch < after.leader_epoch;
    }
    after.leader_epoch == i32::MAX
        || is_kept(before.voted_id, after.voted_id) && is_kept(before.leader_id, after.leader_id)
}

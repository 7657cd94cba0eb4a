//! The share coordinator over one partition of `__share_group_state` (KIP-932).
//!
//! It stores the progress of share groups for the leaders of their partitions, and fences a leader
//! that was replaced. Its log is not compacted: it is cut below the oldest snapshot that is needed.

mod record;
mod state;
mod wire;

use std::sync::Arc;

use ottla_base::time::{Instant, Now};
use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::ErrorCode;

pub(crate) use self::record::ShareRecord;
pub use self::state::{ShareKey, StateBatch, Stored};
pub(crate) use self::state::{ShareState, flattened};
pub(crate) use self::wire::StateApi;
use super::{Action, Coordinator, DecideCx, Decision, ReplayAt, Token, map_write_error};
use crate::config::BrokerConfig;
use crate::metadata::Published;
use crate::request::ApiError;

/// The content of one partition of `__share_group_state`.
pub(crate) type ShareStates = RedBlackTreeMapSync<ShareKey, Stored>;

/// A request to the share coordinator to initialise, read, write or delete one share-partition's
/// state.
#[derive(Clone, Debug)]
pub struct StateRequest {
    pub key: ShareKey,
    pub operation: Operation,
    /// The fields of the state that the operation's request carries.
    pub state: ShareState,
}

/// An operation that the share coordinator performs on one share-partition's stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Begins anew with a state epoch and a start offset.
    Initialize,
    /// Reads for the leader of a leader epoch, and fences earlier ones.
    Read,
    /// Changes the state.
    Write,
    Delete,
    /// Reads for an administrator.
    Summary,
}

/// The share coordinator's result for one share-partition: an error, or success with the state if
/// it was read.
#[derive(Clone, Debug)]
pub struct StateResponse {
    pub key: ShareKey,
    /// The state, if it was read.
    pub outcome: Result<ShareState, ApiError>,
}

impl StateResponse {
    /// Builds the error response for the share-partition `key`.
    pub fn refusal(key: ShareKey, error: ErrorCode) -> Self {
        Self {
            key,
            outcome: Err(ApiError::standard(error)),
        }
    }
}

/// The share coordinator for one partition of `__share_group_state` (KIP-932). It holds only
/// settings and in-memory state; the share-partitions' stored state is in [`ShareStates`].
#[derive(Clone, Debug)]
pub(crate) struct ShareCoordinator {
    /// The cluster metadata, used to check which partitions exist.
    pub published: Arc<Published>,
    updates_per_snapshot: i32,
    prune_interval_ms: i64,
    prune_at: Instant,
    /// The log's end after the last pruning.
    pruned_end: i64,
    /// While pruning: the share-partitions that still need a newer snapshot, or a tombstone.
    stale: Option<Vec<ShareKey>>,
}

type Cx<'a> = DecideCx<'a, ShareStates>;

impl ShareCoordinator {
    pub(crate) fn new(config: &BrokerConfig, published: Arc<Published>) -> Self {
        Self {
            published,
            updates_per_snapshot: config.share_coordinator_snapshot_update_records_per_snapshot,
            prune_interval_ms: config
                .share_coordinator_state_topic_prune_interval_ms
                .into(),
            prune_at: Instant(0),
            pruned_end: 0,
            stale: None,
        }
    }

    /// Returns whether the key's topic partition exists in the cluster metadata.
    fn exists(&self, key: &ShareKey) -> bool {
        self.published
            .image
            .partition(key.partition.topic_id, key.partition.partition)
            .is_some()
    }

    /// Validates a request to initialise, read or write a share-partition's state. The partition
    /// must exist, and the request's epochs must not be older than those in the stored state
    /// `known`.
    fn check(&self, request: &StateRequest, known: Option<&ShareState>) -> Result<(), ApiError> {
        use Operation::{Initialize, Read, Write};
        let invalid = |sentence: &str| Err(ApiError::new(ErrorCode::InvalidRequest, sentence));
        let asked = &request.state;
        match (request.operation, known) {
            _ if request.key.partition.partition < 0 => {
                invalid("The partition id cannot be a negative number.")
            }
            (Read | Write, _) if asked.leader_epoch < 0 => {
                invalid("The leader epoch cannot be a negative number.")
            }
            (Initialize | Write, _) if asked.state_epoch < 0 => {
                invalid("The state epoch cannot be a negative number.")
            }
            (Read, None) => invalid("Read operation on uninitialized share partition not allowed."),
            (Write, None) => {
                invalid("Write operation on uninitialized share partition not allowed.")
            }
            (Read | Write, Some(known)) if asked.leader_epoch < known.leader_epoch => {
                Err(ApiError::standard(ErrorCode::FencedLeaderEpoch))
            }
            (Initialize | Write, Some(known)) if asked.state_epoch < known.state_epoch => {
                Err(ApiError::standard(ErrorCode::FencedStateEpoch))
            }
            _ if !self.exists(&request.key) => {
                Err(ApiError::standard(ErrorCode::UnknownTopicOrPartition))
            }
            _ => Ok(()),
        }
    }

    /// Builds the record that a validated request appends to `__share_group_state`. Returns `None`
    /// if the request changes nothing.
    fn record(
        &self,
        cx: &Cx<'_>,
        request: StateRequest,
        stored: Option<&Stored>,
    ) -> Option<ShareRecord> {
        let StateRequest {
            key,
            operation,
            state,
        } = request;
        // `check` has fenced a replaced leader, and a write from before an administrator's reset.
        debug_assert!(
            operation != Operation::Write
                || stored.is_some_and(|stored| {
                    state.leader_epoch >= stored.state.leader_epoch
                        && state.state_epoch >= stored.state.state_epoch
                }),
            "a fenced write of {key}"
        );

        let (stored, change) = match (operation, stored) {
            // A repeated first initialisation must not undo the progress made since.
            (Operation::Initialize, Some(existing))
                if state.start_offset < 0 && state.state_epoch == existing.state.state_epoch =>
            {
                return None;
            }
            (Operation::Initialize, _) => {
                let delivery_complete_count = if state.start_offset < 0 { -1 } else { 0 };
                let leader_epoch = stored.map_or(0, |stored| stored.state.leader_epoch);
                let state = ShareState {
                    delivery_complete_count,
                    leader_epoch,
                    ..state
                };
                return Some(ShareRecord::snapshot(key, stored, &state, cx.now.wall));
            }
            (Operation::Delete, Some(_)) => return Some(ShareRecord { key, value: None }),
            (Operation::Read, Some(existing))
                if state.leader_epoch > existing.state.leader_epoch =>
            {
                (
                    existing,
                    ShareState {
                        leader_epoch: state.leader_epoch,
                        batches: Vec::new(),
                        ..existing.state
                    },
                )
            }
            (Operation::Write, Some(existing)) => {
                // Writes may overtake each other, and a count belongs to its start offset.
                let progress =
                    |state: &ShareState| (state.start_offset, state.delivery_complete_count);
                let (_, delivery_complete_count) = progress(&state).max(progress(&existing.state));
                (
                    existing,
                    ShareState {
                        leader_epoch: existing.state.leader_epoch,
                        delivery_complete_count,
                        ..state
                    },
                )
            }
            _ => return None,
        };

        // A read raises the leader epoch and a write keeps it, so a fenced leader stays fenced.
        debug_assert!(
            change.leader_epoch >= stored.state.leader_epoch,
            "the leader epoch of {key} falls"
        );
        Some(if stored.updates < self.updates_per_snapshot {
            ShareRecord::update(key, stored, &change)
        } else {
            ShareRecord::snapshot(
                key,
                Some(stored),
                &stored.state.changed(&change),
                cx.now.wall,
            )
        })
    }
}

impl Coordinator for ShareCoordinator {
    type State = ShareStates;
    type Record = ShareRecord;
    type Request = StateRequest;
    type Response = StateResponse;

    fn decide(&mut self, cx: &mut Cx<'_>, token: Token, request: StateRequest) -> Decision<Self> {
        let key = request.key.clone();
        let stored = cx.tip.get(&request.key);
        let known = stored.map(|stored| &stored.state);
        if let Err(error) = self.check(&request, known) {
            return Decision::reply(
                token,
                StateResponse {
                    key,
                    outcome: Err(error),
                },
            );
        }

        let read = if matches!(request.operation, Operation::Read | Operation::Summary) {
            known
        } else {
            None
        };
        let response = StateResponse {
            key,
            outcome: Ok(read.cloned().unwrap_or_default()),
        };
        Decision::write(
            self.record(cx, request, stored).into_iter().collect(),
            token,
            response,
        )
    }

    /// Prunes the log: each call replaces one stale snapshot, and the last deletes the records that
    /// are no longer needed. A log that has not grown gets no new snapshots.
    fn tick(&mut self, cx: &mut Cx<'_>) -> Decision<Self> {
        let mut stale = self.stale.take().unwrap_or_else(|| {
            let is_old = |stored: &Stored| {
                stored.snapshot_offset < self.pruned_end && self.pruned_end < cx.next_offset
            };
            cx.tip
                .iter()
                .filter(|(key, stored)| is_old(stored) || !self.exists(key))
                .map(|(key, _)| key.clone())
                .collect()
        });

        if let Some(key) = stale.pop() {
            self.stale = Some(stale);
            let record = match cx.tip.get(&key) {
                Some(stored) if self.exists(&key) => {
                    ShareRecord::snapshot(key, Some(stored), &stored.state, cx.now.wall)
                }
                _ => ShareRecord { key, value: None },
            };
            return Decision::records(vec![record]);
        }

        self.prune_at = cx.now.monotonic.plus_ms(self.prune_interval_ms);
        self.pruned_end = cx.next_offset;
        let needed = cx.tip.values().map(|stored| stored.snapshot_offset).min();
        Decision::action(Action::DeleteRecordsBelow(needed.unwrap_or(cx.next_offset)))
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.prune_at)
    }

    fn replay(states: &mut ShareStates, at: ReplayAt, record: &ShareRecord) {
        match record.applied(states.get(&record.key), at.offset) {
            Some(stored) => states.insert_mut(record.key.clone(), stored),
            None => {
                states.remove_mut(&record.key);
            }
        }
    }

    fn loaded(&mut self, now: Now, _: &ShareStates) {
        self.prune_at = now.monotonic.plus_ms(self.prune_interval_ms);
    }

    fn append_failed(
        &mut self,
        _: Now,
        error: ErrorCode,
        replies: Vec<(Token, StateResponse)>,
    ) -> Vec<(Token, StateResponse)> {
        let refused = |(token, response): (Token, StateResponse)| {
            (
                token,
                StateResponse::refusal(response.key, map_write_error(error)),
            )
        };
        replies.into_iter().map(refused).collect()
    }
}

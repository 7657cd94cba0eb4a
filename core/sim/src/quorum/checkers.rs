//! Checks a quorum's guarantees after every event.

use bytes::Bytes;
use ottla_base::tree::BTreeMap;
use ottla_node::quorum::raft::{ReplicaKey, Request, Response, RoleName};
use ottla_record::batches;

use super::ledger::Ledger;
use super::node::{Asker, Node};
use super::world::vote_asked;
use crate::agenda::Digest;

/// An invariant that the Raft simulation checks, such as one leader per epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checker {
    /// An epoch has at most one leader.
    OneLeaderPerEpoch,
    /// All replicas agree on the committed batches, byte for byte.
    CommittedPrefixKept,
    /// A replica sends only one vote in an epoch, even across crashes.
    VoteRemembered,
    /// A replica's high watermark never decreases while its process runs.
    HighWatermarkMonotonic,
    /// A leader's high watermark is on the disks of a majority, and no other replica's exceeds what
    /// a leader has committed.
    HighWatermarkOnMajority,
    /// The last record that a leader commits is of its own epoch.
    HighWatermarkOfOwnEpoch,
    /// Records that a replica reported as synced survive a power loss.
    SyncedKept,
    /// A replica fetches from the end of its synced log.
    FetchedFromSynced,
    /// A leader changes the voters only after the previous change is committed.
    OneChangeAtATime,
    /// All state machines have the same state after the same records, snapshots included.
    StatesAgree,
    /// A record that its leader committed in the epoch of its append is still there at the end.
    AcknowledgedKept,
    /// No replica fails on an impossible state.
    NobodyFails,
    /// A replica that has a fault, or recovers from one, does not depose a leader that the others
    /// follow.
    LeaderUndisturbed,
    /// A leader is elected soon after the faults end.
    ElectionEnds,
    /// Soon after the faults end, all replicas have and have applied the whole log.
    Converges,
    /// At the end all logs have the same bytes.
    LogsIdentical,
}

impl Checker {
    /// Every promise.
    pub const ALL: [Self; 16] = [
        Self::OneLeaderPerEpoch,
        Self::CommittedPrefixKept,
        Self::VoteRemembered,
        Self::HighWatermarkMonotonic,
        Self::HighWatermarkOnMajority,
        Self::HighWatermarkOfOwnEpoch,
        Self::SyncedKept,
        Self::FetchedFromSynced,
        Self::OneChangeAtATime,
        Self::StatesAgree,
        Self::AcknowledgedKept,
        Self::NobodyFails,
        Self::LeaderUndisturbed,
        Self::ElectionEnds,
        Self::Converges,
        Self::LogsIdentical,
    ];
}

/// The end offset, epoch and digest of a committed Raft batch, kept for the simulation's invariant
/// checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CommittedBatch {
    next_offset: i64,
    epoch: i32,
    digest: u64,
}

/// The invariant checkers of the Raft simulation, with the leaders, votes and commits that they
/// have seen and the violations found.
#[derive(Clone, Debug, Default)]
pub struct Checkers {
    /// Broken promises.
    pub violations: Vec<(Checker, String)>,
    /// How often each checker had something to check.
    pub exercised: BTreeMap<Checker, u64>,
    /// The leader of each epoch, with its incarnation.
    leaders: BTreeMap<i32, (ReplicaKey, u64)>,
    /// The committed batches, by base offset.
    committed: BTreeMap<i64, CommittedBatch>,
    /// Digests of the state machine, by the offset up to which it has applied the log.
    states: BTreeMap<i64, u64>,
    /// The candidate that each replica voted for in each epoch.
    votes: BTreeMap<(ReplicaKey, i32), ReplicaKey>,
    /// The newest epoch in which a replica has voted.
    newest_votes: BTreeMap<ReplicaKey, i32>,
    /// The high watermark of each node, by node id and incarnation.
    high_watermarks: BTreeMap<(i32, u64), i64>,
    /// The largest high watermark of any leader.
    committed_up_to: i64,
    /// The synced offsets of replicas that are down.
    synced: BTreeMap<ReplicaKey, i64>,
}

/// Tells whether two keys identify the same Raft replica. A key from an old request version has no
/// directory id, and matches by node id alone.
fn is_same_replica(one: ReplicaKey, other: ReplicaKey) -> bool {
    one.stands_for(other) || other.stands_for(one)
}

impl Checkers {
    /// Records one check of the Raft invariant `checker`. If `is_kept` is false, also records a
    /// violation with the message from `sentence`.
    pub fn check(&mut self, checker: Checker, is_kept: bool, sentence: impl FnOnce() -> String) {
        *self.exercised.entry(checker).or_default() += 1;
        if !is_kept {
            self.violations.push((checker, sentence()));
        }
    }

    /// Records an invariant violation because the Raft replica `id` has failed with the internal
    /// error `reason`.
    pub fn failed(&mut self, id: i32, reason: &str) {
        self.check(Checker::NobodyFails, false, || format!("{id}: {reason}"));
    }

    /// Checks that replica `id`, if it leads, is the only leader of its epoch and has at most one
    /// uncommitted voter change. Increments the `elections` counter the first time that an epoch's
    /// leader is seen.
    pub fn look(&mut self, nodes: &BTreeMap<i32, Node>, id: i32, elections: &mut u64) {
        let Some(node) = nodes.get(&id) else { return };
        let Some(quorum) = &node.quorum else { return };
        // A leader has no visible effect until it has persisted its leadership.
        if quorum.role() != RoleName::Leader || !quorum.is_remembered() {
            return;
        }

        let epoch = quorum.epoch();
        let leader = (node.key(), node.life);
        if let Some(before) = self.leaders.get(&epoch).copied() {
            self.check(Checker::OneLeaderPerEpoch, before == leader, || {
                format!("{leader:?} leads in epoch {epoch}, and {before:?} has")
            });
        } else {
            *elections += 1;
            self.leaders.insert(epoch, leader);
        }

        // An epoch's opening records may update the leader's own voter entry.
        let begun = quorum.epoch_start_offset().unwrap_or(0) + 3;
        let from = quorum.high_watermark().unwrap_or(0).max(begun);
        let open = quorum.log().voters().offsets_from(from).count();
        if open > 0 {
            self.check(Checker::OneChangeAtATime, open == 1, || {
                format!("{id}: {open} sets of voters are not committed, from offset {from} on")
            });
        }
    }

    /// Checks Raft's invariants on a request that replica `id` sends. A Vote request counts as the
    /// sender's vote for itself in that epoch. A Fetch must not start beyond the offset that the
    /// sender has synced to disk.
    pub fn sent(&mut self, nodes: &BTreeMap<i32, Node>, id: i32, request: &Request) {
        let Some(node) = nodes.get(&id) else { return };
        if let Some((candidate, epoch)) = vote_asked(request) {
            self.record_vote(node.key(), epoch, candidate);
        }
        if let (Request::Fetch(fetch), Some(quorum)) = (request, &node.quorum)
            && let Some(asked) = fetch
                .topics
                .first()
                .and_then(|topic| topic.partitions.first())
        {
            let synced = quorum.log().synced_offset();
            self.check(
                Checker::FetchedFromSynced,
                asked.fetch_offset <= synced,
                || {
                    format!(
                        "{id} fetches from {}, and what is on its disk ends at {synced}",
                        asked.fetch_offset
                    )
                },
            );
        }
    }

    /// Records, for the election checks, the vote that replica `key` grants to the candidate
    /// `asker` in `response`. Other responses are ignored.
    pub(crate) fn replied(
        &mut self,
        _: i32,
        key: Option<ReplicaKey>,
        asker: &Asker,
        response: &Response,
    ) {
        let (
            Response::Vote(response),
            Asker::Replica {
                vote: Some((candidate, epoch)),
                ..
            },
        ) = (response, asker)
        else {
            return;
        };

        let granted = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|asked| asked.vote_granted);
        if granted && let Some(key) = key {
            self.record_vote(key, *epoch, *candidate);
        }
    }

    /// Records a vote, and checks that the voter has backed no other candidate in the epoch.
    fn record_vote(&mut self, voter: ReplicaKey, epoch: i32, candidate: ReplicaKey) {
        let before = *self.votes.entry((voter, epoch)).or_insert(candidate);
        let newest = self.newest_votes.entry(voter).or_insert(epoch);
        *newest = epoch.max(*newest);
        self.check(Checker::VoteRemembered, is_same_replica(before, candidate), || {
            format!("{voter:?} votes for {candidate:?} in epoch {epoch}, and has voted for {before:?}")
        });
    }

    /// Records the offset up to which replica `id` has synced its log to disk, for later checks.
    /// Call it just before the replica stops.
    pub fn stopped(&mut self, nodes: &BTreeMap<i32, Node>, id: i32) {
        let Some(node) = nodes.get(&id) else { return };
        if let Some(quorum) = &node.quorum {
            self.synced.insert(node.key(), quorum.log().synced_offset());
        }
    }

    /// Checks that a restarted Raft replica has kept its synced log and its last vote.
    pub fn started(&mut self, nodes: &BTreeMap<i32, Node>, id: i32) {
        let Some(node) = nodes.get(&id) else { return };
        let Some(quorum) = &node.quorum else { return };
        let key = node.key();
        if let Some(synced) = self.synced.get(&key).copied() {
            let end_offset = quorum.log().end_offset();
            self.check(Checker::SyncedKept, end_offset >= synced, || {
                format!(
                    "{id} comes back with a log up to {end_offset}, and {synced} was on its disk"
                )
            });
        }

        if let Some(epoch) = self.newest_votes.get(&key).copied() {
            let voted = self.votes.get(&(key, epoch)).copied();
            let has_led = quorum.leader_id() == Some(id);
            let remembers = quorum.epoch() > epoch
                || (quorum.epoch() == epoch
                    && (quorum
                        .voted()
                        .zip(voted)
                        .is_some_and(|(now, then)| is_same_replica(now, then))
                        || has_led));
            self.check(Checker::VoteRemembered, remembers, || {
                format!(
                    "{id} has voted for {voted:?} in epoch {epoch}, and comes back in epoch {} with {:?}",
                    quorum.epoch(),
                    quorum.voted()
                )
            });
        }

        let ledger = node.ledger.clone();
        if ledger.next_offset > 0 {
            self.installed(id, &ledger);
        }
    }

    /// Checks that a replica's new high watermark has not moved back, and covers only records that
    /// a majority has.
    pub fn high_watermark(&mut self, nodes: &BTreeMap<i32, Node>, id: i32, high_watermark: i64) {
        let Some(node) = nodes.get(&id) else { return };
        let Some(quorum) = &node.quorum else { return };
        let before = self.high_watermarks.insert((id, node.life), high_watermark);
        if let Some(before) = before {
            self.check(
                Checker::HighWatermarkMonotonic,
                before <= high_watermark,
                || format!("the high watermark of {id} went from {before} to {high_watermark}"),
            );
        }

        // A leader that has committed its own removal has resigned by now.
        if !matches!(quorum.role(), RoleName::Leader | RoleName::Resigned) {
            let known = self.committed_up_to;
            self.check(Checker::HighWatermarkOnMajority, high_watermark <= known, || {
                format!("{id} takes {high_watermark} for committed, and no leader has more than {known}")
            });
            return;
        }

        let have = |key: ReplicaKey| {
            let live = nodes.get(&key.id).filter(|node| key.stands_for(node.key()));
            let log = live.and_then(|node| Some(node.quorum.as_ref()?.log()));
            // A freshly opened log does not know its synced offset yet.
            let known = log
                .filter(|log| log.is_synced())
                .map(|log| log.synced_offset());
            let before = || {
                self.synced
                    .iter()
                    .find(|(dead, _)| key.stands_for(**dead))
                    .map(|(_, synced)| *synced)
            };
            known.unwrap_or_else(|| {
                before()
                    .max(log.map(|log| log.synced_offset()))
                    .unwrap_or(0)
            })
        };

        let voters = quorum.voters();
        let keys = voters.iter().map(|voter| ReplicaKey {
            id: voter.id,
            directory_id: voter.directory_id,
        });
        let count = keys.filter(|key| have(*key) >= high_watermark).count();
        let needed = voters.majority();
        let of = voters.ids();
        self.check(Checker::HighWatermarkOnMajority, count >= needed, || {
            format!("{id} takes {high_watermark} for committed, which {count} of {of:?} have on their disks")
        });
        self.committed_up_to = self.committed_up_to.max(high_watermark);

        let epoch = quorum.log().snapshot_id(high_watermark).map(|id| id.epoch);
        let own = quorum.epoch();
        self.check(Checker::HighWatermarkOfOwnEpoch, epoch == Some(own), || {
            format!(
                "{id} leads in epoch {own} and commits up to {high_watermark}, which is of epoch {epoch:?}"
            )
        });
    }

    /// Applies committed batches to a replica's state machine, `ledger`. Checks that each batch and
    /// the resulting state equal those of other replicas at that offset.
    pub fn committed(&mut self, id: i32, ledger: &mut Ledger, bytes: &Bytes) {
        for batch in batches(bytes).map_while(Result::ok) {
            if batch.base_offset < ledger.next_offset {
                continue;
            }

            self.check_committed_batch(id, &batch);
            ledger.apply(batch.bytes());
            let offset = ledger.next_offset;
            let state = ledger.digest();
            if let Some(before) = self.states.get(&offset).copied() {
                self.check(Checker::StatesAgree, before == state, || {
                    format!("the state of {id} at {offset} is another one than elsewhere")
                });
            } else {
                self.states.insert(offset, state);
            }
        }
    }

    /// Checks that a committed batch equals the first one seen at its offset on any replica.
    fn check_committed_batch(&mut self, id: i32, batch: &ottla_record::Batch) {
        let committed = CommittedBatch {
            next_offset: batch.next_offset(),
            epoch: batch.partition_leader_epoch,
            digest: Digest::of(batch.bytes()),
        };
        if let Some(before) = self.committed.get(&batch.base_offset).copied() {
            self.check(Checker::CommittedPrefixKept, before == committed, || {
                format!(
                    "{id} has {committed:?} at {}, and elsewhere it is {before:?}",
                    batch.base_offset
                )
            });
        } else {
            self.committed.insert(batch.base_offset, committed);
        }
    }

    /// Checks that `ledger`, the state that replica `id` has loaded from a Raft snapshot, equals
    /// the state recorded earlier for the same offset.
    pub fn installed(&mut self, id: i32, ledger: &Ledger) {
        let offset = ledger.next_offset;
        let state = ledger.digest();
        let known = self.states.get(&offset).copied();
        self.check(Checker::StatesAgree, known == Some(state), || {
            format!("{id} begins with a snapshot at {offset} that nobody could have taken")
        });
    }

    /// Checks that an acknowledged append is committed at its offset, in its epoch.
    pub fn acknowledged(&mut self, epoch: i32, offset: i64) {
        let found = self.committed.get(&offset).map(|committed| committed.epoch);
        self.check(Checker::AcknowledgedKept, found == Some(epoch), || {
            format!("{offset} was acknowledged in epoch {epoch}, and is {found:?}")
        });
    }

    /// Checks that `bytes`, the log of Raft replica `id`, holds the same batches as the quorum has
    /// committed at those offsets.
    pub(crate) fn log_is(&mut self, id: i32, bytes: &Bytes) {
        for batch in batches(bytes).map_while(Result::ok) {
            let found = self
                .committed
                .get(&batch.base_offset)
                .map(|committed| committed.digest);
            let own = Digest::of(batch.bytes());
            self.check(Checker::LogsIdentical, found == Some(own), || {
                format!(
                    "the log of {id} has other bytes at {} than others have",
                    batch.base_offset
                )
            });
        }
    }
}

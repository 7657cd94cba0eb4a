//! Following: fetching the leader's records, truncating divergent ones, and fetching a snapshot if
//! needed.

use std::io::IoSlice;

use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::messages::{FetchResponse, FetchSnapshotResponse};
use ottla_protocol::{Bytes, ErrorCode};
use ottla_record::batches;

use super::log::{PART_SUFFIX, Validity};
use super::peers::Peer;
use super::role::{Follower, Role};
use super::rpc::{Request, fetch, fetch_snapshot, voters as voters_rpc};
use super::snapshots::{PendingSnapshot, SnapshotOrigin, create_empty};
use super::voters::key_of;
use super::{Quorum, QuorumCx, QuorumError};
use crate::quorum::checkpoint::SnapshotId;
use crate::quorum::control::{self, Control};
use crate::quorum::join;

/// The consecutive failed connections to the leader that a follower tolerates.
const REFUSALS_MAX: u8 = 1;
/// The gap between the candidacies of voters that lost their leader, ms. Simultaneous candidates
/// split the vote and then wait for `controller.quorum.election.timeout.ms`.
const TURN_MS: i64 = 50;
/// The longest time that the leader may hold a fetch while it has nothing new, ms.
const FETCH_WAIT_MAX_MS: i32 = 500;

/// A snapshot that is being fetched from the leader.
#[derive(Clone, Debug)]
pub(super) struct Download<F> {
    pub id: SnapshotId,
    pub file: F,
    /// The number of bytes received so far.
    pub position: i64,
}

impl<S: LogStore> Quorum<S> {
    /// Does a Raft follower's due work: sends its next request to the leader, or starts a pre-vote
    /// if it is time for an election. Returns true if the replica's role has changed.
    pub(super) fn poll_follower(&mut self, cx: &mut QuorumCx<'_, S>) -> bool {
        let now = cx.now.monotonic;
        let Role::Follower(role) = &self.role else {
            return false;
        };
        let is_its_turn = role.stands_at.is_some_and(|at| at <= now);
        if self.may_be_candidate() && (role.fetch_timeout_at <= now || is_its_turn) {
            self.become_prospective(cx);
            return true;
        }
        if role.update_voter_at <= now && self.maybe_update_membership(cx) {
            return false;
        }
        self.fetch(cx);
        false
    }

    /// Counts a failed connection to `peer` if it is the leader, to start an election early. After
    /// two failures in a row the leader is presumed dead, and this voter schedules its pre-vote.
    /// Voters with higher ids wait longer, so that they do not compete.
    pub(super) fn record_connection_failure(&mut self, now: Instant, peer: i32) {
        let may_stand_early = self.config.fast_election && self.is_voter();
        let own = self.config.node_id;
        let voters = self.voters().ids();
        let Role::Follower(role) = &mut self.role else {
            return;
        };
        if role.leader_id != peer || !may_stand_early {
            return;
        }

        role.refusals = role.refusals.saturating_add(1);
        if role.refusals > REFUSALS_MAX && role.stands_at.is_none() {
            let goes_first = |id: &i32| *id < own && *id != peer;
            let ahead = voters.into_iter().filter(goes_first).count();
            let turns = i64::try_from(ahead).unwrap_or(i64::MAX);
            role.stands_at = Some(now.plus_ms(turns.saturating_mul(TURN_MS)));
        }
    }

    /// Returns when a follower must next act. That is the earliest of its fetch timeout, its turn
    /// to stand for election, and its next check that its entry in the voter set is current.
    pub(super) fn follower_deadline(&self, role: &Follower, now: Instant) -> Option<Instant> {
        let fetch = self.may_be_candidate().then_some(role.fetch_timeout_at);
        let update = (role.update_voter_at > now).then_some(role.update_voter_at);
        fetch.into_iter().chain(update).chain(role.stands_at).min()
    }

    /// Asks the leader to update this replica's entry in the voter set if it is outdated, or to
    /// make it a voter if auto-join is on. Returns true if a request was sent.
    fn maybe_update_membership(&mut self, cx: &mut QuorumCx<'_, S>) -> bool {
        let now = cx.now.monotonic;
        let next_check_at = now.plus_ms(self.config.fetch_timeout_ms);
        let has_versions = self.kraft_version() > 0;
        let own = self.as_voter();
        let voters = self.voters().clone();
        let Role::Follower(role) = &mut self.role else {
            return false;
        };
        let Some(leader) = Peer::leader(role.leader_id, &role.endpoints, &self.config) else {
            return false;
        };

        let request = if voters.is_voter(key_of(&own)) {
            let is_outdated = if has_versions {
                voters.is_outdated(&own)
            } else {
                !role.is_update_accepted
            };
            is_outdated.then(|| {
                Request::UpdateRaftVoter(voters_rpc::update_request(&self.config, self.epoch, &own))
            })
        } else if has_versions && self.config.auto_join {
            // An entry with this id and an earlier disk has to be removed first.
            Some(match voters.get(own.id) {
                Some(old) => {
                    Request::RemoveRaftVoter(voters_rpc::remove_request(&self.config, key_of(old)))
                }
                None => Request::AddRaftVoter(voters_rpc::add_request(&self.config)),
            })
        } else {
            None
        };

        let Some(request) = request else {
            role.update_voter_at = next_check_at;
            return false;
        };
        if self.links.any_in_flight(now) || !self.links.is_ready(leader.id, now) {
            return false;
        }

        role.update_voter_at = next_check_at;
        self.send(cx, leader, request);
        true
    }

    /// Fetches from the leader. If it does not answer, fetches from any peer to find the current
    /// one.
    fn fetch(&mut self, cx: &mut QuorumCx<'_, S>) {
        let now = cx.now.monotonic;
        let Role::Follower(role) = &self.role else {
            return;
        };
        let Some(leader) = Peer::leader(role.leader_id, &role.endpoints, &self.config) else {
            return self.fetch_from_anybody(cx);
        };

        if self.links.has_timed_out(leader.id, now) {
            self.links.reset(leader.id);
            self.fetch_from_anybody(cx);
        } else if self.links.is_backing_off(leader.id, now) {
            self.fetch_from_anybody(cx);
        } else if !self.links.any_in_flight(now) && self.may_fetch(cx) {
            let request = match &self.download {
                Some(download) => self.fetch_snapshot_request(download),
                None => self.fetch_request(),
            };
            self.send(cx, leader, request);
        }
    }

    /// Tells whether this follower may send its next Fetch. It must wait until its log is synced,
    /// because the leader counts the fetch offset as durable. It must also wait while it is
    /// installing a snapshot.
    fn may_fetch(&self, cx: &QuorumCx<'_, S>) -> bool {
        let is_synced = self.log.is_synced() || cx.planted.is(Mutation::FetchBeforeSync);
        is_synced && !self.is_installing()
    }

    /// Sends a Fetch to a random ready peer to discover the leader, unless a request is in flight.
    pub(super) fn fetch_from_anybody(&mut self, cx: &mut QuorumCx<'_, S>) {
        let now = cx.now.monotonic;
        if !self.may_fetch(cx) || self.links.any_in_flight(now) {
            return;
        }

        let mut ready: Vec<Peer> = self
            .discovery_peers()
            .into_iter()
            .filter(|peer| self.links.is_ready(peer.id, now))
            .collect();
        if ready.is_empty() {
            return;
        }

        let chosen = self.rng.below(u64::try_from(ready.len()).unwrap_or(1));
        let peer = ready.swap_remove(usize::try_from(chosen).unwrap_or(0));
        let request = self.fetch_request();
        self.send(cx, peer, request);
    }

    /// Builds the Raft Fetch request for the records after the end of this replica's log.
    fn fetch_request(&self) -> Request {
        let fetch = fetch::Fetch {
            replica: self.key(),
            epoch: self.epoch,
            offset: self.log.end_offset(),
            last_epoch: self.log.last_epoch(),
            high_watermark: self.high_watermark.unwrap_or(-1),
            max_wait_ms: FETCH_WAIT_MAX_MS,
            max_bytes: self.config.fetch_max_bytes,
        };
        Request::Fetch(fetch::request(&self.config, &fetch))
    }

    /// Builds the request for the next chunk of the snapshot that is being downloaded.
    fn fetch_snapshot_request(&self, download: &Download<S::File>) -> Request {
        let fetch = fetch_snapshot::FetchSnapshot {
            replica: self.key(),
            epoch: self.epoch,
            id: download.id,
            position: download.position,
            max_bytes: self.config.fetch_snapshot_max_bytes,
        };
        Request::FetchSnapshot(fetch_snapshot::request(&self.config, &fetch))
    }

    /// Appends, truncates or starts a snapshot download, as the leader's response says. Returns
    /// `false` if the fetch failed and a backoff is needed.
    pub(super) fn handle_fetch_response(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        response: &FetchResponse,
    ) -> Result<bool, QuorumError> {
        let Ok(fetched) = fetch::read_response(&self.config, response) else {
            return Ok(false);
        };
        if let Some(succeeded) = self.handle_common_response(cx, &fetched.answer) {
            return Ok(succeeded);
        }

        let is_follower = matches!(self.role, Role::Follower(_));
        if fetched.answer.error != ErrorCode::None || !is_follower {
            return Ok(false);
        }

        match fetched.validity {
            Validity::Diverging { epoch, end_offset } => {
                self.check_truncation(end_offset)?;
                if !cx.planted.is(Mutation::TruncationForgotten) {
                    self.log
                        .truncate_to_end_of(cx.store, cx.now, epoch, end_offset)?;
                }
            }
            Validity::Snapshot(id) => {
                if id.epoch < 0 || id.end_offset < 0 {
                    return Ok(false);
                }
                self.begin_download(cx, id)?;
            }
            Validity::Valid => {
                if !fetched.records.is_empty() {
                    self.check_leader_lists_self(&fetched.records)?;
                    self.log
                        .append_as_follower(cx.store, cx.now, self.epoch, &fetched.records)?;
                }
                if fetched.high_watermark >= 0 {
                    self.advance_high_watermark(cx, fetched.high_watermark);
                }
            }
        }
        self.heard_from_leader(cx);
        Ok(true)
    }

    /// Fails if a truncation to `end_offset` would remove committed records.
    fn check_truncation(&self, end_offset: i64) -> Result<(), QuorumError> {
        if self.high_watermark > Some(end_offset) {
            return Err(QuorumError::Broken(format!(
                "the leader of epoch {} asks for a truncation to offset {end_offset}, below the high watermark {:?}",
                self.epoch, self.high_watermark
            )));
        }

        if end_offset < self.committed_before {
            return Err(QuorumError::Broken(format!(
                "the controllers lack metadata that was committed: their log parts from {0} at offset \
                 {end_offset}. Start them with their earlier disks. If those are gone for good, \
                 move {0} to a safe place, since it may be the last copy: the partitions of unknown topics are then set aside",
                self.config.dir
            )));
        }
        Ok(())
    }

    /// Fails if this replica is a voter according to its own `controller.quorum.voters`, but not
    /// according to the leader's fetched `records`. Several replicas that wrongly think themselves
    /// voters could elect a second leader.
    fn check_leader_lists_self(&self, records: &Bytes) -> Result<(), QuorumError> {
        if self.kraft_version() > 0 || !self.is_voter() {
            return Ok(());
        }

        let mut leaders_voters = None;
        for batch in batches(records).map_while(Result::ok) {
            // A voter set in the log overrides the setting.
            let controls = control::read(batch.view()).unwrap_or_default();
            if controls
                .iter()
                .any(|record| matches!(record, Control::Voters(_)))
            {
                return Ok(());
            }
            if leaders_voters.is_none() && batch.header().partition_leader_epoch == self.epoch {
                leaders_voters = control::voters_of_leader(batch.view());
            }
        }

        match leaders_voters.filter(|ids| !ids.contains(&self.config.node_id)) {
            None => Ok(()),
            Some(ids) => Err(QuorumError::Broken(format!(
                "controller.quorum.voters has {:?}, but the voters of the cluster are {ids:?}. To add a controller, \
                 run kafka-features upgrade --feature kraft.version=1, list the controllers in \
                 controller.quorum.bootstrap.servers instead, and use kafka-metadata-quorum add-controller",
                self.voters().ids()
            ))),
        }
    }

    /// Resets a follower's fetch timeout and cancels any planned candidacy.
    fn heard_from_leader(&mut self, cx: &QuorumCx<'_, S>) {
        let timeout = cx.now.monotonic.plus_ms(self.config.fetch_timeout_ms);
        if let Role::Follower(role) = &mut self.role {
            role.fetch_timeout_at = timeout;
            role.has_fetched = true;
            role.refusals = 0;
            role.stands_at = None;
        }
    }

    // Snapshots.

    /// Returns the path of the temporary file for an incomplete snapshot.
    pub(super) fn part_path(&self, id: SnapshotId) -> String {
        let name = format!("{}{PART_SUFFIX}", id.file_name());
        join(&self.config.dir, &name)
    }

    /// Starts downloading the leader's snapshot `id` by creating its temporary file, unless this
    /// replica has it already or is writing a snapshot.
    fn begin_download(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        id: SnapshotId,
    ) -> Result<(), QuorumError> {
        if self.log.snapshots().contains(&id) || self.writing.is_some() {
            return Ok(());
        }

        let file = create_empty(cx.store, &self.part_path(id))?;
        self.download = Some(Download {
            id,
            file,
            position: 0,
        });
        Ok(())
    }

    /// Cancels any download of a snapshot from the leader, and removes its temporary file.
    pub(super) fn drop_download(&mut self, cx: &mut QuorumCx<'_, S>) {
        if let Some(download) = self.download.take() {
            // A file that cannot be removed now is removed at the next start.
            _ = cx.store.remove(&self.part_path(download.id));
        }
    }

    /// Appends a chunk to the snapshot being downloaded. Returns `false` if the request failed and
    /// a backoff is needed.
    pub(super) fn handle_fetch_snapshot_response(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        response: &FetchSnapshotResponse,
    ) -> Result<bool, QuorumError> {
        let Ok(fetched) = fetch_snapshot::read_response(&self.config, response) else {
            return Ok(false);
        };
        if let Some(succeeded) = self.handle_common_response(cx, &fetched.answer) {
            return Ok(succeeded);
        }
        if !matches!(self.role, Role::Follower(_)) {
            return Ok(false);
        }

        let error = fetched.answer.error;
        if error == ErrorCode::SnapshotNotFound || fetched.id.end_offset < 0 || fetched.id.epoch < 0
        {
            // The leader has a newer snapshot by now.
            self.drop_download(cx);
            self.heard_from_leader(cx);
            return Ok(true);
        }

        let Some(download) = &mut self.download else {
            return Ok(false);
        };
        if error != ErrorCode::None
            || fetched.id != download.id
            || fetched.position != download.position
        {
            return Ok(false);
        }

        let path = join(&self.config.dir, &download.id.file_name());
        let written = cx
            .store
            .append(&download.file, &[IoSlice::new(&fetched.bytes)]);
        written.map_err(|error| QuorumError::Store(path, error))?;

        let bytes = i64::try_from(fetched.bytes.len()).unwrap_or(i64::MAX);
        download.position = download.position.saturating_add(bytes);
        if download.position >= fetched.size
            && let Some(download) = self.download.take()
        {
            let snapshot =
                PendingSnapshot::new(download.id, download.file, SnapshotOrigin::Fetched);
            self.writing = Some(snapshot);
        }
        self.heard_from_leader(cx);
        Ok(true)
    }
}

//! The two recoveries of a quorum: all voters at new addresses, or some voters given up.

use ottla_base::rng::Rng;
use ottla_base::time::Now;
use ottla_log::LogStore;
use ottla_record::Compressors;

use super::topics::Draft;
use super::{Bucket, Plan, Step, Survey, folders, join_names, push_list_sentence};
use crate::metadata::recovered::{EPOCH_JUMP, ID_JUMP, RecoveryOutcome, epoch_jump_records};
use crate::quorum::checkpoint::Checkpoint;
use crate::quorum::format::host_and_port;
use crate::quorum::raft::{Peer, RecoveryInstructions};
use crate::quorum::{
    QuorumState, SnapshotId, Voter, bootstrap_servers, join, metadata_dir, quorum_state,
};
use crate::zookeeper::log_format as znodes;

impl Survey<'_> {
    /// Tells whether this controller's configured address differs from the one recorded in its
    /// metadata log. Always false for a sole voter, which no other voter has to reach.
    pub fn has_moved(&self) -> bool {
        if self.stored.voters.is_none() {
            return false;
        }

        let own = address(&self.own);
        match self.voters.get(self.own.id) {
            Some(stored) => self.voters.len() > 1 && address(stored) != own,
            // A controller without a vote has its address only in its registration.
            None => self
                .image()
                .controllers()
                .filter(|node| node.id == self.own.id)
                .zip(own)
                .any(|(node, own)| {
                    !node
                        .endpoints
                        .iter()
                        .any(|endpoint| endpoint.host == own.host && endpoint.port == own.port)
                }),
        }
    }

    /// Tells whether the bootstrap servers give another voter a new address. They count only if
    /// they list all voters, this one as its log does: otherwise they may be aliases, or outdated.
    pub fn have_others_moved(&self) -> bool {
        let servers = bootstrap_servers(self.config);
        let is_listed = |voter: &Voter| {
            address(voter).is_some_and(|peer| servers.contains(&(peer.host, peer.port)))
        };
        self.stored.voters.is_some()
            && servers.len() == self.voters.len()
            && self.voters.get(self.own.id).is_some_and(is_listed)
            && !self.voters.iter().all(is_listed)
    }

    /// Plans the recovery of a quorum whose voters' addresses have changed. The new addresses come
    /// from `listed` (the `--voters` option), or else from the bootstrap servers, paired with the
    /// voters in id order. No log is changed, so the next leader will have all committed records.
    pub fn move_voters<S: LogStore>(
        &self,
        store: &mut S,
        listed: Option<&str>,
    ) -> Result<Plan, String> {
        if self.stored.voters.is_none() {
            return Err(
                "this quorum is static: write its new addresses into controller.quorum.voters"
                    .into(),
            );
        }

        let ids = self.voters.ids();
        let servers = bootstrap_servers(self.config);
        let mut peers: Vec<Peer> = match listed {
            Some(list) => list
                .split(',')
                .map(|entry| {
                    parse_voter(entry)
                        .ok_or_else(|| format!("--voters: {entry} is not ID@HOST:PORT"))
                })
                .collect::<Result<_, _>>()?,
            None if servers.len() == ids.len() => ids
                .iter()
                .zip(servers)
                .map(|(&id, (host, port))| Peer { id, host, port })
                .collect(),
            None => Vec::new(),
        };

        peers.sort_by_key(|peer| peer.id);
        let own = address(&self.own).ok_or("this node has no controller listener")?;
        if !peers.iter().map(|peer| &peer.id).eq(&ids)
            || ids.contains(&own.id) && !peers.contains(&own)
        {
            return Err(format!(
                "this node is now at {}@{}:{}. If all voters ({}) have moved, name each in --voters ID@HOST:PORT,... If the others are gone, name them in --lost",
                own.id,
                own.host,
                own.port,
                join_names(ids)
            ));
        }

        let moves = Vec::from_iter(
            self.voters
                .iter()
                .filter_map(address)
                .zip(peers)
                .filter(|(old, new)| old != new),
        );
        let mut plan = self.describe();
        if moves.is_empty() {
            return Ok(plan);
        }

        for (old, new) in &moves {
            plan.actions.push(format!(
                "Reach voter {} at {}:{} instead of {}:{}.",
                old.id, new.host, new.port, old.host, old.port
            ));
        }

        self.plan_moved_voters(store, moves, &mut plan)?;
        plan.afterwards
            .push("Never start the nodes at the old addresses again.".into());
        Ok(plan)
    }

    /// Plans the recovery after all nodes have been restored from a backup at their old addresses.
    pub fn restore_voters<S: LogStore>(&self, store: &mut S) -> Result<Plan, String> {
        let mut plan = self.give_up_replicas();
        let earlier =
            RecoveryInstructions::read(store, &metadata_dir(self.config)).unwrap_or_default();
        self.plan_moved_voters(store, earlier.moves, &mut plan)
            .map(|()| plan)
    }

    /// Extends the recovery `plan` to save the voters' new addresses in a file in each quorum
    /// directory. The file also makes the first leader advance partition epochs and producer ids by
    /// a large margin, since clients may have seen later ones than the surviving metadata has.
    fn plan_moved_voters<S: LogStore>(
        &self,
        store: &mut S,
        moves: Vec<(Peer, Peer)>,
        plan: &mut Plan,
    ) -> Result<(), String> {
        plan.actions
            .push("Let epochs and producer ids jump ahead at the first election.".into());
        plan.losses.push("If these files are a backup: all that was written after it, even if the store has it, and the local records that the backup's retention deletes.".into());
        plan.afterwards
            .push("Run this command on every voter, and then start them together.".into());

        let moved = RecoveryInstructions {
            producer_id_min: self.image().next_producer_id.unwrap_or(0) + ID_JUMP / 2,
            moves,
            settings: Vec::new(),
        };
        for dir in self.quorum_dirs(store)? {
            plan.steps.push(Step::Write(
                join(&dir, RecoveryInstructions::FILE),
                moved.to_string().into(),
            ));
        }
        Ok(())
    }

    /// Plans the recovery of a quorum whose `lost` nodes are gone, by a metadata snapshot with
    /// this node and the other survivors as voters. Its epoch and offset are far beyond the log's.
    /// It therefore replaces this node's log at the next start, and the log of any node that
    /// fetches from this one.
    pub fn drop_voters<S: LogStore>(
        &self,
        store: &mut S,
        now: Now,
        rng: &mut Rng,
        lost: &[i32],
        bucket: Option<&Bucket<'_>>,
    ) -> Result<Plan, String> {
        self.check_lost(lost)?;
        let dirs = self.quorum_dirs(store)?;
        let mut draft = Draft::new(self)?;
        draft
            .plan
            .steps
            .extend(dirs.iter().cloned().map(Step::Keep));
        let others = self.voters.iter();
        let others = others.filter(|voter| voter.id != self.own.id && !lost.contains(&voter.id));
        let mut voters = Vec::from_iter(others.chain([&self.own]).cloned());
        voters.sort_by_key(|voter| voter.id);
        self.explain(&mut draft.plan, lost, &voters);
        draft.adopt_folders();
        draft.give_up(lost);
        if let Some(bucket) = bucket {
            draft.adopt_segments(store, now, rng, bucket)?;
        }

        self.plan_missing(&draft.image, &mut draft.plan);
        draft.apply(epoch_jump_records(&draft.image, now.wall));

        let epochs = dirs.iter().filter_map(|dir| {
            let state = store.read(&join(dir, quorum_state::FILE)).ok()?;
            Some(
                QuorumState::parse(&String::from_utf8_lossy(&state))
                    .ok()?
                    .leader_epoch,
            )
        });
        let epoch = epochs.fold(self.stored.epoch, i32::max) + EPOCH_JUMP;
        // Should two survivors be recovered, their snapshots differ, and so one replaces the other.
        let count = voters.len() as i64;
        let rank = voters.partition_point(|voter| voter.id < self.own.id) as i64;
        let past = |end_offset: i64| (end_offset + ID_JUMP) / count * count + rank;
        let id = SnapshotId {
            end_offset: past(self.stored.end_offset),
            epoch,
        };

        let earlier = RecoveryOutcome::of(self.image());
        let skipped = earlier
            .as_ref()
            .map_or(self.stored.end_offset, |earlier| earlier.skipped.start)
            ..id.end_offset - 1;
        let mut retired = earlier.unwrap_or_default().retired;
        retired.retain(|id| !self.is_known(*id));
        retired.extend(lost);
        draft.apply(
            RecoveryOutcome {
                epoch,
                skipped,
                retired,
            }
            .record(&draft.image),
        );

        let mut checkpoint = Checkpoint {
            last_contained_log_timestamp: now.wall,
            kraft_version: Some(1),
            voters: Some(voters),
            records: Vec::new(),
        };
        if let Some(dir) = dirs.get(1) {
            plan_znodes(store, dir, &checkpoint, epoch, past, &mut draft.plan)?;
        }

        checkpoint.records = draft.image.to_records();
        let bytes = checkpoint.encode(epoch, draft.image.features.metadata_version(), now.wall);
        draft
            .plan
            .steps
            .push(Step::Write(join(&dirs[0], &id.file_name()), bytes));
        Ok(draft.plan)
    }

    /// Describes the node's files to a user who has named no lost voter, and fails if the node
    /// could not take a voter's place.
    pub fn describe_survivor(&self) -> Result<Plan, String> {
        self.check_lost(&[]).map(|()| self.describe())
    }

    /// Tells whether the node being recovered knows the node `id`, as a fellow quorum voter or as a
    /// registered broker or controller.
    fn is_known(&self, id: i32) -> bool {
        self.other_voters().contains(&id)
            || self.image().broker(id).is_some()
            || self.image().controllers().any(|node| node.id == id)
    }

    /// Validates a recovery from the loss of the nodes given with `--lost`. This node must be a
    /// controller. Each id must be that of another node, either in the cluster or retired by an
    /// earlier recovery.
    fn check_lost(&self, lost: &[i32]) -> Result<(), String> {
        if !self.config.process_roles.controller {
            return Err(format!(
                "{} This node cannot vote. Recover a controller, or add controller to process.roles and give it a listener",
                self.describe().findings.concat()
            ));
        }

        let retired = RecoveryOutcome::of(self.image())
            .unwrap_or_default()
            .retired;
        match lost
            .iter()
            .find(|id| **id == self.own.id || !self.is_known(**id) && !retired.contains(id))
        {
            Some(id) => Err(format!("--lost: the cluster has no other node {id}")),
            None => Ok(()),
        }
    }

    /// Adds the text for the operator to `plan`: the actions, what may be lost, and the next steps.
    fn explain(&self, plan: &mut Plan, lost: &[i32], voters: &[Voter]) {
        let me = self.own.id;
        let kept = match voters {
            [_] => format!("Make node {me} the only voter"),
            _ => format!(
                "Keep the voters {}",
                join_names(voters.iter().map(|voter| voter.id))
            ),
        };
        plan.actions.push(format!(
            "{kept}, and let epochs and producer ids jump ahead."
        ));
        push_list_sentence(
            &mut plan.actions,
            "Give up these nodes and their replicas",
            lost,
        );
        plan.losses.push(if self.has_metadata() {
"Any change of topics, settings, users and ACLs that this node has not received.".into()
} else {
"The settings of topics, users, ACLs, and all records that are neither on this disk nor in the store.".into()
});

        if self.is_log_damaged {
            plan.losses.push(format!(
                "The metadata log is damaged at offset {}, so any later changes are lost: deleted users and ACLs return, and so do older retentions. Prefer another survivor.",
                self.stored.end_offset
            ));
        }

        push_list_sentence(
            &mut plan.losses,
            "The records that only another survivor has, if its metadata is newer. To compare, run this command without --execute on these brokers",
            &Vec::from_iter(
                self.image()
                    .brokers()
                    .map(|broker| broker.id)
                    .filter(|id| *id != me && !lost.contains(id)),
            ),
        );
        plan.afterwards.push(format!(
            "Start node {me} and any other survivors, which need no recovery."
        ));
        push_list_sentence(
            &mut plan.afterwards,
            "Retire these nodes, which are refused until they join with empty disks",
            lost,
        );
    }

    /// Returns the directories of the node's Raft logs: the metadata log, and the built-in
    /// ZooKeeper service's log if there is one.
    fn quorum_dirs<S: LogStore>(&self, store: &mut S) -> Result<Vec<String>, String> {
        let dir = metadata_dir(self.config);
        let of_znodes = join(&dir, znodes::DIR);
        Ok(if folders::entries(store, &of_znodes)?.is_empty() {
            vec![dir]
        } else {
            vec![dir, of_znodes]
        })
    }
}

/// Rebuilds the ZooKeeper tree from its newest snapshot and its log, and adds writing it as a
/// snapshot to the recovery plan. The new snapshot is far `past` the log's end, since
/// clients may have seen later offsets than survive here.
fn plan_znodes<S: LogStore>(
    store: &mut S,
    dir: &str,
    checkpoint: &Checkpoint,
    epoch: i32,
    past: impl Fn(i64) -> i64,
    plan: &mut Plan,
) -> Result<(), String> {
    let newest = folders::entries(store, dir)?
        .iter()
        .filter_map(|entry| SnapshotId::parse(&entry.name))
        .max()
        .unwrap_or_default();
    let mut tree = znodes::load_snapshot(store, dir, newest).map_err(|error| error.to_string())?;
    let end = folders::for_each_batch(store, dir, newest.end_offset, |batch| {
        znodes::replay(
            &mut tree,
            batch.bytes(),
            &Compressors::default(),
            newest.end_offset,
        )
        .map_err(|error| error.to_string())
    })?;
    let id = SnapshotId {
        end_offset: past(end.offset.max(newest.end_offset)),
        epoch,
    };

    let bytes = znodes::write_snapshot(
        checkpoint,
        &tree,
        epoch,
        checkpoint.last_contained_log_timestamp,
    );
    plan.steps
        .push(Step::Write(join(dir, &id.file_name()), bytes));
    plan.losses.extend(end.damaged_at.map(|offset| format!("The log of ZooKeeper's znodes is damaged at offset {offset}, so later changes may be lost. Prefer another survivor.")));
    Ok(())
}

/// Returns a voter's id with the host and port of its first endpoint; `None` if it has no endpoint.
pub(super) fn address(voter: &Voter) -> Option<Peer> {
    let (_, host, port) = voter.endpoints.first()?.clone();
    Some(Peer {
        id: voter.id,
        host,
        port,
    })
}

/// Parses one `ID@HOST:PORT` entry of `--voters`.
fn parse_voter(entry: &str) -> Option<Peer> {
    let (id, address) = entry.trim().split_once('@')?;
    let (host, port) = host_and_port(address)
        .filter(|(host, _)| !host.is_empty() && !host.contains(char::is_whitespace))?;
    Some(Peer {
        id: id.parse().ok()?,
        host,
        port,
    })
}

//! The checks that need no files: leaders, in-sync replicas, offsets and metadata.

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_node::broker::Node;
use ottla_node::metadata::{PartitionRegistration, Published};
use ottla_node::partition::Partition;
use ottla_node::quorum::raft::RoleName;
use ottla_node::trace::TraceEvent;

use super::fault::Fault;
use super::model::{Entry, Fate, read_batches};
use super::promises::Promise;
use super::protocols::check_owners;
use super::restarts::BROKER;
use super::scenario::Scenario;
use crate::agenda::Digest;
use crate::checks::Checker;
use crate::{Host, SimDisk};

/// How long a transaction may stay open, in µs: its time-out, the largest clock skew, and a
/// failover.
const OPEN_MAX_US: u64 = 20_000_000;

/// The history that the simulation's invariant checks compare new events with, such as the leader
/// and the active controller of each epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct Observations {
    /// The leader's node id and incarnation, by partition and leader epoch.
    pub leaders: BTreeMap<(TopicIdPartition, i32), (i32, u64)>,
    /// The active controller in each epoch of the quorum.
    pub controllers: BTreeMap<i32, i32>,
    /// Brokers that were killed, and have not registered again.
    pub killed: BTreeSet<i32>,
    /// The states of replicated partitions whose leader was elected uncleanly.
    pub unclean_elections: u32,
    /// Digests of the metadata, by offset.
    images: BTreeMap<i64, u64>,
    /// Last stable offsets below their high watermarks, each with the time in µs since which it
    /// could have advanced.
    held: BTreeMap<(TopicIdPartition, i64), u64>,
    /// The partition epochs that the journal has.
    journaled: BTreeMap<TopicIdPartition, i32>,
}

/// Tells whether the broker has registered since its last start, according to the `published`
/// metadata.
pub(crate) fn is_registered(node: &Node<SimDisk>, published: &Published) -> bool {
    node.lifecycle.identity().is_registered(&published.image)
}

/// Returns the node's replicas that have not failed.
pub(super) fn partitions(node: &Node<SimDisk>) -> impl Iterator<Item = &Partition<SimDisk>> {
    node.shards
        .iter()
        .flat_map(|shard| shard.partitions())
        .filter(|partition| partition.failure().is_none())
}

impl Scenario {
    /// Updates the invariant checks from the trace events of the last simulation step. Call it
    /// before the next step can change the nodes' state.
    pub(super) fn handle_traces(&mut self) {
        // A single node registers while it opens, and emits no trace for that.
        if self.plan.has_one_broker {
            self.observe_metadata(BROKER);
        }

        for (_, node, event) in self.world.take_traces() {
            match &event {
                TraceEvent::MetadataPublished { .. } => self.observe_metadata(node),
                TraceEvent::HighWatermarkAdvanced {
                    partition,
                    high_watermark,
                } => {
                    self.observe_offsets(node, |replica| replica.name() == partition);
                    self.excuse_deleted_commits(node, partition, *high_watermark);
                }
                TraceEvent::LogStartOffsetAdvanced { partition, .. } => {
                    self.observe_offsets(node, |replica| replica.name() == partition);
                }
                TraceEvent::PartitionServed { partition, .. } => {
                    self.observe_offsets(node, |replica| replica.name() == partition);
                    self.check_open_transactions(node, partition);
                    self.aim_power_loss(node, partition);
                }
                TraceEvent::RecordsAppended { partition, .. } => {
                    self.aim_power_loss(node, partition);
                }
                TraceEvent::LogRecovered { .. }
                | TraceEvent::StorageFailed { .. }
                | TraceEvent::PartitionUncleanable { .. } => {
                    self.log_event(format_args!("{node}: {event:?}"));
                }
                _ => {}
            }
        }
        self.check_durable_ends();
    }

    /// Accepts any record below `end` in a deleted topic, if the model could not read it. After a
    /// stall a shard may commit records and delete their replica in the same step.
    fn excuse_deleted_commits(&mut self, node: i32, name: &TopicPartition, end: i64) {
        let has_commits = |replica: &Partition<SimDisk>| {
            replica.name() == name && replica.high_watermark() >= end
        };
        let is_seen = |running| partitions(running).any(has_commits);
        if !self.plan.may_meet(Fault::DiskStalled) || self.node(node).is_some_and(is_seen) {
            return;
        }

        for id in Vec::from_iter(self.model.histories.keys().copied()) {
            if self.registration(id).is_none()
                && let Some(history) = self.model.histories.get_mut(&id)
                && history.name == *name
            {
                (history.end()..end).for_each(|offset| history.add_hole(offset));
            }
        }
    }

    /// Updates the model from a node's published metadata, and runs the checks on leaders, moves
    /// and ISRs.
    pub(super) fn observe_metadata(&mut self, node: i32) {
        // A single node's registration is not durable before the node is open.
        if self.plan.has_one_broker && !self.host(node).is_some_and(Host::is_open) {
            return;
        }
        let Some(published) = self.node(node).map(|node| node.published.clone()) else {
            return;
        };
        if self
            .model
            .metadata
            .as_ref()
            .is_some_and(|known| known.offset == published.offset)
        {
            return;
        }

        self.model.learn_metadata(&published, &mut self.promises);
        self.forget_removed_claims();
        self.check_moves();
        self.check_leaders();
        self.check_unclean_returns();

        for id in Vec::from_iter(self.model.histories.keys().copied()) {
            let Some(known) = self.registration(id).cloned() else {
                continue;
            };
            if self.seen.journaled.insert(id, known.partition_epoch) != Some(known.partition_epoch)
            {
                let PartitionRegistration {
                    leader,
                    leader_epoch,
                    replicas,
                    isr,
                    elr,
                    last_known_elr,
                    leader_recovery_state,
                    ..
                } = known;
                self.seen.unclean_elections +=
                    u32::from(leader_recovery_state != 0 && replicas.len() > 1);
                let history = &self.model.histories[&id];
                let state = format!("{} ends at {}", history.name, history.end());
                self.log_event(format_args!("{state}: {leader} leads {replicas:?} in epoch {leader_epoch}, in sync {isr:?}, eligible {elr:?}, earlier {last_known_elr:?}"));
                self.check_in_sync(id);
                self.check_joiner_awaited(id);
            }
        }
    }

    /// Records what a node's replicas have newly committed in the simulation's reference model.
    /// Also checks their high watermarks and log start offsets against that model. `is_wanted`
    /// selects the replicas.
    fn observe_offsets(&mut self, node: i32, is_wanted: impl Fn(&Partition<SimDisk>) -> bool) {
        let Some((_, host)) = self.world.hosts().find(|(id, _)| *id == node) else {
            return;
        };
        self.model
            .learn_clock(self.world.now().wall, host.wall_off_ms);

        let mut grown = Vec::new();
        for replica in host
            .node()
            .into_iter()
            .flat_map(partitions)
            .filter(|replica| is_wanted(replica))
        {
            if self
                .model
                .learn_commits(replica, &host.store, &mut self.promises)
            {
                grown.push(replica.id());
            }
            self.model.learn_verdicts(replica, &host.store);
            self.model
                .check_start(node, replica, &host.store, &mut self.promises);
        }
        grown.into_iter().for_each(|id| self.check_in_sync(id));
    }

    /// Updates the simulation's reference model from the nodes' current state. Then checks the
    /// invariants on leaders and offsets, and that no two members of a group own the same
    /// partition.
    pub(super) fn observe_cluster(&mut self) {
        self.handle_traces();
        for node in self.shape.nodes() {
            self.observe_offsets(node, |_| true);
        }
        self.check_leaders();
        if !self.is_available() {
            self.seen.held.clear();
        }
        for id in Vec::from_iter(self.model.histories.keys().copied()) {
            self.check_leaders_offsets(id);
            self.check_stable_offset(id);
        }

        check_owners(
            &mut self.promises,
            self.world.hosts().filter_map(|(_, host)| host.node()),
        );
    }

    /// Checks that the quorum and each partition have at most one leader per epoch.
    fn check_leaders(&mut self) {
        for (id, host) in self.world.hosts() {
            let Some(node) = host.node() else { continue };
            let quorum = node.controller.quorum();
            if quorum.role() == RoleName::Leader && quorum.is_remembered() {
                let leader = *self.seen.controllers.entry(quorum.epoch()).or_insert(id);
                self.promises
                    .check(Promise::OneActiveController, leader == id, || {
                        format!(
                            "{leader} and {id} lead the quorum in epoch {}",
                            quorum.epoch()
                        )
                    });
            }

            for replica in partitions(node).filter(|replica| replica.is_leader()) {
                let epoch = replica.leader_epoch();
                let process = (id, host.incarnation());
                let leader = *self
                    .seen
                    .leaders
                    .entry((replica.id(), epoch))
                    .or_insert(process);
                self.promises
                    .check(Promise::OneLeaderPerEpoch, leader == process, || {
                        format!(
                            "{leader:?} and {process:?} lead {} in epoch {epoch}",
                            replica.name()
                        )
                    });
            }
        }
    }

    /// Checks that each replica which the controller could elect has all committed records, on its
    /// disk if the nodes sync.
    fn check_in_sync(&mut self, id: TopicIdPartition) {
        let Some(known) = self.registration(id) else {
            return;
        };
        let electable = known
            .isr
            .iter()
            .chain(&known.elr)
            .filter(|node| self.is_registered(**node));
        // After a truncation a replica no longer counts its journaled records as durable, although
        // the journal keeps them until the next sync.
        let end_of = |replica: &Partition<_>| {
            if self.shape.syncs_first && !replica.log().has_unsynced_truncation() {
                replica.durable_end()
            } else {
                replica.log_end_offset()
            }
        };
        let ends: Vec<_> = electable
            .filter_map(|node| Some((*node, end_of(self.replica(*node, id)?))))
            .collect();
        let history = &self.model.histories[&id];

        for (node, end) in ends {
            self.promises
                .check(Promise::InSyncHaveCommitted, history.end() <= end, || {
                    format!(
                        "{}: {} is committed, and {node}, which may lead, ends at {end}",
                        history.name,
                        history.end()
                    )
                });
        }
    }

    /// Checks that a killed broker, on registering again, is not among the in-sync or eligible
    /// leader replicas of any replicated partition (KIP-966). This must hold even if the kill lost
    /// no records.
    fn check_unclean_returns(&mut self) {
        let returned: Vec<i32> = self
            .seen
            .killed
            .iter()
            .copied()
            .filter(|id| self.is_registered(*id))
            .collect();

        for id in returned {
            self.seen.killed.remove(&id);
            let is_trusted =
                |known: &&PartitionRegistration| known.isr.contains(&id) || known.elr.contains(&id);
            let trusting = self
                .registrations()
                .filter(is_trusted)
                .find(|known| known.replicas.len() > 1)
                .cloned();
            self.promises
                .check(Promise::InSyncHaveCommitted, trusting.is_none(), || {
                    format!("{id} has registered after a kill, and may lead {trusting:?}")
                });
        }
    }

    /// Checks the invariant that a leader commits no records without a replica that it has proposed
    /// for the ISR. This matters while the controller has accepted the proposal but the leader does
    /// not know yet.
    fn check_joiner_awaited(&mut self, id: TopicIdPartition) {
        let Some((leader, known)) = self.leader(id).zip(self.registration(id)) else {
            return;
        };
        let is_behind = leader.partition_epoch() + 1 == known.partition_epoch;
        if !is_behind {
            return;
        }
        let Some(leadership) = leader.leadership() else {
            return;
        };

        let is_awaited = !leadership.is_maximal_isr_too_small(known.isr.len() as i32);
        let sentence = format!(
            "{}: {:?} are in sync, and the leader waits for {:?}",
            leader.name(),
            known.isr,
            leadership.isr()
        );
        self.promises
            .check(Promise::InSyncHaveCommitted, is_awaited, || sentence);
    }

    /// Checks that a replica's last stable offset has not passed a transaction that is still open.
    /// It is called after the replica's log was opened, truncated or restored.
    fn check_open_transactions(&mut self, node: i32, name: &TopicPartition) {
        let found = self
            .replicas()
            .find(|(id, replica)| *id == node && replica.name() == name);
        let Some((_, replica)) = found else {
            return;
        };
        let Some(history) = self.model.histories.get(&replica.id()) else {
            return;
        };
        if replica.log().needs_repair() || replica.has_doubtful_records() {
            return;
        }

        let stable = replica.log().last_stable_offset();
        let end = replica.log_end_offset();
        // A deposed leader may have written the marker at another offset than its successor.
        let has_own_marker = |entry: &Entry| {
            let later = self
                .host(node)
                .map(|host| read_batches(replica, &host.store, entry.offset));
            later
                .iter()
                .flatten()
                .any(|batch| batch.is_control() && batch.producer_id == entry.producer_id)
        };
        let open = history.between(0..stable).iter().find(|entry| {
            let is_open = history.decided_fate(entry) == Fate::Open || entry.marker >= Some(end);
            is_open && !history.may_lack(entry, self.model.latest_time) && !has_own_marker(entry)
        });
        self.promises
            .check(Promise::AbortedUnseen, open.is_none(), || {
                format!(
                    "{name} ends at {end} on {node}, and is stable up to {stable}, past {open:?}"
                )
            });
    }

    /// Checks that the leader's last stable offset has not passed an undecided transaction.
    fn check_stable_offset(&mut self, id: TopicIdPartition) {
        let history = &self.model.histories[&id];
        let Some((leader, open)) = self.leader(id).zip(history.first_undecided()) else {
            return;
        };
        let stable = leader.log().last_stable_offset();
        self.promises
            .check(Promise::AbortedUnseen, stable <= open, || {
                format!(
                    "{} is stable up to {stable}, and a transaction is open at {open}",
                    history.name
                )
            });
    }

    /// Checks that a partition's leader has lost no committed records, and has not undone an
    /// acknowledged DeleteRecords. Also checks that its last stable offset is not stuck.
    fn check_leaders_offsets(&mut self, id: TopicIdPartition) {
        let Some((leader, known)) = self.leader(id).zip(self.registration(id)) else {
            return;
        };
        let node = known.leader;
        let start = leader.log_start_offset();
        let stable = leader.log().last_stable_offset();
        let is_held = stable < leader.high_watermark();
        let end = leader.log_end_offset();
        let now_us = self.now_us();
        let history = self
            .model
            .histories
            .get_mut(&id)
            .expect("a known partition");
        let name = &history.name;
        self.promises
            .check(Promise::CommittedKept, history.end() <= end, || {
                format!(
                    "{name}: {} was committed, and {node}, which leads, ends at {end}",
                    history.end()
                )
            });

        match history.deleted_below.get(&node) {
            Some(deleted) => self.promises.check(Promise::DeletionKept, start >= *deleted, || {
                format!("{name} was deleted below {deleted}, and starts at {start} on {node}, which leads")
            }),
            // A last known leader, or one that has lost unsynced writes, may lack the deletion.
            None => history.deleted_below.retain(|_, deleted| *deleted <= start),
        }

        if is_held {
            let since_us = *self.seen.held.entry((id, stable)).or_insert(now_us);
            self.promises.check(
                Promise::StableOffsetsMove,
                now_us <= since_us + OPEN_MAX_US,
                || format!("{name} has been stable only up to {stable} since {since_us} µs"),
            );
        }
    }

    /// Tells whether no network or disk fault is active, and every partition can commit writes. For
    /// that, its ISR must be large enough and all its members running.
    fn is_available(&self) -> bool {
        let is_awake = |node: &i32| self.is_up(*node) && !self.world.is_paused(*node);
        let is_stalled = |node: &i32| self.node(*node).is_some_and(Node::is_stalled);
        let can_commit = |known: &PartitionRegistration| {
            let minimum = if self.shape.names_replication {
                self.shape.min_insync_replicas as usize
            } else {
                2
            };
            let needed = known.replicas.len().min(minimum);
            known.isr.len() >= needed && known.isr.iter().all(is_awake)
        };
        self.network_heals_at_us.is_none()
            && self.bad_disks.is_empty()
            && !self.shape.brokers.iter().any(is_stalled)
            && self.registrations().all(can_commit)
    }

    /// Checks that nodes have equal metadata at equal offsets, and that no high watermark is past
    /// its log's end.
    pub(super) fn check_images(&mut self) {
        for (id, host) in self.world.hosts() {
            let Some(node) = host.node() else { continue };
            let digest = Digest::of(format!("{:?}", node.published.image.to_records()).as_bytes());
            let offset = node.published.offset;
            let before = *self.seen.images.entry(offset).or_insert(digest);
            self.promises
                .check(Promise::MetadataAgrees, before == digest, || {
                    format!("at {offset} node {id} has other metadata than another")
                });

            for replica in partitions(node) {
                self.promises.check(
                    Checker::HighWatermarkInLog,
                    replica.high_watermark() <= replica.log_end_offset(),
                    || {
                        format!(
                            "the high watermark of {} is past its end on node {id}",
                            replica.name()
                        )
                    },
                );
            }
        }
    }
}

//! [`PartitionChange`]: a partition's target state, and the record that produces it.
//!
//! Every change runs a leader election among the replicas whose broker is active and whose
//! directory is online. A clean election chooses from the ISR: the preferred replica if that was
//! asked for, else the current leader, else the first in the order of the assignment. It loses
//! nothing, because each member of the ISR has every committed record.
//!
//! With eligible leader replicas (ELR, KIP-966) the ISR may become empty, and a clean election then
//! chooses from the ELR. A replica joins the ELR when its departure leaves the ISR smaller than
//! `min.insync.replicas`. The high watermark cannot advance from then on, so the replica still has
//! every committed record. It leaves the ELR if it returns from an unclean shutdown.
//!
//! Where brokers sync, `last_known_elr` keeps the replicas that have left for that reason. One that
//! was synced compares its log with the others, and proposes a leader (`partition/comparison.rs`).
//! That election is clean too.
//!
//! Any other election is unclean, and may lose records. If the ISR and the ELR are both empty and
//! no replica will compare, the last leader is elected, which is the first of `last_known_elr`
//! while there is no leader. Failing that, an unclean election takes any live replica, if it is
//! allowed. The new leader is then alone in the ISR and marked as recovering (KIP-704).

use ottla_base::tree::BTreeSet;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::Uuid;
use ottla_protocol::records::metadata::PartitionChangeRecord;

use super::cluster::{Candidates, Cluster, TopicRules};
use super::placement;
use crate::metadata::topics::{NO_LEADER, NO_LEADER_CHANGE};
use crate::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration};

/// The `leader_recovery_state` of a leader that was elected cleanly, or has recovered since.
pub(crate) const RECOVERED: i8 = 0;
/// In `leader_recovery_state`: the leader was elected uncleanly and has not said yet that it is
/// ready (KIP-704).
pub(crate) const RECOVERING: i8 = 1;

/// The kind of a leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    /// Elects the preferred replica if it is in sync, and otherwise acts like `Online`.
    Preferred,
    /// Keeps the leader if it is live and in sync, or else elects a replica that is.
    Online,
    /// Elects an in-sync replica, or else any live one, which may lose records.
    Unclean,
}

/// A broker that registers again after an unclean shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UncleanReturn {
    pub broker: i32,
    /// Whether it had synced all that it acknowledged.
    pub was_synced: bool,
}

/// A builder for the change of one partition. The fields start as the partition's current state;
/// edit them, then call [`PartitionChange::build`].
#[derive(Clone, Debug)]
pub(crate) struct PartitionChange<'a> {
    image: &'a MetadataImage,
    before: &'a PartitionRegistration,
    min_isr: usize,
    candidates: Candidates<'a>,
    /// The kind of election to run.
    pub election: Election,
    /// In-sync replicas.
    pub isr: Vec<i32>,
    /// All replicas, with those that are being removed at the end.
    pub replicas: Vec<i32>,
    /// The replicas that a reassignment is removing.
    pub removing: Vec<i32>,
    /// The replicas that a reassignment is adding.
    pub adding: Vec<i32>,
    /// See [`RECOVERING`].
    pub leader_recovery_state: i8,
    /// A broker that may have lost records since it was in sync.
    pub returned: Option<UncleanReturn>,
    /// A broker, and the directory that it has put its replica into.
    pub directory: Option<(i32, Uuid)>,
}

impl<'a> PartitionChange<'a> {
    /// Starts a change from the partition's current state.
    pub(crate) fn new(
        cluster: Cluster<'a>,
        rules: TopicRules,
        before: &'a PartitionRegistration,
        candidates: Candidates<'a>,
    ) -> Self {
        Self {
            image: cluster.image,
            before,
            min_isr: rules.min_isr,
            candidates,
            election: Election::Online,
            isr: before.isr.clone(),
            replicas: before.replicas.clone(),
            removing: before.removing_replicas.clone(),
            adding: before.adding_replicas.clone(),
            leader_recovery_state: before.leader_recovery_state,
            returned: None,
            directory: None,
        }
    }

    /// Completes any finished reassignment, elects the partition's leader, and returns the
    /// resulting metadata record. Returns `None` if nothing changes.
    pub(crate) fn build(
        mut self,
        topic_id: Uuid,
        partition_id: i32,
    ) -> Option<PartitionChangeRecord> {
        let before = self.before;
        let version = self.image.features.metadata_version();
        let has_elr = self.image.features.has_eligible_leader_replicas();
        self.complete_reassignment();
        let unchanged = PartitionChangeRecord {
            partition_id,
            topic_id,
            ..PartitionChangeRecord::default()
        };
        let mut record = unchanged.clone();
        let mut elr = if has_elr {
            self.eligible_leader_replicas()
        } else {
            before.elr.clone()
        };
        let last_known_elr = self.last_known_elr();
        let (leader, is_unclean) = self.elect(&elr, has_elr, &last_known_elr);

        if leader != before.leader {
            record.leader = leader;
            if elr.contains(&leader) {
                self.isr = vec![leader];
                elr.retain(|replica| *replica != leader);
            }

            if is_unclean {
                self.isr = vec![leader];
                record.isr = Some(self.isr.clone());
                if before.leader_recovery_state != RECOVERING {
                    record.leader_recovery_state = RECOVERING;
                }
            }
        }

        if record.leader == NO_LEADER_CHANGE && !contains_all(&self.replicas, &before.replicas) {
            record.leader = before.leader;
        }
        // Brokers that were fenced together leave more eligible replicas than the minimum.
        if record.isr.is_some() || !has_elr || self.isr.len() >= self.min_isr {
            elr.clear();
        }
        if sorted(&elr) != sorted(&before.elr) {
            record.eligible_leader_replicas = Some(elr);
        }

        // Without ELR, the last in-sync replica stays in the ISR so that it can lead again.
        if record.isr.is_none() && (has_elr || !self.isr.is_empty()) && self.isr != before.isr {
            record.isr = Some(self.isr.clone());
        }
        if version.bumps_leader_epoch_on_isr_shrink()
            && record.leader == NO_LEADER_CHANGE
            && record
                .isr
                .as_ref()
                .is_some_and(|isr| !contains_all(isr, &before.isr))
        {
            record.leader = before.leader;
        }

        if has_elr {
            let known = self.with_leader(last_known_elr, record.leader);
            record.last_known_elr = (known != before.last_known_elr).then_some(known);
        }
        if version.has_directories() {
            let directories = self.directories(partition_id);
            record.directories = (directories != before.directories).then_some(directories);
        }

        let changed = |now: &Vec<i32>, before: &Vec<i32>| (now != before).then(|| now.clone());
        record.replicas = changed(&self.replicas, &before.replicas);
        record.removing_replicas = changed(&self.removing, &before.removing_replicas);
        record.adding_replicas = changed(&self.adding, &before.adding_replicas);
        if self.leader_recovery_state != before.leader_recovery_state {
            record.leader_recovery_state = self.leader_recovery_state;
        }
        (record != unchanged).then_some(record)
    }

    /// Completes the partition's reassignment if all added replicas are in the ISR. If the
    /// reassignment lowers the replication factor, every remaining replica must be in the ISR too.
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }

        let staying = |list: &[i32]| -> Vec<i32> {
            list.iter()
                .copied()
                .filter(|replica| !self.removing.contains(replica))
                .collect()
        };
        let isr = staying(&self.isr);
        let replicas = staying(&self.replicas);
        let is_stranded = !self.removing.is_empty() && (isr.is_empty() || replicas.is_empty());
        let is_waiting = !contains_all(&isr, &self.adding)
            || self.adding.len() < self.removing.len() && !contains_all(&isr, &replicas);
        if is_stranded || is_waiting {
            return;
        }

        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// Computes the partition's eligible leader replicas: those that had every committed record
    /// when they left the ISR, and have not rejoined it. A replica that a reassignment removed is
    /// excluded, since it has deleted its log. That holds even if a later reassignment adds it
    /// again.
    fn eligible_leader_replicas(&self) -> Vec<i32> {
        if self.isr.len() >= self.min_isr {
            return Vec::new();
        }

        let ever: BTreeSet<i32> = self
            .before
            .elr
            .iter()
            .chain(&self.before.isr)
            .copied()
            .into_set();
        ever.into_iter()
            .filter(|replica| {
                self.before.replicas.contains(replica) && self.replicas.contains(replica)
            })
            .filter(|replica| !self.isr.contains(replica) && !self.has_returned(*replica))
            .collect()
    }

    fn has_returned(&self, replica: i32) -> bool {
        self.returned.is_some_and(|one| one.broker == replica)
    }

    /// Lists the replicas that had every committed record until an unclean shutdown. Apache Kafka
    /// keeps only the last leader there, and so does a partition of which no broker syncs.
    fn last_known_elr(&self) -> Vec<i32> {
        let before = self.before;
        let mut known = before.last_known_elr.clone();
        let syncs = |id: &i32| {
            self.image
                .broker(*id)
                .is_some_and(BrokerRegistration::syncs)
        };
        if known.len() <= 1 && !before.replicas.iter().any(syncs) {
            return known;
        }
        if self.isr.len() >= self.min_isr {
            // The high watermark advances without them.
            return Vec::new();
        }

        let returned = self.returned.map(|one| one.broker);
        known.extend(returned.filter(|id| before.is_electable(*id) && !known.contains(id)));
        known.retain(|replica| self.replicas.contains(replica));
        known
    }

    /// Tells whether the replica, one of `last_known_elr`, will compare its log with the others.
    fn will_compare(&self, replica: i32) -> bool {
        let was_synced = match self.returned {
            Some(returned) if returned.broker == replica => returned.was_synced,
            _ => self
                .image
                .broker(replica)
                .is_some_and(BrokerRegistration::was_synced),
        };
        was_synced && self.replicas.len() > 1
    }

    /// Chooses the partition's leader, or `NO_LEADER`, and tells whether that election is unclean.
    /// `elr` lists the eligible leader replicas, and `has_elr` says whether that feature is
    /// enabled.
    fn elect(&self, elr: &[i32], has_elr: bool, last_known_elr: &[i32]) -> (i32, bool) {
        let is_valid = |replica: &i32| {
            let is_in_sync =
                self.isr.contains(replica) || self.isr.is_empty() && elr.contains(replica);
            is_in_sync && self.is_alive(replica)
        };
        let preferred = if self.election == Election::Preferred {
            self.replicas.first()
        } else {
            None
        };
        let clean = preferred
            .filter(|replica| is_valid(replica))
            .or_else(|| Some(&self.before.leader).filter(|leader| is_valid(leader)))
            .or_else(|| self.replicas.iter().find(|replica| is_valid(replica)));
        if let Some(leader) = clean {
            return (*leader, false);
        }

        let last_known = match self.before.last_known_elr[..] {
            _ if last_known_elr.iter().any(|id| self.will_compare(*id)) => None,
            [leader, ..] if has_elr && elr.is_empty() && self.isr.is_empty() => Some(leader),
            _ => None,
        };
        let anybody = || {
            self.replicas
                .iter()
                .copied()
                .find(|replica| self.is_alive(replica))
        };
        let unclean = last_known
            .filter(|leader| self.is_alive(leader))
            .or_else(|| {
                if self.election == Election::Unclean {
                    anybody()
                } else {
                    None
                }
            });
        unclean.map_or((NO_LEADER, false), |leader| (leader, true))
    }

    /// Returns whether the replica's broker and log directory are available for it to be elected.
    fn is_alive(&self, replica: &i32) -> bool {
        self.candidates.accepts(self.before, *replica)
    }

    /// Adapts `last_known_elr` to a change of the leader. It begins with the last leader of a
    /// leaderless partition, and an election clears it.
    fn with_leader(&self, mut last_known_elr: Vec<i32>, leader: i32) -> Vec<i32> {
        let last = self.before.leader;
        match leader {
            NO_LEADER if last >= 0 => {
                last_known_elr.retain(|replica| *replica != last);
                last_known_elr.insert(0, last);
            }
            0.. => last_known_elr.clear(),
            _ => {}
        }
        last_known_elr
    }

    /// Returns the log directory id of each replica that the partition will have after this change.
    /// Chooses a directory for any replica that has none yet.
    fn directories(&self, partition_id: i32) -> Vec<Uuid> {
        let directory = |replica: &i32| {
            let moved = self
                .directory
                .filter(|(broker, _)| broker == replica)
                .map(|(_, directory)| directory);
            moved
                .or_else(|| self.before.directory(*replica))
                .unwrap_or_else(|| placement::directory(self.image, *replica, partition_id))
        };
        self.replicas.iter().map(directory).collect()
    }
}

fn contains_all(list: &[i32], wanted: &[i32]) -> bool {
    wanted.iter().all(|replica| list.contains(replica))
}

fn sorted(list: &[i32]) -> Vec<i32> {
    let mut list = list.to_vec();
    list.sort_unstable();
    list
}

//! Groups of the classic and the consumer protocol, which read all topics.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::{Consumer, ConsumerConfig, ConsumerEvent, MembershipConfig};
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_protocol::{ErrorCode, Str};

use super::reader::Reader;
use crate::checks::Checker;
use crate::cluster::model::{History, RecordLocation, TOPICS};
use crate::cluster::operation::Operation;
use crate::cluster::plan::Feature;
use crate::cluster::{Fault, Protocols, Scenario};
use crate::settings::{GROUPS, STATIC_GROUP};

/// The time that members get to leave a group that is to be deleted, µs.
const LEAVING_US: u64 = 300_000;

/// A simulated consumer group that reads all topics, with its members and the records that they
/// have read.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub id: &'static str,
    size: usize,
    protocols: Protocols,
    members: Vec<Member>,
    members_started: usize,
    read: BTreeSet<RecordLocation>,
    /// By generation and partition: the number of the member that has owned it.
    owners: BTreeMap<(i32, TopicPartition), usize>,
    /// The members are leaving, and the group is deleted at this time.
    deletion_at_us: Option<u64>,
}

/// A member of a simulated consumer group, with its consumer and the last generation that it has
/// seen.
#[derive(Clone, Debug)]
struct Member {
    reader: Reader,
    number: usize,
    generation: i32,
}

impl Group {
    /// Creates the consumer groups that the run's features call for. Their members are started by
    /// later polls.
    pub(crate) fn start_all(run: &Scenario) -> Vec<Self> {
        let protocols = match (
            run.plan.has(Feature::ClassicGroups),
            run.plan.has(Feature::ConsumerGroups),
        ) {
            (false, false) => return Vec::new(),
            (true, false) => Protocols::Classic,
            (false, true) => Protocols::Consumer,
            (true, true) => Protocols::Mixed,
        };

        // As in Apache Kafka, a classic static member that takes over from one of the consumer
        // protocol is not told that it leads. Nobody would then watch for new partitions.
        let gains_partitions =
            run.plan.may_meet(Fault::AddPartitions) || run.plan.may_meet(Fault::RecreateTopic);
        let keeps_protocol =
            |id| id == STATIC_GROUP && protocols == Protocols::Mixed && gains_partitions;
        let group = |(id, size)| Self {
            id,
            size,
            protocols: if keeps_protocol(id) {
                Protocols::Consumer
            } else {
                protocols
            },
            members: Vec::new(),
            members_started: 0,
            read: BTreeSet::new(),
            owners: BTreeMap::new(),
            deletion_at_us: None,
        };
        GROUPS.map(group).into()
    }

    /// Polls the group's members, replaces missing ones, and requests the group's deletion if that
    /// is due.
    pub(crate) fn poll(&mut self, run: &mut Scenario) {
        let deletion = Operation::DeleteGroup(self.id);
        if self
            .deletion_at_us
            .take_if(|at| *at <= run.now_us())
            .is_some()
        {
            self.members
                .drain(..)
                .for_each(|member| run.world.reap(member.reader.process));
            run.admin.queue.push_back(deletion.clone());
        }

        if self.deletion_at_us.is_some()
            || run.admin.pending().any(|operation| *operation == deletion)
        {
            return;
        }

        for mut member in std::mem::take(&mut self.members) {
            if self.poll_member(run, &mut member) {
                self.members.push(member);
            } else {
                run.world.reap(member.reader.process);
            }
        }

        if self.members.len() < self.size && run.rng.chance(1, 8) {
            self.add_member(run);
        }
    }

    /// Starts a simulated consumer that joins this group and subscribes to the workload's topics.
    fn add_member(&mut self, run: &mut Scenario) {
        let membership = MembershipConfig {
            group_id: self.id.into(),
            group_instance_id: (self.id == STATIC_GROUP).then(|| "auditor".into()),
            session_timeout_ms: 6_000,
            heartbeat_interval_ms: 1_000,
            rebalance_timeout_ms: 6_000,
            ..Default::default()
        };
        let config = ConsumerConfig {
            membership: Some(membership),
            enable_auto_commit: true,
            auto_commit_interval_ms: 700,
            ..Reader::config(run, false)
        };

        let number = self.members_started;
        self.members_started += 1;
        let consumer = Consumer::subscribe(config, TOPICS.map(Str::from).into())
            .with_protocol(self.protocols.for_member(number));
        self.members.push(Member {
            reader: Reader::start(run, consumer, false),
            number,
            generation: 0,
        });
    }

    /// Handles a member's events and records. Returns `false` if the member had a fatal error.
    fn poll_member(&mut self, run: &mut Scenario, member: &mut Member) -> bool {
        let mut assigned = None;
        for event in member.reader.take_events(run) {
            match event {
                ConsumerEvent::Assigned(partitions) => assigned = Some(partitions),
                ConsumerEvent::Revoked => assigned = None,
                ConsumerEvent::Fatal(error) => {
                    // A static member's predecessor may still have its session, or a late request.
                    let is_replaced = matches!(
                        error,
                        ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId
                    );
                    run.promises.check(
                        Checker::Recovers,
                        is_replaced && !run.faults.is_empty(),
                        || format!("{} refuses a member for good: {error:?}", self.id),
                    );
                    return false;
                }
                _ => {}
            }
        }

        if let Some(partitions) = assigned {
            self.check_assignment(run, member, partitions);
        }
        self.read.extend(
            member
                .reader
                .poll(run, usize::MAX)
                .into_iter()
                .map(|(place, _)| place),
        );
        true
    }

    /// Checks a member's new assignment: the group's generation must not have decreased, and no
    /// other member may own any of `partitions` in the same generation.
    fn check_assignment(
        &mut self,
        run: &mut Scenario,
        member: &mut Member,
        partitions: Vec<TopicPartition>,
    ) {
        // An empty group restarts its generations if it changes its protocol, expires or is
        // deleted. A power loss may undo some.
        let may_count_anew = self.protocols == Protocols::Mixed
            || run.plan.has(Feature::ShortExpiries)
            || run.faults.contains_key(&Fault::RecreateGroup)
            || run.model.has_lost_records(OFFSETS_TOPIC);
        let identity = run.world.consumer(member.reader.process).group_identity();
        if may_count_anew {
            return;
        }
        let Some((_, generation)) = identity else {
            return;
        };

        let before = std::mem::replace(&mut member.generation, generation);
        run.promises
            .check(Checker::GenerationsRise, before <= generation, || {
                format!(
                    "a member of {} went from generation {before} to {generation}",
                    self.id
                )
            });

        if self.id != STATIC_GROUP {
            for partition in partitions.into_iter() {
                let owner = *self
                    .owners
                    .entry((generation, partition.clone()))
                    .or_insert(member.number);
                run.promises
                    .check(Checker::OneOwner, owner == member.number, || {
                        format!(
                            "members {owner} and {} own {partition:?} in generation {generation}",
                            member.number
                        )
                    });
            }
        }
    }

    /// Kills a random member about half of the time. A later poll starts its replacement.
    pub(crate) fn maybe_replace_member(&mut self, run: &mut Scenario) {
        let index = run.rng.below(2 * self.size as u64) as usize;
        if index < self.members.len() {
            run.world.reap(self.members.remove(index).reader.process);
        }
    }

    /// Closes all members and schedules the group's deletion. Returns `None` if it has no members
    /// or is already dissolving.
    pub(crate) fn dissolve(&mut self, run: &mut Scenario) -> Option<()> {
        if self.members.is_empty() || self.deletion_at_us.is_some() {
            return None;
        }

        let now = run.world.now().monotonic;
        for member in &self.members {
            run.world.consumer(member.reader.process).close(now);
            run.world.tell(member.reader.process, ());
        }
        self.deletion_at_us = Some(now.0 + LEAVING_US);
        Some(())
    }

    /// Forgets which records the group has read, once it is deleted. Its next members must read
    /// everything again.
    pub(crate) fn forget(&mut self) {
        self.read.clear();
    }

    /// Checks that the simulated consumer group has not committed an offset past a record that it
    /// never read.
    pub(crate) fn inspect(&self, run: &mut Scenario) {
        for history in run.model.partitions() {
            let Some(committed) = run.committed_offset(self.id, &history.name).flatten() else {
                continue;
            };
            let unread = self.first_unread(run, history, committed);
            run.promises
                .check(Checker::CommitsBehindReads, unread.is_none(), || {
                    format!(
                        "{} has committed {committed} of {}, and never read {unread:?}",
                        self.id, history.name
                    )
                });
        }
    }

    /// Returns a diagnostic message about a partition that the group has not read to its end, or
    /// `None` if it has read everything.
    pub(crate) fn outstanding(&self, run: &Scenario) -> Option<String> {
        run.model.partitions().find_map(|history| {
            let unread = self.first_unread(run, history, history.end());
            let is_at_end = self
                .members
                .iter()
                .any(|member| member.reader.has_reached_end(run, history));
            (unread.is_some() || !is_at_end).then(|| {
                let members = Vec::from_iter(self.members.iter().map(|member| {
                    (
                        self.protocols.for_member(member.number),
                        member.reader.position(run, history),
                    )
                }));
                format!(
                    "{} has not read all of {}: {unread:?}; members at {members:?}",
                    self.id, history.name
                )
            })
        })
    }

    /// Returns the first offset below `end` that the group should have read but has not. In a
    /// recreated topic, offsets that the deleted topic had reached are excused. Offsets are looked
    /// up by topic name, so a late response can start a member at the deleted topic's position.
    fn first_unread(&self, run: &Scenario, history: &History, end: i64) -> Option<i64> {
        let start = run.model.inherited_position_max(history);
        let mut owed = history
            .owed(start..end, run.model.latest_time)
            .map(|entry| entry.offset);
        owed.find(|offset| !self.read.contains(&(history.id, *offset)))
    }
}

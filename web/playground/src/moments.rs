//! [`Moment`]: an event worth stopping at, found in the brokers' traces and the metadata.

use std::collections::VecDeque;
use std::mem::take;

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::trace::TraceEvent;
use ottla_protocol::Str;
use serde::{Deserialize, Serialize};

use super::cuts::{self, Cut};
use super::deliveries::Deliveries;
use super::removals::Removal;
use super::scaling::Scaling;
use super::{Headline, LossView, Machines, View};

/// The category of an event on the playground's timeline, such as a command, a fault or an
/// election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MomentKind {
    /// The visitor typed a command, or a program has committed or aborted.
    Command,
    /// A broker is down, paused or cut off.
    Fault,
    /// A broker has recovered.
    Healed,
    /// A partition or the quorum has a new leader.
    Election,
    /// A partition's ISR has changed.
    Isr,
    /// A group has rebalanced.
    Rebalance,
    /// A tool ended with an error.
    Error,
    /// A lesson's forbidden condition has come true.
    Broken,
    /// Records have left a log, or the event of a lesson has happened.
    Notice,
}

/// A notable event on the playground's timeline, such as a fault or an election, with its simulated
/// time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The time of the event, in virtual µs.
    pub at_us: u64,
    pub kind: MomentKind,
    /// A short description, such as `exam-topic-0 → 2`.
    pub what: String,
    /// The event's data, from which the page words a caption.
    pub event: Option<Event>,
}

/// A notable change in the simulated cluster, such as a leader election, an ISR change or a
/// rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// Acknowledged records are gone.
    Lost(LossView),
    /// A partition has another leader, or none (−1). `count` partitions changed at this instant.
    Elected {
        topic: String,
        partition: i32,
        leader: i32,
        before: i32,
        epoch: i32,
        count: usize,
    },
    /// Another broker is the active controller.
    Controls(i32),
    /// A broker is down, paused or cut off.
    Unwell(i32),
    /// A broker has recovered.
    Healed(i32),
    /// A broker has left or joined the ISR of a partition, whose size went `from` → `to`.
    Isr {
        topic: String,
        partition: i32,
        broker: i32,
        from: usize,
        to: usize,
    },
    /// A group has rebalanced.
    Rebalanced { group: String, generation: i32 },
    /// A Streams application has committed: for the first time since a rebalance or a pause.
    Committed { application: String },
    /// Records have left a log, or the event of a lesson has happened.
    Notice(Box<Headline>),
    /// A link was cut, or is whole again.
    Link(Box<Headline>),
}

/// Commits less than this far apart share one moment, in virtual µs. A busy application commits
/// every second, and a moment for each would push all others off the timeline.
const COMMIT_PAUSE_US: u64 = 5_000_000;

/// The most broker events that are kept; the oldest go first.
const DEEDS_MAX: usize = 300;

/// A broker's action or state change, for display in the playground, with its simulated time and
/// the partition concerned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeedView {
    /// The time of the event, in virtual µs.
    pub at_us: u64,
    pub broker: i32,
    pub kind: DeedKind,
    pub partition: String,
}

/// A kind of broker event that the playground displays, such as appending records, becoming leader
/// or going down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeedKind {
    /// The broker has appended records.
    Appended { log_end_offset: i64 },
    /// The high watermark has advanced.
    Committed { high_watermark: i64 },
    /// The broker has taken the leadership from the broker `before`.
    Leads { epoch: i32, before: i32 },
    /// A broker is down, paused or cut off.
    Unwell,
    /// A broker has recovered.
    Healed,
}

/// A detector of timeline events, such as elections and broker faults, which compares the cluster
/// with its previous state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watcher {
    /// Leader and ISR, in order.
    partitions: SmallMap<(Str, i32), (i32, Vec<i32>)>,
    controller: Option<i32>,
    /// The brokers that are down, paused or cut off.
    unwell: Vec<i32>,
    cuts: Vec<Cut>,
    pub(crate) scaling: Scaling,
    pub deliveries: Deliveries,
    generations: SmallMap<Str, i32>,
    /// When each Streams application last committed in its current generation.
    commits: SmallMap<Str, u64>,
    /// The newest metadata that was looked at.
    metadata: i64,
    found: Vec<Moment>,
    deeds: VecDeque<DeedView>,
}

impl Watcher {
    /// Creates the watcher that announces notable events in the playground's cluster. Brokers that
    /// already exist will not be announced as added.
    pub(crate) fn new(world: &Machines) -> Self {
        let mut watcher = Self::default();
        watcher.scaling.look(world);
        watcher
    }

    /// Forgets the metadata of a cluster whose disks were formatted anew.
    pub(crate) fn forget_cluster(&mut self) {
        let Self {
            unwell,
            cuts,
            found,
            ..
        } = take(self);
        *self = Self {
            unwell,
            cuts,
            found,
            ..Self::default()
        };
    }

    /// Takes the notable cluster events found since the last call, to be marked on the playground's
    /// timeline.
    pub(crate) fn take(&mut self) -> Vec<Moment> {
        take(&mut self.found)
    }

    /// Returns the brokers' recent actions and state changes, oldest first.
    pub(crate) fn deeds(&self) -> impl Iterator<Item = &DeedView> {
        self.deeds.iter()
    }

    /// Records a broker's action for the timeline, such as an append or becoming leader. Only the
    /// last `DEEDS_MAX` actions are kept.
    fn record_action(&mut self, at_us: u64, broker: i32, kind: DeedKind, partition: String) {
        if self.deeds.len() == DEEDS_MAX {
            self.deeds.pop_front();
        }
        self.deeds.push_back(DeedView {
            at_us,
            broker,
            kind,
            partition,
        });
    }

    /// Adds a text-only entry, `what`, to the playground's timeline at the simulated time `at_us`.
    pub(crate) fn note(&mut self, at_us: u64, kind: MomentKind, what: String) {
        self.add(Moment {
            at_us,
            kind,
            what,
            event: None,
        });
    }

    /// Adds a cluster event, such as an election or a rebalance, to the playground's timeline.
    /// `what` describes it.
    pub(crate) fn record_event(&mut self, at_us: u64, what: String, event: Event) {
        let kind = match event {
            Event::Lost(_) => MomentKind::Error,
            Event::Elected { .. } | Event::Controls(_) => MomentKind::Election,
            Event::Unwell(_) => MomentKind::Fault,
            Event::Healed(_) => MomentKind::Healed,
            Event::Isr { .. } => MomentKind::Isr,
            Event::Rebalanced { .. } => MomentKind::Rebalance,
            Event::Committed { .. } => MomentKind::Command,
            Event::Notice(_) => MomentKind::Notice,
            Event::Link(_) => MomentKind::Fault,
        };
        self.add(Moment {
            at_us,
            kind,
            what,
            event: Some(event),
        });
    }

    /// Adds a notice with this headline to the playground's timeline.
    pub(crate) fn announce(&mut self, at_us: u64, headline: Headline) {
        self.record_event(
            at_us,
            headline.en.sentence.clone(),
            Event::Notice(Box::new(headline)),
        );
    }

    /// Adds an event to the timeline. Simultaneous events of the same kind, such as elections in
    /// several partitions, are merged into one, except for commands.
    fn add(&mut self, moment: Moment) {
        let sort = |moment: &Moment| {
            let is_offline = matches!(moment.event, Some(Event::Elected { leader: -1, .. }));
            (
                moment.kind,
                moment.event.as_ref().map(std::mem::discriminant),
                is_offline,
            )
        };
        let mut at_once = self
            .found
            .iter_mut()
            .rev()
            .take_while(|found| found.at_us == moment.at_us);

        match at_once
            .find(|found| sort(found) == sort(&moment) && moment.kind != MomentKind::Command)
        {
            Some(Moment {
                event: Some(Event::Elected { count, .. }),
                ..
            }) => *count += 1,
            Some(_) => {}
            None => self.found.push(moment),
        }
    }

    /// Turns the brokers' trace events, such as metadata changes, rebalances and appends, into
    /// entries of the playground's timeline.
    pub(crate) fn hear(&mut self, world: &Machines, traces: Vec<(Instant, i32, TraceEvent)>) {
        for (at, host, event) in traces {
            match event {
                TraceEvent::MetadataPublished { offset } if offset > self.metadata => {
                    self.metadata = offset;
                    self.record_metadata_changes(world, at.0, host);
                    self.look_at_brokers(world);
                }
                TraceEvent::GroupChanged {
                    group,
                    state,
                    generation_id,
                    members,
                } if state == "Stable"
                    && members > 0
                    && self.generations.insert(group.clone(), generation_id)
                        != Some(generation_id) =>
                {
                    self.commits.remove(&group);
                    let what = format!("{group} · generation {generation_id}");
                    self.record_event(
                        at.0,
                        what,
                        Event::Rebalanced {
                            group: group.to_string(),
                            generation: generation_id,
                        },
                    );
                }
                TraceEvent::OffsetCommitted { group, .. } => self.record_commit(world, at.0, group),
                TraceEvent::RecordsAppended {
                    partition,
                    last_offset,
                    ..
                } if !is_internal(&partition.topic) => {
                    let kind = DeedKind::Appended {
                        log_end_offset: last_offset + 1,
                    };
                    self.record_action(at.0, host, kind, partition.to_string());
                }
                TraceEvent::HighWatermarkAdvanced {
                    partition,
                    high_watermark,
                } if !is_internal(&partition.topic) => {
                    self.record_action(
                        at.0,
                        host,
                        DeedKind::Committed { high_watermark },
                        partition.to_string(),
                    );
                }
                other => {
                    if let Some((.., headline)) = Removal::of(world, host, &other) {
                        self.announce(at.0, headline);
                    }
                }
            }
        }
    }

    /// Adds a group's offset commit to the timeline if the group is a Streams application. A commit
    /// within `COMMIT_PAUSE_US` of the previous one is left out.
    fn record_commit(&mut self, world: &Machines, at: u64, group: Str) {
        let mut instances = world
            .programs()
            .filter_map(|(_, program)| program.job.instance());
        if instances.any(|instance| group == instance.application_id())
            && self
                .commits
                .insert(group.clone(), at)
                .is_none_or(|last| at >= last + COMMIT_PAUSE_US)
        {
            self.record_event(
                at,
                format!("{group} · commit"),
                Event::Committed {
                    application: group.to_string(),
                },
            );
        }
    }

    /// Notes which brokers are down, paused or cut off. Call it after a possible change to one.
    pub(crate) fn look_at_brokers(&mut self, world: &Machines) {
        let at = world.now().monotonic.0;
        let is_unwell = |id: i32| world.is_paused(id) || world.is_cut_off(id);
        let unwell: Vec<i32> = world
            .hosts()
            .filter(|(id, host)| host.node().is_none() || is_unwell(*id))
            .map(|(id, _)| id)
            .collect();
        self.set_unavailable_brokers(at, unwell);
        self.record_link_changes(world, at);
    }

    /// Adds an event to the timeline if a network link has been cut or restored since the last
    /// call.
    fn record_link_changes(&mut self, world: &Machines, at_us: u64) {
        let before = std::mem::replace(&mut self.cuts, cuts::of(world));
        let (kind, headline) = match self.cuts.iter().find(|cut| !before.contains(cut)) {
            Some(cut) => (MomentKind::Fault, cuts::headline(&self.cuts, *cut)),
            None if before.iter().all(|(from, to)| world.is_cut(*from, *to)) => return,
            None => (MomentKind::Healed, cuts::restored(self.cuts.len())),
        };
        let what = headline.en.sentence.clone();
        self.add(Moment {
            at_us,
            kind,
            what,
            event: Some(Event::Link(Box::new(headline))),
        });
    }

    /// Replaces the set of unavailable brokers, and records each new fault and recovery.
    fn set_unavailable_brokers(&mut self, at: u64, unwell: Vec<i32>) {
        let before = std::mem::replace(&mut self.unwell, unwell.clone());
        for id in unwell.iter().filter(|id| !before.contains(id)) {
            self.record_action(at, *id, DeedKind::Unwell, String::new());
            self.record_event(at, format!("broker {id}"), Event::Unwell(*id));
        }
        for id in before.iter().filter(|id| !unwell.contains(id)) {
            self.record_action(at, *id, DeedKind::Healed, String::new());
            self.record_event(at, format!("broker {id}"), Event::Healed(*id));
        }
    }

    /// Adds changes of the controller, leaders and ISRs to the timeline at the time `at`, as the
    /// metadata of the node `host` shows them.
    fn record_metadata_changes(&mut self, world: &Machines, at: u64, host: i32) {
        let node = world
            .hosts()
            .find(|(id, _)| *id == host)
            .and_then(|(_, host)| host.node());
        let Some(published) = node.map(|node| &node.published) else {
            return;
        };

        self.set_active_controller(at, published.leader_id);
        let topics = published
            .image
            .topics_by_name()
            .filter(|topic| !is_internal(&topic.name));
        for topic in topics {
            for (index, partition) in &topic.partitions {
                self.record_partition_change(
                    at,
                    &topic.name,
                    *index,
                    partition.leader,
                    partition.leader_epoch,
                    &partition.isr,
                );
            }
        }
    }

    /// Records timeline events for the controller, broker, leader and ISR changes in a new view of
    /// a real cluster.
    pub(crate) fn look_at_cluster(&mut self, view: &View) {
        let at = view.now_us;
        let controller = view.brokers.iter().find(|broker| broker.controller);
        self.set_active_controller(at, controller.map_or(-1, |broker| broker.id));
        let unwell = view.brokers.iter().filter(|broker| !broker.is_running);
        self.set_unavailable_brokers(at, unwell.map(|broker| broker.id).collect());

        for topic in view.topics.iter().filter(|topic| !topic.internal) {
            let name = Str::from(topic.name.as_str());
            for partition in &topic.partitions {
                self.record_partition_change(
                    at,
                    &name,
                    partition.index,
                    partition.leader,
                    partition.leader_epoch,
                    &partition.isr,
                );
            }
        }
    }

    /// Notes the active controller, and records an event if it has changed.
    fn set_active_controller(&mut self, at: u64, id: i32) {
        if id >= 0
            && self
                .controller
                .replace(id)
                .is_some_and(|before| before != id)
        {
            self.record_event(at, format!("controller → {id}"), Event::Controls(id));
        }
    }

    /// Compares a partition with its last seen state, and adds an event to the playground's
    /// timeline for a new leader, or else for a changed ISR.
    fn record_partition_change(
        &mut self,
        at: u64,
        topic: &Str,
        index: i32,
        leader: i32,
        epoch: i32,
        isr: &[i32],
    ) {
        let mut isr = isr.to_vec();
        isr.sort_unstable();
        let now = (leader, isr);
        let Some((before, isr)) = self.partitions.insert((topic.clone(), index), now.clone())
        else {
            return;
        };

        if before != leader {
            self.record_action(
                at,
                leader,
                DeedKind::Leads { epoch, before },
                format!("{topic}-{index}"),
            );

            let event = Event::Elected {
                topic: topic.to_string(),
                partition: index,
                leader,
                before,
                epoch,
                count: 1,
            };
            self.record_event(at, format!("{topic}-{index} → {leader}"), event);
        } else if let Some(&broker) = isr
            .iter()
            .chain(&now.1)
            .find(|id| isr.contains(id) != now.1.contains(id))
        {
            let event = Event::Isr {
                topic: topic.to_string(),
                partition: index,
                broker,
                from: isr.len(),
                to: now.1.len(),
            };
            let isr: Vec<String> = now.1.iter().map(i32::to_string).collect();
            self.record_event(at, format!("{topic}-{index} ISR {}", isr.join(",")), event);
        }
    }
}

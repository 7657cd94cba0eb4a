//! The balancer: the active controller moves replicas and voters towards the cluster's [`Goals`].
//!
//! It stores no plan. Each step reads the metadata and writes ordinary reassignments, so a new
//! controller just goes on. Without a goal it only checks after a change whether a topic has to
//! follow the cluster, and otherwise has no timer and sends no request.
#![allow(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    reason = "its positions and counts are its own"
)]

mod layout;
mod levelling;
mod orders;
mod planner;
mod report;
mod sizes;
pub(crate) mod voters;

use std::sync::Arc;

use ottla_base::small_map::SmallMap;
use ottla_base::time::{Instant, Now};
use ottla_client::balancer::{MARKED_STORE, Order, Report};
use ottla_client::health::FRAGILE_QUORUM;
use ottla_client::network::LinkEvent;
use ottla_log::LogStore;
use ottla_planted::{Mutation, Planted};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsResponse, ListPartitionReassignmentsResponse,
};

use self::layout::PlannerInput;
use self::sizes::DiskUsageTracker;
use super::cluster::Cluster;
use super::{
    ApiError, ControllerMessage, ControllerRequest, ControllerResponse, MetadataReplica, following,
    leadership,
};
use crate::config::BrokerConfig;
use crate::effect::{Cx, Effect, LinkOwner};
use crate::metadata::goals::{self, Goals};
use crate::metadata::{MetadataImage, MetadataRecord, store_tokens};
use crate::quorum::OpenError;
use crate::quorum::raft::QuorumEvent;

/// The pause after a step if the metadata changes, ms. `IDLE_MS` is added if it does not.
const PAUSE_MS: i64 = 20;
const IDLE_MS: i64 = 1_000;
/// A step reads every partition, so the pause grows with them.
const PARTITIONS_PER_MS: usize = 200;
/// The pause after an operator's own reassignment or cancellation, ms. It gives time to turn the
/// balancer off.
const YIELD_MS: i64 = 15_000;
const HEAL_THRESHOLD: &str = "confluent.balancer.heal.broker.failure.threshold.ms";

/// The state of the controller's automatic replica balancer. It is not persisted, and starts anew
/// whenever a controller becomes active.
#[derive(Clone, Debug, Default)]
pub(super) struct Balancer {
    due: Option<Instant>,
    /// The earliest time of the next step.
    earliest: Instant,
    /// The log end offset when the goals were last checked.
    seen_offset: i64,
    down_since: SmallMap<i32, Instant>,
    pub sizes: DiskUsageTracker,
    pub report: Option<Arc<Report>>,
}

/// The plan of one balancer run, not carried out yet: the records to write, any change of voters,
/// and the status report.
struct Step {
    records: Vec<MetadataRecord>,
    /// The changes of topics' minimums, which count on the partitions as they are before `records`.
    settings: Vec<MetadataRecord>,
    voter_change: Option<QuorumEvent>,
    report: Report,
    partitions: usize,
}

impl Balancer {
    /// Returns when the balancer should next run, or `None` if no run is scheduled.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due.map(|due| due.max(self.earliest))
    }
}

/// Returns the pause after a step that has read so many partitions, in ms.
fn pause_ms(partitions: usize) -> i64 {
    PAUSE_MS + (partitions / PARTITIONS_PER_MS) as i64
}

/// Returns the metadata records that one run of the balancer's planner would write, without
/// applying them. The brokers in `lost` count as gone for good. It exists so that the planner can
/// be measured on its own.
pub fn next_moves(
    image: &MetadataImage,
    config: &BrokerConfig,
    lost: Vec<i32>,
) -> Vec<MetadataRecord> {
    let cluster = Cluster {
        image,
        config,
        planted: Planted::default(),
    };
    planner::plan(&PlannerInput {
        cluster,
        goals: Goals::of(image, config),
        lost,
        disks: &SmallMap::new(),
    })
    .records
}

impl<S: LogStore> MetadataReplica<S> {
    /// Schedules a balancer run after the metadata log or its leader has changed. Stops the
    /// balancer instead if this node is not the active controller, or if the balancer has no goal
    /// to work towards.
    pub(super) fn wake_balancer(&mut self, cx: &mut Cx<'_, S, impl ControllerMessage>) {
        let now = cx.now.monotonic;
        let offset = if self.log.leads() {
            self.quorum().log().end_offset()
        } else {
            0
        };
        if std::mem::replace(&mut self.balancer.seen_offset, offset) == offset {
            return;
        }

        let image = self.log.tip().tip();
        let may_follow = image.cluster.brokers.size() > 1;
        if self.log.leads() && (may_follow || self.has_balancer_goal()) {
            let since = |id| self.balancer.down_since.get(&id).copied().unwrap_or(now);
            self.balancer.down_since = image
                .brokers()
                .filter(|broker| broker.fenced)
                .map(|broker| (broker.id, since(broker.id)))
                .collect();
            self.balancer.due = Some(now);
        } else {
            self.stop_balancer(cx);
        }
    }

    /// Tells whether the balancer acts on its own, or has an operator's order to carry out.
    fn has_balancer_goal(&self) -> bool {
        let image = self.log.tip().tip();
        let voters = self.log.quorum().voters();
        let goals = Goals::of(image, &self.config);
        goals.is_active(image) || goals.removed.iter().any(|id| voters.get(*id).is_some())
    }

    fn stop_balancer(&mut self, cx: &mut Cx<'_, S, impl ControllerMessage>) {
        if self.balancer.due.take().is_some() {
            self.balancer.down_since = SmallMap::new();
            self.balancer.sizes.forget();
            self.publish_balancer_report(cx, None);
        }
    }

    /// Runs one round of the cluster balancer, if one is due. Writes the resulting metadata
    /// records, and starts any change of the quorum's voters that was planned.
    pub(super) fn balance(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
    ) -> Result<(), OpenError> {
        let now = cx.now.monotonic;
        if self.balancer.deadline().is_none_or(|due| due > now) {
            return Ok(());
        }

        let image = self.log.tip().tip();
        let goals = Goals::of(image, &self.config);
        if !self.has_balancer_goal() && !following::is_behind(image, &self.config, &goals) {
            let topics = image.topics.by_id.values();
            let partitions = topics.map(|topic| topic.partitions.size()).sum();
            self.balancer.earliest = now.plus_ms(pause_ms(partitions));
            self.stop_balancer(cx);
            return Ok(());
        }

        let Step {
            mut records,
            mut settings,
            voter_change,
            report,
            partitions,
        } = self.plan_balancer_step(cx.now, self.planner_input(cx.now, cx.traces.planted()));
        self.balancer.earliest = now.plus_ms(pause_ms(partitions));
        self.balancer.due = Some(self.balancer.earliest.plus_ms(IDLE_MS));
        self.balancer
            .sizes
            .send_due_requests(now, &self.published, &self.config, report.moves > 0);

        let image = self.log.tip().tip();
        let sizes = &self.balancer.sizes;
        // The step may have chosen a broker that cannot be reached.
        match sizes.unreachable(now, image, self.config.node_id) {
            None => records.clear(),
            Some(ids) if ids == goals::unreachable_brokers(image) => {}
            Some(ids) => {
                let list = Vec::from_iter(ids.iter().map(i32::to_string)).join(",");
                records = Vec::from_iter(goals::setting_record(image, goals::UNREACHABLE, &list));
            }
        }

        self.publish_balancer_report(cx, Some(report));
        settings.append(&mut records);
        let effects = self.write_and_respond(cx, settings, None)?;
        self.perform_effects(cx, effects.into())?;
        voter_change.map_or(Ok(()), |event| self.drive_quorum(cx, event))
    }

    /// Drives the balancer's connections to the brokers, over which it learns replica and disk
    /// sizes.
    pub(super) fn drive_balancer_links(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        event: Option<LinkEvent>,
    ) {
        for effect in self
            .balancer
            .sizes
            .handle(cx.now.monotonic, &self.published, event)
        {
            cx.effects.push(Effect::Link {
                owner: LinkOwner::Balancer,
                effect,
            });
        }
    }

    /// Handles a request for the balancer's status report, or a command to it such as removing a
    /// node. Returns the records to write and the response, or `None` for any other request.
    pub(super) fn handle_balancer_request(
        &mut self,
        now: Now,
        planted: Planted,
        request: &ControllerRequest,
    ) -> Option<(Vec<MetadataRecord>, ControllerResponse)> {
        match request {
            ControllerRequest::ListPartitionReassignments(request) if Report::is_asked(request) => {
                Some((Vec::new(), self.status_response(now, planted)))
            }
            ControllerRequest::AlterPartitionReassignments(request) => {
                if let Some(order) = store_tokens::decode_request(request) {
                    let records =
                        Vec::from_iter(store_tokens::update_record(self.log.tip().tip(), order));
                    let response = AlterPartitionReassignmentsResponse::default();
                    return Some((
                        records,
                        ControllerResponse::AlterPartitionReassignments(response),
                    ));
                }

                let Some(order) = Order::of(request) else {
                    if self.balancer.report.is_some() {
                        self.balancer.earliest = now.monotonic.plus_ms(YIELD_MS);
                    }
                    return None;
                };

                let (records, (error_code, error_message)) = match orders::apply_command(
                    self.planner_input(now, planted),
                    self.quorum(),
                    now,
                    &order,
                ) {
                    Ok((records, message)) => (records, (0, Some(message.into()))),
                    Err(error) => (Vec::new(), ApiError::split(Err(error))),
                };
                let response = AlterPartitionReassignmentsResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                };
                Some((
                    records,
                    ControllerResponse::AlterPartitionReassignments(response),
                ))
            }
            _ => None,
        }
    }

    /// Builds the response that carries the report for `ottla status`.
    pub(super) fn status_response(&self, now: Now, planted: Planted) -> ControllerResponse {
        ControllerResponse::ListPartitionReassignments(ListPartitionReassignmentsResponse {
            error_message: Some(self.status(now, planted).into()),
            ..Default::default()
        })
    }

    /// Returns the report for `ottla status`, if this node reaches no active controller.
    pub fn status_without_quorum(&self, now: Now) -> Option<String> {
        let has_quorum = self.log.leads() || self.reaches_leader();
        (!has_quorum).then(|| self.status(now, Planted::default()))
    }

    fn status(&self, now: Now, planted: Planted) -> String {
        let facts = self.planner_input(now, planted);
        let image = facts.cluster.image;
        let mut report =
            report::block_if_disabled(&facts, self.plan_balancer_step(now, facts.clone()).report);
        if !self.log.leads() {
            report = self.without_quorum(report);
        }

        let store = if store_tokens::StoreTokens::of(image).store.is_zero() {
            ""
        } else {
            MARKED_STORE
        };
        format!("{report}{store}{}", report::versions(image))
    }

    /// Publishes the balancer's report if it has changed.
    fn publish_balancer_report(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        report: Option<Report>,
    ) {
        self.drive_balancer_links(cx, None);
        if self.balancer.report.as_deref() != report.as_ref() && self.has_published {
            self.balancer.report = report.map(Arc::new);
            self.republish(cx);
        }
    }

    /// Gathers the planner's input: metadata, goals, lost brokers and disk usage.
    fn planner_input(&self, now: Now, planted: Planted) -> PlannerInput<'_> {
        let image = self.log.tip().tip();
        let config = &*self.config;
        let threshold_ms = goals::setting(image, HEAL_THRESHOLD)
            .and_then(|value| value.parse().ok())
            .unwrap_or(config.confluent_balancer_heal_threshold_ms);
        let lost = self
            .balancer
            .down_since
            .iter()
            .filter(|(_, since)| (0..=now.monotonic.ms_since(**since)).contains(&threshold_ms));
        PlannerInput {
            cluster: Cluster {
                image,
                config,
                planted,
            },
            goals: Goals::of(image, config),
            lost: lost.map(|(id, _)| *id).collect(),
            disks: &self.balancer.sizes.disks,
        }
    }

    /// Plans the balancer's next reassignments and change of voters, without carrying them out. A
    /// leaving node is drained first, then loses its vote, and is unregistered last.
    fn plan_balancer_step(&self, now: Now, facts: PlannerInput<'_>) -> Step {
        let PlannerInput { cluster, goals, .. } = &facts;
        let mut plan = planner::plan(&facts);
        let is_drained = |id: &i32| {
            plan.brokers
                .iter()
                .all(|broker| broker.id != *id || broker.held == 0)
        };
        let drained = Vec::from_iter(goals.removed.iter().copied().filter(is_drained));
        let mut voter_change =
            voters::next_change(self.quorum(), now, cluster.image, goals, &drained);
        if cluster.planted.is(Mutation::VotersNotAdded) && drained.is_empty() {
            voter_change = Ok(None);
        }

        let gone = drained
            .iter()
            .filter(|id| self.quorum().voters().get(**id).is_none())
            .find_map(|id| cluster.image.broker(*id));
        if let Some(broker) = gone {
            plan.records = leadership::unregister(*cluster, broker);
        }

        let mut report = report::build(&facts, &plan, self.quorum(), &voter_change);
        let fragility = voters::fault_tolerance_warning(self.quorum(), now, cluster.image);
        report
            .reasons
            .extend(fragility.map(|sentence| (FRAGILE_QUORUM.into(), sentence)));
        self.report_unreachable_voters(now, &mut report);
        plan.records.extend(
            Goals {
                factors: plan.factors,
                ..goals.clone()
            }
            .records(cluster.image),
        );

        Step {
            records: plan.records,
            settings: plan.settings,
            voter_change: voter_change.ok().flatten(),
            report,
            partitions: plan.partitions,
        }
    }
}

#[cfg(test)]
mod tests;

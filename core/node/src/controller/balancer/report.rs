//! A plan in words: balanced, moving or blocked, and why.

use ottla_client::balancer::{Node, NodeVersions, Report, State};
use ottla_client::health::{STUCK_MOVE, UNREACHABLE};
use ottla_log::LogStore;

use super::layout::{Broker, BrokerStatus, Plan, PlannerInput};
use super::planner;
use crate::metadata::MetadataImage;
use crate::metadata::features::SOFTWARE_PREFIX;
use crate::metadata::goals::{self, ENABLE, Goals};
use crate::quorum::raft::{Quorum, QuorumEvent};

/// A reason that the balancer's report gives for its status. The variants for work in progress come
/// first, then those for obstacles, then warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Copying,
    Healing,
    Draining,
    Replicating,
    Racks,
    Relieving,
    Levelling,
    Leaders,
    CatchingUp,
    LastReplica,
    NoBroker,
    NoRoom,
    Offline,
    FailedDirectory,
    Stuck,
    Unreachable,
    Down,
    DownAndEmpty,
    FullDisk,
    OneReplica,
}

impl Cause {
    /// Describes why the balancer is busy or blocked, as a keyword such as `no_room` and a sentence
    /// for the operator. `count` is how many partitions, topics or brokers are affected, and
    /// `first` names one of them.
    #[rustfmt::skip]
    pub(super) fn reason(self, count: usize, first: &str) -> (String, String) {
        let (word, sentence) = match self {
            Self::Copying => ("copying", "New replicas are copying {}."),
            Self::Healing => ("healing", "The replicas of a lost broker will be replaced in {}."),
            Self::Draining => ("draining", "A leaving broker has yet to hand over {}."),
            Self::Replicating => ("replicating", "The replication factor will change for {}."),
            Self::Racks => ("racks", "A further rack will get a replica of {}."),
            Self::Relieving => ("relieving", "A full disk will be relieved of {}."),
            Self::Levelling => ("levelling", "Brokers with fewer replicas will take {}."),
            Self::Leaders => ("leaders", "Brokers with fewer leaders will lead {}."),
            Self::CatchingUp => ("catching_up", "Replicas are catching up with {}."),
            Self::LastReplica => ("last_replica",
                "The last replica of {} is down. Start its broker, or see \"A lost last replica\" in docs/recovery.md."),
            Self::NoBroker => ("no_broker",
                "Too few brokers can take replicas for the replication factor of {}. \
                 Start, add or uncordon a node, or lower the factor by ottla replicas."),
            Self::NoRoom => ("no_room", "No disk has room for {}. Let a node join, or shorten the retention."),
            Self::Offline => ("offline", "There is no leader for {}."),
            Self::FailedDirectory => ("failed_directory",
                "A replica of {} takes no writes. If its disk is full, make room. If the disk has failed, replace it or remove the node."),
            Self::Stuck => (STUCK_MOVE,
                "The move of {} makes no progress, so others go first. Its leader or the remote store may be out of reach."),
            Self::Unreachable => (UNREACHABLE,
                "Broker {} does not respond at its advertised address, and gets no replicas. Check advertised.listeners."),
            Self::Down | Self::DownAndEmpty => ("down", "Broker {} is down. Start it, or give it up by ottla remove."),
            Self::FullDisk => ("full_disk", "The disks of broker {} are more than 80 % full."),
            Self::OneReplica => ("one_replica", "There is only one replica of {}: see ottla replicas."),
        };
        let subjects = if count > 1 { format!("{first} (and {} more)", count - 1) } else { first.to_owned() };
        (word.into(), sentence.replace("{}", &subjects))
    }
}

/// Builds the balancer's status report, which says whether the cluster is balanced, moving or
/// blocked, and why. `voter_change` is the next change to the quorum's voters, if any, or the
/// reason why it is blocked.
pub(super) fn build<S: LogStore>(
    facts: &PlannerInput<'_>,
    plan: &Plan,
    quorum: &Quorum<S>,
    voter_change: &Result<Option<QuorumEvent>, String>,
) -> Report {
    let image = facts.cluster.image;
    let mut causes = plan.causes.clone();
    for broker in plan
        .brokers
        .iter()
        .filter(|broker| matches!(broker.standing, BrokerStatus::Down | BrokerStatus::Lost))
    {
        let cause = if broker.held > 0 || quorum.voters().get(broker.id).is_some() {
            Cause::Down
        } else {
            Cause::DownAndEmpty
        };
        causes
            .or_insert_with(cause, || (0, broker.id.to_string()))
            .0 += 1;
    }

    for id in goals::unreachable_brokers(image) {
        causes
            .or_insert_with(Cause::Unreachable, || (0, id.to_string()))
            .0 += 1;
    }

    let state = match (causes.keys().next(), voter_change) {
        _ if !plan.records.is_empty()
            || !plan.settings.is_empty()
            || matches!(voter_change, Ok(Some(_))) =>
        {
            State::Moving
        }
        _ if causes.contains_key(&Cause::Stuck) && !causes.contains_key(&Cause::Copying) => {
            State::Blocked
        }
        (Some(cause), _) if *cause <= Cause::CatchingUp => State::Moving,
        (Some(cause), _) if *cause <= Cause::Down => State::Blocked,
        (_, Err(_)) => State::Blocked,
        _ => State::Balanced,
    };
    let of_voters = voter_change.as_ref().map_or_else(
        |reason| Some(reason.clone()),
        |change| change.as_ref().map(|_| "The voters are changing.".into()),
    );

    let controllers = quorum
        .voters()
        .ids()
        .into_iter()
        .filter(|id| plan.brokers.iter().all(|broker| broker.id != *id));
    let nodes = plan
        .brokers
        .iter()
        .map(|broker| (broker.id, Some(broker)))
        .chain(controllers.map(|id| (id, None)));
    let names = image
        .brokers()
        .take(1)
        .flat_map(|broker| &broker.endpoints)
        .map(|endpoint| &endpoint.name);
    let shared = names.filter(|name| {
        image
            .brokers()
            .all(|broker| broker.endpoint(name).is_some())
    });

    Report {
        state,
        moves: plan.under_way + plan.planned,
        bytes_left: plan.bytes_left,
        nodes: nodes
            .map(|(id, broker)| node_report(facts, quorum, id, broker))
            .collect(),
        reasons: causes
            .iter()
            .map(|(cause, (count, first))| cause.reason(*count, first))
            .chain(of_voters.map(|reason| ("voters".into(), reason)))
            .collect(),
        replicating: plan
            .factors
            .iter()
            .filter_map(|goal| Some(image.topic_by_id(goal.0)?.name.to_string()))
            .collect(),
        cluster_id: image.cluster_id.to_string(),
        has_znodes: facts.cluster.config.serves_zookeeper(),
        listeners: [&quorum.config().listener]
            .into_iter()
            .chain(shared)
            .map(ToString::to_string)
            .collect(),
    }
}

/// Changes the report from balanced to blocked if replicas or leaders should move but automatic
/// balancing is off.
pub(super) fn block_if_disabled(facts: &PlannerInput<'_>, mut report: Report) -> Report {
    let goals = Goals {
        is_automatic: true,
        ..facts.goals.clone()
    };
    if !facts.goals.is_automatic
        && report.state == State::Balanced
        && planner::plan(&PlannerInput {
            goals,
            ..facts.clone()
        })
        .planned
            > 0
    {
        report.state = State::Blocked;
        report.reasons.insert(
            0,
            (
                "off".into(),
                format!("Replicas or leaders would move, but the balancer is off: see {ENABLE}."),
            ),
        );
    }
    report
}

/// Reads the software version of each node from its last registration.
pub(super) fn versions(image: &MetadataImage) -> NodeVersions {
    let brokers = image.brokers().map(|broker| (broker.id, &broker.features));
    let controllers = image
        .controllers()
        .filter(|controller| image.broker(controller.id).is_none());
    let mut versions = NodeVersions::default();
    for (id, features) in
        brokers.chain(controllers.map(|controller| (controller.id, &controller.features)))
    {
        if let Some(version) = features
            .keys()
            .find_map(|name| name.strip_prefix(SOFTWARE_PREFIX))
        {
            versions.add(id, version);
        }
    }
    versions
}

/// Describes one node for the balancer's report: its state, addresses, and replica and leader
/// counts. `broker` is `None` for a node that is only a controller.
fn node_report<S: LogStore>(
    PlannerInput { cluster, goals, .. }: &PlannerInput<'_>,
    quorum: &Quorum<S>,
    id: i32,
    broker: Option<&Broker>,
) -> Node {
    let state = match broker.map(|broker| broker.standing) {
        _ if goals.removed.contains(&id) => "leaving",
        None => "controller",
        Some(BrokerStatus::Up) => "up",
        Some(BrokerStatus::Cordoned) => "cordoned",
        Some(BrokerStatus::Unreachable) => UNREACHABLE,
        Some(_) => "down",
    };
    let address = |host: &str, port: u16| {
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    };

    let endpoint = cluster.image.broker(id).and_then(|broker| {
        broker
            .endpoint(&cluster.config.inter_broker_listener_name)
            .or(broker.endpoints.first())
    });
    Node {
        id,
        state: state.into(),
        replicas: broker.map_or(0, |broker| broker.held),
        leaders: broker.map_or(0, |broker| broker.led),
        broker: endpoint
            .map(|endpoint| address(&endpoint.host, endpoint.port))
            .unwrap_or_default(),
        voter: quorum
            .voters()
            .peer(id, &quorum.config().listener)
            .map(|endpoint| address(&endpoint.host, endpoint.port))
            .unwrap_or_default(),
    }
}

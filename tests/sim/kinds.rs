//! The kinds of worlds that the simulator knows.

use ottla_planted::Mutation;
use ottla_playground::visitor::{self, Acks};
use ottla_sim::checks::Checker;
use ottla_sim::cluster::{Feature, Preset, Protocols};
use ottla_sim::{Tally, cluster, ensemble, one_log, quorum};

use super::runner::{Coverage, Kind, Shown, named};

/// Bugs that show sooner in a cluster than in a lone broker, whose groups seldom rebalance.
const OF_REBALANCES: [Mutation; 2] = [
    Mutation::GenerationNotRaised,
    Mutation::GenerationNotPersisted,
];

/// The checkers that have work both in a cluster and in a single broker.
const OF_LOGS: [Checker; 17] = [
    Checker::LogsAreSound,
    Checker::HighWatermarkInLog,
    Checker::AcknowledgedIsThere,
    Checker::DeletedStaysDeleted,
    Checker::NothingSkipped,
    Checker::NoDuplicate,
    Checker::ProducerOrder,
    Checker::ProducerIdsUnique,
    Checker::LeaderEpochsRise,
    Checker::ReadInOrder,
    Checker::CommitsBehindReads,
    Checker::AcknowledgedOffsets,
    Checker::GenerationsRise,
    Checker::OneOwner,
    Checker::MetadataKept,
    Checker::TimesAreFound,
    Checker::CorruptionRefused,
];

/// A single broker and its clients.
pub fn broker() -> Kind {
    let of_restarts = [
        Checker::CrashKeepsLogs,
        Checker::PowerLossKeepsSynced,
        Checker::CrashKeepsGroups,
        Checker::EpochRises,
        Checker::NothingLeftOver,
        Checker::SequencesAccepted,
        Checker::DirectoryGoesAlone,
    ];

    Kind {
        name: "brokers",
        option: "",
        faults: names(cluster::Fault::of_one_broker()),
        checkers: [names(OF_LOGS), names(of_restarts)].concat(),
        mutations: Mutation::BROKER
            .into_iter()
            .filter(|bug| !OF_REBALANCES.contains(bug))
            .collect(),
        coverage: Coverage::Each,
        run: |seed, mutation, trim| of_cluster(cluster::play(Preset::Broker, seed, mutation, trim)),
        ..world()
    }
}

/// Clusters with any workloads, settings, operations and faults.
pub fn world() -> Kind {
    Kind {
        name: "worlds",
        option: "--world ",
        faults: [names(Feature::ALL), names(cluster::Fault::every())].concat(),
        checkers: [
            names(cluster::Promise::ALL),
            names(cluster::Promise::OF_WORKLOADS),
            names(OF_LOGS),
        ]
        .concat(),
        mutations: vec![
            Mutation::CheckpointOfDeletedTopicKept,
            Mutation::CompactionIgnoresAbsentReplica,
            Mutation::UploadNotVerified,
            Mutation::JournalReusedEarly,
            Mutation::LeaderAcknowledgesUnsynced,
            Mutation::FollowerAcknowledgesUnsynced,
            Mutation::OwnLogTrusted,
            Mutation::WakeUpLost,
            Mutation::OlderSegmentKept,
        ],
        seeds_per_mutation: 1_000,
        is_trimmed: true,
        coverage: Coverage::Pairs,
        run: |seed, mutation, trim| of_cluster(cluster::play(Preset::World, seed, mutation, trim)),
    }
}

/// Replication, under producers and classic groups.
pub fn cluster() -> Kind {
    Kind {
        name: "clusters",
        option: "--cluster ",
        mutations: Mutation::CLUSTER.into_iter().chain(OF_REBALANCES).collect(),
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| {
            of_cluster(cluster::play(
                Preset::Cluster(Protocols::Classic),
                seed,
                mutation,
                trim,
            ))
        },
        ..world()
    }
}

/// Groups of the consumer protocol (KIP-848). Odd seeds have classic members too.
pub fn groups() -> Kind {
    Kind {
        name: "clusters with consumer groups",
        option: "--groups ",
        mutations: Mutation::GROUPS.to_vec(),
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| {
            let protocols = if seed % 2 == 0 {
                Protocols::Consumer
            } else {
                Protocols::Mixed
            };
            of_cluster(cluster::play(
                Preset::Cluster(protocols),
                seed,
                mutation,
                trim,
            ))
        },
        ..world()
    }
}

/// Transactional producers, and workers that copy a topic exactly once.
pub fn transactions() -> Kind {
    Kind {
        name: "pipelines",
        option: "--transactions ",
        mutations: Mutation::TRANSACTIONS.to_vec(),
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| {
            of_cluster(cluster::play(Preset::Transactions, seed, mutation, trim))
        },
        ..world()
    }
}

/// A share group that works off a topic.
pub fn shares() -> Kind {
    Kind {
        name: "queues",
        option: "--shares ",
        mutations: vec![
            Mutation::AcknowledgedBeforeSaved,
            Mutation::LockNeverEnds,
            Mutation::DeadLetterNotRetried,
        ],
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| of_cluster(cluster::play(Preset::Shares, seed, mutation, trim)),
        ..world()
    }
}

/// Idempotent producers with several batches in flight.
pub fn appends() -> Kind {
    Kind {
        name: "producers",
        option: "--appends ",
        mutations: Vec::new(),
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| {
            of_cluster(cluster::play(Preset::Appends, seed, mutation, trim))
        },
        ..world()
    }
}

/// A cluster that grows and shrinks.
pub fn growth() -> Kind {
    Kind {
        name: "growing clusters",
        option: "--growth ",
        mutations: Mutation::BALANCER.to_vec(),
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| of_cluster(cluster::play(Preset::Growth, seed, mutation, trim)),
        ..world()
    }
}

/// Tiered topics and their store.
pub fn tiering() -> Kind {
    Kind {
        name: "tiered topics",
        option: "--tiering ",
        mutations: Mutation::TIERING.to_vec(),
        coverage: Coverage::Partial,
        run: |seed, mutation, trim| {
            of_cluster(cluster::play(Preset::Tiering, seed, mutation, trim))
        },
        ..world()
    }
}

fn of_cluster(report: cluster::Report) -> Shown {
    let Tally {
        events,
        frames,
        frames_delayed,
        frames_lost,
        losses,
        ..
    } = report.tally;
    let mut exercised = named(&report.exercised);
    exercised.extend(named(&report.exercised_of_logs));

    let mut faults = named(&report.faults);
    faults.extend(
        names(report.features)
            .into_iter()
            .map(|feature| (feature, 1)),
    );
    Shown {
        hash: report.hash,
        faults,
        exercised,
        counts: vec![
            ("events", events),
            ("frames sent", frames),
            ("frames delayed", frames_delayed),
            ("frames lost", frames_lost),
            ("leaders of partitions", report.elections.0),
            ("active controllers", report.elections.1),
            ("files a power loss changed", losses.files),
            ("names a power loss undid", losses.entries),
        ],
        violations: report.violations,
        journal: report.journal,
        recording: None,
    }
}

/// A log alone.
pub fn log() -> Kind {
    Kind {
        name: "logs",
        option: "--log ",
        faults: names(one_log::LogFault::all()),
        checkers: names(one_log::LogChecker::ALL),
        mutations: Mutation::LOG.to_vec(),
        seeds_per_mutation: 1_000,
        is_trimmed: false,
        coverage: Coverage::Each,
        run: |seed, mutation, _| {
            let report = one_log::run(seed, mutation);
            Shown {
                hash: report.hash,
                faults: named(&report.faults),
                exercised: named(&report.exercised),
                violations: told(report.violations),
                ..Shown::default()
            }
        },
    }
}

/// The replicas of a quorum.
pub fn quorum() -> Kind {
    Kind {
        name: "quorums",
        option: "--quorum ",
        faults: names(quorum::Fault::all()),
        checkers: names(quorum::Checker::ALL),
        mutations: Mutation::QUORUM.to_vec(),
        seeds_per_mutation: 1_000,
        is_trimmed: false,
        coverage: Coverage::Each,
        run: |seed, mutation, _| {
            let report = quorum::run(seed, mutation);
            let counts = report.counts;
            Shown {
                hash: report.hash,
                faults: named(&report.faults),
                exercised: named(&report.exercised),
                counts: vec![
                    ("events", counts.events),
                    ("messages sent", counts.messages),
                    ("messages lost", counts.lost),
                    ("messages repeated", counts.repeated),
                    ("syncs", counts.syncs),
                    ("elections", counts.elections),
                    ("snapshots taken", counts.snapshots),
                    ("snapshots installed", counts.installed),
                    ("voters added", counts.voters_added),
                    ("voters removed", counts.voters_removed),
                    ("files a power loss changed", counts.losses.files),
                    ("names a power loss undid", counts.losses.entries),
                ],
                violations: told(report.violations),
                journal: report.journal,
                recording: None,
            }
        },
    }
}

/// The servers of a ZooKeeper ensemble and their clients.
pub fn zookeeper() -> Kind {
    Kind {
        name: "ensembles",
        option: "--zookeeper ",
        faults: names(ensemble::Fault::ALL),
        checkers: names(ensemble::Promise::ALL),
        mutations: Mutation::ENSEMBLE.to_vec(),
        seeds_per_mutation: 300,
        is_trimmed: false,
        coverage: Coverage::Each,
        run: |seed, mutation, _| {
            let report = ensemble::run(seed, mutation);
            let Tally {
                events,
                frames,
                frames_delayed,
                frames_lost,
                losses,
                ..
            } = report.tally;
            Shown {
                hash: report.hash,
                faults: named(&report.faults),
                exercised: named(&report.promises.exercised),
                counts: vec![
                    ("events", events),
                    ("frames sent", frames),
                    ("frames delayed", frames_delayed),
                    ("frames lost", frames_lost),
                    ("writes acknowledged", report.writes),
                    ("watches that fired", report.events),
                    ("sessions that went on", report.resumed),
                    ("files a power loss changed", losses.files),
                    ("names a power loss undid", losses.entries),
                ],
                violations: told(report.promises.violations),
                journal: Vec::new(),
                recording: None,
            }
        },
    }
}

/// Playgrounds whose visitors lose nothing.
pub fn playground() -> Kind {
    Kind {
        option: "--playground ",
        run: |seed, _, _| visit(seed, Acks::All),
        ..careless()
    }
}

/// Playgrounds whose visitors write with `acks=1`. Failing seeds show the resulting data loss.
pub fn careless() -> Kind {
    Kind {
        name: "playgrounds",
        option: "--careless ",
        faults: names(visitor::Harm::ALL),
        checkers: names(visitor::Promise::ALL),
        mutations: Vec::new(),
        seeds_per_mutation: 0,
        is_trimmed: false,
        coverage: Coverage::Each,
        run: |seed, _, _| visit(seed, Acks::Leader),
    }
}

fn visit(seed: u64, acks: Acks) -> Shown {
    let visit = visitor::visit(seed, acks);
    Shown {
        hash: visit.hash,
        faults: named(&visit.harms),
        exercised: named(&visit.exercised),
        violations: told(visit.broken.into_iter().collect()),
        recording: Some(visit.recording.to_text()),
        ..Shown::default()
    }
}

fn names<T: std::fmt::Debug>(all: impl IntoIterator<Item = T>) -> Vec<String> {
    all.into_iter().map(|one| format!("{one:?}")).collect()
}

fn told<T: std::fmt::Debug>(violations: Vec<(T, String)>) -> Vec<(String, String)> {
    violations
        .into_iter()
        .map(|(checker, sentence)| (format!("{checker:?}"), sentence))
        .collect()
}

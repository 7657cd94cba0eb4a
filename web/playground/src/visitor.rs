//! Seeded visitors that write records while brokers fail and recover. A failure yields a
//! [`Recording`], which the page can open.

use std::fmt;

use ottla_base::rng::Rng;
use ottla_base::tree::BTreeMap;

use super::{Goal, Input, Recording, Session};

/// Brokers that a visit harms, one after another.
const ROUNDS: u32 = 4;
/// The time that a cluster has to recover, in virtual seconds.
const RECOVERY_S: u64 = 60;
const SECOND_US: u64 = 1_000_000;
const TOPIC: &str = "exam-topic";
const EVERYBODY: &str = "localhost:9092,localhost:9093,localhost:9094";

/// A fault that is injected into a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    Kill,
    Stop,
    Pause,
    /// The broker is cut off from the network.
    Cut,
    /// Its machine loses power.
    Unplug,
}

impl Harm {
    pub const ALL: [Self; 5] = [Self::Kill, Self::Stop, Self::Pause, Self::Cut, Self::Unplug];

    /// Returns the playground's `sim` subcommands that inject and heal this fault, such as `pause`
    /// and `resume`.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Kill => ("kill", "start"),
            Self::Stop => ("stop", "start"),
            Self::Pause => ("pause", "resume"),
            Self::Cut => ("cut", "heal"),
            Self::Unplug => ("unplug", "start"),
        }
    }
}

/// A guarantee that is checked during a seeded fault-injection run of the playground.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// Acknowledged records survive an election.
    AcknowledgedIsKept,
    /// All replicas return to the ISR once all brokers have recovered.
    BecomesWhole,
}

impl Promise {
    pub const ALL: [Self; 2] = [Self::AcknowledgedIsKept, Self::BecomesWhole];
}

/// The `acks` setting of the playground's producers: `1` or `all`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=1`: a record that only the leader has is lost with it.
    Leader,
    /// `acks=all`
    All,
}

impl fmt::Display for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::All { "-1" } else { "1" })
    }
}

/// The result of a seeded run in which a simulated user produces records while brokers fail and
/// recover.
#[derive(Clone, Debug)]
pub struct Visit {
    /// The trace hash of the run.
    pub hash: u64,
    /// The number of injected faults of each kind.
    pub harms: BTreeMap<Harm, u64>,
    /// The number of checks of each guarantee.
    pub exercised: BTreeMap<Promise, u64>,
    /// The violated guarantee, with a description.
    pub broken: Option<(Promise, String)>,
    /// The inputs up to the end or the violation.
    pub recording: Recording,
}

/// Simulates a playground user who produces records with `acks` while injecting faults into random
/// brokers, one at a time. Stops early if a guarantee is broken.
pub fn visit(seed: u64, acks: Acks) -> Visit {
    let mut rng = Rng::from_seed(seed);
    let mut session = Session::new(seed);
    let line = |session: &mut Session, terminal: u8, text: String| {
        session.input(Input::Line { terminal, text });
    };
    let pass =
        |session: &mut Session, microseconds: u64| session.advance(session.now_us() + microseconds);
    let create = "--replication-factor 3 --partitions 1 --config min.insync.replicas=2";
    line(
        &mut session,
        0,
        format!("kafka-topics.sh --create --bootstrap-server {EVERYBODY} --topic {TOPIC} {create}"),
    );

    pass(&mut session, 3 * SECOND_US);
    // An unreachable goal keeps the forbidden condition checked until the end.
    let never = Goal::Partitions {
        topic: TOPIC.into(),
        count: 0,
    };
    let lost = Goal::Lost {
        topic: TOPIC.into(),
        records: 1,
    };
    session.input(Input::Learn {
        goals: vec![never],
        forbid: vec![lost.clone()],
    });

    line(
        &mut session,
        0,
        format!(
            "kafka-verifiable-producer.sh --bootstrap-server {EVERYBODY} --topic {TOPIC} --throughput 50 --acks {acks}"
        ),
    );
    session.input(Input::OpenTerminal { terminal: 1 });

    let mut harms = BTreeMap::new();
    let mut exercised = BTreeMap::new();
    let mut broken = None;
    for _ in 0..ROUNDS {
        pass(&mut session, SECOND_US + rng.below(3 * SECOND_US));
        let harm = Harm::ALL[rng.below(Harm::ALL.len() as u64) as usize];
        let (befalls, cures) = harm.words();
        let broker = 1 + rng.below(3);
        *harms.entry(harm).or_default() += 1;
        line(&mut session, 1, format!("sim {befalls} broker {broker}"));
        pass(&mut session, SECOND_US + rng.below(20 * SECOND_US));
        line(&mut session, 1, format!("sim {cures} broker {broker}"));

        // Wait for recovery: Kafka guarantees nothing if the next fault comes sooner.
        let is_whole = (0..RECOVERY_S).any(|_| {
            pass(&mut session, SECOND_US);
            all_replicas_in_sync(&session)
        });
        *exercised.entry(Promise::AcknowledgedIsKept).or_default() += 1;
        *exercised.entry(Promise::BecomesWhole).or_default() += 1;

        let has_lost = session
            .view()
            .progress
            .is_some_and(|progress| progress.broken.is_some());
        if has_lost {
            broken = Some((Promise::AcknowledgedIsKept, lost.to_string()));
        } else if !is_whole {
            let sentence =
                format!("{TOPIC} is not whole {RECOVERY_S} s after `sim {cures} broker {broker}`");
            broken = Some((Promise::BecomesWhole, sentence));
        }

        if broken.is_some() {
            break;
        }
    }

    let recording = session.record();
    Visit {
        hash: session.playground().trace_hash(),
        harms,
        exercised,
        broken,
        recording,
    }
}

/// Returns whether all replicas of `TOPIC` are in sync.
fn all_replicas_in_sync(session: &Session) -> bool {
    let view = session.view();
    let mut partitions = view
        .topics
        .iter()
        .filter(|topic| topic.name == TOPIC)
        .flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.isr.len() == partition.replicas.len())
}

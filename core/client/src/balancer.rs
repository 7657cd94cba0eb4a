//! Orders to the balancer of the active controller, and its report.
//!
//! They travel in Kafka's requests about reassignments, under names that no topic can have. So any
//! broker checks their permissions and forwards them, also one of Apache Kafka.

use std::fmt::{self, Display};

use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
};

/// The error message for a cluster that gives no report.
pub const ABSENT: &str =
    "The active controller has no balancer: it is Apache Kafka's, or an earlier Ottla's.";
/// A line after a [`Report`]'s, if the cluster's remote store has its marker.
pub const MARKED_STORE: &str = "store\tmarked\n";
const STATUS: &str = "@status";
const VERSION: &str = "balancer 1";

/// A command to the controller's balancer: to add or remove a node, cancel a removal, or change a
/// topic's replication factor. Its outcome is returned in the response's top-level error code and
/// message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Takes this node id, or for -1 a new one. The message of the response is the id.
    Join(i32),
    Remove(i32),
    CancelRemoval(i32),
    /// Changes a topic's replication factor.
    Replicate(String, i32),
}

impl Order {
    /// Encodes this balancer command for sending to the controller. It travels as an
    /// AlterPartitionReassignments request whose topic name, such as `@join`, names the command.
    pub fn request(&self) -> AlterPartitionReassignmentsRequest {
        let (name, &partition_index) = match self {
            Self::Join(id) => ("@join".into(), id),
            Self::Remove(id) => ("@remove".into(), id),
            Self::CancelRemoval(id) => ("@keep".into(), id),
            Self::Replicate(topic, factor) => (format!("@replicate {topic}").into(), factor),
        };
        let partitions = vec![ReassignablePartition {
            partition_index,
            replicas: None,
        }];
        AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic { name, partitions }],
            ..Default::default()
        }
    }

    /// Decodes a balancer command, such as removing a node. A command is sent as a reassignment of
    /// a pseudo-topic such as `@remove`. Returns `None` for an ordinary reassignment.
    pub fn of(request: &AlterPartitionReassignmentsRequest) -> Option<Self> {
        let [topic] = &request.topics[..] else {
            return None;
        };
        let number = topic.partitions.first()?.partition_index;
        Some(match &*topic.name {
            "@join" => Self::Join(number),
            "@remove" => Self::Remove(number),
            "@keep" => Self::CancelRemoval(number),
            name => Self::Replicate(name.strip_prefix("@replicate ")?.into(), number),
        })
    }
}

/// The balancer's progress in spreading replicas over the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Balanced,
    Moving,
    /// Replicas need to move, but cannot.
    Blocked,
}

impl State {
    pub const ALL: [Self; 3] = [Self::Balanced, Self::Moving, Self::Blocked];

    /// Returns the cluster balancer's state as text: `balanced`, `moving` or `blocked`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Balanced => "balanced",
            Self::Moving => "moving",
            Self::Blocked => "blocked",
        }
    }
}

/// The replica balancer's status: its state, remaining moves and nodes. It is sent as text in a
/// response's message field, in lines of tab-separated fields. A reader skips lines that it does
/// not know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub state: State,
    /// The number of moves in progress or planned. Further ones may follow from these.
    pub moves: usize,
    pub bytes_left: i64,
    pub nodes: Vec<Node>,
    /// The reasons for the state, each as a keyword for programs and a message for people.
    pub reasons: Vec<(String, String)>,
    /// The topics whose replication factor is changing.
    pub replicating: Vec<String>,
    pub cluster_id: String,
    pub has_znodes: bool,
    /// The names of the controller listener and of the listeners that all brokers have.
    pub listeners: Vec<String>,
}

/// A node's entry in the balancer's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: i32,
    /// `up`, `down`, `cordoned`, `leaving`, or `controller` for a node without the broker role.
    pub state: String,
    pub replicas: usize,
    pub leaders: usize,
    /// The node's broker address; `voter` is its controller address. Either may be empty.
    pub broker: String,
    pub voter: String,
}

/// The software version of each node that has registered one. It is sent as extra lines after the
/// text of the balancer's [`Report`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeVersions(Vec<(i32, String)>);

impl NodeVersions {
    /// Records the software version of node `id`, replacing control characters with spaces.
    pub fn add(&mut self, id: i32, version: &str) {
        self.0.push((id, version.replace(char::is_control, " ")));
    }

    /// Returns the version of node `id`, if it is known.
    pub fn of(&self, id: i32) -> Option<&str> {
        self.0
            .iter()
            .find(|(node, _)| *node == id)
            .map(|(_, version)| &**version)
    }

    /// Reads the nodes' versions from the `version` lines of a balancer report, skipping all other
    /// lines.
    pub fn parse(text: &str) -> Self {
        let entry = |line: &str| {
            let mut fields = line.strip_prefix("version\t")?.split('\t');
            let version = fields.next()?.parse().ok()?;
            Some((version, fields.next()?.to_owned()))
        };
        Self(text.lines().filter_map(entry).collect())
    }
}

impl Display for NodeVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|(id, version)| writeln!(f, "version\t{id}\t{version}"))
    }
}

impl Report {
    /// Builds the request for the partition balancer's status report. It is a
    /// ListPartitionReassignments for the pseudo-topic `STATUS`, so that any broker authorises it
    /// and forwards it to the controller.
    pub fn request() -> ListPartitionReassignmentsRequest {
        let topic = ListPartitionReassignmentsTopics {
            name: STATUS.into(),
            partition_indexes: Vec::new(),
        };
        ListPartitionReassignmentsRequest {
            topics: Some(vec![topic]),
            ..Default::default()
        }
    }

    /// Builds a request for the report that a node without an active controller answers itself,
    /// with the reason [`NO_QUORUM`](crate::health::NO_QUORUM). Such a report may be outdated.
    pub fn request_even_without_quorum() -> ListPartitionReassignmentsRequest {
        let topic = ListPartitionReassignmentsTopics {
            name: STATUS.into(),
            partition_indexes: vec![0],
        };
        ListPartitionReassignmentsRequest {
            topics: Some(vec![topic]),
            ..Default::default()
        }
    }

    /// Tells whether `request` is [`Self::request_even_without_quorum`].
    pub fn is_asked_even_without_quorum(request: &ListPartitionReassignmentsRequest) -> bool {
        request.topics == Self::request_even_without_quorum().topics
    }

    /// Tells whether `request` asks for the balancer's report. A client requests the report through
    /// ListPartitionReassignments, by naming only the special topic `STATUS`.
    pub fn is_asked(request: &ListPartitionReassignmentsRequest) -> bool {
        matches!(request.topics.as_deref(), Some([topic]) if *topic.name == *STATUS)
    }

    /// Parses the balancer's report from its tab-separated lines, ignoring unknown ones. Returns
    /// `None` if it is malformed or has another version.
    pub fn parse(text: &str) -> Option<Self> {
        let mut report = Self::default();
        for line in text.strip_prefix(VERSION)?.lines() {
            match Vec::from_iter(line.split('\t'))[..] {
                ["cluster", id, state, moves, bytes, ..] => {
                    report.state = State::ALL
                        .into_iter()
                        .find(|candidate| candidate.name() == state)?;
                    (report.cluster_id, report.moves, report.bytes_left) =
                        (id.into(), moves.parse().ok()?, bytes.parse().ok()?);
                }
                ["node", id, state, replicas, leaders, broker, voter, ..] => {
                    report.nodes.push(Node {
                        id: id.parse().ok()?,
                        state: state.into(),
                        replicas: replicas.parse().ok()?,
                        leaders: leaders.parse().ok()?,
                        broker: broker.into(),
                        voter: voter.into(),
                    });
                }
                ["reason", cause, sentence, ..] => {
                    report.reasons.push((cause.into(), sentence.into()));
                }
                ["replicating", topic, ..] => report.replicating.push(topic.into()),
                ["znodes", has, ..] => report.has_znodes = has == "true",
                ["listener", name, ..] => report.listeners.push(name.into()),
                _ => {}
            }
        }
        Some(report)
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cluster_id,
            state,
            moves,
            bytes_left,
            ..
        } = self;
        writeln!(
            f,
            "{VERSION}\ncluster\t{cluster_id}\t{}\t{moves}\t{bytes_left}",
            state.name()
        )?;

        for Node {
            id,
            state,
            replicas,
            leaders,
            broker,
            voter,
        } in &self.nodes
        {
            writeln!(
                f,
                "node\t{id}\t{state}\t{replicas}\t{leaders}\t{broker}\t{voter}"
            )?;
        }

        self.reasons
            .iter()
            .try_for_each(|(cause, sentence)| writeln!(f, "reason\t{cause}\t{sentence}"))?;
        writeln!(f, "znodes\t{}", self.has_znodes)?;
        self.replicating
            .iter()
            .try_for_each(|topic| writeln!(f, "replicating\t{topic}"))?;
        self.listeners
            .iter()
            .try_for_each(|name| writeln!(f, "listener\t{name}"))
    }
}

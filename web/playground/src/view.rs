//! The view that a page draws: one bounded snapshot of a playground.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_client::assigned_partitions;
use ottla_log::{FetchIsolation, LogStore as _, MemoryStore};
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::config::BrokerConfig;
use ottla_node::coordinator::Runtime;
use ottla_node::coordinator::group::GroupCoordinator;
use ottla_node::coordinator::group::modern::{GroupKind, ModernGroup, Source, Unit};
use ottla_node::coordinator::group::offsets;
use ottla_node::metadata::{MetadataImage, Published, TopicImage};
use ottla_node::partition::Partition;
use ottla_protocol::{ApiKey, Uuid};
use ottla_record::{Compressors, ControlRecordType, batches};
use ottla_sim::ProcessId;
use ottla_sim::world::{Flight, Party};
use ottla_tools::Tool;
use serde::{Deserialize, Serialize};

use super::clients::{self, ClientView};
use super::lesson::ProgressView;
use super::losses::LossView;
use super::operation::process_id;
use super::program::ToolProgram;
use super::shell::Terminal;
use super::streams::view::{ApplicationView, applications};
use super::{Machines, frames, nodes};
use crate::job::Job;

/// The most frames that a view lists one by one.
const FLIGHTS_MAX: usize = 200;
/// Cells of a partition that are shown at most.
pub(crate) const CELLS_MAX: i64 = 24;
/// The offsets at a partition's end that a lesson's goals look at. Each look reads them all.
const JUDGED_MAX: i64 = 10_000;
/// Letters of a value that are shown at most.
const VALUE_MAX: usize = 80;
/// Bytes of a partition's end that are read to find its last cells.
pub(crate) const TAIL_BYTES: u32 = 64 * 1024;
/// Topics that are shown at most.
pub(crate) const TOPICS_MAX: usize = 100;

/// A snapshot of the cluster, its clients and the terminals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Virtual microseconds since the beginning.
    pub now_us: u64,
    /// In order of id.
    pub brokers: Vec<BrokerView>,
    /// In order of name.
    pub topics: Vec<TopicView>,
    /// In order of name.
    pub groups: Vec<GroupView>,
    /// In order of opening.
    pub terminals: Vec<TerminalView>,
    /// Frames on their way, and those of the last moments; the oldest first.
    pub flights: Vec<FlightView>,
    /// The counts of the frames that `flights` leaves out, by source and destination.
    pub edges: Vec<EdgeView>,
    /// The progress of the open lesson.
    pub progress: Option<ProgressView>,
    /// The programs that run in terminals.
    pub clients: Vec<ClientView>,
    /// Acknowledged records that are gone.
    pub losses: Vec<LossView>,
    /// The Streams applications that run in terminals.
    pub applications: Vec<ApplicationView>,
}

/// A broker's state as the page shows it, such as whether it is running, fenced or the active
/// controller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerView {
    pub id: i32,
    pub is_running: bool,
    pub is_paused: bool,
    /// All traffic to and from the broker is blocked.
    pub is_cut_off: bool,
    pub is_fenced: bool,
    /// Whether it is the active controller.
    pub controller: bool,
    /// Whether it has a vote in the quorum of controllers.
    pub is_voter: bool,
    pub port: u16,
    /// The id of the broker's current or last process.
    pub process_id: u32,
}

/// A topic as the playground's page shows it: its name, its id and its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicView {
    pub name: String,
    pub id: String,
    pub internal: bool,
    /// In order of index.
    pub partitions: Vec<PartitionView>,
}

/// A partition, as the controller knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionView {
    pub index: i32,
    /// −1 if the partition has no leader.
    pub leader: i32,
    pub leader_epoch: i32,
    /// In order of assignment: the preferred leader first.
    pub replicas: Vec<ReplicaView>,
    /// Brokers that are in sync.
    pub isr: Vec<i32>,
}

impl PartitionView {
    /// Returns the leader's replica, or the preferred (first) replica if there is no leader.
    pub fn led(&self) -> Option<&ReplicaView> {
        self.replicas
            .iter()
            .find(|replica| replica.broker == self.leader)
            .or(self.replicas.first())
    }
}

/// A replica's log. A stopped broker's log is shown as the broker left it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaView {
    pub broker: i32,
    /// First offset kept.
    pub log_start_offset: i64,
    /// First offset that consumers do not see, as far as this replica knows.
    pub high_watermark: i64,
    /// The offset of the next record.
    pub log_end_offset: i64,
    /// First offset that `read_committed` consumers do not see.
    pub last_stable_offset: i64,
    /// The newest records, oldest first: all that there are from `cells_from` on. Compaction leaves
    /// gaps.
    pub cells: Vec<CellView>,
    /// The offset from which `cells` is complete.
    pub cells_from: i64,
}

/// A record as the page draws it: one cell of a partition's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellView {
    pub offset: i64,
    /// Its key as text.
    pub key: Option<String>,
    /// Its value as text, cut short.
    pub value: String,
    /// In milliseconds.
    pub timestamp: i64,
    /// Bytes of key and value.
    pub bytes: u32,
    /// `None` outside of transactions.
    pub transactional: Option<Transactional>,
}

/// The transaction details of a displayed record: its producer id and, for a transaction marker,
/// whether it commits or aborts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transactional {
    pub producer_id: i64,
    /// The outcome that a marker records; `None` for a record.
    pub marks: Option<Fate>,
}

/// The state of a transaction as one replica's log shows it: open, committed or aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    Open,
    Committed,
    Aborted,
}

impl CellView {
    /// Tells whether the record is a transaction's commit or abort marker, which consumers never
    /// receive.
    pub fn is_marker(&self) -> bool {
        self.transactional
            .is_some_and(|transactional| transactional.marks.is_some())
    }
}

impl ReplicaView {
    /// Returns whether the transaction of the record `cell` is open, committed or aborted; `None`
    /// if the record is not transactional.
    pub fn fate(&self, cell: &CellView) -> Option<Fate> {
        let producer_id = cell.transactional?.producer_id;
        let later = self
            .cells
            .iter()
            .filter(|later_cell| later_cell.offset >= cell.offset)
            .filter_map(|later_cell| later_cell.transactional);
        Some(
            later
                .filter(|transactional| transactional.producer_id == producer_id)
                .find_map(|transactional| transactional.marks)
                .unwrap_or(Fate::Open),
        )
    }
}

/// A consumer group as the page displays it: its state, members and committed offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupView {
    pub id: String,
    /// Kafka's name of the group's state.
    pub state: String,
    /// Counts rebalances.
    pub generation: i32,
    /// The name of the group's assignor or protocol.
    pub protocol: String,
    /// In order of member id.
    pub members: Vec<MemberView>,
    /// Committed offsets, in order.
    pub offsets: Vec<OffsetView>,
}

/// A group member as the playground displays it, with its assigned partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    pub id: String,
    pub client_id: String,
    pub host: String,
    /// The member's assignment.
    pub partitions: Vec<(String, i32)>,
}

/// A group's committed offset and lag in one partition, as the playground displays them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetView {
    pub topic: String,
    pub partition: i32,
    /// The next offset to read.
    pub committed: i64,
    /// The next offset that its member hands out, if that runs in a terminal.
    pub position: Option<i64>,
    /// The high watermark.
    pub log_end: i64,
    /// The distance from the committed offset to the high watermark.
    pub lag: i64,
}

/// The state of a playground terminal that the page displays: its prompt, output lines, running
/// program and editor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalView {
    pub id: u8,
    pub prompt: String,
    /// The working directory.
    pub directory: String,
    /// The name of the running program.
    pub running: Option<String>,
    pub lines: Vec<LineView>,
    pub exit_code: Option<i32>,
    /// The file that is edited in it.
    pub editor: Option<EditorView>,
}

/// A file as it was when its editor opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditorView {
    pub path: String,
    pub text: String,
    /// Counts the terminal's editors, since one may open the same file as the last has just closed.
    pub number: u32,
}

/// A line of a terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineView {
    pub kind: LineKind,
    /// The text without its line break.
    pub text: String,
}

/// The kind of a line in a terminal: a command, typed input, standard output or error, or the
/// playground's own message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LineKind {
    /// A command, with the prompt before it.
    Prompt,
    /// Standard output.
    Out,
    /// Standard error.
    Err,
    /// Typed into a program.
    Input,
    /// A sentence of the playground itself, for the Korean page.
    Korean,
    /// A sentence of the playground itself, for the English page.
    English,
}

/// The sender or receiver of a network frame in the playground: a broker, or the program in a
/// terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// A broker, by id.
    Broker(i32),
    /// The program in a terminal, by the terminal's number.
    Terminal(u8),
}

/// The category of a request or response, which decides its shape in the cluster diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageKind {
    /// Records to a leader.
    Produce,
    /// Records from a leader, to consumers and followers.
    Fetch,
    /// Everything else.
    Control,
}

/// A request or response frame on the network, as the page draws it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlightView {
    /// Grows with every frame that is sent.
    pub number: u64,
    pub from: Place,
    pub to: Place,
    /// Kafka's name of the frame's API.
    pub api: String,
    /// The category of that API.
    pub kind: MessageKind,
    pub is_response: bool,
    /// Virtual µs.
    pub sent_us: u64,
    /// The expected time of arrival, in virtual µs.
    pub arrives_us: u64,
    /// The frame has arrived or was lost.
    pub is_over: bool,
    /// A heartbeat, or a Fetch without records. Set only in [`View::flights`].
    pub is_routine: bool,
    /// The first partition of a Produce or Fetch, as `orders-0`. Set only in [`View::flights`].
    pub partition: Option<String>,
}

/// A summary of the network traffic from one endpoint to another: a count of the frames that are
/// too many to show individually.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeView {
    pub from: Place,
    pub to: Place,
    pub count: u32,
}

/// Adds to `view`, a view of the cluster, the playground's open terminals, the clients that run in
/// them, and the network traffic.
pub(crate) fn of(mut view: View, world: &Machines, terminals: &[Terminal]) -> View {
    let open = terminals.iter().filter(|terminal| terminal.is_open());
    view.clients = open
        .clone()
        .filter_map(|terminal| clients::of(world, terminal))
        .collect();
    view.terminals = open
        .map(|terminal| view_terminal(world, terminal))
        .collect();
    view_flights(&mut view, world, terminals);
    view_positions(&mut view, world.programs());
    view
}

/// Yields the broker id of every replica of the non-internal topics, with duplicates.
pub(crate) fn replica_holders(view: &View) -> impl Iterator<Item = i32> {
    let partitions = view
        .topics
        .iter()
        .filter(|topic| !topic.internal)
        .flat_map(|topic| &topic.partitions);
    partitions
        .flat_map(|partition| &partition.replicas)
        .map(|replica| replica.broker)
}

/// Returns the most recent cluster metadata held by any simulated node.
pub(crate) fn newest(world: &Machines) -> Option<&Arc<Published>> {
    let published = world
        .hosts()
        .filter_map(|(_, host)| Some(&host.last_node()?.published));
    published.max_by_key(|published| published.offset)
}

pub(crate) fn name_of_topic(world: &Machines, id: Uuid) -> Option<String> {
    newest(world)?
        .image
        .topic_by_id(id)
        .map(|topic| topic.name.to_string())
}

/// Takes a snapshot of the simulated cluster for display: its brokers, its groups, and the topics
/// whose names pass `is_wanted`.
pub(crate) fn of_cluster(world: &Machines, is_wanted: impl Fn(&str) -> bool) -> View {
    let mut view = View {
        now_us: world.now().monotonic.0,
        applications: applications(world),
        ..View::default()
    };
    let newest = newest(world);
    let controller = active_controller(world);

    for (id, host) in nodes::brokers(world) {
        view.brokers.push(BrokerView {
            id,
            is_running: host.node().is_some(),
            is_paused: host.node().is_some() && world.is_paused(id),
            is_cut_off: world.is_cut_off(id),
            is_fenced: newest
                .and_then(|newest| newest.image.broker(id))
                .is_none_or(|broker| broker.fenced),
            controller: controller == Some(id),
            is_voter: !host.config.advertised_controller_listeners.is_empty(),
            port: host
                .config
                .advertised_listeners
                .first()
                .map_or(0, |listener| listener.port),
            process_id: process_id(id, host.incarnation()),
        });
    }

    if let Some(newest) = newest {
        let topics = newest
            .image
            .topics_by_name()
            .filter(|topic| is_wanted(&topic.name))
            .take(TOPICS_MAX);
        view.topics = topics.map(|topic| view_topic(world, topic)).collect();
        view.groups = groups(world);
    }
    view
}

/// Finds the quorum's leader. If several nodes claim to lead, the newest epoch wins.
fn active_controller(world: &Machines) -> Option<i32> {
    let leaders = world.hosts().filter_map(|(id, host)| {
        let quorum = host.node()?.controller.quorum();
        quorum.has_claimed().then_some((quorum.epoch(), id))
    });
    leaders.max().map(|(_, id)| id)
}

/// Describes a request or response in flight, for the page to draw. Returns `None` if its API is
/// unknown, or its client was not started from any of `terminals`.
pub(crate) fn of_flight(
    number: u64,
    flight: &Flight,
    terminals: &[Terminal],
) -> Option<FlightView> {
    let place = |party: Party| match party {
        Party::Host(id) => Some(Place::Broker(id)),
        Party::Process(id) => {
            let terminal = terminals.iter().find(|terminal| terminal.has_run(id));
            terminal.map(|terminal| Place::Terminal(terminal.id()))
        }
    };
    let api = flight.question?.api;
    Some(FlightView {
        number,
        from: place(flight.from)?,
        to: place(flight.to)?,
        api: api.name().to_owned(),
        kind: match api {
            ApiKey::Produce => MessageKind::Produce,
            ApiKey::Fetch => MessageKind::Fetch,
            _ => MessageKind::Control,
        },
        is_response: flight.is_response,
        sent_us: flight.sent.0,
        arrives_us: flight.arrives.0,
        is_over: flight.is_over,
        is_routine: false,
        partition: None,
    })
}

/// Adds the newest `FLIGHTS_MAX` network frames in flight to the view. The remaining ones are only
/// counted, by sender and receiver.
fn view_flights(view: &mut View, world: &Machines, terminals: &[Terminal]) {
    let mut counts: SmallMap<(Place, Place), u32> = SmallMap::new();
    let names = |id: Uuid| {
        let id = id.to_string();
        view.topics
            .iter()
            .find(|topic| topic.id == id)
            .map(|topic| topic.name.clone())
    };

    for (number, frame) in world.present_flights().rev() {
        let Some(flight) = of_flight(number, frame, terminals) else {
            continue;
        };
        match view.flights.len() {
            FLIGHTS_MAX => *counts.or_default((flight.from, flight.to)) += 1,
            _ => {
                let (is_routine, partition) = frames::classify(frame, &names);
                view.flights.push(FlightView {
                    is_routine,
                    partition,
                    ..flight
                });
            }
        }
    }

    view.flights.reverse();
    view.edges = counts
        .into_iter()
        .map(|((from, to), count)| EdgeView { from, to, count })
        .collect();
}

/// Collects a terminal's prompt, lines, running program and editor for the page to display.
fn view_terminal(world: &Machines, terminal: &Terminal) -> TerminalView {
    TerminalView {
        id: terminal.id(),
        prompt: terminal.prompt(world),
        directory: terminal.directory().to_owned(),
        running: terminal.running().map(str::to_owned),
        lines: terminal.lines().cloned().collect(),
        exit_code: terminal.exit_code(),
        editor: terminal.editor().cloned(),
    }
}

/// Builds the page's snapshot of a simulated topic, with each partition's leader, ISR and replicas.
fn view_topic(world: &Machines, topic: &TopicImage) -> TopicView {
    let partitions = topic
        .partitions
        .iter()
        .map(|(index, registration)| PartitionView {
            index: *index,
            leader: registration.leader,
            leader_epoch: registration.leader_epoch,
            replicas: registration
                .replicas
                .iter()
                .map(|broker| view_replica(world, topic, *index, *broker))
                .collect(),
            isr: registration.isr.clone(),
        });
    TopicView {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        internal: ottla_node::broker::cluster_view::is_internal(&topic.name)
            || crate::parts::is_internal(&topic.name),
        partitions: partitions.collect(),
    }
}

/// Builds the page's view of `broker`'s replica of partition `index`: its offsets and newest
/// records. The view is empty if the replica's log is not open.
fn view_replica(world: &Machines, topic: &TopicImage, index: i32, broker: i32) -> ReplicaView {
    let found = find_replica(world, topic, index, broker).map(|(partition, store)| {
        let log = partition.log();
        ReplicaView {
            broker,
            log_start_offset: log.log_start_offset(),
            high_watermark: log.high_watermark(),
            log_end_offset: log.log_end_offset(),
            last_stable_offset: log.last_stable_offset(),
            cells_from: first_cell_offset(partition),
            cells: cells(partition, store, first_cell_offset(partition)).unwrap_or_default(),
        }
    });

    // A log that is not open gets an empty view.
    found.unwrap_or(ReplicaView {
        broker,
        cells_from: i64::MAX,
        ..ReplicaView::default()
    })
}

/// Copies the current positions of the running console consumers into their groups' entries in
/// `view`.
fn view_positions<'a>(
    view: &mut View,
    programs: impl Iterator<Item = (ProcessId, &'a ToolProgram)>,
) {
    let reading = programs.filter_map(|(_, program)| match &program.job {
        Job::Tool(Tool::ConsoleConsumer(consumer)) => {
            Some((consumer.group(), consumer.positions()))
        }
        _ => None,
    });

    for (group, positions) in reading {
        let Some(group) = view.groups.iter_mut().find(|own| own.id == *group) else {
            continue;
        };
        for (TopicPartition { topic, partition }, position) in positions {
            let is_it =
                |offset: &&mut OffsetView| offset.topic == *topic && offset.partition == partition;
            for offset in group.offsets.iter_mut().filter(is_it) {
                offset.position = Some(position);
            }
        }
    }
}

/// Lists the simulated cluster's groups, sorted by id. Each is read from its current coordinator,
/// never from a former one with stale state.
pub(crate) fn groups(world: &Machines) -> Vec<GroupView> {
    let Some(newest) = newest(world) else {
        return Vec::new();
    };
    let image = &newest.image;
    let mut groups = Vec::new();
    let offsets = image.topic(OFFSETS_TOPIC);
    let leader_of = |partition: i32| Some(offsets?.partitions.get(&partition)?.leader);

    for (id, host) in world.hosts() {
        let shards = host.node().into_iter().flat_map(|node| &node.shards);
        for (partition, runtime) in shards.flat_map(|shard| shard.coordinators().active()) {
            if leader_of(partition) == Some(id) {
                let end_of = |topic: &str, index| high_watermark(world, image, topic, index);
                let modern = runtime.committed().modern_groups();
                let modern = modern.map(|(id, group)| view_modern(id, group, &host.config, image));
                let all = classic_groups(runtime).chain(modern);
                groups.extend(all.map(|group| GroupView {
                    offsets: view_offsets(runtime, &group.id, end_of),
                    ..group
                }));
            }
        }
    }
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    groups
}

/// Lists a coordinator's classic-protocol groups for display, each with its state, generation and
/// members.
fn classic_groups(runtime: &Runtime<GroupCoordinator>) -> impl Iterator<Item = GroupView> {
    runtime.committed().groups().map(|(id, value)| {
        let mut group = GroupView {
            id: id.to_string(),
            ..GroupView::default()
        };
        group.state = runtime
            .coordinator()
            .state_of(id)
            .unwrap_or("Empty")
            .to_owned();
        if let Some(value) = value {
            group.generation = value.generation;
            group.protocol = value.protocol.as_deref().unwrap_or_default().to_owned();
            group.members = value.members.iter().map(view_member).collect();
        }
        group
    })
}

/// Builds the view of a consumer, share or streams group. Its group epoch is shown as the
/// generation.
fn view_modern(
    id: &str,
    group: &ModernGroup,
    broker: &BrokerConfig,
    image: &MetadataImage,
) -> GroupView {
    let named = |unit: &Unit| match unit.source {
        Source::Topic(id) => Some((image.topic_by_id(id)?.name.to_string(), unit.partition)),
        Source::Subtopology(..) => None,
    };
    let members = group.members.iter().map(|(id, member)| MemberView {
        id: id.to_string(),
        client_id: member.metadata.client_id.to_string(),
        host: member.metadata.client_host.to_string(),
        partitions: member.current.held().filter_map(named).collect(),
    });
    let protocol = if group.kind == GroupKind::Consumer {
        group.consumer_assignor(broker)
    } else {
        group.kind.name()
    };
    GroupView {
        id: id.to_owned(),
        state: group.state().to_owned(),
        generation: group.epoch.number,
        protocol: protocol.to_owned(),
        members: members.collect(),
        offsets: Vec::new(),
    }
}

/// Lists the committed offsets and lag of the group `id` for display. `end_of` returns a
/// partition's end offset.
fn view_offsets(
    runtime: &Runtime<GroupCoordinator>,
    id: &str,
    end_of: impl Fn(&str, i32) -> i64,
) -> Vec<OffsetView> {
    let committed = runtime
        .committed()
        .offsets()
        .of_group(id)
        .into_iter()
        .flat_map(offsets::partitions);
    let views = committed.map(|(topic, partition, offset)| {
        let committed = offset.committed_offset;
        let log_end = end_of(topic, partition);
        let lag = (log_end - committed).max(0);
        OffsetView {
            topic: topic.to_string(),
            partition,
            committed,
            position: None,
            log_end,
            lag,
        }
    });
    views.collect()
}

/// Converts a classic group member's stored metadata to the form that the playground displays,
/// decoding its assigned partitions.
fn view_member(
    member: &ottla_protocol::records::group::group_metadata_value::MemberMetadata,
) -> MemberView {
    let partitions = assigned_partitions(&member.assignment);
    MemberView {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: partitions
            .into_iter()
            .map(|TopicPartition { topic, partition }| (topic.to_string(), partition))
            .collect(),
    }
}

/// Returns the high watermark of the topic's partition `index` on its leader, or on its first
/// replica if it has no leader. Returns 0 if that replica is not found.
fn high_watermark(world: &Machines, image: &MetadataImage, topic: &str, index: i32) -> i64 {
    let found = image.topic(topic).and_then(|topic| {
        let registration = topic.partitions.get(&index)?;
        let led = registration
            .replicas
            .iter()
            .find(|id| **id == registration.leader);
        let broker = led.or(registration.replicas.first())?;
        let partition = find_replica(world, topic, index, *broker)?.0;
        Some(partition.high_watermark())
    });
    found.unwrap_or(0)
}

/// Returns a broker's replica of the topic's partition `index`, together with that broker's
/// simulated disk.
pub(crate) fn find_replica<'a>(
    world: &'a Machines,
    topic: &TopicImage,
    index: i32,
    broker: i32,
) -> Option<(&'a Partition<MemoryStore>, &'a MemoryStore)> {
    let (_, host) = world.hosts().find(|(id, _)| *id == broker)?;
    let mut partitions = host
        .last_node()?
        .shards
        .iter()
        .flat_map(|shard| shard.partitions());
    let is_it = |id: &TopicIdPartition| id.topic_id == topic.id && id.partition == index;
    partitions
        .find(|partition| is_it(&partition.id()))
        .map(|partition| (partition, &host.store))
}

/// Gives each partition's leader in `topics` the records of its log, in place of the drawn ones.
pub(crate) fn read_logs(world: &Machines, topics: &mut [TopicView]) {
    for topic in topics {
        let Some(image) = newest(world).and_then(|newest| newest.image.topic(&topic.name)) else {
            continue;
        };
        for partition in &mut topic.partitions {
            let led = partition.led().map(|replica| replica.broker);
            let mut replicas = partition.replicas.iter_mut();
            if let Some(replica) = replicas.find(|replica| Some(replica.broker) == led)
                && replica.cells_from > replica.log_start_offset
                && let Some((log, store)) =
                    find_replica(world, image, partition.index, replica.broker)
                && let from = (replica.log_end_offset - JUDGED_MAX).max(replica.log_start_offset)
                && let Some(cells) = cells(log, store, from)
            {
                (replica.cells_from, replica.cells) = (from, cells);
            }
        }
    }
}

/// Reads a partition's records from the offset `from` on.
fn cells(
    partition: &Partition<MemoryStore>,
    store: &MemoryStore,
    from: i64,
) -> Option<Vec<CellView>> {
    let mut cells = Vec::new();
    for bytes in read_from(partition, store, from)? {
        read_cells(&bytes, from, &mut cells);
    }
    Some(cells)
}

/// Reads the batches that hold a partition's newest records, for display. Returns `None` if the log
/// cannot be read.
pub(crate) fn tail(partition: &Partition<MemoryStore>, store: &MemoryStore) -> Option<Vec<Bytes>> {
    read_from(partition, store, first_cell_offset(partition))
}

fn read_from(
    partition: &Partition<MemoryStore>,
    store: &MemoryStore,
    mut next: i64,
) -> Option<Vec<Bytes>> {
    // A read changes the log's state, so it works on clones, which share their data.
    let mut log = partition.log().clone();
    let mut store = store.clone();
    let mut reads = Vec::new();
    while next < log.log_end_offset() {
        let read = log
            .read(
                &mut store,
                next,
                TAIL_BYTES.into(),
                FetchIsolation::LogEnd,
                true,
                None,
            )
            .ok()?;
        let bytes = store.read_slice(&read.records?).ok()?;

        match batches(&bytes)
            .map_while(Result::ok)
            .last()
            .map(|batch| batch.header().next_offset())
        {
            Some(behind) if behind > next => next = behind,
            _ => break,
        }
        reads.push(bytes);
    }
    Some(reads)
}

/// Decodes record batches, and appends a view of each record from offset `from` on to `cells`.
/// Returns the offset after the last complete batch, if any.
pub(crate) fn read_cells(batches_of: &Bytes, from: i64, cells: &mut Vec<CellView>) -> Option<i64> {
    let mut behind = None;
    for batch in batches(batches_of).map_while(Result::ok) {
        behind = Some(batch.header().next_offset());
        let Ok(records) = batch.records(&Compressors::default()) else {
            continue;
        };
        for record in records.flatten().filter(|record| record.offset >= from) {
            let size = record.key.as_ref().map_or(0, Bytes::len)
                + record.value.as_ref().map_or(0, Bytes::len);
            let header = batch.header();
            let is_commit = record.key.as_deref() == Some(&ControlRecordType::Commit.key());
            let marks = header.is_control().then_some(if is_commit {
                Fate::Committed
            } else {
                Fate::Aborted
            });
            // A marker's key and value are no text.
            let shown = |bytes: Option<Bytes>| match marks {
                Some(_) => None,
                None => bytes.as_deref().map(text),
            };
            cells.push(CellView {
                offset: record.offset,
                key: shown(record.key.map(without_window)),
                value: shown(record.value).unwrap_or_default(),
                transactional: header.is_transactional().then_some(Transactional {
                    producer_id: header.producer_id,
                    marks,
                }),
                timestamp: record.timestamp,
                bytes: u32::try_from(size).unwrap_or(u32::MAX),
            });
        }
    }
    behind
}

/// Returns the first offset that the page shows for a partition. Only the log's last `CELLS_MAX`
/// offsets are shown.
fn first_cell_offset(partition: &Partition<MemoryStore>) -> i64 {
    let log = partition.log();
    (log.log_end_offset() - CELLS_MAX).max(log.log_start_offset())
}

/// Strips the window timestamps that Streams appends to a text key. They are recognised by their
/// length and leading zero byte.
fn without_window(key: Bytes) -> Bytes {
    match key.iter().position(|byte| *byte == 0) {
        Some(at @ 1..) if [8, 12, 16].contains(&(key.len() - at)) => key.slice(..at),
        _ => key,
    }
}

/// Formats a record's key or value for display, truncated to `VALUE_MAX` characters. Exactly eight
/// bytes with three leading zeros are probably a serialised Java `long`, and are shown as a number.
pub(crate) fn text(bytes: &[u8]) -> String {
    if let Ok(long @ [0, 0, 0, ..]) = <[u8; 8]>::try_from(bytes) {
        return i64::from_be_bytes(long).to_string();
    }
    String::from_utf8_lossy(bytes)
        .chars()
        .take(VALUE_MAX)
        .collect()
}

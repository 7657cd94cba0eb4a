//! [`Detail`]: the properties of an inspected object, and the commands that apply to it.

use ottla_log::file_names::{
    INDEX_SUFFIX, LEADER_EPOCH_CHECKPOINT, LOG_SUFFIX, offset_of, with_offset,
};
use ottla_log::log_file::LogFile;
use ottla_log::{LogStore as _, MemoryStore};
use ottla_node::partition::Partition;
use ottla_record::{Compressors, NO_PRODUCER_ID};
use serde::{Deserialize, Serialize};

use super::frames::{self, FieldView};
use super::shell::Terminal;
use super::view::{self, GroupView, Place};
use super::{Machines, history::SaidView};

/// Files that are listed at most.
const FILES_MAX: usize = 120;
/// Letters of a key or a value that are shown at most.
const TEXT_MAX: usize = 2_000;
const AT: &str = "--bootstrap-server localhost:9092";

/// A broker, partition, record, group member or network frame whose details the playground can
/// show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// A broker, by id.
    Broker(i32),
    /// A partition, by topic and index.
    Partition { topic: String, index: i32 },
    /// A record, by topic, partition and offset.
    Record {
        topic: String,
        partition: i32,
        offset: i64,
    },
    /// A group member, by group id and member id.
    Member { group: String, id: String },
    /// A frame, by its number.
    Frame(u64),
}

/// The information that the playground's inspector shows about the selected [`Subject`], such as
/// its properties, its files and related commands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    pub title: String,
    /// Properties under Kafka's names, with their values.
    pub facts: Vec<(String, String)>,
    /// A table, its head first.
    pub rows: Vec<Vec<String>>,
    /// Its files, each directory before its contents.
    pub files: Vec<FileView>,
    /// The commands that apply to the subject.
    pub commands: Vec<String>,
    /// Set if the subject is a frame.
    pub frame: Option<FrameView>,
}

/// One row of a file tree that the playground displays: a file or directory, with its depth and a
/// short note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileView {
    /// The nesting depth.
    pub depth: u8,
    /// The name without its directories.
    pub name: String,
    /// A summary of the content, or its size.
    pub note: String,
}

/// A Kafka request or response as the inspector shows it: its summary, its raw bytes and the fields
/// that they decode to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameView {
    /// A frame with its summary.
    pub said: SaidView,
    /// A long frame is truncated.
    pub bytes: Vec<u8>,
    /// The fields that the bytes decode to.
    pub fields: Vec<FieldView>,
}

/// Builds the detail panel of a simulated broker, partition, record or group member. Returns `None`
/// if it no longer exists, or if the subject is a network frame.
pub(crate) fn inspect(world: &Machines, subject: &Subject) -> Option<Detail> {
    match subject {
        Subject::Broker(id) => broker(world, *id),
        Subject::Partition { topic, index } => partition(world, topic, *index),
        Subject::Record {
            topic,
            partition,
            offset,
        } => record(world, topic, *partition, *offset),
        Subject::Member { group, id } => member(&view::groups(world), group, id),
        Subject::Frame(_) => None,
    }
}

/// Builds one name and value pair for the inspector's detail panel.
pub(crate) fn fact(name: &str, value: impl ToString) -> (String, String) {
    (name.to_owned(), value.to_string())
}

/// Builds the detail panel of a simulated broker, with its properties and files.
fn broker(world: &Machines, id: i32) -> Option<Detail> {
    let (_, host) = world.hosts().find(|(own, _)| *own == id)?;
    let directory = host.config.log_dirs.first()?;
    let roles = host
        .config
        .settings
        .fixed
        .get("process.roles")
        .map_or("", |setting| &setting.value);
    let mut facts = vec![fact("node.id", id), fact("process.roles", roles)];

    if let Some(node) = host.last_node() {
        facts.push(fact("metadata offset", node.published.offset));
        let led = node.shards.iter().flat_map(|shard| shard.partitions());
        facts.push(fact(
            "leader of",
            led.filter(|partition| partition.is_leader()).count(),
        ));
    }

    facts.push(fact("clock", format!("{:+} s", host.wall_off_ms / 1_000)));
    let mut files = vec![FileView {
        depth: 0,
        name: format!("{directory}/"),
        note: String::new(),
    }];
    list(&mut host.store.clone(), directory, 1, &mut files);

    if roles == "controller" {
        return Some(Detail {
            title: format!("controller {id}"),
            facts,
            files,
            ..Detail::default()
        });
    }

    let commands: &[&str] = match (
        host.node().is_some(),
        world.is_paused(id),
        world.is_cut_off(id),
    ) {
        (false, ..) => &["sim start"],
        (_, true, _) => &["sim resume", "sim kill"],
        (_, _, true) => &["sim heal", "sim kill"],
        _ => &["sim kill", "sim stop", "sim pause", "sim cut", "sim unplug"],
    };
    let mut commands: Vec<String> = commands
        .iter()
        .map(|command| format!("{command} broker {id}"))
        .collect();
    commands.push(format!("sim clock broker {id} --seconds 3600"));
    Some(Detail {
        title: format!("broker {id}"),
        facts,
        files,
        commands,
        ..Detail::default()
    })
}

/// Appends the directory's entries to `files` recursively, up to `FILES_MAX`.
fn list(store: &mut MemoryStore, directory: &str, depth: u8, files: &mut Vec<FileView>) {
    for entry in store.list(directory).unwrap_or_default() {
        if files.len() == FILES_MAX {
            return;
        }

        if entry.is_dir {
            files.push(FileView {
                depth,
                name: format!("{}/", entry.name),
                note: String::new(),
            });
            list(
                store,
                &format!("{directory}/{}", entry.name),
                depth + 1,
                files,
            );
        } else {
            files.push(FileView {
                depth,
                name: entry.name,
                note: format!("{} B", entry.len),
            });
        }
    }
}

/// Finds the replica of partition `index` that the playground inspects, with its storage. That is
/// the leader, or the preferred replica if there is no leader.
fn replica<'a>(
    world: &'a Machines,
    topic: &str,
    index: i32,
) -> Option<(&'a Partition<MemoryStore>, &'a MemoryStore)> {
    let topic = view::newest(world)?.image.topic(topic)?;
    let registration = topic.partitions.get(&index)?;
    let broker = if registration.leader < 0 {
        *registration.replicas.first()?
    } else {
        registration.leader
    };
    view::find_replica(world, topic, index, broker)
}

/// Formats broker ids as a sorted set, such as `{1, 2}`.
pub(crate) fn set(brokers: &[i32]) -> String {
    let mut brokers = brokers.to_vec();
    brokers.sort_unstable();
    let brokers: Vec<String> = brokers.iter().map(i32::to_string).collect();
    format!("{{{}}}", brokers.join(", "))
}

/// Builds the detail panel of a simulated partition, with its leader, epochs, ISR and offsets.
fn partition(world: &Machines, topic: &str, index: i32) -> Option<Detail> {
    let image = view::newest(world)?.image.topic(topic)?;
    let registration = image.partitions.get(&index)?;
    let (partition, store) = replica(world, topic, index)?;
    let log = partition.log();
    let epochs = log.leader_epochs().entries().iter();
    let epochs: Vec<String> = epochs
        .map(|entry| format!("{}@{}", entry.epoch, entry.start_offset))
        .collect();
    let facts = vec![
        fact("leader", registration.leader),
        fact("leader_epoch", registration.leader_epoch),
        fact("partition_epoch", registration.partition_epoch),
        fact("ISR", set(&registration.isr)),
        fact("ELR", set(&registration.elr)),
        fact("high watermark", log.high_watermark()),
        fact("last stable offset", log.last_stable_offset()),
        fact(
            "log start – end",
            format!("{} – {}", log.log_start_offset(), log.log_end_offset()),
        ),
        fact("leader epochs", epochs.join(" ")),
    ];

    let mut rows = vec![["broker", "LEO", "HW", ""].map(str::to_owned).to_vec()];
    for id in &registration.replicas {
        let log = view::find_replica(world, image, index, *id).map(|(replica, _)| replica.log());
        let standing = match (registration.leader == *id, registration.isr.contains(id)) {
            (true, _) => "L",
            (_, true) => "ISR",
            _ => "ISR✕",
        };
        let number = |number: Option<i64>| {
            number.map_or_else(|| "–".to_owned(), |number| number.to_string())
        };
        rows.push(vec![
            id.to_string(),
            number(log.map(|log| log.log_end_offset())),
            number(log.map(|log| log.high_watermark())),
            standing.to_owned(),
        ]);
    }

    let mut files = vec![FileView {
        depth: 0,
        name: format!("{topic}-{index}/"),
        note: String::new(),
    }];
    list(&mut store.clone(), log.dir(), 1, &mut files);

    let bases: Vec<i64> = log
        .segments()
        .iter()
        .map(|segment| segment.base_offset)
        .collect();
    for file in &mut files {
        if let Some(base) = offset_of(&file.name, LOG_SUFFIX) {
            let next = bases
                .iter()
                .find(|next| **next > base)
                .copied()
                .unwrap_or(log.log_end_offset());
            file.note = if next > base {
                format!("{base}–{}", next - 1)
            } else {
                "–".to_owned()
            };
        } else if file.name == LEADER_EPOCH_CHECKPOINT {
            file.note = epochs.join(" ");
        }
    }

    // Indexes are preallocated, so their sizes would mislead.
    files.retain(|file| !file.name.ends_with(INDEX_SUFFIX) && !file.name.ends_with("timeindex"));
    let commands = commands_of_partition(topic, index);
    Some(Detail {
        title: format!("{topic}-{index}"),
        facts,
        rows,
        files,
        commands,
        frame: None,
    })
}

/// Lists the commands that inspect a partition.
pub(crate) fn commands_of_partition(topic: &str, index: i32) -> Vec<String> {
    vec![
        format!("kafka-topics.sh {AT} --describe --topic {topic}"),
        format!(
            "kafka-leader-election.sh {AT} --election-type preferred --topic {topic} --partition {index}"
        ),
    ]
}

/// Returns the `kafka-console-consumer.sh` command that reads the record at `offset` of partition
/// `index`.
pub(crate) fn command_of_record(topic: &str, index: i32, offset: i64) -> String {
    format!(
        "kafka-console-consumer.sh {AT} --topic {topic} --partition {index} --offset {offset} --max-messages 1"
    )
}

/// Builds the detail panel of the record at `offset`, which it reads from the segment file.
fn record(world: &Machines, topic: &str, index: i32, offset: i64) -> Option<Detail> {
    let (partition, store) = replica(world, topic, index)?;
    let log = partition.log();
    let segment = log
        .segments()
        .iter()
        .rfind(|segment| segment.base_offset <= offset)?;
    let name = with_offset(segment.base_offset, LOG_SUFFIX);
    let mut store = store.clone();
    let mut file = LogFile::open(&mut store, &format!("{}/{name}", log.dir())).ok()?;
    let (position, batch) = loop {
        let found = file.next(&mut store).ok()??;
        if found.1.header().next_offset() > offset {
            break found;
        }
    };
    let header = *batch.header();
    let records = batch.records(&Compressors::default()).ok()?;
    let record = records.flatten().find(|record| record.offset == offset)?;
    let text = |bytes: &[u8]| {
        String::from_utf8_lossy(bytes)
            .chars()
            .take(TEXT_MAX)
            .collect::<String>()
    };

    let of =
        |bytes: &Option<bytes::Bytes>| bytes.as_deref().map_or_else(|| "null".to_owned(), text);
    let mut facts = vec![
        fact("offset", offset),
        fact("key", of(&record.key)),
        fact("value", of(&record.value)),
        fact("timestamp", record.timestamp),
    ];
    facts.extend(
        record
            .headers
            .iter()
            .map(|header| fact(&header.key_text(), of(&header.value))),
    );

    facts.push(fact("position", format!("{position} B, {name}")));
    facts.push(fact(
        "batch",
        format!("{} – {}", header.base_offset, header.last_offset()),
    ));
    facts.push(fact("size", format!("{} B", header.size_in_bytes())));
    facts.push(fact("leader epoch", header.partition_leader_epoch));
    if header.producer_id != NO_PRODUCER_ID {
        let id = format!("{} · epoch {}", header.producer_id, header.producer_epoch);
        facts.push(fact("producer id", id));
        facts.push(fact("sequence", header.base_sequence));
    }

    facts.push(fact("crc", format!("{:08x}", header.crc)));
    Some(Detail {
        title: format!("{topic}-{index} @{offset}"),
        facts,
        commands: vec![command_of_record(topic, index, offset)],
        ..Detail::default()
    })
}

/// Builds the detail panel of a consumer group member.
pub(crate) fn member(groups: &[GroupView], group: &str, id: &str) -> Option<Detail> {
    let group = groups.iter().find(|own| own.id == group)?;
    let member = group.members.iter().find(|member| member.id == id)?;
    let partitions = member
        .partitions
        .iter()
        .map(|(topic, index)| format!("{topic}-{index}"));
    let facts = vec![
        fact("group", &group.id),
        fact("generation", group.generation),
        fact("client.id", &member.client_id),
        fact("member id", &member.id),
        fact("host", &member.host),
        fact("partitions", partitions.collect::<Vec<_>>().join(" ")),
    ];

    let commands = vec![format!(
        "kafka-consumer-groups.sh {AT} --describe --members --verbose --group {}",
        group.id
    )];
    Some(Detail {
        title: member.client_id.clone(),
        facts,
        commands,
        ..Detail::default()
    })
}

/// Builds the inspector's details for the simulated network frame with this number: its API, size,
/// timing and fields, and commands that drop or delay it.
pub(crate) fn frame(
    world: &Machines,
    terminals: &[Terminal],
    number: u64,
    names: frames::Names<'_>,
) -> Option<Detail> {
    let (_, flight) = world.flights().find(|(own, _)| *own == number)?;
    let seen = view::of_flight(number, flight, terminals)?;
    let says = frames::news(flight, names).unwrap_or_default();
    let question = flight.question?;
    let facts = vec![
        fact("api", format!("{} v{}", seen.api, question.version)),
        fact("correlation_id", question.correlation_id),
        fact("size", format!("{} B", flight.frame.len())),
        fact("sent", seconds(flight.sent.0)),
        fact("arrives", seconds(flight.arrives.0)),
    ];
    let mut commands = Vec::new();
    if !flight.is_over {
        commands.push(format!("sim drop message {number}"));
        commands.push(format!("sim delay message {number} --ms 1000"));
    }

    let from = endpoint_argument(seen.from);
    let to = endpoint_argument(seen.to);
    commands.push(format!("sim cut --from {from} --to {to}"));
    commands.push(format!("sim delay --from {from} --to {to} --ms 500"));
    commands.push(format!("sim lose --from {from} --to {to} --percent 20"));
    commands.push("sim heal".to_owned());

    let fields = frames::fields(flight);
    let title = seen.api.clone();
    let frame = FrameView {
        said: SaidView { flight: seen, says },
        bytes: flight.frame.to_vec(),
        fields,
    };
    Some(Detail {
        title,
        facts,
        commands,
        frame: Some(frame),
        ..Detail::default()
    })
}

/// Formats microseconds as seconds, such as `1.250 s`.
fn seconds(us: u64) -> String {
    format!("{}.{:03} s", us / 1_000_000, us / 1_000 % 1_000)
}

/// Formats a network endpoint as an argument of the `sim` command: a broker's id, or `clients`.
fn endpoint_argument(place: Place) -> String {
    match place {
        Place::Broker(id) => id.to_string(),
        Place::Terminal(_) => "clients".to_owned(),
    }
}

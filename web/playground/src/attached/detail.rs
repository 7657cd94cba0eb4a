//! Details of one object in a remote cluster, as far as a client can see them.

use crate::inspect::{command_of_record, commands_of_partition, fact, member, set};
use crate::{Detail, PartitionView, Subject, View};

/// Builds the detail panel of a remote cluster's broker, partition, record or group member. Returns
/// `None` if it no longer exists, or if the subject is a network frame.
pub(crate) fn inspect(view: &View, subject: &Subject) -> Option<Detail> {
    match subject {
        Subject::Broker(id) => broker(view, *id),
        Subject::Partition { topic, index } => Some(partition(topic, find(view, topic, *index)?)),
        Subject::Record {
            topic,
            partition,
            offset,
        } => record(view, topic, *partition, *offset),
        Subject::Member { group, id } => member(&view.groups, group, id),
        Subject::Frame(_) => None,
    }
}

/// Finds a partition in the cluster view by its topic and index.
fn find<'a>(view: &'a View, topic: &str, index: i32) -> Option<&'a PartitionView> {
    let topic = view.topics.iter().find(|own| own.name == topic)?;
    topic
        .partitions
        .iter()
        .find(|partition| partition.index == index)
}

/// Builds the detail panel of a remote cluster's broker; `None` if it is not in the view.
fn broker(view: &View, id: i32) -> Option<Detail> {
    let broker = view.brokers.iter().find(|broker| broker.id == id)?;
    let partitions = || view.topics.iter().flat_map(|topic| &topic.partitions);
    let has = |partition: &&PartitionView| {
        partition
            .replicas
            .iter()
            .any(|replica| replica.broker == id)
    };
    let facts = vec![
        fact("node.id", id),
        fact("port", broker.port),
        fact(
            "leader of",
            partitions()
                .filter(|partition| partition.leader == id)
                .count(),
        ),
        fact("replicas", partitions().filter(has).count()),
    ];

    let commands = vec![
        format!(
            "kafka-log-dirs.sh --bootstrap-server localhost:9092 --describe --broker-list {id}"
        ),
        format!("kafka-configs.sh --bootstrap-server localhost:9092 --describe --broker {id}"),
    ];
    Some(Detail {
        title: format!("broker {id}"),
        facts,
        commands,
        ..Detail::default()
    })
}

/// Builds the detail panel of a remote cluster's partition: its leader, ISR, offsets and replicas.
fn partition(topic: &str, partition: &PartitionView) -> Detail {
    let index = partition.index;
    let mut facts = vec![
        fact("leader", partition.leader),
        fact("leader_epoch", partition.leader_epoch),
        fact("ISR", set(&partition.isr)),
    ];
    if let Some(led) = partition.led() {
        facts.push(fact("high watermark", led.high_watermark));
        facts.push(fact(
            "log start – end",
            format!("{} – {}", led.log_start_offset, led.log_end_offset),
        ));
    }

    let mut rows = vec![["broker", "LEO", ""].map(str::to_owned).to_vec()];
    rows.extend(partition.replicas.iter().map(|replica| {
        let standing = match (
            partition.leader == replica.broker,
            partition.isr.contains(&replica.broker),
        ) {
            (true, _) => "L",
            (_, true) => "ISR",
            _ => "ISR✕",
        };
        vec![
            replica.broker.to_string(),
            replica.log_end_offset.to_string(),
            standing.to_owned(),
        ]
    }));

    let commands = commands_of_partition(topic, index);
    Detail {
        title: format!("{topic}-{index}"),
        facts,
        rows,
        commands,
        ..Detail::default()
    }
}

/// Builds the playground's detail panel for the record at `offset` in partition `index` of a real
/// cluster's topic. Returns `None` if `view` lacks that record.
fn record(view: &View, topic: &str, index: i32, offset: i64) -> Option<Detail> {
    let cells = &find(view, topic, index)?.led()?.cells;
    let cell = cells.iter().find(|cell| cell.offset == offset)?;
    let facts = vec![
        fact("offset", offset),
        fact("key", cell.key.as_deref().unwrap_or("null")),
        fact("value", &cell.value),
        fact("timestamp", cell.timestamp),
        fact("size", format!("{} B", cell.bytes)),
    ];
    let commands = vec![command_of_record(topic, index, offset)];
    Some(Detail {
        title: format!("{topic}-{index} @{offset}"),
        facts,
        commands,
        ..Detail::default()
    })
}

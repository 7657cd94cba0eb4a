//! [`ClientView`]: the programs of terminals, as the picture shows them.

use ottla_base::ids::TopicPartition;
use ottla_tools::{FIRST_READ_MAX, Tool};
use serde::{Deserialize, Serialize};

use super::Machines;
use super::program::Script;
use super::shell::Terminal;
use crate::job::Job;

/// A Kafka client running in one of the playground's terminals, as the page shows it. It includes
/// the tool's name, topic, group and read positions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientView {
    pub terminal: u8,
    /// It is higher for a program that was started later.
    pub process: u32,
    /// The tool's name.
    pub program: String,
    /// Its `--topic`.
    pub topic: Option<String>,
    /// Its `--group`.
    pub group: Option<String>,
    /// Records a second, if it writes at a steady rate.
    pub rate: Option<u32>,
    /// The partitions that a console consumer reads.
    pub positions: Vec<PositionView>,
    pub is_read_committed: bool,
    /// The offsets that a console consumer of one partition has printed, while all are remembered.
    pub printed: Option<Vec<i64>>,
    /// Its number, if it is an instance of the Streams application that `program` names.
    pub instance: Option<u8>,
}

/// A consumer's position in a partition, for display: the first offset that it printed, and the
/// next one that it will consume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionView {
    pub topic: String,
    pub partition: i32,
    /// The first offset that it printed.
    pub first: Option<i64>,
    /// The next offset that it hands out.
    pub next: i64,
}

/// Builds the view of the program running in a terminal; `None` while the terminal shows its
/// prompt.
pub(crate) fn of(world: &Machines, terminal: &Terminal) -> Option<ClientView> {
    if terminal.is_waiting() {
        return None;
    }
    let program = world.program(terminal.process()?)?;

    let mut positions = Vec::new();
    let mut printed = None;
    if let Job::Tool(Tool::ConsoleConsumer(consumer)) = &program.job {
        for (TopicPartition { topic, partition }, next) in consumer.positions() {
            let first = consumer
                .first_read()
                .iter()
                .find(|(of, index, _)| (of, *index) == (&topic, partition));
            let first = first.map(|(.., offset)| *offset);
            positions.push(PositionView {
                topic: topic.to_string(),
                partition,
                first,
                next,
            });
        }

        if let ([at], read) = (&positions[..], consumer.first_read())
            && read.len() < FIRST_READ_MAX
        {
            let here = read
                .iter()
                .filter(|(topic, index, _)| at.topic == **topic && at.partition == *index);
            printed = Some(here.map(|(.., offset)| *offset).collect());
        }
    }

    let mut name = terminal.running()?;
    if let Some(client) = program
        .job
        .python()
        .and_then(|process| process.client.clone())
    {
        name = if client.is_consumer {
            "python-consumer"
        } else {
            "python-producer"
        };
        positions.extend(
            client
                .positions
                .into_iter()
                .map(|(topic, partition, next)| PositionView {
                    topic,
                    partition,
                    first: None,
                    next: next.clamp(0, i32::MAX.into()),
                }),
        );
    }

    Some(ClientView {
        terminal: terminal.id(),
        process: terminal.process()?.0,
        program: name.to_owned(),
        topic: terminal.option("--topic"),
        group: terminal
            .option("--group")
            .or_else(|| terminal.option("--group-id"))
            .or_else(|| terminal.option("group.id")),
        rate: match program.script {
            Some(Script::Writes { rate, .. }) => Some(rate),
            _ => terminal
                .option("--throughput")
                .and_then(|rate| rate.parse().ok()),
        },
        positions,
        is_read_committed: ["--isolation-level", "isolation.level"]
            .iter()
            .find_map(|name| terminal.option(name))
            .is_some_and(|level| level == "read_committed"),
        printed,
        instance: program.job.instance().map(|instance| instance.number),
    })
}

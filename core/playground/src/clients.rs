//! [`ClientView`]: the programs of terminals, as the picture shows them.

use ottla_tools::Tool;
use serde::{Deserialize, Serialize};

use super::Machines;
use super::program::Script;
use super::shell::Terminal;

/// A program that runs in a terminal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientView {
    /// The terminal's number.
    pub terminal: u8,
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
}

/// A consumer's place in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionView {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The first offset that it printed.
    pub first: Option<i64>,
    /// The next offset that it hands out.
    pub next: i64,
}

/// `None` while the terminal shows its prompt.
pub fn of(world: &Machines, terminal: &Terminal) -> Option<ClientView> {
    let program = world.program(terminal.process()?)?;
    let mut positions = Vec::new();
    if let Tool::ConsoleConsumer(consumer) = &program.tool {
        for ((topic, partition), next) in consumer.positions() {
            let first =
                consumer.first_read().iter().find(|(of, index, _)| (of, *index) == (&topic, partition));
            let first = first.map(|(.., offset)| *offset);
            positions.push(PositionView { topic: topic.to_string(), partition, first, next });
        }
    }
    Some(ClientView {
        terminal: terminal.id(),
        program: terminal.running()?.to_owned(),
        topic: terminal.option("--topic"),
        group: terminal
            .option("--group")
            .or_else(|| terminal.option("--group-id"))
            .or_else(|| terminal.option("group.id")),
        rate: match program.script {
            Some(Script::Writes { rate, .. }) => Some(rate),
            _ => terminal.option("--throughput").and_then(|rate| rate.parse().ok()),
        },
        positions,
    })
}

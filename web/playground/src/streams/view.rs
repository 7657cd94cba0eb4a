//! [`ApplicationView`]: the running instances of an application, as one picture.

use ottla_protocol::Str;
use ottla_streams::runtime::StreamThread;
use ottla_streams::runtime::watch::{Outline, Row};
use ottla_streams::{Role, TaskId};
use serde::{Deserialize, Serialize};

use super::listing::TAP;
use crate::Machines;
use crate::shell::client_process;
use crate::view::text;

/// The most rows shown for a store: the newest among the first that are read.
const ROWS_MAX: usize = 24;
const ROWS_READ_MAX: usize = 500;

/// A running Kafka Streams application as the page draws it, with its instances and subtopologies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplicationView {
    pub id: String,
    /// The line that starts another instance.
    pub command: String,
    /// The number of each instance, and that of its process.
    pub instances: Vec<(u8, u32)>,
    pub subtopologies: Vec<SubtopologyView>,
}

/// A Streams subtopology as the page draws it: its source topics, operations, output topics and
/// active tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubtopologyView {
    pub id: u32,
    pub sources: Vec<String>,
    /// Chains of operations, in which each forwards to the next.
    pub chains: Vec<Vec<String>>,
    /// The topics of its sinks, then its changelogs.
    pub outputs: Vec<String>,
    /// The active tasks that are assigned to an instance.
    pub tasks: Vec<TaskView>,
}

/// A Streams task as the page shows it: its partition, its instance, its input positions and its
/// state stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskView {
    pub partition: i32,
    pub instance: u8,
    /// The next offset to process in each source; `None` while it restores.
    pub positions: Option<Vec<(String, i64)>>,
    pub stores: Vec<StoreView>,
}

/// The rows of one Streams task's state store, for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreView {
    pub name: String,
    /// In the store's order.
    pub rows: Vec<RowView>,
    pub has_more: bool,
}

/// One entry of a state store, formatted for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowView {
    pub key: String,
    /// In minutes and seconds; empty without one.
    pub window: String,
    pub value: String,
    /// No row has a later timestamp.
    pub is_newest: bool,
}

/// Builds the views of the running Streams applications, the most recently started first.
pub(crate) fn applications(world: &Machines) -> Vec<ApplicationView> {
    let mut all: Vec<ApplicationView> = Vec::new();
    for (process, instance) in world
        .programs()
        .filter_map(|(id, program)| Some((id, program.job.instance()?)))
    {
        let id = instance.application_id();
        let at = all
            .iter()
            .position(|application| application.id == id)
            .unwrap_or_else(|| {
                let subtopologies = instance.threads[0]
                    .outlines()
                    .iter()
                    .map(subtopology)
                    .collect();
                let command = instance.command.clone();
                all.insert(
                    0,
                    ApplicationView {
                        id: id.into(),
                        command,
                        instances: Vec::new(),
                        subtopologies,
                    },
                );
                0
            });

        all[at]
            .instances
            .push((instance.number, client_process(process)));
        for thread in &instance.threads {
            for (id, _) in thread
                .tasks()
                .into_iter()
                .filter(|(_, role)| *role == Role::Active)
            {
                if let Some(part) = all[at]
                    .subtopologies
                    .iter_mut()
                    .find(|subtopology| subtopology.id == id.subtopology)
                {
                    part.tasks.push(task(thread, id, instance.number));
                }
            }
        }
    }
    all
}

/// Builds the view of a Streams subtopology, with its topics and operations but no tasks yet.
fn subtopology(it: &Outline) -> SubtopologyView {
    let chains = it
        .chains
        .iter()
        .map(|chain| chain.iter().filter_map(|name| operation(name)).collect());
    SubtopologyView {
        id: it.id,
        sources: it.sources.iter().map(Str::to_string).collect(),
        chains: chains.collect(),
        outputs: it
            .sinks
            .iter()
            .chain(&it.changelogs)
            .map(Str::to_string)
            .collect(),
        tasks: Vec::new(),
    }
}

/// Returns the Java DSL method for a topology node's name: `mapValues` for
/// `KSTREAM-MAPVALUES-0000000003`. Returns `None` for the implicit filter before a repartition.
fn operation(node: &str) -> Option<String> {
    let numbered = node
        .strip_prefix("KSTREAM-")
        .or(node.strip_prefix("KTABLE-"));
    let name = match numbered
        .and_then(|rest| rest.rsplit_once('-'))
        .map_or(node, |(name, _)| name)
    {
        _ if node.ends_with("-repartition-filter") || node.starts_with(TAP) => return None,
        "FLATMAPVALUES" => "flatMapValues",
        "MAPVALUES" => "mapValues",
        "KEY-SELECT" => "selectKey",
        "LEFTJOIN" => "leftJoin",
        "TOSTREAM" => "toStream",
        "SOURCE" => "table",
        other => &other.to_ascii_lowercase(),
    };
    Some(name.to_owned())
}

/// Builds the view of a Streams task, with its input positions and state stores. `instance` is the
/// number of the application instance that runs it.
fn task(thread: &StreamThread, id: TaskId, instance: u8) -> TaskView {
    let positions = thread.positions(id);
    let stores = thread
        .rows(id)
        .filter(|(name, _)| *name != TAP)
        .map(|(name, rows)| store(name, rows.take(ROWS_READ_MAX).flatten().collect()));
    TaskView {
        partition: id.partition,
        instance,
        positions: positions.map(|all| {
            all.into_iter()
                .map(|(topic, at)| (topic.to_string(), at))
                .collect()
        }),
        stores: stores.collect(),
    }
}

/// Builds the view of a state store from its `ROWS_MAX` newest rows.
fn store(name: &str, rows: Vec<Row>) -> StoreView {
    let mut by_age: Vec<(i64, usize)> = rows.iter().map(|row| row.timestamp).zip(0..).collect();
    by_age.sort_unstable();
    let newest = &by_age[rows.len().saturating_sub(ROWS_MAX)..];
    let shown = rows
        .iter()
        .zip(0..)
        .filter(|(row, at)| (row.timestamp, *at) >= newest[0]);
    let shown = shown.map(|(row, _)| RowView {
        key: text(&row.key),
        window: row
            .window
            .map(|(start, end)| window(start, end))
            .unwrap_or_default(),
        value: text(&row.value),
        is_newest: newest
            .last()
            .is_some_and(|(timestamp, _)| *timestamp == row.timestamp),
    });
    StoreView {
        name: name.to_owned(),
        rows: shown.collect(),
        has_more: rows.len() > ROWS_MAX,
    }
}

/// Formats a window's bounds in minutes and seconds, or as its start and length if it spans an hour
/// or more.
fn window(start: i64, end: i64) -> String {
    // A sliding window begins a millisecond after a record.
    let clock = |ms: i64| match (ms / 60_000 % 60, ms / 1_000 % 60, ms % 1_000) {
        (minute, second, 0) => format!("{minute}:{second:02}"),
        (minute, second, ms) => format!("{minute}:{second:02}.{ms:03}"),
    };
    match end.saturating_sub(start) / 3_600_000 {
        0 => format!("{}–{}", clock(start), clock(end)),
        hours => format!("{} +{hours} h", clock(start)),
    }
}

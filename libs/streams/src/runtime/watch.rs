//! Read-only views of a thread, for visualizations. They add no work to the processing of records.

use std::ops::Bound::Unbounded;

use bytes::Bytes;
use ottla_protocol::Str;

use super::{Commit, StreamThread};
use crate::state::{Layout, ReadDepth, TimestampedValue, deserialize_stored};
use crate::topology::{NodeKind, Plan, Subtopology};
use crate::{Result, Session, StoreBuilder, TaskId, Windowed};

/// A summary of one subtopology: its chains of processors, and the full names of its source, sink
/// and changelog topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    pub id: u32,
    pub sources: Vec<Str>,
    /// The names of processors, in runs in which each forwards to the next.
    pub chains: Vec<Vec<String>>,
    pub sinks: Vec<Str>,
    pub changelogs: Vec<Str>,
}

/// A state store entry exposed for inspection: its key, window, value and timestamp. It may be
/// uncommitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: Bytes,
    /// The start and end of the entry's window or session, in ms since 1970.
    pub window: Option<(i64, i64)>,
    pub value: Bytes,
    pub timestamp: i64,
}

impl StreamThread {
    pub fn application_id(&self) -> &str {
        &self.plan.settings.application_id
    }

    /// Summarises each subtopology's topics and chains of processors.
    pub fn outlines(&self) -> Vec<Outline> {
        self.plan
            .subtopologies
            .iter()
            .map(|(id, subtopology)| outline(&self.plan, *id, subtopology))
            .collect()
    }

    /// Returns the next offset to process in each topic of a task, or `None` unless it is running.
    pub fn positions(&self, task: TaskId) -> Option<Vec<(Str, i64)>> {
        let task = self.running_tasks().find(|running| running.id == task)?;
        let queues = task.inputs.queues.iter();
        let positions =
            queues.filter_map(|queue| Some((queue.partition.topic.clone(), self.position(queue)?)));
        Some(positions.collect())
    }

    /// Tells whether the stream thread is waiting for a transaction that contains records to
    /// commit.
    pub fn awaits_commit(&self) -> bool {
        matches!(self.commit, Commit::Transaction) && !self.writer.ends.is_empty()
    }

    /// Returns the name and the entries of each store of a task, including the global stores.
    pub fn rows(
        &self,
        task: TaskId,
    ) -> impl Iterator<Item = (&str, impl Iterator<Item = Result<Row>>)> {
        let assigned = self.tasks.get(&task).into_iter();
        let stores = assigned.flat_map(|assigned| &assigned.task.stores);
        stores.map(|(id, store)| {
            let declared = &self.plan.topology.stores[*id];
            let entries = store.range((Unbounded, Unbounded), ReadDepth::Cache);
            let rows = entries.map(move |entry| {
                let (key, value) = entry?;
                row(declared, key, value)
            });
            (&*declared.name, rows)
        })
    }
}

/// Summarises a subtopology: its source topics, chains of processors, sink topics and changelogs.
fn outline(plan: &Plan, id: u32, subtopology: &Subtopology) -> Outline {
    let mut chains = Vec::<Vec<String>>::new();
    let mut previous = None;
    for node_id in &subtopology.nodes {
        let node = &plan.topology.nodes[*node_id];
        if !matches!(node.kind, NodeKind::Processor(_)) {
            continue;
        }

        let follows = previous.is_some_and(|previous| node.parents.contains(previous));
        match chains.last_mut() {
            Some(chain) if follows => chain.push(node.name.clone()),
            _ => chains.push(vec![node.name.clone()]),
        }
        previous = Some(node_id);
    }

    let sinks = subtopology.nodes.iter().map(|id| &plan.sink_topics[*id]);
    let changelogs = subtopology.stores.iter().map(|id| &plan.changelogs[*id]);
    Outline {
        id,
        sources: subtopology.sources.keys().cloned().collect(),
        chains,
        sinks: sinks.filter(|topic| !topic.is_empty()).cloned().collect(),
        changelogs: changelogs.flatten().cloned().collect(),
    }
}

/// Converts a store entry to a `Row`, splitting any window from its key.
fn row(store: &StoreBuilder, key: Bytes, value: TimestampedValue) -> Result<Row> {
    let (key, window) = match store.layout {
        Layout::KeyValue | Layout::Buffer => (key, None),
        Layout::Window { .. } => {
            let Windowed { key, start, .. } = deserialize_stored(store.layout.serialized(&key))?;
            let end = start.saturating_add(store.window_size_ms);
            (key, Some((start, end)))
        }
        Layout::Session { .. } => {
            let Session { key, start, end } = deserialize_stored(store.layout.serialized(&key))?;
            (key, Some((start, end)))
        }
    };
    Ok(Row {
        key,
        window,
        value: value.shared_value(),
        timestamp: value.timestamp(),
    })
}

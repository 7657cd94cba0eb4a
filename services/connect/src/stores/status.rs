//! The state of the status topic, and its records.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Entry;
use crate::job::Job;

/// The state of a connector or task as the status topic reports it, such as `RUNNING` or `FAILED`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum State {
    Unassigned,
    Running,
    Paused,
    Failed,
    Restarting,
    Stopped,
}

/// The value of a connector's or task's record in the status topic: its state, its worker and any
/// error trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) state: State,
    pub(crate) trace: Option<String>,
    pub(crate) worker_id: String,
    pub(crate) generation: i32,
    /// The plugin's version.
    pub(crate) version: Option<String>,
    /// An extension of Ottla, like `counters`. Java's workers ignore both.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) counters: BTreeMap<String, u64>,
}

/// The in-memory contents of the status topic: the statuses of connectors and tasks, and each
/// connector's active topics.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatusStore {
    pub(crate) jobs: BTreeMap<Job, Status>,
    /// By connector: the topics that its tasks have used.
    pub(crate) topics: BTreeMap<String, BTreeSet<String>>,
    /// The number of records applied.
    pub(crate) changes: u64,
}

impl State {
    pub(crate) const ALL: [Self; 6] = [
        Self::Unassigned,
        Self::Running,
        Self::Paused,
        Self::Failed,
        Self::Restarting,
        Self::Stopped,
    ];
}

impl StatusStore {
    /// Applies a status topic record. Returns `None` for a malformed one, which is skipped as in
    /// Java.
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        self.changes += 1;
        let key = str::from_utf8(key).ok()?;
        if let Some(names) = key.strip_prefix("status-topic-") {
            let (topic, connector) = names.split_once(":connector-")?;
            self.put_topic(connector, topic, value.is_some());
            return Some(());
        }

        let connector = key.strip_prefix("status-connector-").map(Job::connector);
        let job = connector.or_else(|| Job::parse_task(key.strip_prefix("status-task-")?))?;
        let Some(value) = value else {
            self.jobs.remove(&job);
            return Some(());
        };
        let status: Status = serde_json::from_slice(value).ok()?;

        // The previous worker's UNASSIGNED may arrive after the new worker's first status.
        let is_late = |known: &Status| {
            known.worker_id != status.worker_id && known.generation > status.generation
        };
        if status.state != State::Unassigned || !self.jobs.get(&job).is_some_and(is_late) {
            self.jobs.insert(job, status);
        }
        Some(())
    }

    /// Adds a topic to a connector's active topics if `is_used`, and otherwise removes it.
    fn put_topic(&mut self, connector: &str, topic: &str, is_used: bool) {
        let topics = self.topics.entry(connector.to_owned()).or_default();
        if is_used {
            topics.insert(topic.to_owned())
        } else {
            topics.remove(topic)
        };
        if topics.is_empty() {
            self.topics.remove(connector);
        }
    }

    /// Tells whether `topic` is recorded as one of the connector's active topics.
    pub(crate) fn has_topic(&self, connector: &str, topic: &str) -> bool {
        self.topics
            .get(connector)
            .is_some_and(|topics| topics.contains(topic))
    }
}

/// Builds the status record of a connector or task, or its tombstone if `status` is `None`.
pub(crate) fn job_status_entry(job: &Job, status: Option<&Status>) -> Entry {
    let key = format!(
        "status-{}-{job}",
        if job.task.is_some() {
            "task"
        } else {
            "connector"
        }
    );
    match status {
        Some(status) => Entry::json(key, status),
        None => Entry::tombstone(key),
    }
}

/// Builds the record that adds a topic to a connector's active topics.
pub(crate) fn active_topic_entry(job: &Job, topic: &str, now_ms: i64) -> Entry {
    let used = json!({ "name": topic, "connector": job.connector, "task": job.task, "discoverTimestamp": now_ms });
    Entry::json(topic_key(&job.connector, topic), &json!({ "topic": used }))
}

/// Builds the tombstone that removes a topic from a connector's active topics.
pub(crate) fn active_topic_tombstone(connector: &str, topic: &str) -> Entry {
    Entry::tombstone(topic_key(connector, topic))
}

/// Builds the key of the status record that marks `topic` as one of a connector's active topics.
fn topic_key(connector: &str, topic: &str) -> String {
    format!("status-topic-{topic}:connector-{connector}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_unassigned_of_the_earlier_worker_is_skipped() {
        let job = Job::task("a-1", 2);
        let mut store = StatusStore::default();
        let mut put = |state, worker: &str, generation| {
            let status = Status {
                state,
                trace: None,
                worker_id: worker.into(),
                generation,
                version: None,
                warnings: Vec::new(),
                counters: Default::default(),
            };
            let entry = job_status_entry(&job, Some(&status));
            store.apply(&entry.key, entry.value.as_deref()).unwrap();
            store.jobs[&job].state
        };
        assert_eq!(put(State::Running, "new", 5), State::Running);
        assert_eq!(put(State::Unassigned, "old", 4), State::Running);
        assert_eq!(put(State::Unassigned, "new", 5), State::Unassigned);
    }
}

//! The unit of work that a group assigns to a worker.

use std::fmt;

use serde::Serialize;

/// A connector, or one of its tasks. A connector sorts before its tasks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Job {
    pub(crate) connector: String,
    pub(crate) task: Option<i32>,
}

impl Job {
    /// Creates the job that stands for the connector itself, as opposed to one of its tasks.
    pub(crate) fn connector(name: &str) -> Self {
        Self {
            connector: name.to_owned(),
            task: None,
        }
    }

    /// Creates the identifier of the connector's task with the number `task`.
    pub(crate) fn task(connector: &str, task: i32) -> Self {
        Self {
            connector: connector.to_owned(),
            task: Some(task),
        }
    }

    /// Returns the key range that selects a connector and all its tasks from a collection sorted by
    /// `Job`.
    pub(crate) fn connector_range(connector: &str) -> std::ops::RangeInclusive<Self> {
        Self::connector(connector)..=Self::task(connector, i32::MAX)
    }

    /// Parses `NAME-NUMBER`, the suffix of a task's keys in the internal topics.
    pub(crate) fn parse_task(text: &str) -> Option<Self> {
        let (connector, task) = text.rsplit_once('-')?;
        Some(Self::task(connector, task.parse().ok()?))
    }

    /// Returns `the connector NAME` or `the task NAME-NUMBER`, for the log.
    pub(crate) fn title(&self) -> String {
        format!(
            "the {} {self}",
            if self.task.is_some() {
                "task"
            } else {
                "connector"
            }
        )
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.connector)?;
        self.task.map_or(Ok(()), |task| write!(f, "-{task}"))
    }
}

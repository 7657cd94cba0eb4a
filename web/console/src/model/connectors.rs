//! Connectors and their tasks from Connect's REST API, with failures first.

use ottla_formats::json::Json;

use super::member::{display_text, entries, items};
use super::settings::Config;

/// A Kafka Connect connector as the console shows it: its configuration, its status and that of its
/// tasks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Connector {
    pub(crate) name: String,
    /// `source` or `sink`.
    pub(crate) kind: String,
    pub(crate) config: Config,
    /// The connector itself, then its tasks.
    pub(crate) jobs: Vec<JobStatus>,
}

/// The status of a connector instance or of one of its tasks: its state, worker, error trace and
/// warnings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JobStatus {
    /// `None` for the connector.
    pub(crate) task: Option<i64>,
    pub(crate) state: String,
    pub(crate) worker: String,
    pub(crate) trace: String,
    /// Its warnings, and then its counters.
    pub(crate) warnings: Vec<String>,
}

impl Connector {
    /// Reads the answer of `/connectors?expand=status&expand=info`.
    pub(crate) fn parse_all(answer: &Json) -> Vec<Self> {
        let read = |(name, about): (&str, &Json)| {
            Self::new(name, &about["status"], &about["info"]["config"])
        };
        let (mut failed, others): (Vec<_>, Vec<_>) = entries(answer)
            .map(read)
            .partition(|connector| connector.failure().is_some());
        failed.extend(others);
        failed
    }

    /// Builds a connector from the JSON status and configuration that Connect's REST API returns.
    pub(crate) fn new(name: &str, status: &Json, config: &Json) -> Self {
        let job = |job: &Json| JobStatus {
            task: job["id"].as_i64(),
            state: display_text(&job["state"]),
            worker: display_text(&job["worker_id"]),
            trace: display_text(&job["trace"]),
            warnings: items(&job["warnings"])
                .iter()
                .map(display_text)
                .chain(
                    entries(&job["counters"])
                        .map(|(name, count)| format!("{name}: {}", display_text(count))),
                )
                .collect(),
        };
        Self {
            name: name.to_owned(),
            kind: display_text(&status["type"]),
            config: Config::from_json(config),
            jobs: [&status["connector"]]
                .into_iter()
                .chain(items(&status["tasks"]))
                .map(job)
                .collect(),
        }
    }

    /// Returns the status of the connector itself if it has failed, or else that of its first
    /// failed task.
    pub(crate) fn failure(&self) -> Option<&JobStatus> {
        self.jobs.iter().find(|job| job.state == "FAILED")
    }

    /// Returns the connector's state, or `FAILED` if any task has failed. Connect itself calls a
    /// connector `RUNNING` even while all its tasks are down.
    pub(crate) fn state(&self) -> &str {
        &self.failure().unwrap_or(&self.jobs[0]).state
    }

    /// Returns the number of running tasks, and the number of all tasks.
    pub(crate) fn task_counts(&self) -> (usize, usize) {
        let tasks = &self.jobs[1..];
        (
            tasks.iter().filter(|task| task.state == "RUNNING").count(),
            tasks.len(),
        )
    }
}

impl JobStatus {
    /// Returns the innermost `Caused by:` message of the error trace, or else the trace's first
    /// line.
    pub(crate) fn cause(&self) -> &str {
        let innermost = self
            .trace
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix("Caused by: "));
        innermost.or(self.trace.lines().next()).unwrap_or_default()
    }
}

/// Strips the package from a Java class name.
pub(crate) fn short_class(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connector_with_a_failed_task_comes_first_with_its_innermost_cause() {
        let answer = r#"{
            "a": {"status": {"connector": {"state": "PAUSED"}, "tasks": []}},
            "b": {"status": {"connector": {"state": "RUNNING"}, "tasks": [{"id": 0, "state": "RUNNING"},
                {"id": 1, "state": "FAILED", "trace": "Outer\n\tat x\nCaused by: Mid\nCaused by: No table\n\tat y"}]}}
        }"#;
        let all = Connector::parse_all(&Json::parse(answer).unwrap());
        let states: Vec<_> = all
            .iter()
            .map(|it| (&*it.name, it.state(), it.task_counts()))
            .collect();
        assert_eq!(states, [("b", "FAILED", (1, 2)), ("a", "PAUSED", (0, 0))]);
        assert_eq!(
            all[0].failure().map(|job| (job.task, job.cause())),
            Some((Some(1), "No table"))
        );
    }
}

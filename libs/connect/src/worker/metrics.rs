//! The text of `/metrics`.

use std::fmt::{Display, Write as _};

use super::Worker;
use super::jobs::Slot;
use crate::job::Job;
use crate::stores::status::State;

type Measure = fn(&Slot) -> Option<u64>;

/// The name after `kafka_connect_`, the help, and the value for a task.
const OF_TASKS: [(&str, &str, Measure); 6] = [
    ("task_records_total", "Records that a source has written, or that a sink was given", |it| {
        Some(it.counters.records)
    }),
    ("task_offset_commits_total", "Saved offsets and committed transactions", |it| Some(it.counters.commits)),
    ("task_failures_total", "Runs that have failed", |it| Some(it.counters.failures)),
    ("task_error_total_records_skipped_total", "Records skipped under errors.tolerance=all", |it| {
        Some(it.counters.skipped)
    }),
    ("task_error_total_retries_total", "Calls of plugins that were made again", |it| {
        Some(it.counters.retries)
    }),
    ("sink_task_records_lag", "Records that a sink has not been given", |it| {
        it.run.as_ref()?.lag()?.try_into().ok()
    }),
];

impl Worker {
    /// In Prometheus' text format. The jobs are those of this worker.
    pub fn metrics(&self) -> String {
        let mut text = String::new();
        let slots =
            |of_tasks: bool| self.jobs.slots.iter().filter(move |(job, _)| job.task.is_some() == of_tasks);
        let single = |value: u64| [(String::new(), value)];
        family(
            &mut text,
            "worker_connector_count",
            "Connectors on this worker",
            single(slots(false).count() as u64),
        );
        family(&mut text, "worker_task_count", "Tasks on this worker", single(slots(true).count() as u64));
        if let Some(group) = &self.group {
            family(
                &mut text,
                "worker_rebalance_completed_rebalances_total",
                "Rebalances",
                single(group.rebalances),
            );
            family(
                &mut text,
                "worker_rebalance_is_leader",
                "1 on the group's leader",
                single(group.is_leader().into()),
            );
        }
        for (name, of_tasks) in [("connector_status", false), ("connector_task_status", true)] {
            let samples = slots(of_tasks).flat_map(|(job, slot)| {
                State::ALL.map(|state| {
                    let is_so = slot.reported.as_ref().is_some_and(|status| status.state == state);
                    (
                        format!("{},status=\"{}\"", labels(job), format!("{state:?}").to_lowercase()),
                        u8::from(is_so),
                    )
                })
            });
            family(&mut text, name, "1 for the current state", samples);
        }
        for (name, help, measure) in OF_TASKS {
            family(
                &mut text,
                name,
                help,
                slots(true).filter_map(|(job, slot)| Some((labels(job), measure(slot)?))),
            );
        }
        text
    }
}

fn family(
    text: &mut String,
    name: &str,
    help: &str,
    samples: impl IntoIterator<Item = (String, impl Display)>,
) {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    _ = writeln!(text, "# HELP kafka_connect_{name} {help}\n# TYPE kafka_connect_{name} {kind}");
    for (labels, value) in samples {
        let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
        _ = writeln!(text, "kafka_connect_{name}{labels} {value}");
    }
}

fn labels(job: &Job) -> String {
    let connector = job.connector.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let task = job.task.map(|task| format!(",task=\"{task}\"")).unwrap_or_default();
    format!("connector=\"{connector}\"{task}")
}

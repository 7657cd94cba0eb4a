//! The text of `/metrics`.

use ottla_service::{Labels, Metrics};

use super::Worker;
use super::jobs::JobSlot;
use crate::job::Job;
use crate::stores::status::State;

type Measure = fn(&JobSlot) -> u64;

/// Each task counter's name after `kafka_connect_`, its help text, and its getter.
const TASK_COUNTERS: [(&str, &str, Measure); 5] = [
    (
        "task_records_total",
        "Records that a source has written, or that a sink was given",
        |slot| slot.counters.records,
    ),
    (
        "task_offset_commits_total",
        "Saved offsets and committed transactions",
        |slot| slot.counters.commits,
    ),
    ("task_failures_total", "Runs that have failed", |slot| {
        slot.counters.failures
    }),
    (
        "task_error_total_records_skipped_total",
        "Records skipped under errors.tolerance=all",
        |slot| slot.counters.skipped,
    ),
    (
        "task_error_total_retries_total",
        "Calls of plugins that were made again",
        |slot| slot.counters.retries,
    ),
];

impl Worker {
    /// Returns the metrics of this worker and its jobs in Prometheus' text format.
    pub fn metrics(&self) -> String {
        let mut metrics = Metrics::default();
        let name = |name: &str| format!("kafka_connect_{name}");
        let slots = |of_tasks: bool| {
            self.jobs
                .slots
                .iter()
                .filter(move |(job, _)| job.task.is_some() == of_tasks)
        };
        let [connectors, tasks] = [false, true].map(|of_tasks| slots(of_tasks).count() as f64);
        metrics.gauge(
            &name("worker_connector_count"),
            "Connectors on this worker",
            connectors,
        );

        metrics.gauge(&name("worker_task_count"), "Tasks on this worker", tasks);
        if let Some(group) = &self.group {
            let rebalances = group.rebalances as f64;
            let is_leader = group.is_leader().into();
            metrics.counter(
                &name("worker_rebalance_completed_rebalances_total"),
                "Rebalances",
                rebalances,
            );
            metrics.gauge(
                &name("worker_rebalance_is_leader"),
                "1 on the group's leader",
                is_leader,
            );
        }

        for (ending, of_tasks) in [("connector_status", false), ("connector_task_status", true)] {
            let samples = slots(of_tasks).flat_map(|(job, slot)| {
                State::ALL.map(|state| {
                    let mut labels = labels(job);
                    labels.push(("status", format!("{state:?}").to_lowercase()));
                    (
                        labels,
                        slot.reported
                            .as_ref()
                            .is_some_and(|status| status.state == state)
                            .into(),
                    )
                })
            });
            metrics.gauges(&name(ending), "1 for the current state", samples);
        }

        for (ending, help, measure) in TASK_COUNTERS {
            let samples = slots(true).map(|(job, slot)| (labels(job), measure(slot) as f64));
            metrics.counters(&name(ending), help, samples);
        }

        let outcomes = slots(true).flat_map(|(job, slot)| {
            slot.counters.named.iter().map(|(kind, count)| {
                let mut labels = labels(job);
                labels.push(("kind", (*kind).to_owned()));
                (labels, *count as f64)
            })
        });
        metrics.counters(
            &name("task_outcomes_total"),
            "Records that were filtered, dead-lettered, lost or changed",
            outcomes,
        );

        let warnings =
            slots(true).map(|(job, slot)| (labels(job), slot.counters.warnings.len() as f64));
        metrics.gauges(&name("task_warnings"), "Warnings in the status", warnings);
        let kept = slots(true)
            .filter_map(|(job, slot)| Some((labels(job), slot.counters.slot_lag_bytes? as f64)));
        metrics.gauges(
            &name("source_task_slot_lag_bytes"),
            "Log that a replication slot has not confirmed",
            kept,
        );

        let lag = |slot: &JobSlot| u64::try_from(slot.run.as_ref()?.lag()?).ok();
        let lags = slots(true).filter_map(|(job, slot)| Some((labels(job), lag(slot)? as f64)));
        metrics.gauges(
            &name("sink_task_records_lag"),
            "Records that a sink has not been given",
            lags,
        );
        metrics.into_text()
    }
}

/// Returns the Prometheus labels of a connector or task: `connector`, and for a task also `task`.
fn labels(job: &Job) -> Labels {
    let task = job.task.map(|task| ("task", task.to_string()));
    [("connector", job.connector.to_string())]
        .into_iter()
        .chain(task)
        .collect()
}

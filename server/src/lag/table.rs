//! The tables of `ottla lag`. A dash stands for a value that is unknown.

use ottla_lag::{Report, Status, duration_in_english, with_commas};
use ottla_service::terminal::{or_dash, table};

/// Formats a table with one row for each consumer group.
pub(crate) fn groups_table(report: &Report) -> String {
    if report.groups.is_empty() {
        return "There are no groups, or none that this user may describe.\n".to_owned();
    }

    let rows = report.groups.iter().map(|group| {
        let worst = if group.status > Status::Ok {
            group.worst.as_ref()
        } else {
            None
        };
        let place = worst
            .map(|worst| format!("{}-{}: ", worst.topic, worst.partition))
            .unwrap_or_default();
        [
            group.group.clone(),
            group.status.name().to_owned(),
            or_dash(group.totallag.map(with_commas)),
            or_dash(group.lag_seconds.map(duration_in_english)),
            group.members.to_string(),
            place + &group.reason,
        ]
    });
    table(
        ["GROUP", "STATUS", ">LAG", ">BEHIND", ">MEMBERS", "REASON"],
        rows,
    )
}

/// Formats a table with one row for each partition of each consumer group.
pub(crate) fn partitions_table(report: &Report) -> String {
    let partitions = report.groups.iter().flat_map(|group| {
        group
            .partitions
            .iter()
            .map(move |partition| (group, partition))
    });
    let rows = partitions.map(|(group, partition)| {
        [
            group.group.clone(),
            partition.topic.clone(),
            partition.partition.to_string(),
            partition.status.name().to_owned(),
            or_dash(partition.offset),
            or_dash(partition.log_end_offset),
            or_dash(partition.current_lag.map(with_commas)),
            or_dash(partition.lag_seconds.map(duration_in_english)),
            or_dash(Some(&partition.client_id).filter(|id| !id.is_empty())),
            partition.reason.clone(),
        ]
    });

    table(
        [
            "GROUP",
            "TOPIC",
            ">PARTITION",
            "STATUS",
            ">OFFSET",
            ">LOG-END",
            ">LAG",
            ">BEHIND",
            "CLIENT-ID",
            "REASON",
        ],
        rows,
    )
}

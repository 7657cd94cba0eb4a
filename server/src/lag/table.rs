//! The tables of `ottla lag`. A dash stands for a value that is unknown.

use ottla_lag::{Report, Status, duration_in_english, with_commas};
use unicode_width::UnicodeWidthStr as _;

/// The right-aligned columns.
const NUMBERS: [&str; 6] = ["LAG", "BEHIND", "MEMBERS", "PARTITION", "OFFSET", "LOG-END"];

/// Formats a table with one row for each consumer group.
pub(super) fn groups_table(report: &Report) -> String {
    if report.groups.is_empty() {
        return "There are no groups, or none that this user may describe.\n".to_owned();
    }
    let rows = report.groups.iter().map(|group| {
        let worst = group.worst.as_ref().filter(|_| group.status > Status::Ok);
        let place = worst.map(|worst| format!("{}-{}: ", worst.topic, worst.partition)).unwrap_or_default();
        [
            group.group.clone(),
            group.status.name().to_owned(),
            or_dash(group.totallag.map(with_commas)),
            or_dash(group.lag_seconds.map(duration_in_english)),
            group.members.to_string(),
            place + &group.reason,
        ]
    });
    table(["GROUP", "STATUS", "LAG", "BEHIND", "MEMBERS", "REASON"], rows)
}

/// Formats a table with one row for each partition of each consumer group.
pub(super) fn partitions_table(report: &Report) -> String {
    let partitions = report
        .groups
        .iter()
        .flat_map(|group| group.partitions.iter().map(move |partition| (group, partition)));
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
            "PARTITION",
            "STATUS",
            "OFFSET",
            "LOG-END",
            "LAG",
            "BEHIND",
            "CLIENT-ID",
            "REASON",
        ],
        rows,
    )
}

/// Escapes control and bidirectional characters, so that a name chosen by a client cannot move the
/// cursor or reverse the line.
pub(super) fn escape_controls(text: &str) -> String {
    let acts = |letter: char| {
        letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    text.chars()
        .map(|letter| if acts(letter) { letter.escape_default().to_string() } else { letter.to_string() })
        .collect()
}

/// Formats an optional value as a table cell, with `-` for `None`.
fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats `rows` as a text table with aligned columns, under the headings `heads`.
fn table<const N: usize>(heads: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows = rows.map(|row| row.map(|cell| escape_controls(&cell)));
    let rows: Vec<_> = [heads.map(str::to_owned)].into_iter().chain(rows).collect();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].width()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths).zip(heads).map(|((cell, width), head)| {
            let blanks = " ".repeat(width - cell.width());
            if NUMBERS.contains(&head) { blanks + cell } else { format!("{cell}{blanks}") }
        });
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hangul_keeps_the_columns_and_an_escape_stays_text() {
        let rows = [["주문", "7"], ["\u{1b}[2J", "1,200"]].map(|row| row.map(str::to_owned));
        let expected = "GROUP        LAG\n주문           7\n\\u{1b}[2J  1,200\n";
        assert_eq!(table(["GROUP", "LAG"], rows.into_iter()), expected);
    }
}

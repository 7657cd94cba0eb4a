//! The cards and words that both pictures use. `www/parts.css` has their classes.

use ottla_playground::parts::Card;
use ottla_playground::{CellView, ReplicaView, View};

/// A cell shows no more letters.
const LETTERS_MAX: usize = 80;

/// One row of a table.
pub(crate) fn tuple<'a>(class: &str, cells: impl IntoIterator<Item = &'a str>) -> Card {
    Card::group(&format!("tuple {class}"), cells.into_iter().map(|text| Card::new("", short(text), "")))
}

/// Truncates the text to `LETTERS_MAX` characters.
pub(crate) fn short(text: &str) -> String {
    text.chars().take(LETTERS_MAX).collect()
}

/// `1 row`, `2 rows`
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The partitions of a topic, as their leaders have them.
pub(crate) fn logs<'a>(cluster: &'a View, topic: &'a str) -> impl Iterator<Item = (i32, &'a ReplicaView)> {
    let partitions = cluster.topics.iter().filter(move |it| it.name == topic).flat_map(|it| &it.partitions);
    partitions.filter_map(|partition| Some((partition.index, partition.led()?)))
}

/// The newest records that consumers see.
pub(crate) fn records(log: &ReplicaView) -> impl DoubleEndedIterator<Item = &CellView> {
    log.cells.iter().filter(|cell| !cell.is_marker() && cell.offset < log.high_watermark)
}

/// The last few, in their order.
pub(crate) fn newest<T>(all: impl DoubleEndedIterator<Item = T>, count: usize) -> Vec<T> {
    let mut newest: Vec<_> = all.rev().take(count).collect();
    newest.reverse();
    newest
}

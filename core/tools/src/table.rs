//! Columns of text.

use std::fmt::Display;

/// A line break within a name. [`Tool::handle`](crate::Tool::handle) escapes it for a terminal, and
/// restores it for a pipe. The mark is a code point that Unicode reserves for such internal use.
pub(crate) const BREAK_IN_NAME: &str = "\u{fdd0}\n";

/// Formats a name that a client has chosen, so that its line breaks differ from the tool's own.
pub(crate) fn name(text: impl Display) -> String {
    text.to_string().replace('\n', BREAK_IN_NAME)
}

/// The width rule of a column in a tool's text table: fitted to its cells, fixed, or unpadded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Column {
    /// As wide as its widest cell below the header, and at least this wide.
    AtLeast(usize),
    /// Always this wide; a longer cell overflows.
    Fixed(usize),
    /// Not padded.
    Last,
}

/// Formats a table whose first row is the header, with one space between columns.
pub(crate) fn columns(layout: &[Column], rows: &[Vec<String>]) -> String {
    let widths = layout.iter().enumerate().map(|(at, column)| match column {
        Column::AtLeast(least) => {
            let cells = rows.iter().skip(1).filter_map(|row| row.get(at));
            cells
                .map(|cell| cell.chars().count())
                .max()
                .unwrap_or(0)
                .max(*least)
        }
        Column::Fixed(width) => *width,
        Column::Last => 0,
    });
    let widths: Vec<usize> = widths.collect();
    let mut text = String::new();

    for row in rows {
        let cells: Vec<String> = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| name(format_args!("{cell:<width$}")))
            .collect();
        text.push_str(&cells.join(" "));
        text.push('\n');
    }
    text
}

/// Formats a text table about one group, adding a first column, `GROUP`, with its id. Each entry of
/// `heads` describes another column as `(title, layout, verbose_only)`.
pub(crate) fn of_group<const N: usize>(
    group: &str,
    heads: [(&str, Column, bool); N],
    rows: impl IntoIterator<Item = [String; N]>,
    verbose: bool,
) -> String {
    let shown = || {
        heads
            .iter()
            .enumerate()
            .filter(|(_, (.., is_extra))| verbose || !is_extra)
    };
    let line = |first: &str, cells: [String; N]| -> Vec<String> {
        [first.to_owned()]
            .into_iter()
            .chain(shown().map(|(at, _)| cells[at].clone()))
            .collect()
    };

    let layout: Vec<_> = [Column::AtLeast(15)]
        .into_iter()
        .chain(shown().map(|(_, head)| head.1))
        .collect();
    let mut lines = vec![line("GROUP", heads.map(|head| head.0.to_owned()))];
    lines.extend(rows.into_iter().map(|row| line(group, row)));
    columns(&layout, &lines)
}

/// Formats a value, or a dash if it is missing.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Capitalizes a word's first letter, as in the names of states and types.
pub(crate) fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    letters
        .next()
        .map(|first| first.to_uppercase().chain(letters).collect())
        .unwrap_or_default()
}

/// Formats a table in which each cell is padded to its column's width and followed by a tab.
pub(crate) fn tabbed(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let cells = |at: usize| rows.iter().filter_map(move |row| row.get(at));
    let widths: Vec<usize> = (0..columns)
        .map(|at| {
            cells(at)
                .map(|cell| cell.chars().count())
                .max()
                .unwrap_or(0)
        })
        .collect();
    let line = |row: &Vec<String>| -> String {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| name(format_args!("{cell:<width$}\t")));
        cells.chain(["\n".to_owned()]).collect()
    };
    rows.iter().map(line).collect()
}

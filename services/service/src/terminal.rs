//! Text for a terminal: aligned tables, counts, and users' text without its control characters.

use std::fmt::Display;

pub use ottla_text::terminal::{escape, escape_lines};
use unicode_width::UnicodeWidthStr as _;

/// Formats rows as aligned columns, with the cells escaped. A heading that begins with `>` is
/// aligned to the right with its column, as in `["TOPIC", ">SIZE"]`.
pub fn table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    align(&headings, rows.into_iter().map(Vec::from).collect())
}

fn align(headings: &[&str], mut rows: Vec<Vec<String>>) -> String {
    for cell in rows.iter_mut().flatten() {
        *cell = escape(cell).replace('\t', "\\t");
    }

    rows.insert(
        0,
        headings
            .iter()
            .map(|heading| heading.trim_start_matches('>').to_owned())
            .collect(),
    );

    let width_of = |column: usize| {
        rows.iter()
            .map(|row| row[column].width())
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..headings.len()).map(width_of).collect();

    let mut text = String::new();
    for row in &rows {
        // Blanks are written only before a further cell, since the last column may be very wide.
        let mut blanks = 0;
        for ((cell, width), heading) in row.iter().zip(&widths).zip(headings) {
            let room = width - cell.width();
            let left = if heading.starts_with('>') { room } else { 0 };
            blanks += left;
            if !cell.is_empty() {
                text.extend(std::iter::repeat_n(' ', std::mem::take(&mut blanks)));
                text.push_str(cell);
            }
            blanks += room - left + 2;
        }
        text.truncate(text.trim_end_matches(' ').len());
        text.push('\n');
    }
    text
}

/// Formats an optional value as a cell of a table, with a dash for one that is unknown.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a number with its noun, as in "1 row" and "2 rows".
pub fn pluralize(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hangul_keeps_the_columns_and_an_escape_stays_text() {
        let rows = [["주문", "7"], ["\u{1b}[2J", "1,200"]].map(|row| row.map(str::to_owned));
        assert_eq!(
            table(["GROUP", ">LAG"], rows),
            "GROUP        LAG\n주문           7\n\\u001b[2J  1,200\n"
        );
    }

    #[test]
    fn escaped_json_keeps_its_meaning() {
        let text = "a\n\u{7f}\u{9b}\u{202e}값";
        let json = serde_json::to_string(text).unwrap();
        assert_eq!(escape(&json), r#""a\n\u007f\u009b\u202e값""#);
        assert_eq!(
            serde_json::from_str::<String>(&escape(&json)).unwrap(),
            text
        );
    }
}

//! Text for a terminal: aligned tables, counts, and users' text without its control characters.

use std::borrow::Cow;
use std::fmt::{Display, Write as _};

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
        let mut line = String::new();
        for ((cell, width), heading) in row.iter().zip(&widths).zip(headings) {
            let blanks = " ".repeat(width - cell.width());
            let (left, right) = if heading.starts_with('>') {
                (&blanks, cell)
            } else {
                (cell, &blanks)
            };
            line.extend([left, right, "  "]);
        }
        text.extend([line.trim_end(), "\n"]);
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

/// Escapes the characters that would move a terminal's cursor or reverse its line. The escapes are
/// JSON's, so a line of JSON keeps its meaning. A tab stays.
pub fn escape(text: &str) -> Cow<'_, str> {
    let is_obeyed = |letter: char| {
        letter.is_control() && letter != '\t'
            || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(is_obeyed) {
        return text.into();
    }

    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            _ if is_obeyed(letter) => _ = write!(escaped, "\\u{:04x}", u32::from(letter)),
            _ => escaped.push(letter),
        }
    }
    escaped.into()
}

/// Escapes each line of a text, and keeps the line breaks.
pub fn escape_lines(text: &str) -> String {
    Vec::from_iter(text.lines().map(escape)).join("\n")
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

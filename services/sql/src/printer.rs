//! Rows as a table, as CSV or as lines of JSON.
//!
//! Record text is untrusted, so it must not act as terminal controls or spreadsheet formulas.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::str::FromStr;

use ottla_formats::json::{Json, Writer};
use ottla_formats::topic::is_envelope_row;
use ottla_text::csv;
use unicode_width::UnicodeWidthStr as _;

use crate::{Label, Type, Value, values};

/// A table keeps so much text back to choose its widths; later rows can only widen a column.
const HELD_BYTES_MAX: usize = 4 << 20;
/// A longer cell sticks out of its column, so that it does not pad all other rows.
const WIDTH_MAX: usize = 120;

/// The output format of query results: a table, CSV or JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Table,
    Csv,
    Json,
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name.to_ascii_lowercase().as_str() {
            "table" | "tabular" => Ok(Self::Table),
            "csv" => Ok(Self::Csv),
            "json" => Ok(Self::Json),
            _ => Err("The output is table, csv or json."),
        }
    }
}

/// The destination of standard output, which decides how CSV is escaped and whether it gets a byte
/// order mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    Terminal,
    /// A file that is still empty, which a spreadsheet may open.
    NewFile,
    Other,
}

/// One value of a result row, ready for printing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cell {
    Null,
    Text(String),
    /// A number with its exact digits.
    Number(String),
    /// A boolean, an array, a map or a struct.
    Json(String),
}

impl Cell {
    /// Converts a SQL value to a cell of the printed result.
    pub fn of(value: &Value, ty: &Type) -> Self {
        if !value.is_null()
            && let Some(label) = ty.label()
        {
            let text = values::postgres::text(value, ty);
            return if label == Label::Json {
                Self::of_json(text)
            } else {
                Self::Text(text)
            };
        } else if let Value::String(text) = value {
            return Self::Text(String::from(&**text));
        } else if let Value::Int64(number) = value {
            return Self::Number(number.to_string());
        }

        let mut writer = Writer::text();
        values::write(&mut writer, value, ty);
        Self::of_json(writer.finish())
    }

    /// Returns the text that a table shows for the cell.
    pub fn text(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Text(text) | Self::Number(text) | Self::Json(text) => text,
        }
    }

    /// Creates a cell from one well-formed JSON value.
    pub fn of_json(json: impl Into<String>) -> Self {
        let json = json.into();
        match json.as_bytes().first() {
            None | Some(b'n') => Self::Null,
            Some(b'"') => Self::Text(serde_json::from_str(&json).unwrap_or(json)),
            Some(b'-' | b'0'..=b'9') => Self::Number(json),
            Some(_) => Self::Json(json),
        }
    }
}

/// A writer of one query result as a table, as CSV or as JSON lines.
#[derive(Clone, Debug)]
pub struct Printer<W> {
    out: W,
    format: Format,
    medium: Medium,
    names: Vec<String>,
    /// The widths of the columns. Empty until the table's header is printed.
    widths: Vec<usize>,
    held: Vec<Vec<Cell>>,
    held_bytes: usize,
    /// A table shows so many fields in place of Connect's envelope.
    payload_fields: Option<usize>,
}

impl<W: Write> Printer<W> {
    /// Creates a printer for the named columns, and writes the header at once if the format is CSV.
    pub fn start(out: W, format: Format, medium: Medium, names: Vec<String>) -> io::Result<Self> {
        let mut printer = Self {
            out,
            format,
            medium,
            names,
            widths: vec![],
            held: vec![],
            held_bytes: 0,
            payload_fields: None,
        };

        match format {
            Format::Csv => {
                if medium == Medium::NewFile {
                    // Without the mark Excel reads Hangul in the machine's old encoding.
                    printer.out.write_all("\u{feff}".as_bytes())?;
                }

                printer.csv(
                    &printer
                        .names
                        .iter()
                        .cloned()
                        .map(Cell::Text)
                        .collect::<Vec<_>>(),
                )?;
            }
            Format::Json => printer
                .names
                .iter_mut()
                .for_each(|name| *name = json_string(name)),
            Format::Table => printer
                .names
                .iter_mut()
                .for_each(|name| *name = shown(name).into_owned()),
        }
        Ok(printer)
    }

    /// Prints a row or, in table format, buffers it until a flush.
    pub fn row(&mut self, mut cells: Vec<Cell>) -> io::Result<()> {
        match self.format {
            Format::Csv => self.csv(&cells),
            Format::Json => self.json(&cells),
            Format::Table => {
                self.unwrap_envelope(&mut cells);
                for cell in &mut cells {
                    if let Cell::Text(text) | Cell::Json(text) = cell
                        && let Cow::Owned(escaped) = shown(text)
                    {
                        *text = escaped;
                    }
                    self.held_bytes += size_of::<Cell>() + cell.text().len();
                }

                self.held.push(cells);
                if self.held_bytes > HELD_BYTES_MAX {
                    self.flush()
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Unwraps Kafka Connect's JSON envelope for display: a row's trailing `schema` and `payload`
    /// cells become one cell for each payload field. The first row decides whether the whole result
    /// is treated this way.
    fn unwrap_envelope(&mut self, cells: &mut Vec<Cell>) {
        let json = |cell: &Cell| Json::parse(cell.text()).unwrap_or_default();
        let [.., schema, payload] = &cells[..] else {
            return;
        };
        if let ([.., a, b], true) = (
            &self.names[..],
            self.held.is_empty() && self.widths.is_empty(),
        ) && is_envelope_row([a, b], [&json(schema), &json(payload)])
            && let Json::Object(fields) = json(payload)
        {
            self.names.splice(
                self.names.len() - 2..,
                fields.keys().map(|name| shown(name).into_owned()),
            );
            self.payload_fields = Some(fields.len());
        }

        if let Some(count) = self.payload_fields {
            let fields = match json(payload) {
                Json::Object(fields) => fields
                    .values()
                    .map(|value| Cell::of_json(value.to_string()))
                    .collect(),
                _ => vec![Cell::Null; count],
            };
            cells.splice(cells.len() - 2.., fields);
        }
    }

    /// Prints a row of a push query's output. `is_tombstone` marks a deleted row, in which only the
    /// key columns have values. The table format shows its nulls as `<TOMBSTONE>`.
    pub fn change(&mut self, values: Vec<Cell>, is_tombstone: bool) -> io::Result<()> {
        let marked = |cell| {
            if cell == Cell::Null {
                Cell::Text("<TOMBSTONE>".into())
            } else {
                cell
            }
        };
        let is_marked = is_tombstone && self.format == Format::Table;
        self.row(if is_marked {
            values.into_iter().map(marked).collect()
        } else {
            values
        })
    }

    /// Returns the writer to which the query results are printed.
    pub fn out(&mut self) -> &mut W {
        &mut self.out
    }

    /// Prints the footer of a result table, such as `(3 rows)`, followed by `Limit Reached` if
    /// `is_limited`. Prints nothing in other output formats.
    pub fn count(&mut self, rows: u64, is_limited: bool) -> io::Result<()> {
        if self.format != Format::Table {
            return Ok(());
        }
        let limit = if is_limited { " Limit Reached" } else { "" };
        writeln!(
            self.out,
            "({rows} row{}){limit}",
            if rows == 1 { "" } else { "s" }
        )
    }

    /// Tells whether output has begun. This is false only in table format, while the first rows are
    /// buffered to find the column widths.
    pub fn is_printing(&self) -> bool {
        self.format != Format::Table || !self.widths.is_empty()
    }

    /// Prints the buffered rows and flushes the output. In table format, the column headings are
    /// printed even if there are no rows.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.format == Format::Table {
            self.table()?;
        }
        self.out.flush()
    }

    /// Prints the buffered rows in aligned columns, preceded by the header the first time.
    fn table(&mut self) -> io::Result<()> {
        let needs_head = self.widths.is_empty();
        if needs_head {
            self.widths = self.names.iter().map(|name| name.width()).collect();
        }
        for (column, cell) in self.held.iter().flat_map(|row| row.iter().enumerate()) {
            if let Some(width) = self.widths.get_mut(column) {
                *width = cell.text().width().min(WIDTH_MAX).max(*width);
            }
        }

        if needs_head {
            self.table_line(
                &self
                    .names
                    .iter()
                    .cloned()
                    .map(Cell::Text)
                    .collect::<Vec<_>>(),
            )?;

            let dashes: Vec<_> = self
                .widths
                .iter()
                .map(|width| "-".repeat(width + 2))
                .collect();
            writeln!(self.out, "{}", dashes.join("+"))?;
        }

        self.held_bytes = 0;
        std::mem::take(&mut self.held)
            .iter()
            .try_for_each(|row| self.table_line(row))
    }

    /// Writes one row of a text table, padded to the column widths, with numbers aligned to the
    /// right.
    fn table_line(&mut self, cells: &[Cell]) -> io::Result<()> {
        let mut line = String::new();
        for (index, (cell, width)) in cells.iter().zip(&self.widths).enumerate() {
            let text = cell.text();
            let padding = " ".repeat(width.saturating_sub(text.width()));
            line.push_str(if index == 0 { " " } else { " | " });
            match cell {
                Cell::Number(_) => line.extend([&padding, text]),
                _ if index + 1 == cells.len() => line.push_str(text),
                _ => line.extend([text, &padding]),
            }
        }
        writeln!(self.out, "{line}")
    }

    /// Prints a row by RFC 4180. NULL is an empty field, and the empty string is `""`.
    fn csv(&mut self, cells: &[Cell]) -> io::Result<()> {
        let dialect = csv::Dialect {
            line_end: if self.medium == Medium::NewFile {
                "\r\n"
            } else {
                ""
            },
            ..csv::Dialect::USUAL
        };
        let bytes = cells.iter().map(|cell| cell.text().len() + 3).sum();
        let cells = cells.iter().map(|cell| match cell {
            Cell::Null => csv::Cell::Null,
            Cell::Text(text) => csv::Cell::Text(text),
            Cell::Number(text) | Cell::Json(text) => csv::Cell::Exact(text),
        });
        let mut line = String::with_capacity(bytes);
        dialect.write_row(&mut line, cells);

        if self.medium == Medium::Terminal {
            line = shown(&line).into_owned();
        }
        if self.medium != Medium::NewFile {
            line.push('\n');
        }
        self.out.write_all(line.as_bytes())
    }

    /// Prints a row as a JSON object on one line.
    fn json(&mut self, cells: &[Cell]) -> io::Result<()> {
        let mut line = String::from("{");
        for (index, (name, cell)) in self.names.iter().zip(cells).enumerate() {
            line.extend([if index == 0 { "" } else { "," }, name, ":"]);
            match cell {
                Cell::Null => line.push_str("null"),
                Cell::Text(text) => line.push_str(&json_string(text)),
                Cell::Number(json) | Cell::Json(json) => line.push_str(json),
            }
        }
        writeln!(self.out, "{}}}", shown(&line))
    }
}

/// Quotes and escapes `text` as a JSON string literal.
fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Tells whether printing the character could disturb a terminal's display: it is a control
/// character, a text direction mark or a line break.
fn is_terminal_control(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the characters that a terminal would interpret, except those for which `is_kept` is
/// true.
fn escaped(text: &str, is_kept: fn(char) -> bool) -> Cow<'_, str> {
    let needs_escape = |letter| is_terminal_control(letter) && !is_kept(letter);
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }

    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            _ if !needs_escape(letter) => escaped.push(letter),
            '\n' | '\r' | '\t' => escaped.extend(letter.escape_default()),
            _ => _ = write!(escaped, "\\u{:04x}", u32::from(letter)),
        }
    }
    Cow::Owned(escaped)
}

/// Escapes the characters that a terminal would interpret rather than display. It uses JSON's
/// escape sequences, so that printed JSON still parses to the same value.
pub fn shown(text: &str) -> Cow<'_, str> {
    escaped(text, |_| false)
}

/// Escapes the control characters in a message so that it is safe to print on a terminal. Newlines
/// and tabs are kept.
pub fn shown_lines(text: &str) -> Cow<'_, str> {
    escaped(text, |letter| matches!(letter, '\n' | '\t'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(format: Format, medium: Medium, rows: &[[&str; 2]]) -> String {
        let mut out = Vec::new();
        let mut printer =
            Printer::start(&mut out, format, medium, vec!["도시".into(), "N".into()]).unwrap();
        rows.iter()
            .for_each(|row| printer.row(row.map(Cell::of_json).into()).unwrap());
        printer.flush().unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_table_is_aligned_with_hangul_and_shows_control_characters() {
        let rows = [
            [r#""서울특별시""#, "7"],
            [r#""a\u001b\n""#, "100"],
            ["null", "null"],
        ];
        let expected = [
            " 도시       | N",
            "------------+------",
            " 서울특별시 |    7",
            r" a\u001b\n  |  100",
            " null       | null",
        ];
        assert_eq!(
            printed(Format::Table, Medium::Other, &rows)
                .lines()
                .collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn csv_keeps_text_from_being_a_formula_and_null_apart_from_empty() {
        let rows = [
            [r#""=1+1""#, "-5"],
            [r#""""#, "null"],
            [r#""a,\"b\"\n""#, "[1,2]"],
        ];
        let expected = "도시,N\n'=1+1,-5\n\"\",\n\"a,\"\"b\"\"\n\",\"[1,2]\"\n";
        assert_eq!(printed(Format::Csv, Medium::Other, &rows), expected);
        assert_eq!(
            printed(Format::Csv, Medium::NewFile, &[]),
            "\u{feff}도시,N\r\n"
        );
        assert!(
            !printed(Format::Csv, Medium::Terminal, &[[r#""\u001b[2J""#, "1"]]).contains('\u{1b}')
        );
    }

    #[test]
    fn json_keeps_every_digit_and_escapes_what_a_terminal_obeys() {
        let rows = [["\"\u{9b}\u{202e}\"", "12345678901234567890.10"]];
        let expected = "{\"도시\":\"\\u009b\\u202e\",\"N\":12345678901234567890.10}\n";
        assert_eq!(printed(Format::Json, Medium::Other, &rows), expected);
    }
}

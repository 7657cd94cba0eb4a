//! The formats of `COPY … TO STDOUT`.

use ottla_text::csv::{Cell, Dialect};

use super::wire::PostgresError;

/// The start of the binary format: its signature, no flags, and no extension.
pub(super) const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
/// The end of the binary format: -1 in place of a row's column count.
pub(super) const BINARY_TRAILER: &[u8] = b"\xff\xff";

/// The format options of a PostgreSQL `COPY`: binary, CSV or text, with the header, delimiter and
/// null marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CopyFormat {
    pub(super) is_binary: bool,
    pub(super) has_header: bool,
    is_csv: bool,
    delimiter: String,
    null: String,
}

impl CopyFormat {
    /// Parses the options of `COPY`, in parentheses or in the older syntax without them.
    pub(super) fn parse(mut words: &[&str]) -> Result<Self, PostgresError> {
        let mut is_csv = false;
        let mut has_header = false;
        let mut delimiter = None;
        let mut null = None;
        let mut is_binary = false;
        while let [word, rest @ ..] = words {
            words = rest;
            match (
                &*word.to_lowercase(),
                rest.strip_prefix(&["as"]).unwrap_or(rest),
            ) {
                (
                    "with" | "(" | "," | ")" | "format" | "text" | "encoding" | "utf8" | "utf-8",
                    _,
                ) => {}
                ("binary", _) => is_binary = true,
                ("csv", _) => is_csv = true,
                ("header" | "true" | "on" | "1", _) => has_header = true,
                ("false" | "off" | "0", _) => has_header = false,
                ("delimiter", [value @ ("," | ";" | "|" | ":" | " " | "\t"), rest @ ..]) => {
                    delimiter = Some(*value);
                    words = rest;
                }
                ("null", [value, rest @ ..]) if value.len() <= 64 => {
                    (null, words) = (Some(*value), rest);
                }
                _ => {
                    return Err(PostgresError::unsupported(
                        "COPY takes FORMAT text, csv or binary, HEADER, NULL and a usual DELIMITER.",
                    ));
                }
            }
        }

        if is_binary && (is_csv || has_header || delimiter.or(null).is_some()) {
            return Err(PostgresError::new(
                "42601",
                "COPY in the format binary takes no other option.",
            ));
        }

        let usual = if is_csv { [",", ""] } else { ["\t", "\\N"] };
        Ok(Self {
            is_binary,
            has_header,
            is_csv,
            delimiter: delimiter.unwrap_or(usual[0]).into(),
            null: null.unwrap_or(usual[1]).into(),
        })
    }

    /// Formats one row as a line of text or CSV, where a `None` field is null.
    pub(super) fn line(&self, fields: impl Iterator<Item = Option<String>>) -> String {
        if !self.is_csv {
            let fields =
                fields.map(|field| field.map_or(self.null.clone(), |text| self.escaped(text)));
            return Vec::from_iter(fields).join(&self.delimiter) + "\n";
        }

        let dialect = Dialect {
            delimiter: &self.delimiter,
            null: &self.null,
            line_end: "\n",
            quotes_text: false,
        };
        let fields = Vec::from_iter(fields);
        let cells = fields
            .iter()
            .map(|field| field.as_deref().map_or(Cell::Null, Cell::Exact));
        let mut line = String::new();
        dialect.write_row(&mut line, cells);
        line
    }

    /// Escapes a field of the format `text` with backslashes.
    fn escaped(&self, text: String) -> String {
        let escapes = [
            ("\\", "\\"),
            ("\n", "n"),
            ("\r", "r"),
            ("\t", "t"),
            (&self.delimiter, &self.delimiter),
        ];
        escapes.into_iter().fold(text, |text, (from, to)| {
            text.replace(from, &format!("\\{to}"))
        })
    }
}

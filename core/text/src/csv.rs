//! Writes CSV by RFC 4180. Unlike the crate `csv`, it keeps NULL apart from empty text.

/// The value of one field.
#[derive(Clone, Copy, Debug)]
pub enum Cell<'a> {
    Null,
    /// A value that stays as it is, such as a number.
    Exact(&'a str),
    /// Text for a spreadsheet. It gets a `'` in front if it would run as a formula.
    Text(&'a str),
}

/// The spelling of a CSV file.
#[derive(Clone, Copy, Debug)]
pub struct Dialect<'a> {
    pub delimiter: &'a str,
    pub null: &'a str,
    pub line_end: &'a str,
    /// Every [`Cell::Text`] is quoted, so that a spreadsheet with another delimiter splits none.
    pub quotes_text: bool,
}

impl Dialect<'_> {
    /// Commas, CRLF, and an empty field for NULL.
    pub const USUAL: Dialect<'static> = Dialect {
        delimiter: ",",
        null: "",
        line_end: "\r\n",
        quotes_text: false,
    };

    /// Appends the cells to `out` as one line.
    pub fn write_row<'c>(&self, out: &mut String, cells: impl IntoIterator<Item = Cell<'c>>) {
        for (index, cell) in cells.into_iter().enumerate() {
            if index > 0 {
                out.push_str(self.delimiter);
            }
            match cell {
                Cell::Null => out.push_str(self.null),
                Cell::Exact(text) => self.write_field(out, text, false),
                Cell::Text(text) if text.starts_with(['=', '+', '-', '@', '\t', '\r']) => {
                    self.write_field(out, &format!("'{text}"), self.quotes_text);
                }
                Cell::Text(text) => self.write_field(out, text, self.quotes_text),
            }
        }
        out.push_str(self.line_end);
    }

    fn write_field(&self, out: &mut String, text: &str, is_quoted: bool) {
        // PostgreSQL takes `\.` for the end of the data.
        let needs_quotes = text == self.null || text == "\\." || self.has_special(text);
        if !is_quoted && !needs_quotes {
            return out.push_str(text);
        }

        out.push('"');
        for piece in text.split_inclusive('"') {
            out.push_str(piece);
            if piece.ends_with('"') {
                out.push('"');
            }
        }
        out.push('"');
    }

    /// Tells whether `text` has the delimiter, a quote or a line break.
    fn has_special(&self, text: &str) -> bool {
        let is_special = |byte: &u8| matches!(byte, b'"' | b'\n' | b'\r');
        match self.delimiter.as_bytes() {
            [delimiter] => text
                .bytes()
                .any(|byte| is_special(&byte) || byte == *delimiter),
            _ => text.as_bytes().iter().any(is_special) || text.contains(self.delimiter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Cell::{Exact, Null, Text};
    use super::*;

    #[test]
    fn formulas_stay_text_and_null_is_not_empty() {
        let row = [
            Text("=1+1"),
            Exact("-1"),
            Null,
            Text(""),
            Text("a,\"b\"\n가"),
        ];
        let mut text = String::new();
        Dialect::USUAL.write_row(&mut text, row);
        assert_eq!(text, "'=1+1,-1,,\"\",\"a,\"\"b\"\"\n가\"\r\n");
    }
}

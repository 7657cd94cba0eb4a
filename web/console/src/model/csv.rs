//! CSV files that a spreadsheet opens without running any of it.

pub(crate) use ottla_text::csv::Cell;
use ottla_text::csv::Dialect;

/// The text of a CSV file that is being written.
#[derive(Debug)]
pub(crate) struct Csv(String);

impl Csv {
    /// Starts a CSV file with a byte order mark, without which Excel reads Hangul in the system's
    /// code page.
    pub(crate) fn new() -> Self {
        Self("\u{feff}".to_owned())
    }

    pub(crate) fn row<'a>(&mut self, cells: impl IntoIterator<Item = Cell<'a>>) {
        let dialect = Dialect {
            quotes_text: true,
            ..Dialect::USUAL
        };
        dialect.write_row(&mut self.0, cells);
    }

    pub(crate) fn finish(self) -> String {
        self.0
    }
}

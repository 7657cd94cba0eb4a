//! The report on how a file was read.

use std::fmt;

use ottla_service::terminal::table;

use crate::avro::Schema;

const CELL_LETTERS_MAX: usize = 40;

/// The report for the user on how a file was read: its format, its fields and any remarks.
pub(crate) struct Summary {
    /// One sentence on the format.
    pub(crate) layout: String,
    pub(crate) fields: Vec<Field>,
    pub(crate) notes: Vec<String>,
}

/// A column or JSON field in the import's report, with its type, its count of nulls and an example.
#[derive(Clone)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) kind: String,
    /// The records in which it is null or missing.
    pub(crate) empty: u64,
    /// Its first value in JSON.
    pub(crate) example: String,
}

impl Summary {
    /// Adds a note with the fields of a new Avro schema, if there is one.
    pub(crate) fn with_schema(mut self, schema: Option<&Schema>) -> Self {
        if let Some(schema) = schema {
            self.notes.push(format!("The Avro schema has {schema}."));
        }
        self
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.fields.iter().map(
            |Field {
                 name,
                 kind,
                 empty,
                 example,
             }| { [name, kind, &empty.to_string(), example].map(|text| cell(text)) },
        );
        writeln!(
            f,
            "{}\n\n{}",
            self.layout,
            table(["COLUMN", "TYPE", "EMPTY", "FIRST VALUE"], rows)
        )?;
        self.notes
            .iter()
            .try_for_each(|note| writeln!(f, "Note: {note}"))
    }
}

/// Shortens a text for a cell of the printed summary, and replaces control characters with spaces.
fn cell(text: &str) -> String {
    let mut letters = text
        .chars()
        .map(|letter| if letter.is_control() { ' ' } else { letter });
    let start: String = letters.by_ref().take(CELL_LETTERS_MAX).collect();
    if letters.next().is_some() {
        start + "…"
    } else {
        start
    }
}

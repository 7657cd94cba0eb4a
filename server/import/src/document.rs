//! A file of either format as records.

use crate::columns::{self, Column, RowCount};
use crate::input::Input;
use crate::json::Framing;
use crate::options::{Format, Options};
use crate::summary::{Field, Summary};
use crate::table::{Row, Table};
use crate::{Result, json, quoted};

/// A Kafka record made from the input file, with the number of the line on which it begins.
pub(crate) struct Record {
    /// The line on which it begins, or its number in a JSON array.
    pub(crate) line: u64,
    pub(crate) key: Option<String>,
    /// A JSON object.
    pub(crate) value: String,
}

/// A summary of a file to import: its record count, its largest record and whether its records have
/// keys. It is used to check that the target topic can accept the file.
#[derive(Default)]
pub(crate) struct FileStatistics {
    pub(crate) records: u64,
    /// The bytes of the largest record's key and value, and its line.
    pub(crate) largest: (usize, u64),
    /// Whether `largest` is only an upper bound, without a line.
    pub(crate) is_bound: bool,
    pub(crate) has_keys: bool,
}

/// An input file with its detected layout, which can be read as records.
pub(crate) struct Document<'a> {
    pub(crate) input: Input,
    options: &'a Options,
    layout: Layout,
}

/// The detected format of a file, with its columns or fields.
enum Layout {
    Csv {
        table: Table,
        columns: Vec<Column>,
        /// The places of the key's columns in `columns`.
        key_columns: Vec<usize>,
        rows: RowCount,
    },
    Json(Framing, Vec<Field>),
}

impl<'a> Document<'a> {
    /// Reads the whole file to be imported, to detect whether it is CSV or JSON and to infer its
    /// fields' types.
    pub(crate) fn read(input: Input, options: &'a Options) -> Result<Self> {
        if !options.formats.contains(&Format::Csv)
            && let Some(framing) = Framing::detect(&input, options.formats.contains(&Format::Json))?
        {
            let fields = json::fields(&input, framing, options)?;
            return Ok(Self {
                input,
                options,
                layout: Layout::Json(framing, fields),
            });
        }

        let table = Table::detect(&input, options)?;
        let (columns, rows) = columns::infer(&input, &table, options)?;
        let names = Vec::from_iter(columns.iter().map(|column| column.name.clone()));
        let key_columns = options
            .keys
            .iter()
            .map(|key| columns::position(&names, key, "--key"));
        let key_columns = key_columns.collect::<Result<_>>()?;
        Ok(Self {
            input,
            options,
            layout: Layout::Csv {
                table,
                columns,
                key_columns,
                rows,
            },
        })
    }

    /// Returns the columns of a CSV file, and none for JSON.
    pub(crate) fn columns(&self) -> &[Column] {
        match &self.layout {
            Layout::Csv { columns, .. } => columns,
            Layout::Json(..) => &[],
        }
    }

    /// Reads the CSV columns of these names as text, even if they have only numbers.
    pub(crate) fn keep_as_text(&mut self, is_text: impl Fn(&str) -> bool) {
        if let Layout::Csv { columns, .. } = &mut self.layout {
            columns
                .iter_mut()
                .filter(|column| is_text(&column.name))
                .for_each(Column::keep_as_text);
        }
    }

    /// Formats an error message about the record that has this [`Record::line`].
    pub(crate) fn record_error(&self, line: u64, sentence: impl std::fmt::Display) -> String {
        match self.layout {
            Layout::Csv { .. } => self.input.line_error(line, sentence),
            Layout::Json(framing, _) => framing.error(&self.input, line, sentence),
        }
    }

    /// Returns the statistics of a CSV file without reading it again. Finding its types has shown
    /// that each value converts. Returns `None` if a record may be refused all the same.
    pub(crate) fn estimate(&self) -> Option<FileStatistics> {
        /// JSON's escapes have six bytes.
        const GROWTH_MAX: usize = 6;
        /// No date or number gains more bytes.
        const SPARE_BYTES: usize = 64;
        let Layout::Csv {
            columns,
            key_columns,
            rows,
            ..
        } = &self.layout
        else {
            return None;
        };

        let names = columns.iter().map(|it| it.member_start.len() + SPARE_BYTES);
        let value_bytes = GROWTH_MAX * rows.bytes_max + names.sum::<usize>();
        let has_all_keys = key_columns.iter().all(|at| columns[*at].empty == 0);
        (has_all_keys && rows.sent > 0).then_some(FileStatistics {
            records: rows.sent,
            // A key is no larger than its value.
            largest: (2 * value_bytes, 0),
            is_bound: true,
            has_keys: !key_columns.is_empty(),
        })
    }

    /// Does a dry run of the import, converting every record without sending it. Returns the number
    /// of records and the size of the largest. Fails if a record is invalid or there are none.
    pub(crate) fn check(&self) -> Result<FileStatistics> {
        let mut contents = FileStatistics {
            has_keys: !self.options.keys.is_empty(),
            ..FileStatistics::default()
        };
        for record in self.records("Checking")? {
            let Record { line, key, value } = record?;
            contents.records += 1;
            contents.largest = contents
                .largest
                .max((key.map_or(0, |key| key.len()) + value.len(), line));
        }

        match contents.records {
            0 => Err(format!("{} has no records to import.", self.input.name)),
            _ => Ok(contents),
        }
    }

    /// Yields the records to send, skipping the lines before `--resume`, which count only for type
    /// inference. `activity` labels the progress bar.
    pub(crate) fn records(
        &self,
        activity: &'static str,
    ) -> Result<impl Iterator<Item = Result<Record>>> {
        let is_sent = |record: &Result<Record>| {
            record
                .as_ref()
                .is_ok_and(|record| record.line < self.options.resume)
        };
        Ok(self.all_records(activity)?.skip_while(is_sent))
    }

    /// Yields the records of the whole file, including those before `--resume`.
    pub(crate) fn all_records(
        &self,
        activity: &'static str,
    ) -> Result<Box<dyn Iterator<Item = Result<Record>> + '_>> {
        let Self { input, options, .. } = self;
        Ok(match &self.layout {
            Layout::Json(framing, _) => {
                Box::new(json::records(input, *framing, options, activity)?)
            }
            Layout::Csv {
                table,
                columns,
                key_columns,
                ..
            } => Box::new(table.rows(input, options, activity)?.map(|row| {
                let row = row?;
                self.record(&row, columns, key_columns)
                    .map_err(|why| self.input.line_error(row.line, why))
            })),
        })
    }

    /// Converts a CSV row to a record whose value is a JSON object and whose key comes from
    /// `key_columns`.
    fn record(&self, row: &Row, columns: &[Column], key_columns: &[usize]) -> Result<Record> {
        let field = |column: &Column| row.fields.get(column.index).unwrap_or_default();
        let mut value = Vec::with_capacity(2 * row.fields.as_slice().len() + 24 * columns.len());
        value.push(b'{');
        for (index, column) in columns.iter().enumerate() {
            if index > 0 {
                value.push(b',');
            }
            value.extend_from_slice(column.member_start.as_bytes());
            self.write_json(&mut value, column, field(column))?;
        }
        value.push(b'}');

        let keys = key_columns.iter().map(|index| &columns[*index]);
        let values = keys.clone().map(|column| self.json(column, field(column)));
        let values = values.collect::<Result<Vec<_>>>()?;
        let fields = keys
            .zip(&values)
            .map(|(column, value)| (&*column.name, &**value));
        Ok(Record {
            line: row.line,
            key: key(&Vec::from_iter(fields))?,
            value: String::from_utf8(value).expect("JSON is text"),
        })
    }

    fn write_json(&self, json: &mut Vec<u8>, column: &Column, field: &str) -> Result<()> {
        match column.convert(field, self.options)? {
            None => json.extend_from_slice(b"null"),
            Some(text) if column.is_string() => {
                serde_json::to_writer(json, &*text).expect("any text is a string of JSON");
            }
            Some(literal) => json.extend_from_slice(literal.as_bytes()),
        }
        Ok(())
    }

    /// Converts one CSV field to JSON text by its column's type.
    fn json(&self, column: &Column, field: &str) -> Result<String> {
        let mut json = Vec::new();
        self.write_json(&mut json, column, field)?;
        Ok(String::from_utf8(json).expect("JSON is text"))
    }

    /// Describes for the user how the file is read: its format and encoding, its fields with their
    /// types, and any notes.
    pub(crate) fn summary(&self) -> Summary {
        let name = &self.input.name;
        let encoding = self.input.encoding();
        let (table, columns) = match &self.layout {
            Layout::Csv { table, columns, .. } => (table, columns),
            Layout::Json(framing, fields) => {
                let format = if *framing == Framing::Array {
                    "a JSON array"
                } else {
                    "JSON lines"
                };
                let layout = format!("Read {name} as {format} in {encoding}.");
                return Summary {
                    layout,
                    fields: fields.clone(),
                    notes: Vec::new(),
                };
            }
        };

        let separator = char::from(table.separator);
        let header = table
            .header_line
            .map(|line| format!(", with the header on line {line}"))
            .unwrap_or_default();
        let field = |column: &Column| Field {
            name: column.name.clone(),
            kind: column.type_name().to_owned(),
            empty: column.empty,
            example: column
                .first
                .as_ref()
                .and_then(|first| self.json(column, first).ok())
                .unwrap_or_default(),
        };

        let title = table
            .title
            .iter()
            .map(|(line, text)| format!("Line {line} is left out as a title: {}.", quoted(text)));
        Summary {
            layout: format!(
                "Read {name} as CSV in {encoding}, separated by {separator:?}{header}."
            ),
            fields: columns.iter().map(field).collect(),
            notes: title
                .chain(columns.iter().flat_map(|column| column.notes.clone()))
                .collect(),
        }
    }
}

/// Builds a record key from field names and their JSON values, failing on a null value. Several
/// fields give a JSON object, and no fields give `None`. A single field gives its value without
/// quotes, so that other producers of this key choose the same partition.
pub(crate) fn key(fields: &[(&str, &str)]) -> Result<Option<String>> {
    if let Some((name, _)) = fields.iter().find(|(_, value)| *value == "null") {
        return Err(format!("the key {} has no value.", quoted(name)));
    }
    Ok(match fields {
        [] => None,
        [(_, value)] => Some(serde_json::from_str(value).unwrap_or_else(|_| (*value).to_owned())),
        _ => Some(object(fields)),
    })
}

/// Builds a JSON object from names and values that are already JSON text.
pub(crate) fn object(fields: &[(&str, &str)]) -> String {
    let members = Vec::from_iter(
        fields
            .iter()
            .map(|(name, value)| format!("{}:{value}", json_string(name))),
    );
    format!("{{{}}}", members.join(","))
}

/// Quotes and escapes `text` as a JSON string.
pub(crate) fn json_string(text: &str) -> String {
    serde_json::to_string(text).expect("any text is a string of JSON")
}

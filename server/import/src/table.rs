//! The layout of a CSV file: its separator, its header and its rows.

use std::collections::{BTreeMap, HashSet};
use std::io;

use csv::StringRecord;
use unicode_normalization::UnicodeNormalization as _;

use crate::input::{self, Input};
use crate::options::Options;
use crate::quotes::QuoteValidator;
use crate::{Result, pluralize, quoted};

/// The first of equally good separators wins.
const SEPARATORS: [u8; 4] = *b",\t;|";
/// The rows by which the separator and the header are found.
const SAMPLE_ROWS: usize = 200;

/// The fields of one CSV row, with the number of the line on which it begins.
pub(crate) struct Row {
    /// The line on which it begins.
    pub(crate) line: u64,
    pub(crate) fields: StringRecord,
}

impl Row {
    /// Counts the fields that are not blank.
    fn filled_fields(&self) -> usize {
        self.fields
            .iter()
            .filter(|field| !field.trim().is_empty())
            .count()
    }

    /// Counts the columns that this row would name if it were the header: its non-empty fields. If
    /// only the first field is empty, that counts too, since pandas leaves its index column
    /// unnamed.
    fn header_name_count(&self) -> usize {
        let filled = self.filled_fields();
        if filled + 1 == self.fields.len() && self.fields[0].is_empty() {
            filled + 1
        } else {
            filled
        }
    }
}

/// The layout of a CSV file: its separator, its header and any title above that.
pub(crate) struct Table {
    pub(crate) separator: u8,
    /// `None` if the names are from `--columns`.
    pub(crate) header_line: Option<u64>,
    /// The names as they are written; some may be empty or equal.
    pub(crate) header: Vec<String>,
    /// The lines above the header that have any text, with their numbers.
    pub(crate) title: Vec<(u64, String)>,
    /// The header's line, or else the first line that may be a row.
    first_line: u64,
}

impl Table {
    /// Detects a CSV file's field separator and header row, unless `options` specifies them.
    pub(crate) fn detect(input: &Input, options: &Options) -> Result<Self> {
        let lines = |count: u64| {
            let lines = input::lines(input.text("Reading")?).take(count as usize);
            lines.collect::<io::Result<Vec<_>>>()
        };
        let lines = |count| lines(count).map_err(|error| input.error(&error));
        // Excel takes its separator from a first line such as `sep=;`.
        let declared = match lines(1)?.concat().trim_matches('"').as_bytes() {
            [b's', b'e', b'p', b'=', separator, rest @ ..]
                if rest.iter().all(|byte| byte == separator) =>
            {
                Some(*separator)
            }
            _ => None,
        };
        let start = 1 + u64::from(declared.is_some());
        let first_line = options.header_line.unwrap_or(start);
        let separators = options
            .separator
            .or(declared)
            .map_or(SEPARATORS.to_vec(), |only| vec![only]);

        let samples = separators
            .into_iter()
            .map(|separator| Sample::read(input, separator, first_line));
        let samples = samples.collect::<Result<Vec<_>>>()?;
        let sample = samples
            .into_iter()
            .rev()
            .max_by_key(Sample::score)
            .expect("there is a separator");
        let separator = sample.separator;

        if !options.columns.is_empty() {
            let header = options.columns.clone();
            return Ok(Self {
                separator,
                header_line: None,
                header,
                title: Vec::new(),
                first_line,
            });
        }

        let header = sample.header(input, options)?;
        let above = (1..).zip(lines(header.line - 1)?).skip(start as usize - 1);
        let has_text = |line: &str| {
            line.chars()
                .any(|character| character != char::from(separator) && !character.is_whitespace())
        };
        Ok(Self {
            separator,
            header_line: Some(header.line),
            header: header
                .fields
                .iter()
                .map(|name| name.trim().nfc().collect())
                .collect(),
            title: above.filter(|(_, line)| has_text(line)).collect(),
            first_line: header.line,
        })
    }

    /// Returns the header's column names, made unique regardless of case. For example, a second
    /// `id` becomes `id_2`, and an unnamed third column becomes `column_3`.
    pub(crate) fn unique_column_names(&self) -> Vec<String> {
        let written: HashSet<_> = self.header.iter().map(|name| name.to_lowercase()).collect();
        let mut taken = HashSet::new();
        let name = |(name, position): (&String, usize)| {
            if !name.is_empty() && taken.insert(name.to_lowercase()) {
                return name.clone();
            }

            let (stem, first) = if name.is_empty() {
                ("column", position)
            } else {
                (&**name, 2)
            };
            let mut names = (first..).map(|number| format!("{stem}_{number}"));
            let free = names.find(|name| {
                !written.contains(&name.to_lowercase()) && taken.insert(name.to_lowercase())
            });
            free.expect("there are more numbers than columns")
        };
        self.header.iter().zip(1..).map(name).collect()
    }

    /// Reads the data rows that `--lines` selects, without the header. `activity` labels the
    /// progress bar.
    pub(crate) fn rows<'a>(
        &'a self,
        input: &'a Input,
        options: &'a Options,
        activity: &'static str,
    ) -> Result<impl Iterator<Item = Result<Row>>> {
        let last_line = options
            .lines
            .as_ref()
            .map_or(u64::MAX, |lines| *lines.end());
        let mut rows = Rows::open(input, self.separator, self.first_line, activity)?;
        // A footer beyond the last line is not even parsed.
        let rows = std::iter::from_fn(move || {
            (rows.next_line() <= last_line)
                .then(|| rows.next())
                .flatten()
        });
        let is_taken =
            |row: &Row| Some(row.line) != self.header_line && options.selects_line(row.line);
        let rows = rows.filter(move |row| row.as_ref().map_or(true, is_taken));
        Ok(rows.map(|row| self.check_width(row?, input, options)))
    }

    /// Rejects a row with values beyond the header's columns, or with too few fields unless
    /// `--short-rows` is given.
    fn check_width(&self, row: Row, input: &Input, options: &Options) -> Result<Row> {
        let named = self
            .header
            .iter()
            .rposition(|name| !name.is_empty())
            .map_or(0, |last| last + 1);
        let advice = if row
            .fields
            .iter()
            .skip(self.header.len())
            .any(|field| !field.trim().is_empty())
        {
            "A value with the separator in it needs quotes. --separator and --header-line change the layout."
        } else if row.fields.len() < named && !options.short_rows {
            "Pass --lines to leave out a footer, or --short-rows if only empty values are missing."
        } else {
            return Ok(row);
        };

        let text = Vec::from_iter(&row.fields).join(&char::from(self.separator).to_string());
        let fields = pluralize(row.fields.len() as u64, "field");
        let names = self.header.len();
        Err(input.line_error(
            row.line,
            format_args!(
                "{} has {fields}, and the header {names}. {advice}",
                quoted(&text)
            ),
        ))
    }
}

/// The first rows of a CSV file, parsed with one candidate separator to detect the layout.
struct Sample {
    separator: u8,
    rows: Vec<Row>,
    /// The fault that has ended the sample.
    fault: Option<String>,
}

impl Sample {
    /// Reads the first rows with a candidate separator, stopping at the first error.
    fn read(input: &Input, separator: u8, first_line: u64) -> Result<Self> {
        let mut sample = Self {
            separator,
            rows: Vec::new(),
            fault: None,
        };
        for row in Rows::open(input, separator, first_line, "Reading")?.take(SAMPLE_ROWS) {
            match row {
                Ok(row) => sample.rows.push(row),
                Err(fault) => {
                    return Ok(Self {
                        fault: Some(fault),
                        ..sample
                    });
                }
            }
        }
        Ok(sample)
    }

    /// Scores a candidate CSV separator by how consistently it splits the sampled rows; higher is
    /// better. A score of `(90, 5)` means that the most common width is 5 fields, and 90 rows have
    /// it. Rows with one field are ignored.
    fn score(&self) -> (usize, usize) {
        let mut rows_by_width = BTreeMap::new();
        for row in self.rows.iter().filter(|row| row.fields.len() > 1) {
            *rows_by_width.entry(row.fields.len()).or_default() += 1;
        }
        rows_by_width
            .into_iter()
            .map(|(width, rows)| (rows, width))
            .max()
            .unwrap_or((0, 1))
    }

    /// Finds the row of column names in the file being imported. Without `--header-line`, it takes
    /// the first row that fills most columns, which skips lines such as a title above the table.
    fn header(self, input: &Input, options: &Options) -> Result<Row> {
        let (usual_rows, width) = self.score();
        let is_one_column = usual_rows * 2 < self.rows.len() && self.rows[0].fields.len() == 1;
        let usual = self
            .rows
            .iter()
            .filter(|row| row.fields.len() == width && !is_one_column);
        let names_max = usual.map(Row::header_name_count).max().unwrap_or(1);
        let is_header = |row: &Row| match options.header_line {
            Some(line) => row.line == line,
            None => row.header_name_count() * 3 > names_max * 2,
        };
        self.rows.into_iter().find(is_header).ok_or_else(|| {
            match (self.fault, options.header_line) {
                (Some(fault), _) => fault,
                (None, Some(line)) => {
                    input.line_error(line, "there are no names here. Correct --header-line.")
                }
                (None, None) => format!("{} is empty.", input.name),
            }
        })
    }
}

/// An iterator over a CSV file's rows that skips those without any value.
struct Rows<'a> {
    input: &'a Input,
    reader: csv::Reader<Box<dyn io::Read>>,
    /// The buffer of the next row, which is sized by the last one.
    fields: StringRecord,
}

impl<'a> Rows<'a> {
    /// Opens a CSV reader on `input`, skipping the lines before `first_line`. Rows may differ in
    /// length, and a header is read like any other row. `activity` labels the progress bar.
    fn open(
        input: &'a Input,
        separator: u8,
        first_line: u64,
        activity: &'static str,
    ) -> Result<Self> {
        let text = input.text(activity).map_err(|error| input.error(&error))?;
        let text: Box<dyn io::Read> = Box::new(QuoteValidator::new(text, separator, first_line));
        let reader = csv::ReaderBuilder::new()
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(text);
        let fields = StringRecord::new();
        Ok(Self {
            input,
            reader,
            fields,
        })
    }

    /// Returns the number of the line that the reader has reached.
    fn next_line(&self) -> u64 {
        self.reader.position().line()
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self
                .reader
                .read_record(&mut self.fields)
                .map_err(csv::Error::into_kind)
            {
                Ok(false) => return None,
                Ok(true) if self.fields.iter().all(|field| field.trim().is_empty()) => {}
                Ok(true) => {
                    // The record's own position is that of the empty lines before it.
                    let bytes = self.fields.as_slice().as_bytes();
                    let line =
                        self.next_line() - 1 - memchr::memchr_iter(b'\n', bytes).count() as u64;
                    let room = StringRecord::with_capacity(2 * bytes.len(), self.fields.len() + 1);
                    let fields = std::mem::replace(&mut self.fields, room);
                    return Some(Ok(Row { line, fields }));
                }
                Err(csv::ErrorKind::Io(error)) => return Some(Err(self.input.error(&error))),
                Err(other) => {
                    return Some(Err(self
                        .input
                        .line_error(self.next_line(), format_args!("{other:?}"))));
                }
            }
        }
    }
}

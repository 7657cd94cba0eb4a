//! Finds the type of each column of a CSV file, and converts its values.
//!
//! Each value is tried with every [`Interpretation`]. A column gets the reading that fits all its
//! values, and is text if there is none. If several fit and give different results, the other
//! columns decide, or else the user must.

use std::borrow::Cow;

use unicode_normalization::{UnicodeNormalization as _, is_nfc};

use crate::document::json_string;
use crate::input::Input;
use crate::number::{self, DecimalMark};
use crate::options::Options;
use crate::table::{Row, Table};
use crate::time::{self, DateOrder};
use crate::{Result, pluralize, quoted};

/// Programs write these for a missing value. Among text they may be meant as they stand.
const NULL_MARKERS: [&str; 7] = ["#n/a", "\\n", "n/a", "na", "nan", "none", "null"];
const TOTALS: [&str; 11] = [
    "total",
    "totals",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "합계",
    "총계",
    "총합",
    "총합계",
    "계",
];
/// Booleans, numbers with two marks, and dates in three orders.
const INTERPRETATIONS_MAX: usize = 6;
/// A reading is no longer tried after so many values have not fitted it.
const MISFITS_MAX: u64 = 100;

/// One way to interpret a column's text: as booleans, numbers or dates in some notation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Interpretation {
    Boolean,
    Number(DecimalMark),
    Time(DateOrder),
}

impl Interpretation {
    /// Lists the ways in which the options allow a column's text to be parsed: as a boolean, as a
    /// number with each decimal mark, or as a time with each date order.
    fn all(options: &Options) -> impl Iterator<Item = Self> {
        let marks = options
            .decimal
            .map_or(vec![DecimalMark::Point, DecimalMark::Comma], |only| {
                vec![only]
            });
        let orders = options.dates.map_or(
            vec![DateOrder::Dmy, DateOrder::Mdy, DateOrder::YmdInDigits],
            |only| vec![only],
        );
        let numbers = marks.into_iter().map(Self::Number);
        [Self::Boolean]
            .into_iter()
            .chain(numbers)
            .chain(orders.into_iter().map(Self::Time))
    }

    /// Parses a cell's text as this type (boolean, number or time), and returns it in normalised
    /// form. Returns `None` if it does not parse.
    fn read(self, text: &str) -> Option<Cow<'_, str>> {
        match self {
            Self::Boolean => ["true", "false"]
                .iter()
                .find(|word| word.eq_ignore_ascii_case(text))
                .map(|word| (*word).into()),
            Self::Number(mark) => number::parse(text, mark),
            Self::Time(order) => time::parse(text, order),
        }
    }

    /// Tells whether the normalised cell text `result` is a number with a fraction, or a date with
    /// a time of day. One such cell makes its whole column be written that way, so that `2` becomes
    /// `2.0`.
    fn is_long(self, result: &str) -> bool {
        let mark = if matches!(self, Self::Time(_)) {
            b'T'
        } else {
            b'.'
        };
        result.bytes().any(|byte| byte == mark)
    }

    fn is_number(self) -> bool {
        matches!(self, Self::Number(_))
    }

    /// Returns the type's name for use in messages.
    fn type_name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Number(_) => "number",
            Self::Time(_) => "date",
        }
    }

    /// Returns the command-line option that makes the import read a column this way, such as
    /// `--dates dmy`. Booleans have no option, and give an empty string.
    fn option(self) -> &'static str {
        match self {
            Self::Boolean => "",
            Self::Number(DecimalMark::Point) => "--decimal point",
            Self::Number(DecimalMark::Comma) => "--decimal comma",
            Self::Time(DateOrder::Dmy) => "--dates dmy",
            Self::Time(DateOrder::Mdy) => "--dates mdy",
            Self::Time(DateOrder::Ymd | DateOrder::YmdInDigits) => "--dates ymd",
        }
    }
}

/// The text of one CSV field with its line number, kept as an example for messages.
#[derive(Clone)]
struct Cell {
    line: u64,
    text: String,
}

/// A tally of the values in a column that do and do not parse as one candidate type and notation.
struct CandidateTally {
    reading: Interpretation,
    fits: u64,
    misfits: u64,
    first_misfit: Option<Cell>,
    has_long_result: bool,
    /// The most digits that a value has after its decimal mark.
    decimals: usize,
}

/// The statistics gathered from a CSV column's values to infer its type.
#[derive(Default)]
struct ColumnStatistics {
    trials: Vec<CandidateTally>,
    /// The first value for which two readings gave different results.
    differences: Vec<([Interpretation; 2], Cell)>,
    first: Option<Cell>,
    first_with_comma: Option<Cell>,
    empty: u64,
    null_markers: u64,
    dashes: u64,
    padded: u64,
    has_value_without_unit: bool,
    has_value_unlike_code: bool,
    has_comma_unlike_list: bool,
    has_value_below_thousand: bool,
    /// The first number that JSON spells differently, as `3.1` for `3.10`.
    first_respelled: Option<Cell>,
}

/// The notations that a file as a whole suggests for its ambiguous columns.
struct Evidence {
    /// The notations of the unambiguous columns.
    proven: Vec<Interpretation>,
    /// The file is Korean, Japanese or Chinese, whose decimal mark is the point.
    is_east_asian: bool,
}

/// A CSV column with its name, position and inferred type.
pub(crate) struct Column {
    pub(crate) name: String,
    /// The name in JSON, with its colon.
    pub(crate) member_start: String,
    /// The column's index in a row.
    pub(crate) index: usize,
    /// `None` for text.
    reading: Option<Interpretation>,
    is_long: bool,
    /// The most digits that a number has after its decimal mark.
    pub(crate) decimals: usize,
    /// The column is named by `--text`.
    is_verbatim: bool,
    pub(crate) empty: u64,
    /// The first value as it is written.
    pub(crate) first: Option<String>,
    /// Notes on conversions that may surprise the user.
    pub(crate) notes: Vec<String>,
}

/// The number of rows from `--resume` on, and the size of the longest row.
#[derive(Default)]
pub(crate) struct RowCount {
    pub(crate) sent: u64,
    pub(crate) bytes_max: usize,
}

impl Column {
    /// Returns the name of the type inferred for the column, such as `integer`, `timestamp` or
    /// `text`.
    pub(crate) fn type_name(&self) -> &'static str {
        match (self.reading, self.is_long) {
            (None, _) => "text",
            (Some(Interpretation::Number(_)), false) => "integer",
            (Some(Interpretation::Time(_)), true) => "timestamp",
            (Some(reading), _) => reading.type_name(),
        }
    }

    /// Returns whether the column's values are written as JSON strings, as text and dates are.
    pub(crate) fn is_string(&self) -> bool {
        matches!(self.reading, None | Some(Interpretation::Time(_)))
    }

    /// Makes a column of numbers or booleans text, as it is written.
    pub(crate) fn keep_as_text(&mut self) {
        if !self.is_string() {
            self.reading = None;
            self.notes.clear();
        }
    }

    /// Converts one cell of the imported file to the standard text of the column's type; `None` for
    /// a null. The type was inferred in an earlier pass, so a cell that does not fit fails with
    /// "the file has changed".
    pub(crate) fn convert<'a>(
        &self,
        field: &'a str,
        options: &Options,
    ) -> Result<Option<Cow<'a, str>>> {
        let text = if self.is_verbatim {
            field
        } else {
            field.trim()
        };
        let Some(reading) = self.reading else {
            let normalized = if self.is_verbatim || text.is_ascii() || is_nfc(text) {
                text.into()
            } else {
                text.nfc().collect()
            };
            return Ok((!is_null(text, options)).then_some(normalized));
        };

        let is_no_number = reading.is_number() && number::is_dash(text);
        if is_null(text, options) || is_null_marker(text) || is_no_number {
            return Ok(None);
        }

        let mut result = reading
            .read(text)
            .ok_or("the file has changed since it was checked.")?;
        if self.is_long && !reading.is_long(&result) {
            *result.to_mut() += if self.is_string() { "T00:00:00" } else { ".0" };
        }
        Ok(Some(result))
    }
}

/// Infers the type of each column from all rows, and returns the columns that have a name or a
/// value.
pub(crate) fn infer(
    input: &Input,
    table: &Table,
    options: &Options,
) -> Result<(Vec<Column>, RowCount)> {
    let names = table.unique_column_names();
    let verbatim = options
        .texts
        .iter()
        .map(|name| position(&names, name, "--text"))
        .collect::<Result<Vec<_>>>()?;
    let observations = |index| {
        let readings = Interpretation::all(options);
        let trial = |reading| CandidateTally {
            reading,
            fits: 0,
            misfits: 0,
            first_misfit: None,
            has_long_result: false,
            decimals: 0,
        };
        ColumnStatistics {
            trials: if verbatim.contains(&index) {
                Vec::new()
            } else {
                readings.map(trial).collect()
            },
            ..ColumnStatistics::default()
        }
    };

    let mut all = Vec::from_iter((0..names.len()).map(observations));
    let mut first_line = None;
    let mut last_row = None;
    let mut count = RowCount::default();
    for row in table.rows(input, options, "Finding the types")? {
        let row = row?;
        for (index, observations) in all.iter_mut().enumerate() {
            observations.observe(row.line, row.fields.get(index).unwrap_or_default(), options);
        }
        first_line.get_or_insert(row.line);
        count.sent += u64::from(row.line >= options.resume);
        count.bytes_max = count.bytes_max.max(row.fields.as_slice().len());
        last_row = Some(row);
    }

    if let (None, Some(first_line), Some(last_row)) = (&options.lines, first_line, &last_row) {
        refuse_second_header(input, &all, first_line)?;
        refuse_totals(input, last_row, first_line)?;
    }
    if let (None, Some(line)) = (options.header_line, table.header_line) {
        refuse_missing_header(input, &all, &table.header, line)?;
        reject_ambiguous_header(input, &all, table, line)?;
    }

    let evidence = Evidence {
        proven: Vec::from_iter(
            all.iter()
                .filter_map(|observations| observations.unambiguous_interpretation(table, options)),
        ),
        is_east_asian: input.is_east_asian()
            || table.header.iter().any(|name| name.contains(is_east_asian)),
    };
    let keys = Vec::from_iter(
        options
            .keys
            .iter()
            .filter_map(|key| position(&names, key, "--key").ok()),
    );

    let mut columns = Vec::new();
    for (index, (name, observations)) in names.into_iter().zip(all).enumerate() {
        if table.header[index].is_empty() && observations.first.is_none() {
            continue;
        }

        let chosen = observations.choose(&name, &evidence, table, options);
        let chosen = chosen.map_err(|(line, sentence)| input.line_error(line, sentence))?;
        if let Some(trial) = chosen
            && keys.contains(&index)
            && options.decimal.is_none()
        {
            refuse_respelled_key(input, &name, &observations, trial.reading)?;
        }

        let is_verbatim = verbatim.contains(&index);
        let mut notes = if is_verbatim {
            Vec::new()
        } else {
            observations.notes(&name, chosen, table, options)
        };
        if name != table.header[index] {
            notes.push(format!(
                "Column {} has no name of its own, and is called {}.",
                index + 1,
                quoted(&name)
            ));
        }

        columns.push(Column {
            member_start: json_string(&name) + ":",
            name,
            index,
            reading: chosen.map(|trial| trial.reading),
            is_long: chosen.is_some_and(|trial| trial.has_long_result),
            decimals: chosen.map_or(0, |trial| trial.decimals),
            is_verbatim,
            empty: observations.empty
                + chosen.map_or(0, |_| observations.null_markers + observations.dashes),
            first: observations.first.as_ref().map(|cell| cell.text.clone()),
            notes,
        });
    }
    Ok((columns, count))
}

/// Returns the index of the column `name`, preferring an exact match to one that ignores case.
/// `option` is the command-line option to name in the error.
pub(crate) fn position(names: &[String], name: &str, option: &str) -> Result<usize> {
    let wanted: String = name.trim().nfc().collect();
    let exact = names.iter().position(|other| *other == wanted);
    exact
        .or_else(|| {
            names
                .iter()
                .position(|other| other.to_lowercase() == wanted.to_lowercase())
        })
        .ok_or_else(|| {
            let names = Vec::from_iter(names.iter().map(|name| quoted(name))).join(", ");
            format!(
                "{option} names {}, and the columns are {names}.",
                quoted(name)
            )
        })
}

impl ColumnStatistics {
    /// Updates the statistics for type inference with one value of the column. The value is parsed
    /// with each candidate type and format that has not been ruled out.
    fn observe(&mut self, line: u64, field: &str, options: &Options) {
        let text = field.trim();
        if is_null(text, options) {
            self.empty += 1;
            return;
        }

        let cell = || Cell {
            line,
            text: text.to_owned(),
        };
        self.padded += u64::from(text != field);
        self.first.get_or_insert_with(cell);
        if is_null_marker(text) {
            self.null_markers += 1;
            return;
        }

        if number::is_dash(text) {
            self.dashes += 1;
            for trial in self
                .trials
                .iter_mut()
                .filter(|trial| !trial.reading.is_number())
            {
                trial.misfits += 1;
                trial.first_misfit.get_or_insert_with(cell);
            }
            return;
        }

        if text.contains(',') {
            self.first_with_comma.get_or_insert_with(cell);
            self.has_comma_unlike_list |= !number::may_be_list(text);
        }
        self.has_value_below_thousand |= number::is_below_thousand(text);
        self.has_value_without_unit = self.has_value_without_unit || !number::has_unit(text);
        self.has_value_unlike_code =
            self.has_value_unlike_code || !number::may_be_non_numeric(text);

        // Most values read as they are written, and those need no list.
        let mut respelled: Vec<(Interpretation, Cow<'_, str>)> = Vec::new();
        let mut unchanged = [None; INTERPRETATIONS_MAX];
        let trials = self.trials.iter_mut().enumerate();
        for (index, trial) in trials.filter(|(_, trial)| trial.misfits < MISFITS_MAX) {
            let Some(result) = trial.reading.read(text) else {
                trial.misfits += 1;
                trial.first_misfit.get_or_insert_with(cell);
                continue;
            };
            trial.fits += 1;
            trial.has_long_result |= trial.reading.is_long(&result);
            if let Interpretation::Number(mark) = trial.reading {
                trial.decimals = trial.decimals.max(number::written_decimals(text, mark));
            }

            let is_unchanged = result == text;
            let others = respelled.iter().filter(|(_, other)| *other != result);
            let unchanged_others: &[_] = if is_unchanged { &[] } else { &unchanged };
            for other in unchanged_others
                .iter()
                .flatten()
                .chain(others.map(|(other, _)| other))
            {
                let pair = [*other, trial.reading];
                if self.differences.iter().all(|(known, _)| *known != pair) {
                    self.differences.push((pair, cell()));
                }
            }
            if is_unchanged {
                unchanged[index] = Some(trial.reading);
            } else {
                respelled.push((trial.reading, result));
            }
        }

        if unchanged.iter().all(Option::is_none) {
            self.first_respelled.get_or_insert_with(cell);
        }
    }

    /// Returns the candidate types, each with a format such as a date order, that fit every value
    /// seen in the column.
    fn matching_candidates(&self) -> Vec<&CandidateTally> {
        self.trials
            .iter()
            .filter(|trial| trial.fits > 0 && trial.misfits == 0)
            .collect()
    }

    /// Tells whether it is unsafe to guess that the column holds European-style numbers such as
    /// `1.234,5`, even if its values parse that way. In a comma-separated file `1,2` may be a list.
    /// A value with only dots, such as `192.168.100.200`, may be an IP address.
    fn is_comma_ambiguous(&self, table: &Table, options: &Options) -> bool {
        let may_be_lists = table.separator == b',' && !self.has_comma_unlike_list;
        options.decimal.is_none() && (may_be_lists || self.first_with_comma.is_none())
    }

    /// Tells whether the file shows that the decimal mark is the point, although each value of this
    /// column could also have a decimal comma.
    fn suggests_point(&self, evidence: &Evidence, table: &Table) -> bool {
        // A spreadsheet that writes a decimal comma separates the fields by something else.
        let is_by_commas = table.separator == b',';
        // Beside 987, a comma that always has three digits after it stands between thousands.
        let is_plain = self.first_with_comma.is_none() || self.has_value_below_thousand;
        let is_east_asian = evidence.is_east_asian && table.separator != b';';
        is_by_commas && is_plain || is_east_asian && !evidence.proven.contains(&COMMA)
    }

    /// Returns the notation of this column's values, such as their decimal mark or date order, if
    /// only one fits beyond doubt. The importer uses it to choose a notation for the ambiguous
    /// columns of the same file.
    fn unambiguous_interpretation(
        &self,
        table: &Table,
        options: &Options,
    ) -> Option<Interpretation> {
        match self.matching_candidates()[..] {
            [only] if only.reading == COMMA && self.is_comma_ambiguous(table, options) => None,
            // Semicolons suggest a decimal comma, beside which `1.2` may be a version.
            [only]
                if only.reading == POINT
                    && table.separator == b';'
                    && self.first_with_comma.is_none() =>
            {
                None
            }
            [only] => Some(only.reading),
            _ => None,
        }
    }

    /// Infers an imported column's type and notation, such as numbers with a decimal comma; `None`
    /// means text. If several fit, `evidence` decides. If still ambiguous, fails with a line
    /// number and a message.
    fn choose(
        &self,
        name: &str,
        evidence: &Evidence,
        table: &Table,
        options: &Options,
    ) -> std::result::Result<Option<&CandidateTally>, (u64, String)> {
        let fitting = self.matching_candidates();
        let fits = |reading: &Interpretation| fitting.iter().any(|trial| trial.reading == *reading);
        let difference = self
            .differences
            .iter()
            .find(|(pair, _)| pair.iter().all(fits))
            .map(|(_, cell)| cell);
        let proven = Vec::from_iter(
            fitting
                .iter()
                .filter(|trial| evidence.proven.contains(&trial.reading)),
        );
        let cell = match (&fitting[..], difference, &proven[..]) {
            ([], ..) => return Ok(None),
            _ if !self.has_value_unlike_code
                && self.first_respelled.is_some()
                && options.decimal.is_none() =>
            {
                return Ok(None);
            }
            (_, _, [only]) => return Ok(Some(only)),
            ([only], ..) if only.reading == COMMA && self.is_comma_ambiguous(table, options) => {
                match &self.first_with_comma {
                    Some(cell) => cell,
                    None => return Ok(None),
                }
            }
            (_, None, _) => return Ok(Some(fitting[0])),
            ([point, _], ..) if point.reading == POINT && self.suggests_point(evidence, table) => {
                return Ok(Some(point));
            }
            (_, Some(cell), _) => cell,
        };

        let choice = |trial: &&CandidateTally| {
            format!(
                "{} for {}",
                trial.reading.option(),
                trial.reading.read(&cell.text).unwrap_or_default()
            )
        };
        let choices = Vec::from_iter(fitting.iter().map(choice)).join(", ");
        let value = quoted(&cell.text);
        let name = quoted(name);
        Err((
            cell.line,
            format!("{value} in the column {name} is ambiguous. Pass {choices}, or --text {name}."),
        ))
    }

    /// Builds the remarks for the user on anything surprising in the column's type or conversion.
    fn notes(
        &self,
        name: &str,
        chosen: Option<&CandidateTally>,
        table: &Table,
        options: &Options,
    ) -> Vec<String> {
        let column = quoted(name);
        let mut notes = Vec::new();
        let nearest = self.trials.iter().rev().max_by_key(|trial| trial.fits);
        let nearest =
            nearest.filter(|trial| trial.fits > trial.misfits && trial.misfits < MISFITS_MAX);
        match (chosen, nearest, &self.first) {
            (None, Some(CandidateTally { reading, first_misfit: Some(Cell { line, text }), .. }), _) => notes.push(format!(
                "{column} is text, since {} on line {line} is no {}. If that stands for no value, pass it to --null.",
                quoted(text),
                reading.type_name()
            )),
            (None, Some(trial), _) => notes.push(format!("{column} is text. For numbers, pass {}.", trial.reading.option())),
            (None, _, Some(first)) if !self.has_value_without_unit && number::has_unit(&first.text) => {
                notes.push(format!("{column} is text, since its values have a unit, as in {}.", quoted(&first.text)));
            }
            (Some(trial), _, Some(first)) if may_be_serial_date(name, trial.reading, &first.text) => notes.push(format!(
                "{column} has numbers such as {}. If a spreadsheet means dates by them, save them formatted as dates.",
                first.text
            )),
            _ => {}
        }

        if chosen.is_some() && self.null_markers > 0 {
            notes.push(format!(
                "{column} has {} such as NA or NULL, taken for null.",
                pluralize(self.null_markers, "value")
            ));
        }

        if chosen.is_some() && self.dashes > 0 {
            notes.push(format!(
                "{column} has {} \"-\", taken for null.",
                pluralize(self.dashes, "value")
            ));
        }

        if let (Some(trial), Some(Cell { text, .. }), None) =
            (chosen, &self.first_with_comma, options.decimal)
        {
            let has_two_readings = self.matching_candidates().len() > 1;
            if trial.reading.is_number()
                && (has_two_readings || trial.reading == COMMA && table.separator == b',')
            {
                let number = trial.reading.read(text).unwrap_or_default();
                notes.push(format!(
                    "{column} has {}, taken for {number}; --decimal or --text changes that.",
                    quoted(text)
                ));
            }
        }

        if chosen.is_none() && self.padded > 0 {
            notes.push(format!(
                "{column} loses the spaces around {}; --text keeps them.",
                pluralize(self.padded, "value")
            ));
        }
        notes
    }
}

const POINT: Interpretation = Interpretation::Number(DecimalMark::Point);
const COMMA: Interpretation = Interpretation::Number(DecimalMark::Comma);

/// Returns whether the text is empty or is named by `--null`.
fn is_null(text: &str, options: &Options) -> bool {
    text.is_empty() || options.nulls.iter().any(|null| null == text)
}

/// Returns whether the text is a common word for a missing value, such as `NA` or `NULL`.
fn is_null_marker(text: &str) -> bool {
    NULL_MARKERS
        .iter()
        .any(|marker| marker.eq_ignore_ascii_case(text))
}

/// Tells whether a letter is kana, a Chinese character or a Hangul syllable.
fn is_east_asian(letter: char) -> bool {
    matches!(letter, '\u{3040}'..='\u{30ff}' | '\u{4e00}'..='\u{9fff}' | '가'..='힣')
}

/// Tells whether `text` may be a spreadsheet's serial date, which is a count of days since 1900.
/// The column's `name` must contain a word such as "date", and the day must fall between 1954
/// and 2064.
fn may_be_serial_date(name: &str, reading: Interpretation, text: &str) -> bool {
    let name = name.to_lowercase();
    let days = reading
        .read(text)
        .and_then(|number| number.parse::<f64>().ok());
    ["date", "day", "날짜", "일자", "일시"]
        .iter()
        .any(|word| name.contains(word))
        && days.is_some_and(|days| (20_000.0..60_000.0).contains(&days))
}

/// Fails if the first data row looks like a second header line: it has only text where the other
/// rows have numbers or dates.
fn refuse_second_header(input: &Input, all: &[ColumnStatistics], line: u64) -> Result<()> {
    let is_on_line = |cell: &Option<Cell>| cell.as_ref().is_some_and(|cell| cell.line == line);
    let is_odd = |column: &ColumnStatistics| {
        column
            .trials
            .iter()
            .any(|trial| trial.fits > 0 && trial.misfits == 1 && is_on_line(&trial.first_misfit))
    };
    let is_typed = |column: &ColumnStatistics| {
        // A row of units has a dash where a column has none.
        let begins_with_dash = column
            .first
            .as_ref()
            .is_some_and(|cell| number::is_dash(&cell.text));
        is_on_line(&column.first) && !begins_with_dash && !column.matching_candidates().is_empty()
    };
    if !all.iter().any(is_odd) || all.iter().any(is_typed) {
        return Ok(());
    }

    Err(input.line_error(
        line,
        format_args!(
            "this row looks like a part of the header. Pass --lines {}- to leave it out, --header-line {line} if it has \
             the names, or --lines {line}- if it is a record.",
            line + 1
        ),
    ))
}

/// Fails if the last row looks like a row of totals rather than a record.
fn refuse_totals(input: &Input, last: &Row, first_line: u64) -> Result<()> {
    let mut values = last
        .fields
        .iter()
        .map(str::trim)
        .filter(|text| !text.is_empty());
    let is_label = |text: &str| TOTALS.contains(&&*text.trim_end_matches(':').to_lowercase());
    let is_number = |text: &str| {
        number::is_dash(text) || POINT.read(text).or_else(|| COMMA.read(text)).is_some()
    };
    if last.line == first_line
        || !values.clone().any(is_label)
        || !values.all(|value| is_label(value) || is_number(value))
    {
        return Ok(());
    }

    Err(input.line_error(
        last.line,
        format_args!(
            "this row looks like totals. Pass --lines {first_line}-{} to leave it out, or --lines {first_line}- if it is \
             a record.",
            last.line - 1
        ),
    ))
}

/// Fails if the row taken as the file's header seems to be data. That is the case if the name of
/// every numeric or date column itself parses as a number or date.
fn refuse_missing_header(
    input: &Input,
    all: &[ColumnStatistics],
    header: &[String],
    line: u64,
) -> Result<()> {
    let typed = all
        .iter()
        .map(ColumnStatistics::matching_candidates)
        .zip(header)
        .filter(|(fitting, _)| !fitting.is_empty());
    let fits = Vec::from_iter(typed.map(|(fitting, name)| {
        fitting
            .iter()
            .any(|trial| trial.reading.read(name).is_some())
    }));
    if fits.is_empty() || fits.contains(&false) {
        return Ok(());
    }

    let advice =
        format!("Give the names by --columns, or pass --header-line {line} if they are here.");
    Err(input.line_error(
        line,
        format_args!("this row looks like a record, and not like a header. {advice}"),
    ))
}

/// Fails if a CSV file's header is ambiguous: the line just above the detected header `line` could
/// be a title or the real header. It counts as a title if it looks like `Report,,,`, or if any
/// column below has a type other than text.
fn reject_ambiguous_header(
    input: &Input,
    all: &[ColumnStatistics],
    table: &Table,
    line: u64,
) -> Result<()> {
    let Some((above, title)) = table.title.last().filter(|(above, _)| above + 1 == line) else {
        return Ok(());
    };
    let separator = char::from(table.separator);
    let is_padded = title.contains(separator) && !title.trim_matches(separator).contains(separator);
    if is_padded
        || all
            .iter()
            .any(|column| !column.matching_candidates().is_empty())
    {
        return Ok(());
    }

    let advice =
        format!("Pass --header-line {line} if it is a title, or else --header-line {above}.");
    Err(input.line_error(
        *above,
        format_args!("{} may be a title or the header. {advice}", quoted(title)),
    ))
}

/// Fails if the key column `name` is to be imported as numbers and that would change a value's
/// spelling. Distinct keys, such as `3.1` and `3.10`, could then become equal.
fn refuse_respelled_key(
    input: &Input,
    name: &str,
    column: &ColumnStatistics,
    reading: Interpretation,
) -> Result<()> {
    let (Interpretation::Number(_), Some(Cell { line, text })) = (reading, &column.first_respelled)
    else {
        return Ok(());
    };
    let number = reading.read(text).unwrap_or_default();
    let advice = format!(
        "Pass {} for {number}, or --text {}.",
        reading.option(),
        quoted(name)
    );
    Err(input.line_error(
        *line,
        format_args!(
            "the key {} may be a code, or a rounded number. {advice}",
            quoted(text)
        ),
    ))
}

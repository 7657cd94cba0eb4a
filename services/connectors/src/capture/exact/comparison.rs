//! Compares a table with its copy while both change.
//!
//! The first round reads both, and the keys whose rows differ become suspects. Each later round
//! reads the suspects in the source, waits until the copy has passed that moment, reads them in the
//! copy, and reads them in the source again. A key is right if the copy has either state of its
//! row. It differs if its row was not written in between.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use ottla_formats::json::Json;
use ottla_formats::topic::to_json;

use super::inspection::{Result, Source, SourceTable, Target, error_message};
use super::table::{Column, ExactTable};
use super::{copy, structure_digest};
use crate::database::Cause;
use crate::postgres::Connection;

/// A row may have come and gone between two reads, so one round proves no difference.
const ROUNDS_TO_DIFFER: u8 = 2;
/// The length limit of the text that names a row without a key.
const ROW_CHARS_MAX: usize = 100;

/// Reads the lake's table of a topic, and gives each row as a JSON object.
type LakeRows<'a> = dyn FnMut(&str, &mut dyn FnMut(&[u8])) -> Result<()> + 'a;

/// The place of the copies.
pub enum CopyReader<'a> {
    /// A second PostgreSQL.
    Database(&'a mut Target),
    /// The lake.
    Lake(&'a mut LakeRows<'a>),
}

/// A comparison of a source table with its copy while both change. The first round reads all rows,
/// and later rounds recheck the keys that differed.
pub struct Comparison {
    /// The table as it was first seen.
    pub table: SourceTable,
    /// The digest of the table's structure in the first round. A migration restarts the comparison.
    structure: Option<String>,
    /// The keys whose rows differ, each with the number of rounds in which it has differed.
    suspects: HashMap<String, u8>,
    before: Option<Rows>,
    outcome: Outcome,
}

/// The result so far of verifying a table's copy against its source. It has the source's row count,
/// the keys that differ, and the number of keys that changed too often to be compared.
#[derive(Clone, Default)]
pub struct Outcome {
    /// The source's rows. `None` if the table was locked or migrated in every round.
    pub rows: Option<u64>,
    /// By key, how the copy differs.
    pub differences: BTreeMap<String, &'static str>,
    /// The keys that were written in every round.
    pub undecided: usize,
    /// Why the copy cannot be read.
    pub problem: Option<String>,
}

type Rows = HashMap<String, RowSummary>;

/// A fingerprint of the rows with one key, for comparing a source table with its copy. It covers
/// their contents, their number and the transactions that wrote them. There are several rows only
/// if a table without a primary key has duplicates.
#[derive(Clone, Copy, Default, PartialEq)]
struct RowSummary {
    digest: u64,
    count: u64,
    /// The sum of the ids of the transactions that wrote the rows.
    writers: u64,
}

impl Comparison {
    /// Creates a comparison of `table` with its copy, without reading either yet.
    pub fn new(table: SourceTable) -> Self {
        Self {
            table,
            structure: None,
            suspects: HashMap::new(),
            before: None,
            outcome: Outcome::default(),
        }
    }

    /// Tells whether the comparison of a source table with its copy is complete: the first pass is
    /// done, and no differing row remains to be rechecked.
    pub fn is_settled(&self) -> bool {
        self.structure.is_some() && self.suspects.is_empty()
    }

    /// Returns the differences found so far between the table and its copy. Keys that remain to be
    /// rechecked count as undecided.
    pub fn outcome(&self) -> Outcome {
        Outcome {
            undecided: self.suspects.len(),
            ..self.outcome.clone()
        }
    }

    /// Begins a recheck of the rows that differed between a live table and its copy, by rereading
    /// them from `source`. Let the copy catch up, and then call `end_round`. `is_in_lake` says that
    /// the copy is an Iceberg table rather than a database table.
    pub fn begin_round(&mut self, source: &mut Source, is_in_lake: bool) -> Result<()> {
        self.before = None;
        if self.structure.is_some() {
            self.before = self.read_source(source, is_in_lake)?.map(|(_, rows)| rows);
        }
        Ok(())
    }

    /// Completes one round of comparing a source table with its copy, by reading the copy and then
    /// the source. Both keep changing, so a key whose rows mismatch is rechecked in later rounds
    /// before it counts as different.
    pub fn end_round(&mut self, source: &mut Source, copy: &mut CopyReader<'_>) -> Result<()> {
        let Some((table, _)) = self.begin_source_read(source)? else {
            return Ok(());
        };
        source
            .connection
            .command("ROLLBACK")
            .map_err(error_message)?;

        let copied = self.read_copy(&table, copy)?;
        let was_begun = self.structure.is_some();
        let Some((structure, after)) =
            self.read_source(source, matches!(copy, CopyReader::Lake(_)))?
        else {
            return Ok(());
        };

        let copied = match copied {
            Ok(copied) => copied,
            // The copy may have yet to follow a migration, which the next round waits for.
            Err(problem) => {
                if self.outcome.problem.replace(problem).is_some() {
                    self.structure = Some(structure);
                    self.suspects = HashMap::new();
                }
                return Ok(());
            }
        };
        self.outcome.problem = None;

        let is_same = |key: &String, rows: &Rows| {
            rows.get(key).map(|row| (row.digest, row.count))
                == copied.get(key).map(|row| (row.digest, row.count))
        };
        if !was_begun {
            let keys = after
                .keys()
                .chain(copied.keys())
                .filter(|key| !is_same(key, &after));
            self.suspects = keys.map(|key| (key.clone(), 0)).collect();
            self.structure = Some(structure);
            self.outcome.rows = Some(after.values().map(|row| row.count).sum());
        } else if let Some(before) = self.before.take() {
            self.suspects.retain(|key, rounds| {
                if is_same(key, &before) || is_same(key, &after) {
                    return false;
                }
                *rounds += u8::from(before.get(key) == after.get(key));
                if *rounds == ROUNDS_TO_DIFFER {
                    self.outcome.differences.insert(
                        key.clone(),
                        describe_difference(after.get(key), copied.get(key)),
                    );
                }
                *rounds < ROUNDS_TO_DIFFER
            });
        }
        Ok(())
    }

    /// Begins a read transaction on a source table that is being compared with its copy. Returns
    /// the table and a digest of its structure. Returns `None` if the table is locked or was
    /// altered; an alteration also restarts the comparison.
    fn begin_source_read(
        &mut self,
        Source {
            connection,
            settings,
        }: &mut Source,
    ) -> Result<Option<(ExactTable, String)>> {
        let locked =
            copy::lock_table(&self.table.structure, connection, settings).map_err(error_message)?;
        if let Some(structure) = locked {
            let digest = structure_digest(&structure, &BTreeSet::new());
            if self.structure.as_ref().is_none_or(|first| *first == digest) {
                return Ok(Some((
                    ExactTable::new(&structure, None, connection, settings)
                        .map_err(error_message)?,
                    digest,
                )));
            }
            *self = Self::new(self.table.clone());
        }

        connection
            .command("ROLLBACK")
            .map(|_| None)
            .map_err(error_message)
    }

    /// Hashes the source table's structure and rows, for comparison with its copy. With
    /// `is_in_lake`, the copy is an Iceberg table, so values are first converted to their form
    /// there. Returns `None` if the table is locked or its structure has changed.
    fn read_source(
        &mut self,
        source: &mut Source,
        is_in_lake: bool,
    ) -> Result<Option<(String, Rows)>> {
        let Some((table, digest)) = self.begin_source_read(source)? else {
            return Ok(None);
        };
        let cell = if is_in_lake {
            to_canonical_json
        } else {
            comparable_text
        };
        let rows = self
            .hash_source_rows(&table, cell, &mut source.connection)
            .map_err(error_message)?;
        source
            .connection
            .command("ROLLBACK")
            .map_err(error_message)?;
        Ok(Some((digest, rows)))
    }

    /// Reads a captured table's copy in the target database or the lake, and returns a hash of each
    /// row by key. The inner error means that the copy lacks the table or a column. The outer error
    /// is a failure to read, such as a lost connection.
    fn read_copy(&self, table: &ExactTable, copy: &mut CopyReader<'_>) -> Result<Result<Rows>> {
        match copy {
            CopyReader::Database(target) => {
                match self.hash_source_rows(table, comparable_text, &mut target.connection) {
                    Err(error) if error.cause == Cause::Transient => Err(error_message(error)),
                    rows => Ok(rows.map_err(error_message)),
                }
            }
            CopyReader::Lake(read) => {
                let mut rows = Rows::new();
                read(&table.topic, &mut |line| {
                    let row = Json::parse(line).unwrap_or_default();
                    let cells = table
                        .columns
                        .iter()
                        .map(|column| row.get(&column.defined.name).map(canonical));
                    self.add_row_hash(
                        &mut rows,
                        table,
                        cells
                            .map(|cell| cell.unwrap_or_else(|| "null".into()))
                            .collect(),
                        0,
                    );
                })?;
                Ok(Ok(rows))
            }
        }
    }

    /// Reads and hashes every row of the PostgreSQL table, for comparison with its copy. Returns
    /// the hashes by row key. `cell` formats each value before hashing.
    fn hash_source_rows(
        &self,
        table: &ExactTable,
        cell: fn(&Column, &str) -> String,
        connection: &mut Connection,
    ) -> crate::database::Result<Rows> {
        connection.start_with_texts(
            &format!("SELECT xmin, {} FROM {}", table.column_list(), table.from),
            &[],
        )?;
        let mut rows = Rows::new();
        while let Some(row) = connection.next_row()? {
            let mut texts = row.texts()?.into_iter();
            let writer = texts
                .next()
                .flatten()
                .and_then(|xid| xid.parse().ok())
                .unwrap_or(0);
            let cells = table.columns.iter().zip(texts);
            let cells = cells.map(|(column, text)| {
                text.map_or_else(|| "null".into(), |text| cell(column, text))
            });
            self.add_row_hash(&mut rows, table, cells.collect(), writer);
        }
        Ok(rows)
    }

    /// Stores a row's hash in `rows` under its key, for comparing a source table with its copy.
    /// `cells` are the row's values, and `writer` is the id of the transaction that wrote it. Later
    /// passes of the comparison skip all keys but those suspected to differ.
    fn add_row_hash(&self, rows: &mut Rows, table: &ExactTable, cells: Vec<String>, writer: u64) {
        let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(&cells);
        let key = if table.key.is_empty() {
            format!(
                "({}) #{digest:016x}",
                String::from_iter(cells.join(", ").chars().take(ROW_CHARS_MAX))
            )
        } else {
            let parts = table
                .key
                .iter()
                .map(|at| format!("{}={}", table.columns[*at].defined.name, cells[*at]));
            Vec::from_iter(parts).join(", ")
        };

        if self.structure.is_none() || self.suspects.contains_key(&key) {
            let own = rows.entry(key).or_default();
            *own = RowSummary {
                digest,
                count: own.count + 1,
                writers: own.writers.wrapping_add(writer),
            };
        }
    }
}

/// Describes how a key's rows differ between the source and the copy.
fn describe_difference(source: Option<&RowSummary>, copy: Option<&RowSummary>) -> &'static str {
    match source.zip(copy) {
        None if copy.is_none() => "is missing in the copy",
        None => "is only in the copy",
        Some((source, copy)) if source.count == copy.count => "differs",
        Some(_) => "has another number of rows in the copy",
    }
}

/// Formats a column's PostgreSQL text as JSON, for comparison between two databases. Integers and
/// money are normalised, since the text of money depends on each database's locale.
fn comparable_text(column: &Column, text: &str) -> String {
    if column.is_integer() || column.defined.type_name == "money" {
        to_canonical_json(column, text)
    } else {
        Json::from(text).to_string()
    }
}

/// Converts a value of `column` from PostgreSQL's text format to canonical JSON, so that it can be
/// compared with its copy in the lake table.
fn to_canonical_json(column: &Column, text: &str) -> String {
    let typed = column
        .value(text)
        .and_then(|value| Json::parse(to_json(Some(&column.schema), &value)).ok());
    canonical(&typed.unwrap_or_else(|| text.into()))
}

/// Formats JSON so that equal numbers compare equal as text: `1.50` becomes `1.5`. This is needed
/// because an Iceberg decimal column pads all its values to one scale.
fn canonical(json: &Json) -> String {
    match json {
        Json::Array(elements) => format!(
            "[{}]",
            Vec::from_iter(elements.iter().map(canonical)).join(",")
        ),
        Json::Number(number)
            if number.as_str().contains('.') && !number.as_str().contains(['e', 'E']) =>
        {
            number
                .as_str()
                .trim_end_matches('0')
                .trim_end_matches('.')
                .to_owned()
        }
        other => other.to_string(),
    }
}

//! Turns the records of an input into the rows that pass its filters, and counts their faults.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_formats::topic::is_unavailable;

use super::Report;
use super::decoder::Decoder;
use super::explain::join_texts;
use super::input::{Input, Origin, RecordSemantics};
use super::memory::MemoryReservation;
use super::operator::groups::Rule;
use super::partial_groups::PartialGroups;
use super::worker::Newest;
use crate::catalog::Source;
use crate::expression::{Context, Expression};
use crate::format::{
    ObjectColumns, RawRecord, Reading, RowEffect, TopicInference, UNNAMED_ROWS_ADVICE,
};
use crate::syntax::Expr;
use crate::{Error, Result, Value};

/// The state that turns one input's records into the rows that pass its filters.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The record decoder, or `None` for an input that is given as rows.
    pub decoder: Option<Arc<Decoder>>,
    /// In a view, the stream or table with the columns that the query sees.
    pub source: Option<Source>,
    pub filters: Vec<Expression>,
    /// The number of leading filters that depend only on the row, so that workers can apply them.
    pub(crate) plain_filters: usize,
    /// The context of the decoder's early filters.
    early_context: Option<Context>,
    /// The grouping that consumes these rows directly, if workers can keep its partial groups.
    pub(crate) grouping: Option<Arc<Rule>>,
    pub newest: Option<Newest>,
    /// The names of the columns that are read.
    pub columns: Vec<String>,
    /// The next row for the consuming operator. A grouping may get `partial_groups` instead.
    pub row: Option<Vec<Value>>,
    pub(crate) partial_groups: Option<PartialGroups>,
    pub has_ended: bool,
    account: MemoryReservation,
    /// For a table, the latest row of each key so far.
    latest: IndexMap<Vec<Value>, LatestRow>,
    released: usize,
    /// Whether a row may need values of its key's earlier one, so that the filters have to wait
    /// for the end of the scan.
    pub(super) has_placeholders: bool,
    /// See [`RowEffect::Copy`].
    sequence: String,
    /// This input's share of the report's `unfit`, since its table was last emptied.
    unfit: u64,
    /// The inference state, extended by records that the inferred columns may be too narrow for.
    pub(crate) observed: Option<Arc<TopicInference>>,
    /// Whether a later value of another kind may turn its column into text. True if the query
    /// computes nothing from the columns.
    pub(crate) may_mix: bool,
}

/// The newest row read so far for one key of a table, with the partition and timestamp of the
/// record that it came from.
#[derive(Debug)]
struct LatestRow {
    origin: RowOrigin,
    timestamp_ms: i64,
    row: Vec<Value>,
    /// The number of such rows, in a table without a key.
    copies: u64,
}

/// The partition of a row's record, and a hash of the name of its captured table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowOrigin {
    partition: i32,
    table: Option<u64>,
}

impl RowOrigin {
    pub(super) fn of(record: &RawRecord<'_>) -> Self {
        let hash = |table| BuildHasherDefault::<DefaultHasher>::new().hash_one(table);
        Self {
            partition: record.partition,
            table: record.table().map(hash),
        }
    }
}

impl Reader {
    /// Creates the reader that decodes and filters the rows of one query input. `used` marks the
    /// columns that the query needs. `filters` holds each condition both as written and compiled.
    pub(super) fn new(
        input: &Input,
        used: &[bool],
        filters: Vec<(Expr, Expression)>,
        objects: ObjectColumns,
        account: MemoryReservation,
    ) -> Result<Reader> {
        let observed = input.as_source().and_then(|source| source.observed.clone());
        let decoder = match &input.origin {
            Origin::Records(source, registry, meaning) => {
                let mut decoder = Decoder::new(source, registry.clone(), *meaning, used, &filters)?;
                decoder.objects = objects;
                Some(Arc::new(decoder))
            }
            Origin::Rows(_) => None,
        };
        let plain_filters = filters
            .iter()
            .take_while(|(expr, _)| expr.is_self_contained())
            .count();

        let filters = filters.into_iter().map(|(_, filter)| filter).collect();
        let changes = input.as_source().and_then(|it| it.changes.as_ref());
        Ok(Reader {
            has_placeholders: changes.is_some_and(|changes| changes.has_placeholders),
            decoder,
            filters,
            plain_filters,
            account,
            observed,
            ..Reader::default()
        })
    }

    /// Extends schema inference to the keys of the map `columns`: every record is checked for keys
    /// that have not been seen yet. Does nothing if the input's schema is not inferred.
    pub(super) fn watch_map_keys(&mut self, columns: Vec<crate::catalog::Column>) {
        if !columns.is_empty()
            && let Some(observed) = self.observed.as_mut()
        {
            Arc::make_mut(observed).expanded = columns;
        }
    }

    /// Tells whether records can be decoded and filtered independently, on worker threads. For
    /// that, every filter must depend only on the row, and the records must not be table updates.
    pub(super) fn is_plain(&self) -> bool {
        self.plain_filters == self.filters.len()
            && self
                .decoder
                .as_ref()
                .is_some_and(|decoder| decoder.meaning != RecordSemantics::Update)
    }

    /// Decodes a Kafka record into the query's next input row, applying the query's filters. A
    /// table's row is buffered instead of being passed on, since a later record with its key may
    /// replace it.
    pub(super) fn read(
        &mut self,
        record: &RawRecord<'_>,
        context: &mut Context,
        report: &mut Report,
    ) -> Result<()> {
        let Some(decoder) = &self.decoder else {
            return Ok(());
        };
        let place = || {
            format!(
                "offset {} of {}-{}",
                record.offset, decoder.topic, record.partition
            )
        };
        report.records += 1;
        if decoder.meaning == RecordSemantics::Update
            && let Some(table) = record.truncated_table()
        {
            let has_own_topic = decoder.topic.as_bytes().ends_with(table);
            let place = place();
            return self.truncate(RowOrigin::of(record), has_own_topic, &place);
        }

        if decoder.can_skip_record(
            record,
            self.early_context
                .get_or_insert_with(|| context.without_errors()),
        ) {
            return Ok(());
        }

        let mut row = Vec::new();
        let reading = match decoder.read(record, &mut row) {
            Ok(reading) if reading.effect == RowEffect::Nothing => return Ok(()),
            Ok(reading) if reading.effect == RowEffect::Truncate => {
                let place = place();
                report.unfit -= std::mem::take(&mut self.unfit);
                return self.truncate(RowOrigin::of(record), true, &place);
            }
            Ok(_) if decoder.meaning == RecordSemantics::Update && record.key.is_none() => {
                Err("the key: it is null".to_owned())
            }
            Err(error) if error.is_transient => {
                return Err(Error::invalid(format!("Cannot read {}, {error}.", place())));
            }
            outcome => outcome.map_err(|error| error.to_string()),
        };
        let reading = match reading {
            Ok(reading) => reading,
            Err(reason) => {
                count_with_example(
                    &mut report.unreadable,
                    1,
                    &mut report.first_unreadable,
                    || format!("{}, {reason}", place()),
                );
                return Ok(());
            }
        };

        if let Some(observed) = &mut self.observed
            && (reading.has_doubt || !observed.expanded.is_empty())
        {
            Arc::make_mut(observed).add(record, self.may_mix)?;
        }

        count_with_example(
            &mut report.unfit,
            reading.unfit,
            &mut report.first_unfit,
            place,
        );

        self.unfit += reading.unfit;

        let row = Some(row)
            .filter(|row| decoder.has_row(&reading) && self.passes_filters(row, 0, context));
        if decoder.meaning == RecordSemantics::Update {
            return self.update(reading, RowOrigin::of(record), row);
        }
        self.row = row;
        Ok(())
    }

    /// Tells whether a row satisfies the scan's filter conditions. Conditions before index `first`
    /// are skipped, since the caller has already applied them.
    pub(super) fn passes_filters(
        &self,
        row: &[Value],
        first: usize,
        context: &mut Context,
    ) -> bool {
        let mut filters = self.filters[first..].iter();
        self.has_placeholders || filters.all(|filter| filter.holds(row, context))
    }

    /// Stores `row` as the table's latest row for a key. `reading` holds the record's key and
    /// timestamp. A `row` of `None`, for a tombstone or a filtered-out row, deletes the key. If a
    /// key occurs in two partitions, the later timestamp wins.
    pub(super) fn update(
        &mut self,
        reading: Reading,
        origin: RowOrigin,
        mut row: Option<Vec<Value>>,
    ) -> Result<()> {
        let Reading {
            mut key,
            window,
            timestamp_ms,
            effect,
            is_tombstone,
            ..
        } = reading;
        key.extend(
            window
                .into_iter()
                .flat_map(|(start, end)| [start.into(), end.into()]),
        );

        if let RowEffect::Copy { sequence } = effect {
            if !sequence.is_empty() && sequence <= self.sequence {
                return Ok(());
            }
            self.sequence = sequence;
            match self.latest.get_mut(&key) {
                Some(old) if !is_tombstone || old.copies > 1 => {
                    old.copies = if is_tombstone {
                        old.copies - 1
                    } else {
                        old.copies + 1
                    };
                    return Ok(());
                }
                _ => {}
            }
        }

        match self.latest.get(&key) {
            Some(old)
                if old.origin.partition != origin.partition && old.timestamp_ms > timestamp_ms =>
            {
                return Ok(());
            }
            Some(old) => {
                self.account.release(&key);
                self.account.release(&old.row);
                for (value, old) in row.iter_mut().flatten().zip(&old.row) {
                    if self.has_placeholders && is_unavailable(value) {
                        value.clone_from(old);
                    }
                }
            }
            None => {}
        }

        let Some(row) = row else {
            self.latest.swap_remove(&key);
            return Ok(());
        };
        self.account
            .hold(&key)
            .and_then(|()| self.account.hold(&row))?;
        self.latest.insert(
            key,
            LatestRow {
                origin,
                timestamp_ms,
                row,
                copies: 1,
            },
        );
        Ok(())
    }

    /// Removes the rows that have the origin of a `TRUNCATE`. With `has_own_topic`, those whose
    /// records name no table are that table's too.
    fn truncate(&mut self, origin: RowOrigin, has_own_topic: bool, place: &str) -> Result<()> {
        let unnamed = RowOrigin {
            table: None,
            ..origin
        };
        if !has_own_topic && self.latest.values().any(|row| row.origin == unnamed) {
            return Err(Error::invalid(format!(
                "The TRUNCATE at {place} meets rows that name no table. {UNNAMED_ROWS_ADVICE}"
            )));
        }

        self.sequence.clear();
        self.latest.retain(|key, old| {
            let is_gone = [origin, unnamed].contains(&old.origin);
            if is_gone {
                self.account.release(key);
                self.account.release(&old.row);
            }
            !is_gone
        });
        Ok(())
    }

    /// Takes the next row after a table's topic has been fully scanned, and returns that row's
    /// memory to the query's budget. The scan has buffered the latest row of each key.
    pub(super) fn release(&mut self, context: &mut Context) -> Option<Vec<Value>> {
        loop {
            let (_, latest) = self.latest.get_index_mut(self.released)?;
            if latest.copies > 1 {
                latest.copies -= 1;
                return Some(latest.row.clone());
            }

            let row = std::mem::take(&mut latest.row);
            self.released += 1;
            self.account.release(&row);
            if !self.has_placeholders || self.filters.iter().all(|it| it.holds(&row, context)) {
                return Some(row);
            }
        }
    }

    /// Returns the heading and the detail lines that `EXPLAIN` shows for this input's scan.
    pub(super) fn describe(&self) -> (String, Vec<String>) {
        let heading = match self.decoder.as_deref() {
            Some(Decoder {
                topic,
                meaning: RecordSemantics::Update,
                ..
            }) => {
                format!("Scan {topic}, holding the latest row of each key")
            }
            Some(Decoder { topic, .. }) => format!("Scan {topic}"),
            None => "Scan a system table".into(),
        };
        let early = self
            .decoder
            .as_ref()
            .map_or(&[][..], |decoder| &decoder.early_filters);
        let late = self
            .filters
            .iter()
            .filter(|filter| early.iter().all(|other| other.text() != filter.text()));

        let newest = self.newest.map(
            |Newest {
                 count, is_by_time, ..
             }| {
                format!(
                    "{count}, by {}",
                    if is_by_time { "ROWTIME" } else { "ROWOFFSET" }
                )
            },
        );
        let details = [
            ("Begins at the newest", newest.unwrap_or_default()),
            ("Filter before parsing", join_texts(early, " AND ")),
            (
                "Columns",
                if self.columns.is_empty() {
                    "none".into()
                } else {
                    self.columns.join(", ")
                },
            ),
            ("Filter", join_texts(late, " AND ")),
        ];

        let lines = details.into_iter().filter(|(_, text)| !text.is_empty());
        (
            heading,
            lines
                .map(|(name, text)| format!("{name}: {text}"))
                .collect(),
        )
    }
}

/// Counts `more` occurrences of a problem in `total`. The first time any occur, saves the text from
/// `example` in `first`, for the report.
fn count_with_example(
    total: &mut u64,
    more: u64,
    first: &mut String,
    example: impl FnOnce() -> String,
) {
    if *total == 0 && more > 0 {
        *first = example();
    }
    *total += more;
}

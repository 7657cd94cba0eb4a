//! [`Materialization`]: the rows of a table, read from the stores of the query that keeps it.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use bytes::Bytes;
use ottla_client::ConsumerRecord;
use ottla_streams::ErrorKind;
use ottla_streams::state::Stores;

use super::aggregation::{GroupKey, SharedAggregation};
use super::ends::SinkTypes;
use super::row::{Key, Row};
use super::topology::RESULT_STORE;
use crate::catalog::{Column, Role, Source, SourceWindow, WINDOW_BOUNDS};
use crate::expression::{Context, Scope, coerce};
use crate::format::{Encoding, Format, RowWriter};
use crate::syntax::{Comparison, Expr, ExprKind, Query};
use crate::{Result, Type, Value};

/// The entries of a store that a scan reads at a time.
const PAGE_ENTRIES: usize = 4_096;
/// With more combinations of keys in `WHERE`, the table is scanned.
const LOOKUP_KEYS_MAX: usize = 4_096;

/// Keys and rows, with the timestamps of their records.
type Entries = Vec<(Key, Row, i64)>;

/// A converter from the entries of a SQL table's state store to Kafka records.
#[derive(Clone)]
pub struct Materialization {
    rows: StoreContents,
    types: Option<SinkTypes>,
    writer: RowWriter,
}

/// The contents of a table's store: finished rows, or aggregate states from which the rows are
/// computed.
#[derive(Clone)]
pub(super) enum StoreContents {
    Stored { width: usize },
    Aggregates(SharedAggregation),
}

/// A cursor over the keys or key range of a table that a query needs. It may cover more rows than
/// `WHERE` selects, so the filter must still be applied.
#[derive(Clone, Debug)]
pub struct Lookup {
    /// The keys that are left, unless it is a scan.
    keys: Option<Vec<Key>>,
    range: (Bound<Key>, Bound<Key>),
    /// The starts of time windows.
    starts: (i64, i64),
    /// The last window that a scan has read, as its store names it.
    after: Option<Bytes>,
    is_done: bool,
}

impl Materialization {
    /// Creates the converter from `table`'s state store entries to records. `rows` says what the
    /// store holds.
    pub(super) fn new(
        table: &Source,
        rows: StoreContents,
        types: Option<SinkTypes>,
    ) -> Result<Self> {
        Ok(Self {
            rows,
            types,
            writer: RowWriter::new(&Self::source(table))?,
        })
    }

    /// Returns a copy of the `table` definition with JSON as its key and value format, for decoding
    /// the rows that [`Self::records`] exports. JSON is used since it needs no schema registry.
    pub fn source(table: &Source) -> Source {
        let role = |column: &Column| {
            if column.role == Role::Key {
                Role::Key
            } else {
                Role::Value
            }
        };
        let columns = table
            .columns
            .iter()
            .map(|column| Column::new(&column.name, column.ty.clone(), role(column)))
            .collect();

        let json = Encoding::new(Format::Json);
        Source {
            columns,
            key_format: json.clone(),
            value_format: json,
            timestamp: None,
            ..table.clone()
        }
    }

    /// Returns the name of the state store that holds the query's result table.
    pub fn store(&self) -> &str {
        RESULT_STORE
    }

    /// Reads the next batch of rows for `lookup` from this instance's state stores, as records.
    /// Call it until [`Lookup::is_done`], since an empty batch does not mean the end. A lookup by
    /// key returns all windows of a key in one batch.
    pub fn records(
        &self,
        stores: Stores<'_>,
        lookup: &mut Lookup,
    ) -> ottla_streams::Result<Vec<ConsumerRecord>> {
        let entries = match &mut lookup.keys {
            _ if lookup.is_done => Vec::new(),
            Some(keys) => {
                let key = keys.pop();
                lookup.is_done = keys.is_empty();
                key.map_or(Ok(Vec::new()), |key| {
                    self.entries(stores, &key, lookup.starts)
                })?
            }
            None => {
                let page = self.page(stores, lookup)?;
                lookup.is_done = page.len() < PAGE_ENTRIES;
                page
            }
        };
        entries
            .into_iter()
            .filter_map(|(key, row, timestamp)| self.to_record(&key, row, timestamp).transpose())
            .collect()
    }

    /// Fetches the stored entries of one key, using the time range if the table is windowed.
    fn entries(
        &self,
        stores: Stores<'_>,
        key: &Key,
        starts: (i64, i64),
    ) -> ottla_streams::Result<Entries> {
        let (from, to) = starts;
        Ok(match self.writer.window {
            Some(SourceWindow::Session) => convert_keys(
                stores
                    .session::<Key, Row>(RESULT_STORE)?
                    .fetch_timestamped(key, from..)?,
            ),
            Some(_) => convert_keys(
                stores
                    .window::<Key, Row>(RESULT_STORE)?
                    .fetch_timestamped(key, from..=to)?,
            ),
            None => {
                let found = stores.key_value(RESULT_STORE)?.get_timestamped(key)?;
                found
                    .into_iter()
                    .map(|(row, timestamp)| (key.clone(), row, timestamp))
                    .collect()
            }
        })
    }

    /// Reads the next page of a scan of the store, and advances `lookup` past it.
    fn page(&self, stores: Stores<'_>, lookup: &mut Lookup) -> ottla_streams::Result<Entries> {
        let Lookup {
            range,
            starts: (from, to),
            after,
            ..
        } = lookup;
        Ok(match self.writer.window {
            Some(SourceWindow::Session) => convert_keys(
                stores
                    .session::<Key, Row>(RESULT_STORE)?
                    .scan(*from.., after, PAGE_ENTRIES)?,
            ),
            Some(_) => convert_keys(stores.window::<Key, Row>(RESULT_STORE)?.scan(
                *from..=*to,
                after,
                PAGE_ENTRIES,
            )?),
            None => {
                let page: Entries = stores
                    .key_value(RESULT_STORE)?
                    .page_timestamped(range.clone(), PAGE_ENTRIES)?;
                range.0 = page
                    .last()
                    .map_or(Unbounded, |(key, ..)| Excluded(key.clone()));
                page
            }
        })
    }

    /// Converts an entry of a materialised table's state store to a Kafka record. For an
    /// aggregation, the record holds the result computed from the stored state. Returns `None` if
    /// the aggregation yields no row for this key.
    fn to_record(
        &self,
        key: &Key,
        row: Row,
        timestamp: i64,
    ) -> ottla_streams::Result<Option<ConsumerRecord>> {
        let row = match &self.rows {
            StoreContents::Stored { width } => Some(row.padded(*width)),
            StoreContents::Aggregates(finisher) => {
                ottla_streams::catch(|| Ok(finisher.finish(key, row)))?.0
            }
        };
        let row = match &self.types {
            Some(types) => {
                types
                    .apply(key, Row(row))
                    .map_err(ottla_streams::Error::processing)?
                    .0
            }
            None => row,
        };
        let Some(values) = row else { return Ok(None) };
        let record = self
            .writer
            .record(&key.values, key.window, &values, timestamp);
        Ok(Some(super::to_consumer_record(
            record.map_err(|cause| ErrorKind::State.because(cause))?,
            -1,
        )))
    }
}

impl std::fmt::Debug for Materialization {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Materialization").finish_non_exhaustive()
    }
}

impl Default for Lookup {
    /// Returns the whole table.
    fn default() -> Self {
        Self {
            keys: None,
            range: (Unbounded, Unbounded),
            starts: (0, i64::MAX),
            after: None,
            is_done: false,
        }
    }
}

impl Lookup {
    /// Derives the keys and the `WINDOWSTART` range to read from the query's `WHERE`. A query with
    /// joins scans the whole table.
    pub fn of(table: &Source, query: &Query) -> Self {
        let mut lookup = Self::default();
        let conditions = match &query.filter {
            Some(filter) if query.joins.is_empty() => filter.conjuncts(),
            _ => Vec::new(),
        };
        lookup.keys = table.keys().try_fold(vec![Key::default()], |keys, column| {
            let values = conditions
                .iter()
                .find_map(|condition| allowed_values(condition, column))?;
            let longer = |key: &Key, value: &Value| {
                Key::of([&key.values[..], std::slice::from_ref(value)].concat())
            };
            let all = keys
                .iter()
                .flat_map(|key| values.iter().map(move |value| longer(key, value)));
            (keys.len() * values.len() <= LOOKUP_KEYS_MAX).then(|| all.collect())
        });

        // Keys are taken from the end.
        lookup.keys.iter_mut().for_each(|keys| keys.reverse());
        if let [column] = table.keys().collect::<Vec<_>>()[..] {
            let [from, to] = bounds(&conditions, column)
                .map(|bound| bound.map_or(Unbounded, |value| Included(Key::of(vec![value]))));
            lookup.range = (from, to);
        }

        let [from, to] = bounds(
            &conditions,
            &Column::new(WINDOW_BOUNDS[0], Type::BigInt, Role::Key),
        );
        lookup.starts = (
            from.and_then(|value| value.as_i64()).unwrap_or(0).max(0),
            to.and_then(|value| value.as_i64()).unwrap_or(i64::MAX),
        );
        lookup
    }

    /// Serialises the keys that the query looks up, as they are written in the table's topic but
    /// without window bounds. Returns `None` if the whole table must be scanned.
    pub fn topic_keys(&self, table: &Source) -> Option<Vec<Vec<u8>>> {
        let writer = RowWriter::new(table).ok()?;
        let written = |key: &Key| {
            let mut bytes = Vec::new();
            writer
                .write_key(&key.values, None, &mut bytes)
                .ok()?
                .then_some(bytes)
        };
        self.keys.as_ref()?.iter().rev().map(written).collect()
    }

    /// Returns the earliest window start time that this lookup in a windowed table can match.
    pub(crate) fn first_start(&self) -> i64 {
        self.starts.0
    }

    /// Tells whether the table lookup has read all its rows.
    pub fn is_done(&self) -> bool {
        self.is_done
    }
}

/// Converts the grouping key of each state store entry to a SQL row key, keeping the entry's row
/// and timestamp.
fn convert_keys(entries: Vec<(impl GroupKey, Row, i64)>) -> Entries {
    entries
        .into_iter()
        .map(|(group, row, timestamp)| (group.into_key(), row, timestamp))
        .collect()
}

/// Returns the values to which `condition` restricts a column by `=`, `IN` or `OR`. Returns `None`
/// for any other condition, or for more than `LOOKUP_KEYS_MAX` values.
fn allowed_values(condition: &Expr, column: &Column) -> Option<Vec<Value>> {
    let all: Vec<_> = match &condition.kind {
        ExprKind::In { value, list } if is_column(value, column) => list
            .iter()
            .map(|item| lookup_key_value(item, column))
            .collect::<Option<_>>()?,
        ExprKind::Or(all) => all
            .iter()
            .map(|branch| allowed_values(branch, column))
            .collect::<Option<Vec<_>>>()?
            .concat(),
        _ => vec![
            comparison(condition, column)
                .filter(|(operator, _)| *operator == Comparison::Equal)?
                .1,
        ],
    };

    let is_new = |(index, value): &(usize, &Value)| !all[..*index].contains(value);
    (all.len() <= LOOKUP_KEYS_MAX).then(|| {
        all.iter()
            .enumerate()
            .filter(is_new)
            .map(|(_, value)| value.clone())
            .collect()
    })
}

/// Derives a column's inclusive lower and upper bound from the conditions. Only integers and ASCII
/// strings serve as bounds, since their stored bytes sort as their values do.
fn bounds(conditions: &[&Expr], column: &Column) -> [Option<Value>; 2] {
    let mut bounds = [None, None];
    for condition in conditions {
        match (&condition.kind, comparison(condition, column)) {
            (ExprKind::Between { value, low, high }, _) if is_column(value, column) => {
                bounds = [
                    lookup_key_value(low, column),
                    lookup_key_value(high, column),
                ];
            }
            (_, Some((Comparison::Equal, value))) => bounds = [Some(value.clone()), Some(value)],
            (_, Some((Comparison::Greater | Comparison::GreaterOrEqual, value))) => {
                bounds[0] = Some(value);
            }
            (_, Some((Comparison::Less | Comparison::LessOrEqual, value))) => {
                bounds[1] = Some(value);
            }
            _ => {}
        }
    }

    // Beyond ASCII, strings compare as Java's do, which is not by their UTF-8.
    bounds.map(|bound| {
        bound.filter(|value| value.as_i64().is_some() || value.as_str().is_some_and(str::is_ascii))
    })
}

/// Reads a condition as `column operator constant`, flipping it if needed. Returns `None` for any
/// other form.
fn comparison(condition: &Expr, column: &Column) -> Option<(Comparison, Value)> {
    let ExprKind::Compare {
        operator,
        left,
        right,
    } = &condition.kind
    else {
        return None;
    };

    match (is_column(left, column), is_column(right, column)) {
        (true, _) => Some((*operator, lookup_key_value(right, column)?)),
        (_, true) => Some((operator.flipped(), lookup_key_value(left, column)?)),
        _ => None,
    }
}

/// Tells whether `expr` is a plain reference to `column`.
fn is_column(expr: &Expr, column: &Column) -> bool {
    matches!(&expr.kind, ExprKind::Column { name, .. } if name.text == column.name)
}

/// Evaluates a constant, such as the `5` in `WHERE id = 5`, as a value of the key `column`, for a
/// lookup by serialised key. Returns `None` if `expr` contains columns or calls. Also returns
/// `None` if equal values may serialise differently, as doubles do, since the lookup could miss the
/// row.
fn lookup_key_value(expr: &Expr, column: &Column) -> Option<Value> {
    let compiled = Scope::default().compile(expr).ok()?;
    let is_exact = match (compiled.ty()?, &column.ty) {
        (Type::Integer | Type::BigInt, Type::Integer | Type::BigInt) => true,
        (constant, key) => constant == key && key.is_primitive() && *key != Type::Double,
    };
    let is_fixed = !expr
        .walk()
        .any(|expr| matches!(expr.kind, ExprKind::Call { .. }) || expr.is_extension());
    if !is_exact || !is_fixed {
        return None;
    }

    // Without calls, the value depends on neither the time nor the seed.
    let value = compiled.evaluate(&[], &mut Context::new(0, 0));
    coerce(value, &column.ty)
}

//! A relation of a query.

use std::sync::Arc;

use crate::catalog::{PSEUDO_COLUMNS, Role, Source};
use crate::format::Registry;
use crate::syntax::{Query, SourceKind};
use crate::{Label, Type};

/// One relation that a bounded query reads: a topic, a stream, a table, or rows that the caller
/// supplies.
#[derive(Clone, Debug)]
pub struct Input {
    pub(super) origin: Origin,
    pub(super) records: Option<u64>,
}

/// The kind of data that a query input receives: Kafka records of a stream or table, or already
/// decoded rows with the given columns.
#[derive(Clone, Debug)]
pub(super) enum Origin {
    Records(Source, Option<Arc<dyn Registry>>, RecordSemantics),
    Rows(Vec<(String, Type)>),
}

/// The way in which an input's records become rows: each record as a row, as a stream's event, or
/// as an update to a table's row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum RecordSemantics {
    /// Every record is a row, even a tombstone. A value that does not fit its column is NULL.
    Record,
    /// Every record except a tombstone is a row.
    Event,
    /// A record replaces the row of its key.
    Update,
}

impl Input {
    /// Creates a query input for a topic whose columns were inferred by [`infer`](super::infer).
    /// Since the column types are only a guess, a value that does not fit becomes NULL instead of
    /// its record being skipped.
    pub fn topic(source: Source, registry: Option<Arc<dyn Registry>>) -> Input {
        Input {
            origin: Origin::Records(source, registry, RecordSemantics::Record),
            records: None,
        }
    }

    /// Creates an input that reads a stream or table from its topic.
    pub fn source(source: Source, registry: Option<Arc<dyn Registry>>) -> Input {
        let meaning = if source.kind == SourceKind::Table {
            RecordSemantics::Update
        } else {
            RecordSemantics::Event
        };
        Input {
            origin: Origin::Records(source, registry, meaning),
            records: None,
        }
    }

    /// Creates an input for a table read from its state stores, where no key occurs twice.
    pub fn materialized(source: Source, registry: Option<Arc<dyn Registry>>) -> Input {
        Input {
            origin: Origin::Records(source, registry, RecordSemantics::Event),
            records: None,
        }
    }

    /// Creates a query input that is not read from a topic. The caller supplies its rows through
    /// [`Plan::push_row`](super::Plan::push_row).
    pub fn rows(columns: Vec<(String, Type)>) -> Input {
        Input {
            origin: Origin::Rows(columns),
            records: None,
        }
    }

    /// Sets the estimated number of records, so that the first join keeps its smaller side in
    /// memory.
    #[must_use]
    pub fn with_records(self, records: u64) -> Input {
        Input {
            records: Some(records),
            ..self
        }
    }

    /// Adds to this input the pseudo-columns that `query` uses, out of `ROWVAL`, `ROWBYTES` and
    /// `ROWHEADERS`. The callback `names` tells whether a column name is used.
    pub(super) fn for_block(mut self, query: &Query, names: impl Fn(&str) -> bool) -> Input {
        if let Origin::Records(source, ..) = &mut self.origin {
            *source = source.clone().for_block(query, names);
        }
        self
    }

    /// Returns the stream or table whose records this input reads, or `None` for any other kind of
    /// input.
    pub(super) fn as_source(&self) -> Option<&Source> {
        if let Origin::Records(source, ..) = &self.origin {
            Some(source)
        } else {
            None
        }
    }

    /// Returns the names and types of a row's columns in the given dialect.
    pub(super) fn columns(&self, is_postgres: bool) -> Vec<(String, Type)> {
        match &self.origin {
            Origin::Records(source, ..) if is_postgres => source
                .zoned_columns()
                .into_iter()
                .chain(source.fields().split_off(source.columns.len()))
                .collect(),
            Origin::Records(source, ..) => {
                let mut fields = source.fields();
                let of_database = source.changes.iter().flat_map(|changes| &changes.columns);
                for ((_, ty), column) in fields.iter_mut().zip(of_database) {
                    // `AT TIME ZONE` means the opposite for a time without a zone.
                    if column.is_zoned {
                        *ty = Label::Zoned.ty();
                    }
                }
                fields
            }
            Origin::Rows(columns) => columns.clone(),
        }
    }

    /// Returns the indexes of the columns that `*` expands to, in two lists. The first holds the
    /// key columns and window bounds, and the second all other columns.
    pub(super) fn star_columns(&self) -> [Vec<usize>; 2] {
        let source = match &self.origin {
            Origin::Records(source, ..) => source,
            Origin::Rows(columns) => return [Vec::new(), (0..columns.len()).collect()],
        };
        let listed =
            (0..source.columns.len()).filter(|at| source.is_in_star(&source.columns[*at].name));
        let is_first = |at: &usize| source.columns[*at].role == Role::Key && !source.keeps_order;
        let (mut keys, others) = listed.partition::<Vec<_>, _>(is_first);
        keys.extend(source.columns.len() + PSEUDO_COLUMNS.len()..source.fields().len());
        [keys, others]
    }
}

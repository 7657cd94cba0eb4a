//! The columns by which a reader sorts its rows, and the positions that they give.

use ottla_connect_api::{Error, Result};

use super::offset::{Offset, Position};
use super::{INCREMENTING, Settings, TIMESTAMP, instants};
use crate::database::Patterns;
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, TableColumn, find_column};
use crate::jdbc::require;
use crate::jdbc::source::columns;

/// The SQL expressions for the timestamp and the incrementing column, by which the JDBC source
/// sorts its rows. Both are absent in `bulk` mode.
pub(super) struct OrderBy {
    pub(super) timestamp: Option<String>,
    pub(super) incrementing: Option<String>,
    /// The columns in `timestamp`.
    pub(super) timestamp_names: Vec<String>,
    /// All of them are MySQL's `TIMESTAMP`, so that positions hold instants.
    pub(super) counts_instants: bool,
    /// The session runs under `FIX_ZONE`.
    pub(super) is_zone_fixed: bool,
}

impl OrderBy {
    /// Builds the SQL expressions that order a table's or query's rows, from the configured
    /// timestamp and incrementing columns.
    pub(super) fn new(
        settings: &Settings,
        table: Option<(&TableId, &[TableColumn])>,
    ) -> Result<Self> {
        let dialect: Dialect = settings.database.dialect;
        let resolve = |key, names: &[String], by_table: &[(Patterns, Vec<String>)]| {
            let matches = |patterns: &Patterns| {
                table.is_some_and(|(table, _)| {
                    patterns.matches(&table.to_string())
                        || patterns.matches(&format!(".{table}"))
                        || patterns.matches(&table.name)
                })
            };
            let names = by_table
                .iter()
                .find(|(tables, _)| matches(tables))
                .map_or(names, |(_, names)| names);
            require(!names.is_empty(), key, "A table has no timestamp column.")?;

            match table {
                Some((table, columns)) => {
                    resolve_columns(key, names, table, columns, settings.refuses_nullable)
                }
                None => Ok(names.to_vec()),
            }
        };
        let expression = |names: &[String]| {
            let column = |name: &String| format!("t.{}", dialect.quote(name));
            match names {
                [] => None,
                [name] => Some(column(name)),
                _ => Some(format!(
                    "COALESCE({})",
                    Vec::from_iter(names.iter().map(column)).join(", ")
                )),
            }
        };

        let timestamp_names = if settings.has_timestamp {
            resolve(
                TIMESTAMP,
                &settings.timestamps,
                &settings.timestamps_by_table,
            )?
        } else {
            Vec::new()
        };
        let incrementing_names = match &settings.incrementing {
            Some(name) => resolve(
                INCREMENTING,
                std::slice::from_ref(name),
                &settings.incrementing_by_table,
            )?,
            None => Vec::new(),
        };
        Ok(Self {
            timestamp: expression(&timestamp_names).map(|sql| dialect.comparable_timestamp(&sql)),
            incrementing: expression(&incrementing_names),
            timestamp_names,
            counts_instants: false,
            is_zone_fixed: false,
        })
    }

    /// Returns the `ORDER BY` expressions of a JDBC source's query: the timestamp, then the
    /// incrementing column, whichever are in use.
    pub(super) fn columns(&self) -> Vec<&str> {
        [&self.timestamp, &self.incrementing]
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect()
    }

    /// Returns the expressions from which [`Self::position`] reads a position. `is_grouped` says
    /// that the statement groups its rows by [`Self::columns`].
    pub(super) fn position_columns(&self, is_grouped: bool) -> Vec<String> {
        let mut columns = Vec::from_iter(self.columns().into_iter().map(str::to_owned));
        if self.counts_instants {
            let aggregate = if is_grouped { "MIN" } else { "" };
            // Conditions compare the session's times, so positions must follow those too.
            columns[0] =
                instants::to_micros(&format!("CAST({aggregate}({}) AS DATETIME(6))", columns[0]));
        }
        columns
    }

    /// Returns the expressions from which [`Self::offset`] reads an offset: the time that the
    /// server prints for an instant, and the position.
    pub(super) fn offset_columns(&self) -> Vec<String> {
        let clock = match &self.timestamp {
            Some(timestamp) if self.counts_instants && self.is_zone_fixed => Some(format!(
                "CONVERT_TZ({timestamp}, @@session.time_zone, @ottla_zone)"
            )),
            Some(timestamp) if self.counts_instants => Some(timestamp.clone()),
            _ => None,
        };
        Vec::from_iter(clock.into_iter().chain(self.position_columns(false)))
    }

    /// Reads a row's position, and the offset that stores it.
    pub(super) fn offset(
        &self,
        cells: &[Cell<'_>],
        settings: &Settings,
    ) -> Result<(Position, Offset)> {
        let (clock, cells) = cells.split_at(usize::from(self.counts_instants));
        let position = self.position(cells, settings)?;
        let shift = clock
            .first()
            .and_then(|clock| columns::epoch_micros(clock, &settings.database.zone))
            .zip(position.timestamp)
            .map(|(timestamp, instant)| timestamp - instant);
        let offset = Offset {
            position: position.shifted(shift.unwrap_or(0)),
            shift,
        };
        Ok((position, offset))
    }

    /// Reads the values of a row's timestamp and incrementing columns, which tell the JDBC source
    /// where to resume polling.
    pub(super) fn position(&self, cells: &[Cell<'_>], settings: &Settings) -> Result<Position> {
        let timestamp = self.timestamp.as_ref().map(|_| {
            let instant = cells.first().and_then(|cell| {
                if self.counts_instants {
                    cell.integer()
                } else {
                    columns::epoch_micros(cell, &settings.database.zone)
                }
            });
            instant.ok_or_else(|| {
                Error::setting(
                    TIMESTAMP,
                    "The timestamp column holds a value that is no timestamp.",
                )
            })
        });
        let incrementing = self.incrementing.as_ref().map(|_| {
            let number = cells.last().and_then(Cell::integer);
            number.ok_or_else(|| {
                Error::setting(
                    INCREMENTING,
                    "The incrementing column holds a value that is no INT64.",
                )
            })
        });
        Ok(Position {
            timestamp: timestamp.transpose()?,
            incrementing: incrementing.transpose()?,
        })
    }
}

/// Looks up the columns `names`, taken from the setting `key`, and returns them as the table spells
/// them. An empty name means the auto-increment column. Fails if a column is missing. With
/// `refuses_nullable`, also fails if all are nullable, since rows with nulls would never be read.
fn resolve_columns(
    key: &str,
    names: &[String],
    table: &TableId,
    columns: &[TableColumn],
    refuses_nullable: bool,
) -> Result<Vec<String>> {
    if columns.is_empty() {
        return Err(Error::failed(format!("The table {table} does not exist.")));
    }

    let find = |name: &String| {
        let (found, lack) = if name.is_empty() {
            (
                columns.iter().find(|column| column.is_auto_increment),
                "that counts up by itself",
            )
        } else {
            (find_column(columns, name), name.as_str())
        };
        found.ok_or_else(|| Error::setting(key, format!("The table {table} has no column {lack}.")))
    };
    let found = names.iter().map(find).collect::<Result<Vec<_>>>()?;
    if refuses_nullable && found.iter().all(|column| column.is_nullable) {
        let message = format!(
            "{} may be null in the table {table}, and such rows would never be read.",
            names.join(", ")
        );
        return Err(Error::setting("validate.non.null", message));
    }

    Ok(found
        .into_iter()
        .map(|column| column.name.clone())
        .collect())
}

//! The changes for which the log alone does not say enough, so that the database is asked.

use ottla_connect_api::{Error, Header, Result};
use ottla_formats::{Schema, SchemaAndValue, Value};
use postgres_protocol::escape::escape_identifier;

use super::catalogue::{self, CapturedTable};
use super::events::Events;
use super::exact::{CopyContext, ExactCopies};
use super::history::History;
use super::incremental::IncrementalSnapshots;
use super::migrations::DdlWatcher;
use super::offset::Position;
use super::pgoutput::{Datum, Relation};
use super::settings::Settings;
use super::table::Table;
use crate::postgres::{Connection, Row};

/// The header that lists the columns whose values may be newer than their event.
const LATER_VALUES_HEADER: &str = "__ottla.later.values";

/// The state that is borrowed from the capture task to turn replication messages into events: its
/// SQL connection, settings, event buffer, position and snapshot state.
pub(super) struct StreamContext<'a> {
    pub(super) catalogue: &'a mut Connection,
    pub(super) settings: &'a Settings,
    pub(super) events: &'a mut Events,
    pub(super) position: &'a mut Position,
    pub(super) incremental: &'a mut IncrementalSnapshots,
    pub(super) migrations: &'a mut DdlWatcher,
    pub(super) history: &'a mut History,
    /// Set only with `ottla.exact.copies`.
    pub(super) copies: Option<&'a mut ExactCopies>,
}

impl StreamContext<'_> {
    /// Borrows the component that copies a table to its topic again after a schema change, with the
    /// context that it needs. Returns `None` unless `ottla.exact.copies` enables that feature.
    pub(super) fn exact_copies(&mut self) -> Option<(&mut ExactCopies, CopyContext<'_>)> {
        let parts = CopyContext {
            sql: self.catalogue,
            settings: self.settings,
            events: self.events,
        };
        Some((self.copies.as_deref_mut()?, parts))
    }

    /// Works out a captured table's topic and event schemas from its `Relation` message in
    /// PostgreSQL's replication stream. Columns added since the capture began are flagged, since a
    /// downstream copy of the table may lack them.
    pub(super) fn build_table(
        &mut self,
        oid: u32,
        relation: Relation,
        row: &[Datum<'_>],
    ) -> Result<Table> {
        let name = relation.full_name();
        let is_later = |column: &str| self.migrations.is_added_column(&name, column);
        Table::with_later_columns(oid, relation, row, &is_later, self.catalogue, self.settings)
    }

    /// Drops a changed row from the incremental snapshot's buffer, so that its stale copy is not
    /// emitted after the change event. The row stays if `skipped.operations` suppresses that event.
    /// Returns whether a row was removed.
    pub(super) fn remove_buffered_row(
        &mut self,
        operation: &str,
        table: &Table,
        tuple: &[Datum<'_>],
    ) -> bool {
        !self.events.skips(operation) && self.incremental.replace(table, tuple)
    }

    /// Emits the change events for an updated row. PostgreSQL omits large unchanged (TOAST) values
    /// from `new`, so they are copied from `old` or queried from the table. If consumers already
    /// have this key's row, a placeholder may be sent instead of querying.
    pub(super) fn update<'a>(
        &mut self,
        table: &Table,
        old: Option<&[Datum<'a>]>,
        mut new: Vec<Datum<'a>>,
    ) -> Result<()> {
        for (new, old) in new.iter_mut().zip(old.unwrap_or_default()) {
            if let (Datum::Unchanged, Datum::Text(_)) = (*new, old) {
                *new = *old;
            }
        }

        if let Some(old) = old
            && self.settings.config.boolean("skip.messages.without.change")
            && table.value(old) == table.value(&new)
        {
            // There may be no event to take the place of a chunk's row.
            return self.events.update(table, Some(old), &new);
        }

        if let Some(old) = old {
            _ = self.remove_buffered_row("u", table, old);
        }
        let is_first = self.remove_buffered_row("u", table, &new) || old.is_some();
        let row = if new.contains(&Datum::Unchanged) && (is_first || table.needs_toast_values(&new))
        {
            if self.await_commit(table)? {
                table.read_unchanged(&new, self.catalogue)?
            } else if table.needs_toast_values(&new) {
                // No event can be built, so the new row comes only with the snapshot.
                return match old.filter(|old| table.has_key(old)) {
                    Some(old) if table.key(old)?.value != table.key(&new)?.value => {
                        self.events.delete(table, old)
                    }
                    _ => Ok(()),
                };
            } else {
                None
            }
        } else {
            None
        };

        let mut texts = row
            .as_ref()
            .map(Row::texts)
            .transpose()?
            .into_iter()
            .flatten();

        // A value that has become null is null here too. With a placeholder, a sink could not
        // insert the row, and would never get its other large values.
        let whole = Vec::from_iter(new.iter().map(|&datum| {
            match datum {
                Datum::Unchanged => texts
                    .next()
                    .map_or(datum, |text| text.map_or(Datum::Null, Datum::Text)),
                _ => datum,
            }
        }));
        let writer = texts
            .next()
            .flatten()
            .and_then(|xid| xid.parse::<i64>().ok());

        let first_record = self.events.records.len();
        if row.is_some() && table.is_outdated_by(&whole) && !table.is_outdated_by(&new) {
            // The column is no longer NOT NULL.
            let relaxed = self.build_table(table.oid, table.relation.clone(), &whole)?;
            self.events.update(&relaxed, old, &whole)?;
        } else {
            self.events.update(table, old, &whole)?;
        }

        if row.is_some() && writer != self.events.source.xid {
            self.mark_later_values(table, &new, first_record);
        }
        Ok(())
    }

    /// Flags an update event whose large values may be newer than the update, with a header and a
    /// warning. PostgreSQL omitted those values from `new`, so they were queried afterwards.
    /// `first_record` is the index of the update's first output record.
    fn mark_later_values(&mut self, table: &Table, new: &[Datum<'_>], first_record: usize) {
        let is_read = |name: &&str| {
            table.relation.place(name).and_then(|place| new.get(place)) == Some(&Datum::Unchanged)
        };
        let columns = Vec::from_iter(table.needed_columns().filter(is_read));
        let event = self.events.records[first_record..]
            .iter_mut()
            .find(|record| {
                matches!(
                    record.value.get("op").and_then(Value::as_str),
                    Some("c" | "u")
                )
            });

        if columns.is_empty() {
            return;
        }
        let Some(event) = event else {
            return;
        };
        let data = SchemaAndValue::new(Schema::string(), columns.join(",").as_str());
        event.headers.push(Header {
            key: LATER_VALUES_HEADER.to_owned(),
            data,
        });

        let name = table.relation.full_name();
        let text = format!(
            "Events of {name} with the header {LATER_VALUES_HEADER} may have large values of a later change. \
             To prevent that, run ALTER TABLE {}.{} REPLICA IDENTITY FULL, and the same for any partitions.",
            escape_identifier(&table.relation.schema),
            escape_identifier(&table.relation.name)
        );
        self.settings
            .context
            .warn(&format!("later values {name}"), text);
    }

    /// Waits until a query can find the large values of the current transaction's rows. Fails while
    /// the commit awaits another standby, so that the task restarts.
    ///
    /// A commit that may await this very stream ends only after its events are saved. Then this
    /// queues a snapshot of the table, and returns `false`.
    fn await_commit(&mut self, table: &Table) -> Result<bool> {
        let xid = self.events.source.xid.unwrap_or_default() as u32;
        let is_visible = match self.incremental.held_commit {
            // Commits are released in order, so it is no use waiting for a later one.
            Some(held) if !catalogue::are_visible(self.catalogue, &[held])? => {
                catalogue::are_visible(self.catalogue, &[xid])?
            }
            _ => catalogue::await_visible(self.catalogue, xid)?,
        };
        if is_visible {
            return Ok(true);
        }

        let name = table.relation.full_name();
        if !catalogue::may_be_synchronous_standby(self.catalogue)? {
            return Err(Error::outage(format!(
                "A large value of {name} cannot be read while the transaction {xid} awaits a synchronous \
                 standby. With REPLICA IDENTITY FULL, later updates need no such read."
            )));
        }

        self.incremental.held_commit = Some(xid);
        if let Some(root) = self.nearest_captured_table(table.oid)? {
            self.incremental
                .read_again(root.oid, root.full_name(), false, self.settings);
        }

        let text = format!(
            "A large value of {name} could not be read, since its commit may await this connector. The \
             update has a placeholder or no event, so an incremental snapshot follows. \
             Use REPLICA IDENTITY FULL, or take the connector out of synchronous_standby_names."
        );
        self.settings.context.warn(&format!("TOAST {name}"), text);
        Ok(false)
    }

    /// Returns the table with this OID if it is captured, or else the nearest captured table of
    /// which it is a partition.
    pub(super) fn nearest_captured_table(&mut self, oid: u32) -> Result<Option<CapturedTable>> {
        Ok(catalogue::table_and_ancestors(self.catalogue, oid)?
            .into_iter()
            .find(|table| self.settings.captures(&table.schema, &table.name)))
    }
}

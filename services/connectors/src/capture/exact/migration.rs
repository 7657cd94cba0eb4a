//! Follows a table through a migration without copying it, where that is proved to be exact.

use std::collections::BTreeSet;
use std::rc::Rc;

use ottla_connect_api::Result;
use serde::{Deserialize, Serialize};

use super::event::{self, MarkerKind};
use super::shape::Shape;
use super::table::{ColumnIndexes, ExactTable};
use super::{CopyContext, Entry, ExactCopies, publishing, structure_digest};
use crate::capture::catalogue;
use crate::capture::events::Events;
use crate::capture::pgoutput::Relation;
use crate::capture::settings::Settings;
use crate::capture::structure::{self, Structure};
use crate::postgres::Connection;

/// A table's shape before the migrations that the stream has not passed yet.
#[derive(Serialize, Deserialize)]
pub(super) struct EarlierShape {
    shape: Shape,
    /// The LSN before which all migrations since `shape` have committed.
    pub(super) end_lsn: u64,
}

impl ExactCopies {
    /// Tries to stream a table by its current structure. Returns `false` if the rows that were sent
    /// to `topic` may no longer be right. `empty_leaves` are the partitions that had no rows when
    /// they were published just now.
    pub(super) fn try_adopt_structure(
        &mut self,
        topic: &str,
        table: &Structure,
        empty_leaves: &BTreeSet<u32>,
        sql: &mut Connection,
        settings: &Settings,
    ) -> Result<bool> {
        let Some(entry) = self.stored.tables.get_mut(topic) else {
            return Ok(false);
        };
        let digest = structure_digest(table, &BTreeSet::new());
        let rewrites = table.rewrite_digests();
        let is_altered = rewrites.has_altered_since(&entry.rewrites);

        // A virtual column gets another expression without a rewrite.
        let may_compute_others = is_altered && publishing::has_virtual_column(table);
        if rewrites.has_converted_since(&entry.rewrites) || may_compute_others {
            return Ok(false);
        }
        if entry.due.is_some() {
            return Ok(digest == entry.digest);
        }

        let shape = Shape::new(table);
        let is_unchanged =
            digest == entry.digest && !is_altered && entry.shape.as_ref() == Some(&shape);
        if is_unchanged && rewrites != entry.rewrites {
            entry.rewrites = rewrites.clone();
            self.text = None;
        }
        if is_unchanged && let Some(streamed) = self.streamed.get(topic) {
            return Ok(!streamed.references.have_changed(sql)?);
        }

        let adopted = ExactTable::new(table, entry.record_key.clone(), sql, settings)?;
        if adopted.references.digest() != entry.references {
            return Ok(false);
        }
        if structure_digest(table, empty_leaves) != entry.digest && digest != entry.digest {
            let Some(before) = &entry.shape else {
                return Ok(false);
            };
            let earliest = entry
                .earlier
                .as_ref()
                .map_or(before, |earlier| &earlier.shape);

            // Rows that looked like the known table may have been written after the migration.
            let were_read_right = shape.locate(earliest, &before.logged_types()).is_some();
            if !were_read_right || !shape.keeps_values(before, table, &adopted, empty_leaves) {
                return Ok(false);
            }

            let end_lsn = sql.query_value("SELECT pg_current_wal_insert_lsn() - '0/0'", &[])?;
            entry.earlier = Some(EarlierShape {
                shape: earliest.clone(),
                end_lsn,
            });
        }

        // Readers may have seen a migration whose offset was not saved, and which was undone since.
        // So they are told even if the table looks as before.
        if !is_unchanged {
            self.altered.insert(topic.to_owned());
            self.text = None;
        }
        entry.digest = digest;
        entry.rewrites = rewrites;
        entry.shape = Some(shape);
        entry.record_key = Some(adopted.record_key.clone());
        adopted.references.assume_all_referenced();
        self.start_streaming(Rc::new(adopted));
        Ok(true)
    }

    /// Reads the structure of a table whose change does not fit it, without waiting for the next
    /// check. Returns the table as it is streamed from now on, or `None` if it needs a copy.
    pub(super) fn follow_migration(
        &mut self,
        known: &ExactTable,
        parts: &mut CopyContext<'_>,
    ) -> Result<Option<Rc<ExactTable>>> {
        // The migration may be in the change's own transaction.
        if !catalogue::await_visible(parts.sql, self.transaction.xid)? {
            return Ok(None);
        }

        let is_same = |table: &Structure| {
            table.oid == known.oid
                && table.parent.is_none()
                && event::topic(parts.settings, table) == *known.topic
                && publishing::is_published(table)
                && publishing::uncapturable_reason(table, parts.settings).is_none()
        };
        let Some(table) = structure::read(parts.sql, parts.settings, &[known.oid])?
            .into_iter()
            .find(is_same)
        else {
            return Ok(None);
        };

        self.stop_streaming(&known.topic);
        self.try_adopt_structure(
            &known.topic,
            &table,
            &BTreeSet::new(),
            parts.sql,
            parts.settings,
        )?;
        Ok(self.streamed.get(&*known.topic).cloned())
    }

    /// Inserts the mark `altered` of each migrated table among the events, at the index `place`.
    pub(in crate::capture) fn announce_migrations(&mut self, events: &mut Events, place: usize) {
        for topic in std::mem::take(&mut self.altered) {
            if let Some(table) = self.streamed.get(&topic) {
                table.mark(MarkerKind::Altered, None, events);
                events.records[place..].rotate_right(1);
            }
        }
    }
}

impl Entry {
    /// Finds the table's columns in the rows of `leaf` that a transaction has written, which
    /// committed at `commit_lsn`.
    pub(super) fn column_indexes(
        &self,
        table: &ExactTable,
        leaf: u32,
        relation: &Relation,
        commit_lsn: u64,
    ) -> Option<ColumnIndexes> {
        match &self.earlier {
            Some(earlier) if commit_lsn < earlier.end_lsn => {
                let types = Vec::from_iter(relation.columns.iter().map(|column| column.type_oid));
                let places = self.shape.as_ref()?.locate(&earlier.shape, &types)?;
                table.indexes_by_number(leaf, relation, &places)
            }
            _ => table.indexes_by_name(leaf, relation),
        }
    }
}

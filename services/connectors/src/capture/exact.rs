//! `ottla.exact.copies`: each table's topic says enough for a copy to equal it, through migrations.
//!
//! A topic has one partition. It gets the mark `begin`, the table's rows, the mark `end`, and then
//! the changes that those rows lack. Readers replace their table at `end`. A table is copied so
//! again after a migration, unless the catalogue proves its values unchanged: then it gets the mark
//! `altered`.
//!
//! 1. A table that needs a copy is *due*, and its changes are dropped. The copy begins only after
//!    an offset that says so is saved, so a kill never leaves half a copy behind.
//! 2. The rows are read in an ordinary transaction, between two transactions of the stream. Its
//!    snapshot must see every transaction that the stream has passed, or will not carry in full.
//! 3. The stream then drops the table's changes by those transactions that the snapshot has seen.
//!
//! Changes are written at least once. Each has a sequence, by which readers skip a repeated one.

#[expect(missing_debug_implementations, reason = "they hold passwords and rows")]
pub(crate) mod comparison;
mod copy;
pub(crate) mod event;
mod guard;
#[expect(missing_debug_implementations, reason = "they hold passwords")]
pub(crate) mod inspection;
mod migration;
mod notes;
mod publishing;
mod references;
pub(crate) mod removal;
mod security;
pub(crate) mod setup;
mod shape;
mod table;
mod writers;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use ottla_base::backoff::Backoff;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Error, Result};
use serde::{Deserialize, Serialize};

use self::copy::{Copy, Visibility};
use self::event::{EventDetails, MarkerKind};
use self::migration::EarlierShape;
use self::shape::Shape;
use self::table::{Change, ColumnIndexes, ExactTable, RecordKey};
use self::writers::EarlierWriters;
use super::events::{Events, SourceInfo, now_nanos};
use super::history::History;
use super::pgoutput::{Datum, Relation};
use super::settings::Settings;
use super::slot;
use super::structure::{self, Rewrites, Schedule, Structure, digest};
use crate::database::{Cause, DatabaseError};
use crate::postgres::Connection;

pub(crate) const KEY: &str = "ottla.exact.copies";
pub(crate) const ID_KEY: &str = "ottla.exact.copies.id";
pub(crate) const KEYLESS_KEY: &str = "ottla.exact.copies.full.without.key";
pub(crate) const RECOPY_KEY: &str = "ottla.exact.copies.keyless.recopy.ms";
/// The field of the offset that has the [`Stored`] state as JSON.
pub(super) const OFFSET_FIELD: &str = "ottla_copies_v1";
const MARK_DELAY_MS: i64 = 86_400_000;
const RETRY: Backoff = Backoff::from_ms(500, 300_000);
/// A table that a migration has locked is tried again this often.
const LOCK_RETRY: Duration = Duration::from_secs(1);
/// Fewer failures in a row may come from migrations that ran at the same moment.
const LASTING_FAILURES: u32 = 3;

/// The capture connector's state in the `ottla.exact.copies` mode. In that mode, all rows of a
/// table are first copied to its topic, and its changes are streamed afterwards. The state tracks
/// the tables that await a copy, the copy in progress and the tables being streamed.
pub(super) struct ExactCopies {
    stored: Stored,
    /// The stored state as JSON for the offset; `None` after it has changed.
    pub(super) text: Option<String>,
    /// The revision in the last offset that the worker has saved.
    saved_revision: u64,
    pub(super) schedule: Schedule,
    /// The slot has a change that the server cannot send, and that only a new slot gets past.
    pub(super) needs_new_slot: bool,
    /// The topics that are due for a mark behind their deletions.
    owed_marks: Vec<String>,
    /// The tables at the last check, by topic. A table that cannot be captured is `None`.
    structures: BTreeMap<String, Option<Structure>>,
    /// The tables that are not due, by topic, and by the tables that hold their rows.
    streamed: HashMap<String, Rc<ExactTable>>,
    by_leaf: HashMap<u32, Rc<ExactTable>>,
    /// The relations that the stream has described, with their column positions once known.
    relations: HashMap<u32, (Relation, Option<ColumnIndexes>)>,
    /// The topics of copied tables that are left out now, and whether their readers were told.
    stale: BTreeMap<String, bool>,
    /// The topics whose readers have yet to be told of a migration.
    altered: BTreeSet<String>,
    copy: Option<Copy>,
    writers: EarlierWriters,
    /// The attempts at copying each due table, by topic.
    retries: HashMap<String, Retry>,
    transaction: Transaction,
}

/// The progress of copying each captured table in full, saved in the connector's source offset so
/// that it survives a restart. It is used when `ottla.exact.copies` asks for copies that stay
/// identical to their source tables.
#[derive(Default, Serialize, Deserialize)]
struct Stored {
    /// Counts the times that a table became due.
    revision: u64,
    /// The commit of the last signal.
    signal_lsn: u64,
    #[serde(default)]
    history: History,
    /// The id of the capture that has last streamed. The offsets outlast a capture's removal.
    #[serde(default)]
    capture_id: Option<String>,
    /// By topic.
    tables: BTreeMap<String, Entry>,
}

/// The saved state of change data capture for one table, such as its structure at its last snapshot
/// and whether a new snapshot is due.
#[derive(Default, Serialize, Deserialize)]
struct Entry {
    /// The digest of the structure that the topic's readers have.
    digest: String,
    rewrites: Rewrites,
    /// That structure's columns. Release 0.1.1 has stored neither these nor the next two fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shape: Option<Shape>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<EarlierShape>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record_key: Option<RecordKey>,
    /// The digest of the objects that its `reg` columns could name at the last copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    references: Option<String>,
    /// The revision at which it became due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    due: Option<u64>,
    /// The snapshot of the last copy, until the stream has passed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    snapshot: Option<Visibility>,
    /// The number of the topic's last event.
    #[serde(default)]
    last_number: i64,
    /// When a table without a key first lost a row after its last copy. Only another copy lets
    /// compaction remove such a row from the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_deletion_ms: Option<i64>,
    /// When a table with a key first lost a row after its last mark for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unmarked_deletion_ms: Option<i64>,
}

/// The retry state of a table whose copy has failed or could not start: its failure count and the
/// earliest time of the next attempt.
#[derive(Default)]
struct Retry {
    failures: u32,
    /// The times that the copy has given way to another session.
    interruptions: u32,
    not_before: Option<Instant>,
    /// Without a dry run, every failing attempt would add a part of the table to its topic.
    needs_dry_run: bool,
}

/// The transaction that the replication stream is in: its id, its commit LSN and the number of its
/// changes so far.
#[derive(Clone, Copy, Default)]
struct Transaction {
    xid: u32,
    commit_lsn: u64,
    /// Counts its changes, which the server sends in the same order every time.
    changes: u64,
}

/// A request that the running capture connector recheck its tables and copy some of them again. It
/// reaches the connector through PostgreSQL's replication stream, as a JSON logical decoding
/// message with the prefix from `signal_prefix`.
#[derive(Default, Serialize, Deserialize)]
struct Signal {
    /// The topics whose tables are to be copied again.
    copy: Vec<String>,
}

/// The SQL connection, settings and event buffer that table copies borrow from the capture task.
pub(super) struct CopyContext<'a> {
    pub(super) sql: &'a mut Connection,
    pub(super) settings: &'a Settings,
    pub(super) events: &'a mut Events,
}

impl ExactCopies {
    /// Restores the snapshot progress of each captured table from `text`, the JSON saved in the
    /// connector's offset. Starts afresh if `text` is `None`. Tables that the settings now exclude
    /// are forgotten.
    pub(super) fn new(text: Option<&str>, settings: &Settings) -> serde_json::Result<Self> {
        let mut stored: Stored = text
            .map(serde_json::from_str)
            .transpose()?
            .unwrap_or_default();
        // An excluded table must not count as dropped: its copies stay.
        stored
            .tables
            .retain(|topic, _| event::excluded_table(settings, topic).is_none());
        Ok(Self {
            saved_revision: stored.revision,
            stored,
            text: None,
            schedule: Schedule::due_now(),
            needs_new_slot: false,
            structures: BTreeMap::new(),
            streamed: HashMap::new(),
            by_leaf: HashMap::new(),
            relations: HashMap::new(),
            stale: BTreeMap::new(),
            owed_marks: Vec::new(),
            altered: BTreeSet::new(),
            copy: None,
            writers: EarlierWriters::default(),
            retries: HashMap::new(),
            transaction: Transaction::default(),
        })
    }

    /// Creates the publication if it is missing. That has to precede the slot, because the server
    /// decodes each change against the publication as it was when the change was made.
    pub(super) fn prepare_publication(
        &mut self,
        sql: &mut Connection,
        settings: &Settings,
    ) -> Result<()> {
        let capture_id = Some(settings.config.string(ID_KEY).to_owned());
        if notes::own_publication(sql, settings)?.is_none() {
            let name = publishing::quoted_publication_name(settings);
            if settings.has_administrators_publication() {
                return Err(Error::setting(
                    "publication.name",
                    format!("The publication {name} does not exist."),
                ));
            }

            if self.stored.capture_id == capture_id && slot::find(sql, settings)?.is_none() {
                let text = "The slot and the publication are gone, as after `ottla capture --remove`. Run that \
                            again to delete this connector, or `ottla capture` to copy all tables again.";
                return Err(Error::setting("publication.name", text));
            }
            publishing::create_publication(false, sql, settings)?;
        }
        self.stored.capture_id = capture_id;
        Ok(())
    }

    /// Abandons the table copy in progress. The table remains scheduled for a copy.
    pub(super) fn abandon_copy(&mut self) {
        self.copy = None;
    }

    /// Returns the source database's last known start time and commit, which are saved to detect
    /// that it was restored from a backup.
    pub(super) fn history(&self) -> &History {
        &self.stored.history
    }

    /// Records that PostgreSQL's replication stream starts at the WAL position `lsn`. Also queries
    /// and records when the database server was started.
    pub(super) fn note_stream_start(&mut self, lsn: u64, sql: &mut Connection) -> Result<()> {
        self.writers.stream_start_lsn = lsn;
        self.text = None;
        Ok(self.stored.history.record_server_start(sql)?)
    }

    /// Returns whether a pending table copy is waiting for the replication stream to be restarted
    /// at `lsn`.
    pub(super) fn need_stream_from(&self, lsn: u64) -> bool {
        self.copy.is_none() && self.has_pending_copies() && self.writers.need_stream_from(lsn)
    }

    /// Tells whether any captured table still needs a full copy of its existing rows, or is being
    /// copied now.
    fn has_pending_copies(&self) -> bool {
        self.streamed.len() < self.stored.tables.len()
    }

    /// Schedules a new full copy of every captured table. Call it when PostgreSQL's replication
    /// slot has lost changes.
    pub(super) fn schedule_all_copies(&mut self) {
        // The server may be another, with a shorter log.
        self.stored.history = History::default();
        self.writers = EarlierWriters::default();
        self.stored.signal_lsn = 0;
        self.text = None;
        for topic in &Vec::from_iter(self.stored.tables.keys().cloned()) {
            self.schedule_copy(topic);
        }
    }

    /// Records that the Connect worker has saved a source offset. `text` is the JSON in that offset
    /// which describes the table copies. A scheduled table copy may begin only after an offset that
    /// lists it has been saved.
    pub(super) fn note_saved(&mut self, text: &str) {
        #[derive(Deserialize)]
        struct Saved {
            revision: u64,
        }
        if self.saved_revision < self.stored.revision
            && let Ok(Saved { revision }) = serde_json::from_str(text)
        {
            self.saved_revision = self.saved_revision.max(revision);
        }
    }

    /// Schedules a new snapshot of the table whose events go to `topic`, and stops streaming that
    /// table's changes. Any snapshot of it that is in progress is marked as outdated.
    fn schedule_copy(&mut self, topic: &str) {
        let entry = self.stored.tables.entry(topic.to_owned()).or_default();
        if let Some(copy) = &mut self.copy {
            copy.is_outdated |= *copy.table.topic == *topic;
        }
        if entry.due.is_none() {
            self.stored.revision += 1;
            entry.due = Some(self.stored.revision);
            entry.snapshot = None;
            self.stop_streaming(topic);
            self.text = None;
        }
    }

    /// Adds the table to those whose changes are streamed from PostgreSQL's write-ahead log.
    fn start_streaming(&mut self, table: Rc<ExactTable>) {
        for leaf in table.leaves.keys() {
            self.by_leaf.insert(*leaf, Rc::clone(&table));
            self.relations
                .entry(*leaf)
                .and_modify(|(_, places)| *places = None);
        }
        self.streamed.insert(table.topic.to_string(), table);
    }

    /// Stops emitting the write-ahead log's changes for the table that is captured into `topic`.
    fn stop_streaming(&mut self, topic: &str) {
        if let Some(table) = self.streamed.remove(topic) {
            self.by_leaf.retain(|_, own| !Rc::ptr_eq(own, &table));
        }
    }

    /// Numbers the change events that a poll returns, consecutively within each topic. Numbering
    /// them earlier would leave gaps, since events that are reread after a restart may still be
    /// dropped.
    pub(super) fn assign_sequence_numbers(&mut self, events: &mut Events) {
        self.announce_migrations(events, events.records.len());
        for record in &mut events.records {
            if let Some(entry) = self.stored.tables.get_mut(&*record.topic) {
                entry.last_number += 1;
                EventDetails::set_sequence_number(&mut record.value.value, entry.last_number);
                self.text = None;
            }
        }
    }

    /// Serialises the progress of copying the tables, to be saved in the next source offset. The
    /// replication stream must have delivered all transactions before `lsn`, since database
    /// snapshots that end by then are dropped as no longer needed.
    pub(super) fn prepare_offset(&mut self, lsn: u64) {
        for entry in self.stored.tables.values_mut() {
            if entry
                .snapshot
                .take_if(|snapshot| snapshot.end_lsn <= lsn)
                .is_some()
            {
                self.text = None;
            }

            if entry
                .earlier
                .take_if(|earlier| earlier.end_lsn <= lsn)
                .is_some()
            {
                self.text = None;
            }
        }
        self.text
            .get_or_insert_with(|| serde_json::to_string(&self.stored).unwrap_or_default());
    }

    /// Rereads the captured tables' definitions, and schedules each changed table to be copied to
    /// its topic again in full. Also adds new tables to the PostgreSQL publication.
    pub(super) fn check(&mut self, sql: &mut Connection, settings: &Settings) -> Result<()> {
        let started = Instant::now();
        let mut all = structure::read(sql, settings, &[])?;
        let published = publishing::update_publication(&all, sql, settings)?;
        if published.has_changed {
            all = structure::read(sql, settings, &[])?;
        }

        all.retain(|table| is_captured(table, settings));
        let of_others = tables_of_others(&all, settings);
        all.retain(|table| {
            !of_others.contains(&table.oid)
                || self
                    .stored
                    .tables
                    .contains_key(&event::topic(settings, table))
        });
        self.writers.update(&all, sql)?;

        let mut left_out = Vec::new();
        let was_stale = std::mem::take(&mut self.stale);
        self.structures.clear();
        for table in all {
            let topic = event::topic(settings, &table);
            let obstacle = publishing::uncapturable_reason(&table, settings);
            let awaits_owner = table.leaves().iter().any(|leaf| !leaf.is_owned)
                && !publishing::is_published(&table);
            let was_copied = self
                .stored
                .tables
                .get(&topic)
                .is_some_and(|entry| !entry.digest.is_empty());
            if was_copied && (obstacle.is_some() || awaits_owner) {
                self.stale
                    .insert(topic.clone(), was_stale.get(&topic) == Some(&true));
            }

            let obstacle = obstacle.or_else(|| published.failure(&table));
            left_out.extend(
                obstacle
                    .iter()
                    .map(|obstacle| format!("{}: {obstacle}", table.full_name())),
            );

            let is_ready = obstacle.is_none() && publishing::is_published(&table);
            if !is_ready
                || self.has_old_deletions(&topic, settings)
                || !self.try_adopt_structure(
                    &topic,
                    &table,
                    &published.empty_leaves,
                    sql,
                    settings,
                )?
            {
                self.schedule_copy(&topic);
            }
            self.structures.insert(topic, is_ready.then_some(table));
        }

        let gone = self
            .stored
            .tables
            .keys()
            .filter(|topic| !self.structures.contains_key(*topic));
        for topic in &Vec::from_iter(gone.cloned()) {
            self.schedule_copy(topic);
        }

        let text = format!(
            "These tables are not captured, and their copies may differ. {}",
            left_out.join(" ")
        );
        settings
            .context
            .warn("tables", (!left_out.is_empty()).then_some(text));
        settings.context.warn("writers", self.describe_wait());
        if self.streamed.len() == self.structures.values().flatten().count() {
            settings.context.warn(slot::LOSS_WARNING, None);
        }
        self.schedule_marks(settings);
        self.schedule = Schedule::after(started);
        Ok(())
    }

    /// Tells whether a table without a key is due to be copied for the rows that it has lost.
    fn has_old_deletions(&self, topic: &str, settings: &Settings) -> bool {
        let age_ms_max = settings.config.long(RECOPY_KEY);
        let entry = self.stored.tables.get(topic);
        let since_ms = entry.and_then(|entry| entry.first_deletion_ms);
        age_ms_max >= 0 && since_ms.is_some_and(|ms| now_nanos() / 1_000_000 - ms > age_ms_max)
    }

    /// Has a mark put behind deletions before compaction removes them. Its number tells a reader
    /// who comes later that events are missing, also if the table never changes again.
    fn schedule_marks(&mut self, settings: &Settings) {
        let recopy_ms = Some(settings.config.long(RECOPY_KEY)).filter(|ms| *ms >= 0);
        let delay_ms = recopy_ms.map_or(MARK_DELAY_MS, |ms| ms.min(MARK_DELAY_MS));
        let is_old = |ms: &mut i64| now_nanos() / 1_000_000 - *ms > delay_ms;
        for (topic, entry) in &mut self.stored.tables {
            if entry.unmarked_deletion_ms.take_if(is_old).is_some() {
                self.owed_marks.push(topic.clone());
            }
        }
    }

    /// Returns a status message if a table's snapshot is waiting for an open transaction in the
    /// source database.
    fn describe_wait(&self) -> Option<String> {
        let due = self
            .structures
            .iter()
            .filter(|(topic, _)| !self.streamed.contains_key(*topic));
        due.filter_map(|(_, table)| table.as_ref())
            .find_map(|table| {
                let xid = self.writers.open_transaction(table)?;
                Some(format!(
                    "The copy of {} waits for the open transaction {xid}.",
                    table.full_name()
                ))
            })
    }

    /// Advances the full copies of source tables by one step: begins a due copy, or reads the
    /// running copy's next row. Returns the bytes read, or `None` if there is no such work. Only
    /// after `None` may the caller read PostgreSQL's replication stream. Call this between the
    /// stream's transactions; `recent` holds the latest transaction ids.
    pub(super) fn step(
        &mut self,
        recent: &VecDeque<u32>,
        parts: &mut CopyContext<'_>,
    ) -> Option<usize> {
        for table in self
            .owed_marks
            .drain(..)
            .filter_map(|it| self.streamed.get(&it))
        {
            table.mark(MarkerKind::Position, None, parts.events);
        }
        if self
            .copy
            .as_mut()
            .is_some_and(|copy| copy.blocks_a_session(parts.sql).unwrap_or(false))
        {
            self.give_way(parts.settings);
        }

        let (topic, outcome) = match &mut self.copy {
            Some(copy) => match copy.next(parts.events) {
                Ok(Some(size)) => return Some(size),
                ended => (
                    copy.table.topic.to_string(),
                    ended.map(|_| self.finish_copy(parts)),
                ),
            },
            None => {
                for (topic, is_told) in self.stale.iter_mut().filter(|(_, is_told)| !**is_told) {
                    ExactTable::without_columns(topic, parts.settings).mark(
                        MarkerKind::Failed,
                        None,
                        parts.events,
                    );
                    *is_told = true;
                }
                let topic = self.next_due()?;
                let begun = self.begin_copy(&topic, recent, parts);
                (topic, begun)
            }
        };

        if let Err(error) = outcome {
            self.copy = None;
            self.handle_copy_failure(&topic, &error, parts);
        }
        Some(0)
    }

    /// Ends the running copy to release its lock, and lets it begin again after a pause.
    fn give_way(&mut self, settings: &Settings) {
        let Some(Copy {
            table, is_dry_run, ..
        }) = self.copy.take()
        else {
            return;
        };
        let retry = self.retries.entry(table.topic.to_string()).or_default();
        retry.not_before = Some(Instant::now() + RETRY.count_failure(&mut retry.interruptions));
        retry.needs_dry_run = is_dry_run;

        if retry.interruptions >= LASTING_FAILURES {
            let text = format!(
                "The copy into {} has given way {} times to sessions that needed the table's lock. It ends \
                 once no ALTER TABLE, TRUNCATE or LOCK interrupts it.",
                table.topic, retry.interruptions
            );
            settings.context.warn(&table.topic, text);
        }
    }

    /// Warns that copying a table's rows to `topic` has failed, and schedules a retry. For bad
    /// data, or a repeated error that is not transient, also writes a `Failed` event to tell the
    /// topic's consumers.
    fn handle_copy_failure(
        &mut self,
        topic: &str,
        error: &DatabaseError,
        parts: &mut CopyContext<'_>,
    ) {
        let retry = self.retries.entry(topic.to_owned()).or_default();
        retry.not_before = Some(Instant::now() + RETRY.count_failure(&mut retry.failures));
        if error.cause == Cause::Data
            || error.cause != Cause::Transient && retry.failures >= LASTING_FAILURES
        {
            retry.needs_dry_run = true;
            let table = ExactTable::without_columns(topic, parts.settings);
            table.mark(
                MarkerKind::Failed,
                Some(self.stored.signal_lsn),
                parts.events,
            );
        }
        let text = format!("The copy into {topic} has failed, and will begin again: {error}");
        parts.settings.context.warn(topic, text);
    }

    /// Picks the next captured table that needs all its rows copied to Kafka, and whose copy can
    /// start now. Returns that table's topic.
    fn next_due(&self) -> Option<String> {
        let is_ready = |table: &Option<Structure>| {
            table
                .as_ref()
                .is_some_and(|table| self.writers.is_ready_to_copy(table))
        };
        let is_next = |(topic, entry): &(&String, &Entry)| {
            entry
                .due
                .is_some_and(|revision| revision <= self.saved_revision)
                && self.structures.get(*topic).is_none_or(is_ready)
                && self
                    .retries
                    .get(*topic)
                    .is_none_or(|retry| Some(Instant::now()) >= retry.not_before)
        };
        self.has_pending_copies()
            .then(|| self.stored.tables.iter().find(is_next))?
            .map(|(topic, _)| topic.clone())
    }

    /// Starts copying a PostgreSQL table's rows to its `topic`, or schedules a retry if that is not
    /// possible yet. If the table is gone, writes an event that says so instead. The copy must
    /// include the `recent` transactions, which were already read from the replication stream.
    fn begin_copy(
        &mut self,
        topic: &str,
        recent: &VecDeque<u32>,
        parts: &mut CopyContext<'_>,
    ) -> crate::database::Result<()> {
        parts.events.source = SourceInfo {
            time: now_nanos() / 1000,
            ..SourceInfo::default()
        };
        let Some(Some(checked)) = self.structures.get(topic) else {
            ExactTable::without_columns(topic, parts.settings).mark(
                MarkerKind::Dropped,
                None,
                parts.events,
            );
            self.stored.tables.remove(topic);
            self.retries.remove(topic);
            self.text = None;
            parts.settings.context.warn(topic, None);
            return Ok(());
        };

        let retry = self.retries.entry(topic.to_owned()).or_default();
        let Some((mut copy, structure)) =
            Copy::begin(checked, recent, &self.writers, parts.settings)?
        else {
            retry.not_before = Some(Instant::now() + LOCK_RETRY);
            return Ok(());
        };

        if std::mem::take(&mut retry.needs_dry_run) {
            copy.is_dry_run = true;
            self.copy = Some(copy);
            return Ok(());
        }

        let entry = self.stored.tables.entry(topic.to_owned()).or_default();
        entry.digest = structure_digest(&structure, &BTreeSet::new());
        entry.rewrites = structure.rewrite_digests();
        entry.references = copy.table.references.digest();
        entry.shape = Some(Shape::new(&structure));
        entry.earlier = None;
        entry.first_deletion_ms = None;
        entry.record_key = Some(copy.table.record_key.clone());

        // Counting from the clock keeps a copy from reusing the numbers of an interrupted one.
        entry.last_number = parts.events.source.time;
        parts.events.source.lsn = copy.snapshot.end_lsn;
        copy.table.mark(MarkerKind::Begin, None, parts.events);
        self.copy = Some(copy);
        Ok(())
    }

    /// Completes the copy of a table's existing rows by emitting an `End` event. The table's
    /// changes are then streamed, unless the copy became outdated and must be redone. A dry run,
    /// which only tests whether a failed copy would now succeed, emits nothing.
    fn finish_copy(&mut self, parts: &mut CopyContext<'_>) {
        let Some(Copy {
            table,
            snapshot,
            is_outdated,
            is_dry_run: false,
            ..
        }) = self.copy.take()
        else {
            return;
        };

        table.mark(
            MarkerKind::End,
            (!is_outdated).then_some(self.stored.signal_lsn),
            parts.events,
        );
        self.retries.remove(&*table.topic);
        parts.settings.context.warn(&table.topic, None);
        parts.settings.context.count("table_copies", 1);

        if !is_outdated && let Some(entry) = self.stored.tables.get_mut(&*table.topic) {
            entry.due = None;
            entry.snapshot = Some(snapshot);
            self.text = None;
            self.start_streaming(Rc::new(table));
        }
    }

    /// Starts tracking the replication stream's next transaction, and records its commit LSN and
    /// time as the latest.
    pub(super) fn begin_transaction(&mut self, xid: u32, commit_lsn: u64, time: i64) {
        self.stored.history.last_commit = Some((commit_lsn, time));
        self.text = None;
        self.transaction = Transaction {
            xid,
            commit_lsn,
            changes: 0,
        };
    }

    /// Stores the table definition from a PostgreSQL `Relation` replication message. The table may
    /// have been altered, so the next periodic check of the captured tables is brought forward.
    pub(super) fn describe(&mut self, oid: u32, relation: Relation) {
        self.relations.insert(oid, (relation, None));
        self.schedule.expedite();
    }

    /// Finds the captured table to which a streamed row change applies. `leaf` is the OID of the
    /// PostgreSQL table or partition that changed. `None` means that the change should be skipped:
    /// the table awaits a snapshot, or its last snapshot already includes this transaction.
    fn table_for_change(&self, leaf: u32) -> Option<Rc<ExactTable>> {
        let table = self.by_leaf.get(&leaf)?;
        let Transaction {
            xid, commit_lsn, ..
        } = self.transaction;
        let snapshot = self.stored.tables.get(&*table.topic)?.snapshot.as_ref();
        snapshot
            .is_none_or(|snapshot| commit_lsn >= snapshot.end_lsn || !snapshot.sees(xid))
            .then(|| Rc::clone(table))
    }

    /// Emits the change events for a row of the PostgreSQL table or partition whose OID is `leaf`.
    /// An insert has no `old` row, and a delete no `new` row. If the row fits the table neither as
    /// it is known nor as the catalogue has it now, schedules a new copy instead.
    pub(super) fn emit_row_change(
        &mut self,
        leaf: u32,
        operation: &'static str,
        rows: [Option<&[Datum<'_>]>; 2],
        parts: &mut CopyContext<'_>,
    ) -> Result<()> {
        self.transaction.changes += 1;
        let Some(table) = self.table_for_change(leaf) else {
            return Ok(());
        };
        if operation != "c"
            && let Some(entry) = self.stored.tables.get_mut(&*table.topic)
        {
            let now_ms = || now_nanos() / 1_000_000;
            if table.key.is_empty() {
                entry.first_deletion_ms.get_or_insert_with(now_ms);
            } else if operation == "d" {
                entry.unmarked_deletion_ms.get_or_insert_with(now_ms);
            }
        }

        let mut emitted = self.try_emit(&table, leaf, operation, rows, parts);
        if matches!(emitted, Ok(false))
            && let Some(migrated) = self.follow_migration(&table, parts)?
        {
            emitted = self.try_emit(&migrated, leaf, operation, rows, parts);
        }

        match emitted {
            Ok(true) => {}
            Ok(false) => self.schedule_copy(&table.topic),
            Err(error) if error.cause == Cause::Data => {
                self.schedule_copy(&table.topic);
                self.handle_copy_failure(&table.topic, &error, parts);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Emits a row's change, or returns `false` if it does not fit `table`.
    fn try_emit(
        &mut self,
        table: &ExactTable,
        leaf: u32,
        operation: &'static str,
        [old, new]: [Option<&[Datum<'_>]>; 2],
        parts: &mut CopyContext<'_>,
    ) -> crate::database::Result<bool> {
        let Some((relation, places)) = self.relations.get_mut(&leaf) else {
            return Ok(false);
        };
        if places.is_none()
            && let Some(entry) = self.stored.tables.get(&*table.topic)
        {
            *places = entry.column_indexes(table, leaf, relation, self.transaction.commit_lsn);
        }

        let Some(places) = places else {
            return Ok(false);
        };
        table.emit_change(
            &Change {
                operation,
                old,
                new,
                places,
                transaction: self.transaction,
            },
            parts,
        )
    }

    /// Handles a `TRUNCATE` of the PostgreSQL tables or table partitions whose OIDs are in
    /// `leaves`. Emits a truncate event for each captured table that is now empty. If only some
    /// partitions of a table were truncated, no event can express that, so the table is scheduled
    /// to be copied again.
    pub(super) fn truncate(&mut self, leaves: &[u32], events: &mut Events) {
        self.transaction.changes += 1;
        let tables = leaves
            .iter()
            .filter_map(|leaf| self.table_for_change(*leaf));
        for (topic, table) in tables.map(|table| (table.topic.clone(), table)).into_map() {
            if table.leaves.keys().all(|leaf| leaves.contains(leaf)) {
                table.truncate(self.transaction, events);
            } else {
                self.schedule_copy(&topic);
            }
        }
    }

    /// Handles a signal to recheck the captured tables and copy some of them again, sent as a
    /// PostgreSQL logical decoding message. Other messages are ignored. To confirm the signal, each
    /// table's topic gets a marker event with its LSN, once the topic holds all earlier commits.
    pub(super) fn message(
        &mut self,
        prefix: &str,
        content: &[u8],
        parts: &mut CopyContext<'_>,
    ) -> Result<()> {
        if prefix != signal_prefix(parts.settings) {
            return Ok(());
        }
        let Ok(Signal { copy }) = serde_json::from_slice(content) else {
            return Ok(());
        };

        self.check(parts.sql, parts.settings)?;
        for retry in self.retries.values_mut() {
            retry.not_before = None;
        }
        for topic in copy {
            if self.stored.tables.contains_key(&topic) {
                self.schedule_copy(&topic);
            }
        }

        self.stored.signal_lsn = self.transaction.commit_lsn;
        self.text = None;
        for table in self.streamed.values() {
            table.mark(
                MarkerKind::Position,
                Some(self.stored.signal_lsn),
                parts.events,
            );
        }
        Ok(())
    }
}

/// Returns the prefix that marks a PostgreSQL logical decoding message as a signal to this
/// connector, such as a request to copy tables again. It includes the replication slot's name.
fn signal_prefix(settings: &Settings) -> String {
    format!("ottla.v1.{}", settings.config.string("slot.name"))
}

/// Returns whether the settings select this table and it is not a partition. A partition is
/// captured as a part of its table.
fn is_captured(table: &Structure, settings: &Settings) -> bool {
    table.parent.is_none() && settings.captures(&table.schema, &table.name)
}

/// Returns the OIDs of the selected `tables` that are left out in silence, unless they are included
/// by name: those that an administrator's publication lacks, and those of a schema in which the
/// user can publish none, such as a hosted service's own. Returns none if no table would remain.
fn tables_of_others(tables: &[Structure], settings: &Settings) -> BTreeSet<u32> {
    let may_alter = !settings.has_administrators_publication();
    let is_own = |table: &Structure| {
        table
            .leaves()
            .iter()
            .any(|leaf| leaf.membership.is_some() || may_alter && leaf.is_owned)
    };
    let own_schemas = tables
        .iter()
        .filter(|table| is_own(table))
        .map(|table| &table.schema)
        .into_set();
    if own_schemas.is_empty() || !settings.tables.included.is_empty() {
        return BTreeSet::new();
    }

    let is_of_others = |table: &&Structure| {
        if may_alter {
            !own_schemas.contains(&table.schema)
        } else {
            !is_own(table)
        }
    };
    tables
        .iter()
        .filter(is_of_others)
        .map(|table| table.oid)
        .into_set()
}

/// Returns a digest of a table's columns, types, key and partitions, which determine its rows and
/// change events. The partitions with OIDs in `without` are left out.
fn structure_digest(table: &Structure, without: &BTreeSet<u32>) -> String {
    let columns = table
        .columns
        .iter()
        .map(|column| (column.declaration(), &column.generated));
    let key = table.keys.first().map(|key| key.oid);
    digest(&(
        table.oid,
        Vec::from_iter(columns),
        &table.type_parts,
        leaf_versions(table, without),
        key,
    ))
}

/// Returns the OID of each table that holds rows, with the version of its entry in the publication.
fn leaf_versions<'a>(
    table: &'a Structure,
    without: &BTreeSet<u32>,
) -> Vec<(u32, Option<&'a String>)> {
    let leaves = table
        .leaves()
        .iter()
        .filter(|leaf| !without.contains(&leaf.oid));
    leaves
        .map(|leaf| {
            (
                leaf.oid,
                leaf.membership
                    .as_ref()
                    .map(|membership| &membership.version),
            )
        })
        .collect()
}

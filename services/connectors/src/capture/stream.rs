//! Reads the changes of a replication slot, and keeps the position up to date.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use ottla_connect_api::{Error, Result};
use postgres_protocol::escape::escape_identifier;

use super::changes::StreamContext;
use super::events::{SourceInfo, now_nanos};
use super::exact::CopyContext;
use super::offset::{Event, Position, Stage};
use super::pgoutput::{self, Datum, Frame, Message, Relation};
use super::settings::Settings;
use super::signals::Signal;
use super::slot;
use super::table::Table;
use super::truncates::Roots;
use crate::postgres::{Connection, unexpected_response};

/// The first release whose `pgoutput` sends logical messages.
pub(super) const MESSAGES_VERSION: u32 = 140_000;
/// PostgreSQL's errors for stored text that has no equivalent in UTF-8.
const UNTRANSLATABLE: [&str; 2] = ["22P05", "22021"];

/// A reader of the changes in a PostgreSQL logical replication slot. It tracks the table
/// definitions that the server has sent, and the LSNs received and confirmed.
pub(super) struct Stream {
    connection: Connection,
    /// The described tables by OID; `None` for a table that is not captured.
    tables: HashMap<u32, Option<Table>>,
    roots: Roots,
    signal_table: Option<u32>,
    /// The transaction that is arriving, and its last event.
    transaction: Option<(u32, Event)>,
    last_commit: Option<u64>,
    /// All transactions that committed before this have arrived.
    received: u64,
    confirmed: u64,
    status_due: Instant,
    status_interval: Duration,
    /// The LSN of a repeated snapshot, up to which changes are read first. The snapshot has no
    /// events for deleted rows, nor for the tables that it leaves out.
    until: Option<u64>,
}

impl Stream {
    /// Starts streaming changes from `position`, or from the replication slot's position if that is
    /// later. If `until` is given, the stream stops at that LSN so that a pending snapshot can run.
    pub(super) fn start(
        position: &Position,
        until: Option<u64>,
        settings: &Settings,
    ) -> Result<Self> {
        let config = &settings.config;
        let mut connection = slot::connect_for_replication(settings)?;
        let version = connection.version()?;

        // Replication commands have no backslash escapes.
        let publication = escape_identifier(config.string("publication.name")).replace('\'', "''");
        connection.start_replication(&format!(
            "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names '{publication}'{})",
            escape_identifier(config.string("slot.name")),
            pgoutput::lsn_text(position.resume_lsn().unwrap_or(0)),
            if version >= MESSAGES_VERSION { ", messages 'true'" } else { "" },
        ))?;
        Ok(Self {
            connection,
            tables: HashMap::new(),
            roots: Roots::new(),
            signal_table: None,
            transaction: None,
            last_commit: if position.stage != Stage::AfterSnapshot {
                position.resume_lsn()
            } else {
                None
            },
            received: 0,
            confirmed: 0,
            status_due: Instant::now(),
            status_interval: Duration::from_millis(config.long("status.update.interval.ms") as u64),
            until,
        })
    }

    /// Reports a saved LSN to the server, which may then discard the log before it. Also sends the
    /// periodic status update that keeps the connection alive.
    pub(super) fn confirm(&mut self, lsn: u64) -> Result<()> {
        if lsn > self.confirmed || Instant::now() >= self.status_due {
            self.confirmed = self.confirmed.max(lsn);
            self.send_status(true)?;
        }
        Ok(())
    }

    /// Sends PostgreSQL a standby status update with the received and confirmed LSNs, and schedules
    /// the next one.
    fn send_status(&mut self, wants_reply: bool) -> Result<()> {
        self.status_due = Instant::now() + self.status_interval;
        let status = pgoutput::encode_status_update(
            self.received,
            self.confirmed,
            now_nanos() / 1000,
            wants_reply,
        );
        Ok(self.connection.send_copy_data(&status)?)
    }

    /// Tells whether the replication stream has reached the LSN of a pending table snapshot, so
    /// that the snapshot can be read. Returns `false` if no snapshot is pending.
    pub(super) fn has_caught_up(&self) -> bool {
        self.until.is_some_and(|lsn| self.received >= lsn)
    }

    /// Handles one message of the replication stream, and returns its size. Between transactions,
    /// it may advance an incremental snapshot or a table copy instead. Returns `None` if the server
    /// sends nothing for `wait`.
    pub(super) fn step(
        &mut self,
        wait: Duration,
        reading: &mut StreamContext<'_>,
    ) -> Result<Option<usize>> {
        if self.transaction.is_none()
            && self.until.is_none()
            && let Some(size) = reading.incremental.step(
                self.received,
                reading.catalogue,
                reading.settings,
                reading.events,
            )?
        {
            // The reply says how far the stream is.
            return self.send_status(true).map(|()| Some(size));
        }

        let StreamContext {
            catalogue: sql,
            settings,
            events,
            incremental,
            copies,
            ..
        } = reading;

        if self.transaction.is_none()
            && let Some(copies) = copies
            && let Some(size) = copies.step(
                &incremental.recent,
                &mut CopyContext {
                    sql,
                    settings,
                    events,
                },
            )
        {
            return Ok(Some(size));
        }

        let next = self.connection.next_copy_data(wait).map_err(|error| {
            if let Some(copies) = copies.as_mut()
                && UNTRANSLATABLE.contains(&&*error.code)
            {
                copies.needs_new_slot = true;
                let text = "A change had text that cannot be converted to UTF-8. \
                            Each such change has all tables copied again.";
                settings.context.warn("encoding", text.to_owned());
                return Error::retriable(text);
            }

            // Once a frame has come, the fault is the connection's, not the slot's.
            let is_refused = self.received == 0;
            let error = Error::from(error.within("Cannot read the replication slot"));
            if is_refused {
                error.with_key("slot.name")
            } else {
                error
            }
        })?;

        let Some(bytes) = next else { return Ok(None) };
        match pgoutput::parse(&bytes).ok_or_else(unexpected_response)? {
            Frame::Data(lsn, message) if reading.copies.is_some() => {
                self.handle_with_copies(lsn, message, reading)?;
            }
            Frame::Data(lsn, message) => self.handle(lsn, message, reading)?,
            Frame::Keepalive { sent, wants_reply } => {
                if self.transaction.is_none() {
                    self.advance(sent, reading.position);
                }
                if wants_reply {
                    self.send_status(false)?;
                }
            }
        }
        Ok(Some(bytes.len()))
    }

    /// Records that all transactions committed before `lsn` have arrived. Also moves the
    /// connector's resume point `position` to `lsn`, unless a table snapshot is pending. Progress
    /// within a partly read transaction is kept, since that transaction commits after `lsn`.
    fn advance(&mut self, lsn: u64, position: &mut Position) {
        self.received = self.received.max(lsn);
        if self.until.is_none() && lsn > position.lsn {
            position.lsn = lsn;
            if position.stage == Stage::AfterSnapshot {
                position.stage = Stage::BetweenTransactions;
            }
        }
    }

    /// Processes one pgoutput message of the replication stream, received at `lsn`, and adds any
    /// resulting change events to `reading`.
    fn handle(
        &mut self,
        lsn: u64,
        message: Message<'_>,
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        match message {
            Message::Begin {
                commit_lsn,
                time,
                xid,
            } => {
                self.received = self.received.max(commit_lsn);
                reading.history.last_commit = Some((commit_lsn, time));
                reading.events.source = SourceInfo {
                    time,
                    xid: Some(xid.into()),
                    lsn,
                    last_commit: self.last_commit,
                    origin: None,
                };
                reading
                    .incremental
                    .note_transaction(xid, reading.catalogue)?;
                self.transaction = Some((xid, Event { lsn, number: 0 }));

                let length = reading.events.records.len();
                if !self.has_caught_up() {
                    reading.events.begin();
                }
                self.finish_event("BEGIN", length, reading)
            }
            Message::Commit { end_lsn } => {
                reading.events.source.lsn = end_lsn;
                reading.events.commit();
                self.end_transaction(end_lsn, reading);
                Ok(())
            }
            Message::Origin { lsn, name } => {
                reading.events.source.origin = Some((name.into(), lsn));
                Ok(())
            }
            Message::Type => Ok(()),
            Message::Relation(oid, relation) => self.handle_relation(oid, relation, reading),
            Message::Insert { relation, new } => {
                self.refresh_table_schema(relation, &new, reading)?;
                self.handle_change(lsn, "INSERT", relation, reading, |table, reading| {
                    reading.remove_buffered_row("c", table, &new);
                    reading.events.insert(table, &new)
                })?;

                if self.signal_table == Some(relation) {
                    let text = |index: usize| {
                        new.get(index)
                            .and_then(|datum| datum.text())
                            .unwrap_or_default()
                    };
                    reading.incremental.handle_signal(
                        Signal::from_row(text(1), text(2)),
                        reading.catalogue,
                        reading.settings,
                    )?;
                }
                Ok(())
            }
            Message::Update { relation, old, new } => {
                self.refresh_table_schema(relation, &new, reading)?;
                self.handle_change(lsn, "UPDATE", relation, reading, |table, reading| {
                    reading.update(table, old.as_deref(), new)
                })
            }
            Message::Delete { relation, old } => {
                self.handle_change(lsn, "DELETE", relation, reading, |table, reading| {
                    reading.remove_buffered_row("d", table, &old);
                    reading.events.delete(table, &old)
                })
            }
            Message::Truncate { relations } => self.handle_truncate(lsn, &relations, reading),
            Message::Logical {
                is_transactional,
                prefix,
                content,
            } => self.handle_logical_message(lsn, is_transactional, prefix, content, reading),
        }
    }

    /// Converts a PostgreSQL logical replication message to change events when `ottla.exact.copies`
    /// is on. In that mode the events let a sink keep a table identical to its source table.
    fn handle_with_copies(
        &mut self,
        lsn: u64,
        message: Message<'_>,
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        let length = reading.events.records.len();
        let is_event = matches!(
            message,
            Message::Insert { .. }
                | Message::Update { .. }
                | Message::Delete { .. }
                | Message::Truncate { .. }
                | Message::Logical {
                    is_transactional: true,
                    ..
                }
        );
        if is_event {
            self.begin_event(lsn, reading);
        }

        let Some((copies, mut parts)) = reading.exact_copies() else {
            return Ok(());
        };
        let (kind, written) = match message {
            Message::Insert { relation, new } => (
                "INSERT",
                copies.emit_row_change(relation, "c", [None, Some(&new)], &mut parts),
            ),
            Message::Update { relation, old, new } => (
                "UPDATE",
                copies.emit_row_change(relation, "u", [old.as_deref(), Some(&new)], &mut parts),
            ),
            Message::Delete { relation, old } => (
                "DELETE",
                copies.emit_row_change(relation, "d", [Some(&old), None], &mut parts),
            ),
            Message::Truncate { relations } => {
                copies.truncate(&relations, parts.events);
                ("TRUNCATE", Ok(()))
            }
            Message::Logical {
                is_transactional: true,
                prefix,
                content,
            } => ("MESSAGE", copies.message(prefix, content, &mut parts)),
            Message::Logical { .. } => return Ok(()),
            Message::Relation(oid, relation) => {
                copies.describe(oid, relation);
                return Ok(());
            }
            Message::Begin {
                commit_lsn,
                xid,
                time,
            } => {
                copies.begin_transaction(xid, commit_lsn, time);
                return self.handle(lsn, message, reading);
            }
            Message::Commit { .. } | Message::Origin { .. } | Message::Type => {
                return self.handle(lsn, message, reading);
            }
        };

        written?;
        self.finish_event(kind, length, reading)?;
        // A mark comes before the event's rows, and stays even if those are dropped as repeated.
        if let Some(copies) = &mut reading.copies {
            copies.announce_migrations(reading.events, length);
        }
        Ok(())
    }

    /// Ends the current transaction at the LSN of its commit.
    fn end_transaction(&mut self, lsn: u64, reading: &mut StreamContext<'_>) {
        self.transaction = None;
        self.last_commit = Some(lsn);
        self.advance(lsn, reading.position);
        if self.until.is_none() {
            let SourceInfo { xid, time, .. } = reading.events.source;
            *reading.position = Position {
                stage: Stage::BetweenTransactions,
                xid,
                time,
                ..*reading.position
            };
        }
    }

    /// Handles a `Relation` message: stores the table's description, or notes that it is not
    /// captured.
    fn handle_relation(
        &mut self,
        oid: u32,
        mut relation: Relation,
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        let settings = reading.settings;
        if settings.is_signal_table(&relation.schema, &relation.name) {
            self.signal_table = Some(oid);
        }
        self.tables.insert(oid, None);
        self.roots.remove(&oid);

        if !settings.captures(&relation.schema, &relation.name) {
            // The changes of a partition are those of the captured table that it belongs to.
            let Some(root) = reading.nearest_captured_table(oid)? else {
                return Ok(());
            };
            relation.schema.clone_from(&root.schema);
            relation.name.clone_from(&root.name);
            self.roots.insert(oid, root);
        }

        reading.migrations.schedule.expedite();
        reading.incremental.discard();
        self.tables
            .insert(oid, Some(reading.build_table(oid, relation, &[])?));
        Ok(())
    }

    /// Rebuilds the cached schema of the table `oid` if the replicated row `tuple` does not fit it.
    /// For example, the row may use a new enum label, which PostgreSQL does not announce.
    fn refresh_table_schema(
        &mut self,
        oid: u32,
        tuple: &[Datum<'_>],
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        if let Some(Some(table)) = self.tables.get_mut(&oid)
            && table.is_outdated_by(tuple)
        {
            *table = reading.build_table(oid, table.relation.clone(), tuple)?;
        }
        Ok(())
    }

    /// Handles a `TRUNCATE` of the tables with these OIDs, each as a change of its own.
    fn handle_truncate(
        &mut self,
        lsn: u64,
        relations: &[u32],
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        for relation in relations {
            self.begin_event(lsn, reading);
            let length = reading.events.records.len();
            if let Some(table) = self.tables.get(relation).ok_or_else(unexpected_response)? {
                reading.truncate(table, relations, &self.roots)?;
            }
            self.finish_event("TRUNCATE", length, reading)?;
        }
        Ok(())
    }

    /// Handles a message written by `pg_logical_emit_message`. Emits a change event for it if its
    /// prefix passes the configured filter.
    fn handle_logical_message(
        &mut self,
        lsn: u64,
        is_transactional: bool,
        prefix: &str,
        content: &[u8],
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        let length = reading.events.records.len();
        if is_transactional {
            self.begin_event(lsn, reading);
        } else {
            reading.events.source = SourceInfo {
                time: now_nanos() / 1000,
                lsn,
                last_commit: Some(lsn),
                ..SourceInfo::default()
            };
        }

        if reading.settings.messages.accepts(prefix) {
            reading.events.message(prefix, content);
        }
        if is_transactional {
            return self.finish_event("MESSAGE", length, reading);
        }
        self.advance(lsn, reading.position);
        Ok(())
    }

    /// Handles a change event of the replication stream for the table whose OID is `relation`, and
    /// counts it in the current transaction. If that table is captured, calls `write` to produce
    /// the event's records.
    fn handle_change(
        &mut self,
        lsn: u64,
        kind: &'static str,
        relation: u32,
        reading: &mut StreamContext<'_>,
        write: impl FnOnce(&Table, &mut StreamContext<'_>) -> Result<()>,
    ) -> Result<()> {
        self.begin_event(lsn, reading);
        let length = reading.events.records.len();
        if let Some(table) = self.tables.get(&relation).ok_or_else(unexpected_response)? {
            write(table, reading)?;
        }
        self.finish_event(kind, length, reading)
    }

    /// Records the position of the next change event in PostgreSQL's replication stream. Several
    /// events of a transaction can have the same `lsn`, so those are numbered from 1 to tell them
    /// apart.
    fn begin_event(&mut self, lsn: u64, reading: &mut StreamContext<'_>) {
        reading.events.source.lsn = lsn;
        if let Some((_, event)) = &mut self.transaction {
            *event = Event {
                lsn,
                number: if event.lsn == lsn {
                    event.number + 1
                } else {
                    1
                },
            };
        }
    }

    /// Advances the replication stream's position past the current change event, or discards the
    /// event's records if it is a replay after a restart. `length` is the record buffer's length
    /// before the event. Replayed events are processed only to keep the transaction's event counts
    /// right.
    fn finish_event(
        &self,
        kind: &'static str,
        length: usize,
        reading: &mut StreamContext<'_>,
    ) -> Result<()> {
        let (xid, event) = self.transaction.ok_or_else(unexpected_response)?;
        if reading.position.has_read(xid, event) {
            reading.events.records.truncate(length);
        } else if self.until.is_none() && reading.events.records.len() > length {
            let stage = Stage::InTransaction(event, kind);
            let time = reading.events.source.time;
            *reading.position = Position {
                stage,
                xid: Some(xid.into()),
                time,
                ..*reading.position
            };
        }
        Ok(())
    }
}

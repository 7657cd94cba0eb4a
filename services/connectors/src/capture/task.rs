//! The task of change capture: a snapshot if one is owed, and then the stream.

use std::mem;
use std::time::{Duration, Instant};

use ottla_connect_api::{Context, Error, Result, SourceOffset, SourceRecord, SourceTask, json};

use super::changes::StreamContext;
use super::events::{Events, now_nanos};
use super::exact::{self, ExactCopies};
use super::history::{self, History};
use super::incremental::{IncrementalSnapshots, OFFSET_FIELD, Progress};
use super::migrations::{self, DdlWatcher};
use super::offset::{Position, Stage};
use super::signals::SignalTopic;

use super::settings::Settings;
use super::snapshot::Snapshot;
use super::stream::Stream;
use super::{catalogue, pgoutput, publication, slot};
use crate::database::{self, POLL_BYTES_MAX};
use crate::postgres::Connection;

/// The longest that a poll takes while the server is silent, or sends nothing that is captured.
const POLL_WAIT: Duration = Duration::from_millis(100);
/// A poll that has records ends when the server is silent for this long.
const LINGER: Duration = Duration::from_millis(2);
/// The minimum interval between offsets that are saved without a record.
const IDLE_OFFSET_INTERVAL: Duration = Duration::from_secs(1);
/// After this many lost connections in a row the task fails, so that its status shows why.
const RECONNECTS_MAX: u32 = 3;
/// How often the publication is compared with the tables, and the slot with the log.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The source task that snapshots PostgreSQL tables and then streams their changes.
pub(super) struct CaptureTask {
    settings: Settings,
    events: Events,
    /// The position of the last record in `events`, or a later one.
    position: Position,
    /// The last offset that was given to the worker, and when.
    offered: (Position, Progress, Instant),
    /// The state of the tables in that offset.
    offered_tables: Option<String>,
    incremental: IncrementalSnapshots,
    migrations: DdlWatcher,
    history: History,
    /// Set only with `ottla.exact.copies`. It replaces the two above, and the initial snapshot.
    copies: Option<ExactCopies>,
    signals: Option<SignalTopic>,
    check_due: Instant,
    /// The stream was closed during a pause.
    was_paused: bool,
    has_connected: bool,
    /// The LSN of the last offset that the worker has saved.
    saved: u64,
    owes_snapshot: bool,
    /// None after a lost connection.
    session: Option<Session>,
    reconnects: u32,
    heartbeat_due: Instant,
}

/// The capture task's PostgreSQL connections: one for SQL queries, and optionally one each for a
/// table snapshot and the replication stream. If both are open, the stream catches up before the
/// snapshot is read.
struct Session {
    sql: Connection,
    snapshot: Option<Snapshot>,
    stream: Option<Stream>,
}

impl CaptureTask {
    /// Starts a task that captures PostgreSQL's changes, resuming from its stored source offset if
    /// it has one.
    pub(super) fn start(settings: Settings, context: &Context) -> Result<Self> {
        settings.warn_of_ignored_keys();
        let offset = context.offset(&partition(&settings));
        let field = |name| {
            offset
                .as_ref()
                .and_then(|offset| offset.get(name)?.as_str())
        };
        let damaged = |name| {
            move |error| Error::record(format!("The stored offset's {name} is damaged: {error}"))
        };
        let progress = field(OFFSET_FIELD).map(serde_json::from_str).transpose();
        let progress: Progress = progress.map_err(damaged(OFFSET_FIELD))?.unwrap_or_default();
        let migrations = DdlWatcher::new(field(migrations::OFFSET_FIELD))
            .map_err(damaged(migrations::OFFSET_FIELD))?;
        let history = field(history::OFFSET_FIELD)
            .map(serde_json::from_str)
            .transpose();
        let history: History = history
            .map_err(damaged(history::OFFSET_FIELD))?
            .unwrap_or_default();
        let copies = settings
            .is_exact()
            .then(|| ExactCopies::new(field(exact::OFFSET_FIELD), &settings))
            .transpose();

        let copies = copies.map_err(damaged(exact::OFFSET_FIELD))?;
        let stored = offset.as_ref().map(Position::from_offset);
        let position = stored.unwrap_or(Some(Position::default()));
        let position = position
            .ok_or_else(|| Error::setting("topic.prefix", "The stored offset has no lsn."))?;
        let owes_snapshot = match settings.config.string("snapshot.mode") {
            "always" => true,
            "no_data" | "never" => false,
            _ => position.resume_lsn().is_none(),
        };
        let mut task = Self {
            events: Events::new(&settings),
            signals: SignalTopic::open(&settings, progress.next_signal)?,
            incremental: IncrementalSnapshots::new(progress.clone()),
            offered_tables: None,
            migrations,
            history,
            copies,
            check_due: Instant::now(),
            was_paused: false,
            has_connected: false,
            settings,

            position,
            offered: (position, progress, Instant::now()),
            saved: position.resume_lsn().unwrap_or(0),
            owes_snapshot,
            session: None,
            reconnects: 0,
            heartbeat_due: Instant::now(),
        };
        task.session = Some(task.connect()?);
        Ok(task)
    }

    /// Connects to PostgreSQL, and prepares the publication and the replication slot. Starts the
    /// snapshot and the replication stream, each only if needed.
    fn connect(&mut self) -> Result<Session> {
        let mut sql = slot::connect(&self.settings)?;
        if self
            .settings
            .config
            .optional("heartbeat.action.query")
            .is_some()
        {
            sql.refuse_open_schemas()
                .map_err(|error| Error::from(error).with_key("heartbeat.action.query"))?;
        }

        // Exact copies search only `pg_catalog`.
        if !mem::replace(&mut self.has_connected, true) && self.copies.is_none() {
            sql.warn_of_open_schemas()?;
        }
        if !self.settings.streams() {
            let snapshot = self
                .owes_snapshot
                .then(|| Snapshot::begin(&mut sql, None, &self.settings))
                .transpose()?;
            return Ok(Session {
                sql,
                snapshot,
                stream: None,
            });
        }

        slot::check_server(&mut sql, &self.settings)?;
        match &mut self.copies {
            Some(copies) => copies.prepare_publication(&mut sql, &self.settings)?,
            None => publication::prepare(&mut sql, &self.settings)?,
        }

        if self
            .copies
            .as_mut()
            .is_some_and(|copies| mem::take(&mut copies.needs_new_slot))
        {
            slot::remove(&self.settings)?;
        }

        let confirmed = self.usable_slot(&mut sql)?;
        if self.owes_snapshot || confirmed.is_none() {
            // The old offset may be that of another server, and lie in this one's future.
            self.saved = 0;
            self.history.reset_restore_detection();
        }

        if self.history.lacks_deletes && self.copies.is_none() {
            let text = "A snapshot has replaced lost changes, so copies may keep rows that the source lacks. \
                        Empty the topics and their copies, and delete the connector's offsets.";
            self.settings.context.warn("lost deletes", text.to_owned());
        }

        let settings = &self.settings;
        self.incremental.discard();
        self.incremental.update_warning(settings);
        if let Some(copies) = &mut self.copies {
            copies.abandon_copy();
            if mem::take(&mut self.owes_snapshot) || confirmed.is_none() {
                copies.schedule_all_copies();
                self.incremental.recent.clear();
                self.position = Position::default();
            }
        }

        if self.owes_snapshot {
            let point = slot::create(confirmed.is_some(), settings)?;
            self.history.note_stream_start(point.lsn, &mut sql)?;
            let snapshot = Snapshot::begin(&mut sql, Some(&point), settings)?;
            self.migrations.reset_baseline(&mut sql, settings)?;
            self.position = snapshot.position;

            let stream = confirmed
                .map(|_| Stream::start(&self.position, Some(point.lsn), settings))
                .transpose()?;
            return Ok(Session {
                sql,
                snapshot: Some(snapshot),
                stream,
            });
        }

        if confirmed.is_none() || self.position.resume_lsn().is_none() {
            let lsn = confirmed
                .map_or_else(|| slot::create(false, settings).map(|point| point.lsn), Ok)?;
            self.position = Position {
                lsn,
                stage: Stage::BetweenTransactions,
                xid: None,
                time: now_nanos() / 1000,
            };
        }

        match &mut self.copies {
            Some(copies) => {
                copies.note_stream_start(self.position.lsn, &mut sql)?;
                copies.check(&mut sql, settings)?;
            }
            None => {
                self.history
                    .note_stream_start(self.position.lsn, &mut sql)?;
                self.incremental.note_earlier_transactions(&mut sql)?;
            }
        }

        Ok(Session {
            sql,
            snapshot: None,
            stream: Some(Stream::start(&self.position, None, settings)?),
        })
    }

    /// Returns the replication slot's confirmed LSN, or `None` if a new slot must be created. Fails
    /// if the slot no longer has the changes after the saved offset, unless the settings allow a
    /// new snapshot or accept the loss.
    fn usable_slot(&mut self, sql: &mut Connection) -> Result<Option<u64>> {
        let Settings {
            config, context, ..
        } = &self.settings;
        let found = slot::find(sql, &self.settings)?;
        let name = config.string("slot.name");
        let end = catalogue::log_end(sql)?;
        let confirmed = found
            .as_ref()
            .filter(|slot| !slot.is_lost && slot.confirmed <= end)
            .map(|slot| slot.confirmed);

        // Debezium confirms single events, and its driver may confirm more than any offset has.
        let read = self.position.resume_lsn().map(|lsn| {
            if let Stage::InTransaction(event, _) = self.position.stage {
                lsn.max(event.lsn)
            } else {
                lsn
            }
        });
        let trusts_slot = config.string("offset.mismatch.strategy") != "trust_offset"
            || config.string("lsn.flush.mode") == "connector_and_driver";

        if let Some(lsn) =
            read.filter(|lsn| *lsn > end || confirmed.is_none_or(|confirmed| confirmed > *lsn))
        {
            let is_ahead = lsn <= end && confirmed.is_some();
            let text = pgoutput::lsn_text(lsn);
            let loss = if lsn > end {
                format!("The offset {text} lies beyond the server's log, as after a restore.")
            } else {
                format!("The slot {name} no longer has the changes from {text} on.")
            };
            let is_exact = self.copies.is_some();
            let is_accepted = is_ahead && trusts_slot && !is_exact;
            self.owes_snapshot |=
                is_exact || !is_accepted && config.string("snapshot.mode") == "when_needed";

            if !(self.owes_snapshot
                || is_accepted
                || confirmed.is_none() && config.boolean("slot.drop.on.stop"))
            {
                let other = if is_ahead {
                    " offset.mismatch.strategy=trust_slot goes on without them."
                } else {
                    ""
                };
                let advice = "Delete the connector's offsets, or let snapshot.mode=when_needed read the tables again.";
                return Err(Error::setting(
                    "snapshot.mode",
                    format!("{loss} {advice}{other}"),
                ));
            }

            let missing = if is_exact {
                "All tables are copied again."
            } else if self.owes_snapshot {
                "The new snapshot has no events for deleted rows."
            } else {
                "Changes may be missing."
            };
            context.warn(slot::LOSS_WARNING, format!("{loss} {missing}"));
            self.history.lacks_deletes |= self.owes_snapshot;
        }

        // Only the slot had the deletes of the rows that an interrupted snapshot has emitted.
        self.history.lacks_deletes |=
            self.owes_snapshot && confirmed.is_none() && self.position.stage == Stage::InSnapshot;
        // With `always` a snapshot is owed anyway, but a restore still needs its warning.
        let needs_check = !self.owes_snapshot
            || self.copies.is_none() && read.is_some() && !self.history.lacks_deletes;
        if needs_check && let Some(confirmed) = confirmed {
            self.check_history(confirmed, sql)?;
        }
        if found.is_some() && confirmed.is_none() {
            slot::remove(&self.settings)?;
        }
        Ok(confirmed)
    }

    /// Checks whether the database was restored from a backup that kept the replication slot. If
    /// so, schedules a new snapshot, or fails if the settings allow none. `confirmed` is the slot's
    /// confirmed LSN.
    fn check_history(&mut self, confirmed: u64, sql: &mut Connection) -> Result<()> {
        let history = self
            .copies
            .as_ref()
            .map_or(&self.history, ExactCopies::history);
        if !history.has_diverged(confirmed, self.position.lsn, sql, &self.settings)? {
            return Ok(());
        }

        self.owes_snapshot = self.copies.is_some()
            || matches!(
                self.settings.config.string("snapshot.mode"),
                "when_needed" | "always"
            );

        let outcome = if self.copies.is_some() {
            "All tables are copied again."
        } else if self.owes_snapshot {
            "The new snapshot has no events for the rows that the restore has removed."
        } else {
            return Err(Error::setting(
                "snapshot.mode",
                "The server's log has changed, as after a restore, and no event can take back the changes \
                 that it has undone. Empty the topics and their copies, and delete the connector's offsets.",
            ));
        };
        let text = format!("The server's log has changed, as after a restore. {outcome}");
        self.settings.context.warn(slot::LOSS_WARNING, text);
        self.history.lacks_deletes = true;
        Ok(())
    }

    /// Does the periodic work besides streaming: handles signals from Kafka, checks the tables for
    /// migrations, and updates the warnings and the slot's lag.
    fn run_periodic_checks(&mut self, sql: &mut Connection) -> Result<()> {
        for (offset, signal) in self
            .signals
            .iter_mut()
            .flat_map(|topic| topic.poll(&self.settings))
        {
            // A new task reads the signal again.
            self.incremental
                .handle_signal(signal, sql, &self.settings)
                .map_err(database::escalate_to_restart)?;
            self.incremental.progress.next_signal = Some(offset + 1);
        }

        for table in self.incremental.completed.drain(..) {
            self.migrations.clear_warning(&table);
        }
        match &mut self.copies {
            Some(copies) if copies.schedule.is_due() => copies.check(sql, &self.settings)?,
            None if self.migrations.schedule.is_due() => {
                self.migrations.check(sql, &self.settings)?;
            }
            _ => {}
        }

        if Instant::now() >= self.check_due {
            if self.copies.is_none() {
                publication::warn_of_mismatches(sql, &self.settings)?;
            }
            measure_lag(sql, &self.settings)?;
            self.check_due = Instant::now() + CHECK_INTERVAL;
        }
        Ok(())
    }

    /// Reads snapshot rows or streamed changes into the task's event buffer, up to the limits of
    /// one poll.
    fn read(&mut self, session: &mut Session) -> Result<()> {
        let started = Instant::now();
        let records_max = self.settings.config.int("max.batch.size") as usize;
        if let Some(stream) = &mut session.stream {
            stream.confirm(lsn_to_confirm(&self.settings, self.saved))?;
        }
        if session.snapshot.is_none() && self.settings.streams() {
            self.run_periodic_checks(&mut session.sql)?;
        }

        if let Some(copies) = self
            .copies
            .as_mut()
            .filter(|copies| copies.need_stream_from(self.position.lsn))
        {
            session.stream = None;
            slot::await_release(&mut session.sql, &self.settings)?;
            session.stream = Some(Stream::start(&self.position, None, &self.settings)?);
            copies.note_stream_start(self.position.lsn, &mut session.sql)?;
        }

        let mut bytes = 0;
        while self.events.records.len() < records_max
            && bytes < POLL_BYTES_MAX
            && started.elapsed() < POLL_WAIT
        {
            let Some(size) = self.step(session)? else {
                break;
            };
            bytes += size;
            // A snapshot begins anew on each connection, so only the stream makes headway.
            if session.snapshot.is_none() {
                self.reconnects = 0;
            }
        }

        let interval =
            Duration::from_millis(self.settings.config.long("heartbeat.interval.ms") as u64);
        if !interval.is_zero()
            && session.snapshot.is_none()
            && self.settings.streams()
            && Instant::now() >= self.heartbeat_due
        {
            if let Some(sql) = self.settings.config.optional("heartbeat.action.query") {
                session
                    .sql
                    .command(sql)
                    .map_err(|error| Error::from(error).with_key("heartbeat.action.query"))?;
            }
            self.events.heartbeat();
            self.heartbeat_due = Instant::now() + interval;
        }
        Ok(())
    }

    /// Reads one snapshot row or replication frame, and returns its size in bytes, or `None` if
    /// none is available.
    fn step(&mut self, session: &mut Session) -> Result<Option<usize>> {
        let Self {
            settings,
            events,
            position,
            incremental,
            migrations,
            history,
            copies,
            ..
        } = self;

        if let Some(stream) = session
            .stream
            .as_mut()
            .filter(|stream| !stream.has_caught_up())
        {
            let wait = if events.records.is_empty() {
                POLL_WAIT
            } else {
                LINGER
            };
            let catalogue = &mut session.sql;
            let copies = copies.as_mut();
            return stream.step(
                wait,
                &mut StreamContext {
                    catalogue,
                    settings,
                    events,
                    position,
                    incremental,
                    migrations,
                    history,
                    copies,
                },
            );
        }

        session.stream = None;
        let Some(snapshot) = &mut session.snapshot else {
            return Ok(None);
        };
        if let Some(size) = snapshot.step(&mut session.sql, settings, events)? {
            return Ok(Some(size));
        }

        self.position = Position {
            stage: Stage::AfterSnapshot,
            ..snapshot.position
        };
        session.snapshot = None;
        self.owes_snapshot = false;
        if self.settings.streams() {
            session.stream = Some(Stream::start(&self.position, None, &self.settings)?);
        }
        Ok(None)
    }
}

impl SourceTask for CaptureTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        self.session.take_if(|_| mem::take(&mut self.was_paused));
        let read = self
            .session
            .take()
            .map_or_else(|| self.connect(), Ok)
            .and_then(|mut session| {
                self.read(&mut session)?;
                Ok(session)
            });
        self.session = Some(read.map_err(|error| {
            self.reconnects += 1;
            if self.reconnects > RECONNECTS_MAX {
                database::escalate_to_restart(error)
            } else {
                error
            }
        })?);

        if let Some(copies) = &mut self.copies {
            copies.assign_sequence_numbers(&mut self.events);
        }

        let mut records: Vec<_> = mem::take(&mut self.events.records)
            .into_iter()
            .map(|record| SourceRecord::new(record, None))
            .collect();
        let progress = &self.incremental.progress;
        let (field, tables) = match &mut self.copies {
            Some(copies) => {
                copies.prepare_offset(self.position.lsn);
                (exact::OFFSET_FIELD, &copies.text)
            }
            None => (migrations::OFFSET_FIELD, &self.migrations.text),
        };
        let is_due = *progress != self.offered.1
            || *tables != self.offered_tables && self.position.resume_lsn().is_some()
            || self.position != self.offered.0 && self.offered.2.elapsed() >= IDLE_OFFSET_INTERVAL;

        if is_due || !records.is_empty() {
            let mut offset = self.position.offset();
            if *progress != Progress::default() {
                offset[OFFSET_FIELD] = json!(progress).to_string().into();
            }
            if let Some(tables) = tables {
                offset[field] = tables.as_str().into();
            }
            if field != exact::OFFSET_FIELD {
                offset[history::OFFSET_FIELD] = json!(&self.history).to_string().into();
            }

            self.offered_tables.clone_from(tables);
            let offset = SourceOffset::new(partition(&self.settings), offset);
            match records.last_mut() {
                Some(last) => last.source_offset = Some(offset),
                None => self.settings.context.save_offset(offset),
            }
            self.offered = (self.position, progress.clone(), Instant::now());
        }
        Ok(records)
    }

    fn idle(&self) -> Duration {
        if self.settings.streams() || self.owes_snapshot {
            Duration::ZERO
        } else {
            POLL_WAIT
        }
    }

    /// A server that shuts down waits for its streams, so one that is not read is closed.
    fn while_paused(&mut self) -> bool {
        let Some(session) = self
            .session
            .as_mut()
            .filter(|session| session.snapshot.is_none())
        else {
            return false;
        };
        session.stream = None;
        self.was_paused = true;
        self.copies.iter_mut().for_each(ExactCopies::abandon_copy);
        measure_lag(&mut session.sql, &self.settings).is_ok()
    }

    fn committed(&mut self, offsets: &[SourceOffset]) -> Result<()> {
        let lsns = offsets
            .iter()
            .filter_map(|saved| Position::from_offset(saved.offset.as_ref()?)?.resume_lsn());
        self.saved = lsns.fold(self.saved, u64::max);
        let mut texts = offsets
            .iter()
            .filter_map(|saved| saved.offset.as_ref()?.get(exact::OFFSET_FIELD)?.as_str());
        if let Some((copies, text)) = self.copies.as_mut().zip(texts.next_back()) {
            copies.note_saved(text);
        }

        let stream = self
            .session
            .as_mut()
            .and_then(|session| session.stream.as_mut());
        // The next poll notices a lost connection, and confirms on a new one.
        let _ = stream.map(|stream| stream.confirm(lsn_to_confirm(&self.settings, self.saved)));
        Ok(())
    }
}

impl Drop for CaptureTask {
    fn drop(&mut self) {
        // A task that has failed is started again, and needs its slot.
        if self.session.take().is_some()
            && self.settings.config.boolean("slot.drop.on.stop")
            && let Err(error) = slot::remove(&self.settings)
        {
            tracing::warn!("the replication slot was not dropped: {error}");
        }
    }
}

/// Reports to the worker by how many bytes the replication slot's confirmed LSN is behind the end
/// of the write-ahead log. An invalidated slot keeps no log, and gets a warning instead.
fn measure_lag(sql: &mut Connection, settings: &Settings) -> Result<()> {
    let slot = slot::find(sql, settings)?;
    let end = catalogue::log_end(sql)?;
    if slot.as_ref().is_some_and(|slot| slot.is_lost) {
        let name = settings.config.string("slot.name");
        let text = format!("PostgreSQL has invalidated the slot {name}, so its changes are lost.");
        settings.context.warn(slot::LOSS_WARNING, text);
    }

    let kept = slot.filter(|slot| !slot.is_lost);
    settings.context.notices().slot_lag_bytes = kept.map(|slot| end.saturating_sub(slot.confirmed));
    Ok(())
}

/// Returns the source partition under which the task's offset is stored.
fn partition(settings: &Settings) -> serde_json::Value {
    json!({"server": settings.config.string("topic.prefix")})
}

/// Returns the WAL position to report to PostgreSQL as processed, normally `saved`. Returns 0,
/// which confirms nothing, if `lsn.flush.mode` or `flush.lsn.source` turns confirmation off.
fn lsn_to_confirm(settings: &Settings, saved: u64) -> u64 {
    let is_manual = settings.config.string("lsn.flush.mode") == "manual"
        || !settings.config.boolean("flush.lsn.source");
    if is_manual { 0 } else { saved }
}

//! The task of change capture: a snapshot if one is owed, and then the stream.

use std::mem;
use std::time::{Duration, Instant};

use ottla_connect_api::{Context, Error, Result, SourceOffset, SourceRecord, SourceTask, json};

use super::events::{Events, now_nanos};
use super::offset::{Position, Stage};
use super::pgoutput;
use super::settings::Settings;
use super::slot;
use super::snapshot::Snapshot;
use super::stream::{Reading, Stream};
use crate::database::{self, POLL_BYTES_MAX};
use crate::postgres::Connection;

/// The longest that a poll takes while the server is silent, or sends nothing that is captured.
const POLL_WAIT: Duration = Duration::from_millis(100);
/// A poll that has records ends when the server is silent for this long.
const LINGER: Duration = Duration::from_millis(2);
/// An offset without a record is saved no more often.
const IDLE_OFFSET_INTERVAL: Duration = Duration::from_secs(1);
/// After this many lost connections in a row the task fails, so that its status shows why.
const RECONNECTS_MAX: u32 = 3;

pub(super) struct CaptureTask {
    settings: Settings,
    context: Context,
    events: Events,
    /// That of the last record in `events`, or a later one.
    position: Position,
    /// The last that the worker was given, and when.
    offered: (Position, Instant),
    /// The LSN of the last offset that the worker has saved.
    saved: u64,
    owes_snapshot: bool,
    /// None after a lost connection.
    session: Option<Session>,
    reconnects: u32,
    heartbeat_due: Instant,
}

/// With a snapshot and a stream, the stream has deletes to catch up on first.
struct Session {
    sql: Connection,
    snapshot: Option<Snapshot>,
    stream: Option<Stream>,
}

impl CaptureTask {
    pub(super) fn start(settings: Settings, context: &Context) -> Result<Self> {
        let stored = context.offset(&partition(&settings)).map(|offset| Position::of(&offset));
        let position = stored.unwrap_or(Some(Position::default()));
        let position =
            position.ok_or_else(|| Error::setting("topic.prefix", "The stored offset has no lsn."))?;
        let owes_snapshot = match settings.config.string("snapshot.mode") {
            "always" => true,
            "no_data" | "never" => false,
            _ => position.resumable().is_none(),
        };
        let mut task = Self {
            events: Events::new(&settings, context),
            settings,
            context: context.clone(),
            position,
            offered: (position, Instant::now()),
            saved: position.resumable().unwrap_or(0),
            owes_snapshot,
            session: None,
            reconnects: 0,
            heartbeat_due: Instant::now(),
        };
        task.session = Some(task.connect()?);
        Ok(task)
    }

    fn streams(&self) -> bool {
        self.settings.config.string("snapshot.mode") != "initial_only"
    }

    fn connect(&mut self) -> Result<Session> {
        let mut sql = slot::connect(&self.settings, &self.context)?;
        if !self.streams() {
            let snapshot =
                self.owes_snapshot.then(|| Snapshot::begin(&mut sql, None, &self.settings)).transpose()?;
            return Ok(Session { sql, snapshot, stream: None });
        }
        slot::check_server(&mut sql, &self.settings, &self.context)?;
        slot::prepare_publication(&mut sql, &self.settings)?;
        let confirmed = self.usable_slot(&mut sql)?;
        if self.owes_snapshot || confirmed.is_none() {
            // The old offset may be that of another server, and lie in this one's future.
            self.saved = 0;
        }
        let (settings, context) = (&self.settings, &self.context);
        if self.owes_snapshot {
            let point = slot::create(confirmed.is_some(), settings, context)?;
            let snapshot = Snapshot::begin(&mut sql, Some(&point), settings)?;
            self.position = snapshot.position;
            let stream = confirmed
                .map(|_| Stream::start(&self.position, Some(point.lsn), settings, context))
                .transpose()?;
            return Ok(Session { sql, snapshot: Some(snapshot), stream });
        }
        if confirmed.is_none() || self.position.resumable().is_none() {
            let lsn = confirmed
                .map_or_else(|| slot::create(false, settings, context).map(|point| point.lsn), Ok)?;
            self.position =
                Position { lsn, stage: Stage::BetweenTransactions, xid: None, time: now_nanos() / 1000 };
        }
        Ok(Session {
            sql,
            snapshot: None,
            stream: Some(Stream::start(&self.position, None, settings, context)?),
        })
    }

    /// The slot's own position, or none if a slot is to be created. A slot that lacks changes is an
    /// error, unless a snapshot may make up for them.
    fn usable_slot(&mut self, sql: &mut Connection) -> Result<Option<u64>> {
        let (config, found) = (&self.settings.config, slot::find(sql, &self.settings)?);
        let kept_from = found.as_ref().and_then(|slot| slot.kept_from);
        let lost = self.position.resumable().filter(|lsn| kept_from.is_none_or(|kept_from| kept_from > *lsn));
        self.owes_snapshot |= lost.is_some() && config.string("snapshot.mode") == "when_needed";
        if let Some(lsn) = lost.filter(|_| !self.owes_snapshot && !config.boolean("slot.drop.on.stop")) {
            let message = format!(
                "The slot {} no longer has the changes from {} on. Delete the connector's offsets, or let \
                 snapshot.mode=when_needed read the tables again.",
                config.string("slot.name"),
                pgoutput::lsn_text(lsn),
            );
            return Err(Error::setting("snapshot.mode", message));
        }
        if found.is_some() && kept_from.is_none() {
            slot::remove(&self.settings, &self.context)?;
        }
        Ok(found.filter(|slot| slot.kept_from.is_some()).map(|slot| slot.confirmed))
    }

    /// Fills `events` for one poll.
    fn read(&mut self, session: &mut Session) -> Result<()> {
        let (started, records_max) = (Instant::now(), self.settings.config.int("max.batch.size") as usize);
        if let Some(stream) = &mut session.stream {
            stream.confirm(confirmable(&self.settings, self.saved))?;
        }
        let mut bytes = 0;
        while self.events.records.len() < records_max
            && bytes < POLL_BYTES_MAX
            && started.elapsed() < POLL_WAIT
        {
            let Some(size) = self.step(session)? else { break };
            bytes += size;
            // A snapshot begins anew on each connection, so only the stream makes headway.
            if session.snapshot.is_none() {
                self.reconnects = 0;
            }
        }
        let interval = Duration::from_millis(self.settings.config.long("heartbeat.interval.ms") as u64);
        if !interval.is_zero()
            && session.snapshot.is_none()
            && self.streams()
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

    /// The size of what was read; `None` if nothing is there.
    fn step(&mut self, session: &mut Session) -> Result<Option<usize>> {
        let Self { settings, events, position, .. } = self;
        if let Some(stream) = session.stream.as_mut().filter(|stream| !stream.has_caught_up()) {
            let wait = if events.records.is_empty() { POLL_WAIT } else { LINGER };
            return stream
                .step(wait, &mut Reading { catalogue: &mut session.sql, settings, events, position });
        }
        session.stream = None;
        let Some(snapshot) = &mut session.snapshot else { return Ok(None) };
        if let Some(size) = snapshot.step(&mut session.sql, settings, events)? {
            return Ok(Some(size));
        }
        self.position = Position { stage: Stage::AfterSnapshot, ..snapshot.position };
        (session.snapshot, self.owes_snapshot) = (None, false);
        if self.streams() {
            session.stream = Some(Stream::start(&self.position, None, &self.settings, &self.context)?);
        }
        Ok(None)
    }
}

impl SourceTask for CaptureTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let read = self.session.take().map_or_else(|| self.connect(), Ok).and_then(|mut session| {
            self.read(&mut session)?;
            Ok(session)
        });
        self.session = Some(read.map_err(|error| {
            self.reconnects += 1;
            if self.reconnects > RECONNECTS_MAX { database::without_retry(error) } else { error }
        })?);
        let mut records: Vec<_> =
            mem::take(&mut self.events.records).into_iter().map(|it| SourceRecord::new(it, None)).collect();
        let is_due = self.position != self.offered.0 && self.offered.1.elapsed() >= IDLE_OFFSET_INTERVAL;
        if is_due || !records.is_empty() {
            let offset = SourceOffset::new(partition(&self.settings), self.position.offset());
            match records.last_mut() {
                Some(last) => last.source_offset = Some(offset),
                None => self.context.save_offset(offset),
            }
            self.offered = (self.position, Instant::now());
        }
        Ok(records)
    }

    fn idle(&self) -> Duration {
        if self.streams() || self.owes_snapshot { Duration::ZERO } else { POLL_WAIT }
    }

    fn committed(&mut self, offsets: &[SourceOffset]) -> Result<()> {
        let lsns = offsets.iter().filter_map(|saved| Position::of(saved.offset.as_ref()?)?.resumable());
        self.saved = lsns.fold(self.saved, u64::max);
        let stream = self.session.as_mut().and_then(|session| session.stream.as_mut());
        // The next poll notices a lost connection, and confirms on a new one.
        let _ = stream.map(|stream| stream.confirm(confirmable(&self.settings, self.saved)));
        Ok(())
    }
}

impl Drop for CaptureTask {
    fn drop(&mut self) {
        // A task that has failed is started again, and needs its slot.
        if self.session.take().is_some()
            && self.settings.config.boolean("slot.drop.on.stop")
            && let Err(error) = slot::remove(&self.settings, &self.context)
        {
            tracing::warn!("the replication slot was not dropped: {error}");
        }
    }
}

fn partition(settings: &Settings) -> serde_json::Value {
    json!({"server": settings.config.string("topic.prefix")})
}

/// The server takes 0 for no LSN.
fn confirmable(settings: &Settings, saved: u64) -> u64 {
    let is_manual =
        settings.config.string("lsn.flush.mode") == "manual" || !settings.config.boolean("flush.lsn.source");
    if is_manual { 0 } else { saved }
}

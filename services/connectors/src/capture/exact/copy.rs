//! Reads all rows of one table, and knows which transactions they include.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::publishing::{self, LOCK_NOT_AVAILABLE};
use super::table::{ExactTable, check_size};
use super::writers::EarlierWriters;
use crate::capture::catalogue::parse_number;
use crate::capture::events::Events;
use crate::capture::settings::Settings;
use crate::capture::slot;
use crate::capture::structure::{self, Structure};
use crate::database::{Cause, DatabaseError, Result};
use crate::postgres::{Connection, unexpected_response};

/// PostgreSQL's errors for a table and for a schema that do not exist.
const UNDEFINED: [&str; 2] = ["42P01", "3F000"];
/// How often a copy looks for sessions that wait for its lock.
const WAITERS_INTERVAL: Duration = Duration::from_millis(100);

/// A running read of all of one table's rows from a snapshot.
pub(super) struct Copy {
    pub(super) table: ExactTable,
    pub(super) snapshot: Visibility,
    /// The table has become due again since the copy began.
    pub(super) is_outdated: bool,
    /// The rows are only checked, and no event is written.
    pub(super) is_dry_run: bool,
    connection: Connection,
    /// The process id of that connection's backend.
    pid: String,
    waiters_checked: Instant,
}

/// The set of transactions visible in the PostgreSQL snapshot from which a table is copied. Its
/// transaction ids are 32-bit, so that they can be compared with those in the replication stream.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Visibility {
    /// This transaction and later ones had not ended.
    next: u32,
    running: Vec<u32>,
    /// The transactions that it sees have committed before this.
    pub(super) end_lsn: u64,
}

impl Copy {
    /// Starts reading a table's rows in a new PostgreSQL snapshot. Returns the running copy and the
    /// table's structure in that snapshot. `None` means to retry later: the table is being changed,
    /// or the snapshot misses one of the `recent` transactions already read from the replication
    /// stream.
    pub(super) fn begin(
        checked: &Structure,
        recent: &VecDeque<u32>,
        writers: &EarlierWriters,
        settings: &Settings,
    ) -> Result<Option<(Self, Structure)>> {
        let mut connection =
            slot::connect(settings).map_err(|error| DatabaseError::new(Cause::Transient, error))?;
        let Some(structure) = lock_table(checked, &mut connection, settings)? else {
            return Ok(None);
        };
        let sql =
            "SELECT txid_current_snapshot(), pg_current_wal_insert_lsn() - '0/0', pg_backend_pid()";
        let [snapshot, end_lsn, pid] = connection
            .rows(sql, &[])?
            .pop()
            .ok_or_else(unexpected_response)?;
        let snapshot = Visibility::parse(&snapshot, parse_number(&end_lsn)?)
            .ok_or_else(unexpected_response)?;
        let is_ready = publishing::is_published(&structure)
            && publishing::uncapturable_reason(&structure, settings).is_none();
        if !is_ready
            || !writers.is_ready_to_copy(&structure)
            || !recent.iter().all(|xid| snapshot.sees(*xid))
        {
            return Ok(None);
        }

        let table = ExactTable::new(&structure, None, &mut connection, settings)?;
        connection.start_with_texts(
            &format!("SELECT {} FROM {}", table.column_list(), table.from),
            &[],
        )?;

        let waiters_checked = Instant::now();
        let copy = Self {
            table,
            snapshot,
            is_outdated: false,
            is_dry_run: false,
            connection,
            pid,
            waiters_checked,
        };
        Ok(Some((copy, structure)))
    }

    /// Tells whether a session waits for the copy's lock. The application's queries would queue up
    /// behind that session. It asks through `sql`, at most every [`WAITERS_INTERVAL`].
    pub(super) fn blocks_a_session(&mut self, sql: &mut Connection) -> Result<bool> {
        if self.waiters_checked.elapsed() < WAITERS_INTERVAL {
            return Ok(false);
        }
        let query = "SELECT FROM pg_locks WHERE CASE WHEN NOT granted AND locktype = 'relation' \
                     THEN $1 = ANY (pg_blocking_pids(pid)) END";
        let waiters = sql.rows::<0>(query, &[&self.pid])?;
        self.waiters_checked = Instant::now();
        Ok(!waiters.is_empty())
    }

    /// Reads the table's next row and emits its event, unless this is a dry run. Returns the row's
    /// size in bytes, or `None` after the last row.
    pub(super) fn next(&mut self, events: &mut Events) -> Result<Option<usize>> {
        let Some(row) = self.connection.next_row()? else {
            return Ok(None);
        };
        let texts = row.texts()?;
        check_size(&texts)?;
        if !self.is_dry_run {
            self.is_outdated |= !self.table.references.note(&texts);
            self.table.emit_snapshot_row(&texts, events);
        }
        Ok(Some(row.bytes()))
    }
}

/// Locks the PostgreSQL table that `checked` describes against DDL, in a new read-only transaction,
/// and returns its current structure. Returns `None` if the lock is unavailable, or the table has
/// been dropped or renamed.
pub(super) fn lock_table(
    checked: &Structure,
    connection: &mut Connection,
    settings: &Settings,
) -> Result<Option<Structure>> {
    // The lock comes before the snapshot, to which a table that was rewritten since looks empty.
    let begun = connection.command(&format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = 200; \
         SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0; \
         LOCK TABLE {} IN ACCESS SHARE MODE",
        super::table::from_clause_name(checked)
    ));
    match begun {
        Err(error) if error.code == LOCK_NOT_AVAILABLE || UNDEFINED.contains(&&*error.code) => {
            return Ok(None);
        }
        begun => begun?,
    };

    let is_same = |table: &Structure| {
        table.oid == checked.oid && table.quoted() == checked.quoted() && table.parent.is_none()
    };
    Ok(structure::read(connection, settings, &[checked.oid])?
        .into_iter()
        .find(is_same))
}

impl Visibility {
    /// Parses a PostgreSQL transaction snapshot, `xmin:xmax:running`, such as `10:20:10,14`.
    /// `end_lsn` is a WAL position by which every transaction visible in the snapshot had
    /// committed.
    fn parse(text: &str, end_lsn: u64) -> Option<Self> {
        let xid = |text: &str| text.parse::<u64>().ok().map(|wide| wide as u32);
        let (next, running) = text.split_once(':')?.1.split_once(':')?;
        let running = running
            .split_terminator(',')
            .map(xid)
            .collect::<Option<_>>()?;
        Some(Self {
            next: xid(next)?,
            running,
            end_lsn,
        })
    }

    /// Returns whether the changes of the committed transaction `xid` are visible in this
    /// PostgreSQL snapshot.
    pub(super) fn sees(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.next).cast_signed() < 0 && !self.running.contains(&xid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_sees_earlier_transactions_across_a_wraparound() {
        let snapshot = Visibility::parse("4294967290:4294967301:4294967290,4294967299", 0)
            .expect("a snapshot");
        let seen =
            [4_294_967_289, 4_294_967_290, u32::MAX, 3, 4, 5, 6].map(|xid| snapshot.sees(xid));
        assert_eq!(seen, [true, false, true, false, true, false, false]);
        assert!(Visibility::parse("7:7:", 0).is_some_and(|idle| idle.sees(6) && !idle.sees(7)));
    }
}

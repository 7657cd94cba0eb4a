//! Keeps a poll from passing a row that has yet to be committed.
//!
//! The ceiling is the position of the last visible row. Positions only grow, so a row below it can
//! come only from a transaction that is already open. The rows up to the ceiling are read once
//! those transactions have ended. Later ones are not awaited, so overlapping writers cannot starve
//! the reader. Nothing here sleeps: a reader that must wait gives up its turn.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::Result;

use super::{NewRows, Position};
use crate::database::{self, Cause};
use crate::jdbc::dialect::Dialect;
use crate::jdbc::driver::{Cell, Driver};

/// How long a transaction that has not written is awaited, since it may still write its `now()`.
const READER_WAIT: Duration = Duration::from_secs(3);
/// How long a MySQL statement gets to write a row whose number or time it has already taken.
const STATEMENT_WAIT: Duration = Duration::from_secs(1);
const WARN_AFTER: Duration = Duration::from_secs(10);
/// The most positions that are compared at once in MySQL.
const COMPARED_MAX: usize = 250_000;

/// Returns a row if the server has PostgreSQL's catalogues, and really lists locks in them.
const LISTS_LOCKS: &str = "SELECT 1 FROM pg_catalog.pg_locks l
    LEFT JOIN pg_catalog.pg_stat_activity ON false LEFT JOIN pg_catalog.pg_sequence ON false
    WHERE l.pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()
    AND NOT pg_catalog.pg_is_in_recovery() LIMIT 1";
/// Keeps other users' overloads out of the two queries below.
pub(super) const RESTRICT_PATH: &str = "SET LOCAL search_path = pg_catalog";
/// The tables that this transaction has read, with their parents and sequences. Indexes are left
/// out, because `VACUUM` locks them as a writer does.
pub(super) const RELATIONS: &str = "WITH RECURSIVE tables(id) AS (
        SELECT relation FROM pg_locks
        WHERE pid = pg_backend_pid() AND mode = 'AccessShareLock' AND relation >= 16384
        UNION SELECT inhparent FROM pg_inherits JOIN tables ON inhrelid = id),
    related AS (TABLE tables
        UNION SELECT objid FROM pg_depend JOIN tables ON refobjid = id
        WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass AND refobjsubid > 0
        UNION SELECT refobjid FROM pg_attrdef d JOIN tables ON adrelid = id JOIN pg_depend ON objid = d.oid
        WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass)
    SELECT coalesce(array_agg(id), '{}') FROM related JOIN pg_class c ON c.oid = id
    WHERE relkind NOT IN ('i', 'I')";
/// The other open transactions of this database: the virtual id, a name for the status, whether
/// each writes one of the relations `$1`, and whether it has written anything.
const TRANSACTIONS: &str = "SELECT virtualtransaction,
        coalesce('the transaction of process ' || max(l.pid),
            'the prepared transaction ' || min(transactionid::text::bigint)),
        bool_or(mode = 'RowExclusiveLock' AND relation = ANY ($1::oid[])), bool_or(locktype = 'transactionid')
    FROM pg_locks l LEFT JOIN pg_stat_activity a ON a.pid = l.pid
    JOIN pg_database d ON d.datname = current_database()
    WHERE l.pid IS DISTINCT FROM pg_backend_pid() AND mode <> 'SIReadLock' GROUP BY 1
    HAVING bool_or(datid = d.oid AND usesysid IS NOT NULL OR a.pid IS NULL AND database = d.oid)";

/// The limit up to which a JDBC source may poll a table without skipping rows that open
/// transactions have yet to commit.
pub(super) enum ReadLimit {
    Nothing,
    UpTo(Position),
    /// The mode has no position, or the server does not show its writers.
    All,
}

/// A limit on how far a JDBC source may read, so that it does not skip rows that open transactions
/// have yet to commit. Call `readable` before each query and `finish_query` after it. Drop it after
/// an error, as the next connection may reach another server.
#[derive(Default)]
pub(super) struct Ceiling {
    shows_writers: Option<bool>,
    /// The ceiling, and when it was found.
    target: Option<(Position, Instant)>,
    /// No awaited row lies at or below this position.
    cleared: Option<Position>,
    /// What the reader waits for, and since when.
    waiting: Option<(String, Instant)>,
    /// The OIDs that `RELATIONS` has found, as the text of an array.
    relations: String,
    /// PostgreSQL's transactions that are older than the ceiling, and when each was first seen.
    transactions: HashMap<String, Instant>,
}

impl Ceiling {
    /// Returns how far a poll may read the table's new `rows` without skipping a row that an open
    /// transaction has yet to commit.
    pub(super) fn readable(
        &mut self,
        rows: &NewRows<'_>,
        driver: &mut dyn Driver,
    ) -> Result<ReadLimit> {
        let dialect = rows.settings.database.dialect;
        if self.shows_writers.is_none() {
            self.shows_writers =
                Some(!rows.order.columns().is_empty() && can_detect_open_writes(dialect, driver)?);
        }
        if self.shows_writers == Some(false) {
            return Ok(ReadLimit::All);
        }

        if self.cleared.is_none() {
            let awaited = if dialect == Dialect::Postgres {
                // One transaction keeps the query's locks, and its session behind a pooler.
                driver.run("BEGIN")?;
                let awaited = self.find_blocking_transaction(rows, driver)?;
                driver.run("COMMIT")?;
                awaited
            } else {
                self.check_uncommitted_rows(rows, driver)?
            };
            let since = self
                .waiting
                .take()
                .map_or_else(Instant::now, |(_, since)| since);
            self.waiting = awaited.map(|name| (name, since));
        }
        Ok(self.cleared.map_or(ReadLimit::Nothing, ReadLimit::UpTo))
    }

    /// Records that a poll has read up to the ceiling, the last row known to be safe to read, so
    /// that the next poll finds a new ceiling. Does nothing if a `LIMIT` stopped the query short of
    /// it, at `cut_at`.
    pub(super) fn finish_query(&mut self, cut_at: Option<Position>) {
        let read = self
            .cleared
            .take_if(|cleared| cut_at.is_none_or(|position| position >= *cleared));
        self.target = self.target.filter(|(target, _)| read != Some(*target));
    }

    /// Returns how long to wait before checking again for open transactions that may still commit
    /// rows below the ceiling. The ceiling is the last row that the poll has seen. Returns `None`
    /// if no rows are waiting to be read.
    pub(super) fn recheck_delay(&self) -> Option<Duration> {
        let waited = self
            .waiting
            .as_ref()
            .map_or(Duration::ZERO, |(_, since)| since.elapsed());
        self.target
            .map(|_| (waited / 4).clamp(Duration::from_millis(20), Duration::from_secs(5)))
    }

    /// Names the open database transaction that has blocked the JDBC source for longer than
    /// `WARN_AFTER`, if any. The source waits for open transactions so that it does not skip their
    /// rows.
    pub(super) fn overdue_transaction(&self) -> Option<&str> {
        self.waiting
            .as_ref()
            .filter(|(_, since)| since.elapsed() > WARN_AFTER)
            .map(|(name, _)| name.as_str())
    }

    /// Returns the name of an open PostgreSQL transaction that may still commit a row below the
    /// ceiling, which is the last visible row's position. A poll must wait for it, or could skip
    /// that row. If there is none, marks the rows up to the ceiling as safe to read.
    fn find_blocking_transaction(
        &mut self,
        rows: &NewRows<'_>,
        driver: &mut dyn Driver,
    ) -> Result<Option<String>> {
        let is_new = self.target.is_none();
        let Some((target, _)) = self.current_ceiling(rows, driver)? else {
            return Ok(None);
        };
        let has_timestamp = rows.settings.has_timestamp;
        driver.run(RESTRICT_PATH)?;
        if is_new {
            self.relations = driver.texts::<1>(RELATIONS, &[])?.into_flattened().concat();
        }

        let open =
            driver.texts::<4>(TRANSACTIONS, &[Cell::Text(self.relations.as_str().into())])?;
        let known = std::mem::take(&mut self.transactions);
        let mut awaited = None;
        for [id, name, writes_table, has_written] in open {
            // A prepared transaction may have lost the id by which it was known.
            let is_older = is_new || known.contains_key(&id) || id.starts_with("-1/");
            if is_older && (has_timestamp || writes_table == "1") {
                let seen = known.get(&id).copied().unwrap_or_else(Instant::now);
                let is_writer =
                    writes_table == "1" || (has_written == "1" && rows.settings.delay_ms == 0);
                if is_writer || seen.elapsed() < READER_WAIT {
                    awaited = Some(name);
                }
                self.transactions.insert(id, seen);
            }
        }

        if awaited.is_none() {
            self.cleared = Some(target);
        }
        Ok(awaited)
    }

    /// Determines how far a poll may read a MySQL table without skipping an uncommitted row. If no
    /// new row is safe to read, returns a description of what blocks the poll. This is best effort,
    /// since a row that a running statement has yet to write is invisible.
    fn check_uncommitted_rows(
        &mut self,
        rows: &NewRows<'_>,
        driver: &mut dyn Driver,
    ) -> Result<Option<String>> {
        let Some((target, found)) = self.current_ceiling(rows, driver)? else {
            return Ok(None);
        };
        // Committed rows come first, so that a row deleted meanwhile does not look uncommitted.
        let committed = count_positions(rows, target, COMPARED_MAX, driver)?;
        let may_lack_rows = match rows.end.zip(target.timestamp) {
            Some((end, last)) => end.saturating_sub(last) <= STATEMENT_WAIT.as_micros() as i64,
            None => {
                target.incrementing
                    != rows
                        .after
                        .incrementing
                        .unwrap_or(0)
                        .checked_add(committed.len() as i64)
            }
        };

        if !may_lack_rows || found.elapsed() >= STATEMENT_WAIT {
            begin_dirty_read(driver)?;
            let written = count_positions(rows, target, COMPARED_MAX, driver)?;
            driver.run("COMMIT")?;
            let last_committed = written
                .iter()
                .take_while(|&(position, count)| committed.get(position) >= Some(count))
                .last();
            let is_complete =
                written.len() < COMPARED_MAX && last_committed == written.last_key_value();
            self.cleared = if is_complete {
                Some(target)
            } else {
                last_committed.map(|(position, _)| *position)
            };
        }

        Ok(self
            .cleared
            .is_none()
            .then(|| "a transaction in information_schema.innodb_trx".to_owned()))
    }

    /// Returns the position up to which the JDBC source will read once open transactions end, and
    /// when it was chosen. If none is set, it is taken from the last row now visible. Returns
    /// `None` if there are no new rows.
    fn current_ceiling(
        &mut self,
        rows: &NewRows<'_>,
        driver: &mut dyn Driver,
    ) -> Result<Option<(Position, Instant)>> {
        if self.target.is_none() {
            let rest = format!(
                "ORDER BY {} DESC LIMIT 1",
                rows.order.columns().join(" DESC, ")
            );
            let last = query_positions(rows, false, None, &rest, driver)?.pop_last();
            self.target =
                last.map(|(last, _)| (before_current_tick(last, rows.end), Instant::now()));
        }
        Ok(self.target)
    }
}

/// Moves the read limit `last` back by a microsecond if rows written at the time `end` could still
/// get the same timestamp, and so be missed. For example, a column of whole seconds still stores 7
/// s at 7.4 s. The column's precision is guessed from the timestamp's trailing zeros, up to whole
/// seconds.
fn before_current_tick(last: Position, end: Option<i64>) -> Position {
    let Some((micros, end)) = last.timestamp.zip(end) else {
        return last;
    };
    let is_current = (1..=6)
        .map(|zeros| 10_i64.pow(zeros))
        .any(|tick| micros == end - end.rem_euclid(tick));

    if is_current {
        Position {
            timestamp: Some(micros - 1),
            incrementing: None,
        }
    } else {
        last
    }
}

/// Counts the new rows at each of their first `limit` positions, up to `ceiling`.
pub(super) fn count_positions(
    rows: &NewRows<'_>,
    ceiling: Position,
    limit: usize,
    driver: &mut dyn Driver,
) -> Result<BTreeMap<Position, i64>> {
    let columns = rows.order.columns().join(", ");
    let rest = format!("GROUP BY {columns} ORDER BY {columns} LIMIT {limit}");
    query_positions(rows, true, Some(ceiling), &rest, driver)
}

/// Queries the positions, meaning the timestamp or incrementing column values, of the new rows up
/// to `ceiling`. Each maps to its number of rows. `rest` is trailing SQL, such as `ORDER BY`, and
/// `is_grouped` says whether it groups the rows.
fn query_positions(
    rows: &NewRows<'_>,
    is_grouped: bool,
    ceiling: Option<Position>,
    rest: &str,
    driver: &mut dyn Driver,
) -> Result<BTreeMap<Position, i64>> {
    let (conditions, parameters) = rows.conditions(ceiling);
    let count = if is_grouped { "COUNT(*)" } else { "1" };
    let columns = rows.order.position_columns(is_grouped).join(", ");
    let sql = format!(
        "SELECT {count}, {columns} FROM {} t WHERE {conditions} {rest}",
        rows.selection.from
    );
    let mut found = Vec::new();
    let mut failure = Ok(());
    driver.query(&sql, &parameters, &mut |_, cells| {
        if let Some((count, cells)) = cells.split_first() {
            let position = rows.order.position(cells, rows.settings);
            failure = position.map(|position| found.push((position, count.integer().unwrap_or(1))));
        }
        if failure.is_ok() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    failure.map(|()| found.into_iter().into_map())
}

/// Tells whether other transactions' uncommitted writes can be detected on this database: through
/// lock listings in PostgreSQL, or dirty reads in MySQL. SQLite cannot show them, and a server that
/// merely emulates either protocol may not.
fn can_detect_open_writes(dialect: Dialect, driver: &mut dyn Driver) -> database::Result<bool> {
    let shows = match dialect {
        Dialect::Postgres => driver
            .texts::<1>(LISTS_LOCKS, &[])
            .map(|rows| !rows.is_empty()),
        Dialect::MySql => begin_dirty_read(driver)
            .and_then(|()| driver.run("COMMIT"))
            .map(|()| true),
        Dialect::Sqlite => Ok(false),
    };
    shows.or_else(|error| {
        if error.cause == Cause::Transient {
            Err(error)
        } else {
            Ok(false)
        }
    })
}

/// Begins a MySQL transaction that sees uncommitted rows, and locks none.
fn begin_dirty_read(driver: &mut dyn Driver) -> database::Result<()> {
    driver.run("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED")?;
    driver.run("START TRANSACTION")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_not_read_while_new_rows_can_share_it() {
        let at = |micros| Position {
            timestamp: Some(micros),
            incrementing: None,
        };
        assert_eq!(
            before_current_tick(at(7_000_000), Some(7_400_000)),
            at(6_999_999)
        );
        assert_eq!(
            before_current_tick(at(7_000_000), Some(8_000_000)),
            at(7_000_000)
        );
        assert_eq!(
            before_current_tick(at(7_399_123), Some(7_400_000)),
            at(7_399_123)
        );
    }
}

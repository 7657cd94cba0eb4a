//! Reads MySQL's `TIMESTAMP` columns as the instants that they hold.
//!
//! The server prints and compares them in the session's zone, and does not say which that is. So
//! the statements convert them. In a zone with daylight saving an hour occurs twice, which
//! comparisons and subqueries do not tell apart. So a poll runs with the present UTC offset as its
//! zone, unless the user's SQL computes local times, which need the zone itself.

use ottla_connect_api::Result;

use super::Settings;
use crate::database::{self, Cause};
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, Driver, PreparedColumn};

/// Lets a temporary table keep instants. Oracle's MySQL hands on a view's or subquery's `TIMESTAMP`
/// as a local time, unless it copies the column into such a table, and need not check for zeros.
pub(super) const COPY_INSTANTS: &str = "SET @ottla_mode = @@session.sql_mode, SESSION sql_mode = \
    REPLACE(REPLACE(REPLACE(@@sql_mode, 'NO_ZERO_DATE', ''), 'NO_ZERO_IN_DATE', ''), 'TRADITIONAL', '')";
/// Parts of the names of functions whose result may depend on the session's zone.
const LOCAL_FUNCTIONS: [&str; 14] = [
    "cast", "concat", "convert", "date", "day", "extract", "hour", "json", "minute", "month",
    "quarter", "time", "week", "year",
];
/// The SQL of the views and virtual columns that a statement names. A view that the user may not
/// inspect has an empty text.
const DEFINITIONS: &str = "SELECT view_definition FROM information_schema.views
    WHERE table_schema = COALESCE(?, DATABASE())
    AND LOCATE(CONVERT(table_name USING utf8mb4), ?)
    UNION ALL SELECT generation_expression FROM information_schema.columns
    WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ? AND extra LIKE 'VIRTUAL%'";
/// The first instant at which the session's clock shows a time, in microseconds.
const FIRST_INSTANT: &str = "SELECT CAST(1000000 *
        IF(FROM_UNIXTIME(earlier) = clock, earlier, UNIX_TIMESTAMP(clock)) AS SIGNED)
    FROM (SELECT clock, UNIX_TIMESTAMP(clock - INTERVAL 1 DAY) + 86400 AS earlier
        FROM (SELECT CAST(? AS DATETIME(6)) AS clock) given) candidates";

/// The columns of a table or query that has a `TIMESTAMP` among them.
pub(super) struct Instants {
    columns: Vec<PreparedColumn>,
}

impl Instants {
    /// Asks the server for the columns of the statement `sql`, without running it. Returns `None`
    /// if it has no `TIMESTAMP` of MySQL.
    pub(super) fn find(sql: &str, driver: &mut dyn Driver) -> database::Result<Option<Self>> {
        let columns = driver.describe(sql)?;
        let has_instant = columns.iter().any(|column| column.is_instant);
        Ok(has_instant.then_some(Self { columns }))
    }

    /// Tells whether the column of this name is a `TIMESTAMP`.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.columns
            .iter()
            .any(|column| column.is_instant && column.name.eq_ignore_ascii_case(name))
    }

    /// Builds the select list that stands for `*`, and gives each `TIMESTAMP` in UTC.
    pub(super) fn select_list(&self) -> String {
        let item = |column: &PreparedColumn| {
            let name = Dialect::MySql.quote(&column.name);
            if !column.is_instant {
                return name;
            }
            // The zero date is no instant, and stays as it is.
            format!(
                "IF(UNIX_TIMESTAMP({name}) > 0, TIMESTAMP '1970-01-01 00:00:00' + INTERVAL {} \
                 MICROSECOND, {name}) AS {name}",
                to_micros(&name)
            )
        };
        Vec::from_iter(self.columns.iter().map(item)).join(", ")
    }

    /// Adds UTC's mark to the values that [`Self::select_list`] has converted.
    pub(super) fn mark<'a>(&self, cells: &[Cell<'a>]) -> Vec<Cell<'a>> {
        let mark = |(cell, column): (&Cell<'a>, &PreparedColumn)| match cell {
            Cell::Text(text) if column.is_instant => Cell::Text(format!("{text}Z").into()),
            _ => cell.clone(),
        };
        cells.iter().zip(&self.columns).map(mark).collect()
    }
}

/// Turns the statement `sql` into a subquery that keeps the order of its rows.
pub(super) fn ordered_subquery(sql: &str, driver: &mut dyn Driver) -> database::Result<String> {
    // Only a subquery with a limit keeps its order. The server refuses a second limit.
    let limited = format!("({sql}\nLIMIT {})", i64::MAX);
    match driver.describe(&format!("SELECT * FROM {limited} t")) {
        Ok(_) => Ok(limited),
        Err(error) if error.cause == Cause::Transient => Err(error),
        Err(_) => Ok(format!("({sql}\n)")),
    }
}

/// Builds the SQL for the microseconds since 1970 of the expression `timestamp`.
pub(super) fn to_micros(timestamp: &str) -> String {
    format!("CAST(UNIX_TIMESTAMP({timestamp}) * 1000000 AS SIGNED)")
}

/// Builds the SQL for the session's time at the microseconds since 1970 in `micros`.
pub(super) fn from_micros(micros: &str) -> String {
    format!("FROM_UNIXTIME(CAST({micros} AS SIGNED) * 0.000001)")
}

/// Returns the first instant at which the session's clock shows the time `clock`, or `None` if no
/// `TIMESTAMP` can hold it.
pub(super) fn first_instant(clock: Cell<'_>, driver: &mut dyn Driver) -> Result<Option<i64>> {
    let [micros] = driver
        .texts(FIRST_INSTANT, &[clock])?
        .pop()
        .unwrap_or_default();
    Ok(micros.parse().ok().filter(|micros| *micros > 0))
}

/// Tells whether the rows of `table`, or else of the configured query, may depend on the zone that
/// the session has for other dates than today.
pub(super) fn needs_local_times(
    table: Option<&TableId>,
    settings: &Settings,
    driver: &mut dyn Driver,
) -> Result<bool> {
    if computes_local_times(&settings.query) || computes_local_times(&settings.suffix) {
        return Ok(true);
    }

    let schema = table.map_or(Cell::Null, TableId::schema_cell);
    let name = table.map_or("", |table| &table.name);
    let parameters = [
        schema.clone(),
        Cell::Text(table.map_or(&*settings.query, |_| name).into()),
        schema,
        Cell::Text(name.into()),
    ];
    match driver.texts(DEFINITIONS, &parameters) {
        Ok(definitions) => Ok(definitions
            .iter()
            .any(|[sql]| sql.is_empty() || computes_local_times(sql))),
        Err(error) if error.cause == Cause::Transient => Err(error.into()),
        // A server that only speaks MySQL's protocol may lack these catalogues.
        Err(_) => Ok(true),
    }
}

/// Tells whether `sql` calls a function of times, or has a literal that begins with a year.
fn computes_local_times(sql: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    let is_function = |(place, _)| {
        let before: &str = sql[..place].trim_end();
        let mut words = before.rsplit(|letter: char| !letter.is_alphanumeric() && letter != '_');
        words
            .next()
            .is_some_and(|name| LOCAL_FUNCTIONS.iter().any(|part| name.contains(part)))
    };
    let is_date = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count() >= 4;
    sql.match_indices('(').any(is_function) || sql.split(['\'', '"']).skip(1).any(is_date)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_functions_of_times_and_dates_need_the_zone() {
        for (sql, needs_zone) in [
            (
                "SELECT id, upper(name), updated FROM a WHERE n IN (1)",
                false,
            ),
            ("SELECT * FROM a WHERE at < NOW() AND name = 'x'", false),
            ("SELECT DATE_FORMAT (at, '%H') FROM a", true),
            ("SELECT * FROM a WHERE at >= '2024-07-01'", true),
        ] {
            assert_eq!(computes_local_times(sql), needs_zone, "{sql}");
        }
    }
}

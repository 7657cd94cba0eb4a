//! PostgreSQL's variables and transactions. A variable that would change a result is obeyed or
//! refused.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::tree::IntoTree as _;
use ottla_sql::syntax::Dialect;
use ottla_sql::values::SessionZone;

use super::wire::{MessageStream, PostgresError};

pub(super) const READ_ONLY: &str = "transaction_read_only";
pub(super) const READ_ONLY_DEFAULT: &str = "default_transaction_read_only";
const ZONE: &str = "timezone";
const TIMEOUT: &str = "statement_timeout";
const VALUE_BYTES_MAX: usize = 256;

/// The settings that a client gets at login. Only the time zone can change.
pub(super) const REPORTED: &[(&str, &str)] = &[
    ("server_version", "16.0"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
];
const OTHERS: &[(&str, &str)] = &[
    ("application_name", ""),
    ("default_table_access_method", "heap"),
    ("default_transaction_isolation", "read committed"),
    ("jit", "off"),
    ("max_identifier_length", "249"),
    ("max_index_keys", "32"),
    ("search_path", "public"),
    ("server_version_num", "160000"),
    ("transaction_isolation", "read committed"),
    (READ_ONLY_DEFAULT, "off"),
    (TIMEOUT, "0"),
];

type Values = BTreeMap<String, String>;

/// A PostgreSQL session's configuration variables, as changed by `SET` and `SET LOCAL`, with its
/// open transaction.
#[derive(Debug)]
pub(super) struct Variables {
    dialect: Dialect,
    /// The values at login, which `RESET` restores.
    first: Values,
    session: Values,
    /// The `SET LOCAL` values. They last until the transaction ends or, outside one, until the next
    /// Sync or the end of a simple query.
    local: Values,
    pub(super) transaction: Option<Transaction>,
}

/// A transaction that a PostgreSQL client has opened, with the session variables to restore on
/// rollback. Its statements take effect at once, not at commit.
#[derive(Debug)]
pub(super) struct Transaction {
    before: Values,
    pub(super) has_written: bool,
}

impl Variables {
    /// Creates a session's PostgreSQL variables from their defaults and the parameters of the
    /// client's startup message.
    pub(super) fn new(startup: &Values, wire: &mut MessageStream) -> Result<Self, PostgresError> {
        let session = REPORTED
            .iter()
            .chain(OTHERS)
            .map(|(name, value)| (name.to_lowercase(), (*value).into()))
            .into_map();
        let mut variables = Self {
            dialect: wire.style.dialect,
            first: Values::new(),
            session,
            local: Values::new(),
            transaction: None,
        };

        let options = startup
            .get("options")
            .into_iter()
            .flat_map(|text| text.split_whitespace());
        let options = options.filter_map(|option| {
            option
                .strip_prefix("--")
                .or(option.strip_prefix("-c"))
                .unwrap_or(option)
                .split_once('=')
        });

        for (name, value) in options.chain(startup.iter().map(|(name, value)| (&**name, &**value)))
        {
            match variables.set(&name.to_lowercase().replace('-', "_"), Some(value), false) {
                // JDBC names its machine's zone unasked, and psql its encoding. If they are
                // refused, both take those of the response.
                Err(failure) if name == "TimeZone" && startup.contains_key(name) => {
                    wire.notice(&failure.message);
                }
                Err(_) if name == "client_encoding" => {}
                other => other?,
            }
        }

        Ok(Self {
            first: variables.session.clone(),
            ..variables
        })
    }

    /// Returns the effective value of every PostgreSQL session variable. A value set for the
    /// current transaction overrides the session's.
    pub(super) fn all(&self) -> Values {
        let mut all = self.session.clone();
        all.insert(READ_ONLY.into(), self.session[READ_ONLY_DEFAULT].clone());
        all.into_iter().chain(self.local.clone()).into_map()
    }

    /// Returns the name of the session's time zone.
    pub(super) fn zone(&self) -> &str {
        self.local.get(ZONE).unwrap_or(&self.session[ZONE])
    }

    /// Returns whether the current transaction is read-only, by its own setting or else the
    /// session's default.
    pub(super) fn is_read_only(&self) -> bool {
        self.local
            .get(READ_ONLY)
            .unwrap_or(&self.session[READ_ONLY_DEFAULT])
            == "on"
    }

    /// Returns the statement timeout, or `Duration::MAX` if there is none.
    pub(super) fn timeout(&self) -> Duration {
        duration(self.local.get(TIMEOUT).unwrap_or(&self.session[TIMEOUT]))
            .filter(|timeout| !timeout.is_zero())
            .unwrap_or(Duration::MAX)
    }

    /// Validates and sets a session variable, as `SET LOCAL` does if `is_local`. A `value` of
    /// `None` restores the value that it had at login.
    pub(super) fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        is_local: bool,
    ) -> Result<(), PostgresError> {
        let Some(value) = value.or(self.first.get(name).map(String::as_str)) else {
            return Ok(());
        };
        if let Some(value) = validate_value(name, value, self.dialect)? {
            self.local.remove(name);
            if is_local || name == READ_ONLY {
                &mut self.local
            } else {
                &mut self.session
            }
            .insert(name.into(), value);
        }
        Ok(())
    }

    /// Restores all session variables to their values at login.
    pub(super) fn reset(&mut self) {
        self.session.clone_from(&self.first);
    }

    /// Begins a transaction unless one is open, and saves the session's values for a rollback.
    pub(super) fn begin(&mut self) {
        self.local
            .entry(READ_ONLY.into())
            .or_insert(self.session[READ_ONLY_DEFAULT].clone());
        self.transaction.get_or_insert(Transaction {
            before: self.session.clone(),
            has_written: false,
        });
    }

    /// Ends the transaction, which discards `SET LOCAL` values. A rollback also undoes its other
    /// `SET`s. With `is_chained`, as for `COMMIT AND CHAIN`, a new transaction begins.
    pub(super) fn end_transaction(&mut self, is_commit: bool, is_chained: bool) {
        if let Some(transaction) = self.transaction.take()
            && !is_commit
        {
            self.session = transaction.before;
        }
        self.local.retain(|name, _| is_chained && name == READ_ONLY);
        if is_chained {
            self.begin();
        }
    }
}

/// Validates a session variable's new value, and returns the form to store. Returns `None` if there
/// is nothing to store: the value is the only one supported, or the variable only tunes PostgreSQL.
fn validate_value(
    name: &str,
    value: &str,
    dialect: Dialect,
) -> Result<Option<String>, PostgresError> {
    let refusal = match (name, &*value.to_lowercase()) {
        (READ_ONLY | READ_ONLY_DEFAULT, "on" | "true" | "yes" | "t" | "1") => {
            return Ok(Some("on".into()));
        }
        (READ_ONLY | READ_ONLY_DEFAULT, "off" | "false" | "no" | "f" | "0") => {
            return Ok(Some("off".into()));
        }
        (READ_ONLY | READ_ONLY_DEFAULT, _) => "A transaction's access mode is on or off.",
        (TIMEOUT, _) if duration(value).is_none() => {
            "statement_timeout is a number of milliseconds, or a time such as 5s."
        }
        (TIMEOUT | "application_name", _) => return Ok(Some(format!("{value:.VALUE_BYTES_MAX$}"))),
        (ZONE, zone) if is_utc(zone) => return Ok(Some("UTC".into())),
        (ZONE, _) if dialect == Dialect::Postgres => {
            let unknown =
                || format!("'{value:.VALUE_BYTES_MAX$}' is no time zone such as Asia/Seoul.");
            return zone_name(value)
                .map(Some)
                .ok_or_else(|| PostgresError::new("22023", unknown()));
        }
        (ZONE, _) => {
            "In the dialect ksql a session's time zone is UTC. For another one, write: value AT TIME ZONE \
             'Asia/Seoul', or set ottla.sql.postgres.dialect=postgres."
        }
        ("client_encoding", encoding) if !matches!(encoding, "utf8" | "utf-8" | "unicode") => {
            "The only client_encoding is UTF8."
        }
        ("datestyle", style)
            if ["sql", "german", "postgres"]
                .iter()
                .any(|name| style.contains(name)) =>
        {
            "The only DateStyle is ISO."
        }
        ("standard_conforming_strings", "off" | "false" | "0") => {
            "standard_conforming_strings is always on."
        }
        ("transform_null_equals", "on" | "true" | "1") => "transform_null_equals is always off.",
        ("intervalstyle", "iso_8601" | "sql_standard" | "postgres_verbose") => {
            "The only IntervalStyle is postgres."
        }
        ("bytea_output", "escape") => "The only bytea_output is hex.",
        ("role", role) if role != "none" => "A session keeps the user that has logged in.",
        _ => return Ok(None),
    };
    Err(PostgresError::unsupported(refusal))
}

/// Checks whether a zone means UTC, including `Etc/GMT+0` and `INTERVAL '+00:00' HOUR TO MINUTE`.
fn is_utc(zone: &str) -> bool {
    let name = zone
        .trim_start_matches("etc/")
        .replace(['+', '-', '0', ':'], "");
    matches!(
        &*name,
        "" | "utc"
            | "uct"
            | "gmt"
            | "z"
            | "zulu"
            | "universal"
            | "interval"
            | "intervalhourtominute"
    )
}

/// Normalises a `TimeZone` setting to the name that PostgreSQL shows; `None` if it is invalid. A
/// number or an interval is an offset east of UTC. It is shown in POSIX notation, which inverts the
/// sign: `9` becomes `<+09>-09`.
fn zone_name(value: &str) -> Option<String> {
    let interval = value
        .strip_prefix("interval")
        .map(|rest| rest.trim_end_matches(char::is_alphabetic).trim());
    let minutes = match interval.and_then(|text| text.split_once(':')) {
        Some((hours, minutes)) => Some(
            hours.parse::<f64>().ok()? * 60.0
                + minutes.parse::<f64>().ok()?.copysign(hours.parse().ok()?),
        ),
        None => value.parse::<f64>().ok().map(|hours| hours * 60.0),
    };
    let name = match minutes {
        Some(minutes) if minutes.fract() != 0.0 => return None,
        Some(minutes) => {
            let whole = minutes.abs() as u32;
            let [east, west] = if minutes < 0.0 {
                ['-', '+']
            } else {
                ['+', '-']
            };
            let clock = format!("{:02}:{:02}", whole / 60, whole % 60);
            format!(
                "<{east}{0}>{west}{0}",
                clock.strip_suffix(":00").unwrap_or(&clock)
            )
        }
        None => {
            let region = jiff::tz::TimeZone::get(value).ok();
            region
                .as_ref()
                .and_then(|zone| zone.iana_name())
                .map_or_else(|| value.to_uppercase(), str::to_owned)
        }
    };
    let is_valid = name.len() <= VALUE_BYTES_MAX && SessionZone::named(&name).is_some();
    is_valid.then_some(name)
}

/// Parses a number of milliseconds or a duration with units. Returns `None` if it is invalid or
/// negative.
fn duration(text: &str) -> Option<Duration> {
    text.parse()
        .map(Duration::from_millis)
        .ok()
        .or_else(|| text.parse::<jiff::SignedDuration>().ok()?.try_into().ok())
}

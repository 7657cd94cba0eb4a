//! Notices that the source was restored from a backup that includes the slot.
//!
//! Such a server writes other transactions at LSNs that the stream has already passed. Its slot is
//! then behind the offset, as it also is after an ordinary restart. So the log between the two is
//! decoded again, and has to end with the transaction that the stream read last.

use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, Serialize};

use super::pgoutput::{self, Message};
use super::settings::Settings;
use super::stream::MESSAGES_VERSION;
use crate::database::Result;
use crate::postgres::{Connection, text};

/// The field of the offset that has the [`History`] as JSON. Exact copies have it in their own.
pub(super) const OFFSET_FIELD: &str = "ottla_history_v1";
/// The `Begin` message of the slot's last transaction that commits before `$2`, or as text `$4`.
const LAST_BEGIN: &str = "SELECT data FROM pg_logical_slot_peek_binary_changes($1, $4::pg_lsn,
    NULL, 'proto_version', '1', 'publication_names', $3 MESSAGES)
    WHERE get_byte(data, 0) = ascii('B') AND substr(data, 2, 8) < int8send($2::int8)
    ORDER BY data DESC LIMIT 1";

/// The source database's last known start time and commit. They are kept to detect that it has been
/// restored from a backup.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    /// The server's start time when its log was last known to be the same.
    server_start: Option<String>,
    /// The commit LSN and time of the stream's last transaction.
    pub(super) last_commit: Option<(u64, i64)>,
    /// Transactions before this LSN are unknown, as after taking over an offset of Debezium.
    #[serde(default)]
    first_lsn: u64,
    /// A snapshot has replaced lost changes, so copies may keep rows that the source lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) lacks_deletes: bool,
}

impl History {
    /// Clears PostgreSQL's remembered start time and last commit, which serve to detect a restore
    /// from backup. Call it before starting afresh with a new snapshot or replication slot.
    pub(super) fn reset_restore_detection(&mut self) {
        *self = Self {
            lacks_deletes: self.lacks_deletes,
            ..Self::default()
        };
    }

    /// Notes that replication streaming begins at `lsn`, for later detecting a database that was
    /// restored from a backup. Each call records the PostgreSQL server's start time. Only the first
    /// call's `lsn` is kept, as the point before which nothing was streamed.
    pub(super) fn note_stream_start(
        &mut self,
        lsn: u64,
        connection: &mut Connection,
    ) -> Result<()> {
        if self.server_start.is_none() {
            self.first_lsn = lsn;
        }
        self.record_server_start(connection)
    }

    /// Remembers when the PostgreSQL server last started. A different start time later on means
    /// that it may have been restored from a backup.
    pub(super) fn record_server_start(&mut self, connection: &mut Connection) -> Result<()> {
        self.server_start = Some(server_start(connection)?);
        Ok(())
    }

    /// Returns whether PostgreSQL's write-ahead log differs from what was streamed earlier, as
    /// after a restore from backup. It checks the log between the replication slot's LSN
    /// (`confirmed`) and the LSN in the connector's saved offset (`read`).
    pub(super) fn has_diverged(
        &self,
        confirmed: u64,
        read: u64,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<bool> {
        let expected = self.last_commit.filter(|(lsn, _)| *lsn >= confirmed);
        let end = expected.map_or(read, |(lsn, _)| read.max(lsn + 1));
        let started = server_start(connection)?;
        if end <= confirmed
            || self
                .server_start
                .as_ref()
                .is_none_or(|known| *known == started)
        {
            return Ok(false);
        }

        let publication = escape_identifier(settings.config.string("publication.name"));
        let parameters = [
            settings.config.string("slot.name"),
            &end.to_string(),
            &publication,
            &pgoutput::lsn_text(end),
        ];
        let messages = if connection.version()? >= MESSAGES_VERSION {
            ", 'messages', 'true'"
        } else {
            ""
        };
        let sql = LAST_BEGIN.replace("MESSAGES", messages);
        let last = connection
            .rows(&sql, &parameters)?
            .pop()
            .and_then(|[data]| text::parse_bytea(&data));

        Ok(match last.as_deref().and_then(pgoutput::parse_message) {
            Some(Message::Begin {
                commit_lsn, time, ..
            }) if expected.is_some() || commit_lsn >= self.first_lsn => {
                expected != Some((commit_lsn, time))
            }
            _ => expected.is_some(),
        })
    }
}

/// Queries the time at which the PostgreSQL server was started.
fn server_start(connection: &mut Connection) -> Result<String> {
    connection.query_value("SELECT pg_postmaster_start_time()", &[])
}

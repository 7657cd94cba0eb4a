//! The work of `ottla capture` in the source and in the second database. Errors are sentences.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Context, Environment, Properties, properties};

use super::notes::{self, EarlierIdentity, Notes};
use super::{
    ID_KEY, Signal, event, guard, is_captured, publishing, removal, signal_prefix, tables_of_others,
};
use crate::capture::settings::Settings;
use crate::capture::stream::MESSAGES_VERSION;
use crate::capture::structure::{self, Structure};
use crate::capture::{catalogue, definition, slot};
use crate::jdbc::{self, CopyState, ExistingTable};
use crate::postgres::Connection;

/// No two databases share these, even if one is a clone of the other.
const IDENTITY: &str = "SELECT concat(pg_postmaster_start_time(), ' ', current_database())";

pub(super) const INSUFFICIENT_PRIVILEGE: &str = "42501";

pub(super) type Result<T> = std::result::Result<T, String>;

/// A connection to the PostgreSQL database whose changes are captured, with the connector's
/// settings.
pub struct Source {
    pub(super) settings: Settings,
    pub(super) connection: Connection,
}

/// A connection to the PostgreSQL database into which `ottla capture` copies the source's tables.
pub struct Target {
    pub(super) connection: Connection,
    user: String,
    capture_id: String,
}

/// A source table that the capture's settings select, with its topic and any reason why it cannot
/// be captured.
#[derive(Clone)]
pub struct SourceTable {
    /// `SCHEMA.TABLE`
    pub name: String,
    /// The topic of its events.
    pub topic: String,
    /// Why it is left out, with the remedy.
    pub obstacle: Option<String>,
    pub(super) structure: Structure,
}

/// The result of checking a source database before a capture: the SQL that an administrator must
/// run first, the SQL that the connector will run, and advice.
#[derive(Default)]
pub struct Findings {
    /// An administrator has to run these first.
    pub missing: Vec<String>,
    /// The connector will run these.
    pub planned: Vec<String>,
    /// Advice for the user.
    pub notes: Vec<String>,
}

/// Creates a plugin context without worker settings or offsets, for connecting to a database
/// outside a Connect worker.
fn context() -> Context {
    Context::new(Environment::native(Properties::new()), "capture", 0, &[])
}

/// Converts an error to its message.
pub(super) fn error_message(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl Source {
    /// Converts a `postgres://` URL into the capture connector's `database.*` settings. Fails
    /// unless it names exactly one host.
    pub fn keys(url: &str) -> Result<Properties> {
        let server = jdbc::url::postgres_server(url)?;
        let [(host, port)] = &server.hosts[..] else {
            return Err("the URL has to name one host".to_owned());
        };
        let login = [
            ("hostname", host.clone()),
            ("port", port.to_string()),
            ("dbname", server.database.clone()),
            ("user", server.user.clone()),
            ("password", server.password.clone()),
        ];
        let all = login
            .into_iter()
            .chain(server.security.with_embedded_root().to_postgres())
            .filter(|(_, value)| !value.is_empty());
        Ok(all
            .map(|(name, value)| (format!("database.{name}"), value))
            .into_map())
    }

    /// Connects to the source database with a capture connector's settings.
    pub fn open(config: &Properties) -> Result<Self> {
        let config = definition::definition()
            .parse(config)
            .map_err(error_message)?;
        let settings = Settings::new(&config, &context()).map_err(error_message)?;
        Ok(Self {
            connection: slot::connect(&settings).map_err(|error| error.message)?,
            settings,
        })
    }

    /// Lists the captured tables in the order of their names.
    pub fn tables(&mut self) -> Result<Vec<SourceTable>> {
        let mut all = self.selected_tables()?;
        let left_out = tables_of_others(&all, &self.settings);
        all.retain(|table| !left_out.contains(&table.oid));
        let may_alter = self.may_alter_publication()? != Some(false);
        let of_others = |table: &Structure| {
            let leaves = table
                .leaves()
                .iter()
                .filter(|leaf| !publishing::may_publish(leaf, may_alter));
            let statements = leaves
                .flat_map(|leaf| publishing::publication_statements(leaf, table, &self.settings));
            (!publishing::is_published(table))
                .then(|| Vec::from_iter(statements).join(" "))
                .filter(|sql| !sql.is_empty())
        };
        let table = |structure: Structure| SourceTable {
            name: structure.full_name(),
            topic: event::topic(&self.settings, &structure),
            obstacle: publishing::uncapturable_reason(&structure, &self.settings).or_else(|| {
                Some(format!(
                    "An administrator has to run {}",
                    of_others(&structure)?
                ))
            }),
            structure,
        };
        let mut tables = Vec::from_iter(all.into_iter().map(table));
        tables.sort_by(|first, second| first.name.cmp(&second.name));
        Ok(tables)
    }

    /// Reads the tables that the settings select, whoever owns them.
    pub(super) fn selected_tables(&mut self) -> Result<Vec<Structure>> {
        let mut all =
            structure::read(&mut self.connection, &self.settings, &[]).map_err(error_message)?;
        all.retain(|table| is_captured(table, &self.settings));
        Ok(all)
    }

    /// Maps a change data topic back to its PostgreSQL table, as `SCHEMA.TABLE`, if the capture's
    /// settings exclude that table. Otherwise returns `None`.
    pub fn excluded_table(&self, topic: &str) -> Option<String> {
        event::excluded_table(&self.settings, topic)
    }

    /// Tells whether the connector may alter the publication; `None` if that does not exist.
    pub(super) fn may_alter_publication(&mut self) -> Result<Option<bool>> {
        let found =
            notes::own_publication(&mut self.connection, &self.settings).map_err(error_message)?;
        Ok(found.map(|publication| {
            publication.is_owned && !self.settings.has_administrators_publication()
        }))
    }

    /// Returns whether the connector's replication slot exists and has a confirmed flush LSN.
    pub fn has_slot(&mut self) -> Result<bool> {
        let sql = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL";
        let found = self
            .connection
            .rows::<0>(sql, &[self.settings.config.string("slot.name")]);
        Ok(!found.map_err(error_message)?.is_empty())
    }

    /// Tells whether the connector's replication slot exists and has not been invalidated.
    pub fn has_valid_slot(&mut self) -> Result<bool> {
        let sql = format!(
            "SELECT FROM pg_replication_slots slot \
             WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL AND NOT {}",
            slot::IS_LOST
        );
        let found = self
            .connection
            .rows::<0>(&sql, &[self.settings.config.string("slot.name")]);
        Ok(!found.map_err(error_message)?.is_empty())
    }

    /// Checks whether the PostgreSQL database's settings, privileges and publication are ready for
    /// change data capture. Returns advice and the SQL statements that have yet to be run. Changes
    /// nothing.
    pub fn check(&mut self) -> Result<Findings> {
        let mut findings = self.check_server()?;
        let tables = self.tables()?;
        let may_alter = self.may_alter_publication()?;
        let Self {
            connection,
            settings,
        } = self;
        let name = settings.config.string("publication.name");
        if may_alter.is_none() && settings.has_administrators_publication() {
            return Err(format!("the source has no publication {name}"));
        }

        let sql = "SELECT has_database_privilege(current_database(), 'CREATE')";
        let may_create = connection
            .query_value::<String>(sql, &[])
            .map_err(error_message)?
            == "t";

        let mut statements = Vec::new();
        let mut may_run = may_alter.is_some() || may_create;
        if may_alter.is_none() {
            statements.push(
                publishing::create_publication_sql(connection, settings).map_err(error_message)?,
            );
        }

        for SourceTable {
            structure: table, ..
        } in &tables
        {
            findings
                .missing
                .extend(publishing::missing_grants(table, settings));
            for leaf in table.leaves() {
                let of_leaf = publishing::publication_statements(leaf, table, settings);
                may_run &=
                    of_leaf.is_empty() || publishing::may_publish(leaf, may_alter != Some(false));
                statements.extend(of_leaf);
            }
        }

        if !may_run && may_alter.is_none() {
            let mut notes = Notes::new(false);
            for leaf in
                publishing::becoming_full(tables.iter().map(|table| &table.structure), settings)
            {
                notes.add(leaf, &EarlierIdentity::of(leaf), None);
            }
            statements.push(notes.comment_sql(name));
        }

        if may_run {
            &mut findings.planned
        } else {
            &mut findings.missing
        }
        .extend(statements);

        let mut seen = BTreeSet::new();
        findings
            .missing
            .retain(|statement| seen.insert(statement.clone()));
        Ok(findings)
    }

    /// Creates PostgreSQL event triggers that keep DDL from leaving a published table without a
    /// usable replica identity, which would make its updates fail. Returns the name of the
    /// triggers' schema. Creates nothing and returns `None` if they exist already or the user may
    /// not create them.
    pub fn create_guard(&mut self) -> Result<Option<&'static str>> {
        let Some(statement) =
            guard::create_triggers_sql(&mut self.connection).map_err(error_message)?
        else {
            return Ok(None);
        };
        match self.connection.command(&statement) {
            Ok(_) => Ok(Some(guard::NAME)),
            Err(error) if error.code == INSUFFICIENT_PRIVILEGE => Ok(None),
            // Another capture may have created it meanwhile.
            Err(_) if self.guard()?.is_some() => Ok(None),
            Err(error) => Err(format!(
                "cannot create the event trigger {}: {error}",
                guard::NAME
            )),
        }
    }

    /// Returns the name of the connector's PostgreSQL event trigger, or `None` if it is not
    /// installed. The trigger keeps published tables' replica identities valid after DDL, since
    /// `UPDATE` would otherwise fail. Its schema has the same name.
    pub fn guard(&mut self) -> Result<Option<&'static str>> {
        Ok(guard::triggers_exist(&mut self.connection)
            .map_err(error_message)?
            .then_some(guard::NAME))
    }

    /// Checks the server's prerequisites for a capture, such as PostgreSQL 14 or later,
    /// `wal_level`, a free replication slot and the user's right to replicate.
    fn check_server(&mut self) -> Result<Findings> {
        let Self {
            connection,
            settings,
        } = self;
        if connection.version().map_err(error_message)? < MESSAGES_VERSION {
            return Err("the source has to be PostgreSQL 14 or later".to_owned());
        }

        let sql = "SELECT pg_is_in_recovery(), current_setting('wal_level'), \
                   current_setting('max_slot_wal_keep_size'), current_setting('max_replication_slots'), \
                   (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> $1), \
                   (SELECT rolsuper OR rolreplication FROM pg_roles WHERE rolname = session_user), \
                   (SELECT min(rolname) FROM pg_roles \
                   WHERE rolname IN ('rds_replication', 'cloudsqlsuperuser', 'neon_superuser'))";
        let found = connection
            .rows(sql, &[settings.config.string("slot.name")])
            .map_err(error_message)?;
        let [
            is_standby,
            wal_level,
            kept_max,
            slots_max,
            slots,
            may_stream,
            hosts_role,
        ] = found.into_iter().next().unwrap_or_default();

        if is_standby == "t" {
            return Err("the source is a standby: name its primary".to_owned());
        }

        let mut findings = Findings::default();
        if wal_level != "logical" {
            let statement = match hosts_role.as_str() {
                "rds_replication" => {
                    "-- Set rds.logical_replication = 1 in the parameter group, and reboot."
                }
                "cloudsqlsuperuser" => {
                    "-- Set the instance's flag cloudsql.logical_decoding to on."
                }
                "neon_superuser" => "-- Enable logical replication in the project's settings.",
                _ => "ALTER SYSTEM SET wal_level = logical; -- then restart the server",
            };
            findings.missing.push(statement.to_owned());
        }

        let slots: u32 = slots.parse().unwrap_or(0);
        if slots_max.parse().is_ok_and(|max: u32| slots >= max) {
            let wanted = slots + 10;
            findings.missing.push(format!(
                "ALTER SYSTEM SET max_replication_slots = {wanted}; -- then restart the server"
            ));
        }

        // A hosted server grants replication by a role of its own.
        match slot::connect_for_replication(settings) {
            Err(_) if may_stream != "t" => {
                let user = postgres_protocol::escape::escape_identifier(&settings.server.user);
                findings.missing.push(match hosts_role.as_str() {
                    "rds_replication" => format!("GRANT rds_replication TO {user};"),
                    _ => format!("ALTER ROLE {user} REPLICATION;"),
                });
            }
            Err(error) if findings.missing.is_empty() => return Err(error.message),
            _ => {}
        }

        if kept_max == "-1" {
            let note = "While the capture is stopped, PostgreSQL keeps its log without a limit. \
                        max_slot_wal_keep_size sets one; beyond it, the tables are copied again.";
            findings.notes.push(note.to_owned());
        }
        Ok(findings)
    }

    /// Asks the running capture connector to check its tables and to copy the tables of `topics`
    /// again. The request is written to PostgreSQL's WAL, and its position (LSN) is returned. A
    /// table replicated up to that LSN holds everything committed before this call.
    pub fn signal(&mut self, topics: &[String]) -> Result<u64> {
        let content = serde_json::json!(Signal {
            copy: topics.to_vec()
        })
        .to_string();
        let sql = "SELECT pg_logical_emit_message(true, $1, $2::text) - '0/0'";
        self.connection
            .query_value(sql, &[&signal_prefix(&self.settings), &content])
            .map_err(error_message)
    }

    /// Returns the LSN of the end of the source database's write-ahead log. A capture connector
    /// that has read this far has seen every signal, or command, sent to it earlier.
    pub fn log_end(&mut self) -> Result<u64> {
        catalogue::log_end(&mut self.connection).map_err(error_message)
    }

    /// Drops the capture's replication slot, and undoes its changes to the source database.
    pub fn remove(&mut self) -> Result<()> {
        removal::drop_slot(self)?;
        removal::undo_changes(self).map(drop)
    }

    /// Asks PostgreSQL whether any client is streaming from the connector's replication slot.
    pub fn is_streamed(&mut self) -> Result<bool> {
        slot::is_active(&mut self.connection, &self.settings).map_err(|error| error.message)
    }
}

impl Target {
    /// Converts a `postgres://` URL into the JDBC sink's `connection.*` settings.
    pub fn keys(url: &str) -> Result<Properties> {
        let server = jdbc::url::postgres_server(url)?;
        let hosts = server.hosts.iter().map(|(host, port)| {
            if host.contains(':') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            }
        });
        let database = percent_encoding::utf8_percent_encode(
            &server.database,
            percent_encoding::NON_ALPHANUMERIC,
        );

        let query = ::url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(server.security.with_embedded_root().to_postgres())
            .finish();
        let url = format!(
            "jdbc:postgresql://{}/{database}?{query}",
            Vec::from_iter(hosts).join(",")
        );
        let all = [
            ("connection.url", &*url),
            ("connection.user", &server.user),
            ("connection.password", &server.password),
        ];
        Ok(properties(
            all.into_iter().filter(|(_, value)| !value.is_empty()),
        ))
    }

    /// Connects to the target database with a JDBC sink's settings.
    pub fn open(config: &Properties) -> Result<Self> {
        let server = jdbc::url::sink_server(config)?;
        let context = context();
        let connection =
            server.connect(|host, port| Connection::open(&server, host, port, &[], &context));
        let mut connection = connection.map_err(error_message)?;
        connection.restrict_search_path().map_err(error_message)?;
        Ok(Self {
            connection,
            user: server.user,
            capture_id: config.get(ID_KEY).cloned().unwrap_or_default(),
        })
    }

    /// Checks that the copied tables would replace no other data in the target database. Returns
    /// the SQL statements that must still be run there.
    pub fn check(&mut self, source: &mut Source) -> Result<Vec<String>> {
        let identity = |connection: &mut Connection| {
            connection
                .query_value::<String>(IDENTITY, &[])
                .map_err(error_message)
        };
        if identity(&mut self.connection)? == identity(&mut source.connection)? {
            return Err("--to names the source itself".to_owned());
        }

        let states = self.states()?;
        let mut taken = Vec::new();
        for SourceTable {
            name,
            topic,
            structure,
            ..
        } in source.tables()?
        {
            let quoted = structure.quoted();
            let mut found = self
                .connection
                .rows(ExistingTable::QUERY, &[&quoted])
                .map_err(error_message)?;
            let Some(existing) = found.pop().map(ExistingTable::new) else {
                continue;
            };

            if states.get(&topic).is_some_and(|state| {
                state.capture_id == self.capture_id && existing.belongs_to(state)
            }) {
                continue;
            }

            let owner = states.iter().find(|(other, state)| {
                **other != topic && state.table_oid.as_ref() == Some(&existing.oid)
            });
            if let Some(obstacle) = existing
                .obstacle
                .or(owner.map(|(other, _)| format!("is the copy of {other}")))
            {
                return Err(format!(
                    "{name} in the second database {obstacle}: change or drop it, or --exclude it"
                ));
            }

            if !self
                .connection
                .command(&format!("SELECT FROM {quoted} LIMIT 1"))
                .map_err(error_message)?
                .is_empty()
            {
                taken.push(name);
            }
        }

        if !taken.is_empty() {
            return Err(format!(
                "the second database has its own rows in {}: empty or drop those tables",
                taken.join(", ")
            ));
        }

        let sql = "SELECT format('GRANT CREATE ON DATABASE %I TO %I;', current_database(), $1::text) \
                   WHERE NOT has_database_privilege(current_database(), 'CREATE') \
                   UNION ALL SELECT format('GRANT CREATE ON SCHEMA public TO %I;', $1::text) \
                   FROM pg_namespace WHERE nspname = 'public' AND NOT has_schema_privilege(oid, 'CREATE')";
        Ok(self
            .connection
            .rows::<1>(sql, &[&self.user])
            .map_err(error_message)?
            .into_flattened())
    }

    /// Refuses a new change capture that could form a replication loop, in which old rows would
    /// overwrite newer rows. A loop is possible if the source database is another capture's target,
    /// and the target database is another capture's source.
    pub fn check_direction(&mut self, source: &mut Source) -> Result<()> {
        let copies = "SELECT FROM pg_namespace WHERE nspname = '_ottla'";
        let slots = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database() \
                     AND slot_name ~ '^ottla_'";
        let is_source_a_copy = !source
            .connection
            .rows::<0>(copies, &[])
            .map_err(error_message)?
            .is_empty();

        match self
            .connection
            .rows(slots, &[])
            .map_err(error_message)?
            .pop()
        {
            Some([slot]) if is_source_a_copy => Err(format!(
                "changes could go round in a circle: the source holds copies, and the slot {slot} captures \
                 the second database. Remove that capture first, or drop the source's schema _ottla if no \
                 capture writes there any more"
            )),
            _ => Ok(()),
        }
    }

    /// Gives up this change capture's claim on the target tables of the topics that begin with
    /// `prefix`, by deleting their saved replication state. Another capture may then use those
    /// tables, once they are empty.
    pub fn release(&mut self, prefix: &str) -> Result<()> {
        let sql = format!(
            "DELETE FROM {} WHERE starts_with(topic, $1) AND state ->> 'capture_id' = $2",
            CopyState::TABLE
        );
        self.connection
            .rows::<0>(&sql, &[prefix, &self.capture_id])
            .map(drop)
            .map_err(error_message)
    }

    /// Returns how far each captured table has been replicated into the target database, keyed by
    /// topic. Each tuple holds the source LSN known to be reached, the number of rows copied, and
    /// any error message.
    pub fn progress(&mut self) -> Result<BTreeMap<String, (u64, u64, Option<String>)>> {
        Ok(self
            .states()?
            .into_iter()
            .filter(|(_, state)| state.capture_id == self.capture_id && !state.is_dropped())
            .map(|(topic, state)| (topic, (state.lsn, state.copied_rows, state.problem)))
            .into_map())
    }

    /// Reads how far each captured table has been replicated into the target database, keyed by
    /// topic. Returns an empty map if the sink's bookkeeping table does not exist there.
    fn states(&mut self) -> Result<BTreeMap<String, CopyState>> {
        let exists: String = self
            .connection
            .query_value("SELECT to_regclass($1) IS NOT NULL", &[CopyState::TABLE])
            .map_err(error_message)?;
        if exists != "t" {
            return Ok(BTreeMap::new());
        }

        let rows = self.connection.rows(
            &format!("SELECT topic, state FROM {}", CopyState::TABLE),
            &[],
        );
        let state = |[topic, json]: [String; 2]| {
            Ok((topic, serde_json::from_str(&json).map_err(error_message)?))
        };
        rows.map_err(error_message)?
            .into_iter()
            .map(state)
            .collect()
    }
}

//! The publication: sets it up, and compares it with the tables that are to be captured.

use std::collections::BTreeMap;

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Error, Result};
use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;

use super::catalogue::{self, CapturedTable};
use super::pgoutput::Relation;
use super::settings::Settings;
use super::table::{Table, generated_key_error};
use crate::database::Patterns;
use crate::postgres::{Connection, unexpected_response};

const AUTOCREATE: &str = "publication.autocreate.mode";
/// The first release that can publish generated columns.
const GENERATED_VERSION: u32 = 180_000;

/// A PostgreSQL publication, which says which tables and kinds of change are replicated. It is read
/// from `pg_publication`, which has fewer columns in older PostgreSQL versions.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Publication {
    puballtables: bool,
    pubinsert: bool,
    pubupdate: bool,
    pubdelete: bool,
    pubgencols: String,
    /// The published tables, by the OIDs that the stream uses.
    #[serde(skip)]
    members: BTreeMap<u32, Member>,
}

/// The column list and row filter with which a PostgreSQL publication includes one table, from
/// `pg_publication_tables`.
#[derive(Deserialize)]
struct Member {
    attnames: Option<Vec<String>>,
    rowfilter: Option<String>,
}

/// The columns and row filter with which a snapshot reads a table. They match the PostgreSQL
/// publication's, so that the snapshot and the change stream cover the same data.
pub(super) struct Selection {
    pub(super) table: Table,
    /// `FROM … WHERE …`
    pub(super) from: String,
    /// `from` has a row filter, whose functions and operators are those of `pg_catalog`.
    pub(super) has_row_filter: bool,
}

impl Publication {
    /// Loads the PostgreSQL publication that `publication.name` names, with its tables. Returns
    /// `None` if it does not exist, or if the connector only takes a snapshot and so needs no
    /// publication.
    pub(super) fn find(connection: &mut Connection, settings: &Settings) -> Result<Option<Self>> {
        let name = settings.config.string("publication.name");
        let found = connection
            .rows(
                "SELECT to_jsonb(p) FROM pg_publication p WHERE pubname = $1",
                &[name],
            )?
            .pop();
        let Some([json]) = found else {
            return Ok(None);
        };
        if !settings.streams() {
            return Ok(None);
        }

        let mut publication: Self =
            serde_json::from_str(&json).map_err(|_| unexpected_response())?;
        let sql = "SELECT c.oid, to_jsonb(p) FROM pg_publication_tables p JOIN pg_namespace n ON nspname = schemaname \
                   JOIN pg_class c ON (relnamespace, relname) = (n.oid, tablename) WHERE pubname = $1";
        for [oid, json] in connection.rows(sql, &[name])? {
            publication.members.insert(
                catalogue::parse_number(&oid)?,
                serde_json::from_str(&json).map_err(|_| unexpected_response())?,
            );
        }
        Ok(Some(publication))
    }

    /// Tells whether the publication includes stored generated columns.
    fn has_generated_columns(&self) -> bool {
        self.pubgencols == "s"
    }

    /// Determines which columns and rows of `table` a snapshot should read, according to the
    /// PostgreSQL publication's column lists and row filters.
    pub(super) fn select(
        &self,
        table: &CapturedTable,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<Selection> {
        let mut columns = catalogue::columns(connection, table.oid)?;
        // A copy would keep the snapshot's value of a column that no change has.
        columns.retain(|column| {
            !column.is_generated || !settings.streams() || self.has_generated_columns()
        });
        let mut from = format!("FROM {} WHERE true", table.quoted());
        let mut has_row_filter = false;
        let leaves = if table.is_partitioned {
            catalogue::leaf_tables(connection, table.oid)?
        } else {
            Vec::new()
        };

        for (oid, member) in leaves
            .iter()
            .chain([table])
            .filter_map(|table| self.members.get_key_value(&table.oid))
        {
            columns.retain(|column| {
                member
                    .attnames
                    .as_ref()
                    .is_none_or(|names| names.contains(&column.column.name))
            });

            let others = if *oid == table.oid {
                String::new()
            } else {
                format!("tableoid OPERATOR(pg_catalog.<>) {oid} OR ")
            };
            has_row_filter |= member.rowfilter.is_some();
            from.extend(
                member
                    .rowfilter
                    .iter()
                    .map(|filter| format!(" AND ({others}{filter})")),
            );
        }

        let CapturedTable {
            oid,
            schema,
            name,
            identity,
            ..
        } = table.clone();
        let relation = Relation {
            schema,
            name,
            identity,
            columns: columns.into_iter().map(|column| column.column).collect(),
        };
        Ok(Selection {
            table: Table::new(oid, relation, &[], connection, settings)?,
            from,
            has_row_filter,
        })
    }

    /// Tells whether this PostgreSQL publication delivers all of the table's row changes to the
    /// table's topic. A partitioned table also qualifies if all its partitions are published and
    /// none is captured separately.
    fn covers(
        &self,
        table: &CapturedTable,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<bool> {
        let is_passed_up = |leaf: &CapturedTable| {
            self.members.contains_key(&leaf.oid) && !settings.captures(&leaf.schema, &leaf.name)
        };
        Ok(self.members.contains_key(&table.oid)
            || table.is_partitioned
                && catalogue::leaf_tables(connection, table.oid)?
                    .iter()
                    .all(is_passed_up))
    }
}

/// Lists the tables that the PostgreSQL publication should hold: the captured tables, and the
/// signal table through which users send the connector commands.
fn wanted_tables(connection: &mut Connection, settings: &Settings) -> Result<Vec<CapturedTable>> {
    let mut tables = catalogue::all_tables(connection)?;
    tables.retain(|table| {
        settings.captures(&table.schema, &table.name)
            || settings.is_signal_table(&table.schema, &table.name)
    });
    Ok(tables)
}

/// Creates or updates the connector's PostgreSQL publication, as `publication.autocreate.mode`
/// allows. The publication must exist before the replication slot, because the server decodes each
/// change with the publication as it was when the change was made.
pub(super) fn prepare(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let config = &settings.config;
    let mut tables = wanted_tables(connection, settings)?;
    tables.retain(|table| table.is_logged);
    let name = config.string("publication.name");
    let mode = config.string(AUTOCREATE);
    let options = [
        config
            .boolean("publish.via.partition.root")
            .then_some("publish_via_partition_root = true"),
        (connection.version()? >= GENERATED_VERSION)
            .then_some("publish_generated_columns = stored"),
    ];
    let options = Vec::from_iter(options.into_iter().flatten()).join(", ");
    let options = if options.is_empty() {
        options
    } else {
        format!("WITH ({options})")
    };

    let create = |tables: &str| {
        format!(
            "CREATE PUBLICATION {} {tables} {options}",
            escape_identifier(name)
        )
    };
    let found = Publication::find(connection, settings)?;
    let statements = match (mode, &found) {
        ("disabled", None) => {
            return Err(
                Error::failed(format!("The publication {name} does not exist."))
                    .with_key(AUTOCREATE),
            );
        }
        ("filtered", _) if tables.is_empty() => {
            return Err(
                Error::failed("No table is there to be published.").with_key("table.include.list")
            );
        }
        ("filtered", Some(found)) if !found.puballtables => {
            alter_publication_sql(connection, &tables, settings)?
        }
        (_, Some(_)) => String::new(),
        ("filtered", None) => create(&format!(
            "FOR TABLE {}",
            Vec::from_iter(tables.iter().map(CapturedTable::quoted)).join(", ")
        )),
        ("no_tables", None) => create(""),
        (_, None) => create("FOR ALL TABLES"),
    };

    let failed = |error| {
        Error::failed(format!("Cannot set up the publication {name}: {error}")).with_key(AUTOCREATE)
    };
    connection.command(&statements).map_err(failed)?;
    let lacks_generated = omits_generated_columns(found.as_ref(), connection)?
        && connection.version()? >= GENERATED_VERSION;
    tables
        .iter()
        .try_for_each(|table| set_identity(connection, table, lacks_generated, settings))
}

/// Tells whether PostgreSQL's replication stream will lack generated columns. It will if the server
/// is too old to publish them, or if the existing publication `found` leaves them out.
fn omits_generated_columns(
    found: Option<&Publication>,
    connection: &mut Connection,
) -> Result<bool> {
    Ok(connection.version()? < GENERATED_VERSION
        || found.is_some_and(|publication| !publication.has_generated_columns()))
}

/// Returns the `ALTER PUBLICATION` statements that add the missing `tables` to the PostgreSQL
/// publication. Surplus tables are dropped only if the database has no other replication slot,
/// since another connector may share the publication.
fn alter_publication_sql(
    connection: &mut Connection,
    tables: &[CapturedTable],
    settings: &Settings,
) -> Result<String> {
    let [name, slot] = ["publication.name", "slot.name"].map(|key| settings.config.string(key));
    let sql = "SELECT prrelid, prrelid::regclass FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid \
               WHERE pubname = $1";
    let mut members = connection
        .rows(sql, &[name])?
        .into_iter()
        .map(|[oid, name]| (oid, name))
        .into_map();
    let alter = |verb, table: &str| {
        format!(
            "ALTER PUBLICATION {} {verb} TABLE ONLY {table};",
            escape_identifier(name)
        )
    };

    let missing = tables
        .iter()
        .filter(|table| members.remove(&table.oid.to_string()).is_none());
    let mut statements: String = missing.map(|table| alter("ADD", &table.quoted())).collect();
    if connection
        .command("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()")?
        == [[slot]]
    {
        statements.extend(members.values().map(|table| alter("DROP", table)));
    }
    Ok(statements)
}

/// Sets the table's `REPLICA IDENTITY` as `replica.identity.autoset.values` specifies, if it
/// matches the table. `refuses_generated` says that `FULL` would make PostgreSQL reject updates of
/// a table with generated columns. That combination is then an error.
fn set_identity(
    connection: &mut Connection,
    table: &CapturedTable,
    refuses_generated: bool,
    settings: &Settings,
) -> Result<()> {
    let name = table.full_name();
    let Some((_, identity)) = settings
        .identities
        .iter()
        .find(|(tables, _)| tables.matches(&name))
    else {
        return Ok(());
    };

    let letter = identity
        .bytes()
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase();
    if letter == b'f'
        && refuses_generated
        && catalogue::columns(connection, table.oid)?
            .iter()
            .any(|column| column.is_generated)
    {
        let message = format!(
            "With REPLICA IDENTITY FULL every UPDATE of {name} would fail. First run ALTER PUBLICATION {} \
             SET (publish_generated_columns = stored).",
            settings.config.string("publication.name")
        );
        return Err(Error::setting("replica.identity.autoset.values", message));
    }

    // A partition has its own identity, and its indexes have their own names.
    let leaves = if table.is_partitioned && letter != b'u' {
        catalogue::leaf_tables(connection, table.oid)?
    } else {
        Vec::new()
    };
    // ALTER TABLE takes a lock, so skip tables that already have this identity.
    for table in leaves
        .iter()
        .chain([table])
        .filter(|table| table.identity != letter)
    {
        connection.command(&format!(
            "ALTER TABLE {} REPLICA IDENTITY {identity}",
            table.quoted()
        ))?;
    }
    Ok(())
}

/// Fails if the write-ahead log would lack a column of a captured table's primary key, because it
/// is generated or outside the replica identity.
pub(super) fn check_keys(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let lacks_generated = omits_generated_columns(
        Publication::find(connection, settings)?.as_ref(),
        connection,
    )?;
    let sql = "SELECT nspname, relname, attname, to_jsonb(a) ->> 'attgenerated', attnum <> ALL (other.indkey::int2[]) \
               FROM pg_constraint JOIN pg_class c ON c.oid = conrelid JOIN pg_namespace n ON n.oid = relnamespace \
               JOIN pg_attribute a ON attrelid = c.oid AND attnum = ANY (conkey) \
               LEFT JOIN pg_index other ON indrelid = c.oid AND indisreplident WHERE contype = 'p'";

    for [schema, table, column, generated, is_outside] in connection.rows(sql, &[])? {
        let name = format!("{schema}.{table}");
        if !settings.captures(&schema, &table) || settings.has_custom_key(&name) {
            continue;
        }
        if lacks_generated && !generated.is_empty() {
            return Err(generated_key_error(&format!("{name}.{column}")));
        }

        if is_outside == "t"
            && !settings
                .identities
                .iter()
                .any(|(tables, _)| tables.matches(&name))
        {
            let message = format!(
                "The replica identity of {name} lacks {column} of its primary key, so deletes would have no key. \
                 Run ALTER TABLE {name} REPLICA IDENTITY FULL, or name the identity's columns as the key."
            );
            return Err(Error::setting("message.key.columns", message));
        }
    }
    Ok(())
}

/// Warns if the PostgreSQL publication omits tables or operations that should be captured. Also
/// warns of risks to published tables, such as updates that fail because a table has no key.
pub(super) fn warn_of_mismatches(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let name = settings.config.string("publication.name");
    let publication = Publication::find(connection, settings)?.unwrap_or_default();
    let warn = |problem: &str, names: Vec<String>| {
        settings.context.warn(
            problem,
            (!names.is_empty()).then(|| format!("{problem}: {}.", names.join(", "))),
        );
    };
    let tables = wanted_tables(connection, settings)?;
    let mut unpublished = Vec::new();
    for table in &tables {
        if !publication.covers(table, connection, settings)? {
            unpublished.push(table.full_name());
        }
    }

    let problem = format!(
        "No change reaches the topics of these tables. Add them to the publication {name}, or capture \
         either a partitioned table or its partitions"
    );
    warn(&problem, unpublished);

    let is_unused = |pattern: &&String| {
        Patterns::new("", pattern).is_ok_and(|patterns| {
            !tables
                .iter()
                .any(|table| patterns.matches(&table.full_name()))
        })
    };
    warn(
        "No table matches these entries of table.include.list",
        settings
            .config
            .list("table.include.list")
            .iter()
            .filter(is_unused)
            .cloned()
            .collect(),
    );

    let operations = [
        ("INSERT", publication.pubinsert),
        ("UPDATE", publication.pubupdate),
        ("DELETE", publication.pubdelete),
    ];
    warn(
        "The publication leaves out",
        operations
            .iter()
            .filter(|(_, is_published)| !is_published)
            .map(|(operation, _)| operation.to_string())
            .collect(),
    );

    for (condition, problem) in DOUBTS {
        let found = connection.rows(
            &format!(
                "SELECT oid, oid::regclass FROM pg_class c WHERE relkind = 'r' AND ({condition})"
            ),
            &[],
        )?;
        let published = found.into_iter().filter(|[oid, _]| {
            oid.parse()
                .is_ok_and(|oid| publication.members.contains_key(&oid))
        });
        warn(problem, published.map(|[_, name]| name).collect());
    }
    Ok(())
}

/// A condition on a published table, and its warning.
const DOUBTS: [(&str, &str); 3] = [
    (
        "relreplident = 'n' OR relreplident = 'd' AND oid NOT IN (SELECT indrelid FROM pg_index WHERE indisprimary)",
        "UPDATE and DELETE fail on a published table without a key. Set REPLICA IDENTITY FULL on these, or \
         publish only the captured tables",
    ),
    (
        "oid IN (SELECT indrelid FROM pg_index WHERE indisprimary AND NOT indimmediate)",
        "With a DEFERRABLE primary key, two rows can swap their keys, and a copy by key loses one of them",
    ),
    (
        "oid IN (SELECT inhparent FROM pg_inherits)",
        "A snapshot of these tables has the rows of their heirs, whose changes go to the heirs' own topics",
    ),
];

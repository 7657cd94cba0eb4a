//! Adds tables to the publication one by one, and only so that their writes cannot fail.
//!
//! PostgreSQL refuses to update a published table that has no replica identity. So the publication
//! names only tables that hold rows: a new table or partition is in it only once it has an
//! identity. An administrator's publication is used as it is.

use std::collections::{BTreeMap, BTreeSet};

use postgres_protocol::escape::escape_identifier;

use super::notes::{self, EarlierIdentity, Notes};
use super::{KEYLESS_KEY, event, guard, is_captured};
use crate::capture::settings::Settings;
use crate::capture::structure::Structure;
use crate::database::{Cause, Result};
use crate::postgres::Connection;

pub(super) const LOCK_NOT_AVAILABLE: &str = "55P03";
/// The lock timeout. It is short, since the table's writes queue behind a lock request.
pub(super) const LOCK_TIMEOUT_MS: u32 = 200;
/// After so many tables that are locked, the others wait for the next check.
const LOCKED_MAX: usize = 10;
const TOPIC_CHARS_MAX: usize = 249;
/// The first release that can publish generated columns.
pub(super) const GENERATED_VERSION: u32 = 180_000;

/// The outcome of updating the publication: whether it has changed, which added tables were empty,
/// and the errors by table OID.
#[derive(Default)]
pub(super) struct PublishOutcome {
    pub(super) has_changed: bool,
    /// The tables that had no rows when they were added to the publication.
    pub(super) empty_leaves: BTreeSet<u32>,
    failures: BTreeMap<u32, String>,
}

impl PublishOutcome {
    /// Returns the error that has kept the table, or one of its partitions, out of the publication.
    pub(super) fn failure(&self, table: &Structure) -> Option<String> {
        let mut missing = table
            .leaves()
            .iter()
            .filter(|leaf| leaf.membership.is_none());
        missing.find_map(|leaf| self.failures.get(&leaf.oid).cloned())
    }
}

/// Creates the empty publication. `is_guarded` says that the capture uses the event triggers.
pub(super) fn create_publication(
    is_guarded: bool,
    connection: &mut Connection,
    settings: &Settings,
) -> Result<()> {
    let creation = create_publication_sql(connection, settings)?;
    let comment = Notes::new(is_guarded).comment_sql(settings.config.string("publication.name"));
    let created = connection.command(&format!("{creation} {comment}"));
    created
        .map(drop)
        .map_err(|error| error.within("Cannot create the publication"))
}

/// Returns the SQL that creates the empty publication, without its comment.
pub(super) fn create_publication_sql(
    connection: &mut Connection,
    settings: &Settings,
) -> Result<String> {
    let has_generated = connection.version()? >= GENERATED_VERSION;
    let options = if has_generated {
        " WITH (publish_generated_columns = stored)"
    } else {
        ""
    };
    Ok(format!(
        "CREATE PUBLICATION {}{options};",
        quoted_publication_name(settings)
    ))
}

/// Returns whether the table, or each of its leaf partitions, is in the publication with a usable
/// replica identity.
pub(super) fn is_published(table: &Structure) -> bool {
    table
        .leaves()
        .iter()
        .all(|leaf| leaf.membership.is_some() && identifies_rows(leaf, table))
}

/// Returns why the table cannot be captured, with the remedy if there is one. Returns `None` if it
/// can be, even if it is not in the publication yet.
pub(super) fn uncapturable_reason(table: &Structure, settings: &Settings) -> Option<String> {
    let find = |is_so: &dyn Fn(&Structure) -> bool| table.leaves().iter().find(|leaf| is_so(leaf));
    let user = escape_identifier(&settings.server.user);
    Some(if table.columns.is_empty() {
        "It has no columns.".to_owned()
    } else if event::topic(settings, table).len() > TOPIC_CHARS_MAX {
        "Its name is too long for a topic.".to_owned()
    } else if let Some(column) = table.columns.iter().find(|column| column.has_nested_names) {
        format!(
            "The values of its column {} contain names of database objects, whose renames a copy would \
             miss. Store them as text or oid.",
            column.name
        )
    } else if let Some(leaf) = find(&|leaf| leaf.kind == 'f') {
        format!("Its partition {} is a foreign table.", leaf.full_name())
    } else if let Some(leaf) = find(&|leaf| !leaf.is_logged) {
        format!(
            "The log lacks its changes. Run ALTER TABLE {} SET LOGGED;",
            leaf.quoted()
        )
    } else if find(&|leaf| {
        leaf.membership
            .as_ref()
            .is_some_and(|membership| !membership.is_whole)
    })
    .is_some()
    {
        format!(
            "The publication {} leaves out some of its changes.",
            quoted_publication_name(settings)
        )
    } else if let Some(leaf) =
        find(&|leaf| !identifies_rows(leaf, table) && !needs_full_identity(leaf, table, settings))
    {
        if allows_full_identity(leaf) {
            format!(
                "Its updates would fail, or lack a key. Run {}",
                full_identity_sql(leaf)
            )
        } else {
            "Its updates would fail. It needs a primary key as its replica identity.".to_owned()
        }
    } else if !table.is_readable {
        format!(
            "It cannot be read. Run {}",
            missing_grants(table, settings).join(" ")
        )
    } else if table.has_policies {
        format!("Row-level security hides its rows. Run ALTER ROLE {user} BYPASSRLS;")
    } else {
        return None;
    })
}

/// Returns the SQL statements that give the connector's database user the privileges that it lacks
/// to read every row of `table`.
pub(super) fn missing_grants(table: &Structure, settings: &Settings) -> Vec<String> {
    let user = escape_identifier(&settings.server.user);
    let schema = escape_identifier(&table.schema);

    let mut grants = Vec::new();
    if !table.is_readable {
        grants.push(format!("GRANT USAGE ON SCHEMA {schema} TO {user};"));
        grants.push(format!("GRANT SELECT ON {} TO {user};", table.quoted()));
    }
    if table.has_policies {
        grants.push(format!("ALTER ROLE {user} BYPASSRLS;"));
    }
    grants
}

/// Returns the SQL statements, in order, that give `leaf` a replica identity and add it to the
/// PostgreSQL publication. If `leaf` cannot be published, they remove it from the publication
/// instead. `leaf` is `table` itself or one of its leaf partitions.
pub(super) fn publication_statements(
    leaf: &Structure,
    table: &Structure,
    settings: &Settings,
) -> Vec<String> {
    LeafChange::for_publishing(leaf, table, settings).statements
}

/// The statements that bring one leaf table into the publication, or out of it.
#[derive(Default)]
struct LeafChange {
    statements: Vec<String>,
    /// One statement alters the table itself, which needs a stronger lock.
    alters_table: bool,
}

impl LeafChange {
    /// Plans the [`publication_statements`] of `leaf`.
    fn for_publishing(leaf: &Structure, table: &Structure, settings: &Settings) -> Self {
        let becomes_full = needs_full_identity(leaf, table, settings);
        let is_possible =
            leaf.is_logged && leaf.kind != 'f' && (becomes_full || identifies_rows(leaf, table));
        if !is_possible {
            let may_remove = is_named_member(leaf) && !settings.has_administrators_publication();
            return if may_remove {
                Self::for_removal(leaf, settings)
            } else {
                Self::default()
            };
        }

        let mut statements = Vec::new();
        if becomes_full {
            statements.push(full_identity_sql(leaf));
        }
        if leaf.membership.is_none() {
            statements.push(alter_publication_sql("ADD", leaf, settings));
        }
        Self {
            statements,
            alters_table: becomes_full,
        }
    }

    fn for_removal(leaf: &Structure, settings: &Settings) -> Self {
        Self {
            statements: vec![alter_publication_sql("DROP", leaf, settings)],
            alters_table: false,
        }
    }
}

/// Tells whether the publication lists `table` by its name.
fn is_named_member(table: &Structure) -> bool {
    table
        .membership
        .as_ref()
        .is_some_and(|membership| membership.is_named)
}

/// Tells whether the connector can run the [`publication_statements`] of `leaf` itself.
/// `may_alter` says that it may alter the publication.
pub(super) fn may_publish(leaf: &Structure, may_alter: bool) -> bool {
    leaf.is_owned && (may_alter || leaf.membership.is_some())
}

/// Alters the PostgreSQL publication to hold just the tables that the connector captures. A table
/// that cannot be locked in time is skipped.
pub(super) fn update_publication(
    all: &[Structure],
    connection: &mut Connection,
    settings: &Settings,
) -> Result<PublishOutcome> {
    let captured = all.iter().filter(|table| is_captured(table, settings));
    let may_fail = |leaf: &Structure| leaf.identity == 'f' && !allows_full_identity(leaf);
    let may_alter = !settings.has_administrators_publication();
    if (!settings.identities.is_empty() || settings.config.boolean(KEYLESS_KEY))
        && captured.clone().flat_map(Structure::leaves).any(may_fail)
        && let Err(error) = guard::adjust_replica_identities(connection)
    {
        tracing::warn!("a replica identity could not be set back to a key: {error}");
    }

    if may_alter {
        note_identities(all, connection, settings)?;
    }

    // Every member is removed, unless it is the leaf of a captured table.
    let mut changes = BTreeMap::new();
    if may_alter {
        for member in all.iter().filter(|table| is_named_member(table)) {
            changes.insert(
                member.oid,
                (member, LeafChange::for_removal(member, settings)),
            );
        }
    }
    for table in captured {
        for leaf in table.leaves() {
            changes.insert(
                leaf.oid,
                (leaf, LeafChange::for_publishing(leaf, table, settings)),
            );
        }
    }

    let mut published = PublishOutcome::default();
    let mut locked = 0;
    for (leaf, change) in changes.into_values() {
        if change.statements.is_empty() {
            continue;
        }
        let statements = change.statements.join(" ");
        if !may_publish(leaf, may_alter) {
            published.failures.insert(
                leaf.oid,
                format!("An administrator has to run {statements}"),
            );
            continue;
        }

        if locked == LOCKED_MAX {
            continue;
        }

        let check = if leaf.membership.is_none() {
            replica_identity_check(leaf)
        } else {
            String::new()
        };
        let lock_mode = if change.alters_table {
            "ACCESS EXCLUSIVE"
        } else {
            "SHARE ROW EXCLUSIVE"
        };
        // An open transaction that has written to the table would have its changes neither in the
        // stream nor in the copy. The lock waits for it.
        let run = connection.command(&format!(
            "BEGIN; SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}; LOCK TABLE ONLY {0} IN {1} MODE; \
             {statements} {check} SELECT NOT EXISTS (SELECT FROM ONLY {0}); COMMIT",
            leaf.quoted(),
            lock_mode,
        ));

        match run {
            Ok(is_empty) => {
                published.has_changed = true;
                if is_empty == [["t"]] && leaf.membership.is_none() {
                    published.empty_leaves.insert(leaf.oid);
                }
            }
            Err(error) => {
                // A connection that is lost fails here too.
                connection.command("ROLLBACK")?;
                let failure = match error.cause {
                    Cause::Transient => {
                        "It is added to the publication once no transaction holds it.".to_owned()
                    }
                    _ => format!("These statements have failed: {statements} {error}."),
                };
                locked += usize::from(error.code == LOCK_NOT_AVAILABLE);
                published.failures.insert(leaf.oid, failure);
            }
        }
    }
    Ok(published)
}

/// Notes the identities of the tables that are about to become `FULL`, for the capture's removal.
fn note_identities(
    all: &[Structure],
    connection: &mut Connection,
    settings: &Settings,
) -> Result<()> {
    let mut leaves = becoming_full(all, settings);
    leaves.retain(|leaf| leaf.is_owned);
    if !leaves.is_empty() {
        notes::update(
            settings.config.string("publication.name"),
            connection,
            &|notes, oid| {
                notes.retain(all, oid);
                for leaf in &leaves {
                    notes.add(leaf, &EarlierIdentity::of(leaf), Some(oid));
                }
            },
        )?;
    }
    Ok(())
}

/// Returns the captured tables and partitions that have yet to get the identity `FULL`.
pub(super) fn becoming_full<'a>(
    tables: impl IntoIterator<Item = &'a Structure>,
    settings: &Settings,
) -> Vec<&'a Structure> {
    let mut leaves = Vec::new();
    for table in tables
        .into_iter()
        .filter(|table| is_captured(table, settings))
    {
        let logged = table
            .leaves()
            .iter()
            .filter(|leaf| leaf.is_logged && leaf.kind != 'f');
        leaves.extend(logged.filter(|leaf| needs_full_identity(leaf, table, settings)));
    }
    leaves
}

/// Returns SQL that raises an error if the PostgreSQL table `leaf` has no replica identity. A
/// migration may have dropped the table's key since `leaf` was read from the catalogue.
fn replica_identity_check(leaf: &Structure) -> String {
    format!(
        "SET LOCAL search_path = pg_catalog; DO $$BEGIN IF EXISTS (SELECT FROM pg_class WHERE oid = {} \
         AND relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL) \
         THEN RAISE 'the table has lost its replica identity'; END IF; END$$;",
        leaf.oid
    )
}

/// Tells whether the PostgreSQL replica identity of `leaf` is enough to identify a changed row.
/// `leaf` is `table` itself or one of its partitions. The identity must cover the table's key, or
/// be `FULL` on a table without virtual generated columns.
fn identifies_rows(leaf: &Structure, table: &Structure) -> bool {
    let is_same =
        |(own, wanted): (&Vec<String>, &Vec<String>)| wanted.iter().all(|name| own.contains(name));
    let keys = leaf
        .identity_key()
        .map(|key| &key.columns)
        .zip(table.keys.first().map(|key| &key.columns));
    leaf.identity == 'f' && !has_virtual_column(leaf) || keys.is_some_and(is_same)
}

/// Tells whether the PostgreSQL table `leaf` must be altered to `REPLICA IDENTITY FULL`, as the
/// settings request for `table`. `leaf` is `table` itself or one of its partitions. Returns false
/// if it already has that identity or cannot have it.
fn needs_full_identity(leaf: &Structure, table: &Structure, settings: &Settings) -> bool {
    let setting = settings
        .identities
        .iter()
        .find(|(tables, _)| tables.matches(&table.full_name()));
    let is_wanted = setting.is_some_and(|(_, identity)| identity.eq_ignore_ascii_case("FULL"))
        || settings.config.boolean(KEYLESS_KEY) && !identifies_rows(leaf, table);
    is_wanted && leaf.identity != 'f' && allows_full_identity(leaf)
}

/// Tells whether the table can safely be given `REPLICA IDENTITY FULL`. It cannot if a publication
/// may omit one of its columns, since PostgreSQL would then reject every update.
fn allows_full_identity(leaf: &Structure) -> bool {
    let has_generated = leaf
        .columns
        .iter()
        .any(|column| !column.generated.is_empty());
    !(leaf.has_column_list || has_virtual_column(leaf) || has_generated && leaf.may_hide_generated)
}

/// Returns whether the table has a virtual generated column, which no publication can include.
pub(super) fn has_virtual_column(leaf: &Structure) -> bool {
    leaf.columns.iter().any(|column| column.generated == "v")
}

/// Returns the SQL that sets the table's replica identity to `FULL`.
fn full_identity_sql(leaf: &Structure) -> String {
    format!("ALTER TABLE {} REPLICA IDENTITY FULL;", leaf.quoted())
}

/// Builds the `ALTER PUBLICATION` statement that adds or drops the table `leaf`. `verb` is `ADD` or
/// `DROP`.
pub(super) fn alter_publication_sql(verb: &str, leaf: &Structure, settings: &Settings) -> String {
    format!(
        "ALTER PUBLICATION {} {verb} TABLE ONLY {};",
        quoted_publication_name(settings),
        leaf.quoted()
    )
}

/// Returns the publication's name, quoted for SQL.
pub(super) fn quoted_publication_name(settings: &Settings) -> String {
    escape_identifier(settings.config.string("publication.name"))
}

//! `ottla capture --remove` in the source: it undoes the capture's changes, unless another
//! publication still needs them.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::inspection::{Result, Source, error_message};
use super::notes::{self, EarlierIdentity, Origin, Publication};
use super::publishing::{self, LOCK_NOT_AVAILABLE, LOCK_TIMEOUT_MS};
use super::{guard, is_captured};
use crate::capture::catalogue::parse_number;
use crate::capture::slot;
use crate::capture::structure::{self, Structure};
use crate::database;
use crate::postgres::Connection;

/// The longest wait for the tables' locks, all together.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(30);
/// The pause between two requests for a lock, in which the queries behind the first one can run.
const LOCK_PAUSE: Duration = Duration::from_secs(1);

/// Each table or partition that a publication of updates or deletes has, with that publication's
/// OID and whether it filters rows.
const PUBLISHED: &str = "SELECT coalesce(tree.relid, c.oid)::oid, p.oid, to_jsonb(t) ->> 'rowfilter' IS NOT NULL
    FROM pg_publication_tables t JOIN pg_publication p USING (pubname)
    JOIN pg_namespace n ON nspname = schemaname JOIN pg_class c ON (relnamespace, relname) = (n.oid, tablename)
    LEFT JOIN LATERAL pg_partition_tree(c.oid) tree ON true WHERE pubupdate OR pubdelete";

/// The outcome of undoing a capture's changes.
#[derive(Debug, Default)]
pub struct Removal {
    /// The statements that were run.
    pub done: Vec<String>,
    /// Sentences on the things that stay, because others need them or have made them.
    pub kept: Vec<String>,
    /// The statements that the user may not run, or that rest on a guess, with comments.
    pub left: Vec<String>,
}

/// A table that has the identity `FULL` from the capture.
struct FullTable<'a> {
    leaf: &'a Structure,
    earlier: EarlierIdentity,
    /// The other publications that need that identity.
    users: Vec<&'a Publication>,
}

/// Tells whether the capture's slot exists, and belongs to this database. A slot's name is unique
/// in the whole server, where a restored copy may lie beside the original.
pub fn has_own_slot(
    Source {
        connection,
        settings,
    }: &mut Source,
) -> Result<bool> {
    let sql =
        "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND database = current_database()";
    let found = connection.rows::<0>(sql, &[settings.config.string("slot.name")]);
    Ok(!found.map_err(error_message)?.is_empty())
}

/// Drops the capture's replication slot, if it exists.
pub fn drop_slot(source: &mut Source) -> Result<()> {
    if !has_own_slot(source)? {
        return Ok(());
    }

    let Source {
        connection,
        settings,
    } = source;
    let name = settings.config.string("slot.name");
    connection
        .command("SET statement_timeout = '30s'")
        .map_err(error_message)?;

    // The server may not have noticed yet that the connector has gone.
    let release =
        "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = $1";
    let _ = connection.rows::<1>(release, &[name]);
    slot::remove(settings).map_err(|error| error.message)
}

/// Restores the replica identities, and drops the event triggers and the publication. That goes
/// last, so that its notes let a removal that has failed be repeated.
pub fn undo_changes(source: &mut Source) -> Result<Removal> {
    undo(source).map_err(error_message)
}

fn undo(
    Source {
        connection,
        settings,
    }: &mut Source,
) -> database::Result<Removal> {
    let mut removal = Removal::default();
    let name = settings.config.string("publication.name");
    let mut others = notes::publications(connection)?;
    let Some(own) = others
        .extract_if(.., |publication| publication.name == name)
        .next()
    else {
        return Ok(removal);
    };

    let is_administrators =
        settings.has_administrators_publication() || matches!(own.origin, Origin::Administrator);
    let tables = structure::read(connection, settings, &[])?;
    let mut full_tables = Vec::new();
    for leaf in tables.iter().filter(|table| table.identity == 'f') {
        let earlier = match &own.origin {
            Origin::Capture(notes) if !is_administrators => {
                notes.find(leaf, Some(own.oid)).cloned()
            }
            // Without the guard, only a table without a key has become `FULL`.
            _ if is_administrators && settings.identities.is_empty() && !leaf.keys.is_empty() => {
                None
            }
            _ => {
                let mut captured = tables.iter().filter(|table| is_captured(table, settings));
                let is_own =
                    captured.any(|table| table.leaves().iter().any(|other| other.oid == leaf.oid));
                (is_own && leaf.membership.is_some()).then(|| EarlierIdentity::of(leaf))
            }
        };
        full_tables.extend(earlier.map(|earlier| FullTable {
            leaf,
            earlier,
            users: Vec::new(),
        }));
    }

    find_users(
        &mut full_tables,
        others.iter().chain(is_administrators.then_some(&own)),
        connection,
    )?;

    let has_notes = !is_administrators && matches!(own.origin, Origin::Capture(_));
    let may_undo = has_notes && own.is_owned;
    let deadline = Instant::now() + LOCK_WAIT_MAX;
    for table in &full_tables {
        let statement = table.earlier.restore_sql(table.leaf);
        if let Some(user) = table.users.first() {
            let name = table.leaf.full_name();
            removal.kept.push(format!(
                "{name} stays FULL for the publication {}.",
                user.name
            ));
            if !(has_notes && hand_over(table, connection)?) {
                removal
                    .kept
                    .push(format!("Once that is gone, run {statement}"));
            }
        } else if may_undo && table.leaf.is_owned {
            let mut statements = statement.clone();
            // Without an identity, a published table would refuse updates.
            if table.leaf.membership.is_some() {
                statements.insert_str(
                    0,
                    &publishing::alter_publication_sql("DROP", table.leaf, settings),
                );
            }
            run_locked(table.leaf, &statements, deadline, connection)?;
            removal.done.push(statement);
        } else {
            removal.left.push(statement);
        }
    }

    if !has_notes && !removal.left.is_empty() {
        removal.left.insert(
            0,
            "-- Leave out the tables that had another identity than DEFAULT before.".to_owned(),
        );
    }

    let is_guarded = own.is_guarded() || !settings.identities.is_empty();
    if is_guarded && guard::triggers_exist(connection)? {
        let statement = guard::drop_triggers_sql();
        if let Some(user) = others.iter().find(|other| other.is_guarded()) {
            removal.kept.push(format!(
                "The event triggers stay for the publication {}.",
                user.name
            ));
        } else if may_undo && connection.command(&statement).is_ok() {
            removal.done.push(statement);
        } else {
            removal.left.push(statement);
        }
    }

    let statement = format!(
        "DROP PUBLICATION {};",
        publishing::quoted_publication_name(settings)
    );
    if is_administrators {
        removal.kept.push(format!(
            "The publication {name} is an administrator's, and stays."
        ));
    } else if own.is_owned {
        connection.command(&statement)?;
        removal.done.push(statement);
    } else {
        removal.left.insert(0, statement);
    }
    Ok(removal)
}

/// Finds the publications among `others` that need each table to stay `FULL`.
fn find_users<'a>(
    tables: &mut [FullTable<'a>],
    others: impl Iterator<Item = &'a Publication>,
    connection: &mut Connection,
) -> database::Result<()> {
    let others = Vec::from_iter(others);
    if tables.is_empty() || others.is_empty() {
        return Ok(());
    }

    let mut has_filter = BTreeMap::<(u32, u32), bool>::new();
    for [table, publication, filters] in connection.rows(PUBLISHED, &[])? {
        has_filter.insert(
            (parse_number(&table)?, parse_number(&publication)?),
            filters == "t",
        );
    }

    for FullTable {
        leaf,
        earlier,
        users,
    } in tables
    {
        for other in &others {
            // A filter may use columns that only `FULL` logs.
            let found = has_filter.get(&(leaf.oid, other.oid));
            if found
                .is_some_and(|filters| *filters || other.is_guarded() || !earlier.is_usable(leaf))
            {
                users.push(other);
            }
        }
    }
    Ok(())
}

/// Notes a table's earlier identity with another capture that needs `FULL`, whose removal then
/// restores it. Returns `false` if there is none that can take the note.
fn hand_over(table: &FullTable<'_>, connection: &mut Connection) -> database::Result<bool> {
    for user in &table.users {
        if notes::update(&user.name, connection, &|notes, oid| {
            notes.add(table.leaf, &table.earlier, Some(oid));
        })? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Runs `statements` under the table's exclusive lock. It asks for the lock only briefly each time,
/// since the application's queries queue up behind the request.
fn run_locked(
    leaf: &Structure,
    statements: &str,
    deadline: Instant,
    connection: &mut Connection,
) -> database::Result<()> {
    let table = leaf.quoted();
    let sql = format!(
        "BEGIN; SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}; LOCK TABLE ONLY {table}; {statements} COMMIT"
    );
    while let Err(error) = connection.command(&sql) {
        connection.command("ROLLBACK")?;
        if error.code != LOCK_NOT_AVAILABLE || Instant::now() >= deadline {
            return Err(error.within(format_args!(
                "cannot restore the replica identity of {}",
                leaf.full_name()
            )));
        }
        sleep(LOCK_PAUSE);
    }
    Ok(())
}

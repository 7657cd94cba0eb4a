//! The structure of a database's tables, by PostgreSQL's numbers.
//!
//! The log has no event for a migration, and a name says nothing: a table or a column may have been
//! dropped and made again. So a task reads the catalogue regularly, and compares digests.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use md5::{Digest, Md5};
use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, Serialize};

use super::catalogue::parse_number;
use super::settings::Settings;
use crate::database::Result;
use crate::postgres::{Connection, unexpected_response};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Checks take at most 1/N of a task's time.
const CHECK_SHARE: u32 = 20;
const GENERATED_COLUMNS_VERSION: u32 = 120_000;
const PUBLISHED_SCHEMAS_VERSION: u32 = 150_000;

/// `$1` is the publication. `$2` are the tables, which are read with their partitions, or none for
/// all.
const TABLES: &str = "SELECT jsonb_build_object('oid', c.oid::int8, 'schema', nspname, 'name', relname,
    'parent', (SELECT min(inhparent::int8) FROM pg_inherits WHERE inhrelid = c.oid AND relispartition),
    'kind', relkind, 'is_logged', relpersistence = 'p', 'identity', relreplident, 'file', relfilenode::int8,
    'last_column', relnatts,
    'is_owned', pg_has_role(relowner, 'USAGE'), 'has_policies', row_security_active(c.oid) IS TRUE,
    'is_readable', (has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE')) IS TRUE,
    'has_column_list', EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
        WHERE prrelid = c.oid AND (pubupdate OR pubdelete) AND to_jsonb(r) ->> 'prattrs' IS NOT NULL),
    'may_hide_generated', (SELECT bool_or(to_jsonb(p) ->> 'pubgencols' = 'n') FROM pg_publication p) IS TRUE,
    'membership', (SELECT jsonb_build_object('version', concat(p.xmin, ' ', r.oid, indirect),
        'is_named', r.oid IS NOT NULL, 'has_generated', (to_jsonb(p) ->> 'pubgencols' = 's') IS TRUE,
        'is_whole', pubinsert AND pubupdate AND pubdelete AND pubtruncate
            AND (NOT relispartition OR to_jsonb(p) ->> 'pubviaroot' IS DISTINCT FROM 'true')
            AND coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NULL)
        FROM pg_publication p LEFT JOIN pg_publication_rel r ON (prpubid, prrelid) = (p.oid, c.oid),
        LATERAL (SELECT string_agg(entry, ' ' ORDER BY entry) FROM (INDIRECT) found(entry)) wider(indirect)
        WHERE pubname = $1 AND (puballtables OR r.oid IS NOT NULL OR indirect IS NOT NULL)),
    'columns', ARRAY(SELECT jsonb_build_object('number', attnum, 'name', attname, 'type_oid', atttypid::int8,
        'modifier', atttypmod, 'version', a.xmin::text, 'is_filled', atthasmissing, 'generated', GENERATED)
        FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
    'keys', ARRAY(SELECT jsonb_build_object('oid', indexrelid::int8, 'is_primary', indisprimary,
        'name', (SELECT relname FROM pg_class WHERE oid = indexrelid),
        'constraint', (SELECT min(oid::int8) FROM pg_constraint WHERE (conrelid, conindid) = (c.oid, indexrelid)
            AND contype IN ('p', 'u')),
        'is_identity', indisreplident, 'columns', array_agg(attname ORDER BY place))
        FROM pg_index, unnest(indkey::int2[]) WITH ORDINALITY k(number, place), pg_attribute
        WHERE indrelid = c.oid AND indisunique AND indimmediate AND indisvalid AND indexprs IS NULL
        AND indpred IS NULL AND attrelid = c.oid AND attnum = number AND place <= indnkeyatts
        GROUP BY indexrelid, indisprimary, indisreplident HAVING bool_and(attnotnull AND attnum NOT IN
            (SELECT conkey[1] FROM pg_constraint WHERE conrelid = c.oid AND contype = 'n' AND NOT convalidated))
        ORDER BY indisreplident DESC, indisprimary DESC, indexrelid))
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE (relkind IN ('r', 'p') OR relkind = 'f' AND relispartition)
    AND nspname !~ '^(pg_|information_schema$)'
    AND ($2::oid[] = '{}' OR c.oid IN (WITH RECURSIVE down(id) AS (SELECT unnest($2::oid[])
        UNION SELECT inhrelid FROM down JOIN pg_inherits ON inhparent = id) TABLE down))
    ORDER BY c.oid";

/// The entries by which the publication `p` has the table `c` as a partition of another table.
const BY_ANCESTORS: &str = "SELECT concat(above.oid, '.', i.xmin) FROM pg_inherits i,
    pg_partition_ancestors(c.oid) up JOIN pg_publication_rel above ON above.prrelid = up.relid
    WHERE i.inhrelid = c.oid AND above.prpubid = p.oid";
/// The entries by which it has the table as part of a schema.
const BY_SCHEMAS: &str = "SELECT concat(s.oid, '.', d.xmin)
    FROM (SELECT c.oid UNION SELECT pg_partition_ancestors(c.oid)) up(id)
    JOIN pg_depend d ON (classid, objid, refclassid) = ('pg_class'::regclass, up.id, 'pg_namespace'::regclass)
    JOIN pg_publication_namespace s ON (pnpubid, pnnspid) = (p.oid, refobjid)";

/// For each type of a column that is not built in, the labels of the enums and the attributes of
/// the composite types that it is made of. An attribute has 0 in place of a label's identifier.
const TYPES: &str = "WITH RECURSIVE used(root, id) AS (
        SELECT DISTINCT atttypid, atttypid FROM pg_attribute WHERE atttypid >= 16384
        UNION SELECT root, part FROM used JOIN pg_type t ON t.oid = id,
        LATERAL (VALUES (typbasetype), (typelem) UNION ALL SELECT rngsubtype FROM pg_range WHERE rngtypid = id
            UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid) parts(part)
        WHERE part >= 16384)
    SELECT root, e.oid, concat(e.xmin, ' ', enumlabel) FROM used JOIN pg_enum e ON enumtypid = id
    UNION ALL SELECT root, 0, concat(attnum, ' ', atttypid) FROM used JOIN pg_type t ON t.oid = id
        JOIN pg_attribute ON attrelid = typrelid AND attnum > 0
    ORDER BY 1, 2, 3";

/// The types of columns whose text has the names of database objects among other things: `aclitem`,
/// and a `reg` type within a composite type, a range or an array of arrays. `depth` is 0 for the
/// type itself, 1 in an array, and 2 for anything deeper. `regrole`, `regprocedure` and
/// `regoperator` always count, since no version shows a brief rename of a role or an argument type.
const NESTED_NAMES: &str = "WITH RECURSIVE used(root, id, depth) AS (
        SELECT DISTINCT atttypid, atttypid, 0 FROM pg_attribute WHERE attrelid >= 16384
        UNION SELECT root, part, least(depth + step, 2) FROM used JOIN pg_type t ON t.oid = id,
        LATERAL (VALUES (typbasetype, 0), (typelem, 1)
            UNION ALL SELECT rngsubtype, 2 FROM pg_range r WHERE typtype IN ('r', 'm')
                AND id IN (rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid)
            UNION ALL SELECT atttypid, 2 FROM pg_attribute WHERE attrelid = typrelid) parts(part, step))
    SELECT DISTINCT root FROM used JOIN pg_type t ON t.oid = id
    WHERE id < 16384 AND (typname IN ('aclitem', 'regrole', 'regprocedure', 'regoperator')
        OR typname ~ '^reg' AND depth = 2)";

/// A table's definition and permissions, as read from PostgreSQL's catalogue.
#[derive(Clone, Deserialize)]
pub(super) struct Structure {
    pub(super) oid: u32,
    pub(super) schema: String,
    pub(super) name: String,
    /// The table that it is a partition of.
    pub(super) parent: Option<u32>,
    /// `relkind`
    pub(super) kind: char,
    pub(super) is_logged: bool,
    /// `relreplident`
    pub(super) identity: char,
    /// The table's file number, which changes when all rows are rewritten.
    file: u32,
    /// The highest number that a column has ever had.
    pub(super) last_column: i16,
    /// Whether the connector's user owns the table. The next two fields concern that user too.
    pub(super) is_owned: bool,
    pub(super) is_readable: bool,
    pub(super) has_policies: bool,
    /// Some publication of updates or deletes has a column list for it, or for a parent.
    pub(super) has_column_list: bool,
    /// Some publication of PostgreSQL 18 or later leaves generated columns out.
    pub(super) may_hide_generated: bool,
    /// The table's entry in the connector's publication.
    pub(super) membership: Option<Membership>,
    pub(super) columns: Vec<Attribute>,
    /// The unique indexes that tell rows apart after each single change. The best is first.
    pub(super) keys: Vec<Key>,
    /// The partitions that hold rows, at any depth.
    #[serde(skip)]
    partitions: Vec<Structure>,
    /// The enum labels and composite attributes of all columns, from [`TYPES`].
    #[serde(skip)]
    pub(super) type_parts: Vec<TypePart>,
}

/// A table's membership in the connector's PostgreSQL publication, including whether all its
/// operations, rows and columns are published.
#[derive(Clone, Deserialize)]
pub(super) struct Membership {
    /// It changes if the table leaves the publication for a moment, or the publication is altered.
    pub(super) version: String,
    /// The publication is not one of all tables.
    pub(super) is_named: bool,
    /// Stored generated columns are published, as PostgreSQL 18 can.
    pub(super) has_generated: bool,
    /// All operations, rows and columns are published, under the table's own name.
    pub(super) is_whole: bool,
}

/// A column as `pg_attribute` describes it.
#[derive(Clone, Deserialize)]
pub(super) struct Attribute {
    pub(super) number: i16,
    pub(super) name: String,
    pub(super) type_oid: u32,
    pub(super) modifier: i32,
    /// The transaction that last altered it in any way.
    version: String,
    /// The column was added with a default, which the older rows have as their value.
    pub(super) is_filled: bool,
    /// `attgenerated`
    pub(super) generated: String,
    /// Its type is one of [`NESTED_NAMES`].
    #[serde(skip)]
    pub(super) has_nested_names: bool,
}

/// A unique index that can identify a table's rows.
#[derive(Clone, Deserialize)]
pub(super) struct Key {
    pub(super) oid: u32,
    pub(super) name: String,
    /// The OID of its constraint, which outlasts `REINDEX CONCURRENTLY`.
    pub(super) constraint: Option<u32>,
    pub(super) is_primary: bool,
    is_identity: bool,
    pub(super) columns: Vec<String>,
}

/// One member of a PostgreSQL column's user-defined type: a label of an enum, or an attribute of a
/// composite type.
#[derive(Clone, Serialize)]
pub(super) struct TypePart {
    /// The number of the column.
    pub(super) column: i16,
    pub(super) label_oid: u32,
    text: String,
}

/// A fingerprint for detecting that `ALTER COLUMN … TYPE … USING` rewrote a PostgreSQL table's
/// values, even if it kept the type. The first digest covers the table's data files, and the second
/// its columns' versions. Such a rewrite changes both, whereas `VACUUM FULL` and `TRUNCATE` change
/// only the first.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Rewrites(String, String);

/// The timing of the next check for schema changes in the captured PostgreSQL tables. Checks are
/// less frequent if the database's catalogue is large.
pub(super) struct Schedule {
    earliest: Instant,
    due: Instant,
}

/// Reads from PostgreSQL's catalogue the structure of the tables with these OIDs and of their
/// partitions, or of all tables if `oids` is empty.
pub(super) fn read(
    connection: &mut Connection,
    settings: &Settings,
    oids: &[u32],
) -> Result<Vec<Structure>> {
    let version = connection.version()?;
    let generated = if version < GENERATED_COLUMNS_VERSION {
        "''"
    } else {
        "attgenerated"
    };
    let indirect = if !settings.has_administrators_publication() {
        "SELECT '' WHERE false".to_owned()
    } else if version < PUBLISHED_SCHEMAS_VERSION {
        BY_ANCESTORS.to_owned()
    } else {
        format!("{BY_ANCESTORS} UNION ALL {BY_SCHEMAS}")
    };

    let oids = format!(
        "{{{}}}",
        Vec::from_iter(oids.iter().map(u32::to_string)).join(",")
    );
    let parameters = [settings.config.string("publication.name"), &oids];
    let sql = TABLES
        .replace("GENERATED", generated)
        .replace("INDIRECT", &indirect);
    let rows = connection.rows(&sql, &parameters)?;
    let parse =
        |[json]: [String; 1]| serde_json::from_str(&json).map_err(|_| unexpected_response());
    let mut tables: Vec<Structure> = rows.into_iter().map(parse).collect::<Result<_>>()?;

    let mut parts_by_type = HashMap::<u32, Vec<(u32, String)>>::new();
    for [root, label, text] in connection.rows(TYPES, &[])? {
        parts_by_type
            .entry(parse_number(&root)?)
            .or_default()
            .push((parse_number(&label)?, text));
    }

    let nested = connection.rows::<1>(NESTED_NAMES, &[])?;
    let nested: Vec<u32> = nested
        .iter()
        .map(|[oid]| parse_number(oid))
        .collect::<Result<_>>()?;
    for table in &mut tables {
        for column in &mut table.columns {
            column.has_nested_names = nested.contains(&column.type_oid);
            let parts = parts_by_type
                .get(&column.type_oid)
                .into_iter()
                .flatten()
                .cloned();
            table
                .type_parts
                .extend(parts.map(|(label_oid, text)| TypePart {
                    column: column.number,
                    label_oid,
                    text,
                }));
        }
    }

    let places: HashMap<u32, usize> = tables.iter().map(|table| table.oid).zip(0..).collect();
    for place in 0..tables.len() {
        if tables[place].is_partitioned() {
            continue;
        }
        let mut parent = tables[place].parent;
        while let Some(&above) = parent.and_then(|oid| places.get(&oid)) {
            tables[place].has_column_list |= tables[above].has_column_list;
            let partition = tables[place].clone();
            tables[above].partitions.push(partition);
            parent = tables[above].parent;
        }
    }
    Ok(tables)
}

impl Structure {
    /// Returns the table's name as `schema.table`, without quoting.
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// Returns the schema-qualified name, quoted for SQL.
    pub(super) fn quoted(&self) -> String {
        format!(
            "{}.{}",
            escape_identifier(&self.schema),
            escape_identifier(&self.name)
        )
    }

    /// Tells whether this is a partitioned table in PostgreSQL.
    pub(super) fn is_partitioned(&self) -> bool {
        self.kind == 'p'
    }

    /// Returns the tables that hold this table's rows: its leaf partitions, or itself if it is not
    /// partitioned.
    pub(super) fn leaves(&self) -> &[Structure] {
        if self.is_partitioned() {
            &self.partitions
        } else {
            std::slice::from_ref(self)
        }
    }

    /// Returns the index that is the table's replica identity, or `None` if there is none, as with
    /// `FULL`. The write-ahead log identifies an old row by this index's columns.
    pub(super) fn identity_key(&self) -> Option<&Key> {
        self.keys.iter().find(|key| match self.identity {
            'd' => key.is_primary,
            'i' => key.is_identity,
            _ => false,
        })
    }

    /// Returns two hashes for detecting later that PostgreSQL has rewritten the table. One covers
    /// the table's data file numbers, and the other the transactions that last altered its columns.
    pub(super) fn rewrite_digests(&self) -> Rewrites {
        let files = Vec::from_iter(self.leaves().iter().map(|leaf| leaf.file));
        let versions = Vec::from_iter(self.columns.iter().map(|column| &column.version));
        Rewrites(digest(&files), digest(&versions))
    }
}

impl Attribute {
    /// Returns the column's number, name, type OID and type modifier.
    pub(super) fn declaration(&self) -> (i16, &str, u32, i32) {
        (self.number, &self.name, self.type_oid, self.modifier)
    }
}

impl Rewrites {
    /// Combines several tables' storage fingerprints into one. The result changes if PostgreSQL
    /// rewrites any of the tables, as when a column's type is altered.
    pub(super) fn combine<'a>(tables: impl Iterator<Item = &'a Self>) -> Self {
        let (files, versions): (Vec<_>, Vec<_>) = tables.map(|table| (&table.0, &table.1)).unzip();
        Self(digest(&files), digest(&versions))
    }

    /// Tells whether an `ALTER TABLE` may have converted a column's values since `before`. That is
    /// assumed if both the table's data files and its column definitions have changed.
    pub(super) fn has_converted_since(&self, before: &Self) -> bool {
        self.0 != before.0 && self.has_altered_since(before)
    }

    /// Tells whether any column was altered since `before`, even if it was changed back.
    pub(super) fn has_altered_since(&self, before: &Self) -> bool {
        self.1 != before.1
    }
}

/// Hashes a value's JSON to twelve hexadecimal digits, which stay the same in later releases.
pub(super) fn digest(value: &impl Serialize) -> String {
    hex::encode(&Md5::digest(serde_json::to_vec(value).unwrap_or_default())[..6])
}

impl Schedule {
    /// Creates the schedule of checks for schema changes in the captured tables, with the first
    /// check due at once.
    pub(super) fn due_now() -> Self {
        Self::after_pause(Duration::ZERO, Duration::ZERO)
    }

    /// Schedules the next check for changes to the captured tables' definitions. `started` is when
    /// the previous check began: the longer it took, the longer the pause.
    pub(super) fn after(started: Instant) -> Self {
        Self::after_pause(started.elapsed() * CHECK_SHARE, CHECK_INTERVAL)
    }

    /// Schedules the next check for changes to the captured tables' structure. `usual` is the
    /// normal delay. `least` is the minimum delay, which holds even if an early check is requested.
    fn after_pause(least: Duration, usual: Duration) -> Self {
        Self {
            earliest: Instant::now() + least,
            due: Instant::now() + least.max(usual),
        }
    }

    /// Brings the next check of the captured tables' definitions forward to its earliest allowed
    /// time, because a table may have changed.
    pub(super) fn expedite(&mut self) {
        self.due = self.earliest;
    }

    /// Tells whether it is time to check the captured tables for schema changes again.
    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.due
    }
}

//! Notices when the copied text of a `regclass` or a similar value no longer names its object.
//!
//! The source stores an OID, but the log and the copies have the object's name, and a rename writes
//! no row. So a copy begins by listing the names of all objects of that kind. The table is copied
//! again when a row has a name that the list lacks, or when an object that a row has named changes.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::event::DefinedColumn;
use crate::capture::structure::digest;
use crate::database::Result;
use crate::postgres::Connection;

/// Each type with the catalogue of its objects, and that catalogue's column for their schema.
const CATALOGUES: [(&str, &str, &str); 8] = [
    ("regclass", "pg_class", "relnamespace"),
    ("regcollation", "pg_collation", "collnamespace"),
    ("regconfig", "pg_ts_config", "cfgnamespace"),
    ("regdictionary", "pg_ts_dict", "dictnamespace"),
    ("regnamespace", "pg_namespace", "oid"),
    ("regoper", "pg_operator", "oprnamespace"),
    ("regproc", "pg_proc", "pronamespace"),
    ("regtype", "pg_type", "typnamespace"),
];

/// A snapshot of the names of the database objects to which a table's `regclass` and similar
/// columns may refer. It is taken when the table is copied, to detect later renames, which change
/// the text of such columns. It is empty for most tables.
#[derive(Default)]
pub(super) struct References(Vec<ReferenceColumn>);

/// A PostgreSQL column of a type such as `regclass`, whose values refer to tables or other objects.
/// The referenced objects are remembered, so that a rename can be detected.
struct ReferenceColumn {
    /// The column's index in a row.
    place: usize,
    is_array: bool,
    query: String,
    /// By name.
    objects: BTreeMap<String, ReferencedObject>,
}

/// The change tracking for a PostgreSQL object, such as a table, that `regclass` or similar values
/// may refer to. Copied rows hold the object's name instead of its OID, so renaming it makes them
/// stale.
#[derive(Default)]
struct ReferencedObject {
    /// The OID and the last change of each object with this name.
    version: String,
    /// A row of the copy may have the name.
    is_used: Cell<bool>,
}

impl References {
    /// Records the current names of the PostgreSQL objects that `columns` can refer to, such as
    /// tables for a `regclass` column. Such columns are captured as names, so a later rename must
    /// be detected.
    pub(super) fn read<'a>(
        columns: impl Iterator<Item = &'a DefinedColumn>,
        connection: &mut Connection,
    ) -> Result<Self> {
        let mut found = Vec::new();
        for (place, column) in columns.enumerate() {
            let Some(query) = referenced_objects_sql(&column.type_name) else {
                continue;
            };
            let objects = object_versions(&query, connection)?;
            found.push(ReferenceColumn {
                place,
                is_array: column.is_array,
                query,
                objects,
            });
        }
        Ok(Self(found))
    }

    /// Returns a hash for detecting changes, such as renames, to the database objects that the
    /// table's `regclass` and similar columns can refer to. Returns `None` if the table has no such
    /// column.
    pub(super) fn digest(&self) -> Option<String> {
        let objects = self.0.iter().flat_map(|column| &column.objects);
        let versions = Vec::from_iter(objects.map(|(name, object)| (name, &object.version)));
        (!self.0.is_empty()).then(|| digest(&versions))
    }

    /// Assumes that the table's `regclass` and similar columns refer to every object that they
    /// could, so that renaming any triggers a new copy. Call it for a table that was copied
    /// earlier, since the names in its rows are unknown.
    pub(super) fn assume_all_referenced(&self) {
        for object in self.0.iter().flat_map(|column| column.objects.values()) {
            object.is_used.set(true);
        }
    }

    /// Remembers the database objects that a row names in `regclass` or similar columns, so that a
    /// later rename is noticed. Returns `false` if a name did not exist when copying began, in
    /// which case the table must be copied again.
    pub(super) fn note(&self, row: &[Option<impl AsRef<str>>]) -> bool {
        self.0.iter().all(|column| match &row[column.place] {
            None => true,
            Some(text) if column.is_array => {
                elements(text.as_ref()).iter().all(|name| column.note(name))
            }
            Some(text) => column.note(text.as_ref()),
        })
    }

    /// Returns whether a database object named by a copied `regclass` or similar value has since
    /// been altered, renamed or dropped.
    pub(super) fn have_changed(&self, connection: &mut Connection) -> Result<bool> {
        for column in &self.0 {
            let current = object_versions(&column.query, connection)?;
            let mut used = column
                .objects
                .iter()
                .filter(|(_, object)| object.is_used.get());
            if used.any(|(name, old)| {
                current
                    .get(name)
                    .is_none_or(|new| new.version != old.version)
            }) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl ReferenceColumn {
    /// Marks the database object `name` as referenced by this column, whose type is `regclass` or
    /// similar. Returns `false` if no object had that name when the table's snapshot began. A null
    /// or a bare OID names no object, and returns `true`.
    fn note(&self, name: &str) -> bool {
        if let Some(object) = self.objects.get(name) {
            object.is_used.set(true);
            return true;
        }
        // These name nothing: a null in an array, the OID 0, and the OID of a dropped object.
        matches!(name, "NULL" | "-") || name.parse::<u32>().is_ok()
    }
}

/// Builds the SQL that lists all objects that a PostgreSQL OID alias type can name, such as all
/// relations for `regclass`. Each row has the object's name, and a version for detecting changes.
/// Returns `None` if `type_name` is not such a type.
fn referenced_objects_sql(type_name: &str) -> Option<String> {
    let (kind, catalogue, schema) = CATALOGUES
        .into_iter()
        .find(|(kind, ..)| *kind == type_name)?;
    // `xmin` shows that two objects have swapped their names for a moment.
    let version = format!(
        "ROW(o.oid, o.xmin, (SELECT n.xmin FROM pg_catalog.pg_namespace n \
         WHERE n.oid OPERATOR(pg_catalog.=) o.{schema}))"
    );
    Some(format!(
        "SELECT o.oid::pg_catalog.{kind}, {version} FROM pg_catalog.{catalogue} o ORDER BY o.oid"
    ))
}

/// Runs `query`, which lists PostgreSQL objects such as tables, and returns each object's version
/// by name. It uses the session's search path, so that the names match the values of `regclass` and
/// similar columns.
fn object_versions(
    query: &str,
    connection: &mut Connection,
) -> Result<BTreeMap<String, ReferencedObject>> {
    let mut objects = BTreeMap::<String, ReferencedObject>::new();
    for [name, version] in connection.rows_in_session_path(query, &[])? {
        objects.entry(name).or_default().version.push_str(&version);
    }
    Ok(objects)
}

/// Splits a PostgreSQL array literal, such as `{{a,b},{c,d}}`, into a flat list of its non-empty
/// elements.
pub(super) fn elements(array: &str) -> Vec<String> {
    let mut letters = array.chars().skip_while(|letter| *letter != '{');
    let mut elements = Vec::new();
    let mut element = String::new();
    let mut is_quoted = false;
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => element.extend(letters.next()),
            '"' => is_quoted = !is_quoted,
            '{' | '}' | ',' if !is_quoted => elements.push(std::mem::take(&mut element)),
            _ => element.push(letter),
        }
    }
    elements.retain(|element| !element.is_empty());
    elements
}

#[cfg(test)]
mod tests {
    use super::elements;

    #[test]
    fn an_array_of_names_is_split_whatever_its_dimensions() {
        let names = elements(r#"[0:1][1:2]={{a,"\"B {\""},{NULL,"f(text,text)"}}"#);
        assert_eq!(names, ["a", "\"B {\"", "NULL", "f(text,text)"]);
        assert!(elements("{}").is_empty());
    }
}

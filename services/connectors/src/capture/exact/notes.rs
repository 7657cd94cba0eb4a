//! A capture notes its changes to the source in its publication's comment, so that `--remove` can
//! undo them without a node.
//!
//! The comment is [`MARKER`] and then JSON. Release 0.1.1 wrote only the marker.

use postgres_protocol::escape::{escape_identifier, escape_literal};
use serde::{Deserialize, Serialize};

use crate::capture::catalogue::parse_number;
use crate::capture::settings::Settings;
use crate::capture::structure::Structure;
use crate::database::Result;
use crate::postgres::Connection;

/// Begins the comment of each capture's publication. The event triggers look for it too.
const MARKER: &str = "ottla capture";
/// The advisory lock under which notes are changed: "ottla" in ASCII.
const LOCK: u64 = 0x6f_7474_6c61;

/// A publication of the source database.
pub(super) struct Publication {
    pub(super) oid: u32,
    pub(super) name: String,
    /// The connector's user owns it.
    pub(super) is_owned: bool,
    pub(super) origin: Origin,
}

/// The maker of a publication, by its comment.
pub(super) enum Origin {
    Administrator,
    /// A capture of release 0.1.1, which has the triggers and has noted nothing.
    FirstRelease,
    Capture(Notes),
}

/// The changes that a capture has made to its source, besides the slot and the publication.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Notes {
    version: u32,
    /// The capture uses the event triggers.
    pub(super) is_guarded: bool,
    pub(super) identities: Vec<EarlierIdentity>,
}

/// The replica identity that a table had before a capture set it to `FULL`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct EarlierIdentity {
    oid: u32,
    table: String,
    /// The OID that the publication had. If it has another now, the database was restored from a
    /// dump, and only the names still hold.
    publication: Option<u32>,
    /// `relreplident`
    identity: char,
    /// The OID and the name of the identity's index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    index: Option<(u32, String)>,
}

/// Lists the database's publications.
pub(super) fn publications(connection: &mut Connection) -> Result<Vec<Publication>> {
    let sql = "SELECT oid, pubname, pg_has_role(pubowner, 'USAGE'), obj_description(oid, 'pg_publication') \
               FROM pg_publication ORDER BY pubname";
    let publication = |[oid, name, is_owned, comment]: [String; 4]| {
        let origin = match comment.strip_prefix(MARKER) {
            Some("") => Origin::FirstRelease,
            Some(json) => serde_json::from_str(json).map_or(Origin::Administrator, Origin::Capture),
            None => Origin::Administrator,
        };
        Ok(Publication {
            oid: parse_number(&oid)?,
            name,
            is_owned: is_owned == "t",
            origin,
        })
    };
    connection
        .rows(sql, &[])?
        .into_iter()
        .map(publication)
        .collect()
}

/// Returns the publication that the settings name, if it exists.
pub(super) fn own_publication(
    connection: &mut Connection,
    settings: &Settings,
) -> Result<Option<Publication>> {
    let name = settings.config.string("publication.name");
    Ok(publications(connection)?
        .into_iter()
        .find(|publication| publication.name == name))
}

/// Changes the notes of the publication `name`, whose OID `change` gets too. Returns `false` if it
/// has no notes, or belongs to another user.
pub(super) fn update(
    name: &str,
    connection: &mut Connection,
    change: &dyn Fn(&mut Notes, u32),
) -> Result<bool> {
    // The removal of another capture may add to them at the same time.
    connection.command(&format!(
        "BEGIN; SELECT pg_catalog.pg_advisory_xact_lock({LOCK})"
    ))?;
    let mut write = || {
        let found = publications(connection)?
            .into_iter()
            .find(|publication| publication.name == name);
        let Some(Publication {
            oid,
            is_owned: true,
            origin: Origin::Capture(before),
            ..
        }) = found
        else {
            return Ok(false);
        };

        let mut notes = before.clone();
        change(&mut notes, oid);
        if notes != before {
            connection.command(&notes.comment_sql(name))?;
        }
        Ok(true)
    };

    let written = write();
    connection.command(if written.is_ok() {
        "COMMIT"
    } else {
        "ROLLBACK"
    })?;
    written
}

impl Publication {
    /// Tells whether a capture that uses the event triggers has made the publication.
    pub(super) fn is_guarded(&self) -> bool {
        match &self.origin {
            Origin::Administrator => false,
            Origin::FirstRelease => true,
            Origin::Capture(notes) => notes.is_guarded,
        }
    }
}

impl Notes {
    pub(super) fn new(is_guarded: bool) -> Self {
        Self {
            version: 1,
            is_guarded,
            identities: Vec::new(),
        }
    }

    /// Notes that `leaf` had the identity `earlier`, unless one is noted already. `publication` is
    /// the OID of the notes' publication, if it exists yet.
    pub(super) fn add(
        &mut self,
        leaf: &Structure,
        earlier: &EarlierIdentity,
        publication: Option<u32>,
    ) {
        if self.find(leaf, publication).is_none() {
            let table = leaf.full_name();
            self.identities.push(EarlierIdentity {
                oid: leaf.oid,
                table,
                publication,
                ..earlier.clone()
            });
        }
    }

    pub(super) fn find(
        &self,
        leaf: &Structure,
        publication: Option<u32>,
    ) -> Option<&EarlierIdentity> {
        self.identities
            .iter()
            .find(|earlier| earlier.is_of(leaf, publication))
    }

    /// Forgets the tables that are not among `tables`, as they have been dropped.
    pub(super) fn retain(&mut self, tables: &[Structure], publication: u32) {
        self.identities.retain(|earlier| {
            tables
                .iter()
                .any(|table| earlier.is_of(table, Some(publication)))
        });
    }

    pub(super) fn comment_sql(&self, publication: &str) -> String {
        let comment = format!("{MARKER} {}", serde_json::json!(self));
        format!(
            "COMMENT ON PUBLICATION {} IS {};",
            escape_identifier(publication),
            escape_literal(&comment)
        )
    }
}

impl EarlierIdentity {
    /// Describes the identity that `leaf` has now, with PostgreSQL's default in place of `FULL`.
    pub(super) fn of(leaf: &Structure) -> Self {
        let index = if leaf.identity == 'i' {
            leaf.identity_key()
        } else {
            None
        };
        Self {
            oid: leaf.oid,
            table: leaf.full_name(),
            publication: None,
            identity: if leaf.identity == 'f' {
                'd'
            } else {
                leaf.identity
            },
            index: index.map(|key| (key.oid, key.name.clone())),
        }
    }

    fn is_of(&self, leaf: &Structure, publication: Option<u32>) -> bool {
        if self.publication.is_some() && self.publication == publication {
            self.oid == leaf.oid
        } else {
            self.table == leaf.full_name()
        }
    }

    /// Returns the name that the identity's index has now, if it still exists.
    fn index<'a>(&self, leaf: &'a Structure) -> Option<&'a str> {
        let (oid, name) = self.index.as_ref()?;
        let by_name = leaf.keys.iter().find(|key| key.name == *name);
        Some(
            &by_name
                .or_else(|| leaf.keys.iter().find(|key| key.oid == *oid))?
                .name,
        )
    }

    /// Tells whether `leaf` could be updated under a publication with this identity.
    pub(super) fn is_usable(&self, leaf: &Structure) -> bool {
        self.index(leaf).is_some()
            || self.identity != 'n' && leaf.keys.iter().any(|key| key.is_primary)
    }

    /// Returns the statement that gives `leaf` this identity again.
    pub(super) fn restore_sql(&self, leaf: &Structure) -> String {
        let identity = match self.index(leaf) {
            Some(index) => format!("USING INDEX {}", escape_identifier(index)),
            None if self.identity == 'n' => "NOTHING".to_owned(),
            None => "DEFAULT".to_owned(),
        };
        format!("ALTER TABLE {} REPLICA IDENTITY {identity};", leaf.quoted())
    }
}

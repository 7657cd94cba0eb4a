//! Copies what a cluster has beside topics and offsets: ACLs, quotas, groups' settings and schemas.
//!
//! Each kind is read as keys with values. The state remembers the items that were copied, to
//! distinguish an item that the source has removed from one that only the target ever had.

mod acls;
mod group_settings;
mod quotas;
mod registry;
mod schemas;

use std::collections::BTreeMap;

use clap::ValueEnum;
use ottla_base::tree::IntoTree as _;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::migration::Migration;
use crate::state::Event;

pub(crate) type Items = BTreeMap<String, String>;
/// The new value of each key; `None` removes the item.
type Changes = BTreeMap<String, Option<String>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Acls,
    Schemas,
    Quotas,
    GroupSettings,
}

impl Kind {
    /// Returns the kinds of metadata (ACLs, schemas, quotas, group settings) that `--without` does
    /// not exclude from the migration.
    pub(crate) fn included_in(migration: &Migration) -> Vec<Self> {
        Self::value_variants()
            .iter()
            .copied()
            .filter(|kind| !migration.options.without.contains(kind))
            .collect()
    }

    /// Returns the singular noun for this kind of migrated item, such as `ACL` or `quota`, for
    /// messages.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Acls => "ACL",
            Self::Schemas => "registry item",
            Self::Quotas => "quota",
            Self::GroupSettings => "group setting",
        }
    }

    /// Adds advice to `error`: pass `--without` to leave this kind of metadata, such as ACLs, out
    /// of the migration.
    fn add_exclusion_hint(self, error: Error) -> Error {
        let value = self.to_possible_value().expect("no kind is skipped");
        error.with_advice(format_args!(
            "Pass --without {} to leave them out.",
            value.get_name()
        ))
    }
}

/// One kind of metadata to migrate, as found in the source and target clusters: ACLs, schemas,
/// quotas or group settings. It holds each cluster's entries as key-value pairs, and the conflicts
/// that prevent copying.
#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) source: Items,
    pub(crate) target: Items,
    /// Reasons why nothing may be copied.
    pub(crate) conflicts: Vec<String>,
    /// Messages about items that only the target has, and that fail `--verify`.
    surplus: Vec<String>,
    pub(crate) notes: Vec<String>,
}

impl Inventory {
    /// Loads the ACLs, schemas, quotas or group settings, as `kind` selects, of both the source and
    /// the target cluster.
    pub(crate) async fn read(migration: &Migration, kind: Kind) -> Result<Self> {
        let read = match kind {
            Kind::Acls => acls::read_inventory(migration).await,
            Kind::Schemas => schemas::read(migration).await,
            Kind::Quotas => quotas::read(migration).await,
            Kind::GroupSettings => group_settings::read(migration).await,
        };
        read.map_err(|error| kind.add_exclusion_hint(error))
    }

    /// Lists how the source and target clusters differ in one `kind` of item, such as ACLs, with
    /// one sentence for each difference. Conflicts and items that only the target has are included.
    pub(crate) fn differences(
        &self,
        migration: &Migration,
        kind: Kind,
        is_switched: bool,
    ) -> Vec<String> {
        let Migration { source, target, .. } = migration;
        let noun = kind.noun();
        let changes = self
            .changes(copied_items(migration, kind), is_switched)
            .into_iter();
        let changes = changes.map(
            |(key, value)| match (value, self.target.contains_key(&key)) {
                (Some(_), true) => format!("The {noun} {key} has another value in {target}."),
                (Some(_), false) => format!("{target} lacks the {noun} {key}."),
                (None, _) => {
                    format!("{target} still has the {noun} {key}, which {source} has removed.")
                }
            },
        );
        changes
            .chain(self.conflicts.iter().chain(&self.surplus).cloned())
            .collect()
    }

    /// Copies one kind of metadata, such as ACLs, to the target cluster, and records what was
    /// copied. Once clients have moved to the target (`is_switched`), it applies only what changed
    /// at the source since the last copy, so that edits on the target survive. Deny ACLs are always
    /// restored.
    pub(crate) async fn sync(
        &self,
        migration: &mut Migration,
        kind: Kind,
        is_switched: bool,
    ) -> Result<()> {
        let copied = copied_items(migration, kind);
        let changes = self.changes(copied, is_switched);
        let event = |key: &String| Event::Item {
            kind,
            key: key.clone(),
            value: self.source.get(key).cloned(),
        };
        let added = self
            .source
            .keys()
            .filter(|key| copied.get(*key) != self.source.get(*key));
        let added = Vec::from_iter(added.map(event));
        let removed = Vec::from_iter(
            copied
                .keys()
                .filter(|key| !self.source.contains_key(*key))
                .map(event),
        );

        // After a kill, an Allow that was created must still be known as one to revoke.
        let (before, mut after) = if kind == Kind::Acls {
            (added, Vec::new())
        } else {
            (Vec::new(), added)
        };
        migration.store(before).await?;

        if !changes.is_empty() {
            let written = match kind {
                Kind::Acls => acls::write(migration, &changes).await,
                Kind::Schemas => schemas::write(&migration.target, &changes).await,
                Kind::Quotas => quotas::write(&migration.target, &changes).await,
                Kind::GroupSettings => group_settings::write(&migration.target, &changes).await,
            };
            written.map_err(|error| kind.add_exclusion_hint(error))?;
        }
        after.extend(removed);
        migration.store(after).await
    }

    /// Computes the changes that make the target cluster's items, such as ACLs, match the source's.
    /// `copied` holds the items copied earlier. Only these are ever removed, and only if they are
    /// unedited in the target. With `only_new`, edits in the target are kept unless the source item
    /// has changed too or is a Deny ACL.
    fn changes(&self, copied: &Items, only_new: bool) -> Changes {
        let set = self.source.iter().filter(|(key, value)| {
            self.target.get(*key) != Some(value)
                && !(only_new && !acls::is_deny(key) && copied.get(*key) == Some(value))
        });
        let removed = copied.iter().filter(|(key, value)| {
            !self.source.contains_key(*key) && self.target.get(*key) == Some(value)
        });
        let set = set.map(|(key, value)| (key.clone(), Some(value.clone())));
        set.chain(removed.map(|(key, _)| (key.clone(), None)))
            .into_map()
    }
}

/// Returns the ACLs, schemas, quotas or group settings as they were last copied, from the
/// migration's stored state.
fn copied_items(migration: &Migration, kind: Kind) -> &Items {
    static NONE: Items = Items::new();
    migration.state.items.get(&kind).unwrap_or(&NONE)
}

/// Decodes a key or a value that this crate has encoded as JSON.
fn decode<T: serde::de::DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_str(text)
        .map_err(|error| Error::Fatal(format!("the item {text} is malformed: {error}")))
}

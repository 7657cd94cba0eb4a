//! Copies ACLs. A copied Allow is never in force without the Denies that restrict it in the source.

use std::collections::BTreeMap;

use ottla_base::tree::IntoTree as _;
use ottla_kafka::ErrorCode;
use ottla_kafka::admin::{Acl, AclFilter, ConfigResource, Permission};
use serde_json::json;

use super::{Changes, Inventory, Kind, copied_items};
use crate::cluster::{Cluster, concurrently};
use crate::error::{Error, Result};
use crate::migration::Migration;

const ALLOWS_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const ACLS_PER_REQUEST: usize = 1000;

/// Formats an ACL as the string that identifies it during a migration. The migration's saved state
/// holds these strings, so their format must not change.
fn key(acl: &Acl) -> String {
    let [principal, name, host] =
        [&acl.principal, &acl.resource_name, &acl.host].map(|text| json!(text));
    let Acl {
        permission,
        operation,
        pattern_type,
        resource_type,
        ..
    } = acl;
    format!(
        "{permission:?} {principal} {operation:?} on {pattern_type:?} {resource_type:?} {name} from {host}"
    )
}

/// Tells whether an ACL denies access rather than allowing it. `key` is the text by which the
/// migration identifies the ACL.
pub(super) fn is_deny(key: &str) -> bool {
    key.starts_with("Deny")
}

/// Fetches all ACLs of a cluster, each under a string that identifies it for comparison between
/// clusters. Returns `None` if the cluster has no authoriser.
async fn list(cluster: &Cluster) -> Result<Option<BTreeMap<String, Acl>>> {
    match cluster.admin.describe_acls(&AclFilter::default()).await {
        Ok(acls) => Ok(Some(
            acls.into_iter().map(|acl| (key(&acl), acl)).into_map(),
        )),
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
        Err(error) => Err(cluster.error_context("list its ACLs")(error)),
    }
}

/// Reads `allow.everyone.if.no.acl.found`. Returns `None` if the user may not read the setting, or
/// if the broker hides its value.
async fn allows_everyone(cluster: &Cluster) -> Option<bool> {
    if cluster.keys.flag(ALLOWS_EVERYONE, false) == Ok(true) {
        return Some(true);
    }

    let broker = cluster
        .admin
        .describe_cluster()
        .await
        .ok()?
        .brokers
        .first()?
        .id;

    match cluster
        .admin
        .describe_configs(ConfigResource::Broker(broker))
        .await
        .ok()?
        .get(ALLOWS_EVERYONE)
    {
        Some(entry) => entry
            .value
            .as_ref()
            .map(|value| value.eq_ignore_ascii_case("true")),
        None => Some(false),
    }
}

/// Reads the ACLs of a migration's source and target clusters. The result also warns of differences
/// in their authorisation setup, such as only one cluster having an authoriser.
pub(super) async fn read_inventory(migration: &Migration) -> Result<Inventory> {
    let Migration {
        source,
        target,
        options,
        ..
    } = migration;
    let (originals, copies) = tokio::try_join!(list(source), list(target))?;
    let copied = copied_items(migration, Kind::Acls);
    let items = |acls: &BTreeMap<String, Acl>| {
        acls.keys()
            .map(|key| (key.clone(), String::new()))
            .into_map()
    };
    let mut inventory = Inventory {
        target: copies.as_ref().map(items).unwrap_or_default(),
        ..Default::default()
    };

    let Some(mut originals) = originals else {
        // An authorizer that was turned off has revoked nothing.
        inventory.source = copied.clone();
        inventory.notes.extend(copies.map(|_| {
            format!("Only {target} has an authorizer. Give your applications ACLs there.")
        }));
        return Ok(inventory);
    };

    if options.back {
        originals.retain(|key, _| {
            is_deny(key) || copied.contains_key(key) || !migration.is_preexisting(key)
        });
    }

    inventory.source = items(&originals);
    let Some(copies) = copies else {
        let sentence = format!(
            "{source} has an authorizer and {target} has none, so everybody could read the copy."
        );
        if originals.is_empty() && (options.back || allows_everyone(source).await != Some(false)) {
            inventory.notes.push(sentence);
        } else {
            inventory.conflicts.push(format!(
                "{sentence} Set authorizer.class.name in {target}, so that the ACLs can be copied."
            ));
        }
        return Ok(inventory);
    };

    inventory.notes.push(format!(
        "super.users, {ALLOWS_EVERYONE} and the rules that map logins to principals are in the brokers' files. \
         Give {target} the same."
    ));
    if allows_everyone(target).await == Some(true) && allows_everyone(source).await != Some(true) {
        inventory.conflicts.push(format!(
            "{target} has {ALLOWS_EVERYONE}=true, which opens topics without ACLs. Remove it. If {source} has it \
             too and hides it, as Apache Kafka does, add that line to the client's properties for {source}."
        ));
    }

    for (key, acl) in copies
        .iter()
        .filter(|(key, _)| !originals.contains_key(*key) && !copied.contains_key(*key))
    {
        let sentence = format!("Only {target} has the ACL {key}.");
        let opens_to_all = acl.permission == Permission::Allow && acl.principal == "User:*";
        if !opens_to_all && (migration.is_preexisting(key) || options.back && is_deny(key)) {
            inventory.notes.push(sentence);
        } else {
            let list = if opens_to_all && migration.is_preexisting(key) {
                &mut inventory.conflicts
            } else {
                &mut inventory.surplus
            };
            list.push(format!("{sentence} Remove it, or add it to {source}."));
        }
    }
    Ok(inventory)
}

/// Creates and deletes ACLs in the target cluster. Deny ACLs are created first and deleted last. No
/// resource is left without ACLs midway, since that could open it to everyone.
pub(super) async fn write(migration: &Migration, changes: &Changes) -> Result<()> {
    let Migration { source, target, .. } = migration;
    let (originals, copies) = tokio::try_join!(list(source), list(target))?;
    let originals = originals.unwrap_or_default();
    let copies = copies.unwrap_or_default();
    let select = |permission, is_added| {
        let keys = changes
            .iter()
            .filter(move |(_, value)| value.is_some() == is_added);
        let acls = keys.filter_map(|(key, _)| if is_added { &originals } else { &copies }.get(key));
        Vec::from_iter(acls.filter(|acl| acl.permission == permission).cloned())
    };

    if changes
        .iter()
        .any(|(key, value)| value.is_some() && !originals.contains_key(key))
    {
        return Err(Error::Transient(format!(
            "the ACLs of {source} have changed while they were copied"
        )));
    }

    for added in [Permission::Deny, Permission::Allow] {
        for acls in select(added, true).chunks(ACLS_PER_REQUEST) {
            target
                .admin
                .create_acls(acls)
                .await
                .map_err(target.error_context("create ACLs"))?;
        }
    }

    for removed in [Permission::Allow, Permission::Deny] {
        let deletions = select(removed, false)
            .into_iter()
            .map(async |acl| target.admin.delete_acls(&acl.into()).await);
        concurrently(deletions)
            .await
            .map_err(target.error_context("delete ACLs"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_kafka::admin::{Operation, ResourceType};

    use super::*;

    #[test]
    fn keys_have_the_stored_form() {
        let acl =
            Acl::deny("User:\"인턴\"", Operation::Read, ResourceType::Topic, "hr.").prefixed();
        assert_eq!(
            key(&acl),
            r#"Deny "User:\"인턴\"" Read on Prefixed Topic "hr." from "*""#
        );
    }
}

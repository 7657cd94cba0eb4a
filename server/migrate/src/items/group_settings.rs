//! The settings that groups have of their own, such as `share.auto.offset.reset`.

use ottla_base::ids::grouped;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::Destination;
use ottla_kafka::admin::{ConfigChange, ConfigResource};
use ottla_kafka::protocol::ApiKey;
use ottla_kafka::protocol::messages::ListConfigResourcesRequest;
use serde_json::json;

use super::{Changes, Inventory, Items, decode};
use crate::cluster::{Cluster, concurrently};
use crate::error::{RequestResult, Result, check};
use crate::migration::Migration;

const GROUP: i8 = 32;

/// Reads the per-group settings from both the source and the target cluster.
pub(super) async fn read(migration: &Migration) -> Result<Inventory> {
    let list = async |cluster: &Cluster| {
        let listed = cluster.retry(async || list(migration, cluster).await).await;
        listed.map_err(cluster.error_context("list the settings of groups"))
    };
    let (source, target) = tokio::try_join!(list(&migration.source), list(&migration.target))?;
    Ok(Inventory {
        source,
        target,
        ..Default::default()
    })
}

/// Lists the settings that the groups to migrate override in `cluster`. The result is empty before
/// Kafka 4.1.
async fn list(migration: &Migration, cluster: &Cluster) -> RequestResult<Items> {
    // Kafka lists the groups that have settings since 4.1.
    if !cluster.supports_api(ApiKey::ListConfigResources, 1) {
        return Ok(Items::new());
    }

    let request = ListConfigResourcesRequest {
        resource_types: vec![GROUP],
    };
    let response = cluster.call(Destination::Any, (1, 1), request).await?;
    check(response.error_code, None)?;

    let groups = response
        .config_resources
        .iter()
        .map(|resource| &*resource.resource_name);
    let settings = groups
        .filter(|group| migration.options.includes_group(group))
        .map(async |group| {
            let entries = cluster
                .admin
                .describe_configs(ConfigResource::Group(group))
                .await?
                .into_iter();
            let own = entries.filter(|(_, entry)| entry.is_own);
            RequestResult::Ok(own.filter_map(move |(key, entry)| {
                Some((json!([group, key]).to_string(), entry.value?))
            }))
        });

    Ok(concurrently(settings)
        .await?
        .into_iter()
        .flatten()
        .into_map())
}

/// Applies changes of group configurations to the target cluster. Each group's changes go in one
/// request, since its settings are validated against each other.
pub(super) async fn write(target: &Cluster, changes: &Changes) -> Result<()> {
    let changes = changes.iter().map(|(key, value)| {
        let (group, key): (String, String) = decode(key)?;
        Ok((
            group,
            (
                key,
                value
                    .as_deref()
                    .map_or(ConfigChange::Delete, ConfigChange::Set),
            ),
        ))
    });

    for (group, changes) in grouped(changes.collect::<Result<Vec<_>>>()?) {
        let changes = Vec::from_iter(changes.iter().map(|(key, change)| (&**key, *change)));
        let outcome = target
            .admin
            .alter_configs(ConfigResource::Group(&group), &changes)
            .await;
        outcome
            .map_err(target.error_context(format!("change the settings of the group {group:?}")))?;
    }
    Ok(())
}

//! Client quotas. A key is the JSON of an entity and the quota's name.

use std::collections::BTreeMap;

use ottla_base::tree::IntoTree as _;
use ottla_kafka::protocol::ApiKey;
use ottla_kafka::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_kafka::protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use ottla_kafka::{Destination, Str};
use serde_json::json;

use super::{Changes, Inventory, Items, decode};
use crate::cluster::{Cluster, concurrently};
use crate::error::{Result, check};
use crate::migration::Migration;

/// Reads the client quotas of both the source and the target cluster.
pub(super) async fn read(migration: &Migration) -> Result<Inventory> {
    let (source, target) = tokio::try_join!(list(&migration.source), list(&migration.target))?;
    Ok(Inventory {
        source,
        target,
        ..Default::default()
    })
}

/// Fetches a cluster's client quotas, as one item for each entity and quota key. Fails if the
/// cluster lacks DescribeClientQuotas.
async fn list(cluster: &Cluster) -> Result<Items> {
    if !cluster.supports_api(ApiKey::DescribeClientQuotas, 0) {
        return Err(crate::Error::Fatal(format!(
            "{cluster} has no API for quotas"
        )));
    }

    let attempt = async || {
        let response = cluster
            .call(
                Destination::Any,
                (0, 1),
                DescribeClientQuotasRequest::default(),
            )
            .await?;
        check(response.error_code, response.error_message.as_ref()).map(|()| response.entries)
    };
    let mut items = Items::new();

    for entry in cluster
        .retry(attempt)
        .await
        .map_err(cluster.error_context("list its quotas"))?
        .unwrap_or_default()
    {
        let entity = entry
            .entity
            .iter()
            .map(|component| (&*component.entity_type, component.entity_name.as_deref()))
            .into_map();
        items.extend(entry.values.iter().map(|quota| {
            (
                json!([entity, &*quota.key]).to_string(),
                quota.value.to_string(),
            )
        }));
    }
    Ok(items)
}

/// Sets or removes the changed client quotas in the target cluster.
pub(super) async fn write(target: &Cluster, changes: &Changes) -> Result<()> {
    let writes = changes.iter().map(async |(key, value)| {
        let (entity, name): (BTreeMap<Str, Option<Str>>, Str) = decode(key)?;
        let entity = entity
            .into_iter()
            .map(|(entity_type, entity_name)| EntityData {
                entity_type,
                entity_name,
            });
        let number = value
            .as_deref()
            .and_then(|value| value.parse().ok())
            .unwrap_or_default();
        let ops = vec![OpData {
            key: name,
            value: number,
            remove: value.is_none(),
        }];

        let request = AlterClientQuotasRequest {
            entries: vec![EntryData {
                entity: entity.collect(),
                ops,
            }],
            validate_only: false,
        };
        let response = target.call(Destination::Any, (0, 1), request).await;
        response
            .and_then(|response| {
                response
                    .entries
                    .iter()
                    .try_for_each(|entry| check(entry.error_code, entry.error_message.as_ref()))
            })
            .map_err(target.error_context(format!("set the quota {key}")))
    });
    concurrently(writes).await.map(drop)
}

//! `SHOW`. A caller sees the streams and tables whose topics it may describe.

use std::collections::{BTreeMap, BTreeSet};

use ottla_http::Operation;
use ottla_kafka::Admin;
use ottla_sql::catalog::{PersistentQuery, Source};
use ottla_sql::entity;
use ottla_sql::syntax::{Show, SourceKind};
use ottla_sql::topics::is_internal;
use serde_json::{Value as Json, json};

use super::descriptions;
use crate::context::Context;
use crate::error::Result;
use crate::session::Session;

pub(super) async fn show(context: &Context, session: &Session, show: Show) -> Result<Json> {
    Ok(match show {
        Show::Topics { all, extended } => topics(context, all, extended).await?,
        Show::Sources { kind, extended: true } => descriptions::sources(context, kind, true).await?,
        Show::Sources { kind, .. } => entity::sources(kind, sources(context, kind).await?),
        Show::Queries { extended } => queries(context, extended).await?,
        Show::Functions => entity::functions(),
        Show::Types => entity::types(&context.catalog),
        _ => {
            context.need_on_cluster(Operation::Describe).await?;
            properties(context, session)?
        }
    })
}

pub(crate) async fn sources(context: &Context, kind: SourceKind) -> Result<Vec<&Source>> {
    let mut sources: Vec<_> = context.catalog.sources().filter(|source| source.kind == kind).collect();
    if context.server().is_some_and(|server| server.cluster.has_logins()) {
        let topics = context.topics().await?;
        sources.retain(|source| topics.iter().any(|topic| topic.name == source.topic));
    }
    Ok(sources)
}

async fn topics(context: &Context, all: bool, extended: bool) -> Result<Json> {
    let consumers = if extended { consumers(&context.clients.admin()?).await? } else { BTreeMap::new() };
    let topics = context.topics().await?.into_iter().filter(|topic| all || !is_internal(&topic.name));
    let topics = topics.map(|topic| {
        let replicas = topic.partitions.iter().map(|partition| partition.replicas.len());
        let mut listed = json!({"name": topic.name, "replicaInfo": Json::from_iter(replicas)});
        if extended {
            let (members, groups) = consumers.get(&topic.name).copied().unwrap_or_default();
            (listed["consumerCount"], listed["consumerGroupCount"]) = (members.into(), groups.into());
        }
        listed
    });
    let kind = if extended { "kafka_topics_extended" } else { "kafka_topics" };
    Ok(json!({"@type": kind, "topics": Json::from_iter(topics)}))
}

/// The consumers and the groups of each topic.
async fn consumers(admin: &Admin) -> Result<BTreeMap<String, (usize, usize)>> {
    let mut counts = BTreeMap::<String, (usize, usize)>::new();
    for group in admin.list_groups().await? {
        // Groups of other kinds, and those that have just gone, have no consumers.
        let Ok(group) = admin.describe_group(&group.group_id).await else { continue };
        let mut of_group = BTreeSet::new();
        for member in &group.members {
            for topic in member.assignment.iter().map(|it| it.topic.to_string()).collect::<BTreeSet<_>>() {
                let (members, groups) = counts.entry(topic.clone()).or_default();
                *members += 1;
                *groups += usize::from(of_group.insert(topic));
            }
        }
    }
    Ok(counts)
}

/// All persistent queries with Describe on the cluster, and else the caller's own, if it has any.
pub(super) async fn persistent_queries(context: &Context) -> Result<Vec<&PersistentQuery>> {
    let Err(refusal) = context.need_on_cluster(Operation::Describe).await else {
        return Ok(context.catalog.queries().collect());
    };
    let user = context.access()?.caller.user();
    let own: Vec<_> =
        context.catalog.queries().filter(|query| user.is_some() && query.owner == user).collect();
    if own.is_empty() { Err(refusal) } else { Ok(own) }
}

async fn queries(context: &Context, extended: bool) -> Result<Json> {
    let queries = persistent_queries(context).await?.into_iter();
    if extended {
        let described = queries.map(|query| descriptions::persistent(context, query));
        return Ok(json!({"@type": "query_descriptions", "queryDescriptions": Json::from_iter(described)}));
    }
    let sees_all = context.need_on_cluster(Operation::Describe).await.is_ok();
    let pushes =
        context.server().filter(|_| sees_all).map(|server| server.transient.list()).unwrap_or_default();
    let pushes = pushes.into_iter().map(|(id, text)| {
        json!({
            "id": id, "queryString": text, "queryType": "PUSH", "sinks": [], "sinkKafkaTopics": [],
            "state": "RUNNING", "statusCount": {"RUNNING": 1},
        })
    });
    let listed = queries.map(|query| entity::running(query, state(context, query))).chain(pushes);
    Ok(json!({"@type": "queries", "queries": Json::from_iter(listed)}))
}

pub(super) fn state(context: &Context, query: &PersistentQuery) -> &'static str {
    match context.server() {
        _ if query.is_paused => "PAUSED",
        Some(server) if server.persistent.has_failed(&query.id) => "ERROR",
        Some(_) => "RUNNING",
        None => "UNKNOWN",
    }
}

fn properties(context: &Context, session: &Session) -> Result<Json> {
    let settings = context.settings(session)?;
    let full =
        |key: &str| if key.starts_with("ksql.") { key.to_owned() } else { format!("ksql.streams.{key}") };
    let mut all = BTreeMap::from([(full("auto.offset.reset"), "latest".to_owned())]);
    all.extend(context.server().into_iter().flat_map(|server| server.config.shown.clone()));
    all.extend(settings.iter().map(|(key, value)| (full(key), value.to_owned())));
    let listed = all.iter().map(|(name, value)| json!({"name": name, "scope": "KSQL", "value": value}));
    Ok(json!({
        "@type": "properties",
        "properties": Json::from_iter(listed),
        "overwrittenProperties": Json::from_iter(session.settings.iter().map(|(key, _)| full(key))),
        "defaultProperties": [],
    }))
}

//! `DESCRIBE` and `EXPLAIN`.

use ottla_http::Operation;
use ottla_sql::Error;
use ottla_sql::catalog::{Column, PersistentQuery, Role, Source};
use ottla_sql::entity::{self, explained, fields};
use ottla_sql::syntax::{Name, Query, SourceKind, Statement};
use serde_json::{Value as Json, json};

use super::{changes, listings};
use crate::context::Context;
use crate::error::Result;
use crate::query::bounded;
use crate::query::sources::{self, Found};
use crate::scan::spans_of;
use crate::server::processing_log::without_values;
use crate::session::Session;

pub(super) async fn source(context: &Context, name: &Name, extended: bool) -> Result<Json> {
    let Found { source, is_declared, notice, .. } = sources::find(context, name).await?;
    context.need_on_topic(Operation::Describe, &source.topic).await?;
    let mut description = described(context, &source, extended).await?;
    if !is_declared {
        description["type"] = "TOPIC".into();
    }
    let warnings = Json::from_iter(notice.map(|message| json!({"message": message})));
    Ok(json!({"@type": "sourceDescription", "sourceDescription": description, "warnings": warnings}))
}

pub(super) async fn sources(context: &Context, kind: SourceKind, extended: bool) -> Result<Json> {
    let mut descriptions = Vec::new();
    for source in listings::sources(context, kind).await? {
        descriptions.push(described(context, source, extended).await?);
    }
    Ok(json!({"@type": "source_descriptions", "sourceDescriptions": descriptions}))
}

async fn described(context: &Context, source: &Source, extended: bool) -> Result<Json> {
    // The texts of queries name other topics.
    let sees_queries = context.need_on_cluster(Operation::Describe).await.is_ok();
    let readers: Vec<_> = context.catalog.readers_of(&source.name).filter(|_| sees_queries).collect();
    let writers: Vec<_> = context.catalog.writers_of(&source.name).filter(|_| sees_queries).collect();
    let topic = if extended { context.clients.topic(&source.topic).await? } else { None };
    let partitions = topic.map(|topic| topic.partitions).unwrap_or_default();
    let mut offsets = Vec::new();
    for query in writers.iter().filter(|_| extended) {
        offsets.extend(offsets_of(context, query).await.ok());
    }
    let skipped = |query: &&PersistentQuery| {
        let server = context.server()?;
        server.persistent.error_stats(&server.log, &query.id)
    };
    let shape = (partitions.len(), partitions.first().map_or(0, |first| first.replicas.len()));
    let mut description =
        entity::described(source, extended, shape, [&readers, &writers], |it| listings::state(context, it));
    description["queryOffsetSummaries"] = offsets.into();
    description["errorStats"] =
        readers.iter().chain(&writers).filter_map(skipped).collect::<Vec<_>>().join("\n").into();
    Ok(description)
}

async fn offsets_of(context: &Context, query: &PersistentQuery) -> Result<Json> {
    let group = query.application_id(&context.access()?.server.config.service_id);
    let admin = context.clients.admin()?;
    let (committed, mut topics) = (admin.list_group_offsets(&group).await?, Vec::new());
    for source in &query.sources {
        let offsets = spans_of(&admin, &source.topic).await?.into_iter().map(|(partition, span)| {
            json!({
                "partition": partition.partition, "logStartOffset": span.start, "logEndOffset": span.end,
                "consumerOffset": committed.get(&partition).map_or(0, |it| it.offset),
            })
        });
        topics.push(json!({"kafkaTopic": source.topic, "offsets": Json::from_iter(offsets)}));
    }
    Ok(json!({"groupId": group, "topicSummaries": topics}))
}

pub(super) async fn query(context: &Context, id: &Name) -> Result<Json> {
    let queries = listings::persistent_queries(context).await?;
    let known = || queries.iter().map(|query| query.id.as_str());
    let query = queries
        .iter()
        .find(|query| query.id == id.text)
        .ok_or_else(|| Error::unknown("query", &id.text, known()).at(id.span))?;
    Ok(json!({"@type": "queryDescription", "queryDescription": persistent(context, query)}))
}

pub(super) fn persistent(context: &Context, query: &PersistentQuery) -> Json {
    let mut description = explained(&query.id, &query.statement, query.explain().ok().as_ref());
    let state = listings::state(context, query);
    (description["queryType"], description["state"]) = ("PERSISTENT".into(), state.into());
    description["overriddenProperties"] = Json::from_iter(query.settings.iter());
    if let Some(server) = context.server() {
        let errors = server.persistent.errors_of(&query.id).into_iter();
        let is_shared = server.cluster.has_logins();
        let errors =
            errors.map(|(ms, message)| (ms, if is_shared { without_values(&message) } else { message }));
        let errors =
            errors.map(|(ms, message)| json!({"timestamp": ms, "errorMessage": message, "type": "UNKNOWN"}));
        description["queryErrors"] = errors.collect();
        description["ksqlHostQueryStatus"] = json!({&server.authority: state});
        description["consumerGroupId"] = query.application_id(&server.config.service_id).into();
    }
    description
}

pub(super) async fn explain(context: &Context, session: &Session, statement: &Statement) -> Result<Json> {
    context.need_on_cluster(Operation::Describe).await?;
    let text = statement.to_string();
    if let Statement::Query(query) = statement
        && query.emit.is_none()
    {
        return explain_bounded(context, query, &text).await;
    }
    let context = &context.without_hidden().await?;
    let explanation = changes::with_request(context, session, statement, |request| {
        context.catalog.explain(statement, &text, request)
    });
    let mut description = explained("", &text, Some(&explanation.await?));
    description["queryType"] =
        if matches!(statement, Statement::Query(_)) { "PUSH" } else { "PERSISTENT" }.into();
    Ok(json!({"@type": "queryDescription", "queryDescription": description}))
}

/// A bounded query has no topology. Its columns are known once it has started.
async fn explain_bounded(context: &Context, query: &Query, text: &str) -> Result<Json> {
    let columns = bounded::start(context, query, None).await?.columns.into_iter();
    let mut description = explained("", text, None);
    description["fields"] =
        fields(&Vec::from_iter(columns.map(|(name, ty)| Column::new(name, ty, Role::Value))));
    description["sources"] = query.relations().map(|relation| relation.name.text.as_str()).collect();
    description["queryType"] = "PULL".into();
    Ok(json!({"@type": "queryDescription", "queryDescription": description}))
}

//! `DESCRIBE` and `EXPLAIN`.

use ottla_http::Operation;
use ottla_sql::catalog::{Column, Explanation, PersistentQuery, Role, Source};
use ottla_sql::functions::{self, Function, Kind};
use ottla_sql::syntax::{Name, Query, SourceKind, Statement};
use ottla_sql::{Error, Type};
use serde_json::{Value as Json, json};

use super::{changes, listings};
use crate::context::Context;
use crate::error::Result;
use crate::query::bounded;
use crate::query::sources::{self, Found};
use crate::scan::spans_of;
use crate::session::Session;

pub(super) async fn source(context: &Context, name: &Name, extended: bool) -> Result<Json> {
    let Found { source, is_declared, notice } = sources::find(context, name).await?;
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
    let listed = |queries: &[&PersistentQuery]| {
        Json::from_iter(queries.iter().map(|it| listings::running(context, it)))
    };
    let topic = if extended { context.clients.topic(&source.topic).await? } else { None };
    let partitions = topic.map(|topic| topic.partitions).unwrap_or_default();
    let mut offsets = Vec::new();
    for query in writers.iter().filter(|_| extended) {
        offsets.extend(offsets_of(context, query).await.ok());
    }
    let skipped = |query: &&PersistentQuery| {
        let count = context.server()?.log.count_of(&query.id);
        (count > 0).then(|| format!("{} on this server: {count}", query.id))
    };
    Ok(json!({
        "name": source.name,
        "type": source_kind(source.kind),
        "windowType": source.window.map(|window| window.name()),
        "fields": fields(&source.columns),
        "timestamp": source.timestamp.as_ref().map_or("", |timestamp| &timestamp.column),
        "keyFormat": source.key_format.format.name(),
        "valueFormat": source.value_format.format.name(),
        "topic": source.topic,
        "partitions": partitions.len(),
        "replication": partitions.first().map_or(0, |first| first.replicas.len()),
        "statement": source.statement,
        "extended": extended,
        "readQueries": listed(&readers),
        "writeQueries": listed(&writers),
        "sourceConstraints": Json::from_iter(readers.iter().map(|query| query.sink.name.clone())),
        "queryOffsetSummaries": offsets,
        "statistics": "",
        "errorStats": readers.iter().chain(&writers).filter_map(skipped).collect::<Vec<_>>().join("\n"),
        "clusterStatistics": [],
        "clusterErrorStats": [],
    }))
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
    context.need_on_cluster(Operation::Describe).await?;
    let known = || context.catalog.queries().map(|query| query.id.as_str());
    let query = context
        .catalog
        .query(&id.text)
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
    let columns = bounded::start(context, query).await?.columns.into_iter();
    let mut description = explained("", text, None);
    description["fields"] =
        fields(&Vec::from_iter(columns.map(|(name, ty)| Column::new(name, ty, Role::Value))));
    description["sources"] = query.relations().map(|relation| relation.name.text.as_str()).collect();
    description["queryType"] = "PULL".into();
    Ok(json!({"@type": "queryDescription", "queryDescription": description}))
}

fn explained(id: &str, text: &str, explanation: Option<&Explanation>) -> Json {
    json!({
        "id": id,
        "statementText": text,
        "windowType": explanation.and_then(|it| it.window).map(|window| window.name()),
        "fields": fields(explanation.map_or(&[], |it| &it.columns)),
        "sources": explanation.map_or(&[][..], |it| &it.sources),
        "sinks": explanation.map_or(&[][..], |it| it.sink.as_slice()),
        "topology": explanation.map_or("", |it| &it.topology),
        "executionPlan": explanation.map_or("", |it| &it.steps),
        "overriddenProperties": {},
        "ksqlHostQueryStatus": {},
        "queryErrors": [],
        "tasksMetadata": [],
        "consumerGroupId": "",
    })
}

pub(super) fn function(name: &Name) -> Result<Json> {
    let unknown = || Error::unknown("function", &name.text, functions::all().map(|it| it.name)).at(name.span);
    let function = functions::find(&name.text.to_uppercase()).ok_or_else(unknown)?;
    let variations = function.signatures().into_iter().map(|signature| {
        let arguments = signature.parameters.iter().enumerate().map(|(index, (name, ty))| {
            let is_variadic = signature.variadic && index + 1 == signature.parameters.len();
            json!({"name": name, "type": ty, "description": "", "isVariadic": is_variadic})
        });
        json!({"arguments": Json::from_iter(arguments), "returnType": signature.result, "description": ""})
    });
    Ok(json!({
        "@type": "describe_function",
        "name": function.name,
        "type": function_kind(function),
        "description": function.help,
        "functions": Json::from_iter(variations),
        "author": "",
        "version": "",
        "path": "internal",
    }))
}

fn fields(columns: &[Column]) -> Json {
    let field = |column: &Column| {
        let mut field = json!({"name": column.name, "schema": schema(&column.ty)});
        match &column.role {
            Role::Value => {}
            Role::Key => field["type"] = "KEY".into(),
            Role::Headers => field["type"] = "HEADER".into(),
            Role::Header(key) => (field["type"], field["headerKey"]) = ("HEADER".into(), key.as_str().into()),
        }
        field
    };
    columns.iter().map(field).collect()
}

pub(super) fn schema(ty: &Type) -> Json {
    let mut info = json!({"type": ty.name(), "fields": null, "memberSchema": null});
    match ty {
        Type::Array(member) | Type::Map(_, member) => info["memberSchema"] = schema(member),
        Type::Struct(fields) => {
            info["fields"] =
                fields.iter().map(|(name, ty)| json!({"name": name, "schema": schema(ty)})).collect();
        }
        Type::Decimal { precision, scale } => {
            info["parameters"] = json!({"precision": precision, "scale": scale});
        }
        _ => {}
    }
    info
}

pub(super) fn source_kind(kind: SourceKind) -> &'static str {
    if kind == SourceKind::Stream { "STREAM" } else { "TABLE" }
}

pub(super) fn function_kind(function: &Function) -> &'static str {
    match function.kind() {
        Kind::Scalar => "SCALAR",
        Kind::Aggregate => "AGGREGATE",
        Kind::Table => "TABLE",
    }
}

//! The statements that need no more than the session, the catalogue and the list of topics.

use ottla_sql::catalog::{PersistentQuery, Source};
use ottla_sql::syntax::{Show, Statement};
use ottla_sql::{Error, Result, entity, topics};
use ottla_tools::Output;
use serde_json::{Value as Json, json};

use super::change::with_request;
use super::statement::Context;

/// The variables of one session.
const VARIABLES_MAX: usize = 100;

pub(super) fn run(cx: &mut Context, out: &mut Output, statement: &Statement) -> Result<()> {
    match statement {
        Statement::Set { key, value } => {
            cx.settings.set(key, value)?;
            out.stdout += &format!("'{key}' is now '{value}'.\n");
        }
        Statement::Unset { key } => _ = cx.settings.unset(key),
        Statement::Define { .. } if cx.variables.len() >= VARIABLES_MAX => {
            return Err(Error::invalid(format!(
                "A session in the tab has at most {VARIABLES_MAX} variables."
            )));
        }
        Statement::Define { name, .. } | Statement::Undefine { name } => {
            cx.variables.retain(|known, _| !known.eq_ignore_ascii_case(name));
            if let Statement::Define { value, .. } = statement {
                cx.variables.insert(name.clone(), value.clone());
            }
        }
        _ => entities(cx, statement)?.iter().for_each(|entity| cx.print(out, entity)),
    }
    Ok(())
}

fn entities(cx: &Context, statement: &Statement) -> Result<Vec<Json>> {
    let of_kind = |kind| cx.catalog.sources().filter(move |source| source.kind == kind);
    let entity = match statement {
        Statement::Show(Show::Sources { kind, extended: false }) => entity::sources(*kind, of_kind(*kind)),
        Statement::Show(Show::Sources { kind, extended }) | Statement::DescribeAll { kind, extended } => {
            return Ok(of_kind(*kind).map(|it| source(cx, it, *extended)).collect());
        }
        Statement::Describe { name, extended } => {
            return Ok(cx
                .catalog
                .source(&name.text)
                .map(|it| source(cx, it, *extended))
                .into_iter()
                .collect());
        }
        Statement::Show(Show::Queries { extended: true }) => {
            return Ok(cx.catalog.queries().map(|it| query(cx, it)).collect());
        }
        Statement::Show(Show::Queries { .. }) => {
            let listed = cx.catalog.queries().map(|it| entity::running(it, state(cx, it)));
            json!({"@type": "queries", "queries": Json::from_iter(listed)})
        }
        Statement::Show(Show::Topics { all, extended: false }) => topics(cx, *all),
        Statement::Show(Show::Functions) => entity::functions(),
        Statement::Show(Show::Types) => entity::types(&cx.catalog),
        Statement::Show(Show::Variables) => {
            pairs("variables", cx.variables.iter().map(|(name, value)| (&**name, &**value)))
        }
        Statement::Show(Show::Properties) => {
            let reset =
                cx.settings.get("auto.offset.reset").is_none().then_some(("auto.offset.reset", "latest"));
            pairs("properties", reset.into_iter().chain(cx.settings.iter()))
        }
        Statement::DescribeFunction(name) => entity::function(name)?,
        Statement::ExplainQuery(id) => {
            let unknown = || {
                Error::unknown("query", &id.text, cx.catalog.queries().map(|it| it.id.as_str())).at(id.span)
            };
            query(cx, cx.catalog.query(&id.text).ok_or_else(unknown)?)
        }
        Statement::Explain(inner) if !matches!(&**inner, Statement::Query(it) if it.emit.is_none()) => {
            let text = inner.to_string();
            let explanation = with_request(cx, |request| cx.catalog.explain(inner, &text, request))?;
            json!({"@type": "queryDescription", "queryDescription": entity::explained("", &text, Some(&explanation))})
        }
        other => return Err(refusal(other)),
    };
    Ok(vec![entity])
}

fn refusal(statement: &Statement) -> Error {
    Error::invalid(match statement {
        Statement::Show(Show::Connectors { .. } | Show::ConnectorPlugins)
        | Statement::CreateConnector { .. }
        | Statement::DropConnector { .. }
        | Statement::DescribeConnector(_) => {
            "The tab has no statements about connectors: use curl localhost:8083/connectors."
        }
        Statement::RunScript(_) => "The tab has no RUN SCRIPT: use ksql --file FILE.",
        Statement::Show(_) => "The tab has no SHOW TOPICS EXTENDED: use kafka-consumer-groups.sh.",
        Statement::Explain(_) => "A query without EMIT has no topology to explain.",
        _ => "The tab has neither ASSERT nor ALTER SYSTEM.",
    })
}

fn topics(cx: &Context, all: bool) -> Json {
    let shown = cx.admin.cluster().topics.iter().filter(|(name, _)| all || !topics::is_internal(name));
    let listed = shown.map(|(name, topic)| {
        json!({"name": &**name, "replicaInfo": Json::from_iter(topic.partitions.values().map(|it| it.replicas.len()))})
    });
    json!({"@type": "kafka_topics", "topics": Json::from_iter(listed)})
}

fn pairs<'a>(kind: &str, pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Json {
    let listed = pairs.map(|(name, value)| json!({"name": name, "scope": "KSQL", "value": value}));
    json!({"@type": kind, kind: Json::from_iter(listed)})
}

pub(super) fn source(cx: &Context, source: &Source, extended: bool) -> Json {
    let partitions = cx.admin.cluster().topics.get(source.topic.as_str()).map(|topic| &topic.partitions);
    let shape =
        partitions.and_then(|all| Some((all.len(), all.values().next()?.replicas.len()))).unwrap_or_default();
    let readers: Vec<_> = cx.catalog.readers_of(&source.name).collect();
    let writers: Vec<_> = cx.catalog.writers_of(&source.name).collect();
    let description = entity::described(source, extended, shape, [&readers, &writers], |it| state(cx, it));
    json!({"@type": "sourceDescription", "sourceDescription": description})
}

fn query(cx: &Context, query: &PersistentQuery) -> Json {
    let mut description = entity::explained(&query.id, &query.statement, query.explain().ok().as_ref());
    description["queryType"] = "PERSISTENT".into();
    description["overriddenProperties"] = Json::from_iter(query.settings.iter());
    let failure = cx.server.as_ref().and_then(|server| server.failures.get(&query.id));
    description["queryErrors"] = failure.iter().map(|message| json!({"errorMessage": message})).collect();
    json!({"@type": "queryDescription", "queryDescription": description})
}

fn state(cx: &Context, query: &PersistentQuery) -> &'static str {
    match &cx.server {
        _ if query.is_paused => "PAUSED",
        Some(server) if server.failures.contains_key(&query.id) => "ERROR",
        Some(_) => "RUNNING",
        None => "UNKNOWN",
    }
}

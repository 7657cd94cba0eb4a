//! The statements that are no queries. Each gives entities, as ksqlDB's `/ksql` does.

mod assertions;
pub(crate) mod changes;
mod connectors;
mod descriptions;
pub(crate) mod listings;
mod permissions;

use ottla_http::Operation;
use ottla_link::panics::contain_future;
use ottla_sql::syntax::{Show, Statement, Values};
use ottla_sql::topics::check_writable;
use serde_json::{Value as Json, json};
use tokio::task::block_in_place;

use crate::context::Context;
use crate::error::{Code, Result};
use crate::session::{Parsed, Session};

pub(crate) async fn execute(context: &Context, session: &mut Session, parsed: &Parsed) -> Result<Vec<Json>> {
    let entities = match session.apply(&parsed.statement).map_err(|error| parsed.blame(error))? {
        Some(entities) => entities,
        None => {
            let entity = contain_future(entity(&context.in_session(session)?, session, parsed)).await?;
            let entity = entity.inspect_err(|error| context.audit_refusal(parsed, error));
            Vec::from_iter(entity.map_err(|error| parsed.blame(error))?)
        }
    };
    let complete = |mut entity: Json| {
        entity["statementText"] = echo(parsed).into();
        entity["warnings"] = entity.get("warnings").cloned().unwrap_or(json!([]));
        entity
    };
    Ok(entities.into_iter().map(complete).collect())
}

/// The text of a statement for a response. That of a connector holds passwords.
pub(crate) fn echo(parsed: &Parsed) -> String {
    match &parsed.statement {
        Statement::CreateConnector { name, is_source, .. } => {
            let kind = if *is_source { "SOURCE" } else { "SINK" };
            format!("CREATE {kind} CONNECTOR {} WITH (...);", ottla_sql::syntax::quoted(&name.text))
        }
        _ => parsed.text.clone(),
    }
}

/// Whether [`changes`] turns it into a command.
pub(crate) fn is_change(statement: &Statement) -> bool {
    use Statement::{Alter, Create, CreateType, Drop, DropType, InsertInto, Pause, Resume, Terminate};
    matches!(statement, Create(_) | InsertInto { .. } | Drop { .. } | Alter { .. })
        || matches!(statement, CreateType { .. } | DropType { .. } | Terminate(_) | Pause(_) | Resume(_))
}

async fn entity(context: &Context, session: &Session, parsed: &Parsed) -> Result<Option<Json>> {
    let refuse = |sentence: &str| Err(Code::BadStatement.because(sentence));
    let entity = match &parsed.statement {
        statement if is_change(statement) => changes::on_server(context, session, parsed).await,
        Statement::InsertValues(values) => return insert(context, values).await.map(|()| None),
        Statement::Show(Show::Connectors { sources, sinks }) => {
            connectors::list(context, *sources, *sinks).await
        }
        Statement::Show(Show::ConnectorPlugins) => connectors::plugins(context).await,
        Statement::Show(show) => listings::show(context, session, *show).await,
        Statement::Describe { name, extended } => descriptions::source(context, name, *extended).await,
        Statement::DescribeAll { kind, extended } => descriptions::sources(context, *kind, *extended).await,
        Statement::DescribeFunction(name) => Ok(ottla_sql::entity::function(name)?),
        Statement::ExplainQuery(id) => descriptions::query(context, id).await,
        Statement::Explain(statement) => descriptions::explain(context, session, statement).await,
        Statement::DescribeConnector(name) => connectors::describe(context, &name.text).await,
        Statement::CreateConnector { name, is_source, if_not_exists, properties } => {
            connectors::create(context, &name.text, *is_source, *if_not_exists, properties).await
        }
        Statement::DropConnector { name, if_exists } => {
            connectors::drop(context, &name.text, *if_exists).await
        }
        Statement::AssertTopic { topic, exists, properties, timeout_ms } => {
            assertions::topic(context, &topic.text, *exists, properties, *timeout_ms).await
        }
        Statement::AssertSchema { subject, id, exists, timeout_ms } => {
            assertions::schema(context, subject.as_ref().map(|it| &*it.text), *id, *exists, *timeout_ms).await
        }
        Statement::Query(_) | Statement::Print { .. } => Err(misplaced_query()),
        Statement::RunScript(_) => {
            refuse("RUN SCRIPT is for ksql, which reads the file: a server reads none.")
        }
        Statement::AlterSystem { .. } => Err(ottla_sql::Error::not_built("ALTER SYSTEM").into()),
        _ => refuse("This statement is for the scripts of ksql-test-runner."),
    };
    entity.map(Some)
}

async fn insert(context: &Context, values: &Values) -> Result {
    // Making the record may register a schema.
    let context = match context.catalog.source(&values.target.text) {
        Some(target) => {
            check_writable(&target.topic)?;
            context.need_on_topic(Operation::Write, &target.topic).await?;
            context
        }
        None => &context.without_hidden().await?,
    };
    let record = block_in_place(|| context.catalog.insert(values, &context.environment(|_| {})))?;
    context.clients.producer()?.send(record).await?;
    Ok(())
}

pub(crate) fn misplaced_query() -> crate::error::Error {
    Code::QueryEndpoint.because("SELECT and PRINT go to /query or /query-stream, and not to /ksql.")
}

fn warning(message: String) -> Json {
    json!({"@type": "warning_entity", "message": message})
}

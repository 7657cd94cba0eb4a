//! The statements that are no queries. Each gives entities, as ksqlDB's `/ksql` does.

mod assertions;
pub(crate) mod changes;
mod connectors;

mod permissions;

use ottla_sql::executor::{Executor, Outcome, Parsed, Session};

use ottla_process::panics::{contain, contain_future};
use ottla_sql::syntax::{CustomTypes, Show, Statement};

use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::error::{Code, Error, Result};

/// Parses the SQL statement `written`, which begins at `line` of its script. An error quotes the
/// offending line.
pub(crate) fn parse(
    session: &Session,
    written: &str,
    line: usize,
    types: &CustomTypes,
) -> Result<Parsed> {
    contain(|| session.parse(written, line, types))?
        .map_err(|(error, text)| Error::from(error).with_source_line(&text, line))
}

/// Executes a statement other than a query, and returns its JSON entities for the `/ksql` response.
pub(crate) async fn execute(
    context: &Context,
    session: &mut Session,
    parsed: &Parsed,
) -> Result<Vec<Json>> {
    let entities = match session
        .apply(parsed)
        .map_err(|error| Error::from(error).at(parsed))?
    {
        Some(entities) => entities,
        None => {
            let entity = contain_future(execute_to_entity(context, session, parsed)).await?;
            let entity = entity.inspect_err(|error| context.audit_refusal(parsed, error));
            Vec::from_iter(entity.map_err(|error| error.at(parsed))?)
        }
    };
    let complete = |mut entity: Json| {
        entity["statementText"] = redacted_text(parsed).into();
        entity["warnings"] = entity.get("warnings").cloned().unwrap_or(json!([]));
        entity
    };
    Ok(entities.into_iter().map(complete).collect())
}

/// Returns a statement's text for a response, omitting the properties of `CREATE CONNECTOR`, which
/// may hold passwords.
pub(crate) fn redacted_text(parsed: &Parsed) -> String {
    match parsed.statement() {
        Some(Statement::CreateConnector {
            name, is_source, ..
        }) => {
            let kind = if *is_source { "SOURCE" } else { "SINK" };
            format!(
                "CREATE {kind} CONNECTOR {} WITH (...);",
                ottla_sql::syntax::quoted(&name.text)
            )
        }
        _ => parsed.text.clone(),
    }
}

/// Executes a SQL statement and returns its JSON response. Returns `None` for a statement that only
/// inserts a record.
async fn execute_to_entity(
    context: &Context,
    session: &Session,
    parsed: &Parsed,
) -> Result<Option<Json>> {
    match (
        Executor::new(context, session)?.execute(parsed).await?,
        parsed.statement(),
    ) {
        (Outcome::Entity(entity), _) => Ok(Some(entity)),
        (Outcome::Insert(record), _) => Ok(context
            .clients
            .producer()?
            .send(record)
            .await
            .map(|_| None)?),
        (Outcome::Change, _) => changes::execute_on_server(context, session, parsed)
            .await
            .map(Some),
        (Outcome::External, Some(statement)) => {
            execute_external(context, statement).await.map(Some)
        }
        _ => Err(wrong_endpoint_error()),
    }
}

/// Executes a statement that manages Kafka Connect connectors, or an `ASSERT TOPIC` or `ASSERT
/// SCHEMA`. Panics on any other statement, since the SQL executor runs those.
async fn execute_external(context: &Context, statement: &Statement) -> Result<Json> {
    match statement {
        Statement::Show(Show::Connectors { sources, sinks }) => {
            connectors::list(context, *sources, *sinks).await
        }
        Statement::Show(Show::ConnectorPlugins) => connectors::plugins(context).await,
        Statement::DescribeConnector(name) => connectors::describe(context, &name.text).await,
        Statement::CreateConnector {
            name,
            is_source,
            if_not_exists,
            properties,
        } => connectors::create(context, &name.text, *is_source, *if_not_exists, properties).await,
        Statement::DropConnector { name, if_exists } => {
            connectors::drop(context, &name.text, *if_exists).await
        }
        Statement::AssertTopic {
            topic,
            exists,
            properties,
            timeout_ms,
        } => assertions::assert_topic(context, &topic.text, *exists, properties, *timeout_ms).await,
        Statement::AssertSchema {
            subject,
            id,
            exists,
            timeout_ms,
        } => {
            assertions::assert_schema(
                context,
                subject.as_ref().map(|name| &*name.text),
                *id,
                *exists,
                *timeout_ms,
            )
            .await
        }
        _ => unreachable!("the executor carries out all other statements"),
    }
}

/// Builds the error for a `SELECT` or `PRINT` that was sent to the REST endpoint `/ksql` instead of
/// `/query` or `/query-stream`.
pub(crate) fn wrong_endpoint_error() -> Error {
    Code::QueryEndpoint.because("SELECT and PRINT go to /query or /query-stream, and not to /ksql.")
}

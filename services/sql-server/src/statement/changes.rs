//! The statements that change the catalogue: decide, prepare, write the command, then delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_http::Operation;
use ottla_kafka::admin::{ConfigChange, ConfigResource, NewTopic};
use ottla_kafka::{CommittedOffset, ErrorCode};
use ottla_sql::command::{Decision, Effect, RETENTION_FROM_WRITE};
use ottla_sql::executor::{Change, Executor, Found, Host as _, Parsed, Session};
use ottla_sql::syntax::Statement;
use ottla_state_topic::Record;
use serde_json::{Value as Json, json};
use tokio::task::block_in_place;

use super::permissions;
use crate::context::{Context, ServerAccess};
use crate::error::{Code, Error, Result};
use crate::query;
use crate::scan::spans_of;
use crate::server::Server;

/// Executes a statement that changes the SQL server's catalogue, on behalf of the calling user. A
/// `TERMINATE` that names a transient query only closes that query.
pub(super) async fn execute_on_server(
    context: &Context,
    session: &Session,
    parsed: &Parsed,
) -> Result<Json> {
    let ServerAccess { server, caller, .. } = context.require_server()?;
    if let Some(Statement::Terminate(Some(id))) = parsed.statement()
        && query::close(context, &id.text).await?
    {
        return Ok(json!({"@type": "terminate_query", "queryId": id.text, "wasTerminated": true}));
    }

    execute_change(
        server,
        context,
        &Session {
            user: caller.user(),
            ..session.clone()
        },
        parsed,
    )
    .await
}

/// Runs a statement that changes the catalogue, such as `CREATE STREAM`, for the caller `asking`.
/// For an administrator, topics and schema subjects are changed with the server's own credentials.
/// Any other caller must have the permissions to change them.
pub(crate) async fn execute_change(
    server: &Arc<Server>,
    asking: &Context,
    session: &Session,
    parsed: &Parsed,
) -> Result<Json> {
    let acting = if asking.is_administrator().await? {
        &server.own_context()
    } else {
        asking
    };
    let undeclared = Executor::new(asking, session)?
        .undeclared(parsed.statement())
        .await?;
    let change = server.commands.write(|| async {
        let context = Context {
            catalog: server.own_context().catalog,
            ..acting.clone()
        };
        let mut change = plan_change(&context, session, parsed, &undeclared).await?;
        if let Some(command) = &mut change.decision.command {
            if context.access.is_some() {
                command.restrict();
                permissions::check(&context, &change.after, &change.decision.effects).await?;
            }
            asking
                .access
                .iter()
                .for_each(|access| access.caller.audit_change(&parsed.summary()));
            prepare(server, &context, &mut change).await?;
        }

        let Decision {
            command,
            command_id,
            ..
        } = &change.decision;
        Ok::<_, Error>((
            command
                .iter()
                .map(|command| Record::new(command_id.clone(), command.to_bytes()))
                .collect(),
            change,
        ))
    });

    let mut change = change.await?;
    if change.decision.command.is_some() {
        server.commands.catch_up().await?;
        // A query that still wrote to a deleted topic would create it again.
        server.persistent.settle(server).await;
    }

    let failed = change
        .decision
        .query_id
        .as_ref()
        .filter(|id| server.persistent.has_failed(id));
    let error = failed.and_then(|id| server.persistent.errors_of(id).into_iter().next());
    let Decision {
        warnings, effects, ..
    } = &mut change.decision;
    warnings.extend(error.map(|(_, cause)| format!("The query has failed: {cause}")));

    for effect in effects {
        warnings.extend(
            apply_deletion(acting, effect)
                .await
                .err()
                .map(|error| error.message),
        );
    }
    Ok(change.entity(server.commands.read().end - 1))
}

/// Validates a statement and works out its change to the catalogue, without applying it. Error
/// messages never name a stream or query that the user has no permission to see.
async fn plan_change(
    context: &Context,
    session: &Session,
    parsed: &Parsed,
    undeclared: &[Found],
) -> Result<Change> {
    let decided = Executor::new(context, session)?
        .decide(parsed, undeclared)
        .await;
    if decided.is_err() && context.access.is_some() {
        let visible = Context {
            catalog: context.visible_catalog().await?,
            ..context.clone()
        };
        Executor::new(&visible, session)?
            .decide(parsed, undeclared)
            .await?;
        context.need_on_cluster(Operation::Alter).await?;
    }
    decided
}

/// Creates the topics, initial group offsets and schemas that a statement needs. They must exist
/// before any server executes the statement from the command topic.
async fn prepare(server: &Server, context: &Context, change: &mut Change) -> Result {
    let queries_max = server.config.persistent_queries_max;
    if change.started.is_some() && change.after.queries().count() > queries_max {
        let sentence = format!(
            "There are {queries_max} persistent queries: see ksql.query.persistent.active.limit."
        );
        return Err(Code::BadStatement.because(sentence));
    }

    if let Some((topic, refusal)) = change.decision.must_be_empty.take()
        && server.clients.topic(&topic).await?.is_some()
    {
        let spans = spans_of(&server.clients.admin()?, &topic).await?;
        if spans.values().any(|span| !span.is_empty()) {
            return Err(refusal.into());
        }
    }

    for effect in &change.decision.effects {
        if let Effect::CreateTopic {
            name,
            partitions,
            replicas,
            inherits_replicas,
            inherits_retention,
            configs,
        } = effect
        {
            // Left unnamed, the same factor goes on to follow the cluster, as the source's does.
            let is_default =
                *inherits_replicas && *replicas == context.clients.default_replicas(name).await;
            let replicas = if is_default { None } else { *replicas };
            let topic = NewTopic::new(name)
                .partitions(*partitions)
                .replication_factor(replicas.unwrap_or(-1));
            create_topic(context, name, topic, configs, *inherits_retention).await?;
        } else if let Effect::ConfigureTopic { name, configs } = effect {
            let changes = configs.iter();
            let changes =
                Vec::from_iter(changes.map(|(key, value)| (&**key, ConfigChange::Set(value))));
            let admin = context.clients.admin()?;
            admin
                .alter_configs(ConfigResource::Topic(name), &changes)
                .await?;
        }
    }

    if let Some((query, topics)) = change.pinned() {
        let admin = server.clients.admin()?;
        let mut offsets = BTreeMap::new();
        for topic in &topics {
            let spans = spans_of(&admin, topic).await?;
            offsets.extend(
                spans
                    .into_iter()
                    .map(|(partition, span)| (partition, CommittedOffset::new(span.end))),
            );
        }

        let group = query.application_id(&server.config.service_id);
        admin
            .alter_group_offsets(&group, &Vec::from_iter(offsets))
            .await?;
    }

    Ok(block_in_place(|| {
        change.decision.register(context.registry.as_deref())
    })?)
}

/// Creates the topic of a stream or table with `configs`. Apache Kafka refuses
/// [`RETENTION_FROM_WRITE`], so there a result keeps its rows unless its statement has set a limit.
async fn create_topic(
    context: &Context,
    name: &str,
    topic: NewTopic,
    configs: &[(String, String)],
    inherits_retention: bool,
) -> Result {
    let mut configs: BTreeMap<_, _> = configs
        .iter()
        .map(|(key, value)| (&**key, &**value))
        .collect();
    let with = |configs: &BTreeMap<&str, &str>| {
        configs
            .iter()
            .fold(topic.clone(), |topic, (key, value)| topic.set(key, value))
    };
    if configs.contains_key(RETENTION_FROM_WRITE)
        && let Err(error) = context
            .clients
            .admin()?
            .create_topic_with(&with(&configs))
            .await
        && error.code() == Some(ErrorCode::InvalidConfig)
    {
        configs.remove(RETENTION_FROM_WRITE);
        if inherits_retention {
            configs.insert("retention.ms", "-1");
        }
    }
    // This also waits for the topic, and reports any other error.
    context.clients.create_topic(name, &with(&configs)).await
}

/// Carries out a SQL statement's side effect if it is the deletion of a topic or schema subject,
/// and otherwise does nothing. It succeeds if the topic or subject is already gone.
async fn apply_deletion(context: &Context, effect: &Effect) -> Result {
    match effect {
        Effect::CreateTopic { .. } | Effect::ConfigureTopic { .. } => Ok(()),
        Effect::DeleteSubject(subject) => {
            crate::registry::delete_subject(context.registry.as_deref(), subject)
        }
        Effect::DeleteTopic(name) => match context.clients.admin()?.delete_topic(name).await {
            Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
                Err(Code::Server.because(format!("The topic {name} was not deleted: {error}")))
            }
            _ => Ok(()),
        },
    }
}

impl From<ottla_state_topic::Error> for Error {
    fn from(error: ottla_state_topic::Error) -> Self {
        Code::Unavailable.because(format!("The command topic: {error}"))
    }
}

//! The statements that change the catalogue: decide, prepare, write the command, then delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_http::Operation;
use ottla_kafka::admin::{ConfigResource, NewTopic};
use ottla_kafka::{CommittedOffset, ErrorCode};
use ottla_sql::catalog::{Catalog, PersistentQuery};
use ottla_sql::command::{Decision, Effect, Request, TopicFacts};
use ottla_sql::entity::status;
use ottla_sql::syntax::{SourceKind, Statement};
use ottla_sql::topics::check_writable;
use ottla_state_topic::Record;
use serde_json::{Value as Json, json};
use tokio::task::block_in_place;

use super::{permissions, warning};
use crate::context::{Access, Context};
use crate::error::{Code, Error, Result};
use crate::query;
use crate::scan::spans_of;
use crate::server::Server;
use crate::session::{Parsed, Session};

pub(super) async fn on_server(context: &Context, session: &Session, parsed: &Parsed) -> Result<Json> {
    let Access { server, caller, .. } = context.access()?;
    if let Statement::Terminate(Some(id)) = &parsed.statement
        && query::close(context, &id.text).await?
    {
        return Ok(json!({"@type": "terminate_query", "queryId": id.text, "wasTerminated": true}));
    }
    write(server, context, &Session { user: caller.user(), ..session.clone() }, parsed).await
}

/// An administrator's topics and subjects are changed by the server's own user, which also runs all
/// queries. Any other caller changes them itself.
pub(crate) async fn write(
    server: &Arc<Server>,
    asking: &Context,
    session: &Session,
    parsed: &Parsed,
) -> Result<Json> {
    let acting = if asking.is_administrator().await? { &server.own_context() } else { asking };
    let decision = server.commands.write(|| async {
        let context = Context { catalog: server.own_context().catalog, ..acting.clone() };
        let mut decision = match decide(&context, session, parsed).await {
            Err(error) => return Err(shown_error(&context, session, parsed, error).await),
            Ok(decision) => decision,
        };
        decision
            .command
            .iter_mut()
            .filter(|_| context.access.is_some())
            .for_each(|command| command.restrict());
        if let Some(command) = &decision.command {
            let mut after = Catalog::clone(&context.catalog);
            after.replay(command)?;
            if context.access.is_some() {
                permissions::check(&context, &after, &decision.effects).await?;
            }
            asking.access.iter().for_each(|access| access.caller.audit_change(&parsed.summary()));
            prepare(server, &context, &after, &mut decision).await?;
        }
        let records =
            decision.command.iter().map(|it| Record::new(decision.command_id.clone(), it.to_bytes()));
        Ok::<_, Error>((records.collect(), decision))
    });
    let decision = decision.await?;
    if decision.command.is_none() && matches!(parsed.statement, Statement::Create(_)) {
        return Ok(warning(decision.message));
    }
    server.commands.catch_up().await?;
    // A query that still wrote to a deleted topic would create it again.
    server.persistent.settle(server).await;
    let errors = decision.query_id.iter().filter(|id| server.persistent.has_failed(id));
    let errors = errors.filter_map(|id| server.persistent.errors_of(id).into_iter().next());
    let mut warnings: Vec<_> =
        errors.map(|(_, cause)| json!({"message": format!("The query has failed: {cause}")})).collect();
    for effect in &decision.effects {
        warnings.extend(delete(acting, effect).await.err().map(|error| json!({"message": error.message})));
    }
    let mut entity = status(&decision, server.commands.read().end - 1);
    entity["warnings"] = warnings.into();
    Ok(entity)
}

/// The error as it is without the streams and queries that are hidden from the caller.
async fn shown_error(context: &Context, session: &Session, parsed: &Parsed, error: Error) -> Error {
    let again = async {
        decide(&context.without_hidden().await?, session, parsed).await?;
        context.need_on_cluster(Operation::Alter).await
    };
    if context.access.is_none() { error } else { again.await.err().unwrap_or(error) }
}

/// Changes nothing.
pub(crate) async fn decide(context: &Context, session: &Session, parsed: &Parsed) -> Result<Decision> {
    let decide = |request: &Request<'_>| context.catalog.decide(&parsed.statement, &parsed.text, request);
    with_request(context, session, &parsed.statement, decide).await
}

/// Looks up the topics that a statement names.
pub(super) async fn with_request<T>(
    context: &Context,
    session: &Session,
    statement: &Statement,
    plan: impl FnOnce(&Request<'_>) -> ottla_sql::Result<T>,
) -> Result<T> {
    let (settings, mut topics) = (context.settings(session)?, BTreeMap::new());
    for name in context.catalog.topics_of(statement, &settings) {
        let Some(topic) = context.clients.topic(&name).await? else { continue };
        let configs = context.clients.admin()?.describe_configs(ConfigResource::Topic(&name)).await;
        let retention =
            configs.ok().and_then(|configs| configs.get("retention.ms")?.value.as_ref()?.parse().ok());
        let replicas = topic.partitions.first().map_or(1, |first| first.replicas.len());
        let facts = TopicFacts {
            partitions: topic.partitions.len() as i32,
            replicas: replicas as i16,
            retention_ms: retention,
        };
        topics.insert(name, facts);
    }
    let (registry, owner) = (context.registry.as_deref(), session.user.as_deref());
    Ok(block_in_place(|| plan(&Request { settings: &settings, owner, cluster: &topics, registry }))?)
}

/// Everything that has to be there before any server replays the command.
async fn prepare(server: &Server, context: &Context, after: &Catalog, decision: &mut Decision) -> Result {
    let new: Vec<_> = after.queries().filter(|query| context.catalog.query(&query.id).is_none()).collect();
    let queries_max = server.config.persistent_queries_max;
    if !new.is_empty() && after.queries().count() > queries_max {
        let sentence =
            format!("There are {queries_max} persistent queries: see ksql.query.persistent.active.limit.");
        return Err(Code::BadStatement.because(sentence));
    }
    new.iter().try_for_each(|query| check_writable(&query.sink.topic))?;
    for effect in &decision.effects {
        match effect {
            Effect::CreateTopic { name, partitions, replicas, configs } => {
                check_writable(name)?;
                let topic =
                    NewTopic::new(name).partitions(*partitions).replication_factor(replicas.unwrap_or(-1));
                let topic = configs.iter().fold(topic, |topic, (key, value)| topic.set(key, value));
                context.clients.create_topic(name, &topic).await?;
            }
            Effect::DeleteTopic(name) => check_writable(name)?,
            Effect::DeleteSubject(_) => {}
        }
    }
    for query in new {
        pin_start(server, query).await?;
    }
    Ok(block_in_place(|| decision.register(context.registry.as_deref()))?)
}

/// With `latest`, a query begins at the offsets of its statement. It would otherwise miss the
/// records that come before its group has formed, or before a crash ahead of its first commit.
async fn pin_start(server: &Server, query: &PersistentQuery) -> Result {
    if query.settings.get("auto.offset.reset") == Some("earliest") {
        return Ok(());
    }
    let (admin, mut offsets) = (server.clients.admin()?, BTreeMap::new());
    for source in query.sources.iter().filter(|source| source.kind == SourceKind::Stream) {
        let spans = spans_of(&admin, &source.topic).await?;
        offsets
            .extend(spans.into_iter().map(|(partition, span)| (partition, CommittedOffset::new(span.end))));
    }
    if !offsets.is_empty() {
        let group = query.application_id(&server.config.service_id);
        admin.alter_group_offsets(&group, &Vec::from_iter(offsets)).await?;
    }
    Ok(())
}

async fn delete(context: &Context, effect: &Effect) -> Result {
    match effect {
        Effect::CreateTopic { .. } => Ok(()),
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

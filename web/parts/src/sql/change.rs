//! [`Change`]: a statement that changes the catalogue. Its topics are created, its command is
//! written, the server catches up, and then topics are deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_sql::catalog::{Catalog, PersistentQuery};
use ottla_sql::command::{Decision, Effect, Request, TopicFacts};
use ottla_sql::syntax::{SourceKind, Statement};
use ottla_sql::topics::{SERVICE_ID_DEFAULT, check_writable};
use ottla_sql::{Error, ErrorKind, Result, entity};
use ottla_state_topic::Record;
use ottla_tools::Output;

use super::admin::Errand;
use super::scan::Scan;
use super::statement::Context;
use super::{News, QUERIES_MAX};

#[derive(Clone, Debug)]
pub(super) struct Change {
    decision: Decision,
    /// Of the command topic, at the decision and then after the command.
    version: i64,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    /// With `latest` a query begins at the offsets of its statement, and not when its group forms.
    Pin(PersistentQuery, Scan),
    Prepare,
    Append,
    Settle,
    Delete,
}

impl Change {
    pub(super) fn decide(cx: &mut Context, statement: &Statement, text: &str) -> Result<Self> {
        let decision = with_request(cx, |request| cx.catalog.decide(statement, text, request))?;
        let version = cx.commands.as_ref().map_or(0, |commands| commands.version());
        let mut change = Self { decision, version, step: Step::Delete };
        let Some(command) = &change.decision.command else { return Ok(change) };
        let mut after = Catalog::clone(&cx.catalog);
        after.replay(command)?;
        if cx.has_server {
            change.step = change.prepare(cx, &after)?;
        } else if is_declaration(statement) && change.decision.effects.is_empty() {
            cx.catalog = Arc::new(after);
            change.decision.message =
                format!("{}, for this session only", change.decision.message.trim_end_matches('.'));
        } else {
            return Err(Error::invalid(
                "This statement needs a server, and ottla sql has none: give it to ksql.",
            ));
        }
        Ok(change)
    }

    fn prepare(&self, cx: &mut Context, after: &Catalog) -> Result<Step> {
        let new = after.queries().find(|query| cx.catalog.query(&query.id).is_none());
        if after.queries().count() > QUERIES_MAX {
            let sentence = format!("{QUERIES_MAX} persistent queries are enough for a tab: TERMINATE one.");
            return Err(Error::new(ErrorKind::Limit, sentence));
        }
        new.iter().try_for_each(|query| check_writable(&query.sink.topic))?;
        for effect in &self.decision.effects {
            match effect {
                Effect::CreateTopic { name, partitions, replicas, configs } => {
                    check_writable(name)?;
                    let config = |(key, value): &(String, String)| CreatableTopicConfig {
                        name: key.into(),
                        value: Some(value.into()),
                    };
                    cx.admin.push(Errand::CreateTopic(CreatableTopic {
                        name: name.into(),
                        num_partitions: *partitions,
                        replication_factor: replicas.unwrap_or(-1),
                        configs: configs.iter().map(config).collect(),
                        ..CreatableTopic::default()
                    }));
                }
                Effect::DeleteTopic(name) => check_writable(name)?,
                Effect::DeleteSubject(_) => {}
            }
        }
        let Some(query) = new.filter(|query| query.settings.get("auto.offset.reset") != Some("earliest"))
        else {
            return Ok(Step::Prepare);
        };
        let streams = query.sources.iter().filter(|source| source.kind == SourceKind::Stream);
        Ok(Step::Pin(query.clone(), cx.scan(&Vec::from_iter(streams.map(|source| source.topic.clone())))?))
    }

    /// `None` while it waits, and true if another prompt has come first: it is decided again then.
    pub(super) fn advance(&mut self, cx: &mut Context, out: &mut Output) -> Result<Option<bool>> {
        loop {
            if let Some(sentence) = cx.refusal.take() {
                return Err(Error::invalid(sentence));
            }
            self.step = match (&mut self.step, &mut cx.commands) {
                _ if !cx.admin.is_idle() => return Ok(None),
                (Step::Pin(query, scan), _) => {
                    if !scan.has_ends(&cx.consumer) {
                        return Ok(None);
                    } else if !scan.ends.is_empty() {
                        cx.admin.push(Errand::Commit(
                            query.application_id(SERVICE_ID_DEFAULT),
                            scan.ends.clone(),
                        ));
                        cx.news.push(News::Pinned(query.id.clone(), scan.ends.clone()));
                    }
                    Step::Prepare
                }
                // The append of an interrupted statement may still be under way.
                (Step::Prepare, Some(commands)) if commands.is_appending() => return Ok(None),
                (Step::Prepare, Some(commands)) => {
                    let id = &self.decision.command_id;
                    let records =
                        self.decision.command.iter().map(|it| Record::new(id.clone(), it.to_bytes()));
                    commands.take_outcome();
                    commands.append(cx.now.monotonic, self.version, records.collect());
                    Step::Append
                }
                (Step::Append, Some(commands)) => match commands.take_outcome() {
                    None => return Ok(None),
                    Some(Err(ottla_state_topic::Error::Conflict)) => return Ok(Some(true)),
                    Some(Err(error)) => return Err(Error::invalid(format!("The command topic: {error}."))),
                    Some(Ok(())) => {
                        self.version = commands.version();
                        Step::Settle
                    }
                },
                // A query that still wrote to a deleted topic would create it again.
                (Step::Settle, _) if cx.server.as_ref().is_some_and(|it| it.settled < self.version) => {
                    return Ok(None);
                }
                (Step::Settle, _) => {
                    for effect in &self.decision.effects {
                        if let Effect::DeleteTopic(name) = effect {
                            cx.admin.push(Errand::DeleteTopic(name.clone()));
                        }
                    }
                    Step::Delete
                }
                _ => {
                    cx.print(out, &entity::status(&self.decision, self.version - 1));
                    cx.news.push(News::Changed);
                    return Ok(Some(false));
                }
            };
        }
    }
}

/// It only gives a topic columns, or names a type.
fn is_declaration(statement: &Statement) -> bool {
    matches!(statement, Statement::CreateType { .. })
        || matches!(statement, Statement::Create(it) if it.query.is_none())
}

pub(super) fn with_request<T>(cx: &Context, plan: impl FnOnce(&Request<'_>) -> T) -> T {
    let facts = cx.admin.cluster().topics.iter().filter_map(|(name, topic)| {
        let replicas = topic.partitions.values().next()?.replicas.len() as i16;
        Some((
            name.to_string(),
            TopicFacts { partitions: topic.partitions.len() as i32, replicas, retention_ms: None },
        ))
    });
    let cluster: BTreeMap<_, _> = facts.collect();
    plan(&Request { settings: &cx.settings, owner: None, cluster: &cluster, registry: None })
}

//! [`Change`]: a statement that changes the catalogue. Its topics are created, its command is
//! written, the server catches up, and then topics are deleted.

use std::sync::Arc;

use ottla_client::topic_creation::create_topic_request;
use ottla_sql::catalog::PersistentQuery;
use ottla_sql::command::Effect;

use ottla_sql::topics::SERVICE_ID_DEFAULT;
use ottla_sql::{Error, ErrorKind, Result, executor};
use ottla_state_topic::Record;
use ottla_tools::Output;

use super::admin::{AdminRequest, TIMEOUT_MS};
use super::scan::Scan;
use super::statement::Context;
use super::{PromptEvent, QUERIES_MAX};

/// A running SQL statement that changes the catalogue, such as `CREATE` or `DROP`.
#[derive(Clone, Debug)]
pub(super) struct Change {
    change: executor::Change,
    /// The version of the command topic: at the decision, and then after the command.
    version: i64,
    step: Step,
}

/// A step in executing a statement that changes the SQL catalogue: recording a query's start
/// offsets, creating topics, writing the command, waiting for the server to apply it, or deleting
/// topics.
#[derive(Clone, Debug)]
enum Step {
    /// The statement fails with this error if the topic has records.
    Check(Scan, Error),
    /// With `latest` a query begins at the offsets of its statement, and not when its group forms.
    Pin(PersistentQuery, Scan),
    Prepare,
    Append,
    Settle,
    Delete,
}

impl Change {
    /// Starts applying a statement's change to the catalogue, and requests any topics that it must
    /// create. Fails if there would be more than `QUERIES_MAX` persistent queries.
    pub(super) fn start(cx: &mut Context, change: executor::Change) -> Result<Self> {
        if change.after.queries().count() > QUERIES_MAX {
            let sentence =
                format!("{QUERIES_MAX} persistent queries are enough for a tab: TERMINATE one.");
            return Err(Error::new(ErrorKind::Limit, sentence));
        }

        for effect in &change.decision.effects {
            let Effect::CreateTopic {
                name,
                partitions,
                replicas,
                configs,
                ..
            } = effect
            else {
                continue;
            };

            let replicas = replicas.unwrap_or(-1);
            let configs = configs.iter().cloned();
            let request =
                create_topic_request(name.into(), *partitions, replicas, configs, TIMEOUT_MS);
            cx.admin.push(AdminRequest::CreateTopic(request));
        }

        let step = match change.pinned() {
            _ if !cx.has_server || change.decision.command.is_none() => {
                cx.catalog = Arc::new(change.after.clone());
                Step::Delete
            }
            Some((query, topics)) => Step::Pin(query.clone(), cx.scan(topics)?),
            None => match &change.decision.must_be_empty {
                Some((topic, refusal)) => {
                    Step::Check(cx.scan(vec![topic.clone()])?, refusal.clone())
                }
                None => Step::Prepare,
            },
        };
        Ok(Self {
            change,
            version: cx
                .commands
                .as_ref()
                .map_or(0, |commands| commands.version()),
            step,
        })
    }

    /// Advances a statement that changes the SQL catalogue. Returns `None` while it is still
    /// waiting, and then `Some(must_retry)`. A retry is needed if another SQL client changed the
    /// catalogue first, so that the statement must be planned again.
    pub(super) fn advance(&mut self, cx: &mut Context, out: &mut Output) -> Result<Option<bool>> {
        loop {
            if let Some(sentence) = cx.refusal.take() {
                return Err(Error::invalid(sentence));
            }

            self.step = match (&mut self.step, &mut cx.commands) {
                _ if !cx.admin.is_idle() => return Ok(None),
                (Step::Check(scan, refusal), _) => {
                    if !scan.has_records(cx.now.monotonic, &mut cx.consumer)? {
                        return Ok(None);
                    } else if !scan.records.is_empty() {
                        return Err(refusal.clone());
                    }
                    Step::Prepare
                }
                (Step::Pin(query, scan), _) => {
                    if !scan.resolve_end_offsets(&cx.consumer) {
                        return Ok(None);
                    }

                    cx.admin.push(AdminRequest::Commit(
                        query.application_id(SERVICE_ID_DEFAULT),
                        scan.ends.clone(),
                    ));
                    cx.news
                        .push(PromptEvent::Pinned(query.id.clone(), scan.ends.clone()));
                    Step::Prepare
                }
                // The append of an interrupted statement may still be under way.
                (Step::Prepare, Some(commands)) if commands.is_appending() => return Ok(None),
                (Step::Prepare, Some(commands)) => {
                    let id = &self.change.decision.command_id;
                    let records = self
                        .change
                        .decision
                        .command
                        .iter()
                        .map(|command| Record::new(id.clone(), command.to_bytes()));
                    commands.take_outcome();
                    commands.append(cx.now.monotonic, self.version, records.collect());
                    Step::Append
                }
                (Step::Append, Some(commands)) => match commands.take_outcome() {
                    None => return Ok(None),
                    Some(Err(ottla_state_topic::Error::Conflict)) => return Ok(Some(true)),
                    Some(Err(error)) => {
                        return Err(Error::invalid(format!("The command topic: {error}.")));
                    }
                    Some(Ok(())) => {
                        self.version = commands.version();
                        Step::Settle
                    }
                },
                // A query that still wrote to a deleted topic would create it again.
                (Step::Settle, _)
                    if cx
                        .server
                        .as_ref()
                        .is_some_and(|server| server.settled < self.version) =>
                {
                    return Ok(None);
                }
                (Step::Settle, _) => {
                    for effect in &self.change.decision.effects {
                        if let Effect::DeleteTopic(name) = effect {
                            cx.admin.push(AdminRequest::DeleteTopic(name.clone()));
                        }
                    }
                    Step::Delete
                }
                _ => {
                    cx.print(out, &self.change.entity(self.version - 1));
                    cx.news.push(PromptEvent::Changed);
                    return Ok(Some(false));
                }
            };
        }
    }
}

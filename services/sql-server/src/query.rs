//! `SELECT` and `PRINT`, each a task that reads as its caller.

mod bounded;
mod inputs;
mod print;
mod push;

use std::time::Duration;

use ottla_http::{Caller, Operation, Refusal};
use ottla_process::panics::contain_future;
use ottla_sql::Type;
use ottla_sql::executor::{Body, Executor, Parsed, Session};
use ottla_sql::syntax::{Dialect, Statement};
use ottla_sql::values::postgres;

use crate::context::{Context, ServerAccess, seed};
use crate::error::{Code, Result};
use crate::rows::{Output, QueryKind, Rows};

/// How often the caller of a push query is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Starts a `SELECT` or `PRINT`, and returns its stream of rows once the columns and the starting
/// offsets are known.
pub(crate) async fn start(context: &Context, session: &Session, parsed: &Parsed) -> Result<Rows> {
    let started = contain_future(start_by_kind(context, session, parsed)).await?;
    started
        .inspect_err(|error| context.audit_refusal(parsed, error))
        .map_err(|error| error.at(parsed))
}

/// Closes a push query, and tells whether it existed. Only an administrator closes another user's.
pub(crate) async fn close(context: &Context, id: &str) -> Result<bool> {
    let ServerAccess {
        server,
        caller,
        headers,
    } = context.require_server()?;
    let is_closed = server
        .transient
        .close(id, (!caller.is_administrator().await?).then_some(headers));
    if is_closed {
        caller.audit_change(&format!("TERMINATE {id}"));
    }
    Ok(is_closed)
}

/// Starts the statement as a bounded `SELECT`, a push query or a `PRINT`, whichever it is.
async fn start_by_kind(context: &Context, session: &Session, parsed: &Parsed) -> Result<Rows> {
    let executor = &Executor::new(context, session)?;
    match &parsed.body {
        Body::Select(select) => bounded::start(context, executor, select, parsed).await,
        Body::Other(Statement::Query(query)) => {
            let mut rows = push::start(context, executor, query, &parsed.text).await?;
            if session.dialect == Dialect::Postgres {
                for (name, _) in &mut rows.columns {
                    *name = postgres::name(name);
                }
            }
            Ok(rows)
        }
        Body::Other(Statement::Print {
            topic,
            from_beginning,
            interval,
            limit,
        }) => {
            let options = print::Options {
                from_beginning: *from_beginning,
                interval: *interval,
                limit: *limit,
            };
            print::start(
                context,
                executor.topic(topic, "topic").await?,
                options,
                &parsed.text,
            )
            .await
        }
        _ => Err(Code::BadStatement
            .because("Only SELECT and PRINT give rows: other statements go to /ksql.")),
    }
}

/// Generates a query id from `prefix`, an underscore and a random number.
fn new_id(prefix: &str) -> String {
    format!("{prefix}_{}", seed() >> 1)
}

/// Spawns a query that runs until it is stopped, such as a push query. On a SQL server, it counts
/// towards the limit on push queries. The server stops it on request, or when the caller loses Read
/// permission on one of `topics`.
fn spawn_unbounded<Work: Future<Output = Result> + Send + 'static>(
    context: &Context,
    id: String,
    text: &str,
    topics: Vec<String>,
    kind: QueryKind,
    columns: Vec<(String, Type)>,
    work: impl FnOnce(Output) -> Work,
) -> Result<Rows> {
    let admitted = context
        .access
        .as_ref()
        .map(|access| access.server.transient.admit_push(&id, text, access));
    let admitted = admitted
        .transpose()?
        .zip(context.access.as_ref().map(|access| access.caller.clone()));
    Ok(Rows::spawn(id, kind, columns, |output| {
        let work = work(output);
        async move {
            let Some((closed, caller)) = admitted else {
                return work.await;
            };
            tokio::select! {
                ended = work => ended,
                _ = closed => Ok(()),
                refusal = wait_for_revocation(&caller, &topics) => Err(refusal.into()),
            }
        }
    }))
}

/// Waits until the user who runs a query loses Read permission on one of the topics, checking
/// periodically. The brokers' own checks are not enough, since they cannot enforce ACLs that depend
/// on the user's address.
async fn wait_for_revocation(caller: &Caller, topics: &[String]) -> Refusal {
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        for topic in topics {
            if let Err(refusal @ Refusal::Lacks(_)) =
                caller.need_on_topic(Operation::Read, topic).await
            {
                return refusal;
            }
        }
    }
}

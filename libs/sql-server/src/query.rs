//! `SELECT` and `PRINT`, each a task that reads as its caller.

pub(crate) mod bounded;
mod information;
mod print;
mod push;
pub(crate) mod sources;

use ottla_link::panics::contain_future;
use ottla_sql::Type;
use ottla_sql::syntax::Statement;

use crate::context::{Context, seed};
use crate::error::{Code, Result};
use crate::rows::{Kind, Output, Rows};
use crate::session::{Parsed, Session};

/// For the groups, joins and order of one bounded query.
pub(crate) const MEMORY_BYTES_DEFAULT: usize = 256 << 20;

/// Ends when the columns are known, and the offsets at which the query begins.
pub(crate) async fn start(context: &Context, session: &Session, parsed: &Parsed) -> Result<Rows> {
    contain_future(start_by_kind(context, session, parsed)).await?.map_err(|error| parsed.blame(error))
}

async fn start_by_kind(context: &Context, session: &Session, parsed: &Parsed) -> Result<Rows> {
    match &parsed.statement {
        Statement::Query(query) if query.emit.is_none() => bounded::start(context, query).await,
        Statement::Query(query) => push::start(context, session, query, &parsed.text).await,
        Statement::Print { topic, from_beginning, interval, limit } => {
            let options =
                print::Options { from_beginning: *from_beginning, interval: *interval, limit: *limit };
            print::start(context, topic, options, &parsed.text).await
        }
        _ => {
            Err(Code::BadStatement.because("Only SELECT and PRINT give rows: other statements go to /ksql."))
        }
    }
}

pub(crate) fn no_pg_catalog() -> crate::error::Error {
    let advice = "pg_catalog is not built. Use SHOW TOPICS, DESCRIBE name, or information_schema.";
    ottla_sql::Error::new(ottla_sql::ErrorKind::NotBuilt, advice).into()
}

fn new_id(prefix: &str) -> String {
    format!("{prefix}_{}", seed() >> 1)
}

/// Runs a query that has no end of its own. A server counts it, and may close it.
fn spawn_endless<Work: Future<Output = Result> + Send + 'static>(
    context: &Context,
    (id, text): (String, &str),
    kind: Kind,
    columns: Vec<(String, Type)>,
    work: impl FnOnce(Output) -> Work,
) -> Result<Rows> {
    let admitted = context.access.as_ref().map(|it| it.server.transient.admit_push(&id, text, &it.headers));
    let closed = admitted.transpose()?;
    Ok(Rows::spawn(id, kind, columns, |output| {
        let work = work(output);
        async move {
            let Some(closed) = closed else { return work.await };
            tokio::select! {
                ended = work => ended,
                _ = closed => Ok(()),
            }
        }
    }))
}

//! The rows of a table, from the stores of all servers that run its query.
//!
//! Each server names the partitions that it has, then sends their rows. The shares count only if
//! they cover every partition once, and if no partition moves while it is read.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::future::join_all;
use ottla_kafka::ConsumerRecord;
use ottla_process::panics::failpoint;
use ottla_sql::catalog::PersistentQuery;
use ottla_sql::run::Lookup;
use ottla_sql::syntax::Query;
use ottla_streams::runtime::Share;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

use super::Server;
use crate::context::ServerAccess;
use crate::error::{Code, Error, Result};
use crate::rows::Output;

pub(crate) const PATH: &str = "/ottla/v1/share";
/// The timeouts for another server's first response, and for each later one.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));

/// A message by which one SQL server streams its partitions of a table to another server. The
/// stream says which partitions it covers, then has pages of records, and then an end marker.
#[derive(Debug)]
pub(crate) enum TablePartMessage {
    Share(Share),
    Records(Vec<ConsumerRecord>),
    End,
}

/// The body of a request from one SQL server to another, for the rows of a table that are in the
/// receiver's state stores.
#[derive(Debug, Deserialize)]
pub(crate) struct Asked {
    pub(crate) id: String,
    pub(crate) revision: u64,
    /// The `SELECT`, whose conditions narrow the lookup.
    pub(crate) select: String,
}

/// One line of the JSON stream in which a SQL server sends its locally stored table rows to a peer:
/// a header, a row or the end marker.
#[derive(Debug, Deserialize, Serialize)]
enum Line {
    Share(Share),
    /// Key and value in base64, and the timestamp.
    Record(Option<String>, Option<String>, i64),
    End,
}

/// A reader of a SQL table whose rows are spread over several servers' state stores. Each channel
/// delivers the rows of one server that has not finished yet.
#[derive(Debug)]
pub(crate) struct StoreReader(Vec<Receiver<Result<TablePartMessage>>>);

impl StoreReader {
    /// Starts reading the table that the persistent query `keeper` maintains. Each partition is
    /// requested from the server that hosts it. Returns `None` unless the servers that respond
    /// cover all partitions.
    pub(crate) async fn open(
        access: &ServerAccess,
        keeper: &PersistentQuery,
        query: &Query,
    ) -> Option<Self> {
        let server = &access.server;
        let mut all = Vec::from_iter(receive_header(stream_local(server, keeper, query)).await);
        if !covers_all_partitions(&all) {
            let others = server
                .persistent
                .hosts_of(&keeper.id)
                .into_iter()
                .filter(|host| *host != server.authority);
            let others = join_all(
                others.map(|host| receive_header(stream_remote(access, &host, keeper, query))),
            )
            .await;
            all.extend(others.into_iter().flatten());
        }
        covers_all_partitions(&all).then(|| Self(all.into_iter().map(|(_, parts)| parts).collect()))
    }

    /// Returns the table's next records, or `None` once every server's partitions have been read.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<ConsumerRecord>>> {
        while let Some(parts) = self.0.last_mut() {
            match timeout(PATIENCE.1, parts.recv()).await.ok().flatten() {
                Some(Ok(TablePartMessage::Records(records))) => return Ok(Some(records)),
                Some(Ok(TablePartMessage::End)) => self.0.pop(),
                Some(Err(error)) if error.code == Code::Server => return Err(error),
                _ => return Err(partition_moved_error()),
            };
        }
        Ok(None)
    }
}

/// Waits for a peer SQL server to say which partitions of a table it holds, which it does before
/// sending their rows. Also hands `parts` back, for reading the rows. Returns `None` on a timeout,
/// an error or any other message.
async fn receive_header(
    mut parts: Receiver<Result<TablePartMessage>>,
) -> Option<(Share, Receiver<Result<TablePartMessage>>)> {
    let Ok(Some(Ok(TablePartMessage::Share(share)))) = timeout(PATIENCE.0, parts.recv()).await
    else {
        return None;
    };
    Some((share, parts))
}

/// Tells whether the SQL servers together hold each of a table's partitions exactly once. Each
/// `Share` in `all` lists the partitions of one server.
fn covers_all_partitions<T>(all: &[(Share, T)]) -> bool {
    let mut partitions: Vec<_> = all
        .iter()
        .flat_map(|(share, _)| share.partitions.iter().copied())
        .collect();
    partitions.sort_unstable();
    all.first()
        .is_some_and(|(share, _)| partitions.into_iter().eq(0..share.count as i32))
}

/// Builds the error for a partition that moved to another server while it was read.
fn partition_moved_error() -> Error {
    Code::Unavailable
        .because("A part of the table has moved to another server while it was read: ask again.")
}

/// Streams the records that `query` needs from this server's partitions of a table. `keeper` is the
/// persistent query that maintains the table.
pub(crate) fn stream_local(
    server: &Arc<Server>,
    keeper: &PersistentQuery,
    query: &Query,
) -> Receiver<Result<TablePartMessage>> {
    let server = Arc::clone(server);
    let id = keeper.id.clone();
    let mut lookup = Lookup::of(&keeper.sink, query);
    Output::spawn(|output| async move {
        let share = || {
            server.persistent.with_instance(&id, |instance| {
                instance
                    .streams
                    .share_of(instance.table.as_ref()?.store())
                    .ok()
            })
        };
        let first = share().flatten().ok_or_else(partition_moved_error)?;
        output.send(TablePartMessage::Share(first.clone())).await?;

        while !(lookup.is_done() || first.partitions.is_empty()) {
            let page = server.persistent.with_instance(&id, |instance| {
                failpoint("select", "pull");
                instance
                    .table
                    .as_ref()?
                    .records(instance.streams.stores(), &mut lookup)
                    .ok()
            });
            let page = match page.flatten() {
                Some(page) if share().flatten().as_ref() == Some(&first) => page,
                _ => return Err(partition_moved_error()),
            };
            output.send(TablePartMessage::Records(page)).await?;
        }
        output.send(TablePartMessage::End).await
    })
}

/// Asks the SQL server at `host` for its share of the rows for `query`, and streams them back. Each
/// server holds some of the table's partitions. `keeper` is the persistent query that maintains the
/// table.
fn stream_remote(
    access: &ServerAccess,
    host: &str,
    keeper: &PersistentQuery,
    query: &Query,
) -> Receiver<Result<TablePartMessage>> {
    let peer = access.server.advertised.at(host);
    let topic = keeper.sink.topic.clone();
    let body = json!({"id": keeper.id, "revision": keeper.revision, "select": query.to_string()});
    let request = peer.request(Method::POST, PATH, &access.headers, &body);
    Output::spawn(|output| async move {
        let read = async |response: axum::http::Response<crate::endpoint::Lines>| {
            let mut body = response.into_body();
            while let lines @ [_, ..] = &*body.next().await? {
                for part in parse_messages(lines, &topic).ok_or_else(partition_moved_error)? {
                    output.send(part).await?;
                }
            }
            Ok(())
        };
        peer.stream(request?, read).await
    })
}

/// Parses the JSON lines in which another SQL server sends its part of a table's state. Consecutive
/// records are grouped into one message and labelled with `topic`. Returns `None` if a line is
/// malformed.
fn parse_messages(lines: &[impl AsRef<[u8]>], topic: &str) -> Option<Vec<TablePartMessage>> {
    let decoded = |text: Option<String>| {
        text.map(|encoded| BASE64_STANDARD.decode(encoded).map(Into::into))
            .transpose()
            .ok()
    };
    let mut parts = Vec::new();
    let topic = ottla_kafka::Str::from(topic);

    for line in lines {
        match serde_json::from_slice(line.as_ref()).ok()? {
            Line::Share(share) => parts.push(TablePartMessage::Share(share)),
            Line::End => parts.push(TablePartMessage::End),
            Line::Record(key, value, timestamp) => {
                let key = decoded(key)?;
                let value = decoded(value)?;
                let topic = topic.clone();
                let record = ConsumerRecord {
                    topic,
                    partition: 0,
                    offset: -1,
                    timestamp,
                    log_append_time: false,
                    key,
                    value,
                    headers: Vec::new(),
                    leader_epoch: -1,
                };
                match parts.last_mut() {
                    Some(TablePartMessage::Records(records)) => records.push(record),
                    _ => parts.push(TablePartMessage::Records(vec![record])),
                }
            }
        }
    }
    Some(parts)
}

impl TablePartMessage {
    /// Encodes this message between SQL servers as newline-delimited JSON. Each record that it
    /// carries takes one line, with its key and value in base64.
    pub(crate) fn into_lines(self) -> String {
        let encoded =
            |bytes: Option<ottla_kafka::Bytes>| bytes.map(|bytes| BASE64_STANDARD.encode(bytes));
        let lines = match self {
            Self::Share(share) => vec![Line::Share(share)],
            Self::End => vec![Line::End],
            Self::Records(records) => records
                .into_iter()
                .map(|record| {
                    Line::Record(encoded(record.key), encoded(record.value), record.timestamp)
                })
                .collect(),
        };
        lines
            .iter()
            .map(|line| format!("{}\n", json!(line)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_count_only_if_they_have_each_partition_once() {
        let is = |all: &[&[i32]]| {
            covers_all_partitions(&Vec::from_iter(all.iter().map(|partitions| {
                (
                    Share {
                        partitions: partitions.to_vec(),
                        count: 3,
                    },
                    (),
                )
            })))
        };
        assert!(is(&[&[2, 0], &[], &[1]]));
        assert!(!is(&[]) && !is(&[&[0, 1]]) && !is(&[&[0, 1], &[1, 2]]));
    }
}

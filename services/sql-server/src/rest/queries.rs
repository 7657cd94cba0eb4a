//! `/query` and `/query-stream`: rows as they come, in one of ksqlDB's three framings.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use ottla_http::Operation;
use ottla_process::panics::{contain, failpoint};
use ottla_sql::executor::Session;
use ottla_sql::syntax::{self, CustomTypes, Statement};
use ottla_sql::{Type, values};
use serde_json::{Value as Json, json};

use super::{
    DELIMITED, JSON, KSQL_JSON, NOTICES, Request, WITH_COLUMNS, lines_before, negotiate_media_type,
    ok, parse, respond,
};
use crate::context::Context;
use crate::error::{Code, Result};
use crate::rows::{Item, QueryKind, Row, Rows};
use crate::server::shares::{self, Asked};
use crate::{query, statement};

/// The layout of rows in a response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Framing {
    /// A header, then an array for each row, one on each line.
    Delimited,
    /// One JSON array that holds the header and then an array for each row.
    Array,
    /// An array of objects with `header`, `row`, `errorMessage` or `finalMessage`.
    Objects,
}

/// An encoder of a query's rows and notices into the chunks of its HTTP response.
#[derive(Debug)]
struct Writer {
    framing: Framing,
    kind: QueryKind,
    types: Vec<Type>,
    has_notices: bool,
    /// The element that closes a push query's [`Framing::Objects`].
    last: Json,
    /// The notices of a bounded query, which become its `finalMessage`.
    reports: Vec<String>,
    /// The number of rows left before a pull query on a stream reaches its `LIMIT`.
    left: Option<u64>,
}

/// Handles `/query`, which runs a query and streams its rows, by default as a JSON array of
/// objects.
pub(super) async fn query(context: Context, headers: HeaderMap, body: Bytes) -> Result<Response> {
    let media_type = negotiate_media_type(&headers, &[KSQL_JSON, JSON, DELIMITED])?;
    let framing = if media_type == DELIMITED {
        Framing::Delimited
    } else {
        Framing::Objects
    };
    stream_response(context, &headers, &body, media_type, framing).await
}

/// Handles `/query-stream`, which runs a query and streams its rows, by default as
/// newline-delimited JSON.
pub(super) async fn query_stream(
    context: Context,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response> {
    let media_type = negotiate_media_type(&headers, &[DELIMITED, JSON, KSQL_JSON])?;
    let framing = match media_type {
        DELIMITED => Framing::Delimited,
        JSON => Framing::Array,
        _ => Framing::Objects,
    };
    stream_response(context, &headers, &body, media_type, framing).await
}

/// Starts the query in an HTTP request, and streams the result's header and rows as the response.
/// `framing` selects how these are delimited in the body.
async fn stream_response(
    mut context: Context,
    headers: &HeaderMap,
    body: &Bytes,
    media_type: &'static str,
    framing: Framing,
) -> Result<Response> {
    let (text, session) = Request::read(body, &mut context).await?;
    let takes_columns = headers
        .get(NOTICES)
        .is_some_and(|value| value == WITH_COLUMNS);
    let rows = match start_query(&context, session, &text, lines_before(headers)).await {
        // The statement may yet be refused.
        Ok(mut rows) if rows.columns.is_empty() && !takes_columns => {
            rows.settle().await.map(|()| rows)
        }
        started => started,
    };
    let rows = match rows {
        Ok(rows) => rows,
        Err(error) => return Ok(error.statement_response(&text, "")),
    };
    let writer = Writer {
        framing: if rows.kind == QueryKind::Print {
            Framing::Delimited
        } else {
            framing
        },
        kind: rows.kind,
        types: Vec::new(),
        has_notices: headers.contains_key(NOTICES),
        last: json!({"finalMessage": "Query Completed"}),
        reports: Vec::new(),
        left: rows.stream_limit,
    };

    let is_push = rows.kind != QueryKind::Bounded;
    let texts = stream::once(async move {
        let mut rows = rows;
        let mut writer = writer;
        // Only our own clients take a second header, and so see the progress before it.
        let failure = if takes_columns {
            None
        } else {
            rows.settle().await.err()
        };
        writer.types = rows.columns.iter().map(|(_, ty)| ty.clone()).collect();

        let head = writer.head(&rows.id, &rows.columns, &rows.keys);
        let items = stream::iter(failure.map(Err)).chain(rows);
        stream::iter([head]).chain(stream::unfold(Some((items, writer)), |state| async {
            let (mut rows, mut writer) = state?;
            let item = rows.next().await;
            let has_more = item.is_some();
            Some(match contain(|| writer.chunk(item)) {
                Ok(chunk) => (chunk, has_more.then_some((rows, writer))),
                Err(panic) => (
                    writer.chunk(Some(Err(panic.into()))) + &writer.chunk(None),
                    None,
                ),
            })
        }))
    });

    // Some clients take each chunk of a push query for one row, as ksqlDB sends them.
    let is_end = move |byte: &u8| *byte == b'\n' && is_push;
    let chunks = texts.flatten().map(Bytes::from).flat_map(move |chunk| {
        stream::iter(Vec::from_iter(
            chunk
                .split_inclusive(is_end)
                .map(|line| chunk.slice_ref(line)),
        ))
    });
    Ok(respond(
        StatusCode::OK,
        media_type,
        Body::from_stream(chunks.map(Ok::<_, Infallible>)),
    ))
}

/// Starts the query that is the last statement of the SQL `text`. Only session statements such as
/// `SET` and `DEFINE` may precede it, and they are applied first. `lines_before` is added to the
/// line numbers in errors.
async fn start_query(
    context: &Context,
    mut session: Session,
    text: &str,
    lines_before: usize,
) -> Result<Rows> {
    let pieces = syntax::split(text);
    for (index, piece) in pieces.iter().enumerate() {
        let parsed = statement::parse(
            &session,
            piece.text,
            piece.line + lines_before,
            context.catalog.types(),
        )?;
        if index + 1 == pieces.len() {
            return query::start(context, &session, &parsed).await;
        }
        if session.apply(&parsed)?.is_none() {
            break;
        }
    }
    Err(Code::BadStatement.because("A request has exactly one query."))
}

impl Writer {
    /// Returns the beginning of the response body, with the query id and the columns. It is empty
    /// for `PRINT`.
    fn head(&self, id: &str, columns: &[(String, Type)], keys: &[bool]) -> String {
        let (names, types): (Vec<_>, Vec<_>) = columns
            .iter()
            .map(|(name, ty)| (name, ty.to_string()))
            .unzip();
        let mut head = json!({"queryId": id, "columnNames": names, "columnTypes": types});
        if self.has_notices {
            head["isBounded"] = (self.kind == QueryKind::Bounded).into();
        }

        match self.framing {
            _ if self.kind == QueryKind::Print => String::new(),
            Framing::Delimited => format!("{head}\n"),
            Framing::Array => format!("[{head}"),
            Framing::Objects => {
                let role = |at| {
                    if keys.get(at) == Some(&true) {
                        " KEY"
                    } else {
                        ""
                    }
                };
                let schema: Vec<_> = columns
                    .iter()
                    .enumerate()
                    .map(|(at, (name, ty))| format!("`{name}` {ty}{}", role(at)))
                    .collect();
                let head = json!({"header": {"queryId": id, "schema": schema.join(", ")}});
                format!(
                    "[{head}{}",
                    if self.kind == QueryKind::Push {
                        ",\n"
                    } else {
                        ""
                    }
                )
            }
        }
    }

    /// Formats a query's next output, such as rows or an error, as a chunk of the HTTP response.
    /// With `None`, formats the response's end.
    fn chunk(&mut self, item: Option<Result<Item>>) -> String {
        let mut chunk = String::new();
        let is_objects = self.framing == Framing::Objects;
        let aside = match item {
            None if is_objects && self.kind == QueryKind::Push => {
                return format!("{}]\n", self.last);
            }
            None if is_objects && (self.left.is_some() || !self.reports.is_empty()) => {
                let end = if self.left == Some(0) {
                    "Limit Reached"
                } else {
                    "Query Completed"
                };
                if self.reports.is_empty() {
                    self.reports.push(end.into());
                }
                return format!(",\n{}]\n", json!({"finalMessage": self.reports.join(" ")}));
            }
            None => {
                return if self.framing == Framing::Delimited {
                    chunk
                } else {
                    "]\n".into()
                };
            }
            Some(Ok(Item::Rows(rows))) => {
                failpoint("select", "response");
                self.left = self.left.map(|left| left.saturating_sub(rows.len() as u64));
                rows.iter().for_each(|row| self.row(&mut chunk, row));
                return chunk;
            }
            Some(Ok(Item::Lines(lines))) => {
                return lines.into_iter().map(|line| line + "\n").collect();
            }
            Some(Ok(Item::Columns(columns))) => {
                let names: Vec<_>;
                (names, self.types) = columns.into_iter().unzip();
                Some(json!({"columnNames": names, "columnTypes": self.types}))
            }
            Some(Ok(Item::LimitReached)) => {
                self.last = json!({"finalMessage": "Limit Reached"});
                self.has_notices.then(|| json!({"limit": true}))
            }
            Some(Ok(Item::Notice(sentence))) if self.has_notices => {
                Some(json!({"notice": sentence}))
            }
            Some(Ok(Item::Notice(sentence))) => {
                if self.kind == QueryKind::Bounded {
                    self.reports.push(sentence);
                }
                None
            }
            Some(Ok(Item::Progress { done, total })) => {
                self.has_notices.then(|| json!({"progress": [done, total]}))
            }
            Some(Err(error)) if is_objects => {
                (self.reports, self.left) = Default::default();
                self.last = json!({"errorMessage": error.entity()});
                (self.kind != QueryKind::Push).then(|| self.last.clone())
            }
            Some(Err(error)) => Some(error.entity()),
        };
        aside
            .iter()
            .for_each(|aside| self.element(&mut chunk, |chunk| chunk.push_str(&aside.to_string())));
        chunk
    }

    /// Appends a row to `chunk` as JSON. A tombstone is skipped if the response format cannot
    /// express it.
    fn row(&self, chunk: &mut String, row: &Row) {
        let (before, after) = match (self.framing, row.is_tombstone) {
            (Framing::Objects, false) => (r#"{"row":{"columns":["#, "]}}"),
            (Framing::Objects, true) => (r#"{"row":{"columns":["#, r#"],"tombstone":true}}"#),
            (_, false) => ("[", "]"),
            (_, true) if self.has_notices => (r#"{"tombstone":["#, "]}"),
            // ksqlDB has no way to write a tombstone in these framings.
            (_, true) => return,
        };
        self.element(chunk, |chunk| {
            chunk.push_str(before);
            for (index, (value, ty)) in row.values.iter().zip(&self.types).enumerate() {
                chunk.push_str(if index == 0 { "" } else { "," });
                values::write_json(chunk, value, ty);
            }
            chunk.push_str(after);
        });
    }

    /// Appends one item of a query's response, such as a row, with the separators that the response
    /// format needs. In a push query the newline follows the item at once, since clients read line
    /// by line.
    fn element(&self, chunk: &mut String, write: impl FnOnce(&mut String)) {
        let (before, after) = match (self.framing, self.kind) {
            (Framing::Delimited, _) => ("", "\n"),
            (Framing::Objects, QueryKind::Push) => ("", ",\n"),
            _ => (",\n", ""),
        };
        chunk.push_str(before);
        write(chunk);
        chunk.push_str(after);
    }
}

/// Handles `/close-query`, which ends a running query by its id.
pub(super) async fn close(context: Context, body: Bytes) -> Result<Response> {
    let request = parse::<Json>(&body)?;
    let id = request["queryId"]
        .as_str()
        .ok_or_else(|| Code::BadRequest.because("The request has no queryId."))?;
    if query::close(&context, id).await? {
        Ok(ok(&json!({})))
    } else {
        Err(Code::BadRequest.because(format!("No query with id {id}")))
    }
}

/// Handles another server's request for a table's rows. It streams those that this server's state
/// stores hold.
pub(super) async fn stream_local_rows(context: Context, body: Bytes) -> Result<Response> {
    let Asked {
        id,
        revision,
        select,
    } = parse(&body)?;
    let keeper = context
        .catalog
        .query(&id)
        .filter(|keeper| keeper.revision == revision);
    let (Some(keeper), Statement::Query(query)) =
        (keeper, syntax::parse(&select, &CustomTypes::new())?)
    else {
        return Err(Code::NotFound.because("This server has no such query."));
    };

    context
        .need_on_topic(Operation::Read, &keeper.sink.topic)
        .await?;
    let mut parts = shares::stream_local(&context.require_server()?.server, keeper, &query);
    let lines = stream::poll_fn(move |task| parts.poll_recv(task))
        .map(|part| part.map(shares::TablePartMessage::into_lines));
    Ok(respond(
        StatusCode::OK,
        DELIMITED,
        Body::from_stream(lines.map(|lines| lines.map_err(|error| error.message))),
    ))
}

#[cfg(test)]
mod tests {
    use ottla_sql::Value;

    use super::*;

    fn written(framing: Framing, kind: QueryKind, end: Result<Item>) -> String {
        let last = json!({"finalMessage": "Query Completed"});
        let mut writer = Writer {
            framing,
            kind,
            types: vec![Type::BigInt],
            has_notices: false,
            reports: Vec::new(),
            left: None,
            last,
        };
        let rows = [false, true].map(|is_tombstone| Row {
            values: vec![Value::Int64(i64::MAX)],
            is_tombstone,
        });
        let items = [
            Some(Ok(Item::Rows(rows.into()))),
            Some(Ok(Item::Notice("hint".into()))),
            Some(end),
            None,
        ];
        writer.head("id", &[("N".into(), Type::BigInt)], &[])
            + &items.map(|item| writer.chunk(item)).concat()
    }

    #[test]
    fn every_framing_is_well_formed_however_its_query_ends() {
        for kind in [QueryKind::Bounded, QueryKind::Push] {
            let whole = |framing, end| {
                serde_json::from_str::<Vec<Json>>(&written(framing, kind, end)).unwrap()
            };
            let failed = || Err(Code::Server.because("no"));
            assert_eq!(
                whole(Framing::Array, Ok(Item::LimitReached))[1..],
                [json!([i64::MAX])]
            );
            assert_eq!(whole(Framing::Array, failed())[2]["message"], "no");

            let objects = whole(Framing::Objects, failed());
            assert_eq!(objects[0]["header"]["schema"], "`N` BIGINT");
            assert_eq!(objects[2]["row"]["tombstone"], true);
            assert_eq!(
                (objects.len(), &objects[3]["errorMessage"]["error_code"]),
                (4, &json!(50000))
            );
            assert_eq!(
                written(Framing::Delimited, kind, failed()).lines().nth(1),
                Some("[9223372036854775807]")
            );
        }

        let reported = written(
            Framing::Objects,
            QueryKind::Bounded,
            Ok(Item::Rows(Vec::new())),
        );
        assert!(
            reported.ends_with("}},\n{\"finalMessage\":\"hint\"}]\n"),
            "{reported}"
        );

        let limited = written(Framing::Objects, QueryKind::Push, Ok(Item::LimitReached));
        assert!(
            limited.ends_with(",\n{\"finalMessage\":\"Limit Reached\"}]\n"),
            "{limited}"
        );
    }
}

//! `/inserts-stream`: a line that names the target, then rows, each of which is acknowledged.

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use ottla_http::Operation;
use ottla_kafka::Producer;
use ottla_sql::executor::Host as _;
use ottla_sql::run::Inserter;
use ottla_sql::syntax::{self, ExprKind, SourceKind};
use ottla_sql::topics::check_writable;
use serde_json::{Value as Json, json};
use tokio::task::block_in_place;

use super::{DELIMITED, JSON, negotiate_media_type, parse, respond};
use crate::context::Context;
use crate::endpoint::Lines;
use crate::error::{Code, Error, Result};
use crate::rows::Output;

const ROW_BYTES_MAX: usize = 2 << 20;

/// The state of one `/inserts-stream` request.
struct Inserts {
    inserter: Inserter,
    producer: Producer,
    /// The number of the next row that is acknowledged.
    sequence: u64,
    is_array: bool,
}

/// Handles `/inserts-stream` by producing the request's rows and streaming an acknowledgement for
/// each.
pub(super) async fn inserts(
    mut context: Context,
    headers: HeaderMap,
    body: Body,
) -> Result<Response> {
    let media_type = negotiate_media_type(&headers, &[DELIMITED, JSON])?;
    let mut body = Lines::new(body, ROW_BYTES_MAX);
    let mut lines = body.next().await?;
    let arguments: Json = parse(lines.first().map_or(&[], |line| &line[..]))?;
    lines.remove(0);

    let target = arguments["target"]
        .as_str()
        .ok_or_else(|| Code::BadRequest.because("The first line has no target."))?;
    std::sync::Arc::clone(&context.require_server()?.server)
        .refresh(&mut context)
        .await;

    let inserter = inserter(&context, target).await?;
    let producer = context.clients.producer()?;
    let mut inserts = Inserts {
        inserter,
        producer,
        sequence: 0,
        is_array: media_type == JSON,
    };
    let mut chunks = Output::spawn(|output| async move {
        let mut text = String::from(if inserts.is_array { "[" } else { "" });
        let failure = loop {
            if let Err(error) = inserts.write(&lines, &mut text).await {
                break Some(error);
            }
            output.send(std::mem::take(&mut text)).await?;
            match body.next().await {
                Ok(more) if more.is_empty() => break None,
                Ok(more) => lines = more,
                Err(error) => break Some(error),
            }
        };
        if let Some(Error { code, message, .. }) = failure {
            inserts.append_acknowledgement(
                json!({"status": "error", "error_code": code as u32, "message": message}),
                &mut text,
            );
        }

        output
            .send(text + if inserts.is_array { "]" } else { "" })
            .await
    });

    let chunks = stream::poll_fn(move |task| chunks.poll_recv(task))
        .map(|chunk| chunk.map_err(|error| error.message));
    Ok(respond(
        StatusCode::OK,
        media_type,
        Body::from_stream(chunks),
    ))
}

/// Creates an inserter for `target`, after checking that it is a stream to which the caller may
/// write.
async fn inserter(context: &Context, target: &str) -> Result<Inserter> {
    let name = match syntax::parse_expression(target).map(|expr| expr.kind) {
        Ok(ExprKind::Column { source: None, name }) => name.text,
        _ => target.to_uppercase(),
    };
    let unknown = || {
        Code::BadStatement.because(format!(
            "Cannot insert values into an unknown stream: {name}"
        ))
    };
    let source = context.catalog.source(&name).ok_or_else(unknown)?;
    if source.kind == SourceKind::Table {
        return Err(Code::BadStatement.because("Cannot insert into a table"));
    }

    check_writable(&source.topic)?;
    context
        .need_on_topic(Operation::Write, &source.topic)
        .await?;
    Ok(block_in_place(|| {
        Inserter::new(source, &context.environment())
    })?)
}

impl Inserts {
    /// Produces one record for each JSON line, and appends an acknowledgement to `text` for each
    /// delivered one. Fails at the first invalid line, and sends no row after it.
    async fn write(&mut self, lines: &[Bytes], text: &mut String) -> Result {
        let mut deliveries = Vec::new();
        let mut refused = Ok(());
        for line in lines {
            match self.inserter.json(line) {
                Ok(record) => deliveries.push(self.producer.send(record)),
                Err(error) => {
                    refused = Err(Code::BadRequest.because(error));
                    break;
                }
            }
        }

        for delivery in deliveries {
            delivery.await?;
            self.append_acknowledgement(json!({"status": "ok"}), text);
        }
        refused
    }

    /// Appends `answer`, the outcome of one inserted row, to the HTTP response body `text`. Adds a
    /// `seq` field, by which the client matches it to the row.
    fn append_acknowledgement(&mut self, mut answer: Json, text: &mut String) {
        answer["seq"] = self.sequence.into();
        let comma = if self.is_array && self.sequence > 0 {
            ","
        } else {
            ""
        };
        text.extend([comma, &answer.to_string(), "\n"]);
        self.sequence += 1;
    }
}

//! `/ksql`: statements in, entities out.

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use ottla_sql::syntax::{self, CustomTypes, Piece, Statement};
use serde_json::Value as Json;

use super::{JSON, KSQL_JSON, Request, accepted, lines_before, respond};
use crate::context::Context;
use crate::error::{Code, Error, Result};
use crate::session::{Parsed, Session};
use crate::statement::{self, echo};

/// The entities of one request, as JSON.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

pub(super) async fn ksql(mut context: Context, headers: HeaderMap, body: Bytes) -> Result<Response> {
    let media_type = accepted(&headers, &[KSQL_JSON, JSON])?;
    let (script, mut session) = Request::read(&body, &mut context).await?;
    let server = std::sync::Arc::clone(&context.access()?.server);
    server.refresh(&mut context).await;
    let statements = match read(&syntax::split(&script), lines_before(&headers), &context, session.clone()) {
        Ok(statements) => statements,
        Err((error, text)) => return Ok(error.of_statement(&text, Vec::new())),
    };
    // A caller that goes away leaves no statement half done.
    let work = tokio::spawn(async move {
        let (mut entities, mut bytes) = (Vec::new(), 0);
        for parsed in statements {
            context.catalog = server.own_context().catalog;
            let outcome =
                match bytes < RESPONSE_BYTES_MAX {
                    true => statement::execute(&context, &mut session, &parsed).await,
                    false => Err(Code::BadRequest
                        .because(format!("A response has at most {RESPONSE_BYTES_MAX} bytes."))),
                };
            match outcome {
                Ok(more) => {
                    entities.extend(more.into_iter().inspect(|entity| bytes += entity.to_string().len()));
                }
                Err(error) => return error.of_statement(&echo(&parsed), entities),
            }
        }
        respond(StatusCode::OK, media_type, Json::from(entities).to_string())
    });
    work.await.map_err(|error| Code::Server.because(error))
}

/// Reads all statements before one is carried out, so that a slip in the last changes nothing.
fn read(
    pieces: &[Piece<'_>],
    lines_before: usize,
    context: &Context,
    mut session: Session,
) -> Result<Vec<Parsed>, (Error, String)> {
    let (mut types, mut statements, mut bytes) = (CustomTypes::clone(context.catalog.types()), Vec::new(), 0);
    for piece in pieces {
        let parsed = session.parse(piece.text, piece.line + lines_before, &types);
        let parsed = parsed.map_err(|error| (error, piece.text.to_owned()))?;
        let failed = |error| (parsed.blame(error), echo(&parsed));
        session.apply(&parsed.statement).map_err(failed)?;
        // Variables can make a short request long.
        bytes += parsed.text.len();
        match &parsed.statement {
            _ if bytes > RESPONSE_BYTES_MAX => {
                return Err(failed(
                    Code::BadRequest.because(format!("A request has at most {RESPONSE_BYTES_MAX} bytes.")),
                ));
            }
            _ if parsed.is_query() => return Err(failed(statement::misplaced_query())),
            Statement::CreateType { name, definition, .. } => {
                _ = types.entry(name.text.clone()).or_insert(definition.clone());
            }
            Statement::DropType { name, .. } => _ = types.remove(&name.text),
            _ => {}
        }
        statements.push(parsed);
    }
    Ok(statements)
}

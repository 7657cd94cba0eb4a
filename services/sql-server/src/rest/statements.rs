//! `/ksql`: statements in, entities out.

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use ottla_sql::executor::Session;
use ottla_sql::syntax::{self, CustomTypes, Piece, Statement};
use tokio::task::block_in_place;

use super::{JSON, KSQL_JSON, Request, lines_before, negotiate_media_type, respond};
use crate::context::Context;
use crate::error::{Code, Error, Result};
use crate::statement::{self, redacted_text};

/// The maximum size of one request's entities as JSON, and of its expanded statements.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Handles `/ksql` by checking the whole script, then executing its statements in order until one
/// fails.
pub(super) async fn ksql(
    mut context: Context,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response> {
    let media_type = negotiate_media_type(&headers, &[KSQL_JSON, JSON])?;
    let (script, mut session) = Request::read(&body, &mut context).await?;
    let server = std::sync::Arc::clone(&context.require_server()?.server);
    server.refresh(&mut context).await;
    let lines_before = lines_before(&headers);
    if let Err((error, text)) = block_in_place(|| {
        check_syntax(
            &syntax::split(&script),
            lines_before,
            &context,
            session.clone(),
        )
    }) {
        return Ok(error.statement_response(&text, ""));
    }

    // Run in a task, so that a client's disconnect leaves no statement half done.
    let work = tokio::spawn(async move {
        // Statements and entities are kept as text, which takes a small part of the memory of their
        // trees.
        let mut entities = String::new();
        for piece in syntax::split(&script) {
            context.catalog = server.own_context().catalog;
            let parsed = match statement::parse(
                &session,
                piece.text,
                piece.line + lines_before,
                context.catalog.types(),
            ) {
                Ok(parsed) => parsed,
                Err(error) => return error.statement_response(piece.text, &entities),
            };

            if entities.len() > RESPONSE_BYTES_MAX {
                let sentence = format!(
                    "The response has more than {RESPONSE_BYTES_MAX} bytes (RESPONSE_BYTES_MAX). The statements \
                     before this one, in line {}, were carried out.",
                    parsed.line
                );
                return Code::BadRequest
                    .because(sentence)
                    .statement_response(&redacted_text(&parsed), "");
            }

            match statement::execute(&context, &mut session, &parsed).await {
                Ok(more) => more.iter().for_each(|entity| {
                    entities.extend([
                        if entities.is_empty() { "" } else { "," },
                        &entity.to_string(),
                    ]);
                }),
                Err(error) => return error.statement_response(&redacted_text(&parsed), &entities),
            }
            tokio::task::yield_now().await;
        }
        respond(StatusCode::OK, media_type, format!("[{entities}]"))
    });
    work.await.map_err(|error| Code::Server.because(error))
}

/// Parses all of a script's statements before any is run, so that a syntax error cannot leave the
/// script half applied. The error comes with the offending statement's text.
fn check_syntax(
    pieces: &[Piece<'_>],
    lines_before: usize,
    context: &Context,
    mut session: Session,
) -> Result<(), (Error, String)> {
    let mut types = CustomTypes::clone(context.catalog.types());
    let mut bytes = 0;
    for piece in pieces {
        let parsed = statement::parse(&session, piece.text, piece.line + lines_before, &types);
        let parsed = parsed.map_err(|error| (error, piece.text.to_owned()))?;
        let failed = |error: Error| (error.at(&parsed), redacted_text(&parsed));
        session
            .apply(&parsed)
            .map_err(|error| failed(error.into()))?;

        // Variables can make a short request long.
        bytes += parsed.text.len();
        match parsed.statement() {
            _ if bytes > RESPONSE_BYTES_MAX => {
                return Err(failed(Code::BadRequest.because(format!(
                    "A request has at most {RESPONSE_BYTES_MAX} bytes."
                ))));
            }
            _ if parsed.is_query() => return Err(failed(statement::wrong_endpoint_error())),
            Some(Statement::CreateType {
                name, definition, ..
            }) => {
                _ = types.entry(name.text.clone()).or_insert(definition.clone());
            }
            Some(Statement::DropType { name, .. }) => {
                types.remove(&name.text);
            }
            _ => {}
        }
    }
    Ok(())
}

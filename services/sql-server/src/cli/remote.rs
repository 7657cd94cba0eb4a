//! The client of the REST API behind `ksql`.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Method, Response, header};
use futures_util::StreamExt as _;
use ottla_auth::Keys;
use ottla_service::command::read_keys;
use ottla_service::login::{LoginOptions, kafka_authorization};
use ottla_sql::executor::Session;
use ottla_sql::syntax::Piece;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use tokio::sync::oneshot;

use super::shell::StatementResult;
use crate::endpoint::{Endpoint, Lines};
use crate::error::{Code, Error, Result};
use crate::rest::{DELIMITED, FIRST_LINE, NOTICES, WITH_COLUMNS};
use crate::rows::{Item, Output, QueryKind, Row};
use ottla_sql::entity::{items, text};
use ottla_sql::printer::Cell;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for a statement, longer than any of the server's own.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(clap::Args)]
pub(super) struct Login {
    #[command(flatten)]
    user: LoginOptions,
    #[arg(long, short, conflicts_with = "user")]
    token: Option<String>,
    #[arg(long, value_name = "FILE", alias = "config-file")]
    command_config: Option<String>,
}

impl Login {
    /// Returns the client's properties, and the `Authorization` header that is meant for the
    /// server.
    pub(super) fn read(&self) -> Result<(Keys, Option<String>), String> {
        let keys = self.command_config.as_deref().map(read_keys).transpose()?;
        let keys = keys.unwrap_or_default();
        let authorization = match &self.token {
            Some(token) => Some(format!("Bearer {token}")),
            None => self.user.authorization(&keys)?,
        };
        Ok((keys, authorization))
    }
}

/// The shell's backend that sends statements to a server's REST API.
pub(super) struct RemoteBackend {
    server: Endpoint,
    headers: HeaderMap,
}

/// A line of a query's streamed response that is not an ordinary row, such as new column names, a
/// notice, progress or an error.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Aside<'a> {
    column_names: Option<Vec<String>>,
    notice: Option<String>,
    progress: Option<(u64, u64)>,
    #[serde(borrow)]
    tombstone: Option<Vec<&'a RawValue>>,
    limit: Option<bool>,
    message: Option<String>,
}

impl RemoteBackend {
    /// Creates a client for the SQL server at `url`, and requests `/info` to check that the server
    /// is reachable and accepts the login. Without an `authorization`, a server that asks for a
    /// login gets the Kafka login in `keys`.
    pub(super) async fn connect(
        url: &str,
        keys: &Keys,
        authorization: Option<String>,
    ) -> Result<Self, String> {
        let url = if url.contains("://") {
            url.to_owned()
        } else {
            format!("http://{url}")
        };
        let mut remote = Self {
            server: Endpoint::new(&url, keys)?,
            headers: HeaderMap::new(),
        };
        let has_own_login = authorization.is_some();
        let mut info = remote.log_in(authorization).await?;
        if !has_own_login && matches!(info, Ok((401, _))) {
            info = remote.log_in(kafka_authorization(keys)).await?;
        }

        match info {
            Ok((200, _)) => Ok(remote),
            Ok((401, _)) => Err(format!(
                "{url} needs the login of a Kafka user: give --command-config FILE, or --user NAME"
            )),
            Ok((status, body)) => {
                Err(ottla_sql::printer::shown(&response_error(status, &body).message).into_owned())
            }
            Err(error) => Err(format!(
                "{error}\nStart a server by ksql-server-start, or ask without one: ottla sql"
            )),
        }
    }

    /// Sends this `Authorization` header from now on, and returns the response to `/info`.
    async fn log_in(&mut self, login: Option<String>) -> Result<Result<(u16, Json)>, String> {
        if let Some(login) = login {
            let login = HeaderValue::try_from(login).map_err(|_| "--token: it is not a token")?;
            self.headers.insert(header::AUTHORIZATION, login);
        }
        let info = self
            .server
            .request(Method::GET, "/info", &self.headers, &Json::Null);
        let info = info.map_err(|error| error.message)?;
        Ok(self.server.call(info, CONNECT_TIMEOUT).await)
    }

    /// Executes the SQL statement `piece` on the server. A query is sent to `/query-stream`, and
    /// any other statement to `/ksql`.
    pub(super) async fn ask(
        &self,
        piece: &Piece<'_>,
        session: &Session,
    ) -> Result<StatementResult> {
        let statement = if piece.complete {
            piece.text.to_owned()
        } else {
            format!("{}\n;", piece.text)
        };
        let properties = Json::from_iter(
            session
                .settings
                .iter()
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        let mut headers = self.headers.clone();
        headers.insert(FIRST_LINE, piece.line.into());

        let verb = piece
            .text
            .split(|letter: char| !letter.is_ascii_alphabetic())
            .next()
            .unwrap_or_default();
        let is_print = verb.eq_ignore_ascii_case("PRINT");
        if is_print
            || piece.text.starts_with('(')
            || ["SELECT", "WITH", "VALUES", "TABLE"].contains(&&*verb.to_uppercase())
        {
            let body = json!({"sql": statement, "properties": properties, "sessionVariables": session.variables});
            return self.query(headers, &body, is_print).await;
        }

        let variables = &session.variables;
        let body = json!({"ksql": statement, "streamsProperties": properties, "sessionVariables": variables});
        let request = self
            .server
            .request(Method::POST, "/ksql", &headers, &body)?;
        match self.server.call(request, STATEMENT_TIMEOUT).await? {
            (200, Json::Array(entities)) => Ok(StatementResult::Entities(entities)),
            (status, body) => Err(response_error(status, &body)),
        }
    }

    /// Posts a query to the server's `/query-stream`, and returns its stream of results once the
    /// header has arrived. `is_print` marks a `PRINT` statement.
    async fn query(
        &self,
        mut headers: HeaderMap,
        body: &Json,
        is_print: bool,
    ) -> Result<StatementResult> {
        headers.insert(header::ACCEPT, HeaderValue::from_static(DELIMITED));
        headers.insert(NOTICES, HeaderValue::from_static(WITH_COLUMNS));
        let request = self
            .server
            .request(Method::POST, "/query-stream", &headers, body)?;
        let server = self.server.clone();
        let (tell_head, head) = oneshot::channel();
        let mut results = Output::spawn(|output| async move {
            server
                .stream(request, |response| {
                    read_query_stream(response, is_print, tell_head, output)
                })
                .await
        });

        let Ok(head) = head.await else {
            let ended =
                || Code::Server.because("The server has ended the response before its header.");
            return Err(results
                .recv()
                .await
                .and_then(Result::err)
                .unwrap_or_else(ended));
        };

        let kind = match head["isBounded"] == true {
            _ if is_print => QueryKind::Print,
            true => QueryKind::Bounded,
            false => QueryKind::Push,
        };
        let names = items(&head["columnNames"]).map(text).collect();
        let items =
            futures_util::stream::poll_fn(move |context| results.poll_recv(context)).boxed();
        Ok(StatementResult::Rows { names, kind, items })
    }
}

/// Reads a `/query-stream` response, and sends its header line to `head` and its other lines to
/// `output`.
async fn read_query_stream(
    response: Response<Lines>,
    is_print: bool,
    head: oneshot::Sender<Json>,
    output: Output<Item<Cell>>,
) -> Result {
    let status = response.status().as_u16();
    let mut body = response.into_body();
    let mut lines = body.next().await?;
    let first =
        || serde_json::from_slice(lines.first().map_or(&[], |line| &line[..])).unwrap_or_default();
    if status != 200 {
        return Err(response_error(status, &first()));
    }

    _ = head.send(if is_print { Json::Null } else { first() });
    let mut skipped = usize::from(!is_print);
    while !lines.is_empty() {
        let mut rows = Vec::new();
        for line in lines.iter().skip(std::mem::take(&mut skipped)) {
            match parse_item(line, is_print).transpose() {
                Some(Ok(Item::Rows(row))) => rows.extend(row),
                None => {}
                Some(other) => {
                    send_rows(&output, &mut rows).await?;
                    output.send(other?).await?;
                }
            }
        }
        send_rows(&output, &mut rows).await?;
        lines = body.next().await?;
    }
    Ok(())
}

/// Sends the buffered `rows`, if any, to `output`, and empties the buffer.
async fn send_rows(output: &Output<Item<Cell>>, rows: &mut Vec<Row<Cell>>) -> Result {
    if rows.is_empty() {
        Ok(())
    } else {
        output.send(Item::Rows(std::mem::take(rows))).await
    }
}

/// Parses one line of a query's streamed response into a row or a control message. `is_print` means
/// a `PRINT` statement, whose lines may be plain text. Returns `None` for a JSON object with no
/// known field.
fn parse_item(line: &[u8], is_print: bool) -> Result<Option<Item<Cell>>> {
    let malformed = |error| {
        Code::Server.because(format!(
            "The server has sent a line that is no row: {error}"
        ))
    };
    let row = |cells: Vec<&RawValue>, is_tombstone| {
        Item::Rows(vec![Row {
            values: cells.iter().map(|cell| Cell::of_json(cell.get())).collect(),
            is_tombstone,
        }])
    };
    if is_print && !line.starts_with(b"{") {
        return Ok(Some(Item::Lines(vec![
            String::from_utf8_lossy(line).into_owned(),
        ])));
    }

    if line.starts_with(b"[") {
        return Ok(Some(row(
            serde_json::from_slice(line).map_err(malformed)?,
            false,
        )));
    }

    Ok(match serde_json::from_slice(line).map_err(malformed)? {
        Aside {
            message: Some(message),
            ..
        } => return Err(Code::Server.because(message)),
        Aside {
            notice: Some(sentence),
            ..
        } => Some(Item::Notice(sentence)),
        Aside {
            progress: Some((done, total)),
            ..
        } => Some(Item::Progress { done, total }),
        Aside {
            tombstone: Some(cells),
            ..
        } => Some(row(cells, true)),
        Aside {
            column_names: Some(names),
            ..
        } => Some(Item::Columns(
            names
                .into_iter()
                .map(|name| (name, ottla_sql::Type::String))
                .collect(),
        )),
        Aside { limit, .. } => limit.map(|_| Item::LimitReached),
    })
}

/// Converts an unsuccessful HTTP response to an error, with the server's message if it has one.
fn response_error(status: u16, body: &Json) -> Error {
    let other = || {
        format!(
            "The server has answered with the status {status}: {:.200}",
            text(body)
        )
    };
    Code::BadStatement.because(body["message"].as_str().map_or_else(other, str::to_owned))
}

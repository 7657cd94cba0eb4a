//! HTTP to the server's own routes, and through it to the parts. The browser adds the login.

use std::pin::pin;

use futures_util::future::{Either, select};
use js_sys::Promise;
use ottla_formats::json::Json;
use serde::de::DeserializeOwned;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::clock;
use crate::model::problem::{Outcome, Problem};
use crate::model::server::{Part, server};
use crate::model::visible::truncate;
use crate::model::words::t;

/// The longest answer that is read whole, and the longest line of one that is streamed.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// How often the lag is asked for while the server has yet to read it. Each call waits up to 5 s.
const LAG_ATTEMPTS: usize = 3;
/// A service that hangs must not hold up a view that needs it only for details.
const LOOKUP_MS_MAX: u32 = 8_000;
const JSON: &str = "application/json";

#[wasm_bindgen(raw_module = "./host.js")]
extern "C" {
    type Exchange;
    #[wasm_bindgen(constructor)]
    fn new(method: &str, path: &str, accept: &str, body: Option<String>) -> Exchange;
    #[wasm_bindgen(method)]
    fn status(this: &Exchange) -> Promise;
    #[wasm_bindgen(method, getter, js_name = errorCode)]
    fn error_code(this: &Exchange) -> String;
    #[wasm_bindgen(method)]
    fn read(this: &Exchange) -> Promise;
    #[wasm_bindgen(method)]
    fn abort(this: &Exchange);
}

/// An HTTP response body that is read line by line as it arrives. Dropping it ends the request.
pub(crate) struct Lines {
    exchange: Exchange,
    text: String,
    /// Bytes of `text` that were handed out.
    taken: usize,
}

/// Percent-encodes a name for use as one segment of a path, or as the value of a parameter.
pub(crate) fn encode_segment(name: &str) -> String {
    js_sys::encode_uri_component(name).into()
}

/// Sends a GET request to the REST API of the service `part`, and returns its JSON response.
pub(crate) async fn get(part: Part, path: &str) -> Outcome<Json> {
    send(part, "GET", path, None).await
}

/// Sends a request that changes nothing, and counts the service as down if it responds too late.
/// It is a POST if there is a body, and otherwise a GET.
pub(crate) async fn look_up(part: Part, path: &str, body: Option<&Json>) -> Outcome<Json> {
    let method = if body.is_some() { "POST" } else { "GET" };
    let answer = pin!(send(part, method, path, body));
    match select(answer, pin!(clock::sleep(LOOKUP_MS_MAX))).await {
        Either::Left((answer, _)) => answer,
        Either::Right(_) => Err(Problem::PartOff(part)),
    }
}

/// Sends a request to a service, such as the registry, and parses its JSON response. An empty
/// response is [`Json::Null`].
pub(crate) async fn send(
    part: Part,
    method: &str,
    path: &str,
    body: Option<&Json>,
) -> Outcome<Json> {
    parse(
        &open_part(part, method, path, JSON, body)
            .await?
            .rest()
            .await?,
    )
}

/// Posts JSON to a service, such as the SQL server, and returns its response to be read line by
/// line.
pub(crate) async fn stream(part: Part, path: &str, accept: &str, body: &Json) -> Outcome<Lines> {
    open_part(part, "POST", path, accept, Some(body)).await
}

/// Sends a GET to the console server's own API, rather than to a proxied service, and deserialises
/// the JSON response.
pub(crate) async fn fetch_api<T: DeserializeOwned>(path: &str) -> Outcome<T> {
    serde_json::from_str(&fetch_api_text(path).await?).map_err(|error| unreadable_error(&error))
}

/// Sends a GET to the console server's own API, rather than to a proxied service, and returns
/// untyped JSON.
pub(crate) async fn fetch_api_json(path: &str) -> Outcome<Json> {
    parse(&fetch_api_text(path).await?)
}

/// Sends a request without a body to the server's own API, and returns the message in its response.
pub(crate) async fn send_api_request(method: &str, path: &str) -> Outcome<Option<String>> {
    let response = parse(&open(None, method, path, JSON, None).await?.rest().await?)?;
    Ok(response["message"].as_str().map(str::to_owned))
}

/// Gets text from the server's own API, retrying on status 503.
async fn fetch_api_text(path: &str) -> Outcome<String> {
    for _ in 1..LAG_ATTEMPTS {
        match open(None, "GET", path, JSON, None).await {
            Err(Problem::Http(503, _)) => clock::sleep(1_000).await,
            answer => return answer?.rest().await,
        }
    }
    open(None, "GET", path, JSON, None).await?.rest().await
}

/// Sends a request to a service, such as the schema registry, and returns the response body as a
/// stream. Fails if the console's server does not offer that service.
async fn open_part(
    part: Part,
    method: &str,
    path: &str,
    accept: &str,
    body: Option<&Json>,
) -> Outcome<Lines> {
    if !server().has(part) {
        return Err(Problem::PartOff(part));
    }
    open(
        Some(part),
        method,
        &format!("{}/{path}", part.path()),
        accept,
        body,
    )
    .await
}

/// Sends a request to the console's API and returns the response body as a stream of lines. Fails
/// unless the status is 2xx. `part` is the service that the request is for, which the error names
/// if it is not configured or not running.
async fn open(
    part: Option<Part>,
    method: &str,
    path: &str,
    accept: &str,
    body: Option<&Json>,
) -> Outcome<Lines> {
    let exchange = Exchange::new(
        method,
        &format!("api/{path}"),
        accept,
        body.map(Json::to_string),
    );
    let lines = Lines {
        exchange,
        text: String::new(),
        taken: 0,
    };
    let status = await_promise(lines.exchange.status())
        .await?
        .as_f64()
        .unwrap_or(0.0) as u16;

    match (part, lines.exchange.error_code().as_str()) {
        _ if (200..300).contains(&status) => Ok(lines),
        (Some(part), "part_not_configured" | "part_not_running") => Err(Problem::PartOff(part)),
        _ => {
            let text = lines.rest().await?;
            let json = Json::parse(&text).unwrap_or_default();
            let message = json["message"]
                .as_str()
                .or(json["error"]["message"].as_str());
            Err(Problem::from_http_error(
                status,
                message.unwrap_or(truncate(text.trim(), 1_000)),
            ))
        }
    }
}

impl Lines {
    /// Reads the next line, without its line ending. Returns `None` after the last.
    pub(crate) async fn next(&mut self) -> Outcome<Option<String>> {
        loop {
            if let Some((line, _)) = self.text[self.taken..].split_once('\n') {
                self.taken += line.len() + 1;
                return Ok(Some(line.trim_end_matches('\r').to_owned()));
            }
            self.text.drain(..std::mem::take(&mut self.taken));
            if !self.read_chunk().await? {
                return Ok(Some(std::mem::take(&mut self.text)).filter(|last| !last.is_empty()));
            }
        }
    }

    /// Reads the response to its end and returns the buffered text.
    async fn rest(mut self) -> Outcome<String> {
        while self.read_chunk().await? {}
        Ok(std::mem::take(&mut self.text))
    }

    /// Appends the next chunk of the response to the buffer, and fails if that would exceed
    /// `ANSWER_BYTES_MAX`. Returns false at the end of the body.
    async fn read_chunk(&mut self) -> Outcome<bool> {
        let Some(chunk) = await_promise(self.exchange.read()).await?.as_string() else {
            return Ok(false);
        };
        if self.text.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err(unreadable_error(&format_args!(
                "> {} MiB",
                ANSWER_BYTES_MAX >> 20
            )));
        }
        self.text.push_str(&chunk);
        Ok(true)
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.exchange.abort();
    }
}

/// Awaits a promise, reporting a rejection as an unreachable server.
async fn await_promise(promise: Promise) -> Outcome<JsValue> {
    let lost = |_| {
        Problem::Unreachable(t!(
            "서버가 응답하지 않습니다.",
            "The server does not answer."
        ))
    };
    JsFuture::from(promise).await.map_err(lost)
}

/// Parses an HTTP response's body as JSON. A blank body gives null.
fn parse(text: &str) -> Outcome<Json> {
    if text.trim().is_empty() {
        Ok(Json::Null)
    } else {
        Json::parse(text).map_err(|error| unreadable_error(&error))
    }
}

/// Creates the error for a response that cannot be read.
fn unreadable_error(error: &dyn std::fmt::Display) -> Problem {
    Problem::Invalid(t!(
        "응답을 읽을 수 없습니다: {error}",
        "The answer cannot be read: {error}"
    ))
}

//! Another HTTP server: Connect, a fellow SQL server, or the one that `ksql` talks to.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes};
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, header};
use futures_util::StreamExt as _;
use ottla_auth::Keys;
use ottla_link::http_client::{self, Client};
use ottla_link::tls::Connector;
use serde_json::Value as Json;

use crate::error::{Code, Error, Result};

const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The size limit of one row in a response.
const LINE_BYTES_MAX: usize = 16 << 20;

/// An HTTP client for one base URL.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The base URL, without a trailing slash.
    pub(crate) url: String,
    is_https: bool,
    client: Client,
}

impl Endpoint {
    /// Parses a URL. `https://` uses the `ssl.*` settings of `keys`. The error is a message for the
    /// user.
    pub(crate) fn new(url: &str, keys: &Keys) -> Result<Self, String> {
        let tls = http_client::is_https(url)?
            .then(|| Connector::new(keys))
            .transpose()?;
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            is_https: tls.is_some(),
            client: Client::direct(tls),
        })
    }

    /// Returns the endpoint of another server, with this one's scheme and TLS settings.
    pub(crate) fn at(&self, authority: &str) -> Self {
        let url = format!("http{}://{authority}", if self.is_https { "s" } else { "" });
        Self {
            url,
            is_https: self.is_https,
            client: self.client.clone(),
        }
    }

    /// Sends an HTTP request to the SQL server, and returns the status code and JSON body. A body
    /// that is not JSON is returned as a JSON string. `patience` is the timeout.
    pub(crate) async fn call(
        &self,
        request: Request<Bytes>,
        patience: Duration,
    ) -> Result<(u16, Json)> {
        let sent = self.client.send(request, RESPONSE_BYTES_MAX);
        let response = tokio::time::timeout(patience, sent)
            .await
            .map_err(|error| self.unreachable_error(error))?;
        let response = response.map_err(|error| self.unreachable_error(error))?;
        let text = || String::from_utf8_lossy(response.body()).trim().into();
        Ok((
            response.status().as_u16(),
            serde_json::from_slice(response.body()).unwrap_or_else(|_| text()),
        ))
    }

    /// Hands a response's lines to `read` as they come.
    pub(crate) async fn stream<Read: Future<Output = Result>>(
        &self,
        request: Request<Bytes>,
        read: impl FnOnce(Response<Lines>) -> Read,
    ) -> Result {
        let response = self
            .client
            .open(request)
            .await
            .map_err(|error| self.unreachable_error(error))?;
        read(response.map(|body| Lines::new(Body::new(body), LINE_BYTES_MAX))).await
    }

    /// Builds a request. `Json::Null` stands for an empty body.
    pub(crate) fn request(
        &self,
        method: Method,
        path: &str,
        headers: &HeaderMap,
        body: &Json,
    ) -> Result<Request<Bytes>> {
        let body = if body.is_null() {
            Bytes::new()
        } else {
            body.to_string().into()
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .body(body);
        let mut request = request.map_err(|error| self.unreachable_error(error))?;
        request.headers_mut().clone_from(headers);
        request.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
        Ok(request)
    }

    /// Builds the error which says that this server cannot be reached.
    fn unreachable_error(&self, cause: impl std::fmt::Display) -> Error {
        Code::Unavailable.because(format!("{} cannot be reached: {cause}", self.url))
    }
}

/// A reader that splits a streamed HTTP body into lines of limited length.
pub(crate) struct Lines {
    chunks: BodyDataStream,
    buffer: Vec<u8>,
    bytes_max: usize,
    has_ended: bool,
}

impl Lines {
    /// Creates a reader that splits a streamed HTTP body into lines, with `bytes_max` as the limit
    /// on a line's length.
    pub(crate) fn new(body: Body, bytes_max: usize) -> Self {
        Self {
            chunks: body.into_data_stream(),
            buffer: Vec::new(),
            bytes_max,
            has_ended: false,
        }
    }

    /// Returns the non-empty lines that have arrived, or an empty list at the end of the body.
    pub(crate) async fn next(&mut self) -> Result<Vec<Bytes>> {
        while !self.has_ended {
            let chunk = self.chunks.next().await.transpose();
            let chunk = chunk.map_err(|error| {
                Code::Unavailable.because(format!("The connection broke: {error}"))
            })?;
            self.has_ended = chunk.is_none();

            let chunk = chunk.unwrap_or(Bytes::from_static(b"\n"));
            let last_break = chunk.iter().rposition(|byte| *byte == b'\n');
            let (whole, rest) = chunk.split_at(last_break.map_or(0, |at| at + 1));
            self.buffer.extend_from_slice(whole);
            let whole = last_break
                .map(|_| Bytes::from(std::mem::take(&mut self.buffer)))
                .unwrap_or_default();
            self.buffer.extend_from_slice(rest);
            if self.buffer.len() > self.bytes_max {
                return Err(Code::BadRequest
                    .because(format!("A line has at most {} bytes.", self.bytes_max)));
            }

            let lines = whole
                .split(|byte| *byte == b'\n')
                .filter(|line| !line.trim_ascii().is_empty());
            let lines: Vec<_> = lines.map(|line| whole.slice_ref(line)).collect();
            if !lines.is_empty() {
                return Ok(lines);
            }
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_are_whole_however_the_body_is_cut() {
        let chunks = ["a", "b\n\n c", "", "\nd\ne"].map(Ok::<_, std::io::Error>);
        let mut lines = Lines::new(Body::from_stream(futures_util::stream::iter(chunks)), 2);
        let mut all = vec![];
        while let more @ [_, ..] = &*lines.next().await.unwrap() {
            all.extend_from_slice(more);
        }
        assert_eq!(all, ["ab", " c", "d", "e"]);
    }
}

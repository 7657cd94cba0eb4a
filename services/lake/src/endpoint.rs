//! Another server that answers in JSON: a team's catalog, or the lake that a command asks.

use std::time::Duration;

use axum::http::{Method, Request, StatusCode, header};
use bytes::Bytes;
use ottla_auth::Keys;
use ottla_link::http_client::{self, Client};
use ottla_link::identity_provider::request_token;
use ottla_link::tls::Connector;
use serde_json::Value as Json;

/// The response size limit, which must fit a table's metadata with all its snapshots.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
const TIMEOUT: Duration = Duration::from_secs(120);

/// An HTTP client for one server that responds in JSON.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// Without a slash at its end.
    pub(crate) url: String,
    tls: Option<Connector>,
    client: Client,
}

/// The status and body of an HTTP response.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
}

impl Endpoint {
    /// Creates a client that connects to `url` without a proxy. For `https://` it uses the `ssl.*`
    /// settings in `keys`.
    pub(crate) fn new(url: &str, keys: &Keys) -> Result<Self, String> {
        let tls = is_https(url)?.then(|| Connector::new(keys)).transpose()?;
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            client: Client::direct(tls.clone()),
            tls,
        })
    }

    /// Creates the endpoint of a server outside the cluster, which may be behind a proxy.
    pub(crate) fn external(url: &str, keys: &Keys) -> Result<Self, String> {
        Self::new(url, keys).map(|endpoint| Self {
            client: Client::external(endpoint.tls.clone()),
            ..endpoint
        })
    }

    /// Requests an access token from this OAuth server, with a client's id, secret and scope.
    pub(crate) async fn token(&self, credentials: &[String; 3]) -> Result<String, String> {
        request_token(&self.url, self.tls.clone(), credentials, TIMEOUT).await
    }

    /// Sends an HTTP request with a JSON body to `path` on this endpoint, and returns the response
    /// whatever its status. Fails if none arrives within `TIMEOUT`.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        authorization: Option<&str>,
        body: String,
    ) -> Result<HttpResponse, String> {
        let failed =
            |cause: &dyn std::fmt::Display| format!("{} cannot be reached: {cause}", self.url);
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url));
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }

        let request = request
            .header(header::CONTENT_TYPE, "application/json")
            .body(Bytes::from(body));
        let sent = self
            .client
            .send(request.map_err(|error| failed(&error))?, RESPONSE_BYTES_MAX);
        let response = tokio::time::timeout(TIMEOUT, sent)
            .await
            .map_err(|error| failed(&error))?;
        let (head, body) = response.map_err(|error| failed(&error))?.into_parts();
        Ok(HttpResponse {
            status: head.status,
            body,
        })
    }
}

impl HttpResponse {
    /// Returns a successful response's body as JSON, or else the server's error message.
    pub(crate) fn json(&self) -> Result<Json, String> {
        let json: Json = serde_json::from_slice(&self.body).unwrap_or_default();
        if self.status.is_success() {
            return Ok(json);
        }
        let sentence = json["error"]["message"]
            .as_str()
            .or(json["error_description"].as_str());
        Err(sentence.map_or_else(|| format!("the answer is {}", self.status), str::to_owned))
    }
}

/// Tells whether `url` uses HTTPS rather than HTTP, and fails if it is neither. Also fails on
/// characters that would need quoting, since the URL is pasted into set-up snippets for query
/// engines.
pub(crate) fn is_https(url: &str) -> Result<bool, String> {
    let is_https = http_client::is_https(url)?;
    match url
        .chars()
        .find(|letter| !letter.is_ascii_alphanumeric() && !":/.-_[]%~".contains(*letter))
    {
        Some(letter) => Err(format!("the address cannot hold `{letter}`")),
        None => Ok(is_https),
    }
}

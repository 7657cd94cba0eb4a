//! A blocking client of a JSON API: a node's `/console/api`, or a Connect worker's.

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use bytes::Bytes;
use clap::Args;
use http::header::WWW_AUTHENTICATE;
use http::response::Parts;
use ottla_auth::Keys;
use ottla_link::http_client::{Client, is_https};
use ottla_link::links::wait;
use ottla_link::tls::Connector;
use ottla_service::login::{LoginOptions, kafka_authorization};
use ottla_service::options::Overrides;
use serde_json::Value;

/// The options by which `ottla demo` and `ottla capture` find a running node.
#[derive(Args)]
pub(crate) struct NodeOptions {
    #[arg(long, default_value = "http://localhost:8080")]
    url: String,
    #[command(flatten)]
    login: LoginOptions,
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    #[command(flatten)]
    overrides: Overrides,
}

/// A client of one server. Its errors are messages for the user.
pub(crate) struct RestClient {
    pub(crate) url: String,
    /// The path below `url` at which the API begins.
    root: &'static str,
    authorization: Option<String>,
    client: Client,
    /// The settings with the trust store.
    #[cfg_attr(
        not(feature = "connect"),
        expect(dead_code, reason = "only a capture reads them")
    )]
    pub(crate) keys: Keys,
}

impl NodeOptions {
    /// Creates a client of the node's `/console/api`.
    pub(crate) fn client(self) -> Result<RestClient, String> {
        let Self {
            url,
            login,
            command_config,
            overrides,
        } = self;
        let keys = overrides.read(Vec::from_iter(command_config), 1)?.keys;
        let login = login.authorization(&keys)?;
        let login = login.or_else(|| kafka_authorization(&keys));
        let url = url.trim_end_matches('/').trim_end_matches("/console");
        RestClient::new(url, "/console/api", &keys, login)
    }
}

impl RestClient {
    /// Creates a client with the TLS of `keys`. `login` is the `Authorization` header.
    pub(crate) fn new(
        url: &str,
        root: &'static str,
        keys: &Keys,
        login: Option<String>,
    ) -> Result<Self, String> {
        let has_tls = is_https(url).map_err(|why| format!("--url: {why}"))?;
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            root,
            authorization: login,
            client: Client::direct(has_tls.then(|| Connector::nameless(keys)).transpose()?),
            keys: keys.clone(),
        })
    }

    /// Gets `path` as the first request, for which the server has `patience`. If it asks for the
    /// login of a Kafka user, `kafka_login` is the `Authorization` header from then on.
    pub(crate) fn open(
        &mut self,
        path: &str,
        kafka_login: Option<String>,
        patience: Duration,
    ) -> Result<Value, String> {
        let mut bytes = Vec::new();
        let mut keep = |chunk: &[u8]| bytes.extend_from_slice(chunk);
        let first = wait(async {
            tokio::time::timeout(patience, self.send("GET", path, &Value::Null, &mut keep)).await
        });
        let (head, refusal) = first.map_err(|_| self.unreachable("it does not respond"))??;

        if kafka_login.is_some()
            && head
                .headers
                .get(WWW_AUTHENTICATE)
                .is_some_and(|asked| asked == ottla_auth::CHALLENGE)
        {
            self.authorization = kafka_login;
            return self.call("GET", path, &Value::Null);
        }
        self.check(&head, &refusal)
            .map(|()| serde_json::from_slice(&bytes).unwrap_or_default())
    }

    /// Sends a request to `path` below the API's root, and returns the JSON of a successful
    /// response. A null `body` sends none.
    pub(crate) fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let mut bytes = Vec::new();
        self.stream(method, path, body, &mut |chunk| {
            bytes.extend_from_slice(chunk);
        })?;
        Ok(serde_json::from_slice(&bytes).unwrap_or_default())
    }

    /// Sends a request to `path` below the API's root, and passes the body of a successful response
    /// to `each` as it arrives.
    pub(crate) fn stream(
        &self,
        method: &str,
        path: &str,
        body: &Value,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(), String> {
        let (head, refusal) = wait(self.send(method, path, body, each))?;
        self.check(&head, &refusal)
    }

    /// Returns the head of the response, and the body of one that is no success.
    async fn send(
        &self,
        method: &str,
        path: &str,
        body: &Value,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(Parts, Vec<u8>), String> {
        let mut request = http::Request::builder()
            .method(method)
            .uri(format!("{}{}/{path}", self.url, self.root));
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }

        let body = if body.is_null() {
            Bytes::new()
        } else {
            body.to_string().into()
        };
        let request = request
            .header("content-type", "application/json")
            .body(body)
            .map_err(|error| error.to_string())?;

        let (head, body) = self
            .client
            .open(request)
            .await
            .map_err(|error| self.unreachable(error))?
            .into_parts();
        let mut body = std::pin::pin!(Body::new(body));
        let mut refusal = Vec::new();

        while let Some(frame) =
            std::future::poll_fn(|context| body.as_mut().poll_frame(context)).await
        {
            let chunk = frame
                .map_err(|error| self.unreachable(error))?
                .into_data()
                .unwrap_or_default();
            if head.status.is_success() {
                each(&chunk);
            } else {
                refusal.extend_from_slice(&chunk);
            }
        }
        Ok((head, refusal))
    }

    fn check(&self, head: &Parts, refusal: &[u8]) -> Result<(), String> {
        let url = &self.url;
        let refusal: Value = serde_json::from_slice(refusal).unwrap_or_default();
        match (
            head.status.as_u16(),
            refusal["message"]
                .as_str()
                .or(refusal["error"]["message"].as_str()),
        ) {
            (200..300, _) => Ok(()),
            (401, _) if self.root.is_empty() => Err(format!(
                "{url} asks for a login: give --command-config with basic.auth.user.info=USER:PASSWORD"
            )),
            (401, _) => Err(
                "the node asks for a login: give --command-config FILE, or --user NAME".to_owned(),
            ),
            (status, message) => Err(message.map_or_else(
                || format!("{url} answers with HTTP {status}"),
                str::to_owned,
            )),
        }
    }

    fn unreachable(&self, reason: impl std::fmt::Display) -> String {
        format!(
            "{}: {reason}; start `ottla up` first, or name it with --url",
            self.url
        )
    }
}

//! Requests to other workers.

use std::io;
use std::time::Duration;

use axum::http::{self, header};
use ottla_auth::Keys;
use ottla_link::credentials::{Source, authorization};
use ottla_link::http_client;
use ottla_link::link::Dialer;
use ottla_link::tls::Connector;

use crate::worker::{Request, Response, Unreachable};

pub(super) const SIGNATURE: &str = "x-connect-authorization";
pub(super) const SIGNATURE_ALGORITHM: &str = "x-connect-request-signature-algorithm";
const TIMEOUT: Duration = Duration::from_secs(90);
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The HTTP client for requests to other workers.
pub(super) struct WorkerClient {
    /// The TLS settings for calls to other workers.
    keys: Keys,
    /// The worker's Kafka credentials, which also authenticate it to other workers.
    login: Option<Source>,
}

impl WorkerClient {
    /// Creates the HTTP client for calling other Connect workers, with the `listeners.https`
    /// settings and this worker's own login.
    pub(super) fn new(keys: &Keys) -> Result<Self, String> {
        Ok(Self {
            keys: keys.within("listeners.https"),
            login: Dialer::of_program(keys)?.login,
        })
    }

    /// Sends a REST request to the worker at `url`, and waits up to `TIMEOUT` for its response.
    pub(super) async fn call(&self, url: &str, request: Request) -> Result<Response, Unreachable> {
        let unsent = |why: String| Unreachable::new(why, true);
        let tls = url
            .starts_with("https")
            .then(|| Connector::new(&self.keys))
            .transpose()
            .map_err(unsent)?;
        let request = self.http_request(url, request).await.map_err(unsent)?;
        let sent = tokio::time::timeout(
            TIMEOUT,
            http_client::send(request, tls.as_ref(), RESPONSE_BYTES_MAX),
        );
        let response = sent
            .await
            .map_err(io::Error::from)
            .flatten()
            .map_err(|error| {
                use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
                Unreachable::new(
                    &error,
                    matches!(
                        error.kind(),
                        ConnectionRefused | HostUnreachable | NetworkUnreachable
                    ),
                )
            })?;

        let location = response
            .headers()
            .get(header::LOCATION)
            .and_then(|value| value.to_str().ok());
        let path = location
            .and_then(|location| Some(location[location.find("/connectors/")?..].to_owned()));
        Ok(Response::new(
            response.status().as_u16(),
            path,
            response.into_body(),
        ))
    }

    /// Builds the HTTP request that sends `request` to the worker at `url`, with its authorisation
    /// and signature headers.
    async fn http_request(
        &self,
        url: &str,
        request: Request,
    ) -> Result<http::Request<bytes::Bytes>, String> {
        let mut builder = http::Request::builder()
            .method(&*request.method)
            .uri(format!("{}{}", url.trim_end_matches('/'), request.target))
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(authorization) = self.authorization(&request).await? {
            builder = builder.header(header::AUTHORIZATION, authorization);
        }

        if let Some((algorithm, signature)) = &request.signature {
            builder = builder
                .header(SIGNATURE_ALGORITHM, algorithm)
                .header(SIGNATURE, signature);
        }

        // A leader on the same machine must not take the caller for this worker.
        let users = (!request.is_restricted).then_some(&*request.local_users);
        let (name, value) = ottla_http::users_header(users);
        builder
            .header(name, value)
            .body(request.body)
            .map_err(|error| error.to_string())
    }

    /// Returns the `Authorization` header to send: the original caller's, or else this worker's own
    /// login for an internal request.
    async fn authorization(&self, request: &Request) -> Result<Option<String>, String> {
        let own = if request.authorization.is_none() && request.is_between_workers() {
            self.login.as_ref()
        } else {
            None
        };
        let Some(login) = own else {
            return Ok(request.authorization.clone());
        };

        Ok(Some(authorization(&login.credentials().await?)))
    }
}

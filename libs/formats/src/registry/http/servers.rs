//! The addresses of a registry, its login, and the retries of a request.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri};
use ottla_auth::jaas::Module;
use ottla_base::backoff::Backoff;
use ottla_link::http_client::Client;
use ottla_link::identity_provider::Tokens;
use ottla_link::tls::Connector;
use percent_encoding::percent_decode_str;

use crate::json::Json;
use crate::parsed::shortened;
use crate::registry::settings::{choice, number};
use crate::registry::{Error, ErrorKind, Keys, Result};

pub(super) const URL: &str = "schema.registry.url";
const USER_INFO: &str = "basic.auth.user.info";
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The longest response: a schema of the largest size with every character escaped, or many
/// subjects.
const MAX_ANSWER_BYTES: usize = 32 << 20;

/// The HTTP endpoints of one schema registry, with the login, timeout and retry settings for
/// requests to them.
#[derive(Clone)]
pub(super) struct Servers {
    servers: Arc<[Server]>,
    /// The index of the server that responded last.
    current: Arc<AtomicUsize>,
    tokens: Option<Arc<Tokens>>,
    /// The headers of a Kafka user, and whether the registry authenticates Kafka's users.
    caller: Option<(HeaderMap, OnceLock<bool>)>,
    timeout: Duration,
    retries: u32,
    backoff: Backoff,
}

/// One schema registry server: its base URL, and the HTTP client and headers for requests to it.
struct Server {
    /// The base URL, without a login or a trailing slash.
    url: String,
    client: Client,
    headers: HeaderMap,
}

impl Servers {
    /// Reads the registry's URLs and the login, timeout and retry settings from the configuration.
    /// Each key may have the prefix `schema.registry.`.
    pub(super) fn new(keys: &Keys) -> Result<Self> {
        let keys = &keys.within("schema.registry");
        let servers = keys
            .list(URL)
            .into_iter()
            .map(|url| Server::new(url, keys))
            .collect::<Result<Vec<_>>>()?;
        if servers.is_empty() {
            return Err(Error::setting(
                URL,
                "The address of the schema registry is missing, such as http://localhost:8081.",
            ));
        }

        let ms = |key, default| number(keys, key, default).map(Duration::from_millis);
        Ok(Self {
            servers: servers.into(),
            current: Arc::default(),
            tokens: token_source(keys)?.map(Arc::new),
            caller: None,
            timeout: ms("http.read.timeout.ms", 60_000)?,
            retries: number(keys, "max.retries", 3)?,
            backoff: Backoff::new(
                ms("retries.wait.ms", 1000)?,
                ms("retries.max.wait.ms", 20_000)?,
            ),
        })
    }

    /// Returns a copy of this registry client that acts for a Kafka user, whose credentials are in
    /// `headers`. The credentials are used only if the registry authenticates Kafka users.
    pub(super) fn for_caller(&self, headers: HeaderMap) -> Self {
        Self {
            caller: Some((headers, OnceLock::new())),
            ..self.clone()
        }
    }

    /// Sends a request to the schema registry with retries, and returns the body of a successful
    /// response. It blocks the calling thread, and works even inside an async runtime.
    pub(super) fn send(&self, method: &Method, path: &str, body: Bytes) -> Result<Bytes> {
        ottla_link::links::wait(self.send_with_retries(method, path, body))
    }

    /// Sends a request to each server in turn until one is available, and retries with backoff if
    /// none is.
    async fn send_with_retries(&self, method: &Method, path: &str, body: Bytes) -> Result<Bytes> {
        let mut failures = Vec::new();
        for attempt in 0..=self.retries {
            if attempt > 0 {
                // Half of the limit, which is the mean of Java's random pause.
                tokio::time::sleep(self.backoff.pause(attempt - 1) / 2).await;
            }

            failures.clear();
            let first = self.current.load(Ordering::Relaxed);
            for index in (first..self.servers.len()).chain(0..first) {
                let server = &self.servers[index];
                match self.send_once(server, method, path, body.clone()).await {
                    Err(error) if error.kind == ErrorKind::Unreachable => {
                        failures.push(format!("{}: {error}", server.url));
                    }
                    answer => {
                        self.current.store(index, Ordering::Relaxed);
                        return answer;
                    }
                }
            }
        }

        Err(ErrorKind::Unreachable
            .because(format_args!(
                "The schema registry is not reachable at {}",
                failures.join("; ")
            ))
            .with_key(URL))
    }

    /// Sends one request with its credentials to one server, and returns the body of a successful
    /// response.
    async fn send_once(
        &self,
        server: &Server,
        method: &Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", server.url))
            .body(body);
        let mut request = request.map_err(|error| {
            ErrorKind::Refused.because(format_args!("The subject is invalid: {error}"))
        })?;
        *request.headers_mut() = server.headers.clone();

        if let Some(of_caller) = self.headers_of_caller(server).await? {
            request.headers_mut().extend(of_caller.clone());
        } else if let Some(tokens) = &self.tokens {
            let token = tokens.current().await.map_err(|reason| {
                ErrorKind::Unreachable.because(format_args!("no token: {reason}"))
            })?;
            request.headers_mut().insert(
                AUTHORIZATION,
                header(
                    "bearer.auth.issuer.endpoint.url",
                    &format!("Bearer {token}"),
                )?,
            );
        }

        let response = self.send_with_timeout(server, request).await?;
        if response.status().is_success() {
            Ok(response.into_body())
        } else {
            Err(server.response_error(&response))
        }
    }

    /// Returns the HTTP headers that forward the end user's Kafka credentials to the schema
    /// registry. Returns `None` unless that registry authenticates Kafka's users. A registry with
    /// separate accounts would refuse the password, and must not learn it.
    async fn headers_of_caller(&self, server: &Server) -> Result<Option<&HeaderMap>> {
        let Some((headers, has_kafkas_users)) = &self.caller else {
            return Ok(None);
        };
        if has_kafkas_users.get().is_none() {
            let request = Request::get(format!("{}/schemas/types", server.url)).body(Bytes::new());
            let response = self
                .send_with_timeout(server, request.map_err(|error| Error::setting(URL, error))?)
                .await?;
            let error = server.response_error(&response);
            if error.kind == ErrorKind::Unreachable {
                return Err(error);
            }

            _ = has_kafkas_users.set(
                response
                    .headers()
                    .get(WWW_AUTHENTICATE)
                    .is_some_and(|challenge| challenge == ottla_auth::CHALLENGE),
            );
        }
        Ok((has_kafkas_users.get() == Some(&true)).then_some(headers))
    }

    /// Sends a request and waits for the response, up to the timeout.
    async fn send_with_timeout(
        &self,
        server: &Server,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>> {
        let sent = server.client.send(request, MAX_ANSWER_BYTES);
        match tokio::time::timeout(self.timeout, sent).await {
            Ok(Ok(response)) => Ok(response),
            // Advice on certificates names the keys of a Kafka client.
            Ok(Err(error)) => Err(ErrorKind::Unreachable
                .because(error.to_string().replace(" ssl.", " schema.registry.ssl."))),
            Err(_) => Err(ErrorKind::Unreachable
                .because(format_args!("no answer in {} ms", self.timeout.as_millis()))),
        }
    }
}

impl Server {
    /// Sets up the HTTP client for the schema registry at `url`, with the TLS and login settings in
    /// `keys`. Fails if the URL or those settings are invalid.
    fn new(url: &str, keys: &Keys) -> Result<Self> {
        // The text is not repeated, since it may hold a password.
        let invalid = || {
            Error::setting(
                URL,
                keys.blame(
                    URL,
                    "an address is like http://localhost:8081 or https://HOST",
                ),
            )
        };
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let (scheme @ ("http" | "https"), authority) =
            uri.scheme_str().zip(uri.authority()).ok_or_else(invalid)?
        else {
            return Err(invalid());
        };

        let (login, host) = authority
            .as_str()
            .rsplit_once('@')
            .unwrap_or(("", authority.as_str()));
        let tls = (scheme == "https")
            .then(|| Connector::new(keys))
            .transpose();
        Ok(Self {
            url: format!("{scheme}://{host}{}", uri.path().trim_end_matches('/')),
            client: Client::direct(tls.map_err(|reason| ErrorKind::Setting.because(reason))?),
            headers: headers(keys, &percent_decode_str(login).decode_utf8_lossy())?,
        })
    }

    /// Converts an unsuccessful HTTP response to an error of the matching kind.
    fn response_error(&self, response: &Response<Bytes>) -> Error {
        let status = response.status();
        let answer = Json::parse(response.body()).unwrap_or_default();
        let message = answer["message"]
            .as_str()
            .map_or_else(|| format!("HTTP {status}"), str::to_owned);
        let code = answer["error_code"]
            .as_i64()
            .and_then(|code| code.try_into().ok());
        let mut error = match (status.as_u16(), code) {
            (401, _) => ErrorKind::Denied
                .because(format_args!(
                    "The schema registry needs another login: {message}"
                ))
                .with_key(USER_INFO),
            (403, _) => ErrorKind::Denied.because(message),
            (408 | 429 | 500.., _) => ErrorKind::Unreachable.because(shortened(message)),
            (404, Some(40401..)) => ErrorKind::NotFound.because(message),
            (400 | 409 | 413 | 422, Some(_)) => ErrorKind::Refused.because(message),
            _ => Error::setting(
                URL,
                format_args!(
                    "{} does not answer as a schema registry: {}",
                    self.url,
                    shortened(message)
                ),
            ),
        };
        error.code = code;
        error
    }
}

/// Builds the HTTP headers for every registry request, including the configured credentials.
/// `login_of_url` is the URL's `user:password`, used if the settings give none.
fn headers(keys: &Keys, login_of_url: &str) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    headers.insert(ACCEPT, HeaderValue::from_static(MEDIA_TYPE));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    let inherits = choice(
        keys,
        "basic.auth.credentials.source",
        &[("URL", false), ("USER_INFO", false), ("SASL_INHERIT", true)],
    )?;
    let login = if inherits {
        inherited_login(keys)?
    } else {
        keys.get(USER_INFO).unwrap_or(login_of_url).to_owned()
    };

    if !login.is_empty() {
        headers.insert(
            AUTHORIZATION,
            header(
                USER_INFO,
                &format!("Basic {}", BASE64_STANDARD.encode(login)),
            )?,
        );
    }

    let fixed = [
        ("bearer.auth.token", "Authorization", "Bearer "),
        ("bearer.auth.logical.cluster", "target-sr-cluster", ""),
        (
            "bearer.auth.identity.pool.id",
            "Confluent-Identity-Pool-Id",
            "",
        ),
    ];
    let own = keys
        .iter()
        .filter_map(|(key, _)| Some((key, key.strip_prefix("request.header.")?, "")));
    for (key, name, start) in fixed.into_iter().chain(own) {
        if let Some(value) = keys.get(key) {
            let name = HeaderName::try_from(name)
                .map_err(|_| Error::setting(key, keys.blame(key, "no header has such a name")))?;
            headers.insert(name, header(key, &format!("{start}{value}"))?);
        }
    }
    Ok(headers)
}

/// Returns `username:password` from `sasl.jaas.config`, for the credentials source `SASL_INHERIT`.
fn inherited_login(keys: &Keys) -> Result<String> {
    let key = "sasl.jaas.config";
    let module = Module::find(keys, &[], ottla_auth::Mechanism::Plain)
        .map_err(|reason| Error::setting(key, reason))?;
    let login = module.as_ref().and_then(|module| {
        Some(format!(
            "{}:{}",
            module.option("username")?,
            module.option("password")?
        ))
    });
    login.ok_or_else(|| {
        Error::setting(
            key,
            "SASL_INHERIT needs a username and a password in sasl.jaas.config.",
        )
    })
}

/// Converts `value` to an HTTP header value. If it is invalid, the error names the setting `key` as
/// its source.
fn header(key: &str, value: &str) -> Result<HeaderValue> {
    value.try_into().map_err(|_| {
        Error::setting(
            key,
            format_args!("{key} has a character that no header may have."),
        )
    })
}

/// Creates the source of OAuth tokens, or returns `None` unless `OAUTHBEARER` is configured.
fn token_source(keys: &Keys) -> Result<Option<Tokens>> {
    if !choice(
        keys,
        "bearer.auth.credentials.source",
        &[("STATIC_TOKEN", false), ("OAUTHBEARER", true)],
    )? {
        return Ok(None);
    }

    let mut sasl = Keys::default();
    for (own, kafkas) in [
        ("issuer.endpoint.url", "token.endpoint.url"),
        ("client.id", "client.credentials.client.id"),
        ("client.secret", "client.credentials.client.secret"),
        ("scope", "scope"),
    ] {
        let own = format!("bearer.auth.{own}");
        sasl.set(
            &format!("sasl.oauthbearer.{kafkas}"),
            keys.get(&own).unwrap_or_default(),
            &own,
        );
    }

    Tokens::new(&sasl, &Module::default())
        .map(Some)
        .map_err(|reason| Error::setting("bearer.auth.issuer.endpoint.url", reason))
}

/// Shows no headers, which hold the login.
impl fmt::Debug for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.servers.iter().map(|server| &server.url))
            .finish()
    }
}

//! An identity provider of OAuth (KIP-768): its public keys for brokers, its tokens for clients.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode, Uri};
use ottla_auth::Keys;
use ottla_auth::jaas::Module;
use ottla_auth::oauth::{self, JWKS_URL, Signers};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

use crate::http_client::Client;
use crate::tls::Connector;
use crate::{link, links};
use ottla_process::{now_ms, warn_once};

pub(crate) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// The key that says whether a client's id, secret and scope are URL-encoded before they are sent
/// (RFC 6749, section 2.3.1).
const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";
const GRANT_TYPE: &str = "grant_type=client_credentials";
/// The timeout of a request to the identity provider.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a login waits for a new token while the cached one is still valid.
const RENEWAL_PATIENCE: Duration = Duration::from_secs(2);
/// The pause after a failed request for a token, in ms.
const RETRY_PAUSE_MS: i64 = 500;
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// The time after which the key set is fetched again if a token names an unknown key, or a fetch
/// has failed.
const PAUSE_MS: i64 = 10_000;

/// An identity provider's public keys for verifying tokens: a cached JSON Web Key Set (RFC 7517)
/// that is fetched again periodically.
#[derive(Debug)]
pub struct KeySet {
    endpoint: Endpoint,
    keys: RwLock<Vec<Value>>,
    refresh_ms: i64,
    asked_at: AtomicI64,
    /// Whether a token has named an unknown key, or the last fetch has failed.
    is_stale: AtomicBool,
}

impl KeySet {
    /// Fetches the identity provider's token signing keys from the configured JWKS endpoint,
    /// blocking until they arrive.
    pub fn open(keys: &Keys, module: &Module) -> Result<Self, String> {
        let set = Self {
            endpoint: Endpoint::new(keys, JWKS_URL, module)?,
            keys: RwLock::default(),
            refresh_ms: keys.number("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?,
            asked_at: AtomicI64::new(0),
            is_stale: AtomicBool::new(false),
        };
        set.fetch()
            .map_err(|sentence| keys.blame(JWKS_URL, sentence))
            .map(|()| set)
    }

    /// Fetches the keys again if a refresh is due. The old keys stay if that fails.
    pub fn refresh(&self) -> Result<(), String> {
        let due_ms = match self.endpoint {
            Endpoint::File(_) => 0,
            _ if self.is_stale.load(Ordering::Relaxed) => PAUSE_MS.min(self.refresh_ms),
            _ => self.refresh_ms,
        };
        if now_ms() - self.asked_at.load(Ordering::Relaxed) < due_ms {
            Ok(())
        } else {
            self.fetch()
        }
    }

    /// Reloads the provider's JSON Web Key Set, blocking meanwhile. On failure the old keys stay,
    /// marked as stale.
    fn fetch(&self) -> Result<(), String> {
        self.asked_at.store(now_ms(), Ordering::Relaxed);
        self.is_stale.store(true, Ordering::Relaxed);
        let set =
            links::wait(self.endpoint.fetch(None, PATIENCE)).map_err(|error| error.sentence)?;
        let set = serde_json::from_str::<Value>(&set).ok();
        let Some(Value::Array(keys)) = set.as_ref().and_then(|set| set.get("keys")) else {
            return Err("it is no JSON Web Key Set".to_owned());
        };

        self.keys
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(keys);
        self.is_stale.store(false, Ordering::Relaxed);
        Ok(())
    }
}

impl Signers for KeySet {
    fn have_signed(
        &self,
        algorithm: &str,
        key_id: Option<&str>,
        text: &[u8],
        signature: &[u8],
    ) -> bool {
        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        let mut named = keys
            .iter()
            .filter(|key| key_id.is_none() || key["kid"].as_str() == key_id)
            .peekable();
        self.is_stale
            .fetch_or(named.peek().is_none(), Ordering::Relaxed);
        named.any(|key| verify(key, algorithm, text, signature).is_some())
    }
}

/// Verifies that `signed` is a signature of `text` by the JSON Web Key `key`. Returns `None` if the
/// signature is wrong or the key does not suit `algorithm`.
fn verify(key: &Value, algorithm: &str, text: &[u8], signed: &[u8]) -> Option<()> {
    if key["use"].as_str().is_some_and(|usage| usage != "sig")
        || key["alg"]
            .as_str()
            .is_some_and(|declared| declared != algorithm)
    {
        return None;
    }

    let bytes = |name| oauth::decode(key[name].as_str()?);
    let number = |name| {
        Some(
            bytes(name)?
                .into_iter()
                .skip_while(|byte| *byte == 0)
                .collect::<Vec<_>>(),
        )
    };
    let rsa = |how| {
        RsaPublicKeyComponents {
            n: number("n")?,
            e: number("e")?,
        }
        .verify(how, text, signed)
        .ok()
    };

    let curve = |how| {
        UnparsedPublicKey::new(how, [vec![4], bytes("x")?, bytes("y")?].concat())
            .verify(text, signed)
            .ok()
    };
    match (key["kty"].as_str()?, algorithm) {
        ("RSA", "RS256") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        ("RSA", "RS384") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        ("RSA", "RS512") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        ("RSA", "PS256") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        ("RSA", "PS384") => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        ("RSA", "PS512") => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        ("EC", "ES256") => curve(&signature::ECDSA_P256_SHA256_FIXED),
        ("EC", "ES384") => curve(&signature::ECDSA_P384_SHA384_FIXED),
        ("OKP", "EdDSA") => UnparsedPublicKey::new(&signature::ED25519, bytes("x")?)
            .verify(text, signed)
            .ok(),
        _ => None,
    }
}

/// A caching source of a client's OAuth tokens, read from a file or obtained by the grant
/// `client_credentials`.
pub struct Tokens {
    endpoint: Endpoint,
    grant: TokenRequest,
    held: tokio::sync::Mutex<CachedToken>,
}

/// The `Authorization` header and form body of an OAuth token request.
struct TokenRequest {
    /// The `Authorization` header, or `None` if the form has the client's credentials.
    authorization: Option<String>,
    form: String,
}

/// A cached OAuth token and the state of its renewal.
#[derive(Default)]
struct CachedToken {
    token: Option<String>,
    expires_ms: i64,
    /// The provider is not asked before this time.
    renews_ms: i64,
    /// Why the last request has failed, if it has.
    failure: Option<TokenError>,
}

/// An OAuth access token with which a client logs in. It is marked as stale if its renewal has
/// failed.
pub(crate) struct Token {
    pub value: String,
    /// Whether the token could not be renewed, so it may expire before the broker sees it.
    pub is_stale: bool,
}

/// A failure to obtain an OAuth token from the identity provider.
#[derive(Clone, Debug)]
pub(crate) struct TokenError {
    pub sentence: String,
    /// Whether the settings are wrong, so that a retry would not help.
    pub is_final: bool,
}

impl TokenError {
    /// Creates an error for an OAuth token request that retrying cannot fix.
    pub(crate) fn permanent(sentence: impl Into<String>) -> Self {
        Self {
            sentence: sentence.into(),
            is_final: true,
        }
    }
}

impl Tokens {
    /// Creates a source of OAuth access tokens from the `sasl.oauthbearer.*` settings, falling back
    /// to the JAAS module's options. A client id and secret are required unless the token comes
    /// from a file.
    pub fn new(keys: &Keys, module: &Module) -> Result<Self, String> {
        let endpoint = Endpoint::new(keys, TOKEN_URL, module)?;
        let given = |key, option| {
            keys.get(&format!("sasl.oauthbearer.{key}"))
                .or(module.option(option))
        };
        let id = given("client.credentials.client.id", "clientId");
        let encodes = keys
            .get(URLENCODE)
            .is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
        let written = |text: &str| {
            if encodes {
                form_encoded(text)
            } else {
                text.to_owned()
            }
        };

        let client = match (
            id,
            given("client.credentials.client.secret", "clientSecret"),
            &endpoint,
        ) {
            (Some(id), Some(secret), _) => {
                BASE64_STANDARD.encode(format!("{}:{}", written(id), written(secret)))
            }
            (_, _, Endpoint::File(_)) => String::new(),
            _ => {
                return Err(keys.blame(
                    TOKEN_URL,
                    "it needs sasl.oauthbearer.client.credentials.client.id and .secret",
                ));
            }
        };

        let mut form = GRANT_TYPE.to_owned();
        if let Some(scope) = given("scope", "scope") {
            form.push_str("&scope=");
            form.push_str(&written(scope.trim()));
        }

        let grant = TokenRequest {
            authorization: Some(format!("Basic {client}")),
            form,
        };
        Ok(Self {
            endpoint,
            grant,
            held: tokio::sync::Mutex::default(),
        })
    }

    /// Returns an OAuth access token from the identity provider. It is renewed after half of its
    /// lifetime, so that a re-authentication gets a new one. While the provider fails, the cached
    /// token is used until it expires.
    pub async fn current(&self) -> Result<String, String> {
        self.token()
            .await
            .map(|token| token.value)
            .map_err(|error| error.sentence)
    }

    /// Returns the cached OAuth access token, first renewing it if that is due. If renewal fails,
    /// the old token is returned with a stale flag, or the error once that token has expired.
    pub(crate) async fn token(&self) -> Result<Token, TokenError> {
        let mut held = self.held.lock().await;
        if held.renews_ms <= now_ms() {
            let patience = if now_ms() < held.expires_ms {
                RENEWAL_PATIENCE
            } else {
                PATIENCE
            };
            match self.endpoint.token(&self.grant, patience).await {
                Ok(token) => {
                    let expires_ms = oauth::expiry(&token).unwrap_or(0);
                    let is_file = matches!(self.endpoint, Endpoint::File(_));
                    let renews_ms = if is_file {
                        0
                    } else {
                        now_ms().midpoint(expires_ms)
                    };
                    *held = CachedToken {
                        token: Some(token),
                        expires_ms,
                        renews_ms,
                        failure: None,
                    };
                }
                Err(mut error) => {
                    // Settings that have obtained a token before are correct, so any error is an
                    // outage.
                    error.is_final &= held.token.is_none();
                    if !error.is_final {
                        warn_once(&format!("No new token, trying again: {}", error.sentence));
                    }
                    held.failure = Some(error);
                    held.renews_ms = now_ms() + RETRY_PAUSE_MS;
                }
            }
        }

        match &held.failure {
            Some(error) if held.expires_ms <= now_ms() => Err(error.clone()),
            failure => Ok(Token {
                value: held.token.clone().unwrap_or_default(),
                is_stale: failure.is_some(),
            }),
        }
    }
}

/// Requests an OAuth token from `url`. The client id and secret go in the form-encoded body rather
/// than in a header, as Iceberg's catalogs expect.
pub async fn request_token(
    url: &str,
    tls: Option<Connector>,
    [id, secret, scope]: &[String; 3],
    patience: Duration,
) -> Result<String, String> {
    let [id, secret, scope] = [id, secret, scope].map(|text| form_encoded(text));
    let form = format!("{GRANT_TYPE}&client_id={id}&client_secret={secret}&scope={scope}");
    let endpoint = Endpoint::Http(url.parse().map_err(|error| format!("{url}: {error}"))?, tls);
    endpoint
        .token(
            &TokenRequest {
                authorization: None,
                form,
            },
            patience,
        )
        .await
        .map_err(|error| error.sentence)
}

/// Extracts the message from an OAuth or Iceberg error response. Returns it as `: message`, ready
/// to be appended to another error's text.
fn error_detail(body: &str) -> Option<String> {
    let json = serde_json::from_str::<Value>(body).ok()?;
    let sentence = json["error_description"]
        .as_str()
        .or_else(|| json.get("error")?["message"].as_str())?;
    Some(format!(
        ": {:.300}",
        sentence.replace(char::is_control, " ")
    ))
}

/// Encodes a value for `application/x-www-form-urlencoded`.
fn form_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tokens")
    }
}

/// The file or URL from which tokens or public keys are read.
#[derive(Debug)]
enum Endpoint {
    File(String),
    Http(Uri, Option<Connector>),
}

impl Endpoint {
    /// Builds an OAuth provider's endpoint from the URL in the setting `key`, which may be
    /// `https:`, `http:` or `file:`. As in Kafka, TLS is configured by the `ssl.*` options of the
    /// JAAS login `module`.
    fn new(keys: &Keys, key: &str, module: &Module) -> Result<Self, String> {
        let url = keys.get(key).unwrap_or_default();
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(
                path.strip_prefix("//").unwrap_or(path).to_owned(),
            ));
        }

        let mut tls = Keys::default();
        for (name, value) in module.prefixed("") {
            tls.set(name, value, "JAAS");
        }
        if module.prefixed("ssl.").next().is_none() {
            crate::tls::use_java_key_store(&mut tls);
        }

        match url.parse::<Uri>() {
            Ok(uri) if uri.scheme_str() == Some("https") => {
                Ok(Self::Http(uri, Some(Connector::new(&tls)?)))
            }
            Ok(uri) if uri.scheme_str() == Some("http") => Ok(Self::Http(uri, None)),
            _ => Err(keys.blame(key, "it begins with https://, http:// or file:")),
        }
    }

    /// Requests an access token from the identity provider, with `patience` as the timeout. If the
    /// endpoint is a file, reads the token from that file instead.
    async fn token(&self, grant: &TokenRequest, patience: Duration) -> Result<String, TokenError> {
        let answer = self.fetch(Some(grant), patience).await?;
        if let Self::File(path) = self {
            // A file is empty for a moment while it is replaced in place.
            let token = Some(answer.trim().to_owned()).filter(|token| !token.is_empty());
            return token
                .ok_or_else(|| TokenError::permanent(format!("{path}: it holds no token")));
        }

        let token = serde_json::from_str::<Value>(&answer)
            .ok()
            .and_then(|answer| Some(answer["access_token"].as_str()?.to_owned()));
        token.ok_or_else(|| {
            TokenError::permanent("the identity provider's answer has no access_token")
        })
    }

    /// Reads the text at this OAuth endpoint, which is a local file or a URL. A URL gets a POST of
    /// the token request `grant`, or a GET if that is `None`. `patience` is the HTTP timeout.
    async fn fetch(
        &self,
        grant: Option<&TokenRequest>,
        patience: Duration,
    ) -> Result<String, TokenError> {
        let (uri, tls) = match self {
            Self::File(path) => {
                return ottla_process::text::read(path)
                    .map_err(|error| TokenError::permanent(format!("{path}: {error}")));
            }
            Self::Http(uri, tls) => (uri, tls.clone()),
        };
        let failed = |cause: String, is_final| TokenError {
            sentence: format!("{uri}: {cause}"),
            is_final,
        };
        let request = Request::builder()
            .uri(uri)
            .header(ACCEPT, "application/json");
        let request = match grant {
            Some(TokenRequest {
                authorization,
                form,
            }) => authorization
                .iter()
                .fold(request, |request, login| {
                    request.header(AUTHORIZATION, login)
                })
                .method(Method::POST)
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Bytes::from(form.clone())),
            None => request.body(Bytes::new()),
        };

        let request = request.map_err(|error| failed(error.to_string(), true))?;
        // Requests are rare and come from any runtime, so no connection is kept.
        let response = tokio::time::timeout(
            patience,
            Client::external(tls).send(request, ANSWER_BYTES_MAX),
        )
        .await;
        let response = response.unwrap_or_else(|late| Err(late.into()));
        let response =
            response.map_err(|error| failed(error.to_string(), link::refusal(&error).is_some()))?;
        let body = String::from_utf8_lossy(response.body());

        match response.status() {
            status if status.is_success() => Ok(body.into_owned()),
            status => {
                let is_busy = matches!(
                    status,
                    StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS
                );
                Err(failed(
                    format!(
                        "{:?} {status}{}",
                        response.version(),
                        error_detail(&body).unwrap_or_default()
                    ),
                    !is_busy && !status.is_server_error(),
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_id_and_secret_are_encoded_on_request() {
        for (flag, expected) in [("false", "a:b:c+ d-e"), ("true", "a%3Ab:c%2B+d-e")] {
            let mut keys = Keys::default();
            keys.set(TOKEN_URL, "http://localhost/token", "f");
            keys.set("sasl.oauthbearer.client.credentials.client.id", "a:b", "f");
            keys.set(
                "sasl.oauthbearer.client.credentials.client.secret",
                "c+ d-e",
                "f",
            );
            keys.set(URLENCODE, flag, "f");

            let authorization = Tokens::new(&keys, &Module::default())
                .unwrap()
                .grant
                .authorization
                .unwrap();
            assert_eq!(
                authorization,
                format!("Basic {}", BASE64_STANDARD.encode(expected)),
                "{flag}"
            );
        }
    }

    #[test]
    fn a_scope_is_encoded_on_request() {
        for (flag, expected) in [("false", "a%20b:c"), ("true", "a%2520b%3Ac")] {
            let mut keys = Keys::default();
            keys.set(TOKEN_URL, "file:token", "f");
            keys.set("sasl.oauthbearer.scope", "a%20b:c", "f");
            keys.set(URLENCODE, flag, "f");
            let form = Tokens::new(&keys, &Module::default()).unwrap().grant.form;
            assert_eq!(
                form,
                format!("grant_type=client_credentials&scope={expected}")
            );
        }
    }

    /// A provider that gives these responses, one to a connection.
    fn provider(responses: Vec<String>) -> Tokens {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut keys = Keys::default();
        keys.set(
            TOKEN_URL,
            &format!("http://{}/token", listener.local_addr().unwrap()),
            "f",
        );
        keys.set("sasl.oauthbearer.client.credentials.client.id", "id", "f");
        keys.set(
            "sasl.oauthbearer.client.credentials.client.secret",
            "secret",
            "f",
        );

        std::thread::spawn(move || {
            for response in responses {
                let mut stream = listener.accept().unwrap().0;
                let mut request = Vec::new();
                while !request.ends_with(b"client_credentials") && !request.starts_with(b"GET") {
                    let mut chunk = [0; 1024];
                    let count = std::io::Read::read(&mut stream, &mut chunk).unwrap();
                    request.extend_from_slice(&chunk[..count]);
                }
                std::io::Write::write_all(&mut stream, response.as_bytes()).unwrap();
            }
        });
        Tokens::new(&keys, &Module::default()).unwrap()
    }

    fn token_response(token: &str) -> String {
        format!("HTTP/1.0 200 OK\r\n\r\n{{\"access_token\":\"{token}\"}}")
    }

    fn status_response(status: u16) -> String {
        format!("HTTP/1.1 {status} No\r\nContent-Length: 0\r\n\r\n")
    }

    /// Asks as if the time for a renewal had come.
    fn renewed(tokens: &Tokens) -> Result<(String, bool), bool> {
        links::wait(async {
            tokens.held.lock().await.renews_ms = 0;
            tokens
                .token()
                .await
                .map(|token| (token.value, token.is_stale))
                .map_err(|error| error.is_final)
        })
    }

    #[test]
    fn the_held_token_is_used_through_an_outage_until_it_expires() {
        let responses = [
            token_response("first"),
            status_response(503),
            status_response(404),
            token_response("next"),
        ];
        let tokens = provider(responses.into());
        assert_eq!(renewed(&tokens), Ok(("first".into(), false)));

        links::wait(tokens.held.lock()).expires_ms = i64::MAX;
        assert_eq!(renewed(&tokens), Ok(("first".into(), true)));
        links::wait(tokens.held.lock()).expires_ms = 0;
        assert_eq!(renewed(&tokens), Err(false));
        assert_eq!(renewed(&tokens), Ok(("next".into(), false)));
    }

    #[test]
    fn only_a_refused_grant_is_final_before_the_first_token() {
        let tokens = provider([503, 429, 401].map(status_response).into());
        assert_eq!(
            [(); 3].map(|()| renewed(&tokens)),
            [Err(false), Err(false), Err(true)]
        );
    }

    #[test]
    fn a_get_follows_a_redirect_and_reads_chunks() {
        let moved = "HTTP/1.1 302 Found\r\nLocation: /keys\r\nContent-Length: 0\r\n\r\n";
        let chunked =
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n";
        let tokens = provider(vec![moved.into(), chunked.into()]);
        assert_eq!(
            links::wait(tokens.endpoint.fetch(None, PATIENCE)).unwrap(),
            "{}"
        );
    }
}

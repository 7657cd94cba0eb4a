//! An identity provider of OAuth (KIP-768): its public keys for brokers, its tokens for clients.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Uri;
use ottla_auth::Keys;
use ottla_auth::jaas::Module;
use ottla_auth::oauth::{self, JWKS_URL, Signers};
use ottla_base::json::Json;
use ottla_client::network::Target;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::process::now_ms;
use crate::tls::Connector;
use crate::{link, links};

pub const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// A client's id, secret and scope are encoded before they are sent (RFC 6749, section 2.3.1).
const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";
const PATIENCE: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// Tokens with unknown keys have the provider asked no more often than this.
const PAUSE_MS: i64 = 10_000;

/// A JSON Web Key Set (RFC 7517) that is kept fresh.
#[derive(Debug)]
pub struct KeySet {
    endpoint: Endpoint,
    keys: RwLock<Vec<Json>>,
    refresh_ms: i64,
    asked_at: AtomicI64,
    /// A token has named a key that is not here, or the last fetch has failed.
    is_stale: AtomicBool,
}

impl KeySet {
    /// Fetches the keys, and waits for them.
    pub fn open(keys: &Keys, module: &Module) -> Result<Self, String> {
        let set = Self {
            endpoint: Endpoint::new(keys, JWKS_URL, module)?,
            keys: RwLock::default(),
            refresh_ms: keys.number("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?,
            asked_at: AtomicI64::new(0),
            is_stale: AtomicBool::new(false),
        };
        set.fetch().map_err(|sentence| keys.blame(JWKS_URL, sentence)).map(|()| set)
    }

    /// Fetches them again if that is due. The old ones stay if it fails.
    pub fn refresh(&self) -> Result<(), String> {
        let due_ms = match self.endpoint {
            Endpoint::File(_) => 0,
            _ if self.is_stale.load(Ordering::Relaxed) => PAUSE_MS.min(self.refresh_ms),
            _ => self.refresh_ms,
        };
        if now_ms() - self.asked_at.load(Ordering::Relaxed) < due_ms { Ok(()) } else { self.fetch() }
    }

    fn fetch(&self) -> Result<(), String> {
        self.asked_at.store(now_ms(), Ordering::Relaxed);
        self.is_stale.store(true, Ordering::Relaxed);
        let set = Json::parse(&links::wait(self.endpoint.ask("GET", "", ""))?);
        let Some(Json::List(keys)) = set.as_ref().and_then(|set| set.get("keys")) else {
            return Err("it is no JSON Web Key Set".to_owned());
        };
        self.keys.write().unwrap_or_else(PoisonError::into_inner).clone_from(keys);
        self.is_stale.store(false, Ordering::Relaxed);
        Ok(())
    }
}

impl Signers for KeySet {
    fn have_signed(&self, algorithm: &str, key_id: Option<&str>, text: &[u8], signature: &[u8]) -> bool {
        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        let mut named = keys.iter().filter(|key| key_id.is_none() || key.text("kid") == key_id).peekable();
        self.is_stale.fetch_or(named.peek().is_none(), Ordering::Relaxed);
        named.any(|key| verify(key, algorithm, text, signature).is_some())
    }
}

fn verify(key: &Json, algorithm: &str, text: &[u8], signed: &[u8]) -> Option<()> {
    if key.text("use").is_some_and(|it| it != "sig") || key.text("alg").is_some_and(|it| it != algorithm) {
        return None;
    }
    let bytes = |name| oauth::decode(key.text(name)?);
    let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
    let rsa =
        |how| RsaPublicKeyComponents { n: number("n")?, e: number("e")? }.verify(how, text, signed).ok();
    let curve = |how| {
        UnparsedPublicKey::new(how, [vec![4], bytes("x")?, bytes("y")?].concat()).verify(text, signed).ok()
    };
    match (key.text("kty")?, algorithm) {
        ("RSA", "RS256") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        ("RSA", "RS384") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        ("RSA", "RS512") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        ("RSA", "PS256") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        ("RSA", "PS384") => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        ("RSA", "PS512") => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        ("EC", "ES256") => curve(&signature::ECDSA_P256_SHA256_FIXED),
        ("EC", "ES384") => curve(&signature::ECDSA_P384_SHA384_FIXED),
        ("OKP", "EdDSA") => {
            UnparsedPublicKey::new(&signature::ED25519, bytes("x")?).verify(text, signed).ok()
        }
        _ => None,
    }
}

/// A client's tokens: from a file, or by the grant `client_credentials`.
pub struct Tokens {
    endpoint: Endpoint,
    headers: String,
    form: String,
    /// The last token, and until when it is used.
    held: tokio::sync::Mutex<(String, i64)>,
}

impl Tokens {
    pub fn new(keys: &Keys, module: &Module) -> Result<Self, String> {
        let endpoint = Endpoint::new(keys, TOKEN_URL, module)?;
        let given = |key, option| keys.get(&format!("sasl.oauthbearer.{key}")).or(module.option(option));
        let id = given("client.credentials.client.id", "clientId");
        let encodes = keys.get(URLENCODE).is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
        let written = |text: &str| if encodes { form_encoded(text) } else { text.to_owned() };
        let client = match (id, given("client.credentials.client.secret", "clientSecret"), &endpoint) {
            (Some(id), Some(secret), _) => {
                BASE64_STANDARD.encode(format!("{}:{}", written(id), written(secret)))
            }
            (_, _, Endpoint::File(_)) => String::new(),
            _ => {
                return Err(keys
                    .blame(TOKEN_URL, "it needs sasl.oauthbearer.client.credentials.client.id and .secret"));
            }
        };
        let mut form = "grant_type=client_credentials".to_owned();
        if let Some(scope) = given("scope", "scope") {
            form.push_str("&scope=");
            form.push_str(&written(scope.trim()));
        }
        let headers =
            format!("Authorization: Basic {client}\r\nContent-Type: application/x-www-form-urlencoded\r\n");
        Ok(Self { endpoint, headers, form, held: tokio::sync::Mutex::default() })
    }

    /// A token is used for half of its life, so that a renewed login has a new one.
    pub async fn current(&self) -> Result<String, String> {
        let mut held = self.held.lock().await;
        if held.1 <= now_ms() {
            let answer = self.endpoint.ask("POST", &self.headers, &self.form).await?;
            if let Endpoint::File(_) = self.endpoint {
                return Ok(answer.trim().to_owned());
            }
            let answer = Json::parse(&answer);
            let token = answer.as_ref().and_then(|answer| answer.text("access_token"));
            let token = token.ok_or("the identity provider's answer has no access_token")?;
            *held = (token.to_owned(), now_ms().midpoint(oauth::expiry(token).unwrap_or(0)));
        }
        Ok(held.0.clone())
    }
}

/// As `application/x-www-form-urlencoded` writes a value.
fn form_encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => encoded.push('+'),
            _ if byte.is_ascii_alphanumeric() || b"*-._".contains(&byte) => encoded.push(char::from(byte)),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tokens")
    }
}

#[derive(Debug)]
enum Endpoint {
    File(String),
    Http(Uri, Option<Connector>),
}

impl Endpoint {
    /// As in Kafka, the options `ssl.*` of the login module say whom to trust there.
    fn new(keys: &Keys, key: &str, module: &Module) -> Result<Self, String> {
        let url = keys.get(key).unwrap_or_default();
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).to_owned()));
        }
        let mut tls = Keys::default();
        module.prefixed("").for_each(|(name, value)| tls.set(name, value, "JAAS"));
        if module.prefixed("ssl.").next().is_none() {
            crate::tls::use_java_key_store(&mut tls);
        }
        match url.parse::<Uri>() {
            Ok(uri) if uri.scheme_str() == Some("https") => Ok(Self::Http(uri, Some(Connector::new(&tls)?))),
            Ok(uri) if uri.scheme_str() == Some("http") => Ok(Self::Http(uri, None)),
            _ => Err(keys.blame(key, "it begins with https://, http:// or file:")),
        }
    }

    async fn ask(&self, method: &str, headers: &str, body: &str) -> Result<String, String> {
        let (uri, tls) = match self {
            Self::File(path) => return crate::text::read(path).map_err(|error| format!("{path}: {error}")),
            Self::Http(uri, tls) => (uri, tls.as_ref()),
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).into();
        let target = Target { host, port: uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 }) };
        let request = format!(
            "{method} {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: ottla\r\nAccept: application/json\r\n\
             Connection: close\r\nContent-Length: {}\r\n{headers}\r\n{body}",
            uri.path_and_query().map_or("/", |path| path.as_str()),
            uri.authority().map_or("", |authority| authority.as_str()),
            body.len()
        );
        let exchange = async {
            let (mut transport, mut answer) = (link::transport(&target, tls).await?, Vec::new());
            transport.writer.write_all(request.as_bytes()).await?;
            transport.writer.flush().await?;
            (&mut transport.reader).take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
            body_of(&answer).unwrap_or(Err("its answer is not HTTP".to_owned())).map_err(io::Error::other)
        };
        let answer = tokio::time::timeout(PATIENCE, exchange).await.unwrap_or_else(|late| Err(late.into()));
        answer.map_err(|error| format!("{uri}: {error}"))
    }
}

/// The body of a whole answer, or its status line if that is not 200.
fn body_of(mut rest: &[u8]) -> Option<Result<String, String>> {
    fn line<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
        let end = rest.iter().position(|byte| *byte == b'\n')?;
        std::str::from_utf8(rest.split_off(..=end)?).ok().map(str::trim)
    }
    let status = line(&mut rest)?;
    if status.split(' ').nth(1) != Some("200") {
        return Some(Err(format!("{status:.80}")));
    }
    let mut is_chunked = false;
    while let Some((name, value)) = line(&mut rest)?.split_once(':') {
        is_chunked |= name.eq_ignore_ascii_case("transfer-encoding") && value.contains("chunked");
    }
    let mut body = if is_chunked { Vec::new() } else { rest.to_vec() };
    while is_chunked
        && let length @ 1.. = usize::from_str_radix(line(&mut rest)?.split(';').next()?, 16).ok()?
    {
        body.extend_from_slice(rest.split_off(..length)?);
        line(&mut rest)?;
    }
    String::from_utf8(body).ok().map(Ok)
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
            keys.set("sasl.oauthbearer.client.credentials.client.secret", "c+ d-e", "f");
            keys.set(URLENCODE, flag, "f");
            let headers = Tokens::new(&keys, &Module::default()).unwrap().headers;
            let line = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(expected));
            assert!(headers.starts_with(&line), "{flag}");
        }
    }

    #[test]
    fn a_scope_is_encoded_on_request() {
        for (flag, expected) in [("false", "a%20b:c"), ("true", "a%2520b%3Ac")] {
            let mut keys = Keys::default();
            keys.set(TOKEN_URL, "file:token", "f");
            keys.set("sasl.oauthbearer.scope", "a%20b:c", "f");
            keys.set(URLENCODE, flag, "f");
            let form = Tokens::new(&keys, &Module::default()).unwrap().form;
            assert_eq!(form, format!("grant_type=client_credentials&scope={expected}"));
        }
    }

    #[test]
    fn answers_come_whole_or_in_chunks() {
        let body = |answer: &str| body_of(answer.as_bytes());
        assert_eq!(body("HTTP/1.0 200 OK\r\nA: b\r\n\r\n{}"), Some(Ok("{}".into())));
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1;x\r\n}\r\n";
        assert_eq!(body(&format!("{chunked}0\r\n\r\n")), Some(Ok("{}".into())));
        assert_eq!(body(chunked), None);
        assert_eq!(body("HTTP/1.1 401 No\r\n\r\n"), Some(Err("HTTP/1.1 401 No".into())));
    }
}

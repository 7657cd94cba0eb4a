//! TLS as the keys `ssl.*` ask for it, with rustls on ring. Errors of settings are sentences that
//! name file, line and key.

mod certificate;
mod der;
mod offer;
mod passwords;
mod principals;
mod store;
mod trust;

use std::io;
use std::sync::Arc;

use ottla_auth::{Keys, User};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion};
use tokio::net::TcpStream;

use self::certificate::Certificate;
use self::der::{Der, SECOND, SEQUENCE};
use self::offer::Offer;
use self::principals::Rules;
use self::store::Store;
use self::trust::Trust;
use crate::transport::Transport;

/// Whether clients have to show a certificate.
pub const CLIENT_AUTH: &str = "ssl.client.auth";
const KEY_STORE: &str = "ssl.keystore.location";
const TRUST_STORE: &str = "ssl.truststore.location";
const VERSIONS: &str = "ssl.enabled.protocols";
const SUITES: &str = "ssl.cipher.suites";
/// Where systems keep the public authorities.
const SYSTEM_STORES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// The server's side.
#[derive(Debug)]
pub struct Acceptor {
    config: Arc<ServerConfig>,
    rules: Rules,
    /// `ssl.client.auth=required`
    pub needs_certificate: bool,
}

/// The client's side.
#[derive(Clone, Debug)]
pub struct Connector(Arc<ClientConfig>);

impl Acceptor {
    /// By the keys of a listener.
    pub fn new(keys: &Keys) -> Result<Self, String> {
        const RULES: &str = "ssl.principal.mapping.rules";
        let provider = provider(keys)?;
        let own = identity(keys, &provider)?;
        let own = own.ok_or_else(|| format!("TLS needs {KEY_STORE}: ottla certs DIR makes a key store"))?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder =
            builder.with_protocol_versions(&versions(keys)?).map_err(|error| keys.blame(SUITES, error))?;
        let client_auth = keys.get(CLIENT_AUTH).filter(|wish| *wish != "none");
        let needs_certificate = client_auth.is_some_and(|wish| wish != "requested");
        let builder = match client_auth {
            None => builder.with_no_client_auth(),
            Some(_) => {
                let trusted = trusted(keys)?
                    .ok_or_else(|| keys.blame(CLIENT_AUTH, format!("it needs {TRUST_STORE}")))?;
                builder.with_client_cert_verifier(Arc::new(Trust::new(trusted, &provider, needs_certificate)))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        // A resumed session would outlive its certificate, and Kafka's connections are long.
        (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        let rules = Rules::parse(keys.get(RULES).unwrap_or("DEFAULT")).map_err(|it| keys.blame(RULES, it))?;
        Ok(Self { config: Arc::new(config), rules, needs_certificate })
    }

    /// Shakes hands with a client: the connection, and the user that its certificate names.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<(Transport, Option<User>)> {
        let tls = ServerConnection::new(Arc::clone(&self.config)).map_err(io::Error::other)?;
        let transport = Transport::encrypted(stream, tls.into()).await?;
        let Some(certificate) = transport.peer_certificate() else { return Ok((transport, None)) };
        let subject = Certificate::parse(&certificate).and_then(|it| it.distinguished_name());
        let subject = subject.ok_or_else(|| io::Error::other("the certificate's subject cannot be read"))?;
        match self.rules.name(&subject) {
            Some(name) => Ok((transport, Some(User::named(&name)))),
            None => {
                Err(io::Error::other(format!("none of ssl.principal.mapping.rules applies to {subject:?}")))
            }
        }
    }
}

impl Connector {
    /// By the keys of a client, or of the listener that a node speaks to.
    pub fn new(keys: &Keys) -> Result<Self, String> {
        Self::with(keys, identity(keys, &*provider(keys)?)?)
    }

    /// The same, but it never shows a certificate.
    pub fn nameless(keys: &Keys) -> Result<Self, String> {
        Self::with(keys, None)
    }

    fn with(keys: &Keys, own: Option<CertifiedKey>) -> Result<Self, String> {
        let provider = provider(keys)?;
        let checks_host = keys.written("ssl.endpoint.identification.algorithm") != Some("");
        let trust = Trust::new(trusted(keys)?.unwrap_or_else(system_authorities), &provider, checks_host);
        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions(keys)?);
        let builder = builder.map_err(|error| keys.blame(SUITES, error))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(trust));
        Ok(Self(Arc::new(match own {
            Some(own) => builder.with_client_cert_resolver(Arc::new(Offer::new(own))),
            None => builder.with_no_client_auth(),
        })))
    }

    /// Shakes hands with the server that was asked for as `host`.
    pub async fn connect(&self, stream: TcpStream, host: &str) -> io::Result<Transport> {
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::clone(&self.0), host).map_err(io::Error::other)?;
        Transport::encrypted(stream, tls.into()).await
    }
}

/// Named everywhere: rustls's default panics where two providers are linked in.
fn provider(keys: &Keys) -> Result<Arc<CryptoProvider>, String> {
    keys.refuse_plugin("ssl.engine.factory.class")?;
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange; aws-lc takes minutes to build")]
    let (mut provider, wanted) = (rustls::crypto::ring::default_provider(), keys.list(SUITES));
    let name = |it: &rustls::SupportedCipherSuite| format!("{:?}", it.suite()).replace("TLS13_", "TLS_");
    let all: Vec<String> = provider.cipher_suites.iter().map(name).collect();
    provider.cipher_suites.retain(|suite| wanted.is_empty() || wanted.contains(&name(suite).as_str()));
    match provider.cipher_suites.is_empty() {
        true => Err(keys.blame(SUITES, format!("Ottla has only {}", all.join(", ")))),
        false => Ok(Arc::new(provider)),
    }
}

fn versions(keys: &Keys) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let wanted = keys.list(VERSIONS);
    let all = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let versions: Vec<_> =
        all.filter(|(name, _)| wanted.is_empty() || wanted.contains(name)).map(|it| it.1).collect();
    match versions.is_empty() {
        true => Err(keys.blame(VERSIONS, "Ottla has only TLSv1.2 and TLSv1.3")),
        false => Ok(versions),
    }
}

/// A store that is written into the keys `inline`, or else is in a file; and the key to blame.
fn store<'a>(keys: &Keys, inline: &[&'a str], location: &'a str) -> Result<Option<(Store, &'a str)>, String> {
    if let Some(key) = inline.iter().find(|key| keys.get(key).is_some()) {
        let text: String = inline.iter().filter_map(|key| keys.get(key)).collect();
        return Ok(Some((Store::parse(text.as_bytes(), None).map_err(|it| keys.blame(key, it))?, key)));
    }
    let Some(path) = keys.get(location) else { return Ok(None) };
    let file = std::fs::read(path).map_err(|error| keys.blame(location, format!("{path}: {error}")))?;
    let store = Store::parse(&file, keys.get(&location.replace("location", "password")));
    Ok(Some((store.map_err(|sentence| keys.blame(location, format!("{path}: {sentence}")))?, location)))
}

/// The private key with its chain of certificates.
fn identity(keys: &Keys, provider: &CryptoProvider) -> Result<Option<CertifiedKey>, String> {
    let inline = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
    let Some((store, place)) = store(keys, &inline, KEY_STORE)? else { return Ok(None) };
    let passwords =
        ["ssl.key.password", "ssl.keystore.password"].map(|key| keys.get(key).unwrap_or_default());
    let key = store.key(&passwords).map_err(|sentence| keys.blame(place, sentence))?;
    let all = store.certificates.iter().chain(&store.issuers);
    let all = all.filter_map(|bytes| Some((bytes, Certificate::parse(bytes)?)));
    let load = |key: Vec<u8>| provider.key_provider.load_private_key(PrivateKeyDer::try_from(key).ok()?).ok();
    let key = load(key.clone()).or_else(|| all.clone().find_map(|(_, it)| load(with_point(&key, &it)?)));
    let key = key.ok_or_else(|| {
        keys.blame(place, "the key is none of RSA with 2048 to 4096 bits, P-256, P-384 and Ed25519")
    })?;
    let own = all.clone().find(|(_, it)| key.public_key().is_some_and(|key| *key == *it.public_key));
    let own = own.ok_or_else(|| keys.blame(place, "no certificate belongs to the private key"))?;
    if u64::try_from(own.1.not_after).unwrap_or(0) < UnixTime::now().as_secs() {
        crate::process::warn_once(&keys.blame(place, "the certificate has expired"));
    }
    let chain = std::iter::successors(Some(own), |(_, last)| {
        all.clone().find(|(_, it)| it.subject == last.issuer && last.subject != last.issuer)
    });
    let chain = chain.take(all.clone().count()).map(|(bytes, _)| bytes.clone().into()).collect();
    Ok(Some(CertifiedKey::new(chain, key)))
}

/// Java writes an elliptic key without its public point, and ring wants both. This is the key with
/// the point of a certificate (RFC 5915); ring checks that they belong together.
fn with_point(key: &[u8], certificate: &Certificate<'_>) -> Option<Vec<u8>> {
    let (_, mut inner) = Der(key).take(SEQUENCE)?.all().nth(2)?;
    let mut inner = inner.take(SEQUENCE)?;
    let mut public = Der(certificate.public_key).take(SEQUENCE)?;
    let (_algorithm, point) = (public.whole()?, public.whole()?);
    der::short(SEQUENCE, &[inner.whole()?, inner.whole()?, &der::short(SECOND, point)?].concat())
}

fn trusted(keys: &Keys) -> Result<Option<Vec<Vec<u8>>>, String> {
    match store(keys, &["ssl.truststore.certificates"], TRUST_STORE)? {
        Some((store, place)) if store.certificates.is_empty() => {
            Err(keys.blame(place, "it holds no certificate"))
        }
        found => Ok(found.map(|(store, _)| store.certificates)),
    }
}

fn system_authorities() -> Vec<Vec<u8>> {
    let mut paths = std::env::var("SSL_CERT_FILE").into_iter().chain(SYSTEM_STORES.map(str::to_owned));
    paths
        .find_map(|path| Store::parse(&std::fs::read(path).ok()?, None).ok())
        .unwrap_or_default()
        .certificates
}

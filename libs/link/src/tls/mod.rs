//! TLS configured by the `ssl.*` keys, with rustls on ring. The error for a wrong setting names its
//! file, line and key.

mod any_server;
mod certificate;
mod der;
pub mod fuzz;
mod hash;
mod host;
mod identity;
#[cfg(feature = "rare-ciphers")]
mod key_exchange;
mod name;
mod passwords;
mod path;
mod principals;
mod private_key;
mod settings;
mod signature;
mod store;
mod trust;

use std::io;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_auth::{Keys, User};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion,
};
use tokio::net::TcpStream;

pub use self::any_server::{server_end_point, trust_any_server};
use self::certificate::Certificate;
use self::identity::Identities;
use self::principals::Rules;
pub use self::settings::java_trust_store_path;
pub use self::settings::save_authorities;
pub(crate) use self::settings::use_java_key_store;
pub(crate) use self::trust::in_words;
use self::trust::{Trust, with_cause};
use crate::transport::Transport;

/// The key that says whether clients have to present a certificate.
pub const CLIENT_AUTH: &str = "ssl.client.auth";
const KEY_STORE: &str = "ssl.keystore.location";
const VERSIONS: &str = "ssl.enabled.protocols";
const SUITES: &str = "ssl.cipher.suites";
const HAS_RARE_CIPHERS: bool = cfg!(feature = "rare-ciphers");
/// The text that follows a cipher's name in an error, if this program was built without it.
const NEEDS_RARE_CIPHERS: &str = "(it needs the Cargo feature `rare-ciphers`)";

/// The server side of TLS, which accepts handshakes on a listener.
#[derive(Debug)]
pub struct Acceptor {
    config: Arc<ServerConfig>,
    rules: Rules,
    /// `ssl.client.auth=required`
    pub needs_certificate: bool,
}

/// The client side of TLS, which starts handshakes with servers.
#[derive(Clone, Debug)]
pub struct Connector(pub(crate) Arc<ClientConfig>);

impl Acceptor {
    /// Creates an acceptor from the `ssl.*` keys of a listener.
    pub fn new(keys: &Keys) -> Result<Self, String> {
        const RULES: &str = "ssl.principal.mapping.rules";
        let provider = provider(keys)?;
        let own = settings::identities(keys, true)?;
        let own =
            own.ok_or_else(|| format!("TLS needs {KEY_STORE}: ottla certs DIR makes a key store"))?;
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder
            .with_protocol_versions(&versions(keys)?)
            .map_err(|error| keys.blame(SUITES, error))?;

        // Confluent's servers write this key as a flag.
        let is_off = |wish: &str| {
            ["none", "false"]
                .iter()
                .any(|off| wish.eq_ignore_ascii_case(off))
        };
        let client_auth = keys.get(CLIENT_AUTH).filter(|wish| !is_off(wish));
        let needs_certificate =
            client_auth.is_some_and(|wish| !wish.eq_ignore_ascii_case("requested"));
        let builder = match client_auth {
            None => builder.with_no_client_auth(),
            Some(_) => {
                let trust = Trust::new(settings::anchors(keys, true)?, needs_certificate);
                builder.with_client_cert_verifier(Arc::new(trust))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(own));

        // A resumed session would outlive its certificate, and Kafka's connections are long.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let rules = Rules::parse(keys.get(RULES).unwrap_or("DEFAULT"))
            .map_err(|error| keys.blame(RULES, error))?;
        Ok(Self {
            config: Arc::new(config),
            rules,
            needs_certificate,
        })
    }

    /// Offers these protocols by ALPN, the first one by preference.
    #[must_use]
    pub fn with_protocols(mut self, protocols: &[&str]) -> Self {
        Arc::make_mut(&mut self.config).alpn_protocols =
            protocols.iter().map(|name| (*name).into()).collect();
        self
    }

    /// Returns the rustls configuration, for a library that does its own handshakes.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config)
    }

    /// Does the handshake with a client. Returns the connection, and the user that the client's
    /// certificate names.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<(Transport, Option<User>)> {
        let tls = ServerConnection::new(Arc::clone(&self.config)).map_err(io::Error::other)?;
        let shaken = with_cause(Transport::encrypted(stream, tls.into()), io::Error::other).await;
        let transport = shaken.map_err(|error| {
            match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(cause) => io::Error::other(in_words(cause)),
                None => error,
            }
        })?;
        let Some(certificate) = transport.peer_certificate() else {
            return Ok((transport, None));
        };

        let subject =
            Certificate::parse(&certificate).map(|certificate| certificate.subject.written);
        let subject =
            subject.ok_or_else(|| io::Error::other("the certificate's subject cannot be read"))?;
        match self.rules.name(&subject) {
            Some(name) => Ok((transport, Some(User::named(&name)))),
            None => Err(io::Error::other(format!(
                "none of ssl.principal.mapping.rules applies to {subject:?}"
            ))),
        }
    }
}

impl Connector {
    /// Returns the rustls configuration, for a library that does its own handshakes.
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0)
    }

    /// Creates the client side of TLS from the `ssl.*` settings in `keys`. For a connection between
    /// nodes, pass the settings of the listener being connected to.
    pub fn new(keys: &Keys) -> Result<Self, String> {
        Self::with_identities(keys, settings::identities(keys, false)?.unwrap_or_default())
    }

    /// Creates a TLS connector that presents no client certificate, from the `ssl.*` settings.
    pub fn nameless(keys: &Keys) -> Result<Self, String> {
        Self::with_identities(keys, Identities::default())
    }

    /// Builds a connector from the `ssl.*` settings, with `own` as its client certificates.
    fn with_identities(keys: &Keys, own: Identities) -> Result<Self, String> {
        let provider = provider(keys)?;
        let checks_host = keys.written("ssl.endpoint.identification.algorithm") != Some("");
        let trust = Trust::new(settings::anchors(keys, false)?, checks_host);
        let builder =
            ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions(keys)?);
        let builder = builder.map_err(|error| keys.blame(SUITES, error))?;
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust));
        Ok(Self(Arc::new(
            builder.with_client_cert_resolver(Arc::new(own)),
        )))
    }

    /// Does the handshake with a server that is expected to be `host`.
    pub async fn connect(&self, stream: TcpStream, host: &str) -> io::Result<Transport> {
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::clone(&self.0), host).map_err(io::Error::other)?;
        let worded = |sentence| io::Error::other(rustls::Error::General(sentence));
        with_cause(Transport::encrypted(stream, tls.into()), worded).await
    }
}

/// Writes a key or a certificate as a block of PEM, such as one with the label `CERTIFICATE`.
pub fn pem(label: &str, der: &[u8]) -> String {
    let lines: String = der
        .chunks(48)
        .map(|line| BASE64_STANDARD.encode(line) + "\n")
        .collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// Builds the crypto provider with the configured cipher suites. It is always passed explicitly,
/// since rustls's default panics if two providers are linked in.
fn provider(keys: &Keys) -> Result<Arc<CryptoProvider>, String> {
    keys.refuse_plugin("ssl.engine.factory.class")?;
    #[allow(
        deprecated,
        reason = "ring lacks post-quantum key exchange; aws-lc takes minutes to build"
    )]
    let mut provider = rustls::crypto::ring::default_provider();
    #[cfg(feature = "rare-ciphers")]
    provider.kx_groups.push(&key_exchange::P521);

    let wanted = keys.list(SUITES);
    let name = |suite: &rustls::SupportedCipherSuite| {
        format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
    };
    let all: Vec<String> = provider.cipher_suites.iter().map(name).collect();
    provider
        .cipher_suites
        .retain(|suite| wanted.is_empty() || wanted.contains(&name(suite).as_str()));
    if provider.cipher_suites.is_empty() {
        return Err(keys.blame(SUITES, format!("Ottla has only {}", all.join(", "))));
    }
    Ok(Arc::new(provider))
}

/// Returns the TLS versions that the settings enable, by default 1.3 and 1.2. Fails if they enable
/// neither.
fn versions(keys: &Keys) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let wanted = keys.list(VERSIONS);
    let all = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let versions: Vec<_> = all
        .filter(|(name, _)| wanted.is_empty() || wanted.contains(name))
        .map(|entry| entry.1)
        .collect();
    if versions.is_empty() {
        Err(keys.blame(VERSIONS, "Ottla has only TLSv1.2 and TLSv1.3"))
    } else {
        Ok(versions)
    }
}

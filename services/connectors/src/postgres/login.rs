//! The start of a session: TLS by `sslmode`, the startup message, and then the password.

use std::sync::Arc;
use std::{fs, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_auth::Keys;
use ottla_connect_api::Context;
use postgres_protocol::message::frontend;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;

use super::authentication::authenticate;
use super::socket::Socket;
use crate::database::{
    Cause, ChannelBinding, DatabaseError, Result, Root, Security, Server, Tls, TlsMode,
};

/// The protocol's name in ALPN, without which PostgreSQL refuses a direct handshake.
const PROTOCOL: &[u8] = b"postgresql";

/// Connects to PostgreSQL, negotiates TLS and authenticates. `parameters` are added to the startup
/// message.
pub(super) fn log_in(
    server: &Server,
    host: &str,
    port: u16,
    parameters: &[(&str, &str)],
    context: &Context,
) -> Result<Socket> {
    let mut socket = Socket::connect(host, port, server.connect_timeout, context)?;
    encrypt(&mut socket, &server.security, host)?;

    let common = [
        ("user", server.user.as_str()),
        ("database", &server.database),
        ("client_encoding", "UTF8"),
        ("DateStyle", "ISO"),
        ("TimeZone", "UTC"),
        ("application_name", "Ottla Connect"),
    ];
    frontend::startup_message(common.iter().chain(parameters).copied(), &mut socket.output)?;
    authenticate(&mut socket, server)?;
    socket.deadline = None;
    Ok(socket)
}

/// Switches to TLS if both sides want it, and fails if the settings demand it in vain.
fn encrypt(socket: &mut Socket, security: &Security, host: &str) -> Result<()> {
    let tls = &security.tls;
    if tls.is_direct || tls.mode != TlsMode::Disable && socket.request_tls()? {
        let connection = tls_connection(tls, host);
        return socket.start_tls(connection.map_err(|why| DatabaseError::new(Cause::Other, why))?);
    }

    let message = match (tls.mode, security.channel_binding) {
        (TlsMode::Disable, ChannelBinding::Require) => {
            "channel_binding=require asks for TLS, which sslmode disables"
        }
        (TlsMode::Prefer, ChannelBinding::Require) => {
            "channel_binding=require asks for TLS, and the server has none"
        }
        (TlsMode::Disable | TlsMode::Prefer, _) => return Ok(()),
        _ => "sslmode asks for TLS, and the server has none",
    };
    Err(DatabaseError::new(Cause::Other, message))
}

/// Creates the TLS client state for a connection to the PostgreSQL server `host`, from settings
/// such as `sslmode` and `sslrootcert`.
fn tls_connection(tls: &Tls, host: &str) -> io::Result<ClientConnection> {
    let mut keys = Keys::default();
    match &tls.root {
        Some(Root::File(path)) => keys.set("ssl.truststore.location", path, "sslrootcert"),
        Some(Root::Pem(text)) => keys.set("ssl.truststore.certificates", text, "sslrootpem"),
        None => {}
    }
    if tls.mode != TlsMode::VerifyFull {
        keys.set("ssl.endpoint.identification.algorithm", "", "sslmode");
    }
    if let Some(version) = tls.only_version {
        keys.set("ssl.enabled.protocols", version.name(), "the TLS version");
    }
    if let Some(password) = &tls.key_password {
        keys.set("ssl.keystore.password", password, "sslpassword");
    }

    match (&tls.certificate, &tls.key) {
        (Some(certificate), Some(key)) => {
            let label = if tls.key_password.is_some() {
                "ENCRYPTED PRIVATE KEY"
            } else {
                "PRIVATE KEY"
            };
            keys.set("ssl.keystore.key", &read_as_pem(key, label)?, "sslkey");
            keys.set(
                "ssl.keystore.certificate.chain",
                &read_as_pem(certificate, "CERTIFICATE")?,
                "sslcert",
            );
        }
        (None, Some(store)) => keys.set("ssl.keystore.location", store, "sslkey"),
        (Some(_), None) => return Err(io::Error::other("sslcert needs sslkey")),
        (None, None) => {}
    }

    let mut config = ottla_link::tls::Connector::new(&keys)
        .map_err(io::Error::other)?
        .config();
    let settings = Arc::make_mut(&mut config);
    settings.enable_sni = !tls.hides_host;
    if tls.is_direct {
        settings.alpn_protocols = vec![PROTOCOL.to_vec()];
    }
    if !tls.verifies_postgres() {
        ottla_link::tls::trust_any_server(settings);
    }

    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    ClientConnection::new(config, name).map_err(io::Error::other)
}

/// Reads a key or certificate file as PEM text. A DER file is converted, with `label` in its
/// `BEGIN` and `END` lines. DER is accepted because PostgreSQL's Java driver requires it for keys.
fn read_as_pem(path: &str, label: &str) -> io::Result<String> {
    let bytes = fs::read(path).map_err(|error| io::Error::other(format!("{path}: {error}")))?;
    Ok(String::from_utf8(bytes).unwrap_or_else(|der| {
        format!(
            "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
            BASE64_STANDARD.encode(der.as_bytes())
        )
    }))
}

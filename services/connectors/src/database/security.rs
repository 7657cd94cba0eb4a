//! The demands on a database connection: its encryption, the checks of the server, and the ways in
//! which it may log in.
//!
//! Each parameter of a driver that demands security is either obeyed or refused.

mod mysql;
mod postgres;

use super::{Parameters, Refusal};

/// The parameters that name files, which a worker has to check before a connector reads them.
pub(crate) const FILES: [&str; 4] = ["sslrootcert", "serverSslCert", "sslcert", "sslkey"];
/// Ottla's own parameter with the trusted certificates, for a worker that lacks their file.
const ROOT_PEM: &str = "sslrootpem";
const MODE: [&str; 3] = ["sslmode", "ssl-mode", "ssl_mode"];
const NON_VALIDATING: &str = "org.postgresql.ssl.NonValidatingFactory";

/// Parameters of Java's drivers that change who is trusted, and their harmless values.
const UNSUPPORTED: &[(&str, &[&str])] = &[
    ("authenticationPluginClassName", &[]),
    ("clientCertificateKeyStoreUrl", &[]),
    ("credentialType", &[]),
    ("gssEncMode", &["disable", "allow", "prefer"]),
    ("keyStore", &[]),
    ("localSocket", &[]),
    ("socketFactory", &[]),
    (
        "sslfactory",
        &[NON_VALIDATING, "org.postgresql.ssl.LibPQFactory"],
    ),
    ("sslhostnameverifier", &[]),
    ("trustCertificateKeyStoreUrl", &[]),
    ("trustStore", &[]),
];

/// The demands on a database connection. It is not `Debug`, since it may hold a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Security {
    pub(crate) tls: Tls,
    pub(crate) channel_binding: ChannelBinding,
    /// The methods that `require_auth` rules out.
    pub(crate) refused_methods: Vec<AuthMethod>,
}

/// The TLS settings of a database connection. Its files are those of `sslrootcert`, `sslcert` and
/// `sslkey` in PostgreSQL's URLs.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Tls {
    pub(crate) mode: TlsMode,
    /// Without it, the system's authorities are trusted.
    pub(crate) root: Option<Root>,
    pub(crate) certificate: Option<String>,
    pub(crate) key: Option<String>,
    pub(crate) key_password: Option<String>,
    pub(crate) only_version: Option<TlsVersion>,
    /// The connection begins with the handshake, without asking the server first.
    pub(crate) is_direct: bool,
    /// The handshake does not name the host (SNI).
    pub(crate) hides_host: bool,
}

/// The certificates against which a server's is checked.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Root {
    File(String),
    /// The certificates themselves, as `sslrootpem` has them.
    Pem(String),
}

/// The use of TLS on a database connection, and how strictly the server is verified, as in
/// PostgreSQL's `sslmode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TlsMode {
    Disable,
    #[default]
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TlsVersion {
    V1_2,
    V1_3,
}

/// Whether a SCRAM login also proves that no other server stands between, as in PostgreSQL's
/// `channel_binding`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ChannelBinding {
    Disable,
    #[default]
    Prefer,
    Require,
}

/// A way in which PostgreSQL authenticates a client, of those that Ottla has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    /// The server asks for nothing, as with `trust` or a client's certificate.
    None,
    Password,
    Md5,
    Scram,
}

impl Tls {
    /// Reads the mode and the files, which all drivers have. `implied` is the mode if no parameter
    /// chooses one.
    fn parse(parameters: &Parameters, implied: TlsMode) -> Result<Self, Refusal> {
        parameters.refuse(UNSUPPORTED)?;
        let mode = match parameters.get_any(&MODE) {
            Some(name) => TlsMode::from_name(name).ok_or(Refusal::unknown_value("sslmode"))?,
            None => TlsMode::from_flags(parameters, implied),
        };

        let text = |name| parameters.text(name).map(str::to_owned);
        let root_file = text("sslrootcert").or_else(|| text("serverSslCert"));
        Ok(Self {
            mode,
            root: root_file
                .map(Root::File)
                .or_else(|| text(ROOT_PEM).map(Root::Pem)),
            certificate: text("sslcert"),
            key: text("sslkey"),
            key_password: text("sslpassword"),
            ..Self::default()
        })
    }
}

impl TlsMode {
    /// Parses a mode as the drivers of PostgreSQL, MySQL and MariaDB name it.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().replace('_', "-").as_str() {
            "disable" | "disabled" | "false" => Self::Disable,
            "allow" | "prefer" | "preferred" => Self::Prefer,
            "require" | "required" | "trust" => Self::Require,
            "verify-ca" => Self::VerifyCa,
            "verify-full" | "verify-identity" | "true" => Self::VerifyFull,
            _ => return None,
        })
    }

    /// Derives the mode from the flags that the drivers had before `sslmode`.
    fn from_flags(parameters: &Parameters, implied: Self) -> Self {
        let uses_tls = parameters.is_on("useSSL");
        let trusts_all = parameters.is("sslfactory", NON_VALIDATING)
            || parameters.is_on("trustServerCertificate");
        let names_root = uses_tls && parameters.get("serverSslCert").is_some();
        let demanded = if parameters.is_on("ssl") {
            Self::VerifyFull
        } else if parameters.is_on("verifyServerCertificate")
            || names_root && parameters.is_on("disableSslHostnameVerification")
        {
            Self::VerifyCa
        } else if names_root {
            Self::VerifyFull
        } else if parameters.is_on("requireSSL") || uses_tls && trusts_all {
            Self::Require
        } else {
            Self::Prefer
        };

        let mode = demanded.max(implied);
        if trusts_all {
            mode.min(Self::Require)
        } else {
            mode
        }
    }

    /// Returns the mode's name in PostgreSQL.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Disable => "disable",
            Self::Prefer => "prefer",
            Self::Require => "require",
            Self::VerifyCa => "verify-ca",
            Self::VerifyFull => "verify-full",
        }
    }
}

impl TlsVersion {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::V1_2 => "TLSv1.2",
            Self::V1_3 => "TLSv1.3",
        }
    }
}

impl AuthMethod {
    pub(crate) const ALL: [Self; 4] = [Self::None, Self::Password, Self::Md5, Self::Scram];

    /// Returns the method's name in `require_auth`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Password => "password",
            Self::Md5 => "md5",
            Self::Scram => "scram-sha-256",
        }
    }
}

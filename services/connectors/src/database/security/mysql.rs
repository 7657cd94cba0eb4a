//! The security parameters of MySQL's and MariaDB's Connector/J.

use super::{MODE, Security, Tls, TlsMode, TlsVersion};
use crate::database::{Parameters, Refusal};

/// Parameters that choose the way to the server or of the login.
const UNSUPPORTED: &[(&str, &[&str])] = &[
    ("disabledAuthenticationPlugins", &[]),
    ("restrictedAuth", &[]),
    ("socksProxyHost", &[]),
];
/// Parameters that restrict a handshake in ways that `mysql_async` does not offer.
const UNSUPPORTED_WITH_TLS: &[(&str, &[&str])] = &[
    ("enabledSslCipherSuites", &[]),
    ("fipsCompliantJsse", &["false", "no"]),
    ("keyManagerFactoryProvider", &[]),
    ("ssl-ca", &[]),
    ("ssl_ca", &[]),
    ("sslContextProvider", &[]),
    ("tlsCiphersuites", &[]),
    ("tlsSocketType", &[]),
    ("trustManagerFactoryProvider", &[]),
];
const VERSIONS: [&str; 3] = [
    "tlsVersions",
    "enabledTLSProtocols",
    "enabledSslProtocolSuites",
];

impl Security {
    /// Reads the parameters of a `jdbc:mysql:` URL.
    pub(crate) fn of_mysql(parameters: &Parameters) -> Result<Self, Refusal> {
        // Prisma's and PlanetScale's URLs demand a verified server in this way.
        let implied = if parameters.is("sslaccept", "strict") {
            TlsMode::VerifyFull
        } else {
            TlsMode::Prefer
        };
        Self::of_connector_j(parameters, implied)
    }

    /// Reads the parameters of a `jdbc:mariadb:` URL, in which `useSsl` is a demand and not a wish.
    pub(crate) fn of_mariadb(parameters: &Parameters) -> Result<Self, Refusal> {
        let implied = if !parameters.is_on("useSsl") {
            TlsMode::Prefer
        } else if parameters.is_on("disableSslHostnameVerification") {
            TlsMode::VerifyCa
        } else {
            TlsMode::VerifyFull
        };
        Self::of_connector_j(parameters, implied)
    }

    fn of_connector_j(parameters: &Parameters, implied: TlsMode) -> Result<Self, Refusal> {
        parameters.refuse(UNSUPPORTED)?;
        let mut tls = Tls::parse(parameters, implied)?;
        if parameters.is_off("useSSL") && parameters.get_any(&MODE).is_none() {
            tls.mode = TlsMode::Disable;
        }

        // Without TLS, `mysql_async` encrypts the password for any key that the server sends.
        let pin = if parameters.text("serverRsaPublicKeyFile").is_some() {
            Some("serverRsaPublicKeyFile")
        } else {
            Some("allowPublicKeyRetrieval").filter(|name| parameters.is_off(name))
        };
        match (pin, tls.mode) {
            (Some(name), TlsMode::Disable) => return Err(Refusal::new(name, "needs TLS")),
            (Some(_), TlsMode::Prefer) => tls.mode = TlsMode::Require,
            _ => {}
        }

        if tls.mode != TlsMode::Disable {
            check_handshake(&tls, parameters)?;
        }
        Ok(Self {
            tls,
            ..Self::default()
        })
    }
}

/// Refuses the demands on the TLS handshake that cannot be met.
fn check_handshake(tls: &Tls, parameters: &Parameters) -> Result<(), Refusal> {
    parameters.refuse(UNSUPPORTED_WITH_TLS)?;

    // TLS 1.2 and 1.3 are always offered, so only a list of 1.3 without 1.2 could be undercut.
    for name in VERSIONS {
        let list = parameters.get(name).unwrap_or_default();
        if list.contains(TlsVersion::V1_3.name()) && !list.contains(TlsVersion::V1_2.name()) {
            return Err(Refusal::new(name, "cannot rule out TLSv1.2"));
        }
    }

    let trusts_system = tls.mode >= TlsMode::VerifyCa && tls.root.is_none();
    if trusts_system && parameters.is_off("fallbackToSystemTrustStore") {
        return Err(Refusal::new(
            "fallbackToSystemTrustStore",
            "needs sslrootcert",
        ));
    }

    match (&tls.certificate, &tls.key) {
        (Some(_), None) => Err(Refusal::new("sslcert", "needs sslkey")),
        (None, Some(_)) => Err(Refusal::new("sslkey", "needs sslcert")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demand_is_obeyed_or_refused() {
        use TlsMode::{Disable, Prefer, Require, VerifyFull};
        for (query, expected) in [
            ("useSSL=true", Ok(Prefer)),
            ("requireSSL=yes", Ok(Require)),
            ("ssl-mode=REQUIRED", Ok(Require)),
            (
                "sslMode=VERIFY_IDENTITY&trustServerCertificate=true",
                Ok(VerifyFull),
            ),
            ("enabledTLSProtocols=TLSv1.2", Ok(Prefer)),
            ("tlsVersions=TLSv1.3", Err("tlsVersions")),
            ("useSSL=false&tlsVersions=TLSv1.3", Ok(Disable)),
            ("tlsCiphersuites=A", Err("tlsCiphersuites")),
            ("restrictedAuth=client_ed25519", Err("restrictedAuth")),
            ("allowPublicKeyRetrieval=false", Ok(Require)),
            (
                "useSSL=false&serverRSAPublicKeyFile=a",
                Err("serverRsaPublicKeyFile"),
            ),
            (
                "sslMode=VERIFY_CA&fallbackToSystemTrustStore=false",
                Err("fallbackToSystemTrustStore"),
            ),
            ("sslcert=a", Err("sslcert")),
        ] {
            let parsed = Security::of_mysql(&Parameters::from_query(query));
            let mode = parsed.map(|security| security.tls.mode);
            assert_eq!(mode.map_err(|why| why.parameter), expected, "{query}");
        }
    }

    #[test]
    fn use_ssl_is_a_demand_in_mariadb() {
        for (query, mode) in [
            ("useSsl=true", TlsMode::VerifyFull),
            (
                "useSsl=true&disableSslHostnameVerification=true",
                TlsMode::VerifyCa,
            ),
            ("useSsl=true&trustServerCertificate=true", TlsMode::Require),
        ] {
            let security = Security::of_mariadb(&Parameters::from_query(query)).expect(query);
            assert_eq!(security.tls.mode, mode, "{query}");
        }
    }
}

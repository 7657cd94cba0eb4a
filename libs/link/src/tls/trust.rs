//! rustls's verifiers of the peer's certificate, and the error messages of failed handshakes.

use std::cell::Cell;
use std::io;

use ottla_base::tree::IntoTree as _;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    AlertDescription, CertificateError, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, SignatureScheme,
};

use super::certificate::{Certificate, Role};
use super::host;
use super::path::{Anchors, Refusal};
use super::signature::{Algorithm, offered_schemes, scheme_parts};

/// Java reads no message of a handshake beyond 32 KiB.
const ISSUER_BYTES_MAX: usize = 30_000;
const SENT_MAX: usize = 32;

tokio::task_local! {
    /// The reason why the handshake refused the peer's certificate. A rustls error carries either a
    /// message or the variant that picks the right alert, and the peer needs the alert.
    static CAUSE: Cell<Option<String>>;
}

/// A verifier of server or client certificates against a trust store.
#[derive(Debug)]
pub(crate) struct Trust {
    anchors: Anchors,
    /// The issuer names that a server sends, by which a client chooses among its certificates.
    issuers: Vec<DistinguishedName>,
    /// Whether a server's certificate has to name its host, or a client has to present a
    /// certificate.
    is_strict: bool,
}

impl Trust {
    /// Creates a certificate verifier for a trust store. When verifying servers, `is_strict` turns
    /// on the host name check. When verifying clients, it makes a certificate mandatory.
    pub(crate) fn new(anchors: Anchors, is_strict: bool) -> Self {
        let names = anchors.certificates.iter().map(|trusted| {
            if trusted.is_authority() {
                &trusted.subject.der
            } else {
                &trusted.issuer.der
            }
        });
        let names = names.into_set().into_iter();
        let mut issuers: Vec<_> = names
            .map(|name| DistinguishedName::in_sequence(name))
            .collect();

        // The names do not fit in a handshake. A client that gets none presents the certificate it
        // has.
        if issuers
            .iter()
            .map(|name| name.as_ref().len() + 2)
            .sum::<usize>()
            > ISSUER_BYTES_MAX
        {
            issuers.clear();
        }

        Self {
            anchors,
            issuers,
            is_strict,
        }
    }

    /// Parses the peer's certificate `leaf`, and checks that it chains to the trust store at `now`.
    /// `sent` holds the other certificates that the peer sent.
    fn validate(
        &self,
        leaf: &[u8],
        sent: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<Certificate, Refusal> {
        let leaf = parse(leaf)?;
        let sent: Vec<_> = sent
            .iter()
            .take(SENT_MAX)
            .filter_map(|bytes| Certificate::parse(bytes))
            .collect();
        self.anchors.validate(
            &leaf,
            &sent,
            role,
            i64::try_from(now.as_secs()).unwrap_or(i64::MAX),
        )?;
        Ok(leaf)
    }
}

/// Awaits a TLS handshake, and gives a detailed error if the peer's certificate is refused.
/// `worded` builds that error from the reason for the refusal.
pub(crate) async fn with_cause<T>(
    handshake: impl Future<Output = io::Result<T>>,
    worded: fn(String) -> io::Error,
) -> io::Result<T> {
    let explained = async {
        handshake
            .await
            .map_err(|error| CAUSE.with(Cell::take).map_or(error, worded))
    };
    CAUSE.scope(Cell::new(None), explained).await
}

/// Explains a rustls error to the user, including its usual cause.
pub(crate) fn in_words(error: &Error) -> String {
    const WITHHELD: &str =
        "it has none, or none whose issuer is in the server's trust store, or only a DSA key";
    const NO_KEY_FITS: &str =
        "the client takes no key of the key store (Ed448 and RSA-PSS need TLS 1.3)";
    match error {
        // rustls has no variant for it. Only the text of the message depends on this.
        Error::General(sentence) if sentence == "incompatible signing key" => {
            NO_KEY_FITS.to_owned()
        }
        Error::General(sentence) => sentence.clone(),
        Error::NoCertificatesPresented => format!("the client sent no certificate: {WITHHELD}"),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            format!("{error}: this client sent no certificate: {WITHHELD}")
        }
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate,
        ) => format!(
            "{error}: the other side has refused this side's certificate, and its log says why"
        ),
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            NO_KEY_FITS.to_owned()
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            format!("the client has no cipher suite of this listener, or {NO_KEY_FITS}")
        }
        other => other.to_string(),
    }
}

/// Converts the reason for rejecting a peer's certificate to a rustls error. Also saves its
/// message, to be reported as the cause of the failed handshake.
pub(crate) fn refuse(Refusal { error, sentence }: Refusal) -> Error {
    _ = CAUSE.try_with(|cause| cause.set(Some(sentence)));
    error.into()
}

/// Parses a DER-encoded certificate, and refuses it if it is malformed.
fn parse(bytes: &[u8]) -> Result<Certificate, Refusal> {
    Certificate::parse(bytes).ok_or_else(|| "the certificate is malformed".to_owned().into())
}

/// Verifies the handshake's signature, which proves that the peer has its certificate's key.
pub(crate) fn check_handshake(
    text: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Refusal> {
    let certificate = parse(certificate)?;
    let key = certificate.usable_key()?;
    let algorithm = match scheme_parts(signed.scheme) {
        Some((.., Algorithm::Pkcs1(_))) if is_tls13 => None,
        // Before TLS 1.3 a scheme does not name a curve.
        Some((.., algorithm @ Algorithm::Ecdsa(_))) if !is_tls13 => Some(algorithm),
        _ => key.algorithm_of(signed.scheme),
    };

    if algorithm.is_some_and(|algorithm| key.has_signed(algorithm, text, signed.signature())) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(Refusal {
            error: CertificateError::BadSignature,
            sentence: format!(
                "the handshake is not signed ({:?}) by the key of {certificate}",
                signed.scheme
            ),
        })
    }
}

/// Defines the methods that the client and server verifiers share.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            text: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_handshake(text, certificate, signed, false).map_err(refuse)
        }

        fn verify_tls13_signature(
            &self,
            text: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_handshake(text, certificate, signed, true).map_err(refuse)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            offered_schemes()
        }
    };
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = self
            .validate(certificate, chain, Role::Server, now)
            .map_err(refuse)?;
        if self.is_strict {
            host::check(&certificate, host).map_err(|sentence| {
                refuse(Refusal {
                    error: CertificateError::NotValidForName,
                    sentence,
                })
            })?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ClientCertVerifier for Trust {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.validate(certificate, chain, Role::Client, now)
            .map_err(refuse)?;
        Ok(ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_strict
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    handshake_signatures!();
}

//! Whether the other side's certificate is trusted.
//!
//! rustls decides, but for three things that Java takes and the recipes for Kafka produce: a
//! certificate that is itself in the trust store, one of version 1 that an authority of the store
//! has signed, and a host that is named by the common name alone.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::certificate::Certificate;
use super::der::{Der, SEQUENCE};

/// A trust store at work.
#[derive(Debug)]
pub struct Trust {
    certificates: Vec<Vec<u8>>,
    authorities: Arc<RootCertStore>,
    /// `None` without any authority.
    of_clients: Option<Arc<dyn ClientCertVerifier>>,
    /// By these a client chooses among its certificates.
    issuers: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// A server's certificate has to name its host; a client has to show one.
    is_strict: bool,
}

impl Trust {
    pub fn new(certificates: Vec<Vec<u8>>, provider: &Arc<CryptoProvider>, is_strict: bool) -> Self {
        let (mut authorities, mut issuers) = (RootCertStore::empty(), Vec::new());
        for bytes in &certificates {
            let Some(certificate) = Certificate::parse(bytes) else { continue };
            let signs = certificate.is_authority() && authorities.add(bytes.as_slice().into()).is_ok();
            issuers.push(DistinguishedName::in_sequence(if signs {
                certificate.subject
            } else {
                certificate.issuer
            }));
        }
        let authorities = Arc::new(authorities);
        let of_clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&authorities), Arc::clone(provider));
        let algorithms = provider.signature_verification_algorithms;
        Self {
            certificates,
            authorities,
            of_clients: of_clients.build().ok(),
            issuers,
            algorithms,
            is_strict,
        }
    }

    /// Whether a certificate is trusted without a chain. An error is final.
    fn trusts_directly(&self, bytes: &[u8], now: UnixTime) -> Result<bool, Error> {
        let shown = parse(bytes)?;
        match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
            now if now < shown.not_before => return Err(CertificateError::NotValidYet.into()),
            now if now > shown.not_after => return Err(CertificateError::Expired.into()),
            _ if self.certificates.iter().any(|trusted| trusted == bytes) => return Ok(true),
            _ if !shown.is_version_1 => return Ok(false),
            _ => {}
        }
        let algorithms = self.algorithms.all.iter().copied();
        let algorithms = algorithms.filter(|it| it.signature_alg_id().as_ref() == shown.signature_algorithm);
        let is_issuer = |it: Certificate<'_>| {
            it.subject == shown.issuer
                && it.is_authority()
                && !it.constrains_names()
                && has_signed(&it, algorithms.clone(), shown.signed, shown.signature)
        };
        match self.certificates.iter().filter_map(|bytes| Certificate::parse(bytes)).any(is_issuer) {
            true => Ok(true),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }
}

fn parse(bytes: &[u8]) -> Result<Certificate<'_>, Error> {
    Certificate::parse(bytes).ok_or(CertificateError::BadEncoding.into())
}

fn has_signed(
    signer: &Certificate<'_>,
    mut algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    text: &[u8],
    signature: &[u8],
) -> bool {
    let key =
        Der(signer.public_key).take(SEQUENCE).and_then(|mut it| Some((it.take(SEQUENCE)?.0, it.bits()?)));
    key.is_some_and(|(kind, key)| {
        algorithms.any(|it| {
            it.public_key_alg_id().as_ref() == kind && it.verify_signature(key, text, signature).is_ok()
        })
    })
}

fn check_host(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    let shown = parse(certificate)?;
    if let (ServerName::DnsName(host), Some(name)) = (host, shown.host_by_common_name()) {
        let parent = host.as_ref().split_once('.').map(|(_, parent)| format!("*.{parent}"));
        if name.eq_ignore_ascii_case(host.as_ref()) || parent.is_some_and(|it| name.eq_ignore_ascii_case(&it))
        {
            return Ok(());
        }
    }
    match shown.is_version_1 {
        true => Err(CertificateError::NotValidForName.into()),
        false => verify_server_name(&ParsedCertificate::try_from(certificate)?, host),
    }
}

/// The proof that the other side has its certificate's key, which is the same in both directions.
/// It goes by the bare key, since rustls reads no certificate of version 1.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            text: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
            let algorithms = schemes.flat_map(|(_, algorithms)| algorithms.iter().copied());
            match has_signed(&parse(certificate)?, algorithms, text, signed.signature()) {
                true => Ok(HandshakeSignatureValid::assertion()),
                false => Err(CertificateError::BadSignature.into()),
            }
        }

        fn verify_tls13_signature(
            &self,
            text: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = parse(certificate)?.public_key.into();
            verify_tls13_signature_with_raw_key(text, &key, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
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
        if !self.trusts_directly(certificate, now)? {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.authorities,
                chain,
                now,
                self.algorithms.all,
            )?;
        }
        if self.is_strict {
            check_host(certificate, host)?;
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
        if self.trusts_directly(certificate, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        self.of_clients.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_client_cert(
            certificate,
            chain,
            now,
        )
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_strict
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    handshake_signatures!();
}

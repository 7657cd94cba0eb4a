//! Encryption without authentication, for the settings of other products that ask for it.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};

use super::certificate::Certificate;
use super::hash::Hash;
use super::signature::Algorithm;
use super::trust::{check_handshake, refuse};

/// Turns off every check of the server's certificate.
pub fn trust_any_server(config: &mut ClientConfig) {
    let verifier = AcceptAnyServer(config.crypto_provider().signature_verification_algorithms);
    config
        .dangerous()
        .set_certificate_verifier(Arc::new(verifier));
}

/// Returns the channel binding `tls-server-end-point` (RFC 5929) of a server's certificate, with
/// which a login proves that both sides see the same server.
///
/// Returns `None` if the certificate's signature names no hash, or if its key is unsupported, since
/// the handshake has then not proved that the server owns the certificate.
pub fn server_end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let hash = match with_usable_key(certificate)?.algorithm.ok()? {
        Algorithm::Pkcs1(hash) | Algorithm::Pss(hash, _) | Algorithm::Ecdsa(hash) => hash,
        Algorithm::Ed25519 | Algorithm::Ed448 => return None,
    };
    Some(match hash {
        Hash::Md5 | Hash::Sha1 => Hash::Sha256.digest(certificate),
        _ => hash.digest(certificate),
    })
}

/// A verifier that accepts any certificate.
#[derive(Debug)]
struct AcceptAnyServer(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        check_ownership(message, certificate, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        check_ownership(message, certificate, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

/// Checks that the server has its certificate's key, on which [`server_end_point`] relies. The old
/// keys of many servers are unsupported, and pass unchecked.
fn check_ownership(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    match with_usable_key(certificate) {
        Some(_) => check_handshake(message, certificate, signed, is_tls13).map_err(refuse),
        None => Ok(HandshakeSignatureValid::assertion()),
    }
}

fn with_usable_key(certificate: &[u8]) -> Option<Certificate> {
    Certificate::parse(certificate).filter(|parsed| parsed.key.is_ok())
}

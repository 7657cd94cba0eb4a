//! The signatures of requests between workers (KIP-507): an HMAC of the body by the session key.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hmac::{Hmac, Mac};
use sha2::{Sha256, Sha384, Sha512};
use subtle::ConstantTimeEq as _;

/// The HMAC algorithm with which requests between workers are signed (KIP-507).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Sha256,
    Sha384,
    Sha512,
}

impl Algorithm {
    /// Returns the signature algorithm's Java name, such as `HmacSHA256`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "HmacSHA256",
            Self::Sha384 => "HmacSHA384",
            Self::Sha512 => "HmacSHA512",
        }
    }

    /// Looks up a request signature algorithm by its Java name, such as `HmacSHA256`, ignoring
    /// case.
    pub(crate) fn by_name(name: &str) -> Option<Self> {
        [Self::Sha256, Self::Sha384, Self::Sha512]
            .into_iter()
            .find(|known| known.name().eq_ignore_ascii_case(name))
    }

    /// Returns the length of the key that Java generates for this algorithm.
    pub(crate) fn key_bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }

    /// Returns the HMAC of `body` in base64.
    pub(crate) fn sign(self, key: &[u8], body: &[u8]) -> String {
        fn sign<M: Mac + hmac::digest::KeyInit>(key: &[u8], body: &[u8]) -> String {
            let mac = M::new_from_slice(key).expect("an HMAC takes a key of any length");
            BASE64_STANDARD.encode(mac.chain_update(body).finalize().into_bytes())
        }
        match self {
            Self::Sha256 => sign::<Hmac<Sha256>>(key, body),
            Self::Sha384 => sign::<Hmac<Sha384>>(key, body),
            Self::Sha512 => sign::<Hmac<Sha512>>(key, body),
        }
    }

    /// Returns whether `signature` is the body's HMAC under `key`, comparing in constant time.
    pub(crate) fn verifies(self, key: &[u8], body: &[u8], signature: &str) -> bool {
        self.sign(key, body)
            .as_bytes()
            .ct_eq(signature.as_bytes())
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_that_of_rfc_4231() {
        let body = b"what do ya want for nothing?";
        let signature = "W9zBRr9gdU5qBCQmCJV1x1oAPwidJzmDnexYuWTsOEM=";
        assert!(Algorithm::Sha256.verifies(b"Jefe", body, signature));
        assert!(!Algorithm::Sha256.verifies(b"Jeff", body, signature));
    }
}

//! Private keys: their encodings, and signing a handshake with them.

use std::fmt;
use std::sync::Arc;

#[cfg(feature = "rare-ciphers")]
use p521::ecdsa::signature::Signer as _;
use ring::rand::SystemRandom;
use ring::signature::{
    self as fast, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaEncoding, RsaKeyPair,
};
use rsa::BoxedUint;
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};

use super::der::{Der, FIRST, INTEGER, OCTET_STRING, SECOND, SEQUENCE, without_leading_zeros};
use super::hash::{Hash, with_digest};
use super::signature::{Algorithm, KeyType, PublicKey, check_modulus, rsa_numbers};

const MALFORMED: &str = "malformed";

/// An RSA or elliptic curve private key for TLS, together with its public part.
pub(crate) struct PrivateKey {
    secret: Secret,
    /// The public part: the RSA modulus, or the curve point.
    public: Vec<u8>,
}

/// A TLS signing key, with one variant for each algorithm and the library that implements it.
enum Secret {
    Rsa(RsaKeyPair),
    /// An RSA key that ring refuses. It signs only with 2048, 3072 or 4096 bits, and with no small
    /// exponent.
    OtherRsa(rsa::PrivateKey),
    Ecdsa(EcdsaKeyPair),
    #[cfg(feature = "rare-ciphers")]
    P521(p521::ecdsa::SigningKey),
    Ed25519(Ed25519KeyPair),
    #[cfg(feature = "rare-ciphers")]
    Ed448(ed448_goldilocks::SigningKey),
}

/// A private key with its certificate's public key, whose type decides which TLS signature schemes
/// it can use.
#[derive(Debug)]
pub(crate) struct KeyPair(pub Arc<PrivateKey>, pub PublicKey);

/// A private key set up to sign a TLS handshake with one signature scheme.
#[derive(Debug)]
struct SchemeSigner(Arc<PrivateKey>, SignatureScheme, Algorithm);

impl PrivateKey {
    /// Parses a DER private key in PKCS #8, PKCS #1 or SEC 1 format. The error is a short
    /// description of the unusable key, such as `DSA`, for the caller to put after "the key is".
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let mut fields = Der(bytes).take(SEQUENCE).ok_or(MALFORMED)?;
        fields.take(INTEGER).ok_or(MALFORMED)?;
        let (key_type, inner) = match fields.0.first() {
            // OpenSSL's own form of DSA has five numbers, RSA eight.
            Some(&INTEGER) if fields.all().count() == 5 => return Err("DSA".to_owned()),
            Some(&INTEGER) => (KeyType::Rsa, bytes),
            Some(&OCTET_STRING) => {
                fields.any();
                (
                    KeyType::of_curve(fields.take(FIRST).ok_or(MALFORMED)?)?,
                    bytes,
                )
            }
            _ => {
                let (oid, parameters) = fields.identified().ok_or(MALFORMED)?;
                (
                    KeyType::parse(&oid, parameters)?,
                    fields.take(OCTET_STRING).ok_or(MALFORMED)?.0,
                )
            }
        };

        let key = match key_type {
            KeyType::Rsa | KeyType::RsaPss => return Self::rsa(inner),
            KeyType::P256 | KeyType::P384 | KeyType::P521 => Self::ecdsa(key_type, inner),
            KeyType::Ed25519 | KeyType::Ed448 => Self::edwards(key_type, inner),
        };
        key.ok_or_else(|| MALFORMED.to_owned())
    }

    /// Parses an RSA private key from PKCS #1 DER.
    fn rsa(bytes: &[u8]) -> Result<Self, String> {
        let mut fields = Der(bytes).take(SEQUENCE).ok_or(MALFORMED)?;
        let numbers: Vec<_> = std::iter::from_fn(|| fields.magnitude()).collect();
        let [_version, n, e, d, p, q, ..] = numbers[..] else {
            return Err(MALFORMED.to_owned());
        };
        check_modulus(n)?;

        let secret = RsaKeyPair::from_der(bytes).map(Secret::Rsa).or_else(|_| {
            let [n, e, d, p, q] = [n, e, d, p, q].map(BoxedUint::from_be_slice_vartime);
            rsa::PrivateKey::from_components(n, e, d, vec![p, q]).map(Secret::OtherRsa)
        });
        let secret = secret.map_err(|error| format!("RSA that cannot sign ({error})"))?;
        Ok(Self {
            secret,
            public: n.to_vec(),
        })
    }

    /// Parses a DER-encoded ECDSA private key. To accept keys written by Java, it derives a missing
    /// public point, and tolerates any number of leading zeros in the scalar.
    fn ecdsa(key_type: KeyType, bytes: &[u8]) -> Option<Self> {
        let fields = Der(bytes).take(SEQUENCE)?;
        let scalar = without_leading_zeros(fields.all().nth(1)?.1.0);
        let padded =
            |bytes: usize| Some([&vec![0; bytes.checked_sub(scalar.len())?], scalar].concat());
        macro_rules! point {
            ($curve:ident, $scalar:expr) => {
                $curve::ecdsa::SigningKey::from_slice($scalar)
                    .ok()?
                    .verifying_key()
                    .to_sec1_point(false)
                    .as_bytes()
                    .to_vec()
            };
        }

        let (how, scalar) = match key_type {
            KeyType::P256 => (&fast::ECDSA_P256_SHA256_ASN1_SIGNING, padded(32)?),
            KeyType::P384 => (&fast::ECDSA_P384_SHA384_ASN1_SIGNING, padded(48)?),
            #[cfg(feature = "rare-ciphers")]
            KeyType::P521 => {
                let scalar = padded(66)?;
                let key = p521::ecdsa::SigningKey::from_slice(&scalar).ok()?;
                return Some(Self {
                    secret: Secret::P521(key),
                    public: point!(p521, &scalar),
                });
            }
            _ => return None,
        };

        let given = fields
            .all()
            .find(|(tag, _)| *tag == SECOND)
            .and_then(|(_, mut point)| point.bits());
        let public = match given {
            Some(point @ [4, ..]) => point.to_vec(),
            _ if key_type == KeyType::P256 => point!(p256, &scalar),
            _ => point!(p384, &scalar),
        };

        // ring checks that the two belong together.
        let pair = EcdsaKeyPair::from_private_key_and_public_key(
            how,
            &scalar,
            &public,
            &SystemRandom::new(),
        );
        Some(Self {
            secret: Secret::Ecdsa(pair.ok()?),
            public,
        })
    }

    /// Parses an Ed25519 or Ed448 key. Returns `None` if it is malformed or its type is
    /// unsupported.
    fn edwards(key_type: KeyType, bytes: &[u8]) -> Option<Self> {
        let seed = Der(bytes).take(OCTET_STRING)?.0;
        match key_type {
            KeyType::Ed25519 => {
                let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
                Some(Self {
                    public: pair.public_key().as_ref().to_vec(),
                    secret: Secret::Ed25519(pair),
                })
            }
            #[cfg(feature = "rare-ciphers")]
            KeyType::Ed448 => {
                let key = ed448_goldilocks::SigningKey::try_from(seed).ok()?;
                Some(Self {
                    public: key.verifying_key().to_bytes().to_vec(),
                    secret: Secret::Ed448(key),
                })
            }
            _ => None,
        }
    }

    /// Returns whether this private key and the public `key` are a pair.
    pub(crate) fn belongs_to(&self, key: &PublicKey) -> bool {
        match key.key_type {
            KeyType::Rsa | KeyType::RsaPss => {
                rsa_numbers(&key.bytes).is_some_and(|(n, _)| n == self.public)
            }
            _ => key.bytes == self.public,
        }
    }

    /// Signs `text` with this key. Returns `None` if signing fails, for example because `algorithm`
    /// does not suit an RSA key.
    fn sign(&self, algorithm: Algorithm, text: &[u8]) -> Option<Vec<u8>> {
        match (&self.secret, algorithm) {
            (Secret::Rsa(pair), _) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(
                    rsa_encoding(algorithm)?,
                    &SystemRandom::new(),
                    text,
                    &mut signature,
                )
                .ok()?;
                Some(signature)
            }
            (Secret::OtherRsa(key), Algorithm::Pss(hash, _)) => {
                with_digest!(hash, D => key.pss_sign::<D>(text)).ok()
            }
            (Secret::OtherRsa(key), Algorithm::Pkcs1(hash)) => {
                with_digest!(hash, D => key.pkcs1v15_sign::<D>(text)).ok()
            }
            (Secret::OtherRsa(_), _) => None,
            (Secret::Ecdsa(pair), _) => Some(
                pair.sign(&SystemRandom::new(), text)
                    .ok()?
                    .as_ref()
                    .to_vec(),
            ),
            #[cfg(feature = "rare-ciphers")]
            (Secret::P521(key), _) => {
                let signature: p521::ecdsa::Signature = key.try_sign(text).ok()?;
                Some(signature.to_der().as_bytes().to_vec())
            }
            (Secret::Ed25519(pair), _) => Some(pair.sign(text).as_ref().to_vec()),
            #[cfg(feature = "rare-ciphers")]
            (Secret::Ed448(key), _) => Some(key.sign_raw(text).to_bytes().to_vec()),
        }
    }
}

/// Returns the RSA padding and hash with which to sign by `algorithm`. Returns `None` unless it is
/// PKCS #1 or PSS with SHA-256, SHA-384 or SHA-512.
fn rsa_encoding(algorithm: Algorithm) -> Option<&'static dyn RsaEncoding> {
    Some(match algorithm {
        Algorithm::Pkcs1(Hash::Sha256) => &fast::RSA_PKCS1_SHA256,
        Algorithm::Pkcs1(Hash::Sha384) => &fast::RSA_PKCS1_SHA384,
        Algorithm::Pkcs1(Hash::Sha512) => &fast::RSA_PKCS1_SHA512,
        Algorithm::Pss(Hash::Sha256, _) => &fast::RSA_PSS_SHA256,
        Algorithm::Pss(Hash::Sha384, _) => &fast::RSA_PSS_SHA384,
        Algorithm::Pss(Hash::Sha512, _) => &fast::RSA_PSS_SHA512,
        _ => return None,
    })
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey")
    }
}

impl SigningKey for KeyPair {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let (scheme, algorithm) = offered
            .iter()
            .find_map(|&scheme| Some((scheme, self.1.algorithm_of(scheme)?)))?;
        Some(Box::new(SchemeSigner(
            Arc::clone(&self.0),
            scheme,
            algorithm,
        )))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.1.key_type {
            KeyType::Rsa | KeyType::RsaPss => SignatureAlgorithm::RSA,
            KeyType::P256 | KeyType::P384 | KeyType::P521 => SignatureAlgorithm::ECDSA,
            KeyType::Ed25519 => SignatureAlgorithm::ED25519,
            KeyType::Ed448 => SignatureAlgorithm::ED448,
        }
    }
}

impl Signer for SchemeSigner {
    fn sign(&self, text: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        self.0
            .sign(self.2, text)
            .ok_or_else(|| rustls::Error::General("the private key cannot sign".into()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}

//! Public keys, and the signatures that they verify in certificates and handshakes.
//!
//! ring verifies the usual ones, being faster; RustCrypto's crates verify the rest. An error
//! continues a sentence that begins "its key is" or "it is signed with".

use std::ops::RangeInclusive;

use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::signature::{self as fast, UnparsedPublicKey, VerificationAlgorithm};
use rsa::{BoxedUint, Pkcs1v15Sign, Pss};
use rustls::SignatureScheme;

use super::der::{Der, FIRST, SECOND, SEQUENCE};
use super::hash::{Hash, with_digest};
use super::{HAS_RARE_CIPHERS, NEEDS_RARE_CIPHERS};

const RSA_BITS: RangeInclusive<usize> = 2048..=16384;
/// The error for an unnamed curve, which is the only fault that converting the key can fix.
pub(crate) const UNNAMED_CURVE: &str = "on a curve that is spelled out instead of named";
const PSS: &str = "1.2.840.113549.1.1.10";
/// `[2] EXPLICIT`
const SALT_LENGTH: u8 = 0xa2;

/// The schemes of handshakes, in Java's order.
const SCHEMES: [(u16, KeyType, Algorithm); 14] = [
    (0x0403, KeyType::P256, Algorithm::Ecdsa(Hash::Sha256)),
    (0x0503, KeyType::P384, Algorithm::Ecdsa(Hash::Sha384)),
    (0x0603, KeyType::P521, Algorithm::Ecdsa(Hash::Sha512)),
    (0x0807, KeyType::Ed25519, Algorithm::Ed25519),
    (0x0808, KeyType::Ed448, Algorithm::Ed448),
    (0x0804, KeyType::Rsa, Algorithm::Pss(Hash::Sha256, 32)),
    (0x0805, KeyType::Rsa, Algorithm::Pss(Hash::Sha384, 48)),
    (0x0806, KeyType::Rsa, Algorithm::Pss(Hash::Sha512, 64)),
    (0x0809, KeyType::RsaPss, Algorithm::Pss(Hash::Sha256, 32)),
    (0x080a, KeyType::RsaPss, Algorithm::Pss(Hash::Sha384, 48)),
    (0x080b, KeyType::RsaPss, Algorithm::Pss(Hash::Sha512, 64)),
    (0x0401, KeyType::Rsa, Algorithm::Pkcs1(Hash::Sha256)),
    (0x0501, KeyType::Rsa, Algorithm::Pkcs1(Hash::Sha384)),
    (0x0601, KeyType::Rsa, Algorithm::Pkcs1(Hash::Sha512)),
];

/// A certificate's public key, checked to be of a supported type and strong enough.
#[derive(Clone, Debug)]
pub(crate) struct PublicKey {
    pub key_type: KeyType,
    /// A key for RSA-PSS may be bound to one hash.
    only_hash: Option<Hash>,
    /// An `RSAPublicKey`, or a point.
    pub bytes: Vec<u8>,
}

/// The algorithm of a signature key, including its elliptic curve if it has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyType {
    Rsa,
    RsaPss,
    P256,
    P384,
    P521,
    Ed25519,
    Ed448,
}

/// A digital signature algorithm, with its hash function where there is a choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Pkcs1(Hash),
    /// RSA-PSS, with the salt's length in bytes.
    Pss(Hash, u16),
    Ecdsa(Hash),
    Ed25519,
    Ed448,
}

impl PublicKey {
    /// Parses a key from the parts of a `SubjectPublicKeyInfo`.
    pub(crate) fn parse(oid: &str, parameters: Der<'_>, bytes: &[u8]) -> Result<Self, String> {
        let key_type = KeyType::parse(oid, parameters)?;
        let mut only_hash = None;
        if key_type == KeyType::RsaPss && parameters.0.first() == Some(&SEQUENCE) {
            only_hash = pss_parameters(parameters).map(|(hash, ..)| hash);
        }

        match key_type {
            KeyType::Rsa | KeyType::RsaPss => {
                check_modulus(rsa_numbers(bytes).ok_or("malformed")?.0)?;
            }
            KeyType::P256 | KeyType::P384 | KeyType::P521 if bytes.first() != Some(&4) => {
                return Err("a compressed point".to_owned());
            }
            _ => {}
        }

        Ok(Self {
            key_type,
            only_hash,
            bytes: bytes.to_vec(),
        })
    }

    /// Returns the algorithm that this key uses for a TLS signature scheme, if it supports the
    /// scheme.
    pub(crate) fn algorithm_of(&self, scheme: SignatureScheme) -> Option<Algorithm> {
        let (_, key_type, algorithm) = scheme_parts(scheme)?;
        (key_type == self.key_type && self.permits(algorithm)).then_some(algorithm)
    }

    /// Verifies `signature` over `text` with this key. Returns `false` if it is invalid, or the key
    /// does not permit `algorithm`.
    pub(crate) fn has_signed(&self, algorithm: Algorithm, text: &[u8], signature: &[u8]) -> bool {
        self.permits(algorithm)
            && match self.ring_verifier(algorithm) {
                Some(how) => UnparsedPublicKey::new(how, &self.bytes)
                    .verify(text, signature)
                    .is_ok(),
                None => self.verify(algorithm, text, signature).is_some(),
            }
    }

    /// Tells whether this key can verify signatures made with `algorithm`. The key's type must
    /// match, and so must the hash function if an RSA-PSS key is restricted to one.
    fn permits(&self, algorithm: Algorithm) -> bool {
        match (self.key_type, algorithm) {
            (KeyType::RsaPss, Algorithm::Pss(hash, _)) => {
                self.only_hash.is_none_or(|only| only == hash)
            }
            (KeyType::Rsa, Algorithm::Pkcs1(_) | Algorithm::Pss(..))
            | (KeyType::P256 | KeyType::P384 | KeyType::P521, Algorithm::Ecdsa(_))
            | (KeyType::Ed25519, Algorithm::Ed25519)
            | (KeyType::Ed448, Algorithm::Ed448) => true,
            _ => false,
        }
    }

    /// Returns ring's verifier for this key and algorithm, or `None` if ring has none.
    fn ring_verifier(&self, algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
        Some(match (self.key_type, algorithm) {
            (KeyType::P256, Algorithm::Ecdsa(Hash::Sha256)) => &fast::ECDSA_P256_SHA256_ASN1,
            (KeyType::P256, Algorithm::Ecdsa(Hash::Sha384)) => &fast::ECDSA_P256_SHA384_ASN1,
            (KeyType::P384, Algorithm::Ecdsa(Hash::Sha256)) => &fast::ECDSA_P384_SHA256_ASN1,
            (KeyType::P384, Algorithm::Ecdsa(Hash::Sha384)) => &fast::ECDSA_P384_SHA384_ASN1,
            (_, Algorithm::Ed25519) => &fast::ED25519,
            _ if rsa_numbers(&self.bytes)?.0.len() * 8 > 8192 => return None,
            (_, Algorithm::Pkcs1(Hash::Sha256)) => &fast::RSA_PKCS1_2048_8192_SHA256,
            (_, Algorithm::Pkcs1(Hash::Sha384)) => &fast::RSA_PKCS1_2048_8192_SHA384,
            (_, Algorithm::Pkcs1(Hash::Sha512)) => &fast::RSA_PKCS1_2048_8192_SHA512,
            (_, Algorithm::Pss(Hash::Sha256, 32)) => &fast::RSA_PSS_2048_8192_SHA256,
            (_, Algorithm::Pss(Hash::Sha384, 48)) => &fast::RSA_PSS_2048_8192_SHA384,
            (_, Algorithm::Pss(Hash::Sha512, 64)) => &fast::RSA_PSS_2048_8192_SHA512,
            _ => return None,
        })
    }

    /// Verifies the signature of `text` with the RustCrypto crates. Returns `Some(())` if it is
    /// valid, and `None` if it is invalid or the algorithm is unsupported.
    fn verify(&self, algorithm: Algorithm, text: &[u8], signature: &[u8]) -> Option<()> {
        macro_rules! ecdsa {
            ($curve:ident, $hash:expr) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(&self.bytes)
                    .ok()?
                    .verify_prehash(
                        &$hash.digest(text),
                        &$curve::ecdsa::Signature::from_der(signature).ok()?,
                    )
                    .ok()
            };
        }

        match (self.key_type, algorithm) {
            (KeyType::P256, Algorithm::Ecdsa(hash)) => ecdsa!(p256, hash),
            (KeyType::P384, Algorithm::Ecdsa(hash)) => ecdsa!(p384, hash),
            #[cfg(feature = "rare-ciphers")]
            (KeyType::P521, Algorithm::Ecdsa(hash)) => ecdsa!(p521, hash),
            (_, Algorithm::Pkcs1(hash)) => {
                let padding = with_digest!(hash, D => Pkcs1v15Sign::new::<D>());
                self.rsa()?
                    .verify(padding, &hash.digest(text), signature)
                    .ok()
            }
            (_, Algorithm::Pss(hash, salt)) => {
                let key = self.rsa()?;
                let digest = hash.digest(text);
                with_digest!(hash, D => key.verify(Pss::<D>::new_with_salt(salt.into()), &digest, signature))
                    .ok()
            }
            #[cfg(feature = "rare-ciphers")]
            (_, Algorithm::Ed448) => {
                let key = ed448_goldilocks::VerifyingKey::from_bytes(
                    self.bytes.as_slice().try_into().ok()?,
                );
                key.ok()?.verify_raw(&signature.try_into().ok()?, text).ok()
            }
            _ => None,
        }
    }

    /// Converts the key to the `rsa` crate's type; `None` if it is not a valid RSA key.
    fn rsa(&self) -> Option<rsa::PublicKey> {
        let (modulus, exponent) = rsa_numbers(&self.bytes)?;
        let [modulus, exponent] = [modulus, exponent].map(BoxedUint::from_be_slice_vartime);
        rsa::PublicKey::new_with_size_limits(modulus, exponent, 0..=*RSA_BITS.end()).ok()
    }
}

impl KeyType {
    /// Reads the type from the `AlgorithmIdentifier` of a public or private key.
    pub(crate) fn parse(oid: &str, parameters: Der<'_>) -> Result<Self, String> {
        match oid {
            "1.2.840.113549.1.1.1" => Ok(Self::Rsa),
            PSS => Ok(Self::RsaPss),
            "1.2.840.10045.2.1" => Self::of_curve(parameters),
            "1.3.101.112" => Ok(Self::Ed25519),
            "1.3.101.113" if HAS_RARE_CIPHERS => Ok(Self::Ed448),
            "1.3.101.113" => Err(format!("Ed448 {NEEDS_RARE_CIPHERS}")),
            "1.2.840.10040.4.1" => Err("DSA".to_owned()),
            "1.3.101.110" | "1.3.101.111" => Err("X25519 or X448, which cannot sign".to_owned()),
            other => Err(format!("of the unknown type {other}")),
        }
    }

    /// Returns the key type for the elliptic curve named in a key's DER parameters. Fails if the
    /// curve is unnamed or unsupported.
    pub(crate) fn of_curve(mut parameters: Der<'_>) -> Result<Self, String> {
        let oid = parameters.oid().ok_or(UNNAMED_CURVE)?;
        let name = match oid.as_str() {
            "1.2.840.10045.3.1.7" => return Ok(Self::P256),
            "1.3.132.0.34" => return Ok(Self::P384),
            "1.3.132.0.35" if HAS_RARE_CIPHERS => return Ok(Self::P521),
            "1.3.132.0.35" => &format!("P-521 {NEEDS_RARE_CIPHERS}"),
            "1.2.840.10045.3.1.1" => "P-192",
            "1.3.132.0.33" => "P-224",
            "1.3.132.0.10" => "secp256k1",
            other if other.starts_with("1.3.36.3.3.2.8.") => "brainpool",
            other => other,
        };
        Err(format!("on the curve {name}"))
    }
}

impl Algorithm {
    /// Reads the `AlgorithmIdentifier` of a certificate's signature. Weak algorithms are not
    /// refused here.
    pub(crate) fn parse(oid: &str, parameters: Der<'_>) -> Result<Self, String> {
        Ok(match oid {
            "1.2.840.113549.1.1.4" => Self::Pkcs1(Hash::Md5),
            "1.2.840.113549.1.1.5" | "1.3.14.3.2.29" => Self::Pkcs1(Hash::Sha1),
            "1.2.840.113549.1.1.14" => Self::Pkcs1(Hash::Sha224),
            "1.2.840.113549.1.1.11" => Self::Pkcs1(Hash::Sha256),
            "1.2.840.113549.1.1.12" => Self::Pkcs1(Hash::Sha384),
            "1.2.840.113549.1.1.13" => Self::Pkcs1(Hash::Sha512),
            "1.2.840.113549.1.1.15" => Self::Pkcs1(Hash::Sha512_224),
            "1.2.840.113549.1.1.16" => Self::Pkcs1(Hash::Sha512_256),
            "2.16.840.1.101.3.4.3.13" => Self::Pkcs1(Hash::Sha3_224),
            "2.16.840.1.101.3.4.3.14" => Self::Pkcs1(Hash::Sha3_256),
            "2.16.840.1.101.3.4.3.15" => Self::Pkcs1(Hash::Sha3_384),
            "2.16.840.1.101.3.4.3.16" => Self::Pkcs1(Hash::Sha3_512),
            "1.2.840.10045.4.1" => Self::Ecdsa(Hash::Sha1),
            "1.2.840.10045.4.3.1" => Self::Ecdsa(Hash::Sha224),
            "1.2.840.10045.4.3.2" => Self::Ecdsa(Hash::Sha256),
            "1.2.840.10045.4.3.3" => Self::Ecdsa(Hash::Sha384),
            "1.2.840.10045.4.3.4" => Self::Ecdsa(Hash::Sha512),
            "2.16.840.1.101.3.4.3.9" => Self::Ecdsa(Hash::Sha3_224),
            "2.16.840.1.101.3.4.3.10" => Self::Ecdsa(Hash::Sha3_256),
            "2.16.840.1.101.3.4.3.11" => Self::Ecdsa(Hash::Sha3_384),
            "2.16.840.1.101.3.4.3.12" => Self::Ecdsa(Hash::Sha3_512),
            "1.3.101.112" => Self::Ed25519,
            "1.3.101.113" => Self::Ed448,
            PSS => match pss_parameters(parameters).ok_or("RSA-PSS of unknown parameters")? {
                (hash, mask, salt) if hash == mask => Self::Pss(hash, salt),
                _ => return Err("RSA-PSS whose mask has another hash than its message".to_owned()),
            },
            "1.2.840.10040.4.3" | "2.16.840.1.101.3.4.3.1" | "2.16.840.1.101.3.4.3.2" => {
                return Err("DSA".to_owned());
            }
            other => return Err(format!("the unknown algorithm {other}")),
        })
    }

    /// Returns the signature algorithm unchanged, or an error if it uses MD5 or SHA-1, which have
    /// known collisions.
    pub(crate) fn sound(self) -> Result<Self, String> {
        let (Self::Pkcs1(hash) | Self::Pss(hash, _) | Self::Ecdsa(hash)) = self else {
            return Ok(self);
        };
        match hash {
            Hash::Md5 => Err("MD5, which can be forged".to_owned()),
            Hash::Sha1 => Err("SHA-1, which can be forged".to_owned()),
            _ => Ok(self),
        }
    }
}

/// Returns the TLS signature schemes that this build can verify.
pub(crate) fn offered_schemes() -> Vec<SignatureScheme> {
    let is_built =
        |key_type| HAS_RARE_CIPHERS || !matches!(key_type, KeyType::P521 | KeyType::Ed448);
    SCHEMES
        .into_iter()
        .filter(|(_, key_type, _)| is_built(*key_type))
        .map(|(code, ..)| code.into())
        .collect()
}

/// Returns a TLS signature scheme's code, key type and algorithm; `None` if the scheme is unknown.
pub(crate) fn scheme_parts(scheme: SignatureScheme) -> Option<(u16, KeyType, Algorithm)> {
    SCHEMES
        .into_iter()
        .find(|(code, ..)| *code == u16::from(scheme))
}

/// Returns the modulus and the exponent of an `RSAPublicKey`.
pub(crate) fn rsa_numbers(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut numbers = Der(key).take(SEQUENCE)?;
    Some((numbers.magnitude()?, numbers.magnitude()?))
}

/// Fails unless the size of an RSA modulus is within `RSA_BITS`.
pub(crate) fn check_modulus(modulus: &[u8]) -> Result<(), String> {
    match modulus.len() * 8 {
        bits if RSA_BITS.contains(&bits) => Ok(()),
        bits => Err(format!(
            "RSA of {bits} bits (Ottla takes {} to {})",
            RSA_BITS.start(),
            RSA_BITS.end()
        )),
    }
}

/// Parses the parameters of an RSASSA-PSS signature (RFC 4055). Returns the hash algorithm of the
/// message, that of the mask generation function, and the salt's length in bytes.
fn pss_parameters(mut parameters: Der<'_>) -> Option<(Hash, Hash, u16)> {
    const MGF1: &str = "1.2.840.113549.1.1.8";
    let mut fields = parameters.take(SEQUENCE)?;
    let hash = |mut field: Der<'_>| Hash::of_oid(&field.identified()?.0);
    let mask = |mut field: Der<'_>| hash(field.identified().filter(|(oid, _)| oid == MGF1)?.1);
    Some((
        fields.take(FIRST).map_or(Some(Hash::Sha1), hash)?,
        fields.take(SECOND).map_or(Some(Hash::Sha1), mask)?,
        fields
            .take(SALT_LENGTH)
            .map_or(Some(20), |mut field| field.number()?.try_into().ok())?,
    ))
}

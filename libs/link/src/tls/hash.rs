//! The hash functions that certificates and stores name.

use hmac::{KeyInit as _, Mac as _, SimpleHmac};
use sha2::Digest as _;

/// A hash algorithm used in certificates and key stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hash {
    Md5,
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha512_224,
    Sha512_256,
    Sha3_224,
    Sha3_256,
    Sha3_384,
    Sha3_512,
}

/// Evaluates an expression in which `$digest` is the type of a [`Hash`].
macro_rules! with_digest {
    ($hash:expr, $digest:ident => $body:expr) => {
        with_digest!($hash, $digest, $body;
            Md5 md5::Md5, Sha1 sha1::Sha1, Sha224 sha2::Sha224, Sha256 sha2::Sha256, Sha384 sha2::Sha384,
            Sha512 sha2::Sha512, Sha512_224 sha2::Sha512_224, Sha512_256 sha2::Sha512_256,
            Sha3_224 sha3::Sha3_224, Sha3_256 sha3::Sha3_256, Sha3_384 sha3::Sha3_384, Sha3_512 sha3::Sha3_512)
    };
    ($hash:expr, $digest:ident, $body:expr; $($variant:ident $type:ty),*) => {
        match $hash {
            $(Hash::$variant => {
                type $digest = $type;
                $body
            })*
        }
    };
}
pub(super) use with_digest;

impl Hash {
    /// Looks up a hash by its object identifier, or by that of its HMAC.
    pub(crate) fn of_oid(oid: &str) -> Option<Self> {
        Some(match oid {
            "1.2.840.113549.2.5" | "1.2.840.113549.2.6" => Self::Md5,
            "1.3.14.3.2.26" | "1.2.840.113549.2.7" => Self::Sha1,
            "2.16.840.1.101.3.4.2.4" | "1.2.840.113549.2.8" => Self::Sha224,
            "2.16.840.1.101.3.4.2.1" | "1.2.840.113549.2.9" => Self::Sha256,
            "2.16.840.1.101.3.4.2.2" | "1.2.840.113549.2.10" => Self::Sha384,
            "2.16.840.1.101.3.4.2.3" | "1.2.840.113549.2.11" => Self::Sha512,
            "2.16.840.1.101.3.4.2.5" | "1.2.840.113549.2.12" => Self::Sha512_224,
            "2.16.840.1.101.3.4.2.6" | "1.2.840.113549.2.13" => Self::Sha512_256,
            "2.16.840.1.101.3.4.2.7" | "2.16.840.1.101.3.4.2.13" => Self::Sha3_224,
            "2.16.840.1.101.3.4.2.8" | "2.16.840.1.101.3.4.2.14" => Self::Sha3_256,
            "2.16.840.1.101.3.4.2.9" | "2.16.840.1.101.3.4.2.15" => Self::Sha3_384,
            "2.16.840.1.101.3.4.2.10" | "2.16.840.1.101.3.4.2.16" => Self::Sha3_512,
            _ => return None,
        })
    }

    /// Returns the length of this hash function's digest, in bytes.
    pub(crate) fn output_bytes(self) -> usize {
        with_digest!(self, D => D::output_size())
    }

    /// Returns the hash algorithm's input block size in bytes, such as 64 for SHA-256.
    pub(crate) fn block_bytes(self) -> usize {
        with_digest!(self, D => <D as hmac::digest::common::BlockSizeUser>::block_size())
    }

    pub(crate) fn digest(self, bytes: &[u8]) -> Vec<u8> {
        with_digest!(self, D => D::digest(bytes).to_vec())
    }

    /// Hashes the bytes, and then each digest again, `rounds` times in all.
    pub(crate) fn iterated(self, bytes: &[u8], rounds: u32) -> Vec<u8> {
        (1..rounds).fold(self.digest(bytes), |last, _| self.digest(&last))
    }

    /// Returns whether `tag` is the HMAC of `bytes` under `key`, comparing in constant time.
    pub(crate) fn is_hmac(self, key: &[u8], bytes: &[u8], tag: &[u8]) -> bool {
        with_digest!(self, D => {
            SimpleHmac::<D>::new_from_slice(key).is_ok_and(|mac| mac.chain_update(bytes).verify_slice(tag).is_ok())
        })
    }

    /// Derives a key of `length` bytes from a password by PBKDF2, using the HMAC of this hash.
    pub(crate) fn pbkdf2(
        self,
        password: &[u8],
        salt: &[u8],
        rounds: u32,
        length: usize,
    ) -> Option<Vec<u8>> {
        let mut key = vec![0; length];
        with_digest!(self, D => pbkdf2::pbkdf2::<SimpleHmac<D>>(password, salt, rounds, &mut key))
            .ok()?;
        Some(key)
    }
}

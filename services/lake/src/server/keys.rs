//! The secrets that readers get: a token for the catalog, and an S3 key for one table's files.
//!
//! Both are made from a secret of this process, so nothing is stored for a reader.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::error::Unspecified;
use ring::hmac;
use ring::rand::{SystemRandom, generate};

use crate::catalog::TableName;

pub(super) const LIFETIME_S: i64 = 3_600;
/// Tells a token of the lake from one that the brokers judge.
pub(super) const TOKEN_PREFIX: &str = "ottla.";

/// The secret keys with which this process issues catalog tokens and S3 credentials to clients that
/// read the lake's tables.
#[derive(Debug)]
pub(super) struct ReaderKeys {
    of_tokens: LessSafeKey,
    of_files: hmac::Key,
}

impl ReaderKeys {
    /// Generates this process's random secret keys. They are used to issue Iceberg catalog tokens
    /// and S3 credentials to the clients that read the lake's tables.
    pub(super) fn new() -> Result<Self, Unspecified> {
        let random = SystemRandom::new();
        let key: [u8; 32] = generate(&random)?.expose();
        Ok(Self {
            of_tokens: LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key)?),
            of_files: hmac::Key::generate(hmac::HMAC_SHA256, &random)?,
        })
    }

    /// Issues an expiring bearer token for the Iceberg catalog. The token holds the client's
    /// `Authorization` header in encrypted form, so that the brokers can check the login again at
    /// each use.
    pub(super) fn token(&self, authorization: &str, now_s: i64) -> Result<String, Unspecified> {
        let nonce: [u8; NONCE_LEN] = generate(&SystemRandom::new())?.expose();
        let mut sealed = format!("{} {authorization}", now_s + LIFETIME_S).into_bytes();
        self.of_tokens.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut sealed,
        )?;
        Ok(format!(
            "{TOKEN_PREFIX}{}",
            BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())
        ))
    }

    /// Recovers a client's original `Authorization` header from the Iceberg catalog token in which
    /// this server encrypted it. Returns `None` if the token has expired or was not issued by this
    /// process.
    pub(super) fn decrypt_token(&self, token: &str, now_s: i64) -> Option<String> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD
            .decode(token.strip_prefix(TOKEN_PREFIX)?)
            .ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let opened = self
            .of_tokens
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed)
            .ok()?;
        let (expiry, authorization) = str::from_utf8(opened).ok()?.split_once(' ')?;
        (now_s < expiry.parse().ok()?).then(|| authorization.to_owned())
    }

    /// Issues a temporary S3 access key id and secret for reading the table's files. The id holds
    /// the table's name and the expiry. The secret is derived from the id, so those cannot be
    /// altered.
    pub(super) fn issue_access_key(&self, table: &TableName, now_s: i64) -> (String, String) {
        let key = format!(
            "{}.{}.{}",
            now_s + LIFETIME_S,
            table.namespace,
            table.folder()
        );
        let secret = self.secret(&key);
        (key, secret)
    }

    /// Derives the S3 secret access key for an access key id.
    pub(super) fn secret(&self, key: &str) -> String {
        hex::encode(hmac::sign(&self.of_files, key.as_bytes()))
    }
}

/// Parses a temporary S3 access key id that the lake issued for one table. Returns its expiry, in
/// Unix seconds, and the table as `NAMESPACE.FOLDER`.
pub(super) fn parse_access_key(key: &str) -> Option<(i64, &str)> {
    let (expiry, table) = key.split_once('.')?;
    Some((expiry.parse().ok()?, table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_opens_only_here_and_only_in_its_time() {
        let [keys, others] = [(); 2].map(|()| ReaderKeys::new().unwrap());
        let token = keys.token("Basic a2lt", 100).unwrap();
        assert_eq!(
            keys.decrypt_token(&token, 100 + LIFETIME_S - 1).as_deref(),
            Some("Basic a2lt")
        );
        assert_eq!(keys.decrypt_token(&token, 100 + LIFETIME_S), None);
        assert_eq!(others.decrypt_token(&token, 100), None);
        assert_eq!(keys.decrypt_token(&token[..token.len() - 4], 100), None);
    }
}

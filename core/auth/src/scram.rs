//! SCRAM (RFC 5802, KIP-84): its keys, and its four messages.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use hmac::{Hmac, KeyInit as _, Mac};
use ottla_protocol::Bytes;
use sha2::{Digest as _, Sha256, Sha512};
use subtle::ConstantTimeEq as _;

/// The rounds of PBKDF2 that Kafka takes.
pub const ITERATIONS: RangeInclusive<i32> = 4_096..=16_384;

/// The salt and keys that a server stores in place of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Bytes,
    /// `H(ClientKey)`.
    pub stored_key: Bytes,
    /// `HMAC(SaltedPassword, "Server Key")`.
    pub server_key: Bytes,
    /// Rounds of PBKDF2.
    pub iterations: i32,
}

impl std::fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "ScramCredential {{ iterations: {}, .. }}",
            self.iterations
        )
    }
}

/// The hash function of a SCRAM mechanism. The discriminant is the mechanism's number in the
/// cluster metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scram {
    Sha256 = 1,
    Sha512 = 2,
}

impl Scram {
    /// Returns the SCRAM mechanism with this number in Kafka's protocol: SHA-256 for 1, else
    /// SHA-512. The caller must have validated the number.
    pub fn numbered(number: i8) -> Self {
        if number == Self::Sha256 as i8 {
            Self::Sha256
        } else {
            Self::Sha512
        }
    }

    /// Derives SCRAM's `SaltedPassword` with PBKDF2. The result is as long as one hash.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: i32) -> Vec<u8> {
        self.iterated_hmac(password, &[salt, &[0, 0, 0, 1]].concat(), iterations)
    }

    /// Derives `StoredKey` and `ServerKey` from the salted password.
    pub fn keys(self, salted: &[u8]) -> (Bytes, Bytes) {
        (
            self.hash(&self.hmac(salted, b"Client Key")).into(),
            self.hmac(salted, b"Server Key").into(),
        )
    }

    /// Derives the stored credential from a password.
    pub fn credential(self, password: &[u8], salt: &[u8], iterations: i32) -> ScramCredential {
        let (stored_key, server_key) = self.keys(&self.salted(password, salt, iterations));
        ScramCredential {
            salt: Bytes::copy_from_slice(salt),
            stored_key,
            server_key,
            iterations,
        }
    }

    /// Tells whether a credential was derived from this password.
    pub fn is_password(self, known: &ScramCredential, password: &str) -> bool {
        let made = self.credential(password.as_bytes(), &known.salt, known.iterations);
        made.stored_key.ct_eq(&known.stored_key).into()
    }

    /// Computes an HMAC with this hash function.
    pub fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        self.iterated_hmac(key, text, 1)
    }

    /// Computes the PBKDF2 iteration for SCRAM: the XOR of `rounds` HMACs under `key`. The first
    /// HMAC is of `text`, and each later one is of the previous result.
    fn iterated_hmac(self, key: &[u8], text: &[u8], rounds: i32) -> Vec<u8> {
        let sum = match self {
            Self::Sha256 => {
                Hmac::<Sha256>::new_from_slice(key).map(|mac| iterate(&mac, text, rounds))
            }
            Self::Sha512 => {
                Hmac::<Sha512>::new_from_slice(key).map(|mac| iterate(&mac, text, rounds))
            }
        };
        // HMAC takes keys of any length.
        sum.unwrap_or_default()
    }

    /// Hashes `bytes` with this SCRAM mechanism's algorithm, SHA-256 or SHA-512.
    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(bytes).to_vec(),
            Self::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }
}

/// Computes `rounds` chained HMACs, starting from `text`, and XORs them together, as PBKDF2 does.
fn iterate<M: Mac + Clone>(keyed: &M, text: &[u8], rounds: i32) -> Vec<u8> {
    let mut last = keyed.clone().chain_update(text).finalize().into_bytes();
    let mut sum = last.to_vec();
    for _ in 1..rounds {
        last = keyed.clone().chain_update(&last).finalize().into_bytes();
        xor(&mut sum, &last);
    }
    sum
}

fn xor(into: &mut [u8], other: &[u8]) {
    into.iter_mut()
        .zip(other)
        .for_each(|(byte, other)| *byte ^= other);
}

/// Returns the value of the attribute `name` in a SCRAM message, which consists of comma-separated
/// `name=value` pairs.
fn attribute<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    message
        .split(',')
        .find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// The parsed `client-first-message` of a SCRAM exchange.
#[derive(Clone, Debug)]
pub struct Hello {
    pub name: String,
    /// The user that the client wants to act as, or empty.
    pub acts_as: String,
    /// Whether the name is the id of a delegation token.
    pub is_token: bool,
    nonce: String,
    /// The message without its header.
    bare: String,
}

impl Hello {
    /// Creates the client-first message for the user `name`, or with `is_token` for the delegation
    /// token of that id.
    pub fn new(name: &str, is_token: bool, nonce: &str) -> Self {
        let escaped = name.replace('=', "=3D").replace(',', "=2C");
        let bare = format!(
            "n={escaped},r={nonce}{}",
            if is_token { ",tokenauth=true" } else { "" }
        );
        Self {
            name: name.to_owned(),
            acts_as: String::new(),
            is_token,
            nonce: nonce.to_owned(),
            bare,
        }
    }

    /// Parses SCRAM's client-first message. Returns `None` if it is malformed or its channel
    /// binding flag is not `n`.
    pub fn parse(message: &str) -> Option<Self> {
        let unescaped = |name: &str| name.replace("=2C", ",").replace("=3D", "=");
        let (acts_as, bare) = message.strip_prefix("n,")?.split_once(',')?;
        Some(Self {
            name: unescaped(attribute(bare, "n")?),
            acts_as: unescaped(acts_as.strip_prefix("a=").unwrap_or(acts_as)),
            is_token: attribute(bare, "tokenauth")
                .is_some_and(|flag| flag.eq_ignore_ascii_case("true")),
            nonce: attribute(bare, "r")
                .filter(|nonce| !nonce.is_empty())?
                .to_owned(),
            bare: bare.to_owned(),
        })
    }

    /// Returns the client-first message, without an authorisation identity.
    pub fn message(&self) -> String {
        format!("n,,{}", self.bare)
    }

    /// Builds SCRAM's server-first message: the client's nonce followed by `nonce`, and the salt
    /// and iteration count of the stored credential `known`.
    pub fn challenge(&self, known: &ScramCredential, nonce: &str) -> String {
        format!(
            "r={}{nonce},s={},i={}",
            self.nonce,
            BASE64.encode(&known.salt),
            known.iterations
        )
    }

    /// Answers the server's SCRAM `challenge` with proof of the password. Returns the client-final
    /// message and the server-final message to expect, or `None` if the challenge is invalid.
    pub fn prove(&self, scram: Scram, password: &str, challenge: &str) -> Option<(String, String)> {
        let nonce = attribute(challenge, "r").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = BASE64.decode(attribute(challenge, "s")?).ok()?;
        let iterations = attribute(challenge, "i")?
            .parse()
            .ok()
            .filter(|count| ITERATIONS.contains(count))?;
        let salted = scram.salted(password.as_bytes(), &salt, iterations);
        let (stored_key, server_key) = scram.keys(&salted);
        let signed = format!("{},{challenge},c=biws,r={nonce}", self.bare);
        let mut proof = scram.hmac(&salted, b"Client Key");
        xor(&mut proof, &scram.hmac(&stored_key, signed.as_bytes()));

        let signature = BASE64.encode(scram.hmac(&server_key, signed.as_bytes()));
        Some((
            format!("c=biws,r={nonce},p={}", BASE64.encode(proof)),
            format!("v={signature}"),
        ))
    }

    /// Checks the proof in the client's final SCRAM message, `last`, against the stored credential.
    /// Returns the server's final message, or `None` if the proof is wrong.
    pub fn verify(
        &self,
        scram: Scram,
        known: &ScramCredential,
        challenge: &str,
        last: &str,
    ) -> Option<String> {
        let (unproved, proof) = last.rsplit_once(",p=")?;
        // Before 2.6.1 librdkafka repeats its own nonce in front.
        attribute(unproved, "r")?.strip_suffix(attribute(challenge, "r")?)?;
        let signed = format!("{},{challenge},{unproved}", self.bare);
        let mut client_key = BASE64.decode(proof).ok()?;
        xor(
            &mut client_key,
            &scram.hmac(&known.stored_key, signed.as_bytes()),
        );

        let is_proved = bool::from(scram.hash(&client_key).ct_eq(&known.stored_key));
        is_proved.then(|| {
            format!(
                "v={}",
                BASE64.encode(scram.hmac(&known.server_key, signed.as_bytes()))
            )
        })
    }
}

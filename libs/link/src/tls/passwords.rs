//! Encryption and integrity by a password, as stores and private keys have them: RFC 7292,
//! RFC 8018, RFC 9579, and the schemes of Sun's stores and of OpenSSL's old PEM.

use std::cell::Cell;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit as _};

use super::der::{Der, OCTET_STRING, SEQUENCE};
use super::hash::Hash;

/// The most iterations of one key derivation, as in Java.
const ROUNDS_MAX: u32 = 5_000_000;
/// The most iterations of all key derivations for one file.
const FILE_ROUNDS_MAX: u32 = 10 * ROUNDS_MAX;
const PBES2: &str = "1.2.840.113549.1.5.13";

/// The reason why decryption or an integrity check has failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The password is wrong.
    Password,
    Malformed,
    /// The named algorithm or iteration count is unsupported, so the password was not tried.
    Unsupported(String),
}

/// The key derivation iterations still allowed for one key store, which bounds the work of opening
/// it.
#[derive(Debug)]
pub(crate) struct Budget(pub Cell<u32>);

/// A candidate password for a key store or private key, with the limit on key derivation
/// iterations.
#[derive(Clone, Copy)]
pub(crate) struct Password<'a> {
    /// PKCS #12 has two ways to write no password: `None` is the one without a closing zero.
    text: Option<&'a str>,
    budget: &'a Budget,
}

/// A symmetric cipher with which a password-protected key or key store is encrypted.
#[derive(Clone, Copy)]
enum Cipher {
    /// AES, with the key's length in bytes.
    Aes(usize),
    Des,
    TripleDes(usize),
    /// RC2, with the key's length in bytes and its effective bits.
    Rc2(usize, usize),
    Rc4(usize),
}

/// The output that a PKCS #12 key derivation is for: a cipher key, an IV or a MAC key.
#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

impl Default for Budget {
    fn default() -> Self {
        Self(Cell::new(FILE_ROUNDS_MAX))
    }
}

impl Budget {
    /// Calls `open` with each password in turn, and returns the first result other than a
    /// wrong-password error. All attempts share this budget of key derivation iterations.
    pub(crate) fn try_each<T>(
        &self,
        passwords: &[&str],
        open: impl Fn(Password<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let texts = passwords
            .iter()
            .copied()
            .map(Some)
            .chain(passwords.contains(&"").then_some(None));
        let mut outcomes = texts.map(|text| open(Password { text, budget: self }));
        outcomes
            .find(|outcome| !matches!(outcome, Err(Failure::Password)))
            .unwrap_or(Err(Failure::Password))
    }

    /// Deducts `rounds`, a key derivation's iteration count, from the total allowed. Returns the
    /// count, with 0 raised to 1. Fails if it is missing, above `ROUNDS_MAX` or above the remaining
    /// budget.
    fn spend(&self, rounds: Option<u32>) -> Result<u32, Failure> {
        let too_many = || {
            Failure::Unsupported(format!(
                "more than {ROUNDS_MAX} iterations, or too many in all"
            ))
        };
        let rounds = rounds
            .filter(|rounds| *rounds <= ROUNDS_MAX)
            .ok_or_else(too_many)?
            .max(1);
        self.0
            .set(self.0.get().checked_sub(rounds).ok_or_else(too_many)?);
        Ok(rounds)
    }
}

impl Password<'_> {
    /// Decrypts a private key or key store content with this password. `encrypted` holds the DER
    /// algorithm identifier followed by the ciphertext.
    pub(crate) fn decrypt(self, mut encrypted: Der<'_>) -> Result<Vec<u8>, Failure> {
        let (algorithm, mut parameters) = encrypted.identified().ok_or(Failure::Malformed)?;
        let sealed = encrypted.octets().ok_or(Failure::Malformed)?;
        let parameters = parameters.take(SEQUENCE).unwrap_or_default();
        let (cipher, secret) = match algorithm.as_str() {
            "1.3.6.1.4.1.42.2.17.1.1" => return self.decrypt_jks(&sealed),
            "1.3.6.1.4.1.42.2.19.1" => (Cipher::TripleDes(24), self.derive_jceks_key(parameters)?),
            PBES2 => self.pbes2(parameters)?,
            "1.2.840.113549.1.5.3" => (Cipher::Des, self.pbkdf1(Hash::Md5, parameters)?),
            "1.2.840.113549.1.5.6" => (Cipher::Rc2(8, 64), self.pbkdf1(Hash::Md5, parameters)?),
            "1.2.840.113549.1.5.10" => (Cipher::Des, self.pbkdf1(Hash::Sha1, parameters)?),
            "1.2.840.113549.1.5.11" => (Cipher::Rc2(8, 64), self.pbkdf1(Hash::Sha1, parameters)?),
            "1.2.840.113549.1.12.1.1" => self.pkcs12(Cipher::Rc4(16), parameters)?,
            "1.2.840.113549.1.12.1.2" => self.pkcs12(Cipher::Rc4(5), parameters)?,
            "1.2.840.113549.1.12.1.3" => self.pkcs12(Cipher::TripleDes(24), parameters)?,
            "1.2.840.113549.1.12.1.4" => self.pkcs12(Cipher::TripleDes(16), parameters)?,
            "1.2.840.113549.1.12.1.5" => self.pkcs12(Cipher::Rc2(16, 128), parameters)?,
            "1.2.840.113549.1.12.1.6" => self.pkcs12(Cipher::Rc2(5, 40), parameters)?,
            other => return Err(unsupported(other)),
        };
        cipher.decrypt(&secret, sealed)
    }

    /// Decrypts a block of PEM that has the header `DEK-Info: cipher,iv`.
    pub(crate) fn decrypt_pem(
        self,
        cipher: &str,
        iv: &[u8],
        sealed: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        let cipher = match cipher {
            "AES-128-CBC" => Cipher::Aes(16),
            "AES-192-CBC" => Cipher::Aes(24),
            "AES-256-CBC" => Cipher::Aes(32),
            "DES-CBC" => Cipher::Des,
            "DES-EDE3-CBC" => Cipher::TripleDes(24),
            other => return Err(Failure::Unsupported(format!("{other:.40}"))),
        };
        let salted = [self.utf8(), iv.get(..8).ok_or(Failure::Malformed)?].concat();
        let first = Hash::Md5.digest(&salted);
        let key = [
            &first[..],
            &Hash::Md5.digest(&[&first[..], &salted].concat()),
        ]
        .concat();
        cipher.decrypt(&[&key[..cipher.key_bytes()], iv].concat(), sealed.to_vec())
    }

    /// Verifies the password against `check`, the SHA-1 integrity hash at the end of a JKS or JCEKS
    /// key store.
    pub(crate) fn check_jks(self, contents: &[u8], check: &[u8]) -> Result<(), Failure> {
        let digest =
            Hash::Sha1.digest(&[&self.utf16(), &b"Mighty Aphrodite"[..], contents].concat());
        (digest == check).then_some(()).ok_or(Failure::Password)
    }

    /// Checks the `MacData` of a PKCS #12 file.
    pub(crate) fn check_pkcs12(self, mut mac: Der<'_>, contents: &[u8]) -> Result<(), Failure> {
        const PBMAC1: &str = "1.2.840.113549.1.5.14";
        let mut info = mac.take(SEQUENCE).ok_or(Failure::Malformed)?;
        let (algorithm, mut parameters) = info.identified().ok_or(Failure::Malformed)?;
        let tag = info.octets().ok_or(Failure::Malformed)?;
        let (hash, key) = if algorithm == PBMAC1 {
            let mut parameters = parameters.take(SEQUENCE).ok_or(Failure::Malformed)?;
            let (derivation, scheme) = parameters
                .identified()
                .zip(parameters.identified())
                .ok_or(Failure::Malformed)?;
            let (oid, settings) = derivation;
            (hash_of(&scheme.0)?, self.pbkdf2(oid, settings, None)?)
        } else {
            let hash = hash_of(&algorithm)?;
            let salt = mac.octets().ok_or(Failure::Malformed)?;
            let rounds = self.budget.spend(if mac.0.is_empty() {
                Some(1)
            } else {
                mac.number()
            })?;
            (
                hash,
                self.derive(hash, Purpose::Mac, &salt, rounds, hash.output_bytes()),
            )
        };
        hash.is_hmac(&key, contents, &tag)
            .then_some(())
            .ok_or(Failure::Password)
    }

    /// Derives a key by PBES2. Returns the cipher, and its key followed by its IV.
    fn pbes2(self, mut parameters: Der<'_>) -> Result<(Cipher, Vec<u8>), Failure> {
        // Java before 11.0.1 has written the scheme's identifier twice.
        let mut repeated = parameters;
        if repeated.oid().is_some_and(|oid| oid == PBES2) {
            parameters = repeated.take(SEQUENCE).ok_or(Failure::Malformed)?;
        }

        let derivation = parameters.identified().ok_or(Failure::Malformed)?;
        let (cipher, mut iv) = parameters.identified().ok_or(Failure::Malformed)?;
        let cipher = match cipher.as_str() {
            "2.16.840.1.101.3.4.1.2" => Cipher::Aes(16),
            "2.16.840.1.101.3.4.1.22" => Cipher::Aes(24),
            "2.16.840.1.101.3.4.1.42" => Cipher::Aes(32),
            "1.3.14.3.2.7" => Cipher::Des,
            "1.2.840.113549.3.7" => Cipher::TripleDes(24),
            "1.2.840.113549.3.2" => {
                iv = iv.take(SEQUENCE).ok_or(Failure::Malformed)?;
                match iv.number() {
                    Some(160) => Cipher::Rc2(5, 40),
                    Some(120) => Cipher::Rc2(8, 64),
                    Some(58) => Cipher::Rc2(16, 128),
                    _ => return Err(Failure::Unsupported("RC2 of an unusual size".to_owned())),
                }
            }
            other => return Err(unsupported(other)),
        };

        let iv = iv.take(OCTET_STRING).ok_or(Failure::Malformed)?.0;
        let (oid, settings) = derivation;
        let key = self.pbkdf2(oid, settings, Some(cipher.key_bytes()))?;
        Ok((cipher, [&key, iv].concat()))
    }

    /// Derives a key by PBKDF2. If `length` is `None`, the parameters have to give the length.
    fn pbkdf2(
        self,
        oid: String,
        mut parameters: Der<'_>,
        length: Option<usize>,
    ) -> Result<Vec<u8>, Failure> {
        if oid != "1.2.840.113549.1.5.12" {
            return Err(unsupported(&oid));
        }

        let mut parameters = parameters.take(SEQUENCE).ok_or(Failure::Malformed)?;
        let (salt, rounds) = self.read_salt_and_rounds(&mut parameters)?;
        let given = parameters
            .number()
            .filter(|bytes| (16..=128).contains(bytes))
            .map(|bytes| bytes as usize);
        let hash = parameters
            .identified()
            .map_or(Ok(Hash::Sha1), |(oid, _)| hash_of(&oid))?;
        length
            .or(given)
            .and_then(|length| hash.pbkdf2(self.utf8(), salt, rounds, length))
            .ok_or(Failure::Malformed)
    }

    /// Derives 16 bytes from the password with PBKDF1, using the salt and iteration count in
    /// `parameters`.
    fn pbkdf1(self, hash: Hash, mut parameters: Der<'_>) -> Result<Vec<u8>, Failure> {
        let (salt, rounds) = self.read_salt_and_rounds(&mut parameters)?;
        Ok(hash.iterated(&[self.utf8(), salt].concat(), rounds)[..16].to_vec())
    }

    /// Derives from this password the key and IV that decrypt a private key in a JCEKS key store,
    /// by Sun's `PBEWithMD5AndTripleDES`. `parameters` holds the salt and iteration count.
    fn derive_jceks_key(self, mut parameters: Der<'_>) -> Result<Vec<u8>, Failure> {
        let (salt, rounds) = self.read_salt_and_rounds(&mut parameters)?;
        let mut salt: [u8; 8] = salt.try_into().map_err(|_| Failure::Malformed)?;
        if salt[..4] == salt[4..] {
            salt[..4].reverse();
        }
        let round = |last: Vec<u8>, _| Hash::Md5.digest(&[&last, self.utf8()].concat());
        Ok(salt
            .chunks(4)
            .flat_map(|half| (0..rounds).fold(half.to_vec(), round))
            .collect())
    }

    /// Derives the key and IV of a PKCS #12 scheme, as used by Java before 11.0.12 and OpenSSL
    /// before 3.
    fn pkcs12(self, cipher: Cipher, mut parameters: Der<'_>) -> Result<(Cipher, Vec<u8>), Failure> {
        let (salt, rounds) = self.read_salt_and_rounds(&mut parameters)?;
        let derive = |purpose, length| self.derive(Hash::Sha1, purpose, salt, rounds, length);
        Ok((
            cipher,
            [
                derive(Purpose::Key, cipher.key_bytes()),
                derive(Purpose::Iv, 8),
            ]
            .concat(),
        ))
    }

    /// Decrypts a JKS key, stored as a salt, the key XORed with a stream of hashes, and a checksum.
    fn decrypt_jks(self, sealed: &[u8]) -> Result<Vec<u8>, Failure> {
        let hash = |bytes: &[u8]| Hash::Sha1.digest(&[&self.utf16(), bytes].concat());
        let (salt, rest) = sealed.split_first_chunk::<20>().ok_or(Failure::Malformed)?;
        let (key, check) = rest.split_last_chunk::<20>().ok_or(Failure::Malformed)?;
        let stream = std::iter::successors(Some(hash(salt)), |last| Some(hash(last))).flatten();
        let key: Vec<u8> = key
            .iter()
            .zip(stream)
            .map(|(byte, mask)| byte ^ mask)
            .collect();
        (hash(&key) == check)
            .then_some(key)
            .ok_or(Failure::Password)
    }

    /// Reads the salt and iteration count of a password-based key derivation. The count is charged
    /// to a budget, so that a key store cannot demand unbounded CPU time.
    fn read_salt_and_rounds<'a>(
        self,
        parameters: &mut Der<'a>,
    ) -> Result<(&'a [u8], u32), Failure> {
        let salt = parameters.take(OCTET_STRING).ok_or(Failure::Malformed)?.0;
        Ok((salt, self.budget.spend(parameters.number())?))
    }

    /// Derives `length` bytes of a key, IV or MAC key, as `purpose` selects, with the PKCS #12 key
    /// derivation function (RFC 7292, appendix B.2).
    fn derive(
        self,
        hash: Hash,
        purpose: Purpose,
        salt: &[u8],
        rounds: u32,
        length: usize,
    ) -> Vec<u8> {
        let block = hash.block_bytes();
        let filled = |bytes: &[u8]| -> Vec<u8> {
            bytes
                .iter()
                .copied()
                .cycle()
                .take(bytes.len().next_multiple_of(block))
                .collect()
        };
        let password = self
            .text
            .map(|_| [self.utf16(), vec![0, 0]].concat())
            .unwrap_or_default();
        let mut input = [filled(salt), filled(&password)].concat();
        let mut derived = Vec::new();

        while derived.len() < length {
            let last = hash.iterated(&[&vec![purpose as u8; block][..], &input].concat(), rounds);
            for number in input.chunks_mut(block) {
                let mut carry = 1;
                for (byte, added) in number.iter_mut().zip(filled(&last)).rev() {
                    [carry, *byte] =
                        (u16::from(*byte) + u16::from(added) + u16::from(carry)).to_be_bytes();
                }
            }
            derived.extend(last);
        }
        derived.truncate(length);
        derived
    }

    /// Returns the password's UTF-8 bytes, which are empty if no password is set.
    fn utf8(&self) -> &[u8] {
        self.text.unwrap_or_default().as_bytes()
    }

    /// Encodes the password as big-endian UTF-16, without a terminator.
    fn utf16(self) -> Vec<u8> {
        self.text
            .unwrap_or_default()
            .encode_utf16()
            .flat_map(u16::to_be_bytes)
            .collect()
    }
}

impl Cipher {
    /// Returns the length of the cipher's key in bytes.
    fn key_bytes(self) -> usize {
        match self {
            Self::Aes(bytes) | Self::TripleDes(bytes) | Self::Rc2(bytes, _) | Self::Rc4(bytes) => {
                bytes
            }
            Self::Des => 8,
        }
    }

    /// Decrypts password-protected key store data. `secret` is the key followed by the IV. Reports
    /// a wrong password unless the plaintext is exactly one DER sequence.
    fn decrypt(self, secret: &[u8], bytes: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let (key, iv) = secret.split_at(self.key_bytes());
        let plain = match self {
            Self::Aes(16) => cbc(aes::Aes128::new_from_slice(key).ok(), iv, bytes),
            Self::Aes(24) => cbc(aes::Aes192::new_from_slice(key).ok(), iv, bytes),
            Self::Aes(_) => cbc(aes::Aes256::new_from_slice(key).ok(), iv, bytes),
            Self::Des => cbc(des::Des::new_from_slice(key).ok(), iv, bytes),
            Self::TripleDes(16) => cbc(des::TdesEde2::new_from_slice(key).ok(), iv, bytes),
            Self::TripleDes(_) => cbc(des::TdesEde3::new_from_slice(key).ok(), iv, bytes),
            Self::Rc2(_, bits) => cbc(Some(rc2::Rc2::new_with_eff_key_len(key, bits)), iv, bytes),
            Self::Rc4(_) => rc4(key, bytes),
        }?;

        // One wrong password in 256 leaves a padding that looks right.
        let mut rest = Der(&plain);
        let is_whole = rest.take(SEQUENCE).is_some() && rest.0.is_empty();
        is_whole.then_some(plain).ok_or(Failure::Password)
    }
}

/// Decrypts in CBC mode and removes the padding. Bad padding counts as a wrong password.
fn cbc<C: BlockCipherDecrypt>(
    cipher: Option<C>,
    iv: &[u8],
    mut bytes: Vec<u8>,
) -> Result<Vec<u8>, Failure> {
    let cipher = cipher.ok_or(Failure::Malformed)?;
    if !bytes.len().is_multiple_of(C::block_size()) {
        return Err(Failure::Malformed);
    }

    let decryptor =
        cbc::Decryptor::inner_iv_slice_init(cipher, iv).map_err(|_| Failure::Malformed)?;
    let plain = decryptor
        .decrypt_padded::<Pkcs7>(&mut bytes)
        .map_err(|_| Failure::Password)?;
    Ok(plain.to_vec())
}

/// Decrypts `bytes` with the RC4 stream cipher.
#[cfg(feature = "rare-ciphers")]
fn rc4(key: &[u8], mut bytes: Vec<u8>) -> Result<Vec<u8>, Failure> {
    use cbc::cipher::StreamCipher as _;
    rc4::Rc4::new_from_slice(key)
        .map_err(|_| Failure::Malformed)?
        .apply_keystream(&mut bytes);
    Ok(bytes)
}

/// Fails as unsupported, since this build lacks the feature `rare-ciphers` that RC4 needs.
#[cfg(not(feature = "rare-ciphers"))]
fn rc4(_key: &[u8], _bytes: Vec<u8>) -> Result<Vec<u8>, Failure> {
    Err(Failure::Unsupported(format!(
        "RC4 {}",
        super::NEEDS_RARE_CIPHERS
    )))
}

/// Looks up the hash algorithm with this OID, or fails as unsupported.
fn hash_of(oid: &str) -> Result<Hash, Failure> {
    Hash::of_oid(oid).ok_or_else(|| unsupported(oid))
}

/// Builds the error for an unsupported password-based encryption algorithm, giving its name if
/// `oid` is a known one.
fn unsupported(oid: &str) -> Failure {
    let name = match oid {
        "1.2.840.113549.1.5.1" | "1.2.840.113549.1.5.4" => "MD2",
        "1.3.6.1.4.1.11591.4.11" => "scrypt",
        _ if oid.starts_with("1.2.392.200011.61.1.1.1.") => "Camellia",
        _ if oid.starts_with("1.2.410.200046.1.1.") => "ARIA",
        _ if oid.starts_with("1.2.410.200004.1.") => "SEED",
        _ if oid.starts_with("2.16.840.1.101.3.4.1.") => "AES in another mode than CBC",
        _ => "an unknown algorithm",
    };
    Failure::Unsupported(format!("{name} ({oid:.100})"))
}

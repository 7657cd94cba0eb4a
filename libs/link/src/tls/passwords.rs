//! Decryption by a password, as key stores and private keys have it (RFC 7292, RFC 8018, JKS).

use std::num::NonZeroU32;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit as _};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, digest};
use ring::{hmac, pbkdf2};

use super::der::{Der, OCTET_STRING, SEQUENCE};

/// What PKCS #12 derives from a password.
#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// The key in an `EncryptedPrivateKeyInfo`.
pub fn decrypt_key(mut info: Der<'_>, password: &str) -> Option<Vec<u8>> {
    decrypt(info.take(SEQUENCE)?, password)
}

/// Decrypts an algorithm's identifier followed by its bytes.
pub fn decrypt(mut encrypted: Der<'_>, password: &str) -> Option<Vec<u8>> {
    let (algorithm, mut parameters) = encrypted.identified()?;
    let sealed = encrypted.any()?.1.0;
    let plain = match algorithm.as_str() {
        "1.3.6.1.4.1.42.2.17.1.1" => jks(sealed, password),
        "1.2.840.113549.1.5.13" => pbes2(parameters.take(SEQUENCE)?, sealed, password),
        other => pkcs12(
            other.strip_prefix("1.2.840.113549.1.12.1.")?,
            parameters.take(SEQUENCE)?,
            sealed,
            password,
        ),
    }?;
    // One wrong password in 256 leaves a padding that looks right.
    (Der(&plain).whole()?.len() == plain.len()).then_some(plain)
}

fn pbes2(mut parameters: Der<'_>, sealed: &[u8], password: &str) -> Option<Vec<u8>> {
    let (_, mut derivation) = parameters.identified().filter(|(oid, _)| oid == "1.2.840.113549.1.5.12")?;
    let mut derivation = derivation.take(SEQUENCE)?;
    let (salt, rounds) = (derivation.take(OCTET_STRING)?.0, NonZeroU32::new(derivation.number()?)?);
    let _key_length = derivation.number();
    let function = match derivation.identified().map(|(oid, _)| oid).as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(_) => return None,
    };
    let mut key = [0; 32];
    pbkdf2::derive(function, rounds, salt, password.as_bytes(), &mut key);
    let (cipher, mut iv) = parameters.identified()?;
    let iv = iv.take(OCTET_STRING)?.0;
    match cipher.as_str() {
        "2.16.840.1.101.3.4.1.2" => cbc(aes::Aes128::new_from_slice(&key[..16]).ok()?, iv, sealed),
        "2.16.840.1.101.3.4.1.42" => cbc(aes::Aes256::new_from_slice(&key).ok()?, iv, sealed),
        "1.2.840.113549.3.7" => cbc(des::TdesEde3::new_from_slice(&key[..24]).ok()?, iv, sealed),
        _ => None,
    }
}

/// The schemes of Java before 11.0.12 and of OpenSSL before 3.
fn pkcs12(scheme: &str, mut parameters: Der<'_>, sealed: &[u8], password: &str) -> Option<Vec<u8>> {
    let salting = (parameters.take(OCTET_STRING)?.0, parameters.number()?);
    let derive = |purpose, length| derive(&SHA1, purpose, password, salting, length);
    let iv = derive(Purpose::Iv, 8);
    match scheme {
        "3" => cbc(des::TdesEde3::new_from_slice(&derive(Purpose::Key, 24)).ok()?, &iv, sealed),
        "5" => cbc(rc2::Rc2::new_with_eff_key_len(&derive(Purpose::Key, 16), 128), &iv, sealed),
        "6" => cbc(rc2::Rc2::new_with_eff_key_len(&derive(Purpose::Key, 5), 40), &iv, sealed),
        _ => None,
    }
}

fn cbc(cipher: impl BlockCipherDecrypt, iv: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let decryptor = cbc::Decryptor::inner_iv_slice_init(cipher, iv).ok()?;
    Some(decryptor.decrypt_padded::<Pkcs7>(&mut sealed.to_vec()).ok()?.to_vec())
}

/// A salt, the key under a stream of hashes, and a hash of the key.
fn jks(sealed: &[u8], password: &str) -> Option<Vec<u8>> {
    let hash = |bytes: &[u8]| digest(&SHA1, &[&utf16(password), bytes].concat());
    let (salt, rest) = sealed.split_first_chunk::<20>()?;
    let (key, check) = rest.split_last_chunk::<20>()?;
    let hashes = std::iter::successors(Some(hash(salt)), |last| Some(hash(last.as_ref())));
    let stream = hashes.flat_map(|hash| hash.as_ref().to_vec());
    let key: Vec<u8> = key.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (hash(&key).as_ref() == check).then_some(key)
}

/// Whether a JKS file ends with the hash of this password and its contents.
pub fn seals_jks(file: &[u8], password: &str) -> bool {
    file.split_last_chunk::<20>().is_some_and(|(contents, check)| {
        digest(&SHA1, &[&utf16(password), &b"Mighty Aphrodite"[..], contents].concat()).as_ref() == check
    })
}

/// Whether the `MacData` of a PKCS #12 file is of this password and these contents.
pub fn seals_pkcs12(mut mac: Der<'_>, contents: &[u8], password: &str) -> Option<bool> {
    let mut info = mac.take(SEQUENCE)?;
    let algorithm = match info.identified()?.0.as_str() {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        _ => return None,
    };
    let (hash, salting) =
        (algorithm.digest_algorithm(), (mac.take(OCTET_STRING)?.0, mac.number().unwrap_or(1)));
    let key = hmac::Key::new(algorithm, &derive(hash, Purpose::Mac, password, salting, hash.output_len()));
    Some(hmac::verify(&key, contents, info.take(OCTET_STRING)?.0).is_ok())
}

/// RFC 7292, appendix B.2.
fn derive(
    hash: &'static digest::Algorithm,
    purpose: Purpose,
    password: &str,
    (salt, rounds): (&[u8], u32),
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let filled = |bytes: &[u8]| -> Vec<u8> {
        bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)).collect()
    };
    let mut input = [filled(salt), filled(&utf16(&format!("{password}\0")))].concat();
    let mut derived = Vec::new();
    while derived.len() < length {
        let first = digest(hash, &[&vec![purpose as u8; block][..], &input].concat());
        let last = (1..rounds).fold(first, |last, _| digest(hash, last.as_ref()));
        derived.extend_from_slice(last.as_ref());
        for number in input.chunks_mut(block) {
            let mut carry = 1;
            for (byte, added) in number.iter_mut().zip(filled(last.as_ref())).rev() {
                [carry, *byte] = (u16::from(*byte) + u16::from(added) + u16::from(carry)).to_be_bytes();
            }
        }
    }
    derived.truncate(length);
    derived
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

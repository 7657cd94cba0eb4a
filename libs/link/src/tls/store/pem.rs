//! PEM: blocks of Base64 between labels, in any order and among other text.
//!
//! Line breaks are ignored, since a value in a properties file has lost them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;

use super::{CONVERSION, Store, StoredKey};
use crate::tls::der::Der;
use crate::tls::name::quoted;

const BEGIN: &str = "-----BEGIN ";

/// Reads the certificates and private keys of PEM text into `store`.
pub(crate) fn read(store: &mut Store, text: &str) -> Result<(), String> {
    let Some((_, blocks)) = text.split_once(BEGIN) else {
        return Err(match decode(text).filter(|bytes| bytes.len() > 64) {
            Some(_) => "it is Base64 without the lines of PEM: base64 -d decodes it".to_owned(),
            None => format!(
                "it is no PEM, DER, PKCS12, JKS or JCEKS: {CONVERSION} converts other stores"
            ),
        });
    };

    for block in blocks.split(BEGIN) {
        let parts = block
            .split_once("-----END")
            .and_then(|(block, _)| block.split_once("-----"));
        let (label, body) = parts.ok_or("a block of PEM has no end")?;
        let not_base64 = || format!("the block {} of PEM is not Base64", quoted(label));
        let bytes = || decode(body).ok_or_else(not_base64);

        match label.trim() {
            "PKCS7" | "CMS" | "PKCS #7 SIGNED DATA" => {
                store
                    .read_pkcs7(Der(&bytes()?))
                    .ok_or("its block of PKCS7 is no list of certificates")?;
            }
            "ENCRYPTED PRIVATE KEY" => store.add_key(StoredKey::Encrypted(bytes()?)),
            "OPENSSH PRIVATE KEY" => {
                store.others.push(
                    "a key of OpenSSH (ssh-keygen -p -m PKCS8 -f FILE converts it)".to_owned(),
                );
            }
            label if label.ends_with("PRIVATE KEY") => {
                store.add_key(match body.split_once("DEK-Info:") {
                    Some((_, rest)) => parse_traditional_key(rest).ok_or_else(not_base64)?,
                    None => StoredKey::Plain(bytes()?),
                });
            }
            // Some authorities deliver PKCS #7 under this label.
            label if label.ends_with("CERTIFICATE") => {
                let bytes = bytes()?;
                if store.read_pkcs7(Der(&bytes)).is_none() {
                    store.add_certificate(&bytes);
                }
            }
            other => store.others.push(format!("a block {}", quoted(other))),
        }
    }
    Ok(())
}

/// Parses an encrypted private key in OpenSSL's traditional PEM format. `text` holds `cipher,iv`
/// followed by the base64 body. The IV is in hexadecimal, and one cipher block long.
fn parse_traditional_key(text: &str) -> Option<StoredKey> {
    let (cipher, rest) = text.trim_start().split_once(',')?;
    let is_narrow = ["DES", "RC2", "BF", "IDEA", "CAST"]
        .iter()
        .any(|name| cipher.starts_with(name));
    let (iv, body) = rest.split_at_checked(if is_narrow { 16 } else { 32 })?;
    let iv = (0..iv.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(iv.get(at..at + 2)?, 16).ok());
    Some(StoredKey::Traditional {
        cipher: cipher.to_owned(),
        iv: iv.collect::<Option<_>>()?,
        sealed: decode(body)?,
    })
}

/// Decodes the Base64 body of a PEM block, skipping header lines. The two characters `\n` count as
/// a line break, since a shell may have left them unexpanded.
fn decode(body: &str) -> Option<Vec<u8>> {
    let body = body.replace("\\n", "\n").replace("\\r", "\n");
    let letters: String = body
        .lines()
        .filter(|line| !line.contains(':'))
        .flat_map(str::split_whitespace)
        .collect();
    BASE64_STANDARD_NO_PAD
        .decode(letters.trim_end_matches('='))
        .ok()
}

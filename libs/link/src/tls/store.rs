//! Key stores and trust stores: PEM, PKCS #12 and JKS.
//!
//! A file's first bytes say which it is. Java does the same for two of them, so many a file that
//! is called JKS is none.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Buf as _;

use super::der::{Der, FIRST, OCTET_STRING, SEQUENCE, SET};
use super::passwords;

const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const UNREADABLE: &str = "it is no PEM, PKCS12 or JKS store that Ottla can read";
const WRONG_PASSWORD: &str = "the store's password is wrong or missing";
/// Attributes of a certificate in PKCS #12: Java trusts it, or it belongs to a key.
const MARKS: [&str; 2] = ["2.16.840.1.113894.746875.1.1", "1.2.840.113549.1.9.21"];

/// What a store holds, as DER.
#[derive(Default)]
pub struct Store {
    keys: Vec<Key>,
    /// The entries of their own, and the first of each chain.
    pub certificates: Vec<Vec<u8>>,
    /// The rest of the chains. As in Java, a key store does not trust these.
    pub issuers: Vec<Vec<u8>>,
}

enum Key {
    Plain(Vec<u8>),
    Encrypted(Vec<u8>),
}

impl Store {
    /// Without a password the store's integrity is not checked, as in Java.
    pub fn parse(file: &[u8], password: Option<&str>) -> Result<Self, &'static str> {
        let mut store = Self::default();
        match file {
            _ if file.starts_with(&JKS) => {
                store.read_jks(file).ok_or(UNREADABLE)?;
                if password.is_some_and(|password| !passwords::seals_jks(file, password)) {
                    return Err(WRONG_PASSWORD);
                }
            }
            [SEQUENCE, 0x80..=0x84, ..] => store.read_pkcs12(Der(file), password).ok_or(UNREADABLE)??,
            _ => store.read_pem(&String::from_utf8_lossy(file))?,
        }
        Ok(store)
    }

    /// The first private key that one of the passwords opens.
    pub fn key(&self, passwords: &[&str]) -> Result<Vec<u8>, &'static str> {
        let opened = self.keys.iter().find_map(|key| match key {
            Key::Plain(key) => Some(key.clone()),
            Key::Encrypted(key) => passwords.iter().find_map(|it| passwords::decrypt_key(Der(key), it)),
        });
        opened.ok_or(match self.keys.is_empty() {
            true => "it holds no private key",
            false => "its private key cannot be decrypted: is ssl.key.password right?",
        })
    }

    /// Line ends do not count, for a value in a properties file has lost them.
    fn read_pem(&mut self, text: &str) -> Result<(), &'static str> {
        if text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err("its key is encrypted in OpenSSL's old way: openssl pkcs8 -topk8 converts it");
        }
        for block in text.split_once("-----BEGIN ").ok_or(UNREADABLE)?.1.split("-----BEGIN ") {
            let parts = block.split_once("-----END").and_then(|(block, _)| block.split_once("-----"));
            let (label, body) = parts.ok_or("a block of PEM has no end")?;
            let bytes = BASE64_STANDARD.decode(body.split_whitespace().collect::<String>());
            let bytes = bytes.map_err(|_| "a block of PEM is not Base64")?;
            match label {
                "CERTIFICATE" => self.certificates.push(bytes),
                "ENCRYPTED PRIVATE KEY" => self.keys.push(Key::Encrypted(bytes)),
                _ if label.ends_with("PRIVATE KEY") => self.keys.push(Key::Plain(bytes)),
                _ => {}
            }
        }
        Ok(())
    }

    fn read_jks(&mut self, file: &[u8]) -> Option<()> {
        fn sized(rest: &mut &[u8], length_bytes: usize) -> Option<Vec<u8>> {
            let length = usize::try_from(rest.try_get_uint(length_bytes).ok()?).ok()?;
            rest.split_off(..length).map(<[u8]>::to_vec)
        }
        let certificate = |rest: &mut &[u8]| sized(rest, 2).and_then(|_type| sized(rest, 4));
        let rest = &mut file.get(8..)?;
        for _ in 0..rest.try_get_u32().ok()? {
            let (kind, _alias, _date) = (rest.try_get_u32().ok()?, sized(rest, 2)?, rest.try_get_u64().ok()?);
            let mut chain = 1;
            if kind == 1 {
                self.keys.push(Key::Encrypted(sized(rest, 4)?));
                chain = rest.try_get_u32().ok()?;
            }
            for at in 0..chain {
                let list = if at == 0 { &mut self.certificates } else { &mut self.issuers };
                list.push(certificate(rest)?);
            }
        }
        Some(())
    }

    /// `None` if the file is malformed.
    fn read_pkcs12(&mut self, mut file: Der<'_>, password: Option<&str>) -> Option<Result<(), &'static str>> {
        let mut outer = file.take(SEQUENCE)?;
        outer.number()?;
        let mut contents = outer.identified()?.1.take(FIRST)?.take(OCTET_STRING)?;
        if let (Some(mac), Some(password)) = (outer.take(SEQUENCE), password)
            && !passwords::seals_pkcs12(mac, contents.0, password)?
        {
            return Some(Err(WRONG_PASSWORD));
        }
        let mut safes = contents.take(SEQUENCE)?;
        while let Some((_, mut safe)) = safes.identified() {
            match safe.take(FIRST)?.any()? {
                (OCTET_STRING, bags) => self.read_bags(bags)?,
                (_, mut encrypted) => {
                    encrypted.number()?;
                    match passwords::decrypt(encrypted.identified()?.1, password.unwrap_or_default()) {
                        Some(bags) => self.read_bags(Der(&bags))?,
                        None => return Some(Err(WRONG_PASSWORD)),
                    }
                }
            }
        }
        if self.keys.is_empty() {
            self.certificates.append(&mut self.issuers);
        }
        Some(Ok(()))
    }

    fn read_bags(&mut self, mut bags: Der<'_>) -> Option<()> {
        let mut bags = bags.take(SEQUENCE)?;
        while let Some((kind, mut bag)) = bags.identified() {
            let mut value = bag.take(FIRST)?;
            match kind.strip_prefix("1.2.840.113549.1.12.10.1.")? {
                "1" => self.keys.push(Key::Plain(value.0.to_vec())),
                "2" => self.keys.push(Key::Encrypted(value.0.to_vec())),
                "3" => {
                    let mut attributes = bag.take(SET).unwrap_or_default();
                    let mut attributes = std::iter::from_fn(|| attributes.identified());
                    let is_marked = attributes.any(|(oid, _)| MARKS.contains(&oid.as_str()));
                    let list = if is_marked { &mut self.certificates } else { &mut self.issuers };
                    list.push(value.identified()?.1.take(FIRST)?.take(OCTET_STRING)?.0.to_vec());
                }
                _ => {}
            }
        }
        Some(())
    }
}

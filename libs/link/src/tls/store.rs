//! Key stores and trust stores as entries: PEM, DER, PKCS #7, PKCS #12, JKS and JCEKS.
//!
//! The format is detected from a file's first bytes. Java does the same for JKS and PKCS #12, so
//! many files that are called JKS are not. An error is a message about the file.

mod jks;
mod pem;
mod pkcs12;

use super::certificate::Certificate;
use super::der::{Der, FIRST, INTEGER, OCTET_STRING, OID, SEQUENCE};
use super::passwords::{Budget, Failure};

const WRONG_PASSWORD: &str = "the store's password is wrong, or the file was changed";
pub(crate) const MALFORMED_CERTIFICATE: &str = "a malformed certificate";
const CONVERSION: &str =
    "keytool -importkeystore -srckeystore OLD -srcstoretype TYPE -destkeystore new.p12";

/// The private keys and certificates read from a key store or trust store of any format.
#[derive(Default)]
pub(crate) struct Store {
    pub keys: Vec<KeyEntry>,
    /// All certificates, in the file's order.
    pub certificates: Vec<Certificate>,
    /// The trusted certificates. As in Java, these are the certificate entries and the first
    /// certificate of each key's chain.
    pub trusted: Vec<Certificate>,
    /// Descriptions of the other entries, for error messages.
    pub others: Vec<String>,
    /// How many of the other entries are certificates that cannot be parsed.
    pub(crate) malformed_certificates: usize,
    /// Whether it has entries, as PKCS #12 and JKS have, and not bare keys and certificates.
    pub has_aliases: bool,
}

/// A private key in a key store, with its alias and certificate chain.
pub(crate) struct KeyEntry {
    pub alias: String,
    pub key: StoredKey,
    /// The key's chain as far as the store gives it: whole in JKS, the first certificate in PKCS
    /// #12, and empty in PEM.
    pub chain: Vec<Certificate>,
}

/// A private key's bytes as found in a key store, either plain or still encrypted.
pub(crate) enum StoredKey {
    Plain(Vec<u8>),
    /// An `EncryptedPrivateKeyInfo`.
    Encrypted(Vec<u8>),
    /// OpenSSL's old PEM.
    Traditional {
        cipher: String,
        iv: Vec<u8>,
        sealed: Vec<u8>,
    },
}

impl Store {
    /// Parses a key store or trust store, detecting its format, such as JKS, PKCS #12 or PEM.
    /// Without a password its integrity is not checked, as in Java.
    pub(crate) fn parse(
        file: &[u8],
        password: Option<&str>,
        budget: &Budget,
    ) -> Result<Self, String> {
        let mut store = Self::default();
        match file {
            [] => return Err("it is empty".to_owned()),
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
                jks::read(&mut store, file, password, budget)?;
            }
            [0, 0, 0, 1 | 2, ..] => return Err(bouncy_castle_error("BKS or UBER")),
            // No text begins with a digit followed by one of these.
            [SEQUENCE, 0x80..=0x84, ..] | [SEQUENCE, _, INTEGER | SEQUENCE, ..] => {
                store.read_der(Der(file), password, budget)?;
            }
            _ => pem::read(&mut store, &ottla_text::encoding::decode(file))?,
        }

        if !store.has_aliases {
            store.trusted.clone_from(&store.certificates);
        }
        Ok(store)
    }

    /// Builds an error message saying that the store has no `wanted` item, such as a private key,
    /// and listing what it does hold.
    pub(crate) fn lacks(&self, wanted: &str) -> String {
        let mut found: Vec<&str> = self.others.iter().map(String::as_str).collect();
        if !self.certificates.is_empty() {
            found.push("certificates");
        }
        if !self.keys.is_empty() {
            found.push("a private key");
        }

        found.dedup();
        found.truncate(5);
        if found.is_empty() {
            format!("it holds no {wanted}")
        } else {
            format!("it holds no {wanted}, only {}", found.join(" and "))
        }
    }

    /// Adds the keys and certificates of a DER-encoded file to the store. The tags of its first
    /// fields tell whether it is PKCS #12, PKCS #7, a private key or certificates.
    fn read_der(
        &mut self,
        mut file: Der<'_>,
        password: Option<&str>,
        budget: &Budget,
    ) -> Result<(), String> {
        const DAMAGED: &str = "it begins as PKCS12 or DER does, but is cut short or damaged";
        let mut first = file;
        let fields = first.take(SEQUENCE).ok_or(DAMAGED)?;
        match fields.all().map(|(tag, _)| tag).collect::<Vec<_>>()[..] {
            [INTEGER, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE] => {
                pkcs12::read(self, fields, password, budget)?;
            }
            [INTEGER, ..] => self.add_key(StoredKey::Plain(file.0.to_vec())),
            [SEQUENCE, OCTET_STRING] => self.add_key(StoredKey::Encrypted(file.0.to_vec())),
            [OID, ..] => self
                .read_pkcs7(file)
                .ok_or("it is PKCS7, but no list of certificates")?,
            [SEQUENCE, SEQUENCE] => return Err(bouncy_castle_error("BCFKS")),
            _ => std::iter::from_fn(|| file.whole())
                .for_each(|bytes| _ = self.add_certificate(bytes)),
        }
        Ok(())
    }

    /// Reads the certificates of a `SignedData`, as in a file `.p7b`.
    fn read_pkcs7(&mut self, mut file: Der<'_>) -> Option<()> {
        let (_, mut content) = file.identified()?;
        let signed = content.take(FIRST)?.take(SEQUENCE)?;
        let (_, mut certificates) = signed.all().find(|(tag, _)| *tag == FIRST)?;
        for bytes in std::iter::from_fn(|| certificates.whole()) {
            _ = self.add_certificate(bytes);
        }
        Some(())
    }

    /// Adds a private key to the TLS keystore, with no alias or certificate chain.
    fn add_key(&mut self, key: StoredKey) {
        self.keys.push(KeyEntry {
            alias: String::new(),
            key,
            chain: Vec::new(),
        });
    }

    /// Parses a certificate, adds it to this key store or trust store, and returns it. A malformed
    /// certificate gives `None`, and is remembered for later error messages.
    fn add_certificate(&mut self, bytes: &[u8]) -> Option<Certificate> {
        let certificate = Certificate::parse(bytes);
        match &certificate {
            Some(certificate) => self.certificates.push(certificate.clone()),
            None => {
                self.others.push(MALFORMED_CERTIFICATE.to_owned());
                self.malformed_certificates += 1;
            }
        }
        certificate
    }
}

impl StoredKey {
    /// Decrypts the private key, trying each of `passwords` in turn.
    pub(crate) fn open(&self, passwords: &[&str], budget: &Budget) -> Result<Vec<u8>, Failure> {
        budget.try_each(passwords, |password| match self {
            Self::Plain(key) => Ok(key.clone()),
            Self::Encrypted(info) => {
                password.decrypt(Der(info).take(SEQUENCE).ok_or(Failure::Malformed)?)
            }
            Self::Traditional { cipher, iv, sealed } => password.decrypt_pem(cipher, iv, sealed),
        })
    }
}

/// Returns the error message for a store in one of Bouncy Castle's formats.
fn bouncy_castle_error(store_type: &str) -> String {
    format!(
        "it is a store of Bouncy Castle ({store_type}): with that provider, {CONVERSION} converts it"
    )
}

//! PKCS #12 (RFC 7292): bags of keys and certificates, whose attributes make entries of them.

use super::{KeyEntry, Store, StoredKey, WRONG_PASSWORD};
use crate::tls::certificate::Certificate;
use crate::tls::der::{Der, FIRST, SEQUENCE, SET};
use crate::tls::passwords::{Budget, Failure};

const DAMAGED: &str = "it is PKCS12, but damaged";
const CONVERSION: &str = "openssl pkcs12 -in OLD -legacy -nodes -out new.pem converts it to PEM";
const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";

/// The keys and certificates of a PKCS #12 file with their attributes, before they are paired into
/// entries.
#[derive(Default)]
struct Bags {
    keys: Vec<(Attributes, StoredKey)>,
    certificates: Vec<(Attributes, Certificate)>,
}

/// The alias, key id and trust mark of a key or certificate in a PKCS #12 file.
#[derive(Default)]
struct Attributes {
    /// `friendlyName`, in lower case as Java has it.
    alias: Option<String>,
    /// `localKeyId`
    key_id: Option<Vec<u8>>,
    /// Java's mark of a trusted certificate.
    is_trusted: bool,
}

/// Reads a PKCS #12 key store into `store`. `fields` is the content of the file's outermost ASN.1
/// sequence. `budget` limits the work spent on deriving keys from the password.
pub(crate) fn read(
    store: &mut Store,
    mut fields: Der<'_>,
    password: Option<&str>,
    budget: &Budget,
) -> Result<(), String> {
    store.has_aliases = true;
    let contents = fields
        .number()
        .and_then(|_version| fields.identified()?.1.take(FIRST)?.octets());
    let contents = contents.ok_or(DAMAGED)?;
    let mac = fields.take(SEQUENCE);
    let passwords = [password.unwrap_or_default()];
    if password.is_some()
        && let Some(mac) = mac
    {
        let checked = budget.try_each(&passwords, |password| password.check_pkcs12(mac, &contents));
        checked.map_err(|failure| failure_message(failure, "its MAC is made", WRONG_PASSWORD))?;
    }

    let wrong_password = match (password, mac) {
        (None, _) => "its certificates are encrypted, and the store's password is missing",
        (_, None) => WRONG_PASSWORD,
        _ => "the store's password is right, but its certificates are encrypted under another",
    };
    let safes = Der(&contents)
        .take(SEQUENCE)
        .and_then(|safes| safes.each(Der::identified));
    let mut bags = Bags::default();

    for (kind, mut safe) in safes.ok_or(DAMAGED)? {
        let mut safe = safe.take(FIRST).ok_or(DAMAGED)?;
        let plain = match kind.as_str() {
            DATA => safe.octets().ok_or(DAMAGED)?,
            ENCRYPTED_DATA => {
                let mut fields = safe.take(SEQUENCE).ok_or(DAMAGED)?;
                let (_, encrypted) = fields
                    .number()
                    .and_then(|_version| fields.identified())
                    .ok_or(DAMAGED)?;
                let plain = budget.try_each(&passwords, |password| password.decrypt(encrypted));
                plain.map_err(|failure| {
                    failure_message(failure, "its certificates are encrypted", wrong_password)
                })?
            }
            _ => {
                return Err(
                    "it is PKCS12 that is encrypted for a public key, not by a password".to_owned(),
                );
            }
        };
        bags.read(store, Der(&plain)).ok_or(DAMAGED)?;
    }
    bags.add_to_store(store);
    Ok(())
}

/// Explains why a PKCS #12 key store could not be decrypted or verified. `wrong_password` is the
/// message for a bad password. An unsupported algorithm gives `{what} with {algorithm}`, followed
/// by advice.
fn failure_message(failure: Failure, what: &str, wrong_password: &str) -> String {
    match failure {
        Failure::Password => wrong_password.to_owned(),
        Failure::Malformed => DAMAGED.to_owned(),
        Failure::Unsupported(name) => {
            format!("{what} with {name}, which Ottla does not take: {CONVERSION}")
        }
    }
}

impl Bags {
    /// Collects the keys and certificates from one `SafeContents` section of a PKCS #12 file. The
    /// certificates are also added to `store`. Returns `None` if the section is malformed.
    fn read(&mut self, store: &mut Store, mut safe: Der<'_>) -> Option<()> {
        for (kind, mut bag) in safe.take(SEQUENCE)?.each(Der::identified)? {
            let mut value = bag.take(FIRST)?;
            let attributes = Attributes::parse(bag.take(SET).unwrap_or_default())?;
            match kind.strip_prefix("1.2.840.113549.1.12.10.1.") {
                Some("1") => self
                    .keys
                    .push((attributes, StoredKey::Plain(value.0.to_vec()))),
                Some("2") => self
                    .keys
                    .push((attributes, StoredKey::Encrypted(value.0.to_vec()))),
                Some("3") => {
                    let certificate =
                        store.add_certificate(&value.identified()?.1.take(FIRST)?.octets()?);
                    self.certificates
                        .extend(certificate.map(|certificate| (attributes, certificate)));
                }
                Some("5") => store.others.push("a secret key".to_owned()),
                _ => {}
            }
        }
        Some(())
    }

    /// Adds a PKCS #12 file's private keys and trusted certificates to `store`. Each key is paired
    /// with its certificate by key id or alias.
    fn add_to_store(self, store: &mut Store) {
        let marked = self
            .certificates
            .iter()
            .filter(|(attributes, _)| attributes.is_trusted);
        store
            .trusted
            .extend(marked.map(|(_, certificate)| certificate.clone()));

        // `openssl pkcs12 -export -nokeys` writes a trust store without Java's marks.
        if self.keys.is_empty() && store.trusted.is_empty() {
            store.trusted.clone_from(&store.certificates);
        }
        for (own, key) in self.keys {
            let likeness = |other: &Attributes| {
                (
                    own.key_id.is_some() && own.key_id == other.key_id,
                    own.alias.is_some() && own.alias == other.alias,
                )
            };
            let alike = self
                .certificates
                .iter()
                .filter(|(other, _)| likeness(other) != (false, false));
            let first = alike
                .rev()
                .max_by_key(|(other, _)| likeness(other))
                .map(|(_, first)| first.clone());
            store.trusted.extend(first.clone());
            store.keys.push(KeyEntry {
                alias: own.alias.unwrap_or_default(),
                key,
                chain: first.into_iter().collect(),
            });
        }
    }
}

impl Attributes {
    /// Parses the attributes of a PKCS #12 entry: its alias, its key id and whether it is trusted.
    fn parse(all: Der<'_>) -> Option<Self> {
        let mut attributes = Self::default();
        for (oid, mut values) in all.each(Der::identified)? {
            let value = values.take(SET)?.octets();
            match oid.as_str() {
                "1.2.840.113549.1.9.20" => {
                    let units: Vec<u16> = value?
                        .as_chunks()
                        .0
                        .iter()
                        .copied()
                        .map(u16::from_be_bytes)
                        .collect();
                    attributes.alias = Some(String::from_utf16_lossy(&units).to_lowercase());
                }
                "1.2.840.113549.1.9.21" => attributes.key_id = value,
                "2.16.840.1.113894.746875.1.1" => attributes.is_trusted = true,
                _ => {}
            }
        }
        Some(attributes)
    }
}

//! The stores that settings name: `ssl.*`, then Java's system properties, then the system's file.

use std::path::PathBuf;

use ottla_auth::Keys;

use super::certificate::Certificate;
use super::identity::{Identities, Identity, now};
use super::passwords::Budget;
use super::path::Anchors;
use super::store::{MALFORMED_CERTIFICATE, Store};
use super::{CLIENT_AUTH, KEY_STORE, pem};
use crate::java_options;
use ottla_process::warn_once;

const TRUST_STORE: &str = "ssl.truststore.location";
const JAVA_TRUST_STORE: &str = "javax.net.ssl.trustStore";
/// Where systems keep the public authorities.
const SYSTEM_STORES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A loaded TLS key store or trust store. It keeps its path and the file, line and key that
/// configured it, for error messages.
struct LoadedStore {
    store: Store,
    place: String,
    budget: Budget,
}

/// Loads the key store's private keys with their certificates, and warns of unusable keys. Returns
/// `None` if no key store is configured. Unless `is_needed`, a Java key store may have no private
/// key, since clients may reuse their trust store as one.
pub(crate) fn identities(keys: &Keys, is_needed: bool) -> Result<Option<Identities>, String> {
    let inline = ["ssl.keystore.key", "ssl.keystore.certificate.chain"];
    let Some(LoadedStore {
        store,
        place,
        budget,
    }) = load_store(keys, &inline, KEY_STORE)?
    else {
        return Ok(None);
    };

    // A client of Java may name its trust store as its key store too.
    if store.keys.is_empty() && (is_needed || !store.has_aliases) {
        return Err(format!("{place}: {}", store.lacks("private key")));
    }

    let given = ["ssl.key.password", "ssl.keystore.password"].map(|key| keys.get(key));
    let advice = match given {
        [Some(_), _] => "is ssl.key.password right?",
        [None, Some(_)] => {
            "ssl.keystore.password does not open it, and ssl.key.password is not set"
        }
        [None, None] => "ssl.key.password is not set",
    };
    let mut passwords: Vec<&str> = given.into_iter().flatten().chain([""]).collect();
    passwords.dedup();

    let mut usable = Vec::new();
    let mut faults = Vec::new();
    for entry in &store.keys {
        match Identity::new(&store, entry, entry.key.open(&passwords, &budget), advice) {
            Ok(identity) => usable.push(identity),
            Err(sentence) => faults.push(sentence),
        }
    }

    if usable.is_empty() && !faults.is_empty() {
        return Err(format!("{place}: {}", faults.join("; ")));
    }
    for sentence in &faults {
        warn_once(&format!("{place}: a key is left unused: {sentence}"));
    }
    for sentence in usable.iter().flat_map(Identity::faults) {
        warn_once(&format!("{place}: {sentence}"));
    }
    Ok(Some(Identities::new(usable)))
}

/// Loads the trusted certificates from `ssl.truststore.*`, or else Java's trust store, or else the
/// system's. Set `vouches_for_clients` if they will authenticate clients. Falling back to the
/// system's store then logs a warning, since any public authority could issue a client certificate.
pub(crate) fn anchors(keys: &Keys, vouches_for_clients: bool) -> Result<Anchors, String> {
    let found = match load_store(keys, &["ssl.truststore.certificates"], TRUST_STORE)? {
        None => java_trust_store()?,
        found => found,
    };
    let Some(LoadedStore { store, place, .. }) = found else {
        if vouches_for_clients {
            let sentence = format!(
                "without {TRUST_STORE}, every public authority that this system trusts vouches for clients, \
                 under any name that it has signed"
            );
            warn_once(&keys.blame(CLIENT_AUTH, sentence));
        }
        return Ok(system_authorities());
    };

    if store.trusted.is_empty() {
        return Err(format!(
            "{place}: {}",
            store.lacks("certificate that is trusted")
        ));
    }

    let unusable = store
        .trusted
        .iter()
        .filter_map(|trusted| check_trusted(trusted).err());
    let malformed = (0..store.malformed_certificates).map(|_| MALFORMED_CERTIFICATE.to_owned());
    for sentence in unusable.chain(malformed) {
        warn_once(&format!("{place}: an entry can never be used: {sentence}"));
    }

    Ok(Anchors {
        certificates: store.trusted,
        description: format!("the trust store ({place})"),
    })
}

/// Saves the trust store for the server at `url` as PEM in the user's cache, for programs that
/// cannot read Kafka's settings. The file has the system's authorities too, since such a program
/// takes one file for all servers. Returns `None` without HTTPS or without a trust store.
pub fn save_authorities(url: &str, keys: &Keys) -> Result<Option<PathBuf>, String> {
    let Some(address) = url.strip_prefix("https://") else {
        return Ok(None);
    };
    let Some(own) = load_store(keys, &["ssl.truststore.certificates"], TRUST_STORE)? else {
        return Ok(None);
    };
    let all = [own.store.trusted, system_authorities().certificates].concat();
    let text: String = all
        .iter()
        .map(|trusted| pem("CERTIFICATE", &trusted.der))
        .collect();

    let host = address.split('/').next().unwrap_or_default();
    let home = std::env::home_dir().ok_or("there is no home folder to save it in")?;
    let folder = home.join(".cache/ottla");
    let file = folder.join(format!("authorities-{}.pem", host.replace(':', "-")));
    std::fs::create_dir_all(&folder)
        .and_then(|()| std::fs::write(&file, text))
        .map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(Some(file))
}

/// Checks that a certificate of the trust store is usable.
fn check_trusted(trusted: &Certificate) -> Result<(), String> {
    trusted.usable_key()?;
    // As in Java, the validity dates of a trusted CA are not checked.
    if trusted.is_authority() {
        trusted.check_authority(true)
    } else {
        trusted.check_validity(now())
    }
}

/// Returns the file that Java's options name as the trust store.
pub fn java_trust_store_path() -> Option<String> {
    java_options::find(JAVA_TRUST_STORE).map(|(_, path)| path)
}

/// Loads the trust store that the JVM option `javax.net.ssl.trustStore` names. Returns `None` if
/// the option is unset, or with a warning if the file does not exist.
fn java_trust_store() -> Result<Option<LoadedStore>, String> {
    let Some((variable, path)) = java_options::find(JAVA_TRUST_STORE) else {
        return Ok(None);
    };
    let mut keys = Keys::default();
    keys.set(JAVA_TRUST_STORE, &path, variable);

    // Java silently falls back to its own CAs.
    if path != "NONE" && matches!(std::fs::exists(&path), Ok(false)) {
        warn_once(&keys.blame(
            JAVA_TRUST_STORE,
            format!("{path} does not exist: the system's authorities count"),
        ));
        return Ok(None);
    }

    let password =
        java_options::find("javax.net.ssl.trustStorePassword").map(|(_, password)| password);
    read_store(
        &keys,
        JAVA_TRUST_STORE,
        password.as_deref().filter(|password| !password.is_empty()),
    )
}

/// Sets the TLS key store and its password in `keys` from Java's `javax.net.ssl.keyStore*` system
/// properties. Kafka honours those properties only when it connects to an OAuth identity provider.
pub(crate) fn use_java_key_store(keys: &mut Keys) {
    for (property, key) in [
        ("keyStore", KEY_STORE),
        ("keyStorePassword", "ssl.keystore.password"),
    ] {
        let found = java_options::find(&format!("javax.net.ssl.{property}"));
        if let Some((variable, value)) = found.filter(|(_, value)| value != "NONE") {
            keys.set(
                key,
                &value,
                &format!("{variable}: javax.net.ssl.{property}"),
            );
        }
    }
}

/// Loads the trusted CA certificates from `SSL_CERT_FILE`, or else from the first system bundle
/// that can be read.
fn system_authorities() -> Anchors {
    let mut paths = std::env::var("SSL_CERT_FILE")
        .into_iter()
        .chain(SYSTEM_STORES.map(str::to_owned));
    let read =
        |path: &String| Store::parse(&std::fs::read(path).ok()?, None, &Budget::default()).ok();
    let (store, path) = paths
        .find_map(|path| Some((read(&path)?, path)))
        .unwrap_or_default();
    let path = if path.is_empty() {
        "none were found"
    } else {
        &path
    };
    let description = format!("the system's authorities ({path}): set {TRUST_STORE}");
    Anchors {
        certificates: store.trusted,
        description,
    }
}

/// Loads a key store or trust store from the PEM text in the settings named by `inline`. If none of
/// them is set, reads the file whose path is in the setting `location`.
fn load_store(keys: &Keys, inline: &[&str], location: &str) -> Result<Option<LoadedStore>, String> {
    let Some(key) = inline.iter().find(|key| keys.get(key).is_some()) else {
        return read_store(
            keys,
            location,
            keys.get(&location.replace("location", "password")),
        );
    };
    let text: String = inline.iter().filter_map(|key| keys.get(key)).collect();
    parse_store(text.as_bytes(), None, keys.blame(key, "PEM"))
}

/// Loads the TLS keystore or truststore whose path is in the setting `key`. Returns `None` if that
/// is not set.
fn read_store(
    keys: &Keys,
    key: &str,
    password: Option<&str>,
) -> Result<Option<LoadedStore>, String> {
    let Some(path) = keys.get(key) else {
        return Ok(None);
    };
    let place = keys.blame(key, path);
    match std::fs::read(path) {
        Ok(file) => parse_store(&file, password, place),
        Err(_) if path == "NONE" => Err(format!(
            "{place}: Ottla reads stores from files only, not by PKCS11"
        )),
        Err(error) => Err(format!("{place}: {error}")),
    }
}

/// Parses a key store or trust store, whose origin `place` names in errors. The store is always
/// wrapped in `Some`, to suit callers for which a store is optional.
fn parse_store(
    file: &[u8],
    password: Option<&str>,
    place: String,
) -> Result<Option<LoadedStore>, String> {
    let budget = Budget::default();
    match Store::parse(file, password, &budget) {
        Ok(store) => Ok(Some(LoadedStore {
            store,
            place,
            budget,
        })),
        Err(sentence) => Err(format!("{place}: {sentence}")),
    }
}

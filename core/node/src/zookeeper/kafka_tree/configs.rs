//! Settings of users and clients: limits and credentials by the paths that Kafka 2.0 gave them.

use std::collections::BTreeMap;

use ottla_protocol::Str;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::metadata::MetadataImage;
use crate::metadata::quotas::QuotaEntity;
use crate::metadata::scram::ScramCredential;
use crate::zookeeper::acl::{base64, from_base64};

/// The quota entity type of users.
pub(crate) const USER: &str = "user";
/// The quota entity type of client ids.
pub(crate) const CLIENT_ID: &str = "client-id";
/// The quota entity type of IP addresses (KIP-612).
pub(crate) const IP: &str = "ip";
/// The name of the default entity in a path.
pub(crate) const DEFAULT: &str = "<default>";
/// SCRAM's mechanisms by their numbers.
pub(crate) const MECHANISMS: [(i8, &str); 2] = [(1, "SCRAM-SHA-256"), (2, "SCRAM-SHA-512")];

/// Returns the client quotas and SCRAM credentials as key-value settings, grouped by the path of
/// the znode in which Kafka would store them.
pub(crate) fn of_clients(image: &MetadataImage) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut all: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for (entity, limits) in &image.client_quotas.entities {
        let Some(path) = quota_path(entity) else {
            continue;
        };
        let limits = limits
            .iter()
            .map(|(key, limit)| (key.to_string(), limit.to_string()));
        all.entry(path).or_default().extend(limits);
    }

    for ((mechanism, user), credential) in &image.scram {
        let Some((_, name)) = MECHANISMS.iter().find(|(number, _)| number == mechanism) else {
            continue;
        };
        let settings = all
            .entry(format!("/config/users/{}", escaped(Some(user))))
            .or_default();
        settings.insert((*name).to_owned(), credential_text(credential));
    }
    all
}

/// Returns the path of the znode with an entity's quotas, such as `/config/users/alice`. Returns
/// `None` if the entity names no user, client id or IP address.
fn quota_path(entity: &QuotaEntity) -> Option<String> {
    let part = |kind: &str| entity.get(kind).map(|name| escaped(name.as_ref()));
    match (part(USER), part(CLIENT_ID)) {
        (Some(user), Some(client)) => Some(format!("/config/users/{user}/clients/{client}")),
        (Some(user), None) => Some(format!("/config/users/{user}")),
        (None, Some(client)) => Some(format!("/config/clients/{client}")),
        (None, None) => part(IP).map(|address| format!("/config/ips/{address}")),
    }
}

/// Formats a SCRAM credential as Kafka stored it in a user's znode.
pub(crate) fn credential_text(credential: &ScramCredential) -> String {
    let [salt, stored, server] = [
        &credential.salt,
        &credential.stored_key,
        &credential.server_key,
    ]
    .map(|bytes| base64(bytes));
    format!(
        "salt={salt},stored_key={stored},server_key={server},iterations={}",
        credential.iterations
    )
}

/// Converts a SCRAM credential in a user's znode to an AlterUserScramCredentials upsertion. That
/// request expects the salted password, which znodes do not hold. So `salted_password` carries the
/// stored key and server key instead, which a negated iteration count signals to the controller.
pub(crate) fn upsertion(user: &Str, mechanism: i8, text: &str) -> Option<ScramCredentialUpsertion> {
    let part = |name: &str| {
        text.split(',')
            .find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
    };
    let bytes = |name: &str| part(name).and_then(from_base64);
    let iterations: i32 = part("iterations")?
        .parse()
        .ok()
        .filter(|iterations| *iterations > 0)?;
    Some(ScramCredentialUpsertion {
        name: user.clone(),
        mechanism,
        iterations: iterations.wrapping_neg(),
        salt: bytes("salt")?.into(),
        salted_password: [bytes("stored_key")?, bytes("server_key")?].concat().into(),
    })
}

/// Percent-encodes an entity's name for use in a znode path. `None`, the default entity, becomes
/// [`DEFAULT`].
fn escaped(name: Option<&Str>) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
    name.map_or(DEFAULT.to_owned(), |name| {
        utf8_percent_encode(name, ESCAPED).to_string()
    })
}

/// Percent-decodes the name of a configuration entity, such as a user, from one component of a
/// znode path. Returns `Some(None)` for the default entity, and `None` if the name is malformed.
pub(crate) fn unescaped(part: &str) -> Option<Option<Str>> {
    if part == DEFAULT {
        return Some(None);
    }

    // The library would keep a malformed escape as it is, where Kafka refuses it.
    let has_digits = |rest: &str| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2;
    if !part.split('%').skip(1).all(has_digits) {
        return None;
    }
    let name = percent_decode_str(part).decode_utf8().ok()?;
    Some(Some(name.as_ref().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_survive_their_paths() {
        for name in ["u1", "CN=Some One,O=Ω", "a*b+c d/e%f~"] {
            let part = escaped(Some(&name.into()));
            assert!(!part.contains(['/', ' ', '*', '+']), "{part}");
            assert_eq!(unescaped(&part), Some(Some(name.into())));
        }
        assert_eq!(unescaped(DEFAULT), Some(None));
        assert_eq!(
            (unescaped("%4"), unescaped("%zz"), unescaped("%ff")),
            (None, None, None)
        );
    }
}

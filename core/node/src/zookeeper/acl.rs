//! Znode permissions and client identities: the schemes `world`, `auth`, `digest` and `ip`.

use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use core::net::IpAddr;
use std::sync::Arc;

use sha1::{Digest as _, Sha1};

use super::error::Code;
use super::jute::{Malformed, Reader, Writer};

pub(crate) const READ: i32 = 1;
pub(crate) const WRITE: i32 = 2;
pub(crate) const CREATE: i32 = 4;
pub(crate) const DELETE: i32 = 8;
pub(crate) const ADMIN: i32 = 16;
const ALL: i32 = READ | WRITE | CREATE | DELETE | ADMIN;

/// A ZooKeeper ACL identity: an authentication scheme and a name within it, such as `world:anyone`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Id {
    pub scheme: String,
    pub id: String,
}

/// One entry of a znode's ACL: an identity and the permissions granted to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acl {
    /// A sum of [`READ`] and the others.
    pub perms: i32,
    pub id: Id,
}

/// The ACL of a znode. A child shares its parent's list if they are equal.
pub(crate) type Acls = Arc<[Acl]>;

impl Id {
    /// Creates the identity in a ZooKeeper ACL, such as the id `anyone` of the scheme `world`.
    pub(crate) fn new(scheme: &str, id: impl Into<String>) -> Self {
        Self {
            scheme: scheme.to_owned(),
            id: id.into(),
        }
    }

    /// Decodes the identity in a ZooKeeper ACL: a scheme and an id, such as `world` and `anyone`.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            scheme: reader.string()?.to_owned(),
            id: reader.string()?.to_owned(),
        })
    }

    /// Encodes this ACL identity as two strings: its scheme and its id.
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.string(&self.scheme).string(&self.id);
    }

    /// Returns this ZooKeeper identity's user name, for a `whoAmI` response. For a `digest`
    /// identity, `user:hash`, the hash is left out.
    pub(crate) fn user(&self) -> &str {
        match self.scheme.as_str() {
            "digest" => self.id.split(':').next().unwrap_or_default(),
            _ => &self.id,
        }
    }

    /// Tells whether this is `world:anyone`, the identity that matches every client.
    fn is_anyone(&self) -> bool {
        self.scheme == "world" && self.id == "anyone"
    }

    /// Tells whether an ACL may name this identity.
    fn is_valid(&self) -> bool {
        match self.scheme.as_str() {
            "world" => self.id == "anyone",
            "digest" => self.id.split(':').count() == 2,
            "ip" => parse_network(&self.id).is_some(),
            _ => false,
        }
    }

    /// Tells whether this identity from a ZooKeeper ACL covers the identity `client`. In the `ip`
    /// scheme, it covers every address in its network.
    fn matches(&self, client: &Self) -> bool {
        self.scheme == client.scheme
            && match self.scheme.as_str() {
                "ip" => is_in_network(&client.id, &self.id),
                _ => self.id == client.id,
            }
    }
}

impl Acl {
    /// Decodes one ZooKeeper ACL entry: its permission bits, then the identity that they apply to.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            perms: reader.int()?,
            id: Id::read(reader)?,
        })
    }

    /// Reads the ACL entries of a ZooKeeper request. A null scheme or id is read as empty, since
    /// the Python client kazoo sends a null id for `auth`. As in Apache ZooKeeper, two cases fail:
    /// a null id for `world`, `digest` or `ip`, and a null in an entry that could duplicate an
    /// earlier entry.
    pub(crate) fn read_asked(reader: &mut Reader<'_>) -> Result<Vec<Self>, Malformed> {
        let mut asked: Vec<Self> = Vec::new();
        reader.vector(|reader| {
            let perms = reader.int()?;
            let scheme = reader.nullable_string()?;
            let id = reader.nullable_string()?;
            let is_needed = matches!(scheme, Some("world" | "digest" | "ip"));
            let is_like = |other: &Self| {
                other.perms == perms && scheme.is_none_or(|scheme| other.id.scheme == scheme)
            };
            let has_null = scheme.is_none() || id.is_none();
            if id.is_none() && is_needed || has_null && asked.iter().any(is_like) {
                return Err(Malformed);
            }

            asked.push(Self {
                perms,
                id: Id::new(scheme.unwrap_or_default(), id.unwrap_or_default()),
            });
            Ok(())
        })?;
        Ok(asked)
    }

    /// Encodes this ACL entry in ZooKeeper's wire format: its permissions, then its identity.
    pub(crate) fn write(&self, writer: &mut Writer) {
        self.id.write(writer.int(self.perms));
    }
}

/// Returns the ACL that gives everyone all permissions.
pub(crate) fn open() -> Acls {
    Arc::new([Acl {
        perms: ALL,
        id: Id::new("world", "anyone"),
    }])
}

/// Tells whether an ACL gives everyone all permissions.
pub(crate) fn is_open(acls: &[Acl]) -> bool {
    acls.iter()
        .any(|acl| acl.perms & ALL == ALL && acl.id.is_anyone())
}

/// Returns the ACL that lets everyone read.
pub(crate) fn read_only() -> Acls {
    Arc::new([Acl {
        perms: READ,
        id: Id::new("world", "anyone"),
    }])
}

/// Checks that a client with the identities `ids` has at least one of `perms`.
pub(crate) fn check(acls: &[Acl], perms: i32, ids: &[Id]) -> Result<(), Code> {
    let allows = |acl: &Acl| {
        acl.perms & perms != 0
            && (acl.id.is_anyone() || ids.iter().any(|client| acl.id.matches(client)))
    };
    if acls.is_empty() || acls.iter().any(allows) {
        Ok(())
    } else {
        Err(Code::NoAuth)
    }
}

/// Validates the ACL entries that a ZooKeeper client requests, and drops duplicates. The scheme
/// `auth` means "whoever I am logged in as", so such an entry is expanded to the client's `digest`
/// identities in `ids`.
pub(crate) fn resolve(asked: &[Acl], ids: &[Id]) -> Result<Acls, Code> {
    let mut resolved: Vec<Acl> = Vec::new();
    for (at, acl) in asked.iter().enumerate() {
        if asked.iter().take(at).any(|earlier| earlier == acl) {
            continue;
        }

        if acl.id.scheme == "auth" {
            let known = ids.iter().filter(|id| id.scheme == "digest");
            let before = resolved.len();
            resolved.extend(known.map(|id| Acl {
                perms: acl.perms,
                id: id.clone(),
            }));
            if resolved.len() == before {
                return Err(Code::InvalidAcl);
            }
        } else if acl.id.is_valid() {
            resolved.push(acl.clone());
        } else {
            return Err(Code::InvalidAcl);
        }
    }

    if resolved.is_empty() {
        Err(Code::InvalidAcl)
    } else {
        Ok(resolved.into())
    }
}

/// Handles ZooKeeper's `addauth`, and returns the identity that the client gains. The scheme
/// `digest` derives it from the `user:password` in `auth`, and `ip` uses `host`. Any other scheme
/// fails.
pub(crate) fn authenticate(scheme: &str, auth: Option<&[u8]>, host: &str) -> Result<Id, Code> {
    match scheme {
        "digest" => {
            let auth = auth.ok_or(Code::AuthFailed)?;
            let text = std::str::from_utf8(auth).map_err(|_| Code::AuthFailed)?;
            let user = text.split(':').next().unwrap_or_default();
            Ok(Id::new(
                "digest",
                format!("{user}:{}", base64(&Sha1::digest(auth))),
            ))
        }
        "ip" => Ok(Id::new("ip", host)),
        _ => Err(Code::AuthFailed),
    }
}

/// Hides password digests, for a client that may read an ACL but not change it.
pub(crate) fn masked(acls: &[Acl]) -> Vec<Acl> {
    let mask = |acl: &Acl| {
        let mut acl = acl.clone();
        if acl.id.scheme == "digest" {
            acl.id.id = format!("{}:x", acl.id.user());
        }
        acl
    };
    acls.iter().map(mask).collect()
}

/// Parses `address` or `address/bits` into the address, its width in bits and the prefix length.
fn parse_network(text: &str) -> Option<(u128, u32, u32)> {
    let (address, bits) = text
        .split_once('/')
        .map_or((text, None), |(address, bits)| (address, Some(bits)));
    let (number, width) = parse_address(address)?;
    let bits = bits
        .map_or(Some(width), |bits| bits.parse().ok())
        .filter(|bits| *bits <= width)?;
    Some((number, width, bits))
}

/// Parses an IP address into its numeric value and its width in bits.
fn parse_address(address: &str) -> Option<(u128, u32)> {
    Some(match address.parse().ok()? {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    })
}

/// Tells whether an IP address is in the network `text`, written as `address` or `address/bits`.
/// Returns false if either is malformed.
fn is_in_network(address: &str, text: &str) -> bool {
    let (Some((address, width)), Some((of_network, its_width, bits))) =
        (parse_address(address), parse_network(text))
    else {
        return false;
    };
    let differing = address ^ of_network;
    width == its_width
        && differing
            .checked_shr(width.saturating_sub(bits))
            .unwrap_or(0)
            == 0
}

/// Encodes bytes as base64 (RFC 4648).
pub(crate) fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Decodes base64, with or without padding. Returns `None` if the text is invalid.
pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    let lenient = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        NO_PAD.with_decode_allow_trailing_bits(true),
    );
    lenient.decode(text.trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(perms: i32, scheme: &str, id: &str) -> Acl {
        Acl {
            perms,
            id: Id::new(scheme, id),
        }
    }

    #[test]
    fn a_digest_is_zookeepers() {
        // From ZooKeeper's own documentation and tests.
        let id = authenticate("digest", Some(b"super:test"), "").unwrap();
        assert_eq!(id.id, "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
        assert_eq!(id.user(), "super");
        assert_eq!(
            ["", "f", "fo", "foo"].map(|text| base64(text.as_bytes())),
            ["", "Zg==", "Zm8=", "Zm9v"]
        );

        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(from_base64(&base64(&all)), Some(all));
        assert_eq!(
            (from_base64("Zg=="), from_base64("Z g")),
            (Some(b"f".to_vec()), None)
        );
    }

    #[test]
    fn addresses_are_of_networks() {
        for (address, network, is_in) in [
            ("10.1.2.3", "10.0.0.0/8", true),
            ("11.1.2.3", "10.0.0.0/8", false),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.4", "10.1.2.3", false),
            ("10.1.2.3", "0.0.0.0/0", true),
            ("::1", "::/0", true),
            ("::1", "0.0.0.0/0", false),
        ] {
            assert_eq!(
                is_in_network(address, network),
                is_in,
                "{address} {network}"
            );
        }
        assert!(parse_network("10.0.0.0/33").is_none() && parse_network("10.0.0").is_none());
    }

    #[test]
    fn a_list_is_resolved() {
        let me = [Id::new("ip", "127.0.0.1"), Id::new("digest", "me:x")];
        let twice = [
            acl(1, "world", "anyone"),
            acl(1, "world", "anyone"),
            acl(31, "auth", ""),
        ];
        assert_eq!(
            *resolve(&twice, &me).unwrap(),
            [acl(1, "world", "anyone"), acl(31, "digest", "me:x")]
        );

        for refused in [
            acl(31, "auth", ""),
            acl(31, "world", "me"),
            acl(31, "digest", "me"),
            acl(31, "x", "y"),
        ] {
            assert_eq!(resolve(&[refused], &me[..1]), Err(Code::InvalidAcl));
        }

        assert_eq!(resolve(&[], &me), Err(Code::InvalidAcl));
        assert_eq!(check(&[acl(READ, "digest", "me:x")], READ, &me), Ok(()));
        assert_eq!(
            check(&[acl(READ, "digest", "me:x")], WRITE, &me),
            Err(Code::NoAuth)
        );
        assert_eq!(
            check(&[acl(READ, "digest", "me:x")], READ, &me[..1]),
            Err(Code::NoAuth)
        );
    }
}

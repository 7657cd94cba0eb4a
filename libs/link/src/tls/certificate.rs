//! An X.509 certificate: its fields, and what its extensions allow.

use std::fmt;

use super::der::{BIT_STRING, BOOLEAN, Der, FIRST, INTEGER, OCTET_STRING, SEQUENCE};
use super::host;
use super::name::Name;
use super::signature::{Algorithm, PublicKey};

const KEY_USAGE: &str = "2.5.29.15";
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
pub(crate) const NAME_CONSTRAINTS: &str = "2.5.29.30";
pub(crate) const POLICIES: &str = "2.5.29.32";
pub(crate) const POLICY_MAPPINGS: &str = "2.5.29.33";
pub(crate) const POLICY_CONSTRAINTS: &str = "2.5.29.36";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
pub(crate) const INHIBIT_ANY_POLICY: &str = "2.5.29.54";
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";
/// The extensions that may be critical.
const HEEDED: [&str; 10] = [
    KEY_USAGE,
    ALTERNATIVE_NAMES,
    BASIC_CONSTRAINTS,
    NAME_CONSTRAINTS,
    POLICIES,
    POLICY_MAPPINGS,
    POLICY_CONSTRAINTS,
    EXTENDED_KEY_USAGE,
    INHIBIT_ANY_POLICY,
    NETSCAPE_TYPE,
];
const EXTENSIONS: u8 = 0xa3;
const EXTENSIONS_MAX: usize = 100;

/// A certificate that is parsed but not validated.
#[derive(Clone, Debug)]
pub(crate) struct Certificate {
    pub der: Vec<u8>,
    pub subject: Name,
    pub issuer: Name,
    /// The public key, or the reason why it cannot be used.
    pub key: Result<PublicKey, String>,
    /// The part that the issuer has signed.
    signed: Vec<u8>,
    pub algorithm: Result<Algorithm, String>,
    signature: Vec<u8>,
    is_version_1: bool,
    not_before: Time,
    not_after: Time,
    extensions: Vec<Extension>,
}

/// The use of a certificate in TLS: to authenticate a client or a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Server,
}

/// An X.509 certificate extension: its OID, its critical flag and its undecoded value.
#[derive(Clone, Debug)]
struct Extension {
    oid: String,
    is_critical: bool,
    value: Vec<u8>,
}

/// A time in a certificate, as year, month, day, hour, minute and second in UTC.
#[derive(Clone, Copy, Debug)]
struct Time([i64; 6]);

impl Certificate {
    /// Parses a certificate. Trailing bytes are ignored: OpenSSL's `TRUSTED CERTIFICATE` has some.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let der = Der(bytes).whole()?;
        let mut outer = Der(der).take(SEQUENCE)?;
        let signed = outer.whole()?;
        let mut fields = Der(signed).take(SEQUENCE)?;
        let is_version_1 = fields
            .take(FIRST)
            .is_none_or(|mut version| version.number() == Some(0));
        fields.take(INTEGER)?;

        let (algorithm, parameters) = fields.identified()?;
        outer
            .identified()
            .filter(|(repeated, _)| *repeated == algorithm)?;
        let issuer = Name::parse(fields.take(SEQUENCE)?)?;
        let mut validity = fields.take(SEQUENCE)?;
        let subject = Name::parse(fields.take(SEQUENCE)?)?;
        let mut key = fields.take(SEQUENCE)?;
        let (key_type, key_parameters) = key.identified()?;
        let optional = fields.each(Der::any)?;
        let extensions = match optional.into_iter().find(|(tag, _)| *tag == EXTENSIONS) {
            Some((_, mut all)) => Extension::parse_all(all.take(SEQUENCE)?)?,
            None => Vec::new(),
        };
        Some(Self {
            der: der.to_vec(),
            subject,
            issuer,
            key: PublicKey::parse(&key_type, key_parameters, key.bits()?),
            signed: signed.to_vec(),
            algorithm: Algorithm::parse(&algorithm, parameters),
            signature: outer.take(BIT_STRING)?.0.get(1..)?.to_vec(),
            is_version_1,
            not_before: Time::parse(&mut validity)?,
            not_after: Time::parse(&mut validity)?,
            extensions,
        })
    }

    /// Tells whether the certificate's subject equals its issuer. The signature is not checked.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Tells whether this certificate's signature was made with the key of `issuer`. Returns `None`
    /// if the key or algorithm is unsupported.
    pub(crate) fn is_signed_by(&self, issuer: &Self) -> Option<bool> {
        Some(issuer.key.as_ref().ok()?.has_signed(
            *self.algorithm.as_ref().ok()?,
            &self.signed,
            &self.signature,
        ))
    }

    /// Returns the public key, or a message that says why it cannot be used.
    pub(crate) fn usable_key(&self) -> Result<&PublicKey, String> {
        self.key.as_ref().map_err(|cause| {
            format!("{self} has a key that is {cause}: replace it with one of keytool -genkeypair -keyalg EC")
        })
    }

    /// Refuses a signature that is weak or unknown.
    pub(crate) fn check_algorithm(&self) -> Result<(), String> {
        self.algorithm.clone().and_then(Algorithm::sound).map(drop).map_err(|cause| {
            format!("{self} is signed with {cause}: have it signed again, as by openssl x509 -req -sha256")
        })
    }

    /// Checks that `now`, in seconds since the epoch, is within the validity period.
    pub(crate) fn check_validity(&self, now: i64) -> Result<(), String> {
        match now {
            _ if now < self.not_before.seconds() => {
                Err(format!("{self} is not valid before {}", self.not_before))
            }
            _ if now > self.not_after.seconds() => {
                Err(format!("{self} has expired on {}", self.not_after))
            }
            _ => Ok(()),
        }
    }

    /// Fails if the certificate has a critical extension that is not understood.
    pub(crate) fn check_critical_extensions(&self) -> Result<(), String> {
        let is_unknown =
            |extension: &&Extension| extension.is_critical && !HEEDED.contains(&&*extension.oid);
        match self.extensions.iter().find(is_unknown) {
            Some(Extension { oid, .. }) => Err(format!(
                "{self} has the unknown critical extension {oid:.100}"
            )),
            None => Ok(()),
        }
    }

    /// Tells whether this is a CA certificate. An X.509 version 1 certificate has no CA flag, and
    /// counts as a CA if it is self-issued.
    pub(crate) fn is_authority(&self) -> bool {
        let flag = self
            .extension_sequence(BASIC_CONSTRAINTS)
            .and_then(|mut constraints| constraints.take(BOOLEAN));
        flag.is_some_and(|flag| matches!(flag.0, [1..=0xff]))
            || (self.is_version_1 && self.is_self_issued())
    }

    /// Checks that this certificate may act as a CA and sign other certificates. An X.509 version 1
    /// certificate has no CA flag, so it can qualify only if it is in the trust store
    /// (`is_trusted`).
    pub(crate) fn check_authority(&self, is_trusted: bool) -> Result<(), String> {
        const CERTIFICATE_SIGNING: u8 = 0x04;
        if !self.is_authority() || (self.is_version_1 && !is_trusted) {
            return Err(format!(
                "{self} may not sign certificates: it needs basicConstraints=CA:TRUE (keytool -ext bc:c)"
            ));
        }

        if self.allows(KEY_USAGE, CERTIFICATE_SIGNING) {
            self.usable_key().map(drop)
        } else {
            Err(format!(
                "{self} may not sign certificates: its keyUsage lacks keyCertSign"
            ))
        }
    }

    /// Returns how many intermediate CAs may follow this one (`pathlen`).
    pub(crate) fn path_length_max(&self) -> Option<u32> {
        let mut constraints = self.extension_sequence(BASIC_CONSTRAINTS)?;
        constraints.take(BOOLEAN);
        constraints.number()
    }

    /// Checks that the certificate's key usage extensions allow it to identify a TLS client or
    /// server, as `role` says. It applies Java's rules.
    pub(crate) fn check_role(&self, role: Role) -> Result<(), String> {
        const DIGITAL_SIGNATURE: u8 = 0x80;
        const ANY_USAGE: &str = "2.5.29.37.0";
        // Netscape's and Microsoft's "server gated cryptography" count as serverAuth.
        let (name, netscape_bit, usages): (_, _, &[&str]) = match role {
            Role::Client => ("clientAuth", 0x80, &["1.3.6.1.5.5.7.3.2"]),
            Role::Server => (
                "serverAuth",
                0x40,
                &[
                    "1.3.6.1.5.5.7.3.1",
                    "2.16.840.1.113730.4.1",
                    "1.3.6.1.4.1.311.10.3.3",
                ],
            ),
        };
        let has_usage = self.extension(EXTENDED_KEY_USAGE).is_none() || {
            let given = self
                .extension_sequence(EXTENDED_KEY_USAGE)
                .and_then(|all| all.each(Der::oid));
            given
                .unwrap_or_default()
                .iter()
                .any(|oid| oid == ANY_USAGE || usages.contains(&oid.as_str()))
        };

        let lack = match () {
            () if !has_usage => format!("extendedKeyUsage lacks {name}"),
            () if !self.allows(KEY_USAGE, DIGITAL_SIGNATURE) => {
                "keyUsage lacks digitalSignature".to_owned()
            }
            () if !self.allows(NETSCAPE_TYPE, netscape_bit) => format!("nsCertType lacks {role}"),
            () => return Ok(()),
        };
        Err(format!("{self} is not for a {role}: its {lack}"))
    }

    /// Returns the tag and contents of each subject alternative name, or `None` if they are
    /// malformed.
    pub(crate) fn alternative_names(&self) -> Option<Vec<(u8, Der<'_>)>> {
        match self.extension(ALTERNATIVE_NAMES) {
            Some(mut value) => value.take(SEQUENCE)?.each(Der::any),
            None => Some(Vec::new()),
        }
    }

    /// Returns its DNS names, or the common name if it has none.
    pub(crate) fn host_names(&self) -> Vec<String> {
        let Some(names) = self.alternative_names() else {
            return Vec::new();
        };
        let names = names.into_iter().filter(|(tag, _)| *tag == host::DNS_NAME);
        let mut names: Vec<String> = names
            .map(|(_, name)| String::from_utf8_lossy(name.0).into_owned())
            .collect();

        if names.is_empty() {
            names.extend(
                self.subject
                    .common_name()
                    .filter(|name| host::is_pattern(name))
                    .map(str::to_owned),
            );
        }
        names
    }

    /// Returns the DER value of the X.509 extension with this OID, if the certificate has one.
    pub(crate) fn extension(&self, oid: &str) -> Option<Der<'_>> {
        self.extensions
            .iter()
            .find(|extension| extension.oid == oid)
            .map(|extension| Der(&extension.value))
    }

    /// Returns the contents of the X.509 extension with this OID. Returns `None` if the extension
    /// is missing or is not a DER `SEQUENCE`.
    fn extension_sequence(&self, oid: &str) -> Option<Der<'_>> {
        self.extension(oid)?.take(SEQUENCE)
    }

    /// Returns whether the bit string extension `oid`, such as key usage, has the flag `bit` set in
    /// its first byte. An absent extension allows everything.
    fn allows(&self, oid: &str, bit: u8) -> bool {
        self.extension(oid).is_none_or(|mut value| {
            value
                .take(BIT_STRING)
                .and_then(|flags| flags.0.get(1))
                .is_some_and(|byte| byte & bit != 0)
        })
    }
}

impl fmt::Display for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the certificate of {}", self.subject)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Client {
            "client"
        } else {
            "server"
        })
    }
}

impl Extension {
    /// Parses all extensions. A duplicate is refused, since it could be read in two ways.
    fn parse_all(all: Der<'_>) -> Option<Vec<Self>> {
        let mut extensions = Vec::<Self>::new();
        for (oid, mut fields) in all
            .each(Der::identified)
            .filter(|all| all.len() <= EXTENSIONS_MAX)?
        {
            if extensions.iter().any(|other| other.oid == oid) {
                return None;
            }
            let is_critical = fields.take(BOOLEAN).is_some_and(|flag| flag.0 != [0]);
            extensions.push(Self {
                oid,
                is_critical,
                value: fields.take(OCTET_STRING)?.0.to_vec(),
            });
        }
        Some(extensions)
    }
}

impl Time {
    /// Reads the next time of an X.509 certificate's validity period: `YYMMDDhhmm[ss]Z` or
    /// `YYYYMMDDhhmm[ss[.fff]]Z`.
    fn parse(validity: &mut Der<'_>) -> Option<Self> {
        const UTC_TIME: u8 = 0x17;
        let (tag, Der(text)) = validity.any()?;
        let digits = text
            .strip_suffix(b"Z")?
            .split(|byte| *byte == b'.')
            .next()?;
        let digits = Some(digits).filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
        let mut pairs = digits
            .as_chunks()
            .0
            .iter()
            .map(|[tens, ones]| i64::from((tens - b'0') * 10 + (ones - b'0')));
        let year = match (tag, pairs.next()?) {
            (UTC_TIME, year @ ..50) => 2000 + year,
            (UTC_TIME, year) => 1900 + year,
            (_, century) => century * 100 + pairs.next()?,
        };

        Some(Self([
            year,
            pairs.next()?,
            pairs.next()?,
            pairs.next()?,
            pairs.next()?,
            pairs.next().unwrap_or(0),
        ]))
    }

    /// Returns the seconds since the epoch.
    fn seconds(self) -> i64 {
        let [year, month, day, hour, minute, second] = self.0;
        // Years that begin in March have their leap day last.
        let (year, month) = if month < 3 {
            (year - 1, month + 9)
        } else {
            (year, month - 3)
        };
        let days =
            year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
        ((days * 24 + hour) * 60 + minute) * 60 + second
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [year, month, day, hour, minute, _] = self.0;
        write!(f, "{year}-{month:02}-{day:02} {hour:02}:{minute:02} UTC")
    }
}

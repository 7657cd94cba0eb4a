//! Name constraints: the names that an authority may sign for (RFC 5280, section 4.2.1.10).

use crate::tls::certificate::{Certificate, NAME_CONSTRAINTS};
use crate::tls::der::{Der, FIRST, SECOND, SEQUENCE};
use crate::tls::host::{self, DNS_NAME, IP_ADDRESS};
use crate::tls::name::{Name, quoted};

const EMAIL_ADDRESS: u8 = 0x81;
const DIRECTORY_NAME: u8 = 0xa4;
const URI: u8 = 0x86;
const COMPARISONS_MAX: usize = 100_000;

/// An X.509 `GeneralName`: one of a certificate's names, or the base of a subtree in a name
/// constraint.
enum GeneralName {
    Dns(String),
    Email(String),
    Uri(String),
    /// An IP address. In a constraint, the mask follows the address.
    Ip(Vec<u8>),
    Directory(Name),
    /// A name of another type, with its tag.
    Other(u8, Vec<u8>),
}

/// Checks every name in `certificate` against the name constraints of the CA `authority`. A
/// server's common name is included if it serves as the host name.
pub(crate) fn check(
    authority: &Certificate,
    certificate: &Certificate,
    is_server: bool,
) -> Result<(), String> {
    let Some(constraints) = authority.extension(NAME_CONSTRAINTS) else {
        return Ok(());
    };
    let [permitted, excluded] = subtrees(constraints)
        .ok_or_else(|| format!("{authority} has name constraints that cannot be read"))?;
    let names = constrained_names(certificate, is_server)
        .filter(|names| {
            names.len().saturating_mul(permitted.len() + excluded.len()) <= COMPARISONS_MAX
        })
        .ok_or_else(|| format!("{certificate} has malformed or too many alternative names"))?;
    let is_allowed = |name: &&GeneralName| {
        let mut permits = permitted
            .iter()
            .filter_map(|base| name.is_within(base, false))
            .peekable();
        (permits.peek().is_none() || permits.any(|is_within| is_within))
            && excluded
                .iter()
                .all(|base| name.is_within(base, true) != Some(true))
    };

    match names.iter().find(|name| !is_allowed(name)) {
        Some(name) => Err(format!(
            "{certificate} names {}, which the name constraints of {} do not allow",
            name.described(),
            authority.subject
        )),
        None => Ok(()),
    }
}

/// Parses an X.509 name constraints extension into its permitted and its excluded names, in that
/// order. Returns `None` if it is malformed, or limits a subtree with `minimum` or `maximum`, which
/// RFC 5280 forbids.
fn subtrees(mut constraints: Der<'_>) -> Option<[Vec<GeneralName>; 2]> {
    let mut fields = constraints.take(SEQUENCE)?;
    let mut bases = |tag| {
        fields.take(tag).unwrap_or_default().each(|rest| {
            let mut subtree = rest.take(SEQUENCE)?;
            let (kind, contents) = subtree.any()?;
            let base = GeneralName::parse(kind, contents)?;
            // RFC 5280 allows only a minimum of 0, and no maximum.
            matches!(subtree.0, [] | [0x80, 1, 0]).then_some(base)
        })
    };

    let permitted = bases(FIRST)?;
    let excluded = bases(SECOND)?;
    fields.0.is_empty().then_some([permitted, excluded])
}

/// Collects the certificate's subject and alternative names, to be checked against a CA's X.509
/// name constraints. A server's host names are included. Returns `None` if a name is malformed.
fn constrained_names(certificate: &Certificate, is_server: bool) -> Option<Vec<GeneralName>> {
    let alternatives = certificate
        .alternative_names()?
        .into_iter()
        .map(|(tag, contents)| GeneralName::parse(tag, contents));
    let mut names = alternatives.collect::<Option<Vec<_>>>()?;
    let subject = &certificate.subject;

    if names.is_empty() {
        names.extend(
            subject
                .email_addresses()
                .map(str::to_owned)
                .map(GeneralName::Email),
        );
    }

    if is_server {
        names.extend(certificate.host_names().into_iter().map(GeneralName::Dns));
    }
    if !subject.is_empty() {
        names.push(GeneralName::Directory(subject.clone()));
    }
    Some(names)
}

impl GeneralName {
    /// Parses an X.509 `GeneralName`, such as a DNS name or an IP address, from its DER tag and
    /// contents. Returns `None` if it is malformed.
    fn parse(tag: u8, mut contents: Der<'_>) -> Option<Self> {
        let text = String::from_utf8_lossy(contents.0).to_ascii_lowercase();
        Some(match tag {
            DNS_NAME => Self::Dns(text),
            EMAIL_ADDRESS => Self::Email(text),
            URI => Self::Uri(text),
            IP_ADDRESS => Self::Ip(contents.0.to_vec()),
            DIRECTORY_NAME => Self::Directory(Name::parse(contents.take(SEQUENCE)?)?),
            _ => Self::Other(tag, contents.0.to_vec()),
        })
    }

    /// Tells whether this certificate name falls under the X.509 name constraint `base`. Returns
    /// `None` if they are different kinds of name. Returns `Some(in_doubt)` if the answer is
    /// uncertain, as for a name with a wildcard.
    fn is_within(&self, base: &Self, in_doubt: bool) -> Option<bool> {
        Some(match (self, base) {
            (Self::Dns(_), Self::Dns(base)) if base.is_empty() => true,
            (Self::Dns(name), Self::Dns(base)) => {
                let below = base.strip_prefix('.');
                let name = host::labels(name);
                let base = host::labels(below.unwrap_or(base));
                name.len() >= base.len() + usize::from(below.is_some())
                    && name.iter().zip(&base).all(|(name, base)| {
                        name == base || (in_doubt && host::matches_label(name, base))
                    })
            }
            (Self::Email(name), Self::Email(base)) if base.contains('@') => name == base,
            (Self::Email(name), Self::Email(base)) => name
                .rsplit_once('@')
                .map_or(in_doubt, |(_, domain)| is_in_domain(domain, base)),
            (Self::Uri(name), Self::Uri(base)) => {
                let uri = name
                    .parse::<http::Uri>()
                    .ok()
                    .filter(|uri| uri.scheme().is_some());
                uri.as_ref()
                    .and_then(http::Uri::host)
                    .map_or(in_doubt, |host| is_in_domain(host, base))
            }
            (Self::Ip(address), Self::Ip(base)) => {
                let (network, mask) = base.split_at(base.len() / 2);
                let mut bytes = address.iter().zip(network).zip(mask);
                address.len() == network.len()
                    && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0)
            }
            (Self::Directory(name), Self::Directory(base)) => name.is_within(base),
            (Self::Other(tag, name), Self::Other(base_tag, base)) if tag == base_tag => {
                name == base || in_doubt
            }
            _ => return None,
        })
    }

    /// Formats the name for an error message.
    fn described(&self) -> String {
        match self {
            Self::Dns(text) | Self::Email(text) | Self::Uri(text) => quoted(text),
            Self::Ip(bytes) => {
                host::address(bytes).map_or("an address".to_owned(), |address| address.to_string())
            }
            Self::Directory(name) => name.to_string(),
            Self::Other(..) => "an alternative name of another type".to_owned(),
        }
    }
}

/// Returns whether a host matches the name constraint `base`. With a leading dot, `base` matches
/// all hosts in that domain; without one, only that exact host.
fn is_in_domain(host: &str, base: &str) -> bool {
    base.is_empty()
        || if base.starts_with('.') {
            host.ends_with(base)
        } else {
            host == base
        }
}

//! A side's own keys, each with its chain, and the choice among them in a handshake.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::{Certificate, Role};
use super::der::{Der, SEQUENCE};
use super::host;
use super::name::{Name, quoted};
use super::passwords::Failure;
use super::path::LENGTH_MAX;
use super::private_key::{KeyPair, PrivateKey};
use super::store::{KeyEntry, Store};

/// A private key and its certificates.
#[derive(Debug)]
pub(crate) struct Identity {
    alias: String,
    /// Never empty; the key's own certificate is first.
    chain: Vec<Certificate>,
    certified: Arc<CertifiedKey>,
}

/// The usable private keys of a key store with their certificates, in the order in which Java tries
/// them.
#[derive(Debug, Default)]
pub(crate) struct Identities(Vec<Identity>);

impl Identity {
    /// Creates a TLS identity, a private key with its certificate chain, from a key store entry.
    /// `opened` is the decrypted key, or the reason why decryption failed. `password_advice` is
    /// added to the error for a wrong password.
    pub(crate) fn new(
        store: &Store,
        entry: &KeyEntry,
        opened: Result<Vec<u8>, Failure>,
        password_advice: &str,
    ) -> Result<Self, String> {
        let named = describe_key(store, entry);
        let bytes = opened.map_err(|failure| match failure {
            Failure::Password => format!("{named} cannot be decrypted: {password_advice}"),
            Failure::Malformed => format!("{named} is malformed"),
            Failure::Unsupported(name) => format!(
                "{named} is encrypted with {name}, which Ottla does not take: openssl pkcs8 -topk8 -v2 aes256 \
                 converts a key, and openssl pkcs12 -nodes a store"
            ),
        })?;
        let key = PrivateKey::parse(&bytes).map_err(|cause| {
            if cause == super::signature::UNNAMED_CURVE {
                format!("{named} is {cause}: openssl ec -param_enc named_curve converts it")
            } else {
                format!("{named} is {cause}: replace it with one of keytool -genkeypair -keyalg EC")
            }
        })?;

        let is_own =
            |own: &&Certificate| own.key.as_ref().is_ok_and(|public| key.belongs_to(public));
        let mut chain = entry.chain.clone();
        if chain.first().filter(is_own).is_none() {
            let own = store
                .certificates
                .iter()
                .filter(is_own)
                .min_by_key(|own| !is_valid(own));
            chain = vec![
                own.ok_or_else(|| format!("no certificate belongs to {named}"))?
                    .clone(),
            ];
        }

        complete_chain(&mut chain, &store.certificates);
        let pair = KeyPair(Arc::new(key), chain[0].usable_key()?.clone());
        let sent = chain
            .iter()
            .map(|certificate| certificate.der.clone().into())
            .collect();
        let certified = Arc::new(CertifiedKey::new(sent, Arc::new(pair)));
        Ok(Self {
            alias: entry.alias.clone(),
            chain,
            certified,
        })
    }

    /// Lists the problems in this certificate chain for which peers will reject it, such as an
    /// expired certificate or an unacceptable algorithm.
    pub(crate) fn faults(&self) -> impl Iterator<Item = String> {
        let issued = self
            .chain
            .iter()
            .filter(|certificate| !certificate.is_self_issued());
        let faults = issued.map(|issued| {
            issued
                .check_validity(now())
                .and_then(|()| issued.check_algorithm())
        });
        let own = self
            .chain
            .first()
            .filter(|own| own.is_self_issued())
            .map(|own| own.check_validity(now()));
        own.into_iter().chain(faults).filter_map(Result::err)
    }

    /// Returns whether this client certificate comes from one of `issuers`, the authorities that a
    /// server accepts. The issuer of any certificate in the chain may match. So may its subject,
    /// since the server may trust that certificate directly.
    fn is_issued_by_any(&self, issuers: &[Name]) -> bool {
        let mut names = self
            .chain
            .iter()
            .flat_map(|certificate| [&certificate.issuer, &certificate.subject]);
        names.any(|name| issuers.contains(name))
    }

    /// Returns the index of the first signature scheme that suits this identity's key, if any.
    fn scheme_position(&self, schemes: &[SignatureScheme]) -> Option<usize> {
        let key = self.chain[0].key.as_ref().ok()?;
        schemes
            .iter()
            .position(|scheme| key.algorithm_of(*scheme).is_some())
    }
}

impl Identities {
    /// Creates a set of TLS identities, in the order that Java's default key manager gets from its
    /// `HashMap` of aliases. A client with two equally suitable keys then picks the same one as in
    /// Java, and so gets the same principal.
    pub(crate) fn new(mut identities: Vec<Identity>) -> Self {
        let buckets = (identities.len() * 4)
            .div_ceil(3)
            .next_power_of_two()
            .max(16);
        identities.sort_by_key(|identity| {
            let units = identity.alias.encode_utf16();
            let hash = units.fold(0_u32, |hash, unit| {
                hash.wrapping_mul(31).wrapping_add(unit.into())
            });
            (hash ^ (hash >> 16)) as usize % buckets
        });
        Self(identities)
    }

    /// Chooses the private key and certificate chain for a TLS handshake. Unlike Java, it prefers
    /// keys that suit `role` (client or server) and that the peer would accept. After that, as in
    /// Java, the order of the peer's signature `schemes` decides, and then the keys' own order.
    fn choose(
        &self,
        role: Role,
        schemes: &[SignatureScheme],
        host: Option<&ServerName<'_>>,
        issuers: &[Name],
    ) -> Option<Arc<CertifiedKey>> {
        let wanted = self
            .0
            .iter()
            .filter(|identity| issuers.is_empty() || identity.is_issued_by_any(issuers));
        let best = wanted.min_by_key(|identity| {
            let own = &identity.chain[0];
            let position = identity.scheme_position(schemes);
            let drawbacks = [
                position.is_none(),
                own.check_role(role).is_err(),
                own.is_authority() && own.alternative_names().is_none_or(|names| names.is_empty()),
                identity.faults().next().is_some(),
                host.is_some_and(|host| host::check(own, host).is_err()),
                own.is_self_issued() && issuers.is_empty(),
            ];
            (drawbacks, position)
        });
        best.map(|identity| Arc::clone(&identity.certified))
    }
}

impl ResolvesServerCert for Identities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello
            .server_name()
            .and_then(|name| ServerName::try_from(name).ok());
        self.choose(Role::Server, hello.signature_schemes(), host.as_ref(), &[])
    }
}

/// As in Java, a client shows no certificate unless the server names its issuer, or names none. A
/// server with `ssl.client.auth=requested` then takes it as anonymous.
impl ResolvesClientCert for Identities {
    fn resolve(&self, hints: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let issuers: Vec<_> = hints
            .iter()
            .filter_map(|hint| Name::parse(Der(hint).take(SEQUENCE)?))
            .collect();
        self.choose(Role::Client, schemes, None, &issuers)
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Appends the issuer certificates that `chain` lacks, taking them from `all`. Cross-signing can
/// give several paths to a root. One whole path is then appended first, followed by the other
/// paths' certificates, so that the peer can choose.
fn complete_chain(chain: &mut Vec<Certificate>, all: &[Certificate]) {
    let given = chain.len();
    while let Some(issuer) = next_issuer(chain, chain.len() - 1, all) {
        chain.push(issuer.clone());
    }
    while let Some(issuer) = (given - 1..chain.len())
        .rev()
        .find_map(|at| next_issuer(chain, at, all))
    {
        chain.push(issuer.clone());
    }
}

/// Searches `all` for a certificate that issued `chain[at]` and is not yet in `chain`.
fn next_issuer<'a>(
    chain: &[Certificate],
    at: usize,
    all: &'a [Certificate],
) -> Option<&'a Certificate> {
    if chain.len() >= LENGTH_MAX {
        return None;
    }

    let below = chain.get(at)?;
    let namesakes = all.iter().filter(|issuer| issuer.subject == below.issuer);
    let verdicts: Vec<_> = namesakes
        .map(|issuer| (issuer, below.is_signed_by(issuer)))
        .collect();
    // If Ottla cannot verify a signature, a matching name is enough: the peer may be able to.
    let wanted = verdicts
        .iter()
        .any(|(_, verdict)| *verdict == Some(true))
        .then_some(true);
    let is_root = below.is_self_issued() && below.is_signed_by(below) != Some(false);
    let issuers = verdicts
        .into_iter()
        .filter(|(_, verdict)| *verdict == wanted)
        .map(|(issuer, _)| issuer);
    let issuers = issuers.filter(|issuer| !(is_root && issuer.is_self_issued()));
    let issuers = issuers.filter(|issuer| chain.iter().all(|sent| sent.der != issuer.der));

    // An expired issuer is sent only where there is no other, so that the peer can name it.
    let issuers = issuers.filter(|issuer| chain.len() == 1 || is_valid(issuer));
    issuers.min_by_key(|issuer| (!is_valid(issuer), issuer.check_algorithm().is_err()))
}

/// Describes a private key for messages, with its alias and subject where they are known.
fn describe_key(store: &Store, entry: &KeyEntry) -> String {
    let only = if store.keys.len() == 1 && store.certificates.len() == 1 {
        store.certificates.first()
    } else {
        None
    };
    let alias = Some(&entry.alias)
        .filter(|alias| !alias.is_empty())
        .map(|alias| format!(" {}", quoted(alias)));
    let subject = entry
        .chain
        .first()
        .map(|own| format!(" of {}", own.subject));
    let subject = subject.or(only.map(|own| format!(" beside {}", own.subject)));
    format!(
        "the private key{}{}",
        alias.unwrap_or_default(),
        subject.unwrap_or_default()
    )
}

/// Returns whether the current time is within the certificate's validity period.
fn is_valid(certificate: &Certificate) -> bool {
    certificate.check_validity(now()).is_ok()
}

/// Returns the seconds since the epoch.
pub(crate) fn now() -> i64 {
    ottla_process::now_ms() / 1_000
}

//! The path from a peer's certificate to the trust store (RFC 5280, section 6).
//!
//! The rules are those of Java's validator, since webpki refuses much that Kafka's users have:
//! version 1, `CA:TRUE` in a leaf, critical policies, constraints on subjects. Weak keys and hashes
//! are refused, and a trusted authority is held to its own name constraints.

mod names;
mod policies;

use rustls::CertificateError;

use super::certificate::{Certificate, Role};

/// Java's `jdk.tls.maxCertificateChainLength`.
pub(crate) const LENGTH_MAX: usize = 10;
/// The most issuers tried and signatures verified for one peer, which is not yet authenticated.
const STEPS_MAX: usize = 64;

/// Why a certificate is refused.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// The error that decides which TLS alert the peer gets.
    pub error: CertificateError,
    pub sentence: String,
}

/// The trusted certificates of a trust store, against which a peer's certificate chain is
/// validated.
#[derive(Debug)]
pub(crate) struct Anchors {
    pub certificates: Vec<Certificate>,
    /// For messages: "the trust store /etc/kafka/ca.pem".
    pub description: String,
}

/// The state of a search for a path from a peer's certificate to a trust anchor.
struct Search<'a> {
    anchors: &'a Anchors,
    /// The other certificates that the peer has sent, in any order.
    sent: &'a [Certificate],
    role: Role,
    now: i64,
    steps_left: usize,
    refusal: Option<Refusal>,
}

impl Anchors {
    /// Validates a peer's certificate `leaf` at the time `now`, in seconds since the epoch. `sent`
    /// is the rest of the peer's chain.
    pub(crate) fn validate(
        &self,
        leaf: &Certificate,
        sent: &[Certificate],
        role: Role,
        now: i64,
    ) -> Result<(), Refusal> {
        leaf.check_validity(now).map_err(Refusal::expired)?;
        leaf.usable_key()?;
        if self
            .certificates
            .iter()
            .any(|trusted| trusted.der == leaf.der)
        {
            return Ok(());
        }

        let mut search = Search {
            anchors: self,
            sent,
            role,
            now,
            steps_left: STEPS_MAX,
            refusal: None,
        };

        if search.extend(&mut vec![leaf]) {
            leaf.check_role(role).map_err(|sentence| Refusal {
                error: CertificateError::InvalidPurpose,
                sentence,
            })
        } else {
            Err(search
                .refusal
                .unwrap_or_else(|| self.unknown_issuer(leaf, sent)))
        }
    }

    /// Builds the error for a chain that leads to no trusted certificate. `sent` is the rest of the
    /// peer's chain after `leaf`.
    fn unknown_issuer(&self, leaf: &Certificate, sent: &[Certificate]) -> Refusal {
        let above = |below: &&Certificate| sent.iter().find(|other| other.subject == below.issuer);
        let top = std::iter::successors(Some(leaf), above)
            .take(LENGTH_MAX)
            .last()
            .unwrap_or(leaf);
        let issuer = &top.issuer;
        let store = &self.description;
        let sentence = if top.is_self_issued() && top.der == leaf.der {
            format!("{leaf} is self-signed, and is not in {store}")
        } else {
            format!("{leaf} leads to the issuer {issuer}, which is not in {store}")
        };
        Refusal {
            error: CertificateError::UnknownIssuer,
            sentence,
        }
    }
}

impl<'a> Search<'a> {
    /// Searches depth-first for issuers that lead from `path`, which begins with the leaf, to a
    /// trust anchor. Returns whether it found a valid chain.
    fn extend(&mut self, path: &mut Vec<&'a Certificate>) -> bool {
        let (Some(&last), anchors, sent) = (path.last(), self.anchors, self.sent) else {
            return false;
        };
        for anchor in anchors
            .certificates
            .iter()
            .filter(|anchor| anchor.subject == last.issuer)
        {
            match self.check(anchor, path) {
                Ok(()) => return true,
                Err(refusal) => self.record_failure(refusal),
            }
        }

        for issuer in sent.iter().filter(|issuer| issuer.subject == last.issuer) {
            if path.iter().any(|below| below.der == issuer.der)
                || path.len() == LENGTH_MAX
                || !self.consume_step()
            {
                continue;
            }
            path.push(issuer);
            if self.extend(path) {
                return true;
            }
            path.pop();
        }
        false
    }

    /// Records why a candidate chain failed, keeping the first error. `UnknownIssuer` is replaced
    /// by any other error, since it only means that an issuer had the right name but the wrong key.
    fn record_failure(&mut self, refusal: Refusal) {
        let is_namesake = |refusal: &Refusal| refusal.error == CertificateError::UnknownIssuer;
        if self
            .refusal
            .as_ref()
            .is_none_or(|first| is_namesake(first) && !is_namesake(&refusal))
        {
            self.refusal = Some(refusal);
        }
    }

    /// Counts one step against the work limit of the search for a certificate chain. Returns
    /// `false` if the limit was already reached.
    fn consume_step(&mut self) -> bool {
        self.steps_left
            .checked_sub(1)
            .map(|left| self.steps_left = left)
            .is_some()
    }

    /// Verifies the certificate chain `path`, which lists the leaf first, against the trusted CA
    /// certificate `anchor`. It works from the CA towards the leaf, so that no key is used before
    /// its certificate is verified.
    fn check(&mut self, anchor: &Certificate, path: &[&Certificate]) -> Result<(), Refusal> {
        let mut issuer = anchor;
        for (at, certificate) in path.iter().enumerate().rev() {
            if !self.consume_step() {
                return Err(format!("{} comes with too many possible issuers", path[0]).into());
            }

            let is_signed = certificate.is_signed_by(issuer);
            if is_signed != Some(false) {
                issuer.check_authority(at + 1 == path.len())?;
                certificate.check_algorithm()?;
            }

            if is_signed != Some(true) {
                let name = &issuer.subject;
                let store = &self.anchors.description;
                let sentence = format!(
                    "{certificate} is signed by another key of {name} than the one in {store}"
                );
                let sentence = if at + 1 == path.len() {
                    sentence
                } else {
                    format!(
                        "{certificate} is not signed by the certificate of {name} that came with it"
                    )
                };
                return Err(Refusal {
                    error: CertificateError::UnknownIssuer,
                    sentence,
                });
            }

            certificate
                .check_validity(self.now)
                .map_err(Refusal::expired)?;
            certificate.check_critical_extensions()?;
            issuer = certificate;
        }
        Ok(check_constraints(anchor, path, self.role)?)
    }
}

/// Checks a certificate chain against its CAs' path length, name and policy constraints. `path`
/// begins with the leaf certificate, and leads up to the trusted root `anchor`.
pub(crate) fn check_constraints(
    anchor: &Certificate,
    path: &[&Certificate],
    role: Role,
) -> Result<(), String> {
    for (at, authority) in path.iter().copied().chain([anchor]).enumerate().skip(1) {
        let mut between = path[1..at].iter().filter(|below| !below.is_self_issued());
        // Java does not apply an anchor's own path length limit.
        let length_max = if at < path.len() {
            authority.path_length_max()
        } else {
            None
        };
        if let Some(max) = length_max.filter(|max| between.clone().count() > *max as usize) {
            return Err(format!(
                "{authority} allows only {max} authorities below it (pathlen)"
            ));
        }
        names::check(authority, path[0], role == Role::Server)?;
        between.try_for_each(|below| names::check(authority, below, false))?;
    }
    policies::check(path)
}

impl Refusal {
    /// Creates the error for an expired certificate, with `sentence` as its message.
    fn expired(sentence: String) -> Self {
        Self {
            error: CertificateError::Expired,
            sentence,
        }
    }
}

impl From<String> for Refusal {
    fn from(sentence: String) -> Self {
        // `BadEncoding` makes rustls send the alert `bad_certificate`.
        Self {
            error: CertificateError::BadEncoding,
            sentence,
        }
    }
}

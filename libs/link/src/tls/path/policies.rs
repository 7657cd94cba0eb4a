//! Certificate policies (RFC 5280, sections 6.1.3 to 6.1.5).
//!
//! Kafka asks for no policy, so policies matter only where a CA requires an explicit one. Then only
//! the last level of the RFC's policy tree is needed, and it is kept as a set.

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;

use crate::tls::certificate::{
    Certificate, INHIBIT_ANY_POLICY, POLICIES, POLICY_CONSTRAINTS, POLICY_MAPPINGS,
};
use crate::tls::der::{Der, INTEGER, SEQUENCE};

const ANY: &str = "2.5.29.32.0";
const REQUIRE_EXPLICIT: u8 = 0x80;
const INHIBIT_MAPPING: u8 = 0x81;

/// Checks the X.509 certificate policies along a chain. `path` begins with the leaf and excludes
/// the trust anchor.
pub(crate) fn check(path: &[&Certificate]) -> Result<(), String> {
    let mut expected = BTreeSet::from([ANY.to_owned()]);
    // How many more certificates may go without a policy, map policies, and say "any policy".
    let [mut explicit, mut mapping, mut any] = [usize::MAX; 3];
    for (at, certificate) in path.iter().enumerate().rev() {
        let is_renewal = at > 0 && certificate.is_self_issued();
        let mut own: BTreeSet<String> = extension_entries(certificate, POLICIES)
            .map(|(policy, _)| policy)
            .into_set();
        if own.remove(ANY) && (any > 0 || is_renewal) {
            own.extend(expected.iter().cloned());
        }

        own.retain(|policy| expected.contains(policy) || expected.contains(ANY));
        expected = own;
        if at > 0 {
            let pairs = extension_entries(certificate, POLICY_MAPPINGS)
                .filter_map(|(from, mut to)| Some((from, to.oid()?)));
            let (from, to): (BTreeSet<_>, Vec<_>) =
                pairs.filter(|(from, _)| expected.contains(from)).unzip();
            expected.retain(|policy| !from.contains(policy));
            expected.extend(to.into_iter().filter(|policy| mapping > 0 && policy != ANY));
        }

        if !is_renewal {
            [explicit, mapping, any] = [explicit, mapping, any].map(|left| left.saturating_sub(1));
        }

        let constraints = certificate
            .extension(POLICY_CONSTRAINTS)
            .and_then(|mut value| value.take(SEQUENCE));
        explicit = explicit.min(skip_certs_limit(constraints, REQUIRE_EXPLICIT));
        mapping = mapping.min(skip_certs_limit(constraints, INHIBIT_MAPPING));
        any = any.min(skip_certs_limit(
            certificate.extension(INHIBIT_ANY_POLICY),
            INTEGER,
        ));
    }

    match path.first() {
        Some(leaf) if explicit == 0 && expected.is_empty() => Err(format!(
            "{leaf} lacks the certificate policy that one of its issuers requires"
        )),
        _ => Ok(()),
    }
}

/// Iterates over the entries of the extension `oid`, each as its own OID and its contents.
fn extension_entries<'a>(
    certificate: &'a Certificate,
    oid: &str,
) -> impl Iterator<Item = (String, Der<'a>)> + use<'a> {
    let mut all = certificate
        .extension(oid)
        .and_then(|mut value| value.take(SEQUENCE))
        .unwrap_or_default();
    std::iter::from_fn(move || all.identified())
}

/// Reads the `SkipCerts` count with the DER tag `wanted` from an X.509 policy extension. Returns
/// `usize::MAX`, meaning no limit, if the count is missing. A count longer than one byte is treated
/// likewise, since no certificate chain is that long.
fn skip_certs_limit(fields: Option<Der<'_>>, wanted: u8) -> usize {
    match fields
        .unwrap_or_default()
        .all()
        .find(|(tag, _)| *tag == wanted)
    {
        Some((_, Der([count]))) => usize::from(*count),
        _ => usize::MAX,
    }
}

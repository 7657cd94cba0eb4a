//! Whether a client shows its certificate. As in Java, it does if the server names an issuer of its
//! chain, or names none. A server with `ssl.client.auth=requested` takes the others as anonymous.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;

use super::certificate::{Certificate, written_name};
use super::der::{Der, SEQUENCE};

/// A client's key and chain.
#[derive(Debug)]
pub struct Offer {
    own: Arc<CertifiedKey>,
    /// The chain's issuers, and its subjects too: a server may trust the certificate itself.
    names: Vec<Vec<u8>>,
}

impl Offer {
    pub fn new(own: CertifiedKey) -> Self {
        let chain = own.cert.iter().filter_map(|bytes| Certificate::parse(bytes));
        let names = chain.flat_map(|it| [it.issuer.to_vec(), it.subject.to_vec()]).collect();
        Self { own: Arc::new(own), names }
    }
}

impl ResolvesClientCert for Offer {
    fn resolve(&self, hints: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        is_wanted(&self.names, hints).then(|| Arc::clone(&self.own))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Java compares names without regard to case or to the type of their strings.
fn is_wanted(names: &[Vec<u8>], hints: &[&[u8]]) -> bool {
    let plain = |name: &[u8]| written_name(name).map(|name| name.to_lowercase());
    let mut wanted = hints.iter().copied().filter_map(|hint| Der(hint).take(SEQUENCE));
    hints.is_empty() || wanted.any(|hint| names.iter().any(|name| plain(name.as_slice()) == plain(hint.0)))
}

#[cfg(test)]
mod tests {
    use super::super::der::{SEQUENCE, SET, short};
    use super::is_wanted;

    #[test]
    fn a_certificate_is_shown_where_its_issuer_is_named_or_none() {
        let name = |tag: u8, letter: u8| {
            short(SET, &short(SEQUENCE, &[6, 3, 0x55, 4, 3, tag, 1, letter]).unwrap()).unwrap()
        };
        let own = [name(0x0c, b'a')];
        let [same, alike, other] =
            [name(0x0c, b'a'), name(0x13, b'A'), name(0x0c, b'b')].map(|it| short(SEQUENCE, &it).unwrap());
        assert!(is_wanted(&own, &[]));
        assert!(is_wanted(&own, &[other.as_slice(), same.as_slice()]));
        assert!(is_wanted(&own, &[alike.as_slice()]));
        assert!(!is_wanted(&own, &[other.as_slice()]));
    }
}

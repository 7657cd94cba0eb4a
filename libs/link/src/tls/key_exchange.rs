//! Key exchange on P-521, which ring lacks. In TLS 1.2 a peer shows or takes a certificate on that
//! curve only if the curve is among the groups offered.

use p521::ecdh::diffie_hellman;
use p521::elliptic_curve::sec1::ToSec1Point as _;
use p521::{PublicKey, SecretKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// TLS key exchange on the elliptic curve P-521, which the crypto library `ring` does not provide.
#[derive(Debug)]
pub(crate) struct P521;

/// The ephemeral key pair of one P-521 key exchange.
struct Exchange {
    secret: SecretKey,
    public: Vec<u8>,
}

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut scalar = [0; 66];
        SystemRandom::new()
            .fill(&mut scalar)
            .map_err(|_| Error::FailedToGetRandomBytes)?;
        // 521 bits, which are below the curve's order in all but one of 2^260 cases.
        scalar[0] &= 1;
        let secret = SecretKey::from_slice(&scalar).map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = secret.public_key().to_sec1_point(false).as_bytes().to_vec();
        Ok(Box::new(Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        // TLS allows only uncompressed points, whose first byte is 4.
        if peer.first() != Some(&4) {
            return Err(PeerMisbehaved::InvalidKeyShare.into());
        }
        let point =
            PublicKey::from_sec1_bytes(peer).map_err(|_| PeerMisbehaved::InvalidKeyShare)?;

        let shared = diffie_hellman(self.secret.to_nonzero_scalar(), point.as_affine());
        Ok(SharedSecret::from(&shared.raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

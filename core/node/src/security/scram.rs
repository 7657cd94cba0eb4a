//! SCRAM (RFC 5802, KIP-84), and the secrets of delegation tokens.

pub(super) use ottla_auth::scram::Hello;
pub use ottla_auth::scram::{ITERATIONS, Scram};

use crate::config::BrokerConfig;

/// Returns the secret of a delegation token; `None` without `delegation.token.secret.key`.
pub(crate) fn token_hmac(config: &BrokerConfig, id: &str) -> Option<Vec<u8>> {
    Some(Scram::Sha512.hmac(
        config.delegation_token_secret_key.as_ref()?.bytes()?,
        id.as_bytes(),
    ))
}

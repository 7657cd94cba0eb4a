//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): JSON Web Tokens and their claims.

use std::fmt::Debug;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ottla_base::time::Timestamp;
use serde_json::{Value, json};

use super::jaas::Module;

/// The setting that holds the URL of the identity provider's public keys.
pub const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The identity provider's public keys, which verify the signatures of OAuth tokens. The I/O layer
/// fetches the keys and implements the check.
pub trait Signers: Debug + Send + Sync {
    /// Tells whether `signature` is a valid signature of `text` by one of the keys trusted for
    /// OAuth tokens. `algorithm` and `key_id` come from the token itself, and are unverified.
    fn have_signed(
        &self,
        algorithm: &str,
        key_id: Option<&str>,
        text: &[u8],
        signature: &[u8],
    ) -> bool;
}

/// Builds an unsigned JWT for OAUTHBEARER from a JAAS login module's `unsecuredLogin…` options.
/// Returns `None` if they define no string claim.
pub fn unsigned_token(module: &Module, now: Timestamp) -> Option<String> {
    let claim = |(name, value)| format!("{}:{},", json!(name), json!(value));
    let claims: String = module
        .prefixed("unsecuredLoginStringClaim_")
        .map(claim)
        .collect();
    let lifetime = module
        .option("unsecuredLoginLifetimeSeconds")
        .and_then(|seconds| seconds.parse().ok());
    let issued = now / 1_000;
    let all = format!(
        "{{{claims}\"iat\":{issued},\"exp\":{}}}",
        issued.saturating_add(lifetime.unwrap_or(3_600))
    );
    (!claims.is_empty()).then(|| {
        format!(
            "{}.{}.",
            BASE64.encode(r#"{"alg":"none"}"#),
            BASE64.encode(all)
        )
    })
}

/// Returns the expiry time that a token claims, without verifying the token.
pub fn expiry(token: &str) -> Option<Timestamp> {
    time(&json(token.split('.').nth(1)?)?, "exp")
}

/// Returns the user that a token names, without verifying the token.
pub fn subject(token: &str) -> Option<String> {
    json(token.split('.').nth(1)?)?["sub"]
        .as_str()
        .map(str::to_owned)
}

/// Decodes base64url, with or without padding.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text.trim_end_matches('=')).ok()
}

/// Decodes a token's header or payload into JSON.
pub fn json(part: &str) -> Option<Value> {
    serde_json::from_slice::<Value>(&decode(part)?).ok()
}

/// Returns a JWT time claim, such as `exp`, converted from seconds to ms.
pub fn time(claims: &Value, name: &str) -> Option<Timestamp> {
    Some((claims[name].as_f64()? * 1_000.0) as Timestamp)
}

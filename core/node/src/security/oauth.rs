//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): a listener's checks of a JSON Web Token.

use std::sync::Arc;

pub use ottla_auth::oauth::{JWKS_URL, Signers, decode, expiry};
use ottla_auth::oauth::{json, time};
use ottla_base::time::Timestamp;
use serde_json::Value;

use super::jaas::Module;
use super::{Keys, User};

/// A listener's rules for accepting an OAuth bearer token, such as its signing keys, issuer and
/// audiences.
#[derive(Clone, Debug)]
pub(super) struct Validator {
    /// The keys that sign tokens. `None` accepts unsigned ones: Kafka's default, for development.
    signers: Option<Arc<dyn Signers>>,
    subject_claim: String,
    issuer: Option<String>,
    audiences: Vec<String>,
    allows_any_audience: bool,
    skew_ms: i64,
}

impl Validator {
    /// Creates the validator of OAUTHBEARER tokens from the `sasl.oauthbearer.*` settings. Fails
    /// without signing keys in `signers`, unless the JAAS `module` asks for unsecured tokens.
    pub(crate) fn new(
        keys: &Keys,
        module: Option<&Module>,
        signers: Option<Arc<dyn Signers>>,
    ) -> Result<Self, String> {
        keys.refuse_plugin("sasl.oauthbearer.jwt.validator.class")?;
        let handler = keys.get("sasl.server.callback.handler.class");
        let wants_unsigned = handler.is_none_or(|class| class.contains("Unsecured"))
            && module.is_some_and(|module| module.prefixed("unsecured").next().is_some());
        if signers.is_none() && !wants_unsigned {
            return Err(keys.blame(
                JWKS_URL,
                "OAUTHBEARER needs the address or file of the keys that sign tokens",
            ));
        }

        let unsigned_claim =
            module.and_then(|module| module.option("unsecuredValidatorPrincipalClaimName"));
        let subject_claim = keys
            .get("sasl.oauthbearer.sub.claim.name")
            .or(unsigned_claim);
        Ok(Self {
            signers,
            subject_claim: subject_claim.unwrap_or("sub").to_owned(),
            issuer: keys
                .get("sasl.oauthbearer.expected.issuer")
                .map(str::to_owned),
            audiences: keys
                .list("sasl.oauthbearer.expected.audience")
                .into_iter()
                .map(str::to_owned)
                .collect(),
            allows_any_audience: keys
                .get("sasl.oauthbearer.allow.unverified.audience")
                .is_some_and(|value| value.eq_ignore_ascii_case("true")),
            skew_ms: keys
                .number("sasl.oauthbearer.clock.skew.seconds", 30)?
                .saturating_mul(1_000),
        })
    }

    /// Returns whether this validator expects unsigned tokens.
    pub(crate) fn is_unsigned(&self) -> bool {
        self.signers.is_none()
    }

    /// Validates a token and returns its user. The error is for the operator, not for the client.
    pub(crate) fn validate(&self, token: &str, now: Timestamp) -> Result<User, &'static str> {
        let claims = self
            .signed_claims(token)
            .ok_or("the token is not signed by a known key")?;
        let expires = time(&claims, "exp").ok_or("the token has no exp")?;
        if expires.saturating_add(self.skew_ms) <= now {
            return Err("the token has expired");
        }
        if time(&claims, "nbf").is_some_and(|first| first.saturating_sub(self.skew_ms) > now) {
            return Err("the token is not valid yet");
        }
        if !self.is_unsigned() && time(&claims, "iat").is_none() {
            return Err("the token has no iat");
        }

        if self.issuer.is_some() && claims["iss"].as_str() != self.issuer.as_deref() {
            return Err("the token's iss is not sasl.oauthbearer.expected.issuer");
        }

        let is_expected =
            |one: &Value| matches!(one, Value::String(name) if self.audiences.contains(name));
        let is_meant = match claims.get("aud") {
            _ if self.is_unsigned() || self.allows_any_audience && self.audiences.is_empty() => {
                true
            }
            None => self.audiences.is_empty(),
            Some(Value::Array(audiences)) => audiences.iter().any(is_expected),
            Some(audience) => is_expected(audience),
        };
        if !is_meant {
            return Err("the token's aud is not in sasl.oauthbearer.expected.audience");
        }

        let subject = claims[&self.subject_claim]
            .as_str()
            .filter(|name| !name.trim().is_empty());
        Ok(User {
            expires: Some(expires),
            ..User::named(subject.ok_or("the token has no subject")?)
        })
    }

    /// Returns the token's claims if its signature is valid, or if it is unsigned and no signers
    /// are configured.
    fn signed_claims(&self, token: &str) -> Option<Value> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header = json(header)?;
        let signature = decode(signature)?;
        let algorithm = header["alg"].as_str()?;
        if header.get("crit").is_some() {
            return None;
        }

        let is_signed = match &self.signers {
            Some(signers) => signers.have_signed(
                algorithm,
                header["kid"].as_str(),
                signed.as_bytes(),
                &signature,
            ),
            None => algorithm == "none" && signature.is_empty(),
        };
        is_signed.then(|| json(claims)).flatten()
    }
}

/// Parses a client's first SASL/OAUTHBEARER message into its authorisation id and bearer token.
pub(super) fn parse_message(message: &str) -> Option<(&str, &str)> {
    let (acts_as, pairs) = message.strip_prefix("n,")?.split_once(",\u{1}")?;
    let (scheme, token) = pairs
        .split('\u{1}')
        .find_map(|pair| pair.strip_prefix("auth="))?
        .split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then(|| (acts_as.strip_prefix("a=").unwrap_or(acts_as), token.trim()))
}

//! Any text as the parts of a bearer token.

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ottla_node::security::Keys;
use ottla_node::security::oauth::{self, Signers};
use ottla_node::security::realm::Realm;

use super::Choices;

const HEADER: &str = r#"{"alg":"RS256","kid":"one"}"#;
const CLAIMS: &str =
    r#"{"sub":"kim","iss":"tests","aud":["kafka"],"iat":1e3,"nbf":1000,"exp":3000.5}"#;
const SIGNATURE: &[u8] = b"signed";
const NOW_MS: i64 = 2_000_000;

/// Takes one signature for any text, so that changed claims are read.
#[derive(Debug)]
struct OneSignature;

impl Signers for OneSignature {
    fn have_signed(
        &self,
        _algorithm: &str,
        _key_id: Option<&str>,
        _text: &[u8],
        signature: &[u8],
    ) -> bool {
        signature == SIGNATURE
    }
}

/// A token that is taken has the signature, a user, and time left.
pub(crate) fn run_jwt(input: &[u8]) {
    let mut choices = Choices(input);
    let samples = [HEADER.as_bytes(), CLAIMS.as_bytes(), SIGNATURE];
    let at = choices.below(4);
    let mut parts = samples.map(|part| BASE64.encode(part));
    let sample = parts.join(".");
    let token = match samples.get(at) {
        Some(part) => {
            parts[at] = BASE64.encode(choices.changed(part));
            parts.join(".")
        }
        None => String::from_utf8_lossy(&choices.changed(sample.as_bytes())).into_owned(),
    };
    let expiry = oauth::expiry(&token);

    match realm().check_token(&token, NOW_MS) {
        Ok(user) => {
            assert_eq!(
                token.rsplit('.').next().and_then(oauth::decode).as_deref(),
                Some(SIGNATURE)
            );
            assert!(user.expires == expiry && expiry > Some(NOW_MS));
        }
        Err(sentence) => assert!(token != sample, "{sentence}"),
    }
}

fn realm() -> Realm {
    let mut keys = Keys::default();
    keys.read(
        "server.properties",
        "sasl.enabled.mechanisms=OAUTHBEARER
        sasl.oauthbearer.jwks.endpoint.url=file:unread
        sasl.oauthbearer.expected.audience=kafka
        sasl.oauthbearer.expected.issuer=tests
        sasl.oauthbearer.clock.skew.seconds=0",
    );
    Realm::new(&keys, &[], |_| Ok(Arc::new(OneSignature))).expect("a realm")
}

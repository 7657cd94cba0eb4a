//! SaslHandshake and SaslAuthenticate (KIP-43, KIP-152) on a listener without SASL, or after login.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{Handled, Outcome};
use crate::broker::request::Request;

/// Rejects with `IllegalSaslState` a SaslHandshake or SaslAuthenticate request that arrives outside
/// a SASL login.
pub(crate) fn handle<S: LogStore>(request: &Request, body: Bytes) -> Handled<S> {
    let error_code = ErrorCode::IllegalSaslState.code();
    Ok(Outcome::Reply(match request.api {
        ApiKey::SaslHandshake => {
            let _: SaslHandshakeRequest = request.decode(body)?;
            request.respond(
                &SaslHandshakeResponse {
                    error_code,
                    mechanisms: Vec::new(),
                },
                [],
            )
        }
        _ => {
            let _: SaslAuthenticateRequest = request.decode(body)?;
            let sentence = "SaslAuthenticate request received after successful authentication";
            let answer = SaslAuthenticateResponse {
                error_code,
                error_message: Some(sentence.into()),
                ..SaslAuthenticateResponse::default()
            };
            request.respond(&answer, [])
        }
    }))
}

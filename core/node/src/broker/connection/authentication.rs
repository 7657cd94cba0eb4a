//! SASL as a state of the connection (KIP-43, 152, 368).
//!
//! Every frame of a listener with SASL comes here first. Before a login only ApiVersions goes on
//! to the handlers.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::time::{Instant, Now};
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};

use crate::broker::request::{self, Parsed, Request};
use crate::broker::{RequestContext, api};
use crate::config::BrokerConfig;
use crate::machine::{Chunk, Frame};
use crate::metadata::MetadataImage;
use crate::security::realm::{Exchange, Realm, Rejection, SaslContext};
use crate::security::{Mechanism, User};

/// The most ApiVersions requests before a login. A client may first try versions that are too new.
const VERSIONS_ASKED_MAX: u8 = 5;

/// The SASL state of a connection. The default refuses every login.
#[derive(Clone, Debug, Default)]
pub(crate) struct Authentication {
    realm: Arc<Realm>,
    nonce: String,
    handshakes: u64,
    versions_asked: u8,
    attempt: Option<LoginAttempt>,
    session: Option<Session>,
}

/// The state of a SASL login that has passed its handshake and is not complete yet.
#[derive(Clone, Debug)]
struct LoginAttempt {
    mechanism: Mechanism,
    exchange: Exchange,
    /// Whether SASL messages travel without Kafka's headers, as after a handshake of version 0.
    is_bare: bool,
}

/// A completed SASL login: its mechanism and expiry time.
#[derive(Clone, Copy, Debug)]
struct Session {
    mechanism: Mechanism,
    ends: Option<Instant>,
}

/// The SASL layer's decision on an incoming frame: pass it to the request handlers, answer it
/// directly, or fail the login.
pub(crate) enum Verdict<L> {
    /// The frame is a request for the handlers.
    Pass,
    Answer(Frame<L>),
    /// A failed login: after a delay the response is sent, and the connection is closed for this
    /// reason.
    Fail(Option<Frame<L>>, String),
}

/// The parts of the connection's state that a login reads and updates.
pub(crate) struct LoginContext<'a> {
    pub config: &'a BrokerConfig,
    pub image: &'a MetadataImage,
    pub now: Now,
    pub context: &'a mut RequestContext,
}

impl Authentication {
    /// Creates the SASL state of a connection that has not logged in yet. `realm` holds the
    /// listener's login settings, and `nonce` is the server's nonce for SCRAM.
    pub(crate) fn new(realm: Arc<Realm>, nonce: String) -> Self {
        Self {
            realm,
            nonce,
            ..Self::default()
        }
    }

    pub(crate) fn is_logged_in(&self) -> bool {
        self.session.is_some()
    }

    /// Checks an incoming frame against the connection's SASL state. The verdict is to serve the
    /// request, to continue the login or to refuse the client. On an error, the connection must
    /// close at once.
    pub(crate) fn meet<L>(
        &mut self,
        mut around: LoginContext<'_>,
        frame: &Bytes,
    ) -> Result<Verdict<L>, String> {
        if let Some(attempt) = self.attempt.take() {
            return self.authenticate(&mut around, attempt, frame);
        }

        match (api_of(frame), self.session) {
            (Some(ApiKey::SaslHandshake), _) => self.handle_handshake(around.context, frame),
            (
                _,
                Some(Session {
                    ends: Some(end), ..
                }),
            ) if end < around.now.monotonic => Err(format!(
                "the session of {} has ended without a new login",
                around.context.principal
            )),
            (_, Some(_)) => Ok(Verdict::Pass),
            (Some(ApiKey::ApiVersions), None) if self.versions_asked < VERSIONS_ASKED_MAX => {
                self.versions_asked += 1;
                Ok(Verdict::Pass)
            }
            (_, None) => Ok(refuse_unexpected_request(frame, "handshake")),
        }
    }

    /// Handles a SaslHandshake request. Re-authentication must keep the session's mechanism.
    fn handle_handshake<L>(
        &mut self,
        context: &RequestContext,
        frame: &Bytes,
    ) -> Result<Verdict<L>, String> {
        let (request, asked) = parse_request::<SaslHandshakeRequest>(context, frame)?;
        let answer = |error: ErrorCode| {
            let mechanisms = self
                .realm
                .mechanisms()
                .map(|mechanism| mechanism.name().into())
                .collect();
            request.respond(
                &SaslHandshakeResponse {
                    error_code: error.code(),
                    mechanisms,
                },
                [],
            )
        };

        let found = self
            .realm
            .mechanisms()
            .find(|mechanism| asked.mechanism == mechanism.name());
        let Some(mechanism) = found.filter(|mechanism| {
            self.session
                .is_none_or(|session| session.mechanism == *mechanism)
        }) else {
            let reason = format!("Unsupported SASL mechanism {:.20}", asked.mechanism);
            return Ok(Verdict::Fail(
                Some(answer(ErrorCode::UnsupportedSaslMechanism)),
                reason,
            ));
        };

        let answer = answer(ErrorCode::None);
        self.handshakes += 1;
        self.attempt = Some(LoginAttempt {
            mechanism,
            exchange: Exchange::new(mechanism),
            is_bare: request.version == 0,
        });
        Ok(Verdict::Answer(answer))
    }

    /// Handles the client's next message after the SASL handshake: a SaslAuthenticate request, or
    /// raw bytes after a handshake of version 0.
    fn authenticate<L>(
        &mut self,
        around: &mut LoginContext<'_>,
        attempt: LoginAttempt,
        frame: &Bytes,
    ) -> Result<Verdict<L>, String> {
        let (request, message) = match api_of(frame) {
            _ if attempt.is_bare => (None, frame.clone()),
            Some(ApiKey::SaslAuthenticate) => {
                let (request, asked) =
                    parse_request::<SaslAuthenticateRequest>(around.context, frame)?;
                (Some(request), asked.auth_bytes)
            }
            _ => return Ok(refuse_unexpected_request(frame, "authentication")),
        };
        let mechanism = attempt.mechanism.name();
        Ok(match (self.step(around, attempt, &message), request) {
            (Ok(answer), Some(request)) => Verdict::Answer(request.respond(&answer, [])),
            (Ok(answer), None) => Verdict::Answer(raw_sasl_frame(&answer.auth_bytes)),
            (Err(Rejection { sentence, cause }), request) => {
                let again = if self.is_logged_in() { "re-" } else { "" };
                let sentence = sentence.unwrap_or_else(|| {
                    format!(
                        "Authentication failed during {again}authentication due to invalid credentials with \
                         SASL mechanism {mechanism}"
                    )
                });
                let answer = SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(sentence.as_str().into()),
                    ..SaslAuthenticateResponse::default()
                };
                Verdict::Fail(
                    request.map(|request| request.respond(&answer, [])),
                    cause.map_or(sentence, str::to_owned),
                )
            }
        })
    }

    /// Passes one client message to the SASL mechanism, and begins the session if it completes the
    /// login.
    fn step(
        &mut self,
        around: &mut LoginContext<'_>,
        mut attempt: LoginAttempt,
        message: &[u8],
    ) -> Result<SaslAuthenticateResponse, Rejection> {
        let nonce = format!("{}{}", self.nonce, self.handshakes);
        let known = SaslContext {
            config: around.config,
            image: around.image,
            now: around.now.wall,
            nonce: &nonce,
        };
        let (answer, user) = attempt.exchange.step(&self.realm, known, message)?;
        let mut answer = SaslAuthenticateResponse {
            auth_bytes: answer.into(),
            ..Default::default()
        };
        match user {
            Some(user) => {
                answer.session_lifetime_ms = self.begin_session(around, attempt.mechanism, user)?;
            }
            None => self.attempt = Some(attempt),
        }
        Ok(answer)
    }

    /// Starts the session of an authenticated user. Returns its lifetime in ms, or 0 if it never
    /// expires.
    fn begin_session(
        &mut self,
        around: &mut LoginContext<'_>,
        mechanism: Mechanism,
        user: User,
    ) -> Result<i64, Rejection> {
        if self.is_logged_in() && user.principal != around.context.principal {
            let [old, new] = [&around.context.principal, &user.principal]
                .map(|principal| principal.replacen(':', ".", 1));
            let sentence =
                format!("Cannot change principals during re-authentication from {old}: {new}");
            return Err(Rejection::saying(sentence));
        }

        let lifetime_ms = self.realm.lifetime_ms(mechanism, &user, around.now.wall);
        self.session = Some(Session {
            mechanism,
            ends: lifetime_ms.map(|ms| around.now.monotonic.plus_ms(ms)),
        });
        around.context.principal = user.principal;
        around.context.has_token = user.has_token;
        Ok(lifetime_ms.unwrap_or(0))
    }
}

/// Reads the API key from a request frame's first two bytes. Returns `None` if it is missing or
/// unknown.
fn api_of(frame: &[u8]) -> Option<ApiKey> {
    ApiKey::from_key(i16::from_be_bytes(*frame.first_chunk()?))
}

/// Fails the login because of a request that is not allowed at this stage.
fn refuse_unexpected_request<L>(frame: &[u8], stage: &str) -> Verdict<L> {
    let api = api_of(frame).map_or("unknown", ApiKey::name);
    Verdict::Fail(
        None,
        format!("Unexpected Kafka request of type {api} during SASL {stage}."),
    )
}

/// Parses a frame into its request header and its body of type `M`.
fn parse_request<M: ottla_protocol::Request>(
    context: &RequestContext,
    frame: &Bytes,
) -> Result<(Request, M), String> {
    match request::parse(frame.clone(), 0, context, api::SUPPORTED) {
        Parsed::Request(request, body) => request.decode(body).map(|asked| (request, asked)),
        _ => Err(format!(
            "the header of {} cannot be read",
            M::API_KEY.name()
        )),
    }
}

/// Frames a SASL message with only its length, without a Kafka header.
fn raw_sasl_frame<L>(message: &[u8]) -> Frame<L> {
    let length = u32::try_from(message.len())
        .unwrap_or(u32::MAX)
        .to_be_bytes();
    let bytes = [&length, message].concat();
    Frame {
        len: bytes.len(),
        chunks: vec![Chunk::Bytes(bytes.into())],
    }
}

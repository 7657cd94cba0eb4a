//! The server's side of SASL: the mechanisms and users of a listener, and one exchange with them.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeMap;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use super::jaas::{self, Module};
use super::oauth::{self, Signers, Validator};
use super::scram::{Hello, ITERATIONS, Scram};
use super::{Keys, Mechanism, User};
use crate::config::BrokerConfig;
use crate::metadata::MetadataImage;
use crate::metadata::scram::ScramCredential;

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const OTHER_USER: &str =
    "Authentication failed: Client requested an authorization id that is different from username";
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// The login settings of one listener. The default refuses every login.
#[derive(Clone, Default)]
pub struct Realm {
    /// The enabled mechanisms, each with its `connections.max.reauth.ms`.
    mechanisms: Vec<(Mechanism, i64)>,
    /// The password hashes of PLAIN users. They are equally long, so comparing them reveals nothing
    /// of a password.
    passwords: BTreeMap<String, [u8; 32]>,
    validator: Option<Validator>,
}

/// The configuration, metadata, time and nonce that a step of a SASL exchange needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SaslContext<'a> {
    pub config: &'a BrokerConfig,
    pub image: &'a MetadataImage,
    pub now: Timestamp,
    /// A fresh, unpredictable nonce.
    pub nonce: &'a str,
}

/// The server's state in one SASL exchange.
#[derive(Clone, Debug)]
pub(crate) struct Exchange(Stage);

/// The state of a SASL exchange between two client messages.
#[derive(Clone, Debug)]
enum Stage {
    Begun(Mechanism),
    Challenged {
        scram: Scram,
        hello: Hello,
        credential: ScramCredential,
        challenge: String,
        user: User,
    },
    /// OAUTHBEARER fails in two steps: the client acknowledges the error.
    TokenRefused(&'static str),
}

/// Why a login failed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rejection {
    /// The error message for the client; without one it is told that its credentials are invalid.
    pub sentence: Option<String>,
    /// The cause, for the log only.
    pub cause: Option<&'static str>,
}

impl Rejection {
    /// Creates an authentication failure with this message for the client.
    pub(crate) fn saying(sentence: impl Into<String>) -> Self {
        Self {
            sentence: Some(sentence.into()),
            cause: None,
        }
    }
}

impl Realm {
    /// Builds a listener's SASL mechanisms and credential checks from its settings and its section
    /// of the JAAS file. `signers` loads the public keys at [`oauth::JWKS_URL`]. The error is a
    /// message for the operator.
    pub fn new(
        keys: &Keys,
        section: &[Module],
        mut signers: impl FnMut(&Keys) -> Result<Arc<dyn Signers>, String>,
    ) -> Result<Self, String> {
        let mut realm = Self::default();
        let keys = jaas::of_server(keys, section);
        let names = Some(keys.list(MECHANISMS)).filter(|names| !names.is_empty());
        for name in names.unwrap_or_else(|| vec!["GSSAPI"]) {
            let mechanism =
                Mechanism::parse(name).map_err(|sentence| keys.blame(MECHANISMS, sentence))?;
            let keys = keys.within(name);
            keys.refuse_plugin("sasl.server.callback.handler.class")?;
            let module = Module::find(&keys, section, mechanism)?;
            match mechanism {
                Mechanism::Plain => {
                    let advice = "PLAIN needs its users, as PlainLoginModule required user_NAME=\"PASSWORD\";";
                    let module = module.ok_or_else(|| keys.blame(jaas::KEY, advice))?;
                    for (name, password) in module.prefixed("user_") {
                        realm
                            .passwords
                            .insert(name.to_owned(), Sha256::digest(password).into());
                    }
                }
                Mechanism::OAuthBearer => {
                    let signers = keys
                        .get(oauth::JWKS_URL)
                        .map(|_| signers(&keys))
                        .transpose()?;
                    realm.validator = Some(Validator::new(&keys, module.as_ref(), signers)?);
                }
                Mechanism::Scram(_) => {}
            }

            realm
                .mechanisms
                .push((mechanism, keys.number("connections.max.reauth.ms", 0)?));
        }
        Ok(realm)
    }

    /// Adds PLAIN users, by name and password.
    #[must_use]
    pub fn with_users(mut self, users: &[(String, String)]) -> Self {
        for (name, password) in users {
            self.passwords
                .insert(name.clone(), Sha256::digest(password).into());
        }
        self
    }

    /// Returns the mechanisms in the order of `sasl.enabled.mechanisms`.
    pub fn mechanisms(&self) -> impl Iterator<Item = Mechanism> {
        self.mechanisms.iter().map(|(mechanism, _)| *mechanism)
    }

    /// Tells whether the listener accepts unsigned OAuth tokens, in which a client can claim any
    /// name.
    pub fn takes_unsigned_tokens(&self) -> bool {
        self.validator.as_ref().is_some_and(Validator::is_unsigned)
    }

    /// Checks a user name and password against the listener's PLAIN and SCRAM credentials, for
    /// logins that do not use SASL, such as HTTP's. Returns the mechanism whose credentials match,
    /// if any.
    pub fn check_password(
        &self,
        image: &MetadataImage,
        name: &str,
        password: &str,
    ) -> Option<Mechanism> {
        self.mechanisms().find(|mechanism| match *mechanism {
            Mechanism::Plain => self.is_password(name, password),
            Mechanism::Scram(scram) => {
                let known = image.scram.get(&(scram as i8, name.into()));
                known.is_some_and(|known| scram.is_password(known, password))
            }
            Mechanism::OAuthBearer => false,
        })
    }

    /// Validates a bearer token and returns its user. The error is for the log.
    pub fn check_token(&self, token: &str, now: Timestamp) -> Result<User, &'static str> {
        self.validator
            .as_ref()
            .ok_or("OAUTHBEARER is not enabled")?
            .validate(token, now)
    }

    /// Returns how long a login is valid, in ms; `None` if it never expires (KIP-368).
    pub fn lifetime_ms(&self, mechanism: Mechanism, user: &User, now: Timestamp) -> Option<i64> {
        let most = self
            .mechanisms
            .iter()
            .find(|(other, ms)| *other == mechanism && *ms > 0);
        let left = user
            .expires
            .map(|expires| expires.saturating_sub(now).max(0));
        most.map(|(_, ms)| *ms).into_iter().chain(left).min()
    }

    /// Returns whether this is the user's password, comparing hashes in constant time.
    fn is_password(&self, name: &str, password: &str) -> bool {
        let given = Sha256::digest(password);
        self.passwords
            .get(name)
            .is_some_and(|known| known.ct_eq(&given).into())
    }

    /// Authenticates a SASL/PLAIN message.
    fn authenticate_plain(&self, message: &str) -> Result<User, Rejection> {
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        Err(Rejection::saying(match parts[..] {
            [_, "", _] => "Authentication failed: username not specified",
            [_, _, ""] => "Authentication failed: password not specified",
            [_, name, password] if !self.is_password(name, password) => {
                "Authentication failed: Invalid username or password"
            }
            [acts_as, name, _] if acts_as.is_empty() || acts_as == name => {
                return Ok(User::named(name));
            }
            [_, _, _] => OTHER_USER,
            _ => {
                let sentence = format!(
                    "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
                    parts.len()
                );
                return Err(Rejection::saying(sentence));
            }
        }))
    }
}

impl Exchange {
    /// Starts the server's side of a SASL authentication with this mechanism.
    pub(crate) fn new(mechanism: Mechanism) -> Self {
        Self(Stage::Begun(mechanism))
    }

    /// Handles a client's message. Returns the response and, once the login is complete, the user.
    pub(crate) fn step(
        &mut self,
        realm: &Realm,
        known: SaslContext<'_>,
        message: &[u8],
    ) -> Result<(String, Option<User>), Rejection> {
        let message = std::str::from_utf8(message).map_err(|_| Rejection::default())?;
        match &self.0 {
            Stage::Begun(Mechanism::Plain) => {
                Ok((String::new(), Some(realm.authenticate_plain(message)?)))
            }
            &Stage::Begun(Mechanism::Scram(scram)) => {
                let hello = Hello::parse(message).ok_or_else(Rejection::default)?;
                let (credential, user) =
                    credential(scram, &hello, known).ok_or_else(Rejection::default)?;
                if !hello.acts_as.is_empty() && hello.acts_as != hello.name {
                    return Err(Rejection::saying(OTHER_USER));
                }

                let challenge = hello.challenge(&credential, known.nonce);
                self.0 = Stage::Challenged {
                    scram,
                    hello,
                    credential,
                    challenge: challenge.clone(),
                    user,
                };
                Ok((challenge, None))
            }
            Stage::Challenged {
                scram,
                hello,
                credential,
                challenge,
                user,
            } => {
                let signature = hello.verify(*scram, credential, challenge, message);
                Ok((
                    signature.ok_or_else(Rejection::default)?,
                    Some(user.clone()),
                ))
            }
            Stage::Begun(Mechanism::OAuthBearer) => {
                let (acts_as, token) =
                    oauth::parse_message(message).ok_or_else(Rejection::default)?;
                match realm.check_token(token, known.now) {
                    Ok(user)
                        if acts_as.is_empty()
                            || User::named(acts_as).principal == user.principal =>
                    {
                        Ok((String::new(), Some(user)))
                    }
                    Ok(_) => Err(Rejection::saying(OTHER_USER)),
                    Err(cause) => {
                        self.0 = Stage::TokenRefused(cause);
                        Ok((INVALID_TOKEN.to_owned(), None))
                    }
                }
            }
            Stage::TokenRefused(cause) => Err(Rejection {
                cause: Some(cause),
                ..Rejection::saying(INVALID_TOKEN)
            }),
        }
    }
}

/// Looks up the SCRAM credential and the user for the name in a client's first message. The name
/// may be a delegation token's id, in which case the token's HMAC serves as the password.
fn credential(
    scram: Scram,
    hello: &Hello,
    known: SaslContext<'_>,
) -> Option<(ScramCredential, User)> {
    let name = hello.name.as_str();
    if !hello.is_token {
        return Some((
            known.image.scram.get(&(scram as i8, name.into()))?.clone(),
            User::named(name),
        ));
    }

    let token = known
        .image
        .delegation_tokens
        .get(name)
        .filter(|token| token.expiration_timestamp >= known.now)?;
    let password = BASE64.encode(super::scram::token_hmac(known.config, name)?);
    let user = User {
        principal: token.owner.clone(),
        has_token: true,
        expires: Some(token.expiration_timestamp),
    };
    Some((
        scram.credential(
            password.as_bytes(),
            known.nonce.as_bytes(),
            *ITERATIONS.start(),
        ),
        user,
    ))
}

impl std::fmt::Debug for Realm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Realm")
            .field("mechanisms", &self.mechanisms)
            .finish_non_exhaustive()
    }
}

//! Logging in with SASL, on both sides of a connection, and the settings that say how.
//!
//! TLS, signatures and files are the shell's. ACLs are in [`crate::authorizer`].

pub mod first_user;
pub mod jaas;
mod keys;
pub mod login;
pub mod oauth;
pub mod realm;
pub mod scram;

#[cfg(test)]
mod tests;

use ottla_base::time::Timestamp;
use ottla_protocol::Str;

pub use self::keys::Keys;
use self::scram::Scram;

/// The principal of a client that has not logged in.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// RFC 5802.
    Scram(Scram),
    /// RFC 7628.
    OAuthBearer,
}

impl Mechanism {
    const ALL: [Self; 4] =
        [Self::Plain, Self::Scram(Scram::Sha256), Self::Scram(Scram::Sha512), Self::OAuthBearer];

    /// Reads a name from a configuration. The error is a sentence.
    pub fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|mechanism| mechanism.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let name = if name == "GSSAPI" { "GSSAPI (Kerberos, and Kafka's default)" } else { name };
            format!("Ottla does not have {name}: use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER")
        })
    }

    /// As SaslHandshake writes it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(Scram::Sha256) => "SCRAM-SHA-256",
            Self::Scram(Scram::Sha512) => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The last part of the name of its JAAS login module.
    const fn login_module(self) -> &'static str {
        match self {
            Self::Plain => "PlainLoginModule",
            Self::Scram(_) => "ScramLoginModule",
            Self::OAuthBearer => "OAuthBearerLoginModule",
        }
    }
}

/// A client that has proved its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// `User:alice`.
    pub principal: Str,
    /// The proof was a delegation token of this principal.
    pub has_token: bool,
    /// When the proof ends, if it does.
    pub expires: Option<Timestamp>,
}

impl User {
    /// The user of this name, with a proof that does not end.
    pub fn named(name: &str) -> Self {
        Self { principal: format!("User:{name}").into(), has_token: false, expires: None }
    }
}

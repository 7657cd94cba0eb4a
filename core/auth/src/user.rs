//! The result of a login.

use ottla_base::time::Timestamp;
use ottla_protocol::Str;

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

//! The client's side of SASL logins, and the keys that configure them.
//!
//! Nothing here reads a file or a socket. TLS and signatures are in `ottla_link`; the server's half
//! of SASL is in `ottla_node::security`.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod jaas;
mod keys;
pub mod login;
mod mechanism;
pub mod oauth;
pub mod scram;
pub mod secrets;
mod security_protocol;
pub mod subnet;
mod user;

pub use self::keys::Keys;
pub use self::keys::NodeSettings;
pub use self::mechanism::Mechanism;
pub use self::security_protocol::SecurityProtocol;
pub use self::user::User;

/// The start of an HTTP response that names a missing ACL. The console reads the ACL behind it.
pub const NEEDS_PERMISSION: &str = "this needs the permission ";
/// The words between that ACL and the command that grants it.
pub const GRANTED_BY: &str = ". An administrator grants it by: ";
/// The `WWW-Authenticate` of Ottla's servers, whose users are those of Kafka.
pub const CHALLENGE: &str = r#"Basic realm="Ottla", charset="UTF-8""#;

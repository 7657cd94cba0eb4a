//! SCRAM credentials (KIP-900).

pub(crate) use ottla_auth::scram::ScramCredential;
use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::Str;

/// All credentials by (mechanism: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512; user).
pub type ScramImage = RedBlackTreeMapSync<(i8, Str), ScramCredential>;

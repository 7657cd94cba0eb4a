//! Delegation tokens (KIP-48, KIP-900).

use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::Str;
use ottla_protocol::records::metadata::DelegationTokenRecord;

/// A delegation token as the metadata stores it. Its secret is not stored, since every node can
/// derive it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    /// The principal that the token acts for.
    pub owner: Str,
    /// The principal that requested the token.
    pub requester: Str,
    /// The principals that may renew the token.
    pub renewers: Vec<Str>,
    /// The time of issue, in ms since the epoch.
    pub issue_timestamp: i64,
    /// The latest expiry that a renewal can set, in ms since the epoch.
    pub max_timestamp: i64,
    /// The time of expiry, in ms since the epoch.
    pub(crate) expiration_timestamp: i64,
}

impl DelegationToken {
    /// Builds the metadata record that stores this delegation token under `id`.
    pub fn to_record(&self, id: &Str) -> DelegationTokenRecord {
        DelegationTokenRecord {
            owner: self.owner.clone(),
            requester: self.requester.clone(),
            renewers: self.renewers.clone(),
            issue_timestamp: self.issue_timestamp,
            max_timestamp: self.max_timestamp,
            expiration_timestamp: self.expiration_timestamp,
            token_id: id.clone(),
        }
    }
}

/// All tokens by id.
pub type DelegationTokensImage = RedBlackTreeMapSync<Str, DelegationToken>;

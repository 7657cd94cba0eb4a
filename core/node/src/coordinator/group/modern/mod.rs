//! The membership that consumer (KIP-848), share (KIP-932) and streams (KIP-1071) groups share.
//!
//! A change of members or topics raises the *group epoch*. The coordinator then computes a *target*
//! assignment for every member, at most once per `assignment.interval.ms`. Each heartbeat moves its
//! sender one step towards its target. A member that holds units (partitions or tasks) outside its
//! target is told to revoke them, and stays in its epoch until a heartbeat confirms that. It then
//! moves to the target's epoch, and gets each new unit once no other member holds it.
//!
//! So a partition of a consumer group, or an active task, never has two owners, and members whose
//! target is unchanged keep working throughout. A member that does not revoke within its rebalance
//! timeout is removed, and member epochs fence its commits. Share groups share partitions, so their
//! members never wait for each other.
//!
//! All of this is in the log. A decision works on a [`Draft`], a copy of the group that every
//! record changes as replay will, so a refusal or a failed append has nothing to take back.

pub(super) mod assignors;
mod codec;
mod deadlines;
mod draft;
mod group;
mod member;
mod offsets;
mod reconcile;

pub(super) use codec::{decode, encode};
pub(super) use draft::{Cluster, Downgrade, Draft, SoftState};
pub use group::{Change, GroupKind, ModernGroup};
pub(crate) use group::{GroupEpoch, TargetEpoch};
pub(crate) use member::{CurrentAssignment, MemberState, STATIC_LEAVE_EPOCH, by_subtopology};
pub use member::{
    JOIN_EPOCH, LEAVE_EPOCH, Member, MemberMetadata, Role, Source, Unit, Units, by_topic,
};

/// Returns a hash that is the same in every build and on every target, so that it may be stored.
pub(super) fn digest(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> i64 {
    use std::hash::Hasher as _;
    let mut hasher = siphasher::sip::SipHasher13::new();
    parts
        .into_iter()
        .for_each(|part| hasher.write(part.as_ref()));
    hasher.finish().cast_signed()
}

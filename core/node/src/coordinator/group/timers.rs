//! The deadlines of the groups on one coordinator.

use ottla_protocol::Str;

/// A timer of the group coordinator; setting it again moves its deadline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A member's session, or a pending member's time to come back with its id.
    Session { group: Str, member: Str },
    /// The end of a group's join phase.
    Join { group: Str },
    /// The end of a group's sync phase.
    Sync { group: Str },
    /// The next look for expired offsets.
    Expiry,
    /// The next step in deleting the offsets of deleted topics.
    DeletedTopics,
    /// The deadline for a member of a consumer or streams group to revoke its units.
    Revocation { group: Str, member: Str },
    /// The deadline for a classic member of a consumer group to rejoin or sync.
    Rejoin { group: Str, member: Str },
    /// A streams group stops waiting for its first members.
    FirstAssignment { group: Str },
}

/// The action to take when a rebalance's join phase times out: complete it or, in an empty group's
/// first rebalance, extend it while new members keep arriving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum JoinTimeoutAction {
    /// Complete with the members that have joined.
    #[default]
    Complete,
    /// The first rebalance of an empty group: extend while new members keep coming and time
    /// remains.
    Initial { delay_ms: i32, remaining_ms: i32 },
}

pub(super) type Timers = crate::coordinator::timers::Timers<Timer>;

//! The events that a thread reports to its application.

use std::fmt;

use ottla_protocol::Str;

use crate::Error;

/// The lifecycle state of a stream thread or an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Tasks are being assigned or restored. Tasks that are already running continue meanwhile.
    Rebalancing,
    Running,
    Closing,
    Closed,
}

/// The role in which a thread holds a task: active or standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Follows the task's changelogs, to take over quickly. A warm-up task has this role too.
    Standby,
    Active,
}

/// A notification from a stream thread to the application, such as a state change, restoration
/// progress or a skipped record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    StateChanged(State),
    /// The thread cannot go on yet, for this reason.
    Waiting(String),
    /// A store's progress in its changelog, from `start` to `offset`. It is restored at `end`.
    Restoring {
        topic: Str,
        partition: i32,
        start: i64,
        offset: i64,
        end: i64,
    },
    /// A record was skipped: an error handler said to continue, the record [is
    /// late](Error::is_late), or it was deleted from its topic before it was read.
    Skipped(Error),
    /// The thread has returned to its last commit for this reason, and repeats the work since.
    RolledBack(String),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StateChanged(state) => write!(f, "{state:?}"),
            Self::Waiting(reason) => write!(f, "Waiting: {reason}"),
            Self::Restoring {
                topic,
                partition,
                offset,
                end,
                ..
            } => {
                write!(
                    f,
                    "Restored {topic}-{partition} up to offset {offset} of {end}"
                )
            }
            Self::Skipped(error) => write!(f, "Skipped {error}"),
            Self::RolledBack(reason) => write!(f, "Going back to the last commit: {reason}"),
        }
    }
}

/// The reason why a thread waits. It is reported as an event only when it changes.
#[derive(Clone, Default)]
pub(super) struct WaitReason(pub Option<String>);

impl WaitReason {
    /// Sets or clears the reason for waiting, and emits `Event::Waiting` if it is a new one.
    pub(crate) fn set(&mut self, reason: Option<String>, events: &mut Vec<Event>) {
        if self.0 == reason {
            return;
        }
        if let Some(reason) = &reason {
            events.push(Event::Waiting(reason.clone()));
        }
        self.0 = reason;
    }
}

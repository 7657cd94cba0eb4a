//! The lag of consumer groups: how far each is behind, whether that is a fault, and why.
//!
//! [`Tracker`] keeps commits and log end offsets, and evaluates them by Burrow's rules. [`Monitor`]
//! is a client that feeds a tracker from any Kafka cluster, and produces a [`Report`] every five
//! seconds. [`Incidents`] turns reports into alerts.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod cause;
mod incidents;
mod log;
mod monitor;
mod report;
mod rules;
mod tracker;
mod window;

pub use self::cause::{Cause, duration_in_english, with_commas};
pub use self::incidents::{Event, Incidents, Notice};
pub use self::monitor::Monitor;
use self::report::TopicLag;
pub use self::report::{Commit, GroupStatus, Overview, PartitionStatus, Report, Status};
pub use self::rules::{RuleSet, Rules};
pub use self::tracker::{Membership, Owner, Tracker};
pub use self::window::SLOTS;

/// Log ends are sampled this often, and commits that are closer together share a slot.
pub const INTERVAL_MS: i64 = 5_000;

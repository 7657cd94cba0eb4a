//! The rules that give a partition its status. `docs/reference/lag.md` has them as a table.

use ottla_base::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::log::{AppendTime, Log};
use crate::window::Window;
use crate::{Cause, Commit, Status};

/// WARN needs a record that has waited this long.
const WARN_AFTER_MS: i64 = 30_000;
/// STOP and STALL need a record that has waited this long at an offset that has not moved.
const STOP_AFTER_MS: i64 = 60_000;
/// How long records may wait for a member's first commit. A Connect sink first commits after 60 s.
const UNCOMMITTED_MS_MAX: i64 = 75_000;
/// After this long at one offset a group no longer counts as reading.
const PAUSE_MS: i64 = 15_000;

/// The trend of a group's lag is measured over the wait of its oldest record, but at most this
/// long.
const TREND_MS_MAX: i64 = 300_000;

/// The settings for judging consumer lag: whether Burrow's or Ottla's rules apply, and how much lag
/// counts as none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The rule set (`ottla.lag.rules`).
    pub set: RuleSet,
    /// `ottla.lag.allowed.lag`: a lag up to this counts as none.
    pub allowed_lag: i64,
}

/// The choice between Ottla's and Burrow's rules for evaluating a consumer's lag status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuleSet {
    /// Burrow's rules without their false alarms, plus rules for the faults that they miss.
    #[default]
    Ottla,
    /// Exactly Burrow's rules.
    Burrow,
}

/// The data from which the lag rules decide one group's status on one partition: its recent
/// commits, its members and the log's sampled offsets.
pub(crate) struct RuleInput<'a> {
    pub(crate) rules: Rules,
    pub(crate) now: Timestamp,
    pub(crate) window: &'a Window,
    pub(crate) commits: &'a [Commit],
    pub(crate) log: &'a Log,
    /// The group had members, and has none now.
    pub(crate) has_lost_members: bool,
    /// The group's members own partitions of other topics only.
    pub(crate) has_left_topic: bool,
    /// When the partition's owner last made progress in a backlog, on any of its partitions.
    pub(crate) member_busy_at: Option<Timestamp>,
    /// The group's total lag in the last rounds.
    pub(crate) history: &'a [(Timestamp, i64)],
    /// The commit interval that the group has declared in its commit metadata, or 0.
    pub(crate) commit_interval_ms: i64,
}

impl Rules {
    /// Creates the rules by which consumer lag is judged. `allowed_lag` is a number of offsets.
    pub fn new(set: RuleSet, allowed_lag: i64) -> Self {
        Self { set, allowed_lag }
    }
}

impl RuleSet {
    /// Parses the name of a set of rules for judging consumer lag: `ottla` or `burrow`.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "ottla" => Some(Self::Ottla),
            "burrow" => Some(Self::Burrow),
            _ => None,
        }
    }
}

impl RuleInput<'_> {
    /// Returns the lag in offsets, or `None` while the leader is unreachable.
    pub(crate) fn lag(&self) -> Option<i64> {
        let end = self.log.end()?;
        let is_at_end = !self.is_burrow() && self.window.next_record_offset() >= end;
        let behind = if is_at_end {
            0
        } else {
            end.saturating_sub(self.window.offset()).max(0)
        };
        Some(self.window.own_lag.unwrap_or(behind))
    }

    /// Returns the age of the oldest unread record, if it is known.
    pub(crate) fn lag_seconds(&self) -> Option<i64> {
        if self.lag()? == 0 {
            return Some(0);
        }
        match self.window.unread_append_time(self.log) {
            Some(AppendTime::At(at)) => Some(self.ms_since(at) / 1_000),
            Some(AppendTime::Before(_)) => None,
            None => Some(0),
        }
    }

    /// Determines a consumer's lag status in one partition, and the reason for it. The first lag
    /// rule that matches decides.
    pub(crate) fn evaluate(&self) -> (Status, Cause) {
        let Some(lag) = self.lag() else {
            return (self.status_while_unknown(), Cause::LeaderUnreachable);
        };
        if lag <= self.rules.allowed_lag {
            return (Status::Ok, Cause::CaughtUp);
        }

        if let Some(verdict) = self
            .check_unsubscribed()
            .or_else(|| self.check_deleted())
            .or_else(|| self.check_abandoned())
            .or_else(|| self.busy_consumer_warning())
        {
            return verdict;
        }

        if let Some((status, cause)) = self.check_stopped() {
            return (status, self.open_transaction_or(cause));
        }
        if let Some(verdict) = self.check_rewound() {
            return verdict;
        }
        let (status, cause) = self.evaluate_trend(lag);
        (status, self.open_transaction_or(cause))
    }

    /// Returns the status to report while lag cannot be measured, because the partition's leader is
    /// unreachable. The last status is kept, but OK can become a warning after `WARN_AFTER_MS`. The
    /// delay keeps a short election from raising an alarm.
    fn status_while_unknown(&self) -> Status {
        let is_long = self
            .log
            .unreachable_since
            .is_some_and(|since| self.ms_since(since) >= WARN_AFTER_MS);
        self.window.status.max(if is_long && !self.is_burrow() {
            Status::Warn
        } else {
            Status::Ok
        })
    }

    /// Returns a warning status if the committed offset is not advancing and the group's members no
    /// longer subscribe to the topic.
    fn check_unsubscribed(&self) -> Option<(Status, Cause)> {
        (self.has_left_topic && self.is_stalled() && !self.is_burrow())
            .then_some((Status::Warn, Cause::NotSubscribed))
    }

    /// Returns a warning if the partition's committed offset has stalled while its consumer makes
    /// progress on other partitions. This is not an error, since a slow consumer works through one
    /// partition after another.
    fn busy_consumer_warning(&self) -> Option<(Status, Cause)> {
        let is_busy = self
            .member_busy_at
            .is_some_and(|at| self.ms_since(at) < STOP_AFTER_MS);
        if !is_busy || !self.is_stalled() || self.is_burrow() {
            return None;
        }

        let (status, cause) = self.behind_warning();
        Some((status, self.open_transaction_or(cause)))
    }

    /// Builds the warning that the consumer is behind, with its delay in seconds.
    fn behind_warning(&self) -> (Status, Cause) {
        (
            Status::Warn,
            Cause::Behind {
                seconds: (self.waited_ms() + self.commit_interval_ms) / 1_000,
            },
        )
    }

    /// Tells whether the consumer group keeps committing but does not catch up. The oldest unread
    /// record must have waited long before the last commit, and the lag must not have fallen during
    /// that wait. To ignore bursts, the trend compares the minimum lag in each half of the wait.
    fn stays_behind(&self) -> bool {
        let span_ms = self.waited_ms().min(TREND_MS_MAX);
        if self.waited_ms() - self.stalled_ms() < STOP_AFTER_MS || self.is_burrow() {
            return false;
        }

        let lags = if self
            .history
            .first()
            .is_some_and(|(at, _)| self.ms_since(*at) >= STOP_AFTER_MS)
        {
            self.history
                .iter()
                .filter(|(at, _)| self.ms_since(*at) <= span_ms)
                .map(|sample| sample.1)
                .collect()
        } else {
            self.window.lags(self.rules.set)
        };
        let (earlier, later) = lags.split_at(lags.len() / 2);
        let lowest = if earlier.len() > 1 {
            earlier.iter().min().zip(later.iter().min())
        } else {
            None
        };
        lowest.is_some_and(|(earlier, later)| *later >= earlier - earlier / 100)
    }

    /// Returns an error status if records were deleted before the group read them. The check is
    /// skipped in the mode compatible with the Burrow lag monitor, which has no such rule.
    fn check_deleted(&self) -> Option<(Status, Cause)> {
        let records = self
            .log
            .start?
            .saturating_sub(self.window.next_record_offset());
        (records > 0 && !self.is_burrow()).then_some((Status::Err, Cause::Deleted { records }))
    }

    /// Returns the lag status `Stop` if the group has lost its members and records are left
    /// waiting. Always returns `None` under the Burrow-compatible rule set.
    fn check_abandoned(&self) -> Option<(Status, Cause)> {
        let has_waited =
            self.is_stalled() || self.window.is_undated && self.waited_ms() >= STOP_AFTER_MS;
        (self.has_lost_members && has_waited && !self.is_burrow())
            .then_some((Status::Stop, Cause::NoMembers))
    }

    /// Returns the lag status `Stop`, with its cause, if the consumer group has stopped committing
    /// offsets although records remain to be consumed.
    fn check_stopped(&self) -> Option<(Status, Cause)> {
        let committed_at = self.window.last.committed_at;
        let silent_ms = self.ms_since(committed_at);
        let window_ms = committed_at.saturating_sub(self.commits.first()?.timestamp);
        let is_sure = match self.rules.set {
            RuleSet::Ottla => self.is_stalled(),
            RuleSet::Burrow => !self.log.was_recently_caught_up(self.window.offset()),
        };
        ((silent_ms > window_ms || self.commit_interval_ms > 0) && is_sure).then_some((
            Status::Stop,
            Cause::Stopped {
                silent_seconds: silent_ms / 1_000,
            },
        ))
    }

    /// Returns `Rewind` if the committed offset moved back and has not reached its former value
    /// since.
    fn check_rewound(&self) -> Option<(Status, Cause)> {
        let mut offsets = self.commits.iter().map(|commit| commit.offset);
        while let Some(from) = offsets.next() {
            let to = offsets.clone().next()?;
            if offsets.clone().all(|later| later < from) {
                return Some((Status::Rewind, Cause::Rewound { from, to }));
            }
        }
        None
    }

    /// Derives a group's lag status for one partition from how its committed offset and lag have
    /// changed over its recent commits.
    fn evaluate_trend(&self, lag: i64) -> (Status, Cause) {
        let lags = self.window.lags(self.rules.set);
        let offset = self.window.offset();
        let is_moving = self.commits.iter().any(|commit| commit.offset != offset);
        let was_caught_up = lags.iter().any(|lag| *lag <= self.rules.allowed_lag);
        if !was_caught_up && !is_moving && (self.is_burrow() || self.is_stalled()) {
            return (Status::Stall, Cause::Stalled { offset });
        }

        let is_lasting = self.is_burrow() || lags.len() > 1 && self.waited_ms() >= WARN_AFTER_MS;
        match lags.first() {
            Some(&from) if !was_caught_up && lags.is_sorted() && is_lasting => (
                Status::Warn,
                Cause::Growing {
                    from,
                    to: lags.last().map_or(lag, |last| lag.max(*last)),
                },
            ),
            _ if self.stays_behind() => self.behind_warning(),
            _ if is_moving && self.stalled_ms() < PAUSE_MS => (Status::Ok, Cause::KeepingUp),
            _ => (Status::Ok, Cause::Waiting),
        }
    }

    /// Attributes a consumer group's lag to an open transaction if the group is waiting at the last
    /// stable offset. Otherwise, and always under Burrow's rules, it returns `cause`.
    fn open_transaction_or(&self, cause: Cause) -> Cause {
        match self.log.last_stable_offset {
            Some(last_stable_offset)
                if last_stable_offset == self.window.next_record_offset() && !self.is_burrow() =>
            {
                Cause::OpenTransaction { last_stable_offset }
            }
            _ => cause,
        }
    }

    /// Tells whether the group's committed offset has not moved for a minute, although there was an
    /// unread record all that time.
    fn is_stalled(&self) -> bool {
        self.stalled_ms() >= STOP_AFTER_MS
    }

    /// Returns how long records have waited without the committed offset moving.
    fn stalled_ms(&self) -> i64 {
        self.waited_ms().min(self.ms_since(self.window.moved_at))
    }

    /// Returns a lower bound, in ms, on how long the group's oldest unread record has waited. A
    /// record may be read well before it is committed, so any commit interval declared in the
    /// group's commit metadata is subtracted.
    fn waited_ms(&self) -> i64 {
        (age_ms(self.now, self.window.unread_append_time(self.log)) - self.commit_interval_ms)
            .max(0)
    }

    /// Returns the milliseconds elapsed since `time`, at least zero.
    fn ms_since(&self, time: Timestamp) -> i64 {
        self.now.saturating_sub(time).max(0)
    }

    /// Tells whether lag is evaluated by exactly Burrow's rules rather than Ottla's.
    fn is_burrow(&self) -> bool {
        self.rules.set == RuleSet::Burrow
    }
}

/// Tells whether an unconsumed record that was appended at `arrival` is old enough for a lag
/// warning.
pub(crate) fn is_backlog(now: Timestamp, arrival: Option<AppendTime>) -> bool {
    age_ms(now, arrival) >= WARN_AFTER_MS
}

/// Estimates the lag, as `(records, seconds)`, of a consumer that has never committed on this
/// partition. Counts from `assigned_at_offset`, since the consumer may have started at the log's
/// end. Returns `None` if the lag is within the allowance or younger than `UNCOMMITTED_MS_MAX`, and
/// always when emulating the Burrow lag monitor.
pub(crate) fn lag_without_commits(
    rules: Rules,
    now: Timestamp,
    log: &Log,
    assigned_at_offset: i64,
) -> Option<(i64, i64)> {
    let lag = log.end()?.saturating_sub(assigned_at_offset);
    let age_ms = age_ms(now, log.estimate_append_time(assigned_at_offset));
    (rules.set != RuleSet::Burrow && lag > rules.allowed_lag && age_ms >= UNCOMMITTED_MS_MAX)
        .then_some((lag, age_ms / 1_000))
}

/// Returns the ms since a record's estimated append time, or 0 without an estimate.
fn age_ms(now: Timestamp, arrival: Option<AppendTime>) -> i64 {
    arrival.map_or(0, |(AppendTime::At(at) | AppendTime::Before(at))| {
        now.saturating_sub(at).max(0)
    })
}

//! Chooses a leader by comparing logs, after all replicas that had every committed record have
//! stopped uncleanly.
//!
//! A replica that had synced them still has them, unless its disk was restored from a snapshot. It
//! cannot tell that by itself, so its witness is a second replica that had them all, and the log
//! that is further ahead leads. This tolerates one replica that has lost records.
//!
//! The only question that Apache Kafka's followers answer too is where a leader epoch ends in their
//! log, and they refuse an epoch beyond their last. So the last one is found by bisection.

use std::ops::RangeInclusive;

use ottla_log::LogStore;

use super::Partition;

/// The last leader epoch and the end offset of a log. A later epoch is ahead of a longer log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogEnd {
    pub epoch: i32,
    pub offset: i64,
}

/// The log of the replica that compares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnLog {
    pub end: LogEnd,
    pub high_watermark: i64,
    /// Whether nothing suggests that it has lost records.
    pub is_sound: bool,
}

/// A peer's response about one leader epoch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EpochAnswer {
    /// The highest epoch up to the one asked for, and its end; `None` if the log ends before it.
    pub end: Option<LogEnd>,
    pub log_start_offset: i64,
    pub high_watermark: i64,
}

/// The facts about another replica's log that its responses have given so far.
#[derive(Clone, Debug)]
pub(crate) struct PeerLog {
    pub broker: i32,
    /// Whether it had every committed record when it last stopped.
    had_all: bool,
    /// The epochs that may be its last. Earlier ones than the own log's last do not matter.
    untried: RangeInclusive<i32>,
    /// `None` if it ends in an earlier epoch than the own log.
    end: Option<LogEnd>,
    /// The offset from which it lacks records of the own log.
    differs_from: i64,
    high_watermark: i64,
}

impl PeerLog {
    pub(crate) fn new(broker: i32, had_all: bool, own: &OwnLog, leader_epoch: i32) -> Self {
        Self {
            broker,
            had_all,
            untried: own.end.epoch.max(0)..=leader_epoch,
            end: None,
            differs_from: 0,
            high_watermark: 0,
        }
    }

    /// Returns the epoch to ask about next; `None` once the log's end is known.
    pub(crate) fn next_epoch(&self) -> Option<i32> {
        let (low, high) = (*self.untried.start(), *self.untried.end());
        match self.end {
            _ if low > high => None,
            None => Some(low),
            Some(_) => Some(low.midpoint(high)),
        }
    }

    /// Takes in the response about [`Self::next_epoch`].
    pub(crate) fn learn(&mut self, own: &OwnLog, answer: EpochAnswer) {
        let Some(epoch) = self.next_epoch() else {
            return;
        };
        let (low, high) = (*self.untried.start(), *self.untried.end());
        self.high_watermark = self.high_watermark.max(answer.high_watermark);

        if self.end.is_none() {
            self.differs_from = match answer.end {
                _ if own.end.epoch < 0 || answer.log_start_offset >= own.end.offset => i64::MAX,
                Some(end) if end.epoch == own.end.epoch => end.offset,
                Some(end) => end.offset.min(own.end.offset.saturating_sub(1)),
                None => 0,
            };
        }

        match answer.end {
            Some(LogEnd { offset, .. }) => {
                self.end = Some(LogEnd { epoch, offset });
                self.untried = epoch.saturating_add(1)..=high;
            }
            None => self.untried = low..=epoch.saturating_sub(1),
        }

        // Retention has emptied that log, and taken its epochs.
        if self.end.is_none() && answer.log_start_offset > own.end.offset {
            self.end = Some(LogEnd {
                epoch: own.end.epoch,
                offset: answer.log_start_offset,
            });
        }
    }

    /// Returns the log's end, if it is ahead of the own log.
    fn ahead_of(&self, own: &OwnLog) -> Option<LogEnd> {
        self.end
            .filter(|end| *end > own.end && end.offset >= own.high_watermark)
    }

    /// Tells whether the log, which is ahead, has all committed records if the own log has them.
    ///
    /// A deposed leader may have a later epoch, and still lack records of an earlier one that its
    /// successor has committed.
    fn may_replace(&self, own: &OwnLog) -> bool {
        self.had_all
            || self.differs_from >= own.end.offset
            || self.high_watermark > self.differs_from
    }
}

/// Returns the brokers whose logs are furthest ahead, any of which may lead. There is none if the
/// comparison has to wait for further replicas. `is_complete` means that no replica is left to wait
/// for that had every committed record.
pub(crate) fn leading(me: i32, own: &OwnLog, peers: &[PeerLog], is_complete: bool) -> Vec<i32> {
    let ahead = || peers.iter().filter(|peer| peer.ahead_of(own).is_some());
    // A replica that was out of sync may lack the very records that the own log has lost.
    let has_witness = peers.iter().any(|peer| peer.had_all);
    let is_witnessed = own.is_sound && has_witness && ahead().all(|peer| peer.may_replace(own));
    if !is_complete && !is_witnessed {
        return Vec::new();
    }

    let replacing = ahead().filter(|peer| peer.may_replace(own));
    let best = replacing
        .filter_map(|peer| peer.end)
        .fold(own.end, Ord::max);
    let equal = peers
        .iter()
        .filter(|peer| peer.end == Some(best) && peer.may_replace(own));
    let own = (own.end == best).then_some(me);
    equal.map(|peer| peer.broker).chain(own).collect()
}

impl<S: LogStore> Partition<S> {
    /// Describes the log for a comparison. `has_doubts` means that the node's start has found signs
    /// of lost records.
    pub(crate) fn own_log(&self, has_doubts: bool) -> OwnLog {
        // A gap is no doubt here: a synced replica has lost at most uncommitted records in it.
        let latest = self.log.leader_epochs().latest();
        let stale_from = match self.doubtful_from {
            Some(_) if self.is_unidentified => Some(0),
            // Recovery has read such an epoch from a damaged header.
            _ => latest
                .filter(|latest| latest.epoch > self.leader_epoch)
                .map(|latest| latest.start_offset),
        };
        let offset = stale_from.unwrap_or(self.log.log_end_offset());
        let last = offset.saturating_sub(1);
        OwnLog {
            end: LogEnd {
                epoch: self
                    .log
                    .leader_epochs()
                    .epoch_for_offset(last)
                    .unwrap_or(-1),
                offset,
            },
            high_watermark: self.log.high_watermark().min(offset),
            is_sound: !has_doubts && stale_from.is_none() && !self.log.needs_repair(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log as the leader epoch of each of its records.
    type Log = &'static [i32];

    fn end(log: Log) -> LogEnd {
        LogEnd {
            epoch: log.last().copied().unwrap_or(-1),
            offset: log.len() as i64,
        }
    }

    fn own(log: Log) -> OwnLog {
        OwnLog {
            end: end(log),
            high_watermark: 0,
            is_sound: true,
        }
    }

    /// Questions the log of broker 2, which responds as Apache Kafka does.
    fn peer(own: &OwnLog, log: Log, had_all: bool, high_watermark: i64) -> PeerLog {
        let mut peer = PeerLog::new(2, had_all, own, 1_000_000);
        while let Some(asked) = peer.next_epoch() {
            let length = log.partition_point(|epoch| *epoch <= asked);
            let floor = LogEnd {
                epoch: log[..length].last().copied().unwrap_or(asked),
                offset: length as i64,
            };
            let answer = EpochAnswer {
                end: (asked <= end(log).epoch).then_some(floor),
                log_start_offset: 0,
                high_watermark,
            };
            peer.learn(own, answer);
        }
        peer
    }

    #[test]
    fn the_log_that_is_ahead_leads() {
        let cases: [(Log, Log, &[i32]); 7] = [
            (&[0, 0], &[0, 0], &[2, 1]),
            (&[0, 0], &[0], &[1]),
            (&[0, 3], &[0, 0, 0], &[1]),
            (&[0], &[0, 0], &[2]),
            (&[0], &[0, 7, 900_001], &[2]),
            (&[], &[4], &[2]),
            (&[4], &[], &[1]),
        ];
        for (mine, other, wanted) in cases {
            let own = own(mine);
            let peers = [peer(&own, other, true, 0)];
            assert_eq!(
                leading(1, &own, &peers, false),
                wanted,
                "{mine:?} {other:?}"
            );
        }
    }

    #[test]
    fn a_log_without_a_witness_leads_only_if_no_other_had_all_records() {
        assert!(leading(1, &own(&[0]), &[], false).is_empty());
        assert_eq!(leading(1, &own(&[0]), &[], true), [1]);

        for behind_or_ahead in [&[0][..], &[0, 0, 0]] {
            let own = own(&[0, 0]);
            let out_of_sync = [peer(&own, behind_or_ahead, false, 0)];
            assert!(leading(1, &own, &out_of_sync, false).is_empty());
        }

        let unsound = OwnLog {
            is_sound: false,
            ..own(&[0])
        };
        let peers = [peer(&unsound, &[0], true, 0)];
        assert!(leading(1, &unsound, &peers, false).is_empty());
    }

    #[test]
    fn a_later_epoch_replaces_other_records_only_with_a_proof() {
        let own = own(&[0, 0, 0]);
        let chosen = |had_all, high_watermark, is_complete| {
            let peers = [peer(&own, &[0, 1], had_all, high_watermark)];
            leading(1, &own, &peers, is_complete)
        };
        assert!(chosen(false, 1, false).is_empty());
        assert_eq!(chosen(false, 1, true), [1]);
        assert_eq!(chosen(false, 2, true), [2]);
        assert_eq!(chosen(true, 0, false), [2]);
    }

    #[test]
    fn a_log_that_retention_has_emptied_is_ahead_of_its_older_copy() {
        let own = own(&[0, 0]);
        let mut peer = PeerLog::new(2, true, &own, 3);
        let answer = EpochAnswer {
            log_start_offset: 9,
            ..EpochAnswer::default()
        };
        peer.learn(&own, answer);
        assert_eq!(peer.next_epoch(), None);
        assert_eq!(leading(1, &own, &[peer], false), [2]);
    }
}

//! [`FreshnessCheck`]: whether a reader of a compacted topic can still see all deletions.
//!
//! The cleaner removes a tombstone `delete.retention.ms` after it was written, at the earliest. A
//! reader that has not been at the end of the log for that long may never learn of a deletion. So
//! a checkpoint holds the time at which its offset was last the end, and a reader that stays asks
//! for the end again well before that time is too old.

use ottla_base::change_events;
use ottla_base::ids::TopicPartition;
use ottla_client::Destination;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};

use super::admin::{Admin, Call};
use crate::Result;

const TOPIC_RESOURCE: i8 = 2;
const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE_RETENTION: &str = "delete.retention.ms";
/// Kafka's default, which is assumed without the permission to describe the topic.
const DELETE_RETENTION_MS_DEFAULT: u64 = 86_400_000;
/// No reader could keep up with a shorter retention.
const DELETE_RETENTION_MS_MIN: u64 = 1_000;

/// A check that the reader of a compacted topic keeps up well enough to see every tombstone before
/// compaction removes it. The reader must have reached the topic's end within the last
/// `delete.retention.ms`.
#[derive(Clone, Default)]
pub(super) struct FreshnessCheck {
    retention: TombstoneRetention,
    call: Call,
    asked_at: i64,
    goal: Option<Goal>,
    /// Whether the reader has begun at the start, so that beginning again would not help.
    is_from_start: bool,
}

/// An end offset that a reader has yet to reach, and the wall-clock time of asking for it.
#[derive(Clone, Copy)]
struct Goal {
    end: i64,
    asked_at: i64,
}

/// A topic's `delete.retention.ms`, the time for which it keeps tombstones, with the state of the
/// DescribeConfigs request that looks it up.
#[derive(Clone, Default)]
pub(super) struct TombstoneRetention {
    describe: Call,
    retention_ms: Option<u64>,
}

/// The result of checking whether a reader has fallen so far behind a compacted topic that
/// tombstones may have been removed before it read them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Fresh,
    /// The brokers have not responded yet.
    Unknown,
    Stale,
}

impl FreshnessCheck {
    /// Decides whether a reader at `offset` may have missed deletions, because compaction removed
    /// their tombstones before it read them. `current_at` is the wall-clock time at which the
    /// reader was last caught up. It is advanced when the reader catches up again.
    pub(crate) fn judge(
        &mut self,
        admin: &mut Admin,
        partition: &TopicPartition,
        offset: Option<i64>,
        current_at: &mut i64,
    ) -> Result<Verdict> {
        let Some(offset) = offset else {
            if !self.is_from_start {
                self.is_from_start = true;
                *current_at = admin.wall;
            }
            return Ok(Verdict::Fresh);
        };
        let Some(retention_ms) = self.retention.poll_ms(admin, partition)? else {
            return Ok(self.unless_from_start(Verdict::Unknown));
        };

        let age_ms = admin.wall.abs_diff(*current_at);
        if self.goal.is_none() && age_ms > retention_ms / 4 {
            if !self.call.is_under_way() {
                self.asked_at = admin.wall;
            }
            let end = admin.high_watermark(&mut self.call, partition)?;
            let asked_at = self.asked_at;
            self.goal = end.map(|end| Goal { end, asked_at });
        }

        if let Some(Goal { asked_at, .. }) = self.goal.take_if(|goal| offset >= goal.end) {
            *current_at = asked_at;
            self.is_from_start &= admin.wall.abs_diff(asked_at) > retention_ms / 4;
            return Ok(Verdict::Fresh);
        }

        // The last quarter is left for differences between clocks, and for the reading itself.
        let verdict = if age_ms <= retention_ms / 4 * 3 {
            Verdict::Fresh
        } else if self.goal.is_none() {
            Verdict::Unknown
        } else {
            Verdict::Stale
        };
        Ok(self.unless_from_start(verdict))
    }

    /// Returns `verdict`, or `Fresh` for a reader that would gain nothing by beginning again.
    fn unless_from_start(&self, verdict: Verdict) -> Verdict {
        if self.is_from_start {
            Verdict::Fresh
        } else {
            verdict
        }
    }
}

impl TombstoneRetention {
    /// Polls for the topic's `delete.retention.ms`, and returns `None` until a broker has
    /// responded. It is `u64::MAX` for a topic that is not compacted.
    pub(crate) fn poll_ms(
        &mut self,
        admin: &mut Admin,
        partition: &TopicPartition,
    ) -> Result<Option<u64>> {
        if self.retention_ms.is_some() {
            return Ok(self.retention_ms);
        }

        let request = || DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: partition.topic.clone(),
                configuration_keys: Some(Vec::from(
                    [CLEANUP_POLICY, DELETE_RETENTION, change_events::TOPIC_KEY].map(Into::into),
                )),
            }],
            ..Default::default()
        };
        let response = admin.poll(&mut self.describe, Some(Destination::Any), (1, 4), request)?;
        let result = response.and_then(|response| response.results.into_iter().next());
        let Some(result) = result.filter(|result| !ErrorCode::of(result.error_code).is_retriable())
        else {
            return Ok(None);
        };

        let value = |key: &str| {
            let config = result.configs.iter().find(|config| config.name == key)?;
            config.value.as_deref()
        };
        let has_change_events = value(change_events::TOPIC_KEY) == Some("true");
        let retention_ms = match value(CLEANUP_POLICY) {
            Some(policy) if !policy.contains("compact") && !has_change_events => u64::MAX,
            _ => value(DELETE_RETENTION)
                .and_then(|text| text.parse().ok())
                .unwrap_or(DELETE_RETENTION_MS_DEFAULT),
        };
        self.retention_ms = Some(retention_ms.max(DELETE_RETENTION_MS_MIN));
        Ok(self.retention_ms)
    }
}

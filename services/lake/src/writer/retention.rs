//! Whether a topic may have lost records or tombstones that a table of current rows has not read.

use ottla_base::change_events;
use ottla_kafka::Admin;
use ottla_kafka::admin::ConfigResource;

/// Kafka's default, for a topic whose settings the lake may not read.
const TOMBSTONE_MS: i64 = 86_400_000;

/// A topic's cleanup policy: whether it deletes old records, and how long it keeps tombstones.
/// Either can remove records before the lake table has read them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    /// How long a topic with the policy `delete` keeps a record. Records before the start of such
    /// a topic may have been the last of their keys.
    pub(crate) record_ms: Option<i64>,
    /// How long a compacted topic keeps a tombstone.
    pub(crate) tombstone_ms: Option<i64>,
}

/// A reason why an Iceberg table that keeps each key's latest row may no longer match its source,
/// such as a failed copy or a rejected change event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DivergenceRisk {
    Records,
    Tombstones,
    FailedCopy,
    RejectedEvent,
    Keys,
    Deletions,
    Truncate,
}

impl Retention {
    /// Reads the topic's cleanup settings, assuming both deletion and compaction if they are
    /// unavailable.
    pub(super) async fn fetch(topic: &str, admin: &Admin) -> Self {
        let configs = admin
            .describe_configs(ConfigResource::Topic(topic))
            .await
            .unwrap_or_default();
        let value = |key| configs.get(key)?.value.as_deref();
        let has_policy =
            |name| value("cleanup.policy").is_none_or(|policies| policies.contains(name));
        let tombstone_ms = value("delete.retention.ms")
            .and_then(|ms| ms.parse().ok())
            .unwrap_or(TOMBSTONE_MS);
        let record_ms = value("retention.ms")
            .and_then(|ms| ms.parse().ok())
            .filter(|ms| *ms >= 0);
        let is_compacted = has_policy("compact") || value(change_events::TOPIC_KEY) == Some("true");
        Self {
            record_ms: has_policy("delete").then_some(record_ms.unwrap_or(i64::MAX)),
            tombstone_ms: is_compacted.then_some(tombstone_ms),
        }
    }

    /// Returns the cutoff time before which a lake table may forget that a key was deleted. It
    /// precedes `time_ms` by as long as the topic retains tombstones, and by at least a day.
    pub(crate) fn oldest_deletion_ms(self, time_ms: i64) -> i64 {
        let kept_ms = self
            .record_ms
            .into_iter()
            .chain(self.tombstone_ms)
            .min()
            .unwrap_or(i64::MAX);
        time_ms.saturating_sub(kept_ms.max(TOMBSTONE_MS))
    }
}

impl DivergenceRisk {
    pub(super) const ALL: [Self; 7] = [
        Self::Records,
        Self::Tombstones,
        Self::FailedCopy,
        Self::RejectedEvent,
        Self::Keys,
        Self::Deletions,
        Self::Truncate,
    ];

    /// Returns the keyword, such as `tombstones`, that an Iceberg table's properties use for this
    /// reason why the table may differ from its source.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Tombstones => "tombstones",
            Self::FailedCopy => "copy",
            Self::RejectedEvent => "event",
            Self::Keys => "keys",
            Self::Deletions => "deletions",
            Self::Truncate => "truncate",
        }
    }

    /// Explains to the user why the table may differ from its source, and what to do.
    pub(super) fn message(self) -> &'static str {
        match self {
            Self::Records => {
                "the topic lost records before the table read them, so rows may be missing or old: \
                 copy the source again, as `ottla capture --repair` does"
            }
            Self::Tombstones => {
                "the table fell behind by more than the topic's delete.retention.ms, so it may keep \
                 deleted rows: `remove --purge` and `add` build it again"
            }
            Self::Deletions => {
                "a file of deleted keys (metadata/*.keys) is lost, so an older record may bring a \
                 deleted row back: `remove --purge` and `add` build the table again"
            }
            Self::Truncate => {
                "a TRUNCATE could not tell its rows from others, so they stay: \
                 copy the source to a new topic and table"
            }
            Self::Keys => {
                "the key has other fields or types than before, so the rows of earlier keys stay: \
                 copy the source to a new topic and table"
            }
            Self::FailedCopy => {
                "the capture cannot copy the table, so rows may be missing or old: its connector's \
                 status says why"
            }
            Self::RejectedEvent => {
                "an event of the capture is in the table of errors, so a row may be missing or old: \
                 remove the cause, and run `ottla capture --repair`"
            }
        }
    }
}

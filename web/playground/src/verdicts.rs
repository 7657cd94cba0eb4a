//! [`Verdicts`]: the status of each group's lag, by the rules that a node has.

use ottla_base::time::{Instant, Timestamp};
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_lag::{Cause, Membership, PartitionStatus, Report, Status, Tracker};
use ottla_node::trace::TraceEvent;
use serde::{Deserialize, Serialize};

use crate::Machines;
use crate::headline::{Headline, truncate_text};
use crate::sketch::Sheet;
use crate::view::{self, GroupView, OffsetView};

/// Burrow's statuses of a group on a partition.
pub(crate) const STATUSES: [&str; 6] = ["OK", "WARN", "ERR", "STOP", "STALL", "REWIND"];
/// A group is missing while its coordinator moves. After this long it counts as deleted.
const UNSEEN_MS_MAX: i64 = 30_000;

/// A consumer group's lag status on a partition where it has not caught up, with the reason, for
/// display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerdictView {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The status, spelled as in Burrow.
    pub status: String,
    /// The reason for the status, in the page's language.
    pub reason: String,
}

/// The lag status of each consumer group in the playground. It is computed from the group data that
/// the page shows, so that the simulation needs no extra client.
#[derive(Clone, Debug, Default)]
pub struct Verdicts {
    tracker: Tracker,
    /// By group, topic and partition.
    offsets: BTreeMap<(String, String, i32), ObservedCommit>,
    pub report: Report,
}

/// A committed offset as it was last observed.
#[derive(Clone, Copy, Debug)]
struct ObservedCommit {
    offset: i64,
    at: Timestamp,
    /// A view cannot show that the same offset was committed again.
    is_committed_again: bool,
}

impl Verdicts {
    /// Notes which partitions have had offset commits, from the brokers' trace events. Comparing
    /// offsets alone would miss a consumer that commits the same offset again.
    pub fn hear(&mut self, traces: &[(Instant, i32, TraceEvent)]) {
        for (.., event) in traces {
            if let TraceEvent::OffsetCommitted {
                group, partition, ..
            } = event
                && let Some(seen) = self.offsets.get_mut(&(
                    group.to_string(),
                    partition.topic.to_string(),
                    partition.partition,
                ))
            {
                seen.is_committed_again = true;
            }
        }
    }

    /// Updates the report on the health of the playground's consumer groups, from their current
    /// offsets and members.
    pub fn look(&mut self, world: &Machines, groups: &[GroupView]) {
        let now = world.now().wall;
        let all = || {
            groups
                .iter()
                .flat_map(|group| group.offsets.iter().map(move |offset| (&group.id, offset)))
        };
        let logs = all()
            .map(|(_, offset)| ((offset.topic.clone(), offset.partition), offset))
            .into_map();
        for offset in logs.into_values() {
            self.sample_offsets(world, offset);
        }

        for (
            group,
            OffsetView {
                topic,
                partition,
                committed,
                ..
            },
        ) in all()
        {
            let seen = ObservedCommit {
                offset: *committed,
                at: now,
                is_committed_again: false,
            };
            let before = self
                .offsets
                .insert((group.clone(), topic.clone(), *partition), seen);
            if before.is_none_or(|before| before.offset != *committed || before.is_committed_again)
            {
                self.tracker
                    .commit(now, group, (topic.clone(), *partition), *committed, now);
            }
        }

        for ((group, topic, partition), _) in self
            .offsets
            .extract_if(.., |_, seen| now - seen.at > UNSEEN_MS_MAX)
        {
            self.tracker.delete_offset(&group, &(topic, partition));
        }

        self.tracker.describe(groups.iter().map(|group| {
            let membership = Membership {
                has_had_members: group.generation > 0,
                members: group.members.len(),
                ..Membership::default()
            };
            (group.id.clone(), membership)
        }));
        self.tracker.retain_unlisted(|_| true);
        self.report = self.tracker.report(now);
    }

    /// Formats the consumer groups' lag statuses as the table that `ottla lag` prints.
    pub fn table(&self) -> String {
        let width = self
            .report
            .groups
            .iter()
            .map(|group| group.group.chars().count())
            .fold(5, usize::max);
        let rows = self.report.groups.iter().map(|group| {
            format!(
                "{:width$}  {:6}  {:5}  {:4} s  {:7}  {}\n",
                group.group,
                group.status.name(),
                group.totallag.unwrap_or(0),
                group.lag_seconds.unwrap_or(0),
                group.members,
                group.reason
            )
        });

        std::iter::once(format!(
            "{:width$}  STATUS    LAG  BEHIND  MEMBERS  REASON\n",
            "GROUP"
        ))
        .chain(rows)
        .collect()
    }

    /// Feeds a partition's current log end offset to the consumer lag tracker. In a simulated
    /// cluster, it also feeds the leader's log start offset and last stable offset.
    fn sample_offsets(&mut self, world: &Machines, offset: &OffsetView) {
        let partition = (offset.topic.clone(), offset.partition);
        let topic = view::newest(world).and_then(|newest| newest.image.topic(&offset.topic));
        let leader = topic.and_then(|topic| Some(topic.partitions.get(&offset.partition)?.leader));
        let end = if leader.is_none_or(|leader| leader >= 0) {
            Some(offset.log_end)
        } else {
            None
        };
        self.tracker
            .sample(world.now().wall, partition.clone(), end);

        let led = topic
            .zip(leader)
            .and_then(|(topic, leader)| view::find_replica(world, topic, offset.partition, leader));
        if let Some((replica, _)) = led {
            self.tracker
                .sample_start(&partition, replica.log().log_start_offset());
            self.tracker
                .sample_last_stable_offset(&partition, replica.log().last_stable_offset());
        }
    }

    /// Returns the lag status of each partition on which a group has not caught up. Each comes with
    /// its reason, in the language that `sheet` selects.
    pub fn view(&self, sheet: Sheet) -> Vec<VerdictView> {
        let all = self.report.groups.iter().flat_map(|group| {
            group
                .partitions
                .iter()
                .map(move |partition| (group, partition))
        });
        let views = all
            .filter(|(_, partition)| partition.cause != Cause::CaughtUp)
            .map(|(group, partition)| VerdictView {
                group: group.group.clone(),
                topic: partition.topic.clone(),
                partition: partition.partition,
                status: partition.status.name().to_owned(),
                reason: sheet
                    .localize(&partition.cause.korean(), &partition.reason)
                    .to_owned(),
            });
        views.collect()
    }

    /// Finds a partition on which the consumer group has the lag status named `status`.
    pub fn find(&self, group: &str, status: &str) -> Option<&PartitionStatus> {
        self.report
            .group(group)?
            .partitions
            .iter()
            .find(|partition| partition.status.name() == status)
    }

    /// Builds the playground's announcement that `group` has a bad lag `status`, such as `WARN`. It
    /// highlights the oldest unread record. Returns `None` if `status` is `OK`, or if none of the
    /// group's partitions has that status.
    pub fn headline(&self, group: &str, status: &str) -> Option<Headline> {
        let found = self
            .find(group, status)
            .filter(|partition| partition.status > Status::Ok)?;
        let group = truncate_text(group);
        let headline = Headline::new(
            [
                status,
                &format!("{group}의 상태는 {status}입니다"),
                &found.cause.korean(),
            ],
            [
                status,
                &format!("The status of {group} is {status}"),
                &found.reason,
            ],
        );
        Some(headline.with_records(
            &found.topic,
            found.offset.map(|offset| (found.partition, offset)),
        ))
    }
}

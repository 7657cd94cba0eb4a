//! Reads the commits in `__consumer_offsets`.
//!
//! Only that topic shows when a commit was made, and that the same offset was committed again. But
//! a partition of it may be unauthorized, offline, too long to replay, or blocked by an open
//! transaction. The offsets of its groups are then polled with OffsetFetch in every round.

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Now, Timestamp};
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerEvent, ConsumerRecord, Session,
};
use ottla_protocol::records::group::{GroupKey, GroupValue};
use ottla_record::Compressors;

use super::{Monitor, Step};
use crate::{RuleSet, Tracker};

const TOPIC: &str = "__consumer_offsets";
/// A round reads for this long at most.
const READING_MS_MAX: i64 = 5_000;

/// The monitor's progress in reading `__consumer_offsets`.
#[derive(Debug, Default)]
pub(super) struct OffsetsTopic {
    /// The progress in each partition, by index. It is empty while the topic is missing or hidden.
    partitions: Vec<Progress>,
    /// The partitions that this round reads, each up to an offset.
    reading: BTreeMap<i32, i64>,
    is_denied: bool,
}

/// The read position and state of one partition of `__consumer_offsets`.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    position: Option<i64>,
    /// Its log end offset was sampled in this round.
    is_online: bool,
    /// Commits were skipped, and the partition has not been read to its end since.
    has_gap: bool,
    /// Its groups' offsets are polled, because it has a gap, had one as this round began, or may
    /// not be read.
    is_polled: bool,
}

impl Monitor {
    /// Starts consuming the commits added to `__consumer_offsets` since the last polling round.
    /// Returns the lag monitor's next state, which holds the consumer. That consumer takes over the
    /// monitor's broker connections until it finishes.
    pub(super) fn begin_reading(&mut self, now: Now) -> Step {
        for partition in std::mem::take(&mut self.unsampled) {
            self.tracker.sample(now.wall, partition, None);
        }

        let topic = &mut self.offsets_topic;
        let count = self
            .session
            .cluster()
            .topics
            .get(TOPIC)
            .map_or(0, |known| known.partitions.len());
        topic.partitions.resize(count, Progress::default());

        let chosen = self
            .chosen
            .iter()
            .filter_map(|group| partition_of(group, count))
            .into_set();
        let mut assignment = Vec::new();
        for (index, progress) in (0..).zip(&mut topic.partitions) {
            let end = self.tracker.high_watermark(&(TOPIC.to_owned(), index));
            progress.is_online = end.is_some();
            progress.is_polled = progress.has_gap || topic.is_denied;
            let is_read =
                !topic.is_denied && (chosen.is_empty() || chosen.contains(&(index as usize)));
            if let Some(end) = end.filter(|end| *end != progress.position.unwrap_or(0) && is_read) {
                topic.reading.insert(index, end);
                assignment.push((TopicPartition::new(TOPIC, index), progress.position));
            }
        }

        let config = ConsumerConfig {
            session: self.session.config().clone(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            // Burrow counts the commits of aborted transactions too.
            read_committed: self.tracker.rule_set() == RuleSet::Ottla,
            fetch_max_wait_ms: 0,
            ..Default::default()
        };
        let session = std::mem::replace(&mut self.session, Session::new(config.session.clone()));
        let reader = Box::new(Consumer::assign(config, assignment).following(session));
        Step::Commits {
            reader,
            until: now.monotonic.plus_ms(READING_MS_MAX),
        }
    }

    /// Stops reading `__consumer_offsets`, skipping any unread commits, and starts the monitor's
    /// next step: requesting the groups' members. The monitor takes back its broker connections,
    /// which `reader` was using.
    pub(super) fn end_reading(&mut self, now: Now, mut reader: Consumer) -> Step {
        std::mem::swap(&mut self.session, reader.session());
        for (index, end) in std::mem::take(&mut self.offsets_topic.reading) {
            self.offsets_topic.end_partition(index, None, end);
        }
        self.refresh_groups(now.monotonic);
        Step::Members
    }
}

impl OffsetsTopic {
    /// Returns whether the monitor sees all of the group's commits in `__consumer_offsets`, so that
    /// it need not poll them with OffsetFetch.
    pub(super) fn sees_all_commits(&self, group: &str) -> bool {
        self.progress_of(group)
            .is_some_and(|progress| !progress.is_polled)
    }

    /// Returns whether the group's partition of `__consumer_offsets` has no reachable leader.
    pub(super) fn is_offline(&self, group: &str) -> bool {
        self.progress_of(group)
            .is_some_and(|progress| !progress.is_online)
    }

    /// Returns the read progress in the group's partition of `__consumer_offsets`.
    fn progress_of(&self, group: &str) -> Option<&Progress> {
        self.partitions
            .get(partition_of(group, self.partitions.len())?)
    }

    /// Polls `__consumer_offsets` and passes its records to the lag tracker. Returns `true` once
    /// all partitions are read to their end, or access to the topic is denied.
    pub(super) fn read(
        &mut self,
        now: Now,
        reader: &mut Consumer,
        chosen: &BTreeSet<String>,
        tracker: &mut Tracker,
    ) -> bool {
        loop {
            reader.tick(now, &Compressors::default());
            reader.poll_each(usize::MAX, |record| {
                if chosen.is_empty() || group_of(&record).is_some_and(|id| chosen.contains(id)) {
                    replay(now.wall, &record, tracker);
                }
            });
            if !reader.needs_tick() {
                break;
            }
        }

        for event in reader.take_events() {
            match event {
                ConsumerEvent::TopicError(topic, _) if topic == TOPIC => self.is_denied = true,
                ConsumerEvent::Corrupt(partition, _) => reader.skip_unreadable(&partition),
                _ => {}
            }
        }

        // A reader with no lag that is short of the end is blocked by an open transaction.
        let has_ended = |(index, end): &(&i32, &i64)| {
            let partition = ottla_base::ids::TopicPartition::new(TOPIC, **index);
            reader.position(&partition) >= Some(**end) || reader.lag(&partition) == Some(0)
        };
        let ended = self
            .reading
            .iter()
            .filter(has_ended)
            .map(|(index, end)| (*index, *end))
            .into_set();
        for (index, end) in ended {
            let partition = TopicPartition::new(TOPIC, index);
            self.end_partition(index, reader.position(&partition), end);
            self.reading.remove(&index);
            reader.remove_partition(&partition);
        }
        self.reading.is_empty() || self.is_denied
    }

    /// Ends this polling round's read of partition `index` of `__consumer_offsets`. If the read
    /// `position` has not reached the end offset `end`, the rest is skipped, and the partition is
    /// flagged as possibly missing commits.
    fn end_partition(&mut self, index: i32, position: Option<i64>, end: i64) {
        if let Some(progress) = usize::try_from(index)
            .ok()
            .and_then(|index| self.partitions.get_mut(index))
        {
            progress.has_gap = position < Some(end);
            progress.is_polled |= progress.has_gap;
            progress.position = position.max(Some(end));
        }
    }
}

/// Returns a group's partition among `count`, by Kafka's rule from Java's hash code of its id.
fn partition_of(group: &str, count: usize) -> Option<usize> {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    usize::try_from(hash.checked_abs().unwrap_or(0))
        .ok()?
        .checked_rem(count)
}

/// Returns the group of a commit without decoding it. Its id follows the key's version.
fn group_of(record: &ConsumerRecord) -> Option<&str> {
    let ([_, _, high, low], rest) = record.key.as_ref()?.split_first_chunk()?;
    str::from_utf8(rest.get(..u16::from_be_bytes([*high, *low]).into())?).ok()
}

/// Updates the lag tracker from one `__consumer_offsets` record. Returns `None` if the record is
/// unreadable, or is neither an offset commit nor an offset deletion.
fn replay(now: Timestamp, record: &ConsumerRecord, tracker: &mut Tracker) -> Option<()> {
    let key = GroupKey::decode(record.key.clone()?).ok()?;
    let (group, partition) = match &key {
        GroupKey::OffsetCommit(key) => (&key.group, (key.topic.to_string(), key.partition)),
        GroupKey::LegacyOffsetCommit(key) => (&key.group, (key.topic.to_string(), key.partition)),
        _ => return None,
    };
    let committed = match record
        .value
        .clone()
        .map(|value| key.decode_value(value))
        .transpose()
        .ok()?
    {
        Some((GroupValue::OffsetCommit(value), _)) => {
            Some((value.offset, value.commit_timestamp, value.metadata))
        }
        Some((GroupValue::LegacyOffsetCommit(value), _)) => {
            Some((value.offset, value.commit_timestamp, value.metadata))
        }
        _ => None,
    };

    // Clients treat a negative offset as no offset.
    match committed.filter(|(offset, ..)| *offset >= 0) {
        Some((offset, timestamp, metadata)) => {
            tracker.commit(now, group, partition, offset, timestamp);
            tracker.update_commit_interval(group, &metadata);
        }
        None => tracker.delete_offset(group, &partition),
    }
    Some(())
}

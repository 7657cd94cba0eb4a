//! The monitor's requests about logs: for their offsets, and for their oldest unread records.

use ottla_base::time::{Instant, Now, Timestamp};
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::Reply;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use ottla_record::{Compressors, batches};

use super::{Monitor, RequestPurpose, Step};
use crate::tracker::{Partition, PlannedProbe};
use crate::window::Probe;
use crate::{INTERVAL_MS, RuleSet};

/// The first round reconstructs the log end offsets of this many earlier intervals.
const RECALLED_SAMPLES: i64 = 12;
/// A round starts no more probes after this time or after `PROBING_BYTES_MAX` bytes. The remaining
/// probes wait for the next round.
const PROBING_MS_MAX: i64 = 500;
const PROBING_BYTES_MAX: usize = 16 << 20;
const PROBES_IN_FLIGHT_MAX: usize = 16;
/// The fetch size of a probe, which has room for some transaction markers. A broker sends the first
/// batch whatever its size.
const PROBE_BYTES: i32 = 1_024;

/// The kind of offset that a ListOffsets request asks for.
#[derive(Clone, Copy, Debug)]
pub(super) enum OffsetSpec {
    End,
    LastStable,
    Start,
    /// The end at a time in the past, by the records' timestamps.
    EndAt(Timestamp),
}

/// The small fetches that the lag monitor has planned for its current polling round. They read
/// records' timestamps and find transaction markers.
#[derive(Debug, Default)]
pub(super) struct Probes {
    waiting: Vec<PlannedProbe>,
    until: Instant,
    bytes: usize,
    /// The topics that the monitor has no permission to read. They are not tried again, because
    /// each denial is a line in the broker's log.
    denied: BTreeSet<String>,
}

impl Monitor {
    /// Sends a polling round's ListOffsets and ListGroups requests. The offsets requested are the
    /// partitions' log start, last stable and end offsets.
    pub(super) fn request_offsets_and_groups(&mut self, now: Now) -> Step {
        let topics = &self.session.cluster().topics;
        self.tracker.set_topics(
            topics
                .iter()
                .map(|(name, topic)| (name.to_string(), topic.id))
                .into_map(),
        );

        let all = topics.iter().flat_map(|(name, topic)| {
            topic
                .partitions
                .keys()
                .map(|index| (name.to_string(), *index))
        });
        let all: BTreeSet<Partition> = all.into_set();
        let consumed = if self.has_reported {
            self.tracker
                .consumed_partitions()
                .into_iter()
                .cloned()
                .into_set()
        } else {
            all.clone()
        };

        self.list_offsets(now.monotonic, OffsetSpec::End, &all);
        self.list_offsets(now.monotonic, OffsetSpec::LastStable, &consumed);
        self.list_offsets(now.monotonic, OffsetSpec::Start, &consumed);
        self.unsampled = all;
        self.list_groups(now.monotonic);
        Step::Logs
    }

    /// Queues small fetches to learn how old each group's oldest unread records are. Before the
    /// monitor's first report it may also request past log end offsets, so that even that report
    /// can detect a growing lag.
    pub(super) fn queue_timestamp_probes(&mut self, now: Now) -> Step {
        self.update_tracked_groups(now.wall);
        // This lets the very first report detect a lag that has been growing.
        if !self.has_reported && self.tracker.rule_set() == RuleSet::Ottla {
            let ago = |samples: i64| now.wall.saturating_sub(samples * INTERVAL_MS).max(0);
            let lagging = self.tracker.lagging_since(ago(RECALLED_SAMPLES));
            for samples in 1..=RECALLED_SAMPLES {
                self.list_offsets(now.monotonic, OffsetSpec::EndAt(ago(samples)), &lagging);
            }
        }

        self.probes.waiting = self.tracker.plan_probes(now.wall);
        self.probes.until = Instant(u64::MAX);
        self.probes.bytes = 0;
        Step::Records
    }

    /// Sends a ListOffsets request to each leader of the partitions.
    fn list_offsets(&mut self, now: Instant, lookup: OffsetSpec, partitions: &BTreeSet<Partition>) {
        let timestamp = match lookup {
            OffsetSpec::End | OffsetSpec::LastStable => -1,
            OffsetSpec::Start => -2,
            OffsetSpec::EndAt(time) => time,
        };
        let mut by_leader: BTreeMap<i32, Vec<ListOffsetsTopic>> = BTreeMap::new();

        for (topic, index) in partitions {
            let Some((leader, _)) = self.session.cluster().leader(topic, *index) else {
                continue;
            };
            let partition = ListOffsetsPartition {
                partition_index: *index,
                timestamp,
                ..Default::default()
            };
            let topics = by_leader.entry(leader).or_default();
            match topics.last_mut().filter(|last| last.name == *topic) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(ListOffsetsTopic {
                    name: topic.into(),
                    partitions: vec![partition],
                }),
            }
        }

        for (leader, topics) in by_leader {
            let isolation_level = matches!(lookup, OffsetSpec::LastStable).into();
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level,
                topics,
                ..Default::default()
            };
            self.send_request(
                now,
                leader,
                RequestPurpose::Offsets(lookup),
                (2, 7),
                request,
            );
        }
    }

    /// Passes the offsets in a ListOffsets response to the tracker.
    pub(super) fn handle_list_offsets_response(
        &mut self,
        now: Timestamp,
        lookup: OffsetSpec,
        reply: &Reply,
    ) {
        for topic in reply
            .decode::<ListOffsetsResponse>()
            .map(|response| response.topics)
            .unwrap_or_default()
        {
            for found in topic
                .partitions
                .iter()
                .filter(|found| found.error_code == 0)
            {
                let partition = (topic.name.to_string(), found.partition_index);
                match (lookup, Some(found.offset).filter(|offset| *offset >= 0)) {
                    (OffsetSpec::End, Some(end)) if self.unsampled.remove(&partition) => {
                        self.tracker.sample(now, partition, Some(end));
                    }
                    (OffsetSpec::LastStable, Some(offset)) => {
                        self.tracker.sample_last_stable_offset(&partition, offset);
                    }
                    (OffsetSpec::Start, Some(start)) => {
                        self.tracker.sample_start(&partition, start);
                    }
                    (OffsetSpec::EndAt(time), end) => self.tracker.backfill(time, &partition, end),
                    _ => {}
                }
            }
        }
    }

    /// Fetches the consumer groups' oldest unread records, to measure lag in time. Sends queued
    /// requests up to this polling round's time and byte limits. Each partition gets its own Fetch,
    /// because only a Fetch's first partition is sure to get a whole batch.
    pub(super) fn send_probes(&mut self, now: Instant) {
        while self.asked.len() < PROBES_IN_FLIGHT_MAX
            && now < self.probes.until
            && self.probes.bytes < PROBING_BYTES_MAX
            && let Some(wanted) = self.probes.waiting.pop()
        {
            self.probes.until = self.probes.until.min(now.plus_ms(PROBING_MS_MAX));
            let (topic, partition) = &wanted.partition;
            let leader = self.session.cluster().leader(topic, *partition);
            if self.probes.denied.contains(topic) {
                continue;
            }
            let Some((leader, _)) = leader else {
                continue;
            };

            let partitions = vec![FetchPartition {
                partition: *partition,
                fetch_offset: wanted.offset,
                partition_max_bytes: PROBE_BYTES,
                ..Default::default()
            }];
            let topics = vec![FetchTopic {
                topic: topic.into(),
                partitions,
                ..Default::default()
            }];
            let request = FetchRequest {
                max_bytes: PROBE_BYTES,
                topics,
                ..Default::default()
            };

            self.send_request(
                now,
                leader,
                RequestPurpose::Record(wanted),
                (4, 12),
                request,
            );
        }
    }

    /// Handles the response to a Fetch that looks for the timestamp of a group's oldest unread
    /// record. If the response holds no data record, queues another Fetch at a later offset.
    pub(super) fn handle_probe_response(
        &mut self,
        now: Timestamp,
        mut wanted: PlannedProbe,
        reply: &Reply,
    ) {
        let topics = reply
            .decode::<FetchResponse>()
            .map(|response| response.responses)
            .unwrap_or_default();
        let Some(data) = topics.first().and_then(|topic| topic.partitions.first()) else {
            return;
        };
        if ErrorCode::of(data.error_code) == ErrorCode::TopicAuthorizationFailed {
            self.probes.denied.insert(wanted.partition.0.clone());
        }

        let bytes = data.records.bytes().cloned().unwrap_or_default();
        self.probes.bytes = self.probes.bytes.saturating_add(bytes.len());
        let probe = first_record(now, wanted.offset, &bytes);
        self.tracker.record_probe(&wanted, probe);
        if probe.timestamp.is_none() && probe.from < probe.next && probe.next < data.high_watermark
        {
            wanted.offset = probe.next;
            self.probes.waiting.push(wanted);
        }
    }
}

/// Finds the offset and timestamp of the first data record at or after the offset `from`, in the
/// fetched batches `bytes`. Transaction markers and gaps left by compaction are skipped. `made_at`
/// is stored as the time of this lookup.
fn first_record(made_at: Timestamp, from: i64, bytes: &bytes::Bytes) -> Probe {
    let mut next = from;
    for batch in batches(bytes).map_while(Result::ok) {
        if !batch.is_control() {
            let Ok(mut records) = batch.records(&Compressors::default()) else {
                break;
            };
            match records.find(|record| !record.as_ref().is_ok_and(|record| record.offset < from)) {
                Some(Ok(record)) => {
                    return Probe {
                        from,
                        next: record.offset,
                        timestamp: Some(record.timestamp),
                        made_at,
                    };
                }
                Some(Err(_)) => break,
                None => {}
            }
        }
        next = next.max(batch.next_offset());
    }

    Probe {
        from,
        next,
        timestamp: None,
        made_at,
    }
}

//! A remote segment, and its records in `__remote_log_metadata`.

use std::ops::Range;

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_client::partitioner::murmur2;
use ottla_log::{EpochEntry, LeaderEpochs, ProducerState};
use ottla_protocol::records::remote::remote_log_segment_metadata_record::SegmentLeaderEpochEntry;
use ottla_protocol::records::remote::{
    RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord,
};
use ottla_protocol::{Decoder, Encoder, Message, Str, Uuid};
use ottla_record::{BatchBuilder, Record};

/// The header with `tiered_at` and the checksums. Apache Kafka ignores headers here.
const HEADER: &[u8] = b"ottla.segment.v1";
/// The header with the start and end of each range of `lost_offsets`.
const LOST_HEADER: &[u8] = b"ottla.lost.v1";
const COMMITTED_HEADER: &[u8] = b"ottla.committed.v1";
/// The beginnings of values: the frame's version, the record's type and its version.
const ADDED: [u8; 3] = [1, 0, 0];
const UPDATED: [u8; 3] = [1, 1, 0];

/// The metadata of one copy of a log segment in remote storage, such as its id, offsets, leader
/// epochs and state.
#[derive(Clone, Debug, PartialEq)]
pub struct RemoteSegment {
    /// The segment's id, which is new for each attempt to copy it.
    pub id: Uuid,
    pub topic: Str,
    pub partition: TopicIdPartition,
    pub offsets: Range<i64>,
    pub size: u64,
    pub max_timestamp: i64,
    pub epochs: LeaderEpochs,
    /// A storage plugin's own note.
    pub custom_metadata: Option<Bytes>,
    /// The producers whose transaction is open at the segment's end, and was committed after it.
    pub committed_later: Vec<i64>,
    pub(crate) has_aborts: bool,
    pub(crate) state: State,
    /// The offsets that are deleted, or damaged on all replicas. A check tolerates damage there.
    pub(crate) lost_offsets: Vec<Range<i64>>,
    /// Lets an upload check the index of aborted transactions. It is not part of the metadata.
    pub(crate) producers_at_start: Option<Box<ProducerState>>,
    /// An offset of the cluster's metadata at which the topic was tiered. A broker whose metadata
    /// is older must not conclude that the topic is deleted.
    pub(crate) tiered_at: Option<i64>,
    /// The CRC-32C of each index file, since their formats have no checksum.
    pub(crate) checksums: Option<[u32; 5]>,
}

/// The stage of a remote segment's life, from the start of its upload to the end of its deletion. A
/// segment never returns to an earlier stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    CopyStarted,
    CopyFinished,
    DeleteStarted,
    DeleteFinished,
}

/// A decoded record of `__remote_log_metadata`.
#[derive(Clone, Debug, PartialEq)]
pub enum SegmentEvent {
    Added(RemoteSegment),
    Updated {
        partition: TopicIdPartition,
        id: Uuid,
        state: State,
        custom_metadata: Option<Bytes>,
    },
}

impl SegmentEvent {
    /// Decodes a record of `__remote_log_metadata`. Returns `None` if it is not a valid record
    /// about a segment.
    pub fn decode(record: &Record) -> Option<Self> {
        let value = record.value.as_ref()?;
        let (kind, body) = value.split_first_chunk()?;
        // A copy, since names and notes outlive the fetched batch.
        let mut body = Decoder::new(Bytes::copy_from_slice(body));
        match *kind {
            ADDED => {
                let header = |key: &[u8]| {
                    let found = record.headers.iter().find(|header| header.key == key);
                    Decoder::new(
                        found
                            .and_then(|header| header.value.clone())
                            .unwrap_or_default(),
                    )
                };
                let mut segment =
                    segment_from_record(Message::decode(&mut body, 0).ok()?, header(HEADER))?;
                let mut lost = header(LOST_HEADER);
                segment.lost_offsets.extend(std::iter::from_fn(|| {
                    Some(lost.i64().ok()?..lost.i64().ok()?)
                }));

                let mut committed = header(COMMITTED_HEADER);
                segment
                    .committed_later
                    .extend(std::iter::from_fn(|| committed.i64().ok()));
                Some(Self::Added(segment))
            }
            UPDATED => {
                let update = RemoteLogSegmentMetadataUpdateRecord::decode(&mut body, 0).ok()?;
                let of = &update.remote_log_segment_id.topic_id_partition;
                let states = [
                    State::CopyFinished,
                    State::DeleteStarted,
                    State::DeleteFinished,
                ];
                Some(Self::Updated {
                    partition: TopicIdPartition {
                        topic_id: of.id,
                        partition: of.partition,
                    },
                    id: update.remote_log_segment_id.id,
                    state: states
                        .into_iter()
                        .find(|state| *state as i8 == update.remote_log_segment_state)?,
                    custom_metadata: update.custom_metadata,
                })
            }
            _ => None,
        }
    }

    /// Returns the partition of the remote segment that this event adds or updates.
    pub(crate) fn partition(&self) -> TopicIdPartition {
        let (Self::Added(RemoteSegment { partition, .. }) | Self::Updated { partition, .. }) = self;
        *partition
    }
}

/// Builds a remote segment's description from its `__remote_log_metadata` record. `header` reads
/// the extras that Ottla keeps in a record header, such as checksums. Returns `None` if the offsets
/// or size are invalid.
pub(crate) fn segment_from_record(
    mut record: RemoteLogSegmentMetadataRecord,
    mut header: Decoder,
) -> Option<RemoteSegment> {
    let mut epochs = LeaderEpochs::default();
    record
        .segment_leader_epochs
        .sort_by_key(|entry| entry.leader_epoch);
    for entry in &record.segment_leader_epochs {
        epochs.assign(entry.leader_epoch, entry.offset);
    }

    let of = &record.remote_log_segment_id.topic_id_partition;
    let offsets = record.start_offset..record.end_offset.checked_add(1)?;
    Some(RemoteSegment {
        id: record.remote_log_segment_id.id,
        topic: of.name.detached(),
        partition: TopicIdPartition {
            topic_id: of.id,
            partition: of.partition,
        },
        offsets: Some(offsets).filter(|range| (0..range.end).contains(&range.start))?,
        size: record.segment_size_in_bytes.try_into().ok()?,
        max_timestamp: record.max_timestamp_ms,
        epochs,
        custom_metadata: record.custom_metadata,
        has_aborts: !record.txn_index_empty,
        state: State::CopyStarted,
        lost_offsets: Vec::new(),
        committed_later: Vec::new(),
        producers_at_start: None,
        tiered_at: header.i64().ok(),
        checksums: Vec::from_iter(std::iter::from_fn(|| header.u32().ok()))
            .try_into()
            .ok(),
    })
}

impl RemoteSegment {
    /// Appends to `batch` the `__remote_log_metadata` record that sets this segment's state to
    /// `state`.
    pub(crate) fn append_to(
        &self,
        batch: &mut BatchBuilder,
        state: State,
        broker_id: i32,
        now_ms: i64,
    ) {
        // The two records have equal fields, but of different types.
        macro_rules! value {
            ($kind:expr, $record:expr) => {{
                let mut record = $record;
                (record.broker_id, record.event_timestamp_ms) = (broker_id, now_ms);
                record.custom_metadata = self.custom_metadata.clone();
                record.remote_log_segment_state = state as i8;
                record.remote_log_segment_id.id = self.id;
                let of = &mut record.remote_log_segment_id.topic_id_partition;
                TopicIdPartition {
                    topic_id: of.id,
                    partition: of.partition,
                } = self.partition;
                of.name = self.topic.clone();
                let mut value = Encoder::new();
                value.put(&$kind);
                record
                    .encode(&mut value, 0)
                    .and_then(|()| value.into_bytes())
                    .ok()
            }};
        }

        if state != State::CopyStarted {
            let value = value!(UPDATED, RemoteLogSegmentMetadataUpdateRecord::default());
            batch.append(now_ms, None, value.as_deref(), &[]);
            return;
        }

        let entry = |entry: &EpochEntry| SegmentLeaderEpochEntry {
            leader_epoch: entry.epoch,
            offset: entry.start_offset,
        };
        let record = RemoteLogSegmentMetadataRecord {
            start_offset: self.offsets.start,
            end_offset: self.offsets.end - 1,
            max_timestamp_ms: self.max_timestamp,
            segment_leader_epochs: self.epochs.entries().iter().map(entry).collect(),
            segment_size_in_bytes: self.size.try_into().unwrap_or(i32::MAX),
            txn_index_empty: !self.has_aborts,
            ..Default::default()
        };

        let mut header = Vec::from_iter(self.tiered_at.into_iter().flat_map(i64::to_be_bytes));
        header.extend(
            self.checksums
                .into_iter()
                .flatten()
                .flat_map(u32::to_be_bytes),
        );

        let bounds = self
            .lost_offsets
            .iter()
            .flat_map(|offsets| [offsets.start, offsets.end]);
        let lost = Vec::from_iter(bounds.flat_map(i64::to_be_bytes));
        let committed = Vec::from_iter(self.committed_later.iter().flat_map(|id| id.to_be_bytes()));
        let mut headers = vec![(HEADER, Some(&header[..]))];
        if !lost.is_empty() {
            headers.push((LOST_HEADER, Some(&lost[..])));
        }
        if !committed.is_empty() {
            headers.push((COMMITTED_HEADER, Some(&committed[..])));
        }
        batch.append(now_ms, None, value!(ADDED, record).as_deref(), &headers);
    }
}

/// Writes the part of the segment's object names that all layouts share.
impl std::fmt::Display for RemoteSegment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:020}-{}", self.offsets.start, self.id)
    }
}

/// Returns which of the `count` partitions of `__remote_log_metadata` holds the segment metadata of
/// the partition `id`. It is chosen by the murmur2 hash of the id's Java `Objects.hash`.
pub(crate) fn metadata_partition(id: TopicIdPartition, count: i32) -> i32 {
    let bits = id.topic_id.as_u128();
    let [low, high] = [bits as u64, (bits >> 64) as u64].map(|half| (half ^ (half >> 32)) as i32);
    let hash = [low, high, id.partition]
        .into_iter()
        .fold(1_i32, |hash, field| {
            hash.wrapping_mul(31).wrapping_add(field)
        });
    (murmur2(&hash.to_be_bytes()) & i32::MAX) % count
}

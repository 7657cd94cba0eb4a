//! The stored outcome of `ottla recover`, and the jumps in epochs, offsets and ids that it makes.

use std::ops::Range;

use ottla_base::time::Timestamp;
use ottla_protocol::records::metadata::{ConfigRecord, ProducerIdsRecord};

use super::{ConfigResourceType, MetadataImage, MetadataRecord, goals};

/// Clients and replicas may have seen later epochs, offsets and ids than the metadata that is left.
pub(crate) const EPOCH_JUMP: i32 = 1_000;
pub(crate) const ID_JUMP: i64 = 1_000_000_000;
const KEY: &str = "ottla.balancer.v1.recovered";
const FIRST_PRODUCER_ID_KEY: &str = "ottla.balancer.v1.first.producer.id";
/// The start of 2026, from which the clock's share of a jump is counted.
const CLOCK_BASE: Timestamp = 1_767_225_600_000;
const CLOCK_SECONDS_MAX: i64 = 1 << 30;
const IDS_PER_SECOND: i64 = 1_000_000;

/// The outcome of the last `ottla recover`, stored as a cluster setting: the quorum's new epoch,
/// the metadata offsets that may be lost, and the nodes that were given up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecoveryOutcome {
    /// The quorum's epoch after the last recovery.
    pub epoch: i32,
    /// The offsets of the metadata log that may have had records which are lost.
    pub skipped: Range<i64>,
    /// The nodes that were given up. They may join again with empty disks.
    pub(crate) retired: Vec<i32>,
}

impl RecoveryOutcome {
    /// Reads the outcome of the last `ottla recover` from the cluster's settings; `None` if there
    /// is none or it is malformed.
    pub(crate) fn of(image: &MetadataImage) -> Option<Self> {
        let mut fields = goals::setting(image, KEY)?.split(',');
        let epoch = fields.next()?.parse().ok()?;
        let skipped_start = fields.next()?.parse().ok()?;
        let skipped_end = fields.next()?.parse().ok()?;
        Some(Self {
            epoch,
            skipped: skipped_start..skipped_end,
            retired: fields.filter_map(|id| id.parse().ok()).collect(),
        })
    }

    /// Builds the metadata record that stores this outcome of `ottla recover` as a cluster setting;
    /// `None` if it is stored already.
    pub(crate) fn record(&self, image: &MetadataImage) -> Option<MetadataRecord> {
        let fields = [self.epoch.into(), self.skipped.start, self.skipped.end];
        let fields = fields
            .into_iter()
            .chain(self.retired.iter().copied().map(i64::from));
        goals::setting_record(
            image,
            KEY,
            &Vec::from_iter(fields.map(|number| number.to_string())).join(","),
        )
    }
}

/// Returns the lowest producer id issued after the last `ottla recover`, or 0 if the cluster was
/// never recovered. For a lower id, the transaction coordinator's epoch may be older than the one
/// that a partition knows.
pub(crate) fn first_producer_id(image: &MetadataImage) -> i64 {
    goals::setting(image, FIRST_PRODUCER_ID_KEY)
        .and_then(|id| id.parse().ok())
        .unwrap_or(0)
}

/// Tells whether `ottla recover` appears to have run between the leader epochs `from` and `to`. A
/// recovery raises epochs by at least `EPOCH_JUMP`.
pub(crate) fn is_epoch_jump(from: i32, to: i32) -> bool {
    to.saturating_sub(from) >= EPOCH_JUMP
}

/// Builds the records by which `ottla recover` raises all partitions' epochs and the next producer
/// id. The jump is large, since clients may have seen later values than the surviving metadata has.
/// It depends on `now`, so that two recoveries from one backup differ.
pub(crate) fn epoch_jump_records(image: &MetadataImage, now: Timestamp) -> Vec<MetadataRecord> {
    let seconds = (now.saturating_sub(CLOCK_BASE) / 1_000).clamp(0, CLOCK_SECONDS_MAX);
    let mut records = Vec::new();
    for record in image.to_records() {
        if let MetadataRecord::Partition(mut partition) = record {
            partition.leader_epoch = partition
                .leader_epoch
                .saturating_add(EPOCH_JUMP)
                .max(seconds as i32);
            partition.partition_epoch = partition.partition_epoch.saturating_add(EPOCH_JUMP);
            records.push(MetadataRecord::Partition(partition));
        }
    }

    let next_producer_id = image
        .next_producer_id
        .unwrap_or(0)
        .saturating_add(ID_JUMP + seconds * IDS_PER_SECOND);
    records.extend(goals::setting_record(
        image,
        FIRST_PRODUCER_ID_KEY,
        &next_producer_id.to_string(),
    ));
    records.push(
        ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id,
        }
        .into(),
    );
    records
}

/// Builds the record that sets one configuration key of a topic.
pub(crate) fn topic_setting(topic: &str, key: &str, value: &str) -> MetadataRecord {
    let resource_type = ConfigResourceType::Topic.code();
    ConfigRecord {
        resource_type,
        resource_name: topic.into(),
        name: key.into(),
        value: Some(value.into()),
    }
    .into()
}

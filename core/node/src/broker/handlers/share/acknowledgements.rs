//! Acknowledgements as requests carry them.

use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use ottla_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use crate::partition::share::{AcknowledgeType, Acknowledgements};

/// Converts a ShareAcknowledge into a ShareFetch that asks for no records.
pub(crate) fn as_fetch(asked: ShareAcknowledgeRequest) -> ShareFetchRequest {
    let topics = asked.topics.into_iter().map(|topic| {
        let partitions =
            topic.partitions.into_iter().map(|partition| {
                let batches = partition.acknowledgement_batches.into_iter().map(|batch| {
                    AcknowledgementBatch {
                        first_offset: batch.first_offset,
                        last_offset: batch.last_offset,
                        acknowledge_types: batch.acknowledge_types,
                    }
                });
                FetchPartition {
                    partition_index: partition.partition_index,
                    acknowledgement_batches: batches.collect(),
                    ..Default::default()
                }
            });
        FetchTopic {
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });

    ShareFetchRequest {
        group_id: asked.group_id,
        member_id: asked.member_id,
        share_session_epoch: asked.share_session_epoch,
        is_renew_ack: asked.is_renew_ack,
        max_bytes: 0,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Parses acknowledgement batches into offset ranges with their acknowledge types. Returns `None`
/// if the batches are out of order or a type is invalid; `Renew` is valid only with `may_renew`.
/// Each batch must have either a single type or one for each offset.
pub(crate) fn read<'a>(
    batches: impl IntoIterator<Item = &'a AcknowledgementBatch>,
    may_renew: bool,
) -> Option<Acknowledgements> {
    let mut words = Acknowledgements::new();
    let mut last_before = -1;
    for AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types,
    } in batches
    {
        if !(last_before..=*last_offset).contains(first_offset) {
            return None;
        }

        let count = last_offset.checked_add(1)?.checked_sub(*first_offset)?;
        let offsets_per_type = match acknowledge_types.len() {
            1 => count,
            types if i64::try_from(types) == Ok(count) => 1,
            _ => return None,
        };
        let mut from = *first_offset;
        for same in acknowledge_types.chunk_by(|one, next| one == next) {
            let word = AcknowledgeType::from_code(*same.first()?)
                .filter(|word| may_renew || *word != AcknowledgeType::Renew)?;
            let end = from + offsets_per_type * i64::try_from(same.len()).ok()?;
            words.push((from..end, word));
            from = end;
        }
        last_before = *last_offset;
    }
    Some(words)
}

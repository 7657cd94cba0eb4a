//! Consumers from before Kafka 0.11, which fetch message sets.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::{ErrorCode, Records};
use ottla_record::{MAGIC_V0, MAGIC_V1, down_convert};

use super::Env;
use crate::broker::fetch_sessions::RequestedPartition;
use crate::effect::Chunk;

/// The approximate limit on the bytes down-converted for one response. They are held in memory,
/// whereas other responses are sent from files.
const CONVERTED_MAX: usize = 8 << 20;
/// The first Fetch version whose messages have timestamps (KIP-32).
const TIMESTAMPS_VERSION: i16 = 2;
/// The first Fetch version that returns a message whole even if it exceeds its partition's limit
/// (KIP-74).
const WHOLE_VERSION: i16 = 3;

/// Down-converts a Fetch response's records to v0 or v1 message sets for an old consumer, within
/// `bytes_max` in total. `slices` supplies the records that are not yet read from the log. Before
/// Fetch v3, a message over its partition's limit is truncated, so that the consumer reports it as
/// too large.
pub(crate) fn down_convert_all<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    version: i16,
    wanted: &[RequestedPartition],
    mut bytes_max: usize,
    response: &mut FetchResponse,
    slices: Vec<S::Slice>,
) {
    let magic = if version < TIMESTAMPS_VERSION {
        MAGIC_V0
    } else {
        MAGIC_V1
    };
    let partitions = response
        .responses
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions)
        .zip(wanted);
    let with_records = Vec::from_iter(partitions.filter(|(answer, _)| !answer.records.is_empty()));

    // Each partition gets a share, since these consumers always list them in the same order.
    let share = CONVERTED_MAX / with_records.len().max(1);
    let mut slices = slices.into_iter();
    for (answer, wanted) in with_records {
        let log = answer
            .records
            .bytes()
            .cloned()
            .map(Chunk::Bytes)
            .or_else(|| slices.next().map(Chunk::Slice));
        let limit = usize::try_from(wanted.max_bytes).unwrap_or(0);
        let mut set = Bytes::new();

        if bytes_max > 0
            && let Some(log) = log
        {
            match message_set(
                env,
                log,
                magic,
                wanted.fetch_offset,
                limit,
                share.min(bytes_max),
            ) {
                Ok(converted) => set = converted,
                Err(error) => answer.error_code = error.code(),
            }
        }

        if version < WHOLE_VERSION {
            set = truncate_message_set(set, limit);
        }
        bytes_max = bytes_max.saturating_sub(set.len());
        answer.records = Records::Bytes(set);
    }
}

/// Truncates a message set to `limit` bytes. It copies them, since a view would keep all of a huge
/// message in memory.
fn truncate_message_set(set: Bytes, limit: usize) -> Bytes {
    if set.len() > limit {
        Bytes::copy_from_slice(&set.slice(..limit))
    } else {
        set
    }
}

/// Down-converts the batches in `log`, from `offset` on, to a message set of the legacy format
/// `magic`. `limit` is the partition's fetch size, and `share` is its equal part of the response's
/// byte budget. Only a large first record may exceed the smaller of the two.
fn message_set<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    log: Chunk<S::Slice>,
    magic: i8,
    offset: i64,
    limit: usize,
    share: usize,
) -> Result<Bytes, ErrorCode> {
    // The directory stays online, as it does when sending a slice to a modern consumer fails.
    let log = match log {
        Chunk::Slice(slice) => env
            .cx
            .store
            .read_slice(&slice)
            .map_err(|_| ErrorCode::KafkaStorageError)?,
        Chunk::Bytes(bytes) => bytes,
    };
    let convert = |room| {
        down_convert(&log, magic, offset, room, env.cx.compressors)
            .map_err(|_| ErrorCode::CorruptMessage)
    };
    let set = convert(limit.min(share))?;

    // One large record may take more than its share, compressed, rather than be cut off.
    if set.len() > limit && share < limit {
        convert(limit)
    } else {
        Ok(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_message_that_is_cut_off_holds_no_memory() {
        let set = Vec::<u8>::from(truncate_message_set(Bytes::from(vec![7_u8; 1_000]), 10));
        assert_eq!((set.len(), set.capacity()), (10, 10));
    }
}

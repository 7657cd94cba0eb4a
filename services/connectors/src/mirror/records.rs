//! The keys and values of the mirror's internal topics, byte for byte as in Java.

use ottla_kafka::{Bytes, ConsumerRecord, ProducerRecord, TopicPartition};

use super::syncs::OffsetRange;

/// The offset sync header with `OffsetRange::first` in eight bytes. Java's reader ignores it.
const RUN_HEADER: &[u8] = b"ottla.run.v1";
/// The offset sync header with the source and remote topic ids, as `SOURCE:TARGET`.
const IDS_HEADER: &[u8] = b"ottla.topic.ids.v1";
const VERSION_0: [u8; 2] = [0, 0];

/// Encodes a Kafka protocol string, with a 16-bit length prefix. Text beyond 32,767 bytes is cut
/// off, which never happens to topic names, group ids or offset metadata received from Kafka.
fn encode_string(text: &str) -> Vec<u8> {
    let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

/// Encodes a topic name and a partition number.
fn encode_partition(partition: &TopicPartition) -> Vec<u8> {
    [
        &encode_string(&partition.topic)[..],
        &partition.partition.to_be_bytes(),
    ]
    .concat()
}

/// Encodes the key and value of a heartbeat.
pub(super) fn encode_heartbeat(source: &str, target: &str, now_ms: i64) -> [Bytes; 2] {
    [
        [encode_string(source), encode_string(target)].concat(),
        [&VERSION_0[..], &now_ms.to_be_bytes()].concat(),
    ]
    .map(Bytes::from)
}

/// Encodes the key and value of a checkpoint; `offsets` are the upstream and the downstream offset.
pub(super) fn encode_checkpoint(
    group: &str,
    downstream: &TopicPartition,
    offsets: [i64; 2],
    metadata: &str,
) -> [Bytes; 2] {
    let value = [
        &VERSION_0[..],
        offsets.map(i64::to_be_bytes).as_flattened(),
        &encode_string(metadata),
    ]
    .concat();
    [
        [encode_string(group), encode_partition(downstream)].concat(),
        value,
    ]
    .map(Bytes::from)
}

/// Builds the offset sync record that maps the last source offset of `run` to its target offset. A
/// header holds the first source offset of that range.
pub(super) fn offset_sync(
    topic: &str,
    upstream: &TopicPartition,
    run: OffsetRange,
) -> ProducerRecord {
    let value = [run.last, run.last_downstream]
        .map(i64::to_be_bytes)
        .concat();
    let mut record = ProducerRecord::new(topic, value)
        .with_key(encode_partition(upstream))
        .with_partition(0);
    record.headers.push((
        RUN_HEADER.into(),
        Some(run.first.to_be_bytes().to_vec().into()),
    ));
    record
}

/// Tags a MirrorMaker offset sync record with a header that identifies its topics. `ids` holds the
/// id of the source topic, and then that of its mirrored copy.
pub(super) fn with_topic_ids(mut sync: ProducerRecord, ids: &[String; 2]) -> ProducerRecord {
    sync.headers
        .push((IDS_HEADER.into(), Some(ids.join(":").into())));
    sync
}

/// Returns the source and target topic ids, as `SOURCE:TARGET`, from the header of a MirrorMaker
/// offset sync record. Records written by Java's MirrorMaker or by earlier Ottla releases give
/// `None`.
pub(super) fn topic_ids(sync: &ConsumerRecord) -> Option<String> {
    let (_, ids) = sync.headers.iter().find(|(key, _)| key == IDS_HEADER)?;
    String::from_utf8(ids.as_ref()?.to_vec()).ok()
}

/// Decodes a record of the offset-syncs topic into a partition and its mapping of source to target
/// offsets. Returns `None` if the record is malformed.
pub(super) fn read_offset_sync(record: &ConsumerRecord) -> Option<(TopicPartition, OffsetRange)> {
    let first = record
        .headers
        .iter()
        .find(|(key, _)| key == RUN_HEADER)
        .and_then(|(_, value)| value.as_deref());
    decode_offset_sync(record.key.as_ref()?, record.value.as_ref()?, first)
}

/// Decodes a MirrorMaker offset-sync record, which maps offsets of a source partition to offsets in
/// the target. `first` is an optional header that extends the mapping to a range, by giving its
/// first source offset. Returns `None` if the key or value is malformed.
fn decode_offset_sync(
    key: &[u8],
    value: &[u8],
    first: Option<&[u8]>,
) -> Option<(TopicPartition, OffsetRange)> {
    let (length, key) = key.split_first_chunk()?;
    let (topic, partition) = key.split_at_checked(u16::from_be_bytes(*length).into())?;
    let partition = TopicPartition::new(
        str::from_utf8(topic).ok()?,
        i32::from_be_bytes(partition.try_into().ok()?),
    );
    let offset = |bytes: &[u8]| {
        Some(i64::from_be_bytes(bytes.try_into().ok()?))
            .filter(|number| (0..i64::MAX).contains(number))
    };
    let (last, last_downstream) = value.split_at_checked(8)?;
    let last = offset(last)?;
    let last_downstream = offset(last_downstream)?;
    let first = first
        .and_then(offset)
        .filter(|first| (0..=last_downstream).contains(&(last - first)));
    Some((
        partition,
        OffsetRange {
            first: first.unwrap_or(last),
            last,
            last_downstream,
        },
    ))
}

/// Fuzzes the decoding of MirrorMaker's offset syncs, by splitting `bytes` into a record's header,
/// value and key. If they decode, also checks that offsets can be translated with the result.
pub(crate) fn fuzz(bytes: &[u8]) {
    let Some(((first, value), key)) = bytes
        .split_at_checked(24)
        .map(|(start, key)| (start.split_at(8), key))
    else {
        return;
    };
    if let Some((_, run)) = decode_offset_sync(key, value, Some(first)) {
        let mut runs = super::syncs::OffsetRanges::default();
        runs.add(run);
        assert!(
            runs.translate(run.first) >= Some(0)
                && runs.translate(i64::MAX) > Some(run.last_downstream)
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_the_layout_of_java() {
        let at = TopicPartition::new("t", 2);
        assert_eq!(
            encode_heartbeat("a", "b", 7),
            [&b"\0\x01a\0\x01b"[..], b"\0\0\0\0\0\0\0\0\0\x07"]
        );

        let value = b"\0\0\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x04\0\x01m";
        assert_eq!(
            encode_checkpoint("g", &at, [5, 4], "m"),
            [&b"\0\x01g\0\x01t\0\0\0\x02"[..], value]
        );

        let sync = offset_sync(
            "syncs",
            &at,
            OffsetRange {
                first: 3,
                last: 5,
                last_downstream: 4,
            },
        );
        let key = sync.key.unwrap();
        let value = sync.value.unwrap();
        assert_eq!(
            (&key[..], &value[..]),
            (
                &b"\0\x01t\0\0\0\x02"[..],
                &b"\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x04"[..]
            )
        );
        let first = |header| decode_offset_sync(&key, &value, header).unwrap().1.first;
        assert_eq!((first(sync.headers[0].1.as_deref()), first(None)), (3, 5));
    }

    #[test]
    fn a_changed_offset_sync_is_read_or_skipped() {
        let sample = [
            &[3_i64, 5, 4].map(i64::to_be_bytes).concat()[..],
            b"\0\x01t\0\0\0\x02",
        ]
        .concat();
        for (at, byte) in
            (0..sample.len()).flat_map(|at| [0, 1, 0x7f, 0x80, 0xff].map(|byte| (at, byte)))
        {
            fuzz(&sample[..at]);
            fuzz(&[&sample[..at], &[byte], &sample[at + 1..]].concat());
        }
    }
}

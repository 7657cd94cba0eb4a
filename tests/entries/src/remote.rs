//! Any bytes as a record of `__remote_log_metadata`, and as the objects of its segment.

use bytes::Bytes;
use ottla_node::remote::{Index, Load, Piece, SegmentEvent};
use ottla_protocol::records::remote::RemoteLogSegmentMetadataRecord;
use ottla_protocol::{Encoder, Message as _};
use ottla_record::{BatchBuilder, BatchOptions, Compressors, Record};

use super::Choices;

pub(crate) fn run(input: &[u8]) {
    let mut choices = Choices(input);
    let mut value = Encoder::new();
    value.put(&[1, 0, 0]);
    let sample = RemoteLogSegmentMetadataRecord {
        end_offset: 1 << 20,
        segment_size_in_bytes: 1 << 30,
        ..Default::default()
    };
    sample.encode(&mut value, 0).expect("a record");

    let value = Some(
        choices
            .changed(&value.into_bytes().expect("no slices"))
            .into(),
    );
    let Some(SegmentEvent::Added(segment)) = SegmentEvent::decode(&Record {
        value,
        ..Default::default()
    }) else {
        return;
    };

    let batches = (0..3).map(|base_offset| {
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset,
            ..Default::default()
        });
        batch.append(0, None, Some(b"value"), &[]);
        batch.build(&Compressors::default())
    });
    let object = Bytes::from(choices.changed(&Vec::from_iter(batches.flatten())));
    let within = |position: u64| object.len().min(position as usize);
    _ = segment.check_records("it", |range| {
        Ok(object.slice(within(range.start)..within(range.end)))
    });

    let indexes = [
        Index::Offsets,
        Index::Times,
        Index::Producers,
        Index::Epochs,
        Index::Aborts,
    ]
    .map(Piece::Index);

    for piece in indexes.into_iter().chain([Piece::Records {
        positions: 0..segment.size,
        below: segment.offsets.end,
    }]) {
        let loaded = Load {
            segment: segment.clone(),
            piece,
        }
        .run("it", |_| Ok(object.clone()));
        assert!(
            loaded
                .err()
                .is_none_or(|failure| failure.to_string().starts_with("it is damaged"))
        );
    }
}

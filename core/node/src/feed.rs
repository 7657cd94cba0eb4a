//! The messages of a server's `/events`, and their framing: bincode behind a hash of their schema.
//!
//! A subscriber gets [`Feed::Begins`] first, then traces that describe the current state, then new
//! events. If it falls behind, it gets `Begins` again and discards its state.

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::trace::TraceEvent;
use ottla_base::ids::NodeId;
use ottla_base::time::Timestamp;

/// A message in the stream of trace events that a server sends at `/events`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub enum Feed {
    /// The node's current state follows. The subscriber discards any earlier state.
    Begins { node: NodeId },
    /// A new event, or a part of the current state.
    Happened { at_ms: Timestamp, event: TraceEvent },
}

/// A hash of the sources that define [`Feed`].
pub const SCHEMA: u64 = schema(&[
    include_bytes!("trace.rs"),
    include_bytes!("../../base/src/ids.rs"),
    include_bytes!("feed.rs"),
]);

/// The reason why a frame of the event feed could not be decoded: its sender was built with
/// different message types, or its body is malformed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameError {
    /// The other program was built from other types.
    Schema,
    /// The body is not what the schema says.
    Malformed,
}

/// Computes a fingerprint of a message format, so that a sender and a receiver can detect a
/// mismatch. It is the 64-bit FNV-1a hash of the source files that define the messages.
pub const fn schema(sources: &[&[u8]]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut source = 0;
    while source < sources.len() {
        let mut index = 0;
        while index < sources[source].len() {
            hash = (hash ^ sources[source][index] as u64).wrapping_mul(0x0100_0000_01b3);
            index += 1;
        }
        source += 1;
    }
    hash
}

/// Encodes a frame of the event feed: `schema`, the hash that identifies the message format, in
/// eight little-endian bytes, then the message in bincode.
pub fn encode<T: Serialize>(schema: u64, message: &T) -> Vec<u8> {
    let mut frame = schema.to_le_bytes().to_vec();
    // Encoding plain data into memory cannot fail.
    if let Ok(body) = bincode::serde::encode_to_vec(message, bincode::config::standard()) {
        frame.extend(body);
    }
    frame
}

/// Decodes a frame that holds a hash of the sender's message definitions, followed by one bincode
/// message. Fails without decoding if that hash differs from `schema`, the receiver's own.
pub fn decode<T: DeserializeOwned>(schema: u64, frame: &[u8]) -> Result<T, FrameError> {
    let (hash, body) = frame
        .split_first_chunk::<8>()
        .ok_or(FrameError::Malformed)?;
    if u64::from_le_bytes(*hash) != schema {
        return Err(FrameError::Schema);
    }
    match bincode::serde::decode_from_slice(body, bincode::config::standard()) {
        Ok((message, length)) if length == body.len() => Ok(message),
        _ => Err(FrameError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_comes_back_whole() {
        let partition = ottla_base::ids::TopicPartition {
            topic: "exam-topic".into(),
            partition: 2,
        };
        let event = TraceEvent::HighWatermarkAdvanced {
            partition,
            high_watermark: 5,
        };
        let feed = Feed::Happened { at_ms: 7, event };
        assert_eq!(decode(SCHEMA, &encode(SCHEMA, &feed)), Ok(feed));
    }

    #[test]
    fn another_schema_is_refused_before_the_body_is_read() {
        let frame = encode(SCHEMA ^ 1, &Feed::Begins { node: NodeId(1) });
        assert_eq!(decode::<Feed>(SCHEMA, &frame), Err(FrameError::Schema));
    }

    #[test]
    fn short_and_long_frames_are_refused() {
        assert_eq!(
            decode::<Feed>(SCHEMA, &[1, 2, 3]),
            Err(FrameError::Malformed)
        );
        let mut frame = encode(SCHEMA, &Feed::Begins { node: NodeId(1) });
        frame.push(0);
        assert_eq!(decode::<Feed>(SCHEMA, &frame), Err(FrameError::Malformed));
    }
}

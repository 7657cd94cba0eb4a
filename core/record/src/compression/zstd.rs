//! zstd (RFC 8878) in pure Rust, by `ruzstd`. Nothing in Kafka sends dictionaries.

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::DecompressError::{self, Corrupt, TooLarge};

/// Appends `input` to `output`, compressed at `ruzstd`'s one level.
pub(super) fn compress(input: &[u8], _level: Option<i32>, output: &mut Vec<u8>) {
    output.extend_from_slice(&compress_to_vec(input, CompressionLevel::Fastest));
}

/// Decompresses all frames of `input`, and appends the result to `output`. Fails if that would add
/// more than `bytes_max` bytes.
pub(super) fn decompress(
    mut input: &[u8],
    bytes_max: usize,
    output: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    let mut room = bytes_max;
    while !input.is_empty() {
        // A decoder that is used again would allocate the window that a header claims.
        let mut frame = FrameDecoder::new();
        match frame.init(&mut input) {
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => {
                input = input.get(length as usize..).ok_or(Corrupt)?;
                continue;
            }
            header => header.map_err(|_| Corrupt)?,
        }

        let bound = BlockDecodingStrategy::UptoBytes(room.saturating_add(1));
        let is_whole = frame
            .decode_blocks(&mut input, bound)
            .map_err(|_| Corrupt)?;
        if !is_whole || frame.can_collect() > room {
            return Err(TooLarge { bytes_max });
        }
        let length = frame.collect_to_writer(&mut *output).map_err(|_| Corrupt)?;
        room = room.saturating_sub(length);

        // The size is 0 if the header has none.
        let has_its_size = [0, length as u64].contains(&frame.content_size());
        let checksum = frame.get_checksum_from_data();
        if !has_its_size || checksum.is_some() && checksum != frame.get_calculated_checksum() {
            return Err(Corrupt);
        }
    }
    Ok(())
}

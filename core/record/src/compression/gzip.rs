//! gzip (RFC 1952): one member per batch is written; any number of them is read.
//!
//! `flate2` reads the members. It does not write them, since any other crate of a build can switch
//! its backend, and a simulated run needs the same bytes on every target.

use std::io::Read as _;

use flate2::bufread::GzDecoder;
use miniz_oxide::deflate::compress_to_vec;

use super::DecompressError;
use crate::crc::{CrcAlgorithm, checksum};

/// ID1, ID2, and the compression method (deflate).
const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
const LEVEL_DEFAULT: i32 = 6;
const LEVEL_MAX: i32 = 9;

pub(super) fn compress(input: &[u8], level: Option<i32>, output: &mut Vec<u8>) {
    let level = level
        .filter(|level| *level >= 0)
        .map_or(LEVEL_DEFAULT, |level| level.min(LEVEL_MAX));
    // The XFL byte: 2 for the best compression, 4 for the fastest.
    let kind = match level {
        LEVEL_MAX => 2,
        1 => 4,
        _ => 0,
    };
    output.extend_from_slice(&MAGIC);

    // No flags, no time, and an unknown operating system.
    output.extend_from_slice(&[0, 0, 0, 0, 0, kind, 255]);
    output.extend_from_slice(&compress_to_vec(
        input,
        u8::try_from(level).unwrap_or_default(),
    ));

    // Both modulo 2^32, as the format has it.
    output.extend((checksum(CrcAlgorithm::Crc32IsoHdlc, input) as u32).to_le_bytes());
    output.extend((input.len() as u32).to_le_bytes());
}

/// Decompresses the gzip data `input` into `output`. Fails if it is corrupt, or expands to more
/// than `bytes_max` bytes.
pub(super) fn decompress(
    mut input: &[u8],
    bytes_max: usize,
    output: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    let end = output.len().saturating_add(bytes_max);
    let mut is_first = true;
    while is_first || !input.is_empty() {
        let member = GzDecoder::new(&mut input);
        // As in Java, trailing bytes that begin no member are ignored.
        if member.header().is_none() && !is_first {
            break;
        }
        is_first = false;

        let room = end.saturating_sub(output.len()) as u64;
        let read = member.take(room.saturating_add(1)).read_to_end(output);
        if output.len() > end {
            output.truncate(end);
            return Err(DecompressError::TooLarge { bytes_max });
        }
        read.map_err(|_| DecompressError::Corrupt)?;
    }
    Ok(())
}

#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests {
    use std::io::Write;

    use flate2::Compression;

    use super::*;

    fn unpacked(input: &[u8]) -> Result<Vec<u8>, DecompressError> {
        let mut output = b"before".to_vec();
        decompress(input, 1_000, &mut output).map(|()| output.split_off(6))
    }

    #[test]
    fn the_frame_is_that_of_another_encoder() {
        for (level, kind) in [(None, 6), (Some(1), 1), (Some(9), 9)] {
            let mut own = Vec::new();
            compress(b"what is written here is written there", level, &mut own);
            let mut other = flate2::write::GzEncoder::new(Vec::new(), Compression::new(kind));
            other
                .write_all(b"what is written here is written there")
                .unwrap();

            let frame = |bytes: &[u8]| [&bytes[..10], &bytes[bytes.len() - 8..]].concat();
            assert_eq!(
                frame(&own),
                frame(&other.finish().unwrap()),
                "level {level:?}"
            );
        }
    }

    #[test]
    fn members_follow_each_other_and_damage_is_noticed() {
        let mut members = Vec::new();
        compress(b"one", None, &mut members);
        let first = members.len();
        compress(b"two", None, &mut members);
        assert_eq!(unpacked(&members), Ok(b"onetwo".to_vec()));
        assert_eq!(
            unpacked(&[&members[..], b"and what is none"].concat()),
            Ok(b"onetwo".to_vec())
        );

        for at in [0, 2, first - 8, first - 1, members.len() - 1] {
            let mut damaged = members.clone();
            damaged[at] ^= 0x40;
            assert_eq!(
                unpacked(&damaged),
                Err(DecompressError::Corrupt),
                "byte {at}"
            );
        }

        for end in 0..first {
            assert_eq!(
                unpacked(&members[..end]),
                Err(DecompressError::Corrupt),
                "{end} bytes"
            );
        }
    }
}

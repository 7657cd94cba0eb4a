//! lz4 in its frame format (version 1.6). Written as Kafka's clients write it: independent blocks
//! of 64 KiB, no content size, no checksums but the header's. Read: any frame without a dictionary,
//! one after another.
//!
//! The compressor is our own because its bytes must be the same on 32 and 64 bits: it is greedy,
//! with one table of the last position of each hash. Levels other than the default also try
//! earlier positions of the hash, and take the longest match.

use bytes::Bytes;
use lz4_flex::block::{
    DecompressError::OutputTooSmall, decompress_into, decompress_into_with_dict,
};
use twox_hash::XxHash32;

use super::DecompressError;
use super::window::{BlockError, OrCorrupt, OutputLimit, Window};
use crate::varint::Cursor;

const MAGIC: u32 = 0x184d_2204;
const SKIPPABLE_MAGIC: u32 = 0x184d_2a50;
const SKIPPABLE_MASK: u32 = 0xffff_fff0;

const FLAG_VERSION: u8 = 0b0100_0000;
const FLAG_VERSION_MASK: u8 = 0b1100_0000;
const FLAG_INDEPENDENT: u8 = 0b0010_0000;
const FLAG_BLOCK_CHECKSUM: u8 = 0b0001_0000;
const FLAG_CONTENT_SIZE: u8 = 0b0000_1000;
const FLAG_CONTENT_CHECKSUM: u8 = 0b0000_0100;
const FLAG_DICTIONARY: u8 = 0b0000_0001;

/// The descriptor's code for blocks of 64 KiB.
const BLOCK_64_KIB: u8 = 4 << 4;
const BLOCK_BYTES: usize = 64 << 10;
const BLOCK_STORED: u32 = 1 << 31;

const RATIO_MAX: usize = 255;
const MATCH_MIN: usize = 4;
/// A block ends in at least this many literals.
const LITERALS_AT_END: usize = 5;
/// No match starts in the last bytes of a block.
const MATCH_START_MARGIN: usize = 12;
const HASH_BITS: u32 = 13;
/// After this many misses (as a power of two) the search takes longer steps.
const SKIP_TRIGGER_BITS: usize = 6;

/// Kafka's default level, which selects its fast compressor. All others select LZ4 HC there.
pub const FAST_LEVEL: i32 = 9;

pub(super) fn compress(input: &[u8], level: Option<i32>, output: &mut Vec<u8>) {
    if let Some(level) = level.filter(|level| *level != FAST_LEVEL) {
        let candidates_max = level.clamp(1, 17).pow(2).unsigned_abs() as usize;
        return compress_with(
            |block, compressed| compress_block_chained(block, candidates_max, compressed),
            input,
            output,
        );
    }

    let mut table = [0; 1 << HASH_BITS];
    compress_with(
        |block, compressed| compress_block(block, &mut table, compressed),
        input,
        output,
    );
}

/// Compresses `input` into an LZ4 frame and appends it to `output`. `compress_block` is called with
/// each block, and an empty buffer for the compressed bytes.
pub fn compress_with(
    mut compress_block: impl FnMut(&[u8], &mut Vec<u8>),
    input: &[u8],
    output: &mut Vec<u8>,
) {
    let descriptor = [FLAG_VERSION | FLAG_INDEPENDENT, BLOCK_64_KIB];
    output.extend_from_slice(&MAGIC.to_le_bytes());
    output.extend_from_slice(&descriptor);
    output.push(header_checksum(&descriptor));
    let mut compressed = Vec::new();
    for block in input.chunks(BLOCK_BYTES) {
        compressed.clear();
        compress_block(block, &mut compressed);
        let (length, bytes) = if compressed.len() < block.len() {
            (compressed.len() as u32, compressed.as_slice())
        } else {
            (block.len() as u32 | BLOCK_STORED, block)
        };
        output.extend_from_slice(&length.to_le_bytes());
        output.extend_from_slice(bytes);
    }
    output.extend_from_slice(&[0; 4]);
}

pub(super) fn decompress(
    input: &[u8],
    output_max: usize,
    output: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    let bound = OutputLimit::after(output, output_max);
    let mut cursor = Cursor::new(input);
    loop {
        decompress_frame(&mut cursor, &bound, output).map_err(|stop| bound.error(stop))?;
        // As in Java, trailing bytes that begin no frame are ignored.
        if !begins_frame(cursor.rest()) {
            return Ok(());
        }
    }
}

/// Corrects the frame's header checksum, for clients that compute it wrongly. Input too short for a
/// header is returned unchanged; the magic number is not checked.
pub(crate) fn with_valid_header(frame: &Bytes) -> Bytes {
    const DESCRIPTOR_START: usize = 4;
    let Some(flags) = frame.get(DESCRIPTOR_START) else {
        return frame.clone();
    };
    let descriptor_len = if flags & FLAG_CONTENT_SIZE != 0 {
        10
    } else {
        2
    };
    let mut frame = frame.to_vec();
    if let Some((descriptor, [stored, ..])) = frame
        .get_mut(DESCRIPTOR_START..)
        .and_then(|rest| rest.split_at_mut_checked(descriptor_len))
    {
        *stored = header_checksum(descriptor);
    }
    frame.into()
}

/// Tells whether all of Kafka's clients can read this lz4 data. It must be a single frame with no
/// reserved bit set, whose blocks are independent and neither empty nor too long.
pub(crate) fn is_portable(input: &[u8]) -> bool {
    skip_java_compatible_frame(&mut Cursor::new(input)).is_some_and(|rest| !begins_frame(rest))
}

/// Skips one LZ4 frame, and returns the bytes after it. Returns `None` if the frame is malformed,
/// or uses options that Java clients cannot read.
fn skip_java_compatible_frame<'a>(cursor: &mut Cursor<'a>) -> Option<&'a [u8]> {
    let magic = read_u32(cursor).ok()?;
    let [flags, descriptor] = cursor.array()?;
    let optional = FLAG_BLOCK_CHECKSUM | FLAG_CONTENT_SIZE | FLAG_CONTENT_CHECKSUM;
    if magic != MAGIC
        || flags & !optional != FLAG_VERSION | FLAG_INDEPENDENT
        || descriptor & !(7 << 4) != 0
    {
        return None;
    }

    let bytes_if = |flag: u8, bytes| if flags & flag == 0 { 0 } else { bytes };
    cursor.take(bytes_if(FLAG_CONTENT_SIZE, 8))?;
    cursor.byte()?;
    let lengths = 1..=block_bytes(descriptor)?;
    while let length @ 1.. = read_u32(cursor).ok()? {
        cursor
            .take((length & !BLOCK_STORED) as usize)
            .filter(|block| lengths.contains(&block.len()))?;
        cursor.take(bytes_if(FLAG_BLOCK_CHECKSUM, 4))?;
    }
    cursor.take(bytes_if(FLAG_CONTENT_CHECKSUM, 4))?;
    Some(cursor.rest())
}

/// Tells whether `input` starts with the magic number of an LZ4 frame, ordinary or skippable.
fn begins_frame(input: &[u8]) -> bool {
    read_u32(&mut Cursor::new(input))
        .is_ok_and(|magic| magic == MAGIC || magic & SKIPPABLE_MASK == SKIPPABLE_MAGIC)
}

/// Computes a frame's header checksum: the second byte of the descriptor's hash.
fn header_checksum(descriptor: &[u8]) -> u8 {
    (XxHash32::oneshot(0, descriptor) >> 8) as u8
}

/// Decompresses one frame into `output`, or passes over a skippable one.
fn decompress_frame(
    cursor: &mut Cursor<'_>,
    bound: &OutputLimit,
    output: &mut Vec<u8>,
) -> Result<(), BlockError> {
    let magic = read_u32(cursor)?;
    if magic & SKIPPABLE_MASK == SKIPPABLE_MAGIC {
        let length = read_u32(cursor)? as usize;
        return cursor.take(length).map(drop).or_corrupt();
    }

    let descriptor = cursor.rest();
    let [flags, block_descriptor] = cursor.array().or_corrupt()?;
    if magic != MAGIC || flags & FLAG_VERSION_MASK != FLAG_VERSION || flags & FLAG_DICTIONARY != 0 {
        return Err(BlockError::Corrupt);
    }

    let content_size = match flags & FLAG_CONTENT_SIZE {
        0 => None,
        _ => Some(u64::from_le_bytes(cursor.array().or_corrupt()?)),
    };
    let descriptor_len = descriptor.len().saturating_sub(cursor.rest().len());
    if cursor.byte() != descriptor.get(..descriptor_len).map(header_checksum) {
        return Err(BlockError::Corrupt);
    }

    let block_max = block_bytes(block_descriptor).or_corrupt()?;
    let frame_start = output.len();
    loop {
        let length = read_u32(cursor)?;
        if length == 0 {
            break;
        }

        let block = cursor
            .take((length & !BLOCK_STORED) as usize)
            .or_corrupt()?;
        if flags & FLAG_BLOCK_CHECKSUM != 0 && read_u32(cursor)? != XxHash32::oneshot(0, block) {
            return Err(BlockError::Corrupt);
        }

        let start = if flags & FLAG_INDEPENDENT != 0 {
            output.len()
        } else {
            frame_start
        };
        bound.block(output, start, block_max, |window| {
            if length & BLOCK_STORED != 0 {
                window.literals(block)
            } else {
                decompress_block(block, window)
            }
        })?;
    }

    let content = output.get(frame_start..).unwrap_or_default();
    if content_size.is_some_and(|size| size != content.len() as u64) {
        return Err(BlockError::Corrupt);
    }
    if flags & FLAG_CONTENT_CHECKSUM != 0 && read_u32(cursor)? != XxHash32::oneshot(0, content) {
        return Err(BlockError::Corrupt);
    }
    Ok(())
}

/// Returns the largest block size that a descriptor allows; `None` for an invalid code.
fn block_bytes(descriptor: u8) -> Option<usize> {
    match descriptor >> 4 & 7 {
        4 => Some(64 << 10),
        5 => Some(256 << 10),
        6 => Some(1 << 20),
        7 => Some(4 << 20),
        _ => None,
    }
}

/// Reads a little-endian `u32`. Truncated input counts as corrupt.
fn read_u32(cursor: &mut Cursor<'_>) -> Result<u32, BlockError> {
    cursor.array().map(u32::from_le_bytes).or_corrupt()
}

/// Decompresses one LZ4 block and appends it to `window`, the output so far, to which the block may
/// refer back.
fn decompress_block(input: &[u8], window: &mut Window<'_>) -> Result<(), BlockError> {
    let decode = |before: &[u8], into: &mut [u8]| {
        let decoded = if before.is_empty() {
            decompress_into(input, into)
        } else {
            decompress_into_with_dict(input, into, before)
        };
        decoded.map_err(|error| {
            if matches!(error, OutputTooSmall { .. }) {
                BlockError::Full
            } else {
                BlockError::Corrupt
            }
        })
    };

    // The room has to be zeroed, so the first try has only what most blocks need.
    let [usual, most] = [12, RATIO_MAX].map(|ratio| input.len().saturating_mul(ratio));
    window
        .decode(usual, decode)
        .or_else(|_| window.decode(most, decode))
}

/// Compresses one block greedily. Blocks are at most 64 KiB, so that a position fits 16 bits.
fn compress_block(input: &[u8], table: &mut [u16; 1 << HASH_BITS], output: &mut Vec<u8>) {
    table.fill(0);
    let mut literals_start = 0usize;
    let mut at = 1usize;
    let search_end = input.len().saturating_sub(MATCH_START_MARGIN);
    let mut misses = 1usize << SKIP_TRIGGER_BITS;
    while at < search_end {
        let Some(word) = word_at(input, at) else {
            break;
        };
        let Some(entry) = table.get_mut(hash(word)) else {
            break;
        };
        let candidate = usize::from(*entry);
        *entry = at as u16;
        if word_at(input, candidate) != Some(word) || candidate >= at {
            at = at.saturating_add(misses >> SKIP_TRIGGER_BITS);
            misses = misses.saturating_add(1);
            continue;
        }

        misses = 1 << SKIP_TRIGGER_BITS;
        let forward = common_prefix(
            input
                .get(candidate.saturating_add(MATCH_MIN)..)
                .unwrap_or_default(),
            input
                .get(at.saturating_add(MATCH_MIN)..input.len().saturating_sub(LITERALS_AT_END))
                .unwrap_or_default(),
        );
        let literals = input.get(literals_start..at).unwrap_or_default();
        put_sequence(
            literals,
            Some((at.saturating_sub(candidate), forward)),
            output,
        );
        at = at.saturating_add(MATCH_MIN).saturating_add(forward);
        literals_start = at;
    }

    put_sequence(
        input.get(literals_start..).unwrap_or_default(),
        None,
        output,
    );
}

/// Compresses an LZ4 block using hash chains. At each position, it tries up to `candidates_max`
/// earlier positions and takes the longest match.
fn compress_block_chained(input: &[u8], candidates_max: usize, output: &mut Vec<u8>) {
    let chains = hash_chains(input);
    let earlier = |at: &usize| chains.get(*at).copied().flatten().map(usize::from);
    let matchable = input
        .get(..input.len().saturating_sub(LITERALS_AT_END))
        .unwrap_or_default();
    let from = |at: usize| matchable.get(at..).unwrap_or_default();
    let mut literals_start = 0usize;
    let mut at = 1usize;

    while at < input.len().saturating_sub(MATCH_START_MARGIN) {
        let candidates = std::iter::successors(earlier(&at), earlier).take(candidates_max);
        let longest = candidates
            .map(|candidate| (common_prefix(from(candidate), from(at)), candidate))
            .max();
        let Some((length @ MATCH_MIN.., candidate)) = longest else {
            at = at.saturating_add(1);
            continue;
        };

        let literals = input.get(literals_start..at).unwrap_or_default();
        put_sequence(
            literals,
            Some((
                at.saturating_sub(candidate),
                length.saturating_sub(MATCH_MIN),
            )),
            output,
        );
        at = at.saturating_add(length);
        literals_start = at;
    }

    put_sequence(
        input.get(literals_start..).unwrap_or_default(),
        None,
        output,
    );
}

/// Returns, for each position of a block, the last position before it with the same hash.
fn hash_chains(input: &[u8]) -> Vec<Option<u16>> {
    let mut last = vec![None; 1 << HASH_BITS];
    (0..input.len())
        .map(|at| last.get_mut(hash(word_at(input, at)?))?.replace(at as u16))
        .collect()
}

/// Writes one lz4 sequence: the literals, then the match, if any. `found` holds the match's
/// distance, and its length minus the minimum match length.
fn put_sequence(literals: &[u8], found: Option<(usize, usize)>, output: &mut Vec<u8>) {
    let length = found.map_or(0, |(_, length)| length);
    output.push((literals.len().min(0xf) << 4 | length.min(0xf)) as u8);
    put_long_length(literals.len(), output);
    output.extend_from_slice(literals);
    if let Some((distance, length)) = found {
        output.extend_from_slice(&(distance as u16).to_le_bytes());
        put_long_length(length, output);
    }
}

/// Writes the extra bytes of a literal or match length of 15 or more.
fn put_long_length(length: usize, output: &mut Vec<u8>) {
    let Some(mut rest) = length.checked_sub(0xf) else {
        return;
    };
    while rest >= 0xff {
        output.push(0xff);
        rest = rest.saturating_sub(0xff);
    }
    output.push(rest as u8);
}

/// Reads the four bytes at `at` as a little-endian number, or returns `None` past the end.
fn word_at(input: &[u8], at: usize) -> Option<u32> {
    input
        .get(at..)?
        .first_chunk()
        .copied()
        .map(u32::from_le_bytes)
}

/// Hashes four bytes of input to an index into the table that finds matches.
fn hash(word: u32) -> usize {
    (word.wrapping_mul(2_654_435_761) >> (32 - HASH_BITS)) as usize
}

/// Returns the number of leading bytes that the two slices have in common.
fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    let (left_words, _) = left.as_chunks::<8>();
    let (right_words, _) = right.as_chunks::<8>();
    let mut length = 0usize;
    for (left, right) in left_words.iter().zip(right_words) {
        let difference = u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right);
        if difference != 0 {
            return length.saturating_add(difference.trailing_zeros() as usize / 8);
        }
        length = length.saturating_add(8);
    }

    let tails = left
        .get(length..)
        .unwrap_or_default()
        .iter()
        .zip(right.get(length..).unwrap_or_default());
    length.saturating_add(tails.take_while(|(left, right)| left == right).count())
}
